//! Tests `--engine` and `--connect` with the real programs.
//!
//! A test that needs another store than kvsim is ignored, and says why. `.ci/test-engines` installs
//! the stores and runs these tests too. They assert counts, never times.

#![cfg(unix)]

mod accounts;
mod addresses;
mod bank;
mod causes;
mod cleanup;
mod connect;
mod dump;
mod failover;
mod fill;
mod hints;
mod load;
mod members;
mod other_users;
mod requests;
mod room;
mod specifications;
mod timeline;
mod trouble;
mod verdicts;

use std::io::{BufRead, BufReader, Lines, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};

use serde_json::{Value, json};

use crate::cli::{self, kvsim, text};
use crate::histories::{json_verdict, reader};

#[test]
#[ignore = "slow"]
fn kvsim_processes_serve_the_prompt() {
    serves_the_prompt("kvsim");
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn etcd_serves_the_prompt() {
    serves_the_prompt("etcd");
}

#[test]
#[ignore = "needs Valkey: .ci/test-engines runs it"]
fn valkey_serves_the_prompt() {
    serves_the_prompt("valkey");
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn redis_serves_the_prompt() {
    serves_the_prompt("redis");
}

fn serves_the_prompt(engine: &str) {
    let data = "fill 20; put apple red --consistency quorum; where apple";
    let faults = "kill @primary:apple; wait failover; get apple; restart @last; wait failover";
    let run = Run::new(
        engine,
        &format!("{data}; {faults}; del key1; get key1; nodes; clients 2 --for 300ms; check"),
    );
    assert!(run.errors.is_empty(), "{:?}", run.errors);
    assert_eq!(run.field("get", "value"), [json!("red"), Value::Null]);
    assert!(
        run.last("nodes")["nodes"].as_array().unwrap().iter().all(|node| node["state"] == "up")
    );
    let verdict = run.last("check");
    assert_eq!(verdict["linearizable"], true);
    assert!(verdict["keys"].as_u64().unwrap() > 21, "the clients have added keys: {verdict}");
    takes_lists(engine);
    stops_gracefully(engine);
    runs_conditional_writes(engine);
    runs_an_open_loop(engine);
}

fn stops_gracefully(engine: &str) {
    let commands = "pause node2; kill node2 --graceful; resume node2; kill node2 --graceful; nodes";
    let run = Run::new(engine, commands);
    assert_eq!(run.codes(), ["KV-E136"]);
    assert_eq!(run.last("kill")["graceful"], true);
    assert_ne!(run.last("nodes")["nodes"][1]["state"], "up");
}

fn takes_lists(engine: &str) {
    let faults = "pause all; resume all; kill node2; restart all; wait failover";
    let run = Run::new(engine, &format!("mput a 1 b 2 --ttl 1h; {faults}; ttl a; del a b; ttl b"));
    assert!(run.errors.is_empty(), "{:?}", run.errors);
    assert_eq!(run.last("restart")["results"].as_array().unwrap().len(), 1);
    let ttls = run.field("ttl", "ttl_us");
    assert!(ttls[0].is_u64() && ttls[1].is_null(), "{ttls:?}");
}

/// The arrivals do not depend on the answers, so their number is known however slow the machine is.
fn runs_an_open_loop(engine: &str) {
    let load = "clients 2 --workload ycsb-load --keys 50; check";
    let clients = "clients --rate 300 --workload ycsb-f --keys 50 --retries 1 --for 2s --every 1s";
    let run = Run::new(engine, &format!("{load}; latency const:1; {clients}; check"));
    assert!(run.errors.is_empty(), "{:?}", run.errors);
    assert_eq!(run.last("check")["linearizable"], true);

    let report = run.last("clients");
    let sum = |list: &str, field: &str| {
        report[list].as_array().unwrap().iter().map(|it| it[field].as_u64().unwrap()).sum::<u64>()
    };
    let offered = sum("intervals", "offered");
    assert!((450..750).contains(&offered), "{report}");
    assert_eq!(
        ["ok", "failed", "indeterminate"].map(|field| sum("operations", field)).iter().sum::<u64>(),
        offered
    );
    assert_eq!(
        [&report["operations"][0]["name"], &report["empty_reads"]],
        [&json!("get+put"), &json!(0)],
        "{report}"
    );
    assert_eq!(
        [&report["faults"][0]["fault"], &report["faults"][0]["to_us"]],
        [&json!("latency const:1"), &json!(2_000_000)]
    );
}

fn runs_conditional_writes(engine: &str) {
    let lock = "put lock ann --if-absent; put lock bob --if-absent; put lock bob --if ann; \
                del lock --if ann";
    let run = Run::new(
        engine,
        &format!("{lock}; incr lock; del lock --if bob; get lock; incr n 5; incr n -7; check"),
    );
    assert_eq!(run.codes(), ["KV-E139", "KV-E139", "KV-E137"], "{:?}", run.errors);
    run.assert_advises("'lock' is 'ann'");
    assert_eq!(run.field("incr", "value"), [json!("5"), json!("-2")]);
    assert_eq!(
        (&run.last("get")["value"], &run.last("check")["linearizable"]),
        (&Value::Null, &json!(true))
    );
}

#[test]
fn real_clients_need_an_end_and_replace_each_other() {
    let run = Run::with(
        &["--engine", "kvsim", "--nodes", "1", "--timeout", PATIENT],
        "clients 1 --for 1h; clients 2; advance 10ms; clients 3 --for 10ms",
    );
    assert_eq!(run.codes(), ["KV-E401"]);
    run.assert_advises("--for");
    assert!(run.last("advance")["clients"]["ran_us"].as_u64().unwrap() >= 10_000);
    assert_eq!(run.field("clients", "clients"), [1, 1, 3, 3]);
    assert_eq!(run.field("clients", "done"), [false, true, false, true]);
}

#[test]
#[ignore = "slow"]
fn partition_cuts_kvsim_processes() {
    let cut = "partition node3; put apple green --via node3; \
               put plum blue --via node3 --consistency one; advance 5s";
    let run = Run::with(
        &["--engine", "kvsim", "--timeout", "3s"],
        &format!("{cut}; heal; wait failover; get plum --consistency all"),
    );
    assert!(matches!(run.codes()[..], ["KV-E201" | "KV-E202"]), "{:?}", run.errors);
    assert_eq!(run.last("get")["value"], "blue");
}

#[test]
fn recovering_kvsim_process_is_not_up() {
    let folder = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvsim"));
    command
        .args(["--engine", "kvsim", "--format", "json", "--timeout", PATIENT])
        .env("TMPDIR", folder.path());
    let mut session =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut answers = BufReader::new(session.stdout.take().unwrap()).lines();
    let mut ask = |command: &str| {
        writeln!(session.stdin.as_ref().unwrap(), "{command}").unwrap();
        cli::parsed(&answers.next().unwrap().unwrap())
    };
    for node in ["node1", "node2", "node3"] {
        ask(&format!("kill {node}"));
    }

    // Only root can change the boot id. This marker records the same loss.
    let files = folder.path().read_dir().unwrap().next().unwrap().unwrap().path();
    std::fs::write(files.join("1-node1/data/node1/RECOVERING"), "").unwrap();
    ask("restart node1");
    let mut states = std::iter::repeat_with(|| ask("nodes")["nodes"][0]["state"].take());
    assert_eq!(states.find(|state| state != "no answer"), Some(json!("recovering")));
    drop(session.stdin.take());
    session.wait().unwrap();
}

#[test]
#[ignore = "slow"]
fn kvsim_processes_move_as_the_ring_does() {
    let (added, removed) = grow_and_shrink("kvsim");
    assert_eq!(
        [&added["moved_keys"], &added["copied"], &removed["moved_keys"], &removed["copied"]],
        [161; 4]
    );
}

#[test]
#[ignore = "slow"]
fn own_engine_reports_only_known_figures() {
    let forced = "kill node4; advance 8s; kill node1; restart node4; removenode node1 --force";
    let flags = ["--engine", "kvsim", "--nodes", "4", "--timeout", PATIENT];
    let run = Run::with(&flags, &format!("fill 50 --consistency all; {forced}"));
    assert!(run.errors.is_empty(), "{:?}", run.errors);
    let removed = run.last("removenode");
    assert_eq!([&removed["copies"], &removed["copied"]], [&json!(150), &removed["minimum"]]);
    assert!(
        ["lost_keys", "lost", "between_others"].iter().all(|name| removed[name].is_null()),
        "{removed}"
    );
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn etcd_copies_all_keys_to_a_new_node() {
    let (added, removed) = grow_and_shrink("etcd");
    assert_eq!([&added["moved_keys"], &added["on_ring"], &removed["moved_keys"]], [200, 161, 200]);
    assert_eq!([&added["minimum"], &removed["minimum"]], [200, 0]);
}

#[test]
#[ignore = "needs Valkey: .ci/test-engines runs it"]
fn valkey_moves_a_quarter_to_a_fourth_primary() {
    let (added, removed) = grow_and_shrink("valkey");
    assert!((40..=60).contains(&added["moved_keys"].as_u64().unwrap()), "{added}");
    assert_eq!(removed["moved_keys"], added["moved_keys"]);
    assert_eq!([&added["replicas"], &removed["replicas"]], [&json!(["n9-r1"]); 2]);
}

#[test]
#[ignore = "needs Valkey: .ci/test-engines runs it"]
fn new_valkey_primary_has_a_replica() {
    let commands =
        "fill 50; addnode n9; fill 50 --consistency all; stats; removenode node1; nodes; check";
    let run = Run::with(&["--engine", "valkey", "--nodes", "2", "--timeout", PATIENT], commands);
    assert!(run.errors.is_empty(), "{:?}", run.errors);
    let [primary, replica] = [2, 3].map(|node| &run.last("stats")["nodes"][node]);
    assert_eq!(
        [&replica["id"], &replica["role"], &replica["keys"]],
        [&json!("n9-r1"), &json!("replica"), &primary["keys"]]
    );
    assert_eq!(run.last("nodes")["nodes"].as_array().unwrap().len(), 2);
    assert_eq!(run.last("check")["linearizable"], true);
}

/// Adds a node to 200 keys and removes it again. No key may be lost. Returns both answers.
fn grow_and_shrink(engine: &str) -> (Value, Value) {
    let run = Run::new(engine, "fill 200; addnode n9; removenode n9; check");
    assert!(run.errors.is_empty(), "{:?}", run.errors);
    assert_eq!(
        [&run.last("check")["linearizable"], &run.last("check")["done"]],
        [&json!(true), &json!(400)]
    );
    (run.last("addnode").clone(), run.last("removenode").clone())
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn etcd_ignores_the_environment() {
    let folder = tempfile::tempdir().unwrap();
    let mut command = kvsim(folder.path());
    command.args(["--engine", "etcd", "--nodes", "1", "--timeout", PATIENT, "-c", "put a 1"]);
    let run = Run::from_command(
        command.env("ETCD_WAL_DIR", folder.path().join("wal")).env("ETCD_NAME", "other"),
    );
    assert_eq!(run.last("put")["ok"], true);
    assert!(!folder.path().join("wal").exists());
}

/// Each connection waits for the paused node, and the other requests time out behind them.
#[test]
#[ignore = "slow"]
fn requests_without_a_connection_are_a_caveat() {
    let flags = ["--engine", "kvsim", "--nodes", "1", "--timeout", "1s"];
    let commands = "pause all; clients --rate 1000 --mix 100/0 --for 1s";
    let run = Run::with(&flags, commands);
    let report = run.last("clients");
    assert!(report["unsent"].as_u64() > Some(0), "{report}");
    assert_eq!(report["caveats"]["unsent_requests"]["unsent"], report["unsent"]);

    let output = cli::run(commands, &flags);
    assert!(text(&output.stdout).contains("requests failed unsent"), "{output:?}");
}

#[test]
fn impossible_commands_are_refused() {
    let run = Run::new("kvsim", "drop 10%; skew node1 1s; kill node1 --power-loss; back; put a 1");
    assert_eq!(run.codes(), ["KV-E147"; 4]);
}

#[test]
fn own_engine_has_the_commands_of_the_client() {
    let transaction = "begin; put a 1; put b 2; commit; get b";
    let run = Run::new(
        "kvsim",
        &format!("{transaction}; ring; members; metrics; keys node1; repair; clear --data --yes"),
    );
    assert!(run.errors.is_empty(), "{:?}", run.errors);
    assert_eq!([&run.last("commit")["writes"], &run.last("clear")["cleared"]], [2, 2]);
    assert_eq!(run.last("get")["value"], "2");
    assert_eq!(run.last("ring")["owners"].as_array().unwrap().len(), 3);
    assert_eq!(run.last("members")["members"].as_array().unwrap().len(), 9);
}

#[test]
#[ignore = "slow"]
fn own_engine_removes_a_lost_majority() {
    // The survivor has not heard of the deaths yet.
    let lose = "put a 1 --consistency all; kill node1; kill node2\nremovenode node1 --force";
    let run = Run::new("kvsim", &format!("{lose}\nremovenode node1 node2 --force; nodes; get a"));
    let [refused] = &run.errors[..] else { panic!("{:?}", run.errors) };
    assert!(refused.to_string().contains("removenode node1 node2 --force"), "{refused}");
    assert_eq!(
        (run.last("nodes")["nodes"].as_array().unwrap().len(), &run.last("get")["value"]),
        (1, &json!("1"))
    );
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn steps_of_a_refused_transaction_do_not_run() {
    let run =
        Run::new("etcd", "put a 1; begin; del a; abort; begin; incr a; commit; commit; get a");
    assert_eq!(run.codes(), ["KV-E147", "KV-E141", "KV-E147", "KV-E141", "KV-E141", "KV-E147"]);
    let hint =
        |error: usize| run.errors[error]["message"].as_str().unwrap().rsplit_once("; ").unwrap().1;
    assert!(hint(3).starts_with("run `abort`, then use `put KEY VALUE --if"), "{:?}", run.errors);
    assert!(hint(4).starts_with("use `put KEY VALUE --if"), "{:?}", run.errors);
    assert_eq!(run.last("get")["value"], "1");
}

#[test]
fn saved_history_gets_the_same_verdict() {
    let folder = tempfile::tempdir().unwrap();
    let stale = "put a 1 --consistency all; partition node3; put a 2 --via node1; \
                 get a --via node3 --consistency one";
    let commands = format!(
        "{stale}; heal; wait failover; check --history; save h.edn; save h.jsonl; save h.html"
    );

    for engine in ["sim", "kvsim"] {
        let folder = tempfile::tempdir_in(&folder).unwrap();
        let run =
            Run::in_folder(folder.path(), &["--engine", engine, "--timeout", PATIENT], &commands);
        assert_eq!(run.last("check")["stale_reads"], 1, "{engine}");
        let read = |file| std::fs::read_to_string(folder.path().join(file)).unwrap();
        for events in [reader::edn(&read("h.edn")), reader::json_lines(&read("h.jsonl"))] {
            assert_eq!(json_verdict(&events)["violations"], run.last("check")["violations"]);
        }
        assert!(read("h.html").contains("A bar spans from a request"), "{engine}");
    }
}

#[test]
fn table_rules_out_no_loss_on_unread_keys() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(
        folder.path().join("down.kvsim"),
        "put a 1\nkill node1\nkill node2\ncheck --history\n",
    )
    .unwrap();
    let output =
        kvsim(folder.path()).args(["run", "down.kvsim", "--engine", "sim,kvsim"]).output().unwrap();
    let printed = text(&output.stdout);
    assert!(printed.contains("On sim, 1 key could not be read"), "{printed}");
    assert!(!printed.contains("Found no lost"), "{printed}");
}

#[test]
fn e149_missing_program_names_its_package() {
    let output = kvsim(&std::env::temp_dir())
        .args(["--engine", "etcd", "-c", "nodes"])
        .env("PATH", "")
        .output();
    let stderr = text(&output.unwrap().stderr);
    assert!(stderr.contains("KV-E149"), "{stderr}");
    assert!(stderr.contains("sudo apt install etcd-server"), "{stderr}");
}

#[test]
fn comparison_goes_on_without_a_missing_engine() {
    for (engines, headline) in
        [("etcd,sim", "the verdicts of 1 engine"), ("etcd,redis", "the verdicts of 0 engines")]
    {
        let mut command = kvsim(&std::env::temp_dir());
        let output =
            command.args(["--engine", engines, "-c", "put a 1"]).env("PATH", "").output().unwrap();

        let printed = text(&output.stdout);
        let (_, table) = printed.split_once(headline).unwrap_or_else(|| panic!("{output:?}"));
        assert!(
            table.contains("etcd is left out: the program `etcd` is not in the PATH"),
            "{printed}"
        );
        assert!(output.status.code() == Some(1), "{output:?}");
        assert!(text(&output.stderr).contains("apt install"), "{output:?}");
    }
}

#[test]
fn e149_corrected_setting_is_passed_on() {
    let wrong = Run::with(&["--engine", "kvsim", "--set", "max-value=many"], "nodes");
    assert_eq!(wrong.codes(), ["KV-E149"]);
    wrong.assert_advises("correct or omit `--set`");
    let right = Run::with(
        &["--engine", "kvsim", "--set", "max-value=2", "--timeout", PATIENT],
        "put a 12; put a 123",
    );
    assert_eq!(right.codes(), ["KV-E131"]);
}

/// The answers and the errors of a session.
struct Run {
    answers: Vec<Value>,
    errors: Vec<Value>,
}

impl Run {
    fn new(engine: &str, commands: &str) -> Run {
        Run::with(&["--engine", engine, "--timeout", PATIENT], commands)
    }

    fn with(flags: &[&str], commands: &str) -> Run {
        Run::in_folder(&std::env::temp_dir(), flags, commands)
    }

    fn in_folder(folder: &Path, flags: &[&str], commands: &str) -> Run {
        Run::from_command(kvsim(folder).args(flags).args(["-c", commands]))
    }

    fn from_command(command: &mut assert_cmd::Command) -> Run {
        let output = command.args(["--format", "json"]).output().unwrap();
        let (answers, errors) = cli::answers_and_errors(&output);
        Run { answers, errors }
    }

    /// Returns a field of each answer to a command.
    fn field(&self, command: &str, field: &str) -> Vec<Value> {
        self.answers
            .iter()
            .filter(|answer| answer["command"] == command)
            .map(|answer| answer[field].clone())
            .collect()
    }

    #[track_caller]
    fn last(&self, command: &str) -> &Value {
        let answer = self.answers.iter().rfind(|answer| answer["command"] == command);
        answer.unwrap_or_else(|| panic!("{command} has no answer: {:?}", self.errors))
    }

    #[track_caller]
    fn assert_advises(&self, advice: &str) {
        assert!(self.errors[0]["message"].as_str().unwrap().contains(advice), "{:?}", self.errors);
    }

    fn codes(&self) -> Vec<&str> {
        self.errors.iter().map(|error| error["code"].as_str().unwrap()).collect()
    }
}

/// A session that stays open while the test changes its store.
struct Prompt {
    process: Child,
    answers: Lines<BufReader<ChildStdout>>,
}

impl Prompt {
    /// Returns once the session has connected.
    fn open(url: &str, flags: &[&str]) -> Prompt {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kvsim"));
        command.args(["--connect", url, "--format", "json", "--timeout", PATIENT]).args(flags);
        let mut process = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let answers = BufReader::new(process.stdout.take().unwrap()).lines();
        let mut prompt = Prompt { process, answers };
        prompt.ask("consistency");
        prompt
    }

    /// Returns the first answer or error that follows `command`.
    fn ask(&mut self, command: &str) -> Value {
        writeln!(self.process.stdin.as_ref().unwrap(), "{command}").unwrap();
        cli::parsed(&self.answers.next().unwrap().unwrap())
    }

    /// Ends the input, and returns the remaining answers and errors.
    fn close(&mut self) -> Vec<Value> {
        drop(self.process.stdin.take());
        self.answers.by_ref().map(|line| cli::parsed(&line.unwrap())).collect()
    }

    fn signal(&self, name: &str) {
        let id = self.process.id().to_string();
        assert!(Command::new("kill").args([name, &id]).status().unwrap().success());
    }
}

impl Drop for Prompt {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// A timeout that a busy machine does not reach.
const PATIENT: &str = "20s";
const ROOT: &str = env!("CARGO_MANIFEST_DIR");
