//! The coordinator: a client's request becomes an [`Operation`], whose steps are carried out until it has an answer.
//!
//! There is no policy here. Whom to ask, how often, how many answers are enough and what is newest is decided by the plan
//! and by the machine. But a request whose coordinator believes too few replicas alive does not begin (KV-6): nothing is
//! sent, and its client is told so at once.

use super::{Node, NodeEvent, NodeOutput, Now};
use crate::protocol::envelope::{Body, OperationId, RequestId, TaskId};
use crate::protocol::message::{Refusal, Reply, Request};
use crate::protocol::operation::{NodeList, Operation, Outcome, OwnedStep, Unavailable, believed_dead};
use crate::sync::Arc;
use crate::topology::{Need, Topology};
use crate::types::{Entry, Epoch, Key, Level, NodeId, Replicas, Time, Value, Version};

/// What a client asks of a node.
#[derive(Clone, Debug)]
pub struct ClientRequest {
    /// Of which key.
    pub key: Key,
    /// What.
    pub op: ClientOp,
    /// How many replicas have to answer.
    pub level: Level,
    /// When the client gives up, by the monotonic clock.
    pub deadline: Time,
}

/// What a client wants done with a key.
#[derive(Clone, Debug)]
pub enum ClientOp {
    /// Read it.
    Get,
    /// Write a value, or a tombstone.
    Put {
        /// `None` for a tombstone.
        value: Option<Value>,
        /// When the value expires, by the clock of [`Now::shared`].
        expires: Option<Time>,
    },
    /// Read it, then write a tombstone: the answer says whether there was a value.
    Delete,
}

/// The answer to a client's request.
#[derive(Clone, Debug)]
pub struct ClientAnswer {
    /// The request.
    pub operation: OperationId,
    /// How it ended; an error if it could not even begin.
    pub outcome: Result<Outcome, Unavailable>,
    /// The key.
    pub key: Key,
    /// The level.
    pub level: Level,
    /// Whether it ended as a write; a delete begins as a read.
    pub is_write: bool,
    /// What was written last; `None` for a read, and for a delete that did not come so far.
    pub written: Option<Entry>,
    /// Of a delete: whether there was a value.
    pub existed: bool,
    /// Whom it was last planned with.
    pub planned: PlanSummary,
    /// The replicas that confirmed the write.
    pub confirmed: NodeList,
    /// The replicas for which a hint is kept.
    pub hinted: NodeList,
    /// How many different versions a read has met.
    pub versions_seen: usize,
}

/// Whom an operation is planned with.
#[derive(Clone, Copy, Debug)]
pub struct PlanSummary {
    /// The epoch of the plan.
    pub epoch: Epoch,
    /// The key's replicas, in preference order.
    pub replicas: Replicas,
    /// Answers needed of them.
    pub needed: u8,
    /// The replicas of both rings during a change.
    pub all_replicas: NodeList,
}

impl PlanSummary {
    const NOT: PlanSummary =
        PlanSummary { epoch: Epoch(0), replicas: Replicas::NONE, needed: 0, all_replicas: NodeList::NONE };

    fn new(epoch: Epoch, current: &Need, next: Option<&Need>) -> PlanSummary {
        let everybody = std::iter::once(current).chain(next).flat_map(|need| need.replicas.as_slice()).copied();
        PlanSummary { epoch, replicas: current.replicas, needed: current.need, all_replicas: everybody.collect() }
    }
}

/// An operation at work.
#[derive(Debug)]
pub struct Task {
    /// In a box: it is about a kilobyte, and is moved several times before it runs.
    operation: Box<Operation>,
    client: OperationId,
    key: Key,
    level: Level,
    deadline: Time,
    kind: TaskKind,
    /// What is written; `None` for a read.
    entry: Option<Entry>,
    planned: PlanSummary,
    confirmed: NodeList,
    hinted: NodeList,
    /// Versions taken: answers to what was sent with an earlier one say nothing about the last.
    stamping: u8,
    is_answered: bool,
    wake_at: Time,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum TaskKind {
    Get,
    Put,
    /// A read that a tombstone follows.
    Delete,
    /// The tombstone that follows, and whether there was a value.
    Deletion {
        existed: bool,
    },
}

impl Task {
    /// The client's request.
    pub fn operation(&self) -> OperationId {
        self.client
    }

    /// Its key.
    pub fn key(&self) -> &Key {
        &self.key
    }

    /// The key and the version of a write.
    pub fn write(&self) -> Option<(&Key, Version)> {
        self.entry.as_ref().map(|entry| (&self.key, entry.version))
    }

    /// Whether the client has its answer.
    pub fn is_answered(&self) -> bool {
        self.is_answered
    }

    /// Whether `node` has taken what was written, or what a read wrote back.
    pub fn has_confirmed(&self, node: NodeId) -> bool {
        self.confirmed.contains(node)
    }
}

impl Node {
    /// Begins what a client wants. Exactly one [`NodeOutput::Answer`] follows.
    pub fn request(&mut self, now: &Now, operation: OperationId, request: ClientRequest) {
        let (kind, written) = match &request.op {
            ClientOp::Get => (TaskKind::Get, None),
            ClientOp::Put { value, expires } => (TaskKind::Put, Some((value.clone(), *expires))),
            ClientOp::Delete => (TaskKind::Delete, None),
        };
        self.begin(now, operation, &request.key, (request.level, request.deadline), kind, written);
    }

    /// The operations that it coordinates and that are not over, the oldest first.
    pub fn tasks(&self) -> impl ExactSizeIterator<Item = &Task> {
        self.tasks.values().map(Box::as_ref)
    }

    /// The task that `about` belongs to, if an answer to that would be heard.
    pub fn task_of(&self, about: &RequestId) -> Option<&Task> {
        let RequestId::Task { run, task, attempt: stamping, .. } = about else { return None };
        self.tasks.get(task).map(Box::as_ref).filter(|task| *run == self.run && *stamping == task.stamping)
    }

    fn begin(
        &mut self,
        now: &Now,
        client: OperationId,
        key: &Key,
        (level, deadline): (Level, Time),
        kind: TaskKind,
        written: Option<(Option<Value>, Option<Time>)>,
    ) {
        let is_write = written.is_some();
        let begun = match written {
            Some(written) => self.write_operation(now, client, key, (level, deadline), written),
            None => self.read_operation(now, key, (level, deadline)),
        };
        let (operation, entry, planned) = match begun {
            Ok(begun) => begun,
            Err(hopeless) => {
                let existed = kind == TaskKind::Deletion { existed: true };
                let answer = ClientAnswer {
                    operation: client,
                    outcome: Err(hopeless),
                    key: key.clone(),
                    level,
                    is_write,
                    written: None,
                    existed,
                    planned: PlanSummary::NOT,
                    confirmed: NodeList::NONE,
                    hinted: NodeList::NONE,
                    versions_seen: 0,
                };
                return self.outputs.push(NodeOutput::Answer(Box::new(answer)));
            }
        };
        let id = TaskId(self.next_task);
        self.next_task += 1;
        let task = Task {
            operation,
            client,
            key: key.clone(),
            level,
            deadline,
            kind,
            entry,
            planned,
            confirmed: NodeList::NONE,
            hinted: NodeList::NONE,
            stamping: 0,
            is_answered: false,
            wake_at: Time::NEVER,
        };
        self.tasks.insert(id, Box::new(task));
        self.go_on(now, id);
    }

    fn read_operation(
        &mut self,
        now: &Now,
        key: &Key,
        (level, deadline): (Level, Time),
    ) -> Result<(Box<Operation>, Option<Entry>, PlanSummary), Unavailable> {
        let (plan, repair) = self.topology().read_and_repair_plans(key.token(), level)?;
        let absent = self.absent(&plan.current, plan.next.as_ref())?;
        let mut operation = Box::new(Operation::get(plan, repair, key.clone(), absent, now.monotonic, deadline));
        operation.repair_in_background();
        if self.asks_all_once {
            operation.ask_all();
        }
        Ok((operation, None, PlanSummary::new(plan.epoch, &plan.current, plan.next.as_ref())))
    }

    fn write_operation(
        &mut self,
        now: &Now,
        client: OperationId,
        key: &Key,
        (level, deadline): (Level, Time),
        (value, expires): (Option<Value>, Option<Time>),
    ) -> Result<(Box<Operation>, Option<Entry>, PlanSummary), Unavailable> {
        let plan = self.topology().write_plan(key.token(), level)?;
        let absent = self.absent(&plan.current, plan.next.as_ref())?;
        let planned = PlanSummary::new(plan.epoch, &plan.current, plan.next.as_ref());
        let entry = Entry { value, version: self.next_version(now, key), expires };
        self.tell_stamped(client, key, &entry, planned.all_replicas);
        let operation = Box::new(Operation::put(plan, key.clone(), entry.clone(), absent, now.monotonic, deadline));
        Ok((operation, Some(entry), planned))
    }

    fn absent(&mut self, current: &Need, next: Option<&Need>) -> Result<NodeList, Unavailable> {
        let mut absent = believed_dead(current, next, |node| self.agent.membership().is_up(node))?;
        for replica in current.replicas.as_slice() {
            if self.takes_rare_branch(20) {
                absent.push(*replica);
            }
        }
        Ok(absent)
    }

    fn tell_stamped(&mut self, operation: OperationId, key: &Key, entry: &Entry, replicas: NodeList) {
        if self.is_observed {
            self.tell(NodeEvent::Versioned { operation, key: key.clone(), entry: entry.clone(), replicas });
        }
    }

    /// Does what the machine wants until it waits.
    fn go_on(&mut self, now: &Now, id: TaskId) {
        while let Some(wish) = self.next_wish(id) {
            match wish {
                OwnedStep::Send(to, request) => self.send_request(id, to, request),
                OwnedStep::Replan(topology) => self.replan(now, id, &topology),
                OwnedStep::NewVersion(above) => self.restamp(now, id, above),
                OwnedStep::Hint(target) => self.hint(now, id, target),
                OwnedStep::Answer(outcome) => self.on_outcome(now, id, outcome),
                OwnedStep::Wait(until) => return self.set_timer(now, id, until),
                OwnedStep::Drained => {
                    if let Some(task) = self.tasks.remove(&id) {
                        self.timers.remove(&(task.wake_at, id));
                    }
                    return;
                }
            }
        }
    }

    fn next_wish(&mut self, id: TaskId) -> Option<OwnedStep> {
        Some(self.tasks.get_mut(&id)?.operation.poll_owned(|| self.replica.topology()))
    }

    fn send_request(&mut self, id: TaskId, to: NodeId, request: Request) {
        if let Some(task) = self.tasks.get(&id) {
            let about = RequestId::Task { run: self.run, task: id, operation: task.client, attempt: task.stamping };
            self.send(to, about, Body::Request(request));
        }
    }

    fn set_timer(&mut self, now: &Now, id: TaskId, until: Time) {
        let Some(task) = self.tasks.get_mut(&id) else { return };
        // One that is due is woken before time passes: an answer in its very microsecond does not put it off.
        if task.wake_at <= now.monotonic {
            return;
        }
        let until = if self.asks_all_once { task.deadline } else { until };
        // One that wants to be woken in the past is woken in a moment, not at once: time must pass.
        let wake_at = until.max(now.monotonic.plus(Time(1)));
        if wake_at != task.wake_at {
            self.timers.remove(&(task.wake_at, id));
            self.timers.insert((wake_at, id));
            task.wake_at = wake_at;
        }
    }

    pub(super) fn wake_tasks(&mut self, now: &Now) {
        while let Some(&(_, id)) = self.timers.first().filter(|(at, _)| *at <= now.monotonic) {
            self.timers.pop_first();
            let Some(task) = self.tasks.get_mut(&id) else { continue };
            task.wake_at = Time::NEVER;
            // Whoever it waits for may be gone with a ring that was called off, and nobody left to tell it so.
            if !task.is_answered && task.planned.epoch < self.replica.topology_epoch() {
                self.replan(now, id, &self.topology());
            }
            if let Some(task) = self.tasks.get_mut(&id) {
                task.operation.on_time(now.monotonic);
            }
            self.go_on(now, id);
        }
    }

    pub(super) fn on_answer(
        &mut self,
        now: &Now,
        (id, stamping): (TaskId, u8),
        from: NodeId,
        answer: Result<Reply, Refusal>,
    ) {
        let Some(task) = self.tasks.get_mut(&id).filter(|task| task.stamping == stamping) else { return };
        if matches!(&answer, Ok(Reply::Stored { token, .. }) if *token == task.key.token()) {
            task.confirmed.push(from);
        }
        task.operation.on_reply(from, answer);
        self.go_on(now, id);
    }

    fn on_outcome(&mut self, now: &Now, id: TaskId, outcome: Outcome) {
        let Some(task) = self.tasks.get_mut(&id) else { return };
        task.is_answered = true;
        let (client, key, terms) = (task.client, task.key.clone(), (task.level, task.deadline));
        if let (TaskKind::Delete, Outcome::Found { entry, .. }) = (task.kind, &outcome) {
            let existed = entry.as_ref().is_some_and(|entry| entry.visible(now.shared).is_some());
            return self.begin(now, client, &key, terms, TaskKind::Deletion { existed }, Some((None, None)));
        }
        let answer = ClientAnswer {
            operation: client,
            outcome: Ok(outcome),
            key,
            level: task.level,
            is_write: task.entry.is_some(),
            written: task.entry.clone(),
            existed: task.kind == TaskKind::Deletion { existed: true },
            planned: task.planned,
            confirmed: task.confirmed,
            hinted: task.hinted,
            versions_seen: task.operation.versions_seen(),
        };
        self.outputs.push(NodeOutput::Answer(Box::new(answer)));
    }

    /// Goes on under the newest topology known here.
    fn replan(&mut self, now: &Now, id: TaskId, topology: &Arc<Topology>) {
        self.adopt(now, topology);
        let topology = self.topology();
        let Some(task) = self.tasks.get_mut(&id) else { return };
        let (token, level) = (task.key.token(), task.level);
        let (current, next) = if task.entry.is_some() {
            let plan = topology.next_write_plan(token, level);
            task.operation.replan_put(plan);
            (plan.current, plan.next)
        } else {
            let (plan, repair) = topology.next_read_and_repair_plans(token, level);
            task.operation.replan_get(plan, repair);
            (plan.current, plan.next)
        };
        task.planned = PlanSummary::new(topology.epoch(), &current, next.as_ref());
        self.tell(NodeEvent::Replanned(topology.epoch()));
    }

    /// Sends the put again with a version above a floor.
    fn restamp(&mut self, now: &Now, id: TaskId, above: Version) {
        self.clock.observe(above);
        let Some(key) = self.tasks.get(&id).map(|task| task.key.clone()) else { return };
        let version = self.next_version(now, &key);
        let Some(task) = self.tasks.get_mut(&id) else { return };
        task.operation.set_version(version);
        task.stamping = task.stamping.wrapping_add(1);
        let Some(entry) = &mut task.entry else { return };
        entry.version = version;
        let (entry, client, replicas) = (entry.clone(), task.client, task.planned.all_replicas);
        self.tell_stamped(client, &key, &entry, replicas);
    }

    /// Keeps what an operation could not bring to `target`.
    fn hint(&mut self, now: &Now, id: TaskId, target: NodeId) {
        let Some(task) = self.tasks.get_mut(&id) else { return };
        task.hinted.push(target);
        if let Some(entry) = task.entry.clone() {
            let (key, client) = (task.key.clone(), task.client);
            self.keep_hint(now, client, target, key, entry);
        }
    }

    /// The version of a write of `key`: above the one that the node holds itself, if that is not too far ahead. Its clock
    /// need not have seen that one: what is copied to a node is taken in however far ahead it is.
    fn next_version(&mut self, now: &Now, key: &Key) -> Version {
        let store = self.replica.store();
        let held = store.version(store.epoch(), key).ok().and_then(|version| version.found);
        if let Some(held) = held {
            self.clock.observe_near(now.shared, held);
        }
        self.version(now)
    }
}
