//! Rare states that are legal, and that a checker once reported as violations.
//!
//! Each test leads a cluster into its state, asserts that it is there, and then asks the checkers.
//! It waits for conditions and not for moments, so that it survives a change of timing.

use kvsim::simulator::{Error, HealScope, OpReport, RequestOptions};
use kvsim::{Cluster, Level, SyncPolicy};
use kvsim_campaign::watcher::Watch;
use kvsim_core::ring::topology::Stage;
use kvsim_core::types::{Duration, Key, NodeId, Version};
use kvsim_sim::api::{AdminCommand, DiskCorruption, MessageKind};
use kvsim_sim::cluster::view::WorldView;
use kvsim_sim::cluster::{Backing, ClusterConfig, TestOptions, Trap, TrapEffect, TrapEvent};

use super::at;

const KEY: &[u8] = b"key";

/// Returns a watched cluster of node1 to nodeN that has a leader.
fn running(nodes: usize, config: ClusterConfig) -> Cluster {
    running_with(nodes, config, TestOptions::default())
}

fn running_with(nodes: usize, config: ClusterConfig, test_options: TestOptions) -> Cluster {
    let config = ClusterConfig { nodes, vnodes: 4, ..config };
    let (mut cluster, _) =
        Cluster::open_with(config, test_options, Backing::Memory, Default::default()).unwrap();
    cluster.watch(true);
    play_until(&mut cluster, |world| world.ready_leader().is_some());
    cluster
}

fn recovering(seed: u64) -> ClusterConfig {
    ClusterConfig {
        seed,
        recover_prefix: true,
        sync: SyncPolicy::Always,
        ..ClusterConfig::default()
    }
}

/// Plays events up to the first after which the condition holds.
#[track_caller]
fn play_until(cluster: &mut Cluster, holds: impl Fn(&WorldView) -> bool) {
    let deadline = cluster.now() + Duration::from_secs(20);
    while !holds(&cluster.world_view()) {
        assert!(cluster.step(), "the situation does not arise");
        assert!(cluster.now() < deadline, "the situation does not arise");
    }
}

fn via(node: &str, level: Level) -> RequestOptions {
    RequestOptions { via: Some(node.to_owned()), ..at(level) }
}

fn version_on(world: &WorldView, node: u32) -> Option<Version> {
    world.hosts.version_at(NodeId(node), &Key::new(KEY).unwrap())
}

fn stage_on(world: &WorldView, node: u32) -> Option<Stage> {
    world.hosts.topology_at(NodeId(node))?.stage()
}

fn delay_first(cluster: &mut Cluster, node: &str, kind: MessageKind, delay: Duration) {
    let trap = Trap {
        node: node.to_owned(),
        event: TrapEvent::Message(kind),
        nth: 1,
        effect: TrapEffect::Delay(delay),
    };
    cluster.rig().set_trap(trap).unwrap();
}

/// REP-2: a repair raises a floor above a value. The value expires, and one replica purges it
/// before the other.
#[test]
fn replicas_purge_in_their_own_time() {
    let mut cluster = running(2, ClusterConfig::default());
    let expiring = RequestOptions { ttl: Some(Duration::SECOND.into()), ..at(Level::All) };
    let version = cluster.put(KEY, "value", &expiring).unwrap().version;
    // A repair raises a floor only where it finds a tombstone.
    cluster.delete("other", &at(Level::All)).unwrap();
    cluster.advance(Duration::from_millis(100));
    cluster.repair().unwrap();
    cluster.advance(Duration::SECOND);

    // A node does this by itself if a clock was set back, each at its own deadline.
    let world = cluster.world_view();
    world.hosts.store(NodeId(2)).unwrap().expire_value(&Key::new(KEY).unwrap(), version).unwrap();
    assert_eq!([1, 2].map(|node| version_on(&world, node)), [Some(version), None]);
    assert_eq!(cluster.check().violations, []);
}

/// KV-1 and MOVE-3: damage takes back the discard of a former owner, after the owner has purged the
/// key.
#[test]
fn former_owner_may_hold_a_purged_key() {
    let is_revived = |seed| {
        let mut cluster = running(1, ClusterConfig { replicas: 1, ..recovering(seed) });
        cluster.put(KEY, "value", &at(Level::All)).unwrap();
        // They take the key, and are a majority of the voters.
        for node in ["node2", "node3"] {
            cluster.add_node(node, 20.0).unwrap();
        }
        cluster.delete(KEY, &at(Level::All)).unwrap();
        cluster.repair().unwrap();
        play_until(&mut cluster, |world| (1..=3).all(|node| version_on(world, node).is_none()));

        cluster.rig().damage_disk("node1", DiskCorruption::Rot).unwrap();
        drop(cluster.without_waiting(|cluster| cluster.restart("node1")));
        let is_revived = version_on(&cluster.world_view(), 1).is_some();
        assert_eq!(cluster.check().violations, []);

        play_until(&mut cluster, |world| version_on(world, 1).is_none());
        assert_eq!(
            (cluster.get(KEY, &at(Level::All)).unwrap().value, cluster.check().violations),
            (None, vec![])
        );
        is_revived
    };
    assert!((1..20).any(is_revived));
}

/// KV-3: node2 takes the key over from node1, and then loses its disk. It has never confirmed the
/// write.
#[test]
fn only_replica_may_lose_inherited_write() {
    let mut cluster = running(1, recovering(1));
    cluster.put(KEY, "value", &at(Level::Quorum)).unwrap();
    cluster.add_node("node2", 1.0).unwrap();
    cluster.remove_node("node1").unwrap();
    cluster.rig().damage_disk("node2", DiskCorruption::Wiped).unwrap();
    cluster.restart("node2").unwrap();
    play_until(&mut cluster, |world| world.is_settled(NodeId(2)));

    assert_eq!(cluster.get(KEY, &at(Level::Quorum)).unwrap().value, None);
    assert_eq!(cluster.check().violations, []);
}

/// KV-3: the last node leaves with a tombstone from the future. A put on the next node has a lower
/// version, and is read.
#[test]
fn tombstone_leaves_with_last_node() {
    let mut cluster = running(1, ClusterConfig::default());
    cluster.rig().skew_all(3_600_000_000);
    let deleted = cluster.delete(KEY, &at(Level::Quorum)).unwrap().version;
    cluster.rig().skew_all(0);
    cluster.remove_node("node1").unwrap();
    cluster.add_node("node2", 1.0).unwrap();

    cluster.put(KEY, "value", &at(Level::Quorum)).unwrap();
    assert!(cluster.get(KEY, &at(Level::Quorum)).unwrap().version.unwrap() < deleted);
    assert_eq!(cluster.check().violations, []);
}

/// KV-13: the last node leaves while a put waits for its retry, because a rare branch has skipped
/// the only replica.
#[test]
fn last_node_may_fail_a_put_early() {
    let fails_early = |seed| {
        let test_options = TestOptions { rare_branches: true, ..TestOptions::default() };
        let mut cluster =
            running_with(1, ClusterConfig { seed, ..ClusterConfig::default() }, test_options);
        cluster.start_remove_node("node1").unwrap();
        let put = cluster.start_put(KEY, "value", &at(Level::Quorum)).unwrap();
        cluster.advance(cluster.config().timeout / 2);
        assert_eq!(cluster.first_violation(), None);
        matches!(cluster.take_answer(put), Some(Err(error)) if !error.is_indeterminate())
    };
    assert!((1..200).any(fails_early));
}

/// Has node1 delete and purge a key. Then node2 joins and takes a put from before that delete, just
/// before its first page. The clocks are set back for that. Returns the version of that put.
fn put_below_floor_on_joiner(cluster: &mut Cluster, purged: &[u8]) -> Version {
    cluster.put("kept", "value", &at(Level::All)).unwrap();
    cluster.advance(Duration::from_secs(5));
    let deleted = cluster.delete(purged, &at(Level::All)).unwrap().version;
    cluster.repair().unwrap();

    cluster.start_add_node("node2", 1.0).unwrap();
    delay_first(cluster, "node2", MessageKind::Absorb, Duration::from_millis(20));
    play_until(cluster, |world| stage_on(world, 2) == Some(Stage::Copying));
    cluster.advance(Duration::from_millis(10));

    // If node1 could refuse the put, it would get a version above the floor.
    cluster.partition_one_way(&["node2"], &["node1"]).unwrap();
    cluster.rig().skew_all(-4_000_000);
    cluster.start_put(KEY, "late", &via("node2", Level::Quorum)).unwrap();
    play_until(cluster, |world| version_on(world, 2).is_some());
    let version = version_on(&cluster.world_view(), 2).unwrap();
    assert!(version < deleted);
    version
}

/// KV-9: the first page brings the floor, so the new owner drops that put and takes the older
/// value.
#[test]
fn new_owner_drops_put_below_floor() {
    let mut cluster = running(1, ClusterConfig::default());
    let old = cluster.put(KEY, "old", &at(Level::All)).unwrap().version;
    assert!(old < put_below_floor_on_joiner(&mut cluster, b"other"));

    play_until(&mut cluster, |world| version_on(world, 2) == Some(old));
    assert_eq!(cluster.check().violations, []);
}

/// KV-1: the only copy is older than an acknowledged delete, whose tombstone the old owner has
/// purged.
#[test]
fn new_owner_may_hold_a_purged_key() {
    let mut cluster = running(1, ClusterConfig::default());
    put_below_floor_on_joiner(&mut cluster, KEY);
    assert_eq!(version_on(&cluster.world_view(), 1), None);
    assert_eq!(cluster.check().violations, []);
}

/// KV-1: a power loss has left the only copy of a write on a node that is still joining.
#[test]
fn copy_on_a_joiner_counts() {
    // A power loss may spare a record that was not synced.
    let is_only_on_joiner = |seed| {
        let mut cluster =
            running(2, ClusterConfig { seed, sync: SyncPolicy::Never, ..ClusterConfig::default() });
        cluster.start_add_node("node3", 1.0).unwrap();
        play_until(&mut cluster, |world| stage_on(world, 3).is_some());
        // Without node2 the change stands still.
        cluster.partition(&[vec!["node2"], vec!["node1", "node3"]]).unwrap();
        cluster.advance(Duration::from_millis(20));
        cluster.put(KEY, "value", &via("node3", Level::One)).unwrap();
        cluster.power_loss("node1").unwrap();
        drop(cluster.without_waiting(|cluster| cluster.restart("node1")));

        assert_eq!(cluster.check().violations, []);
        let world = cluster.world_view();
        world.topology.stage().is_some()
            && [1, 2, 3].map(|node| version_on(&world, node).is_some()) == [false, false, true]
    };
    assert!((1..20).any(is_only_on_joiner));
}

/// Has two of three replicas confirm a write, and kills them. Returns the third replica, and the
/// two.
fn kill_quorum_of_a_write(cluster: &mut Cluster) -> (String, Vec<String>) {
    let world = cluster.world_view();
    let replicas = world.topology.replicas(Key::new(KEY).unwrap().token());
    let mut quorum: Vec<_> =
        replicas.as_slice().iter().map(|node| world.hosts.name(*node)).collect();
    let survivor = quorum.pop().unwrap();

    cluster.partition(&[quorum.clone(), vec![survivor.clone()]]).unwrap();
    cluster.put(KEY, "lost", &via(&quorum[0], Level::Quorum)).unwrap();
    quorum.iter().for_each(|node| cluster.kill(node).unwrap());
    cluster.heal(HealScope::Network);
    cluster.advance(cluster.world_view().belief_bound());
    (survivor, quorum)
}

/// KV-3: a read misses the write before the forced removal has ended and reported that loss.
#[test]
fn read_may_miss_write_whose_quorum_is_being_removed() {
    let mut cluster = running(5, ClusterConfig::default());
    let (survivor, names) = kill_quorum_of_a_write(&mut cluster);

    let mut removal =
        cluster.start_admin(AdminCommand::RemoveNodes { names, force: true }).unwrap();
    let deadline = cluster.now() + Duration::from_secs(20);
    // The reads that have missed it before the last commit of the change, and after that.
    let mut missed = [0, 0];
    while removal.poll(&mut cluster).map(Result::unwrap).is_pending() {
        assert!(cluster.now() < deadline);
        let is_committed = cluster.world_view().ring_names().len() == 3;
        let is_miss = |answer: &Result<_, Error>| {
            matches!(
                answer,
                Ok(OpReport::Read(read)) if read.value.is_none()
            )
        };
        missed[usize::from(is_committed)] +=
            cluster.clients().take_answers().into_values().filter(is_miss).count();
        // It is refused while the dead are a majority of the replicas.
        drop(cluster.start_get(KEY, &via(&survivor, Level::Quorum)));
        cluster.advance(Duration::from_micros(250));
    }
    assert!(missed[0] > 0, "{missed:?}");
    assert!(missed[1] > 0, "{missed:?}");
    assert_eq!(cluster.check().violations, []);
}

/// KV-3: after the removal, a read misses the write and ends only when the next put has been
/// acknowledged.
#[test]
fn read_beside_next_put_may_miss_removed_write() {
    let mut cluster = running(5, ClusterConfig::default());
    let (survivor, quorum) = kill_quorum_of_a_write(&mut cluster);
    cluster.force_remove_nodes(&quorum).unwrap();

    // It arrives before the read would ask another replica.
    delay_first(&mut cluster, &survivor, MessageKind::Version, Duration::from_millis(6));
    let get = cluster.start_get(KEY, &via(&survivor, Level::Quorum)).unwrap();
    cluster.advance(Duration::from_millis(2));
    cluster.put(KEY, "next", &via(&survivor, Level::Quorum)).unwrap();

    assert!(cluster.take_answer(get).is_none());
    assert!(matches!(cluster.wait(get), Ok(OpReport::Read(read)) if read.value.is_none()));
    assert_eq!(cluster.check().violations, []);
}

/// The host of a removed node stays while a client waits for it. Its log lacks the removal, so it
/// could elect itself.
#[test]
fn removed_node_is_not_started_again() {
    let mut cluster =
        running(3, ClusterConfig { timeout: Duration::from_secs(60), ..ClusterConfig::default() });
    cluster.start_get(KEY, &via("node3", Level::All)).unwrap();
    cluster.kill("node3").unwrap();
    cluster.advance(cluster.world_view().belief_bound());
    cluster.start_force_remove_node("node3").unwrap();
    play_until(&mut cluster, |world| world.ring_names().len() == 2);
    cluster.advance(Duration::from_secs(10));

    let error = cluster.restart("node3").unwrap_err();
    assert!(matches!(&error, Error::NodeGivenUp { leavers, .. } if leavers.is_empty()), "{error}");
    assert_eq!(cluster.check().violations, []);
}

/// Damage to the last sync of a log looks like a torn tail. If it took a topology from the only
/// voter, an epoch could get a second one. That is outside the contract, so bit rot hits another
/// bit.
#[test]
fn bit_rot_spares_last_accepted_topology() {
    let accepted = |cluster: &Cluster| {
        let hard_state =
            cluster.world_view().hosts.agent(NodeId(1)).unwrap().election().hard_state();
        hard_state.accepted.as_ref().map(|accepted| accepted.topology.epoch())
    };
    for seed in 1..=40 {
        let mut cluster = running(1, recovering(seed));
        cluster.start_add_node("node2", 1.0).unwrap();
        play_until(&mut cluster, |world| world.topology.stage().is_some());
        let before = accepted(&cluster);
        assert_eq!(before, Some(cluster.world_view().topology.epoch()));

        cluster.rig().damage_disk("node1", DiskCorruption::Rot).unwrap();
        drop(cluster.without_waiting(|cluster| cluster.restart("node1")));
        assert!(
            !cluster.world_view().hosts.has_unnoticed_loss() || accepted(&cluster) == before,
            "seed {seed}"
        );
    }
}
