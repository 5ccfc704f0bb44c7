//! Throughput, hot keys and hedged reads.

use super::{SEEDS, Session, assert_near, list, number};

/// A put costs three requests, and a quorum read two. The busiest node sets the limit, and among
/// twelve it has up to a third more than its fair share.
#[test]
#[ignore = "slow"]
fn throughput_grows_with_the_nodes() {
    for seed in SEEDS {
        for (mix, cost) in [("0/100", 3.0), ("50/50", 2.5), ("100/0", 2.0)] {
            for nodes in [3, 6, 12] {
                let flags = format!("--nodes {nodes} --capacity 500");
                let commands = format!("clients {} --mix {mix} --for 1s; advance 2s", 10 * nodes);
                let session = Session::run(seed, &flags, &commands);
                assert_near(session.goodput(), f64::from(500 * nodes) / cost, 30.0);
            }
        }
    }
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
    for seed in SEEDS {
        for mix in ["0/100", "90/10", "100/0"] {
            for nodes in [3, 6, 12] {
                let flags = format!("--nodes {nodes} --capacity 500");
                let commands = format!("clients 30 --keys 1 --mix {mix} --for 2s; advance 3s");
                assert_near(Session::run(seed, &flags, &commands).goodput(), 500.0, 15.0);
            }
        }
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
