use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Barrier};
use std::thread;
use std::time::Duration;

use crate::embedded::inner::StoreInner;
use crate::embedded::settings::StoreSettings;
use crate::embedded::{Error, KeyValueStore};
use crate::storage::disk::{Disk, DiskFile, FaultyDisk, MemoryDisk, SyncFault};

const WRITERS: u64 = 24;
const PUTS: u64 = 10;

/// Each put needs the fsyncs of all three WALs, so those of one WAL are counted.
#[test]
fn writers_share_their_syncs() {
    // One thread is what is left if the OS refuses to create more.
    for max_threads in [usize::MAX, 1] {
        let (store, disk) = slow_store(max_threads);
        let before = disk.state.syncs.load(Relaxed);
        assert!(write_concurrently(&store).iter().all(Result::is_ok));

        let syncs_per_wal = (disk.state.syncs.load(Relaxed) - before) / 3;
        let puts_per_sync = WRITERS * PUTS / syncs_per_wal;
        assert!(puts_per_sync >= WRITERS / 3, "{puts_per_sync} puts per sync");
    }
}

#[test]
fn failed_sync_reaches_every_writer_of_its_group() {
    let (store, disk) = slow_store(usize::MAX);
    disk.faults.fail_syncs(SyncFault::Always);
    assert!(write_concurrently(&store).iter().all(Result::is_err));
}

#[test]
fn one_failed_wal_leaves_a_quorum() {
    let (store, disk) = slow_store(usize::MAX);
    disk.faults.fail_syncs_after(7, SyncFault::OnceThenLie);
    assert!(write_concurrently(&store).iter().all(Result::is_ok));
    let nodes = store.inner().driver.nodes();
    assert_eq!(nodes.iter().filter(|replica| replica.store().failure().is_some()).count(), 1);
}

#[test]
fn panic_of_the_leader_leaves_nobody_waiting() {
    let (store, disk) = slow_store(usize::MAX);
    disk.state.panics_once.store(true, Relaxed);
    let store = &store;
    let panics = thread::scope(|scope| {
        let writers = ["a", "b", "c", "d"].map(|key| scope.spawn(move || store.set(key, "")));
        writers.map(|writer| writer.join()).iter().filter(|ended| ended.is_err()).count()
    });
    assert_eq!(panics, 1);
}

/// Returns a store with the default policy, on three servers.
fn slow_store(max_threads: usize) -> (KeyValueStore, Arc<SlowDisk>) {
    let faults = FaultyDisk::new(Arc::new(MemoryDisk::new()));
    let disk = Arc::new(SlowDisk { faults, state: Arc::default() });
    let mut inner = StoreInner::new(StoreSettings::default(), disk.clone(), None);
    inner.driver.max_threads = max_threads;
    let store = KeyValueStore::start(inner);
    for name in ["a", "b", "c"] {
        store.add_server(name).unwrap();
    }
    disk.state.is_slow.store(true, Relaxed);
    (store, disk)
}

/// Returns the result of each put.
fn write_concurrently(store: &KeyValueStore) -> Vec<Result<(), Error>> {
    let start = &Barrier::new(WRITERS as usize);
    let write = move |writer| -> Vec<_> {
        start.wait();
        (0..PUTS).map(|put| store.set(format!("{writer}:{put}"), "value")).collect()
    };
    thread::scope(|scope| {
        let writers: Vec<_> =
            (0..WRITERS).map(|writer| scope.spawn(move || write(writer))).collect();
        writers.into_iter().flat_map(|writer| writer.join().unwrap()).collect()
    })
}

/// A disk whose fsyncs take so long that every writer can arrive meanwhile.
#[derive(Debug)]
struct SlowDisk {
    faults: FaultyDisk,
    state: Arc<SlowState>,
}

#[derive(Debug, Default)]
struct SlowState {
    is_slow: AtomicBool,
    panics_once: AtomicBool,
    syncs: AtomicU64,
}

impl SlowDisk {
    fn wrap(&self, inner: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        Arc::new(SlowFile { inner, state: Arc::clone(&self.state) })
    }
}

impl Disk for SlowDisk {
    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.wrap(self.faults.create(name)?))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.wrap(self.faults.open(name)?))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.faults.list(dir)
    }

    fn create_dir(&self, dir: &str) -> io::Result<()> {
        self.faults.create_dir(dir)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.faults.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.faults.remove(name)
    }

    fn remove_dir_all(&self, dir: &str) -> io::Result<()> {
        self.faults.remove_dir_all(dir)
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        self.faults.sync_dir(dir)
    }
}

#[derive(Debug)]
struct SlowFile {
    inner: Arc<dyn DiskFile>,
    state: Arc<SlowState>,
}

impl DiskFile for SlowFile {
    fn size(&self) -> io::Result<u64> {
        self.inner.size()
    }

    fn append(&self, bytes: &[u8]) -> io::Result<()> {
        self.inner.append(bytes)
    }

    fn rewrite(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.inner.rewrite(offset, bytes)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.inner.read_at(offset, buffer)
    }

    #[expect(clippy::disallowed_methods, reason = "a slow disk takes real time")]
    fn sync(&self) -> io::Result<()> {
        if self.state.is_slow.load(Relaxed) {
            thread::sleep(Duration::from_millis(20));
        }
        assert!(!self.state.panics_once.swap(false, Relaxed), "the disk's driver has a bug");
        self.state.syncs.fetch_add(1, Relaxed);
        self.inner.sync()
    }

    fn truncate(&self, size: u64) -> io::Result<()> {
        self.inner.truncate(size)
    }
}
