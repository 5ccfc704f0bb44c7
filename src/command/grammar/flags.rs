//! The flags and arguments that the table of commands refers to by name.
//!
//! The name of an argument is its placeholder in the help, such as `D` in `--ttl D`. The summary of
//! a flag is its line in the help.

use super::{ArgKind, Argument, Flag};

pub(super) const fn required(name: &'static str, kind: ArgKind) -> Argument {
    Argument { name, kind, optional: false }
}

pub(super) const fn optional(name: &'static str, kind: ArgKind) -> Argument {
    Argument { name, kind, optional: true }
}

/// Returns a flag without a value.
pub(super) const fn switch(name: &'static str, summary: &'static str) -> Flag {
    Flag { name, value: None, summary }
}

/// Returns a flag with a value.
pub(super) const fn option(name: &'static str, value: Argument, summary: &'static str) -> Flag {
    Flag { name, value: Some(value), summary }
}

const COLUMN: Argument = required("COLUMN", ArgKind::Value);
pub(super) const FILE_FORMAT: Flag = option(
    "--as",
    required("FORMAT", ArgKind::FileFormat),
    "`csv`, `tsv` or `jsonl` (by default the extension decides, and .tsv or an unknown one means \
     kvsim's native format)",
);
pub(super) const FILE: Argument = required("FILE", ArgKind::Path);
pub(super) const LEVEL: Argument = required("L", ArgKind::Level);
pub(super) const PERCENT: Argument = required("P%", ArgKind::Percent);
pub(super) const OPTIONAL_COUNT: Argument = optional("N", ArgKind::Count);
pub(super) const KEY: Argument = required("KEY", ArgKind::Key);
pub(super) const VALUE: Argument = required("VALUE", ArgKind::Value);
pub(super) const NODES: Argument = required("ID", ArgKind::Nodes);
// These two differ only in their placeholder.
pub(super) const NAMED_NODE: Argument = required("NODE", ArgKind::Node);
pub(super) const NODE: Argument = required("ID", ArgKind::Node);
pub(super) const RING_CHANGE: Argument = required("addnode|removenode", ArgKind::RingChange);
pub(super) const NEW_NODE: Argument = required("ID", ArgKind::NewNode);
pub(super) const OPERATION: Argument = required("put|get|incr|commit", ArgKind::Operation);
pub(super) const OPTIONAL_KEY: Argument = optional("KEY", ArgKind::Key);
pub(super) const OPTIONAL_VALUE: Argument = optional("VALUE", ArgKind::Value);
pub(super) const DISK_STATE: Argument = required("full|slow|failing|ok", ArgKind::DiskState);
pub(super) const SETTING: Argument = optional("NAME", ArgKind::Setting);
pub(super) const HEAL_SCOPE: Argument = optional("network|disk|clock|all", ArgKind::Scope);

pub(super) const WEIGHT: Flag = option(
    "--weight",
    required("W", ArgKind::Weight),
    "the node's size, where 2 has twice the usual share of the ring, capacity and cache",
);
pub(super) const ZONE: Flag = option(
    "--zone",
    required("Z", ArgKind::Zone),
    "its zone, which may be new (by default the smallest one, see `help zone`)",
);
pub(super) const TTL: Flag = option(
    "--ttl",
    required("D", ArgKind::Lifetime),
    "the key expires after this time, such as `10ms`, `5s` or `2m`",
);
pub(super) const IF: Flag = option(
    "--if",
    required("OLD", ArgKind::Value),
    "only if the key has this value (see `help cas`)",
);
pub(super) const IF_ABSENT: Flag = switch("--if-absent", "only if the key has no value");
pub(super) const TRANSACTION: Argument = optional("NAME", ArgKind::Transaction);
pub(super) const IF_VERSION: Flag =
    option("--if-version", required("V", ArgKind::Version), "only if the key has this version");
pub(super) const CONSISTENCY: Flag =
    option("--consistency", LEVEL, "how many replicas must respond: a number, `quorum` or `all`");
pub(super) const VERBOSE: Flag = switch("--verbose", "also prints hashes, versions and epochs");
pub(super) const AS: Flag =
    option("--as", NAMED_NODE, "shows the view of this node, which must be up");
pub(super) const VIA: Flag = option(
    "--via",
    NAMED_NODE,
    "the node that coordinates the request (default: the first replica that is up)",
);

/// The summary of `events --kind`. Its lines list the kinds by subject: gossip and elections, ring
/// changes, processes and faults, operations, messages, disks.
pub(super) const EVENT_KINDS_NAMED: &str = "\
    shows only this kind: \
    meet, suspect, refuted, dead, return, raise, left, removed, elect, depose; \
    stage, change, add, remove, stop; \
    open, kill, restart, fault, heal; \
    start, phase, answer, replan, hint; \
    send, deliver, local, drop, cut, duplicate; \
    commit, upkeep";

const DELIMITER: Flag = option(
    "--delimiter",
    required("CHAR", ArgKind::Delimiter),
    "the delimiter of a CSV file: `','`, `';'` or `'|'` (default: what fits the first rows)",
);
pub(super) const OVERWRITE: Flag =
    switch("--overwrite", "also replaces the values of existing keys");
const NO_HEADER: Flag =
    switch("--no-header", "the first row is data too, and the columns are 1, 2 and so on");

pub(super) const LOAD_FLAGS: &[Flag] = &[
    FILE_FORMAT,
    DELIMITER,
    option(
        "--key",
        COLUMN,
        "the column or JSON field with the key (default: the first column, or the field 'key')",
    ),
    option(
        "--value",
        COLUMN,
        "the column or JSON field with the value (default: the other column, the whole row as \
         JSON, or the field 'value')",
    ),
    NO_HEADER,
    OVERWRITE,
    CONSISTENCY,
    VIA,
];

pub(super) const KILL_FLAGS: &[Flag] = &[
    switch(
        "--graceful",
        "stops it as SIGTERM does: it tells the others, takes no new requests, finishes its own \
         and syncs its log",
    ),
    switch("--power-loss", "also loses the writes that its log has not synced"),
    option(
        "--at",
        required("STAGE", ArgKind::Stage),
        "kills it at this stage of the next ring change: fencing, copying, reading, retiring, \
         settled",
    ),
    option(
        "--random",
        required("N", ArgKind::Count),
        "kills N running nodes instead of ID, and the seed decides which",
    ),
];

pub(super) const BALANCE_FLAGS: &[Flag] = &[
    option(
        "--nodes",
        required("N", ArgKind::Count),
        "uses node1 to nodeN instead of the session's nodes",
    ),
    option(
        "--vnodes",
        required("LIST", ArgKind::VnodeCounts),
        "numbers of virtual nodes to compare (default: `1,8,32,128` and the current one)",
    ),
    option("--replicas", required("N", ArgKind::Count), "replicas per key (default: as now)"),
    option(
        "--rings",
        required("N", ArgKind::Count),
        "averages over N rings with different node names (default: 1)",
    ),
];

pub(super) const CLIENTS_FLAGS: &[Flag] = &[
    option(
        "--rate",
        required("R", ArgKind::Count),
        "sends R requests per second without waiting for responses (default: 100). With `--time`, \
         speeds the log up or slows it down to this mean",
    ),
    option("--mix", required("R/W", ArgKind::Mix), "reads and writes in percent (default: 50/50)"),
    option(
        "--for",
        required("D", ArgKind::Lifetime),
        "how long the clients run (default: until `clients stop`)",
    ),
    option(
        "--warmup",
        required("D", ArgKind::Duration),
        "leaves the first D of the run out of the report and of sweeps (default: 0s)",
    ),
    CONSISTENCY,
    option(
        "--keys",
        required("N", ArgKind::Count),
        "the number of keys that the clients use, all under the prefix 'kvsim:client:' (default: \
         up to 1000). Try a small number to see stale reads. Without `--keys` or `--workload`, \
         simulated clients also read your keys, but never change them",
    ),
    option(
        "--zipf",
        required("S", ArgKind::Exponent),
        "makes a few keys popular, or hot: key number i gets a share of 1/i^S (try 0.99)",
    ),
    option(
        "--value-size",
        required("SIZE", ArgKind::Size),
        "the size of a value (default: about 12 bytes, or 1000 for YCSB)",
    ),
    option(
        "--workload",
        required("NAME", ArgKind::Workload),
        "a YCSB mix and key distribution (`ycsb-a`, b, c, d or f), or `ycsb-load` to write each \
         key once. On a simulated cluster, `counter` reads one of 4 counters, adds one and writes \
         it back, `incr` does so atomically, and both count lost updates",
    ),
    option(
        "--retries",
        required("N", ArgKind::Count),
        "how many times a request is retried after an error (default: 0)",
    ),
    option(
        "--backoff",
        required("D", ArgKind::Duration),
        "the longest wait before the first retry, doubled for each further retry (default: 0ms)",
    ),
    option("--retry-budget", PERCENT, "limits retries to this percentage of successes"),
    option(
        "--every",
        required("D", ArgKind::Lifetime),
        "also reports each interval of this length, as a table and as plots (needs `--for` or \
         `--trace`)",
    ),
    option(
        "--trace",
        FILE,
        "reads the keys in this file, one per line and in that order, and then stops (simulator \
         only). With `--op`, it also writes and deletes. `-` is standard input, which `zcat` or \
         `awk` can feed. Spaces around a key count only inside quotes",
    ),
    option("--key", COLUMN, "the trace is a table, and this column or JSON field has the keys"),
    option(
        "--time",
        COLUMN,
        "sends each row at its time since the first: a number of seconds, or a date and time such \
         as 2027-01-08 20:00:00.123+01. `ts:ms` names a unit: s, ms, us or ns. Rows are spread at \
         random over the log's resolution, which is at most a second. A row that is up to a minute \
         late is sent at once. A log may span 31 days",
    ),
    option(
        "--op",
        COLUMN,
        "says whether a row reads, writes or deletes, in the words of Redis, memcached or HTTP, \
         such as GET, set, POST and del. Other rows are skipped. A write stores a made-up value \
         in your key, so this runs only in memory",
    ),
    option(
        "--size",
        COLUMN,
        "the bytes of each value, at most `max-value`. A missing key that is read before it is \
         written gets the first size above zero of those reads. This too runs only in memory",
    ),
    Flag {
        summary: "that table is `csv`, `tsv` or `jsonl` (default: its extension)",
        ..FILE_FORMAT
    },
    DELIMITER,
    NO_HEADER,
];

pub(super) const SWEEP_FLAGS: &[Flag] = &[
    option(
        "--measure",
        required("A,B", ArgKind::Measures),
        "what to measure and plot (default: those that differ, see `help measures`)",
    ),
    option("--seeds", required("N", ArgKind::Count), "the runs for each value (default: 5)"),
];
