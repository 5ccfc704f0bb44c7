//! The table of nodes: the replicas that can be asked, and the faults between them. Every change makes a new table.

use super::InjectedFaults;
use crate::node::Replica;
use crate::sync::Arc;
use crate::types::NodeId;

/// The replicas, indexed by node number. Numbers are never reused, so the slots of nodes that left stay empty.
#[derive(Debug, Default)]
pub struct NodeTable {
    replicas: Vec<Option<Arc<Replica>>>,
    faults: Option<InjectedFaults>,
}

impl NodeTable {
    /// Returns the replica of `node`.
    pub fn get(&self, node: NodeId) -> Option<&Arc<Replica>> {
        self.replicas.get(node.0 as usize)?.as_ref()
    }

    /// Returns all replicas, by number.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Replica>> {
        self.replicas.iter().flatten()
    }

    /// Returns the replicas that are not down, by number.
    pub fn up(&self) -> impl Iterator<Item = &Arc<Replica>> {
        self.iter().filter(|replica| !self.is_down(replica.id()))
    }

    /// Returns the injected faults, or `None` if there are none.
    #[inline]
    pub fn faults(&self) -> Option<&InjectedFaults> {
        self.faults.as_ref()
    }

    /// Returns true if `node` was killed and not restarted.
    #[inline]
    pub fn is_down(&self, node: NodeId) -> bool {
        self.faults().is_some_and(|faults| faults.is_down(node))
    }

    /// Returns the node that the requests of a ring change come from. It matters only in a partition.
    pub(super) fn leader(&self) -> NodeId {
        self.faults().and_then(|faults| faults.leader).unwrap_or(NodeId(0))
    }

    pub(super) fn with_replica(&self, node: NodeId, replica: Option<Arc<Replica>>) -> NodeTable {
        let (mut replicas, index) = (self.replicas.clone(), node.0 as usize);
        replicas.resize(replicas.len().max(index + 1), None);
        replicas[index] = replica;
        NodeTable { replicas, faults: self.faults.clone() }.with_faults(|_| ())
    }

    pub(super) fn with_faults(&self, change: impl FnOnce(&mut InjectedFaults)) -> NodeTable {
        let mut faults = self.faults.clone().unwrap_or_default();
        change(&mut faults);
        let nodes: Vec<NodeId> = self.iter().map(|replica| replica.id()).collect();
        NodeTable { replicas: self.replicas.clone(), faults: faults.restricted_to(&nodes) }
    }
}
