//! Checks the key count against a plain set while keys and servers are added and removed.

use std::collections::BTreeSet;
use std::time::Duration;

use proptest::prelude::*;

use super::*;

#[derive(Clone, Debug)]
enum Step {
    Set(u8),
    Remove(u8),
    /// A lifetime that is over, or one that outlasts the test.
    SetWithTtl(u8, bool),
    Add(u8),
    Leave(u8),
    Clear,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => (0..30_u8).prop_map(Step::Set),
        5 => (0..30_u8).prop_map(Step::Remove),
        1 => (0..30_u8, any::<bool>()).prop_map(|(key, lasts)| Step::SetWithTtl(key, lasts)),
        1 => (1..6_u8).prop_map(Step::Add),
        1 => (1..6_u8).prop_map(Step::Leave),
        1 => Just(Step::Clear),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 60, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn len_matches_model(steps in prop::collection::vec(step(), 0..60)) {
        let store = KeyValueStore::builder().vnodes(4).build().unwrap();
        store.add_server("server0").unwrap();
        let mut keys = BTreeSet::new();
        for step in steps {
            match step {
                Step::Set(key) => {
                    store.set([key], "value").unwrap();
                    keys.insert(key);
                }
                Step::Remove(key) => {
                    prop_assert_eq!(store.remove([key]).unwrap(), keys.remove(&key));
                }
                Step::SetWithTtl(key, lasts) => {
                    let ttl = if lasts { Duration::from_secs(3_600) } else { Duration::ZERO };
                    store.set_with_ttl([key], "value", ttl).unwrap();
                    if lasts { keys.insert(key) } else { keys.remove(&key) };
                }
                Step::Add(server) => {
                    store.add_server(&format!("server{server}")).unwrap();
                },
                Step::Leave(server) => {
                    store.remove_server(&format!("server{server}")).unwrap();
                },
                Step::Clear => {
                    store.clear_data().unwrap();
                    keys.clear();
                }
            }
            // The second is added up, if it can be.
            prop_assert_eq!((store.len(), store.len()), (keys.len(), keys.len()));
        }
    }
}

/// After the first count in an epoch, `len` adds up counters and scans no keys.
#[test]
fn len_caches_completeness_per_epoch() {
    let store = KeyValueStore::new();
    for server in ["a", "b", "c", "d"] {
        store.add_server(server).unwrap();
    }
    store.set_many((0..100).map(|key| (format!("key{key}"), "value"))).unwrap();
    let inner = store.inner();
    let is_added_up = || inner.complete_at.load(Ordering::Relaxed) == inner.driver.topology().epoch().0;
    assert!(!is_added_up());
    assert_eq!(store.len(), 100);
    assert!(is_added_up());
    store.add_server("another").unwrap();
    assert!(!is_added_up());
}
