//! The goals of an exercise: conditions on the cluster, such as `stale_reads >= 1`.
//!
//! A goal compares a [`Measure`] with a target value. Both are kept as text, as the checklist shows
//! them, and are compared as numbers if the measure is numeric. Counters start at the [`Baseline`],
//! which is captured when the exercise begins.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use kvsim_core::protocol::hints::HintOutcome;
use kvsim_core::types::Time;
use kvsim_sim::api::{InFlightReport, MemberState, OperationKind};
use kvsim_sim::cluster::Cluster;

use crate::command::escape;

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
    /// The growth of the counter at this index of [`COUNTERS`].
    Counter(usize),
    /// A count that does not depend on the baseline.
    Gauge(fn(&Cluster) -> usize),
    /// The virtual time since the exercise began.
    Seconds,
    /// The percentage of the keys' copies that have moved to another node since the baseline.
    Moved,
    /// The largest share of the ring that one node is the primary of.
    LargestShare,
    /// The successful requests per second of the last client run since the baseline.
    Goodput,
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

/// A counter: its name in a goal, its name in the checklist, and the function that reads it.
type NamedCounter = (&'static str, &'static str, fn(&Cluster) -> u64);

const COUNTERS: [NamedCounter; 12] = [
    ("reads", "successful reads", |cluster| succeeded(cluster, &[OperationKind::Get])),
    ("writes", "acknowledged writes", |cluster| {
        succeeded(cluster, &[OperationKind::Put, OperationKind::Delete])
    }),
    ("commits", "committed transactions", |cluster| {
        succeeded(cluster, &[OperationKind::Transaction])
    }),
    ("failed", "failed requests", |cluster| {
        let counts = cluster.world_view().operation_counts();
        counts.failed + counts.indeterminate
    }),
    ("stale_reads", "stale reads", |cluster| cluster.world_view().anomalies().stale_reads),
    ("conflicts", "conflicts", |cluster| cluster.world_view().anomalies().conflicts),
    ("lost_writes", "lost writes", |cluster| cluster.world_view().anomalies().lost_writes),
    ("lost_to_skew", "writes lost to clock skew", |cluster| {
        cluster.world_view().anomalies().lost_to_skew
    }),
    ("hints_delivered", "delivered hints", |cluster| {
        cluster.inspect().metrics().hints.ended(HintOutcome::Delivered)
    }),
    ("read_repairs", "read repairs", |cluster| cluster.inspect().metrics().read_repairs),
    ("cache_misses", "cache misses", |cluster| {
        cluster.inspect().nodes().iter().map(|node| node.store.cache_misses).sum()
    }),
    ("terms", "new election terms", |cluster| cluster.inspect().leader().term),
];

/// The state of the cluster when an exercise began.
#[derive(Debug)]
pub(crate) struct Baseline {
    counters: [u64; COUNTERS.len()],
    /// Each key with the name of each of its replicas.
    copies: BTreeSet<(Vec<u8>, String)>,
    /// The number of times that simulated clients had run.
    client_runs: u64,
    time: Time,
}

impl Baseline {
    /// Captures the cluster's current state.
    pub(crate) fn capture(cluster: &Cluster) -> Baseline {
        Baseline {
            counters: COUNTERS.map(|(.., count)| count(cluster)),
            copies: copies(cluster),
            client_runs: cluster.inspect().workload().runs(),
            time: cluster.now(),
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
            Some(_) if number(target).is_none() => {
                return Err(format!("'{target}' is not a number"));
            }
            Some((measure, subject)) => (measure, format!("{subject}: {in_words} {target}")),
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
        let (Some(value), Some(target)) = (number(value), number(&self.target)) else {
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
            [word] if let Some(index) = COUNTERS.iter().position(|(name, ..)| *name == word) => {
                let (_, subject, _) = COUNTERS[index];
                (Measure::Counter(index), subject)
            }
            ["nodes"] => (Measure::Gauge(|cluster| cluster.inspect().ring().owners.len()), "nodes"),
            ["nodes_down"] => (
                Measure::Gauge(|cluster| cluster.world_view().hosts.down_nodes().len()),
                "nodes down",
            ),
            ["no_quorum"] => (
                Measure::Gauge(|cluster| cluster.inspect().keys_without_quorum() as usize),
                "keys without a quorum",
            ),
            ["faults"] => {
                (Measure::Gauge(|cluster| cluster.inspect().faults().len()), "active faults")
            }
            ["orphaned_commits"] => {
                (Measure::Gauge(orphaned_commits), "commits that lost their coordinator")
            }
            ["seconds"] => (Measure::Seconds, "seconds used"),
            ["moved"] => (Measure::Moved, "copies moved"),
            ["largest_share"] => (Measure::LargestShare, "largest share of the ring"),
            ["goodput"] => (Measure::Goodput, "successful requests per second"),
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
            Measure::Counter(index) => {
                let (.., count) = COUNTERS[*index];
                count(cluster).saturating_sub(baseline.counters[*index]).to_string()
            }
            Measure::Gauge(gauge) => gauge(cluster).to_string(),
            Measure::Seconds => {
                format!("{:.3}", cluster.now().since(baseline.time).as_micros() as f64 / 1e6)
            }
            Measure::Sync => cluster.config().sync.name().to_owned(),
            Measure::Cached { key, name } => {
                let values = cluster.inspect().cache_report(name, usize::MAX).ok()?.newest;
                let is_cached = values.iter().any(|cached| cached.key.bytes() == key.as_bytes());
                String::from(if is_cached { "yes" } else { "no" })
            }
            Measure::Moved => format!("{:.1}%", baseline.moved(cluster)),
            Measure::LargestShare => {
                let owners = cluster.inspect().ring().owners;
                let largest = owners.iter().map(|owner| owner.primary).reduce(f64::max)?;
                format!("{:.1}%", 100.0 * largest)
            }
            Measure::Goodput => {
                format!("{:.0}", cluster.inspect().workload().goodput_after(baseline.client_runs)?)
            }
            Measure::DeclaredDead(name) => declared_dead(cluster, name).to_string(),
            Measure::State(name) => {
                if !cluster.world_view().ring_names().contains(&name.as_str()) {
                    return None;
                }
                String::from(if is_down(cluster, name) { "down" } else { "up" })
            }
            Measure::Leader => cluster.inspect().leader().leader?,
            Measure::Primary(key) => {
                cluster.locate(key.as_bytes()).ok()?.replicas.into_iter().next()?
            }
            Measure::Value { key, name } => match cluster.peek(name, key.as_bytes())? {
                Some(value) => escape::abbreviated(&value),
                None => "(nil)".to_owned(),
            },
        })
    }
}

/// Parses a finite number, with or without a percent sign.
fn number(text: &str) -> Option<f64> {
    let number: f64 = text.strip_suffix('%').unwrap_or(text).parse().ok()?;
    if number.is_finite() { Some(number) } else { None }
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

/// Counts the successful operations of the given kinds.
fn succeeded(cluster: &Cluster, kinds: &[OperationKind]) -> u64 {
    let operations = cluster.inspect().metrics().operations;
    let selected = operations.iter().filter(|metrics| kinds.contains(&metrics.kind));
    selected.map(|metrics| metrics.ok).sum()
}

/// Counts the commits in flight whose coordinator has died after a replica stored one of their
/// intents (provisional writes).
fn orphaned_commits(cluster: &Cluster) -> usize {
    let has_intent =
        |request: &InFlightReport| request.intents.iter().any(|intent| !intent.nodes.is_empty());
    cluster
        .inspect()
        .requests_in_flight()
        .iter()
        .filter(|request| request.is_orphan && has_intent(request))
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

    #[test]
    fn interrupt_does_not_change_a_measure() {
        let config = ClusterConfig { nodes: 1, ..ClusterConfig::default() };
        let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
        cluster.put(b"apple", b"red", &Default::default()).unwrap();
        let baseline = Baseline::capture(&cluster);
        cluster.add_node("node2", 1.0).unwrap();

        cluster.session().set_interrupt(Arc::new(true.into()));
        assert!(!ExerciseGoal::parse("moved < 20%").unwrap().status(&cluster, &baseline).is_met);
    }
}
