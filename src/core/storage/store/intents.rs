//! Finds the intents and transaction records of unfinished
//! [transactions](crate::protocol::transaction).
//!
//! An *intent* is a transaction's pending write, which a key's entry holds beside the old value. A
//! transaction's *record* is a hidden key that decides whether its intents count.
//!
//! For a key with an intent, listings and counts describe the old value. An entry with an intent is
//! never purged, even if the old value is deleted or expired.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::types::TransactionId;

impl Store {
    /// Returns `true` if the store has an intent or a transaction record. O(shards).
    pub(crate) fn has_unfinished(&self) -> bool {
        self.has_updates() && self.table.lock_each().any(|shard| shard.unfinished > 0)
    }

    /// Returns the keys of the intents and records, with their versions. It walks only the shards
    /// that have any.
    pub fn unfinished(&self) -> BTreeSet<(Key, Version)> {
        let mut found = BTreeSet::new();
        for shard in self.table.lock_each().filter(|shard| shard.unfinished > 0) {
            let slots = shard.within(TokenRange::ALL).filter(|(key, slot)| slot.is_unfinished(key));
            found.extend(slots.map(|(key, slot)| (key.clone(), slot.version)));
        }
        found
    }

    /// Returns the transactions that `keys` belong to, each with those of the keys that hold its
    /// intents. The list is empty if `keys` has only the transaction's record.
    ///
    /// # Errors
    /// An intent cannot be read from the WAL.
    pub(crate) fn transactions_of<'a>(
        &self,
        keys: impl Iterator<Item = &'a Key>,
    ) -> Result<BTreeMap<TransactionId, Vec<Key>>, StorageError> {
        let mut transactions: BTreeMap<TransactionId, Vec<Key>> = BTreeMap::new();
        for key in keys {
            if let Some(transaction) = key.transaction() {
                transactions.entry(transaction).or_default();
            } else if let Some(intent) = self.newest(key)?.as_ref().and_then(Entry::intent) {
                transactions.entry(intent.transaction).or_default().push(key.clone());
            }
        }
        Ok(transactions)
    }
}
