use proptest::prelude::*;

use super::*;

/// Few values, so that incarnations and heartbeats often collide. Each heartbeat has one epoch and
/// one condition.
fn records() -> impl Strategy<Value = MemberRecord> {
    let state = prop_oneof![
        Just(MemberState::Up),
        Just(MemberState::Suspect),
        Just(MemberState::Down),
        Just(MemberState::Left)
    ];
    (0..3u64, 0..3u64, state, any::<bool>()).prop_map(|(incarnation, heartbeat, state, removed)| {
        MemberRecord {
            incarnation,
            heartbeat,
            state,
            removed,
            epoch: Epoch(heartbeat * 10 + incarnation),
            condition: DataHealth {
                has_foreign_data: heartbeat == 1,
                recovering: incarnation == 1,
                lost_vote: heartbeat == 2,
            },
        }
    })
}

fn merged(mut a: MemberRecord, b: MemberRecord) -> MemberRecord {
    a.merge(&b);
    a
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::with_cases(3_000)
    })]

    #[test]
    fn merge_is_commutative_associative_idempotent(a in records(), b in records(), c in records()) {
        prop_assert_eq!(merged(a, b), merged(b, a));
        prop_assert_eq!(merged(merged(a, b), c), merged(a, merged(b, c)));
        prop_assert_eq!(merged(a, a), a);
    }

    /// A record without news does not change a live member. After a merge, neither input has news
    /// for the result.
    #[test]
    fn has_news_agrees_with_merge(a in records(), b in records()) {
        let both = merged(a, b);
        prop_assert!(!a.has_news_for(&both));
        prop_assert!(!b.has_news_for(&both));
        if !b.has_news_for(&a) && !a.removed {
            prop_assert_eq!(both, a);
        }
        if b.has_news_for(&a) {
            prop_assert_ne!(both, a);
        }
    }

    #[test]
    fn update_round_trips(record in records(), node: u32, first_hand: bool) {
        let first_hand = first_hand && record.state == MemberState::Suspect && !record.removed;
        let state = if record.removed { MemberState::Down } else { record.state };
        let update = MemberUpdate {
            node: NodeId(node),
            record: MemberRecord { state, ..record },
            first_hand,
        };
        let bytes = postcard::to_vec(&update).unwrap();
        prop_assert_eq!(postcard::from_bytes::<MemberUpdate>(&bytes).unwrap(), update);
    }
}

#[test]
fn removal_overrides_any_incarnation() {
    let removed = MemberRecord { removed: true, ..MemberRecord::default() };
    let reborn = MemberRecord { incarnation: u64::MAX, ..MemberRecord::default() };
    assert!(merged(reborn, removed).removed);
    assert!(merged(removed, reborn).removed);
    assert!(removed.has_news_for(&reborn));
    assert!(!reborn.has_news_for(&removed));
}

#[test]
fn unknown_state_is_rejected() {
    let written: EncodedUpdate = (NodeId(1), 1, 1, Epoch(1), 6);
    assert_eq!(MemberUpdate::try_from(written), Err("unknown member state"));
}
