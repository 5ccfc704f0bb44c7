//! The goals of an exercise: conditions on the cluster, such as `stale_reads >= 1`.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use kvsim_core::protocol::hints::HintOutcome;
use kvsim_core::types::Time;
use kvsim_sim::api::{InFlightReport, OperationKind};
use kvsim_sim::cluster::Cluster;

use crate::command::escape;

/// A condition that compares a cluster property with a number or a word.
#[derive(Clone, Debug)]
pub struct ExerciseGoal {
    /// The goal in words, such as "the number of stale reads must be at least 1".
    text: String,
    measure: Measure,
    accepts: fn(Ordering) -> bool,
    wanted: String,
}

#[derive(Clone, Debug)]
enum Measure {
    /// The growth of the counter at this index of [`COUNTERS`].
    Counter(usize),
    Gauge(fn(&Cluster) -> usize),
    /// The virtual time since the exercise began.
    Seconds,
    Moved,
    LargestShare,
    Goodput,
    Leader,
    /// The primary of a key.
    Primary(String),
    /// The value of a key (first) on a node (second).
    Value(String, String),
    /// Whether a key (first) is in the cache of a node (second).
    Cached(String, String),
    /// The policy for syncing logs.
    Sync,
}

/// The name of a counter in a goal, the things that it counts, and its value.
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
        cluster.inspect().nodes().iter().map(|node| node.cache_misses).sum()
    }),
    ("terms", "new election terms", |cluster| cluster.inspect().leader().term),
];

/// The state of the cluster when an exercise began.
#[derive(Debug)]
pub(crate) struct Baseline {
    counters: [u64; COUNTERS.len()],
    copies: BTreeSet<(Vec<u8>, String)>,
    client_runs: u64,
    time: Time,
}

impl Baseline {
    /// Captures the cluster's current state.
    pub(crate) fn of(cluster: &Cluster) -> Baseline {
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
    /// Parses `MEASURE COMPARISON VALUE`. Returns an error message if the goal is invalid.
    pub(super) fn parse(text: &str) -> Result<ExerciseGoal, String> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let [measure @ .., comparison, wanted] = words.as_slice() else {
            return Err(FORM.to_owned());
        };
        let (accepts, must): (fn(Ordering) -> bool, _) = match *comparison {
            "=" => (Ordering::is_eq, "must be"),
            "!=" => (Ordering::is_ne, "must not be"),
            "<" => (Ordering::is_lt, "must be below"),
            "<=" => (Ordering::is_le, "must be at most"),
            ">" => (Ordering::is_gt, "must be above"),
            ">=" => (Ordering::is_ge, "must be at least"),
            _ => return Err(FORM.to_owned()),
        };

        let gauge = |things: &str, count: fn(&Cluster) -> usize| {
            (Measure::Gauge(count), format!("number of {things}"))
        };
        let (measure, subject) = match *measure {
            [name] if let Some(at) = COUNTERS.iter().position(|(known, ..)| *known == name) => {
                (Measure::Counter(at), format!("number of {}", COUNTERS[at].1))
            }
            ["nodes"] => gauge("nodes", |cluster| cluster.inspect().ring().owners.len()),
            ["nodes_down"] => {
                gauge("nodes that are down", |cluster| cluster.world_view().down_nodes().len())
            }
            ["no_quorum"] => gauge("keys without a quorum", |cluster| {
                cluster.inspect().keys_without_quorum() as usize
            }),
            ["faults"] => gauge("active faults", |cluster| cluster.inspect().faults().len()),
            ["orphaned_commits"] => {
                gauge("commits that have an intent and a dead coordinator", orphaned_commits)
            }
            ["seconds"] => {
                (Measure::Seconds, "number of virtual seconds that have passed".to_owned())
            }
            ["sync"] => (Measure::Sync, "sync policy".to_owned()),
            ["cached", key, "on", node] => {
                return ExerciseGoal::cached(key, node, comparison, wanted);
            }
            ["moved"] => (Measure::Moved, "share of moved copies".to_owned()),
            ["largest_share"] => (Measure::LargestShare, "largest share of the ring".to_owned()),
            ["goodput"] => {
                (Measure::Goodput, "successes per second of the last clients".to_owned())
            }
            ["leader"] => (Measure::Leader, "leader".to_owned()),
            ["primary", "of", key] => (Measure::Primary(key.to_owned()), measure.join(" ")),
            ["value", "of", key, "on", node] => {
                (Measure::Value(key.to_owned(), node.to_owned()), measure.join(" "))
            }
            _ => return Err(format!("there is no measure '{}'", measure.join(" "))),
        };

        if measure.is_number() && number(wanted).is_none() {
            return Err(format!("'{wanted}' is not a number"));
        }
        Ok(ExerciseGoal {
            text: format!("the {subject} {must} {wanted}"),
            measure,
            accepts,
            wanted: (*wanted).to_owned(),
        })
    }

    fn cached(
        key: &str,
        node: &str,
        comparison: &str,
        wanted: &str,
    ) -> Result<ExerciseGoal, String> {
        let must = match (comparison, wanted) {
            ("=", "yes") => "must",
            ("=", "no") => "must not",
            _ => return Err("a goal on a cache ends with = yes or = no".to_owned()),
        };
        Ok(ExerciseGoal {
            text: format!("{key} {must} be in the cache of {node}"),
            measure: Measure::Cached(key.to_owned(), node.to_owned()),
            accepts: Ordering::is_eq,
            wanted: wanted.to_owned(),
        })
    }

    /// Describes the goal and the cluster's actual value, or returns `None` if the goal is met.
    pub(crate) fn unmet(&self, cluster: &Cluster, baseline: &Baseline) -> Option<String> {
        let value = self.measure.value(cluster, baseline);
        let ordering = value.as_ref().and_then(|value| {
            if self.measure.is_number() {
                number(value)?.partial_cmp(&number(&self.wanted)?)
            } else {
                Some(value.cmp(&self.wanted))
            }
        });
        // A measure without a value meets no goal, not even one with `!=`.
        if ordering.is_some_and(self.accepts) {
            return None;
        }

        let now = match (&self.measure, value.as_deref()) {
            // The goal is boolean, so the current value is implied.
            (Measure::Cached(..), Some(_)) => return Some(self.text.clone()),
            (_, Some(value)) => value,
            (Measure::Value(..), None) => "the node is down, or still writing",
            (Measure::Cached(..), None) => "the node is down",
            (_, None) => "none",
        };
        Some(format!("{} (now: {now})", self.text))
    }
}

impl Measure {
    fn is_number(&self) -> bool {
        !matches!(
            self,
            Measure::Sync
                | Measure::Leader
                | Measure::Primary(_)
                | Measure::Value(..)
                | Measure::Cached(..)
        )
    }

    /// Returns the present value. There is none without a leader, or on a node that is not running.
    fn value(&self, cluster: &Cluster, baseline: &Baseline) -> Option<String> {
        Some(match self {
            Measure::Counter(at) => {
                let (.., count) = COUNTERS[*at];
                count(cluster).saturating_sub(baseline.counters[*at]).to_string()
            }
            Measure::Gauge(gauge) => gauge(cluster).to_string(),
            Measure::Seconds => {
                format!("{:.3}", cluster.now().since(baseline.time).as_micros() as f64 / 1e6)
            }
            Measure::Sync => cluster.config().sync.name().to_owned(),
            Measure::Cached(key, node) => {
                let values = cluster.inspect().cache_report(node, usize::MAX).ok()?.newest;
                if values.iter().any(|cached| cached.key.bytes() == key.as_bytes()) {
                    "yes"
                } else {
                    "no"
                }
                .to_owned()
            }
            Measure::Moved => format!("{:.1}%", baseline.moved(cluster)),
            Measure::LargestShare => {
                let largest = cluster
                    .inspect()
                    .ring()
                    .owners
                    .iter()
                    .map(|owner| owner.primary)
                    .reduce(f64::max)?;
                format!("{:.1}%", 100.0 * largest)
            }
            Measure::Goodput => {
                format!("{:.0}", cluster.inspect().workload().goodput_after(baseline.client_runs)?)
            }
            Measure::Leader => cluster.inspect().leader().leader?,
            Measure::Primary(key) => {
                cluster.locate(key.as_bytes()).ok()?.replicas.into_iter().next()?
            }
            Measure::Value(key, node) => cluster
                .peek(node, key.as_bytes())?
                .map_or("(nil)".to_owned(), |value| escape::abbreviated(&value)),
        })
    }
}

fn number(text: &str) -> Option<f64> {
    text.strip_suffix('%').unwrap_or(text).parse().ok().filter(|number: &f64| number.is_finite())
}

fn succeeded(cluster: &Cluster, kinds: &[OperationKind]) -> u64 {
    cluster
        .inspect()
        .metrics()
        .operations
        .iter()
        .filter(|it| kinds.contains(&it.kind))
        .map(|it| it.ok)
        .sum()
}

/// Counts the commits in flight whose coordinator has died after a replica stored one of their
/// intents.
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
    let with_replicas = |key: Vec<u8>| {
        let replicas = cluster.locate(&key).map(|placement| placement.replicas).unwrap_or_default();
        replicas.into_iter().map(move |node| (key.clone(), node))
    };
    // Avoid `Inspector::keys`, because an interrupt would leave the key list incomplete.
    let keys = cluster.world_view().stored_keys().keys;
    keys.iter().map(|key| key.bytes().to_vec()).flat_map(with_replicas).collect()
}

const FORM: &str = "a goal is a measure, a comparison and a value, such as: stale_reads >= 1";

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
        let baseline = Baseline::of(&cluster);
        cluster.add_node("node2", 1.0).unwrap();

        cluster.session().set_interrupt(Arc::new(true.into()));
        assert!(ExerciseGoal::parse("moved < 20%").unwrap().unmet(&cluster, &baseline).is_some());
    }
}
