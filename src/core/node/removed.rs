//! Keeps nodes that were removed from changing anything here.
//!
//! Nodes that were removed by force and started again may have formed a second cluster. Its epoch can be the higher one,
//! so its topology would replace the true one, and could clear all keys. A node that has just left is still heard for a
//! while: it has clients to answer, and may lead the change that removes it.

use super::{Node, Now};
use crate::protocol::agent::AgentMessage;
use crate::protocol::envelope::{Body, Envelope};
use crate::ring::topology::Topology;
use crate::types::{Duration, NodeId};

/// The time for which a node that has left the ring may finish its work.
pub const MAX_LINGER: Duration = Duration::from_secs(15);
/// Of the joins that a node has missed, only the last few can have ended within that time.
const MAX_MISSED_JOINS: usize = 8;

impl Node {
    /// Returns `true` if the node would not look at the content of this message.
    pub fn ignores(&self, now: &Now, envelope: &Envelope) -> bool {
        let is_gossip = matches!(envelope.body, Body::Agent(AgentMessage::Gossip { .. }));
        self.distrusts(envelope) || (!is_gossip && self.shuns(now, envelope.from))
    }

    /// Returns `true` if `node` was removed, and has had its time to finish.
    pub(super) fn shuns(&self, now: &Now, node: NodeId) -> bool {
        self.agent.adopted().has_removed(node)
            && node != self.id()
            && self.lingering.get(&node).is_none_or(|until| now.monotonic >= *until)
    }

    /// Handles the message of a node that it [shuns](Node::shuns). The sender only learns of its removal.
    pub(super) fn turn_away(&mut self, now: &Now, envelope: Envelope) {
        if let Body::Agent(message) = envelope.body {
            self.with_agent(now, |agent, now, _, out| agent.turn_away(now, envelope.from, message, out));
        }
    }

    /// Notes the nodes that leave with the `next` topology, which the agent has not adopted yet.
    pub(super) fn note_leavers(&mut self, now: &Now, next: &Topology) {
        let last = self.agent.adopted();
        if next.epoch() <= last.epoch() {
            return;
        }

        self.lingering.retain(|_, until| now.monotonic < *until);
        // A member that was away may have missed a whole join that was aborted. That joiner has clients too.
        let first_missed = if last.nodes().is_empty() { next.record().next_node } else { last.record().next_node };
        let missed = (first_missed.0..next.record().next_node.0).rev().take(MAX_MISSED_JOINS).map(NodeId);
        let nodes = last.nodes().into_iter().map(|member| member.id).chain(missed);
        let leavers = nodes.filter(|node| next.has_removed(*node));
        self.lingering.extend(leavers.map(|node| (node, now.monotonic.plus(MAX_LINGER))));
    }
}
