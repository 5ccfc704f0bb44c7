//! Triggers each recovery error with corrupt or misplaced files.

use super::*;
use crate::storage::disk::SyncFault;
use crate::types::rng::Rng;

fn header(first: u64, compacted_upto: Option<u64>) -> SegmentHeader {
    SegmentHeader { compacted_upto, ..SegmentHeader::after(UID, first - 1, Epoch(0)) }
}

/// Encodes a segment whose records have these sequence numbers.
fn made(header: SegmentHeader, sequences: impl IntoIterator<Item = u64>) -> Vec<u8> {
    let mut bytes = header.encode().to_vec();
    let seed = record::seed(header.uid, header.first_sequence);
    for sequence in sequences {
        record::encode(&mut bytes, seed, sequence, 0, Epoch(0), &body(sequence));
    }
    if header.has_trailer() {
        bytes.extend(record::trailer(seed, bytes.len() as u32));
    }
    bytes
}

fn planted(files: &[(&str, Vec<u8>)]) -> MemoryDisk {
    let disk = MemoryDisk::new();
    for (name, bytes) in files {
        disk.plant(&format!("node1/{name}"), bytes);
    }
    disk
}

const FIRST: &str = "00000000000000000001.wal";
const THIRD: &str = "00000000000000000003.wal";
const FIFTH: &str = "00000000000000000005.wal";

#[test]
fn mid_log_damage_reports_file_and_offset() {
    let disk = written(12, 1 << 20, &[9]);
    let (name, ends) = (segment(&disk, 0), ends(&disk));
    let mut bytes = disk.dump()[&name].clone();
    bytes[ends[4].0 as usize + 30] ^= 1;
    is_refused("flipped", &with_file(&disk, &name, &bytes), "KV-E101");
    let shown = error(&with_file(&disk, &name, &bytes), one_segment());
    insta::assert_snapshot!(
        shown,
        @"KV-E101 node1/00000000000000000001.wal is corrupt at byte 385 (the record's checksum \
          does not match; a record 206 bytes later shows that it was synced)"
    );
}

#[test]
fn missing_segment_reports_sequence_number() {
    let disk = written(40, 400, &[]);
    for number in 0..3 {
        is_refused("removed", &without_file(&disk, &segment(&disk, number)), "KV-E102");
    }
    insta::assert_snapshot!(
        error(&without_file(&disk, &segment(&disk, 1)), one_segment()),
        @"KV-E102 the log of node1 is missing a segment after record 5; nothing was changed"
    );
    let empty = without_file(&written(5, 1 << 20, &[]), "node1/00000000000000000001.wal");
    assert_eq!(
        open(&empty, one_segment()).unwrap().1.records,
        0,
        "a log without a file is a new log"
    );
}

#[test]
fn overlapping_segments_are_refused() {
    let disk =
        planted(&[(FIRST, made(header(1, None), 1..=4)), (THIRD, made(header(3, None), 3..=4))]);
    is_refused("overlap", &disk, "KV-E101");
    let disk =
        planted(&[(FIRST, made(header(1, None), 1..=4)), (THIRD, made(header(3, None), []))]);
    is_refused("overlap of nothing", &disk, "KV-E101");
}

#[test]
fn misnamed_segment_is_refused() {
    let disk =
        planted(&[(FIRST, made(header(1, None), 1..=2)), (THIRD, made(header(5, None), 5..=6))]);
    is_refused("renamed", &disk, "KV-E101");
}

#[test]
fn foreign_files_are_refused() {
    for (name, bytes) in [
        (
            FIRST,
            b"hello, I am somebody's letter and no log at all; I am longer than a header, too."
                .to_vec(),
        ),
        (FIRST, b"hello".to_vec()),
        (FIFTH, noise(5_000)),
        // Records from another WAL or segment prove nothing.
        (FIRST, [noise(5_000), made(SegmentHeader { uid: 7, ..header(1, None) }, 1..=3)].concat()),
        (FIRST, [noise(5_000), made(header(3, None), 3..=4)].concat()),
        ("notes.txt", Vec::new()),
        ("00000000000000000000.wal", Vec::new()),
        ("99999999999999999999.wal", Vec::new()),
        ("0000000000000000001.wal", Vec::new()),
        ("00000000000000000001.wal.damaged-", Vec::new()),
        ("00000000000000000001.wal.damaged-x", Vec::new()),
        ("other.tmp", Vec::new()),
        ("deeper/00000000000000000001.wal", Vec::new()),
    ] {
        let disk = written(3, 1 << 20, &[]);
        disk.plant(&format!("node1/{name}"), &bytes);
        is_refused(name, &disk, "KV-E103");

        let before = disk.dump();
        assert_eq!(
            error(&disk, recover_prefix()).code(),
            "KV-E103",
            "{name}: not for --recover prefix either"
        );
        assert_eq!(disk.dump(), before, "{name}");
    }
}

fn noise(length: usize) -> Vec<u8> {
    let mut rng = Rng::from_seed(1);
    (0..length).map(|_| rng.next_u64() as u8).collect()
}

/// The WAL has a compacted segment, a long one, a short one, and a last one without records.
#[test]
fn overwritten_header_is_damage() {
    let segments =
        [(1, Some(4), 2..4), (5, None, 5..205), (205, None, 205..207), (207, None, 207..207)];
    let sound = MemoryDisk::new();
    for (first, upto, sequences) in segments.clone() {
        sound.plant(&format!("node1/{first:020}.wal"), &made(header(first, upto), sequences));
    }

    for (number, (first, ..)) in segments.into_iter().enumerate() {
        let name = segment(&sound, number);
        let intact = sound.dump().remove(&name).unwrap();
        let all = intact.len();
        let mut damages = vec![(0, vec![0; all]), (0, vec![b'x'; 12 + 8])];
        for (at, length) in
            [(0, 16), (4, 16), (8, 16), (12, 16), (0, HEADER_BYTES), (0, 512), (0, 4_096)]
        {
            let length = length.min(all);
            damages.extend(
                [vec![0; length], vec![0xff; length], noise(length)].map(|bytes| (at, bytes)),
            );
        }

        for (at, garbage) in damages {
            let context = format!("{} bytes of {:#x} at {at} of {name}", garbage.len(), garbage[0]);
            let mut bytes = intact.clone();
            bytes[at..at + garbage.len()].copy_from_slice(&garbage);
            let disk = with_file(&sound, &name, &bytes);
            is_refused(&context, &disk, "KV-E101");

            let (_, recovered, replayed) = open(&disk, recover_prefix()).unwrap();
            assert_eq!(disk.dump()[&recovered.set_aside.unwrap()], bytes, "{context}");
            let loss = replayed.iter().find(|(_, record)| record.sequence == first).unwrap();
            assert_eq!(
                loss.1.body,
                record::RecordBody::Recovering { lost: record::LostData::Synced },
                "{context}"
            );
        }
    }
}

#[test]
fn newer_format_is_refused() {
    let mut newer = made(header(1, None), 1..=2);
    newer[8] = 6;

    // A newer kvsim has computed its own checksum. With ours, the version would be a flipped bit.
    newer[HEADER_BYTES - 1] ^= 1;
    let disk = planted(&[(FIRST, newer)]);
    is_refused("newer", &disk, "KV-E104");
    assert_eq!(error(&disk, recover_prefix()).code(), "KV-E104");

    insta::assert_snapshot!(
        error(&disk, one_segment()),
        @"KV-E104 node1/00000000000000000001.wal has format version 6, but this kvsim supports \
          only up to 5"
    );
}

#[test]
fn log_of_other_node_is_refused() {
    let disk = written(3, 1 << 20, &[]);
    let before = disk.dump();
    let identity = WalIdentity { uid: 7, ..identity() };
    let opened = Wal::open(Arc::new(disk.clone()), identity, recover_prefix(), &mut |_, _| {});
    let error = opened.map(|_| ()).unwrap_err();
    assert_eq!(disk.dump(), before);

    insta::assert_snapshot!(
        error,
        @"KV-E105 node1/00000000000000000001.wal belongs to another log (its id is \
          0123456789abcdef, not 0000000000000007)"
    );
}

/// The record is from the same node, but each segment has its own checksum seed.
#[test]
fn record_from_other_segment_is_dropped() {
    let mut bytes = made(header(3, None), []);
    record::encode(&mut bytes, record::seed(UID, 1), 3, 2, Epoch(0), &body(3));
    let disk = planted(&[(FIRST, made(header(1, None), 1..=2)), (THIRD, bytes)]);
    let (_, recovered, replayed) = open(&disk, one_segment()).unwrap();
    assert_eq!((replayed.len(), recovered.torn.map(|torn| torn.after)), (2, Some(2)));
}

/// A torn tail may be several records, or garbage. It is reported as one record only if it can be
/// one.
#[test]
fn torn_tail_distinguishes_single_record() {
    let whole = made(header(1, None), 1..=2).len();
    let mut first_gone = made(header(1, None), 1..=5);
    let length = made(header(1, None), 1..=3).len() - whole;
    first_gone[whole] ^= 1;
    let mut no_length = first_gone.clone();
    no_length[whole + 8..whole + 12].fill(0xff);

    for (what, bytes, is_one_record) in [
        ("several records behind a bad one", first_gone.clone(), false),
        ("the bad one alone", first_gone[..whole + length].to_vec(), true),
        ("and a byte", first_gone[..whole + length + 1].to_vec(), false),
        ("a part of a frame", first_gone[..whole + 9].to_vec(), true),
        ("a length that no record has", no_length, false),
    ] {
        let torn = TornTail { bytes: (bytes.len() - whole) as u64, after: 2, is_one_record };
        let (_, recovered, _) = open(&planted(&[(FIRST, bytes)]), one_segment()).unwrap();
        assert_eq!(recovered.torn, Some(torn), "{what}");
    }
}

/// Recovery validates a compacted segment before it removes the inputs.
#[test]
fn damaged_compacted_segment_is_refused() {
    let good = made(header(1, Some(4)), [2, 3]);
    let second = made(header(3, None), 3..=4);
    let third = made(header(5, None), 5..=6);
    let sound = planted(&[(FIRST, good.clone()), (THIRD, second.clone()), (FIFTH, third.clone())]);
    let (_, recovered, replayed) = open(&sound, one_segment()).unwrap();
    assert!(replayed.iter().map(|(_, record)| record.sequence).eq([2, 3, 5, 6]));
    assert_eq!(recovered.last_sequence, 6);
    assert_eq!(
        sound.list("node1").unwrap(),
        [FIRST, &FIFTH.replace(".wal", ".newest"), FIFTH],
        "the input that was left is removed"
    );

    let short = [(FIRST, made(header(1, Some(3)), [2])), (THIRD, made(header(3, None), [3]))];
    let (_, _, replayed) = open(&planted(&short), one_segment()).unwrap();
    assert!(
        replayed.iter().map(|(_, record)| record.sequence).eq([2]),
        "an input of one record is an input"
    );

    let mut flipped = good.clone();
    flipped[good.len() - record::TRAILER_BYTES - 1] ^= 1;
    for (what, compacted) in [
        ("flipped", flipped.clone()),
        ("cut", good[..good.len() - 1].to_vec()),
        ("out of order", made(header(1, Some(4)), [3, 2])),
        ("twice", made(header(1, Some(4)), [2, 2])),
        ("beyond its range", made(header(1, Some(4)), [2, 5])),
    ] {
        let disk = planted(&[(FIRST, compacted), (THIRD, second.clone()), (FIFTH, third.clone())]);
        is_refused(what, &disk, "KV-E107");
    }
    let alone = planted(&[(FIRST, flipped)]);
    is_refused("nothing is torn off a compacted segment", &alone, "KV-E107");
    insta::assert_snapshot!(
        error(&alone, one_segment()),
        @"KV-E107 the compacted segment node1/00000000000000000001.wal is corrupt at byte 126 (the \
          record's checksum does not match); nothing was changed"
    );
}

/// `--recover prefix` keeps the whole records, and the next start accepts what is left.
#[test]
fn compacted_segment_cut_anywhere_is_damage() {
    let whole = made(header(1, Some(4)), [2, 3]);
    let ends = [2, 3].map(|last| made(header(1, None), 2..=last).len());
    let cut_at =
        |cut| planted(&[(FIRST, whole[..cut].to_vec()), (FIFTH, made(header(5, None), 5..=6))]);
    for cut in HEADER_BYTES..whole.len() {
        let disk = cut_at(cut);
        is_refused(&format!("cut at {cut}"), &disk, "KV-E107");

        let (wal, recovered, replayed) = open(&disk, recover_prefix()).unwrap();
        assert_eq!(
            recovered.records as usize,
            ends.iter().filter(|end| **end <= cut).count(),
            "cut at {cut}"
        );
        assert_eq!(disk.dump()[&recovered.set_aside.unwrap()], whole[..cut]);
        assert!(
            bodies(&replayed)
                .contains(&record::RecordBody::Recovering { lost: record::LostData::Synced })
        );
        wal.scan(&mut |_, _| {}).unwrap();
        assert_eq!(
            bodies(&open(&disk.after_power_loss(), one_segment()).unwrap().2),
            bodies(&replayed)
        );
    }
    insta::assert_snapshot!(
        error(&cut_at(ends[0]), one_segment()),
        @"KV-E107 the compacted segment node1/00000000000000000001.wal is corrupt at byte 126 (the \
          file is truncated); nothing was changed"
    );
}

#[test]
fn older_format_is_refused() {
    for (version, compacted_upto) in [(1, None), (2, None), (3, None), (4, Some(4))] {
        let mut old = made(header(1, compacted_upto), 1..=2);
        record::tests::set_version(&mut old, version);
        let disk = planted(&[(FIRST, old)]);
        is_refused("older", &disk, "KV-E104");
        assert!(matches!(error(&disk, recover_prefix()), StorageError::Older { .. }));
    }
}

#[test]
fn reopen_never_appends_to_compacted_segment() {
    let disk = planted(&[(FIRST, made(header(1, Some(4)), [2, 3]))]);
    let (wal, recovered, _) = open(&disk, one_segment()).unwrap();
    assert_eq!(recovered.last_sequence, 4);
    let at = wal.append(Epoch(0), &body(5)).unwrap();
    assert_eq!(wal.read(at).unwrap().sequence, 5);
    assert_eq!(disk.list("node1").unwrap(), [FIRST, &FIFTH.replace(".wal", ".newest"), FIFTH]);
    let (_, _, replayed) = open(&disk, one_segment()).unwrap();
    assert!(replayed.iter().map(|(_, record)| record.sequence).eq([2, 3, 5]));
}

/// A complete record with a valid checksum is not torn, so an invalid body is corruption even at
/// the end of the WAL.
#[test]
fn invalid_last_record_is_refused() {
    let mut bytes = made(header(1, None), 1..=2);
    let start = bytes.len();
    record::encode(
        &mut bytes,
        record::seed(UID, 1),
        3,
        0,
        Epoch(0),
        &record::RecordBody::Recovering { lost: record::LostData::Synced },
    );
    *bytes.last_mut().unwrap() = 9;
    record::seal(&mut bytes[start..], record::seed(UID, 1));
    is_refused("nonsense", &planted(&[(FIRST, bytes)]), "KV-E101");
}

#[test]
fn stale_temp_files_are_removed() {
    let disk = written(3, 1 << 20, &[]);
    for name in ["00000000000000000001.tmp", "00000000000000000009.tmp"] {
        disk.plant(&format!("node1/{name}"), b"anything");
    }
    open(&disk, one_segment()).unwrap();
    assert_eq!(disk.list("node1").unwrap(), [FIRST]);

    let bytes = disk.dump()["node1/00000000000000000001.wal"].clone();
    disk.plant("node1/00000000000000000001.wal", &bytes[..bytes.len() - 1]);
    disk.plant("node1/00000000000000000003.tmp", b"anything");
    open(&disk, one_segment()).unwrap().1.torn.unwrap();
    assert_eq!(disk.list("node1").unwrap(), [FIRST], "with a torn tail too");
}

#[test]
fn unwritable_disk_fails_open() {
    for (room, good_syncs, sync, code) in [
        (Some(10), 0, SyncFault::None, "KV-E120"),
        (None, 0, SyncFault::Always, "KV-E121"),
        // A new WAL takes four fsyncs.
        (None, 0, SyncFault::OnceThenLie, "KV-E121"),
        (None, 1, SyncFault::OnceThenLie, "KV-E121"),
        (None, 2, SyncFault::OnceThenLie, "KV-E121"),
        (None, 3, SyncFault::OnceThenLie, "KV-E121"),
    ] {
        let faulty = Arc::new(FaultyDisk::new(Arc::new(MemoryDisk::new())));
        faulty.set_room(room);
        faulty.fail_syncs_after(good_syncs, sync);
        let error = open_on(faulty, one_segment()).map(|_| ()).unwrap_err();
        assert_eq!(error.code(), code, "{error}");
    }
}

#[test]
fn missing_newest_segment_is_refused() {
    let disk = written(40, 512, &[40]);
    let segments: Vec<String> =
        disk.dump().into_keys().filter(|name| name.ends_with(".wal")).collect();
    assert!(segments.len() > 2, "{segments:?}");

    let shortened = without_file(&disk, &segments[segments.len() - 1]);
    assert_eq!(error(&shortened, one_segment()).code(), "KV-E102");

    let (_, recovered, replayed) = open(&shortened, recover_prefix()).unwrap();
    assert!(
        recovered
            .note("node1")
            .is_some_and(|note| note.contains("log segment of node1 is missing"))
    );
    assert!(bodies(&replayed).contains(&crate::storage::record::RecordBody::Recovering {
        lost: record::LostData::Synced
    }));

    let (_, again, _) = open(&shortened, one_segment()).unwrap();
    assert_eq!(again.note("node1"), None);
}
