use crate::embedded::KeyValueStore;

fn store() -> KeyValueStore {
    let store = KeyValueStore::builder().vnodes(8).build().unwrap();
    for server in ["node1", "node2", "node3"] {
        store.add_server(server).unwrap();
    }
    store.set("apple", "red").unwrap();
    store
}

/// How many versions each server holds.
fn held(store: &KeyValueStore) -> Vec<u64> {
    store.inner().driver.nodes().iter().map(|replica| replica.store().gc_counts().entries).collect()
}

#[test]
fn gc_repairs_missed_write_first() {
    let store = store();
    let inner = store.inner();
    let equal = inner.collect_garbage(&inner.ring_lock.wait(), None).unwrap();
    assert!(equal.is_some());
    assert_eq!(
        inner.collect_garbage(&inner.ring_lock.wait(), equal).unwrap(),
        equal,
        "nothing was missed"
    );

    let node3 = inner.driver.withdraw(inner.member("node3").unwrap().id).unwrap();
    store.set("pear", "green").unwrap();
    inner.driver.insert(node3);
    assert_eq!(held(&store), [2, 2, 1]);

    let again = inner.collect_garbage(&inner.ring_lock.wait(), equal).unwrap();
    assert_eq!(held(&store), [2, 2, 2]);
    assert!(again.is_some());
    assert!(again != equal);
}
