//! The faults that only campaigns have: each strikes, and the cluster survives it.

use kvsim::simulator::RequestOptions;
use kvsim::{Cluster, Level, SyncPolicy};
use kvsim_campaign::watcher::Watch;
use kvsim_campaign::watcher::probes::Probe;
use kvsim_core::types::{Duration, Key};
use kvsim_sim::api::MessageKind;
use kvsim_sim::cluster::{Backing, ClusterConfig, Trap, TrapEffect, TrapEvent};
use kvsim_sim::world::disk_faults::DiskFailure;

use super::workload::assert_sound;
use super::{add_nodes, at, cluster_of, open_segmented, small};

/// Returns three nodes that sync every write and cache no value. All have the key `a`.
fn three_nodes() -> Cluster {
    let config = ClusterConfig {
        sync: SyncPolicy::Always,
        cache_entries: 0,
        recover_prefix: true,
        ..small(1)
    };
    let mut cluster = cluster_of(3, config);
    cluster.put("a", "1", &at(Level::All)).unwrap();
    cluster.advance(Duration::from_millis(200));
    cluster
}

/// Returns the first replica of `a`, which a get asks for the value.
fn first_replica(cluster: &Cluster) -> String {
    let world = cluster.world_view();
    world.hosts.name(world.topology.replicas(Key::new("a").unwrap().token()).as_slice()[0])
}

/// Returns true if all replicas answer a get of `a`.
fn can_read(cluster: &mut Cluster) -> bool {
    let via = Some(first_replica(cluster));
    cluster.get("a", &RequestOptions { via, ..at(Level::All) }).is_ok()
}

#[track_caller]
fn assert_hit(cluster: &mut Cluster, probe: Probe) {
    assert!(cluster.probes().contains_key(&probe), "{:?}", cluster.probes());
    assert_sound(cluster);
}

#[test]
fn lying_sync_takes_no_confirmed_write() {
    let mut cluster = three_nodes();
    cluster.rig().fail_disk("node2", DiskFailure::OneSync { good: 0 }).unwrap();
    cluster.put("a", "2", &at(Level::All)).unwrap_err();
    cluster.restart("node2").unwrap();
    cluster.put("a", "3", &at(Level::All)).unwrap();

    cluster.power_loss("node2").unwrap();
    cluster.set_disk("node2", None).unwrap();
    cluster.restart("node2").unwrap();
    assert_hit(&mut cluster, Probe::LyingSync);
}

#[test]
fn failed_read_fails_one_request() {
    let mut cluster = three_nodes();
    let replica = first_replica(&cluster);
    cluster.rig().fail_disk(&replica, DiskFailure::OneRead { good: 0 }).unwrap();
    // The checkers read the same log, and do not use the fault up.
    assert_sound(&mut cluster);
    assert_eq!([(); 2].map(|()| can_read(&mut cluster)), [false, true]);
    assert_hit(&mut cluster, Probe::ReadFailed);
}

#[test]
fn rotten_record_stops_its_node_until_it_is_rebuilt() {
    let mut cluster = three_nodes();
    // A later record shows that `a` was synced. The rot may hit the node's vote instead, which no
    // get reads.
    cluster.put("b", "1", &at(Level::All)).unwrap();
    let node = first_replica(&cluster);
    let is_noticed = (0..20).any(|_| {
        cluster.rig().rot_record(&node).unwrap();
        !can_read(&mut cluster)
    });
    assert!(is_noticed);
    cluster.put("c", "1", &at(Level::All)).unwrap_err();

    cluster.restart(&node).unwrap();
    cluster.advance(Duration::from_secs(2));
    assert!(can_read(&mut cluster));
    assert_hit(&mut cluster, Probe::RotNoticed);
}

#[test]
fn power_loss_takes_unsynced_names() {
    let config = ClusterConfig { sync: SyncPolicy::Always, ..small(1) };
    let mut cluster = add_nodes(1, open_segmented(512, config, Backing::Memory));
    cluster.rig().make_names_volatile();
    for key in 0..8 {
        // Each value begins a segment, whose marker is not synced.
        cluster.put([key], [0; 400], &at(Level::One)).unwrap();
        cluster.power_loss("node1").unwrap();
        cluster.restart("node1").unwrap();
    }
    assert_eq!(cluster.inspect().count(), 8);
    assert_hit(&mut cluster, Probe::NameLost);
}

#[test]
fn held_heartbeat_arrives_in_the_next_term() {
    let mut cluster = three_nodes();
    let leader = cluster.inspect().leader().leader.unwrap();
    let effect = TrapEffect::Hold(Duration::from_micros(1));
    let event = TrapEvent::Message(MessageKind::Heartbeat);
    cluster.rig().set_trap(Trap { node: leader.clone(), event, nth: 1, effect }).unwrap();
    cluster.advance(Duration::SECOND);
    assert_sound(&mut cluster);
    assert!(!cluster.probes().contains_key(&Probe::HeldUntilNextTerm));

    cluster.kill(&leader).unwrap();
    cluster.advance(Duration::from_secs(5));
    assert!(cluster.probes().contains_key(&Probe::StaleLeader));
    assert_hit(&mut cluster, Probe::HeldUntilNextTerm);
}
