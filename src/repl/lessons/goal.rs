//! The goals of an exercise: conditions on the cluster, such as `stale_reads >= 1`.
//!
//! A goal compares the [`Value`] of a [`Subject`] with a target. Totals start at the [`Baseline`],
//! which is captured when the exercise begins.

mod baseline;
mod subject;

use std::cmp::Ordering;

use kvsim_core::types::Time;
use kvsim_sim::cluster::Cluster;

pub(crate) use self::baseline::Baseline;
use self::subject::{Subject, Value};
use crate::session::simulation::Simulation;

/// A condition that compares a cluster property with a number or a word.
#[derive(Clone, Debug)]
pub struct ExerciseGoal {
    /// The goal as a checklist item, such as "node2 is down".
    text: String,
    subject: Subject,
    comparison: Comparison,
    target: Value,
}

/// An item of an exercise's checklist.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GoalStatus {
    /// The goal in words. An unmet goal ends with the current value, if that adds information.
    pub text: String,
    /// True if the cluster meets the goal now.
    pub is_met: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Comparison {
    Equal,
    Unequal,
    Below,
    AtMost,
    Above,
    AtLeast,
}

impl ExerciseGoal {
    /// Parses `MEASURE COMPARISON VALUE`, optionally followed by the goal's text in double quotes.
    /// The measure may have several words, as in `state of node2 = down "node2 has crashed"`.
    /// Returns an error message if the goal is invalid.
    pub(super) fn parse(line: &str) -> Result<ExerciseGoal, String> {
        let (condition, custom_text) = match line.split_once(" \"") {
            Some((condition, rest)) => (condition, Some(rest.strip_suffix('"').ok_or(BAD_GOAL)?)),
            None => (line, None),
        };

        let words: Vec<&str> = condition.split_whitespace().collect();
        let [subject_words @ .., comparison, typed_target] = words.as_slice() else {
            return Err(BAD_GOAL.to_owned());
        };
        let comparison = Comparison::parse(comparison).ok_or(BAD_GOAL)?;
        let subject = Subject::parse(subject_words)?;
        let target = subject.parse_target(typed_target)?;
        if comparison.needs_order() && !subject.has_order(&target) {
            return Err(format!("'{typed_target}' is a word, so compare it with `=` or `!=`"));
        }

        let text = match custom_text {
            Some(custom_text) => custom_text.to_owned(),
            None => subject.describe_goal(comparison, &target),
        };
        Ok(ExerciseGoal { text, subject, comparison, target })
    }

    /// Checks the goal against the cluster.
    pub(crate) fn status(&self, simulation: &Simulation, baseline: &Baseline) -> GoalStatus {
        let cluster = simulation.cluster();
        let last_change = simulation.time_of_last_change();
        let (is_met, detail) = match self.subject.read(cluster, last_change, baseline) {
            Ok(value) if self.is_met_by(&value, cluster) => (true, None),
            // For a count of 0 or a yes-or-no goal, the unticked checkbox says enough.
            Ok(value) if self.subject.is_yes_or_no() || value.text == "0" => (false, None),
            Ok(value) => (false, Some(format!("now {}", value.text))),
            // A subject without a value meets no goal, not even one with `!=`.
            Err(reason) => (false, reason),
        };
        let text = match detail {
            Some(detail) => format!("{} ({detail})", self.text),
            None => self.text.clone(),
        };
        GoalStatus { text, is_met }
    }

    /// Returns the goal's text if it should last, but does not hold on the `later` cluster.
    pub(super) fn lapse(&self, later: &Cluster, baseline: &Baseline) -> Option<&str> {
        if self.subject.depends_on_waiting() {
            return None;
        }
        // Only the clients' measures, which are left out above, ask for the last change.
        let value = self.subject.read(later, Time::default(), baseline);
        if value.is_ok_and(|value| self.is_met_by(&value, later)) { None } else { Some(&self.text) }
    }

    fn is_met_by(&self, value: &Value, cluster: &Cluster) -> bool {
        let number = |value| self.subject.number_of(value, cluster);
        match (number(value), number(&self.target)) {
            (Some(value), Some(target)) => self.comparison.accepts(value.total_cmp(&target)),
            // A word, such as `off`, is neither more nor less than anything.
            _ if value.text == self.target.text => self.comparison == Comparison::Equal,
            _ => self.comparison == Comparison::Unequal,
        }
    }
}

impl Comparison {
    fn parse(symbol: &str) -> Option<Comparison> {
        Some(match symbol {
            "=" => Comparison::Equal,
            "!=" => Comparison::Unequal,
            "<" => Comparison::Below,
            "<=" => Comparison::AtMost,
            ">" => Comparison::Above,
            ">=" => Comparison::AtLeast,
            _ => return None,
        })
    }

    fn needs_order(self) -> bool {
        !matches!(self, Comparison::Equal | Comparison::Unequal)
    }

    /// Returns true if this ordering of a value and the target meets the goal.
    fn accepts(self, ordering: Ordering) -> bool {
        match self {
            Comparison::Equal => ordering.is_eq(),
            Comparison::Unequal => ordering.is_ne(),
            Comparison::Below => ordering.is_lt(),
            Comparison::AtMost => ordering.is_le(),
            Comparison::Above => ordering.is_gt(),
            Comparison::AtLeast => ordering.is_ge(),
        }
    }

    fn in_words(self) -> &'static str {
        match self {
            Comparison::Equal => "exactly",
            Comparison::Unequal => "not",
            Comparison::Below => "below",
            Comparison::AtMost => "at most",
            Comparison::Above => "above",
            Comparison::AtLeast => "at least",
        }
    }
}

const BAD_GOAL: &str = "a goal is a measure, a comparison and a value, such as `stale_reads >= 1`";

#[cfg(test)]
mod tests;
