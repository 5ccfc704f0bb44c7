//! The settings of an open store, and their defaults.

use crate::storage::cache::CacheLimit;
use crate::storage::store::StoreOptions;
use crate::storage::wal::{SyncPolicy, WalOptions};
use crate::types::{DEFAULT_MAX_VALUE, DEFAULT_REPLICAS, Level};

/// The settings in force.
#[derive(Clone, Debug)]
pub struct StoreSettings {
    pub vnodes: u16,
    pub replicas: u8,
    pub cache: CacheLimit,
    pub sync: SyncPolicy,
    pub read_level: Level,
    pub write_level: Level,
    pub max_value: usize,
    pub recover_prefix: bool,
    /// The size of a full segment, in bytes.
    pub segment_bytes: u32,
    /// The id of this boot of the machine; `None` for files in memory, which do not outlive it.
    pub boot: Option<u128>,
}

impl Default for StoreSettings {
    fn default() -> StoreSettings {
        StoreSettings {
            vnodes: 150,
            replicas: DEFAULT_REPLICAS,
            cache: CacheLimit::Bytes(32 << 20),
            sync: SyncPolicy::default(),
            read_level: Level::default(),
            write_level: Level::default(),
            max_value: DEFAULT_MAX_VALUE,
            recover_prefix: false,
            segment_bytes: SEGMENT_BYTES,
            boot: None,
        }
    }
}

impl StoreSettings {
    /// Returns the options of each server's storage.
    pub fn store(&self) -> StoreOptions {
        StoreOptions {
            wal: WalOptions {
                sync: self.sync,
                segment_bytes: self.segment_bytes,
                recover_prefix: self.recover_prefix,
                ..WalOptions::default()
            },
            cache: self.cache,
            shards: SHARDS,
        }
    }
}

/// The segment size. Shuttle tests use tiny segments, so that their schedules include compaction.
const SEGMENT_BYTES: u32 = if cfg!(shuttle) { 1 << 10 } else { 64 << 20 };
/// The lock shards of a server's table. Under shuttle each lock is a scheduling point, and two
/// suffice for contention.
const SHARDS: usize = if cfg!(shuttle) { 2 } else { 256 };
