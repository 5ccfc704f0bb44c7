//! The map of one table shard from each key to its [`Slot`]: the metadata of the key's newest
//! entry, and the location of that entry in the WAL.
//!
//! A key (inline if short) and its [`PackedSlot`] take 64 bytes. An expiry time does not fit, and
//! few values have one. So expiry times are in a second map, and a flag says when to look there.

use std::collections::HashMap;
use std::mem;

use super::Slot;
use crate::storage::key_map::KeyMap;
use crate::storage::record::MAX_RECORD_BYTES;
use crate::storage::wal::Location;
use crate::types::{ByToken, Key, Time, Token, TokenRange, Version};

/// A map from keys to slots.
#[derive(Debug, Default)]
pub struct Slots {
    map: KeyMap<PackedSlot>,
    /// The positions in `map` in key order, kept so that a listing need not sort for each page. It
    /// counts as stale if its length differs from the map's. A removal must clear it, because the
    /// next insertion would make the lengths equal again.
    order: Vec<u32>,
    /// The expiry times of the slots with the [`EXPIRES`] flag. The tokens of a shard share their
    /// top bits, so [`ByToken`] rotates them by 32 bits.
    expiries: HashMap<Key, Time, ByToken<32>>,
}

impl Slots {
    pub fn len(&self) -> usize {
        self.map.len()
    }

    #[inline]
    pub fn get(&self, key: &Key) -> Option<Slot> {
        Some(self.unpack(key, *self.map.get(key)?))
    }

    /// Inserts or replaces the slot of `key`, and returns the old one.
    pub fn insert(&mut self, key: &Key, slot: Slot) -> Option<Slot> {
        let packed = PackedSlot::new(slot);
        // One lookup serves both cases. The map grows only if the key is new.
        let len_before = self.len();
        let old = mem::replace(self.map.get_or_insert_with(key, || packed), packed);
        let was_present = self.len() == len_before;

        // Remove the old expiry time before inserting the new one under the same key.
        let old = if was_present { Some(self.take_expiry(key, old)) } else { None };
        if let Some(at) = slot.expires {
            self.expiries.insert(key.clone(), at);
        }
        old
    }

    pub fn remove(&mut self, key: &Key) -> Option<Slot> {
        let packed = self.map.remove(key)?;
        self.order = Vec::new();
        Some(self.take_expiry(key, packed))
    }

    /// Returns `true` if any entry has an expiry time.
    pub fn any_expires(&self) -> bool {
        !self.expiries.is_empty()
    }

    /// Returns the entries in `range`, in arbitrary order.
    pub fn within(&self, range: TokenRange) -> impl Iterator<Item = (&Key, Slot)> {
        let entries = self.map.iter().filter(move |(key, _)| range.contains(key.token()));
        entries.map(|(key, packed)| (key, self.unpack(key, *packed)))
    }

    /// Returns the entries in `range` after the key `after`, in key order. Call [`Slots::sort`]
    /// first.
    pub fn sorted(
        &self,
        range: TokenRange,
        after: Option<&Key>,
    ) -> impl Iterator<Item = (&Key, Slot)> {
        // Binary search for the first key that is both in the range and after the cursor.
        let start = self.order.partition_point(|position| {
            let key = self.key_at(*position);
            key.token() < range.first || after.is_some_and(|after| key <= after)
        });
        self.order[start..]
            .iter()
            .map(|position| self.map.at(*position as usize))
            .take_while(move |(key, _)| key.token() <= range.last)
            .map(|(key, packed)| (key, self.unpack(key, *packed)))
    }

    /// Prepares [`Slots::sorted`]. It takes O(1) if the keys have not changed since the last call.
    pub fn sort(&mut self) {
        if self.order.len() == self.len() {
            return;
        }

        // Tokens are almost always distinct, so sorting copies of them avoids touching the entries.
        let mut order: Vec<(Token, u32)> =
            self.map.iter().map(|(key, _)| key.token()).zip(0..).collect();
        order.sort_unstable_by_key(|(token, _)| *token);

        // Keys with the same token are ordered by their bytes.
        for ties in order.chunk_by_mut(|(token, _), (next_token, _)| token == next_token) {
            if ties.len() > 1 {
                ties.sort_unstable_by_key(|(_, position)| self.key_at(*position));
            }
        }
        self.order = order.iter().map(|(_, position)| *position).collect();
    }

    fn key_at(&self, position: u32) -> &Key {
        let (key, _) = self.map.at(position as usize);
        key
    }

    #[inline]
    fn unpack(&self, key: &Key, packed: PackedSlot) -> Slot {
        packed.unpack(|| self.expiries.get(key).copied())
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
}

/// A slot without its expiry time, in 32 bytes.
#[derive(Clone, Copy, Debug)]
struct PackedSlot {
    version: Version,
    /// The top four bits of its length are the flags [`TOMBSTONE`], [`EXPIRES`], [`HAS_LINEAGE`]
    /// and [`HAS_INTENT`].
    at: Location,
}

impl PackedSlot {
    fn new(slot: Slot) -> PackedSlot {
        let Slot { version, expires, tombstone, has_lineage, has_intent, at } = slot;
        assert!(at.length <= LENGTH, "the log takes no record of {} bytes", at.length);
        let tombstone_flag = if tombstone { TOMBSTONE } else { 0 };
        let expiry_flag = if expires.is_some() { EXPIRES } else { 0 };
        let lineage_flag = if has_lineage { HAS_LINEAGE } else { 0 };
        let intent_flag = if has_intent { HAS_INTENT } else { 0 };
        let flags = tombstone_flag | expiry_flag | lineage_flag | intent_flag;
        PackedSlot { version, at: Location { length: at.length | flags, ..at } }
    }

    /// Returns the whole slot. `expiry` is called only if it has an expiry time.
    #[inline]
    fn unpack(self, expiry: impl FnOnce() -> Option<Time>) -> Slot {
        let PackedSlot { version, at } = self;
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
        }
    }
}

const TOMBSTONE: u32 = 1 << 31;
const EXPIRES: u32 = 1 << 30;
const HAS_LINEAGE: u32 = 1 << 29;
const HAS_INTENT: u32 = 1 << 28;
/// The mask of the bits below the flags, which hold the record's length.
const LENGTH: u32 = HAS_INTENT - 1;
const _: () = assert!(MAX_RECORD_BYTES <= LENGTH as usize);
const _: () = assert!(size_of::<(Key, PackedSlot)>() <= 64);

#[cfg(test)]
mod tests;
