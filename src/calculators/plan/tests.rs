use kvsim_sim::api::{RequestOptions, RingChangeReport};
use kvsim_sim::cluster::{Backing, Cluster, ClusterConfig};

use crate::calculators::answer;
use crate::calculators::testing::*;
use crate::command::findings::Findings;

/// Compares the row of the session's 8 virtual nodes with a report of the cluster.
#[track_caller]
fn assert_same(plan: &Findings, report: &RingChangeReport) {
    let cell = |field| cells(&plan.tables[1], field).remove(0);
    let busiest = report.pairs.iter().max_by_key(|pair| pair.bytes).unwrap();
    assert_eq!(cell("moved_bytes"), report.pairs.iter().map(|pair| pair.bytes).sum::<u64>());
    assert_eq!(cell("pairs"), report.pairs.len());
    assert_eq!([cell("busiest_from"), cell("busiest_to")], [&*busiest.from, &*busiest.to]);
    assert_eq!(cell("busiest_bytes"), busiest.bytes);
    assert!(plan.headline.ends_with("with 8 virtual nodes."));
}

#[test]
#[ignore = "slow"]
fn plan_agrees_with_addnode_and_removenode() {
    let mut cluster = session();
    let plan = ask_about(&cluster, "plan addnode --weight 1.5 --bandwidth 1KB/s");
    assert_eq!(cells(&plan.tables[0], "vnodes"), [8, 32, 128]);
    assert_same(&plan, &cluster.add_node("node6", 1.5).unwrap());
    let plan = ask_about(&cluster, "plan removenode node2 --vnodes 8");
    assert_same(&plan, &cluster.remove_node("node2", false).unwrap());
    cluster.kill("big").unwrap();
    let plan = ask_about(&cluster, "plan removenode big --vnodes 8 --bandwidth 1KB/s");
    assert_same(&plan, &cluster.remove_node("big", true).unwrap());
    // The survivors share the work.
    assert!(numbers(&plan.tables[1], "hours")[0] * 3.6e6 < 0.9 * numbers(&plan.tables[1], "moved_bytes")[0]);
}

/// The bytes of the keys and values in a [`cluster_of`].
const DATA_BYTES: f64 = 5_000.0;

/// Returns equal nodes of 8 tokens, which hold three copies of 50 keys.
fn cluster_of(nodes: usize) -> Cluster {
    let config = ClusterConfig { nodes, vnodes: 8, ..ClusterConfig::default() };
    let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
    for number in 0..50 {
        cluster.put(format!("k{number:02}").as_bytes(), &[b'v'; 97], &RequestOptions::default()).unwrap();
    }
    cluster
}

#[track_caller]
fn assert_refused_on(cluster: &Cluster, line: &str, reason: &str) {
    let error = answer(&parsed(line).unwrap(), Some(cluster), Default::default()).unwrap_err().to_string();
    assert!(error.contains(reason), "{line}: {error}");
}

#[test]
fn more_vnodes_narrow_interval_around_same_mean() {
    let findings = ask_about(&cluster_of(6), "plan addnode --vnodes 2,8 --bandwidth 1Mbit/s");
    let (table, fair) = (&findings.tables[0], 3.0 * DATA_BYTES / 7.0);
    let moved = numbers(table, "moved_bytes");
    moved.iter().for_each(|moved| assert_near(*moved, fair, 0.03));
    assert_near(numbers(table, "hours")[1], moved[1] / 125e3 / 3_600.0, 1e-3);
    let ends: Vec<[f64; 2]> = serde_json::from_value(cells(table, "moved_99").into()).unwrap();
    assert!([ends[0][0], ends[1][0], fair, ends[1][1], ends[0][1]].is_sorted(), "{ends:?}");
    let removal = ask_about(&cluster_of(7), "plan removenode --vnodes 2,8");
    assert_eq!(numbers(&removal.tables[0], "moved_bytes"), moved);
}

#[test]
#[ignore = "slow"]
fn large_ring_has_only_a_mean() {
    let findings = ask_about(&cluster_of(12), "plan addnode --vnodes 4096");
    assert!(cells(&findings.tables[0], "moved_99")[0].is_null());
    assert!(findings.remarks.concat().contains("Intervals are omitted"));
}

/// With no more nodes than replicas, every node holds every key.
#[test]
fn small_cluster_moves_all_data_or_none() {
    let cluster = cluster_of(3);
    let moved = |line| numbers(&ask_about(&cluster, line).tables[0], "moved_bytes");
    assert_eq!(moved("plan addnode --vnodes 4 --replicas 4"), [DATA_BYTES]);
    assert_eq!(moved("plan removenode --vnodes 4"), [0.0]);
}

#[test]
fn weight_needs_one_virtual_node() {
    let cluster = cluster_of(3);
    let reason = "weight 0.01 times 1 is 0 virtual nodes";
    assert_refused_on(&cluster, "plan addnode n4 --vnodes 1 --weight 0.01", reason);
    assert_refused("balance --vnodes 1 --weights 0.01", reason);
    // A default that does not fit is skipped, but the session's number must fit.
    let defaults = ask("balance --nodes 2 --replicas 1 --weights 0.01").unwrap();
    assert_eq!(numbers(&defaults.tables[0], "vnodes"), [128.0]);
    assert_refused_on(
        &cluster,
        "plan addnode --weight 0.01 --bandwidth 1KB/s",
        "weight 0.01 times 8 is 0 virtual nodes",
    );
}

#[test]
fn impossible_changes_are_refused() {
    let cluster = cluster_of(3);
    for (line, reason) in [
        ("plan addnode NODE2 --vnodes 8", "already exists"),
        ("plan addnode ../x --vnodes 8", "is not a valid node name"),
        ("plan addnode a b --vnodes 8", "only one node"),
        ("plan removenode node4 --vnodes 8", "does not exist"),
        ("plan removenode node1 node2 node3 --vnodes 8", "no node would be left"),
        ("plan removenode --vnodes 8 --weight 2", "applies only to addnode"),
        ("plan addnode --vnodes 4096 --weight 2", "is 8192 virtual nodes"),
        ("plan addnode --bandwidth 0MB/s", "not a rate"),
        ("plan addnode --bandwidth 1Gb/s", "not a rate"),
    ] {
        assert_refused_on(&cluster, line, reason);
    }
}

#[test]
fn plan_needs_nodes_and_keys() {
    for (nodes, reason) in [(0, "has no nodes"), (1, "holds no keys")] {
        let (cluster, _) = Cluster::open(ClusterConfig { nodes, ..ClusterConfig::default() }, Backing::Memory).unwrap();
        assert_refused_on(&cluster, "plan addnode --bandwidth 1KB/s", reason);
    }
}
