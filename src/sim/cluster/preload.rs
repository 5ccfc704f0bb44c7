//! Writes the missing keys that simulated clients will read, starts the clients, and deletes their
//! keys at the end of a session.
//!
//! This *preload* consists of ordinary puts, so nodes and checkers need not know about it. It ends
//! before the clients start, and should take little virtual time. So its puts bypass the queues of
//! busy nodes and are not dropped, and a key is skipped if too few of its replicas can be reached.
//! The same holds for the deletes, which also get a fast network.
//!
//! The puts do keep the network's latency, because coordinators learn the usual latency from their
//! requests. After a faster preload, they would mistake the real latency for queueing.
//!
//! Tests: `tests/integration/cluster/client_keys.rs`, `tests/integration/cli/leftovers.rs`.

use std::mem;
use std::task::Poll;

use kvsim_core::types::{Key, Level, NodeId, Time};

use super::{Cluster, Trace, WorkloadState};
use crate::api::latency::Latency;
use crate::api::workload::{is_named_by_clients, made_up_value, preloaded_value};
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

    /// Like [`Cluster::start_clients`], but with a `trace` the clients take their requests from
    /// it, and only the keys that it expects are written first.
    #[doc(hidden)]
    pub fn start_clients_on(
        &mut self,
        options: ClientsOptions,
        trace: Option<Trace>,
    ) -> Result<Preload, Error> {
        let mut keys = WorkloadState::prepare(&self.world, &self.observers, options, trace)?;
        self.stop_clients();
        if self.workload.is_running() {
            return Err(StorageError::Interrupted.into());
        }

        self.workload.has_run = true;
        let started = self.world.now;
        let level = options.level.unwrap_or(self.world.config.levels.write);
        let to_preload = mem::take(&mut keys.to_preload);
        let put = |size, now| match options.trace {
            Some(_) => KeyAction::Put(made_up_value(now, 0, Some(size))),
            None => KeyAction::Put(preloaded_value(now, size)),
        };
        let bytes_before = self.inspect().bytes_written();
        let preloaded = self.write_batches(batches(&to_preload), level, put)?;
        self.observers.metrics.preloaded_bytes += self.inspect().bytes_written() - bytes_before;

        self.workload.start(&mut self.world, &mut self.observers, options, keys, preloaded);
        Ok(Preload { keys: preloaded, took: self.world.now.since(started) })
    }

    /// If clients have run, deletes the keys that are named as they name theirs, also those of
    /// earlier sessions. Returns their number. Keys without a quorum stay. Only
    /// [`Cluster::shut_down`] may follow.
    ///
    /// # Errors
    /// An interrupt, after which some keys may have been deleted.
    #[doc(hidden)]
    pub fn delete_client_keys(&mut self) -> Result<u64, Error> {
        if !self.workload.has_run {
            return Ok(0);
        }
        let stored = self.world.stored_keys_where(|key| is_named_by_clients(key.bytes()));
        let mut keys: Vec<(Key, usize)> = stored.keys.iter().map(|key| (key.clone(), 0)).collect();
        // The scan has no defined order, and the same seed must give the same run.
        keys.sort_unstable_by(|(one, _), (other, _)| one.bytes().cmp(other.bytes()));
        // On a slow network the deletes would time out, or use up the TTLs of the user's keys.
        self.world.network.set_latency(Some(Latency::Constant { ms: DELETE_LATENCY_MS }));
        self.write_batches(batches(&keys), Level::Quorum, |_, _| KeyAction::Delete)
    }

    /// Writes one batch of keys after the other, with the `action` for a key's size and the time
    /// at which its batch starts. Returns how many writes were acknowledged.
    fn write_batches<'a>(
        &mut self,
        batches: impl Iterator<Item = &'a [(Key, usize)]>,
        level: Level,
        action: impl Fn(usize, Time) -> KeyAction,
    ) -> Result<u64, Error> {
        // The world recognizes these writes by their range of operation ids.
        let first = self.world.clients.next_operation;
        self.world.clients.preload = first..first;
        let mut acknowledged = 0;
        for batch in batches {
            if self.is_interrupted() {
                return Err(StorageError::Interrupted.into());
            }
            let began = self.world.now;
            let writes = batch.iter().map(|(key, size)| (key.clone(), action(*size, began)));
            acknowledged += self.write_batch(writes, level);
            // On a network this slow, every further batch would wait for a timeout too.
            if self.world.now.since(began) >= self.world.config.timeout {
                break;
            }
        }
        Ok(acknowledged)
    }

    /// Writes `keys` concurrently, and returns how many writes were acknowledged.
    fn write_batch(&mut self, keys: impl Iterator<Item = (Key, KeyAction)>, level: Level) -> u64 {
        // Observers see a write as it starts, and must already find its id in the preload's range.
        // So leave the range unbounded until all writes have started.
        self.world.clients.preload.end = u64::MAX;
        let mut writes = Vec::new();
        for (key, action) in keys {
            if let Some(route) = choose_route(&self.world, &key, level)
                && let Ok(id) = self.start_recorded(key, action, &route)
            {
                writes.push(id);
            }
        }
        self.world.clients.preload.end = self.world.clients.next_operation;

        let mut acknowledged = 0;
        for id in writes {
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

/// Splits keys with the sizes of their values into batches.
fn batches(keys: &[(Key, usize)]) -> impl Iterator<Item = &[(Key, usize)]> {
    let (mut count, mut bytes) = (0, 0);
    keys.chunk_by(move |(_, size), (_, next_size)| {
        (count, bytes) = (count + 1, bytes + size);
        let has_room = count < BATCH_KEYS && bytes + next_size <= BATCH_BYTES;
        if !has_room {
            (count, bytes) = (0, 0);
        }
        has_room
    })
}

/// Chooses the coordinator and the consistency level of a write. Returns `None` if no replica
/// reaches enough others for `min_level`.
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

/// The writes in flight at once. It is well below [`MAX_IN_FLIGHT`](super::MAX_IN_FLIGHT).
const BATCH_KEYS: usize = 1_000;
/// Bounds the memory for staged WAL records if values are large.
const BATCH_BYTES: usize = 16 << 20;
/// The latency of messages once the deletes have begun.
const DELETE_LATENCY_MS: f64 = 0.01;
