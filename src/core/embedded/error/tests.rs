//! Every error that the library can return. Most come from real situations. Those that need a newer
//! version or another system are built directly.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use super::*;
use crate::embedded::KeyValueStore;
use crate::embedded::inner::StoreInner;
use crate::embedded::settings::StoreSettings;
use crate::storage::cache::CacheLimit;
use crate::storage::directory::{ClockKind, Directory, Manifest};
use crate::storage::disk::{Disk, FaultyDisk, MemoryDisk, ReadFault, SyncFault};
use crate::storage::wal::SyncPolicy;
use crate::types::Level;
use crate::types::sync::Arc;

#[test]
fn messages_avoid_cli_terms() {
    // The library says "server", never "node". That word also catches `addnode`.
    let foreign = ["--", "prompt", "node", "restart", "kill", "heal", "resume", "advance"];
    let mut kinds = BTreeMap::<String, BTreeSet<&str>>::new();
    for error in [calls(), settings(), directories(), disks(), others()].into_iter().flatten() {
        let text = error.to_string();
        assert!(text.starts_with(error.code()), "{text}");
        assert_eq!(format!("{error:?}"), text);
        // `vnodes` is a method of the builder.
        let words = text.replace("vnodes", "");
        assert_eq!(foreign.iter().find(|word| words.contains(**word)), None, "{text}");
        kinds.entry(format!("{:?}", error.kind())).or_default().insert(error.code());
    }
    insta::assert_debug_snapshot!(kinds);
}

fn error<T>(result: Result<T, Error>) -> Error {
    result.err().unwrap()
}

fn calls() -> Vec<Error> {
    let store = KeyValueStore::builder().max_value(3).write_level(Level::Two).build().unwrap();
    let without_servers = [error(store.get("apple")), error(store.keys_for_server("ann"))];
    store.add_server("ann").unwrap();
    let unknown = error(store.keys_for_server("cid"));
    let too_few = error(store.set("apple", "red"));
    store.add_server("bob").unwrap();
    store.set("apple", "red").unwrap();
    store.increment("visits", 9).unwrap();
    let refused = [
        error(store.set("", "red")),
        error(store.set("apple", "green")),
        error(store.add_server("no name")),
        error(store.add_server("ANN")),
        error(store.add_weighted_server("cid", 0.0)),
        error(store.increment("apple", 1)),
        error(store.increment("visits", i64::MAX)),
        error(store.transaction(|_| store.get("apple"))),
        error(store.transaction(|txn| Ok(txn.increment("apple", 1).is_ok()))),
    ];
    let changing = store.inner().ring_lock.wait();
    let in_progress = [error(store.try_add_server("cid")), error(store.try_remove_server("ann"))];
    drop(changing);
    store.remove_server("bob").unwrap();
    let last = error(store.remove_server("ann"));
    without_servers
        .into_iter()
        .chain(refused)
        .chain(in_progress)
        .chain([unknown, too_few, last])
        .collect()
}

fn settings() -> Vec<Error> {
    let builders = [
        KeyValueStore::builder().replicas(0),
        KeyValueStore::builder().vnodes(0),
        KeyValueStore::builder().max_value(0),
        KeyValueStore::builder().directory(""),
    ];
    builders.map(|builder| error(builder.build())).into()
}

/// Errors from opening a directory.
fn directories() -> Vec<Error> {
    let open = |path: &Path| KeyValueStore::builder().directory(path).build();
    let after = |change: &dyn Fn(&Path)| {
        let directory = tempfile::tempdir().unwrap();
        let store = open(directory.path()).unwrap();
        for server in ["ann", "bob"] {
            store.add_server(server).unwrap();
        }
        drop(store);
        change(directory.path());
        error(open(directory.path()))
    };
    let segment = |server: &Path| fs::read_dir(server).unwrap().next().unwrap().unwrap().path();
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path()).unwrap();
    let in_use = error(open(directory.path()));
    drop(store);
    let other_settings = [
        error(KeyValueStore::builder().directory(directory.path()).replicas(2).build()),
        error(KeyValueStore::builder().directory(directory.path()).vnodes(2).build()),
    ];
    let simulated = tempfile::tempdir().unwrap();
    let format = Manifest { clock: ClockKind::Virtual, replicas: 3, vnodes: 8, cluster_uid: 1 };
    Directory::open(simulated.path(), &format).unwrap().0.finish_creation().unwrap();
    let found = [
        after(&|path| spoil(&segment(&path.join("ann")))),
        after(&|path| spoil(&path.join("FORMAT"))),
        after(&|path| fs::remove_file(path.join("FORMAT")).unwrap()),
        after(&|path| fs::write(path.join("holiday.jpg"), "?").unwrap()),
        after(&|path| fs::remove_dir_all(path.join("ann")).unwrap()),
        after(&|path| {
            ["ann", "bob"].iter().for_each(|server| fs::remove_dir_all(path.join(server)).unwrap())
        }),
        after(&|path| {
            assert!(fs::copy(segment(&path.join("ann")), segment(&path.join("bob"))).is_ok())
        }),
        error(open(simulated.path())),
        error(open(&directory.path().join("FORMAT"))),
    ];
    [in_use].into_iter().chain(other_settings).chain(found).collect()
}

fn spoil(file: &Path) {
    let mut bytes = fs::read(file).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(file, bytes).unwrap();
}

/// Errors from disk failures in an open store.
fn disks() -> Vec<Error> {
    let failing = |fail: &dyn Fn(&FaultyDisk), call: &dyn Fn(&KeyValueStore) -> Error| {
        let disk = Arc::new(FaultyDisk::new(Arc::new(MemoryDisk::new())));
        let mut options = StoreSettings { vnodes: 8, ..StoreSettings::default() };
        options.store.cache = CacheLimit::Entries(0);
        options.store.wal.sync = SyncPolicy::Always;
        let store = KeyValueStore::start(StoreInner::new(
            options,
            Arc::clone(&disk) as Arc<dyn Disk>,
            None,
        ));
        for server in ["ann", "bob"] {
            store.add_server(server).unwrap();
        }
        store.set("apple", "red").unwrap();
        fail(&disk);
        call(&store)
    };
    let write = |store: &KeyValueStore| error(store.set("pear", "green"));
    let write_and_sync = |store: &KeyValueStore| {
        let _ = store.set("pear", "green");
        error(store.sync())
    };
    vec![
        failing(&|disk| disk.set_room(Some(0)), &write),
        failing(&|disk| disk.set_room(Some(0)), &write_and_sync),
        failing(&|disk| disk.set_room(Some(0)), &|store| error(store.add_server("cid"))),
        failing(&|disk| disk.set_room(Some(0)), &|store| error(store.clear())),
        failing(&|disk| disk.fail_syncs(SyncFault::Always), &write),
        failing(&|disk| disk.fail_syncs(SyncFault::Always), &write_and_sync),
        failing(&|disk| disk.fail_reads(ReadFault::Error), &|store| error(store.get("apple"))),
    ]
}

fn others() -> Vec<Error> {
    let (file, why) = (|| "ann/1.wal".to_owned(), || "Permission denied".to_owned());
    vec![
        StorageError::Newer { file: file(), found: 2, known: 1 }.into(),
        StorageError::BadCompaction { file: file(), offset: 64, why: why() }.into(),
        StorageError::Permission { path: file(), why: why() }.into(),
        StorageError::FromCopy { label: "ann".to_owned() }.into(),
        ClusterError::Forked.into(),
        LibraryError::too_many_conflicts(7).into(),
        ClusterError::ChangeAborted { label: "ann".to_owned() }.into(),
        ClusterError::ReadTimeout {
            needed: 2,
            acks: Vec::new(),
            missing: vec![("ann".to_owned(), crate::error::Absence::NoAnswer)],
        }
        .into(),
    ]
}
