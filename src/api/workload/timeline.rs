//! The course of a run over time: its load in intervals, and the faults that were on. Times count from its start.

use crate::api::report::{FaultSpan, LoadInterval, NodeUtilisation};
use crate::api::stats::{OpStats, OpStatus};
use crate::types::Time;

/// The intervals of a run. Whatever happens after the last one is left out, so that rates are those of a steady load.
#[derive(Debug)]
pub(super) struct Timeline {
    duration: Time,
    every: Time,
    ended: Vec<LoadInterval>,
    current: LoadInterval,
    /// The successes of the current interval, and those of the ended ones.
    successes: OpStats,
    earlier_successes: OpStats,
}

impl Timeline {
    pub fn new(duration: Time, every: Option<Time>) -> Timeline {
        Timeline {
            duration,
            every: every.unwrap_or(duration),
            ended: Vec::new(),
            current: LoadInterval::default(),
            successes: OpStats::default(),
            earlier_successes: OpStats::default(),
        }
    }

    /// Counts a request in the interval of its arrival. A driver whose connections are all in use learns of it later.
    pub fn on_arrival(&mut self, at: Time) {
        let index = self.ended.partition_point(|interval| interval.to <= at);
        self.ended.get_mut(index).unwrap_or(&mut self.current).offered += 1;
    }

    pub fn on_attempt(&mut self) {
        self.current.attempts += 1;
    }

    /// Counts the end of a request. A success has a `latency`.
    pub fn on_end(&mut self, latency: Option<Time>) {
        if latency.is_some() {
            self.current.successes += 1;
            self.successes.ended(OpStatus::Ok, latency);
        } else {
            self.current.failures += 1;
        }
    }

    pub fn interval_end(&self) -> Option<Time> {
        let from = self.current.from;
        (from < self.duration).then(|| from.plus(self.every).min(self.duration))
    }

    pub fn end_interval(&mut self, now: Time, busiest: Option<NodeUtilisation>) {
        let counts = std::mem::replace(&mut self.current, LoadInterval { from: now, ..LoadInterval::default() });
        let successes = std::mem::take(&mut self.successes);
        self.ended.push(with_latencies(LoadInterval { to: now, busiest, ..counts }, &successes));
        self.earlier_successes = OpStats::sum([&self.earlier_successes, &successes]);
    }

    pub fn intervals(&self) -> &[LoadInterval] {
        &self.ended
    }

    /// Returns the sum of the ended intervals, without the failures and the busiest node.
    pub fn total(&self) -> LoadInterval {
        let mut total = LoadInterval { to: self.current.from, ..LoadInterval::default() };
        for interval in &self.ended {
            total.offered += interval.offered;
            total.attempts += interval.attempts;
            total.successes += interval.successes;
        }
        with_latencies(total, &self.earlier_successes)
    }
}

fn with_latencies(interval: LoadInterval, successes: &OpStats) -> LoadInterval {
    let metrics = Some(successes.report("ok")).filter(|metrics| metrics.ok > 0);
    LoadInterval { p50: metrics.map(|it| it.p50), p99: metrics.map(|it| it.p99), ..interval }
}

/// The faults during a run.
#[derive(Debug)]
pub(crate) struct FaultLog {
    started: Time,
    /// A fault that is still on ends at [`Time::NEVER`].
    spans: Vec<FaultSpan>,
}

impl FaultLog {
    /// Returns an empty log for a run that has `started` at this time of the driver's clock.
    pub fn new(started: Time) -> FaultLog {
        FaultLog { started, spans: Vec::new() }
    }

    /// Notes the faults that are on from `now`, a time of the driver's clock.
    pub fn update(&mut self, now: Time, mut faults: Vec<String>) {
        let now = now.since(self.started);
        for span in self.spans.iter_mut().filter(|span| span.to == Time::NEVER) {
            match faults.iter().position(|fault| *fault == span.fault) {
                Some(index) => drop(faults.remove(index)),
                None => span.to = now,
            }
        }
        let room = MAX_SPANS.saturating_sub(self.spans.len());
        self.spans.extend(faults.into_iter().take(room).map(|fault| FaultSpan { fault, from: now, to: Time::NEVER }));
    }

    /// Returns the spans, cut off at the time `end` of the run.
    pub fn until(&self, end: Time) -> Vec<FaultSpan> {
        let cut = self.spans.iter().map(|span| FaultSpan { to: span.to.min(end), ..span.clone() });
        cut.filter(|span| span.from < span.to).collect()
    }
}

/// Far more than a picture can show.
const MAX_SPANS: usize = 1_000;
