//! The hit rate of the cache, and the time that it saves.

use std::fs;

use super::{SEEDS, Session, assert_near, number, sweep, sweep_in};
use crate::cities::cities;

const KEYS: u32 = 600;
const HIT_RATE: &str = "hit_rate_percent";

#[test]
fn hit_rate_follows_an_lru_model() {
    for (nodes, zipf) in [(1, 0.0), (1, 0.99), (3, 0.0), (5, 0.7)] {
        let flags = format!("--nodes {nodes} --vary cache-entries 30 90 --seeds 3");
        for run in sweep(&flags, &warm_load(&format!("--mix 100/0 --zipf {zipf}"))) {
            // A quorum read takes the value from the primary, so the caches add up.
            let entries = f64::from(nodes) * number(&run["cache-entries"]);
            let expected = 100.0 * lru_hit_rate(entries, zipf);
            assert!((number(&run[HIT_RATE]) - expected).abs() < 3.0, "{run}, not {expected}");
        }
    }
}

/// All cities are equally popular, so the hit rate is the share of them that the caches hold.
#[test]
#[ignore = "slow"]
fn hit_rate_on_loaded_data_is_the_cached_share() {
    let folder = tempfile::tempdir().unwrap();
    let cities = cities();
    let lines: String = cities.iter().map(|(key, value)| format!("{key}\t{value}\n")).collect();
    fs::write(folder.path().join("cities.tsv"), lines).unwrap();
    let script = "load cities.tsv; clients --rate 5000 --mix 100/0 --warmup 1500ms --for 2500ms";
    fs::write(folder.path().join("reads.kvsim"), script).unwrap();

    let arguments = ["reads.kvsim", "--vary", "cache-entries", "200", "1000", "--seeds", "2"];
    for run in sweep_in(folder.path(), &arguments) {
        let expected = 100.0 * 3.0 * number(&run["cache-entries"]) / cities.len() as f64;
        assert!((number(&run[HIT_RATE]) - expected).abs() < 3.0, "{run}, not {expected}");
    }
}

#[test]
#[ignore = "slow"]
fn few_writes_barely_change_the_hit_rate() {
    for (entries, zipf) in [(20, 0.99), (100, 0.0), (1_000, 0.0)] {
        let flags = format!("--cache-entries {entries} --vary mix 100/0 99/1 98/2 --seeds 3");
        let runs = sweep(&flags, &warm_load(&format!("--mix {{mix}} --zipf {zipf}")));
        let (reads_only, with_writes) = runs.split_at(3);
        for (run, without) in with_writes.iter().zip(reads_only.iter().cycle()) {
            let change = number(&run[HIT_RATE]) - number(&without[HIT_RATE]);
            assert!(change.abs() < 5.0, "{run}, but {without}");
        }
    }
}

/// The disk read overlaps the wait for the other replicas, so only a read at `one` pays all of it.
#[test]
fn reads_are_slower_without_a_cache() {
    for seed in SEEDS {
        for (flags, miss_us, percent) in [
            ("", 1_000.0, 40.0),
            ("--nodes 6 --capacity 5000", 1_000.0, 40.0),
            ("--read one", 1_000.0, 15.0),
            ("--miss-cost 5ms", 5_000.0, 15.0),
        ] {
            let [uncached, cached] = [0, 1_000].map(|entries| {
                let flags = format!("{flags} --cache-entries {entries}");
                let commands = "fill 10; clients --rate 1000 --mix 100/0 --for 1s; advance 2s";
                Session::run(seed, &flags, commands).operation("get", "mean_us")
            });

            assert_near(uncached - cached, miss_us, percent);
        }
    }
}

/// Returns commands that measure a load after it has warmed the caches.
fn warm_load(flags: &str) -> String {
    format!("fill {KEYS}; clients --rate 3000 {flags} --warmup 1s --for 2s")
}

/// Returns the hit rate of an LRU cache by the approximation of Che, Tung and Wang, "Hierarchical
/// Web Caching Systems", 2002: a key is cached if one of the last T requests read it, where T
/// requests read as many different keys as the cache holds.
fn lru_hit_rate(entries: f64, zipf: f64) -> f64 {
    let weights = (1..=KEYS).map(|rank| f64::from(rank).powf(-zipf));
    let sum: f64 = weights.clone().sum();
    let shares: Vec<f64> = weights.map(|weight| weight / sum).collect();
    let presence = |share: &f64, requests: f64| 1.0 - (-share * requests).exp();

    let mut requests = entries;
    while shares.iter().map(|share| presence(share, requests)).sum::<f64>() < entries {
        requests *= 1.005;
    }
    shares.iter().map(|share| share * presence(share, requests)).sum()
}
