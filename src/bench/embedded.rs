//! Reads and writes of the embedded store: real threads, real files.

use super::dataset::Dataset;
use super::flags::Workload;
use super::workers::{self, Failures, Measurement, Worker};
use super::{BenchError, WorkloadRun};
use crate::embedded::KeyValueStore;
use crate::error::Error;
use crate::types::rng::Rng;

/// Measures one of the workloads that ask a store that is open.
pub fn measure(workload: Workload, run: &WorkloadRun<'_>) -> Result<Measurement, BenchError> {
    let cache_entries = match workload {
        // Every node has room for every key, however the ring shares them out.
        Workload::Read => Some(run.data.len() as usize),
        Workload::ReadCold => Some(0),
        _ => None,
    };
    let store = open(run, cache_entries)?;
    store.skip_final_sync();
    load(&store, run)?;
    if workload == Workload::Read {
        // A write may leave its value in no cache, or in others than those that reads ask.
        read_all(&store, run, |_, _| true)?;
    }
    let mut measured = run_workers(workload, &store, run);
    if !matches!(workload, Workload::Read | Workload::ReadCold) {
        measured.failures.merge(read_all(&store, run, |_, _| true)?);
    }
    Ok(measured)
}

fn run_workers(workload: Workload, store: &KeyValueStore, run: &WorkloadRun<'_>) -> Measurement {
    let WorkloadRun { data, settings, .. } = *run;
    let worker = |thread| {
        let order = data.order(thread);
        StoreWorker { workload, store, data, order, value: Vec::new(), batch: Vec::new(), round: 0 }
    };
    let batch = if workload == Workload::WriteBatched { settings.in_flight as u64 } else { 1 };
    workers::measure(&mut (0..settings.threads).map(worker).collect::<Vec<_>>(), batch, run)
}

/// The run's store, with its nodes; in a directory that exists, what is there.
pub fn open(run: &WorkloadRun<'_>, cache_entries: Option<usize>) -> Result<KeyValueStore, Error> {
    let settings = run.settings;
    let builder = KeyValueStore::builder()
        .directory(&run.place)
        .copies(settings.copies)
        .tokens(settings.vnodes)
        .sync(settings.sync)
        .read_level(settings.level)
        .write_level(settings.level);
    let builder = cache_entries.into_iter().fold(builder, |builder, entries| builder.cache_entries(entries));
    let store = builder.build()?;
    if store.server_count() == 0 {
        for number in 1..=settings.nodes {
            store.add_server(&format!("node{number}"))?;
        }
    }
    Ok(store)
}

/// Writes every key once, and syncs that, so that it is not paid for later.
fn load(store: &KeyValueStore, run: &WorkloadRun<'_>) -> Result<(), Error> {
    run.progress.begin("loading", u64::from(run.data.len()));
    write_rounds(store, run, u64::from(run.data.len()))?;
    Ok(store.sync()?)
}

/// Writes the keys in turn, round after round, `puts` in all; fewer when the run is stopped.
pub fn write_rounds(store: &KeyValueStore, run: &WorkloadRun<'_>, puts: u64) -> Result<(), Error> {
    let keys = u64::from(run.data.len());
    for first in (0..puts).step_by(LOADED_AT_ONCE as usize) {
        if run.is_stopped() {
            return Ok(());
        }
        let pairs = (first..puts.min(first + LOADED_AT_ONCE)).map(|put| {
            let mut value = Vec::new();
            let key = (put % keys) as u32;
            run.data.fill(key, (put / keys) as u32, &mut value);
            (run.data.key(key), value)
        });
        store.set_many(pairs)?;
        run.progress.set(first);
    }
    Ok(())
}

/// Reads every key and counts those whose value was never written, or whose round is not `right`.
pub fn read_all(
    store: &KeyValueStore,
    run: &WorkloadRun<'_>,
    right: impl Fn(u32, u32) -> bool,
) -> Result<Failures, Error> {
    let mut failures = Failures::default();
    run.progress.begin("reading back", u64::from(run.data.len()));
    for first in (0..run.data.len()).step_by(LOADED_AT_ONCE as usize) {
        if run.is_stopped() {
            break;
        }
        let keys = first..run.data.len().min(first + LOADED_AT_ONCE as u32);
        let values = store.get_many(keys.clone().map(|key| run.data.key(key)))?;
        for (key, value) in keys.zip(values) {
            match run.data.round(key, value.as_deref()) {
                Ok(round) if right(key, round) => {}
                Ok(_) => failures.add(1, || format!("key {key} has a value that was replaced")),
                Err(problem) => failures.add(1, || problem),
            }
        }
        run.progress.set(u64::from(first));
    }
    Ok(failures)
}

/// Makes the calls of one thread.
struct StoreWorker<'a> {
    workload: Workload,
    store: &'a KeyValueStore,
    data: &'a Dataset,
    order: Rng,
    /// Kept for its memory.
    value: Vec<u8>,
    /// Keys and values of a batch, also kept for their memory.
    batch: Vec<(u32, Vec<u8>)>,
    round: u32,
}

impl StoreWorker<'_> {
    fn write(&mut self) -> Result<(), String> {
        let key = self.data.choose(&mut self.order);
        self.round = self.round.wrapping_add(1);
        self.data.fill(key, self.round, &mut self.value);
        self.store.set(self.data.key(key), &self.value).map_err(|error| error.to_string())
    }

    /// The round of a value that is the key's.
    fn read(&mut self) -> Result<u32, String> {
        let key = self.data.choose(&mut self.order);
        let value = self.store.get_shared(self.data.key(key)).map_err(|error| error.to_string())?;
        self.data.round(key, value.as_deref())
    }

    fn write_batch(&mut self, ops: u64) -> Result<(), String> {
        self.batch.resize_with(ops as usize, Default::default);
        for (key, value) in &mut self.batch {
            *key = self.data.choose(&mut self.order);
            self.round = self.round.wrapping_add(1);
            self.data.fill(*key, self.round, value);
        }
        let pairs = self.batch.iter().map(|(key, value)| (self.data.key(*key), value));
        self.store.set_many(pairs).map_err(|error| error.to_string())
    }
}

impl Worker for StoreWorker<'_> {
    fn call(&mut self, ops: u64) -> Result<(), String> {
        match self.workload {
            Workload::WriteBatched => self.write_batch(ops),
            Workload::Read | Workload::ReadCold => match self.read()? {
                0 => Ok(()),
                round => Err(format!("a value of round {round}, which nobody has written")),
            },
            // Other threads write too, so any round will do.
            Workload::Mixed if self.order.next_u64() >> 63 == 1 => self.read().map(drop),
            _ => self.write(),
        }
    }
}

/// Keys written or read in one call where nothing is measured.
const LOADED_AT_ONCE: u64 = 256;
