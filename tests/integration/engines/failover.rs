//! What each store does with the writes and the reads of a node that is cut off.

use std::fmt::Write;
use std::path::Path;

use serde_json::{Value, json};

use super::{PATIENT, ROOT, Run};
use crate::cli::{kvsim, text};

#[test]
#[ignore = "needs Valkey: .ci/test-engines runs it"]
fn valkey_loses_plain_writes() {
    loses_plain_writes("valkey");
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn redis_loses_plain_writes() {
    loses_plain_writes("redis");
}

fn loses_plain_writes(engine: &str) {
    let run = Run::new(engine, &cut_off("@primary:{k}", &ten("put {k}N new")));
    assert_eq!((acknowledged(&run), figures(&run)), (10, [10, 0, 10]));
}

#[test]
#[ignore = "needs Valkey: .ci/test-engines runs it"]
fn valkey_with_wait_shows_values_that_vanish() {
    // All ten must wait for their timeout before the primary notices that it is cut off.
    let flags = ["--engine", "valkey", "--set", "cluster-node-timeout=15000"];
    let run = Run::with(
        &flags,
        &cut_off("@primary:{k}", &ten("put {k}N new --consistency quorum; get {k}N")),
    );
    assert_eq!((acknowledged(&run), figures(&run)), (0, [0, 10, 0]));
}

#[test]
#[ignore = "needs Valkey: .ci/test-engines runs it"]
fn valkey_loses_writes_that_a_cut_off_replica_confirmed() {
    let commands = cut_off("@primary:{k},@replica:{k}", &ten("put {k}N new --consistency 2"));
    let run =
        Run::with(&["--engine", "valkey", "--replicas", "3", "--timeout", PATIENT], &commands);
    assert_eq!((acknowledged(&run), figures(&run)), (10, [10, 0, 10]));
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn old_etcd_leader_serves_only_serializable_reads() {
    let reads = ten("get {k}N --via @last --consistency one; get {k}N --via @last");
    let (old, new) = (ten("put {k}N old"), ten("put {k}N new"));
    let commands = format!("{old}; partition @leader; wait failover; {new}; {reads}; heal; check");
    let run = Run::with(&["--engine", "etcd", "--timeout", "2s"], &commands);
    assert_eq!((acknowledged(&run), figures(&run)), (10, [0, 0, 10]));
    assert_eq!(
        (run.field("get", "value"), run.codes()),
        (vec![json!("old"); 10], vec!["KV-E202"; 10])
    );
}

/// Returns commands for the keys `{k}1` to `{k}10`. The braces put them in one hash slot.
fn ten(commands: &str) -> String {
    (1..=10).map(|number| commands.replace('N', &number.to_string())).collect::<Vec<_>>().join("; ")
}

/// Returns a script that writes ten keys, runs `commands` while `nodes` are cut off, heals and
/// checks.
fn cut_off(nodes: &str, commands: &str) -> String {
    format!(
        "{}; partition {nodes}; {commands}; wait failover; heal; check",
        ten("put {k}N old --consistency all")
    )
}

/// Returns the number of new values that were acknowledged.
fn acknowledged(run: &Run) -> usize {
    run.field("put", "value").iter().filter(|value| *value == "new").count()
}

/// Returns the lost writes, the vanished values and the stale reads.
fn figures(run: &Run) -> [u64; 3] {
    ["lost_writes", "vanished_values", "stale_reads"]
        .map(|figure| run.last("check")[figure].as_u64().unwrap())
}

#[test]
#[ignore = "needs etcd and Valkey: .ci/test-engines runs it"]
fn guide_shows_the_table_of_the_example() {
    let arguments = ["run", "examples/lost_write.kvsim", "--engine", "sim,valkey,etcd"];
    let printed = text(&kvsim(Path::new(ROOT)).args(arguments).output().unwrap().stdout);

    // The versions depend on the machine's packages.
    let rows = |text: &str| -> Vec<String> {
        let (_, table) = text.split_once("\nengine  version").unwrap();
        let row = |line: &str| {
            line.split_whitespace().filter(|word| !word.contains('.')).collect::<Vec<_>>().join(" ")
        };
        table.lines().skip(1).take(3).map(row).collect()
    };

    assert_eq!(
        rows(&printed),
        ["sim 2 0 0 1 0 yes", "valkey 2 0 1 0 2 no", "etcd 1 1 0 0 0 yes"],
        "{printed}"
    );
    assert_eq!(rows(&printed), rows(kvsim::guide::page("engines").unwrap()));
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn linearizable_etcd_passes_random_faults() {
    let verdict = random_faults("quorum");
    assert_eq!(verdict["linearizable"], true, "{verdict}");
    assert!(verdict["indeterminate"].as_u64().unwrap() > 0, "no fault has met a write: {verdict}");
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn serializable_etcd_fails_random_faults() {
    let verdict = random_faults("one");
    assert_eq!(
        [&verdict["linearizable"], &verdict["lost_writes"]],
        [&json!(false), &json!(0)],
        "{verdict}"
    );
}

/// Runs clients on etcd under faults, for `KVSIM_FAULT_SECONDS` (40), and returns the verdict.
fn random_faults(read_level: &str) -> Value {
    let seconds: u64 =
        std::env::var("KVSIM_FAULT_SECONDS").map_or(40, |text| text.parse().unwrap());
    let mut script = format!("latency 25ms; clients 24 --for {seconds}s");
    for round in 0..seconds / 4 {
        let [node, fault, length, ..] =
            xxhash_rust::xxh3::xxh3_64(&round.to_le_bytes()).to_le_bytes().map(usize::from);
        let node = ["@leader", "@leader", "node1", "node2", "node3"][node % 5];
        // The clients soon leave a node that is cut off. So the script reads there too, after a
        // write elsewhere.
        let heal = format!("wait failover; put round {round}; get round --via @last; heal");
        let (begin, end) =
            [("kill", "restart @last"), ("pause", "resume @last"), ("partition", &heal)][fault % 3];
        let length = 1_500 + 10 * length;
        write!(
            script,
            "; {begin} {node}; advance {length}ms; {end}; latency 25ms; advance 1s; wait failover"
        )
        .unwrap();
    }
    let run = Run::with(&["--engine", "etcd", "--read", read_level], &(script + "; heal; check"));
    let is_request = |error: &Value| error["command"] == "put" || error["command"] == "get";
    assert!(run.errors.iter().all(is_request), "{:?}", run.errors);
    let increments = &run.last("clients")["operations"][1];
    assert!(increments["name"] == "incr", "{increments}");
    assert!(increments["ok"].as_u64() > Some(0), "{increments}");
    println!("{increments}");
    let mut verdict = run.last("check").clone();
    verdict["violated_keys"].take();
    println!("{seconds} s with reads at {read_level}: {verdict}");
    verdict
}

#[test]
#[ignore = "needs Valkey and redis-py: .ci/test-engines runs it"]
fn redis_py_cluster_client_survives_a_failover() {
    let mut python =
        assert_cmd::Command::new(Path::new(ROOT).join("target/clients/venv/bin/python"));
    python
        .arg(Path::new(ROOT).join("tests/integration/engines/cluster_lock.py"))
        .arg(env!("CARGO_BIN_EXE_kvsim"));
    python.assert().success();
}
