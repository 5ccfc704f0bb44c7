//! The settings that the command line gives to every kind of cluster, and those that `config`
//! changes.

use kvsim_core::protocol::hints::HintOptions;
use kvsim_core::protocol::operation::WIDEN_AFTER;
use kvsim_core::storage::wal::SyncPolicy;
use kvsim_core::types::{
    DEFAULT_MAX_VALUE, DEFAULT_REPLICAS, DEFAULT_VNODES, Duration, Level, Levels, named_enum,
};
use serde::Serialize;

use super::report::fields;

/// The settings of a live node, or of a client of live nodes. A simulated cluster has the same
/// defaults.
#[derive(Clone, Debug)]
pub struct ClusterSettings {
    /// The number of replicas of a key.
    pub replicas: u8,
    /// The number of virtual nodes of a node of weight 1.
    pub vnodes: u16,
    /// The number of values in each node's cache.
    pub cache_entries: usize,
    /// The WAL's fsync policy.
    pub sync: SyncPolicy,
    /// The default consistency levels.
    pub levels: Levels,
    /// The timeout of a request.
    pub timeout: Duration,
    /// The size of the largest value, in bytes.
    pub max_value: usize,
    /// True to keep the intact prefix of a corrupt WAL (`--recover prefix`).
    pub recover_prefix: bool,
    /// The settings of hinted handoff.
    pub hints: HintOptions,
    /// The delay before a read asks additional replicas. `None` disables hedging.
    pub hedge: Option<Duration>,
}

impl Default for ClusterSettings {
    fn default() -> ClusterSettings {
        ClusterSettings {
            replicas: DEFAULT_REPLICAS,
            vnodes: DEFAULT_VNODES,
            cache_entries: 1_000,
            sync: SyncPolicy::Interval,
            levels: Levels::both(Level::Quorum),
            timeout: Duration::SECOND,
            max_value: DEFAULT_MAX_VALUE,
            recover_prefix: false,
            hints: HintOptions::default(),
            hedge: Some(WIDEN_AFTER),
        }
    }
}

/// A setting of a simulated cluster that can change during a session, with its value. `None` is
/// off.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Setting {
    /// The number of values in each node's cache.
    CacheEntries(usize),
    /// The WAL's fsync policy.
    #[serde(serialize_with = "fields::sync")]
    Sync(SyncPolicy),
    /// The requests that each node serves per second.
    Capacity(Option<u64>),
    /// The number of requests that can wait at a node that has a capacity.
    Queue(usize),
    /// The age of an operation at which a queue drops its requests.
    #[serde(rename = "shed_virtual_us")]
    Shed(Option<Duration>),
    /// The time after which a read asks further replicas.
    #[serde(rename = "hedge_virtual_us")]
    Hedge(Option<Duration>),
    /// The timeout of a request.
    #[serde(rename = "timeout_virtual_us")]
    Timeout(Duration),
    /// The number of virtual nodes of a node of weight 1. Changing it requires a new cluster.
    Vnodes(u16),
}

named_enum! {
    /// The name of a [`Setting`], which matches its command-line flag.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum SettingName {
        /// See [`Setting::CacheEntries`].
        CacheEntries = "cache-entries",
        /// See [`Setting::Sync`].
        Sync = "sync",
        /// See [`Setting::Capacity`].
        Capacity = "capacity",
        /// See [`Setting::Queue`].
        Queue = "queue",
        /// See [`Setting::Shed`].
        Shed = "shed",
        /// See [`Setting::Hedge`].
        Hedge = "hedge",
        /// See [`Setting::Timeout`].
        Timeout = "timeout",
        /// See [`Setting::Vnodes`].
        Vnodes = "vnodes",
    }
}

impl Setting {
    /// Returns its name.
    pub fn name(self) -> SettingName {
        match self {
            Setting::CacheEntries(_) => SettingName::CacheEntries,
            Setting::Sync(_) => SettingName::Sync,
            Setting::Capacity(_) => SettingName::Capacity,
            Setting::Queue(_) => SettingName::Queue,
            Setting::Shed(_) => SettingName::Shed,
            Setting::Hedge(_) => SettingName::Hedge,
            Setting::Timeout(_) => SettingName::Timeout,
            Setting::Vnodes(_) => SettingName::Vnodes,
        }
    }
}

/// The report of a setting that was changed.
#[derive(Clone, Debug)]
pub struct SettingChange {
    /// The setting before.
    pub old: Setting,
    /// The setting now.
    pub new: Setting,
    /// The number of values that the caches of all nodes have evicted.
    pub evicted: u64,
    /// Notes for the user, as complete sentences.
    pub notes: Vec<String>,
}

impl SettingChange {
    /// Returns the report of a change without side effects.
    pub fn new(old: Setting, new: Setting) -> SettingChange {
        SettingChange { old, new, evicted: 0, notes: Vec::new() }
    }
}
