//! The syncs of the nodes are deferred, and the shell syncs the real files. Campaigns cut the power in that state.

use std::sync::Arc;

use kvsim::simulator::RequestOptions;
use kvsim::{Cluster, Duration};
use kvsim_campaign::watcher::Watch;
use kvsim_core::storage::disk::{Disk, FaultyDisk, MemoryDisk, SyncFault};
use kvsim_sim::api::Simulator;
use kvsim_sim::cluster::Backing;

use super::{cluster_on, small};

const LOG: &str = "node1/00000000000000000001.wal";
const NOTE: &str = "_DEFERRED";

fn on(disk: &MemoryDisk) -> Backing {
    Backing::Disk(Arc::new(disk.clone()))
}

/// Puts `value`, and waits until the nodes have synced it.
fn put_and_wait(cluster: &mut Cluster, value: &str) {
    cluster.put(b"apple", value.as_bytes(), &RequestOptions::default()).unwrap();
    cluster.advance(Duration::from_millis(200));
}

fn offset_of(disk: &MemoryDisk, value: &str) -> Option<usize> {
    disk.dump()[LOG].windows(value.len()).position(|bytes| bytes == value.as_bytes())
}

fn is_really_synced(disk: &MemoryDisk, value: &str) -> bool {
    offset_of(&disk.after_power_loss(), value).is_some()
}

#[test]
fn deferred_write_reaches_the_real_disk_with_the_next_real_sync() {
    let disk = MemoryDisk::new();
    let mut cluster = cluster_on(3, small(1), on(&disk));
    cluster.defer_syncs().unwrap();
    put_and_wait(&mut cluster, "first");
    assert!(!is_really_synced(&disk, "first"));

    cluster.defer_syncs().unwrap();
    put_and_wait(&mut cluster, "second");
    assert!(is_really_synced(&disk, "first") && !is_really_synced(&disk, "second"));

    cluster.sync_host().unwrap();
    assert!(is_really_synced(&disk, "second") && !disk.contains(NOTE).unwrap());
    put_and_wait(&mut cluster, "third");
    assert!(is_really_synced(&disk, "third"));

    cluster.defer_syncs().unwrap();
    put_and_wait(&mut cluster, "fourth");
    cluster.close().unwrap();
    assert!(is_really_synced(&disk, "fourth") && !disk.contains(NOTE).unwrap());
}

#[test]
fn deferral_changes_neither_the_run_nor_the_files() {
    let run = |defers: bool| {
        let disk = MemoryDisk::new();
        let mut cluster = cluster_on(3, small(1), on(&disk));
        if defers {
            cluster.defer_syncs().unwrap();
        }
        put_and_wait(&mut cluster, "synced");
        cluster.put(b"apple", b"not synced", &RequestOptions::default()).unwrap();
        cluster.sync_host().unwrap();
        cluster.power_loss("node1").unwrap();
        assert!(offset_of(&disk, "synced").is_some());
        cluster.restart("node1").unwrap();
        (cluster.trace_hash(), disk.dump())
    };
    assert_eq!(run(true), run(false));
}

#[test]
fn nothing_is_deferred_during_a_fault_or_without_the_note() {
    for has_fault in [true, false] {
        let disk = MemoryDisk::new();
        let host = Arc::new(FaultyDisk::new(Arc::new(disk.clone())));
        let mut cluster = cluster_on(3, small(1), Backing::Disk(Arc::clone(&host) as Arc<dyn Disk>));
        if has_fault {
            cluster.kill("node3").unwrap();
        } else {
            host.set_room(Some(0));
        }
        cluster.defer_syncs().unwrap();
        host.set_room(None);
        put_and_wait(&mut cluster, "first");
        assert!(is_really_synced(&disk, "first"), "{has_fault}");
    }
}

#[test]
fn only_a_hole_behind_the_last_real_sync_is_a_torn_end() {
    let disk = MemoryDisk::new();
    let mut cluster = cluster_on(3, small(1), on(&disk));
    put_and_wait(&mut cluster, "first");
    cluster.defer_syncs().unwrap();
    put_and_wait(&mut cluster, "second");
    put_and_wait(&mut cluster, "third");

    let with_hole_in = |value| {
        let image = disk.after_kill();
        let mut bytes = image.dump()[LOG].clone();
        bytes[offset_of(&image, value).unwrap()] = 0;
        image.plant(LOG, &bytes);
        image
    };
    assert_eq!(Cluster::open(small(1), on(&with_hole_in("first"))).unwrap_err().code(), "KV-E101");
    let image = with_hole_in("second");
    let (_, opened) = Cluster::open(small(1), on(&image)).unwrap();
    assert!(opened.notes[0].starts_with("note: node1: dropped an incomplete end"), "{:?}", opened.notes);
    assert!(!image.contains(NOTE).unwrap());
}

/// After a failed sync the system keeps the bytes in its cache, and writes them only if they are written again.
#[test]
fn restart_after_failed_real_sync_writes_deferred_records_again() {
    let disk = MemoryDisk::new();
    let host = Arc::new(FaultyDisk::new(Arc::new(disk.clone())));
    let mut cluster = cluster_on(3, small(1), Backing::Disk(Arc::clone(&host) as Arc<dyn Disk>));
    cluster.watch(false);
    cluster.defer_syncs().unwrap();
    put_and_wait(&mut cluster, "first");
    put_and_wait(&mut cluster, "second");

    host.fail_syncs(SyncFault::OnceThenLie);
    assert_eq!(cluster.defer_syncs().unwrap_err().code(), "KV-E121");
    cluster.sync_host().unwrap();
    assert!(!is_really_synced(&disk, "first") && disk.contains(NOTE).unwrap());

    cluster.kill("node1").unwrap();
    cluster.restart("node1").unwrap();
    assert!(is_really_synced(&disk, "second") && !disk.contains(NOTE).unwrap());
}

#[test]
fn broken_real_disk_is_reported_once() {
    let host = Arc::new(FaultyDisk::new(Arc::new(MemoryDisk::new())));
    let mut cluster = cluster_on(3, small(1), Backing::Disk(Arc::clone(&host) as Arc<dyn Disk>));
    host.fail_syncs(SyncFault::Always);
    assert_eq!(cluster.sync_host().unwrap_err().code(), "KV-E121");
    cluster.sync_host().unwrap();
}

#[test]
fn start_removes_a_damaged_note() {
    let disk = MemoryDisk::new();
    cluster_on(3, small(1), on(&disk)).close().unwrap();
    disk.plant(NOTE, b"junk");
    Cluster::open(small(1), on(&disk)).unwrap();
    assert!(!disk.contains(NOTE).unwrap());
}
