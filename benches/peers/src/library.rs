//! The library beside fjall and redb. Every value that is read is checked.

use std::ops::Range;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cpu_time::ProcessTime;
use kvsim_core::KeyValueStore;

use crate::data::{VALUE_BYTES, key, scatter, value};
use crate::stores::{Fjall, LARGE_CACHE, SMALL_CACHE, Store};
use crate::table::{Plan, median, rate};

/// The processor's own caches hold what the gets of so few keys need.
const HOT_KEYS: u64 = 1_000;
/// The pairs that are made at once.
const BATCH: u64 = 50_000;
/// A store has no background work left if it uses less than a tenth of this time. kvsim looks for
/// such work every 50 ms.
const IDLE_TIME: Duration = Duration::from_millis(100);

/// The keys per second of one store, in one round.
struct Rates {
    load: f64,
    overwrite: f64,
    open: f64,
    hot_gets: f64,
    cached_gets: f64,
    uncached_gets: f64,
}

pub fn compare(plan: &Plan) -> Result<()> {
    [1, 2].into_iter().try_for_each(|threads| compare_on(plan, threads))
}

fn compare_on(plan: &Plan, threads: u64) -> Result<()> {
    let work = Work { keys: plan.keys, threads };
    let rounds = plan.repeat(|| {
        Ok([
            work.measure::<KeyValueStore>()?,
            work.measure::<Fjall>()?,
            work.measure::<redb::Database>()?,
        ])
    })?;

    println!(
        "\nThe library, {} keys of {VALUE_BYTES} bytes, threads: {threads}; keys per second; \
         medians of {} rounds\n",
        plan.keys, plan.rounds
    );
    println!("| work | kvsim | fjall | redb | ratio to the better peer |\n|---|--:|--:|--:|--:|");
    let medians = |rate: fn(&Rates) -> f64| {
        [0, 1, 2].map(|store| median(rounds.iter().map(|round| rate(&round[store]))))
    };
    let row = |work, [ours, fjall, redb]: [f64; 3]| {
        println!("| {work} | {ours:.0} | {fjall:.0} | {redb:.0} | {:.2} |", ours / fjall.max(redb));
    };
    // redb has no put that survives the process without an fsync, and no log to read at its start.
    let row_without_redb = |work, [ours, fjall, _]: [f64; 3]| {
        println!("| {work} | {ours:.0} | {fjall:.0} | | {:.2} |", ours / fjall);
    };
    row("get, hot key", medians(|rates| rates.hot_gets));
    row("get, all keys cached", medians(|rates| rates.cached_gets));
    row("get, small cache", medians(|rates| rates.uncached_gets));
    row_without_redb("put, new key", medians(|rates| rates.load));
    row_without_redb("put, existing key", medians(|rates| rates.overwrite));
    row_without_redb("reopening", medians(|rates| rates.open));
    Ok(())
}

/// The size of each phase: its operations, and the threads that share them.
pub struct Work {
    pub keys: u64,
    pub threads: u64,
}

impl Work {
    /// Fills a new store in `directory`, and opens it again. Returns it with the keys per second of
    /// both steps.
    pub fn load_and_open<S: Store>(&self, directory: &Path) -> Result<(S, f64, f64)> {
        let store = S::open(directory, LARGE_CACHE)?;
        let load = self.put_all(&store, 1)?;
        drop(store);

        let started = Instant::now();
        let store = S::open(directory, LARGE_CACHE)?;
        Ok((store, load, rate(self.keys, started)))
    }

    fn measure<S: Store>(&self) -> Result<Rates> {
        eprintln!("  {}", S::NAME);
        let directory = tempfile::tempdir()?;
        let (store, load, open) = self.load_and_open::<S>(directory.path())?;

        store.prepare_for_gets()?;
        // This fills the cache.
        self.get_all(&store, |number| number)?;
        wait_until_idle();
        let any_key = |number| scatter(number) % self.keys;
        let hot_gets = self.get_all(&store, |number| scatter(number) % HOT_KEYS)?;
        let cached_gets = self.get_all(&store, any_key)?;
        drop(store);

        let store = S::open(directory.path(), SMALL_CACHE)?;
        store.prepare_for_gets()?;
        wait_until_idle();
        let uncached_gets = self.get_all(&store, any_key)?;

        let overwrite = self.put_all(&store, 2)?;
        ensure!(store.has(&key(0), &value(0, 2))?, "{} has lost a write", S::NAME);
        Ok(Rates { load, overwrite, open, hot_gets, cached_gets, uncached_gets })
    }

    /// Writes every key. Returns the puts per second, including the compaction that they cause.
    fn put_all(&self, store: &impl Store, round: u64) -> Result<f64> {
        let started = Instant::now();
        self.in_threads(|numbers| {
            numbers.clone().step_by(BATCH as usize).try_for_each(|first| {
                let batch = first..numbers.end.min(first + BATCH);
                let pairs: Vec<_> =
                    batch.map(|number| (key(number), value(number, round))).collect();
                store.put(&pairs)
            })
        })?;
        Ok(self.keys as f64 / (wait_until_idle() - started).as_secs_f64())
    }

    /// Reads the key that `pick` gives for each number. Returns the gets per second.
    fn get_all<S: Store>(&self, store: &S, pick: impl Fn(u64) -> u64 + Sync) -> Result<f64> {
        let started = Instant::now();
        self.in_threads(|numbers| {
            let has = store.reader()?;
            for number in numbers.map(&pick) {
                let is_right = has(&key(number), &value(number, 1))?;
                ensure!(is_right, "{} has a wrong value for key {number}", S::NAME);
            }
            Ok(())
        })?;
        Ok(rate(self.keys, started))
    }

    /// Splits the numbers of the keys between the threads.
    fn in_threads(&self, work: impl Fn(Range<u64>) -> Result<()> + Sync) -> Result<()> {
        let work = &work;
        let first = |thread| self.keys * thread / self.threads;
        thread::scope(|scope| {
            let parts = (0..self.threads).map(|thread| first(thread)..first(thread + 1));
            let threads: Vec<_> = parts.map(|part| scope.spawn(move || work(part))).collect();
            threads.into_iter().try_for_each(|thread| thread.join().expect("a store has panicked"))
        })
    }
}

/// Waits for a store's background threads, and returns the time at which they had finished.
fn wait_until_idle() -> Instant {
    loop {
        let (since, used) = (Instant::now(), ProcessTime::now());
        thread::sleep(IDLE_TIME);
        if used.elapsed() < IDLE_TIME / 10 {
            return since;
        }
    }
}
