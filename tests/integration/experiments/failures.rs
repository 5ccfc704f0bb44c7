//! Dead nodes, lost messages, partitions and wrong clocks.

use std::f64::consts::LN_10;

use super::{SEEDS, Session, assert_near, list, mean, number, sweep};

#[test]
fn quorum_survives_a_dead_node() {
    for seed in SEEDS {
        // node1 is the leader.
        for (nodes, victim) in [(3, "node1"), (3, "node2"), (6, "node1"), (6, "node5")] {
            let commands = format!(
                "clients --rate 500 --keys 100 --for 5s; advance 500ms; kill {victim}; advance 6s"
            );
            let session = Session::run(seed, &format!("--nodes {nodes}"), &commands);

            // Only the few requests that the victim was coordinating may fail.
            let failures = session.total("failures");
            if failures > 0.0 {
                let error = &session.report()["frequent_error"];
                assert!(error.to_string().contains("died while coordinating"), "{error}");
                assert!(failures == number(&error["count"]), "{failures}");
                assert!(failures <= 3.0, "{failures}");
            }
        }
    }
}

/// The dead nodes are drawn without replacement, so the number of them among a key's replicas is
/// hypergeometric, whatever the ring looks like.
#[test]
fn lost_quorums_are_hypergeometric() {
    const NODES: u32 = 10;
    for replicas in [3, 5] {
        let flags = format!("--nodes {NODES} --replicas {replicas} --vary dead 1 2 4 6 --seeds 8");
        let runs = sweep(&flags, "fill 200; kill --random {dead}");
        for dead in [1, 2, 4, 6] {
            let ways = |hit| choose(dead, hit) * choose(NODES - dead, replicas - hit);
            let fatal: f64 = (replicas / 2 + 1..=replicas).map(ways).sum();
            let expected = 100.0 * fatal / choose(NODES, replicas);
            let found = mean(&runs, ("dead", dead), "no_quorum_share_percent");
            assert_near(found, expected, 20.0);
        }
    }
}

/// Returns the binomial coefficient.
fn choose(from: u32, count: u32) -> f64 {
    (0..count).map(|taken| f64::from(from.saturating_sub(taken)) / f64::from(taken + 1)).product()
}

#[test]
#[ignore = "slow"]
fn three_zones_survive_the_loss_of_one() {
    for seed in SEEDS {
        // Zone a has the leader.
        for zone in ["a", "b"] {
            let commands = format!(
                "fill 200; clients --rate 500 --for 5s; advance 500ms; kill zone:{zone}; \
                 advance 6s; show"
            );
            let session = Session::run(seed, "--nodes 9 --zones 3", &commands);
            assert_eq!(session.last("show")["availability"]["no_quorum"], 0);

            // Only requests that a dead node was coordinating may fail.
            let failures = session.total("failures");
            if failures > 0.0 {
                let error = &session.report()["frequent_error"];
                assert!(error.to_string().contains("died while coordinating"), "{error}");
                assert_eq!(failures, number(&error["count"]));
            }
        }

        // Of the 84 sets of three nodes, 19 have at least two dead ones.
        let commands = "fill 1000; kill node1; kill node4; kill node7; show";
        let session = Session::run(seed, "--nodes 9", commands);
        let no_quorum = number(&session.last("show")["availability"]["no_quorum"]);
        assert_near(no_quorum, 1_000.0 * 19.0 / 84.0, 25.0);
    }
}

#[test]
#[ignore = "slow"]
fn lost_messages_only_lengthen_the_tail() {
    for seed in SEEDS {
        for flags in ["", "--nodes 6", "--nodes 5 --replicas 5"] {
            let [healthy, lossy @ ..] = [0, 2, 5, 10].map(|percent| {
                let commands =
                    format!("drop {percent}%; clients --rate 1000 --keys 100 --for 1s; advance 3s");
                Session::run(seed, flags, &commands)
            });
            for session in lossy {
                assert_eq!(session.total("failures"), 0.0);
                assert!(session.total("p99_us") > 2.0 * healthy.total("p99_us"));
                assert_near(session.total("p50_us"), healthy.total("p50_us"), 30.0);
            }
        }
    }
}

#[test]
fn join_gives_an_isolated_node_no_quorum() {
    for seed in SEEDS {
        // node1 is the first leader, and the joiner's first choice of a contact.
        for (nodes, isolated) in [(3, "node3"), (3, "node1"), (4, "node2")] {
            let puts = |via: &str| -> String {
                (0..10).map(|key| format!("put {via}:{key} 1 --via {via}; ")).collect()
            };
            let commands = format!(
                "partition {isolated}; advance 5s; addnode new; {}{}heal; check",
                puts(isolated),
                puts("new")
            );
            let session = Session::run_with_errors(seed, &format!("--nodes {nodes}"), &commands);

            let written: Vec<_> = session.all("put").iter().map(|put| put["key"].clone()).collect();
            let expected: Vec<_> = (0..10).map(|key| format!("new:{key}")).collect();
            assert_eq!(written, expected);
            assert_eq!(session.errors.len(), 10, "{:?}", session.errors);
            assert_eq!(session.last("check")["ok"], true);
        }
    }
}

/// The later write wins, as on a single server, so no write is lost.
#[test]
fn all_commands_report_one_conflict() {
    for seed in SEEDS {
        for replicas in [3, 5] {
            for (first, second) in [("node1", "node2"), ("node3", "node1")] {
                let flags = format!("--nodes {replicas} --replicas {replicas} --write one");
                let commands = format!(
                    "partition node1; put cart eggs --via {first}; put cart tea --via {second}; \
                     heal; get cart --consistency all; metrics; check; check --history"
                );
                let session = Session::run(seed, &flags, &commands);
                let [.., heal, get, metrics, check, verdict] = &session.replies[..] else {
                    panic!("{:?}", session.replies)
                };

                assert_eq!(get["value"], "tea");
                assert_eq!(list(&heal["conflicts"]).len(), 1, "{heal}");
                for reply in [metrics, check, verdict] {
                    let counts = [&reply["conflict_count"], &reply["lost_writes"]];
                    assert_eq!(counts, [1, 0], "{reply}");
                }
            }
        }
    }
}

/// node3 is not a replica of apple, so its clock has not seen the first write. A version more than
/// 500 ms ahead of that clock makes it retry.
#[test]
fn skewed_write_loses_or_says_why_not() {
    for seed in SEEDS {
        for behind_ms in [20, 300, 490, 510, 1_000, 1_900] {
            // Clocks stop at zero, so time must pass before one can be set back.
            let commands = format!(
                "advance 2s; put apple red; skew node3 -{behind_ms}ms; \
                 put apple green --via node3; get apple; check"
            );
            let session = Session::run(seed, "--nodes 5", &commands);

            let is_lost = session.last("get")["value"] == "red";
            assert_eq!(is_lost, behind_ms < 500);
            assert_eq!(session.last("put")["retried_for_skew"] == true, !is_lost);
            assert_eq!(session.last("check")["lost_writes"], u64::from(is_lost));
        }
    }
}

/// Phi counts in steps of ln 10 heartbeats of 100 ms.
#[test]
fn lower_phi_suspects_sooner_and_errs_more_often() {
    let runs =
        sweep("--vary phi 3 6 12 --measure suspicion_time", "advance 5s; kill node3; advance 5s");
    for phi in [3, 6, 12] {
        let found = mean(&runs, ("phi", phi), "suspicion_time_virtual_us");
        assert_near(found, f64::from(phi) * LN_10 * 100_000.0, 15.0);
    }

    let runs = sweep("--vary phi 3 6 12 --measure false_deaths", "drop 90%; advance 2m");
    let [low, middle, high] = [3, 6, 12].map(|phi| mean(&runs, ("phi", phi), "false_deaths"));
    assert!(low > middle && middle >= high, "{low}, {middle}, {high}");
}

#[test]
fn write_that_timed_out_hides_no_conflict() {
    let conflicts = |before: &str, between: &str| {
        let script = format!(
            "{before}; {between}; put seat bob --via node3 --consistency one; heal; metrics"
        );
        Session::run_with_errors(1, "--hints off", &script).last("metrics")["conflict_count"]
            .clone()
    };
    let times_out = "put seat eve --via node3";
    let unseen = "partition node3; put seat ann --via node1";
    assert_eq!(conflicts(unseen, "clock"), 1);
    assert_eq!(conflicts(unseen, times_out), 1);

    // node3 gets the first write, but its confirmation is lost, or it never gave one.
    let unconfirmed = "partition node3 -> node1; put seat ann --via node1; partition node3";
    assert_eq!(conflicts(unconfirmed, times_out), 0);
    assert_eq!(conflicts(&format!("{unseen}; heal; repair; partition node3"), times_out), 0);
}
