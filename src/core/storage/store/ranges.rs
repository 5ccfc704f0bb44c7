//! Operations on token ranges: paging, epoch changes, discards, floors and promises.
//!
//! Ring changes and repair use these to copy, compare and drop ranges. A *discard* removes entries
//! without leaving tombstones. Up to a range's *floor*, a missing key counts as deleted. Up to its
//! *promise*, puts are rejected. The [parent module](super) explains both, and lineages too. For
//! hidden keys, see [`Key::is_hidden`].
//!
//! Changes are only staged in the WAL. Except for expiry, the caller must fsync them, up to the
//! returned position, before replying.

use super::*;
use crate::types::Token;

/// A page whose keys are chosen, but whose entries are still to be read.
pub(super) struct UnreadPage {
    pub slots: Vec<(Key, Slot)>,
    /// `true` if more keys follow the page.
    pub has_more: bool,
}

impl UnreadPage {
    /// Reads as many entries as fit in `bytes`, but at least one. Also returns whether more follow.
    pub fn read(
        self,
        bytes: usize,
        mut read_entry: impl FnMut(&Key, Slot) -> Result<Option<Entry>, StorageError>,
    ) -> Result<(Vec<(Key, Entry)>, bool), StorageError> {
        let mut entries = Vec::with_capacity(self.slots.len());
        let mut total = 0;
        for (key, slot) in self.slots {
            total += slot.at.length as usize;
            if total > bytes && !entries.is_empty() {
                return Ok((entries, true));
            }
            // The key may have been discarded since it was chosen.
            if let Some(entry) = read_entry(&key, slot)? {
                entries.push((key, entry));
            }
        }
        Ok((entries, self.has_more))
    }

    /// Returns how many records of this page's average size fit in `bytes`.
    pub fn estimate_records_in(&self, bytes: usize) -> usize {
        let page_bytes: usize = self.slots.iter().map(|(_, slot)| slot.at.length as usize).sum();
        bytes.saturating_mul(self.slots.len()) / page_bytes.max(1)
    }
}

/// Reading ranges.
impl Store {
    /// Returns the versions of at most `limit` keys after the key `after`, and whether more follow.
    ///
    /// `ranges` must be ascending and disjoint. The keys are in (token, key) order.
    pub fn versions(
        &self,
        ranges: &[TokenRange],
        after: Option<&Key>,
        limit: usize,
    ) -> (Vec<(Key, Version)>, bool) {
        self.table.page_of(ranges, after, limit, |key, slot| Some((key.clone(), slot.version)))
    }

    /// Like [`Store::versions`], and also says which keys have a value at `now`. It reads no value,
    /// and omits hidden keys.
    pub fn list(
        &self,
        ranges: &[TokenRange],
        after: Option<&Key>,
        limit: usize,
        now: Time,
    ) -> (Vec<KeyListing>, bool) {
        let listing = |key: &Key, slot| {
            if key.is_hidden() { None } else { Some(KeyListing::new(key.clone(), slot, now)) }
        };
        self.table.page_of(ranges, after, limit, listing)
    }

    /// Like [`Store::list`], for the keys in `range` that `select` accepts, in arbitrary order. A
    /// sequential scan is several times faster than key order. `visit` runs under a shard lock.
    pub fn list_unsorted(
        &self,
        range: TokenRange,
        now: Time,
        select: impl Fn(&Key) -> bool,
        mut visit: impl FnMut(KeyListing),
    ) {
        for (shard, part) in self.table.lock_parts(range) {
            for (key, slot) in shard.current_within(part) {
                if select(key) && !key.is_hidden() {
                    visit(KeyListing::new(key.clone(), slot, now));
                }
            }
        }
    }

    /// Calls `visit` with each non-hidden key in `range`, its version, and whether it has a value
    /// at `now`.
    ///
    /// The order is arbitrary, which is faster than paging. `visit` runs under a shard lock.
    pub(crate) fn visit(
        &self,
        range: TokenRange,
        now: Time,
        mut visit: impl FnMut(&Key, Version, bool),
    ) {
        for (shard, part) in self.table.lock_parts(range) {
            for (key, slot) in shard.current_within(part).filter(|(key, _)| !key.is_hidden()) {
                visit(key, slot.version, !slot.is_dead(now));
            }
        }
    }

    /// Like [`Store::versions`], with whole entries: as many as fit in `bytes`, but at least one.
    /// Bypasses the cache.
    ///
    /// # Errors
    /// A record cannot be read.
    pub fn entries(
        &self,
        ranges: &[TokenRange],
        after: Option<&Key>,
        limit: usize,
        bytes: usize,
    ) -> Result<(Vec<(Key, Entry)>, bool), StorageError> {
        let (slots, has_more) = self.table.page(ranges, after, limit);
        UnreadPage { slots, has_more }.read(bytes, |key, _| self.newest(key))
    }

    /// Like [`Store::entries`], for `keys` in order, skipping missing ones. The flag is `true` if
    /// some did not fit in `bytes`.
    ///
    /// # Errors
    /// A record cannot be read.
    pub(crate) fn entries_of(
        &self,
        keys: &[Key],
        bytes: usize,
    ) -> Result<(Vec<(Key, Entry)>, bool), StorageError> {
        let mut slots = Vec::new();
        for key in keys {
            let Some(slot) = self.table.lock(key.token()).current(key) else { continue };
            slots.push((key.clone(), slot));
        }
        UnreadPage { slots, has_more: false }.read(bytes, |key, _| self.newest(key))
    }

    /// Calls `visit` with every entry in WAL order, blocking compaction. Like [`Store::peek`], it
    /// has no side effects.
    ///
    /// # Errors
    /// A record cannot be read.
    pub fn each_entry(&self, visit: &mut dyn FnMut(Key, Entry)) -> Result<(), StorageError> {
        self.each_entry_except(|_, _| false, visit)
    }

    /// Like [`Store::each_entry`], but skips a [plain value](Store::has_plain_value) if `is_known`
    /// accepts its key and version. `is_known` runs under the lock of a shard.
    ///
    /// # Errors
    /// A record cannot be read.
    pub fn each_entry_except(
        &self,
        is_known: impl Fn(&Key, Version) -> bool,
        visit: &mut dyn FnMut(Key, Entry),
    ) -> Result<(), StorageError> {
        let _compacting = lock(&self.compacting);
        let mut locations = Vec::new();
        for shard in self.table.lock_each() {
            for (key, slot) in shard.current_within(TokenRange::ALL) {
                let can_skip = slot.is_plain_value() && is_known(key, slot.version);
                if !can_skip {
                    locations.push(slot.at);
                }
            }
        }

        locations.sort_unstable_by_key(|at| WalPosition::from(*at));
        self.wal.peek_each(&locations, &mut |record| match record.body {
            RecordBody::Version { key, entry } => visit(key, entry),
            // The checksum passed, so this is a bug, not corruption.
            _ => panic!("record {} should be an entry, but is a control record", record.sequence),
        })
    }

    /// Returns `true` if `key` holds a value at `version` without a lineage.
    pub fn has_plain_value(&self, key: &Key, version: Version) -> bool {
        self.table
            .lock(key.token())
            .current(key)
            .is_some_and(|slot| slot.is_plain_value() && slot.version == version)
    }

    /// Returns `true` if `select` accepts the tokens of some entry, floor or promise. O(keys).
    pub(crate) fn holds_any(&self, select: impl Fn(TokenRange) -> bool) -> bool {
        for (shard, part) in self.table.lock_parts(TokenRange::ALL) {
            if shard.within(part).any(|(key, _)| select(TokenRange::single(key.token()))) {
                return true;
            }
            if shard.range_floors(part).iter().any(|floor| select(floor.range)) {
                return true;
            }
        }
        false
    }

    /// Returns the digest of each group of ranges at `now`. All ranges must be disjoint.
    ///
    /// A digest does not depend on the order in which entries arrived.
    pub fn digests(&self, groups: &[impl AsRef<[TokenRange]>], now: Time) -> Vec<RangeDigest> {
        self.table.digests(groups, now)
    }

    /// Returns each shard's token range, ascending.
    pub fn shard_ranges(&self) -> impl Iterator<Item = TokenRange> {
        self.table.parts(TokenRange::ALL).map(|(_, range)| range)
    }

    /// Returns a digest of the shard of `token` in O(1). Stores with equal digests have equal
    /// listings for that shard.
    ///
    /// It is `None` if the shard has an entry with an expiry time or a lineage.
    pub fn shard_digest(&self, token: Token) -> Option<RangeDigest> {
        self.table.lock(token).plain_digest()
    }
}

/// Discards and epochs.
///
/// A discard removes the entries up to the version `upto`. With [`Version::MAX`] it also resets
/// the floors and promises of its ranges. Any other `upto` becomes their permanent floor.
impl Store {
    /// Drops the entries, floors and promises of `ranges`. A range of one token keeps its key's
    /// Paxos ballot, because an update that has prepared the ballot may rely on it.
    pub fn discard(&self, epoch: Epoch, ranges: &[TokenRange]) -> StoreResult<WalPosition> {
        self.discard_upto(epoch, ranges, Version::MAX)
    }

    /// Discards the entries of `ranges` up to the version `upto`, one shard at a time.
    fn discard_upto(
        &self,
        epoch: Epoch,
        ranges: &[TokenRange],
        upto: Version,
    ) -> StoreResult<WalPosition> {
        let mut control = self.control_in(epoch)?;
        // Split the ranges at the shard boundaries, into pairs of a shard's index and its part.
        let parts: Vec<_> = ranges.iter().flat_map(|range| self.table.parts(*range)).collect();
        for shard_parts in parts.chunk_by(|(index, _), (next_index, _)| index == next_index) {
            let (index, _) = shard_parts[0];
            let mut shard = self.table.lock_shard(index);
            let mut affected: Vec<_> = shard_parts.iter().map(|(_, part)| *part).collect();
            affected.retain(|range| shard.would_discard(*range, upto));
            if affected.is_empty() {
                continue;
            }

            // Log one record per shard, under its lock. If one record covered all shards, a later
            // shard could accept a put after that record and then discard it, but a replay would
            // keep the put.
            let record = RecordBody::Discard { ranges: affected.clone(), upto };
            self.append(&mut control, epoch, record)?;
            for range in affected {
                self.note_discarded(&mut control, shard.discard(range, upto));
            }
        }
        Ok(control.position)
    }

    /// Applies a delete that this store has missed. Another replica has this `floor` and lacks
    /// `key`, which proves that any value up to the floor was deleted. Drops such a value here too.
    ///
    /// The floor becomes permanent at the key's token. Returns `None` if there was no such value.
    pub(crate) fn drop_deleted(
        &self,
        epoch: Epoch,
        key: &Key,
        floor: Version,
    ) -> StoreResult<Option<WalPosition>> {
        let Some(slot) = self.table.lock(key.token()).current(key) else { return Ok(None) };
        let has_data = !slot.tombstone || slot.has_intent;
        if !has_data || slot.version > floor {
            return Ok(None);
        }

        let position = self.discard_upto(epoch, &[TokenRange::single(key.token())], floor)?;
        Ok(Some(position))
    }

    /// Adopts a topology, after which the store accepts only requests at `epoch`. Does nothing
    /// unless `epoch` is newer.
    ///
    /// It also discards all entries up to `cleared_before`. It locks all shards at once.
    pub fn raise_epoch(
        &self,
        epoch: Epoch,
        topology: &[u8],
        cleared_before: Version,
    ) -> StoreResult<WalPosition> {
        // A new epoch frees the read-ahead buffer. Its lock must be taken before `control`, so the
        // epoch is checked here, and again under `control`.
        if epoch > self.epoch() {
            self.forget_read_ahead();
        }

        let mut control = self.control();
        if epoch <= self.epoch() {
            return Ok(control.position);
        }

        // With all shards locked, no put that was checked against the old epoch can land after the
        // new one.
        let mut shards: Vec<_> = self.table.lock_each().collect();
        self.discard_locked(&mut control, &mut shards, epoch, &[TokenRange::ALL], cleared_before)?;

        // Log the topology last, because once it is logged the discard is never repeated. A crash
        // that keeps only the discard is harmless, because those entries are being cleared anyway.
        self.append(&mut control, epoch, RecordBody::Topology { encoded: topology.to_vec() })?;
        self.epoch.store(epoch.0, Ordering::Release);
        Ok(control.position)
    }

    /// Logs and applies one discard, if it changes anything. `shards` are all shards, in order.
    fn discard_locked(
        &self,
        control: &mut ControlRecords,
        shards: &mut [ShardGuard<'_>],
        epoch: Epoch,
        ranges: &[TokenRange],
        upto: Version,
    ) -> Result<(), StorageError> {
        let parts = || ranges.iter().flat_map(|range| self.table.parts(*range));
        if !parts().any(|(index, part)| shards[index].would_discard(part, upto)) {
            return Ok(());
        }

        self.append(control, epoch, RecordBody::Discard { ranges: ranges.to_vec(), upto })?;
        for (index, part) in parts() {
            self.note_discarded(control, shards[index].discard(part, upto));
        }
        Ok(())
    }

    /// Removes discarded entries from the cache. Also records their timestamps, which compaction
    /// must preserve so that the clock does not reuse a version after a restart.
    fn note_discarded(&self, control: &mut ControlRecords, discarded: Vec<(Key, Slot)>) {
        for (key, slot) in discarded {
            control.add_discarded(slot.at.segment, slot.version.time);
            self.cache().remove(&key);
        }
    }

    /// Locks the control records if `epoch` is the store's. The epoch cannot change while they are
    /// locked.
    fn control_in(&self, epoch: Epoch) -> StoreResult<MutexGuard<'_, ControlRecords>> {
        let control = self.control();
        if self.epoch() == epoch { Ok(control) } else { Err(StoreRefusal::Epoch(self.epoch())) }
    }
}

/// Floors and promises.
impl Store {
    /// Returns the floors and promises in `ranges`, ascending, without the parts that have neither.
    pub fn floors(&self, ranges: &[TokenRange]) -> Vec<RangeFloor> {
        let parts = ranges.iter().flat_map(|range| self.table.lock_parts(*range));
        parts.flat_map(|(shard, part)| shard.range_floors(part)).collect()
    }

    /// Promises that [`Store::put`] will accept no new entry at or below `upto` in `ranges`.
    pub fn promise(
        &self,
        epoch: Epoch,
        ranges: &[TokenRange],
        upto: Version,
    ) -> StoreResult<WalPosition> {
        let mut control = self.control_in(epoch)?;
        for &range in ranges {
            if self.table.any_piece(range, |shard, piece| shard.bound(piece.range.first) < upto) {
                self.append(&mut control, epoch, RecordBody::Promise { range, version: upto })?;
                for (mut shard, part) in self.table.lock_parts(range) {
                    shard.promised.raise(part, upto);
                }
            }
        }
        Ok(control.position)
    }

    /// Raises the floor of `ranges` wherever it is lower.
    pub fn raise_floor(
        &self,
        epoch: Epoch,
        ranges: &[TokenRange],
        floor: Version,
    ) -> StoreResult<WalPosition> {
        let mut control = self.control_in(epoch)?;
        for &range in ranges {
            if self.table.any_piece(range, |_, piece| piece.floor < floor) {
                // Floors do not affect how entries are replayed, so one record serves all shards.
                self.append(&mut control, epoch, RecordBody::Floor { range, version: floor })?;
                for (mut shard, part) in self.table.lock_parts(range) {
                    shard.raise_floor(part, floor);
                }
            }
        }
        Ok(control.position)
    }

    /// Prepares to take over ranges from a *donor*, a replica with these `floors`. Idempotent.
    ///
    /// 1. Drops the entries at or below the donor's floors. This store may have accepted them since
    ///    the range began to move here, but the donor would have rejected them.
    /// 2. Adopts the donor's promises, so that it accepts no more such puts.
    ///
    /// The caller raises the floors later, once all of the donor's entries have arrived.
    pub fn inherit(&self, epoch: Epoch, floors: &[RangeFloor]) -> StoreResult<WalPosition> {
        for &RangeFloor { range, floor, promised } in floors {
            self.discard(epoch, &self.tokens_below_floor(range, floor))?;
            self.promise(epoch, &[range], promised)?;
        }
        Ok(self.control().position)
    }

    /// Returns the tokens in `range` whose entries a donor with this `floor` would have rejected,
    /// each as a range of its own.
    fn tokens_below_floor(&self, range: TokenRange, floor: Version) -> Vec<TokenRange> {
        let mut tokens = Vec::new();
        for (shard, part) in self.table.lock_parts(range) {
            for (key, slot) in shard.within(part) {
                // Old ballots are harmless.
                if slot.version > floor || key.is_ballot() {
                    continue;
                }
                // A repeated `inherit` must keep the entries that the donor has sent meanwhile. The
                // first call has raised the promise to at least `floor`, so they are not above it.
                let promise = shard.bound(key.token());
                if slot.version > promise {
                    tokens.push(TokenRange::single(key.token()));
                }
            }
        }

        // A discard needs ascending, disjoint ranges. The keys came in arbitrary order, and may
        // share a token.
        tokens.sort_unstable();
        tokens.dedup();
        tokens
    }
}

/// Expiry.
impl Store {
    /// Replaces each value that has expired `by` this time with a tombstone of its version, so that
    /// a compaction frees its bytes. Digests do not change. O(keys).
    pub(crate) fn expire(&self, epoch: Epoch, by: Time) -> StoreResult<()> {
        // The keys are collected first, because `absorb` locks their shards itself.
        let mut expired = Vec::new();
        let mut freed_bytes = 0;
        for shard in self.table.lock_each() {
            for (key, slot) in shard.current_within(TokenRange::ALL) {
                if !slot.tombstone && slot.is_dead(by) {
                    expired.push((key.clone(), slot.version));
                    freed_bytes += u64::from(slot.at.length);
                }
            }
        }

        // Compaction normally skips the last two segments. If most of the WAL has expired, begin
        // two new segments so that compaction can start now: one with the tombstones, and one with
        // a no-op.
        let frees_most = freed_bytes > self.wal.bytes() / 2;
        if frees_most {
            self.wal.close_segment();
        }
        for (key, version) in expired {
            self.remove_value(epoch, &key, version)?;
        }
        if frees_most {
            self.wal.close_segment();
            self.log_noop()?;
        }
        Ok(())
    }

    /// Returns the key, version and expiry time of each value with a TTL, in arbitrary order.
    /// O(keys).
    pub(crate) fn expiring(&self) -> Vec<(Key, Version, Time)> {
        let mut values = Vec::new();
        for shard in self.table.lock_each() {
            for (key, slot) in shard.current_within(TokenRange::ALL) {
                if !slot.tombstone
                    && let Some(expires) = slot.expires
                {
                    values.push((key.clone(), slot.version, expires));
                }
            }
        }
        values
    }

    /// Replaces the value of `key` with a tombstone of its version, if that is still `version`.
    pub fn expire_value(&self, key: &Key, version: Version) -> StoreResult<Option<WalPosition>> {
        self.remove_value(self.epoch(), key, version)
    }

    /// Like [`Store::expire_value`], at `epoch`. Returns `None` if nothing was written.
    fn remove_value(
        &self,
        epoch: Epoch,
        key: &Key,
        version: Version,
    ) -> StoreResult<Option<WalPosition>> {
        let Some(slot) = self.table.lock(key.token()).current(key) else { return Ok(None) };
        if slot.version != version {
            return Ok(None);
        }

        // The tombstone keeps the lineage, which only the WAL has.
        let mut tombstone = Entry::new(None, version, None);
        if slot.has_lineage {
            tombstone.lineage = self.newest(key)?.and_then(|entry| entry.lineage);
        }
        match self.absorb(epoch, key, &tombstone)? {
            PutResult::Applied { position, .. } => Ok(Some(position)),
            PutResult::Superseded { .. } => Ok(None),
        }
    }
}
