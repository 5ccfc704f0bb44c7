//! Leader election, and agreement on the topology: Raft (Ongaro and Ousterhout, 2014) with a
//! register instead of a log. The register holds a [`Topology`]: the members, rings and voters of
//! the cluster. A topology's *epoch* takes the place of Raft's log index.
//!
//! ```text
//!                                     majority of               majority
//!                                     pre-votes                 of votes
//! Follower --timeout--> PreCandidate -------------> Candidate ------------> Leader
//!    ^                     |    ^-------timeout-------+ |                     |
//!    +---------------------+----------------------------+---------------------+
//!      a higher term or another leader; a lost election;
//!      a leader without a majority, or no longer a voter
//! ```
//!
//! # Guarantees
//! - Each term has at most one leader, and each voter votes at most once per term (ELECT-1).
//! - A topology is committed once a majority of the voters has durably accepted it. Every later
//!   leader proposes it or one of its successors, so the committed topologies form one chain.
//! - A message from an older term changes nothing (ELECT-2).
//! - A connected majority almost always has a leader within [`ELECTION_BOUND`] (ELECT-3). A node
//!   that is cut off, even in one direction only, does not raise the term of the others.
//!
//! # How it works
//! A voter's [`HardState`] has its term, its vote, and the newest topology that it has accepted. A
//! voter refuses a candidate whose newest topology is behind its own by [`TopologyOrder`]
//! (`voting.rs`).
//!
//! A new leader re-proposes its newest topology in its own term, and waits for that commit. It then
//! takes proposals one at a time, each with the next epoch. Heartbeats announce commits, replies
//! report each voter's progress, and a lagging voter gets the proposal again, so any message may be
//! lost (`replication.rs`).
//!
//! - **Pre-vote** (Ongaro's thesis, 9.6): a node raises its term only if a majority would vote for
//!   it. A voter that hears a live leader would not.
//! - **Check-quorum** (thesis, 6.2): a leader steps down if no majority answers for the shortest
//!   election timeout.
//! - **Joint consensus** (paper, section 6): the voters are part of the topology. A topology that
//!   changes them needs a majority of both the old and the new voters. So does a candidate that has
//!   accepted such a topology and does not know that it is committed.
//!
//! Time and randomness are arguments, and effects go to an [`ElectionOutbox`]. The driver fsyncs
//! every new hard state, whatever the sync policy. Messages that depend on it are held back until
//! [`Election::on_durable`].
//!
//! # A lost vote
//! A node that has lost synced records may have lost its hard state, and could then vote twice in a
//! term or elect a leader that lacks a committed topology. Its topology may be stale too, so it
//! cannot even trust that it is the sole voter. Asking peers does not help, because its vote may
//! still be in flight to a candidate that nobody has heard of. So the node does not vote, campaign
//! or accept proposals, and learns the leader from gossip.
//!
//! The node votes again once the others have committed a topology without its help, which happens
//! when the leader restores it. Every earlier candidate lacks that topology and is refused by a
//! majority, so the lost votes can elect nobody. If the others are not a majority, there is no
//! leader until an operator appoints new voters, or confirms that no vote is in flight.
//!
//! # An appointment
//! If most voters are dead or have lost their votes, the operator makes one survivor
//! [appoint](Election::appoint) new ones. An appointment is a proposal that the former voters need
//! not accept. It is persisted before any other node hears of it, and takes effect once a majority
//! of the new voters has committed it.
//!
//! The former voters may have reached terms and epochs that no survivor knows, and their messages
//! may still be in flight. They may also have given out node ids, which gossip remembers as
//! removed. So an appointment skips [many](APPOINTMENT_GAP) of all three, like MongoDB's forced
//! reconfiguration.
//!
//! Nothing prevents dead voters from electing their own leader, so they must never run again. The
//! former voters that do run cannot elect a second leader, provided that the survivors are
//! connected, and so know each other's present state:
//!
//! 1. A voter that has lost its vote neither votes nor accepts until a leader has restored it.
//! 2. Each restore needs a commit of its own. The survivor appoints only while all survivors report
//!    the same epoch, and too few of them can vote for another commit. So at most the restore of
//!    that epoch can still end, and give one vote back. One vote is a majority only of a sole
//!    voter, whom no other node can restore.
//! 3. The voters that have kept their votes become the new voters, and the first of them appoints.
//!    It refuses the former terms from then on, which leaves the former voters without a majority
//!    even with that one vote. If no voter has kept its vote, that one is all they can get, and the
//!    new voters are other survivors.
//! 4. If no survivor has kept a vote, the appointer takes its own back, in a term above any that
//!    it can have voted in. It is the only new voter, so the others stay without a vote until it
//!    has restored them.
//!
//! # Caveats
//! `now` must not run backwards on a node; skew between nodes does no harm. Nodes are trusted.
//! Non-voters learn topologies and the leader from gossip, through [`Election::learn`] and
//! [`Election::learn_leader`].

mod hard_state;
mod message;
mod pending_sync;
mod replication;
mod voting;

use std::collections::BTreeMap;
use std::sync::Arc;

use self::ElectionMessage::{
    Heartbeat, PreVoteAnswer, PreVoteRequest, Progress, Propose, VoteAnswer, VoteRequest,
};
use super::quorum::Tally;
use crate::ring::topology::{Topology, TopologyRecord};
use crate::types::{Duration, Epoch, NodeId, Time};
use hard_state::JointVoters;
use pending_sync::PendingSync;

pub use hard_state::{AcceptedTopology, HardState, LOST_VOTE, TopologyOrder};
pub use message::ElectionMessage;
pub(crate) use message::{ElectionEvent, ElectionOutbox};

/// The timing of elections.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ElectionOptions {
    /// The time between two heartbeats of a leader.
    pub heartbeat: Duration,
    /// The minimum election timeout. It spans several heartbeats, so that one lost heartbeat
    /// triggers no election. A leader also steps down after this long without a majority.
    pub shortest_timeout: Duration,
    /// The longest election timeout. Each timeout is drawn between the two, so that voters seldom
    /// campaign at once. The difference must exceed a round trip plus an fsync.
    pub longest_timeout: Duration,
}

impl Default for ElectionOptions {
    fn default() -> ElectionOptions {
        ElectionOptions {
            heartbeat: Duration::from_millis(100),
            shortest_timeout: Duration::from_millis(500),
            longest_timeout: Duration::SECOND,
        }
    }
}

/// The time in which a connected majority of voters has a leader that is ready to propose
/// (ELECT-3).
///
/// It assumes the default options, messages and syncs of at most 50 ms, and one lost message in
/// twenty. It held in 999 of 1,000 seeds. An old leader without answers steps down after the
/// shortest timeout, and the others campaign within the longest. A split vote, a lost request, or
/// the campaign of a lagging node each cost another longest timeout. The bound allows for three of
/// these. More are rare, but possible.
pub const ELECTION_BOUND: Duration = Duration::from_secs(5);

/// The minimum number of terms, epochs and node ids that [an appointment](self#an-appointment)
/// skips: far more than a cluster uses while some of its nodes are down.
pub const APPOINTMENT_GAP: u64 = 10_000;

/// The reason why a proposal was rejected. Nothing was changed or sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum NotReady {
    /// Ask the leader, or wait for an election.
    #[error("this node is not the leader")]
    NotLeader,
    /// Try again when the previous proposal is committed.
    #[error("the previous proposal is not committed yet")]
    Busy,
    /// Build the proposal again from the committed topology.
    #[error("the proposal does not follow from the newest topology")]
    Epoch,
    /// The proposal has no voters, so no topology could ever follow it.
    #[error("the proposal has no voters")]
    Voters,
}

/// The election state of one node. See the [module docs](self), and `scripts/` for examples.
#[derive(Clone, Debug)]
pub struct Election {
    me: NodeId,
    options: ElectionOptions,
    state: HardState,
    /// The newest topology that is known to be committed.
    committed: Arc<Topology>,
    has_lost_vote: bool,
    role: Role,
    /// The leader of this term, and the time at which it was last heard.
    leader: Option<(NodeId, Time)>,
    /// When the next campaign starts, unless the node hears from a leader first.
    deadline: Time,
    /// The newest term and its leader according to gossip.
    gossiped_leader: Option<(u64, NodeId)>,
    /// Tracks the fsyncs of `state`, and holds back the messages that wait for them.
    sync: PendingSync,
}

#[derive(Clone, Debug)]
enum Role {
    Follower,
    /// Collects pre-votes.
    PreCandidate(Tally),
    /// Collects votes.
    Candidate(Tally),
    Leader(Leadership),
}

/// The state of a leader. Its proposal is the topology that its own hard state has accepted.
#[derive(Clone, Debug)]
struct Leadership {
    /// The voters that have durably accepted the proposal.
    acks: Tally,
    is_committed: bool,
    next_heartbeat: Time,
    /// The time of each voter's last reply.
    last_heard: BTreeMap<NodeId, Time>,
}

impl Election {
    /// Starts or restarts the election state of `me`. `state` comes from [`HardState::from_wal`],
    /// and is `None` if the node has [lost its vote](self#a-lost-vote). `committed` is the newest
    /// topology that the node knows to be committed. `rng` returns 64 random bits per call.
    pub fn new(
        me: NodeId,
        state: Option<HardState>,
        committed: Arc<Topology>,
        options: ElectionOptions,
        now: Time,
        rng: &mut dyn FnMut() -> u64,
    ) -> Election {
        let has_lost_vote = state.is_none();
        let state = state.unwrap_or_default();
        let sync = PendingSync::new(state.newest(&committed));
        let mut election = Election {
            me,
            options,
            state,
            committed,
            has_lost_vote,
            role: Role::Follower,
            leader: None,
            deadline: now,
            gossiped_leader: None,
            sync,
        };
        election.await_leader(now, rng);
        election
    }

    /// Handles a message. Late, repeated and reordered messages are harmless.
    pub(crate) fn on_message(
        &mut self,
        now: Time,
        from: NodeId,
        message: ElectionMessage,
        rng: &mut dyn FnMut() -> u64,
        out: &mut ElectionOutbox,
    ) {
        if self.has_lost_vote {
            return;
        }

        // A message from a higher term makes this node a follower in that term.
        if message.term() > self.state.term {
            // A leader's election timer does not run, so its old deadline would start a campaign at
            // once.
            if self.is_leader() {
                self.reset_timer(now, rng);
            }
            self.step_down(out);
            self.enter_term(message.term(), None, out);
        }

        let term = self.state.term;
        let is_current = message.term() == term;
        match message {
            PreVoteRequest { prospective, newest, .. } => {
                // The sender asks whether it would get this vote in the term `prospective`.
                // A pre-vote binds nobody, so nothing is persisted before the answer.
                let granted =
                    prospective > term && newest >= self.newest() && !self.hears_leader(now);
                out.messages.push((from, PreVoteAnswer { term, prospective, granted }));
            }
            // `prospective` alone does not tell the term of the request, because a node also asks
            // for the term after one that it knows only from gossip.
            PreVoteAnswer { prospective, granted: true, .. }
                if is_current && prospective == self.next_term() =>
            {
                self.on_pre_vote(now, from, rng, out);
            }
            VoteRequest { newest, .. } if is_current && self.may_vote(from, newest) => {
                self.vote(now, from, rng, out)
            }
            VoteRequest { .. } => out.messages.push((from, VoteAnswer { term, granted: false })),
            VoteAnswer { granted, .. } if is_current => self.on_vote(now, from, granted, out),
            Heartbeat { committed, .. } if is_current => {
                self.follow(now, from, rng);
                self.on_heartbeat(from, committed, out);
            }
            Propose { topology, former, .. } if is_current => {
                self.follow(now, from, rng);
                self.on_propose(from, AcceptedTopology { term, topology, former }, out);
            }
            // The old leader learns the term from the answer, and steps down.
            Heartbeat { .. } | Propose { .. } => self.report_progress(from, out),
            Progress { newest, .. } if is_current => self.on_progress(now, from, newest, out),
            // Outdated replies and refused pre-votes change nothing.
            PreVoteAnswer { .. } | VoteAnswer { .. } | Progress { .. } => {}
        }
    }

    /// Sends heartbeats or starts a campaign, if one is due.
    pub(crate) fn on_time(
        &mut self,
        now: Time,
        rng: &mut dyn FnMut() -> u64,
        out: &mut ElectionOutbox,
    ) {
        if now < self.wake_at() {
            return;
        }

        if self.is_leader() {
            self.heartbeat(now, rng, out);
        } else if self.sync.is_idle() {
            self.pre_campaign(now, rng, out);
        } else {
            // The previous hard state is still unsynced, so a new term would only add to the disk's
            // backlog.
            self.reset_timer(now, rng);
        }
    }

    /// Returns the time at which [`Election::on_time`] is due; never, for a node that neither leads
    /// nor votes.
    pub(crate) fn wake_at(&self) -> Time {
        match &self.role {
            Role::Leader(leadership) => leadership.next_heartbeat,
            _ if self.voters().contains(self.me) && !self.has_lost_vote => self.deadline,
            _ => Time::NEVER,
        }
    }

    /// Reports that the driver has synced the hard state that [`ElectionOutbox::persist`] numbered
    /// `serial`, and with it all earlier ones.
    pub(crate) fn on_durable(&mut self, now: Time, serial: u64, out: &mut ElectionOutbox) {
        // The mark of the lost vote has replaced that hard state on disk.
        if self.has_lost_vote {
            return;
        }

        self.sync.on_durable(serial, self.newest(), out);
        // The node's own vote and acceptance count only now that a crash cannot undo them.
        match self.role {
            Role::Candidate(_) if self.sync.is_idle() => self.on_vote(now, self.me, true, out),
            Role::Leader(_) if self.sync.is_idle() => self.on_accepted(self.me, out),
            _ => {}
        }
    }

    /// Proposes `topology`, the successor of [`Election::committed`]. [`ElectionEvent::Committed`]
    /// reports success. If this node is deposed first, the next leader may or may not commit it.
    ///
    /// # Errors
    /// See [`NotReady`].
    pub(crate) fn propose(
        &mut self,
        now: Time,
        topology: Arc<Topology>,
        out: &mut ElectionOutbox,
    ) -> Result<(), NotReady> {
        let old_voters = &self.committed.record().voters;
        let new_voters = &topology.record().voters;
        if !self.is_leader() {
            return Err(NotReady::NotLeader);
        }
        if !self.is_ready_to_propose() {
            return Err(NotReady::Busy);
        }
        if Some(topology.epoch().0) != self.committed.epoch().0.checked_add(1) {
            return Err(NotReady::Epoch);
        }
        if new_voters.is_empty() {
            return Err(NotReady::Voters);
        }

        // If the voters change, the old ones must agree too. Otherwise each set could commit a
        // topology of its own.
        let former = if old_voters == new_voters { Vec::new() } else { old_voters.clone() };
        self.replicate(now, topology, former, out);
        Ok(())
    }

    /// Makes [an appointment](self#an-appointment) of the topology `record`, whose voters include
    /// this node. The node then campaigns as usual. Repeating the call changes nothing.
    ///
    /// If the node has lost its vote, it gets it back. `lost_up_to` bounds the terms and the epochs
    /// that it may have forgotten.
    pub(crate) fn appoint(
        &mut self,
        now: Time,
        mut record: TopologyRecord,
        lost_up_to: TopologyOrder,
        rng: &mut dyn FnMut() -> u64,
        out: &mut ElectionOutbox,
    ) {
        let is_repeated =
            self.appointment().is_some_and(|topology| topology.record().voters == record.voters);
        if is_repeated && !self.has_lost_vote {
            return;
        }

        let mut term = self.term();
        let mut epoch = self.newest().epoch.max(self.committed.epoch());
        if self.has_lost_vote {
            term = term.max(lost_up_to.term);
            epoch = epoch.max(lost_up_to.epoch);
            self.has_lost_vote = false;
        }

        // This node may fail too, and the operator then has another survivor make an appointment.
        // Scaling the gap by the node id keeps the terms of the two appointments apart.
        let gap = APPOINTMENT_GAP * u64::from(self.me.0);
        term += gap;
        record.epoch = Epoch(epoch.0 + gap);
        // Ids skip the plain gap. Scaled by an id, they would overflow after a few appointments.
        record.next_node = NodeId(record.next_node.0.saturating_add(APPOINTMENT_GAP as u32));
        let topology = Arc::new(Topology::new(record));

        self.step_down(out);
        self.state.accepted = Some(AcceptedTopology { term, topology, former: Vec::new() });
        self.enter_term(term, None, out);
        self.reset_timer(now, rng);
    }

    /// Returns the appointment that this node has accepted, until it knows that it is committed.
    pub fn appointment(&self) -> Option<&Arc<Topology>> {
        self.state.appointment_after(self.committed.epoch())
    }

    /// Records a committed topology that was learned outside elections. Ignores older ones.
    pub(crate) fn learn(
        &mut self,
        now: Time,
        topology: Arc<Topology>,
        rng: &mut dyn FnMut() -> u64,
        out: &mut ElectionOutbox,
    ) {
        if topology.epoch() > self.committed.epoch() {
            self.committed = topology;
            // A leader knows its own commits first, so this one is from another leader.
            self.step_down(out);
            self.await_leader(now, rng);
        }
    }

    /// Records a leader that is known from gossip.
    ///
    /// A non-voter enters the leader's term durably: if it later becomes a voter, it must not
    /// campaign in a term that had a leader.
    ///
    /// A voter learns terms from the other voters, so for it the gossip changes only the results of
    /// [`Election::leader`] and [`Election::term`], until its election timer fires.
    pub(crate) fn learn_leader(&mut self, term: u64, leader: NodeId, out: &mut ElectionOutbox) {
        self.gossiped_leader = self.gossiped_leader.max(Some((term, leader)));
        if term > self.state.term && !self.has_lost_vote && !self.voters().contains(self.me) {
            self.enter_term(term, None, out);
        }
    }

    /// Notifies `leader` if the `term` that it claims in its own gossip is over.
    ///
    /// Voters do this in heartbeat replies, but non-voters get no heartbeats. A sole voter whose
    /// disk was rolled back has forgotten its latest terms, and nodes that remember them would
    /// otherwise never follow it.
    pub(crate) fn correct_leader(&self, term: u64, leader: NodeId, out: &mut ElectionOutbox) {
        if term < self.state.term && !self.has_lost_vote && !self.voters().contains(self.me) {
            self.report_progress(leader, out);
        }
    }

    /// Stops voting, because the node has found that it [lost its vote](self#a-lost-vote).
    pub(crate) fn lose_vote(&mut self, out: &mut ElectionOutbox) {
        self.step_down(out);
        self.has_lost_vote = true;
        self.leader = None;
        self.sync.deferred.clear();
        // The accepted topology is no longer on disk, so it must not be reported to a leader later.
        self.sync.newest = TopologyOrder { term: 0, epoch: self.committed.epoch() };
    }

    /// Restores a lost vote for the terms after `term`. The leader of `term` must have proposed
    /// [`Election::committed`] after the loss.
    pub(crate) fn regain_vote(
        &mut self,
        now: Time,
        term: u64,
        rng: &mut dyn FnMut() -> u64,
        out: &mut ElectionOutbox,
    ) {
        if !self.has_lost_vote {
            return;
        }

        let accepted =
            AcceptedTopology { term, topology: Arc::clone(&self.committed), former: Vec::new() };
        // It may have voted in this term. A vote for itself keeps it from voting again.
        self.state = HardState { term, vote: Some(self.me), accepted: Some(accepted) };
        self.has_lost_vote = false;
        self.sync.persist(&self.state, out);
        self.reset_timer(now, rng);
    }

    /// Makes the election timer fire at once. A cluster that is starting has no leader to wait for.
    pub(crate) fn hurry(&mut self, now: Time) {
        self.deadline = now;
    }

    /// Returns the leader, as far as this node knows.
    pub fn leader(&self) -> Option<NodeId> {
        let direct_leader = self.leader.map(|(leader, _)| leader);
        match self.gossiped_leader {
            Some((term, leader)) if term > self.state.term => Some(leader),
            Some((term, leader)) if term == self.state.term => direct_leader.or(Some(leader)),
            _ => direct_leader,
        }
    }

    /// Returns the newest term that this node knows of.
    pub fn term(&self) -> u64 {
        match self.gossiped_leader {
            Some((gossiped_term, _)) => gossiped_term.max(self.state.term),
            None => self.state.term,
        }
    }

    pub fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// Returns `true` if this node leads, and all its proposals are committed.
    pub fn is_ready_to_propose(&self) -> bool {
        matches!(&self.role, Role::Leader(leadership) if leadership.is_committed)
    }

    /// Returns `true` if this node has [lost its vote](self#a-lost-vote).
    pub fn has_lost_vote(&self) -> bool {
        self.has_lost_vote
    }

    /// Returns the newest topology that is known to be committed.
    pub fn committed(&self) -> &Arc<Topology> {
        &self.committed
    }

    /// Returns the hard state, which may not be synced yet.
    pub fn hard_state(&self) -> &HardState {
        &self.state
    }

    fn enter_term(&mut self, term: u64, vote: Option<NodeId>, out: &mut ElectionOutbox) {
        assert!(term > self.state.term, "terms only rise");
        self.state.term = term;
        self.state.vote = vote;
        self.leader = None;
        // Deferred messages belong to the old term, so their receivers would ignore them.
        self.sync.deferred.clear();
        self.sync.persist(&self.state, out);
    }

    /// Ends this node's leadership or campaign.
    fn step_down(&mut self, out: &mut ElectionOutbox) {
        if self.is_leader() {
            out.events.push(ElectionEvent::Deposed { term: self.state.term });
            self.leader = None;
        }
        self.role = Role::Follower;
    }

    /// Handles any message from this term's leader.
    fn follow(&mut self, now: Time, leader: NodeId, rng: &mut dyn FnMut() -> u64) {
        self.role = Role::Follower;
        self.leader = Some((leader, now));
        self.reset_timer(now, rng);
    }

    /// Returns `true` if this node leads, or has heard from the leader within the shortest timeout.
    fn hears_leader(&self, now: Time) -> bool {
        let Some((_, heard_at)) = self.leader else { return false };
        self.is_leader() || now.since(heard_at) < self.options.shortest_timeout
    }

    /// Starts the election timer. A sole voter does not wait.
    fn await_leader(&mut self, now: Time, rng: &mut dyn FnMut() -> u64) {
        self.reset_timer(now, rng);
        if self.voters().nodes().eq([self.me]) {
            self.deadline = now;
        }
    }

    fn reset_timer(&mut self, now: Time, rng: &mut dyn FnMut() -> u64) {
        let ElectionOptions { shortest_timeout, longest_timeout, .. } = self.options;
        // Random timeouts make split votes unlikely.
        let spread = (longest_timeout - shortest_timeout).as_micros().saturating_add(1);
        self.deadline = now + shortest_timeout + Duration::from_micros(rng() % spread);
    }

    /// Returns the position of the newest topology that this node has accepted, synced or not.
    fn newest(&self) -> TopologyOrder {
        self.state.newest(&self.committed)
    }

    /// Returns the accepted topology, if it is newer than the committed one.
    pub fn uncommitted(&self) -> Option<&AcceptedTopology> {
        let accepted = self.state.accepted.as_ref()?;
        if accepted.topology.epoch() > self.committed.epoch() { Some(accepted) } else { None }
    }

    /// Returns the voters whose majorities elect a leader and commit a proposal, as far as this
    /// node knows.
    fn voters(&self) -> JointVoters<'_> {
        match self.uncommitted() {
            Some(accepted) => {
                JointVoters { voters: &accepted.topology.record().voters, former: &accepted.former }
            }
            None => JointVoters { voters: &self.committed.record().voters, former: &[] },
        }
    }

    /// Returns the other voters.
    fn peers(&self) -> Vec<NodeId> {
        self.voters().nodes().filter(|node| *node != self.me).collect()
    }
}

#[cfg(test)]
mod tests;
