//! The in-memory index: it maps each key to the location of its newest record.
//!
//! The top bits of a token select a shard, so shards are in token order. Each shard has its own
//! lock, a hash table of keys (`slots`), running totals (`counts`), and the
//! [floors and promises](super::store) of its tokens (`floors`): the versions up to which a missing
//! key counts as deleted, and up to which puts are rejected.
//!
//! An entry is *droppable* if it is at or below its floor and dead: a tombstone, or a value that
//! expired by the floor's time. Each replica purges it in some later compaction. Responses, pages
//! and digests omit it, so replicas look the same whether or not they have purged it yet. All other
//! entries are *current*.
//!
//! Besides the clients' keys, the table holds [hidden keys](Key::is_hidden): the Paxos ballot of a
//! key, which shares that key's token, and the records of transactions.
//!
//! The table holds all keys and no values, and does no I/O. A page or a digest locks the shards one
//! by one, so it is not a snapshot.

use std::collections::BTreeMap;

use super::lock;
use super::wal::Location;
use crate::types::sync::{Mutex, MutexGuard};
use crate::types::{Entry, Key, RangeFloor, Time, Token, TokenRange, Value, Version};
pub use counts::{Usage, UsageBySegment, digest_of, total_usage};
use floors::Floors;
use slots::Slots;

mod counts;
mod floors;
mod slots;
#[cfg(test)]
mod tests;

/// The metadata and location of a key's newest entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Slot {
    pub version: Version,
    pub expires: Option<Time>,
    pub tombstone: bool,
    /// True if its record has a [lineage](crate::types::Lineage), which the table does not keep.
    pub has_lineage: bool,
    /// True if that lineage has an *intent*: a write that takes effect if its transaction commits.
    /// The other fields describe the value before that write.
    pub has_intent: bool,
    /// The location of its record.
    pub at: Location,
}

impl Slot {
    pub fn new(entry: &Entry, at: Location) -> Slot {
        let Entry { value, version, expires, lineage } = entry;
        Slot {
            version: *version,
            expires: *expires,
            tombstone: value.is_none(),
            has_lineage: lineage.is_some(),
            has_intent: entry.intent().is_some(),
            at,
        }
    }

    /// Returns `true` for a tombstone, and for a value that has expired at `now`.
    pub fn is_dead(&self, now: Time) -> bool {
        self.tombstone || self.expires.is_some_and(|at| at <= now)
    }

    /// Returns `true` if a floor can make the entry droppable: a tombstone or a value with a TTL.
    fn is_gc_candidate(&self) -> bool {
        self.tombstone || self.expires.is_some()
    }

    /// Returns `true` for a value without a lineage.
    pub fn is_plain_value(&self) -> bool {
        !self.tombstone && !self.has_lineage
    }

    /// Returns `true` for an intent, and for the record of a transaction.
    pub fn is_unfinished(&self, key: &Key) -> bool {
        self.has_intent || (key.is_hidden() && !self.tombstone)
    }

    /// Returns the entry without its lineage, given its value.
    pub fn entry(&self, value: Option<Value>) -> Entry {
        Entry::new(value, self.version, self.expires)
    }
}

/// The index of one store. It is thread-safe.
#[derive(Debug)]
pub struct Table {
    /// The length is a power of two.
    shards: Box<[Mutex<Shard>]>,
}

/// A locked shard.
pub type ShardGuard<'a> = MutexGuard<'a, Shard>;

impl Table {
    /// Creates an empty table. The number of shards is rounded up to a power of two.
    pub fn new(shards: usize) -> Table {
        let count = shards.clamp(1, MAX_SHARDS).next_power_of_two();
        Table { shards: (0..count).map(|_| Mutex::default()).collect() }
    }

    /// Locks the shard of `token`.
    pub fn lock(&self, token: Token) -> ShardGuard<'_> {
        self.lock_shard(self.index(token))
    }

    pub fn lock_shard(&self, index: usize) -> ShardGuard<'_> {
        lock(&self.shards[index])
    }

    /// Locks the shards in ascending order, which is the only order in which several may be held.
    pub fn lock_each(&self) -> impl Iterator<Item = ShardGuard<'_>> {
        self.shards.iter().map(lock)
    }

    /// Splits `range` at the shards' bounds. Returns each part with the index of its shard,
    /// ascending.
    pub fn parts(&self, range: TokenRange) -> impl Iterator<Item = (usize, TokenRange)> {
        (self.index(range.first)..=self.index(range.last))
            .filter_map(move |index| Some((index, self.clip(range, index)?)))
    }

    /// Like [`Table::parts`], but locks each part's shard.
    pub fn lock_parts(
        &self,
        range: TokenRange,
    ) -> impl Iterator<Item = (ShardGuard<'_>, TokenRange)> {
        self.parts(range).map(|(index, part)| (self.lock_shard(index), part))
    }

    /// Splits `range` into [pieces](Shard::pieces) that each have one floor and one promise, and
    /// returns `true` if `test` accepts any of them.
    pub fn any_piece(&self, range: TokenRange, test: impl Fn(&Shard, RangeFloor) -> bool) -> bool {
        self.lock_parts(range)
            .any(|(shard, part)| shard.pieces(part).any(|piece| test(&shard, piece)))
    }

    /// Returns at most `limit` entries in `ranges` (ascending, disjoint) after the key `after`, and
    /// whether more follow.
    ///
    /// They are in key order, without droppable ones. A shard is sorted again only if its keys have
    /// changed.
    pub fn page(
        &self,
        ranges: &[TokenRange],
        after: Option<&Key>,
        limit: usize,
    ) -> (Vec<(Key, Slot)>, bool) {
        self.page_of(ranges, after, limit, |key, slot| Some((key.clone(), slot)))
    }

    /// Like [`Table::page`], but filters and maps each entry with `item`.
    pub fn page_of<T>(
        &self,
        ranges: &[TokenRange],
        after: Option<&Key>,
        limit: usize,
        item: impl Fn(&Key, Slot) -> Option<T>,
    ) -> (Vec<T>, bool) {
        let mut page = Vec::new();
        let first_shard = self.index(after.map_or(Token(0), Key::token));
        for index in first_shard..self.shards.len() {
            let ranges = self.overlapping(index, ranges, |range| *range);
            if ranges.is_empty() {
                continue;
            }

            let mut shard = self.lock_shard(index);
            shard.slots.sort();
            for range in ranges {
                if after.is_some_and(|after| range.last < after.token()) {
                    continue;
                }
                for (key, slot) in shard.slots.sorted(*range, after) {
                    if shard.is_droppable(key, &slot) {
                        continue;
                    }
                    let Some(item) = item(key, slot) else { continue };
                    // Only an entry beyond the limit shows that more follow.
                    if page.len() == limit {
                        return (page, true);
                    }
                    page.push(item);
                }
            }
        }
        (page, false)
    }

    /// Returns the bytes of live records in each segment that has any.
    pub fn usage(&self) -> BTreeMap<u32, Usage> {
        total_usage(self.lock_each())
    }

    /// Returns the bytes of the entries that every compaction keeps.
    pub fn kept_bytes(&self) -> u64 {
        let mut bytes = 0;
        for shard in self.lock_each() {
            for (_, usage) in &shard.usage.0 {
                bytes += usage.kept;
            }
        }
        bytes
    }

    /// Returns the number of entries, and the sum of `count` over all shards.
    pub fn len_and(&self, count: impl Fn(&Shard) -> u64) -> (u64, u64) {
        let mut len = 0;
        let mut sum = 0;
        for shard in self.lock_each() {
            len += shard.len() as u64;
            sum += count(&shard);
        }
        (len, sum)
    }

    /// Returns the number of shards.
    pub fn shards(&self) -> usize {
        self.shards.len()
    }

    /// Returns the index of the shard of `token`.
    pub fn index(&self, token: Token) -> usize {
        // The number of shards is a power of two, so this takes the token's top bits.
        ((u128::from(token.0) * self.shards.len() as u128) >> 64) as usize
    }

    /// Returns a shard's token range.
    fn bounds(&self, index: usize) -> TokenRange {
        // The top bits are the index. The others run from all zeros to all ones.
        let index_bits = self.shards.len().ilog2();
        let first = (index as u64).unbounded_shl(64 - index_bits);
        TokenRange { first: Token(first), last: Token(first | (u64::MAX >> index_bits)) }
    }

    /// Returns the part of `range` that lies in a shard.
    fn clip(&self, range: TokenRange, index: usize) -> Option<TokenRange> {
        let bounds = self.bounds(index);
        let first = range.first.max(bounds.first);
        let last = range.last.min(bounds.last);
        if first <= last { Some(TokenRange { first, last }) } else { None }
    }

    /// Returns the `items` whose ranges (ascending, disjoint) overlap a shard.
    fn overlapping<'a, T>(
        &self,
        index: usize,
        items: &'a [T],
        range: impl Fn(&T) -> TokenRange,
    ) -> &'a [T] {
        let bounds = self.bounds(index);
        let start = items.partition_point(|item| range(item).last < bounds.first);
        let count = items[start..].partition_point(|item| range(item).first <= bounds.last);
        &items[start..start + count]
    }
}

/// The keys, counts and floors of one range of tokens.
#[derive(Debug, Default)]
pub struct Shard {
    /// The number of reads of values. The store counts them here because it holds this lock anyway.
    pub reads: u64,
    slots: Slots,
    /// The number of tombstones, including droppable ones.
    pub tombstones: u64,
    /// The number of those tombstones that are ballots.
    pub ballots: u64,
    /// The number of ballots that are not droppable.
    current_ballots: u64,
    /// The number of droppable entries.
    pub droppable: u64,
    /// The number of droppable entries that are expired values.
    expired: u64,
    /// The number of entries that updates have written: hidden keys, and entries with a lineage.
    pub updated: u64,
    /// The number of intents and transaction records.
    pub unfinished: u64,
    /// The number of transaction records.
    records: u64,
    /// The sum of [`digest_of`] over the entries that are not droppable.
    sum: u64,
    /// The bytes of the entries' records in each WAL segment.
    pub usage: UsageBySegment,
    /// The floors that repair has raised. They go to the range's next owner.
    pub floors: Floors,
    /// The versions up to which puts are rejected, while repair prepares a new floor.
    pub promised: Floors,
    /// The versions up to which data was cleared. They act as floors, and stay when the range moves
    /// away.
    pub cleared: Floors,
    /// The number of values with a TTL, excluding droppable ones.
    pub expiring: u64,
}

impl Shard {
    /// Returns the number of entries, including tombstones and droppable ones.
    pub fn len(&self) -> usize {
        self.slots.len()
    }

    /// Returns the slot of `key`, even if it is droppable.
    #[inline]
    pub fn get(&self, key: &Key) -> Option<Slot> {
        self.slots.get(key)
    }

    /// Returns the slot of `key`, unless it is droppable.
    #[inline]
    pub fn current(&self, key: &Key) -> Option<Slot> {
        self.get(key).filter(|slot| !self.is_droppable(key, slot))
    }

    /// Returns the entries in `range`, including droppable ones, in arbitrary order.
    pub fn within(&self, range: TokenRange) -> impl Iterator<Item = (&Key, Slot)> {
        self.slots.within(range)
    }

    /// Returns the entries in `range` that are not droppable, in arbitrary order.
    pub fn current_within(&self, range: TokenRange) -> impl Iterator<Item = (&Key, Slot)> {
        self.within(range).filter(|(key, slot)| !self.is_droppable(key, slot))
    }

    /// Returns `true` if the entry is at or below its floor, dead by the floor's time, and without
    /// an intent.
    #[inline]
    pub fn is_droppable(&self, key: &Key, slot: &Slot) -> bool {
        // Fast path: most values never expire, so skip the floor lookup.
        if !slot.is_gc_candidate() || slot.has_intent {
            return false;
        }
        let floor = self.floor(key.token());
        slot.version <= floor && slot.is_dead(floor.time)
    }

    /// Inserts or replaces the slot of `key`.
    pub fn insert(&mut self, key: &Key, slot: Slot) {
        let old = self.slots.insert(key, slot);
        self.count_replacement(key, old, slot);
    }

    pub fn remove(&mut self, key: &Key) -> Option<Slot> {
        let slot = self.slots.remove(key)?;
        self.count(key, slot, u64::wrapping_sub);
        Some(slot)
    }

    /// Records that a compaction moved the record of `key`, unless the key has a newer record by
    /// now.
    pub fn relocate(&mut self, key: &Key, from: Location, to: Location) {
        if let Some(slot) = self.get(key)
            && slot.at == from
        {
            self.insert(key, Slot { at: to, ..slot });
        }
    }

    /// Removes the entries in `range` up to the version `upto`, and returns them in arbitrary
    /// order.
    ///
    /// The arguments select one of three cases:
    ///
    /// - `upto` is below `Version::MAX`: the data is deleted, and `upto` becomes a permanent floor.
    /// - `Version::MAX`: the node loses the range, so its floors and promises are reset too.
    /// - `Version::MAX` on a single token: likewise, but the node only drops one key from a range
    ///   that it keeps, so the key's ballot stays.
    pub fn discard(&mut self, range: TokenRange, upto: Version) -> Vec<(Key, Slot)> {
        let mut discarded = self.collect(range, |slot| slot.version <= upto);
        // A removal moves the map's last entry into the gap. Going backwards, that is never an
        // entry that is about to be removed too.
        for (key, _) in discarded.iter().rev() {
            self.remove(key);
        }

        // Changing the floors needs no recount, because every entry that they affect is gone.
        if upto < Version::MAX {
            self.cleared.raise(range, upto);
            return discarded;
        }
        self.floors.forget(range);
        self.promised.forget(range);

        // Put the ballot back. It was removed so that it is counted anew, because it may have been
        // droppable under the old floor.
        if range.first == range.last {
            for (key, slot) in discarded.extract_if(.., |(key, _)| key.is_ballot()) {
                self.insert(&key, slot);
            }
        }
        discarded
    }

    /// Returns `true` if [`Shard::discard`] would change anything.
    pub fn would_discard(&self, range: TokenRange, upto: Version) -> bool {
        if upto < Version::MAX {
            return self.cleared.pieces(range).any(|(_, cleared)| cleared < upto);
        }
        let has_entries = self.within(range).next().is_some();
        has_entries || !self.range_floors(range).is_empty()
    }

    /// Returns the version up to which a missing key counts as deleted.
    pub fn floor(&self, token: Token) -> Version {
        self.floors.at(token).max(self.cleared.at(token))
    }

    /// Returns the version at or below which puts and hints are rejected: the higher of floor and
    /// promise.
    pub fn bound(&self, token: Token) -> Version {
        self.floor(token).max(self.promised.at(token))
    }

    /// Splits `range` wherever its floor or its promise changes. Unlike in [`Shard::range_floors`],
    /// a promise may be below the floor.
    pub fn pieces(&self, range: TokenRange) -> impl Iterator<Item = RangeFloor> {
        self.promised.pieces(range).flat_map(|(piece, promised)| {
            self.floors.pieces(piece).map(move |(range, floor)| RangeFloor {
                range,
                floor,
                promised,
            })
        })
    }

    /// Returns the floors and promises that go with `range` to its next owner, ascending.
    pub fn range_floors(&self, range: TokenRange) -> Vec<RangeFloor> {
        let mut floors = Vec::new();
        for piece in self.pieces(range) {
            let promised = piece.promised.max(piece.floor);
            if promised > Version::ZERO {
                floors.push(RangeFloor { promised, ..piece });
            }
        }
        floors
    }

    /// Raises the floor of `range`, in O(keys of the shard).
    pub fn raise_floor(&mut self, range: TokenRange, floor: Version) {
        // The floor determines which entries are droppable, so recount the candidates.
        let candidates = self.collect(range, Slot::is_gc_candidate);
        for (key, slot) in &candidates {
            self.count(key, *slot, u64::wrapping_sub);
        }
        self.floors.raise(range, floor);
        for (key, slot) in &candidates {
            self.count(key, *slot, u64::wrapping_add);
        }
    }

    /// Returns copies of the entries in `range` that `select` accepts, in arbitrary order.
    fn collect(&self, range: TokenRange, select: impl Fn(&Slot) -> bool) -> Vec<(Key, Slot)> {
        self.within(range)
            .filter(|(_, slot)| select(slot))
            .map(|(key, slot)| (key.clone(), slot))
            .collect()
    }
}

/// More shards would only waste memory: an empty one takes a few hundred bytes.
const MAX_SHARDS: usize = 65_536;
