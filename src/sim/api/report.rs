//! The results of cluster operations as plain data. The `command` module renders them as text or
//! JSON.
//!
//! Nodes appear by their names. Times are virtual, unless the report comes from live nodes.
//!
//! Types that derive `Serialize` define the user-visible JSON, so keep their field names and order
//! stable.

mod activity;
mod clients;
mod faults;
pub mod fields;
mod in_flight;
mod membership;
mod metrics;
mod node_state;
mod obstacles;
mod servers;
mod status;
mod storage;

pub use activity::*;
pub use clients::*;
pub use faults::*;
pub use in_flight::*;
pub use kvsim_core::protocol::envelope::MessageKind;
pub use membership::*;
pub use metrics::*;
pub use node_state::{NodeState, stage_name};
pub use obstacles::*;
pub use servers::*;
pub use status::*;
pub use storage::*;

use std::sync::Arc;

use kvsim_core::protocol::operation::Effect;
use kvsim_core::protocol::ring_change::RepairStats;
use kvsim_core::protocol::transaction::Phase;
use kvsim_core::ring::Zone;
use kvsim_core::ring::topology::Stage;
use kvsim_core::storage::store::StoreCounters;
use kvsim_core::types::{
    Duration, Epoch, Found, Key, Level, Time, Value, Version, Violation, named_enum, serde_by_name,
};
use serde::{Deserialize, Serialize};

use crate::api::{Absence, Error};

/// The result of opening a cluster.
#[derive(Clone, Debug, Default)]
pub struct OpenReport {
    /// True if the directory or disk held no cluster before.
    pub is_new: bool,
    /// The name of each recovered node, with the number of WAL records that it kept.
    pub recovered: Vec<(String, u64)>,
    /// Notes for the user, such as on a torn write, as complete sentences.
    pub notes: Vec<String>,
}

/// The result of an acknowledged put or delete.
#[derive(Clone, Debug, Default)]
pub struct WriteReport {
    /// The key.
    pub key: Vec<u8>,
    /// The key's preference list.
    pub replicas: Vec<Arc<str>>,
    /// The replicas that acknowledged before the response, in arrival order. Real engines may list
    /// fewer than `needed`.
    pub acks: Vec<Arc<str>>,
    /// The other replicas that stored the write before its command ended. Only a simulated session
    /// knows them.
    pub late: Vec<Arc<str>>,
    /// The replicas that could not acknowledge, each with the reason.
    pub unreachable: Vec<(Arc<str>, Absence)>,
    /// The number of acknowledgements needed.
    pub needed: usize,
    /// The version written; zero if the engine does not report one.
    pub version: Version,
    /// The value that an update wrote, if any. For an increment, this is the sum.
    pub value: Option<Value>,
    /// A newer version that makes this one invisible.
    pub newer: Option<Version>,
    /// True if a version from the future would have hidden the write, so the coordinator retried it
    /// with a higher one. Only a simulated cluster reports this.
    pub retried_for_skew: bool,
    /// True if a delete found a value.
    pub existed: bool,
    /// The replicas for which the coordinator had stored a hint when it answered.
    pub hinted: Vec<Arc<str>>,
    /// True if a read may miss the write on a healthy cluster: it needed less than a majority, or
    /// R + W ≤ N for the cluster's read level. Only a simulated cluster reports this.
    #[doc(hidden)]
    pub races_reads: bool,
    /// The latency of the write.
    pub took: std::time::Duration,
}

impl WriteReport {
    /// Returns the report of a write that names no replicas.
    #[doc(hidden)]
    pub fn new(key: &Key, version: Version) -> WriteReport {
        WriteReport { key: key.bytes().to_vec(), version, ..WriteReport::default() }
    }

    /// Merges an update's `effect` into the report of its write.
    ///
    /// # Errors
    /// E137 or E139: the update has written nothing.
    #[doc(hidden)]
    pub fn with_effect(self, key: &Key, effect: Option<Effect>) -> Result<WriteReport, Error> {
        match effect {
            Some(Effect::Written { id, value }) => Ok(WriteReport { version: id, value, ..self }),
            Some(Effect::Unchanged(reason)) => Err(Error::unchanged(key, reason)),
            Some(Effect::Read) | None => Ok(self),
        }
    }

    /// Returns true if the write needed fewer acknowledgements than a majority of its replicas.
    pub fn is_below_majority(&self) -> bool {
        self.needed < Level::Quorum.need(self.replicas.len())
    }

    /// Returns the nodes that are known to have stored the write, in preference order.
    pub fn stored_on(&self) -> Vec<&str> {
        let has_stored = |name: &&Arc<str>| self.acks.contains(name) || self.late.contains(name);
        let replicas = self.replicas.iter().filter(has_stored);
        // During a ring change, a new owner may acknowledge too.
        let others = self.acks.iter().filter(|name| !self.replicas.contains(name));
        replicas.chain(others).map(Arc::as_ref).collect()
    }
}

/// The result of a successful get.
#[derive(Clone, Debug, Default)]
pub struct ReadReport {
    /// The key.
    pub key: Vec<u8>,
    /// The value, if one is visible.
    pub value: Option<Value>,
    /// Where the first replica in `acks` found the value. Only a simulated cluster knows it.
    pub source: Option<ValueSource>,
    /// The key's preference list.
    pub replicas: Vec<Arc<str>>,
    /// The replicas that answered: first the one whose version was used, then the others in order
    /// of arrival.
    pub acks: Vec<Arc<str>>,
    /// The number of answers needed.
    pub needed: usize,
    /// The version read, tombstones included.
    pub version: Option<Version>,
    /// The version's expiry time, on the nodes' clock.
    pub expires: Option<Time>,
    /// The remaining TTL, on the coordinator's clock. A real engine reports it only through
    /// [`call_batch`](super::Backend::call_batch).
    pub ttl: Option<std::time::Duration>,
    /// The replicas that read repair updated before the answer.
    pub repaired: Vec<Arc<str>>,
    /// The write that a stale read missed. Only a simulated cluster knows it.
    pub missed: Option<MissedWrite>,
    /// The conflicts on the key that the read has resolved.
    pub conflicts: Vec<OverruledWrite>,
    /// The latency of the read.
    pub took: std::time::Duration,
}

named_enum! {
    /// The place from which a replica has read a value.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum ValueSource {
        /// A cache hit.
        Cache = "cache",
        /// A cache miss.
        Disk = "disk",
    }
}

/// A write that a read should have returned, because it was acknowledged before the read began.
#[derive(Clone, Debug)]
pub struct MissedWrite {
    /// The write.
    pub write: WriteSummary,
    /// The time from its acknowledgement to the start of the read. `None` if it was loaded from a
    /// data directory, which does not record acknowledgements.
    pub before: Option<std::time::Duration>,
}

/// The result of a successful client operation.
#[derive(Clone, Debug)]
pub enum OpReport {
    /// A put or a delete.
    Written(WriteReport),
    /// A get.
    Read(ReadReport),
    /// A transaction.
    Committed(TransactionReport),
}

/// The result of a transaction that has committed.
#[derive(Clone, Debug, Default)]
pub struct TransactionReport {
    /// The read results, in request order.
    pub values: Vec<Found>,
    /// The latency, including retries.
    pub took: std::time::Duration,
}

impl OpReport {
    /// Returns the reply to a get.
    ///
    /// # Panics
    /// Panics if it is the reply to another request.
    pub fn into_read(self) -> ReadReport {
        match self {
            OpReport::Read(report) => report,
            _ => panic!("a get is answered by a read"),
        }
    }

    /// Returns the reply to a put or a delete.
    ///
    /// # Panics
    /// Panics if it is the reply to another request.
    pub fn into_written(self) -> WriteReport {
        match self {
            OpReport::Written(report) => report,
            _ => panic!("a put or a delete is answered by a write"),
        }
    }

    /// Returns the reply to a transaction.
    ///
    /// # Panics
    /// Panics if it is the reply to another request.
    pub fn into_committed(self) -> TransactionReport {
        match self {
            OpReport::Committed(report) => report,
            _ => panic!("a transaction is answered by a commit"),
        }
    }
}

/// The data movement of a completed or planned ring change. A *copy* is one key on one replica.
#[derive(Clone, Debug, Default)]
pub struct RingChangeReport {
    /// The node that joined, or the nodes that left.
    pub nodes: Vec<String>,
    /// The zone of the node that joined, if the cluster has zones.
    pub zone: Option<String>,
    /// The zones that hold a quorum of some key's replicas after the change, if no zone did before
    /// it. Such a key has no quorum while that zone is down.
    pub critical_zones: Vec<String>,
    /// The number of tokens that `nodes` have; 0 unless the report
    /// [is counted](RingChangeReport::is_counted).
    pub tokens: u32,
    /// The number of keys whose replica set changed.
    pub moved_keys: u64,
    /// The keys that get a new replica, in byte order; empty if there are more than ten.
    pub named_keys: Vec<Vec<u8>>,
    /// The number of copies that reached a new replica, by a transfer or with a client's request.
    pub copied: u64,
    /// The number of copies that donors sent (see `pairs`), without the values that had expired.
    pub transferred: u64,
    /// The number of copies that had to move, computed key by key.
    pub minimum: u64,
    /// The number of all copies: keys times replicas per key. If the change alters the replicas per
    /// key, the larger number counts.
    pub copies: u64,
    /// The share of all copies that `nodes` should hold by their weights and zones, from 0 to 1: at
    /// most `1 / replicas` each.
    pub fair_share: f64,
    /// The share of all copies that would move if every node held its fair share, from 0 to 1. It
    /// is below `fair_share` if a removal leaves each key with fewer replicas.
    pub ideal_share: f64,
    /// The number of `copies` that `hash mod N` placement would have moved.
    pub modulo_moved: u64,
    /// A comparison with `hash mod N` placement. `None` if it would be meaningless: with few keys,
    /// with a single node before or after, or with no more nodes than replicas.
    pub new_primaries: Option<NewPrimaries>,
    /// The number of copies that moved needlessly between uninvolved nodes, which should be 0.
    /// `None` if uninvolved live nodes exchanged copies, because they do not report which.
    pub between_others: Option<u64>,
    /// The data that each donor sent to each receiver.
    pub pairs: Vec<PairReport>,
    /// The epoch after the change.
    pub epoch: Epoch,
    /// The number of keys whose newest version was lost with nodes removed by force.
    /// `None` if that is unknown: only the simulator can look into a dead node.
    pub lost_keys: Option<u64>,
    /// The first ten lost keys, in order.
    pub lost: Vec<Vec<u8>>,
    /// Notes such as "each key has only 2 replicas, not 3".
    pub notes: Vec<String>,
    /// The duration of the change.
    pub took: std::time::Duration,
    /// True if the nodes had a bandwidth, without which `took` says little about real machines.
    pub had_bandwidth: bool,
}

impl RingChangeReport {
    /// Returns false if the keys could not be counted, for example because the change overlapped
    /// with another one. Then only `nodes`, `pairs`, `epoch`, `notes` and `took` are valid.
    pub fn is_counted(&self) -> bool {
        self.tokens > 0
    }
}

/// The number of keys that get a new primary (first replica) in a ring change.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub struct NewPrimaries {
    /// The number of keys compared.
    pub keys: u64,
    /// The keys that get a new primary on the ring.
    pub on_ring: u64,
    /// The keys that would get a new primary if it were node `hash mod N`.
    pub by_modulo: u64,
}

/// The progress of a running ring change.
#[derive(Clone, Debug, Serialize)]
pub struct ChangeUnderWay {
    /// The stage of the change; `None` while the ring is settled.
    #[serde(serialize_with = "fields::stage")]
    pub stage: Option<Stage>,
    /// The progress, from 0 to 100.
    pub percent: u8,
    /// The purpose of the change, such as `node4 joins`.
    pub what: String,
}

/// The data that one donor sent to one receiver.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PairReport {
    /// The donor.
    pub from: String,
    /// The receiver.
    pub to: String,
    /// The number of keys.
    pub keys: u64,
    /// Bytes of keys and values.
    pub bytes: u64,
}

/// The trace of one operation, for `explain`.
#[derive(Debug)]
pub struct Explanation {
    /// The key's place on the ring.
    pub placement: Placement,
    /// The node that coordinated the operation.
    pub coordinator: String,
    /// The cluster's default consistency levels.
    pub levels: kvsim_core::types::Levels,
    /// The start time.
    pub started: Time,
    /// The latency of the operation.
    pub took: Duration,
    /// The messages that are still in the trace, in the order of sending. Some may still be in
    /// flight.
    pub messages: Vec<TracedMessage>,
    /// The phases of a transaction, or of a request that had to resolve an intent (another
    /// transaction's pending write).
    pub phases: Vec<TracedPhase>,
    /// The replicas that the coordinator skipped because it considers them dead.
    pub taken_for_dead: Vec<String>,
    /// The replicas for which the coordinator stored a hint.
    pub hinted: Vec<String>,
    /// The replicas' cache lookups and WAL appends. Empty for a commit.
    pub storage: TracedStorage,
    /// The answer.
    pub answer: Result<OpReport, Error>,
}

/// One phase of a transaction: steps that run concurrently.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TracedPhase {
    /// The purpose of the steps.
    pub phase: Phase,
    /// The start time.
    pub started: Time,
    /// The number of round trips, excluding retries and repairs.
    pub round_trips: u64,
}

/// A message of an operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TracedMessage {
    /// The send time.
    pub sent: Time,
    /// The fate of the message.
    pub end: MessageEnd,
    /// The sender.
    pub from: String,
    /// The receiver. It equals the sender if a coordinator asks its own replica.
    pub to: String,
    /// The type of the message.
    pub kind: MessageKind,
    /// The version that the message carries.
    pub version: Option<Version>,
}

/// The fate of a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MessageEnd {
    /// It has not arrived yet.
    InFlight,
    /// It arrived at this time.
    Arrived(Time),
    /// It was lost at this time: at random, to a partition, or because its receiver was down.
    Lost(Time),
}

/// The result of a dry run of a ring change.
#[derive(Clone, Debug)]
pub struct RingPlan {
    /// True if a node joins, false if nodes leave.
    pub joins: bool,
    /// True if the leaving nodes are down, so that the change needs `--force`.
    pub is_forced: bool,
    /// The zones of the nodes that join or leave; empty if the cluster has no zones.
    pub zones: Vec<String>,
    /// The predicted report, with the current epoch. Lost keys are not predicted.
    pub change: RingChangeReport,
    /// The members before or after the change, sorted by name.
    pub members: Vec<PlannedMember>,
    /// [`StatsReport::cv`] and [`StatsReport::max_over_mean`] of the current ring.
    pub balance_before: (f64, f64),
    /// The same statistics for the new ring.
    pub balance_after: (f64, f64),
    /// The node that would have the most copies for its fair share, if there are any.
    pub fullest_after: Option<String>,
    /// The shortage on the new ring.
    pub shortage: Option<ReplicaShortage>,
    /// True if the numbers leave out keys, because all their replicas are down.
    pub has_unlisted_keys: bool,
    /// The copies that their senders lack, because they have missed a write.
    pub missing_copies: u64,
}

/// A ring that has fewer nodes than a key should have replicas.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub struct ReplicaShortage {
    pub nodes: usize,
    pub replicas: u8,
}

impl ReplicaShortage {
    /// A ring without nodes has no keys that could lack a replica.
    pub fn of(nodes: usize, replicas: u8) -> Option<ReplicaShortage> {
        (1..usize::from(replicas)).contains(&nodes).then_some(ReplicaShortage { nodes, replicas })
    }
}

impl std::fmt::Display for ReplicaShortage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let ReplicaShortage { nodes, replicas } = self;
        let noun = if *nodes == 1 { "replica" } else { "replicas" };
        write!(f, "each key has only {nodes} {noun} instead of {replicas}")
    }
}

/// The data that one node would send or receive in a planned change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct PlannedTraffic {
    /// The name of the node.
    pub id: String,
    /// The number of keys.
    pub keys: u64,
    /// Bytes of keys and values.
    pub bytes: u64,
}

/// A member in a plan.
#[derive(Clone, Debug, Serialize)]
pub struct PlannedMember {
    /// The name of the node.
    pub id: String,
    /// The node's role in the change.
    pub status: PlannedStatus,
    /// The share of the hash space for which it is the primary in the current ring, from 0 to 1.
    pub ring: f64,
    /// The same share in the new ring.
    pub pending: f64,
    /// The share of the hash space that it replicates in the new ring, from 0 to 1.
    pub pending_effective: f64,
    /// The copies that the current ring gives it.
    pub copies: u64,
    /// The copies that the new ring gives it.
    pub pending_copies: u64,
}

named_enum! {
    /// The role of a [`PlannedMember`] in the change.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum PlannedStatus {
        /// It stays, and is up.
        Valid = "valid",
        /// It joins.
        Joining = "joining",
        /// It leaves.
        Leaving = "leaving",
        /// It stays, and is down.
        Down = "down",
    }
}

serde_by_name!(PlannedStatus);

/// The current ring.
#[derive(Clone, Debug, Serialize)]
pub struct RingReport {
    /// The epoch of the ring.
    pub epoch: Epoch,
    /// A hash of tokens and owners, equal on all nodes of this epoch.
    #[serde(rename = "ring_hash", serialize_with = "fields::hex")]
    pub hash: u64,
    /// The members, sorted by name.
    pub owners: Vec<OwnerReport>,
    /// Every token, ascending.
    #[serde(skip)]
    pub tokens: Vec<TokenReport>,
}

impl RingReport {
    /// Returns the index of the token that owns a key: the first at or after its hash, wrapping
    /// around.
    pub fn owner_index(&self, key: &Key) -> usize {
        let index = self.tokens.partition_point(|token| token.token < key.token().0);
        if index == self.tokens.len() { 0 } else { index }
    }

    /// Returns the replicas of a key, in preference order.
    pub fn replicas(&self, key: &Key) -> &[String] {
        match self.tokens.get(self.owner_index(key)) {
            Some(token) => &token.replicas,
            None => &[],
        }
    }
}

/// One replica's copy of a key.
#[derive(Clone, Debug, Serialize)]
pub struct ReplicaCopy {
    /// The name of the replica.
    pub node: String,
    /// The state of the copy.
    pub state: CopyState,
    /// The value, if the state is [`CopyState::Stored`].
    #[serde(flatten, serialize_with = "fields::value")]
    pub value: Option<Value>,
    /// The version of the value or the tombstone.
    #[serde(serialize_with = "fields::text_or_null")]
    pub version: Option<Version>,
    /// The value that an unfinished transaction wants to write; `Some(None)` for a delete.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "fields::intent")]
    pub intent: Option<Option<Value>>,
}

named_enum! {
    /// The state of a [`ReplicaCopy`].
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum CopyState {
        /// The replica has a value.
        Stored = "stored",
        /// The replica has a tombstone.
        Deleted = "deleted",
        /// The value has expired.
        Expired = "expired",
        /// The replica has no version of the key.
        Missing = "missing",
        /// A write is in flight to the replica, or to its WAL.
        Arriving = "arriving",
        /// The replica is down, or cannot read its WAL.
        Unknown = "unknown",
    }
}

serde_by_name!(CopyState);

/// A member's share of the ring.
#[derive(Clone, Debug, Serialize)]
pub struct OwnerReport {
    /// The name of the node.
    pub id: String,
    /// Its zone, if the cluster has zones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<Zone>,
    /// The number of its tokens.
    pub tokens: u16,
    /// The share of the hash space for which it is the primary. The shares add up to 1.
    pub primary: f64,
    /// The share of the hash space that it replicates. The shares add up to the number of replicas.
    pub effective: f64,
}

/// A token of the ring.
#[derive(Clone, Debug, Serialize)]
pub struct TokenReport {
    /// The position on the ring. It owns the hashes after the previous token, up to and including
    /// this one.
    #[serde(serialize_with = "fields::hex")]
    pub token: u64,
    /// The preference list of these hashes. The token belongs to the first node.
    pub replicas: Vec<String>,
}

/// The result of an anti-entropy repair.
#[derive(Clone, Debug)]
pub struct RepairReport {
    /// The versions and tombstones that each receiver lacked. Pairs that moved nothing are omitted.
    pub pairs: Vec<PairReport>,
    /// The nodes that did not answer.
    pub left_out: Vec<String>,
    /// The cost of comparing the replicas, and the number of tombstones that may now be dropped.
    pub compared: RepairStats,
    /// The duration of the repair.
    pub took: std::time::Duration,
}

/// The totals of all repairs, including those that a leader started by itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct RepairCounts {
    /// Completed repairs.
    #[serde(rename = "repair_passes")]
    pub passes: u64,
    /// Digests requested from replicas.
    pub digests: u64,
    /// Versions and tombstones sent to a replica that lacked them.
    pub versions_streamed: u64,
    /// Bytes of keys and values in these versions.
    pub bytes_streamed: u64,
    /// Tombstones that repairs made safe to drop.
    pub tombstones_collectable: u64,
    /// Values dropped because the other replicas knew that they were deleted.
    pub values_dropped: u64,
}

/// The result of cutting a node's power.
#[derive(Clone, Debug)]
pub struct PowerLossReport {
    /// The name of the node.
    pub node: String,
    /// The WAL bytes that were not fsynced. Some or all of them are lost.
    pub unsynced_bytes: u64,
    /// True if the node fsyncs each write before acknowledging it, and so trusts its WAL after a
    /// restart.
    pub syncs_always: bool,
}

/// The result of restarting a node.
#[derive(Clone, Debug, Serialize)]
pub struct RestartReport {
    /// The name of the node.
    pub node: String,
    /// The number of records recovered from the WAL.
    pub records: u64,
    /// The number of those that hold a write of a client's key.
    #[serde(skip)]
    pub writes: u64,
    /// The number of acknowledged writes that have turned out to be on no node any more. Of nodes
    /// that restart together, the first reports them all.
    pub lost_writes: u64,
    /// Notes for the user, such as on a torn write, as complete sentences.
    #[serde(skip)]
    pub notes: Vec<String>,
}

/// One event of the trace.
#[derive(Clone, Debug, Serialize)]
pub struct EventReport {
    /// The time of the event.
    #[serde(rename = "virtual_us")]
    pub at: Time,
    /// The node at which it happened, if any.
    pub node: Option<String>,
    /// One word: `send`, `deliver`, `commit`, `answer`, `kill`, `stage` and so on.
    pub kind: &'static str,
    /// The rest of the line that describes it.
    pub detail: String,
}

/// A key's position on the ring.
#[derive(Clone, Debug, Serialize)]
pub struct Placement {
    /// xxh3-64 of the key.
    #[serde(serialize_with = "fields::hex")]
    pub hash: u64,
    /// The token that owns it: the first at or after the hash.
    #[serde(serialize_with = "fields::hex")]
    pub token: u64,
    /// The key's preference list.
    pub replicas: Vec<String>,
    /// The zone of each replica; empty if the cluster has no zones.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub zones: Vec<String>,
}

/// The state and load of a node.
#[derive(Clone, Debug, Default, Serialize)]
pub struct NodeReport {
    /// The name of the node.
    pub id: String,
    /// Its zone, if the cluster has zones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<Zone>,
    /// Its state.
    pub state: NodeState,
    /// The faults injected into this node.
    #[serde(skip)]
    pub faults: Vec<Fault>,
    /// The number of its tokens.
    #[serde(skip)]
    pub tokens: u16,
    /// The number of keys with a visible value on it; 0 while it is down.
    pub keys: u64,
    /// The number of keys for which it is the primary.
    pub primaries: u64,
    /// Its share of primaries, 0 to 1.
    pub share: f64,
    /// The counters of its store.
    #[serde(flatten)]
    pub store: StoreCounters,
}

/// The size and balance of a cluster.
#[derive(Clone, Debug, Serialize)]
pub struct StatsReport {
    /// Distinct keys.
    pub keys: u64,
    /// True if all replicas of some range are down, so that its keys cannot be counted.
    #[serde(skip)]
    pub is_partial: bool,
    /// Copies on nodes that are up.
    pub copies: u64,
    /// The nodes, sorted by name.
    pub nodes: Vec<NodeReport>,
    /// The coefficient of variation: the root mean square of the loads' deviations from 1. A node's
    /// load is its copy count divided by its fair share.
    pub cv: f64,
    /// The highest load among the nodes that are up.
    pub max_over_mean: f64,
    /// The client operations so far.
    pub operations: OperationCounts,
    /// The effect of failed nodes and partitions, if a simulated cluster has any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub availability: Option<Availability>,
    /// Sentences about the nodes that are down, and about copies that are missing or in flight.
    #[serde(skip)]
    pub notes: Vec<String>,
}

/// The keys that failures have made unavailable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Availability {
    /// All keys, including those that only nodes that are down hold.
    pub keys: u64,
    /// The keys for which no node can reach a majority of replicas that serve reads and writes.
    pub no_quorum: u64,
    /// The keys in `no_quorum` whose replicas are all down, paused or recovering.
    pub no_replica: u64,
    /// The keys of which only such replicas have a copy. The others may have missed the write.
    #[serde(skip)]
    pub no_copy: u64,
    /// The keys for which some coordinators reach a quorum, but a partition blocks others.
    pub partial_quorum: u64,
}

/// Client operations by outcome: `issued = ok + failed + indeterminate + in_flight`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct OperationCounts {
    /// Started.
    pub issued: u64,
    /// Successful.
    pub ok: u64,
    /// Failed without effect, such as with E201.
    pub failed: u64,
    /// Ended with an unknown effect: after a timeout (E202), or refused by disks (E120, E121).
    pub indeterminate: u64,
    /// Not answered yet.
    pub in_flight: u64,
}

/// The result of the `check` command.
#[derive(Clone, Debug, Default)]
pub struct CheckReport {
    /// Each invariant that was checked, with the number of items that it covered.
    pub checked: Vec<(&'static str, u64)>,
    /// The invariants that only the fault campaigns in the tests check, each with a short
    /// description.
    pub unchecked: Vec<(&'static str, &'static str)>,
    /// The violations, starting with those detected while running.
    pub violations: Vec<Violation>,
    /// The anomalies so far. They break no invariant.
    pub anomalies: AnomalyCounts,
    /// Limits of the check, such as nodes that are down or writes in flight.
    pub notes: Vec<String>,
}

/// The metrics that a backend can give.
#[derive(Clone, Debug)]
pub enum MetricsView {
    /// Cluster-wide metrics.
    Cluster(Box<MetricsReport>),
    /// The counters that each node keeps.
    Nodes(Vec<NodeCounters>),
}

/// The counters of a live node, since it was started.
#[derive(Clone, Debug, Default, Serialize)]
pub struct NodeCounters {
    /// The node's name.
    pub id: String,
    /// Operations that it coordinated.
    pub operations: OperationCounts,
    /// The same operations by kind, with the wall-clock latencies of the successful ones.
    pub latencies: Vec<OperationMetrics>,
    /// The counters of its store.
    #[serde(flatten)]
    pub store: StoreCounters,
    /// Hints that wait for unreachable replicas.
    #[serde(rename = "hints_pending")]
    pub hints: u64,
}
