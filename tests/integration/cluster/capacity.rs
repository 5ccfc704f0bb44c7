//! Nodes that get busy. The expected figures come from queueing theory; a client's way there and
//! back adds 1 ms.

use kvsim::simulator::RequestOptions;
use kvsim::{Cluster, Level};
use kvsim_core::protocol::operation::WIDEN_AFTER;
use kvsim_core::types::Duration;
use kvsim_sim::api::latency::Latency;
use kvsim_sim::api::{
    ClientsOptions, ClientsReport, Fault, FaultInjection, HintOutcome, Inspection, Load,
    LoadInterval, NodeLoadReport, Preset,
};
use kvsim_sim::cluster::{Backing, Capacity, ClusterConfig, MAX_IN_FLIGHT, ServiceTime};

use super::workload::assert_sound;
use super::{at, cluster_of, small};

const HEDGED: Option<Duration> = Some(WIDEN_AFTER);
const UNHEDGED: Option<Duration> = None;

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn fixed() -> Capacity {
    Capacity::new(1_000)
}

fn exponential() -> Capacity {
    Capacity { service: ServiceTime::Exponential, ..fixed() }
}

/// Returns a cluster without the watcher, which would make these long runs several times slower.
/// Cache misses are free, so that latencies follow the formulas for queues.
fn open(nodes: usize, capacity: Capacity, hedge: Option<Duration>) -> Cluster {
    let config = ClusterConfig {
        nodes,
        capacity: Some(capacity),
        hedge,
        miss_cost: Duration::ZERO,
        ..ClusterConfig::default()
    };
    Cluster::open(config, Backing::Memory).unwrap().0
}

fn busy(nodes: usize, capacity: Capacity) -> Cluster {
    open(nodes, capacity, HEDGED)
}

fn reads(rate: usize, duration: Duration) -> ClientsOptions {
    ClientsOptions { reads: 1.0, duration, ..ClientsOptions::new(Load::Rate(rate)) }
}

fn puts_at_all(clients: usize, duration: Duration) -> ClientsOptions {
    ClientsOptions {
        reads: 0.0,
        level: Some(Level::All),
        duration,
        ..ClientsOptions::new(Load::Clients(clients))
    }
}

fn run(cluster: &mut Cluster, options: ClientsOptions) -> ClientsReport {
    cluster.start_clients(options).unwrap();
    finish(cluster)
}

fn finish(cluster: &mut Cluster) -> ClientsReport {
    loop {
        cluster.advance(Duration::from_millis(100));
        if let Some(report) = cluster.clients().take_report() {
            return report;
        }
    }
}

fn ms(time: Duration) -> f64 {
    time.as_micros() as f64 / 1_000.0
}

#[track_caller]
fn assert_near(found: f64, expected: f64, percent: f64) {
    assert!((found - expected).abs() <= expected * percent / 100.0, "{found}, not {expected}");
}

/// Pollaczek and Khinchine: the mean wait is ρ / (2 (1 - ρ)) service times.
#[test]
#[ignore = "slow"]
fn fixed_service_is_an_md1_queue() {
    for (rate, mean) in [(500, 2.5), (800, 4.0)] {
        let report = run(&mut busy(1, fixed()), reads(rate, seconds(100)));
        assert_near(ms(report.operations[1].mean), mean, 5.0);
        assert_near(report.goodput(), rate as f64, 2.0);
        assert_near(report.total.busiest.unwrap().utilisation, rate as f64 / 1_000.0, 2.0);
    }
}

/// The time in the system is exponential, with a mean of 1 / (1 - ρ) service times.
#[test]
fn exponential_service_is_an_mm1_queue() {
    let get = run(&mut busy(1, exponential()), reads(500, seconds(100))).operations[1];
    assert_near(ms(get.mean), 3.0, 5.0);
    assert_near(ms(get.p99), 10.2, 10.0);
}

/// A request takes 33.3 us, and virtual time counts whole microseconds.
#[test]
fn high_capacity_is_not_rounded() {
    let report = run(&mut busy(1, Capacity::new(30_000)), puts_at_all(200, Duration::SECOND));
    assert_near(report.goodput(), 30_000.0, 0.3);
}

#[test]
fn bytes_of_requests_and_replies_take_time() {
    let mut cluster = busy(3, Capacity { bandwidth: Some(100_000_000), ..fixed() });
    let puts = ClientsOptions {
        keys: 10,
        value_size: 100_000,
        ..puts_at_all(10, Duration::from_millis(500))
    };
    assert_near(run(&mut cluster, puts).goodput(), 500.0, 6.0);

    let get = cluster.get("kvsim:client:1", &at(Level::One)).unwrap();
    assert_near(ms(get.took.into()), 2.0, 1.0);
}

/// Every node stores every put, so the slow one has as many requests as the others.
#[test]
fn slow_node_is_ten_times_as_busy() {
    // A put takes 1 ms, and its bytes take another at this bandwidth.
    for (bandwidth, put_ms) in [(None, 1.0), (Some(10_000_000), 2.0)] {
        let mut cluster = busy(3, Capacity { bandwidth, ..fixed() });
        cluster.slow("node2", 10.0).unwrap();
        let options = ClientsOptions { value_size: 10_000, ..puts(20, seconds(5)) };
        cluster.start_clients(options).unwrap();
        // No request is in service when the last second begins, or when it ends.
        cluster.advance(Duration::from_millis(500));
        cluster.stop_clients();
        cluster.advance(Duration::from_millis(200));

        let status = cluster.status_reports().unwrap();
        let [healthy, slow] = [0, 1].map(|node| status[node].load.unwrap());
        let utilisation = |load: NodeLoadReport| load.queue.unwrap().utilisation;
        assert!(healthy.requests > 0);
        assert_eq!(slow.requests, healthy.requests);
        assert_near(utilisation(healthy), healthy.requests as f64 * put_ms / 1_000.0, 1.0);
        assert_near(utilisation(slow), 10.0 * utilisation(healthy), 0.1);
    }
}

/// The bytes of a get are in its reply, and not in its request.
#[test]
fn slow_node_takes_ten_times_as_long_for_a_large_reply() {
    let utilisation = |factor| {
        let mut cluster = busy(1, Capacity { bandwidth: Some(10_000_000), ..fixed() });
        cluster.put("large", [0; 100_000], &RequestOptions::default()).unwrap();
        cluster.advance(seconds(3));
        cluster.slow("node1", factor).unwrap();
        cluster.get("large", &RequestOptions::default()).unwrap();
        cluster.advance(Duration::from_millis(200));
        cluster.status_reports().unwrap()[0].load.unwrap().queue.unwrap().utilisation
    };
    assert_near(utilisation(20.0), 10.0 * utilisation(2.0), 1.0);
}

/// `slow` also multiplies the time of a node's messages, and no hedge helps the clients that it
/// coordinates. The network is fast here, so that only its queue counts.
#[test]
#[ignore = "slow"]
fn hedging_hides_a_slow_replica() {
    let p99 = |hedge| {
        let mut cluster = open(6, exponential(), hedge);
        cluster.inject(Fault::Latency(Latency::Constant { ms: 0.05 })).unwrap();
        cluster.slow("node1", 10.0).unwrap();
        ms(run(&mut cluster, reads(150, seconds(100))).operations[1].p99)
    };
    let unhedged = p99(UNHEDGED);
    let hedged = p99(HEDGED);
    assert!((55.0..85.0).contains(&unhedged), "{unhedged} {hedged}");
    assert!((13.0..18.0).contains(&hedged), "{unhedged} {hedged}");
}

/// Quorum reads keep the nodes 80 % busy. If every read asks its third replica too, that is 120 %.
#[test]
#[ignore = "slow"]
fn budget_keeps_hedging_from_collapsing() {
    let last_seconds = |hedge| {
        let options = ClientsOptions { every: Some(seconds(20)), ..reads(1_200, seconds(25)) };
        run(&mut open(3, exponential(), hedge), options).intervals.pop().unwrap()
    };
    for hedge in [UNHEDGED, HEDGED] {
        let interval = last_seconds(hedge);
        assert!(interval.failures == 0, "{interval:?}");
        assert!(interval.p99 < Some(Duration::from_millis(45)), "{interval:?}");
    }
    let unhedged = run(&mut open(3, exponential(), UNHEDGED), reads(1_200, seconds(25))).total;
    assert!(unhedged.p99 < Some(Duration::from_millis(40)), "{unhedged:?}");
}

/// The queue drops these copies, but a real node would have to serve them.
#[test]
fn busy_node_gets_few_resends() {
    let mut cluster = busy(1, fixed());
    assert_near(run(&mut cluster, puts_at_all(120, seconds(5))).goodput(), 1_000.0, 1.0);
    let queues = cluster.inspect().metrics().queues.unwrap();
    let copies = queues.copies as f64 / queues.served as f64;
    assert!(copies < 0.15, "{copies}");
}

/// A fixed share of hedges would fail most of the reads that ask the dead node.
#[test]
fn budget_fails_no_read_of_a_dead_replica() {
    let mut cluster = cluster_of(3, small(1));
    cluster.start_clients(reads(2_000, Duration::SECOND)).unwrap();
    cluster.advance(Duration::from_millis(100));
    cluster.partition(&[vec!["node1"], vec!["node2"]]).unwrap();
    let get = finish(&mut cluster).operations[1];
    assert!(get.failed + get.indeterminate == 0, "{get:?}");
    assert!(get.p95 > Duration::from_millis(10), "{get:?}");
    assert!(get.p99 < Duration::from_millis(25), "{get:?}");
}

/// Answers are late here although no node is busy: from the start, or since the network has become
/// slower.
#[test]
fn budget_fails_no_read_on_a_slow_network() {
    let slow = Latency::Constant { ms: 100.0 };
    for latency in [slow.clone(), Latency::NETWORK] {
        let mut cluster = cluster_of(3, ClusterConfig { latency, ..small(1) });
        cluster.start_clients(reads(500, seconds(2))).unwrap();
        cluster.advance(Duration::from_millis(200));
        cluster.inject(Fault::Latency(slow.clone())).unwrap();
        cluster.advance(Duration::SECOND);
        cluster.partition(&[vec!["node1"], vec!["node2"]]).unwrap();
        let get = finish(&mut cluster).operations[1];
        assert_eq!(get.failed + get.indeterminate, 0, "{get:?}");
    }
}

/// The retry storm of Bronson et al., "Metastable Failures in Distributed Systems", 2021. Returns
/// the time in seconds from which the goodput stays above 80 % of the load, and the intervals.
fn storm(
    rate: usize,
    shed: Option<Duration>,
    retry_budget: Option<f64>,
    duration: u64,
) -> (u64, Vec<LoadInterval>) {
    let mut cluster = busy(1, Capacity { shed, ..Capacity::new(300) });
    let options = ClientsOptions {
        retries: 1,
        retry_budget,
        every: Some(seconds(1)),
        ..reads(rate, seconds(duration))
    };
    cluster.start_clients(options).unwrap();
    cluster.advance(seconds(10));
    cluster.slow("node1", 100.0).unwrap();
    cluster.advance(seconds(10));
    cluster.slow("node1", 1.0).unwrap();
    let report = finish(&mut cluster);
    assert_eq!(
        report.faults.iter().map(|it| (it.from, it.to)).collect::<Vec<_>>(),
        [(seconds(10), seconds(20))]
    );

    let last_bad =
        report.intervals.iter().rfind(|it| (it.successes as f64) < 0.8 * it.offered as f64);
    (last_bad.unwrap().to.as_micros() / Duration::SECOND.as_micros(), report.intervals)
}

#[test]
#[ignore = "slow"]
fn retry_storm_outlives_its_cause() {
    let (_, intervals) = storm(280, None, None, 60);
    assert!(intervals[12..].iter().all(|it| it.goodput() < 0.05 * 280.0));
    assert!((30..=45).contains(&storm(100, None, None, 60).0));
}

#[test]
fn shedding_ends_a_retry_storm() {
    let (recovered, _) = storm(280, Some(Duration::from_millis(900)), None, 60);
    assert!(recovered <= 25, "{recovered}");
}

#[test]
#[ignore = "slow"]
fn retry_budget_ends_a_storm_slowly() {
    let (recovered, _) = storm(280, None, Some(0.1), 210);
    assert!((120..=200).contains(&recovered), "{recovered}");
}

#[test]
fn every_request_has_one_fate() {
    let capacity =
        Some(Capacity { queue: 50, shed: Some(Duration::from_millis(300)), ..Capacity::new(100) });
    let mut cluster = cluster_of(3, ClusterConfig { capacity, ..small(1) });
    cluster.start_clients(ClientsOptions { reads: 0.5, ..reads(500, seconds(2)) }).unwrap();
    cluster.advance(Duration::SECOND);
    cluster.kill("node2").unwrap();
    let queues = cluster.inspect().metrics().queues.unwrap();
    assert!(
        [queues.copies, queues.overflowed, queues.shed].iter().all(|count| *count > 0),
        "{queues:?}"
    );
    assert!((1..=51).contains(&queues.lost_by_kill), "{queues:?}");
    assert!((1..=102).contains(&queues.queued), "{queues:?}");
    assert_eq!(cluster.check().violations, []);

    cluster.restart("node2").unwrap();
    cluster.advance(seconds(10));
    assert_eq!(cluster.inspect().metrics().queues.unwrap().queued, 0);
    assert_sound(&mut cluster);
}

#[test]
fn queue_is_bounded_by_bytes_too() {
    let mut cluster = busy(1, Capacity::new(1));
    let options =
        ClientsOptions { keys: 300, value_size: 1 << 20, ..puts_at_all(300, Duration::SECOND) };
    cluster.start_clients(options).unwrap();
    cluster.advance(Duration::from_millis(1));
    let queues = cluster.inspect().metrics().queues.unwrap();
    assert_eq!((queues.queued, queues.overflowed), (1 + 256, 43));
}

#[test]
#[ignore = "slow"]
fn overload_never_looks_like_death() {
    let mut cluster = busy(3, Capacity::new(100));
    cluster.advance(seconds(3));
    let term = cluster.inspect().leader().term;
    let total = run(&mut cluster, reads(1_000, seconds(10))).total;
    assert!(
        total.failures > total.offered * 98 / 100,
        "those of the last second count too: {total:?}"
    );
    assert!(cluster.inspect().leader().term == term);
    assert!(cluster.inspect().last_events(1, None, Some("suspect")).unwrap().is_empty());
}

#[test]
fn join_names_the_overload_that_rolls_it_back() {
    let mut cluster = busy(3, Capacity { bandwidth: Some(10_000), ..Capacity::new(1_000) });
    for key in 0..120_u8 {
        cluster.put([key], [b'x'; 2_000], &super::at(kvsim::Level::All)).unwrap();
    }
    let error = cluster.add_node("node4", 1.0).unwrap_err();
    assert!(
        error.to_string().contains("is overloaded, so the ring change was rolled back"),
        "{error}"
    );
}

/// A page waits in a full queue for about two seconds, which must not count as silence.
#[test]
fn overloaded_cluster_can_grow() {
    let mut cluster = busy(3, Capacity { queue: 100, shed: None, ..Capacity::new(50) });
    let writes = ClientsOptions { reads: 0.0, ..reads(60, seconds(300)) };
    cluster.start_clients(writes).unwrap();
    cluster.advance(seconds(10));
    cluster.add_node("node4", 1.0).unwrap();
}

/// The pages of all streams wait at the new node for longer than a leader waits for a silent one.
#[test]
fn join_needs_its_bytes_over_the_bandwidth() {
    let mut cluster = cluster_of(
        3,
        ClusterConfig {
            capacity: Some(Capacity { bandwidth: Some(100_000), ..fixed() }),
            ..small(1)
        },
    );
    run(
        &mut cluster,
        ClientsOptions {
            value_size: 5_000,
            ..ClientsOptions::from_preset(Load::Clients(4), Preset::YcsbLoad)
        },
    );
    let before = cluster.now();
    let moved = cluster.add_node("node4", 1.0).unwrap().copied;
    let least = Duration::from_micros(moved * 50_000);

    assert!(moved > 500, "{moved}");
    assert!((least..least * 2).contains(&cluster.now().since(before)), "{moved}");
    assert_sound(&mut cluster);
}

/// With many virtual nodes each survivor has a part of the data, and all of them send and receive
/// at once.
#[test]
fn forced_removal_uses_all_donors_at_once() {
    let mut cluster = busy(20, Capacity { bandwidth: Some(1_000_000), ..Capacity::new(10_000) });
    run(
        &mut cluster,
        ClientsOptions {
            value_size: 10_000,
            ..ClientsOptions::from_preset(Load::Clients(8), Preset::YcsbLoad)
        },
    );
    cluster.kill("node20").unwrap();
    cluster.advance(seconds(10));
    let report = cluster.force_remove_node("node20").unwrap();
    let one_by_one = Duration::from_micros(report.copied * 10_000);
    assert!(report.copied > 100, "{report:?}");
    assert!(report.took < (one_by_one / 2).into(), "{report:?}");
}

/// Clients keep the busiest owner about 90 % busy. At full speed, the pages would take the rest and
/// fill the queues.
#[test]
#[ignore = "slow"]
fn join_yields_to_clients() {
    let mut cluster = busy(4, Capacity { bandwidth: Some(3_000_000), ..Capacity::new(500) });
    run(
        &mut cluster,
        ClientsOptions {
            keys: 10_000,
            ..ClientsOptions::from_preset(Load::Clients(8), Preset::YcsbLoad)
        },
    );
    let load = ClientsOptions::from_preset(Load::Rate(690), Preset::YcsbB);
    cluster.start_clients(ClientsOptions { keys: 10_000, duration: seconds(16), ..load }).unwrap();
    cluster.advance(Duration::SECOND);
    let before = cluster.now();
    cluster.add_node("node5", 1.0).unwrap();
    assert!(cluster.now().since(before) < seconds(15), "the join ends under the load");
    let total = finish(&mut cluster).total;
    assert!(total.failures == 0, "{total:?}");
    assert!(total.p99 < Some(Duration::from_millis(400)), "{total:?}");
}

#[test]
fn operations_in_flight_count_per_coordinator() {
    let mut cluster = busy(2, fixed());
    let via =
        |node: &str| RequestOptions { via: Some(node.to_owned()), ..RequestOptions::default() };
    for _ in 0..MAX_IN_FLIGHT {
        cluster.start_get("k", &via("node1")).unwrap();
    }
    assert_eq!(cluster.start_get("k", &via("node1")).unwrap_err().code(), "KV-E203");
    cluster.start_get("k", &via("node2")).unwrap();
}

#[test]
fn read_asks_further_replicas_at_its_hedge() {
    let took = |hedge: Option<u64>| {
        let hedge = hedge.map(Duration::from_millis);
        let mut cluster = cluster_of(3, ClusterConfig { hedge, ..small(1) });
        let second = cluster.locate("k").unwrap().replicas.swap_remove(1);
        cluster.pause(&second).unwrap();
        let answer = cluster.get("k", &RequestOptions::default());
        answer
            .map(|report| report.took.as_micros() / 1_000 / 5 * 5)
            .map_err(|error| error.to_string().replace(&second, "second"))
    };
    assert_eq!([Some(5), Some(120)].map(took), [Ok(5), Ok(120)]);
    let error = took(None).unwrap_err();
    assert!(error.contains("(second is paused, and node"), "{error}");
    assert!(error.contains(" was not asked)"), "{error}");
}

fn puts(rate: usize, duration: Duration) -> ClientsOptions {
    ClientsOptions { reads: 0.0, ..reads(rate, duration) }
}

/// Every put times out until the queues have drained, and leaves hints for replicas that are about
/// to store it.
#[test]
fn late_puts_cause_no_hint_storm() {
    let mut cluster = busy(3, Capacity::new(100));
    cluster
        .start_clients(ClientsOptions { every: Some(seconds(5)), ..puts(60, seconds(15)) })
        .unwrap();
    cluster.advance(seconds(1));
    for node in ["node2", "node3"] {
        cluster.pause(node).unwrap();
    }
    cluster.advance(seconds(3));
    for node in ["node2", "node3"] {
        cluster.resume(node).unwrap();
    }

    let last = finish(&mut cluster).intervals.pop().unwrap();
    assert!(last.failures == 0, "{last:?}");
    assert!(last.busiest.as_ref().unwrap().utilisation < 0.75, "{last:?}");
    let hints = cluster.inspect().metrics().hints;
    assert!(hints.created > 200, "{hints:?}");
    assert!(hints.pending == 0, "{hints:?}");
}

#[test]
fn hints_yield_to_clients_and_end() {
    let mut cluster = busy(3, Capacity::new(100));
    cluster.kill("node2").unwrap();
    run(&mut cluster, puts(50, seconds(4)));
    cluster.restart("node2").unwrap();
    while cluster.inspect().metrics().hints.ended(HintOutcome::Delivered) == 0 {
        cluster.advance(Duration::from_millis(10));
    }
    assert!(cluster.inspect().metrics().hints.pending > 100);

    let total =
        run(&mut cluster, ClientsOptions { level: Some(Level::All), ..puts(75, seconds(15)) })
            .total;
    assert!(total.failures == 0, "{total:?}");
    assert!(total.p99 < Some(Duration::from_millis(250)), "{total:?}");
    assert_eq!(cluster.inspect().metrics().hints.pending, 0);
}

/// The restarted node has never seen a quick answer of the others, whose queues have grown while it
/// was down.
#[test]
fn restarted_coordinator_prolongs_no_overload() {
    let mut cluster = busy(3, Capacity::new(100));
    cluster
        .start_clients(ClientsOptions { every: Some(seconds(10)), ..reads(127, seconds(60)) })
        .unwrap();
    cluster.advance(seconds(5));
    cluster.kill("node2").unwrap();
    cluster.advance(seconds(10));
    cluster.restart("node2").unwrap();
    let last = finish(&mut cluster).intervals.pop().unwrap();
    assert_eq!(last.failures, 0, "{last:?}");
}

#[test]
fn read_asks_as_many_replicas_as_its_level() {
    let mut cluster = busy(3, fixed());
    cluster.put("k", "v", &at(Level::All)).unwrap();
    let requests = [Level::One, Level::Quorum, Level::All].map(|level| {
        let before = cluster.inspect().metrics().queues.unwrap().arrived;
        cluster.get("k", &at(level)).unwrap();
        cluster.advance(Duration::SECOND);
        cluster.inspect().metrics().queues.unwrap().arrived - before
    });
    assert_eq!(requests, [1, 2, 3]);
}

/// The budget refuses most hedges at 2 ms, because the network alone varies by as much.
#[test]
fn early_hedge_is_not_slower() {
    let p99 = |hedge| {
        let hedge = Some(Duration::from_millis(hedge));
        let latency = Latency::Uniform { from: 1.0, to: 3.0 };
        let config = ClusterConfig { nodes: 3, latency, hedge, ..ClusterConfig::default() };
        let mut cluster = Cluster::open(config, Backing::Memory).unwrap().0;
        cluster.kill("node2").unwrap();
        ms(run(&mut cluster, reads(500, seconds(2))).total.p99.unwrap())
    };
    let (early, late) = (p99(2), p99(10));
    assert!(early < 1.2 * late, "{early} {late}");
}
