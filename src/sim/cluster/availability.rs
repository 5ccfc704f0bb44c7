//! Counts the keys that failed nodes and partitions have made unavailable.

use std::collections::BTreeSet;

use kvsim_core::types::{Key, Level, NodeId};

use super::check::ack_history::AckHistory;
use super::world::World;
use crate::api::{Availability, NodeState};

/// Counts the unavailable keys. Returns `None` if all nodes serve and there is no partition.
///
/// `listed` has the keys that the running nodes store. A key whose replicas are all down may be
/// missing from it, so such keys are taken from the acknowledged writes in `acks`.
pub(super) fn count(world: &World, acks: &AckHistory, listed: &[Key]) -> Option<Availability> {
    let serving = world.hosts.ids_where(|id, _| {
        matches!(world.state(id), NodeState::Up | NodeState::Joining | NodeState::Leaving)
    });
    if serving.len() == world.hosts.len() && !world.network.is_partitioned() {
        return None;
    }

    // A view is the sorted list of nodes that a coordinator can reach. Most have the same view.
    let mut views: BTreeSet<Vec<NodeId>> = BTreeSet::new();
    for &coordinator in &serving {
        let reachable =
            serving.iter().filter(|node| !world.network.are_partitioned(coordinator, **node));
        views.insert(reachable.copied().collect());
    }

    let no_replica = keys_without_replica(world, acks).count() as u64;
    let mut counts =
        Availability { keys: no_replica, no_quorum: no_replica, no_replica, partial_quorum: 0 };
    for key in listed.iter().filter(|key| has_running_replica(world, key)) {
        let replicas = world.topology.replicas(key.token()).as_slice();
        let has_quorum = |view: &Vec<NodeId>| {
            let reached = replicas.iter().filter(|node| view.binary_search(node).is_ok());
            reached.count() >= Level::Quorum.need(replicas.len())
        };
        counts.keys += 1;
        if !views.iter().any(has_quorum) {
            counts.no_quorum += 1;
        } else if !views.iter().all(has_quorum) {
            counts.partial_quorum += 1;
        }
    }
    Some(counts)
}

/// Returns the acknowledged keys whose replicas are all down.
pub(super) fn keys_without_replica<'a>(
    world: &'a World,
    acks: &'a AckHistory,
) -> impl Iterator<Item = &'a Key> {
    let keys = acks.live(world.now).map(|(key, _)| key);
    keys.filter(|key| !key.is_hidden() && !has_running_replica(world, key))
}

fn has_running_replica(world: &World, key: &Key) -> bool {
    world.topology.replicas(key.token()).as_slice().iter().any(|node| !world.hosts.is_down(*node))
}
