//! The hints of errors about live nodes.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::{Command, Output};

use super::{assert_advises, damaged_formats};
use crate::cli::{kvsim, text};
use crate::processes::world::{Client, Node, World, get, put, wait_until};

fn client(node: Node, commands: &str, flags: &[&str]) -> Output {
    let mut client = kvsim(&std::env::temp_dir());
    client
        .args(["client", "--timeout", "10s", "--peers", &node.address(), "-c", commands])
        .args(flags)
        .output()
        .unwrap()
}

/// The guide offers the file of another member in place of a backup.
#[test]
fn e101_node_starts_with_restored_format_file() {
    let mut world = World::new();
    let nodes = world.cluster(2);
    assert_eq!(put(nodes[0], "apple?consistency=all", "red"), 200);
    world.kill(nodes[1]);
    let format = world.directory(nodes[1].port).join("FORMAT");
    let backup = fs::read_to_string(&format).unwrap();
    for damaged in damaged_formats(&backup) {
        fs::write(&format, damaged).unwrap();
        for flags in [&[][..], &["--recover", "prefix", "--join", &nodes[0].address()]] {
            assert_advises(
                &world.refused(nodes[1].port, flags),
                "KV-E101",
                "restore it from a backup",
            );
        }
    }
    fs::write(&format, backup.replace("format: 3", "format: 4\nregions: 2")).unwrap();
    assert_advises(&world.refused(nodes[1].port, &[]), "KV-E104", "use a newer kvsim");

    assert_eq!(fs::read_to_string(world.directory(nodes[0].port).join("FORMAT")).unwrap(), backup);
    fs::write(&format, backup).unwrap();
    // Alone, the node can have the value only from its own log.
    world.kill(nodes[0]);
    world.restart(nodes[1]);
    assert_eq!(world.until("it serves", || get(nodes[1], "apple?consistency=1")), "red");
}

#[test]
fn e102_node_without_identity_is_rebuilt() {
    let mut world = World::new();
    let nodes = world.cluster(2);
    assert_eq!(put(nodes[0], "apple?consistency=all", "red"), 200);
    world.kill(nodes[1]);
    let directory = world.directory(nodes[1].port);
    fs::remove_dir_all(directory.join(nodes[1].port.to_string())).unwrap();
    fs::remove_file(directory.join("PEERS")).unwrap();
    let advice = "move it away, and start the node with `--join HOST:PORT --recover prefix`";
    assert_advises(&world.refused(nodes[1].port, &["--recover", "prefix"]), "KV-E102", advice);
    fs::rename(&directory, world.directory(0)).unwrap();
    world.start(nodes[1], &["--join", &nodes[0].address(), "--recover", "prefix"]);
    assert_eq!(world.until("it is rebuilt", || get(nodes[1], "apple?consistency=all")), "red");
}

/// `all_nodes_are_rebuilt_in_turn` follows the other advice, `--join`.
#[test]
fn e102_node_starts_without_recover() {
    let (mut world, node) = (World::new(), Node::new());
    assert_advises(
        &world.refused(node.port, &["--recover", "prefix"]),
        "KV-E102",
        "omit `--recover`",
    );
    world.restart(node);
}

#[test]
fn e106_library_opens_several_nodes() {
    let (world, node) = (World::new(), Node::new());
    let open =
        || kvsim::KeyValueStore::builder().directory(world.directory(node.port)).build().unwrap();
    let store = open();
    for server in ["a", "b"] {
        store.add_server(server).unwrap();
    }
    store.set("apple", "red").unwrap();
    drop(store);
    assert_advises(&world.refused(node.port, &[]), "KV-E106", "open it with the library");
    assert_eq!(open().get("apple").unwrap().unwrap(), b"red");
}

#[test]
#[ignore = "slow"]
fn e134_member_with_empty_directory_is_rebuilt() {
    let mut world = World::new();
    let nodes = world.cluster(2);
    assert_eq!(put(nodes[0], "apple?consistency=all", "red"), 200);
    world.kill(nodes[1]);
    fs::remove_dir_all(world.directory(nodes[1].port)).unwrap();
    fs::create_dir(world.directory(nodes[1].port)).unwrap();
    let flags = ["--recover", "prefix", "--join", &nodes[0].address()];
    assert_advises(&world.refused(nodes[1].port, &flags[2..]), "KV-E134", &flags.join(" "));
    world.start(nodes[1], &flags);
    assert_eq!(world.until("it is rebuilt", || get(nodes[1], "apple?consistency=all")), "red");
}

#[test]
fn e140_node_starts_without_id() {
    let mut world = World::new();
    let node = world.cluster(1)[0];
    world.kill(node);
    assert_advises(&world.refused(node.port, &["--id", "other"]), "KV-E140", "omit `--id`");
    world.restart(node);
}

#[test]
fn e140_member_returns_through_own_cluster() {
    let mut world = World::new();
    let (nodes, other) = (world.cluster(2), world.cluster(1)[0]);
    world.kill(nodes[1]);
    let refusal = world.refused(nodes[1].port, &["--join", &other.address()]);
    assert_advises(&refusal, "KV-E140", "join a node of the directory's cluster");
    world.start(nodes[1], &["--join", &nodes[0].address()]);
    world.await_ready(nodes[1]);
}

#[test]
fn e140_two_clusters_are_merged() {
    let mut world = World::new();
    let [kept, other] = [(); 2].map(|()| world.cluster(1)[0]);
    assert_eq!([put(kept, "apple", "red"), put(other, "pear", "green")], [200, 200]);
    let run = |commands: &str| client(kept, commands, &["--peers", &other.address()]);

    let refusal = text(&run("count").stderr);
    assert_advises(&refusal, "KV-E140", "move its data directories away");
    let directory = tempfile::tempdir().unwrap();
    let (_, merging) = refusal.split_once("to merge them").unwrap();
    for command in merging.split('`').nth(1).unwrap().split(" && ") {
        let (flags, commands) = command.split_once(" -c ").unwrap();
        let mut client = kvsim(directory.path());
        client.args(flags.split(' ').skip(1)).args(["--timeout", "10s"]);
        client.args(["-c", commands.trim_matches('"')]).assert().success();
    }
    world.kill(other);
    fs::remove_dir_all(world.directory(other.port)).unwrap();
    world.restart(other);

    let output = run("get apple -q; get pear -q");
    assert_eq!(text(&output.stdout), "red\ngreen\n", "{output:?}");
    world.await_members(other, 2);
}

#[test]
fn e140_client_connects_to_one_cluster() {
    let mut world = World::new();
    let single = world.cluster(1)[0];
    let member = world.cluster(2)[0];
    let refused = client(single, "put a 1", &["--peers", &member.address()]);
    assert_advises(&text(&refused.stderr), "KV-E140", &format!("--peers {}", member.address()));
    assert!(client(member, "put a 1", &[]).status.success());
}

#[test]
fn e144_node_starts_on_freed_port() {
    let (mut world, node) = (World::new(), Node::new());
    let other = TcpListener::bind(node.address()).unwrap();
    assert_advises(&world.refused(node.port, &[]), "KV-E144", "stop the process that uses it");
    drop(other);
    world.restart(node);
}

#[test]
#[ignore = "slow"]
fn e145_started_node_answers() {
    let (mut world, node) = (World::new(), Node::new());
    assert_advises(&text(&client(node, "put a 1", &[]).stderr), "KV-E145", "kvsim node PORT");
    world.restart(node);
    assert!(client(node, "put a 1", &[]).status.success());
}

#[test]
#[ignore = "slow"]
fn e145_started_contact_admits_node() {
    let (mut world, contact, node) = (World::new(), Node::new(), Node::new());
    assert_advises(
        &world.refused(node.port, &["--join", &contact.address()]),
        "KV-E145",
        "start it first",
    );
    world.restart(contact);
    world.start(node, &["--join", &contact.address()]);
    world.await_members(node, 2);
}

#[test]
fn e145_node_starts_without_join() {
    let (mut world, node) = (World::new(), Node::new());
    let advice = "give the address of a running node, or omit `--join`";
    assert_advises(&world.refused(node.port, &["--join", &node.address()]), "KV-E145", advice);
    world.restart(node);
}

#[test]
#[ignore = "slow"]
fn e146_removed_directory_joins_anew() {
    let mut world = World::new();
    let nodes = world.cluster(2);
    world.remove(nodes[0], &nodes[1].port.to_string());
    world.await_exit(nodes[1]);
    let join = ["--join", &nodes[0].address()];
    assert_advises(&world.refused(nodes[1].port, &join), "KV-E146", "to use it for a new node");
    fs::remove_dir_all(world.directory(nodes[1].port)).unwrap();
    world.start(nodes[1], &join);
    world.await_members(nodes[1], 2);
}

#[test]
fn e147_fault_runs_in_the_simulator() {
    let mut world = World::new();
    let node = world.cluster(1)[0];
    let refusal = text(&client(node, "drop 10%", &[]).stderr);
    assert_advises(&refusal, "KV-E147", "run `kvsim` in your shell");
    kvsim(&std::env::temp_dir()).args(["-c", "drop 10%"]).assert().success();
}

#[test]
fn e148_removed_copy_joins_as_new_node() {
    let mut world = World::new();
    let (node, copy) = (world.cluster(1)[0], Node::new());
    let directories = [world.directory(node.port), world.directory(copy.port)];
    assert!(Command::new("cp").arg("-r").args(&directories).status().unwrap().success());
    assert_advises(
        &world.refused(copy.port, &[]),
        "KV-E148",
        "if it is a copy, and join as a new node",
    );
    fs::remove_dir_all(&directories[1]).unwrap();
    world.start(copy, &["--join", &node.address()]);
    world.await_members(copy, 2);
}

/// The first of two nodes is the only voter, so no leader can restore it.
#[test]
#[ignore = "slow"]
fn e204_only_voter_is_replaced() {
    let mut world = World::new();
    let nodes = world.cluster(2);
    assert_eq!(put(nodes[0], "apple?consistency=all", "red"), 200);
    world.kill(nodes[0]);
    fs::remove_dir_all(world.directory(nodes[0].port)).unwrap();
    world.start(nodes[0], &["--recover", "prefix", "--join", &nodes[1].address()]);
    let (_, reason) =
        world.until("it answers", || Client::new().ask(nodes[0], "GET", "/kv/apple", b""));
    assert!(reason.contains("has lost part of its log"), "{reason}");
    wait_until("it advises a forced repair", || {
        text(&client(nodes[1], "repair", &[]).stderr).contains("hint: run `repair --force`")
    });

    let output = client(nodes[1], "repair --force", &[]);
    assert!(output.status.success(), "{}", text(&output.stderr));
    assert_eq!(world.until("it is restored", || get(nodes[0], "apple?consistency=all")), "red");
}

/// It once became E204, "no leader", and a joining node retried that for two minutes.
#[test]
fn e199_unknown_code_keeps_its_message_and_hint() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let mut world = World::new();
    let node = world.cluster(1)[0];
    let status = world.page(node, "status").to_string();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let (code, body) = match head.first() {
                Some(line) if line.contains("/kv/") => (
                    500,
                    concat!(
                        r#"{"code":"KV-E777","problem":"too warm","unchanged":false,"#,
                        r#""hint":"wait; retry","indeterminate":false}"#
                    ),
                ),
                Some(line) if line.contains("/ring") => (
                    200,
                    concat!(
                        r#"{"cluster":"00000000000000c1","epoch":0,"copies":1,"#,
                        r#""ring_change":null,"members":[{"node":"a","number":1,"vnodes":1,"#,
                        r#""address":"ADDRESS","share":1.0}]}"#
                    ),
                ),
                Some(line) if line.contains("/status") => (200, &*status),
                _ => (404, ""),
            };
            let body = body.replace("ADDRESS", &listener.local_addr().unwrap().to_string());
            let _ = write!(
                stream,
                "HTTP/1.1 {code} -\r\nkvsim-cluster: 00000000000000c1\r\nkvsim-node: 1\r\n\
                 connection: close\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            );
        }
    });

    let arguments = ["client", "--peers", &address, "--timeout", "10s", "-c", "get a"];
    let errors = text(&kvsim(&std::env::temp_dir()).args(arguments).output().unwrap().stderr);
    assert_advises(&errors, "KV-E199", "wait; retry");
    assert!(errors.contains("the node reports KV-E777: too warm\n"), "{errors}");
}
