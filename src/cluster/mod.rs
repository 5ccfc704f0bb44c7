//! The simulated cluster: every node, the network between them and their disks, in virtual time from one seed.
//!
//! A [`Cluster`] plays events on the machines of a [`Simulation`]. A host is a disk and, while its process is up, a
//! [`Node`](crate::node::Node): the very one that `kvsim node` runs on sockets. Events are messages that arrive, commits that
//! end and timers that ring; each is played at its time, in the order of its scheduling, by one thread. Virtual time moves only
//! inside the methods here, and only as far as they need.
//!
//! A client's request goes to a coordinator: the first replica in preference order whose process is up, or the node
//! the client names. What nodes send travels through the [`Network`]; a commit takes as long as the disk does. What nodes do
//! with each other is their business. Here it is carried out, and observed from outside: for the trace, for the figures, and for
//! the checkers, which look at the machines before and after each step.
//!
//! Caveats: clients sit beside their coordinator, so a request and its answer cost no network. A killed node is
//! silent. All nodes of one process share its machine: no simulated copy protects from the loss of that one disk.

mod ack_history;
mod admin;
mod branch;
mod change;
mod check;
mod checkers;
mod control;
mod damage;
mod data_dir;
mod dry_run;
mod event;
mod event_kinds;
mod explain;
mod faults;
mod host;
mod inspect;
mod interrupt;
mod lifecycle;
mod membership_view;
mod metrics;
mod movement;
mod node_map;
mod observer;
mod operator;
mod ownership;
mod power;
mod probes;
mod recorder;
mod repair;
mod report;
mod requests;
mod serving;
mod settle;
mod shortfall;
mod simulation;
mod succession;
mod transport;
mod workload;

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

pub use admin::{AdminCommand, AdminJob, AdminResult};
pub use branch::{Branch, Fork, Mishap, MishapKind, RequestName};
pub use change::stage_name;
pub use dry_run::transfers;
pub use event_kinds::EVENT_KINDS;
pub use faults::{Trap, TrapEffect};
pub use inspect::{StoredKeys, down_note};
pub use interrupt::ReplayPoint;
pub use movement::MoveTracker;
pub use probes::Probe;
pub use recorder::{figures_event, network_event, view_of};
pub use report::*;
pub use requests::MAX_IN_FLIGHT;
pub use simulation::Simulation;
pub use workload::MAX_CLIENTS;

pub use crate::protocol::envelope::OperationId;

use crate::error::Error;
use crate::node::NodeOutput;
use crate::protocol::agent::AgentOptions;
use crate::protocol::hints::HintOptions;
use crate::sim::latency::Latency;
use crate::sim::network::Network;
use crate::sim::queue::EventQueue;
use crate::sim::trace::{Trace, TraceEvent};
use crate::storage::directory::LockedDir;
use crate::storage::disk::Disk;
use crate::storage::log::SyncPolicy;
use crate::topology::Topology;
use crate::types::rng::{Rng, RngStreams};
use crate::types::{DEFAULT_MAX_VALUE, Level, Levels, Limits, NodeId, Time, Version};
use change::ChangeLog;
use checkers::Checkers;
use data_dir::ClusterDir;
use event::SimEvent;
use faults::Faults;
use interrupt::InterruptState;
use node_map::NodeMap;
use recorder::Recorder;
use requests::PendingClients;
use transport::{CommitDelays, RequestDelays};
use workload::WorkloadState;

/// Who takes the version of what clears all data. No node has this number.
const OPERATOR: NodeId = NodeId(u32::MAX);

/// How a cluster is made. Flags of the command line, with its defaults.
#[derive(Clone, Debug)]
pub struct ClusterConfig {
    /// Copies of each key, 1 to `MAX_COPIES`.
    pub copies: u8,
    /// Tokens of a node of weight 1.
    pub vnodes: u16,
    /// Nodes of a new cluster, `node1` and so on, 0 to `MAX_NODES`; one that is recovered keeps its own. 0 unless said
    /// otherwise (the command line says 3).
    pub nodes: usize,
    /// Values in each node's cache.
    pub cache_entries: usize,
    /// When logs are synced.
    pub sync: SyncPolicy,
    /// The levels of requests that name none.
    pub levels: Levels,
    /// Time an operation has.
    pub timeout: Time,
    /// From which all randomness comes.
    pub seed: u64,
    /// The largest value, in bytes.
    pub max_value: usize,
    /// At how many bytes a log's segment is closed.
    pub segment_bytes: u32,
    /// Shards of each node's table, a power of two. One thread needs no more than one; but a page of keys costs as much as
    /// the shard that it is from, so ring changes of many keys want them small.
    pub table_shards: usize,
    /// Keep the good prefix of a damaged log (`--recover prefix`).
    pub recover_prefix: bool,
    /// How long a message takes from node to node.
    pub latency: Latency,
    /// How hints are kept for replicas out of reach.
    pub hints: HintOptions,
    /// How patient each node's gossip, failure detector and elections are.
    pub agents: AgentOptions,
    /// Sizes of pages, windows and steps.
    pub limits: Limits,
    /// Whether nodes [take rare branches](crate::node::Node::set_rare_branches) on purpose.
    pub rare_branches: bool,
    /// True if coordinators [ask all replicas, once](crate::node::Node::set_asks_all_once).
    pub asks_all_once: bool,
}

impl Default for ClusterConfig {
    fn default() -> ClusterConfig {
        ClusterConfig {
            copies: 3,
            vnodes: 128,
            nodes: 0,
            cache_entries: 1_000,
            sync: SyncPolicy::Interval,
            levels: Levels::both(Level::Quorum),
            timeout: Time::SECOND,
            seed: 1,
            max_value: DEFAULT_MAX_VALUE,
            segment_bytes: SEGMENT_BYTES,
            table_shards: 64,
            recover_prefix: false,
            latency: Latency::NETWORK,
            hints: HintOptions::default(),
            agents: AgentOptions::default(),
            limits: Limits::DEFAULT,
            rare_branches: false,
            asks_all_once: false,
        }
    }
}

/// A segment is closed at 64 MiB.
const SEGMENT_BYTES: u32 = 64 << 20;

/// Where the nodes' files are.
#[derive(Clone, Debug)]
pub enum Backing {
    /// In memory: nothing outlives the cluster.
    Memory,
    /// On this disk, which is recovered from and may outlive the cluster: images, and disks with faults.
    Disk(Arc<dyn Disk>),
    /// Real files in this directory, which is recovered from.
    Directory {
        /// The directory.
        locked: LockedDir,
        /// `--replicas` if the user gave it: E140 when the directory says otherwise.
        copies: Option<u8>,
        /// `--vnodes` if the user gave it: E140 when the directory says otherwise.
        vnodes: Option<u16>,
    },
}

/// What a single request may say for itself.
#[derive(Clone, Debug, Default)]
pub struct RequestOptions {
    /// Instead of the cluster's level.
    pub level: Option<Level>,
    /// The coordinator's label, instead of the first replica that is up.
    pub via: Option<String>,
    /// For puts: how long the value is visible.
    pub ttl: Option<Time>,
}

/// The simulated cluster. Virtual time moves only inside its methods.
///
/// ```
/// use kvsim::cluster::{Backing, Cluster, ClusterConfig, RequestOptions};
///
/// let config = ClusterConfig { nodes: 3, seed: 7, ..ClusterConfig::default() };
/// let (mut cluster, _) = Cluster::open(config, Backing::Memory)?;
/// let usual = RequestOptions::default();
/// cluster.put(b"apple", b"red", &usual)?;
///
/// // One of three copies is out of reach: a quorum goes on, and knows it all.
/// cluster.kill("node2")?;
/// assert_eq!(cluster.get(b"apple", &usual)?.value.as_deref(), Some(&b"red"[..]));
/// cluster.restart("node2")?;
///
/// cluster.add_node("node4", 1.0)?;
/// assert!(cluster.check().violations.is_empty());
/// # Ok::<(), kvsim::error::Error>(())
/// ```
#[derive(Debug)]
pub struct Cluster {
    simulation: Simulation,
    checkers: Checkers,
    streams: RngStreams,
    queue: EventQueue<SimEvent>,
    commits: CommitDelays,
    delays: Option<Box<RequestDelays>>,
    trace: Trace,
    recorder: Option<Box<Recorder>>,
    branch: Option<Box<Branch>>,
    /// What of an unsynced tail a power loss leaves.
    crash: Rng,
    changes: ChangeLog,
    /// What passes of repair have done since the cluster was opened.
    repairs: RepairCounts,
    clients: PendingClients,
    workload: WorkloadState,
    /// The newest time that the logs hold a clock record of.
    clock_noted: Time,
    stop: InterruptState,
    /// How often a node has done something with its disk.
    disk_work: u64,
    /// What nodes want done, when it is empty: a queue to be used again.
    outputs: Vec<NodeOutput>,
    /// How often a replica has refused a request.
    refusals: u64,
}

impl Deref for Cluster {
    type Target = Simulation;

    fn deref(&self) -> &Simulation {
        &self.simulation
    }
}

impl Cluster {
    /// Opens a cluster. `OpenReport` says what was there: nothing (a new cluster, of as many nodes as the configuration
    /// says), or what was recovered.
    pub fn open(config: ClusterConfig, backing: Backing) -> Result<(Cluster, OpenReport), Error> {
        let (home, config, labels) = ClusterDir::open(config, backing)?;
        let mut opened = OpenReport { is_new: home.is_new(), ..OpenReport::default() };
        let mut cluster = Cluster::without_nodes(home, config);
        if opened.is_new {
            cluster.found()?;
        } else {
            cluster.recover(&labels, &mut opened)?;
        }
        Ok((cluster, opened))
    }

    fn without_nodes(home: ClusterDir, config: ClusterConfig) -> Cluster {
        let streams = RngStreams::new(config.seed);
        Cluster {
            queue: EventQueue::new(),
            commits: CommitDelays::new(config.sync, streams.stream("disk")),
            delays: None,
            trace: Trace::default(),
            recorder: None,
            branch: None,
            crash: streams.stream("crash"),
            changes: ChangeLog::default(),
            clients: PendingClients::default(),
            workload: WorkloadState::default(),
            clock_noted: Time(0),
            stop: InterruptState::default(),
            repairs: RepairCounts::default(),
            disk_work: 0,
            outputs: Vec::new(),
            refusals: 0,
            checkers: Checkers::default(),
            simulation: Simulation {
                now: Time(0),
                network: Network::new(config.latency.clone(), &streams),
                nodes: NodeMap::default(),
                labels: BTreeMap::new(),
                had_incarnations: BTreeMap::new(),
                topology: Arc::new(Topology::empty(config.copies, config.vnodes)),
                faults: Faults::default(),
                newest: Version::ZERO,
                is_served: false,
                dir: home,
                config,
            },
            streams,
        }
    }

    /// Sets the levels of requests that name none.
    pub fn set_levels(&mut self, levels: Levels) {
        self.simulation.config.levels = levels;
    }

    /// The hash of every event so far: equal for equal (seed, image, commands).
    pub fn event_hash(&self) -> u64 {
        self.trace.hash()
    }

    /// From here on neither events nor latencies are kept for people, only the hash and counts. For campaigns: a little faster.
    pub fn keep_only_counts(&mut self) {
        self.trace.keep_only_hash();
        self.clients.metrics.forgets_latencies = true;
    }

    /// Plays the next event; false when nothing is in flight.
    pub fn step(&mut self) -> bool {
        self.record(Recorder::before_event);
        let Some((at, event)) = self.queue.pop() else { return false };
        self.simulation.now = self.simulation.now.max(at);
        self.next_moment();
        self.describe_moment(|simulation| simulation.describe_event(&event));
        self.play(event);
        self.record(Recorder::after_event);
        true
    }

    /// Moves virtual time on by `duration`, playing what falls due; less far when interrupted.
    pub fn advance(&mut self, duration: Time) {
        self.advance_with_progress(duration, |_| {});
    }

    /// As [`Cluster::advance`], and calls `progress` with the virtual time after each event.
    pub fn advance_with_progress(&mut self, duration: Time, mut progress: impl FnMut(Time)) {
        let until = self.stop.bound(self.simulation.now.plus(duration));
        while self.queue.next_at().is_some_and(|at| at <= until) {
            if self.is_interrupted() {
                return self.note_clock();
            }
            self.step();
            progress(self.simulation.now);
        }
        self.advance_part(until);
        self.note_clock();
    }

    /// Plays a part of an [`advance`](Cluster::advance), which cannot be interrupted. Any number of parts and then
    /// `advance(Time(0))` have the same event hash as one `advance`.
    pub fn advance_part(&mut self, until: Time) {
        while self.queue.next_at().is_some_and(|at| at <= until) {
            self.step();
        }
        self.record(Recorder::before_event);
        self.simulation.now = until;
    }

    /// From here on `flag`, once it is set, stops [`advance`](Cluster::advance) and the wait for a ring change at the
    /// next event. The state is as sound as after any event: only how far time has come depends on the moment.
    pub fn set_interrupt(&mut self, flag: Arc<AtomicBool>) {
        self.stop.heed(flag);
    }

    /// Whether the command that runs is to stop: somebody wants it to, or it did so when it was executed before.
    pub fn is_interrupted(&self) -> bool {
        self.stop.look(self.simulation.now)
    }

    /// Another command begins. `planned` is where it stops if it is executed again.
    pub fn begin_command(&mut self, planned: Option<ReplayPoint>) {
        self.stop.begin(planned);
        self.record(Recorder::between_commands);
    }

    /// At which of its looks the command that ran last was told to stop, and how often it has looked.
    pub fn stopped(&self) -> (Option<u64>, u64) {
        self.stop.stopped()
    }

    /// Plays an event that falls due; what is for a process that stands still waits there.
    fn play(&mut self, event: SimEvent) {
        if self.is_lost_to_cuts(&event) {
            return;
        }
        match self.has_to_wait(&event) {
            true => self.keep_waiting(event),
            false => self.play_now(event),
        }
    }

    fn play_now(&mut self, event: SimEvent) {
        let watched = event.node().filter(|_| self.checkers.observer.is_some());
        let watched = watched.map(|node| (node, self.simulation.involves_agent(&event)));
        match event {
            SimEvent::Arrive { envelope, is_damaged, number } => self.arrive(envelope, is_damaged, number),
            SimEvent::Committed { node, life } => self.on_committed(node, life),
            SimEvent::Timer { node, life } => self.on_timer(node, life),
            SimEvent::ScheduledKill { node } => self.on_doomed(node),
            SimEvent::Crash { node, power_loss, down_for } => self.on_crash(node, power_loss, down_for),
            SimEvent::Reboot { node } => self.on_reboot(node),
            SimEvent::ClientTimeout(id) => self.on_orphaned(id),
            SimEvent::ClientRequest { operation, .. } => self.on_asked(operation),
            SimEvent::ClientTurn => {
                self.record(|recorder, _| recorder.is_client_turn = true);
                self.with_branch(|branch, _| branch.is_client_turn = true);
                self.on_client_turn();
                self.with_branch(|branch, _| branch.is_client_turn = false);
                self.record(|recorder, _| recorder.is_client_turn = false);
            }
        }
        if let Some((node, is_agents)) = watched {
            self.checkers.after_event(&self.simulation, node, is_agents);
        }
    }

    fn note(&mut self, event: TraceEvent) {
        self.record(|recorder, simulation| recorder.on_trace(simulation, &event));
        self.trace.record(event);
    }
}
