//! Where the newest record of each key is: shards with digests.
//!
//! The table is cut by the token's top bits into shards, each behind its own lock, so that walking the shards in turn
//! walks the tokens in order. Within a shard keys lie by their tokens' low bits, because nearly every call looks one key
//! up. The first page of a walk sorts them by (token, key), and the next ones go on in that order. A shard keeps beside
//! its keys what would be expensive to count again: keys and tombstones, the sum of its versions' digests, the bytes of
//! live records in each log segment, and the floors of its tokens. A digest of ranges takes whole shards at their sum and
//! walks only those that they cut.
//!
//! A lookup mostly waits for cold memory, so it is made to touch little: one cache line of its shard, and mostly one of
//! the shard's map (see `slots`).
//!
//! What is dead at or below its floor is *droppable*: a tombstone, or a value that had expired by the floor's time. Every
//! replica has it, and each drops it when it comes to a merge. Until then nobody is told of it, so that replicas that have
//! dropped it and replicas that have not are alike.
//!
//! Caveats: the table holds every key in memory, its values nowhere. A page or a digest over several shards locks
//! them one by one: it is exact for each shard, not for one moment. Nothing here does I/O.

use std::collections::BTreeMap;
use std::mem::offset_of;
use std::ops::RangeInclusive;

use super::cache::CacheIndex;
use super::log::Location;
use super::prefetch::prefetch;
use crate::sync::{Arc, Mutex, MutexGuard, PoisonError};
use crate::types::{Entry, Key, KeyCounts, RangeFloor, Time, Token, TokenRange, Value, Version};
pub(super) use counts::Usage;
pub(super) use digest::digest_of;
use floors::Floors;
pub(super) use floors::clip;
use hint::{Hint, Hinted};
use slots::{Bucket, Slots};

mod counts;
mod digest;
mod floors;
mod hint;
mod slots;
#[cfg(test)]
mod tests;

/// What the table knows of a key's newest version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Slot {
    /// The version.
    pub(super) version: Version,
    /// When its value stops being visible.
    pub(super) expires: Option<Time>,
    /// Whether it is a delete.
    pub(super) tombstone: bool,
    /// Its record.
    pub(super) at: Location,
    /// Where in the cache its value is, if it is there.
    pub(super) cached: CacheIndex,
}

impl Slot {
    /// What the table knows of `entry`, whose record is `at`.
    pub(super) fn new(entry: &Entry, at: Location, cached: CacheIndex) -> Slot {
        Slot { version: entry.version, expires: entry.expires, tombstone: entry.value.is_none(), at, cached }
    }

    /// Whether it is dead now, or will be.
    fn dies(&self) -> bool {
        self.tombstone || self.expires.is_some()
    }

    /// Whether it says at `now` that the key has no value.
    pub(super) fn is_dead(&self, now: Time) -> bool {
        self.tombstone || self.expires.is_some_and(|at| at <= now)
    }

    /// The version, with this value.
    pub(super) fn entry(&self, value: Option<Value>) -> Entry {
        Entry { value, version: self.version, expires: self.expires }
    }
}

/// The shards. Thread-safe.
#[derive(Debug)]
pub(super) struct Table {
    /// A power of two of them, by the token's top bits.
    shards: Box<[Aligned]>,
    hints: Arc<[Hint<Option<Bucket>>]>,
}

/// A shard that begins with a cache line.
#[derive(Debug)]
#[repr(align(64))]
struct Aligned(Mutex<Shard>);

/// One lock's worth of the table.
pub(super) type ShardGuard<'a> = MutexGuard<'a, Shard>;

impl Table {
    /// An empty table of `shards` shards, rounded up to a power of two.
    pub(super) fn new(shards: usize) -> Table {
        let count = shards.clamp(1, MAX_SHARDS).next_power_of_two();
        let hints: Arc<[Hint<Option<Bucket>>]> = (0..count).map(|_| Hint::new()).collect();
        let shard = |shard| Shard::empty(Hinted { hints: Arc::clone(&hints), shard });
        Table { shards: (0..count).map(|index| Aligned(Mutex::new(shard(index)))).collect(), hints }
    }

    /// The shard that holds `token`.
    pub(super) fn lock(&self, token: Token) -> ShardGuard<'_> {
        self.lock_shard(self.index(token))
    }

    /// Has the processor fetch what a lookup of `token` will read first, without waiting for it.
    #[inline]
    pub(super) fn prefetch(&self, token: Token) {
        let index = self.index(token);
        prefetch(&raw const self.shards[index]);
        self.hints[index].fetch(token);
    }

    /// Every shard, locked in ascending order: the one order in which more than one may be held.
    pub(super) fn lock_all(&self) -> Vec<ShardGuard<'_>> {
        (0..self.shards.len()).map(|index| self.lock_shard(index)).collect()
    }

    /// The parts of `range` with the indices of their shards, ascending.
    pub(super) fn parts(&self, range: TokenRange) -> impl Iterator<Item = (usize, TokenRange)> + use<'_> {
        let shards = self.index(range.first)..=self.index(range.last);
        shards.filter_map(move |index| Some((index, clip(range, self.bounds(index))?)))
    }

    /// A shard by its index, as [`Table::parts`] gives it.
    pub(super) fn lock_shard(&self, index: usize) -> ShardGuard<'_> {
        // No method of a shard can panic half-way, so a poisoned one is whole.
        self.shards[index].0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// At most `limit` versions in `ranges` (ascending, disjoint) after the key `after`, in (token, key) order, and
    /// whether more follow; droppable tombstones are left out. Sorts the shards it takes, unless a page before it did and
    /// no key was added or removed since.
    pub(super) fn page(&self, ranges: &[TokenRange], after: Option<&Key>, limit: usize) -> (Vec<(Key, Slot)>, bool) {
        let mut page = Vec::new();
        let first = after.map_or(Token(0), Key::token);
        for index in self.index(first)..self.shards.len() {
            let bounds = self.bounds(index);
            let start = ranges.partition_point(|range| range.last < bounds.first);
            let end = ranges.partition_point(|range| range.first <= bounds.last);
            let Some(ranges) = ranges.get(start..end).filter(|ranges| !ranges.is_empty()) else { continue };
            // One more than wanted tells whether more follow.
            let wanted = (limit - page.len()).saturating_add(1);
            page.extend(self.lock_shard(index).first(ranges, after, wanted));
            if page.len() > limit {
                page.truncate(limit);
                return (page, true);
            }
        }
        (page, false)
    }

    /// Bytes of live records in each log segment that has any, over all shards.
    pub(super) fn usage(&self) -> BTreeMap<u32, Usage> {
        let mut total = BTreeMap::<u32, Usage>::new();
        for index in 0..self.shards.len() {
            for (segment, usage) in self.lock_shard(index).usage() {
                total.entry(segment).or_default().add(usage);
            }
        }
        total
    }

    /// How many versions are droppable, and how many are not.
    pub(super) fn droppable(&self) -> (u64, u64) {
        (0..self.shards.len()).fold((0, 0), |(droppable, lasting), index| {
            let shard = self.lock_shard(index);
            (droppable + shard.droppable, lasting + shard.slots.len() as u64 - shard.droppable)
        })
    }

    /// How many versions there are; and how many are dead, or will be, and are not droppable.
    pub(super) fn held_and_gc_candidates(&self) -> (u64, u64) {
        (0..self.shards.len()).fold((0, 0), |(held, gc_candidates), index| {
            let shard = self.lock_shard(index);
            (held + shard.len() as u64, gc_candidates + shard.gc_candidates())
        })
    }

    /// How many shards there are.
    pub(super) fn shards(&self) -> usize {
        self.shards.len()
    }

    fn index(&self, token: Token) -> usize {
        // Two shifts, because the whole width is one too many for a single shard.
        (token.0 >> 1 >> (63 - self.bits())) as usize
    }

    fn bounds(&self, index: usize) -> TokenRange {
        let first = (index as u64) << 1 << (63 - self.bits());
        TokenRange { first: Token(first), last: Token(first | u64::MAX >> self.bits()) }
    }

    fn bits(&self) -> u32 {
        self.shards.len().ilog2()
    }
}

/// A range of tokens: its keys, and what is counted of them. What a read needs comes first, to share the line of the
/// lock.
#[derive(Debug)]
#[repr(C)]
pub(super) struct Shard {
    /// Reads of values, for whoever counts them under this lock.
    pub(super) reads: u64,
    slots: Slots,
    tombstones: u64,
    /// Tombstones and values that are droppable.
    droppable: u64,
    /// The values among them.
    expired: u64,
    /// The sum over versions that are not droppable.
    sum: u64,
    /// By segment, ascending; none is zero.
    usage: Vec<(u32, Usage)>,
    floors: Floors,
    promised: Floors,
    cleared: Floors,
    databases: KeyCounts,
}

/// The lock's word takes eight bytes of its line.
const _: () = assert!(offset_of!(Shard, slots) + Slots::LOOKED_AT <= LINE - 8);

impl Shard {
    fn empty(hinted: Hinted<Option<Bucket>>) -> Shard {
        Shard {
            reads: 0,
            slots: Slots::new(hinted),
            tombstones: 0,
            droppable: 0,
            expired: 0,
            sum: 0,
            usage: Vec::new(),
            floors: Floors::default(),
            promised: Floors::default(),
            cleared: Floors::default(),
            databases: KeyCounts::default(),
        }
    }

    /// The newest version of `key`, unless it is droppable.
    pub(super) fn current(&self, key: &Key) -> Option<Slot> {
        self.get(key).filter(|slot| !self.is_droppable(key, slot))
    }

    /// Whether a merge may drop what `slot` says of `key`: it is at or below its floor, and dead by the floor's time.
    pub(super) fn is_droppable(&self, key: &Key, slot: &Slot) -> bool {
        // Most values never expire, and need no look at the floors.
        slot.dies() && {
            let floor = self.floor(key.token());
            slot.version <= floor && slot.is_dead(floor.time)
        }
    }

    /// The newest version of `key`, whatever it is.
    pub(super) fn get(&self, key: &Key) -> Option<Slot> {
        self.slots.get(key)
    }

    /// Holds this version of `key` in place of any other.
    pub(super) fn insert(&mut self, key: &Key, slot: Slot) {
        self.count(key, slot);
        if let Some(old) = self.slots.insert(key, slot) {
            self.uncount(key, old);
        }
    }

    /// Notes where in the cache the value of `key` is now.
    pub(super) fn set_cached(&mut self, key: &Key, place: CacheIndex) {
        self.slots.set_cached(key, place);
    }

    /// Forgets `key`.
    pub(super) fn remove(&mut self, key: &Key) -> Option<Slot> {
        let slot = self.slots.remove(key)?;
        self.uncount(key, slot);
        Some(slot)
    }

    /// Notes that the record of `key` moved, if the table still means that record.
    pub(super) fn relocate(&mut self, key: &Key, from: Location, to: Location) {
        if let Some(slot) = self.get(key).filter(|slot| slot.at == from) {
            self.insert(key, Slot { at: to, ..slot });
        }
    }

    /// Forgets what is held of `range` with a version at or below `upto`, and returns it in the order of its keys.
    /// Everything (`Version::MAX`) is what a node does that loses the range: its floors and promises go too, for they were
    /// the range's. Less is a clearing: it stays a floor for good.
    pub(super) fn discard(&mut self, range: TokenRange, upto: Version) -> Vec<(Key, Slot)> {
        let doomed = self.within(range).filter(|(_, slot)| slot.version <= upto);
        let mut doomed: Vec<(Key, Slot)> = doomed.map(|(key, slot)| (key.clone(), slot)).collect();
        doomed.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        for (key, _) in &doomed {
            self.remove(key);
        }
        // No tombstone is left whose place among the droppable ones these floors could change.
        match upto {
            Version::MAX => {
                self.floors.forget(range);
                self.promised.forget(range);
            }
            upto => self.cleared.raise(range, upto),
        }
        doomed
    }

    /// The versions in `range`, in no order.
    pub(super) fn within(&self, range: TokenRange) -> impl Iterator<Item = (&Key, Slot)> {
        let buckets = self.slots.buckets().filter(move |bucket| range.contains(bucket.key().token()));
        buckets.map(|bucket| (bucket.key(), self.slots.slot(bucket)))
    }

    /// The versions whose records are in these segments, in no order. O(keys).
    pub(super) fn recorded_in(&self, segments: &RangeInclusive<u32>) -> impl Iterator<Item = (&Key, Slot)> {
        self.within(TokenRange::ALL).filter(|(_, slot)| segments.contains(&slot.at.segment))
    }

    /// The first `limit` versions in `ranges` (ascending, disjoint) after the key `after`, in order.
    fn first(&mut self, ranges: &[TokenRange], after: Option<&Key>, limit: usize) -> Vec<(Key, Slot)> {
        self.slots.sort();
        let ahead = ranges.iter().filter(|range| after.is_none_or(|after| after.token() <= range.last));
        let found = ahead.flat_map(|range| self.slots.sorted(*range, after));
        let found = found.map(|bucket| (bucket.key(), self.slots.slot(bucket)));
        let lasting = found.filter(|(key, slot)| self.droppable == 0 || !self.is_droppable(key, slot));
        lasting.take(limit).map(|(key, slot)| (key.clone(), slot)).collect()
    }

    /// Versions at or below this are refused for a key of this token that is not held.
    pub(super) fn floor(&self, token: Token) -> Version {
        self.floors.at(token).max(self.cleared.at(token))
    }

    /// New versions at or below this are refused of those who may bring what no other replica has.
    pub(super) fn bound(&self, token: Token) -> Version {
        self.floor(token).max(self.promised.at(token))
    }

    /// What was promised in `range`: pieces that cover it, ascending, at zero where a floor covers the promise.
    pub(super) fn promises(&self, range: TokenRange) -> Vec<(TokenRange, Version)> {
        let above = |(piece, promised): (TokenRange, Version)| {
            let floors = self.floors.pieces(piece).into_iter();
            floors.map(move |(part, floor)| (part, if floor >= promised { Version::ZERO } else { promised }))
        };
        self.promised.pieces(range).into_iter().flat_map(above).collect()
    }

    /// [`Shard::bound`] in `range`: pieces that cover it, ascending.
    pub(super) fn bounds(&self, range: TokenRange) -> Vec<(TokenRange, Version)> {
        let promised = self.promised.pieces(range).into_iter();
        promised
            .flat_map(|(piece, _)| self.floors.pieces(piece))
            .map(|(part, _)| (part, self.bound(part.first)))
            .collect()
    }

    /// What goes with `range` to its next owner: pieces, ascending, those without floor or promise left out.
    pub(super) fn range_floors(&self, range: TokenRange) -> Vec<RangeFloor> {
        let promised = self.promised.pieces(range).into_iter();
        let pieces = promised.flat_map(|(piece, promised)| {
            let floors = self.floors.pieces(piece).into_iter();
            floors.map(move |(range, floor)| RangeFloor { range, floor, promised: promised.max(floor) })
        });
        pieces.filter(|piece| piece.promised > Version::ZERO).collect()
    }

    /// The floors that were raised in `range`: pieces that cover it, ascending.
    pub(super) fn floors(&self, range: TokenRange) -> Vec<(TokenRange, Version)> {
        self.floors.pieces(range)
    }

    /// Up to where `range` was cleared: pieces that cover it, ascending.
    pub(super) fn cleared(&self, range: TokenRange) -> Vec<(TokenRange, Version)> {
        self.cleared.pieces(range)
    }

    /// Raises the floor of `range`, O(keys in it).
    pub(super) fn raise_floor(&mut self, range: TokenRange, floor: Version) {
        // The floor decides what is droppable, so that is counted out before it moves, and in after.
        let mortal = self.within(range).filter(|(_, slot)| slot.dies());
        let mortal: Vec<(Key, Slot)> = mortal.map(|(key, slot)| (key.clone(), slot)).collect();
        for (key, slot) in &mortal {
            self.uncount(key, *slot);
        }
        self.floors.raise(range, floor);
        for (key, slot) in &mortal {
            self.count(key, *slot);
        }
    }

    /// Promises `range` up to `upto`, where it is not promised further already.
    pub(super) fn promise(&mut self, range: TokenRange, upto: Version) {
        self.promised.raise(range, upto);
    }

    /// Whether [`Shard::discard`] would change anything.
    pub(super) fn would_discard(&self, range: TokenRange, upto: Version) -> bool {
        match upto {
            Version::MAX => self.within(range).next().is_some() || !self.range_floors(range).is_empty(),
            upto => self.cleared.pieces(range).iter().any(|(_, cleared)| *cleared < upto),
        }
    }

    /// Keys, with a value or a tombstone.
    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }
}

/// Bytes of a cache line.
const LINE: usize = 64;
/// More would only cost memory: each shard is some hundred bytes when empty.
const MAX_SHARDS: usize = 65_536;
