//! Tests the staleness model against closed-form cases, and the simulated cluster against the model.

use kvsim_core::types::{Duration, Level};
use kvsim_sim::api::{ClientsOptions, Fault, FaultInjection, Load, OperationKind};
use kvsim_sim::cluster::{Backing, Cluster, ClusterConfig};
use serde_json::Value;

use crate::calculators::testing::{ask, ask_about, ask_json, numbers};
use crate::command::latency;

fn figure(answer: &Value, (r, w): (u64, u64), field: &str) -> f64 {
    let mut rows = answer["rows"].as_array().unwrap().iter();
    rows.find(|row| row["r"] == r && row["w"] == w).unwrap()[field].as_f64().unwrap()
}

#[track_caller]
fn assert_near(found: f64, expected: f64) {
    assert!((found / expected - 1.0).abs() < 0.04, "{found} is not {expected}");
}

#[test]
fn each_delay_counts_once() {
    let answer = ask_json("predict --delays 'w=1 a=2 r=4 s=8' --trials 1k --replicas 4");
    assert_eq!(answer["rows"].as_array().unwrap().len(), 16);
    let fields = ["write_p50_ms", "read_p999_ms", "fresh_at_0", "survives_reads", "survives_writes"];
    assert_eq!(fields.map(|field| figure(&answer, (1, 2), field)), [3.0, 12.0, 1.0, 3.0, 2.0]);
}

/// An exponential delay has no memory: a replica that lacks the write at its acknowledgement still lacks it t later with
/// the chance exp(-rate t). All responses arrive together, so a read hears random replicas.
#[test]
fn exponential_writes_match_their_formulas() {
    let answer = ask_json("compare --latency 0 --delays w=exp:0.1 --within 10ms --trials 100k");
    let e = std::f64::consts::E;
    for (quorums, at_once, later) in
        [((1, 1), 2.0 / 3.0, 1.0 / e), ((1, 2), 1.0 / 3.0, 1.0 / e), ((2, 1), 1.0 / 3.0, 1.0 / e / e)]
    {
        assert_near(1.0 - figure(&answer, quorums, "fresh_at_0"), at_once);
        assert_near(1.0 - figure(&answer, quorums, "fresh"), at_once * later);
    }
    assert_near(figure(&answer, (1, 1), "t_999_ms"), 10.0 * libm::log(2_000.0 / 3.0));
    assert_near(figure(&answer, (1, 1), "write_p99_ms"), 10.0 * libm::log(100.0) / 3.0);
    assert_near(figure(&answer, (1, 3), "write_p50_ms"), -10.0 * libm::log(1.0 - libm::cbrt(0.5)));
    assert_eq!(figure(&answer, (2, 2), "fresh_at_0"), 1.0);
}

/// With constant delays, stale reads are spread evenly over the 73 ms until the other replicas have the write.
#[test]
fn stale_read_age_is_uniform() {
    let answer = ask_json("compare --reads all --preset wan --delays 'w=1 a=1 r=1 s=1' --trials 20k");
    assert_near(figure(&answer, (1, 1), "fresh_at_0"), 1.0 / 3.0);
    assert_near(figure(&answer, (1, 1), "stale_age_p50_ms"), 73.0 * 0.5);
    assert_near(figure(&answer, (1, 1), "stale_age_p90_ms"), 73.0 * 0.9);
    assert_eq!(figure(&answer, (2, 2), "read_p50_ms"), 152.0);
}

/// A round trip takes 1 ms, but 2 % of the messages pause for 40 ms.
const PAUSES: &str = "mix:98%const:0.5+2%const:40";

#[test]
fn read_strategy_sets_the_tail() {
    for (flag, p99, named) in [
        ("--reads all", 1.0, "all N replicas at once (--reads all)."),
        ("--reads needed", 40.5, "only R replicas (--reads needed)."),
        ("--reads hedge:3ms", 4.0, "all after 3 ms (--reads hedge:3ms)."),
        ("", 11.0, "as in kvsim (--reads hedge:10ms)."),
    ] {
        let line = format!("compare --latency {PAUSES} --trials 10k {flag}");
        assert_near(figure(&ask_json(&line), (2, 2), "read_p99_ms"), p99);
        assert!(ask(&line).unwrap().headline.ends_with(named), "{flag}");
    }
}

/// The cluster's metrics time requests at their coordinators, as the model does. With 12 nodes, few coordinators are
/// replicas of the key.
#[test]
#[ignore = "slow"]
fn compare_agrees_with_clients() {
    for (level, row) in [(Level::One, 0), (Level::Quorum, 4), (Level::All, 8)] {
        let config = ClusterConfig { nodes: 12, vnodes: 4, ..ClusterConfig::default() };
        let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
        cluster.inject(Fault::Latency(latency::read(PAUSES).unwrap())).unwrap();
        let predicted = ask_about(&cluster, "compare --trials 20k").tables.remove(0);
        let options = ClientsOptions { reads: 0.9, level: Some(level), ..ClientsOptions::new(Load::Clients(20)) };
        cluster.clients().start_workload(options).unwrap();
        cluster.advance(Duration::SECOND);
        let metrics = cluster.inspect().metrics().operations;
        let [get, put] = ["get", "put"].map(|name| metrics.iter().find(|metrics| metrics.kind.name() == name).unwrap());
        let mut measured = vec![("read_p50_ms", get.p50), ("read_p99_ms", get.p99), ("write_p50_ms", put.p50)];
        // At ALL, 0.5 % of the reads wait out a pause. So small a sample cannot tell that from 1 %.
        measured.retain(|(field, _)| level != Level::All || *field != "read_p99_ms");
        for (field, time) in measured {
            let (predicted, measured) = (numbers(&predicted, field)[row], time.as_micros() as f64 / 1_000.0);
            // The model has no disk.
            assert!((measured - predicted).abs() < 0.2, "{level:?} {field}: {predicted}, measured {measured}");
        }
    }
}

/// Returns the write p99 of `compare` and of `clients` in milliseconds, and the headline.
fn write_p99(spec: &str, level: Level, row: usize) -> (f64, f64, String) {
    let config = ClusterConfig { nodes: 12, vnodes: 4, ..ClusterConfig::default() };
    let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
    cluster.inject(Fault::Latency(latency::read(spec).unwrap())).unwrap();
    let findings = ask_about(&cluster, "compare --trials 20k");
    let options = ClientsOptions { reads: 0.0, level: Some(level), ..ClientsOptions::new(Load::Clients(20)) };
    cluster.clients().start_workload(options).unwrap();
    cluster.advance(Duration::SECOND);
    let metrics = cluster.inspect().metrics().operations;
    let measured =
        metrics.iter().find(|metrics| metrics.kind == OperationKind::Put).unwrap().p99.as_micros() as f64 / 1_000.0;
    (numbers(&findings.tables[0], "write_p99_ms")[row], measured, findings.headline)
}

/// The pauses end before kvsim resends a write.
#[test]
#[ignore = "slow"]
fn write_tail_agrees_with_clients() {
    for (level, row) in [(Level::One, 0), (Level::Quorum, 4), (Level::All, 8)] {
        let (predicted, measured, _) = write_p99(PAUSES, level, row);
        // The model has no disk, and the slowest syncs take half a millisecond.
        assert!((measured - predicted).abs() < 1.0, "{level:?}: {predicted}, measured {measured}");
    }
}

#[test]
fn headline_names_resent_writes() {
    let (predicted, measured, headline) = write_p99("mix:98%const:0.5+2%const:200", Level::All, 8);
    assert!(predicted > 199.0 && (50.0..53.0).contains(&measured), "{predicted}, measured {measured}");
    assert!(headline.contains("kvsim resends it after 50 ms"), "{headline}");
    assert!(!ask("compare --trials 1k").unwrap().headline.contains("resends"));
}

#[test]
fn headline_admits_no_fault_tolerance() {
    let headline = ask("compare --replicas 1 --trials 1k").unwrap().headline;
    assert!(headline.contains("but does not survive a dead node."), "{headline}");
}

#[test]
fn results_depend_on_seed_not_threads() {
    let rows = |flags| ask_json(&format!("compare --replicas 2 --trials 50k {flags}"));
    let (one, other) = (rows("--threads 1"), rows("--seed 2"));
    assert_eq!(one, rows("--threads 3"));
    assert_ne!(one["rows"], other["rows"]);
}

#[test]
fn invalid_flags_are_rejected() {
    for (flags, problem) in [
        ("--preset ssd", "'ssd' is not one of lnkd-ssd"),
        ("--preset wan --latency 1", "give one"),
        ("--delays 'w=1 w=2'", "each once"),
        ("--delays w=exp", "'exp' is invalid at character 1"),
        ("--latency file:/no/such", "KV-E402"),
        ("--replicas 1,003", "separated by commas"),
        ("--reads hedge", "not all, needed or hedge:D"),
        ("--replicas 0", "from 1 to 10"),
    ] {
        let error = ask(&format!("compare --trials 1k {flags}")).unwrap_err().to_string();
        assert!(error.contains(problem), "{error}");
    }
}

#[test]
fn round_trip_file_sets_latencies() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "1\n1 ms\n9\n").unwrap();
    let line = format!("compare --replicas 1 --trials 1k --round-trips '{}'", file.path().display());
    assert_near(figure(&ask_json(&line), (1, 1), "read_p50_ms"), 1.0);
    assert_near(figure(&ask_json(&line), (1, 1), "write_p99_ms"), 9.0);
    assert!(ask(&line).unwrap().remarks.concat().contains("only 3 samples"));
}

#[test]
fn trial_count_limits_reported_precision() {
    for (trials, bound) in [("1k", ">99%"), ("30k", ">99.99%")] {
        let findings = ask(&format!("compare --replicas 2 --latency 1 --trials {trials}")).unwrap();
        assert!(findings.tables[0].rows[0].iter().any(|cell| cell.text == bound), "{trials}");
    }
}

#[test]
fn reads_follow_the_hedge_of_the_session() {
    for (hedge, reads) in [(None, "needed"), (Some(Duration::from_millis(3)), "hedge:3ms")] {
        let mut config = ClusterConfig { nodes: 3, ..ClusterConfig::default() };
        config.resends.hedge = hedge;
        let (cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
        let line = "compare --trials 1k --latency mix:90%const:1+10%const:100";
        let findings = ask_about(&cluster, line);
        let given = ask(&format!("{line} --reads {reads}")).unwrap();
        assert_eq!(numbers(&findings.tables[0], "read_p99_ms"), numbers(&given.tables[0], "read_p99_ms"));
        assert!(findings.headline.ends_with(&format!("as in this session (--reads {reads}).")), "{findings:?}");
        assert_eq!(findings.headline.contains("resends a read"), hedge.is_none());
    }
}
