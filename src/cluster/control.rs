//! The operator's part in elections: waiting for a leader, and appointing voters when no majority is left.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::task::Poll;

use super::Cluster;
use super::world::host::Host;
use super::world::observation::{Observation, Sink};
use crate::api::Error;
use crate::node::{self, Node};
use crate::ring::topology::Topology;
use crate::types::NodeId;

impl Cluster {
    /// Makes the first running voter campaign at once. Nodes that start together have no leader to wait for.
    pub(super) fn hurry_election(&mut self) {
        if let Some(&first) = self.world.topology.record().voters.iter().find(|voter| !self.world.is_down(**voter)) {
            self.with_node(first, Node::hurry);
        }
    }

    /// Plays events until a leader can propose. Returns E204 if none comes, and E120 as soon as a disk is full.
    pub(super) fn await_leader(&mut self) -> Result<NodeId, Error> {
        let since = self.world.now;
        self.run_until(|cluster| match cluster.world.nodes.values().find_map(Host::full_disk) {
            Some(full) => Poll::Ready(Err(full.into())),
            None => cluster.poll_leader(since),
        })
    }

    /// Makes the responsive members adopt their [appointment](node::appointment) as voters.
    pub(super) fn appoint_voters(&mut self) -> Result<(), Error> {
        let members = self.world.ring_members().iter().map(|member| member.id);
        let (survivors, gone): (BTreeSet<NodeId>, _) = members.partition(|id| self.world.is_responsive(*id));
        let record = node::appointment(&self.world.topology, &gone, &|id| self.world.health_of(id))
            .map_err(|_| self.no_leader())?;
        let topology = Arc::new(Topology::new(record));

        for &id in &survivors {
            self.with_node(id, |node, now| node.adopt(now, &topology));
        }
        // All hosts keep the appointment, for `tell_of_appointment` at their next restart.
        for id in survivors.union(&gone) {
            if let Some(host) = self.world.nodes.get_mut(id) {
                host.appointment = Some(Arc::clone(&topology));
            }
        }

        self.world.topology = topology;
        self.world.faults.last_disruption = self.world.now;
        // The new voters may have missed the last terms, so they may lead an earlier one next.
        self.world.ready_term = 0;
        self.observers.observe(&self.world, Observation::VotersAppointed);
        self.hurry_election();
        Ok(())
    }

    /// Tells a restarted node of the last appointment, which it may have missed.
    ///
    /// The removal that follows an appointment can be interrupted, so the former voters can be started again. They may
    /// be a majority of the old voters, and would then agree on a second line of topologies. And a new voter may
    /// have lost the appointment with its power, before it was synced.
    pub(super) fn tell_of_appointment(&mut self, id: NodeId) {
        if let Some(topology) = self.world.nodes.get(&id).and_then(|host| host.appointment.clone()) {
            self.with_node(id, |node, now| node.adopt(now, &topology));
        }
    }
}
