//! What clients wrote and were told: the account against which the cluster is checked. It decides nothing.
//!
//! Per key it keeps the newest acknowledged version with the nodes that confirmed it, and a hash of every version ever written and its
//! value. So it can say whether an acknowledged write is still there (KV-1), whether a version that turns up has the value that was
//! written with it (KV-4), and which acknowledged writes [lost](lost_writes) to skewed clocks and to conflicts. It also knows what
//! power losses have destroyed (the loss ledger of the fault contract): a write is missed only while one of those that
//! confirmed it has not lost it.
//!
//! Caveats: memory grows by eight bytes a write, unless it [keeps only what is due](AckHistory::limit_memory). A node that confirms a version again after it has lost it still counts
//! as having lost it. After a reopening only what recovery found is known: the newest version of each key then counts as
//! acknowledged.

mod lost_writes;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::protocol::operation::NodeList;
use crate::types::{ByToken, Entry, Epoch, Key, Level, NodeId, Replicas, Time, Version};

pub(super) use lost_writes::{HiddenWrite, HiddenWrites, TimedWrite, WriteStart};

/// The account.
#[derive(Debug, Default)]
pub(super) struct AckHistory {
    keys: HashMap<Key, KeyHistory, ByToken<0>>,
    /// Reads that returned what nobody wrote.
    unwritten_reads: Vec<String>,
    reads: u64,
    /// What is not newer than this an operator has deleted.
    cleared_before: Option<Version>,
    /// Writes that clients were told are stored.
    pub(super) writes: u64,
    /// What power losses took, by key.
    destroyed: HashMap<Key, Vec<UnsyncedLoss>, ByToken<0>>,
    /// Whether it began with what was found on disk.
    pub(super) is_recovered: bool,
    pub(super) lost_to_skew: HiddenWrites,
    pub(super) lost_to_conflict: HiddenWrites,
    /// At how many keys those are dropped that nobody is owed; `None`: never.
    sweeps_at: Option<usize>,
}

/// A node held `had` of a key when its power failed, and then only `kept`.
#[derive(Clone, Copy, Debug)]
pub(super) struct UnsyncedLoss {
    pub(super) node: NodeId,
    pub(super) had: Version,
    pub(super) kept: Version,
    /// A majority of the replicas that the key had then.
    pub(super) quorum: usize,
}

impl UnsyncedLoss {
    /// Whether it took this version.
    fn took(&self, version: Version) -> bool {
        self.kept < version && version <= self.had
    }
}

/// What is known of one key.
#[derive(Debug, Default)]
pub(super) struct KeyHistory {
    /// The newest version that a client was told is stored.
    pub(super) acked: Option<AckedWrite>,
    /// Hashes of all versions written with their values, sorted.
    written: Vec<u64>,
    /// The newest deletion that has an outcome and may take effect, whatever its client was told.
    deleted: Option<Version>,
    /// Deletions that have no outcome: under way, or their coordinator is gone.
    deleting: BTreeSet<Version>,
    /// The versions that expire, and when.
    expiring: Vec<(Version, Time)>,
    /// The newest version of which nobody knows whether it was stored.
    indeterminate: Option<Box<TimedWrite>>,
}

/// A version that a client was told is stored.
#[derive(Clone, Debug)]
pub(super) struct AckedWrite {
    pub(super) version: Version,
    pub(super) is_tombstone: bool,
    expires: Option<Time>,
    /// Who confirmed it.
    pub(super) confirmed: NodeList,
    /// Who was to have it, the owners of both rings during a change.
    targets: NodeList,
    /// Who was an owner since, and is none any more: it has dropped it.
    former_owners: NodeList,
    /// What is told of it should it be lost to another.
    summary: TimedWrite,
    /// At which epoch, and that so many of each ring have it. Unknown of what recovery found.
    pub(super) guarantee: Option<(Epoch, Level)>,
}

impl AckedWrite {
    pub(super) fn new(entry: &Entry, confirmed: NodeList, wanted: NodeList) -> AckedWrite {
        let is_tombstone = entry.value.is_none();
        AckedWrite {
            version: entry.version,
            is_tombstone,
            expires: entry.expires,
            confirmed,
            targets: wanted,
            former_owners: NodeList::NONE,
            summary: TimedWrite::new(entry),
            guarantee: None,
        }
    }

    /// How many of `replicas`, the owners now, must hold it: all that have not lost it, as `keeps` says, if all that were to
    /// have it confirmed it and still have it; else those of them for whom that is so.
    pub(super) fn copies_due(&self, replicas: &Replicas, keeps: impl Fn(NodeId) -> bool) -> usize {
        let confirmed = |node: &&NodeId| self.confirmed.contains(**node) && keeps(**node);
        let everybody = self.targets.as_slice().iter().all(|node| confirmed(&node));
        let stayed = |node: &&NodeId| confirmed(node) && !self.former_owners.contains(**node);
        replicas.as_slice().iter().filter(|node| if everybody { keeps(**node) } else { stayed(node) }).count()
    }

    /// Returns when its client was told.
    pub(super) fn at(&self) -> Time {
        self.summary.acknowledged
    }

    /// Whether nobody would miss it: an expired value, which counts as deleted.
    pub(super) fn is_expired(&self, now: Time) -> bool {
        self.expires.is_some_and(|at| at <= now)
    }
}

impl KeyHistory {
    /// Whether a newer deletion than the acknowledged version may have taken effect, or that version is gone by itself: then
    /// nobody misses it where nothing is held. One of the same version is of a coordinator whose clock was set back and whose
    /// log had lost what it gave.
    pub(super) fn may_be_gone(&self, now: Time) -> bool {
        self.acked.as_ref().is_some_and(|told| {
            told.is_tombstone || told.is_expired(now) || self.may_be_deleted_since(told.version, now)
        })
    }

    /// Whether a deletion of this version, or one after it, was asked for, or such a version has expired.
    pub(super) fn may_be_deleted_since(&self, stamp: Version, now: Time) -> bool {
        let has_expired = |(version, expires): &(Version, Time)| *version >= stamp && *expires <= now;
        self.newest_deletion() >= Some(stamp) || self.expiring.iter().any(has_expired)
    }

    fn newest_deletion(&self) -> Option<Version> {
        self.deleted.max(self.deleting.last().copied())
    }

    /// A deletion of this version may take effect.
    fn settle_deletion(&mut self, version: Version) {
        if self.deleting.remove(&version) {
            self.deleted = self.deleted.max(Some(version));
        }
    }

    /// Whether nothing is there and nothing under way, as far as is known.
    fn is_over(&self, now: Time) -> bool {
        let Some(told) = &self.acked else { return self.deleting.is_empty() };
        let is_gone = told.is_tombstone || told.is_expired(now);
        is_gone && self.deleting.last() <= Some(&told.version)
    }

    /// Whether a client wrote this value and expiry in this version.
    fn has_written(&self, entry: &Entry) -> bool {
        self.written.binary_search(&hash(entry)).is_ok()
    }
}

/// Hashes a version with its value and expiry.
fn hash(entry: &Entry) -> u64 {
    let Version { time, coordinator, counter } = entry.version;
    let seed = time.0 ^ u64::from(coordinator.0).rotate_left(32) ^ u64::from(counter).rotate_left(48);
    let seed = xxh3_64_with_seed(&entry.expires.unwrap_or(Time::NEVER).0.to_le_bytes(), seed);
    entry.value.as_ref().map_or(seed, |value| xxh3_64_with_seed(value, seed))
}

impl AckHistory {
    /// A client wants this written.
    pub(super) fn on_write(&mut self, key: &Key, entry: &Entry) {
        let account = self.keys.entry(key.clone()).or_default();
        if entry.value.is_none() {
            account.deleting.insert(entry.version);
        }
        if let Some(hash) = self.sweeps_at.is_none().then(|| hash(entry))
            && let Err(place) = account.written.binary_search(&hash)
        {
            account.written.insert(place, hash);
            account.expiring.extend(entry.expires.map(|expires| (entry.version, expires)));
        }
    }

    /// A client was told that this version is nowhere and will not be.
    pub(super) fn on_failed(&mut self, key: &Key, version: Version) {
        if let Some(account) = self.keys.get_mut(key) {
            account.deleting.remove(&version);
        }
    }

    /// A client was told that this is stored.
    pub(super) fn acknowledged(&mut self, key: &Key, acknowledged: AckedWrite) {
        // It was under way when all was deleted, and came before that.
        if Some(acknowledged.version) <= self.cleared_before {
            return;
        }
        let account = self.keys.entry(key.clone()).or_default();
        account.settle_deletion(acknowledged.version);
        if account.acked.as_ref().is_none_or(|known| known.version < acknowledged.version) {
            account.acked = Some(acknowledged);
        }
    }

    /// One more node has confirmed a version after its client was told.
    pub(super) fn on_confirmed(&mut self, key: &Key, version: Version, node: NodeId) {
        let account = self.keys.get_mut(key).and_then(|account| account.acked.as_mut());
        if let Some(acknowledged) = account.filter(|acknowledged| acknowledged.version == version) {
            acknowledged.confirmed.push(node);
        }
    }

    /// The version of a key that every read beginning now should return, or a newer one.
    pub(super) fn due(&self, key: &Key) -> Option<Version> {
        let acknowledged = self.keys.get(key)?.acked.as_ref()?;
        (!self.is_destroyed(key, acknowledged)).then_some(acknowledged.version)
    }

    /// A client was given this.
    pub(super) fn on_read(&mut self, key: &Key, entry: &Entry) {
        self.reads += 1;
        if !self.is_written(key, entry) && self.unwritten_reads.len() < MAX_FINDINGS {
            let key = key.bytes().escape_ascii();
            self.unwritten_reads
                .push(format!("KV-4 a read of {key} returned version {}, which nobody wrote", entry.version));
        }
    }

    /// Whether a client wrote this value and expiry in this version, as far as is known.
    pub(super) fn is_written(&self, key: &Key, entry: &Entry) -> bool {
        self.sweeps_at.is_some() || self.keys.get(key).is_some_and(|account| account.has_written(entry))
    }

    /// From here on memory grows with the keys that have a value, and not with what was ever written.
    pub(super) fn limit_memory(&mut self) {
        self.sweeps_at = Some(MIN_SWEEP_KEYS);
        self.keys.values_mut().for_each(|account| account.written = Vec::new());
    }

    /// Accounts, and hashes of values in them.
    #[cfg(test)]
    pub(super) fn size(&self) -> (usize, usize) {
        (self.keys.len(), self.keys.values().map(|account| account.written.len()).sum())
    }

    /// Drops the accounts of keys whose value is gone, now and then.
    fn sweep(&mut self, now: Time) {
        if self.sweeps_at.is_some_and(|many| self.keys.len() >= many) {
            self.keys.retain(|_, account| !account.is_over(now));
            self.sweeps_at = Some(MIN_SWEEP_KEYS.max(2 * self.keys.len()));
        }
    }

    /// Recovery found this version at `node`, one of the key's `wanted` replicas. Where another knows it to be deleted
    /// nobody is owed it.
    pub(super) fn on_recovered(&mut self, key: &Key, entry: &Entry, node: NodeId, wanted: &[NodeId], is_deleted: bool) {
        self.is_recovered = true;
        self.on_write(key, entry);
        if is_deleted {
            return;
        }
        self.acknowledged(key, AckedWrite::new(entry, NodeList::NONE, wanted.iter().copied().collect()));
        self.on_confirmed(key, entry.version, node);
    }

    /// Everything at or below `before` was deleted by an operator.
    pub(super) fn on_cleared(&mut self, before: Version) {
        self.cleared_before = Some(before);
        self.keys.values_mut().for_each(|account| {
            account.acked.take_if(|acknowledged| acknowledged.version <= before);
        });
    }

    /// A change of the ring was called off: who was to gain a key drops it.
    pub(super) fn on_aborted(&mut self, gainers: impl Fn(&Key) -> Option<Replicas>) {
        self.each_acknowledged(|key, acknowledged| {
            let Some(gainers) = gainers(key) else { return };
            let confirmed = acknowledged.confirmed.as_slice().iter().copied();
            acknowledged.confirmed = confirmed.filter(|node| !gainers.contains(*node)).collect();
        });
    }

    /// A change of the ring was completed: who lost a key drops it.
    pub(super) fn on_moved(&mut self, losers: impl Fn(&Key) -> Option<Replicas>) {
        self.each_acknowledged(|key, acknowledged| {
            for node in losers(key).iter().flat_map(|losers| losers.as_slice()) {
                acknowledged.former_owners.push(*node);
            }
        });
    }

    fn each_acknowledged(&mut self, mut act: impl FnMut(&Key, &mut AckedWrite)) {
        self.keys.iter_mut().for_each(|(key, account)| {
            if let Some(acknowledged) = &mut account.acked {
                act(key, acknowledged);
            }
        });
    }

    /// `node` was removed with all it held. What nobody else holds is lost: `held` is the newest version of each key
    /// that is left. Returns, in order, the keys that were lost, which the operator is told and no check asks for again. What
    /// power losses had destroyed before was not lost with the node.
    pub(super) fn destroyed(&mut self, node: NodeId, held: &BTreeMap<Key, Version>, now: Time) -> Vec<Key> {
        let told = self.keys.iter().filter_map(|(key, account)| Some((key, account.acked.as_ref()?)));
        let gone: BTreeSet<Key> =
            told.filter(|(key, told)| self.is_destroyed(key, told)).map(|(key, _)| key.clone()).collect();
        let mut lost = Vec::new();
        self.keys.iter_mut().filter(|(key, _)| !gone.contains(*key)).for_each(|(key, account)| {
            let Some(acknowledged) = &mut account.acked else { return };
            acknowledged.confirmed =
                acknowledged.confirmed.as_slice().iter().filter(|at| **at != node).copied().collect();
            if held.get(key).is_some_and(|held| *held >= acknowledged.version) {
                return;
            }
            // Without its tombstone an older version comes back.
            if !acknowledged.is_tombstone && !acknowledged.is_expired(now) || held.contains_key(key) {
                lost.push(key.clone());
            }
            account.acked = None;
        });
        lost.sort_unstable();
        lost
    }

    /// A node is up again after a power loss, which may have taken something of the key.
    pub(super) fn on_power_loss(&mut self, key: Key, loss: UnsyncedLoss) {
        if loss.kept < loss.had {
            self.destroyed.entry(key).or_default().push(loss);
        }
    }

    /// The power losses that took this version from a node.
    fn losses(&self, key: &Key, version: Version) -> impl Iterator<Item = &UnsyncedLoss> {
        self.destroyed.get(key).into_iter().flatten().filter(move |loss| loss.took(version))
    }

    /// Whether a power loss has taken this version from `node`.
    pub(super) fn has_lost(&self, node: NodeId, key: &Key, version: Version) -> bool {
        self.losses(key, version).any(|loss| loss.node == node)
    }

    /// Whether a read need not find this version: power losses took it from a majority of the replicas that the key had when
    /// the power failed, or from one that `is_unaware` of its loss. Only nodes that confirmed the version count. Who confirmed
    /// one that is older than the newest `acknowledged` is not known any more: then all count.
    pub(super) fn has_lost_majority(
        &self,
        key: &Key,
        acknowledged: &AckedWrite,
        version: Version,
        is_unaware: impl Fn(NodeId) -> bool,
    ) -> bool {
        let confirmed =
            |loss: &&UnsyncedLoss| acknowledged.version != version || acknowledged.confirmed.contains(loss.node);
        let mut nodes = BTreeSet::new();
        self.losses(key, version).filter(confirmed).any(|loss| {
            nodes.insert(loss.node);
            nodes.len() >= loss.quorum || is_unaware(loss.node)
        })
    }

    /// Whether power losses have taken a version from everyone who confirmed it.
    pub(super) fn is_destroyed(&self, key: &Key, acknowledged: &AckedWrite) -> bool {
        let confirmed = acknowledged.confirmed.as_slice();
        !confirmed.is_empty() && confirmed.iter().all(|node| self.has_lost(*node, key, acknowledged.version))
    }

    /// Every key ever written, with what is known of it.
    pub(super) fn keys(&self) -> impl Iterator<Item = (&Key, &KeyHistory)> {
        let mut keys: Vec<_> = self.keys.iter().collect();
        keys.sort_unstable_by_key(|(key, _)| *key);
        keys.into_iter()
    }

    /// What is known of one key.
    pub(super) fn get(&self, key: &Key) -> Option<&KeyHistory> {
        self.keys.get(key)
    }

    /// How many reads were checked, and those that returned what nobody wrote.
    pub(super) fn reads(&self) -> (u64, &[String]) {
        (self.reads, &self.unwritten_reads)
    }
}

/// Accounts that are not worth sweeping.
const MIN_SWEEP_KEYS: usize = 4_096;
/// CheckResults kept of one kind: more say nothing new.
pub(super) const MAX_FINDINGS: usize = 20;

#[cfg(test)]
mod tests;
