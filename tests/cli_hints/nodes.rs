//! The hints of errors about live nodes.

use std::fs;
use std::net::TcpListener;
use std::process::{Command, Output};

use super::assert_advises;
use crate::cli::{kvsim, text};
use crate::processes::world::{Node, World, get, put};

fn client(node: Node, commands: &str, flags: &[&str]) -> Output {
    let mut client = kvsim(&std::env::temp_dir());
    client
        .args(["client", "--timeout", "10s", "--peers", &node.address(), "-c", commands])
        .args(flags)
        .output()
        .unwrap()
}

#[test]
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
fn e144_node_starts_on_freed_port() {
    let (mut world, node) = (World::new(), Node::new());
    let other = TcpListener::bind(node.address()).unwrap();
    assert_advises(&world.refused(node.port, &[]), "KV-E144", "end what has it");
    drop(other);
    world.restart(node);
}

#[test]
fn e145_started_node_answers() {
    let (mut world, node) = (World::new(), Node::new());
    assert_advises(&text(&client(node, "put a 1", &[]).stderr), "KV-E145", "kvsim node PORT");
    world.restart(node);
    assert!(client(node, "put a 1", &[]).status.success());
}

#[test]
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
fn e147_client_without_static_lists_members() {
    let mut world = World::new();
    let node = world.cluster(1)[0];
    assert_advises(&text(&client(node, "members", &["--static"]).stderr), "KV-E147", "the client without --static");
    assert!(client(node, "members", &[]).status.success());
}

#[test]
fn e148_removed_copy_joins_as_new_node() {
    let mut world = World::new();
    let (node, copy) = (world.cluster(1)[0], Node::new());
    let directories = [world.directory(node.port), world.directory(copy.port)];
    assert!(Command::new("cp").arg("-r").args(&directories).status().unwrap().success());
    assert_advises(&world.refused(copy.port, &[]), "KV-E148", "if it is a copy, and join as a new node");
    fs::remove_dir_all(&directories[1]).unwrap();
    world.start(copy, &["--join", &node.address()]);
    world.await_members(copy, 2);
}
