//! Checks the placement invariants (RING-1 to RING-5) against the naive ring. `topology/tests.rs`
//! checks the plans.

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::sample::subsequence;
use proptest::test_runner::FileFailurePersistence;

use super::naive::NaiveRing;
use super::*;

mod zones;

fn config(cases: u32) -> ProptestConfig {
    let regressions = Box::new(FileFailurePersistence::Direct("tests/regressions/ring.txt"));
    ProptestConfig { cases, failure_persistence: Some(regressions), ..ProptestConfig::default() }
}

fn member(id: u32, name: &str, vnodes: u16) -> Member {
    Member::new(NodeId(id), name, vnodes)
}

/// `nodes` members of `vnodes` tokens each, called `<name>0`, `<name>1` and so on.
fn cluster(name: &str, nodes: u32, vnodes: u16) -> Vec<Member> {
    (0..nodes).map(|id| member(id, &format!("{name}{id}"), vnodes)).collect()
}

fn replicas(nodes: &[u32]) -> Replicas {
    nodes.iter().copied().map(NodeId).collect()
}

/// Up to eight members with random weights and ids in any order, as after joins and departures.
fn members() -> impl Strategy<Value = Vec<Member>> {
    let names: Vec<&str> = vec!["a", "b", "c", "d", "e", "A", "node-1", "node-10"];
    let drawn = subsequence(names, 0..=8).prop_shuffle();
    (drawn, prop::collection::vec(1_u16..=24, 8)).prop_map(|(names, vnodes)| {
        names
            .iter()
            .zip(vnodes)
            .zip(0..)
            .map(|((name, vnodes), id)| member(id, name, vnodes))
            .collect()
    })
}

/// Tokens of four members, crowded at both ends of the ring so that they often collide, are
/// adjacent, or equal 0 or `u64::MAX`.
fn crowded() -> impl Strategy<Value = Vec<(Token, usize)>> {
    let token = prop_oneof![0..6_u64, (u64::MAX - 5)..=u64::MAX, Just(1 << 63)];
    prop::collection::vec((token.prop_map(Token), 0..4_usize), 0..20)
}

/// Returns the range boundaries and their neighbouring tokens.
fn borders(rings: &[&Ring]) -> Vec<Token> {
    let tokens = rings.iter().flat_map(|ring| ring.tokens()).map(|(token, _)| token.0);
    let beside = tokens.flat_map(|token| [token.wrapping_sub(1), token, token.wrapping_add(1)]);
    beside.chain([0, u64::MAX]).map(Token).collect::<BTreeSet<_>>().into_iter().collect()
}

fn find(moves: &[RangeMove], token: Token) -> Option<&RangeMove> {
    moves.iter().find(|moved| moved.range.contains(token))
}

// The ring does not depend on the join order (RING-1).

/// If these tokens change, the hash version must too, because keys in existing clusters would move.
#[test]
fn tokens_are_pinned() {
    let ring = Ring::from_members(&[member(1, "node1", 2), member(2, "A", 1)], 1);
    let tokens: Vec<_> = ring.tokens().map(|(token, node)| (token.0, node.0)).collect();
    assert_eq!(
        tokens,
        [(6103015087786304694, 2), (7812143974691317952, 1), (8557237087023303560, 1)]
    );
}

#[test]
fn adding_vnodes_keeps_existing_tokens() {
    let light: BTreeSet<_> = Ring::from_members(&[member(1, "a", 10)], 1).tokens().collect();
    let heavy: BTreeSet<_> = Ring::from_members(&[member(1, "a", 20)], 1).tokens().collect();
    assert!(light.is_subset(&heavy));
    assert_eq!((light.len(), heavy.len()), (10, 20));
}

#[test]
fn members_with_one_name_all_get_keys() {
    let mut members = [
        member(1, "cache", 8),
        member(2, "cache", 8),
        member(3, "cache", 8),
        member(4, "spare", 8),
    ];
    let ring = Ring::from_members(&members, 4);
    assert_eq!(ring.tokens().count(), 4 * 8);
    assert!(ring.ranges().all(|(_, owners)| owners.len() == 4));

    members.reverse();
    assert_eq!(Ring::from_members(&members, 4), ring);
}

#[test]
fn smaller_name_wins_token_collision() {
    let (early, late) = (member(1, "b", 1), member(2, "a", 1));
    let claims = [(Token(7), &early), (Token(7), &late), (Token(9), &early)];
    for order in [[0, 1, 2], [1, 0, 2], [2, 1, 0]] {
        let ring = Ring::place(order.iter().map(|&at| claims[at]).collect(), 1);
        assert_eq!(
            ring.tokens().collect::<Vec<_>>(),
            [(Token(7), NodeId(2)), (Token(9), NodeId(1))]
        );
    }
}

proptest! {
    #![proptest_config(config(128))]

    #[test]
    fn placement_ignores_join_order_and_ids(
        (joined, rejoined) in members()
            .prop_flat_map(|members| (Just(members.clone()), Just(members).prop_shuffle())),
        replicas in 1_u8..=7,
    ) {
        // The same names and weights, numbered anew in another order.
        let renumbered: Vec<_> = rejoined
            .iter()
            .zip(100..)
            .map(|(old, id)| member(id, &old.name, old.vnodes))
            .collect();
        let name_of = |node: NodeId, of: &[Member]| {
            of.iter().find(|member| member.id == node).expect("a member").name.clone()
        };
        let one = Ring::from_members(&joined, replicas);
        let two = Ring::from_members(&renumbered, replicas);
        let named = |ring: &Ring, of: &[Member]| -> Vec<_> {
            ring.tokens().map(|(token, node)| (token, name_of(node, of))).collect()
        };
        prop_assert_eq!(named(&one, &joined), named(&two, &renumbered));
        prop_assert_eq!(Ring::from_members(&rejoined, replicas).fingerprint(), one.fingerprint());
        for token in borders(&[&one]) {
            let names = |ring: &Ring, of: &[Member]| -> Vec<_> {
                ring.owners(token).as_slice().iter().map(|node| name_of(*node, of)).collect()
            };
            prop_assert_eq!(names(&one, &joined), names(&two, &renumbered));
        }
    }

    #[test]
    fn tokens_are_sorted_unique_and_complete(members in members(), replicas in 1_u8..=7) {
        let ring = Ring::from_members(&members, replicas);
        prop_assert!(
            ring.tokens().zip(ring.tokens().skip(1)).all(|((one, _), (two, _))| one < two)
        );
        for member in &members {
            let held = ring.tokens().filter(|(_, node)| *node == member.id).count();
            prop_assert_eq!(held, usize::from(member.vnodes));
        }
    }
}

// Each key has the right number of owners (RING-2), and they match a naive search (RING-3).

#[test]
fn empty_ring_has_no_owners() {
    let ring = Ring::from_members(&[], 3);
    assert_eq!(ring.owners(Token(5)), &Replicas::NONE);
    assert_eq!(ring.ranges().collect::<Vec<_>>(), [(TokenRange::ALL, &Replicas::NONE)]);
    assert_eq!(ring.tokens().count(), 0);
}

#[test]
fn owners_start_at_next_token_clockwise() {
    let (a, b, c) = (member(1, "a", 1), member(2, "b", 1), member(3, "c", 1));
    let ring =
        Ring::place(vec![(Token(10), &a), (Token(1 << 63), &b), (Token(u64::MAX - 1), &c)], 2);

    for (token, owners) in [
        (0, [1, 2]),
        (10, [1, 2]),
        (11, [2, 3]),
        (1 << 63, [2, 3]),
        ((1 << 63) + 1, [3, 1]),
        (u64::MAX - 1, [3, 1]),
        (u64::MAX, [1, 2]),
    ] {
        assert_eq!(ring.owners(Token(token)), &replicas(&owners), "token {token}");
    }

    let spans: Vec<_> = ring.ranges().map(|(range, _)| (range.first.0, range.last.0)).collect();
    assert_eq!(
        spans,
        [(0, 10), (11, 1 << 63), ((1 << 63) + 1, u64::MAX - 1), (u64::MAX, u64::MAX)],
        "what wraps is two ranges"
    );
}

#[test]
fn min_and_max_tokens_have_owners() {
    let (a, b) = (member(1, "a", 1), member(2, "b", 1));
    let ring = Ring::place(vec![(Token(0), &a), (Token(u64::MAX), &b)], 1);
    for (token, owner) in [(0, 1), (1, 2), (u64::MAX - 1, 2), (u64::MAX, 2)] {
        assert_eq!(ring.owners(Token(token)), &replicas(&[owner]), "token {token}");
    }
    assert_eq!(ring.ranges().count(), 2, "nothing is left behind u64::MAX");
}

#[test]
fn single_member_owns_whole_ring() {
    let ring = Ring::from_members(&[member(4, "only", 1)], 3);
    for token in [0, 1 << 40, u64::MAX] {
        assert_eq!(ring.owners(Token(token)), &replicas(&[4]));
    }
}

#[test]
fn replica_count_is_clamped() {
    let members = cluster("n", 9, 4);
    assert_eq!(Ring::from_members(&members, 0).owners(Token(0)).len(), 1);
    assert_eq!(Ring::from_members(&members, u8::MAX).owners(Token(0)).len(), MAX_REPLICAS);
    assert_eq!(NaiveRing::new(&members, 0).owners(Token(0)).len(), 1);
    assert_eq!(NaiveRing::new(&members, u8::MAX).owners(Token(0)).len(), MAX_REPLICAS);
}

proptest! {
    #![proptest_config(config(256))]

    #[test]
    fn owners_match_naive_ring(
        members in members(),
        replicas in 1_u8..=7,
        anywhere in prop::collection::vec(any::<u64>(), 32),
    ) {
        let ring = Ring::from_members(&members, replicas);
        let naive = NaiveRing::new(&members, replicas);
        for token in borders(&[&ring]).into_iter().chain(anywhere.into_iter().map(Token)) {
            let owners = ring.owners(token);
            prop_assert_eq!(owners, &naive.owners(token));
            prop_assert_eq!(owners.len(), members.len().min(usize::from(replicas)));
            let distinct: BTreeSet<_> = owners.as_slice().iter().collect();
            prop_assert_eq!(distinct.len(), owners.len());
        }
    }

    #[test]
    fn owners_match_naive_ring_with_collisions(claims in crowded(), replicas in 1_u8..=4) {
        let members = [member(8, "d", 1), member(9, "c", 1), member(2, "b", 1), member(5, "a", 1)];
        let naive: Vec<_> = claims.iter().map(|(token, at)| (token.0, &members[*at])).collect();
        let naive = NaiveRing::place(&naive, replicas);
        let placed = claims.iter().map(|(token, at)| (*token, &members[*at]));
        let ring = Ring::place(placed.collect(), replicas);
        for token in borders(&[&ring]) {
            prop_assert_eq!(ring.owners(token), &naive.owners(token), "at {:?}", token);
        }
    }

    #[test]
    fn ranges_cover_every_token_once(claims in crowded(), replicas in 1_u8..=4) {
        let members = [member(8, "d", 1), member(9, "c", 1), member(2, "b", 1), member(5, "a", 1)];
        let placed = claims.iter().map(|(token, at)| (*token, &members[*at]));
        let ring = Ring::place(placed.collect(), replicas);
        let mut next = Some(0);
        for (range, owners) in ring.ranges() {
            prop_assert_eq!(Some(range.first.0), next);
            prop_assert!(range.first <= range.last);
            prop_assert_eq!(ring.owners(range.first), owners);
            prop_assert_eq!(ring.owners(range.last), owners);
            next = range.last.0.checked_add(1);
        }
        prop_assert_eq!(next, None);
    }
}

// A joining node is the only new owner of any token (RING-4).

/// Checks `diff` by looking up the boundaries of both rings, and the tokens in `anywhere`.
fn check_diff(
    old: &[Member],
    new: &[Member],
    replicas: u8,
    anywhere: &[u64],
) -> Result<(), TestCaseError> {
    let (from, to) = (Ring::from_members(old, replicas), Ring::from_members(new, replicas));
    let (naive_from, naive_to) = (NaiveRing::new(old, replicas), NaiveRing::new(new, replicas));
    let moves = from.diff(&to);
    for token in borders(&[&from, &to]).into_iter().chain(anywhere.iter().copied().map(Token)) {
        let (before, after) = (naive_from.owners(token), naive_to.owners(token));
        let found = find(&moves, token).map(|moved| (moved.old, moved.new));
        let expected = if before.same_set(&after) { None } else { Some((before, after)) };
        prop_assert_eq!(found, expected, "at {:?}", token);
    }
    for pair in moves.windows(2) {
        let (one, two) = (&pair[0], &pair[1]);
        prop_assert!(one.range.last < two.range.first, "not ascending: {:?} {:?}", one, two);
        let touching = one.range.last.0 + 1 == two.range.first.0;
        prop_assert!(
            !touching || (one.old, one.new) != (two.old, two.new),
            "not joined: {:?} {:?}",
            one,
            two
        );
    }
    prop_assert!(moves.iter().all(|moved| moved.range.first <= moved.range.last));
    Ok(())
}

#[test]
fn diff_with_empty_ring_moves_everything() {
    let (nothing, one) = (Ring::from_members(&[], 3), Ring::from_members(&[member(1, "a", 8)], 3));
    let (range, a) = (TokenRange::ALL, replicas(&[1]));
    assert_eq!(nothing.diff(&one), [RangeMove { range, old: Replicas::NONE, new: a }]);
    assert_eq!(one.diff(&nothing), [RangeMove { range, old: a, new: Replicas::NONE }]);
    assert_eq!(nothing.diff(&nothing), []);
}

#[test]
fn diff_ignores_replica_order() {
    let (a, b) = (member(1, "a", 1), member(2, "b", 1));
    let one = Ring::place(vec![(Token(10), &a), (Token(20), &b)], 2);
    let two = Ring::place(vec![(Token(10), &b), (Token(20), &a)], 2);
    assert_ne!(one.owners(Token(5)), two.owners(Token(5)));
    assert_eq!(one.diff(&two), []);
}

#[test]
fn diff_coalesces_adjacent_ranges() {
    let (a, b) = (member(1, "a", 1), member(2, "b", 1));
    let one = Ring::place(vec![(Token(10), &a), (Token(20), &a), (Token(30), &a)], 1);
    let two = Ring::place(vec![(Token(20), &b), (Token(40), &a)], 1);
    let range = TokenRange { first: Token(0), last: Token(20) };
    let tail = TokenRange { first: Token(41), last: Token(u64::MAX) };
    let (old, new) = (replicas(&[1]), replicas(&[2]));
    assert_eq!(
        one.diff(&two),
        [RangeMove { range, old, new }, RangeMove { range: tail, old, new }]
    );
}

proptest! {
    #![proptest_config(config(128))]

    #[test]
    fn join_moves_only_to_new_node(
        members in members(),
        vnodes in 1_u16..=24,
        replica_count in 1_u8..=4,
        anywhere in prop::collection::vec(any::<u64>(), 16),
    ) {
        let newcomer = member(77, "newcomer", vnodes);
        let joined: Vec<_> = members.iter().cloned().chain([newcomer.clone()]).collect();
        let before = Ring::from_members(&members, replica_count);
        for moved in before.diff(&Ring::from_members(&joined, replica_count)) {
            prop_assert_eq!(moved.new.without(&moved.old), replicas(&[77]));
            let replaced = moved.old.without(&moved.new).len();
            prop_assert_eq!(replaced, usize::from(members.len() >= usize::from(replica_count)));
        }
        check_diff(&members, &joined, replica_count, &anywhere)?;
    }

    #[test]
    fn leave_moves_only_from_leaving_node(
        members in members().prop_filter("someone must leave", |members| !members.is_empty()),
        replica_count in 1_u8..=4,
        anywhere in prop::collection::vec(any::<u64>(), 16),
    ) {
        let (leaver, rest) = (&members[0], &members[1..]);
        let before = Ring::from_members(&members, replica_count);
        for moved in before.diff(&Ring::from_members(rest, replica_count)) {
            prop_assert_eq!(moved.old.without(&moved.new), replicas(&[leaver.id.0]));
            let gained = moved.new.without(&moved.old).len();
            prop_assert_eq!(gained, usize::from(members.len() > usize::from(replica_count)));
        }
        check_diff(&members, rest, replica_count, &anywhere)?;
    }

    #[test]
    fn diff_matches_naive_ring(
        (old, new) in (members(), members()),
        replicas in 1_u8..=7,
        anywhere in prop::collection::vec(any::<u64>(), 16),
    ) {
        check_diff(&old, &new, replicas, &anywhere)?;
    }

    #[test]
    fn diff_is_exact_with_collisions(one in crowded(), two in crowded(), replicas in 1_u8..=4) {
        let members = [member(8, "d", 1), member(9, "c", 1), member(2, "b", 1), member(5, "a", 1)];
        let place = |claims: &[(Token, usize)]| {
            let placed = claims.iter().map(|(token, at)| (*token, &members[*at]));
            Ring::place(placed.collect(), replicas)
        };
        let (from, to) = (place(&one), place(&two));
        let moves = from.diff(&to);
        for token in borders(&[&from, &to]) {
            let (before, after) = (*from.owners(token), *to.owners(token));
            let found = find(&moves, token).map(|moved| (moved.old, moved.new));
            let expected = if before.same_set(&after) { None } else { Some((before, after)) };
            prop_assert_eq!(found, expected, "at {:?}", token);
        }
    }
}

// Each node's share is within the expected bounds (RING-5).

/// Returns each node's share of the ring as primary owner.
fn shares(members: &[Member]) -> Vec<f64> {
    let ring = Ring::from_members(members, 1);
    let width = |range: TokenRange| (range.last.0 - range.first.0) as f64 + 1.0;
    let owned = |id: NodeId| -> f64 {
        ring.ranges().filter(|(_, owners)| owners.contains(id)).map(|(range, _)| width(range)).sum()
    };
    members.iter().map(|member| owned(member.id) / 2_f64.powi(64)).collect()
}

/// A share of v among n*v uniform tokens is Beta(v, (n-1)v) distributed, so its coefficient of
/// variation is sqrt((n-1)/(n*v+1)). Measured over 40 clusters, a sample strays from that by a few
/// percent.
#[test]
fn share_variance_matches_beta_distribution() {
    for (nodes, vnodes, tolerance) in
        [(3, 128, 0.25), (10, 128, 0.12), (50, 16, 0.08), (50, 1, 0.12), (4, 1_024, 0.2)]
    {
        let clusters = 40;
        let mut squares = 0.0;
        for number in 0..clusters {
            let shares = shares(&cluster(&format!("cluster{number}-"), nodes, vnodes));
            assert!((shares.iter().sum::<f64>() - 1.0).abs() < 1e-9);
            let strays = shares.iter().map(|share| (share * f64::from(nodes) - 1.0).powi(2));
            squares += strays.sum::<f64>() / f64::from(nodes);
        }

        let measured = (squares / f64::from(clusters)).sqrt();
        let (n, v) = (f64::from(nodes), f64::from(vnodes));
        let expected = ((n - 1.0) / (n * v + 1.0)).sqrt();
        let off = measured / expected - 1.0;
        assert!(
            off.abs() < tolerance,
            "{nodes} nodes of {vnodes}: {measured:.4}, expected {expected:.4}, off {off:.3}"
        );
    }
}

#[test]
fn shares_are_proportional_to_vnodes() {
    let vnodes = [128_u16, 256, 512, 1_024];
    let total = f64::from(vnodes.iter().sum::<u16>());

    for number in 0..20 {
        let members: Vec<_> = vnodes
            .iter()
            .zip(0..)
            .map(|(v, id)| member(id, &format!("w{number}-{id}"), *v))
            .collect();

        for (share, vnodes) in shares(&members).into_iter().zip(vnodes) {
            let expected = f64::from(vnodes) / total;
            let deviation = (expected * (1.0 - expected) / (total + 1.0)).sqrt();
            assert!(
                (share - expected).abs() < 4.5 * deviation,
                "cluster {number}: {share:.4} of {expected:.4}"
            );
        }
    }
}

// Fingerprints, which show that nodes agree on the ring (RING-7), and size.

#[test]
fn fingerprints_distinguish_rings() {
    let members = cluster("n", 5, 16);
    let rings = [
        Ring::from_members(&members, 3),
        Ring::from_members(&members, 2),
        Ring::from_members(&members[1..], 3),
        Ring::from_members(&cluster("n", 5, 17), 3),
        Ring::from_members(&[], 3),
        // These differ only in their tokens, or only in their owners.
        Ring::from_members(&[member(1, "a", 1)], 1),
        Ring::from_members(&[member(1, "b", 1)], 1),
        Ring::from_members(&[member(2, "a", 1)], 1),
    ];

    let prints: BTreeSet<_> = rings.iter().map(Ring::fingerprint).collect();
    assert_eq!(prints.len(), rings.len());
    assert_eq!(rings[0].fingerprint(), Ring::from_members(&members, 3).fingerprint());
    assert_eq!(
        rings[0].fingerprint(),
        103_327_371_886_325_013,
        "every version of kvsim shows the same one"
    );
}

/// A quadratic build would take over an hour here.
#[test]
fn ring_scales_to_1000_nodes() {
    let members = cluster("n", 1_000, 128);
    let (ring, naive) = (Ring::from_members(&members, 3), NaiveRing::new(&members, 3));
    assert_eq!(ring.tokens().count(), 128_000);
    for probe in 0..10_000_u64 {
        let token = Token(xxh3_64(&probe.to_le_bytes()));
        assert_eq!(ring.owners(token), &naive.owners(token));
    }
}

/// One member has one vnode and the others have 4,096. The naive ring walks almost the whole circle
/// to find the third replica. Building the real ring must not do that for every token.
#[test]
fn skewed_weights_match_naive_ring() {
    let members = [member(1, "a", 4_096), member(2, "b", 4_096), member(3, "c", 1)];
    let (ring, naive) = (Ring::from_members(&members, 3), NaiveRing::new(&members, 3));
    for probe in 0..50_u64 {
        let token = Token(xxh3_64(&probe.to_le_bytes()));
        assert_eq!(ring.owners(token), &naive.owners(token));
    }
}

// By name

/// Up to eight nodes with random weights, in any order.
fn weights() -> impl Strategy<Value = Vec<(Arc<str>, f64)>> {
    let weight = |member: Member| (member.name, f64::from(member.vnodes) / 8.0);
    members().prop_map(move |members| members.into_iter().map(weight).collect())
}

fn ring_of(weights: &[(Arc<str>, f64)], replicas: u8) -> Ring {
    let mut ring = Ring::default().with_vnodes(8).with_replicas(replicas);
    for (name, weight) in weights {
        assert!(ring.add_node(name, *weight));
    }
    ring
}

proptest! {
    #![proptest_config(config(32))]

    /// Apart from the new node, each key keeps its replicas in order, except the one that was
    /// displaced.
    #[test]
    fn keys_move_only_to_an_added_node(
        weights in weights(),
        replicas in 1_u8..=7,
        keys in prop::collection::vec(any::<Vec<u8>>(), 32),
    ) {
        let before = ring_of(&weights, replicas);
        let mut after = before.clone();
        prop_assert!(after.add_node("new", 2.0));
        for key in &keys {
            let mut kept: Vec<_> = after.replicas(key).collect();
            prop_assert_eq!(kept.len(), usize::from(replicas).min(weights.len() + 1));
            prop_assert_eq!(kept.first().copied(), after.primary(key));
            kept.retain(|name| *name != "new");
            prop_assert!(before.replicas(key).collect::<Vec<_>>().starts_with(&kept));
        }

        // So a removal moves only the keys of its node.
        prop_assert!(after.remove_node("new"));
        prop_assert_eq!(after, before);
    }

    #[test]
    fn ring_ignores_the_order_of_calls(weights in weights(), replicas in 1_u8..=7) {
        let at_once =
            Ring::weighted(weights.iter().rev().cloned()).with_replicas(replicas).with_vnodes(8);
        prop_assert_eq!(at_once, ring_of(&weights, replicas));
    }
}

#[test]
fn a_name_counts_once() {
    let mut ring = Ring::weighted([("b", 1.0), ("a", 1.0), ("b", 5.0)]);
    assert!(!ring.add_node("a", 5.0));
    assert!(!ring.remove_node("c"));
    assert_eq!(ring, Ring::new(["a", "b"]));
    assert_eq!(ring.nodes().collect::<Vec<_>>(), ["a", "b"]);
    assert_eq!(
        format!("{ring:?}"),
        r#"Ring { nodes: [("a", 1.0, "a"), ("b", 1.0, "a")], replicas: 3, vnodes: 128 }"#
    );
}

#[test]
fn any_bytes_are_a_key() {
    for key in [&[][..], &[0xff; 5_000]] {
        assert_eq!(Ring::new(["only"]).primary(key), Some("only"));
        assert_eq!(
            (Ring::default().primary(key), Ring::default().replicas(key).collect::<Vec<_>>()),
            (None, Vec::new())
        );
    }
}

#[test]
fn weights_and_settings_are_kept_within_limits() {
    for (weight, tokens) in [(f64::NAN, 1), (-1.0, 1), (0.0, 1), (0.5, 64), (f64::INFINITY, 4_096)]
    {
        let ring = Ring::weighted([("a", weight)]);
        assert_eq!(ring.tokens().count(), tokens, "{weight}");
        assert_eq!(ring.clone(), ring);
    }
    let ring = Ring::weighted([("a", 2.0), ("b", 1.0)]).with_vnodes(0).with_replicas(0);
    assert_eq!((ring.tokens().count(), ring.replicas("apple").count()), (3, 1));
}

#[test]
fn ring_of_members_knows_their_names() {
    let ring = Ring::from_members(&[member(9, "b", 128), member(1, "a", 256)], 3);
    let named = Ring::weighted([("a", 2.0), ("b", 1.0)]);
    assert_eq!(
        ring.replicas("apple").collect::<Vec<_>>(),
        named.replicas("apple").collect::<Vec<_>>()
    );
    assert_eq!(ring.with_replicas(3), named);
}

#[test]
fn range_is_owned_only_if_all_its_arcs_are() {
    let ring = Ring::new(["a", "b", "c", "d"]).with_vnodes(4);
    let arcs: Vec<_> = ring.ranges().collect();
    for run in (1..=arcs.len()).flat_map(|length| arcs.windows(length)) {
        let range = TokenRange { first: run[0].0.first, last: run[run.len() - 1].0.last };
        assert_eq!(
            ring.owns_all(NodeId(1), range),
            run.iter().all(|(_, owners)| owners.contains(NodeId(1)))
        );
    }
}
