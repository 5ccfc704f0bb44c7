//! Runs the updates of one key in turn, and gives them their ballots.
//!
//! Updates that ran side by side would outvote each other. Safety does not depend on the queue: other coordinators have
//! their own.

use std::collections::btree_map;

use super::coordinator::{PlanSummary, Task};
use super::{Node, Now};
use crate::protocol::operation::{Goal, NodeList, Operation, Unavailable};
use crate::ring::topology::WritePlan;
use crate::types::{Duration, Level, Version};

impl Node {
    /// Plans the update that a client has asked for.
    pub(super) fn plan_update(&mut self, task: &mut Task, goal: Goal) -> Result<Operation, Unavailable> {
        // This fails if there are no nodes, or too few for the level.
        self.replica.topology().write_plan(task.key().token(), task.request.level)?;
        let plan = self.majority_plan(task);
        let absent = self.absent(&plan.current, plan.next.as_ref())?;
        Ok(self.enqueue(task, plan, goal, absent))
    }

    /// Returns the update by which an outvoted put or shared read continues.
    pub(super) fn continue_as_update(&mut self, task: &mut Task, goal: Goal) -> Operation {
        task.next_attempt();
        let plan = self.majority_plan(task);
        self.enqueue(task, plan, goal, NodeList::NONE)
    }

    fn enqueue(&mut self, task: &mut Task, plan: WritePlan, goal: Goal, absent: NodeList) -> Operation {
        task.is_update = true;
        let mut operation = Operation::update(plan, task.key().clone(), goal, absent, task.request.deadline);
        if task.is_clean_up() {
            operation.give_way();
        }
        let queue = self.update_queues.entry(task.key().clone()).or_default();
        if queue.is_empty() {
            operation.begin();
        }
        queue.push_back(task.id);
        operation
    }

    /// Takes an update that has answered out of its queue, and wakes the next one.
    pub(super) fn dequeue(&mut self, now: &Now, task: &Task) {
        let btree_map::Entry::Occupied(mut queue) = self.update_queues.entry(task.key().clone()) else { return };
        let was_running = queue.get().front() == Some(&task.id);
        queue.get_mut().retain(|id| *id != task.id);
        let Some(next) = queue.get().front() else { return drop(queue.remove()) };

        if was_running && let Some(Some((next, operation))) = self.tasks.get_mut(next) {
            operation.begin();
            // A timer starts it. A call from here would nest as deep as the queue is long, if all deadlines have come.
            self.timers.remove(&(next.wake_at, next.id));
            next.wake_at = next.wake_at.min(now.monotonic.plus(Duration::from_micros(1)));
            self.timers.insert((next.wake_at, next.id));
        }
    }

    /// Begins an attempt of an update, with a ballot `above` a version and in the present epoch.
    pub(super) fn prepare(&mut self, now: &Now, task: &mut Task, operation: &mut Operation, above: Version) {
        // A ballot below what this node has would only cost a round.
        let store = self.replica.store();
        let own = store.version(store.epoch(), task.key()).ok().and_then(|lookup| lookup.found);
        let known = own.unwrap_or(Version::ZERO).max(store.key_ballot(task.key()));
        let cleared = self.replica.topology().record().cleared_before;
        let ballot = self.clock.next_above(now.wall, above.max(known).max(cleared));

        task.next_attempt();
        operation.prepare(self.majority_plan(task), ballot);
    }

    /// Plans a round at the task's level, or at quorum if that level is no majority.
    pub(super) fn majority_plan(&self, task: &mut Task) -> WritePlan {
        let topology = self.replica.topology();
        let plan_at = |level| topology.next_write_plan(task.key().token(), level);
        let plan = Some(plan_at(task.request.level)).filter(WritePlan::is_majority);
        let plan = plan.unwrap_or_else(|| plan_at(Level::Quorum));
        task.planned = PlanSummary::new(plan.epoch, &plan.current, plan.next.as_ref());
        plan
    }
}
