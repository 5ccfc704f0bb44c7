//! Tests that the store reclaims the space of expired and removed keys in the background.

use std::thread;
use std::time::Duration;

use kvsim::{Error, KeyValueStore};

fn store() -> Result<KeyValueStore, Error> {
    let store = KeyValueStore::builder().servers(["node1", "node2", "node3"]).build()?;
    store.set_many((0..LASTING).map(|i| (format!("user{i}"), "here")))?;
    Ok(store)
}

#[expect(clippy::disallowed_methods, reason = "upkeep comes on its own")]
fn assert_gives_back(store: &KeyValueStore) -> Result<(), Error> {
    let log_bytes = || store.stats().servers.iter().map(|server| server.log_bytes).sum::<u64>();
    let gives_back = (0..PATIENCE).any(|_| {
        thread::sleep(Duration::from_millis(100));
        log_bytes() <= ENOUGH
    });
    assert!(gives_back, "the logs still hold {} bytes", log_bytes());
    assert_eq!(store.len(), LASTING);
    assert_eq!(store.get("user7")?.as_deref(), Some(&b"here"[..]));
    assert_eq!(store.get("session7")?, None);
    Ok(())
}

/// Tenths of a second: after a pass the store rests twenty times as long as the pass took, so a
/// busy machine needs minutes.
const PATIENCE: usize = 6_000;
const LASTING: usize = 1_000;
const SESSIONS: usize = 100_000;
/// Three copies of the sessions take 18 MB.
const ENOUGH: u64 = 3_000_000;

mod long {
    use super::*;

    #[test]
    #[ignore = "long: .ci/run-long has it"]
    fn expired_keys_are_reclaimed() -> Result<(), Error> {
        let store = store()?;
        store.set_many_with_ttl(
            (0..SESSIONS).map(|i| (format!("session{i}"), "alive")),
            Duration::from_millis(1),
        )?;
        assert_gives_back(&store)
    }

    #[test]
    #[ignore = "long: .ci/run-long has it"]
    fn removed_keys_are_reclaimed() -> Result<(), Error> {
        let store = store()?;
        store.set_many((0..SESSIONS).map(|i| (format!("session{i}"), "alive")))?;
        assert_eq!(store.remove_many((0..SESSIONS).map(|i| format!("session{i}")))?, SESSIONS);
        assert_gives_back(&store)
    }
}
