//! Tracks which version each node holds of the keys that the user has typed.
//!
//! These events are not sampled, so the page sees every value of such a key. The oldest are dropped
//! first.

use std::collections::{BTreeMap, HashSet, VecDeque};

use kvsim_core::protocol::envelope::{Body, Envelope};
use kvsim_core::protocol::message::Request;
use kvsim_core::protocol::transaction;
use kvsim_core::types::{ByToken, Entry, Key, NodeId, Transaction, Value, escape};

use super::held::{HeldVersion, Place};
use super::tape::GroupId;
use super::{Recorder, operation_of, text};
use crate::api::recording::{AsText, KeyReplicas, RecordedEvent, ShortValue, TimedEvent};
use crate::cluster::push_bounded;
use crate::cluster::world::World;

#[derive(Debug, Default)]
pub(super) struct TypedKeys {
    /// The keys, the latest last.
    keys: VecDeque<Key>,
    /// The same keys. Every write of every node is looked up here.
    lookup: HashSet<Key, ByToken<0>>,
    pub(super) events: VecDeque<TimedEvent>,
    /// The last writes of `load` and of simulated clients to these keys. They are recorded at the
    /// end of the command.
    unrecorded: BTreeMap<(NodeId, Key), Entry>,
}

impl TypedKeys {
    /// Returns the sequence number from which the events are complete.
    pub fn complete_from(&self) -> u64 {
        self.start_of_last(MAX_EVENTS)
    }

    /// Returns the sequence number of the first of the last `count` events; 0 if there are fewer.
    fn start_of_last(&self, count: usize) -> u64 {
        match self.events.len().checked_sub(count) {
            Some(first) => self.events[first].sequence,
            None => 0,
        }
    }
}

/// A request that is about to be served, and may change what a node holds.
#[derive(Debug)]
pub(in crate::cluster) enum PendingWrite {
    /// A put that is newer than the node's version.
    Put { op: Option<u64>, key: Key, entry: Entry, cause: &'static str },
    /// The keys of a page that the recording has.
    Copy(Vec<(Key, Entry)>),
    /// Keys are removed, for this cause.
    Removal(&'static str),
}

impl Recorder {
    /// Follows a key from now on, and records what its replicas hold.
    pub fn follow(&mut self, world: &World, key: &Key, replicas: &[NodeId]) {
        let TypedKeys { keys, lookup, .. } = &mut self.typed;
        // A known key moves to the back, so the key that was typed longest ago is dropped first.
        keys.retain(|known| known != key);
        if let Some(dropped) = push_bounded(keys, key.clone(), MAX_KEYS) {
            lookup.remove(&dropped);
        }
        lookup.insert(key.clone());

        for &node in replicas {
            // An event that is dropped soon is recorded again.
            let recent = self.typed.start_of_last(MAX_EVENTS / 2);
            if let Some((Some(_), sequence)) = self.held.typed(node, key)
                && sequence < recent
                && world.hosts.store(node).is_some()
            {
                self.held.remove_typed(node, key);
            }
            self.record_key(world, node, key, None, "earlier");
        }
    }

    /// Follows the keys of a typed commit. If there are too many, written keys take priority.
    pub fn follow_commit(&mut self, world: &World, op: u64, transaction: &Transaction) {
        let mut all: Vec<_> = transaction.keys().into_iter().collect();
        all.sort_by_key(|key| (!transaction.writes.contains_key(key), key.bytes()));
        let omitted = all.len().saturating_sub(MAX_COMMIT_KEYS);
        all.truncate(MAX_COMMIT_KEYS);
        let keys = all.iter().map(|key| self.follow_on_ring(world, key)).collect();

        // The picture of the commit needs the `store` events of its keys, from this one on.
        let mut sequences = Vec::new();
        for key in &all {
            for (node, _) in world.hosts.processes() {
                if let Some((Some(_), sequence)) = self.held.typed(node, key) {
                    sequences.push(sequence);
                }
            }
        }
        let first_store = sequences.into_iter().min().unwrap_or(self.tape.sequence);

        self.tape.push(GroupId::Operation(op), world.now, || RecordedEvent::Commit {
            op,
            keys,
            omitted,
            first_store,
        });
    }

    /// Follows the record that `op` creates, if that is a typed commit.
    pub fn follow_record(&mut self, world: &World, op: u64, key: &Key) {
        if self.tape.is_typed(op) && !self.follows(key) {
            let record = self.follow_on_ring(world, key);
            self.tape
                .push(GroupId::Operation(op), world.now, || RecordedEvent::Record { op, record });
        }
    }

    fn follow_on_ring(&mut self, world: &World, key: &Key) -> KeyReplicas {
        let replicas = world.topology.replicas(key.token()).as_slice();
        self.follow(world, key, replicas);
        KeyReplicas { key: text(key), replicas: world.hosts.shared_labels(replicas) }
    }

    pub fn follows(&self, key: &Key) -> bool {
        self.typed.lookup.contains(key)
    }

    /// Returns true if a change of `key` must be recorded, or ends a version that is.
    fn has_key(&self, key: &Key) -> bool {
        self.follows(key) || self.held.contains(key)
    }

    pub fn before_request(&self, world: &World, envelope: &Envelope) -> Option<PendingWrite> {
        let Body::Request(request) = &envelope.body else { return None };
        let is_shown = |key| {
            let has_operation =
                operation_of(envelope).is_some_and(|op| self.tape.has_operation(op));
            has_operation || self.logs.commits_left > 0 || self.has_key(key)
        };
        Some(match request {
            Request::Put { key, entry, .. }
                if is_shown(key)
                    && world.hosts.version_at(envelope.to, key) < Some(entry.version) =>
            {
                let op = operation_of(envelope);
                let cause = envelope.name();
                PendingWrite::Put { op, key: key.clone(), entry: entry.clone(), cause }
            }
            Request::Absorb { entries, .. } => PendingWrite::Copy(
                entries.iter().filter(|(key, _)| self.has_key(key)).cloned().collect(),
            ),
            Request::Discard { .. } => PendingWrite::Removal("handed over"),
            Request::Drop { .. }
            | Request::Expire { .. }
            | Request::Fence { .. }
            | Request::RaiseFloor { .. } => PendingWrite::Removal("deleted"),
            _ => return None,
        })
    }

    pub fn after_request(&mut self, world: &World, node: NodeId, write: PendingWrite) {
        match write {
            PendingWrite::Removal(cause) => {
                self.record_keys(world, node, cause);
                self.record_all_replaced(world);
            }
            PendingWrite::Put { op: Some(op), key, entry, cause } if !self.tape.is_typed(op) => {
                if world.hosts.version_at(node, &key) == Some(entry.version) {
                    let event = || store_event(world, node, &key, Some(&entry), cause);
                    self.tape.push(GroupId::Operation(op), world.now, event);
                    if self.tape.has_operation(op) {
                        let version = Some(entry.version);
                        self.hold(&key, HeldVersion { node, version, place: Place::Operation(op) });
                    }
                    // That event may be dropped with its operation, so a followed key gets another
                    // one later.
                    if self.follows(&key) {
                        self.typed.unrecorded.insert((node, key.clone()), entry);
                    }
                }
                self.record_replaced(world, &key);
            }
            PendingWrite::Put { key, entry, cause, .. } => {
                self.record_key(world, node, &key, Some(entry), cause);
                self.record_replaced(world, &key);
            }
            PendingWrite::Copy(entries) => {
                for (key, entry) in entries {
                    self.record_key(world, node, &key, Some(entry), "copy");
                    self.record_replaced(world, &key);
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
        for key in self.typed.keys.clone() {
            let cause = if self.typed.unrecorded.contains_key(&(node, key.clone())) {
                "earlier"
            } else {
                cause
            };
            self.record_key(world, node, &key, None, cause);
        }
    }

    /// Records the version of a typed key that a running node holds, unless the recording has it.
    fn record_key(
        &mut self,
        world: &World,
        node: NodeId,
        key: &Key,
        arrived: Option<Entry>,
        cause: &'static str,
    ) {
        if !self.follows(key) {
            return;
        }
        let held = world.hosts.version_at(node, key);
        let recorded = self.held.typed(node, key);
        let cause = if recorded.and_then(|(version, _)| version) != held {
            cause
        } else if held.is_some()
            && recorded.is_some_and(|(_, sequence)| sequence < self.typed.complete_from())
        {
            // The version was recorded, but that event has been dropped since.
            "earlier"
        } else {
            return;
        };

        // The entry that has just arrived is preferred, since the store cannot be asked for one
        // that is only staged.
        let entry = match arrived {
            Some(entry) if Some(entry.version) == held => Some(Some(entry)),
            _ => world.hosts.entry_at(node, key),
        };
        let Some(entry) = entry else { return };

        let event =
            self.tape.timed(world.now, store_event(world, node, key, entry.as_ref(), cause));
        self.held.remove_typed(node, key);
        self.hold(key, HeldVersion { node, version: held, place: Place::Typed(event.sequence) });
        push_bounded(&mut self.typed.events, event, MAX_EVENTS);
    }

    fn hold(&mut self, key: &Key, held: HeldVersion) {
        let Recorder { typed, tape, .. } = self;
        self.held.prune(|key, place| match place {
            Place::Typed(sequence) => {
                sequence >= typed.complete_from() || typed.lookup.contains(key)
            }
            Place::Operation(op) => tape.has_operation(op),
        });
        self.held.insert(key, held);
    }

    pub fn record_all_replaced(&mut self, world: &World) {
        for key in self.held.keys() {
            self.record_replaced(world, &key);
        }
    }

    /// Ends the `store` events of a key whose version is gone. The event of a new version must be
    /// recorded first.
    fn record_replaced(&mut self, world: &World, key: &Key) {
        for HeldVersion { node, version, place } in self.held.take_replaced(world, key) {
            let event = || RecordedEvent::Replaced {
                node: world.hosts.shared_label(node),
                key: text(key),
                version: version.map(AsText),
            };
            match place {
                Place::Operation(op) => self.tape.push(GroupId::Operation(op), world.now, event),
                Place::Typed(_) => {
                    let event = self.tape.timed(world.now, event());
                    push_bounded(&mut self.typed.events, event, MAX_EVENTS);
                }
            }
        }
    }
}

fn store_event(
    world: &World,
    node: NodeId,
    key: &Key,
    entry: Option<&Entry>,
    cause: &'static str,
) -> RecordedEvent {
    let version = entry.map(|entry| AsText(entry.version));
    let value = entry.and_then(|entry| shown_value(key, entry)).as_ref().map(ShortValue::text);
    let intent = if let Some(entry) = entry
        && let Some(intent) = entry.intent()
    {
        let old = entry.value.as_ref().map(ShortValue::text);
        let new = intent.value.as_ref().map(ShortValue::text);
        Some(Box::new([old, new]))
    } else {
        None
    };
    let expires_us = entry.and_then(|entry| entry.expires);
    RecordedEvent::Store {
        node: world.hosts.shared_label(node),
        key: text(key),
        version,
        value,
        expires_us,
        intent,
        cause,
    }
}

/// Returns the value of an entry; with an intent, a text such as `100 → 90?`; of a record, the
/// transaction's state.
pub(super) fn shown_value(key: &Key, entry: &Entry) -> Option<Value> {
    if key.is_record() {
        let state = if transaction::is_committed(entry.value.as_deref()?) {
            "committed"
        } else {
            "pending"
        };
        return Some(state.as_bytes().into());
    }
    let Some(intent) = entry.intent() else { return entry.value.clone() };
    let shown =
        |value: &Option<Value>| value.as_deref().map_or("(nil)".to_owned(), escape::abbreviated);
    Some(format!("{} → {}?", shown(&entry.value), shown(&intent.value)).as_bytes().into())
}

const MAX_KEYS: usize = 64;
const MAX_COMMIT_KEYS: usize = 16;
const MAX_EVENTS: usize = 800;
