//! The order of use, for people who look into a cache. Looking marks no value as used.

use std::cmp::Reverse;

use super::{Cache, CacheTag};
use crate::storage::lock;
use crate::types::{Key, Token, Value, Version};

/// The values of one shard in their order of use. Each shard evicts on its own, so there is no order across shards.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShardOrder {
    /// Its share of the [limit](super::CacheLimit).
    pub capacity: usize,
    /// The number of its values.
    pub len: usize,
    /// The number of values that it has evicted.
    pub evictions: u64,
    /// The most recently used values, the latest first.
    pub newest: Vec<(Key, Value)>,
    /// The least recently used value, which is evicted next.
    pub oldest: Option<(Key, Value)>,
}

impl Cache {
    /// Returns the order of each shard, with at most `limit` of its newest values. O(values).
    ///
    /// The cache has no keys, so `key_of` finds them. It is called without a lock of the cache.
    pub fn order(&self, limit: usize, key_of: impl Fn(Token, Version) -> Option<Key>) -> Vec<ShardOrder> {
        let with_key = |((token, version), value): (CacheTag, Value)| Some((key_of(token, version)?, value));
        let mut orders = Vec::new();
        for shard in &self.shards {
            let shard = lock(shard);
            // The heap's times may be out of date. Eviction corrects them to those of the entries.
            let entries = shard.entries.iter().map(|entry| entry);
            let mut values = Vec::from_iter(entries.filter_map(|entry| Some((entry.used, entry.value.as_ref()?))));
            let oldest = values.iter().min_by_key(|(used, _)| *used).map(|(_, value)| (*value).clone());

            if limit < values.len() {
                values.select_nth_unstable_by_key(limit, |(used, _)| Reverse(*used));
                values.truncate(limit);
            }
            values.sort_unstable_by_key(|(used, _)| Reverse(*used));
            let newest = Vec::from_iter(values.into_iter().map(|(_, value)| value.clone()));

            let (capacity, len, evictions) = (shard.capacity, shard.len(), shard.evictions);
            drop(shard);
            let newest = newest.into_iter().filter_map(with_key).collect();
            orders.push(ShardOrder { capacity, len, evictions, newest, oldest: oldest.and_then(with_key) });
        }
        orders
    }
}
