use proptest::prelude::*;

use super::*;

fn key(number: u32) -> Key {
    Key::new(number.to_be_bytes()).unwrap()
}

/// Keys whose homes are all among the last few cells and the first few. So they lie behind each other, and around the
/// end. Each has a twin with the same token.
fn crowded() -> Vec<Key> {
    let keys = (0..).map(key).filter(|key| (key.token().0.wrapping_add(4) & 255) < 8);
    keys.flat_map(|key| [key.ballot(), key]).take(KEYS).collect()
}

const KEYS: usize = 3 * CHUNK;

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    /// The map grows over several chunks, and shrinks again.
    #[test]
    fn map_matches_vector(steps in prop::collection::vec((0..KEYS, 0..5_u8), 900)) {
        let keys = crowded();
        let mut map = KeyMap::default();
        let mut naive: Vec<(&Key, usize)> = Vec::new();
        for (step, (k, dice)) in steps.into_iter().enumerate() {
            let key = &keys[k];
            let found = naive.iter().position(|(known, _)| *known == key);
            if dice == 0 || step > 400 {
                prop_assert_eq!(map.remove(key), found.map(|at| naive.swap_remove(at).1));
            } else {
                prop_assert_eq!(*map.get_or_insert_with(key, || step), found.map_or(step, |at| naive[at].1));
                naive.extend(found.is_none().then_some((key, step)));
            }
            prop_assert!(map.iter().map(|(key, value)| (key, *value)).eq(naive.iter().copied()));
            prop_assert_eq!(map.index.iter().filter(|content| **content != EMPTY).count(), naive.len());
            prop_assert_eq!(map.len(), naive.len());
        }
        prop_assert!(naive.iter().all(|(key, value)| map.get(key) == Some(value)));
    }
}

#[test]
fn entry_of_64_bytes_takes_at_most_80() {
    let bytes = |map: &KeyMap<[u8; 32]>| {
        let entries = (map.full.len() * CHUNK + map.last.capacity()) * 64;
        entries + size_of_val(&*map.index) + map.full.capacity() * size_of::<Box<()>>()
    };
    let mut map = KeyMap::default();
    for number in 0..7_000 {
        map.get_or_insert_with(&key(number), || [0; 32]);
        assert!(number < 1_000 || bytes(&map) <= 80 * map.len(), "{} bytes for {number} keys", bytes(&map));
    }
    for number in 1_000..7_000 {
        map.remove(&key(number));
    }
    assert!(bytes(&map) < 90_000, "{}", bytes(&map));
}

#[test]
fn few_changes_do_not_resize_index() {
    let mut map = KeyMap::default();
    (0..769).for_each(|number| _ = map.get_or_insert_with(&key(number), || ()));
    assert_eq!(map.index.len(), 2_048, "it has just grown");
    (0..100).for_each(|number| _ = map.remove(&key(number)));
    assert_eq!(map.index.len(), 2_048);
}

#[test]
fn extraction_leaves_the_other_entries() {
    let mut map = KeyMap::default();
    (0..300).for_each(|number| _ = map.get_or_insert_with(&key(number), || number));
    let extracted = map.extract_if(|_, number| number % 3 > 0);
    assert!(extracted.len() == 200 && extracted.iter().all(|(found, number)| *found == key(*number)));
    assert!((0..300).all(|number| map.get(&key(number)) == (number % 3 == 0).then_some(&number)));
}
