//! ELECT-1: one leader per term, one vote per voter and term, and promises are on disk before they are sent.
//! ELECT-2: a message of an older term changes nothing. ELECT-3: a majority that can elect a leader does so.
//!
//! The checker remembers every vote and every leader that it sees in a message. It compares them with what a power loss
//! would leave on the disk, not with the node's memory.
//!
//! Caveat: an operator who appoints voters declares the former ones dead. Those are not checked if they return.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::Finding;
use crate::types::{Epoch, NodeId};

/// The state that a voter must keep durably.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct VoterPromises {
    /// The newest term.
    pub term: u64,
    /// The vote in that term.
    pub vote: Option<NodeId>,
    /// The term and epoch of the newest accepted topology.
    pub accepted: Option<(u64, Epoch)>,
}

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

impl fmt::Display for VoterPromises {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let vote = self.vote.map_or_else(|| "no vote".to_owned(), |node| format!("a vote for node {}", node.0));
        write!(f, "term {} with {vote}", self.term)?;
        if let Some((term, epoch)) = self.accepted {
            write!(f, " and epoch {} of term {term}", epoch.0)?;
        }
        Ok(())
    }
}

impl fmt::Display for VoterState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let leader = self.leader.0.map_or_else(|| "nobody".to_owned(), |node| format!("node {}", node.0));
        write!(f, "{} (led by {leader}, epoch {} committed)", self.promised, self.committed.0)
    }
}

/// Checks elections, message by message.
#[derive(Debug, Default)]
pub struct ElectionChecker {
    /// The candidate of each term and voter.
    votes: BTreeMap<(u64, NodeId), NodeId>,
    leaders: BTreeMap<u64, NodeId>,
    /// The votes, by term and voter, that were lost in a way that no program could notice.
    lost: BTreeSet<(u64, NodeId)>,
    /// The terms in which such a vote was given again. Such a term can have two leaders.
    split_terms: BTreeSet<u64>,
    /// The votes, by term and voter, that damage has taken from a voter who knows of the damage.
    forgotten: BTreeSet<(u64, NodeId)>,
    /// The voters that an operator has declared dead.
    dismissed: BTreeSet<NodeId>,
    /// The newest term when checking began. Votes up to this term may have gone unseen.
    pub first_term: u64,
    /// The number of promises, votes and leaders checked (ELECT-1).
    pub promises: u64,
    /// The number of messages of an older term checked (ELECT-2).
    pub stale: u64,
}

impl ElectionChecker {
    /// Checks a vote that `voter` sends to `candidate`, or gives itself, while its disk holds `on_disk`.
    pub fn on_vote(&mut self, voter: NodeId, candidate: NodeId, term: u64, on_disk: VoterPromises) -> Vec<Finding> {
        self.promises += 1;
        let mut findings = Vec::new();
        if (on_disk.term, on_disk.vote) != (term, Some(candidate)) {
            let subject = format!("sends its vote in term {term}");
            let expected = VoterPromises { term, vote: Some(candidate), accepted: None };
            let found = format!("{on_disk} on its disk");
            findings.push(Finding::new("ELECT-1", &[voter, candidate], subject, found, expected));
        }

        if self.forgotten.remove(&(term, voter)) && !self.leaders.contains_key(&term) {
            // The old vote counts no more. If it elects its candidate after all, that leader is short of a vote.
            self.votes.remove(&(term, voter));
        }

        let first = *self.votes.entry((term, voter)).or_insert(candidate);
        if first == candidate {
            return findings;
        }
        if self.lost.contains(&(term, voter)) {
            // The voter cannot know of its first vote, so neither it nor a second leader is at fault.
            self.split_terms.insert(term);
        } else {
            let subject = format!("votes in term {term}");
            findings.push(Finding::new(
                "ELECT-1",
                &[voter, first, candidate],
                subject,
                "votes for two candidates",
                "one",
            ));
        }
        findings
    }

    /// Checks that the disk of `voter` holds the term and epoch of a topology that it says it has accepted.
    pub fn on_acceptance(&mut self, voter: NodeId, accepted: (u64, Epoch), on_disk: VoterPromises) -> Option<Finding> {
        self.promises += 1;
        let (term, Epoch(epoch)) = accepted;
        // Term 0 stands for a topology that no leader proposed to this node: it has only learned of the commit.
        (term > 0 && on_disk.accepted < Some(accepted)).then(|| {
            let subject = "reports that it accepted a topology";
            let expected = format!("epoch {epoch} of term {term} or newer");
            Finding::new("ELECT-1", &[voter], subject, format!("{on_disk} on its disk"), expected)
        })
    }

    /// Notes that an operator has replaced the `dismissed` voters. The new voters may not know the old terms, and may
    /// use them again.
    pub fn on_appointed(&mut self, dismissed: impl IntoIterator<Item = NodeId>) {
        self.leaders.clear();
        self.votes.clear();
        self.lost.clear();
        self.forgotten.clear();
        self.dismissed.extend(dismissed);
    }

    /// Notes that a leader has committed these voters. One that was dismissed before is accountable again.
    pub fn on_voters_committed(&mut self, voters: &[NodeId]) {
        self.dismissed.retain(|node| !voters.contains(node));
    }

    /// Notes that `voter` has lost its promises unnoticed, so it may vote again in the terms in which it has voted.
    pub fn on_lost(&mut self, voter: NodeId) {
        self.lost.extend(self.votes.keys().filter(|(_, other)| *other == voter));
    }

    /// Notes that `voter` has lost its promises, and knows it.
    ///
    /// The leader that restores it may have a lower term than a campaign that failed earlier. So it may vote once more
    /// in a term that had no leader. Its old vote [can elect nobody](crate::protocol::election#a-lost-vote) by then.
    pub fn on_forgotten(&mut self, voter: NodeId) {
        self.forgotten.extend(self.votes.keys().filter(|(_, other)| *other == voter));
    }

    /// Checks that a majority of `voters` has elected `leader`.
    pub fn on_elected(&mut self, leader: NodeId, term: u64, voters: &[NodeId]) -> Vec<Finding> {
        let mut findings = Vec::from_iter(self.on_leader(leader, term));
        let may_have_voted =
            |voter| self.lost.contains(&(term, voter)) || self.votes.get(&(term, voter)) == Some(&leader);
        // The leader may never have sent its own vote.
        let votes = voters.iter().filter(|voter| **voter == leader || may_have_voted(**voter)).count();
        if term > self.first_term && votes * 2 <= voters.len() && !self.dismissed.contains(&leader) {
            let found = format!("{votes} of {} votes", voters.len());
            findings.push(Finding::new(
                "ELECT-1",
                &[leader],
                format!("leads term {term}"),
                found,
                voters.len() / 2 + 1,
            ));
        }
        findings
    }

    /// Returns false if an operator has dismissed `leader`, or if `term` may have two leaders through no fault of theirs.
    pub fn is_accountable(&self, leader: NodeId, term: u64) -> bool {
        !self.dismissed.contains(&leader) && !self.split_terms.contains(&term)
    }

    /// Checks that `leader` is the only node that acts as the leader of `term`.
    pub fn on_leader(&mut self, leader: NodeId, term: u64) -> Option<Finding> {
        self.promises += 1;
        if !self.is_accountable(leader, term) {
            return None;
        }
        let first = *self.leaders.entry(term).or_insert(leader);
        (first != leader)
            .then(|| Finding::new("ELECT-1", &[first, leader], format!("lead term {term}"), "two leaders", "one"))
    }

    /// Checks that a message has not lowered the term of `node`, and has changed nothing if its `term` is over.
    pub fn on_message(&mut self, node: NodeId, term: u64, before: &VoterState, after: &VoterState) -> Option<Finding> {
        let has_fallen = after.promised.term < before.promised.term;
        let is_stale = term < before.promised.term;
        self.stale += u64::from(is_stale);
        (has_fallen || (is_stale && before != after)).then(|| {
            let expected =
                if is_stale { before.to_string() } else { format!("term {} or later", before.promised.term) };
            Finding::new("ELECT-2", &[node], format!("handles a message of term {term}"), after, expected)
        })
    }
}

/// ELECT-1: checks the present `leaders`, each with its term, against the readable `disks` of the voters.
pub fn check_leaders(leaders: &[(NodeId, u64)], voters: usize, disks: &[(NodeId, VoterPromises)]) -> Vec<Finding> {
    let mut checker = ElectionChecker::default();
    let mut findings = Vec::new();
    for &(leader, term) in leaders {
        findings.extend(checker.on_leader(leader, term));
        // A voter that has accepted a proposal of this term follows the leader, even if it voted for another node.
        let is_against = |disk: &VoterPromises| {
            let follows = disk.accepted.is_some_and(|(accepted, _)| accepted == term);
            let voted_for_other = disk.term == term && disk.vote.is_some_and(|vote| vote != leader);
            disk.term < term || (voted_for_other && !follows)
        };
        let against = disks.iter().filter(|(_, disk)| is_against(disk)).count();
        // A disk that cannot be read may hold a vote for the leader, so only those against it are counted.
        if voters > 0 && against * 2 >= voters && disks.iter().any(|(node, _)| *node == leader) {
            let found = format!("{against} of {voters} voters with no record of that on disk");
            findings.push(Finding::new("ELECT-1", &[leader], format!("leads term {term}"), found, "fewer than half"));
        }
    }
    findings
}

/// ELECT-2: checks that the memory of a node is not behind its disk. It would break its promises.
pub fn check_memory(node: NodeId, memory: VoterPromises, disk: VoterPromises) -> Option<Finding> {
    let is_behind = memory.term < disk.term || memory.accepted < disk.accepted;
    is_behind.then(|| {
        Finding::new("ELECT-2", &[node], "keeps its promises in memory", memory, format!("{disk}, as on its disk"))
    })
}

/// ELECT-3: checks that there is a leader. `voters` is empty unless they have had the time and the majority to elect one.
pub fn check_elected(voters: &[NodeId], leaders: usize) -> Option<Finding> {
    let subject = "have been connected for longer than an election takes";
    (leaders == 0 && !voters.is_empty()).then(|| Finding::new("ELECT-3", voters, subject, "no leader", "one"))
}

#[cfg(test)]
mod tests;
