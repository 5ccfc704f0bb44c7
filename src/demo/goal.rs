//! The goals of an exercise: conditions on the cluster, such as `stale_reads >= 1`.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use crate::cluster::Cluster;
use crate::command::escape;
use crate::protocol::hints::HintOutcome;

/// A measure of the cluster, compared with a number or a word.
#[derive(Clone, Debug)]
pub struct ExerciseGoal {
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
    Moved,
    LargestShare,
    Leader,
    /// The primary of a key.
    Primary(String),
    /// The value of a key (first) on a node (second).
    Value(String, String),
}

type NamedCounter = (&'static str, fn(&Cluster) -> u64);

const COUNTERS: [NamedCounter; 9] = [
    ("reads", |cluster| succeeded(cluster, &["get"])),
    ("writes", |cluster| succeeded(cluster, &["put", "del"])),
    ("failed", |cluster| cluster.activity().failed),
    ("stale_reads", |cluster| cluster.activity().stale),
    ("lost_writes", |cluster| cluster.activity().lost),
    ("lost_to_skew", |cluster| cluster.metrics().lost_to_skew.count),
    ("hints_delivered", |cluster| cluster.metrics().hints.ended(HintOutcome::Delivered)),
    ("read_repairs", |cluster| cluster.metrics().read_repairs),
    ("terms", |cluster| cluster.leader().term),
];

/// The state of the cluster when an exercise began.
#[derive(Debug)]
pub struct Baseline {
    counters: [u64; COUNTERS.len()],
    copies: BTreeSet<(Vec<u8>, String)>,
}

impl Baseline {
    /// Measures the present state. The cluster must be recording.
    pub fn of(cluster: &Cluster) -> Baseline {
        Baseline { counters: COUNTERS.map(|(_, count)| count(cluster)), copies: copies(cluster) }
    }

    /// Returns the percentage of the baseline's copies that are on another node now.
    fn moved(&self, cluster: &Cluster) -> f64 {
        let keys: BTreeSet<_> = self.copies.iter().map(|(key, _)| key).collect();
        let moved = copies(cluster).difference(&self.copies).filter(|(key, _)| keys.contains(key)).count();
        100.0 * moved as f64 / self.copies.len().max(1) as f64
    }
}

impl ExerciseGoal {
    /// Parses `MEASURE COMPARISON VALUE`. An error describes the mistake.
    pub(super) fn parse(text: &str) -> Result<ExerciseGoal, String> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let [measure @ .., comparison, wanted] = words.as_slice() else { return Err(FORM.to_owned()) };
        let accepts = match *comparison {
            "=" => Ordering::is_eq,
            "!=" => Ordering::is_ne,
            "<" => Ordering::is_lt,
            "<=" => Ordering::is_le,
            ">" => Ordering::is_gt,
            ">=" => Ordering::is_ge,
            _ => return Err(FORM.to_owned()),
        };
        let measure = match *measure {
            [name] if let Some(at) = COUNTERS.iter().position(|(known, _)| *known == name) => Measure::Counter(at),
            ["nodes"] => Measure::Gauge(|cluster| cluster.ring().owners.len()),
            ["nodes_down"] => Measure::Gauge(|cluster| cluster.down_nodes().len()),
            ["faults"] => Measure::Gauge(|cluster| cluster.faults().len()),
            ["moved"] => Measure::Moved,
            ["largest_share"] => Measure::LargestShare,
            ["leader"] => Measure::Leader,
            ["primary", "of", key] => Measure::Primary(key.to_owned()),
            ["value", "of", key, "on", node] => Measure::Value(key.to_owned(), node.to_owned()),
            _ => return Err(format!("there is no measure '{}'", measure.join(" "))),
        };
        if measure.is_number() && number(wanted).is_none() {
            return Err(format!("'{wanted}' is not a number"));
        }
        Ok(ExerciseGoal { text: words.join(" "), measure, accepts, wanted: (*wanted).to_owned() })
    }

    /// Returns `None` if the goal is reached. Otherwise returns the goal, and the value that the cluster has.
    pub fn unmet(&self, cluster: &Cluster, baseline: &Baseline) -> Option<String> {
        let value = self.measure.value(cluster, baseline);
        let ordering = value.as_ref().and_then(|value| match self.measure.is_number() {
            true => number(value)?.partial_cmp(&number(&self.wanted)?),
            false => Some(value.cmp(&self.wanted)),
        });
        let is_met = ordering.is_some_and(self.accepts);
        let nothing =
            if matches!(self.measure, Measure::Value(..)) { "the node is down, or still writing" } else { "none" };
        (!is_met).then(|| format!("{} (now: {})", self.text, value.as_deref().unwrap_or(nothing)))
    }
}

impl Measure {
    fn is_number(&self) -> bool {
        !matches!(self, Measure::Leader | Measure::Primary(_) | Measure::Value(..))
    }

    /// Returns the present value. There is none without a leader, or on a node that is not running.
    fn value(&self, cluster: &Cluster, baseline: &Baseline) -> Option<String> {
        Some(match self {
            Measure::Counter(at) => COUNTERS[*at].1(cluster).saturating_sub(baseline.counters[*at]).to_string(),
            Measure::Gauge(gauge) => gauge(cluster).to_string(),
            Measure::Moved => format!("{:.1}%", baseline.moved(cluster)),
            Measure::LargestShare => {
                format!("{:.1}%", 100.0 * cluster.ring().owners.iter().map(|owner| owner.primary).reduce(f64::max)?)
            }
            Measure::Leader => cluster.leader().leader?,
            Measure::Primary(key) => cluster.locate(key.as_bytes()).ok()?.replicas.into_iter().next()?,
            Measure::Value(key, node) => {
                cluster.peek(node, key.as_bytes())?.map_or("(nil)".to_owned(), |value| escape::abbreviated(&value))
            }
        })
    }
}

fn number(text: &str) -> Option<f64> {
    text.strip_suffix('%').unwrap_or(text).parse().ok().filter(|number: &f64| number.is_finite())
}

fn succeeded(cluster: &Cluster, kinds: &[&str]) -> u64 {
    cluster.metrics().operations.iter().filter(|kind| kinds.contains(&kind.name)).map(|kind| kind.ok).sum()
}

/// Returns each key with each of its replicas.
fn copies(cluster: &Cluster) -> BTreeSet<(Vec<u8>, String)> {
    let with_replicas = |key: Vec<u8>| {
        let replicas = cluster.locate(&key).map(|placement| placement.replicas).unwrap_or_default();
        replicas.into_iter().map(move |node| (key.clone(), node))
    };
    cluster.keys(None).unwrap_or_default().into_iter().flat_map(with_replicas).collect()
}

const FORM: &str = "a goal is a measure, a comparison and a value, such as: stale_reads >= 1";
