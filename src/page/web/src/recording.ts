// The data of the page. src/sim/api/recording.rs writes it; `kvsim guide page` describes it.

/** The JSON in `<script id="data">`. */
export type PageData =
  /** A saved file. It has one recording for each chapter, and the layers that they need. */
  | { mode: "saved"; recordings: Recording[]; layers: Record<string, Layers[keyof Layers] | undefined> }
  /** `kvsim ui`: updates arrive from `updates`, and commands can be sent. `opening` begins a new session. */
  | { mode: "live"; lessons: string[]; opening: string }
  /** `kvsim node`: each update is the whole present state. Nothing can be sent. */
  | { mode: "watch" }
  /** The saved answer of `kvsim compare` or its like. src/page.rs writes it. */
  | ({ mode: "findings" } & FindingsPage);

export interface FindingsPage {
  /** It begins with `kvsim`, or with `kvsim>` if it was typed at the prompt. */
  command: string;
  headline: string;
  tables: PageTable[];
  plots: PlotImage[];
  remarks: string[];
}

export interface PageTable {
  title: string;
  /** The number of columns that name a row. */
  key_columns: number;
  columns: { heading: string; has_words: boolean; cells: string[] }[];
}

export interface PlotImage {
  title: string;
  /** A whole SVG file. */
  svg: string;
}

export interface Recording {
  title: string;
  /** Missing for real nodes. */
  seed?: string;
  /** The time of its end. */
  virtual_us: number;
  /** The number of stale, failed, lost and explained operations whose messages were not kept. */
  only_counted?: number;
  /** In the order in which they happened. Many can have the same time. */
  events: Event[];
}

/** A server-sent event: the first `keep` events stay, and `events` replaces the rest. */
export interface Update extends Recording, Controls {
  keep: number;
  /** Virtual seconds for each real second; 0 while time stands still. */
  speed?: number;
}

export interface Controls {
  /** The thing that an open lesson waits for. It is the last event of that type. */
  lesson?: "question" | "exercise" | "end";
  /** The words of each command that an open exercise allows. A word in capitals stands for any word. */
  allowed?: string[][];
  settings?: Settings;
  /** True in a data directory. */
  keeps_data?: boolean;
  /** The result of the last input that was no command. */
  notice?: string;
  can_undo?: boolean;
  can_go_back?: boolean;
}

/** The values of the sliders. `read` and `write` are numbers of replicas. */
export interface Settings {
  vnodes: number;
  replicas: number;
  read: number;
  write: number;
}

/** The drawings of the ring, as elements of SVG. src/page/layers.rs makes them, and describes their names. */
export interface Layers {
  arcs: { svg: string; shares: [node: string, percent: string][] };
  dots: { svg: string };
  walk: { svg: string; hash: string; replicas: [node: string, hue: number][] };
  moved: { panels: Placement[] };
}

/** A join or a removal under one placement. */
export interface Placement {
  title: string;
  subtitle: string;
  reason: string;
  strip: string;
  strip_size: [number, number];
  dial: string;
  flow: string;
  flow_size: [number, number];
}

/** The ring as it would be with other settings. */
export interface Preview {
  settings: Settings;
  arcs: Layers["arcs"];
  dots: string;
  walk: Layers["walk"] | null;
  copies: [node: string, copies: number][];
}

/** `TIME.COORDINATOR.COUNTER`: three whole numbers, compared in this order. The time is in microseconds. */
export type Version = string;

/** Keys and values are escaped as at the prompt (`\\`, `\n`, `\xff`). Long ones are cut, and end in `..`. */
export type Text = string;

/** A node, its number of virtual nodes, and its hue from 1 to 8. In a larger cluster no node has a hue. */
export type Member = [name: string, vnodes: number, hue: number | null];

/** A record of a write-ahead log. Only a write of a key has that key and a version; its text is the value. */
export type LogRecord = [sequence: number, kind: string, text: Text, key?: Text, version?: Version];

/** A crash took the `count` records after the number `after`. `records` has the last of them. */
export interface LogLoss {
  virtual_us: number;
  power_loss: boolean;
  after: number;
  count: number;
  records: LogRecord[];
}

export interface KeyReplicas {
  key: Text;
  replicas: string[];
}

export type Event = { virtual_us: number } & (
  | { type: "command"; text: string }
  /** Lines for a fixed-width font. A command can have none or several. */
  | { type: "answer"; text: string; ok: boolean; plots?: PlotImage[] }
  /** A chapter begins on the cluster of the one before. */
  | { type: "chapter"; text: string }
  /** A paragraph of a chapter. A conclusion says what the chapter has shown. */
  | { type: "say"; text: string; conclusion: boolean }
  | { type: "question"; text: string; choices: string[]; correct: number; why: string }
  | { type: "exercise"; text: string; hint: string; solution: string[] }
  /** The ring in force. During a ring change, `next` is the ring to come. A node in neither is gone. */
  | { type: "ring"; id: string; epoch: number; replicas: number; members: Member[]; next?: Member[]; stage?: string }
  /** The keys that are drawn have changed. */
  | { type: "keys"; id: string }
  /** A join or a removal is complete. */
  | { type: "moved"; id: string }
  /** A command asks for the place of a key, or for the ring. */
  | { type: "focus"; key?: Text }
  /** The faults of the network that are on now. `faults` has all of them as commands. */
  | { type: "network"; partitions: { sides: string[][]; one_way: boolean }[]; faults: string[] }
  /** `state`: up, down, paused, joining, leaving, recovering, read-only, stopped or suspect. `faults`: "slow 10x". */
  | { type: "node"; node: string; state: string; faults: string[] }
  /** The beliefs that all `nodes` have from now on. They take the others for up. A node that names itself leads. */
  | { type: "beliefs"; nodes: string[]; leader?: string; term: number; suspects: string[]; dead: string[] }
  /**
   * `hints` counts by the node that they are kept for. Real nodes do not tell everything. `expiring` values have a TTL,
   * and `keys` counts them until the node removes them.
   */
  | {
      type: "figures";
      node: string;
      keys: number;
      expiring?: number;
      log_bytes: number;
      hints?: Record<string, number>;
    }
  /** The figures of a node may have changed. They are not known until it has new ones. */
  | { type: "uncounted"; node: string }
  /** Simulated clients begin or end. They begin no request after `until_us`. */
  | { type: "clients"; running: boolean; until_us?: number }
  /** A sample of the requests that wait at each node, if nodes have a capacity. Nodes without any are left out. */
  | { type: "queues"; lengths: Record<string, number> }
  /** The last of the `total` records in a node's files. `continues`: they directly follow those of its last event. */
  | {
      type: "log";
      node: string;
      total: number;
      continues: boolean;
      records: LogRecord[];
      /** The number of the last record that is certain to survive a power loss. */
      synced: number;
      /** The numbers of the records that have become obsolete, in this event or in those that it continues. */
      obsolete?: number[];
      /** The first event after a crash has it, and the first after the restart. A kill that took nothing has none. */
      lost?: LogLoss;
    }
  /** `newest` has the keys that were used last, the latest first. */
  | {
      type: "cache";
      node: string;
      entries: number;
      capacity: number;
      hits: number;
      misses: number;
      newest: Text[];
      oldest?: Text;
    }
  /** `node` coordinates an operation. `sample`: it is one of a simulated client's, and was not typed. */
  | {
      type: "start";
      op: number;
      node: string;
      what: "put" | "get" | "del" | "commit";
      key: Text;
      /** The key's hash: 16 hexadecimal digits. */
      token: string;
      value?: Text;
      replicas: string[];
      needed: number;
      sample: boolean;
    }
  /** The client has its answer. `value` is the result of a get. Messages of the operation may follow. */
  | {
      type: "end";
      op: number;
      outcome: "ok" | "failed" | "indeterminate";
      acks: string[];
      version?: Version;
      value?: Text;
      error?: string;
    }
  /** The keys of a typed commit, the written ones first, and the number of those that are left out. */
  | { type: "commit"; op: number; keys: KeyReplicas[]; omitted: number }
  /** An attempt of that commit creates its record: a key whose value is "pending" or "committed". */
  | ({ type: "record"; op: number } & KeyReplicas)
  /** A commit, or a request that has met an intent, begins steps that take so many round trips. */
  | { type: "phase"; op: number; name: string; round_trips: number }
  /**
   * A message leaves, perhaps for the same node. Requests of an operation are "put", "put tombstone", "get",
   * "get version", "write back", "prepare" and "accept", the last two also of an "intent" or a "record"; replies are
   * "stored", "value", "version" and "refused: ..". Others have no `op`:
   * "hint", "gossip", "heartbeat", "vote", "page" and so on. Only a sample of those is kept.
   */
  | { type: "send"; id: number; from: string; to: string; what: string; op?: number; key?: Text; version?: Version }
  /** A message ends: never while it is on its way, twice if duplicated. A loss can have the time of the sending. */
  | { type: "arrive"; id: number; fate: "delivered" | "dropped" | "cut" }
  /**
   * The version of a key that a node holds has changed. Without `value` it is a tombstone; without `version` the node
   * holds nothing any more. `cause`: "put", "write back", "hint", "copy", "restart" and so on. `intent` has the old
   * value and that of an intent.
   */
  | {
      type: "store";
      node: string;
      key: Text;
      version?: Version;
      value?: Text;
      expires_us?: number;
      intent?: [Text | null, Text | null];
      cause: string;
    }
  /** The "store" with this version no longer holds. If it was the last one, the recording lacks what the node holds. */
  | { type: "replaced"; node: string; key: Text; version?: Version }
  /** `what` is "kept", or how the hint ended: "delivered", "expired" and so on. A node that dies loses its hints. */
  | { type: "hint"; node: string; target: string; key: Text; what: string }
  /** `ops` are the operations involved, if they were kept: the lost write or stale read first, then the newer write. */
  | {
      type: "mark";
      kind: "fault" | "heal" | "election" | "ring" | "stale" | "lost" | "failed";
      text: string;
      key?: Text;
      ops: number[];
    }
  /** Counts of all requests, kept or not, in the `ms` milliseconds up to this event. Empty spans are left out. */
  | { type: "counts"; ms: number; ok: number; failed: number; indeterminate?: number; stale: number; lost: number }
);
