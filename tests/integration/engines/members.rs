//! `--connect` to a cluster whose owner adds and removes nodes, or has lost some.

use serde_json::{Value, json};

use super::Prompt;
use super::accounts::enable_auth;
use super::addresses::{etcd_cluster, redis_cluster, replicated, states};
use super::connect::{Server, eventually};
use crate::processes::world::free_port;

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn new_primary_is_listed_and_measured() {
    let [first, second] = redis_cluster();
    let mut prompt = Prompt::open(&first.url, &[]);
    let new = add_primary([&first, &second], "--maxmemory 6mb");

    let refused = prompt.ask("fill 50000");
    assert_eq!(refused["code"], "KV-E124", "{refused}");
    assert!(refused["message"].as_str().unwrap().contains(new.address()), "{refused}");
    assert_eq!(names(&prompt.ask("nodes")).len(), 3);

    for node in [&first, &second] {
        node.cli(&format!("CLUSTER FORGET {}", new.cli("CLUSTER MYID")));
    }
    assert_eq!(prompt.ask("fill 5000")["ok"], true);
    assert_eq!(names(&prompt.ask("nodes")).len(), 2);
}

/// The session is frozen while the node joins, so it first hears of it in a redirection.
#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn running_clients_write_to_a_new_primary_only_if_it_has_room() {
    for (limit, has_room) in [("2mb", false), ("1gb", true)] {
        let [first, second] = redis_cluster();
        let mut prompt = Prompt::open(&first.url, &[]);
        let started = prompt.ask("clients 2 --mix 0/100 --keys 500 --for 1h");
        assert_eq!(started["done"], false, "{started}");
        assert!(eventually(|| second.cli("DBSIZE") != "0"));

        prompt.signal("-STOP");
        let new = add_primary([&first, &second], &format!("--maxmemory {limit}"));
        new.cli("CLUSTER BUMPEPOCH");
        take_slots(&new, &second);
        prompt.signal("-CONT");

        if has_room {
            assert!(eventually(|| new.cli("DBSIZE") != "0"));
        } else {
            let answers = prompt.close();
            assert_eq!(answers[0]["stopped_by"]["code"], "KV-E124", "{answers:?}");
            assert!(!new.cli("INFO commandstats").contains("cmdstat_set"));
        }
    }
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn dead_node_without_slots_blocks_no_load() {
    let [first, second] = redis_cluster();
    drop(add_primary([&first, &second], ""));
    let run = first.run("fill 20000; nodes");
    assert_eq!((run.codes(), states(&run)), (vec![], vec!["no answer", "up", "up"]));

    let (primary, replica) = replicated("");
    let mut prompt = Prompt::open(&primary.url, &[]);
    drop(replica);
    assert_eq!(prompt.ask("fill 20000")["ok"], true);
    assert_eq!(names(&prompt.ask("nodes")).len(), 2);
}

/// Starts a primary without slots, and returns once the `others` know it.
fn add_primary(others: [&Server; 2], flags: &str) -> Server {
    let bus = free_port();
    let cluster = format!("--cluster-enabled yes --cluster-port {bus}");
    let new = Server::start("redis", &format!("redis-server --port PORT {cluster} {flags}"));
    let id = new.cli("CLUSTER MYID");
    for other in others {
        other.cli(&format!("CLUSTER MEET 127.0.0.1 {} {bus}", new.port()));
        assert!(eventually(|| other.cli("CLUSTER NODES").contains(&id)));
    }
    assert!(eventually(|| new.cli("CLUSTER INFO").contains("cluster_state:ok")));
    new
}

/// Lets a node with the highest epoch claim half of the slots of the second primary.
fn take_slots(node: &Server, donor: &Server) {
    node.cli("CLUSTER DELSLOTSRANGE 8192 12287");
    node.cli("CLUSTER ADDSLOTSRANGE 8192 12287");
    assert!(eventually(|| donor.cli("GET foo").starts_with("MOVED")));
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn etcd_member_counts_from_its_join_to_its_removal() {
    let [old] = etcd_cluster("");
    let mut prompt = Prompt::open(&old.url, &[]);
    let mut running = Prompt::open(&old.url, &[]);
    assert_eq!(prompt.ask("fill 10000")["ok"], true);
    running.ask("clients --rate 20 --mix 0/100 --for 1h");

    // More than half full, but with room for what the clients write until it is measured.
    let status = old.post("maintenance/status", &json!({}));
    let used: u64 = status["dbSize"].as_str().unwrap().parse().unwrap();
    let (new, id) = add_learner(&old, &format!("--quota-backend-bytes {}", used * 3 / 2));
    let refused = prompt.ask("fill 5000");
    assert_eq!(refused["code"], "KV-E124", "{refused}");
    assert_eq!(names(&prompt.ask("nodes")), ["m0", "new"]);
    assert_eq!(running.close()[0]["stopped_by"]["code"], "KV-E124");

    old.post("cluster/member/remove", &json!({ "ID": id }));
    drop(new);
    let filled = prompt.ask("fill 5000");
    assert_eq!(filled["ok"], true, "{filled}");
    assert_eq!(names(&prompt.ask("nodes")), ["m0"]);
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn etcd_member_counts_before_it_has_started() {
    let [old] = etcd_cluster("");
    let peer = format!("http://127.0.0.1:{}", free_port());
    old.post("cluster/member/add", &json!({ "peerURLs": [peer], "isLearner": true }));

    let run = old.run("nodes; fill 100; fill 5000");
    assert_eq!((run.codes(), states(&run)), (vec!["KV-E124"], vec!["no answer", "up"]));
    run.assert_advises("it has never started");
}

/// Some releases tell a learner's ids only to root.
#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn learner_is_measured_for_any_user() {
    let [old] = etcd_cluster("--bcrypt-cost 4");
    let _new = add_learner(&old, "");
    enable_auth(&old, "AA==", "AA==");

    let run = old.run_as("app:sesame", "fill 5000; nodes");
    assert_eq!((run.codes(), states(&run)), (vec![], vec!["up", "up"]));
}

/// Returns a member that has started, and its id.
fn add_learner(old: &Server, flags: &str) -> (Server, Value) {
    let members = || old.post("cluster/member/list", &json!({}))["members"].take();
    let old_peer = members()[0]["peerURLs"][0].take();
    let peer = format!("http://127.0.0.1:{}", free_port());
    let mut added =
        old.post("cluster/member/add", &json!({ "peerURLs": [peer], "isLearner": true }));

    let cluster = format!("m0={},new={peer}", old_peer.as_str().unwrap());
    let urls = format!(
        "--listen-client-urls http://127.0.0.1:PORT --advertise-client-urls http://127.0.0.1:PORT \
         --listen-peer-urls {peer} --initial-advertise-peer-urls {peer}"
    );
    let join = format!("--initial-cluster {cluster} --initial-cluster-state existing");
    let new = Server::start("etcd", &format!("etcd --name new {urls} {join} {flags}"));
    assert!(eventually(|| members().to_string().contains(new.address())));
    (new, added["member"]["ID"].take())
}

/// The member will apply every write when it returns.
#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn dead_etcd_member_limits_a_load_unless_its_quota_is_known() {
    let [first, _second, third] = etcd_cluster("");
    let mut prompt = Prompt::open(&first.url, &[]);
    assert_eq!(prompt.ask("fill 1")["ok"], true);
    drop(third);
    assert!(eventually(|| prompt.ask("wait failover")["ok"] == true));

    assert_eq!(prompt.ask("fill 5000")["ok"], true);
    let run = first.run("fill 100; fill 5000");
    assert_eq!(run.codes(), ["KV-E124"]);
    run.assert_advises("cannot connect to m2");
    run.assert_advises("kvsim is blind");
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn new_member_can_be_named_at_once() {
    let [old] = etcd_cluster("");
    let mut prompt = Prompt::open(&old.url, &[]);
    assert_eq!(prompt.ask("get a --via new")["code"], "KV-E133");

    let (_new, id) = add_learner(&old, "");
    let promote = || ureq::post(format!("http://{}/v3/cluster/member/promote", old.address()));
    assert!(eventually(|| promote().send(json!({ "ID": id }).to_string()).is_ok()));
    assert!(eventually(|| prompt.ask("get a --via new")["ok"] == true));
}

/// Returns the names in the answer to `nodes`, sorted.
fn names(answer: &Value) -> Vec<&str> {
    let nodes = answer["nodes"].as_array().unwrap();
    let mut names: Vec<_> = nodes.iter().map(|node| node["id"].as_str().unwrap()).collect();
    names.sort_unstable();
    names
}
