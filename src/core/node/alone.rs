//! Startup with `--recover alone`, by which the operator declares that the cluster has no other
//! node.
//!
//! No peer is left to send this node the ring or make it a voter. If the WAL lists other members,
//! the WAL wins: the operator may be mistaken, and can remove them with `removenode --force`.

use super::Replica;
use crate::ring::Member;
use crate::ring::topology::{Topology, TopologyRecord};
use crate::storage::StorageError;
use crate::types::NodeId;
use crate::types::sync::Arc;

/// Makes the node the sole member and voter, if the WAL lost that fact or was about to record it.
/// Durable on return.
pub(super) fn reclaim_ring(replica: &Replica, name: &Arc<str>) -> Result<(), StorageError> {
    let id = replica.id();
    let next = replica.topology().next_record();

    let (members, next_node) = match next.next_members() {
        // This node lost its vote while the only voter was leaving, so the handover could not
        // finish.
        [only] if only.id == id && next.voters != [id] => (vec![only.clone()], next.next_node),
        // The WAL has lost every topology that includes this node.
        _ if id >= next.next_node && replica.store().is_ballot_lost() => {
            (vec![Member::new(id, Arc::clone(name), next.vnodes)], NodeId(id.0 + 1))
        }
        _ => return Ok(()),
    };
    let record = TopologyRecord {
        members,
        next_node,
        voters: vec![id],
        change: None,
        dead: Vec::new(),
        ..next
    };
    replica.adopt_durably(&Arc::new(Topology::new(record)))
}
