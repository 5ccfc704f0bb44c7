//! The inside of one node: its write-ahead log and its cache.

use kvsim_core::storage::cache::CacheStats;
use kvsim_core::storage::wal::{SyncPolicy, TornTail, WalProgress, WalSize};
use kvsim_core::types::{Key, Time, Value, named_enum};
use serde::Serialize;

/// A node's write-ahead log, for the `log` command.
#[derive(Clone, PartialEq, Debug)]
pub struct LogReport {
    /// The node.
    pub node: String,
    /// The state of the node.
    pub state: super::NodeState,
    /// The sync policy.
    pub sync: SyncPolicy,
    /// The size of the files.
    pub size: WalSize,
    /// The last sequence numbers that are appended, written and synced.
    pub progress: WalProgress,
    /// The number of records, including those that are only in memory. A merge makes it less than the last number.
    pub records: u64,
    /// The number of obsolete records.
    pub obsolete: u64,
    /// Their size in bytes.
    pub obsolete_bytes: u64,
    /// The last records, oldest first, each with `true` if it is obsolete.
    pub tail: Vec<(LogRecord, bool)>,
    /// The number of internal records, such as votes and ring changes, if the tail has only writes.
    pub hidden: u64,
    /// The records that the node's last crash took.
    pub loss: Option<LogLoss>,
    /// The bytes that the node's last start cut off, if it is still up.
    pub torn: Option<TornTail>,
}

/// The records that a crash took from the end of a log. Later records get their sequence numbers again.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct LogLoss {
    /// The time of the crash.
    #[serde(rename = "virtual_us")]
    #[cfg_attr(test, ts(as = "u64"))]
    pub at: Time,
    /// True for a power loss. A kill takes only the records that were not written yet.
    pub power_loss: bool,
    /// The sequence number of the last record that survived.
    pub after: u64,
    /// The number of lost records; may be 0.
    pub count: u64,
    /// The last of them, oldest first.
    pub records: Vec<LogRecord>,
}

/// A record of a write-ahead log, as text. Keys and values are escaped, and long ones are cut.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(untagged)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub enum LogRecord {
    /// The sequence number, `put`, `delete`, `prepare` or `intent`, the value, the key and the version.
    Write(u64, &'static str, String, String, String),
    /// The sequence number, the kind and the content of any other record.
    Control(u64, &'static str, String),
}

impl LogRecord {
    /// Returns the sequence number.
    pub fn sequence(&self) -> u64 {
        let (LogRecord::Write(sequence, ..) | LogRecord::Control(sequence, ..)) = self;
        *sequence
    }
}

/// A node's cache, for the `cache` command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CacheReport {
    /// The node.
    pub node: String,
    /// The size, and the counters since the node started.
    pub stats: CacheStats,
    /// The most recently used values, the latest first.
    pub newest: Vec<CachedValue>,
    /// The least recently used value, which is evicted next.
    pub oldest: Option<CachedValue>,
}

/// A value in a node's cache.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CachedValue {
    /// The key.
    pub key: Key,
    /// The value.
    pub value: Value,
    /// True if its TTL has run out. It stays cached until it is evicted or purged, but no get returns it.
    pub is_expired: bool,
}

/// The work of the replicas' caches and logs for one operation, until its answer.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TracedStorage {
    /// The sync policy.
    pub sync: SyncPolicy,
    /// The reads of the value, in order.
    pub lookups: Vec<TracedLookup>,
    /// The writes of the key, in order.
    pub appends: Vec<TracedAppend>,
}

/// A replica's read of a value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TracedLookup {
    /// The replica.
    pub node: String,
    /// The answer of its cache.
    pub result: CacheResult,
    /// The key whose value had to make room.
    pub evicted: Option<Key>,
}

named_enum! {
    /// The result of a read, as a cache sees it. All but the first count as misses.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum CacheResult {
        /// The cache had the value.
        Hit = "hit",
        /// The value was read from the log, and is cached now.
        Miss = "miss",
        /// The value was read from the log, but the cache has no capacity.
        Disabled = "disabled",
        /// The value was read from the log. An update wrote it, and the cache does not hold its lineage.
        Uncacheable = "uncacheable",
        /// The replica has no value.
        NoValue = "no value",
    }
}

/// A record that a replica has appended to its log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TracedAppend {
    /// The replica.
    pub node: String,
    /// The record's sequence number.
    pub sequence: u64,
    /// The time at which it was appended, in memory.
    pub appended: Time,
    /// The time at which the operating system got it.
    pub written: Option<Time>,
    /// The time at which the disk got it.
    pub synced: Option<Time>,
}
