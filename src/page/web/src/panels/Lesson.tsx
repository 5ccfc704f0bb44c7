// Questions and exercises. kvsim judges them on a live page; a saved file judges its questions itself.
import { computed } from "@preact/signals";
import type { Entry } from "../model/run";
import { answers, data, index, playing, run } from "../player";
import { lesson, sendInPresent } from "../server";
import { classes, Prose } from "./parts";

const letter = (choice: number) => String.fromCharCode("a".charCodeAt(0) + choice);
const reveal = (element: HTMLElement | null) => element?.focus();
/** The event at which playback has stopped. */
const waiting = computed(() => !playing.value && run.value.events[index.value]);

export function Question({ event }: { event: Entry<"question"> }) {
  const chosen = answers.value.get(event);
  const answered = chosen !== undefined;
  const open =
    data.mode === "saved" ? !answered : lesson.value === "question" && event === run.value.all("question").at(-1);
  const choose = (choice: number) => {
    if (data.mode === "saved") answers.value = new Map(answers.value).set(event, choice);
    else sendInPresent(letter(choice));
  };
  return (
    <div class="card question" role="group" aria-label="Question">
      <h2>Question</h2>
      <p>
        <Prose text={event.text} />
      </p>
      {event.choices.map((text, i) => (
        <button
          class={classes({
            choice: true,
            right: answered && i === event.correct,
            wrong: i === chosen && i !== event.correct,
          })}
          disabled={!open}
          onClick={() => choose(i)}
        >
          <code>{letter(i)}</code>{" "}
          <span>
            <Prose text={text} />
          </span>
        </button>
      ))}
      {answered && (
        <>
          <p class="verdict">
            <b>{chosen === event.correct ? "Right." : `No, the answer is ${letter(event.correct)}.`}</b>{" "}
            <Prose text={event.why} />
          </p>
          {waiting.value === event && (
            <button class="primary" ref={reveal} onClick={() => (playing.value = true)}>
              Go on
            </button>
          )}
        </>
      )}
    </div>
  );
}

export function Exercise({ event }: { event: Entry<"exercise"> }) {
  return (
    <div class="card exercise" role="group" aria-label="Exercise">
      <h2>Exercise</h2>
      <p>
        <Prose text={event.text} />
      </p>
      {data.mode === "saved" && (
        <>
          <p class="note">
            Exercises need kvsim: this file only plays a recording. Run <code>kvsim ui</code> to try it.
          </p>
          {event.hint && (
            <details>
              <summary>Hint</summary>
              <p>
                <Prose text={event.hint} />
              </p>
            </details>
          )}
          {event.solution.length > 0 && (
            <details>
              <summary>Solution</summary>
              <pre>{event.solution.join("\n")}</pre>
            </details>
          )}
        </>
      )}
    </div>
  );
}
