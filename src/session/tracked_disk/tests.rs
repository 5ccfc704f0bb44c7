use kvsim_core::storage::disk::{FaultyDisk, MemoryDisk, SyncFault};

use super::*;
use crate::session::snapshot::CHUNK_BYTES;

/// Returns a disk, and the disk below it, which knows what is synced.
fn tracked() -> (TrackedDisk, Arc<FaultyDisk>) {
    let below = Arc::new(FaultyDisk::new(Arc::new(MemoryDisk::new())));
    (TrackedDisk::new(Arc::clone(&below) as Arc<dyn Disk>), below)
}

#[test]
fn only_dirty_files_are_synced() {
    let (disk, below) = tracked();
    disk.create("closed").unwrap().append(b"abc").unwrap();
    disk.create("empty").unwrap();
    let synced = disk.create("synced").unwrap();
    synced.append(b"abc").and_then(|()| synced.sync()).unwrap();

    let steps = below.steps();
    disk.sync_dirty_files().unwrap();
    disk.sync_dirty_files().unwrap();
    assert_eq!((below.synced("closed").unwrap(), below.steps() - steps), (3, 1));
}

#[test]
fn sync_follows_renames_and_removals() {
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
    disk.sync_dirty_files().unwrap();
    assert_eq!(below.synced("node10/log").unwrap(), 5);
}

/// The disk below reports the error only once, and then lies. The fsync that fails may be the
/// session's or a node's.
#[test]
fn failed_sync_ends_all_changes_and_syncs() {
    for is_sync_of_node in [false, true] {
        let (disk, below) = tracked();
        let file = disk.create("log").unwrap();
        file.append(b"abc").unwrap();
        below.fail_syncs(SyncFault::OnceThenLie);
        if is_sync_of_node { file.sync() } else { disk.sync_dirty_files() }.unwrap_err();
        assert_eq!(disk.sync_failure(), Some("log: injected sync failure"));

        let steps = below.steps();
        let results = [
            disk.sync_dirty_files(),
            file.sync(),
            file.append(b"def"),
            file.rewrite(0, b"abc"),
            file.truncate(0),
            disk.create("other").map(drop),
            disk.create_dir("node1"),
            disk.rename("log", "other"),
            disk.remove("log"),
            disk.remove_dir_all("node1"),
            disk.sync_dir(""),
        ];
        assert!(results.iter().all(Result::is_err), "{results:?}");
        assert_eq!(below.steps(), steps);
    }
}

#[test]
fn failed_sync_of_a_directory_is_final() {
    let (disk, below) = tracked();
    disk.sync_dir("").unwrap();
    below.fail_syncs(SyncFault::OnceThenLie);
    assert!(disk.sync_dir("").is_err());
    assert!(disk.sync_dirty_files().is_err());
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
