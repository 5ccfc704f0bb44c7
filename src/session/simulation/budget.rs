//! Limits the events of a session's commands, so that an exercise can always be graded.
//!
//! The budget applies to the past, and not to all that was ever typed, so `back` refunds it. A
//! command that exceeds it is undone. A change of shape is refused if its replay would.

use std::cell::Cell;

use kvsim_core::types::Duration;
use kvsim_sim::cluster::Cluster;

use super::Simulation;
use crate::command::{CommandError, CommandResult, ParsedCommand, UsageError, Work};
use crate::session::input::{LostStep, Typed};
use crate::session::interrupt;
use crate::session::progress::Progress;

#[derive(Clone, Copy)]
pub struct Budget {
    /// The events that the cluster had run when the budget began.
    start: u64,
    events: u64,
}

/// The events that a session has run on all its clusters.
#[derive(Default)]
pub struct Effort {
    /// Those of replays that have failed, of copies, and of clusters that were replaced.
    discarded: Cell<u64>,
}

impl Budget {
    fn starting_on(cluster: &Cluster, events: u64) -> Budget {
        Budget { start: cluster.inspect().events_run(), events }
    }

    fn limit(self) -> u64 {
        self.start + self.events
    }

    /// Makes the commands of `cluster` stop beyond the budget.
    pub fn impose(budget: Option<Budget>, cluster: &mut Cluster) {
        cluster.session().limit_events(budget.map(Budget::limit));
    }

    /// Fails with the budget if `cluster` has exceeded it.
    pub fn check(budget: Option<Budget>, cluster: &Cluster) -> Result<(), Budget> {
        match budget {
            Some(budget) if cluster.inspect().events_run() > budget.limit() => Err(budget),
            _ => Ok(()),
        }
    }

    pub fn exceeded(self) -> CommandError {
        UsageError::OverBudget { events: self.events }.into()
    }
}

impl Effort {
    /// Counts the events of a cluster that is not, or no longer, that of the session.
    pub fn discard(&self, cluster: &Cluster) {
        self.add(cluster.inspect().events_run());
    }

    /// Counts the events of a replay that has exceeded `budget`.
    pub fn waste(&self, budget: Budget) {
        self.add(budget.limit());
    }

    fn add(&self, events: u64) {
        self.discarded.update(|discarded| discarded + events);
    }
}

impl Simulation {
    /// Lets the commands from now on run this many `events`, or any number.
    pub fn set_budget(&mut self, events: Option<u64>) {
        self.budget = events.map(|events| Budget::starting_on(self.cluster(), events));
        Budget::impose(self.budget, &mut self.player.cluster);
    }

    /// Counts the events of this cluster and of all replays.
    pub fn events_in_all(&self) -> u64 {
        self.effort.discarded.get() + self.cluster().inspect().events_run()
    }

    /// Returns the error for a past that exceeds the budget.
    pub fn overdraft(&self) -> Option<CommandError> {
        Budget::check(self.budget, self.cluster()).err().map(Budget::exceeded)
    }

    /// Returns a copy of the cluster on which `duration` has passed, unless that takes more than
    /// this many `events`. The session must have no data directory.
    pub fn cluster_after(
        &self,
        duration: Duration,
        events: u64,
    ) -> Result<Option<Cluster>, CommandError> {
        let mut cluster = self.copy_of_cluster(usize::MAX)?;
        let budget = Budget::starting_on(&cluster, events);
        Budget::impose(Some(budget), &mut cluster);
        cluster.advance_with_progress(duration, |_| {});
        self.effort.add(cluster.inspect().events_run() - budget.start);
        if self.interrupt.is_set() {
            return Err(interrupt::stopped(Work::Replay));
        }
        Ok(Budget::check(Some(budget), &cluster).is_ok().then_some(cluster))
    }

    /// Like [`Simulation::apply`], but a command that exceeds the budget is undone, and counts as
    /// refused.
    pub(super) fn apply_within_budget(
        &mut self,
        typed: Typed,
        parsed: ParsedCommand,
        progress: &mut dyn Progress,
    ) -> CommandResult {
        let entries = self.journal.past().count();
        let command = parsed.command.clone();
        let result = self.apply(typed.clone(), parsed, progress);
        let Some(error) = self.overdraft() else { return result };

        self.despite_interrupt(|simulation| simulation.return_to_first(entries))?;
        let step = LostStep::from_command(&command, &typed, &error);
        let result = Err(error);
        self.add_answered(typed, step, Some(&result));
        result
    }
}
