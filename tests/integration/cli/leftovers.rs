//! A session that has run clients on a directory deletes their keys when it ends.

use std::io::{BufRead, BufReader};
use std::path::Path;

use tempfile::tempdir;

use crate::cli::exit::spawn;
use crate::cli::{kvsim, objects, text};

/// Runs a session that must succeed, and returns its notes.
#[track_caller]
fn session(folder: &Path, commands: &str, flags: &[&str]) -> String {
    let output =
        kvsim(folder).args(["--data-dir", "d", "-c", commands]).args(flags).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    text(&output.stderr)
}

/// Returns the number of the user's keys, and of those under the clients' prefix.
fn count(folder: &Path) -> [u64; 2] {
    let output = kvsim(folder).args(["count", "--data-dir", "d", "--format", "json"]).output();
    let count = objects(&output.unwrap().stdout).remove(0);
    ["count", "client_keys"].map(|field| count[field].as_u64().unwrap())
}

#[test]
fn only_the_keys_of_clients_go() {
    let folder = tempdir().unwrap();
    session(folder.path(), "mput apple red kvsim:client:mine 1 kvsim:client:007 2", &[]);
    for clients in [
        "clients --keys 20 --for 10ms",
        "clients --keys 20",
        "clients --keys 20 --workload incr --for 50ms",
        "clients --keys 20 --workload ycsb-d --for 50ms",
        "config capacity 100; clients --keys 20 --rate 300; advance 1s",
        "clients --keys 20 --for 10ms; advance 1s; put apple green; back",
        "clients --keys 20 --for 10ms; advance 1s; begin; put pear 1",
    ] {
        let output =
            kvsim(folder.path()).args(["--data-dir", "d", "-c", clients]).output().unwrap();
        assert!(text(&output.stderr).contains("keys under 'kvsim:client:'"), "{output:?}");
        assert_eq!(count(folder.path()), [1, 2], "{clients}");
    }
}

#[test]
fn slow_network_neither_keeps_the_keys_nor_uses_up_a_ttl() {
    let folder = tempdir().unwrap();
    let clients = "clients --keys 2500 --for 10ms; advance 1s";
    session(folder.path(), &format!("{clients}; latency const:300; put a 1 --ttl 1500ms"), &[]);
    assert_eq!(count(folder.path()), [1, 0]);
}

#[test]
fn history_is_saved_before_the_keys_go() {
    let folder = tempdir().unwrap();
    session(folder.path(), "clients 1 --keys 5 --for 10ms", &["--save", "run.jsonl"]);
    let history = std::fs::read_to_string(folder.path().join("run.jsonl")).unwrap();
    let deletes = objects(history.as_bytes()).into_iter().filter(|event| {
        event["f"] == "delete" || event["f"] == "write" && event["value"].is_null()
    });
    assert!(history.contains("kvsim:client:4"));
    assert_eq!(deletes.count(), 0);
    assert_eq!(count(folder.path()), [0, 0]);
}

#[test]
fn keys_without_a_quorum_wait_for_the_next_session_with_clients() {
    for fault in ["kill node1; kill node2", "pause all", "partition node1 | node2 | node3"] {
        let folder = tempdir().unwrap();
        session(folder.path(), &format!("clients --keys 20 --for 10ms; advance 1s; {fault}"), &[]);
        session(folder.path(), "put apple red", &[]);
        assert_eq!(count(folder.path()), [1, 20], "{fault}");

        // A replica that misses the deletes does not bring the keys back.
        session(folder.path(), "kill node3; clients --keys 1 --for 10ms", &[]);
        assert_eq!(count(folder.path()), [1, 0], "{fault}");
    }
}

#[test]
fn keys_of_a_killed_session_wait_too() {
    let folder = tempdir().unwrap();
    let mut child = running_clients(folder.path());
    child.kill().unwrap();
    child.wait().unwrap();
    assert_eq!(count(folder.path()), [0, 20]);

    session(folder.path(), "clients --keys 1 --for 10ms", &[]);
    assert_eq!(count(folder.path()), [0, 0]);
}

#[cfg(unix)]
#[test]
fn keys_go_after_ctrl_c() {
    let folder = tempdir().unwrap();
    let (signal, _) = super::interrupt::interrupt(running_clients(folder.path()));
    assert_eq!(signal, Some(libc::SIGINT));
    assert_eq!(count(folder.path()), [0, 0]);
}

/// Returns a session whose clients have written their keys, and go on.
fn running_clients(folder: &Path) -> std::process::Child {
    let commands = "clients --keys 20; advance 1000h";
    let mut child = spawn(folder, &["--data-dir", "d", "-c", commands, "--format", "json"]);
    let mut output = BufReader::new(child.stdout.as_mut().unwrap());
    output.read_line(&mut String::new()).unwrap();
    child
}
