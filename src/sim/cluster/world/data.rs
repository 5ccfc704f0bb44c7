//! Queries about the keys that the cluster holds, by the committed topology and the virtual time.
//! They take no time, and change nothing.

use kvsim_core::node::{MergedScan, hide_cleared, list_page};
use kvsim_core::protocol::transaction::is_committed;
use kvsim_core::storage::key_map::KeyMap;
use kvsim_core::storage::store::KeyListing;
use kvsim_core::types::{Entry, Key, NodeId, TokenRange, Value};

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
        let mut writers = Vec::new();
        for (coordinator, process) in self.hosts.processes() {
            for task in process.node.tasks() {
                if let Some((written, _)) = task.write()
                    && *written == key
                {
                    writers.push(coordinator);
                }
            }
        }

        let mut copies = Vec::new();
        for &id in self.topology.replicas(key.token()).as_slice() {
            let node = self.hosts.label(id);
            let is_arriving = match self.hosts.held_of(id, &key) {
                // A version that is only staged would not survive a kill.
                Some((_, is_written)) => !is_written,
                None => {
                    self.is_responsive(id)
                        && writers.iter().any(|from| !self.network.are_partitioned(*from, id))
                }
            };

            if is_arriving {
                let state = CopyState::Arriving;
                copies.push(ReplicaCopy { node, state, value: None, version: None, intent: None });
            } else {
                let entry = self.hosts.store(id).and_then(|store| store.peek(&key).ok());
                copies.push(ReplicaCopy::new(node, entry, self.now));
            }
        }
        Ok(copies)
    }

    /// Returns the keys with a visible value on `node`, or on all nodes that are up, in byte order.
    pub(crate) fn keys(&self, node: Option<&str>) -> Result<Vec<Vec<u8>>, Error> {
        let mut keys = match node {
            Some(label) => self.live_keys(self.hosts.find_running(label)?),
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
        StoredKeys { keys: Vec::new(), copies: self.hosts.ids().map(|id| (*id, 0)).collect() }
    }

    /// Returns the tokens of each shard. All stores have the same shards, and the keys of one fit
    /// into the processor's cache.
    fn shard_ranges(&self) -> impl Iterator<Item = TokenRange> {
        self.hosts
            .processes()
            .take(1)
            .flat_map(|(_, process)| process.replica().store().shard_ranges())
    }

    /// Adds the keys of the shard `range` that `select` accepts to `stored`.
    fn add_keys(&self, stored: &mut StoredKeys, range: TokenRange, select: impl Fn(&Key) -> bool) {
        let mut newest = KeyMap::default();
        let mut last_digest = None;
        let mut copies = 0;
        for (id, process) in self.hosts.processes() {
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
        let Some(entry) = self.hosts.newest_entry(key) else { return is_visible };
        let Some(intent) = entry.intent() else { return is_visible };

        // The transaction's record says whether its intents have taken effect.
        let record = self.hosts.newest_entry(&Key::record(intent.transaction));
        if let Some(Entry { value: Some(state), .. }) = record
            && is_committed(&state)
        {
            return intent.value.is_some() && intent.expires.is_none_or(|at| at > self.now);
        }
        is_visible
    }

    /// Returns the value of `key` on one node; `None` if the node is not running, or is just
    /// writing the value. Unlike a read, this changes nothing.
    pub(crate) fn peek(&self, node: &str, key: &[u8]) -> Option<Option<Value>> {
        let entry = self.hosts.entry_at(self.hosts.find(node).ok()?, &Key::new(key).ok()?)?;
        Some(entry.and_then(|entry| entry.visible(self.now).cloned()))
    }

    /// Returns at most `limit` keys after `after` with their newest versions, and true if there are
    /// more.
    pub(crate) fn list(&self, after: Option<&Key>, limit: usize) -> (Vec<KeyListing>, bool) {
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
        let replicas = self.hosts.processes().map(|(_, process)| process.replica());
        // A node that has not heard of a clearing yet still holds the cleared keys.
        let current =
            replicas.filter(|replica| replica.topology().record().cleared_before >= cleared_before);
        current.map(|replica| replica.store().stats().keys).sum()
    }
}
