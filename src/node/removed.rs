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
        let nodes = last.nodes().into_iter().map(|member| member.id);
        let leavers = nodes.filter(|node| next.has_removed(*node));
        self.lingering.extend(leavers.map(|node| (node, now.monotonic.plus(MAX_LINGER))));
    }
}
