//! A failing run made smaller: steps, nodes and keys are left out as long as the same invariant is violated.
//!
//! Steps go in runs that are halved as long as nothing more can be left out (Zeller and Hildebrandt, "Simplifying and
//! Isolating Failure-Inducing Input", 2002). What is left is a seed's plan with holes, so it is the same on every machine.

use std::collections::BTreeSet;

use super::plan::{PlanStep, SeedPlan};
use super::seed_run::{SeedOutcome, Violation};

/// A smaller plan with a violation of the same invariant, as [`play`](super::seed_run::play) finds it. No single step of it
/// can be left out, unless `stop` has ended the search early.
pub fn shrink(
    plan: &SeedPlan,
    violation: &Violation,
    play: &dyn Fn(&SeedPlan) -> SeedOutcome,
    stop: &dyn Fn() -> bool,
) -> SeedPlan {
    let mut shrinking = Shrinker { best: plan.clone(), violation: violation.clone(), play, stop };
    shrinking.try_plan(plan.clone());
    shrinking.try_plan(SeedPlan { rare_branches: false, ..shrinking.best.clone() });
    shrinking.try_plan(SeedPlan { outage: None, ..shrinking.best.clone() });
    shrinking.leave_out_kinds();
    shrinking.leave_out_runs();
    shrinking.leave_out_nodes();
    shrinking.leave_out_runs();
    shrinking.best
}

struct Shrinker<'a> {
    best: SeedPlan,
    violation: Violation,
    play: &'a dyn Fn(&SeedPlan) -> SeedOutcome,
    stop: &'a dyn Fn() -> bool,
}

impl Shrinker<'_> {
    /// Takes `plan` if it still fails in the same way.
    fn try_plan(&mut self, plan: SeedPlan) -> bool {
        if (self.stop)() {
            return false;
        }
        match (self.play)(&plan).violation {
            Some(violation) if violation.invariant() == self.violation.invariant() => {
                (self.best, self.violation) = (plan, violation);
                // What came after the violation has nothing to do with it.
                self.best.steps.truncate(self.violation.steps);
                true
            }
            _ => false,
        }
    }

    /// All disturbances of a kind at once, then all questions about a key.
    fn leave_out_kinds(&mut self) {
        let name = |step: &PlanStep| match step {
            PlanStep::Request(ask) => Some(ask.key.clone()),
            PlanStep::Nemesis(disturbance) => Some(disturbance.name().to_owned()),
            PlanStep::Advance(_) | PlanStep::Check => None,
        };
        let names: BTreeSet<String> = self.best.steps.iter().filter_map(name).collect();
        for left_out in names {
            let mut plan = self.best.clone();
            plan.steps.retain(|step| name(step).as_ref() != Some(&left_out));
            self.try_plan(plan);
        }
    }

    fn leave_out_runs(&mut self) {
        let mut length = self.best.steps.len().div_ceil(2);
        while length > 0 && !(self.stop)() {
            let mut start = 0;
            let mut is_smaller = false;
            while start < self.best.steps.len() {
                let end = (start + length).min(self.best.steps.len());
                let mut plan = self.best.clone();
                let left_out: Vec<PlanStep> = plan.steps.drain(start..end).collect();
                // Without the check that found it nothing would be found.
                let is_kept = |step: &&PlanStep| matches!(step, PlanStep::Check);
                let checks = left_out.iter().filter(is_kept).take(1).cloned();
                if length > 1 {
                    plan.steps.splice(start..start, checks);
                }
                if plan.steps.len() < self.best.steps.len() && self.try_plan(plan) {
                    is_smaller = true;
                } else {
                    start = end;
                }
            }
            if !is_smaller || length > 1 {
                length /= 2;
            }
        }
    }

    fn leave_out_nodes(&mut self) {
        while self.best.nodes > 1 {
            let plan = SeedPlan { nodes: self.best.nodes - 1, ..self.best.clone() };
            if !self.try_plan(plan) {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests;
