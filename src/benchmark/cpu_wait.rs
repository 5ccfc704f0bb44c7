//! Detects a busy machine.
//!
//! After a workload, a *probe* keeps as many threads busy as the workload did. They only read the
//! clock, so a gap between two readings is time in which a thread waited for a CPU.
//!
//! hyperfine looks for outliers among its runs instead. That would not work for our rounds: a
//! steady load slows all of them alike, and a compaction makes an outlier on an idle machine.
//!
//! Caveats: the probe misses a load that ends before it begins, and contention for the disk or for
//! memory. Those show only in the spread of the rounds.

use std::time::Duration;
use std::{iter, thread};

use super::workers::now;

/// Runs the probe, and returns the share of its time that it waited for a CPU, from 0 to 1.
pub fn measure(threads: usize) -> f64 {
    // More threads than CPUs would wait for each other.
    let threads = threads.min(thread::available_parallelism().map_or(1, usize::from));
    let probe = || {
        let begin = now();
        waiting_share(iter::repeat_with(|| now() - begin))
    };

    let sum: f64 = thread::scope(|scope| {
        let handles: Vec<_> = (0..threads).map(|_| scope.spawn(probe)).collect();
        handles.into_iter().map(|handle| handle.join().expect("a probe does not panic")).sum()
    });
    // Further digits would be noise.
    (100.0 * sum / threads as f64).round() / 100.0
}

/// Returns a warning if any of the [measured](measure) `shares` shows a busy machine.
pub fn warning(shares: impl IntoIterator<Item = f64>) -> Option<String> {
    let highest = shares.into_iter().fold(0.0, f64::max);
    if highest < BUSY_SHARE {
        return None;
    }
    let percent = (100.0 * highest).round();
    Some(format!(
        "warning: the machine was busy ({percent}% CPU wait), so the results may be too slow"
    ))
}

/// Takes `readings` of the time since the start, until the probe is over. Returns the share of that
/// time that lies in gaps.
fn waiting_share(readings: impl Iterator<Item = Duration>) -> f64 {
    let mut waited = Duration::ZERO;
    let mut previous = Duration::ZERO;
    for reading in readings {
        let step = reading - previous;
        if step >= MIN_GAP {
            waited += step;
        }
        previous = reading;
        if reading >= PROBE_TIME {
            break;
        }
    }
    waited.div_duration_f64(previous)
}

/// Spans several time slices of a scheduler.
const PROBE_TIME: Duration = Duration::from_millis(100);
/// Longer than an interrupt, and shorter than a time slice.
const MIN_GAP: Duration = Duration::from_micros(100);
/// A thread that shares its CPU with another waits half of the time. So one competitor costs two
/// threads at least a quarter.
const BUSY_SHARE: f64 = 0.2;

#[cfg(test)]
mod tests;
