//! No ring change destroys the last intact copy of a write, unless the operator has named its node.

use kvsim::simulator::{HealScope, RingChangeReport};
use kvsim_sim::api::{DiskCorruption, NodeState};

use super::workload::assert_sound;
use super::*;

const KEYS: u64 = 40;

fn filled(nodes: usize, replicas: u8) -> Cluster {
    let mut cluster = running(nodes, ClusterConfig { replicas, ..recovering(1) });
    fill(&mut cluster, KEYS);
    cluster
}

/// Returns the keys that have a replica on `node`.
fn keys_of(cluster: &mut Cluster, node: &str) -> Vec<String> {
    let mut keys: Vec<String> = (0..KEYS).map(|number| format!("key{number}")).collect();
    keys.retain(|key| cluster.locate(key).unwrap().replicas.iter().any(|name| name == node));
    assert!(!keys.is_empty());
    keys
}

/// Begins the removal of `leaver`, and kills the `dead` nodes when it reaches `stage`.
fn remove_until(cluster: &mut Cluster, leaver: &str, stage: Stage, dead: &[&str]) {
    cluster.start_remove_node(leaver).unwrap();
    play_until(cluster, |world| world.topology.stage() == Some(stage));
    dead.iter().for_each(|node| cluster.kill(node).unwrap());
}

#[track_caller]
fn assert_kept(cluster: &mut Cluster, keys: &[String]) {
    for key in keys {
        let value = cluster.get(key, &at(Level::Quorum)).unwrap().value;
        assert_eq!(value, Some(key.replace("key", "value").into_bytes().into()), "{key}");
    }
    assert_sound(cluster);
}

#[track_caller]
fn assert_note(report: &RingChangeReport, note: &str) {
    assert!(report.notes.iter().any(|said| said == note), "{:?}", report.notes);
}

#[test]
fn leaver_hands_over_to_heirs_of_dead_owners() {
    let cases: [(usize, u8, &[&str]); 3] =
        [(3, 1, &["node2"]), (4, 2, &["node2", "node3"]), (5, 3, &["node2", "node3", "node4"])];
    for (nodes, replicas, dead) in cases {
        for stage in [Stage::ReadBoth, Stage::Retiring] {
            let mut cluster = filled(nodes, replicas);
            let keys = keys_of(&mut cluster, "node1");
            remove_until(&mut cluster, "node1", stage, dead);

            let report = cluster.force_remove_nodes(dead).unwrap();
            assert_note(&report, "node1, which was leaving, has handed over its keys and left");
            assert_eq!(cluster.members(), [format!("node{nodes}")]);
            assert_kept(&mut cluster, &keys);
        }
    }
}

#[test]
fn leaver_stays_if_it_is_the_last_node() {
    let mut cluster = filled(2, 1);
    let keys = keys_of(&mut cluster, "node1");
    remove_until(&mut cluster, "node1", Stage::ReadBoth, &["node2"]);

    let report = cluster.force_remove_node("node2").unwrap();
    assert_note(&report, "node1, which was leaving, stays a member because no other node remains");
    assert_eq!(cluster.members(), ["node1"]);
    assert!(cluster.session().take_ring_change().is_none(), "its removal needs no error");
    assert_kept(&mut cluster, &keys);
}

/// Returns a cluster whose leaver is down, and in which node2 is given up. Every range still has a
/// majority, but a write at `one` may be only on those two.
fn waiting_for_leaver() -> Cluster {
    let mut cluster = filled(6, 5);
    remove_until(&mut cluster, "node6", Stage::ReadBoth, &["node2", "node6"]);
    assert_eq!(
        hint_of(&mut cluster, "removenode node2 --force"),
        "run `restart node6` (or, if it is lost for good, `removenode node6 node2 --force`)"
    );
    assert!(cluster.members().contains(&"node6".to_owned()));
    cluster
}

#[test]
fn change_waits_for_leaver_that_is_down() {
    let mut cluster = waiting_for_leaver();
    cluster.restart("node6").unwrap();
    cluster.force_remove_node("node2").unwrap();
    assert_eq!(cluster.members(), ["node1", "node3", "node4", "node5"]);
    assert_filled(&mut cluster, KEYS);
    assert_sound(&mut cluster);
}

#[test]
fn change_goes_on_without_leaver_that_is_named() {
    let mut cluster = waiting_for_leaver();
    cluster.force_remove_nodes(&["node6", "node2"]).unwrap();
    assert_eq!(cluster.members(), ["node1", "node3", "node4", "node5"]);
    assert_filled(&mut cluster, KEYS);
    assert_sound(&mut cluster);
}

#[test]
fn change_waits_for_leaver_if_an_owner_has_lost_its_log() {
    let mut cluster = filled(4, 3);
    remove_until(&mut cluster, "node4", Stage::ReadBoth, &["node4"]);
    cluster.rig().damage_disk("node2", DiskCorruption::Wiped).unwrap();
    drop(cluster.without_waiting(|cluster| cluster.restart("node2")));
    cluster.advance(Duration::from_secs(20));
    assert_eq!(cluster.world_view().topology.stage(), Some(Stage::Retiring));

    cluster.restart("node4").unwrap();
    assert_eq!(cluster.members(), ["node1", "node2", "node3"]);
    assert_filled(&mut cluster, KEYS);
    assert_sound(&mut cluster);
}

/// The removal aborts because its leaver dies, which is then lost for good.
#[test]
fn gainers_keep_their_copies_while_the_owner_is_down() {
    let mut cluster = filled(3, 1);
    let key = keys_of(&mut cluster, "node3").remove(0);
    remove_until(&mut cluster, "node3", Stage::Fencing, &[]);
    cluster.slow("node3", 20.0).unwrap();
    play_until(&mut cluster, |world| stage_on(world, 3) == Some(Stage::Fencing));
    cluster.put(&key, "new", &via("node3", Level::Quorum)).unwrap();
    assert!(cluster.world_view().topology.record().can_abort());
    cluster.kill("node3").unwrap();
    play_until(&mut cluster, |world| world.topology.stage().is_none());
    cluster.advance(Duration::from_secs(10));

    cluster.force_remove_node("node3").unwrap();
    assert_eq!(cluster.get(key, &at(Level::Quorum)).unwrap().value.as_deref(), Some(&b"new"[..]));
    assert_sound(&mut cluster);
}

/// Stores each key at `one` on node3 alone, and lets node4 join while node3 is down. Returns the
/// answer of the join.
fn join_without_only_holder(cluster: &mut Cluster) -> RingChangeReport {
    cluster.partition(&[vec!["node3"], vec!["node1", "node2"]]).unwrap();
    for number in 0..KEYS {
        let (key, value) = (format!("key{number}"), format!("value{number}"));
        cluster.put(key, value, &via("node3", Level::One)).unwrap();
    }
    cluster.kill("node3").unwrap();
    cluster.heal(HealScope::Network);
    cluster.advance(Duration::from_secs(6));
    cluster.add_node("node4", 1.0).unwrap()
}

/// node3 returns with writes of ranges that have moved away, and leaves before its hand-off.
#[test]
fn leaver_hands_over_its_foreign_data() {
    let mut cluster = running(3, recovering(1));
    join_without_only_holder(&mut cluster);
    let trap = Trap {
        node: "node3".to_owned(),
        event: TrapEvent::Message(MessageKind::Page),
        nth: 1,
        effect: TrapEffect::Kill { power_loss: false, down_for: Duration::from_secs(7) },
    };
    cluster.rig().set_trap(trap).unwrap();
    drop(cluster.restart("node3"));
    play_until(&mut cluster, |world| world.hosts.is_down(NodeId(3)));
    play_until(&mut cluster, |world| {
        let leader = world.ready_leader().unwrap();
        !world.hosts.is_down(NodeId(3)) && world.hosts.is_believed_alive(leader, NodeId(3))
    });

    assert!(cluster.world_view().hosts.sound_replica(NodeId(3)).unwrap().has_foreign_data());
    cluster.remove_node("node3").unwrap();
    assert_filled(&mut cluster, KEYS);
    assert_sound(&mut cluster);
}

#[test]
fn join_without_a_replica_warns_of_weak_writes() {
    let mut cluster = running(3, recovering(1));
    let report = join_without_only_holder(&mut cluster);
    let note = "the keys were copied without node3, so even a read at `all` can miss a write that \
                did not wait for a majority";
    assert_note(&report, note);

    // The warning needs both causes.
    cluster.restart("node3").unwrap();
    cluster.repair().unwrap();
    assert_eq!(cluster.add_node("node5", 1.0).unwrap().notes, [""; 0]);
    let mut cluster = filled(3, 3);
    cluster.kill("node3").unwrap();
    assert_eq!(cluster.add_node("node4", 1.0).unwrap().notes, [""; 0]);
}

#[test]
fn no_hint_removes_every_member() {
    let mut cluster = filled(3, 2);
    remove_until(&mut cluster, "node2", Stage::ReadBoth, &["node1"]);
    run_line(&mut cluster, "kill node3 --at settled").unwrap();

    let error = cluster.force_remove_nodes(&["node1"]).unwrap_err();
    assert!(error.to_string().ends_with("do not start its nodes again"), "{error}");
    assert_eq!(cluster.inspect().nodes()[1].state, NodeState::Leaving);
    for removal in ["removenode node1 --force", "removenode node1 node3 --force"] {
        assert_eq!(hint_of(&mut cluster, removal), "run `restart node3`");
    }
}

#[test]
fn hint_restarts_the_leaver_that_knows_the_last_change() {
    let mut cluster = filled(3, 2);
    for kill in ["kill node1 --at settled", "kill node3 --at settled"] {
        run_line(&mut cluster, kill).unwrap();
    }
    remove_until(&mut cluster, "node3", Stage::Retiring, &["node2"]);
    cluster.force_remove_nodes(&["node2"]).unwrap_err();
    cluster.restart("node1").unwrap();

    let hint = hint_of(&mut cluster, "removenode node2 --force");
    assert!(hint.starts_with("run `restart node3; advance 5s` so"), "{hint}");
    cluster.restart("node3").unwrap();
    cluster.advance(Duration::from_secs(5));
    cluster.force_remove_nodes(&["node2"]).unwrap();
    assert_filled(&mut cluster, KEYS);
}
