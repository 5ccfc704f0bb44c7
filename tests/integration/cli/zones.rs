//! Zones in flags, data directories and saved files. The scripts `zones`, `zone_changes` and
//! `zone_mistakes` show the output of the commands.

use std::fs;
use std::net::TcpListener;
use std::path::Path;

use kvsim_core::KeyValueStore;
use serde_json::{Value, json};
use tempfile::tempdir;

use super::directory::{image, on_directory};
use crate::cli::{json, kvsim, objects, run, text};

/// Returns the zones in a reply to `nodes`, such as `a b c`.
fn zones(reply: &Value) -> String {
    let nodes = reply["nodes"].as_array().unwrap();
    let zones: Vec<_> = nodes.iter().map(|node| node["zone"].as_str().unwrap_or("-")).collect();
    zones.join(" ")
}

/// Runs commands on the directory `d`, and returns the replies.
fn session(folder: &Path, commands: &str, flags: &[&str]) -> Vec<Value> {
    let (code, out, said) =
        on_directory(folder, commands, &[flags, &["--format", "json"]].concat());
    assert_eq!(code, Some(0), "{out}{said}");
    objects(out.as_bytes())
}

#[test]
fn flag_gives_a_count_or_sizes() {
    for (flags, expected) in [
        (&["--zones", "3", "--nodes", "7"][..], "a b c a b c a"),
        (&["--zones", "1,2,2"], "a b b c c"),
        (&["--zones", "4"], "a b c d"),
        (&["--zones", "1"], "- - -"),
    ] {
        assert_eq!(zones(&json("nodes", flags).0[0]), expected, "{flags:?}");
    }
}

#[test]
fn bad_flag_creates_nothing() {
    for (flags, problem) in [
        (&["--zones", "0"][..], "from 1 to 26"),
        (&["--zones", "27"], "from 1 to 26"),
        (&["--zones", "1,0,2"], "such as 1,4,4"),
        (&["--zones", "a,b"], "such as 1,4,4"),
        (&["--zones", "2,2", "--nodes", "5"], "needs 4 nodes, not 5"),
        (&["--zones", "4", "--nodes", "3"], "needs 4 nodes, not 3"),
        (&["--zones", "1000,1000"], "more than 1024 nodes"),
    ] {
        let folder = tempdir().unwrap();
        let (code, _, said) = on_directory(folder.path(), "put a 1", flags);
        assert!(code == Some(2), "{flags:?}: {said}");
        assert!(said.contains(problem), "{flags:?}: {said}");
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 0);
    }
}

#[test]
fn one_zone_changes_no_output() {
    let commands = "fill 50; addnode x; nodes; where key1; ring key1; kill x; show; leader";
    let (plain, zoned) = (run(commands, &[]), run(commands, &["--zones", "1"]));
    assert_eq!(text(&plain.stdout), text(&zoned.stdout));
    assert!(!text(&plain.stdout).contains("zone"));
}

#[test]
fn zones_persist_in_the_directory() {
    let folder = tempdir().unwrap();
    let commands = "fill 50; addnode x --zone west; kill zone:b; where key1";
    let before = session(folder.path(), commands, &["--zones", "1,2,2"]);

    let after = session(folder.path(), "where key1; nodes; check; addnode y; back; nodes", &[]);
    assert_eq!(after[0]["replicas"], before[3]["replicas"]);
    assert_eq!([zones(&after[1]), zones(&after[5])], ["a b b c c west"; 2]);
}

#[test]
fn flag_must_agree_with_the_directory() {
    let folder = tempdir().unwrap();
    session(folder.path(), "put a 1", &["--zones", "1,2"]);
    session(folder.path(), "get a", &["--zones", "2"]);

    let (code, _, said) = on_directory(folder.path(), "put a 2", &["--zones", "3"]);
    let message = "`--zones 3` contradicts d, which has 1 node in zone a, 2 nodes in zone b";
    assert!(code != Some(0), "{said}");
    assert!(said.contains(message), "{said}");
    assert_eq!(session(folder.path(), "get a", &[])[0]["value"], "1");
}

#[test]
fn library_and_node_refuse_a_directory_with_zones() {
    let folder = tempdir().unwrap();
    session(folder.path(), "put a 1", &["--zones", "3"]);
    let directory = folder.path().join("d");
    let data = || {
        let mut files = image(&directory);
        files.retain(|(path, _)| !path.ends_with("LOCK"));
        files
    };
    let before = data();

    let error = KeyValueStore::builder().directory(&directory).build().unwrap_err();
    assert_eq!(error.code(), "KV-E106");
    let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port().to_string();
    let node = kvsim(folder.path()).args(["node", &port, "--data-dir", "d"]).output().unwrap();
    assert!(text(&node.stderr).contains("KV-E106"), "{}", text(&node.stderr));
    assert!(data() == before);
}

#[test]
fn saved_script_keeps_zones() {
    let folder = tempdir().unwrap();
    let commands = "addnode x --zone west; addnode y; kill zone:b; save s.kvsim";
    kvsim(folder.path()).args(["--zones", "1,2,2", "-c", commands]).assert().success();

    let script = fs::read_to_string(folder.path().join("s.kvsim")).unwrap();
    fs::write(folder.path().join("s.kvsim"), script + "nodes\n").unwrap();
    let replay = kvsim(folder.path()).args(["run", "s.kvsim", "--format", "json"]).output();
    let nodes = objects(&replay.unwrap().stdout).pop().unwrap();
    assert_eq!(zones(&nodes), "a b b c c west a");
    assert_eq!(nodes["nodes"][1]["state"], "down");
}

#[test]
fn script_of_a_recovered_cluster_keeps_zones() {
    let folder = tempdir().unwrap();
    session(
        folder.path(),
        "addnode x --zone west --weight 0.3; removenode node1",
        &["--zones", "3"],
    );
    let before = session(folder.path(), "nodes; save s.kvsim", &[]);

    let script = fs::read_to_string(folder.path().join("s.kvsim")).unwrap();
    fs::write(folder.path().join("s.kvsim"), script + "nodes\n").unwrap();
    let replay = kvsim(folder.path())
        .args(["run", "s.kvsim", "--format", "json", "--engine", "sim"])
        .output();
    let after = objects(&replay.unwrap().stdout).pop().unwrap();
    assert_eq!(zones(&after), "b c west");
    assert_eq!(after["nodes"][2]["tokens"], before[0]["nodes"][2]["tokens"]);
}

#[test]
fn header_with_zones_needs_the_simulator() {
    let folder = tempdir().unwrap();
    fs::write(folder.path().join("s.kvsim"), "# with: --zones 3\nnodes\n").unwrap();
    let run = |engine| kvsim(folder.path()).args(["run", "s.kvsim", "--engine", engine]).assert();
    run("sim").success();
    let refused = run("kvsim").failure();
    assert!(text(&refused.get_output().stderr).contains("only a simulated cluster"));
}

/// All nodes are in zone `a` then, but whoever names it does not mean the whole cluster.
#[test]
fn cluster_without_zones_refuses_a_zone() {
    let (replies, errors) = json("kill zone:a; nodes", &[]);
    assert!(errors[0].to_string().contains("this cluster has no zones"), "{errors:?}");
    assert_eq!(replies[0]["nodes"][0]["state"], "up");
}

#[test]
fn leader_warns_of_the_zones_that_it_cannot_lose() {
    for (layout, warning) in
        [("3", None), ("2", Some("a")), ("3,3,3", None), ("1,4,4", None), ("1,4,1", Some("b"))]
    {
        let (replies, _) = json("leader", &["--zones", layout]);
        assert_eq!(replies[0]["critical_zone"].as_str(), warning, "{layout}");

        for zone in ["a", "b"] {
            let commands = format!("kill zone:{zone}; advance 10s; leader");
            let (replies, _) = json(&commands, &["--zones", layout]);
            assert_eq!(replies[2]["leader"].is_null(), warning == Some(zone), "{layout} {zone}");
        }
    }
}

/// The warning must agree with what the loss of each zone does, and a plan with its change.
#[test]
fn change_warns_of_the_zones_that_keys_cannot_lose() {
    for (layout, setup, change, force, critical) in [
        ("3", "kill node1; removenode node1 --force", "addnode x", "", json!(["b"])),
        ("3", "kill node1; removenode node1 --force", "addnode x --zone a", "", Value::Null),
        ("2,2,1", "nodes", "removenode node5", "", json!(["a", "b"])),
        ("2,2,1", "nodes", "removenode node1", "", Value::Null),
        ("1,2,2", "kill zone:c", "removenode node4 node5", "--force", json!(["b"])),
    ] {
        let commands = format!("fill 50; {setup}; plan {change}; {change} {force}");
        let (replies, _) = json(&commands, &["--zones", layout]);
        for reply in &replies[replies.len() - 2..] {
            assert_eq!(reply["critical_zones"], critical, "{reply}");
            assert_eq!(reply["warnings"].is_null(), critical.is_null(), "{reply}");
        }

        let (replies, _) = json(&format!("{commands}; kill zone:b; show"), &["--zones", layout]);
        let no_quorum = &replies.last().unwrap()["availability"]["no_quorum"];
        assert_eq!(no_quorum == 0, critical.is_null(), "{commands}");
    }
}

/// The command that began the change has failed, so the warning comes with the late report.
#[test]
fn stuck_removal_warns_when_it_ends() {
    let commands = "fill 50; kill node3 --at reading\nremovenode node3\nremovenode node3 --force";
    let folder = tempdir().unwrap();
    fs::write(folder.path().join("s.kvsim"), commands).unwrap();
    let arguments = ["run", "s.kvsim", "--zones", "2,1", "--replicas", "2"];
    let output = kvsim(folder.path()).args(arguments).output().unwrap();
    assert!(text(&output.stderr).contains("KV-E301"), "{}", text(&output.stderr));
    assert_eq!(text(&output.stdout).matches("losing zone a").count(), 1);
}

#[test]
fn plan_shows_the_keys_that_each_node_would_hold() {
    let commands = "plan addnode x --zone west; addnode x --zone west; nodes";
    let (replies, _) = json(commands, &["--nodes", "6"]);
    let shares = |rows: &Value, field: &str| -> Vec<f64> {
        rows.as_array().unwrap().iter().map(|row| row[field].as_f64().unwrap()).collect()
    };
    let planned = shares(&replies[0]["members"], "pending_effective");
    assert_eq!(planned, shares(&replies[2]["nodes"], "owns"));
    assert_eq!(planned.last(), Some(&1.0));
}
