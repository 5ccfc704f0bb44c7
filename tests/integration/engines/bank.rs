//! The careless bank on kvsim's own processes, under partitions and `kill -9`.

use kvsim_core::types::rng::Rng;
use serde_json::Value;

use super::Run;
use crate::cli::bank::{self, AUDIT, OPENING, TOTAL};

#[test]
#[ignore = "slow"]
fn bank_keeps_its_sum_under_partitions_and_kills() {
    let rng = &mut Rng::from_seed(1);
    let mut script = vec![OPENING.to_owned()];
    for round in 0..ROUNDS {
        let [node, other] = [round, round + 1].map(|number| format!("node{}", 1 + number % 3));
        let name = format!("struck{round}");
        script.extend((0..4).flat_map(|_| bank::transfer(rng)));

        // The fault comes between the reads of a transfer and its commit.
        script.push(format!(
            "begin {name}; incr account{} -7; incr account{} 7",
            round % 5,
            (round + 2) % 5
        ));
        let (fault, cure) = match round % 3 {
            // The coordinator reaches only its own replica.
            0 => (format!("partition {node}"), "heal".to_owned()),
            1 => (format!("partition {node}; kill {other}"), format!("heal; restart {other}")),
            // It has a majority, but is killed before its last messages have arrived.
            _ => ("latency 10ms".to_owned(), format!("heal; restart {node}")),
        };
        script.push(format!("{fault}; commit {name} --via {node}"));
        if round % 3 == 2 {
            script.push(format!("kill {node}"));
        }
        script.extend(bank::transfer(rng));
        // The repeat is refused unless the first commit was indeterminate.
        script.push(format!("{cure}; wait failover; commit {name}"));
    }
    // A commit with an unknown outcome may still take effect, so the audit is a transaction too.
    script.extend(
        (0..AUDITS).map(|number| format!("begin audit{number}; {AUDIT}; commit; advance 200ms")),
    );

    let run = Run::with(&["--engine", "kvsim", "--timeout", "500ms"], &script.join("\n"));
    let is_commit = |answer: &Value| answer["command"] == "commit";
    let audits =
        run.answers.windows(2).filter(|pair| pair[0]["command"] == "mget" && is_commit(&pair[1]));
    let sums: Vec<_> = audits.map(|pair| bank::sum(&pair[0])).collect();
    assert!(!sums.is_empty(), "{sums:?}: {:?}", run.errors);
    assert!(sums.iter().all(|sum| *sum == TOTAL), "{sums:?}: {:?}", run.errors);

    let transfers =
        run.answers.iter().filter(|answer| is_commit(answer) && answer["writes"] == 2).count();
    let is_struck = |error: &&Value| {
        let message = error["message"].as_str().unwrap();
        is_commit(error)
            && message.contains("struck")
            && ["KV-E201", "KV-E202"].iter().any(|it| error["code"] == *it)
    };
    let struck = run.errors.iter().filter(is_struck).count();
    println!("{transfers} transfers, {struck} commits met a fault, {} audits", sums.len());
    assert!(transfers >= ROUNDS, "{transfers} transfers, {struck} struck: {:?}", run.errors);
    assert!(struck >= ROUNDS / 2, "{transfers} transfers, {struck} struck: {:?}", run.errors);
}

const ROUNDS: usize = 6;
const AUDITS: usize = 5;
