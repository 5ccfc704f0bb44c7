//! KV-2, KV-3, KV-5, KV-6 and KV-9 to KV-11: compares the answers to clients with what replicas hold at that moment.
//!
//! Levels below a majority promise less, and are checked only for what they promise.

use std::collections::{BTreeMap, BTreeSet};

use super::{Finding, Holds, QuorumClaim, is_majority, needed, shortfall, shown, shown_version};
use crate::storage::key_map::KeyMap;
use crate::types::{Key, Level, NodeId, Replicas, Time, Version};

/// Checks reads, writes and merges.
#[derive(Debug, Default)]
pub struct ValueChecker {
    /// The newest version of each key that was acknowledged at a majority.
    settled: KeyMap<Version>,
    /// For each read under way, the oldest version that is not stale, and true if its level promises that version.
    bounds: BTreeMap<u64, (Version, bool)>,
    /// The newest version in the log of each node when it started.
    logged: BTreeMap<NodeId, Version>,
    /// The versions of failed puts. No replica may hold them.
    pub failed: BTreeSet<Version>,
    /// The versions of the puts that the network has duplicated.
    pub duplicated: BTreeSet<Version>,
    /// The number of acknowledged writes checked (KV-2).
    pub writes: u64,
    /// The number of reads checked (KV-3).
    pub reads: u64,
    /// The number of stale reads below a majority. They are no violation.
    pub stale: u64,
    /// The number of merges into a replica checked (KV-6, KV-9).
    pub merges: u64,
    /// The number of answers checked (KV-11).
    pub answers: u64,
}

impl ValueChecker {
    /// Returns the number of keys, reads and versions remembered.
    #[cfg(test)]
    pub fn size(&self) -> usize {
        self.settled.len() + self.bounds.len() + self.failed.len() + self.duplicated.len()
    }

    /// Notes the newest version in the log of a node that starts.
    pub fn on_started(&mut self, node: NodeId, newest: Version) {
        self.logged.insert(node, newest);
    }

    /// Notes that the clock of a node was set back. Its versions may follow.
    pub fn on_clock_set_back(&mut self, node: NodeId) {
        self.logged.remove(&node);
    }

    /// Forgets the acknowledged versions that `is_kept` rejects, also for the reads under way.
    pub fn forget_lost(&mut self, is_kept: impl Fn(&Key, Version) -> bool) {
        let lost = self.settled.extract_if(|key, version| !is_kept(key, *version));
        let lost: BTreeSet<Version> = lost.into_iter().map(|(_, version)| version).collect();
        self.bounds.retain(|_, (bound, _)| !lost.contains(bound));
    }

    /// Returns the newest version that was acknowledged at a majority before an operation at a majority began.
    pub fn settled_before(&self, operation: u64) -> Option<Version> {
        self.bounds.get(&operation).and_then(|(bound, is_promised)| is_promised.then_some(*bound))
    }

    /// KV-10, the part that holds despite wrong clocks: checks that a new version is above the one that the coordinator
    /// has `held` of the key, and above all that its log had when it started.
    pub fn on_new_version(&self, coordinator: NodeId, version: Version, held: Option<Version>) -> Option<Finding> {
        let held = held.max(self.logged.get(&coordinator).copied()).filter(|held| *held >= version)?;
        let expected = format!("one above {held}, which it already holds");
        Some(Finding::new("KV-10", &[coordinator], "assigns a version", version, expected))
    }

    /// KV-2: checks that enough `owners` hold an acknowledged write durably. Without owners the write is only noted:
    /// MOVE-1 checks it during a ring change, and nothing does without the watcher.
    pub fn on_stored(&mut self, write: &QuorumClaim, owners: Option<Replicas>, holds: impl Holds) -> Option<Finding> {
        let version = write.version;
        if is_majority(write.level) {
            let settled = self.settled.get_or_insert_with(write.key, || version);
            *settled = version.max(*settled);
        }

        let owners = owners?;
        self.writes += 1;
        let (having, needed) = shortfall(write.level, &owners, holds)?;
        let subject = format!("acknowledges version {version} of {}", shown(write.key));
        Some(Finding::new(
            "KV-2",
            &[write.node],
            subject,
            format!("it durable on {having} of {} replicas", owners.len()),
            needed,
        ))
    }

    /// KV-5: checks that a majority holds the version that a read at a majority returns. Then no later read misses it.
    pub fn on_returned(read: &QuorumClaim, owners: &Replicas, holds: impl Holds) -> Option<Finding> {
        // The number of owners decides, not the name of the level: TWO is a majority of three.
        let is_majority = 2 * needed(read.level, owners) > owners.len();
        if !is_majority {
            return None;
        }

        let (having, needed) = shortfall(Level::Quorum, owners, holds)?;
        let subject = format!("returns version {} of {}", read.version, shown(read.key));
        Some(Finding::new(
            "KV-5",
            &[read.node],
            subject,
            format!("it on {having} of {} replicas", owners.len()),
            needed,
        ))
    }

    /// Notes the start of an operation. `acked` is the newest version of its key that was acknowledged at any level.
    pub fn on_request(&mut self, operation: u64, key: &Key, level: Level, acked: Option<Version>) {
        // A majority is sure to meet only the writes that a majority has confirmed.
        let is_promised = is_majority(level);
        let bound = if is_promised { self.settled.get(key).copied() } else { acked };
        if let Some(bound) = bound {
            self.bounds.insert(operation, (bound, is_promised));
        }
    }

    /// KV-3: checks that a read at a majority has found every write acknowledged at a majority before it began.
    /// `is_excused` tells whether a version may be gone.
    pub fn on_found(
        &mut self,
        operation: u64,
        key: &Key,
        coordinator: NodeId,
        found: Option<Version>,
        is_excused: impl FnOnce(Version) -> bool,
    ) -> Option<Finding> {
        let (bound, is_promised) = self.bounds.remove(&operation)?;
        let is_stale = found.unwrap_or(Version::ZERO) < bound && !is_excused(bound);
        if !is_promised {
            self.stale += u64::from(is_stale);
            return None;
        }

        self.reads += 1;
        is_stale.then(|| {
            let expected = format!("at least {bound}, which was acknowledged before the read began");
            Finding::new("KV-3", &[coordinator], format!("reads {}", shown(key)), shown_version(found), expected)
        })
    }

    /// KV-6: checks that the version of a failed put has no `holders`.
    pub fn on_failed(&mut self, coordinator: NodeId, version: Version, holders: &[NodeId]) -> Option<Finding> {
        // If the network has duplicated this put, it may take effect after all: see `protocol::operation`.
        if self.duplicated.contains(&version) {
            return None;
        }
        self.failed.insert(version);
        (!holders.is_empty()).then(|| {
            let subject = format!("reports the put of version {version} as failed");
            let found = format!("it on {} of the replicas", holders.len());
            Finding::new("KV-6", &[&[coordinator], holders].concat(), subject, found, "none")
        })
    }

    /// KV-9, KV-6 and REP-1: checks that a merge has not lowered the version of a key, nor stored a failed put.
    pub fn on_merged(&mut self, node: NodeId, before: Option<Version>, after: Option<Version>) -> Option<Finding> {
        self.merges += 1;
        if after < before {
            let expected = format!("{} or newer, as before the merge", shown_version(before));
            return Some(Finding::new("KV-9", &[node], "has merged an entry", shown_version(after), expected));
        }
        let failed = after.filter(|after| self.failed.contains(after))?;
        Some(Finding::new("KV-6", &[node], format!("stores version {failed}"), "a copy of a failed put", "none"))
    }

    /// KV-11: checks that a client has its answer within the timeout.
    pub fn on_answered(&mut self, operation: u64, coordinator: NodeId, took: Time, timeout: Time) -> Option<Finding> {
        self.answers += 1;
        // Writes and failed reads do not reach `on_found`, so their bounds would stay for ever.
        self.bounds.remove(&operation);
        (took > timeout).then(|| {
            let found = format!("a latency of {} us", took.0);
            let expected = format!("at most the timeout of {} us", timeout.0);
            Finding::new("KV-11", &[coordinator], "answers a client", found, expected)
        })
    }
}

/// The entry that a violation of KV-4 has found.
pub(crate) const UNWRITTEN_ENTRY: &str = "a value or expiry that nobody wrote";
/// The entry that KV-4 expects.
pub(crate) const WRITTEN_ENTRY: &str = "one that a client wrote";

#[cfg(test)]
mod tests;
