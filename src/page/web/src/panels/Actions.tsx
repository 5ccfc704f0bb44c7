// Commands by mouse.
import { computed, useSignal } from "@preact/signals";
import { quoted } from "../model/text";
import { cluster, data, run } from "../player";
import { gone, lesson, send, sendInPresent } from "../server";
import { focus } from "../scene";
import { side, stable } from "../view";
import { CommandButton, words } from "./parts";

const LESSON_COMMANDS = {
  question: ["next", "again", "leave"],
  exercise: ["hint", "solution", "next", "again", "leave"],
  end: ["next", "again", "leave"],
};
const LATENCIES_MS = [1, 10, 50, 200, 1000];

const names = stable(() => cluster.value.nodes.map((node) => node.name));

/** True until the viewer has run a command, unless a script, a lesson or a data directory has brought something. */
export const isUntouched = computed(() => {
  if (data.mode !== "live") return false;
  const [first, ...others] = run.value.all("command", "say", "question", "exercise");
  if (first) return first.text === data.opening && !others.length;
  // A scenario would overwrite the keys of a data directory.
  return !run.value.all("figures").some(({ keys }) => keys > 0);
});

/** Gives a new session something to watch with one click, from easy to hard. */
export function Scenarios() {
  const [first, second] = names.value;
  // The faults need a replica on every node, and a quorum without one of them.
  const hasSpare = names.value.length >= 3 && cluster.value.ring?.replicas === names.value.length;
  const scenarios = {
    "A node joins, and keys move": `fill 1000; addnode ${unusedName()}`,
    "A write reaches its replicas": "put apple red; get apple",
    ...(hasSpare && {
      "A node dies and comes back": `kill ${first}; put apple red; restart ${first}; advance 5s`,
      "A partition loses a write": `${partitionCommand([first])}; put apple left --via ${first} --consistency one; put apple right --via ${second} --consistency one; heal; get apple --consistency all`,
    }),
  };
  return (
    <div class="scenarios">
      <p>Choose a scenario to begin with:</p>
      {Object.entries(scenarios).map(([title, line]) => (
        <button disabled={gone.value} onClick={() => send(line)}>
          <b>{title}</b> <code>{words(line)}</code>
        </button>
      ))}
    </div>
  );
}

export const partitionCommand = (side: string[]) =>
  `partition ${side.join()} | ${names.value.filter((name) => !side.includes(name)).join()}`;

function unusedName(): string {
  const used = new Set(run.value.all("node").map((event) => event.node));
  let number = names.value.length + 1;
  while (used.has(`node${number}`)) number++;
  return `node${number}`;
}

export const LessonButtons = () =>
  lesson.value ? (
    <div class="buttons lesson">
      <b>Lesson</b>
      {LESSON_COMMANDS[lesson.value].map((line) => (
        <CommandButton line={line} run={sendInPresent} />
      ))}
    </div>
  ) : null;

export function Actions() {
  const latency = useSignal(false);
  // The text of a long key is cut.
  const key = focus.value && !focus.value.key.endsWith("..") ? focus.value.key : "apple";
  const nextValue = `v${(run.value.keys.get(key)?.values.size ?? 0) + 1}`;
  const buttons = (lines: string[]) => lines.map((line) => <CommandButton line={line} />);
  return (
    <>
      <div class="buttons">
        {buttons([`put ${quoted(key)} ${nextValue}`, `get ${quoted(key)}`, "advance 1s", `addnode ${unusedName()}`])}
        <button class="send" aria-expanded={!!side.value} onClick={() => (side.value = side.value ? undefined : [])}>
          partition…
        </button>
        <button class="send" aria-expanded={latency.value} onClick={() => (latency.value = !latency.value)}>
          latency…
        </button>
        <CommandButton line="heal" />
      </div>
      {side.value && (
        <div class="buttons options">
          {side.value.length > 0 && side.value.length < names.value.length ? (
            <CommandButton line={partitionCommand(side.value)} />
          ) : (
            "Click the nodes of one side in the picture."
          )}
        </div>
      )}
      {latency.value && (
        <div class="buttons options" onClick={() => (latency.value = false)}>
          {buttons(LATENCIES_MS.map((ms) => `latency ${ms}ms`))}
        </div>
      )}
    </>
  );
}
