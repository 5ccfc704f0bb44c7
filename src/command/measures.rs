//! The numbers that describe a simulated cluster: for sweeps, for the comparison of `config`, and
//! for the goals of lessons.
//!
//! Each [`Measure`] is defined once, in [`MEASURES`], and `help measures` lists them. Reading one
//! does not change the run. The clients' measures come from a [`ClientsSample`], as do their report
//! and the line that `advance` prints.
//!
//! Tests: `tests/integration/cli/measures.rs`.

mod table;

use std::cell::OnceCell;

use kvsim_sim::Cluster;
use kvsim_sim::api::{Availability, ClientsSample, MetricsReport};
use kvsim_sim::cluster::{Measurement, ReadCounts};

pub use self::table::MEASURES;

/// A number that can be read from a cluster.
#[derive(Debug)]
pub struct Measure {
    /// Its name in a sweep or a goal, such as `p99`.
    pub name: &'static str,
    /// The unit of its [value](Measure::value).
    pub unit: Unit,
    /// Its definition, for `help measures`.
    pub sentence: &'static str,
    pub role: Role,
    /// Its name in a sentence, such as an item of an exercise's checklist.
    pub(crate) label: &'static str,
    pub(crate) period: Period,
    /// The requests behind a rate or a percentile.
    pub(crate) sample: Option<Sample>,
    read: fn(&Reading) -> Option<f64>,
}

/// The requests from which a measure is computed.
#[derive(Debug)]
pub(crate) struct Sample {
    /// With fewer, the value is too much a matter of chance for the goal of an exercise.
    pub needed: u64,
    count: fn(&Reading) -> Option<u64>,
}

impl Sample {
    pub fn count(&self, reading: &Reading) -> u64 {
        (self.count)(reading).unwrap_or(0)
    }
}

impl Measure {
    /// Returns the value, or `None` if there is no data, such as a latency without a success. A
    /// total counts from the start of the session. The value is never NaN.
    pub fn value(&self, reading: &Reading) -> Option<f64> {
        (self.read)(reading)
    }

    /// Returns its name in CSV and JSON, such as `p99_virtual_us`.
    pub fn field(&self) -> String {
        format!("{}{}", self.name, self.unit.suffix())
    }

    /// Returns true for a latency of the clients. Only their successes have one.
    pub(crate) fn is_latency(&self) -> bool {
        self.unit == Unit::Micros && self.period == Period::Clients
    }
}

/// Returns the measure with this name, ignoring case and the point in `p99.9`.
pub fn find(name: &str) -> Option<&'static Measure> {
    let name = name.replace('.', "");
    MEASURES.iter().find(|measure| measure.name.eq_ignore_ascii_case(&name))
}

/// Like [`find`], for a name that the code gives.
pub(crate) fn named(name: &str) -> &'static Measure {
    find(name).expect("the table has the measure")
}

/// What a measure means for a comparison. The most important comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Role {
    /// It counts wrong results, of which even one matters.
    Anomaly,
    /// It is among the first things that one asks about a run.
    Outcome,
    /// It is an outcome too, but explains or refines the others.
    Detail,
    /// It differs in most sweeps, so they show it only if the user names it.
    OnRequest,
    /// It repeats what the script did, so only the goal of a lesson needs it.
    Goal,
}

/// A cluster from which measures are read. It keeps the reports that several of them need.
pub struct Reading<'a> {
    cluster: &'a Cluster,
    /// The period of the clients' run that their measures describe.
    clients: Option<Measurement>,
    metrics: OnceCell<MetricsReport>,
    availability: OnceCell<Availability>,
}

impl<'a> Reading<'a> {
    /// Describes the last run of clients as its report does, or as far as it has got.
    pub fn of_whole_run(cluster: &'a Cluster) -> Reading<'a> {
        Reading::new(cluster, cluster.inspect().workload().whole_run(cluster.now()))
    }

    /// Describes the clients as their last `advance` did.
    pub fn of_last_advance(cluster: &'a Cluster) -> Reading<'a> {
        Reading::new(cluster, cluster.inspect().workload().last_advance())
    }

    fn new(cluster: &'a Cluster, clients: Option<Measurement>) -> Reading<'a> {
        Reading { cluster, clients, metrics: OnceCell::new(), availability: OnceCell::new() }
    }

    fn sample(&self) -> Option<ClientsSample> {
        Some(self.clients?.sample)
    }

    /// Returns the reads of the clients, or those of the user if no clients have run.
    fn reads(&self) -> Option<ReadCounts> {
        self.cluster.inspect().workload().own_reads().or(self.clients.map(|clients| clients.reads))
    }

    fn metrics(&self) -> &MetricsReport {
        self.metrics.get_or_init(|| self.cluster.inspect().metrics())
    }

    fn availability(&self) -> &Availability {
        self.availability.get_or_init(|| self.cluster.inspect().availability())
    }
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
    fn suffix(self) -> &'static str {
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
    /// The clients' last run, or a part of it.
    Clients,
    /// The whole session: the measure is a total.
    Session,
    /// The present state, or the last event of its kind.
    Present,
}
