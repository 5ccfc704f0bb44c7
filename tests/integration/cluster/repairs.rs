//! Anti-entropy repair, manual and periodic.

use kvsim::Level;
use kvsim::simulator::{DiskFault, Error, HealScope, Invariant, RequestOptions};
use kvsim_core::types::rng::Rng;
use kvsim_core::types::{CacheMode, Duration, Limits};
use kvsim_sim::api::HintOptions;
use kvsim_sim::cluster::{ClusterConfig, TestOptions};

use super::workload::assert_sound;
use super::{at, cluster_of, cluster_with, fill, small};

const PLAIN: RequestOptions =
    RequestOptions { level: None, via: None, ttl: None, cache: CacheMode::Fill };

#[test]
fn repair_converges_in_one_pass() {
    let mut cluster = cluster_of(4, small(1));
    fill(&mut cluster, 200);
    cluster.kill("node2").unwrap();
    let is_on_node2 = |cluster: &kvsim::Cluster, key: &String| {
        cluster.locate(key.as_bytes()).unwrap().replicas.contains(&"node2".to_owned())
    };
    let keys: Vec<String> = (0..200).map(|number| format!("key{number}")).collect();
    let missed: Vec<&String> =
        keys.iter().filter(|key| is_on_node2(&cluster, key)).take(30).collect();
    for (turn, key) in missed.iter().enumerate() {
        if turn % 3 == 0 {
            cluster.delete(key.as_bytes(), &PLAIN).unwrap();
        } else {
            cluster.put(key.as_bytes(), "newer", &PLAIN).unwrap();
        }
    }
    // Until their deadlines the coordinators send again.
    cluster.advance(Duration::SECOND);
    cluster.restart("node2").unwrap();
    let held = cluster.inspect().keys(Some("node2")).unwrap().len();

    let report = cluster.repair().unwrap();
    let into_node2: u64 =
        report.pairs.iter().filter(|pair| pair.to == "node2").map(|pair| pair.keys).sum();
    assert_eq!((into_node2, report.left_out.len()), (30, 0), "{report:?}");
    assert!(report.pairs.iter().all(|pair| pair.to == "node2"), "{report:?}");
    assert_eq!(cluster.inspect().keys(Some("node2")).unwrap().len(), held - 10, "ten were deleted");
    assert!(cluster.repair().unwrap().pairs.is_empty());
    assert_sound(&mut cluster);
}

#[test]
fn repair_skips_and_reports_down_nodes() {
    let mut cluster = cluster_of(3, small(1));
    fill(&mut cluster, 10);
    cluster.kill("node3").unwrap();
    let report = cluster.repair().unwrap();
    assert_eq!((report.left_out, report.pairs.len()), (vec!["node3".to_owned()], 0));
    cluster.put("key1", "after", &at(Level::Quorum)).unwrap();
    cluster.kill("node1").unwrap();
    cluster.kill("node2").unwrap();
    assert!(matches!(cluster.repair(), Err(Error::NodeDown { .. })));
    assert!(matches!(cluster_of(0, small(1)).repair(), Err(Error::NoNodes)));
}

#[test]
fn tombstone_purge_waits_for_all_replicas() {
    let mut cluster = cluster_of(4, small(1));
    fill(&mut cluster, 100);
    cluster.kill("node2").unwrap();
    for number in 0..20 {
        cluster.delete(format!("key{number}"), &PLAIN).unwrap();
    }
    cluster.advance(Duration::SECOND);

    let report = cluster.repair().unwrap();
    assert_eq!(
        (report.compared.tombstones, report.pairs.len()),
        (0, 0),
        "a member is away: {report:?}"
    );

    cluster.restart("node2").unwrap();
    let report = cluster.repair().unwrap();
    let repaired: u64 = report.pairs.iter().map(|pair| pair.keys).sum();
    assert!(report.compared.tombstones == 20, "{report:?}");
    assert!(repaired > 0, "{report:?}");

    let report = cluster.repair().unwrap();
    assert_eq!((report.compared.tombstones, report.pairs.len()), (0, 0), "{report:?}");
    let groups = report.compared.groups;
    assert_eq!(report.compared.digests, 3 * groups, "equal replicas cost a digest each");

    // The coordinators have yet to hear that node2 is back.
    cluster.advance(Duration::SECOND);
    for number in 0..20 {
        let read = cluster.get(format!("key{number}"), &at(Level::All)).unwrap();
        assert!(read.value.is_none(), "nobody is told of it any more: {read:?}");
        assert!(read.version.is_none(), "nobody is told of it any more: {read:?}");
    }
    assert_sound(&mut cluster);
}

#[test]
fn leader_repairs_every_minute() {
    // Without hints nobody else brings node3 what it misses.
    let hints = HintOptions { capacity: 0, ..HintOptions::default() };
    let mut cluster = cluster_of(3, ClusterConfig { hints, ..small(1) });
    fill(&mut cluster, 50);
    cluster.kill("node3").unwrap();
    cluster.put("key1", "newer", &PLAIN).unwrap();
    cluster.delete("key2", &PLAIN).unwrap();
    cluster.advance(Duration::SECOND);
    cluster.restart("node3").unwrap();
    cluster.advance(Duration::from_secs(61));

    let counts = cluster.inspect().metrics().repairs;
    assert!(counts.passes >= 1, "{counts:?}");
    assert!(counts.versions_streamed == 2, "{counts:?}");
    assert!(counts.tombstones_collectable == 1, "{counts:?}");
    assert!(cluster.repair().unwrap().pairs.is_empty());
    assert_eq!(cluster.inspect().metrics().repairs.passes, counts.passes + 1);

    // A command waits for a pass under way.
    cluster.advance(Duration::from_secs(60));
    cluster.add_node("node4", 1.0).unwrap();
    assert_sound(&mut cluster);
}

/// A new owner inherits the range's floor, so a purged key cannot come back through it.
#[test]
fn floor_moves_with_its_range() {
    let mut cluster = cluster_of(3, small(1));
    fill(&mut cluster, 60);
    for number in 0..30 {
        cluster.delete(format!("key{number}"), &PLAIN).unwrap();
    }
    assert_eq!(cluster.repair().unwrap().compared.tombstones, 30);

    cluster.add_node("node4", 1.0).unwrap();
    let report = cluster.repair().unwrap();
    assert_eq!((report.pairs.len(), report.compared.tombstones), (0, 0), "{report:?}");

    cluster.remove_node("node1").unwrap();
    cluster.kill("node2").unwrap();
    cluster.force_remove_node("node2").unwrap();
    let report = cluster.repair().unwrap();
    assert_eq!((report.pairs.len(), report.compared.tombstones), (0, 0), "{report:?}");
    assert_sound(&mut cluster);
}

/// KV-7 and REP-2 under kills, power losses, joins, removals and repairs.
#[test]
#[ignore = "slow"]
fn quorum_deletes_survive_faults() {
    for seed in 1..=8 {
        let mut cluster = cluster_of(4, small(seed));
        let mut rng = Rng::from_seed(seed);
        fill(&mut cluster, 40);
        let mut deleted = std::collections::BTreeSet::new();
        let mut joined = 4;

        for round in 0..6 {
            let away = format!("node{}", 2 + rng.below(3));
            let is_away = match rng.below(3) {
                0 => cluster.kill(&away).is_ok(),
                1 => cluster.power_loss(&away).is_ok(),
                _ => false,
            };

            for _ in 0..8 {
                let key = format!("key{}", rng.below(40));
                if rng.below(3) == 0 {
                    if cluster.put(key.as_bytes(), "again", &PLAIN).is_ok() {
                        deleted.remove(&key);
                    }
                } else if cluster.delete(key.as_bytes(), &PLAIN).is_ok() {
                    deleted.insert(key);
                }
            }

            cluster.advance(Duration::from_secs(rng.below(150)));
            if is_away {
                cluster.restart(&away).unwrap();
            }
            if round == 2 {
                joined += 1;
                cluster.add_node(&format!("node{joined}"), 1.0).unwrap();
            }
            if round == 4 {
                cluster.remove_node("node1").unwrap();
            }
            if rng.below(2) == 0 {
                cluster.repair().unwrap();
            }

            for key in &deleted {
                let read = cluster.get(key.as_bytes(), &at(Level::Quorum)).unwrap();
                assert!(read.value.is_none(), "seed {seed}: {key} is back in round {round}");
            }
        }

        cluster.advance(Duration::from_secs(5));
        cluster.repair().unwrap();
        let again = cluster.repair().unwrap();
        assert!(again.pairs.is_empty(), "seed {seed}: {again:?}");
        assert!(again.left_out.is_empty(), "seed {seed}: {again:?}");
        assert_sound(&mut cluster);
    }
}

/// A partitioned node has the only copy of writes at ONE, and then loses their range. No floor is
/// raised while a member is unreachable, so the writes survive.
#[test]
fn floor_spares_partitioned_nodes_writes() {
    let mut cluster = cluster_of(5, small(3));
    fill(&mut cluster, 60);
    let others = (1..5).map(|number| format!("node{number}")).collect();
    cluster.partition(&[vec!["node5".to_owned()], others]).unwrap();
    cluster.advance(Duration::from_secs(5));

    let alone = RequestOptions { via: Some("node5".to_owned()), ..at(Level::One) };
    let is_stored = |number: &u32, cluster: &mut kvsim::Cluster| {
        cluster.put(format!("alone{number}"), "stored", &alone).is_ok()
    };
    let stored: Vec<u32> = (0..60).filter(|number| is_stored(number, &mut cluster)).collect();
    assert!(stored.len() > 20);

    let others = RequestOptions { via: Some("node1".to_owned()), ..PLAIN };
    for number in 0..60 {
        let _ = cluster.delete(format!("key{number}"), &others);
    }
    cluster.add_node("node6", 1.0).unwrap();
    cluster.advance(Duration::from_secs(150));
    cluster.heal(HealScope::All);
    cluster.advance(Duration::from_secs(10));
    cluster.repair().unwrap();

    for number in stored {
        let read = cluster.get(format!("alone{number}"), &at(Level::All)).unwrap();
        assert_eq!(read.value.as_deref(), Some(&b"stored"[..]), "alone{number}");
    }
    assert_sound(&mut cluster);
}

/// A delete that failed for its client may still take effect, and its tombstone may be purged. The
/// checker must not report the value as lost.
#[test]
fn indeterminate_delete_is_not_data_loss() {
    let mut cluster = cluster_of(3, small(1));
    cluster.put("key", "value", &PLAIN).unwrap();
    for node in ["node2", "node3"] {
        cluster.set_disk(node, Some(DiskFault::Full)).unwrap();
    }
    assert!(matches!(cluster.delete("key", &PLAIN), Err(Error::ReplicaDisks { .. })));

    cluster.heal(HealScope::All);
    for node in ["node2", "node3"] {
        cluster.restart(node).unwrap();
    }
    cluster.advance(Duration::from_secs(6));
    cluster.repair().unwrap();
    cluster.repair().unwrap();
    assert_sound(&mut cluster);
    assert_eq!(cluster.get("key", &PLAIN).unwrap().value, None);
    assert_sound(&mut cluster);
}

/// A clear that failed for lack of a leader may still be committed later.
#[test]
fn indeterminate_clear_is_not_data_loss() {
    let mut cluster = cluster_of(3, small(1));
    cluster.put("key", "value", &PLAIN).unwrap();
    cluster.advance(Duration::SECOND);
    cluster.drop_messages(99.0);
    let cleared = cluster.clear_data();
    cluster.heal(HealScope::All);
    cluster.advance(Duration::from_secs(30));
    let is_there = cluster.get("key", &PLAIN).unwrap().value.is_some();
    assert!(cleared.is_err() || !is_there);
    assert_sound(&mut cluster);
}

/// Together the missed values are longer than a frame.
#[test]
fn repair_sends_large_values_in_pages() {
    let limits = Limits { page_bytes: 2_500, frame_bytes: 2_500, ..Limits::DEFAULT };
    let mut cluster = cluster_with(3, TestOptions { limits, ..TestOptions::default() });
    miss_large_values(&mut cluster);
    let report = cluster.repair().unwrap();
    assert_eq!(report.left_out, Vec::<String>::new());
    assert_eq!(cluster.inspect().keys(Some("node3")).unwrap().len(), 20);
    assert_sound(&mut cluster);
}

#[test]
fn oversized_message_is_lost_and_reported() {
    let limits = Limits { frame_bytes: 2_500, ..Limits::DEFAULT };
    let mut cluster = cluster_with(3, TestOptions { limits, ..TestOptions::default() });
    miss_large_values(&mut cluster);
    assert!(!cluster.repair().unwrap().left_out.is_empty());
    assert_eq!(cluster.inspect().keys(Some("node3")).unwrap().len(), 0);
    let violations = cluster.check().violations;
    assert!(violations[0].invariant == Invariant::Av2, "{violations:?}");
    assert!(violations[0].what.contains("the frame limit of 2500"), "{violations:?}");
}

/// Writes 20 values of 1,000 bytes that node3 misses. Their hints are lost.
fn miss_large_values(cluster: &mut kvsim::Cluster) {
    cluster.kill("node3").unwrap();
    let through = RequestOptions { via: Some("node1".to_owned()), ..PLAIN };
    for number in 0..20 {
        cluster.put(format!("key{number}"), [b'x'; 1_000], &through).unwrap();
    }
    cluster.kill("node1").unwrap();
    cluster.restart("node1").unwrap();
    cluster.restart("node3").unwrap();
}

/// Returns three nodes with 40 values of 10 kB that expire after ten minutes. node3 has them, and
/// is down.
fn expiring_while_one_is_down() -> kvsim::Cluster {
    let mut cluster = cluster_of(3, small(1));
    let expiring = RequestOptions { ttl: Some(Duration::from_secs(600).into()), ..at(Level::All) };
    for key in 0..40 {
        cluster.put([key], [key; 10_000], &expiring).unwrap();
    }
    cluster.put("lasting", "1", &at(Level::All)).unwrap();
    cluster.kill("node3").unwrap();
    cluster
}

#[test]
fn expired_values_free_their_bytes_during_outage() {
    let mut cluster = expiring_while_one_is_down();
    cluster.advance(Duration::from_secs(700));
    let stats = cluster.inspect().stats();
    assert!(stats.nodes.iter().all(|node| node.store.log_bytes < 40_000), "{stats:?}");
    let note = "no tombstone is purged until every node is up or removed";
    assert!(stats.notes.iter().any(|it| it == note), "{stats:?}");
    assert_eq!(cluster.get([7], &PLAIN).unwrap().value, None);
    assert_sound(&mut cluster);

    cluster.restart("node3").unwrap();
    cluster.advance(Duration::from_secs(5));
    cluster.repair().unwrap();
    assert_eq!(cluster.get([7], &at(Level::All)).unwrap().value, None);
    assert_eq!((cluster.inspect().count(), cluster.inspect().stats().notes), (1, Vec::new()));
    assert_sound(&mut cluster);
}

#[test]
fn one_fast_clock_expires_nothing() {
    for (fast, also_down) in [("node1", None), ("node2", None), ("node1", Some("node2"))] {
        let mut cluster = expiring_while_one_is_down();
        cluster.skew(fast, 3_600_000_000).unwrap();
        also_down.into_iter().for_each(|node| cluster.kill(node).unwrap());
        // With two nodes down it runs only if node1 still leads.
        let _ = cluster.repair();
        cluster.skew(fast, 0).unwrap();
        assert_eq!(cluster.inspect().keys(Some(fast)).unwrap().len(), 41, "{fast}");
    }
}
