//! Checks plans against the stage table and the naive ring (RING-6), and tests the validation in
//! `decode`.

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::test_runner::FileFailurePersistence;

use super::*;
use crate::ring::naive::NaiveRing;
use crate::types::Time;

const STAGES: [Stage; 4] = [Stage::Fencing, Stage::Copying, Stage::ReadBoth, Stage::Retiring];

fn member(id: u32, name: &str, vnodes: u16) -> Member {
    Member::new(NodeId(id), name, vnodes)
}

/// Members 1 to `nodes`, called `a`, `b` and so on.
fn members(nodes: u32) -> Vec<Member> {
    (1..=nodes).zip(["a", "b", "c", "d", "e"]).map(|(id, name)| member(id, name, 3)).collect()
}

fn record(
    replicas: u8,
    members: Vec<Member>,
    change: Option<(Stage, Vec<Member>)>,
) -> TopologyRecord {
    let cleared_before = Version { time: Time(1 << 50), coordinator: NodeId(3), counter: 9 };
    TopologyRecord {
        epoch: Epoch(41),
        replicas,
        vnodes: 3,
        next_node: NodeId(9),
        cleared_before,
        voters: Vec::new(),
        members,
        change,
        dead: Vec::new(),
    }
}

fn topology(replicas: u8, members: Vec<Member>, change: Option<(Stage, Vec<Member>)>) -> Topology {
    Topology::new(record(replicas, members, change))
}

fn replicas(nodes: &[u32]) -> Replicas {
    nodes.iter().copied().map(NodeId).collect()
}

/// Returns the lowest and highest tokens, every token of both rings, and their neighbours.
fn probes(topology: &Topology) -> BTreeSet<Token> {
    let coming = topology.change.iter().flat_map(|change| change.ring.tokens());
    let tokens = topology.ring().tokens().chain(coming).map(|(token, _)| token.0);
    tokens
        .flat_map(|at| [at.wrapping_sub(1), at, at.wrapping_add(1)])
        .chain([0, u64::MAX])
        .map(Token)
        .collect()
}

/// Returns the write and read sets, according to the stage table in `topology.rs`.
fn by_the_table(
    stage: Option<Stage>,
    old: Replicas,
    new: Replicas,
) -> (Vec<Replicas>, Vec<Replicas>) {
    let moves = !old.same_set(&new);
    let (writes, reads) = match stage {
        None => (vec![old], vec![old]),
        Some(Stage::Retiring) => (vec![new], vec![new]),
        Some(_) if !moves => (vec![old], vec![old]),
        Some(_) if old.is_empty() => (vec![new], vec![new]),
        Some(_) if new.is_empty() => (vec![old], vec![old]),
        Some(Stage::Fencing | Stage::Copying) => (vec![old, new], vec![old]),
        Some(Stage::ReadBoth) => (vec![old, new], vec![old, new]),
    };
    (writes, reads)
}

/// The replies that each level needs from 0 to 4 replicas; `None` if there are too few.
const NEEDS: [(Level, [Option<u8>; 5]); 5] = [
    (Level::One, [None, Some(1), Some(1), Some(1), Some(1)]),
    (Level::Two, [None, None, Some(2), Some(2), Some(2)]),
    (Level::Three, [None, None, None, Some(3), Some(3)]),
    (Level::Quorum, [None, Some(1), Some(2), Some(2), Some(3)]),
    (Level::All, [None, Some(1), Some(2), Some(3), Some(4)]),
];

/// Returns the needs of `sets`, or the error for the first set that is too small.
fn needs(sets: &[Replicas], level: Level, table: &[Option<u8>; 5]) -> Result<Vec<Need>, NoPlan> {
    let need_of = |set: &Replicas| match (set.len(), table[set.len()]) {
        (0, _) => Err(NoPlan::NoNodes),
        (_, Some(need)) => Ok(Need { replicas: *set, need }),
        (_, None) => Err(NoPlan::TooFewReplicas {
            need: if level == Level::Two { 2 } else { 3 },
            replicas: *set,
        }),
    };
    sets.iter().map(need_of).collect()
}

/// Compares every plan of `topology` with the table.
fn check(topology: &Topology) {
    let TopologyRecord { replicas, members, change, .. } = topology.record();
    let coming = match change {
        Some((_, coming)) => coming,
        None => members,
    };
    let (old, new) = (NaiveRing::new(members, *replicas), NaiveRing::new(coming, *replicas));
    for token in probes(topology) {
        let (writes, reads) = by_the_table(topology.stage(), old.owners(token), new.owners(token));
        assert_eq!(topology.replicas(token), &reads[0], "{token:?} in {:?}", topology.record());
        for node in (0..=9).map(NodeId) {
            let may_hold = writes.iter().any(|set| set.contains(node));
            assert_eq!(
                topology.is_replica(node, token),
                may_hold,
                "{node:?} {token:?} in {:?}",
                topology.record()
            );
        }
        for (level, table) in NEEDS {
            let wanted = needs(&writes, level, &table);
            let plan = topology.write_plan(token, level);
            assert!(plan.is_err() || plan.is_ok_and(|plan| plan.epoch == topology.epoch()));
            let planned = plan.map(|plan| [plan.current].into_iter().chain(plan.next).collect());
            assert_eq!(
                planned,
                wanted,
                "write at {level:?} of {token:?} in {:?}",
                topology.record()
            );

            let wanted = needs(&reads, level, &table);
            let plans = topology.read_and_repair_plans(token, level);
            let plan = plans.map(|(read, _)| read);
            let majority = |need: &Need| 2 * usize::from(need.need) > need.replicas.len();
            if let (Ok(plan), Ok(wanted)) = (&plan, &wanted) {
                let is_write_majority =
                    writes.iter().all(|set| 2 * level.need(set.len()) > set.len());
                let is_blocking = wanted.iter().all(majority) && is_write_majority;
                assert_eq!(
                    plan.blocking_repair,
                    is_blocking,
                    "{level:?} in {:?}",
                    topology.record()
                );
                assert_eq!(plan.epoch, topology.epoch());
            }
            let planned = plan.map(|plan| [plan.current].into_iter().chain(plan.next).collect());
            assert_eq!(
                planned,
                wanted,
                "read at {level:?} of {token:?} in {:?}",
                topology.record()
            );
            if let Ok((_, repair)) = plans {
                assert_eq!(Ok(repair), topology.write_plan(token, Level::Quorum));
            }
        }
    }
}

#[test]
fn stable_ring_plans_match_stage_table() {
    for (nodes, replicas) in
        (0..=4).flat_map(|nodes| (1..=4).map(move |replicas| (nodes, replicas)))
    {
        check(&topology(replicas, members(nodes), None));
    }
}

/// Every join, departure and change of weight among up to four members, at every stage and level.
#[test]
fn changing_ring_plans_match_stage_table() {
    for nodes in 0..=4_u32 {
        let before = members(nodes);
        let mut afters = vec![[before.clone(), vec![member(7, "x", 4)]].concat()];
        for at in 0..before.len() {
            let mut left = before.clone();
            let mut heavier = before.clone();
            left.remove(at);
            heavier[at].vnodes = 6;
            afters.extend([left, heavier]);
        }

        for (after, replicas) in
            afters.iter().flat_map(|after| (1..=4).map(move |replicas| (after, replicas)))
        {
            for stage in STAGES {
                check(&topology(replicas, before.clone(), Some((stage, after.clone()))));
            }
        }
    }
}

#[test]
fn first_node_serves_in_every_stage() {
    for stage in STAGES {
        let joining = topology(3, vec![], Some((stage, members(1))));
        let plan = joining.write_plan(Token(1), Level::Quorum).expect("a plan");
        assert_eq!(
            (plan.current, plan.next),
            (Need { replicas: replicas(&[1]), need: 1 }, None),
            "{stage:?}"
        );
        assert!(joining.read_and_repair_plans(Token(1), Level::All).is_ok());
        assert!(joining.is_replica(NodeId(1), Token(1)));
    }
}

#[test]
fn join_needs_old_and_new_quorum() {
    let growing = topology(3, members(1), Some((Stage::Copying, members(2))));
    let plan = growing.write_plan(Token(1), Level::Quorum).expect("a plan");
    assert_eq!(plan.current, Need { replicas: replicas(&[1]), need: 1 });
    let next = plan.next.expect("every token moves");
    assert!(next.replicas.same_set(&replicas(&[1, 2])));
    assert_eq!(next.need, 2);
}

#[test]
fn empty_topology_has_no_plan() {
    let empty = Topology::empty(3, 128);
    assert_eq!(empty.write_plan(Token(1), Level::One), Err(NoPlan::NoNodes));
    assert_eq!(empty.read_and_repair_plans(Token(1), Level::One), Err(NoPlan::NoNodes));
    assert_eq!((empty.epoch(), empty.stage(), empty.moves()), (Epoch(0), None, &[][..]));
    assert!(empty.nodes().is_empty());
    assert!(empty.record().next_node > Version::ZERO.coordinator, "a version could equal zero");
}

#[test]
fn nodes_include_both_rings() {
    let swapping =
        topology(2, members(3), Some((Stage::Copying, vec![member(7, "X", 5), member(2, "b", 6)])));
    let ids: Vec<_> = swapping.nodes().iter().map(|node| (node.id.0, node.vnodes)).collect();
    assert_eq!(ids, [(1, 3), (2, 3), (3, 3), (7, 5)]);
    assert_eq!(swapping.find("x"), Some(&member(7, "X", 5)), "names are found in any case");
    assert_eq!(swapping.find("A"), Some(&member(1, "a", 3)));
    assert_eq!(swapping.find("y"), None);
    assert_eq!(swapping.name(NodeId(7)).map(|name| &**name), Some("X"));
    assert_eq!(swapping.name(NodeId(3)).map(|name| &**name), Some("c"));
    assert_eq!(swapping.name(NodeId(4)), None);
}

#[test]
fn moves_match_ring_diff() {
    let (before, after) = (members(4), members(5));
    let moving = topology(3, before.clone(), Some((Stage::Fencing, after.clone())));
    assert_eq!(moving.moves(), Ring::from_members(&before, 3).diff(&Ring::from_members(&after, 3)));
    assert!(!moving.moves().is_empty());
    assert_eq!(moving.stage(), Some(Stage::Fencing));
    assert_eq!(topology(3, before, None).moves(), []);
}

#[test]
fn topology_is_send_and_sync() {
    fn shared<T: Send + Sync + 'static>() {}
    shared::<Arc<Topology>>();
}

// encode and decode

/// Generates a valid record whose current and next members are drawn from six nodes.
fn sound() -> impl Strategy<Value = TopologyRecord> {
    let drawn = || prop::collection::vec(prop::option::of(1..=MAX_VNODES), 6);
    let change = prop::option::of((prop::sample::select(&STAGES[..]), drawn()));
    let version = (any::<u64>(), any::<u32>(), any::<u32>());
    let voters = prop::collection::btree_set(0_u32..16, 0..=MAX_VOTERS);
    (drawn(), change, 1_u8..=7, 1..=MAX_VNODES, any::<u64>(), 16..=u32::MAX, version, voters)
        .prop_map(
            |(
                members,
                change,
                replicas,
                vnodes,
                epoch,
                next_node,
                (time, coordinator, counter),
                voters,
            )| {
                let names = ["node-1", "A", "b.2", "C_c", "0", "x1234567890"];
                let named = |drawn: Vec<Option<u16>>| -> Vec<Member> {
                    let numbered = drawn.into_iter().zip(names).zip([0, 1, 2, 5, 9, 15]);
                    numbered
                        .filter_map(|((vnodes, name), id)| Some(member(id, name, vnodes?)))
                        .collect()
                };
                let (members, change) =
                    (named(members), change.map(|(stage, members)| (stage, named(members))));
                let leavers = members.iter().filter(|member| {
                    change.as_ref().is_some_and(|(_, next): &(Stage, Vec<Member>)| {
                        next.iter().all(|n| n.id != member.id)
                    })
                });
                let dead = if epoch % 2 == 0 {
                    leavers.map(|member| member.id).collect()
                } else {
                    Vec::new()
                };
                TopologyRecord {
                    epoch: Epoch(epoch),
                    replicas,
                    vnodes,
                    next_node: NodeId(next_node),
                    cleared_before: Version {
                        time: Time(time),
                        coordinator: NodeId(coordinator),
                        counter,
                    },
                    voters: voters.into_iter().map(NodeId).collect(),
                    members,
                    change,
                    dead,
                }
            },
        )
}

fn config(cases: u32) -> ProptestConfig {
    let regressions = Box::new(FileFailurePersistence::Direct("tests/regressions/topology.txt"));
    ProptestConfig { cases, failure_persistence: Some(regressions), ..ProptestConfig::default() }
}

proptest! {
    #![proptest_config(config(64))]

    #[test]
    fn record_round_trips(record in sound()) {
        let bytes = record.encode();
        prop_assert_eq!(TopologyRecord::decode(&bytes), Some(record));
    }

    #[test]
    fn truncated_or_padded_record_is_refused(record in sound(), more in any::<u8>()) {
        let bytes = record.encode();
        for len in 0..bytes.len() {
            prop_assert_eq!(TopologyRecord::decode(&bytes[..len]), None);
        }
        prop_assert_eq!(TopologyRecord::decode(&[&bytes[..], &[more]].concat()), None);
    }

    /// Decoding never panics. A record that decodes must encode to the same bytes.
    #[test]
    fn damaged_record_is_refused_or_valid(
        record in sound(),
        damage in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..8),
    ) {
        let mut bytes = record.encode();
        for (at, byte) in damage {
            let at = at.index(bytes.len());
            bytes[at] = byte;
        }
        if let Some(decoded) = TopologyRecord::decode(&bytes) {
            prop_assert_eq!(decoded.encode(), bytes);
        }
    }

    #[test]
    fn random_bytes_are_refused_or_valid(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        if let Some(decoded) = TopologyRecord::decode(&bytes) {
            prop_assert_eq!(decoded.encode(), bytes);
        }
    }
}

#[test]
fn topology_round_trips() {
    let before = topology(3, members(3), Some((Stage::ReadBoth, members(4))));
    let after = Topology::decode(&before.encode()).expect("its own bytes");
    assert_eq!(after.record(), before.record());
    assert_eq!(after.moves(), before.moves());
    assert_eq!(after.ring().fingerprint(), before.ring().fingerprint());
}

/// Without the cache, each WAL of a large cluster would build its own ring.
#[test]
fn cache_decodes_equal_bytes_once() {
    let (one, other) =
        (topology(3, members(3), None).encode(), topology(2, members(3), None).encode());
    let mut decoded = TopologyCache::default();
    let first = decoded.decode(&one).expect("its own bytes");
    assert_eq!(decoded.decode(&other).expect("its own bytes").record().replicas, 2);
    assert!(Arc::ptr_eq(&first, &decoded.decode(&one).expect("its own bytes")));
    assert!(decoded.decode(b"none").is_none());
}

#[test]
fn members_are_sorted_by_id() {
    let shuffled = topology(
        2,
        vec![member(5, "e", 1), member(1, "a", 1)],
        Some((Stage::Copying, {
            let mut coming = members(3);
            coming.reverse();
            coming
        })),
    );
    assert!(Topology::decode(&shuffled.encode()).is_some());
    assert_eq!(shuffled.record().members[0].id, NodeId(1));
}

/// Each limit by itself, just inside and just outside.
#[test]
fn decode_enforces_limits() {
    let many = |count: usize| -> Vec<Member> {
        (1..).take(count).map(|id| member(id, &format!("n{id}"), 1)).collect()
    };
    let base = || TopologyRecord { next_node: NodeId(2_000), ..record(3, members(2), None) };
    let during = |old: Vec<Member>, new: Vec<Member>| TopologyRecord {
        members: old,
        change: Some((Stage::Copying, new)),
        ..base()
    };
    let of = |old: Vec<Member>| TopologyRecord { members: old, ..base() };
    let dead = |nodes: &[u32]| TopologyRecord {
        dead: nodes.iter().copied().map(NodeId).collect(),
        ..during(members(3), members(1))
    };

    let sound = [
        ("the base", base()),
        ("as many nodes as there may be", of(many(MAX_NODES))),
        ("as many vnodes", of(vec![member(1, "a", MAX_VNODES)])),
        ("as many voters", TopologyRecord { voters: (1..=5).map(NodeId).collect(), ..base() }),
        ("dead nodes that leave", dead(&[2, 3])),
        ("a change of weight", during(members(1), vec![member(1, "a", 4)])),
    ];
    for (what, record) in sound {
        assert!(TopologyRecord::decode(&record.encode()).is_some(), "refused {what}");
    }

    let broken = [
        ("no replicas", TopologyRecord { replicas: 0, ..base() }),
        ("too many replicas", TopologyRecord { replicas: MAX_REPLICAS as u8 + 1, ..base() }),
        ("no vnodes", TopologyRecord { vnodes: 0, ..base() }),
        ("too many vnodes", TopologyRecord { vnodes: MAX_VNODES + 1, ..base() }),
        ("too many nodes", of(many(MAX_NODES + 1))),
        ("too many nodes to come", during(vec![], many(MAX_NODES + 1))),
        ("a member without vnodes", of(vec![member(1, "a", 0)])),
        ("a member with too many", of(vec![member(1, "a", MAX_VNODES + 1)])),
        ("a number not given yet", of(vec![member(2_000, "a", 1)])),
        ("a member twice", of(vec![member(1, "a", 1), member(1, "a", 1)])),
        ("a number twice", of(vec![member(1, "a", 1), member(1, "b", 1)])),
        ("numbers out of order", of(vec![member(2, "a", 1), member(1, "b", 1)])),
        ("a name twice", of(vec![member(1, "a", 1), member(2, "a", 1)])),
        ("a case twin", of(vec![member(1, "a", 1), member(2, "A", 1)])),
        ("too many voters", TopologyRecord { voters: (1..=6).map(NodeId).collect(), ..base() }),
        ("a voter twice", TopologyRecord { voters: vec![NodeId(1), NodeId(1)], ..base() }),
        ("voters out of order", TopologyRecord { voters: vec![NodeId(2), NodeId(1)], ..base() }),
        (
            "a voter of a number not given yet",
            TopologyRecord { voters: vec![NodeId(2_000)], ..base() },
        ),
        ("a dead node that stays", dead(&[1])),
        ("a dead node that is no member", dead(&[4])),
        ("a dead node twice", dead(&[2, 2])),
        ("a path", of(vec![member(1, "../x", 1)])),
        ("a bad member to come", during(vec![], vec![member(1, "", 1)])),
        ("a name of two numbers", during(members(1), vec![member(5, "a", 3)])),
        ("a number of two names", during(members(1), vec![member(1, "A", 3)])),
    ];
    for (what, record) in broken {
        assert_eq!(TopologyRecord::decode(&record.encode()), None, "took {what}");
    }
}

/// A few bytes that announce 2^60 members must not cause a large allocation.
#[test]
fn huge_length_prefix_is_refused() {
    let bytes = record(3, vec![], None).encode();
    let members_at = bytes.len() - 2;
    let absurd = [&bytes[..members_at], &[0xff; 8], &[0x0f]].concat();
    assert_eq!(TopologyRecord::decode(&absurd), None);
}

fn in_zone(zone: &str, member: Member) -> Member {
    Member { zone: Zone::new(zone), ..member }
}

#[test]
fn zones_follow_the_bytes_of_a_topology_without_them() {
    let plain = topology(3, members(2), Some((Stage::Copying, members(3))));
    let mut next = members(2);
    next.push(in_zone("west", member(3, "c", 3)));
    let zoned = topology(3, members(2), Some((Stage::Copying, next)));

    assert_eq!(zoned.encode(), [&plain.encode()[..], b"\x05\x01a\x01a\x01a\x01a\x04west"].concat());
    assert_eq!(TopologyRecord::decode(&zoned.encode()).as_ref(), Some(zoned.record()));
}

#[test]
fn invalid_zones_are_rejected() {
    let plain = record(3, members(2), None).encode();
    let with = |zones: &[u8]| TopologyRecord::decode(&[&plain[..], zones].concat());
    assert!(with(b"\x02\x01a\x01b").is_some());
    for zones in [&b"\x02\x01a\x01a"[..], b"\x01\x01b", b"\x03\x01a\x01b\x01c", b"\x02\x01a\x01/"] {
        assert_eq!(with(zones), None, "{zones:?}");
    }

    let moved = vec![in_zone("b", member(1, "a", 3))];
    let changes_zone = record(3, members(2), Some((Stage::Copying, moved)));
    assert_eq!(TopologyRecord::decode(&changes_zone.encode()), None);
}
