//! The phi accrual failure detector: estimates from a peer's silence how likely it is that the peer has failed.
//!
//! An observer keeps the last [`WINDOW`] intervals between a peer's heartbeats. If they follow an exponential
//! distribution, a live peer stays silent for a time `t` with probability `exp(-t / mean)`. Phi is the negative decimal
//! logarithm of that: `t / (mean * ln 10)`. So a conviction at phi 1 is wrong once in ten times, and at phi 8 once in a
//! hundred million. Phi 8 is reached 18.42 mean intervals after the last heartbeat (Hayashibara et al., "The phi
//! Accrual Failure Detector", 2004, with Cassandra's distribution).
//!
//! The detector trusts its caller's clock. An observer that was paused must call [`ArrivalWindow::forgive`].

use std::f64::consts::LN_10;

use crate::types::{Duration, Time};

#[cfg(test)]
mod tests;

/// The number of intervals that are remembered. At ten heartbeats per second, a new rate is learned in six seconds.
pub(crate) const WINDOW: usize = 64;

/// The settings of the failure detector.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct DetectorOptions {
    /// The phi at which a peer counts as failed.
    pub convict_at: f64,
    /// The mean interval that is assumed for a peer that has been heard only once.
    pub first_interval: Duration,
    /// The lower bound of the mean, about the heartbeat interval. Without it, an ordinary pause after a burst of
    /// relayed heartbeats would convict the peer.
    pub least_mean: Duration,
    /// The upper bound of the mean. Without it, a peer whose only interval was a long one would stay unsuspected for
    /// 18 such intervals after its death.
    pub most_mean: Duration,
    /// The upper bound of one interval, so that a partition does not distort the mean. At most 71 minutes.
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
        Duration::from_micros((self.convict_at * LN_10 * self.bounded(mean.as_micros() as f64)) as u64)
    }

    /// Clamps a mean interval, in microseconds.
    fn bounded(&self, mean: f64) -> f64 {
        mean.min(self.most_mean.as_micros() as f64).max(self.least_mean.as_micros() as f64)
    }
}

/// The recent intervals between one peer's heartbeats, in whole microseconds, so that their sum is exact.
#[derive(Clone, Debug)]
pub(crate) struct ArrivalWindow {
    last: Time,
    sum: u64,
    /// A ring buffer.
    intervals: [u32; WINDOW],
    /// The number of intervals ever recorded.
    count: usize,
}

impl ArrivalWindow {
    /// Creates a window as if the first heartbeat had arrived `now`.
    pub fn new(now: Time) -> ArrivalWindow {
        ArrivalWindow { last: now, sum: 0, intervals: [0; WINDOW], count: 0 }
    }

    /// Records a heartbeat.
    pub fn record(&mut self, now: Time, options: &DetectorOptions) {
        let interval = now.since(self.last).min(options.longest_interval);
        self.last = self.last.max(now);

        let Ok(interval) = u32::try_from(interval.as_micros()) else { return };
        let oldest = std::mem::replace(&mut self.intervals[self.count % WINDOW], interval);
        self.sum = self.sum - u64::from(oldest) + u64::from(interval);
        self.count += 1;
    }

    /// Returns phi for the silence until `now`. The higher it is, the more likely the peer has failed.
    pub(crate) fn phi(&self, now: Time, options: &DetectorOptions) -> f64 {
        let mean = match self.count.min(WINDOW) {
            0 => options.first_interval.as_micros() as f64,
            count => options.bounded(self.sum as f64 / count as f64),
        };
        now.since(self.last).as_micros() as f64 / (mean * LN_10)
    }

    /// Shortens the current silence by `pause`, a time in which the observer itself could not listen.
    pub(crate) fn forgive(&mut self, pause: Duration, now: Time) {
        self.last = self.last.plus(pause).min(now).max(self.last);
    }
}
