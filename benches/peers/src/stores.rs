//! The stores, behind two traits. Each has its default settings, except where a comment says otherwise.

use std::path::Path;

use anyhow::Result;
use redb::{ReadableDatabase, ReadableTable, TableDefinition};

/// The cache of fjall, and those of kvsim's servers together. It has room for two million values. redb's has 1 GiB.
const CACHE_BYTES: usize = 512 << 20;

/// A way to read a store.
pub trait Reader: Sync {
    const NAME: &str;

    /// Returns true if the value of `key` is `expected`.
    fn has(&self, key: &[u8], expected: &[u8]) -> Result<bool>;
}

/// A store in a directory. It reads the newest values.
pub trait Store: Reader + Sized {
    /// Creates the store, or opens it again.
    fn open(directory: &Path) -> Result<Self>;

    /// Writes some pairs. They survive the end of the process, but need not be synced.
    fn put(&self, pairs: &[(Vec<u8>, Vec<u8>)]) -> Result<()>;
}

/// Three servers, so every key is in three logs. Reads and writes need a quorum.
impl Store for kvsim::KeyValueStore {
    fn open(directory: &Path) -> Result<Self> {
        let labels = ["node1", "node2", "node3"];
        let store = Self::builder().directory(directory).cache_bytes(CACHE_BYTES / labels.len()).build()?;
        for label in labels {
            store.add_server(label)?;
        }
        Ok(store)
    }

    fn put(&self, pairs: &[(Vec<u8>, Vec<u8>)]) -> Result<()> {
        Ok(pairs.iter().try_for_each(|(key, value)| self.set(key, value))?)
    }
}

impl Reader for kvsim::KeyValueStore {
    const NAME: &str = "kvsim";

    fn has(&self, key: &[u8], expected: &[u8]) -> Result<bool> {
        Ok(self.get(key)?.as_deref() == Some(expected))
    }
}

pub struct Fjall {
    keyspace: fjall::Keyspace,
    /// Its background threads end when it is dropped.
    _database: fjall::Database,
}

impl Store for Fjall {
    fn open(directory: &Path) -> Result<Self> {
        let database = fjall::Database::builder(directory).cache_size(CACHE_BYTES as u64).open()?;
        let keyspace = database.keyspace("data", fjall::KeyspaceCreateOptions::default)?;
        Ok(Fjall { keyspace, _database: database })
    }

    fn put(&self, pairs: &[(Vec<u8>, Vec<u8>)]) -> Result<()> {
        Ok(pairs.iter().try_for_each(|(key, value)| self.keyspace.insert(&key[..], &value[..]))?)
    }
}

impl Reader for Fjall {
    const NAME: &str = "fjall";

    fn has(&self, key: &[u8], expected: &[u8]) -> Result<bool> {
        Ok(self.keyspace.get(key)?.as_deref() == Some(expected))
    }
}

const TABLE: TableDefinition<&[u8], &[u8]> = TableDefinition::new("data");

impl Store for redb::Database {
    fn open(directory: &Path) -> Result<Self> {
        Ok(Self::create(directory.join("data.redb"))?)
    }

    /// Only a synced commit survives the process, so all pairs share one. That makes its writes not comparable.
    fn put(&self, pairs: &[(Vec<u8>, Vec<u8>)]) -> Result<()> {
        let transaction = self.begin_write()?;
        let mut table = transaction.open_table(TABLE)?;
        for (key, value) in pairs {
            table.insert(&key[..], &value[..])?;
        }
        drop(table);
        Ok(transaction.commit()?)
    }
}

/// Each read has a transaction of its own. An older one would not see the newest value.
impl Reader for redb::Database {
    const NAME: &str = "redb, a transaction for each get";

    fn has(&self, key: &[u8], expected: &[u8]) -> Result<bool> {
        RedbSnapshot::of(self)?.has(key, expected)
    }
}

/// One read transaction for all gets. That is redb's fastest way to read, but it sees no later write.
pub struct RedbSnapshot(redb::ReadOnlyTable<&'static [u8], &'static [u8]>);

impl RedbSnapshot {
    pub fn of(database: &redb::Database) -> Result<RedbSnapshot> {
        Ok(RedbSnapshot(database.begin_read()?.open_table(TABLE)?))
    }
}

impl Reader for RedbSnapshot {
    const NAME: &str = "redb, one transaction for all";

    fn has(&self, key: &[u8], expected: &[u8]) -> Result<bool> {
        Ok(self.0.get(key)?.is_some_and(|value| value.value() == expected))
    }
}
