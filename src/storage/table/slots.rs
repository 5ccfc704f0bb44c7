//! The hash table of one shard. Each bucket is one cache line.
//!
//! A lookup mostly waits for cold memory, so the table has no tags and no chains. The token's low bits choose the bucket,
//! and collisions go to the next one (linear probing; Knuth, "The Art of Computer Programming", volume 3, section 6.4).
//! The bucket holds the key, inline if it is short, and all that a read needs. Most lookups touch one line.
//!
//! An expiry time does not fit, and few values have one. So expiry times are in a second map, and a flag in the bucket
//! says when to look there. Between 30 % and 75 % of the buckets are full, except in the smallest table.

use std::collections::HashMap;
use std::mem;

use super::Slot;
use crate::storage::cache::CacheIndex;
use crate::storage::cache_line::{CacheLine, LineAddresses};
use crate::storage::log::Location;
use crate::storage::record::MAX_RECORD_BYTES;
use crate::types::{ByToken, Key, Time, Token, TokenRange, Version};

/// A map from keys to slots.
#[derive(Debug, Default)]
#[repr(C)]
pub struct Slots {
    /// Their number is 0 or a power of two. No bucket between a key's home and its position is empty.
    buckets: Box<[CacheLine<Option<Bucket>>]>,
    pub len: usize,
    /// The positions of the full buckets in key order, kept from one page to the next. It is out of date if its length
    /// differs from `len`, so it is emptied when a key is removed or moved.
    order: Vec<u32>,
    /// The expiry times of the flagged buckets. All tokens here have the same top bits, so the hash rotates them away.
    expiries: HashMap<Key, Time, ByToken<32>>,
    /// The place to publish the address of `buckets` for prefetching, and this shard's index there.
    addresses: (LineAddresses, usize),
}

type Bucket = (Key, PackedSlot);

impl Slots {
    pub fn new(addresses: LineAddresses, shard: usize) -> Slots {
        Slots { addresses: (addresses, shard), ..Slots::default() }
    }

    pub fn get(&self, key: &Key) -> Option<Slot> {
        let bucket = self.bucket(self.position(key))?;
        let (_, slot) = self.unpack(bucket);
        Some(slot)
    }

    /// Inserts or replaces the slot of `key`, and returns the old one.
    pub fn insert(&mut self, key: &Key, slot: Slot) -> Option<Slot> {
        // Some buckets must stay empty: the search for a missing key ends only at an empty one.
        if self.len >= self.buckets.len() / 4 * 3 {
            self.resize((self.buckets.len() * 2).max(MIN_BUCKETS));
        }

        let position = self.position(key);
        let packed = PackedSlot::new(slot);
        let old = match &mut self.buckets[position].0 {
            Some((_, old)) => Some(mem::replace(old, packed)),
            empty => {
                *empty = Some((key.clone(), packed));
                self.len += 1;
                None
            }
        };

        // The old expiry time goes first, because the new one has the same key in the map.
        let old = old.map(|old| self.take_expiry(key, old));
        if let Some(at) = slot.expires {
            self.expiries.insert(key.clone(), at);
        }
        old
    }

    pub fn remove(&mut self, key: &Key) -> Option<Slot> {
        let position = self.position(key);
        let (_, packed) = self.buckets.get_mut(position)?.0.take()?;
        self.len -= 1;
        self.order = Vec::new();
        self.close_gap(position);

        // Halved, the table is far from both limits, so the next inserts and removals do not resize it again.
        if self.len < self.buckets.len() / 16 * 5 {
            self.resize(self.buckets.len() / 2);
        }
        Some(self.take_expiry(key, packed))
    }

    pub fn set_cached(&mut self, key: &Key, cached: CacheIndex) {
        if let Some(CacheLine(Some((_, packed)))) = self.buckets.get_mut(self.position(key)) {
            packed.cached = cached;
        }
    }

    /// Returns `true` if any entry has an expiry time.
    pub fn any_expires(&self) -> bool {
        !self.expiries.is_empty()
    }

    /// Returns the entries in `range`, in no order.
    pub fn within(&self, range: TokenRange) -> impl Iterator<Item = (&Key, Slot)> {
        let buckets = self.buckets.iter().filter_map(|line| line.0.as_ref());
        buckets.filter(move |(key, _)| range.contains(key.token())).map(|bucket| self.unpack(bucket))
    }

    /// Returns the entries in `range` after the key `after`, in key order. Call [`Slots::sort`] first.
    pub fn sorted(&self, range: TokenRange, after: Option<&Key>) -> impl Iterator<Item = (&Key, Slot)> {
        let bucket = |position: &u32| self.bucket(*position as usize);
        let is_before = |(key, _): &Bucket| key.token() < range.first || after.is_some_and(|after| key <= after);
        let start = self.order.partition_point(|position| bucket(position).is_some_and(is_before));
        let ahead = &self.order[start..];
        let buckets = ahead.iter().filter_map(bucket).take_while(move |(key, _)| key.token() <= range.last);
        buckets.map(|bucket| self.unpack(bucket))
    }

    /// Prepares [`Slots::sorted`]. It takes O(1) if the keys have not changed since the last call.
    pub fn sort(&mut self) {
        if self.order.len() == self.len {
            return;
        }

        // The token nearly always decides, so with a copy of it a comparison need not go back to the buckets.
        let mut order: Vec<(Token, &Key, u32)> = Vec::new();
        for (position, line) in (0_u32..).zip(&self.buckets) {
            if let Some((key, _)) = &line.0 {
                order.push((key.token(), key, position));
            }
        }
        order.sort_unstable();
        self.order = order.into_iter().map(|(_, _, position)| position).collect();
    }

    fn bucket(&self, position: usize) -> Option<&Bucket> {
        self.buckets.get(position)?.0.as_ref()
    }

    #[inline]
    fn unpack<'a>(&self, (key, packed): &'a Bucket) -> (&'a Key, Slot) {
        (key, packed.unpack(|| self.expiries.get(key).copied()))
    }

    /// Unpacks a slot that has left the table, and removes its expiry time.
    fn take_expiry(&mut self, key: &Key, packed: PackedSlot) -> Slot {
        packed.unpack(|| {
            let expiry = self.expiries.remove(key);
            if self.expiries.len() < self.expiries.capacity() / 4 {
                self.expiries.shrink_to(self.expiries.len() * 2);
            }
            expiry
        })
    }

    /// Returns the position of `key`, or of the empty bucket that it would be put in.
    #[inline]
    fn position(&self, key: &Key) -> usize {
        let mut position = self.wrap(key.token().0 as usize);
        while self.bucket(position).is_some_and(|(other, _)| other != key) {
            position = self.wrap(position + 1);
        }
        position
    }

    fn wrap(&self, position: usize) -> usize {
        // The length is a power of two, so the mask is the remainder. With no buckets, every position is out of bounds.
        position & self.buckets.len().wrapping_sub(1)
    }

    /// Moves the keys after the `empty` bucket back, as far as their homes allow (backward shift deletion).
    fn close_gap(&mut self, mut empty: usize) {
        let mut position = self.wrap(empty + 1);
        while let Some((key, _)) = self.bucket(position) {
            let from_home = self.wrap(position.wrapping_sub(key.token().0 as usize));
            let from_gap = self.wrap(position.wrapping_sub(empty));
            // A key must not move before its home, because a search starts there and goes only forward.
            if from_home >= from_gap {
                self.buckets.swap(empty, position);
                empty = position;
            }
            position = self.wrap(position + 1);
        }
    }

    fn resize(&mut self, count: usize) {
        let old = mem::replace(&mut self.buckets, (0..count).map(|_| CacheLine(None)).collect());
        for bucket in old.into_iter().filter_map(|line| line.0) {
            let position = self.position(&bucket.0);
            self.buckets[position].0 = Some(bucket);
        }
        self.order = Vec::new();

        let (addresses, shard) = &self.addresses;
        addresses.set(*shard, &self.buckets);
    }
}

/// The smallest table. It is small so that nearly empty shards cost little.
const MIN_BUCKETS: usize = 4;

/// A slot without its expiry time, in 32 bytes.
#[derive(Clone, Copy, Debug)]
struct PackedSlot {
    version: Version,
    /// The top four bits of its length are the flags [`TOMBSTONE`], [`EXPIRES`], [`HAS_LINEAGE`] and [`HAS_INTENT`].
    at: Location,
    cached: CacheIndex,
}

impl PackedSlot {
    fn new(Slot { version, expires, tombstone, has_lineage, has_intent, at, cached }: Slot) -> PackedSlot {
        debug_assert!(at.length <= LENGTH, "the log takes no record of {} bytes", at.length);
        let tombstone_flag = if tombstone { TOMBSTONE } else { 0 };
        let expiry_flag = if expires.is_some() { EXPIRES } else { 0 };
        let lineage_flag = if has_lineage { HAS_LINEAGE } else { 0 };
        let intent_flag = if has_intent { HAS_INTENT } else { 0 };
        let flags = tombstone_flag | expiry_flag | lineage_flag | intent_flag;
        PackedSlot { version, at: Location { length: at.length | flags, ..at }, cached }
    }

    /// Returns the whole slot. `expiry` is called only if it has an expiry time.
    fn unpack(self, expiry: impl FnOnce() -> Option<Time>) -> Slot {
        let PackedSlot { version, at, cached } = self;
        let tombstone = at.length & TOMBSTONE != 0;
        let expires = if at.length & EXPIRES != 0 { expiry() } else { None };
        let has_lineage = at.length & HAS_LINEAGE != 0;
        let has_intent = at.length & HAS_INTENT != 0;
        Slot {
            version,
            expires,
            tombstone,
            has_lineage,
            has_intent,
            at: Location { length: at.length & LENGTH, ..at },
            cached,
        }
    }
}

const TOMBSTONE: u32 = 1 << 31;
const EXPIRES: u32 = 1 << 30;
const HAS_LINEAGE: u32 = 1 << 29;
const HAS_INTENT: u32 = 1 << 28;
const LENGTH: u32 = HAS_INTENT - 1;
const _: () = assert!(MAX_RECORD_BYTES <= LENGTH as usize);

#[cfg(test)]
mod tests;
