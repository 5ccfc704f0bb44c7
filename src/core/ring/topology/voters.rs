//! Chooses the voters: an odd number of nodes, at most five, preferring low ids.
//!
//! Voters elect the leader and accept topologies. When a voter leaves the ring, another member
//! takes its place. An even number of voters survives no more failures than the odd number below
//! it. So one or two members make one voter, three or four make three, and five or more make five.
//!
//! Caveat: a voter that is only down is not replaced, because it may return and a majority suffices
//! meanwhile. A voter that has lost its election state is replaced, because it cannot vote until it
//! is restored.

use std::collections::BTreeSet;

use super::{Member, Stage, TopologyRecord};
use crate::types::NodeId;

/// The largest number of voters; two of them may fail. With more, each topology would wait for more
/// disks.
pub const MAX_VOTERS: usize = 5;

/// Returns a new cluster's initial voters: the members with the lowest ids.
pub fn founding_voters(members: &[Member]) -> Vec<NodeId> {
    let mut founders: Vec<_> = members.iter().map(|member| member.id).collect();
    founders.sort_unstable();
    founders.truncate(voter_count(founders.len()));
    founders
}

type NodeTest<'a> = &'a dyn Fn(NodeId) -> bool;

impl TopologyRecord {
    /// Returns true if the cluster can keep its current ring. A ring change can abort until reads
    /// use the next ring, which they do from [`Stage::ReadBoth`]. Also true without a change.
    pub fn can_abort(&self) -> bool {
        self.change.as_ref().is_none_or(|(stage, _)| *stage < Stage::ReadBoth)
    }

    /// Returns the nodes that remain if the nodes `gone` are removed, sorted by id. These are the
    /// other members, plus a joining node once its change can no longer abort.
    pub fn survivors(&self, gone: &BTreeSet<NodeId>) -> Vec<Member> {
        let next = if self.can_abort() { &[] } else { self.next_members() };
        let joiners = next.iter().filter(|member| !self.members.contains(member));
        self.members
            .iter()
            .chain(joiners)
            .filter(|member| !gone.contains(&member.id))
            .cloned()
            .collect()
    }

    /// Returns true if the change can no longer abort and every node of its next ring is `gone`.
    pub fn loses_next_ring(&self, gone: &BTreeSet<NodeId>) -> bool {
        !self.can_abort() && self.next_members().iter().all(|member| gone.contains(&member.id))
    }

    /// Returns the voters that the next topology should have, or `None` if they are unchanged.
    ///
    /// Drops the voters that leave the ring or have lost their vote (their election state). Adds
    /// live nodes that are in both the current and the next ring, lowest id first. The count is
    /// always odd, and at most [`MAX_VOTERS`].
    ///
    /// Also returns `None` if there are no voters now, because nobody could approve the change.
    pub(crate) fn next_voters(
        &self,
        is_alive: NodeTest,
        has_lost_vote: NodeTest,
    ) -> Option<Vec<NodeId>> {
        let next_members = self.next_members().iter().map(|member| member.id);
        let eligible: Vec<NodeId> = next_members.filter(|node| !has_lost_vote(*node)).collect();
        let count = voter_count(eligible.len());

        // Keep the current voters that are still eligible.
        let mut new_voters: Vec<NodeId> =
            self.voters.iter().copied().filter(|voter| eligible.contains(voter)).collect();
        // If there are too many voters, drop those that are down first.
        new_voters.sort_unstable_by_key(|voter| (!is_alive(*voter), *voter));
        new_voters.truncate(count);

        // Fill the remaining seats with live members, lowest id first.
        let members = self.members.iter().map(|member| member.id);
        let mut newcomers: Vec<NodeId> = members
            .filter(|node| {
                eligible.contains(node) && !self.voters.contains(node) && is_alive(*node)
            })
            .collect();
        newcomers.sort_unstable();
        newcomers.truncate(count - new_voters.len());

        // Too few live candidates can leave an even count. A newcomer is left out first, and only
        // then a voter.
        if (new_voters.len() + newcomers.len()).is_multiple_of(2) {
            if newcomers.is_empty() {
                new_voters.pop();
            } else {
                newcomers.pop();
            }
        }
        new_voters.append(&mut newcomers);
        new_voters.sort_unstable();

        // The last voter stays until there is another. Otherwise nobody could ever vote again.
        if new_voters.is_empty() {
            return None;
        }
        if self.voters.is_empty() || new_voters == self.voters {
            return None;
        }
        Some(new_voters)
    }
}

/// Returns the largest odd number that exceeds neither `members` nor [`MAX_VOTERS`], or 0.
fn voter_count(members: usize) -> usize {
    let max = members.min(MAX_VOTERS);
    if max.is_multiple_of(2) { max.saturating_sub(1) } else { max }
}

#[cfg(test)]
mod tests;
