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

impl HeldVersion {
    /// Returns true if the node no longer holds this version of `key`. A node that is down is
    /// checked after it restarts.
    fn is_replaced(&self, world: &World, key: &Key) -> bool {
        // Another node may take the name of one that is removed.
        let Some(host) = world.hosts.get(self.node) else { return true };
        if host.process.is_none() {
            return false;
        }
        let Some((version, is_written)) = world.hosts.held_of(self.node, key) else {
            return self.version.is_some();
        };

        // A log that has failed does not write what is staged, so only a restart tells which
        // version is left.
        let is_stuck = !is_written && world.hosts.wal_error(self.node).is_some();
        is_stuck || self.version != Some(version)
    }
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

    pub fn insert(&mut self, key: &Key, event: HeldVersion) {
        self.by_key.entry(key.clone()).or_default().push(event);
    }

    /// Returns the version and sequence number of a node's event for a user-typed key.
    pub fn typed(&self, node: NodeId, key: &Key) -> Option<(Option<Version>, u64)> {
        self.by_key.get(key)?.iter().find_map(|event| match event.place {
            Place::Typed(sequence) if event.node == node => Some((event.version, sequence)),
            _ => None,
        })
    }

    pub fn remove_typed(&mut self, node: NodeId, key: &Key) {
        if let Some(events) = self.by_key.get_mut(key) {
            events.retain(|event| event.node != node || matches!(event.place, Place::Operation(_)));
        }
    }

    /// Removes and returns the outdated events of `key`.
    pub fn take_replaced(&mut self, world: &World, key: &Key) -> Vec<HeldVersion> {
        let Some(events) = self.by_key.get_mut(key) else { return Vec::new() };
        events.extract_if(.., |event| event.is_replaced(world, key)).collect()
    }

    /// Drops unneeded events whenever the number of keys has doubled.
    pub fn prune(&mut self, is_needed: impl Fn(&Key, Place) -> bool) {
        if self.by_key.len() > 2 * self.pruned_len {
            self.by_key.retain(|key, events| {
                events.retain(|event| is_needed(key, event.place));
                !events.is_empty()
            });
            self.pruned_len = self.by_key.len();
        }
    }
}
