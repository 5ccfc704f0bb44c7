//! Hybrid logical clocks: versions that follow physical time and respect causality.
//!
//! A new version normally carries the coordinator's physical time. If the clock has already issued
//! or seen a version that high, it issues the next higher one instead (Kulkarni et al., "Logical
//! Physical Clocks", 2014). So a write is newer than everything read before it.
//!
//! # Wrong clocks
//! A version is *from the future* if it is more than [`MAX_AHEAD`] ahead of physical time, because
//! its coordinator's clock was fast or the local clock was set back. Replicas store it normally.
//! The clock never advances to such a version, even its own, or one wrong clock would drag all keys
//! into the future. Only a write that encounters the version goes above it: see
//! [`HybridClock::next_above`].
//!
//! # Counters
//! A counter orders one coordinator's versions within a microsecond. Its low 16 bits start at a
//! random salt after a restart. The next 15 bits number *blocks* of 2^16 counters: a clock that may
//! repeat its timestamps moves on to a later block. The top bit is [`ABOVE_FUTURE`].
//!
//! A timestamp that is not a new reading of the physical clock can be the same in two runs, for
//! many versions. Then only the salt keeps the runs apart, so it also chooses the block.
//!
//! # Caveats
//! Two coordinators that have not heard of each other order their writes by their physical clocks,
//! if these differ by less than [`MAX_AHEAD`]. After 584,000 years versions stop rising.

use crate::types::{Duration, NodeId, Time, Version};

#[cfg(test)]
mod tests;

/// The furthest that a clock follows a version ahead of physical time: 500 ms.
pub const MAX_AHEAD: Duration = Duration::from_millis(500);

/// The counter bit that marks versions issued above one from the future. Ordinary counters never
/// have it, so the two kinds cannot collide when physical time catches up.
const ABOVE_FUTURE: u32 = 1 << 31;

/// One coordinator's clock.
#[derive(Clone, Debug)]
pub(crate) struct HybridClock {
    coordinator: NodeId,
    /// The counter of the first version in each microsecond: the current block, and the salt.
    first_counter: u32,
    /// The random blocks to skip before a timestamp is reused, unless they have been skipped.
    salt_blocks: u32,
    /// The highest counter that [`HybridClock::next`] has issued.
    highest_counter: u32,
    /// The newest version that was issued or seen, except those from the future.
    last: Version,
    /// True if [`HybridClock::next`] issued `last`, and false if it was only seen.
    has_issued_last: bool,
    /// Like `last`, but including versions from the future. It never decreases.
    newest: Version,
    /// See [`HybridClock::future`].
    future: Option<Time>,
    /// The counter of the last version that was issued above one from the future, before
    /// [`ABOVE_FUTURE`] is set in it.
    above_future_counter: u32,
}

impl HybridClock {
    /// Creates a clock that has seen no version.
    pub fn new(coordinator: NodeId) -> HybridClock {
        HybridClock {
            coordinator,
            first_counter: 0,
            salt_blocks: 0,
            highest_counter: 0,
            last: Version::ZERO,
            has_issued_last: false,
            newest: Version::ZERO,
            future: None,
            above_future_counter: 0,
        }
    }

    /// Makes it unlikely that a restarted coordinator issues a version twice.
    ///
    /// The WAL may have lost recent versions that other nodes still have, and the physical clock
    /// may be behind them. So counters start at the random `salt`.
    pub fn restart(&mut self, salt: u32) {
        self.first_counter = salt & u32::from(u16::MAX);
        // Half of the blocks stay free for later steps of the clock.
        self.salt_blocks = salt >> 18;
        self.above_future_counter = salt;
    }

    /// Issues a version above every version issued or seen, except those from the future.
    pub fn next(&mut self, now: Time) -> Version {
        self.reset_after_backward_jump(now);

        // Versions are ordered by time, then by coordinator, then by counter.
        let last = self.last;
        if now <= last.time && !self.has_issued_last {
            let skipped = std::mem::take(&mut self.salt_blocks) << 16;
            self.first_counter = (self.first_counter + skipped) % ABOVE_FUTURE;
        }
        self.last = if now > last.time {
            // The usual case: physical time has moved on.
            self.first_at(now)
        } else if last.coordinator < self.coordinator {
            // The higher coordinator id is enough to exceed `last`.
            self.first_at(last.time)
        } else if self.has_issued_last {
            // This clock has just issued `last`, so the next counter is unused.
            self.with_counter(last.counter.checked_add(1))
        } else if last.coordinator == self.coordinator {
            // This node issued `last` before a restart or a clock step, and perhaps later versions
            // too. Skip the rest of its block of counters.
            let end_of_block = last.counter | u32::from(u16::MAX);
            self.with_counter(end_of_block.checked_add(1 + self.first_counter))
        } else {
            // `last` has a higher coordinator id, so no counter can exceed it in its microsecond.
            self.next_microsecond()
        };
        self.has_issued_last = true;
        self.highest_counter = self.highest_counter.max(self.last.counter);
        self.newest = self.newest.max(self.last);
        self.last
    }

    /// Issues a version above `version`, even one from the future, without moving the clock into
    /// the future.
    pub(crate) fn next_above(&mut self, now: Time, version: Version) -> Version {
        self.observe(now, version);
        if !is_from_future(version, now) {
            return self.next(now);
        }

        // `last` stays where it is, or the writes of all other keys would move into the future too.
        self.above_future_counter = self.above_future_counter.wrapping_add(1);
        let time = version.time + Duration::from_micros(1);
        self.observe_time(now, time);
        let above = Version {
            time,
            coordinator: self.coordinator,
            counter: self.above_future_counter | ABOVE_FUTURE,
        };
        self.newest = self.newest.max(above);
        above
    }

    /// Records a version seen in a request, a reply or a WAL.
    pub fn observe(&mut self, now: Time, version: Version) {
        self.reset_after_backward_jump(now);
        self.observe_time(now, version.time);
        self.newest = self.newest.max(version);
        if version > self.last && !is_from_future(version, now) {
            self.last = version;
            self.has_issued_last = false;
        }
    }

    /// Updates [`HybridClock::future`]: forgets a timestamp that `now` has reached, and records
    /// `time` if it is more than [`MAX_AHEAD`] ahead.
    pub(crate) fn observe_time(&mut self, now: Time, time: Time) {
        self.future.take_if(|future| *future <= now);
        if time.since(now) > MAX_AHEAD {
            self.future = self.future.max(Some(time));
        }
    }

    /// Returns the latest future timestamp seen, until physical time reaches it.
    pub(crate) fn future(&self) -> Option<Time> {
        self.future
    }

    /// Returns the newest version that the clock has issued or seen, even one from the future.
    pub(crate) fn newest(&self) -> Version {
        self.newest
    }

    /// Returns the latest timestamp that a concurrent write can have. A put that finds a later
    /// version blames a wrong clock, and retries above that version.
    ///
    /// This normally tolerates a skew of [`MAX_AHEAD`]. While a version from the future is known,
    /// there is no tolerance. Otherwise, in the last 500 ms before its timestamp, that version
    /// would pass for a concurrent write and hide new puts.
    pub(crate) fn horizon(&self, now: Time) -> Time {
        match self.future {
            Some(future) if now < future => now,
            _ => now + MAX_AHEAD,
        }
    }

    /// Resets the clock if physical time has jumped so far back that `last` is from the future.
    fn reset_after_backward_jump(&mut self, now: Time) {
        if is_from_future(self.last, now) {
            self.observe_time(now, self.last.time);
            self.last = Version::ZERO;
            self.has_issued_last = false;

            // These timestamps will repeat, so skip all blocks of counters that were used.
            let used_counters = self.highest_counter.saturating_sub(self.first_counter);
            let used_blocks = (used_counters >> 16) + 1;
            self.first_counter = (self.first_counter + (used_blocks << 16)) % ABOVE_FUTURE;
            self.highest_counter = 0;
        }
    }

    /// Returns `last` with a new `counter`. Moves on to the next microsecond if `counter` is `None`
    /// or too large.
    fn with_counter(&self, counter: Option<u32>) -> Version {
        match counter {
            Some(counter) if counter < ABOVE_FUTURE => Version { counter, ..self.last },
            _ => self.next_microsecond(),
        }
    }

    fn next_microsecond(&self) -> Version {
        self.first_at(self.last.time + Duration::from_micros(1))
    }

    fn first_at(&self, time: Time) -> Version {
        Version { time, coordinator: self.coordinator, counter: self.first_counter }
    }
}

/// Returns `true` if `version` is more than [`MAX_AHEAD`] ahead of `now`.
pub fn is_from_future(version: Version, now: Time) -> bool {
    version.time.since(now) > MAX_AHEAD
}

/// Returns `true` if the timestamp of `version` was derived from another version rather than from a
/// clock: see [`HybridClock::next_above`].
pub(crate) fn has_derived_time(version: Version) -> bool {
    version.counter >= ABOVE_FUTURE
}
