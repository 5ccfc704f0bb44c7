//! Tests that reading ahead saves reads, and never changes a page.

use proptest::prelude::*;

use super::*;
use crate::storage::disk::ReadFault;

const LOW: TokenRange = TokenRange { first: Token(0), last: Token(u64::MAX / 2) };

fn limits(page_keys: usize, read_ahead_bytes: usize) -> Limits {
    Limits { page_keys, read_ahead_bytes, ..Limits::DEFAULT }
}

/// Returns a store with 300 keys in one segment, and its disk.
fn filled() -> (Store, Arc<FaultyDisk>) {
    let disk = Arc::new(FaultyDisk::new(Arc::new(MemoryDisk::new())));
    let (store, _) = open_on(Arc::clone(&disk) as _, options(1 << 20)).unwrap();
    (1..=300).for_each(|number| commit(&store, put(&store, number, &entry(number))));
    (store, disk)
}

/// Reads all pages of `range`, and returns the number of entries.
fn stream(store: &Store, range: TokenRange, limits: &Limits) -> Result<usize, StorageError> {
    let (mut count, mut after) = (0, None);
    loop {
        let (entries, more) = store.stream_page(&[range], after.as_ref(), limits)?;
        count += entries.len();
        after = entries.last().map(|(key, _)| key.clone());
        if !more {
            return Ok(count);
        }
    }
}

#[test]
fn one_read_serves_all_pages() {
    let (store, disk) = filled();
    disk.fail_reads_after(1, ReadFault::Error);
    assert_eq!(stream(&store, TokenRange::ALL, &limits(10, 1 << 20)).unwrap(), 300);

    for too_little in [0, 10_000] {
        disk.fail_reads_after(1, ReadFault::Error);
        assert!(stream(&store, TokenRange::ALL, &limits(10, too_little)).is_err());
    }
}

#[test]
fn new_epoch_frees_the_buffer_of_an_abandoned_stream() {
    let (store, disk) = filled();
    let limits = limits(10, 1 << 20);
    store.stream_page(&[LOW], None, &limits).unwrap();
    disk.fail_reads_after(1, ReadFault::Error);
    assert!(stream(&store, TokenRange::ALL, &limits).is_err(), "another stream has the memory");

    store.raise_epoch(store.epoch().next(), b"topology", Version::ZERO).unwrap();
    disk.fail_reads_after(1, ReadFault::Error);
    assert_eq!(stream(&store, TokenRange::ALL, &limits).unwrap(), 300);
}

#[test]
fn stream_further_on_does_not_take_the_buffer() {
    let (store, disk) = filled();
    let limits = limits(10, 1 << 20);
    let (keys, _) = store.versions(&[TokenRange::ALL], None, 300);
    store.stream_page(&[TokenRange::ALL], None, &limits).unwrap();
    store.stream_page(&[TokenRange::ALL], Some(&keys[200].0), &limits).unwrap();

    disk.fail_reads(ReadFault::Error);
    assert!(store.stream_page(&[TokenRange::ALL], Some(&keys[9].0), &limits).is_ok());
}

#[test]
fn failed_read_ahead_fails_no_page() {
    let disk = MemoryDisk::new();
    let (store, _) = open(&disk, 1 << 20);
    (1..=300).for_each(|number| commit(&store, put(&store, number, &entry(number))));
    let (first_page, _) = store.entries(&[TokenRange::ALL], None, 10, usize::MAX).unwrap();

    // The corrupt record is the first in the WAL, and belongs to a later page.
    assert!(first_page.iter().all(|(found, _)| *found != key(1)));
    let (name, mut bytes) =
        disk.dump().into_iter().find(|(name, _)| name.ends_with(".wal")).unwrap();
    bytes[HEADER_BYTES + 50] ^= 1;
    let file = disk.open(&name).unwrap();
    file.truncate(0).and_then(|()| file.append(&bytes)).unwrap();

    let limits = limits(10, 1 << 20);
    assert_eq!(store.stream_page(&[TokenRange::ALL], None, &limits).unwrap().0, first_page);
    assert!(stream(&store, TokenRange::ALL, &limits).unwrap_err().is_damage());
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 64,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    /// Two streams take turns, repeat pages and restart, between writes, discards and compactions.
    #[test]
    fn pages_are_those_of_the_table(
        steps in prop::collection::vec((0..9_u8, 0..40_u64), 300),
        page_keys in 1..6_usize,
        page_bytes in 1..600_usize,
        read_ahead_bytes in 0..8_000_usize,
    ) {
        let limits = Limits { page_bytes, ..limits(page_keys, read_ahead_bytes) };
        let (store, _) = open(&MemoryDisk::new(), 512);
        let mut streams = [([LOW], None), ([TokenRange::ALL], None)];
        for (time, (dice, number)) in (1..).zip(steps) {
            match dice {
                0..=2 => commit(&store, put(&store, number, &entry(time))),
                3 => commit(&store, put(&store, number, &tombstone(time))),
                4 => drop(
                    store
                        .discard(store.epoch(), &[TokenRange::single(key(number).token())])
                        .unwrap(),
                ),
                5 => store.maintain(Time(time)).unwrap(),
                _ => {
                    let (ranges, after) = &mut streams[number as usize % 2];
                    let (entries, more) =
                        store.stream_page(ranges, after.as_ref(), &limits).unwrap();
                    let last = if more { entries.last().map(|(key, _)| key.clone()) } else { None };
                    prop_assert_eq!(
                        (entries, more),
                        store.entries(ranges, after.as_ref(), page_keys, page_bytes).unwrap()
                    );
                    if number > 5 {
                        *after = last;
                    }
                }
            }
        }
    }
}
