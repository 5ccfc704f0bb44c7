//! The inline driver: runs operations and ring changes to completion on the calling thread, against
//! in-process replicas.
//!
//! ```text
//! poll each operation, staging its requests at the replicas --no reply is held back--> done
//!    ^                             | all operations wait
//!    |                             v
//! deliver the held replies <-- commit each touched WAL once
//! ```
//!
//! To *stage* a request, a replica applies it and buffers its WAL records. The reply is held back
//! until that WAL is committed. One pass through the loop is a *round*. A put costs one WAL write
//! per replica, and the operations of a batch share those writes.
//!
//! An operation's *plan* names the replicas to ask, and how many must reply. Replicas refuse an
//! operation that was planned with an old topology, and the operation then plans again.
//!
//! Threads contend only on replica locks, and [share their fsyncs](group_commit). The topology and
//! the node table are swapped atomically.

mod agreed_get;
mod change;
mod commit_round;
mod group_commit;
mod nodes;
mod running_op;

use crate::node::Replica;
use crate::ring::topology::{NoPlan, Topology};
use crate::types::NodeId;
use crate::types::clock::time::ProcessClock;
use crate::types::sync::atomic::{AtomicU64, Ordering};
use crate::types::sync::{Arc, ArcSwap, Guard};

pub(crate) use agreed_get::NoAgreement;
use commit_round::CommitRound;
use group_commit::GroupCommit;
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
    group_commit: GroupCommit,
    /// The maximum number of threads that a ring change or a commit uses. With one, their disk
    /// operations have the same order in every run.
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
            group_commit: GroupCommit::default(),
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

    /// Returns the clock that assigns write versions.
    pub fn clock(&self) -> &ProcessClock {
        &self.clock
    }

    /// Returns how often a write has missed one of its replicas. Each miss is counted before its
    /// write returns.
    pub(crate) fn missed(&self) -> u64 {
        self.missed.load(Ordering::Relaxed)
    }

    /// Plans with `topology` from now on, unless a newer one is in use.
    pub(crate) fn adopt(&self, topology: Arc<Topology>) {
        self.topology.rcu(|current| {
            Arc::clone(if topology.epoch() > current.epoch() { &topology } else { current })
        });
    }

    /// Makes a replica reachable. Call it before a topology that names the replica is published.
    pub fn insert(&self, replica: Arc<Replica>) {
        self.nodes.rcu(|nodes| nodes.with_replica(replica.id(), Some(Arc::clone(&replica))));
    }

    /// Makes a replica unreachable, and returns it. Call it after a topology without the replica is
    /// published.
    pub(crate) fn withdraw(&self, node: NodeId) -> Option<Arc<Replica>> {
        let before = self.nodes.rcu(|nodes| nodes.with_replica(node, None));
        before.get(node).cloned()
    }

    /// Runs all operations to completion. In each round they share one commit per WAL.
    pub fn run(&self, ops: &mut [RunningOp]) {
        let mut round = CommitRound::new(self);
        loop {
            for (index, op) in ops.iter_mut().enumerate() {
                self.advance(index, op, &mut round);
            }
            if round.is_empty() {
                return;
            }
            // An operation sees an acknowledgement only after the replica's WAL is committed.
            round.commit(|index, from, answer| ops[index].on_held_reply(from, answer));
        }
    }

    /// Starts the operations that `starts` yields, and runs them with shared commits. Returns the
    /// result of `finish` for each one, in order.
    ///
    /// If an operation has no plan, neither it nor any later one is run, and `finish` gets the same
    /// error for each of them.
    pub(crate) fn start_and_run<T>(
        &self,
        mut starts: impl Iterator<Item = Result<RunningOp, NoPlan>>,
        finish: impl Fn(FinishedOp) -> T,
    ) -> Vec<T> {
        let mut ops = Vec::with_capacity(starts.size_hint().0);
        let mut plan_error = None;
        for start in starts.by_ref() {
            match start {
                Ok(op) => ops.push(op),
                Err(no_plan) => {
                    plan_error = Some(no_plan);
                    break;
                }
            }
        }

        self.run(&mut ops);
        let mut results: Vec<_> = ops.iter_mut().map(|op| finish(Ok(op))).collect();
        if let Some(no_plan) = plan_error {
            // One result for the operation without a plan, and one for each after it.
            for _ in 0..=starts.count() {
                results.push(finish(Err(no_plan)));
            }
        }
        results
    }
}

#[cfg(test)]
mod tests;
