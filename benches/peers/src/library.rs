//! The library beside fjall. Every value that is read is checked.

use std::ops::Range;
use std::thread;
use std::time::Instant;

use anyhow::{Result, ensure};
use kvsim_core::KeyValueStore;

use crate::data::{VALUE_BYTES, key, scatter, value};
use crate::stores::{Fjall, Store};
use crate::table::{Plan, median, print_head, print_row, rate};

const THREADS: u64 = 2;
/// One key in so many is hot. The processor's own caches hold much of what the gets of those keys
/// need.
const HOT_SHARE: u64 = 10;
/// The pairs that are made at once.
const BATCH: u64 = 50_000;

/// The keys per second of one store, in one round.
struct Rates {
    load: f64,
    overwrite: f64,
    open: f64,
    hot_gets: f64,
    any_gets: f64,
}

pub fn compare(plan: &Plan) -> Result<()> {
    let keys = plan.keys;
    let rounds = plan.repeat(|| Ok([measure::<KeyValueStore>(keys)?, measure::<Fjall>(keys)?]))?;

    print_head(
        plan,
        &format!(
            "The library, {keys} keys of {VALUE_BYTES} bytes, {THREADS} threads, \
             sync interval; keys per second"
        ),
    );
    let row = |work, rate: fn(&Rates) -> f64| {
        let of = |store: usize| median(rounds.iter().map(|round| rate(&round[store])));
        print_row(work, of(0), Fjall::NAME, of(1));
    };
    row("put of a new key", |rates| rates.load);
    row("put of an old key", |rates| rates.overwrite);
    row("opening again", |rates| rates.open);
    row("get of a hot key", |rates| rates.hot_gets);
    row("get of any key", |rates| rates.any_gets);
    Ok(())
}

/// Fills a new store in `directory`, and opens it again. Returns it with the keys per second of
/// both steps.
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

    // This fills the cache.
    in_threads(keys, |numbers| get_all(&store, numbers))?;
    let among = |count| {
        in_threads(keys, |numbers| get_all(&store, numbers.map(|number| scatter(number) % count)))
    };
    let hot_gets = among(keys / HOT_SHARE)?;
    let any_gets = among(keys)?;

    let overwrite = in_threads(keys, |numbers| put_all(&store, numbers, 2))?;
    ensure!(store.has(&key(0), &value(0, 2))?, "{} has lost a write", S::NAME);
    Ok(Rates { load, overwrite, open, hot_gets, any_gets })
}

fn put_all(store: &impl Store, numbers: Range<u64>, round: u64) -> Result<()> {
    for first in numbers.clone().step_by(BATCH as usize) {
        let batch = first..numbers.end.min(first + BATCH);
        let pairs: Vec<_> = batch.map(|number| (key(number), value(number, round))).collect();
        store.put(&pairs)?;
    }
    Ok(())
}

fn get_all<S: Store>(store: &S, numbers: impl Iterator<Item = u64>) -> Result<()> {
    for number in numbers {
        ensure!(
            store.has(&key(number), &value(number, 1))?,
            "{} has a wrong value for key {number}",
            S::NAME
        );
    }
    Ok(())
}

/// Splits the numbers below `count` between the threads. Returns the numbers per second.
fn in_threads(count: u64, work: impl Fn(Range<u64>) -> Result<()> + Sync) -> Result<f64> {
    let work = &work;
    let started = Instant::now();
    thread::scope(|scope| {
        let parts =
            (0..THREADS).map(|index| count * index / THREADS..count * (index + 1) / THREADS);
        let threads: Vec<_> = parts.map(|part| scope.spawn(move || work(part))).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("a store has panicked"))
    })?;
    Ok(rate(count, started))
}
