//! The operator's part when no leader can be elected: most voters are gone for good, or the only node has lost its vote.
//!
//! The nodes do the work. No protocol can make it safe by itself, so `guide membership` gives the operator rules, and the
//! simulated operator follows them here:
//! 1. The nodes to remove are stopped, and never start again.
//! 2. All other nodes run, and reach each other.
//! 3. One of these knows the last join, removal and clear. Otherwise that command would be undone.

use std::collections::BTreeSet;
use std::task::Poll;

use super::validate::removal;
use super::wait::{WaitTimer, may_wait};
use crate::api::{AdminCommand, Error};
use crate::cluster::Cluster;
use crate::cluster::world::World;
use crate::cluster::world::observation::{Observation, Sink};
use crate::node;
use crate::protocol::ring_change::Change;
use crate::types::NodeId;

/// Gives the forced removal of the nodes `labels` to a survivor, again and again, until a majority of the voters is up.
pub(super) fn poll_appointment(
    cluster: &mut Cluster,
    labels: &[String],
    timer: &mut WaitTimer,
) -> Poll<Result<(), Error>> {
    if cluster.world.missing_voters().is_empty() {
        return Poll::Ready(Ok(()));
    }

    if timer.is_retry_due(cluster.world.now) {
        let (gone, change) = removal(&cluster.world, &cluster.changes, labels, true)?;
        if !matches!(change, Change::ForceRemove(_)) {
            return Poll::Ready(Err(cluster.changes.no_leader(&cluster.world)));
        }
        let survivor = check_survivors(&cluster.world, &gone)?;
        if ask_to_appoint(cluster, survivor, &gone) {
            // The wait for gossip is over, and the wait for the election begins.
            timer.since = cluster.world.now;
        }
    }

    if may_wait(cluster, timer.since) {
        Poll::Pending
    } else {
        Poll::Ready(Err(cluster.changes.no_leader(&cluster.world)))
    }
}

/// Asks `survivor` to remove the nodes that are `gone`, once it knows that they are. Returns true if it has just appointed
/// voters.
fn ask_to_appoint(cluster: &mut Cluster, survivor: NodeId, gone: &BTreeSet<NodeId>) -> bool {
    let appointment = |world: &World| Some(world.agent(survivor)?.election().appointment()?.epoch());
    let world = &cluster.world;
    // A leader without a majority is about to step down. It would begin a change that cannot end.
    let leads = world.agent(survivor).is_some_and(|agent| agent.election().is_leader());
    if leads || gone.iter().any(|id| world.is_believed_alive(survivor, *id)) || !knows_last_change(world, survivor) {
        return false;
    }

    let before = appointment(world);
    let command = AdminCommand::RemoveNodes { labels: world.labels_of(gone), force: true };
    // It rejects the command in any case. The true reasons were checked before, so only its gossip can be late.
    cluster.with_node(survivor, |node, now| drop(node.administer(now, &command)));
    if appointment(&cluster.world) == before {
        return false;
    }

    for id in gone {
        if let Some(host) = cluster.world.nodes.get_mut(id) {
            host.is_given_up = true;
        }
    }
    cluster.world.faults.last_disruption = cluster.world.now;
    cluster.observers.observe(&cluster.world, Observation::VotersAppointed(survivor));
    true
}

/// Checks the operator's rules for the members outside `gone`. Returns the one that will appoint voters.
pub(super) fn check_survivors(world: &World, gone: &BTreeSet<NodeId>) -> Result<NodeId, Error> {
    let voters =
        node::appointment(&world.topology, gone, &|id| world.health_of(id)).map_err(|why| world.rejected(why))?;

    let survivors = || world.ring_members().iter().map(|member| member.id).filter(|id| !gone.contains(id));
    for id in survivors() {
        let label = world.label(id);
        if world.faults.is_paused(id) {
            return Err(Error::NodePaused { label });
        }
        if world.log_error(id).is_some() || survivors().any(|other| world.network.is_cut(other, id)) {
            return Err(Error::ChangeAborted { label });
        }
    }

    if !survivors().any(|id| knows_last_change(world, id)) {
        // A node that was given up may not start, so the hint names it only if there is no other.
        let (given_up, others): (Vec<_>, _) =
            world.labels_of(gone).into_iter().partition(|it| world.given_up().contains(it));
        return Err(Error::ChangeForgotten { gone: if others.is_empty() { given_up } else { others } });
    }
    voters.first().copied().ok_or(Error::NoNodes)
}

/// Takes note of the topology with which the only node has started. If its log has lost the newest one, the history of
/// the cluster goes on from an earlier point, as if it had been founded there.
///
/// # Errors
/// [`Error::ChangeForgotten`] if that would undo a command. The node is stopped again then.
pub(super) fn follow_only_node(cluster: &mut Cluster, id: NodeId) -> Result<(), Error> {
    let world = &cluster.world;
    let Some(election) = world.agent(id).map(|agent| agent.election()) else { return Ok(()) };
    let own = election.committed().clone();

    // A topology that it has accepted is not lost: it commits that again.
    let accepted = election.uncommitted().map(|open| &open.topology);
    let has_newest = accepted.into_iter().chain([&own]).any(|known| known.record() == world.topology.record());
    if has_newest && world.term_of(id) >= world.ready_term {
        return Ok(());
    }
    if !has_newest && (own.stage().is_some() || !knows_last_change(world, id)) {
        cluster.kill(&world.label(id))?;
        return Err(Error::ChangeForgotten { gone: Vec::new() });
    }

    if !has_newest {
        cluster.world.topology = own;
    }
    // Its leaders would pass for deposed ones, and their changes would be ignored.
    cluster.world.ready_term = 0;
    cluster.observers.observe(&cluster.world, Observation::Founded);
    Ok(())
}

/// Returns true if a node's topology has the true members and the last clear. Its epoch and its voters may be older, and
/// it may have missed the end of a change that was aborted.
fn knows_last_change(world: &World, id: NodeId) -> bool {
    let Some(own) = world.agent(id).map(|agent| agent.election().committed().record()) else { return false };
    let newest = world.topology.record();
    own.members.iter().map(|member| member.id).eq(newest.members.iter().map(|member| member.id))
        && own.can_abort()
        && newest.change.is_none()
        && own.cleared_before == newest.cleared_before
}
