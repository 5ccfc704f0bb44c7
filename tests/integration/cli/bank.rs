//! A bank whose clerk ignores every error, and commits whatever has happened. The accounts must
//! keep their sum.

use std::ops::Range;

use kvsim_core::types::rng::Rng;
use serde_json::Value;

use crate::cli::json;

#[test]
fn careless_bank_keeps_its_sum() {
    run_banks(0..1, 40);
}

#[test]
#[ignore = "slow"]
fn careless_bank_keeps_its_sum_in_many_seeds() {
    run_banks(1..60, 100);
}

/// Each seed makes some `transfers`, with faults between their steps.
fn run_banks(seeds: Range<u64>, transfers: usize) {
    let (mut all_answers, mut all_errors) = (Vec::new(), Vec::new());
    for seed in seeds {
        let rng = &mut Rng::from_seed(seed);
        let mut script = vec![OPENING.to_owned()];
        for _ in 0..transfers {
            for line in transfer(rng) {
                script.push(line);
                if rng.below(6) == 0 {
                    script.push(fault(rng));
                }
            }
        }
        script.push("heal".to_owned());
        script.extend((1..=6).map(|node| format!("restart node{node}")));
        script.push(format!("advance 30s; {AUDIT}; check"));

        let script = script.join("\n");
        let (answers, errors) =
            json(&script, &["--nodes", "6", "--vnodes", "8", "--seed", &seed.to_string()]);
        let audit = answers.iter().rfind(|answer| answer["command"] == "mget").unwrap();
        assert_eq!(sum(audit), TOTAL, "seed {seed}:\n{script}");
        assert_eq!(answers.last().unwrap()["violations"], Value::Array(Vec::new()), "seed {seed}");
        all_answers.extend(answers);
        all_errors.extend(errors);
    }

    assert!(
        all_answers.iter().any(|answer| answer["command"] == "commit" && answer["writes"] == 2)
    );
    let is_spoiled_by = |code: &str| all_errors.iter().any(|error| is_spoiled_commit(error, code));
    assert!(is_spoiled_by("KV-E401"), "no mistake has spoiled a transfer");
    assert!(is_spoiled_by("KV-E137"), "no mistake has spoiled a transfer");
    assert!(
        is_spoiled_by("KV-E201") || is_spoiled_by("KV-E202"),
        "no fault has spoiled a transfer"
    );
}

/// Returns the lines of a transfer. One in four has a mistake in one of its two halves.
pub(crate) fn transfer(rng: &mut Rng) -> [String; 4] {
    let from = rng.below(ACCOUNTS);
    let to = (from + 1 + rng.below(ACCOUNTS - 1)) % ACCOUNTS;
    let amount = 1 + rng.below(20);
    let mut halves =
        [format!("incr account{from} -{amount}"), format!("incr account{to} {amount}")];
    let half = &mut halves[rng.below(2) as usize];
    match rng.below(24) {
        0 => *half = half.replace("incr", "icnr"),
        1 => *half += " \"",
        2 | 3 => *half = format!("incr closed {amount}"),
        4 => *half = half.replace("account", &"a".repeat(1_024)),
        5 => *half = format!("put account{to} {amount} --if nothing"),
        _ => {}
    }
    let [first, second] = halves;
    ["begin".to_owned(), first, second, "commit".to_owned()]
}

fn fault(rng: &mut Rng) -> String {
    let [node, other] = [(); 2].map(|()| format!("node{}", 1 + rng.below(6)));
    match rng.below(12) {
        0 | 1 => format!("kill {node}"),
        2 => format!("pause {node}"),
        3 => format!("partition {node},{other}"),
        4 => "drop 20%".to_owned(),
        5 => "latency uniform:1,60".to_owned(),
        6 => "advance 1s".to_owned(),
        7 | 8 => "heal".to_owned(),
        _ => format!("restart {node}; restart {other}"),
    }
}

/// Returns true for the error of a commit that has written nothing, because a step failed with
/// `code`.
pub(crate) fn is_spoiled_commit(error: &Value, code: &str) -> bool {
    let message = error["message"].as_str().unwrap_or_default();
    error["command"] == "commit" && message.contains(&format!("failed ({code})"))
}

/// Returns the sum in the answer to [`AUDIT`].
pub(crate) fn sum(audit: &Value) -> i64 {
    let balance =
        |account: &Value| account["value"].as_str().and_then(|value| value.parse::<i64>().ok());
    // In a transaction, the list has another name.
    let accounts = audit["results"].as_array().or(audit["keys"].as_array()).unwrap();
    accounts.iter().map(|account| balance(account).unwrap_or_else(|| panic!("{audit}"))).sum()
}

pub(crate) const OPENING: &str =
    "mput account0 100 account1 100 account2 100 account3 100 account4 100 closed yes";
pub(crate) const AUDIT: &str = "mget account0 account1 account2 account3 account4";
pub(crate) const TOTAL: i64 = 500;
const ACCOUNTS: u64 = 5;
