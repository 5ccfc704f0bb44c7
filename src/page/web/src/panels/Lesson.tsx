// One step of a lesson, with its buttons. kvsim judges a live lesson; a saved file judges its questions itself.
import { computed, useSignal } from "@preact/signals";
import { useLayoutEffect, useRef } from "preact/hooks";
import { gone } from "../connection";
import type { Entry } from "../model/run";
import { lastOf, type Step } from "../model/steps";
import { counted } from "../model/text";
import { isAtExercise } from "../offers";
import { answers, atEnd, data, index, isStepOpen, move, openStep, playing, run, stepNumber, steps } from "../player";
import { operation } from "../scene";
import { changeChoice, controls, handout, nextStep, openFileLesson, sendInPresent, togglePlay } from "../server";
import { chapter, chapters, isUnfolded, replacedScene, openChapter, resetView } from "../view";
import { Actions } from "./Actions";
import { Answer } from "./Answer";
import { HandIn } from "./Handout";
import { classes, Prose, words } from "./parts";

/** The number of steps after the one on screen. kvsim sends steps only up to the one at which it waits. */
const remaining = computed(() => steps.value.length - 1 - stepNumber.value + (controls.value.steps_ahead ?? 0));

const openHandout = computed(() => (controls.value.file_lesson?.is_open ? handout.value : undefined));

/** True if the lesson has solved an exercise in the student's place. A handout lists its open tasks instead. */
const staysUnsolved = computed(() => {
  const { solved = [], lesson_number = 0 } = controls.value;
  const wasShown = steps.value.some((step) => lastOf(step, "solved")?.own === false);
  return data.mode === "live" && wasShown && !openHandout.value && !solved.includes(lesson_number);
});

/** The task on screen, with its number, if it is part of a handout. */
const task = computed(() => {
  if (!openHandout.value) return undefined;
  const earlier = steps.value.slice(0, stepNumber.value).filter(({ paragraph }) => paragraph.type !== "say");
  const number = openHandout.value.first_task + earlier.length;
  return { ...openHandout.value.tasks[number - 1], number };
});

export function Lesson({ step }: { step: Step }) {
  const { paragraph } = step;
  const text = useRef<HTMLDivElement>(null);
  const onwards = useRef<HTMLButtonElement>(null);
  const id = `${run.value.recording.title} ${stepNumber.value}`;
  // The keyboard follows the lesson: to a task when it appears, and to Continue when it is done.
  useLayoutEffect(() => {
    if (document.activeElement?.id !== "prompt")
      (isStepOpen.value ? text : onwards).current!.focus({ preventScroll: true });
  }, [id, isStepOpen.value]);
  useLayoutEffect(() => scrollTo(0, 0), [id]);
  // Only the built-in exercises are sure to have a button for each move of their solution.
  useLayoutEffect(() => {
    if (paragraph.type === "exercise" && controls.value.file_lesson?.is_open) isUnfolded.value = true;
  }, [id]);

  const goTo = (number: number, plays: boolean) => {
    resetView();
    replacedScene.value = undefined;
    openStep(number, plays);
  };
  const [label, goOn] = nextAction();
  return (
    <section class="lesson" aria-label="Lesson">
      <div class="step-text" ref={text} tabIndex={-1} aria-live="polite">
        <hgroup>
          <h2>{{ say: `Step ${stepNumber.value + 1}`, question: "Question", exercise: "Exercise" }[paragraph.type]}</h2>
          <p class="remaining">{progress(step)}</p>
        </hgroup>
        <p class={classes({ paragraph: true, conclusion: paragraph.type === "say" && paragraph.conclusion })}>
          <Prose text={paragraph.text} />
        </p>
        {paragraph.type === "question" && <Choices question={paragraph} step={step} />}
        {paragraph.type === "exercise" && <Exercise key={id} exercise={paragraph} step={step} />}
        {!remaining.value && staysUnsolved.value && (
          <p class="note unsolved">The lesson stays unsolved, because it has shown you a solution.</p>
        )}
        {openHandout.value && !remaining.value && !isStepOpen.value && !controls.value.has_next_lesson && (
          <HandIn handout={openHandout.value} />
        )}
      </div>
      <nav aria-label="Steps">
        <button aria-disabled={!stepNumber.value} onClick={() => goTo(stepNumber.value - 1, false)}>
          Back
        </button>
        <button class="primary" ref={onwards} aria-disabled={!goOn} onClick={goOn}>
          {label}
        </button>
        {isAtExercise.value && isStepOpen.value && lastOf(step, "command") && (
          <button class="link" aria-disabled={atEnd.value} onClick={togglePlay}>
            {playing.value || atEnd.value ? "Pause" : "Play"}
          </button>
        )}
        {lastOf(step, "command") && !isStepOpen.value && (
          <button class="link" onClick={() => goTo(stepNumber.value, true)}>
            Replay
          </button>
        )}
      </nav>
      {controls.value.lesson === "end" && !remaining.value && (
        <button class="link restart" disabled={gone.value} onClick={() => sendInPresent("again")}>
          Take the lesson again
        </button>
      )}
      <Output step={step} />
    </section>
  );
}

function progress({ paragraph }: Step): string {
  if (task.value && paragraph.type !== "say") return `Task ${task.value.number} of ${handout.value!.tasks.length}`;
  if (remaining.value) return counted(remaining.value, "more step");
  return openHandout.value && controls.value.has_next_lesson ? "End of the chapter" : "Last step";
}

/** Returns the label of the button that leads on, and its action unless the reader cannot go on. */
function nextAction(): [string, (() => void) | undefined] {
  const { paragraph } = steps.value[stepNumber.value];
  // An exercise cannot be solved in a saved file.
  if (isStepOpen.value && (data.mode === "live" || paragraph.type === "question")) return ["Continue", undefined];
  if (remaining.value) return ["Continue", nextStep];
  const sequel = openHandout.value ? "Next chapter" : "Next lesson";
  if (data.mode === "live")
    return [controls.value.has_next_lesson ? sequel : "Finish", gone.value ? undefined : nextStep];
  return chapter.value + 1 < chapters.length
    ? ["Next chapter", () => openChapter(chapter.value + 1)]
    : ["The end", undefined];
}

/** Closes a step of a saved file, and plays the commands that it has held back. */
function reveal(paragraph: Entry, choice: number) {
  answers.value = new Map(answers.value).set(paragraph, choice);
  move({ type: "play" });
}

const letter = (choice: number) => String.fromCharCode("a".charCodeAt(0) + choice);

function Choices({ question, step }: { question: Entry<"question">; step: Step }) {
  const isOpen = isStepOpen.value;
  const chosen = data.mode === "saved" ? answers.value.get(question) : (task.value ?? lastOf(step, "choice"))?.choice;
  const choose = (choice: number) => {
    if (data.mode === "saved") reveal(question, choice);
    else if (task.value && !isOpen) changeChoice(task.value.number, letter(choice));
    else sendInPresent(letter(choice));
  };
  // A handout does not know the answer.
  const { correct } = question;
  return (
    <>
      {question.choices.map((text, i) => (
        <button
          class={classes({
            choice: true,
            right: !isOpen && i === correct,
            chosen: i === chosen,
            judged: correct !== undefined,
          })}
          disabled={!(isOpen || task.value) || gone.value}
          onClick={() => choose(i)}
        >
          <code>{letter(i)}</code>{" "}
          <span>
            <Prose text={text} />
          </span>{" "}
          {i === chosen && <small>{correct !== undefined && (i === correct ? "✓" : "✕")} your answer</small>}
        </button>
      ))}
      {!isOpen && correct !== undefined && (
        <p class="verdict">
          <b>{chosen === correct ? "Right." : `The answer is ${letter(correct)}.`}</b> <Prose text={question.why} />
        </p>
      )}
    </>
  );
}

function Exercise({ exercise, step }: { exercise: Entry<"exercise">; step: Step }) {
  const showsHint = useSignal(false);
  const isOpen = isStepOpen.value;
  const isLive = data.mode === "live";
  const solved = isOpen ? undefined : lastOf(step, "solved");
  // The student may run more commands after solving it, and the checklist then follows the cluster.
  const goals = (isAtExercise.value ? controls.value.goals : solved?.goals.map((text) => [text, true] as const)) ?? [];
  const hasSolution = exercise.solution.length > 0;
  const showSolution = () => (isLive ? sendInPresent("solution") : reveal(exercise, 0));
  const link = (label: string, onClick: () => void, isEnabled = true) => (
    <button class="link" aria-disabled={!isEnabled || gone.value} onClick={onClick}>
      {label}
    </button>
  );
  return (
    <>
      {goals.length > 0 && (
        <ul class="goals" aria-label="Goals">
          {goals.map(([text, isMet]) => (
            <li class={classes({ met: isMet })}>
              <span class="box" role="img" aria-label={isMet ? "met" : "not met"} />
              <span>
                <Prose text={text} />
              </span>
            </li>
          ))}
        </ul>
      )}
      {isAtExercise.value && <Actions />}
      {isOpen && !isLive && (
        <p class="note">
          This file only plays a recording. Run <code>kvsim ui</code> to try the exercise.
        </p>
      )}
      {(isOpen || isAtExercise.value) && (
        <div class="buttons aids">
          {isOpen && exercise.hint && link("Hint", () => (showsHint.value = !showsHint.value))}
          {isLive && link("Undo", () => sendInPresent("back"), controls.value.can_go_back)}
          {isLive && link("Start over", () => sendInPresent("again"))}
          {isOpen && hasSolution && link("Show the solution", showSolution)}
          {isOpen && !hasSolution && isLive && link("Skip", nextStep)}
        </div>
      )}
      {task.value && !isAtExercise.value && (
        <div class="buttons aids">{link("Retake", () => openFileLesson(task.value!.number))}</div>
      )}
      {isOpen && task.value?.is_done && (
        <p class="note">Your answers have a solution of an earlier try. Skip keeps it if it still works.</p>
      )}
      {solved?.own && task.value?.is_done === false && (
        <p class="note">
          This solution does not count yet, because your solutions of later exercises do not work after it. Your answers
          keep those, until this try has solved as many.
        </p>
      )}
      {isOpen && showsHint.value && (
        <p class="verdict">
          <Prose text={exercise.hint} />
          {isLive && " Undo takes back your last move, and Start over all of them."}
        </p>
      )}
      {solved && (
        <p class="verdict">
          {solved.own ? (
            <b>Solved.</b>
          ) : (
            <>
              <b>A solution:</b> <code>{words(solutionOf(exercise))}</code>
              {isAtExercise.value && ". To solve the exercise yourself, start over."}
            </>
          )}
        </p>
      )}
    </>
  );
}

const solutionOf = ({ solution }: Entry<"exercise">) =>
  solution.map((line) => line.replace(/ +# output hidden$/, "")).join("; ");

/** The commands whose result the picture shows. */
const PICTURED =
  /^(m?put|set|m?get|del|incr|explain|begin|commit|ring|where|fill|addnode|removenode|cache|log|kill|restart|pause|resume|partition|heal|leader|nodes|clients|advance|goto|step|back|config vnodes)\b/i;

/** The output of the step's last command, unless the picture says the same. */
function Output({ step }: { step: Step }) {
  const [command, answer] = [lastOf(step, "command"), lastOf(step, "answer")];
  if (!command || !answer || answer.index < command.index || answer.index > index.value) return null;
  if (answer.ok ? PICTURED.test(command.text) : operation.value) return null;
  return (
    <div class="output current" role="status">
      <Answer {...answer} />
    </div>
  );
}
