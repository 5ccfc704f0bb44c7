//! What is on its way from one node to another, whatever carries it, and what it belongs to.
//!
//! The simulated cluster passes it on as it is, processes of their own as bytes. A reply carries back what its request
//! was about: so a sender finds what has been waiting, and an answer that nobody waits for any more means nothing.

use serde::{Deserialize, Serialize};

use super::agent::{self, ChangeId};
use super::message::{Refusal, Reply, Request};
use crate::types::{NodeId, Version};

/// An operation that a client has started, by a number that is given once.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct OperationId(pub u64);

/// One start of a node: 64 random bits, drawn anew each time and never stored.
///
/// A process numbers its tasks and hints from 0, while other nodes may still answer the process before it. So every
/// request carries the run that sends it, and every answer the run that asked: an answer to an earlier run is dropped.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RunId(pub u64);

/// One run of an operation machine: a delete has two, a read and a put.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct TaskId(pub u64);

/// What a message belongs to: the reply carries it back.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RequestId {
    /// A task of the coordinator, for a client's operation.
    Task {
        /// The run of the coordinator.
        run: RunId,
        /// The task.
        task: TaskId,
        /// The client's operation.
        operation: OperationId,
        /// Which version the task had taken then: counted from 0.
        attempt: u8,
    },
    /// A hint of the sender.
    Hint {
        /// The run of the sender.
        run: RunId,
        /// Its number at the sender.
        id: u64,
    },
    /// A request of a ring change.
    Change {
        /// The run of the leader.
        run: RunId,
        /// The change.
        change: ChangeId,
        /// The request's number in it.
        id: u64,
    },
    /// What agents say to each other. It needs no run: terms and incarnations are durable.
    Agent,
}

impl RequestId {
    /// The run that sent the request.
    pub fn run(&self) -> Option<RunId> {
        match self {
            RequestId::Task { run, .. } | RequestId::Hint { run, .. } | RequestId::Change { run, .. } => Some(*run),
            RequestId::Agent => None,
        }
    }
}

/// A message from one node to another.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Envelope {
    /// Who says it.
    pub from: NodeId,
    /// To whom.
    pub to: NodeId,
    /// What it belongs to.
    pub request_id: RequestId,
    /// What it says.
    pub body: Body,
}

/// What a message says.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Body {
    /// What a replica is asked.
    Request(Request),
    /// What it answers.
    Answer(Result<Reply, Refusal>),
    /// What one agent says to another.
    Agent(agent::AgentMessage),
}

impl Body {
    /// Whether its version is that of a topology, which holds whatever a clock says.
    pub fn is_topology(&self) -> bool {
        matches!(self, Body::Request(Request::Fence { .. }) | Body::Answer(Err(Refusal::Stale { .. })))
    }

    /// The versions the message tells of: a hybrid clock never runs behind what it has seen.
    pub fn version(&self) -> Option<Version> {
        match self {
            Body::Request(Request::Put { entry, .. }) => Some(entry.version),
            Body::Request(Request::Fence { topology }) => Some(topology.record().cleared_before),
            Body::Answer(Ok(Reply::Stored { newer, .. })) => *newer,
            Body::Answer(Ok(Reply::Value { entry, .. })) => entry.as_ref().map(|entry| entry.version),
            Body::Answer(Ok(Reply::Version { version, .. })) => *version,
            Body::Answer(Err(Refusal::Stale { topology })) => Some(topology.record().cleared_before),
            Body::Answer(Err(Refusal::BelowFloor { floor })) => Some(*floor),
            _ => None,
        }
    }
}
