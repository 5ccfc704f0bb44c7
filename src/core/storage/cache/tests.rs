use proptest::prelude::*;

use super::*;

#[derive(Clone, Debug)]
enum Action {
    Get,
    Peek,
    Put(CachedValue),
    Replace(CachedValue),
    Remove,
    Resize(CacheLimit),
}

fn limit() -> impl Strategy<Value = CacheLimit> {
    prop_oneof![
        (0..6_usize).prop_map(CacheLimit::Entries),
        (0..20_usize).prop_map(|n| CacheLimit::Bytes(48 * n))
    ]
}

fn action() -> impl Strategy<Value = Action> {
    // All sizes are multiples of 48 bytes, so that values often fit exactly.
    let plain =
        |(byte, n): (u8, usize)| CachedValue { value: vec![byte; 48 * n].into(), lineage: None };
    let value = || (any::<u8>(), 0..5_usize).prop_map(plain);
    prop_oneof![
        4 => Just(Action::Get),
        2 => Just(Action::Peek),
        6 => value().prop_map(Action::Put),
        3 => value().prop_map(Action::Replace),
        1 => Just(Action::Remove),
        1 => limit().prop_map(Action::Resize),
    ]
}

fn weight(limit: CacheLimit, values: &[(Key, CachedValue)]) -> usize {
    match limit {
        CacheLimit::Entries(_) => values.len(),
        CacheLimit::Bytes(_) => values.iter().map(|(_, cached)| 96 + cached.value.len()).sum(),
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 128,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    /// The model is a vector with the most recently used value first.
    #[test]
    fn cache_matches_naive_lru(
        mut limit in limit(),
        steps in prop::collection::vec((0..8_u8, action()), 100),
    ) {
        let mut cache = Cache::new(limit);
        let mut naive: Vec<(Key, CachedValue)> = Vec::new();
        let (mut hits, mut misses, mut evictions) = (0, 0, 0);
        for (number, action) in steps {
            let key = Key::new([number]).unwrap();
            let position = naive.iter().position(|(cached, _)| *cached == key);
            let fits = |value: &CachedValue| limit.weight(value) <= limit.capacity();
            match action {
                Action::Get => {
                    prop_assert_eq!(cache.get(&key), position.map(|at| &naive[at].1));
                    if let Some(at) = position {
                        naive[..=at].rotate_right(1);
                        hits += 1;
                    } else {
                        misses += 1;
                    }
                }
                Action::Peek => prop_assert_eq!(cache.peek(&key), position.map(|at| &naive[at].1)),
                Action::Put(value) => {
                    cache.put(&key, value.clone());
                    naive.retain(|(cached, _)| *cached != key);
                    if fits(&value) {
                        naive.insert(0, (key, value));
                    }
                }
                Action::Replace(value) => {
                    cache.replace(&key, value.clone());
                    if let Some(at) = position {
                        naive[at].1 = value;
                    }
                    naive.retain(|(_, value)| fits(value));
                }
                Action::Remove => {
                    cache.remove(&key);
                    naive.retain(|(cached, _)| *cached != key);
                }
                Action::Resize(new) => {
                    limit = new;
                    let evicted = cache.resize(limit);
                    prop_assert_eq!(evicted, naive.len() - cache.stats().entries);
                }
            }
            while weight(limit, &naive) > limit.capacity() {
                naive.pop();
                evictions += 1;
            }

            prop_assert!(cache.iter().eq(naive.iter().map(|(key, value)| (key, value))));
            let weight = weight(limit, &naive);
            prop_assert_eq!(
                cache.stats(),
                CacheStats { hits, misses, evictions, entries: naive.len(), weight, limit }
            );
        }
    }
}
