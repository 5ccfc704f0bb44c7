//! Interrupted commands leave the cluster consistent.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kvsim::Cluster;
use kvsim::simulator::{Error, RequestOptions};
use kvsim_core::types::Duration;

use super::workload::assert_sound;
use super::{assert_filled, cluster_of, fill, small};

fn stopped(cluster: &mut Cluster) -> Arc<AtomicBool> {
    let flag = Arc::new(AtomicBool::new(true));
    cluster.session().set_interrupt(Arc::clone(&flag));
    flag
}

#[test]
fn interrupted_ring_change_continues() {
    let mut cluster = cluster_of(3, small(1));
    fill(&mut cluster, 50);
    let flag = stopped(&mut cluster);

    let error = cluster.add_node("node4", 1.0).unwrap_err();
    assert!(matches!(error, Error::ChangeUnfinished { .. }), "{error}");
    assert_eq!(error.code(), "KV-E301");
    assert!(cluster.inspect().ring_change().is_some());
    assert_eq!(cluster.remove_node("node1").unwrap_err().code(), "KV-E301");

    flag.store(false, Ordering::Relaxed);
    cluster.advance(Duration::SECOND);
    assert!(cluster.inspect().ring_change().is_none(), "it has ended while time moved");
    assert_eq!(cluster.members(), ["node1", "node2", "node3", "node4"]);

    flag.store(true, Ordering::Relaxed);
    assert!(matches!(cluster.remove_node("node4"), Err(Error::ChangeUnfinished { .. })));
    flag.store(false, Ordering::Relaxed);

    // The next change has its own report, not that of the one before.
    cluster.advance(Duration::SECOND);
    assert_eq!(cluster.add_node("node5", 1.0).unwrap().nodes, ["node5"]);
    assert_filled(&mut cluster, 50);
    assert_sound(&mut cluster);
}

#[test]
fn interrupted_repair_continues() {
    let mut cluster = cluster_of(3, small(1));
    let flag = stopped(&mut cluster);
    assert!(matches!(cluster.repair(), Err(Error::ChangeUnfinished { .. })));

    flag.store(false, Ordering::Relaxed);
    cluster.advance(Duration::SECOND);
    assert!(!cluster.inspect().is_changing());
    assert_sound(&mut cluster);
}

#[test]
fn interrupt_stops_advance() {
    let mut cluster = cluster_of(3, small(1));
    cluster.start_put("a", "1", &kvsim::simulator::RequestOptions::default()).unwrap();
    let flag = stopped(&mut cluster);
    let before = cluster.now();
    cluster.advance(Duration::SECOND);
    assert_eq!(cluster.now(), before, "something was due");
    flag.store(false, Ordering::Relaxed);
    cluster.advance(Duration::SECOND);
    assert_eq!(cluster.now(), before + Duration::SECOND);
    assert_sound(&mut cluster);
}

#[test]
fn clear_completes_despite_interrupt() {
    let mut cluster = cluster_of(3, small(1));
    fill(&mut cluster, 10);
    stopped(&mut cluster);
    assert_eq!(cluster.clear_data().unwrap(), 10);
    assert_eq!((cluster.inspect().count(), cluster.inspect().ring_change()), (0, None));
    assert_sound(&mut cluster);
}

#[test]
fn interrupted_restart_eventually_serves() {
    let mut cluster = cluster_of(3, small(1));
    fill(&mut cluster, 50);
    cluster.kill("node3").unwrap();
    cluster.add_node("node4", 1.0).unwrap();
    let flag = stopped(&mut cluster);
    assert!(cluster.restart("node3").unwrap_err().is_interrupt());

    // Ctrl-C comes once the process has started.
    flag.store(false, Ordering::Relaxed);
    cluster.session().begin_command(None);
    cluster.session().interrupt_after(1);
    assert!(matches!(cluster.restart("node3"), Err(Error::ChangeUnfinished { .. })));
    flag.store(false, Ordering::Relaxed);
    cluster.advance(Duration::from_secs(10));
    assert!(cluster.inspect().ring_change().is_none());
    let via = RequestOptions { via: Some("node3".to_owned()), ..RequestOptions::default() };
    assert!(cluster.get("key1", &via).is_ok());
    assert_filled(&mut cluster, 50);
    assert_sound(&mut cluster);
}
