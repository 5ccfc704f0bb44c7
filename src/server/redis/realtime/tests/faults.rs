//! Tests the guarantees of the real-time engine under injected faults.

use std::collections::BTreeMap;

use super::world::*;
use crate::history::zones::{self, HistoryAction, HistoryEntry};
use crate::server::redis::resp::Resp;
use crate::types::Time;
use crate::types::rng::{Rng, RngStreams};

#[test]
fn requests_fail_only_without_quorum() {
    let mut world = World::new(1);
    for nth in 0..20 {
        assert_eq!(world.set_key(&format!("key{nth}"), "x"), Resp::Simple("OK"));
    }
    world.tell("kill node2");
    for nth in 0..20 {
        assert_eq!(world.set_key(&format!("key{nth}"), "y"), Resp::Simple("OK"));
        assert_eq!(world.get(&format!("key{nth}")), bulk("y"));
    }
    world.tell("kill node3; kill node4");
    // Until they are given up it takes as long as an operation has; then it is told at once.
    world.pass(Time(20 * Time::SECOND.0));
    let replies: Vec<Resp> = (0..20).map(|nth| world.set_key(&format!("key{nth}"), "z")).collect();
    let failed = replies.iter().filter(|reply| matches!(reply, Resp::Error(text) if text.starts_with("KV-E201 ")));
    assert!(failed.count() > 5, "{replies:?}");
    world.tell("restart node2; restart node3; restart node4");
    // Until all have heard of it.
    world.pass(Time(3 * Time::SECOND.0));
    for nth in 0..20 {
        assert_eq!(world.set_key(&format!("key{nth}"), "back"), Resp::Simple("OK"));
    }
}

#[test]
fn join_under_load_fails_no_request() {
    let mut world = World::new(2);
    for nth in 0..300 {
        world.call(1, &SET, &[&format!("key{nth}"), "0"]);
    }
    world.pass(Time::SECOND);
    let join = world.line(7, "addnode node6");
    let mut requests = Vec::new();
    let mut rounds = 0;
    while !world.answered.iter().any(|answered| answered.request == join) {
        rounds += 1;
        assert!(rounds < 10_000);
        requests.push(world.call(2, &INCR, &[&format!("key{}", rounds % 300)]));
        world.pass(Time(1_000));
    }
    assert!(requests.len() > 10, "it takes a while");
    for request in requests {
        let reply = world.reply(request);
        assert!(matches!(reply, Resp::Integer(_)), "{reply:?}");
    }
    let reply = world.reply(join);
    assert!(matches!(&reply, Resp::Text(text) if text.contains("node6")), "{reply:?}");
    assert!(world.tell("check").starts_with("every checked invariant holds"));
    assert!(world.engine.reactor().cluster.check().violations.is_empty());
}

/// Each client sends one request at a time during clock skew, kills, pauses, partitions and message loss.
#[test]
fn keys_stay_linearizable_under_faults() {
    let mut acknowledged = 0;
    for seed in 0..SEEDS {
        let mut world = World::new(seed);
        let mut rng = RngStreams::new(seed).stream("test");
        let mut history = History::default();
        world.tell("skew node1 +400ms");
        for round in 0..ROUNDS {
            if round % 10 == 0 {
                let line = fault(&mut rng);
                world.line(1_000 + round, &line);
            }
            for client in 0..CLIENTS {
                history.ask(&mut world, client, &mut rng);
            }
            world.pass(Time(rng.below(30_000)));
            history.note(&mut world);
        }
        world.line(5_000, "heal");
        world.pass(Time(3 * Time::SECOND.0));
        history.note(&mut world);
        let violations = zones::check(&history.observations());
        assert!(violations.is_empty(), "seed {seed}: {violations:?}");
        acknowledged += history.acknowledged;
    }
    assert!(acknowledged > 300 * SEEDS, "{acknowledged}");
}

/// Each acknowledged increment includes all increments that were acknowledged before it began.
#[test]
fn no_increment_is_lost_under_faults() {
    for seed in 0..SEEDS {
        let mut world = World::new(100 + seed);
        let mut rng = RngStreams::new(seed).stream("test");
        let mut asked: BTreeMap<u64, i64> = BTreeMap::new();
        let (mut highest, mut acknowledged) = (0, 0);
        for round in 0..ROUNDS {
            if round % 10 == 0 {
                let line = fault(&mut rng);
                world.line(1_000 + round, &line);
            }
            for client in 0..CLIENTS {
                asked.entry(client).or_insert_with(|| {
                    world.call(client, &INCR, &["count"]);
                    highest
                });
            }
            world.pass(Time(rng.below(30_000)));
            for answered in std::mem::take(&mut world.answered) {
                let Some(before) = asked.remove(&answered.client) else { continue };
                if let Resp::Integer(count) = answered.answer {
                    assert!(count > before, "seed {seed}: {count} after {before}");
                    acknowledged += 1;
                    highest = highest.max(count);
                }
            }
        }
        assert!(acknowledged > 100 && highest >= acknowledged, "seed {seed}: {acknowledged} counted as {highest}");
    }
}

/// Versions do not come from the coordinator's clock. A write with an unknown outcome therefore cannot overwrite a
/// later acknowledged write.
#[test]
fn versions_increase_despite_clock_skew() {
    let mut world = World::new(3);
    world.tell("skew node1 +450ms; skew node2 -450ms; skew node3 +10s; skew node4 -10s");
    let mut last = None;
    for nth in 0..200 {
        let request = world.call(1, &SET, &[&format!("key{}", nth % 9), &nth.to_string()]);
        world.reply(request);
        if nth == 100 {
            world.tell("kill node3; restart node3");
        }
        let newest = world.engine.reactor().cluster.world().newest_version();
        assert!(last < Some(newest), "{nth}: {last:?} {newest}");
        assert!(newest.time <= world.now(), "no clock of a node is in it");
        last = Some(newest);
    }
}

#[derive(Default)]
struct History {
    /// By client: the request, its key, when it was asked, and what was wanted.
    asked: BTreeMap<u64, (u64, u64, Time, Option<u64>)>,
    seen: Vec<HistoryEntry<u64>>,
    next_value: u64,
    acknowledged: u64,
}

impl History {
    fn ask(&mut self, world: &mut World, client: u64, rng: &mut Rng) {
        if self.asked.contains_key(&client) {
            return;
        }
        let key = rng.below(KEYS);
        let name = format!("key{key}");
        let write = (rng.below(2) == 0).then(|| {
            self.next_value += 1;
            self.next_value
        });
        let request = match write {
            Some(value) => world.call(client, &SET, &[&name, &value.to_string()]),
            None => world.call(client, &GET, &[&name]),
        };
        self.asked.insert(client, (request, key, world.elapsed(), write));
    }

    fn note(&mut self, world: &mut World) {
        for answered in std::mem::take(&mut world.answered) {
            let Some((request, key, start, write)) = self.asked.get(&answered.client).copied() else { continue };
            assert_eq!(request, answered.request);
            self.asked.remove(&answered.client);
            let (start, at) = (start.0, Some(answered.at.0));
            let reply = answered.answer;
            let (finish, action) = match (write, reply) {
                (Some(value), Resp::Simple(_)) => (at, HistoryAction::Write(value)),
                // It is nowhere: a read that found it would find what nobody wrote.
                (Some(_), Resp::Error(error)) if error.starts_with("KV-E201") => continue,
                (Some(value), Resp::Error(_)) => (None, HistoryAction::Write(value)),
                (None, Resp::Nil) => (at, HistoryAction::Read(None)),
                (None, Resp::Value(value)) => {
                    (at, HistoryAction::Read(std::str::from_utf8(&value).unwrap().parse().ok()))
                }
                (None, Resp::Error(_)) => continue,
                other => panic!("{other:?}"),
            };
            self.acknowledged += u64::from(finish.is_some());
            self.seen.push(HistoryEntry { key, start, finish, action });
        }
    }

    /// With the writes that were never answered.
    fn observations(&self) -> Vec<HistoryEntry<u64>> {
        let open = self.asked.values().filter_map(|(_, key, start, write)| {
            Some(HistoryEntry { key: *key, start: start.0, finish: None, action: HistoryAction::Write((*write)?) })
        });
        self.seen.iter().copied().chain(open).collect()
    }
}

fn fault(rng: &mut Rng) -> String {
    let node = format!("node{}", 1 + rng.below(5));
    match rng.below(9) {
        0 => format!("kill {node}"),
        1 | 2 => format!("restart {node}"),
        3 => format!("partition {node} | node{}", 1 + rng.below(5)),
        4 => "drop 10%".to_owned(),
        5 => format!("skew {node} {}ms", ["+400", "-400", "+2000"][rng.below(3) as usize]),
        6 => format!("pause {node}"),
        7 => format!("resume {node}"),
        _ => "heal".to_owned(),
    }
}

const SEEDS: u64 = 12;
const ROUNDS: u64 = 300;
const CLIENTS: u64 = 8;
const KEYS: u64 = 4;

#[test]
fn mset_without_a_quorum_changes_no_key() {
    let mut world = World::new(1);
    let keys: Vec<String> = (0..20).map(|key| format!("key{key}")).collect();
    let set_all = |world: &mut World, value: &str| {
        let request = world.call(1, &MSET, &keys.iter().flat_map(|key| [key.as_str(), value]).collect::<Vec<_>>());
        world.reply(request)
    };
    // Only a coordinator that believes its replicas dead can say that nothing was sent.
    let kill = |world: &mut World, line: &str| {
        world.tell(line);
        world.pass(Time(20 * Time::SECOND.0));
    };
    assert_eq!(set_all(&mut world, "0"), Resp::Simple("OK"));
    kill(&mut world, "kill node1; kill node2");
    let Resp::Error(error) = set_all(&mut world, "1") else { panic!("some keys have no quorum") };
    assert!(error.starts_with("KV-E201 ") && error.contains(": nothing was changed; "), "{error}");
    world.tell("restart node1; restart node2");
    world.pass(Time(5 * Time::SECOND.0));
    assert!(keys.iter().all(|key| world.get(key) == bulk("0")));
}
