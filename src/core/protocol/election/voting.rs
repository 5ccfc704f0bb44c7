//! Campaigns: pre-votes, then votes.
//!
//! A request carries `newest`, the position of the newest topology that the candidate has accepted.
//! It takes the place of Raft's last log term and index.

use super::ElectionMessage::{PreVoteRequest, VoteAnswer, VoteRequest};
use super::{Election, ElectionOutbox, Role, TopologyOrder};
use crate::protocol::quorum::VoteResult;
use crate::types::{NodeId, Time};

impl Election {
    /// Asks the voters whether they would elect this node. Called when the election timer fires.
    pub(super) fn pre_campaign(
        &mut self,
        now: Time,
        rng: &mut dyn FnMut() -> u64,
        out: &mut ElectionOutbox,
    ) {
        self.role = Role::PreCandidate(self.voters().tally());
        self.leader = None;
        // Forget the leader known from gossip too, unless its term is newer than this node's:
        // `next_term` must stay above that term.
        self.gossiped_leader.take_if(|(term, _)| *term <= self.state.term);
        self.reset_timer(now, rng);

        let request = PreVoteRequest {
            term: self.state.term,
            prospective: self.next_term(),
            newest: self.newest(),
        };
        for peer in self.peers() {
            out.messages.push((peer, request.clone()));
        }
        self.on_pre_vote(now, self.me, rng, out);
    }

    /// Counts a granted pre-vote, and campaigns if it makes a majority.
    pub(super) fn on_pre_vote(
        &mut self,
        now: Time,
        from: NodeId,
        rng: &mut dyn FnMut() -> u64,
        out: &mut ElectionOutbox,
    ) {
        let Role::PreCandidate(votes) = &mut self.role else { return };
        votes.ack(from);
        if votes.verdict() == VoteResult::Won {
            self.campaign(now, rng, out);
        }
    }

    /// Returns a term above every known term, including those learned from gossip.
    pub(super) fn next_term(&self) -> u64 {
        self.term() + 1
    }

    /// Becomes a candidate in the next term. Its own vote counts once it is durable.
    pub(super) fn campaign(
        &mut self,
        now: Time,
        rng: &mut dyn FnMut() -> u64,
        out: &mut ElectionOutbox,
    ) {
        self.enter_term(self.next_term(), Some(self.me), out);
        self.role = Role::Candidate(self.voters().tally());
        self.reset_timer(now, rng);
        for peer in self.peers() {
            // Persist before sending, so that a crash cannot roll back the term or the topology
            // claimed here.
            self.sync.send(peer, VoteRequest { term: self.state.term, newest: self.newest() }, out);
        }
    }

    /// Returns `true` if this node's vote is free or already the candidate's, and the candidate's
    /// `newest` topology is at least as new as this node's.
    pub(super) fn may_vote(&self, candidate: NodeId, newest: TopologyOrder) -> bool {
        self.state.vote.is_none_or(|vote| vote == candidate) && newest >= self.newest()
    }

    /// Grants this term's vote to the candidate `to`.
    pub(super) fn vote(
        &mut self,
        now: Time,
        to: NodeId,
        rng: &mut dyn FnMut() -> u64,
        out: &mut ElectionOutbox,
    ) {
        // A repeated request from the same candidate gets the same reply, without another fsync.
        if self.state.vote.is_none() {
            self.state.vote = Some(to);
            self.role = Role::Follower;
            self.reset_timer(now, rng);
            self.sync.persist(&self.state, out);
        }
        // Persist before replying (ELECT-1): after a crash it must not vote again in this term.
        self.sync.send(to, VoteAnswer { term: self.state.term, granted: true }, out);
    }

    /// Counts the reply to a vote request of this term.
    pub(super) fn on_vote(
        &mut self,
        now: Time,
        from: NodeId,
        granted: bool,
        out: &mut ElectionOutbox,
    ) {
        let Role::Candidate(votes) = &mut self.role else { return };
        if granted {
            votes.ack(from);
        } else {
            votes.fail(from);
        }

        match votes.verdict() {
            // If its own vote is not synced yet, `on_durable` completes the election.
            VoteResult::Won if self.sync.is_idle() => self.lead(now, out),
            VoteResult::Lost => self.role = Role::Follower,
            VoteResult::Won | VoteResult::Pending => {}
        }
    }
}
