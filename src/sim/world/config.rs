//! The settings and the storage that a cluster is opened with.

use std::sync::Arc;

use kvsim_core::protocol::agent::AgentOptions;
use kvsim_core::protocol::hints::HintOptions;
use kvsim_core::ring::Zone;
use kvsim_core::storage::directory::LockedDir;
use kvsim_core::storage::disk::Disk;
use kvsim_core::storage::wal::SyncPolicy;
use kvsim_core::types::{Duration, Levels, Limits, MAX_REPLICAS, MAX_VNODES};

use super::capacity::Capacity;
use crate::api::latency::Latency;
use crate::api::zone_layout::ZoneLayout;
use crate::api::{ClusterSettings, Error, Setting, SettingName};

/// The settings of a simulated cluster. Most are command-line flags, with the same defaults.
#[derive(Clone, Debug)]
pub struct ClusterConfig {
    /// The replication factor, from 1 to `MAX_REPLICAS`.
    pub replicas: u8,
    /// The number of tokens (virtual nodes) of a node of weight 1.
    pub vnodes: u16,
    /// The number of nodes of a new cluster, up to `MAX_NODES`. They are named `node1`, `node2` and
    /// so on. The default is 0; the command line's is 3.
    pub nodes: usize,
    /// The zones of those nodes.
    pub zones: ZoneLayout,
    /// The number of values in each node's cache.
    pub cache_entries: usize,
    /// The WAL fsync policy.
    pub sync: SyncPolicy,
    /// The default consistency levels.
    pub levels: Levels,
    /// The timeout of a client operation.
    pub timeout: Duration,
    /// The random seed.
    pub seed: u64,
    /// The largest value, in bytes.
    pub max_value: usize,
    /// True to keep the intact prefix of a corrupt WAL (`--recover prefix`).
    pub recover_prefix: bool,
    /// The latency of a message between two nodes.
    pub latency: Latency,
    /// The time that a node's disk takes to read a value that is not cached.
    pub miss_cost: Duration,
    /// Each node's processing capacity; `None` for unlimited.
    pub capacity: Option<Capacity>,
    /// The settings of hinted handoff.
    pub hints: HintOptions,
    /// The delay before a read asks additional replicas. `None` disables hedging.
    pub hedge: Option<Duration>,
}

impl Default for ClusterConfig {
    fn default() -> ClusterConfig {
        let shared = ClusterSettings::default();
        ClusterConfig {
            replicas: shared.replicas,
            vnodes: shared.vnodes,
            cache_entries: shared.cache_entries,
            sync: shared.sync,
            levels: shared.levels,
            timeout: shared.timeout,
            max_value: shared.max_value,
            recover_prefix: shared.recover_prefix,
            hints: shared.hints,
            hedge: shared.hedge,
            nodes: 0,
            zones: ZoneLayout::default(),
            seed: 1,
            latency: Latency::NETWORK,
            miss_cost: Duration::MILLISECOND,
            capacity: None,
        }
    }
}

impl ClusterConfig {
    /// Fails if the ring's settings are out of range, because a node could not read such a topology
    /// back from its WAL.
    pub(crate) fn validate(&self) -> Result<(), Error> {
        let settings = [
            ("replicas", self.replicas.into(), MAX_REPLICAS),
            ("vnodes", self.vnodes.into(), MAX_VNODES.into()),
            ("zones", self.zones.count(), Zone::LETTERS),
        ];
        for (setting, value, max) in settings {
            if !(1..=max).contains(&value) {
                return Err(Error::Setting { setting, given: value, least: 1, most: max });
            }
        }
        Ok(())
    }

    /// Returns the current value of a setting.
    pub fn setting(&self, name: SettingName) -> Setting {
        // With unlimited capacity, `queue` and `shed` show their defaults. The rate of 1 is unused.
        let capacity = self.capacity.unwrap_or(Capacity::new(1));
        match name {
            SettingName::CacheEntries => Setting::CacheEntries(self.cache_entries),
            SettingName::Sync => Setting::Sync(self.sync),
            SettingName::Capacity => Setting::Capacity(self.capacity.map(|capacity| capacity.rate)),
            SettingName::Queue => Setting::Queue(capacity.queue),
            SettingName::Shed => Setting::Shed(capacity.shed),
            SettingName::Hedge => Setting::Hedge(self.hedge),
            SettingName::Timeout => Setting::Timeout(self.timeout),
            SettingName::Vnodes => Setting::Vnodes(self.vnodes),
        }
    }

    /// Returns the settings shared with live nodes.
    pub fn settings(&self) -> ClusterSettings {
        ClusterSettings {
            replicas: self.replicas,
            vnodes: self.vnodes,
            cache_entries: self.cache_entries,
            sync: self.sync,
            levels: self.levels,
            timeout: self.timeout,
            max_value: self.max_value,
            recover_prefix: self.recover_prefix,
            hints: self.hints,
            hedge: self.hedge,
        }
    }
}

/// The storage for the nodes' files.
#[derive(Clone, Debug)]
pub enum Backing {
    /// In memory: nothing outlives the cluster.
    Memory,
    /// A disk that may outlive the cluster, such as an image or a disk with faults.
    Disk(Arc<dyn Disk>),
    /// Real files in a directory.
    Directory {
        /// The directory.
        locked: LockedDir,
        /// `--replicas`, if the user gave it. It must match the directory (E140).
        replicas: Option<u8>,
        /// `--vnodes`, if the user gave it. It must match the directory (E140).
        vnodes: Option<u16>,
        /// The id that the cluster gets if the directory is new. It must be random, so that the
        /// logs of another cluster with the same seed are refused (E105). No event and no answer
        /// depends on it.
        new_uid: u64,
    },
}

/// Options that only tests and campaigns change.
#[derive(Clone, Debug)]
pub struct TestOptions {
    /// The intervals and timeouts of gossip, failure detection and elections.
    pub agents: AgentOptions,
    /// Page, window and batch sizes.
    pub limits: Limits,
    /// The size in bytes at which a WAL segment is closed.
    pub segment_bytes: u32,
    /// The number of shards in each node's table, a power of two. Listing a page of keys scans a
    /// whole shard, so ring changes with many keys need many shards.
    pub table_shards: usize,
    /// Makes nodes take legal but rare code paths at random, such as campaigning early.
    pub rare_branches: bool,
    /// Derives the random draws for each message and commit from the seed, the time and the item
    /// itself, not from a shared sequence. Removing one request then leaves most other draws
    /// unchanged, so a race can survive when a failing run is shrunk to fewer requests.
    pub draws_per_message: bool,
}

impl Default for TestOptions {
    fn default() -> TestOptions {
        TestOptions {
            agents: AgentOptions::default(),
            limits: Limits::DEFAULT,
            segment_bytes: 64 << 20,
            table_shards: 64,
            rare_branches: false,
            draws_per_message: false,
        }
    }
}
