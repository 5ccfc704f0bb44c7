// The commands, their answers and the text of a lesson, in step with the position.
import { computed, effect } from "@preact/signals";
import { countWhile } from "../model/numbers";
import type { Entry } from "../model/run";
import { seconds } from "../model/text";
import { cluster, index, pace, run, seekEvent } from "../player";
import { titleMark } from "../scene";
import { lesson } from "../server";
import { narrow } from "../view";
import { isUntouched, Scenarios } from "./Actions";
import { Answer } from "./Answer";
import { Figure } from "./Findings";
import { Exercise, Question } from "./Lesson";
import { classes, KeyButton, MarkSymbol, Prose, useFollow, WhyButton, words } from "./parts";

const MAX_PAST = 300;
const MAX_FUTURE = 30;
/** The number of earlier paragraphs above the picture on a phone. */
const MAX_RAISED = 2;

/** A request that has failed needs no mark here, since its answer is the error. */
const entries = computed(() =>
  run.value
    .all("command", "answer", "chapter", "say", "question", "exercise", "mark")
    .filter(
      (event) =>
        event.type !== "mark" || (["stale", "conflict", "lost"].includes(event.kind) && pace.value.featured.has(event)),
    ),
);
const passed = computed(() => countWhile(entries.value, (event) => event.index <= index.value));

/** The text that the last entry belongs to: the open exercise, or the paragraphs since the last question. */
const context = computed(() => {
  const earlier = entries.value.slice(0, Math.max(0, passed.value - 1));
  const last = entries.value[passed.value - 1];
  if (last?.type === "chapter") return [];
  const start = earlier.findLastIndex(({ type }) => ["question", "exercise", "chapter"].includes(type));
  const paragraphs = earlier.slice(start + 1).filter((event) => event.type === "say");
  if (earlier[start]?.type !== "exercise") return paragraphs;
  const solved = [...paragraphs, last].findIndex((event) => event.type === "say" && event.conclusion);
  if (solved >= 0) return paragraphs.slice(solved);
  return last.type === "question" || last.type === "exercise" ? [] : [earlier[start]];
});

/** It stays at the top of the transcript, while commands and answers pass. */
const pinned = computed(() =>
  lesson.value && lesson.value !== "end"
    ? context.value.find((event) => event.type !== "say" || !event.conclusion)
    : undefined,
);

/** On a phone the transcript is out of sight. So its last entry stands above the picture, unless that shows it. */
const raised = computed(() => {
  const last = narrow.value && !isUntouched.value ? entries.value[passed.value - 1] : undefined;
  if (!last) return [];
  const { latest, command } = cluster.value;
  const isInPicture =
    last.type === "answer"
      ? last.ok && latest !== command && !/^explain\s/i.test(command?.text ?? "")
      : ["command", "mark", "chapter"].includes(last.type);
  const isText = ["say", "question", "exercise"].includes(last.type);
  return [...context.value.slice(isText ? -MAX_RAISED : -1), ...(isInPicture ? [] : [last])];
});

const latestText = computed(
  () => raised.value.findLast(({ type }) => ["say", "question", "exercise"].includes(type))?.index,
);

// A student who has scrolled down to the picture would miss the lesson's reply.
effect(() => {
  if (lesson.value && latestText.value !== undefined) scrollTo(0, 0);
});

export const LastEntry = () =>
  narrow.value && isUntouched.value ? (
    <Scenarios />
  ) : raised.value.length ? (
    <div class="last-entry current" role="log" aria-label="Latest text" tabIndex={0}>
      {raised.value.map((event) => (
        <Line key={event.index} event={event} />
      ))}
    </div>
  ) : null;

export function Transcript() {
  const past = entries.value.slice(0, passed.value).slice(-MAX_PAST);
  // Of the future only commands are shown: answers would give a question away.
  const future = entries.value
    .slice(passed.value)
    .filter((event) => event.type === "command")
    .slice(0, MAX_FUTURE);
  const list = useFollow([passed.value, run.value.recording.title, pinned.value?.index]);
  return (
    <div class="transcript" ref={list} role="log" aria-label="Commands and answers" tabIndex={0}>
      {[...past, ...future].map((event, i) => (
        <div
          key={passed.value - past.length + i}
          class={classes({ current: i === past.length - 1, future: i >= past.length, pinned: event === pinned.value })}
        >
          {!raised.value.includes(event) && <Line event={event} />}
        </div>
      ))}
      {isUntouched.value && !narrow.value && <Scenarios />}
    </div>
  );
}

function Line({ event }: { event: (typeof entries.value)[number] }) {
  switch (event.type) {
    case "command":
      return <Command event={event} />;
    case "answer":
      return (
        <>
          <Answer {...event} />
          {event.plots?.map((plot) => (
            <Figure {...plot} />
          ))}
        </>
      );
    case "chapter":
      return <h2 class="chapter">{event.text}</h2>;
    case "say":
      return (
        <p class={classes({ say: true, conclusion: event.conclusion })}>
          <Prose text={event.text} />
        </p>
      );
    case "question":
      return <Question event={event} />;
    case "exercise":
      return <Exercise event={event} />;
    case "mark":
      return event === titleMark.value ? null : (
        <p class={`problem ${event.kind}`}>
          <MarkSymbol kind={event.kind} />
          <span>{event.text}</span>
          <WhyButton mark={event} />
        </p>
      );
  }
}

function Command({ event }: { event: Entry<"command"> }) {
  const [, verb, key, rest] =
    /^((?:explain )?(?:put|set|get|del|exists|where) )([^-\s"'\\][^\s"'\\]*)( .*|)$/.exec(event.text) ?? [];
  return (
    <div class="command">
      <code>{key ? [verb, <KeyButton name={key} />, words(rest)] : words(event.text)}</code>
      <button class="link time" title="Go to this command" onClick={() => seekEvent(event)}>
        {seconds(event.virtual_us)}
      </button>
    </div>
  );
}
