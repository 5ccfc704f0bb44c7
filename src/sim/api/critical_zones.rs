//! Detects a ring change that defeats the zones.
//!
//! A zone is *critical* if it holds a quorum of some range's replicas, because that range then has
//! no quorum without the zone. Whether a ring has such a zone depends only on the sizes of its
//! zones. So either all ranges have a critical zone, or none has.

use std::collections::{BTreeMap, BTreeSet};

use kvsim_core::ring::{Member, Ring, Zone};
use kvsim_core::types::{Level, NodeId};

use super::zone_layout::zone_sizes;

/// Returns the critical zones of the members `after` a change, sorted by name. Returns none if
/// there was a critical zone `before` too.
pub(super) fn newly_critical_zones(
    before: &[Member],
    after: &[Member],
    replicas: u8,
) -> Vec<String> {
    // An empty cluster, or one in a single zone, has no protection to lose.
    if zone_sizes(before).len() < 2 || !critical_zones(before, replicas).is_empty() {
        return Vec::new();
    }
    critical_zones(after, replicas).into_iter().map(Zone::to_string).collect()
}

fn critical_zones(members: &[Member], replicas: u8) -> BTreeSet<&Zone> {
    let zone_of: BTreeMap<NodeId, &Zone> =
        members.iter().map(|member| (member.id, &member.zone)).collect();

    let mut critical = BTreeSet::new();
    for (_, owners) in Ring::from_members(members, replicas).ranges() {
        let zones = owners.as_slice().iter().map(|node| zone_of[node]);
        for zone in zones.clone() {
            let replicas_in_zone = zones.clone().filter(|other| *other == zone).count();
            if replicas_in_zone >= Level::Quorum.need(owners.len()) {
                critical.insert(zone);
            }
        }
    }
    critical
}

#[cfg(test)]
mod tests {
    use kvsim_core::ring::naive::NaiveRing;
    use proptest::prelude::*;

    use super::*;

    /// Returns one member for each letter of `zones`, in that zone.
    fn members(zones: &str) -> Vec<Member> {
        let member = |(id, zone): (u32, char)| Member {
            zone: Zone::new(&zone.to_string()),
            ..Member::new(NodeId(id), format!("node{id}"), 4)
        };
        (1..).zip(zones.chars()).map(member).collect()
    }

    #[test]
    fn only_a_new_quorum_in_one_zone_counts() {
        for (before, after, replicas, expected) in [
            ("bc", "bcb", 3, &["b"][..]),
            ("aabbc", "aabb", 3, &["a", "b"]),
            ("ab", "a", 3, &["a"]),
            ("aab", "aa", 2, &["a"]),
            ("aaabbc", "aaabc", 5, &["a"]),
            ("bc", "bca", 3, &[]),
            ("abc", "bc", 3, &[]),
            ("aab", "aabb", 3, &[]),
            ("aaa", "aaab", 3, &[]),
            ("", "b", 3, &[]),
        ] {
            let zones = newly_critical_zones(&members(before), &members(after), replicas);
            assert_eq!(zones, expected, "{before} to {after}, {replicas} replicas");
        }
    }

    /// Compares each range of the naive rings before and after the change.
    fn naive_model(before: &[Member], after: &[Member], replicas: u8) -> Vec<String> {
        let quorum_zone = |members: &[Member], token| {
            let owners = NaiveRing::new(members, replicas).owners(token);
            let mut holders = members.to_vec();
            holders.retain(|member| owners.contains(member.id));
            let (zone, _) =
                zone_sizes(&holders).into_iter().find(|(_, size)| 2 * size > owners.len())?;
            Some(zone.to_string())
        };

        let rings = [before, after].map(|members| Ring::from_members(members, replicas));
        let mut zones = BTreeSet::new();
        for (token, _) in rings.iter().flat_map(Ring::tokens) {
            if quorum_zone(before, token).is_none() {
                zones.extend(quorum_zone(after, token));
            }
        }
        zones.into_iter().collect()
    }

    proptest! {
        #[test]
        fn joins_and_removals_match_naive_model(
            zones in "[a-d]{2,8}",
            changed in 1..=3_usize,
            replicas in 1..=5_u8,
        ) {
            let larger = members(&zones);
            let smaller = &larger[changed.min(larger.len() - 1)..];
            for (before, after) in [(&larger[..], smaller), (smaller, &larger[..])] {
                prop_assert_eq!(
                    newly_critical_zones(before, after, replicas),
                    naive_model(before, after, replicas)
                );
            }
        }
    }
}
