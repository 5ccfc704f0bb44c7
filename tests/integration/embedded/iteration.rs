//! Tests for iterating over all keys during writes and ring changes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

use kvsim::KeyValueStore;

/// Other keys are written and removed, and the ring changes, during the scans.
#[test]
#[ignore = "slow"]
fn scan_yields_stable_keys_exactly_once() {
    const WALKS: u64 = 40;
    let store = KeyValueStore::builder().replicas(1).vnodes(8).build().unwrap();
    store.add_server("node0").unwrap();
    let staying: BTreeMap<Vec<u8>, Vec<u8>> =
        (0..2_500_u32).map(|key| (name("stays", key), name("", key))).collect();
    store.set_many(&staying).unwrap();
    let (done, changes) = (AtomicBool::new(false), AtomicU64::new(0));

    thread::scope(|scope| {
        scope.spawn(|| {
            for turn in 0_u64.. {
                if done.load(Ordering::Relaxed) {
                    break;
                }
                store.add_server(&format!("node{}", turn + 1)).unwrap();
                store.remove_server(&format!("node{turn}")).unwrap();
                changes.fetch_add(1, Ordering::Relaxed);
            }
        });
        scope.spawn(|| {
            for key in (0..500).cycle() {
                if done.load(Ordering::Relaxed) {
                    break;
                }
                store.set(name("comes", key), "x").unwrap();
                store.remove(name("comes", key)).unwrap();
            }
        });
        // Until the ring has changed beside each of many walks: no timing decides.
        for walk in 0.. {
            let before = changes.load(Ordering::Relaxed);
            let given: Vec<_> = store.scan_prefix("stays").collect::<Result<_, _>>().unwrap();
            assert_eq!(given.len(), staying.len(), "walk {walk}");
            assert!(given.into_iter().collect::<BTreeMap<_, _>>() == staying, "walk {walk}");
            assert!(store.len() >= staying.len(), "walk {walk}");
            if walk >= WALKS && changes.load(Ordering::Relaxed) > before {
                break;
            }
        }
        done.store(true, Ordering::Relaxed);
    });
}

#[test]
#[ignore = "slow"]
fn len_is_exact_during_ring_changes() {
    const KEYS: u32 = 2_000;
    let store = KeyValueStore::builder().replicas(1).vnodes(8).build().unwrap();
    store.add_server("node0").unwrap();
    store.set_many((0..KEYS).map(|key| (name("key", key), "x"))).unwrap();
    let done = AtomicBool::new(false);

    thread::scope(|scope| {
        // So many that one often waits in the middle of a count, while keys move.
        for _ in 0..16 {
            scope.spawn(|| {
                while !done.load(Ordering::Relaxed) {
                    assert_eq!((store.len(), store.stats().keys), (KEYS as usize, u64::from(KEYS)));
                }
            });
        }
        for _ in 0..10 {
            store.add_server("node1").unwrap();
            store.remove_server("node1").unwrap();
        }
        done.store(true, Ordering::Relaxed);
    });
}

#[test]
fn iterator_outlives_store_handle() {
    let store = KeyValueStore::new();
    store.add_server("node1").unwrap();
    store.set("apple", "red").unwrap();
    let walk = store.iter();
    drop(store);
    assert_eq!(thread::spawn(|| walk.count()).join().unwrap(), 1);
}

#[test]
fn iterator_yields_current_values() {
    let store = KeyValueStore::new();
    assert_eq!(store.iter().count(), 0, "without a server there is no key");

    store.add_server("node1").unwrap();
    store.set_many((0..3_000).map(|key| (name("key", key), "old"))).unwrap();
    store.remove(name("key", 0)).unwrap();
    let mut walk = store.iter();
    let first = walk.next().unwrap().unwrap();
    assert_eq!(first.1, b"old");

    // Whatever a page holds already, a value is as it is when it is given, and a key that has gone
    // is not.
    store.set_many((0..1_500).map(|key| (name("key", key), "new"))).unwrap();
    (1_500..3_000).for_each(|key| assert!(store.remove(name("key", key)).unwrap()));
    let rest: Vec<_> = walk.map(Result::unwrap).collect();
    assert!(rest.iter().all(|(_, value)| value == b"new"));
    assert!((1_498..=1_500).contains(&rest.len()), "{}", rest.len());

    let keys: Vec<Vec<u8>> = store.iter().map(|pair| pair.unwrap().0).collect();
    let again: Vec<Vec<u8>> = store.iter().map(|pair| pair.unwrap().0).collect();
    assert_eq!(keys, again, "the order is the ring's");
}

#[test]
fn iterator_yields_read_errors() {
    let store = KeyValueStore::new();
    store.add_server("node1").unwrap();
    store.set_many([("apple", "red"), ("pear", "green")]).unwrap();
    let mut walk = store.iter();
    walk.next().unwrap().unwrap();
    store.clear().unwrap();
    assert_eq!(walk.next().unwrap().unwrap_err().code(), "KV-E135");
    assert!(walk.next().is_none());
}

fn name(kind: &str, key: u32) -> Vec<u8> {
    format!("{kind}{key}").into_bytes()
}
