//! A get with read repair: reads a quorum, picks the newest entry, and writes it back to stale
//! replicas.
//!
//! ```text
//!                  quorum and value,                              all replied,
//!                  no write-back to wait for                      or deadline
//! Open (reading) -------------------------------------> Answered --------------> Closed
//!   |         ^                                            ^
//!   | stale   | the winner is discarded                    |
//!   v         |                                            |
//! Open (writing back) --a write quorum has the winner------+
//!
//! Open --a higher ballot--> Outvoted --> Closed        Open --quorum lost, or deadline--> Closed
//! ```
//!
//! These are the two phases of an ABD read (Attiya, Bar-Noy, Dolev, "Sharing Memory Robustly in
//! Message-Passing Systems", 1995):
//!
//! 1. **Read.** Every read quorum overlaps every write quorum. So the newest version among the
//!    replies, the *winner*, is at least as new as every write acknowledged before the get began
//!    (KV-3).
//! 2. **Write back.** The get answers only when a write quorum has the winner or a newer version,
//!    so every later read finds it too (KV-5).
//!
//! A newer version that turns up during the write-back does not replace the winner. That version
//! was not acknowledged when the get began, so it can be ordered after the get. But if a replica
//! refuses the winner as below its [floor](crate::protocol#terms), the winner has been deleted, so
//! the get discards it and chooses again.
//!
//! An update (a read-modify-write, see `update.rs`) first stores a Paxos *ballot* on the replicas,
//! and they report it in their replies. If the ballot is above the winner, the update may be about
//! to write without having seen the winner. The get is then *outvoted*: its *driver*, the code that
//! polls it, reads again later or continues it as an update.
//!
//! Reads below a majority give neither guarantee, so they repair in the background, and only the
//! replicas that they read. A read at `one` therefore costs one request and repairs nothing; hints
//! and anti-entropy make replicas converge.
//!
//! # Hedging must not add load
//! If a replica is slow, the get *hedges*: it asks an additional replica. A hedge often causes a
//! write-back, for two reasons. It reads later, so it may find a put that is still queued at the
//! other replicas. And during a ring change, it may read a replica that is not in the new ring.
//!
//! These write-backs would slow down replicas that are already busy, and so cause still more
//! hedges. Three rules prevent that:
//!
//! - Until the slow replica replies, the write-back is [speculative](Operation::is_speculative):
//!   the driver may *withhold* its requests to stay within the retry budget (`resends.rs`).
//! - If the slow reply completes a quorum that agrees on an older version, the get returns that
//!   version, as it would have done without the hedge.
//! - If the slow reply comes after the client has its answer, it causes no repair.

use std::collections::BTreeSet;

use super::progress::PendingReplan;
use super::progress::ProgressState::{Idle, Withheld};
use super::read::QuorumRead;
use super::write::{QuorumWrite, is_done};
use super::{Goal, MissingReplicas, NodeList, Operation, Outcome, RETRY_EVERY, Step, WIDEN_AFTER};
use crate::protocol::message::{Origin, Refusal, Reply};
use crate::protocol::quorum::VoteResult;
use crate::ring::topology::{ReadPlan, WritePlan};
use crate::types::{CacheMode, Duration, Entry, Key, NodeId, Time, Version};

/// The state of [`Operation::Get`].
#[derive(Debug)]
pub struct Get {
    state: GetState,
    phase: Phase,
    /// The replies to the read. They keep arriving during the write-back.
    pub(super) read: QuorumRead,
    /// The replicas and the quorum for a write-back.
    write_plan: WritePlan,
    /// Set if the level is a majority, so the answer waits until a write quorum has the winner.
    is_blocking: bool,
    /// See [`Operation::heed_ballots`].
    pub(super) heeds_ballots: bool,
    /// The highest ballot in the replies.
    ballot: Version,
    /// A newer topology that a replica has sent, until the driver gets it.
    replan: PendingReplan,
    /// Set at the deadline. Nothing is sent afterwards.
    timed_out: bool,
    retry: RetryTimer,
    /// When to retry the requests that the driver has [withheld](Operation::withhold).
    withheld_until: Time,
    deadline: Time,
}

/// How far the get is, as its driver sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum GetState {
    /// The client is waiting.
    Open,
    /// The client has its answer. Replies may still arrive.
    Answered,
    /// An update's ballot is above the winner. The next poll reports that to the driver.
    Outvoted,
    Closed,
}

/// What the get asks of the replicas. It stays in its phase after it has answered.
#[derive(Debug)]
enum Phase {
    Reading,
    /// Boxed, because replicas usually agree, and most gets never come here.
    WritingBack(Box<WriteBack>),
}

#[derive(Debug)]
struct WriteBack {
    winner: Entry,
    write: QuorumWrite,
    /// The replicas that were read and have stored the winner since. Unlike the votes in `write`,
    /// this survives a ring change.
    stored_by: NodeList,
    /// The plan for reading again, if the ring has changed during the write-back.
    newer_plan: Option<ReadPlan>,
}

/// What the replies so far mean for an open get.
enum Verdict {
    /// The client can be answered with this winner, or with `None` if the key has no entry.
    Found(Option<Entry>),
    /// The read or the write-back needs more replies.
    Pending,
    /// The ballot of an update is above the winner.
    Outvoted,
    /// The read or the write-back cannot reach its quorum.
    Lost,
}

impl Operation {
    /// Starts a get that reads by `plan` and writes back by `write_plan`. Replicas that are
    /// `absent` (believed dead) are asked last.
    #[inline]
    pub fn get(
        plan: ReadPlan,
        write_plan: WritePlan,
        key: Key,
        cache: CacheMode,
        absent: NodeList,
        now: Time,
        deadline: Time,
    ) -> Operation {
        Operation::Get(Get {
            state: GetState::Open,
            phase: Phase::Reading,
            read: QuorumRead::new(staying_first(plan, &write_plan), key, cache, absent),
            write_plan,
            is_blocking: plan.blocking_repair,
            heeds_ballots: false,
            ballot: Version::ZERO,
            replan: PendingReplan::default(),
            timed_out: false,
            retry: RetryTimer::new(now, WIDEN_AFTER),
            withheld_until: Time::NEVER,
            deadline,
        })
    }
}

impl Get {
    /// Returns the next step: see the state diagram at the top.
    #[inline]
    pub(super) fn poll(&mut self) -> Step<'_> {
        match self.state {
            GetState::Open => self.poll_open(),
            // An answered get stays only for its repairs and for late replies.
            GetState::Answered if self.timed_out || self.is_quiet() => {
                self.state = GetState::Closed;
                Step::Drained
            }
            GetState::Answered => self.next_send(),
            GetState::Outvoted => self.report_outvoted(),
            GetState::Closed => Step::Drained,
        }
    }

    /// Returns the next step while the client is waiting. The first case that applies decides.
    #[inline]
    fn poll_open(&mut self) -> Step<'_> {
        let verdict = self.advance();
        let newer_topology = self.replan.topology.take();
        match (verdict, newer_topology) {
            // A get that has its quorum succeeds, or one that has lost it fails, even at the
            // deadline.
            (Verdict::Found(winner), _) => self.answer(winner),
            (Verdict::Lost, None) => self.give_up(Outcome::Failed),
            _ if self.timed_out => self.give_up(Outcome::Indeterminate),

            (Verdict::Pending, None) => self.next_send(),
            (Verdict::Outvoted, None) => self.report_outvoted(),

            // Under the newer topology, even a get that has lost its quorum may still succeed.
            (Verdict::Pending | Verdict::Lost, Some(topology)) => Step::Replan(topology),
            // The driver gets the topology first, so that its next attempt uses it.
            (Verdict::Outvoted, Some(topology)) => {
                self.state = GetState::Outvoted;
                Step::Replan(topology)
            }
        }
    }

    /// Returns the next request of the present phase.
    #[inline]
    fn next_send(&mut self) -> Step<'_> {
        let write = match &mut self.phase {
            Phase::Reading => return self.read.poll(),
            Phase::WritingBack(write_back) => &mut write_back.write,
        };
        let may_ask_new_replicas = true;
        match write.progress.next_send(may_ask_new_replicas) {
            Some(replica) => replica.step(&write.request),
            None => Step::Wait,
        }
    }

    /// Advances an open get, by queuing the requests that it needs next.
    #[inline]
    fn advance(&mut self) -> Verdict {
        if let Phase::WritingBack(write_back) = &self.phase {
            return match write_back.write.progress.tally.verdict() {
                VoteResult::Won => Verdict::Found(Some(write_back.winner.clone())),
                VoteResult::Pending => Verdict::Pending,
                VoteResult::Lost if write_back.write.is_outvoted() => Verdict::Outvoted,
                VoteResult::Lost => Verdict::Lost,
            };
        }

        match self.read.progress.tally.verdict() {
            VoteResult::Won if self.read.has_newest_value() => return self.pick_winner(),
            VoteResult::Won => self.read.ask_for_newest_value(),
            VoteResult::Pending => self.read.ask_quorum(),
            VoteResult::Lost => return Verdict::Lost,
        }
        Verdict::Pending
    }

    /// Ends the read, and starts a write-back if one is needed.
    #[inline]
    fn pick_winner(&mut self) -> Verdict {
        let winner = self.read.finish();
        let newest = winner.as_ref().map(|winner| winner.version);

        // An update with a ballot above the winner may write without having seen the winner. A
        // ballot at or below a floor is harmless, because it can no longer be accepted.
        let is_above_winner = newest.is_none_or(|newest| self.ballot > newest);
        let has_rival_update = is_above_winner && self.ballot > self.read.floor;
        if has_rival_update && self.heeds_ballots && self.is_blocking {
            return Verdict::Outvoted;
        }

        // While a ring change moves the key, the replicas that were read may agree on an entry that
        // the new owners lack.
        let is_moving = self.is_blocking && self.write_plan.next.is_some();
        let needs_write_back =
            is_moving || self.read.versions().any(|(_, version)| version != newest);
        match winner {
            Some(winner) if needs_write_back => self.start_write_back(winner),
            winner => Verdict::Found(winner),
        }
    }

    /// Sends the winner to stale replicas.
    fn start_write_back(&mut self, winner: Entry) -> Verdict {
        let key = self.read.key.clone();
        let absent = self.read.progress.absent;
        let mut write =
            QuorumWrite::new(self.write_plan, key, winner.clone(), Origin::ReadRepair, absent);
        write.heeds_ballots = self.heeds_ballots && self.is_blocking;
        for (node, version) in self.read.versions() {
            if version >= Some(winner.version) {
                write.count_as_stored(node);
            }
        }

        let verdict = if self.is_blocking && write.progress.tally.verdict() != VoteResult::Won {
            // The client waits for a write quorum, so write to every replica that may lack it.
            write.send_to_alive();
            Verdict::Pending
        } else {
            // Repair in the background. Of the replicas that replied, this reaches only the stale
            // ones, because `send_to` skips those counted above.
            write.send_to(|node| self.read.progress.acks.contains(node));
            Verdict::Found(Some(winner.clone()))
        };

        let write_back = WriteBack { winner, write, stored_by: NodeList::NONE, newer_plan: None };
        self.phase = Phase::WritingBack(Box::new(write_back));
        verdict
    }

    /// Answers the client with the winner.
    fn answer(&mut self, winner: Option<Entry>) -> Step<'static> {
        self.state = GetState::Answered;

        let mut repaired = NodeList::NONE;
        if let Phase::WritingBack(write_back) = &mut self.phase {
            // The write-backs that the driver has withheld are no longer needed.
            write_back.write.progress.set_state(Idle, |replica| replica.state == Withheld);

            // Report only stale replicas as repaired. A replica that was slow to answer the read
            // got the write-back too, but may have had the winner all along.
            let stored_by = write_back.stored_by.as_slice().iter().copied();
            let newest = write_back.winner.version;
            repaired = stored_by.filter(|&node| self.read.was_stale(node, newest)).collect();
        }
        Step::Answer(Outcome::Found { entry: winner, acks: self.read.progress.acks, repaired })
    }

    fn report_outvoted(&mut self) -> Step<'static> {
        self.state = GetState::Closed;
        Step::Outvoted(Goal::Get { ballot: self.ballot })
    }

    /// Answers without a quorum. Repairs stop too.
    fn give_up(&mut self, outcome: fn(MissingReplicas) -> Outcome) -> Step<'static> {
        self.state = GetState::Closed;
        Step::Answer(outcome(self.missing()))
    }

    pub(super) fn is_open(&self) -> bool {
        self.state == GetState::Open
    }

    /// Describes the quorum that the present phase is missing.
    pub(super) fn missing(&self) -> MissingReplicas {
        match &self.phase {
            Phase::Reading => self.read.missing(),
            Phase::WritingBack(write_back) => {
                let blames_in_flight = true;
                let acks = write_back.write.progress.nodes(is_done);
                MissingReplicas { acks, ..write_back.write.missing(blames_in_flight) }
            }
        }
    }

    /// Returns `true` if no request is queued or in flight.
    fn is_quiet(&self) -> bool {
        let is_read_quiet = self.read.progress.is_quiet();
        match &self.phase {
            Phase::Reading => is_read_quiet,
            Phase::WritingBack(write_back) => is_read_quiet && write_back.write.progress.is_quiet(),
        }
    }
}

/// Replies. They update the read and the write-back, and the next poll draws the conclusion.
impl Get {
    /// Passes a reply or a refusal to the read or to the write-back.
    #[inline]
    pub(super) fn on_reply(&mut self, from: NodeId, answer: Result<Reply, Refusal>) {
        let was_read = self.read.progress.get_if_asked(from).is_some();
        match answer {
            Ok(Reply::Value { entry, floor, ballot, .. }) if was_read => {
                let version = entry.as_ref().map(|entry| entry.version);
                self.read.on_value(from, entry, floor);
                self.on_read_reply(from, version, ballot);
            }
            Ok(Reply::Version { version, floor, ballot, .. }) if was_read => {
                let with_value = false;
                self.read.on_version(from, version, floor, with_value);
                self.on_read_reply(from, version, ballot);
            }
            Ok(reply) => self.on_other_reply(from, reply, was_read),
            Err(refusal) => self.on_refusal(from, refusal),
        }
    }

    /// Acts on the `version` that a replica has reported, which may shorten the write-back or make
    /// it unnecessary.
    fn on_read_reply(&mut self, from: NodeId, version: Option<Version>, ballot: Version) {
        self.ballot = self.ballot.max(ballot);
        if self.state != GetState::Open {
            return;
        }

        // If a quorum now agrees on an older version, the next poll picks that one as the winner.
        // After a ring change it cannot, because the replicas that were read may no longer be a
        // quorum.
        let has_ring_changed = match &self.phase {
            Phase::Reading => false,
            Phase::WritingBack(write_back) => write_back.newer_plan.is_some(),
        };
        if !has_ring_changed && self.read.try_fall_back(&self.write_plan, self.ballot) {
            self.phase = Phase::Reading;
            return;
        }

        // A replica that has the winner, or a newer version, needs no write-back.
        let Phase::WritingBack(write_back) = &mut self.phase else { return };
        let write = &mut write_back.write;
        if version >= Some(write.version) && !write.is_outvoted_by(ballot) {
            write.count_as_stored(from);
        }

        // After the last reply the write-back is no longer speculative, so send what was withheld.
        if !self.read.awaits_version() && write.progress.tally.verdict() == VoteResult::Pending {
            write.progress.release();
        }
    }

    /// Handles a reply to the write-back, or to a topology that was sent to a replica that is
    /// behind. `was_read` is set if the get has also sent that replica a read.
    fn on_other_reply(&mut self, from: NodeId, reply: Reply, was_read: bool) {
        match &mut self.phase {
            Phase::Reading => {
                if let Reply::Fenced { epoch, .. } = reply {
                    self.read.progress.on_fenced(from, epoch);
                }
            }
            Phase::WritingBack(write_back) => {
                if let Some(ballot) = reply.ballot() {
                    self.ballot = self.ballot.max(ballot);
                }
                if was_read && matches!(reply, Reply::Stored { .. }) {
                    write_back.stored_by.push(from);
                }
                write_back.write.on_reply(from, Ok(reply), &mut self.replan);
            }
        }
    }

    /// Handles a refusal. It does not name its request, so during the write-back its reason has to
    /// tell which phase it is about.
    fn on_refusal(&mut self, from: NodeId, refusal: Refusal) {
        let write = match &mut self.phase {
            Phase::Reading if self.state == GetState::Answered => {
                return self.read.give_up_on(from);
            }
            Phase::Reading => return self.read.on_refusal(from, refusal, &mut self.replan),
            Phase::WritingBack(write_back) => &mut write_back.write,
        };

        let is_new_owner = !self.write_plan.current.replicas.contains(from);
        match refusal {
            // About the write-back. The replica is gaining the key in a ring change, and has the
            // floor of its range before the data. That floor was raised only when the current
            // owners were in sync, so the transfer from any of them will bring the winner.
            Refusal::BelowFloor { floor } if is_new_owner && floor >= write.version => {
                write.count_as_stored(from);
                return;
            }
            // Taken to be about the read, because a recovering replica normally takes writes.
            Refusal::Recovering => self.read.give_up_on(from),
            // About either, so it counts for both.
            refusal => {
                write.on_reply(from, Err(refusal), &mut self.replan);
                self.read.give_up_on(from);
            }
        }
        self.discard_winner_if_deleted();
    }

    /// Returns to the read if a floor has refused the write-back, and the client is still waiting.
    ///
    /// A healthy replica then lacks the winner although its floor covers that version, so the key
    /// was deleted and the tombstone purged. A deleted value must never reappear (KV-7).
    fn discard_winner_if_deleted(&mut self) {
        let Phase::WritingBack(write_back) = &self.phase else { return };
        if self.state != GetState::Open || write_back.write.floor.is_none() {
            return;
        }
        let newer_plan = write_back.newer_plan;
        self.read.forget(write_back.winner.version);
        self.phase = Phase::Reading;

        // After a ring change, the replicas that were read may no longer be a quorum.
        if let Some(plan) = newer_plan {
            let may_keep_answers = false;
            self.replan_read(plan, may_keep_answers);
        }
    }

    /// Continues the read under a newer plan. Returns `true` if it has kept the replies so far.
    fn replan_read(&mut self, plan: ReadPlan, may_keep_answers: bool) -> bool {
        self.is_blocking = plan.blocking_repair;
        self.read.replan(staying_first(plan, &self.write_plan), may_keep_answers)
    }
}

/// Timers: resends, hedges and the deadline.
impl Get {
    pub(super) fn wake_at(&self) -> Time {
        if self.state == GetState::Open {
            self.retry.due.min(self.withheld_until).min(self.deadline)
        } else {
            self.deadline
        }
    }

    /// Fires the three timers: `deadline`, `withheld_until` and `retry`.
    pub(super) fn on_time(&mut self, now: Time) {
        self.timed_out |= now >= self.deadline;
        if self.timed_out || now < self.retry.due.min(self.withheld_until) {
            return;
        }

        // Either timer queues the withheld requests again.
        self.withheld_until = Time::NEVER;
        match &mut self.phase {
            Phase::Reading => self.read.progress.release(),
            Phase::WritingBack(write_back) => write_back.write.progress.release(),
        }
        if now >= self.retry.due {
            self.retry(now);
        }
    }

    /// Resends the requests of the present phase. A read also hedges, once its time has come.
    fn retry(&mut self, now: Time) {
        let mut has_hedged = false;
        match &mut self.phase {
            // Background repairs are not resent.
            _ if self.state != GetState::Open => {}
            Phase::Reading if now < self.retry.first_hedge => self.read.progress.retry(),
            Phase::Reading => has_hedged = self.read.widen(),
            // A replica has a higher ballot, and the others have not formed a quorum in time.
            Phase::WritingBack(write_back) if write_back.write.is_outvoted() => {
                self.state = GetState::Outvoted;
            }
            Phase::WritingBack(write_back) => write_back.write.retry(),
        }
        self.retry.restart(now, has_hedged);
    }
}

/// Says when a get resends its requests: every [`RETRY_EVERY`], and when it is time to hedge.
#[derive(Debug)]
struct RetryTimer {
    due: Time,
    /// How long the get waits for a replica before it asks another one.
    hedge_delay: Duration,
    /// Earlier retries only resend.
    first_hedge: Time,
}

impl RetryTimer {
    #[inline]
    fn new(now: Time, hedge_delay: Duration) -> RetryTimer {
        let first_hedge = now + hedge_delay;
        RetryTimer { due: first_hedge.min(now + RETRY_EVERY), hedge_delay, first_hedge }
    }

    fn restart(&mut self, now: Time, has_hedged: bool) {
        self.due = now + RETRY_EVERY;
        if has_hedged {
            // The replicas that were asked just now get as much time as the first ones.
            self.due = self.due.min(now + self.hedge_delay);
        } else if now < self.first_hedge {
            self.due = self.due.min(self.first_hedge);
        }
    }
}

/// The driver's calls for hedging, ring changes and inspection.
impl Operation {
    /// Sets the hedge delay of a get that starts `now`. `None` disables hedging.
    pub(crate) fn hedge_after(&mut self, now: Time, hedge: Option<Duration>) {
        self.as_get().retry = RetryTimer::new(now, hedge.unwrap_or(Duration::MAX));
    }

    /// Returns `true` if a get is writing back, although a reply that it still expects may make
    /// that unnecessary. The driver may withhold these writes, as it does hedges.
    pub(crate) fn is_speculative(&self) -> bool {
        let Operation::Get(get) = self else { return false };
        get.is_open() && matches!(get.phase, Phase::WritingBack(_)) && get.read.awaits_version()
    }

    /// Reports that the driver did not send the last request to `node`. If that was a get's hedge
    /// or write-back, and not a resend, the get tries again at `until`. Treating the request as
    /// lost would delay it by [`RETRY_EVERY`], making an early hedge slower than a late one.
    pub(crate) fn withhold(&mut self, node: NodeId, until: Time) {
        let Operation::Get(get) = self else { return };
        let is_first_copy = match &mut get.phase {
            Phase::Reading => get.read.progress.withhold(node),
            Phase::WritingBack(write_back) => write_back.write.progress.withhold(node),
        };
        if is_first_copy {
            get.withheld_until = until;
        }
    }

    /// Continues the get under newer plans. If it is already writing back, the winner stays.
    /// [`Operation::replan_put`] explains `may_keep_answers` and the result.
    pub(crate) fn replan_get(
        &mut self,
        plan: ReadPlan,
        write_plan: WritePlan,
        may_keep_answers: bool,
    ) -> bool {
        let get = self.as_get();
        if plan.epoch <= get.write_plan.epoch || get.state != GetState::Open {
            return true;
        }

        get.replan.adopt(plan.epoch);
        get.write_plan = write_plan;
        match &mut get.phase {
            Phase::Reading => get.replan_read(plan, may_keep_answers),
            Phase::WritingBack(write_back) => {
                write_back.newer_plan = Some(plan);
                write_back.write.replan(write_plan, may_keep_answers)
            }
        }
    }

    /// Returns the number of distinct versions that a get has seen; 0 for other operations.
    pub(crate) fn versions_seen(&self) -> usize {
        let Operation::Get(get) = self else { return 0 };
        let versions: BTreeSet<Version> =
            get.read.versions().filter_map(|(_, version)| version).collect();
        versions.len()
    }

    /// Returns the highest floor among the replicas that had no entry; zero unless this is a get.
    pub(crate) fn floor(&self) -> Version {
        if let Operation::Get(get) = self { get.read.floor } else { Version::ZERO }
    }

    fn as_get(&mut self) -> &mut Get {
        let Operation::Get(get) = self else {
            unreachable!("the driver treats another operation as a get")
        };
        get
    }
}

/// Reorders a majority read during a ring change, so that it first asks the replicas that keep the
/// key. They count in both rings, so no write-back is needed if they agree.
#[inline]
fn staying_first(mut plan: ReadPlan, write_plan: &WritePlan) -> ReadPlan {
    if plan.blocking_repair
        && let Some(next) = &write_plan.next
    {
        let leaving = plan.current.replicas.without(&next.replicas);
        plan.current.replicas = plan.current.replicas.without(&leaving);
        plan.current.replicas.extend(leaving.as_slice().iter().copied());
    }
    plan
}
