//! Reports on a node's write-ahead log (WAL) and cache.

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
    /// The number of records, including buffered ones. After compaction it is less than the last
    /// sequence number.
    pub records: u64,
    /// The number of records that later ones have made obsolete.
    pub obsolete: u64,
    /// Their size in bytes.
    pub obsolete_bytes: u64,
    /// The last records, oldest first, each with `true` if it is obsolete.
    pub tail: Vec<(LogRecord, bool)>,
    /// The number of internal records, such as votes and ring changes, that were omitted because
    /// only writes were asked for. It is 0 for `log --all`.
    pub hidden: u64,
    /// The records lost in the node's last crash.
    pub loss: Option<LogLoss>,
    /// The torn write that the last recovery truncated, if the node is still up.
    pub torn: Option<TornTail>,
}

/// The records lost from the end of a WAL in a crash. Their sequence numbers are reused.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct LogLoss {
    /// The time of the crash.
    #[serde(rename = "virtual_us")]
    #[cfg_attr(test, ts(as = "u64"))]
    pub at: Time,
    /// True for a power loss. A kill loses only the records that were still buffered.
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
    /// A version of a key: `Write(sequence, kind, value, key, version)`.
    ///
    /// The kind is `put`, `delete`, `prepare` (a Paxos ballot) or `intent` (a transaction's pending
    /// write). The value is empty if there is none.
    Write(u64, &'static str, String, String, String),
    /// Any other record: `Control(sequence, kind, content)`.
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
    /// True if its TTL has run out. It stays cached until it is evicted or purged, but no get
    /// returns it.
    pub is_expired: bool,
}

/// The replicas' cache lookups and WAL appends for one operation, up to its reply.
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
    /// The result of the cache lookup.
    pub result: CacheResult,
    /// The evicted key, if any.
    pub evicted: Option<Key>,
}

named_enum! {
    /// The result of a read, as a cache sees it. All but the first count as misses.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum CacheResult {
        /// The cache had the value.
        Hit = "hit",
        /// The value was read from the WAL, and is now cached.
        Miss = "miss",
        /// The value was read from the WAL, because the cache is disabled.
        Disabled = "disabled",
        /// The replica has no value.
        NoValue = "no value",
    }
}

/// A record that a replica appended to its WAL.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TracedAppend {
    /// The replica.
    pub node: String,
    /// The record's sequence number.
    pub sequence: u64,
    /// The time at which it was appended, in memory.
    pub appended: Time,
    /// The time at which it was written to the operating system.
    pub written: Option<Time>,
    /// The time at which it was fsynced.
    pub synced: Option<Time>,
}
