//! The same seed and the same commands give the same run, event by event (DET-1).

use kvsim::simulator::Error;
use kvsim::{Cluster, Level, Time};
use kvsim_core::storage::directory::LockedDir;
use kvsim_core::types::Duration;
use kvsim_sim::cluster::{Backing, Purpose};

use super::workload::{TestClients, assert_sound};
use super::{cluster_on, small};

/// A bit of everything. Returns the hash, the time, and what is held at the end.
fn story(seed: u64, backing: Backing, look: bool) -> (u64, Time, Vec<Vec<u8>>) {
    let mut cluster = cluster_on(3, small(seed), backing);
    let mut clients = TestClients::new(7, 5, 20, &[Level::Quorum, Level::One], |error, _| {
        matches!(error, Error::WriteTimeout { .. } | Error::ReadTimeout { .. })
    });
    let looking = |cluster: &mut Cluster| {
        if look {
            assert_sound(cluster);
            cluster.inspect().stats();
            cluster.inspect().keys(None).unwrap();
            cluster.inspect().keys(Some("node1")).unwrap();
            cluster.locate("x").unwrap();
            cluster.inspect().last_events(10, None, None).unwrap();
        }
    };
    clients.run_answers(&mut cluster, 100);
    looking(&mut cluster);
    cluster.start_add_node("node4", 1.5).unwrap();
    clients.run(&mut cluster, 300, |_| false);
    looking(&mut cluster);
    clients.run(&mut cluster, 100_000, |cluster| cluster.inspect().ring_change().is_none());
    cluster.kill("node2").unwrap();
    clients.run_answers(&mut cluster, 30);
    cluster.restart("node2").unwrap();
    cluster.remove_node("node3").unwrap();
    looking(&mut cluster);
    clients.finish(&mut cluster);
    cluster.advance(Duration::SECOND);
    clients.judge();
    (cluster.inspect().event_hash(), cluster.now(), cluster.inspect().keys(None).unwrap())
}

#[test]
fn same_seed_gives_same_run() {
    let one = story(1, Backing::Memory, false);
    assert_eq!(story(1, Backing::Memory, false), one);
    assert_ne!(story(2, Backing::Memory, false).0, one.0);
}

#[test]
fn inspection_does_not_affect_run() {
    assert_eq!(story(3, Backing::Memory, true), story(3, Backing::Memory, false));
}

#[test]
fn disk_and_memory_runs_match() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("data");
    let backing = Backing::Directory {
        locked: LockedDir::lock(&path).unwrap(),
        replicas: None,
        vnodes: None,
        new_uid: 7,
        purpose: Purpose::Session,
    };
    assert_eq!(story(4, backing, false), story(4, Backing::Memory, false));
}
