//! Starts simulated clients, after writing the missing keys that they will read.
//!
//! This *preload* consists of ordinary puts, so nodes and checkers need not know about it. It ends
//! before the clients start, and should take little virtual time. So its puts bypass the queues of
//! busy nodes and are not dropped, and a key is skipped if too few of its replicas can be reached.
//!
//! The puts do keep the network's latency, because coordinators learn the usual latency from their
//! requests. After a faster preload, they would mistake the real latency for queueing.
//!
//! Tests: `tests/integration/cluster/client_keys.rs`.

use std::task::Poll;

use kvsim_core::types::{Key, Level, NodeId};

use super::{Cluster, Trace, WorkloadState};
use crate::api::workload::preloaded_value;
use crate::api::{ClientsOptions, Error, KeyAction, Preload, RequestOptions, StorageError};
use crate::world::World;

impl Cluster {
    /// Writes the missing keys of simulated clients, then starts the clients. They run whenever
    /// virtual time moves. Clients that are running are [stopped](Cluster::stop_clients) first.
    ///
    /// # Errors
    /// E135 without nodes, E401 for a setting out of range, such as more than
    /// [`MAX_CLIENTS`](super::MAX_CLIENTS), E131 for values that are too large. After an
    /// interrupt no new client runs, but some keys may have been written.
    #[doc(hidden)]
    pub fn start_clients(&mut self, options: ClientsOptions) -> Result<Preload, Error> {
        self.start_clients_on(options, None)
    }

    /// Like [`Cluster::start_clients`], but with a `trace` the clients take their keys from it, and
    /// nothing is written first.
    #[doc(hidden)]
    pub fn start_clients_on(
        &mut self,
        options: ClientsOptions,
        trace: Option<Trace>,
    ) -> Result<Preload, Error> {
        let keys = WorkloadState::prepare(&self.world, &self.observers, options, trace)?;
        self.stop_clients();
        if self.workload.is_running() {
            return Err(StorageError::Interrupted.into());
        }

        let batch_keys = (BATCH_BYTES / options.value_size.max(1)).clamp(1, BATCH_KEYS);

        // The world recognizes the preload's puts by their range of operation ids.
        let first = self.world.clients.next_operation;
        self.world.clients.preload = first..first;
        let started = self.world.now;
        let mut preloaded = 0;
        for batch in keys.to_preload.chunks(batch_keys) {
            if self.is_interrupted() {
                return Err(StorageError::Interrupted.into());
            }
            let began = self.world.now;
            preloaded += self.preload(batch, &options);
            // On a network this slow, every further batch would wait for a timeout too.
            if self.world.now.since(began) >= self.world.config.timeout {
                break;
            }
        }

        self.workload.start(&mut self.world, &mut self.observers, options, keys, preloaded);
        Ok(Preload { keys: preloaded, took: self.world.now.since(started) })
    }

    /// Writes `keys` concurrently, and returns how many puts were acknowledged.
    fn preload(&mut self, keys: &[String], options: &ClientsOptions) -> u64 {
        let value = preloaded_value(self.world.now, options.value_size);
        let level = options.level.unwrap_or(self.world.config.levels.write);

        // Observers see a put as it starts, and must already find its id in the preload's range. So
        // leave the range unbounded until all puts have started.
        self.world.clients.preload.end = u64::MAX;
        let mut puts = Vec::new();
        for key in keys {
            if let Ok(key) = Key::new(key.as_bytes())
                && let Some(route) = choose_route(&self.world, &key, level)
                && let Ok(id) = self.start_recorded(key, KeyAction::Put(value.clone()), &route)
            {
                puts.push(id);
            }
        }
        self.world.clients.preload.end = self.world.clients.next_operation;

        let mut acknowledged = 0;
        for id in puts {
            let reply = self.run_until(|cluster| match cluster.clients().poll(id) {
                Some(reply) => Poll::Ready(reply),
                None => Poll::Pending,
            });
            if reply.is_ok() {
                acknowledged += 1;
            }
        }
        acknowledged
    }
}

/// Chooses the coordinator and the consistency level of a put. Returns `None` if no replica reaches
/// enough others for `min_level`.
fn choose_route(world: &World, key: &Key, min_level: Level) -> Option<RequestOptions> {
    let replicas = world.topology.replicas(key.token()).as_slice();
    let needed = min_level.need(replicas.len());

    // Choose a replica that reaches enough replicas, preferably one without faults.
    let coordinator = replicas
        .iter()
        .copied()
        .filter(|&node| can_write(world, node))
        .filter(|&node| reachable_replicas(world, node, replicas).count() >= needed)
        .max_by_key(|&node| world.faults.is_unimpaired(node))?;

    // Choose the level that waits for every healthy replica. Otherwise the clients' first reads
    // could be stale.
    let healthy_count = reachable_replicas(world, coordinator, replicas)
        .filter(|&node| world.faults.is_unimpaired(node))
        .count();
    let acks = healthy_count.max(needed);
    let level = Level::ALL.into_iter().rfind(|level| level.need(replicas.len()) == acks);
    Some(RequestOptions {
        level,
        via: Some(world.hosts.name(coordinator)),
        ..RequestOptions::default()
    })
}

/// Returns the `replicas` that would take a write from `coordinator`.
fn reachable_replicas(
    world: &World,
    coordinator: NodeId,
    replicas: &[NodeId],
) -> impl Iterator<Item = NodeId> {
    replicas.iter().copied().filter(move |&node| {
        if !can_write(world, node) {
            return false;
        }
        node == coordinator
            || (!world.network.are_partitioned(coordinator, node)
                && world.hosts.is_believed_alive(coordinator, node))
    })
}

fn can_write(world: &World, node: NodeId) -> bool {
    world.is_responsive(node) && world.hosts.is_readable(node)
}

/// The puts in flight at once. It is well below [`MAX_IN_FLIGHT`](super::MAX_IN_FLIGHT).
const BATCH_KEYS: usize = 1_000;
/// Bounds the memory for staged WAL records if values are large.
const BATCH_BYTES: usize = 16 << 20;
