//! What observers learn from the control planes of the nodes, and who leads.
//!
//! A control plane's chatter (gossip, heartbeats and the answers to them) counts in the hash of the run, but is not kept for
//! people: three idle nodes exchange a hundred such messages a second.

use std::sync::Arc;

use super::probes::Probe;
use super::{Cluster, NodeId, Simulation};
use crate::node::Node;
use crate::protocol::agent;
use crate::protocol::hints::HintCounts;
use crate::protocol::membership::MembershipEvent;
use crate::sim::trace::TraceEvent;
use crate::topology::Topology;

impl Cluster {
    pub(super) fn on_agent_event(&mut self, node: NodeId, event: agent::AgentEvent) {
        let told = |kind, number| TraceEvent { node: Some(node), number, ..self.event(kind) };
        match event {
            agent::AgentEvent::Membership(event) => {
                let (kind, peer, number) = membership_event(&event);
                self.note(TraceEvent { peer, ..told(kind, number) });
                self.checkers.hit(Probe::SuspicionRefuted, u64::from(matches!(event, MembershipEvent::Refuted { .. })));
            }
            agent::AgentEvent::Elected { term } => {
                self.note(told("elect", term));
                self.changes.elected = term.max(self.changes.elected);
                self.checkers.on_elected(&self.simulation, node, term);
            }
            agent::AgentEvent::Leads { term, resumed } => self.on_leads(node, term, resumed),
            agent::AgentEvent::Deposed { term } => self.note(told("depose", term)),
            agent::AgentEvent::Committed(topology) => self.on_agreed(node, &topology),
            agent::AgentEvent::ChangeBegun { change, task: errand } => self.on_change_begun(node, change, errand),
            agent::AgentEvent::ChangeEnded { change, ended } => self.on_change_ended(change, ended),
            agent::AgentEvent::ChangeAbandoned { change, moved, percent } => {
                self.on_change_left(change, moved, percent)
            }
        }
    }

    /// Of nodes that all start now the first voter campaigns at once: there is no leader to wait for.
    pub(super) fn hurry_election(&mut self) {
        let voters = self.simulation.topology.record().voters.clone();
        if let Some(first) = voters.into_iter().find(|voter| !self.is_down(*voter)) {
            self.with_node(first, Node::hurry);
        }
    }

    /// The accounts of hints of all nodes, those that are gone too.
    pub(super) fn hint_counts(&self) -> HintCounts {
        let mut counts = self.clients.hints_of_gone.clone();
        let processes = self.simulation.nodes.values().filter_map(|host| host.process.as_ref());
        processes.for_each(|process| counts.add(&process.node.hints().counts()));
        counts
    }
}

impl Simulation {
    /// Whether the agent of `observer` takes `node` for alive.
    pub(super) fn is_believed_alive(&self, observer: NodeId, node: NodeId) -> bool {
        self.agent(observer).is_some_and(|agent| agent.membership().is_up(node))
    }

    /// The topology that `node` has adopted.
    pub(super) fn topology_at(&self, node: NodeId) -> Option<Arc<Topology>> {
        Some(self.nodes.get(&node)?.process.as_ref()?.replica().topology())
    }

    pub(super) fn is_ready_to_lead(&self, node: NodeId) -> bool {
        self.agent(node).is_some_and(|agent| agent.election().is_ready_to_propose())
    }

    /// The node that leads the newest term, if its first topology is committed.
    pub(super) fn ready_leader(&self) -> Option<NodeId> {
        let ready = self.nodes.keys().copied().filter(|node| self.is_ready_to_lead(*node));
        ready.filter(|node| !self.faults.is_paused(*node)).max_by_key(|node| self.term_of(*node))
    }

    /// The term that the node has entered: the one it leads, if it leads.
    pub(super) fn term_of(&self, node: NodeId) -> u64 {
        self.agent(node).map_or(0, |agent| agent.election().hard_state().term)
    }
}

/// The kind of the event, whom it is about, and its number.
fn membership_event(event: &MembershipEvent) -> (&'static str, Option<NodeId>, u64) {
    match *event {
        MembershipEvent::Joined { node } => ("meet", Some(node), 0),
        MembershipEvent::Suspected { node, phi } => ("suspect", Some(node), (phi * 1_000.0) as u64),
        MembershipEvent::Refuted { node, incarnation } => ("refuted", Some(node), incarnation),
        MembershipEvent::Died { node } => ("dead", Some(node), 0),
        MembershipEvent::Returned { node, incarnation } => ("return", Some(node), incarnation),
        MembershipEvent::Left { node } => ("left", Some(node), 0),
        MembershipEvent::Removed { node } => ("removed", Some(node), 0),
        MembershipEvent::Raised { incarnation } => ("raise", None, incarnation),
    }
}
