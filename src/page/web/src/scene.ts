// The content of the picture: the ring, the key in focus, and the request or the ring change that it is about.
import { computed } from "@preact/signals";
import { layer, LOADING } from "./layers";
import type { Operation } from "./model/run";
import { Load } from "./model/load";
import { cluster, currentStep, data, index, run } from "./player";
import type { Layers } from "./recording";
import { chosenKey, closedScene, draft, openNode, preview, stable } from "./view";

/** A computed signal that keeps its value while the next one is loading, so that nothing flickers. */
export function loaded<T>(compute: () => T | undefined | typeof LOADING) {
  let last: T | undefined;
  return computed(() => {
    const next = compute();
    return next === LOADING ? last : (last = next);
  });
}

const ring = computed(() => cluster.value.ring?.id);

export const arcs = loaded(() => preview.value?.arcs ?? (ring.value ? layer("arcs", ring.value) : undefined));

/** A saved page lacks the drawings of small changes, and shows the one before. */
const sample = computed(() =>
  cluster.value.samples.findLast((id) => data.mode !== "saved" || layer("dots", ring.value!, id)),
);
let lastDots: string[] | undefined;
export const dots = loaded(() => {
  if (preview.value) return { svg: preview.value.dots };
  // A fill has new dots for each frame. One request at a time keeps them from queueing before the next scene.
  if (lastDots && layer("dots", ...lastDots) === LOADING) return LOADING;
  lastDots = ring.value && sample.value ? [ring.value, sample.value] : undefined;
  return lastDots && layer("dots", ...lastDots);
});

/** The sliders of R and W need some key to show its replicas. */
export const isQuorumDraft = computed(() => draft.value?.dragged === "read" || draft.value?.dragged === "write");
export const wantedKey = computed(
  () => chosenKey.value || cluster.value.key || (isQuorumDraft.value ? "apple" : undefined),
);

/** The request that the wires show. */
export const operation = computed((): Operation | undefined => {
  const { start } = cluster.value;
  return start && start.key === wantedKey.value && !draft.value && !load.value
    ? run.value.operations.get(start.op)
    : undefined;
});

/** The requests of the present command, if it names several keys, as `mget` does. */
export const batch = computed(() => {
  const { command } = cluster.value;
  const typed = command ? run.value.typedIn(command) : [];
  return new Set(typed.map(({ start }) => start.key)).size > 1 ? typed : undefined;
});

/** The key in focus. A saved page has no walk for every key, but a request names its replicas too. */
export const focus = loaded((): (Layers["walk"] & { key: string }) | undefined | typeof LOADING => {
  const key = wantedKey.value;
  if (key === undefined || !ring.value) return undefined;
  const walk = preview.value ? preview.value.walk : layer("walk", ring.value, key);
  if (walk === LOADING) return walk;
  if (walk) return { ...walk, key };
  const start = operation.value?.start;
  return (
    start && {
      key,
      svg: "",
      hash: start.token,
      replicas: start.replicas.map((name, rank) => [name, rank + 1]),
      skipped: [],
    }
  );
});

const hues = stable(() => cluster.value.nodes.map(({ name, hue }) => [name, hue] as const));

/** In a large cluster only the replicas of the key in focus have a hue. */
export const hueOf = (node: string) =>
  hues.value.find(([name]) => name === node)?.[1] ?? focus.value?.replicas.find(([name]) => name === node)?.[1];

/** The join or the removal that fills the picture. */
export const movement = computed(() => {
  const event = cluster.value.moved;
  if (!event || event.id === closedScene.value || chosenKey.value || draft.value || openNode.value) return undefined;
  // The numbers of an earlier ring change would seem to be the student's result.
  const paragraph = currentStep.value?.paragraph;
  if (paragraph?.type === "exercise" && event.index < paragraph.index) return undefined;
  const drawn = layer("moved", event.id);
  return drawn && drawn !== LOADING ? { event, ...drawn } : undefined;
});

const hasLogs = computed(() => run.value.all("log").length > 0);
const hasQueues = computed(() => run.value.all("queues").length > 0);

/** The node that `cache` or `log` names. Or else the only node, whose ring says nothing, unless its queue matters. */
export const inspected = computed(() => {
  const { command, nodes, commit, asked } = cluster.value;
  if (!hasLogs.value || asked || chosenKey.value || draft.value || movement.value) return undefined;
  const named = /^(?:cache|log)\s+(\S+)/i.exec(command?.text ?? "")?.[1].toLowerCase();
  const only = nodes.length === 1 && !hasQueues.value && !commit ? nodes[0] : undefined;
  return nodes.find(({ name }) => name.toLowerCase() === named) ?? only;
});

/** The node whose cache and log take the place of the ring. */
export const inside = computed(() => {
  const clicked = hasLogs.value && !draft.value && cluster.value.nodes.find(({ name }) => name === openNode.value);
  if (clicked) return clicked;
  return ["inside", "clients", "commit"].includes(closedScene.value ?? "") ? undefined : inspected.value;
});

const clients = computed(() => cluster.value.clients);
const wholeLoad = computed(() => clients.value && new Load(run.value, clients.value));

/** The clients that fill the picture. They give way to whatever the viewer asks for. */
export const load = computed(() => {
  const { start, asked, nodes, areClientsRunning } = cluster.value;
  // In a lesson, one request to the only node says less than the curve.
  const keepsCurve = currentStep.value && areClientsRunning && nodes.length === 1;
  const isCovered =
    (start && !start.sample && !keepsCurve) || asked || chosenKey.value || draft.value || movement.value;
  return isCovered || inside.value || closedScene.value === "clients" ? undefined : wholeLoad.value;
});

/** The commit whose keys take the place of the ring. */
export const commit = computed(() => {
  const isCovered = cluster.value.asked || chosenKey.value || draft.value || movement.value || load.value;
  return isCovered || inside.value || closedScene.value === "commit" ? undefined : cluster.value.commit;
});

const hasPlacement = computed(() => run.value.all("focus").length > 0);

/** True if the present step of a lesson is about requests or faults, and not about the ring. */
export const isAboutNodes = computed(() => {
  if (!currentStep.value || chosenKey.value || draft.value) return false;
  if (movement.value || inside.value || load.value || commit.value) return false;
  // With one replica, a request needs no messages between the nodes.
  if (cluster.value.ring?.replicas === 1) return false;
  return (cluster.value.subject ?? (hasPlacement.value ? "ring" : "nodes")) === "nodes";
});

/** The nodes and their messages then get the whole stage. */
export const hidesRing = computed(() => isAboutNodes.value && !closedScene.value);

/** The node that has fallen silent, and since when. A lesson that has no keys shows what the others think of it. */
export const silent = stable(() => {
  if (!hidesRing.value || cluster.value.key || cluster.value.asked) return undefined;
  const silenced = run.value.all("node", "network").flatMap((event) => {
    if (event.index > index.value) return [];
    if (event.type === "node") return ["down", "paused"].includes(event.state) ? { ...event, name: event.node } : [];
    const alone = event.partitions[0]?.sides.find((side) => side.length === 1);
    return alone ? { ...event, name: alone[0] } : [];
  });
  const last = silenced.at(-1);
  return last && { name: last.name, since: last.virtual_us, index: last.index };
});

/** The stale read, conflict or lost write that the title names. A later request takes its place. */
export const titleMark = computed(() => {
  const { problem, start, command, asked } = cluster.value;
  if (!problem || problem.kind === "failed" || problem.key !== wantedKey.value) return undefined;
  const isOvertaken = (start?.index ?? 0) > problem.index || (asked === "key" && command!.index > problem.index);
  return isOvertaken || draft.value || movement.value ? undefined : problem;
});
