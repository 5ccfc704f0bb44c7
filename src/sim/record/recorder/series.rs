//! A time series of sums whose spans can be widened.

use std::ops::AddAssign;

use kvsim_core::types::Time;

/// Sums over equal spans of time, which are numbered from time 0. A span lasts 1 ms at first.
#[derive(Debug, Default)]
pub(super) struct TimeSeries<T> {
    /// The number and sum of each non-empty span, in order of time.
    pub spans: Vec<(u64, T)>,
    /// How often the spans were doubled: each lasts 2 to this power milliseconds.
    doublings: u32,
}

impl<T: Copy + AddAssign> TimeSeries<T> {
    /// Adds `count` to the span that contains `at`.
    pub fn add(&mut self, at: Time, count: T) {
        let span = (at.0 / 1_000) >> self.doublings;
        match self.spans.last_mut() {
            Some((last, sum)) if *last == span => *sum += count,
            _ => self.spans.push((span, count)),
        }
    }

    /// Doubles the length of the spans: 0 and 1 become span 0, 2 and 3 become span 1, and so on.
    pub fn double_spans(&mut self) {
        self.doublings += 1;
        for (span, _) in &mut self.spans {
            *span /= 2;
        }
        // Merge neighbours that now have the same number. `dedup_by` removes the later one.
        self.spans.dedup_by(|(later, later_sum), (earlier, earlier_sum)| {
            let is_same = *later == *earlier;
            if is_same {
                *earlier_sum += *later_sum;
            }
            is_same
        });
    }

    /// Returns the time at which a span begins.
    pub fn start(&self, span: u64) -> Time {
        Time((span << self.doublings).saturating_mul(1_000))
    }
}
