import { useSignal, useSignalEffect } from "@preact/signals";
import { useRef } from "preact/hooks";
import { gone, refusal } from "../connection";
import { SHORTCUTS } from "../keyboard";
import { MARKS } from "../model/describe";
import { currentStep, data, heading, lesson, run } from "../player";
import type { ListedLesson } from "../recording";
import { controls, handout, openFileLesson, save, sendInPresent } from "../server";
import { chapter, chapters, chosenKey, dark, openChapter, showsMore } from "../view";
import { HandIn, Tasks } from "./Handout";
import { KeyFinder } from "./KeyFinder";
import { IconButton, MarkSymbol, Prose } from "./parts";

export function Header() {
  const { seed } = run.value.recording;
  const alert = gone.value
    ? `kvsim does not answer. This is the last state that it sent.${data.mode === "live" ? " If you start kvsim ui again, open the new address that it prints." : ""}`
    : refusal.value;
  const { file, problem } = handout.value ?? {};
  return (
    <header>
      <h1>
        <span class="brand">kvsim</span> {lessonNumber()}
        {heading.value.replace(/^kvsim\b/, "")}
      </h1>
      <span class="origin">
        {data.mode === "watch" && "read-only"}
        {data.mode === "saved" && `seed ${seed}`}
      </span>
      {controls.value.data_dir && <span class="directory">Data in {controls.value.data_dir}</span>}
      {file && !problem && <span class="directory">Answers in {file}</span>}
      {!currentStep.value && (data.mode !== "live" || showsMore.value || chosenKey.value) && <KeyFinder />}
      {chapters.length > 1 && (
        <select
          aria-label="Chapter"
          value={chapter.value}
          onChange={(event) => openChapter(event.currentTarget.selectedIndex)}
        >
          {chapters.map(({ title }, i) => (
            <option value={i}>
              {i + 1}. {title}
            </option>
          ))}
        </select>
      )}
      {data.mode === "live" && <Lessons lessons={data.lessons} />}
      {data.mode === "live" && (
        <button
          title={handout.value ? "Download your answers" : "Save this run as a page that plays it without kvsim"}
          disabled={gone.value && !handout.value}
          onClick={save}
        >
          Save
        </button>
      )}
      <ThemeButton />
      {data.mode !== "watch" && <Help />}
      {alert && <p role="alert">{alert}</p>}
      {problem && (
        <p role="alert">
          Your answers are not being saved in {file} ({problem}). Press Save to download them.
        </p>
      )}
    </header>
  );
}

export const ThemeButton = () => (
  <IconButton
    icon="moon"
    label={dark.value ? "Light colours" : "Dark colours"}
    onClick={() => (dark.value = !dark.value)}
  />
);

function lessonNumber(): string {
  const number = controls.value.lesson_number;
  return data.mode === "live" && number ? `Lesson ${number} of ${data.lessons.length}: ` : "";
}

const AFTER_COURSE =
  "Next, close this list and try to break a cluster of your own. In a terminal, `kvsim guide experiments` shows how " +
  "to measure one, and `kvsim guide lessons` how to write a lesson.";

function Lessons({ lessons }: { lessons: ListedLesson[] }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const numbered = lessons.map((lesson, i) => ({ ...lesson, number: i + 1 }));
  const start = (number: number) => number !== controls.value.lesson_number && sendInPresent(`lesson ${number}`);
  const solved = numbered.filter(({ number }) => controls.value.solved?.includes(number));
  const fileLesson = controls.value.file_lesson;

  // The list is also the ending, and opens when the student leaves the last lesson or the handout at its end.
  const isEnding = useSignal(false);
  const atEndOf = useRef<"course" | "handout" | undefined>(undefined);
  useSignalEffect(() => {
    const { lesson, lesson_number, file_lesson, has_next_lesson, steps_ahead } = controls.value;
    if (atEndOf.current && !lesson) {
      isEnding.value = atEndOf.current === "course";
      dialog.current!.showModal();
    }
    if (lesson === "end" && lesson_number === lessons.length) atEndOf.current = "course";
    else if (file_lesson?.is_open && file_lesson.handout && !has_next_lesson && !steps_ahead)
      atEndOf.current = "handout";
    else atEndOf.current = undefined;
  });
  return (
    <>
      <button onClick={() => dialog.current!.showModal()}>Lessons</button>
      <dialog ref={dialog} class="lessons" aria-label="Lessons" onClose={() => (isEnding.value = false)}>
        <form method="dialog">
          {fileLesson && (
            <section class="homework">
              <h2>{fileLesson.handout ? "Your homework" : "Your lesson"}</h2>
              {fileLesson.handout && <HandIn handout={fileLesson.handout} />}
              <div class="buttons">
                <button class="primary" onClick={() => fileLesson.is_open || openFileLesson()}>
                  Go to {fileLesson.handout ? "the handout" : fileLesson.title}
                </button>
                {fileLesson.handout && (
                  <button type="button" onClick={save}>
                    Save
                  </button>
                )}
              </div>
              {fileLesson.handout && <Tasks handout={fileLesson.handout} />}
            </section>
          )}
          <h2>{isEnding.value ? "The end of the course" : "Lessons"}</h2>
          <p>
            You have solved {solved.length} of {lessons.length} lessons.
            {isEnding.value && solved.length < lessons.length && " The unsolved lessons have no tick."}
          </p>
          {isEnding.value && (
            <p class="conclusion">
              <Prose text={AFTER_COURSE} />
            </p>
          )}
          <div>
            {[...new Set(lessons.map(({ group }) => group))].map((name) => (
              <div role="group" aria-label={name}>
                <h3>{name}</h3>
                {numbered
                  .filter(({ group }) => group === name)
                  .map(({ title, number }) => (
                    <button
                      class="choice"
                      aria-current={number === controls.value.lesson_number}
                      onClick={() => start(number)}
                    >
                      <code>{number}</code> <span>{title}</span>{" "}
                      {controls.value.solved?.includes(number) && <small>✓ solved</small>}
                    </button>
                  ))}
              </div>
            ))}
          </div>
          <div class="buttons">
            <button>Close</button>
            {lesson.value && <button onClick={() => sendInPresent("leave")}>Leave the lesson</button>}
          </div>
        </form>
      </dialog>
    </>
  );
}

function Help() {
  const dialog = useRef<HTMLDialogElement>(null);
  return (
    <>
      <IconButton icon="help" label="Help" onClick={() => dialog.current!.showModal()} />
      <dialog ref={dialog} aria-label="Help">
        <form method="dialog">
          {/* The dialog would open scrolled to its first button. */}
          <h2 autofocus tabIndex={-1}>
            The picture
          </h2>
          <p>
            A colour stands for a node. A bead is one of its virtual nodes, and the arc before the bead is the range for
            which the node is the primary. A dot is a key. To find its replicas, walk clockwise, and skip the nodes that
            you have met.
          </p>
          <p>
            The nodes stand in a circle, with the clients outside it. A node's pill is its value of the key. With a
            capacity, its bar is its load, or its queue beside a curve. Click a node to look inside. Grey means down,
            and red a fault.
          </p>
          <p>
            Each kind of message has its own shape, which the legend below the picture names. A request has the colour
            of its key's primary. Only a sample is drawn.
          </p>
          <p>
            Goodput counts the requests that succeed, and p99 is the latency that 99% of them stay below. Requests
            arrive at random, so the counts vary. A write waits for W replicas, and a read for R.
          </p>
          <p>The recording has only a sample of the simulated clients' writes. A node shows its last recorded value.</p>
          <h2>The timeline</h2>
          <p>
            It stretches operations and shortens waits. The clock shows the true virtual time.
            {data.mode === "live" &&
              " At its end, Play lets the cluster's time run. A change in the past drops everything after it; Undo brings that back until the next change."}
          </p>
          <ul class="buttons">
            {Object.entries(MARKS).map(([kind, { name }]) => (
              <li>
                <MarkSymbol kind={kind as keyof typeof MARKS} /> {name}
              </li>
            ))}
          </ul>
          <h2>The keyboard</h2>
          <dl>
            {SHORTCUTS.map(([keys, meaning]) => (
              <>
                <dt>
                  {keys.split(" ").map((key) => (
                    <kbd>{key}</kbd>
                  ))}
                </dt>
                <dd>{meaning}</dd>
              </>
            ))}
          </dl>
          <button>Close</button>
        </form>
      </dialog>
    </>
  );
}
