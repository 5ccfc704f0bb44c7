//! Tests `KVSIM` commands, which run prompt lines on the real-time engine.

use super::world::*;
use crate::cluster::ClusterConfig;
use crate::command::grammar::SPECS;
use crate::server::redis::engine::RedisEngine;
use crate::server::redis::resp::Resp;
use crate::types::Time;
use crate::types::rng::RngStreams;

#[test]
fn every_command_runs_or_is_rejected() {
    let mut refused = Vec::new();
    for spec in SPECS {
        let mut world = World::of(ClusterConfig { nodes: 3, ..ClusterConfig::default() });
        // The example may have several: one after the other, so that each has an answer of its own.
        for part in spec.example.split(';') {
            if let Resp::Error(error) = world.say(part) {
                assert!(error.starts_with("KV-E147 "), "{part}: {error}");
                refused.push(part.split_whitespace().next().unwrap_or_default());
            }
        }
    }
    refused.sort_unstable();
    refused.dedup();
    let expected = [
        "abort",
        "advance",
        "back",
        "balance",
        "begin",
        "benchmark",
        "commit",
        "compare",
        "demo",
        "dump",
        "durability",
        "exit",
        "fill",
        "goto",
        "history",
        "lesson",
        "load",
        "plan",
        "save",
        "source",
        "step",
        "switch",
        "timing",
        "validate",
        "wait",
    ];
    assert_eq!(refused, expected);
}

#[test]
fn statements_are_answered_in_order() {
    let mut world = World::new(2);
    let text = world.tell("put a 1; get -q a; nonsense; kill node9; count");
    let lines: Vec<&str> = text.lines().collect();
    assert!(lines[0].contains("PUT a = 1"), "{text}");
    assert!(text.contains("KV-E401 unknown command 'nonsense'"), "{text}");
    assert!(text.contains("KV-E133 "), "{text}");
    assert!(text.ends_with("1 key"), "{text}");
    // One alone is an error of the protocol.
    let Resp::Error(error) = world.say("kill node9") else { panic!() };
    assert!(error.starts_with("KV-E133 "));
    let Resp::Error(error) = world.say("put 'a") else { panic!() };
    assert!(error.starts_with("KV-E401 "));
    assert_eq!(world.say(""), Resp::Text(String::new()));
}

#[test]
fn slow_commands_do_not_block_clients() {
    let mut world = World::new(3);
    world.tell("kill node2");
    let lines = [
        "repair",
        "restart node2",
        "clients 5 --for 2s",
        "put a 1; clients 5 --for 2s; mput a 2 b 2",
        "removenode node5",
    ];
    for line in lines {
        let before = world.elapsed();
        let request = world.line(1, line);
        world.turn();
        assert_eq!(world.elapsed(), before, "{line} does not run ahead");
        assert_eq!(world.set_key("a", line), Resp::Simple("OK"));
        let is_over = world.answered.iter().any(|answered| answered.request == request);
        assert!(!is_over || !line.contains("clients"), "{line} takes two seconds");
        let reply = world.reply(request);
        assert!(matches!(reply, Resp::Text(_)), "{line}: {reply:?}");
    }
    // What waits for somebody who does not come says so.
    world.tell("kill node1; kill node3; kill node4");
    let Resp::Error(error) = world.say("addnode node7") else { panic!() };
    assert!(error.starts_with("KV-E"), "{error}");
    let Resp::Error(error) = world.say("clear --data --yes") else { panic!() };
    assert!(error.starts_with("KV-E"), "{error}");
}

/// Starts `next` after the work of `first` has ended, but before `first` is polled again. Returns both replies.
fn back_to_back(first: &str, next: &str) -> [Resp; 2] {
    let mut world = World::new(3);
    world.tell("mput a 1 b 2");
    // Each read takes a round trip, and all of them fall into one long turn.
    let requests = [world.line(1, first), world.line(2, &format!("{}{next}", "get -q a; ".repeat(400)))];
    world.turn();
    world.set(world.elapsed().plus(Time(3 * Time::SECOND.0)));
    requests.map(|request| world.reply(request))
}

#[test]
fn overlapping_jobs_get_their_own_results() {
    let repair = ("repair", "nothing to repair");
    let pairs = [
        [repair, repair],
        [("addnode node6", "Node added: node6"), ("addnode node7", "Node added: node7")],
        [("removenode node5", "Node removed: node5"), ("addnode node6", "Node added: node6")],
        [("clients 2 --for 50ms", "2 clients"), ("clients 3 --for 50ms", "3 clients")],
    ];
    for [first, next] in pairs {
        for (reply, (line, expected)) in back_to_back(first.0, next.0).into_iter().zip([first, next]) {
            assert!(matches!(&reply, Resp::Text(text) if text.contains(expected)), "{line}: {reply:?}");
        }
    }
}

#[test]
fn queued_removal_is_revalidated() {
    let mut world = World::new(3);
    let leader = world.engine.reactor().cluster.leader().leader.unwrap();
    let leaver = if leader == "node5" { "node4" } else { "node5" };
    // Both jobs wait for the next leader.
    world.tell(&format!("pause {leader}"));
    let requests = [1, 2].map(|client| world.line(client, &format!("removenode {leaver}")));
    world.line(3, &format!("resume {leader}"));
    let [first, second] = requests.map(|request| world.reply(request));
    assert!(matches!(&first, Resp::Text(text) if text.starts_with("Node removed")), "{first:?}");
    assert!(matches!(&second, Resp::Error(error) if error.starts_with("KV-E133 ")), "{second:?}");
}

#[test]
fn random_overlapping_jobs_are_all_answered() {
    let lines =
        ["repair", "clear --data --yes", "addnode N", "removenode N", "removenode N --force", "kill N", "restart N"];
    for seed in 0..12 {
        let mut world = World::of(ClusterConfig { nodes: 4, vnodes: 4, seed, ..ClusterConfig::default() });
        let mut rng = RngStreams::new(seed).stream("jobs");
        let mut requests = Vec::new();
        for client in 0..80 {
            let line = lines[rng.below(lines.len() as u64) as usize].replace('N', &format!("node{}", 1 + rng.below(6)));
            requests.push(world.line(client, &line));
            world.turn();
            world.set(world.elapsed().plus(Time(rng.below(3) * rng.below(100_000))));
        }
        requests.into_iter().for_each(|request| drop(world.reply(request)));
    }
}

#[test]
fn disconnect_cancels_remaining_statements() {
    let mut world = World::new(9);
    world.line(1, "clients 5 --for 1h; put a 1");
    world.line(2, "clients 5 --for 1h");
    world.pass(Time::SECOND);
    world.engine.cancel(2);
    world.pass(Time::SECOND);
    assert!(matches!(world.say("clients 1 --for 1ms"), Resp::Error(error) if error.starts_with("KV-E203 ")));
    world.engine.cancel(1);
    world.pass(Time::SECOND);
    assert!(matches!(world.say("clients 1 --for 1ms"), Resp::Text(_)));
    assert!(world.tell("exists a").starts_with("false"));
    // Nor does a line that still waits for its key.
    let first = world.call(2, &SET, &["a", "2"]);
    world.line(1, "put a 1; clients 5 --for 1h");
    world.turn();
    world.engine.cancel(1);
    world.reply(first);
    world.pass(Time::SECOND);
    assert!(matches!(world.say("clients 1 --for 1ms"), Resp::Text(_)));
    assert_eq!(world.get("a"), bulk("2"));
}

#[test]
fn prompt_key_commands_are_ordered_with_clients() {
    let mut world = World::new(4);
    let line = world.line(1, "put n 5; get n");
    let incremented = world.call(2, &INCR, &["n"]);
    assert!(matches!(world.reply(line), Resp::Text(text) if text.contains('5')));
    assert_eq!(world.reply(incremented), Resp::Integer(6));
    let text = world.tell("explain get n");
    assert!(text.contains("coordinat"), "{text}");
    let text = world.tell("mput a 1 b 2; mget a b; del a; exists a");
    assert!(text.contains("a = 1") && text.contains("false"), "{text}");
    let Resp::Error(error) = world.say(&format!("mput a 1 {} 2", "k".repeat(2_000))) else { panic!() };
    assert!(error.starts_with("KV-E130 "), "{error}");
}

#[test]
fn prompt_line_runs_inside_transaction() {
    let mut world = World::new(5);
    let calls = vec![call(&SET, &["a", "1"]), prompt("kill node5"), prompt("get -q a"), call(&INCR, &["a"])];
    let exec = world.exec(1, Vec::new(), calls);
    let between = world.call(2, &GET, &["a"]);
    let Resp::Array(replies) = world.reply(exec) else { panic!() };
    assert_eq!((&replies[2], &replies[3]), (&Resp::Text("1".to_owned()), &Resp::Integer(2)));
    assert_eq!(world.reply(between), bulk("2"));
    // All other clients wait for the transaction.
    let exec = world.exec(1, Vec::new(), vec![prompt("clients 5 --for 1h"), prompt("get -q a")]);
    assert_eq!(world.get("a"), bulk("2"));
    let Resp::Array(replies) = world.reply(exec) else { panic!() };
    assert!(matches!(&replies[0], Resp::Error(error) if error.starts_with("KV-E147 ")), "{replies:?}");
    assert_eq!(replies[1], Resp::Text("2".to_owned()));
}

#[test]
fn memory_does_not_grow_with_operations() {
    let mut world = World::new(6);
    for round in 0..40 {
        for nth in 0..250 {
            world.call(1, &SET, &[&format!("hot{}", nth % 5), &format!("{round} {nth}")]);
            world.call(2, &DEL, &[&format!("gone {round} {nth}")]);
            world.call(2, &SET, &[&format!("brief {round} {nth}"), "x", "1"]);
        }
        world.pass(Time(200_000));
    }
    let (accounts, values, judged) = world.engine.reactor().cluster.remembered();
    assert!(accounts <= 3 * 4_096, "{accounts} accounts of 20,005 keys");
    assert_eq!((values, judged), (0, 0));
}

#[test]
fn compaction_keeps_up_with_writes() {
    let mut world = World::of(ClusterConfig { nodes: 5, segment_bytes: 64 << 10, ..ClusterConfig::default() });
    let value = "x".repeat(200);
    for _ in 0..20 {
        for nth in 0..1_000 {
            world.call(1, &SET, &[&format!("key{}", nth % 50), &value]);
        }
        world.pass(Time(200_000));
    }
    // Fifteen megabytes were written, of which thirty kilobytes are of use.
    let bytes = world.engine.stats().log_bytes;
    assert!(bytes < 4 << 20, "{bytes}");
}
