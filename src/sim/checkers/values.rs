//! KV-2, KV-3, KV-6, KV-9, KV-10 and KV-11: what clients are told, against what the replicas hold at that moment.
//!
//! Levels below a majority promise less, and are judged only where that is promised too.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::moves::needed;
use super::{Finding, shown};
use crate::types::{ByToken, Key, Level, NodeId, Replicas, Time, Version};

/// What was promised so far.
#[derive(Debug, Default)]
pub struct ValueChecker {
    /// The newest version of each key that a majority was said to have.
    settled: HashMap<Key, Version, ByToken<0>>,
    /// Reads under way: what they must find at least, or, below a majority, would find on a good day.
    bounds: BTreeMap<u64, FreshnessBound>,
    /// The newest version that the log of each node had when it started.
    logged: BTreeMap<NodeId, Version>,
    /// Versions that no replica may have: of puts that have failed.
    pub failed: BTreeSet<Version>,
    /// Acknowledged writes judged (KV-2).
    pub writes: u64,
    /// Reads judged (KV-3).
    pub reads: u64,
    /// Reads below a majority that missed what had been acknowledged before they began.
    pub stale: u64,
    /// Merges of a version into a replica judged (KV-6, KV-9).
    pub merges: u64,
    /// Answers judged (KV-11).
    pub answers: u64,
}

/// What a read has to find, if that is promised.
#[derive(Clone, Copy, Debug)]
struct FreshnessBound {
    version: Version,
    is_promised: bool,
}

/// A version of which a client is being told.
#[derive(Clone, Copy, Debug)]
pub struct ReportedVersion<'a> {
    /// Who tells it.
    pub coordinator: NodeId,
    /// Its key.
    pub key: &'a Key,
    /// Its version.
    pub version: Version,
    /// How many must have it.
    pub level: Level,
}

impl ValueChecker {
    /// What is remembered of keys and operations.
    #[cfg(test)]
    pub fn size(&self) -> usize {
        self.settled.len() + self.bounds.len() + self.failed.len()
    }

    /// A node starts, and its log has versions up to this one.
    pub fn on_started(&mut self, node: NodeId, newest: Version) {
        self.logged.insert(node, newest);
    }

    /// KV-10, as far as it holds with wrong clocks too: a coordinator gives a version above the version that it `held` itself,
    /// and above all that its log had when it started.
    pub fn on_stamped(&self, coordinator: NodeId, version: Version, held: Option<Version>) -> Option<Finding> {
        let held = held.max(self.logged.get(&coordinator).copied()).filter(|held| *held >= version)?;
        Some(Finding::new("KV-10", &[coordinator], format!("gives the stamp {version}, and holds version {held}")))
    }

    /// KV-2: enough of the key's `owners` hold the write as durably as was promised. `holds` says who does. Without owners it
    /// is not judged: while the ring changes others do that, and where nobody looks at the replicas nobody does.
    pub fn on_stored(
        &mut self,
        write: &ReportedVersion<'_>,
        owners: Option<&Replicas>,
        holds: impl Fn(NodeId) -> bool,
    ) -> Option<Finding> {
        if is_majority(write.level) {
            let settled = self.settled.entry(write.key.clone()).or_insert(write.version);
            *settled = write.version.max(*settled);
        }
        self.writes += u64::from(owners.is_some());
        let (having, needed) = too_few(write, owners?, holds)?;
        let (key, version) = (shown(write.key), write.version);
        let what = format!("acknowledges {version} of {key}, which {having} of its owners hold durably, not {needed}");
        Some(Finding::new("KV-2", &[write.coordinator], what))
    }

    /// KV-5: what a read at a majority has found a majority holds: so the next one finds it too, or a newer version.
    pub fn on_returned(
        read: &ReportedVersion<'_>,
        owners: &Replicas,
        holds: impl Fn(NodeId) -> bool,
    ) -> Option<Finding> {
        let of_majority = ReportedVersion { level: Level::Quorum, ..*read };
        let (having, needed) =
            too_few(&of_majority, owners, holds).filter(|_| 2 * needed(read.level, owners) > owners.len())?;
        let (key, version) = (shown(read.key), read.version);
        let what = format!("returns {version} of {key}, which {having} of its owners hold, not {needed}");
        Some(Finding::new("KV-5", &[read.coordinator], what))
    }

    /// A read begins, of this number. `acknowledged` is the newest version that any client was told is stored.
    pub fn on_asked(&mut self, operation: u64, key: &Key, level: Level, acknowledged: Option<Version>) {
        let is_promised = is_majority(level);
        let version = if is_promised { self.settled.get(key).copied() } else { acknowledged };
        if let Some(version) = version {
            self.bounds.insert(operation, FreshnessBound { version, is_promised });
        }
    }

    /// KV-3: a read at a majority has found nothing older than what a majority was said to have when it began. `excuses`
    /// says that of a version which is gone for a reason.
    pub fn on_found(
        &mut self,
        operation: u64,
        key: &Key,
        coordinator: NodeId,
        found: Option<Version>,
        excuses: impl FnOnce(Version) -> bool,
    ) -> Option<Finding> {
        let FreshnessBound { version: bound, is_promised } = self.bounds.remove(&operation)?;
        let found = found.unwrap_or(Version::ZERO);
        let misses = found < bound && !excuses(bound);
        if !is_promised {
            self.stale += u64::from(misses);
            return None;
        }
        self.reads += 1;
        let key = shown(key);
        let what = || format!("finds {found} of {key}, though {bound} was acknowledged before the read began");
        misses.then(|| Finding::new("KV-3", &[coordinator], what()))
    }

    /// KV-6: a put of this version has failed, so nobody has it; `holders` do.
    pub fn on_failed(&mut self, coordinator: NodeId, version: Version, holders: &[NodeId]) -> Option<Finding> {
        self.failed.insert(version);
        let what = || format!("calls a put of {version} failed, which is held");
        (!holders.is_empty()).then(|| Finding::new("KV-6", &[&[coordinator], holders].concat(), what()))
    }

    /// KV-9, KV-6 and REP-1: a version was merged into what `node` held of a key.
    pub fn on_merged(&mut self, node: NodeId, before: Option<Version>, after: Option<Version>) -> Option<Finding> {
        self.merges += 1;
        if after < before {
            return Some(Finding::new("KV-9", &[node], "has an older version after a merge than before"));
        }
        let failed = after.filter(|after| self.failed.contains(after))?;
        Some(Finding::new("KV-6", &[node], format!("takes {failed}, whose put had failed")))
    }

    /// KV-11: a client was answered after so long, and had that time.
    pub fn on_answered(&mut self, operation: u64, coordinator: NodeId, took: Time, timeout: Time) -> Option<Finding> {
        self.answers += 1;
        self.bounds.remove(&operation);
        let what = || format!("answers after {} us, though {} us were given", took.0, timeout.0);
        (took > timeout).then(|| Finding::new("KV-11", &[coordinator], what()))
    }
}

/// How many of a key's `owners` hold a version, and how many should, if those are too few.
fn too_few(told: &ReportedVersion<'_>, owners: &Replicas, holds: impl Fn(NodeId) -> bool) -> Option<(usize, usize)> {
    let having = owners.as_slice().iter().filter(|node| holds(**node)).count();
    let needed = needed(told.level, owners);
    (having < needed).then_some((having, needed))
}

/// The levels that are a majority of any replicas.
fn is_majority(level: Level) -> bool {
    matches!(level, Level::Quorum | Level::All)
}

#[cfg(test)]
mod tests;
