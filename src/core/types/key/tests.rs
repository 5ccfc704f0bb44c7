use std::mem::size_of;

use proptest::prelude::*;

use xxhash_rust::xxh3::xxh3_64;

use super::*;

#[test]
fn inline_key_adds_no_size() {
    assert_eq!(size_of::<KeyBytes>(), 24);
    assert_eq!(size_of::<Option<Key>>(), size_of::<Key>());
}

#[test]
fn keys_up_to_short_len_are_inline() {
    for length in [1, SHORT_LEN - 1, SHORT_LEN, SHORT_LEN + 1, Key::MAX_LEN] {
        let bytes = vec![0; length];
        let key = Key::new(&bytes).unwrap();
        assert_eq!(key.bytes(), bytes);
        assert_eq!(matches!(key.bytes, KeyBytes::Short { .. }), length <= SHORT_LEN);
    }
    assert_eq!(Key::new([]), Err(LimitError::Key { len: 0, max: 1_024 }));
    assert_eq!(Key::new([0; 1_025]), Err(LimitError::Key { len: 1_025, max: 1_024 }));
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    /// Trailing zeros are part of a key. They must not be confused with the zero padding of a short
    /// key.
    #[test]
    fn keys_order_by_token_then_bytes(
        one in prop::collection::vec(0..2u8, 1..30),
        other in prop::collection::vec(0..2u8, 1..30),
    ) {
        let (a, b) = (Key::new(&one).unwrap(), Key::new(&other).unwrap());
        prop_assert_eq!(a == b, one == other);
        prop_assert_eq!(a.cmp_bytes(&b), one.cmp(&other));
        // A ballot comes right after its key.
        prop_assert_eq!(a.ballot().cmp_bytes(&b), (&one, BALLOT).cmp(&(&other, CLIENT)));
        prop_assert_eq!(a.ballot().bytes().to_vec(), one.clone());
        prop_assert_eq!(a.cmp(&b), (xxh3_64(&one), &one).cmp(&(xxh3_64(&other), &other)));
        prop_assert_eq!(format!("{:?}", a.bytes), format!("{one:?}"));
    }
}
