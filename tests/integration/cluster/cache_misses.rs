//! The cost of a cache miss.

use kvsim::simulator::{DiskFault, OperationId, RequestOptions, ValueSource};
use kvsim::{Cluster, Level};
use kvsim_core::types::{CacheMode, Duration};
use kvsim_sim::cluster::{Capacity, ClusterConfig};

use super::workload::assert_sound;
use super::{at, cluster_of, small};

/// Returns a cluster that stores the keys `a` and `b`, and has cached neither.
fn cold_cluster(nodes: u32, config: ClusterConfig) -> Cluster {
    let mut cluster = cluster_of(nodes, config);
    for key in [b"a", b"b"] {
        cluster.put(key, "1", &at(Level::All)).unwrap();
    }
    cluster.advance(Duration::SECOND);
    cluster
}

/// Returns the milliseconds that a get takes, and the source of its value.
fn get(cluster: &mut Cluster, key: &[u8]) -> (u128, Option<ValueSource>) {
    let report = cluster.get(key, &RequestOptions::default()).unwrap();
    (report.took.as_millis(), report.source)
}

#[test]
fn only_a_miss_reads_the_disk() {
    let mut cluster = cold_cluster(1, ClusterConfig { cache_entries: 1, ..small(1) });
    assert_eq!(get(&mut cluster, b"a"), (1, Some(ValueSource::Disk)));
    assert_eq!(get(&mut cluster, b"a"), (0, Some(ValueSource::Cache)));
    assert_eq!(get(&mut cluster, b"b"), (1, Some(ValueSource::Disk)));
    assert_eq!(get(&mut cluster, b"a"), (1, Some(ValueSource::Disk)));

    cluster.delete("b", &RequestOptions::default()).unwrap();
    assert_eq!(get(&mut cluster, b"b"), (0, None));
    assert_eq!(get(&mut cluster, b"never written"), (0, None));
}

#[test]
fn slow_disk_multiplies_the_cost() {
    let miss_cost = Duration::from_millis(3);
    let mut cluster = cold_cluster(1, ClusterConfig { miss_cost, ..small(1) });
    cluster.set_disk("node1", Some(DiskFault::Slow)).unwrap();
    assert_eq!(get(&mut cluster, b"a"), (300, Some(ValueSource::Disk)));
    assert_eq!(get(&mut cluster, b"a"), (0, Some(ValueSource::Cache)));
    assert_sound(&mut cluster);
}

#[test]
fn miss_does_not_occupy_the_node() {
    let config = ClusterConfig {
        capacity: Some(Capacity::new(1_000)),
        miss_cost: Duration::from_millis(5),
        cache_entries: 0,
        ..small(1)
    };
    let mut cluster = cold_cluster(1, config);
    let gets = [b"a", b"b", b"a", b"c"].map(|key| cluster.start_get(key, &at(Level::One)).unwrap());
    let took = gets.map(|id| cluster.wait(id).unwrap().into_read().took.as_millis());
    assert_eq!(took, [6, 7, 8, 4]);
}

#[test]
fn long_miss_is_served_once() {
    let capacity = Some(Capacity::new(1_000));
    let miss_cost = Duration::from_millis(200);
    let mut cluster = cold_cluster(1, ClusterConfig { capacity, miss_cost, ..small(1) });
    let before = cluster.inspect().metrics().queues.unwrap();
    assert_eq!(get(&mut cluster, b"a"), (201, Some(ValueSource::Disk)));

    let after = cluster.inspect().metrics().queues.unwrap();
    assert_eq!(after.served, before.served + 1);
}

#[test]
fn resent_get_is_no_cache_hit() {
    let miss_cost = Duration::from_millis(200);
    let mut cluster = cold_cluster(1, ClusterConfig { miss_cost, ..small(1) });
    get(&mut cluster, b"a");
    let metrics = cluster.inspect().metrics();
    assert_eq!((metrics.cache_hits, metrics.cache_misses), (0, 1));
}

#[test]
fn scans_transfers_and_repair_pay_nothing() {
    let end_time = |miss_cost| {
        let mut cluster = cold_cluster(2, ClusterConfig { miss_cost, ..small(1) });
        let as_in_dump = RequestOptions { cache: CacheMode::Peek, ..RequestOptions::default() };
        cluster.get("a", &as_in_dump).unwrap();
        cluster.add_node("node3", 1.0).unwrap();
        cluster.repair().unwrap();
        cluster.now()
    };
    assert_eq!(end_time(Duration::from_millis(100)), end_time(Duration::ZERO));
}

/// Starts a get through another node, and returns the only replica while it reads its disk.
fn get_during_disk_read() -> (Cluster, String, OperationId) {
    let miss_cost = Duration::from_millis(8);
    let mut cluster = cold_cluster(2, ClusterConfig { replicas: 1, miss_cost, ..small(1) });
    let replica = cluster.locate("a").unwrap().replicas[0].to_string();
    let via = cluster.members().into_iter().find(|node| *node != replica);
    let id = cluster.start_get("a", &RequestOptions { via, ..RequestOptions::default() }).unwrap();
    cluster.advance(Duration::from_millis(5));
    (cluster, replica, id)
}

#[test]
fn crash_loses_a_waiting_reply() {
    let (mut cluster, replica, id) = get_during_disk_read();
    cluster.kill(&replica).unwrap();
    assert!(cluster.wait(id).is_err());
    cluster.restart(&replica).unwrap();
    assert_sound(&mut cluster);
}

#[test]
fn pause_delays_a_waiting_reply() {
    let (mut cluster, replica, id) = get_during_disk_read();
    cluster.pause(&replica).unwrap();
    cluster.advance(Duration::from_millis(100));
    assert!(cluster.take_answer(id).is_none());
    cluster.resume(&replica).unwrap();
    assert_eq!(cluster.wait(id).unwrap().into_read().source, Some(ValueSource::Disk));
    assert_sound(&mut cluster);
}
