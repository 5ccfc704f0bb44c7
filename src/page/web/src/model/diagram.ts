// Chooses the rows of a message diagram. It has a few operations of one key, so that it stays readable.
import type { Text } from "../recording";
import { hidesWrite } from "./cluster";
import { countWhile } from "./numbers";
import type { Entry, Operation, Run } from "./run";
import { byName } from "./text";

const MAX_OPERATIONS = 6;
const MAX_ROWS = 150;

/** Returns the group of a key's operations in which the event `index` lies. */
export function operationsNear(run: Run, key: Text, index: number): Operation[] {
  const all = run.keys.get(key)?.operations ?? [];
  const latest = Math.max(0, countWhile(all, ({ start }) => start.index <= index) - 1);
  const first = latest - (latest % MAX_OPERATIONS);
  return all.slice(first, first + MAX_OPERATIONS);
}

/** Returns the operations behind a mark. A hidden write also gets the read that finds it overwritten. */
export function operationsBehind(run: Run, mark: Entry<"mark">): Operation[] {
  const operations = run.operationsOf(mark).sort((a, b) => a.start.index - b.start.index);
  const last = operations.at(-1);
  const next = last && run.keys.get(last.start.key)!.operations.find(({ start }) => start.index > last.start.index);
  return hidesWrite(mark) && next?.start.what === "get" ? [...operations, next] : operations;
}

/** Returns the rows and columns for operations in order of their start. `context` adds faults, hints and repairs. */
export function diagramOf(run: Run, key: Text, operations: Operation[], context: boolean) {
  const ops = new Set<number | undefined>(operations.map(({ start }) => start.op));
  const versions = new Set(operations.flatMap(({ messages }) => messages.map(({ send }) => send.version)));
  const all = run.keys.get(key)?.operations ?? [];
  const from = all[all.indexOf(operations[0]) - 1]?.start.index ?? -1;
  const to = all[all.indexOf(operations.at(-1)!) + 1]?.start.index ?? Infinity;
  const first = operations[0]?.start.index ?? 0;
  const last = Math.max(
    ...operations
      .flatMap(({ start, messages }) => [start, ...messages.map(({ send }) => send)])
      .map(({ index }) => index),
  );

  const isRow = (event: Entry) => {
    const near = context && event.index > from && event.index < to;
    switch (event.type) {
      case "start":
      case "end":
        return ops.has(event.op);
      case "send":
      case "arrive": {
        // A message has its row where it ends, as in `explain`.
        const message = run.messages.get(event.id);
        if (!message || message.send.from === message.send.to || (event.type === "send" && message.arrivals.length))
          return false;
        return message.send.op === undefined ? near && message.key === key : ops.has(message.send.op);
      }
      case "store":
        if (event.key !== key || event.index < first) return false;
        return (versions.has(event.version) && event.index < last) || (near && event.cause !== "put");
      case "hint":
        return near && event.index > first && event.key === key;
      case "mark":
        return ops.has(event.ops[0]) || (near && ["fault", "heal", "ring"].includes(event.kind));
      default:
        return false;
    }
  };
  const rows = run.events.filter(isRow);
  const nodesOf = (event: Entry) => {
    const send = (event.type === "send" || event.type === "arrive") && run.messages.get(event.id)!.send;
    return send
      ? [send.from, send.to]
      : event.type === "start"
        ? [event.node, ...event.replicas]
        : "node" in event
          ? [event.node]
          : [];
  };
  const shown = rows.slice(0, MAX_ROWS);
  return {
    rows: shown,
    omitted: rows.length - shown.length,
    columns: [...new Set(shown.flatMap(nodesOf))].sort(byName),
  };
}
