//! Hybrid logical clocks: versions that follow physical time and never run behind what was seen.
//!
//! A version is the coordinator's physical time, unless a version at or above that was given or seen: then it is the
//! least version of this coordinator above it (Kulkarni et al., "Logical Physical Clocks", 2014). So one coordinator's
//! versions rise strictly whatever its physical clock does, and whatever was read before a write is below the write.
//!
//! Caveats: two coordinators that have not heard of each other order their writes by their physical clocks. A clock
//! that has seen a version of the far future gives versions above it until physical time has caught up; replicas keep
//! such versions out by refusing what is more than [`MAX_AHEAD`] ahead of them. At the end of time (584,000 years)
//! versions stop rising.

use crate::types::{NodeId, Time, Version};

#[cfg(test)]
mod tests;

/// How far ahead of a replica's clock a version may be, in microseconds: 500 ms.
pub const MAX_AHEAD: Time = Time(500_000);

/// One coordinator's clock.
#[derive(Clone, Debug)]
pub struct HybridClock {
    coordinator: NodeId,
    /// What the versions of a microsecond are counted from.
    first: u32,
    last: Version,
}

impl HybridClock {
    /// A clock that has seen nothing.
    pub fn new(coordinator: NodeId) -> HybridClock {
        HybridClock { coordinator, first: 0, last: Version::ZERO }
    }

    /// The coordinator has started again and does not know the last versions that it gave: its log has lost them, and others may
    /// have them. It must not give them to other writes, though its physical clock may be behind them. So it counts from
    /// elsewhere, at a place that `salt`, a random number, decides, and above the versions that it knows.
    pub fn restart(&mut self, salt: u16) {
        self.first = u32::from(salt);
        if self.last.coordinator == self.coordinator {
            let next = (self.last.counter | u32::from(u16::MAX)).checked_add(1 + self.first);
            self.last = match next {
                Some(counter) => Version { counter, ..self.last },
                None => self.first_at(self.last.time.plus(Time(1))),
            };
        }
    }

    /// A version above every version given or seen.
    pub fn next(&mut self, now: Time) -> Version {
        let last = self.last;
        self.last = if now > last.time || planted!(B19) {
            self.first_at(now)
        } else if last.coordinator < self.coordinator {
            self.first_at(last.time)
        } else {
            let counted = last.counter.checked_add(1).filter(|_| last.coordinator == self.coordinator);
            match counted {
                Some(counter) => Version { counter, ..last },
                None => self.first_at(last.time.plus(Time(1))),
            }
        };
        self.last
    }

    /// Takes note of a version met in a request, a reply or a log.
    pub fn observe(&mut self, version: Version) {
        self.last = self.last.max(version);
    }

    /// As [`HybridClock::observe`], but for a version so far ahead that replicas refuse it: it must not carry the clock there, or
    /// they would refuse its own versions too.
    pub fn observe_near(&mut self, now: Time, version: Version) {
        if version.time.since(now) <= MAX_AHEAD {
            self.observe(version);
        }
    }

    /// The newest version given or seen.
    pub fn newest(&self) -> Version {
        self.last
    }

    fn first_at(&self, time: Time) -> Version {
        Version { time, coordinator: self.coordinator, counter: self.first }
    }
}
