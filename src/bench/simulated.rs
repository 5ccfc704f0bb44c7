//! The workload of the simulated cluster: operations a second of wall-clock time.
//!
//! One thread runs one cluster. So each thread gets a cluster with its own seed, and the figure is their sum.

use std::panic::resume_unwind;
use std::thread;

use super::WorkloadRun;
use super::dataset::Dataset;
use super::workers::{self, Measurement, Worker};
use crate::cluster::{Backing, Cluster, ClusterConfig, RequestOptions};
use crate::error::Error;
use crate::types::Levels;
use crate::types::rng::Rng;

/// Measures half puts and half gets, sent one after the other by one client of each cluster.
pub fn measure(run: &WorkloadRun<'_>) -> Result<Measurement, Error> {
    let threads = run.settings.threads;
    run.begin("loading", u64::from(run.data.len()));
    let clients: Result<Vec<_>, _> = thread::scope(|scope| {
        let handles: Vec<_> = (0..threads).map(|thread| scope.spawn(move || Client::loaded(run, thread))).collect();
        handles.into_iter().map(|handle| handle.join().unwrap_or_else(|panic| resume_unwind(panic))).collect()
    });
    Ok(workers::measure(&mut clients?, run))
}

/// The only client of its cluster, so it knows the value of each key.
struct Client<'a> {
    cluster: Cluster,
    data: &'a Dataset,
    order: Rng,
    value: Vec<u8>,
    /// The round each key is in; the first is 1.
    rounds: Vec<u32>,
    options: RequestOptions,
}

impl<'a> Client<'a> {
    /// Returns a client whose cluster has every key.
    fn loaded(run: &WorkloadRun<'a>, thread: usize) -> Result<Client<'a>, Error> {
        let settings = run.settings;
        let config = ClusterConfig {
            copies: settings.copies,
            vnodes: settings.vnodes,
            sync: settings.sync,
            levels: Levels::both(settings.level),
            seed: settings.seed.wrapping_add(thread as u64),
            ..ClusterConfig::default()
        };
        let (mut cluster, _) = Cluster::open(config, Backing::Memory)?;
        for number in 1..=settings.nodes {
            cluster.add_node(&format!("node{number}"), 1.0)?;
        }
        let (order, rounds) = (run.data.order(thread), vec![0; run.data.len() as usize]);
        let mut client =
            Client { cluster, data: run.data, order, value: Vec::new(), rounds, options: Default::default() };
        for key in (0..run.data.len()).take_while(|_| !run.is_stopped()) {
            client.put(key)?;
            run.progress.set_position(u64::from(key));
        }
        Ok(client)
    }

    fn put(&mut self, key: u32) -> Result<(), Error> {
        let round = &mut self.rounds[key as usize];
        *round = round.wrapping_add(1);
        self.data.fill(key, *round, &mut self.value);
        self.cluster.put(self.data.key(key), &self.value, &self.options).map(|_| ())
    }

    fn get(&mut self, key: u32) -> Result<(), String> {
        let report = self.cluster.get(self.data.key(key), &self.options).map_err(|error| error.to_string())?;
        let round = self.data.round(key, report.value.as_deref())?;
        let written = self.data.shown(self.rounds[key as usize]);
        if round == written { Ok(()) } else { Err(format!("key {key} is in round {written} and was read in {round}")) }
    }
}

impl Worker for Client<'_> {
    fn call(&mut self, _: u64) -> Result<(), String> {
        let key = self.data.choose(&mut self.order);
        if self.order.next_u64() >> 63 == 0 { self.put(key).map_err(|error| error.to_string()) } else { self.get(key) }
    }
}
