//! `--connect` reads a store that is full, or has lost its majority or its primary.

use std::fs;

use serde_json::json;

use super::Run;
use super::accounts::enable_auth;
use super::addresses::{etcd_cluster, replicated, states};
use super::connect::{Server, eventually};
use crate::processes::world::free_port;

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn etcd_without_a_majority_is_dumped_at_level_one() {
    let [survivor, lost] = etcd_cluster("");
    survivor.run("put a 1");
    let healthy = survivor.run("put b 2 --ttl 1h; dump b.tsv --consistency one");
    assert_eq!(healthy.last("dump")["ttls"], 1);
    drop(lost);
    let status = || survivor.post("maintenance/status", &json!({}));
    assert!(eventually(|| status()["leader"].is_null()));

    // Only a leader knows the TTL.
    let (is_ok, printed) = survivor.run_as_text("dump a.tsv --consistency one");
    assert!(!is_ok && printed.contains("no leader to tell the TTLs"), "{printed}");
    assert_eq!(dumped(&survivor), "a\t1\nb\t2\n");

    let run = survivor.run("consistency --read one; count; keys");
    assert_eq!((run.codes(), &run.last("count")["count"]), (vec![], &json!(2)));
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn login_without_a_majority_says_so() {
    let [survivor, lost] = etcd_cluster("--bcrypt-cost 4");
    enable_auth(&survivor, "AA==", "AA==");
    drop(lost);
    let url = format!("etcd://app:sesame@{}", survivor.address());
    let run = Run::with(&["--connect", &url, "--timeout", "3s"], "get a --consistency one");
    run.assert_advises("checks no password without a majority");
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn full_etcd_is_read_through_any_member() {
    let [named, other] = etcd_cluster("");
    named.run("put a 1");
    other.run("get a");
    named.post("maintenance/alarm", &json!({ "action": "ACTIVATE", "alarm": "NOSPACE" }));

    let run = named.run("get a --via m1; del a --via m1; dump a.tsv --via m1 --consistency one");
    assert_eq!((run.codes(), &run.last("get")["value"]), (vec!["KV-E124"], &json!("1")));
    run.assert_advises("list its address in the URL");
    assert_eq!(dumped(&named), "a\t1\n");
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn full_redis_is_dumped_in_pipelines() {
    let server = Server::start("redis", "redis-server --port PORT --enable-debug-command yes");
    server.cli("DEBUG POPULATE 2000");
    server.cli("SET a 1 EX 3600");
    server.cli("CONFIG SET maxmemory 1");

    let run = server.run("ttl a; dump a.tsv");
    assert!(run.last("ttl")["ttl_us"].is_u64());
    assert_eq!([&run.last("dump")["keys"], &run.last("dump")["ttls"]], [2_001, 1]);
    let stats = server.cli("INFO stats");
    let reads = stats.lines().find_map(|line| line.strip_prefix("total_reads_processed:"));
    assert!(reads.unwrap().trim().parse::<u64>().unwrap() < 1_000, "{stats}");
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn replica_is_read_without_its_primary() {
    let (primary, replica) = replicated("");
    primary.run("put a 1 --consistency all");
    drop(primary);
    reads_own_copy(&replica);
    assert_eq!(states(&replica.run("nodes")), ["no answer", "up"]);
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn replica_in_cluster_mode_is_read_without_its_primary() {
    let buses = [free_port(), free_port()];
    let flags = "--cluster-enabled yes --cluster-node-timeout 2000 \
                 --repl-diskless-sync-delay 0";
    let [primary, replica] = buses.map(|bus| {
        Server::start("redis", &format!("redis-server --port PORT --cluster-port {bus} {flags}"))
    });
    primary.cli("CLUSTER ADDSLOTSRANGE 0 16383");
    primary.cli(&format!("CLUSTER MEET 127.0.0.1 {} {}", replica.port(), buses[1]));
    let replicate = format!("CLUSTER REPLICATE {}", primary.cli("CLUSTER MYID"));
    assert!(eventually(|| replica.cli(&replicate) == "OK" && primary.cli("SET a 1") == "OK"));
    assert!(eventually(|| replica.cli("DBSIZE") == "1"));
    let get = format!("get a --via {}", replica.address());
    for node in [&primary, &replica] {
        node.cli("ACL SETUSER app on nopass ~* +@read +info +cluster|nodes");
    }
    replica.run_as("app", &get).assert_advises("grant the user `+readonly`");

    drop(primary);
    assert!(eventually(|| replica.cli("CLUSTER INFO").contains("cluster_state:fail")));
    replica.run(&get).assert_advises("`cluster-allow-reads-when-down yes`");
    replica.cli("CONFIG SET cluster-allow-reads-when-down yes");
    reads_own_copy(&replica);
}

fn reads_own_copy(replica: &Server) {
    let via = format!("--via {}", replica.address());
    let run = replica.run(&format!("get a {via}; dump a.tsv {via}"));
    assert_eq!((run.codes(), &run.last("get")["value"]), (vec![], &json!("1")));
    assert_eq!(dumped(replica), "a\t1\n");
    for command in ["get a", "dump b.tsv"] {
        let run = replica.run(command);
        run.assert_advises("the URL names a replica");
        run.assert_advises(&via);
    }
}

fn dumped(server: &Server) -> String {
    fs::read_to_string(server.folder.path().join("a.tsv")).unwrap()
}
