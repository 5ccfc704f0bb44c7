//! Connects the [`Agent`] to the rest of the node: carries out its effects, and tells it what the replica has adopted.

use super::commit::Deferred;
use super::{Durability, Node, NodeEvent, Now};
use crate::protocol::agent::{Agent, AgentEvent, AgentOutbox, ChangeRequest, DurableWrite};
use crate::protocol::envelope::{Body, RequestId};
use crate::protocol::membership::MembershipEvent::{Refuted, Returned};
use crate::protocol::message::Request;
use crate::ring::topology::Topology;
use crate::types::Time;
use crate::types::sync::Arc;

impl Node {
    /// Starts an election at once. If all nodes start together, there is no leader to wait for.
    pub fn hurry(&mut self, now: &Now) {
        self.with_agent(now, |agent, now, _, _| agent.campaign_soon(now));
    }

    /// Tells the other nodes that this one is leaving.
    pub fn leave(&mut self, now: &Now) {
        self.with_agent(now, |agent, now, random, out| agent.leave(now, random, out));
    }

    /// Calls the agent, and carries out its effects.
    pub(super) fn with_agent(
        &mut self,
        now: &Now,
        call: impl FnOnce(&mut Agent, Time, &mut dyn FnMut() -> u64, &mut AgentOutbox),
    ) {
        let mut out = AgentOutbox::default();
        call(&mut self.agent, now.monotonic, &mut || self.rng.next_u64(), &mut out);
        self.agent_at = self.agent.wake_at();

        for write in out.writes {
            let logged = match &write {
                DurableWrite::Ballot { ballot, .. } => self.replica.store().log_ballot(&ballot.encode()),
                DurableWrite::Incarnation(incarnation) => self.replica.store().log_incarnation(*incarnation),
            };
            // Synced under every policy before the agent acts on it. For an incarnation, see `Node::commit`.
            if logged.is_ok() || matches!(write, DurableWrite::Incarnation(_)) {
                self.commits.add(Durability::Synced, Some(Deferred::Agent(write)));
            }
        }

        for (to, message) in out.messages {
            self.send(to, RequestId::Agent, Body::Agent(message));
        }

        for event in out.events {
            if let AgentEvent::Committed(topology) = &event {
                self.adopt(now, topology);
            }
            let is_back = matches!(event, AgentEvent::Membership(Returned { .. } | Refuted { .. }));
            self.emit(NodeEvent::Agent(event));
            // Hints go only to nodes that are believed alive, so some may be due now.
            if is_back {
                self.deliver_hints(now);
            }
        }

        for ChangeRequest { to, receiver, change, id, request } in out.requests {
            self.send(to, RequestId::Change { run: self.run, change, id, receiver }, Body::Request(request));
        }
    }

    /// Makes the replica adopt a committed topology. The log has it before any reply of that epoch leaves.
    pub fn adopt(&mut self, now: &Now, topology: &Arc<Topology>) {
        // A new version at or below the last clear would count as deleted.
        self.clock.observe(now.wall, topology.record().cleared_before);
        if topology.epoch() > self.replica.topology_epoch() {
            // A replica whose log has failed refuses. Operations are planned with the new topology anyway.
            if self.replica.stage(now.wall, &Request::Fence { topology: Arc::clone(topology) }).is_ok() {
                self.commits.add(Durability::Synced, None);
            }
            self.on_adopted(now);
        }
    }

    /// Tells the agent and the hints about the replica's new topology.
    pub(super) fn on_adopted(&mut self, now: &Now) {
        self.emit(NodeEvent::Adopted);
        let topology = self.replica.topology();
        self.note_leavers(now, &topology);
        self.with_agent(now, |agent, now, random, out| agent.on_adopted(now, &topology, random, out));
        self.witness.retain(|node| !self.agent.membership().is_removed(node));
        self.redirect_hints();
        self.report_health();
    }

    /// Passes the health of the replica's data to the agent, which gossips it to the leader.
    pub(super) fn report_health(&mut self) {
        self.agent.set_condition(self.replica.condition());
    }
}
