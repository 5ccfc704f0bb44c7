//! The value cache. When it is full, it evicts the least recently used (LRU) value.
//!
//! The `lru` crate provides a hash map and a linked list: a hit moves its value to the front, and
//! eviction removes from the back, both in O(1). This module adds counters and a
//! [limit](CacheLimit) in entries or bytes. Eviction loses no data, because every value is also in
//! the WAL.
//!
//! Only client reads add values or change their order. A write updates a cached value in place and
//! a delete removes it, so a replica caches only the values that are read from it.
//!
//! The cache ignores versions and TTLs; the store keeps it consistent under the key's shard lock.
//! The value of an update is cached with its [lineage](super::store), which reads need too.

use lru::LruCache;

use crate::types::{ByToken, Entry, Key, Lineage, Value};

#[cfg(test)]
mod tests;

/// A bounded map from keys to values, which evicts the least recently used value first.
#[derive(Debug)]
pub struct Cache {
    /// Unbounded, because `LruCache`'s own limit can neither count bytes nor be 0.
    values: LruCache<Key, CachedValue, ByToken<0>>,
    limit: CacheLimit,
    /// The sum of the values' [weights](CacheLimit::weight).
    weight: usize,
    hits: u64,
    misses: u64,
    evictions: u64,
}

impl Cache {
    /// Creates an empty cache. Its capacity may be 0. Memory is allocated as values arrive.
    pub fn new(limit: CacheLimit) -> Cache {
        let values = LruCache::unbounded_with_hasher(ByToken::default());
        Cache { values, limit, weight: 0, hits: 0, misses: 0, evictions: 0 }
    }

    /// Returns the value of `key`, and makes it the most recently used. Counts a hit or a miss.
    pub fn get(&mut self, key: &Key) -> Option<&CachedValue> {
        let value = self.values.get(key);
        match value {
            Some(_) => self.hits += 1,
            None => self.misses += 1,
        }
        value
    }

    /// Returns the value of `key`, without changing the order or the counters.
    pub fn peek(&self, key: &Key) -> Option<&CachedValue> {
        self.values.peek(key)
    }

    /// Adds a value as the most recently used, and evicts others until it fits. A value that is
    /// larger than the whole cache is not added.
    pub fn put(&mut self, key: &Key, value: CachedValue) {
        self.remove(key);
        let weight = self.limit.weight(&value);
        if weight <= self.limit.capacity() {
            self.values.put(key.clone(), value);
            self.weight += weight;
            self.evict();
        }
    }

    /// Replaces the value of `key` if it is cached, and keeps its position. A larger value may
    /// cause evictions.
    pub(crate) fn replace(&mut self, key: &Key, value: CachedValue) {
        let weight = self.limit.weight(&value);
        if weight > self.limit.capacity() {
            self.remove(key);
        } else if let Some(cached) = self.values.peek_mut(key) {
            self.weight = self.weight - self.limit.weight(cached) + weight;
            *cached = value;
            self.evict();
        }
    }

    /// Removes the value of `key`. This does not count as an eviction.
    pub fn remove(&mut self, key: &Key) {
        if let Some(value) = self.values.pop(key) {
            self.weight -= self.limit.weight(&value);
        }
    }

    /// Changes the limit, and returns the number of values evicted to meet it.
    pub(crate) fn resize(&mut self, limit: CacheLimit) -> usize {
        let before = self.values.len();
        self.limit = limit;
        self.weight = self.iter().map(|(_, value)| limit.weight(value)).sum();
        self.evict();
        before - self.values.len()
    }

    /// Counts a miss for a read of a key that has no value to cache.
    pub(crate) fn count_miss(&mut self) {
        self.misses += 1;
    }

    /// Returns the keys and values, the most recently used first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&Key, &CachedValue)> {
        self.values.iter()
    }

    /// Returns the counters and the current size.
    pub(crate) fn stats(&self) -> CacheStats {
        let Cache { limit, weight, hits, misses, evictions, .. } = *self;
        CacheStats { hits, misses, evictions, entries: self.values.len(), weight, limit }
    }

    /// Evicts the least recently used values until the rest fits.
    fn evict(&mut self) {
        while self.weight > self.limit.capacity()
            && let Some((_, value)) = self.values.pop_lru()
        {
            self.weight -= self.limit.weight(&value);
            self.evictions += 1;
        }
    }
}

/// The parts of an entry that the table lacks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CachedValue {
    pub value: Value,
    pub lineage: Option<Lineage>,
}

impl CachedValue {
    /// Returns `None` for a tombstone.
    pub(crate) fn from_entry(entry: &Entry) -> Option<CachedValue> {
        Some(CachedValue { value: entry.value.clone()?, lineage: entry.lineage.clone() })
    }
}

/// The size of a cache.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CacheLimit {
    /// At most this many values.
    Entries(usize),
    /// At most this many bytes, including the per-entry overhead.
    Bytes(usize),
}

impl CacheLimit {
    /// Returns the limit, in values or bytes.
    pub fn capacity(self) -> usize {
        let (CacheLimit::Entries(capacity) | CacheLimit::Bytes(capacity)) = self;
        capacity
    }

    /// Returns the part of the capacity that `value` takes.
    pub(crate) fn weight(self, CachedValue { value, lineage }: &CachedValue) -> usize {
        match self {
            CacheLimit::Entries(_) => 1,
            CacheLimit::Bytes(_) => {
                ENTRY_BYTES + value.len() + lineage.as_ref().map_or(0, Lineage::bytes)
            }
        }
    }
}

/// The counters and the size of a cache.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CacheStats {
    /// The reads that found a value.
    pub hits: u64,
    /// The reads that found none.
    pub misses: u64,
    /// The values that were dropped to stay within the limit.
    pub evictions: u64,
    /// The values that are cached now.
    pub entries: usize,
    /// The total [weight](CacheLimit::weight) of the cached values.
    pub weight: usize,
    /// The limit on the total weight.
    pub limit: CacheLimit,
}

/// The approximate overhead of a value: its list node with a short key, its hash bucket, and its
/// reference count.
const ENTRY_BYTES: usize = 96;
