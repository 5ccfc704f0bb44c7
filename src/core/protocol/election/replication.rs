//! Replicates a proposed topology from the leader to the voters, and commits it. Heartbeats carry
//! the progress.
//!
//! ```text
//! leader                             voter
//! replicate      --Propose------>    on_propose: accepts the topology, and fsyncs it
//! on_progress    <--Progress-----
//! on_accepted: commits at a majority
//!                --Heartbeat---->    on_heartbeat: commits too
//! ```
//!
//! A proposal is *open* from `replicate` until its commit. There is at most one at a time.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::ElectionMessage::{Heartbeat, Progress, Propose};
use super::{
    AcceptedTopology, Election, ElectionEvent, ElectionOutbox, Leadership, Role, TopologyOrder,
};
use crate::protocol::quorum::VoteResult;
use crate::ring::topology::Topology;
use crate::types::{Epoch, NodeId, Time};

/// The leader's side.
impl Election {
    /// Becomes leader and re-proposes the newest topology. A topology from an older term can still
    /// be replaced until a majority has accepted it in the current term (Raft, section 5.4.2).
    pub(super) fn lead(&mut self, now: Time, out: &mut ElectionOutbox) {
        out.events.push(ElectionEvent::Elected { term: self.state.term });
        self.leader = Some((self.me, now));
        match self.uncommitted().cloned() {
            Some(accepted) => self.replicate(now, accepted.topology, accepted.former, out),
            None => self.replicate(now, Arc::clone(&self.committed), Vec::new(), out),
        }
    }

    /// Accepts the `next` topology, and asks the other voters to accept it. `former` has the old
    /// voters if their majority is needed too, and is empty otherwise.
    pub(super) fn replicate(
        &mut self,
        now: Time,
        next: Arc<Topology>,
        former: Vec<NodeId>,
        out: &mut ElectionOutbox,
    ) {
        self.state.accepted =
            Some(AcceptedTopology { term: self.state.term, topology: next, former });
        self.sync.persist(&self.state, out);

        // Keep the reply times, or each proposal would postpone the step-down of a partitioned
        // leader.
        let mut last_heard = if let Role::Leader(old) = &self.role {
            old.last_heard.clone()
        } else {
            BTreeMap::new()
        };
        for peer in self.peers() {
            // A new voter counts as heard until it has had time to answer.
            last_heard.entry(peer).or_insert(now);
            self.send_proposal(peer, out);
        }

        // The leader's own acceptance is not counted yet: `on_durable` does that after the sync.
        let acks = self.voters().tally();
        let next_heartbeat = now + self.options.heartbeat;
        self.role =
            Role::Leader(Leadership { acks, is_committed: false, next_heartbeat, last_heard });
    }

    /// Sends heartbeats, or steps down if no majority has answered recently.
    pub(super) fn heartbeat(
        &mut self,
        now: Time,
        rng: &mut dyn FnMut() -> u64,
        out: &mut ElectionOutbox,
    ) {
        let mut live_voters = self.voters().tally();
        let Role::Leader(leadership) = &mut self.role else { return };
        leadership.next_heartbeat = now + self.options.heartbeat;

        for (&node, &heard_at) in &leadership.last_heard {
            if now.since(heard_at) < self.options.shortest_timeout {
                live_voters.ack(node);
            }
        }
        live_voters.ack(self.me);

        if live_voters.verdict() == VoteResult::Won {
            self.send_heartbeats(self.peers(), out);
        } else {
            self.step_down(out);
            self.reset_timer(now, rng);
        }
    }

    /// Handles a voter's reply in this term. A voter that lags gets the proposal again.
    pub(super) fn on_progress(
        &mut self,
        now: Time,
        from: NodeId,
        newest: TopologyOrder,
        out: &mut ElectionOutbox,
    ) {
        if !self.voters().contains(from) {
            return;
        }
        let Role::Leader(leadership) = &mut self.role else { return };

        leadership.last_heard.insert(from, now);
        if newest == self.newest() {
            self.on_accepted(from, out);
        } else {
            self.send_proposal(from, out);
        }
    }

    /// Records that `voter` has durably accepted the proposal, and commits it if that makes a
    /// majority.
    pub(super) fn on_accepted(&mut self, voter: NodeId, out: &mut ElectionOutbox) {
        let Role::Leader(leadership) = &mut self.role else { return };
        leadership.acks.ack(voter);
        if leadership.is_committed || leadership.acks.verdict() != VoteResult::Won {
            return;
        }
        leadership.is_committed = true;

        // Collect the peers before committing, because voters that this topology removes must be
        // told too.
        let peers = self.peers();
        self.commit(out);
        self.send_heartbeats(peers, out);

        // A leader that has removed itself from the voters leads only until the commit.
        if !self.voters().contains(self.me) {
            self.step_down(out);
        }
    }

    fn send_proposal(&self, to: NodeId, out: &mut ElectionOutbox) {
        if let Some(AcceptedTopology { term, topology, former }) = self.state.accepted.clone() {
            out.messages.push((to, Propose { term, topology, former }));
        }
    }

    fn send_heartbeats(&self, peers: Vec<NodeId>, out: &mut ElectionOutbox) {
        // A voter keeps only one accepted topology, and an open proposal replaces it. So the
        // previous commit is no longer announced.
        let committed =
            if self.is_ready_to_propose() { Some(self.committed.epoch()) } else { None };
        for peer in peers {
            out.messages.push((peer, Heartbeat { term: self.state.term, committed }));
        }
    }
}

/// The voter's side.
impl Election {
    pub(super) fn on_heartbeat(
        &mut self,
        from: NodeId,
        committed: Option<Epoch>,
        out: &mut ElectionOutbox,
    ) {
        // The term must match too: this node may have accepted another topology of that epoch from
        // an earlier leader.
        if let Some(epoch) = committed
            && self.newest() == (TopologyOrder { term: self.state.term, epoch })
        {
            self.commit(out);
        }
        self.report_progress(from, out);
    }

    pub(super) fn on_propose(
        &mut self,
        from: NodeId,
        proposal: AcceptedTopology,
        out: &mut ElectionOutbox,
    ) {
        // A committed topology is never abandoned. Only an operator's appointment of new voters can
        // put this node's commit ahead of the leader's proposal.
        let is_before_commit = proposal.topology.epoch() < self.committed.epoch();
        let is_new = proposal.position() > self.newest();
        if is_new && !is_before_commit {
            self.state.accepted = Some(proposal);
            self.sync.persist(&self.state, out);
        }
        // This reply may complete the majority, so `sync` holds it back until the fsync is done.
        self.sync.send(from, Progress { term: self.state.term, newest: self.newest() }, out);
    }

    /// Sends the newest topology that this node has durably accepted.
    pub(super) fn report_progress(&self, to: NodeId, out: &mut ElectionOutbox) {
        out.messages.push((to, Progress { term: self.state.term, newest: self.sync.newest }));
    }

    /// Commits the accepted topology, unless it is committed already.
    fn commit(&mut self, out: &mut ElectionOutbox) {
        if let Some(accepted) = self.uncommitted() {
            self.committed = Arc::clone(&accepted.topology);
            out.events.push(ElectionEvent::Committed(Arc::clone(&self.committed)));
        }
    }
}
