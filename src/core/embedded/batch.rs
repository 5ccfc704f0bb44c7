//! Batch operations, which share one WAL commit per server among many keys.
//!
//! A batch runs in chunks of [`CHUNK`] keys. Before it writes a chunk, it waits for transactions
//! and updates that have [reserved](super::reservations) one of the keys. Then it locks the keys'
//! [stripes](super::locks::LockStripes), which are the store's key locks. Reads do neither.
//!
//! Each method first calls [`KeyValueStore::enter`] with its own name. That returns the store's
//! state, or fails in a forked child and inside the closure of a transaction or update.

use std::collections::BTreeSet;

use super::{Error, KeyValueStore};
use crate::types::{CacheMode, Duration, Key, Value};

impl KeyValueStore {
    /// Writes all pairs in order, so the last value for a key wins. Faster than calling
    /// [`set`](KeyValueStore::set) for each pair, because each server writes its WAL once per 256
    /// pairs.
    ///
    /// # Errors
    /// As [`set`](KeyValueStore::set). Keys and values are validated before anything is written.
    /// After any other error, the pairs before the failing one are written, and the rest may or may
    /// not be.
    ///
    /// ```
    /// # let store = kvsim_core::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// store.set_many([("apple", "red"), ("pear", "green")])?;
    /// assert_eq!(store.len(), 2);
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn set_many<K, V>(&self, pairs: impl IntoIterator<Item = (K, V)>) -> Result<(), Error>
    where
        K: AsRef<[u8]>,
        V: AsRef<[u8]>,
    {
        self.write_many("set_many", pairs.into_iter(), None)
    }

    /// Like [`KeyValueStore::set_many`], but each pair expires after `ttl`.
    ///
    /// # Errors
    /// As [`KeyValueStore::set_many`].
    ///
    /// ```
    /// # use std::time::Duration;
    /// # let store = kvsim_core::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// let sessions = [("session:1", "ann"), ("session:2", "bob")];
    /// store.set_many_with_ttl(sessions, Duration::from_secs(1_800))?;
    /// assert!(store.ttl("session:2")?.flatten().is_some());
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn set_many_with_ttl<K, V>(
        &self,
        pairs: impl IntoIterator<Item = (K, V)>,
        ttl: std::time::Duration,
    ) -> Result<(), Error>
    where
        K: AsRef<[u8]>,
        V: AsRef<[u8]>,
    {
        self.write_many("set_many_with_ttl", pairs.into_iter(), Some(ttl.into()))
    }

    fn write_many(
        &self,
        method_name: &'static str,
        pairs: impl Iterator<Item = (impl AsRef<[u8]>, impl AsRef<[u8]>)>,
        ttl: Option<Duration>,
    ) -> Result<(), Error> {
        let inner = self.enter(method_name)?;
        // Drain the iterator first, because user code must not run while a stripe is locked.
        let mut writes: Vec<(Key, Value)> = Vec::new();
        for (key, value) in pairs {
            writes.push((Key::new(key.as_ref())?, inner.check_value(value.as_ref())?));
        }

        for chunk in writes.chunks(CHUNK) {
            let tokens = || chunk.iter().map(|(key, _)| key.token());
            inner.reservations.wait(tokens());
            // Plain writes may overlap, because their versions order them. The shared lock keeps
            // them out of a read-modify-write, and lets a repair or a removal wait for them.
            let _stripes = inner.stripes.lock_each_shared(tokens());
            let puts = chunk
                .iter()
                .map(|(key, value)| (key.clone(), inner.entry(Some(value.clone()), ttl)));
            inner.put_all(puts)?;
        }
        Ok(())
    }

    /// Deletes the given keys and returns how many existed; duplicates count once. Faster than
    /// calling [`KeyValueStore::remove`] for each key.
    ///
    /// # Errors
    /// As [`KeyValueStore::remove`]. Keys are validated before anything is deleted. After any other
    /// error, some keys may remain; repeat the call to delete them.
    ///
    /// ```
    /// # let store = kvsim_core::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// store.set_many([("apple", "red"), ("pear", "green")])?;
    /// assert_eq!(store.remove_many(["apple", "pear", "plum"])?, 2);
    /// assert!(store.is_empty());
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn remove_many<K: AsRef<[u8]>>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<usize, Error> {
        let inner = self.enter("remove_many")?;
        // The set drops repeated keys, which would be counted twice.
        let keys = keys
            .into_iter()
            .map(|key| Key::new(key.as_ref()))
            .collect::<Result<BTreeSet<_>, _>>()?;
        let keys: Vec<Key> = keys.into_iter().collect();

        let mut removed = 0;
        for chunk in keys.chunks(CHUNK) {
            inner.reservations.wait(chunk.iter().map(Key::token));
            // No other write may come between the read and the delete, or the count would be wrong.
            let _stripes = inner.stripes.lock_each_exclusive(chunk.iter().map(Key::token));

            let old_entries = inner.get_all(chunk, CacheMode::Peek)?;

            // A key needs no tombstone if the read has proved it absent.
            let puts = chunk.iter().zip(&old_entries).filter_map(|(key, old)| {
                let tombstone = inner.tombstone_if_needed(old.is_some())?;
                Some((key.clone(), tombstone))
            });
            inner.put_all(puts)?;
            removed += old_entries.iter().filter(|entry| entry.is_some()).count();
        }
        Ok(removed)
    }

    /// Returns the values of all keys, in the order given; `None` for a key that has none.
    ///
    /// # Errors
    /// As [`get`](KeyValueStore::get).
    ///
    /// ```
    /// # let store = kvsim_core::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// store.set("apple", "red")?;
    /// assert_eq!(store.get_many(["pear", "apple"])?, [None, Some(b"red".to_vec())]);
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn get_many<K: AsRef<[u8]>>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Option<Vec<u8>>>, Error> {
        let inner = self.enter("get_many")?;
        let keys =
            keys.into_iter().map(|key| Key::new(key.as_ref())).collect::<Result<Vec<_>, _>>()?;

        let mut values = Vec::new();
        for chunk in keys.chunks(CHUNK) {
            for found in inner.get_all(chunk, CacheMode::Fill)? {
                let value = found.and_then(|entry| entry.value);
                values.push(value.map(|value| value.to_vec()));
            }
        }
        Ok(values)
    }
}

/// Keys per chunk: enough to amortize a WAL write, few enough to hold stripes and buffers
/// only briefly.
const CHUNK: usize = 256;
