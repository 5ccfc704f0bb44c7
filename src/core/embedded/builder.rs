//! Collects and checks the settings of a store, and opens it.

use std::path::PathBuf;

use super::settings::StoreSettings;
use super::{Error, KeyValueStore, open};
use crate::error::Error as ClusterError;
use crate::storage::cache::CacheLimit;
use crate::storage::store::StoreOptions;
use crate::storage::wal::SyncPolicy;
use crate::types::{Level, MAX_NODES, MAX_REPLICAS, MAX_VALUE_CAP, MAX_VNODES, check_new_name};

/// The settings for a [`KeyValueStore`]. [`Builder::build`] opens the store.
///
/// ```
/// use kvsim_core::{KeyValueStore, Level};
///
/// # let directory = tempfile::tempdir().unwrap();
/// # let path = directory.path();
/// let store = KeyValueStore::builder()
///     .directory(path)
///     .servers(["a", "b", "c"])
///     .replicas(3)
///     .read_level(Level::One)
///     .write_level(Level::All)
///     .cache_bytes(256 << 20)
///     .build()?;
/// # Ok::<(), kvsim_core::Error>(())
/// ```
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct Builder {
    settings: StoreSettings,
    directory: Option<PathBuf>,
    servers: Vec<String>,
    /// Separate from `settings`, because only explicit values must match an existing directory.
    vnodes: Option<u16>,
    replicas: Option<u8>,
}

impl Builder {
    /// Names servers that the store must have. By default it starts without any.
    ///
    /// [`Builder::build`] [adds](KeyValueStore::add_server) those that the directory lacks, and
    /// never removes one. So a server that you have [removed](KeyValueStore::remove_server) joins
    /// again at the next start, unless you also remove its name here.
    ///
    /// ```
    /// let store = kvsim_core::KeyValueStore::builder().servers(["a", "b", "c"]).build()?;
    /// assert_eq!(store.servers(), ["a", "b", "c"]);
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn servers(self, names: impl IntoIterator<Item = impl AsRef<str>>) -> Builder {
        let servers = names.into_iter().map(|name| name.as_ref().to_owned()).collect();
        Builder { servers, ..self }
    }

    /// Sets the number of virtual nodes per unit of weight: 1 to 4,096, by default 150. More spread
    /// the keys more evenly: with 10 servers of 150 each, the shares differ by about 8 % (one
    /// standard deviation).
    ///
    /// The number is fixed when a directory is created.
    pub fn vnodes(self, vnodes: u16) -> Builder {
        Builder { vnodes: Some(vnodes), ..self }
    }

    /// Sets the number of servers that store each key: 1 to 7, by default 3. A store with fewer
    /// servers has fewer replicas until more are added.
    ///
    /// The number is fixed when a directory is created.
    pub fn replicas(self, replicas: u8) -> Builder {
        Builder { replicas: Some(replicas), ..self }
    }

    /// Stores the data in `path`. The directory is created or recovered as needed, and locked while
    /// the store is open. By default all data is in memory, and is lost when the store is dropped.
    ///
    /// [`Builder::build`] resolves a relative path once: the process may change its working
    /// directory afterwards. On Unix the directory may also be renamed while the store is open.
    ///
    /// After a `fork` only the parent can use the store. In the child every call is refused (E111,
    /// see `kvsim guide library`), and dropping the store neither writes nor releases the lock.
    ///
    /// ```
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let path = directory.path();
    /// use kvsim_core::KeyValueStore;
    ///
    /// let store = KeyValueStore::builder().directory(path).servers(["node1"]).build()?;
    /// store.set("apple", "red")?;
    /// drop(store);
    ///
    /// let store = KeyValueStore::builder().directory(path).build()?;
    /// assert_eq!(store.servers(), ["node1"]);
    /// assert_eq!(store.get("apple")?.as_deref(), Some(&b"red"[..]));
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn directory(self, path: impl Into<PathBuf>) -> Builder {
        Builder { directory: Some(path.into()), ..self }
    }

    /// Sets the size of each server's LRU cache in bytes: by default 32 MiB; 0 disables it. Each
    /// value counts as its length plus 96 bytes. A cache miss costs one read from the WAL.
    pub fn cache_bytes(mut self, bytes: usize) -> Builder {
        self.settings.store.cache = CacheLimit::Bytes(bytes);
        self
    }

    /// Sets all options of each server's storage, except the sizes that suit a shared store.
    #[doc(hidden)]
    pub fn store_options(mut self, mut options: StoreOptions) -> Builder {
        options.shards = self.settings.store.shards;
        options.wal.segment_bytes = self.settings.store.wal.segment_bytes;
        self.settings.store = options;
        self
    }

    /// Limits each server's cache by number of values, instead of by [`Builder::cache_bytes`].
    pub fn cache_entries(mut self, entries: usize) -> Builder {
        self.settings.store.cache = CacheLimit::Entries(entries);
        self
    }

    /// Sets when WALs are fsynced, which determines how durable an acknowledged write is. The
    /// default is `Always`. The meaning of `Ok` depends on the policy:
    ///
    /// - `Always`: The write is fsynced. Survives kill -9, and power loss if the drive honours
    ///   fsync. Concurrent writers share their fsyncs, and so do the pairs of one
    ///   [`set_many`](KeyValueStore::set_many).
    /// - `Interval` (100 ms): The operating system has it. Survives kill -9. Power loss can lose
    ///   about the last 100 ms of acknowledged writes, on every server at once.
    /// - `Never`: The operating system has it. Survives kill -9. Power loss can lose what it had
    ///   not flushed.
    ///
    /// All servers share this process and its machine: replicas protect against a corrupt WAL, not
    /// a failed disk. In memory nothing survives, whatever the policy.
    ///
    /// After a power loss under `Interval` or `Never`, each server may have lost different writes.
    /// Recovery then merges all replicas and says so in its [notes](KeyValueStore::recovery_notes):
    /// a write survives if any replica kept it. On Linux a power loss is detected by the boot id;
    /// elsewhere every killed process is treated as one.
    pub fn sync(mut self, policy: SyncPolicy) -> Builder {
        self.settings.store.wal.sync = policy;
        self
    }

    /// Sets how many servers must answer a read. The default is a quorum.
    ///
    /// A read sees every earlier acknowledged write if the read and write levels add up to more
    /// than the replica count.
    pub fn read_level(mut self, level: Level) -> Builder {
        self.settings.read_level = level;
        self
    }

    /// Sets how many servers must have stored a write before it is acknowledged. The default is a
    /// quorum. A write is sent to all of its servers in any case.
    pub fn write_level(mut self, level: Level) -> Builder {
        self.settings.write_level = level;
        self
    }

    /// Sets the maximum value size, in bytes: by default 1 MiB, at most 16 MiB.
    pub fn max_value(mut self, bytes: usize) -> Builder {
        self.settings.max_value = bytes;
        self
    }

    /// Opens the store even if a server's WAL is corrupt or missing. The intact prefix is kept, the
    /// corrupt file is set aside, and the server recovers the rest from the other replicas.
    ///
    /// It is off by default, because data that no other replica has is lost. The
    /// [notes](KeyValueStore::recovery_notes) then say so.
    ///
    /// ```
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let path = directory.path();
    /// let builder = || kvsim_core::KeyValueStore::builder().directory(path);
    /// let store = builder().servers(["node1", "node2", "node3"]).build()?;
    /// store.set("apple", "red")?;
    /// drop(store);
    /// std::fs::remove_dir_all(path.join("node2")).unwrap();
    ///
    /// assert_eq!(builder().build().unwrap_err().code(), "KV-E102");
    /// let store = builder().recover_prefix(true).build()?;
    /// assert_eq!(store.recovery_notes().len(), 2);
    /// assert_eq!(store.keys_for_server("node2")?, [b"apple"]);
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn recover_prefix(mut self, keep: bool) -> Builder {
        self.settings.store.wal.recover_prefix = keep;
        self
    }

    /// Opens the store. With a directory, recovers the existing data and finishes any interrupted
    /// ring change.
    ///
    /// # Errors
    /// E401: a setting is out of range, or the path is empty. E132, E134: a name in `servers` is
    /// invalid or repeated. E140: `vnodes` or `replicas` does not match the directory. E101 to
    /// E107: a WAL is corrupt, incomplete or from another store. E110: the directory is in use.
    /// E120 to E122: an I/O error, which may leave recovery unfinished. Other errors leave the
    /// directory unchanged.
    ///
    /// The missing servers are added last, one by one. If that [fails](KeyValueStore::add_server),
    /// those that were added stay.
    ///
    /// ```
    /// let refused = kvsim_core::KeyValueStore::builder().replicas(0).build();
    /// assert_eq!(refused.unwrap_err().code(), "KV-E401");
    /// ```
    pub fn build(self) -> Result<KeyValueStore, Error> {
        let Builder { mut settings, directory, servers, vnodes, replicas } = self;
        settings.vnodes = vnodes.unwrap_or(settings.vnodes);
        settings.replicas = replicas.unwrap_or(settings.replicas);

        let limits = [
            ("vnodes", settings.vnodes.into(), MAX_VNODES.into()),
            ("replicas", settings.replicas.into(), MAX_REPLICAS),
            ("max_value", settings.max_value, MAX_VALUE_CAP),
        ];
        for (setting, given, most) in limits {
            if !(1..=most).contains(&given) {
                return Err(ClusterError::Setting { setting, given, least: 1, most }.into());
            }
        }
        check_servers(&servers)?;

        let inner = match directory {
            None => open::in_memory(settings),
            Some(path) if path.as_os_str().is_empty() => return Err(ClusterError::EmptyPath.into()),
            Some(path) => open::on_disk(&path, settings, replicas, vnodes)?,
        };
        let store = KeyValueStore::start(inner);

        // Even for an existing server, `add_server` first finishes an interrupted ring change. That
        // fails on a full disk, where the store must still open for reading.
        let existing = store.servers();
        for name in servers.iter().filter(|name| !existing.contains(name)) {
            store.add_server(name)?;
        }
        Ok(store)
    }
}

/// Checks the names of the servers, so that a mistake in them creates no files.
fn check_servers(names: &[String]) -> Result<(), ClusterError> {
    let given = names.len();
    if given > MAX_NODES {
        return Err(ClusterError::Setting { setting: "servers", given, least: 0, most: MAX_NODES });
    }
    for (index, name) in names.iter().enumerate() {
        check_new_name(name)?;
        if let Some(earlier) = names[..index].iter().find(|other| other.eq_ignore_ascii_case(name))
        {
            return Err(ClusterError::NodeExists { label: earlier.clone() });
        }
    }
    Ok(())
}
