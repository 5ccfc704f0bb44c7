//! When values expire.

use std::time::Duration;

use super::{Error, KeyValueStore};
use crate::types::{Entry, Key, Time};

impl KeyValueStore {
    /// As [`KeyValueStore::set`], visible for `ttl` only. Afterwards the key is as if it had been removed.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # let store = kvsim::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// store.set_with_ttl("session", "ann", Duration::from_secs(1_800))?;
    /// assert!(store.exists("session")?);
    /// store.set_with_ttl("session", "ann", Duration::ZERO)?;
    /// assert!(!store.exists("session")?);
    /// # Ok::<(), kvsim::Error>(())
    /// ```
    pub fn set_with_ttl(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, ttl: Duration) -> Result<(), Error> {
        self.write(key.as_ref(), value.as_ref(), Some(time(ttl)))
    }

    /// How long `key` will still be visible: `None` without a value, `Some(None)` if it does not expire.
    ///
    /// # Errors
    /// As [`KeyValueStore::get`].
    ///
    /// ```
    /// # use std::time::Duration;
    /// # let store = kvsim::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// assert_eq!(store.ttl("session")?, None);
    /// store.set("session", "ann")?;
    /// assert_eq!(store.ttl("session")?, Some(None));
    /// store.set_with_ttl("session", "ann", Duration::from_secs(60))?;
    /// let left = store.ttl("session")?.flatten();
    /// assert!(left.is_some_and(|left| left <= Duration::from_secs(60)));
    /// # Ok::<(), kvsim::Error>(())
    /// ```
    pub fn ttl(&self, key: impl AsRef<[u8]>) -> Result<Option<Option<Duration>>, Error> {
        let shared = self.try_shared()?;
        let entry = shared.get(Key::new(key.as_ref())?)?;
        let left = |at: Time| Duration::from_micros(at.since(shared.inline.clock().now()).0);
        Ok(entry.map(|entry| entry.expires.map(left)))
    }

    /// Lets `key` expire after `ttl`, or never if that is `None`. Its value stays, and is written again. True if the key
    /// was there.
    ///
    /// # Errors
    /// As [`KeyValueStore::get`] and [`KeyValueStore::set`]. After E202 the lifetime may be the old or the new one.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # let store = kvsim::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// store.set_with_ttl("session", "ann", Duration::from_secs(60))?;
    /// assert!(store.set_ttl("session", None)?);
    /// assert_eq!(store.ttl("session")?, Some(None));
    /// assert!(store.set_ttl("session", Some(Duration::ZERO))?);
    /// assert!(!store.set_ttl("session", None)?);
    /// # Ok::<(), kvsim::Error>(())
    /// ```
    pub fn set_ttl(&self, key: impl AsRef<[u8]>, ttl: Option<Duration>) -> Result<bool, Error> {
        let shared = self.try_shared()?;
        shared.update(key.as_ref(), |old| {
            let with_ttl = |old: &Entry| shared.entry(old.value.clone(), ttl.map(time));
            Ok((old.map(with_ttl), old.is_some()))
        })
    }
}

/// In the store's unit. What is too long for it never ends.
pub(super) fn time(ttl: Duration) -> Time {
    Time(u64::try_from(ttl.as_micros()).unwrap_or(u64::MAX))
}
