//! Runs one script on a simulated cluster and on a live cluster of four nodes, and compares the
//! results.
//!
//! What is different by nature is not compared: versions and times, who answered first, what a log
//! or a cache holds, host IDs, who leads, how far gossip has got, and the epochs that joins have
//! taken.

#![cfg(unix)]

use std::process::{Command, Output};

use serde_json::Value as Json;

use crate::processes::world::World;

const SCRIPT: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/tests/integration/conformance/script.kv");

/// Fields that are not compared, wherever they stand.
const APART: [&str; 23] = [
    "acks",
    "version",
    "virtual_us",
    "took_us",
    "node",
    "existed",
    "log_bytes",
    "tombstones",
    "cache_hits",
    "cache_misses",
    "source",
    "epoch",
    "known_to",
    "operations",
    "phi",
    "incarnation",
    "heard",
    "term",
    "as_seen_by",
    "host_id",
    "is_leader",
    "seen_as",
    "requests_per_second",
];

#[test]
#[ignore = "slow"]
fn live_json_output_matches_simulation() {
    let simulated = kvsim(&["run", SCRIPT, "--nodes", "4", "--format", "json"]);
    let mut world = World::new();
    let nodes = world.cluster_of(&["node1", "node2", "node3", "node4"]);
    let peers = nodes.iter().map(|node| node.address()).collect::<Vec<_>>().join(",");
    let script = std::fs::read_to_string(SCRIPT).expect("the script");
    let live = kvsim(&[
        "client",
        "--peers",
        &peers,
        "--timeout",
        "10s",
        "--format",
        "json",
        "-c",
        &script,
    ]);
    assert_eq!(live.status.code(), simulated.status.code());

    let (expected, answered) = (answers(&simulated.stdout), answers(&live.stdout));
    assert!(expected.len() > 40, "{}", expected.len());
    for (expected, answered) in expected.iter().zip(&answered) {
        assert_eq!(answered, expected);
    }
    assert_eq!(answered.len(), expected.len());
    assert!(expected.iter().filter(|answer| answer["ok"] == false).count() > 5);
}

#[test]
fn live_text_output_matches_simulation() {
    let commands = "put a 1; get a; get b; exists a; mput b 2 c 3; mget a d; del a; del a; keys; \
                    count; where a; keys --node x";
    let mut world = World::new();
    let peer = world.cluster_of(&["node1"])[0].address();
    let words = |output: Output| {
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        // Only the simulator knows where a replica has found a value.
        let text = text.replace(" (cache hit)", "").replace(" (cache miss)", "");
        // The opening lines differ, and so do the durations.
        let is_opening =
            |line: &str| line.starts_with("Simulating ") || line.starts_with("Connected to ");
        let without_duration = |line: &str| {
            let halves = line.rsplit_once(" after ").or_else(|| line.rsplit_once(" in "));
            match halves {
                Some((start, end)) if end.starts_with(|c: char| c.is_ascii_digit()) => {
                    start.to_owned()
                }
                _ => line.to_owned(),
            }
        };
        text.lines().filter(|line| !is_opening(line)).map(without_duration).collect::<Vec<_>>()
    };

    let simulated = words(kvsim(&["--nodes", "1", "-c", commands]));
    assert!(simulated.len() > 20, "{simulated:?}");
    assert_eq!(
        words(kvsim(&["client", "--peers", &peer, "--timeout", "10s", "-c", commands])),
        simulated
    );
}

fn kvsim(arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvsim"));
    command.args(arguments).current_dir(std::env::temp_dir()).env_remove("KVSIM_DATA_DIR");
    command.output().expect("the program")
}

/// The objects among the lines, without what is not compared.
fn answers(output: &[u8]) -> Vec<Json> {
    let text = String::from_utf8(output.to_vec()).unwrap();
    let objects = text
        .lines()
        .filter(|line| line.starts_with('{'))
        .map(|line| serde_json::from_str(line).unwrap());
    objects.map(comparable).collect()
}

fn comparable(value: Json) -> Json {
    match value {
        Json::Object(fields) => {
            // What a repair has moved is told in another way: what follows shows it.
            let is_repair = fields.get("command").is_some_and(|command| command == "repair");
            let is_kept = |name: &str| {
                !APART.contains(&name) && (!is_repair || ["command", "ok", "code"].contains(&name))
            };
            Json::Object(
                fields
                    .into_iter()
                    .filter(|(name, _)| is_kept(name))
                    .map(|(n, v)| (n, comparable(v)))
                    .collect(),
            )
        }
        Json::Array(items) => Json::Array(items.into_iter().map(comparable).collect()),
        other => other,
    }
}
