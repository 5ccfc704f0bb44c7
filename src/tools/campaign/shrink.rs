//! Makes a failing run smaller: it leaves out steps, nodes and keys as long as the same invariant is violated.
//!
//! Steps go in runs that are halved until nothing more can be left out (Zeller and Hildebrandt, "Simplifying and
//! Isolating Failure-Inducing Input", 2002). The result is a seed's plan with holes, so it is the same on every machine.

use std::collections::BTreeSet;

use super::plan::{PlanStep, SeedPlan};
use super::seed_run::{SeedOutcome, Violation};

/// The work after which the search ends: that of about a hundred seeds. A limit by the clock would give each machine
/// another report.
pub const MAX_MESSAGES: u64 = 1_000_000;

/// Returns a smaller plan in which `play` finds a violation of the same invariant. No single step of it can be left out,
/// unless `stop` or the limit of [`MAX_MESSAGES`] has ended the search early.
pub fn shrink(
    plan: &SeedPlan,
    violation: &Violation,
    play: &dyn Fn(&SeedPlan) -> SeedOutcome,
    stop: &dyn Fn() -> bool,
) -> SeedPlan {
    let mut shrinker = Shrinker { best: plan.clone(), invariant: violation.invariant(), play, stop, messages: 0 };
    // The first try only cuts the plan off at its violation.
    shrinker.try_change(|_| {});
    shrinker.try_change(|plan| plan.config.rare_branches = false);
    shrinker.try_change(|plan| plan.outage = None);

    shrinker.leave_out_kinds();
    shrinker.leave_out_runs();
    while shrinker.best.config.nodes > 1 && shrinker.try_change(|plan| plan.config.nodes -= 1) {}
    // A smaller cluster may fail with fewer steps.
    shrinker.leave_out_runs();
    shrinker.best
}

struct Shrinker<'a> {
    best: SeedPlan,
    invariant: &'a str,
    play: &'a dyn Fn(&SeedPlan) -> SeedOutcome,
    stop: &'a dyn Fn() -> bool,
    /// The messages of all tries so far.
    messages: u64,
}

impl Shrinker<'_> {
    fn is_over(&self) -> bool {
        self.messages >= MAX_MESSAGES || (self.stop)()
    }

    /// Applies `change` to the best plan if it still fails in the same way. Returns true if it does.
    fn try_change(&mut self, change: impl FnOnce(&mut SeedPlan)) -> bool {
        let mut plan = self.best.clone();
        change(&mut plan);
        if self.is_over() {
            return false;
        }

        let outcome = (self.play)(&plan);
        self.messages += outcome.messages;
        let Some(violation) = outcome.violation else { return false };
        // A violation of another invariant may be another bug.
        if violation.invariant() != self.invariant {
            return false;
        }

        // Steps after the violation have nothing to do with it.
        plan.steps.truncate(violation.steps);
        self.best = plan;
        true
    }

    /// Tries to leave out all faults of one kind at once, and all requests for one key.
    fn leave_out_kinds(&mut self) {
        let name = |step: &PlanStep| match step {
            PlanStep::Request(request) => Some(request.key.clone()),
            PlanStep::Nemesis(op) => Some(op.name().to_owned()),
            PlanStep::Advance(_) | PlanStep::Check => None,
        };
        let names: BTreeSet<String> = self.best.steps.iter().filter_map(name).collect();
        for left_out in names {
            self.try_change(|plan| plan.steps.retain(|step| name(step).as_ref() != Some(&left_out)));
        }
    }

    fn leave_out_runs(&mut self) {
        let mut length = self.best.steps.len().div_ceil(2);
        while length > 0 && !self.is_over() {
            let mut start = 0;
            let mut is_smaller = false;
            while start < self.best.steps.len() {
                let end = (start + length).min(self.best.steps.len());
                // One check stays in the place of a run, since it may be the check that finds the violation.
                let keeps_check = length > 1 && self.best.steps[start..end].contains(&PlanStep::Check);
                let leave_out = |plan: &mut SeedPlan| {
                    plan.steps.drain(start..end);
                    if keeps_check {
                        plan.steps.insert(start, PlanStep::Check);
                    }
                };

                // Replacing a lone check by a check would succeed for ever.
                let removes_steps = end - start > usize::from(keeps_check);
                if removes_steps && self.try_change(leave_out) {
                    // The next run has moved to `start`.
                    is_smaller = true;
                } else {
                    start = end;
                }
            }

            // Single steps are tried again until none can go: leaving one out may have made an earlier one needless.
            if !is_smaller || length > 1 {
                length /= 2;
            }
        }
    }
}

#[cfg(test)]
mod tests;
