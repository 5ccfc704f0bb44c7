// The scene that the picture shows, and its content: the ring, the key in focus, the request on the wires and so on.
import { computed } from "@preact/signals";
import { layer, LOADING } from "./layers";
import { acknowledgements, type Entry, type Operation } from "./model/run";
import { Load } from "./model/load";
import { cluster, currentStep, data, index, run } from "./player";
import type { KeyReplicas, Layers, SceneName } from "./recording";
import { chosenKey, draft, openNode, preview, replacedScene, side, stable } from "./view";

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
  return start && start.key === wantedKey.value && !["preview", "load", "movement"].includes(scene.value)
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

/** `preview` is the ring while a slider is dragged. */
export type Scene = SceneName | "preview";

const hasLogs = computed(() => run.value.all("log").length > 0);
const hasQueues = computed(() => run.value.all("queues").length > 0);
const nodeNamed = (name?: string) =>
  cluster.value.nodes.find((node) => node.name.toLowerCase() === name?.toLowerCase());

/** The node that `cache` or `log` has named, or else the only node. */
const inspected = computed(() => {
  const { nodes, inspected } = cluster.value;
  return hasLogs.value ? (nodeNamed(inspected) ?? (nodes.length === 1 ? nodes[0] : undefined)) : undefined;
});
const clicked = computed(() => (hasLogs.value ? nodeNamed(openNode.value) : undefined));

/** The last join or removal, with its drawings. In a lesson, that of an earlier step would seem to be the result. */
const lastMovement = computed(() => {
  const event = cluster.value.moved;
  const step = currentStep.value;
  if (!event || (step?.paragraph.type === "exercise" && event.index < step.paragraph.index)) return undefined;
  const drawn = layer("moved", event.id);
  return drawn && drawn !== LOADING ? { event, ...drawn } : undefined;
});

const isQuiet = ({ state, faults }: Entry<"node">) =>
  ["down", "paused"].includes(state) || faults.some((fault) => fault.startsWith("slow"));

/** The node that has fallen silent or slow last, and since when. */
const lastSilent = stable(() => {
  const silenced = run.value.all("node", "network").flatMap((event) => {
    if (event.index > index.value) return [];
    if (event.type === "node") return isQuiet(event) ? { ...event, name: event.node } : [];
    const alone = event.partitions[0]?.sides.find((side) => side.length === 1);
    return alone ? { ...event, name: alone[0] } : [];
  });
  const last = silenced.at(-1);
  return last && { name: last.name, since: last.virtual_us, index: last.index };
});

/** The keys that commands have named so far, each with its replicas. */
export const typedKeys = stable((): KeyReplicas[] => {
  const starts = run.value.all("start").filter((start) => !start.sample && start.index <= index.value);
  return [...new Map(starts.map(({ key, replicas }) => [key, { key, replicas }])).values()];
});

/** Returns the scene of a session without a lesson's directions. */
function sessionScene(): SceneName {
  const { scene, nodes, asked, command, moved } = cluster.value;
  // A live page is there to act on the cluster, which the picture of a join hides.
  if (scene === "movement" && data.mode === "live" && (command?.index ?? 0) > moved!.index) return "ring";
  // The sandbox has its strip for the traffic.
  if (scene === "load" && data.mode === "live" && !currentStep.value) return "ring";
  // The ring of a single node says nothing, unless it was asked for or the node's queue matters.
  return scene === "ring" && nodes.length === 1 && !asked && !hasQueues.value ? "inside" : scene;
}

/** The scene that the lesson or the session calls for. One whose subject has not appeared yet has a stand-in. */
export const givenScene = computed((): SceneName => {
  const name = currentStep.value?.scene?.name ?? sessionScene();
  if (name === "movement" && !lastMovement.value) return "ring";
  if (name === "inside" && !inspected.value) return "ring";
  if (name === "commit" && !cluster.value.commit && !typedKeys.value.length) return "cluster";
  if (name === "load" && !cluster.value.clients) return "cluster";
  if (name === "gossip" && !lastSilent.value) return "cluster";
  return name;
});

/** The scene that is shown. The picture, its title and its caption all follow this value. */
export const scene = computed((): Scene => {
  if (draft.value) return "preview";
  if (clicked.value) return "inside";
  if (side.value && givenScene.value === "movement") return "ring";
  if (chosenKey.value || replacedScene.value === givenScene.value) return "ring";
  return givenScene.value;
});

/** Returns a signal that has the subject of a scene while that scene is shown. */
const during = <T>(name: Scene, subject: () => T) => computed(() => (scene.value === name ? subject() : undefined));

const clients = computed(() => cluster.value.clients);
export const load = during("load", () => new Load(run.value, clients.value!));
export const movement = during("movement", () => lastMovement.value);
export const inside = during("inside", () => clicked.value ?? inspected.value);
export const commit = during("commit", () => cluster.value.commit);
export const silent = during("gossip", () => lastSilent.value);

/** The replicas that a write waits for, and those that a read hears. */
export const quorums = stable((): { write: string[]; read: string[] } | undefined => {
  if (!focus.value) return undefined;
  if (isQuorumDraft.value) {
    // The worst case: the write reaches the first replicas, and the read asks the last ones.
    const replicas = focus.value.replicas.map(([name]) => name);
    return { write: replicas.slice(0, draft.value!.write), read: replicas.slice(-draft.value!.read) };
  }
  if (scene.value !== "quorums") return undefined;
  const begun = run.value.keys.get(focus.value.key)?.operations.filter(({ start }) => start.index <= index.value) ?? [];
  const write = begun.findLast(({ start }) => start.what !== "get");
  const read = begun.at(-1) === write ? undefined : begun.at(-1);
  const replicasOf = (request?: Operation) => (request ? acknowledgements(request, index.value) : []);
  return { write: replicasOf(write), read: replicasOf(read) };
});

/** The stale read, conflict or lost write that the title names. A later request takes its place. */
export const titleMark = computed(() => {
  const { problem, start, command, asked } = cluster.value;
  if (!problem || problem.kind === "failed" || problem.key !== wantedKey.value) return undefined;
  const isOvertaken = (start?.index ?? 0) > problem.index || (asked === "key" && command!.index > problem.index);
  return isOvertaken || clicked.value || ["preview", "movement"].includes(scene.value) ? undefined : problem;
});
