//! Runs many threads on few keys and tiny segments, then checks the WAL that they wrote.

use std::sync::atomic::{AtomicBool, AtomicUsize};

use super::*;
use crate::types::rng::Rng;
use crate::types::testing::wait_until;

const THREADS: u32 = 8;
const STEPS: u64 = 12_000;
const KEYS: u64 = 40;

/// Puts a key with a version unique to `thread`.
fn write(store: &Store, thread: u32, random: &mut Rng, step: u64) -> Option<(u64, Version)> {
    let number = random.below(KEYS);
    let version = Version { time: Time(1_000 + step), coordinator: NodeId(thread), counter: 0 };
    let value = (random.below(6) > 0).then(|| value(u64::from(thread) * STEPS + step, 20));
    let put = store.put(store.epoch(), &key(number), &Entry::new(value, version, None));
    let staged = match put {
        Ok(PutResult::Applied { position, .. }) => Some(position),
        Ok(PutResult::Superseded { staged, .. }) => staged,
        Err(StoreRefusal::Epoch(_) | StoreRefusal::BelowFloor(_)) => return None,
        Err(StoreRefusal::Wal(error)) => panic!("{error}"),
    };
    if let Some(position) = staged
        && random.below(4) == 0
    {
        store.commit(position).unwrap();
    }
    Some((number, version))
}

/// Runs the threads. Each compacts occasionally, or there would be hundreds of segments.
fn run(store: &Store, act: impl Fn(u32, &mut Rng, u64) + Sync) {
    std::thread::scope(|scope| {
        for thread in 0..THREADS {
            let act = &act;
            scope.spawn(move || {
                let mut random = Rng::from_seed(u64::from(thread));
                for step in 0..STEPS {
                    act(thread, &mut random, step);
                    if random.below(8) == 0 {
                        store.maintain(Time(step * 1_000)).unwrap();
                    }
                }
            });
        }
    });
    // Most puts were not committed, so a kill would lose the latest ones.
    store.wal.write().unwrap();
    // The number of segments left depends on the interleaving. Without compaction, all would
    // remain.
    let segments = store.wal.segments();
    let begun = segments.last().unwrap().segment;
    assert!(segments.len() < begun as usize / 2, "{} of {begun} segments are left", segments.len());
}

#[test]
fn versions_are_monotonic_under_concurrent_compactions() {
    let disk = MemoryDisk::new();
    let (store, _) = open(&disk, 4_096);
    let reads = AtomicUsize::new(0);
    run(&store, |thread, random, step| {
        let Some((number, written)) = write(&store, thread, random, step) else {
            panic!("refused")
        };
        let seen = store.version(Epoch(0), &key(number)).unwrap().found;
        let read = get(&store, number).map(|entry| entry.version);
        reads.fetch_add(1, Ordering::Relaxed);
        assert!(Some(written) <= seen, "{written} then {seen:?} then {read:?}");
        assert!(seen <= read, "{written} then {seen:?} then {read:?}");
    });
    assert_eq!(store.stats().reads, reads.into_inner() as u64);
    assert_sound(&store);

    let before = contents(&store);
    let (store, _) = open(&disk.after_kill(), 4_096);
    assert_eq!(contents(&store), before);
}

/// Epoch changes, discards and floors race with puts, reads and compactions.
#[test]
fn log_matches_table_after_concurrent_operations() {
    let disk = MemoryDisk::new();
    let (store, _) = open(&disk, 4_096);
    run(&store, |thread, random, step| {
        write(&store, thread, random, step);
        let number = random.below(KEYS);
        match store.get(store.epoch(), &key(number), CacheMode::Fill) {
            Ok(_) | Err(StoreRefusal::Epoch(_)) => {}
            Err(refusal) => panic!("{refusal:?}"),
        }
        let range = TokenRange { first: key(number).token(), last: Token(u64::MAX) };
        match random.below(100) {
            0 => drop(store.discard(store.epoch(), &[range])),
            1 => drop(store.raise_floor(store.epoch(), &[range], version(900 + step))),
            2 => {
                let next = Epoch(store.epoch().0 + 1);
                store.raise_epoch(next, b"next", version(step)).unwrap();
            }
            3 => drop(contents(&store)),
            _ => {}
        }
    });
    assert_sound(&store);

    let before = contents(&store);
    let (store, _) = open(&disk.after_kill(), 4_096);
    assert_eq!(contents(&store), before);
    assert_sound(&store);
}

/// After an epoch is raised, no put of an older epoch is applied.
#[test]
fn raise_epoch_fences_concurrent_puts() {
    let (store, _) = open(&MemoryDisk::new(), 1 << 20);
    let (stop, puts) = (AtomicBool::new(false), AtomicUsize::new(0));
    std::thread::scope(|scope| {
        for thread in 0..3 {
            let (store, stop, puts) = (&store, &stop, &puts);
            scope.spawn(move || {
                for step in 1.. {
                    let version =
                        Version { time: Time(step), coordinator: NodeId(thread), counter: 0 };
                    let put = Entry::new(Some(value(step, 3)), version, None);
                    let _ = store.put(store.epoch(), &key(step % 64), &put);
                    puts.fetch_add(1, Ordering::Relaxed);
                    if stop.load(Ordering::Relaxed) {
                        return;
                    }
                }
            });
        }
        for epoch in 1..200 {
            let enough = puts.load(Ordering::Relaxed) + 30;
            while puts.load(Ordering::Relaxed) < enough {
                std::thread::yield_now();
            }
            store.raise_epoch(Epoch(epoch), b"", Version::ZERO).unwrap();
        }
        stop.store(true, Ordering::Relaxed);
    });

    // A put applied after its epoch ended would appear in the WAL after the next topology.
    store.sync().unwrap();
    let mut epoch = Epoch(0);
    let check = &mut |_: Location, record: Record| {
        match record.body {
            RecordBody::Topology { .. } => epoch = record.epoch,
            RecordBody::Version { .. } => assert_eq!(record.epoch, epoch),
            _ => {}
        };
    };
    store.wal.scan(check).unwrap();
    assert_sound(&store);
}

/// A shard accepts puts until the discard reaches it. If the record for that shard were logged
/// earlier, a replay would keep puts that the discard dropped.
#[test]
fn discard_is_logged_shard_by_shard() {
    let (store, _) = open(&MemoryDisk::new(), 1 << 20);
    for number in 0..KEYS {
        put(&store, number, &entry(10));
    }
    let last = TokenRange { first: Token(3 << 62), last: Token(u64::MAX) };

    std::thread::scope(|scope| {
        let held_up = store.table.lock(last.last);
        let discard = scope.spawn(|| store.discard(Epoch(0), &[TokenRange::ALL]).map(|_| ()));
        wait_until("the discard passes the middle", || {
            store.table.lock(Token(2 << 62)).keys() == 0
        });

        store.sync().unwrap();
        let check = &mut |_: Location, record: Record| {
            if let RecordBody::Discard { ranges, .. } = record.body {
                assert!(ranges.iter().all(|range| range.last < last.first), "{ranges:?}");
            }
        };
        store.wal.scan(check).unwrap();
        assert!(held_up.keys() > 0);

        drop(held_up);
        discard.join().unwrap().unwrap();
    });

    assert_eq!(store.stats().keys, 0);
    assert_sound(&store);
}
