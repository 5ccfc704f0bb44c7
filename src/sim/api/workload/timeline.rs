//! The timeline of a workload's run: its load per interval, and its active faults. Times are
//! relative to the start of the run. The *driver* is the code that sends the requests.
//!
//! ```text
//! 0         warmup                      end of the load
//! | warm-up | interval | interval | ..  | the last requests end
//!        |----x  left out            |------x  counts, as a late success or as a failure
//! ```
//!
//! The total describes the requests that *began* after the warm-up, each to its end. An error can
//! take as long as the timeout, so the requests that have *ended* in some period have too few or
//! too many errors. The intervals and the samples describe such periods all the same, because they
//! show what a client sees at that time.

use kvsim_core::types::{Duration, Time};

use super::MAX_INTERVALS;
use crate::api::report::{
    ClientsReport, ClientsSample, FaultSpan, FromWarmup, Latencies, LoadInterval, NodeUtilisation,
};
use crate::api::stats::{OpStats, OpStatus};

/// The intervals of a run.
///
/// The `on_` methods count into the current interval, until the driver calls `end_interval` at the
/// time `interval_end`. The warm-up is an interval that is not kept.
#[derive(Debug)]
pub(super) struct Timeline {
    warmup: Duration,
    /// The end of the load, and of the last interval.
    duration: Duration,
    /// The length of an interval.
    every: Duration,
    ended: Vec<LoadInterval>,
    current: LoadInterval,
    /// The latencies of the successes in the current interval.
    successes: OpStats,
    /// The number of requests that began after the warm-up.
    offered: u64,
    /// What has become of them.
    total: Tally,
    /// What has happened since each [`Sampler`] took its last sample.
    samples: [Tally; 2],
}

/// A reader of samples. Each has its own, so that looking does not change what is measured.
#[derive(Clone, Copy, Debug)]
pub enum Sampler {
    /// What is shown along the way, such as a frame of `watch`.
    Display,
    /// The goals of lessons, which describe a whole `advance`.
    Goals,
}

/// A request that has ended.
#[derive(Clone, Copy)]
pub(super) struct Ending {
    pub arrived: Duration,
    pub took: Duration,
    /// The part of that time which its last attempt spent at a simulated coordinator.
    pub at_coordinator: Option<Duration>,
    pub status: OpStatus,
    pub is_write: bool,
}

/// The counts of a [`ClientsSample`] that is not complete yet.
#[derive(Debug, Default)]
struct Tally {
    from: Duration,
    reads: OpStats,
    writes: OpStats,
    at_coordinator: OpStats,
    attempts: u64,
    messages: u64,
    late_successes: u64,
    from_warmup: FromWarmup,
}

impl Tally {
    fn add(&mut self, ending: Ending, is_late: bool) {
        let Ending { took, at_coordinator, status, is_write, .. } = ending;
        let stats = if is_write { &mut self.writes } else { &mut self.reads };
        if status != OpStatus::Ok {
            return stats.ended(status, None);
        }
        stats.ended(status, Some(took));
        if at_coordinator.is_some() {
            self.at_coordinator.ended(status, at_coordinator);
        }
        if is_late {
            self.late_successes += 1;
        }
    }

    /// Returns the sample of the time until `to`.
    fn sample(&self, to: Duration) -> ClientsSample {
        let all = OpStats::sum([&self.reads, &self.writes]);
        let [successes, failed, indeterminate] = all.counts;
        ClientsSample {
            ran: to.max(self.from) - self.from,
            successes,
            late_successes: self.late_successes,
            from_warmup: self.from_warmup,
            failures: failed + indeterminate,
            attempts: self.attempts,
            latencies: latencies(&all),
            reads: latencies(&self.reads),
            writes: latencies(&self.writes),
            at_coordinator: latencies(&self.at_coordinator),
            messages: self.messages,
        }
    }
}

impl Timeline {
    /// Without `every`, all of the `duration` after the `warmup` is one interval.
    pub fn new(warmup: Duration, duration: Duration, every: Option<Duration>) -> Timeline {
        Timeline {
            warmup,
            duration,
            every: every.unwrap_or(duration),
            ended: Vec::new(),
            current: LoadInterval::default(),
            successes: OpStats::default(),
            offered: 0,
            total: Tally { from: warmup, ..Tally::default() },
            samples: Default::default(),
        }
    }

    /// Returns true if the total includes a request that has `arrived` at this time.
    pub fn is_measured(&self, arrived: Duration) -> bool {
        arrived >= self.warmup
    }

    /// Returns true until the driver has ended the warm-up.
    pub fn is_warming_up(&self) -> bool {
        self.current.from < self.warmup
    }

    /// Counts a request in the interval in which it arrived. That interval may have ended, if the
    /// request had to wait for a free connection.
    pub fn on_arrival(&mut self, at: Duration) {
        if !self.is_measured(at) {
            return;
        }
        self.offered += 1;
        let index = self.ended.partition_point(|interval| interval.to <= at);
        let interval = self.ended.get_mut(index).unwrap_or(&mut self.current);
        interval.offered += 1;
    }

    /// Counts an attempt of a request that has `arrived` at this time.
    pub fn on_attempt(&mut self, arrived: Duration) {
        self.current.attempts += 1;
        for sample in &mut self.samples {
            sample.attempts += 1;
        }
        if self.is_measured(arrived) {
            self.total.attempts += 1;
        }
    }

    /// Counts a message between nodes, for a request that [`is_measured`](Timeline::is_measured) or
    /// not.
    pub fn on_message(&mut self, is_measured: bool) {
        for sample in &mut self.samples {
            sample.messages += 1;
        }
        self.total.messages += u64::from(is_measured);
    }

    /// Counts the end of a request. Only the latency of a success is kept.
    pub fn on_end(&mut self, ending: Ending) {
        let is_success = ending.status == OpStatus::Ok;
        if is_success {
            self.current.successes += 1;
            if !ending.is_write {
                self.current.successful_reads += 1;
            }
            self.successes.ended(ending.status, Some(ending.took));
        } else {
            self.current.failures += 1;
        }

        let is_late = self.interval_end().is_none();
        for sample in &mut self.samples {
            sample.add(ending, is_late);
        }
        if self.is_measured(ending.arrived) {
            self.total.add(ending, is_late);
        } else if !self.is_warming_up() {
            let FromWarmup { successes, failures } = &mut self.total.from_warmup;
            *successes += u64::from(is_success && !is_late);
            *failures += u64::from(!is_success);
        }
    }

    /// Returns what has happened since the previous call for `sampler`, or `None` if the load had
    /// ended by then.
    pub fn take_sample(&mut self, sampler: Sampler, now: Duration) -> Option<ClientsSample> {
        let next = Tally { from: now, ..Tally::default() };
        let tally = std::mem::replace(&mut self.samples[sampler as usize], next);
        self.sample_of(&tally, now)
    }

    /// Returns the total so far as a sample, or `None` if there was no load after the warm-up.
    pub fn total_sample(&self, now: Duration) -> Option<ClientsSample> {
        self.sample_of(&self.total, now)
    }

    fn sample_of(&self, tally: &Tally, now: Duration) -> Option<ClientsSample> {
        let to = now.min(self.duration);
        if to > tally.from { Some(tally.sample(to)) } else { None }
    }

    /// Returns the number of requests that began after the warm-up, and have not ended.
    pub fn unfinished(&self) -> u64 {
        let Tally { reads, writes, .. } = &self.total;
        self.offered - reads.counts.iter().chain(&writes.counts).sum::<u64>()
    }

    /// Returns the time from which no request begins.
    pub fn load_end(&self) -> Duration {
        self.duration
    }

    /// Ends the load no later than `end`.
    pub fn shorten(&mut self, end: Duration) {
        self.duration = self.duration.min(end);
    }

    /// Returns the time at which the current interval ends; `None` after the last interval.
    pub fn interval_end(&self) -> Option<Duration> {
        let from = self.current.from;
        if from >= self.duration {
            return None;
        }
        let end = if self.is_warming_up() {
            self.warmup
        } else if self.ended.len() < MAX_INTERVALS {
            from + self.every
        } else {
            // Only a trace without times can take longer than was expected.
            self.duration
        };
        Some(end.min(self.duration))
    }

    pub fn end_interval(&mut self, now: Duration, busiest: Option<NodeUtilisation>) {
        let is_warmup = self.is_warming_up();
        let next = LoadInterval { from: now, ..LoadInterval::default() };
        let counts = std::mem::replace(&mut self.current, next);
        let Latencies { p50, p99, .. } = latencies(&std::mem::take(&mut self.successes));
        if is_warmup {
            // A request may have arrived at this very moment.
            self.current.offered = counts.offered;
        } else {
            self.ended.push(LoadInterval { to: now, busiest, p50, p99, ..counts });
        }
    }

    pub fn intervals(&self) -> &[LoadInterval] {
        &self.ended
    }

    /// Returns the total, over the span of the ended intervals, and its number of late successes.
    /// `busiest` is unset.
    pub fn total(&self) -> (LoadInterval, u64) {
        let to = self.current.from;
        let sample = self.total.sample(to);
        let total = LoadInterval {
            from: self.warmup.min(to),
            to,
            offered: self.offered,
            attempts: sample.attempts,
            successes: sample.successes,
            successful_reads: self.total.reads.counts[OpStatus::Ok as usize],
            failures: sample.failures,
            p50: sample.latencies.p50,
            p99: sample.latencies.p99,
            busiest: None,
        };
        (total, sample.late_successes)
    }
}

fn latencies(successes: &OpStats) -> Latencies {
    let [count, ..] = successes.counts;
    Latencies {
        count,
        mean: successes.mean(),
        p50: successes.quantile(0.5),
        p99: successes.quantile(0.99),
        p999: successes.quantile(0.999),
    }
}

/// The faults during a run.
#[derive(Debug)]
pub struct FaultLog {
    started: Time,
    periods: Vec<FaultPeriod<Duration>>,
    /// The start of the first fault for which there was no room.
    omitted_from: Option<Duration>,
}

impl FaultLog {
    /// Returns an empty log for a run that has `started` at this time of the driver's clock.
    pub fn new(started: Time) -> FaultLog {
        FaultLog { started, periods: Vec::new(), omitted_from: None }
    }

    /// Records the faults that are active from `now`, on the driver's clock.
    pub fn update(&mut self, now: Time, faults: Vec<String>) {
        let (now, active) = (now.since(self.started), faults.len());
        FaultPeriod::update(&mut self.periods, now, faults);
        if self.periods.iter().filter(|period| period.to.is_none()).count() < active {
            self.omitted_from.get_or_insert(now);
        }
    }

    /// Adds the faults to a report that has intervals.
    pub fn add_to(&self, report: &mut ClientsReport) {
        let Some(end) = report.intervals.last().map(|last| last.to) else { return };
        report.faults = self.until(end);
        report.faults_omitted_from = self.omitted_from.filter(|from| *from < end);
    }

    /// Returns the time span of each fault, cut off at the time `end` of the run.
    pub(super) fn until(&self, end: Duration) -> Vec<FaultSpan> {
        let spans = self.periods.iter().map(|period| FaultSpan {
            fault: period.fault.clone(),
            from: period.from,
            to: period.to.unwrap_or(end).min(end),
        });
        // Even a node that restarts at once loses its requests and its cache.
        spans.filter(|span| span.from < end).collect()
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

        faults.truncate(MAX_FAULT_SPANS.saturating_sub(periods.len()));
        for fault in faults {
            periods.push(FaultPeriod { fault, from: now, to: None });
            has_changed = true;
        }
        has_changed
    }
}

/// The maximum number of periods that are kept: more than a picture can tell apart.
pub const MAX_FAULT_SPANS: usize = 1_000;
