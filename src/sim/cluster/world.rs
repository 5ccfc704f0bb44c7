//! The simulated world: hosts with their nodes and disks, the network, the waiting clients, and the
//! event queue.
//!
//! The world reports what happens to a [`Sink`](observation::Sink), so it does not depend on
//! checkers or recorders. This file holds its state, clocks and common lookups.

pub(super) mod capacity;
pub mod clients;
pub(super) mod config;
pub(super) mod control_plane;
pub(super) mod data;
pub mod disk_faults;
mod disk_reads;
pub(super) mod disks;
pub mod event;
pub(super) mod faults;
pub mod host;
pub(super) mod lifecycle;
mod logs;
pub(super) mod network;
mod node_map;
pub mod observation;
mod obstacles;
pub(super) mod queue;
pub(super) mod transport;
pub(super) mod trap;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kvsim_core::node::{Now, Replica};
use kvsim_core::protocol::agent::Agent;
use kvsim_core::ring::topology::Topology;
use kvsim_core::storage::StorageError;
use kvsim_core::storage::store::Store;
use kvsim_core::types::rng::{Rng, RngStreams};
use kvsim_core::types::{Duration, ErrorCode, NodeId, Time, Version};

use self::clients::PendingClients;
use self::config::{ClusterConfig, TestOptions};
use self::disks::ClusterDir;
use self::event::SimEvent;
use self::faults::Faults;
use self::host::{Host, HostProcess};
use self::network::Network;
use self::node_map::NodeMap;
use self::queue::EventQueue;
use crate::api::recording::Label;
use crate::api::{Absence, Error, QueueCounts};

/// The lead of monotonic clocks over all other clocks. It exposes a node that confuses the two
/// kinds.
pub(crate) const BOOTED_BEFORE: Duration = Duration::from_secs(1_000);

/// The state of a cluster at one moment.
///
/// # Invariants
/// - `now` never decreases. Only a played event, an advance and the opening of a directory move it.
/// - Events are played in the order of their times, and in the order of scheduling if the times are
///   equal.
/// - Every host in `nodes` has an entry in `labels`, and that entry stays when the host is removed.
/// - `newest`, `terms_led` and `last_message` never decrease. `ready_term` does: it goes back when
///   later leaders may have earlier terms, as when the only node has lost its log.
/// - A client gets at most one answer: the answer takes it out of `clients`, and a later one is
///   dropped.
/// - All randomness comes from `streams`, one stream for each purpose, so a draw for one purpose
///   shifts no other.
#[derive(Debug)]
pub(crate) struct World {
    pub(crate) config: ClusterConfig,
    pub(crate) test_options: TestOptions,
    pub(crate) dir: ClusterDir,
    pub(crate) now: Time,
    pub(crate) network: Network,
    pub(crate) nodes: NodeMap<Host>,
    /// The label of every node that ever existed, for the trace.
    pub(crate) labels: NodeMap<Arc<str>>,
    /// The newest committed topology. A node's own topology may be older.
    pub(crate) topology: Arc<Topology>,
    pub(crate) faults: Faults,
    /// The newest version that a node has issued or found.
    pub(crate) newest: Version,
    /// The newest term in which a leader was ready to propose.
    pub(crate) ready_term: u64,
    /// The number of terms in which a leader was elected.
    pub(crate) terms_led: u64,
    /// The nodes that have won any of these. No other node can lead.
    pub(crate) ever_elected: BTreeSet<NodeId>,
    pub(crate) clients: PendingClients,
    pub(crate) queue: EventQueue<SimEvent>,
    pub(crate) streams: RngStreams,
    /// The number of the last message that a node has sent.
    pub(crate) last_message: u64,
    /// The fates of queued requests, without those that are still queued.
    queue_counts: QueueCounts,
    /// Draws the service times of requests.
    service_rng: Rng,
    /// Draws the duration of commits.
    disk_rng: Rng,
    /// Draws the damage that power losses and bit rot do.
    crash_rng: Rng,
    /// The time of the newest clock record in the logs.
    pub(crate) clock_logged: Time,
    /// The newest time and term in the logs, if the cluster was opened from them. They tell its
    /// sessions apart.
    pub(crate) reopened_after: Option<(Time, u64)>,
    /// The flag that Ctrl-C sets.
    pub(crate) interrupt: Arc<AtomicBool>,
}

impl World {
    /// Returns a world without hosts, at time 0.
    pub(crate) fn new(
        config: ClusterConfig,
        test_options: TestOptions,
        dir: ClusterDir,
        interrupt: Arc<AtomicBool>,
    ) -> World {
        let streams = RngStreams::new(config.seed);
        World {
            now: Time(0),
            network: Network::new(config.latency.clone(), &streams),
            nodes: NodeMap::default(),
            labels: NodeMap::default(),
            topology: Arc::new(Topology::empty(config.replicas, config.vnodes)),
            faults: Faults::default(),
            newest: Version::ZERO,
            ready_term: 0,
            terms_led: 0,
            ever_elected: BTreeSet::new(),
            clients: PendingClients::default(),
            queue: EventQueue::new(),
            streams,
            last_message: 0,
            queue_counts: QueueCounts::default(),
            service_rng: streams.stream("service"),
            disk_rng: streams.stream("disk"),
            crash_rng: streams.stream("crash"),
            clock_logged: Time(0),
            reopened_after: None,
            interrupt,
            dir,
            config,
            test_options,
        }
    }

    /// Fails after an interrupt. It is for work that changes nothing, because a replay would not
    /// stop at the same point.
    pub(crate) fn check_interrupt(&self) -> Result<(), Error> {
        if self.interrupt.load(Ordering::Relaxed) {
            Err(StorageError::Interrupted.into())
        } else {
            Ok(())
        }
    }

    /// Returns the labels of all nodes, sorted.
    pub(crate) fn members(&self) -> Vec<String> {
        let mut labels = self.labels_of(self.nodes.keys());
        labels.sort_unstable();
        labels
    }

    pub(crate) fn label(&self, node: NodeId) -> String {
        match self.labels.get(&node) {
            Some(label) => String::from(&**label),
            None => node.0.to_string(),
        }
    }

    pub(crate) fn labels_of<'a>(&self, nodes: impl IntoIterator<Item = &'a NodeId>) -> Vec<String> {
        nodes.into_iter().map(|node| self.label(*node)).collect()
    }

    /// Returns the ids of the hosts that pass `filter`, ascending.
    pub(crate) fn ids_where(&self, filter: impl Fn(NodeId, &Host) -> bool) -> Vec<NodeId> {
        self.nodes.iter().filter(|(id, host)| filter(**id, host)).map(|(id, _)| *id).collect()
    }

    /// Returns the node with exactly this label, or E133.
    pub(crate) fn find(&self, label: &str) -> Result<NodeId, Error> {
        match self.nodes.iter().find(|(_, host)| *host.label == *label) {
            Some((id, _)) => Ok(*id),
            None => Err(Error::UnknownNode { label: label.to_owned(), known: self.members() }),
        }
    }

    /// Like [`World::find`], but returns E136 if the node is down.
    pub(crate) fn find_running(&self, label: &str) -> Result<NodeId, Error> {
        let id = self.find(label)?;
        if self.is_down(id) { Err(Error::NodeDown { label: label.to_owned() }) } else { Ok(id) }
    }

    /// Resolves `--via`. Returns E133 for a node that is unknown or has left, and E136 for one that
    /// does not serve.
    pub(crate) fn find_coordinator(&self, label: &str) -> Result<NodeId, Error> {
        let id = self.find(label)?;
        match self.nodes.get(&id) {
            Some(host) if host.is_retiring => {
                Err(Error::UnknownNode { label: label.into(), known: self.members() })
            }
            Some(host) if host.is_serving() => Ok(id),
            _ => Err(Error::NodeDown { label: label.to_owned() }),
        }
    }

    pub(crate) fn process(&self, id: NodeId) -> Option<&HostProcess> {
        self.nodes.get(&id)?.process.as_ref()
    }

    pub(crate) fn process_mut(&mut self, id: NodeId) -> Option<&mut HostProcess> {
        self.nodes.get_mut(&id)?.process.as_mut()
    }

    /// Returns the processes of the nodes that are up.
    pub(crate) fn processes(&self) -> impl Iterator<Item = (NodeId, &HostProcess)> {
        self.nodes.iter().filter_map(|(id, host)| Some((*id, host.process.as_ref()?)))
    }

    /// Returns the store of a node that is up.
    pub(crate) fn store(&self, id: NodeId) -> Option<&Store> {
        Some(self.process(id)?.replica().store())
    }

    /// Returns the error that has stopped the log of a node that is up.
    pub(crate) fn wal_error(&self, id: NodeId) -> Option<StorageError> {
        self.store(id)?.failure()
    }

    pub(crate) fn is_down(&self, id: NodeId) -> bool {
        self.process(id).is_none()
    }

    /// Returns true if a node is up and not paused.
    pub(crate) fn is_responsive(&self, id: NodeId) -> bool {
        !self.is_down(id) && !self.faults.is_paused(id)
    }

    /// Returns true if a node is up and has lost data that is not restored yet.
    pub(crate) fn is_recovering(&self, id: NodeId) -> bool {
        self.nodes.get(&id).is_some_and(Host::is_recovering)
    }

    /// Returns true if a node is up, has the newest topology, and has nothing to hand over or
    /// restore.
    pub(crate) fn is_settled(&self, id: NodeId) -> bool {
        let Some(replica) = self.process(id).map(|process| process.replica()) else { return false };
        let condition = replica.condition();
        !condition.has_foreign_data
            && !condition.recovering
            && replica.topology().epoch() == self.topology.epoch()
    }

    /// Returns true if a partition separates two nodes in at least one direction.
    pub(crate) fn are_partitioned(&self, one: NodeId, other: NodeId) -> bool {
        self.network.is_cut(one, other) || self.network.is_cut(other, one)
    }

    /// Returns E120 if every node that is up has a full disk. Then no node can take a write or
    /// vote.
    pub(crate) fn check_room(&self) -> Result<(), Error> {
        if self.nodes.values().any(|host| host.process.is_some() && host.full_disk().is_none()) {
            return Ok(());
        }

        // If all nodes are down, a full disk is not the reason why nothing can be written.
        let nodes: Vec<String> = self.processes().map(|(id, _)| self.label(id)).collect();
        if nodes.is_empty() { Ok(()) } else { Err(Error::DiskFull { nodes }) }
    }

    /// Returns the readings of all clocks of a node.
    pub(crate) fn time_at(&self, node: NodeId) -> Now {
        Now::new(self.monotonic(), self.now_at(node))
    }

    /// Returns the monotonic time, which nodes use to measure durations. Skew does not affect it.
    pub(crate) fn monotonic(&self) -> Time {
        self.now + BOOTED_BEFORE
    }

    /// Returns the wall clock of a node: virtual time plus its skew.
    pub(crate) fn now_at(&self, node: NodeId) -> Time {
        Time(self.now.0.saturating_add_signed(self.faults.skew(node)))
    }

    /// Returns the labels of the nodes that are down.
    pub(crate) fn down_nodes(&self) -> Vec<String> {
        self.labels_of(self.nodes.keys().filter(|id| self.is_down(**id)))
    }

    /// Returns the nodes that are up, each with its label.
    pub(crate) fn running(&self) -> impl Iterator<Item = (NodeId, &str, &HostProcess)> {
        self.nodes.iter().filter_map(|(id, host)| Some((*id, &*host.label, host.process.as_ref()?)))
    }

    pub(crate) fn agents(&self) -> impl Iterator<Item = (NodeId, &Agent)> {
        self.running().map(|(id, _, process)| (id, process.agent()))
    }

    pub(crate) fn agent(&self, node: NodeId) -> Option<&Agent> {
        self.process(node).map(HostProcess::agent)
    }

    /// Returns the replica of a node that is up and is not recovering lost data.
    pub(crate) fn sound_replica(&self, node: NodeId) -> Option<&Replica> {
        self.process(node).map(HostProcess::replica).filter(|replica| !replica.is_recovering())
    }

    /// Returns true if a node is up and its log has not failed. The table of a failed log has
    /// entries that are on no disk.
    pub(crate) fn is_readable(&self, node: NodeId) -> bool {
        self.store(node).is_some_and(|store| store.failure().is_none())
    }

    pub(crate) fn has_passed(&self, since: Time, bound: Duration) -> bool {
        since + bound <= self.now
    }

    pub(crate) fn shared_label(&self, node: NodeId) -> Label {
        self.labels.get(&node).cloned().unwrap_or_else(|| self.label(node).into())
    }

    pub(crate) fn shared_labels(&self, nodes: &[NodeId]) -> Vec<Label> {
        nodes.iter().map(|node| self.shared_label(*node)).collect()
    }

    /// Returns the reason why the log of a node takes no writes, if there is one.
    pub(crate) fn wal_absence(&self, id: NodeId) -> Option<Absence> {
        let is_full = self.wal_error(id)?.code() == ErrorCode::DiskFull;
        Some(if is_full { Absence::ReadOnly } else { Absence::Stopped })
    }

    pub(crate) fn has_event_by(&self, time: Time) -> bool {
        self.queue.next_at().is_some_and(|at| at <= time)
    }
}
