//! The settings and the report of `clients`.

use kvsim_core::error::Error;
use kvsim_core::types::{Diagnostic, Duration, Level, named_enum};
use serde::Serialize;

use super::{OperationMetrics, ReplicaShortage, fields};

/// The maximum request rate, per second. At this rate the simulation runs at about real time.
pub const MAX_RATE: usize = 100_000;

/// The workload of clients.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct ClientsOptions {
    /// The arrival model.
    pub load: Load,
    /// The share of requests that are reads, from 0 to 1.
    pub reads: f64,
    /// The named workload, which determines the key distribution and the kind of writes.
    pub preset: Option<Preset>,
    /// The consistency level; `None` for the cluster's default.
    pub level: Option<Level>,
    /// The period during which new requests start; [`Duration::MAX`] for no limit.
    pub duration: Duration,
    /// The beginning of that period, whose requests the report leaves out.
    pub warmup: Duration,
    /// The number of keys, at least 1.
    pub keys: u64,
    /// True if the user has set `keys`. Otherwise simulated clients read all keys that exist,
    /// unless they run a named workload.
    pub limits_keys: bool,
    /// A key's share of the requests is proportional to 1/rank^`zipf`, where the most popular key
    /// has rank 1. With 0, all keys are equally popular.
    pub zipf: f64,
    /// The value size in bytes. Values are longer if needed to stay unique.
    pub value_size: usize,
    /// The maximum number of retries per request.
    pub retries: usize,
    /// The maximum delay before the first retry. It doubles with each retry, up to a minute, with
    /// full jitter.
    pub backoff: Duration,
    /// The retries that each success earns, from 0 to 1: with 0.25, four successes pay for one
    /// retry. `None` for no budget.
    pub retry_budget: Option<f64>,
    /// The reporting interval, if any.
    pub every: Option<Duration>,
    /// True if some writes are *probes*. The loss of an ordinary write goes unnoticed once its key
    /// is overwritten, but the loss of a probe stays visible. One write in 8 goes to a key that is
    /// written only once, as in Jepsen's set workload, and one in 16 increments a counter.
    pub has_probes: bool,
    /// The trace that the clients follow, if they have one.
    pub trace: Option<TraceFacts>,
}

/// What a trace has.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize)]
pub struct TraceFacts {
    /// The number of rows that read.
    pub reads: u64,
    /// The number of those that write.
    pub writes: u64,
    /// The number of those that delete.
    pub deletes: u64,
    /// Its times, if the clients follow them.
    #[serde(flatten)]
    pub timing: Option<TraceTiming>,
}

impl TraceFacts {
    /// Returns the number of requests.
    pub fn rows(&self) -> u64 {
        self.reads + self.writes + self.deletes
    }
}

/// The times of a trace, as the clients play it.
#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
pub struct TraceTiming {
    /// The time that it takes.
    #[serde(rename = "span_us")]
    pub span: Duration,
    /// How many times as fast as the log that is, if it was scaled to a rate.
    pub speed: Option<f64>,
    /// The requests per second.
    pub mean_rate: f64,
    /// The requests in the busiest second.
    pub highest_rate: u64,
    /// The start of that second.
    #[serde(rename = "busiest_second_us")]
    pub busiest_second: Duration,
}

/// The arrival model (Schroeder et al., "Open Versus Closed: A Cautionary Tale", 2006).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Load {
    /// A closed loop with this many clients. Each sends its next request when the previous one
    /// finishes.
    Clients(usize),
    /// An open loop with this many requests per second. Arrivals are a Poisson process, independent
    /// of responses.
    Rate(usize),
}

named_enum! {
    /// A named workload. Most are the core workloads of YCSB (Cooper et al., "Benchmarking Cloud
    /// Serving Systems with YCSB", 2010). Its workload E is missing, because it scans key ranges.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum Preset {
        /// Writes each key once, and ends.
        YcsbLoad = "ycsb-load",
        /// Half reads, half updates.
        YcsbA = "ycsb-a",
        /// 95 % reads, 5 % updates.
        YcsbB = "ycsb-b",
        /// Only reads.
        YcsbC = "ycsb-c",
        /// 95 % reads, mostly of the latest keys; 5 % inserts.
        YcsbD = "ycsb-d",
        /// Half reads; half a read and then an update of the same key, which together are not
        /// atomic.
        YcsbF = "ycsb-f",
        /// Reads a counter, adds one and writes it back. Requests that overlap lose updates.
        Counter = "counter",
        /// Increments a counter atomically.
        Incr = "incr",
    }
}

impl ClientsOptions {
    /// Returns the defaults of `clients`: half reads on 1,000 keys, without retries or an end.
    pub fn new(load: Load) -> ClientsOptions {
        ClientsOptions {
            load,
            reads: 0.5,
            preset: None,
            level: None,
            duration: Duration::MAX,
            warmup: Duration::ZERO,
            keys: 1_000,
            zipf: 0.0,
            value_size: 0,
            retries: 0,
            backoff: Duration::ZERO,
            retry_budget: None,
            every: None,
            limits_keys: false,
            has_probes: false,
            trace: None,
        }
    }

    /// Returns the defaults of a named workload. A YCSB record, ten fields of 100 bytes, is one
    /// value here.
    pub fn from_preset(load: Load, preset: Preset) -> ClientsOptions {
        let defaults = ClientsOptions { preset: Some(preset), ..ClientsOptions::new(load) };
        let reads = match preset {
            // With few counters, requests overlap even under a gentle load.
            Preset::Counter | Preset::Incr => {
                return ClientsOptions { reads: 0.0, keys: 4, ..defaults };
            }
            Preset::YcsbLoad => 0.0,
            Preset::YcsbA | Preset::YcsbF => 0.5,
            Preset::YcsbB | Preset::YcsbD => 0.95,
            Preset::YcsbC => 1.0,
        };
        ClientsOptions { reads, zipf: 0.99, value_size: 1_000, ..defaults }
    }

    /// Returns true if each request adds one to a counter.
    pub fn has_counters(&self) -> bool {
        matches!(self.preset, Some(Preset::Counter | Preset::Incr))
    }

    /// Returns true if the clients run until they are stopped.
    pub fn is_endless(&self) -> bool {
        self.duration == Duration::MAX
            && self.preset != Some(Preset::YcsbLoad)
            && self.trace.is_none()
    }

    /// Returns the times of the clients' trace, if they follow them.
    pub fn timing(&self) -> Option<TraceTiming> {
        self.trace?.timing
    }
}

/// The results of clients. A request with its retries counts once, unless it began in the warm-up.
#[derive(Clone, Debug, Serialize)]
pub struct ClientsReport {
    /// Their workload.
    #[serde(skip)]
    pub options: ClientsOptions,
    /// The metrics for the writes (`put`, `get+put` or `incr`), for the `incr` of probes and the
    /// deletes of a trace if there are any, and for `get`. Only successes have a latency, which is
    /// measured at the client.
    pub operations: Vec<OperationMetrics>,
    /// The requests of a closed loop that took far longer than the median, if there were any.
    pub stall: Option<Stall>,
    /// The number of reads that missed a write which was acknowledged before they began. Only a
    /// simulated cluster knows it at once.
    pub stale: Option<u64>,
    /// The outcome of all increments, those of the warm-up too, if the workload
    /// [has counters](ClientsOptions::has_counters).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub increments: Option<Increments>,
    /// The number of read repair write-backs, if simulated nodes have a capacity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub write_backs: Option<u64>,
    /// The requests that the nodes' queues dropped, if simulated nodes have a capacity.
    #[serde(flatten)]
    pub drops: Option<QueueDrops>,
    /// The number of keys, if the clients read all keys of the cluster and not only their own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub existing_keys: Option<u64>,
    /// The number of missing keys that simulated clients wrote before the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub preloaded: Option<u64>,
    /// The cache hits and misses of this run. Only a simulated cluster knows them.
    #[serde(flatten)]
    pub cache: Option<CacheReads>,
    /// The hot keys of simulated clients, if they had any.
    #[serde(flatten)]
    pub hot_keys: Option<HotKeys>,
    /// The hottest key of a trace's [busiest second](TraceTiming::busiest_second), with its share
    /// of that second, if that is far above its share at other times.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub busiest_second_key: Option<HotKey>,
    /// The time until the last request had ended.
    #[serde(rename = "virtual_us")]
    pub took: Duration,
    /// The number of reads that found no value.
    pub empty_reads: u64,
    /// The number of requests that timed out unsent, waiting for a free connection to a real
    /// engine.
    pub unsent: u64,
    /// The totals of all requests. The interval is from the end of the warm-up to the end of the
    /// load, but the requests may have ended later.
    pub total: LoadInterval,
    /// The number of successes in `total` that came after the end of its interval.
    pub late_successes: u64,
    /// The same requests as the measures describe them; `None` if the interval is empty.
    #[serde(skip)]
    pub sample: Option<ClientsSample>,
    /// The most frequent error, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub frequent_error: Option<FrequentError>,
    /// The error that stopped the run early, because an external store ran out of space or the
    /// copy of a trace could not be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stopped_by: Option<Diagnostic>,
    /// The results per interval, if [`ClientsOptions::every`] is set.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub intervals: Vec<LoadInterval>,
    /// The faults and ring changes during those intervals.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<FaultSpan>,
    /// The start of the first fault for which `faults` had no room.
    #[serde(skip)]
    pub faults_omitted_from: Option<Duration>,
    /// The shortage of a simulated cluster at the end of the run.
    #[serde(skip)]
    pub shortage: Option<ReplicaShortage>,
}

impl ClientsReport {
    /// Returns true if there were requests, and none has succeeded.
    pub fn has_only_failures(&self) -> bool {
        self.total.failures > 0 && self.total.successes == 0
    }

    /// Returns the successes per second. See [`ClientsSample::goodput`].
    pub fn goodput(&self) -> f64 {
        self.sample.map_or(0.0, |sample| sample.goodput())
    }
}

/// The increments that clients sent, compared with the rise of their counters.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Increments {
    /// The increments that were acknowledged.
    pub acknowledged: u64,
    /// The attempts that may or may not have taken effect, even if a retry was acknowledged.
    pub indeterminate: u64,
    /// The sum of the counters at the end; each began at 0. It is `None` if they were cleared, or
    /// if the newest value of one cannot be read.
    pub rise: Option<u64>,
}

impl Increments {
    /// Returns the number of increments that are known to be lost, if the rise is known.
    pub fn lost(&self) -> Option<u64> {
        Some(self.acknowledged.saturating_sub(self.rise?))
    }
}

/// The missing keys that simulated clients wrote before they started.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Preload {
    /// Their number.
    pub keys: u64,
    /// The time that writing them took.
    #[serde(rename = "virtual_us")]
    pub took: Duration,
}

/// What the clients saw during their run, or during a part of it such as one `advance`.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct ClientsSample {
    /// The time during which they began requests. It is not zero.
    #[serde(rename = "ran_us")]
    pub ran: Duration,
    /// The requests that succeeded.
    pub successes: u64,
    /// The number of `successes` that came after that time.
    pub late_successes: u64,
    /// The requests that began in a warm-up and ended after it. The other fields leave them out.
    #[serde(skip)]
    pub from_warmup: FromWarmup,
    /// The requests that ended with an error: the failed and the indeterminate ones.
    pub failures: u64,
    /// The attempts sent, including retries.
    #[serde(skip)]
    pub attempts: u64,
    /// The latencies of the successes.
    #[serde(flatten)]
    pub latencies: Latencies,
    /// Those of the reads.
    #[serde(skip)]
    pub reads: Latencies,
    /// Those of the writes.
    #[serde(skip)]
    pub writes: Latencies,
    /// Those of their last attempts, as simulated coordinators saw them.
    #[serde(skip)]
    pub at_coordinator: Latencies,
    /// The messages between simulated nodes that the attempts have caused.
    #[serde(skip)]
    pub messages: u64,
}

/// The requests that a warm-up has left in flight.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct FromWarmup {
    /// Those that succeeded before the load ended.
    pub successes: u64,
    /// Those that ended with an error.
    pub failures: u64,
}

/// The latencies of some successes. All are `None` if there was none.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Latencies {
    /// The number of requests that they describe.
    #[serde(skip)]
    pub count: u64,
    /// The mean.
    #[serde(skip)]
    pub mean: Option<Duration>,
    /// The median.
    #[serde(rename = "p50_us")]
    pub p50: Option<Duration>,
    /// The 99th percentile.
    #[serde(rename = "p99_us")]
    pub p99: Option<Duration>,
    /// The 99.9th percentile.
    #[serde(skip)]
    pub p999: Option<Duration>,
}

impl ClientsSample {
    /// Returns the successes that came while the load lasted. Late ones do not count, or queues
    /// that drain at the end would push goodput above capacity. Those from the warm-up do, or long
    /// queues would lower it.
    pub fn timely_successes(&self) -> u64 {
        self.successes - self.late_successes + self.from_warmup.successes
    }

    /// Returns the [timely successes](ClientsSample::timely_successes) per second.
    pub fn goodput(&self) -> f64 {
        per_second(self.timely_successes(), self.ran)
    }

    /// Returns true if the requests came near the simulated clients' limit, [`MAX_RATE`].
    pub fn is_at_client_limit(&self) -> bool {
        per_second(self.successes + self.failures, self.ran) >= 0.95 * MAX_RATE as f64
    }

    /// Returns the attempts per second.
    pub fn attempt_rate(&self) -> f64 {
        per_second(self.attempts, self.ran)
    }

    /// Returns the percentage of the requests that ended with an error, or `None` if none ended.
    pub fn error_percent(&self) -> Option<f64> {
        let percent = |successes: u64, failures: u64| {
            let ended = successes + failures;
            if ended > 0 { Some(100.0 * failures as f64 / ended as f64) } else { None }
        };
        // In an outage, a closed loop may spend all its time on the requests of the warm-up.
        let FromWarmup { successes, failures } = self.from_warmup;
        percent(self.successes, self.failures).or(percent(successes, failures))
    }
}

/// The requests to replicas that queues dropped. Coordinators resend them, so a drop need not fail
/// the client's request.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct QueueDrops {
    /// The requests that found a queue full.
    pub overflowed: u64,
    /// The requests that were too old when their turn came.
    pub shed: u64,
}

/// The clients' reads that returned a value, by its source.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct CacheReads {
    /// The values that came from a cache.
    #[serde(rename = "cache_hits")]
    pub hits: u64,
    /// The values that came from a disk.
    #[serde(rename = "cache_misses")]
    pub misses: u64,
    /// The `misses` that went into a cache which was not full yet.
    #[serde(rename = "cache_misses_while_filling")]
    pub misses_while_filling: u64,
}

impl CacheReads {
    /// Returns true if a longer run may have a higher hit rate, whatever the size of the caches.
    pub fn were_filling(&self) -> bool {
        2 * self.misses_while_filling > self.misses
    }
}

/// The keys that got far more requests than the rest.
#[derive(Clone, Debug, Serialize)]
pub struct HotKeys {
    /// At most three, the hottest first.
    #[serde(rename = "hot_keys")]
    pub keys: Vec<HotKey>,
    /// True if there were too many keys to count each. A share may then be too low, by at most
    /// 0.0001.
    #[serde(rename = "hot_keys_estimated")]
    pub are_estimated: bool,
}

/// One of the [`HotKeys`].
#[derive(Clone, Debug, Serialize)]
pub struct HotKey {
    /// The key.
    #[serde(flatten, serialize_with = "fields::key")]
    pub key: Vec<u8>,
    /// Its share of the requests, from 0 to 1.
    pub share: f64,
    /// Its first replica at the end of the run, unless no node was left.
    pub primary: Option<String>,
}

/// A kind of error that clients received.
#[derive(Clone, Debug, Serialize)]
pub struct FrequentError {
    /// The first error of this kind. The others have the same code, but their messages may differ.
    #[serde(flatten)]
    pub error: Diagnostic,
    /// The same error as a value, from which the program chooses its hint.
    #[serde(skip)]
    pub cause: Error,
    /// The number of requests that ended with this kind of error.
    pub count: u64,
}

/// The load during one interval. Times are relative to the start of the run.
#[derive(Clone, Debug, Default, Serialize)]
pub struct LoadInterval {
    /// Its start.
    #[serde(rename = "from_us")]
    pub from: Duration,
    /// Its end.
    #[serde(rename = "to_us")]
    pub to: Duration,
    /// The requests that began.
    pub offered: u64,
    /// The attempts sent, including retries.
    pub attempts: u64,
    /// The requests that succeeded.
    pub successes: u64,
    /// The number of `successes` that were reads.
    #[serde(skip)]
    pub successful_reads: u64,
    /// The requests that ended with an error: the failed and the indeterminate ones.
    pub failures: u64,
    /// The median latency of the successes, if there were any.
    #[serde(rename = "p50_us")]
    pub p50: Option<Duration>,
    /// Their 99th percentile.
    #[serde(rename = "p99_us")]
    pub p99: Option<Duration>,
    /// The busiest node, if nodes have a capacity.
    pub busiest: Option<NodeUtilisation>,
}

impl LoadInterval {
    /// Turns one of its counts into a rate per second.
    pub fn per_second(&self, count: u64) -> f64 {
        per_second(count, self.to - self.from)
    }

    /// Returns the successes per second.
    pub fn goodput(&self) -> f64 {
        self.per_second(self.successes)
    }
}

fn per_second(count: u64, duration: Duration) -> f64 {
    count as f64 * Duration::SECOND.as_micros() as f64 / duration.as_micros().max(1) as f64
}

/// The work of a simulated node during an interval.
#[derive(Clone, Debug, Serialize)]
pub struct NodeUtilisation {
    /// Its name.
    pub node: String,
    /// The fraction of the time that the node was busy, from 0 to 1. For a node that joined during
    /// the interval, only the time since then counts.
    pub utilisation: f64,
    /// The number of requests in its queue at the end.
    pub queue: u64,
}

/// The period during which a fault was active, relative to the start of the run.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct FaultSpan {
    /// The fault, such as `slow node1 10x`, `node2 down` or `ring change`.
    pub fault: String,
    /// Its start.
    #[serde(rename = "from_us")]
    pub from: Duration,
    /// Its end.
    #[serde(rename = "to_us")]
    pub to: Duration,
}

/// Client requests that took far longer than the median.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Stall {
    /// The number of requests.
    pub requests: u64,
    /// The latency that each exceeded: ten times the median, and at least 100 ms.
    #[serde(rename = "threshold_virtual_us")]
    pub threshold: Duration,
    /// The sum of their latencies.
    #[serde(rename = "waited_virtual_us")]
    pub waited: Duration,
}
