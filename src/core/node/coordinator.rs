//! The coordinator: turns a client's request into an [`Operation`], and carries out its steps.
//!
//! The plan and the operation make all decisions, with one exception. If the coordinator believes that too few
//! replicas are alive, it sends nothing and fails the request at once (KV-6).

use super::{Node, NodeEvent, NodeOutput, Now};
use crate::protocol::envelope::{Body, OperationId, RequestId, TaskId};
use crate::protocol::message::{Refusal, Reply};
use crate::protocol::operation::{
    Effect, Goal, MissingReplicas, NodeList, Operation, Outcome, RETRY_EVERY, Step, Unavailable, all_replicas,
    believed_dead,
};
use crate::protocol::resends::SentRequests;
use crate::protocol::transaction::{StepFailure, StepSuccess};
use crate::ring::topology::Need;
use crate::types::sync::Arc;
use crate::types::{
    CacheMode, Duration, Entry, Epoch, Key, KeyChange, Level, NodeId, Replicas, Time, Transaction, TransactionId,
    Value, Version,
};

/// A client's request to a node.
#[derive(Clone, Debug)]
pub struct ClientRequest {
    pub key: Key,
    pub op: ClientOp,
    /// The consistency level: how many replicas must answer.
    pub level: Level,
    /// The effect of a get on the replicas' caches.
    pub cache: CacheMode,
    /// The monotonic time at which the client gives up.
    pub deadline: Time,
}

/// The action of a [`ClientRequest`].
#[derive(Clone, Debug)]
pub enum ClientOp {
    /// Reads the key.
    Get,
    /// Writes `value`, or a tombstone for `None`. `expires` is a time of the clock [`Now::wall`].
    Put { value: Option<Value>, expires: Option<Time> },
    /// Reads the key, then writes a tombstone. The answer says whether the key existed.
    Delete,
    /// Runs an update, at a majority whatever the level. A value that it writes `expires` as for a put.
    Change { change: KeyChange, expires: Option<Time> },
    /// Runs a transaction, at a majority whatever the level. The request's key is not used.
    Transaction(Arc<Transaction>),
}

impl ClientOp {
    /// Returns `true` unless it only reads.
    pub fn is_write(&self) -> bool {
        match self {
            ClientOp::Get => false,
            ClientOp::Transaction(transaction) => !transaction.writes.is_empty(),
            _ => true,
        }
    }

    /// Returns the time that it may take, if a request for one key may take `timeout`.
    pub fn timeout(&self, timeout: Duration) -> Duration {
        if let ClientOp::Transaction(transaction) = self { transaction.timeout(timeout) } else { timeout }
    }
}

/// The answer to a [`ClientRequest`].
#[derive(Clone, Debug)]
pub struct ClientAnswer {
    pub operation: OperationId,
    /// The outcome, or an error if the operation could not start.
    pub outcome: Result<Outcome, Unavailable>,
    pub key: Key,
    pub level: Level,
    /// Set for a put, a change, and a delete whose read has succeeded.
    pub is_write: bool,
    /// Set for a change, and for a put or a get that a ballot has outvoted.
    pub is_update: bool,
    /// The effect of an update that has succeeded.
    pub effect: Option<Effect>,
    /// The entry with its final version; `None` for a read, and for a write that could not start. For an update it is the
    /// last entry that was sent, unless the update has failed.
    pub written: Option<Entry>,
    /// Set if a delete has found a value.
    pub existed: bool,
    /// The last plan.
    pub planned: PlanSummary,
    /// The replicas that have confirmed the write.
    pub confirmed: NodeList,
    /// The replicas for which a hint is kept.
    pub hinted: NodeList,
    /// The number of distinct versions that a read has seen.
    pub versions_seen: usize,
}

/// The replicas with which an operation is planned.
#[derive(Clone, Copy, Debug)]
pub struct PlanSummary {
    pub epoch: Epoch,
    /// The key's replicas, in preference order.
    pub replicas: Replicas,
    /// The number of them that must answer.
    pub needed: u8,
    /// During a ring change, the replicas of both rings.
    pub all_replicas: NodeList,
}

impl PlanSummary {
    pub(super) fn new(epoch: Epoch, current: &Need, next: Option<&Need>) -> PlanSummary {
        let all_replicas = all_replicas(current, next);
        PlanSummary { epoch, replicas: current.replicas, needed: current.need, all_replicas }
    }
}

/// The receiver of a task's result.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum TaskOwner {
    Client,
    /// The client of a delete whose read has found a value.
    ClientOfExisting,
    /// A procedure. Boxed, because most tasks have none.
    Step(Box<StepId>),
    /// The requests that wait for the [shared read](super::shared_reads) of the task's key.
    SharedRead,
}

/// A procedure, and the number by which it knows one of its present steps.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct StepId {
    pub procedure: ProcedureId,
    pub number: usize,
}

/// The purpose of a procedure. At most one runs for each.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum ProcedureId {
    Client(OperationId),
    /// `key` is the first on which requests have met an intent. An older transaction must not share a procedure that `is_patient`.
    Unblock {
        transaction: TransactionId,
        key: Key,
        is_patient: bool,
    },
    Background,
}

/// The coordinator's record of one running operation. The fields that it shares with [`ClientAnswer`] end up there.
#[derive(Debug)]
pub struct Task {
    pub(super) id: TaskId,
    operation: OperationId,
    owner: TaskOwner,
    pub(super) request: ClientRequest,
    pub(super) started: Time,
    pub(super) is_update: bool,
    /// Set while a get or a put waits for a shared read.
    pub(super) is_waiting: bool,
    pub(super) written: Option<Entry>,
    existed: bool,
    pub(super) planned: PlanSummary,
    pub(super) confirmed: NodeList,
    hinted: NodeList,
    /// Rises with each new version, and whenever a new plan drops the answers so far. Replies to an earlier attempt do
    /// not count.
    attempt: u8,
    sent: SentRequests,
    /// True if the last plan was made during a ring change.
    is_in_ring_change: bool,
    is_answered: bool,
    pub(super) wake_at: Time,
}

impl Task {
    /// Returns the id of the client's request.
    pub fn operation(&self) -> OperationId {
        self.operation
    }

    pub fn key(&self) -> &Key {
        &self.request.key
    }

    /// Returns the key and the version of a write, or `None` for a read.
    pub fn write(&self) -> Option<(&Key, Version)> {
        self.written.as_ref().map(|entry| (self.key(), entry.version))
    }

    /// Returns `true` if the task has its result.
    pub fn is_answered(&self) -> bool {
        self.is_answered
    }

    /// Returns `true` if `node` has stored the write, or the read's repair.
    pub fn has_confirmed(&self, node: NodeId) -> bool {
        self.confirmed.contains(node)
    }

    /// Returns `true` if it does not end with the request that has caused it.
    pub(super) fn is_clean_up(&self) -> bool {
        match &self.owner {
            TaskOwner::Client | TaskOwner::ClientOfExisting => false,
            TaskOwner::Step(step) => !matches!(step.procedure, ProcedureId::Client(_)),
            TaskOwner::SharedRead => true,
        }
    }

    /// Starts a new attempt, for which the replies so far do not count.
    pub(super) fn next_attempt(&mut self) {
        self.attempt = self.attempt.wrapping_add(1);
        self.confirmed = NodeList::NONE;
        self.sent.next_attempt();
    }

    fn answer(
        &self,
        outcome: Result<Outcome, Unavailable>,
        effect: Option<Effect>,
        versions_seen: usize,
    ) -> Box<ClientAnswer> {
        Box::new(ClientAnswer {
            operation: self.operation,
            outcome,
            key: self.request.key.clone(),
            level: self.request.level,
            is_write: matches!(self.request.op, ClientOp::Put { .. } | ClientOp::Change { .. }),
            is_update: self.is_update,
            effect,
            written: self.written.clone(),
            existed: self.existed,
            planned: self.planned,
            confirmed: self.confirmed,
            hinted: self.hinted,
            versions_seen,
        })
    }
}

impl Node {
    /// Starts a client's request. Exactly one [`NodeOutput::Answer`] or [`NodeOutput::Conclusion`] follows.
    pub fn request(&mut self, now: &Now, operation: OperationId, request: ClientRequest) {
        self.watch_clock(now);
        match &request.op {
            ClientOp::Transaction(transaction) => {
                self.start_transaction(now, operation, Arc::clone(transaction), &request);
            }
            _ => _ = self.start_task(now, operation, request, TaskOwner::Client, None),
        }
    }

    /// Returns the running tasks, the oldest first.
    pub fn tasks(&self) -> impl Iterator<Item = &Task> {
        self.tasks.values().flatten().map(|(task, _)| task.as_ref())
    }

    /// Returns the task that would accept a reply with `request_id`.
    pub fn task_of(&self, request_id: &RequestId) -> Option<&Task> {
        let RequestId::Task { run, task, attempt, .. } = request_id else { return None };
        let (task, _) = self.tasks.get(task)?.as_ref()?;
        (*run == self.run && *attempt == task.attempt).then_some(task)
    }

    /// Starts a task. With a `goal` it is an update, whatever its request says. Returns `None` if it has no plan.
    pub(super) fn start_task(
        &mut self,
        now: &Now,
        operation: OperationId,
        request: ClientRequest,
        owner: TaskOwner,
        goal: Option<Goal>,
    ) -> Option<TaskId> {
        let id = TaskId(self.next_task);
        let existed = owner == TaskOwner::ClientOfExisting;
        let mut task = Box::new(Task {
            id,
            operation,
            owner,
            sent: SentRequests::new(now.monotonic, request.deadline),
            request,
            started: now.monotonic,
            is_update: false,
            is_waiting: false,
            written: None,
            existed,
            planned: PlanSummary { epoch: Epoch(0), replicas: Replicas::NONE, needed: 0, all_replicas: NodeList::NONE },
            confirmed: NodeList::NONE,
            hinted: NodeList::NONE,
            attempt: 0,
            is_in_ring_change: false,
            is_answered: false,
            wake_at: Time::NEVER,
        });

        let planned = match goal {
            Some(goal) => self.plan_update(&mut task, goal).map(Box::new),
            None => self.plan(now, &mut task),
        };
        match planned {
            Ok(mut operation) => {
                self.next_task += 1;
                operation.heed_ballots();
                self.drive(now, task, operation, false);
                Some(id)
            }
            Err(unavailable) => {
                self.refuse(now, &task, unavailable);
                None
            }
        }
    }

    /// Ends a task for which there is no plan.
    pub(super) fn refuse(&mut self, now: &Now, task: &Task, unavailable: Unavailable) {
        if task.owner == TaskOwner::SharedRead {
            return self.share_refusal(now, task, unavailable);
        }
        self.deliver(now, &task.owner, task.answer(Err(unavailable), None, 0), Version::ZERO);
    }

    /// Plans the task with this node's topology, and creates its operation.
    fn plan(&mut self, now: &Now, task: &mut Task) -> Result<Box<Operation>, Unavailable> {
        let ClientRequest { key, op, level, cache, deadline } = task.request.clone();
        let topology = self.replica.topology();
        task.is_in_ring_change = topology.stage().is_some();

        if let ClientOp::Change { change, expires } = op {
            return self.plan_update(task, Goal::Change { change, expires }).map(Box::new);
        }
        if let ClientOp::Put { value, expires } = op {
            let plan = topology.write_plan(key.token(), level)?;
            let absent = self.absent(&plan.current, plan.next.as_ref())?;
            task.planned = PlanSummary::new(plan.epoch, &plan.current, plan.next.as_ref());
            // A version at or below the last clear would count as deleted.
            let entry = self.assign_version(now, task, value, expires, topology.record().cleared_before);
            return Ok(Box::new(Operation::put(plan, key, entry, absent, now.monotonic, deadline)));
        }

        // A delete begins as a read too. `on_outcome` then starts its write.
        let cache = if op.is_write() { CacheMode::Peek } else { cache };
        let (plan, repair) = topology.read_and_repair_plans(key.token(), level)?;
        let absent = self.absent(&plan.current, plan.next.as_ref())?;
        task.planned = PlanSummary::new(plan.epoch, &plan.current, plan.next.as_ref());
        let mut get = Box::new(Operation::get(plan, repair, key, cache, absent, now.monotonic, deadline));
        get.hedge_after(now.monotonic, self.hedge);
        if self.asks_all_once {
            get.ask_all();
        }
        Ok(get)
    }

    /// Returns the replicas that are believed dead. A suspect counts as alive, because it may still refute.
    pub(super) fn absent(&mut self, current: &Need, next: Option<&Need>) -> Result<NodeList, Unavailable> {
        let mut absent = believed_dead(current, next, |node| self.agent.membership().is_up(node))?;
        for &node in current.replicas.as_slice() {
            if self.takes_rare_branch(20) {
                absent.push(node);
            }
        }
        Ok(absent)
    }

    /// Gives the task's write a new version that is `above` another, and returns its entry.
    fn assign_version(
        &mut self,
        now: &Now,
        task: &mut Task,
        value: Option<Value>,
        expires: Option<Time>,
        above: Version,
    ) -> Entry {
        // The clock may not have seen the node's own version of the key: copied entries do not pass through it.
        let store = self.replica.store();
        if let Ok(lookup) = store.version(store.epoch(), task.key())
            && let Some(own) = lookup.found
        {
            self.clock.observe(now.wall, own);
        }

        let version = self.clock.next_above(now.wall, above);
        let entry = Entry::new(value, version, expires);
        self.note_entry(task, entry.clone());
        entry
    }

    /// Notes the entry that a task is about to send.
    fn note_entry(&mut self, task: &mut Task, entry: Entry) {
        if self.is_observed {
            self.emit(NodeEvent::Versioned {
                // The entry of a step is not the one that the client has asked for.
                operation: if matches!(task.owner, TaskOwner::Step(_) | TaskOwner::SharedRead) {
                    OperationId::BACKGROUND
                } else {
                    task.operation
                },
                key: task.key().clone(),
                entry: entry.clone(),
                replicas: task.planned.all_replicas,
            });
        }
        task.written = Some(entry);
    }

    /// Carries out the operation's steps. If it has to wait, puts the task (back) into `self.tasks`.
    ///
    /// `is_retry` says that its timer has fired for lack of an answer. The budget then decides which requests leave.
    pub(super) fn drive(&mut self, now: &Now, mut task: Box<Task>, mut operation: Box<Operation>, mut is_retry: bool) {
        loop {
            // A step may have replaced the operation.
            operation.set_clocks(now.monotonic, now.wall);
            let run = self.run;
            let sent = now.monotonic;
            let id = RequestId::Task { run, task: task.id, operation: task.operation, attempt: task.attempt, sent };
            let step = operation.poll();
            // Any other step begins a new round, whose requests are first ones.
            is_retry &= matches!(step, Step::Send { .. } | Step::SendTopology { .. } | Step::Hint { .. });
            match step {
                Step::Send { to, request } => {
                    if self.resends.admit(now.monotonic, &mut task.sent, to, request, is_retry) {
                        self.send(to, id, Body::Request(request.clone()));
                    } else {
                        operation.withhold(to, task.sent.next_try(now.monotonic));
                    }
                }
                Step::SendTopology { to } => self.send_topology(to, id),
                Step::Replan(topology) => {
                    self.adopt(now, &topology);
                    self.replan(&mut task, &mut operation);
                }
                Step::NewVersion { above } => {
                    let Some(Entry { value, expires, .. }) = task.written.take() else { continue };
                    let version = self.assign_version(now, &mut task, value, expires, above).version;
                    operation.set_version(version);
                    // A late reply about the old version must not count for the new one.
                    task.next_attempt();
                }
                Step::Hint { target } => {
                    task.hinted.push(target);
                    let Some(entry) = task.written.clone() else { continue };
                    self.keep_hint(now, (task.operation, (task.id, task.attempt)), target, task.key().clone(), entry);
                }
                Step::Outvoted(goal) if task.owner != TaskOwner::SharedRead => {
                    *operation = self.await_shared_read(now, &mut task, goal);
                }
                Step::Outvoted(Goal::Get { ballot }) if self.read_again(now, &task, ballot) => {
                    return self.forget(&task);
                }
                Step::Outvoted(goal) => *operation = self.continue_as_update(&mut task, goal),
                Step::NewBallot { above } => self.prepare(now, &mut task, &mut operation, above),
                Step::Propose(entry) => self.note_entry(&mut task, entry),
                Step::Answer(outcome) => self.on_outcome(now, &mut task, outcome, &operation),
                // Its deadline may be a minute away, and nobody needs the answers that are missing.
                Step::Wait if task.is_answered && task.owner == TaskOwner::SharedRead => return self.forget(&task),
                Step::Wait => break,
                Step::Drained => return self.forget(&task),
            }
        }

        // A node that repeats no request has nothing to do before the deadline.
        let wanted = if self.asks_all_once { task.request.deadline } else { operation.wake_at() };
        // A timer in the past fires in the next microsecond, so that time passes.
        let wake_at = wanted.max(now.monotonic.plus(Duration::from_micros(1)));
        // A timer that is already due stays: a reply in the same microsecond must not postpone it.
        if task.wake_at > now.monotonic && task.wake_at != wake_at {
            self.timers.remove(&(task.wake_at, task.id));
            self.timers.insert((wake_at, task.id));
            task.wake_at = wake_at;
        }
        self.tasks.insert(task.id, Some((task, operation)));
    }

    /// Removes the timer and the place of a task that has ended.
    pub(super) fn forget(&mut self, task: &Task) {
        self.timers.remove(&(task.wake_at, task.id));
        self.tasks.remove(&task.id);
    }

    /// Returns the key of a running task and the replicas that it lacks, if it has waited for them for a while.
    pub(super) fn stall_of(&self, now: &Now, id: TaskId) -> Option<(&Key, MissingReplicas)> {
        let (task, operation) = self.tasks.get(&id)?.as_ref()?;
        if task.is_waiting {
            return Some((task.key(), self.stall_of_shared_read(now, task)?));
        }
        let missing = operation.missing().filter(|_| now.monotonic.since(task.started) >= RETRY_EVERY)?;
        Some((task.key(), missing))
    }

    /// Runs the tasks whose timers are due.
    pub(super) fn wake_tasks(&mut self, now: &Now) {
        while let Some(&(at, id)) = self.timers.first()
            && at <= now.monotonic
        {
            self.timers.pop_first();
            let Some((mut task, mut operation)) = self.tasks.get_mut(&id).and_then(Option::take) else { continue };
            task.wake_at = Time::NEVER;

            // Its replicas may have left with an aborted ring change, so that no refusal brings the new topology.
            let is_outdated = !task.is_answered && task.planned.epoch < self.replica.topology_epoch();
            if is_outdated {
                self.adopt(now, &self.replica.topology());
                self.replan(&mut task, &mut operation);
            }
            operation.on_time(now.monotonic);
            let is_retry = !task.is_answered && !is_outdated;
            self.drive(now, task, operation, is_retry);
        }
    }

    /// Ends all tasks as if their deadlines had come.
    pub(super) fn time_out_tasks(&mut self, now: &Now) {
        for (task, mut operation) in std::mem::take(&mut self.tasks).into_values().flatten() {
            operation.on_time(task.request.deadline);
            self.drive(now, task, operation, false);
        }
    }

    pub(super) fn on_task_answer(&mut self, now: &Now, from: NodeId, to: (TaskId, u8), answer: Result<Reply, Refusal>) {
        let (task_id, attempt) = to;
        let Some(slot) = self.tasks.get_mut(&task_id) else { return };
        // `drive` puts the task back, unless this answer ends it.
        let Some((mut task, mut operation)) = slot.take_if(|(task, _)| task.attempt == attempt) else { return };
        if matches!(&answer, Ok(Reply::Stored { token, .. }) if *token == task.key().token()) {
            task.confirmed.push(from);
        }
        if task.written.is_some() && !task.is_update {
            operation.set_horizon(if self.shares_clock { now.wall } else { self.clock.horizon(now.wall) });
        }
        // After a pause, replies come before the timer. A delete would go on to write its tombstone with a new version,
        // and so delete what was written after its client had given up.
        if matches!(task.request.op, ClientOp::Delete) && !task.is_answered && now.monotonic > task.request.deadline {
            operation.on_time(now.monotonic);
        } else {
            operation.on_reply(from, answer);
        }
        self.drive(now, task, operation, false);
    }

    /// Passes a task's result on; or unblocks its request; or, after the read of a delete, starts to write its tombstone.
    pub(super) fn on_outcome(&mut self, now: &Now, task: &mut Task, mut outcome: Outcome, operation: &Operation) {
        task.is_answered = true;
        if task.is_update {
            self.dequeue(now, task);
            if let (ClientOp::Change { change, .. }, Some(Effect::Written { .. })) =
                (&task.request.op, operation.effect())
            {
                task.existed = change.deletes_a_value();
            }
            match outcome {
                Outcome::Stored { acks, .. } if operation.effect() == Some(&Effect::Read) => {
                    outcome = Outcome::Found { entry: task.written.clone(), acks, repaired: NodeList::NONE };
                }
                Outcome::Contended { .. } if task.is_waiting => {
                    outcome = self.stall_of_shared_read(now, task).map_or(outcome, Outcome::Indeterminate);
                }
                // The entries that it has sent only repeat the writes of others.
                Outcome::Failed(_) | Outcome::Contended { may_have_written: false } => task.written = None,
                _ => {}
            }
        }

        if task.owner == TaskOwner::SharedRead {
            return self.share_outcome(now, task, &outcome, operation);
        }

        // A read below a majority promises no order, so it returns the old value.
        if let Outcome::Found { entry: Some(entry), .. } = &outcome
            && let Some(intent) = entry.intent()
            && task.owner == TaskOwner::Client
            && 2 * usize::from(task.planned.needed) > task.planned.replicas.len()
        {
            return self.unblock(now, task.operation, &task.request, intent.transaction);
        }

        if let (ClientOp::Delete, Outcome::Found { entry, .. }) = (&task.request.op, &outcome) {
            let existed = entry.as_ref().is_some_and(|entry| entry.visible(now.wall).is_some());
            let tombstone = ClientRequest { op: ClientOp::Put { value: None, expires: None }, ..task.request.clone() };
            // The new task answers the client. It keeps the request's level and deadline.
            let owner = if existed { TaskOwner::ClientOfExisting } else { TaskOwner::Client };
            self.start_task(now, task.operation, tombstone, owner, None);
            return;
        }
        let answer = task.answer(Ok(outcome), operation.effect().cloned(), operation.versions_seen());
        self.deliver(now, &task.owner, answer, operation.floor());
    }

    /// Gives a task's answer to its owner. `floor` is that of a get that has found nothing.
    fn deliver(&mut self, now: &Now, owner: &TaskOwner, answer: Box<ClientAnswer>, floor: Version) {
        let TaskOwner::Step(step) = owner else { return self.outputs.push(NodeOutput::Answer(answer)) };
        let or_missing = |entry: &Option<Entry>| entry.clone().unwrap_or(Entry::new(None, floor, None));
        let result = match &answer.outcome {
            Ok(Outcome::Found { entry, .. }) => Ok(StepSuccess { entry: or_missing(entry), has_written: false }),
            Ok(Outcome::Stored { .. }) => {
                let has_written = !matches!(answer.effect, Some(Effect::Unchanged(_)));
                Ok(StepSuccess { entry: or_missing(&answer.written), has_written })
            }
            outcome => Err(Box::new(StepFailure { key: answer.key.clone(), outcome: outcome.clone() })),
        };

        let is_new_value = answer.written.as_ref().is_some_and(|entry| entry.id() == entry.version);
        if self.is_observed && result.is_ok() && is_new_value && !answer.key.is_hidden() {
            self.emit(NodeEvent::Applied(answer));
        }
        self.on_step_result(now, step, result);
    }

    /// Continues an operation under this node's topology.
    fn replan(&mut self, task: &mut Task, operation: &mut Operation) {
        let topology = self.replica.topology();
        if task.is_update {
            // Its next attempt takes the new plan.
            task.planned.epoch = topology.epoch();
            if task.is_waiting {
                task.next_attempt();
            }
            operation.replan_update();
            return self.emit(NodeEvent::Replanned(topology.epoch()));
        }
        let token = task.key().token();
        let level = task.request.level;

        // A new epoch outside a ring change may be that of a restore, whose node has lost what it answered before.
        let may_keep_answers = task.is_in_ring_change || topology.stage().is_some();
        task.is_in_ring_change = topology.stage().is_some();

        let has_kept_answers = if task.written.is_some() {
            let plan = topology.next_write_plan(token, level);
            task.planned = PlanSummary::new(plan.epoch, &plan.current, plan.next.as_ref());
            operation.replan_put(plan, may_keep_answers)
        } else {
            let (plan, repair) = topology.next_read_and_repair_plans(token, level);
            task.planned = PlanSummary::new(plan.epoch, &plan.current, plan.next.as_ref());
            operation.replan_get(plan, repair, may_keep_answers)
        };
        if !has_kept_answers {
            task.next_attempt();
        }
        self.emit(NodeEvent::Replanned(topology.epoch()));
    }
}
