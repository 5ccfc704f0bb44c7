//! The LRU cache of values.
//!
//! The cache has no lookup by key. [`Cache::put`] returns a [`CacheIndex`], and the table stores it beside the key, so
//! one hash table serves both. Each value is tagged with its key's token and its version, so a stale index finds nothing.
//!
//! A read only writes the time of use into the value's own entry. A linked list would touch three more cache lines. A
//! heap orders the entries by a time of use that may be out of date, and eviction corrects it lazily in O(log entries).
//!
//! A small cache is one shard and evicts in exact LRU order. A large one is sharded by token, so that threads rarely
//! contend. Then the order is exact only within each shard.
//!
//! Only a read adds a value. A write replaces a cached value but adds none, so writes evict nothing, and only the
//! replicas that are asked for a value cache it.
//!
//! The capacity counts values, not bytes. The cache does not know which version is the newest: the store changes it
//! under the lock of the table's shard. A value whose index is lost stays until it is evicted.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::mem::{self, offset_of};

use super::cache_line::{CacheLine, LINE_BYTES, prefetch_bytes};
use super::lock;
use crate::types::sync::{Mutex, MutexGuard};
use crate::types::{Key, Token, Value, Version};

#[cfg(test)]
mod tests;

/// The position of a value in its shard of the cache.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CacheIndex(pub(super) u32);

impl CacheIndex {
    /// The index of a value that is not cached.
    pub const NONE: CacheIndex = CacheIndex(u32::MAX);
}

/// A bounded set of values, each found by its key, version and index. It is thread-safe.
#[derive(Debug)]
pub struct Cache {
    /// Their number is a power of two.
    shards: Box<[CacheLine<Mutex<CacheShard>>]>,
    capacity: usize,
}

/// The counters of a cache.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CacheStats {
    /// The lookups that found a value.
    pub hits: u64,
    /// The lookups that found none, including those of [`Cache::count_miss`].
    pub misses: u64,
    /// The values that are cached now.
    pub entries: usize,
}

impl Cache {
    /// Creates a cache for at most `capacity` values, which may be 0. Memory is allocated as values arrive.
    pub fn new(capacity: usize) -> Cache {
        let count = if capacity < SHARDED_FROM { 1 } else { 1 << (capacity / SHARD_VALUES).min(MAX_SHARDS).ilog2() };
        // The first shards take the remainder, so that the shares add up to the capacity.
        let share = |index: usize| (capacity / count + usize::from(index < capacity % count)).min(u32::MAX as usize);
        let shard = |index| CacheLine(Mutex::new(CacheShard { capacity: share(index), ..CacheShard::default() }));
        Cache { shards: (0..count).map(shard).collect(), capacity }
    }

    /// Returns the value of this version if it is still at `index`, and marks it as used. Counts a hit or a miss.
    pub fn get(&self, key: &Key, version: Version, index: CacheIndex) -> Option<Value> {
        let mut shard = self.shard(key);
        let value = shard.touch((key.token(), version), index).map(|(_, value)| value.clone());
        match value {
            Some(_) => shard.hits += 1,
            None => shard.misses += 1,
        }
        value
    }

    /// Like [`Cache::get`], but neither marks nor counts.
    pub fn peek(&self, key: &Key, version: Version, index: CacheIndex) -> Option<Value> {
        self.shard(key).find((key.token(), version), index)?.value.clone().map(|(_, value)| value)
    }

    /// Adds the value of a key that has none in the cache, and returns its index. If full, evicts the least recently used.
    pub fn put(&self, key: &Key, version: Version, value: Value) -> CacheIndex {
        if self.capacity == 0 {
            return CacheIndex::NONE;
        }

        let mut shard = self.shard(key);
        let index = shard.vacate();
        shard.clock += 1;
        let entry = CacheEntry { used: shard.clock, value: Some(((key.token(), version), value)) };
        let _evicted = mem::replace(&mut shard.entries[index as usize].0, entry);
        // The evicted value is freed after the lock is released.
        drop(shard);
        CacheIndex(index)
    }

    /// Replaces the version `old` by `new` if it is still at `index`, and marks it as used. Returns the new index.
    pub fn replace(&self, key: &Key, old: Version, index: CacheIndex, new: Version, mut value: Value) -> CacheIndex {
        if index == CacheIndex::NONE {
            return index;
        }

        // `value` is a parameter, so whatever it holds in the end is freed after the lock is released.
        let mut shard = self.shard(key);
        let Some(((_, version), cached)) = shard.touch((key.token(), old), index) else { return CacheIndex::NONE };
        *version = new;

        // Copying frees the new allocation, which is warm and will be reused soon, instead of the cold old one.
        if let Some(bytes) = Value::get_mut(cached)
            && bytes.len() == value.len()
        {
            bytes.copy_from_slice(&value);
        } else {
            mem::swap(cached, &mut value);
        }
        index
    }

    /// Removes the value of this version if it is still at `index`.
    pub fn remove(&self, key: &Key, version: Version, index: CacheIndex) {
        let mut shard = self.shard(key);
        let removed = shard.find((key.token(), version), index).and_then(|entry| entry.value.take());
        if removed.is_some() {
            shard.free.push(index.0);
        }
        // The value is freed after the lock is released.
        drop(shard);
    }

    /// Counts a miss for a read that is known to have no value.
    pub fn count_miss(&self, key: &Key) {
        self.shard(key).misses += 1;
    }

    /// Returns the maximum number of values.
    pub fn capacity(&self) -> usize {
        self.capacity
    }

    /// Returns the counters, in O(shards).
    pub fn stats(&self) -> CacheStats {
        let mut stats = CacheStats::default();
        for line in &self.shards {
            let shard = lock(&line.0);
            stats.hits += shard.hits;
            stats.misses += shard.misses;
            stats.entries += shard.len();
        }
        stats
    }

    /// Prefetches the lock of the shard of `key`.
    #[inline]
    pub(super) fn prefetch(&self, key: &Key) {
        self.line(key).prefetch();
    }

    /// Prefetches the entry at `index`.
    #[inline]
    pub(super) fn prefetch_entry(&self, key: &Key, index: CacheIndex) {
        let shard = self.shard(key);
        if let Some(entry) = shard.entries.get(index.0 as usize) {
            entry.prefetch();
        }
    }

    /// Prefetches the beginning of the value at `index`.
    #[inline]
    pub(super) fn prefetch_value(&self, key: &Key, index: CacheIndex) {
        let shard = self.shard(key);
        if let Some(CacheLine(entry)) = shard.entries.get(index.0 as usize)
            && let Some((_, value)) = &entry.value
        {
            prefetch_bytes(value);
        }
    }

    fn line(&self, key: &Key) -> &CacheLine<Mutex<CacheShard>> {
        &self.shards[(key.token().0 >> SHARD_BITS_FROM) as usize & (self.shards.len() - 1)]
    }

    fn shard(&self, key: &Key) -> MutexGuard<'_, CacheShard> {
        lock(&self.line(key).0)
    }
}

/// A slab of entries and their order of use. The fields that a lookup needs come first, to share the lock's line.
#[derive(Debug, Default)]
#[repr(C)]
struct CacheShard {
    entries: Vec<CacheLine<CacheEntry>>,
    /// Counts uses, so that each has its own time. No use has the time 0.
    clock: u64,
    hits: u64,
    misses: u64,
    capacity: usize,
    /// The indices of the entries without a value.
    free: Vec<u32>,
    /// The index of each entry, with a time at which it was used. It may have been used again since.
    order: BinaryHeap<Reverse<(u64, u32)>>,
}

// The lock takes eight bytes of the line.
const _: () = assert!(offset_of!(CacheShard, capacity) <= LINE_BYTES - 8);

#[derive(Debug, Default)]
struct CacheEntry {
    used: u64,
    value: Option<(CacheTag, Value)>,
}

/// Identifies a value. Each version is assigned once, so two keys never have both token and version in common.
type CacheTag = (Token, Version);

impl CacheShard {
    fn len(&self) -> usize {
        self.entries.len() - self.free.len()
    }

    /// Returns the entry at `index` if it holds the value with this tag.
    fn find(&mut self, tag: CacheTag, index: CacheIndex) -> Option<&mut CacheEntry> {
        let CacheLine(entry) = self.entries.get_mut(index.0 as usize)?;
        let (found, _) = entry.value.as_ref()?;
        (*found == tag).then_some(entry)
    }

    /// Finds a value and marks it as the most recently used.
    fn touch(&mut self, tag: CacheTag, index: CacheIndex) -> Option<&mut (CacheTag, Value)> {
        self.clock += 1;
        let now = self.clock;
        let entry = self.find(tag, index)?;
        entry.used = now;
        entry.value.as_mut()
    }

    /// Returns the entry for another value: a free one, a new one, or the least recently used if the shard is full.
    fn vacate(&mut self) -> u32 {
        if self.len() < self.capacity {
            if let Some(index) = self.free.pop() {
                return index;
            }
            let index = self.entries.len() as u32;
            self.entries.push(CacheLine::default());
            // No use has the time 0, so the next eviction looks up the real time.
            self.order.push(Reverse((0, index)));
            return index;
        }

        // Times only grow. So if the heap's oldest time is up to date, its entry is the oldest of all.
        loop {
            #[expect(clippy::expect_used, reason = "every entry is in the heap")]
            let mut oldest = self.order.peek_mut().expect("a full shard has entries");
            let Reverse((time, index)) = &mut *oldest;
            let used = self.entries[*index as usize].0.used;
            if *time == used {
                return *index;
            }
            // The heap moves the corrected entry to its place when `oldest` is dropped.
            *time = used;
        }
    }
}

/// A cache with a smaller capacity has one shard, and so an exact order of eviction.
const SHARDED_FROM: usize = 4_096;
/// The smallest capacity of a shard. Smaller ones would fill up by chance while others have room.
const SHARD_VALUES: usize = 1_024;
/// Enough that the threads of a large machine rarely contend.
const MAX_SHARDS: usize = 64;
/// The token's high bits choose the table's shard, and its low bits a bucket there. The middle bits are free and uniform.
const SHARD_BITS_FROM: u32 = 40;
