//! ELECT-1 to 3 and MOVE-5 over many seeds. The golden scripts show each rule by itself (`tests/scripts.rs`).

use std::collections::BTreeSet;

use super::*;
use crate::ring::topology::TopologyRecord;
use crate::types::Epoch;
use world::{CALM, FAIR, Weather, World};

mod ballots;
mod chaos;
mod exhaustive;
mod scripts;
mod world;

const SECOND: u64 = 1_000_000;

#[track_caller]
fn assert_sound(world: &World, what: impl std::fmt::Debug) {
    assert!(world.checker.wrong.is_empty(), "{what:?}: {:#?}", world.checker.wrong);
}

/// A world in good weather with a leader that is ready.
fn settled(seed: u64, nodes: u32) -> (World, NodeId) {
    let mut world = World::new(seed, nodes, CALM);
    assert!(world.run_until(ELECTION_BOUND.0, |world| world.ready().is_some()), "seed {seed}: no leader");
    world.run(SECOND / 2);
    let leader = world.ready().expect("it still leads");
    (world, leader)
}

fn others(world: &World, leader: NodeId) -> Vec<NodeId> {
    world.nodes.keys().copied().filter(|node| *node != leader).collect()
}

#[test]
fn all_agree_on_one_leader_and_it_stays() {
    for nodes in [1, 3, 5] {
        let (mut world, leader) = settled(7, nodes);
        let term = world.election(leader.0).term();
        world.run(60 * SECOND);
        for node in 1..=nodes {
            assert_eq!((world.election(node).leader(), world.election(node).term()), (Some(leader), term));
        }
        assert_sound(&world, nodes);
    }
}

#[test]
fn a_minority_elects_nobody_and_its_terms_stay() {
    for seed in 0..50 {
        let (mut world, leader) = settled(seed, 5);
        let mut minority = others(&world, leader);
        minority.truncate(1);
        minority.push(leader);
        let majority: Vec<_> = (1..=5).map(NodeId).filter(|node| !minority.contains(node)).collect();
        for one in &minority {
            for other in &majority {
                world.cut_both(one.0, other.0);
            }
        }
        world.run(ELECTION_BOUND.0);
        let leaders = world.leaders();
        assert!(leaders.len() == 1 && majority.contains(&NodeId(leaders[0])), "seed {seed}: {leaders:?}");
        assert!(!world.propose(leader, 1, None), "seed {seed}: the old one has let go");
        let term = world.election(minority[0].0).term();
        world.run(20 * SECOND);
        assert_eq!(world.election(minority[0].0).term(), term, "seed {seed}");
        world.cut.clear();
        world.run(2 * SECOND);
        assert_eq!(world.leaders(), leaders, "seed {seed}: the return deposes nobody");
        assert_sound(&world, seed);
    }
}

/// ELECT-3: who only hears, only speaks, or is cut off from the leader alone, changes nothing for the others.
#[test]
fn a_one_way_partition_leaves_the_term_alone() {
    for seed in 0..50 {
        for way in 0..3 {
            let (mut world, leader) = settled(seed, 5);
            let term = world.election(leader.0).term();
            let odd = others(&world, leader)[seed as usize % 4];
            for other in (1..=5).map(NodeId).filter(|other| *other != odd) {
                match way {
                    0 => world.cut.extend([(odd, other)]),
                    1 => world.cut.extend([(other, odd)]),
                    _ if other == leader => world.cut_both(odd.0, leader.0),
                    _ => {}
                }
            }
            world.run(20 * SECOND);
            assert_eq!((world.leaders(), world.election(odd.0).term()), (vec![leader.0], term), "seed {seed}, {way}");
            world.cut.clear();
            world.run(5 * SECOND);
            assert_eq!((world.leaders(), world.election(odd.0).term()), (vec![leader.0], term), "seed {seed}, {way}");
            assert_sound(&world, (seed, way));
        }
    }
}

/// A leader that only speaks holds the others up until it notices; one that only hears is told.
#[test]
fn a_leader_cut_off_one_way_is_replaced() {
    for seed in 0..50 {
        for speaks in [true, false] {
            let (mut world, leader) = settled(seed, 3);
            for other in others(&world, leader) {
                world.cut.insert(if speaks { (other, leader) } else { (leader, other) });
            }
            let replaced = |world: &World| world.leaders().len() == 1 && world.leaders() != [leader.0];
            assert!(world.run_until(ELECTION_BOUND.0, replaced), "seed {seed}, speaks: {speaks}");
            assert_sound(&world, (seed, speaks));
        }
    }
}

/// Whatever the leader's last deed in a proposal was: the proposal is committed or vanishes, for all alike.
#[test]
fn a_leader_that_dies_anywhere_in_a_proposal_leaves_it_whole() {
    let mut outcomes = BTreeSet::new();
    for seed in 0..10 {
        for steps in 0..25 {
            for (voters, mail_lost) in [(3, false), (3, true), (5, false), (5, true)] {
                let (mut world, leader) = settled(seed, voters);
                // Of four the three others are a majority; of two the other one is none.
                let removed = (seed % 2 == 0 && voters == 5).then(|| (1..voters).map(NodeId).collect());
                assert!(world.propose(leader, 5, removed));
                (0..steps).for_each(|_| world.step());
                world.crash(leader);
                if mail_lost {
                    world.lose_mail(leader);
                }
                let elected = world.run_until(ELECTION_BOUND.0, |world| world.ready().is_some());
                assert!(elected, "seed {seed}, {steps} steps of {voters}");
                let next = world.ready().unwrap();
                let copies = world.election(next.0).committed().record().copies;
                world.start(leader);
                world.run(2 * SECOND);
                for node in 1..=voters {
                    world.gossip(next, NodeId(node));
                    assert_eq!(
                        world.election(node).committed().record().copies,
                        copies,
                        "seed {seed}, {steps} steps of {voters}: node {node}"
                    );
                }
                assert_sound(&world, (seed, steps, voters));
                outcomes.insert(copies);
            }
        }
    }
    assert_eq!(outcomes, BTreeSet::from([3, 5]), "both ends were met");
}

/// A hard state in its log would give it its vote back at the next start.
#[test]
fn a_node_that_has_lost_its_vote_learns_the_leader_and_persists_nothing() {
    let (topology, mut out) = (Arc::new(Topology::empty(3, 1)), ElectionOutbox::default());
    let mut election = Election::new(NodeId(2), None, topology, ElectionOptions::default(), Time(0), &mut || 0);
    election.learn_leader(5, NodeId(1), &mut out);
    assert_eq!((election.leader(), election.term()), (Some(NodeId(1)), 5));
    assert!(out.persist.is_none());
}
