//! Read access to the simulated world for code outside this crate.
//!
//! Caveat: stores and replicas lock internally, so even their mutating methods take `&self`. An
//! observer must not call them, although its tests do so to plant faults.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kvsim_core::node::Replica;
use kvsim_core::protocol::agent::Agent;
use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::protocol::hints::HintCounts;
use kvsim_core::ring::Member;
use kvsim_core::ring::topology::Topology;
use kvsim_core::storage::StorageError;
use kvsim_core::storage::store::{KeyListing, Store};
use kvsim_core::types::{Duration, Entry, Key, NodeId, Time, Version, Violation};

use super::check::ack_history::AckHistory;
use super::check::rules::election::VoterPromises;
use super::check::{Checkers, disks, truth};
use super::record::metrics::Metrics;
use super::world::World;
use super::world::clients::PendingClient;
use super::world::disk_faults::DiskFailure;
use super::world::host::HostProcess;
use super::{ClusterConfig, TestOptions};
use crate::api::latency::Latency;
use crate::api::{AnomalyCounts, Fault, OperationCounts, QueueCounts, StoredKeys};

/// A read-only view of the world, and of what the cluster's own checkers know. It shows more than
/// any node sees.
///
/// A test may overwrite the fields of its copy to feed a checker false data. The world is
/// unaffected.
#[derive(Clone, Copy)]
pub struct WorldView<'a> {
    /// The virtual time.
    pub now: Time,
    /// The settings of the cluster.
    pub config: &'a ClusterConfig,
    pub test_options: &'a TestOptions,
    /// The newest committed topology. A node's own topology may be older.
    pub topology: &'a Arc<Topology>,
    /// The writes so far, and their acknowledgements.
    pub acks: &'a AckHistory,
    world: &'a World,
    checkers: &'a Checkers,
    metrics: &'a Metrics,
}

impl<'a> WorldView<'a> {
    pub(super) fn new(
        world: &'a World,
        checkers: &'a Checkers,
        metrics: &'a Metrics,
    ) -> WorldView<'a> {
        let World { now, config, test_options, topology, .. } = world;
        WorldView {
            now: *now,
            config,
            test_options,
            topology,
            acks: &checkers.acks,
            world,
            checkers,
            metrics,
        }
    }
}

/// Clocks.
impl<'a> WorldView<'a> {
    /// Returns true if `bound` has elapsed since `since`.
    pub fn has_passed(&self, since: Time, bound: Duration) -> bool {
        since + bound <= self.now
    }

    /// Returns the monotonic time, which nodes use to measure durations.
    pub fn monotonic(&self) -> Time {
        self.world.monotonic()
    }

    /// Returns the wall clock of a node.
    pub fn now_at(&self, node: NodeId) -> Time {
        self.world.now_at(node)
    }

    /// Returns an upper bound on every clock reading so far.
    pub fn latest_clock(&self) -> Time {
        self.world.latest_clock()
    }

    /// Returns the last time at which a clock was set back.
    pub fn clock_set_back(&self) -> Time {
        self.world.faults.clock_set_back
    }

    /// Returns lower and upper bounds on the clock offsets since `start`, in microseconds.
    pub fn skew_since(&self, start: Time) -> (i64, i64) {
        let faults = &self.world.faults;
        if faults.clocks_right_since() <= start { (0, 0) } else { faults.skew_range }
    }

    /// Returns the time after which clock skew no longer affects version order.
    pub fn versions_right_since(&self) -> Time {
        self.checkers.versions_right_since(self.world)
    }
}

/// Hosts, and the nodes that run on them.
impl<'a> WorldView<'a> {
    /// Returns the nodes that have a host, up or down, in ascending order.
    pub fn nodes(&self) -> impl ExactSizeIterator<Item = &'a NodeId> + use<'a> {
        self.world.nodes.keys()
    }

    /// Returns every node that ever existed.
    pub fn all_nodes_ever(&self) -> impl Iterator<Item = NodeId> {
        self.world.labels.keys().copied()
    }

    /// Returns the label of a node.
    pub fn label(&self, node: NodeId) -> String {
        self.world.label(node)
    }

    /// Returns the number of processes that were started on a host.
    pub fn generation(&self, node: NodeId) -> Option<u64> {
        self.world.nodes.get(&node).map(|host| host.generation)
    }

    /// Returns the process of a node that is up.
    pub fn process(&self, node: NodeId) -> Option<&'a HostProcess> {
        self.world.process(node)
    }

    /// Returns the processes of the nodes that are up.
    pub fn processes(&self) -> impl Iterator<Item = (NodeId, &'a HostProcess)> {
        self.world.processes()
    }

    /// Returns true if a forced removal has abandoned a node, which never runs again.
    pub fn is_given_up(&self, node: NodeId) -> bool {
        self.world.nodes.get(&node).is_some_and(|host| host.is_given_up)
    }

    /// Returns true if a node has no process.
    pub fn is_down(&self, node: NodeId) -> bool {
        self.world.is_down(node)
    }

    /// Returns true if a node is up and has lost data that is not restored yet.
    pub fn is_recovering(&self, node: NodeId) -> bool {
        self.world.is_recovering(node)
    }

    /// Returns true if a node is up, has the newest topology, and has nothing to hand over or to
    /// restore.
    pub fn is_settled(&self, node: NodeId) -> bool {
        self.world.is_settled(node)
    }

    /// Returns the client that is waiting for an operation.
    pub fn client(&self, operation: OperationId) -> Option<&'a PendingClient> {
        self.world.clients.open.get(&operation).map(Box::as_ref)
    }
}

/// Membership, elections and topologies.
impl<'a> WorldView<'a> {
    /// Returns the agent of a node that is up.
    pub fn agent(&self, node: NodeId) -> Option<&'a Agent> {
        self.world.agent(node)
    }

    /// Returns the agents of the nodes that are up.
    pub fn agents(&self) -> impl Iterator<Item = (NodeId, &'a Agent)> {
        self.world.agents()
    }

    /// Returns the labels of the ring's members.
    pub fn ring_labels(&self) -> Vec<&'a str> {
        self.world.ring_members().iter().map(|member| &*member.label).collect()
    }

    /// Returns the topology that a node has adopted.
    pub fn topology_at(&self, node: NodeId) -> Option<Arc<Topology>> {
        self.world.topology_at(node)
    }

    /// Returns true if the failure detector of `observer` considers `node` alive.
    pub fn is_believed_alive(&self, observer: NodeId, node: NodeId) -> bool {
        self.world.is_believed_alive(observer, node)
    }

    /// Returns how long all views may take to learn that a node has died or returned.
    pub fn belief_bound(&self) -> Duration {
        truth::belief_bound(self.world)
    }

    /// Returns true if `observer` must know by now that `node` is up (MEM-2).
    pub fn is_well(&self, observer: NodeId, node: NodeId) -> bool {
        truth::is_well(self.world, observer, node)
    }

    /// Returns true if `observer` must know by now that `node` is down (MEM-1).
    pub fn is_gone(&self, observer: NodeId, node: NodeId) -> bool {
        truth::is_gone(self.world, observer, node)
    }

    /// Returns the voters if they must have a leader by now (ELECT-3), or else an empty slice.
    pub fn electing(&self) -> &'a [NodeId] {
        truth::electing(self.world)
    }

    /// Returns the nodes that consider themselves leaders, each with its term.
    pub fn leaders(&self) -> impl Iterator<Item = (NodeId, u64)> {
        truth::leaders(self.world)
    }

    /// Returns the leader with the newest term among those that can propose and are not paused.
    pub fn ready_leader(&self) -> Option<NodeId> {
        self.world.ready_leader()
    }

    /// Returns the current term of a node, or 0 if it is down.
    pub fn term_of(&self, node: NodeId) -> u64 {
        self.world.term_of(node)
    }

    /// Returns the number of terms in which a leader was elected.
    pub fn terms_led(&self) -> u64 {
        self.world.terms_led
    }

    /// Returns true if a node is up but neither votes nor serves, because it has lost synced
    /// records.
    pub fn has_lost_vote(&self, node: NodeId) -> bool {
        self.world.has_lost_vote(node)
    }
}

/// Keys and versions.
impl<'a> WorldView<'a> {
    /// Returns the store of a node that is up.
    pub fn store(&self, node: NodeId) -> Option<&'a Store> {
        self.world.store(node)
    }

    /// Returns the replica of a node that is up and is not recovering lost data.
    pub fn sound_replica(&self, node: NodeId) -> Option<&'a Replica> {
        self.world.sound_replica(node)
    }

    /// Returns the version of `key` on a running node.
    pub fn version_at(&self, node: NodeId, key: &Key) -> Option<Version> {
        self.world.version_at(node, key)
    }

    /// Returns the version of `key` on a running node, and whether it is in the WAL rather than
    /// only staged.
    pub fn held_of(&self, node: NodeId, key: &Key) -> Option<(Version, bool)> {
        self.world.held_of(node, key)
    }

    /// Returns the entry of `key` on a node; `None` if the node cannot read it, or has only staged
    /// it.
    pub fn entry_at(&self, node: NodeId, key: &Key) -> Option<Option<Entry>> {
        self.world.entry_at(node, key)
    }

    /// Returns the version of each key on a node that is up, including tombstones.
    pub fn versions_at(&self, node: NodeId) -> BTreeMap<Key, Version> {
        self.world.versions_at(node)
    }

    /// Returns the newest version of each key on the nodes that are up and not `leaving`, including
    /// tombstones.
    pub fn newest_versions(&self, leaving: &[NodeId]) -> BTreeMap<Key, Version> {
        self.world.newest_versions(leaving)
    }

    /// Returns the newest version that a node has issued or found.
    pub fn newest_version(&self) -> Version {
        self.world.newest
    }

    /// Returns at most `limit` keys after `after` with their newest versions, and true if there are
    /// more.
    pub fn list(&self, after: Option<&Key>, limit: usize) -> (Vec<KeyListing>, bool) {
        self.world.list(after, limit)
    }

    /// Returns true if `node` is gaining `key` according to its own topology, and copying has not
    /// finished.
    pub fn is_new_owner(&self, node: NodeId, key: &Key) -> bool {
        self.world.is_new_owner(node, key)
    }

    /// Returns true if `node` lost a version in a power loss, or will lose it to corruption at its
    /// next start.
    pub fn may_have_lost(&self, node: NodeId, key: &Key, version: Version) -> bool {
        self.acks.may_have_lost(self.world, node, key, version)
    }

    /// Returns true if the put of `version` has failed, so that no replica may hold it.
    pub fn has_failed(&self, version: Version) -> bool {
        self.checkers.values.failed.contains(&version)
    }
}

/// Disks.
impl<'a> WorldView<'a> {
    /// Returns true if a node is up and its WAL has not failed.
    pub fn is_readable(&self, node: NodeId) -> bool {
        self.world.is_readable(node)
    }

    /// Returns the error that stopped a running node's WAL.
    pub fn wal_error(&self, node: NodeId) -> Option<StorageError> {
        self.world.wal_error(node)
    }

    /// Returns the data, the promises and the incarnation that a node would find if its power
    /// failed now. It is slow.
    pub fn after_power_loss(&self, node: NodeId) -> Option<(Store, VoterPromises, u64)> {
        disks::after_power_loss(self.world, node)
    }

    /// Returns true if a node's WAL is fsynced up to `end`, a file and an offset.
    pub fn is_synced(&self, node: NodeId, end: Option<(Arc<str>, u64)>) -> bool {
        disks::is_synced(self.world, node, end)
    }

    /// Returns the incarnation on a node's disk.
    pub fn incarnation_on_disk(&self, node: NodeId) -> Option<u64> {
        disks::incarnation_on_disk(self.world, node)
    }

    /// Returns true if a node is up and has a backup with its present topology.
    pub fn has_current_backup(&self, label: &str) -> bool {
        self.world.has_current_backup(label)
    }

    /// Returns true if some node has started on a corrupt disk without noticing.
    pub fn has_unnoticed_loss(&self) -> bool {
        self.world.has_unnoticed_loss()
    }
}

/// Faults.
impl<'a> WorldView<'a> {
    /// Returns true if no fault is active.
    pub fn faults_are_off(&self) -> bool {
        self.world.faults.are_off()
    }

    /// Returns true if no fault loses or delays anything.
    pub fn faults_delay_nothing(&self) -> bool {
        self.world.faults.delay_nothing()
    }

    /// Returns the faults of one node.
    pub fn faults_of(&self, node: NodeId) -> Vec<Fault> {
        self.world.faults_of(node)
    }

    /// Returns a disk's failure mode, or `None` if it is healthy or fails every fsync.
    pub fn disk_failure(&self, node: NodeId) -> Option<DiskFailure> {
        self.world.faults.disk_failures.get(&node).copied()
    }

    /// Returns true if a record has suffered bit rot during the node's current process.
    pub fn has_rotten_record(&self, node: NodeId) -> bool {
        self.world.faults.rotten.contains(&node)
    }

    /// Returns the last time at which a process started or ended, or the voters changed.
    pub fn last_disruption(&self) -> Time {
        self.world.faults.last_disruption
    }

    /// Returns the end of the last commit or read that began while the disk of a host was slow.
    pub fn slow_until(&self, node: NodeId) -> Option<Time> {
        self.world.nodes.get(&node).map(|host| host.slow_until)
    }

    /// Returns true while I/O that began on a slow disk is running, even if its host is gone.
    pub fn has_slow_commit(&self) -> bool {
        self.world.faults.slow_until > self.now
    }

    /// Returns true if a node's queue has dropped or delayed a request at or after `since`.
    pub fn was_overloaded(&self, node: NodeId, since: Time) -> bool {
        self.world.was_overloaded(node, since)
    }

    /// Returns true if a sprung trap has yet to kill or restart its node.
    pub fn is_trap_pending(&self) -> bool {
        self.world.is_trap_pending()
    }

    /// Returns the time since which the network has been reliable and no slow commit has run;
    /// `None` during a fault.
    pub fn network_sound_since(&self) -> Option<Time> {
        self.world.network_sound_since()
    }

    /// Returns the cut links, as (from, to) pairs.
    pub fn cuts(&self) -> &'a BTreeSet<(NodeId, NodeId)> {
        &self.world.network.cuts
    }

    /// Returns the current latency of messages.
    pub fn latency(&self) -> &'a Latency {
        self.world.network.latency()
    }

    /// Returns the share of messages that are lost, from 0 to 1.
    pub fn loss_rate(&self) -> f64 {
        self.world.network.drop.probability
    }

    /// Returns the fraction of gossip that is corrupted, from 0 to 1.
    pub fn damage_rate(&self) -> f64 {
        self.world.network.corrupt.probability
    }
}

/// Results so far.
impl<'a> WorldView<'a> {
    /// Returns the first violations detected during the run, each with its time.
    pub fn violations(&self) -> &'a [Violation] {
        &self.checkers.violations
    }

    /// Returns the number of messages between nodes.
    pub fn messages_sent(&self) -> u64 {
        self.world.network.counts().sent
    }

    /// Returns how many messages were lost, duplicated and corrupted.
    pub fn message_faults(&self) -> [u64; 3] {
        let network = &self.world.network;
        [network.drop.hits, network.duplicate.hits, network.corrupt.hits]
    }

    /// Returns the number of directory changes undone by power losses.
    pub fn lost_names(&self) -> u64 {
        self.world.faults.lost_names.unwrap_or(0)
    }

    /// Returns the number of messages that were held until their receivers had entered a later
    /// term.
    pub fn released_by_term(&self) -> u64 {
        self.world.faults.released_by_term
    }

    /// Returns the counts of all requests that have reached a queue, by outcome.
    pub fn queue_counts(&self) -> QueueCounts {
        self.world.queue_counts()
    }

    /// Returns the hint counts of all processes, including those that have ended.
    pub fn hint_counts(&self) -> HintCounts {
        self.metrics.hint_counts(self.world)
    }

    /// Returns the number of read repairs.
    pub fn read_repairs(&self) -> u64 {
        self.metrics.read_repairs
    }

    /// Returns the numbers of conflicts, lost writes and stale reads so far.
    pub fn anomalies(&self) -> AnomalyCounts {
        self.acks.anomalies.counts()
    }
}

/// The cluster as a whole.
impl<'a> WorldView<'a> {
    /// Returns the members of the current ring, in the order in which they joined.
    pub fn ring_members(&self) -> &'a [Member] {
        self.world.ring_members()
    }

    /// Returns the labels of the nodes that are down.
    pub fn down_nodes(&self) -> Vec<String> {
        self.world.down_nodes()
    }

    /// Returns the keys whose newest version has a visible value, and the number of copies on each
    /// node.
    pub fn stored_keys(&self) -> StoredKeys {
        self.world.stored_keys()
    }

    /// Returns how many client operations have ended, by outcome.
    pub fn operation_counts(&self) -> OperationCounts {
        self.world.clients.counts()
    }
}
