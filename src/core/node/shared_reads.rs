//! Serves the gets and puts that a ballot has outvoted. The node runs one *shared read* of their key, and they wait for it.
//!
//! A request that took a ballot of its own would outvote the next requests, and those the ones after them: one update would
//! turn all requests for a hot key into updates for ever. So the shared read repeats a plain get, which disturbs nobody,
//! until the update has been accepted. Only if it is outvoted for longer than an update takes does it continue as one. That
//! settles the ballot of a dead coordinator, and gives readers their turn on a key that is updated without a pause.
//!
//! # Safety
//! A request takes only the result of a get that began after it. That get runs entirely within the request, at the same
//! level, so a waiting get can take effect at the same moment.
//!
//! A waiting put is done if that get finds the put, or a newer plain put, and enough replicas have merged its entry. The
//! newer put needed no old value, so this one counts as overwritten by it. A majority has voted for the newer version, so
//! the older cannot appear later. In every other case the put continues as an update. That includes a version from the
//! future, which may have been written long before the put.
//!
//! # Progress
//! A node takes at most one ballot for all its gets of a key and a level, and gives way to rivals. So the last node that
//! prepares gets its accept through. The others wait twice as long after each defeat, and their plain gets then succeed.
//! While the ballots change, they may be those of other readers. Each outvotes all gets for a round trip, so many nodes could
//! keep each other outvoted for ever. A node therefore waits longer for its turn in a larger cluster.
//! A shared read does not end at the deadline of a get: on a slow network each get would leave one more ballot behind.

use std::collections::{BTreeMap, BTreeSet};

use super::coordinator::{ClientOp, ClientRequest, Task, TaskOwner};
use super::{Node, NodeEvent, Now, RunningTask};
use crate::protocol::envelope::{OperationId, TaskId};
use crate::protocol::operation::{Goal, MissingReplicas, NodeList, Operation, Outcome, Unavailable};
use crate::protocol::quorum::{Tally, VoteResult};
use crate::ring::topology::WritePlan;
use crate::types::{CacheMode, Duration, Entry, Key, Level, Time, Version};

/// The shared reads of a node. Each has either a timer or a running task.
#[derive(Debug, Default)]
pub(super) struct SharedReads {
    reads: BTreeMap<ReadId, SharedRead>,
    timers: BTreeSet<(Time, ReadId)>,
}

/// A key, and the name of a consistency level.
type ReadId = (Key, &'static str);

#[derive(Debug)]
struct SharedRead {
    level: Level,
    /// The request under which its messages are traced.
    operation: OperationId,
    /// Its last task.
    task: Option<TaskId>,
    /// The tasks that came before its running task, and those that came later. Some may have timed out since.
    served: Vec<TaskId>,
    waiting: Vec<TaskId>,
    /// The time since which it has been outvoted without a success or a ballot of its own.
    outvoted_at: Time,
    /// The ballot that has outvoted it last, and the time at which it first did.
    ballot: (Version, Time),
    /// The time that its last get has taken.
    round_trip: Duration,
    /// The number of its updates that have given way since the last success.
    defeats: u32,
}

impl SharedReads {
    pub(super) fn wake_at(&self) -> Time {
        self.timers.first().map_or(Time::NEVER, |(at, _)| *at)
    }
}

impl Node {
    /// Makes an outvoted task wait for the shared read of its key. Returns an operation that only keeps its deadline.
    pub(super) fn await_shared_read(&mut self, now: &Now, task: &mut Task, goal: Goal) -> Operation {
        self.emit(NodeEvent::Blocked(task.operation()));
        let id = read_id(&task.request);
        let SharedReads { reads, timers } = &mut self.shared_reads;
        if let Some(read) = reads.get_mut(&id) {
            read.waiting.push(task.id);
        } else if reads.len() < MAX_SHARED_READS {
            let read = SharedRead {
                level: task.request.level,
                operation: task.operation(),
                task: None,
                served: Vec::new(),
                waiting: vec![task.id],
                outvoted_at: now.monotonic,
                ballot: (Version::ZERO, now.monotonic),
                round_trip: now.monotonic.since(task.started),
                defeats: 0,
            };
            timers.insert((now.monotonic.plus(FIRST_PAUSE), id.clone()));
            reads.insert(id, read);
        }

        task.is_update = true;
        task.is_waiting = true;
        Operation::update(self.current_plan(task), task.key().clone(), goal, NodeList::NONE, task.request.deadline)
    }

    /// Starts the gets of the shared reads whose pauses are over.
    pub(super) fn wake_shared_reads(&mut self, now: &Now) {
        while self.shared_reads.wake_at() <= now.monotonic
            && let Some((_, id)) = self.shared_reads.timers.pop_first()
        {
            let Some(read) = self.shared_reads.reads.get_mut(&id) else { continue };
            read.served.append(&mut read.waiting);
            read.served.retain(|task| self.tasks.contains_key(task));
            if let Some(Some((oldest, _))) = read.served.first().and_then(|task| self.tasks.get(task)) {
                read.operation = oldest.operation();
            }

            let timeout = read.round_trip.times(TIMEOUT_ROUND_TRIPS).clamp(MIN_TIMEOUT, MAX_TIMEOUT);
            let deadline = now.monotonic.plus(timeout);
            // The waiting gets have already counted as hits or misses.
            let request =
                ClientRequest { key: id.0, op: ClientOp::Get, level: read.level, cache: CacheMode::Peek, deadline };
            let operation = read.operation;
            read.task = Some(TaskId(self.next_task));
            self.start_task(now, operation, request, TaskOwner::SharedRead, None);
        }
    }

    /// Schedules another get for a shared read whose `task` was outvoted by `ballot`. Returns `false` if it has waited long enough, so
    /// that the task must continue as an update.
    pub(super) fn read_again(&mut self, now: &Now, task: &Task, ballot: Version) -> bool {
        let id = read_id(&task.request);
        let Some(read) = self.shared_reads.reads.get_mut(&id) else { return false };
        read.round_trip = now.monotonic.since(task.started);

        if read.ballot.0 != ballot {
            read.ballot = (ballot, now.monotonic);
        }

        let doubling = 1 << read.defeats.min(MAX_DOUBLINGS);
        let patience = |round_trips| read.round_trip.times(round_trips).max(MIN_PATIENCE).times(doubling);
        // A replica has a ballot for one round trip before the accept arrives.
        let is_abandoned = now.monotonic.since(read.ballot.1) >= patience(2);
        let members = self.replica.topology().record().members.len() as u64;
        let waited = now.monotonic.since(read.outvoted_at);
        if is_abandoned || waited >= patience((members / 2).max(2)) {
            return false;
        }
        self.shared_reads.timers.insert((now.monotonic.plus(waited.clamp(FIRST_PAUSE, MAX_PAUSE)), id));
        true
    }

    /// Gives the `outcome` of a shared read's `task` to the requests that came before it.
    pub(super) fn share_outcome(&mut self, now: &Now, task: &Task, outcome: &Outcome, operation: &Operation) {
        let Some(read) = self.shared_reads.reads.get_mut(&read_id(&task.request)) else { return };
        // The requests have their own deadlines, so they take no outcome that another try could improve.
        let mut served = Vec::new();
        match outcome {
            Outcome::Contended { .. } => read.defeats += 1,
            Outcome::Indeterminate(_) => read.round_trip = now.monotonic.since(task.started),
            _ => {
                read.defeats = 0;
                served = std::mem::take(&mut read.served);
            }
        }

        for id in served {
            let Some((mut waiting, idle)) = self.take_waiting(now, id) else { continue };
            if waiting.write().is_some() {
                let found = if let Outcome::Found { entry, .. } = outcome { entry.as_ref() } else { None };
                self.resume_put(now, (waiting, idle), found);
            } else {
                self.forget(&waiting);
                waiting.planned = task.planned;
                self.on_outcome(now, &mut waiting, outcome.clone(), operation);
            }
        }
        self.end_or_repeat(now, task);
    }

    /// Fails the gets of a shared read whose `task` could not start.
    pub(super) fn share_refusal(&mut self, now: &Now, task: &Task, unavailable: Unavailable) {
        let Some(read) = self.shared_reads.reads.get_mut(&read_id(&task.request)) else { return };
        for id in std::mem::take(&mut read.served) {
            let Some((waiting, idle)) = self.take_waiting(now, id) else { continue };
            // A put cannot fail any more: replicas have its entry.
            if waiting.write().is_some() {
                self.resume_put(now, (waiting, idle), None);
            } else {
                self.forget(&waiting);
                self.refuse(now, &waiting, unavailable);
            }
        }
        self.end_or_repeat(now, task);
    }

    /// Takes a task that waits, unless its deadline has come: a delete must not go on to write after that.
    fn take_waiting(&mut self, now: &Now, id: TaskId) -> Option<RunningTask> {
        self.tasks.get_mut(&id)?.take_if(|(task, _)| task.request.deadline > now.monotonic)
    }

    /// Acknowledges a put that is, or is overwritten by, the entry that the shared read has `found`. Otherwise continues it
    /// as an update.
    fn resume_put(&mut self, now: &Now, (mut task, mut operation): RunningTask, found: Option<&Entry>) {
        task.is_waiting = false;
        let plan = self.current_plan(&mut task);
        let mut holders = Tally::joint(&plan.current, plan.next.as_ref());
        for &node in task.confirmed.as_slice() {
            holders.ack(node);
        }

        if let Some((_, version)) = task.write()
            && let Some(found) = found.filter(|found| found.lineage.is_none() && found.version >= version)
            && found.version.time <= self.clock.horizon(now.wall)
            && holders.verdict() == VoteResult::Won
        {
            self.forget(&task);
            let newer = (found.version > version).then_some(found.version);
            let outcome = Outcome::Stored { version, acks: task.confirmed, newer };
            return self.on_outcome(now, &mut task, outcome, &operation);
        }
        if let Some(entry) = task.written.clone() {
            *operation = self.continue_as_update(&mut task, Goal::Put(entry));
        }
        self.drive(now, task, operation, false);
    }

    /// Plans a waiting task anew. Confirmations from another epoch do not count: a replica may have been restored since.
    fn current_plan(&self, task: &mut Task) -> WritePlan {
        if task.planned.epoch != self.replica.topology_epoch() {
            task.next_attempt();
        }
        self.majority_plan(task)
    }

    /// Ends the shared read of `task`, unless a request still waits for it.
    fn end_or_repeat(&mut self, now: &Now, task: &Task) {
        let id = read_id(&task.request);
        let Some(read) = self.shared_reads.reads.get_mut(&id) else { return };
        read.task = None;
        if read.served.iter().chain(&read.waiting).any(|task| self.tasks.contains_key(task)) {
            read.outvoted_at = now.monotonic;
            self.shared_reads.timers.insert((now.monotonic.plus(FIRST_PAUSE), id));
        } else {
            self.shared_reads.reads.remove(&id);
        }
    }

    /// Returns the replicas that keep the shared read of a `waiting` task from its end, if there are any.
    pub(super) fn stall_of_shared_read(&self, now: &Now, waiting: &Task) -> Option<MissingReplicas> {
        let running = self.shared_reads.reads.get(&read_id(&waiting.request))?.task?;
        self.stall_of(now, running).map(|(_, missing)| missing)
    }
}

fn read_id(request: &ClientRequest) -> ReadId {
    (request.key.clone(), request.level.name())
}

/// The most shared reads of a node. A request that finds no room waits until its deadline.
const MAX_SHARED_READS: usize = 16_384;
/// The pause between two gets doubles from the first to the last of these. An update usually ends within the first few.
const FIRST_PAUSE: Duration = Duration::MILLISECOND;
const MAX_PAUSE: Duration = Duration::from_millis(16);
/// The least wait for an update. Its prepare needs a sync, which may take far longer than the round trip of a get.
const MIN_PATIENCE: Duration = Duration::from_millis(50);
/// The wait stops growing at 64 times its first length.
const MAX_DOUBLINGS: u32 = 6;
/// A get and two attempts of an update take five round trips.
const TIMEOUT_ROUND_TRIPS: u64 = 8;
/// The limits of the time for one task. A replica that has refused is asked again only by the next.
const MIN_TIMEOUT: Duration = Duration::SECOND;
const MAX_TIMEOUT: Duration = Duration::from_secs(60);
