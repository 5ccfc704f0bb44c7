//! The copy-on-write table of reachable replicas.

use crate::node::Replica;
use crate::types::NodeId;
use crate::types::sync::Arc;

/// The replicas, indexed by node id. Ids are never reused, so the slots of nodes that left stay
/// empty.
#[derive(Debug, Default)]
pub(crate) struct NodeTable {
    replicas: Vec<Option<Arc<Replica>>>,
}

impl NodeTable {
    /// Returns the replica of `node`.
    pub fn get(&self, node: NodeId) -> Option<&Arc<Replica>> {
        self.replicas.get(node.0 as usize)?.as_ref()
    }

    /// Returns all replicas in id order.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Replica>> {
        self.replicas.iter().flatten()
    }

    /// Returns a copy of the table in which `node` has this `replica`. `None` removes the node.
    pub(super) fn with_replica(&self, node: NodeId, replica: Option<Arc<Replica>>) -> NodeTable {
        let index = node.0 as usize;
        let mut replicas = self.replicas.clone();
        replicas.resize(replicas.len().max(index + 1), None);
        replicas[index] = replica;
        NodeTable { replicas }
    }
}
