//! The work of a host: the requests that it has handled, and the time that they kept it busy.
//!
//! The meter can also tell the work of the last second. Looking must not change a run, so no timer
//! takes samples. Instead, the first work in each [`SLOT`] of time saves the totals before it.

use std::collections::VecDeque;

use kvsim_core::types::{Duration, Time};

/// Counts the work of one host.
#[derive(Debug, Default)]
pub(super) struct WorkMeter {
    totals: Totals,
    /// The fraction of a microsecond that is carried over to the next charge. At a high rate,
    /// rounding each charge down would be off by several percent.
    fraction_us: f64,
    /// The start of each slot that had work, with the totals at that time. The oldest is first, and
    /// at most a second older than the newest.
    checkpoints: VecDeque<(Time, Totals)>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Totals {
    requests: u64,
    /// The sum of all charges.
    charged: Duration,
    /// The time at which all work that has been charged is done.
    free_at: Time,
}

impl WorkMeter {
    /// Counts a request that the node handles.
    #[inline]
    pub(super) fn count_request(&mut self, now: Time) {
        self.checkpoint(now);
        self.totals.requests += 1;
    }

    /// Adds work that begins when all earlier work is done.
    pub(super) fn charge(&mut self, now: Time, cost_us: f64) {
        self.checkpoint(now);
        let total = self.fraction_us + cost_us;
        self.fraction_us = total.fract();
        let cost = Duration::from_micros(total as u64);
        self.totals.charged += cost;
        self.totals.free_at = self.totals.free_at.max(now) + cost;
    }

    /// Returns the time at which all work that has been charged is done.
    pub(super) fn free_at(&self) -> Time {
        self.totals.free_at
    }

    /// Returns the time for which the host has worked until `now`.
    pub(super) fn busy_time(&self, now: Time) -> Duration {
        self.totals.busy_time(now)
    }

    /// Returns the meter for the host's next process. It keeps only the busy time until `now`.
    pub(super) fn after_kill(&self, now: Time) -> WorkMeter {
        let totals = Totals { charged: self.busy_time(now), ..Totals::default() };
        WorkMeter { totals, ..WorkMeter::default() }
    }

    /// Returns the requests of the last second, and the share of it for which the host was busy.
    /// Both are measured from the start of a slot, over 99 to 100% of that second.
    pub(super) fn last_second(&self, now: Time) -> (u64, f64) {
        let second_ago = now - Duration::SECOND;
        let start = Time(second_ago.0.next_multiple_of(SLOT.as_micros()));
        let length = Duration::SECOND - start.since(second_ago);

        // The totals did not change between `start` and the next checkpoint.
        let next = self.checkpoints.iter().find(|(slot, _)| *slot >= start);
        let before = next.map_or(self.totals, |(_, totals)| *totals);

        let busy = self.busy_time(now) - before.busy_time(start);
        let requests = self.totals.requests - before.requests;
        let per_second = requests * Duration::SECOND.as_micros() / length.as_micros();
        (per_second, busy.as_micros() as f64 / length.as_micros() as f64)
    }

    /// Saves the totals, unless the slot of `now` has had work already.
    #[inline]
    fn checkpoint(&mut self, now: Time) {
        if self.checkpoints.back().is_some_and(|(slot, _)| now < *slot + SLOT) {
            return;
        }
        while self.checkpoints.front().is_some_and(|(slot, _)| *slot + Duration::SECOND < now) {
            self.checkpoints.pop_front();
        }
        let slot = Time(now.0 - now.0 % SLOT.as_micros());
        self.checkpoints.push_back((slot, self.totals));
    }
}

impl Totals {
    /// Returns the busy time until `time`, which must not be before the last charge.
    fn busy_time(&self, time: Time) -> Duration {
        let still_to_do = self.free_at.since(time);
        self.charged - still_to_do
    }
}

/// The resolution of the last second: 1% of it.
const SLOT: Duration = Duration::from_millis(10);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_second_slides() {
        let mut meter = WorkMeter::default();
        for ms in 0..5_000 {
            if ms >= 1_000 {
                assert_eq!(meter.last_second(Time(ms * 1_000)), (1_000, 0.25));
            }
            meter.count_request(Time(ms * 1_000));
            meter.charge(Time(ms * 1_000), 250.0);
            assert!(meter.checkpoints.len() <= 101);
        }
        assert_eq!(meter.last_second(Time(5_500_000)), (500, 0.125));
        assert_eq!(meter.last_second(Time(6_000_000)), (0, 0.0));
    }

    /// Work is charged when it begins, but counts while it lasts.
    #[test]
    fn long_request_keeps_the_host_busy() {
        let mut meter = WorkMeter::default();
        meter.charge(Time(0), 3_000_000.0);
        let busy = [500_000, 2_003_000, 3_750_000].map(|now| meter.last_second(Time(now)).1);
        assert_eq!(busy, [0.5, 1.0, 0.25]);
    }
}
