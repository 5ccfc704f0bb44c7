use std::sync::Arc;

use kvsim_core::types::{Entry, Version};

use super::*;

fn members(names: &[&str]) -> Vec<Member> {
    let member = |name: &&str| Member::new(NodeId(u32::from(name.as_bytes()[0])), *name, 16);
    names.iter().map(member).collect()
}

fn id(name: &str) -> NodeId {
    NodeId(u32::from(name.as_bytes()[0]))
}

fn keys(count: u32) -> Vec<Key> {
    (0..count).map(|number| Key::new(number.to_le_bytes()).unwrap()).collect()
}

fn track(before: &[Member], after: &[Member], replicas: u8, keys: &[Key]) -> MoveTracker {
    MoveTracker::new(
        before,
        after,
        replicas,
        &StoredKeys { keys: keys.to_vec(), ..StoredKeys::default() },
    )
}

fn absorb(keys: &[Key], value: Option<&[u8]>) -> Request {
    let version = Version { time: Time(1), coordinator: NodeId(1), counter: 0 };
    let entry = Entry::new(value.map(Arc::from), version, None);
    Request::Absorb {
        epoch: Epoch(1),
        floors: Vec::new(),
        entries: keys.iter().map(|key| (key.clone(), entry.clone())).collect(),
    }
}

#[test]
fn join_flags_unneeded_transfers() {
    let (old, new) = (members(&["a", "b", "c", "d"]), members(&["a", "b", "c", "d", "e"]));
    let keys = keys(500);
    let mut tracker = track(&old, &new, 3, &keys);
    let ring = NaiveRing::new(&new, 3);
    let (gained, rest): (Vec<Key>, Vec<Key>) =
        keys.into_iter().partition(|key| ring.owners(key.token()).contains(id("e")));

    assert_eq!(
        (tracker.expected.minimum, tracker.expected.moved_keys),
        (gained.len() as u64, gained.len() as u64)
    );
    assert!(tracker.expected.modulo_moved > tracker.expected.minimum);

    tracker.on_request(id("e"), &absorb(&gained, Some(b"v")), Time(0));
    tracker.on_request(id("e"), &absorb(&gained, Some(b"v")), Time(0));
    tracker.on_request(id("e"), &absorb(&rest, None), Time(0));

    assert_eq!((tracker.between_others.len(), tracker.caught_up.len()), (0, 0));

    tracker.on_request(id("e"), &absorb(&rest[..2], Some(b"v")), Time(0));
    assert_eq!(tracker.between_others.len(), 2, "it is not to have them");

    // Another node either had the key before, or has no business with it.
    tracker.on_request(id("a"), &absorb(&rest, Some(b"v")), Time(0));
    let had = rest.iter().filter(|key| ring.owners(key.token()).contains(id("a"))).count();

    assert_eq!(tracker.caught_up.len(), had);
    assert_eq!(tracker.between_others.len(), 2 + rest.len() - had);
}

#[test]
fn unneeded_transfers_are_found_among_needed_ones() {
    let (old, new) = (members(&["a", "b", "c", "d"]), members(&["a", "b", "c", "d", "e"]));
    let mut keys = keys(2_000);
    keys.sort_unstable();
    let mut tracker = track(&old, &new, 3, &keys);
    tracker.on_request(id("e"), &absorb(&keys, Some(b"v")), Time(0));
    assert_eq!(tracker.between_others.len() as u64, 2_000 - tracker.expected.minimum);
}

#[test]
fn removal_flags_unneeded_transfers() {
    let (old, new) = (members(&["a", "b", "c", "d"]), members(&["a", "b", "c"]));
    let keys = keys(500);
    let mut tracker = track(&old, &new, 2, &keys);
    let (before, after) = (NaiveRing::new(&old, 2), NaiveRing::new(&new, 2));
    let heir_of = |key: &Key| {
        let gained = after.owners(key.token()).without(&before.owners(key.token()));
        gained.as_slice().first().copied()
    };

    assert_eq!(
        tracker.expected.minimum,
        keys.iter().filter(|key| heir_of(key).is_some()).count() as u64
    );

    for key in &keys {
        if let Some(heir) = heir_of(key) {
            tracker.on_request(heir, &absorb(std::slice::from_ref(key), Some(b"v")), Time(0));
        }
    }

    assert_eq!((tracker.between_others.len(), tracker.caught_up.len()), (0, 0));

    let unmoved = keys.iter().find(|key| heir_of(key).is_none()).unwrap();
    let owners = before.owners(unmoved.token());
    let stranger =
        ["a", "b", "c"].map(id).into_iter().find(|node| !owners.contains(*node)).unwrap();
    tracker.on_request(stranger, &absorb(std::slice::from_ref(unmoved), Some(b"v")), Time(0));

    assert_eq!(tracker.between_others.len(), 1);
}

#[test]
fn new_primaries_match_naive_count() {
    let five = ["a", "b", "c", "d", "e"];
    let keys = keys(5_000);
    for (old, new) in [(&five[..4], &five[..]), (&five[..], &five[1..]), (&five[..], &five[3..])] {
        let [before, after] = [old, new].map(|names| NaiveRing::new(&members(names), 1));
        let is_moved = |key: &&Key| before.owners(key.token()) != after.owners(key.token());
        let by_modulo =
            |names: &[&str], key: &Key| id(names[(key.token().0 % names.len() as u64) as usize]);
        let would_move = |key: &&Key| by_modulo(old, key) != by_modulo(new, key);
        let expected = NewPrimaries {
            keys: 5_000,
            on_ring: keys.iter().filter(is_moved).count() as u64,
            by_modulo: keys.iter().filter(would_move).count() as u64,
        };
        assert_eq!(
            track(&members(old), &members(new), 3, &keys).expected.new_primaries,
            Some(expected)
        );
    }
    // As in every textbook: of 4 to 5 nodes four keys of five, where a ring moves one.
    let grown =
        track(&members(&five[..4]), &members(&five), 3, &keys).expected.new_primaries.unwrap();

    assert!((3_900..4_100).contains(&grown.by_modulo), "{grown:?}");
    assert!(grown.on_ring < 1_500, "{grown:?}");
}

#[test]
fn grouped_counts_match_count_by_key() {
    let names = ["a", "b", "c", "d", "e", "f"];
    let keys = keys(2_000);

    for (old, new, replicas) in
        [(0, 1, 3), (1, 0, 3), (2, 3, 3), (3, 2, 3), (4, 5, 3), (6, 4, 2), (6, 3, 1)]
    {
        let [old, new] =
            [old, new].map(|nodes| MemberSet::new(&members(&names[..nodes]), replicas));
        let (mut moved_keys, mut minimum, mut modulo_moved) = (0, 0, 0);
        for key in &keys {
            let (before, after) = (old.ring.owners(key.token()), new.ring.owners(key.token()));
            moved_keys += u64::from(gained(before, after) + gained(after, before) > 0);
            minimum += gained(before, after);
            modulo_moved += gained(old.by_modulo(key), new.by_modulo(key));
        }
        let moves = old.moves_to(&new, &keys);
        assert_eq!(
            (moves.moved_keys, moves.minimum, moves.modulo_moved),
            (moved_keys, minimum, modulo_moved)
        );
    }
}

#[test]
fn primary_comparison_skips_trivial_cases() {
    let compared = |old: &[&str], new: &[&str], replicas, count| {
        track(&members(old), &members(new), replicas, &keys(count)).expected.new_primaries.is_some()
    };

    assert!(compared(&["a", "b"], &["a", "b", "c"], 2, 100));
    assert!(!compared(&["a", "b"], &["a", "b", "c"], 3, 100), "each has every key");
    assert!(!compared(&["a", "b"], &["a", "b", "c"], 2, 99), "chance decides");
    assert!(!compared(&["a"], &["a", "b"], 1, 100), "half of them, either way");
    assert!(!compared(&["a"], &[], 1, 100));
}

#[test]
fn modulo_placement_follows_name_order() {
    let modulo = MemberSet::new(&members(&["c", "a", "b"]), 2);
    for key in keys(20) {
        let first = (key.token().0 % 3) as usize;
        let expected: Replicas =
            [["a", "b"], ["b", "c"], ["c", "a"]][first].map(id).into_iter().collect();
        assert_eq!(modulo.by_modulo(&key), expected);
    }

    assert!(MemberSet::new(&[], 2).by_modulo(&keys(1)[0]).is_empty());
    assert_eq!(MemberSet::new(&members(&["a"]), 3).by_modulo(&keys(1)[0]).len(), 1);
}

#[test]
fn expired_value_counts_only_if_it_arrives_before_its_tombstone() {
    let keys = keys(1);
    let tombstone = absorb(&keys, None);
    let mut value = absorb(&keys, Some(b"v"));
    let Request::Absorb { entries, .. } = &mut value else { unreachable!() };
    let expiring = Entry::new(entries[0].1.value.clone(), entries[0].1.version, Some(Time(2)));
    *entries = [(keys[0].clone(), expiring)].into();

    for (requests, expired) in [([&value, &tombstone], 1), ([&tombstone, &value], 0)] {
        let mut tracker = track(&members(&["a", "b"]), &members(&["a", "b", "c"]), 3, &[]);
        for request in requests {
            tracker.on_request(id("c"), request, Time(3));
        }
        assert_eq!(tracker.expired.len(), expired);
    }
}
