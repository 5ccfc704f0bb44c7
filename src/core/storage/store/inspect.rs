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

    /// Returns `true` if any value has a TTL.
    pub fn any_expires(&self) -> bool {
        self.table.lock_each().any(|shard| shard.any_expires())
    }

    /// Returns how far the WAL is appended, written and synced.
    pub fn wal_progress(&self) -> WalProgress {
        self.wal.progress()
    }

    /// Lets `follower` [read](WalFollower::read) this store's WAL from `disk`, and decode the
    /// `last` few new records. Compaction must not run concurrently.
    pub fn follow_wal(
        &self,
        follower: &mut WalFollower,
        disk: &dyn Disk,
        last: usize,
    ) -> NewRecords {
        follower.read_open(disk, &self.wal, last)
    }

    /// Returns the records that are appended but not yet written to a file, in order. A WAL that
    /// has stopped after a failure returns none, because it will never write them.
    pub fn staged_records(&self) -> Vec<Record> {
        let mut records = Vec::new();
        let _ = self.wal.scan_staged(&mut |_, record| records.push(record));
        records
    }
}

/// Finds the obsolete records of a WAL: those that a replay does not need, and that [compaction]
/// can drop.
///
/// Call `push` with each record, then `finish`. The records are replayed into a private table, so
/// the WAL need not be open. A record normally becomes obsolete through a later record, so it is
/// enough to push the end of the WAL.
///
/// Two kinds of obsolete record go unreported:
/// - A tombstone below a [floor](crate::types::RangeFloor), if the floor's record was not pushed.
/// - A discard of whole ranges. Whether compaction can drop it depends on which segments are
///   compacted.
#[derive(Debug)]
pub struct ObsoleteRecords {
    table: Table,
    control: ControlRecords,
    /// The records that apply to token ranges (floors, promises and discards), each with its index.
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
        // No file is read at this location, so the offset holds the record's index for `finish`.
        let at = Location { segment: 0, offset: index as u32, length };
        replay(&self.table, &mut self.control, at, body);
        self.lengths.push(length);
        if control::has_range(body) {
            self.range_records.push((index, body.clone()));
        }
    }

    /// Returns one item per record, in order: its length in bytes if obsolete, otherwise `None`.
    pub fn finish(self) -> Vec<Option<u32>> {
        // Assume that every record is obsolete, then clear those that a replay needs: the current
        // entry of each key, the latest control record of each kind, and range records in force.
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
