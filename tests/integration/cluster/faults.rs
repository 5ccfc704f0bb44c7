//! Injected faults, alone and combined. Checks client errors and operator reports, and that no
//! acknowledged write is lost.

use kvsim::simulator::{DiskFault, Error, HealScope, RequestOptions};
use kvsim::{Cluster, Level, SyncPolicy};
use kvsim_campaign::watcher::Watch;
use kvsim_core::protocol::membership::MembershipOptions;
use kvsim_core::ring::topology::Stage;
use kvsim_core::types::Duration;
use kvsim_sim::api::latency::Latency;
use kvsim_sim::api::{Fault, FaultInjection, NodeState};
use kvsim_sim::cluster::ClusterConfig;

use super::workload::assert_sound;
use super::{at, cluster_of, fill, small};

fn via(node: &str, level: Level) -> RequestOptions {
    RequestOptions { via: Some(node.to_owned()), level: Some(level), ..RequestOptions::default() }
}

fn sides(text: &str) -> Vec<Vec<String>> {
    text.split('|').map(|side| side.split_whitespace().map(str::to_owned).collect()).collect()
}

fn text<T: std::fmt::Debug>(result: Result<T, Error>) -> String {
    result.unwrap_err().to_string()
}

/// Of those nodes that are told apart by the key: one that holds it and one that does not.
fn replica_and_stranger(cluster: &Cluster, key: &[u8]) -> (String, String) {
    let replicas = cluster.locate(key).unwrap().replicas;
    let stranger = cluster.members().into_iter().find(|node| !replicas.contains(node)).unwrap();
    (replicas[0].clone(), stranger)
}

#[test]
fn only_majority_side_serves_quorum() {
    let mut cluster = cluster_of(3, small(1));
    fill(&mut cluster, 5);

    let report = cluster
        .inject(Fault::Partition { sides: sides("node1 | node2 node3"), is_one_way: false })
        .unwrap();
    assert!(report.is_on);
    assert!(report.bystanders.is_empty());

    cluster.put("key1", "new", &via("node2", Level::Quorum)).unwrap();
    let refused = text(cluster.put("key1", "lost", &via("node1", Level::Quorum)));
    assert!(refused.starts_with("KV-E202 "), "{refused}");
    assert!(refused.contains("(node2 and node3 are unreachable from node1)"), "{refused}");

    let stale = cluster.get("key1", &via("node1", Level::One)).unwrap();
    assert_ne!(stale.value.as_deref(), Some(&b"new"[..]), "the minority has not heard of it");

    let healed = cluster.heal_faults(HealScope::Network);
    assert_eq!(
        healed.ended.iter().map(ToString::to_string).collect::<Vec<_>>(),
        ["partition node1 | node2,node3"]
    );
    assert!(cluster.inspect().faults().is_empty());

    cluster.repair().unwrap();
    let reads = ["node1", "node2", "node3"]
        .map(|node| cluster.get("key1", &via(node, Level::One)).unwrap().value);
    assert!(reads.iter().all(|value| *value == reads[0]), "after the repair all say the same");
    assert_sound(&mut cluster);
}

/// KV-6: the coordinator decides by its own view, and sends nothing. The error says why each
/// replica is unreachable. Gossip corrects the view after the partition heals.
#[test]
fn coordinator_fails_fast_without_quorum() {
    let gossip = MembershipOptions::default();
    let mut cluster = cluster_of(3, small(1));
    fill(&mut cluster, 5);
    cluster.partition(&sides("node1 | node2 node3")).unwrap();
    cluster.advance(gossip.detection_bound(3));
    let (now, sent) = (cluster.now(), cluster.inspect().metrics().messages.sent);
    let usual = via("node1", Level::Quorum);

    let refused = [
        text(cluster.put("key1", "lost", &usual)),
        text(cluster.get("key1", &usual)),
        text(cluster.delete("key1", &usual)),
    ];
    for told in refused {
        assert!(
            told.starts_with("KV-E201 no quorum: 2 replicas are needed, but only 1 is reachable"),
            "{told}"
        );
        assert!(told.contains("(node2 and node3 are unreachable from node1)"), "{told}");
    }

    assert_eq!(
        (cluster.now(), cluster.inspect().metrics().messages.sent),
        (now, sent),
        "at once, and nothing sent"
    );
    assert_eq!(cluster.inspect().stats().operations.failed, 3);

    cluster.get("key1", &via("node1", Level::One)).unwrap();
    cluster.put("key1", "new", &via("node2", Level::Quorum)).unwrap();
    cluster.heal(HealScope::Network);
    let told = text(cluster.put("key1", "early", &usual));
    assert!(
        told.contains("(node2 and node3 are marked as dead by node1)"),
        "it has not heard them again: {told}"
    );

    cluster.advance(gossip.healing_bound(3));
    assert_eq!(cluster.get("key1", &usual).unwrap().value.as_deref(), Some(&b"new"[..]));

    cluster.put("key1", "newer", &usual).unwrap();
    assert_sound(&mut cluster);
}

#[test]
fn suspects_still_receive_requests() {
    let mut cluster = cluster_of(3, small(1));
    cluster.kill("node2").unwrap();
    cluster.kill("node3").unwrap();
    let gossip = MembershipOptions::default();
    cluster.advance(gossip.conviction() + gossip.interval * 2);
    let told = |cluster: &Cluster, kind| {
        cluster.inspect().last_events(usize::MAX, Some("node1"), Some(kind)).unwrap().len()
    };
    assert_eq!((told(&cluster, "suspect"), told(&cluster, "dead")), (2, 0));
    let refused = text(cluster.put("k", "v", &via("node1", Level::Quorum)));
    assert!(refused.starts_with("KV-E202 "), "{refused}");
}

#[test]
fn unlisted_node_reaches_both_sides() {
    let mut cluster = cluster_of(3, small(1));
    let report = cluster
        .inject(Fault::Partition { sides: sides("node1 | node3"), is_one_way: false })
        .unwrap();
    assert_eq!(report.bystanders, ["node2"]);
    for node in ["node1", "node2", "node3"] {
        cluster.put("apple", node.as_bytes(), &via(node, Level::Quorum)).unwrap();
    }
    cluster.put("apple", "all", &via("node2", Level::All)).unwrap();
    let missing = text(cluster.put("apple", "x", &via("node1", Level::All)));
    assert!(missing.contains("(node3 is unreachable from node1)"), "{missing}");
    assert_sound(&mut cluster);
}

#[test]
fn one_way_partition_drops_one_direction() {
    let mut cluster = cluster_of(2, ClusterConfig { replicas: 2, ..small(1) });
    cluster.partition_one_way(&["node1"], &["node2"]).unwrap();

    // The request is lost on its way there; the other way its answer is.
    assert!(cluster.put("apple", "1", &via("node1", Level::All)).is_err());
    assert!(cluster.get("apple", &via("node2", Level::One)).unwrap().value.is_none());
    assert!(cluster.put("apple", "2", &via("node2", Level::All)).is_err());
    assert_eq!(
        cluster.get("apple", &via("node1", Level::One)).unwrap().value.as_deref(),
        Some(&b"2"[..])
    );

    let cuts = cluster.inspect().last_events(10_000, None, Some("cut")).unwrap();
    assert!(!cuts.is_empty(), "{cuts:?}");
    assert!(cuts.iter().all(|event| event.node.as_deref() == Some("node2")), "{cuts:?}");
    assert_eq!(
        cluster.heal_faults(HealScope::All).ended[0].to_string(),
        "partition node1 -> node2"
    );
    assert_sound(&mut cluster);
}

#[test]
fn partition_drops_in_flight_messages() {
    let mut cluster = cluster_of(3, small(1));
    let before = cluster.inspect().metrics().messages.dropped;
    let id = cluster.start_put("apple", "1", &via("node1", Level::All)).unwrap();
    cluster.partition(&sides("node1 | node2 | node3")).unwrap();
    cluster.advance(Duration::from_millis(20));
    assert_eq!(cluster.inspect().metrics().messages.dropped - before, 2);
    cluster.heal(HealScope::All);
    cluster.advance(Duration::SECOND);
    cluster.take_answer(id).unwrap().unwrap();
    assert_sound(&mut cluster);
}

#[test]
fn faults_reject_invalid_nodes() {
    let mut cluster = cluster_of(2, small(1));
    assert_eq!(cluster.partition(&sides("node1 | node1")).unwrap_err().code(), "KV-E401");
    assert_eq!(cluster.partition(&sides("node1 | node9")).unwrap_err().code(), "KV-E133");
    assert!(cluster.inspect().faults().is_empty());
    for error in
        [cluster.pause("x"), cluster.resume("x"), cluster.slow("x", 2.0), cluster.skew("x", 5)]
    {
        assert_eq!(error.unwrap_err().code(), "KV-E133");
    }
    assert_eq!(cluster.set_disk("x", None).unwrap_err().code(), "KV-E133");

    cluster.kill("node2").unwrap();
    for error in [
        cluster.pause("node2"),
        cluster.resume("node2"),
        cluster.slow("node2", 2.0),
        cluster.skew("node2", 5),
    ] {
        assert_eq!(error.unwrap_err().code(), "KV-E136");
    }
    assert_eq!(cluster.resume("node1").unwrap_err().code(), "KV-E136");
}

#[test]
fn requests_tolerate_drops_and_duplicates() {
    let mut cluster = cluster_of(3, small(1));
    cluster.drop_messages(20.0);
    cluster.inject(Fault::Duplicate { percent: 20.0 }).unwrap();

    for key in 0..100 {
        let key = format!("key{key}");
        cluster.put(key.as_bytes(), "1", &at(Level::All)).unwrap();
        assert_eq!(cluster.get(key.as_bytes(), &at(Level::All)).unwrap().acks.len(), 3);
    }

    let counts = cluster.inspect().metrics().messages;
    assert!(counts.dropped > 100, "{counts:?}");
    assert!(counts.duplicated > 100, "{counts:?}");

    cluster.add_node("node4", 1.0).unwrap();
    cluster.remove_node("node1").unwrap();
    assert_sound(&mut cluster);
    assert_eq!(cluster.heal_faults(HealScope::Network).ended.len(), 2);

    // Until all have heard that node1 is out some still gossip to it.
    cluster.advance(Duration::from_secs(5));
    let dropped = cluster.inspect().metrics().messages.dropped;
    cluster.put("apple", "1", &at(Level::All)).unwrap();
    assert_eq!(cluster.inspect().metrics().messages.dropped, dropped);
    assert_sound(&mut cluster);
}

#[test]
fn latency_faults_apply_until_healed() {
    let mut cluster = cluster_of(3, small(1));
    let took = |cluster: &mut Cluster| {
        cluster.put("apple", "1", &at(Level::All)).unwrap().took.as_micros()
    };
    cluster.inject(Fault::Latency(Latency::parse("const:5").unwrap())).unwrap();
    assert!((10_000..11_000).contains(&took(&mut cluster)));

    cluster.heal(HealScope::Network);
    assert!(took(&mut cluster) < 5_000);

    cluster.slow("node2", 20.0).unwrap();
    assert!((12_000..60_000).contains(&took(&mut cluster)), "there and back takes 0.6 ms at least");
    assert!(
        cluster.put("apple", "1", &via("node1", Level::Quorum)).unwrap().took.as_micros() < 5_000
    );

    cluster.heal(HealScope::Network);
    let slow = [Fault::Slow { node: "node2".to_owned(), factor: 20.0 }];
    assert_eq!(cluster.inspect().faults(), slow, "it is the node's");

    cluster.slow("node2", 1.0).unwrap();
    assert!(took(&mut cluster) < 5_000);

    cluster.set_disk("node2", Some(DiskFault::Slow)).unwrap();
    assert!((5_000..60_000).contains(&took(&mut cluster)));
    assert_eq!(cluster.heal_faults(HealScope::Disk).ended.len(), 1);
    assert!(took(&mut cluster) < 5_000);
}

#[test]
fn resumed_replica_processes_queued_messages() {
    let mut cluster = cluster_of(3, small(1));
    cluster.pause("node3").unwrap();
    assert_eq!(cluster.pause("node3").unwrap_err().code(), "KV-E136");
    assert_eq!(text(cluster.restart("node3").map(|_| ())).get(..7), Some("KV-E136"));

    cluster.put("apple", "1", &via("node1", Level::Quorum)).unwrap();
    let missing = text(cluster.put("apple", "2", &via("node1", Level::All)));
    assert!(missing.contains("(node3 is paused)"), "{missing}");
    assert_eq!(cluster.inspect().nodes()[2].state, NodeState::Paused);
    assert_eq!(cluster.inspect().keys(Some("node3")).unwrap().len(), 0);
    assert_sound(&mut cluster);

    let resumed = cluster.resume_node("node3").unwrap();
    assert!(
        resumed.waited > Some(10),
        "the second put was sent again and again: {:?}",
        resumed.waited
    );

    cluster.advance(Duration::from_millis(10));
    assert_eq!(cluster.inspect().keys(Some("node3")).unwrap().len(), 1);
    assert_sound(&mut cluster);
}

#[test]
fn requests_to_paused_coordinator_time_out() {
    let mut cluster = cluster_of(3, small(1));
    let early = cluster.start_put("apple", "1", &via("node1", Level::Quorum)).unwrap();
    cluster.pause("node1").unwrap();
    let asked = cluster.now();

    let late = text(cluster.put("apple", "2", &via("node1", Level::Quorum)));
    assert!(late.starts_with("KV-E202 "), "{late}");
    assert!(late.contains("(node1 was paused while coordinating the request)"), "{late}");
    assert_eq!(cluster.now().since(asked), Duration::SECOND);
    assert_eq!(cluster.take_answer(early).unwrap().unwrap_err().code(), "KV-E202");

    let waiting = cluster.start_put("pear", "3", &via("node1", Level::Quorum)).unwrap();
    cluster.resume("node1").unwrap();
    cluster.advance(Duration::SECOND);
    cluster.take_answer(waiting).unwrap().unwrap();
    assert_eq!(cluster.inspect().stats().operations.in_flight, 0);
    assert_ne!(
        cluster.get("apple", &at(Level::All)).unwrap().value.as_deref(),
        Some(&b"2"[..]),
        "nobody waited for it"
    );
    assert_sound(&mut cluster);
}

#[test]
fn kill_ends_pause() {
    let mut cluster = cluster_of(3, small(1));
    cluster.pause("node2").unwrap();
    cluster.put("apple", "1", &via("node1", Level::Quorum)).unwrap();
    cluster.kill("node2").unwrap();
    assert_sound(&mut cluster);
    assert!(cluster.inspect().faults().is_empty());
    cluster.restart("node2").unwrap();
    cluster.put("apple", "2", &at(Level::All)).unwrap();
    assert_sound(&mut cluster);
}

#[test]
fn paused_node_queue_is_bounded() {
    let mut cluster = cluster_of(3, ClusterConfig { timeout: Duration::from_secs(5), ..small(1) });
    cluster.pause("node3").unwrap();

    // A coordinator limits its requests in flight, so it takes several rounds to fill the queue.
    for _ in 0..3 {
        for key in 0..3_000 {
            cluster.start_put(format!("{key}"), "0", &via("node1", Level::Quorum)).unwrap();
        }
        cluster.advance(Duration::from_millis(20));
    }

    let started: Vec<_> = (0..3_000)
        .map(|key| cluster.start_put(format!("{key}"), "1", &via("node1", Level::All)).unwrap())
        .collect();
    cluster.advance(Duration::from_millis(400));
    assert_sound(&mut cluster);
    assert_eq!(cluster.resume_node("node3").unwrap().waited, Some(10_000));

    cluster.advance(Duration::from_secs(5));
    for id in started {
        cluster.take_answer(id).unwrap().unwrap();
    }
    assert_sound(&mut cluster);
}

#[test]
fn ring_change_waits_for_paused_nodes() {
    let mut cluster = cluster_of(3, small(1));
    fill(&mut cluster, 20);
    cluster.start_add_node("node4", 1.0).unwrap();
    while cluster.inspect().ring_change().unwrap().0 != Some(Stage::ReadBoth) {
        assert!(cluster.step());
    }

    for node in ["node1", "node2", "node3"] {
        cluster.pause(node).unwrap();
    }
    cluster.advance(Duration::from_secs(60));
    let blocked = text(cluster.repair());
    assert!(blocked.starts_with("KV-E301 "), "{blocked}");
    assert!(blocked.contains("because node1, node2 and node3 are paused"), "{blocked}");

    cluster.heal(HealScope::All);
    cluster.advance(Duration::from_secs(10));
    assert!(cluster.inspect().ring_change().is_none());
    assert_sound(&mut cluster);
}

/// The coordinator's clock ignored a version from the future. It must advance past that version
/// once its timestamp is near.
#[test]
fn write_supersedes_coordinators_version() {
    let mut cluster = cluster_of(3, small(4));
    cluster.watch(true);
    cluster.skew("node1", -200_000).unwrap();
    cluster.skew("node2", 350_000).unwrap();
    let report = cluster.put("a", "1", &via("node2", Level::One)).unwrap();

    cluster.repair().unwrap();
    assert_eq!(cluster.inspect().keys(Some("node1")).unwrap().len(), 1, "550 ms ahead of it");

    cluster.advance(Duration::from_millis(100));
    let above = cluster.put("a", "2", &via("node1", Level::Quorum)).unwrap();
    assert!(above.version > report.version, "{:?} after {:?}", above.version, report.version);
    assert_eq!(
        cluster.get("a", &via("node3", Level::All)).unwrap().value.as_deref(),
        Some(&b"2"[..])
    );
    assert_sound(&mut cluster);
}

#[test]
fn write_lost_to_skew_is_counted() {
    let mut cluster = cluster_of(5, small(1));
    let (replica, stranger) = replica_and_stranger(&cluster, b"apple");
    cluster.skew(&replica, 400_000).unwrap();
    cluster.put("apple", "first", &via(&replica, Level::All)).unwrap();

    let hidden = cluster.put("apple", "second", &via(&stranger, Level::Quorum)).unwrap();
    assert!(hidden.newer.is_some());
    assert_eq!(cluster.inspect().metrics().anomalies.lost_to_skew, 1);
    assert_eq!(
        cluster.get("apple", &at(Level::All)).unwrap().value.as_deref(),
        Some(&b"first"[..])
    );
    assert_eq!(cluster.check().anomalies.lost_writes, 1);

    cluster.heal(HealScope::All);
    cluster.put("apple", "third", &via(&replica, Level::All)).unwrap();
    assert_eq!(cluster.inspect().metrics().anomalies.lost_to_skew, 1);
    assert_sound(&mut cluster);
}

#[test]
fn disk_faults_need_heal_and_restart() {
    let mut cluster = cluster_of(3, ClusterConfig { sync: SyncPolicy::Always, ..small(1) });
    cluster.set_disk("node1", Some(DiskFault::Full)).unwrap();
    cluster.set_disk("node2", Some(DiskFault::Failing)).unwrap();
    let refused = text(cluster.put("apple", "1", &via("node3", Level::Quorum)));
    assert!(refused.contains("node1 is out of disk space"), "{refused}");
    assert!(refused.contains("node2 had a disk failure"), "{refused}");

    let states = |cluster: &Cluster| {
        cluster.inspect().nodes().iter().map(|node| node.state).collect::<Vec<_>>()
    };
    assert_eq!(states(&cluster), [NodeState::ReadOnly, NodeState::Stopped, NodeState::Up]);
    assert_eq!(
        cluster.inject(Fault::Disk { node: "node1".to_owned(), fault: None }).unwrap().notes.len(),
        1
    );
    assert_eq!(cluster.heal_faults(HealScope::All).notes.len(), 2, "both logs stay as they are");

    for node in ["node1", "node2"] {
        cluster.kill(node).unwrap();
        cluster.restart(node).unwrap();
    }
    cluster.put("apple", "2", &at(Level::All)).unwrap();

    // A sync that failed and was mended counts again.
    for node in ["node1", "node2", "node3"] {
        cluster.power_loss(node).unwrap();
    }
    for node in ["node1", "node2", "node3"] {
        cluster.restart(node).unwrap();
    }
    assert_eq!(cluster.get("apple", &at(Level::All)).unwrap().value.as_deref(), Some(&b"2"[..]));
    assert_sound(&mut cluster);
}

#[test]
fn disk_fault_survives_power_loss() {
    let mut cluster = cluster_of(3, small(1));
    cluster.set_disk("node1", Some(DiskFault::Full)).unwrap();
    cluster.power_loss("node1").unwrap();
    assert_eq!(cluster.inspect().faults().len(), 1);
    cluster.set_disk("node1", None).unwrap();
    cluster.restart("node1").unwrap();
    assert_sound(&mut cluster);
}

#[test]
fn newest_write_wins_and_conflict_is_reported() {
    let mut cluster = cluster_of(3, small(1));
    let sides = [vec!["node1".to_owned()], vec!["node2".to_owned(), "node3".to_owned()]];
    cluster.put("apple", "first", &at(Level::All)).unwrap();
    cluster.partition(&sides).unwrap();
    cluster.put("apple", "left", &via("node1", Level::One)).unwrap();
    cluster.put("apple", "right", &via("node2", Level::One)).unwrap();

    let conflicts = cluster.inspect().metrics().conflicts;
    let [conflict] = &conflicts[..] else { panic!("{conflicts:?}") };
    assert_eq!([&conflict.loser.through, &conflict.winner.through], ["node1", "node2"]);
    assert_eq!(conflict.loser.value.as_deref(), Some(&b"left"[..]));

    cluster.heal(HealScope::All);
    cluster.repair().unwrap();
    assert_eq!(
        cluster.get("apple", &at(Level::All)).unwrap().value.as_deref(),
        Some(&b"right"[..])
    );

    // By now every replica has what any of them overwrites.
    for (number, node) in ["node1", "node2", "node3"].into_iter().enumerate() {
        cluster.put("apple", number.to_string(), &via(node, Level::One)).unwrap();
        cluster.advance(Duration::SECOND);
    }
    let anomalies = cluster.check().anomalies;
    assert_eq!((anomalies.conflicts, anomalies.lost_writes), (1, 0));
}
