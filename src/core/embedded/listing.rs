//! Counts, lists and iterates over the keys of all servers.
//!
//! Each key is on several servers, and its newest version decides whether it is *visible*: whether
//! it has a value that is not deleted, expired or cleared. A *clear* deletes all versions up to the
//! topology's `cleared_before`.

use std::collections::HashMap;
use std::vec;

use super::inner::StoreInner;
use super::{Error, KeyValueStore};
use crate::error::Error as ClusterError;
use crate::node::{MergedScan, Replica, list_page};
use crate::protocol::operation::NodeList;
use crate::ring::topology::Topology;
use crate::storage::store::KeyListing;
use crate::types::sync::Arc;
use crate::types::sync::atomic::Ordering;
use crate::types::{
    ByToken, CacheMode, Entry, Epoch, Key, NodeId, Time, Token, TokenRange, Version,
};

/// An iterator over keys and their values, made by [`KeyValueStore::iter`] or
/// [`KeyValueStore::scan_prefix`].
///
/// It holds a clone of the store: it can be sent to another thread, and keeps the store open.
///
/// ```
/// # let store = kvsim_core::KeyValueStore::new();
/// # store.add_server("node1")?;
/// store.set("user:1", "ann")?;
/// for pair in store.scan_prefix("user:") {
///     let (key, value) = pair?;
///     assert_eq!((key, value), (b"user:1".to_vec(), b"ann".to_vec()));
/// }
/// # Ok::<(), kvsim_core::Error>(())
/// ```
#[derive(Debug)]
pub struct Iter {
    store: KeyValueStore,
    prefix: Vec<u8>,
    page: vec::IntoIter<KeyListing>,
    /// The last key of `page`.
    last: Option<Key>,
    /// True if another page follows.
    more: bool,
    /// True if the last call of `next` found that the store may not be used, as inside a
    /// transaction or update closure.
    is_refused: bool,
}

impl KeyValueStore {
    /// Returns an iterator over all keys and their values, in the order of the keys' hashes.
    ///
    /// Other threads may write and change the servers during the iteration. A key that exists
    /// throughout is yielded exactly once; one that is added or removed is yielded at most once.
    /// Values are read lazily, and the iterator holds at most 1,000 keys in memory.
    ///
    /// # Errors
    /// Yields an error if a value cannot be read, as for [`KeyValueStore::get`], then continues
    /// with the next key. Inside a [transaction](KeyValueStore::transaction) or update closure, the
    /// only item is an error.
    ///
    /// ```
    /// # let store = kvsim_core::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// store.set_many([("apple", "red"), ("pear", "green")])?;
    /// let mut pairs = store.iter().collect::<Result<Vec<_>, _>>()?;
    /// pairs.sort();
    /// assert_eq!(
    ///     pairs,
    ///     [(b"apple".to_vec(), b"red".to_vec()), (b"pear".to_vec(), b"green".to_vec())]
    /// );
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn iter(&self) -> Iter {
        self.scan("iter", Vec::new())
    }

    /// Like [`KeyValueStore::iter`], but only for keys that begin with `prefix`. Takes O(all keys),
    /// because the ring scatters them. The values of other keys are not read.
    ///
    /// ```
    /// # let store = kvsim_core::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// store.set_many([("user:1", "ann"), ("user:2", "bob"), ("visits", "7")])?;
    /// assert_eq!(store.scan_prefix("user:").count(), 2);
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn scan_prefix(&self, prefix: impl AsRef<[u8]>) -> Iter {
        self.scan("scan_prefix", prefix.as_ref().to_vec())
    }

    fn scan(&self, call: &'static str, prefix: Vec<u8>) -> Iter {
        // Inside a transaction or update closure, `enter` makes that transaction or update fail,
        // even if the iterator is never used. The error can be dropped, because `next` reports it.
        let _ = self.enter(call);
        Iter {
            store: self.clone(),
            prefix,
            page: Vec::new().into_iter(),
            last: None,
            more: true,
            is_refused: false,
        }
    }

    /// Returns the number of keys that have a value. Concurrent writes may or may not be counted.
    ///
    /// Usually takes microseconds. Scans all keys on the first call, after a topology change, and
    /// while any key has a TTL, a server has failed or replicas differ.
    ///
    /// It makes an enclosing [transaction](KeyValueStore::transaction) or update fail, because a
    /// commit cannot validate a count.
    ///
    /// ```
    /// # let store = kvsim_core::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// store.set("apple", "red")?;
    /// store.set("apple", "green")?;
    /// assert_eq!(store.len(), 1);
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn len(&self) -> usize {
        usize::try_from(count(self.enter_infallible("len"))).unwrap_or(usize::MAX)
    }

    /// Returns true if no key has a value. Takes O(deleted keys before the first live one).
    ///
    /// Like [`KeyValueStore::len`], it makes an enclosing transaction or update fail.
    ///
    /// ```
    /// # let store = kvsim_core::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// assert!(store.is_empty());
    /// store.set("apple", "red")?;
    /// assert!(!store.is_empty());
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn is_empty(&self) -> bool {
        StoreScan::new(self.enter_infallible("is_empty"), None, PAGE).all(|newest| !newest.visible)
    }

    /// Returns the keys that a server holds, as primary or not, in byte order. Takes O(keys).
    ///
    /// # Errors
    /// E133: there is no server of that name.
    ///
    /// ```
    /// # let store = kvsim_core::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// store.set_many([("pear", "green"), ("apple", "red")])?;
    /// assert_eq!(store.keys_for_server("node1")?, [b"apple".to_vec(), b"pear".to_vec()]);
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn keys_for_server(&self, name: &str) -> Result<Vec<Vec<u8>>, Error> {
        let inner = self.enter("keys_for_server")?;
        let topology = inner.driver.topology();
        let member = topology.find(name).filter(|member| *member.name == *name);
        let nodes = inner.driver.nodes();
        let Some(replica) = member.and_then(|member| nodes.get(member.id)) else {
            return Err(ClusterError::UnknownNode {
                label: name.to_owned(),
                known: self.servers(),
            }
            .into());
        };

        let mut keys: Vec<Vec<u8>> = Vec::new();
        replica.store().visit(TokenRange::ALL, inner.now(), |key, version, visible| {
            // The server may not have heard of a clear yet.
            if visible && version > topology.record().cleared_before {
                keys.push(key.bytes().to_vec());
            }
        });
        keys.sort_unstable();
        Ok(keys)
    }

    /// Returns at most `limit` keys after `after`, in (token, key) order, with their newest
    /// versions; and true if more follow.
    pub(crate) fn list(&self, after: Option<&Key>, limit: usize) -> (Vec<KeyListing>, bool) {
        let mut scan = StoreScan::new(self.inner(), after.cloned(), limit.saturating_add(1));
        let page = scan.by_ref().take(limit).collect();
        let more = scan.next().is_some();
        (page, more)
    }
}

impl Iter {
    fn read_next_page(&mut self) {
        let (page, more) = self.store.list(self.last.as_ref(), PAGE);
        self.last = page.last().map(|listing| listing.key.clone());
        self.page = page.into_iter();
        self.more = more;
    }
}

impl Iterator for Iter {
    type Item = Result<(Vec<u8>, Vec<u8>), Error>;

    fn next(&mut self) -> Option<Self::Item> {
        // `enter` fails inside a transaction or update closure. Yield that error only once, or a
        // loop that skips errors would never end. No key is consumed, so the iterator can continue
        // once the closure has returned.
        if let Err(error) = self.store.enter("iter") {
            if self.is_refused {
                return None;
            }
            self.is_refused = true;
            return Some(Err(error));
        }
        self.is_refused = false;

        loop {
            let Some(KeyListing { key, visible, .. }) = self.page.next() else {
                if !self.more {
                    return None;
                }
                self.read_next_page();
                continue;
            };

            if !visible || !key.bytes().starts_with(&self.prefix) {
                continue;
            }
            // A key that was removed after the page was read is skipped.
            match self.store.inner().get(key.clone(), CacheMode::Peek) {
                Ok(Some(Entry { value: Some(value), .. })) => {
                    return Some(Ok((key.bytes().to_vec(), value.to_vec())));
                }
                Ok(_) => {}
                Err(error) => return Some(Err(error.into())),
            }
        }
    }
}

/// Counts the keys with a visible value.
///
/// If every key is on all its replicas, the count is the number of values on all servers, divided
/// by the replicas per key. Only a full scan can show that this holds. Later counts then use the
/// division, until the ring changes, a server fails or a key gets a TTL.
pub fn count(inner: &StoreInner) -> u64 {
    // Use the servers' totals if this epoch is known to have every copy in place.
    let totals = ValueTotals::count(inner);
    if let Some(totals) = totals
        && inner.complete_at.load(Ordering::Relaxed) == totals.epoch.0
    {
        // A write in progress may have reached only some of its servers. Rounding up counts its
        // key.
        return totals.values.div_ceil(totals.replicas);
    }

    // Otherwise count the keys one by one.
    let mut keys = 0_u64;
    let mut has_all_copies = true;
    each_key(inner, |_, holders| {
        keys += 1;
        if totals.is_none_or(|totals| holders.len() as u64 != totals.replicas) {
            has_all_copies = false;
        }
    });

    // Allow the division in this epoch if it would have given the same count. It gives too much if
    // a server still has a value of a deleted key. Read the totals again, in case a write or a ring
    // change raced with the scan.
    if let Some(totals) = totals
        && has_all_copies
        && keys > 0
        && totals.values == keys * totals.replicas
        && ValueTotals::count(inner) == Some(totals)
    {
        inner.complete_at.store(totals.epoch.0, Ordering::Relaxed);
    }
    keys
}

/// The number of values on all servers together.
#[derive(Clone, Copy, PartialEq)]
struct ValueTotals {
    epoch: Epoch,
    values: u64,
    /// The number of replicas that each key should have.
    replicas: u64,
}

impl ValueTotals {
    /// Adds up the servers' counters. Returns `None` if they cannot give the number of keys: during
    /// a ring change or a failure, when a write may miss a server, or while keys may expire.
    fn count(inner: &StoreInner) -> Option<ValueTotals> {
        let topology = inner.driver.topology();
        let nodes = inner.driver.nodes();
        let epoch = topology.epoch();
        let servers = topology.record().members.len();
        if topology.stage().is_some() || nodes.iter().count() != servers {
            return None;
        }

        let mut values = 0;
        for replica in nodes.iter() {
            let store = replica.store();
            let stats = store.stats();
            let is_steady = store.epoch() == epoch && store.failure().is_none();
            if !is_steady || stats.expiring > 0 {
                return None;
            }
            values += stats.keys;
        }
        let replicas = servers.min(usize::from(inner.settings.replicas)).max(1) as u64;
        Some(ValueTotals { epoch, values, replicas })
    }
}

/// Calls `visit` with the token of each key that has a visible value, and the servers that hold a
/// value of it. The order is arbitrary, which is six times as fast as a [`StoreScan`]. Two keys
/// with the same 64-bit token count as one.
pub fn each_key(inner: &StoreInner, mut visit: impl FnMut(Token, &[NodeId])) {
    let now = inner.now();
    let mut keys = KeySummaries::default();

    // Split the ring into 256 slices by the top byte of the token. A slice covers one table shard,
    // which keeps the map small for the CPU cache.
    for top_byte in 0..=u8::MAX {
        let first = u64::from(top_byte) << 56;
        let slice = TokenRange { first: Token(first), last: Token(first | (u64::MAX >> 8)) };

        // Repeat until the slice is read within one epoch: a key that moves could be missed first
        // at its new owner, then at its old one.
        loop {
            let topology = inner.topology();
            keys.clear();
            for replica in inner.driver.nodes().iter() {
                summarize(replica, &topology, slice, now, &mut keys);
            }
            if inner.driver.topology().epoch() == topology.epoch() {
                break;
            }
        }

        for (token, summary) in keys.iter().filter(|(_, summary)| summary.visible) {
            visit(*token, summary.holders.as_slice());
        }
    }
}

/// Merges the entries that `replica` has in `slice` into `keys`.
fn summarize(
    replica: &Replica,
    topology: &Topology,
    slice: TokenRange,
    now: Time,
    keys: &mut KeySummaries,
) {
    replica.store().visit(slice, now, |key, version, visible| {
        // A server may not have heard of a clear yet.
        let visible = visible && version > topology.record().cleared_before;
        let first = KeySummary { version, visible, holders: NodeList::NONE };
        let summary = keys.entry(key.token()).or_insert(first);

        if (version, visible) > (summary.version, summary.visible) {
            summary.version = version;
            summary.visible = visible;
        }
        if visible {
            summary.holders.push(replica.id());
        }
    });
}

/// The keys of one slice. Their tokens share the top byte, so [`ByToken`] rotates them by 32 bits.
type KeySummaries = HashMap<Token, KeySummary, ByToken<32>>;

/// The state of one key on all servers together.
struct KeySummary {
    /// The newest version.
    version: Version,
    /// True if that version has a visible value.
    visible: bool,
    /// The servers that hold a value, of any version.
    holders: NodeList,
}

/// A [`MergedScan`] of all servers, which reads their pages itself. The ring may change meanwhile;
/// no lock is held between two pages.
struct StoreScan<'a> {
    inner: &'a StoreInner,
    page_size: usize,
    now: Time,
    /// The last key yielded.
    last: Option<Key>,
    /// The topology in force when the first of the current pages was read.
    topology: Arc<Topology>,
    /// The servers, in the order in which `merged` numbers them.
    replicas: Vec<Arc<Replica>>,
    merged: MergedScan,
}

impl<'a> StoreScan<'a> {
    /// Scans the keys after `last`. The caller expects to take about `wanted` of them.
    fn new(inner: &'a StoreInner, last: Option<Key>, wanted: usize) -> StoreScan<'a> {
        let page_size = wanted.clamp(1, PAGE);
        let now = inner.now();
        let topology = inner.topology();
        let replicas: Vec<Arc<Replica>> = inner.driver.nodes().iter().cloned().collect();
        let merged = MergedScan::new(replicas.len());
        StoreScan { inner, page_size, now, last, topology, replicas, merged }
    }

    /// Reads the next page of each server whose page is used up.
    fn fill(&mut self) {
        while let Some(replica) = self.merged.needs_page_of() {
            let store = self.replicas[replica].store();
            let (page, has_more) = list_page(
                store,
                &self.topology,
                TokenRange::ALL,
                self.last.as_ref(),
                self.page_size,
                self.now,
            );
            self.merged.add_page(page, has_more);

            // All pages must share one epoch: a key that moves could be missing from an older page
            // of its new owner, and from a newer page of its old owner.
            if self.inner.driver.topology().epoch() != self.topology.epoch() {
                let restarted = StoreScan::new(self.inner, self.last.take(), self.page_size);
                *self = StoreScan { now: self.now, ..restarted };
            }
        }
    }
}

impl Iterator for StoreScan<'_> {
    type Item = KeyListing;

    fn next(&mut self) -> Option<KeyListing> {
        self.fill();
        let newest = self.merged.next()?;
        self.last = Some(newest.key.clone());
        Some(newest)
    }
}

/// The maximum number of keys read from a table under its locks at once.
const PAGE: usize = 1_000;

#[cfg(test)]
mod tests;
