//! The commands that run the [checkers](super::check), and report their findings.

use std::collections::BTreeMap;

use super::Cluster;
use super::admin::settle::is_settled;
use super::change::ChangeLog;
use super::check::convergence::{unfinished_tasks, unfinished_work};
use super::check::probes::Probe;
use super::check::state::StateCheck;
use super::observers::Observers;
use super::world::World;
use crate::api::CheckReport;
use crate::protocol::hints::HintOutcome;
use crate::types::{Time, Version};

impl Cluster {
    /// Checks every invariant on the present state: RING, FILE-1, WAL-3, CACHE-1, MOVE, STAT-1, HINT, KV, ELECT, MEM.
    pub fn check(&mut self) -> CheckReport {
        let check = state_check(&self.world, &self.changes, &mut self.observers);
        let Some(report) = check.run(&mut |_| true) else { unreachable!("nothing stops it") };
        report
    }

    /// Like [`Cluster::check`], but returns `None` after an interrupt. If the logs are large, it calls `progress` with the
    /// percent done.
    pub(super) fn check_with_progress(&mut self, progress: &mut dyn FnMut(u8)) -> Option<CheckReport> {
        let is_long = self.world.quick_stats().log_bytes > LONG_CHECK_BYTES;
        state_check(&self.world, &self.changes, &mut self.observers).run(&mut |percent| {
            if is_long {
                progress(percent);
            }
            !self.interrupt.poll(&self.world.interrupt, self.world.now)
        })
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
            (Probe::QueueFull, world.queue_counts().overflowed),
            (Probe::RequestShed, world.queue_counts().shed),
        ];
        counted.into_iter().filter(|(_, count)| *count > 0).chain(watcher.probes.clone()).collect()
    }
}

fn state_check<'a>(world: &'a World, changes: &ChangeLog, observers: &'a mut Observers) -> StateCheck<'a> {
    let Observers { checkers, metrics, .. } = observers;
    StateCheck {
        world,
        checkers,
        ring_change: changes.progress(world),
        hints: metrics.hint_counts(world),
        operations: metrics.sums(),
    }
}

/// Smaller logs are checked within some hundredths of a second.
const LONG_CHECK_BYTES: u64 = 4 << 20;
