//! The library beside fjall and redb. Every value that is read is checked.

use std::ops::Range;
use std::thread;
use std::time::Instant;

use anyhow::{Result, ensure};
use kvsim::KeyValueStore;

use crate::data::{VALUE_BYTES, key, scatter, value};
use crate::stores::{Fjall, Store};
use crate::table::{Plan, median, print_head, print_row, rate};

const THREADS: u64 = 2;
/// So many keys fit into the default cache of every store.
pub const HOT_KEYS: u64 = 50_000;
/// The pairs that are made at once, and that redb writes in one transaction.
const BATCH: u64 = 50_000;

/// The keys per second of one store, in one round.
struct Rates {
    load: f64,
    open: f64,
    hot_get: f64,
    any_get: f64,
    overwrite: f64,
}

pub fn compare(plan: &Plan) -> Result<()> {
    let keys = plan.keys;
    let rounds = plan
        .repeat(|| Ok([measure::<KeyValueStore>(keys)?, measure::<Fjall>(keys)?, measure::<redb::Database>(keys)?]))?;

    print_head(plan, &format!("The library, {keys} keys of {VALUE_BYTES} bytes, {THREADS} threads; keys per second"));
    let compare = |work, peer: usize, rate: fn(&Rates) -> f64| {
        let of = |store: usize| median(rounds.iter().map(|round| rate(&round[store])));
        print_row(work, of(0), [Fjall::NAME, redb::Database::NAME][peer - 1], of(peer));
    };
    compare("put of a new key", 1, |rates| rates.load);
    compare("put of an old key", 1, |rates| rates.overwrite);
    // redb replays no log, so it opens at once.
    compare("opening again", 1, |rates| rates.open);
    for peer in [1, 2] {
        compare("get of a cached key", peer, |rates| rates.hot_get);
        compare("get of any key", peer, |rates| rates.any_get);
    }
    Ok(())
}

/// Fills a new store in `directory`, and opens it again. Returns it with the keys per second of both steps.
pub fn load_and_open<S: Store>(directory: &std::path::Path, keys: u64) -> Result<(S, f64, f64)> {
    let store = S::open(directory)?;
    let load = in_threads(keys, |numbers| put_all(&store, numbers, 1))?;
    drop(store);

    let started = Instant::now();
    let store = S::open(directory)?;
    Ok((store, load, rate(keys, started)))
}

fn measure<S: Store>(keys: u64) -> Result<Rates> {
    eprintln!("  {}", S::NAME);
    let directory = tempfile::tempdir()?;
    let (store, load, open) = load_and_open::<S>(directory.path(), keys)?;

    get_all(&store, 0..HOT_KEYS)?;
    let hot_get = in_threads(keys, |numbers| get_all(&store, numbers.map(|number| scatter(number) % HOT_KEYS)))?;
    let any_get = in_threads(keys, |numbers| get_all(&store, numbers.map(|number| scatter(number) % keys)))?;
    let mut overwrite = 0.0;
    if S::HAS_COMPARABLE_WRITES {
        overwrite = in_threads(keys, |numbers| put_all(&store, numbers, 2))?;
        ensure!(store.has(&key(0), &value(0, 2))?, "{} has lost a write", S::NAME);
    }
    Ok(Rates { load, open, hot_get, any_get, overwrite })
}

fn put_all(store: &impl Store, numbers: Range<u64>, round: u64) -> Result<()> {
    for first in numbers.clone().step_by(BATCH as usize) {
        let batch = first..numbers.end.min(first + BATCH);
        store.put(&Vec::from_iter(batch.map(|number| (key(number), value(number, round)))))?;
    }
    Ok(())
}

fn get_all<S: Store>(store: &S, numbers: impl Iterator<Item = u64>) -> Result<()> {
    for number in numbers {
        ensure!(store.has(&key(number), &value(number, 1))?, "{} has a wrong value for key {number}", S::NAME);
    }
    Ok(())
}

/// Splits the numbers below `count` between the threads. Returns the numbers per second.
fn in_threads(count: u64, work: impl Fn(Range<u64>) -> Result<()> + Sync) -> Result<f64> {
    let work = &work;
    let started = Instant::now();
    thread::scope(|scope| {
        let parts = (0..THREADS).map(|index| count * index / THREADS..count * (index + 1) / THREADS);
        let threads = Vec::from_iter(parts.map(|part| scope.spawn(move || work(part))));
        threads.into_iter().try_for_each(|thread| thread.join().expect("a store has panicked"))
    })?;
    Ok(rate(count, started))
}
