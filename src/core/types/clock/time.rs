//! A wall clock that never runs backwards and assigns write versions, and a monotonic clock for
//! timeouts.

use std::time::{Instant, SystemTime, UNIX_EPOCH};

use crate::types::sync::atomic::{AtomicU64, Ordering};
use crate::types::{Duration, NodeId, Time, Version};

/// A lock-free, process-wide version of the hybrid logical clock in `protocol::hlc`, packed into
/// one atomic word.
///
/// All coordinators in a process share it, so a write that starts after another completes has a
/// higher version, on any thread. If the system clock is set back, this clock keeps advancing with
/// the monotonic clock, so TTLs still expire on time. The word overflows in the year 2112, so
/// system time is capped at 2100.
#[derive(Debug)]
pub struct ProcessClock {
    /// The last version assigned or observed, as a *word*: microseconds since 1970 in the high
    /// bits, and the counter in the low [`COUNTER_BITS`].
    last: AtomicU64,
    monotonic: MonotonicClock,
    /// The highest estimate of when `monotonic` started, in microseconds since 1970.
    started: AtomicU64,
}

impl Default for ProcessClock {
    fn default() -> ProcessClock {
        // Read the wall clock first; `now_at` explains why.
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

    /// Returns the system time, or a later time if the system clock was set back or lags an
    /// observed version.
    pub fn now(&self) -> Time {
        self.now_at(wall_clock(), || self.elapsed())
    }

    /// Returns a version above every version given or observed before this call, on any thread.
    pub fn version(&self) -> Version {
        let wall = wall_clock();
        // This runs for every write, so read the monotonic clock only if the wall clock was set
        // back.
        let is_set_back = self.last_time().since(wall) > JITTER;
        self.version_at(if is_set_back { self.now() } else { wall })
    }

    /// Observes a version from a WAL or a reply, so that later versions are higher.
    pub fn observe(&self, version: Version) {
        let counter = u64::from(version.counter);
        let fits_in_word = counter <= COUNTER_MAX && version.coordinator <= COORDINATOR;
        let word = if fits_in_word {
            version.time.0.min(TIME_MAX) << COUNTER_BITS | counter
        } else {
            // The version is from another clock. Skip its microsecond, in which our versions could
            // sort below it.
            version.time.0.saturating_add(1).min(TIME_MAX) << COUNTER_BITS
        };
        self.last.fetch_max(word, Ordering::Relaxed);
        // If the version is ahead, reading the clock advances `started` so that time continues from
        // there.
        self.now();
    }

    /// Returns the time, given that the system clock shows `wall`.
    ///
    /// *Steady time* is `started` plus the monotonic clock. `started` only ever grows, so steady
    /// time follows the wall clock when it jumps ahead, but keeps running when it steps back.
    fn now_at(&self, wall: Time, read_elapsed: impl FnOnce() -> Duration) -> Time {
        let wall = wall.min(LATEST);
        let highest = wall.max(self.last_time());
        // Read the monotonic clock last. Otherwise a thread descheduled between the reads would
        // mistake its pause for a wall clock jump, and advance this clock permanently.
        let elapsed = read_elapsed();
        let steady_time = Time(self.started.load(Ordering::Relaxed)) + elapsed;

        // The wall clock has jumped ahead, or a version was ahead. Steady time continues from
        // there.
        if highest.since(steady_time) > JITTER {
            self.started.fetch_max((highest - elapsed).0, Ordering::Relaxed);
        }
        // The wall clock is behind, for example after a step back. Only steady time keeps TTLs
        // running then.
        if steady_time.since(wall) > JITTER { highest.max(steady_time) } else { highest }
    }

    fn last_time(&self) -> Time {
        Time(self.last.load(Ordering::Relaxed) >> COUNTER_BITS)
    }

    /// Returns the monotonic time; 0 under shuttle, whose schedules must repeat.
    fn elapsed(&self) -> Duration {
        if cfg!(shuttle) { Duration::ZERO } else { self.monotonic.elapsed() }
    }

    /// Assigns the next version: the first one at `wall`, or else the successor of the last one.
    fn version_at(&self, wall: Time) -> Version {
        let wall_word = wall.min(LATEST).0 << COUNTER_BITS;
        let next_word = |last: u64| wall_word.max(last.saturating_add(1));
        // Relaxed suffices: updates to one atomic are totally ordered, and a thread that learns of
        // another's write has synchronised with it by other means.
        let last = self.last.update(Ordering::Relaxed, Ordering::Relaxed, next_word);
        let word = next_word(last);
        Version {
            time: Time(word >> COUNTER_BITS),
            coordinator: COORDINATOR,
            counter: (word & COUNTER_MAX) as u32,
        }
    }
}

/// The tolerated difference between the two clocks, which are read at slightly different moments.
const JITTER: Duration = Duration::MILLISECOND;
/// Versions from one process are unique without a coordinator id.
const COORDINATOR: NodeId = NodeId(0);
/// 4,096 versions per microsecond; more spill into the next one.
const COUNTER_BITS: u32 = 12;
const COUNTER_MAX: u64 = (1 << COUNTER_BITS) - 1;
const TIME_MAX: u64 = u64::MAX >> COUNTER_BITS;
/// The start of the year 2100. From there, versions can rise for twelve more years.
const LATEST: Time = Time(4_102_444_800_000_000);

/// Measures elapsed time, unaffected by changes to the system clock.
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

    /// Returns the elapsed time plus one microsecond, because 0 is reserved for "before any event".
    pub fn now(&self) -> Time {
        let elapsed = u64::try_from(self.started.elapsed().as_micros()).unwrap_or(u64::MAX);
        Time(elapsed.saturating_add(1))
    }

    /// Returns [`MonotonicClock::now`] as a duration, for use as a stopwatch. It is never zero.
    pub fn elapsed(&self) -> Duration {
        self.now().since_start()
    }
}

/// Returns the microseconds since 1970, or 0 if the system clock is earlier. Always 0 under
/// shuttle, whose schedules must be reproducible.
#[expect(
    clippy::disallowed_methods,
    reason = "the one place where a driver asks the machine for the time"
)]
pub fn wall_clock() -> Time {
    if cfg!(shuttle) {
        return Time(0);
    }
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Time(u64::try_from(since.as_micros()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests;
