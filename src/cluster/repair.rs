//! One pass of repair on demand: the replicas of every range are made equal. And what all passes have done, those too that a
//! leader began by itself.

use super::report::{PairReport, RepairCounts, RepairReport};
use super::{AdminCommand, AdminResult, Cluster, NodeId};
use crate::error::Error;
use crate::protocol::ring_change::TransferStats;
use crate::types::Time;

impl Cluster {
    /// Has the replicas of every range compared, and tell each other of their versions where they differ, until all hold
    /// the newest of each key. Nodes that do not answer are left out and named. Tombstones that all replicas of a range
    /// have may be dropped after it. A few digests travel for each version that is missing somewhere, and the versions.
    ///
    /// E135 without nodes; E136 when none of them answers; E301 while the ring changes.
    pub fn repair(&mut self) -> Result<RepairReport, Error> {
        match self.carry_out(AdminCommand::Repair)? {
            AdminResult::Repaired(report) => Ok(report),
            _ => unreachable!("a repair ends with a report of it"),
        }
    }

    pub(super) fn check_repair(&self) -> Result<(), Error> {
        self.check_no_change()?;
        if self.simulation.nodes.is_empty() {
            return Err(Error::NoNodes);
        }
        if let Some(first) =
            self.simulation.nodes.keys().next().filter(|_| self.simulation.nodes.keys().all(|node| self.is_down(*node)))
        {
            return Err(Error::NodeDown { label: self.label(*first) });
        }
        Ok(())
    }
}

impl RepairReport {
    /// Reports a repair that is complete, with the nodes' names.
    pub fn of(moved: &TransferStats, label: impl Fn(NodeId) -> String, took: Time) -> RepairReport {
        let pairs = PairReport::all(moved, &label).into_iter().filter(|pair| pair.keys > 0).collect();
        let left_out = moved.left_out.iter().copied().map(label).collect();
        RepairReport { pairs, left_out, compared: moved.compared, took }
    }
}

impl RepairCounts {
    /// A pass is complete.
    pub(super) fn count(&mut self, moved: &TransferStats) {
        self.passes += 1;
        self.digests += moved.compared.digests;
        self.versions_streamed += versions(moved);
        self.bytes_streamed += moved.pairs.values().map(|pair| pair.bytes).sum::<u64>();
        self.tombstones_collectable += moved.compared.tombstones;
        self.values_dropped += moved.compared.dropped;
    }
}

/// How many versions were news to the nodes that a repair brought them to.
pub(super) fn versions(moved: &TransferStats) -> u64 {
    moved.pairs.values().map(|pair| pair.keys).sum()
}
