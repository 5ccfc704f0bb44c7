//! The workloads of the simulated cluster. Like the prompt, each runs one cluster on one thread.
//!
//! A key's *generation* counts its writes since loading, which is generation 0. The [`Dataset`]
//! derives each value from the key and the generation, so a get can tell which write it has found.

use std::sync::Arc;

use kvsim_core::types::rng::Rng;
use kvsim_sim::api::{Error, RequestOptions};
use kvsim_sim::cluster::{Backing, Cluster};

use super::dataset::Dataset;
use super::workers::{self, CacheCounts, Failures, Measurement, Worker};
use super::{BenchWorkload, WorkloadRun};

/// Loads all keys into a new cluster. Then measures a join, or requests that one client sends one
/// at a time.
pub fn measure(run: &WorkloadRun<'_>) -> Result<Measurement, Error> {
    run.begin_phase("loading");
    let (mut cluster, _) = Cluster::open(run.settings.cluster.clone(), Backing::Memory)?;

    let data = &run.data;
    let mut value = Vec::new();
    let options = RequestOptions::default();
    let batch_size = 1;
    run.load(batch_size, |keys| {
        for key in keys {
            data.fill(key as u32, 0, &mut value);
            cluster.put(data.key(key as u32), &value, &options)?;
        }
        Ok(())
    })?;

    let generations = vec![0; data.len() as usize];
    let mut client = Client {
        workload: run.workload,
        cluster,
        data,
        rng: data.order(0),
        value,
        generations,
        options,
    };
    if run.workload == BenchWorkload::Addnode {
        return Ok(measure_join(&mut client, run));
    }

    if run.workload.has_gets() {
        // Loading leaves the caches empty, so a short run would otherwise measure only misses.
        client.read_all(run);
    }

    let before = client.cache_counts();
    let mut measured = workers::measure(std::slice::from_mut(&mut client), run);
    if run.workload.has_gets() {
        measured.hit_rate = client.cache_counts().hit_rate_since(before);
    }
    // No get has checked these writes yet.
    if run.workload == BenchWorkload::Write {
        measured.failures.merge(client.read_all(run));
    }
    Ok(measured)
}

/// Measures adding one node, then verifies every key.
fn measure_join(client: &mut Client, run: &WorkloadRun<'_>) -> Measurement {
    run.begin_phase("measuring");
    client.cluster.finish_operations();
    client.cluster.session().set_interrupt(Arc::clone(run.stop));

    let mut measured = Measurement::default();
    let begin = workers::now();
    let weight = 1.0;
    match client.cluster.add_node(&format!("node{}", run.settings.cluster.nodes + 1), weight) {
        Ok(report) => {
            measured.record(report.copied, workers::now() - begin);
            measured.moved_share = Some(report.copied as f64 / report.copies.max(1) as f64);
        }
        Err(error) => measured.failures.add(|| error.to_string()),
    }
    measured.failures.merge(client.read_all(run));
    measured
}

/// The only client of its cluster, so it knows the value of each key.
struct Client<'a> {
    workload: BenchWorkload,
    cluster: Cluster,
    data: &'a Dataset,
    rng: Rng,
    /// The value of the last put, kept to reuse its allocation.
    value: Vec<u8>,
    /// The generation of each key's last write.
    generations: Vec<u32>,
    options: RequestOptions,
}

impl Client<'_> {
    fn cache_counts(&self) -> CacheCounts {
        let metrics = self.cluster.inspect().metrics();
        CacheCounts { hits: metrics.cache_hits, misses: metrics.cache_misses }
    }

    /// Reads every key, counting missing or stale values as failures.
    fn read_all(&mut self, run: &WorkloadRun<'_>) -> Failures {
        let mut failures = Failures::default();
        run.begin_phase("reading back");
        for key in 0..self.data.len() {
            if run.is_stopped() {
                break;
            }
            if let Err(problem) = self.get(key) {
                failures.add(|| problem);
            }
            run.show_progress(f64::from(key) / f64::from(self.data.len()));
        }
        failures
    }

    fn put(&mut self, key: u32) -> Result<(), Error> {
        let generation = &mut self.generations[key as usize];
        *generation = generation.wrapping_add(1);
        self.data.fill(key, *generation, &mut self.value);
        self.cluster.put(self.data.key(key), &self.value, &self.options).map(|_| ())
    }

    /// Reads a key, and fails unless it has the value of its last write.
    fn get(&mut self, key: u32) -> Result<(), String> {
        let report = self
            .cluster
            .get(self.data.key(key), &self.options)
            .map_err(|error| error.to_string())?;
        let generation = self.data.generation(key, report.value.as_deref())?;
        let written = self.data.stored_generation(self.generations[key as usize]);
        if generation == written {
            Ok(())
        } else {
            Err(format!("key {key} has the value of write {generation} instead of write {written}"))
        }
    }
}

impl Worker for Client<'_> {
    fn call(&mut self) -> Result<(), String> {
        let key = self.data.choose(&mut self.rng);
        match self.workload {
            BenchWorkload::Read => self.get(key),
            BenchWorkload::Mixed if workers::flip_coin(&mut self.rng) => self.get(key),
            _ => self.put(key).map_err(|error| error.to_string()),
        }
    }
}
