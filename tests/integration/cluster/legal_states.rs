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
use kvsim_sim::cluster::{ClusterConfig, TestOptions, Trap, TrapEffect, TrapEvent};

use super::{at, fill, play_until, recovering, run_line, running, running_with, stage_on, via};

const KEY: &[u8] = b"key";

fn version_on(world: &WorldView, node: u32) -> Option<Version> {
    world.hosts.version_at(NodeId(node), &Key::new(KEY).unwrap())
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

/// MOVE-3: damage takes back the discard of a former owner, after the owners have purged the key's
/// ballot. It drops the ballot again while the owners recover from a power loss, which has left
/// their floors as they were.
#[test]
fn purged_ballot_may_be_dropped_while_owners_recover() {
    let ballot = Key::new(KEY).unwrap().ballot();
    let has_ballot =
        |world: &WorldView, node| world.hosts.version_at(NodeId(node), &ballot).is_some();
    let owners = ["node2", "node3", "node4"];

    let is_dropped_during_recovery = |seed| {
        let config = ClusterConfig { sync: SyncPolicy::Interval, ..recovering(seed) };
        let mut cluster = running(1, config);
        run_line(&mut cluster, "incr key").unwrap();
        for node in owners {
            cluster.add_node(node, 20.0).unwrap();
        }
        cluster.repair().unwrap();
        play_until(&mut cluster, |world| !(1..=4).any(|node| has_ballot(world, node)));

        cluster.rig().damage_disk("node1", DiskCorruption::Rot).unwrap();
        for node in owners {
            cluster.power_loss(node).unwrap();
        }
        for node in ["node1"].into_iter().chain(owners) {
            drop(cluster.without_waiting(|cluster| cluster.restart(node)));
        }
        let is_revived = has_ballot(&cluster.world_view(), 1);
        play_until(&mut cluster, |world| !has_ballot(world, 1));
        let recovering =
            (2..=4).filter(|node| cluster.world_view().hosts.is_recovering(NodeId(*node)));
        let is_during_recovery = recovering.count() > 1;

        // The next update builds on the first one, as if the ballot were still there.
        play_until(&mut cluster, |world| (1..=4).all(|node| world.is_settled(NodeId(node))));
        run_line(&mut cluster, "incr key").unwrap();
        assert_eq!(cluster.get(KEY, &at(Level::All)).unwrap().value.as_deref(), Some(&b"2"[..]));
        assert_eq!(cluster.check().violations, []);
        is_revived && is_during_recovery
    };
    assert!((1..20).any(is_dropped_during_recovery));
}

/// MEM-2 and AV-1: a joiner hears that its join was aborted, and stops gossiping. Then the only
/// node that has adopted the abort loses its files, so node2 still takes the joiner for a member.
#[test]
fn aborted_joiner_may_be_believed_dead() {
    let config = ClusterConfig { replicas: 2, sync: SyncPolicy::Interval, ..recovering(1) };
    let mut cluster = running(2, config);
    cluster.start_add_node("node3", 1.0).unwrap();
    play_until(&mut cluster, |world| stage_on(world, 2) == Some(Stage::Copying));
    // A recovering donor aborts the join. The leader then waits for node2 to confirm that.
    cluster.power_loss("node1").unwrap();
    drop(cluster.without_waiting(|cluster| cluster.restart("node1")));
    play_until(&mut cluster, |world| world.topology.stage().is_none());
    cluster.kill("node2").unwrap();
    let joiner_gossips = |world: &WorldView| {
        world.hosts.agent(NodeId(3)).is_some_and(|it| !it.membership().is_removed(NodeId(3)))
    };
    play_until(&mut cluster, |world| !joiner_gossips(world));

    cluster.rig().damage_disk("node1", DiskCorruption::Wiped).unwrap();
    drop(cluster.without_waiting(|cluster| cluster.restart("node2")));
    cluster.advance(cluster.world_view().belief_bound() * 2);

    let hosts = cluster.world_view().hosts;
    assert!(!hosts.is_down(NodeId(3)) && !hosts.is_believed_alive(NodeId(2), NodeId(3)));
    // To node2, the join goes on. So it refuses the writes that need the joiner.
    let puts = (0..20).map(|key| cluster.put(key.to_string(), "", &via("node2", Level::One)));
    let errors: Vec<_> = puts.filter_map(Result::err).collect();
    assert!(!errors.is_empty() && !errors.iter().any(Error::is_indeterminate), "{errors:?}");
    assert_eq!(cluster.check().violations, []);
}

/// KV-1: the only node loses a write with its files, and says so. A restore from a node that has
/// joined since cannot bring the write back.
#[test]
fn restore_need_not_revive_reported_loss() {
    let config = ClusterConfig { sync: SyncPolicy::Interval, ..recovering(1) };
    let mut cluster = running(1, config);
    // The write gets a later epoch than any that the node reaches after its loss.
    cluster.add_node("node0", 1.0).unwrap();
    cluster.remove_node("node0").unwrap();
    cluster.put(KEY, "value", &at(Level::Quorum)).unwrap();
    cluster.rig().damage_disk("node1", DiskCorruption::Wiped).unwrap();
    assert_eq!(cluster.restart("node1").unwrap().lost_writes, 1);

    cluster.add_node("node2", 1.0).unwrap();
    cluster.power_loss("node1").unwrap();
    assert_eq!(cluster.restart("node1").unwrap().lost_writes, 0);
    assert!(!cluster.world_view().hosts.is_recovering(NodeId(1)));

    assert_eq!(cluster.get(KEY, &at(Level::All)).unwrap().value, None);
    assert_eq!(cluster.world_view().anomalies().lost_to_disks, 1);
    assert_eq!(cluster.check().violations, []);
}

/// A lost write: damage brings a deleted value back to node1. The other replicas recover from a
/// power loss, but their floors still stand for the delete.
#[test]
fn purged_delete_is_not_lost_while_replicas_recover() {
    let is_revived = |seed| {
        let mut cluster =
            running(3, ClusterConfig { sync: SyncPolicy::Interval, ..recovering(seed) });
        let value = cluster.put(KEY, "value", &at(Level::All)).unwrap().version;
        // The flipped bit must come between the put and the delete.
        fill(&mut cluster, 20);
        cluster.delete(KEY, &at(Level::All)).unwrap();
        cluster.repair().unwrap();

        cluster.rig().damage_disk("node1", DiskCorruption::Rot).unwrap();
        for node in ["node2", "node3"] {
            cluster.power_loss(node).unwrap();
        }
        for node in ["node2", "node3", "node1"] {
            drop(cluster.without_waiting(|cluster| cluster.restart(node)));
        }
        let is_revived = version_on(&cluster.world_view(), 1) == Some(value);

        play_until(&mut cluster, |world| (1..=3).all(|node| world.is_settled(NodeId(node))));
        assert_eq!(cluster.get(KEY, &at(Level::All)).unwrap().value, None);
        assert_eq!(cluster.world_view().anomalies().lost_writes, 0);
        is_revived
    };
    assert!((1..20).any(is_revived));
}

/// AV-1: a power loss keeps the discard of a clear, and takes the topology that is logged after it.
/// The node refuses older versions, although its topology knows of no clear.
#[test]
fn clear_may_refuse_puts_before_its_topology_is_logged() {
    let keeps_only_discard = |seed| {
        let mut cluster = running(1, ClusterConfig { seed, ..ClusterConfig::default() });
        // The clear gets a version that is above those of later puts.
        cluster.rig().skew_all(3_600_000_000);
        cluster.put(KEY, "old", &at(Level::All)).unwrap();
        cluster.advance(Duration::SECOND);
        cluster.rig().skew_all(0);

        let mut clear = cluster.start_admin(AdminCommand::ClearData).unwrap();
        assert!(clear.poll(&mut cluster).is_pending());
        play_until(&mut cluster, |world| version_on(world, 1).is_none());
        // As after a client's write, the file has the records before they are synced.
        let store = cluster.world_view().hosts.store(NodeId(1)).unwrap();
        store.commit(store.log_clock(cluster.now()).unwrap()).unwrap();
        cluster.power_loss("node1").unwrap();
        cluster.start_admin(AdminCommand::Restart { name: "node1".to_owned() }).unwrap();

        let world = cluster.world_view();
        let is_behind =
            world.hosts.topology_at(NodeId(1)).unwrap().epoch() < world.topology.epoch();
        let keeps_only_discard = is_behind && version_on(&world, 1).is_none();
        cluster.put(KEY, "new", &at(Level::All)).unwrap();
        assert_eq!(cluster.check().violations, []);
        keeps_only_discard
    };
    assert!((1..40).any(keeps_only_discard));
}

/// KV-3: in the last stage of a removal, node1 alone is the quorum of a write. It dies, and its
/// forced removal goes back to the ring of both nodes, whose quorum is larger.
#[test]
fn read_may_miss_write_of_an_abandoned_ring() {
    for (replicas, is_watched) in [(3, true), (3, false), (1, true), (1, false)] {
        let (mut cluster, key) = with_write_only_on_dead_node1(replicas, is_watched);
        let names = vec!["node1".to_owned()];
        let mut removal =
            cluster.start_admin(AdminCommand::RemoveNodes { names, force: true }).unwrap();
        let mut missed = 0;
        while removal.poll(&mut cluster).map(Result::unwrap).is_pending() {
            let answers = cluster.clients().take_answers().into_values();
            missed += answers.filter(|it| matches!(it, Ok(OpReport::Read(_)))).count();
            drop(cluster.start_get(&key, &via("node2", Level::Quorum)));
            cluster.advance(Duration::from_millis(1));
        }
        assert!(missed > 0);
        assert_eq!(cluster.world_view().anomalies().lost_writes, 1);
        assert_eq!(cluster.check().violations, [], "{replicas} replicas, watched: {is_watched}");
    }
}

/// KV-3: the survivor gets a newer write after it has served such a read, but before the answer.
#[test]
fn later_write_does_not_restore_a_removed_one_for_a_running_read() {
    let (mut cluster, key) = with_write_only_on_dead_node1(3, true);
    let names = vec!["node1".to_owned()];
    let mut removal =
        cluster.start_admin(AdminCommand::RemoveNodes { names, force: true }).unwrap();
    let is_served_alone = |cluster: &Cluster| {
        let topology = cluster.world_view().topology;
        topology.stage() == Some(Stage::Retiring) && !topology.record().dead.is_empty()
    };
    while !is_served_alone(&cluster) {
        assert!(removal.poll(&mut cluster).is_pending() && cluster.step());
    }

    let options = via("node2", Level::Quorum);
    let read = cluster.start_get(&key, &options).unwrap();
    cluster.start_put(&key, "later", &options).unwrap();
    let OpReport::Read(read) = cluster.wait(read).unwrap() else { panic!("a get reads") };
    assert_eq!(read.value, None);
    assert_eq!(cluster.check().violations, []);
}

/// Returns a cluster whose `node1` has died as the only holder of a quorum write, and that key.
fn with_write_only_on_dead_node1(replicas: u8, is_watched: bool) -> (Cluster, String) {
    let mut cluster = running(2, ClusterConfig { replicas, ..ClusterConfig::default() });
    cluster.watch(is_watched);
    let key = key_of(&cluster, NodeId(2));
    cluster.start_remove_node("node2").unwrap();
    play_until(&mut cluster, |world| stage_on(world, 2) == Some(Stage::Retiring));
    cluster.pause("node2").unwrap();
    cluster.put(&key, "lost", &via("node1", Level::Quorum)).unwrap();
    cluster.kill("node1").unwrap();
    cluster.resume("node2").unwrap();
    (cluster, key)
}

/// MOVE-2: in the last stage of a join, a write at level one reaches only the old owner. Then an
/// appointment of new voters skips many epochs, but the write still belongs to this join.
#[test]
fn write_during_a_join_keeps_its_level_after_an_appointment() {
    let mut cluster = running(1, ClusterConfig { replicas: 2, ..recovering(1) });
    cluster.start_add_node("node2", 1.0).unwrap();
    play_until(&mut cluster, |world| stage_on(world, 2) == Some(Stage::Retiring));
    cluster.advance(Duration::from_micros(1));
    cluster.partition(&[vec!["node1"], vec!["node2"]]).unwrap();
    cluster.put(KEY, "value", &via("node1", Level::One)).unwrap();
    cluster.kill("node1").unwrap();

    let epoch = cluster.world_view().topology.epoch();
    let names = vec!["node1".to_owned()];
    let mut removal =
        cluster.start_admin(AdminCommand::RemoveNodes { names, force: true }).unwrap();
    while cluster.world_view().topology.epoch() == epoch {
        assert!(removal.poll(&mut cluster).is_pending() && cluster.step());
    }
    assert_eq!(cluster.world_view().topology.stage(), Some(Stage::Retiring));
    assert_eq!(cluster.check().violations, []);
}

/// KV-5: node2 has become the only replica, and dies before the removal of node1 ends. Its forced
/// removal goes back to the ring of both, so one dead node takes every copy of a quorum write.
#[test]
fn abandoned_ring_takes_its_writes_out_of_the_history() {
    let mut cluster = running(2, recovering(1));
    cluster.put(KEY, "value", &at(Level::All)).unwrap();
    let before = cluster.linearizable_since();
    cluster.start_remove_node("node1").unwrap();
    play_until(&mut cluster, |world| version_on(world, 1).is_none());
    assert_eq!(cluster.linearizable_since(), before, "nothing is lost yet");

    cluster.kill("node2").unwrap();
    let killed_at = cluster.now();
    let names = vec!["node2".to_owned()];
    let mut removal =
        cluster.start_admin(AdminCommand::RemoveNodes { names, force: true }).unwrap();
    while removal.poll(&mut cluster).map(Result::unwrap).is_pending() {
        assert!(cluster.step());
        // MOVE-6 must not expect the copy that node1 has dropped.
        assert_eq!(cluster.check().violations, []);
    }
    assert_eq!(cluster.world_view().anomalies().lost_writes, 1);
    assert_eq!(cluster.get(KEY, &at(Level::All)).unwrap().value, None);
    assert!((killed_at..=cluster.now()).contains(&cluster.linearizable_since()));
    assert_eq!(cluster.check().violations, []);
}

/// Returns a key of which `node` is a replica.
fn key_of(cluster: &Cluster, node: NodeId) -> String {
    let topology = cluster.world_view().topology;
    let is_owned = |key: &String| topology.is_replica(node, Key::new(key).unwrap().token());
    (0..).map(|number| format!("key{number}")).find(is_owned).unwrap()
}

/// KV-2: a wrong clock dates a put before the last repair, so only a joiner takes it. The join
/// aborts, and hands it back to node2, which has lost its floors with its files. The restore of
/// node2 must drop such a version, because it may be that of a deleted key.
#[test]
fn restore_drops_a_version_below_the_floors_that_the_node_had_lost() {
    let is_dropped_again = |seed| {
        let mut cluster = running(2, ClusterConfig { replicas: 5, ..recovering(seed) });
        cluster.advance(Duration::from_secs(10));
        for key in 0..50 {
            cluster.delete(key.to_string(), &at(Level::All)).unwrap();
        }
        cluster.advance(Duration::SECOND);
        cluster.repair().unwrap();

        cluster.start_add_node("node3", 1.0).unwrap();
        // The first page would give the joiner its floors.
        delay_first(&mut cluster, "node3", MessageKind::Absorb, Duration::SECOND);
        play_until(&mut cluster, |world| stage_on(world, 3) == Some(Stage::Copying));
        run_line(&mut cluster, "skew all -1h").unwrap();
        cluster.rig().damage_disk("node2", DiskCorruption::Wiped).unwrap();
        drop(cluster.without_waiting(|cluster| cluster.restart("node2")));
        drop(cluster.start_put(KEY, "value", &via("node1", Level::Quorum)));

        let mut was_handed_back = false;
        let end = cluster.now() + Duration::from_secs(20);
        while cluster.now() < end && cluster.step() {
            was_handed_back |= version_on(&cluster.world_view(), 2).is_some();
        }
        assert_eq!(cluster.check().violations, [], "seed {seed}");
        was_handed_back && version_on(&cluster.world_view(), 2).is_none()
    };
    assert!((1..20).any(is_dropped_again));
}
