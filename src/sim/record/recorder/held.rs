//! Remembers the recorded `store` events whose version the node still holds.
//!
//! A `store` event says that a node holds some version of a key. But the recording keeps only a
//! sample of the writes, so it may lack the write that later overwrites this version. The page
//! would then show the old version forever. To prevent that, the recorder remembers each `store`
//! event here. Once the version is gone, it records a `replaced` event in the same [`Place`].

use std::collections::HashMap;

use kvsim_core::types::{ByToken, Key, NodeId, Version};

use crate::world::World;

/// The `store` events that have no `replaced` event yet.
#[derive(Debug, Default)]
pub(super) struct HeldVersions {
    /// Every write of every node is looked up here, so a key's token serves as its hash.
    by_key: HashMap<Key, Vec<HeldVersion>, ByToken<0>>,
    /// The number of keys after the last [`HeldVersions::prune`].
    pruned_len: usize,
}

/// The content of one `store` event, and where the recording keeps it.
#[derive(Clone, Copy, Debug)]
pub(super) struct HeldVersion {
    pub node: NodeId,
    /// `None` if the node holds nothing.
    pub version: Option<Version>,
    pub place: Place,
}

/// Where the recording keeps an event, which decides when it is dropped.
#[derive(Clone, Copy, Debug)]
pub(super) enum Place {
    /// Among the events of the keys that the user has typed, with this sequence number. The oldest
    /// of these events are dropped first.
    Typed(u64),
    /// With the operation that has this number. The event is dropped with the operation.
    Operation(u64),
}

impl HeldVersion {
    /// Returns true if the node no longer holds this version of `key`. A node that is down is
    /// checked after it restarts.
    fn is_replaced(&self, world: &World, key: &Key) -> bool {
        // End the events of a removed node, because a new node may take its name.
        let Some(host) = world.hosts.get(self.node) else { return true };
        if host.process.is_none() {
            return false;
        }
        let Some((version, is_written)) = world.hosts.held_of(self.node, key) else {
            // The node holds nothing now.
            return self.version.is_some();
        };

        // If the log has failed while the version was still in memory, the version will never be
        // written. End the event, because only a restart shows which version is left.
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

    /// Returns the version and the sequence number of the node's [`Place::Typed`] event for `key`.
    pub fn typed(&self, node: NodeId, key: &Key) -> Option<(Option<Version>, u64)> {
        self.by_key.get(key)?.iter().find_map(|event| match event.place {
            Place::Typed(sequence) if event.node == node => Some((event.version, sequence)),
            _ => None,
        })
    }

    /// Forgets the node's [`Place::Typed`] event for `key`.
    pub fn remove_typed(&mut self, node: NodeId, key: &Key) {
        if let Some(events) = self.by_key.get_mut(key) {
            events.retain(|event| event.node != node || matches!(event.place, Place::Operation(_)));
        }
    }

    /// Removes and returns the events of `key` whose version the node no longer holds.
    pub fn take_replaced(&mut self, world: &World, key: &Key) -> Vec<HeldVersion> {
        let Some(events) = self.by_key.get_mut(key) else { return Vec::new() };
        events.extract_if(.., |event| event.is_replaced(world, key)).collect()
    }

    /// Forgets the events that fail `is_needed`. This scans all keys, so it does nothing until
    /// their number has doubled since the last scan.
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
