//! Hinted handoff (HINT-1, HINT-2): how a coordinator stores, delivers and drops hints.

use kvsim::simulator::{Error, RequestOptions};
use kvsim::{Cluster, Level};
use kvsim_core::types::Duration;
use kvsim_sim::api::{HintCounts, HintOptions, HintOutcome};
use kvsim_sim::cluster::ClusterConfig;

use super::{at, cluster_of, small};

/// Long enough for everybody to believe that a node is dead.
const NOTICED: Duration = Duration::from_secs(5);

fn hints(cluster: &Cluster) -> HintCounts {
    cluster.inspect().metrics().hints
}

fn via(name: &str) -> RequestOptions {
    RequestOptions { via: Some(name.to_owned()), ..RequestOptions::default() }
}

/// Three nodes, of which node2 is known to be dead, and five writes that it has missed.
fn missed(config: ClusterConfig) -> Cluster {
    let room = config.hints.capacity;
    let mut cluster = cluster_of(3, config);
    cluster.kill("node2").unwrap();
    cluster.advance(NOTICED);
    for key in 0..5 {
        let report = cluster.put(format!("key{key}"), "new", &via("node1")).unwrap();
        let hinted = if key < room { vec!["node2".into()] } else { Vec::new() };
        assert_eq!((report.acks.len(), report.hinted), (2, hinted));
    }
    cluster
}

#[track_caller]
fn assert_holds(cluster: &mut Cluster) {
    assert_eq!(cluster.check().violations, []);
}

#[test]
fn hints_are_delivered_after_restart() {
    let mut cluster = missed(small(1));
    assert_eq!((hints(&cluster).created, hints(&cluster).pending), (5, 5));
    assert_holds(&mut cluster);
    cluster.restart("node2").unwrap();
    cluster.advance(Duration::SECOND);
    assert_eq!((hints(&cluster).ended(HintOutcome::Delivered), hints(&cluster).pending), (5, 0));
    assert_eq!(cluster.inspect().keys(Some("node2")).unwrap().len(), 5);
    assert_eq!(cluster.repair().unwrap().pairs.len(), 0, "nothing is left to repair");
    assert_holds(&mut cluster);
}

#[test]
fn replica_timeout_creates_hint() {
    let mut cluster = cluster_of(3, small(2));
    cluster.kill("node2").unwrap();
    let report = cluster.put("key", "new", &via("node1")).unwrap();
    assert_eq!((report.hinted.len(), hints(&cluster).created), (0, 0), "nobody knows yet");
    cluster.advance(Duration::SECOND);
    assert_eq!(hints(&cluster).created, 1);
    cluster.restart("node2").unwrap();
    cluster.advance(Duration::from_secs(2));
    assert_eq!(hints(&cluster).ended(HintOutcome::Delivered), 1);
    assert_holds(&mut cluster);
}

#[test]
fn hint_does_not_count_toward_quorum() {
    let mut cluster = missed(small(3));
    let kept = hints(&cluster).created;
    let refused = cluster.put("key", "new", &at(Level::All));
    assert!(matches!(refused, Err(Error::NoQuorum { reachable: 2, .. })), "{refused:?}");
    assert_eq!(hints(&cluster).created, kept, "a put that failed leaves no hint");
    cluster.kill("node3").unwrap();
    let refused = cluster.put("key", "new", &via("node1"));
    assert!(matches!(refused, Err(Error::WriteTimeout { .. })), "{refused:?}");
    assert_eq!(hints(&cluster).created, kept + 2, "one that may take effect does");
    assert_holds(&mut cluster);
}

#[test]
fn hints_are_lost_with_coordinator() {
    let mut cluster = missed(small(4));
    cluster.kill("node1").unwrap();
    assert_eq!((hints(&cluster).ended(HintOutcome::Lost), hints(&cluster).pending), (5, 0));
    cluster.restart("node1").unwrap();
    cluster.restart("node2").unwrap();
    cluster.advance(Duration::SECOND);
    assert_eq!(hints(&cluster).ended(HintOutcome::Delivered), 0);
    assert_holds(&mut cluster);
}

#[test]
fn hints_for_removed_node_are_redirected() {
    let mut cluster = cluster_of(5, small(5));
    cluster.kill("node2").unwrap();
    cluster.advance(NOTICED);
    for key in 0..40 {
        cluster.put(format!("key{key}"), "new", &RequestOptions::default()).unwrap();
    }

    let kept = hints(&cluster).pending;
    assert!(kept > 10, "{kept}");

    cluster.force_remove_node("node2").unwrap();
    cluster.advance(Duration::from_secs(3));
    let counts = hints(&cluster);
    assert_eq!((counts.ended(HintOutcome::Redirected), counts.pending), (kept, 0), "{counts:?}");
    assert_eq!(counts.ended(HintOutcome::Delivered), 3 * kept);
    assert_holds(&mut cluster);

    // A node that goes of its own will takes its accounts along, not out of the sum.
    cluster.remove_node("node1").unwrap();
    assert_eq!(hints(&cluster), counts);
}

#[test]
fn hints_are_bounded_and_expire() {
    let options =
        HintOptions { capacity: 3, ttl: Duration::from_secs(20), ..HintOptions::default() };
    let mut cluster = missed(ClusterConfig { hints: options, ..small(6) });
    assert_eq!((hints(&cluster).ended(HintOutcome::NoRoom), hints(&cluster).pending), (2, 3));
    cluster.put("key0", "newer", &via("node1")).unwrap();
    assert_eq!((hints(&cluster).ended(HintOutcome::Superseded), hints(&cluster).pending), (1, 3));
    cluster.advance(Duration::from_secs(22));
    assert_eq!((hints(&cluster).ended(HintOutcome::Expired), hints(&cluster).pending), (3, 0));
    assert_holds(&mut cluster);
}

#[test]
fn clear_invalidates_hints() {
    let mut cluster = missed(small(7));
    // The hints wait until gossip has told their holders that node2 is back.
    cluster.restart("node2").unwrap();
    cluster.clear_data().unwrap();
    cluster.advance(Duration::from_secs(3));
    assert_eq!(hints(&cluster).ended(HintOutcome::TooOld), 5);
    assert_eq!(cluster.get("key1", &RequestOptions::default()).unwrap().value, None);
    assert_holds(&mut cluster);
}

#[test]
fn hints_are_delivered_after_partition_heals() {
    let mut cluster = cluster_of(5, small(8));
    cluster.partition(&[vec!["node1", "node2", "node3"], vec!["node4", "node5"]]).unwrap();
    cluster.advance(NOTICED);
    let one = |name: &str| RequestOptions { level: Some(Level::One), ..via(name) };
    for key in 0..30 {
        let _ = cluster.put(format!("left{key}"), "new", &one("node1"));
        let _ = cluster.put(format!("right{key}"), "new", &one("node4"));
    }
    assert!(hints(&cluster).pending > 30);

    cluster.heal(kvsim::simulator::HealScope::All);
    cluster.advance(NOTICED);
    let counts = hints(&cluster);
    assert_eq!(
        (counts.pending, counts.ended(HintOutcome::Delivered)),
        (0, counts.created),
        "{counts:?}"
    );
    assert_eq!(cluster.repair().unwrap().pairs.len(), 0);
    assert_holds(&mut cluster);
}
