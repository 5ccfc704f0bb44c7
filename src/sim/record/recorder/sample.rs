//! Keeps the [sample](KeySample) of keys that the web page draws as dots: the keys whose token ends
//! in at least `zeros` zero bits. When the sample gets too large, `zeros` grows, which halves it.
//! Changes are collected until `record` appends them to the recording as one `Keys` event.
//!
//! The sample is updated from client replies, because listing all keys after each command would
//! slow scripts down. A put that timed out counts as stored. The sample is rebuilt after a ring
//! change or `clear`, and corrected after a power loss.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

use kvsim_core::node::ClientOp;
use kvsim_core::storage::record::RecordBody;
use kvsim_core::storage::wal::WalFollower;
use kvsim_core::types::{Entry, Key, NodeId, Time, Version};

use super::state::RateLimit;
use super::tape::Tape;
use crate::api::OperationKind;
use crate::api::recording::{KeySample, RecordedEvent, SampleChange, content_id};
use crate::api::stats::OpStatus;
use crate::world::World;
use crate::world::clients::PendingClient;

#[derive(Debug, Default)]
pub(crate) struct KeySampler {
    pub sample: KeySample,
    /// The wrapping sum of the sample's tokens. It is hashed into the id of the `Keys` event, so
    /// that equal samples get the same id.
    token_sum: u64,
    /// The virtual times at which keys of the sample expire.
    expiries: BTreeMap<Key, Time>,
    /// No key expires before this time.
    next_expiry: Time,
    /// The changes that are not recorded yet.
    change: SampleChange,
    /// Limits how often they are recorded.
    limit: RateLimit,
    /// Set at a power loss, so that the next `record` drops the lost keys. They cannot be found at
    /// once, because the files are truncated only after the observers have seen the crash.
    pub(super) has_lost_power: bool,
}

/// One node's copy of a key. Copies are ordered by version first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct KeyCopy {
    version: Version,
    has_value: bool,
}

impl KeyCopy {
    fn new(entry: &Entry) -> KeyCopy {
        let has_value = entry.value.is_some() || entry.intent().is_some();
        KeyCopy { version: entry.version, has_value }
    }
}

impl KeySampler {
    pub fn sample(&self) -> &KeySample {
        &self.sample
    }

    /// Rebuilds the sample from `keys`.
    pub fn reset(&mut self, keys: &[Key]) {
        let sample = KeySample::new(keys);
        if sample != self.sample {
            self.sample = sample;
            self.note_all();
        }
    }

    /// Rebuilds the sample from the keys that the nodes store.
    pub fn reset_from(&mut self, world: &World) {
        // Listing all keys is slow, so first try the sixteenth whose token ends in four zero bits.
        // If even those are too many for the sample, no other key could be in it.
        const ZEROS: u32 = 4;
        let candidates =
            world.stored_keys_where(|key| key.token().0.trailing_zeros() >= ZEROS).keys;
        if KeySample::new(&candidates).zeros > ZEROS {
            self.reset(&candidates);
        } else {
            self.reset(&world.stored_keys().keys);
        }
    }

    /// Adds the keys that an operation has written, and removes those that it has deleted.
    pub fn on_answer(&mut self, world: &World, client: &PendingClient, status: OpStatus) {
        let key = &client.request.key;
        let kind = OperationKind::from_op(&client.request.op);
        match &client.request.op {
            _ if kind == OperationKind::Delete && status == OpStatus::Ok => self.remove(key),
            ClientOp::Change { change, .. } if change.keeps_ttl() && status != OpStatus::Failed => {
                // A key that has already expired starts again without a TTL.
                let expiry = self.expiries.get(key).copied();
                self.insert(key, expiry.filter(|expiry| *expiry > world.now));
            }
            ClientOp::Put { expires, .. } | ClientOp::Change { expires, .. }
                if kind == OperationKind::Put && status != OpStatus::Failed =>
            {
                // The expiry is on the coordinator's clock, which may differ from virtual time.
                let ttl = expires.map(|expires| expires.since(world.now_at(client.coordinator)));
                self.insert(key, ttl.map(|ttl| world.now + ttl));
            }
            ClientOp::Transaction(transaction) if status == OpStatus::Ok => {
                for (key, write) in &transaction.writes {
                    match write.value {
                        Some(_) => self.insert(key, write.expires(world.now)),
                        None => self.remove(key),
                    }
                }
            }
            _ => {}
        }
    }

    /// Drops the keys that a power loss has left without a value: no node has a copy, or the newest
    /// copy is a tombstone.
    #[cold]
    fn drop_lost_keys(&mut self, world: &World) {
        // The newest copy of each key that has been found so far.
        let mut copies: BTreeMap<Key, Option<KeyCopy>> =
            self.sample.keys.iter().map(|key| (key.clone(), None)).collect();

        // Read the logs of the nodes that are down.
        for host in world.hosts.values().filter(|host| host.process.is_none()) {
            WalFollower::default().read_each(
                &*world.dir.disk(),
                &world.dir.directory.wal_identity(&host.name),
                usize::MAX,
                &mut |record| {
                    if let RecordBody::Version { key, entry } = &record.body
                        && let Some(newest) = copies.get_mut(key)
                    {
                        *newest = (*newest).max(Some(KeyCopy::new(entry)));
                    }
                    true // keep reading
                },
            );
        }

        // Ask the running nodes.
        for (key, mut newest) in copies {
            for &node in world.hosts.ids() {
                let Some(version) = world.hosts.version_at(node, &key) else { continue };
                let copy = match world.hosts.entry_at(node, &key).flatten() {
                    Some(entry) => KeyCopy::new(&entry),
                    // An entry that is only staged cannot be read, so assume that it has a value.
                    None => KeyCopy { version, has_value: true },
                };
                newest = newest.max(Some(copy));
            }
            if !newest.is_some_and(|copy| copy.has_value) {
                self.remove(&key);
            }
        }
    }

    /// Adds the keys that reappeared because `node` lost their tombstones in a power loss.
    pub fn on_restart(&mut self, world: &World, node: NodeId) {
        let crashed = world.hosts.get(node).and_then(|host| host.crashed_log.as_ref());
        if !crashed.is_some_and(|crashed| crashed.is_power_loss) {
            return;
        }
        let KeySample { keys, zeros } = &self.sample;
        let stored = world.stored_keys_where(|key| key.token().0.trailing_zeros() >= *zeros).keys;
        let reappeared: Vec<Key> = stored.into_iter().filter(|key| !keys.contains(key)).collect();
        for key in reappeared {
            self.insert(&key, None);
        }
    }

    /// Drops lost and expired keys, and appends the changes to `tape` if the rate limit allows it.
    /// `is_forced` asks to bypass the limit, as at the end of a command.
    pub(super) fn record(&mut self, world: &World, tape: &mut Tape, is_forced: bool) {
        if mem::take(&mut self.has_lost_power) {
            self.drop_lost_keys(world);
        }

        let now = world.now;
        if now >= self.next_expiry {
            let expired: Vec<_> =
                self.expiries.extract_if(.., |_, expiry| *expiry <= now).collect();
            for (key, _) in expired {
                self.remove(&key);
            }
            self.next_expiry = self.expiries.values().copied().min().unwrap_or(Time::NEVER);
        }

        self.limit.run(now, is_forced, || {
            let zeros = self.sample.zeros;
            let change = Arc::new(SampleChange { zeros, ..mem::take(&mut self.change) });
            let id = content_id(&(self.token_sum, zeros));
            tape.add_permanent(now, [RecordedEvent::Keys { id, change }])
        });
    }

    /// Adds a key if it belongs to the sample, and replaces its expiry.
    fn insert(&mut self, key: &Key, expiry: Option<Time>) {
        let zeros = self.sample.zeros;
        let is_new = self.sample.offer(key);
        if self.sample.zeros != zeros {
            // The sample was full, and has been thinned out.
            self.note_all();
        } else if is_new {
            self.token_sum = self.token_sum.wrapping_add(key.token().0);
            self.note(key, true);
        }

        match expiry {
            Some(expiry) if self.sample.keys.contains(key) => {
                self.expiries.insert(key.clone(), expiry);
                self.next_expiry = self.next_expiry.min(expiry);
            }
            _ => {
                self.expiries.remove(key);
            }
        }
    }

    fn remove(&mut self, key: &Key) {
        if self.sample.keys.remove(key) {
            self.token_sum = self.token_sum.wrapping_sub(key.token().0);
            self.note(key, false);
        }
    }

    /// Adds a key to the changes that are not recorded yet.
    fn note(&mut self, key: &Key, is_present: bool) {
        self.change.keys.insert(key.clone(), is_present);
        self.limit.has_changed = true;
    }

    /// Replaces the changes that are not recorded yet with the whole sample.
    fn note_all(&mut self) {
        let keys = &self.sample.keys;
        self.token_sum = keys.iter().fold(0, |sum, key| sum.wrapping_add(key.token().0));
        self.change.is_reset = true;
        self.change.keys = keys.iter().map(|key| (key.clone(), true)).collect();
        self.limit.has_changed = true;
    }
}
