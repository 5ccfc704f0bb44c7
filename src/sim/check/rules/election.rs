//! Checks the election invariants on a snapshot of the cluster:
//!
//! - ELECT-1: a term has at most one leader, consistent with a majority of the voters' disks.
//! - ELECT-2: no node has forgotten a [promise](VoterPromises) that is on its disk.
//! - ELECT-3: a majority that can elect a leader has done so.

use std::collections::BTreeMap;
use std::fmt;

use kvsim_core::types::{Epoch, Invariant, NodeId, Violation};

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

impl VoterPromises {
    /// Returns true if these promises rule out that the voter backs `leader` in `term`: the voter
    /// has never reached that term, or has voted for another node and does not follow `leader`.
    fn is_against(&self, leader: NodeId, term: u64) -> bool {
        // A voter that has accepted a proposal of this term follows the leader, even if it voted
        // for another node.
        let follows = self.accepted.is_some_and(|(accepted, _)| accepted == term);
        let voted_for_other = self.term == term && self.vote.is_some_and(|vote| vote != leader);
        self.term < term || (voted_for_other && !follows)
    }
}

impl fmt::Display for VoterPromises {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.vote {
            Some(node) => write!(f, "term {} with a vote for node {}", self.term, node.0)?,
            None => write!(f, "term {} with no vote", self.term)?,
        }
        if let Some((term, epoch)) = self.accepted {
            write!(f, " and epoch {} of term {term}", epoch.0)?;
        }
        Ok(())
    }
}

/// ELECT-1: checks the present `leaders`, each with its term. There are `voters` voters, and
/// `disks` has the promises of those whose WAL can be read and relied on.
pub(crate) fn check_leaders(
    leaders: &[(NodeId, u64)],
    voters: usize,
    disks: &[(NodeId, VoterPromises)],
) -> Vec<Violation> {
    let mut first_of_term = BTreeMap::new();
    let mut findings = Vec::new();
    for &(leader, term) in leaders {
        let first = *first_of_term.entry(term).or_insert(leader);
        if first != leader {
            let subject = format!("lead term {term}");
            let violation = Violation::new(Invariant::Elect1, subject, "two leaders", "one");
            findings.push(violation.by(&[first, leader]));
        }

        // A voter that is missing from `disks` may have voted for the leader. So count the leader's
        // opponents rather than its votes. A leader that is itself missing is not checked.
        let opponents = disks.iter().filter(|(_, disk)| disk.is_against(leader, term)).count();
        let has_own_disk = disks.iter().any(|(node, _)| *node == leader);
        let lacks_majority = voters > 0 && opponents * 2 >= voters;
        if lacks_majority && has_own_disk {
            let subject = format!("leads term {term}");
            let found = format!("{opponents} of {voters} voters with no record of that on disk");
            let violation = Violation::new(Invariant::Elect1, subject, found, "fewer than half");
            findings.push(violation.by(&[leader]));
        }
    }
    findings
}

/// ELECT-2: checks that the memory of a node is not behind its disk, which would let it break its
/// promises.
pub(crate) fn check_memory(
    node: NodeId,
    memory: VoterPromises,
    disk: VoterPromises,
) -> Option<Violation> {
    // Accepted topologies order by term, then by epoch. Having accepted none is the lowest.
    let is_behind = memory.term < disk.term || memory.accepted < disk.accepted;
    if !is_behind {
        return None;
    }

    let subject = "keeps its promises in memory";
    let expected = format!("{disk}, as on its disk");
    Some(Violation::new(Invariant::Elect2, subject, memory, expected).by(&[node]))
}

/// Checks that a healthy majority has a leader (ELECT-3). `voters` is empty if no leader is
/// required yet.
pub fn check_elected(voters: &[NodeId], leaders: usize) -> Option<Violation> {
    if leaders > 0 || voters.is_empty() {
        return None;
    }
    let subject = "have been connected for longer than an election takes";
    Some(Violation::new(Invariant::Elect3, subject, "no leader", "one").by(voters))
}

#[cfg(test)]
mod tests;
