// The commands that get a control. A lesson hides those that it would refuse or undo.
import { computed } from "@preact/signals";
import { lesson, stepNumber, steps } from "./player";
import { controls } from "./server";

/** The commands that need no argument. */
const COMPLETE = ["heal", "repair", "commit"];

const isPlaceholder = (word: string) => /^[A-Z]+$/.test(word);

/** The commands that the open exercise spells out. */
export const spelledOut = computed(() =>
  (controls.value.allowed ?? [])
    .filter((form) => (form.length > 1 ? !form.some(isPlaceholder) : COMPLETE.includes(form[0])))
    .map((form) => form.join(" ")),
);

/** True if kvsim has passed the step on screen. A command would not act on the cluster in the picture. */
const isBehind = computed(() => stepNumber.value < steps.value.length - 1);

/** True if the exercise on screen takes commands, which it still does when it is solved. */
export const isAtExercise = computed(() => !isBehind.value && ["exercise", "solved"].includes(lesson.value ?? ""));

export function isOffered(line: string): boolean {
  // The answer to a question undoes the commands before it.
  if (isBehind.value || lesson.value === "question") return false;
  const words = line.split(" ");
  const fits = (form: string[]) =>
    (form.length === 1 || form.length === words.length) &&
    form.every((word, i) => word === words[i] || isPlaceholder(word));
  return controls.value.allowed?.some(fits) ?? true;
}
