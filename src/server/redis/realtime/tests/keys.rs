//! Tests pacing, commands on keys, and locking in the real-time engine.

use std::sync::Arc;

use super::world::*;
use crate::api::latency::Latency;
use crate::cluster::ClusterConfig;
use crate::server::redis::engine::{JobKind, RedisEngine};
use crate::server::redis::keyspace::KeyQuery;
use crate::server::redis::realtime::context::MAX_RUNNING;
use crate::server::redis::resp::Resp;
use crate::types::{KeyCount, Time, Token};

#[test]
fn virtual_time_follows_wall_clock() {
    let mut world = World::new(1);
    let (start, began) = (world.now(), world.elapsed());
    world.pass(Time(3 * Time::SECOND.0));
    assert_eq!(world.now().since(start), world.elapsed().since(began));
    assert!(world.engine.idle_time().is_some(), "a cluster that gossips always has something before it");
    assert_eq!(world.engine.stats().lag, Time(0));
    // It is not looked at for a while: nothing is left out, and nothing is late for ever.
    let until = world.elapsed().plus(Time(10 * Time::SECOND.0));
    world.set(until);
    assert_eq!(world.engine.stats().lag, Time(10 * Time::SECOND.0));
    world.turn();
    assert_eq!(world.engine.stats().lag, Time(0));
}

#[test]
fn lag_stays_bounded_under_load() {
    let mut world = World::new(1);
    // Each event takes longer than it may.
    world.slow_down(Time(100));
    let requests: Vec<u64> = (0..8_000).map(|nth| world.call(1, &SET, &[&format!("key{nth}"), "x"])).collect();
    let mut most = Time(0);
    let until = world.elapsed().plus(Time(3_600 * Time::SECOND.0));
    while world.answered.len() < requests.len() {
        world.step();
        most = most.max(world.engine.stats().lag);
        assert!(world.elapsed() < until);
    }
    assert!(world.answered.iter().all(|answered| matches!(answered.answer, Resp::Simple("OK"))));
    // What is at the cluster at once takes some two seconds, all of it twenty.
    assert!(most < Time(5 * Time::SECOND.0), "{most:?}");
}

#[test]
fn stats_count_keys_and_expiring_keys() {
    let mut world = World::new(14);
    for request in [world.call(1, &SET, &["a", "x"]), world.call(1, &SET, &["b", "x", "60000"])] {
        assert_eq!(world.reply(request), Resp::Simple("OK"));
    }
    world.pass(Time::SECOND);
    let facts = world.engine.stats();
    assert_eq!(facts.databases.iter().collect::<Vec<_>>(), [(0, KeyCount { keys: 2, expiring: 1 })]);
}

#[test]
fn dbsize_sees_no_partial_mset() {
    let mut world = World::new(13);
    let mut looks = Vec::new();
    for round in 0..20 {
        let keys = [format!("a{round}"), format!("b{round}")];
        world.call(1, &MSET, &[&keys[0], "x", &keys[1], "y"]);
        looks.push(world.ask(2, JobKind::One(look(KeyQuery::Count))));
        let steps = vec![call(&SET, &["c", "x"]), look(KeyQuery::Count), call(&DEL, &["c"]), look(KeyQuery::Count)];
        looks.push(world.exec(3, Vec::new(), steps));
        world.pass(Time(round * 100));
    }
    for (round, each) in looks.chunks(2).enumerate() {
        let keys = 2 * (round as i64 + 1);
        assert_eq!(world.reply(each[0]), Resp::Integer(keys));
        let seen = [Resp::Simple("OK"), Resp::Integer(keys + 1), Resp::Integer(1), Resp::Integer(keys)];
        assert_eq!(world.reply(each[1]), Resp::Array(seen.to_vec()));
    }
}

#[test]
fn latency_delays_answers() {
    let latency = Latency::parse("const:20").unwrap();
    let mut world = World::of(ClusterConfig { nodes: 5, latency, ..ClusterConfig::default() });
    let began = world.now();
    let request = world.call(1, &SET, &["apple", "red"]);
    assert_eq!(world.reply(request), Resp::Simple("OK"));
    // A message there and one back.
    let took = world.now().since(began);
    assert!((Time(40_000)..Time(50_000)).contains(&took), "{took:?}");
    assert_eq!(world.get("apple"), bulk("red"));
}

#[test]
fn concurrent_increments_are_serialized() {
    let mut world = World::new(2);
    let requests: Vec<u64> = (0..100).map(|nth| world.call(nth % 2, &INCR, &["count"])).collect();
    let counted: Vec<Resp> = requests.into_iter().map(|request| world.reply(request)).collect();
    // In the order in which they came.
    assert_eq!(counted, (1..=100).map(Resp::Integer).collect::<Vec<_>>());
    assert_eq!(world.get("count"), bulk("100"));
    assert_eq!(world.engine.reactor().waits.locks.keys.len(), 0);
}

#[test]
fn pipeline_reads_its_own_writes() {
    let mut world = World::new(3);
    let mut expected = Vec::new();
    for nth in 0..50 {
        let (key, value) = (format!("key{}", nth % 7), nth.to_string());
        world.call(1, &SET, &[&key, &value]);
        expected.push((world.call(1, &GET, &[&key]), bulk(&value)));
    }
    for (request, value) in expected {
        assert_eq!(world.reply(request), value);
    }
}

#[test]
fn replies_share_value_allocation() {
    let mut world = World::new(15);
    world.set_key("a", "x");
    let (Resp::Value(one), Resp::Value(other)) = (world.get("a"), world.get("a")) else { panic!() };
    assert!(Arc::ptr_eq(&one, &other));
}

#[test]
fn jobs_on_different_keys_run_concurrently() {
    let mut world = World::new(4);
    let began = world.now();
    let requests: Vec<u64> = (0..500).map(|nth| world.call(1, &SET, &[&format!("key{nth}"), "x"])).collect();
    for request in requests {
        assert_eq!(world.reply(request), Resp::Simple("OK"));
    }
    assert!(world.now().since(began) < Time(100_000), "500 one after the other take a second");
}

#[test]
fn in_flight_operations_are_limited() {
    let mut world = World::new(5);
    let keys: Vec<String> = (0..3 * MAX_RUNNING).map(|nth| format!("key{nth}")).collect();
    let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
    let gets = Vec::from_iter((1..).zip(keys.chunks(128)).map(|(client, keys)| world.call(client, &MGET, keys)));
    world.turn();
    assert_eq!(world.operations(), (MAX_RUNNING, 2 * MAX_RUNNING));
    for get in gets {
        assert_eq!(world.reply(get), Resp::Array(vec![Resp::Nil; 128]));
    }
}

#[test]
fn transactions_are_isolated() {
    let mut world = World::new(6);
    world.set_key("a", "0");
    world.set_key("b", "0");
    let mut looks = Vec::new();
    for round in 1..20 {
        let value = round.to_string();
        let calls = vec![call(&SET, &["a", &value]), call(&INCR, &["n"]), call(&SET, &["b", &value])];
        let exec = world.exec(1, Vec::new(), calls);
        looks.push(world.call(2, &MGET, &["b", "a"]));
        world.pass(Time(round * 300));
        looks.push(world.call(3, &MGET, &["a", "b"]));
        assert_eq!(
            world.reply(exec),
            Resp::Array(vec![Resp::Simple("OK"), Resp::Integer(round as i64), Resp::Simple("OK")])
        );
    }
    for look in looks {
        let Resp::Array(seen) = world.reply(look) else { panic!("MGET gives a list") };
        assert_eq!(seen[0], seen[1]);
    }
}

#[test]
fn exec_aborts_when_watched_key_changes() {
    let mut world = World::new(7);
    world.set_key("a", "1");
    let (watched, again) = (world.watch(1, &["a", "absent"]), world.watch(1, &["a", "absent"]));
    let exec = world.exec(1, watched, vec![call(&SET, &["a", "2"])]);
    assert_eq!(world.reply(exec), Resp::Array(vec![Resp::Simple("OK")]));
    let exec = world.exec(1, again, vec![call(&SET, &["a", "3"])]);
    assert_eq!(world.reply(exec), Resp::NilArray);
    assert_eq!(world.get("a"), bulk("2"));
    // One with more than keys looks too, before it does anything.
    let watched = world.watch(1, &["absent"]);
    world.set_key("absent", "no more");
    let exec = world.exec(1, watched, vec![flush()]);
    assert_eq!(world.reply(exec), Resp::NilArray);
    assert_eq!(world.get("a"), bulk("2"));
}

#[test]
fn expiry_ignores_node_clock_skew() {
    let mut world = World::new(8);
    world.call(1, &SET, &["brief", "x", "500"]);
    world.pass(Time(300_000));
    assert_eq!(world.get("brief"), bulk("x"));
    let at = (UNIX_START.plus(world.elapsed()).0 / 1_000) as i64 + 400;
    let request = world.call(1, &PXAT, &["dated", "y", &at.to_string()]);
    assert_eq!(world.reply(request), Resp::Simple("OK"));
    // Which clock a node has does not matter: that of the entrance counts.
    world.tell("skew node1 +300ms; skew node2 -300ms; skew node3 +300ms; skew node4 +300ms");
    let request = world.call(1, &EXPIRES, &["dated"]);
    assert_eq!(world.reply(request), Resp::Integer(at));
    assert_eq!(world.get("dated"), bulk("y"));
    world.pass(Time(250_000));
    assert_eq!(world.get("brief"), Resp::Nil);
    assert_eq!(world.get("dated"), bulk("y"));
    world.pass(Time(250_000));
    assert_eq!(world.get("dated"), Resp::Nil);
}

#[test]
fn del_reports_whether_key_existed() {
    let mut world = World::new(9);
    world.set_key("a", "1");
    let (first, second) = (world.call(1, &DEL, &["a"]), world.call(1, &DEL, &["a"]));
    assert_eq!(world.reply(first), Resp::Integer(1));
    assert_eq!(world.reply(second), Resp::Integer(0));
    assert_eq!(world.get("a"), Resp::Nil);
}

#[test]
fn flush_runs_exclusively() {
    let mut world = World::new(10);
    for nth in 0..50 {
        world.call(1, &SET, &[&format!("key{nth}"), "x"]);
    }
    let flushed = world.ask(2, JobKind::One(flush()));
    let after = world.call(3, &SET, &["after", "y"]);
    assert_eq!(world.reply(flushed), Resp::Simple("OK"));
    assert_eq!(world.reply(after), Resp::Simple("OK"));
    assert_eq!(world.get("key7"), Resp::Nil);
    assert_eq!(world.get("after"), bulk("y"));
    // And within a transaction nobody comes between.
    let exec = world.exec(1, Vec::new(), vec![call(&SET, &["a", "1"]), flush(), call(&SET, &["b", "2"])]);
    let between = world.call(2, &MGET, &["a", "b", "after"]);
    let Resp::Array(replies) = world.reply(exec) else { panic!("EXEC gives a list") };
    assert_eq!(replies, vec![Resp::Simple("OK"); 3]);
    assert_eq!(world.reply(between), Resp::Array(vec![Resp::Nil, bulk("2"), Resp::Nil]));
}

#[test]
fn paging_returns_each_key_once() {
    let mut world = World::new(11);
    for nth in 0..300 {
        world.call(1, &SET, &[&format!("key{nth}"), "x"]);
    }
    world.pass(Time::SECOND);
    for nth in 0..100 {
        world.call(1, &DEL, &[&format!("key{nth}")]);
    }
    world.pass(Time::SECOND);
    world.tell("kill node1; kill node4");
    for limit in [1, 2, 7, 1_000] {
        let (mut all, mut next) = (Vec::new(), Some(Token(0)));
        while let Some(from) = next {
            let (keys, after) = world.engine.reactor().cluster.world().keys_from(from, limit);
            assert!(after.is_none_or(|after| after > from));
            all.extend(keys);
            next = after;
        }
        assert!(all.is_sorted_by(|one, other| one < other), "none twice");
        assert_eq!(all.len(), 200);
    }
}

#[test]
fn unread_request_still_takes_effect() {
    let mut world = World::new(12);
    world.call(1, &INCR, &["n"]);
    world.turn();
    world.answered.clear();
    let request = world.call(2, &INCR, &["n"]);
    let reply = world.reply(request);
    assert_eq!(reply, Resp::Integer(2));
}
