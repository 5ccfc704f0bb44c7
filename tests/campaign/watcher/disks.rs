//! Reads what a node would find on its disk after a power loss.
//!
//! That means opening an image of the disk, which is slow. So it happens only when a node claims
//! something that was not seen on its disk before. A disk whose image cannot be opened is left to
//! WAL-3.

use std::cell::RefCell;
use std::collections::BTreeMap;

use kvsim_core::storage::store::{Lookup, Store};
use kvsim_core::types::{Epoch, Key, NodeId, Version};
use kvsim_sim::check::disks::written_promises;
use kvsim_sim::check::rules::election::VoterPromises;
use kvsim_sim::cluster::view::WorldView;

/// The version of a key on a disk, or else the floor that covers the key there.
pub type DurableKey = Lookup<Option<Version>>;

/// Returns a function that looks a key up on a node's disk. It reads each disk at most once.
pub fn durable_keys(world: &WorldView) -> impl Fn(NodeId, &Key) -> Option<DurableKey> {
    let stores: RefCell<BTreeMap<NodeId, Option<Store>>> = RefCell::default();
    move |node: NodeId, key: &Key| {
        let mut stores = stores.borrow_mut();
        let open = || world.after_power_loss(node).map(|(store, ..)| store);
        let store = stores.entry(node).or_insert_with(open).as_ref()?;
        store.version(store.epoch(), key).ok()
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
