//! The hit rate of the cache, and the time that it saves.

use super::{SEEDS, Session, assert_near, number};

const KEYS: u32 = 600;

#[test]
fn hit_rate_follows_an_lru_model() {
    for seed in SEEDS {
        for (nodes, zipf) in [(1, 0.0), (1, 0.99), (3, 0.0), (5, 0.7)] {
            for entries in [30, 90] {
                // A quorum read takes the value from the primary, so the caches add up.
                let expected = lru_hit_rate(nodes * entries, zipf);
                let flags = format!("--nodes {nodes} --cache-entries {entries}");
                let found = hit_rate(seed, &flags, &format!("--mix 100/0 --zipf {zipf}"));
                assert!((found - expected).abs() < 0.03, "{found}, not {expected}");
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn few_writes_barely_change_the_hit_rate() {
    for seed in SEEDS {
        for (entries, zipf) in [(20, 0.99), (100, 0.0), (1_000, 0.0)] {
            let flags = format!("--cache-entries {entries}");
            let [reads_only, with_writes @ ..] = ["100/0", "99/1", "98/2"]
                .map(|mix| hit_rate(seed, &flags, &format!("--mix {mix} --zipf {zipf}")));
            for found in with_writes {
                assert!((found - reads_only).abs() < 0.05, "{found}, not {reads_only}");
            }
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

/// Returns the hit rate of a load, after a first run of it has warmed the caches.
fn hit_rate(seed: u64, flags: &str, load: &str) -> f64 {
    let run = format!("clients --rate 3000 {load} --for 1s; advance 1100ms");
    let session = Session::run(seed, flags, &format!("fill {KEYS}; {run}; {run}"));
    number(&session.report()["cache_hits"]) / session.operation("get", "ok")
}

/// Returns the hit rate of an LRU cache by the approximation of Che, Tung and Wang, "Hierarchical
/// Web Caching Systems", 2002: a key is cached if one of the last T requests read it, where T
/// requests read as many different keys as the cache holds.
fn lru_hit_rate(entries: u32, zipf: f64) -> f64 {
    let weights = (1..=KEYS).map(|rank| f64::from(rank).powf(-zipf));
    let sum: f64 = weights.clone().sum();
    let shares: Vec<f64> = weights.map(|weight| weight / sum).collect();
    let presence = |share: &f64, requests: f64| 1.0 - (-share * requests).exp();

    let mut requests = f64::from(entries);
    while shares.iter().map(|share| presence(share, requests)).sum::<f64>() < f64::from(entries) {
        requests *= 1.005;
    }
    shares.iter().map(|share| share * presence(share, requests)).sum()
}
