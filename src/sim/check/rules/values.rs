//! Checks that a read sees the writes acknowledged before it began (KV-3), and that every reply is
//! on time (KV-11).
//!
//! A write is *settled* once it is acknowledged at a majority level (`quorum` or `all`). When a
//! read at such a level starts, the checker notes the key's newest settled version as the read's
//! *bound*. The read must find that version or a newer one. Reads at lower levels get no bound.

use std::collections::{BTreeMap, BTreeSet};

use kvsim_core::storage::key_map::KeyMap;
use kvsim_core::types::{Duration, Invariant, Key, Level, NodeId, Version, Violation};

use super::{is_majority, shown, shown_version};

/// Checks the answers to clients.
#[derive(Debug, Default)]
pub(crate) struct ValueChecker {
    /// The newest settled version of each key.
    settled: KeyMap<Version>,
    /// The bounds of the running operations that have one, by operation id.
    bounds: BTreeMap<u64, Version>,
    /// The versions of failed puts. No replica may hold them (KV-6).
    pub failed: BTreeSet<Version>,
    /// The versions of the puts that the network has duplicated.
    pub duplicated: BTreeSet<Version>,
    /// The number of reads checked for staleness (KV-3).
    pub reads: u64,
    /// The number of replies checked against their timeout (KV-11).
    pub answers: u64,
}

impl ValueChecker {
    /// Stops expecting the settled writes that `is_kept` rejects, for example because a power loss
    /// has destroyed them. Running reads no longer have to find them either.
    pub(crate) fn forget_lost(&mut self, is_kept: impl Fn(&Key, Version) -> bool) {
        let lost = self.settled.extract_if(|key, version| !is_kept(key, *version));
        let lost: BTreeSet<Version> = lost.into_iter().map(|(_, version)| version).collect();
        self.bounds.retain(|_, bound| !lost.contains(bound));
    }

    /// Lets an operation miss its bound.
    pub(crate) fn forget_bound(&mut self, operation: u64) {
        self.bounds.remove(&operation);
    }

    /// Returns the bound of an operation: the key's newest settled version when it began.
    pub(crate) fn settled_before(&self, operation: u64) -> Option<Version> {
        self.bounds.get(&operation).copied()
    }

    /// Notes that a write of `key` is acknowledged at `level`.
    pub(crate) fn on_stored(&mut self, key: &Key, version: Version, level: Level) {
        if is_majority(level) {
            let settled = self.settled.get_or_insert_with(key, || version);
            *settled = version.max(*settled);
        }
    }

    /// Notes the start of an operation.
    pub(crate) fn on_request(&mut self, operation: u64, key: &Key, level: Level) {
        // A majority is sure to meet only the writes that a majority has confirmed.
        if is_majority(level)
            && let Some(bound) = self.settled.get(key)
        {
            self.bounds.insert(operation, *bound);
        }
    }

    /// KV-3: checks that a read has found its bound or a newer version. If not, `is_excused` tells
    /// whether the read was allowed to miss the bound.
    pub(crate) fn on_found(
        &mut self,
        operation: u64,
        key: &Key,
        coordinator: NodeId,
        found: Option<Version>,
        is_excused: impl FnOnce(Version) -> bool,
    ) -> Option<Violation> {
        let bound = self.bounds.remove(&operation)?;
        let is_stale = found.unwrap_or(Version::ZERO) < bound && !is_excused(bound);
        self.reads += 1;
        if !is_stale {
            return None;
        }

        let subject = format!("reads {}", shown(key));
        let expected = format!("at least {bound}, which was acknowledged before the read began");
        let violation = Violation::new(Invariant::Kv3, subject, shown_version(found), expected);
        Some(violation.by(&[coordinator]))
    }

    /// Notes that the put of `version` has definitely failed.
    pub(crate) fn on_failed(&mut self, version: Version) {
        // If the network has duplicated this put, it may take effect after all: see
        // `protocol::operation`.
        if !self.duplicated.contains(&version) {
            self.failed.insert(version);
        }
    }

    /// KV-11: checks that a client has its answer within the timeout.
    pub(crate) fn on_answered(
        &mut self,
        operation: u64,
        coordinator: NodeId,
        took: Duration,
        timeout: Duration,
    ) -> Option<Violation> {
        self.answers += 1;
        // Writes and failed reads do not reach `on_found`, so their bounds would stay for ever.
        self.bounds.remove(&operation);
        if took <= timeout {
            return None;
        }

        let found = format!("a latency of {} us", took.as_micros());
        let expected = format!("at most the timeout of {} us", timeout.as_micros());
        let violation = Violation::new(Invariant::Kv11, "answers a client", found, expected);
        Some(violation.by(&[coordinator]))
    }
}

/// The "found" text when a node holds an entry that no client wrote (KV-4).
pub const UNWRITTEN_ENTRY: &str = "a value or expiry that nobody wrote";
/// The corresponding "expected" text.
pub const WRITTEN_ENTRY: &str = "one that a client wrote";

#[cfg(test)]
mod tests;
