//! Reports on leader election and gossip membership.

use kvsim_core::error::NoLeaderReason;
use kvsim_core::protocol::membership::MemberState;
use kvsim_core::ring::Zone;
use kvsim_core::types::Epoch;
use serde::Serialize;

use super::{NodeState, fields};

/// The state of leader election.
#[derive(Clone, Debug, Serialize)]
pub struct LeaderReport {
    /// The leader, if there is one.
    pub leader: Option<String>,
    /// The leader's term. Without a leader, the newest term that any node knows.
    pub term: u64,
    /// The current epoch.
    pub epoch: Epoch,
    /// True if the leader accepts ring changes: a majority has accepted its newest topology.
    #[serde(rename = "ready")]
    pub is_ready: bool,
    /// The voters, sorted by node id.
    pub voters: Vec<VoterReport>,
    /// The one of several zones without which the voters would have no majority.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub critical_zone: Option<Zone>,
    /// The nodes that know the leader, including itself.
    pub known_to: Vec<String>,
    /// The responsive nodes that believe in another leader, or in none.
    #[serde(skip)]
    pub others: Vec<LeaderView>,
    /// The reason why there is no leader.
    #[serde(flatten)]
    pub absence: Option<NoLeaderReason>,
    /// The members that do not vote until they are restored, because they have lost synced records.
    #[serde(rename = "forgetful", skip_serializing_if = "Vec::is_empty")]
    pub lost_votes: Vec<String>,
}

/// A node that votes.
#[derive(Clone, Debug, Serialize)]
pub struct VoterReport {
    /// The name of the node.
    pub id: String,
    /// Its state.
    pub state: NodeState,
}

/// One node's view of the leader.
#[derive(Clone, Debug)]
pub struct LeaderView {
    /// The observing node.
    pub node: String,
    /// The leader, if the node knows one.
    pub leader: Option<String>,
    /// The newest term it knows.
    pub term: u64,
}

/// The membership as the nodes know it from gossip.
#[derive(Clone, Debug, Serialize)]
pub struct MembersReport {
    /// One row per member and observer, sorted by member.
    pub members: Vec<MemberViewReport>,
    /// The leader that each observer believes in.
    #[serde(skip)]
    pub leaders: Vec<LeaderView>,
    /// The only node that was asked; `None` if all were asked.
    #[serde(skip)]
    pub seen_by: Option<String>,
    /// Notes on nodes that are unreachable, or up but not serving.
    #[serde(skip)]
    pub notes: Vec<String>,
}

/// One node's view of one member.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct MemberViewReport {
    /// The member's name.
    pub id: String,
    /// The state that the observer believes it to be in.
    pub state: MemberState,
    /// The suspicion level of the failure detector. At 8 the member is suspected. It is 0 for the
    /// observer itself.
    #[serde(serialize_with = "fields::one_decimal")]
    pub phi: f64,
    /// The member's incarnation; 0 if the observer has not heard from it yet.
    pub incarnation: u64,
    /// The epoch that the member last reported.
    pub epoch: Epoch,
    /// The observer's name.
    pub as_seen_by: String,
}
