//! Startup with `--recover alone`, by which the operator declares that the cluster has no other
//! node.
//!
//! A node that has lost synced WAL records usually gets the topology back from its peers. Here no
//! peer is left, so the node writes a topology of its own, with itself as the only member and
//! voter.
//!
//! If the WAL lists this node with other members that are not leaving, they stay, because the
//! operator may be mistaken. `removenode --force` removes them.

use super::Replica;
use crate::ring::Member;
use crate::ring::topology::{Topology, TopologyRecord};
use crate::storage::StorageError;
use crate::types::NodeId;
use crate::types::sync::Arc;

/// Makes the node the sole member and voter, in the two cases below. Otherwise changes nothing. The
/// new topology is durable on return.
pub(super) fn reclaim_ring(replica: &Replica, name: &Arc<str>) -> Result<(), StorageError> {
    let id = replica.id();
    // The last topology in the WAL, with the next epoch.
    let known = replica.topology().next_record();
    // Ids are given out in order, so this topology is from before the node joined.
    let predates_node = id >= known.next_node;

    let (members, next_node) = match known.next_members() {
        // The other members are leaving or gone, but this node is not the only voter yet. This
        // happens if it lost its vote while the only voter was leaving, and so could not take over.
        [only] if only.id == id && known.voters != [id] => (vec![only.clone()], known.next_node),
        // The WAL has lost every topology that includes this node. A lost ballot (election state)
        // shows that synced records are gone, which tells this node from one that has yet to join.
        _ if predates_node && replica.store().is_ballot_lost() => {
            (vec![Member::new(id, Arc::clone(name), known.vnodes)], NodeId(id.0 + 1))
        }
        _ => return Ok(()),
    };
    let record = TopologyRecord {
        members,
        next_node,
        voters: vec![id],
        change: None,
        dead: Vec::new(),
        ..known
    };
    replica.adopt_durably(&Arc::new(Topology::new(record)))
}
