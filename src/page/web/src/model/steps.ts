// Divides a lesson into steps. A step is one paragraph, and the events that its picture plays.
import type { Pace } from "./pace";
import type { Entry } from "./run";

export interface Step {
  paragraph: Entry<"say" | "question" | "exercise">;
  /** The picture that the lesson has chosen for this step. */
  scene?: Entry<"scene">;
  events: Entry[];
  /** The positions at which the picture begins and ends. */
  start: number;
  end: number;
}

export function stepsOf(pace: Pace): Step[] {
  const { run } = pace;
  const paragraphs = run.all("say", "question", "exercise");
  let first = 0;
  return paragraphs.map((paragraph, i) => {
    const following = run.events.slice(paragraph.index, paragraphs[i + 1]?.index);
    const length = paragraphs[i + 1] ? ownLength(following) : following.length;
    const events = run.events.slice(first, paragraph.index + length);
    first += events.length;

    // Commands with hidden output only set the stage, so the picture skips them if it has anything else to play.
    const shown = shownCommands(events).at(0);
    const opening = paragraph.type === "say" ? (shown ?? events[0]).index : (shown ?? paragraph).index;
    const start = pace.at[paragraph.type === "say" ? opening : Math.min(opening, paragraph.index)];
    const previous = run.events[paragraph.index - 1];
    const scene = previous?.type === "scene" ? previous : undefined;
    return { paragraph, scene, events, start, end: Math.max(start, pace.before(first)) };
  });
}

/** Counts the events, from a paragraph on, that belong to its step. The others lead up to the next paragraph. */
function ownLength(events: Entry[]): number {
  const [paragraph] = events;
  const solved = events.find(({ type }) => type === "solved");
  if (paragraph.type === "exercise") return solved ? events.indexOf(solved) + 1 : events.length;

  const lastShown = shownCommands(events).at(-1) ?? (paragraph.type === "question" ? paragraph : undefined);
  const next = events.findIndex(
    ({ type, index }) => type === "chapter" || (type === "command" && index > (lastShown?.index ?? Infinity)),
  );
  return next < 0 ? events.length : next;
}

/** Returns the commands whose output is not hidden. */
export const shownCommands = (events: Entry[]) =>
  events
    .filter(({ type }) => type === "command" || type === "answer")
    .filter(({ type }, i, all) => type === "command" && all[i + 1]?.type === "answer");

/** Returns the last event of a type in a step. */
export const lastOf = <T extends Entry["type"]>({ events }: Step, type: T) =>
  events.findLast((event) => event.type === type) as Entry<T> | undefined;
