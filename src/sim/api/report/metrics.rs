//! Metrics of the cluster, and reports of anomalies.

use kvsim_core::protocol::hints::HintCounts;
use kvsim_core::types::{Duration, Time, Version};
use serde::{Deserialize, Serialize};

use super::{RepairCounts, fields};
use crate::api::OperationKind;

/// The metrics of a cluster since it was opened.
#[derive(Clone, Debug, Serialize)]
pub struct MetricsReport {
    /// The totals for `put`, `get` and `del`, and for `commit` if there was a transaction.
    pub operations: Vec<OperationMetrics>,
    /// The same operations by coordinator.
    pub nodes: Vec<NodeMetrics>,
    /// Operations not answered yet.
    pub in_flight: u64,
    /// The messages between nodes, by fate.
    pub messages: MessageCounts,
    /// Replies that a restarted node dropped, because they were meant for its old process (ID-1).
    #[serde(skip)]
    pub late_answers: u64,
    /// Replicas that read repair updated, before or after the answer.
    pub read_repairs: u64,
    /// The totals of anti-entropy repair.
    #[serde(flatten)]
    pub repairs: RepairCounts,
    /// The totals of hinted handoff.
    #[serde(serialize_with = "fields::hints")]
    pub hints: HintCounts,
    /// The numbers of conflicts, lost writes and stale reads.
    #[serde(flatten)]
    pub anomalies: AnomalyCounts,
    /// The last twenty writes that were lost to clock skew, oldest first.
    pub skewed: Vec<OverruledWrite>,
    /// The last twenty conflicts, oldest first.
    pub conflicts: Vec<OverruledWrite>,
    /// Reads of values answered by a node's cache.
    pub cache_hits: u64,
    /// Value reads that went to the WAL, or found no value.
    pub cache_misses: u64,
    /// The requests in the queues of all nodes, by fate; `None` if nodes have no capacity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queues: Option<QueueCounts>,
}

/// The requests that have reached the queues of simulated nodes. `arrived` is the sum of all other
/// fields (STAT-1).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct QueueCounts {
    /// All requests.
    pub arrived: u64,
    /// Requests that were served.
    pub served: u64,
    /// Re-sends that were dropped, because the same request was queued or in service.
    pub copies: u64,
    /// Requests that found the queue full.
    pub overflowed: u64,
    /// Requests dropped because their operation was too old.
    pub shed: u64,
    /// Requests that were queued when their node died.
    pub lost_by_kill: u64,
    /// Requests still queued.
    pub queued: u64,
}

/// The anomalies of a simulated cluster since it was opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct AnomalyCounts {
    /// Pairs of writes that were accepted without either seeing the other.
    #[serde(rename = "conflict_count")]
    pub conflicts: u64,
    /// Acknowledged writes that were gone before a later or overlapping write replaced them.
    pub lost_writes: u64,
    /// The lost writes that an earlier write has hidden because of a wrong clock.
    pub lost_to_skew: u64,
    /// The lost writes whose last copy a power loss or a disk fault has destroyed.
    pub lost_to_disks: u64,
    /// The lost writes whose last copy was on a node that was removed by force.
    pub lost_to_removal: u64,
    /// The lost writes that were on too few replicas for an update, such as a conditional write,
    /// to see them. The update then stored the old value again, with a newer version.
    pub lost_to_updates: u64,
    /// Reads that missed a write which was acknowledged before they began.
    pub stale_reads: u64,
    /// The longest time from such an acknowledgement to the start of the read.
    #[serde(skip)]
    pub max_staleness: Option<std::time::Duration>,
}

/// How a simulated cluster has reacted to faults and commands. A time is `None` if there was no
/// cause, or if the reaction to the last one has not come.
#[derive(Clone, Copy, Debug)]
pub struct Reactions {
    /// From the last crash until some node suspected it.
    pub suspicion: Option<Duration>,
    /// From the last crash until no running node believed the crashed nodes up.
    pub detection: Option<Duration>,
    /// The times that a node was declared dead while it was up.
    pub false_deaths: u64,
    /// From the last fault that kept the leader from leading until a node took over.
    pub failover: Option<Duration>,
    /// The duration of the last join or removal.
    pub ring_change: Option<Duration>,
    /// The copies that all completed joins and removals have moved.
    pub copies_moved: Option<u64>,
}

/// An acknowledged write that reads do not return, because another has a later timestamp.
#[derive(Clone, Debug, Serialize)]
pub struct OverruledWrite {
    /// The key.
    #[serde(flatten, serialize_with = "fields::key")]
    pub key: Vec<u8>,
    /// The write with the older timestamp.
    pub loser: WriteSummary,
    /// The write that hides it.
    pub winner: WriteSummary,
    /// How long before the loser began the winner was acknowledged; zero if they overlapped.
    #[serde(rename = "before_us", serialize_with = "fields::micros")]
    pub before: std::time::Duration,
    /// How far the winner's timestamp is ahead.
    #[serde(rename = "ahead_us", serialize_with = "fields::micros")]
    pub ahead: std::time::Duration,
}

/// An acknowledged write, as a report shows it.
#[derive(Clone, Debug, Serialize)]
pub struct WriteSummary {
    /// The version written.
    #[serde(serialize_with = "fields::text")]
    pub version: Version,
    /// The value; `None` for a delete, or if it is longer than 40 bytes.
    #[serde(flatten, serialize_with = "fields::value")]
    pub value: Option<Vec<u8>>,
    /// True for a delete.
    #[serde(rename = "deletion")]
    pub is_deletion: bool,
    /// The coordinator that chose the version.
    pub through: String,
    /// The time of the acknowledgement.
    #[serde(rename = "virtual_us")]
    pub at: Time,
}

/// The metrics of the operations that one node coordinated.
#[derive(Clone, Debug, Serialize)]
pub struct NodeMetrics {
    /// The coordinator; `None` for operations that were refused before they had one.
    pub id: Option<String>,
    /// The kinds of operation that occurred, in the order `put`, `get`, `del`.
    pub operations: Vec<OperationMetrics>,
}

/// The counts and latencies of one kind of operation.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct OperationMetrics {
    /// The kind.
    #[serde(rename = "name")]
    pub kind: OperationKind,
    /// Successful operations.
    pub ok: u64,
    /// Operations that failed without effect, such as with E201.
    pub failed: u64,
    /// Operations with an unknown effect, such as timed-out writes (E202).
    pub indeterminate: u64,
    /// The sum of the latencies.
    #[serde(skip)]
    pub total: Duration,
    /// The mean latency.
    #[serde(rename = "mean_us")]
    pub mean: Duration,
    /// The median. All quantiles are accurate to 0.1 %.
    #[serde(rename = "p50_us")]
    pub p50: Duration,
    /// The 95th percentile.
    #[serde(rename = "p95_us")]
    pub p95: Duration,
    /// The 99th percentile.
    #[serde(rename = "p99_us")]
    pub p99: Duration,
    /// The maximum.
    #[serde(rename = "max_us")]
    pub max: Duration,
}

/// Counts of all messages so far.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct MessageCounts {
    /// Given to the network.
    pub sent: u64,
    /// Second copies that the network made.
    pub duplicated: u64,
    /// Handed to a process.
    pub delivered: u64,
    /// Lost: at random, to a partition, or at a node whose process is down.
    pub dropped: u64,
    /// Still in flight.
    pub in_flight: u64,
}
