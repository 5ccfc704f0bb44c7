// The state of the cluster after an event.
import type { Text } from "../recording";
import type { Entry, Run } from "./run";
import { byName } from "./text";

export interface Node {
  name: string;
  state: string;
  faults: string[];
  leader?: boolean;
  beliefs?: Entry<"beliefs">;
  figures?: Entry<"figures">;
  /** The number of hints for each other node. */
  hints: Map<string, number>;
}

export interface Cluster {
  nodes: Node[];
  ring?: Entry<"ring">;
  network?: Entry<"network">;
  command?: Entry<"command">;
  /** The start of the command's latest featured operation. */
  start?: Entry<"start">;
  /** The latest featured event or mark, other than an answer. */
  latest?: Entry;
  /** The latest stale read or failure of the command. A lost write stays until the next write. */
  problem?: Entry<"mark">;
  /** The key that the session dealt with last. */
  key?: Text;
}

/** A run, with the events that are played slowly. */
interface Playback {
  run: Run;
  featured: Set<Entry>;
}

export const isDown = (node: Node) => node.state === "down" || node.state === "stopped";
export const isProblem = (mark: Entry<"mark">) => ["stale", "lost", "failed"].includes(mark.kind);

/** A mark that is not featured counts only if playback is `paused` on it. It would flash by otherwise. */
export function clusterAt({ run, featured }: Playback, index: number, paused: boolean): Cluster {
  const cluster: Cluster = { nodes: [] };
  const nodes = new Map<string, Node>();
  const node = (name: string) => {
    if (!nodes.has(name)) nodes.set(name, { name, state: "up", faults: [], hints: new Map() });
    return nodes.get(name)!;
  };
  for (const event of run.events.slice(0, index + 1)) {
    if (featured.has(event) || (paused && event.type === "mark" && event.index === index)) follow(run, cluster, event);
    switch (event.type) {
      case "ring":
        cluster.ring = event;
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
        Object.assign(node(event.node), { figures: event, hints: new Map(Object.entries(event.hints ?? {})) });
        break;
      case "hint": {
        const { hints } = node(event.node);
        const count = (hints.get(event.target) ?? 0) + (event.what === "kept" ? 1 : -1);
        if (count > 0) hints.set(event.target, count);
        else hints.delete(event.target);
      }
    }
  }
  const members = new Map([...(cluster.ring?.members ?? []), ...(cluster.ring?.next ?? [])]);
  cluster.nodes = [...members.keys()].sort(byName).map(node);
  // A real node tells only its own beliefs. They then decide for the other nodes too.
  const known = cluster.nodes.find(({ beliefs }) => beliefs)?.beliefs;
  for (const node of cluster.nodes) node.leader = !isDown(node) && (node.beliefs ?? known)?.leader === node.name;
  return cluster;
}

/** Updates the parts that say what the session is about. */
function follow(run: Run, cluster: Cluster, event: Entry) {
  if (event.type !== "answer") cluster.latest = event;
  if (event.type === "command") {
    cluster.command = event;
    cluster.start = undefined;
    cluster.key = /^where ([^\s"'\\]+)$/.exec(event.text)?.[1] ?? cluster.key;
    if (cluster.problem?.kind !== "lost") cluster.problem = undefined;
  } else if (event.type === "start") {
    cluster.start = event;
    cluster.key = event.key;
    if (event.what !== "get") cluster.problem = undefined;
  } else if (event.type === "mark" && isProblem(event)) {
    cluster.problem = event;
    if (cluster.start?.key !== event.key) cluster.start = run.operationsOf(event)[0]?.start;
    cluster.key = event.key ?? cluster.key;
  }
}
