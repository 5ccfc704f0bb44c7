//! Dry runs of ring changes, and the reports of the data that a change has moved.

use super::Cluster;
use crate::api::movement::MoveTracker;
use crate::api::{Error, PairReport, RingChangeReport, RingPlan};
use crate::protocol::ring_change::{Change, TransferStats};
use crate::types::{Key, Time};

impl Cluster {
    /// Does a dry run of [`Cluster::add_node`], with the same errors. It reads the values that would move. O(keys).
    pub fn plan_add_node(&self, label: &str, weight: f64) -> Result<RingPlan, Error> {
        let member = self.joiner(label, weight)?;
        self.plan(&Change::Add(member))
    }

    /// Does a dry run of [`Cluster::remove_nodes`] with `force`.
    pub fn plan_remove_nodes(&self, labels: &[impl AsRef<str>]) -> Result<RingPlan, Error> {
        let (_, change) = self.removal(labels, true)?;
        self.plan(&change)
    }

    fn plan(&self, change: &Change) -> Result<RingPlan, Error> {
        let is_up = |node| !self.world.is_down(node);
        RingPlan::of(&self.world.topology, change, &self.world.stored_keys(), &is_up, &|node, key| {
            self.world.stored_value(node, key)
        })
    }

    /// Starts tracking a change, if nodes join or leave in it.
    pub(super) fn track(&self, change: &Change) -> Option<MoveTracker> {
        // `MoveTracker::open` checks this too, but only after the keys have been listed, which takes O(keys).
        if !matches!(change, Change::Add(_) | Change::Remove(_) | Change::ForceRemove(_)) {
            return None;
        }
        MoveTracker::open(&self.world.topology, change, &self.world.stored_keys())
    }

    pub(super) fn move_report(
        &self,
        tracker: &MoveTracker,
        moved: &TransferStats,
        lost: &[Key],
        started: Time,
    ) -> RingChangeReport {
        let pairs = PairReport::all(moved, |node| self.world.label(node));
        let mut report =
            tracker.report(&self.world.topology, pairs, lost, &self.world.stored_keys(), self.world.now.since(started));
        report.notes.extend(self.world.dir.directory.take_notes());
        report
    }
}
