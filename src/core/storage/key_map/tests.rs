use proptest::prelude::*;

use super::*;

fn key(number: u32) -> Key {
    Key::new(number.to_be_bytes()).unwrap()
}

/// Pairs of keys that have the same token.
fn twins() -> Vec<Key> {
    let keys = (0..).map(key);
    keys.flat_map(|key| [key.ballot(), key]).take(KEYS).collect()
}

const KEYS: usize = 192;

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 64,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    /// The map grows, and shrinks again.
    #[test]
    fn map_matches_vector(steps in prop::collection::vec((0..KEYS, 0..5_u8), 900)) {
        let keys = twins();
        let mut map = KeyMap::default();
        let mut naive: Vec<(&Key, usize)> = Vec::new();
        for (step, (k, dice)) in steps.into_iter().enumerate() {
            let key = &keys[k];
            let found = naive.iter().position(|(known, _)| *known == key);
            if dice == 0 || step > 400 {
                prop_assert_eq!(map.remove(key), found.map(|at| naive.swap_remove(at).1));
            } else {
                prop_assert_eq!(
                    *map.get_or_insert_with(key, || step),
                    found.map_or(step, |at| naive[at].1)
                );
                if found.is_none() { naive.push((key, step)); }
            }
            prop_assert!(map.iter().map(|(key, value)| (key, *value)).eq(naive.iter().copied()));
            prop_assert_eq!(map.positions.len(), naive.len());
            prop_assert_eq!(map.len(), naive.len());
        }
        prop_assert!(naive.iter().all(|(key, value)| map.get(key) == Some(value)));
    }
}

#[test]
fn removals_free_memory() {
    let mut map = KeyMap::default();
    (0..1_000).for_each(|number| _ = map.get_or_insert_with(&key(number), || ()));
    (10..1_000).for_each(|number| _ = map.remove(&key(number)));
    assert!(map.entries.capacity() < 100);
    assert!(map.positions.capacity() < 100);
}

#[test]
fn extraction_leaves_the_other_entries() {
    let mut map = KeyMap::default();
    (0..300).for_each(|number| _ = map.get_or_insert_with(&key(number), || number));
    let extracted = map.extract_if(|_, number| number % 3 > 0);
    assert_eq!(extracted.len(), 200);
    assert!(extracted.iter().all(|(found, number)| *found == key(*number)));
    for number in 0..300 {
        let expected = if number % 3 == 0 { Some(&number) } else { None };
        assert_eq!(map.get(&key(number)), expected);
    }
}
