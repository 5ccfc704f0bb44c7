//! The things that a task can wait for: locks, the results of operations, and conditions of the cluster.

use std::cell::{RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;

use super::locks::{LockRequest, LockTable};
use crate::api::{Error, OpReport, RequestOptions};
use crate::cluster::{Cluster, OperationId};
use crate::node::ClientOp;
use crate::server::redis::watched_keys::WatchedKeys;
use crate::types::{Key, Time};

/// The state that all tasks share.
pub struct Reactor {
    pub cluster: Cluster,
    /// The present time in microseconds since 1970.
    pub unix: Time,
    pub max_value: usize,
    pub watched_keys: WatchedKeys,
    pub waits: WaitLists,
}

/// The tasks, by what they wait for. A task is known by its ID.
#[derive(Default)]
pub struct WaitLists {
    pub locks: LockTable,
    /// The number of locks or results that each blocked task still needs.
    missing: BTreeMap<u64, usize>,
    /// The operations that have not been started, oldest first.
    pub queued: VecDeque<(ResultSlot, (Key, ClientOp))>,
    pub running: BTreeMap<OperationId, ResultSlot>,
    results: BTreeMap<ResultSlot, Result<OpReport, Error>>,
    /// The tasks that can continue.
    pub ready: VecDeque<u64>,
    /// The tasks that check a condition in every turn.
    pub polling: BTreeSet<u64>,
    /// The tasks whose client has disconnected.
    pub cancelled: BTreeSet<u64>,
}

/// A task's ID, and the index of an operation among those that the task started together.
type ResultSlot = (u64, usize);

impl Reactor {
    /// Starts queued operations, as long as fewer than [`MAX_RUNNING`] run.
    pub fn start_operations(&mut self) {
        let options = RequestOptions::default();
        while self.waits.running.len() < MAX_RUNNING
            && let Some((slot, (key, op))) = self.waits.queued.pop_front()
        {
            match self.cluster.start_op(key, op, &options) {
                Ok(id) => _ = self.waits.running.insert(id, slot),
                Err(error) => self.waits.deliver(slot, Err(error)),
            }
        }
    }

    /// Passes the results of finished operations to their tasks.
    pub fn collect_results(&mut self) {
        for (id, result) in self.cluster.take_answers(|id| self.waits.running.contains_key(&id)) {
            if let Some(slot) = self.waits.running.remove(&id) {
                self.waits.deliver(slot, result);
            }
        }
    }
}

impl WaitLists {
    fn deliver(&mut self, slot @ (task, _): ResultSlot, result: Result<OpReport, Error>) {
        self.results.insert(slot, result);
        self.count_down(task);
    }

    /// Notes that a task has got one thing that it waits for, and makes it ready if that was the last.
    fn count_down(&mut self, task: u64) {
        let Some(missing) = self.missing.get_mut(&task) else { return };
        if *missing > 1 {
            *missing -= 1;
        } else {
            self.missing.remove(&task);
            self.ready.push_back(task);
        }
    }
}

/// A task's access to the reactor. A task must not hold a borrow of the reactor while it waits.
pub struct TaskContext {
    pub id: u64,
    pub reactor: Rc<RefCell<Reactor>>,
}

impl TaskContext {
    pub fn reactor(&self) -> RefMut<'_, Reactor> {
        self.reactor.borrow_mut()
    }

    /// Returns true if the task's client has disconnected.
    pub fn is_cancelled(&self) -> bool {
        self.reactor().waits.cancelled.contains(&self.id)
    }

    /// Waits until the task holds all of these locks.
    pub async fn lock(&self, requests: Vec<LockRequest>) -> LockGuard<'_> {
        let missing = self.reactor().waits.locks.acquire(self.id, &requests);
        self.wait_for(missing).await;
        LockGuard { requests, context: self }
    }

    /// Runs operations concurrently, and returns their results in order.
    pub async fn perform(&self, operations: Vec<(Key, ClientOp)>) -> Vec<Result<OpReport, Error>> {
        let slots = (0..operations.len()).map(|index| (self.id, index));
        self.reactor().waits.queued.extend(slots.clone().zip(operations));
        self.wait_for(slots.len()).await;
        slots.filter_map(|slot| self.reactor().waits.results.remove(&slot)).collect()
    }

    /// Waits until `count` locks or results have been given to the task.
    async fn wait_for(&self, count: usize) {
        // An entry of zero would block the task for ever: nothing would count it down.
        if count > 0 {
            self.reactor().waits.missing.insert(self.id, count);
        }
        let is_blocked = || self.reactor().waits.missing.contains_key(&self.id);
        // No waker is needed: `count_down` puts the task on the ready list.
        poll_fn(|_| if is_blocked() { Poll::Pending } else { Poll::Ready(()) }).await;
    }

    /// Calls `check` in every turn until it returns a result.
    pub async fn until<T>(&self, mut check: impl FnMut(&mut Reactor) -> Option<T>) -> T {
        self.reactor().waits.polling.insert(self.id);
        let result = poll_fn(|_| check(&mut self.reactor()).map_or(Poll::Pending, Poll::Ready)).await;
        self.reactor().waits.polling.remove(&self.id);
        result
    }
}

/// The locks that a task holds. Dropping the guard passes them to the tasks that wait.
pub struct LockGuard<'a> {
    requests: Vec<LockRequest>,
    context: &'a TaskContext,
}

impl Drop for LockGuard<'_> {
    fn drop(&mut self) {
        let waits = &mut self.context.reactor().waits;
        for task in waits.locks.release(&self.requests) {
            waits.count_down(task);
        }
    }
}

/// The most operations of all clients that run at once. The cluster takes more, and keeps the rest for its simulated clients.
pub const MAX_RUNNING: usize = 1_024;
