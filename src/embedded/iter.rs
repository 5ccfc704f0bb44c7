//! All keys with their values, one after the other.

use std::vec;

use super::listing::PAGE;
use super::{Error, KeyValueStore};
use crate::storage::store::KeyListing;
use crate::types::Key;

/// Iterates over keys and their values. Made by [`KeyValueStore::iter`] and [`KeyValueStore::scan_prefix`].
///
/// It is a clone of the store: it can go to another thread, and the store stays open until it is dropped.
#[derive(Debug)]
pub struct Iter {
    store: KeyValueStore,
    prefix: Vec<u8>,
    page: vec::IntoIter<KeyListing>,
    /// The last key of that page.
    last: Option<Key>,
    /// Whether others follow it.
    more: bool,
}

impl KeyValueStore {
    /// All keys with their values, in the order of the ring: that of the keys' hashes.
    ///
    /// Other threads may write, and add and remove servers, meanwhile. A key that is there all the time is given exactly
    /// once, one that comes or goes once or not at all. Each value is read when its key is given. The iterator holds at
    /// most 1,000 keys in memory.
    ///
    /// # Errors
    /// An item is an error where a value cannot be read, as by [`KeyValueStore::get`]. The next item is that of another key.
    ///
    /// ```
    /// # let store = kvsim::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// store.set_many([("apple", "red"), ("pear", "green")])?;
    /// let mut pairs = store.iter().collect::<Result<Vec<_>, _>>()?;
    /// pairs.sort();
    /// assert_eq!(pairs, [(b"apple".to_vec(), b"red".to_vec()), (b"pear".to_vec(), b"green".to_vec())]);
    /// # Ok::<(), kvsim::Error>(())
    /// ```
    pub fn iter(&self) -> Iter {
        self.scan_prefix("")
    }

    /// As [`KeyValueStore::iter`], only keys that begin with `prefix`. O(all keys), because the ring scatters them; the
    /// values of others are not read.
    ///
    /// ```
    /// # let store = kvsim::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// store.set_many([("user:1", "ann"), ("user:2", "bob"), ("visits", "7")])?;
    /// assert_eq!(store.scan_prefix("user:").count(), 2);
    /// # Ok::<(), kvsim::Error>(())
    /// ```
    pub fn scan_prefix(&self, prefix: impl AsRef<[u8]>) -> Iter {
        let prefix = prefix.as_ref().to_vec();
        Iter { store: self.clone(), prefix, page: Vec::new().into_iter(), last: None, more: true }
    }
}

impl Iterator for Iter {
    type Item = Result<(Vec<u8>, Vec<u8>), Error>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let Some(KeyListing { key, visible, .. }) = self.page.next() else {
                if !self.more {
                    return None;
                }
                if let Err(error) = self.store.try_shared() {
                    self.more = false;
                    return Some(Err(error.into()));
                }
                let (page, more) = self.store.list(self.last.as_ref(), PAGE);
                self.last = page.last().map(|listed| listed.key.clone());
                (self.page, self.more) = (page.into_iter(), more);
                continue;
            };
            if !visible || !key.bytes().starts_with(&self.prefix) {
                continue;
            }
            // A key that has gone since the page was taken is left out.
            if let Some(value) = self.store.get(key.bytes()).transpose() {
                return Some(value.map(|value| (key.bytes().to_vec(), value)));
            }
        }
    }
}
