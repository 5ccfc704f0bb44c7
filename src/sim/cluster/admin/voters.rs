//! Operator intervention for a stuck cluster: a majority of the voters is permanently lost, a ring
//! change waits for lost nodes, or the only node has lost its vote.
//!
//! The *voters* are the members that elect the leader. `removenode --force` has two remedies, and
//! `repair --force` the first of them:
//! - Without a majority of voters, one surviving node *appoints* new voters.
//! - If a change waits for the dead nodes or can no longer abort, the leader *gives up* on them.
//!
//! The [job](super::job) of such a command asks [`is_stuck_without`] or [`needs_new_voters`]
//! whether it needs a remedy, then calls [`poll_unstuck`] until its change can begin. The job of a
//! restart calls [`follow_only_node`] if the cluster has one node.
//!
//! No protocol can make these remedies safe by itself. So `guide membership` gives the operator
//! three rules, which the simulated operator follows here:
//! 1. The nodes to remove are stopped, and never start again.
//! 2. All other nodes run, and reach each other.
//! 3. At least one of the other nodes knows the last join, removal and `clear --data`. Otherwise
//!    that command would be undone.

use std::collections::BTreeSet;
use std::task::Poll;

use kvsim_core::node::{self, Admitted};
use kvsim_core::protocol::agent::Agent;
use kvsim_core::protocol::ring_change::Change;
use kvsim_core::ring::topology::{Stage, Topology};
use kvsim_core::types::NodeId;

use super::validate::removal_of;
use super::wait::{WaitTimer, may_wait, poll_change};
use crate::api::{AdminCommand, Error};
use crate::check::disks::written_promises;
use crate::cluster::Cluster;
use crate::cluster::change::progress::no_leader_reason;
use crate::world::World;
use crate::world::observation::{Observation, Sink};

/// Returns true if the `nodes` are down, and their forced removal needs a remedy before it can
/// begin.
///
/// # Errors
/// Fails if a remedy is needed, but the removal is invalid or would break the operator's rules.
pub(super) fn is_stuck_without(cluster: &Cluster, nodes: &BTreeSet<NodeId>) -> Result<bool, Error> {
    let world = &cluster.world;
    if nodes.is_empty() || !nodes.iter().all(|id| world.hosts.is_down(*id)) {
        return Ok(false);
    }

    // A running change that can no longer abort would wait for these nodes for ever, and so may an
    // abort that needs their copies.
    let is_past_abort = !world.topology.record().can_abort();
    let is_blocked = world.topology.stage().is_some() && cluster.changes.blocked(world).is_some();
    let must_appoint = needs_appointment(world, nodes);
    if !is_past_abort && !is_blocked && !must_appoint {
        return Ok(false);
    }

    // Check that the removal is valid before any remedy is applied.
    let force = true;
    removal_of(world, nodes, force)?;
    if must_appoint {
        choose_appointer(world, nodes)?;
    }
    Ok(true)
}

/// Returns true if the cluster can elect no leader, so that a forced repair must appoint voters.
///
/// # Errors
/// Fails if that would break the operator's rules.
pub(super) fn needs_new_voters(cluster: &Cluster) -> Result<bool, Error> {
    let none_dead = BTreeSet::new();
    if cluster.world.hosts.is_empty() || !needs_appointment(&cluster.world, &none_dead) {
        return Ok(false);
    }
    choose_appointer(&cluster.world, &none_dead)?;
    Ok(true)
}

/// Returns true if only an appointment can give the cluster a leader that is able to remove the
/// `dead_nodes`, of which there may be none.
fn needs_appointment(world: &World, dead_nodes: &BTreeSet<NodeId>) -> bool {
    // No leader can be elected without a majority of the voters.
    if !world.missing_voters().is_empty() {
        return true;
    }

    // The last commit may have died with its leader. The nodes that run then still need a majority
    // of the earlier voters.
    let known = world.hosts.agents().map(|(_, agent)| agent.election().committed());
    if let Some(newest) = known.max_by_key(|topology| topology.epoch())
        && !world.missing_voters_among(&newest.record().voters).is_empty()
    {
        return true;
    }

    // The running change can no longer abort, but every member of the ring that it leads to is
    // dead. Only an appointment can take the cluster back to the old ring.
    if !dead_nodes.is_empty() && world.topology.record().loses_next_ring(dead_nodes) {
        return true;
    }

    // A node that has accepted a proposed topology also needs a majority of that topology's voters.
    world.hosts.agents().any(|(_, agent)| {
        let Some(proposal) = agent.election().uncommitted() else { return false };
        let is_pending = proposal.topology.epoch() > world.topology.epoch();
        is_pending && !world.missing_voters_among(&proposal.topology.record().voters).is_empty()
    })
}

/// Resubmits the forced removal of the `dead_nodes`, or without any the forced repair, until a
/// majority of voters is up and the running change has ended. Sets the voters that are `appointed`.
pub(super) fn poll_unstuck(
    cluster: &mut Cluster,
    dead_nodes: &BTreeSet<NodeId>,
    timer: &mut WaitTimer,
    appointed: &mut Vec<NodeId>,
) -> Poll<Result<(), Error>> {
    // Skip the nodes that have left the topology since the job began.
    let mut remaining = dead_nodes.clone();
    remaining.retain(|id| cluster.world.topology.name(*id).is_some());

    let are_all_removed = remaining.is_empty() && !dead_nodes.is_empty();
    if !are_all_removed && needs_appointment(&cluster.world, &remaining) {
        poll_appointment(cluster, &remaining, timer, appointed)
    } else {
        poll_running_change(cluster, &remaining, timer)
    }
}

/// Waits for the running change to end, and keeps asking its leader to give up on the `dead_nodes`.
fn poll_running_change(
    cluster: &mut Cluster,
    dead_nodes: &BTreeSet<NodeId>,
    timer: &mut WaitTimer,
) -> Poll<Result<(), Error>> {
    let is_retry_due = timer.try_begin_retry(cluster.world.now);
    if is_retry_due && dead_nodes.iter().all(|id| cluster.world.hosts.is_down(*id)) {
        ask_to_give_up(cluster, dead_nodes);
    }

    let is_over = cluster.world.topology.stage().is_none() && cluster.changes.is_idle();
    match poll_change(cluster, timer, is_over) {
        // The change looks blocked until the leader hears that the nodes are dead, so wait on.
        Poll::Ready(Err(_)) if may_wait(cluster, timer.since) => Poll::Pending,
        result => result,
    }
}

/// Keeps asking a survivor to appoint voters. Never returns success: once there are enough voters,
/// [`poll_unstuck`] goes on to [`poll_running_change`].
fn poll_appointment(
    cluster: &mut Cluster,
    dead_nodes: &BTreeSet<NodeId>,
    timer: &mut WaitTimer,
    appointed: &mut Vec<NodeId>,
) -> Poll<Result<(), Error>> {
    if timer.try_begin_retry(cluster.world.now) {
        // If the node to remove is up again, its removal is an ordinary one, which needs a leader.
        let force = true;
        if !dead_nodes.is_empty()
            && !matches!(removal_of(&cluster.world, dead_nodes, force)?, Change::ForceRemove(_))
        {
            return Poll::Ready(Err(cluster.changes.no_leader(&cluster.world)));
        }
        let survivor = choose_appointer(&cluster.world, dead_nodes)?;
        if let Some(voters) = ask_to_appoint(cluster, survivor, dead_nodes) {
            *appointed = voters;
            // Give the new voters a full timeout to elect a leader.
            *timer = WaitTimer::new(cluster.world.now);
        }
    }

    if may_wait(cluster, timer.since) {
        Poll::Pending
    } else {
        Poll::Ready(Err(cluster.changes.no_leader(&cluster.world)))
    }
}

/// Asks `survivor` to go on without the `dead_nodes`, once it considers them dead. Returns the
/// voters if it has appointed any.
fn ask_to_appoint(
    cluster: &mut Cluster,
    survivor: NodeId,
    dead_nodes: &BTreeSet<NodeId>,
) -> Option<Vec<NodeId>> {
    let world = &cluster.world;
    let election = world.hosts.agent(survivor)?.election();
    // If the survivor still leads, wait until it steps down for lack of a majority. As the leader
    // it would begin a change that cannot end. It appoints voters only if the next ring is lost.
    let loses_next_ring =
        !dead_nodes.is_empty() && world.topology.record().loses_next_ring(dead_nodes);
    if election.is_leader() && !loses_next_ring {
        return None;
    }
    // Wait until gossip has told the survivor of every death, and of the last change.
    let gone = gone_from(world, election.committed(), dead_nodes);
    let believes_one_alive = gone.iter().any(|id| world.hosts.is_believed_alive(survivor, *id));
    if believes_one_alive || !knows_last_change(world, survivor) {
        return None;
    }

    let command = if gone.is_empty() {
        AdminCommand::ForceRepair
    } else {
        AdminCommand::RemoveNodes { names: world.hosts.names_of(&gone), force: true }
    };
    // The operator's rules were checked above, so a rejection only means that it is too early, or
    // already done.
    let admitted = cluster.with_node(survivor, |node, now| node.administer(now, &command));
    if !matches!(admitted, Some(Ok(Admitted::VotersAppointed))) {
        return None;
    }

    cluster.world.hosts.give_up(&(dead_nodes | &gone));
    // The simulator ignores a leader whose term is below `ready_term`, taking it for deposed. But
    // the survivors may never have seen that term: a sole node that lost its WAL takes a very high
    // one from its clock. So lower `ready_term`, or the next leader could be ignored.
    cluster.world.ready_term = cluster.world.ready_term.min(cluster.world.hosts.term_of(survivor));
    cluster.world.faults.last_disruption = cluster.world.now;
    cluster.observers.observe(&cluster.world, Observation::VotersAppointed(survivor));
    let appointment = cluster.world.hosts.agent(survivor)?.election().appointment()?;
    Some(appointment.record().voters.clone())
}

/// Returns the nodes that the operator names to a survivor with this `topology`. The survivor may
/// not have heard of a joiner among the `dead_nodes`, or not of the end of an aborted one.
fn gone_from(
    world: &World,
    topology: &Topology,
    dead_nodes: &BTreeSet<NodeId>,
) -> BTreeSet<NodeId> {
    let known = dead_nodes.iter().copied().filter(|id| topology.name(*id).is_some());
    known.chain(aborted_joiner(world, topology)).collect()
}

/// Returns the node that joins in the outdated `topology`, if that join has aborted since.
fn aborted_joiner(world: &World, topology: &Topology) -> Option<NodeId> {
    topology.record().joiner().filter(|joiner| world.topology.name(*joiner).is_none())
}

/// Asks the leader to remove the `dead_nodes`, if it runs a join or a removal that has not given
/// them up yet.
fn ask_to_give_up(cluster: &mut Cluster, dead_nodes: &BTreeSet<NodeId>) {
    let Some(leader) = cluster.world.ready_leader() else { return };
    let Some((_, change)) = cluster.world.hosts.agent(leader).and_then(Agent::change) else {
        return;
    };
    if change.stage().is_none() || dead_nodes.is_subset(change.given_up()) {
        return;
    }

    let command =
        AdminCommand::RemoveNodes { names: cluster.world.hosts.names_of(dead_nodes), force: true };
    let admitted = cluster.world.step_node(leader, |node, now| node.administer(now, &command));
    if let Some(Ok(Admitted::GaveUp { nodes, .. })) = admitted {
        cluster.world.hosts.give_up(&nodes);
        cluster.changes.on_given_up();
    }
    cluster.handle_outputs(leader);
}

/// Checks that all `survivors` run and reach each other (rule 2).
fn check_survivors(world: &World, survivors: &[NodeId]) -> Result<(), Error> {
    for &id in survivors {
        let name = world.hosts.name(id);
        if world.faults.is_paused(id) {
            return Err(Error::NodePaused { label: name });
        }
        let is_cut_off = survivors.iter().any(|other| world.network.is_cut(*other, id));
        if world.hosts.wal_error(id).is_some() || is_cut_off {
            return Err(Error::ChangeAborted { label: name });
        }
    }
    Ok(())
}

/// Returns the survivor that will appoint voters. Fails if that would break the operator's rules.
fn choose_appointer(world: &World, dead_nodes: &BTreeSet<NodeId>) -> Result<NodeId, Error> {
    // The nodes' own rules must allow an appointment.
    choose_voters(world, &world.topology, dead_nodes)?;

    let members = world.topology.record().survivors(dead_nodes);
    let survivors: Vec<NodeId> = members.iter().map(|member| member.id).collect();
    check_survivors(world, &survivors)?;

    // A survivor must know the last change (rule 3). Choose the voters by the newest topology among
    // the survivors that do. The first of these voters will make the appointment.
    let newest_topology = survivors
        .into_iter()
        .filter(|id| knows_last_change(world, *id))
        .filter_map(|id| world.hosts.agent(id))
        .map(|agent| agent.election().committed())
        .max_by_key(|topology| topology.epoch());
    if let Some(topology) = newest_topology
        && let Some(first_voter) = choose_voters(world, topology, dead_nodes)?.first()
    {
        return Ok(*first_voter);
    }

    // Restarting a node cannot help if the change was lost with the only logs that had it.
    if dead_nodes.is_empty() || !world.hosts.ids().any(|id| has_newest_topology(world, *id)) {
        return Err(Error::ChangeForgotten { gone: Vec::new() });
    }

    // No survivor knows the last change, so the error suggests restarting a node that does, which
    // may be one that has left with it. A node that was given up must not start, so name it only if
    // there is no other.
    let mut knowing =
        world.hosts.ids_where(|id, _| world.hosts.is_down(id) && has_newest_topology(world, id));
    if knowing.is_empty() {
        knowing.extend(dead_nodes);
    }
    let given_up = world.hosts.given_up();
    let mut names = world.hosts.names_of(&knowing);
    if names.iter().any(|name| !given_up.contains(name)) {
        names.retain(|name| !given_up.contains(name));
    }
    Err(Error::ChangeForgotten { gone: names })
}

/// Returns true if node `id` has adopted or accepted the newest topology, or would find it in its
/// WAL.
fn has_newest_topology(world: &World, id: NodeId) -> bool {
    let newest = world.topology.epoch();
    if let Some(agent) = world.hosts.agent(id) {
        let election = agent.election();
        let accepted = election.uncommitted().map(|proposal| proposal.topology.epoch());
        return election.committed().epoch() >= newest || accepted >= Some(newest);
    }

    let Some(store) = world.dir.after_restart(&world.hosts.name(id), world.store_options()) else {
        return false;
    };
    let accepted = written_promises(&store).and_then(|promises| promises.accepted);
    store.epoch() >= newest || accepted.is_some_and(|(_term, epoch)| epoch >= newest)
}

/// Returns the voters that a node with this `topology` would appoint without the `dead_nodes`.
fn choose_voters(
    world: &World,
    topology: &Topology,
    dead_nodes: &BTreeSet<NodeId>,
) -> Result<Vec<NodeId>, Error> {
    let gone = gone_from(world, topology, dead_nodes);
    match node::appointment(topology, &gone, &|id| world.hosts.health_of(id)) {
        Ok(record) => Ok(record.voters),
        // A forced repair removes nobody. The error for a missing leader says which nodes to start.
        Err(_) if dead_nodes.is_empty() => Err(Error::NoLeader(no_leader_reason(world))),
        Err(why) => Err(world.hosts.rejected(why)),
    }
}

/// Aligns the simulator with the cluster's only node, which has just restarted. If the node's WAL
/// has lost the newest topology or term, no other node can restore them. So the simulator goes back
/// to what the node has.
///
/// # Errors
/// [`Error::ChangeForgotten`] if that would undo a command. The node is stopped again then.
pub(super) fn follow_only_node(cluster: &mut Cluster, id: NodeId) -> Result<(), Error> {
    let world = &cluster.world;
    let Some(agent) = world.hosts.agent(id) else { return Ok(()) };
    let election = agent.election();
    let node_topology = election.committed().clone();

    // The node still has the newest topology if it has only accepted it: it will commit it again.
    let newest = world.topology.record();
    let has_accepted =
        election.uncommitted().is_some_and(|proposal| proposal.topology.record() == newest);
    let has_newest = has_accepted || node_topology.record() == newest;
    if has_newest && world.hosts.term_of(id) >= world.ready_term {
        return Ok(());
    }

    if !has_newest {
        let is_changing = node_topology.stage().is_some() || world.topology.stage().is_some();
        if is_changing || !knows_last_change(world, id) {
            cluster.kill(&world.hosts.name(id))?;
            return Err(Error::ChangeForgotten { gone: Vec::new() });
        }
        cluster.world.topology = node_topology;
    }
    // Terms start over. Otherwise the simulator would take the node for a deposed leader.
    cluster.world.ready_term = 0;
    cluster.observers.observe(&cluster.world, Observation::Founded);
    Ok(())
}

/// Returns true if the cluster can safely continue from the topology of node `id` (rule 3).
///
/// That topology must have the same members and the same last clear as the newest committed one.
/// Its epoch and its voters may be older. The node may also have missed stages of a change, or its
/// abort, if the ring that the node would end up with has all the data.
fn knows_last_change(world: &World, id: NodeId) -> bool {
    let Some(agent) = world.hosts.agent(id) else { return false };
    let node_record = agent.election().committed().record();
    let newest = world.topology.record();

    let node_ids = node_record.members.iter().map(|member| member.id);
    let newest_ids = newest.members.iter().map(|member| member.id);
    if !node_ids.eq(newest_ids) || node_record.cleared_before != newest.cleared_before {
        return false;
    }

    // The node would take up the join again, although its joiner is about to be stopped.
    if aborted_joiner(world, agent.election().committed())
        .is_some_and(|id| !world.hosts.is_down(id))
    {
        return false;
    }

    if node_record.can_abort() {
        // The node would return to the old ring, which gets every write until `Retiring`.
        world.topology.stage() != Some(Stage::Retiring)
    } else {
        // The node would continue to its next ring. That ring has all the data only if the newest
        // topology leads to it too, and the copying has finished.
        !newest.can_abort() && node_record.next_members() == newest.next_members()
    }
}
