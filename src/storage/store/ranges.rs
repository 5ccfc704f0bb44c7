//! What changes whole ranges: a new epoch, what the store gives up, and its floors.

use super::*;

impl Store {
    /// Takes every shard's lock once: from here on only requests of `epoch` are taken. Logs the topology, and drops
    /// what is held of `discard` and everything at or below `cleared_before`, which becomes a floor everywhere.
    /// Does nothing when the epoch is not newer. To be synced before answering.
    pub fn raise_epoch(
        &self,
        epoch: Epoch,
        topology: &[u8],
        discard: &[TokenRange],
        cleared_before: Version,
    ) -> Result<LogPosition, StoreRefusal> {
        let mut control = self.control();
        if epoch <= self.epoch() {
            return Ok(control.position);
        }
        let mut shards = self.table.lock_all();
        // The topology comes last: once it is in the log, this is never done again. A crash before it leaves discards
        // without it, of ranges that this node does not serve at the older epoch, or of a clearing under way.
        self.discard_from(&mut shards, &mut control, epoch, discard, Version::MAX)?;
        self.discard_from(&mut shards, &mut control, epoch, &[TokenRange::ALL], cleared_before)?;
        let position = self.note(&mut control, epoch, Body::Topology { encoded: topology.to_vec() })?;
        self.epoch.store(epoch.0, Ordering::Release);
        Ok(position)
    }

    /// Drops what is held of `ranges` (takes the shards' locks one by one), and their floors. To be synced before
    /// answering.
    pub fn discard(&self, epoch: Epoch, ranges: &[TokenRange]) -> Result<LogPosition, StoreRefusal> {
        self.discard_upto(epoch, ranges, Version::MAX)
    }

    /// Drops the value of `key` at or below `floor`: a replica with that floor there lacks it, so it was deleted. The floor
    /// stays at the key's token for good. Tombstones go with the range's own floor. `None` if there was
    /// no such value; otherwise to be synced before answering.
    pub fn drop_deleted(&self, epoch: Epoch, key: &Key, floor: Version) -> Result<Option<LogPosition>, StoreRefusal> {
        let range = TokenRange { first: key.token(), last: key.token() };
        let is_deleted = |slot: Slot| !slot.tombstone && slot.version <= floor;
        let holds_deleted = self.table.lock(key.token()).current(key).is_some_and(is_deleted);
        if !holds_deleted {
            return Ok(None);
        }
        self.discard_upto(epoch, &[range], floor).map(Some)
    }

    fn discard_upto(&self, epoch: Epoch, ranges: &[TokenRange], upto: Version) -> Result<LogPosition, StoreRefusal> {
        let mut control = self.control();
        match self.epoch() {
            own if own == epoch => {}
            own => return Err(StoreRefusal::Epoch(own)),
        }
        let parts: Vec<_> = ranges.iter().flat_map(|range| self.table.parts(*range)).collect();
        for parts in parts.chunk_by(|one, other| one.0 == other.0) {
            let mut shard = self.table.lock_shard(parts[0].0);
            let ranges: Vec<_> =
                parts.iter().map(|(_, part)| *part).filter(|part| shard.would_discard(*part, upto)).collect();
            if ranges.is_empty() {
                continue;
            }
            // A record for each shard, under its lock: one record for all would lie in the log before puts that the
            // shards visited later still took and dropped again, and a replay would keep those.
            self.note(&mut control, epoch, Body::Discard { ranges: ranges.clone(), upto })?;
            for range in ranges {
                self.forget(&mut control, &shard.discard(range, upto));
            }
        }
        Ok(control.position)
    }

    /// Raises the floor of `ranges`; where it is higher already it stays. To be synced before answering.
    pub fn raise_floor(
        &self,
        epoch: Epoch,
        ranges: &[TokenRange],
        floor: Version,
    ) -> Result<LogPosition, StoreRefusal> {
        let is_lower = |shard: &Shard, part| shard.floors(part).into_iter().any(|(_, held)| held < floor);
        let body = |range| Body::Floor { range, version: floor };
        self.raise(epoch, ranges, is_lower, body, |shard, part| shard.raise_floor(part, floor))
    }

    /// From here on [`Store::put`] takes nothing new at or below `upto` in `ranges`. To be synced before answering.
    pub fn promise(&self, epoch: Epoch, ranges: &[TokenRange], upto: Version) -> Result<LogPosition, StoreRefusal> {
        let is_lower = |shard: &Shard, part| shard.bounds(part).into_iter().any(|(_, held)| held < upto);
        let body = |range| Body::Promise { range, version: upto };
        self.raise(epoch, ranges, is_lower, body, |shard, part| shard.promise(part, upto))
    }

    /// Logs `body` of each of `ranges` of which a part `is_lower`, and has the shards `take` it.
    fn raise(
        &self,
        epoch: Epoch,
        ranges: &[TokenRange],
        is_lower: impl Fn(&Shard, TokenRange) -> bool,
        body: impl Fn(TokenRange) -> Body,
        take: impl Fn(&mut Shard, TokenRange),
    ) -> Result<LogPosition, StoreRefusal> {
        let mut control = self.control();
        match self.epoch() {
            own if own == epoch => {}
            own => return Err(StoreRefusal::Epoch(own)),
        }
        for range in ranges {
            if !self.table.parts(*range).any(|(index, part)| is_lower(&self.table.lock_shard(index), part)) {
                continue;
            }
            // Versions and floors do not meet in a replay, so their order in the log is free: one record will do.
            self.note(&mut control, epoch, body(*range))?;
            for (index, part) in self.table.parts(*range) {
                take(&mut self.table.lock_shard(index), part);
            }
        }
        Ok(control.position)
    }

    /// Takes `floors` over from a replica whose versions are to follow: promises what it has promised, and drops what has
    /// come since the range began to move and that replica would have refused, because it is deleted there for good.
    /// Repeated, it does nothing. To be synced before answering.
    pub fn inherit(&self, epoch: Epoch, floors: &[RangeFloor]) -> Result<LogPosition, StoreRefusal> {
        for RangeFloor { range, floor, promised } in floors {
            let mut refused = Vec::new();
            for (index, part) in self.table.parts(*range) {
                let shard = self.table.lock_shard(index);
                let is_refused = |key: &Key, version| shard.bound(key.token()) < version && version <= *floor;
                let of_part = shard.within(part).filter(|(key, slot)| is_refused(key, slot.version));
                refused.extend(of_part.map(|(key, _)| TokenRange { first: key.token(), last: key.token() }));
            }
            if !refused.is_empty() {
                refused.sort_unstable_by_key(|only| only.first);
                refused.dedup();
                self.discard(epoch, &refused)?;
            }
            self.promise(epoch, &[*range], *promised)?;
        }
        Ok(self.control().position)
    }

    /// The floors raised in `ranges`, and up to where puts are refused there: pieces, ascending, those without any left
    /// out.
    pub fn floors(&self, ranges: &[TokenRange]) -> Vec<RangeFloor> {
        let parts = ranges.iter().flat_map(|range| self.table.parts(*range));
        parts.flat_map(|(index, part)| self.table.lock_shard(index).range_floors(part)).collect()
    }

    /// Whether anything is held of `ranges`: a version, or a floor or a promise that went with the range.
    pub fn holds_any(&self, ranges: &[TokenRange]) -> bool {
        let mut parts = ranges.iter().flat_map(|range| self.table.parts(*range));
        parts.any(|(index, part)| self.table.lock_shard(index).would_discard(part, Version::MAX))
    }

    /// Drops versions at or below `upto` from the `ranges` of all the `shards`, with one record if there is any need.
    fn discard_from(
        &self,
        shards: &mut [ShardGuard<'_>],
        control: &mut ControlRecords,
        epoch: Epoch,
        ranges: &[TokenRange],
        upto: Version,
    ) -> Result<(), StorageError> {
        let parts: Vec<_> = ranges.iter().flat_map(|range| self.table.parts(*range)).collect();
        if parts.iter().any(|(index, part)| shards[*index].would_discard(*part, upto)) {
            self.note(control, epoch, Body::Discard { ranges: ranges.to_vec(), upto })?;
            for (index, part) in parts {
                self.forget(control, &shards[index].discard(part, upto));
            }
        }
        Ok(())
    }

    /// Takes keys that the table has dropped out of the cache.
    fn forget(&self, control: &mut ControlRecords, dropped: &[(Key, Slot)]) {
        control.note_discarded(dropped);
        for (key, slot) in dropped {
            self.cache.remove(key, slot.version, slot.cached);
        }
    }
}
