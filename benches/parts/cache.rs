//! The value cache: what a hit, a miss and an eviction cost.

use std::hint::black_box;

use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use kvsim_core::Value;
use kvsim_core::storage::cache::{Cache, CacheLimit, CachedValue};
use kvsim_core::types::Key;

fn keys(from: u32, count: u32) -> Vec<Key> {
    (from..from + count)
        .filter_map(|number| Key::new(number.to_be_bytes().as_slice()).ok())
        .collect()
}

fn cache(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("cache");
    group.throughput(Throughput::Elements(1));
    for entries in [1_000_u32, 100_000] {
        let value = CachedValue { value: Value::from([7; 100]), lineage: None };
        let mut cache = Cache::new(CacheLimit::Entries(entries as usize));
        let held = keys(0, entries);
        for key in &held {
            cache.put(key, value.clone());
        }
        let mut next = held.iter().cycle();
        group.bench_function(BenchmarkId::new("hit", entries), |bencher| {
            bencher.iter(|| next.next().map(|key| black_box(cache.get(key).cloned())));
        });
        let absent = keys(1 << 30, entries);
        let mut next = absent.iter().cycle();
        group.bench_function(BenchmarkId::new("miss", entries), |bencher| {
            bencher.iter(|| next.next().map(|key| black_box(cache.get(key).cloned())));
        });
        let many = keys(1 << 29, entries * 4);
        let mut next = many.iter().cycle();
        group.bench_function(BenchmarkId::new("put evicting", entries), |bencher| {
            bencher.iter(|| next.next().map(|key| cache.put(key, value.clone())));
        });
    }
    group.finish();
}

criterion_group!(benches, cache);
criterion_main!(benches);
