//! Tests `kvsim node` over HTTP, with real processes and real files.

#![cfg(unix)]

pub(crate) mod bulk;
mod client;
mod clock;
mod faults;
mod fd_limit;
mod formation;
mod health;
mod http;
mod last_copies;
mod late_effects;
mod load;
mod logging;
pub(crate) mod other_users;
mod rebuild;
mod transactions;
pub(crate) mod world;

use world::{Node, SmallDisk, World, get, put, wait_until};

#[test]
fn any_node_serves_any_key() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    for (number, node) in nodes.iter().enumerate() {
        assert_eq!(put(*node, &format!("key{number}"), "value"), 200);
    }

    for node in &nodes {
        for number in 0..nodes.len() {
            assert_eq!(get(*node, &format!("key{number}")), Some("value".to_owned()));
        }
        assert_eq!(get(*node, "nothing"), None);
    }

    let members = world.page(nodes[2], "members");
    let up =
        members["members"].as_array().unwrap().iter().filter(|member| member["standing"] == "up");
    assert_eq!(up.count(), 3, "{members}");

    let leaders: Vec<_> =
        nodes.iter().map(|node| world.page(*node, "status")["leader"].clone()).collect();
    assert!(
        leaders.iter().all(|leader| leader.is_string() && *leader == leaders[0]),
        "{leaders:?}"
    );
}

/// Each client asks another node, so their coordinators compete.
#[test]
#[ignore = "slow"]
fn one_client_gets_each_lock() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    let take = |node: Node, key: &str| {
        let agent: ureq::Agent =
            ureq::Agent::config_builder().proxy(None).http_status_as_error(false).build().into();
        let request = agent
            .put(format!("http://{}/kv/{key}?timeout=10s", node.address()))
            .header("If-None-Match", "*");
        request.send(node.address()).unwrap().status().as_u16()
    };

    for key in (0..20).map(|number| format!("lock{number}")) {
        let statuses: Vec<u16> = std::thread::scope(|scope| {
            let clients: Vec<_> =
                nodes.iter().map(|node| scope.spawn(|| take(*node, &key))).collect();
            clients.into_iter().map(|client| client.join().unwrap()).collect()
        });
        let holder = get(nodes[0], &key).unwrap();
        let expected: Vec<_> =
            nodes.iter().map(|node| if node.address() == holder { 200 } else { 412 }).collect();
        assert_eq!(statuses, expected, "{key}");
    }
}

/// Two of three replicas still form a quorum while the node is down.
#[test]
#[ignore = "slow"]
fn killed_node_catches_up_after_restart() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    let acknowledged = world.put_all(&nodes, "before", 300);
    assert_eq!(acknowledged.len(), 300);

    world.kill(nodes[1]);
    wait_until("its death is seen", || {
        let Some(page) = world::page(nodes[0], "members") else { return false };
        let Some(members) = page["members"].as_array() else { return false };
        members.iter().any(|member| member["standing"] == "down")
    });
    let during = world.put_all(&[nodes[0], nodes[2]], "during", 300);
    assert_eq!(during.len(), 300);

    world.restart(nodes[1]);
    let all: Vec<String> = acknowledged.into_iter().chain(during).collect();
    for key in &all {
        assert_eq!(get(nodes[1], key).as_deref(), Some("v"), "{key}");
    }

    // Every key has a copy on each of three nodes.
    wait_until("it has got every copy", || {
        world::page(nodes[1], "status").is_some_and(|status| status["keys"] == all.len())
    });
}

#[test]
#[ignore = "slow"]
fn acknowledged_writes_survive_killing_all_nodes() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    let acknowledged = world.put_all(&nodes, "key", 500);
    assert!(!acknowledged.is_empty());
    nodes.iter().for_each(|node| world.kill(*node));
    nodes.iter().for_each(|node| world.start_again(*node));
    nodes.iter().for_each(|node| world.await_ready(*node));
    for key in &acknowledged {
        world.until("it is read again", || get(nodes[0], key).filter(|value| value == "v"));
    }
}

/// The leader may start a repair before it has handled the end of the previous one.
#[test]
#[ignore = "slow"]
fn overlapping_repairs_get_their_own_answers() {
    let mut world = World::new();
    let nodes = world.cluster(2);
    std::thread::scope(|scope| {
        for node in nodes.iter().cycle().take(6) {
            scope.spawn(|| (0..100).for_each(|_| drop(world::done(*node, "/repair"))));
        }
    });
}

/// After a restart no node knows a leader, so the command has to wait for an election.
#[test]
fn repair_succeeds_after_full_restart() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    nodes.iter().for_each(|node| world.kill(*node));
    nodes.iter().for_each(|node| world.start_again(*node));
    nodes.iter().for_each(|node| world.await_ready(*node));
    world.until("it is repaired", || world::done(nodes[2], "/repair"));
}

/// Two of three nodes restart on new ports. Neither is given the other's new address.
#[test]
#[ignore = "slow"]
fn moved_nodes_find_each_other() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    assert_eq!(put(nodes[0], "key", "value"), 200);

    nodes[1..].iter().for_each(|node| world.kill(*node));
    let moved = [nodes[1].moved(), nodes[2].moved()];
    moved.iter().for_each(|node| world.restart(*node));

    for node in moved {
        wait_until("it knows where all are", || {
            let Some(ring) = world::page(node, "ring") else { return false };
            let Some(members) = ring["members"].as_array() else { return false };
            let known: Vec<&str> =
                members.iter().filter_map(|member| member["address"].as_str()).collect();
            known == [nodes[0], moved[0], moved[1]].map(Node::address)
        });
    }

    world.kill(nodes[0]);
    wait_until("they are a quorum", || put(moved[0], "key", "newer") == 200);
    assert_eq!(get(moved[1], "key").as_deref(), Some("newer"));
}

#[test]
fn ephemeral_node_says_its_data_is_gone() {
    let mut world = World::new();
    let node = Node::new();
    world.found(node, &["--ephemeral"]);
    world.terminate(node);
    world.says(node, "its data is gone because it was only in memory");
    world.await_exit(node);
}

/// Both nodes have moved, so only `--join` can bring them together. The contact starts second.
#[test]
#[ignore = "slow"]
fn join_retries_unreachable_contact() {
    let mut world = World::new();
    let nodes = world.cluster(2);
    nodes.iter().for_each(|node| world.kill(*node));
    let moved = [nodes[0].moved(), nodes[1].moved()];
    world.start(moved[1], &["--join", &moved[0].address()]);
    world.says(moved[1], "listening on");
    world.restart(moved[0]);
    wait_until("they are a quorum", || put(moved[0], "key", "value") == 200);
}

#[test]
fn foreign_node_at_member_address_is_detected() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    assert_eq!(put(nodes[0], "key", "value"), 200);

    world.kill(nodes[2]);
    std::fs::remove_dir_all(world.directory(nodes[2].port)).unwrap();
    world.found(nodes[2], &[]);
    let note = format!(
        "cannot reach node {} at {}: a different node is listening at that address",
        nodes[2].port,
        nodes[2].address()
    );

    world.says(nodes[0], &note);
    assert_eq!(get(nodes[2], "key"), None);
    assert_eq!(put(nodes[2], "key", "another"), 200);
    assert_eq!(get(nodes[0], "key").as_deref(), Some("value"));
    assert_eq!(world.page(nodes[2], "ring")["members"].as_array().unwrap().len(), 1);
}

#[test]
fn copied_directory_cannot_start_duplicate_node() {
    let mut world = World::new();
    let nodes = world.cluster(2);
    let copy = world::free_port();
    let name = nodes[1].port.to_string();
    let copied = |world: &World, to: &World| {
        let (from, to) = (world.directory(nodes[1].port), to.directory(copy));
        assert!(
            std::process::Command::new("cp").arg("-r").args([from, to]).status().unwrap().success()
        );
    };

    copied(&world, &world);
    let refused = world.refused(copy, &["--id", &name]);
    assert!(refused.contains("KV-E148"), "{refused}");
    assert!(refused.contains(&nodes[1].address()), "{refused}");

    // Nor where only the others know that it has moved.
    world.kill(nodes[1]);
    std::fs::remove_dir_all(world.directory(copy)).unwrap();
    copied(&world, &world);
    let moved = nodes[1].moved();
    world.restart(moved);
    wait_until("the other knows", || {
        let Some(ring) = world::page(nodes[0], "ring") else { return false };
        ring["members"][1]["address"] == moved.address()
    });

    let refused = world.refused(copy, &["--id", &name]);
    assert!(refused.contains("KV-E148"), "{refused}");
    assert!(refused.contains(&moved.address()), "{refused}");

    // Nor where it starts a moment earlier.
    world.kill(moved);
    let elsewhere = World::new();
    copied(&world, &elsewhere);
    let refused = std::thread::scope(|scope| {
        let refused = scope.spawn(|| elsewhere.refused(copy, &["--id", &name]));
        world::pause(100);
        world.start_again(moved);
        refused.join().unwrap()
    });

    assert!(refused.contains("KV-E148"), "{refused}");
    assert!(refused.contains(&moved.address()), "{refused}");
}

#[test]
fn member_cannot_join_another_cluster() {
    let mut world = World::new();
    let (node, other) = (world.cluster(1)[0], world.cluster(1)[0]);
    world.terminate(node);
    world.await_exit(node);
    let refused = world.refused(node.port, &["--join", &other.address()]);
    assert!(refused.contains("KV-E140"), "{refused}");
    assert!(refused.contains("another cluster"), "{refused}");
    world.restart(node);
}

#[test]
fn join_with_foreign_address_is_refused() {
    let mut world = World::new();
    let node = world.cluster(1)[0];

    for address in ["127.9.9.9:7710", "example.org:80", "127.0.0.1:7710 1\n9 forged 127.0.0.1:7710"]
    {
        let join = serde_json::json!({
            "passed_on": 0,
            "wish": { "join": { "label": "x", "address": address } },
        });
        let (status, body) = world::Client::new()
            .ask(node, "POST", "/peer/join", join.to_string().as_bytes())
            .unwrap();
        assert!(status == 400, "{status} {body}");
        assert!(body.contains("127.0.0.1:PORT"), "{status} {body}");
    }

    let saved = std::fs::read_to_string(world.directory(node.port).join("PEERS")).unwrap();
    assert_eq!(saved.lines().count(), 1, "{saved}");
}

#[test]
#[ignore = "slow"]
fn graceful_shutdown_is_noticed_and_keeps_data() {
    let mut world = World::new();
    let nodes = world.cluster(2);
    assert_eq!(put(nodes[0], "key", "value"), 200);
    world.terminate(nodes[1]);
    world.await_exit(nodes[1]);
    wait_until("the other was told", || {
        let Some(page) = world::page(nodes[0], "members") else { return false };
        let Some(members) = page["members"].as_array() else { return false };
        members.iter().any(|member| member["standing"] != "up")
    });
    world.restart(nodes[1]);
    world.until("it is back", || get(nodes[1], "key").filter(|value| value == "value"));
}

/// A failed join also leaves no data directory behind.
#[test]
#[ignore = "slow"]
fn startup_errors_report_their_codes() {
    let mut world = World::new();
    let nodes = world.cluster(1);
    let in_use = world.refused(nodes[0].port, &[]);
    assert!(in_use.contains("KV-E144"), "{in_use}");

    let free = world::free_port();
    let outside = world.refused(free, &["--join", "0.0.0.0:80"]);
    assert!(outside.contains("nodes listen on 127.0.0.1 only"), "{outside}");
    let itself = world.refused(free, &["--join", &format!("127.0.0.1:{free}")]);
    assert!(itself.contains("KV-E145"), "{itself}");
    let nobody = world.refused(free, &["--join", &format!("127.0.0.1:{}", world::free_port())]);
    assert!(nobody.contains("KV-E145"), "{nobody}");
    assert!(!world.directory(free).exists());
    let twin =
        world.refused(free, &["--join", &nodes[0].address(), "--id", &nodes[0].port.to_string()]);
    assert!(twin.contains("KV-E134"), "{twin}");
    assert!(!world.directory(free).exists());

    world.terminate(nodes[0]);
    world.await_exit(nodes[0]);
    let other = world.refused(nodes[0].port, &["--id", "other"]);
    assert!(other.contains("KV-E140"), "{other}");

    let contradiction = world.refused(nodes[0].port, &["--replicas", "2"]);
    assert!(contradiction.contains("KV-E140"), "{contradiction}");
}

#[test]
#[ignore = "slow"]
fn removed_node_exits_and_cannot_restart() {
    let mut world = World::new();
    let nodes = world.cluster(2);
    world.says(nodes[1], "joining the ring");
    world.says(nodes[1], "serving clients");
    world.remove(nodes[0], &nodes[1].port.to_string());
    world.await_exit(nodes[1]);

    let left = world.refused(nodes[1].port, &[]);
    assert!(left.contains("KV-E146"), "{left}");

    let unknown = world::delete(nodes[0], "/members/nobody");
    assert_eq!(unknown.0, 404, "{}", unknown.1);

    let last: Node = nodes[0];
    assert_eq!(put(last, "key", "v"), 200);
    let refused = world::delete(last, &format!("/members/{}", last.port));
    assert!(refused.1.contains("KV-E302"), "{}", refused.1);
    assert_eq!(world::delete(last, "/kv/key").0, 200);

    world.remove(last, &last.port.to_string());
    world.await_exit(last);
}

#[test]
fn repair_keys_and_clear_work_over_http() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    let keys = world.put_all(&nodes, "key", 20);
    assert_eq!(keys.len(), 20);
    assert_eq!(world::delete(nodes[1], "/kv/key7").0, 200);

    // Through who does not lead, too.
    for node in &nodes {
        let repaired = world.until("the ring is at rest", || world::done(*node, "/repair"));
        assert_eq!(repaired["left_out"], serde_json::json!([]));
    }

    for node in &nodes {
        let page = world.page(*node, "keys?limit=1000");
        let listed = page["keys"].as_array().unwrap();
        assert_eq!(listed.iter().filter(|key| key["value"] == true).count(), 19, "{page}");
    }

    let cleared = world.until("the ring is at rest", || world::done(nodes[0], "/clear"));
    assert_eq!(cleared, serde_json::json!({ "cleared": true }));
    for node in &nodes {
        assert_eq!(get(*node, "key1"), None);
    }

    for node in &nodes {
        let value = node.port.to_string();
        assert_eq!(put(*node, "key1", &value), 200);
        assert_eq!(get(*node, "key1"), Some(value));
    }
}

#[test]
#[ignore = "slow"]
fn aborted_join_is_retried() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    let keys = world.put_all(&nodes, "key", 200);

    for (members, delay) in (4..).zip([0, 10, 40]) {
        // Somewhere between its number being given and its copies being counted on, it is silent
        // for too long.
        let joiner = world.begin_join(nodes[0]);
        wait_until("it has a number", || world.directory(joiner.port).join("FORMAT").exists());
        world::pause(delay);
        world.signal(joiner, "STOP");
        world.await_rest(nodes[0]);
        world.signal(joiner, "CONT");
        world.await_ready(joiner);
        world.await_members(nodes[0], members);
    }

    // The same where the process is gone and comes again.
    let joiner = world.begin_join(nodes[0]);
    wait_until("it has a number", || world.directory(joiner.port).join("FORMAT").exists());
    world.kill(joiner);
    world.await_rest(nodes[0]);
    world.restart(joiner);
    world.await_members(nodes[0], 7);

    for key in keys {
        assert_eq!(get(joiner, &key).as_deref(), Some("v"), "{key}");
    }
}

#[test]
fn recover_alone_serves_intact_log_prefix() {
    let mut world = World::new();
    let node = world.cluster(1)[0];
    assert_eq!(world.put_all(&[node], "key", 20).len(), 20);

    world.terminate(node);
    world.await_exit(node);
    world.damage(node, b"key15");
    let refused = world.refused(node.port, &[]);
    assert!(refused.contains("KV-E101"), "{refused}");
    world.start(node, &["--recover", "prefix"]);

    // Its log cannot prove that no other node has joined since.
    assert!(world.says(node, "--recover alone").contains("so the file was moved to"));
    assert!(!world::is_ready(node));
    assert_ne!(put(node, "key17", "alone"), 200);

    world.kill(node);
    world.start(node, &["--recover", "alone"]);

    // It reads what it has, elects itself, and takes another into the ring.
    world.until("it serves", || get(node, "key3"));
    assert_eq!(get(node, "key17"), None);

    let second = world.join(node);
    world.await_members(second, 2);
    assert_eq!(put(second, "key17", "again"), 200);
    assert_eq!(get(node, "key17").as_deref(), Some("again"));
}

#[test]
fn lost_topology_is_not_mistaken_for_removal() {
    let mut world = World::new();
    let node = world.cluster(1)[0];
    assert_eq!(put(node, "key", "v"), 200);
    world.terminate(node);
    world.await_exit(node);
    // Its name stands first in the first topology.
    world.damage(node, node.port.to_string().as_bytes());
    world.start(node, &["--recover", "alone"]);
    world.await_ready(node);
    assert_eq!(put(node, "key", "again"), 200);
}

#[test]
fn full_disk_restart_is_read_only() {
    let Some(disk) = SmallDisk::mount(1) else { return };
    let mut world = World::new();
    let node = Node::new();
    world.disks.insert(node.port, disk);
    world.found(node, &[]);
    assert_eq!(put(node, "apple", "red"), 200);
    world.disks[&node.port].fill();
    assert_eq!(put(node, "pear", &"green".repeat(10_000)), 507);
    world.says(node, "not serving: KV-E120 the disk is full");
    let (status, reason) = world::Client::new().ask(node, "GET", "/healthz", b"").unwrap();
    assert!(status == 503, "{status} {reason}");
    assert!(reason.contains("KV-E120"), "{status} {reason}");
    world.kill(node);

    world.start(node, &[]);
    world.says(node, "listening");
    assert_eq!(get(node, "apple").as_deref(), Some("red"));
    // A small record may still fit into the last block.
    assert_eq!(put(node, "apple", &"green".repeat(10_000)), 507);
    assert_eq!(world.page(node, "status")["state"], "read-only");
    world.kill(node);

    world.disks[&node.port].make_room();
    world.start(node, &[]);
    world.await_ready(node);
    assert_eq!(get(node, "apple").as_deref(), Some("red"));
    assert_eq!(put(node, "apple", "green"), 200);
    world.kill(node);
}
