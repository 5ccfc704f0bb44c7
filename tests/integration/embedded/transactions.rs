//! Transactions of the library, among threads and across `kill -9`. `embedded/open/tests.rs`
//! crashes them at every step.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{env, thread};

use kvsim::{Error, KeyValueStore, Txn};

const ACCOUNTS: u64 = 5;
/// The variable in which the child finds its directory.
const DIRECTORY: &str = "KVSIM_TEST_BANK_DIRECTORY";

fn with_servers(store: KeyValueStore) -> KeyValueStore {
    for name in ["node1", "node2", "node3", "node4"] {
        store.add_server(name).unwrap();
    }
    store
}

fn open(directory: &Path) -> KeyValueStore {
    with_servers(KeyValueStore::builder().directory(directory).build().unwrap())
}

fn number(txn: &mut Txn, key: &str) -> Result<i64, Error> {
    Ok(txn.get(key)?.map_or(0, |value| str::from_utf8(&value).unwrap().parse().unwrap()))
}

/// Moves money between two accounts, and counts the transfer. Returns that count.
fn transfer(store: &KeyValueStore, turn: u64) -> i64 {
    let changes = [
        (format!("account{}", turn % ACCOUNTS), -3),
        (format!("account{}", (turn + 2) % ACCOUNTS), 3),
    ];
    let body = |txn: &mut Txn| {
        for (key, amount) in changes.iter().chain([&("transfers".to_owned(), 1)]) {
            let sum = number(txn, key)? + amount;
            txn.set(key, sum.to_string())?;
        }
        number(txn, "transfers")
    };
    store.transaction(body).unwrap()
}

/// Returns the sum of the accounts, and the number of transfers.
fn audit(store: &KeyValueStore) -> (i64, i64) {
    let body = |txn: &mut Txn| {
        let sum = (0..ACCOUNTS)
            .map(|index| number(txn, &format!("account{index}")))
            .sum::<Result<_, _>>()?;
        Ok::<_, Error>((sum, number(txn, "transfers")?))
    };
    store.transaction(body).unwrap()
}

#[test]
fn sum_is_right_among_threads_and_ring_changes() {
    let store = with_servers(KeyValueStore::new());
    let is_over = AtomicBool::new(false);

    thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                assert!(store.add_server("visitor").unwrap());
                assert!(store.remove_server("visitor").unwrap());
            }
        });
        let work = |thread: u64| {
            for turn in 0..200 {
                transfer(&store, thread + turn);
                assert_eq!(audit(&store).0, 0);
                store.increment("transfers", 1).unwrap();
            }
        };
        let results = [0, 1, 2, 3]
            .map(|thread| scope.spawn(move || work(thread)))
            .map(|worker| worker.join());
        is_over.store(true, Ordering::Relaxed);
        assert!(results.iter().all(Result::is_ok));
    });

    assert_eq!((audit(&store), store.len()), ((0, 4 * 200 * 2), ACCOUNTS as usize + 1));
}

/// The second key is read later, so it can only be newer.
#[test]
fn plain_gets_see_no_half_commit() {
    let store = with_servers(KeyValueStore::new());
    let get = |key: &str| {
        store.get(key).unwrap().map_or(0, |value| u32::from_be_bytes(value.try_into().unwrap()))
    };

    thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for turn in 1..=1_000_u32 {
                store
                    .transaction(|txn| {
                        ["x", "y"].iter().try_for_each(|key| txn.set(key, turn.to_be_bytes()))
                    })
                    .unwrap();
            }
        });
        while !writer.is_finished() {
            assert!(get("x") <= get("y"));
            assert!(get("y") <= get("x"));
        }
    });
}

#[test]
fn body_runs_again_after_a_conflict() {
    let store = with_servers(KeyValueStore::new());
    let mut seen = Vec::new();
    let body = |txn: &mut Txn| {
        seen.push(number(txn, "x")?);
        if seen.len() == 1 {
            thread::scope(|scope| scope.spawn(|| store.set("x", "5")).join()).unwrap()?;
        }
        txn.set("y", seen[seen.len() - 1].to_string())
    };
    store.transaction(body).unwrap();
    assert_eq!((seen, store.get("y").unwrap()), (vec![0, 5], Some(b"5".to_vec())));
}

#[test]
fn failed_body_writes_nothing() {
    let store = with_servers(KeyValueStore::new());
    let result = store.transaction(|txn| txn.set("x", "1").and_then(|()| txn.set("", "no key")));
    assert_eq!((result.unwrap_err().code(), store.len()), ("KV-E130", 0));
}

#[test]
fn oversized_transaction_writes_nothing() {
    let store = with_servers(KeyValueStore::new());
    let log_bytes = || store.stats().servers.iter().map(|server| server.log_bytes).sum::<u64>();
    let before = log_bytes();
    let result =
        store.transaction(|txn| (0..100_001).try_for_each(|key| txn.set(key.to_string(), "")));
    assert_eq!((result.unwrap_err().code(), log_bytes()), ("KV-E131", before));
}

#[test]
fn committed_value_keeps_its_ttl() {
    let store = with_servers(KeyValueStore::new());
    store
        .transaction(|txn| {
            txn.set_with_ttl("x", "1", Duration::from_secs(3_600)).and(txn.set("y", "1"))
        })
        .unwrap();
    assert_eq!(
        [store.ttl("x"), store.ttl("y")].map(|ttl| ttl.unwrap().unwrap().is_some()),
        [true, false]
    );
}

#[test]
fn steps_read_and_keep_a_ttl() {
    let hour = Duration::from_secs(3_600);
    let store = with_servers(KeyValueStore::new());
    store.set_many_with_ttl([("counted", "1"), ("kept", "1"), ("replaced", "1")], hour).unwrap();
    let body = |txn: &mut Txn| {
        assert!(txn.ttl("kept")?.flatten().is_some_and(|left| hour / 2 < left && left <= hour));
        txn.increment("counted", 1)?;
        txn.set_keep_ttl("kept", "2")?;
        txn.set("replaced", "2")?;
        assert_eq!(txn.ttl("absent")?, None);
        txn.set_keep_ttl("absent", "2")?;
        txn.set_with_ttl("new", "1", hour)?;
        txn.increment("new", 1)?;
        assert_eq!([txn.ttl("replaced")?, txn.ttl("new")?], [Some(None), Some(Some(hour))]);
        Ok::<_, Error>(())
    };
    store.transaction(body).unwrap();

    for (key, has_ttl) in
        [("counted", true), ("kept", true), ("replaced", false), ("absent", false), ("new", true)]
    {
        assert_eq!(store.get(key).unwrap(), Some(b"2".to_vec()), "{key}");
        assert_eq!(store.ttl(key).unwrap().flatten().is_some(), has_ttl, "{key}");
    }
}

#[test]
fn exists_and_increment_see_earlier_steps() {
    let store = with_servers(KeyValueStore::new());
    store.set("x", "7").unwrap();
    let body = |txn: &mut Txn| {
        assert_eq!(
            (txn.exists("x")?, txn.increment("x", 1)?, txn.increment("x", -10)?),
            (true, 8, -2)
        );
        txn.remove("x")?;
        assert_eq!((txn.exists("x")?, txn.increment("x", 3)?, txn.exists("x")?), (false, 3, true));
        Ok::<_, Error>(())
    };
    store.transaction(body).unwrap();
    assert_eq!(store.get("x").unwrap(), Some(b"3".to_vec()));
}

#[test]
fn clear_keeps_all_of_a_commit_or_nothing() {
    let store = with_servers(KeyValueStore::builder().vnodes(2).build().unwrap());
    const KEYS: usize = 30;

    for round in 0..20 {
        let log_bytes = || store.stats().servers.iter().map(|server| server.log_bytes).sum::<u64>();
        let before = log_bytes();
        thread::scope(|scope| {
            let write = || {
                store.transaction(|txn| (0..KEYS).try_for_each(|key| txn.set(key.to_string(), "x")))
            };
            let writer = scope.spawn(move || write().unwrap());
            // Each round clears at a later stage of the commit.
            while log_bytes() < before + round * 1_000 && !writer.is_finished() {
                thread::yield_now();
            }
            store.clear_data().unwrap();
        });
        assert!([0, KEYS].contains(&store.len()), "round {round}: {} keys", store.len());
        store.clear_data().unwrap();
    }
}

#[test]
fn transfers_are_atomic_across_kill() {
    let directory = tempfile::tempdir().unwrap();
    for round in 1..=10 {
        let mut child = Command::new(env::current_exe().unwrap())
            .args(["--exact", "embedded::transactions::bank", "--ignored", "--nocapture"])
            .env(DIRECTORY, directory.path())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        // The pipe stays open until the kill, so that the child does not end by itself.
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let mut counts = lines
            .by_ref()
            .filter_map(|line| line.unwrap().split_once("transfer ")?.1.parse::<i64>().ok());
        let acknowledged = counts.nth(7 * round).unwrap();
        child.kill().unwrap();
        child.wait().unwrap();

        let (sum, transfers) = audit(&open(directory.path()));
        assert!(sum == 0, "sum {sum}, {transfers} of {acknowledged} transfers");
        assert!(transfers >= acknowledged, "sum {sum}, {transfers} of {acknowledged} transfers");
    }
}

/// The child: makes transfers until it is killed. Does nothing when run as a test.
#[test]
#[ignore = "the process that is killed"]
fn bank() {
    let Some(directory) = env::var_os(DIRECTORY) else { return };
    let store = open(Path::new(&directory));
    (0..u64::MAX).for_each(|turn| println!("transfer {}", transfer(&store, turn)));
}
