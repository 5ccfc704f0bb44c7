//! The workloads of the embedded store: reads, writes and recovery, with real threads and real
//! files.
//!
//! A value contains a number, its *generation*, unless it is too short (see [`Dataset`]). The
//! generation tells a read which write it has found. Loading writes generation 0, and later writes
//! count up.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kvsim_core::embedded::KeyValueStore;
use kvsim_core::storage::directory::{ClockKind, Directory, Manifest};
use kvsim_core::storage::wal::{Wal, WalOptions};
use kvsim_core::types::rng::Rng;
use kvsim_sim::api::Error;

use super::WorkloadRun;
use super::dataset::Dataset;
use super::flags::{BenchWorkload, Target};
use super::workers::{self, CacheCounts, Failures, Measurement, RunLength, Worker};

/// Measures reads or writes.
pub fn measure(run: &WorkloadRun<'_>) -> Result<Measurement, Error> {
    let WorkloadRun { workload, settings, .. } = *run;

    run.begin_phase("loading");
    let store = open(run)?;
    // The files are deleted after the run, so the store need not sync when it is dropped.
    store.skip_final_sync();
    run.load(BATCH_KEYS, |puts| write_batch(&store, &run.data, puts))?;
    // Sync the loaded keys now, or the measured work would pay for it.
    store.sync()?;
    if workload.has_gets() {
        // Warm the caches, which writes alone may not fill.
        read_all(&store, run, any_generation)?;
    }

    let mut workers = Vec::new();
    for thread in 0..settings.threads_for(Target::Library, workload) {
        workers.push(StoreWorker {
            workload,
            store: &store,
            data: &run.data,
            rng: run.data.order(thread),
            value: Vec::new(),
            write_count: 0,
        });
    }

    let before = cache_counts(&store);
    let mut measured = workers::measure(&mut workers, run);
    if workload.has_gets() {
        measured.hit_rate = cache_counts(&store).hit_rate_since(before);
    }

    if workload != BenchWorkload::Read {
        // The threads write the same keys in no fixed order, so any generation may be the last.
        measured.failures.merge(read_all(&store, run, any_generation)?);
    }
    Ok(measured)
}

fn cache_counts(store: &KeyValueStore) -> CacheCounts {
    let servers = store.stats().servers;
    CacheCounts {
        hits: servers.iter().map(|server| server.cache_hits).sum(),
        misses: servers.iter().map(|server| server.cache_misses).sum(),
    }
}

/// Fills the WALs, closes the store and times its recovery. Then verifies the last value of every
/// key.
pub fn measure_recovery(run: &WorkloadRun<'_>) -> Result<Measurement, Error> {
    run.begin_phase("loading");
    let store = open(run)?;
    run.load(BATCH_KEYS, |puts| write_batch(&store, &run.data, puts))?;

    run.begin_phase("writing WALs");
    let puts = fill_wals(&store, run)?;
    if run.is_stopped() {
        store.skip_final_sync();
        return Ok(Measurement::default());
    }
    drop(store);
    let records = count_records(run)?;

    run.begin_phase("measuring");
    let mut measured = Measurement::default();
    let begin = workers::now();
    let store = open(run)?;
    measured.record(records, workers::now() - begin);
    store.skip_final_sync();

    // Each pass over the keys wrote one generation, and the last pass stopped before `next_key`. So
    // 25 puts on 10 keys leave keys 0 to 4 in generation 2, and keys 5 to 9 in generation 1.
    let keys = u64::from(run.data.len());
    let unfinished_generation = puts / keys;
    let next_key = puts % keys;
    measured.failures = read_all(&store, run, |key, generation| {
        let last_generation = if u64::from(key) < next_key {
            unfinished_generation
        } else {
            unfinished_generation - 1
        };
        generation == run.data.stored_generation(last_generation as u32)
    })?;
    Ok(measured)
}

/// Overwrites the loaded keys in order, until the WALs are long enough for the run. Returns the
/// number of puts, including those that loaded the keys.
fn fill_wals(store: &KeyValueStore, run: &WorkloadRun<'_>) -> Result<u64, Error> {
    let length = match run.settings.length {
        // `--ops` counts log records here, and a put writes one on each replica.
        RunLength::Ops(records) => RunLength::Ops(records.div_ceil(run.settings.replicas() as u64)),
        // The other half of the time is for syncing the logs and reading them.
        RunLength::Time(time) => RunLength::Time(time / 2),
    };

    let begin = workers::now();
    let mut puts = u64::from(run.data.len());
    let mut elapsed = Duration::ZERO;
    while let Some(batch) = length.next_batch(BATCH_KEYS, puts, elapsed)
        && !run.is_stopped()
    {
        write_batch(store, &run.data, puts..puts + batch)?;
        puts += batch;
        elapsed = workers::now() - begin;
        run.show_progress(length.progress(puts, elapsed));
    }
    Ok(puts)
}

/// Counts the WAL records that remain after compaction.
fn count_records(run: &WorkloadRun<'_>) -> Result<u64, Error> {
    // `Directory::open` ignores this manifest, because the directory exists already.
    let config = &run.settings.cluster;
    let manifest = Manifest {
        clock: ClockKind::Wall,
        replicas: config.replicas,
        vnodes: config.vnodes,
        cluster_uid: 0,
    };
    let (directory, names) = Directory::open(&run.directory, &manifest)?;

    let mut records = 0;
    for name in names {
        let identity = directory.wal_identity(&name);
        let (_, recovered) = Wal::open(
            Arc::clone(&directory.disk) as _,
            identity,
            WalOptions::default(),
            &mut |_, _| {},
        )?;
        records += recovered.records;
    }
    Ok(records)
}

/// Opens the run's store, adding nodes if it has none.
fn open(run: &WorkloadRun<'_>) -> Result<KeyValueStore, Error> {
    let config = &run.settings.cluster;
    let store = KeyValueStore::builder()
        .directory(&run.directory)
        .replicas(config.replicas)
        .vnodes(config.vnodes)
        .store_options(config.store_options())
        .sync(run.settings.sync_for(run.workload))
        .read_level(config.levels.read)
        .write_level(config.levels.write)
        .build()?;

    if store.server_count() == 0 {
        for number in 1..=config.nodes {
            if run.is_stopped() {
                break;
            }
            store.add_server(&format!("node{number}"))?;
        }
    }
    Ok(store)
}

/// Performs the puts with these numbers. The puts cycle through the keys in order, and each pass
/// writes the next generation.
fn write_batch(store: &KeyValueStore, data: &Dataset, puts: Range<u64>) -> Result<(), Error> {
    let keys = u64::from(data.len());
    let pairs = puts.map(|put| {
        let key = (put % keys) as u32;
        let generation = (put / keys) as u32;
        let mut value = Vec::new();
        data.fill(key, generation, &mut value);
        (data.key(key), value)
    });
    Ok(store.set_many(pairs)?)
}

/// Reads every key and counts those whose value was never written, or is outdated.
///
/// `is_current` takes a key and the generation of its value.
fn read_all(
    store: &KeyValueStore,
    run: &WorkloadRun,
    is_current: impl Fn(u32, u32) -> bool,
) -> Result<Failures, Error> {
    let mut failures = Failures::default();
    run.begin_phase("reading back");
    for first in (0..run.data.len()).step_by(BATCH_KEYS as usize) {
        if run.is_stopped() {
            break;
        }
        let keys = first..run.data.len().min(first + BATCH_KEYS as u32);
        let values = store.get_many(keys.clone().map(|key| run.data.key(key)))?;
        for (key, value) in keys.zip(values) {
            match run.data.generation(key, value.as_deref()) {
                Ok(generation) if is_current(key, generation) => {}
                Ok(_) => failures.add(|| format!("key {key} has an outdated value")),
                Err(problem) => failures.add(|| problem),
            }
        }
        run.show_progress(f64::from(first) / f64::from(run.data.len()));
    }
    Ok(failures)
}

/// Lets [`read_all`] accept a valid value of any generation.
fn any_generation(_key: u32, _generation: u32) -> bool {
    true
}

/// Makes the calls of one thread.
struct StoreWorker<'a> {
    workload: BenchWorkload,
    store: &'a KeyValueStore,
    data: &'a Dataset,
    rng: Rng,
    /// The value of the last write, kept to reuse its allocation.
    value: Vec<u8>,
    /// The number of this thread's writes. Each write uses it as the generation of its value.
    write_count: u32,
}

impl StoreWorker<'_> {
    /// Reads a random key, and returns the generation of its value.
    fn read(&mut self) -> Result<u32, String> {
        let key = self.data.choose(&mut self.rng);
        let value = self.store.get_shared(self.data.key(key)).map_err(|error| error.to_string())?;
        self.data.generation(key, value.as_deref())
    }

    /// Writes a new value to a random key.
    fn write(&mut self) -> Result<(), String> {
        let key = self.data.choose(&mut self.rng);
        self.write_count = self.write_count.wrapping_add(1);
        self.data.fill(key, self.write_count, &mut self.value);
        self.store.set(self.data.key(key), &self.value).map_err(|error| error.to_string())
    }
}

impl Worker for StoreWorker<'_> {
    fn call(&mut self) -> Result<(), String> {
        match self.workload {
            BenchWorkload::Read => match self.read()? {
                // Read-only workloads see only the preloaded generation 0.
                0 => Ok(()),
                generation => {
                    Err(format!("a read returned write {generation}, which never happened"))
                }
            },
            // Other threads write too, so any generation will do.
            BenchWorkload::Mixed if workers::flip_coin(&mut self.rng) => self.read().map(drop),
            _ => self.write(),
        }
    }
}

/// The batch size for setup and verification.
const BATCH_KEYS: u64 = 256;
