//! A task is the coordinator's bookkeeping for one [`Operation`]: who gets the result, the current
//! plan, and the version being written. [`Tasks`] holds the tasks that are waiting for a reply or a
//! timer.
//!
//! The [coordinator](super) shows the states of a task, and defines *plan*, *update*, *outvoted*,
//! *shared read* and *procedure*.

use std::collections::{BTreeMap, BTreeSet};

use super::request::{ClientAnswer, ClientOp, ClientRequest, PlanSummary};
use crate::node::local::Local;
use crate::node::{NodeEvent, Now};
use crate::protocol::envelope::{OperationId, TaskId};
use crate::protocol::operation::{Effect, NodeList, Operation, Outcome, Unavailable};
use crate::protocol::resends::SentRequests;
use crate::ring::topology::WritePlan;
use crate::types::{
    Duration, Entry, Epoch, Key, Level, NodeId, Replicas, Time, TransactionId, Value, Version,
};

/// Who receives a task's result.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum TaskOwner {
    Client,
    /// Like `Client`, for a delete. A delete runs as two tasks, a read and then the write of a
    /// tombstone. The write has this owner if the read has found a value.
    ClientOfExisting,
    /// The procedure that runs the task as one of its reads or writes. Boxed to keep other tasks
    /// small.
    Step(Box<StepId>),
    /// The requests that wait for the [shared read](super::shared_reads) of the task's key.
    SharedRead,
}

/// How a task runs. It only ever moves down this list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TaskMode {
    /// A get or a put.
    Plain,
    /// An outvoted get or put that waits for a shared read. Its operation is an update that never
    /// begins.
    Waiting,
    /// An update, or an outvoted put whose wait is over.
    Update,
}

/// Identifies one of the reads or writes (*steps*) that a procedure is running concurrently.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct StepId {
    pub procedure: ProcedureId,
    /// The step's index among those steps.
    pub number: usize,
}

/// Identifies a procedure (a transaction or its cleanup) by its purpose. At most one runs per id.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum ProcedureId {
    /// Commits a client's transaction, or waits until an *intent* (another transaction's tentative
    /// write) no longer blocks the client's request.
    Client(OperationId),
    /// Resolves the intents of `transaction`. Blocked requests with the same id share it.
    Unblock {
        transaction: TransactionId,
        /// The first key that was found blocked.
        key: Key,
        /// Set if the procedure gives `transaction` time to finish before aborting it. To prevent
        /// deadlock, an older transaction never waits for a younger one, so it needs a procedure
        /// without this flag.
        waits_before_abort: bool,
    },
    /// Cleans up after abandoned transactions, or after a commit that has deferred its clean-up.
    Background,
}

/// The coordinator's state for one running operation. Fields that are copied into the
/// [`ClientAnswer`] are documented there.
#[derive(Debug)]
pub struct Task {
    pub(super) id: TaskId,
    /// The id of the client's request. One request may run as several tasks.
    operation: OperationId,
    pub(super) owner: TaskOwner,
    pub(super) request: ClientRequest,
    pub(super) started: Time,
    pub(super) mode: TaskMode,
    pub(super) written: Option<Entry>,
    pub(super) existed: bool,
    pub(super) retried_for_skew: bool,
    pub(super) planned: PlanSummary,
    pub(super) confirmed: NodeList,
    pub(super) hinted: NodeList,
    pub(super) hint_dropped: NodeList,
    /// Incremented whenever the replies so far stop counting, such as for a new version or ballot.
    /// Each reply names its attempt, and replies to earlier attempts are ignored.
    pub(super) attempt: u8,
    pub(super) sent: SentRequests,
    /// True if the last plan was made during a ring change.
    pub(super) is_in_ring_change: bool,
    pub(super) is_answered: bool,
    /// The time of the task's timer in [`Tasks`]; [`Time::NEVER`] if it has none.
    wake_at: Time,
}

impl Task {
    pub(super) fn new(
        now: &Now,
        id: TaskId,
        operation: OperationId,
        request: ClientRequest,
        owner: TaskOwner,
    ) -> Task {
        let existed = owner == TaskOwner::ClientOfExisting;
        Task {
            id,
            operation,
            owner,
            sent: SentRequests::new(now.monotonic, request.deadline),
            request,
            started: now.monotonic,
            mode: TaskMode::Plain,
            written: None,
            existed,
            retried_for_skew: false,
            planned: PlanSummary {
                epoch: Epoch(0),
                replicas: Replicas::NONE,
                needed: 0,
                all_replicas: NodeList::NONE,
            },
            confirmed: NodeList::NONE,
            hinted: NodeList::NONE,
            hint_dropped: NodeList::NONE,
            attempt: 0,
            is_in_ring_change: false,
            is_answered: false,
            wake_at: Time::NEVER,
        }
    }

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

    /// Returns `true` for background work that may outlive the request that caused it.
    pub(super) fn is_clean_up(&self) -> bool {
        match &self.owner {
            TaskOwner::Client | TaskOwner::ClientOfExisting => false,
            TaskOwner::Step(step) => !matches!(step.procedure, ProcedureId::Client(_)),
            TaskOwner::SharedRead => true,
        }
    }

    /// Starts a new attempt, discarding the replies so far.
    pub(super) fn next_attempt(&mut self) {
        self.attempt = self.attempt.wrapping_add(1);
        self.confirmed = NodeList::NONE;
        self.sent.next_attempt();
    }

    /// Builds the response for the task's owner.
    pub(super) fn answer(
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
            is_update: self.mode != TaskMode::Plain,
            effect,
            written: self.written.clone(),
            existed: self.existed,
            retried_for_skew: self.retried_for_skew,
            planned: self.planned,
            confirmed: self.confirmed,
            hinted: self.hinted,
            hint_dropped: self.hint_dropped,
            versions_seen,
        })
    }

    /// Assigns the write a new version greater than `above`, and returns its entry.
    pub(super) fn assign_version(
        &mut self,
        now: &Now,
        local: &mut Local,
        value: Option<Value>,
        expires: Option<Time>,
        above: Version,
    ) -> Entry {
        // The local replica may have got the key from a stream, which does not advance the node's
        // clock. So show the clock that version first.
        let store = local.replica.store();
        if let Ok(lookup) = store.version(store.epoch(), self.key())
            && let Some(local_version) = lookup.found
        {
            local.clock.observe(now.wall, local_version);
        }

        let version = local.clock.next_above(now.wall, above);
        let entry = Entry::new(value, version, expires);
        self.note_entry(local, entry.clone());
        entry
    }

    /// Remembers the entry that the task is about to send, and reports it to observers.
    pub(super) fn note_entry(&mut self, local: &mut Local, entry: Entry) {
        if local.is_observed {
            let operation = match self.owner {
                TaskOwner::Client | TaskOwner::ClientOfExisting => self.operation,
                // A step's entry is internal, not the write that the client requested.
                TaskOwner::Step(_) | TaskOwner::SharedRead => OperationId::BACKGROUND,
            };
            local.emit(NodeEvent::Versioned {
                operation,
                key: self.key().clone(),
                entry: entry.clone(),
                replicas: self.planned.all_replicas,
            });
        }
        self.written = Some(entry);
    }

    /// Moves the operation to this node's current topology, after the epoch has changed.
    pub(super) fn replan(&mut self, local: &mut Local, operation: &mut Operation) {
        let topology = local.replica.topology();
        if self.mode != TaskMode::Plain {
            // An update needs no plan here, because `prepare` makes one for each ballot.
            self.planned.epoch = topology.epoch();
            // An outvoted put must not count the acknowledgements of the old epoch.
            if self.mode == TaskMode::Waiting {
                self.next_attempt();
            }
            operation.replan_update();
            return local.emit(NodeEvent::Replanned(topology.epoch()));
        }

        let token = self.key().token();
        let level = self.request.level;

        // The replies so far can count only if a ring change has caused the new epoch. Any other
        // new epoch may mean that a replica was restored, after losing writes that it acknowledged.
        let may_keep_answers = self.is_in_ring_change || topology.stage().is_some();
        self.is_in_ring_change = topology.stage().is_some();

        let has_kept_answers = if self.written.is_some() {
            let plan = topology.next_write_plan(token, level);
            self.planned = PlanSummary::new(plan.epoch, &plan.current, plan.next.as_ref());
            operation.replan_put(plan, may_keep_answers)
        } else {
            let (plan, repair) = topology.next_read_and_repair_plans(token, level);
            self.planned = PlanSummary::new(plan.epoch, &plan.current, plan.next.as_ref());
            operation.replan_get(plan, repair, may_keep_answers)
        };
        if !has_kept_answers {
            self.next_attempt();
        }
        local.emit(NodeEvent::Replanned(topology.epoch()));
    }

    /// Starts the Paxos prepare phase of an update, with a new ballot greater than `above`.
    pub(super) fn prepare(
        &mut self,
        now: &Now,
        local: &mut Local,
        operation: &mut Operation,
        above: Version,
    ) {
        // Start above all that the local replica knows of the key, because a lower ballot would
        // only waste a round trip.
        let store = local.replica.store();
        let local_version = match store.version(store.epoch(), self.key()) {
            Ok(lookup) => lookup.found.unwrap_or(Version::ZERO),
            Err(_) => Version::ZERO,
        };
        let local_ballot = store.key_ballot(self.key());
        let cleared_before = local.replica.topology().record().cleared_before;
        let above = above.max(local_version).max(local_ballot).max(cleared_before);
        let ballot = local.clock.next_above(now.wall, above);

        self.next_attempt();
        operation.prepare(self.majority_plan(local), ballot);
    }

    /// Plans a Paxos round at the task's level, or at quorum if that level is less than a majority.
    pub(super) fn majority_plan(&mut self, local: &Local) -> WritePlan {
        let topology = local.replica.topology();
        let token = self.key().token();
        let mut plan = topology.next_write_plan(token, self.request.level);
        if !plan.is_majority() {
            plan = topology.next_write_plan(token, Level::Quorum);
        }
        self.planned = PlanSummary::new(plan.epoch, &plan.current, plan.next.as_ref());
        plan
    }

    /// Like [`Task::majority_plan`], for a task that begins or ends its wait for a shared read.
    /// Discards the acknowledgements if the epoch has changed, because a replica may have lost the
    /// write and been restored since.
    pub(super) fn current_plan(&mut self, local: &Local) -> WritePlan {
        if self.planned.epoch != local.replica.topology_epoch() {
            self.next_attempt();
        }
        self.majority_plan(local)
    }
}

/// A task with its operation. Both are boxed, because a map moves its entries and an operation
/// takes about a kilobyte.
pub(super) type RunningTask = (Box<Task>, Box<Operation>);

/// The running tasks and their timers. A task has at most one timer, at its `wake_at`.
///
/// The coordinator takes a task out to drive it, then either [parks](Tasks::park) or
/// [removes](Tasks::remove) it.
#[derive(Debug, Default)]
pub(super) struct Tasks {
    /// A task that is taken out leaves `None` in its slot, which is cheaper than removing the slot
    /// for every reply.
    slots: BTreeMap<TaskId, Option<RunningTask>>,
    timers: BTreeSet<(Time, TaskId)>,
}

impl Tasks {
    pub(super) fn iter(&self) -> impl Iterator<Item = &Task> {
        self.slots.values().flatten().map(|(task, _)| task.as_ref())
    }

    pub(super) fn get(&self, id: TaskId) -> Option<&RunningTask> {
        self.slots.get(&id)?.as_ref()
    }

    /// Returns `true` until the task is removed, even while it is taken out.
    pub(super) fn contains(&self, id: TaskId) -> bool {
        self.slots.contains_key(&id)
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    pub(super) fn wake_at(&self) -> Time {
        self.timers.first().map_or(Time::NEVER, |(at, _)| *at)
    }

    /// Takes a task out, if it exists and `is_wanted`.
    pub(super) fn take_if(
        &mut self,
        id: TaskId,
        is_wanted: impl FnOnce(&Task) -> bool,
    ) -> Option<RunningTask> {
        self.slots.get_mut(&id)?.take_if(|(task, _)| is_wanted(task))
    }

    /// Takes the next task whose timer is due.
    pub(super) fn take_due(&mut self, now: &Now) -> Option<RunningTask> {
        while let Some(&(at, id)) = self.timers.first()
            && at <= now.monotonic
        {
            self.timers.pop_first();
            if let Some((mut task, operation)) = self.slots.get_mut(&id).and_then(Option::take) {
                task.wake_at = Time::NEVER;
                return Some((task, operation));
            }
        }
        None
    }

    pub(super) fn take_all(&mut self) -> Vec<RunningTask> {
        std::mem::take(&mut self.slots).into_values().flatten().collect()
    }

    /// Stores a task until a reply arrives or its timer fires at `wake_at`.
    pub(super) fn park(&mut self, now: &Now, (mut task, operation): RunningTask, wake_at: Time) {
        // Wake at least a microsecond from now, so that virtual time advances.
        let wake_at = wake_at.max(now.monotonic + Duration::from_micros(1));
        // A timer that is already due stays: a reply in the same microsecond must not postpone it.
        let is_due = task.wake_at <= now.monotonic;
        if !is_due && task.wake_at != wake_at {
            self.timers.remove(&(task.wake_at, task.id));
            self.timers.insert((wake_at, task.id));
            task.wake_at = wake_at;
        }
        self.slots.insert(task.id, Some((task, operation)));
    }

    /// Starts an update that has reached the front of its key's queue.
    pub(super) fn begin_update(&mut self, now: &Now, id: TaskId) {
        let Some(Some((task, operation))) = self.slots.get_mut(&id) else { return };
        operation.begin();
        // Drive the update from a timer, not directly. An update that has timed out ends at once
        // and begins the next one, so direct calls could recurse through the whole queue.
        self.timers.remove(&(task.wake_at, task.id));
        task.wake_at = task.wake_at.min(now.monotonic + Duration::from_micros(1));
        self.timers.insert((task.wake_at, task.id));
    }

    /// Removes a finished task and its timer.
    pub(super) fn remove(&mut self, task: &Task) {
        self.timers.remove(&(task.wake_at, task.id));
        self.slots.remove(&task.id);
    }
}
