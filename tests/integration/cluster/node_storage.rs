//! `log`, `cache`, and what `explain` says of both, compared with what crashes, merges and reads
//! then do.

use std::collections::BTreeSet;

use kvsim::command::render::TextStyle;
use kvsim::command::render::text::render as render_text;
use kvsim::command::split::statements;
use kvsim::command::{Response, execute, parse};
use kvsim::simulator::RequestOptions;
use kvsim::{Cluster, SyncPolicy};
use kvsim_core::types::rng::Rng;
use kvsim_core::types::{Duration, Key};
use kvsim_sim::api::{CacheResult, FaultInjection, LogRecord, LogReport};
use kvsim_sim::cluster::{Backing, ClusterConfig};

use super::{open_segmented, small};

fn open(nodes: usize, config: ClusterConfig) -> Cluster {
    Cluster::open(ClusterConfig { nodes, ..config }, Backing::Memory).unwrap().0
}

/// Runs commands, and returns the response of the last.
fn run(cluster: &mut Cluster, line: &str) -> Response {
    let commands = statements(line.as_bytes())
        .unwrap()
        .map(|statement| parse(statement.unwrap()).unwrap().command);
    commands.map(|command| execute(cluster, command, &mut |_| {}).unwrap()).last().unwrap()
}

fn whole_log(cluster: &Cluster) -> LogReport {
    cluster.inspect().log_report("node1", usize::MAX, true).unwrap()
}

fn records(log: &LogReport) -> Vec<LogRecord> {
    log.tail.iter().map(|(record, _)| record.clone()).collect()
}

/// Returns a cluster that is stopped at a random moment among some writes.
fn among_writes(seed: u64) -> Cluster {
    let mut rng = Rng::from_seed(seed);
    let sync = [SyncPolicy::Interval, SyncPolicy::Never, SyncPolicy::Always][seed as usize % 3];
    let mut cluster = open(2, ClusterConfig { sync, ..small(seed) });
    cluster.advance(Duration::from_millis(20));
    for number in 0..rng.below(8) {
        run(&mut cluster, &format!("put key{} {number} --consistency one", rng.below(3)));
        cluster.advance(Duration::from_micros(rng.below(2) * rng.below(60_000)));
    }
    cluster
}

#[test]
fn power_loss_takes_only_unsynced_records() {
    let (mut took_all, mut took_some) = (0, 0);
    for seed in 0..30 {
        let mut cluster = among_writes(seed);
        let before = whole_log(&cluster);
        let unsynced_bytes =
            FaultInjection::cut_power(&mut cluster, "node1").unwrap().unsynced_bytes;
        assert_eq!(
            unsynced_bytes == 0,
            before.progress.synced == before.progress.written,
            "seed {seed}"
        );

        let after = whole_log(&cluster);
        let loss = after.loss.clone().unwrap();
        assert!(after.state == kvsim_sim::api::NodeState::Down, "seed {seed}");
        assert!(after.progress.synced == after.progress.appended, "seed {seed}");
        assert!(loss.after >= before.progress.synced, "seed {seed}");
        assert!(loss.count == loss.records.len() as u64, "seed {seed}");
        assert_eq!(
            [records(&after), loss.records.clone()].concat(),
            records(&before),
            "seed {seed}"
        );
        took_all += u32::from(unsynced_bytes > 0 && loss.after == before.progress.synced);
        took_some += u32::from(loss.count > 0 && loss.after > before.progress.synced);

        assert_eq!(cluster.restart("node1").unwrap().records, after.records, "seed {seed}");
        let restarted = whole_log(&cluster);
        assert_eq!(restarted.loss, Some(loss), "seed {seed}");
        assert_eq!(
            restarted.torn.map_or(0, |torn| torn.bytes),
            after.size.invalid_bytes,
            "seed {seed}"
        );
    }
    assert!(took_all > 0, "{took_all} and {took_some}");
    assert!(took_some > 0, "{took_all} and {took_some}");
}

#[test]
fn kill_takes_only_unwritten_records() {
    let (mut unwritten, mut unsynced) = (0, 0);

    for seed in 0..30 {
        let mut cluster = among_writes(seed);
        let before = whole_log(&cluster).progress;
        cluster.kill("node1").unwrap();
        let after = whole_log(&cluster);
        assert_eq!(
            (after.progress.appended, after.progress.synced),
            (before.written, before.synced),
            "seed {seed}"
        );
        let lost = after.loss.iter().flat_map(|loss| &loss.records).map(LogRecord::sequence);
        assert!(lost.eq(before.written + 1..=before.appended), "seed {seed}");
        unwritten += before.appended - before.written;
        unsynced += before.written - before.synced;
    }

    assert!(unwritten > 0, "{unwritten} and {unsynced}");
    assert!(unsynced > 0, "{unwritten} and {unsynced}");
}

#[test]
fn merges_free_only_obsolete_records() {
    let mut cluster =
        open_segmented(1_024, ClusterConfig { nodes: 1, ..small(1) }, Backing::Memory).0;
    let mut rng = Rng::from_seed(1);
    let mut freed = BTreeSet::new();
    for step in 0..150 {
        let key = rng.below(6);
        let command = match rng.below(12) {
            0 => "repair".to_owned(),
            1..4 => format!("del key{key}"),
            _ => format!("put key{key} {step}"),
        };
        run(&mut cluster, &command);
        let before = whole_log(&cluster);
        assert_eq!(
            before.obsolete,
            before.tail.iter().filter(|(_, is_obsolete)| *is_obsolete).count() as u64
        );
        for (index, (record, is_obsolete)) in before.tail.iter().enumerate() {
            let LogRecord::Write(_, "put", _, key, _) = record else { continue };
            let has_key = |(later, _): &(LogRecord, bool)| {
                matches!(
                    later,
                    LogRecord::Write(.., it, _) if it == key
                )
            };
            assert_eq!(*is_obsolete, before.tail[index + 1..].iter().any(has_key), "{record:?}");
        }

        cluster.advance(Duration::from_millis(60));
        let after = records(&whole_log(&cluster));
        for (record, is_obsolete) in
            before.tail.iter().filter(|(record, _)| !after.contains(record))
        {
            let (LogRecord::Write(_, kind, ..) | LogRecord::Control(_, kind, _)) = record;
            // Time and merges append clock records, which replace the last one.
            assert!(*is_obsolete || *kind == "clock", "{record:?}");
            freed.insert(*kind);
        }
    }
    assert!(
        ["put", "delete", "floor", "promise"].iter().all(|kind| freed.contains(kind)),
        "{freed:?}"
    );
}

#[test]
fn cache_and_explain_match_naive_lru() {
    let mut cluster = open(1, ClusterConfig { cache_entries: 3, ..small(1) });
    let mut rng = Rng::from_seed(1);
    let mut stored = BTreeSet::new();
    // The most recently used key comes first.
    let mut cached: Vec<Key> = Vec::new();
    let mut evictions = 0;
    for step in 0..300 {
        let name = format!("key{}", rng.below(6));
        let key = Key::new(&name).unwrap();
        let was_cached = cached.contains(&key);
        match rng.below(10) {
            0 => {
                run(&mut cluster, &format!("del {name}"));
                cached.retain(|it| *it != key);
                stored.remove(&name);
            }
            1..4 => {
                run(&mut cluster, &format!("put {name} {step}"));
                stored.insert(name);
            }
            _ => {
                let Response::Explained { explanation, .. } =
                    run(&mut cluster, &format!("explain get {name}"))
                else {
                    panic!("no explanation")
                };
                let result = match (was_cached, stored.contains(&name)) {
                    (true, _) => CacheResult::Hit,
                    (false, true) => CacheResult::Miss,
                    (false, false) => CacheResult::NoValue,
                };
                cached.retain(|it| *it != key);
                if stored.contains(&name) {
                    cached.insert(0, key);
                }
                let evicted = if cached.len() > 3 { cached.pop() } else { None };
                evictions += u64::from(evicted.is_some());
                let [lookup] = &explanation.storage.lookups[..] else { panic!("{explanation:?}") };
                assert_eq!((lookup.result, &lookup.evicted), (result, &evicted), "step {step}");
            }
        }

        let report = cluster.inspect().cache_report("node1", 3).unwrap();
        assert!(report.newest.iter().map(|it| &it.key).eq(&cached), "step {step}");
        assert_eq!(
            (report.oldest.map(|it| it.key).as_ref(), report.stats.evictions),
            (cached.last(), evictions)
        );
    }
    assert!(evictions > 20, "{evictions}");
}

#[test]
fn only_client_reads_change_the_cache() {
    let mut cluster = open(1, ClusterConfig { cache_entries: 2, ..small(1) });
    run(&mut cluster, "mput a 1 b 2 c 3 d 4 e 5 f 6; mget a b");
    let before = cluster.inspect().cache_report("node1", 2).unwrap();
    let writes = ["del c", "put a 1", "incr d", "begin; incr e; put f 1; commit"];
    for commands in writes.into_iter().chain(["dump -", "keys", "repair", "check", "addnode node2"])
    {
        run(&mut cluster, commands);
        assert_eq!(cluster.inspect().cache_report("node1", 2).unwrap(), before, "{commands}");
    }
}

#[test]
fn cache_holds_the_values_of_updates() {
    for write in ["incr n", "put n 1 --if-absent", "begin; put n 1; put m 1; commit; advance 1s"] {
        let mut cluster = open(1, small(1));
        run(&mut cluster, &format!("{write}; get n; get n; incr n; get n"));
        let counters = cluster.inspect().nodes().remove(0).store;
        assert_eq!((counters.cache_hits, counters.cache_misses), (2, 1), "{write}");
    }
}

#[test]
fn cache_marks_expired_values() {
    let mut cluster = open(1, small(1));
    run(&mut cluster, "put token secret --ttl 1s; get token");
    for (commands, row) in
        [("cache node1", "token = secret"), ("advance 1s; cache node1", "token (expired)")]
    {
        let style = TextStyle { terminal: true, color: false, width: 80 };
        let text = String::from_utf8(render_text(&run(&mut cluster, commands), style)).unwrap();
        assert!(text.contains(row), "{text}");
    }
}

#[test]
fn resize_evicts_only_the_excess() {
    let mut cluster = open(1, ClusterConfig { cache_entries: 5_000, ..small(1) });
    run(&mut cluster, "mput a 1 b 2 c 3; mget a b c");
    for (capacity, kept) in [(4_000, "cba"), (2, "cb"), (5_000, "cb"), (0, "")] {
        run(&mut cluster, &format!("config cache-entries {capacity}"));
        let values = cluster.inspect().cache_report("node1", 3).unwrap().newest;
        assert!(
            values.iter().flat_map(|it| it.key.bytes()).eq(kept.as_bytes()),
            "{capacity}: {values:?}"
        );
    }
}

#[test]
fn explain_tells_why_a_value_is_not_cached() {
    for (cache_entries, write, result) in
        [(0, "put a 1", CacheResult::Disabled), (3, "del a", CacheResult::NoValue)]
    {
        let mut cluster = open(1, ClusterConfig { cache_entries, ..small(1) });
        let Response::Explained { explanation, .. } =
            run(&mut cluster, &format!("{write}; get a; explain get a"))
        else {
            panic!("no explanation")
        };
        assert_eq!(explanation.storage.lookups[0].result, result);
    }
}

/// Other clients write meanwhile, and their records must not pass for those of the explained put.
#[test]
fn explained_appends_are_in_the_logs() {
    for sync in [SyncPolicy::Always, SyncPolicy::Never] {
        let mut cluster = open(3, ClusterConfig { sync, ..small(1) });
        let commands =
            "advance 50ms; clients 4; advance 5ms; explain put apple red --consistency all";
        let Response::Explained { explanation, .. } = run(&mut cluster, commands) else {
            panic!("no explanation")
        };

        assert_eq!(explanation.storage.appends.len(), 3);
        for append in &explanation.storage.appends {
            let log =
                records(&cluster.inspect().log_report(&append.node, usize::MAX, true).unwrap());
            let record = log.iter().find(|record| record.sequence() == append.sequence).unwrap();
            assert!(matches!(
                record,
                LogRecord::Write(_, "put", value, key, _) if key == "apple" && value == "red"
            ));
            assert!(append.written > Some(append.appended), "{append:?}");
            let synced = if sync == SyncPolicy::Always { append.written } else { None };
            assert_eq!(append.synced, synced);
        }
    }
}

#[test]
fn looking_inside_changes_nothing() {
    let play = |looks: &str| {
        let mut cluster = open(3, ClusterConfig { cache_entries: 3, ..small(1) });
        run(&mut cluster, "clients 3 --keys 20");
        for _ in 0..100 {
            run(&mut cluster, &format!("step 7; {looks}"));
        }
        cluster.power_loss("node2").unwrap();
        let logs =
            ["node1", "node2"].map(|node| cluster.inspect().log_report(node, 100, true).unwrap());
        (cluster.inspect().event_hash(), logs, cluster.inspect().cache_report("node1", 3).unwrap())
    };
    assert_eq!(play("log node1; log node2; cache node1"), play(""));
}

#[test]
fn long_keys_fit_the_window() {
    let key = [&[0xff, b'\x1b'][..], "é".repeat(300).as_bytes()].concat();
    let mut cluster = open(1, ClusterConfig { cache_entries: 3, ..small(1) });
    for _ in 0..12 {
        cluster.put(&key, &key, &RequestOptions::default()).unwrap();
    }
    cluster.get(&key, &RequestOptions::default()).unwrap();

    for commands in [
        "cache node1",
        "log node1",
        "kill node1 --power-loss; restart node1; advance 1s; log node1",
    ] {
        let response = run(&mut cluster, commands);
        for width in [40, 80] {
            let style = TextStyle { terminal: true, color: false, width };
            let text = String::from_utf8(render_text(&response, style)).unwrap();
            assert!(text.lines().all(|line| console::measure_text_width(line) <= width), "{text}");
            assert!(!text.contains('\x1b'), "{text}");
            assert!(width < 80 || text.lines().count() < 24, "{text}");
        }
    }
}
