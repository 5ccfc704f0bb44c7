//! Lets all outvoted gets and puts of a key wait for one *shared read* of that key.
//!
//! An update (a conditional write or an increment) runs Paxos: it first *prepares* a ballot on the
//! key's replicas, and then has them *accept* its result. In between, those replicas can *outvote*
//! plain gets and puts: their replies do not count towards a majority.
//!
//! An outvoted request could continue as an update. But its ballot would outvote the next request,
//! so a single update would turn all traffic on a hot key into updates forever. Instead, the
//! requests wait while the shared read repeats a plain get until the competing update is accepted.
//! The shared read becomes an update itself only after being outvoted for longer than an update
//! takes. That resolves a dead coordinator's ballot, and keeps continuous updates from starving
//! readers.
//!
//! ```text
//! first request --> paused --timer--> reading --outvoted for too long--> updating
//!                    ^  ^              |   | result                         | result
//!                    |  +---outvoted---+   v                                |
//!                    +--requests remain-- finished <------------------------+
//! ```
//!
//! Each get of a shared read runs as a [`Task`] of its own. The coordinator calls:
//!
//! 1. [`SharedReads::join`] for each outvoted request.
//! 2. [`SharedReads::take_due`] when a pause is over, and starts the returned get.
//! 3. [`SharedReads::try_read_again`] if that get is outvoted too.
//! 4. [`SharedReads::on_outcome`] when the task has an outcome, or [`SharedReads::on_refusal`] if
//!    it cannot start; and then [`SharedReads::end_or_repeat`].
//!
//! # Safety
//! A request only uses the result of a get that started after it. That get runs entirely within the
//! request and at the same consistency level, so a waiting get can be linearized at the same point.
//!
//! A waiting put succeeds if enough replicas have acknowledged it, and the get finds either that
//! put or a newer plain put. The newer put did not depend on the old value, so the waiting put
//! counts as overwritten. The waiting put cannot resurface, because a majority has voted for the
//! newer version. A version [from the future](crate::protocol::hlc) does not count, because a fast
//! clock may have issued it long before the put. A put that does not succeed here is retried as an
//! update.
//!
//! # Progress
//! The shared reads of several nodes may all become updates, and outvote each other. These rules
//! keep them from doing so forever:
//!
//! - A node has only one shared read per key and consistency level.
//! - Its update gives way to competing ballots, so the last node to prepare succeeds. The other
//!   nodes back off exponentially, and their plain gets then succeed.
//! - Updates that succeed in turn can outvote each other's gets too. So a node also backs off while
//!   its updates find that nobody has written the key.
//! - While the competing ballot keeps changing, a node waits longer in a larger cluster, because
//!   more nodes can each outvote all gets for a round trip.
//! - A shared read's task outlives the deadlines of the waiting requests. Otherwise, on a slow
//!   network, each update could time out after its prepare and leave another ballot behind.

use std::collections::{BTreeMap, BTreeSet};

use super::request::{ClientOp, ClientRequest};
use super::task::{Task, TaskMode, Tasks};
use crate::node::local::Local;
use crate::node::{NodeEvent, Now};
use crate::protocol::envelope::{OperationId, TaskId};
use crate::protocol::operation::{Goal, NodeList, Operation, Outcome};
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
    /// The client operation under which traces show the shared read's messages.
    operation: OperationId,
    /// The most recent task.
    task: Option<TaskId>,
    /// The requests that joined before the running task started, and so may use its result. Some
    /// may have timed out.
    current_requests: Vec<TaskId>,
    /// The requests that joined later, and need the next task.
    next_requests: Vec<TaskId>,
    /// The start of the current series of outvoted gets. A task that ends with an outcome, or that
    /// cannot start, begins a new series.
    outvoted_at: Time,
    /// The latest competing ballot, and when it was first seen.
    ballot: Version,
    ballot_seen_at: Time,
    /// How long the last get took.
    round_trip: Duration,
    /// How often the shared read's own update has given way to a competing ballot since the last
    /// success.
    defeats: u32,
    /// The [id](Entry::id) of the entry that its last update has found, or zero for a missing key.
    last_found: Option<Version>,
    /// How many of its updates in a row have found the same entry again.
    needless_updates: u32,
}

impl SharedRead {
    /// Returns how long to wait for a competing update that takes `round_trips`. Each defeat
    /// and each needless update doubles the wait.
    fn max_wait(&self, round_trips: u64) -> Duration {
        let doublings = self.defeats + self.needless_updates.min(MAX_NEEDLESS_DOUBLINGS);
        (self.round_trip * round_trips).max(MIN_WAIT) * (1 << doublings.min(MAX_DOUBLINGS))
    }

    /// Notes that a task in this `mode` has found `entry`.
    fn on_found(&mut self, mode: TaskMode, entry: Option<&Entry>) {
        let id = entry.map_or(Version::ZERO, Entry::id);
        let found = if mode == TaskMode::Update { Some(id) } else { None };
        let is_needless = found.is_some() && found == self.last_found;
        self.needless_updates = if is_needless { self.needless_updates + 1 } else { 0 };
        self.last_found = found;
    }
}

impl SharedReads {
    pub(super) fn wake_at(&self) -> Time {
        self.timers.first().map_or(Time::NEVER, |(at, _)| *at)
    }

    /// Makes an outvoted task wait for its key's shared read. Returns the operation that replaces
    /// the task's get or put: an update that never begins, and only enforces the task's deadline.
    pub(super) fn join(
        &mut self,
        now: &Now,
        local: &mut Local,
        task: &mut Task,
        goal: Goal,
    ) -> Operation {
        local.emit(NodeEvent::Blocked(task.operation()));
        let id = read_id(&task.request);

        // Join the key's shared read, or begin one.
        let SharedReads { reads, timers } = self;
        if let Some(read) = reads.get_mut(&id) {
            read.next_requests.push(task.id);
        } else if reads.len() < MAX_SHARED_READS {
            let read = SharedRead {
                level: task.request.level,
                operation: task.operation(),
                task: None,
                current_requests: Vec::new(),
                next_requests: vec![task.id],
                outvoted_at: now.monotonic,
                ballot: Version::ZERO,
                ballot_seen_at: now.monotonic,
                round_trip: now.monotonic.since(task.started),
                defeats: 0,
                last_found: None,
                needless_updates: 0,
            };
            timers.insert((now.monotonic + FIRST_PAUSE, id.clone()));
            reads.insert(id, read);
        }

        task.mode = TaskMode::Waiting;
        Operation::update(
            task.current_plan(local),
            task.key().clone(),
            goal,
            NodeList::NONE,
            task.request.deadline,
        )
    }

    /// Returns the get of the next shared read whose pause is over. The caller starts it as task
    /// `next_task`.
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

            // The new get serves all requests that are still waiting, and is traced under the
            // oldest.
            read.current_requests.append(&mut read.next_requests);
            read.current_requests.retain(|task| tasks.contains(*task));
            if let Some(&first) = read.current_requests.first()
                && let Some((oldest, _)) = tasks.get(first)
            {
                read.operation = oldest.operation();
            }

            let (key, _) = id;
            let timeout = (read.round_trip * TIMEOUT_ROUND_TRIPS).clamp(MIN_TIMEOUT, MAX_TIMEOUT);
            let deadline = now.monotonic + timeout;
            // Only peek at the cache: the waiting gets have already counted as hits or misses.
            let request = ClientRequest {
                key,
                op: ClientOp::Get,
                level: read.level,
                cache: CacheMode::Peek,
                deadline,
            };
            read.task = Some(next_task);
            return Some((read.operation, request));
        }
        None
    }

    /// Schedules another get after `ballot` outvoted a shared read's `task`. Returns `false` if the
    /// read has waited long enough and must become an update.
    pub(super) fn try_read_again(
        &mut self,
        now: &Now,
        local: &Local,
        task: &Task,
        ballot: Version,
    ) -> bool {
        let id = read_id(&task.request);
        let Some(read) = self.reads.get_mut(&id) else { return false };
        read.round_trip = now.monotonic.since(task.started);

        if read.ballot != ballot {
            read.ballot = ballot;
            read.ballot_seen_at = now.monotonic;
        }

        // A live coordinator's accept reaches a replica one round trip after its prepare. So if the
        // same ballot still outvotes gets after two, its coordinator has abandoned it.
        if now.monotonic.since(read.ballot_seen_at) >= read.max_wait(2) {
            return false;
        }

        // The ballots keep changing. A larger cluster has more readers to compete, so wait longer.
        let members = local.replica.topology().record().members.len() as u64;
        let waited = now.monotonic.since(read.outvoted_at);
        if waited >= read.max_wait((members / 2).max(2)) {
            return false;
        }

        // Pausing for as long as the read has waited so far doubles each pause.
        let pause = waited.clamp(FIRST_PAUSE, MAX_PAUSE);
        self.timers.insert((now.monotonic + pause, id));
        true
    }

    /// Records the `outcome` of a shared read's `task`, and returns the requests that should
    /// receive it. Returns none after contention or a timeout: the next task may do better, and the
    /// requests have their own deadlines.
    pub(super) fn on_outcome(&mut self, now: &Now, task: &Task, outcome: &Outcome) -> Vec<TaskId> {
        let Some(read) = self.reads.get_mut(&read_id(&task.request)) else { return Vec::new() };
        match outcome {
            Outcome::Contended { .. } => read.defeats += 1,
            Outcome::Indeterminate(_) => read.round_trip = now.monotonic.since(task.started),
            _ => {
                read.defeats = 0;
                if let Outcome::Found { entry, .. } = outcome {
                    read.on_found(task.mode, entry.as_ref());
                }
                return std::mem::take(&mut read.current_requests);
            }
        }
        Vec::new()
    }

    /// Returns the requests that were waiting for a shared read's `task`, which could not start.
    pub(super) fn on_refusal(&mut self, task: &Task) -> Vec<TaskId> {
        match self.reads.get_mut(&read_id(&task.request)) {
            Some(read) => std::mem::take(&mut read.current_requests),
            None => Vec::new(),
        }
    }

    /// Ends the shared read of `task`, unless a request still waits for it.
    pub(super) fn end_or_repeat(&mut self, now: &Now, tasks: &Tasks, task: &Task) {
        let id = read_id(&task.request);
        let Some(read) = self.reads.get_mut(&id) else { return };
        read.task = None;

        let mut requests = read.current_requests.iter().chain(&read.next_requests);
        if requests.any(|request| tasks.contains(*request)) {
            read.outvoted_at = now.monotonic;
            self.timers.insert((now.monotonic + FIRST_PAUSE, id));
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

/// Limits the shared reads per node. Requests beyond the limit wait until they time out.
const MAX_SHARED_READS: usize = 16_384;
/// The pause between gets doubles from `FIRST_PAUSE` to `MAX_PAUSE`. An update usually finishes
/// within a few pauses.
const FIRST_PAUSE: Duration = Duration::MILLISECOND;
const MAX_PAUSE: Duration = Duration::from_millis(16);
/// The minimum wait for an update. Its prepare needs an fsync, which may take far longer than a
/// get.
const MIN_WAIT: Duration = Duration::from_millis(50);
/// Caps the backoff at 64 times the initial wait.
const MAX_DOUBLINGS: u32 = 6;
/// With four times the wait, readers leave each other more than half of the time for plain gets.
/// A longer wait could starve them beside conditional writes that keep failing.
const MAX_NEEDLESS_DOUBLINGS: u32 = 2;
/// A task's timeout, in round trips. It must cover a get and two attempts of an update, which take
/// five.
const TIMEOUT_ROUND_TRIPS: u64 = 8;
/// The limits of a task's timeout. A task does not ask a replica again after a refusal, so a long
/// timeout delays the retry.
const MIN_TIMEOUT: Duration = Duration::SECOND;
const MAX_TIMEOUT: Duration = Duration::from_secs(60);
