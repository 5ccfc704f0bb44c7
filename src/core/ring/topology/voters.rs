//! Chooses the voters: an odd number of nodes, at most five, spread over the zones.
//!
//! Voters elect the leader and accept topologies. When a voter leaves the ring, another member
//! takes its place. An even number of voters survives no more failures than the odd number below
//! it. So one or two members make one voter, three or four make three, and five or more make five.
//!
//! Every zone provides one voter before any zone provides a second, so that a majority survives the
//! loss of a zone wherever the zones allow it. Among equally good choices the current voters stay,
//! and low ids come first.
//!
//! Caveat: a voter that is only down is not replaced, because it may return and a majority suffices
//! meanwhile. A voter that has lost its election state is replaced, because it cannot vote until it
//! is restored.

use std::collections::{BTreeMap, BTreeSet};

use super::{Member, Stage, TopologyRecord};
use crate::ring::Zone;
use crate::types::NodeId;

/// The largest number of voters; two of them may fail. With more, each topology would wait for more
/// disks.
pub const MAX_VOTERS: usize = 5;

/// Returns a new cluster's initial voters: the members with the lowest ids in each zone.
pub fn founding_voters(members: &[Member]) -> Vec<NodeId> {
    let mut candidates: Vec<&Member> = members.iter().collect();
    candidates.sort_unstable_by_key(|member| member.id);
    spread_over_zones(&candidates, voter_count(members.len()))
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

    /// Returns the node that the change in progress adds to the ring, if any.
    pub fn joiner(&self) -> Option<NodeId> {
        let mut next = self.next_members().iter().map(|member| member.id);
        next.find(|node| self.members.iter().all(|member| member.id != *node))
    }

    /// Returns the member that the change in progress removes without force, if any.
    pub fn leaver(&self) -> Option<&Member> {
        let mut leavers = self.members.iter().filter(|member| self.is_leaving(member.id));
        leavers.find(|member| !self.dead.contains(&member.id))
    }

    /// Returns true if the change can no longer abort and every node of its next ring is `gone`.
    pub fn loses_next_ring(&self, gone: &BTreeSet<NodeId>) -> bool {
        !self.can_abort() && self.next_members().iter().all(|member| gone.contains(&member.id))
    }

    /// Returns the voters that the next topology should have, or `None` if they are unchanged.
    ///
    /// Drops the voters that leave the ring or have lost their vote (their election state). Adds
    /// live nodes that are in both the current and the next ring, and swaps a voter for such a node
    /// if that spreads the voters better. The count is always odd, and at most [`MAX_VOTERS`].
    ///
    /// Also returns `None` if there are no voters now, because nobody could approve the change.
    pub(crate) fn next_voters(
        &self,
        is_alive: NodeTest,
        has_lost_vote: NodeTest,
    ) -> Option<Vec<NodeId>> {
        let is_voter = |node| self.voters.contains(&node);
        let has_joined = |node| self.members.iter().any(|member| member.id == node);
        let mut candidates: Vec<&Member> = self
            .next_members()
            .iter()
            .filter(|member| !has_lost_vote(member.id))
            .filter(|member| is_voter(member.id) || (has_joined(member.id) && is_alive(member.id)))
            .collect();
        let count = voter_count(candidates.len());

        // Prefer the live voters, then the voters that are down, then the newcomers.
        candidates
            .sort_by_cached_key(|member| (!is_voter(member.id), !is_alive(member.id), member.id));

        // If there are too many voters, drop those that are down first, whatever their zones.
        // Otherwise the new voters could lack a live majority, and could never be committed.
        let spares = candidates.split_off(count);
        candidates.extend(spares.into_iter().filter(|member| is_alive(member.id)));

        let new_voters = spread_over_zones(&candidates, count);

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

/// Chooses `count` of the `candidates`, as evenly from their zones as possible, and otherwise in
/// the given order. Returns their ids, ascending.
fn spread_over_zones(candidates: &[&Member], count: usize) -> Vec<NodeId> {
    // As on the ring, a node's rank is the number of earlier nodes from its own zone.
    let mut zone_sizes: BTreeMap<&Zone, usize> = BTreeMap::new();
    let mut ranked = Vec::new();
    for member in candidates {
        let earlier = zone_sizes.entry(&member.zone).or_default();
        ranked.push((*earlier, member.id));
        *earlier += 1;
    }
    // The sort is stable, so nodes of equal rank keep their order.
    ranked.sort_by_key(|(rank, _)| *rank);

    let mut voters: Vec<NodeId> = ranked.iter().take(count).map(|(_, node)| *node).collect();
    voters.sort_unstable();
    voters
}

/// Returns the largest odd number that exceeds neither `members` nor [`MAX_VOTERS`], or 0.
fn voter_count(members: usize) -> usize {
    let max = members.min(MAX_VOTERS);
    if max.is_multiple_of(2) { max.saturating_sub(1) } else { max }
}

#[cfg(test)]
mod tests;
