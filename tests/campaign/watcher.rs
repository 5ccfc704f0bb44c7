//! The watcher: it sees every node and every message of a simulated cluster, and applies the
//! [`rules`] event by event. Tests and campaigns turn it on with [`Watch::watch`]. It is too slow
//! for the prompt, so it is no part of kvsim.
//!
//! It is the cluster's outside [`Observer`]: it gets each observation, and reads the world through
//! a [`WorldView`]. It changes nothing in the run. The cluster keeps its findings, and
//! [`Cluster::check`] reports them.
//!
//! The modules check the following:
//!
//! - [`observe`], [`messages`]: that the messages of a change are valid frames; they give each
//!   observation to the others.
//! - [`control_plane`]: elections, gossip and topologies.
//! - [`values`], [`durability`], [`moves`]: the versions on replicas.
//! - [`last_copies`]: that no node drops the last copy of a write.
//! - [`overlaps`]: reads and writes at levels below a majority.
//! - [`restarts`]: the rest of the state that a node recovers.
//! - [`availability`]: that operations succeed when they can.
//! - [`votes`], [`peers`], [`changes`]: the precondition of each step of an agent.
//! - [`requests`], [`replies`], [`transfers`], [`hints`]: the precondition of each message to or
//!   from a replica.
//! - [`operations`]: each answer to a client, against the messages before it.
//! - [`convergence`]: that the cluster has recovered by itself, at the end of a campaign's seed.
//!
//! [`losses`] notes what faults excuse, and the [`probes`] count rare situations.
//!
//! Tests: each check gets a planted fault in `watcher/tests.rs`.

mod availability;
mod changes;
mod control_plane;
pub(crate) mod convergence;
mod disks;
mod durability;
mod hints;
mod last_copies;
mod losses;
mod messages;
mod moves;
mod observe;
mod operations;
mod overlaps;
mod peers;
pub mod probes;
mod replies;
mod requests;
mod restarts;
mod rules;
mod transfers;
mod values;
mod votes;

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::protocol::hlc::is_from_future;
use kvsim_core::ring::topology::Topology;
use kvsim_core::types::{Epoch, Key, NodeId, Time, TokenRange, Version, Violation};
use kvsim_sim::api::{CheckReport, MessageKind};
use kvsim_sim::check::rules::membership::{MemberBelief, MembershipChecker};
use kvsim_sim::cluster::Cluster;
use kvsim_sim::cluster::observers::Observer;
use kvsim_sim::cluster::view::WorldView;
use kvsim_sim::world::observation::Observation;

use self::availability::Impairments;
use self::changes::ChangeTraffic;
use self::durability::Confirmations;
use self::hints::HintTraffic;
use self::last_copies::Releases;
use self::observe::EventNotes;
use self::operations::Exchange;
use self::overlaps::Overlaps;
use self::peers::PeerKnowledge;
use self::probes::Probe;
use self::replies::Serving;
use self::requests::FloorHistory;
use self::restarts::Promises;
use self::rules::election::ElectionChecker;
use self::rules::gossip::GossipChecker;
use self::rules::moves::RebalanceChecker;
use self::rules::values::VersionChecker;
use self::transfers::Transfer;
use self::votes::ElectionHistory;

/// The commands of the watcher, as methods of a cluster.
pub trait Watch {
    /// Turns the watcher on or off. It is slow: use it on small clusters. [`Cluster::check`]
    /// reports its findings, also after it was turned off.
    fn watch(&mut self, on: bool);

    /// Returns the first violation that the watcher or the cluster has found as it happened, with
    /// its time.
    fn first_violation(&self) -> Option<&Violation>;

    /// Returns the number of hits of each probe. Probes without a hit are left out, and all are
    /// without the watcher.
    fn probes(&self) -> BTreeMap<Probe, u64>;

    /// Returns the number of requests that replicas were sent, by type, without those of ring
    /// changes and repairs.
    fn replica_requests(&self) -> BTreeMap<MessageKind, u64>;

    /// KV-5: returns the time since which quorum operations must be linearizable, if they leave
    /// older writes aside. Returns [`Time::NEVER`] while a fault suspends that promise, and without
    /// the watcher.
    fn linearizable_since(&self) -> Time;

    /// Returns true if a fault has damaged the log of `node` while the watcher was on, and the node
    /// is not restored yet.
    fn is_damaged(&self, node: NodeId) -> bool;
}

impl Watch for Cluster {
    fn watch(&mut self, on: bool) {
        let watcher: Option<Box<dyn Observer>> =
            if on { Some(Box::new(Watcher::new(&self.world_view()))) } else { None };
        self.rig().replace_observer(watcher);
    }

    fn first_violation(&self) -> Option<&Violation> {
        self.world_view().violations().first()
    }

    fn probes(&self) -> BTreeMap<Probe, u64> {
        watcher_of(self).map(|watcher| watcher.all_probes(&self.world_view())).unwrap_or_default()
    }

    fn replica_requests(&self) -> BTreeMap<MessageKind, u64> {
        watcher_of(self).map(|watcher| watcher.replica_requests.clone()).unwrap_or_default()
    }

    fn linearizable_since(&self) -> Time {
        let Some(watcher) = watcher_of(self) else { return Time::NEVER };
        watcher.linearizable_since(&self.world_view())
    }

    fn is_damaged(&self, node: NodeId) -> bool {
        watcher_of(self).is_some_and(|watcher| watcher.is_damaged(node))
    }
}

fn watcher_of(cluster: &Cluster) -> Option<&Watcher> {
    let observer: &dyn Any = cluster.inspect().observer()?;
    observer.downcast_ref()
}

/// The checkers that need every event, and their memory.
#[derive(Debug, Default)]
struct Watcher {
    /// The violations that the cluster has yet to take.
    findings: Vec<Violation>,
    elections: ElectionChecker,
    memberships: MembershipChecker,
    gossip: GossipChecker,
    moves: RebalanceChecker,
    versions: VersionChecker,
    /// The number of hits of each probe.
    probes: BTreeMap<Probe, u64>,
    /// See [`Watch::replica_requests`].
    replica_requests: BTreeMap<MessageKind, u64>,
    impairments: Impairments,
    election_history: ElectionHistory,
    floor_history: FloorHistory,
    /// The request of the event that is being played, until it is answered.
    serving: Option<Serving>,
    /// The requests of leaders that each running process has yet to answer.
    transfers: BTreeMap<NodeId, Vec<Transfer>>,
    /// The timers of each node that came a microsecond after each other: the time of the last, and
    /// their number.
    timer_bursts: BTreeMap<NodeId, (Time, u32)>,
    /// The last time at which a fault or a command may have taken acknowledged writes.
    last_loss: Time,
    /// The nodes that `--force` has removed. Their hosts stay until their clients have their
    /// answers.
    written_off: BTreeSet<NodeId>,
    releases: Releases,
    overlaps: Overlaps,
    /// The messages of each operation whose client is waiting.
    exchanges: BTreeMap<OperationId, Exchange>,
    /// The requests of the change that each running process has led last.
    change_traffic: BTreeMap<NodeId, ChangeTraffic>,
    /// The hints that each running process has sent.
    hint_traffic: BTreeMap<NodeId, HintTraffic>,
    /// The knowledge of each running process about its peers.
    peers: BTreeMap<NodeId, PeerKnowledge>,
    /// True while the event that is being played is a timer.
    is_timer: bool,
    event: EventNotes,
    /// The highest epoch that each replica has confirmed.
    fenced: BTreeMap<NodeId, Epoch>,
    /// The versions that coordinators have given to writes.
    issued: BTreeSet<(Version, Key)>,
    /// The highest version up to which a clear or a repair has made replicas refuse writes.
    floor: Option<Version>,
    /// The ranges of each of those repairs, by that version.
    promised_ranges: BTreeMap<Version, BTreeSet<TokenRange>>,
    /// The versions of each operation that were refused for that reason, each with the time of its
    /// last refusal.
    overtaken: BTreeMap<OperationId, BTreeMap<Version, Time>>,
    /// The time at which each coordinator has last got a late answer from each replica.
    late_answers: BTreeMap<(NodeId, NodeId), Time>,
    /// The time at which the join of each node was aborted.
    aborted_joins: BTreeMap<NodeId, Time>,
    confirmed: BTreeMap<NodeId, Confirmations>,
    promises: BTreeMap<NodeId, Promises>,
    /// The newest term and epoch that each voter was checked to have accepted.
    accepted: BTreeMap<NodeId, (u64, Epoch)>,
    /// The versions that the ring change under way has to copy.
    to_copy: Vec<moves::VersionToCopy>,
    /// The topology with which each node has last started.
    topologies_at_start: BTreeMap<NodeId, Arc<Topology>>,
    /// The last epoch seen at each node.
    epochs: BTreeMap<NodeId, Epoch>,
    /// The last view checked of each node, with the time of the check and the node's epoch then.
    checked_views: BTreeMap<NodeId, (Time, Option<Epoch>, Vec<MemberBelief>)>,
}

impl Watcher {
    /// Returns a watcher that takes the present state of the world for right.
    fn new(world: &WorldView) -> Watcher {
        let mut watcher = Watcher {
            election_history: ElectionHistory::new(world),
            floor_history: FloorHistory::new(world),
            ..Watcher::default()
        };
        watcher.floor_history.on_cleared(world.topology.record().cleared_before);
        watcher.moves.insert(world.topology.record());
        for &node in world.hosts.ids() {
            watcher.elections.first_term =
                watcher.elections.first_term.max(world.hosts.term_of(node));

            // The watcher has not seen how the node got its present versions.
            let held = world.hosts.versions_at(node);
            let confirmations = watcher.confirmed.entry(node).or_default();
            for (key, version) in &held {
                confirmations.on_held(key, Some(*version));
            }
            // Nor has it seen the node start, so these versions stand for those that its clock has
            // found in the log.
            if let Some(process) = world.hosts.process(node) {
                let followed =
                    held.into_values().filter(|version| !is_from_future(*version, process.started));
                watcher.versions.on_started(node, followed.max().unwrap_or(Version::ZERO));
            }
        }
        watcher.on_faults_changed(world);
        watcher
    }
}

impl Observer for Watcher {
    fn observe(&mut self, world: &WorldView, observation: Observation) -> Vec<Violation> {
        self.on_observation(world, observation);
        std::mem::take(&mut self.findings)
    }

    fn check(&self, world: &WorldView, report: &mut CheckReport) {
        let losses = world.hosts.ids().flat_map(|node| self.losses_of(world, *node));
        let totals = world.hosts.ids().filter_map(|node| hints::check_bytes(world, *node));
        report.violations.extend(
            losses.chain(totals).map(|finding| finding.with_labels(|node| world.hosts.name(node))),
        );
        report.violations.extend(durability::check_losses_are_reported(world));
        report.checked.extend([
            ("watched", self.memberships.beliefs),
            ("watched ELECT-1", self.elections.promises),
            ("watched ELECT-2", self.elections.stale),
            ("watched MEM-5", self.gossip.damaged),
            ("watched KV-2", self.versions.writes),
            ("watched KV-6, KV-9, REP-1", self.versions.merges),
            ("watched MOVE-1", self.moves.writes),
            ("watched MOVE-2", self.moves.copied),
            ("watched MOVE-3", self.moves.dropped),
            ("watched MOVE-4, MOVE-5", self.moves.agreed),
        ]);
    }

    fn has_held(&self, node: NodeId, key: &Key, version: Version) -> bool {
        self.confirmed.get(&node).is_some_and(|confirmations| confirmations.has_held(key, version))
    }
}

#[cfg(test)]
mod tests;
