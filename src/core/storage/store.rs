//! A node's storage as a whole: log, table and cache. [`Replica`](crate::node::Replica) is built on it.
//!
//! **Order.** A put holds the lock of its key's shard while it checks the epoch, appends its record and changes the
//! table. So the records of a key are in the log in the order in which they were applied, and a replay gives the same
//! table (invariant WAL-3). Discards are logged under the locks of their shards for the same reason. Raising the epoch
//! takes all locks, so no put that was checked against the old epoch can land after it. The cache changes under the
//! shard's lock too, so it never serves an outdated value (CACHE-1).
//!
//! **Durability.** A put only stages its record, and the caller commits it. An answer that depends on a staged record
//! carries the position that must be committed first.
//!
//! **Floors.** A floor is a version: a key that the store lacks was deleted up to there. Repair raises it once every
//! replica has the range's tombstones. Then tombstones and expired values at or below it appear in no answer, and merges
//! drop them. Before the replicas compare their data, each *promises* to refuse older puts and hints. Otherwise a
//! tombstone could be dropped, and the value that it deleted could arrive afterwards. A floor is forgotten when its range
//! is discarded, and stays for good where data was cleared.
//!
//! **A log that has lost synced records** may lack a key that was never deleted: a merge has dropped its old entry, and
//! the new one is lost. Until such a store is restored, its floors refuse no entry of another replica.
//!
//! **Damage** that a request or a merge finds stops the log. The next start keeps no record behind it, so none may be
//! acknowledged. The intact records can still be read.
//!
//! The lock order is: the records read ahead or the merge, the control records, shards ascending, then the cache's or the log's own locks.
//!
//! A read that misses the cache keeps its shard locked during the I/O, so that a merge cannot move the record. After a
//! failed commit the table is ahead of the disk. The log then acknowledges nothing more, and a restart goes back to what
//! the disk has.

use super::cache::{Cache, CacheLimit};
use super::disk::Disk;
use super::record::{HEADER_BYTES, LostData, Record, RecordBody};
use super::table::{Shard, ShardGuard, Slot, Table};
use super::wal::{Location, SegmentInfo, SyncPolicy, Wal, WalIdentity, WalOptions, WalPosition, WalRecovery};
use super::{StorageError, lock, try_lock};
use crate::types::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use crate::types::sync::{Arc, Mutex, MutexGuard};
use crate::types::{CacheMode, Entry, Epoch, Key, Limits, RangeDigest, RangeFloor, Time, TokenRange, Value, Version};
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

/// The settings of a store.
#[derive(Clone, Debug)]
pub struct StoreOptions {
    /// The settings of its log.
    pub wal: WalOptions,
    /// The size of the cache.
    pub cache: CacheLimit,
    /// The number of the table's shards, a power of two: 256 if many threads write, 16 if one does.
    pub shards: usize,
}

/// The reason why the store refused a request. Except after `Wal`, nothing was applied.
#[derive(Debug)]
pub enum StoreRefusal {
    /// The request has another epoch than the store, which has this one.
    Epoch(Epoch),
    /// The entry is at or below this floor or promise.
    BelowFloor(Version),
    /// The log has failed.
    Wal(StorageError),
}

impl From<StorageError> for StoreRefusal {
    fn from(error: StorageError) -> StoreRefusal {
        StoreRefusal::Wal(error)
    }
}

type StoreResult<T> = Result<T, StoreRefusal>;

/// The result of looking a key up.
#[derive(Clone, Debug)]
pub struct Lookup<T> {
    /// The answer.
    pub found: T,
    /// The position to commit before answering, if the key's record is only staged.
    pub staged: Option<WalPosition>,
    /// The floor, if the key is missing: any replica's entry at or below it was deleted. Otherwise zero.
    pub floor: Version,
}

/// The result of a put.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PutResult {
    /// The entry is applied and staged: commit `position` before answering. `known` is `true` if the key had a value or
    /// a tombstone above the floor.
    Applied { position: WalPosition, known: bool },
    /// The store has the version `held`, which is the same or newer. Commit `staged` before answering.
    Superseded { held: Version, staged: Option<WalPosition> },
}

/// The counters of a store since it was opened, and its current sizes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StoreStats {
    /// Clients' reads of values: `hits + misses`.
    pub reads: u64,
    /// The reads that the cache answered.
    pub hits: u64,
    /// The reads that went to the log or found no value.
    pub misses: u64,
    /// The keys with a value. An expired value counts until its floor is raised.
    pub keys: u64,
    /// Those of them whose value expires.
    pub expiring: u64,
    /// The keys with a tombstone, and the ballots of keys, which are stored as tombstones.
    pub tombstones: u64,
    /// The size of the log, in bytes.
    pub log_bytes: u64,
}

/// A key in a page of [`Store::list`]. Ordered by key, and then by version.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct KeyListing {
    /// The key.
    pub key: Key,
    /// Its newest version.
    pub version: Version,
    /// `true` if it has a value that has not expired.
    pub visible: bool,
    /// `true` if it has an intent. The other fields then describe the old value, even if the transaction has committed.
    pub has_intent: bool,
}

impl KeyListing {
    fn of(key: Key, slot: Slot, now: Time) -> KeyListing {
        let Slot { version, has_intent, .. } = slot;
        KeyListing { key, version, visible: !slot.is_dead(now), has_intent }
    }
}

/// The storage of one node. It is thread-safe. A method locks one shard at a time, unless it says otherwise.
///
/// # Invariants
/// - The epoch only grows, and only after its topology is appended to the log. A put is applied only at the store's epoch.
/// - An entry is appended to the log before the table and the cache change, all under the lock of its shard. So a
///   replay gives the same table (WAL-3), and the cache has no outdated value (CACHE-1).
/// - A put replaces an entry only by one that supersedes it. An entry that a floor has made droppable counts as missing.
/// - [`Store::put`] applies nothing at or below the floor or the promise of its key.
/// - The result of a put or a get names the position to commit, if the entry's record is only staged.
/// - Every client read counts as one hit or one miss (STAT-1).
#[derive(Debug)]
pub struct Store {
    wal: Wal,
    table: Table,
    cache: Mutex<Cache>,
    /// It changes only while all shards are locked, so it is stable under the lock of any one.
    epoch: AtomicU64,
    /// `true` once the store has had a hidden key or a lineage. Until then, no request looks for a ballot.
    has_updates: AtomicBool,
    control: Mutex<ControlRecords>,
    compacting: Mutex<CompactionState>,
    read_ahead: Mutex<ReadAhead>,
    /// The number of records that one step of a merge copies.
    compaction_records: usize,
}

impl Store {
    /// Opens or creates a store. It replays the whole log.
    ///
    /// # Errors
    /// The log is damaged, foreign or unreadable: see [`Wal::open`].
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
            state.newest = state.newest.max(replay(&table, &mut control, at, &record.body));
            match record.body {
                RecordBody::Version { key, entry } => {
                    has_updates |= ballots::is_update(&key, &entry);
                    state.time = state.time.max(entry.version.time);
                }
                RecordBody::Clock { time } => state.time = state.time.max(time),
                RecordBody::Topology { encoded } => {
                    // Only a topology raises the epoch. The discards before it carry the new epoch already.
                    epoch = record.epoch;
                    state.topology = Some(encoded);
                }
                RecordBody::Discard { ranges, upto } if ranges == [TokenRange::ALL] && upto < Version::MAX => {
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
    /// It does no I/O, except to read the old value when both versions are equal and the bytes decide.
    ///
    /// # Errors
    /// The epoch is wrong, the entry is at or below the floor or the promise, or the log has failed.
    pub fn put(&self, epoch: Epoch, key: &Key, entry: &Entry) -> StoreResult<PutResult> {
        let bound = |shard: &Shard, _| shard.bound(key.token());
        self.apply(epoch, key, entry, bound)
    }

    /// Fails if `version` is at or below the floor or the promise for `key`, whatever entry the store has.
    pub(crate) fn check_promise(&self, epoch: Epoch, key: &Key, version: Version) -> StoreResult<()> {
        let shard = self.shard_in(epoch, key)?;
        let promised = shard.bound(key.token());
        if version > promised {
            return Ok(());
        }
        // The put may start over just above the version in the refusal. The store's entry must not hide it then.
        let held = shard.current(key).map_or(Version::ZERO, |slot| slot.version);
        Err(StoreRefusal::BelowFloor(promised.max(held)))
    }

    /// Like [`Store::put`], for an entry from another replica. Only the floor refuses it, and only if the key is missing.
    pub fn absorb(&self, epoch: Epoch, key: &Key, entry: &Entry) -> StoreResult<PutResult> {
        let lost = self.control().latest.lost;
        let bound = |shard: &Shard, known| if known { Version::ZERO } else { deleted_upto(shard, key, lost) };
        self.apply(epoch, key, entry, bound)
    }

    /// `bound` is told whether the key is known, and returns the version at or below which the entry is refused.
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
        // The append comes first, so that its failure leaves the cache and the table as they were.
        let at = self.wal.append(epoch, &RecordBody::Version { key: key.clone(), entry: entry.clone() })?;
        if old.is_some() {
            self.update_cache(key, entry);
        }
        shard.insert(key, Slot::new(entry, at));
        Ok(PutResult::Applied { position: at.into(), known: current.is_some() })
    }

    /// Returns the newest entry of `key`. Its value comes from the cache, or from one read of the log.
    ///
    /// [`CacheMode::Fill`] counts a hit or a miss. A missing or deleted key is a miss, and so is an entry with a lineage.
    pub fn get(&self, epoch: Epoch, key: &Key, mode: CacheMode) -> StoreResult<Lookup<Option<Entry>>> {
        let mut shard = self.shard_in(epoch, key)?;
        let Lookup { found: slot, staged, floor } = self.lookup(&shard, key, |slot| slot);
        let found = match mode {
            CacheMode::Fill => {
                shard.reads += 1;
                self.read_through_cache(key, slot)?
            }
            CacheMode::Peek => slot.map(|slot| self.cached_or_logged(key, slot)).transpose()?,
        };
        Ok(Lookup { found, staged, floor })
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
    pub(crate) fn lacks(&self, epoch: Epoch, key: &Key, version: Version) -> StoreResult<Lookup<bool>> {
        let lost = self.control().latest.lost;
        let shard = self.shard_in(epoch, key)?;
        let is_above_floor = deleted_upto(&shard, key, lost) < version;
        Ok(self.lookup(&shard, key, |slot| slot.map_or(is_above_floor, |slot| slot.version < version)))
    }

    /// Returns the newest entry of `key`, and changes nothing: not the cache, not a counter, not what the log has written.
    pub fn peek(&self, key: &Key) -> Result<Option<Entry>, StorageError> {
        let shard = self.table.lock(key.token());
        shard.current(key).map(|slot| entry_in(key, slot, |at| self.wal.peek(at))).transpose()
    }

    /// Returns the newest entry of `key`, bypassing the cache and the counters. A staged entry is written first, so that
    /// no other node gets an entry that this disk refuses.
    fn newest(&self, key: &Key) -> Result<Option<Entry>, StorageError> {
        let shard = self.table.lock(key.token());
        shard.current(key).map(|slot| self.read_entry(key, slot)).transpose()
    }

    /// Returns the cached value of `key`, without marking it as used or counting a read.
    pub fn cached(&self, key: &Key) -> Option<Value> {
        self.cache().peek(key).cloned()
    }

    /// Commits the log up to `position`: see [`Wal::commit`].
    pub fn commit(&self, position: WalPosition) -> Result<(), StorageError> {
        self.wal.commit(position)
    }

    /// Like [`Store::commit`], but returns `None` instead of waiting for another writer.
    pub(crate) fn try_commit(&self, position: WalPosition) -> Option<Result<(), StorageError>> {
        self.wal.try_commit(position)
    }

    /// Writes and syncs all staged records, under every policy.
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

    /// Does one bounded step of maintenance: the periodic sync if it is due, and a part of a merge.
    ///
    /// # Errors
    /// If only the merge fails, for example on a full disk, nothing has changed, and it is not tried again until the log
    /// has. [`Store::failure`] tells whether the log has stopped.
    pub fn maintain(&self, now: Time) -> Result<(), StorageError> {
        self.wal.maintain(now)?;
        self.compaction_step()
    }

    /// Like [`Store::maintain`], for a caller that knows when the periodic sync `is_due`.
    pub(crate) fn maintain_by_timer(&self, is_due: bool) -> Result<(), StorageError> {
        if is_due {
            self.wal.end_interval()?;
        } else {
            self.wal.check()?;
        }
        self.compaction_step()
    }

    /// Stops the log: see [`Wal::stop`].
    pub fn stop(&self, name: &str, error: &std::io::Error) -> StorageError {
        self.wal.stop(name, error)
    }

    /// Stops the log after a failed sync: see [`Wal::stop_unsynced`].
    pub fn stop_unsynced(&self, name: &str, error: &std::io::Error) -> StorageError {
        self.wal.stop_unsynced(name, error)
    }

    /// Returns the error that stopped the log.
    pub fn failure(&self) -> Option<StorageError> {
        self.wal.failure()
    }

    /// Returns a consistent snapshot of counters and sizes. It locks all shards at once.
    pub fn stats(&self) -> StoreStats {
        // A read is counted in its shard and in the cache under the shard's lock. With all locks held, the sums agree.
        let shards: Vec<_> = self.table.lock_each().collect();
        let cache = self.cache().stats();
        let log_bytes = self.wal.bytes();

        let mut stats = StoreStats { hits: cache.hits, misses: cache.misses, log_bytes, ..StoreStats::default() };
        for shard in &shards {
            stats.reads += shard.reads;
            stats.keys += shard.keys();
            stats.tombstones += shard.tombstones;
            stats.expiring += shard.expiring;
        }
        stats
    }

    /// Returns [`StoreStats::log_bytes`], without locking the table.
    pub fn log_bytes(&self) -> u64 {
        self.wal.bytes()
    }

    /// Returns the number of all entries, and of those that a higher floor can free: tombstones and values that expire.
    pub(crate) fn gc_counts(&self) -> (u64, u64) {
        self.table.len_and(Shard::gc_candidates)
    }

    /// Locks the shard of `key` if `epoch` is the store's. The epoch cannot change while a shard is locked.
    #[inline]
    fn shard_in(&self, epoch: Epoch, key: &Key) -> StoreResult<ShardGuard<'_>> {
        let shard = self.table.lock(key.token());
        // Read after locking. Before that, the epoch could still be raised between this check and the request's effect.
        let own = self.epoch();
        if own == epoch { Ok(shard) } else { Err(StoreRefusal::Epoch(own)) }
    }

    /// Looks `key` up, and makes the `answer` from its slot.
    #[inline]
    fn lookup<T>(&self, shard: &Shard, key: &Key, answer: impl FnOnce(Option<Slot>) -> T) -> Lookup<T> {
        let slot = shard.current(key);
        let floor = if slot.is_some() { Version::ZERO } else { shard.floor(key.token()) };
        Lookup { found: answer(slot), staged: slot.and_then(|slot| self.staged(slot.at)), floor }
    }

    /// Applies [`Entry::supersedes`] to the entry in `slot`. It fetches that entry's value only if the bytes decide.
    fn supersedes(&self, key: &Key, entry: &Entry, slot: Slot) -> Result<bool, StorageError> {
        if entry.version != slot.version {
            return Ok(entry.version > slot.version);
        }
        if slot.has_intent {
            return Ok(entry.supersedes(&self.read_entry(key, slot)?));
        }

        let value = if slot.tombstone {
            None
        } else if entry.value.is_none() {
            // Against a tombstone it only matters that there is a value.
            Some(Value::default())
        } else if let Some(cached) = self.cached(key) {
            Some(cached)
        } else {
            Some(self.read_value(key, slot.at)?)
        };
        Ok(entry.supersedes(&slot.entry(value)))
    }

    /// Returns the entry in `slot`, counts a hit or a miss, and caches the value. The caller holds the shard's lock.
    fn read_through_cache(&self, key: &Key, slot: Option<Slot>) -> Result<Option<Entry>, StorageError> {
        let Some(slot) = slot.filter(Slot::is_plain_value) else {
            // The cache is not asked, but hits and misses must add up to the reads (STAT-1).
            self.cache().count_miss();
            return slot.map(|slot| self.read_entry(key, slot)).transpose();
        };
        if let Some(value) = self.cache().get(key) {
            return Ok(Some(slot.entry(Some(value.clone()))));
        }
        // The cache is unlocked during the I/O, so that reads of other keys continue.
        let value = self.read_value(key, slot.at)?;
        self.cache().put(key, &value);
        Ok(Some(slot.entry(Some(value))))
    }

    /// Returns the entry in `slot`, and leaves the cache as it is. The caller holds the shard's lock.
    fn cached_or_logged(&self, key: &Key, slot: Slot) -> Result<Entry, StorageError> {
        match self.cached(key) {
            Some(value) => Ok(slot.entry(Some(value))),
            None => self.read_entry(key, slot),
        }
    }

    /// Replaces or removes the cached value of `key`, which `entry` has overwritten.
    fn update_cache(&self, key: &Key, entry: &Entry) {
        match (&entry.value, &entry.lineage) {
            (Some(value), None) => self.cache().replace(key, value),
            _ => self.cache().remove(key),
        }
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        lock(&self.cache)
    }

    /// Reads a value from the log. The caller holds the shard's lock, so that a merge cannot move the record.
    fn read_value(&self, key: &Key, at: Location) -> Result<Value, StorageError> {
        match self.read_record(at)?.body {
            RecordBody::Version { key: found, entry: Entry { value: Some(value), .. } } if found == *key => Ok(value),
            _ => misplaced(key, at),
        }
    }

    /// Returns the whole entry in `slot`, and reads the log if the slot does not have all of it. The caller holds the
    /// shard's lock.
    fn read_entry(&self, key: &Key, slot: Slot) -> Result<Entry, StorageError> {
        entry_in(key, slot, |at| self.read_record(at))
    }

    #[inline]
    fn read_record(&self, at: Location) -> Result<Record, StorageError> {
        self.wal.read(at).inspect_err(|error| self.wal.stop_if_damaged(error))
    }

    /// Returns the position to commit before an answer may depend on the record at `at`.
    fn staged(&self, at: Location) -> Option<WalPosition> {
        self.wal.is_staged(at).then(|| at.into())
    }
}

/// The state that a store has recovered from its log, apart from the table.
#[derive(Debug, Default)]
pub struct RecoveredState {
    /// The report of the log's recovery.
    pub wal: WalRecovery,
    /// The last adopted topology, encoded.
    pub topology: Option<Vec<u8>>,
    /// The newest version in the log.
    pub newest: Option<Version>,
    /// The version up to which all ranges were cleared. After a crash it may be ahead of the topology.
    pub cleared_before: Option<Version>,
    /// The time of the newest clock record.
    pub clock: Time,
    /// The newest time of any entry or clock record.
    pub time: Time,
    /// `true` if the node has lost data that it has not merged back yet.
    pub recovering: bool,
    /// `true` if the log ends before the point that it is known to have reached. The store does not set this.
    pub is_rolled_back: bool,
    /// The last ballot, encoded.
    pub ballot: Option<Vec<u8>>,
    /// The highest incarnation, or 0 before the first.
    pub incarnation: u64,
}

impl RecoveredState {
    /// Returns the note for the user about the node `label`, if its log is rolled back.
    pub fn rollback_note(&self, label: &str) -> Option<String> {
        let what = "its log was rolled back, perhaps restored from a backup";
        self.is_rolled_back.then(|| {
            format!("note: {label}: {what}. The node recovers the rest from other replicas, if there are any.")
        })
    }
}

/// Applies one record. Returns the version in it, if it has one.
fn replay(table: &Table, control: &mut ControlRecords, at: Location, body: &RecordBody) -> Option<Version> {
    if let RecordBody::Version { key, entry } = body {
        let mut shard = table.lock(key.token());
        // An entry is appended only if it supersedes the old one, so at equal versions the later record won the tie.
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
            // `Version::MAX` only stands for "all". No write has that version, so it must not count as the newest.
            (upto < Version::MAX).then_some(upto)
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

/// Returns the whole entry in `slot`. It calls `read` if the slot does not have all of it.
fn entry_in(
    key: &Key,
    slot: Slot,
    read: impl FnOnce(Location) -> Result<Record, StorageError>,
) -> Result<Entry, StorageError> {
    if slot.tombstone && !slot.has_lineage {
        return Ok(slot.entry(None));
    }
    match read(slot.at)?.body {
        RecordBody::Version { key: found, entry } if found == *key && entry.version == slot.version => Ok(entry),
        _ => misplaced(key, slot.at),
    }
}

/// Reports a record that is not the one in the table. Its checksum was right, so this is a bug and no fault of the disk.
fn misplaced(key: &Key, at: Location) -> ! {
    panic!("{} should be at {at}, but the log has another record there", key.bytes().escape_ascii())
}

/// Returns the version up to which a missing `key` is known to be deleted, in a store that has `lost` this data.
fn deleted_upto(shard: &Shard, key: &Key, lost: LostData) -> Version {
    if lost < LostData::Synced {
        return shard.floor(key.token());
    }
    // A clearing and a tombstone that no merge has dropped yet are still proof.
    let droppable = shard.get(key).map_or(Version::ZERO, |slot| slot.version);
    shard.cleared.at(key.token()).max(droppable)
}
