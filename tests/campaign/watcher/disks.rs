//! Reads what a node would find on its disk after a power loss.
//!
//! That means opening an image of the disk, which is slow. So it happens only when a node claims
//! something that was not seen on its disk before. A disk whose image cannot be opened is left to
//! WAL-3.

use std::cell::RefCell;
use std::collections::BTreeMap;

use kvsim_core::types::{Epoch, Key, NodeId, TokenRange, Version};
use kvsim_sim::check::disks::written_promises;
use kvsim_sim::check::rules::election::VoterPromises;
use kvsim_sim::cluster::view::WorldView;

/// Returns a function that gives the version of a key on a node's disk. It reads each disk at most
/// once.
pub fn durable_versions(world: &WorldView) -> impl Fn(NodeId, &Key) -> Option<Version> {
    let disks: RefCell<BTreeMap<NodeId, BTreeMap<Key, Version>>> = RefCell::default();
    move |node: NodeId, key: &Key| {
        let mut disks = disks.borrow_mut();
        let versions = disks.entry(node).or_insert_with(|| {
            let Some((store, ..)) = world.after_power_loss(node) else { return BTreeMap::new() };
            store.versions(&[TokenRange::ALL], None, usize::MAX).0.into_iter().collect()
        });
        versions.get(key).copied()
    }
}

/// Returns the promises on a node's disk. If the last of them is synced, no image has to be opened.
pub fn promises_on_disk(world: &WorldView, node: NodeId) -> Option<VoterPromises> {
    if let Some(store) = world.hosts.store(node)
        && world.is_synced(node, store.ballot_end())
        && let Some(promises) = written_promises(store)
    {
        return Some(promises);
    }
    world.after_power_loss(node).map(|(_, promises, _)| promises)
}

/// Returns the epoch of the topology on a node's disk.
pub fn epoch_on_disk(world: &WorldView, node: NodeId) -> Option<Epoch> {
    world.after_power_loss(node).map(|(store, ..)| store.epoch())
}
