import { changeRate, cluster, currentStep, seek, step, stepCommand, stepMark, toEnd } from "./player";
import { togglePlay } from "./server";
import { explain, isUnfolded, panel, resetView, showsMore } from "./view";

/** Each row has the keys as the help shows them, their meaning, and their actions. */
export const SHORTCUTS: [string, string, Record<string, () => unknown>][] = [
  ["Space", "play or pause", { " ": togglePlay }],
  ["← →", "step back, step", { ArrowLeft: () => step(-1), ArrowRight: () => step(1) }],
  [
    "PgUp PgDn",
    "previous, next answer or paragraph",
    { PageUp: () => stepCommand(-1), PageDown: () => stepCommand(1) },
  ],
  ["P N", "previous, next mark", { p: () => stepMark(-1), n: () => stepMark(1) }],
  ["Home End", "start, end", { Home: () => seek(0), End: toEnd }],
  ["- +", "slower, faster", { "-": () => changeRate(-1), "+": () => changeRate(1) }],
  [
    "W",
    "explain the conflict, lost write or stale read",
    { w: () => cluster.value.problem && explain(cluster.value.problem) },
  ],
  ["M", "show the messages of the key", { m: () => (panel.value = {}) }],
  ["K", "find a key", { k: focusKeyFinder }],
  ["/", "go to the prompt of kvsim ui", { "/": focusPrompt }],
  ["Esc", "close the panel, end a preview", { Escape: resetView }],
];

function focusKeyFinder() {
  showsMore.value = true;
  setTimeout(() => document.getElementById("key")?.focus());
}

function focusPrompt() {
  if (currentStep.value) isUnfolded.value = true;
  // The prompt of a lesson appears with the next render.
  setTimeout(() => document.getElementById("prompt")?.focus());
}

export function onKey(event: KeyboardEvent) {
  const target = event.target as HTMLElement;
  if (event.ctrlKey || event.metaKey || event.altKey || target.closest("dialog")) return;
  if (target.matches(".settings input, .traffic input") && event.key !== "Escape") return;
  if (target.matches("select, input:not([type=range])")) {
    if (event.key === "Escape") target.blur();
    return;
  }
  if (event.key === " " && target.matches("button, summary")) return;
  const action = SHORTCUTS.map(([, , actions]) => actions[event.key]).find(Boolean);
  if (action) event.preventDefault();
  action?.();
}
