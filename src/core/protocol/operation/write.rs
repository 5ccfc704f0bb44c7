//! Sends one entry to the replicas of a write plan, for a put or a read repair.
//!
//! [`QuorumWrite`] counts acknowledgements, and knows whether any replica may have applied the
//! entry. A put may be reported as failed only if it is *untouched*: no replica has applied it or
//! ever will. `put.rs` and `get.rs` decide when to answer the client.
//!
//! A *plan* names the replicas and the quorum for one epoch of the ring. While the key is moving,
//! the plan has two replica sets, the *old owners* and the *new owners*, and needs a quorum of
//! each. In a later epoch the new owners *take over*, and are the only set.
//!
//! Each replica goes through these states (`progress.rs` adds a detour for a replica in an older
//! epoch):
//!
//! ```text
//! Idle --> Due --send--> Sent --+--stored------------------> Done
//!           ^             |     +--stored, higher ballot---> Outvoted  (does not count)
//!           +----retry----+     +--version below its floor-> Floored   (may take a higher version)
//!                               +--it has a newer epoch----> Outdated  (waits for the next plan)
//!                               +--any other refusal-------> Failed
//! ```
//!
//! A *ballot* is the version that a concurrent Paxos update has prepared on the key (`update.rs`).
//! A [floor](crate::protocol#terms) is the version up to which a range may have purged tombstones.

use super::FailureReason::{ReadOnly, Recovering, Refused, Stopped};
use super::progress::ProgressState::{Done, Due, Failed, Floored, Idle, Outdated, Outvoted, Sent};
use super::progress::{PendingReplan, ProgressTracker, ReplicaProgress};
use super::{MissingReplicas, NodeList};
use crate::protocol::message::{Origin, Refusal, Reply, Request};
use crate::protocol::quorum::VoteResult;
use crate::ring::topology::WritePlan;
use crate::types::{Entry, Key, NodeId, Version};

/// One entry on its way to a write quorum.
#[derive(Debug)]
pub struct QuorumWrite {
    /// Always a [`Request::Put`].
    pub request: Request,
    pub version: Version,
    pub progress: ProgressTracker,
    /// The newest version above `version` that a replica has reported.
    pub newer: Option<Version>,
    /// The highest [floor](crate::protocol#terms) that has refused this version.
    pub floor: Option<Version>,
    /// See [`Operation::heed_ballots`](super::Operation::heed_ballots).
    pub heeds_ballots: bool,
    /// Set if the last [`QuorumWrite::replan`] kept the acknowledgements from an earlier epoch.
    has_kept_answers: bool,
    /// The replicas that [`QuorumWrite::next_hint`] has returned.
    hinted: NodeList,
    /// Set if a replica may have applied the write although `progress` does not show it: the
    /// replica has left the plan, was sent the version from before [`QuorumWrite::restart`], or
    /// replied with a higher ballot.
    has_untracked_copy: bool,
}

/// The replicas that [`QuorumWrite::next_hint`] considers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum HintScope {
    /// Only the idle replicas, because those that were asked may still acknowledge.
    Unasked,
    /// Also those that were asked, because the put waits for no more replies.
    AllUnreached,
}

/// Sending, and counting the replies.
impl QuorumWrite {
    /// Creates a write that sends nothing yet. The `absent` replicas are believed dead.
    #[inline]
    pub fn new(
        plan: WritePlan,
        key: Key,
        entry: Entry,
        origin: Origin,
        absent: NodeList,
    ) -> QuorumWrite {
        let version = entry.version;
        let progress = ProgressTracker::new(plan, absent, ());
        let request = Request::Put { epoch: plan.epoch, key, entry, origin };
        QuorumWrite {
            request,
            version,
            progress,
            newer: None,
            floor: None,
            heeds_ballots: false,
            has_kept_answers: false,
            hinted: NodeList::NONE,
            has_untracked_copy: false,
        }
    }

    pub fn key(&self) -> &Key {
        let Request::Put { key, .. } = &self.request else {
            unreachable!("a write sends only puts")
        };
        key
    }

    /// Schedules the entry for the idle replicas that match `filter`.
    pub fn send_to(&mut self, filter: impl Fn(NodeId) -> bool) {
        self.progress.set_state(Due, |replica| replica.state == Idle && filter(replica.node));
    }

    /// Schedules the entry for the idle replicas that are not believed dead.
    pub fn send_to_alive(&mut self) {
        let absent = self.progress.absent;
        self.send_to(|node| !absent.contains(node));
    }

    /// Resends to the silent replicas, and now also sends to those believed dead.
    pub fn retry_silent(&mut self) {
        self.progress.retry();
        self.send_to(|_| true);
    }

    /// Like [`QuorumWrite::retry_silent`], but also asks the replicas whose floor has refused.
    pub fn retry(&mut self) {
        self.retry_silent();

        // If one replica has the entry, a repair may have copied it to a replica whose floor
        // refused it earlier. That replica may now acknowledge.
        if !self.is_untouched() {
            self.progress.set_state(Due, |replica| replica.state == Floored);
            self.progress.recount(is_done);
        }
    }

    /// Handles the reply from a replica. A newer topology in it goes to `replan`.
    #[inline]
    pub fn on_reply(
        &mut self,
        from: NodeId,
        answer: Result<Reply, Refusal>,
        replan: &mut PendingReplan,
    ) {
        match answer {
            Ok(Reply::Stored { ballot, .. }) if self.is_outvoted_by(ballot) => {
                self.on_outvoted(from)
            }
            // `newer` hides the version that the replica was sent. If it is below the current
            // version, the reply is to a request from before a restart, and does not count.
            Ok(Reply::Stored { newer: Some(newer), .. }) if newer < self.version => {}
            Ok(Reply::Stored { newer, .. }) => self.on_stored(from, newer),
            Ok(Reply::Fenced { epoch, .. }) => self.progress.on_fenced(from, epoch),
            Ok(_) => {}
            Err(refusal) => self.on_refusal(from, refusal, replan),
        }
    }

    #[inline]
    fn on_stored(&mut self, from: NodeId, newer: Option<Version>) {
        let Some(replica) = self.progress.get_if_asked(from) else { return };
        if newer.is_some_and(|newer| newer > self.version) {
            self.newer = self.newer.max(newer);
        }
        if replica.state != Done {
            self.count_as_stored(from);
            self.progress.acks.push(from);
        }
    }

    /// Counts `node` towards the quorum, because it is known to have this version or a newer one.
    #[inline]
    pub fn count_as_stored(&mut self, node: NodeId) {
        self.progress.set_state(Done, |replica| replica.node == node);
        self.progress.tally.ack(node);
    }

    /// Returns `true` if a reply with this ballot does not count as a vote. Writes below a majority
    /// ignore ballots.
    #[inline]
    pub fn is_outvoted_by(&self, ballot: Version) -> bool {
        ballot > self.version && self.heeds_ballots && self.progress.plan.is_majority()
    }

    fn on_outvoted(&mut self, from: NodeId) {
        let Some(replica) = self.progress.get_if_asked(from) else { return };
        // The replica acknowledged an earlier request, before the competing update prepared its
        // ballot there. That update has seen the entry, so the acknowledgement still counts.
        if replica.state == Done {
            return;
        }
        replica.state = Outvoted;
        self.progress.tally.fail(from);
        // The replica has stored the entry anyway, so the write can no longer fail cleanly.
        self.has_untracked_copy = true;
    }

    fn on_refusal(&mut self, from: NodeId, refusal: Refusal, replan: &mut PendingReplan) {
        let plan_epoch = self.progress.plan.epoch;
        let Some(replica) = self.progress.get_if_asked(from) else { return };
        if replica.state == Done {
            return;
        }

        replica.state = match refusal {
            Refusal::Behind { epoch } if epoch < plan_epoch => {
                replica.on_behind();
                return;
            }
            Refusal::Stale { topology } if topology.epoch() > plan_epoch => {
                replan.learn(topology);
                Outdated
            }
            Refusal::BelowFloor { floor } if floor >= self.version => {
                self.floor = self.floor.max(Some(floor));
                Floored
            }
            // Late replies to an earlier plan or version.
            Refusal::Stale { .. } | Refusal::BelowFloor { .. } | Refusal::Behind { .. } => return,
            Refusal::NotReplica | Refusal::Restarted => Failed(Refused),
            Refusal::Recovering => Failed(Recovering),
            Refusal::ReadOnly => Failed(ReadOnly),
            Refusal::Stopped => Failed(Stopped),
        };

        // These refusals prove that the replica did not apply the request. That clears the replica
        // only if the request was sent once: after a resend, it may have applied another copy.
        let is_proof = matches!(replica.state, Outdated | Floored | Failed(Refused));
        if is_proof && replica.open_sends == 1 {
            replica.open_sends = 0;
        }

        // An outdated replica is asked again under the next plan, so it may still acknowledge.
        if replica.state != Outdated {
            self.progress.tally.fail(from);
        }
    }
}

/// What the replies prove.
impl QuorumWrite {
    /// Returns `true` if no replica has applied the write or ever will: nothing was sent, or every
    /// copy was refused. Only such a write may be reported as failed (KV-6).
    pub fn is_untouched(&self) -> bool {
        !self.has_untracked_copy && !self.progress.iter().any(may_have_applied)
    }

    /// Returns `true` if outstanding replies can still show that no replica has applied the write.
    pub fn may_prove_untouched(&self) -> bool {
        !self.has_untracked_copy
            && self
                .progress
                .iter()
                .all(|replica| replica.is_pending() || !may_have_applied(replica))
    }

    /// Returns `true` if a quorum has replied, each replica either storing the entry or reporting a
    /// version that the entry must exceed.
    pub fn has_quorum_of_replies(&self) -> bool {
        let responders = self.progress.nodes(|replica| matches!(replica.state, Done | Floored));
        self.progress.tally_of(responders).verdict() == VoteResult::Won
    }

    /// Returns `true` if a floor has refused this version, and a higher version could still reach a
    /// quorum.
    pub fn can_win_above_floor(&self) -> bool {
        // A new version would start without acknowledgements, so only the failed replicas count.
        self.floor.is_some() && self.progress.tally_of(NodeList::NONE).verdict() != VoteResult::Lost
    }

    /// Returns `true` if any replica replied with a higher ballot.
    pub fn is_outvoted(&self) -> bool {
        self.progress.iter().any(|replica| replica.state == Outvoted)
    }

    /// Describes the missing quorum. A replica whose request is still in flight is listed only if
    /// `blames_in_flight` is set.
    pub fn missing(&self, blames_in_flight: bool) -> MissingReplicas {
        self.progress.missing(|replica| match replica.state {
            Done => false,
            Sent => blames_in_flight,
            _ => true,
        })
    }

    /// Returns the next replica that needs a hint: it lacks the entry, and has not refused it
    /// permanently. Returns each replica once.
    pub fn next_hint(&mut self, scope: HintScope) -> Option<NodeId> {
        for replica in self.progress.iter() {
            let needs_hint = match replica.state {
                Done | Floored | Outvoted | Failed(Refused) => false,
                Idle => true,
                _ => scope == HintScope::AllUnreached,
            };
            if needs_hint && !self.hinted.contains(replica.node) {
                self.hinted.push(replica.node);
                return Some(replica.node);
            }
        }
        None
    }
}

/// Rare cases: a new plan or a new version.
impl QuorumWrite {
    /// Continues under the newer `plan`, keeping acknowledgements where [`ProgressTracker::replan`]
    /// allows it and resending to the other replicas. Returns `true` if the acknowledgements were
    /// kept.
    ///
    /// Starting over would be safe too, but could lose a quorum that this keeps: a replica may
    /// acknowledge and then die, and its death may be the reason for the new epoch.
    pub fn replan(&mut self, plan: WritePlan, may_keep_answers: bool) -> bool {
        // When new owners take over, their acknowledgements may have skipped one of two checks.
        // Then all replicas are asked again.
        let may_miss_floor = self.new_owner_may_miss_floor(&plan);
        let may_miss_ballot = self.new_owner_may_miss_ballot(&plan);
        if may_miss_floor && let Request::Put { origin, .. } = &mut self.request {
            // This makes each replica check its floor, even if it already has the entry.
            *origin = Origin::Unconfirmed;
        }

        let may_keep_answers = may_keep_answers && !may_miss_floor && !may_miss_ballot;
        self.has_kept_answers = self.switch_plan(plan, may_keep_answers);
        self.resend();
        self.has_kept_answers
    }

    /// Carries each replica's progress over to `plan`. Returns `true` if the acknowledgements still
    /// count.
    fn switch_plan(&mut self, plan: WritePlan, may_keep_answers: bool) -> bool {
        let (old, keeps_answers) = self.progress.replan(plan, may_keep_answers, ());
        for old_replica in old.iter() {
            let Some(replica) = self.progress.get_mut(old_replica.node) else {
                // The node has left the plan. If it may have the entry, the put must never be
                // reported as failed.
                self.has_untracked_copy |= may_have_applied(old_replica);
                continue;
            };
            // An acknowledgement may stop counting, but the replica has still applied the entry.
            replica.open_sends = if is_done(old_replica) {
                old_replica.open_sends.max(1)
            } else {
                old_replica.open_sends
            };
            replica.was_asked = keeps_answers && old_replica.was_asked;
            replica.state = if keeps_answers && is_done(old_replica) { Done } else { Idle };
        }

        self.progress.recount(is_done);
        keeps_answers
    }

    /// Returns `true` if a new owner that takes over in `plan` may have accepted a client's write
    /// that is below the range's floor.
    ///
    /// A new owner accepts any version until it learns the floor, which arrives with the first page
    /// of copied data. If the entry is below that floor, the page or a later repair drops the
    /// entry. An old owner knows the floor, so its acknowledgement rules that out.
    fn new_owner_may_miss_floor(&self, plan: &WritePlan) -> bool {
        let is_from_client = matches!(
            self.request,
            Request::Put { origin: Origin::Client | Origin::Unconfirmed, .. }
        );
        let is_old_owner =
            |replica: &ReplicaProgress| self.progress.plan.current.replicas.contains(replica.node);
        let has_old_owner_acked =
            self.progress.iter().any(|replica| is_old_owner(replica) && is_done(replica));
        is_from_client && !has_old_owner_acked && self.new_owners(plan).any(may_have_applied)
    }

    /// Returns `true` if a new owner that takes over in `plan` may have acknowledged the write
    /// without knowing of a higher ballot.
    ///
    /// A new owner learns the key's ballot only when the range is copied to it, so an
    /// acknowledgement that was kept from an earlier epoch may have missed that ballot. This was
    /// harmless while the old owners had to vote too.
    fn new_owner_may_miss_ballot(&self, plan: &WritePlan) -> bool {
        self.heeds_ballots && self.has_kept_answers && self.new_owners(plan).any(may_have_applied)
    }

    /// Returns the replicas that take over in `plan`.
    fn new_owners(&self, plan: &WritePlan) -> impl Iterator<Item = &ReplicaProgress> {
        let new = plan.current.replicas.without(&self.progress.plan.current.replicas);
        self.progress.iter().filter(move |replica| new.contains(replica.node))
    }

    /// Restarts under `plan` with a higher `version`, and discards all replies. If a replica may
    /// have applied the old version, readers may have seen it, so the write is never untouched
    /// again.
    pub fn restart(&mut self, plan: WritePlan, version: Version) {
        self.has_untracked_copy |= !self.is_untouched();
        self.progress = ProgressTracker::new(plan, self.progress.absent, ());
        self.version = version;
        self.floor = None;
        self.newer.take_if(|newer| *newer <= version);
        self.resend();
    }

    /// Updates the request to the current plan and version, and schedules it.
    fn resend(&mut self) {
        if let Request::Put { epoch, entry, .. } = &mut self.request {
            *epoch = self.progress.plan.epoch;
            entry.version = self.version;
        }
        self.send_to_alive();
    }
}

pub fn is_done(replica: &ReplicaProgress) -> bool {
    replica.state == Done
}

/// Returns `true` if the replica has acknowledged, or was sent a request that no refusal has ruled
/// out.
fn may_have_applied(replica: &ReplicaProgress) -> bool {
    replica.open_sends > 0 || is_done(replica)
}
