//! Traces one operation through its replicas' caches and WALs, for `explain`.
//!
//! The tracer compares the store before and after each request. Nodes need no instrumentation, so
//! other requests have no overhead.
//!
//! 1. `before_request` notes the store's counters when a replica receives a get or a put.
//! 2. `after_request` compares them once the replica has handled it. That yields a *lookup* in the
//!    cache, or an *append* to the WAL.
//! 3. `follow_appends` runs after every event, to see when each append is written and synced.

use kvsim_core::protocol::envelope::{Body, Envelope, OperationId, RequestId};
use kvsim_core::protocol::message::Request;
use kvsim_core::storage::cache::CacheStats;
use kvsim_core::storage::store::Store;
use kvsim_core::types::{Key, NodeId, Version};

use crate::api::{CacheResult, TracedAppend, TracedLookup, TracedStorage};
use crate::world::World;
use crate::world::observation::Observation;

#[derive(Debug)]
pub(crate) struct StorageTracer {
    pub operation: OperationId,
    key: Key,
    /// The request that a node is receiving.
    pending: Option<PendingRequest>,
    lookups: Vec<TracedLookup>,
    appends: Vec<FollowedAppend>,
}

/// An append, with the process that has made it.
#[derive(Debug)]
struct FollowedAppend {
    node: NodeId,
    /// Identifies the process on `node`. After a restart, another record may get the same sequence
    /// number.
    generation: u64,
    append: TracedAppend,
}

/// A request, with the state of the store before it.
#[derive(Debug)]
enum PendingRequest {
    Get { stats: CacheStats, next_evicted: Option<Key> },
    Put { version: Version, last_sequence: u64 },
}

impl StorageTracer {
    /// Traces an operation on `key`. None of its requests may have arrived yet.
    pub fn new(operation: OperationId, key: Key) -> StorageTracer {
        StorageTracer { operation, key, pending: None, lookups: Vec::new(), appends: Vec::new() }
    }

    #[cold]
    pub fn observe(&mut self, world: &World, observation: Observation) {
        match observation {
            Observation::Receiving { envelope, .. } => {
                self.pending = self.before_request(world, envelope)
            }
            Observation::Received(node) => self.after_request(world, node),
            Observation::Stepped => self.follow_appends(world),
            _ => {}
        }
    }

    pub fn finish(self, world: &World) -> TracedStorage {
        let appends = self.appends.into_iter().map(|followed| followed.append).collect();
        TracedStorage { sync: world.config.sync, lookups: self.lookups, appends }
    }

    fn before_request(&self, world: &World, envelope: &Envelope) -> Option<PendingRequest> {
        let RequestId::Task { operation, .. } = envelope.request_id else { return None };
        let Body::Request(request) = &envelope.body else { return None };
        if operation != self.operation || self.lookups.len() + self.appends.len() >= MAX_STEPS {
            return None;
        }
        let store = world.hosts.store(envelope.to)?;
        match request {
            Request::Get { key, .. } if *key == self.key => Some(PendingRequest::Get {
                stats: store.cache_stats(),
                next_evicted: store.oldest_cached(),
            }),
            Request::Put { key, entry, .. } if *key == self.key => Some(PendingRequest::Put {
                version: entry.version,
                last_sequence: store.wal_progress().appended,
            }),
            _ => None,
        }
    }

    fn after_request(&mut self, world: &World, id: NodeId) {
        let Some(pending) = self.pending.take() else { return };
        let Some(host) = world.hosts.get(id) else { return };
        let Some(store) = world.hosts.store(id) else { return };

        let node = world.hosts.name(id);
        match pending {
            PendingRequest::Get { stats, next_evicted } => {
                let Some(result) = cache_result(store, &self.key, stats) else { return };
                // The simulated cache is limited by its number of values, so a read evicts at most
                // one: the least recently used.
                let has_evicted = store.cache_stats().evictions > stats.evictions;
                let evicted = if has_evicted { next_evicted } else { None };
                self.lookups.push(TracedLookup { node, result, evicted });
            }
            PendingRequest::Put { version, last_sequence } => {
                // A replica appends nothing if it refuses the write, or has it already.
                let sequence = store.wal_progress().appended;
                let has_appended = sequence > last_sequence;
                if has_appended && world.hosts.version_at(id, &self.key) == Some(version) {
                    let append = TracedAppend {
                        node,
                        sequence,
                        appended: world.now,
                        written: None,
                        synced: None,
                    };
                    let generation = host.generation;
                    self.appends.push(FollowedAppend { node: id, generation, append });
                }
            }
        }
    }

    /// Notes the time at which each append was written, and at which it was synced.
    fn follow_appends(&mut self, world: &World) {
        for FollowedAppend { node, generation, append } in &mut self.appends {
            let Some(process) = world.hosts.same_process(*node, *generation) else { continue };
            let progress = process.replica().store().wal_progress();
            if progress.written >= append.sequence {
                append.written.get_or_insert(world.now);
            }
            if progress.synced >= append.sequence {
                append.synced.get_or_insert(world.now);
            }
        }
    }
}

/// Tells how the cache has handled a read of `key`, from its counters `before` and after the read.
/// Returns `None` if they are unchanged, because the replica has refused the read.
fn cache_result(store: &Store, key: &Key, before: CacheStats) -> Option<CacheResult> {
    let after = store.cache_stats();
    if after.hits > before.hits {
        return Some(CacheResult::Hit);
    }
    if after.misses == before.misses {
        return None;
    }
    if store.cached(key).is_some() {
        return Some(CacheResult::Miss);
    }

    // The read has missed, and yet cached nothing. The stored entry tells why.
    let has_value = store.peek(key).ok()?.is_some_and(|entry| entry.value.is_some());
    Some(if has_value { CacheResult::Disabled } else { CacheResult::NoValue })
}

/// The most lookups and appends that are traced: enough for several attempts on seven replicas.
const MAX_STEPS: usize = 64;
