//! Nodes that join during a partition.

use crate::cli::{json, run, text};

/// node1 is the first leader, and the first choice of a contact for the joiner.
#[test]
fn isolated_node_cannot_reach_a_joiner() {
    for node in ["node1", "node3"] {
        let puts: String = (0..10).map(|key| format!("put k{key} 1 --via {node}; ")).collect();
        let commands = format!("partition {node}; advance 5s; addnode new; {puts} heal; check");
        let (answers, errors) = json(&commands, &[]);
        assert_eq!(errors.len(), 10, "{answers:?} {errors:?}");
        assert!(errors.iter().all(|error| error["command"] == "put"), "{errors:?}");
    }
}

#[test]
fn partition_lists_the_joiner_with_the_rest() {
    let output = text(&run("partition node3; addnode node4; heal", &[]).stdout);
    assert!(output.contains("ended: partition node3 | node1,node2,node4"), "{output}");
    assert!(!output.contains("all sides"), "{output}");
}

#[test]
fn join_says_that_it_bridges_named_sides() {
    let output = text(&run("partition node1,node2 | node3; addnode node4", &[]).stdout);
    assert!(output.contains("node4 can talk to all sides"), "{output}");
}
