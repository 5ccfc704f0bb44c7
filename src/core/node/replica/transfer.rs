//! Serves the leader's requests during a ring change or repair. The leader moves entries from a
//! *donor* replica to a *receiver*, one *page* of keys at a time, in one of two ways:
//!
//! ```text
//! copy all:      Page (donor) -> Absorb (receiver)
//! fill the gaps: Page of versions (donor) -> Confirm (receiver) -> Entries (donor) -> Absorb
//! ```
//!
//! After the last page, `Sync` makes the receiver fsync. [`Request`] describes each request. Its
//! epoch must equal the replica's, so no request outlives its topology.
//!
//! A range's *floor* is the version up to which tombstones may have been purged: if the replica
//! lacks a key, its versions up to the floor count as deleted. The range's *promise* is the version
//! up to which the replica refuses puts. A receiver adopts the donor's promises with the first
//! page, but the floors only at `Sync`, when it has all the entries.

use super::{Replica, Staged, check_epoch};
use crate::protocol::message::{Refusal, Reply, Request};
use crate::storage::store::{Lookup, PutResult, StoreRefusal};
use crate::types::sync::atomic::Ordering;
use crate::types::{Entry, Epoch, Key, RangeFloor, Time, TokenRange, Version};

impl Replica {
    /// Serves the leader's requests, except those for [`Replica::absorb`] and [`Replica::confirm`].
    pub(super) fn transfer(&self, now: Time, request: &Request) -> Result<Staged, Refusal> {
        let epoch = request.epoch();
        check_epoch(epoch, self.topology_epoch())?;

        // A replica that has lost data cannot be copied from, because its pages may have gaps. It
        // also refuses the steps that raise a floor: they rely on the leader's comparison of the
        // replicas, which the loss may have made untrue.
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
            // The reply waits for an fsync. Otherwise a crash could lose an entry that the digest
            // includes, while the leader believes that this replica has the entry.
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
                // A floor declares missing keys deleted, so the replica must still have every page.
                // A restart could lose pages, but the node has checked that there was none.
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

    /// Returns the entries of `keys`, as many as fit into a page.
    fn entries(&self, keys: &[Key]) -> Result<Staged, Refusal> {
        let (entries, more) = self.store.entries_of(keys, self.limits.page_bytes)?;
        Ok(Staged::after(None, Reply::Page { entries, more, floors: Vec::new() }))
    }

    /// Returns the floors and promises of `ranges`, as a page without entries.
    fn floors(&self, ranges: &[TokenRange]) -> Staged {
        let mut floors = self.store.floors(ranges);
        if !self.has_valid_floors() {
            // A missing key may be lost rather than deleted, so send only the promises. They are at
            // least as high as the floors, so the receiver still refuses old writes.
            for range in &mut floors {
                range.floor = Version::ZERO;
            }
        }
        Staged::after(None, Reply::Page { entries: Vec::new(), more: false, floors })
    }

    /// Returns true if the replica's floors still prove that a missing key was deleted. They do
    /// after a power loss too, because the entries at or below a floor were fsynced.
    fn has_valid_floors(&self) -> bool {
        !self.is_recovering() || self.store.has_lost_only_unsynced()
    }

    /// Adopts the donor's promises in `floors`, then stores a page of the donor's entries. Only the
    /// first page comes with `floors`.
    pub(super) fn absorb(
        &self,
        epoch: Epoch,
        floors: &[RangeFloor],
        page: &[(Key, Entry)],
    ) -> Result<Staged, Refusal> {
        check_epoch(epoch, self.topology_epoch())?;
        let is_ring_changing = self.topology.load().stage().is_some();
        if is_ring_changing {
            // Besides promising, this drops the puts accepted here that the donor's floors cover.
            self.store.inherit(epoch, floors)?;
        } else {
            // Only a restore sends floors outside a ring change. The replica keeps its entries,
            // because the donor may die before it has sent them again. The restore drops the
            // deleted entries in a separate step.
            for floor in floors {
                self.store.promise(epoch, &[floor.range], floor.promised)?;
            }
        }

        // Store the entries, and count them for the reply: an entry is `applied` if it changes the
        // store, a user's value has `arrived` either way, and is `fresh` if its key is new here.
        let mut applied = 0;
        let mut arrived = 0;
        let mut bytes = 0;
        let mut fresh = 0;
        let mut fresh_bytes = 0;
        let mut last_position = None;
        for (key, entry) in page {
            match self.check_replica(epoch, key) {
                // This node is an heir: all owners of the key are given up, and it keeps their
                // range until their forced removal.
                Err(Refusal::NotReplica) if is_ring_changing => {
                    self.has_foreign_data.store(true, Ordering::Release);
                }
                result => result?,
            }
            // An update may have rewritten a value that `clear --data` deleted. Store a tombstone.
            let tombstone = self.as_cleared(entry);
            let entry = tombstone.as_ref().unwrap_or(entry);
            let (position, is_fresh) = match self.store.absorb(epoch, key, entry) {
                Ok(PutResult::Applied { position, known }) => {
                    applied += 1;
                    (Some(position), !known)
                }
                // The store has this version or a newer one. If that is not committed yet, the
                // reply waits for it too.
                Ok(PutResult::Superseded { staged, .. }) => (staged, false),
                // The donor missed this key's deletion, and the tombstone has since been purged
                // here.
                Err(StoreRefusal::BelowFloor(_)) => continue,
                Err(refusal) => return Err(refusal.into()),
            };
            last_position = last_position.max(position);

            // Tombstones and internal keys (ballots, transaction records) are not user values. An
            // expired value counts as one, because clocks disagree about expiry.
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
        // New promises are fsynced. Entries follow the sync policy until the leader sends `Sync`.
        if floors.is_empty() {
            Ok(Staged::after(last_position, reply))
        } else {
            Ok(Staged::synced(reply))
        }
    }

    /// Compares another replica's `versions` with the store. The reply lists the keys that this
    /// replica lacks or has in an older version, and the keys that its floors prove deleted.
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
            // `floor` is zero if the store has the key.
            if is_missing {
                keys.push(key.clone());
            } else if *version <= floor && has_valid_floors {
                deleted.push((key.clone(), floor));
            }
        }
        Ok(Staged::after(last_position, Reply::Missing { keys, deleted }))
    }

    /// Returns a floor proving that this version of `key` was deleted, if any. Always `None` while
    /// the replica recovers from the loss of synced records.
    pub fn knows_deleted(&self, key: &Key, version: Version) -> Option<Version> {
        // Check the floor first, because looking up the key is likely to miss the CPU cache.
        if version > self.store.floor(key) || !self.has_valid_floors() {
            return None;
        }
        let lookup = self.store.version(self.store.epoch(), key).ok()?;
        if version <= lookup.floor { Some(lookup.floor) } else { None }
    }
}
