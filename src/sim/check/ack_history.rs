//! The history of writes and acknowledgements that the cluster is checked against. It never affects
//! the run.
//!
//! To check that acknowledged writes survive (KV-1), it keeps each key's newest acknowledged
//! version and the nodes that confirmed it. To check that nodes hold only what clients wrote
//! (KV-4), it keeps a hash of every entry. It also counts [anomalies], and tracks the versions
//! destroyed by power losses: a write may be missing once every node that confirmed it has lost it.
//!
//! A write passes through these calls:
//!
//! 1. `on_write`, when its coordinator gives it a version.
//! 2. `on_failed` if it definitely fails, or `acknowledged` (through `on_stored`) if it succeeds.
//! 3. `on_confirmed`, for each replica whose confirmation arrives after the acknowledgement.
//!
//! Later events take copies away, and so lower what the checks may expect: `on_power_loss`,
//! `on_moved`, `on_aborted` and `on_abandoned` (a ring change ends), `on_removed` (a forced
//! removal), `on_cleared` and `on_emptied`.
//!
//! # Terms
//! - An *update* is an atomic read-modify-write, which runs Paxos on its key. Replicas store its
//!   *ballots* as tombstones under hidden keys.
//! - An update may store the old value again under a higher version. The entry's [id](Entry::id)
//!   then remains the version of the write that the value came from.
//! - A *clear* (`clear --data`) deletes every entry whose id is at or below a given version.
//!
//! # Caveats
//! A key takes about 160 bytes, and each overwrite some 15 more up to [`MAX_OVERWRITES`]. A node
//! that confirms a version again after losing it still counts as having lost it. When a data
//! directory is reopened, the newest version of each key in its WALs counts as acknowledged.

mod anomalies;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::hash::{Hash, Hasher};
use std::mem;
use std::sync::Arc;

use kvsim_core::protocol::operation::NodeList;
use kvsim_core::ring::topology::Topology;
use kvsim_core::storage::key_map::KeyMap;
use kvsim_core::types::{
    ByToken, Entry, Epoch, Invariant, Key, Level, NodeId, Replicas, Time, Value, Version,
    Violation, scatter,
};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::rules::values::{UNWRITTEN_ENTRY, WRITTEN_ENTRY};
use super::rules::{Holds, shown};
use crate::world::World;

pub(crate) use anomalies::{
    AnomalyLog, Destruction, TimedWrite, WriteStart, loss_reports, write_summary,
};

/// The history of all keys.
#[derive(Debug, Default)]
pub struct AckHistory {
    keys: KeyMap<KeyHistory>,
    /// The [`entry_hash`] of every written entry, except each key's [`KeyHistory::last_hash`].
    earlier_hashes: HashSet<u64, ByToken<0>>,
    /// True if the hashes are no longer kept, which disables the check that nodes hold only what
    /// clients wrote (KV-4). Set automatically after many overwrites.
    pub(crate) forgets_entries: bool,
    holders: SharedHolders,
    /// The number of reads checked.
    pub(crate) reads: u64,
    /// The reads that returned an entry which no client wrote (KV-4).
    pub(crate) unwritten_reads: Vec<Violation>,
    /// The last clear has deleted all versions up to this one.
    cleared_before: Option<Version>,
    /// The number of acknowledged writes.
    pub(crate) writes: u64,
    /// The versions of each key that power losses have taken from nodes.
    power_losses: HashMap<Key, Vec<UnsyncedLoss>, ByToken<0>>,
    /// The state of each node just before it lost power. Kept until its next start.
    pub(crate) crash_snapshots: BTreeMap<NodeId, CrashSnapshot>,
    /// True if the history began with data found on disk.
    pub(crate) is_recovered: bool,
    pub(crate) anomalies: AnomalyLog,
}

/// The state of a node just before a crash that may destroy some of its data.
#[derive(Debug)]
pub(crate) struct CrashSnapshot {
    /// The committed topology at that time.
    pub topology: Arc<Topology>,
    /// The node's version of each key.
    pub versions: BTreeMap<Key, Version>,
}

/// The effect of a power loss on one key: `node` had the version `had` before, and only `kept`
/// after it.
#[derive(Clone, Copy, Debug)]
pub struct UnsyncedLoss {
    pub node: NodeId,
    pub had: Version,
    pub kept: Version,
    /// The majority size of the key's replica set at that time.
    pub quorum: usize,
    /// True if this node was the key's only replica at that time.
    pub was_only_replica: bool,
    /// True if the node's disk was corrupted, and the node has restarted without noticing.
    pub is_unaware: bool,
}

/// The history of one key.
#[derive(Debug, Default)]
pub struct KeyHistory {
    /// The newest acknowledged write.
    pub(crate) acked: Option<AckedWrite>,
    /// The [`entry_hash`] of the last entry that was written, or 0 before the first.
    last_hash: u64,
    /// `None` for most keys.
    special: Option<Box<SpecialWrites>>,
}

/// The writes of a key that are more than a plain put with a known outcome.
#[derive(Debug, Default)]
struct SpecialWrites {
    deletes: Deletes,
    /// The versions that expire, each with its expiry time.
    expiring: Vec<Deadline<Time>>,
    /// The versions under which an update has stored an old value again, each with the value's id.
    /// A clear that reaches the id deletes the value, although its version is higher.
    rewritten: Vec<Deadline<Version>>,
    /// The newest write that may or may not have taken effect.
    indeterminate: Option<TimedWrite>,
    /// The version of an acknowledged write, and the replicas that held it without having confirmed
    /// it when a newer version arrived.
    replaced_at: Option<(Version, NodeList)>,
}

/// The deletes of a key that may take effect. A delete is pending from `start` until it fails, or
/// until it is *settled*: acknowledged or indeterminate.
#[derive(Debug, Default)]
struct Deletes {
    /// These are under way, or their coordinator is gone.
    pending: BTreeSet<Version>,
    newest_settled: Option<Version>,
}

impl Deletes {
    fn start(&mut self, tombstone: &Entry) {
        let is_plain_delete = tombstone.lineage.is_none();
        if is_plain_delete {
            self.pending.insert(tombstone.version);
        } else {
            // An update may send several entries, and only the last one gets an outcome. So each
            // counts as indeterminate at once.
            self.newest_settled = self.newest_settled.max(Some(tombstone.version));
        }
    }

    /// Does nothing unless `version` is a pending delete.
    fn settle(&mut self, version: Version) {
        if self.pending.remove(&version) {
            self.newest_settled = self.newest_settled.max(Some(version));
        }
    }

    fn newest(&self) -> Option<Version> {
        self.newest_settled.max(self.pending.last().copied())
    }
}

/// A version that may be gone without a delete, once the time or a clear has reached `at`.
#[derive(Clone, Copy, Debug)]
struct Deadline<T> {
    version: Version,
    at: T,
}

/// A write that was acknowledged to its client.
#[derive(Clone, Debug)]
pub struct AckedWrite {
    pub version: Version,
    pub is_tombstone: bool,
    expires: Option<Time>,
    holders: Arc<Holders>,
    /// The hash of the value, or 0 for a delete.
    value_hash: u64,
    /// The value, unless it is too long for a report.
    short_value: Option<Value>,
    /// The time at which the write began, if that is known, or else the time in its version.
    began: Time,
    /// The virtual time of the acknowledgement. For a recovered version it is the time in that
    /// version.
    pub(crate) acknowledged: Time,
    /// The epoch and the level of the write. They are unknown for a recovered version.
    pub guarantee: Option<(Epoch, Level)>,
}

/// The nodes that have, or should have, an acknowledged write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Holders {
    /// The nodes that confirmed it.
    confirmed: NodeList,
    /// The nodes that it was sent to: during a ring change, the owners on both rings.
    targets: NodeList,
    /// The nodes that have since stopped being replicas of the key, and have dropped it.
    former_owners: NodeList,
}

/// A cheap hash, because the holders of every write are hashed twice. SipHash would take 3 % of a
/// write's time.
impl Hash for Holders {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let mut hash = 1;
        for nodes in [&self.confirmed, &self.targets, &self.former_owners] {
            hash = scatter(hash);
            for id in nodes.as_slice() {
                hash = scatter(hash ^ u64::from(id.0));
            }
        }
        state.write_u64(hash);
    }
}

/// Interns [`Holders`] to save memory. They are large, and the keys of one range share only a few
/// distinct ones.
#[derive(Debug, Default)]
struct SharedHolders(HashSet<Arc<Holders>, ByToken<0>>);

impl SharedHolders {
    /// Returns the shared copy of `holders`.
    fn intern(&mut self, holders: Holders) -> Arc<Holders> {
        if let Some(shared) = self.0.get(&holders) {
            return Arc::clone(shared);
        }
        let shared = Arc::new(holders);
        self.0.insert(Arc::clone(&shared));
        shared
    }

    /// Changes the holders of `write`, without affecting the writes that share them.
    fn change(&mut self, write: &mut AckedWrite, change: impl FnOnce(&mut Holders)) {
        let mut holders = *write.holders;
        change(&mut holders);
        write.holders = self.intern(holders);
    }

    /// Removes `node` from the nodes that confirmed `write`.
    fn unconfirm(&mut self, write: &mut AckedWrite, node: NodeId) {
        self.change(write, |holders| {
            let others = holders.confirmed.as_slice().iter().filter(|holder| **holder != node);
            holders.confirmed = others.copied().collect();
        });
    }
}

impl AckedWrite {
    /// Describes the write of `entry`. Its times are those of the version, until the caller sets
    /// them.
    pub(crate) fn new(entry: &Entry, confirmed: NodeList, targets: NodeList) -> AckedWrite {
        let TimedWrite { version, hash, value, began, acknowledged } = TimedWrite::new(entry);
        AckedWrite {
            version,
            is_tombstone: hash.is_none(),
            expires: entry.expires,
            holders: Arc::new(Holders { confirmed, targets, former_owners: NodeList::NONE }),
            value_hash: hash.unwrap_or_default(),
            short_value: value,
            began,
            acknowledged,
            guarantee: None,
        }
    }

    /// Returns the nodes that confirmed it.
    pub fn confirmed(&self) -> &NodeList {
        &self.holders.confirmed
    }

    /// Returns the parts of the write that a report shows.
    fn summary(&self) -> TimedWrite {
        let AckedWrite { version, began, acknowledged, .. } = *self;
        TimedWrite {
            version,
            hash: self.hash(),
            value: self.short_value.clone(),
            began,
            acknowledged,
        }
    }

    /// Returns the hash of its value, or `None` for a delete.
    fn hash(&self) -> Option<u64> {
        if self.is_tombstone { None } else { Some(self.value_hash) }
    }

    /// Returns how many of the present `replicas` must hold the write. `keeps` is false for a node
    /// that has lost it.
    ///
    /// If every target has confirmed the write and keeps it, a ring change must have copied it to
    /// each new replica, so all replicas count. Otherwise a replica counts only if it confirmed the
    /// write, and has been a replica ever since.
    pub(crate) fn copies_due(&self, replicas: &Replicas, keeps: impl Holds) -> usize {
        let Holders { confirmed, targets, former_owners } = &*self.holders;
        let was_everywhere =
            targets.as_slice().iter().all(|node| confirmed.contains(*node) && keeps(*node));
        let has_stayed = |node| confirmed.contains(node) && !former_owners.contains(node);
        replicas
            .as_slice()
            .iter()
            .filter(|node| keeps(**node) && (was_everywhere || has_stayed(**node)))
            .count()
    }

    /// Returns the time of the acknowledgement.
    pub fn at(&self) -> Time {
        self.acknowledged
    }

    /// Returns true for a delete, and for a value that has expired.
    pub fn is_gone(&self, now: Time) -> bool {
        self.is_tombstone || self.expires.is_some_and(|at| at <= now)
    }
}

impl KeyHistory {
    /// Returns true if the acknowledged write need not be found: it is a delete, has expired, or
    /// may have been deleted.
    pub(crate) fn may_be_gone(&self, now: Time) -> bool {
        self.acked.as_ref().is_some_and(|write| {
            write.is_gone(now) || self.may_be_deleted_since(write.version, now)
        })
    }

    /// Returns true if a write at or above `version` is a delete that may take effect, or has
    /// expired.
    ///
    /// A delete at `version` itself counts, because a coordinator can issue a version twice if its
    /// clock was set back and its WAL lost the first write.
    pub fn may_be_deleted_since(&self, version: Version, now: Time) -> bool {
        let Some(special) = &self.special else { return false };
        special.deletes.newest().is_some_and(|delete| delete >= version)
            || special.expiring.iter().any(|expiry| expiry.version >= version && expiry.at <= now)
    }

    fn special_mut(&mut self) -> &mut SpecialWrites {
        self.special.get_or_insert_default()
    }

    /// Notes that the write of `version` is acknowledged or indeterminate, in case it is a delete.
    fn settle_delete(&mut self, version: Version) {
        if let Some(special) = &mut self.special {
            special.deletes.settle(version);
        }
    }

    /// Notes that a clear has deleted the rewritten values with ids up to `before`. They are
    /// treated as expired from now on.
    fn clear_rewritten(&mut self, before: Version) {
        let Some(special) = self.special.as_deref_mut() else { return };
        for cleared in special.rewritten.extract_if(.., |rewritten| rewritten.at <= before) {
            special.expiring.push(Deadline { version: cleared.version, at: Time(0) });
        }
    }
}

/// Replaces `deadlines` by one, to bound their memory. That one has the highest version and the
/// earliest `at`, so it excuses every loss that any of them excused.
fn collapse<T: Ord + Copy>(deadlines: &mut Vec<Deadline<T>>) {
    let merged = deadlines
        .drain(..)
        .reduce(|a, b| Deadline { version: a.version.max(b.version), at: a.at.min(b.at) });
    deadlines.extend(merged);
}

/// Hashes a key with the version, value and expiry of an entry.
fn entry_hash(key: &Key, entry: &Entry) -> u64 {
    let Version { time, coordinator, counter } = entry.version;
    let expires = entry.expires.unwrap_or(Time::NEVER);
    let fields =
        [key.token().0, key.kind().into(), time.0, coordinator.0.into(), counter.into(), expires.0];
    let seed = xxh3_64(fields.map(u64::to_le_bytes).as_flattened());
    match &entry.value {
        Some(value) => xxh3_64_with_seed(value, seed),
        None => seed,
    }
}

/// Writes and reads.
impl AckHistory {
    /// Notes an entry that a coordinator is about to write for a client.
    pub(crate) fn on_write(&mut self, key: &Key, entry: &Entry) {
        let history = self.keys.get_or_insert_with(key, KeyHistory::default);
        if entry.value.is_none() {
            history.special_mut().deletes.start(entry);
        }

        // Remember the entry's hash (KV-4). A known hash means that this entry was noted before.
        if !self.forgets_entries {
            let hash = entry_hash(key, entry);
            if history.last_hash == hash || self.earlier_hashes.contains(&hash) {
                return;
            }
            let previous_hash = mem::replace(&mut history.last_hash, hash);
            if previous_hash != 0 {
                self.earlier_hashes.insert(previous_hash);
            }
        }

        // Note how the value can vanish without a delete: by expiry, or by a clear of its id.
        let version = entry.version;
        if let Some(at) = entry.expires {
            history.special_mut().expiring.push(Deadline { version, at });
        }
        if entry.id() < version {
            history.special_mut().rewritten.push(Deadline { version, at: entry.id() });
            history.clear_rewritten(self.cleared_before.unwrap_or(Version::ZERO));
        }

        // Bound the memory of a long session.
        if self.forgets_entries
            && let Some(special) = &mut history.special
        {
            collapse(&mut special.expiring);
            collapse(&mut special.rewritten);
        }
        if self.earlier_hashes.len() > MAX_OVERWRITES {
            self.forgets_entries = true;
            self.earlier_hashes = HashSet::default();
        }
    }

    /// Notes that a write has definitely failed.
    pub(crate) fn on_failed(&mut self, key: &Key, version: Version) {
        if let Some(special) = self.keys.get_mut(key).and_then(|history| history.special.as_mut()) {
            special.deletes.pending.remove(&version);
        }
    }

    /// Makes `write` the key's newest acknowledged write, unless a clear has deleted it or a higher
    /// version is acknowledged.
    pub fn acknowledged(&mut self, key: &Key, mut write: AckedWrite) {
        if self.is_cleared(write.version) {
            return;
        }
        let history = self.keys.get_or_insert_with(key, KeyHistory::default);
        history.settle_delete(write.version);

        // Acknowledgements need not come in the order of their versions.
        if history.acked.as_ref().is_none_or(|newest| newest.version < write.version) {
            self.anomalies.on_newest(key, history.acked.as_ref());
            write.holders = self.holders.intern(*write.holders);
            history.acked = Some(write);
        }
    }

    /// Notes that one more node has confirmed a version after it was acknowledged.
    pub(crate) fn on_confirmed(&mut self, key: &Key, version: Version, node: NodeId) {
        if let Some(history) = self.keys.get_mut(key)
            && let Some(write) = &mut history.acked
            && write.version == version
            && !write.confirmed().contains(node)
        {
            self.holders.change(write, |holders| _ = holders.confirmed.push(node));
        }
    }

    /// Checks that a client wrote the entry that a read returned (KV-4).
    pub(crate) fn on_read(&mut self, key: &Key, entry: &Entry, now: Time) {
        self.reads += 1;
        if !self.is_written(key, entry, now) && self.unwritten_reads.len() < MAX_FINDINGS {
            let subject = format!("a read of {} returned version {}", shown(key), entry.version);
            self.unwritten_reads.push(Violation::new(
                Invariant::Kv4,
                subject,
                UNWRITTEN_ENTRY,
                WRITTEN_ENTRY,
            ));
        }
    }

    /// Notes an entry that recovery has found at the nodes `holders`. It counts as acknowledged by
    /// them, unless one of the key's `owners` knows that it `is_deleted`.
    pub(crate) fn on_recovered(
        &mut self,
        key: &Key,
        entry: &Entry,
        holders: NodeList,
        owners: &[NodeId],
        is_deleted: bool,
    ) {
        self.is_recovered = true;
        if key.is_ballot() {
            return;
        }
        self.on_write(key, entry);
        if !is_deleted && !key.is_hidden() {
            self.acknowledged(
                key,
                AckedWrite::new(entry, holders, owners.iter().copied().collect()),
            );
            // If this version was already recovered from another node, `acknowledged` has ignored
            // it, so add these holders separately.
            for &node in holders.as_slice() {
                self.on_confirmed(key, entry.version, node);
            }
        }
    }
}

/// Clears and ring changes, which take copies away.
impl AckHistory {
    /// Notes that an operator has deleted all versions up to `before`.
    pub(crate) fn on_cleared(&mut self, before: Version) {
        // This is called for every new topology, and most repeat the previous clear.
        let previous = self.cleared_before.unwrap_or(Version::ZERO);
        self.cleared_before = Some(before);
        if previous == before {
            return;
        }
        for (_, history) in self.keys.iter_mut() {
            history.acked.take_if(|write| write.version <= before);
            history.clear_rewritten(before);
        }
    }

    /// Notes that the last node has left. Forgets the writes that may be deleted or expired: no
    /// node remembers their versions now, so the next writes of those keys may get lower ones.
    pub(crate) fn on_emptied(&mut self, now: Time) {
        for (_, history) in self.keys.iter_mut().filter(|(_, history)| history.may_be_gone(now)) {
            history.acked = None;
        }
    }

    /// Notes that a ring change was aborted. The `gainers` of a key were to become its replicas.
    /// They give the key up, so their confirmations no longer count.
    pub(crate) fn on_aborted(&mut self, gainers: impl Fn(&Key) -> Option<Replicas>) {
        let mut dropped = Vec::new();
        for (key, write) in self.acked() {
            let Some(gainers) = gainers(key) else { continue };
            for &node in gainers.as_slice() {
                // Keep a gainer that confirmed the write as a replica earlier, and then lost it in
                // a power loss. Without its confirmation, `has_lost_majority` would skip that loss.
                let has_lost_as_owner = write.holders.former_owners.contains(node)
                    && self.has_lost(node, key, write.version);
                if !has_lost_as_owner {
                    dropped.push((key.clone(), node));
                }
            }
        }

        for (key, node) in dropped {
            let Some(history) = self.keys.get_mut(&key) else { continue };
            let Some(write) = &mut history.acked else { continue };
            self.holders.unconfirm(write, node);
            // A version that recovery has found only on gainers may be that of a failed write.
            if write.guarantee.is_none() && write.confirmed().is_empty() {
                history.acked = None;
            }
        }
    }

    /// Notes that a ring change is complete. The `losers` of a key are no longer its replicas, and
    /// drop it.
    pub(crate) fn on_moved(&mut self, losers: impl Fn(&Key) -> Option<Replicas>) {
        for (key, history) in self.keys.iter_mut() {
            let Some(losers) = losers(key) else { continue };
            let Some(write) = &mut history.acked else { continue };
            self.holders.change(write, |holders| {
                holders.former_owners.extend(losers.as_slice().iter().copied())
            });
        }
    }

    /// Notes that a ring change has gone back from its last stage, because the new owners are gone.
    /// The `losers` of a key are its replicas again, but they have missed the writes of that stage,
    /// and may have dropped the earlier ones.
    pub(crate) fn on_abandoned(&mut self, losers: impl Fn(&Key) -> Option<Replicas>) {
        for (key, history) in self.keys.iter_mut() {
            let Some(losers) = losers(key) else { continue };
            let Some(write) = &mut history.acked else { continue };
            for &node in losers.as_slice() {
                self.holders.change(write, |holders| holders.targets.extend([node]));
                self.holders.unconfirm(write, node);
            }
        }
    }

    /// Notes that the cluster has gone back to `epoch`, and will use the later epochs again. Their
    /// writes then count as made before all further ring changes.
    pub(crate) fn on_epochs_reused(&mut self, epoch: Epoch) {
        for (_, history) in self.keys.iter_mut() {
            if let Some(AckedWrite { guarantee: Some((written_at, _)), .. }) = &mut history.acked {
                *written_at = epoch.min(*written_at);
            }
        }
    }

    /// Notes that `node` was removed with all its data. `remaining` has the newest version of each
    /// key on the other nodes.
    ///
    /// Forgets the acknowledged writes that no other node has, and returns the keys to report as
    /// lost. Skips the writes that power losses had already destroyed.
    pub(crate) fn on_removed(
        &mut self,
        node: NodeId,
        remaining: &BTreeMap<Key, Version>,
        now: Time,
    ) -> Vec<Key> {
        let intact_writes = self.acked().filter(|(key, write)| !self.is_destroyed(key, write));
        let intact_keys: Vec<Key> = intact_writes.map(|(key, _)| key.clone()).collect();

        let mut lost_keys = Vec::new();
        for key in intact_keys {
            let Some(history) = self.keys.get_mut(&key) else { continue };
            let Some(write) = &mut history.acked else { continue };
            self.holders.unconfirm(write, node);
            if remaining.get(&key).is_some_and(|version| *version >= write.version) {
                continue;
            }

            // A lost tombstone or expired value is reported only if an older version remains, which
            // now comes back.
            if !write.is_gone(now) || remaining.contains_key(&key) {
                lost_keys.push(key);
            }
            history.acked = None;
        }
        lost_keys
    }
}

/// Queries about writes.
impl AckHistory {
    /// Returns the number of keys, and of hashes of overwritten entries.
    #[cfg(test)]
    pub(crate) fn size(&self) -> (usize, usize) {
        (self.keys.len(), self.earlier_hashes.len())
    }

    pub fn get(&self, key: &Key) -> Option<&KeyHistory> {
        self.keys.get(key)
    }

    /// Like [`KeyHistory::may_be_deleted_since`]. It is true for every ballot, since those are
    /// tombstones.
    pub fn may_be_deleted_since(&self, key: &Key, version: Version, now: Time) -> bool {
        key.is_ballot()
            || self.get(key).is_some_and(|history| history.may_be_deleted_since(version, now))
    }

    /// Returns the newest acknowledged write of a key.
    pub fn newest(&self, key: &Key) -> Option<&AckedWrite> {
        self.get(key)?.acked.as_ref()
    }

    /// Returns the position of a key in [`AckHistory::keys`], unless a write above `version` is
    /// acknowledged.
    pub(crate) fn position_if_current(&self, key: &Key, version: Version) -> Option<usize> {
        let position = self.keys.position(key)?;
        let (_, history) = self.keys.at(position);
        match &history.acked {
            Some(write) if write.version > version => None,
            _ => Some(position),
        }
    }

    /// Returns the oldest version that a read starting now may return without being stale.
    pub fn due(&self, key: &Key) -> Option<Version> {
        self.newest(key).filter(|write| !self.is_destroyed(key, write)).map(|write| write.version)
    }

    /// Returns every key ever written with its history, in an order that follows from the run.
    pub(crate) fn keys(&self) -> impl Iterator<Item = (&Key, &KeyHistory)> {
        self.keys.iter()
    }

    /// Returns the newest acknowledged write of each key.
    pub fn acked(&self) -> impl Iterator<Item = (&Key, &AckedWrite)> {
        self.keys().filter_map(|(key, history)| Some((key, history.acked.as_ref()?)))
    }

    /// Returns those [acknowledged writes](AckHistory::acked) that cannot have been deleted and
    /// have not expired.
    pub fn live(&self, now: Time) -> impl Iterator<Item = (&Key, &AckedWrite)> {
        let live = self.keys().filter(move |(_, history)| !history.may_be_gone(now));
        live.filter_map(|(key, history)| Some((key, history.acked.as_ref()?)))
    }

    /// Returns true if a client wrote exactly this entry, or if entries are forgotten. A value that
    /// has expired by `now` may have become a tombstone.
    pub fn is_written(&self, key: &Key, entry: &Entry, now: Time) -> bool {
        if self.forgets_entries {
            return true;
        }
        let hash = entry_hash(key, entry);
        let history = self.get(key);
        if history.is_some_and(|history| history.last_hash == hash)
            || self.earlier_hashes.contains(&hash)
        {
            return true;
        }

        // No client writes the tombstone of a ballot, or that of an expired value.
        if entry.value.is_some() {
            return false;
        }
        if key.is_ballot() {
            return true;
        }
        let Some(KeyHistory { special: Some(special), .. }) = history else { return false };
        special.expiring.iter().any(|expiry| expiry.version == entry.version && expiry.at <= now)
    }

    /// Returns true if `clear --data` has deleted this version.
    fn is_cleared(&self, version: Version) -> bool {
        self.cleared_before.is_some_and(|cleared| version <= cleared)
    }
}

/// Power losses.
impl AckHistory {
    /// Records the effect of a power loss on a key, once the node has restarted.
    pub fn on_power_loss(&mut self, key: Key, loss: UnsyncedLoss) {
        if loss.kept < loss.had {
            self.power_losses.entry(key).or_default().push(loss);
        }
    }

    /// Returns the keys whose newest acknowledged write has lost a copy to a disk, in no order.
    pub(super) fn keys_with_losses(&self) -> Vec<Key> {
        let has_lost_copy = |key: &&Key| {
            self.newest(key).is_some_and(|write| self.losses(key, write.version).next().is_some())
        };
        self.power_losses.keys().filter(has_lost_copy).cloned().collect()
    }

    /// Returns the power losses that took this version from a node.
    pub(super) fn losses(
        &self,
        key: &Key,
        version: Version,
    ) -> impl Iterator<Item = &UnsyncedLoss> {
        self.power_losses
            .get(key)
            .into_iter()
            .flatten()
            .filter(move |loss| loss.kept < version && version <= loss.had)
    }

    /// Returns true if `node` lost this version in a power loss.
    pub fn has_lost(&self, node: NodeId, key: &Key, version: Version) -> bool {
        self.losses(key, version).any(|loss| loss.node == node)
    }

    /// Returns true if `node` lost a version in a power loss, or may lose it to corruption at its
    /// next start.
    pub(crate) fn may_have_lost(
        &self,
        world: &World,
        node: NodeId,
        key: &Key,
        version: Version,
    ) -> bool {
        let is_damaged = world.hosts.get(node).is_some_and(|host| host.was_disk_damaged);
        if is_damaged
            && let Some(snapshot) = self.crash_snapshots.get(&node)
            && snapshot.versions.get(key).is_some_and(|had| *had >= version)
        {
            return true;
        }
        self.has_lost(node, key, version)
    }

    /// Returns true if a read need not find `version`: power losses took it from a majority of the
    /// replicas that the key had then, or from one node that [has not noticed].
    ///
    /// A loss counts only if its node had confirmed the version, or was the key's only replica.
    /// Confirmations are known only for the key's `newest` acknowledged write, so every loss of an
    /// older version counts.
    ///
    /// [has not noticed]: UnsyncedLoss::is_unaware
    pub(crate) fn has_lost_majority(
        &self,
        key: &Key,
        newest: &AckedWrite,
        version: Version,
    ) -> bool {
        let had_confirmed = |node| newest.version != version || newest.confirmed().contains(node);
        let mut nodes = BTreeSet::new();
        for loss in self.losses(key, version) {
            if !had_confirmed(loss.node) && !loss.was_only_replica {
                continue;
            }
            // One node can lose a version several times, and counts once.
            nodes.insert(loss.node);
            if nodes.len() >= loss.quorum || loss.is_unaware {
                return true;
            }
        }
        false
    }

    /// Returns true if power losses have taken a write from every node that confirmed it, or from
    /// the key's only replica. In the second case, any other node that confirmed it has left the
    /// ring.
    pub(crate) fn is_destroyed(&self, key: &Key, write: &AckedWrite) -> bool {
        let confirmed = write.confirmed().as_slice();
        let have_all_lost = !confirmed.is_empty()
            && confirmed.iter().all(|node| self.has_lost(*node, key, write.version));
        have_all_lost || self.losses(key, write.version).any(|loss| loss.was_only_replica)
    }
}

/// The hashes of this many overwritten entries take about 20 MB.
const MAX_OVERWRITES: usize = 1_500_000;
/// The most violations of one kind that are kept. More would say nothing new.
pub(crate) const MAX_FINDINGS: usize = 20;

#[cfg(test)]
mod tests;
