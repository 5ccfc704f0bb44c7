//! Tracks one request at each replica of a plan, for reads, writes and updates alike.
//!
//! ```text
//! Idle --> Due --send--> Sent --reply--> Done, Failed, Floored, Outvoted or Outdated
//!          ^ ^            | |
//!          | +---retry----+ | the replica is in an older epoch
//!          |                v
//!          |           TopologyDue --send--> TopologySent --+
//!          +-----------------Reply::Fenced------------------+
//! ```

use std::sync::Arc;

use tinyvec::ArrayVec;

use self::ProgressState::{
    Due, Failed, Floored, Idle, Outdated, Outvoted, Sent, TopologyDue, TopologySent, Withheld,
};
use super::{FailureReason, MAX_PLAN_NODES, MissingReplicas, NodeList, Step, all_replicas};
use crate::protocol::message::Request;
use crate::protocol::quorum::Tally;
use crate::ring::topology::{Topology, WritePlan};
use crate::types::{Epoch, NodeId};

/// The state of a request at one replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ProgressState {
    /// The replica is not being asked.
    #[default]
    Idle,
    /// The request is queued for sending.
    Due,
    /// The driver has not sent the first copy of the request, because the replica may be busy.
    Withheld,
    /// The request is in flight.
    Sent,
    /// The replica is in an older epoch, so the topology is queued for sending.
    TopologyDue,
    /// The topology is in flight.
    TopologySent,
    /// The replica is in a newer epoch. It is asked again under the next plan.
    Outdated,
    /// The replica has served the request.
    Done,
    /// The replica cannot serve the request.
    Failed(FailureReason),
    /// The replica's floor has refused the put. It may accept a higher version.
    Floored,
    /// The replica knows a higher ballot, so its reply does not count as a vote.
    Outvoted,
}

/// One replica of a plan. A read keeps the replica's reply in `vote`.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReplicaProgress<T = ()> {
    pub node: NodeId,
    pub state: ProgressState,
    /// Set once the request has been sent. Unsolicited replies are ignored.
    pub was_asked: bool,
    /// The number of sent copies that the replica may have applied, or may still apply.
    pub open_sends: u8,
    /// Set when the replica says that it is behind, until the next retry.
    pub was_behind: bool,
    pub vote: T,
}

impl<T> ReplicaProgress<T> {
    /// Returns `true` if a message to or from the replica is outstanding.
    pub fn is_pending(&self) -> bool {
        matches!(self.state, Due | Withheld | Sent | TopologyDue | TopologySent)
    }

    /// Handles `Refusal::Behind`. The topology is sent once per retry: otherwise a replica that
    /// never catches up would keep the driver busy.
    pub fn on_behind(&mut self) {
        if self.state == Sent && !self.was_behind {
            self.state = TopologyDue;
            self.was_behind = true;
        }
    }

    /// Returns the step for a replica that [`ProgressTracker::next_send`] has returned.
    #[inline]
    pub fn step(self, request: &Request) -> Step<'_> {
        let to = self.node;
        if self.state == TopologySent {
            Step::SendTopology { to }
        } else {
            Step::Send { to, request }
        }
    }

    fn failure_reason(&self) -> FailureReason {
        match self.state {
            Failed(reason) => reason,
            Outdated | Floored | Outvoted => FailureReason::Refused,
            _ => FailureReason::NoAnswer,
        }
    }
}

/// The progress of a request at all replicas of a plan, and the votes that follow from it.
#[derive(Debug)]
pub struct ProgressTracker<T: Default = ()> {
    /// The epoch and the replica sets. A read's plan has the same three parts.
    pub plan: WritePlan,
    pub tally: Tally,
    /// The replicas that have answered, in the order of their replies.
    pub acks: NodeList,
    /// The replicas that are believed dead. They are asked last.
    pub absent: NodeList,
    /// Each replica once, the current set first.
    replicas: ArrayVec<[ReplicaProgress<T>; MAX_PLAN_NODES]>,
}

impl<T: Copy + Default> ProgressTracker<T> {
    /// Creates a tracker in which every replica is idle and has `vote`.
    #[inline]
    pub fn new(plan: WritePlan, absent: NodeList, vote: T) -> ProgressTracker<T> {
        let nodes = all_replicas(&plan.current, plan.next.as_ref());
        let idle = |node| ReplicaProgress {
            node,
            state: Idle,
            was_asked: false,
            open_sends: 0,
            was_behind: false,
            vote,
        };
        let replicas = nodes.as_slice().iter().copied().map(idle).collect();

        let tally = Tally::joint(&plan.current, plan.next.as_ref());
        ProgressTracker { plan, tally, acks: NodeList::NONE, absent, replicas }
    }

    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = &ReplicaProgress<T>> {
        self.replicas.iter()
    }

    #[inline]
    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut ReplicaProgress<T>> {
        self.replicas.iter_mut()
    }

    #[inline]
    pub fn get_mut(&mut self, node: NodeId) -> Option<&mut ReplicaProgress<T>> {
        self.iter_mut().find(|replica| replica.node == node)
    }

    /// Returns the progress of `node`, if it was asked.
    #[inline]
    pub fn get_if_asked(&mut self, node: NodeId) -> Option<&mut ReplicaProgress<T>> {
        self.get_mut(node).filter(|replica| replica.was_asked)
    }

    /// Returns the replicas that match `filter`, in the plan's order.
    pub fn nodes(&self, filter: impl Fn(&ReplicaProgress<T>) -> bool) -> NodeList {
        self.iter().filter(|replica| filter(replica)).map(|replica| replica.node).collect()
    }

    /// Sets the state of the replicas that match `filter`.
    #[inline]
    pub fn set_state(
        &mut self,
        state: ProgressState,
        filter: impl Fn(&ReplicaProgress<T>) -> bool,
    ) {
        for replica in self.iter_mut() {
            if filter(replica) {
                replica.state = state;
            }
        }
    }

    /// Returns `true` if no message is queued or in flight.
    #[inline]
    pub fn is_quiet(&self) -> bool {
        !self.iter().any(ReplicaProgress::is_pending)
    }

    /// Returns the next replica that needs a message, and counts the message as sent. Topologies go
    /// first. Without `may_ask_new_replicas`, the request goes only to replicas that were asked
    /// before.
    #[inline]
    pub fn next_send(&mut self, may_ask_new_replicas: bool) -> Option<ReplicaProgress<T>> {
        if let Some(replica) = self.iter_mut().find(|replica| replica.state == TopologyDue) {
            replica.state = TopologySent;
            return Some(*replica);
        }

        let replica = self
            .iter_mut()
            .find(|replica| replica.state == Due && (may_ask_new_replicas || replica.was_asked))?;
        replica.state = Sent;
        replica.was_asked = true;
        replica.open_sends = replica.open_sends.saturating_add(1);
        Some(*replica)
    }

    /// Records that the driver did not send the last request to `node`. Returns `false` if that was
    /// a resend, which simply counts as lost.
    pub fn withhold(&mut self, node: NodeId) -> bool {
        match self.get_mut(node) {
            Some(replica) if replica.open_sends == 1 => {
                replica.state = Withheld;
                replica.open_sends = 0;
                true
            }
            _ => false,
        }
    }

    /// Queues the withheld requests again.
    pub fn release(&mut self) {
        self.set_state(Due, |replica| replica.state == Withheld);
    }

    /// Treats every unanswered message as lost, so that it is sent again.
    pub fn retry(&mut self) {
        for replica in self.iter_mut() {
            replica.was_behind = false;
        }
        self.set_state(Due, |replica| replica.state == Sent);
        self.set_state(TopologyDue, |replica| replica.state == TopologySent);
    }

    /// Handles `Reply::Fenced`: a replica that has caught up with the plan is asked again.
    pub fn on_fenced(&mut self, from: NodeId, epoch: Epoch) {
        if epoch >= self.plan.epoch {
            self.set_state(Due, |replica| replica.node == from && replica.state == TopologySent);
        }
    }

    /// Returns a new tally that counts `acked` as acknowledgements, and the `Failed` replicas as
    /// failures.
    pub fn tally_of(&self, acked: NodeList) -> Tally {
        let mut tally = Tally::joint(&self.plan.current, self.plan.next.as_ref());
        for &node in acked.as_slice() {
            tally.ack(node);
        }
        for replica in self.iter() {
            if matches!(replica.state, Failed(_)) {
                tally.fail(replica.node);
            }
        }
        tally
    }

    /// Counts the votes again. Only the replicas that match `has_acked` keep their acknowledgement.
    pub fn recount(&mut self, has_acked: impl Fn(&ReplicaProgress<T>) -> bool) {
        let acked = self.nodes(has_acked);
        self.tally = self.tally_of(acked);
        self.acks =
            self.acks.as_slice().iter().copied().filter(|node| acked.contains(*node)).collect();
    }

    /// Switches to the newer `plan`, with every replica idle. Returns the old tracker, and `true`
    /// if the replies in it still count. The caller copies those over, then calls
    /// [`ProgressTracker::recount`].
    ///
    /// Old replies count only if `may_keep_answers` is set and the epochs are adjacent, which
    /// guarantees that a replica still has what it acknowledged. Across a wider gap it may have
    /// lost the range, discarded it, and regained it.
    pub fn replan(
        &mut self,
        plan: WritePlan,
        may_keep_answers: bool,
        vote: T,
    ) -> (ProgressTracker<T>, bool) {
        let is_adjacent = self.plan.epoch.0.checked_add(1) == Some(plan.epoch.0);
        let new =
            ProgressTracker { acks: self.acks, ..ProgressTracker::new(plan, self.absent, vote) };
        (std::mem::replace(self, new), may_keep_answers && is_adjacent)
    }

    /// Describes a quorum that was not reached, and blames the replicas that match `is_missing`.
    pub fn missing(&self, is_missing: impl Fn(&ReplicaProgress<T>) -> bool) -> MissingReplicas {
        let blamed = self.iter().filter(|replica| is_missing(replica));
        let missing = blamed.map(|replica| (replica.node, replica.failure_reason())).collect();
        let needed = self.tally.lacking().unwrap_or(self.plan.current.need);
        MissingReplicas { needed, acks: self.acks, missing }
    }
}

/// The newest topology seen in a refusal. The driver gets each one once.
#[derive(Debug, Default)]
pub struct PendingReplan {
    newest: Epoch,
    /// The topology that has not been handed to the driver yet.
    pub topology: Option<Arc<Topology>>,
}

impl PendingReplan {
    /// Records a topology that is newer than the refused plan.
    pub fn learn(&mut self, topology: Arc<Topology>) {
        if topology.epoch() > self.newest {
            self.newest = topology.epoch();
            self.topology = Some(topology);
        }
    }

    /// Records that the operation now has a plan of `epoch`.
    pub fn adopt(&mut self, epoch: Epoch) {
        self.topology.take_if(|topology| topology.epoch() <= epoch);
    }
}
