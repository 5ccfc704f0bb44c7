//! The stores, behind one trait. Each has its default settings, except where a comment says otherwise.

use std::path::Path;

use anyhow::Result;
use redb::{ReadableDatabase, ReadableTable, TableDefinition};

/// A store in a directory.
pub trait Store: Sync + Sized {
    const NAME: &str;
    const HAS_COMPARABLE_WRITES: bool = true;

    /// Creates the store, or opens it again.
    fn open(directory: &Path) -> Result<Self>;

    /// Writes some pairs. They survive the end of the process, but need not be synced.
    fn put(&self, pairs: &[(Vec<u8>, Vec<u8>)]) -> Result<()>;

    /// Returns true if the newest value of `key` is `expected`.
    fn has(&self, key: &[u8], expected: &[u8]) -> Result<bool>;
}

/// Three servers, so every key is in three logs. Reads and writes need a quorum.
impl Store for kvsim::KeyValueStore {
    const NAME: &str = "kvsim";

    fn open(directory: &Path) -> Result<Self> {
        let store = Self::builder().directory(directory).build()?;
        for label in ["node1", "node2", "node3"] {
            store.add_server(label)?;
        }
        Ok(store)
    }

    fn put(&self, pairs: &[(Vec<u8>, Vec<u8>)]) -> Result<()> {
        Ok(pairs.iter().try_for_each(|(key, value)| self.set(key, value))?)
    }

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
    const NAME: &str = "fjall";

    fn open(directory: &Path) -> Result<Self> {
        let database = fjall::Database::builder(directory).open()?;
        let keyspace = database.keyspace("data", fjall::KeyspaceCreateOptions::default)?;
        Ok(Fjall { keyspace, _database: database })
    }

    fn put(&self, pairs: &[(Vec<u8>, Vec<u8>)]) -> Result<()> {
        Ok(pairs.iter().try_for_each(|(key, value)| self.keyspace.insert(&key[..], &value[..]))?)
    }

    fn has(&self, key: &[u8], expected: &[u8]) -> Result<bool> {
        Ok(self.keyspace.get(key)?.as_deref() == Some(expected))
    }
}

const TABLE: TableDefinition<&[u8], &[u8]> = TableDefinition::new("data");

impl Store for redb::Database {
    const NAME: &str = "redb";
    const HAS_COMPARABLE_WRITES: bool = false;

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

    /// Each read has a transaction of its own. An older one would not see the newest value.
    fn has(&self, key: &[u8], expected: &[u8]) -> Result<bool> {
        let table = self.begin_read()?.open_table(TABLE)?;
        Ok(table.get(key)?.is_some_and(|value| value.value() == expected))
    }
}
