use std::collections::BTreeMap;
use std::ptr;

use proptest::prelude::*;

use super::*;
use crate::types::NodeId;

impl Slots {
    /// Whether every key can be found, and expiries are kept of those keys that have one, and of no others.
    pub(in super::super) fn is_whole(&self) -> bool {
        let buckets = || (0..self.buckets.len()).filter_map(|position| Some((position, self.bucket(position)?)));
        let flagged = buckets().filter(|(_, (_, packed))| packed.at.length & EXPIRES != 0);
        let expiring: Vec<&Key> = flagged.map(|(_, (key, _))| key).collect();
        buckets().all(|(position, (key, _))| self.position(key) == position)
            && buckets().count() == self.len
            && self.len <= self.buckets.len() / 4 * 3
            && expiring.iter().all(|key| self.expiries.contains_key(key))
            && expiring.len() == self.expiries.len()
    }
}

/// Slots of every bit pattern that the log allows.
fn slot() -> impl Strategy<Value = Slot> {
    let version = (any::<u64>(), any::<u32>(), any::<u32>());
    let version = version.prop_map(|(time, coordinator, counter)| Version {
        time: Time(time),
        coordinator: NodeId(coordinator),
        counter,
    });
    let expires = prop_oneof![2 => Just(None), 1 => any::<u64>().prop_map(Some), 1 => Just(Some(u64::MAX))];
    let at = (any::<u32>(), any::<u32>(), 0..=MAX_RECORD_BYTES as u32);
    let at = at.prop_map(|(segment, offset, length)| Location { segment, offset, length });
    (version, expires, any::<[bool; 3]>(), at, any::<u32>()).prop_map(
        |(version, expires, [tombstone, has_lineage, has_intent], at, cached)| Slot {
            version,
            expires: expires.map(Time),
            tombstone,
            at,
            has_lineage,
            has_intent,
            cached: CacheIndex(cached),
        },
    )
}

#[derive(Clone, Debug)]
enum Action {
    Insert(usize, Slot),
    Remove(usize),
    SetCached(usize, u32),
    Sort,
}

fn action() -> impl Strategy<Value = Action> {
    let key = 0..KEYS;
    prop_oneof![
        3 => (key.clone(), slot()).prop_map(|(key, slot)| Action::Insert(key, slot)),
        2 => key.clone().prop_map(Action::Remove),
        1 => (key, any::<u32>()).prop_map(|(key, place)| Action::SetCached(key, place)),
        1 => Just(Action::Sort),
    ]
}

/// Keys whose homes, in as many buckets as they ever have, are all among the last few and the first few: so they lie
/// behind each other, and around the end.
fn crowded() -> Vec<Key> {
    let keys = (0_u32..).filter_map(|number| Key::new(number.to_be_bytes()).ok());
    keys.filter(|key| (key.token().0.wrapping_add(4) & 63) < 8).take(KEYS).collect()
}

const KEYS: usize = 40;

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn slots_match_btree_map(actions in prop::collection::vec(action(), 0..200)) {
        let keys = crowded();
        let (mut slots, mut naive) = (Slots::default(), BTreeMap::new());
        for action in actions {
            match action {
                Action::Insert(k, slot) => {
                    prop_assert_eq!(slots.insert(&keys[k], slot), naive.insert(keys[k].clone(), slot));
                }
                Action::Remove(k) => prop_assert_eq!(slots.remove(&keys[k]), naive.remove(&keys[k])),
                Action::SetCached(k, place) => {
                    slots.set_cached(&keys[k], CacheIndex(place));
                    naive.entry(keys[k].clone()).and_modify(|slot| slot.cached = CacheIndex(place));
                }
                Action::Sort => {
                    slots.sort();
                    prop_assert!(slots.sorted(TokenRange::ALL, None).map(|(key, _)| key).eq(naive.keys()));
                }
            }
            prop_assert!(slots.is_whole(), "{:?}", slots);
            prop_assert_eq!(slots.len, naive.len());
        }
        for key in &keys {
            prop_assert_eq!(slots.get(key), naive.get(key).copied());
        }
        let held: BTreeMap<Key, Slot> = slots.within(TokenRange::ALL).map(|(key, slot)| (key.clone(), slot)).collect();
        prop_assert_eq!(held, naive);
    }
}

#[test]
fn prefetch_address_finds_most_keys() {
    let addresses = LineAddresses::new(3);
    let mut slots = Slots::new(addresses.clone(), 1);
    let (version, at) = (Version::ZERO, Location { segment: 0, offset: 0, length: 1 });
    let slot = Slot {
        version,
        expires: None,
        tombstone: false,
        at,
        cached: CacheIndex::NONE,
        has_lineage: false,
        has_intent: false,
    };
    for number in 0..100_u64 {
        let key = Key::new(number.to_string()).unwrap();
        slots.insert(&key, slot);
        let is_at_home = |line: &&CacheLine<Option<Bucket>>| {
            line.0.as_ref().is_some_and(|(key, _)| ptr::from_ref(*line).cast() == addresses.address(1, key.token().0))
        };
        let at_home = slots.buckets.iter().filter(is_at_home);
        assert!(at_home.count() * 2 > slots.len, "most keys are at home, after {number}");
    }
    assert!(addresses.address(0, 7).is_null() && addresses.address(2, 7).is_null(), "those of other shards");
}

/// Removing and reinserting a few keys does not resize the buckets.
#[test]
fn buckets_shrink_after_removals() {
    let mut slots = Slots::default();
    let key = |number: u32| Key::new(format!("key{number}")).unwrap();
    let at = Location { segment: 1, offset: 0, length: 30 };
    let slot = Slot {
        version: Version::ZERO,
        expires: Some(Time(1)),
        tombstone: false,
        at,
        cached: CacheIndex::NONE,
        has_lineage: false,
        has_intent: false,
    };
    for number in 0..3_000 {
        slots.insert(&key(number), slot);
    }
    let full = slots.buckets.len();
    for number in 1_200..3_000 {
        slots.remove(&key(number));
    }
    assert!(slots.buckets.len() < full);
    assert!(slots.expiries.capacity() < 1_200 * 4, "{}", slots.expiries.capacity());
    let few = slots.buckets.len();
    for number in 0..100 {
        slots.remove(&key(number));
        assert_eq!(slots.buckets.len(), few);
    }
    for number in 0..100 {
        slots.insert(&key(number), slot);
    }
    assert_eq!(slots.buckets.len(), few);
    assert!((0..1_200).all(|number| slots.get(&key(number)).is_some_and(|slot| slot.expires == Some(Time(1)))));
}
