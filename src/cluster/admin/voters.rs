//! The operator's part in elections: starting the first one, and appointing voters when no majority is left.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::api::Error;
use crate::cluster::Cluster;
use crate::cluster::world::World;
use crate::cluster::world::observation::{Observation, Sink};
use crate::node::{self, Node};
use crate::ring::topology::Topology;
use crate::types::NodeId;

/// Makes the first running voter campaign at once. Nodes that start together have no leader to wait for.
pub(in crate::cluster) fn hurry_election(cluster: &mut Cluster) {
    if let Some(&first) = cluster.world.topology.record().voters.iter().find(|voter| !cluster.world.is_down(**voter)) {
        cluster.with_node(first, Node::hurry);
    }
}

/// Makes the responsive members adopt their [appointment](node::appointment) as voters.
pub(in crate::cluster) fn appoint_voters(cluster: &mut Cluster) -> Result<(), Error> {
    let members = cluster.world.ring_members().iter().map(|member| member.id);
    let (survivors, gone): (BTreeSet<NodeId>, _) = members.partition(|id| cluster.world.is_responsive(*id));
    let record = node::appointment(&cluster.world.topology, &gone, &|id| cluster.world.health_of(id))
        .map_err(|_| cluster.changes.no_leader(&cluster.world))?;
    let topology = Arc::new(Topology::new(record));

    for &id in &survivors {
        cluster.with_node(id, |node, now| node.adopt(now, &topology));
    }
    // All hosts keep the appointment, for `tell_of_appointment` at their next restart.
    for id in survivors.union(&gone) {
        if let Some(host) = cluster.world.nodes.get_mut(id) {
            host.appointment = Some(Arc::clone(&topology));
        }
    }

    cluster.world.topology = topology;
    cluster.world.faults.last_disruption = cluster.world.now;
    // The new voters may have missed the last terms, so they may lead an earlier one next.
    cluster.world.ready_term = 0;
    cluster.observers.observe(&cluster.world, Observation::VotersAppointed);
    hurry_election(cluster);
    Ok(())
}

/// Tells a restarted node of the last appointment, which it may have missed.
///
/// The removal that follows an appointment can be interrupted, so the former voters can be started again. They may
/// be a majority of the old voters, and would then agree on a second line of topologies. And a new voter may
/// have lost the appointment with its power, before it was synced.
pub(in crate::cluster) fn tell_of_appointment(cluster: &mut Cluster, id: NodeId) {
    if let Some(topology) = cluster.world.nodes.get(&id).and_then(|host| host.appointment.clone()) {
        cluster.with_node(id, |node, now| node.adopt(now, &topology));
    }
}

/// Tells a restarted node that it has left the ring, if it has. Its host stays until its clients have their answers.
///
/// Its log may have lost the removal. If it was the last node, it would then elect itself, and agree on a second line of
/// topologies.
pub(super) fn tell_of_removal(cluster: &mut Cluster, id: NodeId) {
    if cluster.world.nodes.get(&id).is_some_and(|host| host.is_retiring) {
        let topology = Arc::clone(&cluster.world.topology);
        cluster.with_node(id, |node, now| node.adopt(now, &topology));
    }
}

/// Returns true if `id` is the only node and a member, and lacks the newest topology or a vote in it.
pub(super) fn is_stranded(world: &World, id: NodeId) -> bool {
    let is_current = world.topology_at(id).is_some_and(|own| own.epoch() >= world.topology.epoch());
    let is_voter = world.topology.record().voters.contains(&id);
    world.nodes.len() == 1 && world.topology.label(id).is_some() && !(is_current && is_voter)
}
