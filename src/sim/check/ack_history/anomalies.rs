//! Decides what is a conflict, a lost write or a stale read in a simulated cluster, and counts
//! them. Every command, lesson and page takes its numbers from here.
//!
//! The writes of a key have two orders. *Earlier*, *later* and *last* refer to virtual time, and
//! *older*, *newer* and *newest* to versions. Replicas keep the newest write, which may not be the
//! last one if a clock is wrong.
//!
//! # Anomalies
//! **Conflict.** Write A is acknowledged, and then write B with another value. B has *seen* A if a
//! replica that confirmed B also confirmed A, or had stored A when B began. Otherwise the two
//! writes conflict. Two majorities share a replica, so there are no conflicts at quorum.
//!
//! **Lost write.** An acknowledged write is gone, although no later or overlapping write replaced
//! it. Either it was [destroyed](Destruction), or clock skew lets an earlier write *hide* it
//! (KV-10). Writing the key again does not undo the loss.
//!
//! ```text
//! time -->  |-- write A: version 500 --|   |-- write B: version 20 --|   |-- read: A --|
//!              (A's clock is ahead)           (lost, hidden by A)           (stale)
//! ```
//!
//! **Stale read.** A read misses its *due* write: the key's last acknowledged write when the read
//! began. A lost write is due too, like B above.
//!
//! [`crate::history`] finds the last two on any store, but only where the replies prove them.
//! `tests/integration/cli/anomalies.rs` compares the two on random sessions.
//!
//! # Order of calls
//! - A write: `start_write`, then `on_stored` if it is acknowledged, or `on_indeterminate`.
//!   `on_stored` finds conflicts and losses to clock skew.
//! - A version reaches a replica: `on_arrival`.
//! - A read: `start_read` notes its due write, and `end_read` compares.
//! - After a power loss, a disk fault or a forced removal: `count_destroyed`.
//! - After an [update](super#terms) that has stored an old value again: `on_rewritten`.
//!
//! # Caveats
//! When a write is acknowledged, it is checked for a conflict only with the newest acknowledged
//! write. A write that was recovered from a data directory takes its times from its version.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::protocol::operation::NodeList;
use kvsim_core::types::{Duration, Entry, Key, NodeId, Time, Token, Value, Version};
use xxhash_rust::xxh3::xxh3_64;

use super::{AckHistory, AckedWrite, KeyHistory};
use crate::api::{AnomalyCounts, OverruledWrite, WriteSummary};
use crate::bounded::push_bounded;
use crate::world::World;

/// The anomalies so far, and the state that is needed to find more.
#[derive(Debug, Default)]
pub(crate) struct AnomalyLog {
    pub conflicts: HiddenWrites,
    pub lost_to_skew: HiddenWrites,
    destroyed: DestroyedWrites,
    stale_reads: u64,
    max_staleness: Option<Duration>,
    /// Usually a key's last write is its [newest](AckHistory::newest). This has the last write of
    /// the keys for which that may not hold. `on_hidden` and `count_lost` add a key, and
    /// `on_newest` removes it again.
    last_writes: BTreeMap<Key, DueWrite>,
    /// The due write of each read, from `start_read` until `end_read` or `on_answered`.
    reads: BTreeMap<OperationId, DueWrite>,
    /// The acknowledged writes that were overwritten most recently. If a key falls back from
    /// version 3 to version 1, this tells that version 2 is lost too.
    overwritten: VecDeque<OverwrittenWrite>,
}

/// Conflicts, and writes that are lost to clock skew.
impl AckHistory {
    /// Returns the state of `key` when a write to `replicas` begins. `holds` tells whether a node
    /// has a version now.
    pub(crate) fn start_write(
        &self,
        key: &Key,
        replicas: NodeList,
        now: Time,
        holds: impl Fn(NodeId, Version) -> bool,
    ) -> WriteStart {
        let mut start = WriteStart { at: now, acked: None, indeterminate: None };
        let Some(history) = self.get(key) else { return start };

        if let Some(newest) = &history.acked {
            let replaced_at = history.replaced_at(newest.version);
            let is_holder = |&node: &NodeId| {
                newest.confirmed().contains(node)
                    || replaced_at.contains(node)
                    || holds(node, newest.version)
            };
            let holders = replicas.as_slice().iter().copied().filter(is_holder).collect();
            start.acked = Some(HeldWrite { write: newest.summary(), holders });
        }
        if let Some(special) = &history.special {
            start.indeterminate = special.indeterminate.clone();
        }
        start
    }

    /// Notes that `version` of `key` arrives at `node`. If it replaces the newest acknowledged
    /// write there, the node has still seen that write. `holds` tells whether the node has a
    /// version now.
    pub(crate) fn on_arrival(
        &mut self,
        key: &Key,
        version: Version,
        node: NodeId,
        holds: impl Fn(Version) -> bool,
    ) {
        let Some(history) = self.keys.get_mut(key) else { return };
        let Some(newest) = &history.acked else { return };
        let replaced = newest.version;
        if version <= replaced || newest.confirmed().contains(node) || !holds(replaced) {
            return;
        }

        let mut nodes = history.replaced_at(replaced);
        nodes.push(node);
        history.special_mut().replaced_at = Some((replaced, nodes));
    }

    /// Notes that a write may or may not take effect.
    pub(crate) fn on_indeterminate(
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

    /// Notes that `write` is acknowledged, and counts a conflict or a loss to clock skew. Returns
    /// true if an earlier write has a newer version, which takes a wrong clock.
    ///
    /// `replica_version` is a version above the write's that a replica has named in its reply.
    pub(crate) fn on_stored(
        &mut self,
        key: &Key,
        mut write: AckedWrite,
        start: WriteStart,
        replica_version: Option<Version>,
        now: Time,
    ) -> bool {
        self.writes += 1;
        write.began = start.at;
        write.acknowledged = now;

        // This comes first: it compares with the newest acknowledged write, which this one may
        // replace.
        self.detect_conflict(key, &write, &start);

        let hidden_by = start.hiding_write(write.version, replica_version);
        match hidden_by {
            None => {
                self.note_if_overwritten(key, &write);
                self.acknowledged(key, write);
            }
            Some(winner) => self.on_hidden(key, write, winner),
        }
        hidden_by.is_some()
    }

    /// Notes an acknowledged `write` that is hidden by `winner`, an earlier but newer write.
    fn on_hidden(&mut self, key: &Key, write: AckedWrite, winner: &TimedWrite) {
        // A destroyed write hides nothing, so then there is no loss to count.
        if self.anomalies.destroyed.contains(key, winner.version) {
            self.note_if_overwritten(key, &write);
        } else {
            self.anomalies.lost_to_skew.push(key, &write.summary(), winner);
        }

        // `write` is still the key's last write, so it is due for later reads. Insert it last,
        // because `acknowledged` may remove the key from `last_writes`.
        let due = DueWrite::new(&write, winner.version);
        self.acknowledged(key, write);
        self.anomalies.last_writes.insert(key.clone(), due);
    }

    /// Notes `write` as overwritten if a newer version is acknowledged already.
    fn note_if_overwritten(&mut self, key: &Key, write: &AckedWrite) {
        if self.newest(key).is_some_and(|newest| newest.version > write.version) {
            self.anomalies.on_overwritten(key, write);
        }
    }

    /// Counts a conflict if `write` (B in the module docs) has not seen the newest acknowledged
    /// write (A), and has another value.
    fn detect_conflict(&mut self, key: &Key, write: &AckedWrite, start: &WriteStart) {
        let Some(other) = self.newest(key) else { return };

        // If `other` was acknowledged after `write` began, `start` has the holders of another
        // write, which say nothing about `other`.
        let holders_at_start = match &start.acked {
            Some(acked) if acked.write.version == other.version => acked.holders.as_slice(),
            _ => &[],
        };
        let had_other =
            |node: &NodeId| other.confirmed().contains(*node) || holders_at_start.contains(node);
        let has_seen_other = write.confirmed().as_slice().iter().any(had_other);
        if has_seen_other {
            return;
        }
        // An equal value hides nothing, and a destroyed write is counted as lost instead.
        if other.hash() == write.hash() || self.anomalies.destroyed.contains(key, other.version) {
            return;
        }

        let (loser, winner) = if write.version < other.version {
            (write.summary(), other.summary())
        } else {
            (other.summary(), write.summary())
        };
        self.anomalies.conflicts.push(key, &loser, &winner);
    }

    /// Returns the number of conflicts that the user has not seen yet, and the latest of them.
    /// Marks them as reported.
    pub(crate) fn report_all_conflicts(&mut self) -> (u64, Vec<HiddenWrite>) {
        let HiddenWrites { unreported, recent, .. } = &mut self.anomalies.conflicts;
        (
            std::mem::take(unreported),
            recent.iter_mut().filter_map(HiddenWrite::report_once).collect(),
        )
    }

    /// Like [`AckHistory::report_all_conflicts`], for a read of `key`. Takes only the conflicts of
    /// that key whose winner is at or below the version that the read has `found`.
    pub(crate) fn report_conflicts(&mut self, key: &Key, found: Version) -> Vec<HiddenWrite> {
        let HiddenWrites { unreported, recent, .. } = &mut self.anomalies.conflicts;
        recent
            .iter_mut()
            .filter(|conflict| conflict.key == *key && conflict.winner.version <= found)
            .filter_map(HiddenWrite::report_once)
            .inspect(|_| *unreported -= 1)
            .collect()
    }
}

impl KeyHistory {
    /// Returns the replicas that held `version` unconfirmed, until a newer one arrived.
    fn replaced_at(&self, version: Version) -> NodeList {
        match self.special.as_ref().and_then(|special| special.replaced_at) {
            Some((replaced, nodes)) if replaced == version => nodes,
            _ => NodeList::NONE,
        }
    }
}

/// Stale reads.
impl AckHistory {
    /// Notes the start of a request that may return the value of `key`.
    pub(crate) fn start_read(&mut self, id: OperationId, key: &Key) {
        if let Some(due) = self.last_write(key) {
            self.anomalies.reads.insert(id, due);
        }
    }

    /// Returns the last acknowledged write of `key`. Usually that is the newest one.
    fn last_write(&self, key: &Key) -> Option<DueWrite> {
        if let Some(due) = self.anomalies.last_writes.get(key) {
            return Some(due.clone());
        }
        self.newest(key).map(|write| DueWrite::new(write, write.version))
    }

    /// Notes what a read has found. If it is stale, counts it and returns the write that it missed.
    pub(crate) fn end_read(
        &mut self,
        world: &World,
        id: OperationId,
        key: &Key,
        found: Option<&Entry>,
        began: Time,
    ) -> Option<DueWrite> {
        let due = self.anomalies.reads.remove(&id)?;
        if self.is_fresh(key, found, &due, world.latest_clock()) {
            return None;
        }

        let log = &mut self.anomalies;
        log.stale_reads += 1;
        log.max_staleness = log.max_staleness.max(Some(began.since(due.write.acknowledged)));
        Some(due)
    }

    /// Returns true if a read that has `found` this entry has not missed its `due` write.
    fn is_fresh(&self, key: &Key, found: Option<&Entry>, due: &DueWrite, now: Time) -> bool {
        let due_version = due.write.version;

        // The read has found the due write or a later one. Compare the entry's id, because an
        // update may have stored the value again under a newer version.
        if let Some(id) = found.map(Entry::id)
            && (id == due_version || id > due.newest_version)
        {
            return true;
        }

        // The read has found nothing, and a later delete or an expiry may explain that.
        if found.is_none() && self.may_be_deleted_since(key, due_version, now) {
            return true;
        }

        // The read has found an equal value, or a clear has deleted the due write.
        due.matches(found, now) || self.is_cleared(due_version)
    }
}

/// Destroyed writes.
impl AckHistory {
    /// Notes that an update has stored an old value again, as `entry`.
    ///
    /// Suppose that write 2 is acknowledged, but the update reads write 1, and stores that value
    /// under version 3. Then `entry` has id 1 and version 3, and write 2 is destroyed.
    pub(crate) fn on_rewritten(&mut self, key: &Key, entry: &Entry, now: Time) {
        let Some(due) = self.last_write(key) else { return };
        let skips_write = entry.id() < due.newest_version && due.newest_version < entry.version;
        if !skips_write {
            return;
        }
        let is_counted = self.anomalies.destroyed.contains(key, due.newest_version);
        if is_counted || due.matches(Some(entry), now) {
            return;
        }

        let surviving = BTreeMap::from([(key.clone(), Some(entry.id()))]);
        self.count_destroyed(&surviving, Destruction::Update, now);
    }

    /// Counts the acknowledged writes that `cause` has destroyed. `surviving` has each affected key
    /// with the newest version that is left of it, or with `None` if nothing is left.
    pub(crate) fn count_destroyed(
        &mut self,
        surviving: &BTreeMap<Key, Option<Version>>,
        cause: Destruction,
        now: Time,
    ) {
        let mut overwritten = self.anomalies.overwritten_at(surviving.keys().map(Key::token));
        for (key, &survivor) in surviving {
            let mut acked = overwritten.remove(&key.token()).unwrap_or_default();
            if let Some(newest) = self.newest(key) {
                acked.insert(newest.version, newest.hash());
            }

            for version in self.lost_versions(key, &acked, survivor, now) {
                if !self.anomalies.is_destroyed(key, version) {
                    self.count_lost(key, version, cause);
                }
            }
        }
    }

    /// Returns true if the newest acknowledged write of `key` is lost because only `survivor` is
    /// left, and no report counts it.
    pub fn has_uncounted_loss(&self, key: &Key, survivor: Option<Version>, now: Time) -> bool {
        let Some(newest) = self.newest(key) else { return false };
        let mut overwritten = self.anomalies.overwritten_at([key.token()].into_iter());
        let mut acked = overwritten.remove(&key.token()).unwrap_or_default();
        acked.insert(newest.version, newest.hash());
        !self.lost_versions(key, &acked, survivor, now).is_empty()
            && !self.anomalies.is_destroyed(key, newest.version)
    }

    /// Returns the versions among a key's acknowledged `writes` that are lost if only `survivor` is
    /// left. Walks back from the newest, until a write is kept or cleared.
    fn lost_versions(
        &self,
        key: &Key,
        writes: &HashesByVersion,
        survivor: Option<Version>,
        now: Time,
    ) -> Vec<Version> {
        let is_kept = |version: Version| match survivor {
            // The survivor has replaced the write, or has the same value.
            Some(survivor) => version <= survivor || writes.get(&survivor) == writes.get(&version),
            None => self.may_be_deleted_since(key, version, now),
        };
        let newest_first = writes.keys().rev().copied();
        newest_first.take_while(|&version| !is_kept(version) && !self.is_cleared(version)).collect()
    }

    fn count_lost(&mut self, key: &Key, version: Version, cause: Destruction) {
        self.anomalies.destroyed.insert(key, version, cause);
        // After a forced removal the history forgets the key's newest write. Keep a copy, because a
        // read that misses a lost write is still stale.
        if let Some(due) = self.last_write(key) {
            self.anomalies.last_writes.insert(key.clone(), due);
        }
    }
}

impl AnomalyLog {
    pub fn counts(&self) -> AnomalyCounts {
        let lost_to_skew = self.lost_to_skew.count;
        let lost_to_disks = self.destroyed.by_disks.len() as u64;
        let lost_to_removal = self.destroyed.by_removal.len() as u64;
        let lost_to_updates = self.destroyed.by_updates.len() as u64;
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

    /// Returns true if the write of `version` is counted as destroyed.
    pub fn is_destroyed(&self, key: &Key, version: Version) -> bool {
        self.destroyed.contains(key, version)
    }

    /// Notes that a replica has confirmed a put of `version`. A hint or a delayed message can bring
    /// back a write that was on no disk any more, so that write is not lost after all.
    pub fn on_revived(&mut self, key: &Key, version: Version) {
        let write = (key.token(), version);
        self.destroyed.by_disks.remove(&write);
        self.destroyed.by_removal.remove(&write);
    }

    /// Notes that a request has ended.
    pub fn on_answered(&mut self, id: OperationId) {
        self.reads.remove(&id);
    }

    /// Notes that an acknowledged write becomes the newest of its key, in place of `previous`. It
    /// counts as the last write too.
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

    /// Returns the overwritten writes of each of these `tokens`, in a single pass over the list.
    fn overwritten_at(
        &self,
        tokens: impl Iterator<Item = Token>,
    ) -> BTreeMap<Token, HashesByVersion> {
        let mut writes: BTreeMap<_, _> = tokens.map(|token| (token, BTreeMap::new())).collect();
        for write in &self.overwritten {
            if let Some(hashes) = writes.get_mut(&write.token) {
                hashes.insert(write.version, write.hash);
            }
        }
        writes
    }
}

/// The writes that are counted as destroyed, for each [`Destruction`]. A token stands for its key.
#[derive(Debug, Default)]
struct DestroyedWrites {
    by_disks: BTreeSet<(Token, Version)>,
    by_removal: BTreeSet<(Token, Version)>,
    by_updates: BTreeSet<(Token, Version)>,
}

impl DestroyedWrites {
    fn insert(&mut self, key: &Key, version: Version, cause: Destruction) {
        let writes = match cause {
            Destruction::Disk => &mut self.by_disks,
            Destruction::ForcedRemoval => &mut self.by_removal,
            Destruction::Update => &mut self.by_updates,
        };
        writes.insert((key.token(), version));
    }

    fn contains(&self, key: &Key, version: Version) -> bool {
        let write = (key.token(), version);
        self.by_disks.contains(&write)
            || self.by_removal.contains(&write)
            || self.by_updates.contains(&write)
    }
}

/// The reason why a key has fallen back to an older value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Destruction {
    /// A power loss or a disk fault.
    Disk,
    ForcedRemoval,
    /// The write was on too few replicas for an update to see it, and the update has stored the
    /// older value again under a newer version.
    Update,
}

/// An acknowledged write that a newer version has replaced.
#[derive(Debug)]
struct OverwrittenWrite {
    token: Token,
    version: Version,
    hash: ValueHash,
}

/// The hash of a write's value, or `None` for a delete.
type ValueHash = Option<u64>;

/// The acknowledged writes of one key, each with the hash of its value.
type HashesByVersion = BTreeMap<Version, ValueHash>;

/// The last acknowledged write of a key, which a read must not miss.
#[derive(Clone, Debug)]
pub(crate) struct DueWrite {
    pub write: TimedWrite,
    /// True if it was found in a data directory, so the time of its acknowledgement is unknown.
    pub is_recovered: bool,
    /// The version of `write`, or of the earlier write that hides it. Only a version above this one
    /// counts as a later write.
    newest_version: Version,
    expires: Option<Time>,
}

impl DueWrite {
    fn new(write: &AckedWrite, newest_version: Version) -> DueWrite {
        let is_recovered = write.guarantee.is_none();
        DueWrite { write: write.summary(), is_recovered, newest_version, expires: write.expires }
    }

    /// Returns true if a client cannot tell `entry` from this write.
    fn matches(&self, entry: Option<&Entry>, now: Time) -> bool {
        match entry.and_then(|entry| entry.visible(now)) {
            Some(value) => self.write.hash == Some(xxh3_64(value)),
            None => self.write.is_tombstone() || self.expires.is_some_and(|at| at <= now),
        }
    }
}

/// A write with its timing, for reports.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TimedWrite {
    pub version: Version,
    pub(super) hash: ValueHash,
    /// The value, unless it is long.
    pub value: Option<Value>,
    pub began: Time,
    /// The time of the coordinator's reply, which for an indeterminate write is an error. For a
    /// recovered write, the time in its version.
    pub acknowledged: Time,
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

/// The state of a key at the start of a write.
#[derive(Clone, Debug)]
pub struct WriteStart {
    pub at: Time,
    /// The newest acknowledged write.
    acked: Option<HeldWrite>,
    /// The newest indeterminate write.
    indeterminate: Option<TimedWrite>,
}

/// An acknowledged write, and where it was when another write began.
#[derive(Clone, Debug)]
struct HeldWrite {
    write: TimedWrite,
    /// The replicas of the other write that had stored this one.
    holders: NodeList,
}

impl WriteStart {
    /// Returns an earlier write that hides the new write: it had ended at this start, and yet is
    /// newer than the new write's `version`.
    ///
    /// `replica_version` is a version above `version` that a replica has named in its reply.
    fn hiding_write(
        &self,
        version: Version,
        replica_version: Option<Version>,
    ) -> Option<&TimedWrite> {
        if let Some(acked) = &self.acked
            && acked.write.version > version
        {
            return Some(&acked.write);
        }

        // An indeterminate write may be stored nowhere. So it counts only if a replica has its
        // version or a newer one.
        let indeterminate = self.indeterminate.as_ref()?;
        let is_stored = replica_version.is_some_and(|stored| stored >= indeterminate.version);
        // Two writes of the same microsecond are concurrent, and their coordinators break the tie.
        let is_tie = indeterminate.version.time == self.at;
        let is_newer = indeterminate.version > version && !is_tie;
        if is_stored && is_newer { Some(indeterminate) } else { None }
    }
}

/// An acknowledged write, the `loser`, and the write with a newer version that hides it.
#[derive(Clone, Debug)]
pub struct HiddenWrite {
    pub key: Key,
    pub loser: TimedWrite,
    pub winner: TimedWrite,
    /// True once a read or `heal` has shown it to the user.
    is_reported: bool,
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

    /// Marks it as reported and returns a copy, unless it was reported before.
    fn report_once(&mut self) -> Option<HiddenWrite> {
        if self.is_reported {
            return None;
        }
        self.is_reported = true;
        Some(self.clone())
    }
}

/// The writes that were hidden for one reason: a conflict, or clock skew.
#[derive(Debug, Default)]
pub struct HiddenWrites {
    pub count: u64,
    /// How many of them the user has not been told of.
    unreported: u64,
    /// The last [`MAX_LISTED`] of them, in the order in which they were found.
    pub recent: VecDeque<HiddenWrite>,
}

impl HiddenWrites {
    fn push(&mut self, key: &Key, loser: &TimedWrite, winner: &TimedWrite) {
        self.count += 1;
        self.unreported += 1;
        let loss = HiddenWrite {
            key: key.clone(),
            loser: loser.clone(),
            winner: winner.clone(),
            is_reported: false,
        };
        push_bounded(&mut self.recent, loss, MAX_LISTED);
    }
}

/// Describes hidden writes for the user.
pub(crate) fn loss_reports<'a>(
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

pub(crate) fn write_summary(world: &World, write: &TimedWrite) -> WriteSummary {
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

/// This many overwritten writes take 10 MB. The loss of older ones is not counted.
const MAX_OVERWRITTEN: usize = 1 << 18;
/// The most hidden writes of one kind that are listed.
const MAX_LISTED: usize = 20;
/// The longest value that is kept for a report. The history keeps one for every key.
const MAX_VALUE_BYTES: usize = 40;

#[cfg(test)]
mod tests;
