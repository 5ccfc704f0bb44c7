//! The figures of `check`, compared with what the servers themselves have kept.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;

use super::{PATIENT, Run};
use crate::cli::{self, kvsim};

#[test]
#[ignore = "needs Valkey: .ci/test-engines runs it"]
fn lost_writes_match_the_logs_of_valkey() {
    lost_writes_match_the_logs("valkey");
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn lost_writes_match_the_logs_of_redis() {
    lost_writes_match_the_logs("redis");
}

/// The clients go on after the failover, so that they overwrite the lost values of their usual
/// keys.
fn lost_writes_match_the_logs(engine: &str) {
    let directory = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvsim"));
    command.args(["--engine", engine, "--format", "json", "--timeout", PATIENT]);
    // The logs are then text, and complete when a write is acknowledged.
    command.args(["--set", "aof-use-rdb-preamble=no", "--set", "appendfsync=no"]);
    command.current_dir(&directory).env("TMPDIR", directory.path());
    let mut session = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let clients = "clients --rate 1000 --for 14s --keys 30 --mix 0/100";
    let faults = "advance 1s; partition @primary:kvsim:client:0; wait failover; heal";
    writeln!(session.stdin.as_ref().unwrap(), "{clients}; {faults}; check; save h.jsonl; nodes")
        .unwrap();

    let mut lines = BufReader::new(session.stdout.take().unwrap()).lines();
    let mut answer_to = |command: &str| {
        lines
            .by_ref()
            .map(|line| cli::parsed(&line.unwrap()))
            .find(|answer| answer["command"] == command)
            .unwrap()
    };
    let (verdict, nodes) = (answer_to("check"), answer_to("nodes"));
    let primaries =
        nodes["nodes"].as_array().unwrap().iter().filter(|node| node["role"] == "primary");
    let logged: BTreeSet<String> = primaries
        .flat_map(|node| logged_words(directory.path(), node["id"].as_str().unwrap()))
        .collect();
    drop(session.stdin.take());
    session.wait().unwrap();

    let events = cli::objects(&fs::read(directory.path().join("h.jsonl")).unwrap());
    let text = |event: &Value, field: &str| event[field].as_str().unwrap().to_owned();
    let writes = || events.iter().filter(|event| event["type"] == "ok" && event["f"] == "write");
    let once = || {
        writes().map(|event| text(event, "key")).filter(|key| key.starts_with("kvsim:client:once:"))
    };
    let lost = once().filter(|key| !logged.contains(key)).count();
    let all_lost = writes().filter(|event| !logged.contains(&text(event, "value"))).count() as u64;
    println!(
        "{engine}: the logs lack {lost} of {} keys written once, and {all_lost} writes in all",
        once().count()
    );

    assert!(lost > 0, "the failover has lost nothing");
    assert_eq!(
        [&verdict["written_once"]["lost"], &verdict["written_once"]["checked"]],
        [lost, once().count()]
    );
    let figure = |name: &str| verdict[name].as_u64().unwrap();
    assert!(all_lost <= figure("lost_writes") + figure("unchecked_writes"));
    let violated = verdict["violated_keys"].as_array().unwrap();
    assert!(
        violated.iter().any(|key| key.as_str().unwrap().starts_with("kvsim:client:counter:")),
        "no increment is lost"
    );
}

/// Returns the words in the append-only files of a node. The session's files are in `directory`.
fn logged_words(directory: &Path, node: &str) -> Vec<String> {
    let entry = |directory: &Path, is_wanted: &dyn Fn(&str) -> bool| {
        let mut entries = directory.read_dir().unwrap().map(Result::unwrap);
        entries.find(|entry| is_wanted(entry.file_name().to_str().unwrap())).unwrap().path()
    };
    let cluster = entry(directory, &|name| name.starts_with("kvsim-engine-"));
    let logs =
        entry(&cluster, &|name| name.ends_with(node)).join("appendonlydir").read_dir().unwrap();
    let texts = logs.map(|log| cli::text(&fs::read(log.unwrap().path()).unwrap()));
    texts.flat_map(|text| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>()).collect()
}

#[test]
fn old_values_of_a_data_directory_accuse_nobody() {
    let directory = tempfile::tempdir().unwrap();
    let run = |commands| Run::in_folder(directory.path(), &["--data-dir", "data"], commands);
    run("put flag on; incr n 5");
    let run = run("get flag; put flag off; put flag on; incr n; check --history");
    assert_eq!(run.last("check")["linearizable"], true);
}

#[test]
fn undecided_verdict_has_its_own_exit_code() {
    for (commands, code) in
        [("put a 1", 0), ("nodes", 3), ("put a 1; put b 2 --ttl 1h", 3), ("incr a; get", 1)]
    {
        let commands = format!("{commands}; check --history");
        let output = kvsim(&std::env::temp_dir()).args(["-c", &commands]).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{commands}");
    }
}

#[test]
fn comparison_checks_once_and_saves_each_history() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("a.kvsim"), "put a 1\ncheck --history\nsave h.edn\n").unwrap();
    let run = Run::from_command(kvsim(directory.path()).args([
        "run",
        "a.kvsim",
        "--engine",
        "sim,kvsim",
        "--timeout",
        PATIENT,
    ]));
    assert_eq!((run.codes(), run.field("check", "done")), (vec![], vec![Value::from(2); 2]));
    assert!(["sim-h.edn", "kvsim-h.edn"].iter().all(|name| directory.path().join(name).exists()));
    assert_eq!(run.last("run")["ok"], true);
}

#[test]
fn comparison_with_undecided_verdict_is_not_ok() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("a.kvsim"), "put a 1 --ttl 1h\n").unwrap();
    let run = Run::from_command(kvsim(directory.path()).args([
        "run",
        "a.kvsim",
        "--engine",
        "sim,kvsim",
        "--timeout",
        PATIENT,
    ]));
    assert_eq!((run.codes(), &run.last("run")["ok"]), (vec![], &Value::from(false)));
}

#[test]
fn late_write_of_an_earlier_session_accuses_nobody() {
    let directory = tempfile::tempdir().unwrap();
    let run = |commands| {
        kvsim(directory.path()).args(["--data-dir", "data", "-c", commands]).output().unwrap()
    };
    run("put a 1; kill node2; kill node3; put a 2");
    let output =
        run("kill node1; get a; restart node1; kill node3; get a; restart node3; check --history");
    let printed = cli::text(&output.stdout);
    assert!(printed.contains("2 was written in an earlier session"), "{printed}");
    assert!(printed.contains("Undecided"), "{printed}");
}
