// The state of the cluster after an event.
import type { SceneName, Text } from "../recording";
import type { Entry, Operation, Run } from "./run";
import { byName } from "./text";

export interface Node {
  name: string;
  vnodes: number;
  hue?: number;
  /** Absent if the cluster has no zones. */
  zone?: string;
  state: string;
  faults: string[];
  leader?: boolean;
  beliefs?: Entry<"beliefs">;
  figures?: Entry<"figures">;
  /** True if the figures may have changed since they were recorded. The hints are then those of the figures. */
  isUncounted?: boolean;
  /** The number of hints for each other node. */
  hints: Map<string, number>;
  /** The number of requests that wait, if nodes have a capacity. */
  queue?: number;
}

export interface Cluster {
  nodes: Node[];
  ring?: Entry<"ring">;
  network?: Entry<"network">;
  chapter?: string;
  command?: Entry<"command">;
  /** The start of the command's latest featured operation. */
  start?: Entry<"start">;
  /** The latest featured event or mark, other than an answer. */
  latest?: Entry;
  /** The latest stale read, hidden write or failure of the command. */
  problem?: Entry<"mark">;
  /** The key that the session dealt with last. */
  key?: Text;
  /** Set if the command has asked for the place of that key, for the ring, or for the leader. */
  asked?: "key" | "ring" | "leader";
  /** The scene that goes with the latest events. */
  scene: SceneName;
  /** The node that the last `cache` or `log` has named, in lower case. */
  inspected?: string;
  /** The last join or removal. */
  moved?: Entry<"moved">;
  /** The last commit of several keys. It stays until a request names another key. */
  commit?: Operation;
  /** The last start of the clients. */
  clients?: Entry<"clients">;
  areClientsRunning?: boolean;
  /** The ids of the samples of keys so far. */
  samples: string[];
}

/** A run, with the events that are played slowly. */
interface Playback {
  run: Run;
  featured: Set<Entry>;
}

export const isDown = (node: Node) => node.state === "down" || node.state === "stopped";
/** Returns what a node with these beliefs thinks of another node. */
export const opinionOf = (beliefs: Entry<"beliefs"> | undefined, name: string) =>
  beliefs?.dead.includes(name) ? "dead" : beliefs?.suspects.includes(name) ? "suspect" : "alive";
export const hidesWrite = (mark?: Entry<"mark">) => mark?.kind === "conflict" || mark?.kind === "lost";
export const isProblem = (mark: Entry<"mark">) => ["stale", "conflict", "lost", "failed"].includes(mark.kind);

/** Returns the words before a node's number of copies, which includes expired values until the node removes them. */
export const atMost = ({ figures }: Node) => (figures?.expiring && figures.keys ? "at most " : "");

const hintsOf = (figures?: Entry<"figures">) => new Map(Object.entries(figures?.hints ?? {}));

/** A mark that is not featured counts only if playback is `paused` on it. It would flash by otherwise. */
export function clusterAt({ run, featured }: Playback, index: number, paused: boolean): Cluster {
  const cluster: Cluster = { nodes: [], samples: [], scene: "ring" };
  const nodes = new Map<string, Node>();
  let keyBeforeCommand: Text | undefined;
  let queues: Entry<"queues"> | undefined;
  const node = (name: string) => {
    if (!nodes.has(name)) nodes.set(name, { name, vnodes: 0, state: "up", faults: [], hints: new Map() });
    return nodes.get(name)!;
  };
  for (const event of run.events.slice(0, index + 1)) {
    if (featured.has(event) || (paused && event.type === "mark" && event.index === index)) follow(run, cluster, event);
    switch (event.type) {
      case "ring":
        cluster.ring = event;
        break;
      case "chapter":
        cluster.chapter = event.text;
        break;
      case "command":
        keyBeforeCommand = cluster.key;
        break;
      case "clients":
        cluster.areClientsRunning = event.running;
        if (event.running) Object.assign(cluster, { clients: event, scene: "load", commit: undefined });
        break;
      case "keys":
        cluster.samples.push(event.id);
        break;
      case "start":
        // A command with many requests is no longer about its first ones.
        if (!event.sample && !featured.has(event)) Object.assign(cluster, { start: undefined, key: keyBeforeCommand });
        if (!event.sample) cluster.commit = commitAfter(run, cluster.commit, event);
        if (!event.sample) cluster.scene = cluster.commit ? "commit" : "ring";
        break;
      case "network":
        cluster.network = event;
        break;
      case "beliefs":
        for (const name of event.nodes) node(name).beliefs = event;
        break;
      case "node":
        Object.assign(node(event.node), { state: event.state, faults: event.faults });
        if (event.state === "down") node(event.node).hints.clear();
        break;
      case "figures":
        Object.assign(node(event.node), { figures: event, hints: hintsOf(event), isUncounted: false });
        break;
      case "uncounted":
        Object.assign(node(event.node), { hints: hintsOf(node(event.node).figures), isUncounted: true });
        break;
      case "queues":
        queues = event;
        break;
      case "hint": {
        const { hints, isUncounted } = node(event.node);
        if (isUncounted) break;
        const count = (hints.get(event.target) ?? 0) + (event.what === "kept" ? 1 : -1);
        if (count > 0) hints.set(event.target, count);
        else hints.delete(event.target);
      }
    }
  }
  const members = [...(cluster.ring?.members ?? []), ...(cluster.ring?.next ?? [])];
  // The recording leaves out the default zone.
  const defaultZone = members.some(([, , , zone]) => zone) ? "a" : undefined;
  for (const [name, vnodes, hue, zone] of members) {
    if (!node(name).vnodes) cluster.nodes.push(node(name));
    Object.assign(node(name), { vnodes, hue: hue ?? undefined, zone: zone ?? defaultZone });
  }
  cluster.nodes.sort((a, b) => byName(a.name, b.name));
  // A map, because a node may be called "constructor".
  const lengths = queues && new Map(Object.entries(queues.lengths));
  for (const node of cluster.nodes) node.queue = lengths && (isDown(node) ? 0 : (lengths.get(node.name) ?? 0));
  // A real node tells only its own beliefs. They then decide for the other nodes too.
  const known = cluster.nodes.find(({ beliefs }) => beliefs)?.beliefs;
  for (const node of cluster.nodes) node.leader = !isDown(node) && (node.beliefs ?? known)?.leader === node.name;
  return cluster;
}

function commitAfter(run: Run, shown: Operation | undefined, event: Entry<"start">): Operation | undefined {
  const operation = run.operations.get(event.op)!;
  if (operation.commit && operation.commit.keys.length > 1) return operation;
  return shown?.commit!.keys.some(({ key }) => key === event.key) ? shown : undefined;
}

const INSPECTION = /^(?:cache|log)\s+(\S+)/i;

/** Returns the scene after a featured event. A join, and the curve of clients that have ended, stay until news comes. */
function sceneAfter({ scene, commit, areClientsRunning }: Cluster, event: Entry): SceneName {
  const usual = areClientsRunning ? "load" : commit ? "commit" : "ring";
  if (event.type === "moved") return "movement";
  if (event.type === "focus") return "ring";
  if (event.type === "mark") return event.kind !== "election" && ["movement", "load"].includes(scene) ? usual : scene;
  if (event.type !== "command") return scene;
  if (INSPECTION.test(event.text)) return "inside";
  return !areClientsRunning && ["movement", "load"].includes(scene) ? scene : usual;
}

/** Updates the parts that say what the session is about. */
function follow(run: Run, cluster: Cluster, event: Entry) {
  if (event.type !== "answer") cluster.latest = event;
  if (event.type === "moved") Object.assign(cluster, { moved: event, commit: undefined });
  cluster.scene = sceneAfter(cluster, event);

  if (event.type === "command") {
    cluster.command = event;
    cluster.inspected = INSPECTION.exec(event.text)?.[1].toLowerCase() ?? cluster.inspected;
    // A command can stop inside a request, and the next ones then act while it is in flight.
    const end = cluster.start && run.operations.get(cluster.start.op)!.end;
    if (end && end.index < event.index) cluster.start = undefined;
    cluster.asked = /^leader$/i.test(event.text) ? "leader" : undefined;
    cluster.problem = undefined;
  } else if (event.type === "focus") {
    cluster.key = event.key ?? cluster.key;
    cluster.asked = event.key === undefined ? "ring" : "key";
  } else if (event.type === "start") {
    cluster.start = event;
    cluster.key = event.key;
    if (event.what !== "get") cluster.problem = undefined;
  } else if (event.type === "mark" && event.kind === "fault") {
    cluster.problem = undefined;
  } else if (event.type === "mark" && isProblem(event)) {
    cluster.problem = event;
    if (cluster.start?.key !== event.key) cluster.start = run.operationsOf(event)[0]?.start;
    cluster.key = event.key ?? cluster.key;
  }
}
