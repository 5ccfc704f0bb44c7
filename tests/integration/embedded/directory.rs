//! Tests for reopening a store on a directory, and for directories that must be refused.

use std::fs;
use std::path::Path;
use std::time::Duration;

use kvsim::{Error, KeyValueStore, SyncPolicy};
use kvsim_core::storage::directory::{ClockKind, Directory, Manifest};

fn open(path: &Path) -> KeyValueStore {
    KeyValueStore::builder().directory(path).build().unwrap()
}

fn code<T>(result: Result<T, Error>) -> &'static str {
    result.err().map_or("no error", |error| error.code())
}

fn names(path: &Path) -> Vec<String> {
    let mut names: Vec<String> = fs::read_dir(path)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort();
    names
}

#[test]
fn builder_adds_only_missing_servers() {
    let directory = tempfile::tempdir().unwrap();
    let open = |names: &[&str]| {
        KeyValueStore::builder().directory(directory.path()).replicas(1).servers(names).build()
    };
    let store = open(&["b", "a"]).unwrap();
    store.set_many((0..100).map(|key| (format!("key{key}"), "x"))).unwrap();
    drop(store);

    assert_eq!(open(&["a", "b"]).unwrap().servers(), ["a", "b"]);
    assert_eq!(open(&[]).unwrap().servers(), ["a", "b"]);
    assert_eq!(code(open(&["A"])), "KV-E134");

    let store = open(&["b", "c"]).unwrap();
    assert_eq!(store.servers(), ["a", "b", "c"]);
    assert_eq!(store.len(), 100);
    assert!(!store.keys_for_server("c").unwrap().is_empty());
}

#[test]
fn bad_server_names_create_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let builder = || KeyValueStore::builder().directory(directory.path().join("store"));
    for (second, expected) in [
        ("a", "KV-E134"),
        ("A", "KV-E134"),
        ("", "KV-E132"),
        ("../b", "KV-E132"),
        ("aux", "KV-E132"),
    ] {
        assert_eq!(code(builder().servers(["a", second]).build()), expected, "{second}");
    }
    let too_many = (0..1_025).map(|number| format!("node{number}"));
    assert_eq!(code(builder().servers(too_many).build()), "KV-E401");
    assert!(names(directory.path()).is_empty());
}

#[test]
fn latest_writes_survive_reopen() {
    for policy in [SyncPolicy::Always, SyncPolicy::Interval, SyncPolicy::Never] {
        let directory = tempfile::tempdir().unwrap();
        let reopen =
            || KeyValueStore::builder().directory(directory.path()).sync(policy).build().unwrap();
        let store = reopen();
        for name in ["node1", "node2", "node3"] {
            store.add_server(name).unwrap();
        }
        store.set("apple", "first").unwrap();
        store.set("pear", "first").unwrap();
        store.remove("pear").unwrap();
        store.set_with_ttl("plum", "first", Duration::ZERO).unwrap();
        drop(store);

        let store = reopen();
        assert_eq!(store.servers(), ["node1", "node2", "node3"]);
        assert_eq!(store.get("apple").unwrap().as_deref(), Some(&b"first"[..]));
        assert!(!store.exists("pear").unwrap());
        assert!(!store.exists("plum").unwrap());
        assert_eq!(store.len(), 1);
        store.set("apple", "second").unwrap();
        drop(store);

        let store = reopen();
        assert_eq!(store.get("apple").unwrap().as_deref(), Some(&b"second"[..]));
        assert!(store.remove("apple").unwrap());
    }
}

#[test]
fn directories_follow_server_changes() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("made/here");
    let store = open(&path);
    assert_eq!(names(&path), ["FORMAT", "LOCK"]);

    store.add_server("node1").unwrap();
    store.add_server("node2").unwrap();
    store.set("apple", "red").unwrap();
    assert_eq!(names(&path), ["FORMAT", "LOCK", "node1", "node2"]);

    store.remove_server("node1").unwrap();
    assert_eq!(names(&path), ["FORMAT", "LOCK", "node2"]);

    store.add_server("node1").unwrap();
    assert_eq!(store.get("apple").unwrap().as_deref(), Some(&b"red"[..]));

    store.clear().unwrap();
    assert_eq!(names(&path), ["FORMAT", "LOCK"]);

    drop(store);
    let store = open(&path);
    assert_eq!((store.server_count(), store.len()), (0, 0));

    store.add_server("node1").unwrap();
    assert!(store.is_empty());
}

#[test]
fn cleared_data_stays_cleared() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path());
    store.add_server("node1").unwrap();
    store.set("apple", "red").unwrap();
    store.clear_data().unwrap();
    store.set("pear", "green").unwrap();
    drop(store);
    let store = open(directory.path());
    assert_eq!((store.len(), store.server_count()), (1, 1));
    assert!(!store.exists("apple").unwrap());
    store.set("apple", "yellow").unwrap();
    assert_eq!(store.len(), 2);
}

#[test]
fn open_store_locks_directory() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path());
    store.add_server("node1").unwrap();
    let second = KeyValueStore::builder().directory(directory.path()).build();
    let error = second.unwrap_err();
    assert_eq!(error.code(), "KV-E110");

    if cfg!(unix) {
        let holder = format!("in use by process {};", std::process::id());
        assert!(error.to_string().contains(&holder), "{error}");
    }

    let clone = store.clone();
    drop(store);
    assert_eq!(code(KeyValueStore::builder().directory(directory.path()).build()), "KV-E110");

    drop(clone);
    assert_eq!(open(directory.path()).server_count(), 1);
}

#[test]
fn directory_keeps_vnodes_and_replicas() {
    let directory = tempfile::tempdir().unwrap();
    let builder = || KeyValueStore::builder().directory(directory.path());
    let store = builder().vnodes(8).replicas(2).build().unwrap();

    store.add_server("node1").unwrap();
    drop(store);
    assert_eq!(code(builder().vnodes(9).build()), "KV-E140");
    assert_eq!(code(builder().replicas(3).build()), "KV-E140");

    let store = builder().servers(["node2", "node3"]).build().unwrap();
    assert_eq!(store.servers_for_key("apple").unwrap().len(), 2);
    assert!(store.stats().servers.iter().all(|server| server.vnodes == 8));

    drop(store);
    builder().vnodes(8).replicas(2).build().unwrap();
}

#[test]
fn foreign_directories_are_refused() {
    let directory = tempfile::tempdir().unwrap();
    let virtual_time = directory.path().join("virtual");
    let format = Manifest { clock: ClockKind::Virtual, replicas: 3, vnodes: 150, cluster_uid: 1 };
    Directory::open(&virtual_time, &format).unwrap().0.finish_creation().unwrap();
    assert_eq!(code(KeyValueStore::builder().directory(&virtual_time).build()), "KV-E106");

    let foreign = directory.path().join("foreign");
    fs::create_dir(&foreign).unwrap();
    fs::write(foreign.join("letter.txt"), "dear").unwrap();
    assert_eq!(code(KeyValueStore::builder().directory(&foreign).build()), "KV-E103");
    assert_eq!(names(&foreign), ["letter.txt"]);

    let file = directory.path().join("file");
    fs::write(&file, "not a directory").unwrap();
    assert_eq!(code(KeyValueStore::builder().directory(&file).build()), "KV-E103");
}

#[test]
fn damaged_log_is_refused_and_unchanged() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path());
    store.add_server("node1").unwrap();
    store.set_many((0..100).map(|i| (format!("key{i}"), "x"))).unwrap();
    store.set("the last", "x").unwrap();
    drop(store);
    let node = directory.path().join("node1");
    let segment = fs::read_dir(&node).unwrap().next().unwrap().unwrap().path();
    let whole = fs::read(&segment).unwrap();
    let last = whole.windows(8).rposition(|bytes| bytes == b"the last").unwrap();

    // Dropping the store left word that all before was synced, so the last write cannot be taken
    // for a torn tail.
    for damage in [whole.len() / 2, last] {
        let mut bytes = whole.clone();
        bytes[damage] ^= 1;
        fs::write(&segment, &bytes).unwrap();
        let error = KeyValueStore::builder().directory(directory.path()).build().unwrap_err();
        assert_eq!(error.code(), "KV-E101");
        assert!(error.to_string().contains("node1/"), "{error}");
        assert_eq!(fs::read(&segment).unwrap(), bytes);
    }

    fs::write(&segment, &whole).unwrap();
    assert_eq!(open(directory.path()).len(), 101);
}

#[test]
fn wiped_log_is_refused_until_restored() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path());
    for server in ["node1", "node2", "node3"] {
        store.add_server(server).unwrap();
    }
    store.set("key", "x").unwrap();
    drop(store);
    let node = directory.path().join("node3");
    let kept = directory.path().join("node3").join("00000000000000000001.wal");
    let bytes = fs::read(&kept).unwrap();

    fs::remove_file(&kept).unwrap();
    assert_eq!(code(KeyValueStore::builder().directory(directory.path()).build()), "KV-E102");

    fs::remove_dir_all(&node).unwrap();
    assert_eq!(code(KeyValueStore::builder().directory(directory.path()).build()), "KV-E102");

    fs::create_dir_all(&node).unwrap();
    fs::write(&kept, bytes).unwrap();
    assert_eq!(open(directory.path()).get("key").unwrap(), Some(b"x".to_vec()));
}

#[test]
fn missing_log_is_refused_on_every_open() {
    let directory = tempfile::tempdir().unwrap();
    let store = KeyValueStore::builder()
        .directory(directory.path())
        .replicas(1)
        .servers(["node1", "node2", "node3"])
        .build()
        .unwrap();
    drop(store);
    let log = directory.path().join("node2/00000000000000000001.wal");
    fs::remove_file(log).unwrap();
    for _ in 0..2 {
        assert_eq!(code(KeyValueStore::builder().directory(directory.path()).build()), "KV-E102");
    }
}

#[test]
fn recover_prefix_restores_from_replicas() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path());
    for name in ["node1", "node2", "node3"] {
        store.add_server(name).unwrap();
    }

    store.set_many((0..100).map(|i| (format!("key{i}"), "x"))).unwrap();
    drop(store);
    let node = directory.path().join("node2");
    let segment = node.join("00000000000000000001.wal");
    let mut bytes = fs::read(&segment).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&segment, &bytes).unwrap();

    let builder = || KeyValueStore::builder().directory(directory.path());
    assert_eq!(code(builder().recover_prefix(false).build()), "KV-E101");

    let store = builder().recover_prefix(true).build().unwrap();
    let [aside, merged] = &store.recovery_notes()[..] else {
        panic!("{:?}", store.recovery_notes())
    };
    assert!(aside.contains("so the file was moved to node2/"), "{aside}");
    assert_eq!(merged, "note: node2 may have lost data, and copied what the other replicas have");
    assert_eq!(store.keys_for_server("node2").unwrap().len(), 100);
    assert_eq!(fs::read(node.join("00000000000000000001.wal.damaged-1")).unwrap(), bytes);

    drop(store);
    assert!(open(directory.path()).recovery_notes().is_empty());
}

#[test]
fn damaged_log_of_only_server_is_kept() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path());
    store.add_server("node1").unwrap();
    store.set("key", "x").unwrap();
    drop(store);
    let segment = directory.path().join("node1/00000000000000000001.wal");
    let mut bytes = fs::read(&segment).unwrap();
    bytes[20] ^= 1;
    fs::write(&segment, &bytes).unwrap();
    let aside = directory.path().join("node1/00000000000000000001.wal.damaged-1");

    for _ in 0..2 {
        let opened =
            KeyValueStore::builder().directory(directory.path()).recover_prefix(true).build();
        let error = opened.unwrap_err().to_string();
        assert!(error.starts_with("KV-E102"), "{error}");
        assert!(error.contains("no other log is left"), "{error}");
        assert_eq!(fs::read(&aside).unwrap(), bytes);
    }
}

/// The first server is read before any other log has given the ring.
#[test]
fn any_server_recovers_from_damage_at_its_start() {
    // The header has 64 bytes, so the first range is in the first record.
    for (damaged, zeroed) in
        [("node1", 64..80), ("node2", 64..80), ("node1", 0..512), ("node2", 0..512)]
    {
        let directory = tempfile::tempdir().unwrap();
        let store = open(directory.path());
        for server in ["node1", "node2", "node3"] {
            store.add_server(server).unwrap();
        }
        store.set("key", "x").unwrap();
        drop(store);
        let segment = directory.path().join(damaged).join("00000000000000000001.wal");
        let mut bytes = fs::read(&segment).unwrap();
        bytes.iter_mut().take(zeroed.end).skip(zeroed.start).for_each(|byte| *byte = 0);
        fs::write(&segment, &bytes).unwrap();

        let builder = || KeyValueStore::builder().directory(directory.path());
        assert_eq!(code(builder().build()), "KV-E101");
        drop(builder().recover_prefix(true).build().unwrap());
        assert_eq!(fs::read(segment.with_extension("wal.damaged-1")).unwrap(), bytes);
        assert_eq!(open(directory.path()).keys_for_server(damaged).unwrap(), [b"key"]);
    }
}

#[test]
fn open_moves_leftover_directory_aside() {
    let directory = tempfile::tempdir().unwrap();
    let (path, log) = (directory.path(), "00000000000000000001.wal");
    let open = || KeyValueStore::builder().directory(path).build().unwrap();
    let store = open();
    store.add_server("a").unwrap();
    store.add_server("b").unwrap();
    let backup = std::fs::read(path.join("b").join(log)).unwrap();
    store.remove_server("b").unwrap();
    drop(store);
    std::fs::create_dir(path.join("b")).unwrap();
    std::fs::write(path.join("b").join(log), &backup).unwrap();

    let store = open();
    assert_eq!(store.servers(), ["a"]);
    assert!(
        store.recovery_notes().iter().any(|note| note.contains("_ASIDE.b.1")),
        "{:?}",
        store.recovery_notes()
    );
    assert!(std::fs::read(path.join("_ASIDE.b.1").join(log)).unwrap().starts_with(&backup));
}

#[test]
fn new_server_moves_old_directory_aside() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path());
    fs::create_dir(directory.path().join("a")).unwrap();
    fs::write(directory.path().join("a/mine"), "text").unwrap();
    store.add_server("a").unwrap();
    assert!(
        store.recovery_notes().iter().any(|note| note.contains("_ASIDE.a.1")),
        "{:?}",
        store.recovery_notes()
    );
    assert_eq!(fs::read(directory.path().join("_ASIDE.a.1/mine")).unwrap(), b"text");
}

#[test]
fn removed_directory_is_moved_aside() {
    let directory = tempfile::tempdir().unwrap();
    let (path, log) = (directory.path(), "00000000000000000001.wal");
    let store = open(path);
    ["a", "b", "c"].into_iter().for_each(|server| _ = store.add_server(server).unwrap());
    store.set("apple", "red").unwrap();
    drop(store);
    fs::write(path.join("b/REMOVED"), "").unwrap();
    let bytes = fs::read(path.join("b").join(log)).unwrap();
    drop(KeyValueStore::builder().directory(path).recover_prefix(true).build().unwrap());
    assert_eq!(fs::read(path.join("_ASIDE.b.1").join(log)).unwrap(), bytes);
    assert_eq!(open(path).servers(), ["a", "b", "c"]);
}

#[cfg(unix)]
#[test]
fn server_from_diverged_copy_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let (mine, copy) = (directory.path().join("mine"), directory.path().join("copy"));
    let store = open(&mine);

    ["a", "b", "c"].into_iter().for_each(|server| _ = store.add_server(server).unwrap());
    store.set("apple", "red").unwrap();
    drop(store);
    assert!(
        std::process::Command::new("cp").arg("-r").args([&mine, &copy]).status().unwrap().success()
    );

    let store = open(&copy);
    store.add_server("d").unwrap();
    store.set("apple", "green").unwrap();
    drop(store);

    for server in ["d", "b"] {
        let _ = fs::remove_dir_all(mine.join(server));
        fs::rename(copy.join(server), mine.join(server)).unwrap();
        let error = KeyValueStore::builder().directory(&mine).build().unwrap_err();
        assert!(error.to_string().starts_with(&format!("KV-E105 the log of {server} ")), "{error}");
        fs::remove_dir_all(mine.join(server)).unwrap();
    }

    let store = KeyValueStore::builder().directory(&mine).recover_prefix(true).build().unwrap();
    assert_eq!(store.get("apple").unwrap().unwrap(), b"red");
    assert!(!mine.join("_CLOSED").exists(), "after a crash the logs may be ahead");
}

#[test]
fn server_from_backup_is_rebuilt() {
    let directory = tempfile::tempdir().unwrap();
    let log = directory.path().join("b/00000000000000000001.wal");
    let store = open(directory.path());
    ["a", "b", "c"].into_iter().for_each(|server| _ = store.add_server(server).unwrap());
    store.set("apple", "old").unwrap();
    drop(store);
    let backup = fs::read(&log).unwrap();
    open(directory.path()).set("apple", "new").unwrap();
    fs::write(&log, backup).unwrap();

    let store = open(directory.path());
    assert!(
        store.recovery_notes().iter().any(|note| note.contains("log of b was rolled back")),
        "{:?}",
        store.recovery_notes()
    );

    drop(store);
    assert!(fs::read(&log).unwrap().windows(3).any(|bytes| bytes == b"new"));
    assert!(open(directory.path()).recovery_notes().is_empty());
}

#[test]
fn backup_of_open_store_is_detected() {
    let directory = tempfile::tempdir().unwrap();
    let log = directory.path().join("b/00000000000000000001.wal");
    let store = open(directory.path());
    ["a", "b", "c"].into_iter().for_each(|server| _ = store.add_server(server).unwrap());
    let backup = fs::read(&log).unwrap();
    store.set("apple", "red").unwrap();
    drop(store);
    fs::write(&log, backup).unwrap();
    let notes = open(directory.path()).recovery_notes().to_vec();
    assert!(notes.iter().any(|note| note.contains("log of b was rolled back")), "{notes:?}");
}
