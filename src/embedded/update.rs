//! Updates of one key: it is read and written, and no other write of the key comes between.

use super::inner::StoreInner;
use super::{Error, KeyValueStore, locks};
use crate::error::Error as ClusterError;
use crate::types::{Entry, Key, parse_integer};

impl KeyValueStore {
    /// Deletes `key`. True if it was there: of several threads that remove it at once, one is told so.
    ///
    /// # Errors
    /// As [`KeyValueStore::get`] and [`KeyValueStore::set`]. After E202 the key may be gone or not.
    ///
    /// ```
    /// # let store = kvsim::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// store.set("apple", "red")?;
    /// assert!(store.remove("apple")?);
    /// assert!(!store.remove("apple")?);
    /// # Ok::<(), kvsim::Error>(())
    /// ```
    pub fn remove(&self, key: impl AsRef<[u8]>) -> Result<bool, Error> {
        let shared = self.try_shared()?;
        shared.update(key.as_ref(), |old| Ok((shared.removal(old.is_some()), old.is_some())))
    }

    /// Writes `value` under `key` if the key has no value. True if it was written: of several threads that set it at once,
    /// one is told so.
    ///
    /// # Errors
    /// As [`KeyValueStore::get`] and [`KeyValueStore::set`]. After E202 some server may have the value.
    ///
    /// ```
    /// # let store = kvsim::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// assert!(store.set_if_absent("lock", "ann")?);
    /// assert!(!store.set_if_absent("lock", "bob")?);
    /// assert_eq!(store.get("lock")?.as_deref(), Some(&b"ann"[..]));
    /// # Ok::<(), kvsim::Error>(())
    /// ```
    pub fn set_if_absent(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<bool, Error> {
        let shared = self.try_shared()?;
        let value = shared.check_value(value.as_ref())?;
        shared.update(key.as_ref(), |old| Ok((old.is_none().then(|| shared.entry(Some(value), None)), old.is_none())))
    }

    /// Writes `new` under `key` if its value is `expected`. True if it was. `None` means no value: expected, the key must be
    /// absent; as the new value, the key is removed.
    ///
    /// The new value has no lifetime, as after [`KeyValueStore::set`].
    ///
    /// # Errors
    /// As [`KeyValueStore::get`] and [`KeyValueStore::set`]. After E202 some server may have the new value.
    ///
    /// ```
    /// # let store = kvsim::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// assert!(store.compare_and_set("apple", None, Some(b"red"))?);
    /// assert!(!store.compare_and_set("apple", Some(b"green"), Some(b"brown"))?);
    /// assert!(store.compare_and_set("apple", Some(b"red"), None)?);
    /// assert!(!store.exists("apple")?);
    /// # Ok::<(), kvsim::Error>(())
    /// ```
    pub fn compare_and_set(
        &self,
        key: impl AsRef<[u8]>,
        expected: Option<&[u8]>,
        new: Option<&[u8]>,
    ) -> Result<bool, Error> {
        let shared = self.try_shared()?;
        let new = new.map(|value| shared.check_value(value)).transpose()?;
        shared.update(key.as_ref(), |old| {
            if old.and_then(|old| old.value.as_deref()) != expected {
                return Ok((None, false));
            }
            let next = new.map_or_else(|| shared.removal(old.is_some()), |new| Some(shared.entry(Some(new), None)));
            Ok((next, true))
        })
    }

    /// Replaces the value of `key` by what `change` makes of it, and returns the new value. `None` means no value: `change`
    /// gets it where the key is absent, and returns it to remove the key.
    ///
    /// A lifetime stays as it is. `change` is called once, or not at all after an error. Other writes of the key wait
    /// for it, so it should be quick; if it panics the key is unchanged.
    ///
    /// # Panics
    /// If `change` writes to a store, or changes its servers: it would wait for itself. It may read.
    ///
    /// # Errors
    /// As [`KeyValueStore::get`] and [`KeyValueStore::set`]. After E202 some server may have the new value.
    ///
    /// ```
    /// # let store = kvsim::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// let append = |old: Option<&[u8]>| Some([old.unwrap_or_default(), b"x"].concat());
    /// store.update("log", append)?;
    /// assert_eq!(store.update("log", append)?, Some(b"xx".to_vec()));
    /// assert_eq!(store.update("log", |_| None)?, None);
    /// assert!(!store.exists("log")?);
    /// # Ok::<(), kvsim::Error>(())
    /// ```
    pub fn update(
        &self,
        key: impl AsRef<[u8]>,
        change: impl FnOnce(Option<&[u8]>) -> Option<Vec<u8>>,
    ) -> Result<Option<Vec<u8>>, Error> {
        let shared = self.try_shared()?;
        shared.update(key.as_ref(), |old| {
            let new = locks::without_writes(|| change(old.and_then(|old| old.value.as_deref())));
            let next = match &new {
                Some(value) => Some(shared.successor(old, value)?),
                None => shared.removal(old.is_some()),
            };
            Ok((next, new))
        })
    }

    /// Adds `by` to the number under `key`, and returns the sum. An absent key counts as 0. The value is decimal text, as
    /// for the Redis command `INCRBY`; a lifetime stays as it is.
    ///
    /// # Errors
    /// E137: the value is not a whole number of 64 bits, or the sum would not be; nothing was changed. Others as for
    /// [`KeyValueStore::get`] and [`KeyValueStore::set`]. After E202 the number may be increased or not.
    ///
    /// ```
    /// # let store = kvsim::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// assert_eq!(store.increment("visits", 1)?, 1);
    /// assert_eq!(store.increment("visits", 10)?, 11);
    /// assert_eq!(store.increment("visits", 0)?, 11); // reads it
    /// assert_eq!(store.get("visits")?.as_deref(), Some(&b"11"[..]));
    /// # Ok::<(), kvsim::Error>(())
    /// ```
    pub fn increment(&self, key: impl AsRef<[u8]>, by: i64) -> Result<i64, Error> {
        let (shared, key) = (self.try_shared()?, key.as_ref());
        shared.update(key, |old| {
            let name = || key.escape_ascii().to_string();
            let number = match old.and_then(|old| old.value.as_deref()) {
                Some(text) => parse_integer(text).ok_or_else(|| ClusterError::NotANumber { key: name() })?,
                None => 0,
            };
            let sum = number.checked_add(by).ok_or_else(|| ClusterError::Overflow { key: name(), number, by })?;
            Ok((Some(shared.successor(old, sum.to_string().as_bytes())?), sum))
        })
    }
}

impl StoreInner {
    /// Reads a key and writes what `change` makes of it, unless that is nothing. No other write of the key comes between.
    pub(super) fn update<T>(
        &self,
        key: &[u8],
        change: impl FnOnce(Option<&Entry>) -> Result<(Option<Entry>, T), Error>,
    ) -> Result<T, Error> {
        let key = Key::new(key)?;
        let _alone = self.stripes.own(key.token());
        let (next, result) = change(self.get(key.clone())?.as_ref())?;
        next.map_or(Ok(()), |next| self.put(key, next))?;
        Ok(result)
    }

    /// The tombstone of a key. `None` where no server can have a value.
    pub(super) fn removal(&self, existed: bool) -> Option<Entry> {
        // A weaker read may have missed the value that is to go.
        (existed || !self.reads_see_writes()).then(|| self.entry(None, None))
    }

    /// A new value that goes when the old one was to go.
    fn successor(&self, old: Option<&Entry>, value: &[u8]) -> Result<Entry, Error> {
        let entry = self.entry(Some(self.check_value(value)?), None);
        Ok(Entry { expires: old.and_then(|old| old.expires), ..entry })
    }
}
