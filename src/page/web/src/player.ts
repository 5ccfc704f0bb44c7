// The recording that is shown, and the position in it.
import { batch, computed, effect, signal } from "@preact/signals";
import { clusterAt } from "./model/cluster";
import { clamp, countWhile } from "./model/numbers";
import { MOVE, Pace } from "./model/pace";
import { type Entry, Run } from "./model/run";
import { lastOf, type Step, stepsOf } from "./model/steps";
import { after, hasTravelled, isPlaying, type Move, START } from "./model/viewpoint";
import type { PageData, Pulse, Recording, Update } from "./recording";

export const data: PageData = JSON.parse(document.getElementById("data")!.textContent!);

/** Playback speeds; the first two are slow motion. */
export const RATES = [0.25, 0.5, 1, 2, 4];

export const pace = signal(new Pace(new Run({ title: "", virtual_us: 0, only_counted: 0, events: [] })));
export const position = signal(0);
export const rate = signal(1);
export const viewpoint = signal(START);
/** A live page goes on playing at the end: it follows new events. */
export const playing = computed(() => isPlaying(viewpoint.value));
export const isRewound = computed(() => hasTravelled(viewpoint.value));
export const isTimeRunning = computed(() => viewpoint.value.clock === "running");
export const lastPulse = signal<Pulse>();
/** The choices that the viewer of a saved file has made. An exercise has one once its solution is shown. */
export const answers = signal(new Map<Entry, number>());
/** The kind of step at which the live lesson waits. */
export const lesson = signal<Update["lesson"]>();
export const stepNumber = signal(0);

export const run = computed(() => pace.value.run);
export const index = computed(() => pace.value.indexAt(position.value));
/** The steps of a live lesson, or of a saved script that has paragraphs. */
export const steps = computed(() =>
  (data.mode === "saved" ? commands.value.length : lesson.value) ? stepsOf(pace.value) : [],
);
export const currentStep = computed((): Step | undefined => steps.value[stepNumber.value]);
/** True while the question or the exercise on screen waits for the reader. */
export const isStepOpen = computed(() => {
  const paragraph = currentStep.value?.paragraph;
  if (!paragraph || paragraph.type === "say") return false;
  if (data.mode === "saved") return !answers.value.has(paragraph);
  return lesson.value === paragraph.type && stepNumber.value === steps.value.length - 1;
});
/** The position at which playback stops. A saved file must not play the answer to an open step. */
export const limit = computed(() => {
  if (!currentStep.value) return pace.value.end;
  const { paragraph, end } = currentStep.value;
  return data.mode === "saved" && isStepOpen.value ? pace.value.at[paragraph.index] : end;
});
export const atEnd = computed(() => position.value >= limit.value);
/** True while anything moves: the playback, or the live cluster's time. */
export const moving = computed(() => isTimeRunning.value || (playing.value && !atEnd.value));
/** The latest tick of the live cluster, while its time runs and the page shows its present. */
export const pulse = computed(() =>
  isTimeRunning.value && playing.value && position.value >= pace.value.end ? lastPulse.value : undefined,
);
export const commands = computed(() => run.value.all("command"));
export const cluster = computed(() => clusterAt(pace.value, index.value, !playing.value));
export const heading = computed(() => cluster.value.chapter ?? run.value.recording.title);
export const marks = computed(() => run.value.all("mark"));

/** The text that the reader has seen so far in this lesson. */
const textSoFar = computed(() =>
  steps.value
    .slice(0, stepNumber.value + 1)
    .map(({ paragraph }, i) => {
      const isAnswered = paragraph.type === "question" && (i < stepNumber.value || !isStepOpen.value);
      return isAnswered ? `${paragraph.text} ${paragraph.why}` : paragraph.text;
    })
    .join(" "),
);
/** Returns true if the lesson has used a term by now. */
export const mentions = (term: string) => textSoFar.value.toLowerCase().includes(term);
/** A lesson keeps a term out of its pictures until its text has used it. */
export const mayShow = (term: string) => !currentStep.value || mentions(term);

/** Changes the viewpoint. A move that changes nothing wakes no effect. */
export function move(move: Move) {
  const [old, next] = [viewpoint.peek(), after(viewpoint.peek(), move)];
  const fields = ["mode", "clock", "origin", "awaited"] as const;
  if (fields.some((field) => next[field] !== old[field])) viewpoint.value = next;
}

export function load(recording: Recording) {
  batch(() => {
    pace.value = new Pace(new Run(recording));
    if (steps.value.length) openStep(0);
    else seek(0);
  });
}

/** Shows a step of the lesson, and plays its picture from the start or shows it finished. */
export function openStep(number: number, plays = true) {
  batch(() => {
    move({ type: "endVisit" });
    stepNumber.value = number;
    position.value = plays ? Math.min(steps.value[number].start, limit.value) : limit.value;
    move({ type: "follow" });
  });
}

const progressOf = ({ run }: Pace) => run.all("say", "question", "exercise", "choice").length;

/** Takes an update from the server. The first one is shown at its end, and a new lesson at its first step. */
export function receive(update: Update) {
  const old = pace.value;
  const next = new Pace(new Run({ ...update, events: [...old.run.events.slice(0, update.keep), ...update.events] }));
  const renamed = update.title !== old.run.recording.title;
  const keepsUp = followsTime(isTimeRunning.value || update.speed > 0);
  const wasAtEnd = atEnd.value;
  batch(() => {
    pace.value = next;
    if (!update.speed) lastPulse.value = undefined;
    lesson.value = update.lesson;
    if (steps.value.length && (renamed || !currentStep.value || progressOf(next) < progressOf(old))) {
      // A lesson that was left returns to its step. Any other continues after the student's last answer.
      const done = steps.value.findLastIndex((step) => lastOf(step, "choice") ?? lastOf(step, "solved"));
      const left = renamed ? update.seen_step : undefined;
      if (left !== undefined && steps.value[left]) openStep(left, false);
      else openStep(Math.max(0, done), done < 0);
    } else if (data.mode === "watch" || !old.run.events.length || renamed) toEnd();
    else {
      let to = next.translate(old, position.value);
      // The pulses have shown the time before a new command.
      if (keepsUp && wasAtEnd) to = next.stops.find((stop) => stop >= to) ?? next.end;
      if (keepsUp && to >= next.slowMotionEnd) to = next.end;
      position.value = clamp(to, currentStep.value?.start, limit.value);
    }
  });
}

/** Returns true if playback has to keep up with the cluster's time. */
const followsTime = (isRunning: boolean) =>
  isRunning && viewpoint.value.mode === "following" && limit.value === pace.value.end;

export function seek(to: number) {
  batch(() => {
    move({ type: "seek" });
    goTo(to);
  });
}

function goTo(to: number) {
  batch(() => {
    const step = currentStep.value;
    if (step && (to < step.start || to > step.end)) {
      const passed = countWhile(steps.value, ({ end }) => end < to);
      stepNumber.value = Math.min(passed, steps.value.length - 1);
    }
    position.value = clamp(to, 0, limit.value);
  });
}

export const seekEvent = (event: Entry) => seek(pace.value.at[event.index]);

export function toEnd() {
  batch(() => {
    move({ type: data.mode === "live" ? "follow" : "seek" });
    goTo(Infinity);
  });
}

/** Goes to an event only to look at it. On a live page, the next command must not run there. */
export function visit(event: Entry) {
  batch(() => {
    const from = { step: stepNumber.value, position: position.value };
    if (data.mode === "live") move({ type: "visit", from, isAtEnd: atEnd.value });
    seekEvent(event);
  });
}

/** Returns to where the viewer was before the visits. */
export function endVisit() {
  const from = viewpoint.peek().origin;
  if (!from) return;
  move({ type: "endVisit" });
  if (!from.isPresent) seek(from.position);
  else if (currentStep.peek()) openStep(from.step, false);
  else toEnd();
}

export type Direction = 1 | -1;

function seekAmong(stops: number[], direction: Direction) {
  const next = stops.find((stop) => stop > position.value);
  if (direction < 0) seek(stops.findLast((stop) => stop < position.value) ?? 0);
  else if (next === undefined) toEnd();
  else seek(next);
}

const positionsOf = (events: Entry[]) => events.map((event) => pace.value.at[event.index]);

export const step = (direction: Direction) => seekAmong(pace.value.stops, direction);
export const stepMark = (direction: Direction) => seekAmong(positionsOf(marks.value), direction);

/** A join or a removal is a stop too: the next request of the same command would take its place in the picture. */
export function stepCommand(direction: Direction) {
  const arrivals = positionsOf(run.value.all("moved")).map((start) => start + MOVE);
  const stops = [...positionsOf(run.value.all("answer", "say", "question", "exercise")), ...arrivals];
  seekAmong(
    stops.sort((a, b) => a - b),
    direction,
  );
}

export function changeRate(direction: Direction) {
  rate.value = RATES[RATES.indexOf(rate.value) + direction] ?? rate.value;
}

function advance(seconds: number) {
  const end = limit.value;
  // A live page speeds up when it is far behind, and sooner in a lesson.
  const maxLag = currentStep.value ? 5 : data.mode === "live" ? 40 : Infinity;
  const catchUp = Math.max(1, (end - position.value) / maxLag);
  const next = Math.min(end, position.value + seconds * rate.value * catchUp);
  if (next === end && data.mode === "saved") seek(end);
  else if (followsTime(isTimeRunning.value) && next >= pace.value.slowMotionEnd) position.value = end;
  else position.value = next;
}

effect(() => {
  if (!playing.value || atEnd.value) return;
  let before = performance.now();
  let request = requestAnimationFrame(function frame(now) {
    request = requestAnimationFrame(frame);
    // A busy machine skips frames, and keeps the pace. Only a hidden tab has longer gaps, and it should miss nothing.
    advance(clamp((now - before) / 1000, 0, 1));
    before = now;
  });
  return () => cancelAnimationFrame(request);
});
