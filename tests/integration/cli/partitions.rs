//! Partitions: nodes that join during one, and how `nodes` shows it.

use crate::cli::{json, run, text};

#[test]
fn partition_lists_the_joiner_with_the_rest() {
    let output = text(&run("partition node3; addnode node4; heal", &[]).stdout);
    assert!(output.contains("Ended `partition node3 | node1,node2,node4`"), "{output}");
    assert!(!output.contains("all sides"), "{output}");
}

#[test]
fn join_says_that_it_bridges_named_sides() {
    let output = text(&run("partition node1,node2 | node3; addnode node4", &[]).stdout);
    assert!(output.contains("node4 can talk to all sides"), "{output}");
}

#[test]
fn nodes_shows_a_partition() {
    let (replies, _) = json("nodes; partition node1; advance 10s; nodes", &[]);
    let (before, during) = (&replies[0], &replies[3]);
    assert_eq!(before["nodes"][0]["seen_as"], serde_json::json!({ "up": 2 }));
    assert_eq!(before["nodes"][0]["is_leader"], true);
    assert!(before.get("network_faults").is_none());

    assert_eq!(during["nodes"][0]["seen_as"], serde_json::json!({ "down": 2 }));
    assert_eq!(during["nodes"][1]["seen_as"], serde_json::json!({ "up": 1, "down": 1 }));
    assert_eq!(during["nodes"][0]["is_leader"], false);
    assert_eq!(during["network_faults"][0], "partition node1 | node2,node3");
}
