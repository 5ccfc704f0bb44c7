//! The stores, behind one trait. Each has its default settings, except where a comment says
//! otherwise.

use std::path::Path;

use anyhow::Result;
use fjall::config::PinningPolicy;
use kvsim_core::SyncPolicy;
use redb::{ReadableDatabase, ReadableTable};

/// The bytes of a peer's cache, and of those of kvsim's servers together: room for two million
/// values.
pub const LARGE_CACHE: usize = 512 << 20;
/// A cache that nearly every get misses. The files are still in the system's page cache.
pub const SMALL_CACHE: usize = 8 << 20;

/// A store in a directory.
pub trait Store: Sync + Sized {
    const NAME: &str;

    /// Creates the store, or opens it again.
    fn open(directory: &Path, cache_bytes: usize) -> Result<Self>;

    /// Writes some pairs. They survive the end of the process, but need not be synced.
    fn put(&self, pairs: &[(Vec<u8>, Vec<u8>)]) -> Result<()>;

    /// Brings the store into the state in which it reads fastest.
    fn prepare_for_gets(&self) -> Result<()> {
        Ok(())
    }

    /// Returns a function like [`Store::has`], for many calls on one thread.
    fn reader(&self) -> Result<impl Fn(&[u8], &[u8]) -> Result<bool>>;

    /// Returns true if the value of `key` is `expected`.
    fn has(&self, key: &[u8], expected: &[u8]) -> Result<bool> {
        self.reader()?(key, expected)
    }
}

/// Three servers, so every key is in three logs. Reads and writes need a quorum. It runs under
/// `sync interval`, because fjall does not wait for the disk either.
impl Store for kvsim_core::KeyValueStore {
    const NAME: &str = "kvsim";

    fn open(directory: &Path, cache_bytes: usize) -> Result<Self> {
        let names = ["node1", "node2", "node3"];
        let builder =
            Self::builder().directory(directory).servers(names).sync(SyncPolicy::Interval);
        Ok(builder.cache_bytes(cache_bytes / names.len()).build()?)
    }

    fn put(&self, pairs: &[(Vec<u8>, Vec<u8>)]) -> Result<()> {
        Ok(pairs.iter().try_for_each(|(key, value)| self.set(key, value))?)
    }

    fn reader(&self) -> Result<impl Fn(&[u8], &[u8]) -> Result<bool>> {
        Ok(|key: &[u8], expected: &[u8]| Ok(self.get(key)?.as_deref() == Some(expected)))
    }
}

pub struct Fjall {
    pub keyspace: fjall::Keyspace,
    /// Its background threads end when it is dropped.
    pub database: fjall::Database,
}

impl Store for Fjall {
    const NAME: &str = "fjall";

    fn open(directory: &Path, cache_bytes: usize) -> Result<Self> {
        let database = fjall::Database::builder(directory).cache_size(cache_bytes as u64).open()?;
        // kvsim keeps its whole index in memory too. By default a small cache has no room for the
        // filters, and fjall reads one again for each get, which makes it many times slower.
        let options = || {
            fjall::KeyspaceCreateOptions::default()
                .filter_block_pinning_policy(PinningPolicy::all(true))
                .index_block_pinning_policy(PinningPolicy::all(true))
        };
        let keyspace = database.keyspace("data", options)?;
        Ok(Fjall { keyspace, database })
    }

    /// Otherwise each get first searches a large skip list, and then several tables.
    fn prepare_for_gets(&self) -> Result<()> {
        self.keyspace.rotate_memtable_and_wait()?;
        Ok(self.keyspace.major_compact()?)
    }

    fn put(&self, pairs: &[(Vec<u8>, Vec<u8>)]) -> Result<()> {
        Ok(pairs.iter().try_for_each(|(key, value)| self.keyspace.insert(&key[..], &value[..]))?)
    }

    fn reader(&self) -> Result<impl Fn(&[u8], &[u8]) -> Result<bool>> {
        Ok(|key: &[u8], expected: &[u8]| Ok(self.keyspace.get(key)?.as_deref() == Some(expected)))
    }
}

impl Store for redb::Database {
    const NAME: &str = "redb";

    fn open(directory: &Path, cache_bytes: usize) -> Result<Self> {
        Ok(Self::builder().set_cache_size(cache_bytes).create(directory.join("data.redb"))?)
    }

    /// One commit, which is durable by default.
    fn put(&self, pairs: &[(Vec<u8>, Vec<u8>)]) -> Result<()> {
        let transaction = self.begin_write()?;
        let mut table = transaction.open_table(TABLE)?;
        for (key, value) in pairs {
            table.insert(&key[..], &value[..])?;
        }
        drop(table);
        Ok(transaction.commit()?)
    }

    /// All gets share one transaction. That is its fastest way, but sees no later write.
    fn reader(&self) -> Result<impl Fn(&[u8], &[u8]) -> Result<bool>> {
        let table = self.begin_read()?.open_table(TABLE)?;
        Ok(move |key: &[u8], expected: &[u8]| {
            Ok(table.get(key)?.is_some_and(|value| value.value() == expected))
        })
    }
}

const TABLE: redb::TableDefinition<&[u8], &[u8]> = redb::TableDefinition::new("data");
