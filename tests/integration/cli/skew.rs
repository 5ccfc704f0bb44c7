//! A write under a wrong clock is lost, or the output says what saved it.

use crate::cli::{json, run, text};

/// With five nodes, node3 is no replica of apple, so it has not seen the first write.
const FIVE_NODES: &[&str] = &["--nodes", "5"];
const FIRST_WRITE: &str = "advance 2s; put apple red";

#[test]
fn later_write_loses_or_reports_its_retry() {
    for (skew, is_saved) in
        [("-100ms", false), ("-490ms", false), ("-510ms", true), ("-1s; advance 700ms", true)]
    {
        for put in ["put", "explain put"] {
            let commands = format!(
                "{FIRST_WRITE}; skew node3 {skew}; {put} apple green --via node3; get apple"
            );
            let (answers, errors) = json(&commands, FIVE_NODES);
            let [.., write, read] = &answers[..] else { panic!("{errors:?}") };
            assert_eq!(read["value"] == "green", is_saved, "{commands}");
            assert_eq!(write["retried_for_skew"] == true, is_saved, "{commands}");
        }
    }
}

#[test]
fn only_retried_writes_name_the_rule() {
    for (write, is_retried) in [
        ("put apple green", true),
        ("explain put apple green", true),
        ("del apple", true),
        ("mput pear green apple green", true),
        ("put pear green", false),
    ] {
        let commands = format!("{FIRST_WRITE}; skew node3 -1s; {write} --via node3");
        let output = text(&run(&commands, FIVE_NODES).stdout);
        assert_eq!(output.contains("Cassandra has no such rule"), is_retried, "{output}");
    }
}

#[test]
fn skew_says_that_a_clock_stops_at_zero() {
    let early = text(&run("skew node3 -2s", &[]).stdout);
    assert!(early.contains("the full skew needs `advance 2s`"), "{early}");
    let later = text(&run("advance 2s; skew node3 -2s", &[]).stdout);
    assert!(!later.contains("note:"), "{later}");
}
