//! Tests for the records that a compaction drops and the records that it must keep.

use super::*;

/// Fills the open segment with live records, so that the next record starts a new one.
fn fill(store: &Store, from: u64) {
    let segments = store.wal.segments().len();
    for number in from.. {
        commit(store, put(store, number, &entry(1)));
        if store.wal.segments().len() > segments {
            return;
        }
    }
}

/// Adds enough live records that they cannot share a segment with those of a full one.
fn live(store: &Store, from: u64) {
    (from..from + 4).for_each(|number| commit(store, put(store, number, &entry(1))));
}

/// Overwrites one key until the segment rolls, which makes all but one record garbage.
fn waste(store: &Store, number: u64, from: u64) {
    let segments = store.wal.segments().len();
    for time in from.. {
        commit(store, put(store, number, &entry(time)));
        if store.wal.segments().len() > segments {
            return;
        }
    }
}

fn reopened(disk: &MemoryDisk) -> Store {
    open(&disk.after_kill(), SEGMENT).0
}

const SEGMENT: u32 = 1_024;

#[test]
fn compaction_keeps_only_newest_versions() {
    let disk = MemoryDisk::new();
    let (store, _) = open(&disk, SEGMENT);
    for time in 1..400 {
        let entry = if time % 7 == 0 { tombstone(time) } else { entry(time) };
        commit(&store, put(&store, time % 9, &entry));
    }
    let (before, bytes, digest) = (
        contents(&store),
        store.stats().counters.log_bytes,
        store.digests(&[[TokenRange::ALL]], Time(0)),
    );
    assert!(compact_all(&store) > 0);
    assert!(
        store.stats().counters.log_bytes < bytes / 5,
        "{} of {bytes} bytes are left",
        store.stats().counters.log_bytes
    );
    assert_eq!(contents(&store), before);
    assert_sound(&store);

    let store = reopened(&disk);
    assert_eq!(contents(&store), before);
    assert_eq!(store.digests(&[[TokenRange::ALL]], Time(0)), digest);
    assert_sound(&store);
    assert_eq!(compact_all(&store), 0, "a compacted WAL is not compacted again");
}

#[test]
fn compaction_steps_interleave_with_writes() {
    let disk = MemoryDisk::new();
    let (store, _) = open(&disk, 1 << 20);
    for time in 1..24_000 {
        put(&store, time % 14_000, &Entry { value: Some(value(time, 60)), ..entry(time) });
    }
    store.sync().unwrap();
    assert_eq!(store.wal.segments().len(), 3);

    fill(&store, 14_000);
    store.sync().unwrap();
    let mut steps = 0;
    while store.wal.segments().len() == 4 && steps < 1_000 {
        store.maintain(Time(0)).unwrap();
        steps += 1;
        // Overwrite keys whether or not they have been copied yet. Both copies must become garbage.
        put(&store, 10_000 + steps * 371 % 4_000, &entry(30_000 + steps));
        store
            .discard(
                Epoch(0),
                &[TokenRange { first: key(steps).token(), last: key(steps).token() }],
            )
            .unwrap();
    }
    assert!((10..1_000).contains(&steps), "compacted in {steps} steps");

    let before = contents(&store);
    assert_sound(&store);
    store.sync().unwrap();
    let store = open(&disk.after_power_loss(), 1 << 20).0;
    assert_eq!(contents(&store), before);
}

/// The tombstone is below its floor, but the compaction does not include the oldest segment. The
/// deleted value may still be there.
#[test]
fn partial_compaction_keeps_tombstone() {
    let disk = MemoryDisk::new();
    let (store, _) = open(&disk, SEGMENT);
    commit(&store, put(&store, 0, &entry(5)));
    fill(&store, 1_000);
    let oldest = store.wal.segments()[0].segment;
    commit(&store, put(&store, 0, &tombstone(6)));
    live(&store, 2_000);
    for round in 0..4 {
        waste(&store, 1, 100 * (round + 1));
    }
    store.raise_floor(store.epoch(), &[TokenRange::ALL], version(50)).unwrap();
    store.sync().unwrap();
    assert!(compact_all(&store) > 0);
    assert_eq!(store.wal.segments()[0].segment, oldest, "the oldest segment was to stay");
    assert_eq!((get(&store, 0), store.stats().counters.tombstones), (None, 1));
    assert_sound(&store);

    let store = reopened(&disk);
    assert_eq!(
        (get(&store, 0), store.stats().counters.tombstones),
        (None, 1),
        "deleted, and back again"
    );
}

/// A new version replaces a tombstone that the running compaction is about to drop.
#[test]
fn put_over_tombstone_survives_compaction() {
    let (store, _) = open(&MemoryDisk::new(), SEGMENT);
    commit(&store, put(&store, 0, &tombstone(5)));
    commit(&store, put(&store, 1, &tombstone(5)));
    (1..4).for_each(|round| waste(&store, 1_000, 100 * round));
    store.raise_floor(store.epoch(), &[TokenRange::ALL], version(50)).unwrap();

    // The first step scans the table, and decides to drop both tombstones.
    store.maintain(Time(0)).unwrap();
    assert!(store.is_compacting());
    commit(&store, put(&store, 0, &entry(60)));
    assert!(compact_all(&store) > 0);

    assert_eq!(get(&store, 0), Some(entry(60)));
    assert_eq!(store.stats().counters.tombstones, 0, "the other tombstone is dropped");
    assert_sound(&store);
}

/// The compaction does not include the oldest segment. The discarded value may still be there.
#[test]
fn partial_compaction_keeps_discard() {
    let disk = MemoryDisk::new();
    let (store, _) = open(&disk, SEGMENT);
    commit(&store, put(&store, 0, &entry(5)));
    fill(&store, 1_000);
    let oldest = store.wal.segments()[0].segment;
    store.discard(Epoch(0), &[TokenRange { first: key(0).token(), last: key(0).token() }]).unwrap();
    live(&store, 2_000);
    for round in 0..4 {
        waste(&store, 1, 100 * (round + 1));
    }
    assert!(compact_all(&store) > 0);
    assert_eq!(store.wal.segments()[0].segment, oldest, "the oldest segment was to stay");
    assert_sound(&store);
    assert_eq!(get(&reopened(&disk), 0), None);
}

/// A tombstone is purged only by a compaction that includes the oldest segment.
#[test]
fn compaction_purges_tombstones_below_floor() {
    let disk = MemoryDisk::new();
    let (store, _) = open(&disk, SEGMENT);
    for time in 1..100 {
        commit(&store, put(&store, time % 40, &entry(time)));
    }
    for number in 0..40 {
        commit(&store, put(&store, number, &tombstone(200 + number)));
    }
    waste(&store, 1_000, 1_000);
    compact_all(&store);
    assert_eq!(store.stats().counters.tombstones, 40, "without a floor they stay");

    // Only raising the floor turns the compacted records into garbage.
    store.raise_floor(store.epoch(), &[TokenRange::ALL], version(219)).unwrap();
    assert!(compact_all(&store) > 0);

    waste(&store, 1_000, 2_000);
    compact_all(&store);
    assert_eq!(store.stats().counters.tombstones, 20);
    assert_sound(&store);

    store.sync().unwrap();
    for store in [store, open(&disk.after_power_loss(), SEGMENT).0] {
        assert_eq!(get(&store, 0), None);
        assert!(matches!(
            store.put(Epoch(0), &key(0), &entry(219)),
            Err(StoreRefusal::BelowFloor(_))
        ));
        assert_eq!(get(&store, 39), Some(tombstone(239)));
        assert_sound(&store);
    }
}

#[test]
fn compaction_drops_obsolete_control_records() {
    let disk = MemoryDisk::new();
    let (store, _) = open(&disk, 4 * SEGMENT);
    for epoch in 1..6 {
        put(&store, epoch, &entry(epoch));
        store
            .raise_epoch(Epoch(epoch), format!("topology {epoch}").as_bytes(), version(epoch / 2))
            .unwrap();
        store.discard(Epoch(epoch), &[TokenRange::ALL]).unwrap();
        store.log_clock(Time(epoch)).unwrap();
        store.set_recovering(epoch % 2 == 1).unwrap();
        store.log_ballot(format!("ballot {epoch}").as_bytes()).unwrap();
        store.log_incarnation(epoch).unwrap();
    }

    // Topology, cleared, discards, floors, notes.
    waste(&store, 1_000, 1_000);
    waste(&store, 1_000, 1_500);
    assert_eq!(controls(&store), [5, 3, 5, 0, 20]);
    assert_eq!(compact_all(&store), 1);
    assert_eq!(
        controls(&store),
        [1, 1, 0, 0, 5],
        "the newest of each kind, and the compaction's own clock record"
    );

    for floor in 60..65 {
        store.raise_floor(store.epoch(), &[upper_half()], version(floor)).unwrap();
    }
    waste(&store, 1_000, 2_000);
    waste(&store, 1_000, 2_500);
    assert_eq!(controls(&store), [1, 1, 0, 5, 5]);
    assert_eq!(compact_all(&store), 1);
    assert_eq!(controls(&store), [1, 1, 0, 1, 5]);
    assert_eq!(
        store.ballot().unwrap().as_deref(),
        Some(b"ballot 5".as_slice()),
        "moved, and still found"
    );
    assert_sound(&store);

    let (store, restored) = open(&disk.after_kill(), 4 * SEGMENT);
    assert_eq!(store.epoch(), Epoch(5));
    assert_eq!(restored.topology.as_deref(), Some(b"topology 5".as_slice()));
    assert!(restored.recovering);
    assert!(restored.clock == Time(5));
    assert_eq!(restored.ballot.as_deref(), Some(b"ballot 5".as_slice()));
    assert_eq!(restored.incarnation, 5);
    assert_sound(&store);
}

/// Counts the WAL's control records: topologies, clears, discards, floors, and the rest (clock,
/// recovery, election).
fn controls(store: &Store) -> [usize; 5] {
    let mut counts = [0; 6];
    let count = &mut |_: Location, record: Record| {
        counts[match record.body {
            RecordBody::Topology { .. } => 0,
            RecordBody::Discard { upto, .. } if upto < Version::MAX => 1,
            RecordBody::Discard { .. } => 2,
            RecordBody::Floor { .. } | RecordBody::Promise { .. } => 3,
            RecordBody::Clock { .. } | RecordBody::Recovering { .. } | RecordBody::Boot { .. } => 4,
            RecordBody::Ballot { .. } | RecordBody::Incarnation { .. } => 4,
            RecordBody::Version { .. } => 5,
        }] += 1;
    };
    store.sync().unwrap();
    store.wal.scan(count).unwrap();
    [counts[0], counts[1], counts[2], counts[3], counts[4]]
}

/// A floor whose range was discarded in part is kept for the rest, and then the discard must be
/// kept too.
#[test]
fn compaction_does_not_restore_discarded_floor() {
    let disk = MemoryDisk::new();
    let (store, _) = open(&disk, SEGMENT);
    store.raise_floor(store.epoch(), &[TokenRange::ALL], version(50)).unwrap();
    store.discard(Epoch(0), &[upper_half()]).unwrap();
    for round in 1..5 {
        waste(&store, 1_000, 100 * round);
    }
    assert!(compact_all(&store) > 0);
    assert_sound(&store);

    let store = reopened(&disk);
    let number = (0..).find(|number| upper_half().contains(key(*number).token())).unwrap();
    assert!(
        matches!(put(&store, number, &entry(7)), PutResult::Applied { .. }),
        "the floor went with the range"
    );
    assert_sound(&store);
}

/// A compaction may drop a record only after the record that supersedes it is durable.
#[test]
fn power_loss_after_compaction_keeps_synced_keys() {
    let disk = MemoryDisk::new();
    let (store, _) = open(&disk, SEGMENT);
    for number in 0..12 {
        commit(&store, put(&store, number, &entry(5)));
    }
    fill(&store, 1_000);
    fill(&store, 2_000);
    store.sync().unwrap();
    for number in 0..12 {
        commit(&store, put(&store, number, &entry(6)));
    }
    assert_eq!(store.wal.segments().len(), 3, "the new versions were to be in the open segment");
    assert_eq!(compact_all(&store), 1);

    let (store, _) = open(&disk.after_power_loss(), SEGMENT);
    for number in 0..12 {
        assert!(get(&store, number).is_some(), "key{number} was synced, and is gone");
    }
}

/// B12: a session resumes after the newest version in the WAL. It must not reuse a version whose
/// record a compaction has dropped.
#[test]
fn compaction_keeps_clock_of_discarded_version() {
    let disk = MemoryDisk::new();
    let (store, _) = open(&disk, SEGMENT);
    put(&store, 0, &entry(900_000));
    fill(&store, 1_000);
    store.discard(Epoch(0), &[TokenRange::ALL]).unwrap();
    waste(&store, 1_000, 1);
    assert!(compact_all(&store) > 0);
    let (_, restored) = open(&disk.after_kill(), SEGMENT);
    assert!(restored.newest < Some(version(900_000)), "its record is still in the log");
    assert_eq!(restored.clock, Time(900_000));
}

/// The newest version is discarded at the end of a compaction, when its copy is written but not yet
/// in the table. The clock must still be restored.
#[test]
fn discard_racing_compaction_keeps_clock() {
    let disk = MemoryDisk::new();
    let (store, _) = open(&disk, SEGMENT);
    let range = |number| TokenRange { first: key(number).token(), last: key(number).token() };
    let shard_of = |number| store.table.parts(range(number)).next().unwrap().0;
    put(&store, 0, &entry(900_000));
    let other = (1..).find(|other| shard_of(*other) != shard_of(0)).unwrap();
    put(&store, other, &entry(1));
    [1, 500, 1_000].into_iter().for_each(|from| waste(&store, 1_000, from));
    store.maintain(Time(0)).unwrap();
    assert!(
        store.compacting.lock().unwrap().running.is_some(),
        "the next step ends the compaction"
    );

    let place = || store.table.lock(key(0).token()).get(&key(0)).map(|slot| slot.at);
    let before = place();
    std::thread::scope(|scope| {
        // While this is held the other version cannot move, and the compaction cannot end.
        let held = store.table.lock_shard(shard_of(other));
        let compacting = scope.spawn(|| store.maintain(Time(0)).unwrap());
        while place() == before {
            assert!(!compacting.is_finished(), "nothing moved");
            std::thread::yield_now();
        }
        store.discard(Epoch(0), &[range(0)]).unwrap();
        drop(held);
    });
    store.discard(Epoch(0), &[TokenRange::ALL]).unwrap();
    assert!(compact_all(&store) > 0);

    let (_, restored) = open(&disk.after_kill(), SEGMENT);
    assert!(restored.newest < Some(version(900_000)), "its record is still in the log");
    assert_eq!(restored.clock, Time(900_000));
}

#[test]
fn failed_compaction_keeps_data_and_backs_off() {
    let faulty = Arc::new(FaultyDisk::new(Arc::new(MemoryDisk::new())));
    let (store, _) = open_on(Arc::clone(&faulty) as Arc<dyn Disk>, options(SEGMENT)).unwrap();
    for time in 1..200 {
        commit(&store, put(&store, time % 9, &entry(time)));
    }
    store.sync().unwrap();
    let before = contents(&store);
    faulty.set_room(Some(10));
    let failures = (0..20).filter(|_| store.maintain(Time(0)).is_err()).count();
    assert_eq!(failures, 1);
    assert!(store.failure().is_none(), "the log itself was not written to");

    faulty.set_room(None);
    assert_eq!(contents(&store), before);
    assert_sound(&store);

    waste(&store, 3, 1_000);
    assert!(compact_all(&store) > 0, "a changed log is another matter");
    assert_sound(&store);
}

#[test]
fn damage_found_by_a_read_or_a_compaction_stops_the_log() {
    for is_read in [true, false] {
        let disk = MemoryDisk::new();
        let (store, _) = open(&disk, SEGMENT);
        commit(&store, put(&store, 100, &entry(1)));
        for time in 2..200 {
            commit(&store, put(&store, time % 9, &entry(time)));
        }
        let file = disk.open("node1/00000000000000000001.wal").unwrap();
        let mut bytes = file.read(0, file.size().unwrap()).unwrap();
        bytes[HEADER_BYTES + 30] ^= 1;
        file.truncate(0).unwrap();
        file.append(&bytes).unwrap();

        assert!(store.peek(&key(100)).is_err(), "looking changes nothing");
        assert!(store.failure().is_none(), "looking changes nothing");
        if is_read {
            store.get(store.epoch(), &key(100), CacheMode::Fill).unwrap_err();
        } else {
            assert!((0..100).any(|_| store.maintain(Time(0)).is_err()));
        }
        assert_eq!(store.failure().unwrap().code(), "KV-E101");
        store.put(store.epoch(), &key(1), &entry(300)).unwrap_err();
        assert!(get(&store, 1).is_some());
    }
}

#[test]
fn compaction_drops_superseded_floors() {
    let disk = MemoryDisk::new();
    let (store, _) = open(&disk, SEGMENT);
    for time in 1..200 {
        store.promise(store.epoch(), &[upper_half()], version(time)).unwrap();
        store.raise_floor(store.epoch(), &[upper_half()], version(time)).unwrap();
        store.sync().unwrap();
        compact_all(&store);
    }
    assert!(
        store.stats().counters.log_bytes < 3 * u64::from(SEGMENT),
        "{}",
        store.stats().counters.log_bytes
    );
    assert_eq!(reopened(&disk).floors(&[TokenRange::ALL]), store.floors(&[TokenRange::ALL]));
    assert_sound(&store);
}

#[test]
fn compaction_keeps_unexpired_value_below_floor() {
    let (store, _) = open(&MemoryDisk::new(), SEGMENT);
    let expiring = Entry { expires: Some(Time(51)), ..entry(5) };
    commit(&store, put(&store, 0, &expiring));
    (1..4).for_each(|round| waste(&store, 1, 100 * round));
    store.raise_floor(store.epoch(), &[TokenRange::ALL], version(50)).unwrap();
    assert!(compact_all(&store) > 0);
    assert_eq!(get(&store, 0), Some(expiring));
}

#[test]
fn close_segment_starts_new_segment() {
    let (store, _) = open(&MemoryDisk::new(), SEGMENT);
    live(&store, 0);
    store.close_segment();
    live(&store, 4);
    assert_eq!(store.wal.segments().len(), 2);
}

/// The compaction has dropped the old value, so recovery must not cut the new one off as a torn
/// tail.
#[test]
fn damage_after_compaction_is_noticed() {
    let disk = MemoryDisk::new();
    let (store, _) = open(&disk, SEGMENT);
    let find = |value: &[u8]| {
        disk.dump().into_iter().find_map(|(name, bytes)| {
            let offset = bytes.windows(value.len()).position(|window| window == value)?;
            Some((name, bytes, offset))
        })
    };
    let old = value(1, 900);
    let new = value(2, 20);
    commit(&store, put(&store, 0, &Entry { value: Some(old.clone()), ..entry(1) }));
    fill(&store, 1_000);
    fill(&store, 2_000);
    commit(&store, put(&store, 0, &Entry { value: Some(new.clone()), ..entry(2) }));
    compact_all(&store);
    drop(store);
    assert!(find(&old).is_none(), "no compaction has dropped the old value");

    let (name, mut bytes, offset) = find(&new).unwrap();
    bytes[offset] ^= 1;
    disk.plant(&name, &bytes);
    let opened =
        open_on(Arc::new(disk.clone()), options(SEGMENT)).map(|(_, recovered)| recovered.wal);
    assert!(matches!(opened, Err(StorageError::Damaged { .. })), "{opened:?}");
}

/// Returns a store with 100 values of 1,000 bytes in its first segment, which is open and has been
/// searched.
fn tenth_of_a_segment(disk: &MemoryDisk) -> Store {
    let (store, _) = open(disk, 700_000);
    for number in 0..100 {
        commit(
            &store,
            put(&store, number, &Entry::new(Some(value(number, 1_000)), version(1), None)),
        );
    }
    assert_eq!(compact_all(&store), 0);
    store
}

/// Maintains the store as a node does after its last write: once, and then only while a compaction
/// runs.
fn maintain_once(store: &Store) {
    store.maintain(Time(0)).unwrap();
    while store.is_compacting() {
        store.maintain(Time(0)).unwrap();
    }
}

#[test]
fn clear_frees_space_without_further_writes() {
    let disk = MemoryDisk::new();
    let store = tenth_of_a_segment(&disk);
    store.commit(store.raise_epoch(store.epoch().next(), b"ring", version(1)).unwrap()).unwrap();
    maintain_once(&store);
    assert!(
        store.stats().counters.log_bytes < 1_000,
        "{} bytes are left",
        store.stats().counters.log_bytes
    );
    assert_eq!(contents(&reopened(&disk)), []);
}

/// The tombstones are too small to make the WAL grow by much.
#[test]
fn deletes_free_space_without_further_writes() {
    let disk = MemoryDisk::new();
    let store = tenth_of_a_segment(&disk);
    (0..90).for_each(|number| commit(&store, put(&store, number, &tombstone(2))));
    let before = contents(&store);
    maintain_once(&store);
    assert!(
        store.stats().counters.log_bytes < 20_000,
        "{} bytes are left",
        store.stats().counters.log_bytes
    );
    assert_sound(&store);
    assert_eq!(contents(&reopened(&disk)), before);
}
