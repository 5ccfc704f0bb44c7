//! Atomic read-modify-write operations on one key.
//!
//! Each locks the key's *stripe* (a lock that several keys share), reads the key, and decides what
//! to write. Only `update` runs user code. It does so before it locks, and retries if the value has
//! changed in between. After several retries it [reserves](super::reservations) the key, which
//! makes other writers wait.

use std::time::Duration;

use super::closure::ClosureRun;
use super::inner::StoreInner;
use super::reservations::Retries;
use super::{Error, KeyValueStore};
use crate::error::Error as ClusterError;
use crate::types::{CacheMode, Entry, Key, parse_integer};

impl KeyValueStore {
    /// Deletes `key`. Returns true if it existed. If several threads remove it concurrently, only
    /// one gets true.
    ///
    /// # Errors
    /// As [`KeyValueStore::get`] and [`KeyValueStore::set`]. After E202 the key may or may not be
    /// deleted.
    ///
    /// ```
    /// # let store = kvsim_core::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// store.set("apple", "red")?;
    /// assert!(store.remove("apple")?);
    /// assert!(!store.remove("apple")?);
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn remove(&self, key: impl AsRef<[u8]>) -> Result<bool, Error> {
        let inner = self.enter("remove")?;
        inner.update_entry(key.as_ref(), |old| {
            let existed = old.is_some();
            Ok(Decision { write: inner.tombstone_if_needed(existed), result: existed })
        })
    }

    /// Writes `value` under `key` if the key has no value. Returns true if it was written. If
    /// several threads set it at once, only one gets true.
    ///
    /// # Errors
    /// As [`KeyValueStore::get`] and [`KeyValueStore::set`]. After E202 some server may have the
    /// value.
    ///
    /// ```
    /// # let store = kvsim_core::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// assert!(store.set_if_absent("lock", "ann")?);
    /// assert!(!store.set_if_absent("lock", "bob")?);
    /// assert_eq!(store.get("lock")?.as_deref(), Some(&b"ann"[..]));
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn set_if_absent(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<bool, Error> {
        let inner = self.enter("set_if_absent")?;
        let value = inner.check_value(value.as_ref())?;
        inner.update_entry(key.as_ref(), |old| {
            if old.is_some() {
                return Ok(Decision { write: None, result: false });
            }
            Ok(Decision { write: Some(inner.entry(Some(value), None)), result: true })
        })
    }

    /// Writes `new` under `key` if its value is `expected`. Returns true if it was written. As
    /// `expected`, `None` means that the key must be absent; as `new`, it removes the key.
    ///
    /// The new value has no TTL, as after [`KeyValueStore::set`].
    ///
    /// # Errors
    /// As [`KeyValueStore::get`] and [`KeyValueStore::set`]. After E202 some server may have the
    /// new value.
    ///
    /// ```
    /// # let store = kvsim_core::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// assert!(store.compare_and_set("apple", None, Some(b"red"))?);
    /// assert!(!store.compare_and_set("apple", Some(b"green"), Some(b"brown"))?);
    /// assert!(store.compare_and_set("apple", Some(b"red"), None)?);
    /// assert!(!store.exists("apple")?);
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn compare_and_set(
        &self,
        key: impl AsRef<[u8]>,
        expected: Option<&[u8]>,
        new: Option<&[u8]>,
    ) -> Result<bool, Error> {
        let inner = self.enter("compare_and_set")?;
        let new = new.map(|value| inner.check_value(value)).transpose()?;
        inner.update_entry(key.as_ref(), |old| {
            if old.and_then(|old| old.value.as_deref()) != expected {
                return Ok(Decision { write: None, result: false });
            }
            let next = match new {
                Some(value) => Some(inner.entry(Some(value), None)),
                None => inner.tombstone_if_needed(old.is_some()),
            };
            Ok(Decision { write: next, result: true })
        })
    }

    /// Atomically replaces the value of `key` with the result of `change`, and returns the new
    /// value. `change` receives `None` if the key is absent, and returns `None` to remove it.
    ///
    /// The TTL is preserved. `change` follows the rules for a
    /// [`transaction`](KeyValueStore::transaction) closure: it runs again after a conflict, so it
    /// must have no side effects, and it must not access this store's keys. If it panics, the key
    /// is unchanged.
    ///
    /// # Errors
    /// E141: `change` called the store. E203: too many conflicts. In both cases nothing was
    /// written. Others as for [`KeyValueStore::get`] and [`KeyValueStore::set`]. After E202 some
    /// server may have the new value.
    ///
    /// ```
    /// # let store = kvsim_core::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// let append = |old: Option<&[u8]>| Some([old.unwrap_or_default(), b"x"].concat());
    /// store.update("log", append)?;
    /// assert_eq!(store.update("log", append)?, Some(b"xx".to_vec()));
    /// assert_eq!(store.update("log", |_| None)?, None);
    /// assert!(!store.exists("log")?);
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn update(
        &self,
        key: impl AsRef<[u8]>,
        mut change: impl FnMut(Option<&[u8]>) -> Option<Vec<u8>>,
    ) -> Result<Option<Vec<u8>>, Error> {
        let inner = self.enter("update")?;
        let key = Key::new(key.as_ref())?;
        let mut retries = Retries::new(&inner.reservations);
        loop {
            // Run `change` without the key's lock, then write only if the value is still the same.
            let input = inner.get(key.clone(), CacheMode::Peek)?.and_then(|entry| entry.value);
            let run = ClosureRun::new("update");
            let new = run.call(inner, || change(input.as_deref()));
            run.check()?;

            retries.wait_to_write([key.token()]);
            let is_done = inner.read_and_write(key.clone(), |old| {
                // `change` has seen only the value, so a newer version of the same value is no
                // conflict.
                if old.and_then(|old| old.value.as_ref()) != input.as_ref() {
                    return Ok(Decision { write: None, result: false });
                }
                let next = match &new {
                    Some(value) => Some(inner.successor(old, value)?),
                    None => inner.tombstone_if_needed(old.is_some()),
                };
                Ok(Decision { write: next, result: true })
            })?;
            if is_done {
                return Ok(new);
            }
            retries.on_conflict([key.token()])?;
        }
    }

    /// Adds `by` to the number under `key`, and returns the sum. An absent key counts as 0. The
    /// value is decimal text, as for the Redis command `INCRBY`; any TTL is preserved.
    ///
    /// # Errors
    /// E137: the value is not a 64-bit integer, or the sum would overflow; nothing was changed.
    /// Others as for [`KeyValueStore::get`] and [`KeyValueStore::set`]. After E202 the increment
    /// may or may not have applied, so a retry may count twice: see [`Error::is_indeterminate`].
    ///
    /// ```
    /// # let store = kvsim_core::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// assert_eq!(store.increment("visits", 1)?, 1);
    /// assert_eq!(store.increment("visits", 10)?, 11);
    /// assert_eq!(store.increment("visits", 0)?, 11); // reads it
    /// assert_eq!(store.get("visits")?.as_deref(), Some(&b"11"[..]));
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn increment(&self, key: impl AsRef<[u8]>, by: i64) -> Result<i64, Error> {
        let inner = self.enter("increment")?;
        let key = key.as_ref();
        inner.update_entry(key, |old| {
            let key_text = || key.escape_ascii().to_string();
            let number = match old.and_then(|old| old.value.as_deref()) {
                Some(text) => parse_integer(text)
                    .ok_or_else(|| ClusterError::NotANumber { key: key_text() })?,
                None => 0,
            };
            let Some(sum) = number.checked_add(by) else {
                return Err(ClusterError::Overflow { key: key_text(), number, by }.into());
            };

            let next = inner.successor(old, sum.to_string().as_bytes())?;
            Ok(Decision { write: Some(next), result: sum })
        })
    }

    /// Makes `key` expire after `ttl`, or never if that is `None`, by rewriting its value. Returns
    /// true if the key exists.
    ///
    /// # Errors
    /// As [`KeyValueStore::get`] and [`KeyValueStore::set`]. After E202 the TTL may be the old or
    /// the new one.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # let store = kvsim_core::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// store.set_with_ttl("session", "ann", Duration::from_secs(60))?;
    /// assert!(store.set_ttl("session", None)?);
    /// assert_eq!(store.ttl("session")?, Some(None));
    /// assert!(store.set_ttl("session", Some(Duration::ZERO))?);
    /// assert!(!store.set_ttl("session", None)?);
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn set_ttl(&self, key: impl AsRef<[u8]>, ttl: Option<Duration>) -> Result<bool, Error> {
        let inner = self.enter("set_ttl")?;
        inner.update_entry(key.as_ref(), |old| {
            let Some(old) = old else { return Ok(Decision { write: None, result: false }) };
            let next = inner.entry(old.value.clone(), ttl.map(Into::into));
            Ok(Decision { write: Some(next), result: true })
        })
    }
}

/// What an operation does after it has read its key.
struct Decision<T> {
    /// The entry to write, if any.
    write: Option<Entry>,
    /// The value to return to the caller.
    result: T,
}

impl StoreInner {
    /// Waits for the reservations of a key, and then [reads and writes](StoreInner::read_and_write)
    /// it.
    fn update_entry<T>(
        &self,
        key: &[u8],
        change: impl FnOnce(Option<&Entry>) -> Result<Decision<T>, Error>,
    ) -> Result<T, Error> {
        let key = Key::new(key)?;
        self.reservations.wait([key.token()]);
        self.read_and_write(key, change)
    }

    /// Reads a key, passes its entry to `change`, and carries out the decision. The stripe is
    /// locked throughout, so `change` must not run user code.
    fn read_and_write<T>(
        &self,
        key: Key,
        change: impl FnOnce(Option<&Entry>) -> Result<Decision<T>, Error>,
    ) -> Result<T, Error> {
        let _stripe = self.stripes.lock_exclusive(key.token());
        let old = self.get(key.clone(), CacheMode::Peek)?;
        let Decision { write, result } = change(old.as_ref())?;
        if let Some(entry) = write {
            self.put(key, entry)?;
        }
        Ok(result)
    }

    /// Returns the tombstone that deletes a key. A key that a read did not find needs none, unless
    /// the read may have missed a write.
    pub fn tombstone_if_needed(&self, existed: bool) -> Option<Entry> {
        if existed || self.reads_may_miss_writes() { Some(self.entry(None, None)) } else { None }
    }

    /// Returns true unless R + W > N, which makes every read overlap every write.
    fn reads_may_miss_writes(&self) -> bool {
        let read = self.settings.read_level;
        let write = self.settings.write_level;
        // With few servers N is below `replicas`, so check every N up to that.
        (1..=usize::from(self.settings.replicas)).any(|n| read.need(n) + write.need(n) <= n)
    }

    /// Returns an entry with a new value and the expiry of the old one.
    fn successor(&self, old: Option<&Entry>, value: &[u8]) -> Result<Entry, Error> {
        let entry = self.entry(Some(self.check_value(value)?), None);
        Ok(Entry { expires: old.and_then(|old| old.expires), ..entry })
    }
}
