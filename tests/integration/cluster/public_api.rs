//! The library as its users see it: nothing here is hidden from its documentation.

use std::time::Duration;

use kvsim::simulator::{ErrorCode, RequestOptions};
use kvsim::{Cluster, KeyValueStore, Level, Ring, SyncPolicy};

#[track_caller]
fn assert_same_placement(ring: &Ring, cluster: &Cluster, store: &KeyValueStore) {
    assert_eq!(ring.nodes().collect::<Vec<_>>(), cluster.members());
    for key in (0..200).map(|number| format!("key{number}")) {
        assert_eq!(ring.replicas(&key).collect::<Vec<_>>(), cluster.locate(&key).unwrap().replicas);
        assert_eq!(ring.replicas(&key).collect::<Vec<_>>(), store.servers_for_key(&key).unwrap());
    }
}

#[test]
fn ring_and_cluster_have_the_same_defaults() {
    let ring = Ring::new(["node1", "node2", "node3"]);
    let store = KeyValueStore::builder().vnodes(128).servers(ring.nodes()).build().unwrap();
    assert_same_placement(&ring, &Cluster::builder().build().unwrap(), &store);
}

#[test]
fn ring_cluster_and_store_agree_after_changes() {
    let mut ring = Ring::new(["node1", "node2", "node3", "node4"]).with_replicas(2).with_vnodes(9);
    let mut cluster = Cluster::builder().nodes(4).replicas(2).vnodes(9).build().unwrap();
    let store =
        KeyValueStore::builder().replicas(2).vnodes(9).servers(ring.nodes()).build().unwrap();

    // This weight needs rounding, and this name sorts before the older ones.
    ring.add_node("large", 2.5);
    cluster.add_node("large", 2.5).unwrap();
    store.add_weighted_server("large", 2.5).unwrap();
    assert_same_placement(&ring, &cluster, &store);

    ring.remove_node("node2");
    cluster.remove_node("node2").unwrap();
    store.remove_server("node2").unwrap();
    assert_same_placement(&ring, &cluster, &store);
}

#[test]
fn builder_refuses_settings_out_of_range() {
    let usual = Cluster::builder;
    for builder in [
        usual().nodes(1_025),
        usual().replicas(0),
        usual().replicas(8),
        usual().vnodes(0),
        usual().vnodes(4_097),
    ] {
        assert_eq!(
            builder.clone().build().err().map(|error| error.code()),
            Some(ErrorCode::Usage),
            "{builder:?}"
        );
    }
}

#[test]
fn seed_and_sync_policy_decide_the_run() {
    let all = RequestOptions { level: Some(Level::All), ..RequestOptions::default() };
    let took = |seed, sync| {
        let mut cluster = Cluster::builder().vnodes(4).seed(seed).sync(sync).build().unwrap();
        cluster.put("apple", "red", &all).unwrap().took
    };
    assert_eq!(took(1, SyncPolicy::Never), took(1, SyncPolicy::Never));
    assert_ne!(took(1, SyncPolicy::Never), took(2, SyncPolicy::Never));
    assert_ne!(took(1, SyncPolicy::Never), took(1, SyncPolicy::Always));
}

#[test]
fn cluster_uses_standard_durations() {
    let mut cluster = Cluster::builder().vnodes(4).build().unwrap();
    let usual = RequestOptions::default();
    let expiring = |ttl| RequestOptions { ttl: Some(ttl), ..RequestOptions::default() };
    let start = cluster.now();
    let took: Duration = cluster.put("brief", "1", &expiring(Duration::from_secs(1))).unwrap().took;
    assert_eq!(took, cluster.now().duration_since(start));

    // Without saturation, this many microseconds would wrap around to zero.
    cluster.put("lasting", "1", &expiring(Duration::from_secs(1 << 63))).unwrap();
    cluster.advance(Duration::from_secs(2));
    assert!(cluster.get("brief", &usual).unwrap().value.is_none());
    assert!(cluster.get("lasting", &usual).unwrap().value.is_some());
}

#[test]
fn cluster_takes_text_and_bytes() {
    let mut cluster = Cluster::builder().vnodes(4).build().unwrap();
    let all = RequestOptions { level: Some(Level::All), ..RequestOptions::default() };
    let key = String::from("apple");
    cluster.put(&key, vec![0xff], &all).unwrap();
    assert_eq!(cluster.get(b"apple", &all).unwrap().value.as_deref(), Some(&[0xff][..]));
    cluster.delete(key, &all).unwrap();
    assert_eq!(cluster.peek("node1", "apple"), Some(None));
}
