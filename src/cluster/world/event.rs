//! The events of the simulation, and the kinds under which messages appear in the trace.
//!
//! The event hash of a run covers these kinds, so changing one changes the hash of every seed.

use crate::api::MessageKind;
use crate::api::workload::WorkloadRequest;
use crate::protocol::agent::AgentMessage;
use crate::protocol::election::ElectionMessage;
use crate::protocol::envelope::{Body, Envelope, OperationId};
use crate::protocol::message::{Origin, Refusal, Reply, Request};
use crate::types::{Duration, Key, NodeId};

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
    Crash { node: NodeId, power_loss: bool, down_for: Duration },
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
        self.kind().name()
    }

    /// Returns the type of the message.
    pub fn kind(&self) -> MessageKind {
        match &self.body {
            Body::Agent(AgentMessage::Gossip { .. }) => MessageKind::Gossip,
            Body::Agent(AgentMessage::Fetch) => MessageKind::FetchTopology,
            Body::Agent(AgentMessage::Topology(_)) => MessageKind::Topology,
            Body::Agent(AgentMessage::Election(message)) => election_kind(message),
            Body::RolledBack { .. } => MessageKind::RolledBack,
            Body::Request(request) => request_kind(request),
            Body::Answer(Ok(reply)) => reply_kind(reply),
            Body::Answer(Err(refusal)) => refusal_kind(refusal),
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

fn election_kind(message: &ElectionMessage) -> MessageKind {
    match message {
        ElectionMessage::PreVoteRequest { .. } => MessageKind::AskForPreVote,
        ElectionMessage::PreVoteAnswer { granted: true, .. } => MessageKind::PreVote,
        ElectionMessage::PreVoteAnswer { granted: false, .. } => MessageKind::NoPreVote,
        ElectionMessage::VoteRequest { .. } => MessageKind::AskForVote,
        ElectionMessage::VoteAnswer { granted: true, .. } => MessageKind::Vote,
        ElectionMessage::VoteAnswer { granted: false, .. } => MessageKind::NoVote,
        ElectionMessage::Heartbeat { .. } => MessageKind::Heartbeat,
        ElectionMessage::Propose { .. } => MessageKind::Propose,
        ElectionMessage::Progress { .. } => MessageKind::Progress,
    }
}

fn request_kind(request: &Request) -> MessageKind {
    match request {
        Request::Put { origin: Origin::Hint, .. } => MessageKind::Hint,
        Request::Put { origin: Origin::ReadRepair, .. } => MessageKind::WriteBack,
        Request::Put { key, origin: Origin::Accept, .. } if key.is_record() => MessageKind::AcceptRecord,
        Request::Put { key, .. } if key.is_record() => MessageKind::PutRecord,
        Request::Prepare { key, .. } if key.is_record() => MessageKind::PrepareRecord,
        Request::Get { key, .. } if key.is_record() => MessageKind::GetRecord,
        Request::Put { entry, origin: Origin::Accept, .. } if entry.intent().is_some() => MessageKind::AcceptIntent,
        Request::Put { origin: Origin::Accept, .. } => MessageKind::Accept,
        Request::Prepare { .. } => MessageKind::Prepare,
        Request::Put { entry, .. } if entry.value.is_none() => MessageKind::PutTombstone,
        Request::Put { .. } => MessageKind::Put,
        Request::Get { .. } => MessageKind::Get,
        Request::Version { .. } => MessageKind::GetVersion,
        Request::Fence { .. } => MessageKind::Fence,
        Request::Page { .. } => MessageKind::Page,
        Request::Entries { .. } => MessageKind::Entries,
        Request::Floors { .. } => MessageKind::Floors,
        Request::Drop { .. } => MessageKind::DropDeleted,
        Request::Absorb { .. } => MessageKind::Absorb,
        Request::Confirm { .. } => MessageKind::Confirm,
        Request::Sync { .. } => MessageKind::Sync,
        Request::Digest { .. } => MessageKind::Digest,
        Request::Promise { .. } => MessageKind::Promise,
        Request::RaiseFloor { .. } => MessageKind::RaiseFloor,
        Request::Expire { .. } => MessageKind::Expire,
        Request::Restored { .. } => MessageKind::Restored,
        Request::Discard { .. } => MessageKind::Discard,
    }
}

fn reply_kind(reply: &Reply) -> MessageKind {
    match reply {
        Reply::Stored { .. } => MessageKind::Stored,
        Reply::Value { .. } => MessageKind::Value,
        Reply::Version { .. } => MessageKind::Version,
        Reply::Fenced { .. } => MessageKind::Fenced,
        Reply::Page { .. } => MessageKind::PageOfEntries,
        Reply::Versions { .. } => MessageKind::Versions,
        Reply::Absorbed { .. } => MessageKind::Absorbed,
        Reply::Missing { .. } => MessageKind::MissingKeys,
        Reply::Dropped { .. } => MessageKind::Dropped,
        Reply::Digests { .. } => MessageKind::Digests,
        Reply::Done => MessageKind::Done,
    }
}

fn refusal_kind(refusal: &Refusal) -> MessageKind {
    match refusal {
        Refusal::Stale { .. } => MessageKind::RefusedStale,
        Refusal::Behind { .. } => MessageKind::RefusedBehind,
        Refusal::NotReplica => MessageKind::RefusedNotReplica,
        Refusal::BelowFloor { .. } => MessageKind::RefusedBelowFloor,
        Refusal::Recovering => MessageKind::RefusedRecovering,
        Refusal::Restarted => MessageKind::RefusedRestarted,
        Refusal::ReadOnly => MessageKind::RefusedReadOnly,
        Refusal::Stopped => MessageKind::RefusedStopped,
    }
}
