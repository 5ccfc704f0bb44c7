//! Multi-key transactions: the client's request, and the intent changes that carry it out.
//!
//! A transaction on several keys first places an [`Intent`], a pending write, on each key that it
//! writes. Its *record*, a hidden key, says whether it has committed. The intents are then resolved
//! accordingly.
//!
//! The protocol is in [`protocol::transaction`](crate::protocol::transaction).

use std::collections::{BTreeMap, BTreeSet};

use super::intent::{Intent, TransactionId};
use super::key::Key;
use super::limits::{LimitError, MAX_TRANSACTION_KEY_BYTES, MAX_TRANSACTION_KEYS};
use super::update::{Condition, KeyChange, Lineage, Unchanged};
use super::{Duration, Entry, Time, Value, Version};

/// Reads and writes of several keys that take effect atomically.
///
/// The `conditions` and `reads` are evaluated before the `writes`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Transaction {
    /// The conditions. If one does not hold, nothing is written.
    pub conditions: BTreeMap<Key, Condition>,
    /// The keys to read, in response order.
    pub reads: Vec<Key>,
    /// The writes.
    pub writes: BTreeMap<Key, KeyWrite>,
}

/// One write of a [`Transaction`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyWrite {
    /// The new value; `None` deletes the key.
    pub value: Option<Value>,
    /// When the value expires.
    pub expiry: Expiry,
}

/// The time at which a written value expires.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Expiry {
    /// It does not expire.
    Never,
    /// This long after the commit begins.
    After(Duration),
    /// At this time, by the coordinator's clock.
    At(Time),
}

/// A value that a transaction has read, with its version; `None` if the key has no value.
pub type Found = Option<(Value, Version)>;

impl KeyWrite {
    /// The write that deletes a key.
    pub const DELETE: KeyWrite = KeyWrite { value: None, expiry: Expiry::Never };

    /// Returns a write of `value`, with an optional TTL.
    pub fn put(value: Value, ttl: Option<Duration>) -> KeyWrite {
        KeyWrite { value: Some(value), expiry: ttl.map_or(Expiry::Never, Expiry::After) }
    }

    /// Returns the time at which the value expires, if it is written at `now`.
    pub fn expires(&self, now: Time) -> Option<Time> {
        let is_delete = self.value.is_none();
        if is_delete {
            return None;
        }
        match self.expiry {
            Expiry::Never => None,
            Expiry::After(ttl) => Some(now + ttl),
            Expiry::At(time) => Some(time),
        }
    }
}

impl Transaction {
    /// Returns the distinct keys of the transaction.
    pub fn keys(&self) -> BTreeSet<&Key> {
        self.conditions.keys().chain(&self.reads).chain(self.writes.keys()).collect()
    }

    /// Returns the key whose replicas should coordinate the transaction and store its record, or
    /// `None` if it is empty.
    pub fn first_key(&self) -> Option<&Key> {
        self.writes.keys().chain(self.conditions.keys()).chain(&self.reads).next()
    }

    /// Returns `true` if a write is conditional on its key's version. Versions are never reused, so
    /// at most one of several attempts can then apply.
    pub fn applies_at_most_once(&self) -> bool {
        self.writes
            .keys()
            .any(|key| matches!(self.conditions.get(key), Some(Condition::Version(_))))
    }

    /// Returns the transaction's timeout: one request `timeout`, plus one if it needs a transaction
    /// record, plus one per thousand keys.
    pub fn timeout(&self, timeout: Duration) -> Duration {
        let keys = self.conditions.len() + self.reads.len() + self.writes.len();
        let mut timeouts = 1 + keys as u64 / 1_000;
        // A multi-key transaction that writes takes eleven round trips; other requests take about
        // five at most.
        if self.needs_record() {
            timeouts += 1;
        }
        timeout * timeouts
    }

    /// Returns `true` if the transaction writes, and names more than one key.
    fn needs_record(&self) -> bool {
        let Some(written_key) = self.writes.keys().next() else { return false };
        let mut keys = self.conditions.keys().chain(&self.reads).chain(self.writes.keys());
        keys.any(|key| key != written_key)
    }

    /// Checks the transaction's size, and that no value exceeds `max_value` bytes.
    ///
    /// # Errors
    /// E131 if it names more than 100,000 keys, its written keys exceed 8 MiB in total, or a value
    /// is too large.
    pub fn check_limits(&self, max_value: usize) -> Result<(), LimitError> {
        // `reads` may repeat a key, so it can be longer than the set of distinct keys.
        let keys = self.keys().len().max(self.reads.len());
        Transaction::check_size(keys, self.writes.keys())?;

        let values = self.writes.values().filter_map(|write| write.value.as_ref());
        let longest = values.map(|value| value.len()).max().unwrap_or(0);
        if longest > max_value {
            return Err(LimitError::Value { len: longest, max: max_value });
        }
        Ok(())
    }

    /// Checks the size of a transaction that names `keys` keys, and writes the keys `written`.
    pub(crate) fn check_size<'a>(
        keys: usize,
        written: impl Iterator<Item = &'a Key>,
    ) -> Result<(), LimitError> {
        let bytes = written.map(|key| key.bytes().len()).sum();
        if keys > MAX_TRANSACTION_KEYS {
            Err(LimitError::Transaction { size: keys, max: MAX_TRANSACTION_KEYS, unit: "keys" })
        } else if bytes > MAX_TRANSACTION_KEY_BYTES {
            Err(LimitError::Transaction {
                size: bytes,
                max: MAX_TRANSACTION_KEY_BYTES,
                unit: "bytes of keys",
            })
        } else {
            Ok(())
        }
    }
}

/// A transaction that a client builds step by step. Reads become conditions, and writes are
/// buffered until commit.
#[derive(Clone, Debug, Default)]
pub struct TransactionDraft {
    transaction: Transaction,
    /// The entry that each read has found.
    seen: BTreeMap<Key, Entry>,
}

impl TransactionDraft {
    /// Returns `true` if the draft has read or written `key`.
    pub fn knows(&self, key: &Key) -> bool {
        self.transaction.writes.contains_key(key) || self.seen.contains_key(key)
    }

    /// Returns the value and expiry of a [known](TransactionDraft::knows) key: the buffered write,
    /// or else what was read. A key without a value is returned as [`KeyWrite::DELETE`].
    pub fn get(&self, key: &Key) -> KeyWrite {
        if let Some(write) = self.transaction.writes.get(key) {
            return write.clone();
        }
        let Some(entry) = self.seen.get(key) else { return KeyWrite::DELETE };
        KeyWrite {
            value: entry.value.clone(),
            expiry: entry.expires.map_or(Expiry::Never, Expiry::At),
        }
    }

    /// Returns the write that results from applying `change` to a [known](TransactionDraft::knows)
    /// key. A new value expires after `ttl`, unless the change keeps the old TTL.
    pub fn changed(
        &self,
        key: &Key,
        change: &KeyChange,
        ttl: Option<Duration>,
    ) -> Result<KeyWrite, Unchanged> {
        let old = self.get(key);
        // A value that the transaction has written has no version yet.
        let version = match self.seen.get(key) {
            Some(entry) if !self.transaction.writes.contains_key(key) => entry.version,
            _ => Version::ZERO,
        };
        let entry = Entry::new(old.value.clone(), version, None);

        // `entry` never expires, so the time does not matter. The new expiry is chosen below.
        let (value, _) = change.apply(Some(&entry), Time(0), None)?;
        if change.keeps_ttl() && old.value.is_some() {
            return Ok(KeyWrite { value, expiry: old.expiry });
        }
        match value {
            Some(value) => Ok(KeyWrite::put(value, ttl)),
            None => Ok(KeyWrite::DELETE),
        }
    }

    /// Records the result of a read and its expiry time. The commit fails if the key changes in the
    /// meantime.
    pub fn observe(&mut self, key: Key, found: Found, expires: Option<Time>) {
        let (condition, entry) = match found {
            Some((value, version)) => {
                (Condition::Version(version), Entry::new(Some(value), version, expires))
            }
            None => (Condition::Absent, Entry::new(None, Version::ZERO, None)),
        };
        self.transaction.conditions.insert(key.clone(), condition);
        self.seen.insert(key, entry);
    }

    /// Buffers a write, replacing any earlier write to the key.
    pub fn write(&mut self, key: Key, write: KeyWrite) {
        self.transaction.writes.insert(key, write);
    }

    /// Returns the transaction to commit.
    pub fn into_transaction(self) -> Transaction {
        self.transaction
    }
}

/// An idempotent change to an entry's intent.
#[derive(Clone, Debug)]
pub enum IntentChange {
    /// Adds an intent, unless the entry has one.
    Place(Intent),
    /// Commits or removes the entry's intent, if it belongs to this transaction.
    Resolve { transaction: TransactionId, is_committed: bool },
}

impl IntentChange {
    /// Returns the entry that follows `old` at `version`, or `None` if nothing changes.
    ///
    /// Only a commit counts as a write in the key's [`Lineage`]. Placing or removing an intent
    /// keeps the entry's [id](Entry::id), which is the version that conditions compare with.
    pub(crate) fn apply(&self, old: &Entry, version: Version) -> Option<Entry> {
        let lineage = old.lineage.clone().unwrap_or_else(|| Lineage::new(old.version));
        let new_intent = match self {
            IntentChange::Place(_) if old.intent().is_some() => return None,
            IntentChange::Place(intent) => Some(intent.clone()),
            IntentChange::Resolve { transaction, is_committed } => {
                let intent = old.intent()?;
                if intent.transaction != *transaction {
                    return None;
                }
                // A commit turns the intent into the key's value. An abort only removes it.
                if *is_committed {
                    return Some(Entry {
                        value: intent.value.clone(),
                        version,
                        expires: intent.expires,
                        lineage: Some(lineage.followed_by(version)),
                    });
                }
                None
            }
        };
        Some(Entry { version, lineage: Some(lineage.with_intent(new_intent)), ..old.clone() })
    }
}

#[cfg(test)]
mod tests;
