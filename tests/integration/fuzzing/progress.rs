//! For random scripts: a command finishes what it starts, and the hints lead out of every fault.

use std::collections::BTreeMap;

use kvsim::SyncPolicy;
use kvsim::repl::{OutputFormat, SessionOptions};
use kvsim_sim::cluster::ClusterConfig;
use serde_json::Value;

use super::scripts::{command, config};
use super::sessions::{MARK, json_session, parts};
use super::supply::Supply;

/// The bytes choose sessions without faults. After each command and each reopening, every key has
/// all its copies. A single put below a majority is left out, because it does not wait for them.
pub fn judge_copies(bytes: &[u8]) {
    #[rustfmt::skip]
    const FORMS: &[&str] = &[
        "put GOOD_KEY 1", "mput GOOD_KEY 2 --consistency one", "put GOOD_KEY 3 --via NODE",
        "put GOOD_KEY 4 --ttl 5ms", "put GOOD_KEY 5 --if 1", "incr GOOD_KEY", "del GOOD_KEY",
        "get GOOD_KEY", "explain put GOOD_KEY 6", "fill 9", "mput GOOD_KEY 7 GOOD_KEY 8",
        "begin; incr GOOD_KEY; del GOOD_KEY; commit", "addnode NODE", "addnode NEW",
        "removenode NODE", "clear --data --yes", "repair", "advance 100ms", "config capacity 500",
        "back", "exit", "exit",
    ];
    let mut supply = Supply(bytes);
    let folder = tempfile::tempdir().unwrap();
    let config = config(&mut supply);
    let directory = supply.flag().then(|| folder.path().to_owned());
    let nodes = supply.one_of(&[3, 5, 1, 8]);
    let options = SessionOptions { directory, ..json_session(nodes, config) };

    let mut script = String::new();
    while !supply.is_empty() {
        script += &(command(supply.one_of(FORMS), &mut supply) + "\nshow\n");
    }
    let story = format!("{options:?}\n{script}");
    for session in script.split("exit") {
        let objects = parts(session, &options).concat();
        let shows: Vec<_> = objects.iter().filter(|object| object["command"] == "show").collect();
        assert_eq!(shows.len(), session.matches("show").count(), "{story}");
        for show in shows {
            let replicas = show["nodes"]
                .as_array()
                .unwrap()
                .len()
                .min(options.simulation.config.replicas.into());
            assert_eq!(
                show["copies"],
                show["keys"].as_u64().unwrap() * replicas as u64,
                "{show}\n{story}"
            );
        }
    }
}

/// The bytes choose writes, and faults within the contract. Then a user types only the first thing
/// that each hint has in backticks, as `read` understands it. Every acknowledged write can be read,
/// and new requests succeed.
pub fn judge_hints(bytes: &[u8], read: fn(&str) -> String) {
    #[rustfmt::skip]
    const FORMS: &[&str] = &[
        "kill NODE", "kill NODE", "kill NODE --at STAGE", "pause NODE", "partition SIDES",
        "partition NODE", "disk NODE full", "disk NODE failing", "disk NODE slow",
        "slow NODE FACTOR", "skew NODE OFFSET", "drop PERCENT", "duplicate 50%",
        "latency const:700", "config timeout 1ms", "config capacity 1", "restart NODE",
        "resume NODE", "heal SCOPE", "advance 100ms", "advance 5s", "advance 5s", "addnode node6",
        "removenode NODE", "begin; incr k1; incr k2; commit", "kill NODE --power-loss",
    ];
    let mut supply = Supply(bytes);
    let config = config(&mut supply);
    let config = ClusterConfig { replicas: supply.one_of(&[3, 3, 2, 5]), ..config };
    let options = json_session(supply.one_of(&[3, 5]), config);

    let mut script = String::new();
    while !supply.is_empty() {
        // Without an fsync for each write, the contract allows one power loss, while other replicas
        // exist.
        let may_lose_power = options.simulation.config.sync == SyncPolicy::Always
            || !(script.contains("--power-loss") || script.contains("removenode"));
        let forms = if may_lose_power { FORMS } else { &FORMS[..FORMS.len() - 1] };
        let fault = command(supply.one_of(forms), &mut supply);
        script += &format!("put key{0} {0}\n{fault}\n", script.len());
    }
    let objects = parts(&script, &options).concat();
    let puts = objects.iter().filter(|object| object["command"] == "put" && object["ok"] == true);
    let acknowledged: BTreeMap<_, _> =
        puts.map(|put| (put["key"].as_str().unwrap(), &put["value"])).collect();

    let gets: String = acknowledged.keys().map(|key| format!("; get {key}")).collect();
    let requests = format!("put k1 1; get k1; put k2 2; get k2{gets}");
    let answers = follow_hints(script, &requests, &options, read);
    for (key, value) in acknowledged {
        assert!(
            answers.iter().any(|get| get["key"] == key && get["value"] == *value),
            "{key} is lost: {answers:?}"
        );
    }
}

#[test]
fn hints_restart_a_stopped_donor() {
    let script = "put a 1; kill node1 --power-loss; disk node3 failing; put a 2; restart node1\n";
    let options = SessionOptions { format: OutputFormat::Json, ..Default::default() };
    let answers = follow_hints(script.to_owned(), "get a", &options, str::to_owned);
    assert!(answers.iter().any(|get| get["value"] == "2"), "{answers:?}");
}

/// A request from before `config capacity off` is still in service, but the short timeout is the
/// cause now.
#[test]
fn hints_go_past_an_old_overload() {
    let script =
        "config capacity 1; slow node1 10x; put a 1; heal; latency const:5; config timeout 1ms\n";
    let options = SessionOptions { format: OutputFormat::Json, ..Default::default() };
    follow_hints(script.to_owned(), "put a 2", &options, str::to_owned);
}

#[test]
fn hints_unblock_a_restore_on_busy_nodes() {
    let script =
        "put a 1; config capacity 1; config timeout 5s; kill node1 --power-loss; restart node1\n";
    let options = SessionOptions { format: OutputFormat::Json, ..Default::default() };
    follow_hints(script.to_owned(), "get a --consistency all", &options, str::to_owned);
}

#[test]
fn hints_outwait_a_slow_commit() {
    let config = ClusterConfig { sync: SyncPolicy::Always, ..Default::default() };
    let options = json_session(3, config);
    let script = "disk node1 slow; slow node1 10000x; put a 1; advance 10s; heal\n";
    follow_hints(script.to_owned(), "put a 2 --consistency all", &options, str::to_owned);
}

/// Repeats `requests` after `script` until all succeed, and returns their answers.
fn follow_hints(
    mut script: String,
    requests: &str,
    options: &SessionOptions,
    read: fn(&str) -> String,
) -> Vec<Value> {
    let mut hinted = String::new();
    for _ in 0..=MAX_HINTS {
        script += &format!("{MARK}; {hinted}\n{MARK}; {requests}\n");
        let mut parts = parts(&script, options);
        let answers = parts.pop().unwrap();
        // A ring change may report its end at any time.
        let is_error = |it: &&Value| {
            it["ok"] == false && it["command"] != "addnode" && it["command"] != "removenode"
        };
        let of_hinted = parts.pop().unwrap();
        let Some(error) = of_hinted.iter().chain(&answers).find(is_error) else { return answers };

        let message = error["message"].as_str().unwrap();
        // A usage error has a hint too, but means that the last hint could not be typed.
        assert_ne!(error["code"], "KV-E401", "{message}\n{options:?}\n{script}");
        let Some(commands) = message.split('`').nth(1) else {
            panic!("the hint names no command: {message}\n{options:?}\n{script}")
        };
        hinted = read(commands);
    }
    panic!("the hints do not lead out\n{options:?}\n{script}");
}

/// Each hint is about one request, and the keys have different replicas.
const MAX_HINTS: usize = 6;
