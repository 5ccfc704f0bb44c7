//! What replicas and consistency levels cost, and what they buy.

use kvsim_core::types::rng::Rng;

use super::{GOODPUT, SEEDS, Session, assert_near, list, mean, number, sweep};

#[test]
fn latency_rises_with_the_consistency_level() {
    for seed in SEEDS {
        for flags in ["", "--nodes 8", "--nodes 5 --replicas 5", "--latency uniform:1,4"] {
            let sessions = ["one", "quorum", "all"].map(|level| {
                let load = format!("clients --rate 1000 --keys 50 --consistency {level} --for 1s");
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
            let session = Session::run(seed, &flags, "clients 10 --keys 3 --for 1s; advance 2s");
            let stale = number(&session.report()["stale"]);
            assert_eq!(stale == 0.0, read + write > replicas, "{stale} stale reads");
        }
    }
}

#[test]
fn stale_reads_follow_the_wars_model() {
    // The numbers in the guide. The paper's reads ask all replicas, and kvsim's only R of them.
    assert_near(wars_stale_share(3, 1, 1, 3), 0.25, 3.0);
    assert_near(wars_stale_share(3, 1, 1, 1), 5.0 / 27.0, 3.0);
    assert_near(wars_stale_share(3, 1, 2, 1), 0.065, 5.0);

    for (replicas, read, write) in [(3, 1, 1), (3, 2, 1), (3, 1, 2), (5, 1, 1), (5, 1, 2)] {
        let shares = SEEDS.map(|seed| stale_share(seed, replicas, read, write));
        let found = shares.iter().sum::<f64>() / shares.len() as f64;
        let expected = wars_stale_share(replicas, read, write, read);
        // This is about three standard deviations.
        assert!((found - expected).abs() < 0.03, "{found} are stale, not {expected}");
    }
}

#[test]
fn write_returns_at_its_acknowledgement_unless_quorums_overlap() {
    for command in ["put a 1", "del a"] {
        for (read, write, waits) in [(2, 2, true), (1, 3, true), (1, 2, false), (3, 1, false)] {
            let flags = format!("--read {read} --write {write} --latency uniform:1,9");
            let left = (1..=8).map(|seed| {
                let session =
                    Session::run(seed, &flags, &format!("{command}; events 99 --kind deliver"));
                let delivered = list(&session.last("events")["events"]).len();
                let session = Session::run(
                    seed,
                    &flags,
                    &format!("{command}; advance 50ms; events 99 --kind deliver"),
                );
                list(&session.last("events")["events"]).len() - delivered
            });
            assert_eq!(left.sum::<usize>() == 0, waits, "{command}, {flags}");
        }
    }
}

/// Each read finds a given key with a chance of 1 in 300.
#[test]
fn read_repair_alone_leaves_exponentially_fewer_keys() {
    let script = "kill node3; fill 300; restart node3; \
                  clients --rate {rate} --mix 100/0 --consistency all --for 3s";
    let runs =
        sweep("--hints off --repair off --vary rate 50 100 200 --measure read_repairs", script);
    for rate in [50, 100, 200] {
        let repaired = 300.0 * (1.0 - (-3.0 * f64::from(rate) / 300.0).exp());
        assert_near(mean(&runs, ("rate", rate), "read_repairs"), repaired, 8.0);
    }
}

/// Returns the share of stale reads, if each read begins as soon as a write is acknowledged.
fn stale_share(seed: u64, replicas: usize, read: usize, write: usize) -> f64 {
    const READS: usize = 600;
    let nodes = replicas + 2;
    let flags = format!(
        "--nodes {nodes} --replicas {replicas} --read {read} --write {write} --latency exp:0.1 \
         --hedge off"
    );

    // In the model every request crosses the network, so no coordinator may be a replica.
    let placement = Session::run(seed, &flags, "where k");
    let owners = list(&placement.last("where")["replicas"]);
    let mut others = (1..=nodes).map(|node| format!("node{node}")).collect::<Vec<_>>();
    others.retain(|node| !owners.iter().any(|owner| owner == node));
    let [writer, reader] = &others[..] else { panic!("{others:?}") };

    let commands: String = (0..READS)
        .map(|value| format!("put k {value} --via {writer};get k --via {reader};"))
        .collect();
    let session = Session::run(seed, &flags, &commands);
    let gets = session.all("get").into_iter().enumerate();
    let stale =
        gets.filter(|(value, get)| get["value"].as_str() != Some(&value.to_string())).count();
    stale as f64 / READS as f64
}

/// Samples the WARS model of Bailis et al. ("Probabilistically Bounded Staleness for Practical
/// Partial Quorums", 2012, section 4.1), with exponential delays and a read that goes to `asked`
/// replicas.
///
/// Each replica has four delays: the write (W), its acknowledgement (A), the read (R) and its
/// response (S). The read begins at the `write`th acknowledgement. It is stale if its first `read`
/// responses all come from replicas that it reached before the write did.
fn wars_stale_share(replicas: usize, read: usize, write: usize, asked: usize) -> f64 {
    const TRIALS: usize = 40_000;
    let mut rng = Rng::from_seed(1);
    let mut delay = || -libm::log(1.0 - rng.unit());

    let mut stale = 0;
    for _ in 0..TRIALS {
        let written_at: Vec<f64> = (0..replicas).map(|_| delay()).collect();
        let mut acknowledged_at: Vec<f64> = written_at.iter().map(|at| at + delay()).collect();
        acknowledged_at.sort_by(f64::total_cmp);

        let mut responses = Vec::new();
        for written_at in &written_at[..asked] {
            let read_at = acknowledged_at[write - 1] + delay();
            responses.push((read_at + delay(), read_at < *written_at));
        }
        responses.sort_by(|(one, _), (other, _)| one.total_cmp(other));
        if responses[..read].iter().all(|(_, is_stale)| *is_stale) {
            stale += 1;
        }
    }
    f64::from(stale) / TRIALS as f64
}

/// This holds only for the median, because the slow node also coordinates some of the writes.
#[test]
fn quorum_hides_one_slow_replica() {
    for seed in SEEDS {
        for (replicas, factor) in [(3, 10.0), (3, 50.0), (5, 20.0)] {
            let [quorum, all] = ["quorum", "all"].map(|level| {
                let flags = format!("--nodes {replicas} --replicas {replicas} --write {level}");
                let [healthy, slow] = [1.0, factor].map(|factor| {
                    let commands = format!(
                        "slow node2 {factor}x; clients --rate 200 --mix 0/100 --for 1s; advance 2s"
                    );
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
    for (nodes, level) in [(5, "all"), (6, "quorum")] {
        let flags = format!(
            "--nodes {nodes} --write {level} --capacity 500 --vary replicas 1 2 3 5 --seeds 3"
        );
        for run in sweep(&flags, "clients 60 --mix 0/100; advance 1s") {
            let expected = f64::from(500 * nodes) / number(&run["replicas"]);
            assert_near(number(&run[GOODPUT]), expected, 25.0);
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

/// Returns the acknowledged increments of a run, its indeterminate ones, and the counters' rise.
fn increments(session: &Session) -> [f64; 3] {
    let increments = &session.report()["increments"];
    ["acknowledged", "indeterminate", "rise"].map(|field| number(&increments[field]))
}

/// A request loses an update if its get misses the put of the request before it. With arrivals at
/// the rate r on one counter, each request that counts blocks the counter for a time t, as in a
/// Geiger counter: r·t / (1 + r·t) of the updates are lost. The time t is less than a request's
/// latency, but includes the round trip between its get and its put.
#[test]
fn quorums_lose_updates_and_incr_does_not() {
    for seed in SEEDS {
        for flags in ["", "--consistency all", "--nodes 5"] {
            let run = |workload| {
                let commands = format!("clients --workload {workload} --keys 1; advance 5s");
                Session::run(seed, &format!("--latency const:1 {flags}"), &commands)
            };

            let counter = run("counter");
            let [acknowledged, _, rise] = increments(&counter);
            let lost_share = |seconds: f64| 100.0 * seconds / (1.0 + 100.0 * seconds);
            let latency = counter.operation("get+put", "mean_us") / 1e6;
            let found = 1.0 - rise / acknowledged;
            assert!((lost_share(0.002)..lost_share(latency)).contains(&found), "{found}");
            assert_eq!(counter.report()["stale"], 0);

            let [acknowledged, indeterminate, rise] = increments(&run("incr"));
            assert!((acknowledged..=acknowledged + indeterminate).contains(&rise), "{rise}");
            assert!(indeterminate < 0.1 * acknowledged, "{indeterminate}");
        }
    }
}

/// A retry of an increment that timed out may count twice.
#[test]
fn indeterminate_increments_bound_the_rise() {
    for seed in SEEDS {
        let commands = "clients --workload incr --retries 2 --for 3s; drop 45%; advance 3s; heal";
        let [acknowledged, indeterminate, rise] = increments(&Session::run(seed, "", commands));
        assert!(indeterminate > 0.0);
        assert!((acknowledged..=acknowledged + indeterminate).contains(&rise), "{rise}");
    }
}
