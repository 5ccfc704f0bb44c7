//! An update: an atomic read-modify-write of one key.
//!
//! ```text
//! Queued --begin--> NeedsBallot --ballot--> Prepare --majority--> Accept --majority--> Answered
//!                        ^                     | outvoted           | outvoted
//!                        +---- BackingOff <----+--------------------+
//! ```
//!
//! The first retry skips the backoff, as does one in a new epoch. An update that gives up becomes
//! `Closed`. The *driver* is the coordinator code that polls the update, supplies its ballots and
//! sends its requests.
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
//! Suppose that an increment's accept reaches only one replica. Another update may read that entry
//! and build on it, so a blind retry would increment twice. Each entry that an update writes
//! therefore has a [`Lineage`]: the *ids* of the key's most recent writes, each the version at
//! which a write was first sent. A retry looks there for the ids of its earlier attempts. If
//! the lineage is too short to tell, the outcome is indeterminate.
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
    /// A transaction's change to the key's *intent*, its pending write. The change is idempotent,
    /// so a retry need not look for earlier attempts.
    Intent(IntentChange),
    /// A get that was outvoted, because a replica had `ballot`, which is above the version read.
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
    phase: Phase,
    /// The ballot of the current attempt.
    ballot: Version,
    /// The highest version or ballot seen so far. The next ballot must be above it.
    highest_seen: Version,
    /// The number of attempts that were outvoted.
    lost_attempts: u32,
    /// See [`Operation::give_way`].
    gives_way: bool,
    /// The start of the last prepare.
    prepared_at: Time,
    /// The shortest time that a prepare took to reach a majority.
    round_trip: Option<Duration>,
    progress: ProgressTracker,
    /// The latest prepare or accept; `None` before the first attempt.
    request: Option<Request>,
    /// A newer topology that a replica has sent, for the driver to adopt.
    replan: PendingReplan,
    /// The monotonic time.
    now: Time,
    /// The time used for TTLs.
    expiry_clock: Time,
    /// The time of the next resend, or the end of the backoff.
    retry_at: Time,
    /// The time after which a silent replica is asked again.
    retry_every: Duration,
    deadline: Time,
}

#[derive(Debug)]
enum Phase {
    /// Waiting for [`Operation::begin`].
    Queued,
    /// Outvoted, and waiting until `retry_at`.
    BackingOff,
    /// Waiting for the driver to supply a ballot.
    NeedsBallot,
    /// Collecting votes for the ballot, along with the replicas' entries.
    Prepare {
        /// The newest entry among the votes.
        newest: Option<Entry>,
        /// The highest floor among the votes. A replica without an entry reports its *floor*: the
        /// version up to which the key counts as deleted.
        floor: Version,
    },
    /// Collecting votes for the new entry.
    Accept {
        effect: Effect,
    },
    /// The client has its answer. Replies may still arrive.
    Answered(Effect),
    Closed,
}

impl Operation {
    /// Creates an update, which waits for [`Operation::begin`]. `plan` must require a majority of
    /// the key's replicas, and during a ring change also of its next replicas. Replicas that are
    /// `absent` (believed dead) are asked only if the others are silent.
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
        let highest_seen = match &goal {
            Goal::Put(entry) => entry.version,
            // Start above the ballot that outvoted the get. If only a minority has that ballot, the
            // update could succeed below it, but the next get would then be outvoted again.
            Goal::Get { ballot } => *ballot,
            Goal::Change { .. } | Goal::Intent(_) => Version::ZERO,
        };
        Operation::Update(Box::new(Update {
            key,
            goal,
            highest_seen,
            sent_writes,
            phase: Phase::Queued,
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
            && matches!(update.phase, Phase::Queued)
        {
            update.phase = Phase::NeedsBallot;
        }
    }

    /// Makes an update end as [`Outcome::Contended`] instead of backing off. Background clean-up
    /// uses this, because its competitor is either a client or another node doing the same work.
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
        update.highest_seen = update.highest_seen.max(ballot);
        update.replan.adopt(plan.epoch);
        update.phase = Phase::Prepare { newest: None, floor: Version::ZERO };
        let request = Request::Prepare { epoch: plan.epoch, key: update.key.clone(), ballot };
        update.ask_replicas(plan, request);
    }

    /// Restarts an update after an epoch change, because votes do not carry over between epochs.
    pub(crate) fn replan_update(&mut self) {
        if let Operation::Update(update) = self
            && update.is_collecting_votes()
        {
            update.phase = Phase::NeedsBallot;
        }
    }

    /// Returns the effect of an update that has answered with [`Outcome::Stored`].
    pub(crate) fn effect(&self) -> Option<&Effect> {
        let Operation::Update(update) = self else { return None };
        if let Phase::Answered(effect) = &update.phase { Some(effect) } else { None }
    }
}

impl Update {
    /// Moves to the next phase if the votes or the deadline call for it, and returns the driver's
    /// next step.
    pub(super) fn poll(&mut self) -> Step<'_> {
        let is_late = self.now >= self.deadline;
        let verdict = self.progress.tally.verdict();

        // An accepted update succeeds even at its deadline, so check for success first.
        match &self.phase {
            Phase::Closed => return Step::Drained,
            Phase::Answered(_) if is_late || self.progress.is_quiet() => return Step::Drained,
            Phase::Answered(_) => return self.next_send(),
            Phase::Accept { effect } if verdict == VoteResult::Won => {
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

        match (&self.phase, verdict) {
            (Phase::NeedsBallot, _) => Step::NewBallot { above: self.highest_seen },
            (Phase::Prepare { newest, floor }, VoteResult::Won) => {
                // An entry at or below another replica's floor is stale: the key was deleted, and
                // that replica has purged the tombstone.
                let newest = match newest {
                    Some(entry) if entry.version > *floor => Some(entry.clone()),
                    _ => None,
                };
                let Some((entry, effect)) = self.decide(newest, *floor) else {
                    self.phase = Phase::Closed;
                    return Step::Answer(Outcome::Contended { may_have_written: true });
                };
                self.start_accept(entry, effect)
            }
            (Phase::Prepare { .. } | Phase::Accept { .. }, VoteResult::Lost) => {
                // A higher ballot helps only if a majority remains after the permanent failures.
                if self.lacks_replicas() {
                    return self.give_up();
                }
                self.back_off();
                self.poll()
            }
            (Phase::Prepare { .. } | Phase::Accept { .. }, _) => self.next_send(),
            (Phase::BackingOff, _) if self.gives_way => self.give_up(),
            _ => Step::Wait,
        }
    }

    /// Ends an accept that has reached a majority.
    fn answer(&mut self, effect: Effect) -> Step<'static> {
        self.phase = Phase::Answered(effect);
        let acks = self.progress.acks;
        Step::Answer(Outcome::Stored { version: self.ballot, acks, newer: None })
    }

    /// Ends a prepare that has reached a majority, and schedules `entry` for the replicas. The
    /// returned step shows the entry to the driver before any replica gets it.
    fn start_accept(&mut self, entry: Entry, effect: Effect) -> Step<'static> {
        let took = self.now.since(self.prepared_at);
        self.round_trip = match self.round_trip {
            Some(shortest) => Some(shortest.min(took)),
            None => Some(took),
        };

        let plan = self.progress.plan;
        let key = self.key.clone();
        self.allow_time_for(&entry);
        let proposal = Step::Propose(entry.clone());
        let request = Request::Put { epoch: plan.epoch, key, entry, origin: Origin::Accept };
        self.ask_replicas(plan, request);
        self.phase = Phase::Accept { effect };
        proposal
    }

    fn next_send(&mut self) -> Step<'_> {
        let may_ask_new_replicas = true;
        match (self.progress.next_send(may_ask_new_replicas), &self.request) {
            (Some(replica), Some(request)) => replica.step(request),
            _ => Step::Wait,
        }
    }

    /// Begins a prepare or an accept: schedules `request` for the replicas not believed dead.
    fn ask_replicas(&mut self, plan: WritePlan, request: Request) {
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
        // A plain put has no lineage, so start one with the put's version as its only id. A missing
        // key is treated as a tombstone at the floor.
        let is_plain_put = newest.as_ref().is_some_and(|entry| entry.lineage.is_none());
        let mut old = newest.unwrap_or(Entry::new(None, floor, None));
        let lineage = old.lineage.clone().unwrap_or_else(|| Lineage::new(old.version));

        // Remove an expired value. Otherwise a coordinator with a slower clock could still read it
        // after this update has found it expired.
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
            // If our goal is a put and the key holds a newer plain put, it makes no difference: our
            // put counts as written and then overwritten. But if the other put's version is far
            // ahead of our clock, that put may have been acknowledged long before ours began, and
            // so cannot have overwritten it.
            let is_overwritten = is_plain_put && !is_from_future(old.version, self.expiry_clock);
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
        self.phase = if self.lost_attempts == 0 { Phase::NeedsBallot } else { Phase::BackingOff };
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
        let lacks_replicas = self.lacks_replicas();
        let is_contended =
            matches!(self.phase, Phase::Queued | Phase::BackingOff) || self.is_outvoted();
        self.phase = Phase::Closed;

        // Blame contention if other updates were in the way, or if no request was ever sent.
        if (is_contended && !lacks_replicas) || self.request.is_none() {
            return Step::Answer(Outcome::Contended { may_have_written });
        }

        // A write that was sent may still take effect. A get that times out is `Indeterminate` too,
        // as it would be without the update.
        let mut missing = self.progress.missing(|replica| replica.state != Done);
        let is_timed_out_get = matches!(self.goal, Goal::Get { .. }) && !lacks_replicas;
        if may_have_written || is_timed_out_get {
            return Step::Answer(Outcome::Indeterminate(missing));
        }

        // Unless refusals have ended the update early, the silent replicas ran out of time.
        if !lacks_replicas {
            for (_, reason) in &mut missing.missing {
                if *reason == NoAnswer {
                    *reason = TimedOut;
                }
            }
        }
        Step::Answer(Outcome::Failed(missing))
    }

    /// Returns the replicas whose votes are missing; `None` unless the update is waiting for them.
    pub(super) fn missing(&self) -> Option<MissingReplicas> {
        if !self.is_collecting_votes() || self.is_outvoted() {
            return None;
        }
        Some(self.progress.missing(|replica| replica.state != Done))
    }

    /// Returns `true` if a prepare or an accept is collecting votes.
    fn is_collecting_votes(&self) -> bool {
        matches!(self.phase, Phase::Prepare { .. } | Phase::Accept { .. })
    }

    /// Returns `true` if so many replicas have failed that no ballot can reach a majority.
    fn lacks_replicas(&self) -> bool {
        // This tally counts only the failed replicas, not those that have outvoted the attempt.
        self.progress.tally_of(NodeList::NONE).verdict() == VoteResult::Lost
    }

    /// Returns `true` if any replica has rejected the current ballot as too low.
    fn is_outvoted(&self) -> bool {
        self.progress.iter().any(|replica| replica.state == Outvoted)
    }

    pub(super) fn on_reply(&mut self, from: NodeId, answer: Result<Reply, Refusal>) {
        match answer {
            Ok(reply) => self.on_vote(from, reply),
            Err(refusal) => self.on_refusal(from, refusal),
        }
    }

    /// Counts a reply for or against the ballot, if it belongs to the current phase.
    fn on_vote(&mut self, from: NodeId, reply: Reply) {
        // Even a reply that does not count shows how large the entry is.
        if let Reply::Value { entry: Some(entry), .. } = &reply
            && matches!(self.phase, Phase::Prepare { .. })
        {
            self.allow_time_for(entry);
        }

        let Some(replica) = self.progress.get_if_asked(from) else { return };
        if !replica.is_pending() {
            return;
        }
        // The driver drops replies to earlier attempts, but it tells them apart by a number that
        // wraps around. So check the reply's ballot too.
        if predates(&reply, self.ballot) {
            return;
        }

        // `rival` is the version that our ballot must reach for this reply to count as a vote.
        let rival = match (reply, &mut self.phase) {
            (
                Reply::Value { entry, floor: replica_floor, ballot, .. },
                Phase::Prepare { newest, floor },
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
            (Reply::Stored { ballot, .. }, Phase::Accept { .. } | Phase::Answered(_)) => ballot,
            (Reply::Fenced { epoch, .. }, _) => return self.progress.on_fenced(from, epoch),
            // The reply belongs to another phase.
            _ => return,
        };

        if rival <= self.ballot {
            replica.state = Done;
            self.progress.acks.push(from);
            self.progress.tally.ack(from);
        } else {
            replica.state = Outvoted;
            self.highest_seen = self.highest_seen.max(rival);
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
                self.highest_seen = self.highest_seen.max(floor);
                self.progress.tally.fail(from);
            }
            // The replica has an older topology than our plan, or a newer one.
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
        if matches!(self.phase, Phase::Answered(_)) {
            self.deadline
        } else {
            self.retry_at.min(self.deadline)
        }
    }

    pub(super) fn on_time(&mut self, now: Time) {
        self.now = now;
        // The driver may end an update early, by passing its deadline as the current time. Zero the
        // deadline, so that it remains past when `set_clocks` restores the true time.
        if now >= self.deadline {
            self.deadline = Time(0);
        }
        if now < self.retry_at || now >= self.deadline {
            return;
        }

        match self.phase {
            Phase::BackingOff => self.phase = Phase::NeedsBallot,
            // Some replicas have outvoted this attempt, and others are silent. Instead of waiting
            // for the silent ones, retry with a higher ballot, which may succeed without them.
            Phase::Prepare { .. } | Phase::Accept { .. } if self.is_outvoted() => self.back_off(),
            Phase::Prepare { .. } | Phase::Accept { .. } => {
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
