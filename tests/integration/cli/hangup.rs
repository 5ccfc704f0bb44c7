//! A node whose terminal is closed. Outside Linux, any end but a graceful one counts as a power
//! loss.

#![cfg(unix)]

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tokio::signal::unix::{SignalKind, signal};

use crate::cli::text;
use crate::processes::world::{Node, decide, put};

#[test]
fn closed_terminal_stops_a_node_gracefully() {
    undo_nohup();
    let folder = tempfile::tempdir().unwrap();
    let node = start_node("env", folder.path());
    kill_process(Pid::from_child(&node), Signal::HUP).unwrap();
    let output = node.wait_with_output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(text(&output.stderr).contains("its log is synced"), "{output:?}");
}

/// No wait could show that a signal has no effect, so this asks the kernel.
#[cfg(target_os = "linux")]
#[test]
fn node_under_nohup_ignores_the_closed_terminal() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = start_node("nohup", folder.path());
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.id())).unwrap();
    node.kill().unwrap();
    node.wait().unwrap();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:")).unwrap();
    assert_eq!(u64::from_str_radix(ignored.trim(), 16).unwrap() & 1, 1, "SIGHUP is the lowest bit");
}

/// Lets later children receive SIGHUP, even if the tests run under `nohup`. A child does not
/// inherit a handler.
pub(super) fn undo_nohup() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap();
    drop(runtime.block_on(async { signal(SignalKind::hangup()) }).unwrap());
}

/// Starts a node through the program `launcher`, and writes a key to it.
fn start_node(launcher: &str, folder: &Path) -> Child {
    let address = Node::new();
    let mut command = Command::new(launcher);
    command.args([env!("CARGO_BIN_EXE_kvsim"), "node", &address.port.to_string()]);
    command.args(["--timeout", "10s"]);
    command.current_dir(folder).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut node = command.env_remove("RUST_LOG").spawn().unwrap();
    let mut lines = BufReader::new(node.stdout.as_mut().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().starts_with("listening on")));
    assert_eq!(decide(address, &"found".into()), 204);
    assert_eq!(put(address, "apple", "red"), 200);
    node
}
