//! The coordinator's side of a put or a delete: decides when to answer the client, and with what
//! outcome.
//!
//! The coordinator sends a versioned entry (for a delete, a tombstone) to all live replicas of the
//! key. Each replica appends the entry to its WAL before it acknowledges; the sync policy decides
//! whether it also waits for fsync. The put succeeds once a quorum has acknowledged, by default 2
//! of 3. The put's *plan* names the replicas and the quorum. While the key is moving to new owners,
//! the plan needs a quorum of the old owners and a quorum of the new owners. [`QuorumWrite`] does
//! the counting.
//!
//! ```text
//! AwaitingVersion
//!   ^       |
//!   | too   | set_version
//!   | low   v
//!   +----- Open --quorum: Stored--> Answered --all replied, or deadline--> Closed
//!           |                                                                ^
//!           +--no quorum: Failed or Indeterminate; or outvoted---------------+
//! ```
//!
//! [`Put`] does no I/O. Its *driver*, a node or the embedded store, executes each [`Step`] that
//! `poll` returns, and feeds back replies and time. A put is `Failed` only if it is *untouched*: no
//! replica has applied it or ever will. Any other put without a quorum is `Indeterminate`, and may
//! still take effect. Unless the put fails, the driver is asked to keep a *hint* for each replica
//! that was not reached: a copy of the entry to deliver later.
//!
//! # Rare cases
//! - **The ring has changed.** A replica refuses with its newer topology, and the put continues
//!   under a new plan.
//! - **A floor refuses the put.** A [floor](crate::protocol#terms) is the version up to which a
//!   range's tombstones may have been purged. If the put is untouched, it restarts with a version
//!   above the floor.
//! - **The put is hidden.** A node with a fast clock wrote the key earlier, and left a *version
//!   from the future*. The highest version wins, so reads would return that write instead of the
//!   put. The put waits for a quorum of replies and restarts above the highest version in them, so
//!   it is ordered without any clock (Lynch and Shvartsman, "Robust emulation of shared memory
//!   using dynamic quorum-acknowledged broadcasts", 1997).
//! - **The put is outvoted.** A concurrent compare-and-set has prepared a higher Paxos ballot, and
//!   may not have seen the put. The driver reruns the put through Paxos (`update.rs`).

use super::progress::PendingReplan;
use super::write::{HintScope, QuorumWrite};
use super::{Goal, NodeList, Operation, Outcome, RETRY_EVERY, Step};
use crate::protocol::hlc::is_from_future;
use crate::protocol::message::{Origin, Refusal, Reply, Request};
use crate::protocol::quorum::VoteResult;
use crate::ring::topology::WritePlan;
use crate::types::{Entry, Key, NodeId, Time, Version};

/// The state of [`Operation::Put`].
#[derive(Debug)]
pub struct Put {
    pub(super) write: QuorumWrite,
    pub(super) replan: PendingReplan,
    state: PutState,
    /// Set at the deadline. Nothing is sent afterwards.
    timed_out: bool,
    /// The number of restarts with a higher version.
    restarts: u8,
    /// Versions later than this count as being from the future.
    horizon: Time,
    /// Set by a reply with a version from the future, until [`Operation::set_version`].
    is_hidden: bool,
    /// Set once the put has asked for a new version because it was hidden.
    has_restarted_as_hidden: bool,
    /// Set once the first retry interval has passed.
    has_waited: bool,
    retry_at: Time,
    deadline: Time,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum PutState {
    /// The client has no answer yet.
    Open,
    /// The driver has been asked for a new version.
    AwaitingVersion,
    /// The client knows that the put is stored. Replies may still arrive.
    Answered,
    /// Nothing more is sent, and no more hints are kept.
    Closed,
}

/// The maximum number of restarts with a higher version. One is usually enough, because the new
/// version is above all floors seen. The limit guards against a replica that refuses every version.
pub const MAX_NEW_VERSIONS: u8 = 4;

impl Operation {
    /// Starts a put, or a delete if `entry` is a tombstone. `plan` names the replicas and the
    /// quorum. Replicas that are `absent` (believed dead) are asked only on a retry.
    #[inline]
    pub fn put(
        plan: WritePlan,
        key: Key,
        entry: Entry,
        absent: NodeList,
        now: Time,
        deadline: Time,
    ) -> Operation {
        let mut write = QuorumWrite::new(plan, key, entry, Origin::Client, absent);
        write.send_to_alive();
        Operation::Put(Put {
            write,
            replan: PendingReplan::default(),
            state: PutState::Open,
            timed_out: false,
            restarts: 0,
            horizon: Time::NEVER,
            is_hidden: false,
            has_restarted_as_hidden: false,
            has_waited: false,
            retry_at: now + RETRY_EVERY,
            deadline,
        })
    }
}

impl Put {
    /// Returns the next step. Usually a put sends to each replica, waits for a quorum, answers the
    /// client, and then drains the remaining replies.
    ///
    /// The order of the checks matters. Giving up precedes sending, because a put that was never
    /// sent can fail cleanly. Sending precedes answering, because the driver may be slow to poll
    /// again once the client has its answer.
    #[inline]
    pub(super) fn poll(&mut self) -> Step<'_> {
        if self.state == PutState::Closed {
            return Step::Drained;
        }

        // A quorum is not enough for a hidden put: reads would return the version from the future
        // instead (KV-10).
        let verdict = self.write.progress.tally.verdict();
        let has_won = verdict == VoteResult::Won && !self.is_hidden;
        if !has_won && let Some(step) = self.poll_rare_cases(verdict) {
            return step;
        }

        // Once the quorum is lost, contact no new replica: it might apply the put, which could then
        // not fail cleanly. A hidden put is the exception, because it needs a quorum of replies to
        // choose its next version.
        let may_ask_new_replicas = verdict != VoteResult::Lost || self.is_hidden;
        if !self.timed_out
            && let Some(replica) = self.write.progress.next_send(may_ask_new_replicas)
        {
            return replica.step(&self.write.request);
        }

        match self.state {
            PutState::Open if has_won => self.answer(),
            PutState::Answered => self.drain(),
            _ => Step::Wait,
        }
    }

    /// Asks for hints for the replicas that are believed dead, then reports success.
    #[inline]
    fn answer(&mut self) -> Step<'static> {
        if let Some(target) = self.write.next_hint(HintScope::Unasked) {
            return Step::Hint { target };
        }

        self.state = PutState::Answered;
        let QuorumWrite { version, newer, .. } = self.write;
        Step::Answer(Outcome::Stored { version, acks: self.write.progress.acks, newer })
    }

    /// After the answer: waits for the remaining replicas, then asks for hints for those that lack
    /// the entry.
    #[inline]
    fn drain(&mut self) -> Step<'static> {
        if let Some(step) = self.replan_if_outdated() {
            return step;
        }
        let is_over = self.timed_out || self.write.progress.is_quiet();
        if !is_over {
            return Step::Wait;
        }
        if let Some(target) = self.write.next_hint(HintScope::AllUnreached) {
            return Step::Hint { target };
        }

        self.state = PutState::Closed;
        Step::Drained
    }

    #[inline]
    pub(super) fn on_reply(&mut self, from: NodeId, mut answer: Result<Reply, Refusal>) {
        if let Some(floor) = self.future_version_in(&answer) {
            // The reply shows that the put is hidden. Treat it like a refusal by a floor: the
            // replica has not applied the put, but accepts a higher version.
            answer = Err(Refusal::BelowFloor { floor });
            self.is_hidden = true;
            self.write.floor = self.write.floor.max(Some(floor));
        }
        self.write.on_reply(from, answer, &mut self.replan);
    }

    pub(super) fn wake_at(&self) -> Time {
        if self.state == PutState::Open { self.retry_at.min(self.deadline) } else { self.deadline }
    }

    pub(super) fn on_time(&mut self, now: Time) {
        self.timed_out |= now >= self.deadline;
        match self.state {
            // Only an open put can give up, and the client must get its answer at the deadline.
            PutState::AwaitingVersion if self.timed_out => self.state = PutState::Open,
            PutState::Open if !self.timed_out && now >= self.retry_at => {
                // Resending is safe because replicas keep the newest version, so a duplicate
                // changes nothing.
                if self.is_hidden && self.may_restart() {
                    // The replies so far must keep counting. On a slow network, those of a whole
                    // quorum may never fall between two retries.
                    self.write.retry_silent();
                } else {
                    self.write.retry();
                }
                self.has_waited = true;
                self.retry_at = now + RETRY_EVERY;
            }
            _ => {}
        }
    }
}

/// Rare cases and failure.
impl Put {
    /// Handles the rare cases and the failure of a put that has not succeeded. Returns `None` if
    /// the put should keep sending and waiting.
    ///
    /// Replanning precedes giving up, because the put may still succeed under the new topology.
    #[inline]
    fn poll_rare_cases(&mut self, verdict: VoteResult) -> Option<Step<'static>> {
        if let Some(step) = self.replan_if_outdated() {
            return Some(step);
        }
        // The remaining cases apply only to an open put.
        if self.state != PutState::Open {
            return None;
        }
        if let Some(step) = self.close_if_outvoted(verdict) {
            return Some(step);
        }
        if let Some(step) = self.restart_if_hidden() {
            return Some(step);
        }

        let has_missed_quorum = verdict == VoteResult::Lost || self.timed_out;
        if !has_missed_quorum || self.awaits_better_outcome() {
            return None;
        }
        if let Some(step) = self.restart_above_floor() {
            return Some(step);
        }
        Some(self.give_up())
    }

    /// Asks for a new plan if a replica has refused with a newer topology, and time remains.
    #[inline]
    fn replan_if_outdated(&mut self) -> Option<Step<'static>> {
        if self.timed_out {
            return None;
        }
        let topology = self.replan.topology.take()?;
        Some(Step::Replan(topology))
    }

    /// Hands the put over to Paxos if a higher ballot keeps it from its quorum.
    #[inline]
    fn close_if_outvoted(&mut self, verdict: VoteResult) -> Option<Step<'static>> {
        // A replica that replies with a higher ballot does not count. While the other replicas can
        // still form a quorum, they get one retry interval to do so.
        if verdict != VoteResult::Lost && !self.has_waited {
            return None;
        }
        if self.timed_out || !self.write.is_outvoted() {
            return None;
        }

        let Request::Put { entry, .. } = &self.write.request else { return None };
        self.state = PutState::Closed;
        Some(Step::Outvoted(Goal::Put(entry.clone())))
    }

    /// Returns `true` if a put that has missed its quorum should still wait for replies.
    fn awaits_better_outcome(&self) -> bool {
        // A hidden put restarts once a quorum has replied. On a busy key, a version chosen from
        // fewer replies would keep being overtaken.
        if self.is_hidden && self.may_restart() && self.write.can_win_above_floor() {
            return true;
        }
        if self.timed_out || self.write.is_untouched() {
            return false;
        }

        // Giving up now would make the put indeterminate. But all pending replicas may yet refuse
        // it, which leaves it untouched. Or a replica whose floor has refused the put may get the
        // entry from a repair, and then acknowledge a resend.
        self.write.may_prove_untouched() || self.write.can_win_above_floor()
    }

    /// Ends a put without a quorum: asks for hints, then reports it as failed or indeterminate.
    fn give_up(&mut self) -> Step<'static> {
        let is_untouched = self.write.is_untouched();

        // Keep hints only for an indeterminate put. An untouched put is about to be reported as
        // failed, so no hint may deliver it later.
        if !is_untouched && let Some(target) = self.write.next_hint(HintScope::AllUnreached) {
            return Step::Hint { target };
        }

        // Nothing may be sent after this answer: a failed put must never become visible (KV-6).
        self.state = PutState::Closed;
        let missing = self.write.missing(self.timed_out);
        let outcome =
            if is_untouched { Outcome::Failed(missing) } else { Outcome::Indeterminate(missing) };
        Step::Answer(outcome)
    }
}

/// Restarting with a higher version:
///
/// 1. A reply shows that the version is too low: a floor refuses it, or a version from the future
///    hides it. `on_reply` records either in `write.floor`.
/// 2. `poll` returns [`Step::NewVersion`], and the put is `AwaitingVersion`.
/// 3. The driver calls [`Operation::set_version`], which discards the replies and reopens the put.
impl Put {
    /// Asks for a version above the floor that has refused the put.
    fn restart_above_floor(&mut self) -> Option<Step<'static>> {
        // A put that a replica may have applied could take effect twice, once under each version.
        if !self.write.is_untouched() {
            return None;
        }
        if !self.may_restart() || !self.write.can_win_above_floor() {
            return None;
        }

        let above = self.write.floor?;
        self.state = PutState::AwaitingVersion;
        Some(Step::NewVersion { above })
    }

    /// Asks for a version above the version from the future that hides the put.
    #[inline]
    fn restart_if_hidden(&mut self) -> Option<Step<'static>> {
        if !self.is_hidden || !self.may_restart() {
            return None;
        }
        let floor = self.write.floor?;
        // Wait for a quorum, because fewer replicas might all lack the highest version.
        if !self.write.has_quorum_of_replies() {
            return None;
        }

        self.state = PutState::AwaitingVersion;
        self.has_restarted_as_hidden = true;
        let above = match self.write.newer {
            Some(newer) => newer.max(floor),
            None => floor,
        };
        Some(Step::NewVersion { above })
    }

    /// Returns `true` if an open put may ask for another version.
    fn may_restart(&self) -> bool {
        !self.timed_out && self.restarts < MAX_NEW_VERSIONS
    }

    /// Returns the version or the floor in a reply, if it is from the future and hides a put that
    /// is still open.
    #[inline]
    fn future_version_in(&self, answer: &Result<Reply, Refusal>) -> Option<Version> {
        let put_version = self.write.version;
        let version = match *answer {
            Ok(Reply::Stored { newer: Some(newer), .. }) => {
                // Two concurrent puts may both be hidden, and both restart with versions from the
                // future. Either may then win, so the loser need not restart again. It is hidden
                // only by a version that is far ahead of its own.
                let is_concurrent_put =
                    self.has_restarted_as_hidden && !is_from_future(newer, put_version.time);
                if is_concurrent_put {
                    return None;
                }
                newer
            }
            Err(Refusal::BelowFloor { floor }) => floor,
            _ => return None,
        };

        let hides_put = version >= put_version && version.time > self.horizon;
        if self.state == PutState::Open && hides_put { Some(version) } else { None }
    }
}

/// The driver's calls for the rare cases.
impl Operation {
    /// Makes a put treat versions after `horizon` as coming from a fast clock. Not needed with a
    /// single clock.
    pub(crate) fn set_horizon(&mut self, horizon: Time) {
        self.as_put().horizon = horizon;
    }

    /// Returns `true` for a put that a version from the future hides.
    pub(crate) fn is_hidden_put(&self) -> bool {
        matches!(self, Operation::Put(put) if put.is_hidden)
    }

    /// Sends the put again with a new version. Does nothing unless [`Step::NewVersion`] has asked
    /// for it.
    ///
    /// If the network can duplicate requests, the driver must now drop replies to earlier sends,
    /// which would otherwise count for the new version.
    pub(crate) fn set_version(&mut self, version: Version) {
        let put = self.as_put();
        if put.state == PutState::AwaitingVersion {
            put.write.restart(put.write.progress.plan, version);
            put.state = PutState::Open;
            put.restarts += 1;
            put.is_hidden = false;
        }
    }

    /// Continues the put under a newer plan, with the same version. An older plan is ignored.
    ///
    /// Returns `false` if earlier acknowledgements no longer count; the driver must then drop
    /// replies to earlier sends. [`QuorumWrite::replan`] decides that. Pass `false` for
    /// `may_keep_answers` if a replica may have been restored, and so lost what it acknowledged.
    pub(crate) fn replan_put(&mut self, plan: WritePlan, may_keep_answers: bool) -> bool {
        let put = self.as_put();
        if plan.epoch <= put.write.progress.plan.epoch {
            return true;
        }
        put.replan.adopt(plan.epoch);
        put.write.replan(plan, may_keep_answers)
    }

    /// Like [`Operation::replan_put`], but restarts with `version`. Call it if the new topology
    /// records a `clear` that deletes all versions up to and including the put's. The driver must
    /// drop replies to earlier sends.
    pub(crate) fn replan_put_above(&mut self, plan: WritePlan, version: Version) {
        let put = self.as_put();
        if put.state == PutState::Open && plan.epoch > put.write.progress.plan.epoch {
            put.replan.adopt(plan.epoch);
            put.write.restart(plan, version);
        } else {
            let may_keep_answers = true;
            self.replan_put(plan, may_keep_answers);
        }
    }

    fn as_put(&mut self) -> &mut Put {
        let Operation::Put(put) = self else {
            unreachable!("the driver treats another operation as a put")
        };
        put
    }
}
