//! Finds the hottest keys of a run in bounded memory (Misra and Gries, "Finding Repeated Elements",
//! 1982).
//!
//! Each key has a counter, as long as there is room. If there is none for a new key, every counter
//! goes down by one, and those at zero make room. Such a *round* discards more than [`COUNTERS`]
//! requests, so no count is too low by more than that fraction of all requests.

use std::collections::HashMap;

use kvsim_core::types::{ByToken, Key};

use crate::api::{HotKey, HotKeys};

const COUNTERS: usize = 10_000;
const NAMED_KEYS: usize = 3;
/// A key is hot if it gets this many times the mean of the other keys,
const HOT_FACTOR: f64 = 5.0;
/// so many requests that chance cannot explain them,
const MIN_REQUESTS: u64 = 30;
/// and a share that matters to a node.
const MIN_SHARE: f64 = 0.005;
/// Within one second, it takes this share.
const BURST_SHARE: f64 = 0.05;

/// Counts the requests for each key.
#[derive(Debug, Default)]
pub(super) struct KeyCounter {
    counts: HashMap<Key, u64, ByToken<0>>,
    requests: u64,
    rounds: u64,
}

impl KeyCounter {
    pub fn add(&mut self, key: &Key) {
        self.requests += 1;
        if let Some(count) = self.counts.get_mut(key) {
            *count += 1;
        } else if self.counts.len() < COUNTERS {
            self.counts.insert(key.clone(), 1);
        } else {
            self.rounds += 1;
            self.counts.retain(|_, count| {
                *count -= 1;
                *count > 0
            });
        }
    }

    /// Returns the hottest keys, if the first of them is hot.
    pub fn hot_keys(&self, primary_of: impl Fn(&Key) -> Option<String>) -> Option<HotKeys> {
        // A count within the error does not tell a key from those that have lost their counter.
        let counts = self.counts.iter().filter(|(_, count)| **count > self.rounds);
        let mut hottest: Vec<(&Key, u64)> = counts.map(|(key, count)| (key, *count)).collect();
        hottest.sort_unstable_by_key(|(key, count)| (u64::MAX - count, key.bytes()));
        hottest.truncate(NAMED_KEYS);

        let &(_, most) = hottest.first()?;
        let share = |count: u64| count as f64 / self.requests as f64;
        let other_keys = if self.rounds > 0 { COUNTERS } else { self.counts.len() - 1 };
        let is_hot = other_keys > 0
            && most as f64 >= HOT_FACTOR * (self.requests - most) as f64 / other_keys as f64
            && most >= MIN_REQUESTS
            && share(most) >= MIN_SHARE;
        let describe = |(key, count): (&Key, u64)| HotKey {
            key: key.bytes().to_vec(),
            share: share(count),
            primary: primary_of(key),
        };
        is_hot.then(|| HotKeys {
            keys: hottest.into_iter().map(describe).collect(),
            are_estimated: self.rounds > 0,
        })
    }

    /// Returns the hottest key, if it has a large share here, and at most half that among the other
    /// requests of the `whole` run.
    pub fn standing_out_from(
        &self,
        whole: &KeyCounter,
        primary_of: impl Fn(&Key) -> Option<String>,
    ) -> Option<HotKey> {
        let (key, &count) =
            self.counts.iter().min_by_key(|(key, count)| (u64::MAX - **count, key.bytes()))?;
        let share = count as f64 / self.requests as f64;
        let elsewhere = whole.counts.get(key).map_or(0, |all| all.saturating_sub(count));
        let usual_share = elsewhere as f64 / (whole.requests - self.requests) as f64;
        let stands_out =
            count >= MIN_REQUESTS && share >= BURST_SHARE && share >= 2.0 * usual_share;
        stands_out.then(|| HotKey { key: key.bytes().to_vec(), share, primary: primary_of(key) })
    }
}

#[cfg(test)]
mod tests {
    use kvsim_core::types::rng::Rng;

    use super::*;

    fn counted(numbers: impl Iterator<Item = u64>) -> KeyCounter {
        let mut counter = KeyCounter::default();
        for number in numbers {
            counter.add(&Key::new(number.to_string()).expect("a key"));
            assert!(counter.counts.len() <= COUNTERS);
        }
        counter
    }

    #[test]
    fn even_load_has_no_hot_key() {
        let mut rng = Rng::from_seed(1);
        for keys in [1, 2, 10, 1_000, 50_000] {
            for requests in [0, 5, 100, 30_000] {
                let counter = counted((0..requests).map(|_| rng.below(keys)));
                assert!(counter.hot_keys(|_| None).is_none(), "{keys} keys, {requests} requests");
            }
        }
    }

    #[test]
    fn shares_among_many_keys_are_close_estimates() {
        // Every 10th request is for key 0, and every 100th for key 1. All others are unique.
        let key = |nth: u64| match nth % 100 {
            1 => 1,
            place if place % 10 == 0 => 0,
            _ => nth,
        };
        let hot = counted((0..100_000).map(key)).hot_keys(|_| None).expect("hot keys");
        assert!(hot.are_estimated);
        assert_eq!(hot.keys.iter().map(|it| &it.key[..]).collect::<Vec<_>>(), [b"0", b"1"]);
        for (key, share) in hot.keys.iter().zip([0.1, 0.01]) {
            assert!((share - 0.0001..=share).contains(&key.share), "{key:?}");
        }
    }
}
