//! Compares fair shares with what real rings give.

use kvsim_core::ring::Ring;
use kvsim_core::types::NodeId;

use super::*;
use crate::api::zone_layout::ZoneLayout;

#[test]
fn only_node_of_a_zone_holds_every_key() {
    let nodes: Vec<_> = "abbbbcccc".chars().map(|zone| (1.0, zone)).collect();
    let shares = fair_shares(&nodes, 3);
    assert_eq!(shares[0], 1.0 / 3.0);
    assert!(shares[1..].iter().all(|share| *share == 1.0 / 12.0), "{shares:?}");
}

/// With many virtual nodes, little chance remains. Unequal zones that compete for a replica are
/// left out: the ring skips a large zone more often, as it does a heavy node.
#[test]
fn fine_ring_gives_each_node_its_fair_share() {
    for (layout, nodes, replica_counts) in [
        ("2", 6, &[1, 2, 3, 4, 5][..]),
        ("3", 9, &[1, 2, 3, 4, 5]),
        ("4", 8, &[1, 2, 3, 4, 5]),
        ("1,4,4", 9, &[1, 3, 4, 5]),
        ("1,5", 6, &[1, 2, 3, 4, 5]),
        ("2,4", 6, &[1, 2, 3, 4, 5]),
    ] {
        let zones = layout.parse::<ZoneLayout>().unwrap().zones();
        let member =
            |(id, zone)| Member { zone, ..Member::new(NodeId(id), format!("n{id}"), 1_024) };
        let members: Vec<Member> = (0..nodes).zip(zones).map(member).collect();

        for &replicas in replica_counts {
            let ring = Ring::from_members(&members, replicas);
            let fair_shares = fair_shares_of_members(&members, replicas.into());
            for (member, fair) in members.iter().zip(fair_shares) {
                let held = ring.ranges().filter(|(_, owners)| owners.contains(member.id));
                let hashes: f64 =
                    held.map(|(range, _)| (range.last.0 - range.first.0) as f64).sum();
                let load = hashes / u64::MAX as f64 / f64::from(replicas) / fair;
                assert!((0.9..1.1).contains(&load), "{layout}, {replicas} replicas: {load}");
            }
        }
    }
}
