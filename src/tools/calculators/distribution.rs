//! Sampled times, their percentiles, and the error of a sample.

use hdrhistogram::Histogram;

/// Counts times in microseconds, to four significant digits. The order of counting does not matter.
#[derive(Clone)]
pub struct TimeCounter(Histogram<u32>);

impl TimeCounter {
    pub fn new() -> TimeCounter {
        TimeCounter(Histogram::new(4).unwrap_or_else(|_| unreachable!("a histogram takes up to five digits")))
    }

    pub fn add(&mut self, times: &[u64]) {
        times.iter().for_each(|time| self.0 += *time);
    }

    pub fn distribution(&self) -> Distribution {
        let steps =
            self.0.iter_recorded().map(|step| (self.0.lowest_equivalent(step.value_iterated_to()), step.quantile()));
        Distribution { steps: steps.map(|(us, share)| (us as f64 / 1_000.0, share)).collect() }
    }
}

/// The distribution of a sample of times, in milliseconds. The default is always 0.
#[derive(Default)]
pub struct Distribution {
    /// Each time with the share of the sample that is no longer, ascending.
    steps: Vec<(f64, f64)>,
}

impl Distribution {
    /// Returns the shortest time that at least `share` of the sample does not exceed.
    pub fn quantile(&self, share: f64) -> f64 {
        self.steps.get(self.steps.partition_point(|step| step.1 < share)).map_or(0.0, |step| step.0)
    }

    /// Returns the share of the sample that is at most `ms`.
    pub fn share_within(&self, ms: f64) -> f64 {
        match self.steps.partition_point(|step| step.0 <= ms) {
            count if count == self.steps.len() => 1.0,
            0 => 0.0,
            count => self.steps[count - 1].1,
        }
    }

    /// Takes the times as lengths of intervals, and returns a quantile of how far a random moment is into its interval.
    pub fn age_quantile(&self, share: f64) -> Option<f64> {
        // The density of an age is proportional to the share of intervals that are longer.
        let parts = || {
            let pairs = std::iter::once(&(0.0, 0.0)).chain(&self.steps).zip(&self.steps);
            pairs.map(|((from, ended), (to, _))| (*to, 1.0 - ended, (to - from) * (1.0 - ended)))
        };
        let mut left = share * parts().map(|(.., area)| area).sum::<f64>();
        parts().find_map(|(to, density, area)| {
            left -= area;
            (left < 0.0).then(|| to + left / density)
        })
    }
}

/// Returns the range of `errors` standard errors around a share in a sample of `size`, widened by one observation.
///
/// The arcsine transformation keeps it right near 0 and 1, where the error is not symmetric.
pub fn share_range(share: f64, size: f64, errors: f64) -> [f64; 2] {
    [-1.0, 1.0].map(|side| {
        let angle = libm::asin(share.sqrt()) + side * errors / (2.0 * size.sqrt());
        let sine = libm::sin(angle.clamp(0.0, std::f64::consts::FRAC_PI_2));
        (sine * sine + side / size).clamp(0.0, 1.0)
    })
}
