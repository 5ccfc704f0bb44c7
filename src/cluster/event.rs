//! What happens in a cluster: messages that arrive, commits that end, timers that ring. And how the trace tells it.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::protocol::agent;
use crate::protocol::election;
use crate::protocol::envelope::{Body, Envelope, OperationId, RequestId};
use crate::protocol::message::{Origin, Refusal, Reply, Request};
use crate::types::{Entry, Key, NodeId, RangeDigest, RangeFloor, Time, TokenRange, Version};

/// Marks the number of a message that belongs to no client's operation.
pub(super) const NO_OPERATION: u64 = 1 << 63;

/// Something that falls due.
#[derive(Debug)]
pub(super) enum SimEvent {
    /// A message is at its end.
    Arrive {
        envelope: Envelope,
        /// Whether it was damaged on the way. Its receiver is not told.
        is_damaged: bool,
        /// Its number in the recording.
        number: u32,
    },
    /// The disk has done what it was told. Means nothing to a process that was started since.
    Committed { node: NodeId, life: u64 },
    /// A node wants to know that time has passed.
    Timer { node: NodeId, life: u64 },
    /// A node dies: a ring change has reached the stage at which it was to.
    ScheduledKill { node: NodeId },
    /// A trap kills a node.
    Crash { node: NodeId, power_loss: bool, down_for: Time },
    /// A node that a trap has killed starts again.
    Reboot { node: NodeId },
    /// The client of a coordinator that died, or stands still, gives up.
    ClientTimeout(OperationId),
    /// What a client asked has come to its coordinator, which stood still.
    ClientRequest { node: NodeId, operation: OperationId },
    /// A simulated client asks for the next thing.
    ClientTurn,
}

impl SimEvent {
    /// The node whose process it concerns. The leader of ring changes and clients have none.
    pub(super) fn node(&self) -> Option<NodeId> {
        match self {
            SimEvent::Arrive { envelope, .. } => Some(envelope.to),
            SimEvent::Committed { node, .. } | SimEvent::Timer { node, .. } | SimEvent::ClientRequest { node, .. } => {
                Some(*node)
            }
            SimEvent::ScheduledKill { .. }
            | SimEvent::Crash { .. }
            | SimEvent::Reboot { .. }
            | SimEvent::ClientTimeout(_)
            | SimEvent::ClientTurn => None,
        }
    }

    /// Whether it is a message that is on its way through the network.
    pub(super) fn is_in_flight(&self) -> bool {
        matches!(self, SimEvent::Arrive { envelope, .. } if envelope.travels())
    }
}

impl Envelope {
    /// Whether it goes through the network: a node's word to itself does not.
    pub(super) fn travels(&self) -> bool {
        self.from != self.to
    }

    /// The number people see in the trace.
    pub(super) fn number(&self) -> u64 {
        match self.request_id {
            RequestId::Task { operation, .. } => operation.0,
            RequestId::Change { id, .. } | RequestId::Hint { id, .. } => id | NO_OPERATION,
            RequestId::Agent => NO_OPERATION,
        }
    }

    /// What the message is, in a word or two.
    pub(super) fn name(&self) -> &'static str {
        match &self.body {
            Body::Agent(message) => agent_name(message),
            Body::Request(request) => request_name(request),
            Body::Answer(Ok(reply)) => reply_name(reply),
            Body::Answer(Err(refusal)) => refusal_name(refusal),
        }
    }

    /// The key the message is about.
    pub(super) fn key(&self) -> Option<&Key> {
        match &self.body {
            Body::Request(Request::Put { key, .. } | Request::Get { key, .. } | Request::Version { key, .. }) => {
                Some(key)
            }
            _ => None,
        }
    }

    /// A hash of the contents.
    pub(super) fn digest(&self) -> u64 {
        match &self.body {
            Body::Agent(message) => agent_digest(message),
            Body::Request(request) => request_digest(request),
            Body::Answer(Ok(reply)) => reply_digest(reply),
            Body::Answer(Err(refusal)) => refusal_digest(refusal),
        }
    }

    /// Whether it is one of the many that say only that all is as it was. Such a message counts in the hash of the run,
    /// and is not kept for people.
    pub(super) fn is_chatter(&self) -> bool {
        match &self.body {
            Body::Agent(agent::AgentMessage::Gossip { .. } | agent::AgentMessage::Fetch) => true,
            Body::Agent(agent::AgentMessage::Election(message)) => {
                matches!(
                    message,
                    election::ElectionMessage::Heartbeat { .. } | election::ElectionMessage::Progress { .. }
                )
            }
            _ => false,
        }
    }
}

fn agent_name(message: &agent::AgentMessage) -> &'static str {
    match message {
        agent::AgentMessage::Gossip { .. } => "gossip",
        agent::AgentMessage::Fetch => "fetch topology",
        agent::AgentMessage::Topology(_) => "topology",
        agent::AgentMessage::Election(message) => match message {
            election::ElectionMessage::PreVoteRequest { .. } => "ask for pre-vote",
            election::ElectionMessage::PreVoteAnswer { granted: true, .. } => "pre-vote",
            election::ElectionMessage::PreVoteAnswer { granted: false, .. } => "no pre-vote",
            election::ElectionMessage::VoteRequest { .. } => "ask for vote",
            election::ElectionMessage::VoteAnswer { granted: true, .. } => "vote",
            election::ElectionMessage::VoteAnswer { granted: false, .. } => "no vote",
            election::ElectionMessage::Heartbeat { .. } => "heartbeat",
            election::ElectionMessage::Propose { .. } => "propose",
            election::ElectionMessage::Progress { .. } => "progress",
        },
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
        Refusal::FutureVersion { .. } => "refused: stamp of the future",
        Refusal::BelowFloor { .. } => "refused: cleared since",
        Refusal::Recovering => "refused: has lost data",
        Refusal::ReadOnly => "refused: disk full",
        Refusal::Stopped => "refused: its log has stopped",
    }
}

fn agent_digest(message: &agent::AgentMessage) -> u64 {
    match message {
        agent::AgentMessage::Gossip { bytes, leader } => {
            let (term, leader) = leader.map_or((0, 0), |(term, leader)| (term, leader.0));
            Digest(0).bytes(bytes).number(term).number(u64::from(leader)).0
        }
        agent::AgentMessage::Fetch => 0,
        agent::AgentMessage::Topology(topology) => topology.epoch().0,
        agent::AgentMessage::Election(message) => election_digest(message),
    }
}

fn election_digest(message: &election::ElectionMessage) -> u64 {
    let digest = Digest(message.term());
    match message {
        election::ElectionMessage::PreVoteRequest { prospective, newest, .. } => {
            digest.number(*prospective).number(newest.term).number(newest.epoch.0).0
        }
        election::ElectionMessage::PreVoteAnswer { prospective, granted, .. } => {
            digest.number(*prospective).number(u64::from(*granted)).0
        }
        election::ElectionMessage::VoteRequest { newest, .. } | election::ElectionMessage::Progress { newest, .. } => {
            digest.number(newest.term).number(newest.epoch.0).0
        }
        election::ElectionMessage::VoteAnswer { granted, .. } => digest.number(u64::from(*granted)).0,
        election::ElectionMessage::Heartbeat { committed, .. } => digest.number(committed.map_or(0, |epoch| epoch.0)).0,
        election::ElectionMessage::Propose { topology, .. } => digest.number(topology.epoch().0).0,
    }
}

fn request_digest(request: &Request) -> u64 {
    match request {
        Request::Put { epoch, entry, origin, .. } => Digest(epoch.0).entry(entry).number(*origin as u64).0,
        Request::Get { epoch, .. } | Request::Version { epoch, .. } => epoch.0,
        Request::Restored { epoch } => epoch.0,
        Request::Sync { epoch, floors } => digest_floors(epoch.0, floors),
        Request::Digest { epoch, groups } => groups.iter().fold(Digest(epoch.0), |digest, of| digest.ranges(of)).0,
        Request::Promise { epoch, ranges, version } | Request::RaiseFloor { epoch, ranges, version } => {
            Digest(epoch.0).ranges(ranges).version(version).0
        }
        Request::Fence { topology } => topology.epoch().0,
        Request::Page { epoch, ranges, after, values } => {
            let start = Digest(epoch.0).number(u64::from(*values)).number(ranges.len() as u64);
            after.iter().fold(start, Digest::key).0
        }
        Request::Entries { epoch, keys } => keys.iter().fold(Digest(epoch.0), Digest::key).0,
        Request::Absorb { epoch, floors, entries } => digest_entries(digest_floors(epoch.0, floors), entries),
        Request::Confirm { epoch, versions } | Request::Drop { epoch, deleted: versions } => {
            digest_versions(epoch.0, versions)
        }
        Request::Discard { epoch, ranges } => Digest(epoch.0).ranges(ranges).0,
    }
}

fn reply_digest(reply: &Reply) -> u64 {
    match reply {
        Reply::Stored { newer: version, .. } => version.iter().fold(Digest(0), Digest::version).0,
        Reply::Version { version, floor, .. } => version.iter().fold(Digest(0).version(floor), Digest::version).0,
        Reply::Value { entry, floor, .. } => entry.iter().fold(Digest(0).version(floor), Digest::entry).0,
        Reply::Fenced { epoch, .. } => epoch.0,
        Reply::Page { entries, more, floors } => digest_entries(digest_floors(u64::from(*more), floors), entries),
        Reply::Versions { versions, more } => digest_versions(u64::from(*more), versions),
        Reply::Absorbed { arrived, fresh, bytes, fresh_bytes, applied } => {
            Digest(*arrived).number(*fresh).number(*bytes).number(*fresh_bytes).number(*applied).0
        }
        Reply::Missing { keys, deleted } => digest_versions(keys.iter().fold(Digest(0), Digest::key).0, deleted),
        Reply::Dropped { dropped } => *dropped,
        Reply::Digests { digests, now } => {
            let each = |digest: Digest, of: &RangeDigest| {
                let floors = Digest(0).bytes(&of.floors.to_le_bytes()).0;
                digest.number(of.versions).number(of.tombstones).number(of.sum).number(floors)
            };
            digests.iter().fold(Digest(now.0), each).0
        }
        Reply::Done => 0,
    }
}

fn refusal_digest(refusal: &Refusal) -> u64 {
    match refusal {
        Refusal::Stale { topology } => topology.epoch().0,
        Refusal::Behind { epoch } => epoch.0,
        Refusal::FutureVersion { ahead_us } => *ahead_us,
        Refusal::BelowFloor { floor } => Digest(0).version(floor).0,
        Refusal::NotReplica | Refusal::Recovering | Refusal::ReadOnly | Refusal::Stopped => 0,
    }
}

fn digest_entries(start: u64, entries: &[(Key, Entry)]) -> u64 {
    entries.iter().fold(Digest(start), |digest, (key, entry)| digest.key(key).entry(entry)).0
}

fn digest_floors(start: u64, floors: &[RangeFloor]) -> u64 {
    let each = |digest: Digest, of: &RangeFloor| digest.ranges(&[of.range]).version(&of.floor).version(&of.promised);
    floors.iter().fold(Digest(start), each).0
}

fn digest_versions(start: u64, versions: &[(Key, Version)]) -> u64 {
    versions.iter().fold(Digest(start), |digest, (key, version)| digest.key(key).version(version)).0
}

/// A hash that grows.
#[derive(Clone, Copy)]
struct Digest(u64);

impl Digest {
    fn number(self, number: u64) -> Digest {
        self.bytes(&number.to_le_bytes())
    }

    fn bytes(self, bytes: &[u8]) -> Digest {
        Digest(xxh3_64_with_seed(bytes, self.0))
    }

    fn ranges(self, ranges: &[TokenRange]) -> Digest {
        ranges.iter().fold(self, |digest, range| digest.number(range.first.0))
    }

    fn key(self, key: &Key) -> Digest {
        self.bytes(key.bytes())
    }

    fn version(self, version: &Version) -> Digest {
        self.number(version.time.0).number(u64::from(version.coordinator.0) << 32 | u64::from(version.counter))
    }

    fn entry(self, entry: &Entry) -> Digest {
        let stamped = self.version(&entry.version).number(entry.expires.map_or(u64::MAX, |at| at.0));
        match &entry.value {
            Some(value) => stamped.bytes(value),
            None => stamped.number(0),
        }
    }
}
