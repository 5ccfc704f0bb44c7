//! The commands that run the [checkers](super::check), and report their findings.

use super::Cluster;
use super::change::ChangeLog;
use super::check::state::StateCheck;
use super::observers::Observers;
use super::view::WorldView;
use super::world::World;
use crate::api::CheckReport;

impl Cluster {
    /// Checks every invariant against the current state. `kvsim guide testing` lists them.
    pub fn check(&mut self) -> CheckReport {
        let report = check_state(&self.world, &self.changes, &mut self.observers, &mut |_| true);
        let Some(report) = report else { unreachable!("nothing stops it") };
        report
    }

    /// Like [`Cluster::check`], but returns `None` after an interrupt. If the logs are large, it calls `progress` with the
    /// percent done.
    #[doc(hidden)]
    pub fn check_with_progress(&mut self, progress: &mut dyn FnMut(u8)) -> Option<CheckReport> {
        let is_long = self.world.log_bytes() > LONG_CHECK_BYTES;
        check_state(&self.world, &self.changes, &mut self.observers, &mut |percent| {
            if is_long {
                progress(percent);
            }
            !self.interrupt.poll(&self.world)
        })
    }
}

/// Runs a [`StateCheck`], and lets the outside observer add to its report.
fn check_state(
    world: &World,
    changes: &ChangeLog,
    observers: &mut Observers,
    goes_on: &mut dyn FnMut(u8) -> bool,
) -> Option<CheckReport> {
    let Observers { checkers, metrics, outside, .. } = observers;
    let check = StateCheck {
        world,
        checkers,
        is_observed: outside.is_some(),
        ring_change: changes.progress(world),
        hints: metrics.hint_counts(world),
        operations: metrics.sums(),
    };
    let mut report = check.run(goes_on)?;

    if let Some(outside) = outside {
        outside.check(&WorldView::new(world, checkers, metrics), &mut report);
    }
    Some(report)
}

/// Smaller logs are checked within some hundredths of a second.
const LONG_CHECK_BYTES: u64 = 4 << 20;
