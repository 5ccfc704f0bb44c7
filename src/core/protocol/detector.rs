//! The phi accrual failure detector: estimates from a peer's silence how likely it is that the peer
//! has failed.
//!
//! An observer keeps a moving average of the intervals between a peer's heartbeats. If they follow
//! an exponential distribution, a live peer stays silent for a time `t` with probability
//! `exp(-t / mean)`. Phi is the negative decimal logarithm of that: `t / (mean * ln 10)`. So a
//! conviction at phi 1 is wrong once in ten times, and at phi 8 once in a hundred million. Phi 8 is
//! reached 18.42 mean intervals after the last heartbeat (Hayashibara et al., "The phi Accrual
//! Failure Detector", 2004, with Cassandra's distribution).
//!
//! The detector trusts its caller's clock. An observer that was paused must call
//! [`Arrivals::discount_pause`].

use std::f64::consts::LN_10;

use crate::types::{Duration, Time};

#[cfg(test)]
mod tests;

/// The time constant of the moving average, in heartbeats. At ten heartbeats per second, the mean
/// covers two thirds of the way to a new rate in about seven seconds.
const TIME_CONSTANT: u32 = 64;

/// The settings of the failure detector.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct DetectorOptions {
    /// The phi at which a peer counts as failed.
    pub convict_at: f64,
    /// The mean interval that is assumed for a peer that has been heard only once.
    pub first_interval: Duration,
    /// The lower bound of the mean, about the heartbeat interval. Without it, an ordinary pause
    /// after a burst of relayed heartbeats would convict the peer.
    pub least_mean: Duration,
    /// The upper bound of the mean. Without it, a peer whose only interval was a long one would
    /// stay unsuspected for 18 such intervals after its death.
    pub most_mean: Duration,
    /// The upper bound of one interval, so that a partition does not distort the mean.
    pub longest_interval: Duration,
}

impl Default for DetectorOptions {
    fn default() -> DetectorOptions {
        let beat = Duration::from_millis(100);
        DetectorOptions {
            convict_at: 8.0,
            first_interval: beat,
            least_mean: beat,
            most_mean: Duration::from_millis(250),
            longest_interval: Duration::SECOND,
        }
    }
}

impl DetectorOptions {
    /// Returns how long a peer with heartbeat interval `mean` may be silent before it is convicted.
    pub(crate) fn conviction_after(&self, mean: Duration) -> Duration {
        let mean = self.clamp_mean(mean.as_micros() as f64);
        Duration::from_micros((self.convict_at * LN_10 * mean) as u64)
    }

    /// Clamps a mean interval, in microseconds.
    fn clamp_mean(&self, mean: f64) -> f64 {
        mean.min(self.most_mean.as_micros() as f64).max(self.least_mean.as_micros() as f64)
    }
}

/// The arrival times of one peer's heartbeats. Every node has one for every other node, so it keeps
/// no samples.
#[derive(Clone, Debug)]
pub(crate) struct Arrivals {
    last: Time,
    /// The exponentially weighted mean of the intervals, in microseconds.
    mean: f64,
    /// The number of intervals recorded, up to [`TIME_CONSTANT`].
    count: u32,
}

impl Arrivals {
    /// Starts as if the first heartbeat had arrived `now`.
    pub fn new(now: Time) -> Arrivals {
        Arrivals { last: now, mean: 0.0, count: 0 }
    }

    /// Records a heartbeat.
    pub fn record(&mut self, now: Time, options: &DetectorOptions) {
        let interval = now.since(self.last).min(options.longest_interval);
        self.last = self.last.max(now);

        // The first intervals have equal weights, so a new peer's rate is learned quickly. Once the
        // count stops growing, each heartbeat reduces the weight of all earlier ones.
        self.count = (self.count + 1).min(TIME_CONSTANT);
        self.mean += (interval.as_micros() as f64 - self.mean) / f64::from(self.count);
    }

    /// Returns phi for the silence until `now`. The higher it is, the more likely the peer has
    /// failed.
    pub(crate) fn phi(&self, now: Time, options: &DetectorOptions) -> f64 {
        let mean = match self.count {
            0 => options.first_interval.as_micros() as f64,
            _ => options.clamp_mean(self.mean),
        };
        now.since(self.last).as_micros() as f64 / (mean * LN_10)
    }

    /// Shortens the current silence by `pause`, a time in which the observer itself could not
    /// listen.
    pub(crate) fn discount_pause(&mut self, pause: Duration, now: Time) {
        self.last = (self.last + pause).min(now).max(self.last);
    }
}
