//! Tracks one request at each replica of a plan, for reads, writes and updates alike.
//!
//! The operation marks the replicas that it wants to ask as `Due`. [`ProgressTracker::next_send`]
//! returns them one by one, and the [driver](super) sends the messages. The operation then records
//! each reply in the replica's state and in the tally.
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
    /// The driver held the request back, because the replica may be busy. It is `Due` again after
    /// [`ProgressTracker::release`].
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
    /// The replica has refused the put, because its version is not above the
    /// [floor](crate::protocol#terms). It may accept a higher version.
    Floored,
    /// The replica knows an update's higher ballot, so its reply does not count as a vote.
    Outvoted,
}

/// One replica of a plan.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReplicaProgress<T = ()> {
    pub node: NodeId,
    pub state: ProgressState,
    /// Set once the request has been sent. Unsolicited replies are ignored.
    pub was_asked: bool,
    /// How often the request was sent, not counting a send that the replica provably did not apply.
    /// While this is above 0, a put may have taken effect there.
    pub open_sends: u8,
    /// Set when the replica says that it is in an older epoch, until the next retry.
    pub was_behind: bool,
    /// A read keeps the replica's reply here. Writes and updates use `()`.
    pub vote: T,
}

impl<T> ReplicaProgress<T> {
    /// Returns `true` if a message to or from the replica is outstanding.
    pub fn is_pending(&self) -> bool {
        matches!(self.state, Due | Withheld | Sent | TopologyDue | TopologySent)
    }

    /// Queues the topology for a replica that is in an older epoch. This happens only once per
    /// retry. Otherwise a replica that never catches up would be sent the topology and the request
    /// in an endless loop.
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
            Idle | Due | Withheld if self.open_sends == 0 => FailureReason::NotAsked,
            _ => FailureReason::NoAnswer,
        }
    }
}

/// The progress of a request at all replicas of a plan, and the votes that follow from it.
#[derive(Debug)]
pub struct ProgressTracker<T: Default = ()> {
    /// The epoch and the replica sets. A read copies them here from its own plan.
    pub plan: WritePlan,
    pub tally: Tally,
    /// The replicas that have answered, in the order of their replies.
    pub acks: NodeList,
    /// The replicas that are believed dead. They are asked last.
    pub absent: NodeList,
    /// The replicas of the current set, then those that only the next set has.
    replicas: ArrayVec<[ReplicaProgress<T>; MAX_PLAN_NODES]>,
}

impl<T: Copy + Default> ProgressTracker<T> {
    /// Creates a tracker in which every replica is idle.
    #[inline]
    pub fn new(plan: WritePlan, absent: NodeList, empty_vote: T) -> ProgressTracker<T> {
        let nodes = all_replicas(&plan.current, plan.next.as_ref());
        let idle = |node| ReplicaProgress {
            node,
            state: Idle,
            was_asked: false,
            open_sends: 0,
            was_behind: false,
            vote: empty_vote,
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

    /// Records that the driver did not send the last request to `node`. Returns `true` if the
    /// replica is now `Withheld`. If the request was a resend, an earlier send may have arrived, so
    /// the replica stays `Sent`, as if the resend were lost.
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

    /// Handles a replica's reply to the topology. If its `epoch` has caught up with the plan, the
    /// replica is asked again.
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
    /// Old replies count only if `may_keep_answers` is set and `plan` has the very next epoch. Over
    /// more epochs, the key's range may have moved away from a replica and back again. The replica
    /// would then have discarded the write that it acknowledged.
    pub fn replan(
        &mut self,
        plan: WritePlan,
        may_keep_answers: bool,
        empty_vote: T,
    ) -> (ProgressTracker<T>, bool) {
        let is_adjacent = self.plan.epoch.0.checked_add(1) == Some(plan.epoch.0);
        let mut new = ProgressTracker::new(plan, self.absent, empty_vote);
        new.acks = self.acks;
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

/// A replica in a newer epoch refuses the request, and sends its topology. This holds that topology
/// until the operation passes it to the driver in [`Step::Replan`].
#[derive(Debug, Default)]
pub struct PendingReplan {
    /// The newest epoch seen, so that several refusals with one topology cause only one replan.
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
