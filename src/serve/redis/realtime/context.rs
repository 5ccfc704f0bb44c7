//! What jobs share, and what they wait for: locks, answers of the cluster, and whatever else comes about in it.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;

use super::locks::{LockRequest, LockTable};
use crate::cluster::{Cluster, OpReport, OperationId, RequestOptions};
use crate::error::Error;
use crate::serve::redis::watched_keys::WatchedKeys;
use crate::types::{Key, Time, Value};

/// An operation on the cluster.
#[derive(Debug)]
pub(super) enum KeyOp {
    Read(Key),
    /// Writes a value, or nothing for a delete, which expires then.
    Write(Key, Option<Value>, Option<Time>),
    /// Reads before it deletes, to tell whether there was a value.
    Delete(Key),
}

/// The cluster, and who waits for what.
pub(super) struct Reactor {
    pub(super) cluster: Cluster,
    /// Microseconds since 1970.
    pub(super) unix: Time,
    pub(super) locks: LockTable,
    /// How many locks a job still waits for.
    missing: BTreeMap<u64, usize>,
    waiting: VecDeque<(AnswerSlot, KeyOp)>,
    begun: BTreeMap<OperationId, AnswerSlot>,
    /// Jobs that can go on.
    pub(super) ready: VecDeque<u64>,
    /// Jobs that look at the cluster in every turn, in the order in which they came.
    pub(super) looking: BTreeSet<u64>,
}

/// The answers to operations that were begun together, as far as they are there.
type Answers = Vec<Option<Result<OpReport, Error>>>;

/// Where the answer to an operation goes.
struct AnswerSlot {
    job: u64,
    nth: usize,
    answers: Rc<RefCell<Answers>>,
}

impl Reactor {
    pub(super) fn new(cluster: Cluster) -> Reactor {
        Reactor {
            cluster,
            unix: Time(0),
            locks: LockTable::default(),
            missing: BTreeMap::new(),
            waiting: VecDeque::new(),
            begun: BTreeMap::new(),
            ready: VecDeque::new(),
            looking: BTreeSet::new(),
        }
    }

    /// Begins operations, as many as there may be at once. The others wait in the order in which they were wanted.
    pub(super) fn begin_operations(&mut self) {
        while self.begun.len() < MAX_AT_ONCE
            && let Some((slot, operation)) = self.waiting.pop_front()
        {
            match operation.start(&mut self.cluster) {
                Ok(id) => drop(self.begun.insert(id, slot)),
                Err(error) => self.deliver(slot, Err(error)),
            }
        }
    }

    /// Hands on what the cluster has answered since this was last called.
    pub(super) fn deliver_answers(&mut self) {
        for (id, answer) in self.cluster.take_answers(|id| self.begun.contains_key(&id)) {
            if let Some(slot) = self.begun.remove(&id) {
                self.deliver(slot, answer);
            }
        }
    }

    fn deliver(&mut self, AnswerSlot { job, nth, answers }: AnswerSlot, answer: Result<OpReport, Error>) {
        let mut answers = answers.borrow_mut();
        if let Some(place) = answers.get_mut(nth) {
            *place = Some(answer);
        }
        if answers.iter().all(Option::is_some) {
            self.ready.push_back(job);
        }
    }

    /// Operations at the cluster, and those that wait.
    #[cfg(test)]
    pub(super) fn operations(&self) -> (usize, usize) {
        (self.begun.len(), self.waiting.len())
    }
}

impl KeyOp {
    fn start(self, cluster: &mut Cluster) -> Result<OperationId, Error> {
        let usual = RequestOptions::default();
        match self {
            KeyOp::Read(key) => cluster.start_get(key.bytes(), &usual),
            KeyOp::Write(key, value, expires) => cluster.start_put_until(&key, value.as_ref(), expires),
            KeyOp::Delete(key) => cluster.start_delete(key.bytes(), &usual),
        }
    }
}

/// A job's way to the cluster. Nothing is borrowed while it waits.
pub(super) struct TaskContext {
    pub(super) job: u64,
    pub(super) shared: Rc<RefCell<Reactor>>,
    pub(super) max_value: usize,
    pub(super) watched_keys: WatchedKeys,
    /// Whether nobody hears the answer any more.
    pub(super) is_forgotten: Rc<Cell<bool>>,
}

impl TaskContext {
    pub(super) fn shared(&self) -> RefMut<'_, Reactor> {
        self.shared.borrow_mut()
    }

    /// Waits until the job has all of these to itself, as far as it wants.
    pub(super) async fn lock(&self, wants: Vec<LockRequest>) -> LockGuard {
        {
            let mut shared = self.shared();
            let missing = shared.locks.take(self.job, &wants);
            if missing > 0 {
                shared.missing.insert(self.job, missing);
            }
        }
        poll_fn(|_| if self.shared().missing.contains_key(&self.job) { Poll::Pending } else { Poll::Ready(()) }).await;
        LockGuard { wants, shared: Rc::clone(&self.shared) }
    }

    /// Has operations done at once, and waits for all answers.
    pub(super) async fn perform(&self, operations: Vec<KeyOp>) -> Vec<Result<OpReport, Error>> {
        let answers = Rc::new(RefCell::new(operations.iter().map(|_| None).collect::<Answers>()));
        let slots = operations.into_iter().enumerate().map(|(nth, operation)| {
            let slot = AnswerSlot { job: self.job, nth, answers: Rc::clone(&answers) };
            (slot, operation)
        });
        self.shared().waiting.extend(slots);
        poll_fn(|_| {
            let is_done = answers.borrow().iter().all(Option::is_some);
            if is_done { Poll::Ready(answers.take().into_iter().flatten().collect()) } else { Poll::Pending }
        })
        .await
    }

    /// Waits until something has come about in the cluster.
    pub(super) async fn until<T>(&self, mut look: impl FnMut(&mut Cluster) -> Option<T>) -> T {
        self.shared().looking.insert(self.job);
        let found = poll_fn(|_| look(&mut self.shared().cluster).map_or(Poll::Pending, Poll::Ready)).await;
        self.shared().looking.remove(&self.job);
        found
    }
}

/// What a job has locked. Dropped, it goes to those who have waited for it.
pub(super) struct LockGuard {
    wants: Vec<LockRequest>,
    shared: Rc<RefCell<Reactor>>,
}

impl Drop for LockGuard {
    fn drop(&mut self) {
        let Reactor { locks, missing, ready, .. } = &mut *self.shared.borrow_mut();
        locks.release(&self.wants, &mut |job| {
            let Some(left) = missing.get_mut(&job) else { return };
            *left -= 1;
            if *left == 0 {
                missing.remove(&job);
                ready.push_back(job);
            }
        });
    }
}

/// Operations of all clients at the cluster at one time. It takes more: the rest is for its own simulated clients.
pub(super) const MAX_AT_ONCE: usize = 1_024;
