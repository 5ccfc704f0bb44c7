//! The control plane of a node: what its [`Agent`] wants is carried out, and it is told what it has to know.

use super::commit::Held;
use super::{Durability, Event, Node, Now};
use crate::protocol::agent::{self, Agent, ChangeRequest, Outbox, Promise};
use crate::protocol::envelope::{About, Body};
use crate::protocol::membership::MembershipEvent;
use crate::protocol::message::Request;
use crate::sync::Arc;
use crate::topology::Topology;
use crate::types::Time;

impl Node {
    /// Campaigns at once: where all nodes start now there is no leader to wait for.
    pub fn hurry(&mut self, now: &Now) {
        self.with_agent(now, |agent, now, _, _| agent.hurry(now));
    }

    /// Tells the others that it goes of its own will.
    pub fn leave(&mut self, now: &Now) {
        self.with_agent(now, |agent, now, random, out| agent.leave(now, random, out));
    }

    /// Has the agent do something, and carries out what it wants then.
    pub(super) fn with_agent(
        &mut self,
        now: &Now,
        call: impl FnOnce(&mut Agent, Time, &mut dyn FnMut() -> u64, &mut Outbox),
    ) {
        let mut out = Outbox::default();
        call(&mut self.agent, now.monotonic, &mut || self.rng.next_u64(), &mut out);
        self.agent_at = self.agent.wake_at();
        for promise in out.promises {
            self.keep_promise(promise);
        }
        for (to, message) in out.messages {
            self.send(to, About::Agent, Body::Agent(message));
        }
        for event in out.events {
            self.on_agent_event(now, event);
        }
        for ChangeRequest { to, change, id, request } in out.requests {
            self.send(to, About::Change { run: self.run, change, id }, Body::Request(request));
        }
    }

    /// Writes a promise down. Synced, whatever the policy, before the agent hears that it may act on it. An agent whose log
    /// has failed never does; but one whose disk is full tells its incarnation all the same.
    fn keep_promise(&mut self, promise: Promise) {
        let store = self.replica.store();
        let noted = match &promise {
            Promise::Ballot { ballot, .. } => store.note_ballot(&ballot.encode()),
            Promise::Incarnation(incarnation) => store.note_incarnation(*incarnation),
        };
        if noted.is_ok() || matches!(promise, Promise::Incarnation(_)) {
            self.hold(Durability::Synced, Some(Held::Promise(promise)));
        }
    }

    fn on_agent_event(&mut self, now: &Now, event: agent::Event) {
        if let agent::Event::Committed(topology) = &event {
            self.adopt(now, topology);
        }
        let is_back = matches!(
            event,
            agent::Event::Membership(MembershipEvent::Returned { .. } | MembershipEvent::Refuted { .. })
        );
        self.tell(Event::Agent(event));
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
        self.tell(Event::Adopted);
        let topology = self.topology();
        self.with_agent(now, |agent, now, random, out| agent.on_adopted(now, &topology, random, out));
        self.redirect_hints();
        self.tell_condition();
    }

    pub(super) fn tell_condition(&mut self) {
        self.agent.set_condition(self.replica.condition());
    }
}
