//! What a goal can be about, and how each of these subjects is read from a cluster.

use kvsim_core::types::{Key, Level, Time};
use kvsim_sim::api::MemberState;
use kvsim_sim::cluster::Cluster;

use super::{Baseline, Comparison};
use crate::command::measures::{self, Measure, Period, Reading, Unit};
use crate::command::node_list::zone_named_by;
use crate::command::numbers::grouped;
use crate::command::settings::{self, Setting, SettingValue};
use crate::command::{escape, units};

/// A property of the cluster. A node is given by its name.
#[derive(Clone, Debug)]
pub(super) enum Subject {
    /// A measure of the table that sweeps use too.
    Measure(&'static Measure),
    Setting(&'static Setting),
    /// The percentage of the keys' copies that have moved to another node since the baseline.
    Moved,
    /// The number of running nodes that believe this node dead.
    DeclaredDead(String),
    /// The number of running nodes that can exchange messages with this one, which counts too.
    Reach(String),
    /// The newest election term that a node knows.
    Term(String),
    /// Whether a node, or all of `zone:Z`, is up or down.
    State(String),
    /// The name of the leader.
    Leader,
    /// The primary of a key.
    Primary(String),
    /// The newest value of a key on its running replicas.
    Newest(String),
    /// The value that the last successful read of a key has returned since the baseline.
    LastRead(String),
    /// The value of a key on a node.
    Held {
        key: String,
        name: String,
    },
    /// Whether a key is in the cache of a node.
    Cached {
        key: String,
        name: String,
    },
}

/// The value of a subject, or the target of a goal.
#[derive(Clone, Debug)]
pub(super) struct Value {
    /// The value as the checklist shows it.
    pub text: String,
    /// `None` for a word.
    pub number: Option<f64>,
}

/// The reason why a subject has no value, unless there is nothing to explain.
type NoValue = Option<String>;

impl Subject {
    pub fn parse(words: &[&str]) -> Result<Subject, String> {
        Ok(match *words {
            // In a goal this is a percentage. The measure of sweeps with that name is a count.
            ["moved"] => Subject::Moved,
            ["leader"] => Subject::Leader,
            // A measure wins over a setting of the same name, such as `nodes`.
            [name] if let Some(measure) = measures::find(name) => Subject::Measure(measure),
            [name] if let Some(setting) = settings::find(name) => Subject::Setting(setting),
            ["declared", name, "dead"] => Subject::DeclaredDead(name.into()),
            ["reach", "of", name] => Subject::Reach(name.into()),
            ["term", "of", name] => Subject::Term(name.into()),
            ["state", "of", name] => Subject::State(name.into()),
            ["primary", "of", key] => Subject::Primary(key.into()),
            ["value", "of", key] => Subject::Newest(key.into()),
            ["read", "of", key] => Subject::LastRead(key.into()),
            ["value", "of", key, "on", name] => {
                Subject::Held { key: key.into(), name: name.into() }
            }
            ["cached", key, "on", name] => Subject::Cached { key: key.into(), name: name.into() },
            _ => return Err(format!("there is no measure or setting '{}'", words.join(" "))),
        })
    }

    /// Parses the value with which a goal compares this subject.
    pub fn parse_target(&self, text: &str) -> Result<Value, String> {
        let number = match self {
            Subject::Setting(setting) => {
                let value = setting.parse_value(text);
                let value = value.map_err(|expected| format!("{}: {expected}", setting.name))?;
                return Ok(Value::from_setting(&value));
            }
            Subject::Measure(measure) if measure.unit == Unit::Micros => {
                let duration = units::duration(text)
                    .ok_or_else(|| format!("'{text}' is not a duration, such as 5ms"))?;
                Some(duration.as_micros() as f64)
            }
            Subject::Measure(_)
            | Subject::Moved
            | Subject::DeclaredDead(_)
            | Subject::Reach(_)
            | Subject::Term(_) => match text.strip_suffix('%').unwrap_or(text).parse::<f64>() {
                Ok(number) if number.is_finite() => Some(number),
                _ => return Err(format!("'{text}' is not a number")),
            },
            Subject::State(_) if !matches!(text, "up" | "down") => {
                return Err("the state of a node is `up` or `down`".to_owned());
            }
            Subject::Cached { .. } if !matches!(text, "yes" | "no") => {
                return Err("a goal on a cache ends with `= yes` or `= no`".to_owned());
            }
            Subject::State(_)
            | Subject::Cached { .. }
            | Subject::Leader
            | Subject::Primary(_)
            | Subject::Newest(_)
            | Subject::LastRead(_)
            | Subject::Held { .. } => None,
        };
        Ok(Value { text: text.to_owned(), number })
    }

    /// Words a goal for the checklist, such as "stale reads: at least 1" or "node2 is down".
    pub fn describe_goal(&self, comparison: Comparison, target: &Value) -> String {
        let is_equal = comparison == Comparison::Equal;
        let is = if is_equal { "is" } else { "is not" };
        let Value { text: target, number } = target;
        let bound = format!("{} {target}", comparison.in_words());
        match self {
            Subject::Measure(measure) => format!("{}: {bound}", measure.label),
            Subject::Setting(setting) if number.is_some() || comparison.needs_order() => {
                format!("{}: {bound}", setting.name)
            }
            Subject::Setting(setting) => format!("the setting {} {is} {target}", setting.name),
            Subject::Moved => format!("copies moved: {bound}"),
            Subject::DeclaredDead(name) => format!("nodes that believe {name} dead: {bound}"),
            Subject::Reach(name) => format!("nodes on the side of {name}: {bound}"),
            Subject::Term(name) => format!("the term of {name}: {bound}"),
            Subject::State(name) => format!("{name} {is} {target}"),
            Subject::Leader => format!("the leader {is} {target}"),
            Subject::Primary(key) => format!("{target} {is} the primary of {key}"),
            Subject::Newest(key) => format!("{key} {is} {target}"),
            Subject::LastRead(key) => format!("the last read of {key} {is} {target}"),
            Subject::Held { key, name } => format!("{key} {is} {target} on {name}"),
            Subject::Cached { key, name } => {
                let is = if is_equal == (target == "yes") { "is" } else { "is not" };
                format!("{key} {is} in the cache of {name}")
            }
        }
    }

    /// Returns true if a value can be more or less than `target`.
    pub fn has_order(&self, target: &Value) -> bool {
        target.number.is_some() || self.is_level()
    }

    /// Returns the number by which a value is compared. That of a consistency level is the replicas
    /// that it waits for, so `all` equals 3 if there are three.
    pub fn number_of(&self, value: &Value, cluster: &Cluster) -> Option<f64> {
        if !self.is_level() {
            return value.number;
        }
        Some(units::level(&value.text)?.need(cluster.config().replicas.into()) as f64)
    }

    fn is_level(&self) -> bool {
        matches!(self, Subject::Setting(setting) if setting.choices == Level::NAMES)
    }

    /// Returns true for the time itself, and for the measures of the last `advance`.
    pub fn depends_on_waiting(&self) -> bool {
        let Subject::Measure(measure) = self else { return false };
        measure.unit == Unit::Seconds || measure.period == Period::Clients
    }

    pub fn is_yes_or_no(&self) -> bool {
        matches!(self, Subject::Cached { .. } | Subject::State(_))
    }

    /// Returns the present value. There may be none: for example the leader during an election, or
    /// a key on a node that is down. `last_change` is the end of the last move that was no wait.
    pub fn read(
        &self,
        cluster: &Cluster,
        last_change: Time,
        baseline: &Baseline,
    ) -> Result<Value, NoValue> {
        let value = match self {
            Subject::Measure(measure) => {
                return read_measure(measure, cluster, last_change, baseline);
            }
            Subject::Leader => {
                let leader = cluster.inspect().leader().leader;
                return leader.map(Value::word).ok_or(Some("no leader now".to_owned()));
            }
            Subject::Held { name, .. }
            | Subject::Cached { name, .. }
            | Subject::Reach(name)
            | Subject::Term(name)
                if is_down(cluster, name) =>
            {
                return Err(Some(format!("{name} is down")));
            }

            Subject::Setting(setting) => {
                Some(Value::from_setting(&setting.value(cluster.config())))
            }
            Subject::Moved => Some(Value::from_number(baseline.moved(cluster), Unit::Percent)),
            Subject::DeclaredDead(name) => declared_dead(cluster, name).map(Value::count),
            Subject::Reach(name) => reach(cluster, name).map(Value::count),
            Subject::Term(name) => term(cluster, name).map(Value::count),
            Subject::State(name) => state(cluster, name).map(Value::word),
            Subject::Primary(key) => primary(cluster, key).map(Value::word),
            Subject::Newest(key) => newest(cluster, key),
            Subject::LastRead(key) => last_read(cluster, key, baseline),
            Subject::Held { key, name } => {
                cluster.peek(name, key).map(|value| Value::from_bytes(value.as_deref()))
            }
            Subject::Cached { key, name } => is_cached(cluster, key, name)
                .map(|is_cached| Value::word(if is_cached { "yes" } else { "no" })),
        };
        value.ok_or(None)
    }
}

impl Value {
    fn word(text: impl Into<String>) -> Value {
        Value { text: text.into(), number: None }
    }

    fn count(count: u64) -> Value {
        Value::from_number(count as f64, Unit::Count)
    }

    /// Rounds a number as the checklist shows it, or an unmet goal could show its own target.
    fn from_number(number: f64, unit: Unit) -> Value {
        let (decimals, suffix) = match unit {
            Unit::Micros => {
                return Value { text: format!("{}ms", number / 1e3), number: Some(number) };
            }
            Unit::Count | Unit::PerSecond => (0, ""),
            Unit::Percent => (1, "%"),
            Unit::Ratio => (2, ""),
            Unit::Seconds => (3, ""),
        };
        let rounded = format!("{number:.decimals$}");
        Value { number: rounded.parse().ok(), text: rounded + suffix }
    }

    fn from_setting(value: &SettingValue) -> Value {
        let number = match value {
            SettingValue::Number(number) | SettingValue::Bandwidth(number) => *number,
            SettingValue::Size(bytes) => Some(*bytes),
            SettingValue::Duration(duration) => duration.map(|duration| duration.as_micros()),
            // The number of zones is text, because it may be a list of sizes.
            SettingValue::Text(text) => text.parse().ok(),
        };
        Value { text: value.to_string(), number: number.map(|number| number as f64) }
    }

    /// Converts the value of a key, which may have none.
    fn from_bytes(bytes: Option<&[u8]>) -> Value {
        Value::word(bytes.map_or("(nil)".to_owned(), escape::abbreviated))
    }
}

/// Reads a measure. A rate or a percentile of too few requests has no value, because a student
/// could try short intervals until one is lucky.
fn read_measure(
    measure: &Measure,
    cluster: &Cluster,
    last_change: Time,
    baseline: &Baseline,
) -> Result<Value, NoValue> {
    // A cache of one entry must not pass with the hit rate that a large one had.
    let workload = cluster.inspect().workload();
    let value = baseline.since(measure, cluster);
    let is_outdated = workload.last_advance().is_some_and(|last| last.began < last_change);
    if measure.period == Period::Clients && (is_outdated || value.is_none()) {
        let reason = if workload.is_running() { NO_ADVANCE } else { "no clients run" };
        // Running clients may also have measured nothing, such as a hit rate without reads.
        let is_known = is_outdated || !workload.is_running() || workload.last_advance().is_none();
        return Err(is_known.then(|| reason.to_owned()));
    }
    let value = value.ok_or(None)?;
    if let Some(sample) = &measure.sample {
        let count = sample.count(&Reading::of_last_advance(cluster));
        if count < sample.needed {
            let [count, needed] = [count, sample.needed].map(grouped);
            return Err(Some(format!("too few requests: {count} of {needed} in one `advance`")));
        }
    }
    Ok(Value::from_number(value, measure.unit))
}

fn is_down(cluster: &Cluster, name: &str) -> bool {
    cluster.world_view().hosts.down_nodes().iter().any(|down| down == name)
}

/// Returns `None` for a zone of which only some nodes are down.
fn state(cluster: &Cluster, name: &str) -> Option<&'static str> {
    let names = match zone_named_by(name) {
        Some(zone) => cluster.inspect().zone(&zone).ok()?,
        None if cluster.world_view().ring_names().contains(&name) => vec![name.to_owned()],
        None => return None,
    };
    match names.iter().filter(|name| is_down(cluster, name)).count() {
        0 => Some("up"),
        down if down == names.len() => Some("down"),
        _ => None,
    }
}

/// Counts the running nodes whose own view has the node `name` as dead.
fn declared_dead(cluster: &Cluster, name: &str) -> Option<u64> {
    let world = cluster.world_view();
    if !world.ring_names().contains(&name) {
        return None;
    }
    let views = world.hosts.agents().flat_map(|(_, agent)| agent.view(world.monotonic()));
    let believers =
        views.filter(|view| view.state == MemberState::Down && world.hosts.name(view.node) == name);
    Some(believers.count() as u64)
}

fn reach(cluster: &Cluster, name: &str) -> Option<u64> {
    let world = cluster.world_view();
    let running = || world.hosts.agents().map(|(id, _)| id);
    let node = running().find(|id| world.hosts.name(*id) == name)?;
    let is_cut = |other| world.network.is_cut(node, other) || world.network.is_cut(other, node);
    Some(running().filter(|other| !is_cut(*other)).count() as u64)
}

fn term(cluster: &Cluster, name: &str) -> Option<u64> {
    let hosts = cluster.world_view().hosts;
    let (node, _) = hosts.agents().find(|(id, _)| hosts.name(*id) == name)?;
    Some(hosts.term_of(node))
}

fn primary(cluster: &Cluster, key: &str) -> Option<String> {
    cluster.locate(key).ok()?.replicas.into_iter().next()
}

fn newest(cluster: &Cluster, key: &str) -> Option<Value> {
    let newest =
        cluster.inspect().newest_value(&Key::new(key.as_bytes()).ok()?, Some(Level::One))?;
    Some(Value::from_bytes(newest.as_ref().map(|(value, _)| &**value)))
}

fn last_read(cluster: &Cluster, key: &str, baseline: &Baseline) -> Option<Value> {
    let value = cluster.inspect().last_read(key.as_bytes(), baseline.time)?;
    Some(Value::from_bytes(value.as_deref()))
}

fn is_cached(cluster: &Cluster, key: &str, name: &str) -> Option<bool> {
    let values = cluster.inspect().cache_report(name, usize::MAX).ok()?.newest;
    Some(values.iter().any(|cached| cached.key.bytes() == key.as_bytes()))
}

const NO_ADVANCE: &str = "no `advance` since the last change";
