// A recording with its events connected: by operation, by message and by key.
import type { Event, Recording, Text, Version } from "../recording";

/** An event that knows its place in the recording. */
export type Entry<T extends Event["type"] = Event["type"]> = Extract<Event, { type: T }> & { index: number };

export interface Message {
  send: Entry<"send">;
  arrivals: Entry<"arrive">[];
  key?: Text;
}
export interface Operation {
  start: Entry<"start">;
  end?: Entry<"end">;
  messages: Message[];
  phases: Entry<"phase">[];
  commit?: Entry<"commit">;
  records: Entry<"record">[];
}

/** A version of a key as it is shown. The versions of a key take the tones in turn. */
export interface Value {
  text: string;
  tone: string;
}

interface KeyHistory {
  operations: Operation[];
  stores: Entry<"store">[];
  values: Map<Version, Value>;
}

/** A hue stands for a node, so values have none. */
const TONES = ["hollow", "solid", "shaded"];

export class Run {
  readonly events: Entry[];
  readonly operations = new Map<number, Operation>();
  readonly messages = new Map<number, Message>();
  readonly keys = new Map<Text, KeyHistory>();

  constructor(readonly recording: Recording) {
    this.events = recording.events.map((event, index) => Object.assign(event, { index }));
    for (const event of this.events) this.connect(event);
  }

  all<T extends Event["type"]>(...types: T[]): Entry<T>[] {
    return this.events.filter((event) => types.includes(event.type as T)) as Entry<T>[];
  }

  value(key?: Text, version?: Version): Value | undefined {
    return key === undefined || version === undefined ? undefined : this.keys.get(key)?.values.get(version);
  }

  /** Returns the value that a message carries, or whose version it reports. */
  payload({ key, send }: Message): Value | undefined {
    // A prepare has the version of its accept, but no value yet.
    return send.what.startsWith("prepare") ? undefined : this.value(key, send.version);
  }

  /** Returns the changes of a key at a node, up to the event `index`. */
  stores(key: Text, node: string, index: number): Entry<"store">[] {
    return this.keys.get(key)?.stores.filter((store) => store.node === node && store.index <= index) ?? [];
  }

  isRecord(key: Text): boolean {
    return this.all("record").some((record) => record.key === key);
  }

  operationsOf(mark: Entry<"mark">): Operation[] {
    return mark.ops.flatMap((op) => this.operations.get(op) ?? []);
  }

  private connect(event: Entry) {
    const operation = "op" in event ? this.operations.get(event.op!) : undefined;
    switch (event.type) {
      case "start": {
        const started = { start: event, messages: [], phases: [], records: [] };
        this.operations.set(event.op, started);
        this.history(event.key).operations.push(started);
        break;
      }
      case "end":
        if (operation) operation.end = event;
        if (operation && event.value !== undefined) this.addValue(operation.start.key, event.version, event.value);
        break;
      case "commit":
        if (operation) operation.commit = event;
        break;
      case "record":
        operation?.records.push(event);
        break;
      case "phase":
        operation?.phases.push(event);
        break;
      case "send": {
        const message = { send: event, arrivals: [], key: event.key ?? operation?.start.key };
        this.messages.set(event.id, message);
        operation?.messages.push(message);
        if (operation && ["put", "put tombstone"].includes(event.what))
          this.addValue(operation.start.key, event.version, operation.start.value);
        break;
      }
      case "arrive":
        this.messages.get(event.id)?.arrivals.push(event);
        break;
      case "store":
        this.history(event.key).stores.push(event);
        this.addValue(event.key, event.version, event.value);
    }
  }

  private history(key: Text): KeyHistory {
    if (!this.keys.has(key)) this.keys.set(key, { operations: [], stores: [], values: new Map() });
    return this.keys.get(key)!;
  }

  private addValue(key: Text, version?: Version, text?: Text) {
    const { values } = this.history(key);
    if (version === undefined || values.has(version)) return;
    values.set(version, {
      text: text === undefined ? "tombstone" : text || '""',
      tone: TONES[values.size % TONES.length],
    });
  }
}

/** Returns the replicas whose answers count for an operation, up to the event `index`. */
export function acknowledgements({ start, end, messages }: Operation, index: number): string[] {
  if (end && end.index <= index) return end.acks;
  const kinds = start.what === "get" ? ["value", "version"] : ["stored"];
  const arrived = (arrival: Entry<"arrive">) => arrival.fate === "delivered" && arrival.index <= index;
  const replies = messages.filter(({ send, arrivals }) => kinds.includes(send.what) && arrivals.some(arrived));
  return [...new Set(replies.map(({ send }) => send.from))];
}

/** Returns the round trips of the phases that have begun up to the event `index`. */
export function roundTrips({ phases }: Operation, index: number): number {
  return phases.filter((phase) => phase.index <= index).reduce((sum, phase) => sum + phase.round_trips, 0);
}
