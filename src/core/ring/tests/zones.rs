//! Checks placement over zones against the rule as it is documented, and against the naive ring.

use super::*;

/// Like [`members`], in up to four zones of any sizes.
fn members_in_zones() -> impl Strategy<Value = Vec<Member>> {
    (members(), prop::collection::vec(zone(), 8)).prop_map(|(members, zones)| {
        members.into_iter().zip(zones).map(|(member, zone)| Member { zone, ..member }).collect()
    })
}

fn zone() -> impl Strategy<Value = Zone> {
    prop::sample::select(vec!["a", "a", "b", "b", "c", "d"]).prop_map(Zone::new)
}

fn zone_of(members: &[Member], node: NodeId) -> &Zone {
    &members.iter().find(|member| member.id == node).expect("a member").zone
}

/// Applies the rule step by step.
fn by_the_rule(ring: &Ring, members: &[Member], token: Token, replicas: u8) -> Replicas {
    let (before, after): (Vec<_>, Vec<_>) = ring.tokens().partition(|(at, _)| *at < token);
    let mut clockwise = Vec::new();
    for (_, node) in after.into_iter().chain(before) {
        if !clockwise.contains(&node) {
            clockwise.push(node);
        }
    }

    let rank = |position: usize| {
        let zone = zone_of(members, clockwise[position]);
        clockwise[..position].iter().filter(|node| zone_of(members, **node) == zone).count()
    };
    let mut positions: Vec<usize> = (0..clockwise.len()).collect();
    positions.sort_by_key(|&position| (rank(position), position));
    positions.truncate(replicas.into());
    positions.sort_unstable();
    positions.into_iter().map(|position| clockwise[position]).collect()
}

proptest! {
    #![proptest_config(config(128))]

    #[test]
    fn both_rings_follow_the_rule(members in members_in_zones(), replicas in 1_u8..=7) {
        let ring = Ring::from_members(&members, replicas);
        let naive = NaiveRing::new(&members, replicas);
        for token in borders(&[&ring]) {
            let expected = by_the_rule(&ring, &members, token, replicas);
            prop_assert_eq!(ring.owners(token), &expected);
            prop_assert_eq!(naive.owners(token), expected);
        }
    }

    /// A zone is two replicas behind another only if it has no further node.
    #[test]
    fn replicas_spread_as_evenly_as_zones_allow(
        members in members_in_zones(),
        replicas in 1_u8..=7,
    ) {
        for (_, owners) in Ring::from_members(&members, replicas).ranges() {
            let replicas_in = |zone: &Zone| {
                owners.as_slice().iter().filter(|node| zone_of(&members, **node) == zone).count()
            };
            let most = members.iter().map(|member| replicas_in(&member.zone)).max().unwrap_or(0);
            for spare in members.iter().filter(|member| !owners.contains(member.id)) {
                prop_assert!(replicas_in(&spare.zone) + 1 >= most, "{:?}", owners);
            }
        }
    }

    /// Read backwards, this says that a removal moves only the copies of the node that leaves.
    #[test]
    fn only_the_joiner_gains_copies(
        members in members_in_zones(),
        zone in zone(),
        vnodes in 1_u16..=24,
        replica_count in 1_u8..=7,
    ) {
        let mut joined = members.clone();
        joined.push(Member { zone, ..member(77, "newcomer", vnodes) });
        let before = Ring::from_members(&members, replica_count);
        for moved in before.diff(&Ring::from_members(&joined, replica_count)) {
            prop_assert_eq!(moved.new.without(&moved.old), replicas(&[77]));
        }
        check_diff(&members, &joined, replica_count, &[])?;
    }

    #[test]
    fn primary_is_never_skipped(members in members_in_zones(), replicas in 1_u8..=7) {
        let all = Ring::from_members(&members, replicas);
        let first = Ring::from_members(&members, 1);
        for token in borders(&[&all]) {
            prop_assert!(all.owners(token).as_slice().starts_with(first.owners(token).as_slice()));
        }
    }
}

/// Returns the percentages of the ring that have no quorum, and no replica, without `dead`.
fn outage(nodes: u32, zones: usize, dead: &[u32]) -> [f64; 2] {
    let members: Vec<_> = (1..=nodes)
        .zip(Zone::lettered().take(zones).cycle())
        .map(|(id, zone)| Member { zone, ..member(id, &format!("node{id}"), 128) })
        .collect();

    let mut percentages = [0.0; 2];
    for (range, owners) in Ring::from_members(&members, 3).ranges() {
        let percent = 100.0 * (range.last.0 - range.first.0) as f64 / u64::MAX as f64;
        let alive = owners.without(&replicas(dead)).len();
        percentages[0] += if alive < 2 { percent } else { 0.0 };
        percentages[1] += if alive == 0 { percent } else { 0.0 };
    }
    percentages
}

#[test]
fn zones_help_only_against_failures_within_one_zone() {
    let one_zone = &[1, 4, 7, 10][..];
    for (nodes, zones, dead, expected) in [
        (12, 1, one_zone, [24.9, 2.0]),
        (12, 3, one_zone, [0.0, 0.0]),
        (6, 1, &[1, 2], [19.4, 0.0]),
        (6, 3, &[1, 2], [22.7, 0.0]),
    ] {
        let found = outage(nodes, zones, dead);
        let is_near = found.iter().zip(expected).all(|(one, other)| (one - other).abs() <= 0.2);
        assert!(is_near, "{nodes} nodes in {zones} zones: {found:?}");
    }
}

#[test]
fn node_without_a_zone_joins_the_smallest() {
    let mut ring = Ring::default();
    for (name, zone) in [("n1", "west"), ("n2", "north"), ("n3", "north"), ("n4", "east")] {
        assert!(ring.add_node_in_zone(name, 1.0, zone));
    }
    assert!(ring.add_node("n5", 1.0));
    assert!(ring.add_node("n6", 1.0));
    assert_eq!(["n5", "n6", "n7"].map(|name| ring.zone(name)), [Some("east"), Some("west"), None]);
}

#[test]
fn node_never_changes_its_zone() {
    let mut ring = Ring::new(["n1", "n2"]);
    assert!(ring.add_node_in_zone("n3", 1.0, "b"));
    assert!(!ring.add_node_in_zone("n3", 1.0, "c"));
    assert!(ring.remove_node("n2"));
    let ring = ring.with_replicas(2).with_vnodes(8);
    assert_eq!(["n1", "n3"].map(|name| ring.zone(name)), [Some("a"), Some("b")]);
}
