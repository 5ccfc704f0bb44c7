// The title of the picture: one sentence that is true at the moment that it shows.
import { computed } from "@preact/signals";
import { failures, ownFailure, RECENT_SECONDS } from "../failures";
import { type Cluster, isDown, type Node, opinionOf } from "../model/cluster";
import { progressOf } from "../model/commit";
import type { Load } from "../model/load";
import { acknowledgements, isRefused, type Operation, roundTrips } from "../model/run";
import { copies, counted, keyLabel, listed, number, shorten } from "../model/text";
import { atEnd, cluster, currentStep, index, isTimeRunning, pace, run } from "../player";
import {
  batch,
  commit,
  focus,
  inside,
  isQuorumDraft,
  load,
  movement,
  operation,
  quorums,
  scene,
  silent,
  titleMark,
} from "../scene";
import { chosenKey, draft, openNode, preview } from "../view";

/** The clients' failures give way to the viewer's own question or failure, and to a request that stands still on the wires. */
export const showsFailures = computed(() => {
  if (!failures.value || ownFailure.value || scene.value !== "ring" || chosenKey.value || !atEnd.value) return false;
  return isTimeRunning.value || !operation.value;
});

export const title = () => status() ?? ofStillPicture();

/** Says what is going on, if anything. Below a lesson's headline, nothing else is worth a line. */
export function status(): string | undefined {
  const trouble = ofTrouble(cluster.value);
  const afterTrouble = (text: string) => (trouble ? `${trouble}. ${text}` : text);
  if (showsFailures.value) {
    const { failed, all } = failures.value!;
    return afterTrouble(`${number(failed)} of ${counted(all, "request")} failed in the last ${RECENT_SECONDS} seconds`);
  }
  switch (scene.value) {
    case "preview":
      return isQuorumDraft.value ? ofQuorums() : ofPreview();
    case "movement":
      return movement.value!.panels[0].title;
    case "load":
      return ofNews() ?? ofLoad(load.value!);
    case "inside":
      return openNode.value ? undefined : (ofNews() ?? (trouble && afterTrouble(ofStillPicture())));
    case "commit":
      return ofNews() ?? (commit.value ? afterTrouble(ofCommit(commit.value)) : trouble);
    case "gossip":
      return ofNews() ?? ofGossip(silent.value!.name);
    case "ring":
      return ofNews() ?? ofQuestion() ?? trouble ?? ofKey();
    case "cluster":
    case "quorums":
    case "race":
      return ofNews() ?? ofQuestion() ?? trouble;
  }
}

function ofStillPicture(): string {
  if (inside.value) return `Inside ${inside.value.name}`;
  return scene.value === "ring" || !cluster.value.nodes.length ? ofRing() : ofValues();
}

/** Describes the anomaly that has just shown, or else the request on the wires. */
function ofNews(): string | undefined {
  const mark = titleMark.value;
  // A lesson may go on to ask which write wins.
  if (mark?.kind === "conflict" && currentStep.value)
    return `Conflict on ${keyLabel(mark.key ?? "", 24)}: neither write saw the other`;
  if (mark) return mark.text.replace(/^./, (first) => first.toUpperCase());
  return operation.value && (ofBatch() ?? ofRequest(operation.value));
}

/** Answers the viewer's or the command's question for a key or for the leader. */
function ofQuestion(): string | undefined {
  if (chosenKey.value) return ofKey() ?? `This page does not know where ${keyLabel(chosenKey.value, 24)} belongs`;
  const { asked } = cluster.value;
  return asked === "leader" ? ofLeader(cluster.value) : asked === "key" ? ofKey() : undefined;
}

function ofRing(): string {
  const members = cluster.value.ring?.members.length ?? 0;
  return members ? `${counted(members, "node")} ${members === 1 ? "has" : "share"} the ring` : "There are no nodes";
}

function ofValues(): string {
  if (focus.value) return `The value of ${keyLabel(focus.value.key, 24)} on each replica`;
  return cluster.value.nodes.length === 1
    ? "The node is up"
    : `All ${counted(cluster.value.nodes.length, "node")} are up`;
}

const are = (names: string[]) => `${listed(names)} ${names.length === 1 ? "is" : "are"}`;

function ofLeader({ nodes }: Cluster): string {
  const leaders = nodes.filter(({ leader }) => leader).map(({ name }) => name);
  if (leaders.length > 1) return `${listed(leaders)} each believe that they are the leader`;
  return leaders.length ? `${leaders[0]} is the leader` : "No running node is the leader";
}

function ofGossip(name: string): string {
  const observers = cluster.value.nodes.filter((node) => node.name !== name && !isDown(node));
  for (const opinion of ["dead", "suspect"]) {
    const count = observers.filter(({ beliefs }) => opinionOf(beliefs, name) === opinion).length;
    if (count)
      return `${count} of ${counted(observers.length, "node")} ${count === 1 ? "has" : "have"} marked ${name} as ${opinion}`;
  }
  return `Every other node believes that ${name} is alive`;
}

function ofKey(): string | undefined {
  if (!focus.value?.replicas.length) return undefined;
  return `${keyLabel(focus.value.key, 24)} belongs on ${listed(focus.value.replicas.map(([name]) => name))}`;
}

function ofTrouble({ ring, nodes, network }: Cluster): string | undefined {
  if (ring?.next) {
    const only = (some = ring.members, others = ring.members) =>
      some.map(([name]) => name).filter((name) => !others.some(([other]) => other === name));
    const [joining, leaving] = [only(ring.next), only(ring.members, ring.next)];
    if (joining.length + leaving.length) return joining.length ? `${are(joining)} joining` : `${are(leaving)} leaving`;
  }
  const facts: string[] = [];
  const [partition, ...more] = network?.partitions ?? [];
  if (more.length || partition?.sides.length > 2) facts.push("The network is cut into parts");
  else if (partition) {
    const [one, other] = partition.sides.map(listed);
    facts.push(
      partition.one_way ? `Messages from ${one} to ${other} are lost` : `A partition cuts ${one} off from ${other}`,
    );
  }
  for (const [state, test] of [
    ["down", isDown],
    ["paused", ({ state }: { state: string }) => state === "paused"],
  ] as const) {
    const names = nodes.filter(test).map(({ name }) => name);
    if (names.length) facts.push(`${are(names)} ${state}`);
  }
  return facts.join("; ") || undefined;
}

/** A shorter queue comes and goes by chance. */
const LONG_QUEUE = 10;

function ofLoad(load: Load): string {
  const { nodes, areClientsRunning } = cluster.value;
  const peaks = load.peaks(index.value);
  const lengthOf = ({ name, queue = 0 }: Node) => (areClientsRunning ? queue : (peaks.get(name) ?? 0));
  const least = Math.max(LONG_QUEUE, ...nodes.map((node) => lengthOf(node) / 3));
  const busy = nodes.filter((node) => lengthOf(node) >= least).map(({ name }) => name);
  const where = busy.length > 1 && busy.length === nodes.length ? "every node" : listed(busy);
  const most = nodes.filter((node) => lengthOf(node) >= LONG_QUEUE).length > busy.length ? " most" : "";
  if (!areClientsRunning)
    return `The clients have ended${busy.length ? `; requests queued up${most} at ${where}` : ""}`;
  if (!load.duration) return "The clients begin when time runs";
  return busy.length
    ? `Requests are queued${most} at ${where}`
    : (ofTrouble(cluster.value) ?? "The clients are running");
}

function ofCommit(commit: Operation): string {
  const { intents, record } = progressOf(run.value, commit, index.value);
  const waiting = `${counted(intents, "key")} ${intents === 1 ? "has" : "have"} an intent`;
  if (record) return `The record is ${record}, and ${intents ? waiting : "no running node has an intent"}`;
  return intents
    ? `${waiting} without a record, which does not count`
    : "No running node has an intent or a record of the commit";
}

const NOUNS = { get: "read", put: "write", del: "delete", commit: "transaction" };

/** Sums up a command with several keys, once playback has shown that all its requests succeed. */
function ofBatch(): string | undefined {
  const requests = batch.value;
  const isDone = ({ start, end }: Operation) =>
    pace.value.featured.has(start) &&
    start.what === requests![0].start.what &&
    end?.outcome === "ok" &&
    end.index <= index.value;
  if (!requests?.every(isDone)) return undefined;
  const { what } = requests[0].start;
  const keys = requests.map(({ start }) => keyLabel(start.key, 16));
  if (what !== "get") return `The ${NOUNS[what]}s of ${listed(keys)} are acknowledged`;
  return `The reads return ${listed(requests.map(({ end }, i) => `${keys[i]}\u00a0=\u00a0${shorten(end!.value ?? "(nil)", 16)}`))}`;
}

function ofRequest(request: Operation): string {
  const { start, end } = request;
  const silence = run.value.silence(request, index.value);
  const isOpen = !end || end.index > index.value;
  const what = NOUNS[start.what] + (batch.value ? ` of ${keyLabel(start.key, 24)}` : "");
  if (silence && isOpen) return `The coordinator ${start.node} ${silence}, and the client still waits`;
  if (isOpen) return ofWaiting(request);
  if (silence) {
    const result = end.outcome === "failed" ? "has failed" : "may or may not take effect";
    return `${start.node} ${silence}, so the client timed out: the ${what} ${result}`;
  }
  if (start.what === "commit") {
    if (end.outcome === "ok")
      return `The transaction has committed after ${counted(roundTrips(request, end.index), "round trip")}`;
    return end.outcome === "failed"
      ? "The transaction is aborted, and has written nothing"
      : "The transaction may have committed";
  }
  if (isRefused(end)) return `The ${what} is refused, because of the value that the key has`;
  if (end.outcome !== "ok") {
    const result = start.what === "get" ? "has no result" : "is not acknowledged";
    const answers = acknowledgements(request, index.value).length;
    if (end.error === "KV-E201") return `The ${what} ${result}: too few of its replicas can be reached`;
    if (end.error !== "KV-E202" || answers >= start.needed) return `The ${what} ${result}`;
    return `The ${what} ${result}: it has ${answers} of the ${counted(start.needed, "response")} needed`;
  }
  if (start.what === "get")
    return `The ${what} ${end.value === undefined ? "finds no value" : `returns ${shorten(end.value, 24)}`}`;

  const held = (node: string) => run.value.stores(start.key, node, index.value).at(-1);
  // A recording lacks the oldest changes of typed keys, and most changes of other keys.
  const hasStored = (node: string) =>
    request.messages.some(({ send }) => send.from === node && send.what === "stored" && send.index <= index.value);
  const isUnknown = (node: string) =>
    !held(node) && (start.sample || hasStored(node) || run.value.gap(start.key, node, index.value));
  if (start.replicas.length === 1 || start.replicas.some(isUnknown)) return `The ${what} is acknowledged`;
  const lacking = start.replicas.filter((node) => held(node)?.version !== end.version);
  if (lacking.length)
    return `The ${what} is acknowledged; ${listed(lacking)} ${lacking.length === 1 ? "does" : "do"} not have it`;
  const acks = acknowledgements(request, index.value);
  const late = start.replicas.filter((node) => !acks.includes(node));
  if (late.length) return `The ${what} is acknowledged without waiting for ${listed(late)}, but every replica has it`;
  return `The ${what} is acknowledged, and every replica has it`;
}

function ofWaiting({ start, messages, phases }: Operation): string {
  const sent = messages.findLast(({ send }) => send.index <= index.value && /^(prepare|accept)/.test(send.what))?.send;
  const phase = phases.findLast((phase) => phase.index <= index.value);
  if (phase) return `Phase “${phase.name}”: ${counted(phase.round_trips, "round trip")}`;
  if (start.what === "commit") return `${start.node} coordinates the transaction`;
  const key = keyLabel(start.key, 24);
  if (sent?.what === "prepare") return `Round trip 1 of 2: a majority must prepare ${key}, and return its value`;
  if (sent?.what === "accept") return `Round trip 2 of 2: a majority must accept the result for ${key}`;
  return `${start.node} waits for ${start.needed} of the ${counted(start.replicas.length, "replica")} of ${key}`;
}

function ofQuorums(): string {
  const both = quorums.value?.write.filter((name) => quorums.value!.read.includes(name)) ?? [];
  return both.length
    ? `Even in the worst case, the read meets the write on ${listed(both)}`
    : "The read can miss the write";
}

function ofPreview(): string {
  const { vnodes, replicas } = preview.value?.settings ?? draft.value!;
  const held = preview.value?.copies.map(([, copies]) => copies) ?? [];
  const [least, most] = [Math.min(...held), Math.max(...held)];
  const ring = `${counted(vnodes, "virtual node")} per node and ${counted(replicas, "replica")}`;
  if (most <= 0) return `The ring with ${ring}`;
  return `With ${ring}, a node holds ${least < most ? `${number(least)} to ` : ""}${copies(most)}`;
}
