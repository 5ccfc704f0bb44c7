use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use proptest::prelude::*;

use super::*;
use crate::types::Time;
use crate::types::rng::Rng;

fn key(number: u32) -> Key {
    Key::new(number.to_be_bytes().as_slice()).unwrap()
}

fn value(number: u64) -> Value {
    Arc::from(number.to_be_bytes().as_slice())
}

fn version(time: u64) -> Version {
    Version { time: Time(time), ..Version::ZERO }
}

/// A cache, and the places it gave: what the table keeps beside the keys.
struct Placed {
    cache: Cache,
    places: BTreeMap<Key, (Version, CacheIndex)>,
}

impl Placed {
    fn new(capacity: usize) -> Placed {
        Placed { cache: Cache::new(CacheLimit::Entries(capacity)), places: BTreeMap::new() }
    }

    fn place(&self, key: &Key) -> (Version, CacheIndex) {
        self.places.get(key).copied().unwrap_or((version(0), CacheIndex::NONE))
    }

    fn get(&self, key: &Key) -> Option<Value> {
        let (version, place) = self.place(key);
        self.cache.get(key, version, place)
    }

    fn peek(&self, key: &Key) -> Option<Value> {
        let (version, place) = self.place(key);
        self.cache.peek(key, version, place)
    }

    /// Replaces the key's value where there is one.
    fn put(&mut self, key: &Key, version: Version, value: Value) {
        let (old, place) = self.place(key);
        let place = match self.cache.replace(key, old, place, version, value.clone()) {
            CacheIndex::NONE => self.cache.put(key, version, value),
            place => place,
        };
        self.places.insert(key.clone(), (version, place));
    }

    fn remove(&mut self, key: &Key) {
        let (version, place) = self.place(key);
        self.cache.remove(key, version, place);
    }

    fn order(&self, limit: usize) -> Vec<ShardOrder> {
        let keys = BTreeMap::from_iter(self.places.keys().map(|key| (key.token(), key)));
        self.cache.order(limit, |token, _| Some(keys[&token].clone()))
    }

    /// The contents of each shard, newest first, each where the table would look for it.
    fn contents(&self) -> Vec<(Key, Value)> {
        let mut contents = Vec::new();
        for (number, shard) in self.cache.shards.iter().enumerate() {
            let found = |(key, (version, place)): (&Key, &(Version, CacheIndex))| {
                let value = self.cache.peek(key, *version, *place)?;
                Some((lock(shard).entries[place.0 as usize].0.used, key.clone(), value))
            };
            let is_here = |key: &Key| (key.token().0 >> SHARD_BITS_FROM) as usize % self.cache.shards.len() == number;
            let mut held: Vec<_> = self.places.iter().filter(|(key, _)| is_here(key)).filter_map(found).collect();
            assert_eq!(held.len(), lock(shard).len(), "a value that nobody can find");
            held.sort_unstable_by_key(|(used, ..)| std::cmp::Reverse(*used));
            contents.extend(held.into_iter().map(|(_, key, value)| (key, value)));
        }
        contents
    }
}

/// The same promise in the plainest way: the newest first.
#[derive(Default)]
struct Naive {
    capacity: usize,
    counts_bytes: bool,
    held: Vec<(Key, Value)>,
    hits: u64,
    misses: u64,
}

impl Naive {
    fn take(&mut self, key: &Key) -> Option<(Key, Value)> {
        let place = self.held.iter().position(|(held, _)| held == key)?;
        Some(self.held.remove(place))
    }

    fn get(&mut self, key: &Key) -> Option<Value> {
        let found = self.take(key);
        match found.clone() {
            Some(pair) => {
                self.hits += 1;
                self.held.insert(0, pair);
            }
            None => self.misses += 1,
        }
        found.map(|(_, value)| value)
    }

    fn put(&mut self, key: &Key, value: Value) {
        self.take(key);
        let weight = |value: &Value| if self.counts_bytes { 96 + value.len() } else { 1 };
        if weight(&value) <= self.capacity {
            self.held.insert(0, (key.clone(), value));
        }
        if !self.counts_bytes {
            return self.held.truncate(self.capacity);
        }
        while self.held.iter().map(|(_, value)| weight(value)).sum::<usize>() > self.capacity {
            self.held.pop();
        }
    }
}

#[derive(Clone, Debug)]
enum Action {
    Get(u32),
    Peek(u32),
    Put(u32, u64, u64),
    Remove(u32),
}

fn action(keys: u32) -> impl Strategy<Value = Action> {
    prop_oneof![
        4 => (0..keys).prop_map(Action::Get),
        1 => (0..keys).prop_map(Action::Peek),
        // Few versions: other keys have the same, and so have a key's own later values.
        4 => (0..keys, 0_u64..3, any::<u64>()).prop_map(|(key, time, value)| Action::Put(key, time, value)),
        1 => (0..keys).prop_map(Action::Remove),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn small_cache_matches_naive_lru(
        capacity in 0_usize..9,
        counts_bytes: bool,
        actions in prop::collection::vec(action(16), 0..200),
    ) {
        let mut cache = Placed::new(capacity);
        let mut naive = Naive { capacity, ..Naive::default() };
        if counts_bytes {
            naive = Naive { capacity: 80 * capacity, counts_bytes, ..naive };
            cache.cache = Cache::new(CacheLimit::Bytes(naive.capacity));
        }
        // Some values are larger than the whole cache.
        let value = |number: u64| Value::from(vec![number as u8; (number % 5 * 60) as usize]);
        for action in actions {
            match action {
                Action::Get(k) => prop_assert_eq!(cache.get(&key(k)), naive.get(&key(k))),
                Action::Peek(k) => {
                    let held = naive.held.iter().find(|(held, _)| *held == key(k));
                    prop_assert_eq!(cache.peek(&key(k)), held.map(|(_, value)| value.clone()));
                }
                Action::Put(k, t, v) => {
                    cache.put(&key(k), version(t), value(v));
                    naive.put(&key(k), value(v));
                }
                Action::Remove(k) => {
                    cache.remove(&key(k));
                    naive.take(&key(k));
                }
            }
            prop_assert_eq!(cache.contents(), naive.held.clone());
            let order = cache.order(3).remove(0);
            prop_assert_eq!(&order.newest[..], &naive.held[..naive.held.len().min(3)]);
            prop_assert_eq!(order.oldest.as_ref(), naive.held.last());
            let expected = CacheStats { hits: naive.hits, misses: naive.misses, entries: naive.held.len() };
            prop_assert_eq!(cache.cache.stats(), expected);
        }
    }
}

#[test]
fn each_shard_matches_naive_lru() {
    let capacity = 4_099;
    let mut cache = Placed::new(capacity);
    let shards = cache.cache.shards.len();
    assert_eq!(shards, 4);
    let mut naive: Vec<Naive> = (0..shards)
        .map(|shard| Naive { capacity: lock(&cache.cache.shards[shard]).capacity, ..Naive::default() })
        .collect();
    assert_eq!(naive.iter().map(|naive| naive.capacity).sum::<usize>(), capacity);
    // More keys than fit, so that hits, misses and evictions all occur.
    let mut rng = Rng::from_seed(1);
    for step in 0..20_000_u64 {
        let key = key(rng.below(6_000) as u32);
        let naive = &mut naive[(key.token().0 >> SHARD_BITS_FROM) as usize % shards];
        if step % 3 == 0 {
            assert_eq!(cache.get(&key), naive.get(&key));
        } else {
            cache.put(&key, version(step), value(step));
            naive.put(&key, value(step));
        }
    }
    assert!(naive.iter().all(|naive| naive.held.len() == naive.capacity), "the test never filled a shard");
    let held: Vec<_> = naive.iter().flat_map(|naive| naive.held.clone()).collect();
    assert_eq!(cache.contents(), held);
    for (order, naive) in cache.order(10).iter().zip(&naive) {
        assert_eq!((&order.newest[..], order.oldest.as_ref()), (&naive.held[..10], naive.held.last()));
    }
    let hits = naive.iter().map(|naive| naive.hits).sum();
    let misses = naive.iter().map(|naive| naive.misses).sum();
    assert_eq!(cache.cache.stats(), CacheStats { hits, misses, entries: capacity });
    assert!(hits > 1_000 && misses > 1_000);
}

#[test]
fn shard_count_scales_with_capacity() {
    let cases = [(0, 1), (1, 1), (4_095, 1), (4_096, 4), (8_191, 4), (8_192, 8), (65_536, 64), (usize::MAX, 64)];
    for (entries, shards) in cases {
        let cache = Cache::new(CacheLimit::Entries(entries));
        assert_eq!(cache.shards.len(), shards, "{entries} entries");
        assert_eq!(cache.limit().capacity(), entries);
        assert_eq!(cache.stats().entries, 0);
    }
}

#[test]
fn cache_sharding_is_independent_of_table() {
    // Keys of one shard of the table (equal top bits) still use every shard of the cache.
    let mut cache = Placed::new(1 << 20);
    for key in (0..200_000).map(key).filter(|key| key.token().0 >> 56 == 7) {
        cache.put(&key, version(0), value(0));
    }
    assert!(cache.cache.shards.iter().all(|shard| !lock(shard).entries.is_empty()));
}

#[test]
fn removed_or_replaced_value_is_freed() {
    let mut cache = Placed::new(10);
    let first = value(1);
    let second = value(2);
    cache.put(&key(1), version(1), first.clone());
    cache.put(&key(2), version(1), second.clone());
    cache.remove(&key(1));
    assert_eq!((Arc::strong_count(&first), Arc::strong_count(&second)), (1, 2));
    cache.put(&key(2), version(2), value(3));
    assert_eq!(Arc::strong_count(&second), 1);
}

#[test]
fn stale_cache_index_misses() {
    let cache = Cache::new(CacheLimit::Entries(1));
    let place = cache.put(&key(1), version(1), value(1));
    assert_eq!(cache.put(&key(2), version(1), value(2)), place, "there is only one");
    assert_eq!(cache.get(&key(1), version(1), place), None);
    assert_eq!(cache.peek(&key(1), version(1), place), None);
    assert_eq!(cache.replace(&key(1), version(1), place, version(2), value(4)), CacheIndex::NONE);
    cache.remove(&key(1), version(1), place);
    assert_eq!(cache.get(&key(2), version(1), place), Some(value(2)));

    assert_eq!(cache.replace(&key(2), version(1), place, version(2), value(3)), place);
    assert_eq!(cache.get(&key(2), version(1), place), None, "the old version is gone");
    assert_eq!(cache.get(&key(2), version(2), place), Some(value(3)));
    cache.remove(&key(2), version(2), place);
    assert_eq!(cache.get(&key(2), version(2), place), None);
    cache.remove(&key(2), version(2), place);
    assert_eq!(cache.stats().entries, 0, "freed once");
}

#[test]
fn zero_capacity_cache_counts_misses() {
    let mut cache = Placed::new(0);
    cache.put(&key(1), version(1), value(1));
    assert_eq!(cache.get(&key(1)), None);
    cache.cache.count_miss(&key(1));
    assert_eq!(cache.cache.stats(), CacheStats { hits: 0, misses: 2, entries: 0 });
}

#[test]
fn concurrent_lookups_are_counted_once() {
    for capacity in [100, 10_000] {
        let cache = Cache::new(CacheLimit::Entries(capacity));
        // Any thread may have moved a key since: then the place finds nothing, or the key again.
        let places: Vec<Mutex<CacheIndex>> = (0..300).map(|_| Mutex::new(CacheIndex::NONE)).collect();
        let hits = AtomicU64::new(0);
        std::thread::scope(|scope| {
            for thread in 0..4_u32 {
                let (cache, hits, places) = (&cache, &hits, &places);
                scope.spawn(move || {
                    for step in 0..5_000_u32 {
                        let number = step.wrapping_mul(7_919).wrapping_add(thread) % 300;
                        let (key, at) = (key(number), &places[number as usize]);
                        let place = *at.lock().unwrap();
                        if let Some(found) = cache.get(&key, version(0), place) {
                            assert_eq!(&*found, key.bytes(), "a value of another key");
                            hits.fetch_add(1, Ordering::Relaxed);
                        } else {
                            let place = cache.put(&key, version(0), Arc::from(key.bytes()));
                            *at.lock().unwrap() = place;
                        }
                    }
                });
            }
        });
        let stats = cache.stats();
        assert_eq!(stats.hits, hits.into_inner());
        assert_eq!(stats.hits + stats.misses, 20_000);
        assert!(stats.entries <= capacity);
    }
}

#[test]
fn resize_keeps_most_recently_used_values() {
    let mut placed = Placed::new(3);
    (1..=3).for_each(|number| placed.put(&key(number), version(number.into()), value(0)));
    placed.get(&key(1));
    assert_eq!(placed.cache.resize(CacheLimit::Entries(2)), 1);
    assert_eq!(placed.cache.resize(CacheLimit::Entries(SHARDED_FROM)), 0);
    placed.put(&key(4), version(4), value(0));
    assert_eq!(Vec::from_iter(placed.contents().into_iter().map(|(key, _)| key)), [key(4), key(1), key(3)]);
}

#[test]
fn resize_to_fewer_shards_keeps_only_counters() {
    let mut placed = Placed::new(SHARDED_FROM);
    placed.put(&key(1), version(1), value(0));
    placed.get(&key(1));
    assert_eq!(placed.cache.resize(CacheLimit::Entries(1)), 1);
    assert_eq!(placed.get(&key(1)), None);
    assert_eq!((placed.cache.stats(), placed.cache.shards.len()), (CacheStats { hits: 1, misses: 1, entries: 0 }, 1));
}
