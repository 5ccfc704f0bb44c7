// The connection to kvsim. A saved file has none.
import { batch, computed, effect, signal } from "@preact/signals";
import { clusterAt } from "./model/cluster";
import { countWhile } from "./model/numbers";
import {
  atEnd,
  cluster,
  commands,
  currentStep,
  data,
  endVisit,
  index,
  isRewound,
  lastPulse,
  lesson,
  moving,
  openStep,
  origin,
  pace,
  playing,
  position,
  rate,
  receive,
  run,
  seek,
  speed,
  stepNumber,
  steps,
  toEnd,
} from "./player";
import type { Completion, ErrorReply, OtherRing, PastMoment, Preview, Update } from "./recording";
import { chosenKey, replacedScene, draft, openNode, panel, preview, reducedMotion, resetView, side } from "./view";

export const gone = signal(false);
/** True while kvsim is busy with a long command. */
export const running = signal(false);
/** The reason why the server refused the last request. */
export const refusal = signal("");
export const controls = signal<Partial<Update>>({});
/** The step that follows the result of the last input, while kvsim is changing the past. */
const afterUpdate = signal<() => void>();
/** The lines that were sent from this page, by keyboard or by mouse. */
export const history: string[] = [];

/** True if the cluster's time has stopped only because the viewer is elsewhere: in the past, or in a lesson. */
const isTimeHeld = signal(false);

export function connect() {
  // kvsim lets time pass only while a stream is open, so it rests when all its tabs are hidden.
  let source: EventSource | undefined;
  const followIfVisible = () => {
    source?.close();
    source = document.hidden ? undefined : follow();
  };
  document.addEventListener("visibilitychange", followIfVisible);
  followIfVisible();
  if (data.mode === "live") controlTime();
}

function follow(): EventSource {
  const source = new EventSource(`/updates${location.search}`);
  let answered = false;
  source.onopen = () => {
    answered = true;
    gone.value = false;
  };
  source.onmessage = (message) => {
    const update: Update = JSON.parse(message.data);
    batch(() => {
      if (update.title !== run.value.recording.title) resetView();
      running.value = false;
      if (speed.value && !update.speed && (update.can_redo || update.lesson)) runTimeSoon();
      const followsInput = update.inputs !== controls.value.inputs;
      controls.value = update;
      receive(update);
      if (!followsInput) return;
      afterUpdate.value?.();
      afterUpdate.value = undefined;
    });
  };
  source.addEventListener("pulse", (message) => (lastPulse.value = JSON.parse(message.data)));
  source.addEventListener("running", () => (running.value = true));
  source.onerror = () => {
    // Real nodes end the connection after each update, and so does kvsim ui if many tabs are open.
    gone.value = !answered;
    answered = false;
  };
  return source;
}

/** The cluster's time runs at the speed of the playback, and waits while the viewer is elsewhere. */
function controlTime() {
  effect(() => {
    const wanted = playing.value ? rate.value : 0;
    if (!speed.peek()) return;
    if (!wanted) runTimeSoon();
    enqueue("/speed", wanted);
  });
  effect(() => {
    // Passing time would discard the commands that `redo` can bring back.
    const isBack = playing.value && atEnd.value && !lesson.value && !controls.value.can_redo;
    if (isTimeHeld.value && isBack) setSpeed(rate.peek());
  });
  effect(() => {
    if (reducedMotion.value) setSpeed(0);
  });
}

/** Lets time run as soon as the page shows the present. In a lesson, only commands let it pass. */
export function runTimeSoon() {
  if (!lesson.peek()) isTimeHeld.value = true;
}

function setSpeed(wanted: number) {
  isTimeHeld.value = false;
  // The viewer may leave the present again before kvsim has confirmed the speed.
  if (wanted) speed.value = wanted;
  enqueue("/speed", wanted);
}

/** Turns the JSON of an error into words. */
function reasonOf(response: Response, text: string): string {
  if (!response.headers.get("content-type")?.includes("json")) return `status ${response.status}`;
  const { problem, hint }: ErrorReply = JSON.parse(text);
  return hint ? `${problem}; ${hint}` : problem;
}

async function post(path: string, body?: string): Promise<string | undefined> {
  try {
    const request = () => fetch(path + location.search, { method: "POST", body });
    let response = await request();
    // A long paste fills kvsim's queue. A refused line was not run, and the later ones must not overtake it.
    while (path === "/command" && response.status === 503) {
      await new Promise((resolve) => setTimeout(resolve, 100));
      response = await request();
    }
    const text = await response.text();
    refusal.value = response.ok ? "" : `kvsim refused the request: ${reasonOf(response, text)}.`;
    return response.ok ? text : undefined;
  } catch {
    gone.value = true;
  }
}

/** Sends a question, and returns the answer. */
export async function ask<T>(path: string, body: string): Promise<T | undefined> {
  return JSON.parse((await post(path, body)) || "null") ?? undefined;
}

/** Keeps inputs in order: a browser may reorder requests that it sends at the same time. */
let queue: Promise<unknown> = Promise.resolve();

function enqueue(path: string, body?: string | number | PastMoment) {
  queue = queue.then(() => post(path, typeof body === "string" ? body : JSON.stringify(body)));
}

/** The moment that the viewer has stopped at, unless it is the present or only visited. */
export const past = computed(() => {
  if (data.mode !== "live" || playing.value || origin.value?.isPresent || afterUpdate.value) return undefined;
  const moment = {
    commands: countWhile(commands.value, (command) => command.index <= index.value),
    virtual_us: Math.floor(pace.value.timeAt(position.value)),
  };
  const isPast = moment.commands < commands.value.length || moment.virtual_us < run.value.recording.virtual_us;
  return isPast ? moment : undefined;
});

/** The cluster that the next command meets. Playback may still show an earlier one. */
export const target = computed(() =>
  past.value ? cluster.value : clusterAt(pace.value, run.value.events.length - 1, false),
);

function prepare(line: string) {
  history.push(line);
  chosenKey.value = "";
  // A diagram is about an earlier request, but an open node shows the effect of this one.
  if (lesson.value && !openNode.value) panel.value = undefined;
  side.value = draft.value = preview.value = replacedScene.value = undefined;
}

/** Runs a line at the moment that the page shows. In the past, a change drops everything after it. */
export function send(line: string) {
  // kvsim is ahead of the reader, and would skip a question that they have not seen.
  if (lesson.value && /^\s*next\s*$/i.test(line)) return nextStep();
  endVisit();
  if (!past.value) return sendInPresent(line);
  prepare(line);
  continueHere(line);
}

/** Runs a line that is meant for the lesson, and not for its cluster. */
export function sendInPresent(line: string) {
  prepare(line);
  if (!afterUpdate.value) toEnd();
  enqueue("/command", line);
}

/** Goes to the next step. From the last one that kvsim has sent, it skips the task or begins the next lesson. */
export function nextStep() {
  const [number, { title }] = [stepNumber.value + 1, run.value.recording];
  resetView();
  replacedScene.value = undefined;
  if (steps.value[number]) return openStep(number);
  if (afterUpdate.value) return;
  sendInPresent("next");
  afterUpdate.value = () => run.value.recording.title === title && steps.value[number] && openStep(number);
}

export function continueHere(line?: string) {
  enqueue("/continue", { ...past.value!, line });
  afterUpdate.value = () => {
    if (line === undefined || controls.value.has_only_looked) return toEnd();
    playing.value = true;
    isRewound.value = false;
  };
}

export function undo() {
  enqueue("/undo");
  afterUpdate.value = toEnd;
}

/** Runs the `config` line of a slider, which replays the whole session on a new cluster. */
export function replay(line: string, key = "") {
  const { vnodes, replicas } = draft.value!;
  history.push(line);
  enqueue("/command", line);
  afterUpdate.value = () => {
    // The next drag may have begun meanwhile.
    if (draft.value?.vnodes === vnodes && draft.value.replicas === replicas) draft.value = preview.value = undefined;
    replacedScene.value = "movement";
    toEnd();
    // The replay lacks commands such as `where`.
    if (cluster.value.key !== key) chosenKey.value = key;
  };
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
  // A pause in the present stays in the present, however long kvsim takes to stop.
  if (moving.value && atEnd.value) setSpeed(0);
  else if (moving.value) playing.value = false;
  else if (atEnd.value && currentStep.value) openStep(stepNumber.value);
  else {
    if (atEnd.value && data.mode === "saved") seek(0);
    else if (atEnd.value) setSpeed(rate.value);
    playing.value = true;
  }
}

/** Downloads the session as a page that plays it without kvsim. */
export async function save() {
  const html = await post("/save");
  if (!html) return;
  const href = URL.createObjectURL(new Blob([html], { type: "text/html" }));
  Object.assign(document.createElement("a"), { href, download: "kvsim-run.html" }).click();
  // The browser may read it only after it has asked for a directory.
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}

export const interrupt = () => void post("/stop");

export const complete = (text: string) => ask<Completion>("/complete", text);
