//! What an operator has begun and waits for: the ring changed, the replicas made equal, all data deleted, a node started.
//!
//! An [`AdminJob`] is polled between events, by whoever plays them. A command of the prompt plays on until it is over;
//! `kvsim serve` looks at it again and again while the requests of other clients go on.

use super::change::{ChangeKind, ChangeTimeout, LEADER_TIMEOUT};
use super::report::{RepairReport, RestartReport, RingChangeReport};
use super::{Cluster, NodeId};
use crate::error::Error;
use crate::node::{Node, Now};
use crate::protocol::ring_change::{Change, ChangeOutcome};
use crate::sim::trace::TraceEvent;
use crate::types::Time;

/// What an operator wants done.
#[derive(Clone, Debug)]
pub enum AdminCommand {
    /// A node joins.
    AddNode {
        /// Its name.
        label: String,
        /// Its tokens are `vnodes` times that.
        weight: f64,
        /// Through whom, if not the first that serves.
        via: Option<String>,
    },
    /// Nodes leave in one change.
    RemoveNodes {
        /// One, or several that are down.
        labels: Vec<String>,
        /// They are down: the survivors have what is copied.
        force: bool,
    },
    /// A node that is down, or whose log has failed, starts again.
    Restart {
        /// Its name.
        label: String,
    },
    /// The replicas are made equal.
    Repair,
    /// All keys are deleted.
    ClearData,
}

/// What came of it.
#[derive(Debug)]
pub enum AdminResult {
    /// A node has joined.
    Added(RingChangeReport),
    /// Nodes have left.
    Removed(RingChangeReport),
    /// A node has started.
    Restarted(RestartReport),
    /// The replicas are equal.
    Repaired(RepairReport),
    /// So many keys were there.
    Cleared(u64),
}

/// An order that is being carried out.
#[derive(Debug)]
pub struct AdminJob {
    work: AdminWork,
    phase: AdminState,
    started: Time,
}

#[derive(Debug)]
enum AdminWork {
    Add { label: String, weight: f64, contact: Option<NodeId> },
    Remove { change: Change, nodes: Vec<NodeId>, are_dead: bool },
    Restart { id: NodeId, report: RestartReport, give_up: Time },
    Repair,
    Clear { keys: u64 },
}

#[derive(Debug)]
enum AdminState {
    /// Voters were appointed, and one of them has to be elected by then.
    Leader { by: Time },
    /// A leader has to have nothing else in hand by then.
    Turn(LeaderWait),
    /// It goes on by itself.
    UnderWay(ChangeTimeout),
}

/// Patience with leaders.
#[derive(Debug)]
pub(super) struct LeaderWait {
    by: Time,
    leader_by: Option<Time>,
}

impl LeaderWait {
    pub(super) fn at(now: Time) -> LeaderWait {
        LeaderWait { by: now.plus(LEADER_TIMEOUT), leader_by: None }
    }
}

impl AdminJob {
    /// Whether nothing has begun yet that goes on by itself.
    fn is_waiting(&self) -> bool {
        !matches!(self.phase, AdminState::UnderWay(_))
    }
}

impl Cluster {
    /// Begins what an order asks for, as far as it does at once. An error: nothing was changed, or it says what.
    pub(crate) fn start_admin(&mut self, order: AdminCommand) -> Result<AdminJob, Error> {
        if !matches!(order, AdminCommand::Restart { .. }) {
            self.check_room()?;
        }
        let started = self.simulation.now;
        let turn = AdminState::Turn(LeaderWait::at(self.simulation.now));
        let (work, phase) = match order {
            AdminCommand::AddNode { label, weight, via } => self.begin_joining(label, weight, via.as_deref())?,
            AdminCommand::RemoveNodes { labels, force } => self.begin_leaving(&labels, force)?,
            AdminCommand::Restart { label } => self.begin_restart(label)?,
            AdminCommand::Repair => {
                self.check_repair()?;
                (AdminWork::Repair, turn)
            }
            AdminCommand::ClearData => {
                let keys = self.check_clear()?;
                let is_empty = self.simulation.nodes.is_empty();
                (
                    AdminWork::Clear { keys },
                    if is_empty { AdminState::UnderWay(ChangeTimeout::from(self.simulation.now)) } else { turn },
                )
            }
        };
        Ok(AdminJob { work, phase, started })
    }

    /// Whether an undertaking is over: what came of it.
    pub(crate) fn poll_admin(&mut self, undertaking: &mut AdminJob) -> Option<Result<AdminResult, Error>> {
        if let Some(Err(error)) = self.poll_beginning(undertaking) {
            return Some(Err(error));
        }
        self.poll_end(undertaking)
    }

    /// Carries an order out, playing events until it is over.
    pub(super) fn carry_out(&mut self, order: AdminCommand) -> Result<AdminResult, Error> {
        let mut undertaking = self.start_admin(order)?;
        loop {
            if let Some(done) = self.poll_admin(&mut undertaking) {
                return done;
            }
            assert!(self.step(), "who waits for a leader or a change has a timer or a message in the queue");
        }
    }

    /// Plays events until an order is under way.
    pub(super) fn set_out(&mut self, order: AdminCommand) -> Result<(), Error> {
        let mut undertaking = self.start_admin(order)?;
        while undertaking.is_waiting() {
            match self.poll_beginning(&mut undertaking) {
                Some(begun) => begun?,
                None => assert!(self.step(), "who waits for a leader has a timer or a message in the queue"),
            }
        }
        Ok(())
    }

    /// Goes on until it is under way, or has to wait.
    fn poll_beginning(&mut self, undertaking: &mut AdminJob) -> Option<Result<(), Error>> {
        if let AdminState::Leader { by } = undertaking.phase {
            match self.look_for_leader(by)? {
                Err(error) => return Some(Err(error)),
                Ok(_) => {
                    undertaking.phase = match undertaking.work {
                        AdminWork::Restart { .. } => self.begin_settling(&mut undertaking.work),
                        _ => AdminState::Turn(LeaderWait::at(self.simulation.now)),
                    };
                }
            }
        }
        if let AdminState::Turn(turn) = &mut undertaking.phase {
            let begun = self.look_for_turn(turn)?.and_then(|()| self.begin_work(&undertaking.work));
            if let Err(error) = begun {
                return Some(Err(error));
            }
            undertaking.phase = AdminState::UnderWay(ChangeTimeout::from(self.simulation.now));
        }
        Some(Ok(()))
    }

    /// Whether there is a leader that can propose; an error if none has come `by` then.
    pub(super) fn look_for_leader(&self, by: Time) -> Option<Result<NodeId, Error>> {
        if let Some(leader) = self.ready_leader() {
            return Some(Ok(leader));
        }
        // Without a majority nobody can be elected, however long one waits.
        let is_hopeless = !self.missing_voters().is_empty();
        let is_over =
            is_hopeless || self.simulation.now > by || self.is_interrupted() || self.queue.next_at().is_none();
        is_over.then(|| Err(self.no_leader()))
    }

    /// Whether a leader can take an operator's change: a new one sees first to what waited for it. E204 if none comes, E301
    /// if what is under way does not end.
    pub(super) fn look_for_turn(&self, turn: &mut LeaderWait) -> Option<Result<(), Error>> {
        let leader_by = *turn.leader_by.get_or_insert(self.simulation.now.plus(LEADER_TIMEOUT));
        let leader = match self.look_for_leader(leader_by)? {
            Ok(leader) => leader,
            Err(error) => return Some(Err(error)),
        };
        turn.leader_by = None;
        if self.ring_change().is_none() && self.agent(leader).is_some_and(|agent| agent.change().is_none()) {
            return Some(Ok(()));
        }
        let is_over = self.simulation.now > turn.by
            || self.is_interrupted()
            || self.blocked().is_some()
            || self.queue.next_at().is_none();
        is_over.then(|| Err(self.in_the_way()))
    }

    fn begin_work(&mut self, work: &AdminWork) -> Result<(), Error> {
        match work {
            AdminWork::Add { label, weight, contact } => {
                let member = self.joiner(label, *weight)?;
                self.create_node(&member, *contact)?;
                let number = u64::from(member.vnodes);
                self.note(TraceEvent { node: Some(member.id), number, ..self.event("add") });
                self.begin_change(ChangeKind::Add(member.id), Change::Add(member));
            }
            AdminWork::Remove { change, nodes, are_dead } => {
                for node in nodes {
                    self.note(TraceEvent { node: Some(*node), ..self.event("remove") });
                }
                self.begin_change(ChangeKind::Remove { are_dead: *are_dead }, change.clone());
            }
            AdminWork::Repair => self.begin_change(ChangeKind::Repair, Change::Repair),
            AdminWork::Clear { .. } => {
                // Above every version given so far.
                let newest = self.simulation.newest;
                let version = |node: &mut Node, now: &Now| node.version(&Now { newest, ..*now });
                let before = self.ready_leader().and_then(|leader| self.with_node(leader, version));
                if let Some(before) = before {
                    self.begin_change(ChangeKind::Clear(before), Change::Clear(before));
                }
            }
            AdminWork::Restart { .. } => {}
        }
        Ok(())
    }

    fn poll_end(&mut self, undertaking: &mut AdminJob) -> Option<Result<AdminResult, Error>> {
        let AdminJob { work, phase: AdminState::UnderWay(wait), started } = undertaking else { return None };
        if let AdminWork::Restart { id, report, give_up } = work {
            let (id, give_up) = (*id, *give_up);
            let settled = self.look_whether(wait, |cluster| !cluster.has_to_settle(&[id], give_up))?;
            let settled = self.settled(&[id], settled, &mut report.notes);
            return Some(settled.map(|()| AdminResult::Restarted(report.clone())));
        }
        if let Err(error) = self.look_whether(wait, Cluster::has_no_change)? {
            return Some(Err(error));
        }
        Some(match work {
            AdminWork::Add { .. } | AdminWork::Remove { .. } => match self.take_ring_change() {
                Some(ended) => ended.map(if matches!(work, AdminWork::Add { .. }) {
                    AdminResult::Added
                } else {
                    AdminResult::Removed
                }),
                None => unreachable!("a change of the ring ends with a report or an error"),
            },
            AdminWork::Repair => match self.changes.last.take() {
                Some(ChangeOutcome::Aborted { silent }) => Err(Error::NodeDown { label: self.label(silent) }),
                Some(ChangeOutcome::Complete(moved)) => Ok(AdminResult::Repaired(RepairReport::of(
                    &moved,
                    |node| self.label(node),
                    self.now.since(*started),
                ))),
                None => unreachable!("a repair that is over has ended somehow"),
            },
            AdminWork::Clear { keys } => match self.changes.last.take() {
                Some(ChangeOutcome::Aborted { silent }) => Err(Error::ChangeAborted { label: self.label(silent) }),
                _ => Ok(AdminResult::Cleared(*keys)),
            },
            AdminWork::Restart { .. } => return None,
        })
    }

    fn begin_joining(
        &mut self,
        label: String,
        weight: f64,
        via: Option<&str>,
    ) -> Result<(AdminWork, AdminState), Error> {
        let contact = via.map(|via| self.named_coordinator(via)).transpose()?;
        self.joiner(&label, weight)?;
        let phase = if self.simulation.topology.nodes().is_empty() {
            self.start_first_node(&label, weight)?;
            AdminState::UnderWay(ChangeTimeout::from(self.simulation.now))
        } else {
            AdminState::Turn(LeaderWait::at(self.simulation.now))
        };
        Ok((AdminWork::Add { label, weight, contact }, phase))
    }

    fn begin_leaving(&mut self, labels: &[String], force: bool) -> Result<(AdminWork, AdminState), Error> {
        let change = self.removal(labels, force)?;
        let (nodes, are_dead) = match &change {
            Change::ForceRemove(nodes) => (nodes.iter().copied().collect(), true),
            Change::Remove(node) => (vec![*node], false),
            _ => (Vec::new(), false),
        };
        let phase = if are_dead && !self.missing_voters().is_empty() {
            self.check_survivors(&nodes)?;
            self.replace_dead_voters()?;
            AdminState::Leader { by: self.simulation.now.plus(LEADER_TIMEOUT) }
        } else {
            AdminState::Turn(LeaderWait::at(self.simulation.now))
        };
        Ok((AdminWork::Remove { change, nodes, are_dead }, phase))
    }

    fn begin_restart(&mut self, label: String) -> Result<(AdminWork, AdminState), Error> {
        let (id, records, notes) = self.start_again_from_log(&label)?;
        let knows_it =
            self.topology_at(id).is_some_and(|topology| topology.epoch() >= self.simulation.topology.epoch());
        let is_voter = self.simulation.topology.record().voters.contains(&id) && knows_it;
        let mut work = AdminWork::Restart {
            id,
            report: RestartReport { node: label, records, notes },
            give_up: self.simulation.now,
        };
        let phase = if self.simulation.nodes.len() == 1 && !is_voter {
            // Who could tell it what was agreed on, or have it vote, is gone for good.
            self.replace_dead_voters()?;
            AdminState::Leader { by: self.simulation.now.plus(LEADER_TIMEOUT) }
        } else {
            self.begin_settling(&mut work)
        };
        Ok((work, phase))
    }

    fn begin_settling(&mut self, work: &mut AdminWork) -> AdminState {
        if let AdminWork::Restart { give_up, .. } = work {
            *give_up = self.begin_to_settle();
        }
        AdminState::UnderWay(ChangeTimeout::from(self.simulation.now))
    }
}
