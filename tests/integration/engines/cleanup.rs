//! No process and no directory outlives kvsim, however it ends.

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use super::connect::eventually;
use crate::cli::{parsed, text};

#[test]
fn nothing_is_left_after_the_last_command() {
    leaves_nothing(None);
}

#[test]
fn nothing_is_left_after_ctrl_c() {
    leaves_nothing(Some(Signal::INT));
}

#[test]
fn nothing_is_left_after_kill_9() {
    leaves_nothing(Some(Signal::KILL));
}

/// Ends a session that has a paused node: by a signal during a command, or else by the end of its
/// input.
fn leaves_nothing(signal: Option<Signal>) {
    let folder = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvsim"));
    command.args(["--engine", "kvsim", "--format", "json"]).env("TMPDIR", folder.path());
    let mut kvsim =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let wait = if signal.is_some() { "; advance 1h" } else { "" };
    writeln!(kvsim.stdin.as_ref().unwrap(), "nodes; pause node2{wait}").unwrap();
    let mut answers =
        BufReader::new(kvsim.stdout.take().unwrap()).lines().map(|line| parsed(&line.unwrap()));
    let nodes = answers.next().unwrap()["nodes"].take();
    assert_eq!(answers.next().unwrap()["command"], "pause");

    let processes = || {
        let all =
            text(&Command::new("ps").args(["-A", "-ww", "-o", "args="]).output().unwrap().stdout);
        let advertised =
            |node: &serde_json::Value| format!("--advertise {}", node["address"].as_str().unwrap());
        nodes.as_array().unwrap().iter().filter(|node| all.contains(&advertised(node))).count()
    };
    let directories = || folder.path().read_dir().unwrap().count();
    assert_eq!((processes(), directories()), (3, 1));

    if let Some(signal) = signal {
        kill_process(Pid::from_child(&kvsim), signal).unwrap();
    }
    kvsim.wait().unwrap();
    assert!(eventually(|| (processes(), directories()) == (0, 0)));
}
