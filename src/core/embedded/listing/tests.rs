use super::*;

/// After the first count in an epoch, `len` adds up counters and scans no keys.
#[test]
fn len_caches_completeness_per_epoch() {
    let store = KeyValueStore::new();
    for server in ["a", "b", "c", "d"] {
        store.add_server(server).unwrap();
    }
    store.set_many((0..100).map(|key| (format!("key{key}"), "value"))).unwrap();
    let inner = store.inner();
    let is_added_up =
        || inner.complete_at.load(Ordering::Relaxed) == inner.driver.topology().epoch().0;
    assert!(!is_added_up());
    assert_eq!(store.len(), 100);
    assert!(is_added_up());
    store.add_server("another").unwrap();
    assert!(!is_added_up());
}

/// A loop that skips errors must end, and the keys must still be there after the closure.
#[test]
fn iterator_is_refused_once_in_a_closure() {
    let store = KeyValueStore::new();
    store.add_server("a").unwrap();
    store.set("apple", "red").unwrap();
    let mut pairs = store.iter();
    let mut seen = Vec::new();
    let result = store.transaction(|_| {
        seen = pairs.by_ref().take(3).map(|pair| pair.is_ok()).collect();
        Ok::<(), Error>(())
    });
    assert!(result.is_err());
    assert_eq!(seen, [false]);
    assert!(pairs.next().unwrap().is_ok());
}
