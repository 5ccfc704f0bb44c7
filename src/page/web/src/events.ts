// Generated from the Rust types by `KVSIM_BLESS=1 cargo test page_types`.

export type KeyReplicas = { key: string, replicas: Array<string> };

export type LogLoss = { virtual_us: number, power_loss: boolean, after: number, count: number, records: Array<LogRecord> };

export type LogRecord = [number, string, string, string, string] | [number, string, string];

export type MarkKind = "ring" | "election" | "fault" | "heal" | "stale" | "conflict" | "lost" | "failed";

export type OperationStart = { op: number, node: string, what: 'put' | 'get' | 'del' | 'commit', key: string, token: string, value?: string, replicas: Array<string>, needed: number, sample: boolean };

export type PlotImage = { title: string, svg: string };

export type Pulse = { virtual_us: number, messages: Array<PulseMessage>, loads: { [key in string]: number }, queues: { [key in string]: number } };

export type PulseMessage = { from?: string, to?: string, what: string, fate: 'delivered' | 'dropped' | 'cut', token?: string, primary?: string };

export type QuizQuestion = { text: string, choices: Array<string>, correct?: number, why: string };

export type Recording = { events: Array<TimedEvent>, title: string, seed?: string, event_hash?: string, virtual_us: number, only_counted: number };

export type RecordingHeader = { title: string, seed?: string, event_hash?: string, virtual_us: number, only_counted: number };

export type RingMember = [name: string, vnodes: number, hue: number | null, zone?: string];

export type SceneName = "ring" | "cluster" | "quorums" | "race" | "gossip" | "inside" | "commit" | "load" | "movement";

export type Sides = { sides: Array<Array<string>>, one_way: boolean };

export type TimedEvent = { virtual_us: number } & ({ "type": "command", text: string }
  | { "type": "answer", text: string, ok: boolean, plots?: Array<PlotImage> }
  | { "type": "chapter", text: string }
  | { "type": "scene", name: SceneName, headline?: string, clients?: Array<[string, string]> }
  | { "type": "say", text: string, conclusion: boolean }
  | { "type": "question" } & QuizQuestion
  | { "type": "exercise", text: string, hint: string, solution: Array<string> }
  | { "type": "choice", choice: number }
  | { "type": "solved", goals: Array<string>, own: boolean }
  | { "type": "feedback", text: string }
  | { "type": "focus", key?: string }
  | { "type": "ring", id: string, epoch: number, replicas: number, members: Array<RingMember>, next?: Array<RingMember>, stage?: string }
  | { "type": "keys", id: string }
  | { "type": "moved", id: string }
  | { "type": "network", partitions: Array<Sides>, faults: Array<string> }
  | { "type": "node", node: string, state: string, faults: Array<string> }
  | { "type": "beliefs", nodes: Array<string>, leader?: string, term: number, vote?: string, suspects: Array<string>, dead: Array<string> }
  | { "type": "figures", node: string, keys: number, expiring?: number, log_bytes: number, hints?: { [key in string]: number } }
  | { "type": "uncounted", node: string }
  | { "type": "clients", running: boolean, until_us?: number }
  | { "type": "queues", lengths: { [key in string]: number }, capacity?: number }
  | { "type": "log", node: string, total: number, continues: boolean, records: Array<LogRecord>, synced: number, obsolete?: Array<number>, lost?: LogLoss }
  | { "type": "cache", node: string, entries: number, capacity: number, hits: number, misses: number, newest: Array<string>, oldest?: string }
  | { "type": "start" } & OperationStart
  | { "type": "end", op: number, outcome: 'ok' | 'failed' | 'indeterminate', acks: Array<string>, version?: string, value?: string, error?: string }
  | { "type": "commit", op: number, keys: Array<KeyReplicas>, omitted: number }
  | { "type": "record", op: number, key: string, replicas: Array<string> }
  | { "type": "phase", op: number, name: string, round_trips: number }
  | { "type": "send", id: number, from: string, to: string, what: string, op?: number, key?: string, version?: string }
  | { "type": "arrive", id: number, fate: 'delivered' | 'dropped' | 'cut' }
  | { "type": "store", node: string, key: string, version?: string, value?: string, expires_us?: number, intent?: [string | null, string | null], cause: string }
  | { "type": "replaced", node: string, key: string, version?: string }
  | { "type": "hint", node: string, target: string, key: string, what: string }
  | { "type": "mark", kind: MarkKind, text: string, key?: string, ops: Array<number> }
  | { "type": "counts", ms: number, arrived?: number, ok: number, failed: number, indeterminate?: number, stale: number, conflict?: number, lost: number });

export type TrafficSecond = { ok: number, errors: number, p99_us?: number };
