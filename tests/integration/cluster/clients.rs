//! Simulated clients.

use kvsim::{Cluster, Level};
use kvsim_core::types::Duration;
use kvsim_sim::api::latency::Latency;
use kvsim_sim::api::{ClientsOptions, ClientsReport, Load};
use kvsim_sim::cluster::ClusterConfig;

use super::workload::assert_sound;
use super::{cluster_of, small};

const HALF_A_SECOND: Duration = Duration::from_millis(500);

fn clients(clients: usize, reads: f64) -> ClientsOptions {
    ClientsOptions { reads, duration: HALF_A_SECOND, ..ClientsOptions::new(Load::Clients(clients)) }
}

#[test]
#[ignore = "slow"]
fn ring_changes_fail_no_client_request() {
    let mut cluster = cluster_of(3, small(1));
    cluster.start_clients(clients(100, 0.5)).unwrap();
    cluster.add_node("node4", 1.0).unwrap();
    cluster.remove_node("node1").unwrap();
    assert!(cluster.clients().take_report().is_none(), "the changes took less than half a second");

    cluster.advance(Duration::SECOND);
    let report = cluster.clients().take_report().unwrap();
    assert!(cluster.clients().take_report().is_none());
    assert!(
        (HALF_A_SECOND..HALF_A_SECOND + Duration::from_millis(50)).contains(&report.took),
        "{report:?}"
    );
    let [put, get] = report.operations[..] else { panic!("{report:?}") };
    assert_eq!((put.failed, put.indeterminate, get.failed, get.indeterminate), (0, 0, 0, 0));

    // Each client has a request under way all the time, and one takes about a millisecond.
    assert!(put.ok > 10_000, "{report:?}");
    assert!(get.ok > 10_000, "{report:?}");

    let counts = cluster.inspect().stats().operations;
    assert_eq!((counts.ok, counts.in_flight), (report.preloaded.unwrap() + put.ok + get.ok, 0));
    assert_sound(&mut cluster);
}

/// The estimate and the number of copies must be taken at the same time. Otherwise the estimate
/// looks too small under load.
#[test]
fn modulo_estimate_includes_concurrent_writes() {
    let mut cluster = cluster_of(3, small(1));
    cluster.start_clients(clients(50, 0.0)).unwrap();
    let report = cluster.add_node("node4", 1.0).unwrap();
    assert!(report.copies > 100, "{report:?}");
    // A key goes from three nodes in order to three of four: one copy in four moves, but for
    // chance.
    let part = report.modulo_moved as f64 / report.copies as f64;
    assert!((0.15..0.35).contains(&part), "{part} of {report:?}");
}

#[test]
fn join_under_load_counts_primaries_and_copies_of_the_same_keys() {
    let mut cluster = cluster_of(3, small(1));
    cluster.start_clients(clients(50, 0.0)).unwrap();
    cluster.advance(Duration::from_millis(20));
    let keys_before = cluster.inspect().count();
    let report = cluster.add_node("node4", 1.0).unwrap();
    let keys = report.new_primaries.unwrap().keys;
    assert!(keys > keys_before);
    assert_eq!(keys, cluster.inspect().count());
}

/// Clients write new keys directly to their new replicas, so the transfers miss some copies.
#[test]
fn changes_under_load_count_copies_from_clients() {
    for seed in 1..=3 {
        let mut cluster = cluster_of(3, small(seed));
        cluster.start_clients(clients(20, 0.0)).unwrap();

        let join = cluster.add_node("node4", 1.0).unwrap();
        let held = cluster.inspect().keys(Some("node4")).unwrap().len() as u64;
        assert_eq!((join.copied, join.copies), (held, 3 * cluster.inspect().count()));
        assert!(
            join.notes.iter().any(|note| note.contains("copies arrived otherwise")),
            "{join:?}"
        );

        // Each client may have a write on its way to a new replica.
        let removal = cluster.remove_node("node2").unwrap();
        assert!(removal.minimum - removal.copied <= 20, "{removal:?}");
        assert!(removal.transferred < removal.copied, "{removal:?}");
    }
}

#[test]
fn client_outcomes_are_counted() {
    let mut cluster = cluster_of(3, small(1));
    cluster.start_clients(clients(10, 0.0)).unwrap();
    cluster.advance(Duration::from_millis(100));
    for node in ["node1", "node2", "node3"] {
        cluster.kill(node).unwrap();
    }
    cluster.advance(Duration::from_secs(2));
    let report = cluster.clients().take_report().unwrap();
    let [put, get] = report.operations[..] else { panic!("{report:?}") };

    // What was on its way to a node found none, and was tried again until the time was over.
    assert!((1..10).contains(&put.indeterminate), "{report:?}");
    assert!(put.failed > 100, "{report:?}");
    assert!(put.ok > 300, "{report:?}");
    assert_eq!(get.ok, 0);

    let counts = cluster.inspect().stats().operations;
    assert_eq!(
        (counts.ok, counts.failed, counts.indeterminate),
        (put.ok, put.failed, put.indeterminate)
    );
}

#[test]
fn invalid_client_runs_are_rejected() {
    assert_eq!(
        cluster_of(0, small(1)).start_clients(clients(1, 0.5)).unwrap_err().code(),
        "KV-E135"
    );
    let mut cluster = cluster_of(1, small(1));
    assert_eq!(cluster.start_clients(clients(0, 0.5)).unwrap_err().code(), "KV-E401");
    assert_eq!(cluster.start_clients(clients(1_001, 0.5)).unwrap_err().code(), "KV-E401");
    cluster.start_clients(clients(1, 0.5)).unwrap();
}

/// Without the cap, a thousand clients would take minutes to simulate.
#[test]
#[ignore = "slow"]
fn total_request_rate_is_capped() {
    let mut cluster = cluster_of(3, small(1));
    cluster.start_clients(clients(1_000, 0.5)).unwrap();
    cluster.advance(Duration::SECOND);
    let ok: u64 =
        cluster.clients().take_report().unwrap().operations.iter().map(|kind| kind.ok).sum();
    assert!((45_000..51_000).contains(&ok), "{ok} in half a second");
}

/// A restarted node has missed writes. At ONE it answers reads alone.
#[test]
#[ignore = "slow"]
fn reads_go_stale_at_one_not_quorum() {
    let stale = |level| {
        let mut cluster = cluster_of(3, small(1));
        cluster.start_clients(ClientsOptions { level: Some(level), ..clients(50, 0.5) }).unwrap();
        cluster.advance(Duration::from_millis(100));
        cluster.kill("node2").unwrap();
        cluster.advance(Duration::from_millis(100));
        cluster.restart("node2").unwrap();
        cluster.advance(Duration::from_secs(2));
        cluster.clients().take_report().unwrap().stale.unwrap()
    };
    assert!(stale(Level::One) > 0);
    assert_eq!(stale(Level::Quorum), 0);
}

/// Any node can coordinate, so a read can reach a replica before an acknowledged write does.
#[test]
#[ignore = "slow"]
fn latency_at_one_includes_client_round_trip() {
    let latency = Latency::Constant { ms: 1.0 };
    let mut cluster = cluster_of(3, ClusterConfig { latency, ..small(1) });
    let options = ClientsOptions {
        level: Some(Level::One),
        duration: Duration::from_secs(5),
        ..clients(20, 0.5)
    };
    cluster.start_clients(options).unwrap();
    cluster.advance(Duration::from_secs(6));

    let report = cluster.clients().take_report().unwrap();
    assert!(
        report.operations.iter().all(|kind| kind.p50 >= Duration::from_micros(1_990)),
        "{report:?}"
    );
    assert!(report.stale > Some(0), "{report:?}");
}

/// Runs clients to their end.
fn report_of(cluster: &mut Cluster, options: ClientsOptions) -> ClientsReport {
    cluster.start_clients(options).unwrap();
    cluster.advance(options.duration + Duration::from_secs(5));
    cluster.clients().take_report().unwrap()
}

/// Each client has one slow request among hundreds, which the percentiles hide. The longer pause
/// ends in timeouts.
#[test]
fn pause_is_reported_as_stall() {
    for pause in [Duration::from_millis(300), Duration::from_secs(5)] {
        let mut cluster = cluster_of(3, small(1));
        cluster
            .start_clients(ClientsOptions { duration: Duration::SECOND, ..clients(10, 0.5) })
            .unwrap();
        cluster.advance(Duration::from_millis(100));

        cluster.pause("node2").unwrap();
        cluster.advance(pause);
        cluster.resume("node2").unwrap();
        cluster.advance(Duration::from_secs(5));

        let report = cluster.clients().take_report().unwrap();
        assert!(
            report.operations.iter().all(|kind| kind.p50 < Duration::from_millis(20)),
            "{report:?}"
        );
        let stall = report.stall.unwrap();
        assert_eq!((stall.requests, stall.threshold), (10, Duration::from_millis(100)));
        let longest = pause.min(Duration::SECOND).as_micros();
        assert!(
            (longest / 2..longest + 10_000).contains(&(stall.waited.as_micros() / 10)),
            "{report:?}"
        );
    }
}

#[test]
fn steady_network_has_no_stall() {
    for latency in [Latency::NETWORK, Latency::Constant { ms: 80.0 }] {
        let mut cluster = cluster_of(3, ClusterConfig { latency, ..small(1) });
        let report = report_of(&mut cluster, clients(5, 0.5));
        assert!(report.stall.is_none(), "{report:?}");
        assert!(report.operations[0].ok > 0, "{report:?}");
    }
}

/// A slow node once made the clients report a median of 42 ms for puts that `metrics` had at 1 ms.
#[test]
fn clients_and_metrics_agree() {
    let mut cluster = cluster_of(6, small(1));
    cluster.slow("node1", 50.0).unwrap();
    let report = report_of(
        &mut cluster,
        ClientsOptions { duration: Duration::from_secs(2), ..clients(20, 0.5) },
    );

    let preloaded = [report.preloaded.unwrap(), 0];
    for ((client, coordinator), preloaded) in
        report.operations.iter().zip(cluster.inspect().metrics().operations).zip(preloaded)
    {
        assert_eq!(client.ok + preloaded, coordinator.ok);
        // The client also waits for its own round trip, of about a millisecond.
        assert!(
            (coordinator.p50..coordinator.p50 + Duration::from_millis(2)).contains(&client.p50),
            "{client:?} {coordinator:?}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn client_runs_are_deterministic() {
    let run = |seed| {
        let mut cluster = cluster_of(3, small(seed));
        for _ in 0..2 {
            cluster.start_clients(clients(20, 0.5)).unwrap();
            cluster.advance(Duration::SECOND);
        }
        cluster.inspect().event_hash()
    };
    assert_eq!(run(1), run(1));
    assert_ne!(run(1), run(2));
}
