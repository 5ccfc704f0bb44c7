// A recording with its events connected: by operation, by message and by key.
import type { Recording, Text, TimedEvent, Version } from "../recording";

/** An event that knows its place in the recording. */
export type Entry<T extends TimedEvent["type"] = TimedEvent["type"]> = Extract<TimedEvent, { type: T }> & {
  index: number;
};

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
  /** The changes whose new version the recording lacks. */
  gaps: Entry<"replaced">[];
  values: Map<Version, Value>;
}

/** A hue stands for a node, so values and zones have none. */
export const TONES = ["hollow", "solid", "shaded"];

export class Run {
  readonly events: Entry[];
  readonly operations = new Map<number, Operation>();
  readonly messages = new Map<number, Message>();
  readonly keys = new Map<Text, KeyHistory>();
  private readonly losses: Entry<"log">[] = [];

  constructor(readonly recording: Recording) {
    this.events = recording.events.map((event, index) => Object.assign(event, { index }));
    for (const event of this.events) this.connect(event);
  }

  all<T extends TimedEvent["type"]>(...types: T[]): Entry<T>[] {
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

  /** Returns the last change of a key at a node whose new version is not known, up to the event `index`. */
  gap(key: Text, node: string, index: number): Entry<"replaced"> | undefined {
    return this.keys.get(key)?.gaps.findLast((gap) => gap.node === node && gap.index <= index);
  }

  /** Returns the changes of a key at a node after that gap, up to the event `index`. */
  stores(key: Text, node: string, index: number): Entry<"store">[] {
    const from = this.gap(key, node, index)?.index ?? -1;
    const { stores = [] } = this.keys.get(key) ?? {};
    return stores.filter((store) => store.node === node && store.index > from && store.index <= index);
  }

  /** Returns those of these changes that no crash has taken. The node itself reports a loss only when it restarts. */
  survivingStores(key: Text, node: string, index: number): Entry<"store">[] {
    const isLost = (store: Entry<"store">) =>
      this.losses.some(({ node: crashed, index: at, lost }) => {
        if (crashed !== node || at < store.index || at > index || store.virtual_us > lost!.virtual_us) return false;
        // Of a long loss only the end is known. No value is better than one that may be gone.
        const isUnknown = lost!.count > lost!.records.length && !this.hasRestarted(node, at, index);
        return isUnknown || lost!.records.some((record) => record[3] === key && record[4] === store.version);
      });
    const stores = this.stores(key, node, index);
    return stores.slice(0, stores.findLastIndex((store) => !isLost(store)) + 1);
  }

  /** Returns true if a stored value has expired by the event `index`. */
  hasExpired(store: Entry<"store"> | undefined, index: number): boolean {
    return store?.expires_us !== undefined && !store.intent && store.expires_us <= this.events[index].virtual_us;
  }

  /** Returns the typed operations of a command. */
  typedIn(command: Entry<"command">): Operation[] {
    const next = this.all("command").find(({ index }) => index > command.index)?.index ?? Infinity;
    return [...this.operations.values()].filter(
      ({ start }) => !start.sample && start.index > command.index && start.index < next,
    );
  }

  /** Returns the reason why a coordinator cannot answer at the event `index`. Its client can then only time out. */
  silence({ start, end }: Operation, index: number): "died" | "is paused" | undefined {
    const until = Math.min(index, end?.index ?? Infinity);
    if (end?.outcome === "ok" && end.index <= index) return undefined;
    const states = this.all("node").filter((event) => event.node === start.node && event.index <= until);
    if (states.some((event) => event.index > start.index && event.state === "down")) return "died";
    return states.at(-1)?.state === "paused" ? "is paused" : undefined;
  }

  isRecord(key: Text): boolean {
    return this.all("record").some((record) => record.key === key);
  }

  /** Returns true for a mark of a command's own request, and not of the simulated clients. */
  isTyped(mark: Entry<"mark">): boolean {
    return this.operationsOf(mark)[0]?.start.sample === false;
  }

  operationsOf(mark: Entry<"mark">): Operation[] {
    return mark.ops.flatMap((op) => this.operations.get(op) ?? []);
  }

  private hasRestarted(node: string, crash: number, index: number): boolean {
    const state = this.all("node").findLast((event) => event.node === node && event.index <= index);
    return !!state && (state.state !== "down" || state.index > crash);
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
      case "log":
        if (event.lost) this.losses.push(event);
        break;
      case "replaced": {
        const { stores, gaps } = this.history(event.key);
        if (stores.findLast(({ node }) => node === event.node)?.version === event.version) gaps.push(event);
        break;
      }
      case "store":
        this.history(event.key).stores.push(event);
        this.addValue(event.key, event.version, event.value);
    }
  }

  private history(key: Text): KeyHistory {
    if (!this.keys.has(key)) this.keys.set(key, { operations: [], stores: [], gaps: [], values: new Map() });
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

/** Returns true if the value of its key has made an update fail. */
export const isRefused = ({ error }: Entry<"end">) => error === "KV-E137" || error === "KV-E139";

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
