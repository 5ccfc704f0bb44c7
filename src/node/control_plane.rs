//! The control plane of a node: what its [`Agent`] wants is carried out, and it is told what it has to know.

use super::commit::Deferred;
use super::{Durability, Node, NodeEvent, Now};
use crate::protocol::agent::{self, Agent, AgentOutbox, ChangeRequest, DurableWrite};
use crate::protocol::envelope::{Body, RequestId};
use crate::protocol::membership::MembershipEvent;
use crate::protocol::message::Request;
use crate::sync::Arc;
use crate::topology::Topology;
use crate::types::Time;

impl Node {
    /// Campaigns at once: where all nodes start now there is no leader to wait for.
    pub fn hurry(&mut self, now: &Now) {
        self.with_agent(now, |agent, now, _, _| agent.campaign_soon(now));
    }

    /// Tells the others that it goes of its own will.
    pub fn leave(&mut self, now: &Now) {
        self.with_agent(now, |agent, now, random, out| agent.leave(now, random, out));
    }

    /// Has the agent do something, and carries out what it wants then.
    pub(super) fn with_agent(
        &mut self,
        now: &Now,
        call: impl FnOnce(&mut Agent, Time, &mut dyn FnMut() -> u64, &mut AgentOutbox),
    ) {
        let mut out = AgentOutbox::default();
        call(&mut self.agent, now.monotonic, &mut || self.rng.next_u64(), &mut out);
        self.agent_at = self.agent.wake_at();
        for promise in out.writes {
            self.keep_promise(promise);
        }
        for (to, message) in out.messages {
            self.send(to, RequestId::Agent, Body::Agent(message));
        }
        for event in out.events {
            self.on_agent_event(now, event);
        }
        for ChangeRequest { to, change, id, request } in out.requests {
            self.send(to, RequestId::Change { run: self.run, change, id }, Body::Request(request));
        }
    }

    /// Writes a promise down. Synced, whatever the policy, before the agent hears that it may act on it. An agent whose log
    /// has failed never does; but one whose disk is full tells its incarnation all the same.
    fn keep_promise(&mut self, promise: DurableWrite) {
        let store = self.replica.store();
        let noted = match &promise {
            DurableWrite::Ballot { ballot, .. } => store.log_ballot(&ballot.encode()),
            DurableWrite::Incarnation(incarnation) => store.log_incarnation(*incarnation),
        };
        if noted.is_ok() || matches!(promise, DurableWrite::Incarnation(_)) {
            self.hold(Durability::Synced, Some(Deferred::Promise(promise)));
        }
    }

    fn on_agent_event(&mut self, now: &Now, event: agent::AgentEvent) {
        if let agent::AgentEvent::Committed(topology) = &event {
            self.adopt(now, topology);
        }
        let is_back = matches!(
            event,
            agent::AgentEvent::Membership(MembershipEvent::Returned { .. } | MembershipEvent::Refuted { .. })
        );
        self.tell(NodeEvent::Agent(event));
        if is_back {
            self.deliver_hints(now);
        }
    }

    /// The replica adopts a topology that is committed. Its log has it before any reply of that epoch leaves.
    pub fn adopt(&mut self, now: &Now, topology: &Arc<Topology>) {
        self.clock.observe(topology.record().cleared_before);
        if topology.epoch() <= self.replica.topology_epoch() {
            return;
        }
        // A replica whose log has failed refuses; operations are planned with the topology all the same.
        if self.replica.stage(now.wall, &Request::Fence { topology: Arc::clone(topology) }).is_ok() {
            self.hold(Durability::Synced, None);
        }
        self.on_adopted(now);
    }

    /// The agent learns what the replica has adopted, and what that makes of its data.
    pub(super) fn on_adopted(&mut self, now: &Now) {
        self.tell(NodeEvent::Adopted);
        let topology = self.topology();
        self.with_agent(now, |agent, now, random, out| agent.on_adopted(now, &topology, random, out));
        self.redirect_hints();
        self.tell_condition();
    }

    pub(super) fn tell_condition(&mut self) {
        self.agent.set_condition(self.replica.condition());
    }
}
