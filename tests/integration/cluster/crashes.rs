//! Crashes of the whole cluster, and recovery when it is reopened.

use std::sync::Arc;

use kvsim::simulator::{DiskFault, RequestOptions};
use kvsim::{Cluster, Level, SyncPolicy};
use kvsim_campaign::watcher::Watch;
use kvsim_core::ring::topology::Stage;
use kvsim_core::storage::directory::LockedDir;
use kvsim_core::storage::disk::{CrashEffect, Disk, FaultyDisk, MemoryDisk};
use kvsim_core::types::{CacheMode, Duration};
use kvsim_sim::api::{DiskCorruption, NodeState, OpenReport};
use kvsim_sim::cluster::{Backing, ClusterConfig, Purpose};

use super::workload::{TestClients, assert_sound, none};
use super::{assert_filled, at, cluster_on, fill, run_line, small};

const PLAIN: RequestOptions =
    RequestOptions { level: None, via: None, ttl: None, cache: CacheMode::Fill };

fn on(disk: &MemoryDisk) -> Backing {
    Backing::Disk(Arc::new(disk.clone()))
}

fn reopen(config: &ClusterConfig, disk: &MemoryDisk) -> (Cluster, OpenReport) {
    Cluster::open(config.clone(), on(disk)).unwrap()
}

/// After a kill or power loss at any step of the first start, the next start finds every node or
/// begins anew.
#[test]
fn first_start_is_crash_atomic() {
    let config = ClusterConfig { nodes: 3, ..small(1) };
    let start = |disk: &Arc<FaultyDisk>| {
        Cluster::open(config.clone(), Backing::Disk(Arc::clone(disk) as Arc<dyn Disk>))
    };
    let whole = Arc::new(FaultyDisk::new(Arc::new(MemoryDisk::new())));
    start(&whole).unwrap();

    let mut found = [0; 2];
    for step in 0..whole.steps() {
        for effect in [CrashEffect::Nothing, CrashEffect::Half, CrashEffect::Whole] {
            let below = MemoryDisk::new();
            let disk = Arc::new(FaultyDisk::new(Arc::new(below.clone())));
            disk.crash_at(step, effect);
            start(&disk).unwrap_err();
            for image in [
                below.after_kill(),
                below.after_power_loss(),
                below.after_power_loss_keeping_names(),
            ] {
                let (mut cluster, opened) = reopen(&config, &image);
                found[usize::from(opened.is_new)] += 1;
                assert_eq!(cluster.inspect().nodes().len(), 3, "step {step}, {effect:?}");
                fill(&mut cluster, 3);
                cluster.close().unwrap();
                let (mut cluster, opened) = reopen(&config, &image.after_power_loss());
                assert!(!opened.is_new, "step {step}, {effect:?}: {opened:?}");
                assert!(opened.recovered.len() == 3, "step {step}, {effect:?}: {opened:?}");
                assert_filled(&mut cluster, 3);
                assert_sound(&mut cluster);
            }
        }
    }

    assert!(found[0] > 0, "found whole, begun anew: {found:?}");
    assert!(found[1] > 0, "found whole, begun anew: {found:?}");
}

#[test]
fn data_survives_clean_reopen() {
    let config = small(1);
    let disk = MemoryDisk::new();
    let mut cluster = cluster_on(3, config.clone(), on(&disk));
    fill(&mut cluster, 20);
    let first = cluster.put("k", "old", &PLAIN).unwrap();
    cluster.advance(Duration::SECOND);
    let closed_at = cluster.now();
    cluster.close().unwrap();

    let (mut cluster, opened) = reopen(&config, &disk);
    assert!(!opened.is_new);
    assert!(opened.notes.is_empty());
    assert_eq!(opened.recovered.len(), 3);
    assert!(opened.recovered.iter().all(|(_, records)| *records > 20));
    assert!(cluster.now() > closed_at);
    assert_filled(&mut cluster, 20);
    let second = cluster.put("k", "new", &PLAIN).unwrap();
    assert!(second.version > first.version);
    assert!(second.newer.is_none());
    assert_eq!(cluster.get("k", &at(Level::All)).unwrap().value, Some((*b"new").into()));
    assert_sound(&mut cluster);
}

#[test]
fn acknowledged_writes_survive_crash() {
    let config = small(2);
    let disk = MemoryDisk::new();
    let mut cluster = cluster_on(3, config.clone(), on(&disk));
    let mut clients = TestClients::new(2, 5, 30, &[Level::Quorum], none);
    clients.run_answers(&mut cluster, 300);
    clients.finish(&mut cluster);
    let keys: Vec<_> = cluster.inspect().keys(None).unwrap();
    let values: Vec<_> = keys.iter().map(|key| cluster.get(key, &PLAIN).unwrap().value).collect();
    drop(cluster);
    let (mut cluster, _) = reopen(&config, &disk);
    for (key, value) in keys.iter().zip(values) {
        assert_eq!(cluster.get(key, &PLAIN).unwrap().value, value);
    }
    assert_sound(&mut cluster);
}

/// MOVE-4: at every event of a change everything stops. What is found is the old ring or the new
/// one, and every key.
fn crash_at_every_event(
    config: &ClusterConfig,
    nodes: u32,
    begin: fn(&mut Cluster),
    before: usize,
    after: usize,
) {
    const KEYS: u64 = 12;
    let base = MemoryDisk::new();
    let mut cluster = cluster_on(nodes, config.clone(), on(&base));
    fill(&mut cluster, KEYS);
    cluster.close().unwrap();
    let mut rings = [false; 2];
    for events in 0.. {
        let disk = base.after_kill();
        let (mut cluster, _) = reopen(config, &disk);
        begin(&mut cluster);
        for _ in 0..events {
            cluster.step();
        }
        let is_over = cluster.inspect().ring_change().is_none();
        // What the process had not handed to the system is gone.
        drop(cluster);
        let (mut cluster, _) = reopen(config, &disk);
        let members = cluster.inspect().nodes().len();
        assert!(members == before || members == after, "{members} nodes after {events} events");
        rings[usize::from(members == after)] = true;
        assert_filled(&mut cluster, KEYS);
        assert_sound(&mut cluster);
        assert_eq!(cluster.inspect().ring_change(), None);
        let names = disk.list("").unwrap();
        assert_eq!(
            names.iter().filter(|name| name.ends_with('/') && !name.starts_with("_ASIDE.")).count(),
            members,
            "{names:?}"
        );
        if is_over {
            break;
        }
    }
    assert_eq!(rings, [true, true], "both rings were met");
}

#[test]
fn join_is_crash_atomic() {
    crash_at_every_event(&small(1), 3, |cluster| cluster.start_add_node("x", 1.0).unwrap(), 3, 4);
}

#[test]
fn removal_is_crash_atomic() {
    crash_at_every_event(&small(1), 4, |cluster| cluster.start_remove_node("node2").unwrap(), 4, 3);
}

#[test]
fn unreplicated_ring_changes_are_crash_atomic() {
    let config = ClusterConfig { replicas: 1, ..small(3) };
    crash_at_every_event(&config, 2, |cluster| cluster.start_add_node("x", 1.0).unwrap(), 2, 3);
    crash_at_every_event(&config, 3, |cluster| cluster.start_remove_node("node1").unwrap(), 3, 2);
}

#[test]
fn down_node_catches_up_after_crash() {
    let config = small(5);
    let disk = MemoryDisk::new();
    let mut cluster = cluster_on(4, config.clone(), on(&disk));
    fill(&mut cluster, 40);
    cluster.kill("node1").unwrap();
    cluster.add_node("node5", 1.0).unwrap();
    cluster.add_node("node6", 1.0).unwrap();
    drop(cluster);
    let (mut cluster, opened) = reopen(&config, &disk);
    assert_eq!(opened.recovered.len(), 6);
    assert!(opened.notes.is_empty(), "{opened:?}");
    assert!(cluster.inspect().nodes().iter().all(|node| node.state == NodeState::Up));
    assert_filled(&mut cluster, 40);
    assert_sound(&mut cluster);
}

#[test]
fn clear_survives_crash() {
    let config = small(6);
    let disk = MemoryDisk::new();
    let mut cluster = cluster_on(3, config.clone(), on(&disk));
    fill(&mut cluster, 10);
    cluster.clear_data().unwrap();
    cluster.put("after", "1", &PLAIN).unwrap();
    drop(cluster);
    let (mut cluster, _) = reopen(&config, &disk);
    assert_eq!(cluster.inspect().keys(None).unwrap(), [b"after".to_vec()]);
    assert_sound(&mut cluster);
}

/// Runs the change under way to `stage`, kills node1 to node3, waits, and opens the disk again
/// without them having been restarted.
fn crash_without_survivors(
    config: &ClusterConfig,
    disk: &MemoryDisk,
    mut cluster: Cluster,
    stage: Option<Stage>,
) -> Cluster {
    while cluster.inspect().ring_change().unwrap().0 != stage {
        assert!(cluster.step());
    }
    for node in ["node1", "node2", "node3"] {
        cluster.kill(node).unwrap();
    }
    cluster.advance(Duration::from_secs(10));
    drop(cluster);
    reopen(config, disk).0
}

#[test]
fn joiner_is_kept_until_abort_is_logged() {
    let config = small(9);
    let disk = MemoryDisk::new();
    let mut cluster = cluster_on(3, config.clone(), on(&disk));
    fill(&mut cluster, 40);
    cluster.start_add_node("node4", 1.0).unwrap();
    let mut cluster = crash_without_survivors(&config, &disk, cluster, Some(Stage::Copying));
    assert_filled(&mut cluster, 40);
    assert_sound(&mut cluster);
}

#[test]
fn leaver_is_kept_until_removal_is_logged() {
    let config = small(10);
    let disk = MemoryDisk::new();
    let mut cluster = cluster_on(4, config.clone(), on(&disk));
    fill(&mut cluster, 40);
    cluster.start_remove_node("node4").unwrap();
    let mut cluster = crash_without_survivors(&config, &disk, cluster, None);
    assert_filled(&mut cluster, 40);
    assert_sound(&mut cluster);
}

#[test]
fn clear_fails_with_all_nodes_down() {
    let config = small(11);
    let disk = MemoryDisk::new();
    let mut cluster = cluster_on(2, config.clone(), on(&disk));
    fill(&mut cluster, 10);
    cluster.kill("node1").unwrap();
    cluster.kill("node2").unwrap();
    assert_eq!(cluster.clear_data().unwrap_err().code(), "KV-E136");
    drop(cluster);
    let (mut cluster, _) = reopen(&config, &disk);
    assert_filled(&mut cluster, 10);
    assert_sound(&mut cluster);
}

#[test]
fn torn_tail_is_truncated_and_reported() {
    let config = small(7);
    let disk = MemoryDisk::new();
    let mut cluster = cluster_on(3, config.clone(), on(&disk));
    fill(&mut cluster, 10);
    drop(cluster);
    let (name, bytes) =
        disk.dump().into_iter().find(|(name, _)| name.starts_with("node2/")).unwrap();
    disk.plant(&name, &bytes[..bytes.len() - 5]);

    let (mut cluster, opened) = reopen(&config, &disk);
    assert_eq!(opened.notes.len(), 1);
    assert!(
        opened.notes[0].starts_with("node2 dropped an incomplete last record from its log ("),
        "{:?}",
        opened.notes
    );
    assert_filled(&mut cluster, 10);
}

#[test]
fn damaged_log_is_refused_or_restored() {
    let config = small(8);
    let disk = MemoryDisk::new();
    let mut cluster = cluster_on(3, config.clone(), on(&disk));
    fill(&mut cluster, 30);

    // What comes behind a sync says so: then the damage before it cannot be a crash.
    cluster.advance(Duration::SECOND);
    fill(&mut cluster, 30);
    cluster.close().unwrap();
    let (name, mut bytes) =
        disk.dump().into_iter().find(|(name, _)| name.starts_with("node2/")).unwrap();
    let middle = bytes.len() / 3;
    bytes[middle] ^= 1;
    disk.plant(&name, &bytes);
    let before = disk.dump();

    assert_eq!(Cluster::open(config.clone(), on(&disk)).unwrap_err().code(), "KV-E101");
    assert_eq!(disk.dump(), before, "a refusal changes nothing");

    let prefix = ClusterConfig { recover_prefix: true, ..config };
    let (mut cluster, opened) = Cluster::open(prefix, on(&disk)).unwrap();
    assert!(
        opened.notes.iter().any(|note| note.contains("so the file was moved to node2/")),
        "{:?}",
        opened.notes
    );
    assert!(
        opened.notes.iter().any(|note| note.contains("copied what the other replicas have")),
        "{:?}",
        opened.notes
    );
    assert_filled(&mut cluster, 30);
    assert_eq!(cluster.inspect().keys(Some("node2")).unwrap().len(), 30, "it has everything again");
    assert_sound(&mut cluster);
}

#[test]
fn open_detects_missing_node_directory() {
    let config = small(9);
    let disk = MemoryDisk::new();
    let mut cluster = cluster_on(3, config.clone(), on(&disk));
    fill(&mut cluster, 30);
    cluster.close().unwrap();
    disk.remove_dir_all("node3").unwrap();
    assert_eq!(Cluster::open(config.clone(), on(&disk)).unwrap_err().code(), "KV-E102");
    let (mut cluster, _) =
        Cluster::open(ClusterConfig { recover_prefix: true, ..config }, on(&disk)).unwrap();
    assert_eq!(cluster.inspect().keys(Some("node3")).unwrap().len(), 30);
    assert_sound(&mut cluster);
}

/// Regression: the node started empty, as if it had never voted or stored anything, and its replies
/// counted.
#[test]
fn restart_detects_missing_log() {
    for recover_prefix in [false, true] {
        let disk = MemoryDisk::new();
        let mut cluster = cluster_on(3, ClusterConfig { recover_prefix, ..small(9) }, on(&disk));
        fill(&mut cluster, 30);
        cluster.kill("node3").unwrap();

        // The watcher would blame the nodes for a fault that it has not seen.
        cluster.watch(false);
        disk.remove_dir_all("node3").unwrap();

        match cluster.restart("node3") {
            Err(error) => {
                assert_eq!((recover_prefix, error.code().name()), (false, "KV-E102"));
                assert_eq!(
                    cluster.restart("node3").unwrap_err().code(),
                    "KV-E102",
                    "nothing was begun"
                );
                cluster.force_remove_node("node3").unwrap();
                cluster.add_node("node4", 1.0).unwrap();
            }
            Ok(report) => {
                assert!(recover_prefix, "{:?}", report.notes);
                assert!(report.notes[0].contains("log of node3 is missing"), "{:?}", report.notes);
                assert_eq!(cluster.inspect().keys(Some("node3")).unwrap().len(), 30);
            }
        }

        assert_filled(&mut cluster, 30);
        assert_sound(&mut cluster);
    }
}

#[test]
fn opening_notices_log_from_backup() {
    let (disk, config) = (MemoryDisk::new(), small(9));
    cluster_on(3, config.clone(), on(&disk)).close().unwrap();
    let (name, backup) =
        disk.dump().into_iter().find(|(name, _)| name.starts_with("node2/")).unwrap();
    let (mut cluster, _) = reopen(&config, &disk);
    fill(&mut cluster, 30);
    drop(cluster);
    disk.plant(&name, &backup);
    let (cluster, opened) = reopen(&config, &disk);
    assert!(opened.notes[0].starts_with("the log of node2 was rolled back"), "{:?}", opened.notes);
    assert_eq!(cluster.inspect().keys(Some("node2")).unwrap().len(), 30);
    cluster.close().unwrap();
    assert_eq!(reopen(&config, &disk).1.notes, [""; 0]);
}

/// A voter that has lost its log could vote twice in a term. Its restore makes that impossible.
#[test]
fn restored_voter_votes_again() {
    let mut cluster =
        cluster_on(3, ClusterConfig { recover_prefix: true, ..small(9) }, on(&MemoryDisk::new()));
    fill(&mut cluster, 30);

    for node in ["node2", "node1", "node3"] {
        cluster.rig().damage_disk(node, DiskCorruption::Wiped).unwrap();
        let report = cluster.restart(node).unwrap();
        assert!(
            report.notes.iter().any(|note| note.contains("neither votes nor serves")),
            "{:?}",
            report.notes
        );
        cluster.advance(Duration::from_secs(20));
        assert_eq!(cluster.inspect().leader().lost_votes, [""; 0]);
        assert_eq!(voters(&cluster), ["node1", "node2", "node3"]);
    }

    assert_filled(&mut cluster, 30);
    assert_sound(&mut cluster);
}

/// The leader learns only during the removal that node2 has lost its vote.
#[test]
fn only_voter_stays_without_successor() {
    let mut cluster =
        cluster_on(2, ClusterConfig { recover_prefix: true, ..small(9) }, Backing::Memory);
    fill(&mut cluster, 3);
    cluster.rig().damage_disk("node2", DiskCorruption::Wiped).unwrap();
    cluster.start_remove_node("node1").unwrap();
    cluster.restart("node2").unwrap();
    cluster.advance(Duration::from_secs(20));
    assert_eq!(cluster.members(), ["node1", "node2"]);
    // Now node2 is restored, and can take over.
    cluster.remove_node("node1").unwrap();
    assert_filled(&mut cluster, 3);
    assert_sound(&mut cluster);
}

/// Two of three voters lose their logs. No leader can be elected, and the error tells the operator
/// what to do.
#[test]
fn forced_removal_ends_majority_vote_loss() {
    let disk = MemoryDisk::new();
    let mut cluster = cluster_on(3, ClusterConfig { recover_prefix: true, ..small(9) }, on(&disk));
    fill(&mut cluster, 30);
    for node in ["node1", "node2"] {
        cluster.rig().damage_disk(node, DiskCorruption::Wiped).unwrap();
    }
    for node in ["node1", "node2"] {
        cluster.restart(node).unwrap();
    }
    cluster.advance(Duration::from_secs(20));

    let error = run_line(&mut cluster, "addnode node4").unwrap_err();
    assert_eq!(error.code.unwrap(), "KV-E204");

    let text = error.to_string();
    assert!(text.contains("node1 and node2 cannot vote"), "{text}");
    assert!(text.contains("`repair --force`"), "{text}");

    for node in ["node1", "node2"] {
        cluster.kill(node).unwrap();
    }
    cluster.force_remove_nodes(&["node1", "node2"]).unwrap();
    cluster.add_node("node4", 1.0).unwrap();
    assert_eq!(voters(&cluster), ["node3"]);
    assert_sound(&mut cluster);
}

/// No other node can have counted its earlier vote.
#[test]
fn single_node_elects_itself_after_vote_loss() {
    for close in [false, true] {
        let (disk, config) =
            (MemoryDisk::new(), ClusterConfig { recover_prefix: true, ..small(9) });
        let mut cluster = cluster_on(1, config.clone(), on(&disk));
        fill(&mut cluster, 30);
        cluster.advance(Duration::SECOND);

        cluster.rig().damage_disk("node1", DiskCorruption::Rot).unwrap();
        if close {
            cluster.close().unwrap();
            cluster = Cluster::open(config, on(&disk)).unwrap().0;
        } else {
            cluster.restart("node1").unwrap();
        }

        cluster.add_node("node2", 1.0).unwrap();
        cluster.add_node("node3", 1.0).unwrap();
        cluster.advance(Duration::from_secs(20));
        assert_eq!(voters(&cluster), ["node1", "node2", "node3"]);
        assert_sound(&mut cluster);
    }
}

/// The other nodes may still count its vote under the previous topology, which had several voters.
#[test]
fn sole_voter_loss_requires_forced_removal() {
    let disk = MemoryDisk::new();
    let mut cluster = cluster_on(2, ClusterConfig { recover_prefix: true, ..small(9) }, on(&disk));
    fill(&mut cluster, 30);
    assert_eq!(voters(&cluster), ["node1"]);
    cluster.rig().damage_disk("node1", DiskCorruption::Wiped).unwrap();
    cluster.restart("node1").unwrap();
    assert_eq!(cluster.add_node("node3", 1.0).unwrap_err().code(), "KV-E204");
    cluster.kill("node1").unwrap();
    cluster.force_remove_node("node1").unwrap();
    cluster.add_node("node3", 1.0).unwrap();
    assert_filled(&mut cluster, 30);
    assert_sound(&mut cluster);
}

/// node2 loses its log while node1, the only other node, is leaving.
#[test]
fn last_node_regains_vote_after_restart() {
    let disk = MemoryDisk::new();
    let mut cluster = cluster_on(2, ClusterConfig { recover_prefix: true, ..small(9) }, on(&disk));
    fill(&mut cluster, 30);
    cluster.start_remove_node("node1").unwrap();

    // Any earlier, the removal would abort.
    while cluster.inspect().ring_change().is_some_and(|(stage, _)| stage != Some(Stage::ReadBoth)) {
        cluster.step();
    }
    cluster.rig().damage_disk("node2", DiskCorruption::Wiped).unwrap();
    cluster.restart("node2").unwrap();
    cluster.advance(Duration::from_secs(20));
    let error = run_line(&mut cluster, "addnode node3").unwrap_err();
    assert_eq!(error.code.unwrap(), "KV-E204");
    assert!(error.to_string().contains("`repair --force`"), "{error}");

    cluster.kill("node2").unwrap();
    cluster.restart("node2").unwrap();
    cluster.add_node("node3", 1.0).unwrap();
    assert_sound(&mut cluster);
}

fn voters(cluster: &Cluster) -> Vec<String> {
    cluster.inspect().leader().voters.into_iter().map(|voter| voter.id).collect()
}

#[test]
fn directory_keeps_its_settings() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("data");
    let backing = |replicas, vnodes| Backing::Directory {
        locked: LockedDir::lock(&path).unwrap(),
        replicas,
        vnodes,
        new_uid: 7,
        purpose: Purpose::Session,
    };

    let config = ClusterConfig { replicas: 2, vnodes: 8, ..small(1) };
    let mut cluster = cluster_on(3, config, backing(Some(2), Some(8)));
    fill(&mut cluster, 20);
    let other = LockedDir::lock(&path).unwrap_err();
    assert_eq!(other.code(), "KV-E110");

    drop(cluster);
    assert_eq!(Cluster::open(small(1), backing(Some(3), None)).unwrap_err().code(), "KV-E140");
    assert_eq!(Cluster::open(small(1), backing(None, Some(9))).unwrap_err().code(), "KV-E140");

    let (mut cluster, opened) = Cluster::open(small(1), backing(None, None)).unwrap();
    assert!(!opened.is_new);
    assert_eq!((cluster.config().replicas, cluster.config().vnodes), (2, 8));
    assert_filled(&mut cluster, 20);

    cluster.remove_node("node1").unwrap();
    assert!(!path.join("node1").exists());
    assert_sound(&mut cluster);
    cluster.close().unwrap();
}

#[test]
fn open_detects_missing_log() {
    let config = small(5);

    for gone in [&["node2"][..], &["node1", "node2", "node3"]] {
        let disk = MemoryDisk::new();
        let mut cluster = cluster_on(3, ClusterConfig { replicas: 1, ..config.clone() }, on(&disk));
        fill(&mut cluster, 20);
        cluster.close().unwrap();

        for (node, file) in gone
            .iter()
            .flat_map(|name| disk.list(name).unwrap().into_iter().map(move |file| (name, file)))
        {
            disk.remove(&format!("{node}/{file}")).unwrap();
        }

        let before = disk.dump();
        for _ in 0..2 {
            let error = Cluster::open(config.clone(), on(&disk)).unwrap_err();
            assert_eq!(error.code(), "KV-E102");
            assert_eq!(disk.dump(), before, "nothing was changed");
        }
    }
}

/// The simulator lifts a node's disk fault to cut the power. The real disk may fail meanwhile.
#[test]
fn disk_fault_survives_a_failed_power_loss() {
    let disk = Arc::new(FaultyDisk::new(Arc::new(MemoryDisk::new())));
    let mut cluster = cluster_on(3, small(6), Backing::Disk(Arc::clone(&disk) as Arc<dyn Disk>));
    cluster.set_disk("node1", Some(DiskFault::Failing)).unwrap();

    disk.set_room(Some(0));
    cluster.power_loss("node1").unwrap_err();
    disk.set_room(None);

    cluster.restart("node1").unwrap_err();
    cluster.set_disk("node1", None).unwrap();
    cluster.restart("node1").unwrap();
}

/// A node with a full disk still serves reads. Its keys are counted, and `check` does not report
/// them lost.
#[test]
fn data_on_full_disks_still_counts() {
    let disk = Arc::new(FaultyDisk::new(Arc::new(MemoryDisk::new())));
    let backing = Backing::Disk(Arc::clone(&disk) as Arc<dyn Disk>);
    let mut cluster = cluster_on(3, small(6), backing);
    fill(&mut cluster, 20);

    // The watcher would blame the nodes for a fault that it has not seen.
    cluster.watch(false);
    disk.set_room(Some(0));
    assert!(cluster.put("new", "1", &PLAIN).is_err());

    cluster.advance(Duration::SECOND);
    assert!(cluster.inspect().nodes().iter().all(|node| node.state == NodeState::ReadOnly));
    assert!(cluster.inspect().count() >= 20);
    assert!(cluster.inspect().stats().copies >= 60);

    let report = cluster.check();
    assert!(report.violations.is_empty(), "{:?}", report.violations);
    assert!(
        report.notes.iter().any(|note| note.contains("node2 has failed")),
        "{:?}",
        report.notes
    );

    disk.set_room(None);
    for name in ["node1", "node2", "node3"] {
        cluster.kill(name).unwrap();
        cluster.restart(name).unwrap();
    }
    assert_filled(&mut cluster, 20);
    assert_sound(&mut cluster);
}

/// The cluster is killed when only some nodes have logged the clear.
#[test]
fn partial_clear_completes_on_reopen() {
    let config = ClusterConfig { nodes: 3, ..small(1) };
    let written = MemoryDisk::new();
    let (mut cluster, _) = Cluster::open(config.clone(), on(&written)).unwrap();
    fill(&mut cluster, 20);
    cluster.close().unwrap();
    let cleared = MemoryDisk::new();
    copy(&written, &cleared, |_| true);

    let (mut cluster, _) = reopen(&config, &cleared);
    assert_eq!(cluster.clear_data().unwrap(), 20);

    cluster.close().unwrap();
    for knowing in [&["node1/"][..], &["node3/"], &["node1/", "node2/"]] {
        let disk = MemoryDisk::new();
        let knows = |name: &str| knowing.iter().any(|node| name.starts_with(node));
        // A crash leaves no note of a clean close.
        copy(&written, &disk, |name| !knows(name) && name != "_CLOSED");
        copy(&cleared, &disk, knows);
        let (mut cluster, _) = reopen(&config, &disk);
        assert_eq!(cluster.inspect().count(), 0, "{knowing:?}");
        assert_sound(&mut cluster);
    }
}

/// Copies the files that `is_wanted` picks.
fn copy(from: &MemoryDisk, to: &MemoryDisk, is_wanted: impl Fn(&str) -> bool) {
    for (name, bytes) in from.dump().into_iter().filter(|(name, _)| is_wanted(name)) {
        if let Some((folder, _)) = name.rsplit_once('/') {
            to.create_dir(folder).unwrap();
        }
        to.create(&name).unwrap().append(&bytes).unwrap();
    }
}

mod long {
    use super::*;

    /// Crashes at the end of a removal, and again at each step of the next start. The removed
    /// node's files are deleted only after its removal is logged, so recovery never reports them
    /// missing.
    #[test]
    #[ignore = "long: .ci/run-long has it"]
    fn removal_survives_crash_during_recovery() {
        let disk = MemoryDisk::new();
        let config = ClusterConfig { sync: SyncPolicy::Always, ..small(9) };
        let mut cluster = cluster_on(4, config.clone(), on(&disk));
        cluster.start_remove_node("node2").unwrap();

        let (mut tried, mut before) = (0, disk.dump());
        while cluster.inspect().ring_change().is_some() {
            cluster.step();
            let is_last = cluster
                .inspect()
                .ring_change()
                .is_some_and(|(stage, _)| matches!(stage, Some(Stage::Retiring) | None));
            let start = disk.after_kill();
            if !is_last || std::mem::replace(&mut before, start.dump()) == start.dump() {
                continue;
            }

            let whole = Arc::new(FaultyDisk::new(Arc::new(start.after_kill())));
            drop(Cluster::open(config.clone(), Backing::Disk(Arc::clone(&whole) as Arc<dyn Disk>)));
            for step in 0..whole.steps() {
                let below = start.after_kill();
                let dying = Arc::new(FaultyDisk::new(Arc::new(below.clone())));
                dying.crash_at(step, CrashEffect::Whole);
                drop(Cluster::open(config.clone(), Backing::Disk(dying)));
                let (cluster, _) = reopen(&config, &below.after_kill());
                assert_eq!(cluster.members(), ["node1", "node3", "node4"]);
                tried += 1;
            }
        }

        assert!(tried > 100, "{tried}");
    }
}
