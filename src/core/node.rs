//! A single node, with no threads, sockets or clock of its own. A runtime feeds it messages and the
//! time, and carries out each [`NodeOutput`]. `kvsim node` does that on real sockets; the simulator
//! runs many nodes in virtual time.
//!
//! A [`Node`] has four parts. Each owns its state, and calls only the parts below it:
//!
//! | part | job |
//! |---|---|
//! | [`Coordinator`] | runs client requests against the replicas of their keys |
//! | [`ControlPlane`] | runs the [`Agent`]: gossip, leader election and ring changes |
//! | [`HintedHandoff`] | delivers the writes that a replica missed |
//! | [`Local`] | this node's [`Replica`], group commit, clock and outbox |
//!
//! [`Node::receive`] dispatches each message to one of them. The parts are mostly wiring:
//! [`protocol`](crate::protocol) decides which replicas to ask, how many replies are enough and
//! which version wins.
//!
//! # Driving a node
//! After [`Node::open`], a runtime repeats three steps:
//!
//! 1. Feed an input: [`Node::request`] for a client, [`Node::receive`] for a message, or
//!    [`Node::on_time`] once [`Node::wake_at`] is reached.
//! 2. If [`Node::begin_commit`] starts a commit of the WAL, complete it with [`Node::commit`], at
//!    once or later.
//! 3. Take the outputs with [`Node::swap_outputs`], and carry them out.
//!
//! # Durability
//! No acknowledgement or vote is sent before its WAL records are committed: written to the file,
//! and fsynced if the sync policy requires it. Votes are always fsynced. The replica only *stages*
//! a write: it applies the write and buffers its record. All writes that are staged while one
//! commit runs share the next commit.
//!
//! # Restart
//! [`Node::open`] rebuilds the data, the [topology](crate::ring::topology) and the node's vote from
//! the WAL. Hints, cached values and requests in flight are lost. If acknowledged writes may be
//! missing too, the replica refuses reads until the leader has *restored* it from other replicas.
//! Each start begins a new *run*, and replies addressed to an earlier run are dropped.
//!
//! A WAL can also be *rolled back*, for example to a backup, which the node itself cannot see. So
//! its messages carry a *claim* of how far the WAL is fsynced. Peers act as
//! [witnesses](crate::protocol::witness): they remember the claims, and *distrust* a node that
//! restarts with less.
//!
//! # Caveats
//! - An [`Envelope`] may be lost, late, duplicated or reordered. A message to the node itself is an
//!   output too, and the runtime delivers it at once.
//! - Disk I/O blocks the caller: at startup, in commits and maintenance, on a cache miss, and in
//!   [`Node::set_sync`].
//!
//! Tests: `src/core/node/tests.rs` runs a few nodes by hand, and `src/core/node/replica/tests.rs`
//! one replica. `tests/integration/cluster/` and the campaigns run nodes in the simulator,
//! `tests/shuttle/` a replica under threads.

mod admin;
pub mod agreed_reads;
mod alone;
mod commit;
mod control_plane;
mod coordinator;
mod hinted_handoff;
mod local;
mod merged_scan;
mod outage;
mod replica;
#[cfg(test)]
mod tests;
mod wall_clock;

pub(crate) use admin::admission;
pub use admin::{
    AdminCommand, Admitted, ClusterView, MemberHealth, Rejection, appointment, joiner,
    missing_voters, removal, vnodes_of_weight,
};
pub use commit::CommitResult;
pub use coordinator::{ClientAnswer, ClientOp, ClientRequest, SWEEP_EVERY};
pub use merged_scan::{MergedScan, hide_cleared, list_page};
pub use outage::{NodeOutage, RestoreWait};
pub use replica::{Durability, Replica, Staged};

use crate::protocol::agent::{
    Agent, AgentEvent, AgentMessage, AgentOptions, AgentOutbox, ChangeId, DurableState,
    DurableWrite,
};
use crate::protocol::election::{HardState, TopologyOrder};
use crate::protocol::envelope::{Body, Envelope, OperationId, RequestId};
use crate::protocol::hints::{HintCounts, HintOptions, HintOutcome, Hints};
use crate::protocol::hlc::{HybridClock, is_from_future};
use crate::protocol::message::{Refusal, Reply, Request};
use crate::protocol::operation::NodeList;
use crate::protocol::ring_change::{Change, RingChange};
use crate::protocol::transaction::{Conclusion, Phase};
use crate::protocol::witness::Witness;
use crate::ring::topology::{Topology, TopologyCache};
use crate::storage::StorageError;
use crate::storage::cache::CacheLimit;
use crate::storage::disk::Disk;
use crate::storage::store::{RecoveredState, Store, StoreOptions};
use crate::storage::wal::SyncPolicy;
use crate::types::rng::Rng;
use crate::types::sync::Arc;
use crate::types::{Duration, Entry, Epoch, Key, Limits, NodeId, RunId, Time, Version};
use admin::Decision;
use commit::Deferred;
use control_plane::ControlPlane;
use coordinator::{Context, Coordinator, Task};
use hinted_handoff::HintedHandoff;
use local::Local;
use std::collections::BTreeSet;

/// The current time at a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Now {
    /// The monotonic clock, for timers and deadlines.
    pub monotonic: Time,
    /// The machine's wall clock, which may jump. Used for new versions and for expiry.
    pub wall: Time,
}

impl Now {
    /// Combines readings of the two clocks.
    pub fn new(monotonic: Time, wall: Time) -> Now {
        Now { monotonic, wall }
    }
}

/// An effect that the runtime must carry out.
#[derive(Debug)]
pub enum NodeOutput {
    /// Deliver this message, immediately if it is addressed to the node itself.
    Send(Box<Envelope>),
    /// Respond to a client. Each request gets exactly one response, no later than its deadline.
    Answer(Box<ClientAnswer>),
    /// Respond to a transaction, or to a request that stayed blocked by another transaction's
    /// [intent](crate::protocol::transaction).
    Conclusion(OperationId, Box<Conclusion>),
    /// Pass this event to traces, metrics and checkers.
    Event(NodeEvent),
}

/// Something that a node has done or noticed.
#[derive(Debug)]
pub enum NodeEvent {
    /// A control plane event.
    Agent(AgentEvent),
    /// A write was assigned a version (its first, or a higher one after a refusal), or an update
    /// proposes this entry. During a ring change, `replicas` covers both rings. Emitted only after
    /// [`Node::observe`].
    Versioned { operation: OperationId, key: Key, entry: Entry, replicas: NodeList },
    /// A request is blocked by a transaction's intent, or by the ballot of an atomic
    /// [update](crate::protocol::operation) of its key.
    Blocked(OperationId),
    /// A transaction or cleanup enters a phase that takes `round_trips`. Emitted only after
    /// [`Node::observe`].
    Phase { operation: OperationId, phase: Phase, round_trips: u8 },
    /// A majority has stored a transaction's committed value. Emitted only after [`Node::observe`].
    Applied(Box<ClientAnswer>),
    /// The replica has adopted a topology.
    Adopted,
    /// An operation continues in this newer epoch.
    Replanned(Epoch),
    /// A hint for `target` was created or has ended. `operation` is the write that has just created
    /// the hint, or `None` for an earlier hint. `end` says how the hint has ended, or is `None` if
    /// it is kept. Emitted only after [`Node::observe`].
    Hint { target: NodeId, key: Key, operation: Option<OperationId>, end: Option<HintOutcome> },
    /// The peer `witness` has detected that this node's WAL lost synced records. The node waits to
    /// be restored.
    RolledBack { witness: NodeId },
    /// The store's maintenance has run; `false` if it failed.
    Maintained(bool),
}

/// A node's startup configuration.
#[derive(Debug)]
pub struct NodeConfig {
    /// The disk that holds the node's WAL, in the directory `name`.
    pub disk: Arc<dyn Disk>,
    pub id: NodeId,
    pub name: Arc<str>,
    /// Distinguishes this node's WAL from another with the same name.
    pub uid: u64,
    pub store: StoreOptions,
    /// The store, if the caller has already opened it with these settings to inspect the WAL.
    pub opened: Option<(Store, RecoveredState)>,
    /// The topology to adopt, unless the WAL has a newer one.
    pub topology: Arc<Topology>,
    /// The member through which the node joins.
    pub contact: Option<NodeId>,
    pub agent: AgentOptions,
    pub hints: HintOptions,
    /// The delay before a read asks additional replicas. `None` disables hedging.
    pub hedge: Option<Duration>,
    /// The highest term in any WAL, if all nodes start together. No vote can be in flight then, so
    /// a node that has lost its vote may safely vote in later terms.
    pub newest_term: Option<u64>,
    /// Set if the operator declares this the only node (`--recover alone`), which a truncated WAL
    /// cannot prove. The node reclaims its vote and its place in the ring.
    pub is_alone: bool,
    /// How far each node's WAL was known to be synced, as saved from [`Node::witness`].
    pub witness: Witness,
    /// The machine's boot id: see [`Replica::begin_boot`].
    pub boot: u128,
    /// Set if the node has never run before. Otherwise its clock must avoid the versions of earlier
    /// runs: see [`HybridClock::restart`].
    pub is_first: bool,
    /// Must be seeded differently on each start, because its first number becomes the [`RunId`].
    pub rng: Rng,
}

/// A cluster node. The [module documentation](self) explains how a runtime drives it.
///
/// # Invariants
/// - Replies and votes are sent only after the commit that they depend on. If that commit fails, a
///   reply becomes a refusal and a vote is dropped.
/// - At most one commit runs at a time.
/// - Every message carries the sender's [`RunId`], which is chosen at random on each start.
/// - The hybrid clock observes the version in a put or a read reply before the node acts on the
///   message.
#[derive(Debug)]
pub struct Node {
    coordinator: Coordinator,
    control: ControlPlane,
    handoff: HintedHandoff,
    local: Local,
    late_answers: u64,
}

/// Startup, and the inputs that drive a node.
impl Node {
    /// Starts or restarts a node from its WAL. Nodes that share `cache` share one copy of each
    /// topology.
    ///
    /// # Errors
    /// Fails if the WAL cannot be read or written. If the disk is too full to record the start, the
    /// node starts read-only instead.
    pub fn open(
        config: NodeConfig,
        now: &Now,
        cache: &mut TopologyCache,
    ) -> Result<(Node, RecoveredState), StorageError> {
        let NodeConfig {
            disk, id, name, uid, store, topology, contact, mut witness, mut rng, ..
        } = config;
        let acks_unsynced = store.wal.sync != SyncPolicy::Always;

        // Replay the WAL.
        let (replica, mut recovered) = match config.opened {
            Some(opened) => Replica::start(id, opened, topology, cache)?,
            None => Replica::open(disk, id, &name, uid, store, topology, cache)?,
        };

        // Find out whether data was lost.
        let startup = Startup {
            name: &name,
            boot: config.boot,
            acks_unsynced,
            is_alone: config.is_alone,
            newest_term: config.newest_term,
        };
        let loss_recorded = startup.check_for_loss(now, &replica, &witness, &mut recovered);
        // The node's own saved position was needed only for that check.
        witness.retain(|node| node != id);
        // If the disk is too full to record the findings, start anyway. A full WAL accepts no more
        // writes, so no vote or acknowledgement can depend on the records that were not written.
        if !matches!(loss_recorded, Err(StorageError::DiskFull { .. })) {
            loss_recorded?;
        }

        // Begin a new run, with a clock that is past every recovered version.
        let topology = replica.topology();
        let run = RunId(rng.next_u64());
        let mut clock = recover_clock(now, id, &topology, &recovered);
        if !config.is_first {
            // The run id is random, so its low bits serve as the salt.
            clock.restart(run.0 as u32);
        }

        // Rejoin gossip and elections with the saved incarnation and vote (the WAL's `ballot`).
        let ballot = HardState::from_wal(recovered.ballot.as_deref());
        let durable = DurableState { ballot, incarnation: recovered.incarnation };
        let random = &mut || rng.next_u64();
        let mut agent =
            Agent::new(id, name, durable, topology, contact, config.agent, now.monotonic, random);
        agent.set_condition(replica.condition());

        let mut node = Node {
            coordinator: Coordinator::new(config.hedge),
            control: ControlPlane::new(agent, witness),
            handoff: HintedHandoff::new(config.hints),
            local: Local::new(now, run, replica, clock, rng),
            late_answers: 0,
        };

        node.update_claim();
        // Clean up the transactions that the WAL shows as unfinished.
        node.coordinator.schedule_sweep(now, &node.local);
        // If the wall clock is far behind a recovered value, that value's TTL would last too long.
        if recovered.newest.is_some_and(|newest| is_from_future(newest, now.wall)) {
            node.local.clock_watch.watch_recovered_values(now, node.local.replica.store());
        }
        Ok((node, recovered))
    }

    /// Starts a client's request. Exactly one [`NodeOutput::Answer`] or [`NodeOutput::Conclusion`]
    /// follows.
    pub fn request(&mut self, now: &Now, operation: OperationId, request: ClientRequest) {
        let (coordinator, mut cx) = self.split(now);
        coordinator.request(&mut cx, operation, request);
    }

    /// Dispatches an incoming message. Ignores messages addressed to other nodes.
    pub fn receive(&mut self, now: &Now, envelope: Box<Envelope>) {
        if envelope.to != self.id() {
            return;
        }

        // Answer a distrusted sender with `RolledBack`, unless its message is a `RolledBack` too.
        // Otherwise two nodes that distrust each other would exchange that message forever.
        let is_distrusted = self.control.distrusts(self.id(), &envelope);
        if is_distrusted && !matches!(envelope.body, Body::RolledBack { .. }) {
            return self.report_rollback(&envelope);
        }
        if self.control.shuns(self.id(), &envelope) {
            return self.turn_away(now, *envelope);
        }

        let Envelope { from, run, wal, future, request_id, body, .. } = *envelope;
        // Remember how far the sender's WAL is synced, to detect a later rollback.
        if !is_distrusted && let Some(claim) = wal {
            self.control.witness.observe(from, run, claim.synced);
        }

        // The clock observes every incoming version, so that a write is newer than anything read
        // before it. `future` is the latest timestamp that the sender has seen far ahead of its own
        // wall clock.
        self.local.watch_clock(now);
        if let Some(time) = future {
            self.local.clock.observe_time(now.wall, time);
        }
        if let Some(version) = body.version() {
            self.local.clock.observe(now.wall, version);
        }

        match body {
            Body::Request(request) => self.serve(now, from, request_id, &request),
            Body::Answer(answer) => self.on_answer(now, from, run, request_id, answer),
            Body::Agent(message) => self.with_agent(now, |agent, now, random, out| {
                agent.on_message(now, from, message, random, out)
            }),
            Body::RolledBack { run } if run == self.local.run() => self.on_rolled_back(now, from),
            // The report is about an earlier run of this node.
            Body::RolledBack { .. } => {}
        }
    }

    /// Passes a request to the replica. Replies immediately, unless the reply depends on a commit.
    fn serve(&mut self, now: &Now, from: NodeId, id: RequestId, request: &Request) {
        // A ring change names the run of this node that has received its data so far. If the node
        // has restarted since, it may have lost that data, and must not accept the rest.
        if matches!(id, RequestId::Change { receiver: Some(run), .. } if run != self.local.run()) {
            return self.local.reply(from, id, Err(Refusal::Restarted));
        }

        let mut staged = self.local.replica.stage(now.wall, request);
        // A `Fence` makes the replica adopt a topology. Its reply reports the newest version that
        // the clock knows, which the node fills in because a replica has no clock.
        if let Ok(Staged { reply: Reply::Fenced { newest, .. }, .. }) = &mut staged {
            *newest = self.local.clock.newest();
        }

        let is_staged = staged.is_ok();
        match staged {
            Ok(Staged { reply, durability: Durability::None }) => {
                self.local.reply(from, id, Ok(reply))
            }
            Ok(Staged { reply, durability }) => {
                self.local.commits.add(durability, Some(Deferred::Reply(from, id, reply)))
            }
            Err(refusal) => self.local.reply(from, id, Err(refusal)),
        }

        if matches!(request, Request::Fence { .. }) {
            // This ignores `is_staged`: the replica learns the topology even if its WAL has failed.
            self.control.on_adopted(now, &mut self.local, &mut self.handoff);
        } else if is_staged {
            self.on_staged(now, id, request);
        }
    }

    /// Updates the agent and the TTL deadlines after the replica has applied a request.
    fn on_staged(&mut self, now: &Now, id: RequestId, request: &Request) {
        match (request, id) {
            // The leader has restored this node, which regains its vote if it had lost it.
            (Request::Restored { .. }, RequestId::Change { change, .. }) => {
                self.with_agent(now, |agent, now, random, out| {
                    agent.on_restored(now, change.term, random, out)
                });
                self.control.report_health(&self.local);
            }
            // The replica may have dropped the last of its data outside its own ranges.
            (Request::Discard { .. }, _) => self.control.report_health(&self.local),
            // An heir has received data outside its own ranges.
            (Request::Absorb { .. }, _) => {
                self.control.report_health(&self.local);
                self.local.clock_watch.watch_new_values(now, request);
            }
            _ => self.local.clock_watch.watch_new_values(now, request),
        }
    }

    /// Passes a reply from `peer_run` of the node `from` to the part that sent the request.
    fn on_answer(
        &mut self,
        now: &Now,
        from: NodeId,
        peer_run: RunId,
        request_id: RequestId,
        answer: Result<Reply, Refusal>,
    ) {
        // Each run numbers its tasks from 0, so a reply to an earlier run could be credited to an
        // unrelated task.
        let is_of_earlier_run = request_id.run().is_some_and(|run| run != self.local.run());
        if is_of_earlier_run {
            self.late_answers += 1;
            return;
        }

        match request_id {
            RequestId::Task { task, attempt, sent, .. } => {
                self.control.on_client_reply(now, from, sent);
                self.handoff.on_late_confirmation(&mut self.local, from, request_id, &answer);
                let (coordinator, mut cx) = self.split(now);
                coordinator.on_reply(&mut cx, from, (task, attempt), sent, answer);
            }
            RequestId::Hint { id, sent, .. } => {
                let membership = self.control.agent().membership();
                let local = &mut self.local;
                let newer_topology =
                    self.handoff.on_reply(now, local, membership, from, (id, sent), answer);
                // The target is in a newer epoch, so the hints must be sent again in that epoch.
                if let Some(topology) = newer_topology {
                    self.adopt(now, &topology);
                    self.handoff.deliver(now, &mut self.local, self.control.agent().membership());
                }
            }
            RequestId::Change { change, id, .. } => self.with_agent(now, |agent, now, _, out| {
                agent.on_answer(now, (from, peer_run), (change, id), answer, out)
            }),
            RequestId::Agent => {}
        }
    }

    /// Tells the distrusted sender of `envelope` that its WAL has lost synced records.
    fn report_rollback(&mut self, envelope: &Envelope) {
        let report = Body::RolledBack { run: envelope.run };
        self.local.send(envelope.from, RequestId::Agent, report);
    }

    /// Handles a message from a removed node, which is only told that it has been removed.
    fn turn_away(&mut self, now: &Now, envelope: Envelope) {
        if let Body::Agent(message) = envelope.body {
            self.with_agent(now, |agent, now, _, out| {
                agent.turn_away(now, envelope.from, message, out)
            });
        }
    }

    /// Stops voting and serving, because `witness` has seen this node's WAL synced beyond its
    /// current end.
    fn on_rolled_back(&mut self, now: &Now, witness: NodeId) {
        self.local.mark_rolled_back();
        self.with_agent(now, |agent, now, _, out| agent.on_rolled_back(now, out));
        self.control.report_health(&self.local);
        self.local.emit(NodeEvent::RolledBack { witness });

        // Running tasks may have counted replies from this node's own replica.
        let (coordinator, mut cx) = self.split(now);
        coordinator.time_out_tasks(&mut cx);
    }

    /// Starts a commit if one is needed and none is running, and returns its durability.
    /// [`Node::commit`] ends it.
    pub fn begin_commit(&mut self) -> Option<Durability> {
        self.local.commits.begin()
    }

    /// Completes the running commit: writes or fsyncs the WAL, then releases the deferred effects.
    /// If the WAL fails, replies become refusals. Returns `None` if no commit is running.
    ///
    /// `clock` is read after the I/O, so that disk latency does not count against the released
    /// messages' timeouts.
    pub fn commit(&mut self, clock: impl FnOnce() -> Now) -> Option<CommitResult> {
        let (durability, mut effects) = self.local.commits.take_running()?;

        // Persist before replying: no acknowledgement leaves until this returns.
        let committed = self.local.replica.commit(durability);
        self.update_claim();
        let now = &clock();

        let mut replies = 0;
        for deferred in effects.drain(..) {
            match deferred {
                Deferred::Reply(to, request_id, reply) => {
                    replies += 1;
                    let answer = match &committed {
                        Ok(()) => Ok(reply),
                        Err(refusal) => Err(refusal.clone()),
                    };
                    self.local.reply(to, request_id, answer);
                }
                Deferred::Agent(write) => self.release_agent_write(now, &write, &committed),
            }
        }
        self.local.commits.finish(now, effects);
        Some(CommitResult { durability, replies, failure: committed.err() })
    }

    /// Lets the agent announce the vote or incarnation in `write`, if the commit's result allows.
    fn release_agent_write(
        &mut self,
        now: &Now,
        write: &DurableWrite,
        committed: &Result<(), Refusal>,
    ) {
        let may_announce = match committed {
            Ok(()) => true,
            // A node with a full disk announces its incarnation anyway, or its peers would declare
            // it dead and stop reading from it. If the next run reuses the incarnation, gossip
            // tells it to pick a higher one. A vote is never sent before it is durable.
            Err(Refusal::ReadOnly) => matches!(write, DurableWrite::Incarnation(_)),
            Err(_) => false,
        };
        if may_announce {
            self.with_agent(now, |agent, now, _, out| agent.on_durable(now, write, out));
        }
    }

    /// Returns the monotonic time at which [`Node::on_time`] is due.
    pub fn wake_at(&self) -> Time {
        let local_at = self.maintenance_at().min(self.local.clock_watch.wake_at());
        self.coordinator
            .wake_at()
            .min(self.control.wake_at())
            .min(self.handoff.wake_at())
            .min(local_at)
    }

    /// Runs the timers that are due.
    pub fn on_time(&mut self, now: &Now) {
        let Node { coordinator, control, handoff, local, .. } = self;
        local.watch_clock(now);
        local.clock_watch.expire_overdue(now, local.replica.store(), &mut local.commits);
        control.on_time(now, local, handoff);
        coordinator.on_time(&mut Context { now, control, handoff, local });
        handoff.on_time(now, local, control.agent().membership());

        if local.commits.maintenance_at() <= now.monotonic {
            local.maintain(now);
            local.update_claim(control.agent().adopted());
            coordinator.schedule_sweep(now, local);
        }
    }

    /// Swaps the node's pending outputs into `outputs`, which should be empty.
    pub fn swap_outputs(&mut self, outputs: &mut Vec<NodeOutput>) {
        self.local.swap_outputs(outputs);
    }

    /// Acts on an operator's command. Only the leader can start a ring change.
    ///
    /// # Errors
    /// A rejected command has no effect on the cluster. After [`Rejection::NotLeader`], ask the
    /// node that it names. After [`Rejection::Electing`] or [`Rejection::ChangeInProgress`], retry
    /// later.
    pub fn administer(&mut self, now: &Now, command: &AdminCommand) -> Result<Admitted, Rejection> {
        let view = ClusterView { agent: self.control.agent() };
        match view.decide(now, &mut self.local, command)? {
            Decision::Start(change) => {
                let id = self.lead(now, change.clone());
                Ok(Admitted::Started(id, change))
            }
            Decision::Appoint(record) => {
                let before = self.appointment_epoch();
                // As for a lone node, the wall clock in microseconds exceeds any term.
                let lost_up_to =
                    TopologyOrder { term: now.wall.0, epoch: self.control.witness.newest_epoch() };
                self.with_agent(now, |agent, now, random, out| {
                    agent.appoint(now, record, lost_up_to, random, out)
                });
                self.control.report_health(&self.local);
                // The election ignores a repeated appointment.
                if self.appointment_epoch() == before {
                    return Err(Rejection::Electing);
                }
                Ok(Admitted::VotersAppointed)
            }
            Decision::GiveUpOn(dead) => {
                self.with_agent(now, |agent, now, _, out| agent.give_up_on(now, &dead, out));
                let nodes = match self.agent().change() {
                    Some((_, change)) => change.given_up().clone(),
                    None => BTreeSet::new(),
                };
                Ok(Admitted::GaveUp { nodes, percent: self.view().percent_done() })
            }
        }
    }

    /// Returns the epoch in which the operator has appointed voters, if any.
    fn appointment_epoch(&self) -> Option<Epoch> {
        self.agent().election().appointment().map(|topology| topology.epoch())
    }

    /// Starts a ring change as the leader.
    fn lead(&mut self, now: &Now, change: Change) -> ChangeId {
        let committed = Arc::clone(self.agent().election().committed());
        let id = self.agent().next_change();
        self.with_agent(now, |agent, now, _, out| {
            agent.lead(now, RingChange::new(committed, change, now), out)
        });
        id
    }

    /// Adopts a committed topology. It reaches the WAL before any reply is sent in the new epoch.
    pub fn adopt(&mut self, now: &Now, topology: &Arc<Topology>) {
        self.control.adopt(now, &mut self.local, &mut self.handoff, topology);
    }

    /// Starts an election at once. If all nodes start together, there is no leader to wait for.
    pub fn hurry(&mut self, now: &Now) {
        self.with_agent(now, |agent, now, _, _| agent.campaign_soon(now));
    }

    /// Tells the other nodes that this one is leaving.
    pub fn leave(&mut self, now: &Now) {
        self.with_agent(now, |agent, now, random, out| agent.leave(now, random, out));
    }

    /// Stops the node, which loses its hints. Returns their final counts.
    pub fn end(mut self) -> HintCounts {
        self.handoff.hints.lose_all();
        self.handoff.hints.counts()
    }

    /// Borrows the coordinator separately from the layers below it.
    fn split<'a>(&'a mut self, now: &'a Now) -> (&'a mut Coordinator, Context<'a>) {
        let Node { coordinator, control, handoff, local, .. } = self;
        (coordinator, Context { now, control, handoff, local })
    }

    /// Calls the agent, and carries out its effects.
    fn with_agent(
        &mut self,
        now: &Now,
        call: impl FnOnce(&mut Agent, Time, &mut dyn FnMut() -> u64, &mut AgentOutbox),
    ) {
        self.control.with_agent(now, &mut self.local, &mut self.handoff, call);
    }

    /// Refreshes the synced position of the WAL that outgoing messages claim.
    fn update_claim(&mut self) {
        self.local.update_claim(self.control.agent().adopted());
    }
}

/// Settings.
impl Node {
    /// Enables the events that only simulation observers need.
    pub fn observe(&mut self) {
        self.local.is_observed = true;
    }

    /// Sets how much work is done at once in transfers, hints, transactions and compaction.
    pub fn set_limits(&mut self, limits: Limits) {
        self.local.replica.set_limits(limits);
        self.control.set_limits(limits);
        self.handoff.hints.window = limits.hint_window;
    }

    /// Fsyncs the WAL and changes the sync policy. `boot` must be the [boot id](NodeConfig::boot)
    /// given at startup.
    ///
    /// # Errors
    /// Fails if the WAL has failed, now or earlier.
    pub fn set_sync(&mut self, policy: SyncPolicy, boot: u128) -> Result<(), StorageError> {
        let result = self.local.replica.set_sync(policy, boot);
        self.update_claim();
        result
    }

    /// Resizes the cache, and returns the number of evicted values.
    pub fn set_cache_entries(&mut self, entries: usize) -> usize {
        self.local.replica.resize_cache(CacheLimit::Entries(entries))
    }

    /// Sets [`NodeConfig::hedge`] for later reads.
    pub fn set_hedge(&mut self, hedge: Option<Duration>) {
        self.coordinator.hedge = hedge;
    }

    /// Makes the node take legal but rare branches at random, like FoundationDB's `BUGGIFY`. It
    /// treats a live replica as dead, closes a nearly empty segment, or fires its election timer
    /// early.
    pub fn set_rare_branches(&mut self, on: bool) {
        self.local.takes_rare_branches = on;
    }

    /// Declares that all nodes read the same clock. Skew then cannot explain a version that is even
    /// slightly in the future: the clock was set back since, and that version must not hide a new
    /// write.
    pub fn share_clock(&mut self) {
        self.local.clock_watch.is_shared = true;
    }
}

/// Inspection, for status reports and checkers.
impl Node {
    pub fn id(&self) -> NodeId {
        self.local.replica.id()
    }

    pub fn run(&self) -> RunId {
        self.local.run()
    }

    pub fn replica(&self) -> &Replica {
        &self.local.replica
    }

    pub fn agent(&self) -> &Agent {
        self.control.agent()
    }

    pub fn hints(&self) -> &Hints {
        &self.handoff.hints
    }

    pub fn hints_mut(&mut self) -> &mut Hints {
        &mut self.handoff.hints
    }

    /// Returns the number of replies that were dropped because they were for an earlier run of this
    /// node.
    pub fn late_answers(&self) -> u64 {
        self.late_answers
    }

    /// Returns the monotonic time of the store's next maintenance.
    pub fn maintenance_at(&self) -> Time {
        self.local.commits.maintenance_at()
    }

    /// Returns the coordinator's running tasks, the oldest first.
    pub fn tasks(&self) -> impl Iterator<Item = &Task> {
        self.coordinator.tasks()
    }

    /// Returns the task that would accept a reply with `request_id`.
    pub fn task_of(&self, request_id: &RequestId) -> Option<&Task> {
        let RequestId::Task { run, task, attempt, .. } = *request_id else { return None };
        if run != self.run() {
            return None;
        }
        self.coordinator.task(task, attempt)
    }

    /// Returns the requests in progress, possibly with duplicates. Cleanup counts as
    /// [`OperationId::BACKGROUND`].
    pub fn operations(&self) -> impl Iterator<Item = OperationId> {
        self.coordinator.operations()
    }

    /// Returns `true` if the client of `operation` is still waiting for a response.
    pub fn owes_answer(&self, operation: OperationId) -> bool {
        self.coordinator.owes_answer(operation)
    }

    /// Returns how far each WAL is known to be synced, including this node's. The runtime may save
    /// it for the next start.
    pub fn witness(&self) -> Witness {
        let mut witness = self.control.witness.clone();
        if let Some(claim) = self.local.claim() {
            witness.observe(self.id(), self.run(), claim.synced);
        }
        witness
    }

    /// Returns `true` if the node would ignore this message's content.
    pub fn ignores(&self, envelope: &Envelope) -> bool {
        let is_gossip = matches!(envelope.body, Body::Agent(AgentMessage::Gossip { .. }));
        self.control.distrusts(self.id(), envelope)
            || (!is_gossip && self.control.shuns(self.id(), envelope))
    }

    /// Returns why this node cannot serve clients, or `None` if it can.
    ///
    /// Only the node's own state counts. Whether enough replicas are up depends on the key and the
    /// consistency level.
    pub fn outage(&self) -> Option<NodeOutage> {
        outage::outage(self.replica(), self.agent())
    }

    /// Returns what the `recovering` nodes wait for, as far as this node knows from gossip.
    pub fn restore_wait(&self, recovering: &[NodeId]) -> RestoreWait {
        outage::restore_wait(self.id(), self.agent(), recovering)
    }

    /// Returns what this node knows about the cluster from gossip and elections.
    pub fn view(&self) -> ClusterView<'_> {
        ClusterView { agent: self.agent() }
    }
}

/// The settings that decide what a starting node does about lost data. See [`NodeConfig`].
struct Startup<'a> {
    name: &'a Arc<str>,
    boot: u128,
    /// Set if the sync policy acknowledges writes before they are fsynced.
    acks_unsynced: bool,
    is_alone: bool,
    newest_term: Option<u64>,
}

impl Startup<'_> {
    /// Records whether the replica has lost data, and replaces a lost vote if that is safe.
    fn check_for_loss(
        &self,
        now: &Now,
        replica: &Replica,
        witness: &Witness,
        recovered: &mut RecoveredState,
    ) -> Result<(), StorageError> {
        // Each check runs even if an earlier one fails, because the node must know what it may have
        // lost even when the disk cannot record it.
        let rollback_checked = replica.check_mark(witness, recovered);
        let boot_checked = replica.begin_boot(self.boot, self.acks_unsynced);
        // A node regains a lost vote when a restore ends. If it crashed after the restore but
        // before it had logged the regained vote, it needs another restore.
        let vote_checked =
            if replica.store().is_ballot_lost() { replica.mark_recovering() } else { Ok(()) };
        rollback_checked?;
        boot_checked?;
        vote_checked?;

        if self.is_alone {
            alone::reclaim_ring(replica, self.name)?;
        }
        // Replacing a lost vote takes a term at least as high as any in which the node has voted. A
        // lone node uses the wall clock in microseconds, which exceeds any term.
        let newest_term = if self.is_alone { Some(now.wall.0) } else { self.newest_term };
        if let Some(term) = newest_term {
            replica.replace_lost_vote(recovered, term)?;
        }
        Ok(())
    }
}

/// Returns a clock that is past every recovered version, and past the version at which all data was
/// last cleared. A new write with a lower version would be hidden.
fn recover_clock(
    now: &Now,
    id: NodeId,
    topology: &Topology,
    recovered: &RecoveredState,
) -> HybridClock {
    let mut clock = HybridClock::new(id);
    clock.observe(now.wall, topology.record().cleared_before);
    clock.observe(now.wall, recovered.newest.unwrap_or(Version::ZERO));
    clock.observe(now.wall, Version { time: recovered.clock, ..Version::ZERO });
    clock
}
