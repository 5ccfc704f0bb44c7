//! Planning a cluster: nodes of several sizes, plans of several steps, and their pictures.

use std::fs;

use serde_json::Value;

use crate::cli::{json, kvsim, objects, run, text};

fn number(value: &Value) -> f64 {
    value.as_f64().unwrap_or_else(|| panic!("{value} is not a number"))
}

#[test]
fn each_step_of_a_plan_is_what_really_moves() {
    let cases = [
        ("", "addnode n7 n8 n9", "addnode n7; addnode n8; addnode n9"),
        (
            "",
            "addnode x y --weight 2 --zone d",
            "addnode x --weight 2 --zone d; addnode y --weight 2 --zone d",
        ),
        (
            "",
            "removenode node5 node1 node2",
            "removenode node5; removenode node1; removenode node2",
        ),
        ("kill node3", "removenode node1 node3", "removenode node3 --force; removenode node1"),
    ];
    for (fault, plan, steps) in cases {
        let commands = format!("fill 500; {fault}; plan {plan}; {steps}; show");
        let (replies, errors) = json(&commands, &["--zones=2,2,2"]);
        let planned = replies.iter().position(|reply| reply["command"] == "plan");
        let [plan, changes @ .., show] = &replies[planned.expect("a plan")..] else {
            panic!("{errors:?}")
        };
        let steps = plan["steps"].as_array().unwrap();
        assert_eq!(steps.len(), changes.len(), "{commands}: {errors:?}");

        let mut total = [0.0, 0.0];
        for (step, change) in steps.iter().zip(changes) {
            for field in ["node", "zone", "copied"] {
                assert_eq!(step[field], change[field], "{field} of {commands}");
            }
            let pairs = change["pairs"].as_array().unwrap();
            let bytes: f64 = pairs.iter().map(|pair| number(&pair["bytes"])).sum();
            assert_eq!(number(&step["bytes"]), bytes, "{commands}");
            total = [total[0] + number(&change["copied"]), total[1] + bytes];
        }
        assert_eq!([number(&plan["copied"]), number(&plan["bytes"])], total);
        let last = steps.last().unwrap();
        assert_eq!(last["balance_after"]["max_over_mean"], show["max_over_mean"], "{commands}");
    }
}

#[test]
fn plan_that_would_fail_at_a_later_step_is_refused() {
    for (plan, code) in [("addnode n7 node2", "E134"), ("removenode node1 node2 node3", "E302")] {
        let output = run(&format!("fill 10; plan {plan}"), &[]);
        assert!(text(&output.stderr).contains(code), "{output:?}");
    }
}

#[test]
fn large_node_is_as_busy_as_a_small_one() {
    let commands = "addnode big --weight 2; clients --rate 600 --mix 100/0; advance 2s; nodes";
    let (replies, _) = json(commands, &["--nodes=8", "--replicas=1", "--capacity=200"]);
    let nodes = &replies.iter().find(|reply| reply["command"] == "nodes").unwrap()["nodes"];
    let cost_of = |name: &str| {
        let node = nodes.as_array().unwrap().iter().find(|node| node["id"] == name).unwrap();
        number(&node["utilisation"]) / number(&node["requests_per_second"])
    };
    let ratio = cost_of("node1") / cost_of("big");
    assert!((1.9..2.1).contains(&ratio), "{ratio}");
}

#[test]
fn cache_grows_with_the_weight_however_the_node_starts() {
    let folder = tempfile::tempdir().unwrap();
    let capacities = |commands: &str| {
        let mut command = kvsim(folder.path());
        let output = command.args(["--data-dir=d", "--format=json", "-c", commands]).output();
        let replies = objects(&output.unwrap().stdout);
        let caches = replies.iter().filter(|reply| reply["command"] == "cache");
        caches.map(|cache| number(&cache["shards"][0]["capacity"])).collect::<Vec<_>>()
    };
    let first = "addnode big --weight 2; cache big; config cache-entries 50; cache big; \
                 cache node1; kill big; restart big; cache big";
    assert_eq!(capacities(first), [2_000.0, 100.0, 50.0, 100.0]);
    assert_eq!(capacities("cache big"), [100.0]);
}

#[test]
fn change_says_its_time_only_with_a_bandwidth() {
    let times = |flags: &[&str]| {
        let output = run("fill 100; addnode n4; removenode node1", flags);
        text(&output.stdout).matches("\nIt took ").count()
    };
    assert_eq!(times(&["--capacity=1000"]), 0);
    assert_eq!(times(&["--capacity=1000", "--bandwidth=1KB/s"]), 2);
}

#[test]
fn moved_adds_up_all_changes() {
    let commands =
        "fill 100; addnode n4; removenode node1; sweep vnodes 128 --seeds 1 --measure moved";
    let (replies, _) = json(commands, &[]);
    let copied = number(&replies[1]["copied"]) + number(&replies[2]["copied"]);
    assert_eq!(number(&replies[3]["runs"][0]["moved"]), copied);
}

#[test]
fn save_draws_the_last_picture_and_says_which() {
    let cases = [
        ("", "the keys that the last ring change moved", "hash mod N"),
        ("show", "the bars of the last `show`", "The copies of 200 keys"),
        ("kill node1; show", "the bars of the last `show`", ">down<"),
        ("balance", "the bars of the last `balance`", ">node4<"),
        ("balance --rings 2", "the bars of the last `balance`", ">hash mod N<"),
        ("plan addnode n5 n6", "before and after the last `plan`", ">0 → "),
        ("show; ring", "It shows the ring.", "node4"),
    ];
    for (command, subject, drawn) in cases {
        let folder = tempfile::tempdir().unwrap();
        let commands = format!("fill 200; addnode node4; {command}; save p.svg");
        let output = kvsim(folder.path()).args(["-c", &commands]).output().unwrap();
        assert!(text(&output.stdout).contains(subject), "{output:?}");
        let svg = fs::read_to_string(folder.path().join("p.svg")).unwrap();
        assert!(svg.contains(drawn) && !svg.contains("NaN"), "{command}: {svg}");
    }
}

#[test]
fn plan_says_why_the_change_may_differ() {
    let missed = "kill node1; fill 200; restart node1";
    let flags = ["--hints", "off", "--repair", "off"];
    let plan = |before: &str| run(&format!("{before}; plan addnode x y"), &flags);
    let total = |before: &str| {
        let output = text(&plan(before).stdout);
        output.lines().find(|line| line.contains("total")).map(str::to_owned).unwrap()
    };

    assert!(text(&plan(missed).stdout).contains("The senders lack"));
    assert_eq!(total(missed), total("fill 200"));
    assert!(text(&plan("fill 200; kill node1").stdout).contains("the change may be refused"));
    assert!(!text(&plan("fill 200").stdout).contains(", so "));

    // No node that stays can be asked for its load.
    let output = run("fill 10; kill node1; plan removenode node2", &["--nodes", "2"]);
    assert!(output.status.success() && !text(&output.stdout).contains("fullest"), "{output:?}");
}
