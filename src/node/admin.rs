//! Admin commands that change the ring: the rules for joining and leaving, and the start of a change at the leader.
//!
//! [`admission`] and [`removal`] are free functions because they have two callers. The leader knows the members from
//! gossip; the operator of a simulated cluster looks at them directly.

use std::collections::BTreeSet;

use super::{Node, Now};
use crate::protocol::agent::ChangeId;
use crate::protocol::membership::MemberState;
use crate::protocol::ring_change::{Change, RingChange};
use crate::ring::Member;
use crate::sync::Arc;
use crate::topology::Topology;
use crate::types::{MAX_NODES, NodeId};

/// The reason why a ring change was not started.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Rejection {
    /// Another change is running, and is `percent` (0 to 100) done.
    ChangeInProgress { percent: u8 },
    /// This member already has the joining node's name.
    NameTaken(NodeId),
    /// The ring has [`MAX_NODES`] members.
    RingFull,
    /// None of these members, which would stay, can vote.
    NoVoterStays(Vec<NodeId>),
    /// The node does not answer, but is not known to be dead yet.
    Suspect(NodeId),
    /// The node is up, but only nodes that are down can be removed together.
    Up(NodeId),
    /// The node is down, and the removal is not forced.
    Down(NodeId),
    /// All members are down.
    AllDown(NodeId),
    /// `node` is the last member, and has this many `keys`.
    LastCopy { node: NodeId, keys: u64 },
}

/// The facts about a member that decide whether it can be removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemberHealth {
    pub is_up: bool,
    /// Set if it is silent, but not known to be dead yet.
    pub is_suspect: bool,
    pub has_lost_vote: bool,
}

/// Returns the member that a node called `label` becomes if it joins `topology` with `vnodes` tokens.
///
/// # Errors
/// [`Rejection::NameTaken`] or [`Rejection::RingFull`].
pub fn admission(topology: &Topology, label: &str, vnodes: u16) -> Result<Member, Rejection> {
    let record = topology.record();
    match record.members.iter().find(|member| member.label.eq_ignore_ascii_case(label)) {
        Some(namesake) => Err(Rejection::NameTaken(namesake.id)),
        None if record.members.len() >= MAX_NODES => Err(Rejection::RingFull),
        None => Ok(Member { id: record.next_node, label: Arc::from(label), vnodes }),
    }
}

/// Returns the change that removes `leavers` from `topology`: one node that is up, or if `forced` any number that are
/// down. `keys` counts the keys of the last member.
///
/// # Errors
/// The [`Rejection`] for any other removal, and for one that would lose the last voter or the last copy.
pub fn removal(
    topology: &Topology,
    leavers: &BTreeSet<NodeId>,
    forced: bool,
    health: &dyn Fn(NodeId) -> MemberHealth,
    keys: impl FnOnce() -> u64,
) -> Result<Change, Rejection> {
    let members = topology.record().members.iter().map(|member| member.id);
    let staying: Vec<NodeId> = members.filter(|member| !leavers.contains(member)).collect();
    if !staying.is_empty() && staying.iter().all(|node| health(*node).has_lost_vote) {
        return Err(Rejection::NoVoterStays(staying));
    }
    if let Some(suspect) = leavers.iter().find(|node| health(**node).is_suspect) {
        return Err(Rejection::Suspect(*suspect));
    }
    match (leavers.iter().find(|node| health(**node).is_up), leavers.first()) {
        (Some(&up), _) if leavers.len() > 1 => Err(Rejection::Up(up)),
        (Some(&node), _) => match if staying.is_empty() { keys() } else { 0 } {
            0 => Ok(Change::Remove(node)),
            keys => Err(Rejection::LastCopy { node, keys }),
        },
        (None, Some(&first)) if staying.is_empty() => Err(Rejection::AllDown(first)),
        (None, Some(&first)) if !forced => Err(Rejection::Down(first)),
        (None, _) => Ok(Change::ForceRemove(leavers.clone())),
    }
}

impl Node {
    /// Like [`removal`], with the health of the members as this node knows it from gossip.
    pub fn removal(&self, now: &Now, leavers: &BTreeSet<NodeId>, forced: bool) -> Result<Change, Rejection> {
        let (agent, membership) = (&self.agent, self.agent.membership());
        let health = |node| MemberHealth {
            is_up: membership.is_up(node),
            is_suspect: membership.states(now.monotonic).any(|(id, _, is)| id == node && is == MemberState::Suspect),
            has_lost_vote: agent.has_lost_vote(node),
        };
        removal(agent.election().committed(), leavers, forced, &health, || self.replica.store().stats().keys)
    }

    /// Starts a ring change at the leader. An [event](crate::protocol::agent::AgentEvent::ChangeEnded) reports its end.
    ///
    /// # Errors
    /// [`Rejection::ChangeInProgress`] if another change is running, or the node is not ready to propose.
    pub fn change_ring(&mut self, now: &Now, change: Change) -> Result<ChangeId, Rejection> {
        let committed = Arc::clone(self.agent.election().committed());
        let percent = self.agent.change().map(|(_, running)| running.percent());
        if percent.is_some() || !self.agent.election().is_ready_to_propose() || committed.stage().is_some() {
            return Err(Rejection::ChangeInProgress { percent: percent.unwrap_or(0) });
        }
        let id = self.agent.next_change();
        self.with_agent(now, |agent, now, _, out| agent.lead(now, RingChange::new(committed, change, now), out));
        Ok(id)
    }
}
