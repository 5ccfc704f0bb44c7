// The time axis of playback. An operation takes 2 ms and a wait takes minutes, so virtual time is of no use for it.
// A *position* counts seconds of playback: events worth seeing get a second or so, and idle time is compressed.
import { causesOf } from "./causes";
import { isProblem } from "./cluster";
import { clamp, countWhile } from "./numbers";
import type { Entry, Operation, Run } from "./run";

/** The least time that a featured message travels, in seconds of playback. */
export const TRAVEL = 1.1;
/** The time in which the keys of a join or a removal travel, and that in which an arrow of the client grows. */
export const MOVE = 4;
export const CLIENT_ARROW = 0.6;
/** Keeps events of the same instant apart. */
const TICK = 1e-5;

/** Seconds of playback for the virtual time since a command: 5 s take 4, and ten minutes take 36. */
const compress = (us: number) => 2 * (us / 1e6) ** 0.45;

/** The most seconds of playback between a `fill` or a `load` and its answer. */
const BULK = 1;
/** src/page/layers.rs has the same test. */
const isBulk = (event: Entry) => event.type === "command" && /^(fill|load)\s/i.test(event.text);

/** The time that runs by itself after an answer is no part of its command. */
const beginsWait = ({ type }: Entry) => type === "command" || type === "answer";

/** The events of a request, a join or a removal. They keep their slow motion while the cluster's time runs. */
const SLOW_MOTION: Entry["type"][] = ["start", "send", "arrive", "store", "hint", "end", "moved"];

/** Returns the factor by which playback shortens the virtual time of a command. */
function scaleOf({ events, recording }: Run, command: Entry): number {
  if (!isBulk(command)) return 1;
  const next = events.find((event) => beginsWait(event) && event.index > command.index) ?? recording;
  return Math.min(1, BULK / compress(next.virtual_us - command.virtual_us));
}

export class Pace {
  /** The position of each event. */
  readonly at: number[] = [];
  /** The positions where a step ends. */
  readonly stops = [0];
  /** The events that are played slowly. */
  readonly featured: Set<Entry>;
  readonly end: number;
  /** The position at which the last slow motion ends. */
  readonly slowMotionEnd: number = 0;

  constructor(readonly run: Run) {
    this.featured = chooseFeatured(run);
    let [position, time] = [0, run.events[0]?.virtual_us ?? 0];
    let [commandTime, scale] = [time, 1];
    const idle = (until: number) =>
      scale * (compress(Math.max(until, time) - commandTime) - compress(time - commandTime));
    for (const event of run.events) {
      position += idle(event.virtual_us);
      time = Math.max(time, event.virtual_us);
      if (beginsWait(event)) [commandTime, scale] = [time, scaleOf(run, event)];
      // The events that describe the cluster at its start all have position 0, and so has a first sentence.
      if (position > 0 || (this.featured.has(event) && event.type !== "say")) position += TICK;
      if (event.type === "arrive" && this.featured.has(event)) {
        const sent = this.at[run.messages.get(event.id)!.send.index];
        if (position < sent + TRAVEL / 2) this.stops.push(sent + TRAVEL / 2);
        position = Math.max(position + 0.3, sent + TRAVEL);
      }
      this.at.push(position);
      const pause = this.featured.has(event) ? pauseAfter(event) : 0;
      if (pause) this.stops.push(position);
      if (event.type === "moved") this.stops.push(position + MOVE / 2, position + MOVE);
      position += pause;
      if (this.featured.has(event) && SLOW_MOTION.includes(event.type)) this.slowMotionEnd = position;
    }
    this.end = position + idle(run.recording.virtual_us);
  }

  /** Returns the last event that has happened at a position, or -1. */
  indexAt(position: number): number {
    return countWhile(this.at, (at) => at <= position) - 1;
  }

  /** Returns the last position at which the event `index` has not yet happened. */
  before(index: number): number {
    return index < this.at.length ? this.at[index] - TICK / 2 : this.end;
  }

  /** Returns the virtual time at a position. It stands still during the pause after an event. */
  timeAt(position: number): number {
    const { events, recording } = this.run;
    const index = this.indexAt(position);
    if (position >= this.end) return recording.virtual_us;
    if (index < 0) return events[0]?.virtual_us ?? 0;
    const event = events[index];
    const from = this.at[index] + (this.featured.has(event) ? pauseAfter(event) : 0);
    const part = clamp((position - from) / ((this.at[index + 1] ?? this.end) - from || 1));
    return event.virtual_us + part * ((events[index + 1] ?? recording).virtual_us - event.virtual_us);
  }

  /** Finds a position of `old` again after an update has added, removed or replaced events. */
  translate(old: Pace, position: number): number {
    const [before, after] = [old, this].map(({ run }) => run.all("command", "say", "question", "exercise"));
    const fork = before.findIndex((event, i) => event.text !== after[i]?.text);
    if (fork >= 0) return Math.min(position, after[fork] ? this.at[after[fork].index] : this.end);

    // Samples come and go, so the anchor is a virtual time and a rank among the events of that time.
    const index = old.indexAt(position);
    if (index < 0) return 0;
    const time = old.run.events[index].virtual_us;
    const earlier = ({ run }: Pace, limit: number) => countWhile(run.events, (event) => event.virtual_us < limit);
    const same = Math.min(earlier(this, time) + index - earlier(old, time), earlier(this, time + 1) - 1);
    return clamp((this.at[same] ?? 0) + (position - old.at[index]), 0, this.before(same + 1));
  }
}

const PAUSES: Partial<Record<Entry["type"], number>> = {
  command: 0.7,
  answer: 0.7,
  beliefs: 0.5,
  start: CLIENT_ARROW + 0.1,
  end: CLIENT_ARROW + 0.4,
  moved: MOVE + 2,
  focus: 1.5,
  arrive: 0.1,
  store: 0.6,
  hint: 0.6,
};

function pauseAfter(event: Entry): number {
  if (isBulk(event)) return 0.2;
  if (event.type === "mark") return isProblem(event) ? 2 : 0.8;
  return PAUSES[event.type] ?? 0;
}

const MAX_FEATURED_VIEWS = 50;

const keysOf = ({ start, commit, records }: Operation) =>
  [...(commit?.keys ?? [start]), ...records].map(({ key }) => key);

/** Returns a test that passes a limited number of events of each kind. */
function quota() {
  const used = new Map<string, number>();
  return (kind: string, limit: number) => used.set(kind, (used.get(kind) ?? 0) + 1).get(kind)! <= limit;
}

/** Chooses the text of the session and, for each command, its first marks and operations with their effects. */
function chooseFeatured(run: Run): Set<Entry> {
  const featured = new Set<Entry>(run.all("command", "answer", "say", "question", "exercise", "focus"));
  // A lesson that never draws a join or a removal should not wait for one.
  const scenes = run.all("scene");
  if (!scenes.length || scenes.some(({ name }) => name === "movement"))
    for (const event of run.all("moved")) featured.add(event);
  // src/page/layers.rs saves the walks of as many requests and marks.
  let allow = quota();
  let [inBulk, hasClients] = [false, false];
  for (const event of run.all("command", "answer", "clients", "start", "mark")) {
    if (event.type === "command") [allow, inBulk] = [quota(), isBulk(event)];
    else if (event.type === "answer") inBulk = false;
    else if (event.type === "clients") hasClients = event.running;
    // The curve shows the failures of the clients, and it would stand still while one of their requests is played.
    else if (hasClients && event.type === "mark" && isProblem(event) && !run.isTyped(event)) {
      if (event.kind !== "failed" && allow(event.kind, 1)) featured.add(event);
    } else if (inBulk && !(event.type === "mark" && isProblem(event))) continue;
    else if (event.type === "start" && !event.sample && allow("start", 3)) featured.add(event);
    else if (event.type === "mark" && allow(event.kind, isProblem(event) ? 1 : 6)) {
      featured.add(event);
      for (const { start } of run.operationsOf(event)) featured.add(start);
    }
  }

  // A lesson without requests is about the nodes themselves, so it shows how and why their views change.
  const firstRequest = run.all("start").at(0)?.index ?? Infinity;
  const views = run.all("say").length ? run.all("beliefs").filter(({ index }) => index < firstRequest) : [];
  const shownViews = views.slice(1, MAX_FEATURED_VIEWS);
  const causes = shownViews.length ? causesOf(run, shownViews.at(-1)!.index) : [];
  for (const event of [...shownViews, ...causes]) featured.add(event);

  let keys: (string | undefined)[] = [];
  let phase: string | undefined;
  const has = (event?: Entry) => event !== undefined && featured.has(event);
  const isEffect = (event: Entry) => {
    if (event.type === "send" && event.from === event.to) return false;
    if (event.type === "arrive") return has(run.messages.get(event.id)?.send);
    if (event.type === "store" && event.cause === "earlier") return false;
    if (event.type === "phase") phase = event.name;
    if ("op" in event) {
      // A message that is sent again is no news.
      const what = event.type === "send" ? [event.from, event.to, event.what] : [];
      const kind = [event.type, event.op, phase, ...what].join();
      return has(run.operations.get(event.op!)?.start) && allow(kind, 1);
    }
    return (
      !["mark", "focus", "replaced"].includes(event.type) &&
      "key" in event &&
      keys.includes(event.key) &&
      allow("key", 8 * Math.min(keys.length, 4))
    );
  };
  for (const event of run.events) {
    if (isBulk(event)) keys = [];
    if (event.type === "command") allow = quota();
    else if (event.type === "start" && has(event)) [keys, allow] = [keysOf(run.operations.get(event.op)!), quota()];
    else if (isEffect(event)) featured.add(event);
  }
  return featured;
}
