//! The ballots of keys, and the entries that updates have written: see [`operation`](crate::protocol::operation).
//!
//! A ballot is a tombstone under a [hidden key](Key::ballot), and its version is the ballot. So it is logged, copied,
//! repaired and collected like any entry. When a floor has collected it, the promise of that floor refuses what it refused.
//!
//! An entry with a lineage is not cached, because the cache holds only values.

use super::*;

impl Store {
    /// Raises the ballot of `key` to `ballot`, and returns the key's entry. Sync the log before answering.
    ///
    /// # Errors
    /// As [`Store::put`] for a tombstone of that version.
    pub(crate) fn prepare(&self, epoch: Epoch, key: &Key, ballot: Version) -> StoreResult<Lookup<Option<Entry>>> {
        // The ballot comes first: a put that this read misses must find it.
        self.put(epoch, &key.ballot(), &Entry::new(None, ballot, None))?;
        let floor = self.version(epoch, key)?.floor;
        Ok(Lookup { found: self.newest(key)?, staged: None, floor })
    }

    /// Returns the highest ballot that was prepared or accepted for `key`, or [`Version::ZERO`]. Call it after the put or
    /// the read that it belongs to.
    ///
    /// The accepted one matters once a floor has collected the prepared one: a late put below it must not count.
    #[inline]
    pub fn key_ballot(&self, key: &Key) -> Version {
        if self.has_updates() { self.find_ballot(key) } else { Version::ZERO }
    }

    /// Returns `true` if the store has ever had a hidden key or a lineage.
    #[inline]
    pub(super) fn has_updates(&self) -> bool {
        self.has_updates.load(Ordering::Acquire)
    }

    #[cold]
    fn find_ballot(&self, key: &Key) -> Version {
        let shard = self.table.lock(key.token());
        if shard.updated == 0 {
            return Version::ZERO;
        }
        let hidden = key.ballot();
        let accepted = shard.current(key).filter(|slot| slot.has_lineage);
        shard.current(&hidden).into_iter().chain(accepted).map(|slot| slot.version).max().unwrap_or(Version::ZERO)
    }

    /// Deletes the values that were written up to `cleared_before`, and that an update has stored again above it.
    /// O(keys), if the store has seen an update.
    ///
    /// # Errors
    /// Any error stops the log. The caller is halfway to a new topology, and only a restart goes back to the old one.
    pub(crate) fn clear_rewritten(&self, cleared_before: Version) -> StoreResult<()> {
        if !self.has_updates() {
            return Ok(());
        }

        // The keys are collected first, because the calls below lock their shards.
        let mut keys = Vec::new();
        for shard in self.table.lock_each() {
            let updated = shard.current_within(TokenRange::ALL).filter(|(_, slot)| slot.has_lineage);
            keys.extend(updated.filter(|(_, slot)| slot.version > cleared_before).map(|(key, _)| key.clone()));
        }
        // The log must not depend on the order of a hash table.
        keys.sort_unstable();
        for key in keys {
            let held = self.newest(&key).map_err(|error| self.wal.fail(error))?;
            if let Some(entry) = held.and_then(|entry| entry.after_clear(cleared_before)) {
                // It reads the old entry again, to break the tie.
                match self.absorb(self.epoch(), &key, &entry) {
                    Err(StoreRefusal::Wal(error)) => return Err(self.wal.fail(error).into()),
                    absorbed => absorbed?,
                };
            }
        }
        Ok(())
    }
}

/// Returns `true` if an update or a transaction wrote the entry, and not a plain put.
pub(super) fn is_update(key: &Key, entry: &Entry) -> bool {
    key.is_hidden() || entry.lineage.is_some()
}
