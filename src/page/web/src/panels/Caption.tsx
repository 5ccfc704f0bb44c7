// The lines above the picture: its title, the command, the latest event, and the quorum of a request.
import { gone } from "../connection";
import { failures, hasHealed, lastFailure, noQuorum } from "../failures";
import { describe, operationName, outcome } from "../model/describe";
import { acknowledgements, type Entry, isRefused, type Operation, roundTrips } from "../model/run";
import { shownCommands } from "../model/steps";
import { counted, cut, keyLabel, number, shortTimestamp } from "../model/text";
import { atEnd, cluster, currentStep, data, index, isStepOpen, mayShow, mentions, playing, run } from "../player";
import { arcs, batch, focus, givenScene, movement, operation as request, scene, titleMark } from "../scene";
import type { SceneName } from "../recording";
import { controls, sendInPresent } from "../server";
import { chosenKey, draft, openNode, panel, replacedScene, resetView } from "../view";
import { isExplained } from "../picture/Wires";
import { isUntouched } from "./Actions";
import { classes, commandWords, WhyButton, words } from "./parts";
import { DraftCommand } from "./Sliders";
import { showsFailures, status, title } from "./title";

/** A longer command would push the picture away. */
const MAX_COMMAND = 120;

/** Returns the featured operation. While playback is paused, a sample of the clients' operations can take its place. */
function shownOperation(): Operation | undefined {
  const event = run.value.events[index.value];
  const { start, command } = cluster.value;
  if (["preview", "movement", "load"].includes(scene.value)) return undefined;
  if (!start && (scene.value === "inside" || event?.type === "answer")) return undefined;
  if (playing.value) return start && run.value.operations.get(start.op);
  if (event && "op" in event && event.type !== "send") return run.value.operations.get(event.op);
  const latest =
    start ?? run.value.events.slice(command?.index, index.value + 1).findLast((event) => event.type === "start");
  return latest && run.value.operations.get(latest.op);
}

export function Caption() {
  const { problem } = cluster.value;
  const shown = shownOperation();
  const operation = !chosenKey.value || shown?.start.key === chosenKey.value ? shown : undefined;
  // The headline is about the step's own scene.
  const headline = scene.value === givenScene.value ? currentStep.value?.scene?.headline : undefined;
  // Below a goal, the result of an earlier step would seem to be the student's.
  const paragraph = currentStep.value?.paragraph;
  const awaitsMove = paragraph?.type === "exercise" && (cluster.value.command?.index ?? 0) < paragraph.index;
  const text = !headline ? title() : !awaitsMove && status();
  const isExplicable = titleMark.value || (problem?.kind === "failed" && !openNode.value);
  const mark = showsFailures.value ? lastFailure.value : isExplicable ? problem : undefined;
  const line = text && text !== headline && (
    <span class={classes({ status: true, wrong: showsFailures.value || titleMark.value })}>
      {words(text)} {mark && <WhyButton mark={mark} />}
    </span>
  );
  return (
    <div class="caption">
      <div aria-live={playing.value ? "off" : "polite"}>
        <h2 title={focus.value && `hash ${focus.value.hash}`}>{headline ?? line}</h2>
        <p class="details-line">
          {headline && line} {draft.value ? <DraftCommand /> : <Details />}
        </p>
      </div>
      {operation && !showsFailures.value && <Quorum operation={operation} />}
    </div>
  );
}

/** Says why the clients' requests fail. */
function Failures() {
  const { count = 0, keys = 0, is_sample } = noQuorum.value ?? {};
  const share = is_sample
    ? `About ${Math.round((100 * count) / keys)}% of the keys`
    : `${number(count)} of ${counted(keys, "key")}`;
  return (
    <>
      {count > 0 && `${share} ${count === 1 ? "has" : "have"} no quorum. `}
      {hasHealed.value && !count ? "A fault has ended since." : `The last error: ${failures.value?.error}.`}
    </>
  );
}

function Details() {
  const { command, latest } = cluster.value;
  if (showsFailures.value) return <Failures />;
  if (movement.value) {
    const [{ subtitle, flow }] = movement.value.panels;
    // Beside two rings that count primaries, a count of copies would seem to contradict them.
    return (
      <>
        {(currentStep.value || !flow) && subtitle} <SceneLink />
      </>
    );
  }
  if (chosenKey.value && !(panel.value && "mark" in panel.value)) return <KeyDetails />;
  if (scene.value === "inside" && openNode.value)
    return (
      <>
        {command && <code>{commandWords(cut(command.text, MAX_COMMAND))}</code>}{" "}
        <button class="link" onClick={resetView}>
          Close {openNode.value}
        </button>
      </>
    );
  if (isUntouched.value) return <Welcome />;
  // The title and the transcript have said what went wrong.
  const isEcho = latest?.type === "mark" && latest.text.split(" ")[0] === command?.text.split(" ")[0];
  const isNews = latest && latest !== cluster.value.problem && !isEcho && !isOver(latest) && isIntroduced(latest);
  // A lesson's commands with hidden output only set the stage.
  const isShown = command && (!currentStep.value || shownCommands(run.value.events).includes(command));
  return (
    <>
      {isShown && <code>{commandWords(cut(command.text, MAX_COMMAND))}</code>}{" "}
      <span>{isNews && describe(run.value, latest)}</span>
      {isShown && !request.value && hasFailed(command) && <b class="wrong">This command has failed.</b>}
      {writeTimestamp()}
      {cluster.value.asked === "ring" && shares()}
      {!latest &&
        data.mode === "live" &&
        !currentStep.value &&
        "Type a command, click a node, or choose a lesson."}{" "}
      <SceneLink />
    </>
  );
}

/** Offers the first lesson that is not solved. */
function Welcome() {
  const { solved = [] } = controls.value;
  const next = data.mode === "live" ? data.lessons.findIndex((_, i) => !solved.includes(i + 1)) + 1 : 0;
  if (!next) return <>Choose a scenario, click a node, or type a command.</>;
  return (
    <>
      {!solved.length && "New here? "}
      <button class="link" disabled={gone.value} onClick={() => sendInPresent(`lesson ${next}`)}>
        {solved.length ? "Continue" : "Start"} with lesson {next}
      </button>
      , or choose a scenario, click a node, or type a command.
    </>
  );
}

function hasFailed(command: Entry<"command">): boolean {
  const next = run.value.all("command", "answer").find((event) => event.index > command.index);
  return next?.type === "answer" && !next.ok && next.index <= index.value;
}

/** Returns true if the sentence of an event no longer describes the picture. */
function isOver(event: Entry): boolean {
  if (event.type === "mark") return event.kind === "ring" && !cluster.value.ring?.next;
  return event.type === "end" || atEnd.value;
}

function isIntroduced(event: Entry): boolean {
  if (event.type === "mark" && event.kind === "election") return mayShow("leader");
  if (event.type === "send" || event.type === "arrive") return isExplained(run.value.messages.get(event.id)!);
  return event.type !== "hint" || mayShow("hint");
}

/** A lesson about timestamps shows that of a write, because no card has it if the write loses. */
function writeTimestamp() {
  const { start, end } = request.value ?? {};
  if (!mentions("timestamp") || start?.what !== "put" || !end?.version || end.index > index.value) return null;
  return <b> This write has the timestamp {shortTimestamp(end.version)}.</b>;
}

function shares() {
  const sorted = arcs.value?.shares.map(([, share]) => share).sort((a, b) => parseFloat(a) - parseFloat(b)) ?? [];
  return sorted.length > 1 && words(`The smallest share is ${sorted[0]}, the largest ${sorted.at(-1)}.`);
}

const SCENE_NAMES: Partial<Record<SceneName, string>> = {
  movement: "keys that moved",
  inside: "node's inside",
  commit: "commit",
  load: "clients",
};

/** Changes between the ring and the scene that takes its place. */
function SceneLink() {
  const given = givenScene.value;
  if (given === "ring") return null;
  const isReplaced = replacedScene.value === given;
  return (
    <button class="link" onClick={() => (replacedScene.value = isReplaced ? undefined : given)}>
      Show the {isReplaced ? (SCENE_NAMES[given] ?? "nodes") : "ring"}
    </button>
  );
}

function KeyDetails() {
  if (!focus.value)
    return (
      <>
        {data.mode === "saved"
          ? "A saved page has only keys that its commands name. kvsim ui finds any key."
          : "A key has 1 to 1,024 bytes."}
      </>
    );
  const operations = run.value.keys.get(focus.value.key)?.operations ?? [];
  return (
    <>
      Hash the key, and walk clockwise until you have met enough different nodes.{" "}
      {operations.length > 0 && (
        <button class="link" onClick={() => (panel.value = {})}>
          {operations.some(({ start }) => start.sample) ? "Its messages (a sample)" : "Its messages"}
        </button>
      )}
    </>
  );
}

function Quorum({ operation }: { operation: Operation }) {
  const { start, end } = operation;
  const acks = acknowledgements(operation, index.value);
  const ended = end && end.index <= index.value;
  // Each step of a commit has a quorum of its own.
  const isCommit = start.what === "commit";
  // A single replica is no quorum.
  if (currentStep.value && start.replicas.length === 1) return null;
  // The number of responses needed could give the answer away.
  if (isStepOpen.value && currentStep.value?.paragraph.type === "question") return null;
  // The replicas have answered, so a count of answers would point to the wrong cause.
  if (ended && !isCommit && isRefused(end)) return null;
  return (
    <button
      class={`quorum ${ended ? end.outcome : ""}`}
      title={`Show the messages of ${operationName(start)}`}
      onClick={() => (panel.value = { op: start.op })}
    >
      <strong>
        {isCommit
          ? counted(roundTrips(operation, index.value), "round trip")
          : `${acks.length} of ${start.replicas.length}, ${start.needed} needed`}
      </strong>
      <span class="outcome">
        {start.sample && `${start.what} `}
        {!start.sample && batch.value && `${keyLabel(start.key, 8)}: `}
        {ended ? outcome(run.value, operation) : "waiting"}
      </span>
      <span class="cells">
        {!isCommit &&
          start.replicas.map((_, i) => (
            <span class={classes({ filled: i < acks.length, needed: i < start.needed })}>{acks[i]}</span>
          ))}
      </span>
    </button>
  );
}
