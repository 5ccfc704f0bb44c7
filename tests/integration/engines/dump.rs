//! `dump` and `load` on real engines.

use std::fs;
use std::process::{Command, Stdio};

use serde_json::json;

use super::addresses::redis_cluster;
use super::connect::Server;
use super::{PATIENT, Run};
use crate::cli::{kvsim, text};
use crate::processes::bulk::Frozen;

#[test]
#[ignore = "slow"]
fn dump_and_check_leave_the_caches() {
    let flags = ["--engine", "kvsim", "--nodes", "1", "--timeout", PATIENT, "--format", "json"];
    let directory = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvsim"));
    command.args(flags).current_dir(directory.path());
    let output =
        command.args(["-c", "put a 1; stats; dump out.tsv; check; stats"]).output().unwrap();
    let objects = crate::cli::objects(&output.stdout);
    let stats = objects.iter().filter(|object| object["command"] == "stats");
    let misses: Vec<_> =
        stats.map(|stats| stats["nodes"][0]["cache_misses"].as_u64().unwrap()).collect();
    assert!(output.status.success(), "{output:?}");
    assert!(misses[0] == misses[1], "{output:?}");
}

#[test]
#[ignore = "slow"]
fn kvsim_processes_keep_order_in_batches() {
    keeps_order_in_batches("kvsim", "nodes");
    // The client finds out in the middle of a batch.
    keeps_order_in_batches("kvsim", "kill node2");
}

#[test]
#[ignore = "needs etcd and Valkey: .ci/test-engines runs it"]
fn other_stores_keep_order_in_batches() {
    keeps_order_in_batches("etcd", "nodes");
    keeps_order_in_batches("valkey", "nodes");
}

/// Loads and dumps several batches, with repeated keys and with a TTL on every third key.
fn keeps_order_in_batches(engine: &str, first_command: &str) {
    let mut input = String::new();
    let mut expected = Vec::new();
    for key in 100..400 {
        if key % 70 == 0 {
            input += &format!("{key}\told\n");
        }
        let (line, ttl) = match key % 3 {
            0 => (format!("\t\"{key}\"\t\"v{key}\""), "\tttl=1h"),
            _ => (format!("{key}\tv{key}"), ""),
        };
        input += &format!("{line}{ttl}\n");
        expected.push(line);
    }
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("in.tsv"), input).unwrap();

    let commands = format!("{first_command}; load in.tsv; dump out.tsv");
    let run =
        Run::in_folder(directory.path(), &["--engine", engine, "--timeout", PATIENT], &commands);
    assert_eq!(run.codes(), [""; 0], "{:?}", run.errors);
    let dumped = fs::read_to_string(directory.path().join("out.tsv")).unwrap();
    let lines: Vec<_> = dumped.lines().filter_map(|line| line.split("\tttl=").next()).collect();
    assert_eq!(lines, expected);
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn etcd_batch_shares_its_leases() {
    let server = Server::etcd("etcd", "http", "");
    let lines: String =
        (0..50).map(|key| format!("\t\"{key}\"\t\"v\"\tttl={}h\n", 1 + key % 2)).collect();
    fs::write(server.folder.path().join("a.tsv"), lines).unwrap();
    // The second load writes nothing, so it must revoke its leases.
    assert_eq!(server.run("load a.tsv; load a.tsv; dump b.tsv").last("dump")["ttls"], 50);
    assert_eq!(server.post("lease/leases", &json!({}))["leases"].as_array().unwrap().len(), 2);
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn etcd_dump_has_one_revision_unless_that_is_compacted() {
    let server = Server::etcd("etcd", "http", "");
    let folder = server.folder.path();
    let rows: String = (10_000..20_000).map(|key| format!("{key}\told\n")).collect();
    fs::write(folder.join("rows.tsv"), &rows).unwrap();
    assert_eq!(server.run("load rows.tsv").last("load")["keys"], 10_000);
    let freeze_dump = |file: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kvsim"));
        command.current_dir(folder).env_remove("KVSIM_DATA_DIR");
        command.args(["dump", file, "--connect", &server.url, "--timeout", PATIENT]);
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        Frozen::dump(command, folder)
    };

    let dump = freeze_dump("a.tsv");
    server.run("put 19999 new; del 19998");
    assert!(dump.finish().status.success());
    assert_eq!(fs::read_to_string(folder.join("a.tsv")).unwrap(), rows);

    let dump = freeze_dump("b.tsv");
    server.run("put 19999 newer");
    let revision = &server.post("kv/range", &json!({ "key": "AA==" }))["header"]["revision"];
    server.post("kv/compaction", &json!({ "revision": revision }));
    let output = dump.finish();
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stdout).contains("etcd compacted"), "{output:?}");
    assert!(fs::read_to_string(folder.join("b.tsv")).unwrap().ends_with("19999\tnewer\n"));
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn redis_fills_and_dumps_in_pipelines() {
    let server = Server::start("redis", "redis-server --port PORT --enable-debug-command yes");
    server.cli("DEBUG POPULATE 2000");
    assert_eq!(server.run("dump a.tsv; fill 2000").codes(), [""; 0]);
    let stats = server.cli("INFO stats");
    let reads = stats.lines().find_map(|line| line.strip_prefix("total_reads_processed:"));
    assert!(reads.unwrap().trim().parse::<u64>().unwrap() < 1_000, "{stats}");
}

/// The small first value makes `dump` ask for all the large ones in one batch.
#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn dump_evicts_no_keys() {
    let settings = "--maxmemory 16mb --maxmemory-policy allkeys-lru --enable-debug-command yes";
    let server = Server::start("redis", &format!("redis-server --port PORT {settings}"));
    server.cli("DEBUG POPULATE 100 owner 100000");
    assert_eq!(server.run("put a 1; dump a.tsv").last("dump")["keys"], 101);
    assert_eq!(server.count(), 101);
}

/// Redis 7.0 keeps a copy of a whole reply.
#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn large_value_takes_no_room_while_it_is_read() {
    let server = Server::redis();
    server.cli("SETRANGE large 10000000 end");
    server.cli("EXPIRE large 3600");
    fs::write(server.folder.path().join("b.tsv"), "large\tx\n").unwrap();
    let run = server.run("dump a.tsv; load b.tsv");
    assert_eq!((run.codes(), &run.last("dump")["ttls"]), (vec!["KV-E138"], &json!(1)));
    assert!(!server.cli("INFO commandstats").contains("cmdstat_get:"));

    server.cli("DEL large");
    assert_eq!(server.run("load a.tsv").codes(), [""; 0]);
    assert_eq!(server.cli("GETRANGE large 10000000 -1"), "end");
}

/// The node in the URL is not the donor, so its slot map does not show the migration.
#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn dump_fails_while_a_slot_moves() {
    let [receiver, donor] = redis_cluster();
    donor.cli("SET foo 1");
    donor.cli(&format!("CLUSTER SETSLOT 12182 MIGRATING {}", receiver.cli("CLUSTER MYID")));
    let run_with = |flags: [&str; 2]| {
        let mut command = kvsim(receiver.folder.path());
        command.args(["--connect", &receiver.url, "--timeout", PATIENT]).args(flags);
        let output = command.output().unwrap();
        let printed = text(&[output.stdout, output.stderr].concat());
        (output.status.success(), printed.contains("keys were moving between nodes"))
    };

    assert_eq!(run_with(["-c", "dump a.tsv"]), (false, true));
    assert!(!receiver.folder.path().join("a.tsv").exists());
    assert_eq!(run_with(["-c", "keys"]), (true, true));
    assert_eq!(run_with(["-c", "count"]), (true, true));
    assert_eq!(run_with(["--remove-prefix", "kvsim:0123abcd:"]), (false, true));

    donor.cli("CLUSTER SETSLOT 12182 STABLE");
    assert_eq!(run_with(["-c", "dump a.tsv; keys; count"]), (true, false));
}
