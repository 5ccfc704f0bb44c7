//! What a node prints, `/healthz`, `/status` and `kvsim client` agree on whether the node serves.

use std::fs;

use super::world::{self, Client, Node, World, get, put, wait_until};
use crate::cli::{kvsim, text};

/// Starts three nodes that hold `apple`, and kills them as a failure of the machine would.
fn crashed_cluster(world: &mut World) -> Vec<Node> {
    let nodes = world.cluster(3);
    assert_eq!(put(nodes[0], "apple?consistency=all", "red"), 200);
    for node in &nodes {
        world.kill(*node);
        // Only root can change the boot id. This marker records the same loss.
        fs::write(world.directory(node.port).join(format!("{}/RECOVERING", node.port)), "")
            .unwrap();
    }
    nodes
}

fn ask(node: Node, path: &str) -> (u16, String) {
    Client::new().ask(node, "GET", path, b"").unwrap_or_default()
}

/// Returns all that `kvsim client` prints for `commands`.
fn client(node: Node, commands: &str) -> String {
    let arguments = ["client", "--timeout", "10s", "--peers", &node.address(), "-c", commands];
    let output = kvsim(&std::env::temp_dir()).args(arguments).output().unwrap();
    text(&output.stdout) + &text(&output.stderr)
}

#[test]
fn recovering_nodes_name_the_missing_node() {
    let mut world = World::new();
    let nodes = crashed_cluster(&mut world);
    world.restart(nodes[0]);
    world.says(nodes[0], &format!("start {} and {} again", nodes[1].port, nodes[2].port));
    world.restart(nodes[1]);

    let hint = format!("start {} again (or, if it is lost for good", nodes[2].port);
    for node in &nodes[..2] {
        assert!(
            world.says(*node, &hint).contains("not serving: KV-E203 the node may have lost writes")
        );
        world.until("its health names it", || {
            Some(ask(*node, "/healthz")).filter(|(_, why)| why.contains(&hint))
        });
        assert_eq!(ask(*node, "/healthz").0, 503);
        assert_eq!(world.page(*node, "status")["state"], "recovering");
    }
    for commands in ["get apple", "incr visits", "nodes"] {
        wait_until("the client names it", || client(nodes[0], commands).contains(&hint));
    }
    let members = client(nodes[0], "members");
    assert!(
        members.contains(&format!("{} is running, but recovering", nodes[1].port)),
        "{members}"
    );

    world.start_again(nodes[2]);
    for node in &nodes {
        wait_until("it is healthy", || world::is_ready(*node));
        world.says(*node, "serving clients");
        assert!(world.page(*node, "status")["outage"].is_null());
    }
    assert_eq!(get(nodes[0], "apple?consistency=all").as_deref(), Some("red"));
}

#[test]
#[ignore = "slow"]
fn forced_removal_ends_recovery() {
    for survivors in [2, 1] {
        let mut world = World::new();
        let nodes = crashed_cluster(&mut world);
        nodes[..survivors].iter().for_each(|node| world.restart(*node));

        let lost: Vec<_> = nodes[survivors..].iter().map(|node| node.port.to_string()).collect();
        let removal = format!("removenode {} --force", lost.join(" "));
        world.says(nodes[0], &removal);

        // It is refused until the nodes are declared dead.
        wait_until("they are removed", || {
            client(nodes[0], &removal);
            let Some(ring) = world::page(nodes[0], "ring") else { return false };
            ring["members"].as_array().map(Vec::len) == Some(survivors)
        });

        world.until("it serves", || get(nodes[0], "apple").filter(|value| value == "red"));
        wait_until("it is healthy", || world::is_ready(nodes[0]));
    }
}

#[test]
fn restore_without_intact_replica_reports_possible_loss() {
    for (count, loss) in
        [(1, "no other node has a copy of its keys"), (2, "writes that none of them kept are gone")]
    {
        let mut world = World::new();
        let nodes = world.cluster(count);

        nodes.iter().for_each(|node| world.kill(*node));
        for node in &nodes {
            fs::write(world.directory(node.port).join(format!("{}/RECOVERING", node.port)), "")
                .unwrap();
        }

        nodes.iter().for_each(|node| world.start_again(*node));
        // The leader says it, whichever node that is.
        let has_said = |node| world.says(node, "").contains(loss);
        world.until("one says so", || nodes.iter().copied().find(|node| has_said(*node)));
    }
}

/// A write that waits for a paused replica keeps the node from ending.
#[test]
fn stopping_node_is_unhealthy() {
    let mut world = World::new();
    let nodes = world.cluster(2);
    let [stopping, paused] = [nodes[0], nodes[1]];
    world.signal(paused, "STOP");
    std::thread::spawn(move || put(stopping, "apple?timeout=60s", "red"));
    wait_until("the write has begun", || {
        world::page(stopping, "status").is_some_and(|status| status["keys"] == 1)
    });

    world.terminate(stopping);
    world.says(stopping, "] shutting down");
    let (status, reason) = ask(stopping, "/healthz");
    assert!(status == 503, "{status} {reason}");
    assert!(reason.contains("shutting down"), "{status} {reason}");
    assert_eq!(world.page(stopping, "status")["state"], "stopping");
}
