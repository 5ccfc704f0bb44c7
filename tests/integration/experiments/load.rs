//! Throughput, queues, hot keys and hedged reads.

use std::path::Path;

use super::{GOODPUT, SEEDS, Session, assert_near, list, mean, number, sweep, sweep_in};

/// A put costs three requests, and a quorum read two. The busiest node sets the limit, and among
/// twelve it has up to a third more than its fair share.
#[test]
#[ignore = "slow"]
fn throughput_grows_with_the_nodes() {
    for (mix, cost) in [("0/100", 3.0), ("50/50", 2.5), ("100/0", 2.0)] {
        // This is ten clients per node.
        let commands = format!("clients {{nodes}}0 --mix {mix}; advance 1s");
        for run in sweep("--capacity 500 --vary nodes 3 6 12 --seeds 3", &commands) {
            assert_near(number(&run[GOODPUT]), 500.0 * number(&run["nodes"]) / cost, 30.0);
        }
    }
}

/// In an M/M/1 queue, the latency is exponential, with a mean of 1 / (capacity - rate).
#[test]
fn latency_follows_an_mm1_queue() {
    let runs = sweep(
        "--nodes 1 --capacity 1000 --service exp --latency const:0 \
         --vary rate 200 500 700 --seeds 3",
        "clients --rate {rate} --mix 100/0 --keys 1; advance 15s",
    );
    for rate in [200, 500, 700] {
        let found = |field| mean(&runs, ("rate", rate), field);
        let mean_us = 1e6 / f64::from(1_000 - rate);
        assert_near(found(GOODPUT), f64::from(rate), 3.0);
        assert_near(found("p50_virtual_us"), mean_us * std::f64::consts::LN_2, 7.0);
        assert_near(found("p99_virtual_us"), mean_us * libm::log(100.0), 15.0);
    }
}

/// Returns the runs of the sweep that a script in `examples/` gives in its first comment.
fn example(name: &str) -> Vec<serde_json::Value> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let script = std::fs::read_to_string(root.join("examples").join(name)).expect("the example");
    let (_, arguments) =
        script.lines().find_map(|line| line.split_once("kvsim sweep")).expect("its command");
    sweep_in(root, &arguments.split_whitespace().chain(["--seeds", "1"]).collect::<Vec<_>>())
}

#[test]
#[ignore = "slow"]
fn throughput_example_follows_from_the_capacity() {
    for run in example("throughput.kvsim") {
        // Half of the requests ask two replicas, and half three, if there are that many.
        let nodes = number(&run["nodes"]);
        let limit = 1_000.0 * nodes / nodes.min(2.5);
        assert!((0.75 * limit..1.03 * limit).contains(&number(&run[GOODPUT])), "{run}");
    }
}

#[test]
#[ignore = "slow"]
fn latency_example_rises_steeply() {
    let runs = example("latency.kvsim");
    let p99: Vec<f64> = runs.iter().map(|run| number(&run["p99_virtual_us"])).collect();
    assert!(p99.is_sorted(), "{p99:?}");
    // The last step adds more than all the others together.
    let [first, .., before_last, last] = p99[..] else { panic!("{p99:?}") };
    assert!(last - before_last > before_last - first, "{p99:?}");
}

/// Little's law: in a closed loop, the number of clients is the throughput times the mean latency.
#[test]
fn closed_loop_obeys_littles_law() {
    for seed in SEEDS {
        for (clients, flags) in [(1, ""), (5, "--latency exp:0.1"), (40, "--capacity 500")] {
            let commands = format!("clients {clients} --keys 100; advance 3s");
            let session = Session::run(seed, flags, &commands);
            let waited = |op| session.operation(op, "ok") * session.operation(op, "mean_us");
            let mean_seconds = (waited("put") + waited("get")) / session.total("successes") / 1e6;
            assert_near(session.goodput() * mean_seconds, f64::from(clients), 2.0);
        }
    }
}

/// Every quorum request for a key goes to its primary.
#[test]
fn hot_key_gains_nothing_from_more_nodes() {
    let flags = "--capacity 500 --vary nodes 3 6 12 --vary mix 0/100 90/10 100/0 --seeds 3";
    for run in sweep(flags, "clients 30 --keys 1 --mix {mix}; advance 2s") {
        assert_near(number(&run[GOODPUT]), 500.0, 15.0);
    }
}

/// The spare 20 % of the capacity drain the backlog of a 2 s pause in 8 s.
#[test]
#[ignore = "slow"]
fn hot_key_is_served_and_recovers() {
    for seed in SEEDS {
        for (capacity, mix, flags) in [
            (200, "90/10", ""),
            (200, "50/50", ""),
            (1_000, "90/10", ""),
            (200, "90/10", "--service exp"),
            (200, "90/10", "--nodes 5 --replicas 5"),
        ] {
            let flags = format!("--capacity {capacity} {flags}");
            let rate = capacity * 8 / 10;
            let load = format!("clients --rate {rate} --mix {mix} --keys 1 --for 30s --every 5s");

            let steady = Session::run(seed, &flags, &format!("{load}; advance 32s"));
            assert_eq!(steady.total("failures"), 0.0);
            let write_backs = number(&steady.report()["write_backs"]);
            assert!(write_backs < 0.1 * steady.total("offered"), "{write_backs} write-backs");

            for node in ["node1", "node2", "node3"] {
                let commands =
                    format!("{load}; advance 2s; pause {node}; advance 2s; heal; advance 28s");
                let session = Session::run(seed, &flags, &commands);
                let last = &list(&session.report()["intervals"])[5];
                assert_eq!(last["failures"], 0, "{last}");
                assert!(number(&last["p50_us"]) < 3.0 * steady.total("p50_us"), "{last}");
            }
        }
    }
}

/// Dean and Barroso, "The Tail at Scale", 2013. No hedge shortens the client's own round trip.
#[test]
#[ignore = "slow"]
fn hedged_reads_shorten_the_tail() {
    for seed in SEEDS {
        for latency in ["pareto:1,1.2", "pareto:1,1.5", "pareto:2,1.5"] {
            for nodes in [3, 6] {
                let [unhedged, hedged] = ["off", "10ms"].map(|hedge| {
                    let flags = format!("--nodes {nodes} --hedge {hedge}");
                    let commands = format!(
                        "fill 100; latency {latency}; clients --rate 2000 --mix 100/0 --for 5s; \
                         advance 1m"
                    );
                    Session::run(seed, &flags, &commands)
                });

                for percentile in ["p95_us", "p99_us"] {
                    let before = unhedged.operation("get", percentile);
                    let after = hedged.operation("get", percentile);
                    assert!(after < before, "{percentile}: from {before} to {after}");
                }
            }
        }
    }
}
