// The inputs of a live page, and what follows from kvsim's updates.
import { batch, computed, effect, signal } from "@preact/signals";
import { ask, connect, enqueue, post } from "./connection";
import { clusterAt } from "./model/cluster";
import { countWhile } from "./model/numbers";
import type { Awaited } from "./model/viewpoint";
import {
  atEnd,
  cluster,
  commands,
  currentStep,
  data,
  endVisit,
  index,
  lastPulse,
  lesson,
  move,
  moving,
  openStep,
  pace,
  playing,
  position,
  rate,
  receive,
  run,
  seek,
  stepNumber,
  steps,
  toEnd,
  viewpoint,
} from "./player";
import type { Completion, OtherRing, Preview, Update } from "./recording";
import {
  chosenKey,
  replacedScene,
  draft,
  openNode,
  panel,
  preview,
  reducedMotion,
  resetView,
  side,
  stable,
} from "./view";

export const controls = signal<Partial<Update>>({});
/** The handout that the session has started with, even while it is not open. */
export const handout = computed(() => controls.value.file_lesson?.handout);
/** The lines that were sent from this page, by keyboard or by mouse. */
export const history: string[] = [];

/** Passing time would discard the commands that `redo` can bring back. In a lesson, only commands let it pass. */
const canRun = ({ can_redo, lesson }: Partial<Update>) => !can_redo && !lesson;

/** The speed that kvsim has, or has been told last. */
let speed = 0;

export function follow() {
  connect({ onUpdate, onPulse: (pulse) => (lastPulse.value = pulse) });
  if (data.mode !== "live") return;
  effect(() => {
    // Each of these can be the last thing that held time is waiting for.
    void [viewpoint.value.clock, viewpoint.value.awaited];
    if (playing.value && atEnd.value) move({ type: "arrive", canRun: canRun(controls.value) });
  });
  effect(() => {
    if (reducedMotion.value) move({ type: "stopTime" });
  });
  // kvsim keeps the place in each lesson, also for its next start.
  const seen = stable(() => currentStep.value && { title: run.value.recording.title, step: stepNumber.value });
  effect(() => {
    if (seen.value) enqueue("/step", seen.value);
  });
  // The cluster's time runs at the speed of the playback.
  effect(() => {
    const wanted = viewpoint.value.clock === "running" ? rate.value : 0;
    if (wanted !== speed) enqueue("/speed", (speed = wanted));
  });
}

function onUpdate(update: Update) {
  batch(() => {
    if (update.title !== run.value.recording.title) resetView();
    const isFirst = controls.value.inputs === undefined;
    const followsInput = update.inputs !== controls.value.inputs;
    controls.value = update;
    receive(update);
    // What kvsim reports needs no telling. But time that is held here may just have been stopped.
    if (viewpoint.value.clock !== "held") speed = update.speed ? rate.value : 0;
    move({ type: "report", isRunning: update.speed > 0, canRun: canRun(update) });
    if (isFirst && reducedMotion.value) move({ type: "stopTime" });

    const { awaited } = viewpoint.value;
    if (!followsInput || !awaited) return;
    move({ type: "answer", isRefused: update.outcome === "refused" });
    finish(awaited, update);
  });
}

/** Shows the result of an input. */
function finish(awaited: Awaited, { title, outcome }: Update) {
  switch (awaited.type) {
    case "step":
      if (title === awaited.title && steps.value[awaited.number]) openStep(awaited.number);
      return;
    case "task":
      if (steps.value.length) openStep(steps.value.length - 1);
      return;
    case "continue":
      if (outcome === "present" || (outcome === "past" && !awaited.hasLine)) toEnd();
      return;
    case "undo":
      return toEnd();
    case "replay":
      // The next drag may have begun meanwhile.
      if (draft.value?.vnodes === awaited.vnodes && draft.value.replicas === awaited.replicas)
        draft.value = preview.value = undefined;
      toEnd();
      // The replay lacks commands such as `where`.
      if (cluster.value.key !== awaited.key) chosenKey.value = awaited.key;
  }
}

/** The moment on screen, unless it is the present or only visited. */
const shownMoment = computed(() => {
  const { origin, awaited } = viewpoint.value;
  if (data.mode !== "live" || origin?.isPresent || awaited) return undefined;
  const moment = {
    commands: countWhile(commands.value, (command) => command.index <= index.value),
    virtual_us: Math.floor(pace.value.timeAt(position.value)),
  };
  const isPast = moment.commands < commands.value.length || moment.virtual_us < run.value.recording.virtual_us;
  return isPast ? moment : undefined;
});

/** The moment that the viewer has gone back to on purpose. */
export const past = computed(() => (viewpoint.value.mode === "rewound" ? shownMoment.value : undefined));

/** The cluster that the next command meets. Playback may still show an earlier one. */
export const target = computed(() =>
  past.value ? cluster.value : clusterAt(pace.value, run.value.events.length - 1, false),
);

/** True if a fault strikes at the moment shown. After Pause it does, unless that would drop keys or a command. */
export const strikesPast = computed(() => {
  if (viewpoint.value.mode !== "paused") return !!past.value;
  return shownMoment.value?.commands === commands.value.length && !!controls.value.can_strike_last;
});

function prepare(line: string) {
  history.push(line);
  chosenKey.value = "";
  // A diagram is about an earlier request, but an open node shows the effect of this one.
  if (lesson.value && !openNode.value) panel.value = undefined;
  side.value = draft.value = preview.value = replacedScene.value = undefined;
}

/**
 * Runs a line in the present, or at the moment that the viewer has gone back to. A change there drops everything
 * after it. A gesture is a line that the page has written for one click or drag, and one `back` undoes all of it.
 */
export function send(line: string, { isGesture = false } = {}) {
  // kvsim is ahead of the reader, and would skip a question that they have not seen.
  if (lesson.value && /^\s*next\s*$/i.test(line)) return nextStep();
  endVisit();
  if (!past.value) return sendInPresent(line, { isGesture });
  prepare(line);
  continueHere(line, { isGesture });
}

/** Runs the line of a fault's button. */
export function strike(line: string) {
  endVisit();
  if (!strikesPast.value) return send(line);
  prepare(line);
  continueHere(line, { isFault: true });
}

const LEAVES_LESSON = /^\s*(leave|lesson\s+\S+)\s*$/i;

/** Runs a line that is meant for the lesson, and not for its cluster. */
export function sendInPresent(line: string, { isGesture = false } = {}) {
  prepare(line);
  // A lesson that is left keeps the step on screen.
  if (!viewpoint.value.awaited && !(lesson.value && LEAVES_LESSON.test(line))) toEnd();
  enqueue(isGesture ? "/gesture" : "/command", line);
}

/** Goes to the next step. From the last one that kvsim has sent, it skips the task or begins the next lesson. */
export function nextStep() {
  const [number, { title }] = [stepNumber.value + 1, run.value.recording];
  resetView();
  replacedScene.value = undefined;
  if (steps.value[number]) return openStep(number);
  if (viewpoint.value.awaited) return;
  sendInPresent("next");
  move({ type: "await", awaited: { type: "step", title, number } });
}

/** Returns to the lesson that the session has started with, or retakes its task with this number. */
export function openFileLesson(task?: number) {
  resetView();
  replacedScene.value = undefined;
  enqueue("/lesson", task ?? null);
  if (task) move({ type: "await", awaited: { type: "task" } });
}

/** Gives another answer to the question on screen, which has this number in the handout. */
export function changeChoice(task: number, letter: string) {
  enqueue("/command", `again ${task}; ${letter}`);
  move({ type: "await", awaited: { type: "step", title: run.value.recording.title, number: stepNumber.value } });
}

export function continueHere(line?: string, { isGesture = false, isFault = false } = {}) {
  enqueue("/continue", { ...shownMoment.value!, line, is_gesture: isGesture, is_fault: isFault });
  batch(() => {
    const from = viewpoint.value.mode;
    // The picture must not run on into what kvsim is about to drop.
    move({ type: "pause" });
    move({ type: "await", awaited: { type: "continue", hasLine: line !== undefined, from } });
  });
}

export function undo() {
  enqueue("/undo");
  move({ type: "await", awaited: { type: "undo" } });
}

export const confirm = (agrees: boolean) => enqueue("/confirm", agrees);

/** Runs the `config` line of a slider, which replays the whole session on a new cluster. */
export function replay(line: string, key = "") {
  const { vnodes, replicas } = draft.value!;
  history.push(line);
  enqueue("/gesture", line);
  move({ type: "await", awaited: { type: "replay", vnodes, replicas, key } });
}

let isPreviewing = false;

/** Asks for pictures until one fits the sliders. Only one request is under way, so a fast drag skips values. */
export async function updatePreview(key?: string) {
  if (isPreviewing) return;
  isPreviewing = true;
  let asked: typeof draft.value;
  while (draft.value && draft.value !== asked) {
    asked = draft.value;
    const answer = await ask<Preview>("/preview", JSON.stringify({ ...asked, key } satisfies OtherRing));
    if (draft.value) preview.value = answer;
  }
  isPreviewing = false;
}

/** Plays the recording. At its end a step or a saved page begins again, and the sandbox's time runs on. */
export function togglePlay() {
  if (!atEnd.value) return move({ type: playing.value ? "pause" : "play" });
  // A pause in the present stays in the present, however long kvsim takes to stop.
  if (moving.value) return move({ type: "stopTime" });
  if (currentStep.value) return openStep(stepNumber.value);
  if (data.mode === "live") return move({ type: "runTime" });
  seek(0);
  move({ type: "play" });
}

/** Downloads the answers to a handout, or else the session as a page that plays it without kvsim. */
export async function save() {
  if (handout.value) return download(handout.value.download, handout.value.answers, "application/octet-stream");
  const html = await post("/save");
  if (html) download("kvsim-run.html", html, "text/html");
}

function download(name: string, text: string, type: string) {
  const href = URL.createObjectURL(new Blob([text], { type }));
  Object.assign(document.createElement("a"), { href, download: name }).click();
  // The browser may read it only after it has asked for a directory.
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}

export const interrupt = () => void post("/stop");

export const complete = (text: string) => ask<Completion>("/complete", text);
