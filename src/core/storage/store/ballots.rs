//! Stores the Paxos ballot of each key. An *update* (an atomic read-modify-write) first prepares a
//! ballot, and then writes its entry with that ballot as the version: see
//! [`operation`](crate::protocol::operation). Unlike a plain put, that entry has a
//! [lineage](super#lineage).
//!
//! A ballot is stored as the version of a tombstone under a [hidden key](Key::ballot), so it is
//! logged, copied, repaired and purged like any entry. It is purged only once the
//! [floor](super#floors-and-promises) has reached it, and the floor then rejects lower versions.

use super::*;

impl Store {
    /// Raises the ballot of `key` to `ballot`, and returns the key's entry. Fsync the WAL before
    /// replying.
    ///
    /// # Errors
    /// As [`Store::put`] for a tombstone of that version.
    pub(crate) fn prepare(
        &self,
        epoch: Epoch,
        key: &Key,
        ballot: Version,
    ) -> StoreResult<Lookup<Option<Entry>>> {
        // Store the ballot first, so that any put that this read misses will see it.
        self.put(epoch, &key.ballot(), &Entry::new(None, ballot, None))?;
        self.get(epoch, key, CacheMode::Peek)
    }

    /// Returns the highest ballot that was prepared or accepted for `key`, or [`Version::ZERO`].
    /// A replica includes it in its reply to a put or a read. Call it after that put or read.
    ///
    /// The accepted ballot matters once the prepared one is purged: a late put with a lower version
    /// must still not count as a vote.
    #[inline]
    pub fn key_ballot(&self, key: &Key) -> Version {
        if self.has_updates() { self.find_ballot(key) } else { Version::ZERO }
    }

    /// Returns `true` if the store has seen an entry for which [`is_update`] holds.
    #[inline]
    pub(super) fn has_updates(&self) -> bool {
        self.has_updates.load(Ordering::Acquire)
    }

    #[cold]
    fn find_ballot(&self, key: &Key) -> Version {
        let shard = self.table.lock(key.token());
        // The shard holds no entry from an update.
        if shard.updated == 0 {
            return Version::ZERO;
        }

        let prepared = match shard.current(&key.ballot()) {
            Some(slot) => slot.version,
            None => Version::ZERO,
        };
        // An update stores its entry at the version of its ballot. A plain put has no ballot.
        let accepted = match shard.current(key) {
            Some(slot) if slot.has_lineage => slot.version,
            _ => Version::ZERO,
        };
        prepared.max(accepted)
    }

    /// Deletes the old values that a clear of all versions up to `cleared_before` would miss.
    /// O(keys) if the store has seen an update.
    ///
    /// An update that changes nothing still stores the old value again, with its ballot as the
    /// version. So a value written before the clear can have a version after it.
    ///
    /// # Errors
    /// A failed read or write stops the WAL, because the caller is partway through a topology
    /// change that only a restart can undo.
    pub(crate) fn clear_rewritten(&self, cleared_before: Version) -> StoreResult<()> {
        if !self.has_updates() {
            return Ok(());
        }

        // The keys are collected first, because the calls below lock their shards.
        let mut keys = Vec::new();
        for shard in self.table.lock_each() {
            for (key, slot) in shard.current_within(TokenRange::ALL) {
                if slot.has_lineage && slot.version > cleared_before {
                    keys.push(key.clone());
                }
            }
        }
        // The WAL must not depend on the order of a hash table.
        keys.sort_unstable();

        for key in keys {
            let entry = self.newest(&key).map_err(|error| self.wal.fail(error))?;
            let Some(tombstone) = entry.and_then(|entry| entry.after_clear(cleared_before)) else {
                continue;
            };
            // The tombstone has the entry's own version, so `absorb` rereads the entry to break the
            // tie. That read can fail too.
            match self.absorb(self.epoch(), &key, &tombstone) {
                Ok(_) => {}
                Err(StoreRefusal::Wal(error)) => return Err(self.wal.fail(error).into()),
                Err(refusal) => return Err(refusal),
            }
        }
        Ok(())
    }
}

/// Returns `true` if an update or a transaction wrote the entry, and not a plain put.
pub(super) fn is_update(key: &Key, entry: &Entry) -> bool {
    key.is_hidden() || entry.lineage.is_some()
}
