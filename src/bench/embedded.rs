//! The workloads of the embedded store: reads, writes and recovery, with real threads and real files.

use std::sync::Arc;

use super::WorkloadRun;
use super::dataset::Dataset;
use super::flags::Workload;
use super::workers::{self, Failures, Measurement, Worker};
use crate::embedded::KeyValueStore;
use crate::error::Error;
use crate::storage::directory::{ClockKind, Directory, Manifest, node_uid};
use crate::storage::log::{Log, LogIdentity, LogOptions};
use crate::types::NodeId;
use crate::types::rng::Rng;

/// Measures reads or writes.
pub fn measure(run: &WorkloadRun<'_>) -> Result<Measurement, Error> {
    let WorkloadRun { workload, settings, data, .. } = *run;
    let cache_entries = match workload {
        // Every node has room for every key, however the ring shares them out.
        Workload::Read => Some(data.len() as usize),
        Workload::ReadCold => Some(0),
        _ => None,
    };
    let store = open(run, cache_entries)?;
    store.skip_final_sync();
    run.begin("loading", u64::from(data.len()));
    write_rounds(&store, run, u64::from(data.len()))?;
    // Otherwise the measured work would pay for this sync.
    store.sync()?;
    if workload == Workload::Read {
        // A write may not leave its value in the caches that reads use.
        read_all(&store, run, |_, _| true)?;
    }
    let worker = |rng| StoreWorker { workload, store: &store, data, rng, batch: Vec::new(), round: 0 };
    let mut workers: Vec<_> = (0..settings.threads).map(|thread| worker(data.order(thread))).collect();
    let mut measured = workers::measure(&mut workers, run);
    if !matches!(workload, Workload::Read | Workload::ReadCold) {
        measured.failures.merge(read_all(&store, run, |_, _| true)?);
    }
    Ok(measured)
}

/// Writes about as many records as the run has operations, closes the store, and measures how long it takes to open.
/// Then every key must have the value written last.
pub fn measure_recovery(run: &WorkloadRun<'_>) -> Result<Measurement, Error> {
    let copies = run.settings.copies_held() as u64;
    let puts = run.settings.ops.div_ceil(copies);
    run.begin("writing logs", puts);
    let store = open(run, None)?;
    write_rounds(&store, run, puts)?;
    if run.is_stopped() {
        store.skip_final_sync();
        return Ok(Measurement::default());
    }
    drop(store);
    let records = count_records(run)?;
    run.begin("measuring", records);
    let (mut measured, begin) = (Measurement::default(), workers::now());
    let store = open(run, None)?;
    measured.record(records, workers::now() - begin);
    store.skip_final_sync();
    let (keys, data) = (u64::from(run.data.len()), run.data);
    // With fewer puts than keys, some keys have no value.
    if puts >= keys {
        let last = |key| (puts / keys - u64::from(u64::from(key) >= puts % keys)) as u32;
        measured.failures = read_all(&store, run, |key, round| round == data.shown(last(key)))?;
    }
    Ok(measured)
}

/// Counts the records of all logs. Merges have dropped some of the written ones.
fn count_records(run: &WorkloadRun<'_>) -> Result<u64, Error> {
    // This manifest would count only for a new directory.
    let copies = run.settings.copies;
    let fresh = Manifest { clock: ClockKind::Wall, copies, vnodes: run.settings.vnodes, cluster_uid: 0 };
    let (directory, labels) = Directory::open(&run.directory, &fresh)?;
    let mut records = 0;
    for label in labels {
        let uid = node_uid(directory.format.cluster_uid, &label, NodeId(0));
        let identity = LogIdentity { directory: label, uid };
        let (_, recovered) =
            Log::open(Arc::clone(&directory.disk) as _, identity, LogOptions::default(), &mut |_, _| {})?;
        records += recovered.records;
    }
    Ok(records)
}

/// Opens the store of a run. A new store gets its nodes.
fn open(run: &WorkloadRun<'_>, cache_entries: Option<usize>) -> Result<KeyValueStore, Error> {
    let settings = run.settings;
    let builder = KeyValueStore::builder()
        .directory(&run.directory)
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

/// Writes the keys in turn, round after round, `puts` in all; fewer when the run is stopped.
fn write_rounds(store: &KeyValueStore, run: &WorkloadRun<'_>, puts: u64) -> Result<(), Error> {
    let keys = u64::from(run.data.len());
    for first in (0..puts).step_by(LOADED_AT_ONCE as usize).take_while(|_| !run.is_stopped()) {
        let pairs = (first..puts.min(first + LOADED_AT_ONCE)).map(|put| {
            let mut value = Vec::new();
            let key = (put % keys) as u32;
            run.data.fill(key, (put / keys) as u32, &mut value);
            (run.data.key(key), value)
        });
        store.set_many(pairs)?;
        run.progress.set_position(first);
    }
    Ok(())
}

/// Reads every key and counts those whose value was never written, or whose round is not `right`.
fn read_all(store: &KeyValueStore, run: &WorkloadRun, right: impl Fn(u32, u32) -> bool) -> Result<Failures, Error> {
    let mut failures = Failures::default();
    run.begin("reading back", u64::from(run.data.len()));
    for first in (0..run.data.len()).step_by(LOADED_AT_ONCE as usize).take_while(|_| !run.is_stopped()) {
        let keys = first..run.data.len().min(first + LOADED_AT_ONCE as u32);
        let values = store.get_many(keys.clone().map(|key| run.data.key(key)))?;
        for (key, value) in keys.zip(values) {
            match run.data.round(key, value.as_deref()) {
                Ok(round) if right(key, round) => {}
                Ok(_) => failures.add(1, || format!("key {key} has a value that was replaced")),
                Err(problem) => failures.add(1, || problem),
            }
        }
        run.progress.set_position(u64::from(first));
    }
    Ok(failures)
}

/// Makes the calls of one thread.
struct StoreWorker<'a> {
    workload: Workload,
    store: &'a KeyValueStore,
    data: &'a Dataset,
    rng: Rng,
    /// The keys and values of the last write, kept for their memory.
    batch: Vec<(u32, Vec<u8>)>,
    round: u32,
}

impl StoreWorker<'_> {
    /// Reads a random key, and returns the round of its value.
    fn read(&mut self) -> Result<u32, String> {
        let key = self.data.choose(&mut self.rng);
        let value = self.store.get_shared(self.data.key(key)).map_err(|error| error.to_string())?;
        self.data.round(key, value.as_deref())
    }

    fn write(&mut self, ops: u64) -> Result<(), String> {
        self.batch.resize_with(ops as usize, Default::default);
        for (key, value) in &mut self.batch {
            *key = self.data.choose(&mut self.rng);
            self.round = self.round.wrapping_add(1);
            self.data.fill(*key, self.round, value);
        }
        let pairs = self.batch.iter().map(|(key, value)| (self.data.key(*key), value));
        let written = match &self.batch[..] {
            [(key, value)] if self.workload != Workload::WriteBatched => self.store.set(self.data.key(*key), value),
            _ => self.store.set_many(pairs),
        };
        written.map_err(|error| error.to_string())
    }
}

impl Worker for StoreWorker<'_> {
    fn call(&mut self, ops: u64) -> Result<(), String> {
        match self.workload {
            Workload::Read | Workload::ReadCold => match self.read()? {
                0 => Ok(()),
                round => Err(format!("a value of round {round}, which nobody has written")),
            },
            // Other threads write too, so any round will do.
            Workload::Mixed if self.rng.next_u64() >> 63 == 1 => self.read().map(drop),
            _ => self.write(ops),
        }
    }
}

/// Keys written or read in one call where nothing is measured.
const LOADED_AT_ONCE: u64 = 256;
