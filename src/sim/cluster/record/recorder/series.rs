//! A time series of sums whose spans can be widened.

use std::ops::AddAssign;

use kvsim_core::types::Time;

/// Sums over equal spans of time.
#[derive(Debug, Default)]
pub(super) struct TimeSeries<T> {
    /// The index and sum of each non-empty span.
    pub spans: Vec<(u64, T)>,
    /// A span lasts 2 to this power milliseconds.
    bits: u32,
}

impl<T: Copy + AddAssign> TimeSeries<T> {
    /// Adds `count` to the span that contains `at`.
    pub fn add(&mut self, at: Time, count: T) {
        let span = (at.0 / 1_000) >> self.bits;
        match self.spans.last_mut() {
            Some((last, sum)) if *last == span => *sum += count,
            _ => self.spans.push((span, count)),
        }
    }

    /// Doubles the length of a span.
    pub fn join(&mut self) {
        self.bits += 1;
        for (span, _) in &mut self.spans {
            *span /= 2;
        }
        // Two neighbours may now have the same number. The earlier one takes the count of the later
        // one.
        self.spans.dedup_by(|(span, count), (earlier, sum)| {
            let is_same = *span == *earlier;
            if is_same {
                *sum += *count;
            }
            is_same
        });
    }

    /// Returns the time at which a span begins.
    pub fn start(&self, span: u64) -> Time {
        Time((span << self.bits).saturating_mul(1_000))
    }
}
