//! Data movement in ring changes: only the minimum is copied, and nothing moves between uninvolved
//! nodes.

use kvsim::simulator::{RequestOptions, RingChangeReport};
use kvsim::{Cluster, Level};
use kvsim_core::types::{CacheMode, Duration, KeyChange};
use kvsim_sim::api::{KeyAction, KeyRequest};
use kvsim_sim::cluster::ClusterConfig;

use super::workload::assert_sound;
use super::{assert_filled, at, cluster_of, fill, small};

const PLAIN: RequestOptions =
    RequestOptions { level: None, via: None, ttl: None, cache: CacheMode::Fill };

#[track_caller]
fn assert_minimal(report: &RingChangeReport) {
    assert_eq!(report.copied, report.minimum, "{report:?}");
    assert_eq!(report.between_others, Some(0), "{report:?}");
    assert_eq!(report.pairs.iter().map(|pair| pair.keys).sum::<u64>(), report.copied);
    assert!(report.pairs.iter().all(|pair| pair.keys == 0 || pair.bytes > pair.keys));
}

fn held(cluster: &Cluster, node: &str) -> u64 {
    cluster.inspect().keys(Some(node)).unwrap().len() as u64
}

/// Either the put is acknowledged and the removal fails with KV-E302, or the node leaves and the
/// put fails with KV-E135.
#[test]
fn concurrent_put_aborts_last_node_removal() {
    let (mut stayed, mut left) = (0, 0);

    for events in 0.. {
        let mut cluster = cluster_of(1, small(events));
        cluster.start_remove_node("node1").unwrap();
        (0..events).for_each(|_| {
            cluster.step();
        });

        let is_over = cluster.inspect().ring_change().is_none();
        let put = cluster.start_put("k", "v", &PLAIN);
        while cluster.inspect().ring_change().is_some() {
            assert!(cluster.step());
        }
        cluster.advance(Duration::from_secs(2));

        let ended = cluster.session().take_ring_change().unwrap().1;
        let answer = put.and_then(|put| cluster.take_answer(put).unwrap());
        match (answer, ended) {
            (Ok(_), Err(error)) => {
                stayed += 1;
                assert_eq!(error.code(), "KV-E302", "{events} events");
                assert_eq!(cluster.get("k", &PLAIN).unwrap().value, Some((*b"v").into()));
                cluster.add_node("node2", 1.0).unwrap();
                cluster.remove_node("node1").unwrap();
                assert_eq!(cluster.get("k", &PLAIN).unwrap().value, Some((*b"v").into()));
            }
            (Err(error), Ok(_)) => {
                left += 1;
                assert_eq!(error.code(), "KV-E135", "{events} events");
                assert!(cluster.inspect().nodes().is_empty());
            }
            (answer, ended) => panic!("{events} events: {answer:?}, {ended:?}"),
        }

        assert_sound(&mut cluster);
        if is_over {
            break;
        }
    }

    assert!(stayed > 0, "stayed {stayed}, left {left}");
    assert!(left > 0, "stayed {stayed}, left {left}");
}

/// Tombstones and expired values do not block the removal.
#[test]
fn last_node_leaves_without_live_keys() {
    let mut cluster = cluster_of(1, small(1));
    cluster.put("deleted", "v", &PLAIN).unwrap();
    cluster.delete("deleted", &PLAIN).unwrap();
    let brief = RequestOptions { ttl: Some(Duration::SECOND.into()), ..PLAIN };
    cluster.put("expired", "v", &brief).unwrap();
    assert_eq!(cluster.remove_node("node1").unwrap_err().code(), "KV-E302");
    cluster.advance(Duration::SECOND);
    cluster.remove_node("node1").unwrap();
    assert!(cluster.inspect().nodes().is_empty());
    assert_sound(&mut cluster);
}

#[test]
fn weighted_ring_changes_copy_the_minimum() {
    for seed in 0..3 {
        let mut cluster =
            cluster_of(2, ClusterConfig { seed, vnodes: 64, ..ClusterConfig::default() });
        fill(&mut cluster, 300);

        for (name, weight) in [("c", 1.0), ("d", 2.0), ("e", 0.5), ("f", 3.25)] {
            let report = cluster.add_node(name, weight).unwrap();
            assert_minimal(&report);
            assert_eq!(u64::from(report.tokens), (64.0 * weight) as u64);
            assert_eq!(report.copied, held(&cluster, name), "all it holds was copied to it");
            assert_eq!(report.moved_keys, report.copied);
            assert!(report.pairs.iter().all(|pair| pair.to == name));
            assert_sound(&mut cluster);
        }

        for name in ["node1", "d", "c", "node2", "f"] {
            let keys = held(&cluster, name);
            let report = cluster.remove_node(name).unwrap();
            assert_minimal(&report);
            assert_eq!(report.moved_keys, keys);
            assert!(report.pairs.iter().all(|pair| pair.from == name));
            assert_sound(&mut cluster);
        }

        assert_filled(&mut cluster, 300);
    }
}

/// By weight alone the joiner would get 40 %, but it can hold only one of a key's three copies.
#[test]
fn fair_share_is_attainable() {
    let mut cluster = cluster_of(3, ClusterConfig::default());
    fill(&mut cluster, 300);
    let report = cluster.add_node("big", 2.0).unwrap();
    assert!((report.fair_share - 1.0 / 3.0).abs() < 1e-9, "{report:?}");

    // The other three nodes divide the remaining 600 copies.
    let fullest =
        ["node1", "node2", "node3"].map(|node| held(&cluster, node)).into_iter().max().unwrap();
    assert!((cluster.inspect().stats().max_over_mean - fullest as f64 / 200.0).abs() < 1e-9);
}

#[test]
fn joiner_gets_its_weighted_share() {
    let mut cluster = cluster_of(3, ClusterConfig { replicas: 1, ..ClusterConfig::default() });
    fill(&mut cluster, 3_000);
    let report = cluster.add_node("big", 3.0).unwrap();
    assert!((report.fair_share - 0.5).abs() < 1e-9);
    assert_eq!(report.copies, 3_000);
    assert!((1_200..1_800).contains(&report.copied), "{}", report.copied);
    assert!(report.modulo_moved > 2_000, "{}", report.modulo_moved);
}

#[test]
#[ignore = "slow"]
fn join_rebalances_10k_keys() {
    grow(10_000);
}

fn grow(keys: u64) {
    let mut cluster = cluster_of(4, ClusterConfig::default());
    for key in 0..keys {
        cluster.put(format!("{key}"), "v", &at(Level::Quorum)).unwrap();
    }
    cluster.advance(Duration::from_secs(3));
    let report = cluster.add_node("node5", 1.0).unwrap();
    assert_minimal(&report);
    assert_eq!((report.copies, report.copied), (3 * keys, held(&cluster, "node5")));
    assert_eq!(report.moved_keys, report.copied);
    assert!(report.copied.abs_diff(3 * keys / 5) < keys / 5, "{}", report.copied);
    assert!(report.modulo_moved > report.copied);
    assert_sound(&mut cluster);
}

#[test]
fn tombstones_move_without_being_counted() {
    let mut cluster = cluster_of(3, small(1));
    fill(&mut cluster, 50);
    for key in 0..50 {
        cluster.delete(format!("key{key}"), &RequestOptions::default()).unwrap();
    }
    cluster.advance(Duration::from_secs(3));
    let report = cluster.add_node("node4", 1.0).unwrap();
    assert_eq!((report.transferred, report.minimum, report.moved_keys), (0, 0, 0));
    cluster.kill("node1").unwrap();
    cluster.kill("node2").unwrap();
    for key in 0..50 {
        let read = cluster.get(format!("key{key}"), &at(Level::One)).unwrap();
        assert_eq!(read.value, None);
    }
}

mod long {
    use super::*;

    #[test]
    #[ignore = "long: .ci/run-long has it"]
    fn join_rebalances_100k_keys() {
        grow(100_000);
    }
}

/// The leader's periodic repair ends while the removed node still serves clients. The end of that
/// repair must not stop the node.
#[test]
fn removed_node_answers_its_clients_during_a_repair() {
    let repair_every = Some(Duration::from_millis(100));
    let mut cluster = cluster_of(4, ClusterConfig { repair_every, ..small(1) });

    // Increments of one key run one after the other, so they take much longer than the removal.
    let via = RequestOptions { via: Some("node4".into()), ..PLAIN };
    let increment = KeyAction::Change(KeyChange::Increment(1));
    let request = KeyRequest::new(b"counter", increment, &via).unwrap();
    let pending: Vec<_> = (0..100).map(|_| cluster.start(request.clone()).unwrap()).collect();
    cluster.remove_node("node4").unwrap();

    for id in pending {
        cluster.wait_for(id).unwrap();
    }
    assert_eq!(cluster.members(), ["node1", "node2", "node3"]);
}
