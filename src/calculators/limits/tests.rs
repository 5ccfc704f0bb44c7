use crate::calculators::testing::{ask, ask_json, assert_refused};

/// One replica answers in 2 ms, all others in 152 ms. They have a write 73 ms after the first has acknowledged it.
const WAN: &str = "compare --reads all --preset wan --delays 'w=1 a=1 r=1 s=1' --trials 2k --replicas 1,2,3";

#[test]
fn each_limit_changes_the_choice() {
    for (limits, choice) in [
        ("--stale 0%", "Choose N=1 R=1 W=1. It does not survive"),
        ("--survive 1", "Choose N=3 R=1 W=2"),
        ("--survive 1 --stale 1% --within 80ms", "Choose N=3 R=1 W=2"),
        ("--survive 1 --write-p999 5ms", "No choice"),
        ("--survive 1 --write-p99 5", "No choice"),
        ("--survive 1 --stale 0 --read-p99 5", "No choice"),
        ("--survive 1 --stale 0%", "Choose N=3 R=2 W=2"),
        ("--survive 1 --stale 0% --read-p999 5ms", "No choice"),
    ] {
        let headline = ask(&format!("{WAN} {limits}")).unwrap().headline;
        assert!(headline.starts_with(choice), "{limits}: {headline}");
    }
}

#[test]
fn rejected_choices_have_reasons() {
    let answer = ask_json(&format!("{WAN} --survive 1 --read-p999 5ms"));
    let rows = answer["rows"].as_array().unwrap();
    assert_eq!(rows.len(), 1 + 4 + 9);
    assert!(rows.iter().all(|row| row["possible"] == (row["reason"] == "")));
    assert_eq!(rows.iter().rposition(|row| row["cheapest"] == true), Some(0));
    assert_eq!(rows[13]["reason"], "read p99.9 is 152 ms, fails with 1 dead node");
}

/// N=2 R=1 W=1 answers with one dead node, but that node may have had the only copy of a write.
#[test]
fn survive_limit_requires_durable_writes() {
    let answer = ask_json("compare --survive 2 --trials 1k");
    let rows = answer["rows"].as_array().unwrap();
    assert!(rows.iter().filter(|row| row["possible"] == true).all(|row| row["n"] == 5 && row["w"] == 3));
    let risky = rows.iter().find(|row| row["n"] == 3 && row["r"] == 1 && row["w"] == 1).unwrap();
    assert_eq!(risky["reason"], "can lose a write with 1 dead node");
}

#[test]
fn unsupported_replica_count_is_named() {
    let says_so = |flags: &str| {
        ask(&format!("compare --trials 1k {flags}")).unwrap().headline.contains("supports at most 7 replicas")
    };
    assert_eq!(["--survive 3", "--survive 4", "--replicas 8"].map(says_so), [false, true, true]);
}

#[test]
fn close_limit_gets_a_warning() {
    let warns = |limits| ask(&format!("{WAN} {limits}")).unwrap().remarks.concat().contains("sampling error");
    assert_eq!(["--survive 1 --read-p999 2ms", "--survive 1 --stale 0%"].map(warns), [true, false]);
}

#[test]
fn tiny_stale_limit_needs_more_trials() {
    assert_refused(&format!("{WAN} --stale 0.1%"), "raise --trials");
}
