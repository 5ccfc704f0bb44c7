//! Many keys in one call: the requests share the commits of the logs they touch.

use std::collections::BTreeSet;
use std::time::Duration;

use super::inner::StoreInner;
use super::lifetime::time;
use super::{Error, KeyValueStore};
use crate::error::Error as ClusterError;
use crate::types::{Entry, Key, Time, Value};

impl KeyValueStore {
    /// Writes all pairs, in order: of two pairs with one key the later wins. Faster than as many calls of
    /// [`set`](KeyValueStore::set), because each server's log is written once for up to 256 pairs.
    ///
    /// # Errors
    /// As [`set`](KeyValueStore::set). A key or value outside the limits is found before anything is written. After
    /// another error the pairs before the failing one are written, the rest may be.
    ///
    /// ```
    /// # let store = kvsim::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// store.set_many([("apple", "red"), ("pear", "green")])?;
    /// assert_eq!(store.len(), 2);
    /// # Ok::<(), kvsim::Error>(())
    /// ```
    pub fn set_many<K, V>(&self, pairs: impl IntoIterator<Item = (K, V)>) -> Result<(), Error>
    where
        K: AsRef<[u8]>,
        V: AsRef<[u8]>,
    {
        self.write_many(pairs, None)
    }

    /// As [`KeyValueStore::set_many`], each pair visible for `ttl` only.
    ///
    /// # Errors
    /// As [`KeyValueStore::set_many`].
    ///
    /// ```
    /// # use std::time::Duration;
    /// # let store = kvsim::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// store.set_many_with_ttl([("session:1", "ann"), ("session:2", "bob")], Duration::from_secs(1_800))?;
    /// assert!(store.ttl("session:2")?.flatten().is_some());
    /// # Ok::<(), kvsim::Error>(())
    /// ```
    pub fn set_many_with_ttl<K, V>(&self, pairs: impl IntoIterator<Item = (K, V)>, ttl: Duration) -> Result<(), Error>
    where
        K: AsRef<[u8]>,
        V: AsRef<[u8]>,
    {
        self.write_many(pairs, Some(time(ttl)))
    }

    fn write_many<K, V>(&self, pairs: impl IntoIterator<Item = (K, V)>, ttl: Option<Time>) -> Result<(), Error>
    where
        K: AsRef<[u8]>,
        V: AsRef<[u8]>,
    {
        let shared = self.try_shared()?;
        let pairs = pairs.into_iter();
        let checked = pairs.map(|(key, value)| Ok((Key::new(key.as_ref())?, shared.check_value(value.as_ref())?)));
        let pairs: Vec<(Key, Value)> = checked.collect::<Result<_, Error>>()?;
        for chunk in pairs.chunks(FLIGHTS) {
            let _shared = shared.stripes.share_all(chunk.iter().map(|(key, _)| key.token()));
            let entry = |value: &Value| shared.entry(Some(value.clone()), ttl);
            shared.put_all(chunk.iter().map(|(key, value)| (key.clone(), entry(value))))?;
        }
        Ok(())
    }

    /// Deletes all keys and returns how many of them were there; a key given twice counts once. Faster than as many
    /// calls of [`KeyValueStore::remove`].
    ///
    /// # Errors
    /// As [`KeyValueStore::remove`]. A key outside the limits is found before anything is deleted. After another error
    /// each key may be gone or not; the same call deletes the rest.
    ///
    /// ```
    /// # let store = kvsim::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// store.set_many([("apple", "red"), ("pear", "green")])?;
    /// assert_eq!(store.remove_many(["apple", "pear", "plum"])?, 2);
    /// assert!(store.is_empty());
    /// # Ok::<(), kvsim::Error>(())
    /// ```
    pub fn remove_many<K: AsRef<[u8]>>(&self, keys: impl IntoIterator<Item = K>) -> Result<usize, Error> {
        let shared = self.try_shared()?;
        let keys = keys.into_iter().map(|key| Ok(Key::new(key.as_ref())?)).collect::<Result<BTreeSet<_>, Error>>()?;
        let keys = Vec::from_iter(keys);
        let mut removed = 0;
        for chunk in keys.chunks(FLIGHTS) {
            let _alone = shared.stripes.own_each(chunk.iter().map(Key::token));
            let existed: Vec<bool> = shared.get_all(chunk)?.iter().map(Option::is_some).collect();
            let tombstones = chunk.iter().zip(&existed);
            shared.put_all(tombstones.filter_map(|(key, existed)| Some((key.clone(), shared.removal(*existed)?))))?;
            removed += existed.into_iter().filter(|existed| *existed).count();
        }
        Ok(removed)
    }

    /// The values of all keys, in the order asked; `None` where a key has none.
    ///
    /// # Errors
    /// As [`get`](KeyValueStore::get).
    ///
    /// ```
    /// # let store = kvsim::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// store.set("apple", "red")?;
    /// assert_eq!(store.get_many(["pear", "apple"])?, [None, Some(b"red".to_vec())]);
    /// # Ok::<(), kvsim::Error>(())
    /// ```
    pub fn get_many<K: AsRef<[u8]>>(&self, keys: impl IntoIterator<Item = K>) -> Result<Vec<Option<Vec<u8>>>, Error> {
        let shared = self.try_shared()?;
        let keys = keys.into_iter().map(|key| Ok(Key::new(key.as_ref())?)).collect::<Result<Vec<_>, Error>>()?;
        let mut values = Vec::with_capacity(keys.len());
        for chunk in keys.chunks(FLIGHTS) {
            let entries = shared.get_all(chunk)?.into_iter();
            values.extend(entries.map(|entry| entry.and_then(|entry| entry.value).map(|value| value.to_vec())));
        }
        Ok(values)
    }
}

impl StoreInner {
    /// Writes at once, for whoever has the keys' stripes. An error is that of the first write that failed; all were tried,
    /// or none.
    fn put_all(&self, writes: impl Iterator<Item = (Key, Entry)>) -> Result<(), ClusterError> {
        let starts = writes.map(|(key, entry)| self.start_put(key, entry));
        let mut flights = starts.collect::<Result<Vec<_>, ClusterError>>()?;
        self.inline.run(&mut flights);
        flights.iter_mut().try_for_each(|flight| self.written(flight))
    }

    /// The newest versions of keys, read at once, where a client may see their values now.
    fn get_all(&self, keys: &[Key]) -> Result<Vec<Option<Entry>>, ClusterError> {
        let starts = keys.iter().map(|key| self.start_get(key.clone()));
        let mut flights = starts.collect::<Result<Vec<_>, ClusterError>>()?;
        self.inline.run(&mut flights);
        flights.iter_mut().map(|flight| self.read(flight)).collect()
    }
}

/// Flights in one round: enough to make a log's write dear beside its share of it, few enough to hold their stripes
/// and buffers for a short time.
const FLIGHTS: usize = 256;
