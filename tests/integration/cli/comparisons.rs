//! The two commands that draw conclusions, `sweep` and `config`, against what the runs really did.

use std::sync::{Arc, Mutex};

use kvsim::command::split::statements;
use kvsim::command::{execute, parse, settings};
use kvsim_core::types::{Key, NodeId, Version, Violation};
use kvsim_sim::api::{CheckReport, OpReport, ReadReport, ValueSource};
use kvsim_sim::cluster::observers::Observer;
use kvsim_sim::cluster::view::WorldView;
use kvsim_sim::cluster::{Backing, Cluster};
use kvsim_sim::world::observation::Observation;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::Value;

use crate::cli::{json, kvsim, objects, run, text};

/// A request of the simulated clients, as seen from outside them. Times are in microseconds.
#[derive(Clone, Debug)]
struct Request {
    began: u64,
    ended: u64,
    is_write: bool,
    is_ok: bool,
    read: Option<ReadReport>,
}

#[derive(Debug, Default)]
struct Log {
    /// The start of the last run of clients.
    started: u64,
    requests: Vec<Request>,
}

#[derive(Debug)]
struct Logger(Arc<Mutex<Log>>);

impl Observer for Logger {
    fn observe(&mut self, world: &WorldView, observation: Observation) -> Vec<Violation> {
        let mut log = self.0.lock().unwrap();
        let now = world.now.0;
        match observation {
            Observation::Clients { until: Some(_) } => {
                *log = Log { started: now, ..Log::default() }
            }
            Observation::Refused(op) => {
                let is_write = op.is_write();
                log.requests.push(Request {
                    began: now,
                    ended: now,
                    is_write,
                    is_ok: false,
                    read: None,
                });
            }
            Observation::Answered { client, answer, .. } => log.requests.push(Request {
                began: client.started.0,
                ended: now,
                is_write: client.request.op.is_write(),
                is_ok: answer.is_ok(),
                read: if let Ok(OpReport::Read(read)) = answer { Some(read.clone()) } else { None },
            }),
            _ => {}
        }
        Vec::new()
    }

    fn check(&self, _: &WorldView, _: &mut CheckReport) {}

    fn has_held(&self, _: NodeId, _: &Key, _: Version) -> bool {
        false
    }
}

/// Plays a script as a session does. Returns the requests of its last clients, and the time at
/// which it ended.
fn play(flags: &[(&str, String)], script: &str) -> (Log, u64) {
    let given =
        flags.iter().map(|(name, value)| settings::find(name).unwrap().parse(value).unwrap());
    let config = given.collect::<settings::Overrides>().apply(&settings::defaults()).unwrap();
    let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
    let log = Arc::new(Mutex::new(Log::default()));
    cluster.rig().replace_observer(Some(Box::new(Logger(Arc::clone(&log)))));

    cluster.await_effects();
    for statement in statements(script.as_bytes()).unwrap() {
        cluster.session().begin_command(None);
        execute(&mut cluster, parse(statement.unwrap()).unwrap().command, &mut |_| {}).unwrap();
        cluster.await_effects();
    }
    let end = cluster.now().0;
    cluster.finish_clients(|_| {});
    (std::mem::take(&mut log.lock().unwrap()), end)
}

/// Calculates the clients' measures for the time between the warm-up and the end of the load.
fn calculate(all: &[Request], from: u64, to: u64) -> Vec<(&'static str, Option<f64>)> {
    let rate = |count: usize| (to > from).then(|| count as f64 * 1e6 / (to - from) as f64);
    let share = |part: usize, whole: usize| (whole > 0).then(|| 100.0 * part as f64 / whole as f64);
    let requests: Vec<&Request> = all.iter().filter(|it| it.began >= from).collect();
    let timely = all.iter().filter(|it| it.is_ok && (from..=to).contains(&it.ended)).count();
    let errors = requests.iter().filter(|it| !it.is_ok).count();
    let errors_from_warmup = all.iter().filter(|it| !it.is_ok && it.ended >= from).count();
    let if_stuck = share(errors_from_warmup, errors_from_warmup + timely).filter(|_| to > from);

    let reads: Vec<&ReadReport> = requests.iter().flat_map(|it| &it.read).collect();
    let stale = reads.iter().filter(|read| read.missed.is_some()).count();
    let sources: Vec<ValueSource> = reads.iter().flat_map(|read| read.source).collect();
    let hits = sources.iter().filter(|source| matches!(source, ValueSource::Cache)).count();

    let latencies = |is_wanted: fn(&Request) -> bool| {
        let successes = requests.iter().filter(|it| it.is_ok && is_wanted(it));
        let mut times: Vec<u64> = successes.map(|it| it.ended - it.began + ROUND_TRIP_US).collect();
        times.sort_unstable();
        times
    };
    let quantile = |times: &[u64], share: f64| {
        let rank = (share * times.len() as f64).ceil() as usize;
        Some(*times.get(rank.max(1) - 1)? as f64)
    };
    let both = latencies(|_| true);
    let [of_reads, of_writes] = [latencies(|it| !it.is_write), latencies(|it| it.is_write)];
    let mean = (!both.is_empty()).then(|| both.iter().sum::<u64>() as f64 / both.len() as f64);
    vec![
        ("goodput_per_second", rate(timely)),
        ("attempts_per_second", rate(requests.len())),
        ("error_share_percent", share(errors, requests.len()).or(if_stuck)),
        ("stale_share_percent", share(stale, reads.len())),
        ("hit_rate_percent", share(hits, sources.len())),
        ("mean_virtual_us", mean),
        ("p50_virtual_us", quantile(&both, 0.5)),
        ("p99_virtual_us", quantile(&both, 0.99)),
        ("p999_virtual_us", quantile(&both, 0.999)),
        ("read_p50_virtual_us", quantile(&of_reads, 0.5)),
        ("read_p99_virtual_us", quantile(&of_reads, 0.99)),
        ("write_p50_virtual_us", quantile(&of_writes, 0.5)),
        ("write_p99_virtual_us", quantile(&of_writes, 0.99)),
    ]
}

/// The way of a client to its coordinator and back, with `--latency const:1`.
const ROUND_TRIP_US: u64 = 2_000;

/// Generates faults, and waits of odd lengths, so that no request ends exactly with the load.
fn disturbances() -> impl Strategy<Value = String> {
    let faults = vec![
        "partition node1",
        "kill node2; advance 211ms; restart node2",
        "kill node1 --power-loss; restart node1",
        "pause node3; advance 307ms; resume node3",
        "drop 20%",
        "heal",
    ];
    let step = (prop::sample::select(faults), 1..400_u64)
        .prop_map(|(fault, ms)| format!("{fault}; advance {ms}007us"));
    prop::collection::vec(step, 1..4).prop_map(|steps| steps.join("; "))
}

fn load() -> impl Strategy<Value = String> {
    let load = prop::sample::select(vec!["3", "--rate 100", "--rate 400"]);
    let mix = prop::sample::select(vec!["50/50", "100/0", "0/100"]);
    (load, mix).prop_map(|(load, mix)| format!("clients {load} --mix {mix} --keys 6"))
}

fn cases(cases: u32) -> ProptestConfig {
    let rng_seed = RngSeed::Fixed(1);
    ProptestConfig { cases, rng_seed, failure_persistence: None, ..ProptestConfig::default() }
}

proptest! {
    #![proptest_config(cases(40))]

    #[test]
    fn sweep_has_the_numbers_of_its_requests(
        load in load(),
        faults in disturbances(),
        warmup in prop::sample::select(vec![0, 0, 50_333, 400_333]),
        length in prop::option::of(prop::sample::select(vec![500_777, 1_500_777])),
        timeout in prop::sample::select(vec!["50ms", "1s", "5s"]),
        level in prop::sample::select(vec!["one", "quorum"]),
        capacity in prop::sample::select(vec!["off", "300"]),
        seed in 1..1_000_u64,
    ) {
        let until = length.map_or(String::new(), |us: u64| format!("--for {us}us"));
        let script = format!("clients; advance 9ms; {load} --warmup {warmup}us {until}; {faults}");
        let flags = [
            ("latency", "const:1"),
            ("cache-entries", "1"),
            ("timeout", timeout),
            ("consistency", level),
            ("capacity", capacity),
            ("seed", &seed.to_string()),
        ]
        .map(|(name, value)| (name, value.to_owned()));

        let (log, script_end) = play(&flags, &script);
        let load_end = length.map_or(script_end, |us| log.started + us);
        let expected = calculate(&log.requests, log.started + warmup, load_end);

        let mut command = kvsim(&std::env::temp_dir());
        command.args(["sweep", "-c", &script, "--vary", "nodes", "3", "--seeds", "1"]);
        command.args(flags.iter().map(|(name, value)| format!("--{name}={value}")));
        let output = command.args(["--format", "json"]).output().unwrap();
        prop_assert!(output.status.success(), "{output:?}");
        let run = &objects(&output.stdout)[0]["runs"][0];
        for (field, expected) in expected {
            // A histogram keeps three digits of a latency.
            let tolerance = if field.ends_with("_us") { 2e-3 } else { 1e-9 };
            let is_equal = match (run[field].as_f64(), expected) {
                (Some(found), Some(expected)) => (found - expected).abs() <= tolerance * expected,
                (found, expected) => found == expected,
            };
            prop_assert!(is_equal, "{script}: {field} is {}, not {expected:?}", run[field]);
        }
    }

    #[test]
    fn config_reports_what_differs_between_fresh_runs(
        load in load(),
        faults in disturbances(),
        earlier in prop::sample::select(vec![
            "clock",
            "clients; drop 60%; advance 1s; heal; clients stop",
        ]),
        level in prop::sample::select(vec!["one", "quorum"]),
        (name, value) in prop::sample::select(vec![
            ("nodes", "5"), ("replicas", "1"), ("seed", "2"), ("hints", "off"), ("phi", "3"),
        ]),
    ) {
        let script = format!("consistency {level}; clients --keys 6; {earlier}; {load}; {faults}");
        let before = counts(&script, &[]);
        let after = counts(&script, &[&format!("--{name}"), value]);

        let script = format!("{script}; config {name} {value}");
        let (replies, _) = json(&script, &[]);
        let reply = replies.iter().rfind(|reply| reply["command"] == "config").unwrap();
        let output = text(&run(&script, &[]).stdout);
        for ((field, words, before), (_, _, after)) in before.into_iter().zip(after) {
            let compared = &reply["measures"][field];
            let pair = [&compared["before"], &compared["after"]];
            prop_assert_eq!(pair, [before, after], "{}", field);
            if before != after {
                let is_lost = field == "lost_writes" && output.contains("The new cluster has lost");
                prop_assert!(is_lost || output.contains(&format!("of {words} is")), "{output}");
                prop_assert!(!output.contains("the same errors"), "{output}");
            }
        }
    }
}

/// Returns the errors and the anomalies at the end of a script, by `metrics`. Each comes with its
/// field in the reply of `config`, and its words in the text.
fn counts(script: &str, flags: &[&str]) -> [(&'static str, &'static str, u64); 4] {
    let (replies, _) = json(&format!("{script}; metrics"), flags);
    let metrics = replies.iter().rfind(|reply| reply["command"] == "metrics").unwrap();
    let count = |value: &Value| value.as_u64().unwrap();
    let operations = metrics["operations"].as_array().unwrap().iter();
    let errors = operations.map(|kind| count(&kind["failed"]) + count(&kind["indeterminate"]));
    [
        ("failed", "errors", errors.sum()),
        ("lost_writes", "lost writes", count(&metrics["lost_writes"])),
        ("stale_reads", "stale reads", count(&metrics["stale_reads"])),
        ("conflicts", "conflicts", count(&metrics["conflict_count"])),
    ]
}

/// Returns what the last command of `script` prints, which is a `config`.
fn verdict(script: &str, flags: &[&str]) -> String {
    let (session, change) = script.rsplit_once("; ").unwrap();
    let output = text(&run(&format!("{session}; timing off; {change}; timing off"), flags).stdout);
    output.split("Timing is off.\n").nth(1).unwrap().to_owned()
}

#[test]
fn config_compares_the_clients() {
    let overload = "config capacity 100; clients --rate 240 --keys 50; advance 3s";
    insta::assert_snapshot!(verdict(&format!("{overload}; config nodes 10"), &[]));
}

#[test]
fn config_names_a_lost_write_first() {
    let session = "put a old; advance 1s; put a new; kill @primary:a --power-loss";
    let lost = verdict(&format!("{session}; restart @last; config replicas 1"), &[]);
    let expected = "The new cluster has lost 1 acknowledged write (was 0).\n`back` undoes this";
    assert!(lost.starts_with(expected), "{lost}");

    let outage = "fill 100; kill all --power-loss; restart all; config replicas 3";
    let fewer = verdict(outage, &["--replicas", "1"]);
    assert!(fewer.starts_with("The new cluster has lost") && !fewer.contains("back"), "{fewer}");

    let output = run(&format!("{session}; config replicas 1"), &[]);
    let output = text(&[output.stdout, output.stderr].concat());
    assert!(output.contains("count only once it restarts"), "{output}");
}

#[test]
fn config_asks_only_if_a_key_was_written() {
    for (session, is_asked) in
        [("get a; addnode x", false), ("put a 1", true), ("clients --mix 100/0", true)]
    {
        let folder = tempfile::tempdir().unwrap();
        let flags = ["--data-dir", "d", "-c", &format!("{session}; config nodes 5")];
        let errors = text(&kvsim(folder.path()).args(flags).output().unwrap().stderr);
        assert_eq!(errors.contains("needs confirmation"), is_asked, "{session}: {errors}");
        assert!(!errors.contains("has replaced the data"), "{errors}");
    }
}
