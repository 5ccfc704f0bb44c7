//! The library beside fjall and redb. Every value that is read is checked.

use std::ops::Range;
use std::thread;
use std::time::Instant;

use anyhow::{Result, ensure};
use kvsim::KeyValueStore;

use crate::data::{VALUE_BYTES, key, scatter, value};
use crate::stores::{Fjall, Reader, RedbSnapshot, Store};
use crate::table::{Plan, median, print_head, print_row, rate};

const THREADS: u64 = 2;
/// One key in so many is hot. The processor's own caches hold much of what the gets of those keys need.
const HOT_SHARE: u64 = 10;
/// The pairs that are made at once, and that redb writes in one transaction.
const BATCH: u64 = 50_000;

/// The keys per second of all stores, in one round.
struct Round {
    /// Those of kvsim and of fjall. redb's writes are not comparable, and it opens at once because it replays no log.
    writes: [Writes; 2],
    /// Those of [`READERS`].
    gets: [Gets; 4],
}

const READERS: [&str; 4] = [KeyValueStore::NAME, Fjall::NAME, redb::Database::NAME, RedbSnapshot::NAME];

struct Writes {
    load: f64,
    overwrite: f64,
    open: f64,
}

struct Gets {
    hot: f64,
    any: f64,
}

pub fn compare(plan: &Plan) -> Result<()> {
    let keys = plan.keys;
    let rounds = plan.repeat(|| {
        let (our_writes, our_gets) = measure::<KeyValueStore>(keys)?;
        let (fjall_writes, fjall_gets) = measure::<Fjall>(keys)?;
        let (redb_gets, snapshot_gets) = measure_redb(keys)?;
        Ok(Round { writes: [our_writes, fjall_writes], gets: [our_gets, fjall_gets, redb_gets, snapshot_gets] })
    })?;

    print_head(plan, &format!("The library, {keys} keys of {VALUE_BYTES} bytes, {THREADS} threads; keys per second"));
    let compare_writes = |work, rate: fn(&Writes) -> f64| {
        let of = |store: usize| median(rounds.iter().map(|round| rate(&round.writes[store])));
        print_row(work, of(0), Fjall::NAME, of(1));
    };
    compare_writes("put of a new key", |writes| writes.load);
    compare_writes("put of an old key", |writes| writes.overwrite);
    compare_writes("opening again", |writes| writes.open);

    let compare_gets = |work, rate: fn(&Gets) -> f64| {
        let of = |reader: usize| median(rounds.iter().map(|round| rate(&round.gets[reader])));
        for (peer, name) in READERS.into_iter().enumerate().skip(1) {
            print_row(work, of(0), name, of(peer));
        }
    };
    compare_gets("get of a hot key", |gets| gets.hot);
    compare_gets("get of any key", |gets| gets.any);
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

fn measure<S: Store>(keys: u64) -> Result<(Writes, Gets)> {
    eprintln!("  {}", S::NAME);
    let directory = tempfile::tempdir()?;
    let (store, load, open) = load_and_open::<S>(directory.path(), keys)?;
    let gets = measure_gets(&store, keys)?;

    let overwrite = in_threads(keys, |numbers| put_all(&store, numbers, 2))?;
    ensure!(store.has(&key(0), &value(0, 2))?, "{} has lost a write", S::NAME);
    Ok((Writes { load, overwrite, open }, gets))
}

/// Reads one database in both ways.
fn measure_redb(keys: u64) -> Result<(Gets, Gets)> {
    eprintln!("  redb");
    let directory = tempfile::tempdir()?;
    let (database, _, _) = load_and_open::<redb::Database>(directory.path(), keys)?;
    Ok((measure_gets(&database, keys)?, measure_gets(&RedbSnapshot::of(&database)?, keys)?))
}

fn measure_gets(reader: &impl Reader, keys: u64) -> Result<Gets> {
    // This fills the cache.
    in_threads(keys, |numbers| get_all(reader, numbers))?;
    let among = |count| in_threads(keys, |numbers| get_all(reader, numbers.map(|number| scatter(number) % count)));
    Ok(Gets { hot: among(keys / HOT_SHARE)?, any: among(keys)? })
}

fn put_all(store: &impl Store, numbers: Range<u64>, round: u64) -> Result<()> {
    for first in numbers.clone().step_by(BATCH as usize) {
        let batch = first..numbers.end.min(first + BATCH);
        store.put(&Vec::from_iter(batch.map(|number| (key(number), value(number, round)))))?;
    }
    Ok(())
}

fn get_all<R: Reader>(reader: &R, numbers: impl Iterator<Item = u64>) -> Result<()> {
    for number in numbers {
        ensure!(reader.has(&key(number), &value(number, 1))?, "{} has a wrong value for key {number}", R::NAME);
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
