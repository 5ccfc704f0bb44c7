//! Ctrl-C in scripts and pipes: the command stops, acknowledged writes are kept, and the program
//! dies of the signal.

#![cfg(unix)]
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command};

use libc::SIGINT;

use crate::cli::exit::spawn;
use crate::cli::{kvsim, parsed, text};

/// Sends SIGINT, as a terminal does on Ctrl-C. Gives the signal that has ended the program, and
/// standard error.
pub(super) fn interrupt(mut child: Child) -> (Option<i32>, String) {
    let killed =
        Command::new("kill").args(["-INT", &child.id().to_string()]).status().expect("kill");
    assert!(killed.success());
    let signal = child.wait().expect("its end").signal();
    let mut said = String::new();
    child.stderr.take().expect("its errors").read_to_string(&mut said).expect("text");
    (signal, said)
}

#[test]
fn interrupted_script_reports_its_clients() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    // The first is stopped within a command, and the second while its clients finish.
    for commands in ["clients; advance 1000h", "clients --for 1000h"] {
        let mut child = spawn(folder.path(), &["-c", commands, "--format", "json"]);
        let mut output = BufReader::new(child.stdout.take().expect("its output")).lines();
        output.next().expect("the start of the clients").expect("text");

        assert_eq!(interrupt(child).0, Some(SIGINT));
        let report = output.last().expect("a report").expect("text");
        assert_eq!(parsed(&report)["done"], true);
    }
}

#[test]
fn interrupted_load_keeps_acknowledged_lines() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let lines: String = (0..200_000).map(|n| format!("key{n}\tvalue {n}\n")).collect();
    fs::write(folder.path().join("data.tsv"), lines).expect("a file");
    let commands = "load data.tsv; put after 1";
    let mut child = spawn(folder.path(), &["-c", commands, "--data-dir", "d", "--format", "json"]);

    // Without a buffer, the rest stays in the pipe.
    let notes = BufReader::with_capacity(1, child.stderr.as_mut().expect("its notes"));
    let report =
        notes.lines().map_while(Result::ok).find(|line| line.starts_with('{')).expect("a report");
    let mut answers = BufReader::new(child.stdout.take().expect("its output")).lines();
    let (signal, said) = interrupt(child);
    assert_eq!(signal, Some(SIGINT), "{said}");
    assert!(said.ends_with("The data is saved in d.\n"), "{said}");

    let stopped = parsed(&answers.next().expect("an error").expect("text"));
    let message = stopped["message"].as_str().expect("a message");
    let keys: u64 = message
        .strip_prefix("`load` stopped after line ")
        .and_then(|rest| rest.split_once(" (")?.0.replace(',', "").parse().ok())
        .unwrap_or_else(|| panic!("{message}"));
    assert!(keys >= parsed(&report)["lines"].as_u64().expect("a count"), "{message}");
    assert!(keys < 200_000, "{message}");

    let found = kvsim(folder.path())
        .args(["-c", "count; get after; check", "--data-dir", "d", "--format", "json"])
        .output()
        .expect("the program");
    assert_eq!(found.status.code(), Some(0));

    let out = text(&found.stdout);
    let answers: Vec<_> = out.lines().map(parsed).collect();
    assert_eq!(answers[0]["count"], keys, "neither less nor more");
    assert_eq!(answers[1]["value"], serde_json::Value::Null, "what stood behind it was not run");
}

#[test]
fn sigint_ends_script_waiting_for_input() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let mut child = spawn(folder.path(), &["run", "-", "--data-dir", "d"]);
    let mut input = child.stdin.take().expect("its input");
    writeln!(input, "put a 1").expect("a line");
    let mut output = BufReader::new(child.stdout.take().expect("its output"));
    output.read_line(&mut String::new()).expect("an answer");
    let (signal, said) = interrupt(child);
    assert_eq!(signal, Some(SIGINT), "{said}");
    assert!(said.contains("Stopped before line 2. All earlier commands have run.\n"), "{said}");
    assert!(said.ends_with("The data is saved in d.\n"), "{said}");
    drop(input);
}

/// The keys are more than a pipe holds, so Ctrl-C comes after the command, while they are printed.
#[test]
fn sigint_after_the_command_still_ends_the_caller() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    kvsim(folder.path()).args(["fill", "20000", "--data-dir", "d"]).assert().success();
    let mut child = spawn(folder.path(), &["keys", "--data-dir", "d"]);
    let mut keys = BufReader::new(child.stdout.take().expect("its output")).lines();
    keys.next().expect("a key").expect("text");

    Command::new("kill").args(["-INT", &child.id().to_string()]).status().expect("kill");
    assert_eq!(keys.count(), 19_999);
    assert_eq!(child.wait().expect("its end").signal(), Some(SIGINT));
}
