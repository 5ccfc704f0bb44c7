//! A wall clock that never runs backwards and gives the versions of writes, and a monotonic clock for timeouts.

use std::time::{Instant, SystemTime, UNIX_EPOCH};

use crate::types::sync::atomic::{AtomicU64, Ordering};
use crate::types::{Duration, NodeId, Time, Version};

/// The clock of a process: the hybrid logical clock of `protocol::hlc` in one atomic word, so that no thread waits.
///
/// All coordinators of a process share it. A write that began after another was answered therefore has the greater
/// version, on any thread. If the machine's clock is set back, time goes on here at the pace of the monotonic clock, so
/// values still expire when their TTL is over. The word is full in the year 2112, so a machine that believes
/// it is later than 2100 is not followed further.
#[derive(Debug)]
pub struct ProcessClock {
    /// The last version given or seen: microseconds since 1970, then [`COUNTER_BITS`] of counter.
    last: AtomicU64,
    monotonic: MonotonicClock,
    /// The latest time known to have been at the start of `monotonic`, in microseconds since 1970.
    started: AtomicU64,
}

impl Default for ProcessClock {
    fn default() -> ProcessClock {
        // In this order, for the reason that `now_at` gives.
        let started = wall_clock();
        let monotonic = MonotonicClock::start();
        ProcessClock { last: AtomicU64::new(0), monotonic, started: AtomicU64::new(started.0) }
    }
}

impl ProcessClock {
    /// Returns a clock that has seen no version.
    pub fn new() -> ProcessClock {
        ProcessClock::default()
    }

    /// Returns the machine's time, or a later one if that was set back or is behind a version.
    pub fn now(&self) -> Time {
        self.now_at(wall_clock(), || self.elapsed())
    }

    /// Returns a version above every version given or observed before this call, on any thread.
    pub fn version(&self) -> Version {
        let wall = wall_clock();
        // The second clock is read only if the first was set back: this is the path of every write.
        let is_set_back = self.last_time().since(wall) > JITTER;
        self.version_at(if is_set_back { self.now() } else { wall })
    }

    /// Takes note of a version from a log or a reply, so that later versions are above it.
    pub fn observe(&self, version: Version) {
        let counter = u64::from(version.counter);
        let seen = if counter <= COUNTER_MAX && version.coordinator <= COORDINATOR {
            version.time.0.min(TIME_MAX) << COUNTER_BITS | counter
        } else {
            // It comes from another clock. This clock's versions of the same microsecond could be below it.
            version.time.0.saturating_add(1).min(TIME_MAX) << COUNTER_BITS
        };
        self.last.fetch_max(seen, Ordering::Relaxed);
        // Reading the clock moves `started` up to a version that is ahead, so that time goes on from there.
        self.now();
    }

    fn now_at(&self, wall: Time, read_elapsed: impl FnOnce() -> Duration) -> Time {
        let wall = wall.min(LATEST);
        let known = wall.max(self.last_time());
        // The monotonic clock is read last. Otherwise a thread that is descheduled in between would take its pause for a
        // step of the wall clock, and move this clock ahead for good.
        let elapsed = read_elapsed();
        let steady = Time(self.started.load(Ordering::Relaxed)).plus(elapsed);

        // The wall clock has jumped ahead, or a version was ahead. Steady time continues from there.
        if known.since(steady) > JITTER {
            self.started.fetch_max(known.minus(elapsed).0, Ordering::Relaxed);
        }
        // The wall clock is behind, for example after a step back. Only steady time keeps TTLs running then.
        if steady.since(wall) > JITTER { known.max(steady) } else { known }
    }

    fn last_time(&self) -> Time {
        Time(self.last.load(Ordering::Relaxed) >> COUNTER_BITS)
    }

    /// Returns the monotonic time; 0 under shuttle, whose schedules must repeat.
    fn elapsed(&self) -> Duration {
        if cfg!(shuttle) { Duration::ZERO } else { self.monotonic.elapsed() }
    }

    fn version_at(&self, wall: Time) -> Version {
        let wall = wall.min(LATEST).0 << COUNTER_BITS;
        let after = |last: u64| wall.max(last.saturating_add(1));
        // Relaxed is enough: all updates of one word have one order, and a thread that hears of another's write has
        // synchronised with it by other means.
        let updated = self.last.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |last| Some(after(last)));
        // The update never fails, and returns the word from before it.
        let (Ok(last) | Err(last)) = updated;
        let word = after(last);
        Version { time: Time(word >> COUNTER_BITS), coordinator: COORDINATOR, counter: (word & COUNTER_MAX) as u32 }
    }
}

/// Two clocks that differ by no more than this were just read at different moments.
const JITTER: Duration = Duration::MILLISECOND;
/// Versions of one process need no coordinator's number to be told apart.
const COORDINATOR: NodeId = NodeId(0);
/// 4,096 versions a microsecond; more spill into the next one.
const COUNTER_BITS: u32 = 12;
const COUNTER_MAX: u64 = (1 << COUNTER_BITS) - 1;
const TIME_MAX: u64 = u64::MAX >> COUNTER_BITS;
/// The start of the year 2100. From there, versions can rise for twelve more years.
const LATEST: Time = Time(4_102_444_800_000_000);

/// Measures the time since its start, by a clock that nobody sets.
#[derive(Clone, Copy, Debug)]
pub struct MonotonicClock {
    started: Instant,
}

impl MonotonicClock {
    /// Starts the clock.
    #[expect(clippy::disallowed_methods, reason = "where a driver asks the machine for the time")]
    pub fn start() -> MonotonicClock {
        MonotonicClock { started: Instant::now() }
    }

    /// Returns the time since the start plus one microsecond, because 0 stands for the time before everything.
    pub fn now(&self) -> Time {
        let elapsed = u64::try_from(self.started.elapsed().as_micros()).unwrap_or(u64::MAX);
        Time(elapsed.saturating_add(1))
    }

    /// Returns [`MonotonicClock::now`] as a duration, for use as a stopwatch. It is never zero.
    pub fn elapsed(&self) -> Duration {
        self.now().since_start()
    }
}

/// Returns the microseconds since 1970. Returns 0 on a machine that believes it is earlier, and under shuttle, whose
/// schedules must repeat.
#[expect(clippy::disallowed_methods, reason = "the one place where a driver asks the machine for the time")]
pub fn wall_clock() -> Time {
    if cfg!(shuttle) {
        return Time(0);
    }
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Time(u64::try_from(since.as_micros()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests;
