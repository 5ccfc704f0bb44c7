//! `kill --random N`, whose nodes come from the seed.

use std::collections::BTreeSet;

use crate::cli::{json, run, text};

/// Returns the nodes that the last command has killed, in a cluster of five.
fn killed(commands: &str, seed: u64) -> Vec<String> {
    let (replies, _) = json(commands, &["--nodes", "5", "--seed", &seed.to_string()]);
    let results = replies.last().and_then(|reply| reply["results"].as_array()).expect("results");
    results.iter().map(|result| result["node"].as_str().expect("a name").to_owned()).collect()
}

#[test]
fn seed_draws_among_the_running_nodes() {
    let mut seen = BTreeSet::new();
    for seed in 1..=10 {
        let names = killed("kill node1; kill --random 2", seed);
        assert!(names.len() == 2 && names[0] != names[1], "{names:?}");
        seen.extend(names);
    }
    assert_eq!(Vec::from_iter(seen), ["node2", "node3", "node4", "node5"]);
}

#[test]
fn other_commands_do_not_change_the_draw() {
    let expected = killed("kill --random 3", 1);
    for before in
        ["fill 20; advance 1s", "kill --random 0", "kill --random 6", "kill --random 2; back"]
    {
        assert_eq!(killed(&format!("{before}; kill --random 3"), 1), expected, "{before}");
    }
}

#[test]
fn last_names_the_drawn_node() {
    let (_, errors) = json("kill --random 1 --power-loss; restart @last", &[]);
    assert!(errors.iter().all(|error| error["ok"] != false), "{errors:?}");
}

#[test]
fn none_is_allowed_and_too_many_are_not() {
    assert_eq!(text(&run("kill --random 0", &[]).stdout), "Killed no node.\n");
    for line in ["kill --random 1000", "kill node1 --random 1", "kill"] {
        assert_eq!(json(line, &[]).1[0]["code"], "KV-E401", "{line}");
    }
}
