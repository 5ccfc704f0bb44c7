//! Operator intervention for a stuck cluster: a majority of the voters is permanently lost, a ring
//! change waits for lost nodes, or the only node has lost its vote.
//!
//! The nodes do the work. No protocol can make it safe by itself, so `guide membership` gives the
//! operator rules, and the simulated operator follows them here:
//! 1. The nodes to remove are stopped, and never start again.
//! 2. All other nodes run, and reach each other.
//! 3. At least one of them knows the last join, removal and clear. Otherwise that command would be
//!    undone.

use std::collections::BTreeSet;
use std::task::Poll;

use kvsim_core::node::{self, Admitted};
use kvsim_core::protocol::agent::Agent;
use kvsim_core::protocol::ring_change::Change;
use kvsim_core::ring::topology::Stage;
use kvsim_core::types::NodeId;

use super::validate::removal_of;
use super::wait::{WaitTimer, may_wait, poll_change};
use crate::api::{AdminCommand, Error};
use crate::cluster::Cluster;
use crate::cluster::world::World;
use crate::cluster::world::observation::{Observation, Sink};

/// Returns true if the `nodes` are down, and the cluster cannot begin their removal until it has
/// given them up.
///
/// # Errors
/// The reason why it cannot give them up.
pub(super) fn is_stuck_without(cluster: &Cluster, nodes: &BTreeSet<NodeId>) -> Result<bool, Error> {
    let world = &cluster.world;
    if nodes.is_empty() || !nodes.iter().all(|id| world.hosts.is_down(*id)) {
        return Ok(false);
    }

    let is_late = !world.topology.record().can_abort();
    if needs_voters(world, nodes) {
        removal_of(world, nodes, true)?;
        check_survivors(world, nodes)?;
        return Ok(true);
    }
    if is_late {
        removal_of(world, nodes, true)?;
    }
    Ok(is_late)
}

/// Returns true if only an appointment can give the cluster a leader that is able to remove the
/// nodes that are `gone`.
fn needs_voters(world: &World, gone: &BTreeSet<NodeId>) -> bool {
    if !world.missing_voters().is_empty() || world.topology.record().loses_next_ring(gone) {
        return true;
    }

    // A node that has accepted a proposal needs a majority of its voters too.
    world.hosts.agents().any(|(_, agent)| {
        let Some(proposal) = agent.election().uncommitted() else { return false };
        let is_open = proposal.topology.epoch() > world.topology.epoch();
        is_open && !world.missing_of(&proposal.topology.record().voters).is_empty()
    })
}

/// Resubmits the forced removal of the `gone` nodes until a majority of voters is up and the
/// running change has ended.
pub(super) fn poll_unstuck(
    cluster: &mut Cluster,
    gone: &BTreeSet<NodeId>,
    timer: &mut WaitTimer,
) -> Poll<Result<(), Error>> {
    // The change may have ended without some of them.
    let gone: BTreeSet<NodeId> =
        gone.iter().copied().filter(|id| cluster.world.topology.label(*id).is_some()).collect();
    let is_retry_due = timer.is_retry_due(cluster.world.now);

    // The voters have a majority, so only the running change is left to wait for.
    if gone.is_empty() || !needs_voters(&cluster.world, &gone) {
        if is_retry_due && gone.iter().all(|id| cluster.world.hosts.is_down(*id)) {
            ask_to_give_up(cluster, &gone);
        }
        let is_over = cluster.world.topology.stage().is_none() && cluster.changes.is_idle();
        return match poll_change(cluster, timer, is_over) {
            // The leader has yet to hear that the nodes are dead.
            Poll::Ready(Err(_)) if may_wait(cluster, timer.since) => Poll::Pending,
            polled => polled,
        };
    }

    // No leader can be elected until a survivor appoints new voters.
    if is_retry_due {
        if !matches!(removal_of(&cluster.world, &gone, true)?, Change::ForceRemove(_)) {
            return Poll::Ready(Err(cluster.changes.no_leader(&cluster.world)));
        }
        let survivor = check_survivors(&cluster.world, &gone)?;
        if ask_to_appoint(cluster, survivor, &gone) {
            // The wait for gossip is over, and the wait for the election begins.
            *timer = WaitTimer::new(cluster.world.now);
        }
    }

    if may_wait(cluster, timer.since) {
        Poll::Pending
    } else {
        Poll::Ready(Err(cluster.changes.no_leader(&cluster.world)))
    }
}

/// Asks `survivor` to remove the `gone` nodes, once it considers them dead. Returns true if it
/// appointed voters.
fn ask_to_appoint(cluster: &mut Cluster, survivor: NodeId, gone: &BTreeSet<NodeId>) -> bool {
    let world = &cluster.world;
    // A leader without a majority is about to step down. It would begin a change that cannot end.
    let leads = world.hosts.agent(survivor).is_some_and(|agent| agent.election().is_leader())
        && !world.topology.record().loses_next_ring(gone);
    if leads
        || gone.iter().any(|id| world.hosts.is_believed_alive(survivor, *id))
        || !knows_last_change(world, survivor)
    {
        return false;
    }

    let mut command =
        AdminCommand::RemoveNodes { labels: world.hosts.labels_of(gone), force: true };
    if let Some(agent) = world.hosts.agent(survivor) {
        // It may not have heard of a joiner.
        command.drop_removed(agent.election().committed());
    }
    // The operator's rules were checked above, so a rejection only means that it is too early, or
    // already done.
    let admitted = cluster.with_node(survivor, |node, now| node.administer(now, &command));
    if !matches!(admitted, Some(Ok(Admitted::VotersAppointed))) {
        return false;
    }

    give_up(&mut cluster.world, gone);
    // A sole node that lost its WAL took a high term from its clock, which the survivors may never
    // have seen. Without this reset, the next leader would look deposed and its changes would be
    // ignored.
    cluster.world.ready_term = cluster.world.ready_term.min(cluster.world.hosts.term_of(survivor));
    cluster.world.faults.last_disruption = cluster.world.now;
    cluster.observers.observe(&cluster.world, Observation::VotersAppointed(survivor));
    true
}

/// Asks the leader to remove the nodes that are `gone`, if its change can no longer abort and waits
/// for one of them.
fn ask_to_give_up(cluster: &mut Cluster, gone: &BTreeSet<NodeId>) {
    let Some(leader) = cluster.world.ready_leader() else { return };
    let Some((_, change)) = cluster.world.hosts.agent(leader).and_then(Agent::change) else {
        return;
    };
    if change.topology().record().can_abort() || change.waits_for().is_disjoint(gone) {
        return;
    }

    let command =
        AdminCommand::RemoveNodes { labels: cluster.world.hosts.labels_of(gone), force: true };
    let admitted = cluster.world.step_node(leader, |node, now| node.administer(now, &command));
    if let Some(Ok(Admitted::GaveUp { nodes, .. })) = admitted {
        give_up(&mut cluster.world, &nodes);
    }
    cluster.handle_outputs(leader);
}

/// Marks these nodes as abandoned, so that the operator never restarts them (rule 1).
fn give_up(world: &mut World, nodes: &BTreeSet<NodeId>) {
    for id in nodes {
        if let Some(host) = world.hosts.get_mut(*id) {
            host.is_given_up = true;
        }
    }
}

/// Checks the operator's rules for the members outside `gone`. Returns the one that will appoint
/// voters.
fn check_survivors(world: &World, gone: &BTreeSet<NodeId>) -> Result<NodeId, Error> {
    let appointment = |topology| {
        node::appointment(topology, gone, &|id| world.hosts.health_of(id))
            .map_err(|why| world.hosts.rejected(why))
    };
    appointment(&world.topology)?;

    let members = world.topology.record().survivors(gone);
    let survivors = || members.iter().map(|member| member.id);
    for id in survivors() {
        let label = world.hosts.label(id);
        if world.faults.is_paused(id) {
            return Err(Error::NodePaused { label });
        }
        let is_cut_off = survivors().any(|other| world.network.is_cut(other, id));
        if world.hosts.wal_error(id).is_some() || is_cut_off {
            return Err(Error::ChangeAborted { label });
        }
    }

    // The survivors choose the voters by the newest topology that one of them knows.
    let newest_known = survivors()
        .filter(|id| knows_last_change(world, *id))
        .filter_map(|id| world.hosts.agent(id))
        .map(|agent| agent.election().committed())
        .max_by_key(|known| known.epoch());
    if let Some(known) = newest_known
        && let Some(first) = appointment(known)?.first()
    {
        return Ok(*first);
    }

    // A node that was given up may not start, so the hint names it only if there is no other.
    let (given_up, others): (Vec<_>, _) = world
        .hosts
        .labels_of(gone)
        .into_iter()
        .partition(|label| world.hosts.given_up().contains(label));
    Err(Error::ChangeForgotten { gone: if others.is_empty() { given_up } else { others } })
}

/// Records the topology with which the only node has started. If its WAL has lost the newest
/// topology, the cluster continues from the older one.
///
/// # Errors
/// [`Error::ChangeForgotten`] if that would undo a command. The node is stopped again then.
pub(super) fn follow_only_node(cluster: &mut Cluster, id: NodeId) -> Result<(), Error> {
    let world = &cluster.world;
    let Some(agent) = world.hosts.agent(id) else { return Ok(()) };
    let election = agent.election();
    let own = election.committed().clone();

    // An accepted topology is not lost, because the node commits it again.
    let newest = world.topology.record();
    let has_accepted = election.uncommitted().is_some_and(|open| open.topology.record() == newest);
    let has_newest = has_accepted || own.record() == newest;
    if has_newest && world.hosts.term_of(id) >= world.ready_term {
        return Ok(());
    }

    if !has_newest {
        let is_changing = own.stage().is_some() || world.topology.stage().is_some();
        if is_changing || !knows_last_change(world, id) {
            cluster.kill(&world.hosts.label(id))?;
            return Err(Error::ChangeForgotten { gone: Vec::new() });
        }
        cluster.world.topology = own;
    }
    // Without this reset, new leaders would look deposed and their changes would be ignored.
    cluster.world.ready_term = 0;
    cluster.observers.observe(&cluster.world, Observation::Founded);
    Ok(())
}

/// Returns true if a node's topology has the true members and the last clear. Its epoch and its
/// voters may be older, and it may have missed the end of a change that was aborted.
///
/// The node may have missed stages of a running change. The cluster can return to the old ring,
/// which gets every write before [`Stage::Retiring`], or continue to the new ring, which has all
/// data from [`Stage::ReadBoth`] on.
fn knows_last_change(world: &World, id: NodeId) -> bool {
    let Some(agent) = world.hosts.agent(id) else { return false };
    let own = agent.election().committed().record();
    let newest = world.topology.record();
    let can_go_on = if own.can_abort() {
        world.topology.stage() != Some(Stage::Retiring)
    } else {
        !newest.can_abort() && own.next_members() == newest.next_members()
    };
    let own_ids = own.members.iter().map(|member| member.id);
    let true_ids = newest.members.iter().map(|member| member.id);
    own_ids.eq(true_ids) && can_go_on && own.cleared_before == newest.cleared_before
}
