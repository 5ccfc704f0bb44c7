//! The counts and latencies of client operations.

use hdrhistogram::Histogram;
use kvsim_core::types::Duration;

use super::report::OperationMetrics;
use super::{Error, OperationKind};

/// The outcome of a client request, shared by counters, reports and histories.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OpStatus {
    /// The request took effect before it returned.
    Ok,
    /// The request had no effect, and never will. This includes reads that timed out.
    Failed,
    /// A write may take effect at any time after its start, even after its end, or never.
    Indeterminate,
}

impl OpStatus {
    pub fn from_result<T>(answer: &Result<T, Error>) -> OpStatus {
        match answer {
            Ok(_) => OpStatus::Ok,
            Err(error) => OpStatus::from_error(error),
        }
    }

    pub(crate) fn from_error(error: &Error) -> OpStatus {
        if error.is_indeterminate() { OpStatus::Indeterminate } else { OpStatus::Failed }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            OpStatus::Ok => "ok",
            OpStatus::Failed => "failed",
            OpStatus::Indeterminate => "indeterminate",
        }
    }
}

/// The counts and latencies of a group of operations.
#[derive(Debug, Default)]
pub struct OpStats {
    /// Indexed by [`OpStatus`].
    pub(crate) counts: [u64; 3],
    /// In microseconds.
    latencies: Option<Histogram<u64>>,
}

impl OpStats {
    /// Counts an operation, and records its latency if it has one.
    pub fn ended(&mut self, status: OpStatus, took: Option<Duration>) {
        self.counts[status as usize] += 1;
        if let Some(took) = took {
            // This cannot fail: the histogram grows to fit any value.
            let _ = self.latencies.get_or_insert_with(histogram).record(took.as_micros());
        }
    }

    /// Returns the number of operations that took longer than `threshold`, and the sum of their
    /// latencies.
    pub(crate) fn slower_than(&self, threshold: Duration) -> (u64, Duration) {
        let Some(latencies) = &self.latencies else { return (0, Duration::ZERO) };
        // A bucket covers a range of values. The one that contains the threshold does not count as
        // slow.
        let bound = latencies.highest_equivalent(threshold.as_micros());
        let slow = latencies.iter_recorded().filter(|bucket| bucket.value_iterated_to() > bound);

        let mut count = 0;
        let mut sum = Duration::ZERO;
        for bucket in slow {
            let latency = latencies.median_equivalent(bucket.value_iterated_to());
            count += bucket.count_at_value();
            sum += Duration::from_micros(latency.saturating_mul(bucket.count_at_value()));
        }
        (count, sum)
    }

    /// Returns the latency below which this `share` of the recorded ones lie, if there are any.
    pub(crate) fn quantile(&self, share: f64) -> Option<Duration> {
        Some(Duration::from_micros(self.latencies.as_ref()?.value_at_quantile(share)))
    }

    pub(crate) fn mean(&self) -> Option<Duration> {
        Some(Duration::from_micros(self.latencies.as_ref()?.mean() as u64))
    }

    pub(crate) fn sum<'a>(parts: impl IntoIterator<Item = &'a OpStats>) -> OpStats {
        let mut sum = OpStats::default();
        for part in parts {
            for (total, count) in sum.counts.iter_mut().zip(part.counts) {
                *total += count;
            }
            if let Some(latencies) = &part.latencies {
                // This cannot fail: the histogram grows to fit the other one.
                let _ = sum.latencies.get_or_insert_with(histogram).add(latencies);
            }
        }
        sum
    }

    /// Returns the counts and the latency quantiles, as those of `kind`.
    pub fn report(&self, kind: OperationKind) -> OperationMetrics {
        let [ok, failed, indeterminate] = self.counts;
        let micros = match &self.latencies {
            Some(latencies) => [
                latencies.mean() as u64,
                latencies.value_at_quantile(0.5),
                latencies.value_at_quantile(0.95),
                latencies.value_at_quantile(0.99),
                latencies.max(),
            ],
            None => [0; 5],
        };
        let [mean, p50, p95, p99, max] = micros.map(Duration::from_micros);
        let total = self.latencies.as_ref().map_or(0.0, |all| all.mean() * all.len() as f64);
        let total = Duration::from_micros(total.round() as u64);
        OperationMetrics { kind, ok, failed, indeterminate, total, mean, p50, p95, p99, max }
    }
}

fn histogram() -> Histogram<u64> {
    Histogram::new(3).expect("a histogram of three digits")
}
