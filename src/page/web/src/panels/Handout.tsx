// The homework of a handout: its tasks, and the file to hand in.
import { gone } from "../connection";
import type { Handout } from "../recording";
import { openFileLesson } from "../server";
import { classes, Prose } from "./parts";

/** Says what to hand in. */
export function HandIn({ handout: { file, problem, tasks } }: { handout: Handout }) {
  const done = tasks.filter((task) => task.is_done).length;
  return (
    <p class="hand-in">
      You have done {done} of {tasks.length} tasks.{" "}
      {file && !problem ? (
        <>
          Hand in <code>{file}</code>, which has your answers. Save downloads a copy.
        </>
      ) : (
        "Press Save, and hand in the file that it downloads."
      )}
    </p>
  );
}

/** Lists the tasks with what the answer file has for them. A click retakes one. */
export function Tasks({ handout }: { handout: Handout }) {
  return (
    <div class="tasks" role="group" aria-label="Tasks">
      {handout.tasks.map(({ text, status, is_done }, i) => (
        <button class="choice" title="Retake this task" disabled={gone.value} onClick={() => openFileLesson(i + 1)}>
          <code>{i + 1}</code>{" "}
          <span>
            <Prose text={text} />
          </span>{" "}
          <small class={classes({ open: !is_done })}>{status}</small>
        </button>
      ))}
    </div>
  );
}
