//! Keeps TTLs running when the wall clock cannot: it was set back, or the writer's clock was ahead.
//!
//! A value expires at a time of the wall clock, so after a step back by an hour it would live an hour longer. The node
//! gives such a value a deadline by the monotonic clock, and then replaces it with a tombstone of its version.
//!
//! A deadline must never be early, because that destroys the value. The node knows a value's age only if all nodes
//! [share a clock](super::Node::share_clock) that has run steadily from the write to the step. For any other value with a version
//! from the future, the whole TTL starts over when the node learns of it.
//!
//! # Caveats
//! - Where the TTL starts over, a value that had expired can be read again, and its replicas end it at different times.
//! - The version of a write that went above one from the future says nothing about its TTL. Such a value has no deadline.

use std::collections::{BTreeMap, BTreeSet};

use super::commit::{DISK_RETRY_AFTER, GroupCommit};
use super::{Durability, Now};
use crate::protocol::hlc::{HybridClock, MAX_AHEAD, is_above_future, is_from_future};
use crate::protocol::message::Request;
use crate::storage::store::Store;
use crate::types::{Entry, Key, Time, Version};

/// The readings of the clocks, and the values whose TTL the wall clock does not count.
#[derive(Debug)]
pub(super) struct ClockWatch {
    /// Set if all nodes read the same wall clock.
    pub is_shared: bool,
    last: Now,
    /// The time of the wall clock since which it has made no step.
    steady_since: Time,
    /// The version of each such value, and the monotonic time at which it expires.
    deadlines: BTreeMap<Key, (Version, Time)>,
    /// The same, by time.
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

    /// Compares the wall clock with the monotonic one. O(keys) if it was set back.
    pub(super) fn check(&mut self, now: &Now, clock: &mut HybridClock, store: &Store, commits: &mut GroupCommit) {
        let ClockWatch { last, steady_since, .. } = *self;
        self.last = *now;

        let expected = last.wall.plus(now.monotonic.since(last.monotonic));
        if expected.0.abs_diff(now.wall.0) <= MAX_AHEAD.as_micros() {
            return;
        }

        self.steady_since = now.wall;
        // A step forward needs no deadlines: the wall clock still ends each value, only sooner.
        if now.wall >= expected {
            return;
        }

        // Other coordinators may have issued versions up to that time.
        clock.observe_time(now.wall, expected);
        for (key, version, expires) in store.expiring() {
            let is_age_known =
                self.is_shared && (steady_since..=expected).contains(&version.time) && !is_above_future(version);
            if is_age_known {
                self.set_deadline(&key, version, now.monotonic.plus(expires.since(expected)));
            } else {
                self.restart_ttl(now, &key, version, expires);
            }
        }
        self.expire_overdue(now, store, commits);
    }

    /// Gives deadlines to the values with versions from the future that the log had at the start. O(keys).
    pub(super) fn watch_recovered_values(&mut self, now: &Now, store: &Store) {
        for (key, version, expires) in store.expiring() {
            self.restart_ttl(now, &key, version, expires);
        }
    }

    /// Gives deadlines to the values with versions from the future that a request has brought.
    pub(super) fn watch_new_values(&mut self, now: &Now, request: &Request) {
        let mut watch = |key, entry: &Entry| {
            if let Some(expires) = entry.expires {
                self.restart_ttl(now, key, entry.version, expires);
            }
        };
        match request {
            Request::Put { key, entry, .. } => watch(key, entry),
            Request::Absorb { entries, .. } => {
                for (key, entry) in entries {
                    watch(key, entry);
                }
            }
            _ => {}
        }
    }

    /// Replaces the values whose deadlines have come with tombstones.
    pub(super) fn expire_overdue(&mut self, now: &Now, store: &Store, commits: &mut GroupCommit) {
        while self.wake_at() <= now.monotonic
            && let Some((_, key)) = self.timers.pop_first()
            && let Some((version, _)) = self.deadlines.remove(&key)
        {
            match store.expire_value(&key, version) {
                Ok(Some(position)) => commits.add(Durability::Policy(position), None),
                Err(_) if store.failure().is_none() => {
                    self.set_deadline(&key, version, now.monotonic.plus(DISK_RETRY_AFTER));
                }
                // The error is not lost: a failed log refuses every later request.
                Ok(None) | Err(_) => {}
            }
        }
    }

    /// Sets the deadline of a value, unless it has an earlier one, or a newer version has one.
    fn set_deadline(&mut self, key: &Key, version: Version, at: Time) {
        if let Some(&(known, known_at)) = self.deadlines.get(key) {
            if known > version || (known == version && known_at <= at) {
                return;
            }
            self.timers.remove(&(known_at, key.clone()));
        }
        self.deadlines.insert(key.clone(), (version, at));
        self.timers.insert((at, key.clone()));
    }

    /// Starts the TTL of a value over, if its version is from the future.
    fn restart_ttl(&mut self, now: &Now, key: &Key, version: Version, expires: Time) {
        if is_from_future(version, now.wall) && !is_above_future(version) {
            // The version may have been ahead of the clock that the TTL was added to.
            let ttl = expires.plus(MAX_AHEAD).since(version.time);
            self.set_deadline(key, version, now.monotonic.plus(ttl));
        }
    }
}
