//! The nodes of one operation, without a heap allocation.

use std::fmt;

use crate::ring::topology::Need;
use crate::types::{MAX_COPIES, NodeId};

/// The most nodes in one plan: an old and a new replica set without a common node.
pub const MAX_PLAN_NODES: usize = 2 * MAX_COPIES;

/// Distinct nodes in the order of insertion, on the stack. Has room for two replica sets.
///
/// Operations, answers and events copy these lists, so it is not an `arrayvec::ArrayVec`, which is not `Copy`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct NodeList {
    /// Nodes are never removed, so the unused places of all lists are equal.
    nodes: [NodeId; MAX_PLAN_NODES],
    len: u8,
}

impl NodeList {
    /// The empty list.
    pub const NONE: NodeList = NodeList { nodes: [NodeId(u32::MAX); MAX_PLAN_NODES], len: 0 };

    /// Returns the replicas of `current`, followed by those that only `next` has.
    #[inline]
    pub fn union(current: &Need, next: Option<&Need>) -> NodeList {
        let mut nodes = NodeList::NONE;
        nodes.extend(current.replicas.as_slice().iter().copied());
        if let Some(next) = next {
            nodes.extend(next.replicas.as_slice().iter().copied());
        }
        nodes
    }

    /// Appends `node`. Does nothing if the list has it already, or is full.
    #[inline]
    pub fn push(&mut self, node: NodeId) {
        if self.len() < MAX_PLAN_NODES && !self.contains(node) {
            self.nodes[self.len()] = node;
            self.len += 1;
        }
    }

    #[inline]
    pub fn extend(&mut self, nodes: impl IntoIterator<Item = NodeId>) {
        for node in nodes {
            self.push(node);
        }
    }

    #[inline]
    pub fn as_slice(&self) -> &[NodeId] {
        &self.nodes[..self.len()]
    }

    #[inline]
    pub fn contains(&self, node: NodeId) -> bool {
        self.as_slice().contains(&node)
    }

    pub fn len(&self) -> usize {
        usize::from(self.len)
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }
}

impl FromIterator<NodeId> for NodeList {
    #[inline]
    fn from_iter<I: IntoIterator<Item = NodeId>>(nodes: I) -> NodeList {
        let mut list = NodeList::NONE;
        list.extend(nodes);
        list
    }
}

impl fmt::Debug for NodeList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.as_slice().fmt(f)
    }
}
