//! Runs workers on threads, and adds up their measurements.

use std::panic::resume_unwind;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;

use super::WorkloadRun;

/// The requests of one thread.
pub trait Worker: Send {
    /// Makes one call of `ops` operations. An error describes what failed.
    fn call(&mut self, ops: u64) -> Result<(), String>;
}

/// The result of a workload, or of one of its threads.
#[derive(Debug)]
pub struct Measurement {
    /// Operations that succeeded.
    pub ops: u64,
    /// The time from the start of the first thread to the end of the last.
    pub elapsed: Duration,
    /// The duration of each successful call, in nanoseconds.
    pub calls: Histogram<u64>,
    pub failures: Failures,
}

/// Operations that failed.
#[derive(Clone, Debug, Default)]
pub struct Failures {
    pub count: u64,
    pub first: Option<String>,
}

impl Failures {
    pub fn add(&mut self, ops: u64, failure: impl FnOnce() -> String) {
        self.count += ops;
        self.first.get_or_insert_with(failure);
    }

    pub fn merge(&mut self, other: Failures) {
        self.count += other.count;
        self.first = self.first.take().or(other.first);
    }
}

impl Default for Measurement {
    #[expect(clippy::expect_used, reason = "the bounds are valid constants")]
    fn default() -> Measurement {
        let calls = Histogram::new_with_bounds(1, LONGEST_CALL, DIGITS).expect("valid bounds");
        Measurement { ops: 0, elapsed: Duration::ZERO, calls, failures: Failures::default() }
    }
}

impl Measurement {
    /// Adds a successful call of `ops` operations.
    pub fn record(&mut self, ops: u64, took: Duration) {
        self.ops += ops;
        self.elapsed += took;
        self.calls.saturating_record(u64::try_from(took.as_nanos()).unwrap_or(u64::MAX));
    }
}

/// Shares the operations of a run among the workers, each on a thread of its own. A twentieth more runs first, unmeasured.
pub fn measure<W: Worker>(workers: &mut [W], run: &WorkloadRun<'_>) -> Measurement {
    let warm_up = run_threads(workers, "warming up", run.settings.ops / WARM_UP, run);
    let mut measured = run_threads(workers, "measuring", run.settings.ops, run);
    measured.failures.merge(warm_up.failures);
    measured
}

fn run_threads<W: Worker>(workers: &mut [W], phase: &str, ops: u64, run: &WorkloadRun<'_>) -> Measurement {
    run.begin(phase, ops);
    let threads = workers.len() as u64;
    // Nothing is sent: the channel closes when the last thread ends.
    let (done, (running, all_ended)) = (&AtomicU64::new(0), mpsc::channel::<()>());
    let parts: Vec<_> = thread::scope(|scope| {
        let spawn = |(nth, worker)| {
            // The first threads take the remainder.
            let (share, running) = (ops / threads + u64::from(nth < ops % threads), running.clone());
            scope.spawn(move || {
                let _running = running;
                run_thread::<W>(worker, share, done, run)
            })
        };
        let handles: Vec<_> = (0..threads).zip(workers).map(spawn).collect();
        drop(running);
        while all_ended.recv_timeout(PROGRESS_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            run.progress.set_position(done.load(Ordering::Relaxed));
        }
        handles.into_iter().map(|handle| handle.join().unwrap_or_else(|panic| resume_unwind(panic))).collect()
    });
    let span = parts.iter().map(|(begin, ..)| *begin).min().zip(parts.iter().map(|(_, end, _)| *end).max());
    let mut sum =
        Measurement { elapsed: span.map_or(Duration::ZERO, |(begin, end)| end - begin), ..Default::default() };
    for (.., part) in parts {
        sum.ops += part.ops;
        sum.failures.merge(part.failures);
        // Both have the same bounds, so everything fits.
        let _ = sum.calls.add(part.calls);
    }
    sum
}

/// Makes `ops` operations and counts them in `done`. Returns when it began, when it ended, and what it measured.
fn run_thread<W: Worker>(
    worker: &mut W,
    ops: u64,
    done: &AtomicU64,
    run: &WorkloadRun,
) -> (Instant, Instant, Measurement) {
    let (mut measured, batch) = (Measurement::default(), run.settings.in_flight_of(run.workload) as u64);
    let begin = now();
    let (mut left, mut unreported, mut last) = (ops, 0, begin);
    while left > 0 && measured.failures.count < MAX_FAILURES && !run.is_stopped() {
        let ops = left.min(batch);
        let outcome = worker.call(ops);
        // The clock is read once a call: a second reading would show in the figures of cached reads.
        let end = now();
        match outcome {
            Ok(()) => measured.record(ops, end - last),
            Err(failure) => measured.failures.add(ops, || failure),
        }
        (left, unreported, last) = (left - ops, unreported + ops, end);
        if unreported >= REPORT_EVERY {
            done.fetch_add(std::mem::take(&mut unreported), Ordering::Relaxed);
        }
    }
    (begin, last, measured)
}

#[expect(clippy::disallowed_methods, reason = "a benchmark measures by the wall clock")]
pub fn now() -> Instant {
    Instant::now()
}

/// The warm-up has one operation for so many measured ones.
const WARM_UP: u64 = 20;
/// A thread gives up after so many failures: a full disk would fail every one of a billion operations.
const MAX_FAILURES: u64 = 1_000;
/// Operations between two updates of the counter that all threads share.
const REPORT_EVERY: u64 = 1_024;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// An hour, in nanoseconds. A longer call counts as an hour.
const LONGEST_CALL: u64 = 3_600_000_000_000;
/// Significant digits of a latency: it is off by a thousandth at most.
const DIGITS: u8 = 3;

#[cfg(test)]
mod tests;
