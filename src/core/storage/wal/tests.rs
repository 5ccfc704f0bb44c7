//! Tests the WAL on in-memory disks: ordering, segment rolls, group commit, sync policies and
//! failures.

use super::files::FileName;
use super::testing::{
    POLICIES, all_bodies, bodies, body, crash_everywhere, crash_states, durable, images, open,
    open_on, options, random_stream, written,
};
use super::*;
use crate::storage::disk::{FaultyDisk, MemoryDisk, ReadFault, SyncFault};

mod compaction;
mod crash;
mod threads;

fn open_faulty(below: MemoryDisk, options: WalOptions) -> (Wal, Arc<FaultyDisk>) {
    let faulty = Arc::new(FaultyDisk::new(Arc::new(below)));
    let (wal, ..) = open_on(Arc::clone(&faulty) as Arc<dyn Disk>, options).unwrap();
    (wal, faulty)
}

#[test]
fn committed_records_replay_in_order() {
    let disk = MemoryDisk::new();
    let (wal, ..) = open(&disk, options(SyncPolicy::Interval, 300)).unwrap();
    let mut places = Vec::new();
    for body in &all_bodies(50) {
        let at = wal.append(Epoch(3), body).unwrap();
        assert!(wal.is_staged(at));
        places.push(at);
        if places.len().is_multiple_of(4) {
            wal.commit(at.into()).unwrap();
            assert!(!wal.is_staged(at));
        }
    }
    assert!(places.is_sorted());

    for (at, body) in places.iter().zip(&all_bodies(50)) {
        assert_eq!(wal.read(*at).unwrap().body, *body);
    }
    assert!(wal.segments().len() > 5, "the log has rolled");

    let (again, recovered, replayed) = open(&disk, options(SyncPolicy::Interval, 300)).unwrap();
    assert_eq!(bodies(&replayed), all_bodies(50));
    assert_eq!(recovered, WalRecovery { records: 50, last_sequence: 50, ..WalRecovery::default() });
    assert!(replayed.iter().map(|(_, record)| record.sequence).eq(1..=50));
    assert!(
        replayed
            .iter()
            .all(|(_, record)| record.epoch == Epoch(3) && record.synced < record.sequence)
    );

    for (at, record) in &replayed {
        assert_eq!(again.read(*at).unwrap(), *record);
    }
    assert_eq!(again.bytes(), wal.bytes());
    assert_eq!(again.segments(), wal.segments());
}

#[test]
fn reopen_appends_to_last_segment() {
    let disk = written(3, 1 << 20, &[]);
    let (wal, ..) = open(&disk, options(SyncPolicy::Interval, 1 << 20)).unwrap();
    let at = wal.append(Epoch(4), &body(4)).unwrap();
    wal.commit(at.into()).unwrap();
    assert_eq!(disk.list("node1").unwrap(), ["00000000000000000001.wal"]);
    assert_eq!(
        bodies(&open(&disk, options(SyncPolicy::Interval, 1 << 20)).unwrap().2),
        all_bodies(4)
    );
}

/// An append does no I/O. One commit writes and fsyncs all staged records.
#[test]
fn group_commit_writes_once() {
    let (wal, faulty) = open_faulty(MemoryDisk::new(), options(SyncPolicy::Always, 1 << 20));
    let before = faulty.steps();
    let places: Vec<Location> =
        (1..=100).map(|number| wal.append(Epoch(1), &body(number)).unwrap()).collect();
    assert_eq!(faulty.steps(), before);

    wal.commit(places[3].into()).unwrap();
    assert_eq!(faulty.steps(), before + 2, "one append, one sync");
    assert!(places.iter().all(|at| !wal.is_staged(*at)));

    for at in &places {
        wal.commit((*at).into()).unwrap();
    }
    assert_eq!(faulty.steps(), before + 2, "the others found it done");
}

#[test]
fn syncs_follow_policy() {
    for policy in POLICIES {
        let disk = MemoryDisk::new();
        let (wal, ..) = open(&disk, options(policy, 1 << 20)).unwrap();

        let at = wal.append(Epoch(1), &body(1)).unwrap();
        wal.commit(at.into()).unwrap();
        let kept = |disk: MemoryDisk| open(&disk, options(policy, 1 << 20)).unwrap().2.len();
        assert_eq!(kept(disk.after_kill()), 1, "{policy:?}");
        assert_eq!(
            kept(disk.after_power_loss()),
            usize::from(policy == SyncPolicy::Always),
            "{policy:?}"
        );
        assert_eq!(wal.synced_sequence(), u64::from(policy == SyncPolicy::Always));

        wal.maintain(Time(99_999)).unwrap();
        assert_eq!(
            wal.synced_sequence(),
            u64::from(policy == SyncPolicy::Always),
            "{policy:?}: not due"
        );

        wal.maintain(Time(100_000)).unwrap();
        assert_eq!(
            kept(disk.after_power_loss()),
            usize::from(policy != SyncPolicy::Never),
            "{policy:?}"
        );

        wal.sync().unwrap();
        assert_eq!(kept(disk.after_power_loss()), 1, "{policy:?}");
    }
}

/// If the clock is set back, an fsync is due at once.
#[test]
fn sync_interval_starts_at_last_sync() {
    let (wal, faulty) = open_faulty(MemoryDisk::new(), options(SyncPolicy::Interval, 1 << 20));
    let synced_at = |time: u64| {
        let at = wal.append(Epoch(1), &body(time)).unwrap();
        wal.commit(at.into()).unwrap();
        let before = wal.synced_sequence();
        wal.maintain(Time(time)).unwrap();
        wal.synced_sequence() > before
    };
    assert!(synced_at(1_000_000));
    assert!(!synced_at(1_099_999));
    assert!(synced_at(1_100_000));
    assert!(synced_at(500_000), "set back: due at once");
    assert!(!synced_at(550_000));

    let steps = faulty.steps();
    wal.maintain(Time(2_000_000)).unwrap();
    wal.maintain(Time(3_000_000)).unwrap();
    assert_eq!(faulty.steps(), steps + 1, "nothing unsynced, nothing to do");
}

#[test]
fn records_carry_synced_sequence() {
    let disk = MemoryDisk::new();
    let (wal, ..) = open(&disk, options(SyncPolicy::Never, 1 << 20)).unwrap();
    let synced = |wal: &Wal, number| {
        let at = wal.append(Epoch(1), &body(number)).unwrap();
        wal.read(at).unwrap().synced
    };
    assert_eq!([synced(&wal, 1), synced(&wal, 2)], [0, 0]);

    wal.sync().unwrap();
    assert_eq!([synced(&wal, 3), synced(&wal, 4)], [2, 2]);
    drop(wal);
    let (wal, ..) = open(&disk, options(SyncPolicy::Never, 1 << 20)).unwrap();
    assert_eq!(synced(&wal, 5), 4, "opening syncs");
}

/// A read writes the staged record to the file but does not sync it.
#[test]
fn read_does_not_commit_under_sync_always() {
    let disk = MemoryDisk::new();
    let (wal, ..) = open(&disk, options(SyncPolicy::Always, 1 << 20)).unwrap();
    let at = wal.append(Epoch(1), &body(1)).unwrap();
    assert_eq!(wal.read(at).unwrap().body, body(1));
    assert!(wal.is_staged(at));
    assert_eq!(wal.synced_sequence(), 0);

    wal.commit(at.into()).unwrap();
    assert!(!wal.is_staged(at));
    assert_eq!(
        open(&disk.after_power_loss(), options(SyncPolicy::Always, 1 << 20)).unwrap().2.len(),
        1
    );
}

#[test]
fn roll_syncs_full_segment() {
    let disk = MemoryDisk::new();
    let (wal, ..) = open(&disk, options(SyncPolicy::Never, 300)).unwrap();
    let mut last = 0;
    while wal.segments().len() < 3 {
        last += 1;
        let at = wal.append(Epoch(1), &body(last)).unwrap();
        wal.commit(at.into()).unwrap();
    }
    let (_, _, replayed) = open(&disk.after_power_loss(), options(SyncPolicy::Never, 300)).unwrap();
    assert_eq!(replayed.len() as u64, last - 1, "all but the record in the third segment");
}

#[test]
fn large_record_gets_own_segment() {
    let disk = MemoryDisk::new();
    let (wal, ..) = open(&disk, options(SyncPolicy::Interval, 300)).unwrap();
    let large = RecordBody::Topology { encoded: vec![7; 1_000] };
    let written: Vec<RecordBody> = vec![body(1), large.clone(), body(2), large.clone(), large];
    let places: Vec<Location> =
        written.iter().map(|body| wal.append(Epoch(1), body).unwrap()).collect();
    wal.commit(places[4].into()).unwrap();
    let segments: std::collections::BTreeSet<u32> = places.iter().map(|at| at.segment).collect();
    assert_eq!(segments.len(), 5);
    assert_eq!(bodies(&open(&disk, options(SyncPolicy::Interval, 300)).unwrap().2), written);

    let (wal, ..) = open(&MemoryDisk::new(), options(SyncPolicy::Interval, 300)).unwrap();
    let first = wal.append(Epoch(1), &written[1]).unwrap();
    assert_eq!(
        first,
        Location { segment: 0, offset: HEADER_BYTES as u32, length: first.length },
        "an empty one will do"
    );
}

#[test]
fn record_over_size_limit_is_refused() {
    let (wal, ..) = open(&MemoryDisk::new(), options(SyncPolicy::Interval, 300)).unwrap();
    let refused =
        wal.append(Epoch(1), &RecordBody::Topology { encoded: vec![0; record::MAX_RECORD_BYTES] });
    assert_eq!(refused.unwrap_err().code(), "KV-E131");
    let at = wal.append(Epoch(1), &body(1)).unwrap();
    assert_eq!(wal.read(at).unwrap().sequence, 1);
}

#[test]
fn open_file_count_is_bounded() {
    let disk = written(300, 100, &[]);
    let (wal, _, replayed) = open(&disk, options(SyncPolicy::Interval, 100)).unwrap();
    assert!(wal.segments().len() > 200);
    for round in 0..2 {
        for (at, record) in replayed.iter().step_by(1 + round) {
            assert_eq!(wal.read(*at).unwrap(), *record);
        }
    }
    assert_eq!(lock(&wal.segments).files.len(), 64);
}

/// Reads use the handle that wrote the segment, because a compaction renames its output while other
/// threads read it.
#[test]
fn new_segment_is_readable_after_rename() {
    let disk = written(5, 100, &[]);
    let (wal, ..) = open(&disk, options(SyncPolicy::Interval, 100)).unwrap();
    wal.append(Epoch(0), &body(6)).unwrap();
    let at = wal.append(Epoch(0), &body(7)).unwrap();
    wal.commit(at.into()).unwrap();
    let name = lock(&wal.segments).all[&at.segment].name.to_string();
    disk.rename(&name, "node1/renamed").unwrap();
    assert_eq!(wal.read(at).unwrap().body, body(7));
}

#[test]
fn damaged_read_reports_file_and_offset() {
    let disk = written(5, 1 << 20, &[]);
    let (wal, _, replayed) = open(&disk, options(SyncPolicy::Interval, 1 << 20)).unwrap();
    let name = "node1/00000000000000000001.wal";
    let mut bytes = disk.dump()[name].clone();
    bytes[replayed[2].0.offset as usize + 20] ^= 1;
    let file = disk.open(name).unwrap();
    file.truncate(0).unwrap();
    file.append(&bytes).unwrap();
    let offset = u64::from(replayed[2].0.offset);
    let why = "the record's checksum does not match".to_owned();
    assert_eq!(
        wal.read(replayed[2].0),
        Err(StorageError::Damaged { file: name.to_owned(), offset, why })
    );
    assert!(wal.read(replayed[3].0).is_ok());
    assert_eq!(wal.failure(), None, "the log still writes");

    let longer = Location { length: replayed[3].0.length + replayed[4].0.length, ..replayed[3].0 };
    assert_eq!(wal.read(longer).unwrap_err().code(), "KV-E101");
}

#[test]
fn read_succeeds_after_transient_error() {
    let faulty = Arc::new(FaultyDisk::new(Arc::new(written(5, 1 << 20, &[]))));
    let (wal, _, replayed) =
        open_on(Arc::clone(&faulty) as Arc<dyn Disk>, options(SyncPolicy::Always, 1 << 20))
            .unwrap();
    for (fault, code) in [(ReadFault::Error, "KV-E123"), (ReadFault::Short, "KV-E101")] {
        faulty.fail_reads(fault);
        assert_eq!(wal.read(replayed[0].0).unwrap_err().code(), code);
        faulty.fail_reads(ReadFault::None);
        assert_eq!(wal.read(replayed[0].0).unwrap(), replayed[0].1);
    }
}

#[test]
fn full_disk_makes_log_read_only() {
    for policy in POLICIES {
        let below = MemoryDisk::new();
        let (wal, faulty) = open_faulty(below.clone(), options(policy, 1 << 20));
        let first = wal.append(Epoch(1), &body(1)).unwrap();
        wal.commit(first.into()).unwrap();

        faulty.set_room(Some(10));
        let second = wal.append(Epoch(1), &body(2)).unwrap();
        let full = StorageError::DiskFull { file: "node1/00000000000000000001.wal".to_owned() };
        assert_eq!(wal.commit(second.into()), Err(full.clone()));

        faulty.set_room(None);
        refuses_everything(&wal, first, &full);
        assert_eq!(wal.read(first).unwrap().body, body(1));
        assert_eq!(wal.read(second), Err(full));

        let (_, recovered, replayed) = open(&below, options(policy, 1 << 20)).unwrap();
        assert_eq!(
            (bodies(&replayed), recovered.torn),
            (all_bodies(1), None),
            "what did fit is cut off again"
        );
    }
}

/// A stopped WAL runs no periodic fsync, so a power loss could take its last acknowledged records
/// however old they are.
#[test]
fn full_disk_syncs_acknowledged_records() {
    for policy in POLICIES {
        let below = MemoryDisk::new();
        let (wal, faulty) = open_faulty(below.clone(), options(policy, 1 << 20));
        let first = wal.append(Epoch(1), &body(1)).unwrap();
        wal.commit(first.into()).unwrap();
        faulty.set_room(Some(10));
        let second = wal.append(Epoch(1), &body(2)).unwrap();
        assert!(matches!(wal.commit(second.into()), Err(StorageError::DiskFull { .. })));

        let (_, _, replayed) = open(&below.after_power_loss(), options(policy, 1 << 20)).unwrap();
        assert_eq!(bodies(&replayed), all_bodies(1), "{policy:?}");
    }
}

/// WAL-6: a second sync would succeed although data was lost. The WAL acknowledges nothing after
/// the failure.
#[test]
fn failed_sync_is_never_retried() {
    for policy in POLICIES {
        let below = MemoryDisk::new();
        let (wal, faulty) = open_faulty(below.clone(), options(policy, 1 << 20));
        let first = wal.append(Epoch(1), &body(1)).unwrap();
        wal.commit(first.into()).unwrap();
        wal.sync().unwrap();

        let second = wal.append(Epoch(1), &body(2)).unwrap();
        faulty.fail_syncs(SyncFault::OnceThenLie);
        let failed = match policy {
            SyncPolicy::Always => wal.commit(second.into()),
            SyncPolicy::Interval => wal
                .commit(second.into())
                .and_then(|()| wal.maintain(Time::after_start(Duration::SECOND))),
            SyncPolicy::Never => wal.commit(second.into()).and_then(|()| wal.sync()),
        };
        let failure = failed.unwrap_err();
        assert_eq!(failure.code(), "KV-E121");

        let steps = faulty.steps();
        refuses_everything(&wal, first, &failure);
        assert_eq!(
            wal.commit(second.into()),
            Err(failure.clone()),
            "{policy:?}: committed before, refused now"
        );
        assert_eq!(faulty.steps(), steps, "{policy:?}: nothing was tried again");
        assert_eq!(wal.synced_sequence(), 1);

        let (_, _, replayed) = open(&below.after_power_loss(), options(policy, 1 << 20)).unwrap();
        assert_eq!(
            bodies(&replayed),
            all_bodies(1),
            "{policy:?}: the lie would have cost a record"
        );
    }
}

/// Returns a disk whose WAL has synced the record `first`, and has failed to sync a second one.
fn after_failed_sync(first: &RecordBody) -> (MemoryDisk, Arc<FaultyDisk>) {
    let below = MemoryDisk::new();
    let (wal, faulty) = open_faulty(below.clone(), options(SyncPolicy::Never, 1 << 20));
    wal.append(Epoch(1), first).unwrap();
    wal.sync().unwrap();
    wal.append(Epoch(1), &body(2)).unwrap();
    faulty.fail_syncs(SyncFault::OnceThenLie);
    wal.sync().unwrap_err();
    (below, faulty)
}

/// The next process reads the second record from the cache, and an fsync of the same file would not
/// write it.
#[test]
fn restart_after_failed_sync_is_durable() {
    // Any fsync during startup may fail too.
    for (good, is_marked) in (0..8).flat_map(|good| [(good, true), (good, false)]) {
        let (below, faulty) = after_failed_sync(&body(1));
        if !is_marked {
            // The process was killed before it could leave the marker.
            faulty.remove("node1/UNSYNCED").unwrap();
        }
        faulty.fail_syncs_after(good, SyncFault::OnceThenLie);
        let start =
            || open_on(Arc::clone(&faulty) as Arc<dyn Disk>, options(SyncPolicy::Never, 1 << 20));
        let (wal, ..) = start().or_else(|_| start()).unwrap();
        faulty.fail_syncs(SyncFault::None);
        wal.append(Epoch(1), &body(3)).unwrap();
        wal.sync().unwrap();

        assert!(!below.dump().contains_key("node1/UNSYNCED"));
        let (_, _, replayed) =
            open(&below.after_power_loss(), options(SyncPolicy::Never, 1 << 20)).unwrap();
        assert_eq!(bodies(&replayed), all_bodies(3), "after {good} good syncs");
    }
}

#[test]
fn start_without_room_to_rewrite_takes_no_writes() {
    let (_, faulty) = after_failed_sync(&body(1));
    faulty.set_room(Some(0));
    let (wal, _, replayed) =
        open_on(Arc::clone(&faulty) as Arc<dyn Disk>, options(SyncPolicy::Never, 1 << 20)).unwrap();
    assert_eq!(bodies(&replayed), all_bodies(2));
    faulty.set_room(None);
    assert_eq!(wal.append(Epoch(1), &body(3)).unwrap_err().code(), "KV-E120");
}

#[test]
fn start_rewrites_only_unproven_records() {
    let faulty = Arc::new(FaultyDisk::new(Arc::new(MemoryDisk::new())));
    let start = || {
        open_on(Arc::clone(&faulty) as Arc<dyn Disk>, options(SyncPolicy::Never, 1 << 20))
            .unwrap()
            .0
    };
    let wal = start();
    wal.append(Epoch(1), &body(1)).unwrap();
    wal.sync().unwrap();
    let unproven =
        [2, 3].map(|number| u64::from(wal.append(Epoch(1), &body(number)).unwrap().length));
    wal.write().unwrap();
    drop(wal);

    let needed: u64 = unproven.iter().sum();
    for (room, is_enough) in [(needed - 1, false), (needed, true)] {
        faulty.set_room(Some(room));
        assert_eq!(start().failure().is_none(), is_enough, "{room} bytes");
    }
}

/// The boot record says that the dropped records were acknowledged without an fsync.
#[test]
fn stronger_policy_does_not_hide_dropped_records() {
    for (boot, is_lost) in [(Some(7), true), (None, false)] {
        let (below, _) = after_failed_sync(&RecordBody::Boot { boot });
        let file = below.open("node1/00000000000000000001.wal").unwrap();
        file.truncate(file.size().unwrap() - 8).unwrap();
        let (_, _, replayed) = open(&below, options(SyncPolicy::Always, 1 << 20)).unwrap();
        assert_eq!(matches!(bodies(&replayed).pop(), Some(RecordBody::Recovering { .. })), is_lost);
    }
}

#[test]
fn records_dropped_by_failed_sync_count_as_lost() {
    use record::LostData::{Nothing, Synced, Unsynced};
    for (before, after) in [(Nothing, Unsynced), (Synced, Synced)] {
        let (below, _) = after_failed_sync(&RecordBody::Recovering { lost: before });
        let file = below.open("node1/00000000000000000001.wal").unwrap();
        file.truncate(file.size().unwrap() - 8).unwrap();
        file.append(&[0xff; 8]).unwrap();
        let (_, _, replayed) = open(&below, options(SyncPolicy::Never, 1 << 20)).unwrap();
        assert_eq!(bodies(&replayed).pop(), Some(RecordBody::Recovering { lost: after }));
    }
}

#[test]
fn sync_error_during_roll_fails_log() {
    for (fault, code) in [(SyncFault::Always, "KV-E121"), (SyncFault::OnceThenLie, "KV-E121")] {
        let (wal, faulty) = open_faulty(MemoryDisk::new(), options(SyncPolicy::Interval, 200));
        faulty.fail_syncs(fault);
        let places: Vec<Location> =
            (1..=9).map(|number| wal.append(Epoch(1), &body(number)).unwrap()).collect();
        let failure = wal.commit(places[8].into()).unwrap_err();
        assert_eq!(failure.code(), code);
        refuses_everything(&wal, places[0], &failure);
        assert_eq!(wal.read(places[0]).unwrap().body, body(1), "written before the failure");
        assert_eq!(wal.segments().len(), 1);
    }
}

#[test]
fn segment_creation_error_fails_log() {
    let below = MemoryDisk::new();
    let (wal, faulty) = open_faulty(below.clone(), options(SyncPolicy::Interval, 200));
    let places: Vec<Location> =
        (1..=4).map(|number| wal.append(Epoch(1), &body(number)).unwrap()).collect();
    let fitting: Vec<&Location> = places.iter().filter(|at| at.segment == 0).collect();
    faulty.set_room(Some(fitting.iter().map(|at| u64::from(at.length)).sum::<u64>() + 10));
    let failure = wal.commit(places[3].into()).unwrap_err();
    assert_eq!(failure.code(), "KV-E120");

    faulty.set_room(None);
    refuses_everything(&wal, places[0], &failure);
    let (_, _, replayed) = open(&below, options(SyncPolicy::Interval, 200)).unwrap();
    assert_eq!(bodies(&replayed), all_bodies(fitting.len() as u64));
}

fn refuses_everything(wal: &Wal, committed: Location, failure: &StorageError) {
    assert_eq!(wal.failure().as_ref(), Some(failure));
    assert_eq!(wal.append(Epoch(1), &body(3)).as_ref(), Err(failure));
    assert_eq!(wal.commit(committed.into()).as_ref(), Err(failure));
    assert_eq!(wal.sync().as_ref(), Err(failure));
    assert_eq!(wal.maintain(Time(u64::MAX)).as_ref(), Err(failure));
    assert_eq!(wal.start_compaction(&[]).map(|_| ()).as_ref(), Err(failure));
}

#[test]
fn recovery_note_reports_dropped_data() {
    let mut recovered = WalRecovery { records: 214, last_sequence: 214, ..WalRecovery::default() };
    assert_eq!(recovered.note("node1"), None);

    recovered.torn = Some(TornTail { bytes: 37, after: 214, is_one_record: true });
    insta::assert_snapshot!(
        recovered.note("node1").unwrap(),
        @"node1 dropped an incomplete last record from its log (37 bytes after record 214; 214 \
          records kept)"
    );
    recovered.torn = Some(TornTail { bytes: 109_777, after: 214, is_one_record: false });
    insta::assert_snapshot!(
        recovered.note("node1").unwrap(),
        @"node1 dropped an incomplete end from its log (109777 bytes after record 214; 214 \
          records kept)"
    );
    recovered.set_aside = Some("node1/00000000000000000001.wal.damaged-1".to_owned());
    insta::assert_snapshot!(
        recovered.note("node1").unwrap(),
        @"the log of node1 was corrupt (214 records kept), so the file was moved to \
          node1/00000000000000000001.wal.damaged-1; the node recovers the rest from other \
          replicas, if there are any"
    );
}

#[test]
fn segment_name_allows_only_digits() {
    assert_eq!(FileName::parse("00000000000000000001.wal"), Some(FileName::Segment(1)));
    assert_eq!(FileName::parse("+0000000000000000001.wal"), None);
}

#[test]
fn segment_fills_to_exact_size() {
    let bytes = (record::HEADER_BYTES
        + all_bodies(2).iter().map(record::encoded_len).sum::<usize>()) as u32;
    let segments =
        |bytes| written(2, bytes, &[]).dump().keys().filter(|name| name.ends_with(".wal")).count();
    assert_eq!([bytes, bytes - 1].map(segments), [1, 2]);
}

#[test]
fn segment_larger_than_read_window_replays() {
    let disk = MemoryDisk::new();
    let (wal, ..) = open(&disk, WalOptions::default()).unwrap();
    let large: Vec<RecordBody> =
        (0..8).map(|byte| RecordBody::Topology { encoded: vec![byte; 300_000] }).collect();
    for body in &large {
        wal.commit(wal.append(Epoch(1), body).unwrap().into()).unwrap();
    }
    assert!(bodies(&open(&disk, WalOptions::default()).unwrap().2) == large);
}

#[test]
fn scan_detects_replaced_header() {
    let disk = written(3, 1 << 20, &[]);
    let (wal, ..) = open(&disk, WalOptions::default()).unwrap();
    let (name, bytes) = disk.dump().pop_first().unwrap();
    let header =
        record::SegmentHeader { epoch: Epoch(9), ..record::SegmentHeader::decode(&bytes).unwrap() };
    disk.plant(&name, &[&header.encode(), &bytes[record::HEADER_BYTES..]].concat());
    assert!(matches!(wal.scan(&mut |_, _| {}), Err(StorageError::Damaged { offset: 0, .. })));
}

#[test]
fn log_removal_is_atomic_across_crashes() {
    let (start, remove) =
        (durable(&written(2, 100, &[])), |disk: Arc<FaultyDisk>| Wal::remove(&*disk, "node1"));
    for (context, image) in crash_states(&start, remove, remove, 2) {
        assert!(
            image.dump() == start.dump() || !Wal::exists(&image, "node1").unwrap(),
            "{context}"
        );
    }
}

/// Another thread may have committed the position while this one waited for the writer lock.
#[test]
fn redundant_commit_writes_nothing() {
    let (wal, ..) = open(&MemoryDisk::new(), WalOptions::default()).unwrap();
    let first = wal.append(Epoch(1), &body(1)).unwrap();
    wal.commit(first.into()).unwrap();
    let second = wal.append(Epoch(1), &body(2)).unwrap();
    wal.commit_locked(&mut lock(&wal.writer), first.into()).unwrap();
    assert!(wal.is_staged(second));
}
