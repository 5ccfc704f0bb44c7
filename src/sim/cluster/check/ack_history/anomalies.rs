//! Decides what is a conflict, a lost write or a stale read in a simulated cluster, and counts
//! them. Every command, lesson and page takes its numbers from here.
//!
//! - A *conflict*: two acknowledged writes have different values, and neither could see the other.
//!   That is, no replica confirmed both, and none that confirmed the later one held the earlier
//!   one, or a newer version, when it began. Two majorities share a replica, so there are no
//!   conflicts at quorum.
//! - A *lost write* was acknowledged and is gone, although no later or overlapping write replaced
//!   it. Either a write that ended before it began has a newer version because of clock skew
//!   (KV-10), or it was [destroyed](Destruction). Writing the key again does not undo the loss.
//! - A *stale read* missed a write that was acknowledged before the read began, even a lost one.
//!
//! [`crate::history`] finds the last two on any store, but only where the replies prove them.
//! `tests/integration/cli/anomalies.rs` compares the two on random sessions.
//!
//! Caveats: a write is compared, when it is acknowledged, only with the newest acknowledged
//! version. A recovered write has the times of its version.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::protocol::operation::NodeList;
use kvsim_core::types::{Duration, Entry, Key, NodeId, Time, Token, Value, Version};
use xxhash_rust::xxh3::xxh3_64;

use super::{AckHistory, AckedWrite, KeyHistory};
use crate::api::{AnomalyCounts, OverruledWrite, WriteSummary};
use crate::cluster::push_bounded;
use crate::cluster::world::World;

/// The anomalies so far, and the state that is needed to find more.
#[derive(Debug, Default)]
pub(in crate::cluster) struct AnomalyLog {
    pub conflicts: HiddenWrites,
    pub lost_to_skew: HiddenWrites,
    lost_to_disks: BTreeSet<(Token, Version)>,
    lost_to_removal: BTreeSet<(Token, Version)>,
    lost_to_updates: BTreeSet<(Token, Version)>,
    stale_reads: u64,
    max_staleness: Option<Duration>,
    /// The last write of a key, if it differs from the [newest](AckHistory::newest) version because
    /// it is hidden or lost.
    last_writes: BTreeMap<Key, DueWrite>,
    /// The write that each read in flight should return.
    reads: BTreeMap<OperationId, DueWrite>,
    /// The acknowledged writes that were overwritten most recently. If a key falls back to an old
    /// version, those above it are lost too.
    overwritten: VecDeque<OverwrittenWrite>,
}

/// An acknowledged write that a newer version has replaced.
#[derive(Debug)]
struct OverwrittenWrite {
    token: Token,
    version: Version,
    /// The hash of the value; `None` for a delete.
    hash: Option<u64>,
}

/// A write that a read must not miss.
#[derive(Clone, Debug)]
pub(in crate::cluster) struct DueWrite {
    pub write: TimedWrite,
    /// True if it was found in a data directory, so the time of its acknowledgement is unknown.
    pub is_recovered: bool,
    /// Only versions above this one come from later writes.
    newest: Version,
    expires: Option<Time>,
}

/// The reason why a key has fallen back to an older value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::cluster) enum Destruction {
    /// A power loss or a disk fault.
    Disk,
    ForcedRemoval,
    /// An update has missed a write below a quorum, and stored the older value again.
    Update,
}

/// A write with its timing, for reports.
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

/// An acknowledged write, and the one that hides it.
#[derive(Clone, Debug)]
pub struct HiddenWrite {
    pub key: Key,
    pub loser: TimedWrite,
    pub winner: TimedWrite,
    /// True once the user has seen it.
    is_reported: bool,
}

/// The writes hidden for one reason.
#[derive(Debug, Default)]
pub struct HiddenWrites {
    pub count: u64,
    /// The most recent ones, oldest first.
    pub newest: VecDeque<HiddenWrite>,
}

impl DueWrite {
    fn new(write: &AckedWrite, newest: Version) -> DueWrite {
        let is_recovered = write.guarantee.is_none();
        DueWrite { write: write.summary(), is_recovered, newest, expires: write.expires }
    }

    /// Returns true if a client cannot tell `entry` from this write.
    fn matches(&self, entry: Option<&Entry>, now: Time) -> bool {
        match entry.and_then(|entry| entry.visible(now)) {
            Some(value) => self.write.hash == Some(xxh3_64(value)),
            None => self.write.is_tombstone() || self.expires.is_some_and(|at| at <= now),
        }
    }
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

impl WriteStart {
    /// Returns a write that had ended at this start, and yet is newer than `version`. `reported` is
    /// a version above that which a replica has reported.
    fn newer_write(&self, version: Version, reported: Option<Version>) -> Option<&TimedWrite> {
        if let Some((acknowledged, _)) = &self.newest
            && acknowledged.version > version
        {
            return Some(acknowledged);
        }

        // An indeterminate write counts only if a replica has reported its version or a newer one.
        let indeterminate = self.indeterminate.as_ref()?;
        let is_reported = reported >= Some(indeterminate.version);
        if is_reported && indeterminate.version > version { Some(indeterminate) } else { None }
    }
}

impl HiddenWrite {
    /// Returns the time from the winner's acknowledgement to the start of the loser.
    pub fn before(&self) -> Duration {
        self.loser.began.since(self.winner.acknowledged)
    }

    /// Returns how much later the winner's timestamp is. That need not be the skew of either node's
    /// clock: a hybrid clock also follows the versions that it sees.
    pub fn ahead(&self) -> Duration {
        self.winner.version.time.since(self.loser.version.time)
    }
}

impl HiddenWrites {
    fn push(&mut self, key: &Key, loser: &TimedWrite, winner: &TimedWrite) {
        self.count += 1;
        let loss = HiddenWrite {
            key: key.clone(),
            loser: loser.clone(),
            winner: winner.clone(),
            is_reported: false,
        };
        push_bounded(&mut self.newest, loss, MAX_LISTED);
    }
}

impl AnomalyLog {
    pub fn counts(&self) -> AnomalyCounts {
        let lost_to_skew = self.lost_to_skew.count;
        let lost_to_disks = self.lost_to_disks.len() as u64;
        let lost_to_removal = self.lost_to_removal.len() as u64;
        let lost_to_updates = self.lost_to_updates.len() as u64;
        AnomalyCounts {
            conflicts: self.conflicts.count,
            lost_writes: lost_to_skew + lost_to_disks + lost_to_removal + lost_to_updates,
            lost_to_skew,
            lost_to_disks,
            lost_to_removal,
            lost_to_updates,
            stale_reads: self.stale_reads,
            max_staleness: self.max_staleness.map(Into::into),
        }
    }

    /// Notes that a replica receives `version`. A hint or a delayed message can bring back a write
    /// that was on no disk any more, so that write is not lost after all.
    pub fn on_put(&mut self, key: &Key, version: Version) {
        let write = (key.token(), version);
        for lost in [&mut self.lost_to_disks, &mut self.lost_to_removal] {
            lost.remove(&write);
        }
    }

    /// Notes that a request has ended.
    pub fn on_answered(&mut self, id: OperationId) {
        self.reads.remove(&id);
    }

    /// Notes that a key has a new newest version, which replaces `previous`.
    pub(super) fn on_newest(&mut self, key: &Key, previous: Option<&AckedWrite>) {
        self.last_writes.remove(key);
        if let Some(previous) = previous {
            self.on_overwritten(key, previous);
        }
    }

    fn on_overwritten(&mut self, key: &Key, write: &AckedWrite) {
        let write =
            OverwrittenWrite { token: key.token(), version: write.version, hash: write.hash() };
        push_bounded(&mut self.overwritten, write, MAX_OVERWRITTEN);
    }

    fn was_destroyed(&self, key: &Key, version: Version) -> bool {
        let write = (key.token(), version);
        self.lost_to_disks.contains(&write)
            || self.lost_to_removal.contains(&write)
            || self.lost_to_updates.contains(&write)
    }
}

impl AckHistory {
    /// Notes the start of a request that may return the value of `key`.
    pub(in crate::cluster) fn start_read(&mut self, id: OperationId, key: &Key) {
        if let Some(due) = self.last_write(key) {
            self.anomalies.reads.insert(id, due);
        }
    }

    fn last_write(&self, key: &Key) -> Option<DueWrite> {
        if let Some(due) = self.anomalies.last_writes.get(key) {
            return Some(due.clone());
        }
        self.newest(key).map(|write| DueWrite::new(write, write.version))
    }

    /// Notes what a read has found. If it is stale, counts it and returns the write that it missed.
    pub(in crate::cluster) fn end_read(
        &mut self,
        world: &World,
        id: OperationId,
        key: &Key,
        found: Option<&Entry>,
        began: Time,
    ) -> Option<DueWrite> {
        let due = self.anomalies.reads.remove(&id)?;
        let write = &due.write;

        // The read is fresh if it has found the due write or a later one. An update may store an
        // old value again under a new version, so the id is compared.
        let found_id = found.map(Entry::id);
        if found_id == Some(write.version) || found_id > Some(due.newest) {
            return None;
        }

        // Nor is it stale if the value is the same, if a later tombstone may have been purged, or
        // if a clear has deleted the write.
        let now = world.latest_clock();
        let may_be_deleted = found.is_none() && self.may_be_deleted_since(key, write.version, now);
        let is_cleared = Some(write.version) <= self.cleared_before;
        if due.matches(found, now) || may_be_deleted || is_cleared {
            return None;
        }

        let log = &mut self.anomalies;
        log.stale_reads += 1;
        log.max_staleness = log.max_staleness.max(Some(began.since(write.acknowledged)));
        Some(due)
    }

    /// Notes that an update has stored an old value under a new version. The writes in between are
    /// lost.
    pub(in crate::cluster) fn on_rewritten(&mut self, key: &Key, entry: &Entry, now: Time) {
        if let Some(due) = self.last_write(key)
            && entry.id() < due.newest
            && due.newest < entry.version
            && !due.matches(Some(entry), now)
            && !self.anomalies.was_destroyed(key, due.newest)
        {
            let surviving = BTreeMap::from([(key.clone(), Some(entry.id()))]);
            self.count_destroyed(&surviving, Destruction::Update, now);
        }
    }

    /// Counts the acknowledged writes above the newest `surviving` version of each of these keys as
    /// lost.
    pub(in crate::cluster) fn count_destroyed(
        &mut self,
        surviving: &BTreeMap<Key, Option<Version>>,
        cause: Destruction,
        now: Time,
    ) {
        // Collect the value hash of each overwritten version of these keys, in a single pass.
        let mut writes: BTreeMap<Token, BTreeMap<Version, Option<u64>>> =
            surviving.keys().map(|key| (key.token(), BTreeMap::new())).collect();
        for write in &self.anomalies.overwritten {
            if let Some(hashes) = writes.get_mut(&write.token) {
                hashes.insert(write.version, write.hash);
            }
        }

        // Walk back from each key's newest write, and count the writes until one is not lost.
        for (key, &survivor) in surviving {
            let mut hashes = writes.remove(&key.token()).unwrap_or_default();
            if let Some(newest) = self.newest(key) {
                hashes.insert(newest.version, newest.hash());
            }

            for (&version, hash) in hashes.iter().rev() {
                // A write is not lost if the key is left just as that write left it.
                let is_kept = match survivor {
                    Some(survivor) => version <= survivor || hashes.get(&survivor) == Some(hash),
                    None => self.may_be_deleted_since(key, version, now),
                };
                if is_kept || Some(version) <= self.cleared_before {
                    break;
                }
                if !self.anomalies.was_destroyed(key, version) {
                    self.count_lost(key, version, cause);
                }
            }
        }
    }

    fn count_lost(&mut self, key: &Key, version: Version, cause: Destruction) {
        let lost = match cause {
            Destruction::Disk => &mut self.anomalies.lost_to_disks,
            Destruction::ForcedRemoval => &mut self.anomalies.lost_to_removal,
            Destruction::Update => &mut self.anomalies.lost_to_updates,
        };
        lost.insert((key.token(), version));
        // The invariants may stop asking for this write, but a read that misses it is still stale.
        if let Some(due) = self.last_write(key) {
            self.anomalies.last_writes.insert(key.clone(), due);
        }
    }

    /// Returns the conflicts that were not reported yet, and marks them as reported. Given the key
    /// and the version that a `read` has found, it takes only the conflicts of that key whose
    /// winner is no newer.
    pub(in crate::cluster) fn report_conflicts(
        &mut self,
        read: Option<(&Key, Version)>,
    ) -> Vec<HiddenWrite> {
        let mut conflicts = Vec::new();
        for conflict in &mut self.anomalies.conflicts.newest {
            let is_selected = match read {
                Some((key, version)) => conflict.key == *key && conflict.winner.version <= version,
                None => true,
            };
            if is_selected && !conflict.is_reported {
                conflict.is_reported = true;
                conflicts.push(conflict.clone());
            }
        }
        conflicts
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
        let mut start = WriteStart { at: now, newest: None, indeterminate: None };
        let Some(history) = self.get(key) else { return start };

        if let Some(newest) = &history.acked {
            let is_holder =
                |node: &NodeId| newest.confirmed().contains(*node) || holds(*node, newest.version);
            let holders = replicas.as_slice().iter().copied().filter(is_holder).collect();
            start.newest = Some((newest.summary(), holders));
        }
        if let Some(special) = &history.special {
            start.indeterminate = special.indeterminate.clone();
        }
        start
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
    /// reported. Returns true if an earlier write has a newer version, which takes a wrong clock.
    pub(in crate::cluster) fn on_stored(
        &mut self,
        key: &Key,
        mut write: AckedWrite,
        start: WriteStart,
        newer: Option<Version>,
        now: Time,
    ) -> bool {
        self.writes += 1;
        write.began = start.at;
        write.acknowledged = now;

        // This comes first: it compares with the newest acknowledged write, which this one may
        // replace.
        self.detect_conflict(key, &write, &start);

        // The usual case: no write that ended before this one began has a newer version.
        let Some(winner) = start.newer_write(write.version, newer) else {
            self.note_if_overwritten(key, &write);
            self.acknowledged(key, write);
            return false;
        };

        // The earlier write hides this one, unless it has been destroyed.
        if self.anomalies.was_destroyed(key, winner.version) {
            self.note_if_overwritten(key, &write);
        } else {
            self.anomalies.lost_to_skew.push(key, &write.summary(), winner);
        }

        // This is still the last write, so a read that misses it is stale. It is noted last,
        // because `acknowledged` may forget the key's last write.
        let due = DueWrite::new(&write, winner.version);
        self.acknowledged(key, write);
        self.anomalies.last_writes.insert(key.clone(), due);
        true
    }

    /// Notes `write` as overwritten if a newer version was acknowledged before it.
    fn note_if_overwritten(&mut self, key: &Key, write: &AckedWrite) {
        if self.newest(key).is_some_and(|newest| newest.version > write.version) {
            self.anomalies.on_overwritten(key, write);
        }
    }

    /// Counts a conflict if `write` could not see the newest acknowledged write, and differs from
    /// it.
    fn detect_conflict(&mut self, key: &Key, write: &AckedWrite, start: &WriteStart) {
        let Some(other) = self.newest(key) else { return };

        // The holders noted at the start count only if they held the write that is the newest now.
        let holders_at_start = match &start.newest {
            Some((earlier, holders)) if earlier.version == other.version => holders.as_slice(),
            _ => &[],
        };
        let had_other =
            |node: &NodeId| other.confirmed().contains(*node) || holders_at_start.contains(node);
        if write.confirmed().as_slice().iter().any(had_other) {
            return;
        }
        if other.hash() == write.hash() || self.anomalies.was_destroyed(key, other.version) {
            return;
        }

        let (loser, winner) = if write.version < other.version {
            (write.summary(), other.summary())
        } else {
            (other.summary(), write.summary())
        };
        self.anomalies.conflicts.push(key, &loser, &winner);
    }
}

/// This many overwritten writes take 10 MB. The loss of older ones is not counted.
const MAX_OVERWRITTEN: usize = 1 << 18;
/// The most hidden writes of one kind that are listed.
const MAX_LISTED: usize = 20;
/// The longest value that is kept for a report. The history keeps one for every key.
const MAX_VALUE_BYTES: usize = 40;

pub(in crate::cluster) fn loss_reports<'a>(
    world: &World,
    losses: impl Iterator<Item = &'a HiddenWrite>,
) -> Vec<OverruledWrite> {
    losses
        .map(|loss| OverruledWrite {
            key: loss.key.bytes().to_vec(),
            loser: write_summary(world, &loss.loser),
            winner: write_summary(world, &loss.winner),
            before: loss.before().into(),
            ahead: loss.ahead().into(),
        })
        .collect()
}

pub(in crate::cluster) fn write_summary(world: &World, write: &TimedWrite) -> WriteSummary {
    let value = write.value.as_ref().map(|value| value.to_vec());
    let version = write.version;
    let through = world.hosts.name(version.coordinator);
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
