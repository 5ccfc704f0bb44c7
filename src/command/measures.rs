//! The numbers that describe a simulated cluster, for sweeps and for the goals of lessons.
//!
//! Each [`Measure`] is defined once, in [`MEASURES`], and `help measures` lists them. Reading one
//! does not change the run. The line that `advance` prints comes from the same [`ClientsSample`] as
//! the clients' measures.
//!
//! Tests: `tests/integration/cli/measures.rs`.

use kvsim_core::protocol::hints::HintOutcome;
use kvsim_core::types::Duration;
use kvsim_sim::Cluster;
use kvsim_sim::api::{CacheReads, ClientsSample, InFlightReport, OperationKind};

/// A number that can be read from a cluster.
#[derive(Debug)]
pub struct Measure {
    /// Its name in a sweep or a goal, such as `p99`.
    pub name: &'static str,
    /// The unit of its [value](Measure::value).
    pub unit: Unit,
    /// Its definition, for `help measures`.
    pub sentence: &'static str,
    /// Its name in the checklist of an exercise.
    pub(crate) label: &'static str,
    pub(crate) period: Period,
    is_shown_by_default: bool,
    read: fn(&Cluster) -> Option<f64>,
}

impl Measure {
    /// Returns the value, or `None` if there is no data, such as a latency without a success. A
    /// total counts from the start of the session. The value is never NaN.
    pub fn value(&self, cluster: &Cluster) -> Option<f64> {
        (self.read)(cluster)
    }

    /// Returns true if a sweep without `--measure` considers it.
    pub fn is_shown_by_default(&self) -> bool {
        self.is_shown_by_default
    }
}

/// Returns the measure with this name, ignoring case.
pub fn find(name: &str) -> Option<&'static Measure> {
    MEASURES.iter().find(|measure| measure.name.eq_ignore_ascii_case(name))
}

/// The unit of a measure.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unit {
    /// A number of things or events.
    Count,
    /// Events per virtual second.
    PerSecond,
    /// A share, from 0 to 100.
    Percent,
    /// A multiple of some other quantity.
    Ratio,
    /// Virtual microseconds.
    Micros,
    /// Virtual seconds.
    Seconds,
}

impl Unit {
    /// Returns the end of a column's name in CSV and JSON, as in `p99_virtual_us`.
    pub fn suffix(self) -> &'static str {
        match self {
            // The only measure in seconds is named after its unit.
            Unit::Count | Unit::Ratio | Unit::Seconds => "",
            Unit::PerSecond => "_per_second",
            Unit::Percent => "_percent",
            Unit::Micros => "_virtual_us",
        }
    }

    /// Returns the unit on the axis of a plot, and the factor that converts a value to it.
    pub fn axis(self) -> (&'static str, f64) {
        match self {
            Unit::Count | Unit::Ratio => ("", 1.0),
            Unit::PerSecond => ("per second", 1.0),
            Unit::Percent => ("%", 1.0),
            Unit::Micros => ("ms", 1e-3),
            Unit::Seconds => ("s", 1.0),
        }
    }

    /// Returns its name in `help measures`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Unit::Count => "count",
            Unit::PerSecond => "per second",
            Unit::Percent => "percent",
            Unit::Ratio => "ratio",
            Unit::Micros => "time",
            Unit::Seconds => "seconds",
        }
    }
}

/// The time that a measure describes. An exercise needs it to leave out what came before.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Period {
    /// The clients' last `advance`, or their last run.
    Clients,
    /// The whole session: the measure is a total.
    Session,
    /// The present state, or the last event of its kind.
    Present,
}

/// All measures, in the order in which a sweep shows them.
pub static MEASURES: &[Measure] = &[
    Measure {
        name: "goodput",
        unit: Unit::PerSecond,
        sentence: "The clients' successes, except those after the load ended.",
        label: "successful requests per second",
        period: Period::Clients,
        is_shown_by_default: true,
        read: |cluster| Some(sample(cluster)?.goodput()),
    },
    Measure {
        name: "error_share",
        unit: Unit::Percent,
        sentence: "The clients' requests that ended with an error.",
        label: "requests with an error",
        period: Period::Clients,
        is_shown_by_default: true,
        read: |cluster| sample(cluster)?.error_percent(),
    },
    Measure {
        name: "p50",
        unit: Unit::Micros,
        sentence: "The median latency of the clients' successes.",
        label: "median latency",
        period: Period::Clients,
        is_shown_by_default: true,
        read: |cluster| sample(cluster)?.p50.map(micros),
    },
    Measure {
        name: "p99",
        unit: Unit::Micros,
        sentence: "The 99th percentile of the latency of the clients' successes.",
        label: "p99 latency",
        period: Period::Clients,
        is_shown_by_default: true,
        read: |cluster| sample(cluster)?.p99.map(micros),
    },
    Measure {
        name: "hit_rate",
        unit: Unit::Percent,
        sentence: "The values read that came from a cache.",
        label: "cache hit rate",
        period: Period::Clients,
        is_shown_by_default: true,
        read: |cluster| {
            let CacheReads { hits, misses } = cluster.inspect().workload().reads()?.cache;
            percentage(hits, hits + misses)
        },
    },
    Measure {
        name: "stale_share",
        unit: Unit::Percent,
        sentence: "The successful reads that missed an acknowledged write.",
        label: "share of stale reads",
        period: Period::Clients,
        is_shown_by_default: true,
        read: |cluster| {
            let reads = cluster.inspect().workload().reads()?;
            percentage(reads.stale, reads.successes)
        },
    },
    Measure {
        name: "lost_updates",
        unit: Unit::Count,
        sentence: "The acknowledged increments that the counters lack after a whole run of \
                   `--workload counter` or `incr`.",
        label: "lost updates",
        period: Period::Clients,
        is_shown_by_default: true,
        read: |cluster| Some(cluster.inspect().workload().increments()?.lost()? as f64),
    },
    Measure {
        name: "no_quorum_share",
        unit: Unit::Percent,
        sentence: "The keys of which no node can reach a majority of running replicas.",
        label: "share of keys without a quorum",
        period: Period::Present,
        is_shown_by_default: true,
        read: |cluster| {
            let availability = cluster.inspect().availability();
            percentage(availability.no_quorum, availability.keys)
        },
    },
    Measure {
        name: "fullest",
        unit: Unit::Ratio,
        sentence: "The copies on the fullest running node, divided by its fair share.",
        label: "load of the fullest node",
        period: Period::Present,
        is_shown_by_default: true,
        read: |cluster| {
            let stats = cluster.inspect().stats();
            if stats.copies > 0 { Some(stats.max_over_mean) } else { None }
        },
    },
    Measure {
        name: "detection_time",
        unit: Unit::Micros,
        sentence: "From the last `kill` until every running node knows of it.",
        label: "time to detect the crash",
        period: Period::Present,
        is_shown_by_default: true,
        read: |cluster| cluster.inspect().detection_time().map(micros),
    },
    total("reads", "successful reads", "Successful reads.", |cluster| {
        succeeded(cluster, &[OperationKind::Get])
    }),
    total("writes", "acknowledged writes", "Acknowledged puts and deletes.", |cluster| {
        succeeded(cluster, &[OperationKind::Put, OperationKind::Delete])
    }),
    total("commits", "committed transactions", "Committed transactions.", |cluster| {
        succeeded(cluster, &[OperationKind::Transaction])
    }),
    total("failed", "failed requests", "Requests with an error. Each retry counts.", |cluster| {
        let counts = cluster.world_view().operation_counts();
        Some((counts.failed + counts.indeterminate) as f64)
    }),
    total("stale_reads", "stale reads", "Reads that missed an acknowledged write.", |cluster| {
        Some(cluster.world_view().anomalies().stale_reads as f64)
    }),
    total("conflicts", "conflicts", "Pairs of writes that did not see each other.", |cluster| {
        Some(cluster.world_view().anomalies().conflicts as f64)
    }),
    total("lost_writes", "lost writes", "Acknowledged writes that were lost.", |cluster| {
        Some(cluster.world_view().anomalies().lost_writes as f64)
    }),
    total(
        "lost_to_skew",
        "writes lost to clock skew",
        "Writes lost to a wrong clock.",
        |cluster| Some(cluster.world_view().anomalies().lost_to_skew as f64),
    ),
    total("hints_delivered", "delivered hints", "Hints that reached their replica.", |cluster| {
        Some(cluster.inspect().metrics().hints.ended(HintOutcome::Delivered) as f64)
    }),
    total("read_repairs", "read repairs", "Replicas that a read has updated.", |cluster| {
        Some(cluster.inspect().metrics().read_repairs as f64)
    }),
    total("cache_misses", "cache misses", "Cache misses of the running nodes.", |cluster| {
        Some(cluster.inspect().metrics().cache_misses as f64)
    }),
    total("terms", "new election terms", "Election terms.", |cluster| {
        Some(cluster.inspect().leader().term as f64)
    }),
    Measure {
        unit: Unit::Seconds,
        ..total("seconds", "seconds used", "Virtual time.", |cluster| {
            Some(micros(cluster.now().since_start()) / 1e6)
        })
    },
    gauge("nodes", "nodes", "The nodes on the ring.", |cluster| {
        Some(cluster.inspect().ring().owners.len() as f64)
    }),
    gauge("nodes_down", "nodes down", "The nodes that are down.", |cluster| {
        Some(cluster.world_view().hosts.down_nodes().len() as f64)
    }),
    gauge("faults", "active faults", "The active faults.", |cluster| {
        Some(cluster.inspect().faults().len() as f64)
    }),
    gauge("no_quorum", "keys without a quorum", "The keys without a quorum.", |cluster| {
        Some(cluster.inspect().availability().no_quorum as f64)
    }),
    gauge(
        "orphaned_commits",
        "commits that lost their coordinator",
        "The commits with an intent and a dead coordinator.",
        orphaned_commits,
    ),
    Measure {
        name: "largest_share",
        unit: Unit::Percent,
        sentence: "The largest part of the ring that has one primary.",
        label: "largest share of the ring",
        period: Period::Present,
        is_shown_by_default: false,
        read: |cluster| {
            let owners = cluster.inspect().ring().owners;
            owners.iter().map(|owner| 100.0 * owner.primary).reduce(f64::max)
        },
    },
];

/// Returns a count of the events of the whole session.
const fn total(
    name: &'static str,
    label: &'static str,
    sentence: &'static str,
    read: fn(&Cluster) -> Option<f64>,
) -> Measure {
    let period = Period::Session;
    Measure { name, unit: Unit::Count, sentence, label, period, is_shown_by_default: false, read }
}

/// Returns a count of the things that exist now.
const fn gauge(
    name: &'static str,
    label: &'static str,
    sentence: &'static str,
    read: fn(&Cluster) -> Option<f64>,
) -> Measure {
    Measure { period: Period::Present, ..total(name, label, sentence, read) }
}

fn sample(cluster: &Cluster) -> Option<ClientsSample> {
    Some(cluster.inspect().workload().measurement()?.sample)
}

fn micros(duration: Duration) -> f64 {
    duration.as_micros() as f64
}

fn percentage(part: u64, whole: u64) -> Option<f64> {
    if whole > 0 { Some(100.0 * part as f64 / whole as f64) } else { None }
}

/// Counts the successful operations of the given kinds.
fn succeeded(cluster: &Cluster, kinds: &[OperationKind]) -> Option<f64> {
    let operations = cluster.inspect().metrics().operations;
    let selected = operations.iter().filter(|metrics| kinds.contains(&metrics.kind));
    Some(selected.map(|metrics| metrics.ok).sum::<u64>() as f64)
}

/// Counts the commits in flight whose coordinator has died after a replica stored one of their
/// intents (provisional writes).
fn orphaned_commits(cluster: &Cluster) -> Option<f64> {
    let has_intent =
        |request: &InFlightReport| request.intents.iter().any(|intent| !intent.nodes.is_empty());
    let requests = cluster.inspect().requests_in_flight();
    Some(requests.iter().filter(|request| request.is_orphan && has_intent(request)).count() as f64)
}
