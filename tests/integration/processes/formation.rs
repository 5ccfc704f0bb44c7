//! How new nodes become one cluster: undecided nodes, and `kvsim client` as it founds and joins.

use std::fs;
use std::process::Stdio;
use std::thread;

use kvsim_core::storage::directory::{ClockKind, Directory, Manifest, Note};
use kvsim_core::types::rng::Rng;
use serde_json::{Value as Json, json};

use super::client::{client, peers, run};
use super::world::{self, Client, Node, World, get, put};
use crate::cli::{self, text};

/// Runs a client that must succeed, and returns its first line and its notes.
#[track_caller]
fn connect(nodes: &[Node]) -> String {
    let output = run(nodes, "nodes", &[]);
    assert!(output.status.success(), "{output:?}");
    text(&output.stderr)
}

fn cluster_id(world: &World, node: Node) -> Json {
    world.page(node, "status")["cluster"].clone()
}

#[track_caller]
fn assert_undecided(world: &World, node: Node) {
    assert!(!world::is_ready(node));
    assert_eq!(cluster_id(world, node), Json::Null);
    assert!(!world.directory(node.port).exists());
}

/// Checks, without waiting, that all `nodes` have finished joining one cluster.
#[track_caller]
fn assert_one_cluster(world: &World, nodes: &[Node]) {
    for node in nodes {
        let ring = world.page(*node, "ring");
        assert_eq!(ring["cluster"], cluster_id(world, nodes[0]));
        assert_eq!(ring["members"].as_array().unwrap().len(), nodes.len(), "{ring}");
    }
}

/// Makes an undecided node found a cluster, and writes a key there.
#[track_caller]
fn found_and_put(node: Node, key: &str, value: &str) {
    assert_eq!(world::decide(node, &json!("found")), 204);
    assert_eq!(put(node, key, value), 200);
}

/// Tries each route of an undecided node, except those that may found a cluster.
#[track_caller]
fn assert_serves_no_keys(world: &World, node: Node) {
    let ask =
        |method, path, body: &str| Client::new().ask(node, method, path, body.as_bytes()).unwrap();
    for (method, path, body) in [
        ("GET", "/kv/apple", ""),
        ("PUT", "/kv/apple", "green"),
        ("POST", "/kv/visits?increment=1", ""),
        ("DELETE", "/kv/apple", ""),
        ("POST", "/txn", r#"{"get": [{"key": "a"}]}"#),
        ("POST", "/txn", r#"{"put": [{"key": "a", "value": "1"}]}"#),
        ("GET", "/keys", ""),
        ("GET", "/healthz", ""),
        ("POST", "/repair", ""),
        ("POST", "/clear", ""),
        ("POST", "/members/x/remove", ""),
        ("DELETE", "/members/x", ""),
    ] {
        let (status, error) = ask(method, path, body);
        assert_eq!(status, 503, "{method} {path}: {error}");
        assert!(error.contains("wrong directory"), "{error}");
        assert!(error.contains(&format!("`kvsim client --peers {}`", node.address())), "{error}");
    }
    for path in ["/", "/updates", "/metrics", "/status"] {
        assert_eq!(ask("GET", path, "").0, 200, "{path}");
    }
    assert_eq!(world.page(node, "status")["state"], "undecided");
    for page in ["ring", "members"] {
        assert_eq!(world.page(node, page)["members"], json!([]));
    }

    let url = format!("kvsim://{}", node.address());
    let commands: [&[&str]; 3] = [&["get", "apple"], &["put", "apple", "1"], &["-c", "count"]];
    for command in commands {
        let mut kvsim = cli::kvsim(&std::env::temp_dir());
        let output = kvsim.args(command).args(["--connect", &url]).output().unwrap();
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert!(text(&output.stderr).contains("wrong directory"), "{output:?}");
    }
    assert_eq!(cluster_id(world, node), Json::Null);
}

fn join(contact: Node, cluster: &Json) -> Json {
    json!({ "join": { "contact": contact.address(), "cluster": cluster } })
}

#[test]
fn new_node_serves_no_keys_and_writes_nothing() {
    let mut world = World::new();
    let node = world.undecided(1)[0];
    let ask =
        |method, path, body: &str| Client::new().ask(node, method, path, body.as_bytes()).unwrap();

    assert_serves_no_keys(&world, node);

    // Neither do refused requests make it found a cluster.
    let foreign = json!({ "passed_on": 0, "wish": { "join": { "label": "x", "address": "a:1" } } });
    assert_eq!(ask("POST", "/peer/join", &foreign.to_string()).0, 400);
    assert_eq!(ask("PUT", "/kv/", "v").0, 400);
    let rebuilt = ["--recover", "prefix", "--join", &node.address()];
    assert!(world.refused(world::free_port(), &rebuilt).contains("is not in a cluster yet"));
    assert_undecided(&world, node);

    world.terminate(node);
    world.await_exit(node);
    assert!(!world.directory(node.port).exists());
}

#[test]
fn hinted_client_lets_a_lone_node_serve() {
    let mut world = World::new();
    let node = world.undecided(1)[0];
    connect(&[node]);
    assert_eq!(put(node, "apple", "red"), 200);
    assert!(world::is_ready(node));
}

#[test]
#[ignore = "slow"]
fn member_without_its_files_serves_no_keys() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    assert_eq!(put(nodes[0], "apple?consistency=all", "red"), 200);

    // The founder comes last, because the others name it in `--join`.
    for node in [nodes[1], nodes[0]] {
        world.kill(node);
        world.start(node, &["--data-dir", &format!("wrong-{}", node.port)]);
        world.await_ready(node);
        assert_serves_no_keys(&world, node);
        assert_eq!(get(nodes[2], "apple?consistency=one").as_deref(), Some("red"));
    }
}

#[test]
fn join_flag_makes_contact_found_cluster() {
    let mut world = World::new();
    let first = world.undecided(1)[0];
    let second = world.join(first);
    world.await_members(second, 2);
    assert_eq!(cluster_id(&world, first), cluster_id(&world, second));
}

#[test]
fn node_never_changes_its_cluster() {
    let mut world = World::new();
    let [node, other] = [(); 2].map(|()| world.cluster(1)[0]);
    let cluster = cluster_id(&world, node);
    for decision in [join(other, &cluster_id(&world, other)), json!("found")] {
        assert_eq!(world::decide(node, &decision), 204);
        assert_eq!(cluster_id(&world, node), cluster);
    }
    assert_one_cluster(&world, &[other]);
}

/// The contact may have been replaced since the client has asked it.
#[test]
#[ignore = "slow"]
fn node_joins_only_the_named_cluster() {
    let mut world = World::new();
    let nodes = world.undecided(2);
    assert_ne!(world::decide(nodes[1], &join(nodes[0], &json!("00000000000000c1"))), 204);
    nodes.iter().for_each(|node| assert_undecided(&world, *node));
}

#[test]
fn client_founds_on_lowest_port_and_joins_the_rest() {
    let mut world = World::new();
    let nodes = world.undecided(3);
    let [first, second, third] = [0, 1, 2].map(|index| nodes[index].port);

    let output = run(&[nodes[2], nodes[0], nodes[1]], "put apple red --consistency all", &[]);
    let notes = format!(
        "note: {first} founded a new cluster\nnote: {second} and {third} joined the cluster\n"
    );
    assert!(text(&output.stderr).ends_with(&notes), "{output:?}");
    assert_one_cluster(&world, &nodes);
    for node in &nodes {
        assert_eq!(world.page(*node, "status")["keys"], 1);
    }

    assert!(!connect(&nodes).contains("note"));
}

#[test]
fn client_joins_the_cluster_that_has_the_keys() {
    let mut world = World::new();
    let nodes = world.undecided(3);
    found_and_put(nodes[1], "apple", "red");

    let notes = connect(&nodes);
    let joined = format!("note: {} and {} joined the cluster\n", nodes[0].port, nodes[2].port);
    assert!(notes.ends_with(&joined), "{notes}");
    assert!(!notes.contains("founded"), "{notes}");
    world.kill(nodes[1]);
    assert_eq!(get(nodes[0], "apple").as_deref(), Some("red"));
}

#[test]
fn one_replica_on_first_node_partitions_the_keys() {
    let mut world = World::new();
    let mut nodes = vec![Node::new()];
    world.start(nodes[0], &["--replicas", "1"]);
    world.await_ready(nodes[0]);
    nodes.extend(world.undecided(2));

    assert!(run(&nodes, "fill 60", &[]).status.success());
    let keys = |node: &Node| world.page(*node, "status")["keys"].as_u64().unwrap();
    let keys: Vec<u64> = nodes.iter().map(keys).collect();
    assert!(!keys.contains(&0), "{keys:?}");
    assert_eq!(keys.iter().sum::<u64>(), 60);
}

#[test]
fn two_clusters_leave_undecided_peers_alone() {
    let mut world = World::new();
    let nodes = world.undecided(3);
    found_and_put(nodes[1], "a", "1");
    found_and_put(nodes[2], "b", "2");

    let output = run(&nodes, "put c 3", &[]);
    assert!(text(&output.stderr).starts_with("error[KV-E140]"), "{output:?}");
    assert_undecided(&world, nodes[0]);
    assert_eq!([get(nodes[1], "c"), get(nodes[2], "c")], [None, None]);
}

#[test]
#[ignore = "slow"]
fn silent_peer_prevents_founding_and_joining() {
    let mut world = World::new();
    let mut nodes = world.undecided(3);
    nodes.push(Node::new());
    let hint = format!("leave them out with `kvsim client --peers {}`", peers(&nodes[..3]));
    let assert_refused = |world: &World| {
        let output = run(&nodes, "put apple green", &[]);
        assert_eq!(output.status.code(), Some(1));
        assert!(text(&output.stderr).contains(&hint), "{output:?}");
        nodes[1..3].iter().for_each(|node| assert_undecided(world, *node));
    };

    assert_refused(&world);
    assert_undecided(&world, nodes[0]);

    // A cluster of one node is no better.
    found_and_put(nodes[0], "apple", "red");
    assert_refused(&world);

    // A cluster of two is used, but does not grow.
    connect(&nodes[..2]);
    let notes = connect(&nodes);
    assert!(notes.starts_with("Connected to 2 nodes"), "{notes}");
    assert!(notes.contains("no node joins while a peer is silent"), "{notes}");
    assert_undecided(&world, nodes[2]);
}

#[test]
fn client_waits_for_starting_peers() {
    // A busy machine may need longer than the client waits, so a failure is tried again.
    world::patiently("the client connects", || {
        let mut world = World::new();
        let mut nodes = world.undecided(1);
        nodes.push(Node::new());
        thread::scope(|scope| {
            let client = scope.spawn(|| run(&nodes, "nodes", &[]));
            world::pause(300);
            world.start(nodes[1], &[]);
            client.join().unwrap().status.success().then_some(())
        })
    });
}

#[test]
fn contradicting_flags_keep_node_undecided() {
    let mut world = World::new();
    let first = world.cluster(1)[0];
    let epoch = world.page(first, "ring")["epoch"].clone();

    for (flag, wrong, right) in [("--replicas", "2", "3"), ("--vnodes", "8", "128")] {
        let node = Node::new();
        world.start(node, &[flag, wrong]);
        world.await_ready(node);
        let notes = connect(&[first, node]);
        let conflict = format!("`{flag} {wrong}` contradicts the cluster, which has {right}");
        assert!(notes.contains(&conflict), "{notes}");
        assert_undecided(&world, node);
        assert_eq!(world.page(first, "ring")["epoch"], epoch);

        // It can still be told to found a cluster.
        found_and_put(node, "apple", "red");
    }

    let agreeing = Node::new();
    world.start(agreeing, &["--replicas", "3", "--vnodes", "128"]);
    world.await_ready(agreeing);
    connect(&[first, agreeing]);
    assert_one_cluster(&world, &[first, agreeing]);
}

/// In the second round the cluster has no leader, so it cannot even consider a join.
#[test]
#[ignore = "slow"]
fn member_in_wrong_directory_stays_out() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    world.await_voters(nodes[2]);
    assert_eq!(put(nodes[0], "apple?consistency=all", "red"), 200);

    for (node, connected) in [(nodes[1], "2 of 3"), (nodes[0], "1 of 3")] {
        world.kill(node);
        world.start(node, &["--data-dir", &format!("wrong-{}", node.port)]);
        world.await_ready(node);

        let output = run(&nodes, "get apple -q --consistency one", &[]);
        let notes = text(&output.stderr);
        assert!(notes.starts_with(&format!("Connected to {connected} nodes")), "{notes}");
        let taken = format!("already has a node named '{}'; if this is that node", node.port);
        assert!(notes.contains(&taken), "{notes}");
        assert_eq!(text(&output.stdout), "red\n");
        assert_eq!(cluster_id(&world, node), Json::Null);
    }
}

#[test]
#[ignore = "slow"]
fn join_without_leader_leaves_node_undecided() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    world.await_voters(nodes[0]);
    nodes[1..].iter().for_each(|node| world.kill(*node));
    world::wait_until("it steps down", || world.page(nodes[0], "status")["leader"].is_null());

    let newcomer = world.undecided(1)[0];
    let notes = connect(&[nodes[0], newcomer]);
    assert!(notes.contains("it could not join: there is no leader"), "{notes}");
    assert_undecided(&world, newcomer);
}

#[test]
#[ignore = "slow"]
fn stuck_join_names_the_dead_member() {
    let (mut world, first) = (World::new(), Node::new());
    world.found(first, &["--replicas", "1"]);
    let donor = world.join(first);
    world.await_members(first, 2);
    world.kill(donor);

    let newcomer = world.undecided(1)[0];
    let notes = connect(&[first, newcomer]);
    assert!(notes.contains(&format!("still joining, and {} is down", donor.port)), "{notes}");

    world.restart(donor);
    world.await_members(newcomer, 3);
}

#[test]
fn concurrent_clients_form_one_cluster() {
    let mut world = World::new();
    let nodes = world.undecided(3);
    let orders = [[0, 1, 2], [2, 1, 0], [1, 2, 0]].map(|order| order.map(|index| nodes[index]));
    thread::scope(|scope| {
        for peers in &orders {
            scope.spawn(|| {
                let notes = connect(peers);
                assert!(notes.starts_with("Connected to 3 nodes"), "{notes}");
                assert!(!notes.contains("is not used"), "{notes}");
            });
        }
    });
    assert_one_cluster(&world, &nodes);
}

#[test]
fn connect_flag_makes_no_node_join() {
    let mut world = World::new();
    let nodes = [world.cluster(1)[0], world.undecided(1)[0]];
    let url = format!("kvsim://{}", peers(&nodes));
    let arguments = ["--connect", &url, "--timeout", "10s", "-c", "put apple red"];

    let output = cli::kvsim(&std::env::temp_dir()).args(arguments).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(text(&output.stderr).contains("`kvsim client` makes its peers join"), "{output:?}");
    assert_undecided(&world, nodes[1]);
}

/// Each round kills the client and some of the nodes, at a random time after the founding begins.
#[test]
#[ignore = "slow"]
fn second_client_finishes_after_kills() {
    let rng = &mut Rng::from_seed(1);
    for victims in [0b000, 0b001, 0b010, 0b100, 0b011, 0b110, 0b111, 0b111] {
        let mut world = World::new();
        let nodes = world.undecided(3);
        let mut command = client(&nodes, &["-c", "nodes"]);
        let mut first = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        let founder_directory = world.directory(nodes[0].port);
        world::wait_until("the founding has begun", || founder_directory.exists());
        world::pause(rng.below(300));

        first.kill().unwrap();
        first.wait().unwrap();
        let killed = (0..3).filter(|index| victims & (1 << index) != 0);
        let killed: Vec<Node> = killed.map(|index| nodes[index]).collect();
        killed.iter().for_each(|node| world.kill(*node));
        for node in killed.iter().rev() {
            world.start_again(*node);
            world.says(*node, "listening on");
        }

        let notes = connect(&nodes);
        assert!(!notes.contains("is not used"), "{victims:03b}: {notes}");
        assert_one_cluster(&world, &nodes);
        world.until("it takes writes", || {
            run(&nodes, "put a 1", &[]).status.success().then_some(())
        });
    }
}

/// Writes what a node has on disk just after `contact` has accepted its join.
fn begin_directory(world: &World, node: Node, contact: Node) -> Directory {
    let cluster_uid =
        u64::from_str_radix(cluster_id(world, contact).as_str().unwrap(), 16).unwrap();
    let manifest = Manifest { clock: ClockKind::Wall, replicas: 3, vnodes: 128, cluster_uid };
    let (directory, _) = Directory::open(&world.directory(node.port), &manifest).unwrap();
    let addresses = format!("7 {} {} 1\n", contact.port, contact.address());
    directory.write_note(Note::Peers, &addresses).unwrap();
    directory
}

#[test]
fn incomplete_directory_starts_undecided() {
    let mut world = World::new();
    let (contact, node) = (world.cluster(1)[0], Node::new());
    drop(begin_directory(&world, node, contact));

    world.restart(node);
    assert_eq!(cluster_id(&world, node), Json::Null);
    found_and_put(node, "apple", "red");
    let addresses = fs::read_to_string(world.directory(node.port).join("PEERS")).unwrap();
    assert!(!addresses.contains(&contact.address()), "{addresses}");
}

#[test]
#[ignore = "slow"]
fn unfinished_join_waits_for_its_cluster() {
    let mut world = World::new();
    let (contact, node) = (world.cluster(1)[0], Node::new());
    begin_directory(&world, node, contact).finish_creation().unwrap();
    world.kill(contact);

    world.start_again(node);
    world.says(node, "retrying the join");
    // A new node would give up on its contact after five seconds.
    world::pause(6_000);
    assert_eq!(world.page(node, "status")["state"], "joining");
    assert_eq!(put(node, "apple", "red"), 503);

    world.restart(contact);
    world.await_members(node, 2);
}

/// Nothing on disk tells this node which cluster it was told to join.
#[test]
#[ignore = "slow"]
fn ephemeral_node_retries_aborted_join() {
    let (mut world, first, node) = (World::new(), Node::new(), Node::new());
    world.found(first, &["--replicas", "1"]);
    let donor = world.join(first);
    world.await_members(first, 2);
    world.start(node, &["--ephemeral"]);
    world.await_ready(node);

    world.signal(donor, "STOP");
    assert_eq!(world::decide(node, &join(first, &cluster_id(&world, first))), 204);
    world.says(node, "retrying the join, because a node did not respond in time");
    world.signal(donor, "CONT");
    world.await_members(node, 3);
}

#[test]
fn unusable_directory_is_reported() {
    let (mut world, node) = (World::new(), Node::new());
    let directory = world.directory(node.port);
    let add_foreign_file = || {
        fs::create_dir(&directory).unwrap();
        fs::write(directory.join("thesis.txt"), "mine").unwrap();
    };

    add_foreign_file();
    assert!(world.refused(node.port, &[]).contains("KV-E103"));
    fs::remove_dir_all(&directory).unwrap();

    // A failure to found reaches the client, and leaves the node undecided.
    world.restart(node);
    add_foreign_file();
    assert!(text(&run(&[node], "nodes", &[]).stderr).starts_with("error[KV-E103]"));
    fs::remove_dir_all(&directory).unwrap();
    connect(&[node]);
}

/// A full disk can also leave a directory behind, with the ID of a cluster.
#[test]
fn node_with_a_directory_is_never_undecided() {
    let mut world = World::new();
    let node = world.undecided(1)[0];
    let directory = world.directory(node.port);
    world.found(Node::new(), &["--data-dir", directory.to_str().unwrap()]);

    assert!(text(&run(&[node], "nodes", &[]).stderr).contains("is in use"));
    world::wait_until("it exits", || world::page(node, "status").is_none());
}
