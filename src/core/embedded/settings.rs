//! The settings of an open store, and their defaults.

use crate::storage::cache::CacheLimit;
use crate::storage::store::StoreOptions;
use crate::storage::wal::WalOptions;
use crate::types::{DEFAULT_MAX_VALUE, DEFAULT_REPLICAS, Level};

/// The settings in force.
#[derive(Clone, Debug)]
pub struct StoreSettings {
    pub vnodes: u16,
    pub replicas: u8,
    pub read_level: Level,
    pub write_level: Level,
    pub max_value: usize,
    /// The options of each server's storage.
    pub store: StoreOptions,
    /// The id of this boot of the machine; `None` for files in memory, which do not outlive it.
    pub boot: Option<u128>,
}

impl Default for StoreSettings {
    fn default() -> StoreSettings {
        StoreSettings {
            vnodes: 150,
            replicas: DEFAULT_REPLICAS,
            read_level: Level::default(),
            write_level: Level::default(),
            max_value: DEFAULT_MAX_VALUE,
            store: StoreOptions {
                wal: WalOptions { segment_bytes: SEGMENT_BYTES, ..WalOptions::default() },
                cache: CacheLimit::Bytes(32 << 20),
                shards: SHARDS,
            },
            boot: None,
        }
    }
}

/// The segment size. Shuttle tests use tiny segments, so that their schedules include compaction.
const SEGMENT_BYTES: u32 = if cfg!(shuttle) { 1 << 10 } else { 64 << 20 };
/// The lock shards of a server's table. Under shuttle each lock is a scheduling point, and two
/// suffice for contention.
const SHARDS: usize = if cfg!(shuttle) { 2 } else { 256 };
