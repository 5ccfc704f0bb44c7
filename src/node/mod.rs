//! One node, without threads, sockets or a clock: what `kvsim node` runs on sockets and the simulated cluster in virtual
//! time.
//!
//! A [`Node`] joins the [`Replica`], the [`Agent`] of the control plane, the operations that it coordinates and the hints
//! that it keeps. It is told what arrives and what time it is; its [`NodeOutput`] says what is to be done. It decides nothing: whom to
//! ask, what is enough and what is newer is decided by the machines of [`protocol`](crate::protocol).
//!
//! # Promise
//! Nothing leaves before what it depends on is committed, as the sync policy says. The runtime begins a commit whenever
//! [`Node::begin_commit`] wants one, and ends it with [`Node::commit`]; what is staged meanwhile shares the next.
//!
//! # Caveats
//! - An [`Envelope`] may be lost, late, repeated and out of order. What a node sends to itself leaves it too, and the
//!   runtime brings it back at once.
//! - [`Node::commit`] waits for the disk, nothing else does.

mod admin;
mod commit;
mod control_plane;
mod coordinator;
mod hinted_handoff;
mod replica;
mod start;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

pub use admin::{MemberHealth, Rejection, admission, removal};
pub use commit::CommitResult;
pub use coordinator::{ClientAnswer, ClientOp, ClientRequest, Task};
pub use replica::{Durability, Replica, Staged};
pub use start::NodeConfig;

use crate::protocol::agent::{self, Agent, ChangeId};
use crate::protocol::envelope::{Body, Envelope, OperationId, RequestId, RunId, TaskId};
use crate::protocol::hints::{HintCounts, HintOutcome, Hints};
use crate::protocol::hlc::HybridClock;
use crate::protocol::message::{Refusal, Reply, Request};
use crate::protocol::operation::NodeList;
use crate::sync::Arc;
use crate::topology::Topology;
use crate::types::rng::Rng;
use crate::types::{Entry, Epoch, Key, Limits, NodeId, Time, Version};
use commit::{Deferred, GroupCommit};

/// What time it is for a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Now {
    /// Since any moment, by a clock that nobody sets: for everything that lasts.
    pub monotonic: Time,
    /// By the machine's clock, which somebody may set: it tells which versions are of the future.
    pub wall: Time,
    /// For new versions and for what has expired. Differs from `wall` where one process is the only entrance to all nodes: then
    /// it is the same for all.
    pub shared: Time,
    /// New versions are above this one.
    pub newest: Version,
}

impl Now {
    /// By the clocks of one machine.
    pub fn new(monotonic: Time, wall: Time) -> Now {
        Now { monotonic, wall, shared: wall, newest: Version::ZERO }
    }
}

/// What the runtime has to do.
#[derive(Debug)]
pub enum NodeOutput {
    /// Deliver it, at once if it is to the node itself.
    Send(Envelope),
    /// Tell the client. Each request has one answer, at its deadline at the latest.
    Answer(Box<ClientAnswer>),
    /// Nothing: for whoever watches.
    Event(NodeEvent),
}

/// What a node has done or noticed.
#[derive(Debug)]
pub enum NodeEvent {
    /// Of the control plane.
    Agent(agent::AgentEvent),
    /// A write takes a version: its first, or a higher one after a floor has refused that. Only if the node [is
    /// observed](Node::observe).
    Versioned {
        /// The client's request.
        operation: OperationId,
        /// What is written.
        key: Key,
        /// Its version.
        entry: Entry,
        /// The replicas that are to have it: during a ring change those of both rings.
        replicas: NodeList,
    },
    /// Its replica has adopted another topology.
    Adopted,
    /// An operation goes on under a newer topology.
    Replanned(Epoch),
    /// A hint is kept, or has come to an end. Only if the node is observed.
    Hint {
        /// The replica it is for.
        target: NodeId,
        /// The key.
        key: Key,
        /// The request that could not reach the replica; `None` at the end of a hint.
        operation: Option<OperationId>,
        /// `None`: it is kept.
        end: Option<HintOutcome>,
    },
    /// The store's upkeep was done; whether without an error.
    Maintained(bool),
}

/// One node. See the module's page.
#[derive(Debug)]
pub struct Node {
    run: RunId,
    replica: Replica,
    agent: Agent,
    clock: HybridClock,
    hints: Hints,
    rng: Rng,
    /// In boxes: a map moves its entries about.
    tasks: BTreeMap<TaskId, Box<Task>>,
    /// When each task wants to be woken.
    timers: BTreeSet<(Time, TaskId)>,
    next_task: u64,
    /// Answers to an earlier run, which were dropped.
    late_answers: u64,
    /// The change whose fence this process has received last. Every restore begins with a fence.
    fenced_for: Option<(RunId, ChangeId)>,
    /// When the agent wants to be woken.
    agent_at: Time,
    commits: GroupCommit,
    /// When to look at the hints; never while there are none.
    hint_check_at: Time,
    /// When the store's upkeep falls due; never while nothing was committed.
    maintenance_at: Time,
    is_observed: bool,
    takes_rare_branches: bool,
    asks_all_once: bool,
    outputs: Vec<NodeOutput>,
}

impl Node {
    /// From here on all events are told, also those that only observers of a simulation need.
    pub fn observe(&mut self) {
        self.is_observed = true;
    }

    /// Sets the sizes of pages, windows and steps.
    pub fn set_limits(&mut self, limits: Limits) {
        self.replica.set_limits(limits);
        self.agent.set_limits(limits);
        self.hints.set_window(limits.hint_window);
    }

    /// Has the node do at random what is legal but rare, as FoundationDB's `BUGGIFY` does: it passes over a live replica as if it
    /// were dead, closes a segment that is nearly empty, and lets its election timer ring early.
    pub fn set_rare_branches(&mut self, on: bool) {
        self.takes_rare_branches = on;
    }

    /// Has the node coordinate as the model of Bailis et al. assumes: it sends a read to all replicas, answers from the first
    /// replies without repairing, and repeats no request. A later read may then return an older version (no KV-5).
    pub fn set_asks_all_once(&mut self, on: bool) {
        self.asks_all_once = on;
    }

    /// Replaces its random generator, for a replay with other random numbers.
    pub fn set_rng(&mut self, rng: Rng) {
        self.rng = rng;
    }

    fn takes_rare_branch(&mut self, one_in: u64) -> bool {
        self.takes_rare_branches && self.rng.below(one_in) == 0
    }

    /// Its number.
    pub fn id(&self) -> NodeId {
        self.replica.id()
    }

    /// This start of it.
    pub fn run(&self) -> RunId {
        self.run
    }

    /// Its replica.
    pub fn replica(&self) -> &Replica {
        &self.replica
    }

    /// Its part of the control plane.
    pub fn agent(&self) -> &Agent {
        &self.agent
    }

    /// What it keeps for other replicas.
    pub fn hints(&self) -> &Hints {
        &self.hints
    }

    #[cfg(all(test, feature = "cli"))]
    pub(crate) fn hints_mut(&mut self) -> &mut Hints {
        &mut self.hints
    }

    /// Its hints are lost with it. Returns their accounts.
    pub fn end(mut self) -> HintCounts {
        self.hints.lose_all();
        self.hints.counts()
    }

    /// Answers to an earlier process of the node that have come to this one, and were dropped.
    pub fn late_answers(&self) -> u64 {
        self.late_answers
    }

    /// A version above all that the node has given or seen.
    pub fn version(&mut self, now: &Now) -> Version {
        self.clock.observe(now.newest);
        self.clock.next(now.shared)
    }

    /// Gives what is to be done, in order, for `outputs`, which should be empty.
    pub fn swap_outputs(&mut self, outputs: &mut Vec<NodeOutput>) {
        mem::swap(&mut self.outputs, outputs);
    }

    /// When the store's upkeep falls due.
    pub fn maintenance_at(&self) -> Time {
        self.maintenance_at
    }

    /// When [`Node::on_time`] wants to be called at the latest, by the monotonic clock.
    pub fn wake_at(&self) -> Time {
        let task = self.timers.first().map_or(Time::NEVER, |(at, _)| *at);
        self.agent_at.min(task).min(self.hint_check_at).min(self.maintenance_at)
    }

    /// Time has passed.
    pub fn on_time(&mut self, now: &Now) {
        if self.agent_at <= now.monotonic {
            if self.takes_rare_branch(50) && !self.agent.election().is_leader() {
                self.agent.campaign_soon(now.monotonic);
            }
            self.with_agent(now, |agent, now, random, out| agent.on_time(now, random, out));
        }
        self.wake_tasks(now);
        if self.hint_check_at <= now.monotonic {
            self.check_hints(now);
        }
        if self.maintenance_at <= now.monotonic {
            self.maintain(now);
        }
    }

    /// A message has come. One that is for another node is ignored.
    pub fn receive(&mut self, now: &Now, envelope: Envelope) {
        let Envelope { from, to, request_id: about, body } = envelope;
        if to != self.id() {
            return;
        }
        if let Some(version) = body.version() {
            match body.is_topology() {
                true => self.clock.observe(version),
                false => self.clock.observe_near(now.wall, version),
            }
        }
        let is_late = matches!(body, Body::Answer(_)) && about.run().is_some_and(|run| run != self.run);
        if is_late && !planted!(L11) {
            self.late_answers += 1;
            return;
        }
        match (body, about) {
            (Body::Request(request), about) => self.serve(now, from, about, &request),
            (Body::Answer(answer), RequestId::Task { task, attempt: stamping, .. }) => {
                self.on_answer(now, (task, stamping), from, answer);
            }
            (Body::Answer(answer), RequestId::Hint { id, .. }) => self.on_hint_answer(now, from, id, answer),
            (Body::Answer(answer), RequestId::Change { change, id, .. }) => {
                self.with_agent(now, |agent, now, _, out| agent.on_answer(now, from, (change, id), answer, out));
            }
            (Body::Agent(message), _) => {
                self.with_agent(now, |agent, now, random, out| agent.on_message(now, from, message, random, out));
            }
            (Body::Answer(_), RequestId::Agent) => {}
        }
    }

    /// The replica is asked.
    fn serve(&mut self, now: &Now, from: NodeId, about: RequestId, request: &Request) {
        if let RequestId::Change { run, change, .. } = about {
            match request {
                Request::Fence { .. } => self.fenced_for = Some((run, change)),
                // Its pages may have gone to an earlier process, and been lost with that one's power. The leader begins again.
                Request::Restored { .. } if self.replica.is_recovering() && self.fenced_for != Some((run, change)) => {
                    return self.answer(from, about, Err(Refusal::Recovering));
                }
                _ => {}
            }
        }
        let staged = self.replica.stage(now.wall, request);
        let is_done = staged.is_ok();
        match staged {
            Ok(Staged { reply, durability: Durability::None }) => self.answer(from, about, Ok(reply)),
            Ok(Staged { reply, durability }) if planted!(B22) => {
                self.answer(from, about, Ok(reply));
                self.hold(durability, None);
            }
            Ok(Staged { reply, durability }) => self.hold(durability, Some(Deferred::Reply(from, about, reply))),
            Err(refusal) => self.answer(from, about, Err(refusal)),
        }
        match request {
            // One whose log has failed knows the topology all the same.
            Request::Fence { .. } => self.on_adopted(now),
            Request::Discard { .. } | Request::Restored { .. } if is_done => self.tell_condition(),
            _ => {}
        }
    }

    fn answer(&mut self, to: NodeId, about: RequestId, answer: Result<Reply, Refusal>) {
        self.send(to, about, Body::Answer(answer));
    }

    fn send(&mut self, to: NodeId, about: RequestId, body: Body) {
        let from = self.id();
        self.outputs.push(NodeOutput::Send(Envelope { from, to, request_id: about, body }));
    }

    fn tell(&mut self, event: NodeEvent) {
        self.outputs.push(NodeOutput::Event(event));
    }

    fn topology(&self) -> Arc<Topology> {
        self.replica.topology()
    }
}
