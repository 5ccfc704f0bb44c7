//! Dry runs of ring changes, and the reports of the data that a change has moved.

use super::Cluster;
use crate::api::movement::MoveTracker;
use crate::api::{Error, PairReport, RingChangeReport, RingPlan};
use crate::protocol::ring_change::{Change, TransferStats};
use crate::types::{Key, Time};

impl Cluster {
    /// Does a dry run of [`Cluster::add_node`], with the same errors. It reads the values that would move. O(keys).
    pub fn plan_add_node(&self, label: &str, weight: f64) -> Result<RingPlan, Error> {
        self.plan(&Change::Add(self.joiner(label, weight)?))
    }

    /// Does a dry run of [`Cluster::remove_nodes`] with `force`.
    pub fn plan_remove_nodes(&self, labels: &[impl AsRef<str>]) -> Result<RingPlan, Error> {
        self.plan(&self.removal(labels, true)?.1)
    }

    fn plan(&self, change: &Change) -> Result<RingPlan, Error> {
        let is_up = |node| !self.is_down(node);
        RingPlan::of(&self.topology, change, &self.stored_keys(), &is_up, &|node, key| self.stored_value(node, key))
    }

    /// Starts tracking a change, if nodes join or leave in it.
    pub(super) fn track(&self, change: &Change) -> Option<MoveTracker> {
        let moves_data = matches!(change, Change::Add(_) | Change::Remove(_) | Change::ForceRemove(_));
        MoveTracker::open(&self.topology, change, &moves_data.then(|| self.stored_keys())?)
    }

    pub(super) fn move_report(
        &self,
        tracker: &MoveTracker,
        moved: &TransferStats,
        lost: &[Key],
        started: Time,
    ) -> RingChangeReport {
        let pairs = PairReport::all(moved, |node| self.label(node));
        let mut report = tracker.report(&self.topology, pairs, lost, &self.stored_keys(), self.now.since(started));
        report.notes.extend(self.dir.directory.take_notes());
        report
    }
}
