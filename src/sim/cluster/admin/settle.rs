//! Waits for started nodes to settle, and explains why one has not.
//!
//! A node is settled when it has the current topology, has handed over the ranges that it no longer
//! owns, and has restored the data that it lost. The node and the leader do this by themselves; the
//! *operator*, who has started the node, only waits. The wait ends with *notes*, such as "node2
//! is serving, but no leader has heard from it yet".

use std::task::{Poll, ready};

use kvsim_core::error::describe_absences;
use kvsim_core::protocol::agent::{Agent, LeaderTask};
use kvsim_core::protocol::ring_change::ChangeOutcome;
use kvsim_core::types::NodeId;
use kvsim_core::types::prose::list;

use super::wait::{LEADER_TIMEOUT, WaitTimer, poll_change};
use crate::api::Error;
use crate::cluster::Cluster;
use crate::cluster::change::ChangeLog;
use crate::world::World;

/// Waits until the `started` nodes have settled as far as they can now. Returns notes for the
/// operator, also on the tasks that the leader has ended meanwhile.
///
/// A missing leader or a blocked change is not an error here: the leader tries again later.
pub(in crate::cluster) fn poll_settled(
    cluster: &mut Cluster,
    started: &[NodeId],
    timer: &mut WaitTimer,
) -> Poll<Result<Vec<String>, Error>> {
    let world = &cluster.world;
    // The leader may never hear of a node, for example behind a partition, so that part of the wait
    // has a timeout.
    let awaits_gossip = world.now.since(timer.since) < LEADER_TIMEOUT;
    let is_over = !is_settling(world, &cluster.changes, started, awaits_gossip);
    let result = ready!(poll_change(cluster, timer, is_over));

    // The wait is over. Report the hand-offs and restores that have ended, then the nodes that
    // still wait for one.
    let ended_tasks = cluster.changes.take_tasks();
    let mut notes: Vec<_> =
        ended_tasks.iter().filter_map(|(task, outcome)| task_note(world, *task, outcome)).collect();

    // A node may have been started only so that its removal could finish.
    let remaining_nodes = started.iter().copied().filter(|id| world.hosts.contains(*id));
    let unsettled_nodes = remaining_nodes.clone().filter(|id| !world.is_settled(*id));
    match result {
        Ok(()) => {
            for id in unsettled_nodes {
                // A node for which a task has ended needs no second note.
                if !ended_tasks.keys().any(|task| task.is_for(id)) {
                    notes.push(waiting_note(world, id));
                }
            }
        }
        Err(Error::NoLeader(_) | Error::ChangeHasNoLeader { .. }) => {
            notes.extend(remaining_nodes.map(|id| waiting_note(world, id)));
        }
        Err(Error::ChangeBlocked { nodes: absences, .. }) => {
            let cause = describe_absences(&absences);
            for id in unsettled_nodes {
                let name = world.hosts.name(id);
                notes.push(format!(
                    "{name} is serving, but its recovery waits for a ring change that is stuck \
                     because {cause}"
                ));
            }
        }
        Err(error) => return Poll::Ready(Err(error)),
    }
    Poll::Ready(Ok(notes))
}

/// Returns true if the leader has work left. With `awaits_gossip`, it also returns true while the
/// leader has yet to hear from one of the `started` nodes, and so cannot know what that node needs.
fn is_settling(
    world: &World,
    changes: &ChangeLog,
    started: &[NodeId],
    awaits_gossip: bool,
) -> bool {
    if changes.progress(world).is_some() {
        return true;
    }
    if world.hosts.processes().all(|(id, _)| world.is_settled(id)) {
        return false;
    }

    // Without a leader the wait continues, and `poll_change` ends it if none is elected.
    let Some(leader) = world.leader_agent() else { return true };
    let is_unheard = started.iter().any(|id| !is_heard_by(world, leader, *id));
    leader.next_task(world.monotonic()).is_some() || (awaits_gossip && is_unheard)
}

/// Returns true if the node has the current topology, and the leader knows from gossip what the
/// node now reports about itself: its incarnation, its epoch and the health of its data.
fn is_heard_by(world: &World, leader: &Agent, id: NodeId) -> bool {
    let Some(agent) = world.hosts.agent(id) else { return false };
    let report = agent.membership().self_report(id);
    report == leader.membership().self_report(id) && report.epoch == world.topology.epoch()
}

/// Describes the outcome of a leader's task, if the operator should know it.
pub(in crate::cluster) fn task_note(
    world: &World,
    task: LeaderTask,
    outcome: &ChangeOutcome,
) -> Option<String> {
    match task {
        LeaderTask::HandOff(id) => hand_off_note(world, id, outcome),
        LeaderTask::Restore(id) => Some(restore_note(world, id, outcome)),
        LeaderTask::Repair | LeaderTask::ReplaceVoters => None,
    }
}

/// Says why a node has failed to hand over the keys that it no longer owns. Success needs no note.
fn hand_off_note(world: &World, id: NodeId, outcome: &ChangeOutcome) -> Option<String> {
    let ChangeOutcome::Aborted { silent } = *outcome else { return None };
    let name = world.hosts.name(id);
    if silent == id {
        return Some(format!(
            "{name} does not respond to the leader, so it has not received the current ring yet"
        ));
    }
    let silent_name = world.hosts.name(silent);
    Some(format!(
        "{name} still holds keys that it no longer owns, because {silent_name} does not respond"
    ))
}

/// Describes the outcome of restoring a node that may have lost data.
fn restore_note(world: &World, id: NodeId, outcome: &ChangeOutcome) -> String {
    let name = world.hosts.name(id);
    let limitation = limitation(world, id);
    match outcome {
        ChangeOutcome::Complete(stats) if !stats.possible_loss => {
            format!("{name} may have lost data, so it copied what the other replicas have")
        }
        ChangeOutcome::Complete(_) if world.topology.has_single_copies() => format!(
            "{name} cannot tell whether it lost data, and no other node has a copy of its keys"
        ),
        ChangeOutcome::Complete(_) => format!(
            "{name} cannot tell whether it lost data, and too few other replicas are intact to be \
             sure of a full restore"
        ),
        ChangeOutcome::Aborted { silent } if *silent == id => {
            format!("{name} {limitation}, because it does not respond to the leader")
        }
        ChangeOutcome::Aborted { silent } => {
            let silent_name = world.hosts.name(*silent);
            format!("{name} {limitation} until {silent_name} responds, because {UNKNOWN_WRITES}")
        }
    }
}

/// Describes a node that no leader has been able to help yet.
fn waiting_note(world: &World, id: NodeId) -> String {
    let name = world.hosts.name(id);
    if world.hosts.is_down(id) {
        return format!("{name} has gone down again");
    }
    if !world.hosts.is_recovering(id) {
        return format!("{name} is serving, but no leader has heard from it yet");
    }

    // The node is recovering. Its restore waits for replicas that are down, or else for the voters
    // that an election needs.
    let limitation = limitation(world, id);
    let awaited_replicas = match world.leader_agent() {
        Some(leader) if is_heard_by(world, leader, id) => {
            world.hosts.names_of(&leader.awaited_by(id))
        }
        _ => Vec::new(),
    };
    let (without_vote, absent_voters): (Vec<NodeId>, Vec<NodeId>) = (world.missing_voters())
        .into_iter()
        .partition(|voter| !world.hosts.is_down(*voter) && world.hosts.has_lost_vote(*voter));
    let (awaited_names, reason) = if !awaited_replicas.is_empty() {
        (awaited_replicas, UNKNOWN_WRITES)
    } else if !absent_voters.is_empty() {
        let reason = "only a leader can restore it, and an election needs a majority";
        (world.hosts.names_of(&absent_voters), reason)
    } else if !without_vote.is_empty() {
        return format!(
            "{name} {limitation} until `repair --force` appoints new voters, because too few are \
             left to elect a leader"
        );
    } else {
        return format!("{name} {limitation} until a leader hears from it and restores it");
    };

    let verb = if awaited_names.len() == 1 { "is" } else { "are" };
    format!("{name} {limitation} until {} {verb} up, because {reason}", list(&awaited_names))
}

/// Describes the state of a recovering node, as the words that follow its name.
fn limitation(world: &World, id: NodeId) -> &'static str {
    if world.hosts.has_lost_vote(id) {
        "has lost data and serves no requests"
    } else {
        "may have lost data and accepts only writes"
    }
}

/// The reason why a restore must wait for certain replicas.
const UNKNOWN_WRITES: &str = "no other node knows which writes are missing";
