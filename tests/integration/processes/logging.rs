//! What a node logs, and that it keeps serving if nobody reads its log.

use std::io::{self, BufRead, BufReader, PipeReader};
use std::thread;

use super::world::{Client, Node, World, get, page, put, wait_until};

#[test]
fn node_logs_from_startup_to_shutdown() {
    let mut world = World::new();
    let nodes = world.cluster(2);
    let [first, second] = [nodes[0].port, nodes[1].port];
    world.says(nodes[0], &format!("node {second} has joined the ring"));
    world.says(nodes[1], &format!("INFO  [{second}] node {first} was elected leader"));
    assert_eq!(put(nodes[0], "apple", "red"), 200);

    world.terminate(nodes[1]);
    world.await_exit(nodes[1]);
    world.says(nodes[1], "the node has stopped");
    world.restart(nodes[1]);
    world.says(nodes[1], "recovered 1 key from");

    let log = world.says(nodes[0], "starting kvsim");
    assert!(!log.contains("apple"), "{log}");
    let line = log.lines().find(|line| line.contains("starting kvsim")).unwrap();
    humantime::parse_rfc3339(line.split(' ').next().unwrap()).unwrap();
}

#[test]
#[ignore = "slow"]
fn survivors_log_a_failover() {
    let mut world = World::new();
    let mut nodes = world.cluster(3);
    let leader = |node| page(node, "status")?["leader"].as_str()?.parse::<u16>().ok();

    for node in &nodes {
        world.await_voters(*node);
    }

    let old = world.until("there is a leader", || leader(nodes[0]));
    let victim = nodes.remove(nodes.iter().position(|node| node.port == old).unwrap());
    world.kill(victim);
    for node in &nodes {
        let new = world.until("another node leads", || leader(*node).filter(|new| *new != old));
        world.says(*node, &format!("node {new} was elected leader"));
        world.says(*node, &format!("node {old} is down"));
    }
    world.restart(victim);
    world.says(nodes[0], &format!("node {old} is up"));
}

#[test]
fn requests_are_logged_without_values() {
    let mut world = World::new();
    world.environment.push(("RUST_LOG", "trace".into()));
    let node = world.cluster(2)[0];
    assert_eq!(put(node, "apple", "secret"), 200);
    assert_eq!(get(node, "apple").as_deref(), Some("secret"));
    let log = world.says(node, &format!("DEBUG [{}] GET /kv/apple 200", node.port));
    assert!(log.contains("PUT /kv/apple 200"), "{log}");
    assert!(!log.contains("secret"), "{log}");
    // A library's hex dump would split the value over several lines.
    let mut traces = log.lines().filter(|line| line.contains(" TRACE "));
    assert!(traces.all(|line| line.contains("] POST /peer/frames ")), "{log}");
}

/// Starts a node, and makes it log more than its queue and the returned pipe can hold.
fn flood(world: &mut World) -> (Node, PipeReader) {
    let node = Node::new();
    let (reader, writer) = io::pipe().unwrap();
    let mut command = world.bare_command(node);
    command.env("RUST_LOG", "debug").stderr(writer);
    world.spawn(node, command);
    world.await_ready(node);

    let client = Client::new();
    let path = "/x".repeat(2_000);
    for _ in 0..1_400 {
        assert_eq!(client.ask(node, "GET", &path, b"").unwrap().0, 404);
    }
    (node, reader)
}

#[test]
#[ignore = "slow"]
fn unread_log_does_not_block_shutdown() {
    let mut world = World::new();
    let (node, _unread) = flood(&mut world);
    world.terminate(node);
    world.await_exit(node);
}

#[test]
fn node_survives_full_and_closed_stderr() {
    let mut world = World::new();
    let (node, pipe) = flood(&mut world);
    let reader = thread::spawn(|| {
        BufReader::new(pipe).lines().any(|line| line.unwrap().contains("lines dropped"))
    });
    // The warning comes with the next line, and then the reader closes the pipe.
    wait_until("the gap is reported", || page(node, "status").is_some() && reader.is_finished());
    assert!(reader.join().unwrap());
    world.terminate(node);
    world.await_exit(node);
}
