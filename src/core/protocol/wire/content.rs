//! The two kinds of content that a frame can carry, an [`Envelope`] and a [`PeerList`], and the
//! limits that each must keep.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::protocol::agent::AgentMessage;
use crate::protocol::election::ElectionMessage;
use crate::protocol::envelope::{Body, Envelope};
use crate::protocol::message::{Reply, Request};
use crate::ring::topology::MAX_VOTERS;
use crate::types::{Limits, MAX_NODES, NodeId, RangeFloor, Time, TokenRange, check_name};

/// The addresses of the nodes: at most [`MAX_NODES`], ascending by node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PeerList(pub Vec<PeerAddr>);

/// The address of one node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PeerAddr {
    /// The node's id.
    pub node: NodeId,
    /// The node's name: see [`check_name`].
    #[serde(rename = "label")]
    pub name: String,
    /// The address that it listens on, in 1 to [`MAX_ADDRESS_BYTES`] bytes. It is not parsed here.
    pub address: String,
    /// When the node started listening there, by its own clock. The latest address wins.
    pub since: Time,
}

/// The longest address, in bytes: room for a host name and a port.
pub const MAX_ADDRESS_BYTES: usize = 255;

/// The maximum size of a frame's content, in bytes: the keys and values plus 4 MiB of metadata.
/// Even with the maximum number of virtual nodes and replicas, a node's floors take less than half
/// of that.
pub const MAX_CONTENT_BYTES: usize = Limits::DEFAULT.frame_bytes + (4 << 20);

/// A type that a frame can carry.
pub(super) trait FrameContent: Serialize + DeserializeOwned {
    /// The kind byte in the frame's header.
    const KIND: u8;
    /// The length of the longest valid encoding.
    const MAX_BYTES: usize;

    /// Returns `false` if the content exceeds a limit or breaks an order that its reader relies on.
    fn is_valid(&self) -> bool;
}

impl FrameContent for Envelope {
    const KIND: u8 = 1;
    const MAX_BYTES: usize = MAX_CONTENT_BYTES;

    fn is_valid(&self) -> bool {
        match &self.body {
            Body::Request(request) => is_valid_request(request),
            Body::Answer(Ok(Reply::Page { floors, .. })) => are_valid_floors(floors),
            Body::Agent(AgentMessage::Election(ElectionMessage::Propose { former, .. })) => {
                former.len() <= MAX_VOTERS
            }
            Body::Answer(_) | Body::Agent(_) | Body::RolledBack { .. } => true,
        }
    }
}

impl FrameContent for PeerList {
    const KIND: u8 = 2;
    /// A full list in which everything is as long as it can be. After the list's length (2 bytes),
    /// each node has its id (5), its name (1 for the length, and 63), its address (2 for the
    /// length, and the text) and its time (10). Postcard writes numbers as varints.
    const MAX_BYTES: usize = 2 + MAX_NODES * (5 + 1 + 63 + 2 + MAX_ADDRESS_BYTES + 10);

    fn is_valid(&self) -> bool {
        self.0.len() <= MAX_NODES
            && self.0.is_sorted_by(|one, next| one.node < next.node)
            && self.0.iter().all(|peer| check_name(&peer.name).is_ok())
            && self.0.iter().all(|peer| (1..=MAX_ADDRESS_BYTES).contains(&peer.address.len()))
    }
}

fn is_valid_request(request: &Request) -> bool {
    match request {
        Request::Page { ranges, .. }
        | Request::Floors { ranges, .. }
        | Request::Promise { ranges, .. }
        | Request::RaiseFloor { ranges, .. }
        | Request::Discard { ranges, .. } => are_valid_ranges(ranges),
        Request::Digest { groups, .. } => groups.iter().all(|ranges| are_valid_ranges(ranges)),
        Request::Absorb { floors, .. } | Request::Sync { floors, .. } => are_valid_floors(floors),
        Request::Put { .. }
        | Request::Get { .. }
        | Request::Version { .. }
        | Request::Prepare { .. }
        | Request::Fence { .. }
        | Request::Entries { .. }
        | Request::Drop { .. }
        | Request::Expire { .. }
        | Request::Confirm { .. }
        | Request::Restored { .. } => true,
    }
}

/// Returns `true` if the ranges are ascending and disjoint.
pub fn are_valid_ranges(ranges: &[TokenRange]) -> bool {
    ranges.iter().all(|range| range.first <= range.last)
        && ranges.is_sorted_by(|one, next| one.last < next.first)
}

fn are_valid_floors(floors: &[RangeFloor]) -> bool {
    floors
        .iter()
        .all(|piece| piece.range.first <= piece.range.last && piece.floor <= piece.promised)
}
