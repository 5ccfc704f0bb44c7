//! The state that a voter must not forget, and the voters whose majority it needs.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::APPOINTMENT_GAP;
use crate::protocol::quorum::Tally;
use crate::ring::topology::{MAX_VOTERS, Need, Topology, TopologyRecord};
use crate::types::{Epoch, Level, NodeId};

/// Written to the WAL in place of a hard state, if the node has [lost its vote](super#a-lost-vote).
pub const LOST_VOTE: &[u8] = &[];

/// A voter's durable state, fsynced before any message that depends on it, whatever the sync
/// policy. A node that forgot its vote could vote twice; a node that forgot what it accepted could
/// undo a commit.
#[derive(Clone, Debug, Default)]
pub struct HardState {
    /// The newest term that the node has entered.
    pub term: u64,
    /// The candidate that it has voted for in this term.
    pub vote: Option<NodeId>,
    /// The newest topology that it has accepted.
    pub accepted: Option<AcceptedTopology>,
}

/// A topology that a node has accepted. It may or may not be committed.
#[derive(Clone, Debug)]
pub struct AcceptedTopology {
    /// The term in which it was proposed.
    pub term: u64,
    pub topology: Arc<Topology>,
    /// The voters of the previous topology if a leader's proposal changes the voters. A commit then
    /// needs a majority of both sets. Otherwise it is empty, as for an appointment.
    pub former: Vec<NodeId>,
}

impl AcceptedTopology {
    /// Returns its place in the order of all proposed topologies.
    pub fn position(&self) -> TopologyOrder {
        TopologyOrder { term: self.term, epoch: self.topology.epoch() }
    }
}

/// The order of proposed topologies, like Raft's order of log entries: by term, then by epoch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct TopologyOrder {
    /// The term of the proposal; 0 for a cluster's first topology, which nobody proposed.
    pub term: u64,
    pub epoch: Epoch,
}

/// The WAL encoding of a [`HardState`]: term, vote, and the fields of the [`AcceptedTopology`].
type EncodedHardState = (u64, Option<NodeId>, Option<(u64, Vec<u8>, Vec<NodeId>)>);

impl HardState {
    /// Encodes the hard state for a WAL, with postcard.
    pub fn encode(&self) -> Vec<u8> {
        let accepted = self
            .accepted
            .as_ref()
            .map(|accepted| (accepted.term, accepted.topology.encode(), accepted.former.clone()));
        postcard::to_vec::<EncodedHardState>(&(self.term, self.vote, accepted))
            .expect("plain numbers and bytes")
    }

    /// Decodes a hard state. Returns `None` unless `bytes` are exactly the encoding of a valid one.
    pub fn decode(bytes: &[u8]) -> Option<HardState> {
        let (term, vote, accepted): EncodedHardState = postcard::from_bytes(bytes).ok()?;
        let mut state = HardState { term, vote, accepted: None };
        if let Some((proposed_in, topology, former)) = accepted {
            if proposed_in > term || former.len() > MAX_VOTERS {
                return None;
            }
            let topology = Arc::new(Topology::new(TopologyRecord::decode(&topology)?));
            state.accepted = Some(AcceptedTopology { term: proposed_in, topology, former });
        }

        // Each state has one encoding: this refuses trailing bytes and padded numbers.
        if state.encode() != bytes {
            return None;
        }
        Some(state)
    }

    /// Decodes only the term, the vote and the position of the accepted topology, without building
    /// its rings. Trusts `bytes`.
    pub fn decode_positions(bytes: &[u8]) -> Option<(u64, Option<NodeId>, Option<TopologyOrder>)> {
        let (term, vote, accepted): EncodedHardState = postcard::from_bytes(bytes).ok()?;
        let Some((proposed_in, topology, _)) = accepted else { return Some((term, vote, None)) };
        let epoch = TopologyRecord::decode(&topology)?.epoch;
        Some((term, vote, Some(TopologyOrder { term: proposed_in, epoch })))
    }

    /// Decodes the last hard-state `record` of a WAL. A WAL without one gives the default state.
    /// Returns `None` if the vote is lost: the record is [`LOST_VOTE`], or otherwise invalid.
    pub(crate) fn from_wal(record: Option<&[u8]>) -> Option<HardState> {
        match record {
            Some(bytes) => HardState::decode(bytes),
            None => Some(HardState::default()),
        }
    }

    /// Returns the accepted topology if it is so far beyond the epoch `committed` that an
    /// [appointment](super#an-appointment) of new voters must have skipped the epochs between.
    pub fn appointment_after(&self, committed: Epoch) -> Option<&Arc<Topology>> {
        let accepted = &self.accepted.as_ref()?.topology;
        let gap = accepted.epoch().0.saturating_sub(committed.0);
        if gap >= APPOINTMENT_GAP { Some(accepted) } else { None }
    }

    /// Returns the position of the accepted topology, or that of `committed` if none was accepted.
    pub(super) fn newest(&self, committed: &Topology) -> TopologyOrder {
        match &self.accepted {
            Some(accepted) => accepted.position(),
            None => TopologyOrder { term: 0, epoch: committed.epoch() },
        }
    }
}

/// The voters whose majority is needed, and during a change of voters also the former ones.
#[derive(Clone, Copy, Debug)]
pub struct JointVoters<'a> {
    pub voters: &'a [NodeId],
    pub former: &'a [NodeId],
}

impl JointVoters<'_> {
    /// Returns a tally without votes. An empty set of voters has no majority.
    pub fn tally(self) -> Tally {
        // A set has at most `MAX_VOTERS` nodes, so the cast is exact.
        let majority = |set: &[NodeId]| Need {
            replicas: set.iter().copied().collect(),
            need: Level::Quorum.need(set.len()) as u8,
        };
        let voters = majority(self.voters);
        let former = if self.former.is_empty() { None } else { Some(majority(self.former)) };
        Tally::joint(&voters, former.as_ref())
    }

    /// Returns each voter once.
    pub fn nodes(self) -> impl Iterator<Item = NodeId> {
        let only_former = self.former.iter().filter(move |node| !self.voters.contains(node));
        self.voters.iter().chain(only_former).copied()
    }

    pub fn contains(self, node: NodeId) -> bool {
        self.voters.contains(&node) || self.former.contains(&node)
    }
}
