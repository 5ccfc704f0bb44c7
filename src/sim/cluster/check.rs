//! The invariant checkers. They consume [observations](super::world::observation) and never modify
//! the world.
//!
//! The modules check the following:
//!
//! - [`observe`] (always): that each message fits into a frame; it gives each observation to the
//!   others.
//! - [`answers`], [`losses`] (always): the order of writes; they keep the [`ack_history`].
//! - [`guarantees`] (always): each reply to a client.
//! - [`state`] (on [`Cluster::check`](super::Cluster::check)): the present state.
//!
//! [`rules`] states the invariants independently of any cluster. [`truth`] and [`disks`] supply the
//! facts.
//!
//! Checking every message and event is too slow for the prompt. That is left to the watcher in
//! `tests/campaign/watcher.rs`, an external [`Observer`](super::observers::Observer).

pub mod ack_history;
mod answers;
pub mod disks;
mod guarantees;
mod losses;
mod observe;
pub mod rules;
pub(super) mod state;
pub mod truth;

use std::collections::BTreeMap;
use std::sync::Arc;

use kvsim_core::ring::topology::Topology;
use kvsim_core::types::{Epoch, Key, NodeId, Time, Version, Violation};

use self::ack_history::{AckHistory, MAX_FINDINGS};
use self::observe::ProcessNotes;
use self::rules::values::ValueChecker;
use super::world::World;
use crate::api::CheckReport;

/// The state of all checkers.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Checkers {
    /// The start and the epoch of the last repair that reached every node.
    last_full_repair: Option<(Time, Epoch)>,
    pub last_puts: LastPuts,
    /// The time from which no version is ahead because a clear had a version in the future.
    clear_effects_end: Time,
    /// The nodes that a forced removal has taken out of the ring, until their data is written off.
    removed_by_force: Vec<NodeId>,
    pub acks: AckHistory,
    /// The last topology whose ring was checked, and the result.
    checked_ring: Option<(Arc<Topology>, CheckReport)>,
    pub values: ValueChecker,
    /// The first [`MAX_FINDINGS`] violations detected during the run.
    pub violations: Vec<Violation>,
    /// The highest incarnation on each disk that was later corrupted or removed. The id of a failed
    /// joiner is reused.
    former_incarnations: BTreeMap<NodeId, u64>,
    processes: BTreeMap<NodeId, ProcessNotes>,
    /// The node that is serving a get in the current event. It is reset if the node refuses the
    /// get.
    reader: Option<NodeId>,
}

impl Checkers {
    /// Records violations at the current time.
    pub fn report(&mut self, world: &World, violations: impl IntoIterator<Item = Violation>) {
        let free_slots = MAX_FINDINGS - self.violations.len();
        for violation in violations.into_iter().take(free_slots) {
            let violation = violation.with_labels(|node| world.hosts.name(node));
            self.violations.push(violation.happened_at(world.now));
        }
    }
}

/// Tells whether a node is known to have held a version of a key, or a newer one. The checkers do
/// not remember that.
pub(in crate::cluster) type HasHeld<'a> = &'a dyn Fn(NodeId, &Key, Version) -> bool;

/// The last times at which replicas got a write from a client or a hint. Replicas may differ after
/// that (REP-2).
#[derive(Debug, Default)]
pub(in crate::cluster) struct LastPuts {
    /// The time that counts for all keys.
    all_keys: Time,
    /// If present, a write counts only for its own key. That checks more, but costs a lookup for
    /// each write.
    by_key: Option<BTreeMap<Key, Time>>,
}

impl LastPuts {
    /// Sets whether subsequent writes are tracked per key.
    pub fn keep_by_key(&mut self, on: bool) {
        // The times so far count for all keys from now on.
        if let Some(by_key) = self.by_key.take() {
            self.all_keys = by_key.into_values().fold(self.all_keys, Time::max);
        }
        if on {
            self.by_key = Some(BTreeMap::new());
        }
    }

    fn on_put(&mut self, key: &Key, now: Time) {
        match &mut self.by_key {
            Some(by_key) => _ = by_key.insert(key.clone(), now),
            None => self.all_keys = now,
        }
    }

    fn for_key(&self, key: &Key) -> Time {
        match self.by_key.as_ref().and_then(|by_key| by_key.get(key)) {
            Some(&key_time) => self.all_keys.max(key_time),
            None => self.all_keys,
        }
    }
}
