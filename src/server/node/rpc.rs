//! Requests to other nodes that wait for their answer: to join, to have the leader change the ring, and for addresses.
//!
//! They are JSON, because they are rare, and come before both sides know that they speak the same frames. Frames go
//! another way: see [`peers`](super::peers).

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::api::Diagnostic;
use crate::protocol::wire::PeerAddr;
use crate::remote::{Identity, NodeRequest, peer_agent};
use crate::server::service::AdminChange;

/// A request of a node, or of a process that wants to become one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Rpc {
    /// The number of times it was forwarded to the leader: at most once.
    #[serde(rename = "passed_on")]
    pub forwards: u8,
    #[serde(rename = "wish")]
    pub request: RpcRequest,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RpcRequest {
    /// Adds the sender to the ring. A [`JoinResponse`] comes once a majority knows of it, so it must soon listen.
    Join { label: String, address: String },
    /// Asks for the [`JoinResponse`] of a member that has lost its directory. It is `null` if no member has that name.
    Identify { label: String },
    /// An operator's command to the leader.
    Change(AdminChange),
    /// Asks for a list of [`PeerAddr`]s.
    Peers,
}

/// The facts that a joining node needs.
#[derive(Serialize, Deserialize)]
pub struct JoinResponse {
    /// The cluster's number in hexadecimal, since readers of JSON round large numbers.
    pub cluster: String,
    pub copies: u8,
    pub vnodes: u16,
    /// The number of the joining node.
    pub number: u32,
    /// The number of the node that answers.
    pub contact: u32,
    /// The addresses of the other nodes.
    pub book: Vec<PeerAddr>,
}

#[derive(Debug, thiserror::Error)]
pub enum RpcError {
    #[error(transparent)]
    Transport(#[from] ureq::Error),
    #[error("a different node is listening at that address")]
    OtherNode,
    /// The node answered with this error.
    #[error("{0}")]
    Refused(Diagnostic),
}

impl Rpc {
    pub fn new(request: RpcRequest) -> Rpc {
        Rpc { request, forwards: 0 }
    }

    /// Sends the request to `node` at `address`, and waits for the answer. Without `node`, any node may answer.
    pub fn send(&self, address: &str, node: Option<Identity>) -> Result<Json, RpcError> {
        let body = sorted(json!(self)).to_string();
        let request = NodeRequest { body: body.into(), ..NodeRequest::new("POST", "/peer/join") };
        let response = request.send(&peer_agent(self.timeout()), address, node)?;
        if !response.is_from(node) {
            return Err(RpcError::OtherNode);
        }
        response.into_json().map_err(|error| RpcError::Refused(error.diagnostic()))
    }

    /// Returns the time for which the request may queue and run.
    fn timeout(&self) -> Duration {
        match self.request {
            // A starting node asks all others, and some may hang.
            RpcRequest::Peers => Duration::from_millis(500),
            RpcRequest::Join { .. } | RpcRequest::Identify { .. } => Duration::from_secs(20),
            RpcRequest::Change(_) => Duration::from_secs(120),
        }
    }
}

/// Sorts the keys of all objects. A node writes all its JSON in this order.
pub fn sorted(mut json: Json) -> Json {
    json.sort_all_objects();
    json
}
