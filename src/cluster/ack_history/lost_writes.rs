//! Acknowledged writes that lost to another: which, to what, and why.
//!
//! The newest version wins. So of two acknowledged writes of a key one is hidden: mostly the older one, which its client
//! or another has overwritten, as was wanted. Two cases are not that, and each is counted and told:
//!
//! - lost to clock skew: a write that had completed before this one began has the newer version (KV-10); or one whose client
//!   was told by then that it may or may not take effect, and some replica has it.
//! - lost to a conflict: neither write could see the other, and they wrote different values. That is, no replica that
//!   acknowledged the one has acknowledged the other, and none that acknowledged the later one held the other, or a
//!   newer version, when it began. The lower version is lost.
//!
//! Acknowledgements of two majorities share a replica, so at quorum there is no conflict.
//!
//! Caveats: a write is judged when it is acknowledged, against the newest acknowledged version of then. What that one
//! had overwritten on its own side is not counted again. Times of what recovery found are those of its versions.

use std::collections::VecDeque;
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64;

use super::{AckHistory, AckedWrite};
use crate::protocol::operation::NodeList;
use crate::types::{Entry, Key, NodeId, Time, Version};

/// A version as its story tells it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::cluster) struct TimedWrite {
    pub(in crate::cluster) version: Version,
    /// Of a value: its hash, and itself unless it is long.
    hash: Option<u64>,
    pub(in crate::cluster) value: Option<Arc<[u8]>>,
    /// When its write began.
    pub(in crate::cluster) began: Time,
    /// When its client was told.
    pub(in crate::cluster) acknowledged: Time,
}

/// What a write found when it began.
#[derive(Clone, Debug)]
pub(in crate::cluster) struct WriteStart {
    at: Time,
    /// The newest acknowledged version, and which of the write's replicas held that or a newer one.
    newest: Option<(TimedWrite, NodeList)>,
    /// The newest version in doubt.
    doubtful: Option<TimedWrite>,
}

/// A write that is lost, and what hides it.
#[derive(Clone, Debug)]
pub(in crate::cluster) struct HiddenWrite {
    pub(in crate::cluster) key: Key,
    pub(in crate::cluster) lost: TimedWrite,
    pub(in crate::cluster) winner: TimedWrite,
    /// Whether the user has been told.
    is_reported: bool,
}

/// The losses of one kind.
#[derive(Debug, Default)]
pub(in crate::cluster) struct HiddenWrites {
    pub(in crate::cluster) count: u64,
    /// The last of them, oldest first.
    pub(in crate::cluster) newest: VecDeque<HiddenWrite>,
}

impl TimedWrite {
    pub(super) fn new(entry: &Entry) -> TimedWrite {
        let (version, value) = (entry.version, entry.value.as_ref());
        TimedWrite {
            version,
            hash: value.map(|value| xxh3_64(value)),
            value: value.filter(|value| value.len() <= MAX_VALUE_BYTES).cloned(),
            began: version.time,
            acknowledged: version.time,
        }
    }

    pub(in crate::cluster) fn is_tombstone(&self) -> bool {
        self.hash.is_none()
    }

    /// How far the clock that gave the version was ahead, in microseconds.
    fn ahead(&self) -> i128 {
        i128::from(self.version.time.0) - i128::from(self.began.0)
    }
}

impl HiddenWrite {
    /// How long before the lost write began the winner had been acknowledged.
    pub(in crate::cluster) fn before(&self) -> Time {
        self.lost.began.since(self.winner.acknowledged)
    }

    /// By how much the winner's clock was ahead of the lost write's, by their versions.
    pub(in crate::cluster) fn ahead(&self) -> Time {
        Time(u64::try_from(self.winner.ahead() - self.lost.ahead()).unwrap_or(0))
    }
}

impl HiddenWrites {
    fn push(&mut self, loss: HiddenWrite) {
        self.count += 1;
        if self.newest.len() == MAX_LISTED {
            self.newest.pop_front();
        }
        self.newest.push_back(loss);
    }
}

impl AckHistory {
    /// The newest write of a key, if a read that began `then` and found `version`, with a value or without, should have
    /// found it.
    pub(in crate::cluster) fn missed(
        &self,
        key: &Key,
        (version, has_value): (Option<Version>, bool),
        then: Time,
    ) -> Option<&TimedWrite> {
        let newest = self.keys.get(key)?.acked.as_ref()?;
        if version >= Some(newest.version) || newest.summary.acknowledged > then {
            return None;
        }
        let is_gone = newest.is_tombstone || newest.is_expired(then);
        ((has_value || !is_gone) && !self.is_destroyed(key, newest)).then_some(&newest.summary)
    }

    /// The writes lost to conflicts that the user has not been told of: all of them, or those of a key that a version
    /// `hides`. From now on they are told.
    pub(in crate::cluster) fn report_conflicts(&mut self, hides: Option<(&Key, Version)>) -> Vec<HiddenWrite> {
        let is_meant = |loss: &HiddenWrite| hides.is_none_or(|(key, by)| loss.key == *key && loss.winner.version <= by);
        let untold = self.lost_to_conflict.newest.iter_mut().filter(|loss| !loss.is_reported && is_meant(loss));
        untold
            .map(|loss| {
                loss.is_reported = true;
                loss.clone()
            })
            .collect()
    }

    /// A write of `key` begins, for `replicas`; `holds` says whether one of them has that version or a newer one.
    pub(in crate::cluster) fn start_write(
        &self,
        key: &Key,
        replicas: NodeList,
        now: Time,
        holds: impl Fn(NodeId, Version) -> bool,
    ) -> WriteStart {
        let account = self.keys.get(key);
        let newest = account.and_then(|account| account.acked.as_ref()).map(|newest| {
            let has_it = |node: &NodeId| newest.confirmed.contains(*node) || holds(*node, newest.summary.version);
            (newest.summary.clone(), replicas.as_slice().iter().copied().filter(has_it).collect())
        });
        let doubtful = account.and_then(|account| account.indeterminate.as_deref()).cloned();
        WriteStart { at: now, newest, doubtful }
    }

    /// The client of a write that began so is told that it may or may not take effect.
    pub(in crate::cluster) fn on_indeterminate(&mut self, key: &Key, entry: &Entry, beginning: &WriteStart, now: Time) {
        let told = TimedWrite { began: beginning.at, acknowledged: now, ..TimedWrite::new(entry) };
        let account = self.keys.entry(key.clone()).or_default();
        account.settle_deletion(entry.version);
        if account.indeterminate.as_ref().is_none_or(|known| known.version < told.version) {
            account.indeterminate = Some(Box::new(told));
        }
    }

    /// The client of a write that began so is told that it is stored. `newer` is a version above it that a replica has.
    pub(in crate::cluster) fn on_stored(
        &mut self,
        key: &Key,
        mut acknowledged: AckedWrite,
        beginning: WriteStart,
        newer: Option<Version>,
        now: Time,
    ) {
        self.writes += 1;
        acknowledged.summary.began = beginning.at;
        acknowledged.summary.acknowledged = now;
        self.detect_loss(key, &acknowledged, beginning, newer);
        self.acknowledged(key, acknowledged);
        self.sweep(now);
    }

    fn detect_loss(&mut self, key: &Key, write: &AckedWrite, beginning: WriteStart, newer: Option<Version>) {
        let (mine, key) = (&write.summary, key.clone());
        let known_before = beginning.newest.as_ref().map(|(told, _)| told.version);
        if let Some((winner, _)) = beginning.newest.as_ref().filter(|(newest, _)| newest.version > mine.version) {
            self.lost_to_skew.push(HiddenWrite { key, lost: mine.clone(), winner: winner.clone(), is_reported: false });
            return;
        }
        let is_hiding = |told: &&TimedWrite| told.version > mine.version && newer >= Some(told.version);
        if let Some(winner) = beginning.doubtful.as_ref().filter(is_hiding) {
            self.lost_to_skew.push(HiddenWrite { key, lost: mine.clone(), winner: winner.clone(), is_reported: false });
            return;
        }
        let Some(other) = self.keys.get(&key).and_then(|account| account.acked.as_ref()) else { return };
        let held = beginning.newest.filter(|_| known_before == Some(other.version)).map(|(_, held)| held);
        let has_other =
            |node: &NodeId| other.confirmed.contains(*node) || held.as_ref().is_some_and(|held| held.contains(*node));
        let is_seen = write.confirmed.as_slice().iter().any(has_other);
        if is_seen || other.summary.hash == mine.hash {
            return;
        }
        let (lost, winner) = if mine.version < other.version { (mine, &other.summary) } else { (&other.summary, mine) };
        let loss = HiddenWrite { key, lost: lost.clone(), winner: winner.clone(), is_reported: false };
        self.lost_to_conflict.push(loss);
    }
}

/// Losses that are told one by one: more say nothing new.
const MAX_LISTED: usize = 20;
/// The longest value that is told, in bytes: the account keeps one a key.
const MAX_VALUE_BYTES: usize = 40;

#[cfg(test)]
mod tests;
