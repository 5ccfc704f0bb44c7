//! Records which version of a key each node holds, so that the web page can draw the replicas.
//!
//! A `store` event says that a node holds a version, and gives a cause, such as `copy` or
//! `restart`. The cause `earlier` means that the node got the version some time before the event.
//! The page shows the version until the node's next `store` event for the key, or until a
//! [`replaced`](super::held) event *ends* it.
//!
//! There are too many writes to record them all, so a `store` event goes to one of two places:
//!
//! - [`TypedKeys`] has the events of the *followed* keys. A key is followed once a *typed*
//!   operation uses it: one of the first few operations that a user's command starts.
//! - The [tape](super::tape) has the events of the *untyped* operations, such as those of `load` or
//!   simulated clients. It keeps only a sample of these operations.
//!
//! If untyped operations write a followed key, the last write on each node is also added to
//! [`TypedKeys`], at the end of the command.
//!
//! The recorder learns of a change in two calls: [`Recorder::before_request`] notes what a request
//! may change, and [`Recorder::after_request`] looks at what the node holds afterwards.

use std::collections::{BTreeMap, HashSet, VecDeque};

use kvsim_core::protocol::envelope::{Body, Envelope};
use kvsim_core::protocol::message::Request;
use kvsim_core::protocol::transaction;
use kvsim_core::types::{ByToken, Entry, Key, NodeId, Transaction, Value, Version, escape};

use super::held::{HeldVersion, Place};
use super::tape::GroupId;
use super::{Recorder, key_text, operation_of};
use crate::api::recording::{AsText, KeyReplicas, RecordedEvent, ShortValue, TimedEvent};
use crate::bounded::push_bounded;
use crate::world::World;

/// The followed keys and their events.
#[derive(Debug, Default)]
pub(crate) struct TypedKeys {
    /// At most [`MAX_KEYS`] keys, the most recently typed last.
    keys: VecDeque<Key>,
    /// The same keys. Every write of every node is looked up here.
    lookup: HashSet<Key, ByToken<0>>,
    /// The last [`MAX_EVENTS`] `store` and `replaced` events of followed keys.
    pub(super) events: VecDeque<TimedEvent>,
    /// The last untyped write to each followed key on each node, until the end of the command.
    unrecorded: BTreeMap<(NodeId, Key), Entry>,
}

impl TypedKeys {
    /// Returns the sequence number from which no event has been dropped.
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
pub(crate) enum PendingWrite {
    /// A put that is newer than the node's version. `op` is its client operation, if it has one.
    Put { op: Option<u64>, key: Key, entry: Entry, cause: &'static str },
    /// A page of streamed entries, reduced to the [tracked](Recorder::is_tracked) keys.
    Copy(Vec<(Key, Entry)>),
    /// A request that may remove any keys, with the cause to record.
    Removal(&'static str),
}

/// Whether [`TypedKeys::events`] shows what a node holds for a key.
enum StoreEvent {
    UpToDate,
    /// The version was recorded, but its event may have been dropped to make room.
    Dropped,
    /// The node's version has changed since the last event, or never had one.
    Missing,
}

impl Recorder {
    /// Follows a key from now on, and records what its replicas hold.
    pub fn follow(&mut self, world: &World, key: &Key, replicas: &[NodeId]) {
        let TypedKeys { keys, lookup, .. } = &mut self.typed_keys;
        // A known key moves to the back, so the key that was typed longest ago is dropped first.
        keys.retain(|known| known != key);
        if let Some(dropped) = push_bounded(keys, key.clone(), MAX_KEYS) {
            lookup.remove(&dropped);
        }
        lookup.insert(key.clone());

        for &node in replicas {
            // The node's version may have an old event, which will soon be dropped. If the node is
            // up, forget that event, so that `record_key` records the version again.
            let first_recent = self.typed_keys.start_of_last(MAX_EVENTS / 2);
            let is_old = self.last_store(node, key).is_some_and(|sequence| sequence < first_recent);
            if is_old && world.hosts.store(node).is_some() {
                self.held_versions.remove_typed(node, key);
            }
            self.record_key(world, node, key, None, "earlier");
        }
    }

    /// Follows the keys of a transaction that the user commits, and records the commit. If there
    /// are too many keys, the written ones take priority.
    pub fn follow_commit(&mut self, world: &World, op: u64, transaction: &Transaction) {
        let mut keys: Vec<_> = transaction.keys().into_iter().collect();
        keys.sort_by_key(|key| (!transaction.writes.contains_key(key), key.bytes()));
        let omitted = keys.len().saturating_sub(MAX_COMMIT_KEYS);
        keys.truncate(MAX_COMMIT_KEYS);
        let placements = keys.iter().map(|key| self.follow_on_ring(world, key)).collect();

        // Find the oldest `store` event that the page needs to draw the commit. Once that event is
        // dropped, the recording leaves out the commit too.
        let mut first_store = self.tape.sequence;
        for key in &keys {
            for (node, _) in world.hosts.processes() {
                if let Some(sequence) = self.last_store(node, key) {
                    first_store = first_store.min(sequence);
                }
            }
        }

        self.tape.add_to_group(GroupId::Operation(op), world.now, || RecordedEvent::Commit {
            op,
            keys: placements,
            omitted,
            first_store,
        });
    }

    /// If `op` is a typed commit, follows its *record*: the hidden `key` that says whether the
    /// transaction has committed.
    pub fn follow_record(&mut self, world: &World, op: u64, key: &Key) {
        if self.tape.is_typed(op) && !self.follows(key) {
            let record = self.follow_on_ring(world, key);
            self.tape.add_to_group(GroupId::Operation(op), world.now, || RecordedEvent::Record {
                op,
                record,
            });
        }
    }

    /// Follows a key on its current replicas, and returns them.
    fn follow_on_ring(&mut self, world: &World, key: &Key) -> KeyReplicas {
        let replicas = world.topology.replicas(key.token()).as_slice();
        self.follow(world, key, replicas);
        KeyReplicas { key: key_text(key), replicas: world.hosts.shared_names(replicas) }
    }

    pub fn follows(&self, key: &Key) -> bool {
        self.typed_keys.lookup.contains(key)
    }

    /// Returns true if `key` is followed, or has a `store` event that a change may have to end.
    fn is_tracked(&self, key: &Key) -> bool {
        self.follows(key) || self.held_versions.contains(key)
    }

    /// Returns the sequence number of the node's last `store` event for a followed key, if that
    /// event has a version and has not been ended.
    fn last_store(&self, node: NodeId, key: &Key) -> Option<u64> {
        match self.held_versions.typed(node, key)? {
            (Some(_version), sequence) => Some(sequence),
            (None, _) => None,
        }
    }

    /// Returns the change that a message may cause, if the recording needs it.
    pub fn before_request(&self, world: &World, envelope: &Envelope) -> Option<PendingWrite> {
        let Body::Request(request) = &envelope.body else { return None };
        Some(match request {
            Request::Put { key, entry, .. } => {
                let op = operation_of(envelope);
                let has_operation = op.is_some_and(|op| self.tape.has_operation(op));
                // While the allowance lasts, the figures are recorded after a write to any key.
                if !(has_operation || self.allowance.remains() || self.is_tracked(key)) {
                    return None;
                }
                let held_version = world.hosts.version_at(envelope.to, key);
                if held_version.is_some_and(|held| held >= entry.version) {
                    return None;
                }
                let cause = envelope.name();
                PendingWrite::Put { op, key: key.clone(), entry: entry.clone(), cause }
            }
            Request::Absorb { entries, .. } => PendingWrite::Copy(
                entries.iter().filter(|(key, _)| self.is_tracked(key)).cloned().collect(),
            ),
            Request::Discard { .. } => PendingWrite::Removal("handed over"),
            Request::Drop { .. }
            | Request::Expire { .. }
            | Request::Fence { .. }
            | Request::RaiseFloor { .. } => PendingWrite::Removal("deleted"),
            _ => return None,
        })
    }

    /// Records what a request has changed on `node`.
    pub fn after_request(&mut self, world: &World, node: NodeId, write: PendingWrite) {
        match write {
            PendingWrite::Removal(cause) => {
                self.record_keys(world, node, cause);
                self.record_all_replaced(world);
            }
            PendingWrite::Put { op: Some(op), key, entry, cause } if !self.tape.is_typed(op) => {
                self.record_untyped_put(world, node, op, &key, entry, cause);
                self.record_replaced(world, &key);
            }
            // The put belongs to a typed operation, or to none.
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

    /// Adds a `store` event to an operation that is not typed, if `node` has stored its entry.
    fn record_untyped_put(
        &mut self,
        world: &World,
        node: NodeId,
        op: u64,
        key: &Key,
        entry: Entry,
        cause: &'static str,
    ) {
        let version = Some(entry.version);
        if world.hosts.version_at(node, key) != version {
            return;
        }

        let event = || store_event(world, node, key, Some(&entry), cause);
        self.tape.add_to_group(GroupId::Operation(op), world.now, event);
        if self.tape.has_operation(op) {
            self.hold(key, HeldVersion { node, version, place: Place::Operation(op) });
        }

        // That event may be dropped with its operation, so a followed key gets another one later.
        if self.follows(key) {
            self.typed_keys.unrecorded.insert((node, key.clone()), entry);
        }
    }

    /// Records the last untyped write to each followed key on each node.
    pub fn record_untyped_writes(&mut self, world: &World) {
        while let Some(((node, key), entry)) = self.typed_keys.unrecorded.pop_first() {
            self.record_key(world, node, &key, Some(entry), "earlier");
        }
    }

    /// Records the versions of all followed keys on `node`.
    pub fn record_keys(&mut self, world: &World, node: NodeId, cause: &'static str) {
        for key in self.typed_keys.keys.clone() {
            // After an untyped write, the version may stem from that write, not from `cause`.
            let cause = if self.typed_keys.unrecorded.contains_key(&(node, key.clone())) {
                "earlier"
            } else {
                cause
            };
            self.record_key(world, node, &key, None, cause);
        }
    }

    /// Records the version of a followed key that a running node holds, unless the recording has
    /// it. `arrived` is the entry that a request has brought to the node, if any.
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

        let version = world.hosts.version_at(node, key);
        let cause = match self.find_store_event(node, key, version) {
            StoreEvent::UpToDate => return,
            StoreEvent::Dropped => "earlier",
            StoreEvent::Missing => cause,
        };

        // Prefer the entry that has arrived, because `entry_at` does not return an entry that the
        // node has yet to write to its WAL file.
        let entry = match arrived {
            Some(entry) if Some(entry.version) == version => Some(entry),
            _ => {
                let Some(stored_entry) = world.hosts.entry_at(node, key) else { return };
                stored_entry
            }
        };

        let event =
            self.tape.timed(world.now, store_event(world, node, key, entry.as_ref(), cause));
        self.held_versions.remove_typed(node, key);
        self.hold(key, HeldVersion { node, version, place: Place::Typed(event.sequence) });
        push_bounded(&mut self.typed_keys.events, event, MAX_EVENTS);
    }

    /// Looks for the event that says that `node` holds `version` of a followed key.
    fn find_store_event(&self, node: NodeId, key: &Key, version: Option<Version>) -> StoreEvent {
        let Some((recorded_version, sequence)) = self.held_versions.typed(node, key) else {
            // Without an event, the page shows that the node holds nothing.
            return if version.is_none() { StoreEvent::UpToDate } else { StoreEvent::Missing };
        };
        if recorded_version != version {
            StoreEvent::Missing
        } else if version.is_some() && sequence < self.typed_keys.complete_from() {
            StoreEvent::Dropped
        } else {
            StoreEvent::UpToDate
        }
    }

    /// Remembers a `store` event, so that it can be ended when its version is replaced.
    fn hold(&mut self, key: &Key, event: HeldVersion) {
        let Recorder { typed_keys, tape, .. } = self;
        // Keep only the events that are still in the recording, or whose key is still followed.
        self.held_versions.prune(|key, place| match place {
            Place::Typed(sequence) => {
                sequence >= typed_keys.complete_from() || typed_keys.lookup.contains(key)
            }
            Place::Operation(op) => tape.has_operation(op),
        });
        self.held_versions.insert(key, event);
    }

    /// Ends the `store` events of all versions that are gone.
    pub fn record_all_replaced(&mut self, world: &World) {
        for key in self.held_versions.keys() {
            self.record_replaced(world, &key);
        }
    }

    /// Ends the `store` events of a key whose version is gone. The event of a new version must be
    /// recorded first.
    fn record_replaced(&mut self, world: &World, key: &Key) {
        for HeldVersion { node, version, place } in self.held_versions.take_replaced(world, key) {
            let event = || RecordedEvent::Replaced {
                node: world.hosts.shared_name(node),
                key: key_text(key),
                version: version.map(AsText),
            };
            match place {
                Place::Operation(op) => {
                    self.tape.add_to_group(GroupId::Operation(op), world.now, event)
                }
                Place::Typed(_) => {
                    let event = self.tape.timed(world.now, event());
                    push_bounded(&mut self.typed_keys.events, event, MAX_EVENTS);
                }
            }
        }
    }
}

/// Returns the event that `node` holds `entry` for `key`, or nothing if `entry` is `None`.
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
        node: world.hosts.shared_name(node),
        key: key_text(key),
        version,
        value,
        expires_us,
        intent,
        cause,
    }
}

/// Returns the value to show for an entry. A transaction record shows `pending` or `committed`, and
/// a key with an intent shows its old and its tentative value: `100 → 90?`.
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
    let show = |value: &Option<Value>| match value {
        Some(value) => escape::abbreviated(value),
        None => "(nil)".to_owned(),
    };
    Some(format!("{} → {}?", show(&entry.value), show(&intent.value)).as_bytes().into())
}

const MAX_KEYS: usize = 64;
const MAX_COMMIT_KEYS: usize = 16;
const MAX_EVENTS: usize = 800;
