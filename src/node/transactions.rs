//! Runs the [procedures](crate::protocol::transaction) of transactions, each step as a task of this node.
//!
//! A procedure commits a client's transaction, unblocks a request that has met an intent, or *sweeps*: it finishes the
//! transactions whose intents or records have lain unchanged in this node's store for a while.

use std::collections::{BTreeMap, BTreeSet};

use super::coordinator::{ClientOp, ClientRequest, Task, TaskOwner};
use super::{Node, NodeEvent, NodeOutput, Now};
use crate::protocol::envelope::OperationId;
use crate::protocol::operation::{Goal, Outcome};
use crate::protocol::transaction::{
    Clocks, Conclusion, Demand, KeyStep, Phase, Procedure, StepFailure, StepResult, max_wait,
};
use crate::types::sync::Arc;
use crate::types::{Duration, Key, Level, Time, Transaction, TransactionId, Version};

/// The time between two sweeps. A transaction is aborted if it is pending at both, so this exceeds what the largest needs.
pub const SWEEP_EVERY: Duration = Duration::from_secs(10);

/// The running procedures of a node.
#[derive(Debug, Default)]
pub(super) struct Procedures {
    /// Each by the request that it serves; a sweep by [`OperationId::BACKGROUND`].
    running: BTreeMap<OperationId, RunningProcedure>,
    /// The time at which each procedure that waits for no step goes on.
    timers: BTreeSet<(Time, OperationId)>,
    /// The time of the next sweep; `None` while the store has nothing of a transaction.
    sweep_at: Option<Time>,
    /// The intents and records that the last sweep has seen, with their versions.
    swept: BTreeSet<(Key, Version)>,
}

#[derive(Debug)]
struct RunningProcedure {
    procedure: Procedure<Conclusion>,
    /// The request that starts again when the procedure has succeeded.
    blocked: Option<ClientRequest>,
    level: Level,
    /// The monotonic time from which no step begins.
    deadline: Time,
    /// The results of the present steps, by their numbers.
    results: BTreeMap<usize, StepResult>,
    steps: usize,
}

impl Procedures {
    pub(super) fn wake_at(&self) -> Time {
        let timer = self.timers.first().map_or(Time::NEVER, |(at, _)| *at);
        timer.min(self.sweep_at.unwrap_or(Time::NEVER))
    }
}

impl Node {
    /// Returns the requests that have a task or a procedure, some more than once. A sweep is
    /// [`OperationId::BACKGROUND`].
    pub fn operations(&self) -> impl Iterator<Item = OperationId> {
        let client = |task: &Task| if task.is_clean_up() { OperationId::BACKGROUND } else { task.operation() };
        self.tasks().map(client).chain(self.procedures.running.keys().copied())
    }

    /// Returns `true` if the client of `operation` is still to get its answer.
    pub fn owes_answer(&self, operation: OperationId) -> bool {
        self.procedures.running.contains_key(&operation)
            || self.tasks().any(|task| task.operation() == operation && !task.is_answered() && !task.is_clean_up())
    }

    pub(super) fn start_transaction(
        &mut self,
        now: &Now,
        operation: OperationId,
        transaction: Arc<Transaction>,
        request: &ClientRequest,
    ) {
        let procedure = Procedure::commit(transaction, max_wait(request.deadline.since(now.monotonic)));
        self.add_procedure(operation, procedure, None, (request.level, request.deadline));
        self.resume(now, operation);
    }

    /// Removes the intent of `transaction` that a request has met, and then starts the request again.
    pub(super) fn unblock(
        &mut self,
        now: &Now,
        operation: OperationId,
        request: ClientRequest,
        transaction: TransactionId,
    ) {
        self.emit(NodeEvent::Blocked(operation));
        let limits = (request.level, request.deadline);
        let max_wait = max_wait(request.deadline.since(now.monotonic));
        let procedure = Procedure::unblock(transaction, request.key.clone(), max_wait);
        self.add_procedure(operation, procedure, Some(request), limits);
        self.resume_soon(now, operation);
    }

    fn add_procedure(
        &mut self,
        operation: OperationId,
        procedure: Procedure<Conclusion>,
        blocked: Option<ClientRequest>,
        (level, deadline): (Level, Time),
    ) {
        let level = level.or_quorum(self.replica.topology().record().copies);
        let running = RunningProcedure { procedure, blocked, level, deadline, results: BTreeMap::new(), steps: 0 };
        self.procedures.running.insert(operation, running);
    }

    /// Takes the result of a procedure's step.
    pub(super) fn on_step_result(&mut self, now: &Now, operation: OperationId, number: usize, result: StepResult) {
        let Some(running) = self.procedures.running.get_mut(&operation) else { return };
        running.results.insert(number, result);
        if running.results.len() == running.steps {
            self.resume_soon(now, operation);
        }
    }

    /// A timer resumes it, because the caller is in the middle of a task.
    fn resume_soon(&mut self, now: &Now, operation: OperationId) {
        self.procedures.timers.insert((now.monotonic.plus(Duration::from_micros(1)), operation));
    }

    /// Resumes the procedures whose timers are due, and sweeps if that is due.
    pub(super) fn wake_procedures(&mut self, now: &Now) {
        while let Some(&(at, operation)) = self.procedures.timers.first()
            && at <= now.monotonic
        {
            self.procedures.timers.pop_first();
            self.resume(now, operation);
        }
        if self.procedures.sweep_at.take_if(|at| *at <= now.monotonic).is_some() {
            self.sweep(now);
        }
    }

    /// Runs a procedure until it waits. After its deadline all steps fail at once, so it ends.
    fn resume(&mut self, now: &Now, operation: OperationId) {
        let Some(mut running) = self.procedures.running.remove(&operation) else { return };
        let mut results: Vec<StepResult> = std::mem::take(&mut running.results).into_values().collect();
        let is_late = now.monotonic >= running.deadline;
        loop {
            // An intent at or below the last clear would count as deleted.
            let above = self.replica.topology().record().cleared_before;
            let clocks = Clocks { now: now.wall, version: self.clock.next_above(now.wall, above) };
            match running.procedure.resume(clocks, std::mem::take(&mut results)) {
                Demand::Run(_, steps) if is_late => {
                    let outcome = Ok(Outcome::Contended { may_have_written: false });
                    let too_late = |(key, _)| Err(Box::new(StepFailure { key, outcome: outcome.clone() }));
                    results = steps.into_iter().map(too_late).collect();
                }
                Demand::Pause(_) if is_late => {}
                Demand::Run(phase, steps) => return self.start_steps(now, operation, running, phase, steps),
                Demand::Pause(time) => {
                    self.procedures.timers.insert((now.monotonic.plus(time).min(running.deadline), operation));
                    self.procedures.running.insert(operation, running);
                    return;
                }
                Demand::Done(conclusion) => return self.conclude(now, operation, running.blocked, conclusion),
            }
        }
    }

    fn start_steps(
        &mut self,
        now: &Now,
        operation: OperationId,
        running: RunningProcedure,
        phase: Phase,
        steps: Vec<(Key, KeyStep)>,
    ) {
        if self.is_observed {
            let round_trips = steps.first().map_or(0, |(_, step)| step.round_trips());
            self.emit(NodeEvent::Phase { operation, phase, round_trips });
        }
        let level = running.level;
        // A sweep has no deadline, but each of its steps must end.
        let deadline = running.deadline.min(now.monotonic.plus(SWEEP_EVERY));
        self.procedures.running.insert(operation, RunningProcedure { steps: steps.len(), ..running });

        for (number, (key, step)) in steps.into_iter().enumerate() {
            let (op, goal) = match step {
                KeyStep::Get => (ClientOp::Get, None),
                KeyStep::Put { value, expires } => (ClientOp::Put { value, expires }, None),
                KeyStep::Change { change, expires } => (ClientOp::Change { change, expires }, None),
                // Like a get, it ends with the key's entry.
                KeyStep::Intent(change) => (ClientOp::Get, Some(Goal::Intent(change))),
            };
            self.start_task(now, operation, ClientRequest { key, op, level, deadline }, TaskOwner::Step(number), goal);
        }
    }

    fn conclude(&mut self, now: &Now, operation: OperationId, blocked: Option<ClientRequest>, conclusion: Conclusion) {
        match blocked {
            _ if operation == OperationId::BACKGROUND => {}
            Some(request) if conclusion.is_ok() => self.request(now, operation, request),
            _ => self.outputs.push(NodeOutput::Conclusion(operation, Box::new(conclusion))),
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
        if !transactions.is_empty() && !self.procedures.running.contains_key(&OperationId::BACKGROUND) {
            let procedure = Procedure::finish(transactions);
            self.add_procedure(OperationId::BACKGROUND, procedure, None, (Level::Quorum, Time::NEVER));
            self.resume(now, OperationId::BACKGROUND);
        }
    }
}
