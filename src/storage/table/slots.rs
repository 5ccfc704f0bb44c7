//! The slots of one shard by their keys, packed so that each is one cache line.
//!
//! Nearly all the time of a lookup goes to waiting for cold memory, one line after the other. So there is nothing before
//! the buckets, no tags and no chains: a key's token says in which bucket it lies, or which others it lies behind (linear
//! probing; Knuth, "The Art of Computer Programming", volume 3, section 6.4), and the bucket holds the key, a short one
//! entirely, and all that a read asks of its version. Most lookups touch one line, the others neighbours of it, which
//! come along.
//!
//! When a value expires does not fit, and few values do: that is kept beside the buckets, by key, and a flag in the
//! bucket says whether to look there.
//!
//! Caveats: a key that expires takes one more lookup, and is held twice. A record's length has 30 bits. A quarter of
//! the buckets at least is empty, and seven tenths at most, but for the fewest there are. A walk
//! leaves four bytes a key behind, its order.

use std::collections::HashMap;
use std::mem;

use super::hint::Hinted;
use super::{LINE, Slot};
use crate::storage::cache::CacheIndex;
use crate::storage::log::Location;
use crate::storage::record::MAX_RECORD_BYTES;
use crate::types::{ByToken, Key, Time, Token, TokenRange, Version};

/// A map from keys to slots.
#[derive(Debug)]
#[repr(C)]
pub(super) struct Slots {
    /// A power of two of them, or none at first. Between a key's home and its bucket none is empty.
    buckets: Box<[Option<Bucket>]>,
    len: usize,
    /// The places of the buckets in the order of their keys, sorted for the first page of a walk and kept for the next
    /// ones. Out of date if it has another length than `len`: a key that goes or moves empties it.
    order: Vec<u32>,
    /// Of each bucket whose flag says so, and of no other key. Never walked, as its order is nobody's.
    expiries: HashMap<Key, Time, ByToken<SHARD_BITS_BETWEEN>>,
    hinted: Hinted<Option<Bucket>>,
}

impl Slots {
    /// The first so many bytes are what a lookup reads, unless the key expires.
    pub(super) const LOOKED_AT: usize = size_of::<Box<[Option<Bucket>]>>();

    pub(super) fn new(hinted: Hinted<Option<Bucket>>) -> Slots {
        Slots { buckets: Box::default(), len: 0, order: Vec::new(), expiries: HashMap::default(), hinted }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, key: &Key) -> Option<Slot> {
        let bucket = self.buckets.get(self.place_of(key))?.as_ref()?;
        Some(self.slot(bucket))
    }

    /// Returns what was held of `key`.
    pub(super) fn insert(&mut self, key: &Key, slot: Slot) -> Option<Slot> {
        if self.len >= self.buckets.len() / 4 * 3 {
            self.resize((self.buckets.len() * 2).max(LEAST_BUCKETS));
        }
        let place = self.place_of(key);
        let packed = PackedSlot::new(slot);
        let old = match &mut self.buckets[place] {
            Some(held) => Some(mem::replace(&mut held.packed, packed)),
            empty => {
                *empty = Some(Bucket { key: key.clone(), packed });
                self.len += 1;
                None
            }
        };
        let old = old.map(|old| old.slot(self.take_expiry(key, old)));
        if let Some(at) = slot.expires {
            self.expiries.insert(key.clone(), at);
        }
        old
    }

    pub(super) fn remove(&mut self, key: &Key) -> Option<Slot> {
        let place = self.place_of(key);
        let Bucket { packed, .. } = self.buckets.get_mut(place)?.take()?;
        self.len -= 1;
        self.order = Vec::new();
        self.close(place);
        let slot = packed.slot(self.take_expiry(key, packed));
        // To half of them: then neither the next inserts nor the next removals move them again.
        if self.len < self.buckets.len() / 16 * 5 && self.buckets.len() > LEAST_BUCKETS {
            self.resize(self.buckets.len() / 2);
        }
        Some(slot)
    }

    pub(super) fn set_cached(&mut self, key: &Key, cached: CacheIndex) {
        let place = self.place_of(key);
        if let Some(Some(bucket)) = self.buckets.get_mut(place) {
            bucket.packed.cached = cached;
        }
    }

    /// Whether any value expires.
    pub(super) fn any_expires(&self) -> bool {
        !self.expiries.is_empty()
    }

    /// All of them, in no order.
    pub(super) fn buckets(&self) -> impl Iterator<Item = &Bucket> {
        self.buckets.iter().flatten()
    }

    /// The buckets in `range` after the key `after`, in the order of their keys. Call [`Slots::sort`] first.
    pub(super) fn sorted(&self, range: TokenRange, after: Option<&Key>) -> impl Iterator<Item = &Bucket> {
        let bucket = |place: &u32| self.buckets.get(*place as usize)?.as_ref();
        let is_before = |key: &Key| key.token() < range.first || after.is_some_and(|after| key <= after);
        let start = self.order.partition_point(|place| bucket(place).is_some_and(|bucket| is_before(&bucket.key)));
        let behind = self.order.get(start..).unwrap_or_default().iter().filter_map(bucket);
        behind.take_while(move |bucket| bucket.key.token() <= range.last)
    }

    /// Prepares [`Slots::sorted`]. O(1) if the keys are those of the last time.
    pub(super) fn sort(&mut self) {
        if self.order.len() == self.len {
            return;
        }
        let places = (0_u32..).zip(&self.buckets);
        let keys = places.filter_map(|(place, held)| Some((&held.as_ref()?.key, place)));
        // Beside each key its token, which nearly always decides: comparing does not go back to the buckets.
        let mut order: Vec<(Token, &Key, u32)> = keys.map(|(key, place)| (key.token(), key, place)).collect();
        order.sort_unstable();
        self.order = order.into_iter().map(|(_, _, place)| place).collect();
    }

    /// What one of these buckets holds.
    pub(super) fn slot(&self, Bucket { key, packed }: &Bucket) -> Slot {
        let expires = if packed.expires() { self.expiries.get(key).copied() } else { None };
        packed.slot(expires)
    }

    fn take_expiry(&mut self, key: &Key, packed: PackedSlot) -> Option<Time> {
        if !packed.expires() {
            return None;
        }
        let expiry = self.expiries.remove(key);
        if self.expiries.len() < self.expiries.capacity() / 4 {
            self.expiries.shrink_to(self.expiries.len() * 2);
        }
        expiry
    }

    /// Where `key` is, or else the empty bucket where it would be put.
    fn place_of(&self, key: &Key) -> usize {
        let mut place = self.home(key);
        while let Some(Some(held)) = self.buckets.get(place)
            && held.key != *key
        {
            place = self.behind(place);
        }
        place
    }

    /// Shards are cut by the token's top bits: the low ones are uniform within a shard.
    fn home(&self, key: &Key) -> usize {
        key.token().0 as usize & self.buckets.len().wrapping_sub(1)
    }

    fn behind(&self, place: usize) -> usize {
        (place + 1) & (self.buckets.len() - 1)
    }

    /// Moves into the bucket that became empty what lies there only because it was not.
    fn close(&mut self, mut empty: usize) {
        let mask = self.buckets.len() - 1;
        let mut place = self.behind(empty);
        while let Some(held) = &self.buckets[place] {
            let from_home = place.wrapping_sub(self.home(&held.key)) & mask;
            if from_home >= place.wrapping_sub(empty) & mask {
                self.buckets.swap(empty, place);
                empty = place;
            }
            place = self.behind(place);
        }
    }

    fn resize(&mut self, count: usize) {
        let old = mem::replace(&mut self.buckets, (0..count).map(|_| None).collect());
        for bucket in old.into_iter().flatten() {
            let place = self.place_of(&bucket.key);
            self.buckets[place] = Some(bucket);
        }
        self.order = Vec::new();
        self.hinted.moved(&self.buckets);
    }
}

/// So few that empty shards cost little.
const LEAST_BUCKETS: usize = 4;

/// A key and its slot: one cache line.
#[derive(Debug)]
#[repr(align(64))]
pub(super) struct Bucket {
    key: Key,
    packed: PackedSlot,
}

const _: () = assert!(align_of::<Bucket>() == LINE && size_of::<Option<Bucket>>() == LINE);

impl Bucket {
    pub(super) fn key(&self) -> &Key {
        &self.key
    }
}

/// A slot but for its expiry.
#[derive(Clone, Copy, Debug)]
struct PackedSlot {
    version: Version,
    segment: u32,
    offset: u32,
    length_and_flags: u32,
    cached: CacheIndex,
}

impl PackedSlot {
    fn new(slot: Slot) -> PackedSlot {
        let Slot { version, expires, tombstone, at: Location { segment, offset, length }, cached } = slot;
        debug_assert!(length <= LENGTH, "the log takes no record of {length} bytes");
        let flags = if tombstone { TOMBSTONE } else { 0 } | if expires.is_some() { EXPIRES } else { 0 };
        PackedSlot { version, segment, offset, length_and_flags: length & LENGTH | flags, cached }
    }

    fn expires(self) -> bool {
        self.length_and_flags & EXPIRES != 0
    }

    fn slot(self, expires: Option<Time>) -> Slot {
        let PackedSlot { version, segment, offset, length_and_flags, cached } = self;
        let at = Location { segment, offset, length: length_and_flags & LENGTH };
        Slot { version, expires, tombstone: length_and_flags & TOMBSTONE != 0, at, cached }
    }
}

/// The flags lie above the length, which they leave room enough: a longer record is neither written nor read back.
const TOMBSTONE: u32 = 1 << 31;
const EXPIRES: u32 = 1 << 30;
const LENGTH: u32 = EXPIRES - 1;
const _: () = assert!(MAX_RECORD_BYTES <= LENGTH as usize);

/// The map of expiries takes a bucket from a hash's low bits and a tag from its top seven. Shards are cut by the token's
/// top bits: turned by half, these lie in between.
const SHARD_BITS_BETWEEN: u32 = 32;

#[cfg(test)]
mod tests;
