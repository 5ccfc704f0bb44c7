// Commands by mouse.
import { computed, useSignal } from "@preact/signals";
import { actsInPast, isPossible, showPicture } from "../buttons";
import { gone } from "../connection";
import { layer, LOADING } from "../layers";
import { isDown } from "../model/cluster";
import { quoted } from "../model/text";
import { isAtExercise, isOffered, spelledOut } from "../offers";
import { cluster, data, lesson, run } from "../player";
import { controls, send, target } from "../server";
import { focus, loaded } from "../scene";
import { showsMore, stable } from "../view";
import { CommandButton } from "./parts";
import { Sliders } from "./Sliders";

const LATENCIES_MS = [1, 10, 50, 200, 1000];

const names = stable(() => cluster.value.nodes.map((node) => node.name));

/** True until the viewer has run a command, unless a script, a lesson or a data directory has brought something. */
export const isUntouched = computed(() => {
  if (data.mode !== "live") return false;
  const texts = run.value.all("command", "say", "question", "exercise").map(({ text }) => text);
  if (texts.length) return texts.join("; ") === data.opening;
  // A scenario would overwrite the keys of a data directory.
  return !run.value.all("figures").some(({ keys }) => keys > 0);
});

/** The replicas of the next scenario's key in the ring that the next command meets. */
const holders = loaded(() => {
  const { ring } = target.value;
  const walk = ring && layer("walk", ring.id, controls.value.free_key ?? "apple");
  return walk === LOADING ? walk : walk?.replicas.map(([name]) => name).sort();
});

/** Gives a session something to watch with one click, from easy to hard. */
export function Scenarios() {
  // The faults need a quorum without one of the replicas.
  const [first, second, spare] = holders.value ?? [];
  // Another fault would change the outcome that a title promises.
  const { nodes, network } = target.value;
  const hasFault = nodes.some((node) => isDown(node) || node.state === "paused") || !!network?.partitions.length;
  // A scenario overwrites none of the user's keys.
  const key = controls.value.free_key;
  const scenarios = {
    "A node joins, and keys move": `fill 1000; addnode ${unusedName()}`,
    "A write reaches its replicas": `put ${key} red; get ${key}`,
    ...(spare && {
      "A node dies and comes back": `kill ${first}; put ${key} red; restart ${first}; advance 5s`,
      "A partition causes a conflict": `partition ${first}; put ${key} left --via ${first} --consistency one; put ${key} right --via ${second} --consistency one; heal; get ${key} --consistency all`,
    }),
  };
  // The failures of the clients would mix with those that a scenario shows.
  const stop = target.value.areClientsRunning ? "clients stop; " : "";
  return (
    <div class="scenarios" role="group" aria-label="Scenarios">
      <p>Choose a scenario to begin with:</p>
      {Object.entries(scenarios).map(([title, line]) => (
        <button
          aria-disabled={gone.value || hasFault}
          title={hasFault ? "A scenario needs all nodes up and connected" : undefined}
          onClick={() => {
            showPicture();
            send(stop + line, { isGesture: true });
          }}
        >
          {title}
        </button>
      ))}
    </div>
  );
}

export const partitionCommand = (side: string[]) =>
  `partition ${side.join()} | ${names.value.filter((name) => !side.includes(name)).join()}`;

export function unusedName(): string {
  const used = new Set(run.value.all("node").map((event) => event.node));
  let number = names.value.length + 1;
  while (used.has(`node${number}`)) number++;
  return `node${number}`;
}

/** Returns a write of a new value to the key in focus, and a read of it. */
export function requests(): string[] {
  // The text of a long key is cut.
  const key = focus.value && !focus.value.key.endsWith("..") ? focus.value.key : "apple";
  const nextValue = `v${(run.value.keys.get(key)?.values.size ?? 0) + 1}`;
  return [`put ${quoted(key)} ${nextValue}`, `get ${quoted(key)}`];
}

/** Returns the commands that need only one click. */
function commandLines(): string[] {
  const lines = [...requests(), "advance 1s"];
  // An exercise leaves room for these, and a student should not have to find them in a node's panel.
  if (controls.value.allowed) {
    for (const node of target.value.nodes)
      lines.push(`${isDown(node) ? "restart" : "kill"} ${node.name}`, `removenode ${node.name}`);
  }

  return [...spelledOut.value, ...lines.filter(isGeneric)];
}

/** An exercise that spells out its commands gets no other buttons. */
const isGeneric = (line: string) => isOffered(line) && !spelledOut.value.some((form) => form.includes(" "));

const metBy = (line: string) => (actsInPast(line) ? cluster.value : target.value);

export function Actions() {
  const latency = useSignal(false);
  const buttons = (lines: string[]) =>
    lines.map((line) => <CommandButton line={line} disabled={!isPossible(line, metBy(line))} />);
  const hasCommands = !!lesson.value || showsMore.value;
  const hasScenarios = !lesson.value && !isUntouched.value && !controls.value.data_dir;
  if (!hasCommands && !hasScenarios) return null;
  return (
    <section class="actions" aria-label="Commands">
      {hasCommands && (
        <div class="buttons">
          {buttons(commandLines())}
          {isGeneric("latency") && (
            <button class="send" aria-expanded={latency.value} onClick={() => (latency.value = !latency.value)}>
              latency…
            </button>
          )}
        </div>
      )}
      {latency.value && (
        <div class="buttons options" onClick={() => (latency.value = false)}>
          {buttons(LATENCIES_MS.map((ms) => `latency ${ms}ms`))}
        </div>
      )}
      {isAtExercise.value && <Sliders />}
      {hasScenarios && <Scenarios />}
    </section>
  );
}
