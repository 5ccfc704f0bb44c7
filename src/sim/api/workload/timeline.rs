//! The timeline of a workload's run: its load per interval, and its active faults. Times are
//! relative to the start of the run. The *driver* is the code that sends the requests.

use kvsim_core::types::{Duration, Time};

use crate::api::OperationKind;
use crate::api::report::{
    ClientsSample, FaultSpan, LoadInterval, NodeUtilisation, OperationMetrics,
};
use crate::api::stats::{OpStats, OpStatus};

/// The intervals of a run.
///
/// The `on_` methods count into the current interval, until the driver calls `end_interval` at the
/// time `interval_end`. Whatever happens after the last interval counts only in the total.
#[derive(Debug)]
pub(super) struct Timeline {
    /// The end of the last interval.
    duration: Duration,
    /// The length of an interval.
    every: Duration,
    ended: Vec<LoadInterval>,
    current: LoadInterval,
    /// The latencies of the successes in the current interval.
    successes: OpStats,
    /// The same for all ended intervals together.
    earlier_successes: OpStats,
    /// Indexed by [`Sampler`].
    samples: [OpenSample; 2],
}

/// A reader of samples. Each has its own, so that looking does not change what is measured.
#[derive(Clone, Copy, Debug)]
pub enum Sampler {
    /// What is shown along the way, such as a frame of `watch`.
    Display,
    /// The measures, which describe a whole `advance`.
    Measures,
}

/// The requests that have ended since the last [sample](Timeline::take_sample) was taken.
#[derive(Debug, Default)]
struct OpenSample {
    from: Duration,
    requests: OpStats,
    late_successes: u64,
}

impl OpenSample {
    fn add(&mut self, status: OpStatus, latency: Duration, is_late: bool) {
        if status != OpStatus::Ok {
            return self.requests.ended(status, None);
        }
        self.requests.ended(status, Some(latency));
        if is_late {
            self.late_successes += 1;
        }
    }
}

impl Timeline {
    /// Without `every`, the whole `duration` is one interval.
    pub fn new(duration: Duration, every: Option<Duration>) -> Timeline {
        Timeline {
            duration,
            every: every.unwrap_or(duration),
            ended: Vec::new(),
            current: LoadInterval::default(),
            successes: OpStats::default(),
            earlier_successes: OpStats::default(),
            samples: Default::default(),
        }
    }

    /// Counts a request in the interval in which it arrived. That interval may have ended, if the
    /// request had to wait for a free connection.
    pub fn on_arrival(&mut self, at: Duration) {
        let index = self.ended.partition_point(|interval| interval.to <= at);
        let interval = self.ended.get_mut(index).unwrap_or(&mut self.current);
        interval.offered += 1;
    }

    pub fn on_attempt(&mut self) {
        self.current.attempts += 1;
    }

    /// Counts the end of a request. Only the latency of a success is kept.
    pub fn on_end(&mut self, status: OpStatus, latency: Duration, is_write: bool) {
        if status == OpStatus::Ok {
            self.current.successes += 1;
            if !is_write {
                self.current.successful_reads += 1;
            }
            self.successes.ended(status, Some(latency));
        } else {
            self.current.failures += 1;
        }

        let is_late = self.interval_end().is_none();
        for sample in &mut self.samples {
            sample.add(status, latency, is_late);
        }
    }

    /// Returns what has happened since the previous call for `sampler`, or `None` if the last
    /// interval had ended by then.
    pub fn take_sample(&mut self, sampler: Sampler, now: Duration) -> Option<ClientsSample> {
        let next = OpenSample { from: now, ..OpenSample::default() };
        let OpenSample { from, requests, late_successes } =
            std::mem::replace(&mut self.samples[sampler as usize], next);
        let to = now.min(self.duration);
        if to <= from {
            return None;
        }

        let metrics = requests.report(OperationKind::Any);
        let (p50, p99) = percentiles(&metrics);
        Some(ClientsSample {
            ran: to - from,
            successes: metrics.ok,
            late_successes,
            failures: metrics.failed + metrics.indeterminate,
            p50,
            p99,
        })
    }

    /// Ends the last interval no later than `end`.
    pub fn shorten(&mut self, end: Duration) {
        self.duration = self.duration.min(end);
    }

    /// Returns the time at which the current interval ends; `None` after the last interval.
    pub fn interval_end(&self) -> Option<Duration> {
        let from = self.current.from;
        if from >= self.duration {
            return None;
        }
        Some((from + self.every).min(self.duration))
    }

    pub fn end_interval(&mut self, now: Duration, busiest: Option<NodeUtilisation>) {
        let counts = std::mem::replace(
            &mut self.current,
            LoadInterval { from: now, ..LoadInterval::default() },
        );
        let successes = std::mem::take(&mut self.successes);
        self.ended.push(with_latencies(LoadInterval { to: now, busiest, ..counts }, &successes));
        self.earlier_successes = OpStats::sum([&self.earlier_successes, &successes]);
    }

    pub fn intervals(&self) -> &[LoadInterval] {
        &self.ended
    }

    /// Returns the totals of all requests, over the span of the ended intervals. `busiest` is
    /// unset.
    pub fn total(&self) -> LoadInterval {
        let mut total = LoadInterval { to: self.current.from, ..LoadInterval::default() };
        for interval in self.ended.iter().chain([&self.current]) {
            total.offered += interval.offered;
            total.attempts += interval.attempts;
            total.successes += interval.successes;
            total.successful_reads += interval.successful_reads;
            total.failures += interval.failures;
        }
        with_latencies(total, &OpStats::sum([&self.earlier_successes, &self.successes]))
    }

    /// Returns the number of successes since the end of the last interval.
    pub fn late_successes(&self) -> u64 {
        self.current.successes
    }
}

fn with_latencies(interval: LoadInterval, successes: &OpStats) -> LoadInterval {
    let (p50, p99) = percentiles(&successes.report(OperationKind::Any));
    LoadInterval { p50, p99, ..interval }
}

/// Returns the p50 and the p99 of the successes, if there are any.
fn percentiles(metrics: &OperationMetrics) -> (Option<Duration>, Option<Duration>) {
    if metrics.ok == 0 { (None, None) } else { (Some(metrics.p50), Some(metrics.p99)) }
}

/// The faults during a run.
#[derive(Debug)]
pub struct FaultLog {
    started: Time,
    periods: Vec<FaultPeriod<Duration>>,
}

impl FaultLog {
    /// Returns an empty log for a run that has `started` at this time of the driver's clock.
    pub fn new(started: Time) -> FaultLog {
        FaultLog { started, periods: Vec::new() }
    }

    /// Records the faults that are active from `now`, on the driver's clock.
    pub fn update(&mut self, now: Time, faults: Vec<String>) {
        FaultPeriod::update(&mut self.periods, now.since(self.started), faults);
    }

    /// Returns the time span of each fault, cut off at the time `end` of the run.
    pub fn until(&self, end: Duration) -> Vec<FaultSpan> {
        let spans = self.periods.iter().map(|period| FaultSpan {
            fault: period.fault.clone(),
            from: period.from,
            to: period.to.unwrap_or(end).min(end),
        });
        spans.filter(|span| span.from < span.to).collect()
    }
}

/// A fault from its start to its end. `T` is a time, or a moment of a history.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FaultPeriod<T> {
    /// The fault, such as `slow node1 10x`, `node2 down` or `ring change`.
    pub fault: String,
    pub from: T,
    /// `None` while the fault is on.
    pub to: Option<T>,
}

impl<T: Copy> FaultPeriod<T> {
    /// Closes and opens `periods`, so that exactly `faults` are active from `now`. Returns true if
    /// anything changed.
    pub(crate) fn update(periods: &mut Vec<Self>, now: T, mut faults: Vec<String>) -> bool {
        // A fault that is already open stays so, and needs no new period.
        let mut has_changed = false;
        for period in periods.iter_mut().filter(|period| period.to.is_none()) {
            if let Some(index) = faults.iter().position(|fault| *fault == period.fault) {
                faults.remove(index);
            } else {
                period.to = Some(now);
                has_changed = true;
            }
        }

        faults.truncate(MAX_SPANS.saturating_sub(periods.len()));
        for fault in faults {
            periods.push(FaultPeriod { fault, from: now, to: None });
            has_changed = true;
        }
        has_changed
    }
}

/// The maximum number of periods that are kept: far more than a picture can show.
const MAX_SPANS: usize = 1_000;
