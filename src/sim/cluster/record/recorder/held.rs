//! Remembers the `store` events whose version the node still holds.
//!
//! The event of the next version may be missing, because its operation is not in the sample or its
//! key is not followed. So a `store` event is ended by a `replaced` event, which is kept or dropped
//! together with it.

use std::collections::HashMap;

use kvsim_core::types::{ByToken, Key, NodeId, Version};

use crate::cluster::world::World;

#[derive(Debug, Default)]
pub(super) struct HeldVersions {
    /// Every write of every node is looked up here.
    by_key: HashMap<Key, Vec<HeldVersion>, ByToken<0>>,
    /// The number of keys after the last [`HeldVersions::prune`].
    pruned_len: usize,
}

/// A `store` event.
#[derive(Clone, Copy, Debug)]
pub(super) struct HeldVersion {
    pub node: NodeId,
    /// `None` if the node holds nothing.
    pub version: Option<Version>,
    pub place: Place,
}

/// Where an event is kept.
#[derive(Clone, Copy, Debug)]
pub(super) enum Place {
    /// Among the events of typed keys, with this sequence number.
    Typed(u64),
    /// With this operation.
    Operation(u64),
}

impl HeldVersions {
    pub fn contains(&self, key: &Key) -> bool {
        self.by_key.contains_key(key)
    }

    /// Returns all keys in order.
    pub fn keys(&self) -> Vec<Key> {
        let mut keys: Vec<_> = self.by_key.keys().cloned().collect();
        keys.sort_unstable();
        keys
    }

    pub fn insert(&mut self, key: &Key, held: HeldVersion) {
        self.by_key.entry(key.clone()).or_default().push(held);
    }

    /// Returns the version and sequence number of a node's event for a user-typed key.
    pub fn typed(&self, node: NodeId, key: &Key) -> Option<(Option<Version>, u64)> {
        self.by_key.get(key)?.iter().find_map(|held| match held.place {
            Place::Typed(sequence) if held.node == node => Some((held.version, sequence)),
            _ => None,
        })
    }

    pub fn remove_typed(&mut self, node: NodeId, key: &Key) {
        if let Some(all) = self.by_key.get_mut(key) {
            all.retain(|held| held.node != node || matches!(held.place, Place::Operation(_)));
        }
    }

    /// Removes and returns the outdated events of `key`. A node that is down is checked after it
    /// restarts.
    pub fn take_replaced(&mut self, world: &World, key: &Key) -> Vec<HeldVersion> {
        let Some(all) = self.by_key.get_mut(key) else { return Vec::new() };
        let is_replaced = |held: &mut HeldVersion| {
            // Another node may take the name of one that is removed.
            let Some(host) = world.hosts.get(held.node) else { return true };
            let found = world.hosts.held_of(held.node, key);
            // A log that has failed does not write what is staged, so only a restart tells which
            // version is left.
            let is_stuck = found.is_some_and(|(_, is_written)| {
                !is_written && world.hosts.wal_error(held.node).is_some()
            });
            host.process.is_some()
                && (is_stuck || found.map(|(version, _)| version) != held.version)
        };
        all.extract_if(.., is_replaced).collect()
    }

    /// Drops unneeded events whenever the number of keys has doubled.
    pub fn prune(&mut self, is_needed: impl Fn(&Key, Place) -> bool) {
        if self.by_key.len() > 2 * self.pruned_len {
            self.by_key.retain(|key, all| {
                all.retain(|held| is_needed(key, held.place));
                !all.is_empty()
            });
            self.pruned_len = self.by_key.len();
        }
    }
}
