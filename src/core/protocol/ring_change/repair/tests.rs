use super::*;
use crate::types::rng::Rng;

fn range(first: u64, last: u64) -> TokenRange {
    TokenRange { first: Token(first), last: Token(last) }
}

#[test]
fn cut_parts_cover_range() {
    for (first, last, parts) in
        [(0, u64::MAX, 16), (7, 7, 1), (5, 8, 4), (0, 16, 9), (u64::MAX - 40, u64::MAX, 14)]
    {
        let cuts = cut(&[range(first, last)], 16);
        assert_eq!(cuts.len(), parts, "{first} {last}");
        let flat: Vec<TokenRange> = cuts.iter().flat_map(|part| part.iter().copied()).collect();
        assert_eq!((flat[0].first, flat[flat.len() - 1].last), (Token(first), Token(last)));
        assert!(flat.windows(2).all(|pair| pair[0].last.0 + 1 == pair[1].first.0));
    }
}

#[test]
fn cut_keeps_listed_ranges_whole() {
    let ranges: Vec<TokenRange> = (0..33).map(|index| range(index * 10, index * 10 + 4)).collect();
    let cuts = cut(&ranges, 16);
    assert!(cuts.len() <= 16);
    assert!(cuts.iter().all(|part| part.len() <= 3));
    assert_eq!(cuts.concat(), ranges);
}

/// Returns a repair after its first digests. It has two parts per group on average, in any order,
/// and a few owners have fallen silent or have sent no digest.
fn compared(seed: u64, groups: u64) -> Repair {
    let mut rng = Rng::from_seed(seed);
    let mut repair = Repair { may_raise_floors: true, ..Repair::default() };
    for _ in 0..groups {
        let owners = (0..4).filter(|_| rng.below(4) > 0).map(NodeId).collect();
        let group = OwnerGroup { owners, ranges: Vec::new(), gets_floor: false, tombstones: 0 };
        repair.groups.push(group);
    }

    for token in 0..2 * groups {
        let group = rng.below(groups) as usize;
        let (first, mut part) = new_part(group, Arc::from([range(token, token)])).unwrap();
        for node in 0..4 {
            let tombstones = if rng.below(8) == 0 { rng.below(5) } else { 0 };
            let floors = u128::from(rng.below(8) == 0);
            if rng.below(10) > 0 {
                let digest = RangeDigest { tombstones, floors, ..RangeDigest::default() };
                part.digests.insert(NodeId(node), digest);
            }
        }
        repair.parts.insert(first, part);
    }
    repair
}

/// Returns a group's `tombstones` and `gets_floor`, by searching all parts for each of its owners.
fn naive_choice(repair: &Repair, group: usize) -> (u64, bool) {
    let mut tombstones = 0;
    let mut floors = BTreeSet::new();
    for owner in &repair.groups[group].owners {
        let parts = repair.parts.values().filter(|part| part.group == group);
        let digests: Vec<_> = parts.filter_map(|part| part.digests.get(owner)).collect();
        tombstones = tombstones.max(digests.iter().map(|digest| digest.tombstones).sum());
        floors.insert(digests.iter().map(|digest| digest.floors).sum::<u128>());
    }
    (tombstones, tombstones > 0 || floors.len() > 1)
}

/// The largest case has the groups of about 400 nodes, on which a search per group takes minutes.
#[test]
fn chosen_floors_match_naive_version() {
    let small = (0..200).map(|seed| (seed, 1 + seed % 20));
    for (seed, groups) in small.chain([(1, 100_000)]) {
        let mut repair = compared(seed, groups);
        repair.choose_floors();
        for (index, group) in repair.groups.iter().enumerate().take(20) {
            let choice = (group.tombstones, group.gets_floor);
            assert_eq!(choice, naive_choice(&repair, index), "seed {seed}, group {index}");
        }
    }
}
