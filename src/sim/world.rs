//! The simulated world: hosts with their nodes and disks, the network, the waiting clients, and the
//! event queue.
//!
//! The world reports what happens to a [`Sink`](observation::Sink), so it does not depend on
//! checkers or recorders. The [`Hosts`], the [`Network`] and the disks ([`ClusterDir`]) keep their
//! own state and answer their own queries. The methods of [`World`] involve several of them.

pub(crate) mod capacity;
pub mod clients;
pub(crate) mod config;
pub(crate) mod control_plane;
mod ctrl_c;
pub(crate) mod data;
pub mod disk_faults;
mod disk_reads;
pub(crate) mod disks;
pub mod event;
mod event_count;
pub mod faults;
pub mod host;
pub mod hosts;
pub(crate) mod lifecycle;
mod logs;
pub mod network;
mod node_map;
pub mod observation;
mod obstacles;
pub(crate) mod queue;
mod real_disk;
pub(crate) mod transport;
pub(crate) mod trap;
mod work;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use kvsim_core::node::Now;
use kvsim_core::ring::topology::Topology;
use kvsim_core::storage::StorageError;
use kvsim_core::types::rng::{Rng, RngStreams};
use kvsim_core::types::{Duration, NodeId, Time, Version};

use self::clients::PendingClients;
use self::config::TestOptions;
use self::ctrl_c::CtrlCFlag;
use self::disks::ClusterDir;
use self::event::SimEvent;
use self::event_count::EventCount;
use self::faults::Faults;
use self::hosts::Hosts;
use self::network::Network;
use self::queue::EventQueue;
use crate::api::{ClusterConfig, Error, QueueCounts, ReplicaShortage};

/// How far the monotonic clocks are ahead of virtual time. The offset exposes a node that confuses
/// its monotonic clock with its wall clock.
pub(crate) const BOOTED_BEFORE: Duration = Duration::from_secs(1_000);

/// The state of a cluster at one moment.
///
/// # Invariants
/// - `now` never decreases. It moves only when an event runs, on an advance, and when a data
///   directory is opened.
/// - Events run in the order of their times, and in the order of scheduling if the times are equal.
/// - `newest`, `terms_led` and `last_message` never decrease.
/// - A client gets at most one answer: the answer takes it out of `clients`, and a later one is
///   dropped.
/// - All randomness comes from the seed, one stream for each purpose, so a draw for one purpose
///   shifts no other.
#[derive(Debug)]
pub struct World {
    pub(crate) config: ClusterConfig,
    pub(crate) test_options: TestOptions,
    pub(crate) dir: ClusterDir,
    pub(crate) now: Time,
    pub(crate) network: Network,
    pub(crate) hosts: Hosts,
    /// The newest committed topology. A node's own topology may be older.
    pub(crate) topology: Arc<Topology>,
    pub(crate) faults: Faults,
    /// The newest version that a node has issued or found.
    pub(crate) newest: Version,
    /// The newest term in which a leader was ready to propose. It is lowered if the next leader may
    /// have an earlier term, for example after the only voter has lost its log.
    pub(crate) ready_term: u64,
    /// The number of terms in which a leader was elected.
    pub(crate) terms_led: u64,
    /// The nodes that have ever won an election. No other node can lead.
    pub(crate) ever_elected: BTreeSet<NodeId>,
    pub(crate) clients: PendingClients,
    pub(crate) queue: EventQueue<SimEvent>,
    /// Derives a random number generator for each purpose from the seed.
    pub(crate) streams: RngStreams,
    /// The number of the last message that a node has sent.
    pub(crate) last_message: u64,
    /// Counts the requests that have reached a node's request queue, by outcome. Its field `queued`
    /// is not used here, and stays 0.
    queue_counts: QueueCounts,
    /// Draws the service times of requests.
    service_rng: Rng,
    /// Draws the duration of WAL commits.
    disk_rng: Rng,
    /// Draws the nodes of `kill --random`.
    pub(crate) victim_rng: Rng,
    /// The time at which the cluster would [resume](real_disk#time) after a crash of the program.
    pub(crate) horizon: Time,
    /// The reason why that time could not be saved.
    horizon_error: Option<String>,
    /// The newest time and term in the logs, if the cluster was reopened from a data directory.
    /// They go into the nodes' random seeds, so that each session draws different numbers.
    pub(crate) reopened_after: Option<(Time, u64)>,
    /// The flag that Ctrl-C sets.
    pub(crate) ctrl_c: CtrlCFlag,
    pub(crate) events: EventCount,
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
            hosts: Hosts::default(),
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
            victim_rng: streams.stream("victims"),
            horizon: Time(0),
            horizon_error: None,
            reopened_after: None,
            ctrl_c: CtrlCFlag::new(interrupt),
            events: EventCount::default(),
            dir,
            config,
            test_options,
        }
    }

    /// Fails if the user has pressed Ctrl-C. Call it only from work that changes nothing, because a
    /// replay of the session would not stop at the same point.
    pub(crate) fn check_interrupt(&self) -> Result<(), Error> {
        if self.ctrl_c.is_pressed() { Err(StorageError::Interrupted.into()) } else { Ok(()) }
    }

    pub(crate) fn replica_shortage(&self) -> Option<ReplicaShortage> {
        ReplicaShortage::of(self.topology.record().members.len(), self.config.replicas)
    }

    /// Returns true if a node is up and not paused.
    pub(crate) fn is_responsive(&self, id: NodeId) -> bool {
        !self.hosts.is_down(id) && !self.faults.is_paused(id)
    }

    /// Returns true if a node is up, has the newest topology, holds no data outside its ranges, and
    /// is not recovering from data loss.
    pub fn is_settled(&self, id: NodeId) -> bool {
        let Some(process) = self.hosts.process(id) else { return false };
        let replica = process.replica();
        let condition = replica.condition();
        !condition.has_foreign_data
            && !condition.recovering
            && replica.topology().epoch() == self.topology.epoch()
    }

    /// Returns the readings of all clocks of a node.
    pub(crate) fn time_at(&self, node: NodeId) -> Now {
        Now::new(self.monotonic(), self.now_at(node))
    }

    /// Returns the monotonic time, which nodes use to measure durations. Skew does not affect it.
    pub fn monotonic(&self) -> Time {
        self.now + BOOTED_BEFORE
    }

    /// Returns the wall clock of a node: virtual time plus its skew.
    pub fn now_at(&self, node: NodeId) -> Time {
        Time(self.now.0.saturating_add_signed(self.faults.skew(node)))
    }

    pub(crate) fn has_passed(&self, since: Time, bound: Duration) -> bool {
        since + bound <= self.now
    }
}
