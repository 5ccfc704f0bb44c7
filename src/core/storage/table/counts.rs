//! The totals that a shard keeps up to date with every change: keys, tombstones, live bytes, and
//! the digest, a summary that repair compares between replicas.
//!
//! A tombstone or an expired value becomes [*droppable*](super) once its range's floor covers it,
//! and compaction may then purge it. All other entries are *current*. [`Shard::count`] puts each
//! entry into the first of these classes that fits:
//!
//! | entry | counter |
//! |---|---|
//! | a tombstone, droppable or not | `tombstones`, and also `ballots` if it is a ballot |
//! | a droppable value | `expired` |
//! | a value under a hidden key, which is a transaction's record | `records` |
//! | a value with a TTL | `expiring` |
//! | any other value | none |

use std::collections::BTreeMap;
use std::ops::Deref;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Shard, Slot, Table};
use crate::storage::record::put_version;
use crate::storage::wal::Location;
use crate::types::{Key, RangeDigest, Time, TokenRange, Version};

/// The bytes of live records in one WAL segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Usage {
    /// The records that every compaction keeps.
    pub kept: u64,
    /// The records that a compaction can drop, if no older segment still needs them.
    pub droppable: u64,
}

impl Usage {
    pub fn bytes(self) -> u64 {
        self.kept + self.droppable
    }
}

/// The [`Usage`] of each segment that has any, ascending by segment.
#[derive(Debug, Default)]
pub struct UsageBySegment(pub Vec<(u32, Usage)>);

impl UsageBySegment {
    /// Returns the usage of `segment`, which is zero if it has no live records.
    pub fn get(&self, segment: u32) -> Usage {
        match self.search(segment) {
            Ok(index) => self.0[index].1,
            Err(_) => Usage::default(),
        }
    }

    /// Adds or subtracts the record at `at`: `apply` is `u64::wrapping_add` or `u64::wrapping_sub`.
    pub fn count(&mut self, at: Location, is_droppable: bool, apply: impl Fn(u64, u64) -> u64) {
        let index = match self.search(at.segment) {
            Ok(index) => index,
            Err(index) => {
                self.0.insert(index, (at.segment, Usage::default()));
                index
            }
        };

        let (_, usage) = &mut self.0[index];
        let bytes = if is_droppable { &mut usage.droppable } else { &mut usage.kept };
        *bytes = apply(*bytes, at.length.into());
        if *usage == Usage::default() {
            self.0.remove(index);
        }
    }

    /// Returns the index of `segment`, or else the index at which to insert it.
    fn search(&self, segment: u32) -> Result<usize, usize> {
        self.0.binary_search_by_key(&segment, |(ordinal, _)| *ordinal)
    }
}

/// Sums the usage of `shards`, by segment.
pub fn total_usage(shards: impl Iterator<Item: Deref<Target = Shard>>) -> BTreeMap<u32, Usage> {
    let mut total = BTreeMap::<u32, Usage>::new();
    for shard in shards {
        for (segment, usage) in &shard.usage.0 {
            let sum = total.entry(*segment).or_default();
            sum.kept += usage.kept;
            sum.droppable += usage.droppable;
        }
    }
    total
}

impl Table {
    /// Returns one digest for each group of ranges, covering all entries in that group's ranges at
    /// `now`. All ranges must be disjoint.
    ///
    /// If one range covers a whole shard, the shard's running totals supply the digest. Shards that
    /// are partly covered or have TTLs are scanned.
    pub fn digests(&self, groups: &[impl AsRef<[TokenRange]>], now: Time) -> Vec<RangeDigest> {
        // Sort the ranges of all groups into one list, each with the index of its group.
        let mut ranges: Vec<(TokenRange, usize)> = Vec::new();
        for (group, members) in groups.iter().enumerate() {
            ranges.extend(members.as_ref().iter().map(|range| (*range, group)));
        }
        ranges.sort_unstable_by_key(|(range, _)| range.first);

        let mut digests = vec![RangeDigest::default(); groups.len()];
        for index in 0..self.shards.len() {
            let shard_ranges = self.overlapping(index, &ranges, |(range, _)| *range);
            let Some(&(first_range, first_group)) = shard_ranges.first() else { continue };

            let shard = self.lock_shard(index);
            // The ranges are disjoint, so one that covers the whole shard is the only one here.
            let covers_shard = self.clip(first_range, index) == Some(self.bounds(index));
            if covers_shard {
                digests[first_group].add(shard.digest(now));
            } else {
                shard.add_digests(shard_ranges, now, &mut digests);
            }

            // Add the floors too, so that a replica that missed a raised floor has another digest.
            for (range, group) in shard_ranges {
                if let Some(part) = self.clip(*range, index) {
                    digests[*group].floors += shard.floors.area(part);
                }
            }
        }
        digests
    }
}

impl Shard {
    /// Returns the number of client keys with a value. An expired value counts until it is
    /// droppable.
    pub fn keys(&self) -> u64 {
        self.len() as u64 - self.tombstones - self.expired - self.records
    }

    /// Returns the number of entries that a higher floor can make droppable: tombstones and values
    /// that expire.
    pub fn gc_candidates(&self) -> u64 {
        self.expiring + self.current_tombstones()
    }

    /// Returns the digest of the whole shard at `now`, without its floors.
    pub fn digest(&self, now: Time) -> RangeDigest {
        let mut tombstones = self.current_tombstones();
        // Expired values count as tombstones. They depend on `now`, so no running total can track
        // them.
        if self.slots.any_expires() {
            for (_, slot) in self.current_within(TokenRange::ALL) {
                if !slot.tombstone && slot.is_dead(now) {
                    tombstones += 1;
                }
            }
        }
        RangeDigest {
            versions: self.len() as u64 - self.droppable,
            tombstones,
            ballots: self.current_ballots,
            sum: self.sum,
            floors: 0,
        }
    }

    /// Returns `true` if any entry has a TTL.
    pub fn any_expires(&self) -> bool {
        self.slots.any_expires()
    }

    /// Returns the digest in O(1), or `None` if any entry has a TTL, a hidden key or a
    /// [lineage](crate::types::Lineage). An entry with a TTL or a lineage can change without a new
    /// version, so equal digests would not imply equal entries.
    pub fn plain_digest(&self) -> Option<RangeDigest> {
        if self.updated != 0 || self.slots.any_expires() {
            return None;
        }
        // Nothing expires, so any time will do.
        Some(self.digest(Time(0)))
    }

    /// Adds each entry in `ranges` (ascending, disjoint) to the digest of its range's group.
    fn add_digests(&self, ranges: &[(TokenRange, usize)], now: Time, digests: &mut [RangeDigest]) {
        for (key, slot) in self.current_within(TokenRange::ALL) {
            let index = ranges.partition_point(|(range, _)| range.last < key.token());
            if let Some((range, group)) = ranges.get(index)
                && range.contains(key.token())
            {
                digests[*group].add(RangeDigest {
                    versions: 1,
                    tombstones: slot.is_dead(now).into(),
                    ballots: (slot.tombstone && key.is_ballot()).into(),
                    sum: digest_of(key, slot.version),
                    floors: 0,
                });
            }
        }
    }

    /// Returns the number of tombstones that are not droppable yet.
    fn current_tombstones(&self) -> u64 {
        let droppable_tombstones = self.droppable - self.expired;
        self.tombstones - droppable_tombstones
    }

    /// Adds the entry `new` to all totals, and subtracts the `old` one.
    #[inline]
    pub(super) fn count_replacement(&mut self, key: &Key, old: Option<Slot>, new: Slot) {
        let is_permanent_value = |slot: &Slot| slot.is_plain_value() && slot.expires.is_none();
        // Fast path: most writes replace one plain value with another, which changes no entry
        // count.
        if let Some(old) = old
            && is_permanent_value(&old)
            && is_permanent_value(&new)
        {
            self.sum = self.sum.wrapping_add(digest_of(key, new.version));
            self.sum = self.sum.wrapping_sub(digest_of(key, old.version));
            let is_droppable = false;
            self.usage.count(new.at, is_droppable, u64::wrapping_add);
            self.usage.count(old.at, is_droppable, u64::wrapping_sub);
            return;
        }

        self.count(key, new, u64::wrapping_add);
        if let Some(old) = old {
            self.count(key, old, u64::wrapping_sub);
        }
    }

    /// Adds an entry to all totals, or subtracts it: `apply` is `u64::wrapping_add` or
    /// `u64::wrapping_sub`.
    pub(super) fn count(&mut self, key: &Key, slot: Slot, apply: impl Fn(u64, u64) -> u64) {
        let is_droppable = self.is_droppable(key, &slot);
        if is_droppable {
            self.droppable = apply(self.droppable, 1);
        } else {
            self.sum = apply(self.sum, digest_of(key, slot.version));
        }

        // Updates and transactions leave lineages, and hidden keys for their ballots and records.
        let is_hidden = key.is_hidden();
        if is_hidden || slot.has_lineage {
            self.updated = apply(self.updated, 1);
            if slot.is_unfinished(key) {
                self.unfinished = apply(self.unfinished, 1);
            }
        }

        if slot.tombstone {
            self.tombstones = apply(self.tombstones, 1);
            if key.is_ballot() {
                self.ballots = apply(self.ballots, 1);
                self.current_ballots = apply(self.current_ballots, u64::from(!is_droppable));
            }
        } else if is_droppable {
            self.expired = apply(self.expired, 1);
        } else if is_hidden {
            self.records = apply(self.records, 1);
        } else if slot.expires.is_some() {
            self.expiring = apply(self.expiring, 1);
        }

        self.usage.count(slot.at, is_droppable, apply);
    }
}

/// Returns one entry's hash. A digest sums these, so it is order-independent and can be updated
/// incrementally.
pub fn digest_of(key: &Key, version: Version) -> u64 {
    let mut bytes = [0; 16];
    put_version(&mut bytes.as_mut_slice(), version);
    // A key and the hidden key of its Paxos ballot share their token, and often their version.
    // Mixing in the kind of key gives them different hashes.
    xxh3_64_with_seed(&bytes, key.token().0 ^ u64::from(key.kind()))
}
