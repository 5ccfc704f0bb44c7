//! A seed as a replay that may leave the original run.

use super::{RunResult, SeedRun, Violation};
use crate::campaign::plan::{PlanStep, SeedPlan};
use crate::cluster::{Branch, Cluster};
use crate::error::Error;

/// Plays a plan to its end, to a violation, or until `is_done`. Requests are named by their number in the plan.
pub fn play_branch(
    plan: &SeedPlan,
    branch: Branch,
    is_done: &dyn Fn(&Cluster) -> bool,
) -> Result<(Branch, Option<Violation>), Error> {
    let mut episode = SeedRun { is_done, ..SeedRun::new(plan)? };
    episode.cluster.keep_only_counts();
    episode.cluster.start_branch(branch);
    let ended = episode.catch_panic(|episode| {
        let mut requests = 0..;
        for step in &plan.steps {
            let request = if matches!(step, PlanStep::Request(_)) { requests.next() } else { None };
            episode.cluster.begin_step(request, || format!("'{step}'"));
            episode.take_step(step)?;
            episode.stop_if_done()?;
        }
        episode.cluster.begin_step(None, || match plan.outage {
            Some(_) => "the healing begins, for a quorum of the nodes only".to_owned(),
            None => "the healing begins".to_owned(),
        });
        episode.check().and_then(|()| episode.heal())
    });
    Ok((episode.cluster.into_branch(), ended.err().filter(|violation| violation.what != DONE)))
}

impl SeedRun<'_> {
    /// Leaves a replay that is done in the way a violation does, from any depth of the healing.
    pub(super) fn stop_if_done(&self) -> RunResult {
        if (self.is_done)(&self.cluster) { self.violated(DONE) } else { Ok(()) }
    }
}

const DONE: &str = "the replay is done";
