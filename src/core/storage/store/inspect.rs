//! Shows a store's cache and log to people. Nothing here changes them.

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

    /// Returns how far the log is appended, written and synced.
    pub fn wal_progress(&self) -> WalProgress {
        self.wal.progress()
    }

    /// Lets `follower` [read](WalFollower::read) the log from `disk`, which has its files. Nothing may be merged meanwhile.
    pub fn follow_wal(&self, follower: &mut WalFollower, disk: &dyn Disk, last: usize) -> NewRecords {
        follower.read_open(disk, &self.wal, last)
    }

    /// Returns the records that are not written yet, in order. A log that has failed has none: it never writes them.
    pub fn staged_records(&self) -> Vec<Record> {
        let mut records = Vec::new();
        let _ = self.wal.scan_staged(&mut |_, record| records.push(record));
        records
    }
}

/// Finds the obsolete records of a log: those that a replay does not need, and that a [merge] can drop.
///
/// It replays the records into a table of its own, so the log need not be open. Later records make a record obsolete,
/// so the end of a log can be judged without its beginning. The one exception is a tombstone that arrived below an
/// earlier floor. A discard of whole ranges never counts as obsolete: that depends on the segments that are merged.
#[derive(Debug)]
pub struct ObsoleteRecords {
    table: Table,
    control: ControlRecords,
    /// The floors, promises and discards, each with its index.
    of_ranges: Vec<(usize, RecordBody)>,
    /// The length of each record.
    lengths: Vec<u32>,
}

impl Default for ObsoleteRecords {
    fn default() -> ObsoleteRecords {
        let control = ControlRecords::default();
        ObsoleteRecords { table: Table::new(1), control, of_ranges: Vec::new(), lengths: Vec::new() }
    }
}

impl ObsoleteRecords {
    /// Adds the next record of the log.
    pub fn push(&mut self, body: &RecordBody) {
        let index = self.lengths.len();
        let length = encoded_len(body) as u32;
        // Nothing reads this location, so its offset can be the record's index.
        replay(&self.table, &mut self.control, Location { segment: 0, offset: index as u32, length }, body);
        self.lengths.push(length);
        if matches!(body, RecordBody::Discard { .. } | RecordBody::Floor { .. } | RecordBody::Promise { .. }) {
            self.of_ranges.push((index, body.clone()));
        }
    }

    /// Returns for each record, in order, its length in bytes if it is obsolete.
    pub fn finish(self) -> Vec<Option<u32>> {
        let mut obsolete = Vec::from_iter(self.lengths.into_iter().map(Some));
        for shard in self.table.lock_each() {
            for (_, slot) in shard.current_within(TokenRange::ALL) {
                obsolete[slot.at.offset as usize] = None;
            }
        }
        for at in self.control.latest.locations.values() {
            obsolete[at.offset as usize] = None;
        }
        for (index, body) in &self.of_ranges {
            if control::is_full_discard(body) || is_in_force(&self.table, body) {
                obsolete[*index] = None;
            }
        }
        obsolete
    }
}
