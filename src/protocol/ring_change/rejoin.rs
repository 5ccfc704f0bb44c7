//! Brings one node back in line with the ring in force: fence, stream, sync, finish.
//!
//! A node that missed a ring change hands off the ranges that it no longer owns. A node that lost data restores its
//! ranges from the other replicas. Neither publishes a topology, so a new leader simply starts again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::run::{ChangePhase, ChangeRun};
use super::stream::{StreamKind, StreamPlan};
use super::{ChangeMachine, RingChange};
use crate::protocol::message::Request;
use crate::topology::Topology;
use crate::types::{Level, NodeId, Replicas, Time, TokenRange};

/// The machine that serves one node.
#[derive(Clone, Copy, Debug)]
pub enum Rejoin {
    /// The node pushes what it holds outside its ranges to the owners, and discards it.
    HandOff(NodeId),
    /// The node merges its ranges from the replicas that answer.
    Restore(NodeId),
    /// Like `Restore`, but aborts rather than risk the loss of a write that a silent replica may hold.
    RestoreOrAbort(NodeId),
}

impl Rejoin {
    /// Starts by fencing the node. A restore fences all its fellow replicas too, to learn which of them are sound.
    pub fn start(self, topology: Arc<Topology>, now: Time) -> RingChange {
        let targets: BTreeSet<NodeId> = match self {
            Rejoin::HandOff(node) => [node].into(),
            _ => self.ranges(&topology).flat_map(|(_, owners)| owners.as_slice()).copied().collect(),
        };
        let mut run = ChangeRun::new(topology, now);
        run.fence(targets.into_iter().collect());
        RingChange { run, machine: ChangeMachine::Rejoin(self) }
    }

    /// Starts the phase after the one that is complete. Returns false if the change has to wait.
    pub fn advance(self, run: &mut ChangeRun) -> bool {
        let (node, epoch) = (self.node(), run.topology.epoch());
        match (&run.phase, self) {
            (ChangePhase::Fence, _) if !run.fenced.contains(&node) => {
                let Some(silent) = run.silent_targets().next() else { return false };
                run.give_up(silent);
            }
            (ChangePhase::Fence, Rejoin::HandOff(_)) => {
                let mut plan = StreamPlan::default();
                for (range, owners) in self.ranges(&run.topology) {
                    plan.add(StreamKind::Push, &[node], owners.as_slice(), range);
                }
                run.stream(plan);
            }
            (ChangePhase::Fence, _) => self.start_restoring(run),
            (ChangePhase::Stream, _) => run.sync(BTreeMap::new()),
            (ChangePhase::Sync, Rejoin::HandOff(_)) => {
                run.discard([(node, run.topology.foreign_ranges(node).collect())].into());
            }
            (ChangePhase::Sync, _) => run.enter(ChangePhase::Finish, [(node, Request::Restored { epoch })]),
            _ => run.complete(),
        }
        true
    }

    /// Gives up, goes on without `silent`, or chooses other donors. `is_new`: it was not silent before.
    pub fn on_silence(self, run: &mut ChangeRun, silent: NodeId, is_new: bool) {
        let has_majorities = || self.ranges(&run.topology).all(|(_, owners)| run.has_majority(owners));
        match self {
            _ if silent == self.node() => run.give_up(silent),
            Rejoin::HandOff(_) if has_majorities() => run.leave_out(silent),
            Rejoin::HandOff(_) => run.give_up(silent),
            _ if is_new && run.unfinished_streams().any(|stream| stream.donor == silent) => self.start_restoring(run),
            _ => {}
        }
    }

    /// Merges each range from N - W + 1 sound replicas, which meet every write quorum. If some range has fewer, all
    /// replicas push what they still have. They cannot send pages of values while they are recovering.
    fn start_restoring(self, run: &mut ChangeRun) {
        let node = self.node();
        let is_sound =
            |owner: &NodeId| *owner != node && !run.silent.contains(owner) && !run.recovering.contains(owner);
        let (mut from_sound, mut from_all, mut is_short) = (StreamPlan::default(), StreamPlan::default(), false);
        for (range, owners) in self.ranges(&run.topology) {
            let needed = owners.len() - Level::Quorum.need(owners.len()) + 1;
            let donors: Replicas = owners.as_slice().iter().copied().filter(is_sound).take(needed).collect();
            is_short |= donors.len() < needed;
            from_sound.add(StreamKind::Merge, donors.as_slice(), &[node], range);
            from_all.add(StreamKind::Push, owners.as_slice(), &[node], range);
        }
        let awaited = run.silent_targets().next().filter(|_| is_short);
        if let (Rejoin::RestoreOrAbort(_), Some(silent)) = (self, awaited) {
            return run.give_up(silent);
        }
        run.moved.possible_loss = is_short;
        let plan = if is_short { from_all } else { from_sound };
        run.stream(if planted!(L24) { StreamPlan::default() } else { plan });
    }

    fn node(self) -> NodeId {
        let (Rejoin::HandOff(node) | Rejoin::Restore(node) | Rejoin::RestoreOrAbort(node)) = self;
        node
    }

    /// Returns the ranges to stream, with their owners: the node's own for a restore, all others for a hand-off.
    fn ranges(self, topology: &Topology) -> impl Iterator<Item = (TokenRange, &Replicas)> {
        let is_restore = !matches!(self, Rejoin::HandOff(_));
        topology.ring().ranges().filter(move |(_, owners)| owners.contains(self.node()) == is_restore)
    }
}
