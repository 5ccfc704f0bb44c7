//! [`KeyValueStore`]: the cluster as an embedded library, with real threads and wall-clock time.
//!
//! This module holds the API, startup and recovery, and the driver (`inline`) that runs the state
//! machines of `protocol` on the caller's thread. Quorums, retries and ring change stages belong to
//! `protocol`.
//!
//! Tests: `tests/integration/embedded` use the public API; `tests/shuttle/main.rs` explores thread
//! schedules; `open/tests.rs` crashes at every step; `tests.rs` runs random programs against a
//! model; `tests/bank.rs` ignores errors while disks fail; `inline/tests.rs` covers the driver.

mod batch;
mod builder;
mod closure;
mod error;
pub mod inline;
mod inner;
mod listing;
mod locks;
mod maintenance;
mod open;
mod repair;
mod reservations;
mod servers;
mod settings;
mod stats;
mod transaction;
mod update;

use std::fmt;

use crate::error::Error as ClusterError;
use crate::types::sync::Arc;
use crate::types::{CacheMode, Duration, Key, Time, Value};

pub use builder::Builder;
pub use error::{Error, ErrorKind};
pub use listing::Iter;
pub use stats::{ServerStats, Stats};
pub use transaction::Txn;

use inner::StoreInner;
use maintenance::StoreHandle;

/// A replicated key-value store inside this process. It is thread-safe, and clones share the same
/// data.
///
/// Every server is a whole node, with its own WAL, table and cache. A consistent-hash ring chooses
/// the servers that hold a key. A quorum of them acknowledges a write, and a read asks a quorum.
/// Calls run on the calling thread. Any number of threads may call at once, even while servers are
/// added and removed: a ring change moves requests to the new owners stage by stage, and fails none
/// of them.
///
/// With quorum reads and writes (the default) each key is linearizable, and read-modify-write calls
/// such as [`update`](KeyValueStore::update) are atomic. With [weaker levels](Builder::read_level)
/// they may miss an acknowledged write and overwrite it. All writes take their versions from one
/// clock, so none is lost to clock skew. A [`transaction`](KeyValueStore::transaction) reads and
/// writes several keys atomically. Inside a `transaction` or `update` closure, the store refuses
/// every call that accesses keys or changes the servers.
///
/// Caveats: all servers share this process and its machine; [`Builder::sync`] says what that means
/// for durability. Every server's table is in memory, so memory grows with the number of keys, and
/// the WAL with the data.
///
/// A store belongs to the process that opened it, even in memory. In a child made by `fork`, every
/// call fails with E111, or panics with the same text if it returns no `Result`. The child writes
/// nothing, and dropping the store there leaves the parent's files and their lock alone. So open a
/// store after the fork, in the process that uses it.
///
/// ```
/// use kvsim_core::KeyValueStore;
///
/// let store = KeyValueStore::builder().servers(["node1", "node2", "node3"]).build()?;
/// store.set("apple", "red")?;
/// assert_eq!(store.get("apple")?.as_deref(), Some(&b"red"[..]));
///
/// // Servers come and go under load; the data stays.
/// store.add_server("node4")?;
/// store.remove_server("node1")?;
/// assert!(store.exists("apple")?);
/// # Ok::<(), kvsim_core::Error>(())
/// ```
#[derive(Clone)]
pub struct KeyValueStore {
    handle: Arc<StoreHandle>,
}

impl KeyValueStore {
    /// Creates an in-memory store without servers. It uses 150 virtual nodes per server and 3
    /// replicas per key.
    ///
    /// ```
    /// let store = kvsim_core::KeyValueStore::new();
    /// assert_eq!(store.server_count(), 0);
    /// assert_eq!(store.set("apple", "red").unwrap_err().code(), "KV-E135");
    /// ```
    pub fn new() -> KeyValueStore {
        KeyValueStore::start(open::in_memory(settings::StoreSettings::default()))
    }

    /// Returns a builder for a store on disk, or with other settings.
    ///
    /// ```
    /// let store = kvsim_core::KeyValueStore::builder().replicas(2).vnodes(64).build()?;
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn builder() -> Builder {
        Builder::default()
    }

    fn start(inner: StoreInner) -> KeyValueStore {
        KeyValueStore { handle: Arc::new(StoreHandle::start(inner)) }
    }

    /// Panics in a forked child. Methods that return a `Result` use [`KeyValueStore::try_inner`].
    fn inner(&self) -> &StoreInner {
        self.try_inner().unwrap_or_else(|error| panic!("{error}"))
    }

    /// Fails in a forked child. Every method checks this before taking a lock that a parent thread
    /// may have held.
    #[inline]
    fn try_inner(&self) -> Result<&StoreInner, ClusterError> {
        let inner = &self.handle.inner;
        if inner.owner.is_current() { Ok(inner) } else { Err(ClusterError::Forked) }
    }

    /// The entry check for methods that access keys or change the ring. `call` is the method's
    /// name, for the error.
    ///
    /// Fails in a forked child, and inside a transaction or update closure of this store. The
    /// enclosing transaction or update then writes nothing either.
    #[inline]
    fn enter(&self, call: &'static str) -> Result<&StoreInner, Error> {
        let inner = self.try_inner()?;
        closure::check_outside(inner, call)?;
        Ok(inner)
    }

    /// Like [`KeyValueStore::enter`], for methods that return no `Result`. Inside a closure the
    /// call succeeds but the enclosing transaction or update fails, so the result cannot lead to a
    /// write.
    fn enter_infallible(&self, call: &'static str) -> &StoreInner {
        let inner = self.inner();
        let _ = closure::check_outside(inner, call);
        inner
    }

    /// Writes `value` under `key`, replacing any earlier value.
    ///
    /// When it returns `Ok`, enough replicas for the write level hold the value. With a directory
    /// they have it on disk, unless you have changed the [sync policy](Builder::sync).
    ///
    /// # Errors
    /// E130, E131: the key or value is outside the limits. E135: there is no server. E201: too few
    /// servers are available for the write level; nothing was written. E202: the write may or may
    /// not take effect.
    ///
    /// ```
    /// # let store = kvsim_core::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// store.set("apple", "red")?;
    /// store.set(b"\x00any bytes", [1, 2, 3])?;
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn set(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<(), Error> {
        self.write("set", key.as_ref(), value.as_ref(), None)
    }

    /// Returns the value of `key`, or `None` if it has none.
    ///
    /// # Errors
    /// E130: the key is outside the limits. E135: there is no server. E201, E202: too few servers
    /// replied for the read level.
    ///
    /// ```
    /// # let store = kvsim_core::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// store.set("apple", "red")?;
    /// assert_eq!(store.get("apple")?, Some(b"red".to_vec()));
    /// assert_eq!(store.get("pear")?, None);
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>, Error> {
        Ok(self.read("get", key.as_ref())?.map(|value| value.to_vec()))
    }

    /// Like [`KeyValueStore::get`], without copying: the bytes are shared with the server's cache.
    ///
    /// ```
    /// # let store = kvsim_core::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// store.set("apple", "red")?;
    /// let value: Option<std::sync::Arc<[u8]>> = store.get_shared("apple")?;
    /// assert_eq!(value.as_deref(), Some(&b"red"[..]));
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn get_shared(&self, key: impl AsRef<[u8]>) -> Result<Option<Value>, Error> {
        self.read("get_shared", key.as_ref())
    }

    /// Returns true if `key` has a value.
    ///
    /// ```
    /// # let store = kvsim_core::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// assert!(!store.exists("apple")?);
    /// store.set("apple", "red")?;
    /// assert!(store.exists("apple")?);
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn exists(&self, key: impl AsRef<[u8]>) -> Result<bool, Error> {
        Ok(self.read("exists", key.as_ref())?.is_some())
    }

    /// Like [`KeyValueStore::set`], but the value expires after `ttl`. The key then behaves as if
    /// it had been removed.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # let store = kvsim_core::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// store.set_with_ttl("session", "ann", Duration::from_secs(1_800))?;
    /// assert!(store.exists("session")?);
    /// store.set_with_ttl("session", "ann", Duration::ZERO)?;
    /// assert!(!store.exists("session")?);
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn set_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: std::time::Duration,
    ) -> Result<(), Error> {
        self.write("set_with_ttl", key.as_ref(), value.as_ref(), Some(ttl.into()))
    }

    /// Returns the time until `key` expires: `None` if it has no value, `Some(None)` if it does not
    /// expire.
    ///
    /// # Errors
    /// As [`KeyValueStore::get`].
    ///
    /// ```
    /// # use std::time::Duration;
    /// # let store = kvsim_core::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// assert_eq!(store.ttl("session")?, None);
    /// store.set("session", "ann")?;
    /// assert_eq!(store.ttl("session")?, Some(None));
    /// store.set_with_ttl("session", "ann", Duration::from_secs(60))?;
    /// let left = store.ttl("session")?.flatten();
    /// assert!(left.is_some_and(|left| left <= Duration::from_secs(60)));
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn ttl(&self, key: impl AsRef<[u8]>) -> Result<Option<Option<std::time::Duration>>, Error> {
        let inner = self.enter("ttl")?;
        let entry = inner.get(Key::new(key.as_ref())?, CacheMode::Fill)?;
        let Some(entry) = entry else { return Ok(None) };
        let left = entry.expires.map(|at: Time| at.since(inner.now()).into());
        Ok(Some(left))
    }

    /// Fsyncs every server's WAL now, whatever the policy. Writes acknowledged earlier then survive
    /// a power loss, provided that the disk honours fsync. Dropping the last clone does the same
    /// (unless the policy is `Never`), but cannot report an error.
    ///
    /// # Errors
    /// E120, E121: a WAL failed; its server takes no more writes until the store is opened again.
    ///
    /// ```
    /// # let store = kvsim_core::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// store.set("apple", "red")?;
    /// store.sync()?;
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn sync(&self) -> Result<(), Error> {
        Ok(self.try_inner()?.sync()?)
    }

    /// Returns one sentence for each problem that recovery found: a torn write that was truncated,
    /// a corrupt file that was set aside, or data that may be lost. Empty after a clean recovery. A
    /// note is also added when a new server moves aside an existing directory with the same name.
    ///
    /// ```
    /// let store = kvsim_core::KeyValueStore::new();
    /// assert!(store.recovery_notes().is_empty());
    /// ```
    pub fn recovery_notes(&self) -> Vec<String> {
        let inner = self.inner();
        let mut notes = inner.notes.clone();
        if let Some(directory) = &inner.directory {
            notes.extend(directory.notes());
        }
        notes.iter().map(|note| format!("note: {note}")).collect()
    }

    /// Skips the potentially slow fsync on drop, for a store whose files will be deleted.
    #[doc(hidden)]
    pub fn skip_final_sync(&self) {
        self.inner().is_scratch.store(true, crate::types::sync::atomic::Ordering::Relaxed);
    }

    #[inline]
    fn read(&self, call: &'static str, key: &[u8]) -> Result<Option<Value>, Error> {
        let inner = self.enter(call)?;
        let entry = inner.get(Key::new(key)?, CacheMode::Fill)?;
        Ok(entry.and_then(|entry| entry.value))
    }

    fn write(
        &self,
        call: &'static str,
        key: &[u8],
        value: &[u8],
        ttl: Option<Duration>,
    ) -> Result<(), Error> {
        let inner = self.enter(call)?;
        let key = Key::new(key)?;
        let value = inner.check_value(value)?;

        // A transaction or update that keeps losing to other writers may have reserved the key.
        inner.reservations.wait([key.token()]);

        // The key's lock keeps this write from interleaving with an update of the key. Lock before
        // `entry` takes a version from the clock, because garbage collection uses these locks to
        // wait for all writes with older versions.
        let _stripe = inner.stripes.lock_shared(key.token());
        Ok(inner.put(key, inner.entry(Some(value), ttl))?)
    }
}

impl Default for KeyValueStore {
    fn default() -> KeyValueStore {
        KeyValueStore::new()
    }
}

impl fmt::Debug for KeyValueStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let topology = self.handle.inner.driver.topology();
        let servers = topology.record().members.iter().map(|member| &member.name);
        f.debug_struct("KeyValueStore")
            .field("servers", &servers.collect::<Vec<_>>())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
