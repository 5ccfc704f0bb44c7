//! The commands that run the [checkers](super::check), and report their findings.

use std::collections::BTreeMap;

use super::Cluster;
use super::admin::settle::is_settled;
use super::check::convergence::{unfinished_tasks, unfinished_work};
use super::check::probes::Probe;
use super::check::state::StateCheck;
use super::observers::Observers;
use crate::api::CheckReport;
use crate::protocol::hints::HintOutcome;
use crate::types::{Time, Version};

impl Cluster {
    /// Checks every invariant on the present state: RING, FILE-1, WAL-3, CACHE-1, MOVE, STAT-1, HINT, KV, ELECT, MEM.
    pub fn check(&mut self) -> CheckReport {
        let check = StateCheck {
            world: &self.world,
            ring_change: self.ring_change(),
            hints: self.observers.metrics.hint_counts(&self.world),
            operations: self.observers.metrics.sums(),
            checkers: &mut self.observers.checkers,
        };
        check.run()
    }

    /// Describes the first thing that background work has yet to do: elect a leader, end a ring change, restore a node,
    /// deliver hints, make replicas equal, merge logs. It ignores the `absent` nodes, and work that needs them.
    pub fn unfinished_work(&self, absent: &[String]) -> Option<String> {
        unfinished_work(&self.world, !self.changes.is_idle(), absent)
    }

    /// Like [`Cluster::unfinished_work`] for all nodes, but the replicas may differ.
    pub(crate) fn unfinished_tasks(&self) -> Option<String> {
        unfinished_tasks(&self.world, !self.changes.is_idle(), &[])
    }

    /// Returns true if no change or slow commit is in progress, and every node is up, settled and believed alive.
    pub(crate) fn is_at_rest(&self) -> bool {
        let world = &self.world;
        let all = || world.nodes.keys().copied();
        let is_believed = |node| all().all(|observer| observer == node || world.is_believed_alive(observer, node));
        let is_quiet = self.changes.progress(world).is_none() && world.faults.slow_until <= world.now;
        is_quiet && all().all(|node| is_settled(world, node) && is_believed(node))
    }

    /// Turns the watcher on or off. It checks every event, and [`Cluster::check`] reports its findings.
    ///
    /// It changes nothing in the run, but it is slow: use it on small clusters.
    pub fn watch(&mut self, on: bool) {
        self.observers.checkers.watch(&self.world, on);
    }

    /// See [`Checkers::linearizable_since`](super::check::Checkers::linearizable_since).
    pub(crate) fn linearizable_since(&self) -> Time {
        self.observers.checkers.linearizable_since(&self.world)
    }

    /// Returns the first violation that was found as it happened, with its time.
    pub fn first_violation(&self) -> Option<&(Time, String)> {
        self.observers.checkers.violations.0.first()
    }

    /// Returns the number of hits of each probe since the watcher was [turned on](Cluster::watch). Probes without a hit
    /// are left out.
    pub fn probes(&self) -> BTreeMap<Probe, u64> {
        let world = &self.world;
        let Observers { checkers, metrics, .. } = &self.observers;
        let Some(watcher) = &checkers.watcher else { return BTreeMap::new() };
        // The cluster counts these anyway, so they are not hit one by one.
        let counted = [
            (Probe::ReadRepair, metrics.read_repairs),
            (Probe::HintExpired, metrics.hint_counts(world).ended(HintOutcome::Expired)),
            (Probe::NoRoomForHint, metrics.hint_counts(world).ended(HintOutcome::NoRoom)),
            (Probe::Cleared, u64::from(world.topology.record().cleared_before > Version::ZERO)),
            (Probe::LostToSkew, checkers.acks.lost_to_skew.count),
            (Probe::StaleAtOne, checkers.values.stale),
        ];
        counted.into_iter().filter(|(_, count)| *count > 0).chain(watcher.probes.clone()).collect()
    }
}
