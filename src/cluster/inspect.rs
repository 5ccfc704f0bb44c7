//! Read-only queries about keys, nodes and the ring. They take no virtual time.

use std::collections::BTreeMap;

use super::{Cluster, ClusterConfig, NodeId, World};
use crate::api::{
    CopyState, Error, Fault, NodeReport, Placement, ReplicaCopy, RingReport, StatsReport, StatusReport, StoredKeys,
};
use crate::node::{MergedScan, list_page};
use crate::ring::Member;
use crate::ring::topology::Topology;
use crate::storage::StorageError;
use crate::storage::store::KeyListing;
use crate::types::{Entry, Key, Time, Token, TokenRange, Value, Version};

/// The most keys that [`World::each_version`] reads at once.
const PAGE_KEYS: usize = 1_000;
/// The most bytes that it reads at once.
const PAGE_BYTES: usize = 1 << 20;

impl Cluster {
    /// Returns the configuration. In a recovered cluster, `replicas` and `vnodes` come from the directory.
    pub fn config(&self) -> &ClusterConfig {
        &self.world.config
    }

    /// Returns the virtual time.
    pub fn now(&self) -> Time {
        self.world.now
    }

    /// Returns the hosts, the network and the disks.
    pub(crate) fn world(&self) -> &World {
        &self.world
    }

    /// Returns the labels of all nodes, sorted.
    pub fn members(&self) -> Vec<String> {
        self.world.members()
    }

    /// Returns the faults that are on: first those of the network, then those of each node.
    pub fn faults(&self) -> Vec<Fault> {
        self.world.faults()
    }

    /// Returns the current ring: each member's share, and every token. O(tokens).
    pub fn ring(&self) -> RingReport {
        self.world.ring()
    }

    /// Returns the hash, the token and the preference list of a key.
    pub fn locate(&self, key: &[u8]) -> Result<Placement, Error> {
        self.world.locate(key)
    }

    /// Returns the keys with a visible value on `node`, or on all nodes that are up, in byte order.
    pub fn keys(&self, node: Option<&str>) -> Result<Vec<Vec<u8>>, Error> {
        self.world.keys(node)
    }

    /// Returns the number of distinct keys with a visible value on the nodes that are up.
    pub fn count(&self) -> u64 {
        self.world.count()
    }

    /// Returns the value of `key` on one node; `None` if the node is not running, or is just writing the value.
    /// Unlike a read, this changes nothing.
    pub fn peek(&self, node: &str, key: &[u8]) -> Option<Option<Value>> {
        self.world.peek(node, key)
    }

    /// Returns the nodes with their states, sorted by label.
    pub fn nodes(&self) -> Vec<NodeReport> {
        self.stats().nodes
    }

    /// Returns the figures of balance, caches and logs. O(keys).
    pub fn stats(&self) -> StatsReport {
        let members = self.world.topology.nodes();
        let nodes = self.world.nodes.iter().map(|(&id, host)| {
            let tokens = members.iter().find(|member| member.id == id).map_or(0, |member| member.vnodes);
            let replica = host.process.as_ref().map(|process| process.replica());
            let report = NodeReport::of(self.world.label(id), self.world.state(id), tokens, replica);
            (id, NodeReport { faults: self.world.faults_of(id), ..report })
        });
        StatsReport::of(nodes, &self.world.stored_keys(), self.world.topology.ring(), self.clients.counts())
    }

    /// Returns what each replica of a key holds, in preference order. Unlike a read, this changes nothing.
    ///
    /// # Errors
    /// E130 for an invalid key, E135 if there are no nodes.
    pub fn copies_of(&self, key: &[u8]) -> Result<Vec<ReplicaCopy>, Error> {
        self.world.locate(key)?;
        let key = Key::new(key)?;

        // A replica that a write is about to reach should not be shown as missing the key.
        let mut writes: Vec<(NodeId, Version)> = Vec::new();
        for (coordinator, process) in self.world.processes() {
            for task in process.node.tasks() {
                if let Some((written, version)) = task.write()
                    && *written == key
                {
                    writes.push((coordinator, version));
                }
            }
        }

        let copy = |&id: &NodeId| {
            let node = self.world.label(id);
            let held = self.world.held_of(id, &key);
            let is_sent = |&(from, version): &(NodeId, Version)| {
                held.map(|(held, _)| held) < Some(version)
                    && self.world.is_responsive(id)
                    && !self.world.are_partitioned(from, id)
            };

            // Reading a version that is not in the log yet would write it, and so change the run.
            let is_arriving = match held {
                Some((_, is_written)) => !is_written,
                None => writes.iter().any(is_sent),
            };
            if is_arriving {
                return ReplicaCopy { node, state: CopyState::Arriving, value: None, version: None };
            }
            ReplicaCopy::of(node, self.world.store(id).and_then(|store| store.peek(&key).ok()), self.world.now)
        };
        Ok(self.world.topology.replicas(key.token()).as_slice().iter().map(copy).collect())
    }

    /// Returns each member as `nodetool status` shows it, sorted by label.
    pub fn status(&self) -> Vec<StatusReport> {
        let ring = self.world.ring();
        self.nodes()
            .into_iter()
            .map(|node| StatusReport::of(self.world.config.host_id(&node.id), node, &ring))
            .collect()
    }
}

impl World {
    /// Returns the current ring: each member's share, and every token. O(tokens).
    pub fn ring(&self) -> RingReport {
        RingReport::of(&self.topology.nodes(), self.topology.ring(), self.topology.epoch())
    }

    /// Returns the members of the current ring, in the order in which they joined.
    pub fn ring_members(&self) -> &[Member] {
        &self.topology.record().members
    }

    /// Returns the hash, the token and the preference list of a key.
    pub fn locate(&self, key: &[u8]) -> Result<Placement, Error> {
        Placement::of(&Key::new(key)?, &self.topology)
    }

    /// Returns the keys with a visible value on `node`, or on all nodes that are up, in byte order.
    pub fn keys(&self, node: Option<&str>) -> Result<Vec<Vec<u8>>, Error> {
        let node = node.map(|label| self.find_running(label)).transpose()?;
        let keys = match node {
            Some(id) => self.live_keys(id),
            None => self.stored_keys().keys,
        };

        // The stores list keys in the order of their tokens.
        let mut keys: Vec<Vec<u8>> = keys.into_iter().map(|key| key.bytes().to_vec()).collect();
        keys.sort_unstable();
        Ok(keys)
    }

    /// Returns the number of distinct keys with a visible value on the nodes that are up.
    pub fn count(&self) -> u64 {
        self.stored_keys().keys.len() as u64
    }

    /// Returns each key's token and its size in bytes with the value, sorted by token.
    pub(crate) fn key_sizes(&self) -> Result<Vec<(Token, u64)>, Error> {
        let mut sizes = Vec::new();
        for key in self.stored_keys().keys {
            let replicas = self.topology.replicas(key.token()).as_slice();
            let value = replicas.iter().find_map(|node| self.stored_value(*node, &key).transpose()).transpose()?;
            if let Some(value) = value {
                sizes.push((key.token(), (key.bytes().len() + value.len()) as u64));
            }
        }
        sizes.sort_unstable();
        Ok(sizes)
    }

    /// Reads a node's value of a key, bypassing its cache.
    pub(super) fn stored_value(&self, node: NodeId, key: &Key) -> Result<Option<Value>, Error> {
        let Some(store) = self.store(node) else { return Ok(None) };
        Ok(store.peek(key)?.and_then(|entry| entry.value))
    }

    /// Returns the labels of the nodes that are down.
    pub(crate) fn down_nodes(&self) -> Vec<String> {
        self.labels_of(self.nodes.keys().filter(|id| self.is_down(**id)))
    }

    /// Returns a node's state in one word. If several apply, it returns the worst.
    pub(super) fn state(&self, id: NodeId) -> &'static str {
        let Some(host) = self.nodes.get(&id).filter(|host| host.process.is_some()) else { return "down" };
        if let Some(error) = self.log_error(id) {
            return if matches!(error, StorageError::DiskFull { .. }) { "read-only" } else { "stopped" };
        }
        if self.faults.is_paused(id) {
            return "paused";
        }
        if host.is_recovering() {
            return "recovering";
        }

        match phase(&self.topology, id) {
            'N' => "up",
            // A retiring node is no member any more, so its phase looks like that of a joiner.
            'J' if !host.is_retiring => "joining",
            _ => "leaving",
        }
    }

    /// Returns the keys with a visible value on a node; none if it is down.
    pub(super) fn live_keys(&self, id: NodeId) -> Vec<Key> {
        let (listing, _) = self.list_node(id, TokenRange::ALL, None, usize::MAX);
        listing.into_iter().filter(|listed| listed.visible).map(|listed| listed.key).collect()
    }

    /// Returns a page of a node's table, and true if there is more. This works even if its log has failed.
    pub(super) fn list_node(
        &self,
        id: NodeId,
        range: TokenRange,
        after: Option<&Key>,
        limit: usize,
    ) -> (Vec<KeyListing>, bool) {
        let Some(store) = self.store(id) else { return (Vec::new(), false) };
        list_page(store, &self.topology, range, after, limit, self.now)
    }

    /// Calls `show` with every entry of a node that is up, a page at a time. It bypasses the cache and the counters.
    pub(super) fn each_version(&self, id: NodeId, show: &mut dyn FnMut(Key, Entry)) -> Result<(), StorageError> {
        let Some(store) = self.store(id) else { return Ok(()) };
        let mut after: Option<Key> = None;
        loop {
            let (page, more) = store.entries(&[TokenRange::ALL], after.as_ref(), PAGE_KEYS, PAGE_BYTES)?;
            after = page.last().map(|(key, _)| key.clone());
            for (key, entry) in page {
                show(key, entry);
            }
            if !more || after.is_none() {
                return Ok(());
            }
        }
    }

    /// Returns the keys whose newest version has a visible value, and the number of copies on each node.
    pub(super) fn stored_keys(&self) -> StoredKeys {
        let mut listings = Vec::new();
        let mut copies = BTreeMap::new();
        for &id in self.nodes.keys() {
            let (listing, _) = self.list_node(id, TokenRange::ALL, None, usize::MAX);
            copies.insert(id, listing.iter().filter(|listed| listed.visible).count() as u64);
            listings.push(listing);
        }

        // Tombstones are dropped only after the merge, so that one hides the older values on other nodes.
        let visible = MergedScan::of_pages(listings).filter(|newest| newest.visible);
        StoredKeys { keys: visible.map(|newest| newest.key).collect(), copies }
    }

    /// Returns the version of each key on a node that is up, including tombstones.
    pub(super) fn versions_at(&self, id: NodeId) -> BTreeMap<Key, Version> {
        let Some(store) = self.store(id) else { return BTreeMap::new() };
        let (versions, _) = store.versions(&[TokenRange::ALL], None, usize::MAX);
        versions.into_iter().collect()
    }

    /// Returns the newest version of each key on the nodes that are up and not `leaving`, including tombstones.
    pub(super) fn newest_versions(&self, leaving: &[NodeId]) -> BTreeMap<Key, Version> {
        let mut newest: BTreeMap<Key, Version> = BTreeMap::new();
        for &id in self.nodes.keys().filter(|id| !leaving.contains(id)) {
            for (key, version) in self.versions_at(id) {
                let known = newest.entry(key).or_insert(version);
                *known = version.max(*known);
            }
        }
        newest
    }
}

/// Returns a node's part in the change that the topology names: `N`ormal, `J`oining or `L`eaving.
pub(super) fn phase(topology: &Topology, id: NodeId) -> char {
    let is_in = |members: &[Member]| members.iter().any(|member| member.id == id);
    if !is_in(&topology.record().members) {
        return 'J';
    }
    match &topology.record().change {
        Some((_, next)) if !is_in(next) => 'L',
        _ => 'N',
    }
}
