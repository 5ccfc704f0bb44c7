//! The goals of an exercise: conditions on the cluster, such as `stale_reads >= 1`.
//!
//! A goal compares a [`Measure`] with a target value. Both are kept as text, as the checklist shows
//! them, and are compared as numbers if the measure is numeric. Totals start at the [`Baseline`],
//! which is captured when the exercise begins.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use kvsim_core::types::Time;
use kvsim_sim::api::MemberState;
use kvsim_sim::cluster::Cluster;

use crate::command::measures::{self, MEASURES, Period, Reading, Unit};
use crate::command::{escape, units};

/// A condition that compares a cluster property with a number or a word.
#[derive(Clone, Debug)]
pub struct ExerciseGoal {
    /// The goal as a checklist item, such as "node2 is down".
    text: String,
    measure: Measure,
    /// The comparison: true for the orderings of value and target that meet the goal.
    accepts: fn(Ordering) -> bool,
    target: String,
}

/// An item of an exercise's checklist.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GoalStatus {
    /// The goal in words. An unmet goal ends with the current value, if that adds information.
    pub text: String,
    /// True if the cluster meets the goal now.
    pub is_met: bool,
}

/// A property of the cluster. A node is given by its name.
#[derive(Clone, Debug)]
enum Measure {
    /// A measure of the table that sweeps use too.
    Listed(&'static measures::Measure),
    /// The percentage of the keys' copies that have moved to another node since the baseline.
    Moved,
    /// The number of running nodes that believe this node dead.
    DeclaredDead(String),
    /// Whether a node is up or down.
    State(String),
    /// The name of the leader.
    Leader,
    /// The primary of a key.
    Primary(String),
    /// The value of a key on a node.
    Value { key: String, name: String },
    /// Whether a key is in the cache of a node.
    Cached { key: String, name: String },
    /// The policy for syncing logs.
    Sync,
}

/// The state of the cluster when an exercise began.
#[derive(Debug)]
pub(crate) struct Baseline {
    /// The measures that are totals, by name.
    totals: BTreeMap<&'static str, Option<f64>>,
    /// Each key with the name of each of its replicas.
    copies: BTreeSet<(Vec<u8>, String)>,
    time: Time,
}

impl Baseline {
    /// Captures the cluster's current state.
    pub(crate) fn capture(cluster: &Cluster) -> Baseline {
        let totals = MEASURES.iter().filter(|measure| measure.period == Period::Session);
        let reading = Reading::of_last_advance(cluster);
        Baseline {
            totals: totals.map(|measure| (measure.name, measure.value(&reading))).collect(),
            copies: copies(cluster),
            time: cluster.now(),
        }
    }

    /// Returns the value of a measure, without what happened before the baseline.
    fn since(&self, measure: &measures::Measure, cluster: &Cluster) -> Option<f64> {
        let value = measure.value(&Reading::of_last_advance(cluster))?;
        match measure.period {
            // A total can fall, because a node forgets its cache misses when it crashes.
            Period::Session => Some((value - self.totals[measure.name]?).max(0.0)),
            Period::Clients => match cluster.inspect().workload().last_advance() {
                Some(measurement) if measurement.began < self.time => None,
                _ => Some(value),
            },
            Period::Present => Some(value),
        }
    }

    /// Returns the percentage of the baseline's copies that are on another node now.
    fn moved(&self, cluster: &Cluster) -> f64 {
        // The copies of a key that was created after the baseline are new, but have not moved.
        let keys: BTreeSet<_> = self.copies.iter().map(|(key, _)| key).collect();
        let moved =
            copies(cluster).difference(&self.copies).filter(|(key, _)| keys.contains(key)).count();
        100.0 * moved as f64 / self.copies.len().max(1) as f64
    }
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
        let [measure @ .., comparison, target] = words.as_slice() else {
            return Err(BAD_GOAL.to_owned());
        };
        let (accepts, in_words): (fn(Ordering) -> bool, _) = match *comparison {
            "=" => (Ordering::is_eq, "exactly"),
            "!=" => (Ordering::is_ne, "not"),
            "<" => (Ordering::is_lt, "below"),
            "<=" => (Ordering::is_le, "at most"),
            ">" => (Ordering::is_gt, "above"),
            ">=" => (Ordering::is_ge, "at least"),
            _ => return Err(BAD_GOAL.to_owned()),
        };

        // Generate the checklist text, such as "stale reads: at least 1" or "node2 is down".
        let (measure, text) = match Measure::parse_number(measure) {
            Some((measure, subject)) => {
                measure.number(target)?;
                (measure, format!("{subject}: {in_words} {target}"))
            }
            None => Measure::parse_word(measure, comparison, target)?,
        };
        let text = match custom_text {
            Some(custom_text) => custom_text.to_owned(),
            None => text,
        };
        Ok(ExerciseGoal { text, measure, accepts, target: (*target).to_owned() })
    }

    /// Checks the goal against the cluster.
    pub(crate) fn status(&self, cluster: &Cluster, baseline: &Baseline) -> GoalStatus {
        let value = self.measure.value(cluster, baseline);
        // A measure without a value meets no goal, not even one with `!=`.
        let is_met = value.as_deref().is_some_and(|value| self.is_met_by(value));

        let mut text = self.text.clone();
        if !is_met && let Some(detail) = self.detail(cluster, value.as_deref()) {
            text = format!("{text} ({detail})");
        }
        GoalStatus { text, is_met }
    }

    fn is_met_by(&self, value: &str) -> bool {
        if !self.measure.is_number() {
            return (self.accepts)(value.cmp(self.target.as_str()));
        }
        let (Ok(value), Ok(target)) =
            (self.measure.number(value), self.measure.number(&self.target))
        else {
            return false;
        };
        value.partial_cmp(&target).is_some_and(self.accepts)
    }

    /// Explains why the goal is not met, if that adds information.
    fn detail(&self, cluster: &Cluster, value: Option<&str>) -> Option<String> {
        if let Some(value) = value {
            // For a count of 0 or a yes-or-no goal, the unticked checkbox says enough.
            let is_yes_or_no = matches!(self.measure, Measure::Cached { .. } | Measure::State(_));
            if is_yes_or_no || value == "0" {
                return None;
            }
            return Some(format!("now {value}"));
        }

        // Explain why the measure has no value.
        match &self.measure {
            Measure::Value { name, .. } | Measure::Cached { name, .. }
                if is_down(cluster, name) =>
            {
                Some(format!("{name} is down"))
            }
            Measure::Leader => Some("no leader now".to_owned()),
            _ => None,
        }
    }
}

impl Measure {
    /// Parses a measure whose value is a number. Also returns the name of the quantity.
    fn parse_number(words: &[&str]) -> Option<(Measure, String)> {
        let (measure, subject) = match *words {
            // In a goal this is a percentage. The measure of sweeps with that name is a count.
            ["moved"] => (Measure::Moved, "copies moved"),
            [name] if let Some(measure) = measures::find(name) => {
                (Measure::Listed(measure), measure.label)
            }
            ["declared", name, "dead"] => {
                let subject = format!("nodes that believe {name} dead");
                return Some((Measure::DeclaredDead(name.to_owned()), subject));
            }
            _ => return None,
        };
        Some((measure, subject.to_owned()))
    }

    /// Parses a measure whose value is a word. Also returns the whole goal as a sentence.
    fn parse_word(
        words: &[&str],
        comparison: &str,
        target: &str,
    ) -> Result<(Measure, String), String> {
        let verb = if comparison == "=" { "is" } else { "is not" };
        let parsed = match *words {
            ["sync"] => (Measure::Sync, format!("the sync policy {verb} {target}")),
            ["leader"] => (Measure::Leader, format!("the leader {verb} {target}")),
            ["primary", "of", key] => {
                (Measure::Primary(key.to_owned()), format!("{target} {verb} the primary of {key}"))
            }
            ["value", "of", key, "on", name] => (
                Measure::Value { key: key.to_owned(), name: name.to_owned() },
                format!("{key} {verb} {target} on {name}"),
            ),
            ["state", "of", name] => {
                if !matches!(target, "up" | "down") {
                    return Err("the state of a node is `up` or `down`".to_owned());
                }
                (Measure::State(name.to_owned()), format!("{name} {verb} {target}"))
            }
            ["cached", key, "on", name] => {
                let verb = match (comparison, target) {
                    ("=", "yes") => "is",
                    ("=", "no") => "is not",
                    _ => return Err("a goal on a cache ends with `= yes` or `= no`".to_owned()),
                };
                let text = format!("{key} {verb} in the cache of {name}");
                (Measure::Cached { key: key.to_owned(), name: name.to_owned() }, text)
            }
            _ => return Err(format!("there is no measure '{}'", words.join(" "))),
        };
        if !matches!(comparison, "=" | "!=") {
            return Err(format!("'{}' is a word, so compare it with `=` or `!=`", words.join(" ")));
        }
        Ok(parsed)
    }

    /// Parses a value of this measure: a duration, or a finite number with or without a percent
    /// sign.
    fn number(&self, text: &str) -> Result<f64, String> {
        if matches!(self, Measure::Listed(measure) if measure.unit == Unit::Micros) {
            return match units::duration(text) {
                Some(duration) => Ok(duration.as_micros() as f64),
                None => Err(format!("'{text}' is not a duration, such as 5ms")),
            };
        }
        match text.strip_suffix('%').unwrap_or(text).parse::<f64>() {
            Ok(number) if number.is_finite() => Ok(number),
            _ => Err(format!("'{text}' is not a number")),
        }
    }

    fn is_number(&self) -> bool {
        !matches!(
            self,
            Measure::Sync
                | Measure::State(_)
                | Measure::Leader
                | Measure::Primary(_)
                | Measure::Value { .. }
                | Measure::Cached { .. }
        )
    }

    /// Returns the present value, or `None` if there is nothing to measure: for example the leader
    /// during an election, or a key on a node that is down.
    fn value(&self, cluster: &Cluster, baseline: &Baseline) -> Option<String> {
        Some(match self {
            Measure::Listed(measure) => literal(baseline.since(measure, cluster)?, measure.unit),
            Measure::Sync => cluster.config().sync.name().to_owned(),
            Measure::Cached { key, name } => {
                let values = cluster.inspect().cache_report(name, usize::MAX).ok()?.newest;
                let is_cached = values.iter().any(|cached| cached.key.bytes() == key.as_bytes());
                String::from(if is_cached { "yes" } else { "no" })
            }
            Measure::Moved => literal(baseline.moved(cluster), Unit::Percent),
            Measure::DeclaredDead(name) => declared_dead(cluster, name).to_string(),
            Measure::State(name) => {
                if !cluster.world_view().ring_names().contains(&name.as_str()) {
                    return None;
                }
                String::from(if is_down(cluster, name) { "down" } else { "up" })
            }
            Measure::Leader => cluster.inspect().leader().leader?,
            Measure::Primary(key) => cluster.locate(key).ok()?.replicas.into_iter().next()?,
            Measure::Value { key, name } => match cluster.peek(name, key)? {
                Some(value) => escape::abbreviated(&value),
                None => "(nil)".to_owned(),
            },
        })
    }
}

/// Writes a value as a goal would.
fn literal(value: f64, unit: Unit) -> String {
    match unit {
        Unit::Count | Unit::PerSecond => format!("{value:.0}"),
        Unit::Percent => format!("{value:.1}%"),
        Unit::Ratio => format!("{value:.2}"),
        Unit::Micros => format!("{}ms", value / 1e3),
        Unit::Seconds => format!("{value:.3}"),
    }
}

fn is_down(cluster: &Cluster, name: &str) -> bool {
    cluster.world_view().hosts.down_nodes().iter().any(|down| down == name)
}

/// Counts the running nodes whose own view has the node `name` as dead.
fn declared_dead(cluster: &Cluster, name: &str) -> usize {
    let world = cluster.world_view();
    let views = world.hosts.agents().flat_map(|(_, agent)| agent.view(world.monotonic()));
    views
        .filter(|view| view.state == MemberState::Down && world.hosts.name(view.node) == name)
        .count()
}

/// Returns each key with each of its replicas.
fn copies(cluster: &Cluster) -> BTreeSet<(Vec<u8>, String)> {
    let mut copies = BTreeSet::new();
    // Avoid `Inspector::keys`, because an interrupt would leave the key list incomplete.
    let keys = cluster.world_view().stored_keys().keys;
    for key in keys.iter() {
        let Ok(placement) = cluster.locate(key.bytes()) else { continue };
        for name in placement.replicas {
            copies.insert((key.bytes().to_vec(), name));
        }
    }
    copies
}

const BAD_GOAL: &str = "a goal is a measure, a comparison and a value, such as `stale_reads >= 1`";

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kvsim_sim::cluster::{Backing, ClusterConfig};

    use super::*;
    use crate::command::split::statements;
    use crate::command::{execute, parse};

    #[test]
    fn clients_count_only_after_the_baseline() {
        let config = ClusterConfig { nodes: 1, ..ClusterConfig::default() };
        let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
        let run = |cluster: &mut Cluster, script: &str| {
            for statement in statements(script.as_bytes()).unwrap() {
                execute(cluster, parse(statement.unwrap()).unwrap().command, &mut |_| {}).unwrap();
            }
        };
        let goal = ExerciseGoal::parse("p99 < 1s").unwrap();

        run(&mut cluster, "clients; advance 1s");
        let baseline = Baseline::capture(&cluster);
        assert!(!goal.status(&cluster, &baseline).is_met);
        run(&mut cluster, "advance 1s");
        assert!(goal.status(&cluster, &baseline).is_met);
        assert!(ExerciseGoal::parse("p99 < 5").is_err());
    }

    #[test]
    fn interrupt_does_not_change_a_measure() {
        let config = ClusterConfig { nodes: 1, ..ClusterConfig::default() };
        let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
        cluster.put("apple", "red", &Default::default()).unwrap();
        let baseline = Baseline::capture(&cluster);
        cluster.add_node("node2", 1.0).unwrap();

        cluster.session().set_interrupt(Arc::new(true.into()));
        assert!(!ExerciseGoal::parse("moved < 20%").unwrap().status(&cluster, &baseline).is_met);
    }
}
