//! The control plane: runs the [`Agent`] (gossip, leader election, ring changes), installs the
//! topologies that it commits, and decides which peers to ignore.
//!
//! Two kinds of peer are ignored:
//! - A node *distrusts* a peer that has lost synced WAL records without noticing, for example in a
//!   restore from backup. Every node acts as a [`Witness`]: it remembers how far each peer's WAL
//!   was synced, and notices if that goes backwards.
//! - A node *shuns* a peer that was removed. If restarted, that peer may form a second cluster with
//!   a higher epoch, whose topology would replace ours and could clear all keys. A peer that has
//!   just left still has clients, though, and a restarted node cannot know how long ago it left. So
//!   the messages that only serve those clients always count.

use super::commit::Deferred;
use super::hinted_handoff::HintedHandoff;
use super::local::Local;
use super::{Durability, NodeEvent, Now};
use crate::protocol::agent::{Agent, AgentEvent, AgentOutbox, ChangeRequest, DurableWrite};
use crate::protocol::envelope::{Body, Envelope, RequestId};
use crate::protocol::membership::MembershipEvent::{Refuted, Returned};
use crate::protocol::message::Request;
use crate::protocol::witness::Witness;
use crate::ring::topology::Topology;
use crate::types::sync::Arc;
use crate::types::{Limits, NodeId, Time};

/// A node's agent, and what the node knows about the peers to ignore.
#[derive(Debug)]
pub(super) struct ControlPlane {
    agent: Agent,
    /// Caches the agent's next timer.
    wake_at: Time,
    pub witness: Witness,
}

impl ControlPlane {
    pub(super) fn new(agent: Agent, witness: Witness) -> ControlPlane {
        ControlPlane { wake_at: agent.wake_at(), agent, witness }
    }

    pub(super) fn agent(&self) -> &Agent {
        &self.agent
    }

    pub(super) fn set_limits(&mut self, limits: Limits) {
        self.agent.set_limits(limits);
    }

    pub(super) fn wake_at(&self) -> Time {
        self.wake_at
    }

    /// Runs the agent's timers, if they are due.
    pub(super) fn on_time(&mut self, now: &Now, local: &mut Local, handoff: &mut HintedHandoff) {
        if self.wake_at > now.monotonic {
            return;
        }
        // For testing: with rare branches enabled, one timer in 50 starts an election early.
        if local.takes_rare_branch(50) && !self.agent.election().is_leader() {
            self.agent.campaign_soon(now.monotonic);
        }
        self.with_agent(now, local, handoff, |agent, now, random, out| {
            agent.on_time(now, random, out)
        });
    }

    /// Reports the latency of a client request, by which a running ring change paces itself.
    pub(super) fn on_client_reply(&mut self, now: &Now, from: NodeId, sent: Time) {
        self.agent.on_client_answer(now.monotonic, from, sent);
    }

    /// Runs `call` on the agent, with the monotonic time, a source of random numbers and an outbox.
    /// Then carries out the outbox: WAL writes, messages, events and ring change requests.
    pub(super) fn with_agent(
        &mut self,
        now: &Now,
        local: &mut Local,
        handoff: &mut HintedHandoff,
        call: impl FnOnce(&mut Agent, Time, &mut dyn FnMut() -> u64, &mut AgentOutbox),
    ) {
        let mut out = AgentOutbox::default();
        call(&mut self.agent, now.monotonic, &mut || local.rng.next_u64(), &mut out);
        self.wake_at = self.agent.wake_at();

        // Log the election state (`Ballot`) and the gossip incarnation. The agent announces them
        // only after their commit, which fsyncs under every sync policy.
        for write in out.writes {
            let logged = match &write {
                DurableWrite::Ballot { ballot, .. } => {
                    local.replica.store().log_ballot(&ballot.encode())
                }
                DurableWrite::Incarnation(incarnation) => {
                    local.replica.store().log_incarnation(*incarnation)
                }
            };
            // An incarnation goes on even if it could not be logged, because a node with a full
            // disk must still announce it: see `Node::release_agent_write`.
            if logged.is_ok() || matches!(write, DurableWrite::Incarnation(_)) {
                local.commits.add(Durability::Synced, Some(Deferred::Agent(write)));
            }
        }

        for (to, message) in out.messages {
            local.send(to, RequestId::Agent, Body::Agent(message));
        }

        for event in out.events {
            if let AgentEvent::Committed(topology) = &event {
                self.adopt(now, local, handoff, topology);
            }
            let is_back = matches!(event, AgentEvent::Membership(Returned { .. } | Refuted { .. }));
            local.emit(NodeEvent::Agent(event));
            // Hints go only to nodes that are believed alive, so some may be due now.
            if is_back {
                handoff.deliver(now, local, self.agent.membership());
            }
        }

        for ChangeRequest { to, receiver, change, id, request } in out.requests {
            let request_id = RequestId::Change { run: local.run(), change, id, receiver };
            local.send(to, request_id, Body::Request(request));
        }
    }

    /// Installs a committed topology in the replica, unless it already has that epoch or a newer
    /// one.
    pub(super) fn adopt(
        &mut self,
        now: &Now,
        local: &mut Local,
        handoff: &mut HintedHandoff,
        topology: &Arc<Topology>,
    ) {
        // Move the clock past the last clear, or new writes would count as deleted by it.
        local.clock.observe(now.wall, topology.record().cleared_before);
        if topology.epoch() > local.replica.topology_epoch() {
            // A fence makes the replica adopt the topology. If its WAL has failed, it refuses the
            // fence but keeps the topology in memory, so the coordinator still plans with it.
            let fence = Request::Fence { topology: Arc::clone(topology) };
            if local.replica.stage(now.wall, &fence).is_ok() {
                local.commits.add(Durability::Synced, None);
            }
            self.on_adopted(now, local, handoff);
        }
    }

    /// Tells the agent and the hints about the replica's new topology.
    pub(super) fn on_adopted(&mut self, now: &Now, local: &mut Local, handoff: &mut HintedHandoff) {
        local.emit(NodeEvent::Adopted);
        let topology = local.replica.topology();
        self.with_agent(now, local, handoff, |agent, now, random, out| {
            agent.on_adopted(now, &topology, random, out)
        });
        self.witness.retain(|node| !self.agent.membership().is_removed(node));
        handoff.redirect(local);
        self.report_health(local);
    }

    /// Passes the health of the replica's data to the agent, which gossips it to the leader.
    pub(super) fn report_health(&mut self, local: &Local) {
        self.agent.set_condition(local.replica.condition());
    }

    /// Returns `true` if the sender has lost synced records and does not know it. Its messages are
    /// ignored.
    pub(super) fn distrusts(&self, me: NodeId, envelope: &Envelope) -> bool {
        let Some(claim) = &envelope.wal else { return false };
        envelope.from != me && self.witness.disproves(envelope.from, envelope.run, claim)
    }

    /// Returns `true` if the message is from a removed node, and could come from a second cluster.
    #[inline]
    pub(super) fn shuns(&self, me: NodeId, envelope: &Envelope) -> bool {
        let from = envelope.from;
        let topology = self.agent.adopted();
        // The last voter keeps its vote after its removal, until a member can replace it.
        if !topology.has_removed(from) || from == me || topology.record().voters.contains(&from) {
            return false;
        }

        match &envelope.body {
            // A second cluster would have the sender as a member.
            Body::Request(Request::Fence { topology }) => !topology.has_removed(from),
            // The replica serves a client's request or a hint only in its own epoch.
            Body::Request(_) => matches!(envelope.request_id, RequestId::Change { .. }),
            // This node has asked while the sender was a member.
            Body::Answer(_) => false,
            Body::Agent(_) | Body::RolledBack { .. } => true,
        }
    }
}
