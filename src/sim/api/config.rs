//! The configuration of a cluster.

use std::ops::RangeInclusive;

use kvsim_core::protocol::agent::AgentOptions;
use kvsim_core::protocol::hints::HintOptions;
use kvsim_core::protocol::operation::WIDEN_AFTER;
use kvsim_core::storage::cache::CacheLimit;
use kvsim_core::storage::store::StoreOptions;
use kvsim_core::storage::wal::{SyncPolicy, WalOptions};
use kvsim_core::types::{
    DEFAULT_MAX_VALUE, DEFAULT_REPLICAS, DEFAULT_VNODES, Duration, Level, Levels, MAX_REPLICAS,
    MAX_VNODES, named_enum,
};

use super::Error;
use super::latency::Latency;
use super::zone_layout::ZoneLayout;

/// The settings of a cluster. A real node takes the same ones, and ignores those that describe the
/// simulated world.
#[derive(Clone, PartialEq, Debug)]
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
    /// The phi at which a silent node is suspected, within [`PHI_THRESHOLDS`].
    pub phi: u8,
    /// The time between two repairs that the leader starts on its own. `None` disables them.
    pub repair_every: Option<Duration>,
}

/// The thresholds that the failure detector may have. With a lower one, a node that is cut off
/// would accuse all others before it notices that the fault is its own. With a higher one, a death
/// could go unnoticed for longer than the ten seconds that commands wait for it.
pub const PHI_THRESHOLDS: RangeInclusive<u8> = 3..=12;

impl Default for ClusterConfig {
    fn default() -> ClusterConfig {
        let agent = AgentOptions::default();
        ClusterConfig {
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
            phi: agent.membership.detector.convict_at as u8,
            repair_every: agent.repair_every,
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
    /// Returns the options of a node's store.
    pub fn store_options(&self) -> StoreOptions {
        let wal = WalOptions {
            sync: self.sync,
            recover_prefix: self.recover_prefix,
            ..WalOptions::default()
        };
        StoreOptions { wal, cache: CacheLimit::Entries(self.cache_entries), shards: SHARDS }
    }

    /// Returns the options of a simulated node's gossip, elections and repairs.
    pub fn agent_options(&self) -> AgentOptions {
        let mut options =
            AgentOptions { repair_every: self.repair_every, ..AgentOptions::default() };
        options.membership.detector.convict_at = self.phi.into();
        options
    }

    /// Fails if the ring's settings are out of range, because a node could not read such a topology
    /// back from its WAL.
    pub(crate) fn validate(&self) -> Result<(), Error> {
        let settings = [
            ("replicas", self.replicas.into(), MAX_REPLICAS),
            ("vnodes", self.vnodes.into(), MAX_VNODES.into()),
        ];
        for (setting, value, max) in settings {
            if !(1..=max).contains(&value) {
                return Err(Error::Setting { setting, given: value, least: 1, most: max });
            }
        }
        Ok(())
    }
}

/// The side effects of changing the settings of a running cluster.
#[derive(Clone, Debug, Default)]
pub struct ConfigEffects {
    /// The number of values that the caches of all nodes have evicted.
    pub evicted: u64,
    /// Notes for the user, as complete sentences.
    pub notes: Vec<String>,
}

/// The processing capacity of each simulated node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Capacity {
    /// The requests that a node serves per second, at least 1. Each replica of an operation gets
    /// one.
    pub rate: u64,
    /// The service time distribution. Its mean is `1 / rate` seconds.
    pub service: ServiceTime,
    /// The bytes of keys and values per second, in requests and replies together. With `None` bytes
    /// are free.
    pub bandwidth: Option<u64>,
    /// The maximum queue length per node. A queue is also limited to about 256 MiB.
    pub queue: usize,
    /// The age of an operation at which its requests are dropped instead of served.
    pub shed: Option<Duration>,
}

named_enum! {
    /// The distribution of service times.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum ServiceTime {
        /// Every request takes the same time. Under random arrivals, the node is an M/D/1 queue.
        Fixed = "fixed",
        /// The times are exponential: M/M/1.
        Exponential = "exp",
    }
}

impl Capacity {
    /// Returns a capacity of `rate` requests per second, with the defaults of the command line.
    pub fn new(rate: u64) -> Capacity {
        Capacity { rate, service: ServiceTime::Fixed, bandwidth: None, queue: 10_000, shed: None }
    }

    /// Returns the mean cost of a request that carries `bytes` of keys and values.
    pub fn mean_cost(&self, bytes: usize) -> Duration {
        Duration::from_micros((self.mean_service_us() + self.transfer_us(bytes)) as u64)
    }

    pub(crate) fn mean_service_us(&self) -> f64 {
        Duration::SECOND.as_micros() as f64 / self.rate.max(1) as f64
    }

    pub(crate) fn transfer_us(&self, bytes: usize) -> f64 {
        let Some(bandwidth) = self.bandwidth else { return 0.0 };
        bytes as f64 * Duration::SECOND.as_micros() as f64 / bandwidth.max(1) as f64
    }
}

/// The shards of a node's table. Only one thread uses it.
const SHARDS: usize = 16;
