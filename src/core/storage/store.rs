//! The storage engine of one node: a [`Wal`] on disk, and a table and a [`Cache`] in memory.
//!
//! The table maps each key to a *slot*: the version and the WAL location of its newest entry. All
//! keys must fit in memory, but values need not.
//!
//! - [`Store::put`] appends a record and updates the table, unless the store has that entry or a
//!   newer one. A delete puts a tombstone. The record is only *staged* in the WAL's buffer, so the
//!   caller must [commit](Store::commit) it before replying.
//! - [`Store::get`] looks up the key in the table, and takes the value from the cache or from one
//!   WAL read.
//! - [`Store::open`] runs on every restart. It replays the whole WAL to rebuild the table, and
//!   recovers the node's topology, clock and votes from *control records*. The cache starts empty.
//! - [`Store::maintain`] runs the periodic fsync, and [`compaction`], which reclaims the space of
//!   obsolete records.
//!
//! # Floors and promises
//! Purging a tombstone is safe only if the deleted value cannot come back. Each token range has two
//! watermark versions for this:
//!
//! - The *promise*: the store rejects puts and hints at or below it. Repair raises it before
//!   comparing the replicas, so that no delayed write can arrive afterwards.
//! - The *floor*: a missing key counts as deleted up to this version. Repair raises it once every
//!   replica has the range's tombstones. Tombstones and expired values at or below the floor are
//!   *droppable*: reads ignore them, and compaction purges them.
//!
//! Discarding a range resets both. Clearing the data sets a permanent floor.
//!
//! # Lineage
//! An entry written by an update (a conditional write, increment or transaction) carries a
//! *lineage*: the versions of the key's last few writes. A coordinator that retries uses it to tell
//! whether its write already took effect.
//!
//! # Failures
//! A failed commit leaves the table ahead of the disk, so the WAL stops acknowledging writes until
//! a restart. Corruption found by a read or by compaction also stops the WAL. Intact records remain
//! readable.

use serde::{Deserialize, Serialize};

use super::cache::{Cache, CacheLimit, CachedValue};
use super::disk::Disk;
use super::record::{HEADER_BYTES, LostData, Record, RecordBody};
use super::table::{Shard, ShardGuard, Slot, Table};
use super::wal::{
    Location, SegmentInfo, SyncPolicy, Wal, WalIdentity, WalOptions, WalPosition, WalRecovery,
};
use super::{StorageError, lock, try_lock};
use crate::types::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use crate::types::sync::{Arc, Mutex, MutexGuard};
use crate::types::{
    CacheMode, Entry, Epoch, Key, Limits, RangeDigest, RangeFloor, Time, TokenRange, Value, Version,
};
use compaction::CompactionState;
use control::{ControlRecords, LatestRecords};
pub use inspect::ObsoleteRecords;
use read_ahead::ReadAhead;

mod ballots;
mod compaction;
mod control;
mod inspect;
mod intents;
mod ranges;
mod read_ahead;
mod runs;
mod verify;

#[cfg(test)]
mod tests;

/// The thread-safe storage of one node.
///
/// The table is sharded by token. Methods lock one shard at a time unless noted. The lock order is
/// `read_ahead` or `compacting`, `control`, shards ascending, then the cache or the WAL.
///
/// # Invariants
/// Codes such as WAL-3 name an [`Invariant`](crate::types::Invariant).
///
/// - The epoch only increases, and only after its topology is logged. A put applies only at the
///   store's epoch.
/// - A change updates the WAL, the cache and the table under one shard lock. So a replay rebuilds
///   the same table (WAL-3), and the cache never holds a stale value (CACHE-1).
/// - An entry is replaced only by one that supersedes it. A droppable entry counts as missing.
/// - A put or get whose record is still staged returns the position to commit.
/// - Every client read counts as one hit or one miss (STAT-1).
#[derive(Debug)]
pub struct Store {
    wal: Wal,
    table: Table,
    cache: Mutex<Cache>,
    /// Changes only while all shards are locked, so holding any one shard lock keeps it stable.
    epoch: AtomicU64,
    /// Set once the store has seen an entry that an update or a transaction wrote. Until then no
    /// key has a [Paxos ballot](ballots), so requests skip that lookup.
    has_updates: AtomicBool,
    control: Mutex<ControlRecords>,
    compacting: Mutex<CompactionState>,
    read_ahead: Mutex<ReadAhead>,
    /// The number of records copied per compaction step.
    compaction_records: usize,
}

impl Store {
    /// Opens or creates a store, and rebuilds its table by replaying the whole WAL.
    ///
    /// # Errors
    /// The WAL is corrupt, foreign or unreadable: see [`Wal::open`].
    pub fn open(
        disk: Arc<dyn Disk>,
        identity: WalIdentity,
        options: StoreOptions,
    ) -> Result<(Store, RecoveredState), StorageError> {
        let table = Table::new(options.shards);
        let compacting = CompactionState::new(options.wal.segment_bytes);
        let mut control = ControlRecords::default();
        let mut state = RecoveredState::default();
        let mut epoch = Epoch(0);
        let mut has_updates = false;

        let (wal, report) = Wal::open(disk, identity, options.wal, &mut |at, record| {
            let version = replay(&table, &mut control, at, &record.body);
            state.newest = state.newest.max(version);

            // Collect the state that the node needs besides the table.
            match record.body {
                RecordBody::Version { key, entry } => {
                    state.writes += u64::from(!key.is_hidden());
                    has_updates |= ballots::is_update(&key, &entry);
                    state.time = state.time.max(entry.version.time);
                }
                RecordBody::Clock { time } => state.time = state.time.max(time),
                RecordBody::Topology { encoded } => {
                    // Take the epoch only from a topology. Adopting one first logs its discards in
                    // the new epoch, and a crash may come between those and the topology.
                    epoch = record.epoch;
                    state.topology = Some(encoded);
                }
                // A discard of all tokens up to a given version is a clear.
                RecordBody::Discard { ranges, upto }
                    if ranges == [TokenRange::ALL] && upto < Version::MAX =>
                {
                    state.cleared_before = Some(upto);
                }
                RecordBody::Ballot { encoded } => state.ballot = Some(encoded),
                _ => {}
            }
        })?;

        let LatestRecords { time: clock, lost, incarnation, .. } = control.latest;
        let recovering = lost != LostData::Nothing;
        let store = Store {
            wal,
            table,
            cache: Mutex::new(Cache::new(options.cache)),
            epoch: AtomicU64::new(epoch.0),
            has_updates: AtomicBool::new(has_updates),
            control: Mutex::new(control),
            compacting: Mutex::new(compacting),
            read_ahead: Mutex::default(),
            compaction_records: Limits::DEFAULT.compaction_records,
        };
        Ok((store, RecoveredState { wal: report, clock, recovering, incarnation, ..state }))
    }

    /// Returns the epoch that requests must carry.
    pub fn epoch(&self) -> Epoch {
        Epoch(self.epoch.load(Ordering::Acquire))
    }

    /// Applies a client's write or a hint, unless the store has that entry or a newer one.
    ///
    /// Does no I/O, unless the versions are equal and the old value is needed to break the tie.
    ///
    /// # Errors
    /// The epoch is wrong, the entry is at or below the floor or the promise, or the WAL has
    /// failed.
    pub fn put(&self, epoch: Epoch, key: &Key, entry: &Entry) -> StoreResult<PutResult> {
        let bound = |shard: &Shard, _| shard.bound(key.token());
        self.apply(epoch, key, entry, bound)
    }

    /// Applies an entry for [`Store::put`] or [`Store::absorb`]. The two differ only in the
    /// versions that they reject: `bound(shard, is_key_present)` returns the highest of those.
    #[inline]
    fn apply(
        &self,
        epoch: Epoch,
        key: &Key,
        entry: &Entry,
        bound: impl Fn(&Shard, bool) -> Version,
    ) -> StoreResult<PutResult> {
        let mut shard = self.shard_in(epoch, key)?;
        let old = shard.get(key);

        // A droppable entry counts as missing, because other replicas may have dropped it already.
        let current = old.filter(|slot| !shard.is_droppable(key, slot));
        if let Some(slot) = current
            && !self.supersedes(key, entry, slot)?
        {
            return Ok(PutResult::Superseded { held: slot.version, staged: self.staged(slot.at) });
        }

        let bound = bound(&shard, current.is_some());
        if entry.version <= bound {
            return Err(StoreRefusal::BelowFloor(bound));
        }

        if ballots::is_update(key, entry) {
            self.has_updates.store(true, Ordering::Release);
        }

        // Append first, so that a failure leaves the cache and the table unchanged.
        let record = RecordBody::Version { key: key.clone(), entry: entry.clone() };
        let at = self.wal.append(epoch, &record)?;
        if old.is_some() {
            self.update_cache(key, entry);
        }
        shard.insert(key, Slot::new(entry, at));
        Ok(PutResult::Applied { position: at.into(), known: current.is_some() })
    }

    /// Returns the newest entry of `key`. Its value comes from the cache, or from one read of the
    /// WAL.
    ///
    /// [`CacheMode::Fill`] counts a hit or a miss. A missing or deleted key is a miss.
    pub fn get(
        &self,
        epoch: Epoch,
        key: &Key,
        mode: CacheMode,
    ) -> StoreResult<Lookup<Option<Entry>>> {
        let mut shard = self.shard_in(epoch, key)?;
        let Lookup { found: slot, staged, floor } = self.lookup(&shard, key, |slot| slot);
        let found = match mode {
            CacheMode::Fill => {
                shard.reads += 1;
                self.read_through_cache(key, slot)?
            }
            CacheMode::Peek => match slot {
                Some(slot) => Some(self.cached_or_logged(key, slot)?),
                None => None,
            },
        };
        Ok(Lookup { found, staged, floor })
    }

    /// Commits the WAL up to `position`: see [`Wal::commit`].
    pub fn commit(&self, position: WalPosition) -> Result<(), StorageError> {
        self.wal.commit(position)
    }

    /// Like [`Store::commit`], but returns `None` instead of waiting for another writer.
    pub(crate) fn try_commit(&self, position: WalPosition) -> Option<Result<(), StorageError>> {
        self.wal.try_commit(position)
    }

    /// Returns true if [`Store::commit`] would wait for an fsync.
    #[inline]
    pub(crate) fn awaits_fsync(&self, position: WalPosition) -> bool {
        self.wal.awaits_fsync(position)
    }

    /// Like [`Store::put`], for an entry from another replica. Ignores the promise, because a
    /// repair copies old entries after it has raised the promise. Checks the floor only if the key
    /// is missing, because only then may its tombstone have been purged.
    pub fn absorb(&self, epoch: Epoch, key: &Key, entry: &Entry) -> StoreResult<PutResult> {
        let lost = self.control().latest.lost;
        let bound = |shard: &Shard, is_present| {
            if is_present { Version::ZERO } else { deleted_upto(shard, key, lost) }
        };
        self.apply(epoch, key, entry, bound)
    }

    /// Fails if `version` is at or below the floor or the promise for `key`, whatever entry the
    /// store has.
    pub(crate) fn check_promise(
        &self,
        epoch: Epoch,
        key: &Key,
        version: Version,
    ) -> StoreResult<()> {
        let shard = self.shard_in(epoch, key)?;
        let bound = shard.bound(key.token());
        if version > bound {
            return Ok(());
        }

        // The coordinator may retry just above the returned version, so it must also cover the
        // stored entry.
        let stored_version = shard.current(key).map_or(Version::ZERO, |slot| slot.version);
        Err(StoreRefusal::BelowFloor(bound.max(stored_version)))
    }

    /// Returns the newest version of `key`, without I/O.
    pub fn version(&self, epoch: Epoch, key: &Key) -> StoreResult<Lookup<Option<Version>>> {
        let shard = self.shard_in(epoch, key)?;
        Ok(self.lookup(&shard, key, |slot| slot.map(|slot| slot.version)))
    }

    /// Returns the floor at the token of `key`, whether or not the store has that key.
    pub fn floor(&self, key: &Key) -> Version {
        self.table.lock(key.token()).floor(key.token())
    }

    /// Returns `true` if [`Store::absorb`] would take this version of `key`.
    pub(crate) fn lacks(
        &self,
        epoch: Epoch,
        key: &Key,
        version: Version,
    ) -> StoreResult<Lookup<bool>> {
        let lost = self.control().latest.lost;
        let shard = self.shard_in(epoch, key)?;
        let is_above_floor = deleted_upto(&shard, key, lost) < version;
        Ok(self.lookup(&shard, key, |slot| match slot {
            Some(slot) => slot.version < version,
            None => is_above_floor,
        }))
    }

    /// Returns the newest entry of `key` without side effects on the cache, the counters or the
    /// WAL.
    pub fn peek(&self, key: &Key) -> Result<Option<Entry>, StorageError> {
        let shard = self.table.lock(key.token());
        let Some(slot) = shard.current(key) else { return Ok(None) };
        let entry = entry_in(key, slot, |at| self.wal.peek(at))?;
        Ok(Some(entry))
    }

    /// Returns the newest entry of `key`, bypassing the cache and the counters. A staged entry is
    /// written first, so that other nodes never receive an entry that this node failed to write.
    fn newest(&self, key: &Key) -> Result<Option<Entry>, StorageError> {
        let shard = self.table.lock(key.token());
        let Some(slot) = shard.current(key) else { return Ok(None) };
        Ok(Some(self.read_entry(key, slot)?))
    }

    /// Returns `true` if the newest entry of `key` has a value, even an expired one. Needs no I/O.
    pub fn has_value(&self, key: &Key) -> bool {
        self.table.lock(key.token()).current(key).is_some_and(|slot| !slot.tombstone)
    }

    /// Returns the cached value of `key`, without marking it as used or counting a read.
    pub fn cached(&self, key: &Key) -> Option<Value> {
        self.cache().peek(key).map(|cached| cached.value.clone())
    }

    /// Writes and fsyncs all staged records, under every policy.
    pub fn sync(&self) -> Result<(), StorageError> {
        self.wal.sync()
    }

    /// See [`Wal::set_sync`].
    pub(crate) fn set_sync(&mut self, policy: SyncPolicy) {
        self.wal.set_sync(policy);
    }

    /// See [`Cache::resize`].
    pub(crate) fn resize_cache(&mut self, limit: CacheLimit) -> usize {
        self.cache().resize(limit)
    }

    /// Returns the last sequence number that is certain to survive a power loss.
    pub fn synced_sequence(&self) -> u64 {
        self.wal.synced_sequence()
    }

    /// Runs the periodic fsync if it is due, and one bounded compaction step.
    ///
    /// # Errors
    /// If only compaction fails, for example on a full disk, the data is unchanged and compaction
    /// is retried after the WAL changes. [`Store::failure`] tells whether the WAL has stopped.
    pub fn maintain(&self, now: Time) -> Result<(), StorageError> {
        self.wal.maintain(now)?;
        self.compaction_step()
    }

    /// Like [`Store::maintain`], for a caller that knows when the periodic fsync `is_due`.
    pub(crate) fn maintain_by_timer(&self, is_due: bool) -> Result<(), StorageError> {
        if is_due {
            self.wal.periodic_sync()?;
        } else {
            self.wal.check()?;
        }
        self.compaction_step()
    }

    /// Stops the WAL: see [`Wal::stop`].
    pub fn stop(&self, name: &str, error: &std::io::Error) -> StorageError {
        self.wal.stop(name, error)
    }

    /// Stops the WAL after a failed fsync: see [`Wal::stop_unsynced`].
    pub fn stop_unsynced(&self, name: &str, error: &std::io::Error) -> StorageError {
        self.wal.stop_unsynced(name, error)
    }

    /// Returns the error that stopped the WAL.
    pub fn failure(&self) -> Option<StorageError> {
        self.wal.failure()
    }

    /// Returns a consistent snapshot of counters and sizes. It locks all shards at once.
    pub fn stats(&self) -> StoreStats {
        // A read is counted in its shard and in the cache under the shard's lock. With all locks
        // held, the sums agree.
        let shards: Vec<_> = self.table.lock_each().collect();
        let cache = self.cache().stats();

        let counters = StoreCounters {
            cache_hits: cache.hits,
            cache_misses: cache.misses,
            log_bytes: self.wal.bytes(),
            tombstones: shards.iter().map(|shard| shard.tombstones - shard.ballots).sum(),
        };
        let mut stats = StoreStats { counters, ..StoreStats::default() };
        for shard in &shards {
            stats.reads += shard.reads;
            stats.keys += shard.keys();
            stats.expiring += shard.expiring;
        }
        stats
    }

    /// Returns [`StoreCounters::log_bytes`], without locking the table.
    pub fn log_bytes(&self) -> u64 {
        self.wal.bytes()
    }

    /// Counts the bytes that writes and compactions have added to the WAL since it was opened.
    pub fn bytes_written(&self) -> u64 {
        self.wal.bytes_written()
    }

    pub(crate) fn gc_counts(&self) -> GcCounts {
        let (entries, garbage) = self.table.len_and(Shard::gc_candidates);
        GcCounts { entries, garbage }
    }

    /// Locks the shard of `key` if `epoch` is the store's. The epoch cannot change while a shard is
    /// locked.
    #[inline]
    fn shard_in(&self, epoch: Epoch, key: &Key) -> StoreResult<ShardGuard<'_>> {
        let shard = self.table.lock(key.token());
        // Read the epoch under the lock, or it could change between this check and the request's
        // effect.
        let store_epoch = self.epoch();
        if store_epoch == epoch { Ok(shard) } else { Err(StoreRefusal::Epoch(store_epoch)) }
    }

    /// Looks up `key`. `answer` turns its slot, if it has one, into [`Lookup::found`].
    #[inline]
    fn lookup<T>(
        &self,
        shard: &Shard,
        key: &Key,
        answer: impl FnOnce(Option<Slot>) -> T,
    ) -> Lookup<T> {
        match shard.current(key) {
            Some(slot) => Lookup {
                found: answer(Some(slot)),
                staged: self.staged(slot.at),
                floor: Version::ZERO,
            },
            None => Lookup { found: answer(None), staged: None, floor: shard.floor(key.token()) },
        }
    }

    /// Applies [`Entry::supersedes`] to the entry in `slot`. Fetches the stored value only to break
    /// a tie.
    fn supersedes(&self, key: &Key, entry: &Entry, slot: Slot) -> Result<bool, StorageError> {
        if entry.version != slot.version {
            return Ok(entry.version > slot.version);
        }
        self.wins_tie(key, entry, slot)
    }

    /// Returns `true` if `entry` supersedes the entry in `slot`, which has the same version.
    fn wins_tie(&self, key: &Key, entry: &Entry, slot: Slot) -> Result<bool, StorageError> {
        if slot.has_intent {
            return Ok(entry.supersedes(&self.read_entry(key, slot)?));
        }

        // Rebuild the stored entry from its slot, and read the WAL only as a last resort.
        let value = if slot.tombstone {
            None
        } else if entry.value.is_none() {
            // `entry` is a tombstone, so any value can stand in for the stored one.
            Some(Value::default())
        } else if let Some(cached) = self.cached(key) {
            Some(cached)
        } else {
            Some(self.read_value(key, slot.at)?)
        };
        Ok(entry.supersedes(&slot.entry(value)))
    }

    /// Returns the entry in `slot`, counts a hit or a miss, and caches the value. The caller holds
    /// the shard's lock.
    fn read_through_cache(
        &self,
        key: &Key,
        slot: Option<Slot>,
    ) -> Result<Option<Entry>, StorageError> {
        // Hits and misses must add up to the reads (STAT-1), so a missing key counts too.
        let Some(slot) = slot else {
            self.cache().count_miss();
            return Ok(None);
        };
        if let Some(cached) = self.cache().get(key) {
            return Ok(Some(cached_entry(slot, cached.clone())));
        }

        // The cache is unlocked during the I/O, so that reads of other keys continue.
        let entry = self.read_entry(key, slot)?;
        if let Some(value) = CachedValue::from_entry(&entry) {
            self.cache().put(key, value);
        }
        Ok(Some(entry))
    }

    /// Returns the entry in `slot`, without updating the cache. The caller holds the shard's lock.
    fn cached_or_logged(&self, key: &Key, slot: Slot) -> Result<Entry, StorageError> {
        let cached = self.cache().peek(key).cloned();
        match cached {
            Some(cached) => Ok(cached_entry(slot, cached)),
            None => self.read_entry(key, slot),
        }
    }

    /// Replaces or removes the cached value of `key`, which `entry` has overwritten.
    fn update_cache(&self, key: &Key, entry: &Entry) {
        match CachedValue::from_entry(entry) {
            Some(value) => self.cache().replace(key, value),
            None => self.cache().remove(key),
        }
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        lock(&self.cache)
    }

    /// Reads a value from the WAL. The caller holds the shard's lock, so that a compaction cannot
    /// move the record.
    fn read_value(&self, key: &Key, at: Location) -> Result<Value, StorageError> {
        match self.read_record(at)?.body {
            RecordBody::Version { key: found, entry: Entry { value: Some(value), .. } }
                if found == *key =>
            {
                Ok(value)
            }
            _ => misplaced(key, at),
        }
    }

    /// Returns the full entry for `slot`, reading the WAL if necessary. The caller holds the
    /// shard's lock.
    fn read_entry(&self, key: &Key, slot: Slot) -> Result<Entry, StorageError> {
        entry_in(key, slot, |at| self.read_record(at))
    }

    #[inline]
    fn read_record(&self, at: Location) -> Result<Record, StorageError> {
        self.wal.read(at).inspect_err(|error| self.wal.stop_if_damaged(error))
    }

    /// Returns the position to commit before a response may depend on the record at `at`.
    fn staged(&self, at: Location) -> Option<WalPosition> {
        if self.wal.is_staged(at) { Some(at.into()) } else { None }
    }
}

/// Returns the entry in `slot`, whose value is `cached`.
#[inline]
fn cached_entry(slot: Slot, CachedValue { value, lineage }: CachedValue) -> Entry {
    Entry { value: Some(value), version: slot.version, expires: slot.expires, lineage }
}

/// The settings of a store.
#[derive(Clone, Debug)]
pub struct StoreOptions {
    /// The settings of its WAL.
    pub wal: WalOptions,
    /// The size of the cache.
    pub cache: CacheLimit,
    /// The number of table shards, a power of two: 256 for many writer threads, 16 for one.
    pub shards: usize,
}

/// The reason why the store rejected a request. Nothing was applied, except possibly with `Wal`.
#[derive(Debug)]
pub enum StoreRefusal {
    /// The request's epoch does not match the store's, which is given here.
    Epoch(Epoch),
    /// The entry is at or below this floor or promise.
    BelowFloor(Version),
    /// The WAL has failed.
    Wal(StorageError),
}

impl From<StorageError> for StoreRefusal {
    fn from(error: StorageError) -> StoreRefusal {
        StoreRefusal::Wal(error)
    }
}

type StoreResult<T> = Result<T, StoreRefusal>;

/// The result of a key lookup.
#[derive(Clone, Debug)]
pub struct Lookup<T> {
    /// The answer to the lookup, such as the key's entry or version.
    pub found: T,
    /// The position to commit before replying, if the key's record is only staged.
    pub staged: Option<WalPosition>,
    /// For a missing key, the floor: any replica's entry at or below it was deleted. Zero for a
    /// present key.
    pub floor: Version,
}

/// The result of a put.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PutResult {
    /// The entry is applied and staged: commit `position` before replying. `known` is `true` if the
    /// key had a value or a tombstone above the floor.
    Applied { position: WalPosition, known: bool },
    /// The store has the version `held`, which is the same or newer. Commit `staged` before
    /// replying.
    Superseded { held: Version, staged: Option<WalPosition> },
}

/// A store's current sizes, and its counters since it was opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StoreStats {
    /// Client reads of values: the cache's hits and misses.
    pub reads: u64,
    /// The keys with a value. An expired value counts until it is droppable or replaced by a
    /// tombstone.
    pub keys: u64,
    /// The subset of `keys` that has a TTL.
    pub expiring: u64,
    /// The numbers that reports pass on unchanged.
    pub counters: StoreCounters,
}

/// The numbers that every report on a node takes from its store. Each field appears under its own
/// name in `GET /status`, and in the JSON of `stats` and of live nodes' `metrics`.
///
/// The number of keys is not among them, because the reports count keys in different ways.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct StoreCounters {
    /// The reads served from the cache.
    pub cache_hits: u64,
    /// The reads that went to the WAL or found no value.
    pub cache_misses: u64,
    /// The size of the WAL, in bytes.
    pub log_bytes: u64,
    /// The keys with a tombstone. The Paxos ballots of updates do not count, though they are stored
    /// as tombstones.
    pub tombstones: u64,
}

impl StoreCounters {
    /// The names of the fields. The length makes the compiler ask for the name of a new one.
    pub const NAMES: [&str; size_of::<StoreCounters>() / size_of::<u64>()] =
        ["cache_hits", "cache_misses", "log_bytes", "tombstones"];
}

/// The counts that decide when to collect garbage.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct GcCounts {
    pub entries: u64,
    /// The entries that a higher floor could purge: tombstones, and values with a TTL.
    pub garbage: u64,
}

/// A key in a page of [`Store::list`]. Ordered by key, and then by version.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct KeyListing {
    /// The key.
    pub key: Key,
    /// Its newest version.
    pub version: Version,
    /// `true` if it has a value that has not expired.
    pub visible: bool,
    /// `true` if it has an intent: a transaction's write that is not resolved yet. The other fields
    /// then describe the old value, even if the transaction has committed.
    pub has_intent: bool,
    /// `true` if its value has a TTL.
    pub has_ttl: bool,
}

impl KeyListing {
    fn new(key: Key, slot: Slot, now: Time) -> KeyListing {
        let Slot { version, has_intent, expires, .. } = slot;
        let visible = !slot.is_dead(now);
        KeyListing { key, version, visible, has_intent, has_ttl: expires.is_some() }
    }
}

/// The state that a store has recovered from its WAL, apart from the table.
#[derive(Debug, Default)]
pub struct RecoveredState {
    /// The outcome of WAL recovery.
    pub wal: WalRecovery,
    /// The number of records that hold a write of a client's key.
    pub writes: u64,
    /// The last adopted topology, encoded.
    pub topology: Option<Vec<u8>>,
    /// The newest version in the WAL.
    pub newest: Option<Version>,
    /// The version up to which all ranges were cleared. After a crash it may be ahead of the
    /// topology.
    pub cleared_before: Option<Version>,
    /// The time of the newest clock record.
    pub clock: Time,
    /// The newest time of any entry or clock record.
    pub time: Time,
    /// `true` if the node has lost data that it has not yet restored from other replicas.
    pub recovering: bool,
    /// `true` if the WAL is shorter than it is known to have been. Set by the caller, not by the
    /// store.
    pub is_rolled_back: bool,
    /// The last election state (term, vote and accepted topology), encoded. It is unrelated to the
    /// Paxos ballots of keys.
    pub ballot: Option<Vec<u8>>,
    /// The node's highest incarnation number in the gossip, or 0 before the first.
    pub incarnation: u64,
}

impl RecoveredState {
    /// Returns a notice for the user if the WAL of node `name` was rolled back.
    pub fn rollback_note(&self, name: &str) -> Option<String> {
        if !self.is_rolled_back {
            return None;
        }
        Some(format!(
            "the log of {name} was rolled back, perhaps to a backup; the node recovers the rest \
             from other replicas, if there are any"
        ))
    }
}

/// Applies one replayed record to the in-memory state. Returns the record's version, if it has one.
fn replay(
    table: &Table,
    control: &mut ControlRecords,
    at: Location,
    body: &RecordBody,
) -> Option<Version> {
    if let RecordBody::Version { key, entry } = body {
        let mut shard = table.lock(key.token());
        // An entry is appended only if it supersedes the old one, so at equal versions the later
        // record won the tie.
        if shard.get(key).is_none_or(|old| old.version <= entry.version) {
            shard.insert(key, Slot::new(entry, at));
        }
        return Some(entry.version);
    }

    control.add(at, body);
    match *body {
        RecordBody::Discard { ref ranges, upto } => {
            for range in ranges {
                for (mut shard, part) in table.lock_parts(*range) {
                    for (_, slot) in shard.discard(part, upto) {
                        control.add_discarded(slot.at.segment, slot.version.time);
                    }
                }
            }
            // `Version::MAX` only stands for "all". No write has that version, so it must not count
            // as the newest.
            if upto < Version::MAX { Some(upto) } else { None }
        }
        RecordBody::Floor { range, version } => {
            for (mut shard, part) in table.lock_parts(range) {
                shard.raise_floor(part, version);
            }
            Some(version)
        }
        RecordBody::Promise { range, version } => {
            for (mut shard, part) in table.lock_parts(range) {
                shard.promised.raise(part, version);
            }
            Some(version)
        }
        _ => None,
    }
}

/// Returns the full entry for `slot`. Calls `read` unless the entry is a plain tombstone.
fn entry_in(
    key: &Key,
    slot: Slot,
    read: impl FnOnce(Location) -> Result<Record, StorageError>,
) -> Result<Entry, StorageError> {
    if slot.tombstone && !slot.has_lineage {
        return Ok(slot.entry(None));
    }
    match read(slot.at)?.body {
        RecordBody::Version { key: found, entry }
            if found == *key && entry.version == slot.version =>
        {
            Ok(entry)
        }
        _ => misplaced(key, slot.at),
    }
}

/// Panics on a record that does not match the table. Its checksum passed, so this is a bug, not
/// corruption.
fn misplaced(key: &Key, at: Location) -> ! {
    panic!("{} should be at {at}, but the log has another record there", key.bytes().escape_ascii())
}

/// Returns the version up to which a missing `key` is known to be deleted.
fn deleted_upto(shard: &Shard, key: &Key, lost: LostData) -> Version {
    if lost < LostData::Synced {
        return shard.floor(key.token());
    }
    // The store has lost fsynced records, so a key can be missing without a delete: compaction
    // dropped its old entry, and the new one is lost. The floor then proves no delete. Only a clear
    // does, or a droppable entry that compaction has yet to purge.
    let tombstone_version = shard.get(key).map_or(Version::ZERO, |slot| slot.version);
    shard.cleared.at(key.token()).max(tombstone_version)
}
