use crate::api::RingChangeReport;
use crate::command::findings::Findings;
use crate::tools::calculators::testing::{ask, *};

/// Compares the row of the session's 8 virtual nodes with a report of the cluster.
#[track_caller]
fn assert_same(plan: &Findings, report: &RingChangeReport) {
    let cell = |field| cells(&plan.tables[1], field).remove(0);
    let busiest = report.pairs.iter().max_by_key(|pair| pair.bytes).unwrap();
    assert_eq!(cell("moved_bytes"), report.pairs.iter().map(|pair| pair.bytes).sum::<u64>());
    assert_eq!(cell("pairs"), report.pairs.len());
    assert_eq!([cell("busiest_from"), cell("busiest_to")], [&*busiest.from, &*busiest.to]);
    assert_eq!(cell("busiest_bytes"), busiest.bytes);
    assert!(plan.headline.ends_with("with 8 virtual nodes.") && !plan.headline.contains("average"));
}

#[test]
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

#[test]
fn more_vnodes_narrow_interval_around_same_mean() {
    let findings = ask("plan addnode --nodes 12 --vnodes 4,16 --data 2TB --bandwidth 1Gbit/s").unwrap();
    assert!(findings.headline.contains("on average (99 % of rings: "), "{}", findings.headline);
    let (table, fair) = (&findings.tables[0], 3.0 * 2e12 / 13.0);
    let moved = numbers(table, "moved_bytes");
    moved.iter().for_each(|moved| assert_near(*moved, fair, 0.02));
    assert_near(numbers(table, "hours")[1], moved[1] / 125e6 / 3_600.0, 1e-9);
    let ends: Vec<[f64; 2]> = serde_json::from_value(cells(table, "moved_99").into()).unwrap();
    assert!([ends[0][0], ends[1][0], fair, ends[1][1], ends[0][1]].is_sorted(), "{ends:?}");
    let removal = ask("plan removenode --nodes 13 --vnodes 4,16 --data 2TB").unwrap();
    assert_eq!(numbers(&removal.tables[0], "moved_bytes"), moved);
}

#[test]
fn large_ring_has_only_a_mean() {
    let findings = ask("plan addnode --nodes 200 --vnodes 256").unwrap();
    assert!(findings.headline.contains("on average and") && cells(&findings.tables[0], "moved_99")[0].is_null());
}

/// With no more nodes than replicas, every node holds every key.
#[test]
fn small_cluster_moves_all_data_or_none() {
    let moved = |line| numbers(&ask(line).unwrap().tables[0], "moved_bytes");
    assert_eq!(moved("plan addnode --nodes 4 --vnodes 4 --replicas 5 --data 1GB"), [1e9]);
    assert_eq!(moved("plan removenode --nodes 3 --vnodes 4"), [0.0]);
}

#[test]
fn weight_needs_one_virtual_node() {
    let reason = "weight 0.01 times 1 is 0 virtual nodes";
    assert_refused("plan addnode n4 --vnodes 1 --weight 0.01", reason);
    assert_refused("balance --vnodes 1 --weights 0.01", reason);
    assert_refused("plan addnode --nodes 3 --weight 0.001", "is 0 virtual nodes");
    let defaults = ask("plan addnode --nodes 3 --weight 0.004").unwrap();
    assert_eq!(cells(&defaults.tables[0], "vnodes"), [128]);
}

#[test]
fn weight_must_fit_the_session() {
    let query = parsed("plan addnode --weight 0.01 --data 1GB").unwrap();
    let error =
        crate::tools::calculators::answer(&query, Some(&session()), Default::default()).unwrap_err().to_string();
    assert!(error.contains("weight 0.01 times 8 is 0 virtual nodes"), "{error}");
}

#[test]
fn impossible_changes_are_refused() {
    assert_refused("plan addnode NODE2 --nodes 3", "already exists");
    assert_refused("plan addnode ../x --nodes 3", "is not a valid node name");
    assert_refused("plan addnode a b --nodes 3", "only one node");
    assert_refused("plan removenode node4 --nodes 3", "does not exist");
    assert_refused("plan removenode --nodes 1", "no node would be left");
    assert_refused("plan removenode --nodes 3 --weight 2", "applies only to addnode");
    assert_refused("plan addnode --vnodes 4096 --weight 2", "is 8192 virtual nodes");
    assert_refused("plan addnode --bandwidth 0MB/s", "not a rate");
    assert_refused("plan addnode --bandwidth 1Gb/s", "not a rate");
    assert_refused("plan addnode --data 2000PB", "not a size");
}
