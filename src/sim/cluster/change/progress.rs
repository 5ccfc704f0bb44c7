//! Describes the current [ring change](super): its progress, and what blocks it.
//!
//! An operator's command begins a change, or the leader begins one by itself as a *task*, such as
//! restoring a node.

use std::collections::BTreeSet;

use kvsim_core::error::outcome::{self, SilentNode};
use kvsim_core::protocol::agent::LeaderTask;
use kvsim_core::protocol::ring_change::{Change, RingChange};
use kvsim_core::ring::topology::Stage;
use kvsim_core::types::NodeId;
use kvsim_core::types::prose::list;

use super::{ChangeLog, ObservedChange, machine};
use crate::api::{Absence, ChangeUnderWay, Error, LostMajority, NoLeaderReason};
use crate::world::World;
use crate::world::observation::ChangeOrigin::{self, Operator, Resumed, Task};

impl ChangeLog {
    /// Returns the stage (if it is in one) and the percent done of the change in progress.
    pub fn progress(&self, world: &World) -> Option<(Option<Stage>, u8)> {
        let change = self.current()?;
        let machine = machine(world, change);

        // Fencing is shown as soon as it is proposed, the other stages when they are committed.
        let is_fencing = machine.and_then(RingChange::stage) == Some(Stage::Fencing);
        let stage = match world.topology.stage() {
            None if is_fencing => Some(Stage::Fencing),
            committed_stage => committed_stage,
        };
        let percent = match machine {
            Some(machine) => machine.percent(),
            None => change.last_percent,
        };
        Some((stage, percent))
    }

    /// Returns the progress and the purpose of the change in progress.
    pub fn describe(&self, world: &World) -> Option<ChangeUnderWay> {
        let (stage, percent) = self.progress(world)?;
        let change = self.current()?;

        let names = world.hosts.names_of(&change.nodes());
        let what = match change.origin {
            Operator(Change::Add(_)) => {
                format!("{} {}", list(&names), if names.len() == 1 { "joins" } else { "join" })
            }
            Operator(Change::Remove(_) | Change::ForceRemove(_)) => {
                format!("{} {}", list(&names), if names.len() == 1 { "leaves" } else { "leave" })
            }
            Operator(Change::Clear(_)) => "deleting all data".to_owned(),
            Operator(Change::Repair) | Task(LeaderTask::Repair) => {
                "repairing the replicas".to_owned()
            }
            Operator(Change::HandOff(id)) | Task(LeaderTask::HandOff(id)) => {
                format!("{} hands over keys it does not own", world.hosts.name(id))
            }
            Operator(Change::Restore(id)) | Task(LeaderTask::Restore(id)) => {
                format!("restoring {}", world.hosts.name(id))
            }
            Task(LeaderTask::ReplaceVoters) => "replacing voters".to_owned(),
            Resumed => "resuming an interrupted change".to_owned(),
        };
        Some(ChangeUnderWay { stage, percent, what })
    }

    pub fn percent(&self, world: &World) -> u8 {
        self.progress(world).map_or(0, |(_, percent)| percent)
    }

    /// Returns E301 while a change is in progress. The leader's own tasks are short, so commands
    /// wait for them instead.
    pub fn check_no_change(&self, world: &World) -> Result<(), Error> {
        if self.current().is_none() {
            return Ok(());
        }

        if self.running_origin().is_some_and(ChangeOrigin::is_task) {
            // Without a majority of voters the task only looks blocked: it has ended with its
            // leader.
            let has_lost_majority = !world.missing_voters().is_empty();
            if has_lost_majority || self.blocked(world).is_none() {
                return Ok(());
            }
        }
        Err(self.busy(world))
    }

    /// Returns the error for a command that finds a change in progress.
    pub fn busy(&self, world: &World) -> Error {
        self.blocked(world).unwrap_or(Error::ChangeInProgress {
            percent: self.percent(world),
            awaited: Vec::new(),
        })
    }

    /// Returns an error if a change waits only for nodes that the operator has to bring back.
    pub fn blocked(&self, world: &World) -> Option<Error> {
        let nodes = self.missing_for_running(world).or_else(|| self.missing_for_sync(world))?;
        Some(Error::ChangeBlocked { nodes, percent: self.percent(world) })
    }

    /// Returns the nodes that the running change waits for, if all of them are stuck.
    fn missing_for_running(&self, world: &World) -> Option<Vec<(String, Absence)>> {
        let running = self.running.as_ref()?;
        let leader = running.leader;

        // A change whose leader is paused or gone waits for an election, and so for the voters that
        // are missing.
        let machine = if world.faults.is_paused(leader) { None } else { machine(world, running) };
        let awaited = match machine {
            Some(machine) => machine.waits_for(),
            None => world.missing_voters(),
        };
        all_stuck(world, &awaited, leader)
    }

    /// Returns the members, if none of them has fsynced the topology and all of them are stuck.
    /// Former members cannot stop until one has, so their removal does not end.
    fn missing_for_sync(&self, world: &World) -> Option<Vec<(String, Absence)>> {
        if !self.awaits_durable_topology {
            return None;
        }
        let members = world.ring_members().iter().map(|member| member.id).collect();
        all_stuck(world, &members, world.ready_leader()?)
    }

    /// Returns the error for a command that needs a leader and finds none.
    pub fn no_leader(&self, world: &World) -> Error {
        let reason = no_leader_reason(world);
        match self.progress(world) {
            Some((_, percent)) => Error::ChangeHasNoLeader { percent, reason },
            None => Error::NoLeader(reason),
        }
    }
}

/// Explains why no leader is elected.
pub(in crate::cluster) fn no_leader_reason(world: &World) -> NoLeaderReason {
    let voters = world.hosts.names_of(&world.topology.record().voters);
    let missing = world.missing_voters();
    let why = if voters.is_empty() {
        "there are no voters".to_owned()
    } else if !missing.is_empty() {
        let missing = list(&world.hosts.names_of(&missing));
        format!("{missing} cannot vote, and an election needs a majority of the voters")
    } else if world.hosts.check_disk_space().is_err() {
        "the disk is full, so votes cannot be written".to_owned()
    } else {
        format!("the voters ({}) have not agreed on one", list(&voters))
    };

    // If a forced removal has given up on a missing voter, new voters are being appointed in its
    // place. The error then names all nodes that were given up, not the voters that are down.
    let given_up = world.hosts.given_up();
    let mut down: Vec<NodeId> = missing.iter().copied().collect();
    down.retain(|id| world.hosts.contains(*id) && world.hosts.is_down(*id));
    let has_appointment = down.iter().any(|id| given_up.contains(&world.hosts.name(*id)));

    // Lost votes come back with an appointment, which needs every node.
    let mut without_vote = Vec::new();
    if !missing.is_empty() {
        without_vote = world.hosts.ids_where(|id, _| world.hosts.has_lost_vote(id));
    }
    if !without_vote.is_empty() {
        down.extend(
            world.hosts.ids_where(|id, _| world.hosts.is_down(id) && !missing.contains(&id)),
        );
    }
    let lost = LostMajority {
        down: if has_appointment { given_up } else { world.hosts.names_of(&down) },
        without_vote: world.hosts.names_of(&without_vote),
        has_appointment,
    };
    NoLeaderReason { why, lost }
}

/// Returns the name of each `awaited` node and why it is stuck, unless one of them can still answer
/// `leader`, or none is awaited.
fn all_stuck(
    world: &World,
    awaited: &BTreeSet<NodeId>,
    leader: NodeId,
) -> Option<Vec<(String, Absence)>> {
    let is_stuck = |&id: &NodeId| {
        world.hosts.is_down(id)
            || world.hosts.wal_error(id).is_some()
            || world.faults.is_paused(id)
            || world.network.are_partitioned(leader, id)
    };
    if awaited.is_empty() || !awaited.iter().all(is_stuck) {
        return None;
    }
    Some(awaited.iter().map(|&id| (world.hosts.name(id), why_stuck(world, id, leader))).collect())
}

/// Returns the reason why a stuck node does not answer `leader`.
fn why_stuck(world: &World, id: NodeId, leader: NodeId) -> Absence {
    match world.hosts.wal_absence(id) {
        Some(absence) => absence,
        None if world.hosts.is_down(id) => Absence::Down,
        None if world.faults.is_paused(id) => Absence::Paused,
        None => Absence::PartitionedFrom(world.hosts.name(leader)),
    }
}

/// Returns the error for a change that aborted because the node `id` did not answer. The simulator
/// knows the node's true state, so the error can say why.
pub(super) fn aborted(
    world: &World,
    observed: &ObservedChange,
    change: &Change,
    id: NodeId,
) -> Error {
    let silent = SilentNode {
        id,
        is_down: world.hosts.is_down(id),
        is_heard: world.hosts.is_believed_alive(observed.leader, id),
        is_recovering: world.hosts.is_recovering(id),
        awaited: world.leader_agent().map(|leader| leader.awaited_by(id)).unwrap_or_default(),
        is_overloaded: world.is_responsive(id) && world.was_overloaded(id, observed.started),
        keys: world.live_keys(id).len() as u64,
    };
    outcome::aborted(change, &silent, world.ring_members(), &|node| world.hosts.name(node))
}
