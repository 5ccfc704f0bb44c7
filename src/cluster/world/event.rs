//! The events of the simulation, and the names under which messages appear in the trace.
//!
//! The event hash of a run covers these names, so changing one changes the hash of every seed.

use crate::api::workload::WorkloadRequest;
use crate::protocol::agent::AgentMessage;
use crate::protocol::election::ElectionMessage;
use crate::protocol::envelope::{Body, Envelope, OperationId};
use crate::protocol::message::{Origin, Refusal, Reply, Request};
use crate::types::{Key, NodeId, Time};

/// An entry of the event queue.
#[derive(Debug)]
pub enum SimEvent {
    /// A message reaches its receiver, which is not told if it `is_damaged`. `number` is the same in a duplicate.
    ///
    /// The box costs less than moving a large envelope into the queue and out again.
    Arrive { envelope: Box<Envelope>, is_damaged: bool, number: u64 },
    /// A node has done the work that was [charged](super::capacity) for a request, or for its reply.
    Served { node: NodeId },
    /// The disk has finished a commit. A process of a later generation ignores it.
    Committed { node: NodeId, generation: u64 },
    /// A node's wake-up time has come.
    Timer { node: NodeId, generation: u64 },
    /// A ring change has reached the stage at which this node is to die.
    ScheduledKill { node: NodeId },
    /// A trap kills a node.
    Crash { node: NodeId, power_loss: bool, down_for: Time },
    /// A node that a trap has killed restarts.
    Reboot { node: NodeId },
    /// The client of a dead or paused coordinator gives up.
    ClientTimeout(OperationId),
    /// A client's request reaches a coordinator that was paused.
    ClientRequest { node: NodeId, operation: OperationId },
    /// A simulated client sends the next attempt of this request, or else begins a new one.
    ClientTurn(Option<Box<WorkloadRequest>>),
    /// An interval of the simulated clients' report ends.
    ClientInterval,
}

impl SimEvent {
    /// Returns the node whose process handles the event. The simulator handles kills and clients itself.
    pub fn node(&self) -> Option<NodeId> {
        match *self {
            Self::Arrive { ref envelope, .. } => Some(envelope.to),
            Self::Served { node } => Some(node),
            Self::Committed { node, .. } | Self::Timer { node, .. } | Self::ClientRequest { node, .. } => Some(node),
            _ => None,
        }
    }

    /// Returns true for a message that is on its way through the network.
    pub(crate) fn is_in_flight(&self) -> bool {
        matches!(self, SimEvent::Arrive { envelope, .. } if envelope.travels())
    }
}

impl Envelope {
    /// Returns true if the message goes through the network. A node's message to itself does not.
    pub(crate) fn travels(&self) -> bool {
        self.from != self.to
    }

    /// Returns the type of the message in a few words.
    pub fn name(&self) -> &'static str {
        match &self.body {
            Body::Agent(AgentMessage::Gossip { .. }) => "gossip",
            Body::Agent(AgentMessage::Fetch) => "fetch topology",
            Body::Agent(AgentMessage::Topology(_)) => "topology",
            Body::Agent(AgentMessage::Election(message)) => election_name(message),
            Body::RolledBack { .. } => "your log is rolled back",
            Body::Request(request) => request_name(request),
            Body::Answer(Ok(reply)) => reply_name(reply),
            Body::Answer(Err(refusal)) => refusal_name(refusal),
        }
    }

    /// Returns the key of a request for one key.
    pub(crate) fn key(&self) -> Option<&Key> {
        match &self.body {
            Body::Request(Request::Put { key, .. } | Request::Get { key, .. }) => Some(key),
            Body::Request(Request::Version { key, .. } | Request::Prepare { key, .. }) => Some(key),
            _ => None,
        }
    }

    /// Returns true for routine gossip and heartbeats. They count in the event hash, but the trace does not keep them.
    pub(crate) fn is_chatter(&self) -> bool {
        use AgentMessage::{Election, Fetch, Gossip};
        use ElectionMessage::{Heartbeat, Progress};
        matches!(self.body, Body::Agent(Gossip { .. } | Fetch | Election(Heartbeat { .. } | Progress { .. })))
    }
}

fn election_name(message: &ElectionMessage) -> &'static str {
    match message {
        ElectionMessage::PreVoteRequest { .. } => "ask for pre-vote",
        ElectionMessage::PreVoteAnswer { granted: true, .. } => "pre-vote",
        ElectionMessage::PreVoteAnswer { granted: false, .. } => "no pre-vote",
        ElectionMessage::VoteRequest { .. } => "ask for vote",
        ElectionMessage::VoteAnswer { granted: true, .. } => "vote",
        ElectionMessage::VoteAnswer { granted: false, .. } => "no vote",
        ElectionMessage::Heartbeat { .. } => "heartbeat",
        ElectionMessage::Propose { .. } => "propose",
        ElectionMessage::Progress { .. } => "progress",
    }
}

fn request_name(request: &Request) -> &'static str {
    match request {
        Request::Put { origin: Origin::Hint, .. } => "hint",
        Request::Put { origin: Origin::ReadRepair, .. } => "write back",
        Request::Put { key, origin: Origin::Accept, .. } if key.is_record() => "accept record",
        Request::Put { key, .. } if key.is_record() => "put record",
        Request::Prepare { key, .. } if key.is_record() => "prepare record",
        Request::Get { key, .. } if key.is_record() => "get record",
        Request::Put { entry, origin: Origin::Accept, .. } if entry.intent().is_some() => "accept intent",
        Request::Put { origin: Origin::Accept, .. } => "accept",
        Request::Prepare { .. } => "prepare",
        Request::Put { entry, .. } if entry.value.is_none() => "put tombstone",
        Request::Put { .. } => "put",
        Request::Get { .. } => "get",
        Request::Version { .. } => "get version",
        Request::Fence { .. } => "fence",
        Request::Page { .. } => "page",
        Request::Entries { .. } => "entries",
        Request::Floors { .. } => "floors",
        Request::Drop { .. } => "drop deleted",
        Request::Absorb { .. } => "absorb",
        Request::Confirm { .. } => "confirm",
        Request::Sync { .. } => "sync",
        Request::Digest { .. } => "digest",
        Request::Promise { .. } => "promise",
        Request::RaiseFloor { .. } => "raise floor",
        Request::Expire { .. } => "expire",
        Request::Restored { .. } => "restored",
        Request::Discard { .. } => "discard",
    }
}

fn reply_name(reply: &Reply) -> &'static str {
    match reply {
        Reply::Stored { .. } => "stored",
        Reply::Value { .. } => "value",
        Reply::Version { .. } => "version",
        Reply::Fenced { .. } => "fenced",
        Reply::Page { .. } => "a page",
        Reply::Versions { .. } => "versions",
        Reply::Absorbed { .. } => "absorbed",
        Reply::Missing { .. } => "missing keys",
        Reply::Dropped { .. } => "dropped",
        Reply::Digests { .. } => "digests",
        Reply::Done => "done",
    }
}

fn refusal_name(refusal: &Refusal) -> &'static str {
    match refusal {
        Refusal::Stale { .. } => "refused: knows a newer ring",
        Refusal::Behind { .. } => "refused: knows an older ring",
        Refusal::NotReplica => "refused: not a replica",
        Refusal::BelowFloor { .. } => "refused: cleared since",
        Refusal::Recovering => "refused: has lost data",
        Refusal::Restarted => "refused: has restarted",
        Refusal::ReadOnly => "refused: disk full",
        Refusal::Stopped => "refused: its log has stopped",
    }
}
