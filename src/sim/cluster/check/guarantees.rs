//! Checks the guarantees of each reply: a read is not stale (KV-3), a write is not hidden (KV-10),
//! and neither is late (KV-11).

use kvsim_core::node::ClientAnswer;
use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::protocol::hlc::is_from_future;
use kvsim_core::protocol::operation::Outcome;
use kvsim_core::types::{Duration, Invariant, Key, Level, NodeId, Time, Version, Violation};

use super::ack_history::AckHistory;
use super::rules::{asked, shown};
use super::{Checkers, HasHeld};
use crate::cluster::world::World;
use crate::cluster::world::clients::PendingClient;

impl Checkers {
    /// KV-3: checks that the version which a read has `found` is not stale.
    pub(super) fn on_found(
        &mut self,
        world: &World,
        id: OperationId,
        node: NodeId,
        key: &Key,
        found: Option<Version>,
        has_held: HasHeld,
    ) {
        let is_removed = self.is_quorum_being_removed(world, id, key, has_held);
        let is_excused =
            |bound| is_removed || may_be_missed(world, &self.acks, key, bound, found.is_some());
        let violation = self.values.on_found(id.0, key, node, found, is_excused);
        self.report(world, violation);
    }

    /// Returns true if a forced removal is taking a quorum of the copies that a read must find. The
    /// history learns of that loss only when the change ends, which is some time after its last
    /// commit.
    fn is_quorum_being_removed(
        &self,
        world: &World,
        read: OperationId,
        key: &Key,
        has_held: HasHeld,
    ) -> bool {
        let dead = &world.topology.record().dead;
        if dead.is_empty() && self.removed_by_force.is_empty() {
            return false;
        }
        let Some(bound) = self.values.settled_before(read.0) else { return false };

        // Count the copies that leave with their nodes, and those that power losses have taken.
        let mut lost_copies = 0;
        for &node in world.hosts.ids() {
            let is_removed = dead.contains(&node) || self.removed_by_force.contains(&node);
            if (is_removed && has_held(node, key, bound)) || self.acks.has_lost(node, key, bound) {
                lost_copies += 1;
            }
        }
        lost_copies >= asked(Level::Quorum, world.topology.ring().owners(key.token()))
    }

    /// KV-10: checks that no version from the future hides an acknowledged write that began at the
    /// time `started`.
    pub(super) fn check_not_hidden(
        &mut self,
        world: &World,
        node: NodeId,
        answer: &ClientAnswer,
        started: Time,
    ) {
        let Ok(Outcome::Stored { version, .. }) = answer.outcome else { return };
        let Some(earlier) = self.values.settled_before(answer.operation.0) else { return };
        if earlier <= version {
            return;
        }

        // An earlier write has a higher version, and so hides this one. That is a violation only if
        // the replicas knew that version and could tell that it was from the future. If a clock was
        // set back meanwhile, they may have answered while it still looked current.
        let is_future =
            is_from_future(earlier, world.now_at(node)) && world.faults.clock_set_back < started;
        let is_kept = self.acks.newest(&answer.key).is_some_and(|write| write.version >= earlier);
        let may_have_lost =
            |node: &NodeId| self.acks.may_have_lost(world, *node, &answer.key, earlier);
        if is_future && is_kept && !world.hosts.names().keys().any(may_have_lost) {
            let subject = format!("acknowledges a write of {}", shown(&answer.key));
            let expected = format!("one above the future-dated {earlier}, which hides it");
            let found = format!("version {version}");
            let violation = Violation::new(Invariant::Kv10, subject, found, expected);
            self.report(world, [violation.by(&[node])]);
        }
    }

    /// KV-11: checks that a client was answered in time.
    pub(super) fn on_answered(&mut self, world: &World, id: OperationId, client: &PendingClient) {
        // A timer that is already due fires in the next microsecond.
        let timeout = client.timeout() + Duration::from_micros(1);
        let latency = world.now.since(client.started);
        let violation = self.values.on_answered(id.0, client.coordinator, latency, timeout);
        self.report(world, violation);
    }
}

/// Returns true if a read may miss the acknowledged `version` of `key`. `has_found_entry` is true
/// if the read has found an older entry.
fn may_be_missed(
    world: &World,
    acks: &AckHistory,
    key: &Key,
    version: Version,
    has_found_entry: bool,
) -> bool {
    // The history forgets a write that has left with its nodes. If that write was from the future,
    // the next one has a lower version.
    let Some(history) = acks.get(key) else { return true };
    let Some(newest) = &history.acked else { return true };
    if version > newest.version {
        return true;
    }

    // Otherwise the version must have been cleared, deleted, or taken by too many power losses.
    let now = world.latest_clock();
    let is_cleared = version <= world.topology.record().cleared_before;
    let may_be_deleted = !has_found_entry
        && (history.may_be_gone(now) || history.may_be_deleted_since(version, now));
    is_cleared || may_be_deleted || acks.has_lost_majority(key, newest, version)
}

#[cfg(test)]
mod tests;
