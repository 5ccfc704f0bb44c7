//! The true state of the control plane: leaders, voters and topologies. Each node knows only a part
//! of it.

use std::collections::BTreeSet;
use std::sync::Arc;

use kvsim_core::node;
use kvsim_core::protocol::agent::Agent;
use kvsim_core::ring::Member;
use kvsim_core::ring::topology::Topology;
use kvsim_core::types::{Key, NodeId};

use super::World;
use super::observation::{Observation, Sink};
use crate::api::{NodeState, RingReport};

impl World {
    /// Makes `topology` the world's current one, after `node` has learned that it is committed.
    pub(crate) fn commit_topology(
        &mut self,
        node: NodeId,
        topology: Arc<Topology>,
        sink: &mut impl Sink,
    ) {
        // Several nodes report the same topology, some of them late. Only the first report changes
        // anything.
        if topology.epoch() <= self.topology.epoch() {
            return;
        }

        let before = std::mem::replace(&mut self.topology, topology);
        if before.record().voters != self.topology.record().voters {
            // A voter that was removed may have been the leader.
            self.faults.last_disruption = self.now;
        }
        if before.stage() != self.topology.stage() {
            self.events.add_ring(&self.topology.record().members);
            self.trigger_scheduled_kills(self.topology.stage());
        }
        sink.observe(self, Observation::TopologyChanged { node, before: &before });
    }

    /// Returns true if `node` is paused, and all running nodes have declared it dead. Clients avoid
    /// it from then on.
    pub(crate) fn is_known_to_hang(&self, node: NodeId) -> bool {
        if !self.faults.is_paused(node) {
            return false;
        }
        let mut observers = self.hosts.ids().filter(|observer| self.is_responsive(**observer));
        observers.all(|observer| !self.hosts.is_believed_alive(*observer, node))
    }

    /// Returns true if `node` keeps its copy of `key`, whose write it has just confirmed.
    ///
    /// A node may confirm a write as the key's future replica during a ring change. If that change
    /// has aborted meanwhile, the node is no replica of the key, and gives its copy up.
    pub(crate) fn keeps_confirmed(&self, node: NodeId, key: &Key) -> bool {
        self.topology.stage().is_some() || self.topology.is_replica(node, key.token())
    }

    /// Returns true if `leader` can take an admin command: it runs no change, and has the newest
    /// topology. A leader with an older topology has been deposed.
    pub(crate) fn takes_commands(&self, leader: NodeId) -> bool {
        let Some(agent) = self.hosts.agent(leader) else { return false };
        agent.change().is_none() && agent.election().committed().epoch() == self.topology.epoch()
    }

    /// Returns the leader with the newest term among those that can propose and are not paused.
    pub fn ready_leader(&self) -> Option<NodeId> {
        self.ever_elected
            .iter()
            .copied()
            .filter(|node| self.hosts.is_ready_to_lead(*node) && !self.faults.is_paused(*node))
            .max_by_key(|node| self.hosts.term_of(*node))
    }

    pub(crate) fn leader_agent(&self) -> Option<&Agent> {
        self.hosts.agent(self.ready_leader()?)
    }

    /// Returns the voters that cannot vote, or an empty set if the rest still form a majority.
    pub(crate) fn missing_voters(&self) -> BTreeSet<NodeId> {
        self.missing_voters_among(&self.topology.record().voters)
    }

    /// Like [`World::missing_voters`], for any set of voters.
    pub(crate) fn missing_voters_among(&self, voters: &[NodeId]) -> BTreeSet<NodeId> {
        node::missing_voters(voters, |voter| {
            self.is_responsive(voter) && !self.hosts.has_lost_vote(voter)
        })
    }

    /// Returns true if some running member has fsynced the current topology to its WAL.
    pub(crate) fn is_topology_durable(&self) -> bool {
        self.ring_members().iter().any(|member| {
            let Some(process) = self.hosts.process(member.id) else { return false };
            let replica = process.replica();
            replica.topology_epoch() >= self.topology.epoch() && replica.has_synced_epoch()
        })
    }

    /// Returns the current ring: each member's share, and every token. O(tokens).
    pub(crate) fn ring(&self) -> RingReport {
        RingReport::new(&self.topology.nodes(), self.topology.ring(), self.topology.epoch())
    }

    /// Returns the members of the current ring, in the order in which they joined.
    pub fn ring_members(&self) -> &[Member] {
        &self.topology.record().members
    }

    /// Returns a node's state. If several apply, it returns the worst.
    pub(crate) fn state(&self, id: NodeId) -> NodeState {
        let Some(host) = self.hosts.get(id) else { return NodeState::Down };
        if host.process.is_none() {
            return NodeState::Down;
        }
        if let Some(error) = self.hosts.wal_error(id) {
            return NodeState::from_failed_log(&error);
        }
        if self.faults.is_paused(id) {
            return NodeState::Paused;
        }
        if host.is_recovering() {
            return NodeState::Recovering;
        }

        let record = self.topology.record();
        let is_in = |members: &[Member]| members.iter().any(|member| member.id == id);
        if !is_in(&record.members) {
            // The node has either not joined the ring yet, or is *retiring*: it has left the ring,
            // and only finishes the operations that it coordinates.
            let has_left = host.is_retiring || self.topology.has_removed(id);
            return if has_left { NodeState::Leaving } else { NodeState::Joining };
        }
        match &record.change {
            Some((_, next_members)) if !is_in(next_members) => NodeState::Leaving,
            _ => NodeState::Up,
        }
    }
}
