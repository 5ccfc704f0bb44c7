//! Admin commands that overlap, as those of several operators do. Each must get its own result
//! (MOVE-5).

use std::collections::BTreeSet;
use std::task::Poll;

use kvsim_core::types::{Invariant, Violation};
use kvsim_sim::api::{AdminResult, Error};
use kvsim_sim::cluster::view::WorldView;

use super::SeedRun;
use super::healing::POLL_INTERVAL;
use crate::plan::NemesisOp;
use crate::watcher::probes::Probe;

impl SeedRun<'_> {
    /// Starts all commands before any of them reaches the leader. Returns the last error if none
    /// has started.
    pub(super) fn start_jobs(&mut self, ops: &[NemesisOp]) -> Result<(), Error> {
        let before = self.jobs.len();
        let mut refused = Ok(());
        for op in ops {
            let Some(command) = op.command() else { continue };
            match self.cluster.start_admin(command) {
                Ok(job) => self.jobs.push((op.clone(), job)),
                Err(error) => refused = Err(error),
            }
        }
        if self.jobs.len() > before { Ok(()) } else { refused }
    }

    /// Waits until the other nodes have declared these dead, if they are. A forced removal waits
    /// for that, and would often begin only after the plan has ended.
    pub(super) fn await_detection(&mut self, names: &[String]) {
        let deadline = self.cluster.now() + self.cluster.world_view().belief_bound();
        while self.cluster.now() < deadline
            && has_unnoticed_death(&self.cluster.world_view(), names)
        {
            self.cluster.advance(POLL_INTERVAL);
        }
    }

    /// Advances the jobs. Returns a violation if one ends with the result of another command.
    pub(super) fn poll_jobs(&mut self) -> Option<Violation> {
        let mut wrong = None;
        self.jobs.retain_mut(|(op, job)| {
            let Poll::Ready(result) = job.poll(&mut self.cluster) else { return true };
            if let Ok(AdminResult::Reappointed { .. }) = result {
                *self.outcome.probes.entry(Probe::ForcedRepair).or_default() += 1;
            }
            if result.is_ok_and(|result| !is_result_of(op, &result)) {
                wrong = Some(Violation::new(
                    Invariant::Move5,
                    format!("'{op}'"),
                    "the result of another command",
                    "its own",
                ));
            }
            false
        });
        wrong
    }
}

fn has_unnoticed_death(world: &WorldView, names: &[String]) -> bool {
    let hosts = &world.hosts;
    let mut dead =
        hosts.ids().filter(|id| hosts.is_down(**id) && names.contains(&hosts.name(**id)));
    dead.any(|id| hosts.agents().any(|(observer, _)| hosts.is_believed_alive(observer, *id)))
}

fn is_result_of(op: &NemesisOp, result: &AdminResult) -> bool {
    match (op, result) {
        (NemesisOp::Join(node, ..), AdminResult::Added(report)) => report.nodes == [node.as_str()],
        (NemesisOp::Leave { nodes, force }, AdminResult::Removed(report)) => {
            let removed: BTreeSet<_> = report.nodes.iter().collect();
            let named: BTreeSet<_> = nodes.iter().collect();
            // A forced removal may have ended a change that took some of its nodes out.
            removed == named || (*force && !removed.is_empty() && removed.is_subset(&named))
        }
        (NemesisOp::Repair | NemesisOp::ForceRepair, AdminResult::Repaired(_))
        | (NemesisOp::ForceRepair, AdminResult::Reappointed { .. })
        | (NemesisOp::Clear, AdminResult::Cleared(_)) => true,
        _ => false,
    }
}
