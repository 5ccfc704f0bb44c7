//! A command on many nodes, or after many requests, gives a total and an example instead of a list.

use crate::cli::{json, run, text};

const CLIENTS: &str = "clients --consistency one --keys 20 --rate 300";

/// Returns what `command` prints after `session`.
fn printed_by(command: &str, session: &str, flags: &[&str]) -> String {
    let output = run(&format!("{session}; clock; {command}; clock"), flags);
    let all = text(&output.stdout);
    let mut parts = all.split_inclusive('\n').skip_while(|line| !line.contains("event hash"));
    parts.next();
    parts.take_while(|line| !line.contains("event hash")).collect()
}

#[test]
fn heal_counts_the_conflicts_that_were_not_shown() {
    let split = format!("{CLIENTS}; partition node1; advance 2s; clients stop");
    let (replies, _) = json(&format!("{split}; check"), &[]);
    let total = replies.last().unwrap()["conflict_count"].as_u64().unwrap();
    assert!(total > 20, "{total}");

    let healed = printed_by("heal", &split, &[]);
    assert!(healed.contains(&format!("There were {total} conflicts")), "{healed}");
    assert_eq!(healed.matches("Hidden by").count(), 1, "{healed}");
    let again = printed_by("heal", &format!("{split}; heal; partition node1"), &[]);
    assert!(!again.contains("onflict"), "{again}");
}

#[test]
fn commands_on_many_nodes_fit_a_few_lines() {
    for (session, command, total) in [
        ("", "kill zone:a", "Killed 8 nodes (node1, node4, node7 and 5 more)."),
        ("", "kill all --power-loss", "Cut the power of 24 nodes"),
        ("kill all --power-loss", "restart all", "which no node has on disk.\nRestarted 24 nodes"),
        ("", "pause zone:a", "This applies to 8 nodes"),
        ("", "partition zone:a", "[node1, node4, node7 and 5 more]"),
        ("slow all 2x; kill zone:a", "heal", "Ended 24 faults"),
    ] {
        let session = format!("{CLIENTS}; advance 250ms; {session}");
        let printed = printed_by(command, &session, &["--nodes=24", "--zones=3"]);
        assert!(printed.contains(total) && printed.lines().count() <= 7, "{command}: {printed}");
    }
}

#[test]
fn restart_counts_only_writes() {
    let restart = |session| printed_by("restart node1", &format!("{session}; kill node1"), &[]);
    assert_eq!(restart(""), "node1 is up. Its log had no writes to recover.\n");
    assert_eq!(restart("put a 1; del a"), "node1 is up, and recovered 2 writes from its log.\n");
}

#[test]
fn goto_zero_returns_to_the_start() {
    for session in ["put a 1; advance 1s", "kill node1", ""] {
        let (replies, errors) = json(&format!("clock; {session}; goto 0; clock; nodes"), &[]);
        let [first, .., last, nodes] = &replies[..] else { panic!("{errors:?}") };
        assert_eq!(first, last, "{session}");
        assert_eq!(nodes["nodes"][0]["state"], "up");
    }
}
