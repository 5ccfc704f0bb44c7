//! Transactions over several keys: what a client asks for, and what a transaction leaves in an entry until it is decided.
//!
//! The protocol is in [`protocol::transaction`](crate::protocol::transaction).

use std::collections::{BTreeMap, BTreeSet};

use super::intent::{Intent, TransactionId};
use super::key::Key;
use super::limits::{LimitError, MAX_TRANSACTION_KEY_BYTES, MAX_TRANSACTION_KEYS};
use super::update::{Condition, KeyChange, Lineage, Unchanged};
use super::{Duration, Entry, Time, Value, Version};

/// Reads and writes of several keys that take effect at one moment, or not at all.
///
/// The `conditions` are checked and the `reads` are made before the `writes`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Transaction {
    /// The conditions. If one does not hold, nothing is written.
    pub conditions: BTreeMap<Key, Condition>,
    /// The keys whose values the client wants, in the order of the answer.
    pub reads: Vec<Key>,
    /// The writes.
    pub writes: BTreeMap<Key, KeyWrite>,
}

/// One write of a [`Transaction`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyWrite {
    /// The new value; `None` deletes the key.
    pub value: Option<Value>,
    /// The end of the value's life.
    pub expiry: Expiry,
}

/// The time at which a written value expires.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Expiry {
    /// It does not expire.
    Never,
    /// This long after the commit begins.
    After(Duration),
    /// At this time of the coordinator's clock.
    At(Time),
}

/// A value that a transaction has read, with its version; `None` if the key has no value.
pub type Found = Option<(Value, Version)>;

impl KeyWrite {
    /// The write that deletes a key.
    pub const DELETE: KeyWrite = KeyWrite { value: None, expiry: Expiry::Never };

    /// Returns the write of a value that expires after `ttl`, if there is one.
    pub fn put(value: Value, ttl: Option<Duration>) -> KeyWrite {
        KeyWrite { value: Some(value), expiry: ttl.map_or(Expiry::Never, Expiry::After) }
    }

    /// Returns the time at which the value expires, if it is written at `now`.
    pub fn expires(&self, now: Time) -> Option<Time> {
        match self.expiry {
            _ if self.value.is_none() => None,
            Expiry::Never => None,
            Expiry::After(ttl) => Some(now.plus(ttl)),
            Expiry::At(time) => Some(time),
        }
    }
}

impl Transaction {
    /// Returns each key that it names, once.
    pub fn keys(&self) -> BTreeSet<&Key> {
        self.conditions.keys().chain(&self.reads).chain(self.writes.keys()).collect()
    }

    /// Returns the key whose replicas should coordinate it: they also store its record. `None` if it names no key.
    pub fn first_key(&self) -> Option<&Key> {
        self.writes.keys().chain(self.conditions.keys()).chain(&self.reads).next()
    }

    /// Returns `true` if it writes a key on the condition of a version. Versions never come back, so then at most one of
    /// several attempts applies.
    pub fn applies_at_most_once(&self) -> bool {
        self.writes.keys().any(|key| matches!(self.conditions.get(key), Some(Condition::Version(_))))
    }

    /// Returns the time that it may take: the `timeout` of a request, as much again if it needs a record, and as much again
    /// for every thousand keys.
    pub fn timeout(&self, timeout: Duration) -> Duration {
        let keys = self.conditions.len() + self.reads.len() + self.writes.len();
        // A write and any other key take eleven round trips, and every other request about five at most.
        let mut named = self.conditions.keys().chain(&self.reads).chain(self.writes.keys());
        let needs_record = self.writes.keys().next().is_some_and(|written| named.any(|key| key != written));
        timeout.times(1 + u64::from(needs_record) + keys as u64 / 1_000)
    }

    /// Checks its size, and that no value has more than `max_value` bytes.
    ///
    /// # Errors
    /// E131 if it names more than 100,000 keys, its written keys have more than 8 MiB, or a value is too large.
    pub fn check_limits(&self, max_value: usize) -> Result<(), LimitError> {
        Transaction::check_size(self.keys().len().max(self.reads.len()), self.writes.keys())?;
        let len = self.writes.values().flat_map(|write| &write.value).map(|value| value.len()).max().unwrap_or(0);
        if len > max_value { Err(LimitError::Value { len, max: max_value }) } else { Ok(()) }
    }

    /// Checks the size of a transaction that names `keys` keys, and writes the keys `written`.
    pub(crate) fn check_size<'a>(keys: usize, written: impl Iterator<Item = &'a Key>) -> Result<(), LimitError> {
        let bytes = written.map(|key| key.bytes().len()).sum();
        if keys > MAX_TRANSACTION_KEYS {
            Err(LimitError::Transaction { size: keys, max: MAX_TRANSACTION_KEYS, unit: "keys" })
        } else if bytes > MAX_TRANSACTION_KEY_BYTES {
            Err(LimitError::Transaction { size: bytes, max: MAX_TRANSACTION_KEY_BYTES, unit: "bytes of keys" })
        } else {
            Ok(())
        }
    }
}

/// A transaction that a client builds step by step. Each read becomes a condition, and each write waits for the commit.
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

    /// Returns the value of a key that it [knows](TransactionDraft::knows): its own write, or else what it has read.
    pub fn get(&self, key: &Key) -> KeyWrite {
        let of_entry = |entry: &Entry| KeyWrite {
            value: entry.value.clone(),
            expiry: entry.expires.map_or(Expiry::Never, Expiry::At),
        };
        let written = self.transaction.writes.get(key).cloned();
        written.or_else(|| self.seen.get(key).map(of_entry)).unwrap_or(KeyWrite::DELETE)
    }

    /// Returns the write that `change` makes of a key that it [knows](TransactionDraft::knows). A new value expires after
    /// `ttl`, but an increment keeps the expiry of the old one.
    pub fn changed(&self, key: &Key, change: &KeyChange, ttl: Option<Duration>) -> Result<KeyWrite, Unchanged> {
        let old = self.get(key);
        // A value that the transaction has written has no version yet.
        let seen = self.seen.get(key).filter(|_| !self.transaction.writes.contains_key(key));
        let entry = Entry::new(old.value.clone(), seen.map_or(Version::ZERO, |entry| entry.version), None);
        let (value, _) = change.apply(Some(&entry), Time(0), None)?;
        Ok(match (change, value) {
            (KeyChange::Increment(_), value) if old.value.is_some() => KeyWrite { value, ..old },
            (_, value) => value.map_or(KeyWrite::DELETE, |value| KeyWrite::put(value, ttl)),
        })
    }

    /// Notes what a read has found, and when that value `expires`. The commit fails if the key has changed by then.
    pub fn observe(&mut self, key: Key, found: Found, expires: Option<Time>) {
        let (condition, entry) = match found {
            Some((value, version)) => (Condition::Version(version), Entry::new(Some(value), version, expires)),
            None => (Condition::Absent, Entry::new(None, Version::ZERO, None)),
        };
        self.transaction.conditions.insert(key.clone(), condition);
        self.seen.insert(key, entry);
    }

    /// Adds a write, in place of an earlier one of the key.
    pub fn write(&mut self, key: Key, write: KeyWrite) {
        self.transaction.writes.insert(key, write);
    }

    /// Returns the transaction to commit.
    pub fn into_transaction(self) -> Transaction {
        self.transaction
    }
}

/// A change of the intent in an entry. Applying it twice does no harm.
#[derive(Clone, Debug)]
pub enum IntentChange {
    /// Adds an intent, unless the entry has one.
    Place(Intent),
    /// If the entry has an intent of this transaction, makes it the value or removes it.
    Resolve { transaction: TransactionId, is_committed: bool },
}

impl IntentChange {
    /// Returns the entry that follows `old` at `version`, or `None` if nothing changes. Only a new value gets a new id.
    pub(crate) fn apply(&self, old: &Entry, version: Version) -> Option<Entry> {
        let lineage = old.lineage.clone().unwrap_or_else(|| Lineage::of(old.version));
        let with_intent = |intent| Entry { version, lineage: Some(lineage.with_intent(intent)), ..old.clone() };
        match (self, old.intent()) {
            (IntentChange::Place(intent), None) => Some(with_intent(Some(intent.clone()))),
            (&IntentChange::Resolve { transaction, is_committed }, Some(own)) if own.transaction == transaction => {
                if !is_committed {
                    return Some(with_intent(None));
                }
                let lineage = Some(lineage.followed_by(version));
                Some(Entry { value: own.value.clone(), version, expires: own.expires, lineage })
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests;
