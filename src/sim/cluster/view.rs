//! Read access to the simulated world for code outside this crate, such as the checkers of the
//! fault campaigns. Codes such as MEM-2 name the invariants of `kvsim guide testing`.
//!
//! Caveat: stores and replicas lock internally, so even their mutating methods take `&self`. A
//! checker must not call those methods. Only the tests of a checker do, to plant faults.

use std::ops::Deref;
use std::sync::Arc;

use kvsim_core::protocol::envelope::{Body, OperationId};
use kvsim_core::protocol::hints::HintCounts;
use kvsim_core::ring::topology::Topology;
use kvsim_core::storage::store::Store;
use kvsim_core::types::{Duration, Key, NodeId, Time, Version, Violation};

use super::{ClusterConfig, TestOptions};
use crate::api::{AnomalyCounts, OperationCounts};
use crate::check::ack_history::AckHistory;
use crate::check::rules::election::VoterPromises;
use crate::check::{Checkers, disks, truth};
use crate::record::metrics::Metrics;
use crate::world::World;
use crate::world::clients::PendingClient;
use crate::world::event::SimEvent;
use crate::world::faults::Faults;
use crate::world::hosts::Hosts;
use crate::world::network::Network;

/// A read-only view of the world, and of what the cluster's own checkers know. It shows more than
/// any node sees. It dereferences to the [`World`], for the queries that involve several parts.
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
    /// The hosts, and the nodes that run on them.
    pub hosts: &'a Hosts,
    /// The network, with the faults that affect all nodes.
    pub network: &'a Network,
    /// The faults of single nodes.
    pub faults: &'a Faults,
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
        let World { now, config, test_options, topology, hosts, network, faults, .. } = world;
        WorldView {
            now: *now,
            config,
            test_options,
            topology,
            hosts,
            network,
            faults,
            acks: &checkers.acks,
            world,
            checkers,
            metrics,
        }
    }
}

impl Deref for WorldView<'_> {
    type Target = World;

    fn deref(&self) -> &World {
        self.world
    }
}

/// Clocks.
impl<'a> WorldView<'a> {
    /// Returns true if `bound` has elapsed since `since`.
    pub fn has_passed(&self, since: Time, bound: Duration) -> bool {
        since + bound <= self.now
    }

    /// Returns lower and upper bounds on the clock offsets since `start`, in microseconds.
    pub fn skew_since(&self, start: Time) -> (i64, i64) {
        let faults = self.faults;
        if faults.clocks_right_since() <= start {
            return (0, 0);
        }
        (faults.lowest_skew, faults.highest_skew)
    }

    /// Returns the time after which clock skew no longer affects the order of versions.
    pub fn versions_right_since(&self) -> Time {
        self.checkers.versions_right_since(self.world)
    }
}

/// Hosts, and the nodes that run on them.
impl<'a> WorldView<'a> {
    /// Returns every node that ever existed.
    pub fn all_nodes_ever(&self) -> impl Iterator<Item = NodeId> {
        self.hosts.names().keys().copied()
    }

    /// Returns the number of processes that were started on a host.
    pub fn generation(&self, node: NodeId) -> Option<u64> {
        self.hosts.get(node).map(|host| host.generation)
    }

    /// Returns true if a forced removal has abandoned a node, which never runs again.
    pub fn is_given_up(&self, node: NodeId) -> bool {
        self.hosts.get(node).is_some_and(|host| host.is_given_up)
    }

    /// Returns the client that is waiting for an operation.
    pub fn client(&self, operation: OperationId) -> Option<&'a PendingClient> {
        self.world.clients.open.get(&operation).map(Box::as_ref)
    }
}

/// Membership, elections and topologies.
impl<'a> WorldView<'a> {
    /// Returns the names of the ring's members.
    pub fn ring_names(&self) -> Vec<&'a str> {
        self.world.ring_members().iter().map(|member| &*member.name).collect()
    }

    /// Returns how long gossip may take to tell every node that a node has died or returned.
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

    /// Returns true if `node` is out of the ring and knows it, so that it no longer gossips.
    pub fn has_heard_of_its_removal(&self, node: NodeId) -> bool {
        truth::has_heard_of_its_removal(self.world, node)
    }

    /// Returns the voters if they must have a leader by now (ELECT-3), or else an empty slice.
    pub fn electing(&self) -> &'a [NodeId] {
        truth::electing(self.world)
    }

    /// Returns the nodes that consider themselves leaders, each with its term.
    pub fn leaders(&self) -> impl Iterator<Item = (NodeId, u64)> {
        truth::leaders(self.world)
    }

    /// Returns the number of terms in which a leader was elected.
    pub fn terms_led(&self) -> u64 {
        self.world.terms_led
    }
}

/// Keys and versions.
impl<'a> WorldView<'a> {
    /// Returns the newest version that a node has issued or found.
    pub fn newest_version(&self) -> Version {
        self.world.newest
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
    /// Returns the data, the election state and the gossip incarnation that a node would recover if
    /// its power failed now, or `None` if it could not start. This method is slow.
    pub fn after_power_loss(&self, node: NodeId) -> Option<(Store, VoterPromises, u64)> {
        disks::after_power_loss(self.world, node)
    }

    /// Returns the data that a node would find if it started now with `--recover prefix`, or `None`
    /// if it could not start. This method is slow.
    pub fn after_prefix_recovery(&self, node: NodeId) -> Option<Store> {
        let mut options = self.world.store_options();
        options.wal.recover_prefix = true;
        self.world.dir.after_restart(&self.hosts.name(node), options)
    }

    /// Returns true if a node's WAL is fsynced up to `end`, a file and an offset. Returns false if
    /// `end` is `None`.
    pub fn is_synced(&self, node: NodeId, end: Option<(Arc<str>, u64)>) -> bool {
        disks::is_synced(self.world, node, end)
    }

    /// Returns the incarnation on a node's disk.
    pub fn incarnation_on_disk(&self, node: NodeId) -> Option<u64> {
        disks::incarnation_on_disk(self.world, node)
    }
}

/// Faults.
impl<'a> WorldView<'a> {
    /// Returns the end of the last WAL commit or read that began while the disk of a host was slow.
    pub fn slow_until(&self, node: NodeId) -> Option<Time> {
        self.hosts.get(node).map(|host| host.slow_until)
    }

    /// Returns true while I/O that began on a slow disk is running, even if its host is gone.
    pub fn has_slow_commit(&self) -> bool {
        self.faults.slow_until > self.now
    }

    /// Returns true while a request is on its way. One that was sent during a fault may take long.
    pub fn has_request_in_flight(&self) -> bool {
        self.world.queue.iter().any(|event| match event {
            SimEvent::Arrive { envelope, .. } => matches!(envelope.body, Body::Request(_)),
            _ => false,
        })
    }

    /// Returns true while a node has yet to serve a request that had reached it by `time`.
    pub fn has_backlog_from(&self, time: Time) -> bool {
        self.world.hosts.values().any(|host| host.queue.has_request_from(time))
    }

    /// Returns true if a trap, a fault that strikes at a chosen event, has been triggered and has
    /// yet to kill or restart its node.
    pub fn is_trap_pending(&self) -> bool {
        self.world
            .queue
            .iter()
            .any(|event| matches!(event, SimEvent::Crash { .. } | SimEvent::Reboot { .. }))
    }
}

/// Results so far.
impl<'a> WorldView<'a> {
    /// Returns the first violations detected during the run, each with its time.
    pub fn violations(&self) -> &'a [Violation] {
        &self.checkers.violations
    }

    /// Returns the number of changes to directories, such as a new file name, that power losses
    /// have undone.
    pub fn lost_names(&self) -> u64 {
        self.world.dir.lost_names()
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

    /// Returns how many client operations have ended, by outcome.
    pub fn operation_counts(&self) -> OperationCounts {
        self.world.clients.counts()
    }
}
