//! Nodes whose directories are damaged, old or gone are rebuilt from the others.

use std::fs;
use std::process::Command;

use super::world::{Node, World, get, put, wait_until};

fn stop(world: &mut World, node: Node) {
    world.terminate(node);
    world.await_exit(node);
}

/// Waits until the node's own replica has `key` and answers for it.
fn await_rebuilt(world: &World, node: Node, key: &str) {
    world.until("it is rebuilt", || get(node, &format!("{key}?consistency=all")));
    assert!(world.page(node, "keys").to_string().contains(key));
}

/// Each node loses its files in another way. All three in turn can only be rebuilt if each gets its
/// vote back.
#[test]
#[ignore = "slow"]
fn all_nodes_are_rebuilt_in_turn() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    assert_eq!(put(nodes[0], "apple?consistency=all", "red"), 200);

    // The first node keeps only the part of its log in which it was alone.
    stop(&mut world, nodes[0]);
    world.damage(nodes[0], nodes[1].port.to_string().as_bytes());
    assert!(world.refused(nodes[0].port, &["--recover", "alone"]).contains("--recover prefix"));
    world.start(nodes[0], &["--recover", "prefix"]);
    await_rebuilt(&world, nodes[0], "apple");

    world.kill(nodes[1]);
    fs::remove_dir_all(world.directory(nodes[1].port).join(nodes[1].port.to_string())).unwrap();
    assert!(world.refused(nodes[1].port, &[]).contains("--recover prefix"));
    world.start(nodes[1], &["--recover", "prefix"]);
    await_rebuilt(&world, nodes[1], "apple");

    world.kill(nodes[2]);
    fs::remove_dir_all(world.directory(nodes[2].port)).unwrap();
    assert!(world.refused(nodes[2].port, &["--recover", "prefix"]).contains("add `--join"));
    world.start(nodes[2], &["--recover", "prefix", "--join", &nodes[0].address()]);
    await_rebuilt(&world, nodes[2], "apple");
}

#[test]
fn node_with_zeroed_header_is_rebuilt() {
    let mut world = World::new();
    let nodes = world.cluster(2);
    assert_eq!(put(nodes[0], "apple?consistency=all", "red"), 200);
    stop(&mut world, nodes[1]);
    let segment =
        world.directory(nodes[1].port).join(format!("{}/00000000000000000001.wal", nodes[1].port));
    let mut bytes = fs::read(&segment).unwrap();
    bytes[..512].fill(0);
    fs::write(&segment, &bytes).unwrap();

    assert!(world.refused(nodes[1].port, &[]).contains("KV-E101"));
    world.start(nodes[1], &["--recover", "prefix"]);
    world.says(nodes[1], "not serving: KV-E203 the node has lost part of its log");
    await_rebuilt(&world, nodes[1], "apple");
    assert_eq!(fs::read(segment.with_extension("wal.damaged-1")).unwrap(), bytes);
}

/// All nodes stop before the backup is put back, so the others know of the newer log only from
/// their files.
#[test]
fn restored_backup_is_detected_and_rebuilt() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    let (directory, backup) = (world.directory(nodes[2].port), world.directory(0));
    stop(&mut world, nodes[2]);
    assert!(Command::new("cp").arg("-r").args([&directory, &backup]).status().unwrap().success());

    world.restart(nodes[2]);
    wait_until("all store it", || put(nodes[0], "apple?consistency=all", "red") == 200);
    nodes.iter().for_each(|node| stop(&mut world, *node));
    fs::remove_dir_all(&directory).unwrap();
    fs::rename(&backup, &directory).unwrap();
    nodes.iter().for_each(|node| world.start_again(*node));
    world.says(nodes[2], "may be from a backup");
    await_rebuilt(&world, nodes[2], "apple");
}

#[test]
fn directory_marked_as_removed_is_moved_aside() {
    let mut world = World::new();
    let nodes = world.cluster(2);
    assert_eq!(put(nodes[0], "apple?consistency=all", "red"), 200);
    stop(&mut world, nodes[1]);
    let (directory, name) = (world.directory(nodes[1].port), nodes[1].port.to_string());
    fs::write(directory.join(&name).join("REMOVED"), "").unwrap();
    world.start(nodes[1], &["--recover", "prefix"]);
    world.says(nodes[1], "is marked as removed, so it was moved to");
    await_rebuilt(&world, nodes[1], "apple");
    assert!(directory.join(format!("_ASIDE.{name}.1/00000000000000000001.wal")).exists());
}

/// A store would make up logs for the other members, and the node would then call their true logs
/// rolled back.
#[test]
fn node_and_store_directories_are_distinguished() {
    let mut world = World::new();
    let nodes = world.cluster(2);
    world.kill(nodes[1]);
    let open = |path| kvsim::KeyValueStore::builder().directory(path).recover_prefix(true).build();
    let error = open(world.directory(nodes[1].port)).unwrap_err().to_string();
    assert!(error.starts_with("KV-E106 "), "{error}");
    assert!(error.contains("kvsim node"), "{error}");
    world.restart(nodes[1]);
    assert_eq!(put(nodes[1], "key", "value"), 200);

    let port = super::world::free_port();
    let store = open(world.directory(port)).unwrap();
    ["a", "b"].into_iter().for_each(|server| _ = store.add_server(server).unwrap());
    drop(store);
    assert!(world.refused(port, &[]).contains("holds several nodes (a, b)"));
}

#[test]
fn paused_member_blocks_recover_alone() {
    let mut world = World::new();
    let nodes = world.cluster(2);
    stop(&mut world, nodes[0]);
    world.signal(nodes[1], "STOP");
    assert!(world.refused(nodes[0].port, &["--recover", "alone"]).contains("KV-E140"));
}
