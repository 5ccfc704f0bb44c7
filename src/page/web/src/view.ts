// The viewer's choices: the chapter, the key in focus, the open panel and the colours.
import { batch, computed, effect, signal, untracked } from "@preact/signals";
import type { Entry } from "./model/run";
import { atEnd, currentStep, data, endVisit, limit, load, playing, position, run, visit } from "./player";
import type { Preview, RingSettings, SceneName } from "./recording";

/** A message diagram shows the key in focus, unless it is about one operation or the reason for a mark. */
export type Panel = { node: string } | { op?: number; mark?: Entry<"mark"> };

export const chapters = data.mode === "saved" ? data.recordings : [];
export const chapter = signal(0);
export const panel = signal<Panel>();
export const openNode = computed(() => (panel.value && "node" in panel.value ? panel.value.node : undefined));
// Only a diagram visits the past.
effect(() => {
  if (!panel.value || openNode.value) untracked(endVisit);
});
/** The key that the viewer has typed or clicked. While it is empty, the focus follows the session. */
export const chosenKey = signal("");
/** The nodes on one side of a partition that is being made by mouse. */
export const side = signal<string[]>();

/** True if a lesson shows its transcript, its timeline and the prompt. */
export const isUnfolded = signal(false);

/** True once the viewer has asked for all controls of the sandbox. */
export const showsMore = signal(false);

/** The node that the mouse points at. */
export const pointed = signal<string>();
/** The scene that the viewer has put aside to see the ring. */
export const replacedScene = signal<SceneName>();
/** The slider that is being dragged, the values of all, and kvsim's picture of the ring with these. */
export const draft = signal<RingSettings & { dragged: keyof RingSettings }>();
export const preview = signal<Preview>();

function media(query: string) {
  const list = matchMedia(query);
  const matches = signal(list.matches);
  list.onchange = () => (matches.value = list.matches);
  return matches;
}

export const reducedMotion = media("(prefers-reduced-motion: reduce)");
// With reduced motion, a step shows its finished picture at once.
effect(() => {
  if (reducedMotion.value && currentStep.value && playing.value && !atEnd.value) position.value = limit.value;
});
/** The width below which layout.css puts the transcript under the picture. */
export const narrow = media("(width <= 700px)");
export const dark = media("(prefers-color-scheme: dark)");
effect(() => void document.documentElement.classList.toggle("dark", dark.value));

/** Looks up a variable of the style sheet, for drawing on a canvas. */
export const theme = computed(() => {
  void dark.value;
  const known: Record<string, string> = {};
  return (name: string) => (known[name] ??= getComputedStyle(document.body).getPropertyValue(`--${name}`));
});

/** A computed signal that changes only when its JSON does. It spares the work that depends on it. */
export function stable<T>(compute: () => T) {
  const json = computed(() => JSON.stringify([compute()]));
  return computed<T>(() => JSON.parse(json.value)[0] ?? undefined);
}

export function resetView() {
  panel.value = side.value = draft.value = preview.value = undefined;
  chosenKey.value = "";
}

export function openChapter(number: number) {
  batch(() => {
    resetView();
    replacedScene.value = undefined;
    chapter.value = number;
    load(chapters[number]);
  });
}

/** Goes back to the moment when the operations behind a mark had their answers, and opens their diagram. */
export function explain(mark: Entry<"mark">) {
  const ends = run.value.operationsOf(mark).map(({ start, end }) => end ?? start);
  batch(() => {
    panel.value = { mark };
    // A lesson stays at its step.
    if (currentStep.value) return;
    chosenKey.value = mark.key ?? "";
    visit(ends.sort((a, b) => b.index - a.index)[0] ?? mark);
  });
}
