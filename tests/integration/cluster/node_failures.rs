//! Node failures: kill, restart and forced removal.

use kvsim::simulator::{Absence, Error, HealScope, OpReport, RequestOptions};
use kvsim::{Cluster, Level};
use kvsim_core::ring::topology::Stage;
use kvsim_core::types::rng::Rng;
use kvsim_core::types::{CacheMode, Duration, NodeId};
use kvsim_sim::cluster::ClusterConfig;

use super::workload::{TestClients, assert_sound};
use super::{assert_filled, at, cluster_of, fill, hint_of, small};

const PLAIN: RequestOptions =
    RequestOptions { level: None, via: None, ttl: None, cache: CacheMode::Fill };

#[test]
fn quorum_tolerates_only_one_failure() {
    let mut cluster = cluster_of(3, small(1));
    fill(&mut cluster, 10);
    cluster.kill("node1").unwrap();
    assert_filled(&mut cluster, 10);

    cluster.put("new", "1", &PLAIN).unwrap();
    cluster.kill("node3").unwrap();
    let started = cluster.now();

    match cluster.put("new", "2", &PLAIN).unwrap_err() {
        Error::WriteTimeout { needed, acks, mut missing, .. } => {
            missing.sort_by(|one, other| one.0.cmp(&other.0));
            assert_eq!((needed, acks), (2, vec!["node2".to_owned()]));
            assert_eq!(
                missing,
                [("node1".to_owned(), Absence::Down), ("node3".to_owned(), Absence::Down)]
            );
        }
        error => panic!("{error}"),
    }

    assert_eq!(
        cluster.now().since(started),
        Duration::SECOND,
        "the deadline is the default timeout"
    );
    assert!(matches!(cluster.get("new", &PLAIN), Err(Error::ReadTimeout { needed: 2, .. })));
    assert_eq!(cluster.get("new", &at(Level::One)).unwrap().value, Some((*b"2").into()));

    cluster.kill("node2").unwrap();
    match cluster.put("new", "3", &PLAIN).unwrap_err() {
        Error::NoQuorum { needed: 2, reachable: 0, missing, .. } => assert_eq!(missing.len(), 3),
        error => panic!("{error}"),
    }
    assert_eq!(cluster.kill("node2").unwrap_err().code(), "KV-E136");

    for node in ["node1", "node2", "node3"] {
        cluster.restart(node).unwrap();
    }

    // The write that was indeterminate had reached node2.
    assert_eq!(cluster.get("new", &PLAIN).unwrap().value, Some((*b"2").into()));
    assert_filled(&mut cluster, 10);
    assert_sound(&mut cluster);

    let counts = cluster.inspect().stats().operations;
    assert_eq!((counts.failed, counts.indeterminate, counts.in_flight), (2, 1, 0));
}

#[test]
fn restarted_node_recovers_and_catches_up() {
    let mut cluster = cluster_of(3, small(1));
    fill(&mut cluster, 10);
    cluster.kill("node2").unwrap();
    cluster.put("key1", "newer", &PLAIN).unwrap();

    // Until its deadline the coordinator sends it again.
    cluster.advance(Duration::SECOND);
    let report = cluster.restart("node2").unwrap();
    assert!(report.records >= 10, "{report:?}");
    assert!(report.notes.is_empty(), "{report:?}");

    let via = RequestOptions {
        via: Some("node2".to_owned()),
        level: Some(Level::Quorum),
        ..RequestOptions::default()
    };
    assert_eq!(cluster.get("key1", &via).unwrap().value, Some((*b"newer").into()));

    cluster.advance(Duration::from_secs(3));
    cluster.kill("node1").unwrap();
    cluster.kill("node3").unwrap();
    assert_eq!(
        cluster.get("key1", &at(Level::One)).unwrap().value,
        Some((*b"newer").into()),
        "it was repaired"
    );
}

#[test]
fn read_repair_spreads_minority_write() {
    let mut cluster = cluster_of(3, small(1));
    cluster.kill("node1").unwrap();
    cluster.kill("node2").unwrap();
    cluster.put("key", "alone", &at(Level::One)).unwrap();
    cluster.advance(Duration::SECOND);
    cluster.restart("node1").unwrap();
    cluster.restart("node2").unwrap();
    let read = cluster.get("key", &at(Level::All)).unwrap();
    assert_eq!(read.value, Some((*b"alone").into()));
    assert!(!read.repaired.is_empty(), "{read:?}");
    assert!(!read.repaired.contains(&"node3".into()), "{read:?}");
    cluster.kill("node3").unwrap();
    assert_eq!(cluster.get("key", &PLAIN).unwrap().value, Some((*b"alone").into()));
    assert_sound(&mut cluster);
}

#[test]
fn kill_drops_uncommitted_write() {
    let mut cluster = cluster_of(1, small(1));
    let id = cluster.start_put("k", "v", &PLAIN).unwrap();
    while cluster.inspect().last_events(1, None, Some("local")).unwrap().is_empty() {
        cluster.step();
    }
    cluster.kill("node1").unwrap();
    cluster.advance(Duration::SECOND);
    assert!(matches!(cluster.take_answer(id), Some(Err(Error::WriteTimeout { .. }))));
    cluster.restart("node1").unwrap();
    assert_eq!(cluster.get("k", &PLAIN).unwrap().version, None);
    assert_sound(&mut cluster);
}

#[test]
fn requests_to_dead_coordinator_time_out() {
    let mut cluster = cluster_of(3, small(1));
    fill(&mut cluster, 1);
    let via = RequestOptions {
        via: Some("node1".to_owned()),
        level: Some(Level::All),
        ..RequestOptions::default()
    };
    let (put, get) =
        (cluster.start_put("k", "v", &via).unwrap(), cluster.start_get("key0", &via).unwrap());
    let delete = cluster.start_delete("key0", &via).unwrap();

    cluster.step();
    cluster.kill("node1").unwrap();
    cluster.advance(Duration::from_millis(999));
    assert!(cluster.take_answer(put).is_none());

    cluster.advance(Duration::from_millis(1));
    assert!(matches!(cluster.take_answer(put), Some(Err(Error::WriteTimeout { .. }))));
    assert!(matches!(cluster.take_answer(get), Some(Err(Error::ReadTimeout { .. }))));
    assert!(matches!(cluster.take_answer(delete), Some(Err(Error::WriteTimeout { .. }))));
    assert_sound(&mut cluster);
}

#[test]
fn immediate_restart_reuses_no_version() {
    let mut cluster = cluster_of(1, small(1));
    let first = cluster.start_put("k", "1", &PLAIN).unwrap();
    cluster.kill("node1").unwrap();
    cluster.restart("node1").unwrap();
    let second = cluster.put("k", "2", &PLAIN).unwrap();
    cluster.advance(Duration::SECOND);
    assert!(cluster.take_answer(first).unwrap().is_err());
    assert_eq!(second.newer, None);
    assert_eq!(cluster.get("k", &PLAIN).unwrap().value, Some((*b"2").into()));
}

/// Timeouts are all that clients may see while one of three nodes is dead now and then.
fn timeouts(error: &Error, _: Level) -> bool {
    matches!(error, Error::WriteTimeout { .. } | Error::ReadTimeout { .. })
}

#[test]
#[ignore = "slow"]
fn random_kills_lose_no_acknowledged_write() {
    for seed in 0..30 {
        let mut rng = Rng::from_seed(seed);
        let mut cluster = cluster_of(4, small(seed));
        let mut clients = TestClients::new(seed, 6, 12, &[Level::Quorum], timeouts);

        for _ in 0..6 {
            let victim = format!("node{}", 1 + rng.below(4));
            clients.run_answers(&mut cluster, 1 + rng.below(40));
            (0..rng.below(30)).for_each(|_| {
                cluster.step();
            });
            cluster.kill(&victim).unwrap();
            clients.run_answers(&mut cluster, 1 + rng.below(60));
            cluster.restart(&victim).unwrap();
        }

        clients.finish(&mut cluster);
        clients.judge();
        assert_sound(&mut cluster);
        assert!(clients.answers["ok"] > 100, "seed {seed}: {:?}", clients.answers);
    }
}

#[test]
fn restarted_node_hands_off_lost_ranges() {
    for seed in 0..5 {
        let mut cluster = cluster_of(4, small(seed));
        fill(&mut cluster, 60);
        cluster.kill("node2").unwrap();
        cluster.put("key1", "value1", &PLAIN).unwrap();
        cluster.add_node("node5", 1.0).unwrap();
        cluster.add_node("node6", 2.0).unwrap();
        assert_filled(&mut cluster, 60);
        assert_sound(&mut cluster);
        let report = cluster.restart("node2").unwrap();
        assert!(report.notes.is_empty(), "{report:?}");
        assert_sound(&mut cluster);
        assert_filled(&mut cluster, 60);
    }
}

#[test]
fn removal_aborts_if_receiver_is_down() {
    let mut cluster = cluster_of(5, small(1));
    fill(&mut cluster, 60);
    cluster.kill("node3").unwrap();
    let error = cluster.remove_node("node5").unwrap_err();
    assert!(matches!(&error, Error::ChangeAborted { label: name } if name == "node3"), "{error}");
    assert_filled(&mut cluster, 60);
    cluster.restart("node3").unwrap();
    assert_sound(&mut cluster);
    cluster.remove_node("node5").unwrap();
    assert_sound(&mut cluster);
}

#[test]
fn removal_without_transfer_tolerates_down_node() {
    // Every node has every key.
    let mut cluster = cluster_of(4, ClusterConfig { replicas: 5, ..small(1) });
    fill(&mut cluster, 60);
    cluster.kill("node1").unwrap();
    cluster.remove_node("node2").unwrap();
    cluster.restart("node1").unwrap();
    assert_filled(&mut cluster, 60);
    assert_sound(&mut cluster);
}

/// What was written at ONE while node1 was alone, and its heirs, all of them down.
fn only_node1_has_the_keys() -> Cluster {
    let mut cluster = cluster_of(3, small(3));
    cluster.kill("node2").unwrap();
    cluster.kill("node3").unwrap();
    for key in 0..20 {
        cluster.put(format!("key{key}"), format!("value{key}"), &at(Level::One)).unwrap();
    }
    cluster.advance(Duration::SECOND);
    cluster.kill("node1").unwrap();
    cluster.restart("node2").unwrap();
    cluster.restart("node3").unwrap();
    cluster.add_node("node4", 2.0).unwrap();
    for node in ["node2", "node3", "node4"] {
        cluster.kill(node).unwrap();
    }
    cluster
}

#[test]
fn node_keeps_data_until_receivers_return() {
    let mut cluster = only_node1_has_the_keys();
    let report = cluster.restart("node1").unwrap();
    assert_eq!(report.notes.len(), 1, "{report:?}");
    assert_sound(&mut cluster);
    assert_eq!(report.notes[0], "node1 is serving, but no leader has heard from it yet");

    cluster.restart("node2").unwrap();
    cluster.restart("node4").unwrap();
    assert_eq!(cluster.restart("node3").unwrap().notes, Vec::<String>::new());
    assert_sound(&mut cluster);
    assert_eq!(cluster.check().notes, Vec::<String>::new());

    // The coordinators have yet to hear that node3 is back.
    cluster.advance(Duration::SECOND);
    for key in 0..20 {
        // What node1 still owns it alone has, until all are asked.
        let read = cluster.get(format!("key{key}"), &at(Level::All)).unwrap();
        assert_eq!(read.value, Some(format!("value{key}").into_bytes().into()));
    }
}

/// node1 has the only copy of keys that it could not hand off yet. A rejected change that would
/// return the range to node1 must not drop them. node1 hands them off when the receivers are back.
#[test]
fn rejected_removal_keeps_pending_handoff_data() {
    let mut cluster = only_node1_has_the_keys();
    let holds = |cluster: &Cluster| cluster.inspect().keys(Some("node1")).unwrap().len();
    assert_eq!(cluster.restart("node1").unwrap().notes.len(), 1);

    let report = cluster.restart("node3").unwrap();
    let keeps = |note: &String| note.starts_with("node1 still holds keys that it no longer owns");
    assert!(report.notes.iter().any(keeps), "one heir of three is no majority: {report:?}");
    assert_eq!(holds(&cluster), 20);

    let error = cluster.force_remove_node("node2").unwrap_err();
    assert!(
        matches!(&error, Error::ReceiverDown { label: name, .. } if name == "node4"),
        "{error}"
    );
    assert_eq!(holds(&cluster), 20, "what nobody else has");
    assert_sound(&mut cluster);
    assert_eq!(cluster.restart("node4").unwrap().notes, Vec::<String>::new());

    // Both heirs that are left are up: the one that is gone can be given up.
    cluster.force_remove_node("node2").unwrap();
    for key in 0..20 {
        let read = cluster.get(format!("key{key}"), &at(Level::All)).unwrap();
        assert_eq!(read.value, Some(format!("value{key}").into_bytes().into()));
    }
    assert_sound(&mut cluster);
    assert_eq!(cluster.check().notes, Vec::<String>::new());
}

#[test]
fn removing_dead_node_requires_force() {
    let mut cluster = cluster_of(4, small(2));
    fill(&mut cluster, 60);
    cluster.kill("node2").unwrap();
    assert_eq!(cluster.remove_node("node2").unwrap_err().code(), "KV-E136");

    let report = cluster.force_remove_node("node2").unwrap();
    assert_eq!((report.transferred, report.between_others), (report.minimum, Some(0)));
    assert!(report.notes.is_empty(), "every key had two more copies: {report:?}");
    assert_eq!(cluster.restart("node2").unwrap_err().code(), "KV-E133");
    assert_filled(&mut cluster, 60);
    assert_sound(&mut cluster);

    // What is up is removed as without force.
    let report = cluster.force_remove_node("node3").unwrap();
    assert_eq!(
        report.notes,
        ["each key has only 2 replicas instead of 3, because too few nodes are left"]
    );
    assert_filled(&mut cluster, 60);
    assert_sound(&mut cluster);
}

#[test]
fn forced_removal_reports_lost_keys() {
    let mut cluster = cluster_of(3, ClusterConfig { replicas: 1, ..small(2) });
    fill(&mut cluster, 30);
    let held = cluster.inspect().keys(Some("node2")).unwrap();
    assert!(!held.is_empty());

    cluster.kill("node2").unwrap();
    let report = cluster.force_remove_node("node2").unwrap();
    assert_eq!(report.lost_keys, Some(held.len() as u64), "{report:?}");
    assert_eq!(cluster.inspect().count(), 30 - held.len() as u64);

    // It was reported; it is not a violation that nobody knows of.
    assert_sound(&mut cluster);
    cluster.kill("node1").unwrap();
    cluster.force_remove_node("node1").unwrap();
    cluster.kill("node3").unwrap();
    assert_eq!(cluster.force_remove_node("node3").unwrap_err().code(), "KV-E136");
}

/// The leaving node has the only copy of its keys, and keeps them.
#[test]
fn removal_aborts_if_leaver_dies() {
    let mut cluster = cluster_of(4, small(4));
    let others = ["node2", "node3", "node4"];
    others.iter().for_each(|node| cluster.kill(node).unwrap());

    // Acknowledged, at ONE: node1 alone has them.
    let mut keys = 0;
    for key in 0..60 {
        keys += u64::from(cluster.put(format!("key{key}"), "value", &at(Level::One)).is_ok());
    }
    assert!(keys > 0);

    cluster.advance(Duration::SECOND);
    others.iter().for_each(|node| drop(cluster.restart(node).unwrap()));
    cluster.start_remove_node("node1").unwrap();
    cluster.kill("node1").unwrap();
    while cluster.inspect().ring_change().is_some() {
        assert!(cluster.step());
    }

    let error = cluster.session().take_ring_change().unwrap().1.unwrap_err();
    assert!(matches!(&error, Error::ChangeAborted { label: name } if name == "node1"), "{error}");

    cluster.restart("node1").unwrap();
    cluster.remove_node("node1").unwrap();
    assert_eq!(cluster.inspect().count(), keys);
    assert_sound(&mut cluster);
}

/// node1 has missed every write, so a joiner that copies only from it misses them too.
#[test]
fn join_copies_from_a_majority_if_the_displaced_replica_is_down() {
    let mut config = small(1);
    config.hints.is_on = false;
    let mut cluster = cluster_of(3, config);
    cluster.kill("node1").unwrap();
    for number in 0..300 {
        cluster.put(format!("key{number}"), "1", &PLAIN).unwrap();
    }
    cluster.kill("node3").unwrap();
    cluster.restart("node1").unwrap();
    cluster.advance(Duration::from_secs(10));
    cluster.add_node("node4", 1.0).unwrap();
    cluster.kill("node2").unwrap();

    let reads: Vec<_> = (0..300).flat_map(|n| cluster.get(format!("key{n}"), &PLAIN)).collect();
    assert!(!reads.is_empty());
    assert!(reads.iter().all(|read| read.value.is_some()));
}

/// The only voter of two nodes commits the end of a join, which brings more voters. It dies before
/// another node has heard of that.
#[test]
fn forced_removal_names_a_commit_that_only_its_voter_knows() {
    let mut cluster = cluster_of(2, small(1));
    fill(&mut cluster, 5);
    cluster.without_waiting(|cluster| cluster.add_node("node3", 1.0)).unwrap_err();
    while cluster.world_view().topology.record().members.len() < 3 {
        cluster.step();
    }
    for name in ["node1", "node2", "node3"] {
        cluster.kill(name).unwrap();
    }
    cluster.advance(Duration::SECOND);
    for name in ["node2", "node3"] {
        let _ = cluster.restart(name);
    }

    // Waiting for the join cannot help, because no leader can be elected to end it.
    let error = cluster.force_remove_node("node1").unwrap_err();
    assert!(matches!(&error, Error::ChangeForgotten { gone } if gone == &["node1"]), "{error}");
    cluster.restart("node1").unwrap();
    cluster.advance(Duration::from_secs(10));
    assert_filled(&mut cluster, 5);
    assert_sound(&mut cluster);
}

#[test]
fn request_on_a_slow_network_outlasts_the_healing() {
    let mut cluster = cluster_of(3, small(1));
    cluster.slow("node3", 10_000.0).unwrap();
    let via = RequestOptions { via: Some("node1".to_owned()), ..PLAIN };
    cluster.put("a", "1", &via).unwrap();
    cluster.heal(HealScope::All);
    cluster.advance(Duration::SECOND);
    assert!(cluster.world_view().has_request_in_flight());
    cluster.advance(Duration::from_secs(50));
    assert!(!cluster.world_view().has_request_in_flight());
}

#[test]
fn second_crash_is_detected_as_fast_as_the_first() {
    let mut cluster = cluster_of(3, small(1));
    let mut gossip_rounds_to_detect = || {
        cluster.advance(Duration::from_millis(300));
        cluster.kill("node3").unwrap();
        let is_alive = |_: &u32| {
            cluster.advance(Duration::from_millis(100));
            cluster.world_view().hosts.is_believed_alive(NodeId(1), NodeId(3))
        };
        let rounds = (0..200).take_while(is_alive).count();
        cluster.advance(Duration::from_secs(5));
        cluster.restart("node3").unwrap();
        rounds
    };
    let first = gossip_rounds_to_detect();
    for _ in 0..5 {
        let later = gossip_rounds_to_detect();
        assert!(later <= first + 2, "{later} rounds, after {first} at first");
    }
}

#[test]
fn join_aborts_without_replica_quorum() {
    let mut cluster = cluster_of(6, small(1));
    fill(&mut cluster, 20);
    cluster.kill("node5").unwrap();
    cluster.kill("node6").unwrap();

    // Four of the five voters go on; some ranges have lost two of their three replicas.
    let error = cluster.add_node("node7", 1.0).unwrap_err();
    assert!(
        matches!(&error, Error::ChangeAborted { label } if label == "node5" || label == "node6"),
        "{error}"
    );
    assert_eq!(cluster.inspect().nodes().len(), 6);

    cluster.restart("node5").unwrap();
    assert_filled(&mut cluster, 20);

    cluster.restart("node6").unwrap();
    assert_sound(&mut cluster);

    cluster.add_node("node7", 1.0).unwrap();
    assert_filled(&mut cluster, 20);
    assert_sound(&mut cluster);
}

#[test]
#[ignore = "slow"]
fn kills_during_ring_change_lose_nothing() {
    for seed in 0..40 {
        let mut rng = Rng::from_seed(seed);
        let mut cluster = cluster_of(4, small(seed));
        fill(&mut cluster, 30);
        let mut clients = TestClients::new(seed, 4, 10, &[Level::Quorum], timeouts);

        if rng.below(2) == 0 {
            cluster.start_add_node("node5", 1.0).unwrap();
        } else {
            cluster.start_remove_node("node4").unwrap();
        }

        let until = rng.below(400);
        clients.run(&mut cluster, until, |_| false);
        let nodes = cluster.inspect().nodes();
        let victim = nodes[rng.below(nodes.len() as u64) as usize].id.clone();
        cluster.kill(&victim).unwrap();
        clients.run_answers(&mut cluster, 20);
        cluster.advance(Duration::from_micros(rng.below(4) * 500_000));

        // The joiner of a change that was called off is gone; a leaver that is done too.
        if let Err(error) = cluster.restart(&victim) {
            assert_eq!(error.code(), "KV-E133", "seed {seed}: {error}");
        }
        let has_ended = clients
            .run(&mut cluster, 1_000_000, |cluster| cluster.inspect().ring_change().is_none());
        assert!(has_ended, "seed {seed}");

        clients.finish(&mut cluster);
        clients.judge();
        assert_filled(&mut cluster, 30);
        assert_sound(&mut cluster);
    }
}

/// From `ReadBoth` on, a change cannot be aborted. A restart during a blocked change returns at
/// once, and names the nodes that the change needs.
#[test]
fn restart_reports_blocking_ring_change() {
    for stage in [Some(Stage::ReadBoth), Some(Stage::Retiring)] {
        let mut cluster = cluster_of(4, small(1));
        fill(&mut cluster, 40);
        cluster.start_remove_node("node4").unwrap();
        while cluster.inspect().ring_change().unwrap().0 != stage {
            assert!(cluster.step());
        }

        for node in ["node1", "node2", "node3"] {
            cluster.kill(node).unwrap();
        }
        cluster.advance(Duration::from_secs(5));

        let before = cluster.now();
        let error = cluster.add_node("node5", 1.0).unwrap_err();
        assert!(
            error.to_string().contains("because node1, node2 and node3 are down"),
            "{stage:?}: {error}"
        );

        let waits = "node3 is serving, but its recovery waits for a ring change that is stuck \
                     because node1 and node2 are down";
        assert_eq!(cluster.restart("node3").unwrap().notes, [waits], "{stage:?}");
        let hint = hint_of(&mut cluster, "addnode node5");
        assert!(hint.starts_with("run `restart node1; restart node2`"), "{stage:?}: {hint}");
        assert!(hint.contains("`removenode node1 node2 --force`"), "{stage:?}: {hint}");
        assert!(
            cluster.now().since(before) < Duration::SECOND,
            "{stage:?}: nobody can help meanwhile"
        );

        let via = |node: &str| RequestOptions { via: Some(node.to_owned()), ..PLAIN };
        assert_eq!(
            cluster.get("key1", &via("node3")).unwrap_err().code(),
            "KV-E202",
            "it has yet to miss the others"
        );

        // Once a majority is back all goes on, and everybody serves.
        assert_eq!(cluster.restart("node1").unwrap().notes, Vec::<String>::new(), "{stage:?}");
        assert_eq!(cluster.inspect().ring_change(), None);
        assert!(cluster.get("key1", &via("node3")).is_ok());
        assert!(cluster.get("key1", &via("node1")).is_ok());

        cluster.restart("node2").unwrap();
        assert_eq!(cluster.inspect().nodes().len(), 3);
        assert_filled(&mut cluster, 40);
        assert_sound(&mut cluster);
    }
}

#[test]
fn report_type_matches_request() {
    let mut cluster = cluster_of(1, small(1));
    let (put, get) =
        (cluster.start_put("k", "v", &PLAIN).unwrap(), cluster.start_get("k", &PLAIN).unwrap());
    cluster.advance(Duration::from_secs(3));
    assert!(matches!(cluster.take_answer(put), Some(Ok(OpReport::Written(_)))));
    assert!(matches!(cluster.take_answer(get), Some(Ok(OpReport::Read(_)))));
}

/// The leader starts a handoff only for a node that it can reach.
#[test]
fn partitioned_restart_hands_off_after_heal() {
    let mut cluster = cluster_of(4, small(2));
    fill(&mut cluster, 30);
    cluster.kill("node4").unwrap();
    cluster.add_node("node5", 1.0).unwrap();
    cluster.advance(Duration::from_secs(6));
    let others = ["node1", "node2", "node3", "node5"].map(str::to_owned).to_vec();
    cluster.partition(&[vec!["node4".to_owned()], others]).unwrap();

    let report = cluster.restart("node4").unwrap();
    assert_eq!(report.notes, ["node4 is serving, but no leader has heard from it yet"]);

    let via = RequestOptions { via: Some("node4".to_owned()), ..PLAIN };
    assert_eq!(cluster.get("key1", &via).unwrap_err().code(), "KV-E201");
    assert_eq!(cluster.check().violations, []);

    cluster.heal(kvsim::simulator::HealScope::All);
    cluster.advance(Duration::from_secs(6));
    assert!(cluster.get("key1", &via).is_ok());
    assert_filled(&mut cluster, 30);
    assert_sound(&mut cluster);
}

fn cut_off(cluster: &mut Cluster) {
    let others = ["node1", "node3", "node4"].map(str::to_owned).to_vec();
    cluster.partition(&[vec!["node2".to_owned()], others]).unwrap();
}

/// Node2 is cut off, and a client was told at ONE that this key is stored: there alone.
fn stored_at_node2_alone() -> (Cluster, Vec<u8>) {
    let mut cluster = cluster_of(4, small(1));
    let is_its = |key: &Vec<u8>| cluster.locate(key).unwrap().replicas[0] == "node2";
    let key = (0..).map(|n| format!("key{n}").into_bytes()).find(is_its).unwrap();
    cut_off(&mut cluster);
    let alone = RequestOptions {
        level: Some(Level::One),
        via: Some("node2".into()),
        ttl: None,
        cache: CacheMode::Fill,
    };
    cluster.put(&key, "here", &alone).unwrap();
    (cluster, key)
}

/// One of the replicas has it. A quorum may pass that one by, until all are made equal.
fn assert_kept(cluster: &mut Cluster, key: &[u8]) {
    cluster.repair().unwrap();
    assert_eq!(cluster.get(key, &PLAIN).unwrap().value.as_deref(), Some(&b"here"[..]));
    assert_sound(cluster);
}

/// KV-1: the leaving node may have the only copy of a write at ONE.
#[test]
fn removal_aborts_if_leaver_is_unreachable() {
    let (mut cluster, key) = stored_at_node2_alone();
    let silent = cluster.remove_node("node2").unwrap_err();
    assert!(
        matches!(&silent, Error::ChangeAborted { label: name } if name == "node2"),
        "{silent:?}"
    );
    cluster.heal(HealScope::All);
    cluster.advance(Duration::from_secs(5));
    cluster.remove_node("node2").unwrap();
    assert_kept(&mut cluster, &key);
}

/// By `ReadBoth` its data is copied, and a write at ONE also reaches one of the new replicas.
#[test]
fn leaver_partitioned_after_copy_loses_nothing() {
    let (mut cluster, key) = stored_at_node2_alone();
    cluster.heal(HealScope::All);
    cluster.advance(Duration::SECOND);
    cluster.start_remove_node("node2").unwrap();
    while cluster.inspect().ring_change().is_some_and(|(stage, _)| stage != Some(Stage::ReadBoth)) {
        assert!(cluster.step());
    }
    cut_off(&mut cluster);
    cluster.advance(Duration::from_secs(10));
    cluster.session().take_ring_change().unwrap().1.unwrap();
    assert_kept(&mut cluster, &key);
}

#[test]
fn message_to_itself_dies_with_the_node() {
    let mut cluster = cluster_of(1, small(1));
    cluster.start_put("apple", "red", &at(Level::One)).unwrap();

    cluster.kill("node1").unwrap();
    cluster.restart("node1").unwrap();
    cluster.advance(Duration::SECOND);

    assert_eq!(cluster.get("apple", &at(Level::One)).unwrap().value, None);
}

/// A ring of 400 nodes takes megabytes.
#[test]
fn restarted_nodes_share_one_ring() {
    let mut cluster = cluster_of(3, small(1));
    for name in ["node2", "node3"] {
        cluster.kill(name).unwrap();
        cluster.restart(name).unwrap();
    }
    let world = cluster.world_view();
    let ring = |id| world.hosts.process(NodeId(id)).unwrap().replica().topology();
    assert!(std::sync::Arc::ptr_eq(&ring(2), &ring(3)));
}
