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
use crate::types::NodeId;
use crate::types::clock::time::ProcessClock;
use crate::types::sync::atomic::{AtomicU64, Ordering};
use crate::types::sync::{Arc, ArcSwap, Guard};

use commit_round::CommitRound;
pub(crate) use nodes::NodeTable;
pub(crate) use running_op::RunningOp;

/// An operation that has been run, or the reason why it had no plan.
pub(crate) type FinishedOp<'a> = Result<&'a mut RunningOp, NoPlan>;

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
    pub(crate) fn nodes(&self) -> Guard<Arc<NodeTable>> {
        self.nodes.load()
    }

    /// Returns the clock that gives all operations their time and versions.
    pub fn clock(&self) -> &ProcessClock {
        &self.clock
    }

    /// Returns how often a write has missed one of its replicas. A write is counted before it ends.
    pub(crate) fn missed(&self) -> u64 {
        self.missed.load(Ordering::Relaxed)
    }

    /// Plans with `topology` from now on, unless a newer one is in use.
    pub(crate) fn adopt(&self, topology: Arc<Topology>) {
        self.topology.rcu(|current| Arc::clone(if topology.epoch() > current.epoch() { &topology } else { current }));
    }

    /// Makes a replica reachable. Call it before a topology that names the replica is published.
    pub fn insert(&self, replica: Arc<Replica>) {
        self.nodes.rcu(|nodes| nodes.with_replica(replica.id(), Some(Arc::clone(&replica))));
    }

    /// Makes a replica unreachable, and returns it. Call it after a topology without the replica is published.
    pub(crate) fn withdraw(&self, node: NodeId) -> Option<Arc<Replica>> {
        let before = self.nodes.rcu(|nodes| nodes.with_replica(node, None));
        before.get(node).cloned()
    }

    /// Runs all operations to their end. They share one commit per round of each log that they touch.
    pub fn run(&self, ops: &mut [RunningOp]) {
        let mut round = CommitRound::new(self);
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

    /// Starts and runs operations with shared commits, and returns what `finish` makes of each.
    ///
    /// From the first operation without a plan on, none is run.
    pub(crate) fn start_and_run<T>(
        &self,
        mut starts: impl Iterator<Item = Result<RunningOp, NoPlan>>,
        finish: impl Fn(FinishedOp) -> T,
    ) -> Vec<T> {
        let mut ops = Vec::with_capacity(starts.size_hint().0);
        let mut unplanned = None;
        for start in starts.by_ref() {
            match start {
                Ok(op) => ops.push(op),
                Err(no_plan) => {
                    unplanned = Some(no_plan);
                    break;
                }
            }
        }

        self.run(&mut ops);
        let mut results = Vec::from_iter(ops.iter_mut().map(|op| finish(Ok(op))));
        if let Some(no_plan) = unplanned {
            // One result for the operation without a plan, and one for each after it.
            results.extend((0..=starts.count()).map(|_| finish(Err(no_plan))));
        }
        results
    }
}

#[cfg(test)]
mod tests;
