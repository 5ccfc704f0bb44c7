//! Tests for atomic updates of one key, including updates from many threads during ring changes.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use kvsim::{ErrorKind, KeyValueStore, Level};

const THREADS: u64 = 8;

#[test]
#[ignore = "slow"]
fn updates_are_atomic_during_ring_changes() {
    const EACH: u64 = 10_000;
    let store = store();
    let (done, changes) = (AtomicBool::new(false), AtomicU64::new(0));

    thread::scope(|scope| {
        scope.spawn(|| {
            while !done.load(Ordering::Relaxed) {
                assert!(store.add_server("visitor").unwrap());
                assert!(store.remove_server("visitor").unwrap());
                changes.fetch_add(1, Ordering::Relaxed);
            }
        });
        let workers: Vec<_> = (0..THREADS)
            .map(|thread| {
                let store = &store;
                scope.spawn(move || (0..EACH).for_each(|turn| add_one(store, thread + turn)))
            })
            .collect();
        workers.into_iter().for_each(|worker| worker.join().unwrap());
        done.store(true, Ordering::Relaxed);
    });

    assert!(changes.into_inner() > 0);
    assert_eq!(store.increment("count", 0).unwrap(), (THREADS * EACH) as i64);
}

/// In one of the ways there are.
fn add_one(store: &KeyValueStore, way: u64) {
    let after = |old: Option<&[u8]>| {
        let old: u64 = old.map_or(0, |old| str::from_utf8(old).unwrap().parse().unwrap());
        (old + 1).to_string().into_bytes()
    };
    match way % 3 {
        0 => drop(store.increment("count", 1).unwrap()),
        1 => drop(store.update("count", |old| Some(after(old))).unwrap()),
        _ => loop {
            let old = store.get("count").unwrap();
            if store.compare_and_set("count", old.as_deref(), Some(&after(old.as_deref()))).unwrap()
            {
                return;
            }
        },
    }
}

#[test]
fn concurrent_set_if_absent_has_one_winner() {
    let store = store();
    let set = AtomicU64::new(0);

    thread::scope(|scope| {
        for thread in 0..THREADS {
            let (store, set) = (&store, &set);
            scope.spawn(move || {
                for key in 0..200 {
                    if store.set_if_absent(format!("key{key}"), thread.to_string()).unwrap() {
                        set.fetch_add(1, Ordering::Relaxed);
                        assert_eq!(
                            store.get(format!("key{key}")).unwrap(),
                            Some(thread.to_string().into_bytes())
                        );
                    }
                }
            });
        }
    });

    assert_eq!(set.into_inner(), 200);
}

#[test]
fn increment_rejects_non_integers_and_overflow() {
    let store = store();
    for text in ["", "one", "1.5", " 1", "01", "+1", "9223372036854775808"] {
        store.set("text", text).unwrap();
        let error = store.increment("text", 1).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::NotANumber, "{text}");
        assert_eq!(store.get("text").unwrap().as_deref(), Some(text.as_bytes()));
    }
    for (number, by) in [(i64::MAX, 1), (i64::MIN, -1)] {
        assert_eq!(store.increment(number.to_string(), number).unwrap(), number);
        assert_eq!(store.increment(number.to_string(), by).unwrap_err().code(), "KV-E137");
        assert_eq!(store.increment(number.to_string(), 0).unwrap(), number);
    }
}

#[test]
fn oversized_update_changes_nothing() {
    let store = KeyValueStore::builder().max_value(3).build().unwrap();
    store.add_server("node1").unwrap();
    store.set("key", "999").unwrap();
    assert_eq!(store.update("key", |_| Some(vec![0; 4])).unwrap_err().code(), "KV-E131");
    assert_eq!(
        store.compare_and_set("key", Some(b"999"), Some(b"abcd")).unwrap_err().code(),
        "KV-E131"
    );
    assert_eq!(store.set_if_absent("other", "abcd").unwrap_err().code(), "KV-E131");
    assert_eq!(store.increment("key", 1).unwrap_err().code(), "KV-E131");
    assert_eq!(store.get("key").unwrap().as_deref(), Some(&b"999"[..]));
}

#[test]
fn update_runs_again_after_a_conflict() {
    let store = store();
    let append = |old: Option<&[u8]>| {
        if old.is_none() {
            let write = || store.set_with_ttl("key", "other", Duration::from_secs(3_600));
            thread::scope(|scope| scope.spawn(write).join()).unwrap().unwrap();
        }
        Some([old.unwrap_or_default(), b"+own"].concat())
    };
    assert_eq!(store.update("key", append).unwrap().as_deref(), Some(&b"other+own"[..]));
    assert_eq!(store.get("key").unwrap().as_deref(), Some(&b"other+own"[..]));
    assert!(store.ttl("key").unwrap().flatten().is_some());
}

/// The read may miss a value that another replica holds. A tombstone is therefore written even if
/// the key seems absent.
#[test]
fn removes_write_tombstone_at_consistency_one() {
    let store =
        KeyValueStore::builder().read_level(Level::One).write_level(Level::One).build().unwrap();
    for name in ["node1", "node2", "node3"] {
        store.add_server(name).unwrap();
    }
    let log_bytes = || store.stats().servers.iter().map(|server| server.log_bytes).sum::<u64>();

    for remove in [
        &(|| assert!(!store.remove("apple").unwrap())) as &dyn Fn(),
        &|| assert_eq!(store.update("apple", |_| None).unwrap(), None),
        &|| assert!(store.compare_and_set("apple", None, None).unwrap()),
    ] {
        let before = log_bytes();
        remove();
        assert!(log_bytes() > before, "a tombstone is written");
    }
}

fn store() -> KeyValueStore {
    KeyValueStore::builder().servers(["node1", "node2", "node3", "node4"]).build().unwrap()
}
