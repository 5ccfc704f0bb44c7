//! Regression tests for false positives: legal runs that a checker or a campaign's healing phase
//! once reported as violations.
//!
//! Where the order of a few messages matters, a test tries many moments.

use kvsim::simulator::{HealScope, RequestOptions};
use kvsim::{Cluster, Level, SyncPolicy};
use kvsim_campaign::plan::{Mechanism, NemesisOp, PlanOp, PlanRequest, PlanStep, SeedPlan};
use kvsim_campaign::seed_run::{SeedOutcome, play};
use kvsim_campaign::watcher::Watch;
use kvsim_campaign::watcher::probes::Probe;
use kvsim_core::types::{CacheMode, Duration, Limits};
use kvsim_sim::api::{AdminCommand, DiskCorruption, Fault, KillStage, MessageKind};
use kvsim_sim::cluster::{
    AdminJob, Backing, ClusterConfig, TestOptions, Trap, TrapEffect, TrapEvent,
};

use NemesisOp::{BackUp, Join, Repair, Restart, Together};
use PlanStep::{Advance, Nemesis};

/// The healing waits for a repair.
const SHORT_PERIOD: Option<Duration> = Some(Duration::from_secs(3));

/// Plays the steps and the healing on a cluster of `nodes`. No invariant may be violated.
#[track_caller]
fn play_clean(nodes: usize, config: ClusterConfig, steps: Vec<PlanStep>) -> SeedOutcome {
    let config = ClusterConfig { nodes, vnodes: 4, repair_every: SHORT_PERIOD, ..config };
    let test_options = TestOptions::default();
    let outcome = play(&SeedPlan {
        config,
        test_options,
        steps,
        outage: None,
        damages_all: false,
        only: None,
    });
    assert_eq!((&outcome.violation, outcome.is_undecided), (&None, false));
    outcome
}

fn recovering() -> ClusterConfig {
    ClusterConfig { recover_prefix: true, sync: SyncPolicy::Always, ..ClusterConfig::default() }
}

fn request(key: &str, op: PlanOp) -> PlanStep {
    PlanStep::Request(PlanRequest {
        key: key.to_owned(),
        level: Level::All,
        via: Some(node(1)),
        op,
    })
}

fn node(number: u32) -> String {
    format!("node{number}")
}

fn damage(number: u32, damage: DiskCorruption) -> PlanStep {
    Nemesis(NemesisOp::Damage { node: node(number), damage })
}

fn at_first_ack(number: u32, effect: TrapEffect) -> Trap {
    Trap { node: node(number), event: TrapEvent::Message(MessageKind::Stored), nth: 1, effect }
}

/// A put is sent again after its key was deleted, repaired and written anew. The joining node
/// confirms it, and drops it when the first page brings the floor.
#[test]
fn new_owner_may_drop_overwritten_put() {
    for moment in 0..20 {
        let limits = Limits { page_keys: 1, ..Limits::DEFAULT };
        let config = ClusterConfig { nodes: 2, vnodes: 4, ..ClusterConfig::default() };
        let test_options = TestOptions { limits, ..TestOptions::default() };
        let (mut cluster, _) =
            Cluster::open_with(config, test_options, Backing::Memory, Default::default()).unwrap();
        cluster.watch(true);
        let all = RequestOptions {
            level: Some(Level::All),
            via: Some(node(1)),
            ..RequestOptions::default()
        };
        (1..9).for_each(|key| drop(cluster.put(format!("dall{key}"), "other", &all).unwrap()));

        cluster.rig().set_trap(at_first_ack(2, TrapEffect::Lose)).unwrap();
        let (start, late) = (cluster.now(), cluster.start_put("dall0", "old", &all).unwrap());
        cluster.advance(Duration::from_millis(2));
        cluster.delete("dall0", &all).unwrap();
        cluster.repair().unwrap();
        cluster.put("dall0", "new", &all).unwrap();

        // The put is sent again after 50 ms.
        cluster.advance_part(start + Duration::from_micros(40_000 + 500 * moment));
        cluster.start_add_node("node3", 1.0).unwrap();
        cluster
            .rig()
            .set_trap(at_first_ack(3, TrapEffect::Delay(Duration::from_micros(1_500))))
            .unwrap();

        cluster.advance(Duration::SECOND);
        assert!(matches!(cluster.take_answer(late), Some(Ok(_))));
        assert_eq!(cluster.check().violations, []);

        let joiner_alone = RequestOptions { level: Some(Level::One), via: Some(node(3)), ..all };
        [1, 2].into_iter().for_each(|other| cluster.kill(&node(other)).unwrap());
        assert_eq!(
            cluster.get("dall0", &joiner_alone).unwrap().value.as_deref(),
            Some(&b"new"[..])
        );
    }
}

/// The floor was all that was left of a delete from the future. Without it, a lower put is
/// accepted.
#[test]
fn wiped_disk_loses_its_floor() {
    let steps = vec![
        Nemesis(NemesisOp::SkewAll(3_600_000_000)),
        request("dall0", PlanOp::Delete),
        Advance(Duration::from_millis(10)),
        Nemesis(Repair),
        Advance(Duration::from_millis(10)),
        damage(1, DiskCorruption::Wiped),
        Nemesis(Restart(node(1))),
        Nemesis(NemesisOp::Heal(HealScope::All)),
        Advance(Duration::SECOND),
        request("dall0", PlanOp::Put(1, None)),
    ];
    play_clean(1, recovering(), steps);
}

/// The only voter refuses its log in the middle of a join. It can be removed once the joiner knows
/// that it has all data.
#[test]
fn damaged_founder_strands_only_early_join() {
    let stranded = (0..12).map(|moment| {
        let steps = vec![
            Advance(Duration::SECOND),
            Nemesis(Join(node(2), 1.0, None)),
            Advance(Duration::from_millis(2 * moment)),
            damage(1, DiskCorruption::Wiped),
        ];
        play_clean(1, ClusterConfig::default(), steps).is_stranded
    });
    let mut stranded: Vec<bool> = stranded.collect();
    stranded.dedup();
    assert!(stranded.ends_with(&[true, false]), "{stranded:?}");
}

/// node3 misses a put, and then the faults leave no intact member. A plan that has turned periodic
/// repair off must not expect equal replicas after the reopening without it.
#[test]
fn stranded_cluster_is_reopened_with_repair() {
    let kill = |number| Nemesis(NemesisOp::Kill { node: node(number), power_loss: false });
    let put = PlanRequest {
        key: "dquorum0".to_owned(),
        level: Level::Quorum,
        via: Some(node(1)),
        op: PlanOp::Put(1, None),
    };
    let is_stranded = |seed: &u64| {
        let steps = vec![
            Advance(Duration::from_secs(3)),
            kill(3),
            PlanStep::Request(put.clone()),
            Advance(Duration::SECOND),
            kill(1),
            Nemesis(NemesisOp::Leave { nodes: vec![node(1), node(3)], force: true }),
            Advance(Duration::from_millis(*seed)),
            damage(2, DiskCorruption::Rot),
        ];
        let mut config = ClusterConfig { nodes: 3, seed: *seed, ..recovering() };
        config.hints.capacity = 0;
        config.repair_every = None;
        let test_options = TestOptions::default();

        let only = Some(Mechanism::Repair);
        let plan = SeedPlan { config, test_options, steps, outage: None, damages_all: false, only };
        let outcome = play(&plan);
        assert_eq!(outcome.violation, None, "seed {seed}");
        outcome.is_stranded
    };
    assert!((0..20).filter(is_stranded).count() > 0);
}

/// The only voter loses its vote only when the other node has noticed the backup.
#[test]
fn healing_waits_until_backup_is_noticed() {
    let mut steps = vec![
        Advance(Duration::SECOND),
        Nemesis(BackUp(node(1))),
        request("all0", PlanOp::Put(1, None)),
    ];
    steps.extend([Advance(Duration::SECOND), damage(1, DiskCorruption::Backup)]);
    play_clean(2, recovering(), steps);
}

/// A single node on a backup leads an earlier term again. The repair of its last process must still
/// end.
#[test]
fn only_voter_may_lead_earlier_term() {
    let mut steps = vec![Advance(Duration::SECOND), Nemesis(BackUp(node(1)))];
    for _ in 0..3 {
        steps.push(Nemesis(NemesisOp::Kill { node: node(1), power_loss: false }));
        steps.extend([Nemesis(Restart(node(1))), Advance(Duration::SECOND)]);
    }
    steps.extend([
        Nemesis(Together(vec![Repair])),
        Advance(Duration::from_micros(1)),
        damage(1, DiskCorruption::Backup),
    ]);
    play_clean(1, recovering(), steps);
}

/// The backup has a value whose tombstone all nodes have purged since. The others' floors keep it
/// deleted.
#[test]
fn backup_may_hold_a_deleted_value() {
    // The third node's confirmation of the delete is lost, so nothing is promised of that node.
    for nodes in [2, 3] {
        let mut steps = vec![
            request("dall0", PlanOp::Put(1, None)),
            Advance(Duration::SECOND),
            Nemesis(BackUp(node(nodes))),
        ];
        steps.push(Nemesis(NemesisOp::Trap(at_first_ack(3, TrapEffect::Lose))));

        let delete = PlanRequest {
            key: "dall0".to_owned(),
            level: Level::Quorum,
            via: Some(node(1)),
            op: PlanOp::Delete,
        };
        steps.extend([
            PlanStep::Request(delete),
            Advance(Duration::from_millis(10)),
            Nemesis(Repair),
            Advance(Duration::from_millis(100)),
        ]);
        steps.extend([damage(nodes, DiskCorruption::Backup), Nemesis(Restart(node(nodes)))]);
        play_clean(nodes as usize, recovering(), steps);
    }
}

/// The node that confirmed the write has left, and the only replica loses its disk. A later join
/// has nothing to copy.
#[test]
fn destroyed_write_is_not_copied() {
    let mut steps = vec![request("all0", PlanOp::Put(1, None)), Advance(Duration::SECOND)];
    steps.extend([Nemesis(Join(node(2), 1.0, None)), Advance(Duration::SECOND)]);
    steps.extend([
        Nemesis(NemesisOp::Leave { nodes: vec![node(1)], force: false }),
        Advance(Duration::SECOND),
    ]);
    steps.extend([damage(2, DiskCorruption::Wiped), Nemesis(Restart(node(2)))]);
    play_clean(1, recovering(), steps);
}

/// A put with a TTL times out while the coordinator's clock is ahead. Its TTL starts over on each
/// replica, so one owner has purged it when the other hands it over.
#[test]
fn owner_may_have_purged_unacknowledged_put() {
    for wait_ms in (600..1_500).step_by(100) {
        let config = ClusterConfig {
            nodes: 3,
            replicas: 2,
            vnodes: 8,
            timeout: Duration::from_millis(50),
            ..ClusterConfig::default()
        };
        let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
        cluster.watch(true);
        cluster.kill("node2").unwrap();
        cluster.rig().skew_all(1_400_000);
        let options = RequestOptions {
            level: Some(Level::All),
            via: Some(node(1)),
            ttl: Some(Duration::SECOND.into()),
            cache: CacheMode::Fill,
        };
        assert!(cluster.put("dall1", "value", &options).unwrap_err().is_indeterminate());

        cluster.kill("node1").unwrap();
        cluster.rig().skew_all(0);
        cluster.restart("node1").unwrap();
        cluster.advance(Duration::from_millis(300));
        cluster.force_remove_node("node2").unwrap();
        cluster.advance(Duration::from_millis(wait_ms));
        cluster.repair().unwrap();
        cluster.add_node("last", 1.0).unwrap();
        assert_eq!(cluster.check().violations, [], "after {wait_ms} ms");
    }
}

/// The change has a leader, but one of two replicas is wiped while it retires.
#[test]
fn change_may_need_a_wiped_replica() {
    let steps = vec![
        Advance(Duration::SECOND),
        // The leader's next process has to fence the owners again.
        Nemesis(NemesisOp::Fault(Fault::ScheduledKill {
            node: node(1),
            at: KillStage::Retiring,
            power_loss: false,
        })),
        Nemesis(Join(node(3), 1.0, None)),
        Advance(Duration::from_millis(100)),
        damage(2, DiskCorruption::Wiped),
    ];
    let outcome = play_clean(2, ClusterConfig { replicas: 2, ..ClusterConfig::default() }, steps);
    assert_eq!(outcome.probes.get(&Probe::CrashAtRetiring), Some(&2), "{outcome:?}");
}

/// Otherwise this run fails AV-2, and the shrinker takes it for the cause of any other violation of
/// AV-2.
#[test]
fn empty_cluster_needs_no_leader() {
    let steps = vec![
        Advance(Duration::SECOND),
        Nemesis(NemesisOp::Leave { nodes: vec![node(1)], force: false }),
    ];
    let outcome = play_clean(1, ClusterConfig::default(), steps);
    assert_eq!(outcome.messages, 0, "the healing has found a node that another could join");
}

/// A trap waits for a sync that takes seconds. It must not kill its node later, when no fault is
/// allowed any more.
#[test]
fn healing_waits_for_slow_trap() {
    let effect = TrapEffect::Kill { power_loss: false, down_for: Duration::from_millis(10) };
    let steps = vec![
        Advance(Duration::SECOND),
        Nemesis(NemesisOp::Fault(Fault::Slow { node: node(1), factor: 10_000.0 })),
        Nemesis(NemesisOp::Trap(Trap {
            node: node(1),
            event: TrapEvent::DiskSync,
            nth: 1,
            effect,
        })),
        request("all0", PlanOp::Put(1, None)),
        Advance(Duration::from_millis(10)),
    ];

    let outcome = play_clean(1, recovering(), steps);
    assert!(outcome.probes.contains_key(&Probe::CrashBeforeSync));

    let [(healed, _), (next, _), ..] = outcome.healing[..] else { panic!("{:?}", outcome.healing) };
    assert!(next.since(healed) > Duration::from_secs(2), "{:?}", outcome.healing);
}

/// The only voter takes bit rot for a torn tail. It loses its vote a moment after its start, when
/// node2 notices.
#[test]
fn healing_waits_for_witness_of_bit_rot() {
    // These puts share the last sync and are most of the log, so the bit is likely to be one of
    // theirs.
    let mut steps = vec![Advance(Duration::SECOND)];
    steps.extend((1..=40).map(|number| request("all0", PlanOp::Put(number, None))));
    steps.extend([Advance(Duration::from_millis(300)), damage(1, DiskCorruption::Rot)]);
    let is_noticed = |seed| {
        let outcome = play_clean(2, ClusterConfig { seed, ..recovering() }, steps.clone());
        outcome.probes.contains_key(&Probe::RollbackNoticed)
    };
    assert!((1..10).any(is_noticed));
}

/// A lone node that loses its topology uses epochs again. A write of an earlier ring change then
/// has the epoch of a later one, whose new owner never saw it.
#[test]
fn write_of_a_forgotten_epoch_is_not_part_of_a_change() {
    let join = |number| Nemesis(Join(node(number), 1.0, None));
    let leave = |number| Nemesis(NemesisOp::Leave { nodes: vec![node(number)], force: false });
    let pause = Advance(Duration::from_secs(2));
    let sides = vec![vec![node(1)], vec![node(3)]];
    let cut_off = Nemesis(NemesisOp::Fault(Fault::Partition { sides, is_one_way: false }));

    for seed in 1..=20 {
        let moment = Advance(Duration::from_millis(15 + seed % 3));
        let mut steps = vec![pause.clone(), join(2), pause.clone(), leave(2), moment.clone()];
        steps.extend([request("all0", PlanOp::Put(1, None)), pause.clone(), pause.clone()]);
        // A compaction puts the write before the topology, so that damage can part them.
        steps.extend((2..200).map(|number| request("all1", PlanOp::Put(number, None))));
        steps.extend([pause.clone(), damage(1, DiskCorruption::Rot), Nemesis(Restart(node(1)))]);
        steps.extend([pause.clone(), join(3), pause.clone()]);
        steps.extend([leave(1), moment, cut_off.clone(), PlanStep::Check]);

        let config =
            ClusterConfig { nodes: 1, vnodes: 4, seed, repair_every: SHORT_PERIOD, ..recovering() };
        let test_options = TestOptions { segment_bytes: 2_048, ..TestOptions::default() };
        let plan =
            SeedPlan { config, test_options, steps, outage: None, damages_all: false, only: None };
        assert_eq!(play(&plan).violation, None, "seed {seed}");
    }
}

/// The only two replicas with a version from the future are being removed by force. No node can
/// tell a put of that version, and it hides nothing, because it is lost.
#[test]
fn version_that_is_being_removed_hides_no_put() {
    let mut acknowledged = 0;
    for seed in 1..=5 {
        let config = ClusterConfig { nodes: 7, vnodes: 1, seed, ..ClusterConfig::default() };
        let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
        cluster.watch(true);
        cluster.advance(Duration::from_secs(3));
        let [fast, other, stale] = cluster.locate("key").unwrap().replicas.try_into().unwrap();
        let via = |node: &str| RequestOptions { via: Some(node.to_owned()), ..Default::default() };

        cluster.skew(&fast, 3_600_000_000).unwrap();
        cluster.kill(&stale).unwrap();
        cluster.put("key", "early", &via(&fast)).unwrap();
        cluster.kill(&fast).unwrap();
        cluster.kill(&other).unwrap();
        cluster.restart(&stale).unwrap();
        cluster.advance(Duration::from_secs(10));

        let removal = AdminCommand::RemoveNodes { names: vec![fast, other], force: true };
        AdminJob::launch(&mut cluster, removal).unwrap();
        // Until the last stage, a put needs a quorum of the old replicas too.
        let deadline = cluster.now() + Duration::from_secs(20);
        while cluster.put("key", "late", &via(&stale)).is_err() {
            assert!(cluster.step() && cluster.now() < deadline, "seed {seed}");
        }
        acknowledged += u32::from(cluster.inspect().is_changing());
        assert_eq!(cluster.check().violations, [], "seed {seed}");
    }
    assert!(acknowledged > 0);
}

/// The leaver has lost a write, so it cannot hand it to the survivor that missed it. A quorum read
/// asks both survivors, and still finds it.
#[test]
fn leaver_hands_over_no_write_that_it_has_lost() {
    let config = ClusterConfig { nodes: 3, sync: SyncPolicy::Never, ..ClusterConfig::default() };
    let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
    cluster.watch(true);
    cluster.advance(Duration::from_secs(3));
    let leader = cluster.inspect().leader().leader.unwrap();
    let mut others = cluster.members();
    others.retain(|name| *name != leader);
    let [leaver, stale] = others.try_into().unwrap();

    cluster.partition(&[vec![&leaver], vec![&stale]]).unwrap();
    let via = RequestOptions { via: Some(leaver.clone()), ..RequestOptions::default() };
    cluster.put("key", "value", &via).unwrap();
    cluster.start_remove_node(&leaver).unwrap();
    cluster.power_loss(&leaver).unwrap();
    cluster.start_admin(AdminCommand::Restart { name: leaver }).unwrap();

    while cluster.members().len() == 3 && cluster.now().since_start() < Duration::from_secs(9) {
        cluster.step();
        assert_eq!(cluster.check().violations, []);
    }
    assert_eq!(cluster.peek(&stale, "key"), Some(None), "the write must not have been copied");
    let read = cluster.get("key", &RequestOptions::default()).unwrap();
    assert_eq!(read.value.as_deref(), Some(&b"value"[..]));
}

/// A slow node's heartbeats are still on their way when it is killed, and keep it alive in the
/// views of the others. Detection can begin only with the last of them.
#[test]
fn heartbeats_in_flight_delay_the_detection_of_a_death() {
    for slow_seconds in 20..26 {
        let config = ClusterConfig { nodes: 3, ..ClusterConfig::default() };
        let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
        cluster.watch(true);
        super::hot_keys::set_latency(&mut cluster, 200.0);
        cluster.slow("node1", 30.0).unwrap();
        cluster.advance(Duration::from_secs(slow_seconds));
        cluster.heal(HealScope::All);
        cluster.kill("node1").unwrap();

        let killed = cluster.now();
        while cluster.now().since(killed) < Duration::from_secs(20) {
            cluster.advance(Duration::from_millis(100));
            assert_eq!(cluster.check().violations, []);
        }
        assert!(cluster.inspect().reactions().detection.is_some(), "{slow_seconds}");
    }
}
