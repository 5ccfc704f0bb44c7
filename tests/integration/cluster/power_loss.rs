//! Power loss: unsynced data is lost, and a node serves no reads until it is restored.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvsim::simulator::{Error, OpReport, OperationId, RequestOptions};
use kvsim::{Cluster, Level, SyncPolicy, Time};
use kvsim_core::storage::directory::LockedDir;
use kvsim_core::storage::disk::{Disk, MemoryDisk};
use kvsim_core::types::rng::Rng;
use kvsim_core::types::{CacheMode, Duration, Key, NodeId};
use kvsim_sim::api::{
    AdminCommand, DiskCorruption, FaultInjection, HealScope, MessageKind, NodeState,
};
use kvsim_sim::cluster::{
    Backing, ClusterConfig, Purpose, ReplayPoint, Trap, TrapEffect, TrapEvent,
};

use super::workload::{TestClients, assert_sound};
use super::{
    add_nodes, assert_filled, at, cluster_of, cluster_on, fill, open_segmented, play_until,
    running, small, via,
};

const PLAIN: RequestOptions =
    RequestOptions { level: None, via: None, ttl: None, cache: CacheMode::Fill };
const NODES: [&str; 3] = ["node1", "node2", "node3"];
const SEEDS: u64 = 40;

/// With one node of three gone a request may have had the dead one for its coordinator.
fn may_time_out(error: &Error, _: Level) -> bool {
    error.code() == "KV-E202"
}

fn state(cluster: &Cluster, name: &str) -> NodeState {
    cluster.inspect().nodes().into_iter().find(|node| node.id == name).unwrap().state
}

/// node5 cannot be restored without the dead node2. The removal of node2 must not wait for node5 in
/// turn.
#[test]
fn removing_wiped_peer_unblocks_recovery() {
    let mut cluster = cluster_of(5, small(3));
    fill(&mut cluster, 40);
    cluster.advance(Duration::SECOND);
    cluster.power_loss("node5").unwrap();
    cluster.rig().damage_disk("node2", DiskCorruption::Wiped).unwrap();
    cluster.restart("node5").unwrap();
    assert_eq!(cluster.restart("node2").unwrap_err().code(), "KV-E102");
    assert_eq!(state(&cluster, "node5"), NodeState::Recovering);
    cluster.force_remove_node("node2").unwrap();
    cluster.advance(Duration::from_secs(20));
    assert_eq!(state(&cluster, "node5"), NodeState::Up);
    assert_filled(&mut cluster, 40);
    assert_sound(&mut cluster);
}

/// A flipped bit is detected at startup, unless it is in data that is never read again.
#[test]
#[ignore = "slow"]
fn corrupt_log_is_refused_or_truncated() {
    let mut codes: BTreeMap<&str, u64> = BTreeMap::new();

    for seed in 0..SEEDS {
        let recover_prefix = seed % 2 == 0;
        let config = ClusterConfig { recover_prefix, ..small(seed) };
        let mut cluster = add_nodes(4, open_segmented(4_096, config, Backing::Memory));
        fill(&mut cluster, 60);
        cluster.advance(Duration::SECOND);

        cluster.rig().damage_disk("node3", DiskCorruption::Rot).unwrap();
        assert_eq!(
            cluster.rig().damage_disk("node3", DiskCorruption::Rot).unwrap_err().code(),
            "KV-E136"
        );

        let outcome = match cluster.restart("node3") {
            Ok(_) => "ok",
            Err(error) => error.code().name(),
        };
        *codes.entry(outcome).or_default() += 1;
        if outcome != "ok" {
            cluster.force_remove_node("node3").unwrap();
        }

        cluster.advance(Duration::from_secs(20));
        assert_filled(&mut cluster, 60);
        assert_sound(&mut cluster);
    }

    let refused: u64 =
        codes.iter().filter(|(code, _)| **code != "ok").map(|(_, count)| count).sum();
    assert!(refused > 5, "{codes:?}");
    assert!(codes["ok"] > SEEDS / 2, "{codes:?}");
    assert!(codes.contains_key("KV-E101"), "{codes:?}");
}

#[test]
#[ignore = "slow"]
fn single_power_loss_loses_no_write() {
    let (mut torn, mut unsynced) = (0_u64, 0);

    for seed in 0..SEEDS {
        let mut random = Rng::from_seed(seed);
        let nodes = 3 + (seed % 3) as u32;
        let mut cluster = cluster_of(nodes, small(seed));
        let mut clients = TestClients::new(seed, 8, 6, &[Level::Quorum], may_time_out);

        for _ in 0..3 {
            clients.run_answers(&mut cluster, 20 + random.below(60));
            for _ in 0..random.below(40) {
                clients.tend(&mut cluster);
                cluster.step();
            }

            let victim = format!("node{}", 1 + random.below(u64::from(nodes)));
            unsynced += u64::from(cluster.cut_power(&victim).unwrap().unsynced_bytes > 0);
            if random.below(2) == 0 {
                clients.run_answers(&mut cluster, 1 + random.below(40));
            }

            let report = cluster.restart(&victim).unwrap();
            torn +=
                report.notes.iter().filter(|note| note.contains("dropped an incomplete")).count()
                    as u64;
            assert!(
                report.notes.iter().any(|note| note.ends_with("the other replicas have")),
                "{report:?}"
            );
            assert_eq!(state(&cluster, &victim), NodeState::Up);
            let gone = cluster.check().anomalies.lost_writes;
            assert_eq!(gone, 0, "seed {seed}: fewer than a quorum lost it");
        }

        clients.run_answers(&mut cluster, 60);
        clients.finish(&mut cluster);
        clients.judge();
        assert_sound(&mut cluster);
        assert!(cluster.repair().unwrap().pairs.is_empty());
    }

    assert!(torn > SEEDS, "{torn} {unsynced}: nothing was tried");
    assert!(unsynced > SEEDS, "{torn} {unsynced}: nothing was tried");
}

/// What a client was told, beside what it wrote.
#[derive(Default)]
struct Written {
    acknowledged: BTreeMap<String, u64>,
    open: Vec<(OperationId, String, u64)>,
    next: u64,
}

impl Written {
    fn put(&mut self, cluster: &mut Cluster, key: String) {
        self.next += 1;
        let id = cluster.start_put(key.as_bytes(), self.next.to_string(), &PLAIN).unwrap();
        self.open.push((id, key, self.next));
    }

    fn collect(&mut self, cluster: &mut Cluster) {
        self.open.retain(|(id, key, value)| match cluster.take_answer(*id) {
            Some(Ok(OpReport::Written(_))) => {
                self.acknowledged.insert(key.clone(), *value);
                false
            }
            answer => answer.is_none(),
        });
    }
}

/// Each key is written once, so a read returns the acknowledged value or nothing.
#[test]
#[ignore = "slow"]
fn total_power_loss_reports_exact_losses() {
    let (mut gone, mut kept) = (0, 0);

    for seed in 0..SEEDS {
        let mut random = Rng::from_seed(seed);
        let mut cluster = cluster_of(3, small(seed));
        let mut written = Written::default();
        for key in 0..40 + random.below(100) {
            written.put(&mut cluster, format!("key{key}"));
            cluster.advance(Duration::from_micros(random.below(4_000)));
            written.collect(&mut cluster);
        }
        written.collect(&mut cluster);

        NODES.iter().for_each(|node| cluster.power_loss(node).unwrap());
        for waiting in ["node1", "node2"] {
            let report = cluster.restart(waiting).unwrap();
            assert!(
                report.notes.iter().any(|note| note.contains("accepts only writes until")),
                "{report:?}"
            );
            assert_eq!(state(&cluster, waiting), NodeState::Recovering);
        }
        let error = cluster.get("key1", &PLAIN).unwrap_err();
        assert!(error.to_string().contains("recovering"), "{error}");

        let report = cluster.restart("node3").unwrap();
        assert!(
            report.notes.iter().any(|note| note.contains("too few other replicas are intact")),
            "{report:?}"
        );
        assert!(NODES.iter().all(|node| state(&cluster, node) == NodeState::Up));

        cluster.advance(Duration::from_secs(3));
        written.collect(&mut cluster);
        let mut missing = 0;
        for (key, value) in &written.acknowledged {
            match cluster.get(key.as_bytes(), &PLAIN).unwrap().value {
                Some(read) => {
                    assert_eq!(*read, *value.to_string().as_bytes(), "seed {seed}, {key}")
                }
                None => missing += 1,
            }
        }
        (gone, kept) = (gone + missing, kept + written.acknowledged.len() as u64 - missing);

        let report = cluster.check();
        assert_eq!(report.violations, [], "seed {seed}");
        let told = report.anomalies.lost_writes;
        assert_eq!(told, missing, "seed {seed}: every loss is accounted for, and nothing else");
        assert!(cluster.repair().unwrap().pairs.is_empty(), "all replicas are equal");
    }

    assert!(gone > SEEDS, "{gone} gone, {kept} kept: nothing was tried");
    assert!(kept > SEEDS, "{gone} gone, {kept} kept: nothing was tried");
}

#[test]
fn recovering_node_serves_no_reads() {
    let mut cluster = cluster_of(3, small(1));
    fill(&mut cluster, 10);
    cluster.put("key1", "newer", &at(Level::All)).unwrap();
    cluster.kill("node3").unwrap();
    cluster.power_loss("node1").unwrap();

    let report = cluster.restart("node1").unwrap();
    assert!(report.notes.iter().any(|note| note.contains("until node3 responds")), "{report:?}");
    assert_eq!(state(&cluster, "node1"), NodeState::Recovering);

    // It counts for writes, and not for reads.
    assert_eq!(cluster.put("new", "1", &PLAIN).unwrap().acks.len(), 2);
    for key in ["key1", "new"] {
        let error = cluster.get(key.as_bytes(), &PLAIN).unwrap_err();
        assert!(error.to_string().contains("node1 is recovering"), "{error}");
    }
    assert_eq!(cluster.get("key1", &at(Level::One)).unwrap().acks, ["node2".into()]);

    let report = cluster.restart("node3").unwrap();
    assert_eq!(
        report.notes,
        ["node1 may have lost data, so it copied what the other replicas have"]
    );
    assert_eq!(cluster.get("key1", &at(Level::All)).unwrap().value, Some((*b"newer").into()));
    assert_sound(&mut cluster);
}

/// If the awaited node is permanently dead, only its removal ends the wait.
#[test]
fn forced_removal_unblocks_recovery() {
    let mut cluster = cluster_of(4, small(2));
    fill(&mut cluster, 20);
    cluster.kill("node4").unwrap();
    cluster.power_loss("node1").unwrap();
    cluster.restart("node1").unwrap();
    assert_eq!(state(&cluster, "node1"), NodeState::Recovering);
    let notes = cluster.force_remove_node("node4").unwrap().notes;
    assert_eq!(notes.last().unwrap(), "node1 serves no reads until the leader has restored it");
    cluster.advance(Duration::SECOND);
    assert!(cluster.inspect().nodes().iter().all(|node| node.state == NodeState::Up));
    super::assert_filled(&mut cluster, 20);
    assert_sound(&mut cluster);
}

#[test]
fn sync_policy_bounds_power_loss() {
    let lost = |sync, after: Duration| {
        let mut cluster = cluster_of(3, ClusterConfig { sync, ..small(3) });
        fill(&mut cluster, 10);
        cluster.advance(after);
        let unsynced: Vec<u64> =
            NODES.iter().map(|node| cluster.cut_power(node).unwrap().unsynced_bytes).collect();
        NODES.iter().for_each(|node| drop(cluster.restart(node).unwrap()));
        assert_sound(&mut cluster);
        (unsynced.iter().sum::<u64>(), 10 - cluster.inspect().count())
    };

    assert_eq!(lost(SyncPolicy::Always, Duration::ZERO), (0, 0));
    assert_eq!(lost(SyncPolicy::Always, Duration::SECOND), (0, 0));

    let (unsynced, _) = lost(SyncPolicy::Interval, Duration::ZERO);
    assert!(unsynced > 0);

    // The clock's own notes are written every 100 ms: they may be behind the last sync.
    assert_eq!(lost(SyncPolicy::Interval, Duration::SECOND).1, 0);
    let (unsynced, gone) = lost(SyncPolicy::Never, Duration::SECOND);
    assert!(unsynced > 0, "{unsynced} {gone}");
    assert!(gone > 0, "{unsynced} {gone}");
}

/// A sync by the host does not count as a sync by the node. The next session still knows that the
/// node lost data.
#[test]
fn lost_data_is_restored_after_reopen() {
    let directory = tempfile::tempdir().unwrap();
    let backing = || Backing::Directory {
        locked: LockedDir::lock(&directory.path().join("data")).unwrap(),
        replicas: None,
        vnodes: None,
        new_uid: 7,
        purpose: Purpose::Session,
    };

    let config = ClusterConfig { sync: SyncPolicy::Interval, ..small(4) };
    let mut cluster = cluster_on(3, config.clone(), backing());
    cluster.advance(Duration::SECOND);
    fill(&mut cluster, 20);
    let report = cluster.cut_power("node2").unwrap();
    assert!(report.unsynced_bytes > 20 * 20, "{report:?}");

    cluster.close().unwrap();
    let (mut cluster, opened) = Cluster::open(config, backing()).unwrap();
    let restored = "node2 may have lost data, so it copied what the other replicas have";
    assert!(opened.notes.iter().any(|note| note == restored), "{opened:?}");

    super::assert_filled(&mut cluster, 20);
    assert_sound(&mut cluster);
}

/// The whole cluster is killed before the node that lost power restarts.
#[test]
fn lost_data_is_restored_after_crash() {
    let disk = MemoryDisk::new();
    let backing = |disk: &MemoryDisk| Backing::Disk(std::sync::Arc::new(disk.clone()));
    let mut cluster = cluster_on(3, small(5), backing(&disk));
    fill(&mut cluster, 20);
    cluster.power_loss("node1").unwrap();
    let image = disk.after_kill();
    drop(cluster);
    let (mut cluster, opened) = Cluster::open(small(5), backing(&image)).unwrap();
    assert!(
        opened.notes.iter().any(|note| note.starts_with("node1 may have lost data")),
        "{opened:?}"
    );
    super::assert_filled(&mut cluster, 20);
    assert_sound(&mut cluster);
}

/// Only node1 has all keys after the power loss, so a node2 that counted as intact would answer
/// that they are missing.
#[test]
fn power_loss_is_not_forgotten_with_its_note() {
    let backing = |disk: &MemoryDisk| Backing::Disk(std::sync::Arc::new(disk.clone()));
    let config = ClusterConfig { sync: SyncPolicy::Never, ..small(5) };
    let disk = MemoryDisk::new();
    let mut cluster = cluster_on(3, config.clone(), backing(&disk));
    cluster.kill("node3").unwrap();
    let (_, opened) = Cluster::open(config.clone(), backing(&disk.after_kill())).unwrap();
    assert_eq!(opened.notes, [""; 0], "a killed process has lost nothing");
    for key in 0..20 {
        cluster.put(format!("key{key}"), format!("value{key}"), &PLAIN).unwrap();
    }
    cluster.power_loss("node2").unwrap();
    cluster.close().unwrap();

    let note = String::from_utf8(disk.dump()["_BOOTS"].clone()).unwrap();
    for damaged in [None, Some(String::new()), Some(note.replace("node2 1", "node2 0"))] {
        let image = disk.after_kill();
        match &damaged {
            Some(text) => image.plant("_BOOTS", text.as_bytes()),
            None => image.remove("_BOOTS").unwrap(),
        }
        let (mut cluster, _) = Cluster::open(config.clone(), backing(&image)).unwrap();
        cluster.kill("node1").unwrap();
        assert_filled(&mut cluster, 20);

        let (_, again) = Cluster::open(config.clone(), backing(&image.after_kill())).unwrap();
        assert_eq!(again.notes, [""; 0], "{damaged:?} is replaced");
    }
}

/// A clean close with all nodes up proves that every power loss has been handled.
#[test]
fn closed_cluster_needs_no_note_of_power_losses() {
    let disk = MemoryDisk::new();
    let backing = || Backing::Disk(std::sync::Arc::new(disk.clone()));
    let mut cluster = cluster_on(3, small(5), backing());
    cluster.power_loss("node2").unwrap();
    cluster.restart("node2").unwrap();
    cluster.close().unwrap();
    disk.remove("_BOOTS").unwrap();
    assert_eq!(Cluster::open(small(5), backing()).unwrap().1.notes, [""; 0]);
}

/// The checker counts the replicas at the time of the power loss, not those that joined later.
#[test]
fn reported_loss_stays_legal_after_growth() {
    for (nodes, replicas, joiners) in [(1, 3, 1), (2, 5, 3)] {
        let mut gone = 0;
        for seed in 0..10 {
            let mut cluster = cluster_of(
                nodes,
                ClusterConfig { sync: SyncPolicy::Never, replicas, ..small(seed) },
            );
            cluster.advance(Duration::from_secs(5));
            cluster.put("apple", "1", &PLAIN).unwrap();

            let names: Vec<String> = (1..=nodes).map(|number| format!("node{number}")).collect();
            names.iter().for_each(|name| cluster.power_loss(name).unwrap());
            names.iter().for_each(|name| drop(cluster.restart(name).unwrap()));
            cluster.advance(Duration::from_secs(5));

            for number in nodes + 1..=nodes + joiners {
                cluster.add_node(&format!("node{number}"), 1.0).unwrap();
            }
            gone += u32::from(cluster.get("apple", &PLAIN).unwrap().value.is_none());
            assert_sound(&mut cluster);
        }

        assert!(gone > 0, "{nodes} nodes: nothing was lost");
    }
}

#[test]
fn power_loss_requires_running_node() {
    let mut cluster = cluster_of(3, small(6));
    cluster.kill("node1").unwrap();
    assert_eq!(cluster.power_loss("node1").unwrap_err().code(), "KV-E136");
    assert_eq!(cluster.power_loss("node9").unwrap_err().code(), "KV-E133");
}

/// Each seed picks a moment and a node. The ring change must end.
#[test]
#[ignore = "slow"]
fn power_loss_during_join_loses_nothing() {
    for seed in 0..40 {
        let mut random = Rng::from_seed(seed);
        let mut cluster = cluster_of(4, small(seed));
        let mut clients = TestClients::new(seed, 8, 10, &[Level::Quorum], |error, _| {
            matches!(error.code().name(), "KV-E202" | "KV-E201")
        });
        clients.run_answers(&mut cluster, 60);

        cluster.start_add_node("node5", 1.0).unwrap();
        for _ in 0..random.below(400) {
            clients.tend(&mut cluster);
            cluster.step();
        }

        let victim = format!("node{}", 1 + random.below(5));
        // A joiner whose change was called off is no node any more.
        if cluster.power_loss(&victim).is_ok() {
            clients.run_answers(&mut cluster, 1 + random.below(30));
            let report = cluster.restart(&victim);
            assert!(report.is_ok(), "seed {seed}, {victim}: {report:?}");
        }

        clients.run_answers(&mut cluster, 100);
        assert!(
            clients
                .run(&mut cluster, 1_000_000, |cluster| cluster.inspect().ring_change().is_none())
        );

        clients.finish(&mut cluster);
        cluster.advance(Duration::SECOND);
        clients.judge();
        assert_sound(&mut cluster);
        assert_eq!(cluster.check().anomalies.lost_writes, 0, "seed {seed}");
    }
}

/// The second power loss drops pages that were already restored, while the leader continues with
/// later pages. The node must still get every key.
#[test]
#[ignore = "slow"]
fn restore_survives_second_power_loss() {
    // At moment 0, the restart would not begin.
    for moment in 1.. {
        let mut cluster = cluster_of(3, ClusterConfig { sync: SyncPolicy::Never, ..small(1) });
        cluster.advance(Duration::SECOND);
        fill(&mut cluster, 60);

        cluster.power_loss("node2").unwrap();
        cluster.session().begin_command(Some(ReplayPoint::Poll(moment)));
        drop(cluster.restart("node2"));
        cluster.session().begin_command(None);
        if state(&cluster, "node2") == NodeState::Up {
            return assert!(moment > 10, "the restore has only {moment} moments");
        }

        cluster.power_loss("node2").unwrap();
        cluster.restart("node2").unwrap();
        while state(&cluster, "node2") == NodeState::Recovering && cluster.now() < Time(20_000_000)
        {
            cluster.step();
        }
        assert_eq!(
            (state(&cluster, "node2"), cluster.inspect().keys(Some("node2")).unwrap().len()),
            (NodeState::Up, 60),
            "at {moment}"
        );
    }
}

#[test]
fn forced_removal_reports_lost_delete() {
    let mut cluster = cluster_of(3, small(1));
    cluster.put("a", "old", &at(Level::All)).unwrap();
    cluster.kill("node2").unwrap();
    cluster.kill("node3").unwrap();
    cluster.delete("a", &at(Level::One)).unwrap();
    cluster.advance(Duration::from_millis(10));
    cluster.kill("node1").unwrap();
    ["node2", "node3"].iter().for_each(|node| drop(cluster.restart(node).unwrap()));
    assert_eq!(cluster.force_remove_node("node1").unwrap().lost, [b"a"]);
}

/// The hint of a lost write arrives only after a repair has raised a floor above it.
#[test]
fn refused_hint_does_not_bring_a_lost_write_back() {
    let is_refused = |seed| {
        let mut cluster =
            running(4, ClusterConfig { replicas: 2, sync: SyncPolicy::Never, ..small(seed) });
        let topology = Arc::clone(cluster.world_view().topology);
        let is_on_last_two = |key: &String| {
            let token = Key::new(key).unwrap().token();
            [3, 4].into_iter().all(|node| topology.is_replica(NodeId(node), token))
        };
        let mut keys = (0..).map(|number| format!("key{number}")).filter(is_on_last_two);
        let [key, deleted] = [(); 2].map(|()| keys.next().unwrap());

        // node2 keeps the hint for node4. The leader, node1, reaches both.
        cluster.partition(&[vec!["node2"], vec!["node4"]]).unwrap();
        cluster.put(&key, "value", &via("node2", Level::One)).unwrap();
        cluster.power_loss("node3").unwrap();
        // A power loss may spare a record that was not synced.
        let lost = cluster.restart("node3").unwrap().lost_writes;

        cluster.delete(deleted, &via("node1", Level::All)).unwrap();
        cluster.advance(Duration::from_millis(100));
        cluster.repair().unwrap();
        cluster.heal(HealScope::Network);
        cluster.advance(Duration::from_secs(5));

        let is_gone = cluster.get(key, &at(Level::All)).unwrap().value.is_none();
        assert_eq!([lost, cluster.world_view().anomalies().lost_writes], [u64::from(is_gone); 2]);
        is_gone
    };
    assert!((1..20).any(is_refused));
}

/// The confirmation is still on its way when its sender has lost the write, and has restarted.
#[test]
fn write_that_is_lost_before_its_acknowledgement_counts() {
    let is_lost = |seed| {
        let mut cluster =
            running(2, ClusterConfig { replicas: 1, sync: SyncPolicy::Never, ..small(seed) });
        let topology = Arc::clone(cluster.world_view().topology);
        let is_on_node2 =
            |key: &String| topology.is_replica(NodeId(2), Key::new(key).unwrap().token());
        let key = (0..).map(|number| format!("key{number}")).find(is_on_node2).unwrap();

        let stored = TrapEvent::Message(MessageKind::Stored);
        let effect = TrapEffect::Delay(Duration::from_millis(10));
        cluster
            .rig()
            .set_trap(Trap { node: "node2".to_owned(), event: stored, nth: 1, effect })
            .unwrap();
        let put = cluster.start_put(&key, "value", &via("node1", Level::One)).unwrap();
        cluster.advance(Duration::from_millis(5));
        cluster.power_loss("node2").unwrap();
        cluster.start_admin(AdminCommand::Restart { name: "node2".to_owned() }).unwrap();
        cluster.wait(put).unwrap();

        cluster.advance(Duration::SECOND);
        // A power loss may spare a record that was not synced.
        let is_gone = cluster.get(key, &at(Level::All)).unwrap().value.is_none();
        assert_eq!(cluster.world_view().anomalies().lost_writes, u64::from(is_gone));
        is_gone
    };
    assert!((1..20).any(is_lost));
}

/// When the acknowledged write is lost, a newer one that no client was told of stands in for it.
/// That one is only staged, so a plain kill takes it.
#[test]
fn write_counts_as_lost_when_its_successor_is_lost_too() {
    let is_lost = |seed| {
        let mut cluster = running(2, ClusterConfig { sync: SyncPolicy::Never, ..small(seed) });
        let restart = |cluster: &mut Cluster, node: &str| {
            drop(cluster.without_waiting(|cluster| cluster.restart(node)));
        };
        cluster.put("key", "acknowledged", &at(Level::All)).unwrap();
        cluster.power_loss("node2").unwrap();
        cluster.power_loss("node1").unwrap();
        restart(&mut cluster, "node1");

        cluster.partition(&[vec!["node1"], vec!["node2"]]).unwrap();
        cluster.start_put("key", "staged", &via("node1", Level::One)).unwrap();
        let (key, started) = (Key::new("key").unwrap(), cluster.now());
        play_until(&mut cluster, |world| {
            world.hosts.version_at(NodeId(1), &key).is_some_and(|version| version.time >= started)
        });
        cluster.pause("node1").unwrap();
        restart(&mut cluster, "node2");
        cluster.kill("node1").unwrap();
        restart(&mut cluster, "node1");

        cluster.heal(HealScope::Network);
        cluster.advance(Duration::from_secs(5));
        // A power loss may spare a record that was not synced.
        let is_gone = cluster.get("key", &at(Level::All)).unwrap().value.is_none();
        assert_eq!(cluster.world_view().anomalies().lost_writes, u64::from(is_gone));
        is_gone
    };
    assert!((1..20).any(is_lost));
}
