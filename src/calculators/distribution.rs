//! Sampled durations, their percentiles, and the sampling error.

use hdrhistogram::Histogram;

/// A histogram of microseconds, with four significant digits. Insertion order does not matter.
#[derive(Clone)]
pub struct TimeCounter(Histogram<u32>);

impl TimeCounter {
    pub fn new() -> TimeCounter {
        TimeCounter(Histogram::new(4).unwrap_or_else(|_| unreachable!("a histogram takes up to five digits")))
    }

    pub fn add(&mut self, times: &[u64]) {
        for time in times {
            self.0 += *time;
        }
    }

    pub fn distribution(&self) -> Distribution {
        let steps = self.0.iter_recorded().map(|step| {
            let us = self.0.lowest_equivalent(step.value_iterated_to());
            (us as f64 / 1_000.0, step.quantile())
        });
        Distribution { steps: steps.collect() }
    }
}

/// The distribution of a sample of times, in milliseconds. The default is always 0.
#[derive(Default)]
pub struct Distribution {
    /// The cumulative distribution, as ascending (time, share) pairs.
    steps: Vec<(f64, f64)>,
}

impl Distribution {
    /// Returns the shortest time that at least `share` of the sample does not exceed.
    pub fn quantile(&self, share: f64) -> f64 {
        let index = self.steps.partition_point(|(_, within)| *within < share);
        self.steps.get(index).map_or(0.0, |(ms, _)| *ms)
    }

    /// Returns the share of the sample that is at most `ms`.
    pub fn share_within(&self, ms: f64) -> f64 {
        match self.steps.partition_point(|(time, _)| *time <= ms) {
            // This arm comes first: the default distribution has no steps, and all of it is within any time.
            count if count == self.steps.len() => 1.0,
            0 => 0.0,
            count => self.steps[count - 1].1,
        }
    }

    /// Treats the samples as interval lengths, and returns a quantile of an interval's age at a random instant.
    pub fn age_quantile(&self, share: f64) -> Option<f64> {
        // The density of an age is proportional to the share of intervals that are longer.
        let parts = || {
            let pairs = std::iter::once(&(0.0, 0.0)).chain(&self.steps).zip(&self.steps);
            pairs.map(|((from, ended), (to, _))| (*to, 1.0 - ended, (to - from) * (1.0 - ended)))
        };

        let mut left = share * parts().map(|(.., area)| area).sum::<f64>();
        for (to, density, area) in parts() {
            left -= area;
            if left < 0.0 {
                // The quantile lies in this part. `left` is negative, so this goes back from the part's end.
                return Some(to + left / density);
            }
        }
        None
    }
}

/// Returns the range of `errors` standard errors around a share in a sample of `size`, widened by one observation.
///
/// The arcsine transformation keeps the range accurate near 0 and 1, where the error is not symmetric.
pub fn share_range(share: f64, size: f64, errors: f64) -> [f64; 2] {
    [-1.0, 1.0].map(|side| {
        let angle = libm::asin(share.sqrt()) + side * errors / (2.0 * size.sqrt());
        let sine = libm::sin(angle.clamp(0.0, std::f64::consts::FRAC_PI_2));
        (sine * sine + side / size).clamp(0.0, 1.0)
    })
}
