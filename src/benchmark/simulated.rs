//! The workload of the simulated cluster. Like the prompt, it runs one cluster on one thread.

use super::dataset::Dataset;
use super::workers::{self, Measurement, Worker};
use super::{BenchWorkload, Settings, WorkloadRun};
use crate::api::{Backend, Condition, Error, KeyAction, KeyChange, KeyRequest, RequestOptions};
use crate::cluster::{Backing, Cluster, ClusterConfig};
use crate::types::Levels;
use crate::types::rng::Rng;

/// Measures half puts and half gets, or conditional writes, which one client sends one at a time.
pub fn measure(run: &mut WorkloadRun<'_>) -> Result<Measurement, Error> {
    run.begin("loading");
    let Settings { nodes, copies, vnodes, sync, level, seed, .. } = *run.settings;
    let config = ClusterConfig {
        nodes,
        replicas: copies,
        vnodes,
        sync,
        levels: Levels::both(level),
        seed,
        ..ClusterConfig::default()
    };
    let (mut cluster, _) = Cluster::open(config, Backing::Memory)?;

    let mut value = Vec::new();
    let options = RequestOptions::default();
    run.load(1, |data, keys| {
        for key in keys {
            data.fill(key as u32, 0, &mut value);
            cluster.put(data.key(key as u32), &value, &options)?;
        }
        Ok(())
    })?;

    let data = &run.data;
    let rounds = vec![0; data.len() as usize];
    let client = Client { workload: run.workload, cluster, data, order: data.order(0), value, rounds, options };
    Ok(workers::measure(&mut [client], run))
}

/// The only client of its cluster, so it knows the value of each key.
struct Client<'a> {
    workload: BenchWorkload,
    cluster: Cluster,
    data: &'a Dataset,
    order: Rng,
    value: Vec<u8>,
    /// The round of each key's last write.
    rounds: Vec<u32>,
    options: RequestOptions,
}

impl Client<'_> {
    fn put(&mut self, key: u32) -> Result<(), Error> {
        let round = &mut self.rounds[key as usize];
        *round = round.wrapping_add(1);
        self.data.fill(key, *round, &mut self.value);
        self.cluster.put(self.data.key(key), &self.value, &self.options).map(|_| ())
    }

    /// Writes the key's next value, on the condition that it has the last one.
    fn compare_and_set(&mut self, key: u32) -> Result<(), Error> {
        let round = &mut self.rounds[key as usize];
        self.data.fill(key, *round, &mut self.value);
        let condition = Condition::Value(self.value[..].into());
        *round = round.wrapping_add(1);
        self.data.fill(key, *round, &mut self.value);

        let change = KeyChange::Write { value: Some(self.value[..].into()), condition };
        self.cluster.call(KeyRequest::new(self.data.key(key), KeyAction::Change(change), &self.options)?).map(drop)
    }

    fn get(&mut self, key: u32) -> Result<(), String> {
        let report = self.cluster.get(self.data.key(key), &self.options).map_err(|error| error.to_string())?;
        let round = self.data.round(key, report.value.as_deref())?;
        let written = self.data.shown(self.rounds[key as usize]);
        if round == written { Ok(()) } else { Err(format!("key {key}: read round {round}, expected {written}")) }
    }
}

impl Worker for Client<'_> {
    fn call(&mut self, _: u64) -> Result<(), String> {
        let key = self.data.choose(&mut self.order);
        if self.workload == BenchWorkload::SimulatedCas {
            return self.compare_and_set(key).map_err(|error| error.to_string());
        }
        let is_put = self.order.next_u64() >> 63 == 0;
        if is_put { self.put(key).map_err(|error| error.to_string()) } else { self.get(key) }
    }
}
