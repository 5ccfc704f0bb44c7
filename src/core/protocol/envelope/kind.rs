//! The types of messages between nodes, as traces show them.

use super::{Body, Envelope};
use crate::protocol::agent::AgentMessage;
use crate::protocol::election::ElectionMessage;
use crate::protocol::message::{Origin, Refusal, Reply, Request};
use crate::types::{Entry, Key, named_enum};

named_enum! {
    /// The type of a message. The event hash covers its position in this list, so a new order
    /// changes the hash of every seed.
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
    pub enum MessageKind {
        Gossip = "gossip",
        FetchTopology = "fetch topology",
        Topology = "topology",
        RolledBack = "your log is rolled back",
        AskForPreVote = "ask for pre-vote",
        PreVote = "pre-vote",
        NoPreVote = "no pre-vote",
        AskForVote = "ask for vote",
        Vote = "vote",
        NoVote = "no vote",
        Heartbeat = "heartbeat",
        Propose = "propose",
        Progress = "progress",
        Hint = "hint",
        WriteBack = "write back",
        AcceptRecord = "accept record",
        PutRecord = "put record",
        PrepareRecord = "prepare record",
        GetRecord = "get record",
        AcceptIntent = "accept intent",
        Accept = "accept",
        Prepare = "prepare",
        PutTombstone = "put tombstone",
        Put = "put",
        Get = "get",
        GetVersion = "get version",
        Fence = "fence",
        Page = "page",
        Entries = "entries",
        Floors = "floors",
        DropDeleted = "drop deleted",
        Absorb = "absorb",
        Confirm = "confirm",
        Sync = "sync",
        Digest = "digest",
        Promise = "promise",
        RaiseFloor = "raise floor",
        Expire = "expire",
        Restored = "restored",
        Discard = "discard",
        Stored = "stored",
        Value = "value",
        Version = "version",
        Fenced = "fenced",
        PageOfEntries = "a page",
        Versions = "versions",
        Absorbed = "absorbed",
        MissingKeys = "missing keys",
        Dropped = "dropped",
        Digests = "digests",
        Done = "done",
        RefusedStale = "refused: knows a newer ring",
        RefusedBehind = "refused: knows an older ring",
        RefusedNotReplica = "refused: not a replica",
        RefusedBelowFloor = "refused: cleared since",
        RefusedRecovering = "refused: has lost data",
        RefusedRestarted = "refused: has restarted",
        RefusedReadOnly = "refused: disk full",
        RefusedStopped = "refused: its log has stopped",
    }
}

impl Envelope {
    /// Returns true if the message goes through the network. A node's message to itself does not.
    pub fn travels(&self) -> bool {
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

    /// Returns the key of a single-key request.
    pub fn key(&self) -> Option<&Key> {
        match &self.body {
            Body::Request(Request::Put { key, .. } | Request::Get { key, .. }) => Some(key),
            Body::Request(Request::Version { key, .. } | Request::Prepare { key, .. }) => Some(key),
            _ => None,
        }
    }

    /// Returns true for routine gossip and heartbeats. They count in the event hash, but the trace
    /// does not keep them.
    pub fn is_chatter(&self) -> bool {
        use AgentMessage::{Election, Fetch, Gossip};
        use ElectionMessage::{Heartbeat, Progress};
        matches!(
            self.body,
            Body::Agent(Gossip { .. } | Fetch | Election(Heartbeat { .. } | Progress { .. }))
        )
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
        Request::Put { key, entry, origin, .. } => put_kind(key, entry, *origin),
        Request::Prepare { key, .. } if key.is_record() => MessageKind::PrepareRecord,
        Request::Prepare { .. } => MessageKind::Prepare,
        Request::Get { key, .. } if key.is_record() => MessageKind::GetRecord,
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

fn put_kind(key: &Key, entry: &Entry, origin: Origin) -> MessageKind {
    match origin {
        Origin::Hint => MessageKind::Hint,
        Origin::ReadRepair => MessageKind::WriteBack,
        Origin::Accept if key.is_record() => MessageKind::AcceptRecord,
        Origin::Accept if entry.intent().is_some() => MessageKind::AcceptIntent,
        Origin::Accept => MessageKind::Accept,
        Origin::Client | Origin::Unconfirmed if key.is_record() => MessageKind::PutRecord,
        Origin::Client | Origin::Unconfirmed if entry.value.is_none() => MessageKind::PutTombstone,
        Origin::Client | Origin::Unconfirmed => MessageKind::Put,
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
