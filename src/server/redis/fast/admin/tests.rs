//! Tests the output of `KVSIM` commands on the fast engine.

use super::*;
use crate::command::grammar::SPECS;
use crate::command::render::{TextStyle, text};
use crate::embedded::KeyValueStore;
use crate::server::redis::prompt;

/// `node1` to `node5`, three copies, and forty keys.
fn store() -> KeyValueStore {
    let store = KeyValueStore::builder().vnodes(16).build().unwrap();
    for node in 1..=5 {
        store.add_server(&format!("node{node}")).unwrap();
    }
    store.set_many((0..40).map(|key| (format!("key{key}"), "old"))).unwrap();
    store
}

/// What a line of the prompt comes to, as text; an error as its text.
fn say(store: &KeyValueStore, line: &str) -> String {
    let perform = |parsed| run(&mut StoreBackend::new(store.clone(), |_| {}), parsed);
    let said = prompt::statements(line.as_bytes()).map(|statement| match statement.and_then(perform) {
        Ok(answer) => String::from_utf8(text::render(&answer, TextStyle::default())).unwrap(),
        Err(error) => error.to_string(),
    });
    // Times differ from run to run.
    let lines = said.collect::<Vec<_>>().join("\n");
    let timeless = |line: &str| {
        let cut = line
            .rfind("; ")
            .filter(|at| line[at + 2..].starts_with(|first: char| first.is_ascii_digit()) && line.ends_with('s'));
        cut.map_or(line, |at| &line[..at]).to_owned()
    };
    lines.lines().map(timeless).collect::<Vec<_>>().join("\n")
}

fn assert_says(store: &KeyValueStore, line: &str, parts: &[&str]) {
    let said = say(store, line);
    for part in parts {
        assert!(said.contains(part), "{line}: {part:?} is not in\n{said}");
    }
}

#[test]
fn key_commands_use_prompt_output() {
    let store = store();
    let primary = store.server_for_key("apple").unwrap();
    let copies = store.servers_for_key("apple").unwrap().join(" ");
    assert_eq!(say(&store, "put apple 1"), format!("[{primary}] PUT apple = 1\nstored on {copies} (2 of 3 needed)"));
    assert_says(&store, "get apple", &["1\n", &format!("read from {primary} "), " (2 of 3 needed)"]);
    assert_says(&store, "exists apple", &["true\n"]);
    assert_says(&store, "get apple --consistency all", &["(3 of 3 needed)"]);
    assert_says(&store, "del apple", &[&format!("[{primary}] DEL apple\n")]);
    assert_says(&store, "del apple", &[&format!("[{primary}] DEL apple (it was not there)")]);
    assert_says(&store, "get apple", &["(nil)"]);
    assert_says(&store, "mput a 1 b 2", &["PUT a = 1", "PUT b = 2", "2 of 2 keys written"]);
    assert_says(&store, "mget a b c", &["a = 1", "b = 2", "c (nil)"]);
    assert_says(&store, "where apple", &[&format!("apple belongs on {copies}")]);
    assert_says(&store, "put short 1 --ttl 1us; get short", &["(nil)"]);
    assert_eq!(say(&store, "count"), "42 keys");
    assert_says(&store, "keys", &["key39", "42 keys"]);
    assert_says(&store, "keys node9", &["KV-E133"]);
    assert_says(&store, "put apple 1 --via node9", &["KV-E133 unknown node 'node9'"]);
    assert_eq!(say(&store, "consistency"), "consistency quorum");
    assert_eq!(say(&store, "consistency all"), "consistency is now all");
    assert_says(&store, "get key1", &["(3 of 3 needed)"]);
    assert_says(&store, "clear --data", &["KV-E401 clear --data deletes every key"]);
    assert_eq!(say(&store, "clear --data --yes"), "cleared 42 keys");
    assert_eq!(say(&store, "count"), "0 keys");
}

#[test]
fn node_and_stats_commands_render() {
    let store = store();
    assert_says(&store, "nodes", &["node   state  virtual nodes", "node5  up                16"]);
    assert_says(&store, "show", &["node1  █", "40 keys, stored as 120 copies"]);
    let stats = say(&store, "stats");
    assert!(stats.contains("40 keys, 120 copies; ") && !stats.contains("operations"), "{stats}");
    assert_says(&store, "ring", &["node1"]);
}

#[test]
fn faults_need_plain_serve() {
    let store = store();
    for line in
        ["kill node2", "kill node2 --power-loss", "kill node2 --at copying", "restart node2", "heal", "pause node1"]
    {
        assert_says(&store, line, &["KV-E143 ", "without --fast to inject faults"]);
    }
    assert_says(
        &store,
        "partition node1 | node2",
        &["KV-E143 partition is not available", "without --fast to inject faults"],
    );
    assert_says(&store, "get key1 --consistency all", &["old"]);
}

#[test]
fn plan_refuses_to_remove_last_copy() {
    let store = store();
    for label in ["node2", "node3", "node4", "node5"] {
        store.remove_server(label).unwrap();
    }
    assert_says(&store, "plan removenode node1", &["KV-E302", "40 keys"]);
    assert_says(&store, "removenode node1", &["KV-E302", "40 keys"]);
}

#[test]
fn ring_changes_report_moved_keys() {
    let store = store();
    assert_says(
        &store,
        "plan addnode node6",
        &["joining", "would move ", "this is only a plan; addnode node6 does it"],
    );
    let added = say(&store, "addnode node6 --weight 2");
    assert!(added.starts_with("Node added: node6 (32 virtual nodes)\nmoved "), "{added}");
    assert!(added.contains(" of 120 copies (") && added.contains("; fair share 28.6 %)\n"), "{added}");
    assert!(added.contains(" -> node6: ") && added.contains("\n0 keys moved between the other nodes"), "{added}");
    let held = store.keys_for_server("node6").unwrap().len();
    assert!(added.contains(&format!("moved {held} of 120")), "{held}: {added}");
    assert_says(&store, "addnode node6", &["KV-E134"]);
    assert_says(&store, "addnode node7 --weight 0.001", &["KV-E401 weight 0.001"]);
    assert_says(&store, "addnode node7 --via node9", &["KV-E133"]);
    assert_says(&store, "plan removenode node6", &["leaving", "this is only a plan; removenode node6 does it"]);
    assert_says(&store, "removenode node6", &["Node removed: node6 (32 virtual nodes)\nmoved ", "node6 -> node"]);
    assert_says(&store, "removenode node1 node2 --force", &["KV-E136", "remove it separately (removenode node1)"]);
    assert_says(&store, "removenode node1 --force", &["Node removed: node1 (16 virtual nodes)"]);
    assert_says(&store, "removenode node9", &["KV-E133"]);
    assert_eq!(store.servers(), ["node2", "node3", "node4", "node5"]);
    assert_eq!(store.len(), 40);
    assert_says(&store, "repair", &["nothing to repair: the replicas are equal\ncompared "]);
}

#[test]
fn terminal_only_commands_are_rejected() {
    for line in ["timing on", "timing off", "history"] {
        let refusal = format!("KV-E147 {} is not available on kvsim serve --fast; ", line.split(' ').next().unwrap());
        assert!(say(&store(), line).starts_with(&refusal), "{line}");
    }
}

/// A new command in the grammar must either work here or be added to this list.
#[test]
fn every_command_runs_or_is_rejected() {
    let mut refused = vec![
        "advance",
        "back",
        "balance",
        "benchmark",
        "check",
        "clients",
        "clock",
        "compare",
        "demo",
        "disk",
        "drop",
        "duplicate",
        "durability",
        "events",
        "exit",
        "explain",
        "goto",
        "heal",
        "kill",
        "partition",
        "restart",
        "latency",
        "leader",
        "lesson",
        "members",
        "metrics",
        "pause",
        "plan",
        "resume",
        "skew",
        "slow",
        "step",
        "validate",
        "wait",
    ];
    // The first open files, which no client may; the last have a test of their own.
    let skipped = ["load", "dump", "save", "source", "history", "timing"];
    for spec in SPECS.iter().filter(|spec| !skipped.contains(&spec.name)) {
        if ["begin", "switch", "commit", "abort"].contains(&spec.name) {
            assert_says(&store(), spec.name, &["KV-E147", "use MULTI"]);
            continue;
        }
        let said = say(&store(), &spec.example.replace("node4", "node6"));
        let refusal = format!("KV-E143 {} is not available with --fast; ", spec.name);
        match refused.iter().position(|name| *name == spec.name) {
            Some(place) => {
                assert!(said.contains(&refusal), "{}: {said}", spec.example);
                refused.remove(place);
            }
            None => assert!(!said.contains("KV-E"), "{}: {said}", spec.example),
        }
    }
    assert!(refused.is_empty(), "there is no such command: {refused:?}");
    assert_says(&store(), "members --as node1", &["KV-E143 members is not available"]);
}
