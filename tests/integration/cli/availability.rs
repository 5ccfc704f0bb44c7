//! Compares the counts of `show` and the outcome of `dump` with real requests, under every kind of
//! fault.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tempfile::tempdir;

use crate::cli::{answers_and_errors, kvsim};

/// Enough for a key on every set of replicas. `dump` refuses an unreadable range even if it is
/// empty, because it cannot know that.
const KEYS: usize = 12;

/// The flags of a cluster, and commands that write [`KEYS`] keys and inject faults.
const SCENARIOS: &[(&str, &str)] = &[
    ("--nodes 4", "fill 12; kill node1; kill node2"),
    ("--nodes 4", "fill 12; kill node1; kill node2; kill node3"),
    ("--nodes 4 --zones 3", "fill 12; kill node1; kill node2; kill node3"),
    ("--nodes 4", "fill 12; pause node1; pause node2; pause node3"),
    ("--nodes 4", "fill 12; kill node1; pause node2"),
    ("--nodes 4", "fill 12; partition node1 | node2 | node3,node4"),
    ("--nodes 4", "fill 12; partition node1,node2 -> node3,node4"),
    ("--nodes 4", "fill 12; partition node1 | node2; kill node3"),
    ("--nodes 4", "fill 12; disk node1 full; disk node2 full; fill 12"),
    ("--nodes 4", "fill 12; disk node1 failing; disk node2 failing; fill 12"),
    // The faults after the kill delay requests, but fail none.
    ("--nodes 4", "fill 12; kill node1; slow node2 10x; disk node3 slow; skew node4 +100ms"),
    ("--nodes 4", "fill 12; kill node1; drop 2%; duplicate 20%; latency const:5"),
    // Only the read-only node reaches a quorum.
    ("--nodes 3", "fill 12; disk node3 full; fill 12; partition node1 | node2"),
    // Two replicas are recovering, and need the third to do so.
    (
        "--nodes 3",
        "fill 12; kill node3; kill node1 --power-loss; kill node2 --power-loss; \
         restart node1; restart node2",
    ),
    // Only nodes that are down hold the keys. The third replica is up, paused or recovering.
    ("--nodes 3", "kill node3; fill 12; kill node1; kill node2; restart node3"),
    ("--nodes 3", "pause node3; advance 10s; fill 12; kill node1; kill node2"),
    ("--nodes 3", "kill node3 --power-loss; fill 12; kill node1; kill node2; restart node3"),
];

/// A quorum must serve both reads and writes. A recovering replica refuses only reads, and one with
/// a broken disk only writes.
#[test]
fn show_counts_the_keys_that_requests_cannot_reach() {
    for &(flags, faults) in SCENARIOS {
        let [show, nodes] = &run_after(flags, faults, &["show".into(), "nodes".into()])[..] else {
            panic!("{faults}: no report")
        };
        let coordinators: Vec<&str> = nodes[0]["nodes"]
            .as_array()
            .unwrap()
            .iter()
            .filter(|node| node["state"] != "down" && node["state"] != "paused")
            .map(|node| node["id"].as_str().unwrap())
            .collect();

        let mut steps = Vec::new();
        for node in &coordinators {
            steps.push(for_each_key("get", &format!("--via {node} --consistency one")));
            steps.push(for_each_key("get", &format!("--via {node}")));
            steps.push(for_each_key("put", &format!("new --via {node}")));
        }

        // Collect the keys that have a replica, and each coordinator's keys that have a quorum.
        let replies = run_after(flags, faults, &steps);
        let mut with_replica = BTreeSet::new();
        let mut with_quorum = Vec::new();
        for [weak_reads, reads, writes] in replies.as_chunks().0 {
            with_replica.extend(keys(weak_reads));
            with_quorum.push(&keys(reads) & &keys(writes));
        }
        let through_some: BTreeSet<_> = with_quorum.iter().flatten().collect();
        let is_partial = |key: &str| with_quorum.iter().any(|keys| !keys.contains(key));

        let expected = json!({
            "keys": KEYS,
            "no_quorum": KEYS - through_some.len(),
            "no_replica": KEYS - with_replica.len(),
            "partial_quorum": through_some.iter().filter(|key| is_partial(key)).count(),
        });
        assert_eq!(show[0]["availability"], expected, "{flags}: {faults}");
    }
}

#[test]
fn dump_succeeds_exactly_when_every_get_does() {
    const LEVELS: [&str; 3] = ["one", "quorum", "all"];

    // Each setting is a command that sets the default levels, and a flag that overrides them.
    let mut settings = Vec::new();
    for level in LEVELS {
        for write in LEVELS {
            settings.push((format!("consistency --read {level} --write {write}"), String::new()));
        }
        settings.push(("consistency quorum".to_owned(), format!("--consistency {level}")));
    }
    let mut steps = Vec::new();
    for (number, (defaults, flag)) in settings.iter().enumerate() {
        steps.push(defaults.clone());
        steps.push(format!("dump {number}.tsv {flag}"));
        steps.push(for_each_key("get", flag));
    }

    for &(flags, faults) in SCENARIOS {
        let replies = run_after(flags, faults, &steps);
        for (setting, [_, dump, gets]) in settings.iter().zip(replies.as_chunks().0) {
            let values = gets.iter().filter(|get| !get["value"].is_null()).count();
            let expected = if gets.len() == KEYS { Some(values as u64) } else { None };
            let dumped = dump.first().map(|dump| dump["keys"].as_u64().unwrap());
            // The client of a dump reaches both sides of a partition.
            let has_crossed = faults.contains("partition") && dumped == Some(KEYS as u64);
            assert!(
                dumped == expected || has_crossed,
                "{flags}: {faults}; {setting:?}: {dumped:?}"
            );
        }
    }
}

/// Runs `steps` once the nodes have noticed the `faults`. Returns the replies of each step's
/// successful commands.
fn run_after(flags: &str, faults: &str, steps: &[String]) -> Vec<Vec<Value>> {
    // `clock` marks where a step begins.
    let mut commands = format!("{faults}; advance 10s");
    for step in steps {
        commands += &format!("\nclock; {step}");
    }

    let folder = tempdir().unwrap();
    let mut program = kvsim(folder.path());
    program.args(flags.split(' ')).args(["--ephemeral", "--format", "json"]).write_stdin(commands);
    let (replies, _) = answers_and_errors(&program.output().unwrap());

    let by_step = replies.split(|reply| reply["command"] == "clock").skip(1);
    let by_step: Vec<_> = by_step.map(<[Value]>::to_vec).collect();
    assert_eq!(by_step.len(), steps.len(), "{flags}: {faults}");
    by_step
}

/// Returns a line that runs `command` on every key.
fn for_each_key(command: &str, arguments: &str) -> String {
    (1..=KEYS).map(|number| format!("{command} key{number} {arguments}; ")).collect()
}

fn keys(replies: &[Value]) -> BTreeSet<&str> {
    replies.iter().map(|reply| reply["key"].as_str().unwrap()).collect()
}
