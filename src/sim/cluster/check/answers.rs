//! Tracks each operation from version assignment to outcome, and records it in the
//! [ack history](super::ack_history).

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
use crate::cluster::world::World;

impl Checkers {
    /// Adds recovered entries to the ack history. The newest version of each key counts as
    /// acknowledged.
    ///
    /// A version identifies its value, so each value is read from only one replica's WAL.
    pub fn recover_ack_history(&mut self, world: &World) -> Result<(), Error> {
        for (id, process) in world.hosts.processes() {
            world.check_interrupt()?;
            // The nodes come in order of their ids, so a lower one has already added the value.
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
        node: NodeId,
        id: OperationId,
        key: &Key,
        entry: &Entry,
        replicas: NodeList,
    ) {
        // A clear that follows a skew has a version in the future, and so have the writes after it,
        // even once the cluster is reopened.
        let clear_time = world.topology.record().cleared_before.time;
        if clear_time > world.now {
            self.clear_effects_end = clear_time + MAX_AHEAD;
        }

        // The history trusts the node only for the version, and takes the value from the client.
        // An update is the exception: its value depends on the old one, so KV-14 checks it.
        let client = if entry.lineage.is_none() { world.clients.open.get(&id) } else { None };
        let (value, expires) = match client.map(|client| &client.request.op) {
            Some(ClientOp::Put { value, expires }) => (value.clone(), *expires),
            Some(ClientOp::Delete | ClientOp::Get) => (None, None),
            Some(ClientOp::Change { .. } | ClientOp::Transaction(_)) | None => {
                (entry.value.clone(), entry.expires)
            }
        };
        self.acks.on_write(key, &Entry { value, expires, ..entry.clone() });

        // If a write gets another version, it keeps the start that was noted with its first one.
        if id != OperationId::BACKGROUND {
            self.on_write_start(world, node, id, key, replicas);
        }
    }

    /// Enters a value that a transaction has committed in the ack history, once a majority has it.
    pub(super) fn on_applied(&mut self, world: &World, answer: &ClientAnswer) {
        if let Some(entry) = &answer.written {
            self.acks.acknowledged(&answer.key, acked_write(world, answer, entry));
        }
    }

    /// Notes the state of a key at the start of a write that `node` coordinates, unless that start
    /// is known.
    pub(super) fn on_write_start(
        &mut self,
        world: &World,
        node: NodeId,
        id: OperationId,
        key: &Key,
        replicas: NodeList,
    ) {
        let Some(notes) = self.processes.get_mut(&node) else { return };
        let holds = |node, version| world.hosts.version_at(node, key) >= Some(version);
        notes
            .write_starts
            .entry(id)
            .or_insert_with(|| Box::new(self.acks.start_write(key, replicas, world.now, holds)));
    }

    /// Notes a late confirmation of a write, just before its receiver handles it.
    pub(super) fn on_replica_answer(&mut self, world: &World, envelope: &Envelope) {
        let Envelope { from, to, request_id, .. } = *envelope;
        let Body::Answer(Ok(Reply::Stored { .. })) = envelope.body else { return };
        let Some(process) = world.hosts.process(to) else { return };
        if process.is_late(request_id) {
            return;
        }

        // The write was recorded when its client got the answer, so a later confirmation is added
        // here.
        if let Some((key, version)) = answered_write(&process.node, from, request_id)
            && world.keeps_confirmed(from, key)
        {
            self.acks.on_confirmed(key, version, from);
        }
    }

    /// Checks and records the outcome of an operation.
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

        // An entry whose id is below its version is an old value that was stored again.
        if let Ok(Outcome::Stored { .. } | Outcome::Found { .. }) = answer.outcome
            && let Some(entry) = &answer.written
            && entry.id() < entry.version
        {
            self.acks.on_rewritten(key, entry, world.latest_clock());
        }

        // The client may have given up already. The ack history needs the write anyway, so it was
        // recorded above.
        let Some(client) = world.clients.open.get(&answer.operation) else { return };
        self.check_not_hidden(world, node, answer, client.started);

        // A failed condition returns the value, so it counts as a read.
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

    /// Enters an acknowledged or indeterminate write in the ack history.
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

/// Returns the write that `replica` confirms by its reply to `request_id`, if `coordinator` has
/// already answered the client or has sent the write as a hint.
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

/// Returns the other replicas of `key`, or none if `node` is not a replica itself.
fn co_replicas(world: &World, node: NodeId, key: &Key) -> impl Iterator<Item = NodeId> {
    let replicas = world.topology.replicas(key.token());
    let nodes = if replicas.contains(node) { replicas.as_slice() } else { &[] };
    nodes.iter().copied().filter(move |other| *other != node)
}

fn has_plain_value(world: &World, node: NodeId, key: &Key, version: Version) -> bool {
    world.hosts.store(node).is_some_and(|store| store.has_plain_value(key, version))
}

fn acked_write(world: &World, answer: &ClientAnswer, entry: &Entry) -> AckedWrite {
    // A node that confirmed as a future owner drops its copy if that ring change has aborted.
    let holds = |node: &NodeId| world.keeps_confirmed(*node, &answer.key);
    let confirmed = answer.confirmed.as_slice().iter().copied().filter(holds).collect();
    let mut write = AckedWrite::new(entry, confirmed, answer.planned.all_replicas);
    // The time in its version may be that of a wrong clock.
    write.acknowledged = world.now;
    write.guarantee = Some((answer.planned.epoch, answer.level));
    write
}

#[cfg(test)]
mod tests {
    use kvsim_core::types::{Duration, Key, KeyWrite, Transaction};

    use crate::api::{Backend, KeyRequest, RequestOptions};
    use crate::cluster::Cluster;

    #[test]
    fn commit_under_skew_has_its_true_time() {
        let mut cluster = Cluster::builder().nodes(1).build().unwrap();
        cluster.skew("node1", -3_600_000_000).unwrap();
        cluster.advance(Duration::SECOND);

        let keys = [b"a", b"b"].map(|key| Key::new(key).unwrap());
        let writes =
            keys.iter().map(|key| (key.clone(), KeyWrite::put(b"1"[..].into(), None))).collect();
        let transaction = Transaction { writes, ..Transaction::default() };

        let began = cluster.now();
        cluster
            .call(KeyRequest::transaction(transaction, &RequestOptions::default()).unwrap())
            .unwrap();

        assert!(cluster.observers.checkers.acks.newest(&keys[0]).unwrap().at() > began);
    }
}
