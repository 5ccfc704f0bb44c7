//! Ring changes, as their operator sees them: asked for, followed, and accounted for. The [agent](crate::protocol::agent)
//! of the elected leader carries them out, while operations go on; when the leader dies, the next one [takes
//! over](super::succession).
//!
//! One change runs at a time. What a leader [sees to by itself](crate::protocol::agent::LeaderTask) counts as one: an operator
//! waits until it is over. A node that has left the ring stays up until the operations it coordinates are answered:
//! leaving fails none of them.

use std::collections::BTreeMap;

use super::host::Host;
use super::movement::MoveTracker;
use super::repair::versions;
use super::report::{ChangeUnderWay, RingChangeReport};
use super::shortfall::DOWN;
use super::{Cluster, NodeId, Simulation};
use crate::error::Error;
use crate::node::Node;
use crate::protocol::agent::{Agent, ChangeId, LeaderTask};
use crate::protocol::election::ELECTION_BOUND;
use crate::protocol::message::Request;
use crate::protocol::ring_change::{Change, ChangeOutcome, RingChange, TransferStats};
use crate::sim::trace::TraceEvent;
use crate::topology::Stage;
use crate::types::{Time, Version};

/// The change under way, and what came of earlier ones.
#[derive(Debug, Default)]
pub(super) struct ChangeLog {
    pub(super) running: Option<ObservedChange>,
    /// A change that is done, but for nodes that left and still coordinate operations.
    pub(super) retiring: Option<ObservedChange>,
    /// What an operator asked for and waits for, and a leader took with it that is gone: to be begun again.
    pub(super) again: Option<ChangeKind>,
    /// Of the operator's last change of the ring.
    pub(super) ended: Option<Result<RingChangeReport, Error>>,
    /// Of the operator's last change without a ring: whether it was completed, and what it says.
    pub(super) last: Option<ChangeOutcome>,
    /// Of what the leader has seen to since a node was last started.
    pub(super) errands: BTreeMap<LeaderTask, ChangeOutcome>,
    /// The newest term in which a leader was ready.
    pub(super) term: u64,
    /// The newest term in which anybody was elected.
    pub(super) elected: u64,
}

/// A change as an observer sees it: what it is for, who carries it out, and what it came to. What it is at, only the
/// [agent](crate::protocol::agent) of its leader knows.
#[derive(Debug)]
pub(super) struct ObservedChange {
    pub(super) change: ChangeId,
    pub(super) leader: NodeId,
    pub(super) purpose: ChangeKind,
    pub(super) account: Option<MoveTracker>,
    /// What had moved under leaders that are gone, and how far the last of them had come.
    pub(super) moved_before: TransferStats,
    percent_before: u8,
    pub(super) started: Time,
    /// Once the change is done.
    pub(super) report: Option<RingChangeReport>,
}

/// What a change is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ChangeKind {
    /// A node joins.
    Add(NodeId),
    /// The nodes of its account leave; by force when they are down.
    Remove { are_dead: bool },
    /// All data up to this version is deleted.
    Clear(Version),
    /// The replicas are made equal.
    Repair,
    /// A change that was under way when everything stopped.
    Resume,
    /// The leader sees to it by itself.
    Errand(LeaderTask),
}

/// Why a node that a change waits for does not answer.
enum Obstacle {
    /// Or its log has failed.
    Down,
    Paused,
    CutOff,
}

/// Patience with a change that is under way.
#[derive(Debug)]
pub(super) struct ChangeTimeout {
    since: Time,
    /// When there was a leader at it last.
    led: Time,
}

impl ChangeTimeout {
    pub(super) fn from(now: Time) -> ChangeTimeout {
        ChangeTimeout { since: now, led: now }
    }
}

impl Cluster {
    /// The report of the ring change that ended since this was last asked.
    pub fn take_ring_change(&mut self) -> Option<Result<RingChangeReport, Error>> {
        self.changes.ended.take()
    }

    /// Stage and percent of the ring change under way.
    pub fn ring_change(&self) -> Option<(&'static str, u8)> {
        let running = self.changes.running.as_ref().or(self.changes.retiring.as_ref())?;
        let (published, percent) = match self.machine(running) {
            Some(machine) => (machine.stage(), machine.percent()),
            None => (None, running.percent_before),
        };
        let is_begun = self.simulation.topology.stage().is_some() || published != Some(Stage::Fencing);
        let stage = if is_begun { self.simulation.topology.stage() } else { published };
        Some((stage_name(stage), percent))
    }

    /// The ring change under way, for people.
    pub fn change_under_way(&self) -> Option<ChangeUnderWay> {
        let (stage, percent) = self.ring_change()?;
        let running = self.changes.running.as_ref().or(self.changes.retiring.as_ref())?;
        let what = match running.purpose {
            ChangeKind::Add(node) => format!("{} joins", self.label(node)),
            ChangeKind::Remove { .. } => {
                let nodes = running.account.as_ref().map(MoveTracker::nodes).unwrap_or_default();
                let verb = if nodes.len() == 1 { "leaves" } else { "leave" };
                format!("{} {verb}", self.labels_of(&nodes).join(", "))
            }
            ChangeKind::Clear(_) => "all data is deleted".to_owned(),
            ChangeKind::Repair | ChangeKind::Errand(LeaderTask::Repair) => "the replicas are made equal".to_owned(),
            ChangeKind::Resume => "what was under way before the start goes on".to_owned(),
            ChangeKind::Errand(LeaderTask::HandOff(node)) => {
                format!("{} hands over what is not its own", self.label(node))
            }
            ChangeKind::Errand(LeaderTask::Restore(node)) => format!("{} gets back what it lost", self.label(node)),
            ChangeKind::Errand(LeaderTask::ReplaceVoters) => "voters are seated".to_owned(),
        };
        Some(ChangeUnderWay { stage, percent, what })
    }

    /// E301 while the ring changes. What the leader sees to by itself is soon over, and waited for.
    pub(super) fn check_no_change(&self) -> Result<(), Error> {
        let purpose = self.changes.running.as_ref().map(|running| running.purpose);
        let is_errand = matches!(purpose, Some(ChangeKind::Errand(_))) && self.blocked().is_none();
        if is_errand || self.ring_change().is_none() { Ok(()) } else { Err(self.in_the_way()) }
    }

    /// Why nothing else can begin while a change is under way.
    pub(super) fn in_the_way(&self) -> Error {
        let percent = self.ring_change().map_or(0, |(_, percent)| percent);
        self.blocked().unwrap_or(Error::ChangeInProgress { percent })
    }

    /// The change under way needs a node that only its operator can bring back.
    pub(super) fn blocked(&self) -> Option<Error> {
        let running = self.changes.running.as_ref()?;
        let machine = self.machine(running).filter(|_| !self.simulation.faults.is_paused(running.leader));
        let silent = machine.map_or_else(|| self.missing_voters(), RingChange::waits_for);
        let percent = self.ring_change().map_or(0, |(_, percent)| percent);
        // Others answer by themselves in a while.
        let held_up = |id: &NodeId| Some((*id, self.held_up_by(running.leader, *id)?));
        let nodes: Vec<(NodeId, Obstacle)> = silent.iter().map(held_up).collect::<Option<_>>()?;
        match nodes[..] {
            [] => return None,
            [(id, Obstacle::Down)] => return Some(Error::ChangeBlocked { label: self.label(id), percent }),
            [(id, Obstacle::Paused)] => return Some(Error::ChangePaused { label: self.label(id), percent }),
            _ => {}
        }
        let told = |(id, held_up): &(NodeId, Obstacle)| {
            let label = self.label(*id);
            let (why, remedy) = match held_up {
                Obstacle::Down if self.is_down(*id) => (DOWN.into(), format!("restart {label}")),
                Obstacle::Down => (self.log_failure(*id).into(), format!("kill {label}; restart {label}")),
                Obstacle::Paused => ("paused".into(), format!("resume {label}")),
                Obstacle::CutOff => {
                    (format!("partitioned from {}", self.label(running.leader)).into(), "heal network".to_owned())
                }
            };
            ((label, why), remedy)
        };
        let (nodes, mut remedies): (Vec<_>, Vec<String>) = nodes.iter().map(told).unzip();
        remedies.dedup();
        Some(Error::ChangeNeeds { nodes, percent, remedy: remedies.join(", ") })
    }

    /// Plays events until no change is under way. A change that needs a node to come back is left under way: nobody could
    /// bring the node back meanwhile. An interrupted one is too, but for `clear`, which is short and has to be accounted
    /// for here.
    pub(super) fn finish_changes(&mut self) -> Result<(), Error> {
        self.play_until(Cluster::has_no_change)
    }

    /// Whether no change is under way, nor to be begun again.
    pub(super) fn has_no_change(&self) -> bool {
        self.ring_change().is_none() && self.changes.again.is_none()
    }

    /// Plays events until `is_over`, which leaders bring about; an error tells why they do not.
    pub(super) fn play_until(&mut self, is_over: impl Fn(&Cluster) -> bool) -> Result<(), Error> {
        let mut wait = ChangeTimeout::from(self.simulation.now);
        loop {
            if let Some(ended) = self.look_whether(&mut wait, &is_over) {
                return ended;
            }
            assert!(self.step(), "a change under way has a timer or a message in the queue");
        }
    }

    /// Whether it `is_over`, or an error tells why leaders do not bring that about.
    pub(super) fn look_whether(
        &self,
        wait: &mut ChangeTimeout,
        is_over: impl Fn(&Cluster) -> bool,
    ) -> Option<Result<(), Error>> {
        if is_over(self) {
            return Some(Ok(()));
        }
        if let Some(blocked) = self.blocked() {
            return Some(Err(blocked));
        }
        let percent = self.ring_change().map(|(_, percent)| percent);
        // A leader sees to what there is as soon as it hears of it.
        if self.ready_leader().is_some() && percent.is_some() {
            wait.led = self.simulation.now;
        } else if self.simulation.now.since(wait.led) > LEADER_TIMEOUT || !self.missing_voters().is_empty() {
            return Some(Err(self.no_leader()));
        }
        let purpose = self.changes.running.as_ref().map(|running| running.purpose);
        let is_clear = matches!(purpose, Some(ChangeKind::Clear(_)));
        let is_long = self.simulation.now.since(wait.since) > CHANGE_TIMEOUT || (self.is_interrupted() && !is_clear);
        is_long.then(|| Err(Error::ChangeUnfinished { percent: percent.unwrap_or(0) }))
    }

    /// Begins again what was lost with a leader, as soon as there is another with nothing in hand.
    pub(super) fn start_again(&mut self) {
        let is_free = self.changes.running.is_none() && self.simulation.topology.stage().is_none();
        let leader =
            self.ready_leader().filter(|leader| self.agent(*leader).is_some_and(|agent| agent.change().is_none()));
        if !is_free || leader.is_none() {
            return;
        }
        match self.changes.again.take() {
            Some(ChangeKind::Clear(before)) => self.begin_change(ChangeKind::Clear(before), Change::Clear(before)),
            Some(ChangeKind::Repair) => self.begin_change(ChangeKind::Repair, Change::Repair),
            _ => {}
        }
    }

    /// Begins what the operator wants, at the leader, whose turn has come.
    pub(super) fn begin_change(&mut self, purpose: ChangeKind, change: Change) {
        let account = self.account(&change);
        let Some(leader) = self.ready_leader() else { return };
        let Some(id) = self.agent(leader).map(Agent::next_change) else { return };
        self.changes.running = Some(self.running(leader, id, purpose, account));
        let begun = self.with_node(leader, |node, now| node.change_ring(now, change));
        debug_assert_eq!(begun, Some(Ok(id)), "it is ready, and has nothing in hand");
    }

    /// A leader has begun to see to something by itself.
    pub(super) fn on_change_begun(&mut self, leader: NodeId, change: ChangeId, errand: LeaderTask) {
        // An old one may not know yet that it leads no longer.
        if change.term == self.changes.term {
            self.changes.running = Some(self.running(leader, change, ChangeKind::Errand(errand), None));
        }
    }

    /// The leader asks a replica something: it counts, if the operator is to be told what the change cost.
    pub(super) fn count_request(&mut self, change: ChangeId, to: NodeId, request: &Request) {
        let running = self.changes.running.as_mut().filter(|running| running.change == change);
        if let Some(account) = running.and_then(|running| running.account.as_mut()) {
            account.on_request(to, request, self.simulation.now);
        }
    }

    /// The leader has left the change, or is about to die with it: what had moved counts.
    pub(super) fn on_change_left(&mut self, change: ChangeId, moved: TransferStats, percent: u8) {
        if let Some(running) = self.changes.running.as_mut().filter(|running| running.change == change) {
            running.moved_before.add_earlier(moved);
            running.percent_before = percent;
        }
    }

    /// The process of `node` ends, and with it what it carries out.
    pub(super) fn lose_change_of(&mut self, node: NodeId) {
        let Some((change, machine)) = self.agent(node).and_then(Agent::change) else { return };
        let (moved, percent) = (machine.moved().clone(), machine.percent());
        self.on_change_left(change, moved, percent);
    }

    pub(super) fn on_change_ended(&mut self, change: ChangeId, ended: ChangeOutcome) {
        if self.changes.running.as_ref().is_some_and(|running| running.change == change) {
            self.on_change_done(ended);
        }
    }

    pub(super) fn on_change_done(&mut self, mut ended: ChangeOutcome) {
        let Some(mut running) = self.changes.running.take() else { return };
        if let ChangeOutcome::Complete(moved) = &mut ended {
            moved.add_earlier(std::mem::take(&mut running.moved_before));
        }
        let number = match &ended {
            ChangeOutcome::Complete(moved)
                if matches!(running.purpose, ChangeKind::Repair | ChangeKind::Errand(LeaderTask::Repair)) =>
            {
                self.repairs.count(moved);
                let is_whole = moved.left_out.is_empty();
                self.checkers.equal_since = is_whole.then_some((running.started, self.simulation.topology.epoch()));
                versions(moved)
            }
            _ => self.simulation.topology.epoch().0,
        };
        let (what, node) = (outcome(running.purpose, &ended), Some(running.leader));
        let peer = match running.purpose {
            ChangeKind::Errand(LeaderTask::HandOff(node) | LeaderTask::Restore(node)) => Some(node),
            _ => None,
        };
        self.note(TraceEvent { node, what, peer, number, ..self.event("change") });
        match (running.purpose, &ended) {
            (ChangeKind::Add(_), ChangeOutcome::Complete(moved)) => {
                let took = self.simulation.now.since(running.started);
                let report = running.account.as_ref().map(|account| self.report(account, moved, Vec::new(), took));
                self.changes.ended = report.map(Ok);
            }
            (ChangeKind::Remove { are_dead }, ChangeOutcome::Complete(moved)) => {
                running.report = self.removed(&running, moved, are_dead);
                self.changes.retiring = Some(running);
                return self.finish_retirement();
            }
            (ChangeKind::Add(_) | ChangeKind::Remove { .. }, ChangeOutcome::Aborted { silent }) => {
                self.changes.ended = Some(Err(self.called_off(&running, *silent)));
            }
            (ChangeKind::Errand(errand), _) => drop(self.changes.errands.insert(errand, ended.clone())),
            (ChangeKind::Clear(_) | ChangeKind::Repair | ChangeKind::Resume, _) => self.changes.last = Some(ended),
        }
        self.drop_strangers();
        self.start_again();
    }

    /// Nodes are out of the ring. What the dead alone had is lost.
    fn removed(&mut self, running: &ObservedChange, moved: &TransferStats, are_dead: bool) -> Option<RingChangeReport> {
        let account = running.account.as_ref()?;
        let nodes = account.nodes();
        let lost = if are_dead { self.write_off(&nodes) } else { Vec::new() };
        for id in nodes {
            if let Some(node) = self.simulation.nodes.get_mut(&id) {
                node.is_retiring = true;
            }
            self.with_node(id, Node::leave);
        }
        let mut report = self.report(account, moved, lost, self.simulation.now.since(running.started));
        let recovering = self.nodes.values().filter(|host| host.is_recovering() && !host.is_retiring);
        report
            .notes
            .extend(recovering.map(|host| format!("{} answers no reads until the leader has restored it", host.label)));
        Some(report)
    }

    /// Nodes that have left the ring stop once no client waits for them, and the change is over.
    pub(super) fn finish_retirement(&mut self) {
        let Some(account) = self.changes.retiring.as_ref().and_then(|running| running.account.as_ref()) else { return };
        if account.nodes().into_iter().any(|node| self.clients.has_coordinator(node)) {
            return;
        }
        let notes = self.drop_strangers();
        if let Some(mut running) = self.changes.retiring.take() {
            let took = self.simulation.now.since(running.started);
            self.changes.ended = running.report.take().map(|mut report| {
                report.notes.extend(notes);
                Ok(RingChangeReport { took, ..report })
            });
        }
        self.start_again();
    }
}

impl Simulation {
    /// What the leader of the change is at; none where it is gone, or has left it, and no other has taken it over.
    pub(super) fn machine(&self, running: &ObservedChange) -> Option<&RingChange> {
        let (change, machine) = self.agent(running.leader)?.change()?;
        (change == running.change).then_some(machine)
    }

    /// Why a node does not answer the leader of a change, if only an operator can bring it back.
    fn held_up_by(&self, leader: NodeId, id: NodeId) -> Option<Obstacle> {
        let process = self.nodes.get(&id).and_then(|node| node.process.as_ref());
        if process.is_none_or(|process| process.replica().store().failure().is_some()) {
            Some(Obstacle::Down)
        } else if self.faults.is_paused(id) {
            Some(Obstacle::Paused)
        } else if self.network.is_cut(leader, id) || self.network.is_cut(id, leader) {
            Some(Obstacle::CutOff)
        } else {
            None
        }
    }

    pub(super) fn running(
        &self,
        leader: NodeId,
        change: ChangeId,
        purpose: ChangeKind,
        account: Option<MoveTracker>,
    ) -> ObservedChange {
        let (moved_before, started) = (TransferStats::default(), self.now);
        ObservedChange { change, leader, purpose, account, moved_before, percent_before: 0, started, report: None }
    }

    /// Why a change ended with the old ring.
    fn called_off(&self, running: &ObservedChange, silent: NodeId) -> Error {
        let label = self.label(silent);
        let keys = self.live_keys(silent).len() as u64;
        let members = &self.topology.record().members;
        if keys > 0 && matches!(&members[..], [member] if member.id == silent) {
            return Error::LastCopy { label, keys };
        }
        let mut nodes = running.account.as_ref().map(MoveTracker::nodes).unwrap_or_default();
        nodes.push(silent);
        nodes.sort_unstable();
        let is_forced = running.purpose == ChangeKind::Remove { are_dead: true };
        if is_forced && self.is_down(silent) && nodes.len() < members.len() {
            let leavers = nodes.into_iter().map(|node| self.label(node)).collect();
            return Error::ReceiverDown { label, leavers };
        }
        let leader = self.ready_leader().and_then(|leader| self.agent(leader));
        let awaited = leader.map(|leader| self.labels_of(&leader.awaited_by(silent))).unwrap_or_default();
        let is_recovering = self.nodes.get(&silent).is_some_and(Host::is_recovering);
        if is_recovering && !awaited.is_empty() {
            return Error::ReceiverRecovering { label, awaited };
        }
        Error::ChangeAborted { label }
    }
}

/// What came of a change, for the trace.
fn outcome(purpose: ChangeKind, ended: &ChangeOutcome) -> &'static str {
    let is_complete = matches!(ended, ChangeOutcome::Complete(_));
    let (complete, called_off) = match purpose {
        ChangeKind::Add(_) => ("joining complete", "joining called off"),
        ChangeKind::Remove { .. } => ("leaving complete", "leaving called off"),
        ChangeKind::Clear(_) => ("clearing complete", "clearing called off"),
        ChangeKind::Errand(LeaderTask::HandOff(_)) => ("has handed over", "could not hand over"),
        ChangeKind::Errand(LeaderTask::Restore(_)) => ("has got back what it lost", "could not get back what it lost"),
        ChangeKind::Errand(LeaderTask::ReplaceVoters) => ("voters seated", "voters not seated"),
        ChangeKind::Repair | ChangeKind::Errand(LeaderTask::Repair) => (REPAIRED, "repair called off"),
        ChangeKind::Resume => ("resumed change complete", "resumed change called off"),
    };
    if is_complete { complete } else { called_off }
}

/// What a repair has done that is complete, for the trace.
pub(super) const REPAIRED: &str = "repaired";

/// What the next leader does with a change, for the trace.
pub(super) const TAKEN_OVER: &str = "taken over";

/// A stage, as the operator sees it.
pub fn stage_name(stage: Option<Stage>) -> &'static str {
    stage.map_or("settled", Stage::name)
}

/// How long a command waits for a change that makes no end, in virtual time: long enough to copy any amount of data
/// that fits into memory.
const CHANGE_TIMEOUT: Time = Time(600_000_000);
/// How long a command waits for a leader, in virtual time: twice what a connected majority needs to have one.
pub(super) const LEADER_TIMEOUT: Time = Time(2 * ELECTION_BOUND.0);
