use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use super::*;
use crate::benchmark::tests::settings;
use crate::benchmark::{BenchWorkload, Settings};

/// Counts, and fails every `nth` call.
struct Counter {
    calls: u64,
    fails_every: u64,
}

impl Worker for Counter {
    fn call(&mut self) -> Result<(), String> {
        self.calls += 1;
        if self.calls.is_multiple_of(self.fails_every) {
            Err(format!("call {}", self.calls))
        } else {
            Ok(())
        }
    }
}

fn counters(fails_every: u64) -> Vec<Counter> {
    (0..3).map(|_| Counter { calls: 0, fails_every }).collect()
}

fn measured(counters: &mut [Counter], ops: u64, stop: bool) -> Measurement {
    let settings = Settings { length: RunLength::Ops(ops), ..settings() };
    let stop = Arc::new(AtomicBool::new(stop));
    measure(counters, &WorkloadRun::new(BenchWorkload::Write, &settings, &stop, Default::default()))
}

#[test]
fn operations_are_split_across_workers() {
    let mut counters = counters(u64::MAX);
    let measured = measured(&mut counters, 1_000, false);
    assert_eq!((measured.ops, measured.failures.count), (1_000, 0));
    // 334, 333 and 333 operations; before that a twentieth.
    assert_eq!(measured.calls.len(), 1_000);
    assert_eq!(
        counters.iter().map(|counter| counter.calls).collect::<Vec<_>>(),
        [334 + 17, 333 + 17, 333 + 16]
    );
    assert!(measured.elapsed > Duration::ZERO);
}

#[test]
fn failed_calls_are_counted_separately() {
    let measured = measured(&mut counters(10), 300, false);
    assert_eq!((measured.ops, measured.calls.len()), (270, 270));
    assert_eq!(measured.rounds.0.iter().sum::<u64>(), 270);
    assert_eq!(
        (measured.failures.count, measured.failures.first),
        (30, Some("call 10".to_owned()))
    );
}

#[test]
fn worker_stops_after_max_failures() {
    let mut counters = counters(1);
    let measured = measured(&mut counters, 1_000_000, false);
    assert_eq!((measured.ops, measured.failures.count), (0, 6 * MAX_FAILURES));
    assert!(counters.iter().all(|counter| counter.calls == 2 * MAX_FAILURES));
}

#[test]
fn timed_run_ends_at_deadline() {
    let length = RunLength::Time(Duration::from_secs(2)).share(1, 3);
    assert_eq!(length.next_batch(64, u64::MAX, Duration::from_secs(1)), Some(64));
    assert_eq!(length.next_batch(64, 0, Duration::from_secs(2)), None);
    assert_eq!(length.progress(0, Duration::from_secs(1)), 0.5);
}

#[test]
fn stopped_run_makes_no_calls() {
    let mut counters = counters(1);
    assert_eq!(measured(&mut counters, 1_000, true).ops, 0);
    assert!(counters.iter().all(|counter| counter.calls == 0));
}
