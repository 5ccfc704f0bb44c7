//! The leader's work: it runs one [`RingChange`] at a time, for an operator or as a [`LeaderTask`]
//! of its own.
//!
//! ```text
//!           elected, first                  command, task or
//!           proposal committed              unfinished change
//! follower ----------------------> idle ------------------------> running
//!    ^                              | ^                             | |
//!    |                              | +---------ChangeEnded---------+ |
//!    +-----------deposed------------+----deposed: ChangeAbandoned-----+
//! ```
//!
//! # The life of a change
//! 1. `take_over` makes an elected node the idle leader, or resumes an unfinished change.
//! 2. `lead` begins an operator's change, and `start_due_task` begins a task.
//! 3. `drive` carries out the change's steps until it has to wait. A step sends a request, or
//!    *publishes* a topology, which means proposing it to the voters.
//! 4. A reply (`on_answer`), a timer (`on_change_time`) or the commit of the topology
//!    (`follow_election`) calls `drive` again.
//! 5. `end` reports the outcome.
//!
//! # Exceptions
//! - **The leader is deposed**, and abandons its change. A join or removal publishes each of its
//!   [stages](crate::ring::topology::Stage), so the next leader either resumes the committed stage,
//!   or finds a complete ring, old or new (MOVE-4). A change without stages, such as a restore, is
//!   not resumed: the next leader learns from gossip that it is still needed.
//! - **The leader removes itself**, and stops leading once that is committed. It still announces
//!   the new ring, which needs no agreement.
//! - **A node restarts**, and may lose data that it has received and not yet synced. So once a node
//!   has replied, the requests to it name that [run](crate::protocol#terms) of its process. A later
//!   run refuses them, and the change repeats its stage.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Agent, AgentEvent, AgentOutbox};
use crate::protocol::election::{ELECTION_BOUND, ElectionOutbox};
use crate::protocol::message::{Refusal, Reply, Request};
use crate::protocol::ring_change::{Change, ChangeOutcome, ChangeStep, RingChange};
use crate::ring::topology::Topology;
use crate::types::{Duration, Epoch, Level, Limits, NodeId, RunId, Time};

/// Identifies a change. Replies carry it, so that those meant for an earlier leader or an earlier
/// run are ignored.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ChangeId {
    /// The term of the leader that runs it.
    pub term: u64,
    /// The number of changes that the node has run since it started.
    pub number: u64,
}

/// A request from a change to a replica, possibly the leader's own. Pass the reply to
/// [`Agent::on_answer`].
#[derive(Clone, Debug)]
pub(crate) struct ChangeRequest {
    /// The receiver.
    pub to: NodeId,
    /// The only run of `to` that may serve the request. `None` allows any run, because `to` has not
    /// answered this change yet.
    pub receiver: Option<RunId>,
    /// The change that sends it.
    pub change: ChangeId,
    /// Its number within the change.
    pub id: u64,
    /// The request.
    pub request: Request,
}

/// A change that a leader starts on its own, from what the members gossip about themselves. None
/// alters the ring.
///
/// Gossip lags, so it may still call for a task that has just ended. Repeating it is harmless,
/// but the leader first *backs off* for an election's time. Meanwhile the result can spread, or an
/// unresponsive node can come back.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum LeaderTask {
    /// The set of voters must change.
    ReplaceVoters,
    /// The node hands over data outside its own ranges.
    HandOff(NodeId),
    /// The node recovers its lost data from the other replicas.
    Restore(NodeId),
    /// Anti-entropy on all ranges. It runs periodically, when nothing else is due.
    Repair,
}

impl LeaderTask {
    /// Returns true if the task serves `node`.
    pub fn is_for(&self, node: NodeId) -> bool {
        matches!(
            self,
            LeaderTask::HandOff(subject) | LeaderTask::Restore(subject) if *subject == node
        )
    }
}

/// The change that a leader runs.
#[derive(Debug)]
pub struct ActiveChange {
    id: ChangeId,
    machine: RingChange,
    /// `None` if the change was requested by an operator, or resumed from an earlier leader.
    task: Option<LeaderTask>,
    /// The epoch that is proposed, and not yet known to be committed.
    proposed: Option<Epoch>,
    /// The run of each node that has answered.
    runs: BTreeMap<NodeId, RunId>,
}

/// What one call to the election means for the running change.
#[derive(Default)]
pub struct ElectionNews {
    /// The highest epoch that the call has committed.
    committed_epoch: Option<Epoch>,
    is_deposed: bool,
}

impl ElectionNews {
    pub fn from_events(events: &[AgentEvent]) -> ElectionNews {
        let mut news = ElectionNews::default();
        for event in events {
            match event {
                AgentEvent::Committed(topology) => {
                    news.committed_epoch = news.committed_epoch.max(Some(topology.epoch()))
                }
                AgentEvent::Deposed { .. } => news.is_deposed = true,
                _ => {}
            }
        }
        news
    }
}

/// Running a change.
impl Agent {
    /// Takes over as leader once this term's first proposal is committed, and resumes any
    /// unfinished change.
    fn take_over(&mut self, now: Time, out: &mut AgentOutbox) {
        if !self.election.is_ready_to_propose() || self.has_taken_over() {
            return;
        }

        let term = self.election.hard_state().term;
        self.ready_term = Some(term);
        self.backoffs.clear();
        self.repair_at = self.options.next_repair(now);
        // A change of an earlier term may still be announcing its ring, and only one change may run
        // at a time.
        self.abandon(out);

        let committed = Arc::clone(self.election.committed());
        let resumed = if committed.stage().is_some() { Some(self.next_change()) } else { None };
        out.events.push(AgentEvent::Leads { term, resumed });
        if resumed.is_some() {
            self.lead(now, RingChange::resume(committed, now), out);
        }
    }

    /// Returns true if this node has taken over in its current term.
    fn has_taken_over(&self) -> bool {
        self.ready_term == Some(self.election.hard_state().term)
    }

    /// Runs `machine` until [`AgentEvent::ChangeEnded`] or [`AgentEvent::ChangeAbandoned`]. The
    /// node must be a leader that is ready to propose, and run no other change.
    pub(crate) fn lead(&mut self, now: Time, machine: RingChange, out: &mut AgentOutbox) {
        self.begin(now, machine, None, out);
    }

    /// Makes `machine` the running change. `task` is set if the leader starts it on its own.
    fn begin(
        &mut self,
        now: Time,
        mut machine: RingChange,
        task: Option<LeaderTask>,
        out: &mut AgentOutbox,
    ) {
        assert!(self.active.is_none(), "one change at a time (MOVE-5)");
        machine.set_limits(self.limits);
        self.active = Some(ActiveChange {
            id: self.next_change(),
            machine,
            task,
            proposed: None,
            runs: BTreeMap::new(),
        });
        self.changes_led += 1;
        self.drive(now, out);
    }

    /// Carries out the steps of the running change, until it has to wait or no change is running.
    fn drive(&mut self, now: Time, out: &mut AgentOutbox) {
        while let Some(ActiveChange { id: change, machine, proposed, runs, .. }) = &mut self.active
        {
            // No timer runs while a topology awaits its commit, so the change's clock may be stale.
            machine.set_time(now);
            match machine.poll() {
                ChangeStep::Send { to, id, request } => {
                    let receiver = runs.get(&to).copied();
                    out.requests.push(ChangeRequest { to, receiver, change: *change, id, request });
                }
                // This topology is committed already. Compare all of it, because another leader may
                // have committed a different topology with the same epoch.
                ChangeStep::Publish(topology)
                    if topology.record() == self.election.committed().record() =>
                {
                    machine.on_published();
                }
                ChangeStep::Publish(topology) => {
                    *proposed = Some(topology.epoch());
                    self.propose(now, topology, out);
                }
                ChangeStep::Wait => return,
                ChangeStep::Done(ended) => self.end(now, ended, out),
            }
        }
    }

    /// Asks the voters to agree on `topology`.
    fn propose(&mut self, now: Time, topology: Arc<Topology>, out: &mut AgentOutbox) {
        let mut effects = ElectionOutbox::default();
        let result = self.election.propose(now, topology, &mut effects);
        out.append(effects);
        if result.is_ok() {
            return;
        }

        // This node cannot propose. If the change itself has removed it from the voters, the change
        // is complete. Otherwise it is left to the next leader.
        let record = self.election.committed().record();
        let has_left_voters = record.change.is_none() && !record.voters.contains(&self.me);
        if has_left_voters && let Some((_, machine)) = self.change() {
            self.end(now, ChangeOutcome::Complete(machine.moved().clone()), out);
        } else {
            self.abandon(out);
        }
    }

    /// Handles the reply from a replica's `run` to request `id` of `change`. Late and repeated
    /// replies are harmless.
    pub(crate) fn on_answer(
        &mut self,
        now: Time,
        (from, run): (NodeId, RunId),
        (change, id): (ChangeId, u64),
        answer: Result<Reply, Refusal>,
        out: &mut AgentOutbox,
    ) {
        self.unresponsive.remove(&from);
        let Some(active) = &mut self.active else { return };
        if active.id != change || !active.machine.awaits(from, id) {
            return;
        }

        // A restart may have lost data that was not synced, so the reply from a new run must not
        // continue the stage.
        let earlier_run = active.runs.insert(from, run);
        let has_restarted = earlier_run.is_some_and(|earlier_run| earlier_run != run);
        if has_restarted {
            active.machine.on_restart(from);
        } else {
            active.machine.set_time(now);
            active.machine.on_reply(from, id, answer);
        }
        self.drive(now, out);
    }

    /// Fires the timers of the running change, if any are due.
    pub(super) fn on_change_time(&mut self, now: Time, out: &mut AgentOutbox) {
        if let Some(active) = &mut self.active
            && active.machine.wake_at() <= now
        {
            let is_up = |node| self.membership.is_up(node) && !self.unresponsive.contains(&node);
            let timed_out = active.machine.on_time(now, is_up);
            self.unresponsive.extend(timed_out);
            self.drive(now, out);
        }
    }

    /// Reacts to gaining or losing leadership, and to the commit that the running change awaits.
    pub(super) fn follow_election(&mut self, now: Time, news: ElectionNews, out: &mut AgentOutbox) {
        if let Some(ActiveChange { machine, proposed, .. }) = &mut self.active {
            let is_published = proposed.is_some() && *proposed == news.committed_epoch;
            if is_published {
                *proposed = None;
            }

            // A deposed leader abandons its change, unless the final ring is committed and only has
            // to be announced. That is the case for a leader that has removed itself.
            let is_committed = proposed.is_none()
                && machine.topology().epoch() == self.election.committed().epoch();
            let may_outlive_leadership = is_committed && machine.only_announces();
            if news.is_deposed && !may_outlive_leadership {
                self.abandon(out);
            } else if is_published {
                machine.on_published();
                self.drive(now, out);
            }
        }
        self.take_over(now, out);
    }

    /// Ends the running change. After a task, the next due task starts at once. After any other
    /// change it does not, so that the operator's next command can go first.
    fn end(&mut self, now: Time, ended: ChangeOutcome, out: &mut AgentOutbox) {
        let Some(ActiveChange { id: change, task, machine, .. }) = self.active.take() else {
            return;
        };
        if machine.is_repair() {
            self.repair_at = self.options.next_repair(now);
        }
        out.events.push(AgentEvent::ChangeEnded { change, ended });

        let Some(task) = task else {
            self.backoffs.clear();
            return;
        };
        // Repairs have their own schedule, and need no backoff.
        if task != LeaderTask::Repair {
            self.backoffs.insert(task, self.incarnation_of(task));
            self.backoff_until = now + BACKOFF;
        }
        self.start_due_task(now, out);
    }

    /// Drops the running change, if any, and reports how far it got.
    fn abandon(&mut self, out: &mut AgentOutbox) {
        if let Some(ActiveChange { id: change, machine, .. }) = self.active.take() {
            let moved = machine.moved().clone();
            let percent = machine.percent();
            out.events.push(AgentEvent::ChangeAbandoned { change, moved, percent });
        }
    }

    /// Lets the change that this node runs continue without `nodes`. See
    /// [`RingChange::give_up_on`].
    pub(crate) fn give_up_on(
        &mut self,
        now: Time,
        nodes: &BTreeSet<NodeId>,
        out: &mut AgentOutbox,
    ) {
        if let Some(active) = &mut self.active {
            active.machine.give_up_on(nodes);
            self.drive(now, out);
        }
    }

    /// Records the latency of a client request that this node coordinates. The running change slows
    /// down when clients have to wait.
    #[inline]
    pub(crate) fn on_client_answer(&mut self, now: Time, from: NodeId, sent: Time) {
        if let Some(active) = &mut self.active {
            active.machine.on_client_answer(now, from, now.since(sent));
        }
    }

    /// Sets the limits of the changes that this node starts from now on.
    pub(crate) fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
    }

    /// Returns the id that the next change will get.
    pub(crate) fn next_change(&self) -> ChangeId {
        ChangeId { term: self.election.hard_state().term, number: self.changes_led }
    }

    /// Returns the change that this node runs.
    pub fn change(&self) -> Option<(ChangeId, &RingChange)> {
        self.active.as_ref().map(|active| (active.id, &active.machine))
    }
}

/// Choosing a task.
impl Agent {
    /// Starts the next task, if this node leads and is idle.
    pub(super) fn start_due_task(&mut self, now: Time, out: &mut AgentOutbox) {
        let is_leading = self.election.is_ready_to_propose() && self.has_taken_over();
        if !is_leading || self.active.is_some() {
            return;
        }
        if now >= self.backoff_until {
            self.backoffs.clear();
        }

        let record = self.election.committed().record();
        // Even a single node needs repairs, because only a repair purges tombstones.
        let needs_repair =
            now >= self.repair_at && record.change.is_none() && !record.members.is_empty();
        let task = match self.next_task(now) {
            Some(task) => task,
            None if needs_repair => LeaderTask::Repair,
            None => return,
        };

        let topology = Arc::clone(self.election.committed());
        let machine = match task {
            LeaderTask::ReplaceVoters => RingChange::replace_voters(topology, now),
            LeaderTask::HandOff(node) => RingChange::new(topology, Change::HandOff(node), now),
            LeaderTask::Restore(node) => RingChange::restore_online(topology, node, now),
            LeaderTask::Repair => RingChange::new(topology, Change::Repair, now),
        };
        out.events.push(AgentEvent::ChangeBegun { change: self.next_change(), task });
        self.begin(now, machine, Some(task), out);
    }

    /// Returns the next task that the cluster needs, as far as this node knows. Takes O(members),
    /// and O(ranges) for each recovering member.
    pub fn next_task(&self, now: Time) -> Option<LeaderTask> {
        let record = self.election.committed().record();
        if record.change.is_some() {
            return None;
        }

        let is_up = |node| self.membership.is_up(node);
        let live_members =
            record.members.iter().map(|member| member.id).filter(|&node| is_up(node));

        for node in live_members.clone() {
            let task = LeaderTask::HandOff(node);
            let has_foreign_data = self.membership.self_report(node).condition.has_foreign_data;
            if has_foreign_data && !self.is_backing_off(task, now) {
                return Some(task);
            }
        }

        // A leader that has left the ring restores no member, because it is about to stop. The
        // restored member would be left without any voter, whereas an unrestored member regains its
        // vote when it is started alone.
        let is_member = record.members.iter().any(|member| member.id == self.me);
        if is_member {
            for node in live_members {
                let task = LeaderTask::Restore(node);
                let is_restorable = self.is_recovering(node) && self.awaited_by(node).is_empty();
                if is_restorable && !self.is_backing_off(task, now) {
                    return Some(task);
                }
            }
        }

        // Replace voters last, because a restore may give a voter its lost vote back.
        let next_voters = record.next_voters(&is_up, &|node| self.has_lost_vote(node));
        if next_voters.is_some() && !self.is_backing_off(LeaderTask::ReplaceVoters, now) {
            return Some(LeaderTask::ReplaceVoters);
        }
        None
    }

    /// Returns true if `task` ran recently, and the node that it serves has not restarted since.
    fn is_backing_off(&self, task: LeaderTask, now: Time) -> bool {
        now < self.backoff_until && self.backoffs.get(&task) == Some(&self.incarnation_of(task))
    }

    /// Returns the gossiped incarnation of the node that `task` serves, or 0 if it serves none. A
    /// restart raises the incarnation, which ends the task's back-off.
    fn incarnation_of(&self, task: LeaderTask) -> u64 {
        match task {
            LeaderTask::ReplaceVoters | LeaderTask::Repair => 0,
            LeaderTask::HandOff(node) | LeaderTask::Restore(node) => {
                self.membership.self_report(node).incarnation
            }
        }
    }

    /// Like [`awaited_by`], as far as this node knows from gossip.
    pub fn awaited_by(&self, node: NodeId) -> Vec<NodeId> {
        let is_up = |node| self.membership.is_up(node);
        awaited_by(self.election.committed(), node, is_up, |node| self.is_recovering(node))
    }

    /// Returns true if gossip says that `node` has lost its vote.
    pub(crate) fn has_lost_vote(&self, node: NodeId) -> bool {
        self.membership.self_report(node).condition.lost_vote
    }

    /// Returns true if gossip says that `node` has lost data and is not restored yet.
    pub fn is_recovering(&self, node: NodeId) -> bool {
        self.membership.self_report(node).condition.recovering
    }
}

/// Returns the nodes that the restore of `node` waits for: the down replicas of its ranges. Empty
/// if each of its ranges has enough healthy replicas to copy from.
pub fn awaited_by(
    topology: &Topology,
    node: NodeId,
    is_up: impl Fn(NodeId) -> bool,
    is_recovering: impl Fn(NodeId) -> bool,
) -> Vec<NodeId> {
    if topology.record().members.iter().all(|member| is_up(member.id)) {
        return Vec::new();
    }

    let mut lacks_donors = false;
    let mut down_owners = BTreeSet::new();
    for (_, owners) in topology.ring().ranges().filter(|(_, owners)| owners.contains(node)) {
        let mut healthy_owners = 0;
        for &owner in owners.as_slice() {
            if owner == node {
                continue;
            }
            if !is_up(owner) {
                down_owners.insert(owner);
            } else if !is_recovering(owner) {
                healthy_owners += 1;
            }
        }

        // It takes N - W + 1 healthy replicas to overlap every write quorum.
        let needed = owners.len() - Level::Quorum.need(owners.len()) + 1;
        if healthy_owners < needed {
            lacks_donors = true;
        }
    }
    if lacks_donors { down_owners.into_iter().collect() } else { Vec::new() }
}

/// The delay after the last task before any of them may run again. Long enough for an election.
pub const BACKOFF: Duration = ELECTION_BOUND;
