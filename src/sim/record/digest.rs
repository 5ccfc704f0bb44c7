//! Hashes messages for the *event hash*, the running hash of all events by which two runs are
//! compared. Changing a digest here changes the event hash of every seed.

use kvsim_core::protocol::agent::AgentMessage;
use kvsim_core::protocol::election::ElectionMessage;
use kvsim_core::protocol::envelope::{Body, Envelope, RequestId};
use kvsim_core::protocol::message::{Refusal, Reply, Request};
use kvsim_core::types::{Entry, Key, NodeId, RangeFloor, TokenRange, Version};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The bit that is set in the [number](message_number) of a message that belongs to no client
/// operation.
pub(crate) const NO_OPERATION: u64 = 1 << 63;

/// Returns the number that the trace shows for the message: the id of its client operation, or else
/// the id of its request, if any, with [`NO_OPERATION`] set.
pub(crate) fn message_number(envelope: &Envelope) -> u64 {
    match envelope.request_id {
        RequestId::Task { operation, .. } => operation.0,
        RequestId::Change { id, .. } | RequestId::Hint { id, .. } => id | NO_OPERATION,
        RequestId::Agent => NO_OPERATION,
    }
}

/// Returns a hash of selected fields of a message.
pub(crate) fn message_digest(envelope: &Envelope) -> u64 {
    let Digest(hash) = match &envelope.body {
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

fn election_digest(message: &ElectionMessage) -> Digest {
    use ElectionMessage::{
        Heartbeat, PreVoteAnswer, PreVoteRequest, Progress, Propose, VoteAnswer, VoteRequest,
    };
    let digest = Digest(message.term());
    match message {
        PreVoteRequest { prospective, newest, .. } => {
            digest.numbers([*prospective, newest.term, newest.epoch.0])
        }
        PreVoteAnswer { prospective, granted, .. } => {
            digest.numbers([*prospective, u64::from(*granted)])
        }
        VoteRequest { newest, .. } | Progress { newest, .. } => {
            digest.numbers([newest.term, newest.epoch.0])
        }
        VoteAnswer { granted, .. } => digest.numbers([u64::from(*granted)]),
        Heartbeat { committed, .. } => digest.numbers([committed.map_or(0, |epoch| epoch.0)]),
        Propose { topology, .. } => digest.numbers([topology.epoch().0]),
    }
}

fn request_digest(request: &Request) -> Digest {
    match request {
        Request::Put { epoch, entry, origin, .. } => {
            Digest(epoch.0).entry(entry).numbers([*origin as u64])
        }
        Request::Get { epoch, .. }
        | Request::Version { epoch, .. }
        | Request::Restored { epoch } => Digest(epoch.0),
        Request::Prepare { epoch, ballot, .. } => Digest(epoch.0).version(ballot),
        Request::Sync { epoch, floors } => Digest(epoch.0).floors(floors),
        Request::Digest { epoch, groups } => {
            groups.iter().fold(Digest(epoch.0), |digest, group| digest.ranges(group))
        }
        Request::Promise { epoch, ranges, version }
        | Request::RaiseFloor { epoch, ranges, version } => {
            Digest(epoch.0).ranges(ranges).version(version)
        }
        Request::Fence { topology } => Digest(topology.epoch().0),
        Request::Page { epoch, ranges, after, values } => Digest(epoch.0)
            .numbers([u64::from(*values), ranges.len() as u64])
            .keys(after.as_slice()),
        Request::Entries { epoch, keys } => Digest(epoch.0).keys(keys),
        Request::Absorb { epoch, floors, entries } => {
            Digest(epoch.0).floors(floors).entries(entries)
        }
        Request::Confirm { epoch, versions } => Digest(epoch.0).versions(versions),
        Request::Expire { epoch, by } => Digest(epoch.0 ^ by.0),
        Request::Drop { epoch, deleted } => Digest(epoch.0).versions(deleted),
        Request::Discard { epoch, ranges } | Request::Floors { epoch, ranges } => {
            Digest(epoch.0).ranges(ranges)
        }
    }
}

fn reply_digest(reply: &Reply) -> Digest {
    match reply {
        Reply::Stored { newer: Some(newer), .. } => Digest(0).version(newer),
        Reply::Stored { newer: None, .. } => Digest(0),
        Reply::Version { version: Some(version), floor, .. } => {
            Digest(0).version(floor).version(version)
        }
        Reply::Value { entry: Some(entry), floor, .. } => Digest(0).version(floor).entry(entry),
        Reply::Version { version: None, floor, .. } | Reply::Value { entry: None, floor, .. } => {
            Digest(0).version(floor)
        }
        Reply::Fenced { epoch, .. } => Digest(epoch.0),
        Reply::Page { entries, more, floors } => {
            Digest(u64::from(*more)).floors(floors).entries(entries)
        }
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

/// A running hash. Each method hashes more data, with the hash so far as the seed. It starts from
/// one number of the message, such as its epoch, or from 0.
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
        self.numbers([
            version.time.0,
            u64::from(version.coordinator.0) << 32 | u64::from(version.counter),
        ])
    }

    fn entry(self, entry: &Entry) -> Digest {
        let digest =
            self.version(&entry.version).numbers([entry.expires.map_or(u64::MAX, |at| at.0)]);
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
        versions
            .iter()
            .fold(self, |digest, (key, version)| digest.bytes(key.bytes()).version(version))
    }

    fn floors(self, floors: &[RangeFloor]) -> Digest {
        let mut digest = self;
        for RangeFloor { range, floor, promised } in floors {
            digest = digest.ranges(&[*range]).version(floor).version(promised);
        }
        digest
    }
}
