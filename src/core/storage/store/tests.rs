//! Tests the store on in-memory disks. Segments are tiny, so rolls and compactions are frequent.

use super::*;
use crate::storage::disk::{FaultyDisk, MemoryDisk};
use crate::storage::record::Record;
use crate::storage::wal::SyncPolicy;
use crate::types::{NodeId, Token};

mod compaction;
mod contract;
mod crash;
mod model;
mod read_ahead;
mod threads;

fn key(number: u64) -> Key {
    Key::new(format!("key{number}").into_bytes()).unwrap()
}

fn version(time: u64) -> Version {
    Version { time: Time(time), coordinator: NodeId(1), counter: 0 }
}

fn value(number: u64, length: usize) -> Value {
    let mut bytes = format!("{number}-").into_bytes();
    bytes.resize(length.max(1), b'.');
    bytes.into()
}

/// Returns an entry whose value is derived from its version.
fn entry(time: u64) -> Entry {
    Entry::new(Some(value(time, 8)), version(time), None)
}

fn tombstone(time: u64) -> Entry {
    Entry::new(None, version(time), None)
}

fn options(segment_bytes: u32) -> StoreOptions {
    let wal = WalOptions { sync: SyncPolicy::Interval, segment_bytes, ..WalOptions::default() };
    StoreOptions { wal, cache: CacheLimit::Entries(5), shards: 4 }
}

fn identity() -> WalIdentity {
    WalIdentity { directory: "node1".to_owned(), uid: 7 }
}

fn open_on(
    disk: Arc<dyn Disk>,
    options: StoreOptions,
) -> Result<(Store, RecoveredState), StorageError> {
    Store::open(disk, identity(), options)
}

fn open(disk: &MemoryDisk, segment_bytes: u32) -> (Store, RecoveredState) {
    open_on(Arc::new(disk.clone()), options(segment_bytes)).unwrap()
}

fn put(store: &Store, number: u64, entry: &Entry) -> PutResult {
    store.put(store.epoch(), &key(number), entry).unwrap()
}

fn commit(store: &Store, applied: PutResult) {
    if let PutResult::Applied { position, .. } = applied {
        store.commit(position).unwrap();
    }
}

fn get(store: &Store, number: u64) -> Option<Entry> {
    store.get(store.epoch(), &key(number), CacheMode::Fill).unwrap().found
}

/// Reads all entries of the store.
fn contents(store: &Store) -> Vec<(Key, Entry)> {
    let (entries, more) = store.entries(&[TokenRange::ALL], None, usize::MAX, usize::MAX).unwrap();
    assert!(!more);
    entries
}

fn assert_sound(store: &Store) {
    assert_eq!(store.verify().unwrap(), []);
}

/// Runs all due compactions and returns how many finished. Time is frozen, so no periodic fsync
/// runs.
fn compact_all(store: &Store) -> usize {
    let mut compactions = 0;
    for _ in 0..10_000 {
        let before = store.wal.segments();
        store.maintain(Time(0)).unwrap();
        let idle = store.compacting.lock().unwrap().running.is_none();
        if idle && store.wal.segments() == before {
            return compactions;
        }
        compactions += usize::from(idle);
    }
    panic!("compaction does not terminate");
}

fn upper_half() -> TokenRange {
    TokenRange { first: Token(1 << 63), last: Token(u64::MAX) }
}

/// Returns coin flips that cycle through the bits of `seed`.
fn coin(seed: u64) -> impl FnMut() -> bool {
    let mut bits = seed;
    move || {
        bits = bits.rotate_right(1);
        bits & 1 == 1
    }
}
