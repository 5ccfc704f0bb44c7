//! The inline driver: runs operations and ring changes to their end on the calling thread, against replicas in the same
//! process, by the wall clock.
//!
//! The driver polls each operation and stages its requests directly at the replicas. It holds back the replies that depend
//! on a log. When every operation waits, it commits each touched log once and delivers the replies. So the three copies of
//! a put cost one write each, and a batch shares these writes.
//!
//! Threads wait for each other only at the locks of a replica. The topology and the table of nodes are swapped whole. An
//! operation that planned with an old topology is refused by the replicas, and plans again.

mod change;
mod commit_round;
mod nodes;
mod running_op;

use crate::node::Replica;
use crate::ring::topology::{NoPlan, Topology};
use crate::storage::cache::CacheIndex;
use crate::storage::store::Store;
use crate::types::clock::time::ProcessClock;
use crate::types::sync::atomic::{AtomicU64, Ordering};
use crate::types::sync::{Arc, ArcSwap, Guard};
use crate::types::{Key, NodeId};

use commit_round::CommitRound;
pub use nodes::NodeTable;
pub use running_op::RunningOp;

/// An operation that has been run, or the reason why it had no plan.
pub type FinishedOp<'a> = Result<&'a mut RunningOp, NoPlan>;

/// The nodes of one process under one topology. Thread-safe.
#[derive(Debug)]
pub struct InlineDriver {
    topology: ArcSwap<Topology>,
    nodes: ArcSwap<NodeTable>,
    clock: ProcessClock,
    missed: AtomicU64,
    /// The most threads that a ring change uses. With one, its disk operations have the same order in every run.
    pub(super) max_threads: usize,
}

impl InlineDriver {
    /// Returns a driver at `topology`, without nodes.
    pub fn new(topology: Arc<Topology>) -> InlineDriver {
        InlineDriver {
            topology: ArcSwap::from(topology),
            nodes: ArcSwap::from_pointee(NodeTable::default()),
            clock: ProcessClock::new(),
            missed: AtomicU64::new(0),
            max_threads: usize::MAX,
        }
    }

    /// Returns the topology that new operations plan with.
    pub fn topology(&self) -> Guard<Arc<Topology>> {
        self.topology.load()
    }

    /// Returns the table of nodes.
    pub fn nodes(&self) -> Guard<Arc<NodeTable>> {
        self.nodes.load()
    }

    /// Returns the clock that gives all operations their time and versions.
    pub fn clock(&self) -> &ProcessClock {
        &self.clock
    }

    /// Returns how often a write has missed one of its replicas. A write is counted before it ends.
    pub fn missed(&self) -> u64 {
        self.missed.load(Ordering::Relaxed)
    }

    /// Plans with `topology` from now on, unless a newer one is in use.
    pub fn adopt(&self, topology: Arc<Topology>) {
        self.topology.rcu(|current| Arc::clone(if topology.epoch() > current.epoch() { &topology } else { current }));
    }

    /// Makes a replica reachable. Call it before a topology that names the replica is published.
    pub fn insert(&self, replica: Arc<Replica>) {
        self.nodes.rcu(|nodes| nodes.with_replica(replica.id(), Some(Arc::clone(&replica))));
    }

    /// Makes a replica unreachable, and returns it. Call it after a topology without the replica is published.
    pub fn withdraw(&self, node: NodeId) -> Option<Arc<Replica>> {
        let before = self.nodes.rcu(|nodes| nodes.with_replica(node, None));
        before.get(node).cloned()
    }

    /// Runs all operations to their end. They share one commit per round of each log that they touch.
    pub fn run(&self, ops: &mut [RunningOp]) {
        let round = CommitRound::new(self);
        prefetch_slots(&round.nodes, ops);
        self.settle(ops, round);
    }

    /// Starts and runs more operations than fit into the processor's caches, and returns what `finish` makes of each.
    ///
    /// They start in windows, so that prefetched memory is used before it is evicted. Those that wait for no log finish
    /// before the next window starts. From the first one without a plan on, none is run.
    pub fn start_and_run<T>(
        &self,
        mut starts: impl Iterator<Item = Result<RunningOp, NoPlan>>,
        finish: impl Fn(FinishedOp) -> T,
    ) -> Vec<T> {
        let mut round = CommitRound::new(self);
        let mut results = Vec::with_capacity(starts.size_hint().0);
        let mut ops = Vec::with_capacity(WINDOW);
        let mut unplanned = None;
        while unplanned.is_none() {
            let first = ops.len();
            for start in starts.by_ref().take(WINDOW) {
                match start {
                    Ok(op) => ops.push(op),
                    Err(no_plan) => {
                        unplanned = Some(no_plan);
                        break;
                    }
                }
            }
            if ops.len() == first {
                break;
            }

            prefetch_values(&round.nodes, &ops[first..]);
            for (index, op) in ops.iter_mut().enumerate().skip(first) {
                self.advance(index, op, &mut round);
            }
            // A reply that is held back names its operation by its index, so `ops` is cleared only if there is none.
            if round.is_empty() {
                results.extend(ops.iter_mut().map(|op| finish(Ok(op))));
                ops.clear();
            }
        }

        self.settle(&mut ops, round);
        results.extend(ops.iter_mut().map(|op| finish(Ok(op))));
        if let Some(no_plan) = unplanned {
            // One result for the operation without a plan, and one for each after it.
            results.extend((0..=starts.count()).map(|_| finish(Err(no_plan))));
        }
        results
    }

    /// Advances the operations and commits `round`, in turns, until all are over.
    fn settle(&self, ops: &mut [RunningOp], mut round: CommitRound<usize>) {
        loop {
            for (index, op) in ops.iter_mut().enumerate() {
                self.advance(index, op, &mut round);
            }
            if round.is_empty() {
                return;
            }
            // Persist before replying: no operation hears of an acknowledgement until its log is committed.
            round.commit(|index, from, answer| ops[index].on_held_reply(from, answer));
        }
    }
}

/// Takes a `step` of prefetching at the replicas that are `asked`, so that their lookups wait for memory together.
#[inline]
fn prefetch(nodes: &NodeTable, key: &Key, asked: &[NodeId], step: impl Fn(&Store, &Key)) {
    for node in asked {
        if let Some(replica) = nodes.get(*node) {
            step(replica.store(), key);
        }
    }
}

/// Prefetches the slots that the operations will read or write. Their start has prefetched the cells of the index.
#[inline]
fn prefetch_slots(nodes: &NodeTable, ops: &[RunningOp]) {
    for op in ops {
        if op.is_put() {
            prefetch(nodes, op.key(), op.asked(), Store::prefetch_put_slot);
        } else {
            prefetch(nodes, op.key(), op.asked(), Store::prefetch_slot);
        }
    }
}

/// Prefetches the cached values at the coordinators. That takes three dependent steps; each is done for all operations
/// before the next.
fn prefetch_values(nodes: &NodeTable, ops: &[RunningOp]) {
    let mut places = [CacheIndex::NONE; WINDOW];
    let store = |op: &RunningOp| nodes.get(op.coordinator()).map(|replica| replica.store());
    prefetch_slots(nodes, ops);
    for (op, place) in ops.iter().zip(&mut places) {
        *place = store(op).map_or(CacheIndex::NONE, |store| store.prefetch_cached(op.key()));
    }
    for (op, place) in ops.iter().zip(places) {
        if let Some(store) = store(op) {
            store.prefetch_value(op.key(), place);
        }
    }
}

/// The number of operations that are prefetched together. Their cache lines fit into the first-level cache.
const WINDOW: usize = 32;

#[cfg(test)]
mod tests;
