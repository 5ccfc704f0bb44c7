//! Tests for creating, reopening, locking and validating data directories.

#[cfg(unix)]
#[path = "../../../../tests/integration/skipped.rs"]
mod skipped;

use std::collections::BTreeSet;

use super::super::disk::{FaultyDisk, MemoryDisk};
use super::super::wal::testing::{crash_states, images};
use super::*;

const FRESH: Manifest = Manifest {
    clock: ClockKind::Virtual,
    replicas: 3,
    vnodes: 128,
    cluster_uid: 0x00ab_cdef_0123_4567,
};

/// Returns an error's text without the names specific to this run.
fn shown(error: &StorageError, path: &Path) -> String {
    let pid = format!("process {}", std::process::id());
    error.to_string().replace(&path.display().to_string(), "DIR").replace(&pid, "process PID")
}

fn entries(path: &Path) -> BTreeSet<String> {
    fs::read_dir(path)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect()
}

/// Creates a data directory without nodes at `path`.
fn founded(path: &Path) -> Directory {
    let (directory, _) = Directory::open(path, &FRESH).unwrap();
    directory.finish_creation().unwrap();
    directory
}

/// A second open finds the settings that the directory was created with.
#[test]
fn missing_or_empty_directory_is_initialized() {
    let root = tempfile::tempdir().unwrap();

    for path in [root.path().to_owned(), root.path().join("missing/deeper")] {
        let (directory, names) = Directory::open(&path, &FRESH).unwrap();
        assert!(directory.is_new);
        assert!(names.is_empty());
        directory.finish_creation().unwrap();
        drop(directory);
        let other = Manifest { replicas: 5, vnodes: 7, cluster_uid: 9, ..FRESH };
        let (directory, _) = Directory::open(&path, &other).unwrap();
        assert!(!directory.is_new);
        assert_eq!(directory.format, FRESH, "what it was created with");
        assert_eq!(entries(&path), BTreeSet::from(["FORMAT".to_owned(), "LOCK".to_owned()]));
        drop(directory);
        fs::remove_file(path.join("LOCK")).unwrap();
        fs::remove_file(path.join("FORMAT")).unwrap();
    }
}

#[test]
fn open_lists_nodes_sorted() {
    let root = tempfile::tempdir().unwrap();
    let directory = founded(root.path());
    for name in ["node2", "node10", "A.b_c-d"] {
        directory.disk.create_dir(name).unwrap();
    }
    drop(directory);
    let (_, names) = Directory::open(root.path(), &FRESH).unwrap();
    assert_eq!(names, ["A.b_c-d", "node10", "node2"]);
}

#[test]
fn format_file_is_pinned() {
    insta::assert_snapshot!(FRESH.to_text(false), @r"
    kvsim data directory
    format: 3
    clock: virtual
    copies: 3
    vnodes: 128
    cluster: 00abcdef01234567
    nodes: none
    check: d7e54af20ca21086
    ");

    for has_nodes in [false, true] {
        assert_eq!(Manifest::from_text(&FRESH.to_text(has_nodes)), Some((FRESH, has_nodes)));
    }

    let wall =
        Manifest { clock: ClockKind::Wall, replicas: 1, vnodes: 4_096, cluster_uid: u64::MAX };
    assert_eq!(Manifest::from_text(&wall.to_text(true)), Some((wall, true)));
}

#[test]
fn format_2_is_replaced_once_the_directory_has_opened() {
    for has_nodes in [false, true] {
        let disk = MemoryDisk::new();
        let old_text = FRESH.to_text_in(2, has_nodes);
        disk.plant(FORMAT, old_text.as_bytes());

        let (directory, _) = Directory::on_disk(Arc::new(disk.clone()), &FRESH).unwrap();
        assert_eq!(disk.dump()[FORMAT], old_text.as_bytes(), "its logs may still be refused");
        directory.finish_recovery();
        assert_eq!(disk.after_power_loss().dump()[FORMAT], FRESH.to_text(has_nodes).as_bytes());
    }
}

#[test]
fn lock_error_reports_holder_pid() {
    let root = tempfile::tempdir().unwrap();
    let (directory, _) = Directory::open(root.path(), &FRESH).unwrap();
    let error = Directory::open(root.path(), &FRESH).unwrap_err();
    assert_eq!(error.code(), "KV-E110");
    #[cfg(unix)]

    insta::assert_snapshot!(
        shown(&error, root.path()),
        @"KV-E110 DIR is in use by process PID"
    );
    drop(directory);
    Directory::open(root.path(), &FRESH).unwrap();
}

#[test]
fn stale_lock_file_is_ignored() {
    let root = tempfile::tempdir().unwrap();
    fs::write(root.path().join("LOCK"), "4294967295 and more than a pid").unwrap();
    let (_directory, _) = Directory::open(root.path(), &FRESH).unwrap();
    #[cfg(unix)]
    assert_eq!(
        fs::read_to_string(root.path().join("LOCK")).unwrap(),
        format!("{}\n", std::process::id())
    );
}

/// Other processes judge by LOCK how long to wait, at any moment.
#[cfg(unix)]
#[test]
fn lock_names_a_call_throughout_a_hand_over() {
    let root = tempfile::tempdir().unwrap();
    let take_turn = || drop(LockedDir::lock_as(root.path(), Some(LockHolder::Call)).unwrap());
    take_turn();
    std::thread::scope(|scope| {
        let calls = scope.spawn(|| (0..500).for_each(|_| take_turn()));
        while !calls.is_finished() {
            assert_eq!(LockHolder::of(root.path()), Some(LockHolder::Call));
        }
    });

    let _script = LockedDir::lock(root.path()).unwrap();
    assert_eq!(LockHolder::of(root.path()), None);
}

#[test]
fn clock_kind_mismatch_is_refused() {
    let root = tempfile::tempdir().unwrap();
    drop(founded(root.path()));
    let error =
        Directory::open(root.path(), &Manifest { clock: ClockKind::Wall, ..FRESH }).unwrap_err();
    assert_eq!(error.code(), "KV-E106");
    insta::assert_snapshot!(
        shown(&error, root.path()),
        @"KV-E106 DIR holds a simulated cluster"
    );
    Directory::open(root.path(), &FRESH).unwrap();
}

#[test]
fn conflicting_flags_are_refused() {
    let root = tempfile::tempdir().unwrap();
    let (directory, _) = Directory::open(root.path(), &FRESH).unwrap();
    for (replicas, vnodes) in
        [(None, None), (Some(3), None), (None, Some(128)), (Some(3), Some(128))]
    {
        assert_eq!(directory.check_flags(replicas, vnodes), Ok(()));
    }
    let replicas = directory.check_flags(Some(2), Some(128)).unwrap_err();
    let vnodes = directory.check_flags(None, Some(64)).unwrap_err();
    assert_eq!([replicas.code(), vnodes.code()], ["KV-E140"; 2]);

    insta::assert_snapshot!(
        shown(&replicas, root.path()),
        @"KV-E140 DIR was created with replicas = 3, not 2"
    );
    insta::assert_snapshot!(
        shown(&vnodes, root.path()),
        @"KV-E140 DIR was created with vnodes = 128, not 64"
    );
}

/// A file name may contain any character. The error stays on one line.
#[cfg(unix)]
#[test]
fn error_escapes_file_name() {
    let root = tempfile::tempdir().unwrap();
    fs::write(root.path().join("a\nb"), "mine").unwrap();
    let error = Directory::open(root.path(), &FRESH).unwrap_err();
    insta::assert_snapshot!(
        shown(&error, root.path()),
        @"KV-E103 'DIR/a\\nb' is not a kvsim log file"
    );
}

/// The next start must find the same directory (FILE-1). The check modifies nothing.
#[test]
fn foreign_files_are_refused() {
    for (name, is_dir, with_format) in [
        ("notes.txt", false, true),
        ("notes.txt", false, false),
        ("node1", false, true),
        ("lost+found", false, true),
        (".hidden", true, true),
        ("src", true, false),
    ] {
        let root = tempfile::tempdir().unwrap();
        if with_format {
            drop(founded(root.path()));
        }
        let path = root.path().join(name);
        if is_dir { fs::create_dir(&path) } else { fs::write(&path, "mine") }.unwrap();
        let before = entries(root.path());
        let error = Directory::open(root.path(), &FRESH).unwrap_err();
        assert_eq!(error.code(), "KV-E103", "{name}: {error}");
        assert_eq!(entries(root.path()), before, "{name}");
    }

    let root = tempfile::tempdir().unwrap();
    fs::write(root.path().join("file"), "mine").unwrap();
    for path in [root.path().join("file"), root.path().join("file/below")] {
        assert_eq!(Directory::open(&path, &FRESH).unwrap_err().code(), "KV-E103");
    }
}

/// WALs without a FORMAT file get their own error, which does not tell the user to move the data
/// away.
#[test]
fn missing_format_file_is_reported() {
    let root = tempfile::tempdir().unwrap();
    for name in ["a", "node1"] {
        fs::create_dir(root.path().join(name)).unwrap();
    }
    assert!(matches!(Directory::open(root.path(), &FRESH), Err(StorageError::Foreign { .. })));

    fs::write(root.path().join("node1/00000000000000000001.wal"), "").unwrap();
    let error = Directory::open(root.path(), &FRESH).unwrap_err();
    insta::assert_snapshot!(
        shown(&error, root.path()),
        @"KV-E103 DIR holds logs but no FORMAT file"
    );
    let advice = error.general_advice("directory");
    assert!(advice.starts_with("restore "), "{advice}");
    assert_eq!(entries(root.path()), BTreeSet::from(["a".to_owned(), "node1".to_owned()]));
}

#[test]
fn damaged_format_file_is_refused() {
    let root = tempfile::tempdir().unwrap();
    drop(founded(root.path()));
    let good = fs::read(root.path().join("FORMAT")).unwrap();

    for (changed, code) in [
        (FRESH.to_text(false).replace("copies: 3", "copies: 2"), "KV-E101"),
        (FRESH.to_text(false).replace("vnodes: 128", "vnodes: many"), "KV-E101"),
        (FRESH.to_text(false) + "more\n", "KV-E101"),
        (FRESH.to_text(false).replace("format: 3", "format: 4\nregions: 2"), "KV-E104"),
        (FRESH.to_text(false).replace("format: 3", "format: x"), "KV-E101"),
        (FRESH.to_text(false).replace("kvsim", "other"), "KV-E101"),
        (String::new(), "KV-E101"),
        ("x".repeat(100_000), "KV-E101"),
    ] {
        fs::write(root.path().join("FORMAT"), &changed).unwrap();
        let error = Directory::open(root.path(), &FRESH).unwrap_err();
        assert_eq!(error.code(), code, "{changed}: {error}");
        assert_eq!(fs::read_to_string(root.path().join("FORMAT")).unwrap(), changed);
    }

    let disk = MemoryDisk::new();
    for bit in 0..good.len() * 8 {
        let mut flipped = good.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        disk.plant(FORMAT, &flipped);
        let error = read_format(&disk, FORMAT).unwrap_err();
        assert_eq!(error.code(), "KV-E101", "bit {bit}: {error}");
    }

    for len in 0..good.len() {
        disk.plant(FORMAT, &good[..len]);
        assert_eq!(read_format(&disk, FORMAT).unwrap_err().code(), "KV-E101", "cut to {len} bytes");
    }

    fs::write(root.path().join("FORMAT"), FRESH.to_text(false).replace("copies: 3", "copies: 2"))
        .unwrap();
    insta::assert_snapshot!(
        Directory::open(root.path(), &FRESH).unwrap_err(),
        @"KV-E101 FORMAT is corrupt; nothing was changed"
    );
}

/// Even root cannot create files in `/sys`, so the result is the same for every user.
#[cfg(target_os = "linux")]
#[test]
fn permission_denied_is_reported() {
    let path = Path::new("/sys/kvsim-data");
    let error = Directory::open(path, &FRESH).unwrap_err();
    assert_eq!(error.code(), "KV-E122", "{error}");
    let error = Directory::open(Path::new("/sys/kernel"), &FRESH).unwrap_err();
    assert_eq!(error.code(), "KV-E103", "{error}");
}

#[cfg(unix)]
#[test]
fn read_only_directory_is_refused() {
    use std::os::unix::fs::PermissionsExt;
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("data");
    fs::create_dir(&path).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o500)).unwrap();
    let is_superuser = fs::write(path.join("LOCK"), "").is_ok();
    let opened = Directory::open(&path, &FRESH).map(|_| ());
    fs::set_permissions(&path, fs::Permissions::from_mode(0o700)).unwrap();
    if is_superuser {
        return skipped::skipped("root can write to any directory");
    }
    assert_eq!(opened.unwrap_err().code(), "KV-E122");
    assert_eq!(entries(&path), BTreeSet::new());
}

/// Opens the directory on `disk` and returns its nodes. A new directory is created with two fsynced
/// WALs.
fn start(disk: Arc<FaultyDisk>) -> Result<Vec<String>, StorageError> {
    let (directory, names) = Directory::on_disk(disk, &FRESH)?;
    if !directory.is_new {
        return Ok(names);
    }
    let make = |name: &str| {
        directory.disk.create_dir(name)?;
        directory.disk.sync_dir("")?;
        let wal = directory.disk.create(&format!("{name}/log"))?;
        wal.append(b"the first topology")?;
        wal.sync()?;
        directory.disk.sync_dir(name)
    };
    for name in ["node1", "node2"] {
        make(name).map_err(|error| StorageError::writing(name, &error))?;
    }
    directory.finish_creation()?;
    Ok(vec!["node1".to_owned(), "node2".to_owned()])
}

/// After crashes at any two steps, creation either starts over or is complete.
#[test]
fn creation_is_atomic_across_crashes() {
    let states = crash_states(&MemoryDisk::new(), start, start, 2);
    assert!(states.len() > 20, "{} states", states.len());

    let (mut new, mut whole) = (0, 0);
    for (context, image) in states {
        let entries = image.list("").unwrap();
        if entries.contains(&FORMAT.to_owned()) {
            whole += 1;
        } else {
            new += 1;
        }
        let names = start(Arc::new(FaultyDisk::new(Arc::new(image.clone())))).unwrap();
        assert_eq!(names, ["node1", "node2"], "{context}");
        // Data that was served survives any later power loss.
        for (crash_kind, image) in images(&image) {
            let (directory, names) = Directory::on_disk(Arc::new(image.clone()), &FRESH).unwrap();
            assert!(!directory.is_new, "{context}; then {crash_kind}");
            assert_eq!(names, ["node1", "node2"], "{context}; then {crash_kind}");
            for name in names {
                assert_eq!(
                    image.dump()[&format!("{name}/log")],
                    b"the first topology",
                    "{context}; then {crash_kind}"
                );
            }
        }
    }
    assert!(new > 0, "{new} new, {whole} whole");
    assert!(whole > 0, "{new} new, {whole} whole");
}

/// Node directories count as leftovers of an interrupted creation only if the temporary FORMAT file
/// is valid. They are then moved aside. Otherwise the directory is rejected.
#[test]
fn interrupted_creation_needs_valid_temp_format() {
    let text = FRESH.to_text(false);

    for (temporary, is_ours) in [
        (Some(text.clone()), true),
        (Some(text[..text.len() - 1].to_owned()), false),
        (Some(text.replace("copies: 3", "copies: 2")), false),
        (Some(text.replace("format: 3", "format: 4\nregions: 2")), false),
        (Some(String::new()), false),
        (None, false),
    ] {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("node1")).unwrap();
        fs::write(root.path().join("node1/00000000000000000001.wal"), "mine").unwrap();
        if let Some(temporary) = &temporary {
            fs::write(root.path().join(FORMAT_TMP), temporary).unwrap();
        }
        let before = entries(root.path());

        match Directory::open(root.path(), &Manifest { replicas: 2, ..FRESH }) {
            Ok((directory, names)) => {
                assert!(is_ours, "{temporary:?}");
                assert!(directory.is_new, "{temporary:?}");
                assert!(names.is_empty(), "{temporary:?}");
                assert_eq!(directory.format.replicas, 2, "the new start says how");
                assert!(!root.path().join("node1").exists());
                assert_eq!(
                    fs::read(root.path().join("_ASIDE.node1.1/00000000000000000001.wal")).unwrap(),
                    b"mine"
                );
                assert!(directory.finish_recovery()[0].contains("_ASIDE.node1.1"));
            }
            Err(error) => {
                assert!(!is_ours, "{temporary:?}");
                assert_eq!(error.code(), "KV-E103", "{temporary:?}");
                assert_eq!(entries(root.path()), before, "{temporary:?}");
            }
        }
    }
}

/// After a crash at any step, FORMAT is valid and holds the old or the new value.
#[test]
fn format_update_is_atomic() {
    let start = MemoryDisk::new();
    let (directory, _) = Directory::on_disk(Arc::new(start.clone()), &FRESH).unwrap();
    directory.finish_creation().unwrap();
    let note = |disk: Arc<FaultyDisk>| {
        let (directory, _) = Directory::on_disk(disk, &FRESH)?;
        directory.set_has_nodes(true)?;
        directory.set_has_nodes(false)?;
        directory.set_has_nodes(true)
    };

    let mut said = BTreeSet::new();
    for (context, image) in crash_states(&start, note, note, 2) {
        said.insert(
            read_format(&image, FORMAT).unwrap_or_else(|error| panic!("{context}: {error}")).1,
        );
        Directory::on_disk(Arc::new(image.clone()), &FRESH).unwrap();
        note(Arc::new(FaultyDisk::new(Arc::new(image)))).unwrap();
    }
    assert_eq!(said, BTreeSet::from([false, true]));
}

/// After a failed write the contents of FORMAT are unknown, so the next update writes it again.
#[test]
fn failed_format_write_is_retried() {
    let disk = Arc::new(FaultyDisk::new(Arc::new(MemoryDisk::new())));
    let (directory, _) = Directory::on_disk(Arc::clone(&disk) as Arc<dyn Disk>, &FRESH).unwrap();
    directory.finish_creation().unwrap();
    disk.set_room(Some(10));
    assert_eq!(directory.set_has_nodes(true).unwrap_err().code(), "KV-E120");
    disk.set_room(None);
    for has_nodes in [true, false] {
        directory.set_has_nodes(has_nodes).unwrap();
        assert_eq!(read_format(&*disk, FORMAT).unwrap().1, has_nodes);
    }
}

#[test]
fn torn_temp_format_is_removed() {
    let root = tempfile::tempdir().unwrap();
    fs::write(root.path().join(FORMAT_TMP), "kvsim da").unwrap();
    drop(founded(root.path()));
    assert_eq!(entries(root.path()), BTreeSet::from(["FORMAT".to_owned(), "LOCK".to_owned()]));
    fs::write(root.path().join(FORMAT_TMP), "kvsim da").unwrap();
    assert!(!Directory::open(root.path(), &FRESH).unwrap().0.is_new);
    assert!(!root.path().join(FORMAT_TMP).exists());
}

#[test]
fn node_uid_depends_on_cluster_name_and_id() {
    let uids = [
        node_uid(1, "node1", NodeId(0)),
        node_uid(2, "node1", NodeId(0)),
        node_uid(1, "node2", NodeId(0)),
        node_uid(1, "node1", NodeId(1)),
    ];
    assert_eq!(BTreeSet::from(uids).len(), 4);
    insta::assert_snapshot!(format!("{:016x}", uids[0]), @"dd95327aa7166a33");
}

#[test]
fn rewrite_files_without_marker_are_foreign() {
    let disk = MemoryDisk::new();
    disk.plant("_UNDO/FORMAT", b"");
    assert!(matches!(DirListing::read(&disk, Path::new("")), Err(StorageError::Foreign { .. })));
    disk.plant(rewrite::BEGUN, b"");
    assert!(DirListing::read(&disk, Path::new("")).is_ok());
}

#[test]
fn undo_refuses_foreign_file_names() {
    for name in
        ["..+victim", "..+00000000000000000001.wal", "+victim", "node1+..+..+victim", "victim"]
    {
        let outside = tempfile::tempdir().unwrap();
        let path = outside.path().join("data");
        drop(founded(&path));
        fs::create_dir(path.join("_UNDO")).unwrap();
        fs::write(path.join("_UNDO").join(name), "theirs").unwrap();
        fs::write(outside.path().join("victim"), "mine").unwrap();
        assert_eq!(Directory::open(&path, &FRESH).unwrap_err().code(), "KV-E103", "{name}");
        assert_eq!(fs::read_to_string(outside.path().join("victim")).unwrap(), "mine");
        assert_eq!(entries(outside.path()).len(), 2, "{name}");
    }
}

#[test]
fn undo_rolls_back_without_lock_file() {
    let root = tempfile::tempdir().unwrap();
    rewrite::begin(&*founded(root.path()).disk).unwrap();
    fs::remove_file(root.path().join(rewrite::BEGUN)).unwrap();
    fs::remove_file(root.path().join(LOCK)).unwrap();
    assert!(!Directory::open(root.path(), &FRESH).unwrap().0.is_new);
}

#[test]
fn undo_without_old_files_removes_nothing() {
    let root = tempfile::tempdir().unwrap();
    drop(founded(root.path()));
    fs::create_dir(root.path().join(rewrite::OLD)).unwrap();
    fs::write(root.path().join(rewrite::BEGUN), "").unwrap();
    assert!(Directory::open(root.path(), &FRESH).is_err());
    assert!(root.path().join(FORMAT).exists());
}

/// Creates a link or special file at the second path. A link points to the first path.
#[cfg(unix)]
const TRAPS: [fn(&Path, &Path); 4] = [
    |victim, name| std::os::unix::fs::symlink(victim, name).unwrap(),
    |victim, name| std::os::unix::fs::symlink(victim.with_extension("new"), name).unwrap(),
    |victim, name| fs::hard_link(victim, name).unwrap(),
    |_, name| assert!(std::process::Command::new("mkfifo").arg(name).status().unwrap().success()),
];

#[cfg(unix)]
#[test]
fn links_and_fifos_are_never_opened() {
    let wal = "node1/00000000000000000001.wal";

    for name in
        [LOCK, FORMAT, FORMAT_TMP, "PEERS", "_BOOTS.tmp", wal, "node1/FORGETFUL", "_UNDO/PEERS"]
    {
        for trap in TRAPS {
            let outside = tempfile::tempdir().unwrap();
            let (path, victim) = (outside.path().join("data"), outside.path().join("victim"));
            drop(founded(&path));
            fs::write(&victim, "mine").unwrap();
            fs::create_dir_all(path.join(name).parent().unwrap()).unwrap();
            let _ = fs::remove_file(path.join(name));
            trap(&victim, &path.join(name));

            match Directory::open(&path, &FRESH) {
                Ok(_) => assert_eq!(name, LOCK, "only LOCK is replaced"),
                Err(error) => {
                    assert_ne!(name, LOCK, "{name}: {error}");
                    assert!(matches!(error, StorageError::NotPlain { .. }), "{name}: {error}");
                }
            }
            assert_eq!(fs::read_to_string(&victim).unwrap(), "mine", "{name}");
            assert_eq!(entries(outside.path()).len(), 2, "{name}");
        }
    }
}

#[cfg(unix)]
#[test]
fn lock_survives_lock_file_replacement() {
    let outside = tempfile::tempdir().unwrap();
    let (path, victim) = (outside.path().join("data"), outside.path().join("victim"));
    fs::write(&victim, "mine").unwrap();
    let directory = founded(&path);
    let others: [fn(&Path, &Path); 2] = [|_, name| fs::write(name, "1").unwrap(), |_, _| ()];
    for replace in TRAPS.into_iter().chain(others) {
        fs::remove_file(path.join(LOCK)).unwrap();
        replace(&victim, &path.join(LOCK));
        assert_eq!(Directory::open(&path, &FRESH).unwrap_err().code(), "KV-E110");
    }
    drop(directory);
    Directory::open(&path, &FRESH).unwrap();
}

#[test]
fn crash_while_moving_aside_keeps_log() {
    let start = MemoryDisk::new();
    start.plant(FORMAT, FRESH.to_text(true).as_bytes());
    start.plant("_ASIDE.node1.1/log", b"older");
    start.plant("node1/log", b"newer");
    let recover = |disk: Arc<FaultyDisk>| Directory::on_disk(disk, &FRESH)?.0.remove_node("node1");
    for (context, image) in crash_states(&start, recover, recover, 2) {
        recover(Arc::new(FaultyDisk::new(Arc::new(image.clone())))).unwrap();
        let files = image.after_power_loss().dump();
        assert!(files.keys().eq([FORMAT, "_ASIDE.node1.1/log", "_ASIDE.node1.2/log"]), "{context}");
        assert_eq!(files["_ASIDE.node1.2/log"], b"newer", "{context}");
    }
}
