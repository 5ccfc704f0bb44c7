//! Basic cluster operations, run one at a time.

use kvsim::simulator::{Error, RequestOptions};
use kvsim::{Cluster, Level, Time};
use kvsim_core::ring::topology::Stage;
use kvsim_core::types::{CacheMode, Duration, Levels};
use kvsim_sim::api::{Administration, Inspection, NodeState};
use kvsim_sim::cluster::{Backing, ClusterConfig, MAX_IN_FLIGHT};

use super::workload::assert_sound;
use super::{add_nodes, at, cluster_of, fill, open_segmented, small};

const PLAIN: RequestOptions =
    RequestOptions { level: None, via: None, ttl: None, cache: CacheMode::Fill };

#[track_caller]
fn code<T: std::fmt::Debug>(result: Result<T, Error>) -> &'static str {
    result.unwrap_err().code().name()
}

#[test]
fn initial_nodes_start_immediately() {
    for nodes in [0, 1, 3, 40] {
        let (mut cluster, opened) =
            Cluster::open(ClusterConfig { nodes, ..small(1) }, Backing::Memory).unwrap();
        assert!(opened.is_new);
        assert_eq!((cluster.inspect().nodes().len(), cluster.now()), (nodes, Time(0)));
        assert!(cluster.inspect().nodes().iter().all(|node| node.state == NodeState::Up));
        assert_sound(&mut cluster);
        let name = format!("node{}", nodes + 1);
        cluster.add_node(&name, 1.0).unwrap();
        fill(&mut cluster, 10);
        assert_sound(&mut cluster);
    }

    let many = ClusterConfig { nodes: 1_025, ..small(1) };
    assert_eq!(Cluster::open(many, Backing::Memory).unwrap_err().code(), "KV-E401");

    let no_tokens = ClusterConfig { nodes: 1, vnodes: 0, ..small(1) };
    assert_eq!(Cluster::open(no_tokens, Backing::Memory).unwrap_err().code(), "KV-E401");
}

#[test]
fn put_get_delete() {
    let mut cluster = cluster_of(3, ClusterConfig::default());
    let written = cluster.put("apple", "1", &PLAIN).unwrap();
    assert_eq!(
        (written.needed, written.acks.len(), written.existed, written.newer),
        (2, 2, false, None)
    );
    assert_eq!(written.replicas.join(" "), cluster.locate("apple").unwrap().replicas.join(" "));
    assert_eq!(
        written.acks[0], written.replicas[0],
        "the coordinator is the first replica and answers first"
    );
    assert!(
        (Duration::from_micros(600)..Duration::from_millis(5))
            .contains(&Duration::from(written.took)),
        "{:?}",
        written.took
    );

    let read = cluster.get("apple", &PLAIN).unwrap();
    assert_eq!((read.value, read.version), (Some((*b"1").into()), Some(written.version)));
    assert_eq!(read.repaired, []);

    let deleted = cluster.delete("apple", &PLAIN).unwrap();
    assert!(deleted.existed);
    assert!(deleted.version > written.version);

    let read = cluster.get("apple", &PLAIN).unwrap();
    assert_eq!((read.value, read.version), (None, Some(deleted.version)));
    assert!(!cluster.delete("apple", &PLAIN).unwrap().existed);
    assert!(!cluster.delete("pear", &PLAIN).unwrap().existed);
    assert_eq!(cluster.get("banana", &PLAIN).unwrap().version, None);
    assert_sound(&mut cluster);
}

#[test]
fn consistency_level_sets_required_acks() {
    let mut cluster = cluster_of(3, small(1));
    for (level, needed) in
        [(Level::One, 1), (Level::Two, 2), (Level::Three, 3), (Level::Quorum, 2), (Level::All, 3)]
    {
        let written = cluster.put("key", level.name().as_bytes(), &at(level)).unwrap();
        assert_eq!((written.needed, written.acks.len()), (needed, needed));
        let read = cluster.get("key", &at(level)).unwrap();
        assert_eq!((read.needed, read.acks.len()), (needed, needed));
    }
    cluster.set_default_levels(Levels::both(Level::All)).unwrap();
    assert_eq!(cluster.put("key", "x", &PLAIN).unwrap().needed, 3);
}

#[test]
fn any_node_can_coordinate() {
    let mut cluster = cluster_of(5, small(1));
    let replicas = cluster.locate("key").unwrap().replicas;
    for node in ["node1", "node2", "node3", "node4", "node5"] {
        let via = RequestOptions { via: Some(node.to_owned()), ..PLAIN };
        let written = cluster.put("key", node.as_bytes(), &via).unwrap();
        assert_eq!(written.replicas.join(" "), replicas.join(" "));
        assert_eq!(cluster.get("key", &via).unwrap().value, Some(node.as_bytes().into()));
    }
    let stranger = RequestOptions { via: Some("NODE1".to_owned()), ..PLAIN };
    assert_eq!(code(cluster.put("key", "x", &stranger)), "KV-E133");
    cluster.kill("node2").unwrap();
    let dead = RequestOptions { via: Some("node2".to_owned()), ..PLAIN };
    assert_eq!(code(cluster.get("key", &dead)), "KV-E136");
}

#[test]
fn bad_input_changes_nothing() {
    let mut cluster = cluster_of(0, small(1));
    for result in [
        cluster.put("k", "v", &PLAIN).err(),
        cluster.get("k", &PLAIN).err(),
        cluster.locate("k").err(),
    ] {
        assert_eq!(result.unwrap().code(), "KV-E135");
    }
    assert_eq!(cluster.clear_data().unwrap(), 0);

    cluster.add_node("a", 1.0).unwrap();
    let hash = cluster.inspect().event_hash();
    assert_eq!(code(cluster.put("", "v", &PLAIN)), "KV-E130");
    assert_eq!(code(cluster.get([b'k'; 1_025], &PLAIN)), "KV-E130");
    assert_eq!(code(cluster.put("k", vec![0; (1 << 20) + 1], &PLAIN)), "KV-E131");
    for name in ["", "../x", "-a", "FORMAT", "lock", &"n".repeat(64)] {
        assert_eq!(code(cluster.add_node(name, 1.0)), "KV-E132");
    }
    assert_eq!(code(cluster.add_node("A", 1.0)), "KV-E134");
    for weight in [0.0, -1.0, 0.01, 257.0, f64::NAN, f64::INFINITY] {
        assert_eq!(code(cluster.add_node("b", weight)), "KV-E401", "{weight}");
    }

    for result in [
        cluster.remove_node("b").err(),
        cluster.kill("b").err(),
        cluster.restart("b").err(),
        cluster.inspect().keys(Some("b")).err(),
        cluster.inspect().last_events(9, Some("b"), None).err(),
    ] {
        assert_eq!(result.unwrap().code(), "KV-E133");
    }

    assert_eq!(code(cluster.restart("a")), "KV-E136");
    assert_eq!(cluster.inspect().event_hash(), hash);
    assert_eq!(cluster.inspect().nodes().len(), 1);
    cluster.put([b'k'; 1_024], vec![0; 1 << 20], &PLAIN).unwrap();
}

#[test]
fn last_node_with_keys_cannot_leave() {
    let mut cluster = cluster_of(1, small(1));
    fill(&mut cluster, 3);
    let error = cluster.remove_node("node1").unwrap_err();
    assert!(matches!(&error, Error::LastCopy { keys: 3, .. }), "{error}");
    assert_eq!(cluster.clear_data().unwrap(), 3);
    cluster.force_remove_node("node1").unwrap();
    assert_eq!(code(cluster.get("key1", &PLAIN)), "KV-E135");
    cluster.add_node("node1", 1.0).unwrap();
    assert_eq!(cluster.get("key1", &PLAIN).unwrap().value, None);
    assert_sound(&mut cluster);
}

#[test]
fn concurrent_ring_change_is_rejected() {
    let mut cluster = cluster_of(1, small(1));
    cluster.start_add_node("b", 1.0).unwrap();
    assert_eq!(code(cluster.start_add_node("c", 1.0)), "KV-E301");
    assert_eq!(code(cluster.start_add_node("B", 1.0)), "KV-E134");
    assert_eq!(code(cluster.start_remove_node("node1")), "KV-E301");
    assert_eq!(code(cluster.clear_data()), "KV-E301");

    let states = cluster.inspect().nodes().iter().map(|node| node.state).collect::<Vec<_>>();
    assert_eq!(states, [NodeState::Joining, NodeState::Up]);

    let mut stages = Vec::new();
    while let Some((stage, percent)) = cluster.inspect().ring_change() {
        assert!(percent <= 100);
        if stages.last() != Some(&stage) {
            stages.push(stage);
        }
        cluster.step();
    }

    assert_eq!(
        stages,
        [
            Some(Stage::Fencing),
            Some(Stage::Copying),
            Some(Stage::ReadBoth),
            Some(Stage::Retiring),
            None
        ]
    );
    assert!(cluster.session().take_ring_change().unwrap().1.is_ok());
    assert!(cluster.session().take_ring_change().is_none());

    cluster.start_remove_node("node1").unwrap();
    assert_eq!(code(cluster.start_add_node("NODE1", 1.0)), "KV-E134");
    while cluster.inspect().nodes()[1].state == NodeState::Up {
        assert!(cluster.step());
    }
    assert_eq!(cluster.inspect().nodes()[1].state, NodeState::Leaving);
}

#[test]
fn value_expires_after_ttl() {
    let mut cluster = cluster_of(3, small(1));
    let ttl = RequestOptions { ttl: Some(Duration::from_millis(50).into()), ..PLAIN };
    cluster.put("short", "1", &ttl).unwrap();
    cluster.put("long", "2", &PLAIN).unwrap();
    assert_eq!(cluster.inspect().count(), 2);
    assert_eq!(cluster.get("short", &PLAIN).unwrap().value, Some((*b"1").into()));
    cluster.advance(Duration::from_millis(50));
    assert_eq!(cluster.get("short", &PLAIN).unwrap().value, None);
    assert_eq!(cluster.inspect().keys(None).unwrap(), [b"long".to_vec()]);
    assert!(!cluster.delete("short", &PLAIN).unwrap().existed);
    assert_sound(&mut cluster);
}

#[test]
fn clear_deletes_all_keys() {
    let mut cluster = cluster_of(3, small(1));
    fill(&mut cluster, 20);
    assert_eq!(cluster.clear_data().unwrap(), 20);
    assert_eq!((cluster.inspect().count(), cluster.clear_data().unwrap()), (0, 0));
    cluster.put("key1", "new", &PLAIN).unwrap();
    assert_eq!(cluster.get("key1", &at(Level::All)).unwrap().value, Some((*b"new").into()));
    assert_eq!(cluster.get("key2", &at(Level::All)).unwrap().value, None);
    assert_sound(&mut cluster);
}

#[test]
fn clear_hides_keys_of_a_node_that_has_missed_it() {
    let mut cluster = cluster_of(3, small(1));
    fill(&mut cluster, 2);
    super::clear_unknown_to(&mut cluster, "node3");
    cluster.partition(&[vec!["node1", "node2"], vec!["node3"]]).unwrap();
    cluster.restart("node3").unwrap();
    assert_eq!(cluster.inspect().count(), 0);
}

#[test]
fn merging_keeps_up_with_overwrites() {
    let mut cluster = add_nodes(1, open_segmented(16 << 10, small(1), Backing::Memory));
    for number in 0..1_000 {
        cluster.put(format!("key{}", number % 10), [b'x'; 1_000], &PLAIN).unwrap();
        // A single node answers at once, and merges only while time passes.
        cluster.advance(Duration::from_millis(1));
    }
    // A megabyte was written, of which ten kilobytes are live.
    let bytes = cluster.inspect().stats().nodes[0].store.log_bytes;
    assert!(bytes < 300_000, "{bytes}");
}

#[test]
fn stats_add_up() {
    let mut cluster = cluster_of(4, ClusterConfig::default());
    fill(&mut cluster, 200);

    let stats = cluster.inspect().stats();
    assert_eq!((stats.keys, stats.copies), (200, 600));
    assert_eq!(stats.nodes.iter().map(|node| node.primaries).sum::<u64>(), 200);
    assert!((stats.nodes.iter().map(|node| node.share).sum::<f64>() - 1.0).abs() < 1e-9);
    assert!(
        stats.nodes.iter().all(|node| node.tokens == 128
            && node.store.log_bytes > 0
            && node.state == NodeState::Up)
    );
    assert!(stats.cv < 0.5);
    assert!(stats.max_over_mean < 2.0);
    assert_eq!((stats.operations.issued, stats.operations.ok), (200, 200));

    let by_node: usize = ["node1", "node2", "node3", "node4"]
        .map(|node| cluster.inspect().keys(Some(node)).unwrap().len())
        .iter()
        .sum();
    assert_eq!(by_node, 600);

    let placed = cluster.locate("key7").unwrap();
    assert_eq!(placed.replicas.len(), 3);
    assert!(
        placed.replicas.iter().all(|node| cluster
            .inspect()
            .keys(Some(node))
            .unwrap()
            .contains(&b"key7".to_vec()))
    );

    let tokens: Vec<u64> = cluster.ring_report().tokens.iter().map(|token| token.token).collect();
    assert_eq!(
        placed.token,
        *tokens.iter().find(|token| **token >= placed.hash).unwrap_or(&tokens[0])
    );

    cluster.kill("node1").unwrap();
    let stats = cluster.inspect().stats();
    assert_eq!((stats.keys, stats.nodes[0].keys, stats.nodes[0].state), (200, 0, NodeState::Down));
    assert_eq!(code(cluster.inspect().keys(Some("node1"))), "KV-E136");
}

#[test]
fn events_trace_an_operation() {
    let mut cluster = cluster_of(3, small(1));
    cluster.put("apple", "1", &PLAIN).unwrap();
    let kinds: Vec<&str> = cluster
        .inspect()
        .last_events(100, None, None)
        .unwrap()
        .iter()
        .map(|event| event.kind)
        .collect();

    for kind in ["start", "send", "deliver", "local", "commit", "answer", "stage", "change"] {
        assert!(kinds.contains(&kind), "{kind} in {kinds:?}");
    }

    let last = cluster.inspect().last_events(1, None, Some("answer")).unwrap();
    assert_eq!(last[0].detail, "ok apple #0");

    let here = cluster.inspect().last_events(5, Some("node2"), None).unwrap();
    assert!(!here.is_empty());
    assert!(here.iter().all(|event| event.node.as_deref() == Some("node2")));
}

#[test]
fn operations_in_flight_are_bounded() {
    let mut cluster = cluster_of(1, small(1));
    let ids: Vec<_> =
        (0..MAX_IN_FLIGHT).map(|_| cluster.start_put("k", "v", &PLAIN).unwrap()).collect();
    assert_eq!(code(cluster.start_get("k", &PLAIN)), "KV-E203");
    cluster.advance(Duration::from_secs(3));
    for id in ids {
        assert!(cluster.take_answer(id).unwrap().is_ok());
        assert!(cluster.take_answer(id).is_none(), "an answer is given once");
    }
    cluster.get("k", &PLAIN).unwrap();
    assert_sound(&mut cluster);
}

#[test]
fn concurrent_puts_use_group_commit() {
    let mut cluster = cluster_of(1, small(1));
    cluster.advance(Duration::SECOND);

    // Agents write their promises down: those commits are for no reply.
    let commits = |cluster: &Cluster| {
        let commits = cluster.inspect().last_events(usize::MAX, None, Some("commit")).unwrap();
        commits.into_iter().filter(|commit| !commit.detail.ends_with("for 0 replies")).count()
    };
    let before = commits(&cluster);
    for key in 0..100 {
        cluster.start_put(format!("{key}"), "v", &PLAIN).unwrap();
    }
    cluster.advance(Duration::from_secs(3));

    let commits = commits(&cluster) - before;
    assert!(commits <= 2, "{commits} commits for 100 puts at one moment");
    assert_eq!(cluster.inspect().count(), 100);
}

#[test]
fn step_returns_false_when_idle() {
    let (mut cluster, _) = Cluster::open(small(1), Backing::Memory).unwrap();
    assert!(!cluster.step());
    cluster.advance(Duration::SECOND);
    assert_eq!(cluster.now(), Time::after_start(Duration::SECOND));
}
