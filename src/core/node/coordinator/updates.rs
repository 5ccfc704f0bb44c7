//! Runs the updates of each key one at a time.
//!
//! An update is a read-modify-write, decided by a round of Paxos. Concurrent updates of a key would
//! *outvote* each other: a higher ballot makes the round with the lower one fail. The queue only
//! helps progress: safety cannot depend on it, because each coordinator has its own queue.

use std::collections::{BTreeMap, VecDeque, btree_map};

use super::task::{Task, TaskMode};
use crate::node::local::Local;
use crate::protocol::envelope::TaskId;
use crate::protocol::operation::{Goal, NodeList, Operation};
use crate::ring::topology::WritePlan;
use crate::types::Key;

/// The unfinished updates of each key. Only the first in a queue has begun, and no queue is empty.
#[derive(Debug, Default)]
pub(super) struct UpdateQueues {
    queues: BTreeMap<Key, VecDeque<TaskId>>,
}

impl UpdateQueues {
    /// Queues `task` as an update and returns its operation, which begins at once if the queue was
    /// empty. The replicas in `absent` are believed dead.
    pub(super) fn enqueue(
        &mut self,
        task: &mut Task,
        plan: WritePlan,
        goal: Goal,
        absent: NodeList,
    ) -> Operation {
        task.mode = TaskMode::Update;
        let mut operation =
            Operation::update(plan, task.key().clone(), goal, absent, task.request.deadline);
        // Background work gives up instead of backing off when it competes with another update.
        if task.is_clean_up() {
            operation.give_way();
        }
        let queue = self.queues.entry(task.key().clone()).or_default();
        if queue.is_empty() {
            operation.begin();
        }
        queue.push_back(task.id);
        operation
    }

    /// Restarts a put or a [shared read](super::shared_reads) as an update, after another update's
    /// ballot has outvoted it.
    pub(super) fn continue_as_update(
        &mut self,
        local: &Local,
        task: &mut Task,
        goal: Goal,
    ) -> Operation {
        task.next_attempt();
        let plan = task.majority_plan(local);
        self.enqueue(task, plan, goal, NodeList::NONE)
    }

    /// Removes a finished update from its queue. Returns the update that may now begin.
    pub(super) fn dequeue(&mut self, task: &Task) -> Option<TaskId> {
        let btree_map::Entry::Occupied(mut queue) = self.queues.entry(task.key().clone()) else {
            return None;
        };
        let was_running = queue.get().front() == Some(&task.id);
        queue.get_mut().retain(|id| *id != task.id);
        let next = queue.get().front().copied();
        if next.is_none() {
            queue.remove();
        }
        // If `task` timed out while it was queued, the update at the front is still running.
        if was_running { next } else { None }
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }
}
