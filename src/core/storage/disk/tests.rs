//! Tests for the `Disk` contract, power loss on `MemoryDisk`, and fault injection by `FaultyDisk`.

use std::collections::BTreeMap;

use super::*;
use crate::types::rng::Rng;

fn append(disk: &dyn Disk, name: &str, bytes: &[u8]) {
    disk.open(name).unwrap().append(bytes).unwrap();
}

fn read(disk: &dyn Disk, name: &str) -> Vec<u8> {
    let file = disk.open(name).unwrap();
    let mut bytes = vec![0; file.size().unwrap() as usize];
    file.read_at(0, &mut bytes).unwrap();
    bytes
}

/// Checks the [`Disk`] contract on any implementation.
fn behaves(disk: &dyn Disk) {
    disk.create_dir("node1").unwrap();
    disk.create_dir("node1").unwrap();
    let file = disk.create("node1/a").unwrap();
    assert_eq!(disk.create("node1/a").unwrap_err().kind(), io::ErrorKind::AlreadyExists);
    assert_eq!(disk.open("node1/b").unwrap_err().kind(), io::ErrorKind::NotFound);
    assert_eq!(disk.create("node2/a").unwrap_err().kind(), io::ErrorKind::NotFound);
    assert_eq!(disk.create_dir("node1/a").unwrap_err().kind(), io::ErrorKind::AlreadyExists);
    assert_eq!(disk.list("node2").unwrap_err().kind(), io::ErrorKind::NotFound);
    assert_eq!(disk.remove("node1/b").unwrap_err().kind(), io::ErrorKind::NotFound);
    assert_eq!(disk.rename("node1/b", "node1/c").unwrap_err().kind(), io::ErrorKind::NotFound);

    file.append(b"hello ").unwrap();
    append(disk, "node1/a", b"world");
    assert_eq!(read(disk, "node1/a"), b"hello world");
    assert_eq!(file.size().unwrap(), 11);
    let mut middle = [0; 5];
    file.read_at(3, &mut middle).unwrap();
    assert_eq!(&middle, b"lo wo");
    assert_eq!(file.read_at(7, &mut middle).unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    assert_eq!(
        file.read_at(1 << 40, &mut middle).unwrap_err().kind(),
        io::ErrorKind::UnexpectedEof
    );
    file.truncate(5).unwrap();
    file.append(b"!").unwrap();
    file.sync().unwrap();
    assert_eq!(read(disk, "node1/a"), b"hello!");

    disk.create("node1/b").unwrap().append(b"old").unwrap();
    disk.rename("node1/a", "node1/b").unwrap();
    file.append(b"!").unwrap();
    assert_eq!(read(disk, "node1/b"), b"hello!!", "renamed over another, the handle still good");
    drop(file);
    disk.create_dir("node1/deep").unwrap();
    disk.create("top").unwrap();
    disk.sync_dir("node1").unwrap();
    disk.sync_dir("").unwrap();
    assert_eq!(disk.list("").unwrap(), ["node1/", "top"]);
    assert_eq!(disk.list("node1").unwrap(), ["b", "deep/"]);
    disk.rename("node1", "moved").unwrap();
    assert_eq!(disk.list("").unwrap(), ["moved/", "top"]);
    assert_eq!(read(disk, "moved/b"), b"hello!!");
    disk.rename("moved", "node1").unwrap();
    disk.remove("top").unwrap();
    disk.remove_dir_all("node1").unwrap();
    disk.remove_dir_all("node1").unwrap();
    assert_eq!(disk.list("").unwrap(), Vec::<String>::new());
}

#[test]
fn all_disks_meet_contract() {
    let directory = tempfile::tempdir().unwrap();
    behaves(&RealDisk::new(directory.path()).unwrap());
    behaves(&MemoryDisk::new());
    behaves(&FaultyDisk::new(Arc::new(MemoryDisk::new())));
}

#[test]
fn real_file_reads_during_appends() {
    let directory = tempfile::tempdir().unwrap();
    let disk = RealDisk::new(directory.path()).unwrap();
    let file = disk.create("a").unwrap();
    file.append(&[7; 100]).unwrap();

    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                for offset in 0..90 {
                    let mut bytes = [0; 10];
                    file.read_at(offset, &mut bytes).unwrap();
                    assert_eq!(bytes, [7; 10]);
                }
            });
        }
        for _ in 0..50 {
            file.append(&[7; 10]).unwrap();
            file.sync().unwrap();
        }
    });

    assert_eq!(file.size().unwrap(), 600);
}

fn dump(files: &[(&str, &str)]) -> BTreeMap<String, Vec<u8>> {
    files.iter().map(|(name, bytes)| ((*name).to_owned(), bytes.as_bytes().to_vec())).collect()
}

#[test]
fn kill_keeps_unsynced_writes() {
    let disk = MemoryDisk::new();
    disk.create("a").unwrap().append(b"one").unwrap();
    let image = disk.after_kill();
    append(&disk, "a", b"two");
    disk.create("b").unwrap();
    assert_eq!(image.dump(), dump(&[("a", "one")]), "an image shares nothing");
    assert_eq!(image.after_power_loss().dump(), dump(&[]), "and is no more durable than before");

    disk.sync_dir("").unwrap();
    disk.open("b").unwrap().sync().unwrap();
    let (again, also) = (disk.after_kill(), disk.after_kill().after_kill());
    for disk in [&disk, &again, &also] {
        assert_eq!(disk.after_power_loss().dump(), dump(&[("a", ""), ("b", "")]));
    }
    append(&again, "a", b"!");
    again.open("a").unwrap().sync().unwrap();
    assert_eq!(
        again.after_power_loss().dump(),
        dump(&[("a", "onetwo!"), ("b", "")]),
        "what is synced stays one file"
    );
}

/// Data survives only if both the file and its directory entry were synced.
#[test]
fn power_loss_keeps_only_synced_data() {
    let disk = MemoryDisk::new();
    let file = disk.create("a").unwrap();
    file.append(b"one").unwrap();
    file.sync().unwrap();
    assert_eq!(
        disk.after_power_loss().dump(),
        dump(&[]),
        "a synced file without a durable name is gone"
    );

    disk.sync_dir("").unwrap();
    file.append(b"two").unwrap();
    assert_eq!(disk.after_power_loss().dump(), dump(&[("a", "one")]));

    disk.create("b").unwrap().append(b"unsynced").unwrap();
    assert_eq!(disk.after_power_loss_keeping_names().dump(), dump(&[("a", "one"), ("b", "")]));
    assert_eq!(disk.after_power_loss().dump(), dump(&[("a", "one")]));

    disk.sync_dir("").unwrap();
    assert_eq!(
        disk.after_power_loss().dump(),
        dump(&[("a", "one"), ("b", "")]),
        "a durable name without bytes"
    );
}

#[test]
fn power_loss_undoes_unsynced_rename_and_remove() {
    let disk = MemoryDisk::new();
    for (name, bytes) in [("a", b"one"), ("b", b"two"), ("c", b"six")] {
        let file = disk.create(name).unwrap();
        file.append(bytes).unwrap();
        file.sync().unwrap();
    }
    disk.sync_dir("").unwrap();
    let before = disk.dump();
    disk.rename("a", "b").unwrap();
    disk.remove("c").unwrap();
    assert_eq!(disk.after_power_loss().dump(), before);
    assert_eq!(disk.after_power_loss_keeping_names().dump(), dump(&[("b", "one")]));

    disk.sync_dir("").unwrap();
    assert_eq!(disk.after_power_loss().dump(), dump(&[("b", "one")]));
}

#[test]
fn power_loss_may_keep_some_directory_changes() {
    let disk = MemoryDisk::new();
    disk.plant("a", b"one");
    disk.create("b").unwrap();
    disk.rename("b", "c").unwrap();
    disk.remove("a").unwrap();
    let kept = |kept: [bool; 3]| {
        let mut kept = kept.into_iter();
        disk.after_power_loss_choosing(&mut || kept.next().unwrap()).dump()
    };
    assert_eq!(kept([true, false, false]), dump(&[("a", "one"), ("b", "")]));
    assert_eq!(kept([false, true, false]), dump(&[("a", "one")]), "no file to rename");
    assert_eq!(kept([true, false, true]), dump(&[("b", "")]));
    assert_eq!(kept([true, true, true]), dump(&[("c", "")]));

    disk.sync_dir("").unwrap();
    assert_eq!(disk.after_power_loss().dump(), dump(&[("c", "")]));
}

/// A compaction replaces the temporary file of one that was abandoned.
#[test]
fn rename_never_moves_an_older_file_of_the_same_name() {
    let disk = MemoryDisk::new();
    disk.plant("log", b"old");
    disk.plant("temporary", b"abandoned");
    disk.remove("temporary").unwrap();
    let file = disk.create("temporary").unwrap();
    file.append(b"new").and_then(|()| file.sync()).unwrap();
    disk.rename("temporary", "log").unwrap();

    for (kept, log) in [([false, false, true], "old"), ([false, true, true], "new")] {
        let mut kept = kept.into_iter();
        let image = disk.after_kill().after_power_loss_choosing(&mut || kept.next().unwrap());
        assert_eq!(image.dump()["log"], log.as_bytes());
    }
}

#[test]
fn power_loss_undoes_unsynced_truncate() {
    let disk = MemoryDisk::new();
    disk.plant("a", b"abcdef");
    let file = disk.open("a").unwrap();
    file.truncate(4).unwrap();
    file.append(b"XY").unwrap();
    file.truncate(2).unwrap();
    file.append(b"Z").unwrap();
    assert_eq!(disk.dump(), dump(&[("a", "abZ")]));
    assert_eq!(disk.after_power_loss().dump(), dump(&[("a", "abcdef")]));

    file.sync().unwrap();
    assert_eq!(disk.after_power_loss().dump(), dump(&[("a", "abZ")]));
}

#[test]
fn power_loss_drops_unsynced_directory() {
    let disk = MemoryDisk::new();
    disk.create_dir("node1").unwrap();
    let file = disk.create("node1/a").unwrap();
    file.append(b"one").unwrap();
    file.sync().unwrap();
    disk.sync_dir("node1").unwrap();
    assert_eq!(disk.after_power_loss().list("").unwrap(), Vec::<String>::new());
    disk.sync_dir("").unwrap();
    assert_eq!(disk.after_power_loss().dump(), dump(&[("node1/a", "one")]));
}

fn faulty() -> (MemoryDisk, FaultyDisk, Arc<dyn DiskFile>) {
    let below = MemoryDisk::new();
    let disk = FaultyDisk::new(Arc::new(below.clone()));
    let file = disk.create("a").unwrap();
    file.append(b"one ").unwrap();
    file.sync().unwrap();
    disk.sync_dir("").unwrap();
    (below, disk, file)
}

#[test]
fn full_disk_writes_partially() {
    let (below, disk, file) = faulty();
    disk.set_room(Some(5));
    file.append(b"two").unwrap();
    assert_eq!(file.append(b"three").unwrap_err().kind(), io::ErrorKind::StorageFull);
    assert_eq!(file.append(b"x").unwrap_err().kind(), io::ErrorKind::StorageFull);
    assert_eq!(below.dump(), dump(&[("a", "one twoth")]));
    assert_eq!(read(&disk, "a"), b"one twoth", "it reads");
    disk.set_room(None);
    file.append(b"!").unwrap();
}

#[test]
fn failed_sync_then_reports_false_success() {
    let (below, disk, file) = faulty();
    disk.fail_syncs(SyncFault::OnceThenLie);
    file.append(b"two").unwrap();
    file.sync().unwrap_err();
    file.sync().unwrap();
    assert_eq!(below.after_power_loss().dump(), dump(&[("a", "one ")]));

    let other = disk.create("b").unwrap();
    other.append(b"honest").unwrap();
    other.sync().unwrap();
    disk.sync_dir("").unwrap();
    assert_eq!(below.after_power_loss().dump(), dump(&[("a", "one "), ("b", "honest")]));

    disk.fail_syncs(SyncFault::Always);
    for _ in 0..3 {
        other.sync().unwrap_err();
        disk.sync_dir("").unwrap_err();
    }
}

#[test]
fn injected_read_faults_return_errors() {
    let (_, disk, file) = faulty();
    let mut bytes = [0; 4];
    disk.fail_reads(ReadFault::Error);
    assert_eq!(file.read_at(0, &mut bytes).unwrap_err().kind(), io::ErrorKind::Other);
    disk.fail_reads(ReadFault::Short);
    assert_eq!(file.read_at(0, &mut bytes).unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    assert_eq!(&bytes, b"on\0\0");
    disk.fail_reads(ReadFault::None);
    file.read_at(0, &mut bytes).unwrap();
    assert_eq!(&bytes, b"one ");
}

/// Crashes in each kind of disk operation, and checks the files after each `CrashEffect`.
#[test]
fn injected_crash_applies_chosen_effect() {
    type Step = fn(&dyn Disk) -> io::Result<()>;

    let steps: [Step; 9] = [
        |disk| disk.create("new").map(|_| ()),
        |disk| disk.open("a")?.append(b"1234"),
        |disk| disk.open("a")?.sync(),
        |disk| disk.open("a")?.truncate(2),
        |disk| disk.rename("a", "z"),
        |disk| disk.remove("a"),
        |disk| disk.create_dir("dir"),
        |disk| disk.remove_dir_all("node1"),
        |disk| disk.sync_dir(""),
    ];
    for (number, step) in steps.iter().enumerate() {
        let run = |effect: Option<CrashEffect>| {
            let below = MemoryDisk::new();
            below.plant("a", b"abcd");
            below.plant("node1/b", b"b");
            append(&below, "a", b"unsynced");
            below.create("fresh").unwrap();
            let disk = FaultyDisk::new(Arc::new(below.clone()));
            if let Some(effect) = effect {
                disk.crash_at(0, effect);
            }

            let outcome = step(&disk);
            assert_eq!((disk.steps(), disk.crashed()), (1, effect.is_some()));
            if effect.is_some() {
                outcome.unwrap_err();
                disk.list("").unwrap_err();
                disk.open("a").unwrap_err();
                disk.create("later").unwrap_err();
                assert_eq!(disk.steps(), 1);
            } else {
                outcome.unwrap();
            }
            (below.dump(), below.list("").unwrap(), below.after_power_loss().dump())
        };

        let untouched = {
            let below = MemoryDisk::new();
            below.plant("a", b"abcd");
            below.plant("node1/b", b"b");
            append(&below, "a", b"unsynced");
            below.create("fresh").unwrap();
            (below.dump(), below.list("").unwrap(), below.after_power_loss().dump())
        };

        let whole = run(None);
        assert_ne!(whole, untouched, "step {number} does something");
        assert_eq!(run(Some(CrashEffect::Nothing)), untouched, "step {number}");
        assert_eq!(run(Some(CrashEffect::Whole)), whole, "step {number}");

        let half = run(Some(CrashEffect::Half));
        if number == 1 {
            assert_eq!(half.0["a"], b"abcdunsynced12");
        } else {
            assert_eq!(half, untouched, "step {number}");
        }
    }
}

#[test]
fn power_loss_truncates_real_files() {
    let directory = tempfile::tempdir().unwrap();
    let real: Arc<dyn Disk> = Arc::new(RealDisk::new(directory.path()).unwrap());
    real.create("before").unwrap().append(b"there").unwrap();
    let disk = FaultyDisk::new(Arc::clone(&real));
    append(&disk, "before", b" and more");
    let file = disk.create("a").unwrap();
    file.append(b"one ").unwrap();
    file.sync().unwrap();
    file.append(b"two").unwrap();
    disk.rename("a", "b").unwrap();
    disk.create("gone").unwrap();
    disk.remove("gone").unwrap();
    let cut = disk.create("cut").unwrap();
    cut.append(b"abcd").unwrap();
    cut.sync().unwrap();
    cut.truncate(2).unwrap();
    disk.crash_at(disk.steps(), CrashEffect::Nothing);
    file.append(b"three").unwrap_err();
    disk.power_loss().unwrap();

    assert_eq!(read(&disk, "before"), b"there");
    assert_eq!(read(&disk, "b"), b"one ");
    assert_eq!(read(&*real, "cut"), b"ab");
}

#[test]
fn torn_power_loss_leaves_partial_tail() {
    let mut outcomes = std::collections::BTreeSet::new();
    for seed in 1..200_u64 {
        let (below, disk, file) = faulty();
        file.append(b"two").unwrap();
        let mut rng = Rng::from_seed(seed);
        disk.power_loss_torn(&mut || rng.next_u64()).unwrap();
        let bytes = below.dump()["a"].clone();
        assert!(bytes.starts_with(b"one "));
        assert!(bytes.len() <= 7);
        outcomes.insert((bytes.len(), b"one two".starts_with(&bytes)));
    }
    let all = [(4, true), (5, false), (5, true), (6, false), (6, true), (7, false), (7, true)];
    assert!(outcomes.into_iter().eq(all), "cut short, torn, and garbage");
}

#[cfg(unix)]
#[test]
fn real_disk_never_leaves_its_directory() {
    use std::fs;
    use std::os::unix::fs::symlink;
    let outside = tempfile::tempdir().unwrap();
    let (root, victim) = (outside.path().join("data"), outside.path().join("victim"));
    fs::create_dir(&root).unwrap();
    fs::write(&victim, "mine").unwrap();
    symlink("..", root.join("up")).unwrap();
    symlink("../victim", root.join("link")).unwrap();
    let disk = RealDisk::new(&root).unwrap();
    disk.create("own").unwrap();
    assert!(disk.open("link").is_err());

    for name in ["../victim", "up/victim", victim.to_str().unwrap()] {
        assert!(disk.open(name).is_err(), "{name}");
        assert!(disk.create(&format!("{name}.new")).is_err(), "{name}");
        assert!(disk.create_dir(&format!("{name}.new")).is_err(), "{name}");
        assert!(disk.rename("own", name).is_err(), "{name}");
        assert!(disk.rename(name, "own").is_err(), "{name}");
        assert!(disk.remove(name).is_err(), "{name}");
    }
    for dir in ["..", "up", "up/data"] {
        assert!(disk.list(dir).is_err(), "{dir}");
        assert!(disk.remove_dir_all(dir).is_err(), "{dir}");
    }
    assert_eq!(fs::read_to_string(&victim).unwrap(), "mine");
    assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 2);
}
