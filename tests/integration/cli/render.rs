//! Renders hand-made responses as text and JSON. They cover every response type, including rare
//! cases.

use kvsim::command::Response;
use kvsim::command::grammar::SPECS;
use kvsim::command::index::HelpSubject;
use kvsim::command::render::json::render as render_json;
use kvsim::command::render::text::{render as render_text, render_with};
use kvsim::command::render::{TextStyle, TimeBase};
use kvsim::command::response::{KeyResult, LoadReport, PutResponse, StoreResponse};
use kvsim::simulator::{
    Absence, CheckReport, DiskFault, Error, Invariant, NewPrimaries, PairReport, Placement,
    ReadReport, RepairReport, RepairStats, RestartReport, RingChangeReport, Violation, WriteReport,
};
use kvsim::{Level, Time};
use kvsim_core::protocol::membership::MemberState;
use kvsim_core::ring::topology::Stage;
use kvsim_core::storage::store::StoreCounters;
use kvsim_core::types::escape::is_unsafe;
use kvsim_core::types::{Duration, Epoch, Levels, NodeId, Version};
use kvsim_sim::api::latency::Latency;
use kvsim_sim::api::{
    AdminResult, ChangeUnderWay, EventReport, Fault, FaultReport, HealReport, LeaderReport,
    LeaderView, MemberViewReport, MembersReport, NoLeaderReason, NodeCounters, NodeLoadReport,
    NodeReport, NodeState, OperationCounts, ServerReport, ServersReport, StatsReport, StatusReport,
    VoterReport,
};

const PIPE: TextStyle = TextStyle { terminal: false, color: false, width: 80 };
const TERMINAL: TextStyle = TextStyle { terminal: true, color: false, width: 80 };

fn names<T: From<&'static str>>(ids: &'static str) -> Vec<T> {
    ids.split_whitespace().map(T::from).collect()
}

fn version() -> Version {
    Version { time: Time(1_234), coordinator: NodeId(2), counter: 7 }
}

fn write(key: &[u8]) -> WriteReport {
    WriteReport {
        key: key.to_vec(),
        replicas: names("node2 node3 node1"),
        acks: names("node3 node2"),
        late: Vec::new(),
        unreachable: Vec::new(),
        needed: 2,
        version: version(),
        newer: None,
        retried_for_skew: false,
        hinted: Vec::new(),
        races_reads: false,
        existed: true,
        took: Duration::from_micros(1_349).into(),
        value: None,
    }
}

/// Stored by the last of its replicas alone.
fn without_its_primary() -> WriteReport {
    WriteReport {
        acks: names("node1"),
        unreachable: vec![("node2".into(), Absence::Down)],
        hinted: names("node2"),
        needed: 1,
        races_reads: true,
        ..write(b"apple")
    }
}

fn read(key: &[u8], value: Option<&[u8]>) -> ReadReport {
    ReadReport {
        key: key.to_vec(),
        value: value.map(Into::into),
        replicas: names("node2 node3 node1"),
        acks: names("node2 node3"),
        needed: 2,
        version: value.map(|_| version()),
        expires: None,
        ttl: None,
        repaired: Vec::new(),
        source: None,
        missed: None,
        conflicts: Vec::new(),
        took: Duration::from_micros(980).into(),
    }
}

fn written(key: &[u8], value: &[u8]) -> PutResponse {
    PutResponse { value: value.into(), report: write(key), ttl: None }
}

fn node(id: &str, state: NodeState, keys: u64, primaries: u64, share: f64) -> NodeReport {
    NodeReport {
        id: id.to_owned(),
        zone: None,
        state,
        tokens: 128,
        keys,
        primaries,
        share,
        store: StoreCounters {
            cache_hits: 12,
            cache_misses: 4,
            log_bytes: 1_234_567,
            ..StoreCounters::default()
        },
        faults: Vec::new(),
    }
}

fn stats() -> StatsReport {
    StatsReport {
        keys: 3_000,
        is_partial: false,
        copies: 6_200,
        nodes: vec![
            node("node1", NodeState::Up, 3_000, 1_012, 1_012.0 / 3_000.0),
            node("node2", NodeState::Down, 0, 990, 0.33),
            node("a-much-longer-name", NodeState::Up, 3_200, 998, 998.0 / 3_000.0),
        ],
        cv: 0.041_234,
        max_over_mean: 1.0512,
        operations: OperationCounts {
            issued: 3_100,
            ok: 3_090,
            failed: 4,
            indeterminate: 5,
            in_flight: 1,
        },
        availability: None,
        notes: vec!["node2 is down: its copies are not counted".to_owned()],
    }
}

fn ring_change() -> RingChangeReport {
    let pair = |from: &str, keys, bytes| PairReport {
        from: from.to_owned(),
        to: "D".to_owned(),
        keys,
        bytes,
    };
    RingChangeReport {
        nodes: vec!["D".to_owned()],
        zone: None,
        critical_zones: Vec::new(),
        tokens: 128,
        moved_keys: 2_154,
        named_keys: Vec::new(),
        copied: 2_154,
        transferred: 2_154,
        minimum: 2_154,
        copies: 9_000,
        fair_share: 0.25,
        ideal_share: 0.25,
        modulo_moved: 6_741,
        new_primaries: Some(NewPrimaries { keys: 3_000, on_ring: 718, by_modulo: 2_247 }),
        between_others: Some(0),
        pairs: vec![pair("node1", 718, 20_104), pair("node2", 1, 28), pair("node3", 1_435, 40_180)],
        epoch: Epoch(9),
        lost_keys: Some(0),
        lost: vec![],
        notes: vec!["2 copies a key, 3 wanted".to_owned()],
        took: Duration::from_millis(81).into(),
        had_bandwidth: false,
    }
}

fn check(violations: &[&str]) -> CheckReport {
    CheckReport {
        anomalies: Default::default(),
        unchecked: vec![("AV-2", "a healed cluster recovers by itself")],
        checked: vec![("RING", 1_152), ("WAL-3", 3_000), ("KV-1", 3_000)],
        violations: violations
            .iter()
            .map(|what| Violation::described(Invariant::Kv1, *what))
            .collect(),
        notes: vec!["node2 is down: its copies were not checked".to_owned()],
    }
}

fn leader(leader: Option<&str>) -> LeaderReport {
    let voter = |id: &str, state| VoterReport { id: id.to_owned(), state };
    let belief = |leader: Option<&str>| LeaderView {
        node: "node4".to_owned(),
        leader: leader.map(str::to_owned),
        term: 6,
    };
    LeaderReport {
        leader: leader.map(str::to_owned),
        is_ready: leader.is_some(),
        critical_zone: None,
        term: 7,
        epoch: Epoch(12),
        voters: vec![
            voter("node1", NodeState::Up),
            voter("node2", NodeState::Down),
            voter("node3", NodeState::Paused),
        ],
        lost_votes: names("node5"),
        known_to: leader.map(|_| names("node1 node5")).unwrap_or_default(),
        others: vec![belief(None), belief(Some("node3")), belief(Some("node4"))],
        absence: leader.is_none().then(|| NoLeaderReason::new("node2 and node3 cannot vote")),
    }
}

/// Two nodes that take each other for dead, and a third that knows better.
fn members(seen_by: Option<&str>) -> MembersReport {
    let belief = |id: &str, state, phi, as_seen_by: &str| MemberViewReport {
        id: id.to_owned(),
        state,
        phi,
        incarnation: 3,
        epoch: Epoch(12),
        as_seen_by: as_seen_by.to_owned(),
    };
    let rows = [
        belief("node1", MemberState::Up, 0.0, "node1"),
        belief("node1", MemberState::Down, 12.345, "node2"),
        belief("node1", MemberState::Up, 0.25, "node3"),
        belief("node2", MemberState::Suspect, 8.1, "node1"),
        belief("node2", MemberState::Up, 0.0, "node2"),
        belief("node2", MemberState::Suspect, 8.4, "node3"),
        belief("node3", MemberState::Up, 0.7, "node1"),
        belief("node3", MemberState::Up, 0.1, "node2"),
        belief("node3", MemberState::Up, 0.0, "node3"),
    ];
    let asked = |observer: &str| seen_by.is_none_or(|node| node == observer);
    let leads = |node: &str| LeaderView {
        node: node.to_owned(),
        leader: Some("node1".to_owned()),
        term: 7,
    };
    MembersReport {
        members: rows.into_iter().filter(|row| asked(&row.as_seen_by)).collect(),
        leaders: ["node1", "node2", "node3"]
            .into_iter()
            .filter(|node| asked(node))
            .map(leads)
            .collect(),
        seen_by: seen_by.map(str::to_owned),
        notes: if seen_by.is_none() {
            vec!["node4 is down: it is not asked".to_owned()]
        } else {
            vec![]
        },
    }
}

fn joining() -> ChangeUnderWay {
    ChangeUnderWay { stage: Some(Stage::Copying), percent: 43, what: "node4 joins".to_owned() }
}

fn status() -> Vec<StatusReport> {
    stats()
        .nodes
        .into_iter()
        .map(|node| {
            let is_up = node.state == NodeState::Up;
            StatusReport {
                owns: 0.75,
                host_id: 0xabcd,
                is_leader: node.id == "node1",
                seen_as: [if is_up { (MemberState::Up, 1) } else { (MemberState::Down, 2) }].into(),
                load: is_up.then_some(NodeLoadReport { requests: 1_250, queue: None }),
                node,
            }
        })
        .collect()
}

fn event(at: u64, node: Option<&str>, kind: &'static str, detail: &str) -> EventReport {
    EventReport { at: Time(at), node: node.map(str::to_owned), kind, detail: detail.to_owned() }
}

fn partition(is_one_way: bool) -> Fault {
    Fault::Partition { sides: vec![names("node1"), names("node2 node3")], is_one_way }
}

fn fault(fault: Fault, is_on: bool) -> FaultReport {
    FaultReport {
        fault,
        is_on,
        bystanders: names("node4"),
        waited: Some(12),
        notes: Vec::new(),
        now: Time(412_999),
    }
}

/// Every answer there is, with the name of its command and its clock.
fn answers() -> Vec<(&'static str, Response, TimeBase)> {
    let simulated = simulated_answers().into_iter();
    let live = live_answers().into_iter();
    simulated
        .map(|(name, answer)| (name, answer, TimeBase::Virtual))
        .chain(live.map(|(name, answer)| (name, answer, TimeBase::Wall)))
        .collect()
}

fn simulated_answers() -> Vec<(&'static str, Response)> {
    let no_nodes = || Error::NoNodes.diagnostic().hint("add one with `addnode node1`");
    let hostile = b"\x1b[2J\xff\nx";
    vec![
        ("addnode", Response::Admin(AdminResult::Added(ring_change()))),
        (
            "addnode",
            Response::Admin(AdminResult::Added(RingChangeReport {
                copies: 0,
                copied: 0,
                pairs: vec![],
                ..ring_change()
            })),
        ),
        (
            "removenode",
            Response::Admin(AdminResult::Removed(RingChangeReport {
                notes: vec![],
                ..ring_change()
            })),
        ),
        ("put", Response::Put(written(b"apple", b"1"))),
        ("put", Response::Put(written(b"two words", &[b'v'; 70]))),
        ("put", Response::Put(written(hostile, hostile))),
        (
            "put",
            Response::Put(PutResponse {
                ttl: Some(Duration::from_millis(1_500)),
                report: WriteReport { newer: Some(version()), ..write(b"apple") },
                value: b"1"[..].into(),
            }),
        ),
        (
            "put",
            Response::Put(PutResponse { report: without_its_primary(), ..written(b"apple", b"1") }),
        ),
        ("get", Response::Get { read: read(b"apple", Some(b"1")), quiet: false }),
        ("get", Response::Get { read: read(b"apple", Some(b"1")), quiet: true }),
        ("get", Response::Get { read: read(b"pear", None), quiet: false }),
        ("get", Response::Get { read: read(hostile, Some(hostile)), quiet: true }),
        (
            "get",
            Response::Get {
                read: ReadReport { repaired: names("node3"), ..read(b"a", Some(b"")) },
                quiet: false,
            },
        ),
        ("del", Response::Deleted(write(b"apple"))),
        ("del", Response::Deleted(WriteReport { existed: false, ..write(b"pear") })),
        ("exists", Response::Exists(read(b"apple", Some(b"1")))),
        ("exists", Response::Exists(read(b"pear", None))),
        (
            "mput",
            Response::PutMany(vec![
                KeyResult { key: b"apple".to_vec(), result: Ok(written(b"apple", b"1")) },
                KeyResult { key: b"pear".to_vec(), result: Err(no_nodes()) },
            ]),
        ),
        (
            "mget",
            Response::GetMany(vec![
                KeyResult { key: b"apple".to_vec(), result: Ok(read(b"apple", Some(b"1"))) },
                KeyResult { key: b"pear".to_vec(), result: Ok(read(b"pear", None)) },
                KeyResult { key: hostile.to_vec(), result: Err(no_nodes()) },
            ]),
        ),
        (
            "load",
            Response::Loaded(LoadReport {
                lines: 5_000,
                keys: 5_000,
                ttls: 0,
                bytes: 204_800,
                notes: Vec::new(),
                took: Duration::from_micros(6_512_345),
            }),
        ),
        (
            "where",
            Response::Where {
                key: b"apple".to_vec(),
                placement: Placement {
                    hash: 0xab,
                    token: u64::MAX,
                    replicas: names("node2 node3 node1"),
                    zones: Vec::new(),
                },
                verbose: true,
            },
        ),
        (
            "keys",
            Response::Keys {
                keys: vec![b"apple".to_vec(), b"two words".to_vec(), hostile.to_vec()],
                client_keys: 500,
                notes: Vec::new(),
            },
        ),
        ("count", Response::Count { keys: 1, client_keys: 0, notes: Vec::new() }),
        ("clear", Response::ClearScreen),
        ("clear", Response::Admin(AdminResult::Cleared(3_000))),
        (
            "nodes",
            Response::Nodes {
                nodes: status(),
                network_faults: vec![partition(false)],
                change: Some(joining()),
            },
        ),
        ("nodes", Response::Nodes { nodes: vec![], network_faults: vec![], change: None }),
        ("show", Response::Show(stats())),
        ("stats", Response::Stats(stats())),
        ("leader", Response::Leader { report: leader(Some("node1")), hint: None }),
        (
            "leader",
            Response::Leader { report: leader(None), hint: Some("run `restart node2`".to_owned()) },
        ),
        (
            "leader",
            Response::Leader {
                report: LeaderReport { is_ready: false, others: vec![], ..leader(Some("node1")) },
                hint: None,
            },
        ),
        ("members", Response::Members(members(None))),
        ("members", Response::Members(members(Some("node2")))),
        (
            "members",
            Response::Members(MembersReport {
                members: vec![],
                leaders: vec![],
                seen_by: None,
                notes: vec![],
            }),
        ),
        (
            "kill",
            Response::Killed { node: "node2".to_owned(), orphans: Vec::new(), now: Time(412_999) },
        ),
        (
            "restart",
            Response::Admin(AdminResult::Restarted(RestartReport {
                writes: 2,
                node: "node2".to_owned(),
                records: 214,
                lost_writes: 0,
                notes: vec!["node2: dropped an incomplete last record".to_owned()],
            })),
        ),
        ("partition", Response::Faulted(fault(partition(false), true))),
        ("partition", Response::Faulted(fault(partition(true), true))),
        ("drop", Response::Faulted(fault(Fault::Drop { percent: 0.5 }, true))),
        ("drop", Response::Faulted(fault(Fault::Drop { percent: 0.0 }, false))),
        ("duplicate", Response::Faulted(fault(Fault::Duplicate { percent: 1.0 }, true))),
        (
            "latency",
            Response::Faulted(fault(Fault::Latency(Latency::Uniform { from: 1.0, to: 3.0 }), true)),
        ),
        (
            "slow",
            Response::Faulted(fault(Fault::Slow { node: "node2".to_owned(), factor: 10.0 }, true)),
        ),
        (
            "skew",
            Response::Faulted(fault(Fault::Skew { node: "node2".to_owned(), us: -400_000 }, true)),
        ),
        ("pause", Response::Faulted(fault(Fault::Pause { node: "node2".to_owned() }, true))),
        ("resume", Response::Faulted(fault(Fault::Pause { node: "node2".to_owned() }, false))),
        (
            "disk",
            Response::Faulted(fault(
                Fault::Disk { node: "node2".to_owned(), fault: Some(DiskFault::Full) },
                true,
            )),
        ),
        (
            "heal",
            Response::Healed(HealReport {
                conflict_count: 0,
                ended: vec![partition(true), Fault::Skew { node: "node2".to_owned(), us: 1_500 }],
                conflicts: Vec::new(),
                notes: vec!["node3 is down: restart node3 brings it back".to_owned()],
            }),
        ),
        (
            "advance",
            Response::Advanced {
                clients: None,
                activity: Vec::new(),
                now: Time(5_412_999),
                in_flight: Vec::new(),
                change: None,
            },
        ),
        ("clock", Response::Clock { now: Time(5_412_999), event_hash: 0x1234_5678_9abc_def0 }),
        (
            "events",
            Response::Events(vec![
                event(12, None, "kill", "node2"),
                event(1_000_345, Some("node10"), "deliver", "put a\x1bb from node1"),
                event(1_000_346, Some("node1"), "a-long-kind", ""),
            ]),
        ),
        (
            "consistency",
            Response::Consistency { levels: Levels::default(), set: false, notes: vec![] },
        ),
        (
            "consistency",
            Response::Consistency {
                levels: Levels { read: Level::One, write: Level::All },
                set: true,
                notes: vec![],
            },
        ),
        ("check", Response::Checked { report: check(&[]), lists: true }),
        (
            "check",
            Response::Checked {
                report: check(&["apple was acknowledged at 0.412 s and is gone"]),
                lists: false,
            },
        ),
        ("help", Response::Help(HelpSubject::find("put").unwrap_or(HelpSubject::Everything))),
        ("exit", Response::Exit),
    ]
}

/// The answers that differ where the nodes are processes of their own.
fn live_answers() -> Vec<(&'static str, Response)> {
    let hostile = b"\x1b[2J\xff\nx";
    let put = |key: &[u8]| written(key, b"1");
    let repair = RepairReport {
        pairs: ring_change().pairs,
        left_out: names("8083"),
        compared: RepairStats { groups: 0, digests: 12, tombstones: 1, dropped: 0 },
        took: Duration::from_micros(12_345).into(),
    };
    vec![
        ("put", Response::Put(put(b"apple"))),
        ("get", Response::Get { read: read(b"apple", Some(b"1")), quiet: false }),
        ("get", Response::Get { read: read(b"apple", Some(b"1")), quiet: true }),
        ("get", Response::Get { read: read(hostile, Some(hostile)), quiet: false }),
        ("get", Response::Get { read: read(hostile, None), quiet: false }),
        ("del", Response::Deleted(put(b"apple").report)),
        ("mput", Response::PutMany(vec![KeyResult { key: b"a".to_vec(), result: Ok(put(b"a")) }])),
        (
            "load",
            Response::Loaded(LoadReport {
                lines: 5,
                keys: 5,
                ttls: 0,
                bytes: 20,
                notes: Vec::new(),
                took: Duration::from_micros(6_512),
            }),
        ),
        (
            "removenode",
            Response::Admin(AdminResult::Removed(RingChangeReport {
                nodes: names("8083"),
                pairs: ring_change().pairs,
                epoch: ring_change().epoch,
                took: Duration::from_micros(6_512).into(),
                ..RingChangeReport::default()
            })),
        ),
        ("repair", Response::Admin(AdminResult::Repaired(repair))),
        ("stats", Response::Stats(stats())),
        (
            "metrics",
            Response::NodeCounters(vec![NodeCounters {
                id: "8082".to_owned(),
                hints: 3,
                ..Default::default()
            }]),
        ),
        (
            "help",
            Response::HelpOnNodes(HelpSubject::find("kill").unwrap_or(HelpSubject::Everything)),
        ),
    ]
}

fn shown(render: impl Fn(&'static str, &Response, TimeBase) -> Vec<u8>) -> String {
    let parts = answers().into_iter().map(|(command, response, base)| {
        let bytes = render(command, &response, base);
        format!("--- {command}\n{}", lossless(&bytes))
    });
    parts.collect()
}

/// Bytes as text, such as are no text in brackets.
fn lossless(bytes: &[u8]) -> String {
    bytes
        .utf8_chunks()
        .map(|chunk| {
            let hex: String = chunk.invalid().iter().map(|byte| format!("<{byte:02x}>")).collect();
            chunk.valid().replace('\x1b', "<esc>") + &hex
        })
        .collect()
}

#[test]
fn text_in_a_pipe() {
    insta::assert_snapshot!(shown(|_, response, base| render_with(response, PIPE, base)));
}

#[test]
fn text_on_a_terminal() {
    insta::assert_snapshot!(shown(|_, response, base| render_with(response, TERMINAL, base)));
}

#[test]
fn json_lines() {
    insta::assert_snapshot!(shown(render_json));
}

#[test]
fn colour_is_added_around_lines_only() {
    let colour = TextStyle { color: true, ..TERMINAL };
    let put = render_text(&Response::Put(written(b"apple", b"1")), colour);
    insta::assert_snapshot!(lossless(&put));
    for (command, response, base) in answers() {
        let coloured =
            anstream::adapter::strip_bytes(&render_with(&response, colour, base)).into_vec();
        // Clearing the screen is the one answer that is an escape sequence.
        if !matches!(response, Response::ClearScreen) {
            assert_eq!(coloured, render_with(&response, TERMINAL, base), "{command}");
        }
    }
}

#[test]
fn unsafe_characters_are_escaped() {
    for (command, response, base) in answers() {
        if matches!(response, Response::ClearScreen) {
            continue;
        }
        for bytes in [render_with(&response, TERMINAL, base), render_json(command, &response, base)]
        {
            let text = String::from_utf8(bytes).expect("text");
            let unsafe_char = text.chars().find(|c| *c != '\n' && is_unsafe(*c));
            assert_eq!(unsafe_char, None, "{command}");
        }
    }
}

#[test]
fn narrow_windows_shorten_the_bars() {
    let narrow = TextStyle { width: 40, ..TERMINAL };
    let show = |look| String::from_utf8(render_text(&Response::Show(stats()), look)).expect("text");
    assert!(show(narrow).matches('█').count() < show(TERMINAL).matches('█').count());
}

#[test]
fn nodes_fit_40_columns() {
    let listed = |state| {
        let status = StatusReport { node: node("node1", state, 0, 0, 0.0), ..status().remove(0) };
        let response =
            Response::Nodes { nodes: vec![status], network_faults: vec![], change: None };
        String::from_utf8(render_text(&response, TextStyle { width: 40, ..TERMINAL }))
            .expect("text")
    };

    for text in [NodeState::Up, NodeState::Recovering].map(listed) {
        assert!(text.lines().all(|line| line.chars().count() <= 40), "{text}");
    }
    assert!(listed(NodeState::Up).contains("seen as  copies"));
}

/// Long lines are wrapped between words, or omit what does not fit.
#[test]
fn output_fits_narrow_terminal() {
    let look = TextStyle { width: 50, ..TERMINAL };
    let wide = |name: &str| matches!(name, "put" | "get" | "keys" | "events" | "history");
    for (name, response, base) in answers().into_iter().filter(|(name, ..)| !wide(name)) {
        let text = String::from_utf8(render_with(&response, look, base)).expect("text");
        for line in text.lines() {
            assert!(line.chars().count() <= 50, "{name}: {line}");
        }
    }
    for spec in SPECS {
        let text = render_text(&Response::Help(HelpSubject::Command(spec)), look);
        assert!(text.split(|byte| *byte == b'\n').all(|line| line.len() <= 50), "{}", spec.name);
    }
}

#[test]
fn json_lines_start_with_command_and_ok() {
    for (command, response, base) in answers() {
        let line = String::from_utf8(render_json(command, &response, base)).expect("text");
        assert_eq!(line.matches('\n').count(), 1, "{line}");
        assert!(
            line.starts_with(&format!("{{\"command\":\"{command}\",\"ok\":{}", response.ok())),
            "{line}"
        );
        serde_json::from_str::<serde_json::Value>(&line).expect("JSON");
    }
}

/// A faulty node may report any number.
#[test]
fn totals_of_huge_counts_saturate() {
    let mut stats = stats();
    for node in &mut stats.nodes {
        node.store.cache_hits = u64::MAX;
        node.store.cache_misses = u64::MAX;
    }

    let pair = PairReport { keys: u64::MAX, bytes: u64::MAX, ..ring_change().pairs[0].clone() };
    let repair = RepairReport {
        pairs: vec![pair; 50],
        left_out: Vec::new(),
        compared: RepairStats::default(),
        took: Duration::SECOND.into(),
    };

    let server = ServerReport {
        name: "node1".to_owned(),
        address: "127.0.0.1:1".to_owned(),
        state: NodeState::Up,
        role: None,
        keys: Some(u64::MAX),
        bytes: Some(u64::MAX),
    };
    let servers =
        ServersReport { store: "etcd".to_owned(), size_name: "size", nodes: vec![server; 2] };

    let max = "18,446,744,073,709,551,615";
    for (command, response, total) in [
        ("stats", Response::Stats(stats), format!("{max} lookups")),
        ("stats", Response::Store(StoreResponse::Stats(servers)), format!("{max} copies")),
        ("repair", Response::Admin(AdminResult::Repaired(repair)), format!("Repaired {max}")),
    ] {
        let text = String::from_utf8(render_text(&response, PIPE)).expect("text");
        assert!(text.contains(&total), "{text}");

        let json =
            String::from_utf8(render_json(command, &response, TimeBase::Virtual)).expect("text");
        assert!(json.contains(&u64::MAX.to_string()), "{json}");
    }
}
