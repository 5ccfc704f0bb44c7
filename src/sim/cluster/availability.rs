//! Counts the keys that failed nodes and partitions have made unavailable.

use std::collections::BTreeSet;

use kvsim_core::types::{Key, Level, NodeId};

use crate::api::{Availability, NodeState};
use crate::check::ack_history::AckHistory;
use crate::world::World;

/// Counts the unavailable keys. Returns `None` if all nodes serve and there is no partition.
///
/// `listed` has the keys that the running nodes store. It lacks a key that only nodes that are down
/// hold, so such keys are taken from the acknowledged writes in `acks`.
pub(super) fn count(world: &World, acks: &AckHistory, listed: &[Key]) -> Option<Availability> {
    let serving = world.hosts.ids_where(|id, _| {
        matches!(world.state(id), NodeState::Up | NodeState::Joining | NodeState::Leaving)
    });
    if serving.len() == world.hosts.len() && !world.network.is_partitioned() {
        return None;
    }

    // A node coordinates requests even if its own replica refuses them.
    let coordinators =
        world.hosts.ids_where(|id, host| host.is_serving() && world.is_responsive(id));
    // A view is the sorted list of nodes that a coordinator can reach. Most have the same view.
    let mut views: BTreeSet<Vec<NodeId>> = BTreeSet::new();
    for &coordinator in &coordinators {
        let reachable =
            serving.iter().filter(|node| !world.network.are_partitioned(coordinator, **node));
        views.insert(reachable.copied().collect());
    }

    let is_readable =
        |node: &NodeId| world.is_responsive(*node) && !world.hosts.is_recovering(*node);
    let mut counts = Availability::default();
    for key in listed.iter().chain(unlisted_keys(world, acks, listed)) {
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
        if !replicas.iter().any(is_readable) {
            counts.no_replica += 1;
        }
        let has_copy = |node| is_readable(node) && world.hosts.version_at(*node, key).is_some();
        if !replicas.iter().any(has_copy) {
            counts.no_copy += 1;
        }
    }
    Some(counts)
}

/// Returns the acknowledged keys that are not `listed`, and that a replica which is down may hold.
fn unlisted_keys<'a>(
    world: &'a World,
    acks: &'a AckHistory,
    listed: &'a [Key],
) -> impl Iterator<Item = &'a Key> {
    let listed: BTreeSet<&Key> = listed.iter().collect();
    acknowledged_keys(world, acks).filter(move |key| {
        let replicas = world.topology.replicas(key.token()).as_slice();
        replicas.iter().any(|node| world.hosts.is_down(*node)) && !listed.contains(key)
    })
}

/// Returns the acknowledged keys whose replicas are all down.
pub(super) fn keys_without_replica<'a>(
    world: &'a World,
    acks: &'a AckHistory,
) -> impl Iterator<Item = &'a Key> {
    acknowledged_keys(world, acks).filter(|key| !has_running_replica(world, key))
}

fn acknowledged_keys<'a>(world: &World, acks: &'a AckHistory) -> impl Iterator<Item = &'a Key> {
    acks.live(world.now).map(|(key, _)| key).filter(|key| !key.is_hidden())
}

fn has_running_replica(world: &World, key: &Key) -> bool {
    world.topology.replicas(key.token()).as_slice().iter().any(|node| !world.hosts.is_down(*node))
}
