//! Nodes that join during a partition.

use crate::cli::{run, text};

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
