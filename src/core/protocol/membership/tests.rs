mod scripts;
mod world;

use self::world::{MS, SECOND, World};
use super::wire::{Gossip, GossipKind};
use super::*;
use crate::types::rng::Rng;

fn accusations(world: &World) -> Vec<(u32, u64, MembershipEvent)> {
    let is_accusation = |event: &MembershipEvent| {
        matches!(event, MembershipEvent::Suspected { .. } | MembershipEvent::Died { .. })
    };
    world.all_events().filter(|(.., event)| is_accusation(event)).collect()
}

fn nodes(range: std::ops::RangeInclusive<u32>) -> Vec<u32> {
    range.collect()
}

#[test]
fn joiner_discovers_all_members() {
    let mut world = World::settled(1, 6);
    world.start(7, &[4]);
    let took = world.run_until(SECOND, World::all_agree).expect("the seventh is not known to all");
    assert!(took <= world.options.dissemination(7).as_micros() + 200 * MS, "{took} us");

    let joined = |node| MembershipEvent::Joined { node: NodeId(node) };
    for node in 1..=6 {
        assert!(world.events(node).any(|event| event == joined(7)), "n{node}");
    }
    assert!(world.events(7).any(|event| event == joined(1)));
    assert_eq!(world.hosts[&7].membership.view(Time(world.now))[2].name.as_deref(), Some("n3"));
}

/// Checks that all nodes detect a crash within the bound (MEM-1), and that no live node is declared
/// dead (MEM-2).
///
/// `max_late` seeds may need the extra time that [`MembershipOptions::detection_bound`] allows
/// after lost heartbeats.
fn assert_crash_is_detected(seeds: std::ops::Range<u64>, max_late: usize) {
    let mut late = Vec::new();
    for seed in seeds {
        let mut rng = Rng::from_seed(seed);
        let count = 2 + rng.below(6) as u32;
        let mut world = World::settled(seed, count);
        world.loss_percent = rng.below(11);
        world.run(rng.below(SECOND));
        let victim = 1 + rng.below(u64::from(count)) as u32;
        world.kill(victim);
        let bound = world.options.detection_bound(count as usize).as_micros();
        let seen = |world: &World| {
            world.hosts.keys().all(|n| world.state(*n, victim) == Some(MemberState::Down))
        };
        if world.run_until(bound, seen).is_none() {
            let detector = world.options.detector;
            let extra = (detector.conviction_after(detector.most_mean)
                - world.options.conviction())
            .as_micros();
            let Some(took) = world.run_until(extra, seen) else {
                panic!(
                    "seed {seed}: n{victim} of {count} is not seen dead in {bound} + {extra} us"
                );
            };
            late.push(format!(
                "seed {seed}: {count} nodes, {} % loss, {took} us late",
                world.loss_percent
            ));
        }
        let died = MembershipEvent::Died { node: NodeId(victim) };
        assert!(
            world.hosts.keys().all(|node| world.events(*node).any(|event| event == died)),
            "seed {seed}"
        );
        for (node, at, event) in accusations(&world) {
            let about = matches!(
                event,
                MembershipEvent::Suspected { node, .. } | MembershipEvent::Died { node }
                    if node.0 == victim
            );
            assert!(about, "seed {seed}: n{node} at {at}: {event:?}, but n{victim} died");
        }
    }
    assert!(late.len() <= max_late, "{late:#?}");
}

#[test]
#[ignore = "slow"]
fn crash_is_detected_within_bound() {
    assert_crash_is_detected(0..1_000, 0);
}

/// MEM-2: no node is suspected while message loss stays within what the bounds allow.
#[test]
fn healthy_nodes_are_never_suspected() {
    for seed in 0..20 {
        let mut world = World::settled(seed, 2 + seed as u32 % 9);
        world.loss_percent = seed % 11;
        world.run(20 * SECOND);
        assert_eq!(accusations(&world), [], "seed {seed}");
    }
}

/// MEM-2: a node pauses for longer than a conviction takes, and suspects no peer when it resumes.
/// Peers may suspect it, but accept it again.
#[test]
#[ignore = "slow"]
fn paused_observer_does_not_suspect_peers() {
    for seed in 0..100 {
        let mut world = World::settled(seed, 5);

        for nap in 1..=4 {
            let until = world.now + nap * 1_500 * MS;
            world.pause(2, until);
            world.run(nap * 1_500 * MS + SECOND);
        }
        world.run(2 * SECOND);

        let unfair: Vec<_> = accusations(&world)
            .into_iter()
            .filter(|(.., event)| {
                !matches!(
                    event,
                    MembershipEvent::Suspected { node, .. } | MembershipEvent::Died { node }
                        if node.0 == 2
                )
            })
            .collect();
        assert_eq!(unfair, [], "seed {seed}");
        assert!(world.all_agree(), "seed {seed}");
        assert!(
            world.events(2).any(|event| matches!(event, MembershipEvent::Raised { .. })),
            "seed {seed}"
        );
    }
}

/// MEM-2: a node that receives no messages marks its peers down, but does not gossip that.
#[test]
fn isolated_observer_does_not_spread_suspicion() {
    let mut world = World::settled(3, 5);
    world.cut.extend([1, 3, 4, 5].map(|other| (other, 2)));
    world.run(8 * SECOND);
    for other in [1, 3, 4, 5] {
        assert_eq!(world.state(2, other), Some(MemberState::Down));
        assert!(!world.hosts[&2].membership.is_up(NodeId(other)));
        assert_eq!(world.state(other, 2), Some(MemberState::Up));
    }

    assert!(accusations(&world).iter().all(|(node, ..)| *node == 2));

    world.cut.clear();
    let took = world.run_until(SECOND, World::all_agree).expect("it hears again");
    assert!(took < 300 * MS, "{took}");

    world.run(5 * SECOND);
    assert!(accusations(&world).iter().all(|(node, ..)| *node == 2));
    assert!(
        world.hosts.values().all(|host| host.membership.incarnation() == 1),
        "nobody had to refute"
    );
}

#[test]
fn mute_node_is_declared_dead_and_refutes_once() {
    let mut world = World::settled(4, 4);
    world.cut.extend([1, 3, 4].map(|other| (2, other)));
    world.run(10 * SECOND);
    assert_eq!(world.state(1, 2), Some(MemberState::Down));
    assert_eq!(world.disks[&2], 2, "one update, one refutation");

    world.cut.clear();
    assert!(
        world.run_until(world.options.healing_bound(4).as_micros(), World::all_agree).is_some()
    );
}

#[test]
fn suspect_refutes_suspicion() {
    let mut world = World::settled(5, 4);
    let until = world.now + 2_200 * MS;
    world.pause(3, until);
    world.run(4 * SECOND);
    let of_3 = |event: &MembershipEvent| {
        matches!(event, MembershipEvent::Refuted { node: NodeId(3), incarnation: 2 })
    };
    for node in [1, 2, 4] {
        assert!(
            world.events(node).any(|event| of_3(&event)),
            "n{node}: {:?}",
            world.hosts[&node].events
        );
        assert!(
            !world.events(node).any(|event| matches!(event, MembershipEvent::Died { .. })),
            "n{node}"
        );
    }

    assert!(world.all_agree());
}

/// Other nodes relay the heartbeats around the broken link.
#[test]
fn one_way_cut_causes_no_suspicion() {
    let mut world = World::settled(6, 4);
    world.cut.insert((1, 2));
    world.run(10 * SECOND);
    assert_eq!(accusations(&world), []);
}

/// Views converge after a partition heals (MEM-4).
#[test]
#[ignore = "slow"]
fn views_converge_after_heal_within_bound() {
    for seed in 0..1_000 {
        let mut rng = Rng::from_seed(seed);
        let count = 2 + rng.below(7) as u32;
        let side = 1 + rng.below(u64::from(count) - 1) as u32;
        let mut world = World::settled(seed, count);

        let dead = (count > 3).then(|| 1 + rng.below(u64::from(count)) as u32);
        if let Some(node) = dead {
            world.kill(node);
        }
        world.partition(&nodes(1..=side), &nodes(side + 1..=count));
        world.run(6 * SECOND + rng.below(20 * SECOND));

        world.cut.clear();
        let bound = world.options.healing_bound(count as usize).as_micros();
        assert!(
            world.run_until(bound, World::all_agree).is_some(),
            "seed {seed}: {side} and {} of {count}",
            count - side
        );
    }
}

#[test]
fn partition_sides_mark_each_other_dead() {
    let mut world = World::settled(7, 5);
    world.partition(&[1, 2], &[3, 4, 5]);
    world.run(world.options.detection_bound(5).as_micros());
    for (a, b) in [(1, 3), (2, 5), (4, 1)] {
        assert_eq!(world.state(a, b), Some(MemberState::Down), "n{b} at n{a}");
    }

    assert_eq!(world.state(4, 5), Some(MemberState::Up));
}

/// MEM-3 (B36): a node restarts from an old or empty disk. It must exceed every incarnation that
/// its peers know.
#[test]
fn stale_disk_node_raises_incarnation() {
    for restored in [0, 1, 5] {
        let mut world = World::settled(8, 4);
        for _ in 0..4 {
            world.kill(2);
            world.run(500 * MS);
            world.start(2, &[1]);
            world.run(500 * MS);
        }
        assert_eq!(world.disks[&2], 5);

        world.kill(2);
        world.run(5 * SECOND);
        assert_eq!(world.state(4, 2), Some(MemberState::Down));

        world.disks.insert(2, restored);
        world.start(2, &[3]);
        assert!(world.run_until(SECOND, World::all_agree).is_some(), "restored at {restored}");
        assert_eq!(world.disks[&2], 6);
        let returned = MembershipEvent::Returned { node: NodeId(2), incarnation: 6 };
        assert!(world.events(4).any(|event| event == returned));
    }
}

#[test]
fn departed_node_is_marked_left_then_forgotten() {
    let mut world = World::settled(9, 5);
    world.call(3, |membership, now, rng, out| membership.leave(now, &mut || rng.next_u64(), out));
    world.run(world.options.dissemination(5).as_micros());
    world.kill(3);
    world.run(20 * SECOND);
    for node in [1, 2, 4, 5] {
        assert_eq!(world.state(node, 3), Some(MemberState::Left), "n{node}");
        assert!(!world.hosts[&node].membership.is_up(NodeId(3)));
        let of_3: Vec<_> = world.events(node).collect();
        assert_eq!(of_3, [MembershipEvent::Left { node: NodeId(3) }]);
    }
    world.run(world.options.forget_after.as_micros());

    assert_eq!(world.state(1, 3), None);

    world.start(3, &[5]);
    assert!(world.run_until(SECOND, World::all_agree).is_some(), "it may come back");
}

/// A removed node never returns (MEM-4), through its own gossip or through a node that missed the
/// removal.
#[test]
fn removed_node_cannot_rejoin() {
    let mut world = World::settled(10, 5);
    world.partition(&[4], &[1, 2, 3, 5]);
    world.kill(5);
    world.run(SECOND);
    world.call(1, |membership, now, _, out| membership.remove(NodeId(5), now, out));
    world.removed.insert(5);
    world.run(2 * SECOND);

    assert_eq!(world.state(4, 5), Some(MemberState::Suspect), "the fourth did not hear");

    world.cut.clear();
    world.start(5, &[2]);
    assert!(
        world.run_until(world.options.healing_bound(5).as_micros(), World::all_agree).is_some()
    );

    world.run(30 * SECOND);
    assert!(world.all_agree());

    for node in [1, 2, 3, 4] {
        let membership = &world.hosts[&node].membership;
        assert!(membership.is_removed(NodeId(5)), "n{node}");
        assert!(!membership.is_up(NodeId(5)), "n{node}");
        assert!(!membership.is_removed(NodeId(node)), "n{node}");
    }
    let itself = &world.hosts[&5].membership;
    assert!(itself.is_removed(NodeId(5)), "it was told");
    assert_eq!(itself.wake_at(), Time::NEVER);
}

/// Corrupt messages are counted and dropped (MEM-5).
#[test]
fn damaged_gossip_is_dropped() {
    for seed in 0..20 {
        let mut world = World::settled(seed, 5);
        world.corrupt_percent = 20;
        world.run(10 * SECOND);
        assert_eq!(accusations(&world), [], "seed {seed}");
        assert!(world.all_agree());
        assert!(world.hosts.values().all(|host| host.membership.dropped() > 10));
    }
}

#[test]
fn gossip_spreads_epochs() {
    let mut world = World::settled(11, 4);
    world.call(2, |membership, _, _, _| membership.set_epoch(Epoch(7)));
    world.run(world.options.dissemination(4).as_micros());
    for node in 1..=4 {
        assert_eq!(
            world.hosts[&node].membership.view(Time(world.now))[1].epoch,
            Epoch(7),
            "n{node}"
        );
    }
}

/// Kills 10 of 100 nodes at once.
#[test]
fn mass_failure_is_detected_within_bound() {
    let mut world = World::settled(12, 100);
    for victim in 1..=10 {
        world.kill(victim * 7);
    }
    let bound = world.options.detection_bound(100).as_micros();
    let took = world.run_until(bound, World::all_agree);

    assert!(took.is_some(), "not seen in {bound} us");

    let unfair = accusations(&world).into_iter().filter(|(.., event)| {
        matches!(
            event,
            MembershipEvent::Suspected { node, .. } | MembershipEvent::Died { node }
                if node.0 % 7 != 0
        )
    });
    assert_eq!(unfair.count(), 0);
}

#[test]
#[ignore = "slow"]
fn large_partition_heals_within_bound() {
    let mut world = World::settled(13, 100);
    world.partition(&nodes(1..=50), &nodes(51..=100));
    world.run(6 * SECOND);
    world.cut.clear();
    let bound = world.options.healing_bound(100).as_micros();
    assert!(world.run_until(bound, World::all_agree).is_some());
}

#[test]
fn heal_does_not_kill_reachable_peers() {
    for seed in 0..20 {
        let mut world = World::settled(seed, 4);
        world.partition(&[1, 2], &[3, 4]);
        world.run(6 * SECOND);
        world.cut.clear();
        assert!(world.run_until(6 * SECOND, World::all_agree).is_some());
        assert!(
            !world.events(1).any(|event| event == MembershipEvent::Died { node: NodeId(2) }),
            "{seed}"
        );
    }
}

/// Injects all kinds of faults, then heals them. The world checks the safety invariants at every
/// step.
#[test]
#[ignore = "slow"]
fn views_converge_after_random_faults() {
    for seed in 0..500 {
        let mut rng = Rng::from_seed(seed);
        let mut world = World::settled(seed, 3 + rng.below(4) as u32);
        let count = world.disks.len() as u64;

        for _ in 0..10 {
            let node = 1 + rng.below(count) as u32;
            let other = 1 + rng.below(count) as u32;
            match rng.below(6) {
                0 => world.kill(node),
                1 if !world.hosts.contains_key(&node) => {
                    world.start(node, &nodes(1..=count as u32))
                }
                2 if world.hosts.contains_key(&node) => world.pause(node, world.now + 3 * SECOND),
                3 => world.cut.extend([(node, other)]),
                4 => world.loss_percent = rng.below(60),
                _ => world.corrupt_percent = rng.below(30),
            }
            world.run(rng.below(3 * SECOND));
        }

        (world.loss_percent, world.corrupt_percent) = (0, 0);
        world.cut.clear();
        for node in 1..=count as u32 {
            if !world.hosts.contains_key(&node) {
                world.start(node, &nodes(1..=count as u32));
            }
        }

        let bound = 3 * SECOND + world.options.healing_bound(count as usize).as_micros();
        assert!(world.run_until(bound, World::all_agree).is_some(), "seed {seed}");
    }
}

#[test]
fn same_seed_gives_same_history() {
    let history = || {
        let mut world = World::settled(14, 7);
        world.loss_percent = 5;
        world.kill(3);
        world.run(8 * SECOND);
        (world.delivered, format!("{:?}", world.all_events().collect::<Vec<_>>()))
    };

    assert_eq!(history(), history());
}

/// Returns a node in its first incarnation that knows the ids of `known`.
fn started(me: u32, known: std::ops::RangeInclusive<u32>) -> Membership {
    let known = known.map(|node| (NodeId(node), None));
    let mut membership =
        Membership::new(NodeId(me), "n".into(), 0, known, MembershipOptions::default(), Time(0));
    membership.on_incarnation_durable(1);
    membership
}

#[test]
fn condition_change_spreads_before_next_round() {
    let (mut sender, mut receiver) = (started(1, 2..=2), started(2, 1..=1));
    for recovering in [false, true, false] {
        let condition = DataHealth { recovering, ..DataHealth::default() };
        sender.set_condition(condition);
        let answer = sender.message(GossipKind::Answer).encode(&[]);
        receiver.on_gossip(Time(0), NodeId(1), &answer, &mut MembershipOutbox::default());
        assert_eq!(receiver.self_report(NodeId(1)).condition, condition);
    }
}

/// Otherwise the receiver would treat the omitted members as unknown to the sender, and send them
/// all back.
#[test]
fn partial_digest_states_its_id_range() {
    let last = wire::MAX_UPDATES as u32 + 2;
    let mut membership = started(1, 2..=last);
    membership.members.iter_mut().for_each(|member| member.record.incarnation = 1);
    for covered in [(0, last - 1), (last, u32::MAX), (0, last - 1)] {
        let mut out = MembershipOutbox::default();
        membership.on_time(membership.wake_at(), &mut || 1, &mut out);
        let head = Gossip::decode(NodeId(1), &out.messages[0].1, &mut Vec::new()).unwrap().head;
        assert_eq!((head.first.0, head.last.0), covered);
    }
}

mod long {
    use super::*;

    #[test]
    #[ignore = "long: .ci/run-long has it"]
    fn crash_is_detected_within_bound_many_seeds() {
        assert_crash_is_detected(1_000..21_000, 10);
    }
}

/// A simulated cluster of 1,000 nodes has a million of these, so each byte costs a megabyte.
#[test]
fn member_state_is_small() {
    assert!(size_of::<RemoteMember>() <= 128, "{} bytes", size_of::<RemoteMember>());
}
