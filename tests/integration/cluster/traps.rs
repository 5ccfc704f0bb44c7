//! Precisely timed faults: a chosen message, a rare branch, or a clock step before a sync.

use kvsim::simulator::{HealScope, RequestOptions};
use kvsim::{Level, Time};
use kvsim_campaign::watcher::Watch;
use kvsim_campaign::watcher::probes::Probe;
use kvsim_core::types::Duration;
use kvsim_sim::api::{FaultInjection, KillStage, MessageKind};
use kvsim_sim::cluster::{ClusterConfig, TestOptions, Trap, TrapEffect, TrapEvent};

use super::workload::assert_sound;
use super::{at, cluster_of, cluster_with, kill_at, small};

#[test]
fn trap_fires_once_on_nth_message() {
    let kill = TrapEffect::Kill { power_loss: false, down_for: Duration::from_millis(120) };

    // A put is sent again every 50 ms.
    for (effect, tens_of_ms) in
        [(TrapEffect::Lose, 5), (TrapEffect::Delay(Duration::from_millis(20)), 2), (kill, 15)]
    {
        let mut cluster = cluster_of(3, small(1));
        cluster
            .rig()
            .set_trap(Trap {
                node: "node2".to_owned(),
                event: TrapEvent::Message(MessageKind::Put),
                nth: 2,
                effect,
            })
            .unwrap();

        let mut options = at(Level::All);
        options.via = Some("node1".to_owned());
        let took = [b"a", b"b", b"c"]
            .map(|key| cluster.put(key, "1", &options).unwrap().took.as_micros() / 10_000);
        assert_eq!(took, [0, tens_of_ms, 0], "{effect:?}");
        assert_sound(&mut cluster);
    }
}

#[test]
fn rare_branches_create_hints_without_faults() {
    for rare_branches in [false, true] {
        let mut cluster = cluster_with(3, TestOptions { rare_branches, ..TestOptions::default() });
        (0..100).for_each(|key| drop(cluster.put([key], "1", &at(Level::One)).unwrap()));
        cluster.advance(Duration::from_secs(2));
        assert_eq!(cluster.probes().contains_key(&Probe::HintDelivered), rare_branches);
        assert_sound(&mut cluster);
    }
}

#[test]
fn clock_step_does_not_delay_sync() {
    let mut cluster = cluster_of(1, small(1));
    cluster.advance_part(Time::after_start(Duration::SECOND));
    for (key, skew) in [(b"a", 0), (b"b", -50_000)] {
        cluster.put(key, "1", &at(Level::One)).unwrap();
        cluster.skew("node1", skew).unwrap();
        cluster.advance_part(cluster.now() + Duration::from_millis(110));
    }
    assert_eq!(cluster.cut_power("node1").unwrap().unsynced_bytes, 0);
}

/// node1 commits that it is the only voter, and then loses that commit in a power loss. So it still
/// needs the former voters, and having no leader is not a violation.
#[test]
fn lost_voter_commit_allows_no_election() {
    let mut cluster = cluster_of(3, small(1));
    for node in ["node1", "node3"] {
        cluster.inject(kill_at(node, KillStage::Settled, true)).unwrap();
    }
    cluster.kill("node2").unwrap();
    cluster.start_force_remove_node("node2").unwrap();
    cluster.advance(Duration::SECOND);
    drop(cluster.restart("node1"));
    cluster.advance(Duration::from_secs(20));
    assert_eq!(
        (cluster.inspect().leader().leader, cluster.inspect().leader().voters.len()),
        (None, 1)
    );
    assert_sound(&mut cluster);
}

#[test]
fn virtual_time_never_runs_backwards() {
    let mut cluster = cluster_of(1, small(1));
    cluster.advance_part(Time::after_start(Duration::SECOND));
    cluster.advance_part(Time(1));
    assert_eq!(cluster.now(), Time::after_start(Duration::SECOND));
}

/// A put is lost, and a repair raises the floor above it. When it is sent again, only a joining
/// node takes it, and drops it with the first page. That acknowledgement must not count when the
/// node takes over.
#[test]
fn new_owner_refuses_put_below_floor() {
    for slowness in 10..50 {
        let mut cluster = cluster_of(2, ClusterConfig { replicas: 1, ..small(slowness) });
        let via = RequestOptions { via: Some("node2".to_owned()), ..RequestOptions::default() };
        let keys = (0..20).map(|number| format!("key{number}").into_bytes());
        keys.clone().for_each(|key| drop(cluster.delete(&key, &via).unwrap()));

        cluster.partition_one_way(&["node2"], &["node1"]).unwrap();
        let puts: Vec<_> =
            keys.map(|key| (cluster.start_put(&key, "late", &via).unwrap(), key)).collect();
        cluster.advance(Duration::from_millis(2));
        cluster.heal(HealScope::Network);
        cluster.repair().unwrap();
        cluster.start_add_node("node3", 4.0).unwrap();
        cluster.slow("node3", slowness as f64).unwrap();
        cluster.advance(Duration::from_secs(5));

        for (put, key) in puts {
            let is_acknowledged = cluster.take_answer(put).unwrap().is_ok();
            assert!(
                !is_acknowledged || cluster.get(&key, &via).unwrap().value.is_some(),
                "{slowness} times slower"
            );
        }
    }
}
