//! KV-2, KV-5, KV-6, KV-9 and KV-10: compares the answers to clients with what replicas hold at
//! that moment.
//!
//! Levels below a majority promise less, and are checked only for what they promise.

use std::collections::BTreeMap;

use kvsim_core::types::{Invariant, Level, NodeId, Replicas, Version, Violation};
use kvsim_sim::check::rules::{Holds, needed, shortfall, shown, shown_version};

use super::QuorumClaim;

/// Checks the versions that nodes assign, acknowledge, return and merge.
#[derive(Debug, Default)]
pub struct VersionChecker {
    /// The newest version in the log of each node when it started.
    logged: BTreeMap<NodeId, Version>,
    /// The number of acknowledged writes checked (KV-2).
    pub writes: u64,
    /// The number of merges into a replica checked (KV-6, KV-9).
    pub merges: u64,
}

impl VersionChecker {
    /// Notes the newest version in the log of a node that starts.
    pub fn on_started(&mut self, node: NodeId, newest: Version) {
        self.logged.insert(node, newest);
    }

    /// Notes that the clock of a node was set back. Its versions may follow.
    pub fn on_clock_set_back(&mut self, node: NodeId) {
        self.logged.remove(&node);
    }

    /// KV-10, the part that holds despite wrong clocks: checks that a new version is above the one
    /// that the coordinator has `held` of the key, and above all that its log had when it started.
    pub fn on_new_version(
        &self,
        coordinator: NodeId,
        version: Version,
        held: Option<Version>,
    ) -> Option<Violation> {
        let held = held.max(self.logged.get(&coordinator).copied())?;
        if held < version {
            return None;
        }
        let expected = format!("one above {held}, which it already holds");
        Some(
            Violation::new(Invariant::Kv10, "assigns a version", version, expected)
                .by(&[coordinator]),
        )
    }

    /// KV-2: checks that enough `owners` hold an acknowledged write durably.
    pub fn on_stored(
        &mut self,
        write: &QuorumClaim,
        owners: &Replicas,
        holds: impl Holds,
    ) -> Option<Violation> {
        self.writes += 1;
        let (having, needed) = shortfall(write.level, owners, holds)?;
        let subject = format!("acknowledges version {} of {}", write.version, shown(write.key));
        let found = format!("it durable on {having} of {} replicas", owners.len());
        Some(Violation::new(Invariant::Kv2, subject, found, needed).by(&[write.node]))
    }

    /// KV-5: checks that a majority holds the version that a read at a majority returns. Then no
    /// later read misses it.
    pub fn on_returned(
        read: &QuorumClaim,
        owners: &Replicas,
        holds: impl Holds,
    ) -> Option<Violation> {
        // The number of owners decides, not the name of the level: TWO is a majority of three.
        let is_majority = 2 * needed(read.level, owners) > owners.len();
        if !is_majority {
            return None;
        }

        let (having, needed) = shortfall(Level::Quorum, owners, holds)?;
        let subject = format!("returns version {} of {}", read.version, shown(read.key));
        Some(
            Violation::new(
                Invariant::Kv5,
                subject,
                format!("it on {having} of {} replicas", owners.len()),
                needed,
            )
            .by(&[read.node]),
        )
    }

    /// KV-6: checks that the version of a failed put has no `holders`.
    pub fn on_failed(
        coordinator: NodeId,
        version: Version,
        holders: &[NodeId],
    ) -> Option<Violation> {
        if holders.is_empty() {
            return None;
        }
        let subject = format!("reports the put of version {version} as failed");
        let found = format!("it on {} of the replicas", holders.len());
        let nodes = [&[coordinator], holders].concat();
        Some(Violation::new(Invariant::Kv6, subject, found, "none").by(&nodes))
    }

    /// KV-9, KV-6 and REP-1: checks that a merge has not lowered the version of a key, nor stored a
    /// failed put.
    pub fn on_merged(
        &mut self,
        node: NodeId,
        before: Option<Version>,
        after: Option<Version>,
        has_failed: impl Fn(Version) -> bool,
    ) -> Option<Violation> {
        self.merges += 1;
        if after < before {
            let expected = format!("{} or newer, as before the merge", shown_version(before));
            return Some(
                Violation::new(
                    Invariant::Kv9,
                    "has merged an entry",
                    shown_version(after),
                    expected,
                )
                .by(&[node]),
            );
        }
        let failed = after.filter(|after| has_failed(*after))?;
        Some(
            Violation::new(
                Invariant::Kv6,
                format!("stores version {failed}"),
                "a copy of a failed put",
                "none",
            )
            .by(&[node]),
        )
    }
}

#[cfg(test)]
mod tests;
