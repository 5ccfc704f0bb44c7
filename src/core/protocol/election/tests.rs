//! Tests over many seeds that each term has at most one leader, and that a healthy majority elects
//! one in time (ELECT-1 to 3). The golden scripts show each rule on its own (`tests/scripts.rs`).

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

/// Returns a fault-free world whose leader is ready.
fn settled(seed: u64, nodes: u32) -> (World, NodeId) {
    let mut world = World::new(seed, nodes, CALM);
    assert!(
        world.run_until(ELECTION_BOUND.as_micros(), |world| world.ready().is_some()),
        "seed {seed}: no leader"
    );
    world.run(SECOND / 2);
    let leader = world.ready().expect("it still leads");
    (world, leader)
}

fn others(world: &World, leader: NodeId) -> Vec<NodeId> {
    world.nodes.keys().copied().filter(|node| *node != leader).collect()
}

#[test]
fn elects_one_stable_leader() {
    for nodes in [1, 3, 5] {
        let (mut world, leader) = settled(7, nodes);
        let term = world.election(leader.0).term();
        world.run(60 * SECOND);
        for node in 1..=nodes {
            assert_eq!(
                (world.election(node).leader(), world.election(node).term()),
                (Some(leader), term)
            );
        }
        assert_sound(&world, nodes);
    }
}

#[test]
fn minority_cannot_elect_or_raise_term() {
    for seed in 0..50 {
        let (mut world, leader) = settled(seed, 5);
        let mut minority = others(&world, leader);
        minority.truncate(1);
        minority.push(leader);
        let majority: Vec<_> =
            (1..=5).map(NodeId).filter(|node| !minority.contains(node)).collect();

        for one in &minority {
            for other in &majority {
                world.cut_both(one.0, other.0);
            }
        }

        world.run(ELECTION_BOUND.as_micros());
        let leaders = world.leaders();
        assert!(leaders.len() == 1, "seed {seed}: {leaders:?}");
        assert!(majority.contains(&NodeId(leaders[0])), "seed {seed}: {leaders:?}");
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

/// ELECT-3: a follower that can only send, can only receive, or is cut off from the leader alone
/// does not disrupt the others.
#[test]
fn one_way_partition_keeps_term() {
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
            assert_eq!(
                (world.leaders(), world.election(odd.0).term()),
                (vec![leader.0], term),
                "seed {seed}, {way}"
            );

            world.cut.clear();
            world.run(5 * SECOND);
            assert_eq!(
                (world.leaders(), world.election(odd.0).term()),
                (vec![leader.0], term),
                "seed {seed}, {way}"
            );
            assert_sound(&world, (seed, way));
        }
    }
}

/// A leader that can only send blocks the others until it steps down. A leader that can only
/// receive learns of the new term.
#[test]
fn one_way_isolated_leader_is_replaced() {
    for seed in 0..50 {
        for speaks in [true, false] {
            let (mut world, leader) = settled(seed, 3);
            for other in others(&world, leader) {
                world.cut.insert(if speaks { (other, leader) } else { (leader, other) });
            }

            let replaced =
                |world: &World| world.leaders().len() == 1 && world.leaders() != [leader.0];
            assert!(
                world.run_until(ELECTION_BOUND.as_micros(), replaced),
                "seed {seed}, speaks: {speaks}"
            );
            assert_sound(&world, (seed, speaks));
        }
    }
}

/// The leader crashes at each step of a proposal. The proposal is committed on all nodes or on
/// none.
#[test]
fn proposal_is_atomic_across_leader_crash() {
    let mut outcomes = BTreeSet::new();
    for seed in 0..10 {
        for steps in 0..25 {
            for (voters, mail_lost) in [(3, false), (3, true), (5, false), (5, true)] {
                let (mut world, leader) = settled(seed, voters);
                // With four voters the other three are a majority; with two, the other one is not.
                let removed = if seed % 2 == 0 && voters == 5 {
                    Some((1..voters).map(NodeId).collect())
                } else {
                    None
                };
                assert!(world.propose(leader, 5, removed));
                (0..steps).for_each(|_| world.step());
                world.crash(leader);
                if mail_lost {
                    world.lose_mail(leader);
                }
                let elected =
                    world.run_until(ELECTION_BOUND.as_micros(), |world| world.ready().is_some());
                assert!(elected, "seed {seed}, {steps} steps of {voters}");
                let next = world.ready().unwrap();
                let replicas = world.election(next.0).committed().record().replicas;
                world.start(leader);
                world.run(2 * SECOND);
                for node in 1..=voters {
                    world.gossip(next, NodeId(node));
                    assert_eq!(
                        world.election(node).committed().record().replicas,
                        replicas,
                        "seed {seed}, {steps} steps of {voters}: node {node}"
                    );
                }
                assert_sound(&world, (seed, steps, voters));
                outcomes.insert(replicas);
            }
        }
    }

    assert_eq!(outcomes, BTreeSet::from([3, 5]), "both ends were met");
}

/// The node still learns the leader. A hard state in its WAL would restore its vote at the next
/// start.
#[test]
fn node_with_lost_vote_persists_nothing() {
    let (topology, mut out) = (Arc::new(Topology::empty(3, 1)), ElectionOutbox::default());
    let mut election =
        Election::new(NodeId(2), None, topology, ElectionOptions::default(), Time(0), &mut || 0);
    election.learn_leader(5, NodeId(1), &mut out);
    assert_eq!((election.leader(), election.term()), (Some(NodeId(1)), 5));
    assert!(out.persist.is_none());
}

/// The sync of a hard state ends after the node has replaced it by the mark of a lost vote.
#[test]
fn late_sync_does_not_bring_back_a_lost_acceptance() {
    let (topology, mut out) = (Arc::new(Topology::empty(3, 1)), ElectionOutbox::default());
    let accepted = AcceptedTopology { term: 1, topology: Arc::clone(&topology), former: vec![] };
    let state = HardState { term: 1, vote: None, accepted: Some(accepted) };
    let (now, options) = (Time(0), ElectionOptions::default());
    let mut election = Election::new(NodeId(2), Some(state), topology, options, now, &mut || 0);
    let heartbeat = || Heartbeat { term: 3, committed: None };

    election.on_message(now, NodeId(1), heartbeat(), &mut || 0, &mut out);
    let (serial, _) = out.persist.take().expect("the new term");
    election.lose_vote(&mut out);
    election.on_durable(now, serial, &mut out);
    election.regain_vote(now, 4, &mut || 0, &mut out);
    election.on_message(now, NodeId(1), heartbeat(), &mut || 0, &mut out);

    let Some((_, Progress { term: 4, newest })) = out.messages.pop() else {
        panic!("no reply to the old leader");
    };
    assert_eq!(newest.term, 0, "its disk has accepted nothing yet");
}
