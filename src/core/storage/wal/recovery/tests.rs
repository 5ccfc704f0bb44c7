//! Tests recovery from truncation, bit flips and crashes during recovery, and WALs that recovery
//! must reject.

use std::sync::Arc;

use crate::storage::StorageError;
use crate::storage::disk::{Disk, FaultyDisk, MemoryDisk, ReadFault};
use crate::storage::record::{self, HEADER_BYTES, Record, SegmentHeader};
use crate::storage::wal::testing::{
    UID, all_bodies, bodies, body, crash_states, durable, identity, open, open_on, options,
    recover_prefix, written,
};
use crate::storage::wal::{SyncPolicy, TornTail, Wal, WalIdentity, WalOptions};
use crate::types::Epoch;

mod damage;
mod prefix;

fn one_segment() -> WalOptions {
    options(SyncPolicy::Interval, 1 << 20)
}

/// The name of the `number`th segment of the WAL on `disk`, from zero.
fn segment(disk: &MemoryDisk, number: usize) -> String {
    disk.dump().into_keys().filter(|name| name.ends_with(".wal")).nth(number).unwrap()
}

fn last_segment(disk: &MemoryDisk) -> String {
    disk.dump().into_keys().rfind(|name| name.ends_with(".wal")).unwrap()
}

/// A copy of `disk` in which a file holds `bytes`.
fn with_file(disk: &MemoryDisk, name: &str, bytes: &[u8]) -> MemoryDisk {
    let copy = disk.after_kill();
    copy.plant(name, bytes);
    copy
}

/// A copy of `disk` without a file.
fn without_file(disk: &MemoryDisk, name: &str) -> MemoryDisk {
    let copy = disk.after_kill();
    copy.remove(name).unwrap();
    copy.sync_dir("node1").unwrap();
    copy
}

fn error(disk: &MemoryDisk, options: WalOptions) -> StorageError {
    open(disk, options).map(|(_, recovered, _)| recovered).unwrap_err()
}

/// Checks that opening fails with `code` and changes nothing.
fn is_refused(context: &str, disk: &MemoryDisk, code: &str) {
    let before = disk.dump();
    let error = error(disk, one_segment());
    assert_eq!(error.code(), code, "{context}: {error}");
    assert_eq!(disk.dump(), before, "{context}: a refusal changed something");
}

/// The records of a WAL of one segment, and where each ends.
fn ends(disk: &MemoryDisk) -> Vec<(u32, Record)> {
    let (_, _, replayed) = open(&disk.after_kill(), one_segment()).unwrap();
    replayed.into_iter().map(|(at, record)| (at.offset + at.length, record)).collect()
}

/// The oracle for telling a torn write from corruption (WAL-5), independent of the implementation.
/// In one segment, records 1 to `good` and `behind` are valid and `good + 1` is not. Returns the
/// records kept, or a rejection.
fn expected(good: u64, behind: impl IntoIterator<Item = u64>) -> Result<u64, &'static str> {
    if behind.into_iter().any(|synced| synced > good) { Err("KV-E101") } else { Ok(good) }
}

/// WAL-1: a WAL truncated at any byte recovers the records before that byte. Only later records
/// show that a record was synced, so a truncated WAL looks like one that was never longer.
#[test]
fn truncated_log_keeps_complete_records() {
    let disk = written(40, 1 << 20, &[12, 30]);
    let (name, ends) = (segment(&disk, 0), ends(&disk));
    let bytes = &disk.dump()[&name];

    for cut in 0..bytes.len() {
        let image = with_file(&disk, &name, &bytes[..cut]);
        if cut < HEADER_BYTES {
            is_refused(&format!("cut at {cut}"), &image, "KV-E101");
            continue;
        }

        let kept = ends.iter().take_while(|(end, _)| *end as usize <= cut).count() as u64;
        let good = if kept == 0 { HEADER_BYTES as u32 } else { ends[kept as usize - 1].0 };
        let (_, recovered, replayed) = open(&image, one_segment()).unwrap();
        assert_eq!(bodies(&replayed), all_bodies(kept), "cut at {cut}");

        let torn = cut as u64 - u64::from(good);
        assert_eq!(
            recovered.torn,
            (torn > 0).then_some(TornTail { bytes: torn, after: kept, is_one_record: true }),
            "cut at {cut}"
        );
        assert_eq!((recovered.records, recovered.last_sequence), (kept, kept));
        assert_eq!(
            image.dump()[&name],
            bytes[..good as usize],
            "cut at {cut}: and the file is cut to match"
        );
        assert_eq!(image.after_power_loss().dump(), image.dump(), "cut at {cut}: durably");
    }
}

#[test]
fn truncated_closed_segment_is_refused() {
    let disk = written(40, 400, &[]);
    let (wal, _, replayed) = open(&disk.after_kill(), one_segment()).unwrap();

    for (number, info) in wal.segments()[..3].iter().enumerate() {
        let name = segment(&disk, number);
        let bytes = &disk.dump()[&name];
        for cut in 0..bytes.len() {
            // A truncation at a record boundary shows up as missing records.
            let is_boundary = replayed
                .iter()
                .any(|(at, _)| at.segment == info.segment && at.offset == cut as u32);
            let code = if is_boundary { "KV-E102" } else { "KV-E101" };
            is_refused(&format!("cut at {cut}"), &with_file(&disk, &name, &bytes[..cut]), code);
        }
    }
}

/// Flips every bit. Corruption is not mistaken for a torn write (WAL-5): the WAL is rejected if the
/// bit is in the header, or if a later record shows that the corrupt record was synced.
#[test]
fn bit_flip_is_truncated_unless_synced() {
    for syncs in [&[][..], &[5, 9], &[3, 6, 12]] {
        let disk = written(12, 1 << 20, syncs);
        let (name, ends) = (segment(&disk, 0), ends(&disk));
        let bytes = disk.dump()[&name].clone();

        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let image = with_file(&disk, &name, &flipped);
            let context = format!("bit {bit}, synced at {syncs:?}");

            if bit / 8 < HEADER_BYTES {
                is_refused(&context, &image, "KV-E101");
                continue;
            }

            let good = ends.iter().take_while(|(end, _)| *end as usize <= bit / 8).count() as u64;
            let behind = ends.iter().skip(good as usize + 1).map(|(_, record)| record.synced);
            match expected(good, behind) {
                Err(code) => is_refused(&context, &image, code),
                Ok(kept) => {
                    let (_, recovered, replayed) = open(&image, one_segment()).unwrap();
                    assert_eq!(bodies(&replayed), all_bodies(kept), "{context}");
                    assert_eq!(recovered.torn.map(|torn| torn.after), Some(kept), "{context}");
                }
            }
        }
    }
}

#[test]
fn bit_flip_in_closed_segment_is_refused() {
    let disk = written(20, 400, &[]);
    let name = segment(&disk, 0);
    let bytes = disk.dump()[&name].clone();
    for bit in HEADER_BYTES * 8..bytes.len() * 8 {
        let mut flipped = bytes.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        is_refused(&format!("bit {bit}"), &with_file(&disk, &name, &flipped), "KV-E101");
    }
}

/// Tries holes of every position and length. Zeroed records are truncated unless a later record
/// shows that they were synced (WAL-5). A WAL with records removed from its middle is always
/// rejected.
#[test]
fn hole_is_truncated_unless_synced() {
    let disk = written(14, 1 << 20, &[4, 9]);
    let (name, ends) = (segment(&disk, 0), ends(&disk));
    let bytes = disk.dump()[&name].clone();
    let start = |index: usize| if index == 0 { HEADER_BYTES } else { ends[index - 1].0 as usize };

    for first in 0..ends.len() {
        for last in first..ends.len() {
            let (from, to) = (start(first), ends[last].0 as usize);
            let behind = || ends.iter().skip(last + 1).map(|(_, record)| record.synced);
            let expected = expected(first as u64, behind());
            let zeros = [&bytes[..from], &vec![0; to - from], &bytes[to..]].concat();
            let context = format!("records {} to {} zeroed", first + 1, last + 1);

            match expected {
                Err(code) => is_refused(&context, &with_file(&disk, &name, &zeros), code),
                Ok(kept) => {
                    let (_, _, replayed) =
                        open(&with_file(&disk, &name, &zeros), one_segment()).unwrap();
                    assert_eq!(bodies(&replayed), all_bodies(kept), "{context}");
                }
            }

            if last + 1 < ends.len() {
                let joined = [&bytes[..from], &bytes[to..]].concat();
                is_refused(
                    &format!("{context}: taken out"),
                    &with_file(&disk, &name, &joined),
                    "KV-E101",
                );
            }
        }
    }
}

/// WAL-2: recovery itself may crash at any step, repeatedly.
#[test]
fn recovery_survives_repeated_crashes() {
    let torn = {
        let disk = written(30, 400, &[]);
        let name = last_segment(&disk);
        let bytes = disk.dump()[&name].clone();
        with_file(&disk, &name, &bytes[..bytes.len() - 5])
    };
    let leftovers = with_file(&torn, "node1/00000000000000000031.tmp", b"kvsim");
    let found = bodies(&open(&leftovers.after_kill(), one_segment()).unwrap().2);
    assert_eq!(found, all_bodies(29));

    for (what, start, expected) in [
        ("new", MemoryDisk::new(), all_bodies(0)),
        ("sound", durable(&written(30, 400, &[])), all_bodies(30)),
        ("torn", durable(&leftovers), found),
    ] {
        let reopen = |disk: Arc<FaultyDisk>| open_on(disk, one_segment()).map(|_| ());
        for (context, image) in crash_states(&start, reopen, reopen, 3) {
            let opened = open(&image, one_segment());
            let (_, _, replayed) =
                opened.unwrap_or_else(|error| panic!("{what}, {context}: {error}"));
            assert_eq!(bodies(&replayed), expected, "{what}, {context}");
        }
    }
}

/// A read error must not be mistaken for the end of the WAL.
#[test]
fn read_error_fails_open_without_changes() {
    let disk = written(20, 400, &[]);
    let last = last_segment(&disk);
    let bytes = disk.dump()[&last].clone();
    disk.plant(&last, &bytes[..bytes.len() - 1]);
    let before = disk.dump();

    for (fault, code) in [(ReadFault::Error, "KV-E123"), (ReadFault::Short, "KV-E101")] {
        let faulty = Arc::new(FaultyDisk::new(Arc::new(disk.clone())));
        let mut refused = 0;
        loop {
            faulty.fail_reads_after(refused, fault);
            match open_on(Arc::clone(&faulty) as Arc<dyn Disk>, one_segment()) {
                Err(error) => assert_eq!(error.code(), code, "{error}"),
                Ok((.., replayed)) => {
                    assert_eq!(bodies(&replayed), all_bodies(19));
                    break;
                }
            }
            assert_eq!(disk.dump(), before, "read {refused}");
            refused += 1;
        }

        let segments = before.keys().filter(|name| name.ends_with(".wal")).count() as u64;
        assert_eq!(
            refused,
            segments * 2 + 2,
            "headers, records, the search behind the torn one, the unproven end"
        );

        disk.plant(&last, &before[&last]);
    }
}

#[test]
fn large_records_replay_across_read_windows() {
    let disk = MemoryDisk::new();
    // The records share a segment, so that each large one begins in the middle of a window.
    let (wal, ..) = open(&disk, options(SyncPolicy::Interval, 8 << 20)).unwrap();
    let large = |number: u64| record::RecordBody::Topology {
        encoded: vec![number as u8; 700_000 + number as usize],
    };
    for number in 1..=9 {
        wal.append(Epoch(1), &large(number)).unwrap();
        wal.append(Epoch(1), &body(number)).unwrap();
    }
    wal.sync().unwrap();
    let (_, _, replayed) = open(&disk, one_segment()).unwrap();
    assert!(
        bodies(&replayed).into_iter().eq((1..=9).flat_map(|number| [large(number), body(number)]))
    );
}
