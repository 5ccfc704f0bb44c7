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
mod closing;
mod commit;
mod control_plane;
mod coordinator;
mod hinted_handoff;
mod merged_scan;
mod outage;
mod removed;
mod replica;
mod rollback;
mod shared_reads;
#[cfg(test)]
mod tests;
mod transactions;
mod updates;
mod wall_clock;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

pub(crate) use admin::admission;
pub use admin::{
    AdminCommand, MemberHealth, Rejection, appointment, joiner, missing_voters, removal, vnodes_of_weight,
};
pub use commit::CommitResult;
pub(crate) use coordinator::Task;
pub use coordinator::{ClientAnswer, ClientOp, ClientRequest};
pub use merged_scan::{MergedScan, hide_cleared, list_page};
pub use outage::{NodeOutage, RestoreWait};
pub use removed::MAX_LINGER;
pub use replica::{Durability, Replica, Staged};
pub use transactions::SWEEP_EVERY;

use crate::protocol::agent::{Agent, AgentEvent, AgentOptions, DurableState};
use crate::protocol::election::HardState;
use crate::protocol::envelope::{Body, Envelope, OperationId, RequestId, TaskId};
use crate::protocol::hints::{HintCounts, HintOptions, HintOutcome, Hints};
use crate::protocol::hlc::{HybridClock, MAX_AHEAD, is_from_future};
use crate::protocol::message::{Refusal, Reply, Request};
use crate::protocol::operation::{NodeList, Operation};
use crate::protocol::resends::{ResendBudget, ResendOptions};
use crate::protocol::transaction::{Conclusion, Phase};
use crate::protocol::witness::{WalClaim, Witness};
use crate::ring::topology::{Topology, TopologyCache};
use crate::storage::StorageError;
use crate::storage::cache::CacheLimit;
use crate::storage::disk::Disk;
use crate::storage::store::{RecoveredState, Store, StoreOptions};
use crate::storage::wal::SyncPolicy;
use crate::types::rng::Rng;
use crate::types::sync::Arc;
use crate::types::{Duration, Entry, Epoch, Key, Limits, NodeId, RunId, Time, Version};
use commit::{Deferred, GroupCommit};
use shared_reads::SharedReads;
use transactions::Procedures;
use wall_clock::ClockWatch;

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

/// Boxed, because a map moves its entries and an operation has about a kilobyte.
type RunningTask = (Box<Task>, Box<Operation>);

/// One node. The docs of this module explain how a runtime drives it.
///
/// # Invariants
/// - The reply to a request, and a vote, leave only after the commit that they depend on. If that commit fails, the
///   reply becomes a refusal, and the vote is dropped.
/// - At most one commit runs at a time.
/// - Every message carries `run`, which is drawn anew at each start. An answer to another run's request is dropped.
/// - `clock` sees the version of a put, and of the answer to a read, before the node acts on that message.
/// - No two running tasks have the same id. A task has at most one entry in `timers`, at its `wake_at`.
/// - Of the updates in the queue of a key, only the first has begun. `update_queues` has no empty queue.
#[derive(Debug)]
pub struct Node {
    run: RunId,
    replica: Replica,
    agent: Agent,
    witness: Witness,
    /// The nodes that have just left the ring, each with the monotonic time until which its messages still count.
    lingering: BTreeMap<NodeId, Time>,
    /// The state of the log that the node's messages name.
    claim: Option<WalClaim>,
    clock: HybridClock,
    clock_watch: ClockWatch,
    hints: Hints,
    /// See [`ResendOptions::hedge`].
    hedge: Option<Duration>,
    resends: ResendBudget,
    rng: Rng,
    /// A task that is being driven leaves `None` in its place. That is cheaper than removing it for every reply.
    tasks: BTreeMap<TaskId, Option<RunningTask>>,
    /// The time at which each task is due.
    timers: BTreeSet<(Time, TaskId)>,
    /// The updates of each key that have no answer yet. Only the first one runs.
    update_queues: BTreeMap<Key, VecDeque<TaskId>>,
    shared_reads: SharedReads,
    procedures: Procedures,
    next_task: u64,
    late_answers: u64,
    /// The time at which the agent is due.
    agent_at: Time,
    commits: GroupCommit,
    /// The time of the next look at the hints; never while there are none.
    hint_check_at: Time,
    /// The time of the store's next maintenance; never while nothing has been committed.
    maintenance_at: Time,
    is_observed: bool,
    takes_rare_branches: bool,
    asks_all_once: bool,
    shares_clock: bool,
    outputs: Vec<NodeOutput>,
}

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
            run,
            replica,
            agent_at: agent.wake_at(),
            agent,
            witness,
            lingering: BTreeMap::new(),
            claim: None,
            clock,
            clock_watch: ClockWatch::new(now),
            hints: Hints::new(config.hints),
            hedge: config.resends.hedge,
            resends: ResendBudget::new(config.resends.budget),
            rng,
            tasks: BTreeMap::new(),
            timers: BTreeSet::new(),
            update_queues: BTreeMap::new(),
            shared_reads: SharedReads::default(),
            procedures: Procedures::default(),
            next_task: 0,
            late_answers: 0,
            commits: GroupCommit::default(),
            hint_check_at: Time::NEVER,
            maintenance_at: Time::NEVER,
            is_observed: false,
            takes_rare_branches: false,
            asks_all_once: false,
            shares_clock: false,
            outputs: Vec::new(),
        };
        node.update_claim();
        node.schedule_sweep(now);
        if recovered.newest.is_some_and(|newest| is_from_future(newest, now.wall)) {
            node.watch_recovered_values(now);
        }
        Ok((node, recovered))
    }

    /// Turns on the events that only the observers of a simulation need.
    pub fn observe(&mut self) {
        self.is_observed = true;
    }

    /// Sets the sizes of pages, windows and merge steps.
    pub fn set_limits(&mut self, limits: Limits) {
        self.replica.set_limits(limits);
        self.agent.set_limits(limits);
        self.hints.window = limits.hint_window;
    }

    /// Syncs the log, and changes its policy. `boot` is the [boot id](NodeConfig::boot) with which the node has started.
    ///
    /// # Errors
    /// The log has failed, now or earlier.
    pub fn set_sync(&mut self, policy: SyncPolicy, boot: u128) -> Result<(), StorageError> {
        let result = self.replica.set_sync(policy, boot);
        self.update_claim();
        result
    }

    /// Changes the number of values in the cache. Returns the number that it has evicted.
    pub fn set_cache_entries(&mut self, entries: usize) -> usize {
        self.replica.resize_cache(CacheLimit::Entries(entries))
    }

    /// Sets [`ResendOptions::hedge`] for later reads.
    pub fn set_hedge(&mut self, hedge: Option<Duration>) {
        self.hedge = hedge;
    }

    /// Makes the node take legal but rare branches at random, like FoundationDB's `BUGGIFY`. It treats a live replica
    /// as dead, closes a nearly empty segment, or fires its election timer early.
    pub fn set_rare_branches(&mut self, on: bool) {
        self.takes_rare_branches = on;
    }

    /// Makes the node coordinate as the model of Bailis et al. assumes. It sends a read to all replicas, answers from
    /// the first replies without waiting for a repair, and repeats no request. KV-5 does not hold then.
    pub fn set_asks_all_once(&mut self, on: bool) {
        self.asks_all_once = on;
    }

    /// Tells the node that all nodes read the same clock. Then a version that is ahead by any amount is from before a step
    /// back, and must not hide a write.
    pub fn share_clock(&mut self) {
        self.shares_clock = true;
    }

    pub fn id(&self) -> NodeId {
        self.replica.id()
    }

    pub fn run(&self) -> RunId {
        self.run
    }

    pub fn replica(&self) -> &Replica {
        &self.replica
    }

    pub fn agent(&self) -> &Agent {
        &self.agent
    }

    pub fn hints(&self) -> &Hints {
        &self.hints
    }

    pub fn hints_mut(&mut self) -> &mut Hints {
        &mut self.hints
    }

    /// Stops the node, which loses its hints. Returns their final counts.
    pub fn end(mut self) -> HintCounts {
        self.hints.lose_all();
        self.hints.counts()
    }

    /// Returns the number of replies that were dropped because they were for an earlier run of this node.
    pub fn late_answers(&self) -> u64 {
        self.late_answers
    }

    /// Issues the version of a clear: above all that the node has issued or heard of, also those from the future.
    fn clear_version(&mut self, now: &Now) -> Version {
        self.watch_clock(now);

        // After a step back, this is where the clock notices that its last version is from the future.
        self.clock.observe(now.wall, Version::ZERO);
        // The margin is for other coordinators, which may just have gone above the latest version from the future.
        let above = self.clock.future().map(|time| Version { time: time.plus(MAX_AHEAD), ..Version::ZERO });
        self.clock.next_above(now.wall, above.unwrap_or(Version::ZERO))
    }

    /// Exchanges the node's pending outputs for `outputs`, which should be empty.
    pub fn swap_outputs(&mut self, outputs: &mut Vec<NodeOutput>) {
        std::mem::swap(&mut self.outputs, outputs);
    }

    /// Returns the monotonic time of the store's next maintenance.
    pub fn maintenance_at(&self) -> Time {
        self.maintenance_at
    }

    /// Returns the monotonic time at which [`Node::on_time`] is due.
    pub fn wake_at(&self) -> Time {
        let task_at = self.timers.first().map_or(Time::NEVER, |(at, _)| *at);
        let task_at = task_at.min(self.shared_reads.wake_at()).min(self.procedures.wake_at());
        self.agent_at.min(task_at).min(self.hint_check_at).min(self.maintenance_at).min(self.clock_watch.wake_at())
    }

    /// Runs the timers that are due.
    pub fn on_time(&mut self, now: &Now) {
        self.watch_clock(now);
        self.expire_overdue(now);

        if self.agent_at <= now.monotonic {
            if self.takes_rare_branch(50) && !self.agent.election().is_leader() {
                self.agent.campaign_soon(now.monotonic);
            }
            self.with_agent(now, |agent, now, random, out| agent.on_time(now, random, out));
        }

        self.wake_tasks(now);
        self.wake_shared_reads(now);
        self.wake_procedures(now);
        if self.hint_check_at <= now.monotonic {
            self.check_hints(now);
        }
        if self.maintenance_at <= now.monotonic {
            self.maintain(now);
        }
    }

    /// Handles a message. Ignores one that is for another node.
    pub fn receive(&mut self, now: &Now, envelope: Box<Envelope>) {
        if envelope.to != self.id() {
            return;
        }

        // A `RolledBack` is handled even from a distrusted node, or two rolled-back nodes would exchange it for ever.
        let is_distrusted = self.distrusts(&envelope);
        if is_distrusted && !matches!(envelope.body, Body::RolledBack { .. }) {
            self.send(envelope.from, RequestId::Agent, Body::RolledBack { run: envelope.run });
            return;
        }

        if self.shuns(now, envelope.from) {
            return self.turn_away(now, *envelope);
        }

        let Envelope { from, run, wal, future, request_id, body, .. } = *envelope;
        if !is_distrusted && let Some(claim) = wal {
            self.witness.observe(from, run, claim.synced);
        }

        // The clock sees every version that arrives, so that a later write is newer than what was read before it.
        self.watch_clock(now);
        if let Some(time) = future {
            self.clock.observe_time(now.wall, time);
        }
        if let Some(version) = body.version() {
            self.clock.observe(now.wall, version);
        }

        // Each run numbers its tasks from 0, so an answer to an earlier run could count for an unrelated task.
        let is_of_earlier_run = request_id.run().is_some_and(|run| run != self.run);
        match (body, request_id) {
            (Body::Request(request), _) => self.serve(now, from, request_id, &request),
            (Body::Answer(_), _) if is_of_earlier_run => self.late_answers += 1,
            (Body::Answer(answer), RequestId::Task { task, attempt, sent, .. }) => {
                self.resends.on_answer(now.monotonic, from, sent);
                self.agent.on_client_answer(now.monotonic, from, sent);
                self.on_late_confirmation(from, request_id, &answer);
                self.on_task_answer(now, from, (task, attempt), answer);
            }
            (Body::Answer(answer), RequestId::Hint { id, sent, .. }) => {
                self.on_hint_answer(now, from, (id, sent), answer)
            }
            (Body::Answer(answer), RequestId::Change { change, id, .. }) => {
                self.with_agent(now, |agent, now, _, out| agent.on_answer(now, (from, run), (change, id), answer, out));
            }
            (Body::RolledBack { run }, _) if run == self.run => self.on_rolled_back(now, from),
            (Body::Answer(_), RequestId::Agent) | (Body::RolledBack { .. }, _) => {}
            (Body::Agent(message), _) => {
                self.with_agent(now, |agent, now, random, out| agent.on_message(now, from, message, random, out));
            }
        }
    }

    /// Passes a request to the replica. The reply leaves at once, or after the commit that it depends on.
    fn serve(&mut self, now: &Now, from: NodeId, id: RequestId, request: &Request) {
        // The pages that this request builds on went to an earlier run, and may have been lost with it.
        if matches!(id, RequestId::Change { receiver: Some(run), .. } if run != self.run) {
            return self.answer(from, id, Err(Refusal::Restarted));
        }

        let mut staged = self.replica.stage(now.wall, request);
        if let Ok(Staged { reply: Reply::Fenced { newest, .. }, .. }) = &mut staged {
            *newest = self.clock.newest();
        }
        let is_done = staged.is_ok();
        match staged {
            Ok(Staged { reply, durability: Durability::None }) => self.answer(from, id, Ok(reply)),
            Ok(Staged { reply, durability }) => self.commits.add(durability, Some(Deferred::Reply(from, id, reply))),
            Err(refusal) => self.answer(from, id, Err(refusal)),
        }

        if matches!(request, Request::Fence { .. }) {
            // Even a replica whose log has failed knows the new topology.
            self.on_adopted(now);
        } else if is_done {
            self.on_staged(now, id, request);
        }
    }

    /// Updates the agent and the TTL deadlines after the replica has applied a request.
    fn on_staged(&mut self, now: &Now, id: RequestId, request: &Request) {
        match (request, id) {
            (Request::Restored { .. }, RequestId::Change { change, .. }) => {
                self.with_agent(now, |agent, now, random, out| agent.on_restored(now, change.term, random, out));
                self.report_health();
            }
            // The replica may have dropped the last of its foreign data.
            (Request::Discard { .. }, _) => self.report_health(),
            _ => self.watch_new_values(now, request),
        }
    }

    fn answer(&mut self, to: NodeId, request_id: RequestId, answer: Result<Reply, Refusal>) {
        self.send(to, request_id, Body::Answer(answer));
    }

    fn send(&mut self, to: NodeId, request_id: RequestId, body: Body) {
        self.outputs.push(NodeOutput::Send(Box::new(Envelope {
            from: self.id(),
            run: self.run,
            wal: self.claim,
            future: self.clock.future(),
            to,
            request_id,
            body,
        })));
    }

    fn send_topology(&mut self, to: NodeId, request_id: RequestId) {
        self.send(to, request_id, Body::Request(Request::Fence { topology: self.replica.topology() }));
    }

    fn emit(&mut self, event: NodeEvent) {
        self.outputs.push(NodeOutput::Event(event));
    }

    fn takes_rare_branch(&mut self, one_in: u64) -> bool {
        self.takes_rare_branches && self.rng.below(one_in) == 0
    }
}
