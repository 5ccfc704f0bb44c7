//! Undo on real files.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, Weak};

use kvsim_core::storage::directory::{LockedDir, rewrite};
use kvsim_core::storage::disk::{CrashEffect, Disk, DiskFile, FaultyDisk, SyncFault, is_inside};
use kvsim_core::storage::wal::SyncPolicy;
use tempfile::tempdir;

use super::*;

/// A disk that panics if an open file is renamed, replaced or removed. FUSE, NFS and Windows handle
/// that badly.
#[derive(Debug)]
struct StrictDisk {
    faults: FaultyDisk,
    handles: Mutex<Vec<(String, Weak<dyn DiskFile>)>>,
    compactions: AtomicUsize,
    keeps_old_files: AtomicBool,
}

impl StrictDisk {
    fn track(&self, name: &str, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        self.handles.lock().unwrap().push((name.to_owned(), Arc::downgrade(&file)));
        file
    }

    fn assert_closed(&self, path: &str) {
        let mut handles = self.handles.lock().unwrap();
        handles.retain(|(_, handle)| handle.strong_count() > 0);
        assert!(
            !handles.iter().any(|(name, _)| name == path || is_inside(name, path)),
            "{path} is open"
        );
    }
}

impl Disk for StrictDisk {
    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.track(name, self.faults.create(name)?))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.track(name, self.faults.open(name)?))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.faults.list(dir)
    }

    fn create_dir(&self, dir: &str) -> io::Result<()> {
        self.faults.create_dir(dir)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.assert_closed(from);
        self.assert_closed(to);
        self.compactions
            .fetch_add((to.ends_with(".wal") && self.faults.open(to).is_ok()).into(), Relaxed);
        self.faults.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.assert_closed(name);
        self.faults.remove(name)
    }

    fn remove_dir_all(&self, dir: &str) -> io::Result<()> {
        self.assert_closed(dir);
        if dir == "_UNDO" && self.keeps_old_files.load(Relaxed) {
            return Err(io::ErrorKind::ResourceBusy.into());
        }
        self.faults.remove_dir_all(dir)
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        self.faults.sync_dir(dir)
    }
}

fn open(path: &Path) -> (World, Arc<StrictDisk>) {
    let mut locked = LockedDir::lock(path).unwrap();
    let faults = FaultyDisk::new(locked.disk);
    let disk = Arc::new(StrictDisk {
        faults,
        handles: Mutex::default(),
        compactions: 0.into(),
        keeps_old_files: false.into(),
    });
    locked.disk = disk.clone();
    (World::open(Some(DataDir::new(path, locked))), disk)
}

fn contents(disk: &dyn Disk, path: &Path) -> Vec<(Vec<u8>, String)> {
    rewrite::files(disk)
        .unwrap()
        .into_iter()
        .map(|name| (fs::read(path.join(&name)).unwrap(), name))
        .collect()
}

#[test]
fn back_and_redo_restore_every_byte() {
    let folder = tempdir().unwrap();
    open(folder.path()).0.run_all(&["put yesterday 1", "advance 1s", "kill node1 --power-loss"]);
    let (mut world, disk) = open(folder.path());
    let mut earlier = Vec::new();
    let changes = LINES
        .iter()
        .filter(|line| !["get", "clients", "nobody"].iter().any(|word| line.contains(word)));
    for line in changes.chain(&["config sync always"]) {
        earlier.push(contents(&*disk, folder.path()));
        drop(world.run(line));
    }
    let present = contents(&*disk, folder.path());

    for files in earlier.iter().rev().skip(1).step_by(2) {
        let undone = world.back(2);
        assert!(contents(&*disk, folder.path()) == *files, "before {undone:?}");
    }

    world.travel("redo");
    assert!(contents(&*disk, folder.path()) == present);
    assert!(LockedDir::lock(folder.path()).is_err(), "the session still has the lock");
}

/// Each case needs its own session, because the first undo copies every file.
#[test]
fn back_restores_files_of_an_earlier_session() {
    let directory = tempdir().unwrap();
    let path = directory.path();
    open(path).0.run_all(&["fill 5", "advance 1s"]);
    let overwrite = format!("put a {}", "x".repeat(12_000));
    let compaction = [overwrite.as_str(), "advance 1s"].repeat(10);

    let cases: [&[&str]; 3] =
        [&["put a 1", "kill node1 --power-loss"], &["removenode node4"], &compaction];
    for lines in cases {
        let (mut world, disk) = open(path);
        let before = contents(&*disk, path);
        for line in lines {
            world.run(line).unwrap();
        }
        assert!(lines != compaction || disk.compactions.load(Relaxed) > 0);
        world.back(lines.len());
        assert!(contents(&*disk, path) == before, "{:.30}", lines[0]);
    }
}

#[test]
fn back_undoes_corruption_of_an_old_record() {
    let directory = tempdir().unwrap();
    let path = directory.path();
    open(path).0.run_all(&["fill 50", "advance 1s"]);
    let (mut world, disk) = open(path);
    let before = contents(&*disk, path);
    world.cluster().rig().rot_record("node1").unwrap();
    world.run("kill node1").unwrap();
    let damaged = contents(&*disk, path);
    assert!(damaged.iter().zip(&before).any(|((new, _), (old, _))| !new.starts_with(old)));

    world.back(1);
    assert!(contents(&*disk, path) == before);
}

#[test]
fn goto_asks_before_it_drops_several_commands() {
    let directory = tempdir().unwrap();
    let (mut world, _) = open(directory.path());
    world.run_all(&["put a 1", "put b 2", "put c 3"]);
    let question = |index| world.simulation.question_before_goto(world.outcome(index).began);
    assert!(question(0).unwrap().starts_with("Undo 3 commands"));
    assert!(question(1).unwrap().starts_with("Undo 2 commands"));
    assert_eq!(question(2), None);

    let future = world.cluster().now();
    world.back(1);
    assert_eq!(world.simulation.question_before_goto(future), None);
    world.back(1);
    assert!(world.simulation.question_before_goto(future).unwrap().starts_with("This discards 2"));
}

#[test]
fn exit_does_not_wait_for_undeliverable_hints() {
    for fault in ["kill node4", "pause node4", "partition node4 | node1,node2,node3"] {
        let directory = tempdir().unwrap();
        let (mut world, _) = open(directory.path());
        for line in [fault, "mput a 1 b 2 c 3 d 4 --via node1", "advance 2s"] {
            world.run(line).unwrap();
        }
        let before = world.cluster().now();
        world.simulation.shut_down().unwrap();
        assert_eq!(world.cluster().now(), before, "{fault}");
    }
}

#[test]
fn exit_reports_a_real_disk_failure() {
    let directory = tempdir().unwrap();
    let (mut world, disk) = open(directory.path());
    world.run_all(&["config sync always", "kill node4", "mput a 1 b 2 c 3 d 4", "restart node4"]);
    // The disk fails while the hints are delivered.
    disk.faults.fail_syncs(SyncFault::Always);
    assert!(world.simulation.shut_down().is_err());
}

#[test]
fn script_of_a_new_directory_is_complete() {
    let directory = tempdir().unwrap();
    let (world, _) = open(directory.path());
    assert!(script::write(&world.simulation).caveats.is_empty());
}

#[test]
fn compaction_closes_its_files() {
    let folder = tempdir().unwrap();
    let (mut world, disk) = open(folder.path());
    for number in 0..30 {
        world.run_all(&[&format!("mput k{number} 1 a {}", "x".repeat(4_000)), "advance 1s"]);
    }
    assert!(disk.compactions.load(Relaxed) > 0);
}

#[test]
fn failed_rewrite_changes_nothing() {
    let folder = tempdir().unwrap();
    let (mut world, disk) = open(folder.path());
    world.run_all(&["put a 1", "addnode node5", "put b 2", "put c 3", "back"]);
    let before = contents(&*disk, folder.path());

    for line in ["back", "redo", "goto 8ms", "reset --yes"] {
        world.simulation.interrupt.set(true);
        assert!(world.error(line).contains("stopped"), "{line}");
        world.simulation.interrupt.set(false);
        disk.faults.set_room(Some(300));
        assert!(world.error(line).contains("free some space"), "{line}");
        disk.faults.clear_faults();
        assert!(contents(&*disk, folder.path()) == before, "{line}");
    }
    assert!(world.simulation.can_redo());

    world.run("put d 4").unwrap();
    drop(world);
    assert_eq!(open(folder.path()).0.cluster().inspect().count(), 3);
}

#[test]
fn undo_is_refused_after_a_real_disk_error() {
    let folder = tempdir().unwrap();
    let (mut world, disk) = open(folder.path());
    disk.faults.set_room(Some(1_000));
    world.error("fill 100");
    disk.faults.clear_faults();
    assert!(world.error("back").contains("the disk failed during"));
    assert!(script::write(&world.simulation).caveats[0].contains("the disk failed during"));
}

#[test]
fn failed_clean_up_does_not_fail_the_undo() {
    let folder = tempdir().unwrap();
    let (mut world, disk) = open(folder.path());
    world.run_all(&["put a 1", "put b 2"]);
    disk.keeps_old_files.store(true, Relaxed);
    assert_eq!(world.back(1), ["put b 2"]);
    assert!(world.run("check").unwrap().ok());
    assert!(world.error("redo").contains("cannot be removed"));
    world.run("mput c 3 d 4").unwrap();
    drop(world);
    assert_eq!(open(folder.path()).0.cluster().inspect().count(), 3);
    assert!(!folder.path().join("_UNDO").exists());
}

#[test]
fn replay_syncs_only_at_its_end() {
    let folder = tempdir().unwrap();
    let (mut world, disk) = open(folder.path());
    world.run_all(&["config sync always", "fill 100", "put a 1"]);
    // The fill alone has needed 300.
    disk.faults.fail_syncs_after(50, SyncFault::Always);
    world.back(1);
}

#[test]
fn rewrite_keeps_other_files() {
    let folder = tempdir().unwrap();
    let (mut world, _) = open(folder.path());
    world.run("put apple 1").unwrap();

    for name in [
        "node1.bak/00000000000000000001.wal",
        "node1/homework.txt",
        "_UNDO/homework.txt",
        "homework.txt",
    ] {
        let file = folder.path().join(name);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(&file, "mine").unwrap();
        for line in ["back", "reset --yes"] {
            assert!(world.error(line).starts_with("KV-E142"), "{name}");
        }
        fs::remove_file(&file).unwrap();
        drop(fs::remove_dir(file.parent().unwrap()));
    }

    assert_eq!(world.back(1), ["put apple 1"]);
}

/// A crash makes every later call fail, which leaves the files as `kill -9` would.
#[test]
#[ignore = "slow"]
fn crash_at_any_step_leaves_the_old_state_or_the_new() {
    let old = (2, SyncPolicy::Always);
    for (line, new) in [
        ("back 2", (1, SyncPolicy::Interval)),
        ("redo", (3, SyncPolicy::Always)),
        ("reset --yes", (0, SyncPolicy::Interval)),
    ] {
        let mut states = Vec::new();
        for step in 0.. {
            let folder = tempdir().unwrap();
            let (mut world, disk) = open(folder.path());
            world.run_all(&["put a 1", "config sync always", "put b 2", "put c 3", "back"]);
            disk.faults.crash_at(disk.faults.steps() + step, CrashEffect::Half);
            let is_acknowledged = world.run(line).is_ok();
            drop(world);

            let (mut world, _) = open(folder.path());
            let state = (world.cluster().inspect().count(), world.cluster().config().sync);
            assert!(world.run("check").unwrap().ok(), "{line}: step {step}");
            assert!(state == new || !is_acknowledged, "{line}: step {step}");
            states.push(state);
            if !disk.faults.crashed() {
                break;
            }
        }
        states.dedup();
        assert_eq!(states, [old, new], "{line}");
    }
}
