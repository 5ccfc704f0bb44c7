//! The fast path against the operation, on replicas that differ.

use super::*;
use crate::embedded::inner::StoreInner;
use crate::embedded::maintenance::StoreHandle;
use crate::embedded::settings::StoreSettings;
use crate::embedded::{KeyValueStore, open};
use crate::node::Replica;
use crate::protocol::message::Origin;
use crate::types::sync::Arc;
use crate::types::{Intent, IntentChange, TransactionId};
use crate::types::{Token, Version};

/// What one replica has for a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Held {
    Nothing,
    Old,
    New,
    /// The same as `New`, but its WAL record waits for a commit.
    Staged,
    Deleted,
    Expired,
    Intent,
}

impl Held {
    const ALL: [Held; 7] = {
        use Held::*;
        [Nothing, Old, New, Staged, Deleted, Expired, Intent]
    };

    fn entry(self) -> Option<Entry> {
        let at = |time| Version { time: Time(time), ..Version::ZERO };
        let value = |text: &str| Some(text.as_bytes().into());
        let old = Entry::new(value("old"), at(1), None);
        match self {
            Held::Nothing => None,
            Held::Old => Some(old),
            Held::New | Held::Staged => Some(Entry::new(value("new"), at(2), None)),
            Held::Deleted => Some(Entry::new(None, at(3), None)),
            Held::Expired => Some(Entry::new(value("expired"), at(4), Some(Time(5)))),
            Held::Intent => {
                let transaction = TransactionId::new(at(6), Token(0));
                let intent = Intent { transaction, value: value("pending"), expires: None };
                IntentChange::Place(intent).apply(&old, at(7))
            }
        }
    }
}

fn store(read_level: Level) -> KeyValueStore {
    let settings = StoreSettings { vnodes: 4, read_level, ..StoreSettings::default() };
    let handle = StoreHandle::without_threads(open::in_memory(settings));
    let store = KeyValueStore { handle: Arc::new(handle) };
    for name in ["a", "b", "c"] {
        store.add_server(name).unwrap();
    }
    store
}

/// Returns the replicas of `key`, in the order in which a get asks them.
fn replicas(inner: &StoreInner, key: &Key) -> Vec<Arc<Replica>> {
    let nodes = *inner.topology().replicas(key.token());
    let replica = |node: &NodeId| Arc::clone(inner.driver.nodes().get(*node).unwrap());
    nodes.as_slice().iter().map(replica).collect()
}

fn plant(inner: &StoreInner, key: &Key, copies: [Held; 3]) {
    let epoch = inner.topology().epoch();
    for (replica, held) in replicas(inner, key).iter().zip(copies) {
        let Some(entry) = held.entry() else { continue };
        let put = Request::Put { epoch, key: key.clone(), entry, origin: Origin::Client };
        let staged = replica.stage(Time(0), &put).unwrap();
        if held != Held::Staged {
            replica.commit(staged.durability).unwrap();
        }
    }
}

/// Calls `check` with a new key for each combination of copies.
fn for_all_copies(mut check: impl FnMut(Key, [Held; 3])) {
    for first in Held::ALL {
        for second in Held::ALL {
            for third in Held::ALL {
                let copies = [first, second, third];
                check(Key::new(format!("{copies:?}")).unwrap(), copies);
            }
        }
    }
}

fn lookups(replica: &Replica) -> u64 {
    let stats = replica.store().cache_stats();
    stats.hits + stats.misses
}

#[test]
fn both_ways_return_and_repair_the_same() {
    for level in [Level::One, Level::Quorum, Level::All] {
        let (fast, slow) = (store(level), store(level));
        let (fast, slow) = (fast.inner(), slow.inner());
        for_all_copies(|key, copies| {
            plant(fast, &key, copies);
            plant(slow, &key, copies);
            let all_lookups = || replicas(fast, &key).iter().map(|it| lookups(it)).sum::<u64>();
            let before = all_lookups();

            let expected = slow.get_by_operation(key.clone(), CacheMode::Fill).unwrap();
            let found = fast.get(key.clone(), CacheMode::Fill).unwrap();
            assert_eq!(found, expected, "{level:?} {copies:?}");
            assert_eq!(all_lookups(), before + 1, "{level:?} {copies:?}");

            let stored = |inner| -> Vec<_> {
                replicas(inner, &key).iter().map(|it| it.store().peek(&key).unwrap()).collect()
            };
            assert_eq!(stored(fast), stored(slow), "{level:?} {copies:?}");
        });
    }
}

#[test]
fn only_equal_committed_copies_take_the_fast_path() {
    let store = store(Level::Quorum);
    for_all_copies(|key, copies @ [first, second, _]| {
        plant(store.inner(), &key, copies);
        let agreed = store.inner().driver.get_agreed(&key, Level::Quorum, CacheMode::Fill);
        let agree = first == second && ![Held::Staged, Held::Intent].contains(&first);
        assert_eq!(agreed.ok(), agree.then(|| first.entry()), "{copies:?}");
    });
}

#[test]
fn recovering_replica_does_not_vote() {
    let key = Key::new("key").unwrap();
    for recovering in [0, 1] {
        let store = store(Level::Quorum);
        plant(store.inner(), &key, [Held::Old, Held::Old, Held::New]);
        let replicas = replicas(store.inner(), &key);
        replicas[recovering].mark_recovering().unwrap();

        assert_eq!(store.get("key").unwrap().as_deref(), Some(&b"new"[..]));
        assert!(replicas.iter().all(|replica| lookups(replica) <= 1));
    }
}
