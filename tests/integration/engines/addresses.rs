//! `--connect` to clusters whose nodes advertise addresses that lead to other servers, or whose
//! replicas die.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

use serde_json::json;

use super::connect::{Server, eventually};
use super::{PATIENT, Prompt, Run};
use crate::cli::{kvsim, text};
use crate::processes::world::free_port;

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn etcd_sends_no_key_to_another_cluster() {
    let other = Server::etcd("etcd", "http", "");
    other.run("put a theirs");
    let ports = [free_port(), free_port(), free_port()];
    let advertised = [other.port().parse().unwrap(), other.port().parse().unwrap(), ports[2]];
    let members = etcd_cluster_at(ports, advertised, "");

    let run = members[1].run("put a 1; del a --via m0; get a --via m2; put a 2; nodes");
    assert_eq!((run.codes(), run.field("get", "value")), (vec!["KV-E136"], vec![json!("1")]));
    assert_eq!(states(&run), ["unproven", "up", "up"]);
    assert_eq!(other.run("get a").last("get")["value"], "theirs");

    let connect = |other: &Server| {
        let url = format!("http://127.0.0.1:1,{},http://{}", members[1].address(), other.address());
        Run::with(&["--connect", &url, "--timeout", PATIENT], "get a --via m0")
    };
    assert_eq!(connect(&members[0]).last("get")["value"], "2");
    assert_eq!(connect(&other).codes(), ["KV-E401"]);
}

/// etcd derives all ids from the peer URLs. The twin is the member `m1` of a cluster with the same
/// ones.
#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn etcd_with_the_same_ids_is_another_cluster() {
    let twin = TcpListener::bind("127.0.0.1:0").unwrap();
    let ports = [free_port(), free_port()];
    let members = etcd_cluster_at(ports, [ports[0], twin.local_addr().unwrap().port()], "");
    let header = members[1].post("kv/txn", &json!({}))["header"].take();

    // Two such clusters cannot listen on one machine, so a stand-in answers every request with the
    // member's header.
    let requests = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&requests);
    std::thread::spawn(move || {
        for stream in twin.incoming().flatten() {
            let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
            seen.lock().unwrap().extend(lines.next());
            let body = json!({ "header": header, "ID": "1", "TTL": "-1" }).to_string();
            let _ = write!(
                &stream,
                "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            );
            lines.for_each(drop);
        }
    });
    assert_eq!(members[0].run("del a --via m1").codes(), ["KV-E136"]);
    assert!(!requests.lock().unwrap().concat().contains("deleterange"));

    // A full cluster grants no lease for the proof. The twin has not seen its last write.
    members[0].run("put a 1");
    members[0].post("maintenance/alarm", &json!({ "action": "ACTIVATE", "alarm": "NOSPACE" }));
    assert_eq!(members[0].run("get a --via m1").codes(), ["KV-E136"]);
    assert!(!requests.lock().unwrap().concat().contains("range"));
}

/// Starts the members `m0`, `m1` and so on, each with `flags`.
pub(super) fn etcd_cluster<const N: usize>(flags: &str) -> [Server; N] {
    let ports = [(); N].map(|()| free_port());
    etcd_cluster_at(ports, ports, flags)
}

/// Starts members that listen for clients on `ports`, and tell them the `advertised` ones.
pub(super) fn etcd_cluster_at<const N: usize>(
    ports: [u16; N],
    advertised: [u16; N],
    flags: &str,
) -> [Server; N] {
    let peers = ports.map(|_| format!("http://127.0.0.1:{}", free_port()));
    let all = peers
        .iter()
        .enumerate()
        .map(|(nth, peer)| format!("m{nth}={peer}"))
        .collect::<Vec<_>>()
        .join(",");
    let members: [Server; N] = std::array::from_fn(|nth| {
        let clients = format!(
            "--listen-client-urls http://127.0.0.1:PORT --advertise-client-urls \
             http://127.0.0.1:{}",
            advertised[nth]
        );
        let peers = format!(
            "--listen-peer-urls {0} --initial-advertise-peer-urls {0} --initial-cluster {all}",
            peers[nth]
        );
        Server::start_at(
            ports[nth],
            "etcd",
            &format!("etcd --name m{nth} {clients} {peers} {flags}"),
        )
    });
    // A member serves once it has published its address.
    for member in &members {
        member.post("kv/range", &json!({ "key": "AA==" }));
    }
    members
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn redis_cluster_sends_no_key_to_another_server() {
    let other = Server::redis();
    other.cli("SET foo theirs");
    let [first, second] = redis_cluster();
    assert_eq!(
        first.run("put apple 1; put foo 2; put foo 3 --via @primary:apple").codes(),
        [""; 0]
    );
    assert_eq!(second.cli("GET foo"), "3");

    for node in [&first, &second] {
        node.cli("ACL SETUSER app on >sesame ~* +@all");
        node.cli(&format!("CONFIG SET cluster-announce-port {}", other.port()));
    }
    assert!(eventually(|| first
        .cli("CLUSTER NODES")
        .matches(&format!(":{}@", other.port()))
        .count()
        == 2));
    let run = first.run_as("app:sesame", "del foo; del foo --via @primary:apple; get apple; nodes");
    assert_eq!((run.codes(), run.field("get", "value")), (vec!["KV-E136"; 2], vec![json!("1")]));
    assert_eq!(states(&run), ["unproven", "up"]);
    assert_eq!(other.cli("GET foo"), "theirs");
    assert!(!other.cli("INFO commandstats").contains("cmdstat_auth"));
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn key_is_followed_while_its_slot_moves() {
    let [first, second] = redis_cluster();
    second.cli(&format!("CLUSTER SETSLOT 7092 IMPORTING {}", first.cli("CLUSTER MYID")));
    first.cli(&format!("CLUSTER SETSLOT 7092 MIGRATING {}", second.cli("CLUSTER MYID")));
    assert_eq!(first.run("put apple 1; get apple").last("get")["value"], "1");
    assert_eq!(second.cli("DBSIZE"), "1");
}

/// Starts two primaries. The first has the key `apple`, and the second `foo`.
pub(super) fn redis_cluster() -> [Server; 2] {
    let buses = [free_port(), free_port()];
    let flags = "--cluster-enabled yes --cluster-node-timeout 3000";
    let nodes = buses.map(|bus| {
        Server::start("redis", &format!("redis-server --port PORT --cluster-port {bus} {flags}"))
    });
    nodes[0].cli("CLUSTER ADDSLOTSRANGE 0 8191");
    nodes[1].cli("CLUSTER ADDSLOTSRANGE 8192 16383");
    nodes[0].cli(&format!("CLUSTER MEET 127.0.0.1 {} {}", nodes[1].port(), buses[1]));
    assert!(eventually(|| nodes
        .iter()
        .all(|node| node.cli("CLUSTER INFO").contains("cluster_state:ok"))));
    nodes
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn replica_leads_to_its_primary_and_says_so() {
    let (primary, replica) = replicated("");
    let url = replica.url.replace("127.0.0.1", "localhost");
    let arguments =
        ["--connect", &url, "--timeout", PATIENT, "-c", "put a 1 --consistency all; wait failover"];
    let output = kvsim(replica.folder.path()).args(arguments).output().unwrap();
    let notes = text(&output.stderr);
    assert!(output.status.success(), "{output:?}");
    assert!(notes.contains("2 nodes"), "{output:?}");
    assert_eq!(
        notes.matches("is a replica, so writes and reads go to its primary").count(),
        1,
        "{notes}"
    );
    assert_eq!(primary.cli("GET a"), "1");
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn addresses_of_replication_are_proven() {
    let other = Server::redis();
    other.cli("SET a theirs");
    let (primary, replica) = replicated(&format!("--replica-announce-port {}", other.port()));
    let run =
        primary.run(&format!("put a 1 --consistency all; del a --via {}; nodes", other.address()));
    assert_eq!((run.codes(), states(&run)), (vec!["KV-E136"], vec!["unproven", "up"]));
    assert_eq!(other.cli("GET a"), "theirs");

    // The replica keeps its link, while another server takes the address that it has for its
    // primary.
    let port = primary.port().parse().unwrap();
    primary.cli(&format!("CONFIG SET port {}", free_port()));
    let successor = Server::start_at(port, "redis", "redis-server --port PORT");
    assert_eq!((replica.run("put a 2").codes(), &*successor.cli("DBSIZE")), (vec!["KV-E136"], "0"));
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn level_does_not_shrink_with_a_dead_replica() {
    let (primary, replica) = replicated("");
    let mut prompt = Prompt::open(&primary.url, &[]);
    drop(replica);
    assert!(eventually(|| primary.cli("INFO").contains("connected_slaves:0")));

    // These clients have never seen the replica themselves.
    prompt.ask(
        "clients 2 --for 200ms --mix 0/100 --consistency quorum\nput a 1 --consistency all\ncheck",
    );
    let answers = prompt.close();
    let writes =
        &answers.iter().rfind(|answer| answer["command"] == "clients").unwrap()["operations"];
    assert!(writes.as_array().unwrap().iter().all(|operation| operation["ok"] == 0), "{answers:?}");
    assert_eq!(primary.cli("DBSIZE"), "0");
}

/// Starts a primary, and a replica with some `flags`.
pub(super) fn replicated(flags: &str) -> (Server, Server) {
    let primary = Server::start("redis", "redis-server --port PORT --repl-diskless-sync-delay 0");
    let replica =
        format!("redis-server --port PORT --replicaof 127.0.0.1 {} {flags}", primary.port());
    let replica = Server::start("redis", &replica);
    assert!(eventually(|| replica.cli("INFO").contains("master_link_status:up")));
    (primary, replica)
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn sentinel_is_refused() {
    let sentinel =
        Server::start("redis", "echo port PORT > s.conf\nredis-server s.conf --sentinel");
    sentinel.run("get a").assert_advises("is a Sentinel");
}

/// Returns the states that `nodes` has shown, sorted.
pub(super) fn states(run: &Run) -> Vec<&str> {
    let nodes = run.last("nodes")["nodes"].as_array().unwrap();
    let mut states: Vec<_> = nodes.iter().map(|node| node["state"].as_str().unwrap()).collect();
    states.sort_unstable();
    states
}
