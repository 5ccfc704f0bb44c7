//! `dump` and `load` on real engines.

use std::fs;

use super::{PATIENT, Run};

#[test]
#[ignore = "slow"]
fn kvsim_processes_keep_ttls() {
    keeps_ttls("kvsim");
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn etcd_keeps_ttls() {
    keeps_ttls("etcd");
}

#[test]
#[ignore = "needs Valkey: .ci/test-engines runs it"]
fn valkey_keeps_ttls() {
    keeps_ttls("valkey");
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn redis_keeps_ttls() {
    keeps_ttls("redis");
}

#[test]
#[ignore = "slow"]
fn dump_and_check_leave_the_caches() {
    let flags = ["--engine", "kvsim", "--nodes", "1", "--timeout", PATIENT, "--format", "json"];
    let directory = tempfile::tempdir().unwrap();
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_kvsim"));
    command.args(flags).current_dir(directory.path());
    let output =
        command.args(["-c", "put a 1; stats; dump out.tsv; check; stats"]).output().unwrap();
    let objects = crate::cli::objects(&output.stdout);
    let stats = objects.iter().filter(|object| object["command"] == "stats");
    let misses =
        Vec::from_iter(stats.map(|stats| stats["nodes"][0]["cache_misses"].as_u64().unwrap()));
    assert!(output.status.success() && misses[0] == misses[1], "{output:?}");
}

/// Takes keys from the simulated cluster to the engine, and back.
fn keeps_ttls(engine: &str) {
    let folder = tempfile::tempdir().unwrap();
    Run::in_folder(
        folder.path(),
        &[],
        r#"put kept 1; put lock "\xff\r\n" --ttl 10h; advance 1ms; dump in.tsv"#,
    );
    let run = Run::in_folder(
        folder.path(),
        &["--engine", engine, "--timeout", PATIENT],
        "load in.tsv; dump out.tsv",
    );
    assert!(run.errors.is_empty(), "{:?}", run.errors);

    let dumped = fs::read_to_string(folder.path().join("out.tsv")).unwrap();
    let ttl = dumped
        .strip_prefix("kept\t1\n\t\"lock\"\t\"\\xff\\r\\n\"\tttl=")
        .unwrap_or_else(|| panic!("{dumped}"));
    let (number, unit) = ttl.trim_end().split_at(ttl.find(char::is_alphabetic).unwrap());
    let per_hour = [("s", 3.6e3), ("ms", 3.6e6), ("us", 3.6e9)]
        .into_iter()
        .find(|(name, _)| *name == unit)
        .unwrap()
        .1;
    assert_eq!((number.parse::<f64>().unwrap() / per_hour).round(), 10.0, "{dumped}");
}
