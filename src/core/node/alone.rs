//! The start of a node whose operator says that the cluster has no other: `--recover alone`.
//!
//! No other node is left to tell it the ring, or to make it a voter. A log that names other members is not overruled:
//! the operator may be wrong, and has `removenode --force` for those.

use super::Replica;
use crate::ring::Member;
use crate::ring::topology::{Topology, TopologyRecord};
use crate::storage::StorageError;
use crate::types::NodeId;
use crate::types::sync::Arc;

/// Makes the node the only member and voter, if its log has lost that or was about to say so. Durable on return.
pub(super) fn reclaim_ring(replica: &Replica, label: &Arc<str>) -> Result<(), StorageError> {
    let id = replica.id();
    let next = replica.topology().next_record();

    let (members, next_node) = match next.next_members() {
        // The only voter was leaving when this node lost its vote, so it could not hand its own over.
        [only] if only.id == id && next.voters != [id] => (vec![only.clone()], next.next_node),
        // The log has lost every topology that names the node.
        _ if id >= next.next_node && replica.store().is_ballot_lost() => {
            (vec![Member { id, label: Arc::clone(label), vnodes: next.vnodes }], NodeId(id.0 + 1))
        }
        _ => return Ok(()),
    };
    let record = TopologyRecord { members, next_node, voters: vec![id], change: None, dead: Vec::new(), ..next };
    replica.adopt_durably(&Arc::new(Topology::new(record)))
}
