//! Read-only views of a store's cache and WAL, for display.

use super::compaction::is_in_force;
use super::*;
use crate::storage::cache::CacheStats;
use crate::storage::record::encoded_len;
use crate::storage::wal::{NewRecords, WalFollower, WalProgress};

impl Store {
    /// Returns the cache's counters and its size.
    pub fn cache_stats(&self) -> CacheStats {
        self.cache().stats()
    }

    /// Returns at most `limit` cached keys, the most recently used first.
    pub fn newest_cached(&self, limit: usize) -> Vec<Key> {
        self.cache().iter().take(limit).map(|(key, _)| key.clone()).collect()
    }

    /// Returns the least recently used key of the cache, which is evicted next.
    pub fn oldest_cached(&self) -> Option<Key> {
        self.cache().iter().next_back().map(|(key, _)| key.clone())
    }

    /// Returns the time at which the value of `key` expires, if it has a TTL.
    pub fn expiry(&self, key: &Key) -> Option<Time> {
        self.table.lock(key.token()).get(key)?.expires
    }

    /// Returns how far the WAL is appended, written and synced.
    pub fn wal_progress(&self) -> WalProgress {
        self.wal.progress()
    }

    /// Lets `follower` [read](WalFollower::read) this store's WAL from `disk`. Compaction must not
    /// run concurrently.
    pub fn follow_wal(
        &self,
        follower: &mut WalFollower,
        disk: &dyn Disk,
        last: usize,
    ) -> NewRecords {
        follower.read_open(disk, &self.wal, last)
    }

    /// Returns the unwritten records in order. A stopped WAL returns none, because it will never
    /// write them.
    pub fn staged_records(&self) -> Vec<Record> {
        let mut records = Vec::new();
        let _ = self.wal.scan_staged(&mut |_, record| records.push(record));
        records
    }
}

/// Finds the obsolete records of a WAL: those that a replay does not need, and that [compaction]
/// can drop.
///
/// Replays the records into a private table, so the WAL need not be open. Only later records make a
/// record obsolete, so a suffix of the WAL is enough, except for a tombstone that arrived below an
/// earlier floor. A discard of whole ranges is never reported, because that depends on which
/// segments are compacted.
#[derive(Debug)]
pub struct ObsoleteRecords {
    table: Table,
    control: ControlRecords,
    /// The floors, promises and discards, each with its index.
    range_records: Vec<(usize, RecordBody)>,
    /// The length of each record.
    lengths: Vec<u32>,
}

impl Default for ObsoleteRecords {
    fn default() -> ObsoleteRecords {
        let control = ControlRecords::default();
        ObsoleteRecords {
            table: Table::new(1),
            control,
            range_records: Vec::new(),
            lengths: Vec::new(),
        }
    }
}

impl ObsoleteRecords {
    /// Adds the next record of the WAL.
    pub fn push(&mut self, body: &RecordBody) {
        let index = self.lengths.len();
        let length = encoded_len(body) as u32;
        // Nothing reads this location, so its offset can be the record's index.
        let at = Location { segment: 0, offset: index as u32, length };
        replay(&self.table, &mut self.control, at, body);
        self.lengths.push(length);
        if control::has_range(body) {
            self.range_records.push((index, body.clone()));
        }
    }

    /// Returns one item per record, in order: its length in bytes if obsolete, otherwise `None`.
    pub fn finish(self) -> Vec<Option<u32>> {
        // Start with every record, and clear those that a replay needs.
        let mut obsolete: Vec<_> = self.lengths.into_iter().map(Some).collect();
        for shard in self.table.lock_each() {
            for (_, slot) in shard.current_within(TokenRange::ALL) {
                obsolete[slot.at.offset as usize] = None;
            }
        }
        for at in self.control.latest.locations.values() {
            obsolete[at.offset as usize] = None;
        }
        for (index, body) in &self.range_records {
            if control::is_full_discard(body) || is_in_force(&self.table, body) {
                obsolete[*index] = None;
            }
        }
        obsolete
    }
}
