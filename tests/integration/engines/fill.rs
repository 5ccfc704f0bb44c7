//! `fill` keeps other values on real stores, also while nodes are down.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use super::Run;
use crate::cli::parsed;

#[test]
fn kvsim_processes_keep_other_values() {
    keeps_other_values("kvsim");
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn etcd_keeps_other_values() {
    keeps_other_values("etcd");
}

#[test]
#[ignore = "needs Valkey: .ci/test-engines runs it"]
fn valkey_keeps_other_values() {
    keeps_other_values("valkey");
}

/// A kvsim node is listed for the long fills, and only read for the short one.
fn keeps_other_values(engine: &str) {
    let values = "mput key1 mine key2 value2 key1500 mine --consistency quorum";
    let fault = "kill @replica:key1; wait failover";
    let run = Run::new(
        engine,
        &format!(
            "{values}; fill 1500; {fault}; fill 1500; fill 2; get key1; get key1500; \
             fill 1 --overwrite; get key1"
        ),
    );
    assert!(run.errors.is_empty(), "{:?}", run.errors);
    assert_eq!(run.field("fill", "keys"), [1_498, 1_498, 1, 1]);
    assert_eq!(run.field("fill", "kept"), [json!(2), json!(2), json!(1), Value::Null]);
    assert_eq!(run.field("get", "value"), ["mine", "mine", "value1"]);
}

/// No quorum can be read, and a quorum of the other two would not have the value.
#[test]
#[ignore = "slow"]
fn value_on_one_replica_is_kept() {
    let run = Run::new(
        "kvsim",
        "partition node3; put key2 mine --via node3 --consistency one; fill 3 --via node1; \
         kill node1; kill node2; fill 3 --consistency one; get key2 --consistency one",
    );
    assert!(run.errors.is_empty(), "{:?}", run.errors);
    assert_eq!(run.field("fill", "kept"), [1, 1]);
    assert_eq!(run.last("get")["value"], "mine");
}

#[test]
#[ignore = "needs Valkey: .ci/test-engines runs it"]
fn hash_of_an_application_is_kept() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvsim"));
    command.args(["--engine", "valkey", "--format", "json"]);
    let mut session =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut answers = BufReader::new(session.stdout.take().unwrap()).lines();
    let mut ask = |line: &str| {
        writeln!(session.stdin.as_ref().unwrap(), "{line}").unwrap();
        parsed(&answers.next().unwrap().unwrap())
    };

    // Only the key's primary takes the write.
    let mut replies = Vec::new();
    for node in ask("nodes")["nodes"].as_array().unwrap() {
        let mut connection = TcpStream::connect(node["address"].as_str().unwrap()).unwrap();
        connection.write_all(b"HSET key2 field 1\r\n").unwrap();
        replies.push(BufReader::new(connection).lines().next().unwrap().unwrap());
    }
    assert!(replies.contains(&":1".to_owned()), "{replies:?}");

    assert_eq!(ask("fill 3")["kept"], 1);
    assert!(session.wait().unwrap().success());
}

/// Two of the three shards have keys, but not `key1`. If they were asked anyway, this
/// would wait for an hour.
#[test]
#[ignore = "needs Valkey: .ci/test-engines runs it"]
fn shard_without_a_key_of_the_batch_is_not_asked() {
    let run =
        Run::with(&["--engine", "valkey", "--timeout", "1h"], "fill 100; put key1 mine; fill 1");
    assert_eq!(run.last("fill")["kept"], 1);
}
