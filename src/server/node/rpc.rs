//! Blocking RPCs between nodes: joins, admin commands for the leader, and address lookups.
//!
//! RPCs use JSON, because they are rare and are sent before both sides know that their frame
//! formats match. [`peers`](super::peers) sends the frames.

use std::time::Duration;

use kvsim_sim::api::{AdminCommand, Diagnostic};
use serde::de::DeserializeOwned;

use crate::engine::live::connecting::OtherUser;
use crate::engine::live::messages::{Rpc, RpcRequest, RpcResponse, encode};
use crate::engine::live::{Identity, NodeRequest, peer_agent};
use crate::users::Users;

#[derive(Debug, thiserror::Error)]
pub enum RpcError {
    #[error(transparent)]
    Transport(ureq::Error),
    #[error("a different node is listening at that address")]
    OtherNode,
    #[error("{OtherUser}")]
    OtherUser,
    /// The node answered with this error.
    #[error("{0}")]
    Refused(Diagnostic),
    /// The node reported success, in a response that cannot be read.
    #[error("{0}")]
    Malformed(Diagnostic),
}

impl From<ureq::Error> for RpcError {
    fn from(error: ureq::Error) -> RpcError {
        if OtherUser::is_cause_of(&error) {
            RpcError::OtherUser
        } else {
            RpcError::Transport(error)
        }
    }
}

impl Rpc {
    pub fn new(request: RpcRequest) -> Rpc {
        Rpc { request, forwards: 0 }
    }

    /// Sends the request to `node` at `address`, and waits for the answer. Without `node`, any node
    /// of the `users` may answer.
    pub fn send<T: DeserializeOwned>(
        &self,
        users: &Users,
        address: &str,
        node: Option<Identity>,
    ) -> Result<T, RpcError> {
        let body = encode(self).to_string();
        let request = NodeRequest { body: body.into(), ..NodeRequest::new("POST", "/peer/join") };
        let response = request.send(&peer_agent(self.timeout(), users), address, node)?;
        if !response.is_from(node) {
            return Err(RpcError::OtherNode);
        }
        let response =
            response.into_success().map_err(|error| RpcError::Refused(error.diagnostic()))?;
        response.parse().map_err(|error| RpcError::Malformed(error.diagnostic()))
    }

    /// Forwards the request to the `leader` at `address`, and waits for the response.
    pub fn forward(
        self,
        users: &Users,
        address: &str,
        leader: Identity,
    ) -> Result<RpcResponse, RpcError> {
        let rpc = Rpc { forwards: 1, ..self };
        let leader = Some(leader);
        // The JSON does not say which kind of response it is, so the request decides.
        Ok(match rpc.request {
            RpcRequest::Join { .. } | RpcRequest::Identify { .. } => {
                RpcResponse::Joined(rpc.send(users, address, leader)?)
            }
            RpcRequest::Peers => RpcResponse::Peers(rpc.send(users, address, leader)?),
            RpcRequest::Change(AdminCommand::RemoveNodes { .. }) => {
                RpcResponse::Removed(rpc.send(users, address, leader)?)
            }
            RpcRequest::Change(AdminCommand::Repair | AdminCommand::ForceRepair) => {
                RpcResponse::Repaired(rpc.send(users, address, leader)?)
            }
            RpcRequest::Change(AdminCommand::ClearData) => {
                RpcResponse::Cleared(rpc.send(users, address, leader)?)
            }
            RpcRequest::Change(
                command @ (AdminCommand::AddNode { .. } | AdminCommand::Restart { .. }),
            ) => {
                unreachable!("no RPC carries {command:?}")
            }
        })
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
