//! The faults that only campaigns have: each strikes, and the cluster survives it.

use kvsim::internals::cluster::{ClusterConfig, DiskFailure, Rig};
use kvsim::{Cluster, Duration, Level, SyncPolicy};

use super::workload::assert_sound;
use super::{at, cluster_of, small};
use crate::watcher::Watch;
use crate::watcher::probes::Probe;

/// Returns three nodes that sync every write and cache no value. All have the key `a`.
fn three_nodes() -> Cluster {
    let mut cluster = cluster_of(3, ClusterConfig { sync: SyncPolicy::Always, cache_entries: 0, ..small(1) });
    cluster.put(b"a", b"1", &at(Level::All)).unwrap();
    cluster.advance(Duration::from_millis(200));
    cluster
}

#[track_caller]
fn assert_hit(cluster: &mut Cluster, probe: Probe) {
    assert!(cluster.probes().contains_key(&probe), "{:?}", cluster.probes());
    assert_sound(cluster);
}

#[test]
fn lying_sync_takes_no_confirmed_write() {
    let mut cluster = three_nodes();
    cluster.fail_disk("node2", DiskFailure::OneSync { good: 0 }).unwrap();
    cluster.put(b"a", b"2", &at(Level::All)).unwrap_err();
    cluster.restart("node2").unwrap();
    cluster.put(b"a", b"3", &at(Level::All)).unwrap();

    cluster.power_loss("node2").unwrap();
    cluster.set_disk("node2", None).unwrap();
    cluster.restart("node2").unwrap();
    assert_hit(&mut cluster, Probe::LyingSync);
}
