// Commands by mouse.
import { computed, useSignal } from "@preact/signals";
import { layer, LOADING } from "../layers";
import { isDown } from "../model/cluster";
import { quoted } from "../model/text";
import { isAtExercise, isOffered, spelledOut } from "../offers";
import { cluster, data, lesson, run } from "../player";
import { controls, gone, send, target } from "../server";
import { focus, loaded } from "../scene";
import { stable } from "../view";
import { CommandButton, words } from "./parts";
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

/** The replicas of apple in the ring that the next command meets. */
const holders = loaded(() => {
  const { ring } = target.value;
  const walk = ring && layer("walk", ring.id, "apple");
  return walk === LOADING ? walk : walk?.replicas.map(([name]) => name).sort();
});

/** Gives a session something to watch with one click, from easy to hard. */
export function Scenarios() {
  // The faults need a quorum without one of the replicas.
  const [first, second, spare] = holders.value ?? [];
  // Another fault would change the outcome that a title promises.
  const { nodes, network } = cluster.value;
  const hasFault = nodes.some((node) => isDown(node) || node.state === "paused") || !!network?.partitions.length;
  const scenarios = {
    "A node joins, and keys move": `fill 1000; addnode ${unusedName()}`,
    "A write reaches its replicas": "put apple red; get apple",
    ...(spare && {
      "A node dies and comes back": `kill ${first}; put apple red; restart ${first}; advance 5s`,
      "A partition causes a conflict": `partition ${first}; put apple left --via ${first} --consistency one; put apple right --via ${second} --consistency one; heal; get apple --consistency all`,
    }),
  };
  // The reads of clients would repair the replicas that a scenario leaves behind.
  const stop = target.value.areClientsRunning ? "clients stop; " : "";
  return (
    <div class="scenarios" role="group" aria-label="Scenarios">
      <p>Choose a scenario to begin with:</p>
      {Object.entries(scenarios).map(([title, line]) => (
        <button
          disabled={gone.value || hasFault}
          title={hasFault ? "A scenario needs all nodes up and connected" : stop + line}
          onClick={() => send(stop + line)}
        >
          <b>{title}</b> <code>{words(stop + line)}</code>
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

/** A node cannot join twice, die twice, or restart while it is up. */
function isPossible(line: string): boolean {
  const [command, name] = line.split(" ");
  const node = cluster.value.nodes.find((node) => node.name === name);
  if (!node) return true;
  if (command === "kill" || command === "restart") return isDown(node) === (command === "restart");
  return command !== "addnode";
}

/** Returns the commands that need only one click. */
function commandLines(): string[] {
  // The text of a long key is cut.
  const key = focus.value && !focus.value.key.endsWith("..") ? focus.value.key : "apple";
  const nextValue = `v${(run.value.keys.get(key)?.values.size ?? 0) + 1}`;
  const lines = [`put ${quoted(key)} ${nextValue}`, `get ${quoted(key)}`, "advance 1s"];
  // An exercise leaves room for these, and a student should not have to find them in a node's panel.
  if (controls.value.allowed) {
    for (const node of cluster.value.nodes)
      lines.push(`${isDown(node) ? "restart" : "kill"} ${node.name}`, `removenode ${node.name}`);
  }

  return [...spelledOut.value, ...lines.filter(isGeneric)];
}

/** An exercise that spells out its commands gets no other buttons. */
const isGeneric = (line: string) => isOffered(line) && !spelledOut.value.some((form) => form.includes(" "));

export function Actions() {
  const latency = useSignal(false);
  const buttons = (lines: string[]) =>
    lines.map((line) => <CommandButton key={line} line={line} disabled={!isPossible(line)} />);
  return (
    <section class="actions" aria-label="Commands">
      <div class="buttons">
        {buttons(commandLines())}
        {isGeneric("latency") && (
          <button class="send" aria-expanded={latency.value} onClick={() => (latency.value = !latency.value)}>
            latency…
          </button>
        )}
        {!controls.value.allowed && <CommandButton line="heal" />}
      </div>
      {latency.value && (
        <div class="buttons options" onClick={() => (latency.value = false)}>
          {buttons(LATENCIES_MS.map((ms) => `latency ${ms}ms`))}
        </div>
      )}
      {isAtExercise.value && <Sliders />}
      {!lesson.value && !isUntouched.value && !controls.value.keeps_data && <Scenarios />}
    </section>
  );
}
