//! A sample of every message, in each of its forms.

use std::sync::Arc;

use crate::protocol::agent::{self, ChangeId};
use crate::protocol::election::{self, TopologyOrder};
use crate::protocol::envelope::{Body, OperationId, RequestId, TaskId};
use crate::protocol::membership::DataHealth;
use crate::protocol::message::{Origin, Refusal, Reply, Request};
use crate::protocol::wire::{Envelope, PeerAddr, PeerList};
use crate::protocol::witness::{WalClaim, WalMark};
use crate::ring::Member;
use crate::ring::topology::{MAX_VOTERS, Stage, Topology};
use crate::types::{
    CacheMode, Entry, Epoch, Intent, Key, Lineage, NodeId, RangeDigest, RangeFloor, RunId, Time,
    Token, TokenRange, TransactionId, Version,
};

pub(super) const EPOCH: Epoch = Epoch(300);
const VERSION: Version = Version { time: Time(1 << 50), coordinator: NodeId(3), counter: 200 };

pub(super) fn key(length: usize) -> Key {
    Key::new(vec![b'k'; length]).unwrap()
}

/// A tombstone, a value without a TTL, and one with a TTL.
pub(super) fn entry(form: u8) -> Entry {
    match form {
        0 => Entry::new(None, VERSION, None),
        1 => Entry::new(Some(vec![form; 3].into()), VERSION, None),
        _ => Entry::new(Some(vec![form; 3].into()), VERSION, Some(Time(77))),
    }
}

fn ranges() -> Arc<[TokenRange]> {
    [range(0, 0), range(1, 500), range(1 << 60, u64::MAX)].into()
}

fn range(first: u64, last: u64) -> TokenRange {
    TokenRange { first: Token(first), last: Token(last) }
}

fn floors() -> Vec<RangeFloor> {
    vec![RangeFloor { range: TokenRange::ALL, floor: Version::ZERO, promised: VERSION }]
}

/// Returns a topology with a ring change in progress.
pub(super) fn topology() -> Arc<Topology> {
    let member = |id, name: &str| Member::new(NodeId(id), name, 2);
    let mut record = Topology::empty(3, 2).record().clone();
    record.epoch = EPOCH;
    record.next_node = NodeId(4);
    record.voters = vec![NodeId(1)];
    record.members = vec![member(1, "a"), member(2, "b")];
    record.change = Some((Stage::Copying, vec![member(1, "a"), member(3, "c")]));
    record.dead = vec![NodeId(2)];
    Arc::new(Topology::new(record))
}

pub(super) fn book() -> PeerList {
    let listing = |node: u32, address: &str| PeerAddr {
        node: NodeId(node),
        name: format!("node{node}"),
        address: address.to_owned(),
        since: Time(u64::MAX),
    };
    PeerList(vec![
        listing(1, "127.0.0.1:7001"),
        listing(2, "[::1]:7002"),
        listing(300, &"h".repeat(255)),
    ])
}

pub(super) fn envelopes() -> Vec<Envelope> {
    let requests = requests().into_iter().map(Body::Request);
    let answers =
        replies().into_iter().map(Ok).chain(refusals().into_iter().map(Err)).map(Body::Answer);
    let elections = elections().into_iter().map(agent::AgentMessage::Election);
    let agents = agents().into_iter().chain(elections).map(Body::Agent);
    let bodies = requests
        .chain(answers)
        .chain(agents)
        .chain([Body::RolledBack { run: RunId(4) }])
        .enumerate();
    let mark = WalMark { epoch: EPOCH, sequence: u64::MAX };
    let claim = WalClaim { first: mark, synced: mark };
    bodies
        .map(|(at, body)| {
            let about = abouts()[at % 4];
            Envelope {
                from: NodeId(at as u32),
                run: RunId(u64::MAX),
                wal: (at % 2 == 0).then_some(claim),
                future: (at % 3 == 0).then_some(Time::NEVER),
                to: NodeId(u32::MAX),
                request_id: about,
                body,
            }
        })
        .collect()
}

fn abouts() -> [RequestId; 4] {
    [
        RequestId::Task {
            run: RunId(u64::MAX),
            task: TaskId(9),
            operation: OperationId(u64::MAX),
            attempt: 2,
            sent: Time(7),
        },
        RequestId::Hint { run: RunId(1), id: 1 << 40, sent: Time(7) },
        RequestId::Change {
            run: RunId(2),
            change: ChangeId { term: 5, number: 6 },
            id: 7,
            receiver: Some(RunId(3)),
        },
        RequestId::Agent,
    ]
}

fn requests() -> Vec<Request> {
    let (epoch, key, version) = (EPOCH, key(5), VERSION);
    let versions = vec![(key.clone(), version), (self::key(40), Version::ZERO)];
    let put = |form, origin| Request::Put { epoch, key: key.clone(), entry: entry(form), origin };
    let updated =
        Entry { lineage: Some(Lineage::new(Version::ZERO).followed_by(version)), ..entry(1) };
    let transaction = TransactionId::new(version, key.token());
    let intent = Intent { transaction, value: entry(1).value, expires: Some(version.time) };
    let placed =
        Entry { lineage: Some(Lineage::new(version).with_intent(Some(intent))), ..entry(1) };
    vec![
        put(0, Origin::Client),
        put(1, Origin::Hint),
        put(2, Origin::ReadRepair),
        Request::Get { epoch, key: key.clone(), cache: CacheMode::Fill },
        Request::Version { epoch, key: key.clone() },
        Request::Fence { topology: topology() },
        Request::Page { epoch, ranges: ranges(), after: None, values: true },
        Request::Page { epoch, ranges: [].into(), after: Some(key.clone()), values: false },
        Request::Entries { epoch, keys: vec![key.clone(), self::key(1_024)] },
        Request::Drop { epoch, deleted: versions.clone() },
        Request::Absorb {
            epoch,
            floors: floors(),
            entries: vec![(key.clone(), entry(0)), (key.clone(), entry(2))],
        },
        Request::Confirm { epoch, versions },
        Request::Sync { epoch, floors: floors() },
        Request::Digest { epoch, groups: vec![ranges(), [].into()] },
        Request::Promise { epoch, ranges: ranges(), version },
        Request::RaiseFloor { epoch, ranges: ranges(), version },
        Request::Restored { epoch },
        Request::Discard { epoch, ranges: ranges() },
        Request::Expire { epoch, by: version.time },
        Request::Floors { epoch, ranges: ranges() },
        Request::Prepare { epoch, key: key.clone(), ballot: version },
        Request::Put { epoch, key: key.clone(), entry: updated, origin: Origin::Accept },
        Request::Entries { epoch, keys: vec![key.ballot(), key.clone()] },
        Request::Put { epoch, key: key.clone(), entry: placed, origin: Origin::Accept },
        Request::Entries {
            epoch,
            keys: vec![Key::record(transaction), Key::record(transaction).ballot()],
        },
    ]
}

fn replies() -> Vec<Reply> {
    let digest =
        RangeDigest { versions: 3, tombstones: 2, ballots: 1, sum: u64::MAX, floors: u128::MAX };
    vec![
        Reply::Stored { token: Token(u64::MAX), newer: None, ballot: Version::ZERO },
        Reply::Stored { token: Token(u64::MAX), newer: Some(VERSION), ballot: VERSION },
        Reply::Value {
            token: Token(1),
            entry: Some(entry(1)),
            floor: Version::ZERO,
            ballot: Version::ZERO,
        },
        Reply::Value { token: Token(1), entry: None, floor: Version::MAX, ballot: Version::ZERO },
        Reply::Version {
            token: Token(0),
            version: Some(VERSION),
            floor: VERSION,
            ballot: Version::ZERO,
        },
        Reply::Fenced {
            epoch: EPOCH,
            condition: DataHealth { has_foreign_data: true, recovering: false, lost_vote: true },
            newest: VERSION,
        },
        Reply::Page {
            entries: vec![(key(22), entry(1)), (key(23), entry(0))],
            more: true,
            floors: floors(),
        },
        Reply::Versions { versions: vec![(key(1), VERSION)], more: false },
        Reply::Absorbed { arrived: 1, fresh: 2, bytes: 1 << 33, fresh_bytes: 4, applied: 5 },
        Reply::Missing { keys: vec![key(3)], deleted: vec![(key(4), VERSION)] },
        Reply::Dropped { dropped: 6 },
        Reply::Digests { digests: vec![digest, RangeDigest::default()], now: Time(7) },
        Reply::Done,
    ]
}

fn refusals() -> Vec<Refusal> {
    vec![
        Refusal::Stale { topology: topology() },
        Refusal::Behind { epoch: EPOCH },
        Refusal::NotReplica,
        Refusal::BelowFloor { floor: VERSION },
        Refusal::Recovering,
        Refusal::Restarted,
        Refusal::ReadOnly,
        Refusal::Stopped,
    ]
}

fn agents() -> Vec<agent::AgentMessage> {
    vec![
        agent::AgentMessage::Gossip { bytes: vec![0, 1, 255].into(), leader: Some((4, NodeId(2))) },
        agent::AgentMessage::Gossip { bytes: [].into(), leader: None },
        agent::AgentMessage::Fetch,
        agent::AgentMessage::Topology(topology()),
    ]
}

fn elections() -> Vec<election::ElectionMessage> {
    let (term, newest) = (9, TopologyOrder { term: 8, epoch: EPOCH });
    vec![
        election::ElectionMessage::PreVoteRequest { term, prospective: 10, newest },
        election::ElectionMessage::PreVoteAnswer { term, prospective: 10, granted: true },
        election::ElectionMessage::VoteRequest { term, newest },
        election::ElectionMessage::VoteAnswer { term, granted: false },
        election::ElectionMessage::Heartbeat { term, committed: Some(EPOCH) },
        election::ElectionMessage::Heartbeat { term, committed: None },
        election::ElectionMessage::Propose {
            term,
            topology: topology(),
            former: vec![NodeId(1), NodeId(2)],
        },
        election::ElectionMessage::Progress { term, newest },
    ]
}

/// Invalid messages.
pub(super) fn unsound() -> Vec<Body> {
    let (epoch, version) = (EPOCH, VERSION);
    let backward = || Arc::from([range(2, 1)]);
    let overlapping = || Arc::from([range(1, 2), range(2, 3)]);
    let floors = |range, floor| vec![RangeFloor { range, floor, promised: VERSION }];
    let requests = [
        Request::Page { epoch, ranges: backward(), after: None, values: true },
        Request::Promise { epoch, ranges: overlapping(), version },
        Request::RaiseFloor { epoch, ranges: Arc::from([range(3, 4), range(1, 2)]), version },
        Request::Discard { epoch, ranges: backward() },
        Request::Digest { epoch, groups: vec![ranges(), overlapping()] },
        Request::Sync { epoch, floors: floors(range(2, 1), VERSION) },
        Request::Absorb {
            epoch,
            floors: floors(TokenRange::ALL, Version::MAX),
            entries: Vec::new(),
        },
    ];
    let page =
        Reply::Page { entries: Vec::new(), more: false, floors: floors(range(2, 1), VERSION) };
    let former = (0..=MAX_VOTERS as u32).map(NodeId).collect();
    let propose = election::ElectionMessage::Propose { term: 1, topology: topology(), former };
    let others = [Body::Answer(Ok(page)), Body::Agent(agent::AgentMessage::Election(propose))];
    requests.map(Body::Request).into_iter().chain(others).collect()
}
