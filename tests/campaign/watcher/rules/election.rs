//! ELECT-1: one leader per term, one vote per voter and term, and promises are on disk before they
//! are sent. ELECT-2: a message of an older term changes nothing.
//!
//! The checker remembers every vote and every leader that it sees in a message. It compares them
//! with what a power loss would leave on the disk, not with the node's memory.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use kvsim_core::types::{Epoch, Invariant, NodeId, Violation};
use kvsim_sim::check::rules::election::VoterPromises;

/// All the state in a voter's memory that an election message can change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VoterState {
    /// Its promises.
    pub promised: VoterPromises,
    /// The leader that it knows, and true if it leads itself.
    pub leader: (Option<NodeId>, bool),
    /// The newest epoch that it knows to be committed.
    pub committed: Epoch,
}

impl fmt::Display for VoterState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let leader = match self.leader.0 {
            Some(node) => format!("node {}", node.0),
            None => "nobody".to_owned(),
        };
        write!(f, "{} (led by {leader}, epoch {} committed)", self.promised, self.committed.0)
    }
}

/// Checks elections, message by message.
#[derive(Debug, Default)]
pub struct ElectionChecker {
    /// The candidate of each term and voter.
    votes: BTreeMap<(u64, NodeId), NodeId>,
    leaders: BTreeMap<u64, NodeId>,
    /// The terms that a node has won as the only voter, each with that node.
    won_alone: BTreeSet<(u64, NodeId)>,
    /// The votes, by term and voter, that were lost in a way that no program could notice.
    lost: BTreeSet<(u64, NodeId)>,
    /// The terms in which such a vote was given again. Such a term can have two leaders.
    split_terms: BTreeSet<u64>,
    /// The votes, by term and voter, that damage has taken from a voter who knows of the damage.
    forgotten: BTreeSet<(u64, NodeId)>,
    /// The newest term when checking began. Votes up to this term may have gone unseen.
    pub first_term: u64,
    /// The number of promises, votes and leaders checked (ELECT-1).
    pub promises: u64,
    /// The number of messages of an older term checked (ELECT-2).
    pub stale: u64,
}

impl ElectionChecker {
    /// Checks a vote that `voter` sends to `candidate`, or gives itself, while its disk holds
    /// `on_disk`.
    pub fn on_vote(
        &mut self,
        voter: NodeId,
        candidate: NodeId,
        term: u64,
        on_disk: VoterPromises,
    ) -> Vec<Violation> {
        self.promises += 1;
        let mut findings = Vec::new();
        if (on_disk.term, on_disk.vote) != (term, Some(candidate)) {
            let subject = format!("sends its vote in term {term}");
            let expected = VoterPromises { term, vote: Some(candidate), accepted: None };
            let found = format!("{on_disk} on its disk");
            findings.push(
                Violation::new(Invariant::Elect1, subject, found, expected).by(&[voter, candidate]),
            );
        }

        if self.forgotten.remove(&(term, voter)) && !self.leaders.contains_key(&term) {
            // The old vote counts no more. If it elects its candidate after all, that leader is
            // short of a vote.
            self.votes.remove(&(term, voter));
        }

        let first = *self.votes.entry((term, voter)).or_insert(candidate);
        if first == candidate {
            return findings;
        }
        if self.lost.contains(&(term, voter)) {
            // The voter cannot know of its first vote, so neither it nor a second leader is at
            // fault.
            self.split_terms.insert(term);
        } else {
            let subject = format!("votes in term {term}");
            findings.push(
                Violation::new(Invariant::Elect1, subject, "votes for two candidates", "one")
                    .by(&[voter, first, candidate]),
            );
        }
        findings
    }

    /// Checks that the disk of `voter` holds the term and epoch of a topology that it says it has
    /// accepted.
    pub fn on_acceptance(
        &mut self,
        voter: NodeId,
        accepted: (u64, Epoch),
        on_disk: VoterPromises,
    ) -> Option<Violation> {
        self.promises += 1;
        let (term, Epoch(epoch)) = accepted;
        // Term 0 stands for a topology that no leader proposed to this node: it has only learned of
        // the commit.
        if term == 0 || on_disk.accepted >= Some(accepted) {
            return None;
        }
        let subject = "reports that it accepted a topology";
        let found = format!("{on_disk} on its disk");
        let expected = format!("epoch {epoch} of term {term} or newer");
        Some(Violation::new(Invariant::Elect1, subject, found, expected).by(&[voter]))
    }

    /// Notes that the cluster begins anew, and may use the old terms again.
    pub fn on_founded(&mut self) {
        self.leaders.clear();
        self.votes.clear();
        self.won_alone.clear();
        self.lost.clear();
        self.forgotten.clear();
    }

    /// Notes that `voter` has lost its promises unnoticed, so it may vote again in the terms in
    /// which it has voted.
    pub fn on_lost(&mut self, voter: NodeId) {
        self.lost.extend(self.votes.keys().filter(|(_, other)| *other == voter));
        // Its disk was the whole majority of these terms, so later voters need not know that they
        // have had a leader.
        for (term, _) in self.won_alone.extract_if(.., |(_, leader)| *leader == voter) {
            self.leaders.remove(&term);
        }
    }

    /// Notes that `voter` has lost its promises, and knows it.
    ///
    /// The leader that restores it may have a lower term than a campaign that failed earlier. So it
    /// may vote once more in a term that had no leader. Its old vote can elect nobody by then: see
    /// `protocol::election`.
    pub fn on_forgotten(&mut self, voter: NodeId) {
        self.forgotten.extend(self.votes.keys().filter(|(_, other)| *other == voter));
    }

    /// Checks that a majority of `voters` has elected `leader`.
    pub fn on_elected(&mut self, leader: NodeId, term: u64, voters: &[NodeId]) -> Vec<Violation> {
        let mut findings: Vec<_> = self.on_leader(leader, term).into_iter().collect();
        if voters == [leader] {
            self.won_alone.insert((term, leader));
        }
        let may_have_voted = |voter| {
            self.lost.contains(&(term, voter)) || self.votes.get(&(term, voter)) == Some(&leader)
        };
        // The leader may never have sent its own vote.
        let votes =
            voters.iter().filter(|voter| **voter == leader || may_have_voted(**voter)).count();
        if term > self.first_term && votes * 2 <= voters.len() {
            let found = format!("{votes} of {} votes", voters.len());
            findings.push(
                Violation::new(
                    Invariant::Elect1,
                    format!("leads term {term}"),
                    found,
                    voters.len() / 2 + 1,
                )
                .by(&[leader]),
            );
        }
        findings
    }

    /// Returns false if `term` may have two leaders through no fault of theirs.
    pub fn is_accountable(&self, term: u64) -> bool {
        !self.split_terms.contains(&term)
    }

    /// Checks that `leader` is the only node that acts as the leader of `term`.
    pub fn on_leader(&mut self, leader: NodeId, term: u64) -> Option<Violation> {
        self.promises += 1;
        if !self.is_accountable(term) {
            return None;
        }
        let first = *self.leaders.entry(term).or_insert(leader);
        if first == leader {
            return None;
        }
        let subject = format!("lead term {term}");
        Some(Violation::new(Invariant::Elect1, subject, "two leaders", "one").by(&[first, leader]))
    }

    /// Checks that a message has not lowered the term of `node`, and has changed nothing if its
    /// `term` is over.
    pub fn on_message(
        &mut self,
        node: NodeId,
        term: u64,
        before: &VoterState,
        after: &VoterState,
    ) -> Option<Violation> {
        let is_stale = term < before.promised.term;
        if is_stale {
            self.stale += 1;
        }
        let expected = if is_stale && before != after {
            before.to_string()
        } else if after.promised.term < before.promised.term {
            format!("term {} or later", before.promised.term)
        } else {
            return None;
        };
        let subject = format!("handles a message of term {term}");
        Some(Violation::new(Invariant::Elect2, subject, after, expected).by(&[node]))
    }
}

#[cfg(test)]
mod tests;
