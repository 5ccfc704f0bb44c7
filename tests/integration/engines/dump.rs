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

/// Takes keys from the simulated cluster to the engine, and back.
fn keeps_ttls(engine: &str) {
    let folder = tempfile::tempdir().unwrap();
    Run::in_folder(folder.path(), &[], r#"put kept 1; put lock "\xff\r\n" --ttl 10h; advance 1ms; dump in.tsv"#);
    let run = Run::in_folder(folder.path(), &["--engine", engine, "--timeout", PATIENT], "load in.tsv; dump out.tsv");
    assert!(run.errors.is_empty(), "{:?}", run.errors);

    let dumped = fs::read_to_string(folder.path().join("out.tsv")).unwrap();
    let ttl = dumped.strip_prefix("kept\t1\n\t\"lock\"\t\"\\xff\\r\\n\"\tttl=").unwrap_or_else(|| panic!("{dumped}"));
    let (number, unit) = ttl.trim_end().split_at(ttl.find(char::is_alphabetic).unwrap());
    let per_hour = [("s", 3.6e3), ("ms", 3.6e6), ("us", 3.6e9)].into_iter().find(|(name, _)| *name == unit).unwrap().1;
    assert_eq!((number.parse::<f64>().unwrap() / per_hour).round(), 10.0, "{dumped}");
}
