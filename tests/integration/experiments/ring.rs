//! How evenly the ring spreads keys, and what a join moves.
//!
//! Tokens depend on a node's name and not on the seed, so these tests also vary the names.

use super::{SEEDS, Session, assert_near, find, list, number};
use crate::cli::{run, text};

/// A node's share is the sum of V random ranges, so its relative deviation is 1 / sqrt(V).
#[test]
fn four_times_the_vnodes_halve_the_spread() {
    for nodes in [40, 50, 64] {
        for replicas in [1, 3] {
            let balance =
                format!("balance --nodes {nodes} --replicas {replicas} --vnodes 4,16,64,256");
            let session = Session::run(1, "", &balance);
            let rows = &list(&session.last("balance")["rows"])[..4];
            let spreads: Vec<f64> = rows.iter().map(|row| number(&row["spread"])).collect();

            // One ring is a small sample, so a single step varies more than the mean of three.
            for step in spreads.windows(2) {
                assert_near(step[1] / step[0], 0.5, 40.0);
            }
            assert_near((spreads[3] / spreads[0]).cbrt(), 0.5, 15.0);
        }
    }
}

#[test]
fn join_moves_a_fair_share() {
    for seed in SEEDS {
        for (nodes, replicas) in [(3, 1), (3, 3), (5, 3), (9, 3), (7, 5)] {
            let flags = format!("--nodes {nodes} --replicas {replicas}");
            let joiner = format!("new{seed}");
            let commands = format!("fill 1000; stats; addnode {joiner}; stats");
            let session = Session::run(seed, &flags, &commands);

            let join = session.last("addnode");
            let fair_share = f64::from(1_000 * replicas) / f64::from(nodes + 1);
            assert_near(number(&join["copied"]), fair_share, 25.0);
            assert!(list(&join["pairs"]).iter().all(|pair| pair["to"] == joiner), "{join}");

            let stats = session.all("stats");
            for node in (1..=nodes).map(|node| format!("node{node}")) {
                let [before, after] = [stats[0], stats[1]]
                    .map(|stats| number(&find(&stats["nodes"], "id", &node)["keys"]));
                assert!(after < before, "{node} had {before} copies, and has {after}");
            }
        }
    }
}

#[test]
fn join_reports_what_the_new_node_holds() {
    for seed in SEEDS {
        for nodes in [3, 5] {
            for disturbance in [
                "clients 20 --for 1s",
                "clients 20 --mix 0/100 --for 1s",
                "pause node3",
                "partition node3",
            ] {
                let commands = format!("fill 300; {disturbance}; addnode new{seed}; stats");
                let session = Session::run(seed, &format!("--nodes {nodes}"), &commands);

                let join = session.last("addnode");
                let stats = session.last("stats");
                let joiner = find(&stats["nodes"], "id", &format!("new{seed}"));
                assert_eq!(join["copied"], joiner["keys"]);
                assert_eq!(number(&join["copies"]), 3.0 * number(&stats["keys"]));
            }
        }
    }
}

/// Four nodes hold 3,000 copies. The two that stay have 1,500 of them, and need 2,000.
#[test]
fn ideal_excludes_the_copies_that_are_dropped() {
    let commands = "fill 1000; kill node1; kill node2; removenode node1 node2 --force";
    let output = text(&run(commands, &["--nodes", "4"]).stdout);

    assert!(output.contains("The ideal is 16.7%."), "{output}");
}

#[test]
fn removal_that_loses_keys_has_no_ideal() {
    let kills = "kill node1; kill node2; kill node3";
    let commands = format!("fill 1000; {kills}; removenode node1 node2 node3 --force");
    let output = text(&run(&commands, &["--nodes", "5"]).stdout);

    assert!(output.contains("Lost the newest version"), "{output}");
    assert!(!output.contains("The ideal"), "{output}");
}
