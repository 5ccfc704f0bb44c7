use kvsim_core::storage::disk::{FaultyDisk, MemoryDisk, SyncFault};

use super::*;
use crate::session::snapshot::CHUNK_BYTES;

/// Returns a disk whose timer is on, and the disk below it, which knows what is synced.
fn tracked() -> (TrackedDisk, Arc<FaultyDisk>) {
    let below = Arc::new(FaultyDisk::new(Arc::new(MemoryDisk::new())));
    let disk = TrackedDisk::new(Arc::clone(&below) as Arc<dyn Disk>);
    disk.is_timer_on.store(true, Ordering::Release);
    (disk, below)
}

#[test]
fn round_syncs_only_unsynced_files() {
    let (disk, below) = tracked();
    disk.create("closed").unwrap().append(b"abc").unwrap();
    disk.create("empty").unwrap();
    let synced = disk.create("synced").unwrap();
    synced.append(b"abc").and_then(|()| synced.sync()).unwrap();

    let steps = below.steps();
    disk.sync_dirty_files();
    disk.sync_dirty_files();
    assert_eq!((below.synced("closed").unwrap(), below.steps() - steps), (3, 1));
}

#[test]
fn timer_that_is_off_syncs_later() {
    let (disk, below) = tracked();
    disk.create("log").unwrap().append(b"abc").unwrap();
    for (is_on, synced) in [(false, 0), (true, 3)] {
        disk.is_timer_on.store(is_on, Ordering::Release);
        disk.sync_dirty_files();
        assert_eq!(below.synced("log").unwrap(), synced);
    }
}

#[test]
fn round_follows_renames_and_removals() {
    let (disk, below) = tracked();
    for dir in ["node1", "node10", "node2"] {
        disk.create_dir(dir).unwrap();
        disk.create(&format!("{dir}/log")).unwrap().append(b"old").unwrap();
    }
    let file = disk.create("node10/new").unwrap();
    disk.rename("node10/new", "node10/log").unwrap();
    file.append(b"newer").unwrap();
    disk.sync_dir("node1").and_then(|()| disk.rename("node1", "aside")).unwrap();
    disk.remove_dir_all("node2").unwrap();
    disk.create("note").unwrap().append(b"abc").and_then(|()| disk.remove("note")).unwrap();

    assert_eq!(lock(&disk.files).keys().collect::<Vec<_>>(), ["aside/log", "node10/log"]);
    disk.sync_dirty_files();
    assert_eq!(
        (below.synced("node10/log").unwrap(), disk.has_timer_failed.load(Ordering::Acquire)),
        (5, false)
    );
}

/// The disk below reports the error only once, and then lies.
#[test]
fn next_sync_of_any_handle_reports_a_failed_round() {
    let (disk, below) = tracked();
    disk.create("log").unwrap().append(b"abc").unwrap();
    below.fail_syncs(SyncFault::OnceThenLie);
    disk.sync_dirty_files();
    assert!(disk.has_timer_failed.load(Ordering::Acquire));

    let file = disk.open("log").unwrap();
    file.append(b"def").unwrap();
    disk.sync_dirty_files();
    assert!(file.sync().is_err());
    // Recovery writes the bytes again, and must then be able to sync them.
    file.rewrite(0, b"abcdef").and_then(|()| file.sync()).unwrap();
    assert_eq!(below.synced("log").unwrap(), 6);
}

#[test]
fn failed_sync_of_a_directory_is_reported() {
    let (disk, below) = tracked();
    disk.sync_dir("").unwrap();
    below.fail_syncs(SyncFault::OnceThenLie);
    assert!(disk.sync_dir("").is_err());
}

const WAL: &str = "node1/00000000000000000001.wal";

/// Returns a disk that began with one WAL, and the disk below it.
fn with_wal() -> (TrackedDisk, Arc<dyn Disk>) {
    let below: Arc<dyn Disk> = Arc::new(MemoryDisk::new());
    below.create_dir("node1").unwrap();
    below.create(WAL).unwrap().append(b"old").unwrap();
    below.sync_dir("node1").unwrap();
    (TrackedDisk::new(Arc::clone(&below)), below)
}

#[test]
fn snapshot_survives_every_change() {
    let changes: [fn(&TrackedDisk) -> io::Result<()>; 7] = [
        |disk| disk.open(WAL)?.truncate(3),
        |disk| disk.open(WAL)?.truncate(2),
        |disk| disk.remove(WAL),
        |disk| disk.remove_dir_all("node1"),
        |disk| disk.rename("node1", "aside"),
        |disk| disk.rename(WAL, "node1/other"),
        |disk| disk.rename("other", WAL),
    ];
    for (index, change) in changes.iter().enumerate() {
        let (disk, _) = with_wal();
        disk.create("other").unwrap().append(b"other").unwrap();
        disk.open(WAL).unwrap().append(b"new").unwrap();
        change(&disk).unwrap();

        let mut files = disk.snapshot().files().unwrap();
        assert_eq!(io::read_to_string(files.remove(WAL).unwrap()).unwrap(), "old", "{index}");
        assert!(files.is_empty(), "{index}");
    }
}

#[test]
fn snapshot_copies_a_file_of_several_chunks() {
    let (_, below) = with_wal();
    let rest = "12345".repeat(CHUNK_BYTES);
    below.open(WAL).unwrap().append(rest.as_bytes()).unwrap();
    let mut files = Snapshot::take(below).files().unwrap();
    assert!(io::read_to_string(files.remove(WAL).unwrap()).unwrap() == format!("old{rest}"));
}

#[test]
fn file_that_keeps_its_content_is_not_copied() {
    let (disk, below) = with_wal();
    let file = disk.open(WAL).unwrap();
    file.rewrite(0, b"old").unwrap();
    file.append(b"new").unwrap();
    file.truncate(3).unwrap();
    disk.create("other").unwrap().truncate(0).unwrap();
    disk.remove("other").unwrap();

    // Without a copy, the snapshot is lost when another program removes the file.
    below.remove(WAL).unwrap();
    disk.create(WAL).unwrap().append(b"new").unwrap();
    assert!(disk.snapshot().files().is_err());
    assert!(!disk.snapshot().is_empty());
}
