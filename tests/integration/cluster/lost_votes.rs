//! Corrupt logs leave too few votes for a leader, and `repair --force` appoints new voters.

use std::sync::Arc;

use kvsim_core::storage::disk::MemoryDisk;
use kvsim_sim::api::AdminResult;

use super::workload::assert_sound;
use super::*;

const KEYS: u64 = 30;

fn open(disk: &MemoryDisk, nodes: usize, replicas: u8) -> Cluster {
    let config = ClusterConfig { nodes, replicas, vnodes: 16, ..recovering(1) };
    Cluster::open(config, Backing::Disk(Arc::new(disk.clone()))).unwrap().0
}

/// Returns a cluster in which the logs of the `corrupt` nodes have lost a few late writes.
fn with_corrupt_logs(disk: &MemoryDisk, nodes: usize, replicas: u8, corrupt: &[&str]) -> Cluster {
    let mut cluster = open(disk, nodes, replicas);
    fill(&mut cluster, KEYS);
    for number in 0..60 {
        cluster.put(format!("late{number}"), "MARK", &at(Level::All)).unwrap();
    }
    corrupt.iter().for_each(|node| cluster.kill(node).unwrap());
    for (path, mut bytes) in disk.dump() {
        let is_log = |node: &&str| path.starts_with(&format!("{node}/")) && path.ends_with(".wal");
        if corrupt.iter().any(is_log) {
            let mark = bytes.windows(4).position(|window| window == b"MARK").unwrap();
            bytes[mark] ^= 1;
            disk.plant(&path, &bytes);
        }
    }
    corrupt.iter().for_each(|node| _ = cluster.restart(node).unwrap());
    cluster.advance(Duration::from_secs(10));
    cluster
}

/// Runs `repair --force`, and returns the voters that it has appointed.
#[track_caller]
fn force_repair(cluster: &mut Cluster) -> Vec<String> {
    let response = run_line(cluster, "repair --force").unwrap();
    let Response::Admin(AdminResult::Reappointed { voters, repair, notes }) = response else {
        panic!("{response:?}")
    };
    assert_eq!(repair.left_out, [""; 0]);
    assert!(notes[0].contains("`clear --data` is undone"), "{notes:?}");
    voters
}

#[test]
fn forced_repair_keeps_the_intact_keys() {
    let all = ["node1", "node2", "node3"];
    let cases: [(usize, u8, &[&str], &[&str]); 4] = [
        (2, 1, &all[..1], &["node2"]),
        (3, 3, &all[..2], &["node3"]),
        (3, 3, &all, &["node1"]),
        (6, 1, &all, &["node4", "node5"]),
    ];
    for (nodes, replicas, corrupt, appointed) in cases {
        let disk = MemoryDisk::new();
        let mut cluster = with_corrupt_logs(&disk, nodes, replicas, corrupt);
        let members = cluster.members();

        assert_eq!(force_repair(&mut cluster), appointed);
        assert_eq!(cluster.members(), members);
        assert_eq!(cluster.inspect().leader().lost_votes, [""; 0]);
        assert_filled(&mut cluster, KEYS);
        cluster.add_node("new", 1.0).unwrap();

        drop(cluster);
        let mut cluster = open(&disk, nodes, replicas);
        assert_filled(&mut cluster, KEYS);
        assert_sound(&mut cluster);
    }
}

#[test]
fn plain_repair_only_hints_at_an_appointment() {
    let mut cluster = with_corrupt_logs(&MemoryDisk::new(), 2, 1, &["node1"]);
    let hint = "run `repair --force` to appoint new voters, so that a leader can restore node1";
    let mut keys = (0..KEYS).map(|number| format!("key{number}"));
    let key = keys.find(|key| cluster.locate(key).unwrap().replicas == ["node1"]).unwrap();
    for line in ["repair", "leader", "addnode node3", &format!("get {key}")] {
        let said = hint_of(&mut cluster, line);
        assert!(said.starts_with(hint), "{line}: {said}");
    }

    // Two periodic repairs would be due by then.
    cluster.advance(Duration::from_secs(130));
    assert_eq!(cluster.inspect().leader().leader, None);
}

#[test]
fn forced_repair_needs_every_member() {
    let mut cluster = with_corrupt_logs(&MemoryDisk::new(), 4, 3, &["node1", "node2"]);
    let epoch = cluster.world_view().topology.epoch();
    for (fault, remedy) in [
        ("kill node4", "restart node4"),
        ("pause node4", "resume node4"),
        ("partition node4", "heal"),
    ] {
        run_line(&mut cluster, fault).unwrap();
        let hint = hint_of(&mut cluster, "repair --force");
        assert!(hint.starts_with(&format!("run `{remedy}")), "{hint}");
        assert_eq!(cluster.world_view().topology.epoch(), epoch);
        run_line(&mut cluster, remedy).unwrap();
    }
    assert_eq!(force_repair(&mut cluster), ["node3"]);
}

#[test]
fn forced_repair_leaves_working_voters_alone() {
    let mut cluster = with_corrupt_logs(&MemoryDisk::new(), 3, 3, &["node1"]);
    cluster.kill("node3").unwrap();
    assert!(matches!(cluster.force_repair(), Ok(AdminResult::Repaired(_))));

    // Voters that are only down may return, and must find their own cluster then.
    cluster.kill("node2").unwrap();
    assert!(hint_of(&mut cluster, "repair --force").starts_with("run `restart node2; restart"));
    assert_eq!(cluster.inspect().leader().voters.len(), 3);
}

#[test]
fn survivors_without_votes_can_remove_a_dead_node() {
    let mut cluster = with_corrupt_logs(&MemoryDisk::new(), 3, 3, &["node1", "node2"]);
    cluster.kill("node3").unwrap();
    cluster.force_remove_node("node3").unwrap();
    cluster.advance(Duration::from_secs(5));
    assert_filled(&mut cluster, KEYS);
}

#[test]
fn forced_removal_keeps_the_damaged_file() {
    let disk = MemoryDisk::new();
    let mut cluster = with_corrupt_logs(&disk, 2, 1, &["node1"]);
    let damaged = || -> Vec<(String, Vec<u8>)> {
        disk.dump().into_iter().filter(|(path, _)| path.contains(".damaged")).collect()
    };
    let [(path, bytes)] = damaged().try_into().unwrap();

    cluster.kill("node1").unwrap();
    let notes = cluster.force_remove_node("node1").unwrap().notes;
    assert!(notes.iter().any(|note| note.contains("_ASIDE.node1.1")), "{notes:?}");
    let kept = [(path.replace("node1/", "_ASIDE.node1.1/"), bytes)];
    assert_eq!(damaged(), kept);

    drop(cluster);
    let mut cluster = open(&disk, 2, 1);
    cluster.add_node("node1", 1.0).unwrap();
    assert_sound(&mut cluster);
    assert_eq!(damaged(), kept);
}

#[test]
fn restart_without_a_vote_names_the_forced_repair() {
    let mut cluster = with_corrupt_logs(&MemoryDisk::new(), 3, 3, &["node1", "node2"]);
    cluster.kill("node2").unwrap();
    let notes = cluster.restart("node2").unwrap().notes;
    assert!(notes.iter().any(|note| note.contains("until `repair --force` appoints")), "{notes:?}");
}
