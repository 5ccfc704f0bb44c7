//! Queries about the keys and versions that the nodes hold. They take no virtual time, and change
//! nothing.

use std::collections::BTreeMap;

use kvsim_core::node::{MergedScan, hide_cleared, list_page};
use kvsim_core::protocol::transaction::is_committed;
use kvsim_core::storage::StorageError;
use kvsim_core::storage::key_map::KeyMap;
use kvsim_core::storage::store::KeyListing;
use kvsim_core::types::{Entry, Key, NodeId, TokenRange, Value, Version};

use super::World;
use crate::api::{CopyState, Error, Placement, ReplicaCopy, StoredKeys};

impl World {
    /// Returns the hash, the token and the preference list of a key.
    pub(crate) fn locate(&self, key: &[u8]) -> Result<Placement, Error> {
        Placement::new(&Key::new(key)?, &self.topology)
    }

    /// Returns what each replica of a key holds, in preference order. Unlike a read, this changes
    /// nothing.
    ///
    /// # Errors
    /// E130 for an invalid key, E135 if there are no nodes.
    pub(crate) fn copies_of(&self, key: &[u8]) -> Result<Vec<ReplicaCopy>, Error> {
        self.locate(key)?;
        let key = Key::new(key)?;

        // A replica that a write is about to reach should not be shown as missing the key.
        let mut writes: Vec<(NodeId, Version)> = Vec::new();
        for (coordinator, process) in self.processes() {
            for task in process.node.tasks() {
                if let Some((written, version)) = task.write()
                    && *written == key
                {
                    writes.push((coordinator, version));
                }
            }
        }

        let copy = |&id: &NodeId| {
            let node = self.label(id);
            let held = self.held_of(id, &key);
            let is_sent = |&(from, version): &(NodeId, Version)| {
                held.map(|(held, _)| held) < Some(version)
                    && self.is_responsive(id)
                    && !self.are_partitioned(from, id)
            };

            // A version that is only staged would not survive a kill.
            let is_arriving = match held {
                Some((_, is_written)) => !is_written,
                None => writes.iter().any(is_sent),
            };
            if is_arriving {
                return ReplicaCopy {
                    node,
                    state: CopyState::Arriving,
                    value: None,
                    version: None,
                    intent: None,
                };
            }
            ReplicaCopy::new(node, self.store(id).and_then(|store| store.peek(&key).ok()), self.now)
        };
        Ok(self.topology.replicas(key.token()).as_slice().iter().map(copy).collect())
    }

    /// Returns the keys with a visible value on `node`, or on all nodes that are up, in byte order.
    pub(crate) fn keys(&self, node: Option<&str>) -> Result<Vec<Vec<u8>>, Error> {
        let mut keys = match node {
            Some(label) => self.live_keys(self.find_running(label)?),
            None => self.scan_keys()?.keys,
        };
        self.sort_by_bytes(&mut keys)?;
        Ok(keys.iter().map(|key| key.bytes().to_vec()).collect())
    }

    /// Sorts in parts, so that an interrupt need not wait for millions of keys.
    fn sort_by_bytes(&self, keys: &mut [Key]) -> Result<(), Error> {
        const KEYS_AT_ONCE: usize = 100_000;
        let by_bytes = |one: &Key, other: &Key| one.bytes().cmp(other.bytes());
        self.check_interrupt()?;
        if keys.len() <= KEYS_AT_ONCE {
            keys.sort_unstable_by(by_bytes);
            return Ok(());
        }
        let (lower, _, higher) = keys.select_nth_unstable_by(keys.len() / 2, by_bytes);
        self.sort_by_bytes(lower)?;
        self.sort_by_bytes(higher)
    }

    /// Returns the number of distinct keys with a visible value on the nodes that are up.
    pub(crate) fn count(&self) -> u64 {
        self.stored_keys().keys.len() as u64
    }

    /// Reads a node's value of a key, bypassing its cache.
    pub(crate) fn stored_value(&self, node: NodeId, key: &Key) -> Result<Option<Value>, Error> {
        let Some(store) = self.store(node) else { return Ok(None) };
        Ok(store.peek(key)?.and_then(|entry| entry.value))
    }

    /// Returns the keys with a visible value on a node; none if it is down.
    pub(crate) fn live_keys(&self, id: NodeId) -> Vec<Key> {
        let (listing, _) = self.list_node(id, None, usize::MAX);
        listing.into_iter().filter(|listed| listed.visible).map(|listed| listed.key).collect()
    }

    /// Returns a page of a node's table, and true if there is more. This works even if its log has
    /// failed.
    fn list_node(&self, id: NodeId, after: Option<&Key>, limit: usize) -> (Vec<KeyListing>, bool) {
        let Some(store) = self.store(id) else { return (Vec::new(), false) };
        list_page(store, &self.topology, TokenRange::ALL, after, limit, self.now)
    }

    /// Calls `show` with every entry of a node that is up, in the order of its log. It bypasses the
    /// cache and the counters.
    pub(crate) fn each_version(
        &self,
        id: NodeId,
        show: &mut dyn FnMut(Key, Entry),
    ) -> Result<(), StorageError> {
        let Some(store) = self.store(id) else { return Ok(()) };
        store.each_entry(show)
    }

    /// Returns the keys whose newest version has a visible value, and the number of copies on each
    /// node.
    pub(crate) fn stored_keys(&self) -> StoredKeys {
        self.stored_keys_where(|_| true)
    }

    /// Like [`World::stored_keys`], but an interrupt ends it.
    pub(crate) fn scan_keys(&self) -> Result<StoredKeys, Error> {
        let mut stored = self.no_keys();
        for shard in self.shard_ranges() {
            self.check_interrupt()?;
            self.add_keys(&mut stored, shard, |_| true);
        }
        Ok(stored)
    }

    /// Like [`World::stored_keys`], for the keys that `select` accepts.
    pub(crate) fn stored_keys_where(&self, select: impl Fn(&Key) -> bool) -> StoredKeys {
        let mut stored = self.no_keys();
        for shard in self.shard_ranges() {
            self.add_keys(&mut stored, shard, &select);
        }
        stored
    }

    fn no_keys(&self) -> StoredKeys {
        StoredKeys { keys: Vec::new(), copies: self.nodes.keys().map(|id| (*id, 0)).collect() }
    }

    /// Returns the tokens of each shard. All stores have the same shards, and the keys of one fit
    /// into the processor's cache.
    fn shard_ranges(&self) -> impl Iterator<Item = TokenRange> {
        self.processes().take(1).flat_map(|(_, process)| process.replica().store().shard_ranges())
    }

    /// Adds the keys of the shard `range` that `select` accepts to `stored`.
    fn add_keys(&self, stored: &mut StoredKeys, range: TokenRange, select: impl Fn(&Key) -> bool) {
        let mut newest = KeyMap::default();
        let mut last_digest = None;
        let mut copies = 0;
        for (id, process) in self.processes() {
            let store = process.replica().store();
            // With no more nodes than replicas, as by default, a node usually has what the one
            // before it had.
            let digest = store.shard_digest(range.first);
            if digest.is_none() || digest != last_digest {
                last_digest = digest;
                copies = 0;
                store.list_unsorted(range, self.now, &select, |mut listed| {
                    hide_cleared(&mut listed, &self.topology);
                    copies += u64::from(listed.visible);
                    let state = (listed.version, listed.visible, listed.has_intent);
                    let known = newest.get_or_insert_with(&listed.key, || state);
                    *known = state.max(*known);
                });
            }
            *stored.copies.entry(id).or_default() += copies;
        }

        // Tombstones are dropped only now, so that one hides the older values on other nodes.
        let live = newest
            .iter()
            .filter(|(key, (_, visible, has_intent))| self.has_value(key, *visible, *has_intent));
        stored.keys.extend(live.map(|(key, _)| key.clone()));
    }

    /// Returns true if the key has a value, given its newest listing. The intent of a committed
    /// transaction counts.
    fn has_value(&self, key: &Key, is_visible: bool, has_intent: bool) -> bool {
        if !has_intent {
            return is_visible;
        }
        let Some(entry) = self.newest_entry(key) else { return is_visible };
        let Some(intent) = entry.intent() else { return is_visible };

        // The transaction's record says whether its intents have taken effect.
        let record = self.newest_entry(&Key::record(intent.transaction));
        if let Some(Entry { value: Some(state), .. }) = record
            && is_committed(&state)
        {
            return intent.value.is_some() && intent.expires.is_none_or(|at| at > self.now);
        }
        is_visible
    }

    /// Returns the newest entry of `key` on the nodes that can read it.
    fn newest_entry(&self, key: &Key) -> Option<Entry> {
        let entries = self.nodes.keys().filter_map(|node| self.store(*node)?.peek(key).ok()?);
        entries.max_by_key(|entry| entry.version)
    }

    /// Returns the version of each key on a node that is up, including tombstones.
    pub(crate) fn versions_at(&self, id: NodeId) -> BTreeMap<Key, Version> {
        let Some(store) = self.store(id) else { return BTreeMap::new() };
        let (versions, _) = store.versions(&[TokenRange::ALL], None, usize::MAX);
        versions.into_iter().collect()
    }

    /// Returns the newest version of each key on the nodes that are up and not `leaving`, including
    /// tombstones.
    pub(crate) fn newest_versions(&self, leaving: &[NodeId]) -> BTreeMap<Key, Version> {
        let mut newest: BTreeMap<Key, Version> = BTreeMap::new();
        for &id in self.nodes.keys().filter(|id| !leaving.contains(id)) {
            for (key, version) in self.versions_at(id) {
                let known = newest.entry(key).or_insert(version);
                *known = version.max(*known);
            }
        }
        newest
    }

    /// Returns the version of `key` on a running node, and true if it is in the log and not only
    /// staged.
    pub(crate) fn held_of(&self, node: NodeId, key: &Key) -> Option<(Version, bool)> {
        let store = self.store(node)?;
        let lookup = store.version(store.epoch(), key).ok()?;
        Some((lookup.found?, lookup.staged.is_none()))
    }

    pub(crate) fn version_at(&self, node: NodeId, key: &Key) -> Option<Version> {
        self.held_of(node, key).map(|(version, _)| version)
    }

    /// Returns `None` if the node is down or cannot read its log. Also if the entry is only staged,
    /// so that a kill would take it.
    pub(crate) fn entry_at(&self, node: NodeId, key: &Key) -> Option<Option<Entry>> {
        if self.held_of(node, key).is_some_and(|(_, is_written)| !is_written) {
            return None;
        }
        self.store(node)?.peek(key).ok()
    }

    /// Returns the value of `key` on one node; `None` if the node is not running, or is just
    /// writing the value. Unlike a read, this changes nothing.
    pub(crate) fn peek(&self, node: &str, key: &[u8]) -> Option<Option<Value>> {
        let entry = self.entry_at(self.find(node).ok()?, &Key::new(key).ok()?)?;
        Some(entry.and_then(|entry| entry.visible(self.now).cloned()))
    }

    /// Returns at most `limit` keys after `after` with their newest versions, and true if there are
    /// more.
    pub(crate) fn list(&self, after: Option<&Key>, limit: usize) -> (Vec<KeyListing>, bool) {
        let mut pages = Vec::new();
        let mut has_more = false;
        for id in self.nodes.keys() {
            let (page, is_cut_off) = self.list_node(*id, after, limit.max(1));
            has_more |= is_cut_off;
            pages.push(page);
        }

        let mut merged: Vec<KeyListing> = MergedScan::from_pages(pages).collect();
        has_more |= merged.len() > limit;
        merged.truncate(limit);
        (merged, has_more)
    }

    /// Returns the keys with a value, summed over the nodes that are up. It needs no scan, so
    /// expired keys count until they are dropped.
    pub(crate) fn held_copies(&self) -> u64 {
        let cleared_before = self.topology.record().cleared_before;
        let replicas = self.processes().map(|(_, process)| process.replica());
        // A node that has not heard of a clearing yet still holds the cleared keys.
        let current =
            replicas.filter(|replica| replica.topology().record().cleared_before >= cleared_before);
        current.map(|replica| replica.store().stats().keys).sum()
    }

    /// Returns the size of the logs of the nodes that are up.
    pub(crate) fn log_bytes(&self) -> u64 {
        self.processes().map(|(_, process)| process.replica().store().log_bytes()).sum()
    }
}
