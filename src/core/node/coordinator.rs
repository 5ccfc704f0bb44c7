//! The coordinator: turns a client request into an [`Operation`], and carries out the operation's
//! steps.
//!
//! If too few replicas are believed alive, the coordinator fails the request without sending
//! anything, because no node may hold a write that was reported as failed (KV-6).
//!
//! Each operation runs as a [`Task`]. It starts with a *plan*: the replicas to ask and the quorum
//! to reach. After every reply and timer, [`Coordinator::drive`] asks the operation what to do
//! next. Most gets and puts only take the top row:
//!
//! ```text
//! request --plan--> running ---quorum or deadline---> answered --drained--> removed
//!    |                 | outvoted by an update          ^   ^
//!    |                 v                                |   |
//!    |              waiting for a shared read --result--+   |
//!    |                 | a put that is still undecided      |
//!    |                 v                                    |
//!    +---update---> queued --first for its key--> updating -+
//! ```
//!
//! A task can time out in any state. Once answered, it stays to collect late replies and leave
//! hints.
//!
//! - An [*update*](updates) is an atomic read-modify-write, such as an increment. It runs Paxos on
//!   its key.
//! - A get or put is *outvoted* if it misses its majority because replicas have promised a
//!   concurrent update a higher ballot. It then waits for a [*shared read*](shared_reads): one
//!   repeated get that serves all outvoted requests of the key.
//! - A transaction runs as a [*procedure*](transactions), which starts one task for each of its
//!   reads and writes (its *steps*).

mod request;
mod shared_reads;
mod task;
mod transactions;
mod updates;

pub use request::{ClientAnswer, ClientOp, ClientRequest};
pub use task::Task;
pub use transactions::SWEEP_EVERY;

use super::control_plane::ControlPlane;
use super::hinted_handoff::HintedHandoff;
use super::local::Local;
use super::{NodeEvent, NodeOutput, Now};
use crate::protocol::envelope::{Body, OperationId, RequestId, TaskId};
use crate::protocol::message::{Refusal, Reply, Request};
use crate::protocol::operation::{
    Effect, Goal, MissingReplicas, NodeList, Operation, Outcome, RETRY_EVERY, Step, Unavailable,
    believed_dead,
};
use crate::protocol::quorum::{Tally, VoteResult};
use crate::protocol::resends::ResendBudget;
use crate::protocol::transaction::{StepFailure, StepSuccess};
use crate::ring::topology::{Need, Topology};
use crate::types::sync::Arc;
use crate::types::{CacheMode, Duration, Entry, Key, NodeId, Replicas, Time, Version};
use request::PlanSummary;
use shared_reads::SharedReads;
use task::{ProcedureId, RunningTask, StepId, TaskMode, TaskOwner, Tasks};
use transactions::{Next, Procedures};
use updates::UpdateQueues;

/// The client requests that a node is coordinating.
#[derive(Debug)]
pub(super) struct Coordinator {
    tasks: Tasks,
    next_task: u64,
    updates: UpdateQueues,
    shared_reads: SharedReads,
    procedures: Procedures,
    resends: ResendBudget,
    /// See [`NodeConfig::hedge`](super::NodeConfig::hedge).
    pub hedge: Option<Duration>,
}

/// The current time and the node's lower layers, lent to the coordinator for one call.
pub(super) struct Context<'a> {
    pub now: &'a Now,
    pub control: &'a mut ControlPlane,
    pub handoff: &'a mut HintedHandoff,
    pub local: &'a mut Local,
}

/// Why a task is driven.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wakeup {
    /// Its timer fired because a reply is missing. The [`ResendBudget`] may withhold the resends.
    Retry,
    /// Any other cause, such as its start, a reply or a new plan.
    Other,
}

impl Coordinator {
    pub(super) fn new(hedge: Option<Duration>) -> Coordinator {
        Coordinator {
            tasks: Tasks::default(),
            next_task: 0,
            updates: UpdateQueues::default(),
            shared_reads: SharedReads::default(),
            procedures: Procedures::default(),
            resends: ResendBudget::default(),
            hedge,
        }
    }

    /// Starts a client request.
    pub(super) fn request(
        &mut self,
        cx: &mut Context<'_>,
        operation_id: OperationId,
        request: ClientRequest,
    ) {
        cx.local.watch_clock(cx.now);
        match &request.op {
            ClientOp::Transaction(transaction) => {
                let transaction = Arc::clone(transaction);
                self.procedures.add_transaction(
                    cx.now,
                    cx.local,
                    operation_id,
                    transaction,
                    &request,
                );
                self.resume_procedure(cx, ProcedureId::Client(operation_id));
            }
            _ => {
                self.start_task(cx, operation_id, request, TaskOwner::Client, None);
            }
        }
    }

    /// Handles a replica's reply to a request that was `sent` at the given time. Ignores the reply
    /// if the task has begun another attempt since, for example with a new version.
    pub(super) fn on_reply(
        &mut self,
        cx: &mut Context<'_>,
        from: NodeId,
        (id, attempt): (TaskId, u8),
        sent: Time,
        answer: Result<Reply, Refusal>,
    ) {
        self.resends.on_answer(cx.now.monotonic, from, sent);
        // `drive` puts the task back, unless this reply completes it.
        let Some((mut task, mut operation)) =
            self.tasks.take_if(id, |task| task.attempt == attempt)
        else {
            return;
        };

        if matches!(&answer, Ok(Reply::Stored { token, .. }) if *token == task.key().token()) {
            task.confirmed.push(from);
        }

        // A replica may reply that it has a newer version. If its time is after the horizon, it is
        // from the future: a wrong clock issued it, and the put must retry above it. The horizon
        // allows for skew, unless all nodes read the same clock.
        if task.written.is_some() && task.mode == TaskMode::Plain {
            let wall = cx.now.wall;
            let is_shared = cx.local.clock_watch.is_shared;
            let horizon = if is_shared { wall } else { cx.local.clock.horizon(wall) };
            operation.set_horizon(horizon);
        }

        // After a process pause, a reply can arrive past the deadline but before the timer fires.
        // If that reply completed the read of a delete, the tombstone would get a new version, and
        // delete values written after the client gave up. So the delete times out instead.
        let is_overdue = !task.is_answered && cx.now.monotonic > task.request.deadline;
        if is_overdue && matches!(task.request.op, ClientOp::Delete) {
            operation.on_time(cx.now.monotonic);
        } else {
            operation.on_reply(from, answer);
        }
        self.drive(cx, task, operation, Wakeup::Other);
    }

    pub(super) fn wake_at(&self) -> Time {
        self.tasks.wake_at().min(self.shared_reads.wake_at()).min(self.procedures.wake_at())
    }

    /// Runs the timers that are due.
    pub(super) fn on_time(&mut self, cx: &mut Context<'_>) {
        while let Some((mut task, mut operation)) = self.tasks.take_due(cx.now) {
            // A task normally learns of a new epoch when a replica refuses its request. But the
            // replicas may have left in an aborted ring change and never reply, so check here too.
            let is_outdated =
                !task.is_answered && task.planned.epoch < cx.local.replica.topology_epoch();
            if is_outdated {
                cx.adopt(&cx.local.replica.topology());
                task.replan(cx.local, &mut operation);
            }
            operation.on_time(cx.now.monotonic);
            let wakeup =
                if task.is_answered || is_outdated { Wakeup::Other } else { Wakeup::Retry };
            self.drive(cx, task, operation, wakeup);
        }

        // Start the shared reads and the procedures whose pause is over.
        while let Some((operation_id, get)) =
            self.shared_reads.take_due(cx.now, &self.tasks, TaskId(self.next_task))
        {
            self.start_task(cx, operation_id, get, TaskOwner::SharedRead, None);
        }
        while let Some(id) = self.procedures.take_due(cx.now) {
            self.resume_procedure(cx, id);
        }
        self.procedures.sweep_if_due(cx.now, cx.local);
    }

    /// Times out every task immediately.
    pub(super) fn time_out_tasks(&mut self, cx: &mut Context<'_>) {
        for (task, mut operation) in self.tasks.take_all() {
            operation.on_time(task.request.deadline);
            self.drive(cx, task, operation, Wakeup::Other);
        }
    }

    /// Schedules a *sweep*, which resolves abandoned transactions, if the store may hold any.
    pub(super) fn schedule_sweep(&mut self, now: &Now, local: &Local) {
        self.procedures.schedule_sweep(now, local);
    }

    pub(super) fn tasks(&self) -> impl Iterator<Item = &Task> {
        self.tasks.iter()
    }

    /// Returns a task, unless it has moved on from `attempt`.
    pub(super) fn task(&self, id: TaskId, attempt: u8) -> Option<&Task> {
        let (task, _) = self.tasks.get(id)?;
        if task.attempt == attempt { Some(task) } else { None }
    }

    pub(super) fn operations(&self) -> impl Iterator<Item = OperationId> {
        let task_operations = self.tasks().map(|task| {
            if task.is_clean_up() { OperationId::BACKGROUND } else { task.operation() }
        });
        task_operations.chain(self.procedures.operations())
    }

    /// Returns `true` if the client of `operation` is still waiting for a response.
    pub(super) fn owes_answer(&self, operation: OperationId) -> bool {
        if self.procedures.serves(operation) {
            return true;
        }
        self.tasks()
            .any(|task| task.operation() == operation && !task.is_answered() && !task.is_clean_up())
    }

    #[cfg(test)]
    pub(super) fn has_tasks(&self) -> bool {
        !self.tasks.is_empty()
    }

    #[cfg(test)]
    pub(super) fn has_queued_updates(&self) -> bool {
        !self.updates.is_empty()
    }

    /// Starts a task for `request`. A transaction step may pass `update_goal`, to run an update
    /// with that goal instead of the request's `op`.
    ///
    /// If planning fails, the `owner` gets the error at once, and this returns `None`.
    fn start_task(
        &mut self,
        cx: &mut Context<'_>,
        operation_id: OperationId,
        request: ClientRequest,
        owner: TaskOwner,
        update_goal: Option<Goal>,
    ) -> Option<TaskId> {
        let id = TaskId(self.next_task);
        let mut task = Box::new(Task::new(cx.now, id, operation_id, request, owner));

        let planned = match update_goal {
            Some(goal) => self.plan_update(cx, &mut task, goal).map(Box::new),
            None => self.plan(cx, &mut task),
        };
        match planned {
            Ok(mut operation) => {
                self.next_task += 1;
                operation.heed_ballots();
                self.drive(cx, task, operation, Wakeup::Other);
                Some(id)
            }
            Err(unavailable) => {
                self.refuse(cx, &task, unavailable);
                None
            }
        }
    }

    /// Plans the task with this node's topology, and creates its operation.
    fn plan(
        &mut self,
        cx: &mut Context<'_>,
        task: &mut Task,
    ) -> Result<Box<Operation>, Unavailable> {
        let ClientRequest { key, op, level, cache, deadline } = task.request.clone();
        let now = cx.now.monotonic;
        let topology = cx.local.replica.topology();
        task.is_in_ring_change = topology.stage().is_some();

        match op {
            ClientOp::Put { value, expires } => {
                let plan = topology.write_plan(key.token(), level)?;
                let absent = cx.absent(&plan.current, plan.next.as_ref())?;
                task.planned = PlanSummary::new(plan.epoch, &plan.current, plan.next.as_ref());

                // A version at or below the last clear would count as deleted.
                let cleared_before = topology.record().cleared_before;
                let entry = task.assign_version(cx.now, cx.local, value, expires, cleared_before);
                Ok(Box::new(Operation::put(plan, key, entry, absent, now, deadline)))
            }

            // A delete begins as a read too. `on_outcome` then starts its write.
            ClientOp::Get | ClientOp::Delete => {
                let (mut plan, repair) = topology.read_and_repair_plans(key.token(), level)?;
                let absent = cx.absent(&plan.current, plan.next.as_ref())?;
                task.planned = PlanSummary::new(plan.epoch, &plan.current, plan.next.as_ref());
                if !plan.blocking_repair {
                    plan.current.replicas = cx.spread(plan.current.replicas);
                }

                // The read of a delete is not a client's read, so it leaves the cache alone.
                let cache = if op.is_write() { CacheMode::Peek } else { cache };
                let mut get =
                    Box::new(Operation::get(plan, repair, key, cache, absent, now, deadline));
                get.hedge_after(now, self.hedge);
                Ok(get)
            }

            ClientOp::Change { change, expires } => {
                self.plan_update(cx, task, Goal::Change { change, expires }).map(Box::new)
            }
            ClientOp::Transaction(_) => unreachable!("a transaction runs as a procedure"),
        }
    }

    /// Plans an update, and queues it behind other updates of the key.
    fn plan_update(
        &mut self,
        cx: &mut Context<'_>,
        task: &mut Task,
        goal: Goal,
    ) -> Result<Operation, Unavailable> {
        // Only check that the ring has enough nodes for the level. Paxos needs a majority even if
        // the level asks for less, so it gets its own plan.
        cx.local.replica.topology().write_plan(task.key().token(), task.request.level)?;
        let plan = task.majority_plan(cx.local);
        let absent = cx.absent(&plan.current, plan.next.as_ref())?;
        Ok(self.updates.enqueue(task, plan, goal, absent))
    }

    /// Carries out the operation's steps until it finishes or has to wait.
    fn drive(
        &mut self,
        cx: &mut Context<'_>,
        mut task: Box<Task>,
        mut operation: Box<Operation>,
        wakeup: Wakeup,
    ) {
        let mut is_retry = wakeup == Wakeup::Retry;
        loop {
            // This is inside the loop because `Step::Outvoted` replaces the operation.
            operation.set_clocks(cx.now.monotonic, cx.now.wall);
            let step = operation.poll();

            // The requests that follow any other step, such as a new ballot, are not retries.
            if !matches!(step, Step::Send { .. } | Step::SendTopology { .. } | Step::Hint { .. }) {
                is_retry = false;
            }

            match step {
                Step::Send { to, request } => {
                    let request = request.clone();
                    self.send(cx, &mut task, &mut operation, to, request, is_retry);
                }
                Step::SendTopology { to } => {
                    let id = cx.request_id(&task);
                    cx.local.send_topology(to, id);
                }
                Step::Replan(topology) => {
                    cx.adopt(&topology);
                    task.replan(cx.local, &mut operation);
                }
                Step::NewVersion { above } => cx.renew_version(&mut task, &mut operation, above),
                Step::Hint { target } => cx.keep_hint(&mut task, target),
                Step::NewBallot { above } => task.prepare(cx.now, cx.local, &mut operation, above),
                Step::Propose(entry) => task.note_entry(cx.local, entry),

                // An outvoted request waits for a read that it shares with others of its key.
                Step::Outvoted(goal) if task.owner != TaskOwner::SharedRead => {
                    *operation = self.shared_reads.join(cx.now, cx.local, &mut task, goal);
                }
                // The shared read itself is outvoted. A new task repeats it after a pause, unless
                // it has waited long enough to take a ballot of its own.
                Step::Outvoted(goal) => {
                    if let Goal::Get { ballot } = goal
                        && self.shared_reads.try_read_again(cx.now, cx.local, &task, ballot)
                    {
                        return self.tasks.remove(&task);
                    }
                    *operation = self.updates.continue_as_update(cx.local, &mut task, goal);
                }

                Step::Answer(outcome) => self.on_outcome(cx, &mut task, outcome, &operation),
                // An answered shared read needs no more replies, and its deadline may be a minute
                // away.
                Step::Wait if task.is_answered && task.owner == TaskOwner::SharedRead => {
                    return self.tasks.remove(&task);
                }
                Step::Wait => break,
                Step::Drained => return self.tasks.remove(&task),
            }
        }

        let wake_at = operation.wake_at();
        self.tasks.park(cx.now, (task, operation), wake_at);
    }

    /// Sends a request to a replica, unless the retry budget withholds it.
    #[inline]
    fn send(
        &mut self,
        cx: &mut Context<'_>,
        task: &mut Task,
        operation: &mut Operation,
        to: NodeId,
        request: Request,
        is_retry: bool,
    ) {
        let now = cx.now.monotonic;
        let is_extra = is_retry || operation.is_speculative();
        if self.resends.admit(now, &mut task.sent, to, &request, is_extra) {
            let id = cx.request_id(task);
            cx.local.send(to, id, Body::Request(request));
        } else {
            operation.withhold(to, task.sent.next_try(now));
        }
    }

    /// Delivers a task's outcome, unless the request has more to do: wait for a transaction, or
    /// write a delete's tombstone.
    fn on_outcome(
        &mut self,
        cx: &mut Context<'_>,
        task: &mut Task,
        mut outcome: Outcome,
        operation: &Operation,
    ) {
        task.is_answered = true;
        if task.mode != TaskMode::Plain {
            outcome = self.finish_update(cx.now, task, outcome, operation);
        }
        if task.owner == TaskOwner::SharedRead {
            return self.share_outcome(cx, task, &outcome, operation);
        }

        // An intent is a write whose transaction may or may not have committed. A client that reads
        // one waits until it is resolved, then reads again. A read below a majority guarantees no
        // ordering, so it returns the old value instead.
        if let Outcome::Found { entry: Some(entry), .. } = &outcome
            && let Some(intent) = entry.intent()
            && task.owner == TaskOwner::Client
            && task.planned.is_majority()
        {
            let blocker = intent.transaction;
            self.procedures.unblock(cx.now, cx.local, task.operation(), &task.request, blocker);
            return;
        }

        if let (ClientOp::Delete, Outcome::Found { entry, .. }) = (&task.request.op, &outcome) {
            return self.write_tombstone(cx, task, entry.as_ref());
        }

        let answer =
            task.answer(Ok(outcome), operation.effect().cloned(), operation.versions_seen());
        self.deliver(cx, &task.owner, answer, operation.floor());
    }

    /// Starts the key's next update, and returns the `outcome` that the task's owner should see.
    fn finish_update(
        &mut self,
        now: &Now,
        task: &mut Task,
        outcome: Outcome,
        operation: &Operation,
    ) -> Outcome {
        if let Some(next) = self.updates.dequeue(task) {
            self.tasks.begin_update(now, next);
        }

        // A conditional delete reports whether it removed a value.
        if let ClientOp::Change { change, .. } = &task.request.op
            && let Some(Effect::Written { .. }) = operation.effect()
        {
            task.existed = change.deletes_a_value();
        }

        match outcome {
            // The update answers like a get, with the entry that it stored. It ran for an outvoted
            // get or for a transaction's intent, or its change found an intent and has to wait.
            Outcome::Stored { acks, .. } if operation.effect() == Some(&Effect::Read) => {
                Outcome::Found { entry: task.written.clone(), acks, repaired: NodeList::NONE }
            }
            // The task timed out waiting for a shared read. If that read is waiting for replicas,
            // report them as the cause instead of contention.
            Outcome::Contended { .. } if task.mode == TaskMode::Waiting => {
                match self.stall_of_shared_read(now, task) {
                    Some(missing) => Outcome::Indeterminate(missing),
                    None => outcome,
                }
            }
            // The update had no effect. If it sent entries, they only repeated other clients'
            // writes, so the answer must not report one as its own.
            Outcome::Failed(_) | Outcome::Contended { may_have_written: false } => {
                task.written = None;
                outcome
            }
            _ => outcome,
        }
    }

    /// Starts the write of a delete, whose read has `found` the key's entry or none.
    fn write_tombstone(&mut self, cx: &mut Context<'_>, task: &Task, found: Option<&Entry>) {
        let existed = found.is_some_and(|entry| entry.visible(cx.now.wall).is_some());
        let owner = if existed { TaskOwner::ClientOfExisting } else { TaskOwner::Client };

        // The new task answers the client. It keeps the request's level and deadline.
        let op = ClientOp::Put { value: None, expires: None };
        let tombstone = ClientRequest { op, ..task.request.clone() };
        self.start_task(cx, task.operation(), tombstone, owner, None);
    }

    /// Fails a task that could not be planned.
    fn refuse(&mut self, cx: &mut Context<'_>, task: &Task, unavailable: Unavailable) {
        if task.owner == TaskOwner::SharedRead {
            return self.share_refusal(cx, task, unavailable);
        }
        self.deliver(cx, &task.owner, task.answer(Err(unavailable), None, 0), Version::ZERO);
    }

    /// Delivers a task's response to its owner: a client, or a transaction's procedure.
    ///
    /// A procedure sees a missing key as a tombstone at `floor`, the version up to which tombstones
    /// may have been purged.
    fn deliver(
        &mut self,
        cx: &mut Context<'_>,
        owner: &TaskOwner,
        answer: Box<ClientAnswer>,
        floor: Version,
    ) {
        let TaskOwner::Step(step) = owner else {
            return cx.local.output(NodeOutput::Answer(answer));
        };

        let tombstone = Entry::new(None, floor, None);
        let result = match &answer.outcome {
            Ok(Outcome::Found { entry, .. }) => {
                Ok(StepSuccess { entry: entry.clone().unwrap_or(tombstone), has_written: false })
            }
            Ok(Outcome::Stored { .. }) => {
                let has_written = !matches!(answer.effect, Some(Effect::Unchanged(_)));
                Ok(StepSuccess { entry: answer.written.clone().unwrap_or(tombstone), has_written })
            }
            outcome => {
                Err(Box::new(StepFailure { key: answer.key.clone(), outcome: outcome.clone() }))
            }
        };

        // Tell observers when a step has stored a committed value under a user's key. If the step
        // only stored the old value again, the entry's id is still the older version.
        let is_new_value = answer.written.as_ref().is_some_and(|entry| entry.id() == entry.version);
        if cx.local.is_observed && result.is_ok() && is_new_value && !answer.key.is_hidden() {
            cx.local.emit(NodeEvent::Applied(answer));
        }
        self.procedures.on_step_result(cx.now, step, result);
    }

    /// Resumes a transaction's procedure, and starts the work that it asks for.
    fn resume_procedure(&mut self, cx: &mut Context<'_>, id: ProcedureId) {
        let timeout_error = self.procedures.wait_failure(&id, |task| self.stall_of(cx.now, task));
        match self.procedures.resume(cx.now, cx.local, id.clone(), timeout_error) {
            Next::Nothing => {}
            Next::Retry(operation_id, request) => self.request(cx, operation_id, request),
            Next::Steps(operation_id, steps) => {
                let mut tasks = Vec::with_capacity(steps.len());
                for (number, (request, goal)) in steps.into_iter().enumerate() {
                    let owner = TaskOwner::Step(Box::new(StepId { procedure: id.clone(), number }));
                    tasks.push(self.start_task(cx, operation_id, request, owner, goal));
                }
                self.procedures.on_steps_started(&id, tasks);
            }
        }
    }

    /// Passes the `outcome` of a shared read's `task` to the requests that arrived before it
    /// started.
    fn share_outcome(
        &mut self,
        cx: &mut Context<'_>,
        task: &Task,
        outcome: &Outcome,
        operation: &Operation,
    ) {
        for id in self.shared_reads.on_outcome(cx.now, task, outcome) {
            let Some((mut waiting, idle_operation)) = self.take_waiting(cx.now, id) else {
                continue;
            };
            // A put checks whether it has taken effect. A get takes the outcome as its own.
            if waiting.write().is_some() {
                let found = match outcome {
                    Outcome::Found { entry, .. } => entry.as_ref(),
                    _ => None,
                };
                self.resume_put(cx, (waiting, idle_operation), found);
            } else {
                self.tasks.remove(&waiting);
                waiting.planned = task.planned;
                self.on_outcome(cx, &mut waiting, outcome.clone(), operation);
            }
        }
        self.shared_reads.end_or_repeat(cx.now, &self.tasks, task);
    }

    /// Fails the gets of a shared read whose `task` could not start.
    fn share_refusal(&mut self, cx: &mut Context<'_>, task: &Task, unavailable: Unavailable) {
        for id in self.shared_reads.on_refusal(task) {
            let Some((waiting, idle_operation)) = self.take_waiting(cx.now, id) else { continue };
            // A put can no longer be reported as failed, because some replicas have stored it.
            if waiting.write().is_some() {
                self.resume_put(cx, (waiting, idle_operation), None);
            } else {
                self.tasks.remove(&waiting);
                self.refuse(cx, &waiting, unavailable);
            }
        }
        self.shared_reads.end_or_repeat(cx.now, &self.tasks, task);
    }

    /// Takes a task that waits for a shared read, unless it has timed out: a delete must not write
    /// its tombstone after its deadline. The task's operation is idle, and only keeps the deadline.
    fn take_waiting(&mut self, now: &Now, id: TaskId) -> Option<RunningTask> {
        self.tasks.take_if(id, |task| task.request.deadline > now.monotonic)
    }

    /// Continues an outvoted put after its shared read. The put succeeds if a quorum has stored it,
    /// and the read has `found` it or a plain put that overwrote it. Otherwise it is retried as an
    /// update.
    fn resume_put(
        &mut self,
        cx: &mut Context<'_>,
        (mut task, mut operation): RunningTask,
        found: Option<&Entry>,
    ) {
        task.mode = TaskMode::Update;
        let plan = task.current_plan(cx.local);
        let mut acks = Tally::joint(&plan.current, plan.next.as_ref());
        for &node in task.confirmed.as_slice() {
            acks.ack(node);
        }

        // An entry with a lineage came from an update, which may have read the key without seeing
        // this put. A version from the future may have been written long before this put. Neither
        // counts as overwriting it: see "Safety" in `shared_reads`.
        if let Some((_, version)) = task.write()
            && let Some(found) = found
            && found.lineage.is_none()
            && found.version >= version
            && found.version.time <= cx.local.clock.horizon(cx.now.wall)
            && acks.verdict() == VoteResult::Won
        {
            self.tasks.remove(&task);
            let newer = if found.version > version { Some(found.version) } else { None };
            let outcome = Outcome::Stored { version, acks: task.confirmed, newer };
            return self.on_outcome(cx, &mut task, outcome, &operation);
        }

        if let Some(entry) = task.written.clone() {
            *operation = self.updates.continue_as_update(cx.local, &mut task, Goal::Put(entry));
        }
        self.drive(cx, task, operation, Wakeup::Other);
    }

    /// Returns a task's key and its missing replicas, if the task has been waiting for at least a
    /// retry interval.
    fn stall_of(&self, now: &Now, id: TaskId) -> Option<(&Key, MissingReplicas)> {
        let (task, operation) = self.tasks.get(id)?;
        if task.mode == TaskMode::Waiting {
            return Some((task.key(), self.stall_of_shared_read(now, task)?));
        }

        let missing = operation.missing()?;
        if now.monotonic.since(task.started) < RETRY_EVERY {
            return None;
        }
        Some((task.key(), missing))
    }

    /// Returns the replicas, if any, that are stalling the shared read that `waiting` has joined.
    fn stall_of_shared_read(&self, now: &Now, waiting: &Task) -> Option<MissingReplicas> {
        let running = self.shared_reads.task_for(waiting)?;
        self.stall_of(now, running).map(|(_, missing)| missing)
    }
}

impl Context<'_> {
    fn adopt(&mut self, topology: &Arc<Topology>) {
        self.control.adopt(self.now, self.local, self.handoff, topology);
    }

    /// Returns the id of a request that `task` sends now. The reply carries it back.
    #[inline]
    fn request_id(&self, task: &Task) -> RequestId {
        RequestId::Task {
            run: self.local.run(),
            task: task.id,
            operation: task.operation(),
            attempt: task.attempt,
            sent: self.now.monotonic,
        }
    }

    /// Restarts a put with a version greater than `above`.
    fn renew_version(&mut self, task: &mut Task, put: &mut Operation, above: Version) {
        let Some(Entry { value, expires, .. }) = task.written.take() else { return };
        let version = task.assign_version(self.now, self.local, value, expires, above).version;
        task.retried_for_skew |= put.is_hidden_put();
        put.set_version(version);
        // A late reply about the old version must not count for the new one.
        task.next_attempt();
    }

    /// Keeps the task's write as a hint for the replica `target`.
    fn keep_hint(&mut self, task: &mut Task, target: NodeId) {
        if !self.handoff.hints.is_on() {
            return;
        }
        let Some(entry) = task.written.clone() else { return };
        let put = (task.operation(), (task.id, task.attempt));
        if self.handoff.keep(self.now, self.local, put, target, task.key().clone(), entry) {
            task.hinted.push(target);
        } else {
            task.hint_dropped.push(target);
        }
    }

    /// Orders the replicas for a read below a majority, so that they share the reads of a popular
    /// key. The coordinator starts with itself if it is a replica, and otherwise with a random one.
    ///
    /// Majority reads keep the ring's order, so that only one replica has to cache the value.
    fn spread(&mut self, replicas: Replicas) -> Replicas {
        let nodes = replicas.as_slice();
        let first = match nodes.iter().position(|node| *node == self.local.replica.id()) {
            Some(index) => index,
            None => self.local.rng.below(nodes.len() as u64) as usize,
        };
        nodes[first..].iter().chain(&nodes[..first]).copied().collect()
    }

    /// Returns the replicas that are believed dead, or an error if too few remain. A suspect counts
    /// as alive, because it may still refute the suspicion.
    fn absent(&mut self, current: &Need, next: Option<&Need>) -> Result<NodeList, Unavailable> {
        let mut absent =
            believed_dead(current, next, |node| self.control.agent().membership().is_up(node))?;

        // In tests, treat one in 20 replicas as dead.
        for &node in current.replicas.as_slice() {
            if self.local.takes_rare_branch(20) {
                absent.push(node);
            }
        }
        Ok(absent)
    }
}
