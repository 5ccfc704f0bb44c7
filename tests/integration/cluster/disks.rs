//! Disks that are full, fail, or are put back from a backup.

use std::io;
use std::sync::Arc;

use kvsim::simulator::{Absence, DiskFault, Error, RequestOptions};
use kvsim::{Cluster, Level};
use kvsim_campaign::watcher::Watch;
use kvsim_core::protocol::membership::MemberState;
use kvsim_core::storage::disk::{Disk, DiskFile, FaultyDisk, MemoryDisk, SyncFault};
use kvsim_core::types::{CacheMode, Duration};
use kvsim_sim::api::{DiskCorruption, FaultInjection, Inspection, NodeState, OpenReport};
use kvsim_sim::cluster::{Backing, ClusterConfig};

use super::workload::assert_sound;
use super::{assert_filled, at, cluster_of, cluster_on, fill, hint_of, open_segmented, small};

const PLAIN: RequestOptions =
    RequestOptions { level: None, via: None, ttl: None, cache: CacheMode::Fill };

fn faulty() -> (Arc<FaultyDisk>, Cluster) {
    let disk = Arc::new(FaultyDisk::new(Arc::new(MemoryDisk::new())));
    let backing = Backing::Disk(Arc::clone(&disk) as Arc<dyn Disk>);
    let mut cluster = cluster_on(3, small(1), backing);
    fill(&mut cluster, 10);
    (disk, cluster)
}

#[test]
fn full_disk_is_read_only_until_restart() {
    let (disk, mut cluster) = faulty();

    // The watcher would blame the nodes for a fault that it has not seen.
    cluster.watch(false);
    disk.set_room(Some(0));
    let error = cluster.put("new", "1", &PLAIN).unwrap_err();
    let text = error.to_string();
    assert!(text.starts_with("KV-E120 "), "{text}");
    assert!(!text.contains("timed out"), "{text}");

    match error {
        Error::ReplicaDisks { acks, missing, .. } => {
            assert_eq!(acks, Vec::<String>::new());
            // Two of three are enough to know.
            assert!(
                missing.iter().filter(|(_, why)| *why == Absence::DiskFull).count() >= 2,
                "{missing:?}"
            );
        }
        error => panic!("{error}"),
    }

    cluster.advance(Duration::from_secs(3));
    assert!(cluster.inspect().nodes().iter().all(|node| node.state == NodeState::ReadOnly));

    let hint = hint_of(&mut cluster, "put new 1");
    assert!(hint.starts_with("free some space, then restart node"), "{hint}");
    assert_filled(&mut cluster, 10);

    disk.set_room(None);
    assert!(cluster.put("new", "2", &PLAIN).is_err(), "a later success proves nothing");

    for node in ["node1", "node2", "node3"] {
        cluster.kill(node).unwrap();
        cluster.restart(node).unwrap();
    }
    cluster.put("new", "3", &PLAIN).unwrap();
    assert_filled(&mut cluster, 10);
    assert_sound(&mut cluster);
}

/// Later WAL records claim this fsync, so it must not stop at the simulated disk.
#[test]
fn periodic_sync_reaches_host_disk() {
    let disk = MemoryDisk::new();
    let mut cluster = cluster_on(3, small(1), Backing::Disk(Arc::new(disk.clone())));
    // The first election syncs too, so it must be over.
    cluster.advance(Duration::from_millis(200));
    cluster.put("apple", "red", &PLAIN).unwrap();
    let is_durable = || {
        let wal = &disk.after_power_loss().dump()["node1/00000000000000000001.wal"];
        wal.windows(5).any(|bytes| bytes == b"apple")
    };
    assert!(!is_durable());
    cluster.advance(Duration::from_millis(200));
    assert!(is_durable());
}

#[test]
fn failed_sync_stops_node() {
    let (disk, mut cluster) = faulty();
    disk.fail_syncs(SyncFault::Always);

    // The ring change syncs on every node.
    cluster.start_add_node("node4", 1.0).unwrap_err();
    assert_eq!(cluster.inspect().nodes().len(), 3, "a node whose log cannot be made is none");
    fill(&mut cluster, 10);
    cluster.advance(Duration::from_millis(200));

    disk.fail_syncs(SyncFault::None);
    let stopped: Vec<_> = cluster
        .inspect()
        .nodes()
        .into_iter()
        .filter(|node| node.state == NodeState::Stopped)
        .collect();
    assert!(!stopped.is_empty());

    for node in stopped {
        cluster.kill(&node.id).unwrap();
        cluster.restart(&node.id).unwrap();
    }
    cluster.put("new", "1", &at(Level::All)).unwrap();
    assert_filled(&mut cluster, 10);
    assert_sound(&mut cluster);
}

/// A disk that lets nobody remove anything, as a directory that others own.
#[derive(Debug)]
struct Stubborn(MemoryDisk);

fn denied<T>() -> io::Result<T> {
    Err(io::ErrorKind::PermissionDenied.into())
}

impl Disk for Stubborn {
    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        if name.ends_with("/REMOVED") { denied() } else { self.0.create(name) }
    }
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.0.open(name)
    }
    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.0.list(dir)
    }
    fn create_dir(&self, dir: &str) -> io::Result<()> {
        self.0.create_dir(dir)
    }
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        if to.starts_with("_ASIDE.") { denied() } else { self.0.rename(from, to) }
    }
    fn remove(&self, name: &str) -> io::Result<()> {
        if name.contains('/') { denied() } else { self.0.remove(name) }
    }
    fn remove_dir_all(&self, _: &str) -> io::Result<()> {
        denied()
    }
    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        self.0.sync_dir(dir)
    }
}

#[test]
fn undeletable_node_files_are_reported() {
    let disk = MemoryDisk::new();
    let stubborn = || Backing::Disk(Arc::new(Stubborn(disk.clone())));
    let mut cluster = cluster_on(3, small(1), stubborn());
    fill(&mut cluster, 10);

    let told = |notes: &[String]| {
        notes.iter().filter(|note| note.contains("node2 has left, but its files")).count()
    };
    let report = cluster.remove_node("node2").unwrap();
    assert_eq!(told(&report.notes), 1, "{:?}", report.notes);

    cluster.close().unwrap();
    let (mut cluster, opened) = Cluster::open(small(1), stubborn()).unwrap();
    assert_eq!(
        (told(&opened.notes), cluster.inspect().nodes().len()),
        (1, 2),
        "{:?}",
        opened.notes
    );
    assert_filled(&mut cluster, 10);
    assert_sound(&mut cluster);

    cluster.close().unwrap();
    let (_, opened) = Cluster::open(small(1), Backing::Disk(Arc::new(disk.clone()))).unwrap();
    assert_eq!(told(&opened.notes), 0);
    assert!(!disk.list("").unwrap().contains(&"node2/".to_owned()), "it goes once it can");
}

#[test]
fn new_node_moves_old_directory_aside() {
    let disk = MemoryDisk::new();
    let mut cluster = cluster_on(3, small(1), Backing::Disk(Arc::new(disk.clone())));
    disk.create_dir("x").unwrap();
    disk.create("x/REMOVED").unwrap();
    disk.create("x/mine").unwrap();
    let notes = cluster.add_node("x", 1.0).unwrap().notes;
    assert!(notes.iter().any(|note| note.contains("was moved to _ASIDE.x.1")), "{notes:?}");
    assert!(disk.open("_ASIDE.x.1/mine").is_ok());
    assert_sound(&mut cluster);
}

/// The error advises `restart`, so that must work without a `kill` first.
#[test]
fn restart_recovers_failed_log() {
    let mut cluster = cluster_of(3, small(1));
    cluster.set_disk("node2", Some(DiskFault::Full)).unwrap();
    let _ = cluster.put("key", "value", &at(Level::All));
    cluster.set_disk("node2", None).unwrap();
    assert!(cluster.put("key", "value", &at(Level::All)).is_err(), "it only reads until then");
    cluster.restart("node2").unwrap();
    cluster.advance(Duration::SECOND);
    cluster.put("key", "value", &at(Level::All)).unwrap();
    assert!(matches!(cluster.restart("node2"), Err(Error::NodeUp { .. })));
    assert_eq!(cluster.check().violations, []);
}

/// A node with a failed log routes by the newest topology. Its views and hints must follow that
/// topology too.
#[test]
fn node_with_failed_log_tracks_topology() {
    for steps in (0..300).step_by(6) {
        let mut cluster = cluster_of(3, ClusterConfig { replicas: 2, ..small(1) });
        fill(&mut cluster, 10);
        cluster.set_disk("node2", Some(DiskFault::Slow)).unwrap();
        cluster.start_add_node("node4", 1.0).unwrap();
        (0..steps).for_each(|_| assert!(cluster.step()));
        cluster.set_disk("node1", Some(DiskFault::Failing)).unwrap();
        cluster.advance(Duration::from_secs(5));
        assert_eq!(cluster.check().violations, [], "after {steps} steps");
    }
}

/// `image` on a disk with so much room, and what an opening gives.
fn open_with_room(image: &MemoryDisk, room: u64) -> (Cluster, OpenReport) {
    let disk = FaultyDisk::new(Arc::new(image.clone()));
    disk.set_room(Some(room));
    let (mut cluster, opened) = Cluster::open(small(1), Backing::Disk(Arc::new(disk))).unwrap();
    cluster.watch(true);
    (cluster, opened)
}

fn assert_whole_with_room(image: &MemoryDisk, keys: u64) {
    let (mut cluster, opened) =
        Cluster::open(small(1), Backing::Disk(Arc::new(image.clone()))).unwrap();
    assert!(
        opened.notes.iter().all(|note| note.ends_with("is now complete")),
        "{:?}",
        opened.notes
    );
    cluster.put("new", "2", &at(Level::All)).unwrap();
    assert_filled(&mut cluster, keys);
    assert_sound(&mut cluster);
}

/// A WAL that fails during the first election also leaves the cluster without a leader.
#[test]
fn failed_open_blames_the_disk() {
    let filled = MemoryDisk::new();
    cluster_on(3, small(1), Backing::Disk(Arc::new(filled.clone()))).close().unwrap();

    for good_syncs in 0.. {
        let disk = FaultyDisk::new(Arc::new(filled.after_kill()));
        disk.fail_syncs_after(good_syncs, SyncFault::Always);
        let Err(error) = Cluster::open(small(1), Backing::Disk(Arc::new(disk))) else {
            assert!(good_syncs > 3, "{good_syncs}");
            break;
        };
        assert!(matches!(error, Error::Storage(_)), "after {good_syncs} fsyncs: {error}");
    }
}

/// Some logs may have room for their startup records while others do not.
#[test]
#[ignore = "slow"]
fn full_disk_opens_read_only() {
    let filled = MemoryDisk::new();
    let mut cluster = cluster_on(3, small(1), Backing::Disk(Arc::new(filled.clone())));
    fill(&mut cluster, 10);
    cluster.close().unwrap();

    let mut only_read = 0;
    for room in (0..1_500).step_by(25) {
        let image = filled.after_kill();
        let (mut cluster, opened) = open_with_room(&image, room);
        assert_filled(&mut cluster, 10);

        if opened
            .notes
            .iter()
            .any(|note| note.starts_with("the disk is full, so the cluster is read-only"))
        {
            only_read += 1;
            let refused = [
                cluster.put("new", "1", &PLAIN).unwrap_err(),
                cluster.delete("key1", &PLAIN).unwrap_err(),
                cluster.add_node("node4", 1.0).unwrap_err(),
                cluster.remove_node("node3").unwrap_err(),
                cluster.clear_data().unwrap_err(),
            ];
            for error in refused {
                let text = error.to_string();
                assert!(text.starts_with("KV-E120 the disk is full on node1, node2"), "{text}");
                assert!(text.contains(" node3"), "{text}");
            }
        }

        cluster.advance(Duration::from_secs(20));
        let members = cluster.members_report(None).unwrap().members;
        assert!(
            members.iter().all(|member| member.state == MemberState::Up),
            "with room for {room} bytes: {members:?}"
        );
        assert_filled(&mut cluster, 10);

        // The watcher would blame the nodes for a fault that it has not seen.
        cluster.watch(false);
        assert_sound(&mut cluster);

        cluster.close().unwrap();
        assert_whole_with_room(&image, 10);
    }

    assert!((10..60).contains(&only_read), "{only_read}");
}

/// A node that has not logged the newest topology rejects requests under it. No read returns a
/// wrong value.
#[test]
fn full_disk_opens_during_ring_change() {
    for steps in (0..600).step_by(20) {
        let written = MemoryDisk::new();
        let mut cluster = cluster_on(3, small(1), Backing::Disk(Arc::new(written.clone())));
        fill(&mut cluster, 10);
        cluster.start_add_node("node4", 1.0).unwrap();
        (0..steps).for_each(|_| assert!(cluster.step()));
        let image = written.after_kill();
        drop(cluster);

        let (mut cluster, _) = open_with_room(&image, 0);
        for key in 0..10 {
            match cluster.get(format!("key{key}"), &PLAIN) {
                Ok(read) => assert_eq!(read.value, Some(format!("value{key}").into_bytes().into())),
                Err(error) => {
                    assert!(error.to_string().contains("KV-E120"), "after {steps} steps: {error}")
                }
            }
        }

        cluster.close().unwrap();
        assert_whole_with_room(&image, 10);
    }
}

/// The backup has a floor of its own above the value, and the donors have purged the tombstone. So
/// nothing that they send replaces the value. Their floors hide it only until they leave the ring.
#[test]
fn restore_drops_deleted_values() {
    for nodes in [2, 3] {
        let config = ClusterConfig { nodes, recover_prefix: true, ..ClusterConfig::default() };
        let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
        let delete_and_purge = |cluster: &mut Cluster, key: &[u8]| {
            cluster.delete(key, &PLAIN).unwrap();
            cluster.advance(Duration::SECOND);
            cluster.repair().unwrap();
            cluster.advance(Duration::SECOND);
        };

        for key in ["apple", "pear", "plum"] {
            cluster.put(key.as_bytes(), "ripe", &PLAIN).unwrap();
        }
        delete_and_purge(&mut cluster, b"pear");
        cluster.rig().back_up("node2").unwrap();
        delete_and_purge(&mut cluster, b"apple");

        cluster.rig().damage_disk("node2", DiskCorruption::Backup).unwrap();
        cluster.restart("node2").unwrap();
        cluster.advance(Duration::SECOND);
        for donor in cluster.members().iter().filter(|node| *node != "node2") {
            cluster.remove_node(donor).unwrap();
        }

        assert_eq!(cluster.get("apple", &PLAIN).unwrap().value, None, "{nodes} nodes");
        assert_eq!(cluster.get("plum", &PLAIN).unwrap().value.as_deref(), Some(&b"ripe"[..]));
    }
}

/// Only node2 gets a new value, and a merge drops the old one from its log. Then damage takes the
/// new one. The floor of node2 must not pass for proof of a delete, or the next repair would drop
/// the old value from all replicas.
#[test]
fn damage_to_merged_log_deletes_no_key() {
    for nodes in [2, 3] {
        let config = ClusterConfig { nodes, vnodes: 2, recover_prefix: true, ..small(1) };
        let disk = MemoryDisk::new();
        let open =
            || open_segmented(2_048, config.clone(), Backing::Disk(Arc::new(disk.clone()))).0;
        let find = |value: &[u8]| {
            disk.dump().into_iter().filter(|(name, _)| name.starts_with("node2/")).find_map(
                |(name, bytes)| {
                    let offset = bytes.windows(value.len()).position(|window| window == value)?;
                    Some((name, bytes, offset))
                },
            )
        };
        // Its size makes a merge of its segment worthwhile, once it is garbage.
        let old = b"old value ".repeat(300);

        let mut cluster = open();
        cluster.put("apple", &old, &at(Level::All)).unwrap();
        cluster.delete("pear", &at(Level::All)).unwrap();
        cluster.advance(Duration::SECOND);
        cluster.repair().unwrap();
        // These segments have no garbage, so they keep the floor apart from the damage.
        fill(&mut cluster, 100);

        for node in cluster.members().iter().filter(|node| *node != "node2") {
            cluster.kill(node).unwrap();
        }
        cluster.put("apple", "new value", &at(Level::One)).unwrap();
        for number in 0..100 {
            cluster.put(format!("later{number}"), "value", &at(Level::One)).unwrap();
        }
        cluster.advance(Duration::from_secs(5));
        drop(cluster);

        assert!(find(&old).is_none(), "no merge has dropped the old value");
        let (name, mut bytes, offset) = find(b"new value").unwrap();
        bytes[offset] ^= 1;
        disk.plant(&name, &bytes);

        let mut cluster = open();
        cluster.repair().unwrap();
        assert!(
            cluster.get("apple", &PLAIN).unwrap().value.is_some_and(|value| *value == *old),
            "{nodes} nodes"
        );
        assert_sound(&mut cluster);
    }
}

/// node1 keeps its log up to the tombstone. node2 has the floor, but is recovering from a power
/// loss.
#[test]
fn restore_after_power_loss_drops_deleted_values() {
    let config = ClusterConfig { nodes: 2, recover_prefix: true, ..small(1) };
    let disk = MemoryDisk::new();
    let open = || Cluster::open(config.clone(), Backing::Disk(Arc::new(disk.clone()))).unwrap().0;
    let mut cluster = open();
    cluster.put("apple", "ripe", &PLAIN).unwrap();
    cluster.delete("apple", &PLAIN).unwrap();
    cluster.advance(Duration::SECOND);
    cluster.repair().unwrap();
    cluster.cut_power("node2").unwrap();
    drop(cluster);

    flip_bit_in(&disk, "node1/", b"apple");
    let mut cluster = open();
    cluster.remove_node("node2").unwrap();
    assert_eq!(cluster.get("apple", &PLAIN).unwrap().value, None);
}

/// Without the floor, node1 would acknowledge a put that the next repair drops.
#[test]
fn wiped_node_gets_floors_despite_power_losses() {
    let mut cluster = cluster_of(3, ClusterConfig { recover_prefix: true, ..small(1) });
    cluster.advance(Duration::from_secs(10));
    let deleted = cluster.delete("apple", &at(Level::All)).unwrap().version;
    cluster.advance(Duration::SECOND);
    cluster.repair().unwrap();

    cluster.rig().damage_disk("node1", DiskCorruption::Wiped).unwrap();
    for node in ["node2", "node3"] {
        cluster.cut_power(node).unwrap();
    }
    for node in ["node1", "node2", "node3"] {
        cluster.restart(node).unwrap();
    }
    cluster.advance(Duration::from_secs(3));

    for node in ["node2", "node3"] {
        cluster.kill(node).unwrap();
    }
    cluster.skew("node1", 1_000_000 - cluster.now().0 as i64).unwrap();
    assert!(cluster.put("apple", "ripe", &at(Level::One)).unwrap().version > deleted);
}

/// node1 is restored first, from a replica that is recovering too. It has to take the promises of
/// that replica, or it would acknowledge a put that the next repair drops.
#[test]
fn restore_without_sound_replica_keeps_promises() {
    for is_damaged in [false, true] {
        let config = ClusterConfig { nodes: 2, recover_prefix: true, ..small(1) };
        let disk = MemoryDisk::new();
        let open =
            || Cluster::open(config.clone(), Backing::Disk(Arc::new(disk.clone()))).unwrap().0;
        let mut cluster = open();
        cluster.advance(Duration::from_secs(10));
        let deleted = cluster.delete("apple", &PLAIN).unwrap().version;
        cluster.advance(Duration::SECOND);
        cluster.repair().unwrap();
        for key in ["pear", "plum"] {
            cluster.put(key.as_bytes(), "ripe", &PLAIN).unwrap();
            cluster.advance(Duration::SECOND);
        }
        cluster.cut_power("node2").unwrap();
        drop(cluster);

        flip_bit_in(&disk, "node1/", b"apple");
        if is_damaged {
            flip_bit_in(&disk, "node2/", b"pear");
        }
        let mut cluster = open();
        cluster.advance(Duration::from_secs(3));
        cluster.kill("node2").unwrap();
        cluster.skew("node1", 1_000_000 - cluster.now().0 as i64).unwrap();
        let written = cluster.put("apple", "ripe", &at(Level::One)).unwrap().version;
        assert!(written > deleted, "node2 is damaged: {is_damaged}");
    }
}

/// Damages the last record that contains `text`, in the first file of a `directory`.
fn flip_bit_in(disk: &MemoryDisk, directory: &str, text: &[u8]) {
    let (name, mut bytes) =
        disk.dump().into_iter().find(|(name, _)| name.starts_with(directory)).unwrap();
    let offset = bytes.windows(text.len()).rposition(|window| window == text).unwrap();
    bytes[offset] ^= 1;
    disk.plant(&name, &bytes);
}

/// The backup of the founder says that it is the only node and the only voter.
#[test]
fn backup_from_before_ring_change_is_rebuilt() {
    for seed in 0..20 {
        let config = ClusterConfig { nodes: 1, ..small(seed) };
        let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
        cluster.put("apple", "old", &PLAIN).unwrap();
        cluster.advance(Duration::SECOND);
        cluster.rig().back_up("node1").unwrap();
        for node in ["node2", "node3"] {
            cluster.add_node(node, 1.0).unwrap();
        }
        cluster.put("apple", "new", &PLAIN).unwrap();
        cluster.advance(Duration::SECOND);

        cluster.rig().damage_disk("node1", DiskCorruption::Backup).unwrap();
        cluster.restart("node1").unwrap();
        cluster.advance(Duration::from_secs(10));
        cluster.kill("node2").unwrap();
        let via_founder = RequestOptions { via: Some("node1".to_owned()), ..PLAIN };
        assert_eq!(
            cluster.get("apple", &via_founder).unwrap().value.as_deref(),
            Some(&b"new"[..]),
            "seed {seed}"
        );
        assert_sound(&mut cluster);
    }
}

#[test]
fn failing_disk_keeps_no_other_log_from_its_last_sync() {
    let config =
        ClusterConfig { nodes: 3, sync: kvsim::SyncPolicy::Never, ..ClusterConfig::default() };
    let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
    cluster.advance(Duration::SECOND);
    cluster.put("apple", "red", &PLAIN).unwrap();
    cluster.advance(Duration::SECOND);
    cluster.set_disk("node1", Some(DiskFault::Failing)).unwrap();
    cluster.rig().seal_logs().unwrap_err();
    assert_eq!(cluster.cut_power("node3").unwrap().unsynced_bytes, 0);
}

#[test]
fn removal_keeps_a_foreign_file() {
    let disk = Arc::new(MemoryDisk::new());
    let config = ClusterConfig { nodes: 3, ..ClusterConfig::default() };
    let (mut cluster, _) = Cluster::open(config, Backing::Disk(disk.clone())).unwrap();
    disk.create("node3/mine.txt").unwrap();
    let report = cluster.remove_node("node3").unwrap();
    assert!(report.notes.iter().any(|note| note.contains("_ASIDE.node3.1")), "{report:?}");
    assert!(disk.open("_ASIDE.node3.1/mine.txt").is_ok());
}
