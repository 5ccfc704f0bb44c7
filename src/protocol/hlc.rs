//! Hybrid logical clocks: versions that follow physical time, and never fall behind a version already seen.
//!
//! A new version is the coordinator's physical time. If the clock has issued or seen a version at or above that, it is
//! the coordinator's lowest version above that one (Kulkarni et al., "Logical Physical Clocks", 2014). So one
//! coordinator's versions rise strictly whatever its physical clock does, and a write is newer than all that was read
//! before it.
//!
//! # Caveats
//! Two coordinators that have not heard of each other order their writes by their physical clocks. A clock that has
//! seen a version far in the future stays there until physical time catches up; so replicas refuse versions more than
//! [`MAX_AHEAD`] ahead. After 584,000 years versions stop rising.

use crate::types::{NodeId, Time, Version};

#[cfg(test)]
mod tests;

/// The furthest that a version may be ahead of a replica's clock: 500 ms.
pub const MAX_AHEAD: Time = Time(500_000);

/// One coordinator's clock.
#[derive(Clone, Debug)]
pub struct HybridClock {
    coordinator: NodeId,
    /// The counter of the first version in each microsecond.
    first_counter: u32,
    last: Version,
}

impl HybridClock {
    /// Creates a clock that has seen no version.
    pub fn new(coordinator: NodeId) -> HybridClock {
        HybridClock { coordinator, first_counter: 0, last: Version::ZERO }
    }

    /// Makes it unlikely that a restarted coordinator issues a version twice.
    ///
    /// Its log may have lost its last versions while other nodes have them, and its physical clock may be behind them.
    /// So it counts from the random `salt`, and skips 2^16 counters after the last version that it knows.
    pub fn restart(&mut self, salt: u16) {
        self.first_counter = u32::from(salt);
        if self.last.coordinator == self.coordinator {
            self.last = self.count_on((self.last.counter | u32::from(u16::MAX)).checked_add(1 + self.first_counter));
        }
    }

    /// Issues a version above every version issued or seen.
    pub fn next(&mut self, now: Time) -> Version {
        let last = self.last;
        self.last = if now > last.time || planted!(B19) {
            self.first_at(now)
        } else if last.coordinator < self.coordinator {
            self.first_at(last.time)
        } else {
            self.count_on(last.counter.checked_add(1).filter(|_| last.coordinator == self.coordinator))
        };
        self.last
    }

    /// Records a version seen in a request, a reply or a log.
    pub fn observe(&mut self, version: Version) {
        self.last = self.last.max(version);
    }

    /// Like [`HybridClock::observe`], but ignores a version more than [`MAX_AHEAD`] ahead of `now`. Otherwise replicas
    /// would refuse this clock's versions too.
    pub fn observe_near(&mut self, now: Time, version: Version) {
        if version.time.since(now) <= MAX_AHEAD {
            self.observe(version);
        }
    }

    /// Returns the last version with `counter`, or without a counter the first version of the next microsecond.
    fn count_on(&self, counter: Option<u32>) -> Version {
        counter.map_or(self.first_at(self.last.time.plus(Time(1))), |counter| Version { counter, ..self.last })
    }

    fn first_at(&self, time: Time) -> Version {
        Version { time, coordinator: self.coordinator, counter: self.first_counter }
    }
}
