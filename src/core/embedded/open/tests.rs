//! Crashes at every step of writes and ring changes. The reopened store has every acknowledged
//! write, on the old ring or the new one.

use std::collections::BTreeMap;

use super::*;
use crate::embedded::{self, KeyValueStore};
use crate::ring::topology::{Stage, TopologyRecord};
use crate::storage::disk::{CrashEffect, Disk, FaultyDisk, ReadFault};
use crate::types::rng::Rng;
use crate::types::testing::wait_until;

/// The versions that each key may have, the acknowledged one first. An unacknowledged write may or
/// may not survive.
#[derive(Default)]
struct Expected {
    keys: BTreeMap<String, Vec<Option<String>>>,
    /// The servers before and after the interrupted change.
    servers: [Vec<String>; 2],
}

impl Expected {
    fn write(&mut self, store: &KeyValueStore, key: &str, value: Option<&str>) -> bool {
        let done = match value {
            Some(value) => store.set(key, value).is_ok(),
            None => store.remove(key).is_ok(),
        };
        let versions = self.keys.entry(key.to_owned()).or_insert_with(|| vec![None]);
        if done {
            versions.clear();
        }
        versions.push(value.map(str::to_owned));
        done
    }

    fn change(&mut self, store: &KeyValueStore, name: &str, comes: bool) -> bool {
        self.servers[0] = store.servers();
        self.servers[1] = self.servers[0].iter().filter(|held| *held != name).cloned().collect();
        if comes {
            self.servers[1].push(name.to_owned());
            self.servers[1].sort();
        }
        let done = if comes { store.add_server(name) } else { store.remove_server(name) };
        if done.is_ok() {
            assert_eq!(store.servers(), self.servers[1]);
            self.servers[0] = self.servers[1].clone();
        }
        done.is_ok()
    }

    fn check(&self, store: &KeyValueStore, when: &str) {
        let servers = store.servers();
        assert!(
            self.servers.contains(&servers),
            "{when}: {servers:?} is neither of {:?}",
            self.servers
        );
        assert_eq!(store.ring_change(), None, "{when}");
        for (key, versions) in &self.keys {
            let found = if servers.is_empty() { None } else { store.get(key).unwrap() };
            let found = found.map(|bytes| String::from_utf8(bytes).unwrap());
            assert!(
                versions.contains(&found),
                "{when}: {key} is {found:?}, not one of {versions:?}"
            );
        }
    }
}

/// Adds and removes servers and keys until the disk fails.
fn live(store: &KeyValueStore) -> Expected {
    let mut expected = Expected::default();
    let keys = || (0..8).map(|key| format!("key{key}"));
    let _ = expected.change(store, "a", true)
        && expected.change(store, "b", true)
        && keys().all(|key| expected.write(store, &key, Some("one")))
        && expected.change(store, "c", true)
        && keys().take(4).all(|key| expected.write(store, &key, Some("two")))
        && expected.write(store, "key5", None)
        && expected.change(store, "d", true)
        && expected.change(store, "a", false)
        && keys().take(2).all(|key| expected.write(store, &key, Some("three")))
        && expected.change(store, "c", false);
    expected
}

fn options(sync: SyncPolicy) -> StoreSettings {
    let mut settings = StoreSettings { vnodes: 8, boot: Some(1), ..StoreSettings::default() };
    settings.store.wal.sync = sync;
    settings
}

fn with_segments(segment_bytes: u32, sync: SyncPolicy) -> StoreSettings {
    let mut settings = options(sync);
    settings.store.wal.segment_bytes = segment_bytes;
    settings
}

fn store_on(disk: Arc<dyn Disk>, sync: SyncPolicy) -> KeyValueStore {
    store_with(disk, options(sync))
}

fn store_with(disk: Arc<dyn Disk>, options: StoreSettings) -> KeyValueStore {
    KeyValueStore::start(StoreInner::new(options, disk, None))
}

fn reopen(disk: Arc<dyn Disk>, sync: SyncPolicy) -> Result<KeyValueStore, Error> {
    reopen_with(disk, options(sync))
}

fn reopen_with(disk: Arc<dyn Disk>, options: StoreSettings) -> Result<KeyValueStore, Error> {
    let names: Vec<String> =
        disk.list("").unwrap().iter().map(|name| name.trim_end_matches('/').to_owned()).collect();
    recover(StoreInner::new(options, disk, None), &names).map(KeyValueStore::start)
}

/// Runs the workload with a crash at every `stride`th step, and reopens each resulting `image`.
fn crash_everywhere(sync: SyncPolicy, stride: usize, image: impl Fn(&MemoryDisk) -> MemoryDisk) {
    crash_everywhere_and_boot(sync, stride, 1, image);
}

/// Like [`crash_everywhere`], but reopens with the boot id `boot`.
fn crash_everywhere_and_boot(
    sync: SyncPolicy,
    stride: usize,
    boot: u128,
    image: impl Fn(&MemoryDisk) -> MemoryDisk,
) {
    let whole = Arc::new(FaultyDisk::new(Arc::new(MemoryDisk::new())));
    let store = store_on(Arc::clone(&whole) as Arc<dyn Disk>, sync);
    let expected = live(&store);
    assert_eq!(expected.servers[1], ["b", "d"], "the story ends well without a crash");
    drop(store);

    let effects = [CrashEffect::Nothing, CrashEffect::Half, CrashEffect::Whole];
    for (step, effect) in (0..whole.steps()).zip(effects.into_iter().cycle()).step_by(stride) {
        let memory = MemoryDisk::new();
        let faulty = Arc::new(FaultyDisk::new(Arc::new(memory.clone())));
        faulty.crash_at(step, effect);
        let store = store_on(Arc::clone(&faulty) as Arc<dyn Disk>, sync);
        let expected = live(&store);
        drop(store);
        let when = format!("{sync:?}, crash at step {step}, {effect:?}");
        let left = image(&memory);
        for again in ["opened", "opened again"] {
            let options = StoreSettings { boot: Some(boot), ..options(sync) };
            let store = reopen_with(Arc::new(left.clone()), options)
                .unwrap_or_else(|error| panic!("{when}: {error}"));
            expected.check(&store, &format!("{when}, {again}"));
            let mut directories = left.list("").unwrap();
            directories.iter_mut().for_each(|name| name.truncate(name.len() - 1));
            assert_eq!(
                directories,
                store.servers(),
                "{when}, {again}: directories of nodes that are gone"
            );
        }
    }
}

#[test]
#[ignore = "slow"]
fn acked_writes_survive_kill() {
    crash_everywhere(SyncPolicy::Never, 1, MemoryDisk::after_kill);
    crash_everywhere(SyncPolicy::Interval, 3, MemoryDisk::after_kill);
}

#[test]
#[ignore = "slow"]
fn synced_writes_survive_power_loss() {
    crash_everywhere(SyncPolicy::Always, 2, MemoryDisk::after_power_loss);
    crash_everywhere(SyncPolicy::Always, 2, MemoryDisk::after_power_loss_keeping_names);
}

#[test]
#[ignore = "slow"]
fn written_data_survives_reboot() {
    crash_everywhere_and_boot(SyncPolicy::Never, 3, 2, MemoryDisk::after_kill);
    crash_everywhere_and_boot(SyncPolicy::Interval, 5, 2, MemoryDisk::after_kill);
}

#[test]
fn server_removal_is_crash_atomic() {
    let small = |sync| with_segments(400, sync);
    let set_up = |disk: Arc<dyn Disk>, servers: &[&str]| {
        let store = store_with(disk, small(SyncPolicy::Always));
        servers.iter().for_each(|name| assert!(store.add_server(name).unwrap()));
        for turn in 0..3 {
            (0..8).for_each(|key| store.set(format!("key{key}"), format!("value {turn}")).unwrap());
        }
        store
    };
    let mut rng = Rng::from_seed(1);
    let mut coin = move || rng.below(2) == 1;

    for servers in [&["a", "b"][..], &["a"]] {
        for step in 0.. {
            let memory = MemoryDisk::new();
            let faulty = Arc::new(FaultyDisk::new(Arc::new(memory.clone())));
            let store = set_up(Arc::clone(&faulty) as Arc<dyn Disk>, servers);
            assert!(memory.dump().keys().filter(|name| name.starts_with("a/")).count() > 3);
            if servers.len() == 1 {
                (0..8).for_each(|key| assert!(store.remove(format!("key{key}")).unwrap()));
            }

            faulty.crash_at(faulty.steps() + step, CrashEffect::Whole);
            if servers.len() == 1 {
                let _ = store.remove_server("a");
            } else {
                let _ = store.clear();
            }
            let crashed = faulty.crashed();
            drop(store);

            let mut images = vec![
                memory.after_kill(),
                memory.after_power_loss(),
                memory.after_power_loss_keeping_names(),
            ];
            images.extend((0..20).map(|_| memory.after_power_loss_choosing(&mut coin)));
            for image in images {
                let when = format!("{servers:?}, crash at step {step}");
                let disk = Arc::new(image.clone());
                let reopened = reopen_with(disk, small(SyncPolicy::Always))
                    .unwrap_or_else(|e| panic!("{when}: {e}"));
                match &reopened.servers()[..] {
                    [] => assert!(
                        image.list("").unwrap().is_empty(),
                        "{when}: {:?}",
                        image.dump().keys()
                    ),
                    all => {
                        assert_eq!(all, servers, "{when}");
                        assert_eq!(
                            reopened.len(),
                            if servers.len() == 1 { 0 } else { 8 },
                            "{when}"
                        );
                    }
                }
            }

            if !crashed {
                break;
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn reopen_resolves_join_stuck_on_full_disk() {
    let (mut kept, mut joined) = (0, false);
    for room in (0..).step_by(25) {
        let memory = MemoryDisk::new();
        let faulty = Arc::new(FaultyDisk::new(Arc::new(memory.clone())));
        let store = store_on(Arc::clone(&faulty) as Arc<dyn Disk>, SyncPolicy::Never);
        ["a", "b"].iter().for_each(|name| assert!(store.add_server(name).unwrap()));
        (0..20).for_each(|key| store.set(format!("key{key}"), "x").unwrap());

        faulty.set_room(Some(room));
        let added = store.add_server("c");
        joined = added.is_ok();
        if !joined
            && store.servers() == ["a", "b"]
            && memory.list("").unwrap().len() == 3
            && store.ring_change().is_none()
        {
            kept += 1;
            for again in
                [store.add_server("c").map(drop), store.remove_server("a").map(drop), store.clear()]
            {
                assert!(
                    again.is_err(),
                    "room for {room}: the ring is changed although no log can take it down"
                );
            }
        }

        faulty.set_room(None);
        drop(store);
        let left = memory.after_kill();
        let when = format!("room for {room} bytes");
        let store = reopen(Arc::new(left.clone()), SyncPolicy::Never)
            .unwrap_or_else(|e| panic!("{when}: {e}"));

        assert!(store.servers() == ["a", "b"] || store.servers() == ["a", "b", "c"], "{when}");
        assert_eq!(left.list("").unwrap().len(), store.server_count(), "{when}");
        assert!((0..20).all(|key| store.exists(format!("key{key}")).unwrap()), "{when}");
        if joined {
            break;
        }
    }

    assert!(joined, "{kept}");
    assert!(kept > 0, "{kept}");
}

/// The WAL of `a` is read first, but for a moment only the WAL of `b` records that `a` is joining.
#[test]
fn interrupted_join_opens_in_any_name_order() {
    for step in 0.. {
        let memory = MemoryDisk::new();
        let faulty = Arc::new(FaultyDisk::new(Arc::new(memory.clone())));
        let mut inner = StoreInner::new(
            options(SyncPolicy::Always),
            Arc::clone(&faulty) as Arc<dyn Disk>,
            None,
        );
        // With more threads, either WAL may be written first.
        inner.driver.max_threads = 1;
        let store = KeyValueStore::start(inner);
        let mut expected = Expected::default();
        assert!(expected.change(&store, "b", true));
        assert!(expected.write(&store, "key", Some("x")));
        faulty.crash_at(faulty.steps() + step, CrashEffect::Nothing);
        let has_joined = expected.change(&store, "a", true);

        let when = format!("crash at step {step}");
        expected
            .check(&reopen(Arc::new(memory.after_kill()), SyncPolicy::Always).expect(&when), &when);
        if has_joined {
            break;
        }
    }
}

/// A WAL records the clear, then its topology. With one record per segment, a crash can come
/// between them.
#[test]
fn clear_data_is_crash_atomic() {
    let settings = || StoreSettings { replicas: 1, ..with_segments(100, SyncPolicy::Always) };
    for step in 0.. {
        let memory = MemoryDisk::new();
        let faulty = Arc::new(FaultyDisk::new(Arc::new(memory.clone())));
        let store = store_with(Arc::clone(&faulty) as Arc<dyn Disk>, settings());
        ["a", "b"].iter().for_each(|name| assert!(store.add_server(name).unwrap()));
        store.set_many((0..8).map(|key| (format!("key{key}"), "x"))).unwrap();
        faulty.crash_at(faulty.steps() + step, CrashEffect::Nothing);
        let is_cleared = store.clear_data().is_ok();
        drop(store);

        let keys = reopen_with(Arc::new(memory.after_kill()), settings()).unwrap().len();
        assert!(keys == 0 || (keys == 8 && !is_cleared), "crash at step {step}: {keys} keys");
        if is_cleared {
            break;
        }
    }
}

/// Returns a store with four keys, and its disks.
fn store_for_transaction() -> (KeyValueStore, Arc<FaultyDisk>, MemoryDisk) {
    let memory = MemoryDisk::new();
    let faulty = Arc::new(FaultyDisk::new(Arc::new(memory.clone())));
    let store = store_on(Arc::clone(&faulty) as Arc<dyn Disk>, SyncPolicy::Always);
    ["a", "b", "c", "d"].iter().for_each(|name| assert!(store.add_server(name).unwrap()));
    store.set_many((0..4).map(|key| (format!("old{key}"), "x"))).unwrap();
    (store, faulty, memory)
}

fn rename_all(store: &KeyValueStore) -> Result<(), embedded::Error> {
    store.transaction(|txn| {
        (0..4).try_for_each(|key| {
            txn.remove(format!("old{key}")).and(txn.set(format!("new{key}"), "x"))
        })
    })
}

/// Checks that all keys are renamed or none, and that this fits the transaction's `result`.
fn assert_all_or_nothing(store: &KeyValueStore, result: &Result<(), embedded::Error>, when: &str) {
    let count =
        |prefix: &str| (0..4).filter(|key| store.exists(format!("{prefix}{key}")).unwrap()).count();
    let fits = match ((count("old"), count("new")), result) {
        ((0, 4), Ok(())) | ((4, 0), Err(_)) => true,
        ((0, 4), Err(error)) => error.is_indeterminate(),
        _ => false,
    };
    assert!(fits, "{when}: {} old and {} new keys after {result:?}", count("old"), count("new"));
}

#[test]
fn transaction_is_crash_atomic() {
    for step in 0.. {
        let (store, faulty, memory) = store_for_transaction();
        let crash_at = faulty.steps() + step;
        faulty.crash_at(crash_at, CrashEffect::Nothing);
        let result = rename_all(&store);
        if result.is_ok() && faulty.steps() < crash_at {
            break;
        }
        drop(store);

        for image in [memory.after_kill(), memory.after_power_loss()] {
            let store = reopen(Arc::new(image), SyncPolicy::Always).unwrap();
            assert_all_or_nothing(&store, &result, &format!("crash at step {step}"));
            assert_eq!(store.len(), 4);
            assert!(
                store
                    .inner()
                    .driver
                    .nodes()
                    .iter()
                    .all(|replica| !replica.store().has_unfinished())
            );
        }
    }
}

#[test]
fn transaction_is_atomic_on_a_full_disk() {
    for room in (0..).step_by(150) {
        let (store, faulty, memory) = store_for_transaction();
        faulty.set_room(Some(room));
        let result = rename_all(&store);
        let is_finished =
            store.inner().driver.nodes().iter().all(|replica| replica.store().failure().is_none());
        // As after a failed put, a read may need a read repair, which fails on a full disk.
        let is_readable =
            (0..4).all(|key| store.get_many([format!("old{key}"), format!("new{key}")]).is_ok());
        if is_readable {
            assert_all_or_nothing(&store, &result, &format!("room for {room} bytes"));
        }
        drop(store);

        let store = reopen(Arc::new(memory.after_kill()), SyncPolicy::Always).unwrap();
        assert_all_or_nothing(&store, &result, &format!("reopened after room for {room} bytes"));
        if is_finished {
            break;
        }
    }
}

#[test]
fn reopen_hands_off_foreign_keys() {
    let memory = MemoryDisk::new();
    let two_replicas = || StoreSettings { replicas: 2, ..options(SyncPolicy::Never) };
    let store = store_with(Arc::new(memory.clone()), two_replicas());
    ["a", "b", "c", "d"].iter().for_each(|name| assert!(store.add_server(name).unwrap()));
    (0..20).for_each(|key| store.set(format!("key{key}"), "old").unwrap());

    let inner = store.inner();
    let topology = inner.driver.topology().clone();
    // Mimic a WAL failure before the handover: the server has keys and versions that the owners
    // lack.
    for number in 0..40 {
        let key = crate::types::Key::new(format!("key{number}").into_bytes()).unwrap();
        let owners = topology.replicas(key.token()).as_slice();
        let stranger = inner
            .driver
            .nodes()
            .iter()
            .find(|replica| !owners.contains(&replica.id()))
            .cloned()
            .unwrap();
        let entry = inner.entry(Some(Arc::from(&b"new"[..])), None);
        stranger.store().put(stranger.store().epoch(), &key, &entry).unwrap();
    }
    drop(store);

    let store = reopen_with(Arc::new(memory.after_kill()), two_replicas()).unwrap();
    assert!(
        store.inner().driver.nodes().iter().all(|replica| !replica.has_foreign_data()),
        "all was handed over"
    );
    for key in (0..40).map(|number| format!("key{number}")) {
        assert_eq!(store.get(&key).unwrap().as_deref(), Some(&b"new"[..]), "{key}");
        let holders = store.servers().into_iter().filter(|name| {
            store.keys_for_server(name).unwrap().contains(&key.clone().into_bytes())
        });
        let mut owners = store.servers_for_key(&key).unwrap();
        owners.sort();
        assert_eq!(holders.collect::<Vec<_>>(), owners, "{key}");
    }
}

/// Returns three servers of which only one has the last write, as after a power loss under `never`.
fn half_lost() -> MemoryDisk {
    let memory = MemoryDisk::new();
    let store = store_on(Arc::new(memory.clone()), SyncPolicy::Never);
    ["a", "b", "c"].iter().for_each(|name| assert!(store.add_server(name).unwrap()));
    store.set("early", "x").unwrap();
    store.sync().unwrap();
    store.set("late", "x").unwrap();
    let (lost, kept) = (memory.after_power_loss(), memory.after_kill().dump());
    for (name, bytes) in kept.iter().filter(|(name, _)| name.starts_with("b/")) {
        lost.plant(name, bytes);
    }
    assert_ne!(lost.dump(), kept);
    lost
}

fn in_boot(boot: u128) -> StoreSettings {
    StoreSettings { boot: Some(boot), ..options(SyncPolicy::Never) }
}

fn holders(store: &KeyValueStore, key: &str) -> Vec<String> {
    let holds =
        |name: &String| store.keys_for_server(name).unwrap().contains(&key.as_bytes().to_vec());
    store.servers().into_iter().filter(holds).collect()
}

#[test]
fn power_loss_triggers_merge_and_warning() {
    let image = half_lost();
    let store = reopen_with(Arc::new(image.clone()), in_boot(2)).unwrap();
    assert_eq!(holders(&store, "late"), ["a", "b", "c"]);
    let [note] = &store.recovery_notes()[..] else { panic!("{:?}", store.recovery_notes()) };
    assert!(note.starts_with("note: the last writes to a, b and c may be lost"), "{note}");
    drop(store);
    // The shutdown was clean, so a reboot needs no recovery.
    let store = reopen_with(Arc::new(image.after_kill()), in_boot(3)).unwrap();
    assert!(store.recovery_notes().is_empty());
    assert_eq!(store.get("late").unwrap().as_deref(), Some(&b"x"[..]));
}

#[test]
fn full_disk_does_not_hide_power_loss() {
    let disk = FaultyDisk::new(Arc::new(half_lost()));
    disk.set_room(Some(0));
    let store = reopen_with(Arc::new(disk), in_boot(2)).unwrap();
    assert!(store.inner().driver.nodes().iter().all(|replica| replica.is_recovering()));
    assert!(store.get("late").is_err(), "it may have been lost");
}

#[test]
fn interrupted_merge_is_repeated() {
    for step in 0.. {
        let memory = half_lost();
        let faulty = Arc::new(FaultyDisk::new(Arc::new(memory.clone())));
        faulty.crash_at(step, CrashEffect::Nothing);
        drop(reopen_with(Arc::clone(&faulty) as Arc<dyn Disk>, in_boot(2)));
        let store = reopen_with(Arc::new(memory.after_power_loss()), in_boot(2)).unwrap();
        assert_eq!(holders(&store, "late"), ["a", "b", "c"], "crash at step {step}");
        if !faulty.crashed() {
            break;
        }
    }
}

/// A write left on one server would be counted, but reads would see it only if they asked that
/// server.
#[test]
fn reopen_completes_interrupted_write() {
    let memory = MemoryDisk::new();
    let faulty = Arc::new(FaultyDisk::new(Arc::new(memory.clone())));
    let store = store_on(Arc::clone(&faulty) as Arc<dyn Disk>, SyncPolicy::Never);
    ["a", "b", "c"].iter().for_each(|name| assert!(store.add_server(name).unwrap()));
    faulty.crash_at(faulty.steps() + 1, CrashEffect::Nothing);
    assert!(store.set("key", "x").unwrap_err().is_indeterminate());

    let store = reopen(Arc::new(memory.after_kill()), SyncPolicy::Never).unwrap();
    assert_eq!(holders(&store, "key"), ["a", "b", "c"]);
}

/// A killed process, synced writes and a clean shutdown need no merge.
#[test]
fn merge_only_after_possible_data_loss() {
    for (sync, boot, is_clean, is_compacted) in [
        (SyncPolicy::Never, 1, false, false),
        (SyncPolicy::Interval, 1, false, false),
        (SyncPolicy::Always, 2, false, false),
        (SyncPolicy::Never, 2, true, false),
        (SyncPolicy::Interval, 2, true, false),
        (SyncPolicy::Never, 2, false, true),
        (SyncPolicy::Interval, 2, false, true),
    ] {
        let memory = MemoryDisk::new();
        let store = store_on(Arc::new(memory.clone()), sync);
        ["a", "b"].iter().for_each(|name| assert!(store.add_server(name).unwrap()));
        store.set("key", "x").unwrap();

        let killed = memory.after_kill();
        drop(store);
        let left = if is_clean { memory.after_kill() } else { killed };

        let store =
            reopen_with(Arc::new(left), StoreSettings { boot: Some(boot), ..options(sync) })
                .unwrap();
        assert_eq!(
            !store.recovery_notes().is_empty(),
            is_compacted,
            "{sync:?}, boot {boot}, clean {is_clean}"
        );
        assert_eq!(store.get("key").unwrap().as_deref(), Some(&b"x"[..]));
    }
}

#[test]
#[ignore = "slow"]
fn recovery_survives_second_crash() {
    // Interrupt the join of `c` halfway, then interrupt its recovery at every step.
    let scene = |crash: u64| {
        let memory = MemoryDisk::new();
        let faulty = Arc::new(FaultyDisk::new(Arc::new(memory.clone())));
        faulty.crash_at(crash, CrashEffect::Whole);
        let store = store_on(Arc::clone(&faulty) as Arc<dyn Disk>, SyncPolicy::Never);
        let expected = live(&store);
        drop(store);
        (memory.after_kill(), expected)
    };
    let joining = (0..)
        .find(|crash| scene(*crash).1.servers == [vec!["a", "b"], vec!["a", "b", "c"]])
        .unwrap();

    for crash in [joining + 2, joining + 8, joining + 14] {
        for step in 0.. {
            let (memory, expected) = scene(crash);
            let faulty = Arc::new(FaultyDisk::new(Arc::new(memory.clone())));
            faulty.crash_at(step, CrashEffect::Half);
            drop(reopen(Arc::clone(&faulty) as Arc<dyn Disk>, SyncPolicy::Never));

            let when = format!("crash at step {crash}, again at step {step} of the recovery");
            let store = reopen(Arc::new(memory.after_kill()), SyncPolicy::Never).expect(&when);
            expected.check(&store, &when);
            if !faulty.crashed() {
                break;
            }
        }
    }
}

/// The disk has space for all, some or none of the startup records.
#[test]
fn store_on_full_disk_is_readable() {
    let filled = MemoryDisk::new();
    let store = store_on(Arc::new(filled.clone()), SyncPolicy::Interval);
    for name in ["a", "b", "c"] {
        store.add_server(name).unwrap();
    }
    store.set("apple", "red").unwrap();
    drop(store);

    for room in [0, 1, 60, 61, 100, 150] {
        let below = filled.after_kill();
        let disk = FaultyDisk::new(Arc::new(below.clone()));
        disk.set_room(Some(room));
        let store = reopen(Arc::new(disk), SyncPolicy::Interval).unwrap();
        assert_eq!(store.get("apple").unwrap().as_deref(), Some(&b"red"[..]));
        let refused = store.set("apple", "green").unwrap_err().to_string();
        assert!(refused.starts_with("KV-E120 "), "{refused}");
        assert!(refused.contains("out of disk space"), "{refused}");

        drop(store);
        let store = reopen(Arc::new(below), SyncPolicy::Interval).unwrap();
        assert_eq!(store.get("apple").unwrap().as_deref(), Some(&b"red"[..]));
        store.set("apple", "green").unwrap();
    }
}

#[test]
fn clock_starts_above_stored_versions() {
    let memory = MemoryDisk::new();
    let store = store_on(Arc::new(memory.clone()), SyncPolicy::Never);
    store.add_server("a").unwrap();
    let future = Version {
        time: store.inner().driver.clock().now() + crate::types::Duration::from_millis(400),
        ..Version::ZERO
    };
    let entry = crate::types::Entry::new(Some(Arc::from(&b"old"[..])), future, None);
    store.inner().put(crate::types::Key::new(*b"key").unwrap(), entry).unwrap();
    drop(store);
    let store = reopen(Arc::new(memory.after_kill()), SyncPolicy::Never).unwrap();
    store.set("key", "new").unwrap();
    assert_eq!(store.get("key").unwrap().as_deref(), Some(&b"new"[..]));
}

#[test]
fn idle_store_syncs_in_background() {
    let memory = MemoryDisk::new();
    let store = store_on(Arc::new(memory.clone()), SyncPolicy::Interval);
    store.add_server("a").unwrap();
    store.set("key", "a value").unwrap();
    let is_durable = || {
        memory
            .after_power_loss()
            .dump()
            .values()
            .any(|bytes| bytes.windows(7).any(|seven| seven == b"a value"))
    };
    wait_until("the value is synced", is_durable);
}

#[test]
fn open_rejects_missing_or_damaged_log() {
    let memory = MemoryDisk::new();
    let store = store_on(Arc::new(memory.clone()), SyncPolicy::Always);
    live(&store);
    drop(store);
    let files: Vec<String> = memory.dump().into_keys().collect();

    let gone = memory.after_kill();
    gone.remove_dir_all("b").unwrap();
    assert_eq!(reopen(Arc::new(gone.clone()), SyncPolicy::Always).unwrap_err().code(), "KV-E102");
    assert!(
        gone.dump().into_keys().eq(files.iter().filter(|name| !name.starts_with("b/")).cloned())
    );

    for only in [false, true] {
        let damaged = memory.after_kill();
        if only {
            damaged.remove_dir_all("d").unwrap();
        }
        let (name, mut bytes) = damaged.dump().into_iter().next().unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        damaged.plant(&name, &bytes);
        assert_eq!(
            reopen(Arc::new(damaged.clone()), SyncPolicy::Always).unwrap_err().code(),
            "KV-E101"
        );
        assert_eq!(damaged.dump().get(&name), Some(&bytes), "nothing was changed");
    }
}

/// Like [`on_disk`], for a disk that needs no lock.
fn open_directory(disk: Arc<dyn Disk>) -> Result<KeyValueStore, Error> {
    let fresh = Manifest { clock: ClockKind::Wall, replicas: 3, vnodes: 8, cluster_uid: 1 };
    let (directory, names) = Directory::on_disk(disk, &fresh)?;
    if directory.is_new {
        directory.finish_creation()?;
    }
    recover(
        StoreInner::new(options(SyncPolicy::Never), Arc::clone(&directory.disk), Some(directory)),
        &names,
    )
    .map(KeyValueStore::start)
}

/// Adds servers and empties the store again, once by removals and once by `clear`.
fn come_and_go(disk: Arc<dyn Disk>) -> Result<(), Error> {
    let store = open_directory(disk)?;
    store.add_server("a")?;
    store.add_server("b")?;
    store.remove_server("a")?;
    store.remove_server("b")?;
    store.add_server("a")?;
    store.add_server("b")?;
    store.clear()?;
    store.add_server("c")?;
    Ok(())
}

#[test]
#[ignore = "slow"]
fn format_matches_servers_after_any_crash() {
    let whole = Arc::new(FaultyDisk::new(Arc::new(MemoryDisk::new())));
    come_and_go(Arc::clone(&whole) as Arc<dyn Disk>).unwrap();
    for step in 0..whole.steps() {
        for effect in [CrashEffect::Nothing, CrashEffect::Half, CrashEffect::Whole] {
            let below = MemoryDisk::new();
            let faulty = Arc::new(FaultyDisk::new(Arc::new(below.clone())));
            faulty.crash_at(step, effect);
            let _ = come_and_go(faulty);

            for left in [
                below.after_kill(),
                below.after_power_loss(),
                below.after_power_loss_keeping_names(),
            ] {
                let when = format!("step {step}, {effect:?}");
                let store = open_directory(Arc::new(left))
                    .unwrap_or_else(|error| panic!("{when}: {error}"));
                let noted = store.inner().directory.as_ref().unwrap().expect_no_nodes().is_err();
                assert_eq!(noted, store.server_count() > 0, "{when}");
            }
        }
    }
}

#[test]
fn open_fails_if_all_logs_are_missing() {
    let disk = MemoryDisk::new();
    come_and_go(Arc::new(disk.clone())).unwrap();
    disk.remove_dir_all("c").unwrap();
    let error = open_directory(Arc::new(disk)).unwrap_err();
    assert!(error.to_string().contains("are missing"), "{error}");
}

/// The WAL of `a` says that the ring is empty. Only the corrupt WAL of `b` has the newer ring.
#[test]
fn damaged_log_beside_empty_ring_is_refused() {
    let disk = MemoryDisk::new();
    let store = open_directory(Arc::new(disk.clone())).unwrap();
    store.add_server("a").unwrap();
    // The last server leaves, but its files stay, as on a full disk.
    let inner = store.inner();
    let empty =
        Topology::new(TopologyRecord { members: Vec::new(), ..inner.topology().next_record() });
    let last = inner.member("a").unwrap().id;
    inner.driver.fence(&Arc::new(empty)).unwrap();
    drop(inner.driver.withdraw(last));
    store.add_server("b").unwrap();
    store.set("apple", "red").unwrap();
    // The second write proves that the first was synced.
    store.sync().unwrap();
    store.set("pear", "green").unwrap();
    drop(store);

    let name = "b/00000000000000000001.wal";
    let mut bytes = disk.dump().remove(name).unwrap();
    let at = bytes.windows(5).position(|window| window == b"apple").unwrap();
    bytes[at] ^= 1;
    disk.plant(name, &bytes);
    assert_eq!(open_directory(Arc::new(disk.clone())).unwrap_err().code(), "KV-E101");
    assert_eq!(disk.dump().get(name), Some(&bytes));
}

/// No server is left from which `recover_prefix` could restore another, so the hint must not name
/// it.
#[test]
fn emptied_directories_count_as_missing_logs() {
    let disk = MemoryDisk::new();
    let store = open_directory(Arc::new(disk.clone())).unwrap();
    store.add_server("a").unwrap();
    store.add_server("b").unwrap();
    drop(store);
    for name in ["a", "b"] {
        disk.remove_dir_all(name).unwrap();
        disk.create_dir(name).unwrap();
    }
    let error = open_directory(Arc::new(disk)).unwrap_err();
    assert!(matches!(error, Error::Storage(StorageError::AllWalsGone { .. })), "{error}");
}

#[test]
fn store_without_syncs_notes_no_close() {
    let disk = MemoryDisk::new();
    come_and_go(Arc::new(disk.clone())).unwrap();
    assert!(!disk.list("").unwrap().iter().any(|name| name == "_CLOSED"));
}

/// A power loss has dropped the joiner's first topology. Its WAL must not count as missing.
#[test]
fn joiner_needs_no_topology_in_its_log() {
    let disk = MemoryDisk::new();
    let store = store_on(Arc::new(disk.clone()), SyncPolicy::Always);
    store.add_server("a").unwrap();
    store.set("apple", "red").unwrap();
    let mut record = store.inner().topology().next_record();
    let joiner = Member::new(record.next_node, "b", 8);
    record.next_node = NodeId(joiner.id.0 + 1);
    record.change =
        Some((Stage::Fencing, record.members.iter().chain([&joiner]).cloned().collect()));
    store.inner().driver.fence(&Arc::new(Topology::new(record))).unwrap();
    drop(store);
    let without_ring = StoreInner::new(options(SyncPolicy::Always), Arc::new(disk.clone()), None);
    without_ring.open_joiner(&joiner).unwrap().store().sync().unwrap();

    let store = reopen(Arc::new(disk), SyncPolicy::Always).unwrap();
    assert_eq!(store.servers(), ["a", "b"]);
    assert_eq!(holders(&store, "apple").len(), 2);
}

#[test]
fn joiner_with_failed_log_is_removed() {
    let disk = MemoryDisk::new();
    let store = store_on(Arc::new(disk.clone()), SyncPolicy::Always);
    store.add_server("a").unwrap();
    let topology = store.inner().topology();
    let joiner = Member::new(topology.record().next_node, "b", 8);
    let replica = store.inner().open_joiner(&joiner).unwrap();
    replica.store().stop("b", &std::io::Error::other("broken"));
    assert!(store.inner().admit(&topology, joiner, replica).is_err());
    assert_eq!(disk.list("").unwrap(), ["a/"]);
}

#[test]
fn each_log_is_read_once() {
    let reads_to_open = |servers: &[&str]| {
        let memory = MemoryDisk::new();
        let store = store_on(Arc::new(memory.clone()), SyncPolicy::Always);
        servers.iter().for_each(|name| assert!(store.add_server(name).unwrap()));
        drop(store);

        let opens_with = |&good: &u64| {
            let disk = FaultyDisk::new(Arc::new(memory.after_kill()));
            disk.fail_reads_after(good, ReadFault::Error);
            reopen(Arc::new(disk), SyncPolicy::Always).is_ok()
        };
        (0..100).find(opens_with).unwrap()
    };
    assert_eq!(2 * reads_to_open(&["a"]), reads_to_open(&["a", "b"]));
}
