//! Detects acknowledged writes that were unintentionally overwritten.
//!
//! The newest version wins, so one of any two acknowledged writes to a key is hidden. Usually the
//! overwrite is intended. Two cases are not, and are counted and reported:
//!
//! - Lost to clock skew (KV-10): a write that ended before this one began has the newer version.
//!   That write was acknowledged, or it was indeterminate and some replica has it.
//! - Lost to a conflict: the writes have different values, and neither could see the other. That
//!   is, no replica confirmed both, and none that confirmed the later one held the earlier one, or
//!   a newer version, when it began. The lower version is lost.
//!
//! Two majorities share a replica, so there are no conflicts at quorum.
//!
//! Caveats: a write is compared, when it is acknowledged, only with the newest acknowledged
//! version. The writes that this version had overwritten are not counted again. A recovered write
//! has the times of its version.

use std::collections::VecDeque;

use kvsim_core::protocol::operation::NodeList;
use kvsim_core::types::{Duration, Entry, Key, NodeId, Time, Value, Version};
use xxhash_rust::xxh3::xxh3_64;

use super::{AckHistory, AckedWrite, KeyHistory};
use crate::api::{LostWrite, WriteSummary};
use crate::cluster::push_bounded;
use crate::cluster::world::World;

/// A write with its timing, for lost-write reports.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TimedWrite {
    pub version: Version,
    /// The hash of the value; `None` for a delete.
    pub(super) hash: Option<u64>,
    /// The value, unless it is long.
    pub value: Option<Value>,
    pub began: Time,
    /// The time at which the client got its reply.
    pub acknowledged: Time,
}

/// The state of a key at the start of a write.
#[derive(Clone, Debug)]
pub struct WriteStart {
    pub at: Time,
    /// The newest acknowledged write, and those replicas of the new write that held it or a newer
    /// version.
    newest: Option<(TimedWrite, NodeList)>,
    /// The newest indeterminate write.
    indeterminate: Option<TimedWrite>,
}

/// A lost write, and the one that hides it.
#[derive(Clone, Debug)]
pub struct HiddenWrite {
    pub key: Key,
    pub lost: TimedWrite,
    pub winner: TimedWrite,
    /// True once the user has seen it.
    is_reported: bool,
}

/// The writes lost for one reason.
#[derive(Debug, Default)]
pub struct HiddenWrites {
    pub count: u64,
    /// The most recent ones, oldest first.
    pub newest: VecDeque<HiddenWrite>,
}

impl TimedWrite {
    pub(super) fn new(entry: &Entry) -> TimedWrite {
        let version = entry.version;
        let hash = entry.value.as_deref().map(xxh3_64);
        let value = entry.value.as_ref().filter(|value| value.len() <= MAX_VALUE_BYTES).cloned();
        TimedWrite { version, hash, value, began: version.time, acknowledged: version.time }
    }

    pub fn is_tombstone(&self) -> bool {
        self.hash.is_none()
    }
}

impl HiddenWrite {
    /// Returns the time from the winner's acknowledgement to the start of the lost write.
    pub fn before(&self) -> Duration {
        self.lost.began.since(self.winner.acknowledged)
    }

    /// Returns how much later the winner's timestamp is. That need not be the skew of either node's
    /// clock: a hybrid clock also follows the versions that it sees.
    pub fn ahead(&self) -> Duration {
        self.winner.version.time.since(self.lost.version.time)
    }
}

impl HiddenWrites {
    fn push(&mut self, key: &Key, lost: &TimedWrite, winner: &TimedWrite) {
        self.count += 1;
        let loss = HiddenWrite {
            key: key.clone(),
            lost: lost.clone(),
            winner: winner.clone(),
            is_reported: false,
        };
        push_bounded(&mut self.newest, loss, MAX_LISTED);
    }
}

impl AckHistory {
    /// Returns the acknowledged write that a stale read has missed. The read began at `began`;
    /// `found` is the version that it found, and true if that has a value.
    pub(in crate::cluster) fn missed(
        &self,
        key: &Key,
        found: (Option<Version>, bool),
        began: Time,
    ) -> Option<TimedWrite> {
        let (version, has_value) = found;
        let write = self
            .newest(key)
            .filter(|write| version < Some(write.version) && write.at() <= began)?;
        // A read that finds no value is right if the write is a delete or has expired.
        let is_noticeable = has_value || !write.is_gone(began);
        (is_noticeable && !self.is_destroyed(key, write)).then(|| write.summary())
    }

    /// Returns the writes lost to conflicts that were not reported yet, and marks them as reported:
    /// all of them, or only those of a key that a version `hides`.
    pub(in crate::cluster) fn report_conflicts(
        &mut self,
        hides: Option<(&Key, Version)>,
    ) -> Vec<HiddenWrite> {
        let is_meant = |loss: &HiddenWrite| {
            hides.is_none_or(|(key, by)| loss.key == *key && loss.winner.version <= by)
        };
        let mut unreported = Vec::new();
        for loss in &mut self.lost_to_conflict.newest {
            if is_meant(loss) && !loss.is_reported {
                loss.is_reported = true;
                unreported.push(loss.clone());
            }
        }
        unreported
    }

    /// Returns the state of `key` when a write to `replicas` begins. `holds` tells whether a node
    /// has a version or a newer one.
    pub(in crate::cluster) fn start_write(
        &self,
        key: &Key,
        replicas: NodeList,
        now: Time,
        holds: impl Fn(NodeId, Version) -> bool,
    ) -> WriteStart {
        let history = self.get(key);
        let newest = history.and_then(|history| history.acked.as_ref()).map(|newest| {
            let has_it =
                |node: &NodeId| newest.confirmed().contains(*node) || holds(*node, newest.version);
            (newest.summary(), replicas.as_slice().iter().copied().filter(has_it).collect())
        });
        let indeterminate =
            history.and_then(|history| history.special.as_ref()?.indeterminate.clone());
        WriteStart { at: now, newest, indeterminate }
    }

    /// Notes that a write may or may not take effect.
    pub(in crate::cluster) fn on_indeterminate(
        &mut self,
        key: &Key,
        entry: &Entry,
        start: &WriteStart,
        now: Time,
    ) {
        let write = TimedWrite { began: start.at, acknowledged: now, ..TimedWrite::new(entry) };
        let history = self.keys.get_or_insert_with(key, KeyHistory::default);
        history.settle_delete(entry.version);
        let newest = &mut history.special_mut().indeterminate;
        if newest.as_ref().is_none_or(|known| known.version < write.version) {
            *newest = Some(write);
        }
    }

    /// Notes that a write is acknowledged. `newer` is a version above it that a replica has
    /// reported.
    pub(in crate::cluster) fn on_stored(
        &mut self,
        key: &Key,
        mut write: AckedWrite,
        start: WriteStart,
        newer: Option<Version>,
        now: Time,
    ) {
        self.writes += 1;
        write.began = start.at;
        write.acknowledged = now;

        // This comes first: it compares with the newest acknowledged write, which this one may
        // replace.
        self.detect_loss(key, &write, &start, newer);
        self.acknowledged(key, write);
    }

    fn detect_loss(
        &mut self,
        key: &Key,
        write: &AckedWrite,
        start: &WriteStart,
        newer: Option<Version>,
    ) {
        // Clock skew. An indeterminate write counts only if a replica has reported its version or a
        // newer one.
        let indeterminate =
            start.indeterminate.iter().filter(|earlier| newer >= Some(earlier.version));
        let mut earlier = start.newest.iter().map(|(earlier, _)| earlier).chain(indeterminate);
        if let Some(winner) = earlier.find(|earlier| earlier.version > write.version) {
            self.lost_to_skew.push(key, &write.summary(), winner);
            return;
        }

        // A conflict. The holders noted at the start count only if they held the write that is the
        // newest now.
        let Some(other) = self.keys.get(key).and_then(|history| history.acked.as_ref()) else {
            return;
        };
        let holders = start.newest.as_ref().filter(|(earlier, _)| earlier.version == other.version);
        let had_other = |node| {
            other.confirmed().contains(node)
                || holders.is_some_and(|(_, nodes)| nodes.contains(node))
        };
        let could_see_other = write.confirmed().as_slice().iter().copied().any(had_other);
        if !could_see_other && other.summary().hash != write.summary().hash {
            let (lost, winner) =
                if write.version < other.version { (write, other) } else { (other, write) };
            self.lost_to_conflict.push(key, &lost.summary(), &winner.summary());
        }
    }
}

/// The most losses of one kind that are listed.
const MAX_LISTED: usize = 20;
/// The longest value that is kept for a report. The history keeps one for every key.
const MAX_VALUE_BYTES: usize = 40;

pub(in crate::cluster) fn loss_reports<'a>(
    world: &World,
    losses: impl Iterator<Item = &'a HiddenWrite>,
) -> Vec<LostWrite> {
    let report = |loss: &HiddenWrite| {
        let lost = write_summary(world, &loss.lost);
        let winner = write_summary(world, &loss.winner);
        LostWrite {
            key: loss.key.bytes().to_vec(),
            lost,
            winner,
            before: loss.before().into(),
            ahead: loss.ahead().into(),
        }
    };
    losses.map(report).collect()
}

pub(in crate::cluster) fn write_summary(world: &World, write: &TimedWrite) -> WriteSummary {
    let value = write.value.as_ref().map(|value| value.to_vec());
    let version = write.version;
    let through = world.label(version.coordinator);
    WriteSummary {
        version,
        is_deletion: write.is_tombstone(),
        value,
        through,
        at: write.acknowledged,
    }
}

#[cfg(test)]
mod tests;
