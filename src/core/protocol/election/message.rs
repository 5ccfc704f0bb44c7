//! The messages between voters, and the other effects of an election step.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{HardState, TopologyOrder};
use crate::ring::topology::Topology;
use crate::types::{Epoch, NodeId};

/// A message between voters. Any message may be lost, repeated, late or reordered.
///
/// `term` is the sender's term; a receiver in an older term enters it. `newest` identifies the
/// newest topology that the sender has accepted, like the last log term and index in Raft.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ElectionMessage {
    /// From a voter whose election timer has fired, to the others: would you vote for me in term
    /// `prospective`? Nobody enters that term yet. If too many are lost, the voter asks again after
    /// its next timeout.
    PreVoteRequest { term: u64, prospective: u64, newest: TopologyOrder },
    /// The reply to a `PreVoteRequest`, which binds nobody. It is `granted` if the sender hears no
    /// live leader, and has accepted nothing newer than the candidate.
    PreVoteAnswer { term: u64, prospective: u64, granted: bool },
    /// From a candidate whose own vote is durable, to the other voters: vote for me. If too many
    /// are lost, a new campaign starts after a timeout.
    VoteRequest { term: u64, newest: TopologyOrder },
    /// The reply to a `VoteRequest`. A `granted` vote is durable, and is the sender's only one in
    /// this term.
    VoteAnswer { term: u64, granted: bool },
    /// From the leader to the other voters, periodically and after each commit. `committed` is the
    /// epoch of the last proposal, or `None` while that proposal is open. If a heartbeat is lost,
    /// the next one says the same. If all are lost, the voters elect a new leader.
    Heartbeat { term: u64, committed: Option<Epoch> },
    /// From the leader to the old and the new voters: accept this
    /// [topology](super::AcceptedTopology). Also counts as a heartbeat. If it is lost, the voter's
    /// next `Progress` shows that, and the leader sends it again. If the topology changes the
    /// voters, `former` has the old ones, whose majority is needed too.
    Propose { term: u64, topology: Arc<Topology>, former: Vec<NodeId> },
    /// The reply to `Heartbeat` and `Propose`. `newest` is durable, so the reply counts as an
    /// acceptance. A leader steps down if a reply has a newer term, or if too few voters reply.
    Progress { term: u64, newest: TopologyOrder },
}

impl ElectionMessage {
    /// Returns the sender's term.
    pub fn term(&self) -> u64 {
        match self {
            Self::PreVoteRequest { term, .. } | Self::PreVoteAnswer { term, .. } => *term,
            Self::VoteRequest { term, .. } | Self::VoteAnswer { term, .. } => *term,
            Self::Heartbeat { term, .. }
            | Self::Propose { term, .. }
            | Self::Progress { term, .. } => *term,
        }
    }
}

/// The effects of one or more election steps. The caller carries them out, and empties the outbox.
#[derive(Debug, Default)]
pub(crate) struct ElectionOutbox {
    /// The messages to send, in any order.
    pub messages: Vec<(NodeId, ElectionMessage)>,
    /// A hard state to store, with its serial number. It supersedes all earlier ones. Fsync it
    /// whatever the sync policy, then call [`on_durable`](super::Election::on_durable) with the
    /// number. After a crash, the disk may have the last synced hard state or any later one.
    pub persist: Option<(u64, HardState)>,
    /// The events, in order.
    pub events: Vec<ElectionEvent>,
}

/// A change of leadership, or a commit.
#[derive(Clone, Debug)]
pub(crate) enum ElectionEvent {
    /// This node now leads `term`. It may propose once its first topology is committed.
    Elected { term: u64 },
    /// This node no longer leads `term`. The next leader may still commit its open proposal.
    Deposed { term: u64 },
    /// This topology is committed permanently. It may be more than one epoch ahead of the previous
    /// one.
    Committed(Arc<Topology>),
}
