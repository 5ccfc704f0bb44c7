//! Follows the keys that a person has typed: the version that each node holds.
//!
//! These events are not sampled, since the page would show an old value in place of a dropped one. The oldest go first.

use std::collections::{BTreeMap, HashSet, VecDeque};

use super::tape::GroupId;
use super::{Recorder, operation_of, text};
use crate::api::recording::{AsText, KeyReplicas, RecordedEvent, ShortValue, TimedEvent};
use crate::cluster::push_bounded;
use crate::cluster::world::World;
use crate::protocol::envelope::{Body, Envelope};
use crate::protocol::message::Request;
use crate::protocol::transaction;
use crate::types::{ByToken, Entry, Key, NodeId, Transaction, Value, Version, escape};

#[derive(Debug, Default)]
pub(super) struct TypedKeys {
    /// The keys, the latest last. For each node the version that was recorded, and the sequence number of that event.
    keys: VecDeque<(Key, RecordedVersions)>,
    /// The same keys. Every write of every node is looked up here.
    lookup: HashSet<Key, ByToken<0>>,
    pub(super) events: VecDeque<TimedEvent>,
    /// The last writes of `load` and of simulated clients to these keys. They are recorded at the end of the command.
    unrecorded: BTreeMap<(NodeId, Key), Entry>,
}

type RecordedVersions = BTreeMap<NodeId, (Version, u64)>;

/// A request that is about to be served, and may change what a node holds.
#[derive(Debug)]
pub(in crate::cluster) enum PendingWrite {
    /// A put that is newer than the node's version.
    Put { op: Option<u64>, key: Key, entry: Entry, cause: &'static str },
    /// The followed keys of a page.
    Copy(Vec<(Key, Entry)>),
    /// Keys are removed, for this cause.
    Removal(&'static str),
}

impl Recorder {
    /// Follows a key from now on, and records what its replicas hold.
    pub fn follow(&mut self, world: &World, key: &Key, replicas: &[NodeId]) {
        let TypedKeys { keys, lookup, .. } = &mut self.typed;
        // A known key moves to the back, so the key that was typed longest ago is dropped first.
        let known = keys.iter().position(|(known, _)| known == key).and_then(|at| keys.remove(at));
        let latest = known.unwrap_or_else(|| (key.clone(), BTreeMap::new()));
        if let Some((dropped, _)) = push_bounded(keys, latest, MAX_KEYS) {
            lookup.remove(&dropped);
        }
        lookup.insert(key.clone());

        for &node in replicas {
            self.record_key(world, node, key, None, "earlier");
        }
    }

    /// Follows the keys of a typed commit. If they are too many, the written ones come first.
    pub fn follow_commit(&mut self, world: &World, op: u64, transaction: &Transaction) {
        let mut all = Vec::from_iter(transaction.keys());
        all.sort_by_key(|key| (!transaction.writes.contains_key(key), key.bytes()));
        let keys: Vec<_> = all.iter().take(MAX_COMMIT_KEYS).map(|key| self.follow_on_ring(world, key)).collect();
        let omitted = all.len() - keys.len();
        self.tape.push(GroupId::Operation(op), world.now, || RecordedEvent::Commit { op, keys, omitted });
    }

    /// Follows the record that `op` creates, if that is a typed commit.
    pub fn follow_record(&mut self, world: &World, op: u64, key: &Key) {
        if self.tape.is_typed(op) && !self.follows(key) {
            let record = self.follow_on_ring(world, key);
            self.tape.push(GroupId::Operation(op), world.now, || RecordedEvent::Record { op, record });
        }
    }

    fn follow_on_ring(&mut self, world: &World, key: &Key) -> KeyReplicas {
        let replicas = world.topology.replicas(key.token()).as_slice();
        self.follow(world, key, replicas);
        KeyReplicas { key: text(key), replicas: replicas.iter().map(|node| world.shared_label(*node)).collect() }
    }

    pub fn follows(&self, key: &Key) -> bool {
        self.typed.lookup.contains(key)
    }

    pub fn before_request(&self, world: &World, envelope: &Envelope) -> Option<PendingWrite> {
        let Body::Request(request) = &envelope.body else { return None };
        let is_shown = |key| {
            let has_operation = operation_of(envelope).is_some_and(|op| self.tape.has_operation(op));
            has_operation || self.logs.commits_left > 0 || self.follows(key)
        };
        Some(match request {
            Request::Put { key, entry, .. }
                if is_shown(key) && world.version_at(envelope.to, key) < Some(entry.version) =>
            {
                let op = operation_of(envelope);
                let cause = envelope.name();
                PendingWrite::Put { op, key: key.clone(), entry: entry.clone(), cause }
            }
            Request::Absorb { entries, .. } => {
                PendingWrite::Copy(entries.iter().filter(|(key, _)| self.follows(key)).cloned().collect())
            }
            Request::Discard { .. } => PendingWrite::Removal("handed over"),
            Request::Drop { .. } | Request::Expire { .. } | Request::Fence { .. } | Request::RaiseFloor { .. } => {
                PendingWrite::Removal("deleted")
            }
            _ => return None,
        })
    }

    pub fn after_request(&mut self, world: &World, node: NodeId, write: PendingWrite) {
        match write {
            PendingWrite::Removal(cause) => self.record_keys(world, node, cause),
            PendingWrite::Put { op: Some(op), key, entry, cause } if !self.tape.is_typed(op) => {
                if world.version_at(node, &key) == Some(entry.version) {
                    let event = || store_event(world, node, &key, Some(&entry), cause);
                    self.tape.push(GroupId::Operation(op), world.now, event);
                    // That event may be dropped with its operation, so a followed key gets another one later.
                    if self.follows(&key) {
                        self.typed.unrecorded.insert((node, key), entry);
                    }
                }
            }
            PendingWrite::Put { key, entry, cause, .. } => self.record_key(world, node, &key, Some(entry), cause),
            PendingWrite::Copy(entries) => {
                for (key, entry) in entries {
                    self.record_key(world, node, &key, Some(entry), "copy");
                }
            }
        }
    }

    pub fn record_untyped_writes(&mut self, world: &World) {
        while let Some(((node, key), entry)) = self.typed.unrecorded.pop_first() {
            self.record_key(world, node, &key, Some(entry), "earlier");
        }
    }

    pub fn record_keys(&mut self, world: &World, node: NodeId, cause: &'static str) {
        let keys: Vec<Key> = self.typed.keys.iter().map(|(key, _)| key.clone()).collect();
        for key in keys {
            let cause = if self.typed.unrecorded.contains_key(&(node, key.clone())) { "earlier" } else { cause };
            self.record_key(world, node, &key, None, cause);
        }
    }

    /// Records the version of a typed key that a running node holds, unless the recording has it.
    fn record_key(&mut self, world: &World, node: NodeId, key: &Key, arrived: Option<Entry>, cause: &'static str) {
        let TypedKeys { keys, events, .. } = &mut self.typed;
        let Some((_, versions)) = keys.iter_mut().rfind(|(known, _)| known == key) else { return };
        let held = world.version_at(node, key);
        let recorded = versions.get(&node).copied();
        let oldest = events.front().map_or(0, |event| event.sequence);
        let cause = if recorded.map(|(version, _)| version) != held {
            cause
        } else if recorded.is_some_and(|(_, sequence)| sequence < oldest) {
            // The version was recorded, but that event has been dropped since.
            "earlier"
        } else {
            return;
        };

        // The entry that has just arrived is preferred, since the store cannot be asked for one that is only staged.
        let arrived = arrived.filter(|entry| Some(entry.version) == held);
        let Some(entry) = arrived.map(Some).or_else(|| world.entry_at(node, key)) else { return };
        let event = self.tape.timed(world.now, store_event(world, node, key, entry.as_ref(), cause));
        match entry {
            Some(entry) => versions.insert(node, (entry.version, event.sequence)),
            None => versions.remove(&node),
        };
        push_bounded(events, event, MAX_EVENTS);
    }
}

fn store_event(world: &World, node: NodeId, key: &Key, entry: Option<&Entry>, cause: &'static str) -> RecordedEvent {
    let version = entry.map(|entry| AsText(entry.version));
    let value = entry.and_then(|entry| shown_value(key, entry)).as_ref().map(ShortValue::text);
    let intent = entry
        .and_then(|entry| Some([&entry.value, &entry.intent()?.value].map(|it| it.as_ref().map(ShortValue::text))));
    let intent = intent.map(Box::new);
    RecordedEvent::Store { node: world.shared_label(node), key: text(key), version, value, intent, cause }
}

/// Returns the value of an entry; with an intent, a text such as `100 → 90?`; of a record, the transaction's state.
pub(super) fn shown_value(key: &Key, entry: &Entry) -> Option<Value> {
    if key.is_record() {
        let state = if transaction::is_committed(entry.value.as_deref()?) { "committed" } else { "pending" };
        return Some(state.as_bytes().into());
    }
    let Some(intent) = entry.intent() else { return entry.value.clone() };
    let shown = |value: &Option<Value>| value.as_deref().map_or("(nil)".to_owned(), escape::abbreviated);
    Some(format!("{} → {}?", shown(&entry.value), shown(&intent.value)).as_bytes().into())
}

const MAX_KEYS: usize = 64;
const MAX_COMMIT_KEYS: usize = 16;
const MAX_EVENTS: usize = 800;
