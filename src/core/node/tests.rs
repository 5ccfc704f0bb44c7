//! Tests nodes on a network that drops, delays and duplicates messages.

mod agreed_reads;
mod clocks;
mod guards;
mod recovery;
mod updates;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proptest::prelude::*;

use super::*;
use crate::protocol::envelope::TaskId;
use crate::protocol::operation::{Outcome, RETRY_EVERY, Unavailable};
use crate::protocol::ring_change::{Change, ChangeOutcome};
use crate::ring::Member;
use crate::ring::topology::{Need, TopologyCache, founding_voters};
use crate::storage::cache::CacheLimit;
use crate::storage::disk::{CrashEffect, FaultyDisk, MemoryDisk};
use crate::storage::wal::{SyncPolicy, WalOptions};
use crate::types::rng::Rng;
use crate::types::{CacheMode, Epoch, Key, Level, TokenRange};

struct Net {
    nodes: BTreeMap<NodeId, Node>,
    disks: BTreeMap<NodeId, MemoryDisk>,
    /// The disk of each node's last process, which knows what that process has synced.
    process_disks: BTreeMap<NodeId, Arc<FaultyDisk>>,
    /// Selects which disks are full at startup.
    full: BTreeSet<NodeId>,
    /// The machine's boot id.
    boot: u128,
    /// Messages in flight, by arrival time.
    under_way: BTreeMap<(Time, u64), Box<Envelope>>,
    monotonic: Time,
    /// The wall clock at the monotonic time zero.
    beginning: Time,
    sent: u64,
    rng: Rng,
    lost_percent: u64,
    next_operation: u64,
    answers: BTreeMap<OperationId, Result<Outcome, Unavailable>>,
    /// The replicas for which the last answer reported a hint.
    hinted: NodeList,
    ended: Vec<ChangeOutcome>,
}

/// A small segment size, so that tests span several segments.
const SEGMENT: u32 = 1 << 17;

/// Long enough for a few round trips, too short for a retry.
const MOMENT: Duration = Duration::from_millis(10);

/// The wall-clock time at monotonic time zero.
const BEGINNING: Time = Time(1_700_000_000_000_000);

fn member(id: u32) -> Member {
    Member::new(NodeId(id), format!("node{id}"), 16)
}

impl Net {
    fn new(nodes: u32, seed: u64) -> Net {
        let mut net = Net {
            nodes: BTreeMap::new(),
            disks: BTreeMap::new(),
            process_disks: BTreeMap::new(),
            full: BTreeSet::new(),
            boot: 1,
            under_way: BTreeMap::new(),
            monotonic: Time::after_start(Duration::SECOND),
            beginning: BEGINNING,
            sent: 0,
            rng: Rng::from_seed(seed),
            lost_percent: 0,
            next_operation: 0,
            answers: BTreeMap::new(),
            hinted: NodeList::NONE,
            ended: Vec::new(),
        };
        let mut record = Topology::empty(3, 16).record().clone();
        record.members = (1..=nodes).map(member).collect();
        record.voters = founding_voters(&record.members);
        (record.epoch, record.next_node) = (Epoch(1), NodeId(nodes + 1));
        let topology = Arc::new(Topology::new(record));
        for id in 1..=nodes {
            net.start(id, Arc::clone(&topology), None);
        }
        let now = net.now();
        net.node(1).hurry(&now);
        net.advance(Duration::SECOND);
        net
    }

    fn now(&self) -> Now {
        Now::new(self.monotonic, self.beginning + self.monotonic.since_start())
    }

    fn node(&mut self, id: u32) -> &mut Node {
        self.nodes.get_mut(&NodeId(id)).unwrap()
    }

    /// Starts a process on its disk.
    fn start(&mut self, id: u32, topology: Arc<Topology>, contact: Option<u32>) {
        let is_first = !self.disks.contains_key(&NodeId(id));
        let disk =
            Arc::new(FaultyDisk::new(Arc::new(self.disks.entry(NodeId(id)).or_default().clone())));
        self.process_disks.insert(NodeId(id), Arc::clone(&disk));
        disk.set_room(self.full.contains(&NodeId(id)).then_some(0));
        let start = NodeConfig {
            contact: contact.map(NodeId),
            is_first,
            ..self.config(id, disk, topology)
        };
        let (node, _) = Node::open(start, &self.now(), &mut TopologyCache::default()).unwrap();
        self.nodes.insert(NodeId(id), node);
    }

    /// Returns the settings of a first start.
    fn config(&mut self, id: u32, disk: Arc<dyn Disk>, topology: Arc<Topology>) -> NodeConfig {
        let wal = WalOptions {
            sync: SyncPolicy::Interval,
            segment_bytes: SEGMENT,
            ..WalOptions::default()
        };
        NodeConfig {
            disk,
            id: NodeId(id),
            name: format!("node{id}").into(),
            uid: 1,
            store: StoreOptions { wal, cache: CacheLimit::Entries(10), shards: 4 },
            opened: None,
            topology,
            contact: None,
            agent: AgentOptions::default(),
            hints: HintOptions::default(),
            hedge: Some(crate::protocol::operation::WIDEN_AFTER),
            newest_term: None,
            is_alone: false,
            witness: Witness::default(),
            boot: self.boot,
            is_first: true,
            rng: Rng::from_seed(self.rng.next_u64()),
        }
    }

    /// Kills a process, which loses its buffered WAL records.
    fn kill(&mut self, id: u32) {
        self.nodes.remove(&NodeId(id));
    }

    /// Carries out the nodes' outputs.
    fn collect(&mut self) {
        let now = self.now();
        for node in self.nodes.values_mut() {
            let mut outputs = Vec::new();
            loop {
                node.swap_outputs(&mut outputs);
                let is_quiet = outputs.is_empty();
                for output in outputs.drain(..) {
                    let envelope = match output {
                        NodeOutput::Send(envelope) => envelope,
                        NodeOutput::Answer(answer) => {
                            self.hinted = answer.hinted;
                            self.answers.insert(answer.operation, answer.outcome);
                            continue;
                        }
                        NodeOutput::Conclusion(..) => {
                            unreachable!("these tests run no transactions")
                        }
                        NodeOutput::Event(event) => {
                            if let NodeEvent::Agent(AgentEvent::ChangeEnded { ended, .. }) = event {
                                self.ended.push(ended);
                            }
                            continue;
                        }
                    };
                    if envelope.to == node.id() {
                        node.receive(&now, envelope);
                        continue;
                    }
                    for _ in 0..1 + u64::from(self.rng.below(100) < self.lost_percent) {
                        if self.rng.below(100) < self.lost_percent {
                            continue;
                        }
                        self.sent += 1;
                        let arrives =
                            self.monotonic + Duration::from_micros(200 + self.rng.below(800));
                        self.under_way.insert((arrives, self.sent), envelope.clone());
                    }
                }
                if is_quiet && node.begin_commit().is_none() {
                    break;
                }
                node.commit(|| now);
            }
        }
    }

    /// Runs the next event that is due by `until`. Returns false if there is none.
    fn step(&mut self, until: Time) -> bool {
        self.collect();
        let arrives = self.under_way.first_key_value().map_or(Time::NEVER, |((at, _), _)| *at);
        let wakes = self.nodes.values().map(Node::wake_at).min().unwrap_or(Time::NEVER);
        let next = arrives.min(wakes).max(self.monotonic);
        if next > until {
            self.monotonic = until;
            return false;
        }
        self.monotonic = next;
        let now = self.now();
        while let Some(first) = self.under_way.first_entry().filter(|first| first.key().0 <= next) {
            let envelope = first.remove();
            if let Some(node) = self.nodes.get_mut(&envelope.to) {
                node.receive(&now, envelope);
            }
        }
        for node in self.nodes.values_mut() {
            if node.wake_at() <= next {
                node.on_time(&now);
            }
        }
        self.collect();
        true
    }

    fn advance(&mut self, time: Duration) {
        let until = self.monotonic + time;
        while self.step(until) {}
    }

    fn begin(&mut self, via: u32, key: &str, op: ClientOp, level: Level) -> OperationId {
        self.next_operation += 1;
        let (now, operation) = (self.now(), OperationId(self.next_operation));
        let deadline = now.monotonic + Duration::SECOND;
        self.node(via).request(
            &now,
            operation,
            ClientRequest {
                key: Key::new(key).unwrap(),
                op,
                level,
                cache: CacheMode::Fill,
                deadline,
            },
        );
        operation
    }

    fn begin_put(&mut self, via: u32, key: &str, value: &str, level: Level) -> OperationId {
        self.begin(
            via,
            key,
            ClientOp::Put { value: Some(value.as_bytes().into()), expires: None },
            level,
        )
    }

    fn begin_get(&mut self, via: u32, key: &str, level: Level) -> OperationId {
        self.begin(via, key, ClientOp::Get, level)
    }

    fn await_answer(&mut self, operation: OperationId) -> Result<Outcome, Unavailable> {
        let until = self.monotonic + Duration::from_secs(2);
        loop {
            self.collect();
            if let Some(answer) = self.answers.remove(&operation) {
                return answer;
            }
            assert!(self.step(until), "each operation has an answer");
        }
    }

    fn put(&mut self, via: u32, key: &str, value: &str, level: Level) -> bool {
        let operation = self.begin_put(via, key, value, level);
        matches!(self.await_answer(operation), Ok(Outcome::Stored { .. }))
    }

    /// Intercepts the in-flight replies to an operation of `node`.
    fn take_answers_to(&mut self, node: u32) -> Vec<Envelope> {
        let is_answer = |envelope: &Envelope| {
            envelope.to == NodeId(node)
                && matches!(
                    (&envelope.body, envelope.request_id),
                    (Body::Answer(_), RequestId::Task { .. })
                )
        };
        self.under_way
            .extract_if(.., |_, envelope| is_answer(envelope))
            .map(|(_, envelope)| *envelope)
            .collect()
    }

    fn get(&mut self, via: u32, key: &str, level: Level) -> Option<String> {
        let operation = self.begin_get(via, key, level);
        match self.await_answer(operation) {
            Ok(Outcome::Found { entry, .. }) => {
                let value = entry.and_then(|entry| entry.value);
                value.map(|value| String::from_utf8(value.to_vec()).unwrap())
            }
            outcome => panic!("{outcome:?}"),
        }
    }

    /// Returns a version that no replica has.
    fn apple(&self) -> (Key, Entry) {
        let version = Version { time: self.now().wall, ..Version::ZERO };
        (Key::new("apple").unwrap(), Entry::new(Some(b"1".as_slice().into()), version, None))
    }

    fn leader(&self) -> u32 {
        let leads = |node: &&Node| node.agent().election().is_ready_to_propose();
        self.nodes.values().find(leads).map(|node| node.replica().id().0).expect("a leader")
    }

    fn value(&self, id: u32, key: &str) -> Option<String> {
        let held = self.nodes[&NodeId(id)].replica().store().peek(&Key::new(key).unwrap()).unwrap();
        held.and_then(|entry| entry.value).map(|value| String::from_utf8(value.to_vec()).unwrap())
    }
}

/// The second write reaches the other replicas, but its coordinator loses it. If the third write
/// reused that version, the replicas would differ undetected.
#[test]
fn restart_never_reuses_version() {
    let mut net = Net::new(3, 1);
    let (topology, now) = (net.node(1).replica().topology(), net.now());
    let mut versions = BTreeSet::new();

    for value in ["1", "2", "3"] {
        net.begin_put(1, "apple", value, Level::Quorum);
        let mut outputs = Vec::new();
        net.node(1).swap_outputs(&mut outputs);
        for output in outputs {
            let NodeOutput::Send(envelope) = output else { continue };
            if let Body::Request(Request::Put { entry, .. }) = &envelope.body {
                versions.insert(entry.version);
            }
            if value == "1" && envelope.to == NodeId(1) {
                net.node(1).receive(&now, envelope);
            }
        }
        if value == "1" {
            assert!(net.node(1).begin_commit().is_some());
            net.node(1).commit(|| now);
        } else {
            net.kill(1);
            net.start(1, Arc::clone(&topology), None);
        }
    }

    assert_eq!(versions.len(), 3, "{versions:?}");
}

#[test]
fn any_node_coordinates() {
    let mut net = Net::new(3, 1);
    assert!(net.put(1, "apple", "1", Level::Quorum));
    assert!(net.put(3, "apple", "2", Level::Quorum));
    for via in 1..=3 {
        assert_eq!(net.get(via, "apple", Level::Quorum).as_deref(), Some("2"));
        assert_eq!(net.get(via, "pear", Level::All), None);
    }
}

/// The garbage from 0.1 s of heavy writes is compacted away within another 0.5 s.
#[test]
fn merging_keeps_up_with_writers() {
    let mut net = Net::new(3, 5);
    for round in 0..30 {
        for key in 0..500 {
            net.begin_put(1 + key % 3, &format!("key{key}"), &format!("{round}"), Level::Quorum);
        }
        net.advance(Duration::from_millis(3));
    }
    let bytes = |net: &Net| {
        net.nodes
            .values()
            .map(|node| node.replica().store().stats().counters.log_bytes)
            .max()
            .unwrap()
    };
    assert!(bytes(&net) > 6 * u64::from(SEGMENT), "{}", bytes(&net));
    net.advance(Duration::from_millis(500));
    assert!(bytes(&net) < 3 * u64::from(SEGMENT), "{}", bytes(&net));
    assert_eq!(net.get(2, "key7", Level::All).as_deref(), Some("29"));
}

/// No client triggers the purge. The leader repairs once a minute.
#[test]
fn expired_and_deleted_keys_are_purged() {
    let mut net = Net::new(3, 6);
    let expires = Some(net.now().wall + Duration::SECOND);
    for key in 0..2_000 {
        let op = ClientOp::Put { value: Some(b"brief".as_slice().into()), expires };
        net.begin(1 + key % 3, &format!("session{key}"), op, Level::Quorum);
        net.begin_put(1 + key % 3, &format!("deleted{key}"), "gone", Level::Quorum);
    }
    assert!(net.put(1, "user", "here", Level::Quorum));
    for key in 0..2_000 {
        net.begin(1 + key % 3, &format!("deleted{key}"), ClientOp::Delete, Level::Quorum);
    }

    let held =
        |net: &Net| net.nodes.values().map(|node| node.replica().store().gc_counts().entries).max();
    net.advance(Duration::SECOND);
    assert_eq!(held(&net), Some(4_001));

    net.advance(Duration::from_secs(180));
    assert!(held(&net) < Some(1_100), "{:?}", held(&net));
    assert_eq!(net.get(2, "user", Level::All).as_deref(), Some("here"));
}

/// Quorum operations continue while a node is down. After its restart, the node has its
/// acknowledged writes and receives the rest as hints.
#[test]
fn restarted_node_receives_missed_writes() {
    let mut net = Net::new(3, 2);
    assert!(net.put(1, "early", "1", Level::All));
    net.advance(Duration::SECOND);

    net.kill(2);
    assert!(net.put(1, "late", "2", Level::Quorum));
    assert_eq!(net.get(3, "late", Level::Quorum).as_deref(), Some("2"));

    net.advance(Duration::from_secs(10));
    let all = net.begin_put(1, "all", "3", Level::All);
    let replicas = *net.node(1).replica().topology().replicas(Key::new("all").unwrap().token());
    assert_eq!(net.await_answer(all), Err(Unavailable::TooFewAlive(Need { replicas, need: 3 })));
    assert!(net.put(1, "later", "4", Level::Quorum), "the dead is not waited for");

    let nothing = Arc::new(Topology::empty(3, 16));
    net.start(2, nothing, None);
    net.advance(Duration::from_secs(5));
    assert_eq!(
        ["early", "late", "later"].map(|key| net.value(2, key)),
        ["1", "2", "4"].map(|v| Some(v.to_owned()))
    );
    for node in net.nodes.values() {
        assert!(node.hints().is_empty());
        assert!(!node.coordinator.has_tasks());
    }
}

/// The node gossips an incarnation that is not on its disk. It does not vote, because a vote must
/// be durable first.
#[test]
fn full_disk_node_reads_but_cannot_vote() {
    let mut net = Net::new(3, 7);
    assert!(net.put(1, "apple", "1", Level::All));
    net.kill(2);
    net.full.insert(NodeId(2));
    let nothing = Arc::new(Topology::empty(3, 16));
    net.start(2, Arc::clone(&nothing), None);
    net.advance(Duration::from_secs(20));
    for via in 1..=3 {
        assert!(net.node(via).agent().membership().is_up(NodeId(2)), "by {via}");
        assert_eq!(net.get(via, "apple", Level::All).as_deref(), Some("1"));
    }
    assert!(net.put(2, "pear", "2", Level::Quorum), "the others take it");

    net.kill(1);
    net.advance(Duration::from_secs(20));
    assert!(
        !net.nodes.values().any(|node| node.agent().election().is_leader()),
        "one vote of three"
    );
    net.kill(2);
    net.full.clear();
    net.start(2, nothing, None);
    net.advance(Duration::from_secs(10));
    net.leader();
    assert_eq!(net.get(2, "pear", Level::Quorum).as_deref(), Some("2"));
}

/// A new boot without a clean shutdown means that unsynced writes may be lost. The node serves no
/// reads until it is restored.
#[test]
fn power_loss_puts_node_in_recovery() {
    for is_full in [false, true] {
        let mut net = Net::new(3, 8);
        assert!(net.put(1, "apple", "1", Level::All));
        net.kill(2);
        net.boot = 2;
        if is_full {
            net.full.insert(NodeId(2));
        }
        net.start(2, Arc::new(Topology::empty(3, 16)), None);
        assert!(net.node(2).replica().is_recovering(), "full: {is_full}");
        assert_eq!(net.get(1, "apple", Level::Quorum).as_deref(), Some("1"));
        net.advance(Duration::from_secs(20));
        assert_eq!(net.node(2).replica().is_recovering(), is_full, "a full disk takes nothing in");
    }
}

/// A restarted node numbers its operations from 0 again, while some replicas still answer its
/// previous run.
#[test]
fn reply_to_previous_run_is_dropped() {
    let mut net = Net::new(3, 4);
    let topology = net.node(1).replica().topology();
    let first_replica =
        |key: &String| topology.replicas(Key::new(key).unwrap().token()).as_slice()[0];
    let mut keys =
        (0..).map(|number| format!("key{number}")).filter(|key| first_replica(key) == NodeId(2));
    let [wanted, other] = [keys.next().unwrap(), keys.next().unwrap()];
    assert!(net.put(3, &wanted, "wanted", Level::All));
    assert!(net.put(3, &other, "other, and newer", Level::All));

    net.begin_get(1, &other, Level::Quorum);
    let mut late = Vec::new();
    while late.is_empty() {
        net.step(Time::NEVER);
        net.collect();
        late = net.take_answers_to(1);
    }

    net.kill(1);
    net.start(1, Arc::new(Topology::empty(3, 16)), None);
    let get = net.begin_get(1, &wanted, Level::Quorum);
    let now = net.now();
    let answers = late.len() as u64;
    late.into_iter().for_each(|envelope| net.node(1).receive(&now, Box::new(envelope)));

    assert_eq!(net.node(1).late_answers(), answers);
    let Ok(Outcome::Found { entry: Some(entry), .. }) = net.await_answer(get) else {
        panic!("not found")
    };
    assert_eq!(entry.value.as_deref(), Some(b"wanted".as_slice()));

    net.advance(Duration::SECOND);
    assert_eq!(
        [1, 2, 3].map(|node| net.value(node, &wanted)),
        [(); 3].map(|()| Some("wanted".to_owned()))
    );
}

#[test]
fn join_and_leave_under_load() {
    let mut net = Net::new(3, 3);
    for key in 0..50 {
        assert!(net.put(1 + key % 3, &format!("key{key}"), "old", Level::Quorum));
    }
    net.start(4, Arc::new(Topology::empty(3, 16)), Some(1));
    net.change(Change::Add(member(4)));
    assert_eq!(net.node(4).replica().topology().record().members.len(), 4);
    let leaver = NodeId(if net.leader() == 2 { 3 } else { 2 });
    net.change(Change::Remove(leaver));
    net.kill(leaver.0);
    for key in 0..50 {
        let value = net.get(4, &format!("key{key}"), Level::All);
        assert!(value.is_some_and(|value| value == "old" || value == "new"));
    }
}

#[test]
fn removal_needs_voter_or_empty_last_node() {
    let remove = |members: u32, leaver: u32, keys: u64| {
        let mut record = Topology::empty(3, 16).record().clone();
        record.members = (1..=members).map(member).collect();
        let facts = |node| MemberHealth { has_lost_vote: node == NodeId(2), ..MemberHealth::UP };
        removal(&Topology::new(record), &[NodeId(leaver)].into(), false, &facts, || keys).err()
    };
    assert_eq!(remove(2, 1, 0), Some(Rejection::NoVoterStays(vec![NodeId(2)])));
    assert_eq!(remove(2, 2, 5), None);
    assert_eq!(remove(1, 1, 5), Some(Rejection::LastCopy { node: NodeId(1), keys: 5 }));
    assert_eq!(remove(1, 1, 0), None);
}

#[test]
fn leaving_node_notifies_peers() {
    let mut net = Net::new(2, 1);
    let now = net.now();
    net.node(2).leave(&now);
    net.advance(MOMENT);
    assert!(!net.node(1).agent().membership().is_up(NodeId(2)));
}

#[test]
fn task_lookup_matches_run_and_attempt() {
    let mut net = Net::new(3, 1);
    let operation = net.begin_put(1, "apple", "1", Level::Quorum);
    let node = net.node(1);
    let find = |run, attempt| {
        node.task_of(&RequestId::Task { run, task: TaskId(0), operation, attempt, sent: Time(0) })
            .map(Task::operation)
    };
    assert_eq!(
        [find(node.run(), 0), find(node.run(), 1), find(RunId(0), 0)],
        [Some(operation), None, None]
    );
}

#[test]
fn put_below_floor_takes_higher_version() {
    let mut net = Net::new(3, 1);
    let floor = Version { time: net.now().wall + MOMENT, ..Version::ZERO };
    for node in net.nodes.values() {
        node.replica().store().raise_floor(Epoch(1), &[TokenRange::ALL], floor).unwrap();
    }
    assert!(net.put(1, "apple", "1", Level::All));
}

/// Runs only the coordinator's timers, so that no gossip is sent.
fn wake_coordinator(node: &mut Node, now: &Now) {
    let (coordinator, mut cx) = node.split(now);
    coordinator.on_time(&mut cx);
}

/// Returns the outgoing messages of `node`, and drops its other outputs.
fn take_messages(node: &mut Node) -> Vec<Envelope> {
    let message =
        |output| if let NodeOutput::Send(envelope) = output { Some(*envelope) } else { None };
    let mut outputs = Vec::new();
    node.swap_outputs(&mut outputs);
    outputs.into_iter().filter_map(message).collect()
}

#[test]
fn lagging_clock_still_exceeds_floor() {
    let mut net = Net::new(3, 1);
    let (slow, (key, Entry { value, version: floor, .. })) =
        (Now::new(net.monotonic, BEGINNING), net.apple());
    let (node, op) = (net.node(1), ClientOp::Put { value, expires: None });
    let deadline = slow.monotonic + Duration::SECOND;

    node.request(
        &slow,
        OperationId(1),
        ClientRequest { key, op, level: Level::All, cache: CacheMode::Fill, deadline },
    );

    for Envelope { from, run, to, request_id, .. } in take_messages(node) {
        let body = Body::Answer(Err(Refusal::BelowFloor { floor }));
        node.receive(
            &slow,
            Box::new(Envelope {
                from: to,
                run,
                wal: None,
                future: None,
                to: from,
                request_id,
                body,
            }),
        );
    }

    assert!(node.tasks().find_map(Task::write).is_some_and(|(_, version)| version > floor));
}

#[test]
fn put_retry_uses_newest_epoch() {
    let mut net = Net::new(3, 1);
    net.begin_put(1, "apple", "1", Level::Quorum);
    let (now, mut record) = (net.now(), net.node(1).replica().topology().record().clone());
    let node = net.node(1);
    record.epoch = Epoch(2);
    node.adopt(&now, &Arc::new(Topology::new(record)));
    take_messages(node);
    wake_coordinator(node, &Now { monotonic: now.monotonic + RETRY_EVERY, ..now });
    let is_new =
        |sent: &Envelope| matches!(sent.body, Body::Request(Request::Put { epoch: Epoch(2), .. }));
    assert!(take_messages(node).iter().any(is_new));
}

/// Without the budget, each put would be sent twenty times.
#[test]
fn silent_replica_gets_few_resends() {
    let mut net = Net::new(3, 1);
    for number in 0..100 {
        net.begin_put(1, &format!("key{number}"), "1", Level::All);
    }
    let now = net.now();
    let node = net.node(1);
    take_messages(node);
    let mut resends = 0;
    for round in 1..20 {
        wake_coordinator(node, &Now { monotonic: now.monotonic + RETRY_EVERY * round, ..now });
        resends += take_messages(node).iter().filter(|sent| sent.to == NodeId(2)).count();
    }
    assert_eq!(resends, 10 + 19, "the tokens, and a probe in each round");
}

#[test]
fn answer_lists_hinted_replicas() {
    let mut net = Net::new(3, 1);
    net.kill(2);
    net.advance(Duration::from_secs(10));
    assert!(net.put(1, "apple", "1", Level::Quorum));
    assert_eq!(net.hinted.as_slice(), [NodeId(2)]);
}

/// Appends a clock record, and asks for its commit.
fn log_clock(node: &mut Node, time: Time) {
    let position = node.local.replica.store().log_clock(time).unwrap();
    node.local.commits.add(Durability::Policy(position), None);
}

#[test]
fn restart_resumes_after_noted_time() {
    let mut net = Net::new(1, 1);
    let (now, noted) = (net.now(), net.now().wall + Duration::SECOND);
    log_clock(net.node(1), noted);
    net.collect();
    net.kill(1);
    net.start(1, Arc::new(Topology::empty(3, 16)), None);
    assert!(net.node(1).local.clear_version(&now).time >= noted);
}

/// Recording the boot is the last step of a start.
#[test]
fn start_fails_if_boot_record_fails() {
    let mut net = Net::new(1, 1);
    let mut open = |disk: Arc<FaultyDisk>| {
        let config = net.config(2, disk, Arc::new(Topology::empty(3, 16)));
        Node::open(config, &net.now(), &mut TopologyCache::default())
    };
    let [sound, failing] = [(); 2].map(|()| Arc::new(FaultyDisk::new(Arc::new(MemoryDisk::new()))));
    let _running = open(Arc::clone(&sound)).unwrap();
    failing.crash_at(sound.steps() - 1, CrashEffect::Nothing);
    assert!(open(failing).is_err());
}

#[test]
fn hint_is_sent_when_replica_returns() {
    let mut net = Net::new(3, 1);
    net.kill(2);
    net.advance(Duration::from_secs(10));
    assert!(net.put(1, "apple", "1", Level::Quorum));
    net.start(2, Arc::new(Topology::empty(3, 16)), None);
    while !net.node(1).agent().membership().is_up(NodeId(2)) {
        net.step(Time::NEVER);
    }
    net.advance(MOMENT);
    assert_eq!(net.value(2, "apple").as_deref(), Some("1"));
}

#[test]
fn periodic_hint_delivery_survives_epoch_change() {
    let mut net = Net::new(3, 1);
    let (now, (key, entry)) = (net.now(), net.apple());
    let node = net.node(1);
    node.handoff.keep(
        &now,
        &mut node.local,
        (OperationId(1), (TaskId(1), 0)),
        NodeId(2),
        key,
        entry,
    );

    net.advance(Hints::CHECK_EVERY - Duration::from_micros(1));
    let (now, mut record) = (net.now(), net.node(2).replica().topology().record().clone());
    record.epoch = Epoch(2);
    net.node(2).adopt(&now, &Arc::new(Topology::new(record)));
    net.advance(MOMENT);

    assert_eq!(net.value(2, "apple").as_deref(), Some("1"));
}

impl Net {
    /// Runs a change on the leader, and checks that puts succeed meanwhile.
    fn change(&mut self, change: Change) {
        let (now, leader) = (self.now(), self.leader());
        self.node(leader).lead(&now, change);
        let mut puts = 0;
        while self.ended.is_empty() {
            assert!(self.put(1, &format!("key{}", puts % 50), "new", Level::Quorum));
            puts += 1;
        }
        assert!(puts > 5, "{puts}");
        assert!(matches!(self.ended.pop(), Some(ChangeOutcome::Complete(_))));
        self.advance(Duration::SECOND);
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 12,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    /// The network drops and duplicates 20% of messages, and nodes are killed and restarted. A read
    /// returns the last write that a quorum acknowledged, or a later one.
    #[test]
    fn acked_writes_survive_faults(seed in any::<u64>()) {
        let mut net = Net::new(3, seed);
        net.lost_percent = 20;
        let mut written: BTreeMap<String, Vec<(String, bool)>> = BTreeMap::new();
        for round in 0..40_u64 {
            let down = round % 8 == 7;
            let victim = 1 + (net.rng.next_u64() % 3) as u32;
            if down {
                net.kill(victim);
            }
            for put in 0..5 {
                let alive: Vec<u32> = net.nodes.keys().map(|node| node.0).collect();
                let via = alive[(net.rng.next_u64() as usize) % alive.len()];
                let (key, value) =
                    (format!("key{}", net.rng.next_u64() % 4), format!("{round}.{put}"));
                let stored = net.put(via, &key, &value, Level::Quorum);
                written.entry(key).or_default().push((value, stored));
            }
            if down {
                net.start(victim, Arc::new(Topology::empty(3, 16)), None);
            }
        }
        net.lost_percent = 0;
        net.advance(Duration::from_secs(10));
        for (key, puts) in written {
            let Some(last) = puts.iter().rposition(|(_, stored)| *stored) else { continue };
            let read = net.get(1, &key, Level::Quorum).unwrap();
            prop_assert!(
                puts[last..].iter().any(|(value, _)| *value == read),
                "{}: {} of {:?}",
                key,
                read,
                puts
            );
        }
    }
}

#[test]
fn repair_uses_configured_digest_limit() {
    let digests = |digest_ranges| {
        let mut net = Net::new(5, 1);
        net.nodes
            .values_mut()
            .for_each(|node| node.set_limits(Limits { digest_ranges, ..Limits::DEFAULT }));
        let (leader, now) = (net.leader(), net.now());
        net.node(leader).lead(&now, Change::Repair);
        net.advance(Duration::SECOND);
        let Some(ChangeOutcome::Complete(moved)) = net.ended.pop() else {
            panic!("the repair has not ended")
        };
        moved.compared.digests
    };
    assert!(digests(1) > digests(1_000));
}

#[test]
fn rare_branch_makes_follower_doubt_leader() {
    for on in [false, true] {
        let (mut net, mut has_doubted) = (Net::new(3, 1), false);
        net.node(2).set_rare_branches(on);
        while net.step(Time::after_start(Duration::from_secs(60))) {
            has_doubted |= net.node(2).agent().election().leader().is_none();
        }
        assert_eq!(has_doubted, on);
    }
}
