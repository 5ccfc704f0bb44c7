use std::collections::BTreeMap;
use std::ptr;

use proptest::prelude::*;

use super::*;
use crate::types::NodeId;

impl Slots {
    /// Returns true if every key can be found, and exactly the keys with a TTL have a stored
    /// expiry.
    pub(in super::super) fn is_whole(&self) -> bool {
        let flagged = self.map.iter().filter(|(_, packed)| packed.at.length & EXPIRES != 0);
        let expiring: Vec<&Key> = flagged.map(|(key, _)| key).collect();
        self.map
            .iter()
            .all(|(key, packed)| self.map.get(key).is_some_and(|found| ptr::eq(found, packed)))
            && expiring.iter().all(|key| self.expiries.contains_key(key))
            && expiring.len() == self.expiries.len()
    }
}

/// Slots of every bit pattern that the WAL allows.
fn slot() -> impl Strategy<Value = Slot> {
    let version = (any::<u64>(), any::<u32>(), any::<u32>());
    let version = version.prop_map(|(time, coordinator, counter)| Version {
        time: Time(time),
        coordinator: NodeId(coordinator),
        counter,
    });
    let expires =
        prop_oneof![2 => Just(None), 1 => any::<u64>().prop_map(Some), 1 => Just(Some(u64::MAX))];
    let at = (any::<u32>(), any::<u32>(), 0..=MAX_RECORD_BYTES as u32);
    let at = at.prop_map(|(segment, offset, length)| Location { segment, offset, length });
    (version, expires, any::<[bool; 3]>(), at).prop_map(
        |(version, expires, [tombstone, has_lineage, has_intent], at)| Slot {
            version,
            expires: expires.map(Time),
            tombstone,
            at,
            has_lineage,
            has_intent,
        },
    )
}

#[derive(Clone, Debug)]
enum Action {
    Insert(usize, Slot),
    Remove(usize),
    Sort,
}

fn action() -> impl Strategy<Value = Action> {
    let key = 0..KEYS;
    prop_oneof![
        3 => (key.clone(), slot()).prop_map(|(key, slot)| Action::Insert(key, slot)),
        2 => key.clone().prop_map(Action::Remove),
        1 => Just(Action::Sort),
    ]
}

/// Pairs of keys that have the same token.
fn twins() -> Vec<Key> {
    let keys = (0_u32..).filter_map(|number| Key::new(number.to_be_bytes()).ok());
    keys.flat_map(|key| [key.ballot(), key]).take(KEYS).collect()
}

const KEYS: usize = 40;

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 512,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    #[ignore = "slow"]
    fn slots_match_btree_map(actions in prop::collection::vec(action(), 0..200)) {
        let keys = twins();
        let (mut slots, mut naive) = (Slots::default(), BTreeMap::new());
        for action in actions {
            match action {
                Action::Insert(k, slot) => {
                    prop_assert_eq!(
                        slots.insert(&keys[k], slot),
                        naive.insert(keys[k].clone(), slot)
                    );
                }
                Action::Remove(k) => {
                    prop_assert_eq!(slots.remove(&keys[k]), naive.remove(&keys[k]))
                }
                Action::Sort => {
                    slots.sort();
                    prop_assert!(
                        slots.sorted(TokenRange::ALL, None).map(|(key, _)| key).eq(naive.keys())
                    );
                }
            }
            prop_assert!(slots.is_whole(), "{:?}", slots);
            prop_assert_eq!(slots.len(), naive.len());
        }
        for key in &keys {
            prop_assert_eq!(slots.get(key), naive.get(key).copied());
        }
        let held: BTreeMap<Key, Slot> =
            slots.within(TokenRange::ALL).map(|(key, slot)| (key.clone(), slot)).collect();
        prop_assert_eq!(held, naive);
    }
}

#[test]
fn expiries_shrink_after_removals() {
    let mut slots = Slots::default();
    let key = |number: u32| Key::new(format!("key{number}")).unwrap();
    let at = Location { segment: 1, offset: 0, length: 30 };
    let slot = Slot {
        version: Version::ZERO,
        expires: Some(Time(1)),
        tombstone: false,
        at,
        has_lineage: false,
        has_intent: false,
    };
    for number in 0..3_000 {
        slots.insert(&key(number), slot);
    }
    for number in 1_200..3_000 {
        slots.remove(&key(number));
    }

    assert!(slots.expiries.capacity() < 1_200 * 4, "{}", slots.expiries.capacity());
    assert!(
        (0..1_200).all(|number| slots
            .get(&key(number))
            .is_some_and(|slot| slot.expires == Some(Time(1))))
    );
}
