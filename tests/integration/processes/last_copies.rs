//! The ways out of a stuck removal and of lost votes keep the data that running nodes have.

use super::client::run;
use super::world::{self, Node, World, get, put, wait_until};
use crate::cli::text;

/// Starts three nodes that all vote.
fn cluster(world: &mut World, replicas: &str) -> [Node; 3] {
    let founder = Node::new();
    world.found(founder, &["--replicas", replicas]);
    let nodes = [founder, world.join(founder), world.join(founder)];
    nodes.iter().for_each(|node| world.await_members(*node, 3));
    world.await_voters(founder);
    nodes
}

/// Runs `commands` in a client, which must succeed, and returns all that it prints.
#[track_caller]
fn succeed(nodes: &[Node], commands: &str) -> String {
    let output = run(nodes, commands, &[]);
    assert!(output.status.success(), "{output:?}");
    text(&output.stdout) + &text(&output.stderr)
}

/// Lets the removal of `leaver` run until it can no longer abort. Each stage needs an answer of
/// both `others`, so it advances only step by step while they are stopped in turn.
fn remove_past_abort(world: &World, leaver: Node, mut others: [Node; 2]) {
    world.signal(others[0], "STOP");
    let path = format!("/members/{}/remove", leaver.port);
    // The answer comes only after the forced removal, if at all.
    std::thread::spawn(move || world::Client::new().ask(leaver, "POST", &path, b""));

    wait_until("reads ask the new ring", || {
        world::pause(100);
        let stage = world.page(leaver, "ring")["ring_change"].clone();
        if stage == "reading both" || stage == "retiring" {
            return true;
        }
        others.reverse();
        world.signal(others[0], "STOP");
        world.signal(others[1], "CONT");
        false
    });
}

#[test]
#[ignore = "slow"]
fn leaver_hands_over_before_a_forced_removal() {
    let mut world = World::new();
    let nodes @ [leaver, dead, heir] = cluster(&mut world, "1");
    let mut keys = world.put_all(&nodes, "key", 60);
    let held = world.page(leaver, "keys").to_string();
    keys.retain(|key| held.contains(&format!("\"{key}\"")));
    assert!(keys.len() > 5, "{held}");

    remove_past_abort(&world, leaver, [dead, heir]);
    world.kill(dead);
    world.signal(heir, "CONT");

    let said = succeed(&nodes, &format!("removenode {} --force", dead.port));
    let note = format!("{}, which was leaving, has handed over its keys and left", leaver.port);
    assert!(said.contains(&note), "{said}");
    world.await_exit(leaver);
    for key in keys {
        assert_eq!(get(heir, &key).as_deref(), Some("v"), "{key}");
    }
}

#[test]
#[ignore = "slow"]
fn forced_repair_revives_nodes_that_all_lost_their_votes() {
    let mut world = World::new();
    let nodes = cluster(&mut world, "3");
    let keys: Vec<String> = (0..20).map(|number| format!("key{number}")).collect();
    for (key, value) in keys.iter().map(|key| (&**key, "v")).chain([("a", "MARK"), ("b", "v")]) {
        assert_eq!(put(nodes[0], &format!("{key}?consistency=all"), value), 200);
    }
    for node in nodes {
        world.kill(node);
        world.damage(node, b"MARK");
    }
    nodes.iter().for_each(|node| world.start(*node, &["--recover", "prefix"]));
    nodes.iter().for_each(|node| _ = world.says(*node, "repair --force"));
    wait_until("a plain repair only hints", || {
        text(&run(&nodes, "repair", &[]).stderr).contains("hint: run `repair --force`")
    });

    let said = succeed(&nodes, "leader");
    assert!(said.contains("hint: run `repair --force`"), "{said}");

    // The last node passes the command on to the one that appoints.
    let said = succeed(&[nodes[2], nodes[1]], "repair --force");
    assert!(said.contains(&format!("a leader again, elected by {}", nodes[0].port)), "{said}");
    assert!(said.contains("`clear --data` is undone"), "{said}");
    for key in keys {
        assert_eq!(get(nodes[1], &format!("{key}?consistency=all")).as_deref(), Some("v"), "{key}");
    }
    world.await_voters(nodes[0]);
}

#[test]
#[ignore = "slow"]
fn removal_without_a_replica_warns_of_weak_writes() {
    let mut world = World::new();
    let nodes = cluster(&mut world, "3");
    world.kill(nodes[2]);
    let removal = format!("put a 1 --consistency one; removenode {} --force", nodes[2].port);
    let said = succeed(&nodes, &removal);
    assert!(said.contains(&format!("copied without {}, so even", nodes[2].port)), "{said}");

    world.kill(nodes[1]);
    let said = succeed(&nodes[..1], &format!("removenode {} --force", nodes[1].port));
    assert!(!said.contains("majority"), "{said}");
}
