//! The read phase of a get: asks a quorum for versions, but only one replica for the value, which
//! saves bandwidth and disk reads. If another replica reports a newer version, its value is fetched
//! next. `get.rs` acts on the result.
//!
//! Each replica goes through these states (`progress.rs` adds a detour for a replica in an older
//! epoch):
//!
//! ```text
//!                +--it has the newest version: fetch the value--+
//!                v                                              |
//! Idle --ask--> Due --send--> Sent --+--reply---------------> Done
//!                ^             |     +--cannot serve reads--> Failed    (another replica is asked)
//!                +----retry----+     +--has a newer epoch---> Outdated  (waits for the next plan)
//! ```
//!
//! The state describes only the latest request. A replica can be asked twice, so its [`Vote`] adds
//! two flags:
//!
//! | `wants_value` | `has_replied` | meaning while the replica is `Due` or `Sent` |
//! |---|---|---|
//! | no | no | it is asked for its version |
//! | yes | no | it is asked for its version and value |
//! | yes | yes | its version already counts towards the quorum, and its value is being fetched |
//!
//! The read is complete once a quorum has replied and the value of the newest version has arrived.
//! During a ring change the plan may have two replica *sets*, the current and the next owners, and
//! each needs its own quorum. The get calls, in this order:
//!
//! 1. [`QuorumRead::ask_quorum`] to choose replicas, and [`QuorumRead::poll`] to get the requests.
//! 2. `on_version`, `on_value` or `on_refusal` for each reply, or `widen` if replies are overdue.
//! 3. [`QuorumRead::ask_for_newest_value`] if a quorum has replied, but that value is missing.
//! 4. [`QuorumRead::finish`] to get the newest entry.

use super::FailureReason::{ReadOnly, Recovering, Refused, Stopped};
use super::progress::ProgressState::{Done, Due, Failed, Idle, Outdated, Sent};
use super::progress::{PendingReplan, ProgressTracker, ReplicaProgress};
use super::{MissingReplicas, NodeList, Step};
use crate::protocol::message::{Refusal, Request};
use crate::protocol::quorum::{Tally, VoteResult};
use crate::ring::topology::{ReadPlan, WritePlan};
use crate::types::{CacheMode, Entry, Key, NodeId, Version};

/// The replies to one read.
#[derive(Debug)]
pub struct QuorumRead {
    pub key: Key,
    cache: CacheMode,
    pub progress: ProgressTracker<Vote>,
    /// The newest entry that has arrived with its value, and the replica that sent it.
    best: Option<(Entry, NodeId)>,
    /// The oldest of the other entries, for [`QuorumRead::try_fall_back`]. Boxed, because usually
    /// only one replica sends its value.
    oldest: Option<Box<(Entry, NodeId)>>,
    /// The highest [floor](crate::protocol#terms) among replicas without an entry. Versions up to
    /// it count as deleted.
    pub floor: Version,
    /// Set once any replica has replied to a value request. Additional replicas are then asked only
    /// for versions.
    has_value_reply: bool,
    /// The request that the last [`Step::Send`] borrows.
    request: Option<Request>,
}

/// The kind of request sent to one replica, and the version that it reported.
#[derive(Clone, Copy, Debug, Default)]
pub struct Vote {
    /// Set if the replica is asked for the value, not only for the version.
    wants_value: bool,
    /// Set while `version` counts towards the quorum, even if a second request is in flight.
    has_replied: bool,
    /// The replica's version, or [`Version::ZERO`] if it has none. An `Option` would make a get a
    /// third larger.
    version: Version,
}

const NO_VOTE: Vote = Vote { wants_value: false, has_replied: false, version: Version::ZERO };

impl ReplicaProgress<Vote> {
    /// Queues a new request.
    #[inline]
    fn ask(&mut self, wants_value: bool) {
        self.state = Due;
        self.open_sends = 0;
        self.was_behind = false;
        self.vote.wants_value = wants_value;
    }

    fn is_asked_for_value(&self) -> bool {
        self.vote.wants_value && self.is_pending()
    }

    /// Returns `true` if the replica has replied with `version`, where `None` means no entry.
    fn has_version(&self, version: Option<Version>) -> bool {
        self.vote.has_replied && self.vote.version == version.unwrap_or(Version::ZERO)
    }
}

impl QuorumRead {
    /// Creates a read in which every replica is idle. The `absent` replicas are believed dead.
    #[inline]
    pub fn new(
        ReadPlan { epoch, current, next, .. }: ReadPlan,
        key: Key,
        cache: CacheMode,
        absent: NodeList,
    ) -> QuorumRead {
        let progress = ProgressTracker::new(WritePlan { epoch, current, next }, absent, NO_VOTE);
        QuorumRead {
            key,
            cache,
            progress,
            best: None,
            oldest: None,
            floor: Version::ZERO,
            has_value_reply: false,
            request: None,
        }
    }

    /// Returns the next message to send, or [`Step::Wait`].
    #[inline]
    pub fn poll(&mut self) -> Step<'_> {
        let may_ask_new_replicas = true;
        let Some(replica) = self.progress.next_send(may_ask_new_replicas) else {
            return Step::Wait;
        };
        let epoch = self.progress.plan.epoch;
        let key = self.key.clone();
        let request = if replica.vote.wants_value {
            Request::Get { epoch, key, cache: self.cache }
        } else {
            Request::Version { epoch, key }
        };
        replica.step(self.request.insert(request))
    }

    /// Asks just enough additional replicas for a quorum in each set.
    pub fn ask_quorum(&mut self) {
        // This runs on every poll, so skip the work until the queued requests have been sent.
        if self.progress.iter().any(|replica| replica.state == Due) {
            return;
        }

        let wants_value = !self.has_value_reply
            && !self.progress.iter().any(|replica| replica.is_asked_for_value());
        // An outdated replica is asked again under the next plan, so it needs no substitute.
        self.fill_quorum(wants_value, |replica| {
            replica.vote.has_replied || replica.is_pending() || replica.state == Outdated
        });
    }

    /// Asks idle replicas until each set can reach its quorum. `is_expected` selects the replicas
    /// that already count, because they have replied or are expected to.
    ///
    /// Replicas are asked in preference order, those believed dead last. With `wants_value` the
    /// first one is asked for the value. Returns the number of replicas asked.
    fn fill_quorum(
        &mut self,
        mut wants_value: bool,
        is_expected: impl Fn(&ReplicaProgress<Vote>) -> bool,
    ) -> usize {
        let ProgressTracker { plan, absent, .. } = self.progress;
        let mut asked = 0;
        for set in std::iter::once(&plan.current).chain(&plan.next) {
            let members =
                self.progress.iter().filter(|replica| set.replicas.contains(replica.node));
            let expected_votes = members.filter(|replica| is_expected(replica)).count();
            let mut missing_votes = usize::from(set.need).saturating_sub(expected_votes);

            // Go through the live replicas, then through the whole set. By then the live ones are
            // no longer idle, so the second pass asks only replicas that are believed dead.
            let alive = set.replicas.as_slice().iter().filter(|node| !absent.contains(**node));
            for node in alive.chain(set.replicas.as_slice()) {
                if missing_votes == 0 {
                    break;
                }
                if let Some(replica) = self.progress.get_mut(*node)
                    && replica.state == Idle
                {
                    replica.ask(wants_value);
                    wants_value = false;
                    missing_votes -= 1;
                    asked += 1;
                }
            }
        }
        asked
    }

    /// Returns `true` if a replica that was asked has yet to report its version.
    pub fn awaits_version(&self) -> bool {
        self.progress.iter().any(|replica| replica.state == Sent && !replica.vote.has_replied)
    }

    /// Resends the overdue requests, and tries to complete the read without their replies.
    /// Returns `false` if it could only resend.
    pub fn widen(&mut self) -> bool {
        self.progress.retry();

        // If a quorum has replied, only the newest value is missing. Get it elsewhere, or else do
        // without it.
        let has_quorum = self.progress.tally.verdict() == VoteResult::Won;
        if has_quorum && (self.try_fetch_newest() || self.try_give_up_newest()) {
            return true;
        }

        // Hedge: fill the quorum as if the overdue replicas will never reply. One of them may owe
        // the value, so ask for that too.
        let overdue = self.progress.nodes(|replica| replica.state == Due);
        let wants_value = !self.has_value_reply;
        let hedges = self.fill_quorum(wants_value, |replica| {
            matches!(replica.state, Done | Due) && !overdue.contains(replica.node)
        });
        hedges > 0
    }

    /// Returns each replica that has answered, with its version. A version at or below the floor
    /// counts as none.
    #[inline]
    pub fn versions(&self) -> impl Iterator<Item = (NodeId, Option<Version>)> {
        let voters = self.progress.iter().filter(|replica| replica.vote.has_replied);
        voters.map(|replica| {
            let version = replica.vote.version;
            if version > self.floor { (replica.node, Some(version)) } else { (replica.node, None) }
        })
    }

    #[inline]
    fn newest(&self) -> Option<Version> {
        self.versions().filter_map(|(_, version)| version).max()
    }

    /// Returns `true` if `node` has replied with no version, or with one below `newest`.
    pub fn was_stale(&self, node: NodeId, newest: Version) -> bool {
        self.versions().any(|(replica, version)| replica == node && version < Some(newest))
    }

    /// Returns `true` if the value of the newest version has arrived.
    #[inline]
    pub fn has_newest_value(&self) -> bool {
        // `None` is below every version: if no replica has an entry, there is no value to wait for.
        self.newest() <= self.best.as_ref().map(|(entry, _)| entry.version)
    }

    /// Makes sure that a replica is being asked for the value of the newest version.
    pub fn ask_for_newest_value(&mut self) {
        let newest = self.newest();
        let is_fetching = self
            .progress
            .iter()
            .any(|replica| replica.has_version(newest) && replica.is_asked_for_value());
        if !is_fetching {
            self.try_fetch_newest();
        }
    }

    /// Asks one more replica that has the newest version for its value. Returns `false` if there is
    /// none.
    fn try_fetch_newest(&mut self) -> bool {
        let newest = self.newest();
        let holder = self
            .progress
            .iter_mut()
            .find(|replica| replica.has_version(newest) && replica.state == Done);
        let Some(holder) = holder else { return false };
        holder.ask(true);
        true
    }

    /// Discards the votes of replicas that reported the newest version but do not send its value.
    /// This is safe if the replicas with older versions form a quorum, because any quorum gives the
    /// same guarantee. Otherwise it discards nothing, and returns `false`.
    fn try_give_up_newest(&mut self) -> bool {
        let newest = self.newest();
        let others = self
            .versions()
            .filter(|(_, version)| *version < newest)
            .map(|(node, _)| node)
            .collect();
        if !self.is_read_quorum(others) {
            return false;
        }

        for replica in self.progress.iter_mut() {
            if replica.has_version(newest) {
                replica.vote = Vote { wants_value: true, ..NO_VOTE };
            }
        }
        self.recount();
        true
    }

    /// Falls back to an older entry if that needs no write-back, and discards the replies with
    /// newer versions. Returns `false` if nothing was discarded.
    ///
    /// For example, A has replied with version 1 and B is slow, so a hedge asks C, which has
    /// version 2. Then B replies with version 1 too. A and B are a quorum that agrees, so the get
    /// can ignore C. That is safe, because the network could have lost C's reply.
    pub fn try_fall_back(&mut self, write: &WritePlan, ballot: Version) -> bool {
        let Some((entry, sender)) = self.oldest.as_deref().or(self.best.as_ref()) else {
            return false;
        };
        let version = entry.version;
        if !self.may_fall_back_to(version, write, ballot) {
            return false;
        }

        self.best = Some((entry.clone(), *sender));
        for replica in self.progress.iter_mut() {
            if replica.vote.version > version {
                replica.vote = NO_VOTE;
            }
        }
        self.recount();
        true
    }

    /// Returns `true` if `version` is not the newest, but the get may return it at once. `write`
    /// is the plan of a write-back, and `ballot` the highest Paxos ballot in the replies.
    fn may_fall_back_to(&self, version: Version, write: &WritePlan, ballot: Version) -> bool {
        let is_newest = self.newest().is_none_or(|newest| version >= newest);
        let is_deleted = version <= self.floor;
        // An update with a higher ballot may be about to write without having seen this version.
        let is_outvoted = version < ballot;
        if is_newest || is_deleted || is_outvoted {
            return false;
        }

        // If the holders are a write quorum, the version needs no write-back. If they are a read
        // quorum, the get needs no other reply.
        let holders = self.progress.nodes(|replica| replica.has_version(Some(version)));
        is_write_quorum(holders, write) && self.is_read_quorum(holders)
    }

    fn is_read_quorum(&self, nodes: NodeList) -> bool {
        self.progress.tally_of(nodes).verdict() == VoteResult::Won
    }

    /// Cancels the unsent requests, and returns the newest entry. Its sender moves to the front of
    /// the acks.
    #[inline]
    pub fn finish(&mut self) -> Option<Entry> {
        self.progress.set_state(Idle, |replica| replica.is_pending() && replica.state != Sent);

        let (entry, sender) = self.best.clone()?;
        let acks = self.progress.acks.as_slice();
        if acks.iter().skip(1).any(|node| *node == sender) {
            // A `NodeList` keeps only the first occurrence of a node.
            self.progress.acks = std::iter::once(&sender).chain(acks).copied().collect();
        }
        Some(entry)
    }

    /// Handles a `Reply::Value` from a replica that was asked.
    pub fn on_value(&mut self, from: NodeId, entry: Option<Entry>, floor: Version) {
        let version = entry.as_ref().map(|entry| entry.version);
        if let Some(entry) = entry {
            self.keep_entry(entry, from);
        }
        self.has_value_reply = true;
        self.on_version(from, version, floor, true);
    }

    /// Keeps `entry` if it is the newest or the oldest so far.
    fn keep_entry(&mut self, entry: Entry, sender: NodeId) {
        // Of `entry` and the best so far, the older one is a candidate for `oldest`.
        let older = match &self.best {
            Some((best, _)) if !entry.supersedes(best) => Some((entry, sender)),
            _ => self.best.replace((entry, sender)),
        };
        if let Some((entry, sender)) = older
            && self.oldest.as_deref().is_none_or(|(oldest, _)| entry.version < oldest.version)
        {
            self.oldest = Some(Box::new((entry, sender)));
        }
    }

    /// Records the version of a replica that was asked, or `None` if it has no entry. `with_value`
    /// is true for a `Reply::Value`, and false for a `Reply::Version`.
    #[inline]
    pub fn on_version(
        &mut self,
        from: NodeId,
        version: Option<Version>,
        floor: Version,
        with_value: bool,
    ) {
        let Some(replica) = self.progress.get_mut(from) else { return };

        // If a replica lacks the key, its floor proves that all versions up to the floor were
        // deleted. The get must not return such a version, even if another replica still has it.
        if version.is_none() {
            self.floor = self.floor.max(floor);
        }
        self.best.take_if(|(best, _)| best.version <= self.floor);

        // If a replica reports an older version than before, its replies were probably reordered,
        // so the newer version stays. The reply to a fetch is the exception, because the replica
        // may have dropped the entry since it reported the version. Trusting that reply is safe,
        // because it was sent after the get began.
        let is_fetched = with_value && replica.is_asked_for_value();
        let version = version.unwrap_or(Version::ZERO);
        replica.vote.version = if is_fetched { version } else { replica.vote.version.max(version) };
        replica.vote.has_replied = true;

        // A version alone does not answer a request for the value.
        if with_value || !replica.vote.wants_value {
            replica.state = Done;
        }
        self.progress.acks.push(from);
        self.progress.tally.ack(from);
    }

    /// Handles a refusal. A newer topology in it goes to `replan`.
    pub fn on_refusal(&mut self, from: NodeId, refusal: Refusal, replan: &mut PendingReplan) {
        let plan_epoch = self.progress.plan.epoch;
        let Some(replica) = self.progress.get_if_asked(from) else { return };
        if replica.state == Done {
            return;
        }

        let reason = match refusal {
            Refusal::Behind { epoch } if epoch < plan_epoch => return replica.on_behind(),
            Refusal::Stale { topology } if topology.epoch() > plan_epoch => {
                replica.state = Outdated;
                return replan.learn(topology);
            }
            Refusal::Recovering => Recovering,
            // The replica has an entry for this key that it could not persist, because its disk is
            // full.
            Refusal::ReadOnly => ReadOnly,
            Refusal::Stopped => Stopped,
            Refusal::NotReplica => Refused,
            // Late replies to an earlier plan, or to a write.
            _ => return,
        };

        // Withdraw any version that the replica reported, or the read could wait for a value that
        // it cannot send.
        replica.state = Failed(reason);
        replica.vote = NO_VOTE;
        self.recount();
    }

    /// Stops waiting for a reply from `node`, once the get has picked its winner.
    pub fn give_up_on(&mut self, node: NodeId) {
        self.progress.set_state(Idle, |replica| replica.node == node && replica.is_pending());
    }

    /// Treats `version` as deleted: the replicas that reported it now count as having no entry.
    pub fn forget(&mut self, version: Version) {
        for replica in self.progress.iter_mut() {
            if replica.vote.version == version {
                replica.vote.version = Version::ZERO;
            }
        }
        self.best.take_if(|(best, _)| best.version == version);
    }

    fn recount(&mut self) {
        self.progress.recount(|replica| replica.vote.has_replied);
    }

    /// Continues under a newer plan. Returns `true` if [`ProgressTracker::replan`] kept the
    /// replies.
    pub fn replan(
        &mut self,
        ReadPlan { epoch, current, next, .. }: ReadPlan,
        may_keep_answers: bool,
    ) -> bool {
        let (old, keeps_answers) =
            self.progress.replan(WritePlan { epoch, current, next }, may_keep_answers, NO_VOTE);
        if keeps_answers {
            // Copy the replies over. Requests that were still in flight are forgotten.
            for old_replica in old.iter() {
                let Some(replica) = self.progress.get_mut(old_replica.node) else { continue };
                replica.was_asked = old_replica.was_asked;
                replica.vote = Vote { wants_value: false, ..old_replica.vote };
                replica.state = if old_replica.vote.has_replied { Done } else { Idle };
            }
        } else {
            self.best = None;
            self.oldest = None;
            self.floor = Version::ZERO;
            self.has_value_reply = false;
        }
        self.recount();
        keeps_answers
    }

    /// Describes the missing quorum: the replicas that have reported no version, whether or not
    /// they were asked, and those that still owe a value.
    pub fn missing(&self) -> MissingReplicas {
        self.progress.missing(|replica| replica.is_pending() || !replica.vote.has_replied)
    }
}

fn is_write_quorum(nodes: NodeList, plan: &WritePlan) -> bool {
    let mut tally = Tally::joint(&plan.current, plan.next.as_ref());
    for &node in nodes.as_slice() {
        tally.ack(node);
    }
    tally.verdict() == VoteResult::Won
}
