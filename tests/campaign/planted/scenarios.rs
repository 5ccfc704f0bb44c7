//! Scripted scenarios for bugs that a random campaign hits too rarely. Each sets up the conditions
//! for its bug, and the seed decides the rest. Each returns the violations found at its end.
//!
//! Caveat: what is refused in a scene is part of it; only the checks judge.

use kvsim_campaign::watcher::Watch;
use kvsim_core::ring::topology::Stage;
use kvsim_core::storage::wal::SyncPolicy;
use kvsim_core::types::{Duration, KeyChange, Level, Violation};
use kvsim_sim::api::{
    AdminCommand, DiskCorruption, DiskFault, HealScope, KeyAction, KeyRequest, RequestOptions,
};
use kvsim_sim::cluster::{Backing, Cluster, ClusterConfig};

/// Three nodes, of which each holds everything, and somebody who sees every event.
fn three(seed: u64, sync: SyncPolicy) -> Cluster {
    let config = ClusterConfig { nodes: 3, seed, vnodes: 16, sync, ..ClusterConfig::default() };
    let (mut cluster, _) = Cluster::open(config, Backing::Memory).expect("a cluster in memory");
    cluster.watch(true);
    cluster.advance(LONGER_THAN_AN_ELECTION);
    cluster
}

fn via(name: &str) -> RequestOptions {
    RequestOptions { via: Some(name.to_owned()), ..RequestOptions::default() }
}

fn verdict(mut cluster: Cluster) -> Vec<Violation> {
    cluster.check().violations
}

/// B14: a node is away while a value is deleted and the tombstone collected; the hint for it dies
/// with who kept it.
pub(crate) fn long_dead(seed: u64) -> Vec<Violation> {
    let mut cluster = three(seed, SyncPolicy::Interval);
    drop(cluster.put("key", "old", &via("node1")));
    drop(cluster.kill("node3"));
    cluster.advance(LONGER_THAN_A_DEATH);
    drop(cluster.delete("key", &via("node1")));
    drop(cluster.repair());
    drop(cluster.kill("node1"));
    drop(cluster.restart("node1"));
    drop(cluster.restart("node3"));
    verdict(cluster)
}

/// B15: a hint does not come through until its key was deleted and the tombstone collected.
pub(crate) fn late_hint(seed: u64) -> Vec<Violation> {
    let mut cluster = three(seed, SyncPolicy::Interval);
    let leader = cluster.inspect().leader().leader.expect("a cluster at peace has a leader");
    let others: Vec<String> = ["node1", "node2", "node3"]
        .map(str::to_owned)
        .into_iter()
        .filter(|it| *it != leader)
        .collect();
    drop(cluster.partition(&[vec![others[0].clone()], vec![others[1].clone()]]));
    drop(cluster.put("key", "old", &via(&others[0])));
    cluster.advance(LONGER_THAN_A_DEADLINE);
    drop(cluster.delete("key", &via(&leader)));
    drop(cluster.repair());
    cluster.heal(HealScope::Network);
    cluster.advance(LONGER_THAN_A_DEADLINE);
    verdict(cluster)
}

/// B23: of two that acknowledged a write one loses it, and the other is down.
pub(crate) fn lost_tail(seed: u64) -> Vec<Violation> {
    let mut cluster = three(seed, SyncPolicy::Never);
    drop(cluster.kill("node2"));
    drop(cluster.put("key", "value", &via("node1")));
    drop(cluster.power_loss("node1"));
    drop(cluster.kill("node3"));
    drop(cluster.restart("node2"));
    drop(cluster.restart("node1"));
    drop(cluster.get("key", &via("node2")));
    verdict(cluster)
}

/// B25: a client reads through a node that has missed a write. In a campaign, KV-13 ends the seed
/// before any read is stale.
pub(crate) fn stale_minority(seed: u64) -> Vec<Violation> {
    let mut cluster = three(seed, SyncPolicy::Interval);
    let sides = [vec!["node1".to_owned(), "node2".to_owned()], vec!["node3".to_owned()]];
    drop(cluster.put("key", "old", &RequestOptions { level: Some(Level::All), ..via("node1") }));
    drop(cluster.partition(&sides));
    drop(cluster.put("key", "new", &via("node1")));
    drop(cluster.get("key", &via("node3")));
    verdict(cluster)
}

/// L14: a node is killed and started again while its slow disk still works on a commit.
pub(crate) fn late_commit(seed: u64) -> Vec<Violation> {
    let mut cluster = three(seed, SyncPolicy::Always);
    drop(cluster.set_disk("node2", Some(DiskFault::Slow)));
    drop(cluster.put("first", "value", &via("node1")));
    drop(cluster.kill("node2"));
    drop(cluster.restart("node2"));
    drop(cluster.put(
        "second",
        "value",
        &RequestOptions { level: Some(Level::All), ..via("node1") },
    ));
    drop(cluster.power_loss("node2"));
    drop(cluster.restart("node2"));
    verdict(cluster)
}

/// B34: one gossip message in five has a wrong bit.
pub(crate) fn noise(seed: u64) -> Vec<Violation> {
    let mut cluster = three(seed, SyncPolicy::Interval);
    cluster.rig().corrupt_gossip(20.0);
    cluster.advance(LONGER_THAN_A_DEATH);
    verdict(cluster)
}

/// L98: a node misses a join with the only copies of some ballots, and hands them over while the
/// owners recover from a power loss.
pub(crate) fn hand_off_to_recovering_owners(seed: u64) -> Vec<Violation> {
    let mut cluster = three(seed, SyncPolicy::Interval);
    drop(cluster.partition(&[vec!["node1", "node2"], vec!["node3"]]));
    for key in 0..20 {
        let increment = KeyAction::Change(KeyChange::Increment(1));
        let request = KeyRequest::new(key.to_string().as_bytes(), increment, &via("node3"));
        drop(cluster.start(request.expect("a valid key")));
    }
    cluster.advance(LONGER_THAN_A_DEADLINE);
    drop(cluster.kill("node3"));
    cluster.heal(HealScope::Network);
    drop(cluster.add_node("node4", 1.0));

    for node in ["node1", "node2", "node4"] {
        drop(cluster.power_loss(node));
    }
    for node in ["node3", "node1", "node2", "node4"] {
        drop(cluster.start_admin(AdminCommand::Restart { name: node.to_owned() }));
    }
    cluster.advance(LONGER_THAN_A_DEATH);
    verdict(cluster)
}

/// L99: a node joins, and no request follows that would miss it sooner.
pub(crate) fn quiet_join(seed: u64) -> Vec<Violation> {
    let mut cluster = three(seed, SyncPolicy::Interval);
    drop(cluster.add_node("node4", 1.0));
    cluster.advance(LONGER_THAN_A_DEATH * 2);
    verdict(cluster)
}

/// L100: a forced removal takes one of three copies. The watcher is off, because it would see the
/// wrong reply of the replica first.
pub(crate) fn reads_during_forced_removal(seed: u64) -> Vec<Violation> {
    let mut cluster = three(seed, SyncPolicy::Interval);
    cluster.watch(false);
    drop(cluster.put("key", "value", &RequestOptions { level: Some(Level::All), ..via("node1") }));
    drop(cluster.kill("node3"));
    cluster.advance(LONGER_THAN_A_DEATH);
    drop(cluster.start_force_remove_node("node3"));
    for _ in 0..20 {
        drop(cluster.get("key", &via("node1")));
    }
    verdict(cluster)
}

/// L104: of the members, only node1 has a write, and loses it. The joiner that has it too dies.
pub(crate) fn joiner_dies_with_last_copy(seed: u64) -> Vec<Violation> {
    let mut cluster = three(seed, SyncPolicy::Never);
    drop(cluster.start_add_node("node4", 1.0));
    // The join stands still while the others are cut off.
    cluster.advance(Duration::from_millis(3));
    drop(cluster.partition(&[vec!["node1", "node4"], vec!["node2", "node3"]]));
    cluster.advance(Duration::from_millis(20));
    for key in 0..20 {
        let one = RequestOptions { level: Some(Level::One), ..via("node4") };
        drop(cluster.start_put(key.to_string(), "value", &one));
    }
    cluster.advance(Duration::from_millis(20));

    drop(cluster.power_loss("node1"));
    drop(cluster.start_admin(AdminCommand::Restart { name: "node1".to_owned() }));
    drop(cluster.kill("node4"));
    cluster.heal(HealScope::Network);
    cluster.advance(LONGER_THAN_A_DEATH * 3);
    // The abort waits for the joiner until it is named.
    drop(cluster.force_remove_node("node4"));
    cluster.advance(LONGER_THAN_A_DEATH);
    verdict(cluster)
}

/// L106: of the two replicas that have a write, one is removed while the other is down.
pub(crate) fn forced_removal_while_survivor_is_down(seed: u64) -> Vec<Violation> {
    let config = ClusterConfig { seed, nodes: 7, vnodes: 1, ..ClusterConfig::default() };
    let (mut cluster, _) = Cluster::open(config, Backing::Memory).expect("a valid cluster");
    cluster.watch(true);
    cluster.advance(LONGER_THAN_AN_ELECTION);
    let replicas = cluster.locate("key").expect("a valid key").replicas;
    let [holder, dead, stale] = replicas.try_into().expect("three replicas");

    drop(cluster.kill(&stale));
    drop(cluster.put("key", "value", &via(&dead)));
    drop(cluster.kill(&dead));
    drop(cluster.kill(&holder));
    drop(cluster.restart(&stale));
    drop(cluster.force_remove_node(&dead));
    drop(cluster.get("key", &via(&stale)));
    verdict(cluster)
}

/// L110: after the copy of a removal, only the leaver and one other replica get a write. Both die,
/// and the other one is removed by force.
pub(crate) fn forced_removal_while_leaver_is_down(seed: u64) -> Vec<Violation> {
    let config = ClusterConfig { seed, nodes: 6, replicas: 5, ..ClusterConfig::default() };
    let (mut cluster, _) = Cluster::open(config, Backing::Memory).expect("a valid cluster");
    cluster.watch(true);
    cluster.advance(LONGER_THAN_AN_ELECTION);
    drop(cluster.start_remove_node("node6"));
    while cluster.world_view().topology.stage() != Some(Stage::ReadBoth) && cluster.step() {}

    let holders = vec!["node2", "node6"];
    drop(cluster.partition(&[holders.clone(), vec!["node1", "node3", "node4", "node5"]]));
    for key in 0..20 {
        let one = RequestOptions { level: Some(Level::One), ..via("node6") };
        drop(cluster.start_put(key.to_string(), "value", &one));
    }
    cluster.advance(Duration::SECOND);

    for node in holders {
        drop(cluster.kill(node));
    }
    cluster.heal(HealScope::Network);
    drop(cluster.force_remove_node("node2"));
    verdict(cluster)
}

/// L107: a node loses its files, and with them a floor. It gets a version above that floor back.
pub(crate) fn restore_after_damage(seed: u64) -> Vec<Violation> {
    let config = ClusterConfig { seed, nodes: 3, recover_prefix: true, ..ClusterConfig::default() };
    let (mut cluster, _) = Cluster::open(config, Backing::Memory).expect("a valid cluster");
    cluster.watch(true);
    cluster.advance(LONGER_THAN_AN_ELECTION);
    drop(cluster.delete("key", &via("node1")));
    cluster.advance(LONGER_THAN_A_DEADLINE);
    drop(cluster.repair());
    drop(cluster.put("key", "value", &via("node1")));

    drop(cluster.rig().damage_disk("node3", DiskCorruption::Wiped));
    drop(cluster.restart("node3"));
    cluster.advance(LONGER_THAN_A_DEATH * 3);
    verdict(cluster)
}

const LONGER_THAN_AN_ELECTION: Duration = Duration::from_secs(3);
const LONGER_THAN_A_DEATH: Duration = Duration::from_secs(5);
/// Of an operation; and then a hint that was lost is sent again.
const LONGER_THAN_A_DEADLINE: Duration = Duration::from_secs(3);
