// The commands, their answers and the text of a lesson, in step with the position.
import { computed } from "@preact/signals";
import { countWhile } from "../model/numbers";
import type { Entry } from "../model/run";
import { seconds } from "../model/text";
import {
  cluster,
  currentStep,
  data,
  index,
  isRewound,
  isStepOpen,
  limit,
  pace,
  playing,
  run,
  seekEvent,
} from "../player";
import { titleMark } from "../scene";
import { narrow } from "../view";
import { isUntouched, Scenarios } from "./Actions";
import { Answer } from "./Answer";
import { Figure } from "./Findings";
import { classes, commandWords, KeyButton, MarkSymbol, Prose, useFollow, WhyButton, words } from "./parts";

const MAX_PAST = 300;
const MAX_FUTURE = 30;

/** A request that has failed needs no mark here, since its answer is the error. */
const entries = computed(() =>
  run.value
    .all("command", "answer", "chapter", "say", "question", "exercise", "feedback", "mark")
    .filter(
      (event) =>
        event.type !== "mark" || (["stale", "conflict", "lost"].includes(event.kind) && pace.value.featured.has(event)),
    ),
);
/** The last event that the transcript shows. The reply to a command that was just sent does not wait for the picture. */
const reached = computed(() => {
  const isTyping = data.mode === "live" && (!currentStep.value || isStepOpen.value);
  return isTyping && playing.value && !isRewound.value ? pace.value.indexAt(limit.value) : index.value;
});
const passed = computed(() => countWhile(entries.value, (event) => event.index <= reached.value));

/** On a phone the transcript is out of sight, so its last output stands elsewhere too. */
const lastAnswer = computed(() => {
  const shown = narrow.value && !isUntouched.value && !currentStep.value ? entries.value.slice(0, passed.value) : [];
  const last = shown.findLast(({ type }) => type !== "mark");
  return last?.type === "answer" ? last : undefined;
});

/** A saved page has it above the picture, unless that shows the same. */
const raised = computed(() => {
  const last = lastAnswer.value;
  if (!last || data.mode === "live") return last;
  const { latest, command } = cluster.value;
  return last.ok && latest !== command && !/^explain\s/i.test(command?.text ?? "") ? undefined : last;
});

const Raised = () =>
  raised.value ? (
    <div key={raised.value.index} class="last-entry current" role="log" aria-label="Latest output" tabIndex={0}>
      <Line event={raised.value} />
    </div>
  ) : null;

export function LastEntry() {
  if (data.mode !== "live") return <Raised />;
  return narrow.value && isUntouched.value ? <Scenarios /> : null;
}

/** A live page has it above the prompt, which is always on the screen. */
export const Reply = Raised;

export function Transcript() {
  const past = entries.value.slice(0, passed.value).slice(-MAX_PAST);
  // A lesson hides its later commands, because they could give a question away.
  const future = entries.value
    .slice(passed.value)
    .filter((event) => event.type === "command")
    .slice(0, currentStep.value ? 0 : MAX_FUTURE);
  const list = useFollow([passed.value, run.value.recording.title]);
  return (
    <div class="transcript" ref={list} role="log" aria-label="Commands and answers" tabIndex={0}>
      {[...past, ...future].map((event, i) => (
        <div
          key={passed.value - past.length + i}
          class={classes({ current: i === past.length - 1, future: i >= past.length })}
        >
          {event !== raised.value && <Line event={event} />}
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
    case "question":
    case "exercise":
    case "feedback":
      return (
        <p class="say">
          <Prose text={event.text} />
        </p>
      );
    case "mark":
      return event === titleMark.value ? null : (
        <p class={`problem ${event.kind}`}>
          <MarkSymbol kind={event.kind} />
          <span>{words(event.text)}</span>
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
      <code>{key ? [verb, <KeyButton name={key} />, commandWords(rest)] : commandWords(event.text)}</code>
      <button class="link time" title="Go to this command" onClick={() => seekEvent(event)}>
        {seconds(event.virtual_us, 3)}
      </button>
    </div>
  );
}
