//! Every command gives the same numbers of conflicts, lost writes and stale reads.

use std::fs;
use std::ops::Range;

use kvsim_core::types::rng::Rng;
use kvsim_sim::history::{Anomalies, judge};
use serde_json::Value;

use super::{json, kvsim, objects};
use crate::histories::reader;

#[test]
fn each_anomaly_has_one_count() {
    let minority = "partition node1; put a 1 --via node1 --consistency one";
    let conflict = format!("{minority}; put a 2 --via node2");
    let skew = "advance 1s; put apple 1; skew node3 -300ms; put apple 2 --via node3";
    let crash = "kill node1 --power-loss; restart node1";

    // The final read of a key whose last write is lost is stale.
    for (nodes, commands, expected) in [
        ("3", "put a 1; put a 2".to_owned(), [0, 0, 0]),
        ("3", format!("{conflict}; heal"), [1, 0, 0]),
        ("3", format!("{conflict}; get a --via node1 --consistency one; heal"), [1, 0, 1]),
        ("3", format!("{minority}; put a 2 --if 1 --via node2; heal"), [0, 1, 2]),
        ("3", format!("incr a; {BLACKOUT}"), [0, 1, 1]),
        ("5", skew.to_owned(), [0, 1, 1]),
        ("5", format!("{skew}; put apple 3"), [0, 1, 0]),
        ("1", format!("put a 1; advance 1s; put a 2; {crash}"), [0, 1, 1]),
        ("1", format!("put a 1; advance 1s; put a 2; {crash}; put a 3"), [0, 1, 0]),
        ("1", format!("put a 1; advance 1s; put a 2; {crash}; put a 3 --if 2"), [0, 1, 2]),
        ("1", format!("put a 1; advance 1s; put a 1; {crash}"), [0, 0, 0]),
        ("1", "put a 1 --ttl 1s; put b 1; advance 2s".to_owned(), [0, 0, 0]),
        ("3", format!("{conflict}; {REMOVAL}"), [1, 2, 1]),
    ] {
        assert_eq!(agreed_counts(&commands, &["--nodes", nodes]).0, expected, "{commands}");
    }
}

const REMOVAL: &str = "consistency one; put b 1 --via node1; put b 2 --via node1; kill node1; \
                       heal; advance 10s; removenode node1 --force";

#[test]
fn hint_brings_a_lost_write_back() {
    let commands = "kill node1; kill node5; advance 5s; put apple 1 --via node3 --consistency one; \
                    kill node2 --power-loss; restart node2; check; \
                    restart node1; restart node5; advance 9s; check";
    let (replies, _) = json(commands, &["--nodes", "5", "--sync", "never"]);
    let checks = replies.iter().filter(|reply| reply["command"] == "check");
    assert_eq!(checks.map(|check| &check["lost_writes"]).collect::<Vec<_>>(), [1, 0]);
}

#[test]
fn clients_and_check_count_the_same_stale_reads() {
    let commands = "clients 8 --keys 3 --consistency one --for 50ms; advance 1s";
    let ([_, lost, stale], _) = agreed_counts(commands, &[]);
    let (replies, _) = json(commands, &[]);
    let reported = replies.iter().find_map(|reply| reply["stale"].as_u64());
    assert_eq!((lost, Some(stale)), (0, reported));
    assert!(stale > 0);
}

#[test]
fn random_sessions_agree() {
    assert_sessions_agree(0..12);
}

#[test]
#[ignore = "slow"]
fn many_random_sessions_agree() {
    assert_sessions_agree(12..200);
}

fn assert_sessions_agree(seeds: Range<u64>) {
    let mut totals = [0; 3];
    for seed in seeds {
        let commands = random_session(&mut Rng::from_seed(seed));
        let flags = ["--sync", "never", "--seed", &seed.to_string()];
        let (counts, proved) = agreed_counts(&commands, &flags);

        // One client writes unique values, so the history alone proves every stale read. It cannot
        // prove the loss of a write whose key was written again.
        let [_, lost, stale] = counts;
        assert_eq!(stale, proved.stale_reads, "seed {seed}: {commands}");
        let possible = proved.lost_writes..=proved.lost_writes + proved.unchecked_writes;
        assert!(possible.contains(&lost), "seed {seed}: {commands}");
        for (total, count) in totals.iter_mut().zip(counts) {
            *total += count;
        }
    }
    assert!(totals.iter().all(|total| *total > 0), "{totals:?}");
}

fn random_session(rng: &mut Rng) -> String {
    let mut commands = vec!["consistency one; advance 1s".to_owned()];
    for value in 0..30 {
        let node = format!("node{}", 1 + rng.below(3));
        let key = format!("key{}", rng.below(3));
        commands.push(match rng.below(20) {
            0..=1 => format!("heal; partition {node}"),
            2 => format!("skew {node} -{}ms", 1 + rng.below(400)),
            3 => format!("advance {}ms", 1 + rng.below(300)),
            4 => format!("kill {node} --power-loss; heal; restart {node}"),
            5 => BLACKOUT.to_owned(),
            6..=13 => format!("put {key} {value} --via {node}"),
            _ => format!("get {key} --via {node}"),
        });
    }
    commands.join("; ") + "; heal; advance 5s"
}

const BLACKOUT: &str = "kill node1 --power-loss; kill node2 --power-loss; kill node3 --power-loss; \
                        heal; restart node1; restart node2; restart node3";

/// Returns the numbers of conflicts, lost writes and stale reads on which all commands agree after
/// a session, and the anomalies that its saved history proves.
fn agreed_counts(commands: &str, flags: &[&str]) -> ([u64; 3], Anomalies) {
    let directory = tempfile::tempdir().expect("a directory");
    let script =
        format!("{commands}; check; check --history; metrics; check; metrics; save h.jsonl");
    let mut program = kvsim(directory.path());
    let output = program.args(["--format", "json", "-c", &script]).args(flags).output();
    let mut replies = objects(&output.expect("the program").stdout);
    replies.retain(|reply| reply.get("stale_reads").is_some());
    let session = format!("{flags:?} {commands}");
    let [first_check, verdict, metrics, check, last_metrics] = &replies[..] else {
        panic!("{session}: {replies:?}")
    };

    let counts = |reply: &Value| {
        ["conflict_count", "lost_writes", "stale_reads"]
            .map(|name| reply[name].as_u64().expect("a count"))
    };
    assert_eq!([counts(metrics), counts(check)], [counts(verdict); 2], "{session}");
    assert_eq!(counts(first_check)[..2], counts(verdict)[..2], "without final reads: {session}");
    assert_eq!(check["ok"], true, "{session}");
    assert_eq!(metrics, last_metrics, "`check` sends no request");

    let events = objects(&fs::read(directory.path().join("h.jsonl")).expect("the history"));
    (counts(verdict), judge(&reader::operations(&events)).anomalies)
}
