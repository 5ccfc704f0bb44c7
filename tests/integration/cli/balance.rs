//! `balance` and `plan`, compared with what the cluster then does. The golden scripts `balance` and
//! `planning` pin their text.

use std::process::Output;

use kvsim::command::Response;
use kvsim::command::render::{self, TextStyle};
use kvsim_sim::api::balance::{BalanceOptions, BalanceReport};
use serde_json::Value;

use crate::cli::{json, kvsim, objects, run, text};

fn subcommand(line: &str) -> Output {
    kvsim(&std::env::temp_dir()).args(line.split(' ')).output().unwrap()
}

fn number(value: &Value) -> f64 {
    value.as_f64().unwrap()
}

/// The row for 8 virtual nodes is computed on a cluster that has 32, and checked on one that has 8.
#[test]
fn balance_matches_stats_and_addnode() {
    let setup = "addnode zeta --weight 2; fill 200";
    let (answers, _) =
        json(&format!("{setup}; balance --vnodes 8"), &["--nodes", "4", "--vnodes", "32"]);
    let [ring, modulo] = [0, 1].map(|row| &answers[2]["rows"][row]);
    assert_eq!(answers[2]["joiner"], "node6");

    let flags = ["--nodes", "4", "--vnodes", "8"];
    let (actual, _) = json(&format!("{setup}; stats"), &flags);
    assert!((number(&ring["spread"]) - number(&actual[2]["cv"])).abs() < 1e-9);
    assert!((number(&ring["fullest"]) - number(&actual[2]["max_over_mean"])).abs() < 1e-9);

    let added = text(&run(&format!("{setup}; addnode node6"), &flags).stdout);
    let [on_ring, by_modulo] = [ring, modulo].map(|row| 100.0 * number(&row["keys_moved"]));
    assert!(added.contains(&format!("\n{on_ring:.1}% of the keys get a new primary")), "{added}");
    assert!(added.contains(&format!("With hash mod N it would be {by_modulo:.1}%")), "{added}");
}

/// With one replica, the spread of a large ring is about 1 / sqrt(vnodes). `hash mod N` moves N /
/// (N + 1) of the keys.
#[test]
fn balance_matches_theory() {
    let answers = objects(
        &subcommand("balance --nodes 199 --replicas 1 --vnodes 4,16,64 --format json").stdout,
    );
    let rows = &answers[0]["rows"];
    for (row, expected) in [0.5, 0.25, 0.125].into_iter().enumerate() {
        let spread = number(&rows[row]["spread"]);
        assert!((spread / expected - 1.0).abs() < 0.15, "{spread} instead of {expected}");
    }
    assert!(number(&rows[3]["spread"]) < 1e-9);
    assert_eq!(rows[3]["keys_moved"], 0.995);
}

/// N random tokens cut a ring into arcs, of which the longest is on average 1 + 1/2 + .. + 1/N
/// times the mean. Its standard deviation is about 1.25, so that of 400 rings' mean is about 0.06.
#[test]
fn mean_of_many_rings_matches_theory() {
    let line = "balance --nodes 100 --replicas 1 --vnodes 1 --rings 400 --format json";
    let row = &objects(&subcommand(line).stdout)[0]["rows"][0];
    let expected: f64 = (1..=100).map(|nth| 1.0 / f64::from(nth)).sum();
    assert!((number(&row["fullest"]) - expected).abs() < 0.2, "{row}");
    assert!((number(&row["keys_moved"]) - 1.0 / 101.0).abs() < 0.002, "{row}");
    // The ring with the nodes' own names is one of them, and has 8.2.
    assert!(number(&row["fullest_range"][0]) < 4.0 && number(&row["fullest_range"][1]) > 8.1);
}

/// A node has 1 to 4,096 virtual nodes, whatever its weight. That limit is not an imbalance.
#[test]
fn extreme_weights_do_not_distort_spread() {
    for weight in ["0.1", "8"] {
        let line = format!("addnode w --weight {weight}; balance --replicas 1 --vnodes 1,4096");
        let (answers, _) = json(&line, &[]);
        let rows = &answers[1]["rows"];
        assert!(number(&rows[0]["spread"]) < 2.0, "{rows}");
        assert!(number(&rows[1]["spread"]) < 0.05, "{rows}");
        assert!(number(&rows[2]["spread"]) < 1e-9, "{rows}");
    }
}

#[test]
fn subcommand_matches_empty_session() {
    for line in ["balance", "balance --nodes 4 --vnodes 2,1 --replicas 2", "balance --rings 3"] {
        let output = subcommand(line);
        assert!(output.status.success(), "{output:?}");
        assert_eq!(text(&output.stdout), text(&run(line, &["--nodes", "0"]).stdout));
    }
}

#[test]
fn invalid_values_are_rejected() {
    let nodes_and_replicas = ["--nodes 0", "--nodes 1025", "--replicas 0", "--replicas 8"];
    let rings = ["--rings 0", "--rings 1001"];
    let vnodes = [
        "--vnodes 0",
        "--vnodes 4097",
        "--vnodes 1,",
        "--vnodes 1,024",
        "--vnodes 1,2,3,4,5,6,7,8,9",
    ];
    for flags in nodes_and_replicas.into_iter().chain(vnodes).chain(rings) {
        let line = format!("balance {flags}");
        assert_eq!(subcommand(&line).status.code(), Some(2), "{line}");
        assert_eq!(json(&line, &[]).1[0]["code"], "KV-E401", "{line}");
    }
}

#[test]
fn balance_fits_the_terminal() {
    for nodes in [1, 3, 10, 100] {
        let options =
            BalanceOptions { nodes: Some(nodes), vnodes: None, replicas: Some(1), rings: 1 };
        let mut report = BalanceReport::without_cluster(&options).unwrap();
        report.ids[0] = "n".repeat(63);
        let response = Response::Balance(report);
        let shown = |width| {
            text(&render::text::render(
                &response,
                TextStyle { terminal: true, color: false, width },
            ))
        };

        for width in [40, 80] {
            assert!(
                shown(width).lines().all(|line| line.chars().count() <= width),
                "{}",
                shown(width)
            );
        }
        assert!(shown(80).lines().count() <= 22, "{}", shown(80));
        assert!(shown(1).contains('█'));
    }
}

#[test]
fn plan_matches_the_change() {
    for change in ["addnode extra --weight 2", "removenode node2"] {
        let (answers, _) = json(&format!("fill 200; plan {change}; {change}"), &["--nodes", "5"]);
        for field in ["moved_keys", "copied", "pairs"] {
            assert!(!answers[1][field].is_null(), "{}", answers[1]);
            assert_eq!(answers[1][field], answers[2][field], "{change}: {field}");
        }
    }
}

#[test]
fn plan_mentions_keys_without_a_live_replica() {
    for (replicas, is_mentioned) in [("1", true), ("2", false)] {
        let output = run("fill 20; kill node1; plan removenode node1", &["--replicas", replicas]);
        assert_eq!(
            text(&output.stdout).contains("replicas are all down"),
            is_mentioned,
            "{output:?}"
        );
    }
}

#[test]
fn plan_of_first_node_has_no_note() {
    let output = text(&run("plan addnode a", &["--nodes", "0"]).stdout);
    assert!(output.contains("joining"), "{output}");
    assert!(!output.contains("note:"), "{output}");
}

#[test]
fn help_explains_the_columns_of_a_plan() {
    let table = text(&run("plan addnode a", &[]).stdout);
    let help = text(&run("help plan", &[]).stdout).replace('\n', " ");
    for title in table.lines().next().unwrap().split("  ") {
        assert!(help.contains(title.trim()), "{title}: {help}");
    }
}

/// An unreachable node keeps the copies that it no longer owns, and a dead one shows none.
#[test]
fn faults_do_not_change_the_number_of_copies() {
    for fault in ["pause node3", "partition node3", "kill node3"] {
        let commands = format!("fill 100; {fault}; addnode node4; plan addnode node5; stats");
        let (answers, errors) = json(&commands, &[]);
        let [_, _, join, plan, stats] = &answers[..] else { panic!("{fault}: {errors:?}") };
        assert_eq!([&join["copies"], &plan["copies"]], [300, 300], "{fault}");
        assert_eq!(join["copied"], stats["nodes"][3]["keys"], "{fault}");
    }
}
