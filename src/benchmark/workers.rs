//! Runs workers on threads, and adds up their measurements.
//!
//! [`measure`] runs two phases: a warm-up, and then the measurement. In each phase, every
//! [`Worker`] performs one operation after another on its own thread.

use std::panic::resume_unwind;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use kvsim_core::types::rng::Rng;

use super::WorkloadRun;
use super::rounds::RoundCounts;

/// The requests of one thread.
pub trait Worker: Send {
    /// Performs one operation. An error describes what failed.
    fn call(&mut self) -> Result<(), String>;
}

/// The length of a phase of a workload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RunLength {
    Ops(u64),
    Time(Duration),
}

impl RunLength {
    /// Returns `ops` operations, or the default time if no number is given.
    pub fn new(ops: Option<u64>) -> RunLength {
        match ops {
            Some(ops) => RunLength::Ops(ops),
            None => RunLength::Time(DEFAULT_DURATION),
        }
    }

    fn divided(self, divisor: u32) -> RunLength {
        match self {
            RunLength::Ops(ops) => RunLength::Ops(ops / u64::from(divisor)),
            RunLength::Time(time) => RunLength::Time(time / divisor),
        }
    }

    /// Returns the length for the `nth` of `threads` threads. Operations are split among the
    /// threads, and the first threads take the remainder. A time applies to every thread in full.
    fn share(self, nth: u64, threads: u64) -> RunLength {
        match self {
            RunLength::Ops(ops) if nth < ops % threads => RunLength::Ops(ops / threads + 1),
            RunLength::Ops(ops) => RunLength::Ops(ops / threads),
            RunLength::Time(_) => self,
        }
    }

    /// Returns how many operations to run next, at most `batch`, when `done` have run in the
    /// `elapsed` time. Returns `None` once the phase is over.
    pub fn next_batch(self, batch: u64, done: u64, elapsed: Duration) -> Option<u64> {
        match self {
            RunLength::Ops(ops) if done < ops => Some(batch.min(ops - done)),
            RunLength::Time(time) if elapsed < time => Some(batch),
            _ => None,
        }
    }

    /// Returns the share that is complete after `done` operations.
    pub fn progress(self, done: u64, elapsed: Duration) -> f64 {
        match self {
            RunLength::Ops(ops) => done as f64 / ops as f64,
            RunLength::Time(time) => elapsed.div_duration_f64(time),
        }
    }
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
    /// Empty if the workload is a single call.
    pub rounds: RoundCounts,
    pub failures: Failures,
    /// The cache hit rate, from 0 to 1, if the workload has gets.
    pub hit_rate: Option<f64>,
    /// The share of all copies that a join has moved, from 0 to 1.
    pub moved_share: Option<f64>,
}

/// Cumulative cache counters, summed over all nodes.
#[derive(Clone, Copy)]
pub struct CacheCounts {
    pub hits: u64,
    pub misses: u64,
}

impl CacheCounts {
    /// Returns the hit rate of the reads after `earlier`, if there were any.
    pub fn hit_rate_since(self, earlier: CacheCounts) -> Option<f64> {
        let hits = self.hits - earlier.hits;
        let misses = self.misses - earlier.misses;
        let reads = hits + misses;
        if reads == 0 { None } else { Some(hits as f64 / reads as f64) }
    }
}

/// Operations that failed.
#[derive(Clone, Debug, Default)]
pub struct Failures {
    pub count: u64,
    /// The description of the first failure.
    pub first: Option<String>,
}

impl Failures {
    pub fn add(&mut self, failure: impl FnOnce() -> String) {
        self.count += 1;
        self.first.get_or_insert_with(failure);
    }

    pub fn merge(&mut self, other: Failures) {
        self.count += other.count;
        if self.first.is_none() {
            self.first = other.first;
        }
    }
}

impl Default for Measurement {
    fn default() -> Measurement {
        let calls = Histogram::new_with_bounds(1, LONGEST_CALL, DIGITS).expect("valid bounds");
        Measurement {
            ops: 0,
            elapsed: Duration::ZERO,
            calls,
            rounds: RoundCounts::default(),
            failures: Failures::default(),
            hit_rate: None,
            moved_share: None,
        }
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

/// Runs each worker on its own thread: first a warm-up, then the measurement.
pub fn measure<W: Worker>(workers: &mut [W], run: &WorkloadRun<'_>) -> Measurement {
    let warm_up = run_threads(workers, "warming up", run.settings.length.divided(WARM_UP), run);
    let mut measured = run_threads(workers, "measuring", run.settings.length, run);
    // Discard the warm-up's timings, but keep its failures.
    measured.failures.merge(warm_up.failures);
    measured
}

/// Runs one phase: shares `length` among the workers, and shows the progress until all have ended.
fn run_threads<W: Worker>(
    workers: &mut [W],
    phase: &str,
    length: RunLength,
    run: &WorkloadRun<'_>,
) -> Measurement {
    run.begin_phase(phase);
    let threads = workers.len() as u64;
    let begin = now();
    let first_begin = &OnceLock::new();
    let done = &AtomicU64::new(0);
    // Nothing is sent: the channel closes when the last thread ends.
    let (running, all_ended) = mpsc::channel::<()>();

    let parts: Vec<_> = thread::scope(|scope| {
        let mut handles = Vec::new();
        for (nth, worker) in (0..threads).zip(workers) {
            let thread_length = length.share(nth, threads);
            let running = running.clone();
            handles.push(scope.spawn(move || {
                // The sender is dropped when the thread exits or panics.
                let _running = running;
                run_thread(worker, thread_length, first_begin, done, run)
            }));
        }

        // With this sender alive, the channel would never close.
        drop(running);
        while all_ended.recv_timeout(PROGRESS_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            run.show_progress(length.progress(done.load(Ordering::Relaxed), now() - begin));
        }
        handles
            .into_iter()
            .map(|handle| handle.join().unwrap_or_else(|panic| resume_unwind(panic)))
            .collect()
    });
    combine(parts)
}

/// The measurement of one thread, with the instants at which it began and ended.
struct ThreadResult {
    begin: Instant,
    end: Instant,
    measured: Measurement,
}

/// Adds up the measurements of all threads.
fn combine(parts: Vec<ThreadResult>) -> Measurement {
    // The threads ran side by side, so their times must not be added up.
    let first_begin = parts.iter().map(|part| part.begin).min();
    let last_end = parts.iter().map(|part| part.end).max();
    let elapsed = match (first_begin, last_end) {
        (Some(begin), Some(end)) => end - begin,
        _ => Duration::ZERO,
    };

    let mut sum = Measurement { elapsed, ..Default::default() };
    for ThreadResult { measured, .. } in parts {
        sum.ops += measured.ops;
        sum.rounds.merge(&measured.rounds);
        sum.failures.merge(measured.failures);
        // Adding cannot fail, because all histograms have the same bounds.
        let _ = sum.calls.add(measured.calls);
    }
    sum
}

/// Calls a worker for `length`, and counts the operations in `done`. The rounds of all threads
/// start at `first_begin`, which the first thread sets.
fn run_thread<W: Worker>(
    worker: &mut W,
    length: RunLength,
    first_begin: &OnceLock<Instant>,
    done: &AtomicU64,
    run: &WorkloadRun,
) -> ThreadResult {
    let mut measured = Measurement::default();
    let mut calls = 0;
    let begin = now();
    let first_begin = *first_begin.get_or_init(|| begin);
    let mut previous_end = begin;

    while length.next_batch(1, calls, previous_end - begin).is_some() {
        if measured.failures.count >= MAX_FAILURES || run.is_stopped() {
            break;
        }

        let outcome = worker.call();
        // Read the clock only once per call, because its overhead would skew cached reads.
        let end = now();
        match outcome {
            Ok(()) => {
                measured.record(1, end - previous_end);
                measured.rounds.record(end - first_begin);
            }
            Err(failure) => measured.failures.add(|| failure),
        }
        calls += 1;
        previous_end = end;

        // An update after every call would make the threads contend for the counter.
        if calls.is_multiple_of(REPORT_EVERY) {
            done.fetch_add(REPORT_EVERY, Ordering::Relaxed);
        }
    }
    ThreadResult { begin, end: previous_end, measured }
}

/// Returns true half of the time.
pub fn flip_coin(rng: &mut Rng) -> bool {
    rng.next_u64() >> 63 == 1
}

#[expect(clippy::disallowed_methods, reason = "a benchmark measures by the wall clock")]
pub fn now() -> Instant {
    Instant::now()
}

/// At this duration, the default benchmark takes about ten seconds, including its setup.
const DEFAULT_DURATION: Duration = Duration::from_secs(1);
/// The measurement is this many times longer than the warm-up.
const WARM_UP: u32 = 20;
/// A thread gives up after this many failures, because a full disk would fail every remaining
/// write.
const MAX_FAILURES: u64 = 1_000;
/// Operations between two updates of the counter that all threads share.
const REPORT_EVERY: u64 = 1_024;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// An hour, in nanoseconds. A longer call counts as an hour.
const LONGEST_CALL: u64 = 3_600_000_000_000;
/// Histogram precision in significant digits (0.1 %).
const DIGITS: u8 = 3;

#[cfg(test)]
mod tests;
