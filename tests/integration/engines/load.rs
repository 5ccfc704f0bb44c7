//! `load` sends many keys at a time, and still says truly which lines it has written.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use serde_json::json;

use super::addresses::{redis_cluster, replicated};
use super::connect::Server;
use super::{PATIENT, Run};

#[test]
#[ignore = "slow"]
fn kvsim_processes_get_puts_at_once() {
    let flags = ["--engine", "kvsim", "--nodes", "1", "--timeout", "2s"];
    Run::with(&flags, "pause node1; fill 5")
        .assert_advises("keys up to key5 may have been written");
}

#[test]
#[ignore = "slow"]
fn batch_works_with_a_low_file_limit() {
    let script =
        format!("ulimit -Sn 64; exec \"$0\" --engine kvsim --timeout {PATIENT} -c 'fill 200'");
    let output =
        Command::new("sh").args(["-c", &script, env!("CARGO_BIN_EXE_kvsim")]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn etcd_loads_in_transactions() {
    let server = Server::etcd("etcd", "http", "");
    refuses_a_foreign_value(&server);
    repeated_row_keeps_its_ttl(&server);
    let revision = || {
        server.post("kv/txn", &json!({}))["header"]["revision"]
            .as_str()
            .unwrap()
            .parse::<u64>()
            .unwrap()
    };
    let before = revision();
    server.run("load keys.tsv --overwrite");
    assert_eq!(revision() - before, 3);
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn redis_loads_in_pipelines() {
    let nodes = redis_cluster();
    refuses_a_foreign_value(&nodes[0]);
    repeated_row_keeps_its_ttl(&nodes[0]);

    let (primary, _replica) = replicated("");
    write_keys(&primary);
    assert_eq!(primary.run("load keys.tsv --consistency all").codes(), [""; 0]);
    // One more tries the permission.
    assert!(primary.cli("INFO commandstats").contains("cmdstat_wait:calls=3,"));
}

fn repeated_row_keeps_its_ttl(server: &Server) {
    fs::write(server.folder.path().join("ttl.tsv"), "\t\"a\"\t\"1\"\tttl=1h\n").unwrap();
    let restarts_ttl = |load: &str| {
        let mut kvsim = Command::new(env!("CARGO_BIN_EXE_kvsim"));
        kvsim.args(["--connect", &server.url, "--timeout", PATIENT, "-c", load]);
        let output = kvsim.current_dir(&server.folder).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap().contains("counts from now")
    };
    let loads = ["load ttl.tsv", "load ttl.tsv", "load ttl.tsv --overwrite"];
    assert_eq!(loads.map(restarts_ttl), [true, false, true]);
}

fn refuses_a_foreign_value(server: &Server) {
    write_keys(server);
    server.run("put key270 theirs");
    server.run("load keys.tsv").assert_advises("line 270 of keys.tsv: the key 'key270' already");
    let run = server.run("get key1; get key270");
    assert_eq!(run.field("get", "value"), [json!(null), json!("theirs")]);
    let run = server.run("load keys.tsv --overwrite; check");
    assert_eq!(
        [&run.last("check")["linearizable"], &run.last("check")["done"]],
        [&json!(true), &json!(600)]
    );
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn refused_line_names_the_later_ones() {
    let server = Server::redis();
    server.cli("ACL SETUSER app on nopass ~app:* +@all");
    fs::write(server.folder.path().join("a.tsv"), "app:1\t1\nother\t2\napp:3\t3\nother:4\t4\n")
        .unwrap();

    server.run_as("app", "load a.tsv").assert_advises("line 2 of a.tsv: cannot read the key");
    assert_eq!(server.count(), 0);

    let url = format!("redis://app@{}", server.address());
    let flags = ["--connect", &url, "--timeout", PATIENT, "--save", "h.jsonl"];
    let run = Run::in_folder(server.folder.path(), &flags, "load a.tsv --overwrite");
    run.assert_advises(
        "line 2 of a.tsv (1 key was loaded, and lines up to 3 may have been loaded)",
    );

    let history = fs::read_to_string(server.folder.path().join("h.jsonl")).unwrap();
    assert_eq!(
        [history.matches("\"ok\"").count(), history.matches("\"fail\"").count()],
        [2, 2],
        "{history}"
    );
    assert!(history.lines().all(|event| event.contains("\"node\":\"127.0.0.1:")), "{history}");
}

#[test]
#[ignore = "needs etcd and Redis: .ci/test-engines runs it"]
fn value_that_comes_after_the_check_is_kept() {
    for server in [Server::redis(), Server::etcd("etcd", "http", "")] {
        let lines: String = (1..=20_000).map(|number| format!("key{number}\t1\n")).collect();
        fs::write(server.folder.path().join("keys.tsv"), lines).unwrap();
        let mut load = Command::new(env!("CARGO_BIN_EXE_kvsim"))
            .args(["--connect", &server.url, "--timeout", PATIENT, "--format", "json"])
            .args(["-c", "load keys.tsv"])
            .current_dir(server.folder.path())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let id = load.id().to_string();
        let signal = |name: &str| Command::new("kill").args([name, &id]).status();
        let mut notes = BufReader::new(load.stderr.take().unwrap()).lines().map(Result::unwrap);

        // The first report of progress comes after the check.
        notes.find(|note| note.contains(r#""done":false"#)).unwrap();
        signal("-STOP").unwrap();
        server.run("put key19999 theirs");
        signal("-CONT").unwrap();

        notes.for_each(drop);
        let output = load.wait_with_output().unwrap();
        let error = crate::cli::text(&output.stdout);
        assert!(!output.status.success() && error.contains("KV-E138"), "{error}");
        assert!(error.contains("line 19999 of keys.tsv (19,998 keys were loaded)"), "{error}");
        assert_eq!(server.run("get key19999").last("get")["value"], "theirs");
    }
}

fn write_keys(server: &Server) {
    let lines: Vec<_> = (1..=300).map(|number| format!("key{number}\t{number}\n")).collect();
    fs::write(server.folder.path().join("keys.tsv"), lines.concat()).unwrap();
}

#[test]
#[ignore = "slow"]
fn header_names_the_settings_that_an_engine_ignores() {
    let folder = tempfile::tempdir().unwrap();
    let script = "# with: --nodes 1 --read one --seed 2 --max-value 1\nnodes\n";
    std::fs::write(folder.path().join("a.kvsim"), script).unwrap();
    let mut command = crate::cli::kvsim(folder.path());
    let output = command.args(["run", "a.kvsim", "--engine", "kvsim"]).output().unwrap();
    let notes = crate::cli::text(&output.stderr);
    assert!(notes.contains("ignores `--seed` and `--max-value` in"), "{notes}");
}
