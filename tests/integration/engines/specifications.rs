//! `--connect` agrees with what the replies of etcd and Valkey mean.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use serde_json::json;

use super::connect::{Server, eventually};
use super::{PATIENT, Run};
use crate::cli::{kvsim, parsed};
use crate::processes::world::free_port;

fn valkey(flags: &str) -> Server {
    let server = format!("valkey-server --port PORT --repl-diskless-sync-delay 0 {flags}");
    Server::start("valkey", &server)
}

fn replica_of(primary: &Server, flags: &str) -> Server {
    valkey(&format!("--replicaof 127.0.0.1 {} {flags}", primary.port()))
}

#[test]
#[ignore = "needs Valkey: .ci/test-engines runs it"]
fn write_that_changes_nothing_still_needs_its_replicas() {
    let primary = valkey("");
    let replica = replica_of(&primary, "");
    assert!(eventually(|| primary.run("put door open --consistency all").errors.is_empty()));
    fs::write(primary.folder.path().join("a.tsv"), "a\t1\n").unwrap();
    let info = replica.cli("INFO server");
    let pid = info.lines().find_map(|line| line.strip_prefix("process_id:")).unwrap();
    let signal = |name| assert!(Command::new("kill").args([name, pid]).status().unwrap().success());

    signal("-STOP");
    primary.run("del door; load a.tsv");
    let repeats = ["del door", "del door window", "load a.tsv"];
    for command in repeats.map(|command| format!("{command} --consistency all")) {
        let flags = ["--connect", &primary.url, "--timeout", "2s", "--room", "1MB"];
        let run = Run::in_folder(primary.folder.path(), &flags, &command);
        let said = format!("{:?} {:?}", run.answers, run.errors);
        assert!(said.contains("only 1 of the 2 required nodes"), "{command}: {said}");
    }

    signal("-CONT");
    for command in repeats {
        let run = primary.run(&format!("{command} --consistency all"));
        assert!(run.errors.is_empty() && run.answers[0]["ok"] == true, "{:?}", run.errors);
    }
    assert_eq!(replica.cli("MGET door a"), "1");
}

#[test]
#[ignore = "needs Valkey: .ci/test-engines runs it"]
fn replica_with_two_channels_is_one_node() {
    let dual = "--dual-channel-replication-enabled yes";
    let primary =
        valkey(&format!("{dual} --rdb-key-save-delay 1000000 --enable-debug-command yes"));
    primary.cli("DEBUG POPULATE 100 key 20000");
    let _replica = replica_of(&primary, dual);
    assert!(eventually(|| primary.cli("INFO").contains("connected_slaves:2")));
    assert_eq!(primary.run("nodes").last("nodes")["nodes"].as_array().unwrap().len(), 2);
}

#[test]
#[ignore = "needs Valkey: .ci/test-engines runs it"]
fn primary_that_never_fails_over_has_not_failed() {
    let buses = [free_port(), free_port()];
    let [first, second] = buses.map(|bus| {
        valkey(&format!(
            "--cluster-enabled yes --cluster-port {bus} --cluster-replica-no-failover yes"
        ))
    });
    first.cli("CLUSTER ADDSLOTSRANGE 0 16383");
    first.cli(&format!("CLUSTER MEET 127.0.0.1 {} {}", second.port(), buses[1]));
    assert!(eventually(|| first.cli("CLUSTER NODES").matches("nofailover").count() == 2));
    assert!(eventually(|| first.cli("CLUSTER INFO").contains("state:ok")));
    assert_eq!(first.run("put a 1 --consistency all").codes(), [""; 0]);
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn learner_is_no_voter() {
    let peers = [free_port(), free_port()].map(|port| format!("http://127.0.0.1:{port}"));
    let member = |index: usize, cluster: &str| {
        let urls = "--listen-client-urls CLIENT --advertise-client-urls CLIENT \
                    --listen-peer-urls PEER --initial-advertise-peer-urls PEER";
        let urls = urls.replace("CLIENT", "http://127.0.0.1:PORT").replace("PEER", &peers[index]);
        Server::start("etcd", &format!("etcd --name m{index} {urls} --initial-cluster {cluster}"))
    };
    let voter = member(0, &format!("m0={}", peers[0]));
    voter.run("put a 1");
    voter.post("cluster/member/add", &json!({ "peerURLs": [peers[1]], "isLearner": true }));
    let both = format!("m0={},m1={} --initial-cluster-state existing", peers[0], peers[1]);
    let learner = member(1, &both);

    let has_learner = |run: Run| run.last("nodes")["nodes"][1]["role"] == "learner";
    assert!(eventually(|| has_learner(voter.run("nodes"))));
    let url = format!("{},{}", learner.url, voter.address());
    for url in [&voter.url, &url] {
        let run = Run::with(&["--connect", url, "--timeout", PATIENT], "fill 10; put a 2");
        assert_eq!((run.codes(), &run.last("put")["needed"]), (vec![], &json!(1)));
    }
    learner.run("put a 3").assert_advises("is a learner");
}

#[test]
#[ignore = "needs Valkey: .ci/test-engines runs it"]
fn dump_fails_if_it_omits_keys() {
    let server = valkey("");
    let long = format!("SET {} 1", "k".repeat(1_025));
    for command in ["SET a 1", "HSET h1 f 1", "HSET h2 f 1", "RPUSH l 1", &long] {
        server.cli(command);
    }

    let run = server.run("dump a.tsv; del a");
    assert_eq!(run.last("dump")["omitted"], json!({"hash": 2, "list": 1, "empty or long name": 1}));
    assert_eq!(fs::read_to_string(server.folder.path().join("a.tsv")).unwrap(), "a\t1\n");
    let mut dump = kvsim(server.folder.path());
    let dump = dump.args(["dump", "-", "--connect", &server.url, "--timeout", PATIENT]);
    dump.assert().code(1).stdout("a\t1\n");
}

#[test]
#[ignore = "needs Valkey: .ci/test-engines runs it"]
fn dump_leaves_the_eviction_order() {
    let server = valkey("--maxmemory-policy allkeys-lfu --lfu-log-factor 0 --lfu-decay-time 0");
    server.cli("MSET a 1 b 2 c 3");
    let uses = || ["a", "b", "c"].map(|key| server.cli(&format!("OBJECT FREQ {key}")));
    let before = uses();
    assert_eq!(server.run("dump a.tsv; get c").codes(), [""; 0]);
    let after = uses();
    assert_eq!(after[..2], before[..2]);
    assert_ne!(after[2], before[2]);
}

#[test]
#[ignore = "needs Valkey: .ci/test-engines runs it"]
fn valkey_errors_name_their_cause() {
    let server = valkey("--requirepass sesame --maxclients 8");
    let run = server.run_as(":sesame", "put n 9223372036854775807; incr n");
    assert_eq!(run.codes(), ["KV-E137"]);

    let _others: Vec<_> = (0..20).map(|_| TcpStream::connect(server.address()).unwrap()).collect();
    server.run_as(":sesame", "get n").assert_advises("`maxclients`");
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn etcd_errors_name_their_cause() {
    let server = Server::etcd("etcd", "http", "--max-request-bytes 262144");
    assert_eq!(server.run_as("root:unused", "put a 1").last("put")["ok"], true);

    let rows: String = (0..150).map(|n| format!("key{n}\t{}\n", "x".repeat(10_000))).collect();
    fs::write(server.folder.path().join("small.tsv"), rows).unwrap();
    assert_eq!(server.run("load small.tsv").codes(), [""; 0]);
    // Each transaction is one revision, so the rows have not gone one by one.
    let revision = server.post("kv/txn", &json!({}))["header"]["revision"].take();
    assert!(revision.as_str().unwrap().parse::<u32>().unwrap() < 30, "{revision}");

    // etcd refuses the first value, and its gRPC layer the second.
    for size in [300_000, 900_000] {
        fs::write(server.folder.path().join("large.tsv"), format!("k\t{}", "x".repeat(size)))
            .unwrap();
        assert_eq!(server.run("load large.tsv").codes(), ["KV-E131"]);
    }

    let without_gateway = Server::etcd("etcd", "http", "--enable-grpc-gateway=false");
    without_gateway.run("get a").assert_advises("JSON gateway");
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn etcd_login_is_repeated_after_the_roles_change() {
    let script = "openssl genrsa -out key 2048 && openssl rsa -in key -pubout -out public\n\
                  etcd --listen-client-urls URL --advertise-client-urls URL --bcrypt-cost 4 \
                  --listen-peer-urls http://127.0.0.1:0 \
                  --auth-token jwt,pub-key=public,priv-key=key,sign-method=RS256";
    let server = Server::start("etcd", &script.replace("URL", "http://127.0.0.1:PORT"));
    let root = json!({ "name": "root", "password": "sesame" });
    server.post("auth/user/add", &root);
    server.post("auth/user/grant", &json!({ "user": "root", "role": "root" }));
    server.post("auth/enable", &json!({}));

    let mut prompt = Command::new(env!("CARGO_BIN_EXE_kvsim"));
    prompt.args(["--connect", &server.url, "--format", "json", "--timeout", PATIENT]);
    prompt.env("KVSIM_PASSWORD", "sesame").stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut prompt = prompt.stderr(Stdio::null()).spawn().unwrap();
    let mut answers = BufReader::new(prompt.stdout.take().unwrap()).lines();
    writeln!(prompt.stdin.as_ref().unwrap(), "put a 1").unwrap();
    answers.next().unwrap().unwrap();

    let token = server.post("auth/authenticate", &root)["token"].take();
    let add_role = ureq::post(format!("http://{}/v3/auth/role/add", server.address()));
    add_role.header("authorization", token.as_str().unwrap()).send(r#"{"name":"new"}"#).unwrap();
    writeln!(prompt.stdin.take().unwrap(), "put a 2; get a").unwrap();
    assert_eq!(parsed(&answers.last().unwrap().unwrap())["value"], "2");
    assert!(prompt.wait().unwrap().success());
}
