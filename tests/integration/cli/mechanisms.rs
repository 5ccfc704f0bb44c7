//! The settings `phi`, `hints` and `repair`, with which a lab isolates one mechanism.

use kvsim_core::protocol::membership::MembershipOptions;
use kvsim_core::types::Duration;
use kvsim_sim::api::{ClusterConfig, PHI_THRESHOLDS};
use serde_json::Value;

use crate::cli::{json, kvsim, run, text};

/// Returns the last reply of a script that has no error.
fn last(script: &str, flags: &str) -> Value {
    let (mut replies, errors) = json(script, &flags.split_whitespace().collect::<Vec<_>>());
    assert!(errors.iter().all(|error| error["ok"] != false), "{flags}: {errors:?}");
    replies.pop().unwrap()
}

fn gossip(phi: u8) -> MembershipOptions {
    ClusterConfig { phi, ..ClusterConfig::default() }.agent_options().membership
}

#[test]
fn limits_of_phi_follow_from_the_timing() {
    let (least, most) = PHI_THRESHOLDS.into_inner();
    let notices_isolation = |phi| gossip(phi).isolation < gossip(phi).conviction();
    assert!(notices_isolation(least) && !notices_isolation(least - 1));

    // The worst case has the most nodes, and heartbeats that came as slowly as counts.
    let is_seen_in_time = |phi| {
        let mut options = gossip(phi);
        options.detector.least_mean = options.detector.most_mean;
        options.detection_bound(1_024) <= Duration::from_secs(10)
    };
    assert!(is_seen_in_time(most) && !is_seen_in_time(most + 1));
}

#[test]
fn cluster_works_at_both_limits_of_phi() {
    for phi in [3, 12] {
        for nodes in [4, 40] {
            let flags = format!("--phi {phi} --nodes {nodes} --vnodes 4");
            let script = "clients --keys 9; advance 15s; sweep hedge 10ms --seeds 1";
            let (replies, _) = json(script, &flags.split(' ').collect::<Vec<_>>());
            let run = &replies[2]["runs"][0];
            assert_eq!([&run["false_deaths"], &run["failed"]], [0, 0], "{flags}");

            let members = last("kill node2; wait failover; check; members", &flags);
            let views = members["members"].as_array().unwrap().iter();
            assert!(views.filter(|view| view["id"] == "node2").all(|view| view["state"] == "down"));
            assert_eq!(last("kill node2; removenode node2 --force; check", &flags)["ok"], true);
        }
    }
}

#[test]
fn without_hints_none_is_kept_or_promised() {
    let script = "kill node3; wait failover; put a 1; explain put b 1; restart node3; advance 5s";
    for (hints, is_on) in [("on", true), ("off", false)] {
        let output = text(&run(script, &["--hints", hints]).stdout);
        assert_eq!(output.contains(" a hint"), is_on, "{output}");
        let metrics = last(&format!("{script}; metrics"), &format!("--hints {hints}"));
        assert_eq!(metrics["hints"]["created"] != 0, is_on, "{metrics}");
    }
}

#[test]
fn hint_without_room_is_not_promised() {
    // Each of the two coordinators has room for 10,000 hints.
    let script = "kill node3; wait failover; fill 25000; put a 1; explain put b 1";
    let output = text(&run(script, &[]).stdout);
    assert!(output.contains("(node3 is down)") && !output.contains(" a hint"), "{output}");
}

#[test]
fn repair_runs_at_its_period() {
    let script = "kill node3; put a 1; restart node3; advance 70s; metrics";
    for (period, passes) in [("off", 0), ("60s", 1), ("20s", 3)] {
        let metrics = last(script, &format!("--hints off --repair {period}"));
        assert_eq!(metrics["repair_passes"], passes, "{metrics}");
    }
}

#[test]
fn tombstones_wait_for_a_typed_repair() {
    let script = "put a 1; del a; advance 3m; repair";
    let purges = |period| text(&run(script, &["--repair", period]).stdout).contains("Purged");
    assert_eq!([purges("off"), purges("60s")], [true, false]);
}

#[test]
fn change_replays_the_session_and_can_be_undone() {
    let session = "kill node3; wait failover; put a 1; config hints off";
    assert_eq!(last(&format!("{session}; metrics"), "")["hints"]["created"], 0);
    assert_eq!(last(&format!("{session}; back; metrics"), "")["hints"]["created"], 1);
}

#[test]
fn directory_does_not_store_them() {
    let folder = tempfile::tempdir().unwrap();
    let session = |flags: &[&str]| {
        let output = kvsim(folder.path()).args(["--data-dir", "d"]).args(flags).output().unwrap();
        text(&[output.stdout, output.stderr].concat())
    };
    session(&["--phi", "4", "-c", "config repair off; put a 1"]);
    let output = session(&["-c", "config phi; config repair; config phi 5"]);
    assert!(output.contains("phi 8") && output.contains("repair 60s"), "{output}");
    assert!(output.contains("start kvsim again with `--phi 5`"), "{output}");
    assert!(session(&["--phi", "5", "-c", "config phi"]).contains("phi 5"));
}

#[test]
fn only_the_simulator_takes_them() {
    for program in ["node", "benchmark", "client", "--engine=etcd"] {
        for flag in ["--phi=4", "--hints=off", "--repair=off"] {
            let output = kvsim(&std::env::temp_dir()).args([program, flag]).output().unwrap();
            assert_eq!(output.status.code(), Some(2), "{program} {flag}: {output:?}");
        }
    }
}
