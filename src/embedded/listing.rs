//! Walking all keys of all servers, in pages.

use std::collections::{HashMap, VecDeque};

use super::inner::StoreInner;
use super::{Error, KeyValueStore};
use crate::error::Error as ClusterError;
use crate::node::Replica;
use crate::protocol::operation::NodeList;
use crate::storage::store::KeyListing;
use crate::sync::Arc;
use crate::sync::atomic::Ordering;
use crate::types::{ByToken, Epoch, Key, NodeId, Time, Token, TokenRange, Version};

impl KeyValueStore {
    /// How many keys have a value. Looks at each key the first time, after the servers have changed, and while there are
    /// keys that expire; else it takes microseconds.
    ///
    /// What other threads write meanwhile may be counted or not.
    ///
    /// ```
    /// # let store = kvsim::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// store.set("apple", "red")?;
    /// store.set("apple", "green")?;
    /// assert_eq!(store.len(), 1);
    /// # Ok::<(), kvsim::Error>(())
    /// ```
    pub fn len(&self) -> usize {
        usize::try_from(count(self.shared())).unwrap_or(usize::MAX)
    }

    /// Whether no key has a value. O(keys deleted before the first that is there).
    ///
    /// ```
    /// # let store = kvsim::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// assert!(store.is_empty());
    /// store.set("apple", "red")?;
    /// assert!(!store.is_empty());
    /// # Ok::<(), kvsim::Error>(())
    /// ```
    pub fn is_empty(&self) -> bool {
        MergedScan::of_all(self.shared()).all(|walked| !walked.newest.visible)
    }

    /// The keys a server holds, its own and copies of others', in byte order. O(keys).
    ///
    /// # Errors
    /// E133: there is no server of that name.
    ///
    /// ```
    /// # let store = kvsim::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// store.set_many([("pear", "green"), ("apple", "red")])?;
    /// assert_eq!(store.keys_for_server("node1")?, [b"apple".to_vec(), b"pear".to_vec()]);
    /// # Ok::<(), kvsim::Error>(())
    /// ```
    pub fn keys_for_server(&self, label: &str) -> Result<Vec<Vec<u8>>, Error> {
        let shared = self.try_shared()?;
        let topology = shared.inline.topology();
        let member = topology.find(label).filter(|member| *member.label == *label);
        let nodes = shared.inline.nodes();
        let Some(replica) = member.and_then(|member| nodes.get(member.id)) else {
            return Err(ClusterError::UnknownNode { label: label.to_owned(), known: self.servers() }.into());
        };
        let mut keys: Vec<Vec<u8>> = Vec::new();
        let see = |key: &Key, version, visible: bool| {
            keys.extend((visible && version > topology.record().cleared_before).then(|| key.bytes().to_vec()));
        };
        replica.store().visit(TokenRange::ALL, shared.inline.clock().now(), see);
        keys.sort_unstable();
        Ok(keys)
    }

    /// At most `limit` keys behind `after`, in (token, key) order, with their newest versions; and whether there are more.
    pub(crate) fn list(&self, after: Option<&Key>, limit: usize) -> (Vec<KeyListing>, bool) {
        let mut walk = MergedScan::new(self.shared(), TokenRange::ALL, after.cloned(), limit.saturating_add(1));
        (walk.by_ref().take(limit).map(|walked| walked.newest).collect(), walk.next().is_some())
    }
}

/// Keys with a value a client may see now. Once a count has found all copies in place, the next ones only add up what each
/// server holds, until the ring changes, a server fails or keys expire.
pub(super) fn count(shared: &StoreInner) -> u64 {
    let held = ValueTotals::of(shared);
    if let Some(ValueTotals { epoch, values, copies }) = held
        && shared.complete_at.load(Ordering::Relaxed) == epoch.0
    {
        return values.div_ceil(copies);
    }
    let (mut keys, mut copies) = (0, 0..=0);
    each_key(shared, |_, holders| {
        let holders = holders.len() as u64;
        copies = if keys == 0 { holders..=holders } else { holders.min(*copies.start())..=holders.max(*copies.end()) };
        keys += 1;
    });
    // Where a value is left that is no longer the newest of its key, the servers hold more than that.
    let complete = |held: &ValueTotals| copies == (held.copies..=held.copies) && held.values == keys * held.copies;
    if let Some(held) = held.filter(complete)
        && ValueTotals::of(shared) == Some(held)
    {
        shared.complete_at.store(held.epoch.0, Ordering::Relaxed);
    }
    keys
}

/// What all servers hold together.
#[derive(Clone, Copy, PartialEq)]
struct ValueTotals {
    epoch: Epoch,
    values: u64,
    /// How many of them each key should have.
    copies: u64,
}

impl ValueTotals {
    /// `None` while a write may miss a server that should have it, and while keys may expire.
    fn of(shared: &StoreInner) -> Option<ValueTotals> {
        let (topology, nodes) = (shared.inline.topology(), shared.inline.nodes());
        let (epoch, servers) = (topology.epoch(), topology.record().members.len());
        if topology.stage().is_some() || nodes.faults().is_some() || nodes.iter().count() != servers {
            return None;
        }
        let values = nodes.iter().map(|replica| {
            let (store, stats) = (replica.store(), replica.store().stats());
            let is_steady = store.epoch() == epoch && store.failure().is_none();
            (is_steady && stats.databases.iter().all(|(_, count)| count.expiring == 0)).then_some(stats.keys)
        });
        let copies = servers.min(usize::from(shared.options.copies)).max(1) as u64;
        Some(ValueTotals { epoch, values: values.sum::<Option<u64>>()?, copies })
    }
}

/// Shows `see` each key with a value a client may see now: its token and the nodes that hold a value of it. In no order,
/// which is much faster than a [`MergedScan`]. Two keys of one token, a hash of 64 bits, are taken for one.
pub(super) fn each_key(shared: &StoreInner, mut see: impl FnMut(Token, &[NodeId])) {
    let now = shared.inline.clock().now();
    // By token: the newest version's version and whether it is visible, and who holds a value.
    // The top bits are those of the slice: 32 places on, the map asks for others.
    let mut keys = HashMap::<Token, ((Version, bool), NodeList), ByToken<32>>::default();
    // As many tokens at a time as a shard of a server's table has: they fit into the processor's caches.
    for top in 0..=u8::MAX {
        let first = u64::from(top) << 56;
        let slice = TokenRange { first: Token(first), last: Token(first | u64::MAX >> 8) };
        // In one epoch: a key that moves could be missing at its new owner before, and at its old owner after.
        loop {
            let (epoch, cleared_before) = {
                let topology = shared.inline.topology();
                (topology.epoch(), topology.record().cleared_before)
            };
            keys.clear();
            for replica in shared.inline.nodes().up() {
                replica.store().visit(slice, now, |key, stamp, visible| {
                    // A server may not have heard yet that it was cleared.
                    let visible = visible && stamp > cleared_before;
                    let version = (stamp, visible);
                    let (newest, holders) = keys.entry(key.token()).or_insert((version, NodeList::NONE));
                    *newest = version.max(*newest);
                    if visible {
                        holders.push(replica.id());
                    }
                });
            }
            if shared.inline.topology().epoch() == epoch {
                break;
            }
        }
        #[expect(clippy::iter_over_hash_type, reason = "keys are shown in no order")]
        for (token, ((_, visible), holders)) in &keys {
            if *visible {
                see(*token, holders.as_slice());
            }
        }
    }
}

/// All keys of the nodes that are up, in (token, key) order, each once: the newest of its versions says whether it has a
/// value. The ring may change meanwhile.
pub(super) struct MergedScan<'a> {
    shared: &'a StoreInner,
    range: TokenRange,
    /// Keys taken from a node at once.
    size: usize,
    now: Time,
    /// The last key given.
    last: Option<Key>,
    /// The topology's, before the first of the pages at hand was taken.
    epoch: Epoch,
    nodes: Vec<ReplicaScan>,
}

/// One key on all nodes.
pub(super) struct ScannedKey {
    /// Its newest version.
    pub(super) newest: KeyListing,
    /// The nodes that hold a value of it.
    #[cfg_attr(not(feature = "cli"), expect(dead_code, reason = "only the program asks"))]
    pub(super) holders: Vec<NodeId>,
}

impl<'a> MergedScan<'a> {
    pub(super) fn of_all(shared: &'a StoreInner) -> MergedScan<'a> {
        MergedScan::new(shared, TokenRange::ALL, None, PAGE)
    }

    /// The keys in `range` behind `last`. About `wanted` will be taken.
    pub(super) fn new(shared: &'a StoreInner, range: TokenRange, last: Option<Key>, wanted: usize) -> MergedScan<'a> {
        let (size, now) = (wanted.clamp(1, PAGE), shared.inline.clock().now());
        let mut walk = MergedScan { shared, range, size, now, last, epoch: Epoch(0), nodes: Vec::new() };
        walk.restart();
        walk
    }

    /// Goes on behind the last key given, with new pages.
    fn restart(&mut self) {
        self.epoch = self.shared.inline.topology().epoch();
        let pages =
            |replica| ReplicaScan::new(self.shared, replica, self.range, self.last.clone(), self.size, self.now);
        self.nodes = self.shared.inline.nodes().up().map(pages).collect();
    }

    /// Sees to it that each node's next key is at hand, in pages of one epoch: a key that moves could be missing in an
    /// older page of its new owner and in a newer one of its old owner.
    fn fill(&mut self) {
        while self.nodes.iter_mut().map(ReplicaScan::fill).max() == Some(true)
            && self.shared.inline.topology().epoch() != self.epoch
        {
            self.restart();
        }
    }
}

impl Iterator for MergedScan<'_> {
    type Item = ScannedKey;

    fn next(&mut self) -> Option<ScannedKey> {
        self.fill();
        let key = self.nodes.iter().filter_map(|pages| pages.page.front()).map(|listed| &listed.key).min()?.clone();
        let mut newest: Option<KeyListing> = None;
        let mut holders = Vec::new();
        for pages in &mut self.nodes {
            let Some(listed) = pages.page.pop_front_if(|listed| listed.key == key) else { continue };
            if listed.visible {
                holders.push(pages.replica.id());
            }
            if newest.as_ref().is_none_or(|newest| newest.version < listed.version) {
                newest = Some(listed);
            }
        }
        self.last = Some(key);
        newest.map(|newest| ScannedKey { newest, holders })
    }
}

/// One node's keys, a page at a time: no lock is held between two of them. What was cleared is not visible, also where the
/// node has not heard of it yet.
struct ReplicaScan {
    replica: Arc<Replica>,
    range: TokenRange,
    /// Keys taken at once.
    size: usize,
    now: Time,
    cleared_before: Version,
    page: VecDeque<KeyListing>,
    last: Option<Key>,
    more: bool,
}

impl ReplicaScan {
    /// The keys in `range` behind `last`.
    fn new(
        shared: &StoreInner,
        replica: &Arc<Replica>,
        range: TokenRange,
        last: Option<Key>,
        size: usize,
        now: Time,
    ) -> ReplicaScan {
        let cleared_before = shared.inline.topology().record().cleared_before;
        let replica = Arc::clone(replica);
        ReplicaScan { replica, range, size, now, cleared_before, page: VecDeque::new(), last, more: true }
    }

    /// Takes the next page if there is one and it is needed. True if it was taken.
    fn fill(&mut self) -> bool {
        let is_due = self.page.is_empty() && self.more;
        if is_due {
            let (mut page, more) = self.replica.store().list(&[self.range], self.last.as_ref(), self.size, self.now);
            page.iter_mut().for_each(|listed| listed.visible &= listed.version > self.cleared_before);
            self.last = page.last().map(|listed| listed.key.clone()).or(self.last.take());
            (self.page, self.more) = (page.into(), more);
        }
        is_due
    }
}

impl Iterator for ReplicaScan {
    type Item = KeyListing;

    fn next(&mut self) -> Option<KeyListing> {
        self.fill();
        self.page.pop_front()
    }
}

/// The most keys taken from a table under its locks at once.
pub(super) const PAGE: usize = 1_000;

#[cfg(test)]
mod tests;
