//! Makes a failing run smaller: it leaves out steps, nodes and keys as long as the same invariant
//! is violated.
//!
//! Steps go in runs that are halved until nothing more can be left out (Zeller and Hildebrandt,
//! "Simplifying and Isolating Failure-Inducing Input", 2002). The result is a [`Story`], which is
//! the same on every machine.

use std::collections::BTreeSet;

use kvsim_core::types::Invariant;

use super::plan::{PlanStep, SeedPlan};
use super::seed_run::SeedOutcome;
use super::story::Story;

/// The work after which the search ends: that of about a hundred seeds. A limit by the clock would
/// give each machine another report.
pub(crate) const MAX_MESSAGES: u64 = 1_000_000;

/// Returns a part of the first `steps` of `plan` in which `play` finds a violation of `invariant`
/// too. No single action of it can be left out, unless `stop` or the limit of [`MAX_MESSAGES`] has
/// ended the search early.
pub fn shrink(
    plan: &SeedPlan,
    invariant: Invariant,
    steps: usize,
    play: &dyn Fn(&SeedPlan) -> SeedOutcome,
    stop: &dyn Fn() -> bool,
) -> Story {
    let mut shrinker =
        Shrinker { plan, best: Story::new(plan), invariant, play, stop, messages: 0 };
    shrinker.best.cut(steps);
    shrinker.try_change(|story| story.has_rare_branches = false);
    shrinker.try_change(|story| story.has_outage = false);

    shrinker.leave_out_kinds();
    shrinker.leave_out_runs();
    // A violation during the healing may not need the time after the last action.
    shrinker.try_change(|story| story.cut(story.actions.last().map_or(0, |last| last + 1)));
    let nodes = shrinker.best.nodes;
    while shrinker.best.nodes > 1 && shrinker.try_change(|story| story.nodes -= 1) {}
    if shrinker.best.nodes < nodes {
        // A smaller cluster may fail with fewer steps.
        shrinker.leave_out_runs();
    }
    shrinker.best
}

struct Shrinker<'a> {
    plan: &'a SeedPlan,
    best: Story,
    invariant: Invariant,
    play: &'a dyn Fn(&SeedPlan) -> SeedOutcome,
    stop: &'a dyn Fn() -> bool,
    /// The messages of all tries so far.
    messages: u64,
}

impl Shrinker<'_> {
    fn is_over(&self) -> bool {
        self.messages >= MAX_MESSAGES || (self.stop)()
    }

    /// Applies `change` to the best story if it still fails in the same way. Returns true if it
    /// does.
    fn try_change(&mut self, change: impl FnOnce(&mut Story)) -> bool {
        let mut story = self.best.clone();
        change(&mut story);
        if story == self.best || self.is_over() {
            return false;
        }

        let outcome = (self.play)(&story.part_of(self.plan));
        self.messages += outcome.messages;
        // A violation of another invariant may be another bug.
        if outcome.violation.is_none_or(|it| it.invariant != self.invariant) {
            return false;
        }

        // Steps after the violation have nothing to do with it.
        let not_played = story.steps(self.plan).nth(outcome.steps);
        story.cut(not_played.unwrap_or(story.end));
        self.best = story;
        true
    }

    /// Tries to leave out all requests at once, then all faults of one kind, and all requests for
    /// one key.
    fn leave_out_kinds(&mut self) {
        let steps = &self.plan.steps;
        self.try_change(|story| {
            story.actions.retain(|number| matches!(steps[*number], PlanStep::Nemesis(_)))
        });

        let name = |number: &usize| match &steps[*number] {
            PlanStep::Request(request) => Some(request.key.as_str()),
            PlanStep::Nemesis(op) => Some(op.name()),
            PlanStep::Advance(_) | PlanStep::Check => None,
        };
        let names: BTreeSet<&str> = self.best.actions.iter().filter_map(name).collect();
        for left_out in names {
            self.try_change(|story| story.actions.retain(|number| name(number) != Some(left_out)));
        }
    }

    fn leave_out_runs(&mut self) {
        let mut length = self.best.actions.len().div_ceil(2);
        while length > 0 && !self.is_over() {
            let mut start = 0;
            let mut is_smaller = false;
            while start < self.best.actions.len() {
                let end = (start + length).min(self.best.actions.len());
                if self.try_change(|story| drop(story.actions.drain(start..end))) {
                    // The next run has moved to `start`.
                    is_smaller = true;
                } else {
                    start = end;
                }
            }

            // Single steps are tried again until none can go: leaving one out may have made an
            // earlier one needless.
            if !is_smaller || length > 1 {
                length /= 2;
            }
        }
    }
}

#[cfg(test)]
mod tests;
