//! A message between two nodes, with its sender, its receiver and the id that matches a reply to
//! its request.
//!
//! The simulated cluster passes an envelope on as it is; `kvsim node` sends it as bytes. A reply
//! whose request is no longer awaited is ignored.
//!
//! A *run* is one lifetime of a node's process. Request ids name their run, so that a restarted
//! node does not mistake a reply to its earlier run for a reply to a new request.

mod kind;

use serde::{Deserialize, Serialize};

pub use self::kind::MessageKind;
use super::agent::{AgentMessage, ChangeId};
use super::message::{Refusal, Reply, Request};
use super::witness::WalClaim;
use crate::types::{Entry, Key, NodeId, RunId, Time, Version};

/// A message from one node to another.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Envelope {
    pub from: NodeId,
    /// The run of the sender.
    pub run: RunId,
    /// How far the sender's WAL is synced; `None` until the sender has recovered and joined a ring.
    pub wal: Option<WalClaim>,
    /// The latest timestamp [from the future](super::hlc#wrong-clocks) that the sender has seen.
    pub future: Option<Time>,
    pub to: NodeId,
    /// A reply has the id of its request.
    pub request_id: RequestId,
    pub body: Body,
}

/// The content of an [`Envelope`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Body {
    /// A request to a replica.
    Request(Request),
    /// The replica's reply.
    Answer(Result<Reply, Refusal>),
    /// Gossip, elections and topologies.
    Agent(AgentMessage),
    /// Tells the receiver that its WAL lost synced records before its run `run` started. A
    /// [witness](super::witness) sends this in place of any other reply, so if it is lost, the
    /// receiver's next message triggers it again.
    RolledBack { run: RunId },
}

impl Body {
    /// Returns `true` if this is a request or a refusal that carries a topology.
    pub fn is_topology(&self) -> bool {
        matches!(
            self,
            Body::Request(Request::Fence { .. }) | Body::Answer(Err(Refusal::Stale { .. }))
        )
    }

    /// Returns the bytes of the keys and values in the message: see
    /// [`frame_bytes`](crate::types::Limits::frame_bytes).
    pub fn data_bytes(&self) -> usize {
        match self {
            Body::Request(request) => request_bytes(request),
            Body::Answer(Ok(reply)) => reply_bytes(reply),
            _ => 0,
        }
    }

    /// Returns the version in the message, which the receiver's hybrid clock must observe.
    pub fn version(&self) -> Option<Version> {
        match self {
            Body::Request(Request::Put { entry, .. }) => Some(entry.version),
            Body::Request(Request::Prepare { ballot, .. }) => Some(*ballot),
            Body::Request(Request::Fence { topology }) => Some(topology.record().cleared_before),
            Body::Answer(Ok(
                Reply::Stored { newer: version, .. } | Reply::Version { version, .. },
            )) => *version,
            Body::Answer(Ok(Reply::Value { entry, .. })) => {
                entry.as_ref().map(|entry| entry.version)
            }
            Body::Answer(Err(Refusal::Stale { topology })) => {
                Some(topology.record().cleared_before)
            }
            Body::Answer(Err(Refusal::BelowFloor { floor })) => Some(*floor),
            _ => None,
        }
    }
}

/// The correlation id of a request: it tells the sender which of its activities a reply is for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum RequestId {
    /// A request of a coordinator's `task`, which serves a client's `operation`. `attempt` starts
    /// at 0, and rises whenever the replies so far stop counting, as when a put takes a new
    /// version. `sent` is the coordinator's monotonic time. The reply brings it back, and its age
    /// shows [how busy the replica is](super::resends).
    Task { run: RunId, task: TaskId, operation: OperationId, attempt: u8, sent: Time },
    /// The sender's hint number `id`. `sent` is its monotonic time, by which it
    /// [paces](super::pacing) its hints.
    Hint { run: RunId, id: u64, sent: Time },
    /// Request number `id` of the leader's ring change. `receiver` is the run in which the
    /// receiving node has replied to this change, if it has. If that node has restarted since, it
    /// refuses the request, because it may have lost the data that it received so far.
    Change { run: RunId, change: ChangeId, id: u64, receiver: Option<RunId> },
    /// A message between agents. It needs no run id, because terms and incarnations are durable.
    Agent,
}

impl RequestId {
    /// Returns the run that sent the request.
    pub fn run(&self) -> Option<RunId> {
        match self {
            RequestId::Task { run, .. }
            | RequestId::Hint { run, .. }
            | RequestId::Change { run, .. } => Some(*run),
            RequestId::Agent => None,
        }
    }
}

/// Identifies a client request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct OperationId(pub u64);

impl OperationId {
    /// The id for background work.
    pub const BACKGROUND: OperationId = OperationId(1 << 63);
}

/// Identifies a put, get or update at its coordinator. A delete takes two tasks: a read, then a
/// tombstone write.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct TaskId(pub u64);

fn request_bytes(request: &Request) -> usize {
    match request {
        Request::Put { key, entry, .. } => key.bytes().len() + entry.data_bytes(),
        Request::Get { key, .. }
        | Request::Version { key, .. }
        | Request::Prepare { key, .. }
        | Request::Page { after: Some(key), .. } => key.bytes().len(),
        Request::Entries { keys, .. } => keys_bytes(keys),
        Request::Absorb { entries, .. } => entries_bytes(entries),
        Request::Confirm { versions, .. } => versions_bytes(versions),
        Request::Drop { deleted, .. } => versions_bytes(deleted),
        _ => 0,
    }
}

fn reply_bytes(reply: &Reply) -> usize {
    match reply {
        Reply::Value { entry: Some(entry), .. } => entry.data_bytes(),
        Reply::Page { entries, .. } => entries_bytes(entries),
        Reply::Versions { versions, .. } => versions_bytes(versions),
        Reply::Missing { keys, deleted } => keys_bytes(keys) + versions_bytes(deleted),
        _ => 0,
    }
}

fn keys_bytes(keys: &[Key]) -> usize {
    keys.iter().map(|key| key.bytes().len()).sum()
}

fn entries_bytes(entries: &[(Key, Entry)]) -> usize {
    entries.iter().map(|(key, entry)| key.bytes().len() + entry.data_bytes()).sum()
}

/// Counts only the keys, because a version is not client data.
fn versions_bytes(versions: &[(Key, Version)]) -> usize {
    versions.iter().map(|(key, _)| key.bytes().len()).sum()
}
