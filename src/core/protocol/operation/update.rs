//! An update: an atomic read-modify-write of one key.
//!
//! ```text
//! Queued --begin--> NeedsBallot --ballot--> Prepare --majority--> Accept --majority--> Answered
//!                        ^                     | outvoted           | outvoted
//!                        +---- BackingOff <----+--------------------+
//! ```
//!
//! The first retry skips the backoff, as does one in a new epoch. An update that gives up becomes
//! `Closed`.
//!
//! The protocol is Paxos on one key (Rystsov, "CASPaxos: Replicated State Machines without logs",
//! 2018). Each attempt takes a new version as its *ballot*, and needs a majority twice:
//!
//! 1. **Prepare.** Each replica stores the ballot and returns its entry. The newest entry is the
//!    current state.
//! 2. **Accept.** The result is written with the ballot as its version, even if nothing changes.
//!    Otherwise an older write could still replace the state that the client was told about.
//!
//! Replicas merge by version as always, and put their ballot in every reply. One rule makes
//! updates, puts and gets linearizable together: **a reply is a vote for a version only if its
//! ballot is not above that version.** A put or a get that lacks votes for this reason is
//! [outvoted](Step::Outvoted), and may continue as an update.
//!
//! # Retries
//! Another update may still adopt a failed accept, so a blind retry could apply a change twice. The
//! next attempt therefore looks for its earlier ballots in the entry's [`Lineage`], the list of its
//! most recent write ids. If the list is too short to tell, the outcome is indeterminate.
//!
//! # Caveats
//! Two coordinators can outvote each other until their deadlines. To make that rare they back off
//! randomly, for longer on a slow network, and each node serializes its updates of a key. A plain
//! put has no lineage, so it can make a concurrent update indeterminate.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::FailureReason::{NoAnswer, ReadOnly, Recovering, Refused, Stopped, TimedOut};
use super::progress::ProgressState::{Done, Due, Failed, Idle, Outdated, Outvoted};
use super::progress::{PendingReplan, ProgressTracker};
use super::{MissingReplicas, NodeList, Operation, Outcome, RETRY_EVERY, Step};
use crate::protocol::hlc::is_from_future;
use crate::protocol::message::{Origin, Refusal, Reply, Request};
use crate::protocol::quorum::VoteResult;
use crate::ring::topology::WritePlan;
use crate::types::{
    Duration, Entry, IntentChange, Key, KeyChange, Lineage, NodeId, Time, Unchanged, Value, Version,
};

/// The purpose of an update.
#[derive(Clone, Debug)]
pub enum Goal {
    /// A client's change, and the expiry of the value that it writes.
    Change { change: KeyChange, expires: Option<Time> },
    /// A put that was outvoted. Replicas may have its entry already.
    Put(Entry),
    /// A transaction step. It is idempotent, so a missing lineage never makes it indeterminate.
    Intent(IntentChange),
    /// A get that this `ballot` has outvoted.
    Get { ballot: Version },
}

/// The result of an update that a majority has accepted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// The update wrote `value`. Reads report `id` as its version.
    Written { id: Version, value: Option<Value> },
    /// The change did not apply.
    Unchanged(Unchanged),
    /// The update only read the key or changed an intent. A client's change also ends this way if
    /// it finds an intent.
    Read,
}

/// The state of [`Operation::Update`].
#[derive(Debug)]
pub struct Update {
    pub(super) key: Key,
    goal: Goal,
    /// The id and the value of each write that was sent, the oldest first.
    sent_writes: Vec<(Version, Option<Value>)>,
    round: Round,
    ballot: Version,
    /// The highest version that was seen. The next ballot must be above it.
    highest: Version,
    /// The number of attempts that were outvoted.
    lost_attempts: u32,
    /// See [`Operation::give_way`].
    gives_way: bool,
    /// The start of the last prepare, and the shortest time that a prepare took to reach a
    /// majority.
    prepared_at: Time,
    round_trip: Option<Duration>,
    progress: ProgressTracker,
    /// The request of the current round.
    request: Option<Request>,
    replan: PendingReplan,
    /// The monotonic time, and the time used for TTLs.
    now: Time,
    expiry_clock: Time,
    retry_at: Time,
    /// The time after which a silent replica is asked again.
    retry_every: Duration,
    deadline: Time,
}

#[derive(Debug)]
enum Round {
    /// Waiting for [`Operation::begin`].
    Queued,
    /// Outvoted, and waiting until `retry_at`.
    BackingOff,
    /// Waiting for the driver to supply a ballot.
    NeedsBallot,
    /// `newest` is the newest entry among the votes, and `floor` the highest floor of a voter
    /// without an entry.
    Prepare {
        newest: Option<Entry>,
        floor: Version,
    },
    /// `is_announced` is set once the driver knows the entry.
    Accept {
        effect: Effect,
        is_announced: bool,
    },
    /// The client has its answer. Replies may still arrive.
    Answered(Effect),
    Closed,
}

impl Operation {
    /// Creates an update, which waits for [`Operation::begin`]. Each set of `plan` must need a
    /// majority. Replicas that are `absent` (believed dead) are asked only if the others are
    /// silent.
    pub(crate) fn update(
        plan: WritePlan,
        key: Key,
        goal: Goal,
        absent: NodeList,
        deadline: Time,
    ) -> Operation {
        let sent_writes = if let Goal::Put(entry) = &goal {
            vec![(entry.version, entry.value.clone())]
        } else {
            Vec::new()
        };
        let highest = match &goal {
            Goal::Put(entry) => entry.version,
            // If only a minority has that ballot, a lower one could win, and the next get would be
            // outvoted again.
            Goal::Get { ballot } => *ballot,
            Goal::Change { .. } | Goal::Intent(_) => Version::ZERO,
        };
        Operation::Update(Box::new(Update {
            key,
            goal,
            highest,
            sent_writes,
            round: Round::Queued,
            ballot: Version::ZERO,
            lost_attempts: 0,
            gives_way: false,
            prepared_at: Time(0),
            round_trip: None,
            progress: ProgressTracker::new(plan, absent, ()),
            request: None,
            replan: PendingReplan::default(),
            now: Time(0),
            expiry_clock: Time(0),
            retry_at: Time::NEVER,
            retry_every: RETRY_EVERY,
            deadline,
        }))
    }

    /// Lets an update make its first attempt.
    pub(crate) fn begin(&mut self) {
        if let Operation::Update(update) = self
            && matches!(update.round, Round::Queued)
        {
            update.round = Round::NeedsBallot;
        }
    }

    /// Makes an update end as [`Outcome::Contended`] instead of backing off. Clean-up uses this,
    /// because its competitor is either a client or another node doing the same work.
    pub(crate) fn give_way(&mut self) {
        if let Operation::Update(update) = self {
            update.gives_way = true;
        }
    }

    /// Sets an update's monotonic time and the time used for TTLs. Call it before each poll.
    #[inline]
    pub(crate) fn set_clocks(&mut self, monotonic: Time, expiry_clock: Time) {
        if let Operation::Update(update) = self {
            update.now = monotonic;
            update.expiry_clock = expiry_clock;
        }
    }

    /// Begins an attempt with the ballot that [`Step::NewBallot`] has asked for, under the driver's
    /// current `plan`.
    ///
    /// The driver must drop the replies to earlier sends from now on.
    pub(crate) fn prepare(&mut self, plan: WritePlan, ballot: Version) {
        let Operation::Update(update) = self else {
            unreachable!("only an update asks for a ballot")
        };
        update.ballot = ballot;
        update.prepared_at = update.now;
        update.highest = update.highest.max(ballot);
        update.replan.adopt(plan.epoch);
        update.round = Round::Prepare { newest: None, floor: Version::ZERO };
        update.send(plan, Request::Prepare { epoch: plan.epoch, key: update.key.clone(), ballot });
    }

    /// Restarts an update after an epoch change, because votes do not carry over between epochs.
    pub(crate) fn replan_update(&mut self) {
        if let Operation::Update(update) = self
            && update.is_asking()
        {
            update.round = Round::NeedsBallot;
        }
    }

    /// Returns the effect of an update that has answered with [`Outcome::Stored`].
    pub(crate) fn effect(&self) -> Option<&Effect> {
        let Operation::Update(update) = self else { return None };
        if let Round::Answered(effect) = &update.round { Some(effect) } else { None }
    }
}

impl Update {
    pub(super) fn poll(&mut self) -> Step<'_> {
        let is_late = self.now >= self.deadline;
        let verdict = self.progress.tally.verdict();

        // An accepted update succeeds even at its deadline, so check for success first.
        match &self.round {
            Round::Closed => return Step::Drained,
            Round::Answered(_) if is_late || self.progress.is_quiet() => return Step::Drained,
            Round::Answered(_) => return self.next_send(),
            Round::Accept { effect, .. } if verdict == VoteResult::Won => {
                return self.answer(effect.clone());
            }
            _ => {}
        }
        if is_late {
            return self.give_up();
        }
        if let Some(topology) = self.replan.topology.take() {
            return Step::Replan(topology);
        }

        // If the votes have decided the current round, move on to the next one.
        match (&self.round, verdict) {
            (Round::Prepare { newest, floor }, VoteResult::Won) => {
                // An entry that a voter's floor covers was deleted, and its tombstone purged.
                let newest = match newest {
                    Some(entry) if entry.version > *floor => Some(entry.clone()),
                    _ => None,
                };
                let Some((entry, effect)) = self.decide(newest, *floor) else {
                    self.round = Round::Closed;
                    return Step::Answer(Outcome::Contended { may_have_written: true });
                };
                self.start_accept(entry, effect);
            }
            (Round::Prepare { .. } | Round::Accept { .. }, VoteResult::Lost) => {
                // A higher ballot helps only if a majority remains after the permanent failures.
                if self.is_refused() {
                    return self.give_up();
                }
                self.back_off();
            }
            _ => {}
        }

        self.poll_round()
    }

    /// Returns the step that the current round needs from the driver.
    fn poll_round(&mut self) -> Step<'_> {
        match &mut self.round {
            Round::NeedsBallot => Step::NewBallot { above: self.highest },
            Round::BackingOff if self.gives_way => self.give_up(),
            // The driver learns the entry before any replica does.
            Round::Accept { is_announced, .. } if !*is_announced => {
                *is_announced = true;
                let Some(Request::Put { entry, .. }) = &self.request else {
                    unreachable!("an accept is a put")
                };
                Step::Propose(entry.clone())
            }
            Round::Prepare { .. } | Round::Accept { .. } => self.next_send(),
            _ => Step::Wait,
        }
    }

    /// Ends an accept that has reached a majority.
    fn answer(&mut self, effect: Effect) -> Step<'static> {
        self.round = Round::Answered(effect);
        let acks = self.progress.acks;
        Step::Answer(Outcome::Stored { version: self.ballot, acks, newer: None })
    }

    /// Ends a prepare that has reached a majority, and schedules `entry` for the replicas.
    fn start_accept(&mut self, entry: Entry, effect: Effect) {
        let took = self.now.since(self.prepared_at);
        self.round_trip = match self.round_trip {
            Some(shortest) => Some(shortest.min(took)),
            None => Some(took),
        };

        let plan = self.progress.plan;
        let key = self.key.clone();
        self.allow_time_for(&entry);
        self.send(plan, Request::Put { epoch: plan.epoch, key, entry, origin: Origin::Accept });
        self.round = Round::Accept { effect, is_announced: false };
    }

    fn next_send(&mut self) -> Step<'_> {
        match (self.progress.next_send(true), &self.request) {
            (Some(replica), Some(request)) => replica.step(request),
            _ => Step::Wait,
        }
    }

    /// Begins a round: schedules `request` for the replicas that are not believed dead.
    fn send(&mut self, plan: WritePlan, request: Request) {
        // A replica that has just answered is alive, whatever the driver believed.
        let believed_dead = self.progress.absent.as_slice().iter().copied();
        let absent: NodeList =
            believed_dead.filter(|&node| !self.progress.acks.contains(node)).collect();

        self.progress = ProgressTracker::new(plan, absent, ());
        self.progress.set_state(Due, |replica| !absent.contains(replica.node));
        self.request = Some(request);
        self.retry_at = self.now + self.retry_every;
    }

    /// Lengthens the resend interval if `entry` is large. Resending faster than replicas can
    /// process the entry would only delay the first reply past the deadline.
    fn allow_time_for(&mut self, entry: &Entry) {
        let extra_intervals = (entry.data_bytes() / BYTES_PER_RETRY) as u64;
        let retry_every = RETRY_EVERY * (1 + extra_intervals);
        if retry_every > self.retry_every {
            self.retry_every = retry_every;
            self.retry_at = self.now + retry_every;
        }
    }

    /// Computes the entry to write over `newest`, and the effect for the client. Returns `None` if
    /// it cannot tell whether an earlier attempt took effect.
    fn decide(&mut self, newest: Option<Entry>, floor: Version) -> Option<(Entry, Effect)> {
        // A plain put has no lineage, so a new one begins at its version.
        let is_plain = newest.as_ref().is_some_and(|entry| entry.lineage.is_none());
        let mut old = newest.unwrap_or(Entry::new(None, floor, None));
        let lineage = old.lineage.clone().unwrap_or_else(|| Lineage::new(old.version));

        // A coordinator with a slower clock must not see a value that this update has found
        // expired.
        if old.visible(self.expiry_clock).is_none() {
            old = old.without_value();
        }

        // An update that changes nothing still writes this: the old state under the new ballot.
        let unchanged =
            Entry { version: self.ballot, lineage: Some(lineage.clone()), ..old.clone() };

        // An earlier attempt took effect after all. Report its result instead of applying the
        // change again.
        if let Some((id, value)) =
            self.sent_writes.iter().find(|(id, _)| lineage.ids().contains(id))
        {
            return Some((unchanged, Effect::Written { id: *id, value: value.clone() }));
        }

        // The lineage does not go back to the first attempt, so that attempt may have taken effect.
        if let Some((id, value)) = self.sent_writes.first()
            && !lineage.reaches(*id)
        {
            // A put does not depend on the old value, so it can count as overwritten by a newer
            // plain put. That does not hold for a put from the future, which may have been
            // acknowledged long before this one began.
            let is_overwritten = is_plain && !is_from_future(old.version, self.expiry_clock);
            if is_overwritten && matches!(self.goal, Goal::Put(_)) {
                return Some((unchanged, Effect::Written { id: *id, value: value.clone() }));
            }
            return None;
        }

        // No earlier attempt took effect, so it is safe to apply the goal now.
        Some(self.apply_goal(&old, unchanged, &lineage))
    }

    /// Applies the goal to the `old` entry, whose history is `lineage`. Returns the entry to write,
    /// which is `unchanged` if nothing changes, and the effect for the client.
    fn apply_goal(&mut self, old: &Entry, unchanged: Entry, lineage: &Lineage) -> (Entry, Effect) {
        let (value, expires) = match &self.goal {
            // A transaction holds the key, so the change has to wait.
            Goal::Change { .. } if old.intent().is_some() => return (unchanged, Effect::Read),
            Goal::Change { change, expires } => {
                match change.apply(Some(old), self.expiry_clock, *expires) {
                    Ok(changed) => changed,
                    Err(reason) => return (unchanged, Effect::Unchanged(reason)),
                }
            }
            Goal::Put(entry) => (entry.value.clone(), entry.expires),
            Goal::Intent(change) => {
                let entry = change.apply(old, self.ballot).unwrap_or(unchanged);
                return (entry, Effect::Read);
            }
            Goal::Get { .. } => return (unchanged, Effect::Read),
        };

        // Remember the write, so that a later attempt can look for it in the lineage.
        let id = self.ballot;
        self.sent_writes.push((id, value.clone()));
        let entry = Entry {
            value: value.clone(),
            version: id,
            expires,
            lineage: Some(lineage.followed_by(id)),
        };
        (entry, Effect::Written { id, value })
    }

    /// Ends an outvoted attempt. The first retry is immediate, because the ballot may simply have
    /// been too low.
    fn back_off(&mut self) {
        self.round = if self.lost_attempts == 0 { Round::NeedsBallot } else { Round::BackingOff };
        self.lost_attempts += 1;

        // No two coordinators have the same ballot, so its hash is as good as a random number.
        let Version { time, coordinator, .. } = self.ballot;
        let random = xxh3_64_with_seed(&time.0.to_le_bytes(), coordinator.0.into());

        // A competitor needs two undisturbed round trips. With shorter backoffs, neither side would
        // ever finish.
        let round_trip = self.round_trip.unwrap_or(Duration::ZERO);
        let slow_network_limit = round_trip * (1 << self.lost_attempts.min(MAX_SLOW_DOUBLINGS));
        let usual_limit = FIRST_BACKOFF * (1 << self.lost_attempts.min(MAX_DOUBLINGS));
        let limit = usual_limit.max(slow_network_limit);
        self.retry_at = self.now + Duration::from_micros(1 + random % limit.as_micros());
    }

    /// Answers the client without a majority, and says why there was none.
    fn give_up(&mut self) -> Step<'static> {
        let may_have_written = !self.sent_writes.is_empty();
        let is_asking = self.is_asking();
        let is_refused = self.is_refused();
        let is_waiting_for_others =
            matches!(self.round, Round::Queued | Round::BackingOff) || self.is_outvoted();
        self.round = Round::Closed;

        // Blame contention if other updates were in the way, or if no request was ever sent.
        let has_never_asked = !is_asking && self.request.is_none();
        if (is_waiting_for_others && !is_refused) || has_never_asked {
            return Step::Answer(Outcome::Contended { may_have_written });
        }

        // A write that was sent may still take effect. A get that times out ends like a plain get.
        let mut missing = self.progress.missing(|replica| replica.state != Done);
        let is_timed_out_get = matches!(self.goal, Goal::Get { .. }) && !is_refused;
        if may_have_written || is_timed_out_get {
            return Step::Answer(Outcome::Indeterminate(missing));
        }

        // Unless refusals have ended the update early, the silent replicas ran out of time.
        if !is_refused {
            for (_, reason) in &mut missing.missing {
                if *reason == NoAnswer {
                    *reason = TimedOut;
                }
            }
        }
        Step::Answer(Outcome::Failed(missing))
    }

    pub(super) fn missing(&self) -> Option<MissingReplicas> {
        if !self.is_asking() || self.is_outvoted() {
            return None;
        }
        Some(self.progress.missing(|replica| replica.state != Done))
    }

    /// Returns `true` if a prepare or an accept is collecting votes.
    fn is_asking(&self) -> bool {
        matches!(self.round, Round::Prepare { .. } | Round::Accept { .. })
    }

    /// Returns `true` if so many replicas have failed that no ballot can reach a majority.
    fn is_refused(&self) -> bool {
        self.progress.tally_of(NodeList::NONE).verdict() == VoteResult::Lost
    }

    fn is_outvoted(&self) -> bool {
        self.progress.iter().any(|replica| replica.state == Outvoted)
    }

    pub(super) fn on_reply(&mut self, from: NodeId, answer: Result<Reply, Refusal>) {
        match answer {
            Ok(reply) => self.on_vote(from, reply),
            Err(refusal) => self.on_refusal(from, refusal),
        }
    }

    /// Counts a reply for or against the ballot, if it belongs to the current round.
    fn on_vote(&mut self, from: NodeId, reply: Reply) {
        // Even a reply that does not count shows how large the entry is.
        if let Reply::Value { entry: Some(entry), .. } = &reply
            && matches!(self.round, Round::Prepare { .. })
        {
            self.allow_time_for(entry);
        }

        let Some(replica) = self.progress.get_if_asked(from) else { return };
        if !replica.is_pending() {
            return;
        }
        // The driver's attempt numbers wrap around, so also reject replies that predate our ballot.
        if predates(&reply, self.ballot) {
            return;
        }

        // `rival` is the version that our ballot must reach for this reply to count as a vote.
        let rival = match (reply, &mut self.round) {
            (
                Reply::Value { entry, floor: replica_floor, ballot, .. },
                Round::Prepare { newest, floor },
            ) => {
                let stored = match &entry {
                    Some(entry) => entry.version,
                    None => replica_floor,
                };
                let rival = ballot.max(stored);

                // Only votes decide the key's current state.
                if rival <= self.ballot {
                    *floor = replica_floor.max(*floor);
                    if let Some(entry) = entry
                        && newest.as_ref().is_none_or(|newest| entry.supersedes(newest))
                    {
                        *newest = Some(entry);
                    }
                }
                rival
            }
            (Reply::Stored { ballot, .. }, Round::Accept { .. } | Round::Answered(_)) => ballot,
            (Reply::Fenced { epoch, .. }, _) => return self.progress.on_fenced(from, epoch),
            // The reply belongs to another round.
            _ => return,
        };

        if rival <= self.ballot {
            replica.state = Done;
            self.progress.acks.push(from);
            self.progress.tally.ack(from);
        } else {
            replica.state = Outvoted;
            self.highest = self.highest.max(rival);
            self.progress.tally.fail(from);
        }
    }

    fn on_refusal(&mut self, from: NodeId, refusal: Refusal) {
        let plan_epoch = self.progress.plan.epoch;
        let Some(replica) = self.progress.get_if_asked(from) else { return };
        if !replica.is_pending() {
            return;
        }

        match refusal {
            // A ballot above the floor can still succeed.
            Refusal::BelowFloor { floor } => {
                replica.state = Outvoted;
                self.highest = self.highest.max(floor);
                self.progress.tally.fail(from);
            }
            Refusal::Behind { epoch } if epoch < plan_epoch => replica.on_behind(),
            Refusal::Stale { topology } if topology.epoch() > plan_epoch => {
                replica.state = Outdated;
                self.replan.learn(topology);
            }
            refusal => {
                replica.state = Failed(match refusal {
                    Refusal::Recovering => Recovering,
                    Refusal::ReadOnly => ReadOnly,
                    Refusal::Stopped => Stopped,
                    _ => Refused,
                });
                self.progress.tally.fail(from);
            }
        }
    }

    pub(super) fn wake_at(&self) -> Time {
        if matches!(self.round, Round::Answered(_)) {
            self.deadline
        } else {
            self.retry_at.min(self.deadline)
        }
    }

    pub(super) fn on_time(&mut self, now: Time) {
        self.now = now;
        // The driver may end an update early, by passing its deadline as the current time.
        if now >= self.deadline {
            self.deadline = Time(0);
        }
        if now < self.retry_at || now >= self.deadline {
            return;
        }

        match self.round {
            Round::BackingOff => self.round = Round::NeedsBallot,
            // This attempt now depends on the silent replicas, whereas a higher ballot could
            // succeed without them.
            Round::Prepare { .. } | Round::Accept { .. } if self.is_outvoted() => self.back_off(),
            Round::Prepare { .. } | Round::Accept { .. } => {
                self.progress.retry();
                self.progress.set_state(Due, |replica| replica.state == Idle);
                self.retry_at = now + self.retry_every;
            }
            _ => {}
        }
    }
}

/// Returns `true` if the replica sent `reply` before it had seen `our_ballot`.
fn predates(reply: &Reply, our_ballot: Version) -> bool {
    match reply {
        Reply::Value { ballot, .. } => *ballot < our_ballot,
        Reply::Stored { ballot, newer, .. } => {
            *ballot < our_ballot && newer.is_none_or(|newer| newer < our_ballot)
        }
        _ => false,
    }
}

/// The base of the random backoff's limit, about the latency of an update. The limit doubles with
/// each retry.
const FIRST_BACKOFF: Duration = Duration::from_millis(2);
/// Caps the backoff at 64 ms, which allows about thirty attempts per second.
const MAX_DOUBLINGS: u32 = 5;
/// On a slow network the backoff is measured in round trips instead, and capped at eight.
const MAX_SLOW_DOUBLINGS: u32 = 3;
/// The value bytes that a slow replica handles per [`RETRY_EVERY`]: about 5 MB/s.
const BYTES_PER_RETRY: usize = 256 << 10;
