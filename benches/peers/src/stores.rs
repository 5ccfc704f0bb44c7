//! The stores, behind one trait. Each has its default settings, except where a comment says
//! otherwise.

use std::path::Path;

use anyhow::Result;
use kvsim_core::SyncPolicy;

/// The cache of fjall, and those of kvsim's servers together. It has room for two million values.
const CACHE_BYTES: usize = 512 << 20;

/// A store in a directory.
pub trait Store: Sync + Sized {
    const NAME: &str;

    /// Creates the store, or opens it again.
    fn open(directory: &Path) -> Result<Self>;

    /// Writes some pairs. They survive the end of the process, but need not be synced.
    fn put(&self, pairs: &[(Vec<u8>, Vec<u8>)]) -> Result<()>;

    /// Returns true if the value of `key` is `expected`.
    fn has(&self, key: &[u8], expected: &[u8]) -> Result<bool>;
}

/// Three servers, so every key is in three logs. Reads and writes need a quorum. It runs under
/// `sync interval`, because fjall does not wait for the disk either.
impl Store for kvsim_core::KeyValueStore {
    const NAME: &str = "kvsim";

    fn open(directory: &Path) -> Result<Self> {
        let names = ["node1", "node2", "node3"];
        let builder =
            Self::builder().directory(directory).servers(names).sync(SyncPolicy::Interval);
        Ok(builder.cache_bytes(CACHE_BYTES / names.len()).build()?)
    }

    fn put(&self, pairs: &[(Vec<u8>, Vec<u8>)]) -> Result<()> {
        Ok(pairs.iter().try_for_each(|(key, value)| self.set(key, value))?)
    }

    fn has(&self, key: &[u8], expected: &[u8]) -> Result<bool> {
        Ok(self.get(key)?.as_deref() == Some(expected))
    }
}

pub struct Fjall {
    pub keyspace: fjall::Keyspace,
    /// Its background threads end when it is dropped.
    pub database: fjall::Database,
}

impl Store for Fjall {
    const NAME: &str = "fjall";

    fn open(directory: &Path) -> Result<Self> {
        let database = fjall::Database::builder(directory).cache_size(CACHE_BYTES as u64).open()?;
        let keyspace = database.keyspace("data", fjall::KeyspaceCreateOptions::default)?;
        Ok(Fjall { keyspace, database })
    }

    fn put(&self, pairs: &[(Vec<u8>, Vec<u8>)]) -> Result<()> {
        Ok(pairs.iter().try_for_each(|(key, value)| self.keyspace.insert(&key[..], &value[..]))?)
    }

    fn has(&self, key: &[u8], expected: &[u8]) -> Result<bool> {
        Ok(self.keyspace.get(key)?.as_deref() == Some(expected))
    }
}
