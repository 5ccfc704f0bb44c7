//! The events of the simulation, and the names and digests under which messages appear in the trace.
//!
//! The event hash of a run covers these names and digests, so changing one changes the hash of every seed.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::cluster::record::trace::TraceEvent;
use crate::protocol::agent::AgentMessage;
use crate::protocol::election::ElectionMessage;
use crate::protocol::envelope::{Body, Envelope, OperationId, RequestId};
use crate::protocol::message::{Origin, Refusal, Reply, Request};
use crate::types::{Entry, Key, NodeId, RangeFloor, Time, TokenRange, Version};

/// Marks the number of a message that belongs to no client operation.
pub(crate) const NO_OPERATION: u64 = 1 << 63;

/// An entry of the event queue.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "most events are messages, and a box would cost each an allocation")]
pub(crate) enum SimEvent {
    /// A message reaches its receiver, which is not told if it `is_damaged`. `number` identifies it in the recording.
    Arrive { envelope: Envelope, is_damaged: bool, number: u32 },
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
    /// A simulated client sends its next request.
    ClientTurn,
}

impl SimEvent {
    /// Returns the node whose process handles the event. The simulator handles kills and clients itself.
    pub(crate) fn node(&self) -> Option<NodeId> {
        match *self {
            Self::Arrive { envelope: Envelope { to, .. }, .. } => Some(to),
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

    /// Returns the number that the trace shows for the message.
    pub(crate) fn number(&self) -> u64 {
        match self.request_id {
            RequestId::Task { operation, .. } => operation.0,
            RequestId::Change { id, .. } | RequestId::Hint { id, .. } => id | NO_OPERATION,
            RequestId::Agent => NO_OPERATION,
        }
    }

    /// Returns the type of the message in a few words.
    pub(crate) fn name(&self) -> &'static str {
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
            Body::Request(Request::Version { key, .. }) => Some(key),
            _ => None,
        }
    }

    /// Returns a hash of the contents.
    pub(crate) fn digest(&self) -> u64 {
        let Digest(hash) = match &self.body {
            Body::Agent(AgentMessage::Gossip { bytes, leader }) => {
                let (term, leader) = leader.unwrap_or((0, NodeId(0)));
                Digest(0).bytes(bytes).numbers([term, leader.0.into()])
            }
            Body::Agent(AgentMessage::Fetch) => Digest(0),
            Body::Agent(AgentMessage::Topology(topology)) => Digest(topology.epoch().0),
            Body::Agent(AgentMessage::Election(message)) => election_digest(message),
            Body::Request(request) => request_digest(request),
            Body::Answer(Ok(reply)) => reply_digest(reply),
            Body::Answer(Err(Refusal::Stale { topology })) => Digest(topology.epoch().0),
            Body::Answer(Err(Refusal::Behind { epoch })) => Digest(epoch.0),
            Body::Answer(Err(Refusal::BelowFloor { floor })) => Digest(0).version(floor),
            Body::Answer(Err(_)) | Body::RolledBack { .. } => Digest(0),
        };
        hash
    }

    /// Returns true for routine gossip and heartbeats. They count in the event hash, but the trace does not keep them.
    pub(crate) fn is_chatter(&self) -> bool {
        use AgentMessage::{Election, Fetch, Gossip};
        use ElectionMessage::{Heartbeat, Progress};
        matches!(self.body, Body::Agent(Gossip { .. } | Fetch | Election(Heartbeat { .. } | Progress { .. })))
    }

    /// Adds the description of this message to a trace event. `peer` is the node at the other end.
    pub(crate) fn describe(&self, event: TraceEvent, peer: NodeId) -> TraceEvent {
        let key = self.key().cloned();
        let version = self.body.version();
        TraceEvent { what: self.name(), peer: Some(peer), key, number: self.number(), version, ..event }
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
        Request::Put { entry, .. } if entry.value.is_none() => "put tombstone",
        Request::Put { .. } => "put",
        Request::Get { .. } => "get",
        Request::Version { .. } => "get version",
        Request::Fence { .. } => "fence",
        Request::Page { .. } => "page",
        Request::Entries { .. } => "entries",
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

fn election_digest(message: &ElectionMessage) -> Digest {
    use ElectionMessage::{Heartbeat, PreVoteAnswer, PreVoteRequest, Progress, Propose, VoteAnswer, VoteRequest};
    let digest = Digest(message.term());
    match message {
        PreVoteRequest { prospective, newest, .. } => digest.numbers([*prospective, newest.term, newest.epoch.0]),
        PreVoteAnswer { prospective, granted, .. } => digest.numbers([*prospective, u64::from(*granted)]),
        VoteRequest { newest, .. } | Progress { newest, .. } => digest.numbers([newest.term, newest.epoch.0]),
        VoteAnswer { granted, .. } => digest.numbers([u64::from(*granted)]),
        Heartbeat { committed, .. } => digest.numbers([committed.map_or(0, |epoch| epoch.0)]),
        Propose { topology, .. } => digest.numbers([topology.epoch().0]),
    }
}

fn request_digest(request: &Request) -> Digest {
    match request {
        Request::Put { epoch, entry, origin, .. } => Digest(epoch.0).entry(entry).numbers([*origin as u64]),
        Request::Get { epoch, .. } | Request::Version { epoch, .. } | Request::Restored { epoch } => Digest(epoch.0),
        Request::Sync { epoch, floors } => Digest(epoch.0).floors(floors),
        Request::Digest { epoch, groups } => groups.iter().fold(Digest(epoch.0), |digest, group| digest.ranges(group)),
        Request::Promise { epoch, ranges, version } | Request::RaiseFloor { epoch, ranges, version } => {
            Digest(epoch.0).ranges(ranges).version(version)
        }
        Request::Fence { topology } => Digest(topology.epoch().0),
        Request::Page { epoch, ranges, after, values } => {
            Digest(epoch.0).numbers([u64::from(*values), ranges.len() as u64]).keys(after.as_slice())
        }
        Request::Entries { epoch, keys } => Digest(epoch.0).keys(keys),
        Request::Absorb { epoch, floors, entries } => Digest(epoch.0).floors(floors).entries(entries),
        Request::Confirm { epoch, versions } => Digest(epoch.0).versions(versions),
        Request::Expire { epoch, by } => Digest(epoch.0 ^ by.0),
        Request::Drop { epoch, deleted } => Digest(epoch.0).versions(deleted),
        Request::Discard { epoch, ranges } => Digest(epoch.0).ranges(ranges),
    }
}

fn reply_digest(reply: &Reply) -> Digest {
    match reply {
        Reply::Stored { newer, .. } => newer.iter().fold(Digest(0), Digest::version),
        Reply::Version { version, floor, .. } => version.iter().fold(Digest(0).version(floor), Digest::version),
        Reply::Value { entry, floor, .. } => entry.iter().fold(Digest(0).version(floor), Digest::entry),
        Reply::Fenced { epoch, .. } => Digest(epoch.0),
        Reply::Page { entries, more, floors } => Digest(u64::from(*more)).floors(floors).entries(entries),
        Reply::Versions { versions, more } => Digest(u64::from(*more)).versions(versions),
        Reply::Absorbed { arrived, fresh, bytes, fresh_bytes, applied } => {
            Digest(*arrived).numbers([*fresh, *bytes, *fresh_bytes, *applied])
        }
        Reply::Missing { keys, deleted } => Digest(0).keys(keys).versions(deleted),
        Reply::Dropped { dropped } => Digest(*dropped),
        Reply::Digests { digests, now } => digests.iter().fold(Digest(now.0), |digest, range| {
            let Digest(floors) = Digest(0).bytes(&range.floors.to_le_bytes());
            digest.numbers([range.versions, range.tombstones, range.sum, floors])
        }),
        Reply::Done => Digest(0),
    }
}

/// A running hash. Each method hashes more data, with the hash so far as the seed.
#[derive(Clone, Copy)]
struct Digest(u64);

impl Digest {
    fn bytes(self, bytes: &[u8]) -> Digest {
        Digest(xxh3_64_with_seed(bytes, self.0))
    }

    fn numbers(self, numbers: impl IntoIterator<Item = u64>) -> Digest {
        numbers.into_iter().fold(self, |digest, number| digest.bytes(&number.to_le_bytes()))
    }

    fn version(self, version: &Version) -> Digest {
        self.numbers([version.time.0, u64::from(version.coordinator.0) << 32 | u64::from(version.counter)])
    }

    fn entry(self, entry: &Entry) -> Digest {
        let digest = self.version(&entry.version).numbers([entry.expires.map_or(u64::MAX, |at| at.0)]);
        match &entry.value {
            Some(value) => digest.bytes(value),
            None => digest.numbers([0]),
        }
    }

    fn ranges(self, ranges: &[TokenRange]) -> Digest {
        self.numbers(ranges.iter().map(|range| range.first.0))
    }

    fn keys(self, keys: &[Key]) -> Digest {
        keys.iter().fold(self, |digest, key| digest.bytes(key.bytes()))
    }

    fn entries(self, entries: &[(Key, Entry)]) -> Digest {
        entries.iter().fold(self, |digest, (key, entry)| digest.bytes(key.bytes()).entry(entry))
    }

    fn versions(self, versions: &[(Key, Version)]) -> Digest {
        versions.iter().fold(self, |digest, (key, version)| digest.bytes(key.bytes()).version(version))
    }

    fn floors(self, floors: &[RangeFloor]) -> Digest {
        let mut digest = self;
        for RangeFloor { range, floor, promised } in floors {
            digest = digest.ranges(&[*range]).version(floor).version(promised);
        }
        digest
    }
}
