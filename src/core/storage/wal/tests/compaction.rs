//! Tests for compaction. Kept records stay readable throughout. A crash leaves either the inputs or
//! the output.

use std::collections::BTreeMap;

use super::*;
use crate::storage::disk::CrashEffect;
use crate::storage::wal::testing::identity;

/// Compacts `segments`, keeping the records that `keep` accepts. Returns their old and new
/// locations.
fn compaction(
    wal: &Wal,
    segments: &[u32],
    keep: impl Fn(&Record) -> bool,
) -> Result<BTreeMap<Location, Location>, StorageError> {
    let mut compaction = wal.start_compaction(segments)?;
    for (at, record) in records(wal, segments)? {
        if keep(&record) {
            compaction.keep(at)?;
        }
    }
    let mut moved = BTreeMap::new();
    wal.finish_compaction(compaction, &mut |from, to| {
        assert_eq!(wal.read(from).unwrap(), wal.read(to).unwrap(), "both are readable");
        assert!(moved.insert(from, to).is_none());
    })?;
    Ok(moved)
}

/// The records of these segments.
fn records(wal: &Wal, segments: &[u32]) -> Result<Vec<(Location, Record)>, StorageError> {
    let mut all = Vec::new();
    wal.scan(&mut |at, record| all.push((at, record)))?;
    all.retain(|(at, _)| segments.contains(&at.segment));
    Ok(all)
}

fn closed(wal: &Wal) -> Vec<u32> {
    wal.segments().iter().filter(|info| info.closed).map(|info| info.segment).collect()
}

fn even(record: &Record) -> bool {
    record.sequence.is_multiple_of(2)
}

fn small() -> WalOptions {
    options(SyncPolicy::Interval, 400)
}

#[test]
fn compaction_preserves_sequence_numbers_and_order() {
    let disk = written(60, 400, &[]);
    let (wal, _, replayed) = open(&disk, small()).unwrap();
    let all = closed(&wal);
    let (bytes, chosen) = (wal.bytes(), &all[1..4]);
    let moved = compaction(&wal, chosen, even).unwrap();
    let inside: Vec<_> = replayed.iter().filter(|(at, _)| chosen.contains(&at.segment)).collect();
    assert_eq!(moved.len(), inside.iter().filter(|(_, record)| even(record)).count());
    assert!(wal.bytes() < bytes);
    assert_eq!(closed(&wal).len(), all.len() - 2);

    let mut now = Vec::new();
    for (at, record) in &replayed {
        match moved.get(at) {
            Some(to) => now.push((*to, record.clone())),
            None if chosen.contains(&at.segment) => {
                assert_eq!(wal.read(*at).unwrap_err().code(), "KV-E102", "gone");
            }
            None => now.push((*at, record.clone())),
        }
    }
    assert!(now.is_sorted_by_key(|(at, _)| *at), "locations are ordered as the log");

    for (at, record) in &now {
        assert_eq!(wal.read(*at).unwrap(), *record);
        assert!(!wal.is_staged(*at));
        wal.commit((*at).into()).unwrap();
    }
    let at = wal.append(Epoch(7), &body(61)).unwrap();
    wal.commit(at.into()).unwrap();

    let expected: Vec<Record> = now.into_iter().map(|(_, record)| record).collect();
    for (name, image) in images(&disk) {
        let (_, recovered, again) = open(&image, small()).unwrap();
        let again: Vec<Record> = again.into_iter().map(|(_, record)| record).collect();
        let tail = usize::from(name == "killed");
        assert_eq!(again.len(), expected.len() + tail, "{name}");
        assert_eq!(again[..expected.len()], expected, "{name}");
        assert_eq!(recovered.last_sequence, 60 + tail as u64);
    }
}

/// A follower reads each written record once. After a compaction it starts again from the
/// beginning.
#[test]
fn follower_resumes_until_compaction() {
    let disk = written(60, 400, &[]);
    let (wal, ..) = open(&disk, small()).unwrap();
    let (mut follower, mut of_open_log) = (WalFollower::default(), WalFollower::default());
    let mut read = || {
        let new = follower.read(&disk, &identity(), 100);
        let same = of_open_log.read_open(&disk, &wal, 100);
        assert_eq!((same.continues, same.count, &same.last), (new.continues, new.count, &new.last));
        assert_eq!(new.count, new.last.len());
        (new.continues, new.last.iter().map(|record| record.sequence).collect::<Vec<_>>())
    };
    assert_eq!(read(), (false, (1..=60).collect()));

    for number in 61..=80 {
        wal.append(Epoch(7), &body(number)).unwrap();
    }
    assert_eq!(read(), (true, Vec::new()), "they are only staged");

    wal.write().unwrap();
    assert_eq!(read(), (true, (61..=80).collect()));
    compaction(&wal, &closed(&wal)[1..4], even).unwrap();
    let mut left = Vec::new();
    wal.scan(&mut |_, record| left.push(record.sequence)).unwrap();
    assert_eq!(read(), (false, left));
}

/// The last records may span one segment or several, and are followed by a torn record.
#[test]
fn follower_counts_the_records_that_it_skips() {
    let disk = written(60, 400, &[]);
    let (name, bytes) = disk.dump().into_iter().rfind(|(name, _)| name.ends_with(".wal")).unwrap();
    disk.open(&name)
        .unwrap()
        .append(&bytes[record::HEADER_BYTES..][..record::FRAME_BYTES + 1])
        .unwrap();
    for last in [0, 1, 2, 20] {
        let new = WalFollower::default().read(&disk, &identity(), last);
        assert_eq!(new.count, 60);
        assert!(new.last.iter().map(|record| record.sequence).eq(61 - last as u64..=60), "{last}");
    }
}

#[test]
fn scan_and_follower_notice_missing_trailer() {
    let disk = written(60, 400, &[]);
    let (wal, ..) = open(&disk, small()).unwrap();
    let kept = compaction(&wal, &closed(&wal)[..2], even).unwrap().len();
    let (name, bytes) = disk.dump().into_iter().find(|(name, _)| name.ends_with(".wal")).unwrap();
    disk.plant(&name, &bytes[..bytes.len() - record::TRAILER_BYTES]);
    assert!(
        wal.scan(&mut |_, _| {}).unwrap_err().to_string().contains("does not end with its trailer")
    );
    assert_eq!(WalFollower::default().read(&disk, &identity(), 0).count, kept);
}

#[test]
fn stale_location_returns_error() {
    let disk = written(60, 400, &[]);
    let (wal, _, replayed) = open(&disk, small()).unwrap();
    let mut stale: Vec<Location> = Vec::new();
    let mut live: Vec<Location> = replayed.iter().map(|(at, _)| *at).collect();
    for round in 0..5 {
        let moved =
            compaction(&wal, &closed(&wal)[..2], |record| record.sequence % 6 != round).unwrap();
        stale.extend(moved.keys().copied());
        live = live.iter().map(|at| moved.get(at).copied().unwrap_or(*at)).collect();
        for at in &stale {
            assert!(matches!(wal.read(*at), Err(StorageError::SegmentReplaced { .. })));
        }
    }
    assert!(live.iter().filter(|at| wal.read(**at).is_ok()).count() > 30);
}

#[test]
fn repeated_compactions_can_empty_segment() {
    let disk = written(60, 400, &[]);
    let (wal, _, replayed) = open(&disk, small()).unwrap();
    let active = wal.segments().last().unwrap().segment;
    let tail: Vec<RecordBody> = replayed
        .iter()
        .filter(|(at, _)| at.segment == active)
        .map(|(_, record)| record.body.clone())
        .collect();
    for divisor in [2, 3, 61] {
        compaction(&wal, &closed(&wal), |record| record.sequence.is_multiple_of(divisor)).unwrap();
        assert_eq!(closed(&wal).len(), 1);
    }
    assert_eq!(wal.segments()[0].bytes, HEADER_BYTES as u32);

    let (again, recovered, replayed) = open(&disk, small()).unwrap();
    assert_eq!((bodies(&replayed), recovered.last_sequence), (tail, 60));
    compaction(&again, &closed(&again), even).unwrap();
}

#[test]
fn abandoned_compaction_leaves_no_trace() {
    let disk = written(60, 400, &[]);
    let (wal, _, replayed) = open(&disk, small()).unwrap();
    for _ in 0..2 {
        let mut compaction = wal.start_compaction(&closed(&wal)[..2]).unwrap();
        for (at, _) in records(&wal, &closed(&wal)[..2]).unwrap() {
            compaction.keep(at).unwrap();
        }
    }
    assert!(replayed.iter().all(|(at, record)| wal.read(*at).as_ref() == Ok(record)));
    assert!(disk.dump().keys().any(|name| name.ends_with(".tmp")));

    let (_, _, again) = open(&disk, small()).unwrap();
    assert_eq!(again, replayed);
    assert!(!disk.dump().keys().any(|name| name.ends_with(".tmp")));
}

#[test]
fn appends_continue_during_compaction() {
    let disk = written(60, 400, &[]);
    let (wal, ..) = open(&disk, small()).unwrap();
    let mut compaction = wal.start_compaction(&closed(&wal)).unwrap();
    let mut number = 60;
    for (at, record) in records(&wal, &closed(&wal)).unwrap() {
        number += 1;
        let appended = wal.append(Epoch(1), &body(number)).unwrap();
        wal.commit(appended.into()).unwrap();
        if even(&record) {
            compaction.keep(at).unwrap();
        }
    }
    wal.finish_compaction(compaction, &mut |_, _| {}).unwrap();
    // The WAL still knows the segments that were begun meanwhile.
    wal.scan(&mut |_, _| {}).unwrap();

    let (_, recovered, replayed) = open(&disk, small()).unwrap();
    assert_eq!(recovered.last_sequence, number);
    assert!(replayed.iter().is_sorted_by_key(|(_, record)| record.sequence));

    let late = replayed.iter().filter(|(_, record)| record.sequence > 60);
    assert!(late.map(|(_, record)| record.body.clone()).eq((61..=number).map(body)));
}

#[test]
#[should_panic(expected = "cannot be compacted")]
fn compaction_active_segment_panics() {
    let (wal, ..) = open(&written(60, 400, &[]), small()).unwrap();
    let all: Vec<u32> = wal.segments().iter().map(|info| info.segment).collect();
    let _ = wal.start_compaction(&all);
}

#[test]
#[should_panic(expected = "cannot be compacted")]
fn compaction_non_adjacent_segments_panics() {
    let (wal, ..) = open(&written(60, 400, &[]), small()).unwrap();
    let all = closed(&wal);
    let _ = wal.start_compaction(&[all[0], all[2]]);
}

#[test]
fn full_disk_fails_compaction_not_log() {
    let below = written(60, 400, &[]);
    let faulty = Arc::new(FaultyDisk::new(Arc::new(below.clone())));
    let (wal, _, replayed) = open_on(Arc::clone(&faulty) as Arc<dyn Disk>, small()).unwrap();
    faulty.set_room(Some(100));
    assert_eq!(compaction(&wal, &closed(&wal), |_| true).unwrap_err().code(), "KV-E120");
    faulty.set_room(None);
    assert_eq!(wal.failure(), None);
    assert!(replayed.iter().all(|(at, record)| wal.read(*at).as_ref() == Ok(record)));
    compaction(&wal, &closed(&wal), |_| true).unwrap();
    assert_eq!(bodies(&open(&below, small()).unwrap().2), all_bodies(60));
}

#[test]
fn damaged_record_fails_compaction_only_if_kept() {
    let disk = written(60, 400, &[]);
    let (wal, _, replayed) = open(&disk, small()).unwrap();
    let name = "node1/00000000000000000001.wal";
    let mut bytes = disk.dump()[name].clone();
    *bytes.last_mut().unwrap() ^= 1;
    let file = disk.open(name).unwrap();
    file.truncate(0).unwrap();
    file.append(&bytes).unwrap();
    let first: Vec<Location> =
        replayed.iter().map(|(at, _)| *at).filter(|at| at.segment == 0).collect();
    let (bad, good) = first.split_last().unwrap();
    let keep = |places: &[Location]| {
        let mut compaction = wal.start_compaction(&closed(&wal)[..1])?;
        places.iter().try_for_each(|at| compaction.keep(*at))?;
        wal.finish_compaction(compaction, &mut |_, _| {})
    };
    let why = "the record's checksum does not match".to_owned();
    let damaged = StorageError::Damaged { file: name.to_owned(), offset: bad.offset.into(), why };
    assert_eq!(keep(&first), Err(damaged));
    assert_eq!(keep(good), Ok(()));

    let (_, _, again) = open(&disk, small()).unwrap();
    let kept = replayed.iter().filter(|(at, _)| at != bad);
    assert!(again.iter().map(|(_, record)| record).eq(kept.map(|(_, record)| record)));
}

/// Some records are longer than the read buffer, and some are far apart.
#[test]
fn compaction_copies_large_and_sparse_records() {
    let disk = MemoryDisk::new();
    let (wal, ..) = open(&disk, options(SyncPolicy::Never, 1 << 20)).unwrap();
    let append = |length: usize| {
        let encoded = vec![length as u8; length];
        let at = wal.append(Epoch(1), &RecordBody::Topology { encoded }).unwrap();
        wal.commit(at.into()).unwrap();
        at
    };
    let places: Vec<Location> =
        (0..200).map(|number| append(number * 97 % 40_000 * (number % 5 / 4 * 9 + 1))).collect();
    append(1 << 20);
    let chosen: Vec<Location> =
        places.iter().copied().filter(|at| at.segment == 0 && at.offset % 7 > 2).collect();
    let before: Vec<Record> = chosen.iter().map(|at| wal.read(*at).unwrap()).collect();
    let mut compaction = wal.start_compaction(&closed(&wal)[..1]).unwrap();
    chosen.iter().for_each(|at| compaction.keep(*at).unwrap());
    let mut moved = Vec::new();
    wal.finish_compaction(compaction, &mut |from, to| moved.push((from, to))).unwrap();
    assert!(moved.iter().map(|(from, _)| from).eq(&chosen));
    assert!(chosen.len() > 50);

    let after: Vec<Record> = moved.iter().map(|(_, to)| wal.read(*to).unwrap()).collect();
    assert_eq!(after, before);
}

/// Crashes at each step of a compaction and of its recovery. Either the inputs or the output remain
/// complete (WAL-2, WAL-4).
#[test]
fn compaction_is_atomic_across_crashes() {
    let start = durable(&written(40, 400, &[]));
    let all: Vec<Record> =
        open(&start, small()).unwrap().2.into_iter().map(|(_, record)| record).collect();
    let chosen: Vec<u64> = {
        let (wal, _, replayed) = open(&start.after_kill(), small()).unwrap();
        let chosen = &closed(&wal)[1..3];
        replayed
            .iter()
            .filter(|(at, _)| chosen.contains(&at.segment))
            .map(|(_, record)| record.sequence)
            .collect()
    };
    let dropped = |record: &Record| chosen.contains(&record.sequence) && !even(record);
    let compacted: Vec<Record> = all.iter().filter(|record| !dropped(record)).cloned().collect();

    let (mut inputs, mut outputs) = (0, 0);
    let mut check = |context: &str, image: &MemoryDisk| {
        let (wal, recovered, replayed) =
            open(image, small()).unwrap_or_else(|error| panic!("{context}: {error}"));
        let found: Vec<Record> = replayed.into_iter().map(|(_, record)| record).collect();
        assert!(found == all || found == compacted, "{context}: neither the inputs nor the output");
        *(if found == all { &mut inputs } else { &mut outputs }) += 1;
        assert_eq!((recovered.torn, recovered.last_sequence), (None, 40), "{context}");

        compaction(&wal, &closed(&wal), |_| true)
            .unwrap_or_else(|error| panic!("{context}: {error}"));
        assert_eq!(open(image, small()).unwrap().2.len(), found.len(), "{context}");
    };

    let scenario = |disk: Arc<FaultyDisk>| {
        let (wal, ..) = open_on(disk, small())?;
        compaction(&wal, &closed(&wal)[1..3], even)
    };
    let reopen = |disk: Arc<FaultyDisk>| open_on(disk, small()).map(|_| ());
    for (context, image) in crash_states(&start, scenario, reopen, 3) {
        check(&context, &image);
    }

    assert!(inputs >= 5, "{inputs} with the inputs, {outputs} with the output");
    assert!(outputs >= 3, "{inputs} with the inputs, {outputs} with the output");
}

#[test]
fn error_from_rename_onward_fails_log() {
    let start = written(40, 400, &[]).after_kill();
    let attempt = |crash: Option<u64>| {
        let (wal, faulty) = open_faulty(start.after_kill(), small());
        let opened = faulty.steps();
        if let Some(step) = crash {
            faulty.crash_at(opened + step, CrashEffect::Nothing);
        }
        let outcome = compaction(&wal, &closed(&wal)[..3], even);
        (outcome.err(), wal.failure(), faulty.steps() - opened)
    };

    // Remove a leftover temporary file, create, append, fsync; then rename, fsync, remove twice,
    // fsync.
    assert_eq!(attempt(None), (None, None, 9));

    for step in 0..9 {
        let (error, failure, _) = attempt(Some(step));
        assert_eq!(error.as_ref().map(|error| error.code().name()), Some("KV-E121"));
        let expected = if step >= 4 { error } else { None };
        assert_eq!(failure, expected, "step {step}");
    }
}
