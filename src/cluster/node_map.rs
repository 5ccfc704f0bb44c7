//! The nodes by their numbers.
//!
//! Each event looks up nodes a dozen times. They are few and large, and seldom come or go: so the numbers lie beside each
//! other, apart from the nodes. O(log nodes) to look up, O(nodes) to insert and remove.

use super::NodeId;
use super::host::Host;

/// A map from numbers to nodes, ascending.
#[derive(Debug, Default)]
pub(super) struct NodeMap {
    numbers: Vec<NodeId>,
    /// Of each of `numbers` its node.
    nodes: Vec<Host>,
}

impl NodeMap {
    pub(super) fn get(&self, id: &NodeId) -> Option<&Host> {
        self.nodes.get(self.place(id)?)
    }

    pub(super) fn get_mut(&mut self, id: &NodeId) -> Option<&mut Host> {
        let place = self.place(id)?;
        self.nodes.get_mut(place)
    }

    /// Every event looks up a dozen nodes. Until one leaves, node n is the n-th, and no search is needed.
    #[inline]
    fn place(&self, id: &NodeId) -> Option<usize> {
        let guess = (id.0 as usize).wrapping_sub(1);
        if self.numbers.get(guess) == Some(id) { Some(guess) } else { self.numbers.binary_search(id).ok() }
    }

    pub(super) fn contains_key(&self, id: &NodeId) -> bool {
        self.numbers.binary_search(id).is_ok()
    }

    /// Adds a node, or takes it for the one that had its number.
    pub(super) fn insert(&mut self, id: NodeId, node: Host) {
        self.remove(&id);
        let place = self.numbers.partition_point(|number| *number < id);
        self.numbers.insert(place, id);
        self.nodes.insert(place, node);
    }

    pub(super) fn remove(&mut self, id: &NodeId) -> Option<Host> {
        let place = self.numbers.binary_search(id).ok()?;
        self.numbers.remove(place);
        Some(self.nodes.remove(place))
    }

    pub(super) fn len(&self) -> usize {
        self.numbers.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.numbers.is_empty()
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = (&NodeId, &Host)> {
        self.keys().zip(self.values())
    }

    pub(super) fn keys(&self) -> impl DoubleEndedIterator<Item = &NodeId> + ExactSizeIterator {
        self.numbers.iter()
    }

    pub(super) fn values(&self) -> impl DoubleEndedIterator<Item = &Host> + ExactSizeIterator {
        self.nodes.iter()
    }
}
