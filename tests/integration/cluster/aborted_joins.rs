//! A join aborts because an old owner has lost its data. The joiner may then have the only copies.

use std::sync::Arc;

use kvsim::simulator::Error;
use kvsim::{Cluster, Level, SyncPolicy};
use kvsim_campaign::watcher::Watch;
use kvsim_core::ring::topology::Stage;
use kvsim_core::storage::disk::{Disk, MemoryDisk};
use kvsim_core::types::{Duration, Key, NodeId};
use kvsim_sim::api::DiskCorruption;
use kvsim_sim::cluster::{Backing, ClusterConfig};

use super::{assert_filled, at, fill, hint_of, play_until, recovering, running, stage_on, via};

/// The joiner has all keys, but only the lost log knew that the copy was complete.
#[test]
fn reopening_keeps_the_copies_of_the_joiner() {
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new());
    let config = ClusterConfig { nodes: 1, vnodes: 4, ..recovering(1) };
    let open = || Cluster::open(config.clone(), Backing::Disk(Arc::clone(&disk))).unwrap();

    let (mut cluster, _) = open();
    cluster.watch(true);
    fill(&mut cluster, 20);
    cluster.start_add_node("node2", 1.0).unwrap();
    play_until(&mut cluster, |world| world.topology.stage() == Some(Stage::ReadBoth));
    assert_eq!(stage_on(&cluster.world_view(), 2), Some(Stage::Copying));
    cluster.kill("node2").unwrap();
    cluster.advance(cluster.config().timeout);
    cluster.rig().damage_disk("node1", DiskCorruption::Wiped).unwrap();
    drop(cluster.without_waiting(|cluster| cluster.restart("node2")));

    // Restarting node1 would teach the joiner nothing.
    let error = cluster.force_remove_node("node1").unwrap_err();
    assert!(matches!(error, Error::ChangeForgotten { .. }), "{error}");
    let hint = hint_of(&mut cluster, "removenode node1 --force");
    assert!(hint.contains("open the directory again with `--recover prefix`"), "{hint}");
    assert_eq!(cluster.check().violations, []);
    drop(cluster);

    let (mut cluster, opened) = open();
    let rolled_back = "the unfinished join of node2 was rolled back".to_owned();
    assert!(opened.notes.contains(&rolled_back), "{:?}", opened.notes);
    assert_filled(&mut cluster, 20);
    assert_eq!(cluster.check().violations, []);
}

/// Has node4 join three nodes with one replica, and stores a key that moves to it. The old owner of
/// the key then loses its files and restarts. Returns that key.
fn lose_old_owner_during_join(cluster: &mut Cluster) -> String {
    cluster.start_add_node("node4", 1.0).unwrap();
    play_until(cluster, |world| stage_on(world, 4) == Some(Stage::Fencing));

    let world = cluster.world_view();
    let leader = world.ready_leader().unwrap();
    let moves_from_follower = |key: &String| {
        let token = Key::new(key).unwrap().token();
        world.topology.is_replica(NodeId(4), token)
            && !world.topology.replicas(token).contains(leader)
    };
    let key = (0..1_000).map(|number| format!("key{number}")).find(moves_from_follower).unwrap();
    let owner = world.topology.replicas(Key::new(&key).unwrap().token()).as_slice()[0];
    let owner = world.hosts.name(owner);

    cluster.put(&key, "value", &at(Level::Quorum)).unwrap();
    assert!(cluster.world_view().topology.record().can_abort());
    cluster.rig().damage_disk(&owner, DiskCorruption::Wiped).unwrap();
    drop(cluster.without_waiting(|cluster| cluster.restart(&owner)));
    key
}

fn with_one_replica() -> Cluster {
    running(3, ClusterConfig { replicas: 1, ..recovering(1) })
}

fn await_abort_and_restore(cluster: &mut Cluster) {
    play_until(cluster, |world| {
        world.topology.stage().is_none() && (1..=3).all(|node| world.is_settled(NodeId(node)))
    });
    assert_eq!(cluster.world_view().ring_names(), ["node1", "node2", "node3"]);
}

#[test]
fn joiner_hands_back_the_only_copy() {
    let mut cluster = with_one_replica();
    let key = lose_old_owner_during_join(&mut cluster);
    await_abort_and_restore(&mut cluster);

    let read = cluster.get(key, &at(Level::Quorum)).unwrap();
    assert_eq!(read.value.as_deref(), Some(&b"value"[..]));
    assert_eq!(cluster.world_view().anomalies().lost_writes, 0);
    assert_eq!(cluster.check().violations, []);
}

/// Returns the key whose only copy is on node4, which has died. The abort of its join waits.
fn kill_joiner_with_last_copy(cluster: &mut Cluster) -> String {
    let key = lose_old_owner_during_join(cluster);
    cluster.kill("node4").unwrap();
    cluster.advance(Duration::from_secs(20));
    assert_eq!(
        hint_of(cluster, "addnode node5"),
        "run `restart node4` (or, if it is lost for good, `removenode node4 --force`)"
    );
    assert_eq!(cluster.world_view().anomalies().lost_writes, 0);
    key
}

#[test]
fn abort_waits_for_dead_joiner_with_last_copy() {
    let mut cluster = with_one_replica();
    let key = kill_joiner_with_last_copy(&mut cluster);
    cluster.restart("node4").unwrap();
    await_abort_and_restore(&mut cluster);

    let read = cluster.get(key, &at(Level::Quorum)).unwrap();
    assert_eq!(read.value.as_deref(), Some(&b"value"[..]));
    assert_eq!(cluster.check().violations, []);
}

#[test]
fn copy_that_leaves_with_named_joiner_counts_as_lost() {
    let mut cluster = with_one_replica();
    let key = kill_joiner_with_last_copy(&mut cluster);
    cluster.force_remove_node("node4").unwrap();
    await_abort_and_restore(&mut cluster);

    assert_eq!(cluster.get(key, &at(Level::Quorum)).unwrap().value, None);
    assert_eq!(cluster.world_view().anomalies().lost_to_disks, 1);
    assert_eq!(cluster.check().violations, []);
}

#[test]
fn joiner_hands_back_to_heir_of_named_owner() {
    let mut cluster = with_one_replica();
    let key = kill_joiner_with_last_copy(&mut cluster);
    let owner = cluster.locate(&key).unwrap().replicas.remove(0);
    cluster.kill(&owner).unwrap();
    drop(cluster.restart("node4"));
    cluster.force_remove_node(&owner).unwrap();

    let read = cluster.get(key, &at(Level::Quorum)).unwrap();
    assert_eq!(read.value.as_deref(), Some(&b"value"[..]));
    assert_eq!(cluster.check().violations, []);
}

/// The put reaches the paused joiner only after its old owner has lost it.
#[test]
fn late_put_to_a_joiner_is_handed_back() {
    for seed in 1..5 {
        let config = ClusterConfig { sync: SyncPolicy::Never, ..recovering(seed) };
        let mut cluster = running(1, config);
        cluster.start_add_node("node2", 1.0).unwrap();
        play_until(&mut cluster, |world| stage_on(world, 2) == Some(Stage::Fencing));
        cluster.pause("node2").unwrap();
        // The fence syncs the log.
        cluster.advance(Duration::from_millis(20));
        cluster.put("key", "value", &via("node1", Level::One)).unwrap();
        cluster.power_loss("node1").unwrap();
        drop(cluster.without_waiting(|cluster| cluster.restart("node1")));

        cluster.advance(Duration::from_secs(10));
        cluster.resume("node2").unwrap();
        cluster.advance(Duration::from_secs(5));

        assert!(cluster.get("key", &at(Level::All)).unwrap().value.is_some(), "seed {seed}");
        assert_eq!(cluster.world_view().anomalies().lost_writes, 0);
    }
}
