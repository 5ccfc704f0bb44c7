//! The faults and the nodes in a saved history, and on the page of its verdict.

use std::fs;
use std::path::Path;

use super::{PATIENT, Run};
use crate::cli::{self};

#[test]
fn simulated_history_names_faults_and_nodes() {
    names_faults_and_nodes("sim");
}

#[test]
fn kvsim_history_names_faults_and_nodes() {
    names_faults_and_nodes("kvsim");
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn etcd_history_names_faults_and_nodes() {
    names_faults_and_nodes("etcd");
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn redis_history_names_faults_and_nodes() {
    names_faults_and_nodes("redis");
}

fn names_faults_and_nodes(engine: &str) {
    let folder = tempfile::tempdir().unwrap();
    // The ring change is refused, so it is no fault.
    let commands = "addnode node1; put a 1; kill node2; get a --via node2; restart node2; \
                    pause node3; save h.jsonl; save session.html";
    Run::in_folder(folder.path(), &["--engine", engine, "--timeout", PATIENT], commands);

    let events = saved_events(folder.path());
    let node = events[0].strip_prefix("invoke write node").unwrap_or_else(|| panic!("{events:?}"));
    let expected = [
        &format!("ok write node{node}"),
        "start-fault node2 down",
        "invoke read node2",
        "fail read node2",
        "stop-fault node2 down",
        "start-fault pause node3",
    ];
    assert_eq!(events[1..], expected);

    // On the simulator, `save` draws the whole session instead.
    if engine != "sim" {
        let page = fs::read_to_string(folder.path().join("session.html")).unwrap();
        assert!(
            [">node2 down", ">pause node3", "done, 1 failed, 0 indeterminate"]
                .iter()
                .all(|it| page.contains(it))
        );
    }
}

#[test]
fn indeterminate_request_keeps_its_node() {
    for engine in ["sim", "kvsim"] {
        let folder = tempfile::tempdir().unwrap();
        let commands = "pause node2; put a 1 --via node2; save h.jsonl";
        Run::in_folder(folder.path(), &["--engine", engine, "--timeout", "500ms"], commands);
        assert_eq!(
            saved_events(folder.path()),
            ["start-fault pause node2", "invoke write node2", "info write node2"]
        );
    }
}

#[test]
fn back_takes_fault_out_of_history() {
    let folder = tempfile::tempdir().unwrap();
    let commands = "pause node2; kill node3; back; put a 1 --via node1; save h.jsonl";
    Run::in_folder(folder.path(), &[], commands);
    assert_eq!(
        saved_events(folder.path()),
        ["start-fault pause node2", "invoke write node1", "ok write node1"]
    );
}

#[test]
fn replay_page_places_the_proof() {
    let folder = tempfile::tempdir().unwrap();
    let commands = "put a 1 --consistency all; partition node3; put a 2 --via node1; \
                    get a --via node3 --consistency one; check --history; save session.html";
    Run::in_folder(folder.path(), &[], commands);
    let page = fs::read_to_string(folder.path().join("session.html")).unwrap();
    for text in [
        "faults and requests over time",
        "operations of the proof for key a",
        "client 0 to node3 at 0.",
        "No order of these",
        "operations on key a explains their results",
    ] {
        assert!(page.contains(text), "{text}");
    }
}

/// Returns each event of `h.jsonl` in a few words.
fn saved_events(folder: &Path) -> Vec<String> {
    let words = |event: serde_json::Value| {
        let fields = if event["process"] == "nemesis" {
            &["f", "value"][..]
        } else {
            &["type", "f", "node"]
        };
        fields
            .iter()
            .map(|field| event[*field].as_str().unwrap_or("none"))
            .collect::<Vec<_>>()
            .join(" ")
    };
    cli::objects(&fs::read(folder.join("h.jsonl")).unwrap()).into_iter().map(words).collect()
}
