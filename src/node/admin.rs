//! Admin commands that change the ring: who may join, which change removes a member, and the leader that begins a change.
//!
//! [`admission`] and [`removal`] judge for all who ask: the leader knows the members by gossip, an operator of a simulated cluster by looking at
//! them.

use std::collections::BTreeSet;

use super::{Node, Now};
use crate::protocol::agent::ChangeId;
use crate::protocol::membership::MemberState;
use crate::protocol::ring_change::{Change, RingChange};
use crate::ring::Member;
use crate::sync::Arc;
use crate::topology::Topology;
use crate::types::{MAX_NODES, NodeId};

/// Why a change of the ring is not begun.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Rejection {
    /// Another change is in progress, this many percent of it done.
    ChangeInProgress {
        /// 0 to 100.
        percent: u8,
    },
    /// A member has the name of the node that would join.
    NameTaken(NodeId),
    /// The ring has [`MAX_NODES`] members.
    RingFull,
    /// None of the members that would stay can vote.
    NoVoterStays(Vec<NodeId>),
    /// The node does not answer, and is not known to be dead yet.
    Suspect(NodeId),
    /// Only nodes that are down leave together, and this one is up.
    Up(NodeId),
    /// The node is down, and the removal is not forced.
    Down(NodeId),
    /// All members are down.
    AllDown(NodeId),
    /// The node is the last member, and holds keys.
    LastCopy {
        /// The node.
        node: NodeId,
        /// How many.
        keys: u64,
    },
}

/// What is known of a member, by whoever judges a removal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemberHealth {
    /// Whether it is up.
    pub is_up: bool,
    /// Whether it is silent, and not known to be dead yet.
    pub is_suspect: bool,
    /// Whether it has lost its vote.
    pub has_lost_vote: bool,
}

/// Returns the member that a node called `label` becomes when it joins the ring of `topology` with `vnodes` tokens.
pub fn admission(topology: &Topology, label: &str, vnodes: u16) -> Result<Member, Rejection> {
    let record = topology.record();
    match record.members.iter().find(|member| member.label.eq_ignore_ascii_case(label)) {
        Some(twin) => Err(Rejection::NameTaken(twin.id)),
        None if record.members.len() >= MAX_NODES => Err(Rejection::RingFull),
        None => Ok(Member { id: record.next_node, label: Arc::from(label), vnodes }),
    }
}

/// The change that takes `leavers` out of the ring of `topology`: one node that is up, or any that are down if that is
/// `forced`. `keys` are those that the last member holds.
pub fn removal(
    topology: &Topology,
    leavers: &BTreeSet<NodeId>,
    forced: bool,
    facts: &dyn Fn(NodeId) -> MemberHealth,
    keys: impl FnOnce() -> u64,
) -> Result<Change, Rejection> {
    let members = || topology.record().members.iter().map(|member| member.id);
    let staying: Vec<NodeId> = members().filter(|member| !leavers.contains(member)).collect();
    if !staying.is_empty() && staying.iter().all(|node| facts(*node).has_lost_vote) {
        return Err(Rejection::NoVoterStays(staying));
    }
    if let Some(suspect) = leavers.iter().find(|node| facts(**node).is_suspect) {
        return Err(Rejection::Suspect(*suspect));
    }
    match (leavers.iter().find(|node| facts(**node).is_up), leavers.first()) {
        (Some(up), _) if leavers.len() > 1 => return Err(Rejection::Up(*up)),
        (Some(last), _) if staying.is_empty() => {
            let keys = keys();
            return if keys == 0 { Ok(Change::Remove(*last)) } else { Err(Rejection::LastCopy { node: *last, keys }) };
        }
        (Some(up), _) => return Ok(Change::Remove(*up)),
        (None, Some(first)) if staying.is_empty() => return Err(Rejection::AllDown(*first)),
        (None, Some(first)) if !forced => return Err(Rejection::Down(*first)),
        (None, _) => {}
    }
    Ok(Change::ForceRemove(leavers.clone()))
}

impl Node {
    /// The change that removes `leavers`, by what this node knows of them from gossip.
    pub fn removal(&self, now: &Now, leavers: &BTreeSet<NodeId>, forced: bool) -> Result<Change, Rejection> {
        let (agent, membership) = (&self.agent, self.agent.membership());
        let facts = |node| MemberHealth {
            is_up: membership.is_up(node),
            is_suspect: membership.states(now.monotonic).any(|(id, _, is)| id == node && is == MemberState::Suspect),
            has_lost_vote: agent.has_lost_vote(node),
        };
        let keys = || self.replica.store().stats().keys;
        removal(agent.election().committed(), leavers, forced, &facts, keys)
    }

    /// Begins a change as the elected leader. An [event](crate::protocol::agent::Event::ChangeEnded) says how it ended.
    pub fn change_ring(&mut self, now: &Now, change: Change) -> Result<ChangeId, Rejection> {
        if let Some((_, running)) = self.agent.change() {
            return Err(Rejection::ChangeInProgress { percent: running.percent() });
        }
        let settled = Arc::clone(self.agent.election().committed());
        if !self.agent.election().is_ready_to_propose() || settled.stage().is_some() {
            return Err(Rejection::ChangeInProgress { percent: 0 });
        }
        let id = self.agent.next_change();
        self.with_agent(now, |agent, now, _, out| agent.lead(now, RingChange::new(settled, change, now), out));
        Ok(id)
    }
}
