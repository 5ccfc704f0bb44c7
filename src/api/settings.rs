//! The settings that the command line gives to every kind of cluster.

use crate::protocol::hints::HintOptions;
use crate::protocol::resends::ResendOptions;
use crate::storage::log::SyncPolicy;
use crate::types::{DEFAULT_COPIES, DEFAULT_MAX_VALUE, DEFAULT_VNODES, Duration, Level, Levels};

/// The settings of a live node, or of a client of live nodes. A simulated cluster has the same defaults.
#[derive(Clone, Debug)]
pub struct ClusterSettings {
    /// The number of replicas of a key.
    pub replicas: u8,
    /// The number of virtual nodes of a node of weight 1.
    pub vnodes: u16,
    /// The number of values in each node's cache.
    pub cache_entries: usize,
    /// The policy for syncing logs.
    pub sync: SyncPolicy,
    /// The consistency levels of requests that name none.
    pub levels: Levels,
    /// The timeout of a request.
    pub timeout: Duration,
    /// The size of the largest value, in bytes.
    pub max_value: usize,
    /// True to keep the intact prefix of a damaged log (`--recover prefix`).
    pub recover_prefix: bool,
    /// The settings of hinted handoff.
    pub hints: HintOptions,
    /// The settings of hedged reads and re-sends.
    pub resends: ResendOptions,
}

impl Default for ClusterSettings {
    fn default() -> ClusterSettings {
        ClusterSettings {
            replicas: DEFAULT_COPIES,
            vnodes: DEFAULT_VNODES,
            cache_entries: 1_000,
            sync: SyncPolicy::Interval,
            levels: Levels::both(Level::Quorum),
            timeout: Duration::SECOND,
            max_value: DEFAULT_MAX_VALUE,
            recover_prefix: false,
            hints: HintOptions::default(),
            resends: ResendOptions::default(),
        }
    }
}
