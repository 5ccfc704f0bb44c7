//! Serves the leader's requests during a ring change or repair: sending pages, receiving them, and
//! comparing replicas.
//!
//! The leader's epoch must equal the replica's, so no request outlives its topology. A range's
//! *floor* is the version up to which tombstones may have been purged: a version at or below it
//! that the replica lacks counts as deleted.

use super::{Replica, Staged, check_epoch};
use crate::protocol::message::{Refusal, Reply, Request};
use crate::storage::store::{Lookup, PutResult, StoreRefusal};
use crate::types::sync::atomic::Ordering;
use crate::types::{Entry, Epoch, Key, RangeFloor, Time, TokenRange, Version};

impl Replica {
    /// Serves the leader's requests, except `Absorb` and `Confirm`, which check the epoch again for
    /// each key.
    pub(super) fn transfer(&self, now: Time, request: &Request) -> Result<Staged, Refusal> {
        let epoch = request.epoch();
        check_epoch(epoch, self.topology_epoch())?;

        // A replica that has lost data cannot serve full pages, and earlier comparisons with it no
        // longer hold.
        let needs_intact_data = matches!(
            request,
            Request::Page { values: true, .. }
                | Request::Promise { .. }
                | Request::RaiseFloor { .. }
        );
        if needs_intact_data && self.is_recovering() {
            return Err(Refusal::Recovering);
        }

        match request {
            Request::Page { ranges, after, values, .. } => {
                self.page(ranges, after.as_ref(), *values)
            }
            Request::Entries { keys, .. } => self.entries(keys),
            Request::Floors { ranges, .. } => Ok(self.floors(ranges)),
            // Fsync first, or an entry that is counted and then lost in a crash would appear to be
            // on all replicas.
            Request::Digest { groups, .. } => {
                Ok(Staged::synced(Reply::Digests { digests: self.store.digests(groups, now), now }))
            }
            _ => self.modify(epoch, request).map(Staged::synced),
        }
    }

    /// Applies a request of the leader that changes the store. The reply must wait for an fsync.
    fn modify(&self, epoch: Epoch, request: &Request) -> Result<Reply, Refusal> {
        let store = &self.store;
        match request {
            Request::Drop { deleted, .. } => {
                let mut dropped = 0;
                for (key, floor) in deleted {
                    if store.drop_deleted(epoch, key, *floor)?.is_some() {
                        dropped += 1;
                    }
                }
                return Ok(Reply::Dropped { dropped });
            }
            Request::Expire { by, .. } => store.expire(epoch, *by)?,
            Request::Promise { ranges, version, .. } => {
                store.promise(epoch, ranges, *version)?;
            }
            Request::RaiseFloor { ranges, version, .. } => {
                store.raise_floor(epoch, ranges, *version)?;
            }
            Request::Sync { floors, .. } => {
                // A floor declares missing keys deleted, so no page may have been lost. The node
                // has already checked that it has not restarted since receiving them.
                for RangeFloor { range, floor, .. } in floors {
                    store.raise_floor(epoch, &[*range], *floor)?;
                }
            }
            Request::Restored { .. } => {
                store.set_recovering(false)?;
                self.recovering.store(false, Ordering::Release);
            }
            Request::Discard { ranges, .. } => {
                store.discard(epoch, ranges)?;
                if self.has_foreign_data() {
                    self.look_for_foreign_data();
                }
            }
            _ => unreachable!("`Replica::apply` serves the other requests"),
        }
        Ok(Reply::Done)
    }

    /// Returns the next page of `ranges`: whole entries with `values`, otherwise only versions.
    fn page(
        &self,
        ranges: &[TokenRange],
        after: Option<&Key>,
        values: bool,
    ) -> Result<Staged, Refusal> {
        if !values {
            let (versions, more) = self.store.versions(ranges, after, self.limits.page_keys);
            return Ok(Staged::after(None, Reply::Versions { versions, more }));
        }

        let (entries, more) = self.store.stream_page(ranges, after, &self.limits)?;
        // The receiver of a range needs its floor before any of its entries.
        let floors = if after.is_none() { self.store.floors(ranges) } else { Vec::new() };
        Ok(Staged::after(None, Reply::Page { entries, more, floors }))
    }

    fn entries(&self, keys: &[Key]) -> Result<Staged, Refusal> {
        let (entries, more) = self.store.entries_of(keys, self.limits.page_bytes)?;
        Ok(Staged::after(None, Reply::Page { entries, more, floors: Vec::new() }))
    }

    fn floors(&self, ranges: &[TokenRange]) -> Staged {
        let mut floors = self.store.floors(ranges);
        if !self.has_valid_floors() {
            // The promise is at least as high as the floor. It refuses old writes, but declares no
            // key deleted.
            for range in &mut floors {
                range.floor = Version::ZERO;
            }
        }
        Staged::after(None, Reply::Page { entries: Vec::new(), more: false, floors })
    }

    /// Returns true if the replica has every entry that its floors cover. Those were fsynced, so
    /// they survive a power loss.
    fn has_valid_floors(&self) -> bool {
        !self.is_recovering() || self.store.has_lost_only_unsynced()
    }

    /// Stores a page of entries from another replica, after the floors of their ranges.
    pub(super) fn absorb(
        &self,
        epoch: Epoch,
        floors: &[RangeFloor],
        page: &[(Key, Entry)],
    ) -> Result<Staged, Refusal> {
        check_epoch(epoch, self.topology_epoch())?;
        if self.topology.load().stage().is_some() {
            self.store.inherit(epoch, floors)?;
        } else {
            // A node that is being restored keeps its entries, because the donor may die before it
            // has sent them again. The restore drops the deleted ones separately.
            for floor in floors {
                self.store.promise(epoch, &[floor.range], floor.promised)?;
            }
        }

        // Store the entries. The reply counts those that were applied, the user values that
        // arrived, and the fresh ones among them, whose keys are new to this replica.
        let mut applied = 0;
        let mut arrived = 0;
        let mut bytes = 0;
        let mut fresh = 0;
        let mut fresh_bytes = 0;
        let mut last_position = None;
        for (key, entry) in page {
            self.check_replica(epoch, key)?;
            let tombstone = self.as_cleared(entry);
            let entry = tombstone.as_ref().unwrap_or(entry);
            let (position, is_fresh) = match self.store.absorb(epoch, key, entry) {
                Ok(PutResult::Applied { position, known }) => {
                    applied += 1;
                    (Some(position), !known)
                }
                // The entry that supersedes it may not be committed yet. The reply waits for that
                // one too.
                Ok(PutResult::Superseded { staged, .. }) => (staged, false),
                // The donor missed this key's deletion, and the tombstone has since been purged
                // here.
                Err(StoreRefusal::BelowFloor(_)) => continue,
                Err(refusal) => return Err(refusal.into()),
            };
            last_position = last_position.max(position);

            // An expired value counts too, because clocks disagree about expiry.
            let Some(value) = &entry.value else { continue };
            if key.is_hidden() {
                continue;
            }
            let size = (key.bytes().len() + value.len()) as u64;
            arrived += 1;
            bytes += size;
            if is_fresh {
                fresh += 1;
                fresh_bytes += size;
            }
        }

        let reply = Reply::Absorbed { arrived, fresh, bytes, fresh_bytes, applied };
        if floors.is_empty() {
            Ok(Staged::after(last_position, reply))
        } else {
            Ok(Staged::synced(reply))
        }
    }

    /// Compares another replica's `versions` with the store. The reply lists the keys that this
    /// replica lacks, and those that its floors prove deleted.
    pub(super) fn confirm(
        &self,
        epoch: Epoch,
        versions: &[(Key, Version)],
    ) -> Result<Staged, Refusal> {
        check_epoch(epoch, self.topology_epoch())?;
        let has_valid_floors = self.has_valid_floors();
        let mut keys = Vec::new();
        let mut deleted = Vec::new();
        let mut last_position = None;
        for (key, version) in versions {
            let Lookup { found: is_missing, floor, staged } =
                self.store.lacks(epoch, key, *version)?;
            // An entry that the reply confirms may not be committed yet, so the reply waits for it.
            last_position = last_position.max(staged);
            if is_missing {
                keys.push(key.clone());
            } else if *version <= floor && has_valid_floors {
                deleted.push((key.clone(), floor));
            }
        }
        Ok(Staged::after(last_position, Reply::Missing { keys, deleted }))
    }

    /// Returns a floor proving that this version of `key` was deleted, if any. Always `None` while
    /// recovering.
    pub fn knows_deleted(&self, key: &Key, version: Version) -> Option<Version> {
        // Check the floor first, because looking up the key is likely to miss the CPU cache.
        if version > self.store.floor(key) || self.is_recovering() {
            return None;
        }
        let lookup = self.store.version(self.store.epoch(), key).ok()?;
        if version <= lookup.floor { Some(lookup.floor) } else { None }
    }
}
