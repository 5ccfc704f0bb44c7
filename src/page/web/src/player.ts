// The recording that is shown, and the position in it.
import { batch, computed, effect, signal } from "@preact/signals";
import { clusterAt } from "./model/cluster";
import { clamp } from "./model/numbers";
import { MOVE, Pace } from "./model/pace";
import { type Entry, Run } from "./model/run";
import type { PageData, Recording, Update } from "./recording";

export const data: PageData = JSON.parse(document.getElementById("data")!.textContent!);

/** Playback speeds; the first two are slow motion. */
export const RATES = [0.25, 0.5, 1, 2, 4];

export const pace = signal(new Pace(new Run({ title: "", virtual_us: 0, only_counted: 0, events: [] })));
export const position = signal(0);
export const rate = signal(1);
/** A live page goes on playing at the end: it follows new events. */
export const playing = signal(false);
/** The speed of the live cluster's time. */
export const speed = signal(0);
/** The choices that the viewer of a saved file has made. */
export const answers = signal(new Map<Entry, number>());

export const run = computed(() => pace.value.run);
export const index = computed(() => pace.value.indexAt(position.value));
export const atEnd = computed(() => position.value >= pace.value.end);
/** True while anything moves: the playback, or the live cluster's time. */
export const moving = computed(() => speed.value > 0 || (playing.value && !atEnd.value));
export const commands = computed(() => run.value.all("command"));
export const cluster = computed(() => clusterAt(pace.value, index.value, !playing.value));
export const heading = computed(() => cluster.value.chapter ?? run.value.recording.title);
export const marks = computed(() => run.value.all("mark"));
const questions = computed(() => (data.mode === "saved" ? run.value.all("question") : []));

export function load(recording: Recording) {
  batch(() => {
    pace.value = new Pace(new Run(recording));
    seek(0);
  });
}

/** Takes an update from the server. The first one is shown at its end, and a new lesson from its start. */
export function receive(update: Update) {
  const old = pace.value;
  const next = new Pace(new Run({ ...update, events: [...old.run.events.slice(0, update.keep), ...update.events] }));
  const renamed = update.title !== old.run.recording.title;
  batch(() => {
    pace.value = next;
    speed.value = update.speed;
    if (renamed && update.lesson && (old.run.events.length || update.lesson === "question")) {
      position.value = 0;
      playing.value = true;
    } else if (data.mode === "watch" || !old.run.events.length || renamed) toEnd();
    else position.value = next.translate(old, position.value);
  });
}

export function seek(to: number) {
  batch(() => {
    playing.value = false;
    position.value = clamp(to, 0, pace.value.end);
  });
}

export const seekEvent = (event: Entry) => seek(pace.value.at[event.index]);

export function toEnd() {
  seek(Infinity);
  playing.value = data.mode === "live";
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
  const { at, end } = pace.value;
  // A live page speeds up when it is far behind, and sooner while the cluster's time runs.
  const catchUp = data.mode === "live" ? Math.max(1, (end - position.value) / (speed.value ? 4 : 40)) : 1;
  const next = Math.min(end, position.value + seconds * rate.value * catchUp);
  const question = questions.value.find((event) => event.index > index.value && !answers.value.has(event));
  if (question && at[question.index] <= next) seekEvent(question);
  else if (next === end && data.mode === "saved") seek(end);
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
