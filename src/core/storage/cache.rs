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
//! The [limit](CacheLimit) counts values or bytes. The cache does not know which version is the newest: the store changes
//! it under the lock of the table's shard. A value whose index is lost stays until it is evicted.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::mem;

use super::lock;
use crate::types::sync::{Mutex, MutexGuard};
use crate::types::{Key, Token, Value, Version};

mod order;
#[cfg(test)]
mod tests;

pub use order::ShardOrder;

/// The position of a value in its shard of the cache.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CacheIndex(pub(super) u32);

impl CacheIndex {
    /// The index of a value that is not cached.
    pub const NONE: CacheIndex = CacheIndex(u32::MAX);
}

/// The size of a cache.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CacheLimit {
    /// At most this many values.
    Entries(usize),
    /// At most this many bytes. Each value counts with the memory that the cache needs for it.
    Bytes(usize),
}

impl CacheLimit {
    /// Returns the number of values or bytes.
    pub fn capacity(self) -> usize {
        let (CacheLimit::Entries(capacity) | CacheLimit::Bytes(capacity)) = self;
        capacity
    }

    /// Returns the part of the capacity that `value` takes.
    pub fn weight(self, value: &[u8]) -> usize {
        match self {
            CacheLimit::Entries(_) => 1,
            CacheLimit::Bytes(_) => ENTRY_BYTES + value.len(),
        }
    }

    /// Returns the capacity of one of `count` shards. The first ones take the remainder, so that the shares add up.
    fn share(self, index: usize, count: usize) -> usize {
        let capacity = self.capacity();
        (capacity / count + usize::from(index < capacity % count)).min(u32::MAX as usize)
    }

    fn shards(self) -> usize {
        let shards = match self {
            CacheLimit::Entries(entries) if entries < SHARDED_FROM => 1,
            CacheLimit::Entries(entries) => entries / SHARD_VALUES,
            CacheLimit::Bytes(bytes) => bytes / SHARD_BYTES,
        };
        1 << shards.clamp(1, MAX_SHARDS).ilog2()
    }
}

/// A bounded set of values, each found by its key, version and index. It is thread-safe.
#[derive(Debug)]
pub struct Cache {
    /// Their number is a power of two.
    shards: Box<[Mutex<CacheShard>]>,
    limit: CacheLimit,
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
    /// Creates an empty cache. Its capacity may be 0. Memory is allocated as values arrive.
    pub fn new(limit: CacheLimit) -> Cache {
        let count = limit.shards();
        let shard = |index| Mutex::new(CacheShard { capacity: limit.share(index, count), ..CacheShard::default() });
        Cache { shards: (0..count).map(shard).collect(), limit }
    }

    /// Changes the limit, and evicts the least recently used values until the rest fits. Returns their number.
    ///
    /// The limit must count the same thing as before. If it is too small for the present shards, all values are evicted: an
    /// index is valid only in its own shard.
    pub fn resize(&mut self, limit: CacheLimit) -> usize {
        let before = self.stats();
        if limit.shards() < self.shards.len() {
            *self = Cache::new(limit);
            let mut first = lock(&self.shards[0]);
            (first.hits, first.misses) = (before.hits, before.misses);
            return before.entries;
        }

        self.limit = limit;
        for (index, line) in self.shards.iter().enumerate() {
            let mut shard = lock(line);
            shard.capacity = limit.share(index, self.shards.len());
            shard.evict(limit);
        }
        before.entries - self.stats().entries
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

    /// Adds the value of a key that has none in the cache, and returns its index. It evicts the least recently used values
    /// to make room. A value that is larger than its shard is not cached.
    pub fn put(&self, key: &Key, version: Version, value: Value) -> CacheIndex {
        let weight = self.limit.weight(&value);
        let mut shard = self.shard(key);
        if weight > shard.capacity {
            return CacheIndex::NONE;
        }

        shard.weight += weight;
        let _evicted = shard.evict(self.limit);
        let index = shard.insert((key.token(), version), value);
        // The evicted value is freed after the lock is released.
        drop(shard);
        index
    }

    /// Replaces the version `old` by `new` if it is still at `index`, and marks it as used. Returns the new index.
    pub fn replace(&self, key: &Key, old: Version, index: CacheIndex, new: Version, mut value: Value) -> CacheIndex {
        if index == CacheIndex::NONE {
            return index;
        }

        // `value` is a parameter, so whatever it holds in the end is freed after the lock is released.
        let mut shard = self.shard(key);
        let weight = self.limit.weight(&value);
        if weight > shard.capacity {
            drop(shard);
            self.remove(key, old, index);
            return CacheIndex::NONE;
        }
        let Some(((_, version), cached)) = shard.touch((key.token(), old), index) else { return CacheIndex::NONE };
        *version = new;

        // Copying frees the new allocation, which is warm and will be reused soon, instead of the cold old one.
        if let Some(bytes) = Value::get_mut(cached)
            && bytes.len() == value.len()
        {
            bytes.copy_from_slice(&value);
        } else {
            mem::swap(cached, &mut value);
            shard.weight = shard.weight + weight - self.limit.weight(&value);
            shard.evict(self.limit);
        }
        index
    }

    /// Removes the value of this version if it is still at `index`.
    pub fn remove(&self, key: &Key, version: Version, index: CacheIndex) {
        if index == CacheIndex::NONE {
            return;
        }
        let mut shard = self.shard(key);
        let is_there = shard.find((key.token(), version), index).is_some();
        let _removed = is_there.then(|| shard.take(index.0, self.limit));
        // The value is freed after the lock is released.
        drop(shard);
    }

    /// Counts a miss for a read that is known to have no value.
    pub fn count_miss(&self, key: &Key) {
        self.shard(key).misses += 1;
    }

    /// Returns its limit.
    pub fn limit(&self) -> CacheLimit {
        self.limit
    }

    /// Returns the running total of the values' [weights](CacheLimit::weight). For checkers.
    pub fn weight(&self) -> usize {
        self.shards.iter().map(|shard| lock(shard).weight).sum()
    }

    /// Returns the counters, in O(shards).
    pub fn stats(&self) -> CacheStats {
        let mut stats = CacheStats::default();
        for line in &self.shards {
            let shard = lock(line);
            stats.hits += shard.hits;
            stats.misses += shard.misses;
            stats.entries += shard.len();
        }
        stats
    }

    fn line(&self, key: &Key) -> &Mutex<CacheShard> {
        &self.shards[(key.token().0 >> SHARD_BITS_FROM) as usize & (self.shards.len() - 1)]
    }

    fn shard(&self, key: &Key) -> MutexGuard<'_, CacheShard> {
        lock(self.line(key))
    }
}

/// A slab of entries and their order of use. The fields that a lookup needs come first, to share the lock's line.
#[derive(Debug, Default)]
struct CacheShard {
    entries: Vec<CacheEntry>,
    /// Counts uses, so that each has its own time.
    clock: u64,
    hits: u64,
    misses: u64,
    capacity: usize,
    /// The sum of the values' [weights](CacheLimit::weight).
    weight: usize,
    /// The indices of the entries without a value.
    free: Vec<u32>,
    /// The index of each entry that `is_ordered`, with a time at which it was used. It may have been used again since.
    order: BinaryHeap<Reverse<(u64, u32)>>,
    evictions: u64,
}

#[derive(Debug, Default)]
struct CacheEntry {
    used: u64,
    /// True if it is in the shard's `order`. An entry stays there when its value is removed.
    is_ordered: bool,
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
        let entry = self.entries.get_mut(index.0 as usize)?;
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

    /// Puts a value into a free entry or a new one, as the most recently used. The caller has added its weight.
    fn insert(&mut self, tag: CacheTag, value: Value) -> CacheIndex {
        let index = self.free.pop().unwrap_or_else(|| {
            self.entries.push(CacheEntry::default());
            self.entries.len() as u32 - 1
        });
        self.clock += 1;
        let entry = CacheEntry { used: self.clock, is_ordered: true, value: Some((tag, value)) };
        if !mem::replace(&mut self.entries[index as usize], entry).is_ordered {
            self.order.push(Reverse((self.clock, index)));
        }
        CacheIndex(index)
    }

    /// Frees an entry, and returns its value.
    fn take(&mut self, index: u32, limit: CacheLimit) -> Option<Value> {
        let (_, value) = self.entries[index as usize].value.take()?;
        self.weight -= limit.weight(&value);
        self.free.push(index);
        Some(value)
    }

    /// Evicts the least recently used values until the rest fits. Returns the last of them.
    fn evict(&mut self, limit: CacheLimit) -> Option<Value> {
        let mut evicted = None;
        while self.weight > self.capacity {
            let mut oldest = self.order.peek_mut()?;
            let Reverse((time, index)) = *oldest;
            let entry = &mut self.entries[index as usize];
            // Times only grow. So if the heap's oldest time is up to date, its entry is the oldest of all.
            if time == entry.used {
                PeekMut::pop(oldest);
                entry.is_ordered = false;
                evicted = self.take(index, limit);
                // The entry may have lost its value before.
                self.evictions += u64::from(evicted.is_some());
            } else {
                // The heap moves the corrected entry to its place when `oldest` is dropped.
                *oldest = Reverse((entry.used, index));
            }
        }
        evicted
    }
}

/// The memory of a value beside its bytes: its entry, its place in the heap, and the header of its allocation.
const ENTRY_BYTES: usize = 96;
/// The smallest shard of a cache that counts bytes, if it has several. The largest value of the default settings fits.
const SHARD_BYTES: usize = 2 << 20;
/// A cache with a smaller capacity has one shard, and so an exact order of eviction.
const SHARDED_FROM: usize = 4_096;
/// The smallest capacity of a shard. Smaller ones would fill up by chance while others have room.
const SHARD_VALUES: usize = 1_024;
/// Enough that the threads of a large machine rarely contend.
const MAX_SHARDS: usize = 64;
/// The token's high bits choose the table's shard, and its low bits a cell there. The middle bits are free and uniform.
const SHARD_BITS_FROM: u32 = 40;
