//! One node, without threads, sockets or a clock. `kvsim node` runs it on sockets, and the simulated cluster runs many
//! in virtual time.
//!
//! A [`Node`] connects a [`Replica`], the control plane's [`Agent`], the operations that it coordinates, and its hints.
//! The runtime passes it messages and the time, and carries out each [`NodeOutput`]. Code belongs here if it connects
//! these parts to each other or to storage. Decisions belong in [`protocol`](crate::protocol): whom to ask, how many
//! answers are enough, which version wins.
//!
//! # Durability
//! No message leaves before the log records that it depends on are committed, as the sync policy defines it. The
//! runtime starts a commit whenever [`Node::begin_commit`] asks for one, and ends it with [`Node::commit`]. Everything
//! staged in between shares the next commit.
//!
//! # Caveats
//! - An [`Envelope`] may be lost, late, duplicated or reordered. A message to the node itself is an output too, and the
//!   runtime delivers it at once.
//! - Only [`Node::open`], [`Node::commit`] and maintenance wait for the disk.
//!
//! Tests: `src/core/node/tests.rs` runs a few nodes by hand, and `src/core/node/replica/tests.rs` one replica.
//! `tests/integration/cluster/` and the campaigns run nodes in the simulator, `tests/shuttle/` a replica under
//! threads.

mod admin;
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

use std::collections::BTreeSet;

pub(crate) use admin::admission;
pub use admin::{
    AdminCommand, Admitted, MemberHealth, Rejection, appointment, joiner, missing_voters, removal, vnodes_of_weight,
};
pub use commit::CommitResult;
pub use control_plane::MAX_LINGER;
pub use coordinator::{ClientAnswer, ClientOp, ClientRequest, SWEEP_EVERY};
pub use merged_scan::{MergedScan, hide_cleared, list_page};
pub use outage::{NodeOutage, RestoreWait};
pub use replica::{Durability, Replica, Staged};

use crate::protocol::agent::{
    Agent, AgentEvent, AgentMessage, AgentOptions, AgentOutbox, ChangeId, DurableState, DurableWrite,
};
use crate::protocol::election::HardState;
use crate::protocol::envelope::{Body, Envelope, OperationId, RequestId};
use crate::protocol::hints::{HintCounts, HintOptions, HintOutcome, Hints};
use crate::protocol::hlc::{HybridClock, is_from_future};
use crate::protocol::message::{Refusal, Reply, Request};
use crate::protocol::operation::NodeList;
use crate::protocol::resends::ResendOptions;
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
use admin::{ClusterView, Decision};
use commit::Deferred;
use control_plane::ControlPlane;
use coordinator::{Context, Coordinator, Task};
use hinted_handoff::HintedHandoff;
use local::Local;

/// The current time at a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Now {
    /// The monotonic clock, for timers and deadlines.
    pub monotonic: Time,
    /// The machine's wall clock, which may jump. It is the clock for new versions and for expiry.
    pub wall: Time,
}

impl Now {
    /// Returns the readings of both clocks.
    pub fn new(monotonic: Time, wall: Time) -> Now {
        Now { monotonic, wall }
    }
}

/// An effect that the runtime must carry out.
#[derive(Debug)]
pub enum NodeOutput {
    /// Deliver this message; at once if it is to the node itself.
    Send(Box<Envelope>),
    /// Answer a client. Each request gets one answer, at its deadline at the latest.
    Answer(Box<ClientAnswer>),
    /// Answer the client of a transaction, or of a request that could not get past an intent.
    Conclusion(OperationId, Box<Conclusion>),
    /// Pass this event to traces, metrics and checkers.
    Event(NodeEvent),
}

/// Something that a node has done or noticed.
#[derive(Debug)]
pub enum NodeEvent {
    /// An event of the control plane.
    Agent(AgentEvent),
    /// A client's write has taken a version: its first, or a higher one after replicas refused it. Or an update proposes
    /// this entry. During a ring change `replicas` has the replicas of both rings.
    /// Emitted only after [`Node::observe`].
    Versioned { operation: OperationId, key: Key, entry: Entry, replicas: NodeList },
    /// A request has met an intent or a ballot. It waits for work that it shares with other requests.
    Blocked(OperationId),
    /// A transaction or a clean-up begins steps that take so many round trips.
    /// Emitted only after [`Node::observe`].
    Phase { operation: OperationId, phase: Phase, round_trips: u8 },
    /// A majority has stored a value that a transaction has committed. Emitted only after [`Node::observe`].
    Applied(Box<ClientAnswer>),
    /// The replica has adopted a topology.
    Adopted,
    /// An operation continues in this newer epoch.
    Replanned(Epoch),
    /// `operation` has left a hint for `target`; or, without an operation, an earlier hint has ended. `end` is `None`
    /// if the hint is kept. Emitted only after [`Node::observe`].
    Hint { target: NodeId, key: Key, operation: Option<OperationId>, end: Option<HintOutcome> },
    /// The node `witness` has shown that this node's log lost synced records. The node waits to be restored.
    RolledBack { witness: NodeId },
    /// The store's maintenance has run; `false` if it failed.
    Maintained(bool),
}

/// The settings with which a node starts.
#[derive(Debug)]
pub struct NodeConfig {
    /// The disk that has the node's log, in the directory `label`.
    pub disk: Arc<dyn Disk>,
    pub id: NodeId,
    pub label: Arc<str>,
    /// Distinguishes the node's log from another with the same label.
    pub uid: u64,
    pub store: StoreOptions,
    /// The store, if the caller has just opened it with these settings, to see what its log holds.
    pub opened: Option<(Store, RecoveredState)>,
    /// The topology to adopt, unless the log has a newer one.
    pub topology: Arc<Topology>,
    /// The member through which the node joins.
    pub contact: Option<NodeId>,
    pub agent: AgentOptions,
    pub hints: HintOptions,
    pub resends: ResendOptions,
    /// The newest term in any log, if all nodes start together. No vote can be in flight then, so a node that has lost
    /// its vote votes again after that term.
    pub newest_term: Option<u64>,
    /// Set if the operator says that the cluster has no other node (`--recover alone`). A log that has lost records
    /// cannot tell that. The node takes back its vote, and its place in the ring.
    pub is_alone: bool,
    /// The saved marks of this node's log and of the others: see [`Node::witness`].
    pub witness: Witness,
    /// The machine's boot id: see [`Replica::begin_boot`].
    pub boot: u128,
    /// Set if the node has never run before. Otherwise see [`HybridClock::restart`].
    pub is_first: bool,
    /// Must differ for each start, because its first number becomes the [`RunId`].
    pub rng: Rng,
}

/// One node. The docs of this module explain how a runtime drives it.
///
/// # Invariants
/// - The reply to a request, and a vote, leave only after the commit that they depend on. If that commit fails, the
///   reply becomes a refusal, and the vote is dropped.
/// - At most one commit runs at a time.
/// - Every message carries `run`, which is drawn anew at each start. An answer to another run's request is dropped.
/// - `clock` sees the version of a put, and of the answer to a read, before the node acts on that message.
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
    /// Opens the node's log, recovers from it, and starts the node. Nodes that share `cache` share equal topologies.
    ///
    /// # Errors
    /// Fails if the log cannot be read or written. A disk that has no room to record the start is no error: the node
    /// starts read-only.
    pub fn open(
        config: NodeConfig,
        now: &Now,
        cache: &mut TopologyCache,
    ) -> Result<(Node, RecoveredState), StorageError> {
        let NodeConfig { disk, id, label, uid, store, topology, contact, mut witness, mut rng, .. } = config;
        let acks_unsynced = store.wal.sync != SyncPolicy::Always;
        let (replica, mut recovered) = match config.opened {
            Some(opened) => Replica::start(id, opened, topology, cache)?,
            None => Replica::open_with(disk, id, &label, uid, store, topology, cache)?,
        };

        // Each check runs even if another fails: the node must know what it may have lost, also if the disk cannot
        // record that.
        let mut logged = replica.check_mark(&witness, &mut recovered);
        witness.retain(|node| node != id);
        logged = logged.and(replica.begin_boot(config.boot, acks_unsynced));
        if replica.store().is_ballot_lost() {
            // Only a restore gives the vote back, and a crash at the end of the last one may have come between the two.
            logged = logged.and(replica.mark_recovering());
        }
        if config.is_alone {
            logged = logged.and_then(|()| alone::reclaim_ring(&replica, &label));
        }
        // No term is as high as the wall clock in microseconds.
        let newest_term = if config.is_alone { Some(now.wall.0) } else { config.newest_term };
        if let Some(term) = newest_term {
            logged = logged.and_then(|()| replica.replace_lost_vote(&mut recovered, term));
        }
        // A full log takes nothing more, so no vote and no acknowledgement can depend on the missing records.
        if !matches!(logged, Err(StorageError::DiskFull { .. })) {
            logged?;
        }

        let adopted = replica.topology();
        let run = RunId(rng.next_u64());
        let mut clock = HybridClock::new(id);
        // New versions must be above the last clear and above the log's versions, or those would hide new writes.
        clock.observe(now.wall, adopted.record().cleared_before);
        clock.observe(now.wall, recovered.newest.unwrap_or(Version::ZERO));
        clock.observe(now.wall, Version { time: recovered.clock, ..Version::ZERO });
        if !config.is_first {
            clock.restart(run.0 as u16);
        }

        let ballot = HardState::from_wal(recovered.ballot.as_deref());
        let durable = DurableState { ballot, incarnation: recovered.incarnation };
        let random = &mut || rng.next_u64();
        let mut agent = Agent::new(id, label, durable, adopted, contact, config.agent, now.monotonic, random);
        agent.set_condition(replica.condition());

        let mut node = Node {
            coordinator: Coordinator::new(config.resends),
            control: ControlPlane::new(agent, witness),
            handoff: HintedHandoff::new(config.hints),
            local: Local::new(now, run, replica, clock, rng),
            late_answers: 0,
        };
        node.update_claim();
        node.coordinator.schedule_sweep(now, &node.local);
        if recovered.newest.is_some_and(|newest| is_from_future(newest, now.wall)) {
            node.local.clock_watch.watch_recovered_values(now, node.local.replica.store());
        }
        Ok((node, recovered))
    }

    /// Starts a client's request. Exactly one [`NodeOutput::Answer`] or [`NodeOutput::Conclusion`] follows.
    pub fn request(&mut self, now: &Now, operation: OperationId, request: ClientRequest) {
        let (coordinator, mut cx) = self.split(now);
        coordinator.request(&mut cx, operation, request);
    }

    /// Handles a message. Ignores one that is for another node.
    pub fn receive(&mut self, now: &Now, envelope: Box<Envelope>) {
        if envelope.to != self.id() {
            return;
        }

        // A `RolledBack` is handled even from a distrusted node, or two rolled-back nodes would exchange it for ever.
        let is_distrusted = self.control.distrusts(self.id(), &envelope);
        if is_distrusted && !matches!(envelope.body, Body::RolledBack { .. }) {
            self.local.send(envelope.from, RequestId::Agent, Body::RolledBack { run: envelope.run });
            return;
        }

        if self.control.shuns(now, self.id(), envelope.from) {
            return self.turn_away(now, *envelope);
        }

        let Envelope { from, run, wal, future, request_id, body, .. } = *envelope;
        if !is_distrusted && let Some(claim) = wal {
            self.control.witness.observe(from, run, claim.synced);
        }

        // The clock sees every version that arrives, so that a later write is newer than what was read before it.
        self.local.watch_clock(now);
        if let Some(time) = future {
            self.local.clock.observe_time(now.wall, time);
        }
        if let Some(version) = body.version() {
            self.local.clock.observe(now.wall, version);
        }

        // Each run numbers its tasks from 0, so an answer to an earlier run could count for an unrelated task.
        let is_of_earlier_run = request_id.run().is_some_and(|run| run != self.local.run());
        match (body, request_id) {
            (Body::Request(request), _) => self.serve(now, from, request_id, &request),
            (Body::Answer(_), _) if is_of_earlier_run => self.late_answers += 1,
            (Body::Answer(answer), RequestId::Task { task, attempt, sent, .. }) => {
                self.control.on_client_reply(now, from, sent);
                self.handoff.on_late_confirmation(&mut self.local, from, request_id, &answer);
                let (coordinator, mut cx) = self.split(now);
                coordinator.on_reply(&mut cx, from, (task, attempt), sent, answer);
            }
            (Body::Answer(answer), RequestId::Hint { id, sent, .. }) => {
                let membership = self.control.agent().membership();
                if let Some(newer) = self.handoff.on_reply(now, &mut self.local, membership, from, (id, sent), answer) {
                    self.adopt(now, &newer);
                    self.handoff.deliver(now, &mut self.local, self.control.agent().membership());
                }
            }
            (Body::Answer(answer), RequestId::Change { change, id, .. }) => {
                self.with_agent(now, |agent, now, _, out| agent.on_answer(now, (from, run), (change, id), answer, out));
            }
            (Body::RolledBack { run }, _) if run == self.local.run() => self.on_rolled_back(now, from),
            (Body::Answer(_), RequestId::Agent) | (Body::RolledBack { .. }, _) => {}
            (Body::Agent(message), _) => {
                self.with_agent(now, |agent, now, random, out| agent.on_message(now, from, message, random, out));
            }
        }
    }

    /// Passes a request to the replica. The reply leaves at once, or after the commit that it depends on.
    fn serve(&mut self, now: &Now, from: NodeId, id: RequestId, request: &Request) {
        // The pages that this request builds on went to an earlier run, and may have been lost with it.
        if matches!(id, RequestId::Change { receiver: Some(run), .. } if run != self.local.run()) {
            return self.local.reply(from, id, Err(Refusal::Restarted));
        }

        let mut staged = self.local.replica.stage(now.wall, request);
        if let Ok(Staged { reply: Reply::Fenced { newest, .. }, .. }) = &mut staged {
            *newest = self.local.clock.newest();
        }
        let is_done = staged.is_ok();
        match staged {
            Ok(Staged { reply, durability: Durability::None }) => self.local.reply(from, id, Ok(reply)),
            Ok(Staged { reply, durability }) => {
                self.local.commits.add(durability, Some(Deferred::Reply(from, id, reply)))
            }
            Err(refusal) => self.local.reply(from, id, Err(refusal)),
        }

        if matches!(request, Request::Fence { .. }) {
            // Even a replica whose log has failed knows the new topology.
            self.control.on_adopted(now, &mut self.local, &mut self.handoff);
        } else if is_done {
            self.on_staged(now, id, request);
        }
    }

    /// Updates the agent and the TTL deadlines after the replica has applied a request.
    fn on_staged(&mut self, now: &Now, id: RequestId, request: &Request) {
        match (request, id) {
            (Request::Restored { .. }, RequestId::Change { change, .. }) => {
                self.with_agent(now, |agent, now, random, out| agent.on_restored(now, change.term, random, out));
                self.control.report_health(&self.local);
            }
            // The replica may have dropped the last of its foreign data.
            (Request::Discard { .. }, _) => self.control.report_health(&self.local),
            _ => self.local.clock_watch.watch_new_values(now, request),
        }
    }

    /// Handles a message from a removed node, which is only told that it has been removed.
    fn turn_away(&mut self, now: &Now, envelope: Envelope) {
        if let Body::Agent(message) = envelope.body {
            self.with_agent(now, |agent, now, _, out| agent.turn_away(now, envelope.from, message, out));
        }
    }

    /// Stops voting and serving, because `witness` has seen this node's log further than it is now.
    fn on_rolled_back(&mut self, now: &Now, witness: NodeId) {
        self.local.mark_rolled_back();
        self.with_agent(now, |agent, now, _, out| agent.on_rolled_back(now, out));
        self.control.report_health(&self.local);
        self.local.emit(NodeEvent::RolledBack { witness });

        // The running tasks may have counted the answers of this node's own replica.
        let (coordinator, mut cx) = self.split(now);
        coordinator.time_out_tasks(&mut cx);
    }

    /// Starts a commit if one is needed and none is running, and returns its durability. [`Node::commit`] ends it.
    pub fn begin_commit(&mut self) -> Option<Durability> {
        self.local.commits.begin()
    }

    /// Ends the running commit: writes or syncs the log, and releases the deferred effects. If the log fails, the
    /// replies become refusals. Returns `None` if no commit is running.
    ///
    /// It reads the `clock` after the disk is done: the timeouts of the released messages count from then.
    pub fn commit(&mut self, clock: impl FnOnce() -> Now) -> Option<CommitResult> {
        let (durability, mut effects) = self.local.commits.take_running()?;

        // Persist before replying: no acknowledgement leaves until this returns.
        let committed = self.local.replica.commit(durability);
        self.update_claim();
        let now = &clock();

        let mut replies = 0;
        for deferred in effects.drain(..) {
            match (deferred, &committed) {
                (Deferred::Reply(to, request_id, reply), _) => {
                    replies += 1;
                    self.local.reply(to, request_id, committed.clone().map(|()| reply));
                }
                // A node with a full disk announces its incarnation anyway. Otherwise the others would declare it dead,
                // and nobody could read from it. If its next run takes the same incarnation, that run hears of this one
                // and takes a higher. A vote never leaves before it is durable.
                (Deferred::Agent(write), Ok(()))
                | (Deferred::Agent(write @ DurableWrite::Incarnation(_)), Err(Refusal::ReadOnly)) => {
                    self.with_agent(now, |agent, now, _, out| agent.on_durable(now, &write, out));
                }
                (Deferred::Agent(_), Err(_)) => {}
            }
        }
        self.local.commits.finish(now, effects);
        Some(CommitResult { durability, replies, failure: committed.err() })
    }

    /// Returns the monotonic time at which [`Node::on_time`] is due.
    pub fn wake_at(&self) -> Time {
        let local_at = self.maintenance_at().min(self.local.clock_watch.wake_at());
        self.coordinator.wake_at().min(self.control.wake_at()).min(self.handoff.wake_at()).min(local_at)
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

    /// Exchanges the node's pending outputs for `outputs`, which should be empty.
    pub fn swap_outputs(&mut self, outputs: &mut Vec<NodeOutput>) {
        self.local.swap_outputs(outputs);
    }

    /// Acts on an operator's command. Only the leader can start a ring change.
    ///
    /// # Errors
    /// A rejected command has no effect on the cluster. After [`Rejection::NotLeader`], ask the node that it names.
    /// After [`Rejection::Electing`] or [`Rejection::ChangeInProgress`], retry later.
    pub fn administer(&mut self, now: &Now, command: &AdminCommand) -> Result<Admitted, Rejection> {
        let view = ClusterView { agent: self.control.agent() };
        match view.decide(now, &mut self.local, command)? {
            Decision::Start(change) => Ok(Admitted::Started(self.lead(now, change.clone()), change)),
            Decision::Appoint(voters) => {
                let appointed = |agent: &Agent| agent.election().appointment().map(|topology| topology.epoch());
                let before = appointed(self.agent());
                self.with_agent(now, |agent, now, random, out| agent.appoint(now, voters, random, out));
                // The election ignores a repeated appointment.
                if appointed(self.agent()) == before { Err(Rejection::Electing) } else { Ok(Admitted::VotersAppointed) }
            }
            Decision::GiveUpOn(dead) => {
                self.with_agent(now, |agent, now, _, out| agent.give_up_on(now, &dead, out));
                let nodes = self.agent().change().map(|(_, change)| change.given_up().clone()).unwrap_or_default();
                Ok(Admitted::GaveUp { nodes, percent: self.view().percent_done() })
            }
        }
    }

    fn lead(&mut self, now: &Now, change: Change) -> ChangeId {
        let committed = Arc::clone(self.agent().election().committed());
        let id = self.agent().next_change();
        self.with_agent(now, |agent, now, _, out| agent.lead(now, RingChange::new(committed, change, now), out));
        id
    }

    /// Makes the replica adopt a committed topology. The log has it before any reply of that epoch leaves.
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

    /// Records `time` in the log, so that the next run continues after it.
    pub fn note_clock(&mut self, time: Time) {
        // The error is not lost: a failed log refuses every later request.
        if let Ok(position) = self.local.replica.store().log_clock(time) {
            self.local.commits.add(Durability::Policy(position), None);
        }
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

    fn update_claim(&mut self) {
        self.local.update_claim(self.control.agent().adopted());
    }
}

/// Settings.
impl Node {
    /// Turns on the events that only the observers of a simulation need.
    pub fn observe(&mut self) {
        self.local.is_observed = true;
    }

    /// Sets the sizes of pages, windows and merge steps.
    pub fn set_limits(&mut self, limits: Limits) {
        self.local.replica.set_limits(limits);
        self.control.set_limits(limits);
        self.handoff.hints.window = limits.hint_window;
    }

    /// Syncs the log, and changes its policy. `boot` is the [boot id](NodeConfig::boot) with which the node has started.
    ///
    /// # Errors
    /// The log has failed, now or earlier.
    pub fn set_sync(&mut self, policy: SyncPolicy, boot: u128) -> Result<(), StorageError> {
        let result = self.local.replica.set_sync(policy, boot);
        self.update_claim();
        result
    }

    /// Changes the number of values in the cache. Returns the number that it has evicted.
    pub fn set_cache_entries(&mut self, entries: usize) -> usize {
        self.local.replica.resize_cache(CacheLimit::Entries(entries))
    }

    /// Sets [`ResendOptions::hedge`] for later reads.
    pub fn set_hedge(&mut self, hedge: Option<Duration>) {
        self.coordinator.hedge = hedge;
    }

    /// Makes the node take legal but rare branches at random, like FoundationDB's `BUGGIFY`. It treats a live replica
    /// as dead, closes a nearly empty segment, or fires its election timer early.
    pub fn set_rare_branches(&mut self, on: bool) {
        self.local.takes_rare_branches = on;
    }

    /// Makes the node coordinate as the model of Bailis et al. assumes. It sends a read to all replicas, answers from
    /// the first replies without waiting for a repair, and repeats no request. KV-5 does not hold then.
    pub fn set_asks_all_once(&mut self, on: bool) {
        self.coordinator.asks_all_once = on;
    }

    /// Tells the node that all nodes read the same clock. Then a version that is ahead by any amount is from before a step
    /// back, and must not hide a write.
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

    /// Returns the number of replies that were dropped because they were for an earlier run of this node.
    pub fn late_answers(&self) -> u64 {
        self.late_answers
    }

    /// Returns the monotonic time of the store's next maintenance.
    pub fn maintenance_at(&self) -> Time {
        self.local.commits.maintenance_at()
    }

    /// Returns the running tasks, the oldest first.
    pub fn tasks(&self) -> impl Iterator<Item = &Task> {
        self.coordinator.tasks()
    }

    /// Returns the task that would accept a reply with `request_id`.
    pub fn task_of(&self, request_id: &RequestId) -> Option<&Task> {
        let RequestId::Task { run, task, attempt, .. } = *request_id else { return None };
        self.coordinator.task(task, attempt).filter(|_| run == self.run())
    }

    /// Returns the requests that have a task or a procedure, some more than once. Clean-up is [`OperationId::BACKGROUND`].
    pub fn operations(&self) -> impl Iterator<Item = OperationId> {
        self.coordinator.operations()
    }

    /// Returns `true` if the client of `operation` is still to get its answer.
    pub fn owes_answer(&self, operation: OperationId) -> bool {
        self.coordinator.owes_answer(operation)
    }

    /// Returns the marks that this node knows, its own among them. The runtime may save them for the next start.
    pub fn witness(&self) -> Witness {
        let mut witness = self.control.witness.clone();
        if let Some(claim) = self.local.claim() {
            witness.observe(self.id(), self.run(), claim.synced);
        }
        witness
    }

    /// Returns `true` if the node would not look at the content of this message.
    pub fn ignores(&self, now: &Now, envelope: &Envelope) -> bool {
        let is_gossip = matches!(envelope.body, Body::Agent(AgentMessage::Gossip { .. }));
        self.control.distrusts(self.id(), envelope) || (!is_gossip && self.control.shuns(now, self.id(), envelope.from))
    }

    /// Returns the reason why this node cannot serve clients, or `None` if it can.
    ///
    /// Only the node's own state counts. Whether enough replicas are up depends on the key and the consistency level.
    pub fn outage(&self) -> Option<NodeOutage> {
        outage::outage(self.replica(), self.agent())
    }

    /// Returns what the `recovering` nodes wait for, as far as this node knows from gossip.
    pub fn restore_wait(&self, recovering: &[NodeId]) -> RestoreWait {
        outage::restore_wait(self.id(), self.agent(), recovering)
    }

    /// Returns true if the node is in its ring, and its join can no longer be aborted.
    pub fn is_member(&self) -> bool {
        outage::is_member(self.replica())
    }

    /// Returns the node that takes commands, as far as this one knows.
    pub fn leader(&self) -> Option<NodeId> {
        self.view().leader()
    }

    /// Like [`missing_voters`], as far as this node knows from gossip.
    pub fn missing_voters(&self) -> BTreeSet<NodeId> {
        self.view().missing_voters()
    }

    /// Returns the health of a member, as far as this node knows from gossip.
    pub fn health_of(&self, now: &Now, node: NodeId) -> MemberHealth {
        self.view().health_of(now, node)
    }

    fn view(&self) -> ClusterView<'_> {
        ClusterView { agent: self.agent() }
    }
}
