//! The invariant checkers. They consume [observations](crate::world::observation) and never modify
//! the world.
//!
//! [`observe`] receives every observation, checks that each message fits into a frame, and calls:
//!
//! - [`answers`], which checks the order of writes, and records them in the [`ack_history`].
//! - [`losses`], which records there the data that nodes lose to faults and ring changes.
//! - [`guarantees`], which checks each reply to a client.
//!
//! [`state`] checks the present state, and runs only on demand, as in
//! [`Cluster::check`](crate::Cluster::check).
//!
//! [`rules`] states the invariants independently of any cluster. [`truth`] says what the nodes must
//! know by now, and [`disks`] what they would find after a power loss.
//!
//! Deeper checks of every message and event are too slow for the prompt. They are left to the
//! watcher in `tests/campaign/watcher.rs`, an external
//! [`Observer`](crate::cluster::observers::Observer).

pub mod ack_history;
mod answers;
pub mod disks;
mod guarantees;
mod losses;
mod observe;
pub mod rules;
pub(crate) mod state;
pub mod truth;

use std::collections::BTreeMap;
use std::sync::Arc;

use kvsim_core::ring::topology::Topology;
use kvsim_core::types::{Epoch, Key, NodeId, Time, Version, Violation};

use self::ack_history::{AckHistory, MAX_FINDINGS};
use self::losses::RevivingPut;
use self::observe::ProcessNotes;
use self::rules::values::ValueChecker;
use crate::api::CheckReport;
use crate::world::World;

/// The state of all checkers.
#[derive(Debug, Default)]
pub(crate) struct Checkers {
    /// The start time and the final epoch of the last complete repair; `None` if it skipped a node.
    last_full_repair: Option<(Time, Epoch)>,
    pub last_puts: LastPuts,
    /// After a clock skew, `clear --data` may get a version in the future, and so do the writes
    /// that follow it. This is the time from which new versions follow the clock again.
    clear_effects_end: Time,
    /// The nodes that a forced removal has taken out of the ring, until [`Checkers::write_off`]
    /// records their data as lost.
    removed_by_force: Vec<NodeId>,
    /// The first epoch of the last ring change. Its topology cannot tell that after an appointment
    /// of new voters, which skips epochs.
    change_began: Epoch,
    reviving_puts: Vec<RevivingPut>,
    /// The acknowledged and indeterminate writes.
    pub acks: AckHistory,
    /// True after [`Checkers::recover_keys_on_demand`].
    recovers_on_demand: bool,
    /// The last topology whose ring was checked, and the result.
    checked_ring: Option<(Arc<Topology>, CheckReport)>,
    pub values: ValueChecker,
    /// The first [`MAX_FINDINGS`] violations detected during the run.
    pub violations: Vec<Violation>,
    /// For each node id, the highest gossip incarnation on a disk that was later corrupted or
    /// removed. Other nodes may still remember it, even for a new node that reuses the id.
    former_incarnations: BTreeMap<NodeId, u64>,
    pub processes: BTreeMap<NodeId, ProcessNotes>,
    /// The node that reads a value for a get in the current event, unless it refuses the get. The
    /// read is counted when the event ends, for comparison with the store's counter (STAT-1).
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

/// Tells whether a node is known to have held a version of a key, or a newer one. Only the external
/// observer remembers that, so without one the result is always false.
pub(crate) type HasHeld<'a> = &'a dyn Fn(NodeId, &Key, Version) -> bool;

/// The last times at which replicas got a write from a client or a hint. A repair must leave the
/// replicas of a key equal (REP-2), but only if no such write has arrived since the repair began.
#[derive(Debug, Default)]
pub(crate) struct LastPuts {
    /// The time of the last write that was not tracked per key. It counts as a write of every key.
    all_keys: Time,
    /// The last write of each key, while [`LastPuts::keep_by_key`] is on. More keys can then be
    /// checked, but each write costs a lookup.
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
