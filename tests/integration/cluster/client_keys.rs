//! The keys that simulated clients read, and their preload.

use kvsim::{Cluster, Level};
use kvsim_core::types::Duration;
use kvsim_sim::api::{ClientsOptions, ClientsReport, Load, Preset};
use kvsim_sim::cluster::{Capacity, ClusterConfig};

use super::workload::assert_sound;
use super::{assert_filled, cluster_of, fill, small};

const LOAD: Load = Load::Clients(10);
const DURATION: Duration = Duration::from_millis(200);

fn mix(reads: f64) -> ClientsOptions {
    ClientsOptions { reads, duration: DURATION, ..ClientsOptions::new(LOAD) }
}

fn on_keys(keys: u64, reads: f64) -> ClientsOptions {
    ClientsOptions { keys, limits_keys: true, ..mix(reads) }
}

fn run(cluster: &mut Cluster, options: ClientsOptions) -> ClientsReport {
    cluster.start_clients(options).unwrap();
    cluster.advance(Duration::from_secs(2));
    cluster.clients().take_report().unwrap()
}

/// Starts clients, and returns the virtual time that their preload has taken.
fn preload_time(cluster: &mut Cluster, options: ClientsOptions) -> Duration {
    let before = cluster.now();
    cluster.start_clients(options).unwrap();
    cluster.now().since(before)
}

#[test]
fn every_mix_reads_the_existing_keys() {
    for (reads, added) in [(1.0, 0), (0.9999, 1), (0.99, 10), (0.8, 200)] {
        let mut cluster = cluster_of(1, small(1));
        fill(&mut cluster, 50);
        let report = run(&mut cluster, mix(reads));
        assert_eq!((report.existing_keys, report.preloaded), (Some(50 + added), Some(added)));
        assert_eq!(report.empty_reads, 0);
        // The cache holds everything, so each key misses at most once.
        assert!((45 + added * 9 / 10..=50 + added).contains(&report.cache.unwrap().misses));
        assert_eq!(cluster.inspect().count(), 50 + added);
        assert_filled(&mut cluster, 50);
    }
}

#[test]
fn reads_of_keys_on_dead_nodes_fail() {
    let mut cluster = cluster_of(3, ClusterConfig { replicas: 1, ..small(1) });
    fill(&mut cluster, 50);
    cluster.kill("node1").unwrap();
    let report = run(&mut cluster, mix(1.0));
    assert_eq!(report.existing_keys, Some(50));
    assert!(report.frequent_error.is_some());
}

#[test]
fn only_readers_preload_missing_keys() {
    let mut cluster = cluster_of(1, small(1));
    fill(&mut cluster, 5);
    let ycsb = ClientsOptions {
        keys: 30,
        value_size: 0,
        duration: DURATION,
        ..ClientsOptions::from_preset(LOAD, Preset::YcsbC)
    };
    for (options, preloaded) in [(on_keys(20, 0.9), 20), (ycsb, 10), (on_keys(99, 0.0), 0)] {
        let report = run(&mut cluster, options);
        assert_eq!((report.existing_keys, report.preloaded), (None, Some(preloaded)));
        assert_eq!(report.empty_reads, 0);
    }
    assert_sound(&mut cluster);
}

#[test]
fn keys_of_another_size_are_preloaded_again() {
    let mut cluster = cluster_of(1, small(1));
    for (value_size, preloaded) in [(0, 20), (500, 20), (500, 0), (0, 0), (1, 20), (1, 0)] {
        let report = run(&mut cluster, ClientsOptions { value_size, ..on_keys(20, 1.0) });
        assert_eq!(report.preloaded, Some(preloaded), "{value_size} bytes");
    }
}

#[test]
fn hit_rate_covers_one_run() {
    let mut cluster = cluster_of(1, small(1));
    for misses in [20, 0] {
        let report = run(&mut cluster, on_keys(20, 1.0));
        let cache = report.cache.unwrap();
        assert_eq!((cache.hits, cache.misses), (report.total.successes - misses, misses));
    }
}

#[test]
fn weak_reads_go_stale_beside_existing_keys() {
    let mut cluster = cluster_of(3, small(1));
    fill(&mut cluster, 50);
    let options = ClientsOptions { level: Some(Level::One), zipf: 1.0, ..mix(0.8) };
    assert!(run(&mut cluster, options).stale > Some(0));
}

#[test]
fn preload_needs_no_capacity() {
    let capacity = Some(Capacity { queue: 2, ..Capacity::new(100) });
    let mut cluster = cluster_of(3, ClusterConfig { capacity, ..small(1) });
    assert!(preload_time(&mut cluster, on_keys(200, 1.0)) < Duration::from_millis(10));
    assert_eq!(cluster.inspect().count(), 200);
}

#[test]
fn preload_waits_for_no_faulty_node() {
    let keys_after = |fault: fn(&mut Cluster)| {
        let mut cluster = cluster_of(3, small(1));
        fault(&mut cluster);
        assert!(preload_time(&mut cluster, on_keys(50, 0.5)) < Duration::from_millis(10));
        cluster.inspect().count()
    };

    assert_eq!(keys_after(|it| it.pause("node1").unwrap()), 50);
    assert_eq!(keys_after(|it| it.drop_messages(50.0)), 50);
    assert_eq!(keys_after(|it| it.slow("node1", 1_000.0).unwrap()), 50);
    assert_eq!(
        keys_after(|it| it.partition(&[vec!["node1"], vec!["node2", "node3"]]).unwrap()),
        50
    );

    let lose_quorum = |cluster: &mut Cluster| {
        cluster.kill("node1").unwrap();
        cluster.kill("node2").unwrap();
    };
    assert_eq!(keys_after(lose_quorum), 0);
}

#[test]
fn preload_ends_after_one_timeout() {
    let timeout = Duration::from_millis(40);
    let mut cluster = cluster_of(2, ClusterConfig { timeout, ..small(1) });
    cluster.slow("node1", 1_000.0).unwrap();
    assert_eq!(preload_time(&mut cluster, on_keys(5_000, 0.5)), timeout);
}

#[test]
fn load_beyond_memory_is_refused() {
    let mut cluster = cluster_of(3, small(1));
    let ycsb_load =
        ClientsOptions { keys: 1_000_000, ..ClientsOptions::from_preset(LOAD, Preset::YcsbLoad) };
    let large_values = ClientsOptions { value_size: 1_000_000, ..mix(0.5) };
    let overwrites = ClientsOptions { value_size: 1_000_000, ..on_keys(30, 0.0) };
    let in_flight = ClientsOptions { load: Load::Clients(1_000), keys: 1, ..overwrites };
    let ycsb_d = ClientsOptions {
        keys: 10,
        duration: Duration::from_secs(60),
        ..ClientsOptions::from_preset(LOAD, Preset::YcsbD)
    };
    let inserts = ClientsOptions { value_size: 1_000_000, ..ycsb_d };
    let many_keys = on_keys(1_000_000_000, 0.5);
    for options in [many_keys, ycsb_load, large_values, overwrites, in_flight, inserts] {
        assert_eq!(cluster.start_clients(options).unwrap_err().code(), "KV-E401");
    }
    assert_eq!(cluster.inspect().count(), 0);

    // A short run writes only a few of its keys.
    cluster.start_clients(on_keys(1_000_000_000, 0.0)).unwrap();
    // A few clients cannot insert at the highest rate.
    cluster_of(3, small(1)).start_clients(ycsb_d).unwrap();
}
