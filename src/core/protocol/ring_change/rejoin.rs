//! Brings one node up to date with the current ring.
//!
//! ```text
//! hand-off:  Fence --> Stream --> Sync --> Finish (discard)
//!
//! restore:   Fence --> [Publish --> Fence]     online only
//!                  --> Stream --> Sync
//!                  --> [Stream --> Sync]       prune, after a salvage only
//!                  --> Finish (serve reads)
//! ```
//!
//! A node that missed a ring change hands off the ranges that it no longer owns. A node that lost
//! data restores its ranges from the other replicas. Neither changes the ring, so a new leader
//! simply starts again.
//!
//! The leader runs the phases (see [`ChangePhase`]). A *donor* is a replica that data is copied
//! from. A node is *silent* once it has timed out or refused a request.
//!
//! # Concurrent writes
//! A restore could miss a write that is in flight (Michael et al., "Recovering Shared Objects
//! Without Stable Storage", 2017):
//!
//! 1. The node acknowledges the write, crashes, and loses it.
//! 2. The node is restored from donors that the write has not reached yet.
//! 3. A donor acknowledges the write. The coordinator counts two copies, but only one exists.
//!
//! So an online restore raises the epoch, and [fences](crate::protocol#terms) the donors, before it
//! copies. A donor has then either stored the write already, or refuses it as being from an old
//! epoch, and the coordinator starts over.
//!
//! # Lost deletes
//! The node's old WAL may hold a value whose tombstone the donors have since purged. Copying cannot
//! overwrite that value, and it would reappear once the donors left the ring. So a restore also
//! *prunes*: the node sends its versions to the donors, and drops those that the donors'
//! [floors](crate::protocol#terms) prove deleted.
//!
//! If too few replicas are healthy, the node also *salvages*: it copies from replicas that have
//! lost data themselves. They may send such deleted values, so pruning then runs last, against all
//! replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::run::{ChangePhase, ChangeRun};
use super::stream::{StreamKind, StreamPlan};
use super::{ChangeMachine, RingChange};
use crate::protocol::message::Request;
use crate::ring::topology::Topology;
use crate::types::{Level, NodeId, Replicas, Time, TokenRange};

/// The state of a hand-off or a restore.
#[derive(Debug)]
pub struct Rejoin {
    node: NodeId,
    kind: RejoinKind,
    /// True once a new epoch has been published since the node's last restart.
    has_raised_epoch: bool,
    /// True from the start of a salvage until the pruning that must follow it.
    is_salvaging: bool,
}

/// The work of a [`Rejoin`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RejoinKind {
    /// The node pushes data outside its ranges to the owners, then discards it.
    HandOff,
    /// The node copies its ranges from the other replicas while no operation is running. Aborts if
    /// too few replicas are healthy, one is silent, and the node has lost synced records.
    OfflineRestore,
    /// Like `OfflineRestore`, but operations may be running, so it raises the epoch first. Aborts
    /// whenever too few replicas are healthy and one is silent.
    OnlineRestore,
}

impl Rejoin {
    pub fn new(node: NodeId, kind: RejoinKind) -> Rejoin {
        Rejoin { node, kind, has_raised_epoch: false, is_salvaging: false }
    }

    /// Starts by fencing the node. A restore fences all its fellow replicas too, to learn which of
    /// them are healthy.
    pub fn start(self, topology: Arc<Topology>, now: Time) -> RingChange {
        let targets: BTreeSet<NodeId> = match self.kind {
            RejoinKind::HandOff => [self.node].into(),
            RejoinKind::OfflineRestore | RejoinKind::OnlineRestore => {
                self.ranges(&topology).flat_map(|(_, owners)| owners.as_slice()).copied().collect()
            }
        };
        let mut run = ChangeRun::new(topology, now);
        run.fence(targets.into_iter().collect());
        RingChange { run, machine: ChangeMachine::Rejoin(self) }
    }

    /// Starts the next phase once the current one is complete. Returns false if the change has to
    /// wait.
    pub fn advance(&mut self, run: &mut ChangeRun) -> bool {
        if run.phase == ChangePhase::Publishing {
            return false;
        }

        // The change cannot do without the node itself, so it aborts if the node missed the fence.
        if run.phase == ChangePhase::Fence && !run.fenced.contains(&self.node) {
            let Some(silent) = run.silent_targets().next() else { return false };
            run.end_aborted(silent);
            return true;
        }

        match self.kind {
            RejoinKind::HandOff => self.advance_hand_off(run),
            RejoinKind::OfflineRestore | RejoinKind::OnlineRestore => self.advance_restore(run),
        }
        true
    }

    /// Handles a silent node: aborts, skips the node, or switches donors. `is_new` is false if the
    /// node was already known to be silent.
    pub fn on_silence(&mut self, run: &mut ChangeRun, silent: NodeId, is_new: bool) {
        if silent == self.node {
            run.end_aborted(silent);
            return;
        }

        if self.kind == RejoinKind::HandOff {
            // A hand-off ends with a discard, so a majority of the owners of each range must have
            // the data by then.
            if self.ranges(&run.topology).all(|(_, owners)| run.has_majority(owners)) {
                run.leave_out(silent);
            } else {
                run.end_aborted(silent);
            }
        } else if is_new && run.unfinished_streams().any(|stream| stream.donor == silent) {
            // Plan the restore again, with other donors.
            self.start_restoring(run);
        }
    }

    /// Handles the restart of `node`. If it is the one being restored, it may have lost writes of
    /// the new epoch too, so the epoch must be raised again.
    pub fn on_restart(&mut self, node: NodeId) {
        if node == self.node {
            self.has_raised_epoch = false;
        }
    }

    /// Returns the ranges to stream, with their owners: the node's own for a restore, all others
    /// for a hand-off.
    fn ranges<'a>(
        &self,
        topology: &'a Topology,
    ) -> impl Iterator<Item = (TokenRange, &'a Replicas)> {
        let is_restore = self.kind != RejoinKind::HandOff;
        topology.ring().ranges().filter(move |(_, owners)| owners.contains(self.node) == is_restore)
    }
}

/// The hand-off.
impl Rejoin {
    fn advance_hand_off(&self, run: &mut ChangeRun) {
        match run.phase {
            ChangePhase::Fence => self.start_pushing(run),
            ChangePhase::Stream => run.sync(BTreeMap::new()),
            // The owners have fsynced, so the node can drop its copies.
            ChangePhase::Sync => {
                let ranges = run.topology.foreign_ranges(self.node).collect();
                run.discard(BTreeMap::from([(self.node, ranges)]));
            }
            _ => run.complete(),
        }
    }

    /// Pushes the node's data outside its ranges to the owners.
    fn start_pushing(&self, run: &mut ChangeRun) {
        let mut plan = StreamPlan::default();
        for (range, owners) in self.ranges(&run.topology) {
            plan.add(StreamKind::Push, &[self.node], owners.as_slice(), range);
        }
        run.stream(plan);
    }
}

/// The restore.
impl Rejoin {
    fn advance_restore(&mut self, run: &mut ChangeRun) {
        match run.phase {
            ChangePhase::Fence => self.start_restoring(run),
            ChangePhase::Stream => run.sync(BTreeMap::new()),
            ChangePhase::Sync if self.is_salvaging => self.start_pruning(run),
            // The node has fsynced the restored data, so it can serve reads again.
            ChangePhase::Sync => {
                let request = Request::Restored { epoch: run.topology.epoch() };
                run.enter(ChangePhase::Finish, [(self.node, request)]);
            }
            _ => run.complete(),
        }
    }

    /// Starts the streams of a restore. It may instead abort, or first raise the epoch.
    fn start_restoring(&mut self, run: &mut ChangeRun) {
        let lacks_donors = self
            .ranges(&run.topology)
            .any(|(_, owners)| self.donors(run, owners).len() < donors_needed(owners));
        let first_silent = run.silent_targets().next();
        if lacks_donors
            && self.salvage_needs_all_replicas(run)
            && let Some(silent) = first_silent
        {
            run.end_aborted(silent);
            return;
        }

        // Fence off concurrent writes first (see the module docs). This function runs again after
        // that fence.
        if self.kind == RejoinKind::OnlineRestore && !self.has_raised_epoch {
            self.has_raised_epoch = true;
            run.publish(run.topology.next_record());
            return;
        }

        run.moved.possible_loss = lacks_donors;
        self.is_salvaging = lacks_donors;
        let plan = if lacks_donors { self.salvage_plan(run) } else { self.normal_plan(run) };
        run.stream(plan);
    }

    /// Returns true if a restore with too few donors must abort when a replica is silent. That
    /// replica may hold the only copy of an acknowledged write.
    ///
    /// An offline restore accepts this risk, unless the node has lost synced records, which it
    /// reports as a lost vote. The missing write could then be below the node's floor, and would
    /// later count as deleted.
    fn salvage_needs_all_replicas(&self, run: &ChangeRun) -> bool {
        self.kind == RejoinKind::OnlineRestore || run.lost_vote.contains(&self.node)
    }

    /// Chooses the healthy `owners` to copy from, up to the number [needed](donors_needed).
    fn donors(&self, run: &ChangeRun, owners: &Replicas) -> Replicas {
        let is_healthy = |owner: &NodeId| {
            *owner != self.node && !run.silent.contains(owner) && !run.recovering.contains(owner)
        };
        owners.as_slice().iter().copied().filter(is_healthy).take(donors_needed(owners)).collect()
    }

    /// Plans to merge each range from its donors, and to prune it against them.
    fn normal_plan(&self, run: &ChangeRun) -> StreamPlan {
        let mut plan = StreamPlan::default();
        for (range, owners) in self.ranges(&run.topology) {
            let donors = self.donors(run, owners);
            plan.add(StreamKind::Merge, donors.as_slice(), &[self.node], range);
            plan.add(StreamKind::Prune, donors.as_slice(), &[self.node], range);
        }
        plan
    }

    /// Plans a restore in which some range has too few donors. The replicas that are not donors
    /// send the data that they have left, and their floors.
    ///
    /// Without the floors, the node could acknowledge a put that the next repair drops, or accept a
    /// deleted value from a late hint.
    fn salvage_plan(&self, run: &ChangeRun) -> StreamPlan {
        let mut plan = StreamPlan::default();
        for (range, owners) in self.ranges(&run.topology) {
            let donors = self.donors(run, owners);
            let others = owners.without(&donors);
            plan.add(StreamKind::Merge, donors.as_slice(), &[self.node], range);
            plan.add(StreamKind::Salvage, others.as_slice(), &[self.node], range);
        }
        plan
    }

    /// Prunes the node's ranges against all their replicas: see "Lost deletes" in the module docs.
    fn start_pruning(&mut self, run: &mut ChangeRun) {
        self.is_salvaging = false;
        let mut plan = StreamPlan::default();
        for (range, owners) in self.ranges(&run.topology) {
            plan.add(StreamKind::Prune, owners.as_slice(), &[self.node], range);
        }
        run.stream(plan);
    }
}

/// Returns N - W + 1, the number of `owners` that overlaps every write quorum.
fn donors_needed(owners: &Replicas) -> usize {
    owners.len() - Level::Quorum.need(owners.len()) + 1
}
