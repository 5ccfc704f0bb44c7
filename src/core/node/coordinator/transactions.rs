//! Schedules the *procedures* that run [transactions](crate::protocol::transaction) and clean up
//! after them. A procedure is a coroutine that asks for *steps*, operations on single keys. The
//! coordinator runs each step as a task.
//!
//! A transaction leaves an *intent*, a tentative write, on each key that it writes, and keeps its
//! state in a hidden *record*. There are three kinds of procedure (see [`ProcedureId`]):
//!
//! - `Client` commits a client's transaction, or holds back a request that has found an intent.
//! - `Unblock` resolves such an intent. Procedures that need an `Unblock` with the same id share
//!   it, and each waits for it until its own deadline.
//! - `Background` finishes a commit's remaining work, or *sweeps*: it resolves transactions whose
//!   intents or records have sat unchanged in the local store. Only one runs at a time.
//!
//! The last two are *cleanup*. They have no deadline, and their steps yield to competing updates.
//!
//! A procedure waits in one of three states, chosen by the [`Demand`] that it makes when resumed:
//!
//! ```text
//! added --> resumed --Done--> removed
//!            ^  +--Run------> running steps --all results are in----------+
//!            |  +--Pause----> paused ---------timer-----------------------+
//!            |  +--Unblock--> blocked --------cleanup ends, or deadline---+
//!            +------------------------------------------------------------+
//! ```

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::request::{ClientOp, ClientRequest};
use super::task::{ProcedureId, StepId};
use crate::node::local::Local;
use crate::node::{NodeEvent, NodeOutput, Now};
use crate::protocol::envelope::{OperationId, TaskId};
use crate::protocol::operation::{Goal, MissingReplicas, Outcome};
use crate::protocol::transaction::{
    Blocker, Clocks, Conclusion, Demand, KeyStep, Phase, Procedure, StepFailure, StepResult,
    max_wait,
};
use crate::types::sync::Arc;
use crate::types::{CacheMode, Duration, Key, Level, Time, Transaction, TransactionId, Version};

/// The sweep interval. Also the timeout for a cleanup step, unless a waiting client allows longer.
pub const SWEEP_EVERY: Duration = Duration::from_secs(10);

/// The running procedures of a node.
#[derive(Debug, Default)]
pub(super) struct Procedures {
    running: BTreeMap<ProcedureId, RunningProcedure>,
    /// When to resume each procedure that is not waiting for a step.
    timers: BTreeSet<(Time, ProcedureId)>,
    /// The latest sweep, until it starts. It goes before `deferred`.
    next_sweep: Option<Procedure<Conclusion>>,
    /// The cleanups that commits have left to the background.
    deferred: VecDeque<Procedure<Conclusion>>,
    /// When the next sweep is due; `None` while the store has no intents or transaction records.
    sweep_at: Option<Time>,
    /// The intents and records that the last sweep has seen, with their versions.
    last_seen: BTreeSet<(Key, Version)>,
}

#[derive(Debug)]
struct RunningProcedure {
    procedure: Procedure<Conclusion>,
    /// The request under which its steps are traced.
    operation: OperationId,
    /// The request to retry once the procedure succeeds.
    blocked_request: Option<ClientRequest>,
    level: Level,
    /// No step starts after this monotonic time.
    deadline: Time,
    step_timeout: Duration,
    wait: Wait,
}

/// What a procedure is waiting for.
#[derive(Debug)]
enum Wait {
    /// Its turn: it is new, paused or just unblocked. It resumes with these results.
    Turn(Vec<StepResult>),
    /// The results of its steps.
    Steps {
        /// The task of each step, or `None` if the step has not started.
        tasks: Vec<Option<TaskId>>,
        /// The results so far, by step number.
        results: BTreeMap<usize, StepResult>,
    },
    /// The end of this `Unblock` procedure, or its own deadline.
    Unblock(ProcedureId),
}

impl RunningProcedure {
    /// Returns a procedure with the settings of cleanup, which has no client.
    fn new(procedure: Procedure<Conclusion>, operation: OperationId) -> RunningProcedure {
        RunningProcedure {
            procedure,
            operation,
            blocked_request: None,
            level: Level::Quorum,
            deadline: Time::NEVER,
            step_timeout: SWEEP_EVERY,
            wait: Wait::Turn(Vec::new()),
        }
    }
}

/// What the coordinator must do after resuming a procedure.
pub(super) enum Next {
    Nothing,
    /// Start one task per step. A step with a [`Goal`] runs as an update with that goal, instead
    /// of the request's `op`.
    Steps(OperationId, Vec<(ClientRequest, Option<Goal>)>),
    /// Restart this request, which is no longer blocked by an intent.
    Retry(OperationId, ClientRequest),
}

impl Procedures {
    /// Returns the request that each procedure serves. Cleanup counts as
    /// [`OperationId::BACKGROUND`].
    pub(super) fn operations(&self) -> impl Iterator<Item = OperationId> {
        self.running.keys().map(|id| match id {
            ProcedureId::Client(operation) => *operation,
            _ => OperationId::BACKGROUND,
        })
    }

    pub(super) fn serves(&self, operation: OperationId) -> bool {
        self.running.contains_key(&ProcedureId::Client(operation))
    }

    pub(super) fn wake_at(&self) -> Time {
        let timer = self.timers.first().map_or(Time::NEVER, |(at, _)| *at);
        timer.min(self.sweep_at.unwrap_or(Time::NEVER))
    }

    /// Adds the procedure that commits a client's transaction. The caller resumes it.
    pub(super) fn add_transaction(
        &mut self,
        now: &Now,
        local: &Local,
        operation: OperationId,
        transaction: Arc<Transaction>,
        request: &ClientRequest,
    ) {
        let max_wait = max_wait(request.deadline.since(now.monotonic));
        let procedure =
            Procedure::commit(transaction, max_wait, local.replica.limits().transaction_window);
        self.add_client(local, operation, procedure, request, None);
    }

    /// Holds back `request`, which has found an intent of `transaction`. Adds a procedure that
    /// waits until the intent is resolved, and then ends with [`Next::Retry`].
    pub(super) fn unblock(
        &mut self,
        now: &Now,
        local: &mut Local,
        operation: OperationId,
        request: &ClientRequest,
        transaction: TransactionId,
    ) {
        local.emit(NodeEvent::Blocked(operation));
        // A `max_wait` of zero would abort the transaction at once. A request must not do that just
        // because it is close to its deadline.
        let max_wait =
            max_wait(request.deadline.since(now.monotonic)).max(Duration::from_micros(1));
        let procedure =
            Procedure::wait_for(Blocker { transaction, keys: vec![request.key.clone()], max_wait });
        self.add_client(local, operation, procedure, request, Some(request.clone()));
        self.resume_soon(now, ProcedureId::Client(operation));
    }

    /// Adds a procedure that serves a client, with the level and the deadline of its `request`.
    fn add_client(
        &mut self,
        local: &Local,
        operation: OperationId,
        procedure: Procedure<Conclusion>,
        request: &ClientRequest,
        blocked_request: Option<ClientRequest>,
    ) {
        let running = RunningProcedure {
            blocked_request,
            level: request.level.or_quorum(local.replica.topology().record().replicas),
            deadline: request.deadline,
            step_timeout: Duration::MAX,
            ..RunningProcedure::new(procedure, operation)
        };
        self.running.insert(ProcedureId::Client(operation), running);
    }

    /// Records the tasks that the coordinator has started for [`Next::Steps`].
    pub(super) fn on_steps_started(&mut self, id: &ProcedureId, started: Vec<Option<TaskId>>) {
        if let Some(running) = self.running.get_mut(id)
            && let Wait::Steps { tasks, .. } = &mut running.wait
        {
            *tasks = started;
        }
    }

    /// Records a step's result, and resumes the procedure once all results are in.
    pub(super) fn on_step_result(&mut self, now: &Now, step: &StepId, result: StepResult) {
        let Some(running) = self.running.get_mut(&step.procedure) else { return };
        let Wait::Steps { tasks, results } = &mut running.wait else { return };
        results.insert(step.number, result);
        if results.len() == tasks.len() {
            self.resume_soon(now, step.procedure.clone());
        }
    }

    /// Returns the next procedure whose timer is due.
    pub(super) fn take_due(&mut self, now: &Now) -> Option<ProcedureId> {
        let (at, _) = self.timers.first()?;
        if *at > now.monotonic {
            return None;
        }
        self.timers.pop_first().map(|(_, id)| id)
    }

    /// Runs a procedure until it has to wait. Past its deadline every step fails immediately, so
    /// the procedure ends.
    ///
    /// `timeout_error` comes from [`Self::wait_failure`]. It is set if the procedure was blocked,
    /// and its deadline has come before the intent was resolved.
    pub(super) fn resume(
        &mut self,
        now: &Now,
        local: &mut Local,
        id: ProcedureId,
        timeout_error: Option<Box<StepFailure>>,
    ) -> Next {
        let Some(mut running) = self.running.remove(&id) else { return Next::Nothing };

        // End the procedure's wait, and collect the results to pass to it.
        let mut results = match std::mem::replace(&mut running.wait, Wait::Turn(Vec::new())) {
            Wait::Turn(results) => results,
            Wait::Steps { results, .. } => results.into_values().collect(),
            Wait::Unblock(_) => timeout_error.into_iter().map(Err).collect(),
        };

        let is_late = now.monotonic >= running.deadline;
        loop {
            // The procedure gets a fresh version. It must be above that of the last `clear --data`,
            // or the procedure's intents would count as deleted.
            let cleared_before = local.replica.topology().record().cleared_before;
            let version = local.clock.next_above(now.wall, cleared_before);
            let clocks = Clocks { now: now.wall, version };
            match running.procedure.resume(clocks, std::mem::take(&mut results)) {
                // Past the deadline, fail the steps without running them, and skip pauses.
                Demand::Run(_, steps) if is_late => {
                    results =
                        steps.into_iter().map(|(key, _)| Err(StepFailure::too_late(key))).collect();
                }
                Demand::Pause(_) if is_late => {}

                Demand::Run(phase, steps) => {
                    return self.begin_steps(now, local, id, running, phase, steps);
                }
                Demand::Pause(time) => {
                    let resume_at = (now.monotonic + time).min(running.deadline);
                    self.timers.insert((resume_at, id.clone()));
                    self.running.insert(id, running);
                    return Next::Nothing;
                }
                Demand::Unblock(blocker) => {
                    self.await_unblocking(now, id, running, blocker);
                    return Next::Nothing;
                }
                Demand::Defer(clean_up) if self.deferred.len() < MAX_DEFERRED => {
                    self.deferred.push_back(clean_up);
                    self.start_background(now);
                }
                // The queue is full. A sweep does this work later.
                Demand::Defer(_) => {}
                Demand::Done(conclusion) => {
                    return self.conclude(now, local, &id, running.blocked_request, conclusion);
                }
            }
        }
    }

    /// Returns the timeout error for a procedure that is still waiting for an intent to be
    /// resolved, and `None` for any other procedure.
    ///
    /// The error names the replicas that are stalling the cleanup, if any. `stall_of` returns the
    /// key and the missing replicas of a task that is stalled.
    pub(super) fn wait_failure<'a>(
        &self,
        id: &ProcedureId,
        stall_of: impl Fn(TaskId) -> Option<(&'a Key, MissingReplicas)>,
    ) -> Option<Box<StepFailure>> {
        let Wait::Unblock(awaited) = &self.running.get(id)?.wait else { return None };
        let ProcedureId::Unblock { key, .. } = awaited else { return None };

        // Find a step of the cleanup that is waiting for replicas.
        let stall = match self.running.get(awaited).map(|cleanup| &cleanup.wait) {
            Some(Wait::Steps { tasks, .. }) => tasks.iter().flatten().copied().find_map(stall_of),
            _ => None,
        };
        let Some((stalled_key, missing)) = stall else {
            return Some(StepFailure::too_late(key.clone()));
        };
        let outcome = Ok(Outcome::Indeterminate(missing));
        Some(Box::new(StepFailure { key: stalled_key.clone(), outcome }))
    }

    /// Makes the procedure wait for `steps`, and returns the request for each.
    fn begin_steps(
        &mut self,
        now: &Now,
        local: &mut Local,
        id: ProcedureId,
        running: RunningProcedure,
        phase: Phase,
        steps: Vec<(Key, KeyStep)>,
    ) -> Next {
        let RunningProcedure { operation, level, .. } = running;
        if local.is_observed {
            let round_trips = steps.first().map_or(0, |(_, step)| step.round_trips());
            local.emit(NodeEvent::Phase { operation, phase, round_trips });
        }

        let deadline = running.deadline.min(now.monotonic + running.step_timeout);
        // The coordinator fills in the tasks once it has started them.
        let wait = Wait::Steps { tasks: vec![None; steps.len()], results: BTreeMap::new() };
        self.running.insert(id, RunningProcedure { wait, ..running });

        let mut requests = Vec::with_capacity(steps.len());
        for (key, step) in steps {
            let (op, goal) = match step {
                KeyStep::Get => (ClientOp::Get, None),
                KeyStep::Put { value, expires } => (ClientOp::Put { value, expires }, None),
                KeyStep::Change { change, expires } => (ClientOp::Change { change, expires }, None),
                // Like a get, this step returns the key's entry.
                KeyStep::Intent(change) => (ClientOp::Get, Some(Goal::Intent(change))),
            };
            let request = ClientRequest { key, op, level, cache: CacheMode::Peek, deadline };
            requests.push((request, goal));
        }
        Next::Steps(operation, requests)
    }

    /// Passes the result of a finished procedure to whatever waits for it.
    fn conclude(
        &mut self,
        now: &Now,
        local: &mut Local,
        id: &ProcedureId,
        blocked_request: Option<ClientRequest>,
        conclusion: Conclusion,
    ) -> Next {
        match id {
            ProcedureId::Client(operation) => {
                if let Some(request) = blocked_request
                    && conclusion.is_ok()
                {
                    return Next::Retry(*operation, request);
                }
                local.output(NodeOutput::Conclusion(*operation, Box::new(conclusion)));
            }
            ProcedureId::Unblock { .. } => self.resume_waiters(now, id, &conclusion),
            ProcedureId::Background => self.start_background(now),
        }
        Next::Nothing
    }

    /// Schedules a sweep, if the store has an intent or a record.
    pub(super) fn schedule_sweep(&mut self, now: &Now, local: &Local) {
        if self.sweep_at.is_none() && local.replica.store().has_unfinished() {
            self.sweep_at = Some(now.monotonic + SWEEP_EVERY);
        }
    }

    /// Queues a sweep of the transactions whose intents or records are unchanged since the last
    /// sweep. Such a transaction may be abandoned. Or it has finished and only this node missed the
    /// cleanup, in which case the same steps bring the node up to date.
    pub(super) fn sweep_if_due(&mut self, now: &Now, local: &Local) {
        let is_due = self.sweep_at.is_some_and(|at| at <= now.monotonic);
        if !is_due {
            return;
        }
        self.sweep_at = None;
        self.schedule_sweep(now, local);

        let store = local.replica.store();
        let topology = local.replica.topology();
        let mut seen = store.unfinished();
        // Skip entries that no step could change: this node no longer owns them, or its WAL has
        // failed.
        seen.retain(|(key, _)| {
            topology.is_replica(local.replica.id(), key.token()) && store.failure().is_none()
        });

        let unchanged = seen.intersection(&self.last_seen).map(|(key, _)| key);
        // Safe to ignore a read error: client requests will report it.
        let transactions = store.transactions_of(unchanged).unwrap_or_default();
        self.last_seen = seen;

        let window = local.replica.limits().transaction_window;
        self.next_sweep = if transactions.is_empty() {
            None
        } else {
            Some(Procedure::sweep(transactions, window))
        };
        self.start_background(now);
    }

    /// Sets a timer that resumes a procedure in a microsecond. The caller cannot resume it
    /// directly, because the caller is in the middle of a task or another procedure.
    fn resume_soon(&mut self, now: &Now, id: ProcedureId) {
        self.timers.insert((now.monotonic + Duration::from_micros(1), id));
    }

    /// Starts the next queued background procedure, unless one is running.
    fn start_background(&mut self, now: &Now) {
        if self.running.contains_key(&ProcedureId::Background) {
            return;
        }
        let next = self.next_sweep.take().or_else(|| self.deferred.pop_front());
        let Some(procedure) = next else { return };

        let running = RunningProcedure::new(procedure, OperationId::BACKGROUND);
        self.running.insert(ProcedureId::Background, running);
        self.resume_soon(now, ProcedureId::Background);
    }

    /// Suspends the procedure `id` until the intents of `blocker` are resolved, or its deadline
    /// passes.
    fn await_unblocking(
        &mut self,
        now: &Now,
        id: ProcedureId,
        mut running: RunningProcedure,
        blocker: Blocker,
    ) {
        let key = blocker.keys.first().expect("a blocker was met on a key").clone();
        let waits_before_abort = blocker.max_wait > Duration::ZERO;
        let shared =
            ProcedureId::Unblock { transaction: blocker.transaction, key, waits_before_abort };

        // The first procedure that the intent blocks starts the cleanup, and the others share it.
        if !self.running.contains_key(&shared) && self.running.len() < MAX_PROCEDURES {
            // The cleanup may outlive this procedure. Each of its steps gets the time that this
            // procedure has left, but at least as long as a step of background cleanup.
            let step_timeout = running.deadline.since(now.monotonic).max(SWEEP_EVERY);
            let unblock = RunningProcedure::new(Procedure::unblock(blocker), running.operation);
            self.running.insert(shared.clone(), RunningProcedure { step_timeout, ..unblock });
            self.resume_soon(now, shared.clone());
        }

        running.wait = Wait::Unblock(shared);
        self.timers.insert((running.deadline, id.clone()));
        self.running.insert(id, running);
    }

    /// Resumes the procedures that were waiting for `ended`.
    fn resume_waiters(&mut self, now: &Now, ended: &ProcedureId, conclusion: &Conclusion) {
        let mut released = Vec::new();
        for (id, running) in &mut self.running {
            if matches!(&running.wait, Wait::Unblock(awaited) if awaited == ended) {
                running.wait = Wait::Turn(Blocker::results(conclusion));
                self.timers.remove(&(running.deadline, id.clone()));
                released.push(id.clone());
            }
        }
        for id in released {
            self.resume_soon(now, id);
        }
    }
}

/// With this many procedures running, no more keys are unblocked, and blocked requests time out.
const MAX_PROCEDURES: usize = 16_384;
/// Limits the queue of post-commit cleanups. Sweeps pick up the overflow.
const MAX_DEFERRED: usize = 64;
