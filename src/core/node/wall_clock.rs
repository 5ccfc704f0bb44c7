//! Enforces TTLs when the wall clock has been set back, or the writer's clock was ahead.
//!
//! Expiry times are wall-clock times, so setting the clock back an hour would extend every TTL by
//! an hour. The node gives each affected value a monotonic deadline, at which it becomes a
//! tombstone with the same version.
//!
//! An entry does not store its TTL, only its expiry time and its version, whose timestamp is the
//! time of the write. A deadline must never be early, because expiry destroys the value. So there
//! are two cases:
//!
//! - **The value's age is known.** All nodes [share a clock](super::Node::share_clock), and it ran
//!   steadily from the write until it jumped back. The value keeps the TTL that it had left.
//! - **The age is unknown**, and the version is [from the future](crate::protocol::hlc). The full
//!   TTL, from the version's timestamp to the expiry time, restarts when the node sees the value.
//!
//! # Caveats
//! - When a TTL restarts, an expired value can become readable again, and its replicas expire it at
//!   different times.
//! - A write that had to exceed a version from the future gets no deadline. Its timestamp comes
//!   from that version instead of a clock ([`has_derived_time`]), so its TTL is unknown.

use std::collections::{BTreeMap, BTreeSet};

use super::commit::{DISK_RETRY_AFTER, GroupCommit};
use super::{Durability, Now};
use crate::protocol::hlc::{HybridClock, MAX_AHEAD, has_derived_time, is_from_future};
use crate::protocol::message::Request;
use crate::storage::store::Store;
use crate::types::{Duration, Entry, Key, Time, Version};

/// Detects wall-clock jumps, and tracks the values that expire by the monotonic clock.
#[derive(Debug)]
pub(super) struct ClockWatch {
    /// Set if all nodes read the same wall clock.
    pub is_shared: bool,
    /// The clock readings at the last check.
    last: Now,
    /// The wall-clock time of the last jump, or of startup.
    steady_since: Time,
    /// Each tracked value's version and monotonic deadline.
    deadlines: BTreeMap<Key, (Version, Time)>,
    /// The same deadlines, ordered by time.
    timers: BTreeSet<(Time, Key)>,
}

impl ClockWatch {
    pub(super) fn new(now: &Now) -> ClockWatch {
        ClockWatch {
            is_shared: false,
            last: *now,
            steady_since: now.wall,
            deadlines: BTreeMap::new(),
            timers: BTreeSet::new(),
        }
    }

    /// Returns the monotonic time at which the next value expires.
    pub(super) fn wake_at(&self) -> Time {
        self.timers.first().map_or(Time::NEVER, |(at, _)| *at)
    }

    /// Detects a jump by comparing the wall clock with the monotonic clock. After a backward jump,
    /// sets deadlines for the stored values that have a TTL, which takes O(keys).
    pub(super) fn check(
        &mut self,
        now: &Now,
        clock: &mut HybridClock,
        store: &Store,
        commits: &mut GroupCommit,
    ) {
        let last = self.last;
        self.last = *now;

        // Without a jump, both clocks have advanced by the same amount, and the wall clock shows
        // `expected`.
        let expected = last.wall + now.monotonic.since(last.monotonic);
        let jump = Duration::from_micros(expected.0.abs_diff(now.wall.0));
        if jump <= MAX_AHEAD {
            return;
        }

        let steady_period = self.steady_since..=expected;
        self.steady_since = now.wall;
        // A forward jump needs no deadlines: values still expire, only sooner.
        if now.wall >= expected {
            return;
        }

        // Before the jump, other coordinators may have issued versions up to `expected`. Tell the
        // hybrid clock that such versions from the future may exist.
        clock.observe_time(now.wall, expected);

        for (key, version, expires) in store.expiring() {
            let is_age_known = self.is_shared
                && steady_period.contains(&version.time)
                && !has_derived_time(version);
            if is_age_known {
                let ttl_left = expires.since(expected);
                self.set_deadline(&key, version, now.monotonic + ttl_left);
            } else {
                self.restart_ttl(now, &key, version, expires);
            }
        }
        self.expire_overdue(now, store, commits);
    }

    /// Sets deadlines for recovered values that have future versions. O(keys).
    pub(super) fn watch_recovered_values(&mut self, now: &Now, store: &Store) {
        for (key, version, expires) in store.expiring() {
            self.restart_ttl(now, &key, version, expires);
        }
    }

    /// Sets deadlines for the values in `request` that have future versions.
    pub(super) fn watch_new_values(&mut self, now: &Now, request: &Request) {
        match request {
            Request::Put { key, entry, .. } => self.watch_value(now, key, entry),
            Request::Absorb { entries, .. } => {
                for (key, entry) in entries {
                    self.watch_value(now, key, entry);
                }
            }
            _ => {}
        }
    }

    fn watch_value(&mut self, now: &Now, key: &Key, entry: &Entry) {
        if let Some(expires) = entry.expires {
            self.restart_ttl(now, key, entry.version, expires);
        }
    }

    /// Replaces overdue values with tombstones.
    pub(super) fn expire_overdue(&mut self, now: &Now, store: &Store, commits: &mut GroupCommit) {
        while self.wake_at() <= now.monotonic
            && let Some((_, key)) = self.timers.pop_first()
            && let Some((version, _)) = self.deadlines.remove(&key)
        {
            match store.expire_value(&key, version) {
                Ok(Some(position)) => commits.add(Durability::Policy(position), None),
                // The value has been replaced or dropped since it got its deadline.
                Ok(None) => {}
                // The WAL still works, so try again later.
                Err(_) if store.failure().is_none() => {
                    self.set_deadline(&key, version, now.monotonic + DISK_RETRY_AFTER);
                }
                // Safe to ignore the error: a failed WAL refuses every later request.
                Err(_) => {}
            }
        }
    }

    /// Sets a value's deadline. Keeps an existing deadline that is earlier or belongs to a newer
    /// version.
    fn set_deadline(&mut self, key: &Key, version: Version, at: Time) {
        if let Some(&(old_version, old_at)) = self.deadlines.get(key) {
            if old_version > version || (old_version == version && old_at <= at) {
                return;
            }
            self.timers.remove(&(old_at, key.clone()));
        }
        self.deadlines.insert(key.clone(), (version, at));
        self.timers.insert((at, key.clone()));
    }

    /// Gives a value its full TTL from `now`, if its version is from the future and the TTL is
    /// known.
    fn restart_ttl(&mut self, now: &Now, key: &Key, version: Version, expires: Time) {
        if is_from_future(version, now.wall) && !has_derived_time(version) {
            // The writer added the TTL to its wall clock, but its version may be up to `MAX_AHEAD`
            // ahead of that clock. Adding the same margin keeps the deadline from being early.
            let ttl = (expires + MAX_AHEAD).since(version.time);
            self.set_deadline(key, version, now.monotonic + ttl);
        }
    }
}
