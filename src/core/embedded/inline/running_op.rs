//! Drives one put or get: executes the steps of its [`Operation`] against in-process replicas.
//!
//! The caller starts an operation, which picks its replicas from the current topology (its *plan*).
//! [`InlineDriver::run`] then calls [`InlineDriver::advance`] until the operation is over, and the
//! caller takes the outcome. A reply that depends on a WAL write is *held back* by the
//! [`CommitRound`] until that WAL is committed.

use super::InlineDriver;
use super::commit_round::CommitRound;
use crate::protocol::message::{Refusal, Reply, Request};
use crate::protocol::operation::{
    MissingReplicas, NodeList, Operation, Outcome, Step, Unavailable,
};
use crate::ring::topology::{Need, NoPlan, Topology};
use crate::types::sync::atomic::Ordering;
use crate::types::{CacheMode, Duration, Entry, Key, Level, NodeId, Time, Version};

/// The operation timeout, as in a cluster. In-process replicas reply immediately or not at all.
const TIMEOUT: Duration = Duration::SECOND;

/// A put or get from [`InlineDriver::start_put`] or [`InlineDriver::start_get`], to pass to
/// [`InlineDriver::run`].
#[derive(Debug)]
pub struct RunningOp {
    operation: Operation,
    state: InlineOpState,
}

/// The driver's side of an operation.
#[derive(Debug)]
struct InlineOpState {
    level: Level,
    /// The current version of a put; `None` for a get.
    version: Option<Version>,
    /// The first replica of its first plan.
    coordinator: NodeId,
    /// The number of replies that are held back until their WALs are committed.
    held_replies: u32,
    outcome: Option<Result<Outcome, Unavailable>>,
    /// True once the operation needs no more polling. The outcome may be known earlier.
    is_over: bool,
}

impl InlineOpState {
    #[inline]
    fn new(need: &Need, level: Level, version: Option<Version>) -> InlineOpState {
        let coordinator = need.replicas.as_slice().first().copied().unwrap_or(NodeId(0));
        InlineOpState {
            level,
            version,
            coordinator,
            held_replies: 0,
            outcome: None,
            is_over: false,
        }
    }

    /// Delivers the reply to a request, or records that it is held back.
    #[inline]
    fn on_sent(&mut self, operation: &mut Operation, to: NodeId, reply: Option<Reply>) {
        match reply {
            Some(reply) => operation.on_reply(to, Ok(reply)),
            None => self.held_replies += 1,
        }
    }
}

impl RunningOp {
    /// Returns the key's first replica, which counts as the coordinator.
    pub(crate) fn coordinator(&self) -> NodeId {
        self.state.coordinator
    }

    /// Returns the key that it reads or writes.
    pub(crate) fn key(&self) -> &Key {
        self.operation.key()
    }

    /// Returns the version up to which a missing key counts as deleted: see [`Operation::floor`].
    pub(crate) fn floor(&self) -> Version {
        self.operation.floor()
    }

    /// Takes the outcome. An operation that was not run has changed nothing, and counts as failed.
    pub fn take_outcome(&mut self) -> Result<Outcome, Unavailable> {
        if let Some(outcome) = self.state.outcome.take() {
            return outcome;
        }
        let missing = MissingReplicas { needed: 0, acks: NodeList::NONE, missing: Vec::new() };
        Ok(Outcome::Failed(missing))
    }

    /// Delivers a reply that was held back.
    pub(super) fn on_held_reply(&mut self, from: NodeId, answer: Result<Reply, Refusal>) {
        self.state.held_replies -= 1;
        self.operation.on_reply(from, answer);
    }
}

impl InlineDriver {
    /// Plans a put. Its version must come from this driver's clock. If a clear of all data has
    /// covered that version since, the put gets a new one.
    #[inline]
    pub fn start_put(&self, key: Key, mut put: Entry, level: Level) -> Result<RunningOp, NoPlan> {
        let topology = self.topology.load();
        let plan = topology.write_plan(key.token(), level)?;

        if let Some(newer) = self.version_after_clear(put.version, &topology) {
            put.version = newer;
        }
        let state = InlineOpState::new(&plan.current, level, Some(put.version));
        // The version was just taken from the clock, so reuse its time.
        let now = put.version.time;
        Ok(RunningOp {
            operation: Operation::put(plan, key, put, NodeList::NONE, now, now + TIMEOUT),
            state,
        })
    }

    /// Plans a get.
    #[inline]
    pub(crate) fn start_get(
        &self,
        key: Key,
        level: Level,
        cache: CacheMode,
    ) -> Result<RunningOp, NoPlan> {
        let (plan, repair) = self.topology.load().read_and_repair_plans(key.token(), level)?;
        let state = InlineOpState::new(&plan.current, level, None);
        // A get need not read the clock: replicas ignore the time for reads, and timers fire only
        // if nobody replies.
        Ok(RunningOp {
            operation: Operation::get(
                plan,
                repair,
                key,
                cache,
                NodeList::NONE,
                Time(0),
                Time::after_start(TIMEOUT),
            ),
            state,
        })
    }

    /// Polls an operation until it finishes or must wait for held-back replies. `round` tags those
    /// replies with `index`, the operation's position in its batch.
    pub(super) fn advance(&self, index: usize, op: &mut RunningOp, round: &mut CommitRound<usize>) {
        let RunningOp { operation, state } = op;
        while !state.is_over {
            // Replicas need no clock for a put or a get.
            let mut send = |to, request: &Request| round.send(index, to, Time(0), request);
            match operation.poll() {
                Step::Send { to, request } => {
                    let reply = send(to, request);
                    state.on_sent(operation, to, reply);
                }
                Step::SendTopology { to } => {
                    let reply = send(to, &Request::Fence { topology: self.topology.load_full() });
                    state.on_sent(operation, to, reply);
                }
                Step::Replan(topology) => {
                    self.adopt(topology);
                    self.replan(operation, state);
                }
                Step::NewVersion { above } => {
                    self.clock.observe(above);
                    let version = self.clock.version();
                    state.version = Some(version);
                    operation.set_version(version);
                }
                // The embedded store keeps no hints. It counts the miss, and the next repair
                // updates the replica.
                Step::Hint { .. } => {
                    self.missed.fetch_add(1, Ordering::Relaxed);
                }
                Step::Outvoted(_) | Step::NewBallot { .. } | Step::Propose(_) => {
                    unreachable!(
                        "the store heeds no ballots: its locks keep the writes of a key apart"
                    )
                }
                Step::Answer(outcome) => state.outcome = Some(Ok(outcome)),
                Step::Wait if state.held_replies > 0 => return,
                // Replicas answer at once, so with nothing held back the operation waits only for
                // time to pass.
                Step::Wait => operation.on_time(operation.wake_at()),
                Step::Drained => state.is_over = true,
            }
        }
    }

    /// Continues under the newest topology, or ends the operation if no member is left. If the ring
    /// has become too small for the operation's consistency level, it needs all replicas instead.
    fn replan(&self, operation: &mut Operation, state: &mut InlineOpState) {
        let topology = self.topology.load();
        let level = state.level;
        if self.replan_at(operation, state, &topology, level).is_ok() {
            return;
        }
        if let Err(no_plan) = self.replan_at(operation, state, &topology, Level::All) {
            // An operation that has its outcome already keeps it.
            state.outcome.get_or_insert(Err(no_plan.into()));
            state.is_over = true;
        }
    }

    /// Replans the operation under `topology` at `level`. Changes nothing on error.
    fn replan_at(
        &self,
        operation: &mut Operation,
        state: &mut InlineOpState,
        topology: &Topology,
        level: Level,
    ) -> Result<(), NoPlan> {
        let token = operation.key().token();
        let may_keep_answers = true;
        // Only a put has a version.
        let Some(version) = state.version else {
            let (plan, repair) = topology.read_and_repair_plans(token, level)?;
            operation.replan_get(plan, repair, may_keep_answers);
            return Ok(());
        };

        let plan = topology.write_plan(token, level)?;
        // If a clear has covered the put's version, the replicas that stored it have dropped it,
        // and the others will refuse it. So restart with a new version, but not while replies are
        // held back: they are about the old version, and must not count for the new one.
        if state.held_replies == 0
            && let Some(newer) = self.version_after_clear(version, topology)
        {
            state.version = Some(newer);
            operation.replan_put_above(plan, newer);
        } else {
            operation.replan_put(plan, may_keep_answers);
        }
        Ok(())
    }

    /// Returns a new, higher version if the last clear in `topology` deletes `version`.
    #[inline]
    fn version_after_clear(&self, version: Version, topology: &Topology) -> Option<Version> {
        let cleared_before = topology.record().cleared_before;
        if version > cleared_before {
            return None;
        }
        self.clock.observe(cleared_before);
        Some(self.clock.version())
    }
}
