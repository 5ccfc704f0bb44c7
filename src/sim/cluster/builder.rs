//! The public builder for a cluster.

use kvsim_core::storage::wal::SyncPolicy;

use super::{Backing, Cluster, ClusterConfig};
use crate::api::Error;
use crate::api::zone_layout::ZoneLayout;

/// Configures a new [`Cluster`]. The defaults match the command line's.
#[derive(Clone, Debug)]
#[must_use]
pub struct ClusterBuilder(pub(super) ClusterConfig);

impl ClusterBuilder {
    /// Sets the number of nodes, up to 1,024. They are named `node1`, `node2` and so on. The
    /// default is 3.
    pub fn nodes(self, nodes: usize) -> ClusterBuilder {
        ClusterBuilder(ClusterConfig { nodes, ..self.0 })
    }

    /// Assigns the nodes in turn to this many zones, from 1 to 26. The replicas of each key are
    /// spread over the zones, which [`Cluster::locate`] names `a`, `b` and so on. The default is 1.
    pub fn zones(self, zones: usize) -> ClusterBuilder {
        ClusterBuilder(ClusterConfig { zones: ZoneLayout::InTurn(zones), ..self.0 })
    }

    /// Sets the random seed. The same seed and the same calls give the same run. The default is 1.
    pub fn seed(self, seed: u64) -> ClusterBuilder {
        ClusterBuilder(ClusterConfig { seed, ..self.0 })
    }

    /// Sets the number of replicas of each key, from 1 to 7. The default is 3.
    pub fn replicas(self, replicas: u8) -> ClusterBuilder {
        ClusterBuilder(ClusterConfig { replicas, ..self.0 })
    }

    /// Sets the number of virtual nodes of a node of weight 1, from 1 to 4,096. The default is 128.
    pub fn vnodes(self, vnodes: u16) -> ClusterBuilder {
        ClusterBuilder(ClusterConfig { vnodes, ..self.0 })
    }

    /// Sets when nodes fsync their WALs, which determines what survives a
    /// [power loss](Cluster::power_loss). The default is [`SyncPolicy::Interval`].
    pub fn sync(self, sync: SyncPolicy) -> ClusterBuilder {
        ClusterBuilder(ClusterConfig { sync, ..self.0 })
    }

    /// Starts the cluster. Its disks are in memory.
    ///
    /// # Errors
    /// E401 for a setting out of range.
    pub fn build(self) -> Result<Cluster, Error> {
        Cluster::open(self.0, Backing::Memory).map(|(cluster, _)| cluster)
    }
}
