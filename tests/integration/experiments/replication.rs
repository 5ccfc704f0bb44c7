//! What replicas and consistency levels cost, and what they buy.

use super::{SEEDS, Session, assert_near, number};

#[test]
fn latency_rises_with_the_consistency_level() {
    for seed in SEEDS {
        for flags in ["", "--nodes 8", "--nodes 5 --replicas 5", "--latency uniform:1,4"] {
            let sessions = ["one", "quorum", "all"].map(|level| {
                let load = format!("clients --rate 1000 --keys 50 --consistency {level}");
                Session::run(seed, flags, &format!("{load}; advance 2s"))
            });
            for name in ["put", "get"] {
                let [one, quorum, all] =
                    sessions.each_ref().map(|session| session.operation(name, "mean_us"));
                assert!(one < quorum, "{name}: {one}, {quorum} and {all} us");
                assert!(quorum < all, "{name}: {one}, {quorum} and {all} us");
            }
        }
    }
}

#[test]
fn overlapping_quorums_prevent_stale_reads() {
    for seed in SEEDS {
        for (replicas, read, write) in
            [(3, 2, 2), (3, 1, 3), (3, 3, 1), (5, 2, 4), (5, 3, 3), (3, 1, 1), (3, 1, 2), (5, 1, 1)]
        {
            let flags = format!(
                "--nodes 5 --replicas {replicas} --read {read} --write {write} --latency exp:0.5"
            );
            let session = Session::run(seed, &flags, "clients 10 --keys 3; advance 2s");
            let stale = number(&session.report()["stale"]);
            assert_eq!(stale == 0.0, read + write > replicas, "{stale} stale reads");
        }
    }
}

/// This holds only for the median, because the slow node also coordinates some of the writes.
#[test]
fn quorum_hides_one_slow_replica() {
    for seed in SEEDS {
        for (replicas, factor) in [(3, 10.0), (3, 50.0), (5, 20.0)] {
            let [quorum, all] = ["quorum", "all"].map(|level| {
                let flags = format!("--nodes {replicas} --replicas {replicas} --write {level}");
                let [healthy, slow] = [1.0, factor].map(|factor| {
                    let commands =
                        format!("slow node2 {factor}x; clients --rate 200 --mix 0/100; advance 2s");
                    Session::run(seed, &flags, &commands).total("p50_us")
                });
                slow / healthy
            });

            assert!(quorum < 1.5, "{quorum} and {all} times as slow");
            assert!(all > factor / 3.0, "{quorum} and {all} times as slow");
        }
    }
}

/// Each write occupies all its replicas. The ring is not quite even, so the busiest node is full a
/// little before the others.
#[test]
#[ignore = "slow"]
fn replicas_divide_the_write_throughput() {
    for seed in SEEDS {
        for (nodes, level) in [(5, "all"), (6, "quorum")] {
            for replicas in [1, 2, 3, 5] {
                let flags =
                    format!("--nodes {nodes} --replicas {replicas} --write {level} --capacity 500");
                let session = Session::run(seed, &flags, "clients 60 --mix 0/100; advance 2s");
                assert_near(session.goodput(), f64::from(500 * nodes / replicas), 25.0);
            }
        }
    }
}

/// Queues are long enough here to set off hedges, which take some of the capacity.
#[test]
fn replicas_share_reads_at_one() {
    for seed in SEEDS {
        for (nodes, replicas) in [(3, 1), (3, 2), (3, 3), (8, 3), (8, 5)] {
            for (hedge, percent) in [("off", 10.0), ("10ms", 25.0)] {
                let flags =
                    format!("--nodes {nodes} --replicas {replicas} --capacity 500 --hedge {hedge}");
                // The puts show every coordinator the latency of idle replicas.
                let commands = "fill 100; \
                     clients 50 --keys 1 --mix 100/0 --consistency one --for 2s; advance 3s";
                let session = Session::run(seed, &flags, commands);
                assert_near(session.goodput(), f64::from(500 * replicas), percent);
            }
        }
    }
}
