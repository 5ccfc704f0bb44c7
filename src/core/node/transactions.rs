//! Runs the [procedures](crate::protocol::transaction) of transactions, each step as a task of this node.
//!
//! A procedure serves a client, or cleans up. Clean-up has no deadline, and its steps give way to rivals. It has two kinds:
//!
//! - It *unblocks* a key on which requests have met an intent. They share one procedure, and wait until their deadlines.
//! - In the background it finishes what a commit has left, or *sweeps*: it finishes the transactions whose intents or records
//!   have lain unchanged in this node's store for a while. One such procedure runs at a time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::coordinator::{ClientOp, ClientRequest, ProcedureId, StepId, Task, TaskOwner};
use super::{Node, NodeEvent, NodeOutput, Now};
use crate::protocol::envelope::{OperationId, TaskId};
use crate::protocol::operation::{Goal, Outcome};
use crate::protocol::transaction::{
    Blocker, Clocks, Conclusion, Demand, KeyStep, Phase, Procedure, StepFailure, StepResult, max_wait,
};
use crate::types::sync::Arc;
use crate::types::{CacheMode, Duration, Key, Level, Time, Transaction, TransactionId, Version};

/// The time between two sweeps. It is also the time for one step of clean-up, unless a client that waits allows more.
pub const SWEEP_EVERY: Duration = Duration::from_secs(10);

/// The running procedures of a node.
#[derive(Debug, Default)]
pub(super) struct Procedures {
    running: BTreeMap<ProcedureId, RunningProcedure>,
    /// The time at which each procedure that waits for no step goes on.
    timers: BTreeSet<(Time, ProcedureId)>,
    /// The procedures that wait for their turn in the background: the newest sweep, then the clean-up of commits.
    next_sweep: Option<Procedure<Conclusion>>,
    deferred: VecDeque<Procedure<Conclusion>>,
    /// The time of the next sweep; `None` while the store has nothing of a transaction.
    sweep_at: Option<Time>,
    /// The intents and records that the last sweep has seen, with their versions.
    swept: BTreeSet<(Key, Version)>,
}

#[derive(Debug)]
struct RunningProcedure {
    procedure: Procedure<Conclusion>,
    /// The request under which its steps are traced.
    operation: OperationId,
    /// The request that starts again when the procedure has succeeded.
    blocked: Option<ClientRequest>,
    level: Level,
    /// The monotonic time from which no step begins, and the most time for one step.
    deadline: Time,
    step_timeout: Duration,
    /// The results of the present steps, by their numbers.
    results: BTreeMap<usize, StepResult>,
    /// The tasks of the present steps.
    tasks: Vec<Option<TaskId>>,
    /// The procedure for whose end it waits.
    awaited: Option<ProcedureId>,
}

impl RunningProcedure {
    /// Returns a procedure without a client.
    fn new(procedure: Procedure<Conclusion>, operation: OperationId) -> RunningProcedure {
        RunningProcedure {
            procedure,
            operation,
            blocked: None,
            level: Level::Quorum,
            deadline: Time::NEVER,
            step_timeout: SWEEP_EVERY,
            results: BTreeMap::new(),
            tasks: Vec::new(),
            awaited: None,
        }
    }
}

impl Procedures {
    pub(super) fn wake_at(&self) -> Time {
        let timer = self.timers.first().map_or(Time::NEVER, |(at, _)| *at);
        timer.min(self.sweep_at.unwrap_or(Time::NEVER))
    }

    /// A timer resumes it, because the caller is in the middle of a task or of another procedure.
    fn resume_soon(&mut self, now: &Now, id: ProcedureId) {
        self.timers.insert((now.monotonic.plus(Duration::from_micros(1)), id));
    }

    /// Starts the next procedure in the background, unless one is running.
    fn start_deferred(&mut self, now: &Now) {
        if !self.running.contains_key(&ProcedureId::Background)
            && let Some(procedure) = self.next_sweep.take().or_else(|| self.deferred.pop_front())
        {
            self.running.insert(ProcedureId::Background, RunningProcedure::new(procedure, OperationId::BACKGROUND));
            self.resume_soon(now, ProcedureId::Background);
        }
    }

    /// Makes the procedure `id` wait until `blocker` is out of its way, or until its deadline.
    fn await_unblocking(&mut self, now: &Now, id: ProcedureId, mut running: RunningProcedure, blocker: Blocker) {
        let Some(key) = blocker.keys.first().cloned() else { unreachable!("a blocker was met on a key") };
        let is_patient = blocker.max_wait > Duration::ZERO;
        let shared = ProcedureId::Unblock { transaction: blocker.transaction, key, is_patient };
        if !self.running.contains_key(&shared) && self.running.len() < MAX_PROCEDURES {
            let step_timeout = running.deadline.since(now.monotonic).max(SWEEP_EVERY);
            let unblock = RunningProcedure::new(Procedure::unblock(blocker), running.operation);
            self.running.insert(shared.clone(), RunningProcedure { step_timeout, ..unblock });
            self.resume_soon(now, shared.clone());
        }

        running.awaited = Some(shared);
        self.timers.insert((running.deadline, id.clone()));
        self.running.insert(id, running);
    }

    /// Resumes the procedures that wait for the one that has `ended`.
    fn release(&mut self, now: &Now, ended: &ProcedureId, conclusion: &Conclusion) {
        let mut released = Vec::new();
        for (id, running) in &mut self.running {
            if running.awaited.take_if(|awaited| awaited == ended).is_some() {
                running.results = Blocker::results(conclusion).into_iter().enumerate().collect();
                self.timers.remove(&(running.deadline, id.clone()));
                released.push(id.clone());
            }
        }
        for id in released {
            self.resume_soon(now, id);
        }
    }
}

impl Node {
    /// Returns the requests that have a task or a procedure, some more than once. Clean-up is [`OperationId::BACKGROUND`].
    pub fn operations(&self) -> impl Iterator<Item = OperationId> {
        let of_task = |task: &Task| if task.is_clean_up() { OperationId::BACKGROUND } else { task.operation() };
        let of_procedure = |id: &ProcedureId| {
            if let ProcedureId::Client(operation) = id { *operation } else { OperationId::BACKGROUND }
        };
        self.tasks().map(of_task).chain(self.procedures.running.keys().map(of_procedure))
    }

    /// Returns `true` if the client of `operation` is still to get its answer.
    pub fn owes_answer(&self, operation: OperationId) -> bool {
        self.procedures.running.contains_key(&ProcedureId::Client(operation))
            || self.tasks().any(|task| task.operation() == operation && !task.is_answered() && !task.is_clean_up())
    }

    pub(super) fn start_transaction(
        &mut self,
        now: &Now,
        operation: OperationId,
        transaction: Arc<Transaction>,
        request: &ClientRequest,
    ) {
        let max_wait = max_wait(request.deadline.since(now.monotonic));
        let procedure = Procedure::commit(transaction, max_wait, self.replica.limits().transaction_window);
        self.add_client(operation, procedure, request, None);
        self.resume(now, ProcedureId::Client(operation));
    }

    /// Has the intent of `transaction` removed that a request has met, and then starts the request again.
    pub(super) fn unblock(
        &mut self,
        now: &Now,
        operation: OperationId,
        request: &ClientRequest,
        transaction: TransactionId,
    ) {
        self.emit(NodeEvent::Blocked(operation));
        // A request whose time is nearly over has no more right to abort the transaction.
        let max_wait = max_wait(request.deadline.since(now.monotonic)).max(Duration::from_micros(1));
        let procedure = Procedure::wait_for(Blocker { transaction, keys: vec![request.key.clone()], max_wait });
        self.add_client(operation, procedure, request, Some(request.clone()));
        self.procedures.resume_soon(now, ProcedureId::Client(operation));
    }

    fn add_client(
        &mut self,
        operation: OperationId,
        procedure: Procedure<Conclusion>,
        request: &ClientRequest,
        blocked: Option<ClientRequest>,
    ) {
        let running = RunningProcedure {
            blocked,
            level: request.level.or_quorum(self.replica.topology().record().copies),
            deadline: request.deadline,
            step_timeout: Duration::MAX,
            ..RunningProcedure::new(procedure, operation)
        };
        self.procedures.running.insert(ProcedureId::Client(operation), running);
    }

    /// Takes the result of a procedure's step.
    pub(super) fn on_step_result(&mut self, now: &Now, step: &StepId, result: StepResult) {
        let Some(running) = self.procedures.running.get_mut(&step.procedure) else { return };
        running.results.insert(step.number, result);
        if running.results.len() == running.tasks.len() {
            self.procedures.resume_soon(now, step.procedure.clone());
        }
    }

    /// Resumes the procedures whose timers are due, and sweeps if that is due.
    pub(super) fn wake_procedures(&mut self, now: &Now) {
        while self.procedures.timers.first().is_some_and(|(at, _)| *at <= now.monotonic)
            && let Some((_, id)) = self.procedures.timers.pop_first()
        {
            self.resume(now, id);
        }
        if self.procedures.sweep_at.take_if(|at| *at <= now.monotonic).is_some() {
            self.sweep(now);
        }
    }

    /// Runs a procedure until it waits. After its deadline all steps fail at once, so it ends.
    fn resume(&mut self, now: &Now, id: ProcedureId) {
        let Some(mut running) = self.procedures.running.remove(&id) else { return };
        let mut results: Vec<StepResult> = std::mem::take(&mut running.results).into_values().collect();
        if let Some(awaited) = running.awaited.take() {
            results.extend(self.failure_of_waiting(now, &awaited).map(Err));
        }
        running.tasks.clear();

        let is_late = now.monotonic >= running.deadline;
        loop {
            // An intent at or below the last clear would count as deleted.
            let above = self.replica.topology().record().cleared_before;
            let clocks = Clocks { now: now.wall, version: self.clock.next_above(now.wall, above) };
            match running.procedure.resume(clocks, std::mem::take(&mut results)) {
                Demand::Run(_, steps) if is_late => {
                    results = steps.into_iter().map(|(key, _)| Err(StepFailure::too_late(key))).collect();
                }
                Demand::Pause(_) if is_late => {}
                Demand::Run(phase, steps) => return self.start_steps(now, id, running, phase, steps),
                Demand::Pause(time) => {
                    self.procedures.timers.insert((now.monotonic.plus(time).min(running.deadline), id.clone()));
                    self.procedures.running.insert(id, running);
                    return;
                }
                Demand::Unblock(blocker) => return self.procedures.await_unblocking(now, id, running, blocker),
                Demand::Defer(clean_up) if self.procedures.deferred.len() < MAX_DEFERRED => {
                    self.procedures.deferred.push_back(clean_up);
                    self.procedures.start_deferred(now);
                }
                Demand::Defer(_) => {}
                Demand::Done(conclusion) => return self.conclude(now, &id, running.blocked, conclusion),
            }
        }
    }

    /// Returns the failure of a request whose deadline has come while it `awaited` the removal of an intent. It names the
    /// replicas that keep that waiting, if there are any.
    fn failure_of_waiting(&self, now: &Now, awaited: &ProcedureId) -> Option<Box<StepFailure>> {
        let ProcedureId::Unblock { key, .. } = awaited else { return None };
        let tasks = self.procedures.running.get(awaited).into_iter().flat_map(|running| running.tasks.iter().flatten());
        Some(match tasks.filter_map(|task| self.stall_of(now, *task)).next() {
            Some((key, missing)) => {
                Box::new(StepFailure { key: key.clone(), outcome: Ok(Outcome::Indeterminate(missing)) })
            }
            None => StepFailure::too_late(key.clone()),
        })
    }

    fn start_steps(
        &mut self,
        now: &Now,
        id: ProcedureId,
        running: RunningProcedure,
        phase: Phase,
        steps: Vec<(Key, KeyStep)>,
    ) {
        let RunningProcedure { operation, level, .. } = running;
        if self.is_observed {
            let round_trips = steps.first().map_or(0, |(_, step)| step.round_trips());
            self.emit(NodeEvent::Phase { operation, phase, round_trips });
        }
        let deadline = running.deadline.min(now.monotonic.plus(running.step_timeout));
        self.procedures.running.insert(id.clone(), RunningProcedure { tasks: vec![None; steps.len()], ..running });

        let mut tasks = Vec::with_capacity(steps.len());
        for (number, (key, step)) in steps.into_iter().enumerate() {
            let (op, goal) = match step {
                KeyStep::Get => (ClientOp::Get, None),
                KeyStep::Put { value, expires } => (ClientOp::Put { value, expires }, None),
                KeyStep::Change { change, expires } => (ClientOp::Change { change, expires }, None),
                // Like a get, it ends with the key's entry.
                KeyStep::Intent(change) => (ClientOp::Get, Some(Goal::Intent(change))),
            };
            let owner = TaskOwner::Step(Box::new(StepId { procedure: id.clone(), number }));
            let request = ClientRequest { key, op, level, cache: CacheMode::Peek, deadline };
            tasks.push(self.start_task(now, operation, request, owner, goal));
        }
        if let Some(running) = self.procedures.running.get_mut(&id) {
            running.tasks = tasks;
        }
    }

    fn conclude(&mut self, now: &Now, id: &ProcedureId, blocked: Option<ClientRequest>, conclusion: Conclusion) {
        match (id, blocked) {
            (ProcedureId::Background, _) => self.procedures.start_deferred(now),
            (ProcedureId::Unblock { .. }, _) => self.procedures.release(now, id, &conclusion),
            (ProcedureId::Client(operation), Some(request)) if conclusion.is_ok() => {
                self.request(now, *operation, request)
            }
            (ProcedureId::Client(operation), _) => {
                self.outputs.push(NodeOutput::Conclusion(*operation, Box::new(conclusion)))
            }
        }
    }

    /// Schedules a sweep, if the store has an intent or a record.
    pub(super) fn schedule_sweep(&mut self, now: &Now) {
        if self.procedures.sweep_at.is_none() && self.replica.store().has_unfinished() {
            self.procedures.sweep_at = Some(now.monotonic.plus(SWEEP_EVERY));
        }
    }

    /// Finishes the transactions of the entries that have not changed since the last sweep. If only this node has missed
    /// their end, the steps bring it up to date.
    fn sweep(&mut self, now: &Now) {
        self.schedule_sweep(now);
        let store = self.replica.store();
        let topology = self.replica.topology();
        let mut seen = store.unfinished();
        // No step would reach an entry that the node holds as a former owner, or change it on a failed log.
        seen.retain(|(key, _)| topology.is_replica(self.id(), key.token()) && store.failure().is_none());

        let old = seen.intersection(&self.procedures.swept).map(|(key, _)| key);
        // A log that cannot be read refuses requests too, which reports the error.
        let transactions = store.transactions_of(old).unwrap_or_default();
        self.procedures.swept = seen;
        self.procedures.next_sweep = (!transactions.is_empty())
            .then(|| Procedure::sweep(transactions, self.replica.limits().transaction_window));
        self.procedures.start_deferred(now);
    }
}

/// The number of procedures from which no further key is unblocked. Its requests then wait until their deadlines.
const MAX_PROCEDURES: usize = 16_384;
/// The most commits whose clean-up waits for its turn. The sweeps finish the others.
const MAX_DEFERRED: usize = 64;
