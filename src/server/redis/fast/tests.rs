use super::*;

/// Otherwise `EXPIREAT` for a minute from now would delete the key at once.
#[test]
fn unix_time_follows_backward_clock_step() {
    let now = Time(7_200_000_000);
    assert_eq!(unix_time(now, Time(3_600_000_000)), Time(3_600_000_000));
    assert_eq!(unix_time(now, now.since(Time(3))), now);
}

/// `kill` and `restart` are refused here, so no hint may name them.
#[test]
fn full_disk_hint_says_restart_server() {
    let store = KeyValueStore::new();
    store.add_server("node1").unwrap();
    let node = store.topology().nodes()[0].id;
    store.replica(node).unwrap().store().stop("node1", &std::io::ErrorKind::StorageFull.into());
    let write = BatchWrite { key: Key::new("apple").unwrap(), value: None, expires: None };
    let refusal = store.batch().write([write].into_iter()).remove(0).unwrap_err();
    let stats = FastEngine::new(store, 1, || {}).stats();
    assert_eq!(stats.nodes_up, 0);
    for text in [refusal.to_string(), stats.failure.unwrap().to_string()] {
        assert!(text.starts_with("KV-E120") && text.contains("start kvsim serve again"), "{text}");
    }
}
