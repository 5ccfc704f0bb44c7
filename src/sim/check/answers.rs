//! Follows each write from its start to its outcome, and records it in the
//! [ack history](super::ack_history), against which reads and replicas are checked.
//!
//! A write causes these calls, in this order:
//!
//! 1. [`Checkers::on_version`]: the coordinator gives it a version. The history learns the written
//!    entry, and [`Checkers::on_write_start`] notes which writes had ended by then.
//! 2. [`Checkers::on_decided`]: the coordinator has the outcome. The write is compared with those
//!    that had ended before its start, and is recorded as acknowledged or indeterminate.
//! 3. [`Checkers::on_replica_answer`]: each further replica confirms it.
//!
//! An *update* is a write that runs through Paxos, such as a compare-and-set or an increment. The
//! client's request for one already triggers `on_write_start`. A read causes only `on_decided`.

use kvsim_core::node::{ClientAnswer, ClientOp, Node};
use kvsim_core::protocol::envelope::{Body, Envelope, OperationId, RequestId};
use kvsim_core::protocol::hlc::MAX_AHEAD;
use kvsim_core::protocol::message::Reply;
use kvsim_core::protocol::operation::{Effect, NodeList, Outcome};
use kvsim_core::types::{Entry, Invariant, Key, NodeId, Time, Version, Violation};

use super::ack_history::AckedWrite;
use super::rules::shown;
use super::{Checkers, HasHeld};
use crate::api::Error;
use crate::world::World;

impl Checkers {
    /// Adds recovered entries to the ack history. The newest version of each key counts as
    /// acknowledged.
    ///
    /// The replicas of a key mostly hold the same version, and so the same value. Such a value is
    /// read from only one WAL: that of the replica with the lowest id.
    pub fn recover_ack_history(&mut self, world: &World) -> Result<(), Error> {
        for (id, process) in world.hosts.processes() {
            world.check_interrupt()?;
            // The nodes come in order of their ids, so those with lower ids are done.
            let is_known = |key: &Key, version: Version| {
                co_replicas(world, id, key)
                    .any(|other| other < id && has_plain_value(world, other, key, version))
            };
            let store = process.replica().store();
            store.each_entry_except(is_known, &mut |key, entry| {
                self.recover_entry(world, id, &key, &entry);
            })?;
        }
        Ok(())
    }

    /// Replaces [`Checkers::recover_ack_history`] for a cluster that will only serve requests: a
    /// key enters the history at its first request.
    pub fn recover_keys_on_demand(&mut self) {
        self.recovers_on_demand = true;
        self.acks.forgets_entries = true;
    }

    /// Adds the entries of `key` to the ack history, unless it has the key.
    pub(super) fn recover_key(&mut self, world: &World, key: &Key) {
        if self.acks.get(key).is_some() {
            return;
        }
        let mut owners = world.topology.replicas(key.token()).as_slice().to_vec();
        owners.sort_unstable();
        for id in owners {
            let is_known = self.acks.newest(key).is_some_and(|write| {
                write.confirmed().contains(id) && has_plain_value(world, id, key, write.version)
            });
            if !is_known && let Some(Some(entry)) = world.hosts.entry_at(id, key) {
                self.recover_entry(world, id, key, &entry);
            }
        }
    }

    /// Adds an entry from the WAL of `node` to the ack history.
    fn recover_entry(&mut self, world: &World, node: NodeId, key: &Key, entry: &Entry) {
        let replicas = world.topology.replicas(key.token()).as_slice();
        let is_deleted = replicas
            .iter()
            .filter_map(|id| world.hosts.process(*id))
            .any(|process| process.replica().knows_deleted(key, entry.version).is_some());

        // The replicas with higher ids will skip this value, so they are listed as holders now.
        let mut holders = NodeList::from_iter([node]);
        let later = co_replicas(world, node, key).filter(|other| *other > node);
        holders.extend(later.filter(|other| has_plain_value(world, *other, key, entry.version)));

        self.acks.on_recovered(key, entry, holders, replicas, is_deleted);
    }

    /// Records the version that a coordinator has given to a write.
    pub(super) fn on_version(
        &mut self,
        world: &World,
        coordinator: NodeId,
        id: OperationId,
        key: &Key,
        entry: &Entry,
        replicas: NodeList,
    ) {
        // If a clock ran ahead before `clear --data`, the version of the clear may lie in the
        // future. Later writes must be above it, so their versions run ahead too, even after the
        // cluster is reopened. Note when that ends.
        let clear_time = world.topology.record().cleared_before.time;
        if clear_time > world.now {
            self.clear_effects_end = clear_time + MAX_AHEAD;
        }

        // Take the value from the client's request, so that a coordinator which alters it is
        // caught. The value of an update depends on the old one, so only the coordinator knows it.
        // The linearizability check (KV-14) covers that value.
        let is_update = entry.lineage.is_some();
        let client = if is_update { None } else { world.clients.open.get(&id) };
        let (value, expires) = match client.map(|client| &client.request.op) {
            Some(ClientOp::Put { value, expires }) => (value.clone(), *expires),
            Some(ClientOp::Delete | ClientOp::Get) => (None, None),
            Some(ClientOp::Change { .. } | ClientOp::Transaction(_)) | None => {
                (entry.value.clone(), entry.expires)
            }
        };
        self.acks.on_write(key, &Entry { value, expires, ..entry.clone() });

        if id != OperationId::BACKGROUND {
            self.on_write_start(world, coordinator, id, key, replicas);
        }
    }

    /// Enters a value that a transaction has committed in the ack history, once a majority has it.
    pub(super) fn on_applied(&mut self, world: &World, answer: &ClientAnswer) {
        if let Some(entry) = &answer.written {
            self.acks.acknowledged(&answer.key, acked_write(world, answer, entry));
            self.count_if_lost_already(world, &answer.key, entry.version);
        }
    }

    /// Notes the state of a key at the start of a write. Only the first call for a write counts, so
    /// a write that is retried with a higher version keeps its start.
    pub(super) fn on_write_start(
        &mut self,
        world: &World,
        coordinator: NodeId,
        id: OperationId,
        key: &Key,
        replicas: NodeList,
    ) {
        let Some(notes) = self.processes.get_mut(&coordinator) else { return };
        let holds = |node, version| holds_write(world, node, key, version);
        notes
            .write_starts
            .entry(id)
            .or_insert_with(|| Box::new(self.acks.start_write(key, replicas, world.now, holds)));
    }

    /// Notes that `node` is about to get this `version` of `key`, in a put or in a page.
    pub(super) fn on_arrival(&mut self, world: &World, node: NodeId, key: &Key, version: Version) {
        self.acks.on_arrival(key, version, node, |held| holds_write(world, node, key, held));
    }

    /// Notes a replica's confirmation of a write that the coordinator has already answered. Call it
    /// before the coordinator handles the message.
    pub(super) fn on_replica_answer(&mut self, world: &World, envelope: &Envelope) {
        let Envelope { from, to, request_id, .. } = *envelope;
        let Body::Answer(Ok(Reply::Stored { .. })) = envelope.body else { return };
        let Some(process) = world.hosts.process(to) else { return };
        // Ignore a reply to a request that the coordinator sent before it restarted.
        if process.is_late(request_id) {
            return;
        }

        if let Some((key, version)) = answered_write(&process.node, from, request_id)
            && world.keeps_confirmed(from, key)
        {
            self.acks.on_confirmed(key, version, from);
        }
    }

    /// Checks and records the outcome of an operation that `node` has coordinated.
    pub(super) fn on_decided(
        &mut self,
        world: &World,
        node: NodeId,
        answer: &ClientAnswer,
        has_held: HasHeld,
    ) {
        let key = &answer.key;

        // Record the write, if there was one.
        if let Some(entry) = &answer.written {
            match answer.outcome {
                Ok(Outcome::Stored { .. }) => {
                    self.values.on_stored(key, entry.version, answer.level);
                }
                Ok(Outcome::Failed(_)) => {
                    self.acks.on_failed(key, entry.version);
                    self.values.on_failed(entry.version);
                }
                _ => {}
            }
        }
        self.record_write(world, node, answer);

        // An update that changes nothing stores the old value again under a new version. The
        // entry's id then remains the version of the write that the value came from.
        if let Ok(Outcome::Stored { .. } | Outcome::Found { .. }) = answer.outcome
            && let Some(entry) = &answer.written
            && entry.id() < entry.version
        {
            self.acks.on_rewritten(key, entry, world.latest_clock());
        }

        // The client may have given up already. The ack history needs the write anyway, so it was
        // recorded above.
        let Some(client) = world.clients.open.get(&answer.operation) else { return };
        self.check_not_hidden(world, node, answer, client.started, has_held);

        // Check the read, if there was one. A conditional write whose condition has failed returns
        // the current value, so it counts as a read.
        if let Ok(Outcome::Stored { .. }) = answer.outcome
            && let Some(Effect::Unchanged(_)) = answer.effect
        {
            let found = answer.written.as_ref();
            self.acks.end_read(world, answer.operation, key, found, client.started);
        }
        if let Ok(Outcome::Found { entry, .. }) = &answer.outcome {
            let found = entry.as_ref().map(|entry| entry.version);
            self.on_found(world, answer.operation, node, key, found, has_held);
            if let Some(entry) = entry {
                self.acks.on_read(key, entry, world.latest_clock());
            }
        }
    }

    /// Returns the time after which clock skew no longer affects version order.
    pub fn versions_right_since(&self, world: &World) -> Time {
        world.faults.clocks_right_since().max(self.clear_effects_end)
    }

    /// Enters an acknowledged or indeterminate write in the ack history. Reports a violation
    /// (KV-10) if an earlier write has a higher version although no clock skew explains it.
    fn record_write(&mut self, world: &World, node: NodeId, answer: &ClientAnswer) {
        let Some(notes) = self.processes.get_mut(&node) else { return };
        let Some(start) = notes.write_starts.remove(&answer.operation) else { return };
        if !answer.is_write {
            return;
        }
        let Some(entry) = &answer.written else { return };

        let key = &answer.key;
        let now = world.now;
        match &answer.outcome {
            // A failed condition has changed nothing.
            Ok(Outcome::Stored { .. }) if matches!(answer.effect, Some(Effect::Unchanged(_))) => {}
            Ok(Outcome::Stored { newer, .. }) => {
                let write = acked_write(world, answer, entry);
                let has_right_clocks = self.versions_right_since(world) <= start.at;
                let is_hidden = self.acks.on_stored(key, write, *start, *newer, now);
                self.count_if_lost_already(world, key, entry.version);
                if has_right_clocks && is_hidden {
                    let subject =
                        format!("acknowledges version {} of {}", entry.version, shown(key));
                    let found = "an earlier write that hides it";
                    let expected = "none, since the clocks are right";
                    let violation = Violation::new(Invariant::Kv10, subject, found, expected);
                    self.report(world, [violation.by(&[node])]);
                }
            }
            Ok(Outcome::Indeterminate(_) | Outcome::Contended { .. }) => {
                self.acks.on_indeterminate(key, entry, &start, now)
            }
            Ok(Outcome::Found { .. } | Outcome::Failed(_)) | Err(_) => {}
        }
    }
}

/// Returns the key and version that `replica` confirms by its reply to `request_id`. Returns `None`
/// unless `coordinator` has already answered the client, or keeps the write as a hint.
fn answered_write(
    coordinator: &Node,
    replica: NodeId,
    request_id: RequestId,
) -> Option<(&Key, Version)> {
    if let Some(task) = coordinator.task_of(&request_id)
        && task.is_answered()
        && let Some(write) = task.write()
    {
        return Some(write);
    }

    let hints = coordinator.hints();
    let hint_id = hints.answered_by(replica, request_id)?;
    let (target, key, version) = hints.kept(hint_id)?;
    if target == replica { Some((key, version)) } else { None }
}

/// Returns true if `node` holds the write of this `version`. An update may have stored its value
/// again under a newer one.
fn holds_write(world: &World, node: NodeId, key: &Key, version: Version) -> bool {
    match world.hosts.version_at(node, key) {
        Some(held) if held > version => {
            world.hosts.entry_at(node, key).flatten().is_some_and(|entry| entry.id() == version)
        }
        held => held == Some(version),
    }
}

/// Returns the other replicas of `key`, or none if `node` is not a replica itself.
fn co_replicas(world: &World, node: NodeId, key: &Key) -> impl Iterator<Item = NodeId> {
    let replicas = world.topology.replicas(key.token());
    let nodes = if replicas.contains(node) { replicas.as_slice() } else { &[] };
    nodes.iter().copied().filter(move |other| *other != node)
}

/// Returns true if `node` holds `key` at `version`, with a value that a plain put wrote.
fn has_plain_value(world: &World, node: NodeId, key: &Key, version: Version) -> bool {
    world.hosts.store(node).is_some_and(|store| store.has_plain_value(key, version))
}

/// Describes the write of `entry`, which `answer` acknowledges now.
fn acked_write(world: &World, answer: &ClientAnswer, entry: &Entry) -> AckedWrite {
    // During a ring change, the key's future owners confirm too. They do not count if the change
    // has aborted since, because they then give their copies up.
    let holds = |node: &NodeId| world.keeps_confirmed(*node, &answer.key);
    let confirmed = answer.confirmed.as_slice().iter().copied().filter(holds).collect();
    let mut write = AckedWrite::new(entry, confirmed, answer.planned.all_replicas);
    // Use the true time, because the time in the version may come from a skewed clock.
    write.acknowledged = world.now;
    write.guarantee = Some((answer.planned.epoch, answer.level));
    write
}
