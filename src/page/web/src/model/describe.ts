// Events as sentences.
import type { Entry, Message, Operation, Run } from "./run";
import { keyLabel, shorten } from "./text";

export const MARKS: Record<Entry<"mark">["kind"], { name: string; symbol: string }> = {
  fault: { name: "fault", symbol: "▲" },
  heal: { name: "end of a fault", symbol: "✓" },
  election: { name: "election", symbol: "★" },
  ring: { name: "ring change", symbol: "○" },
  failed: { name: "failed operation", symbol: "!" },
  stale: { name: "stale read", symbol: "◆" },
  conflict: { name: "conflict", symbol: "≠" },
  lost: { name: "lost write", symbol: "✕" },
};

export const MESSAGE_KINDS = ["request", "reply", "gossip", "vote", "hint", "transfer"] as const;
export type MessageKind = (typeof MESSAGE_KINDS)[number];

/** Returns the kind of a message, given its name in src/core/protocol/envelope/kind.rs. */
export function kindOf(what: string): MessageKind {
  if (/^(request|put|get|prepare|accept|write back)/.test(what)) return "request";
  if (/^(response|error|stored|value|version$|refused)/.test(what)) return "reply";
  if (/^(gossip|heartbeat|progress|propose|your log)|topology$/.test(what)) return "gossip";
  if (what.endsWith("vote")) return "vote";
  // The other messages move or compare data, for a ring change or a repair.
  return what === "hint" ? "hint" : "transfer";
}

/** An increment is recorded as a put without a value. */
export const verbOf = ({ what, value }: Entry<"start">) => (what === "put" && value === undefined ? "update" : what);

export function operationName(start: Entry<"start">): string {
  const { what, key, value } = start;
  if (what === "commit") return what;
  return `${verbOf(start)} ${keyLabel(key, 24)}${value === undefined ? "" : ` = ${shorten(value, 24)}`}`;
}

export function messageName(run: Run, message: Message): string {
  const { what, version } = message.send;
  const value = run.payload(message);
  const reply = what === "value" || what === "version";
  if (reply && !version) return "has nothing";
  if (!value || / (tombstone|intent|record)$/.test(what)) return what;
  // This reply has a version only if the replica holds a newer one than it was sent.
  if (what === "stored") return `keeps ${shorten(value.text, 12)}`;
  return `${reply ? "has" : what} ${shorten(value.text, 12)}`;
}

export function outcome(run: Run, operation: Operation): string {
  const { start, end } = operation;
  if (end && run.silence(operation, end.index)) return "no answer";
  if (end?.outcome !== "ok") return end?.outcome ?? "waiting";
  if (start.what === "commit") return "committed";
  return start.what === "get" ? `returns ${shorten(end.value ?? "nothing", 24)}` : "acknowledged";
}

export function describe(run: Run, event: Entry): string {
  switch (event.type) {
    case "mark":
      return event.text;
    case "start":
      return `The client asks ${event.node}, which coordinates the request.`;
    case "end": {
      const operation = run.operations.get(event.op)!;
      return `${operationName(operation.start)}: ${outcome(run, operation)}${event.error ? ` (${event.error})` : ""}`;
    }
    case "send":
    case "arrive": {
      const message = run.messages.get(event.id)!;
      const { from, to } = message.send;
      const name = `“${messageName(run, message)}”`;
      if (event.type === "send") return `${from} sends ${name}.`;
      if (event.fate === "cut") return `The partition stops ${name} on its way to ${to}.`;
      return event.fate === "dropped" ? `${name} does not reach ${to}.` : `${to} receives ${name} from ${from}.`;
    }
    case "store": {
      const before = run.value(event.key, run.stores(event.key, event.node, event.index).at(-2)?.version);
      const after = run.value(event.key, event.version);
      const cause = event.cause === "put" ? "" : ` (${event.cause})`;
      if (run.isRecord(event.key))
        return event.value ? `${event.node} stores the record as ${event.value}.` : `${event.node} deletes the record.`;
      if (event.intent) return `${event.node} stores an intent beside the old value of ${keyLabel(event.key, 24)}.`;
      if (!after) return `${event.node} no longer holds ${event.key}${cause}.`;
      if (!before || before.text === after.text) return `${event.node} stores “${after.text}”${cause}.`;
      return `${event.node} overwrites “${before.text}” with “${after.text}”${cause}.`;
    }
    case "hint":
      return event.what === "kept"
        ? `${event.node} keeps a hint for ${event.target}.`
        : `The hint of ${event.node} for ${event.target}: ${event.what}.`;
    default:
      return "";
  }
}
