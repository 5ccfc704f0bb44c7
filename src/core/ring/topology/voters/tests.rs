//! Tests for choosing voters. Voters are members, their count is odd, and they are spread over the
//! zones.

use proptest::prelude::*;

use super::super::{Stage, Topology};
use super::*;

fn members(nodes: impl IntoIterator<Item = u32>) -> Vec<Member> {
    nodes.into_iter().map(|id| Member::new(NodeId(id), format!("n{id}"), 1)).collect()
}

fn record(voters: &[u32], nodes: &[u32]) -> TopologyRecord {
    TopologyRecord {
        next_node: NodeId(100),
        voters: voters.iter().copied().map(NodeId).collect(),
        members: members(nodes.iter().copied()),
        ..Topology::empty(3, 8).record().clone()
    }
}

fn next(record: &TopologyRecord, dead: &[u32]) -> Option<Vec<u32>> {
    let next = record.next_voters(&|node| !dead.contains(&node.0), &|_| false)?;
    Some(next.into_iter().map(|node| node.0).collect())
}

/// Their count is odd and at most five.
#[test]
fn founding_voters_are_lowest_ids() {
    for (nodes, voters) in [(0, 0), (1, 1), (2, 1), (3, 3), (4, 3), (5, 5), (6, 5), (100, 5)] {
        let shuffled = members((1..=nodes).rev());
        let expected: Vec<_> = (1..=voters).map(NodeId).collect();
        assert_eq!(founding_voters(&shuffled), expected, "of {nodes}");
    }
}

#[test]
fn voters_follow_membership() {
    for (voters, nodes, dead, expected) in [
        (&[][..], &[1, 2, 3][..], &[][..], None),
        (&[1], &[1, 2], &[], None),
        (&[1], &[1, 2, 3], &[], Some(vec![1, 2, 3])),
        (&[3], &[1, 2, 3], &[], Some(vec![1, 2, 3])),
        (&[1], &[1, 2, 3], &[2], None),
        (&[1, 2, 3], &[1, 2, 3, 4], &[], None),
        (&[1, 2, 3], &[1, 2, 3, 4, 5], &[4], None),
        (&[1, 2, 3], &[1, 2, 3, 4, 5], &[], Some(vec![1, 2, 3, 4, 5])),
        // A departed voter is replaced. Failing that, another is dropped: a dead one, or else the
        // highest id.
        (&[1, 2, 3], &[1, 3, 4], &[], Some(vec![1, 3, 4])),
        (&[1, 2, 3], &[1, 3, 4], &[4], Some(vec![1])),
        (&[1, 2, 3], &[1, 3], &[], Some(vec![1])),
        (&[1, 2, 3], &[1, 3], &[1], Some(vec![3])),
        (&[1, 2, 3, 4, 5], &[1, 2, 3, 5, 6], &[6], Some(vec![1, 2, 3])),
        (&[1, 2, 3, 4, 5], &[1, 2, 3, 6], &[2], Some(vec![1, 2, 3])),
        (&[1, 2, 3, 4, 5], &[1, 2, 6, 7], &[2], Some(vec![1, 2, 6])),
        // An even number of voters, which used to be allowed.
        (&[1, 3], &[1, 3], &[1], Some(vec![3])),
        (&[1, 3], &[1, 3], &[], Some(vec![1])),
        // The last voter stays until a replacement is available.
        (&[1], &[2], &[2], None),
        (&[1], &[2], &[], Some(vec![2])),
        (&[1], &[], &[], None),
    ] {
        assert_eq!(
            next(&record(voters, nodes), dead),
            expected,
            "voters {voters:?} of {nodes:?}, dead {dead:?}"
        );
    }
}

/// During a ring change, a leaving voter is replaced at once. A joining node becomes a voter only
/// after it has joined.
#[test]
fn voters_must_be_in_both_rings() {
    let mut changing = record(&[1, 2, 3], &[1, 2, 3, 4]);
    changing.change = Some((Stage::Copying, members([1, 3, 4, 5])));
    assert_eq!(next(&changing, &[]), Some(vec![1, 3, 4]));
    assert_eq!(next(&changing, &[4]), Some(vec![1]), "5 may never come");
}

/// A voter that has lost its vote is dropped like one that leaves. It is not chosen again while it
/// is a member.
#[test]
fn node_with_lost_vote_is_excluded() {
    for (voters, nodes, forgetful, expected) in [
        (&[1, 2, 3][..], &[1, 2, 3, 4][..], &[2][..], Some(vec![1, 3, 4])),
        (&[1, 2, 3], &[1, 2, 3], &[2], Some(vec![1])),
        (&[1], &[1, 2, 3], &[2], None),
        (&[1], &[1, 2, 3, 4], &[2], Some(vec![1, 3, 4])),
        (&[1, 3, 4], &[1, 2, 3, 4], &[2], None),
        (&[1, 2, 3], &[1, 2, 3], &[1, 2], Some(vec![3])),
        (&[1, 2, 3], &[1, 2, 3], &[1, 2, 3], None),
    ] {
        let next =
            record(voters, nodes).next_voters(&|_| true, &|node| forgetful.contains(&node.0));
        let next = next.map(|next| next.into_iter().map(|node| node.0).collect::<Vec<_>>());
        assert_eq!(next, expected, "voters {voters:?} of {nodes:?}, forgetful {forgetful:?}");
    }
}

/// Tries every set of voters with every set of members.
#[test]
fn voters_converge_in_one_step() {
    let subsets = || {
        (0..1_u32 << 6).map(|mask| (1..=6).filter(|node| mask & (1 << (node - 1)) != 0).collect())
    };

    for voters in subsets().filter(|voters: &Vec<u32>| (1..=MAX_VOTERS).contains(&voters.len())) {
        for nodes in subsets().filter(|nodes: &Vec<u32>| !nodes.is_empty()) {
            let mut record = record(&voters, &nodes);
            record.voters = record.next_voters(&|_| true, &|_| false).unwrap_or(record.voters);

            assert_eq!(
                record.next_voters(&|_| true, &|_| false),
                None,
                "from {voters:?} over {nodes:?}"
            );

            let members: Vec<_> = record.members.iter().map(|member| member.id).collect();
            assert!(
                record.voters.iter().all(|voter| members.contains(voter)),
                "from {voters:?} over {nodes:?}"
            );
            assert_eq!(
                record.voters.len(),
                voter_count(members.len()),
                "from {voters:?} over {nodes:?}"
            );
        }
    }
}

/// Returns the members 1, 2 and so on, each in the zone that its letter in `zones` names.
fn zoned_members(zones: &str) -> Vec<Member> {
    let mut members = members(1..=zones.len() as u32);
    for (member, zone) in members.iter_mut().zip(zones.chars()) {
        member.zone = Zone::new(&zone.to_string());
    }
    members
}

#[test]
fn founding_voters_are_spread_over_zones() {
    for (zones, expected) in [
        ("aaabbbccc", &[1, 2, 4, 5, 7][..]),
        ("abcabcabc", &[1, 2, 3, 4, 5]),
        ("abbbbcccc", &[1, 2, 3, 6, 7]),
        ("aabc", &[1, 3, 4]),
    ] {
        let expected: Vec<_> = expected.iter().copied().map(NodeId).collect();
        assert_eq!(founding_voters(&zoned_members(zones)), expected, "{zones}");
    }
}

#[test]
fn voters_are_swapped_to_spread_them() {
    for (voters, zones, dead, expected) in [
        (&[1, 2, 3, 4, 5][..], "aaabbbccc", &[][..], Some(vec![1, 2, 4, 5, 7])),
        // A voter that is down makes room first, and only for a live node.
        (&[1, 2, 3, 4, 5], "aaabbbccc", &[1, 7], Some(vec![2, 3, 4, 5, 8])),
        (&[1, 2, 3, 4, 5], "aaabbbccc", &[7, 8, 9], None),
        // No choice is better, even while a zone is down.
        (&[2, 3, 6, 8, 9], "aaabbbccc", &[], None),
        (&[2, 3, 6, 8, 9], "aaabbbccc", &[1, 2, 3], None),
        (&[1, 2, 4, 5, 6], "aaabbb", &[], None),
        // Voter 5 has left. One voter from each zone would be no live majority.
        (&[1, 2, 3, 4, 5], "aabc", &[3, 4], Some(vec![1, 2, 3])),
    ] {
        let record = TopologyRecord { members: zoned_members(zones), ..record(voters, &[]) };
        assert_eq!(next(&record, dead), expected, "voters {voters:?} of {zones}, dead {dead:?}");
    }
}

/// Returns the number of `voters` in each zone, largest first. A smaller list is a better spread.
fn crowding(voters: &[NodeId], members: &[Member]) -> Vec<usize> {
    let mut sizes: BTreeMap<&Zone, usize> = BTreeMap::new();
    for member in members.iter().filter(|member| voters.contains(&member.id)) {
        *sizes.entry(&member.zone).or_default() += 1;
    }
    let mut sizes: Vec<usize> = sizes.into_values().collect();
    sizes.sort_unstable_by(|one, other| other.cmp(one));
    sizes
}

/// Returns every choice of `count` among `nodes`.
fn choices(nodes: &[NodeId], count: usize) -> impl Iterator<Item = Vec<NodeId>> {
    let masks = (0..1_u32 << nodes.len()).filter(move |mask| mask.count_ones() as usize == count);
    masks.map(|mask| {
        let indices = (0..nodes.len()).filter(|index| mask & (1 << index) != 0);
        indices.map(|index| nodes[index]).collect()
    })
}

/// Up to `max` nodes. The members of a test may lack some of them.
fn some_nodes(max: usize) -> impl Strategy<Value = BTreeSet<NodeId>> {
    prop::collection::btree_set((1..=9_u32).prop_map(NodeId), 0..=max)
}

proptest! {
    #[test]
    fn no_founding_voters_are_spread_better(zones in "[a-d]{1,9}") {
        let members = zoned_members(&zones);
        let nodes: Vec<_> = members.iter().map(|member| member.id).collect();
        let best = choices(&nodes, voter_count(nodes.len()))
            .min_by_key(|choice| (crowding(choice, &members), choice.clone()));
        prop_assert_eq!(Some(founding_voters(&members)), best);
    }

    /// Compares the choice with all others: none is spread better, or as well with fewer newcomers.
    #[test]
    fn next_voters_match_exhaustive_search(
        zones in "[a-d]{1,9}",
        voters in some_nodes(MAX_VOTERS),
        dead in some_nodes(4),
        forgetful in some_nodes(1),
    ) {
        let members = zoned_members(&zones);
        let is_alive = |node| !dead.contains(&node);
        let has_lost_vote = |node| forgetful.contains(&node);
        let choose = |voters: Vec<NodeId>, members: &[Member]| {
            let record = TopologyRecord { voters, members: members.to_vec(), ..record(&[], &[]) };
            record.next_voters(&is_alive, &has_lost_vote).unwrap_or(record.voters)
        };
        let current: Vec<NodeId> = voters.iter().copied().collect();
        let chosen = choose(current.clone(), &members);
        prop_assert_eq!(&choose(chosen.clone(), &members), &chosen, "the choice must be stable");

        // A node that is down may stay only if it would in a cluster without zones.
        let without_zones = choose(current, &zoned_members(&"a".repeat(zones.len())));
        let allowed: Vec<NodeId> = members
            .iter()
            .map(|member| member.id)
            .filter(|node| !has_lost_vote(*node))
            .filter(|node| is_alive(*node) || without_zones.contains(node))
            .collect();
        if voters.is_empty() || allowed.is_empty() {
            prop_assert!(chosen.iter().eq(&voters));
            return Ok(());
        }

        let cost = |choice: &[NodeId]| {
            let newcomers = choice.iter().filter(|node| !voters.contains(node)).count();
            (crowding(choice, &members), newcomers)
        };
        let all: Vec<_> = choices(&allowed, without_zones.len()).collect();
        prop_assert!(all.contains(&chosen), "{:?}", chosen);
        prop_assert_eq!(Some(cost(&chosen)), all.iter().map(|choice| cost(choice)).min());
    }
}
