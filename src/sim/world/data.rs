//! Queries about the keys that the cluster holds, by the committed topology and the virtual time.
//! They look straight into the nodes' stores, so they take no virtual time and change nothing.
//!
//! A value is *visible* unless it was deleted, has expired or was cleared. A *shard* is one of the
//! token ranges into which each store divides its table of keys.

use kvsim_core::node::{MergedScan, hide_cleared, list_page};
use kvsim_core::protocol::transaction::is_committed;
use kvsim_core::storage::key_map::KeyMap;
use kvsim_core::storage::store::{KeyListing, Store};
use kvsim_core::types::{Entry, Intent, Key, Level, NodeId, TokenRange, Value, Version};

use super::World;
use crate::api::{CopyState, Error, Placement, ReplicaCopy, StoredKeys};

/// The state of a key on one node. The newer version orders higher.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct KeyState {
    version: Version,
    is_visible: bool,
    has_intent: bool,
}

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
        // Only the errors of `locate` matter here.
        self.locate(key)?;
        let key = Key::new(key)?;
        let writers = self.coordinators_writing(&key);

        let mut copies = Vec::new();
        for &id in self.topology.replicas(key.token()).as_slice() {
            let is_arriving = match self.hosts.held_of(id, &key) {
                // A version that is not yet written to the WAL would not survive a kill.
                Some((_, is_written)) => !is_written,
                // A replica that a write is about to reach should not be shown as missing the key.
                None => {
                    self.is_responsive(id)
                        && writers.iter().any(|writer| !self.network.are_partitioned(*writer, id))
                }
            };

            let name = self.hosts.name(id);
            if is_arriving {
                copies.push(ReplicaCopy {
                    node: name,
                    state: CopyState::Arriving,
                    value: None,
                    version: None,
                    intent: None,
                });
            } else {
                let entry = self.hosts.store(id).and_then(|store| store.peek(&key).ok());
                copies.push(ReplicaCopy::new(name, entry, self.now));
            }
        }
        Ok(copies)
    }

    /// Returns the coordinator of each write of `key` that is in progress.
    fn coordinators_writing(&self, key: &Key) -> Vec<NodeId> {
        let mut coordinators = Vec::new();
        for (id, process) in self.hosts.processes() {
            for task in process.node.tasks() {
                if task.write().is_some_and(|(written_key, _)| written_key == key) {
                    coordinators.push(id);
                }
            }
        }
        coordinators
    }

    /// Returns the keys with a visible value on one node, or on all nodes that are up, in byte
    /// order.
    pub(crate) fn keys(&self, name: Option<&str>) -> Result<Vec<Vec<u8>>, Error> {
        let mut keys = match name {
            Some(name) => self.live_keys(self.hosts.find_running(name)?),
            None => self.scan_keys()?.keys,
        };
        self.sort_by_bytes(&mut keys)?;
        // This reuses the memory of the list.
        Ok(keys.into_iter().map(|key| key.bytes().to_vec()).collect())
    }

    /// Sorts `keys` in byte order. A long list is split at its median and sorted in halves, so that
    /// an interrupt need not wait for millions of keys.
    fn sort_by_bytes(&self, keys: &mut [Key]) -> Result<(), Error> {
        const KEYS_AT_ONCE: usize = 100_000;
        self.check_interrupt()?;
        if keys.len() <= KEYS_AT_ONCE {
            keys.sort_unstable_by(Key::cmp_bytes);
            return Ok(());
        }
        let (lower, _, higher) = keys.select_nth_unstable_by(keys.len() / 2, Key::cmp_bytes);
        self.sort_by_bytes(lower)?;
        self.sort_by_bytes(higher)
    }

    /// Returns the number of distinct keys with a visible value on the nodes that are up.
    pub(crate) fn count(&self) -> u64 {
        self.stored_keys().keys.len() as u64
    }

    /// Returns the keys with a visible value on a node; none if it is down.
    pub(crate) fn live_keys(&self, id: NodeId) -> Vec<Key> {
        let (listing, _) = self.list_node(id, None, usize::MAX);
        listing.into_iter().filter(|listed| listed.visible).map(|listed| listed.key).collect()
    }

    /// Returns a page of a node's table, and true if there is more. This works even if its log has
    /// failed.
    fn list_node(&self, id: NodeId, after: Option<&Key>, limit: usize) -> (Vec<KeyListing>, bool) {
        let Some(store) = self.hosts.store(id) else { return (Vec::new(), false) };
        list_page(store, &self.topology, TokenRange::ALL, after, limit, self.now)
    }

    /// Returns the keys whose newest version has a visible value, and the number of copies on each
    /// node.
    pub fn stored_keys(&self) -> StoredKeys {
        self.stored_keys_where(|_| true)
    }

    /// Like [`World::stored_keys`], but fails if the user interrupts it.
    pub(crate) fn scan_keys(&self) -> Result<StoredKeys, Error> {
        let mut stored = self.no_keys();
        // A list that grows leaves smaller copies behind, which the allocator keeps for a while.
        let counts = self.hosts.processes().map(|(_, it)| it.replica().store().stats().keys);
        stored.keys.reserve(counts.max().unwrap_or(0) as usize);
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
        StoredKeys { keys: Vec::new(), copies: self.hosts.ids().map(|id| (*id, 0)).collect() }
    }

    /// Returns the token range of each shard. Listing shard by shard keeps the keys in the CPU
    /// cache.
    fn shard_ranges(&self) -> impl Iterator<Item = TokenRange> {
        // All stores have the same shards, so any running node can tell.
        let first_process = self.hosts.processes().take(1);
        first_process.flat_map(|(_, process)| process.replica().store().shard_ranges())
    }

    /// Adds the keys of the shard `range` that `select` accepts to `stored`, and counts each node's
    /// copies of them.
    fn add_keys(&self, stored: &mut StoredKeys, range: TokenRange, select: impl Fn(&Key) -> bool) {
        // Find the newest state of each key on any node.
        let mut newest_states = KeyMap::default();
        let mut last_digest = None;
        let mut last_copies = 0;
        for (id, process) in self.hosts.processes() {
            let store = process.replica().store();

            // A shard that equals the previous node's adds no key and has as many copies, so it is
            // not listed again. That is the usual case if every node is a replica of every key.
            let digest = store.shard_digest(range.first);
            let equals_last = digest.is_some() && digest == last_digest;
            if !equals_last {
                last_digest = digest;
                last_copies = self.merge_shard(store, range, &select, &mut newest_states);
            }
            *stored.copies.entry(id).or_default() += last_copies;
        }

        // Tombstones are dropped only now, so that one hides the older values on other nodes.
        for (key, state) in newest_states.iter() {
            if self.has_value(key, *state) {
                stored.keys.push(key.clone());
            }
        }
    }

    /// Merges the selected keys of one store's shard into `newest_states`. Returns how many of them
    /// have a visible value in that store.
    fn merge_shard(
        &self,
        store: &Store,
        range: TokenRange,
        select: impl Fn(&Key) -> bool,
        newest_states: &mut KeyMap<KeyState>,
    ) -> u64 {
        let mut copies = 0;
        store.list_unsorted(range, self.now, &select, |mut listing| {
            hide_cleared(&mut listing, &self.topology);
            let KeyListing { key, version, visible: is_visible, has_intent, .. } = listing;
            if is_visible {
                copies += 1;
            }

            let state = KeyState { version, is_visible, has_intent };
            let newest = newest_states.get_or_insert_with(&key, || state);
            *newest = state.max(*newest);
        });
        copies
    }

    /// Returns true if a key has a value, given its newest state. The intent of a committed
    /// transaction counts.
    fn has_value(&self, key: &Key, newest: KeyState) -> bool {
        let KeyState { is_visible, has_intent, .. } = newest;
        if !has_intent {
            return is_visible;
        }
        let Some(entry) = self.hosts.newest_entry(key) else { return is_visible };
        match self.committed_intent(&entry) {
            Some(intent) => intent.value.is_some() && intent.expires.is_none_or(|at| at > self.now),
            None => is_visible,
        }
    }

    /// Returns the intent of `entry`, if the transaction's record says that it has taken effect.
    fn committed_intent<'a>(&self, entry: &'a Entry) -> Option<&'a Intent> {
        let intent = entry.intent()?;
        let record = self.hosts.newest_entry(&Key::record(intent.transaction))?;
        is_committed(&record.value?).then_some(intent)
    }

    /// Implements [`Inspector::newest_value`](crate::cluster::Inspector::newest_value).
    pub(crate) fn newest_value(&self, key: &Key, level: Level) -> Option<Option<(Value, bool)>> {
        let replicas = self.topology.replicas(key.token());
        let mut readable = 0;
        let mut newest: Option<Entry> = None;
        for &id in replicas.as_slice() {
            let Some(Ok(entry)) = self.hosts.store(id).map(|store| store.peek(key)) else {
                continue;
            };
            // A recovering replica may lack the key, so it counts for nothing.
            if !self.hosts.get(id).is_some_and(|host| host.is_recovering()) {
                readable += 1;
            }
            newest = newest.into_iter().chain(entry).max_by_key(|entry| entry.version);
        }
        if readable < level.need(replicas.len()).min(replicas.len()) {
            return None;
        }

        Some(newest.and_then(|entry| self.visible_value(entry)))
    }

    /// Returns true if a replica that is up has a value for `key`, other than `value`.
    pub(crate) fn has_other_value(&self, key: &Key, value: &[u8]) -> bool {
        self.topology.replicas(key.token()).as_slice().iter().any(|&id| {
            let entry = self.hosts.store(id).and_then(|store| store.peek(key).ok()?);
            let stored = entry.and_then(|entry| self.visible_value(entry));
            stored.is_some_and(|(stored, _)| *stored != *value)
        })
    }

    /// Returns the value that a read of `entry` would give, and true if that has a TTL.
    fn visible_value(&self, entry: Entry) -> Option<(Value, bool)> {
        if entry.version <= self.topology.record().cleared_before {
            return None;
        }
        let (value, expires) = match self.committed_intent(&entry) {
            Some(intent) => (intent.value.clone(), intent.expires),
            None => (entry.value, entry.expires),
        };
        let has_expired = expires.is_some_and(|at| at <= self.now);
        value.filter(|_| !has_expired).map(|value| (value, expires.is_some()))
    }

    /// Returns the value of `key` on one node, or `Some(None)` if it has no visible value there.
    /// Returns `None` if that is unknown, for example because the node is down or is just writing
    /// the value.
    pub(crate) fn peek(&self, name: &str, key: &[u8]) -> Option<Option<Value>> {
        let id = self.hosts.find(name).ok()?;
        let key = Key::new(key).ok()?;
        let entry = self.hosts.entry_at(id, &key)?;
        Some(entry.and_then(|entry| entry.visible(self.now).cloned()))
    }

    /// Returns at most `limit` keys after `after` with their newest versions, and true if there are
    /// more.
    pub fn list(&self, after: Option<&Key>, limit: usize) -> (Vec<KeyListing>, bool) {
        let mut pages = Vec::new();
        let mut has_more = false;
        for id in self.hosts.ids() {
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
        let mut copies = 0;
        for (_, process) in self.hosts.processes() {
            let replica = process.replica();
            // A node that has not heard of a clear yet still holds the cleared keys.
            if replica.topology().record().cleared_before >= cleared_before {
                copies += replica.store().stats().keys;
            }
        }
        copies
    }
}
