//! Checks the guarantees of each reply: a read is not stale (KV-3), a write is not hidden (KV-10),
//! and neither is late (KV-11).
//!
//! The first two compare an operation with its [*bound*](super::rules::values): the newest version
//! of its key that was acknowledged at a majority level before the operation began. A read must
//! find at least its bound. A write must get a version above its bound if the bound is from the
//! future. Some faults excuse both, and the [`AckHistory`] knows which data they have destroyed.

use kvsim_core::node::agreed_reads::AgreedRead;
use kvsim_core::node::{ClientAnswer, ClientOp, ClientRequest};
use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::protocol::hlc::is_from_future;
use kvsim_core::protocol::operation::Outcome;
use kvsim_core::types::{Duration, Invariant, Key, Level, NodeId, Time, Version, Violation};

use super::ack_history::AckHistory;
use super::rules::values::{UNWRITTEN_ENTRY, WRITTEN_ENTRY};
use super::rules::{asked, shown};
use super::{Checkers, HasHeld};
use crate::world::World;
use crate::world::clients::PendingClient;

impl Checkers {
    /// KV-3: notes the bound of an operation that starts.
    pub(super) fn note_bound(
        &mut self,
        world: &World,
        id: OperationId,
        request: &ClientRequest,
        has_held: HasHeld,
    ) {
        let Checkers { values, acks, removed_by_force, .. } = self;
        let key = &request.key;
        values.on_request(id.0, key, request.level);

        // By the time of the answer, a survivor may have a copy that the read could not see.
        if let ClientOp::Get | ClientOp::Change { .. } = request.op
            && (world.topology.stage().is_some() || !removed_by_force.is_empty())
            && let Some(bound) = values.settled_before(id.0)
            && is_being_removed(world, acks, removed_by_force, (key, bound), has_held)
        {
            values.forget_bound(id.0);
        }
    }

    /// KV-3: checks that the version which a read has `found` is not stale.
    pub(crate) fn on_found(
        &mut self,
        world: &World,
        id: OperationId,
        node: NodeId,
        key: &Key,
        found: Option<Version>,
        has_held: HasHeld,
    ) {
        let Checkers { values, acks, removed_by_force, .. } = self;
        let is_excused = |bound| {
            is_being_removed(world, acks, removed_by_force, (key, bound), has_held)
                || may_be_missed(world, acks, key, bound, found.is_some())
        };
        let violation = values.on_found(id.0, key, node, found, is_excused);
        self.report(world, violation);
    }

    /// KV-3 and KV-4: checks an agreed read like a get that begins and ends at once.
    pub(crate) fn on_agreed_read(
        &mut self,
        world: &World,
        key: &Key,
        level: Level,
        AgreedRead { entry, node, .. }: &AgreedRead,
        has_held: HasHeld,
    ) {
        // No client's operation has this id.
        let id = OperationId::BACKGROUND;
        self.values.on_request(id.0, key, level);
        self.on_found(world, id, *node, key, entry.as_ref().map(|entry| entry.version), has_held);

        if let Some(entry) = entry
            && !self.acks.is_written(key, entry, world.latest_clock())
        {
            let subject = format!("dumps version {} of {}", entry.version, shown(key));
            let violation = Violation::new(Invariant::Kv4, subject, UNWRITTEN_ENTRY, WRITTEN_ENTRY);
            self.report(world, [violation.by(&[*node])]);
        }
    }

    /// KV-10: checks that no version from the future hides an acknowledged write that began at the
    /// time `started`.
    pub(super) fn check_not_hidden(
        &mut self,
        world: &World,
        node: NodeId,
        answer: &ClientAnswer,
        started: Time,
        has_held: HasHeld,
    ) {
        let Ok(Outcome::Stored { version, .. }) = answer.outcome else { return };
        let Some(bound) = self.values.settled_before(answer.operation.0) else { return };
        if bound <= version {
            return;
        }

        // An earlier write has the higher version `bound`, and so hides this write. The nodes
        // should have noticed and retried above it, but only if two conditions hold.
        //
        // First, they could tell that `bound` is from the future. If a clock was set back during
        // this write, they may have answered while `bound` still looked current.
        let is_future =
            is_from_future(bound, world.now_at(node)) && world.faults.clock_set_back < started;
        // Second, they still had `bound`: the ack history expects it, no forced removal is taking
        // it, and no node may have lost it.
        let Checkers { acks, removed_by_force, .. } = &*self;
        let is_expected = acks.newest(&answer.key).is_some_and(|write| write.version >= bound)
            && !is_being_removed(world, acks, removed_by_force, (&answer.key, bound), has_held);
        let may_have_lost =
            |node: &NodeId| self.acks.may_have_lost(world, *node, &answer.key, bound);
        if is_future && is_expected && !world.hosts.names().keys().any(may_have_lost) {
            let subject = format!("acknowledges a write of {}", shown(&answer.key));
            let expected = format!("one above the future-dated {bound}, which hides it");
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

/// Returns true if a forced removal is taking a quorum of the copies of a read's `bound`, or all of
/// them, and no owner that runs has kept one. The ack history cannot excuse such a read, because it
/// learns of the loss only when the removal ends.
fn is_being_removed(
    world: &World,
    acks: &AckHistory,
    removed_by_force: &[NodeId],
    (key, bound): (&Key, Version),
    has_held: HasHeld,
) -> bool {
    // A node may be given up before its removal begins. The topology then lists it as dead until
    // the last commit, and from then until the removal ends it is in `removed_by_force`.
    let is_removed = |node| {
        world.hosts.get(node).is_some_and(|host| host.is_given_up)
            || world.topology.record().dead.contains(&node)
            || removed_by_force.contains(&node)
    };
    if !world.hosts.ids().any(|node| is_removed(*node)) {
        return false;
    }

    let topology = &world.topology;
    let is_kept_by = |node: &NodeId| {
        let is_owner = topology.is_replica(*node, key.token())
            || topology.ring().owners(key.token()).contains(*node);
        // A newer version may have arrived after the read was served.
        is_owner && !is_removed(*node) && world.hosts.version_at(*node, key) == Some(bound)
    };
    if world.hosts.ids().any(is_kept_by) {
        return false;
    }

    // Count the copies that leave with their nodes, and those that power losses have taken.
    let write = acks.newest(key).filter(|write| write.version == bound);
    let (mut lost_copies, mut kept_copies) = (0, 0);
    for &node in world.hosts.ids() {
        let had_copy = has_held(node, key, bound)
            || write.is_some_and(|write| write.confirmed().contains(node));
        if (is_removed(node) && had_copy) || acks.has_lost(node, key, bound) {
            lost_copies += 1;
        } else if had_copy {
            kept_copies += 1;
        }
    }

    // The write may have needed fewer copies, in a smaller ring that the removal has abandoned.
    let quorum = asked(Level::Quorum, world.topology.ring().owners(key.token()));
    lost_copies >= quorum || (lost_copies > 0 && kept_copies == 0)
}

/// Returns true if a read of `key` may miss its `bound`. `has_found_entry` is true if the read has
/// found an older entry instead.
fn may_be_missed(
    world: &World,
    acks: &AckHistory,
    key: &Key,
    bound: Version,
    has_found_entry: bool,
) -> bool {
    // The ack history forgets a write whose nodes were removed with their data. The key then has no
    // acknowledged write, or, if the forgotten one was from the future, a later and lower one.
    let Some(history) = acks.get(key) else { return true };
    let Some(newest) = &history.acked else { return true };
    if bound > newest.version {
        return true;
    }

    // Otherwise the bound must have been removed by `clear --data`, deleted, or taken by too many
    // power losses. A delete explains only a read that finds nothing, not an older entry.
    let now = world.latest_clock();
    let is_cleared = bound <= world.topology.record().cleared_before;
    let may_be_deleted =
        !has_found_entry && (history.may_be_gone(now) || history.may_be_deleted_since(bound, now));
    is_cleared || may_be_deleted || acks.has_lost_majority(key, newest, bound)
}
