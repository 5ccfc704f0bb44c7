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

use super::request::{ClientOp, ClientRequest};
use super::task::{Task, Tasks};
use crate::node::local::Local;
use crate::node::{NodeEvent, Now};
use crate::protocol::envelope::{OperationId, TaskId};
use crate::protocol::operation::{Goal, NodeList, Operation, Outcome};
use crate::types::{CacheMode, Duration, Key, Level, Time, Version};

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

    /// Makes an outvoted task wait for the shared read of its key. Returns an operation that only keeps its deadline.
    pub(super) fn join(&mut self, now: &Now, local: &mut Local, task: &mut Task, goal: Goal) -> Operation {
        local.emit(NodeEvent::Blocked(task.operation()));
        let id = read_id(&task.request);
        let SharedReads { reads, timers } = self;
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
        Operation::update(task.current_plan(local), task.key().clone(), goal, NodeList::NONE, task.request.deadline)
    }

    /// Returns the get of the next shared read whose pause is over. The caller starts it as task `next_task`.
    pub(super) fn take_due(
        &mut self,
        now: &Now,
        tasks: &Tasks,
        next_task: TaskId,
    ) -> Option<(OperationId, ClientRequest)> {
        while self.wake_at() <= now.monotonic
            && let Some((_, id)) = self.timers.pop_first()
        {
            let Some(read) = self.reads.get_mut(&id) else { continue };
            read.served.append(&mut read.waiting);
            read.served.retain(|task| tasks.contains(*task));
            if let Some((oldest, _)) = read.served.first().and_then(|task| tasks.get(*task)) {
                read.operation = oldest.operation();
            }

            let timeout = read.round_trip.times(TIMEOUT_ROUND_TRIPS).clamp(MIN_TIMEOUT, MAX_TIMEOUT);
            let deadline = now.monotonic.plus(timeout);
            // The waiting gets have already counted as hits or misses.
            let request =
                ClientRequest { key: id.0, op: ClientOp::Get, level: read.level, cache: CacheMode::Peek, deadline };
            read.task = Some(next_task);
            return Some((read.operation, request));
        }
        None
    }

    /// Schedules another get for a shared read whose `task` was outvoted by `ballot`. Returns `false` if it has waited long enough, so
    /// that the task must continue as an update.
    pub(super) fn read_again(&mut self, now: &Now, local: &Local, task: &Task, ballot: Version) -> bool {
        let id = read_id(&task.request);
        let Some(read) = self.reads.get_mut(&id) else { return false };
        read.round_trip = now.monotonic.since(task.started);

        if read.ballot.0 != ballot {
            read.ballot = (ballot, now.monotonic);
        }

        let doubling = 1 << read.defeats.min(MAX_DOUBLINGS);
        let patience = |round_trips| read.round_trip.times(round_trips).max(MIN_PATIENCE).times(doubling);
        // A replica has a ballot for one round trip before the accept arrives.
        let is_abandoned = now.monotonic.since(read.ballot.1) >= patience(2);
        let members = local.replica.topology().record().members.len() as u64;
        let waited = now.monotonic.since(read.outvoted_at);
        if is_abandoned || waited >= patience((members / 2).max(2)) {
            return false;
        }
        self.timers.insert((now.monotonic.plus(waited.clamp(FIRST_PAUSE, MAX_PAUSE)), id));
        true
    }

    /// Records the `outcome` of a shared read's `task`, and returns the requests that should receive it.
    pub(super) fn on_outcome(&mut self, now: &Now, task: &Task, outcome: &Outcome) -> Vec<TaskId> {
        let Some(read) = self.reads.get_mut(&read_id(&task.request)) else { return Vec::new() };
        // The requests have their own deadlines, so they keep waiting if a retry could do better.
        match outcome {
            Outcome::Contended { .. } => read.defeats += 1,
            Outcome::Indeterminate(_) => read.round_trip = now.monotonic.since(task.started),
            _ => {
                read.defeats = 0;
                return std::mem::take(&mut read.served);
            }
        }
        Vec::new()
    }

    /// Returns the requests that were waiting for a shared read's `task`, which could not start.
    pub(super) fn on_refusal(&mut self, task: &Task) -> Vec<TaskId> {
        self.reads.get_mut(&read_id(&task.request)).map(|read| std::mem::take(&mut read.served)).unwrap_or_default()
    }

    /// Ends the shared read of `task`, unless a request still waits for it.
    pub(super) fn end_or_repeat(&mut self, now: &Now, tasks: &Tasks, task: &Task) {
        let id = read_id(&task.request);
        let Some(read) = self.reads.get_mut(&id) else { return };
        read.task = None;
        if read.served.iter().chain(&read.waiting).any(|task| tasks.contains(*task)) {
            read.outvoted_at = now.monotonic;
            self.timers.insert((now.monotonic.plus(FIRST_PAUSE), id));
        } else {
            self.reads.remove(&id);
        }
    }

    /// Returns the latest task of the shared read that `waiting` has joined.
    pub(super) fn task_for(&self, waiting: &Task) -> Option<TaskId> {
        self.reads.get(&read_id(&waiting.request))?.task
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
