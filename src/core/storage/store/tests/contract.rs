//! Tests for the contract of each `Store` method.

use proptest::prelude::*;

use super::*;
use crate::types::Lineage;

#[test]
fn staged_put_is_visible_before_commit() {
    let (store, _) = open(&MemoryDisk::new(), 4_096);
    let PutResult::Applied { position, known: false } = put(&store, 1, &entry(10)) else {
        panic!("not applied")
    };
    let found = store.version(Epoch(0), &key(1)).unwrap();
    assert_eq!((found.found, found.staged), (Some(version(10)), Some(position)));

    let found = store.get(Epoch(0), &key(1), CacheMode::Fill).unwrap();
    assert_eq!((found.found, found.staged), (Some(entry(10)), Some(position)));
    assert_eq!(
        store.version(Epoch(0), &key(1)).unwrap().staged,
        None,
        "what is read is written first"
    );
    assert_eq!(
        put(&store, 1, &entry(10)),
        PutResult::Superseded { held: version(10), staged: None }
    );

    let PutResult::Applied { position, .. } = put(&store, 2, &tombstone(10)) else {
        panic!("not applied")
    };
    assert_eq!(
        put(&store, 2, &tombstone(10)),
        PutResult::Superseded { held: version(10), staged: Some(position) }
    );

    store.commit(position).unwrap();
    assert_eq!(store.get(Epoch(0), &key(1), CacheMode::Fill).unwrap().staged, None);
    assert_eq!(
        put(&store, 1, &entry(9)),
        PutResult::Superseded { held: version(10), staged: None }
    );
    assert!(matches!(put(&store, 1, &tombstone(11)), PutResult::Applied { known: true, .. }));

    let deleted = store.get(Epoch(0), &key(1), CacheMode::Fill).unwrap();
    assert_eq!(deleted.found, Some(tombstone(11)));
    assert!(deleted.staged.is_some());
    assert!(
        matches!(put(&store, 1, &entry(12)), PutResult::Applied { known: true, .. }),
        "a tombstone is known too"
    );
    assert_sound(&store);
}

#[test]
fn unchanged_floor_logs_nothing() {
    let (store, _) = open(&MemoryDisk::new(), 4_096);
    let raise = |time| store.raise_floor(Epoch(0), &[TokenRange::ALL], version(time)).unwrap();
    let first = raise(10);
    assert_eq!(raise(10), first);
    assert!(raise(11) > first);
}

#[test]
fn wrong_epoch_is_refused() {
    let (store, _) = open(&MemoryDisk::new(), 4_096);
    put(&store, 1, &entry(10));
    store.raise_epoch(Epoch(5), b"five", Version::ZERO).unwrap();

    for epoch in [Epoch(4), Epoch(6)] {
        let refusals = [
            store.put(epoch, &key(1), &entry(11)).err(),
            store.get(epoch, &key(1), CacheMode::Fill).err(),
            store.version(epoch, &key(1)).err(),
            store.discard(epoch, &[TokenRange::ALL]).err(),
        ];
        for refusal in refusals {
            assert!(matches!(refusal, Some(StoreRefusal::Epoch(Epoch(5)))), "{refusal:?}");
        }
    }

    assert_eq!(contents(&store), [(key(1), entry(10))]);
    assert_eq!(store.stats().reads, 0, "a refused read is none");
}

#[test]
fn raise_epoch_clears_and_persists() {
    let disk = MemoryDisk::new();
    let (store, _) = open(&disk, 4_096);
    for number in 0..40 {
        put(&store, number, &entry(10 + number));
    }
    let position = store.raise_epoch(Epoch(3), b"three", version(30)).unwrap();
    let again = store.raise_epoch(Epoch(3), b"other", version(99)).unwrap();
    let lower = store.raise_epoch(Epoch(2), b"other", version(99)).unwrap();
    assert_eq!(
        [again, lower],
        [position, position],
        "not newer: nothing done, but still to be waited for"
    );

    let kept = |number: &u64| *number > 20;
    let mut expected: Vec<_> =
        (0..40).filter(kept).map(|number| (key(number), entry(10 + number))).collect();
    expected.sort_by(|one, other| one.0.cmp(&other.0));
    assert!(!expected.is_empty());
    assert_eq!(contents(&store), expected);
    assert_sound(&store);

    store.sync().unwrap();
    let (store, restored) = open(&disk.after_power_loss(), 4_096);
    assert_eq!(store.epoch(), Epoch(3));
    assert_eq!(restored.topology.as_deref(), Some(b"three".as_slice()));
    assert_eq!(restored.newest, Some(version(49)));
    assert_eq!(contents(&store), expected);

    let refused = store.put(Epoch(3), &key(0), &entry(30));
    assert!(
        matches!(refused, Err(StoreRefusal::BelowFloor(floor)) if floor == version(30)),
        "cleared is cleared"
    );
    assert!(matches!(put(&store, 0, &entry(31)), PutResult::Applied { known: false, .. }));
}

/// `put` refuses every new version at or below the floor. `absorb` refuses one only if the key is
/// missing.
#[test]
fn floor_refuses_old_versions() {
    let disk = MemoryDisk::new();
    let (store, _) = open(&disk, 4_096);
    put(&store, 1, &entry(10));
    let ranges = [TokenRange { first: key(1).token(), last: key(1).token() }, TokenRange::ALL];
    let [narrow, all] = ranges;
    let position = store.raise_floor(store.epoch(), &[all], version(20)).unwrap();
    assert_eq!(
        store.raise_floor(store.epoch(), &[narrow], version(15)).unwrap(),
        position,
        "a lower one is ignored"
    );
    assert!(matches!(store.put(Epoch(0), &key(1), &entry(11)), Err(StoreRefusal::BelowFloor(_))));
    assert!(
        matches!(put(&store, 1, &entry(10)), PutResult::Superseded { .. }),
        "it changes nothing"
    );

    let absorbed = store.absorb(Epoch(0), &key(1), &entry(11)).unwrap();
    assert!(matches!(absorbed, PutResult::Applied { known: true, .. }));
    assert!(matches!(
        store.absorb(Epoch(0), &key(2), &entry(20)),
        Err(StoreRefusal::BelowFloor(_))
    ));

    for (time, refused) in [(19, true), (20, true), (21, false)] {
        let put = store.put(Epoch(0), &key(2), &entry(time));
        assert_eq!(
            matches!(put, Err(StoreRefusal::BelowFloor(floor)) if floor == version(20)),
            refused,
            "{time}"
        );
    }
    assert_sound(&store);

    store.sync().unwrap();
    let (store, restored) = open(&disk.after_power_loss(), 4_096);
    assert!(matches!(store.put(Epoch(0), &key(3), &entry(20)), Err(StoreRefusal::BelowFloor(_))));
    assert_eq!(restored.newest, Some(version(21)));
}

/// If the range returns to this node, it must accept the old versions that the other replicas hold.
#[test]
fn discard_resets_floor() {
    let (store, _) = open(&MemoryDisk::new(), 4_096);
    store.raise_floor(store.epoch(), &[TokenRange::ALL], version(20)).unwrap();
    store.raise_epoch(Epoch(1), b"", version(5)).unwrap();
    store.discard(Epoch(1), &[TokenRange::ALL]).unwrap();
    assert!(
        matches!(put(&store, 1, &entry(10)), PutResult::Applied { .. }),
        "the floor went with the range"
    );
    assert!(
        matches!(store.put(Epoch(1), &key(2), &entry(5)), Err(StoreRefusal::BelowFloor(_))),
        "cleared stays"
    );
    assert_sound(&store);
}

#[test]
fn promise_refuses_put_but_allows_absorb() {
    let disk = MemoryDisk::new();
    let (store, _) = open(&disk, 4_096);
    put(&store, 1, &entry(10));
    store.promise(Epoch(0), &[TokenRange::ALL], version(20)).unwrap();
    let position = store.promise(Epoch(0), &[upper_half()], version(15)).unwrap();
    assert_eq!(
        store.promise(Epoch(0), &[TokenRange::ALL], version(20)).unwrap(),
        position,
        "it is promised already"
    );
    assert!(matches!(
        store.promise(Epoch(1), &[TokenRange::ALL], version(30)),
        Err(StoreRefusal::Epoch(_))
    ));

    store.sync().unwrap();
    for store in [store, open(&disk.after_power_loss(), 4_096).0] {
        for (number, time) in [(1, 11), (2, 20)] {
            let refused = store.put(Epoch(0), &key(number), &entry(time));
            assert!(
                matches!(refused, Err(StoreRefusal::BelowFloor(upto)) if upto == version(20)),
                "{refused:?}"
            );
        }
        assert!(
            matches!(put(&store, 1, &entry(10)), PutResult::Superseded { .. }),
            "it changes nothing"
        );
        assert!(matches!(
            store.absorb(Epoch(0), &key(2), &entry(12)),
            Ok(PutResult::Applied { .. })
        ));
        assert!(matches!(put(&store, 3, &entry(21)), PutResult::Applied { .. }));
        assert_sound(&store);
    }
}

#[test]
fn tombstone_below_floor_is_hidden() {
    let (store, _) = open(&MemoryDisk::new(), 4_096);
    put(&store, 1, &tombstone(10));
    put(&store, 2, &tombstone(30));
    let before = store.digests(&[[TokenRange::ALL]], Time(0))[0];
    assert_eq!((before.versions, before.tombstones), (2, 2));

    store.raise_floor(Epoch(0), &[TokenRange::ALL], version(20)).unwrap();
    let after = store.digests(&[[TokenRange::ALL]], Time(0))[0];
    assert_eq!((after.versions, after.tombstones), (1, 1));
    assert_eq!((get(&store, 1), get(&store, 2)), (None, Some(tombstone(30))));
    assert_eq!(store.version(Epoch(0), &key(1)).unwrap().found, None);
    assert_eq!(store.versions(&[TokenRange::ALL], None, 9).0, [(key(2), version(30))]);
    assert!(!store.lacks(Epoch(0), &key(1), version(10)).unwrap().found, "it was deleted for good");
    assert!(store.lacks(Epoch(0), &key(1), version(21)).unwrap().found);
    assert!(matches!(
        store.absorb(Epoch(0), &key(1), &entry(15)),
        Err(StoreRefusal::BelowFloor(_))
    ));
    assert_eq!(store.stats().counters.tombstones, 2, "it is there until a compaction");
    assert_sound(&store);
}

#[test]
fn drop_deleted_prevents_resurrection() {
    let disk = MemoryDisk::new();
    let (store, _) = open(&disk, 4_096);
    put(&store, 1, &entry(10));
    put(&store, 2, &tombstone(10));
    put(&store, 3, &entry(10));
    store.promise(Epoch(0), &[TokenRange::ALL], version(30)).unwrap();
    assert!(store.drop_deleted(Epoch(0), &key(1), version(20)).unwrap().is_some());
    assert!(store.drop_deleted(Epoch(0), &key(1), version(20)).unwrap().is_none(), "it is gone");
    assert!(
        store.drop_deleted(Epoch(0), &key(2), version(20)).unwrap().is_none(),
        "a tombstone keeps it deleted"
    );
    assert!(store.drop_deleted(Epoch(0), &key(3), version(9)).unwrap().is_none(), "it is newer");
    assert!(matches!(
        store.drop_deleted(Epoch(1), &key(3), version(20)),
        Err(StoreRefusal::Epoch(Epoch(0)))
    ));

    store.sync().unwrap();
    for store in [store, open(&disk.after_power_loss(), 4_096).0] {
        assert_eq!(
            (get(&store, 1), get(&store, 2), get(&store, 3)),
            (None, Some(tombstone(10)), Some(entry(10)))
        );
        let refused = store.absorb(Epoch(0), &key(1), &entry(20));
        assert!(
            matches!(refused, Err(StoreRefusal::BelowFloor(floor)) if floor == version(20)),
            "{refused:?}"
        );
        let bound = store.put(Epoch(0), &key(1), &entry(30));
        assert!(
            matches!(bound, Err(StoreRefusal::BelowFloor(upto)) if upto == version(30)),
            "its promise stays: {bound:?}"
        );
        assert!(matches!(put(&store, 1, &entry(31)), PutResult::Applied { .. }));
        assert_sound(&store);
    }
}

#[test]
fn read_of_missing_key_returns_floor() {
    let (store, _) = open(&MemoryDisk::new(), 4_096);
    store.raise_floor(Epoch(0), &[TokenRange::ALL], version(20)).unwrap();
    put(&store, 1, &entry(30));
    let floors = |number| {
        let key = key(number);
        let lacks = store.lacks(Epoch(0), &key, version(10)).unwrap();
        assert!(!lacks.found);
        [
            store.get(Epoch(0), &key, CacheMode::Fill).unwrap().floor,
            store.version(Epoch(0), &key).unwrap().floor,
            lacks.floor,
        ]
    };
    assert_eq!((floors(1), floors(2)), ([Version::ZERO; 3], [version(20); 3]));
}

#[test]
fn inherit_drops_entries_below_donor_floor() {
    let (donor, _) = open(&MemoryDisk::new(), 4_096);
    donor.raise_floor(Epoch(0), &[upper_half()], version(20)).unwrap();
    donor.promise(Epoch(0), &[TokenRange::ALL], version(30)).unwrap();
    let floors = donor.floors(&[TokenRange::ALL]);
    let (heir, _) = open(&MemoryDisk::new(), 4_096);
    let number = (0..).find(|number| upper_half().contains(key(*number).token())).unwrap();
    put(&heir, number, &entry(19));
    let other = (0..).find(|other| !upper_half().contains(key(*other).token())).unwrap();
    put(&heir, other, &entry(19));
    heir.inherit(Epoch(0), &floors).unwrap();
    assert_eq!(
        (get(&heir, number), get(&heir, other)),
        (None, Some(entry(19))),
        "there is no floor below it"
    );

    for number in [number, other] {
        assert!(matches!(
            heir.put(Epoch(0), &key(number), &entry(30)),
            Err(StoreRefusal::BelowFloor(_))
        ));
    }

    // The donor's entries arrive afterwards, and a repeated call keeps them.
    heir.absorb(Epoch(0), &key(number), &entry(18)).unwrap();
    heir.inherit(Epoch(0), &floors).unwrap();
    assert_eq!(get(&heir, number), Some(entry(18)));
    assert!(heir.holds_any(|range| upper_half().contains(range.last)));

    heir.discard(Epoch(0), &[TokenRange::ALL]).unwrap();
    assert!(!heir.holds_any(|_| true), "they go with the range");
    assert!(heir.floors(&[TokenRange::ALL]).is_empty(), "they go with the range");
    assert_sound(&heir);
}

/// The staged records span several segments. A process crash must lose them, even after they were
/// inspected.
#[test]
fn looking_leaves_records_staged() {
    let disk = MemoryDisk::new();
    let (store, _) = open(&disk, 300);
    commit(&store, put(&store, 0, &entry(1)));
    let staged: Vec<_> = (1..20).map(|number| (key(number), entry(number + 1))).collect();
    for (key, entry) in &staged {
        store.put(store.epoch(), key, entry).unwrap();
    }

    for (key, entry) in &staged {
        assert_eq!(store.peek(key).unwrap().as_ref(), Some(entry));
    }
    let mut entries = Vec::new();
    store.each_entry(&mut |key, entry| entries.push((key, entry))).unwrap();
    assert_eq!(entries[1..], staged);
    assert_eq!(store.verify().unwrap(), []);
    assert_eq!(contents(&open(&disk.after_kill(), 300).0), [(key(0), entry(1))]);
}

/// The WAL has several segments, overwritten records, a value larger than one read, and a record
/// that is only staged.
#[test]
fn each_entry_gives_the_same_as_pages() {
    let (store, _) = open(&MemoryDisk::new(), 1 << 20);
    for time in 1..=300 {
        let length = if time == 250 { 300_000 } else { 10_000 };
        let applied =
            put(&store, time % 200, &Entry::new(Some(value(time, length)), version(time), None));
        commit(&store, applied);
    }
    put(&store, 7, &tombstone(301));

    let mut entries = Vec::new();
    store.each_entry(&mut |key, entry| entries.push((key, entry))).unwrap();
    entries.sort_by(|(one, _), (other, _)| one.cmp(other));
    assert_eq!(entries.len(), 200);
    assert_eq!(entries, contents(&store));
}

/// A crash may end the WAL right after the discard, so recovering the ballot must not depend on a
/// later record.
#[test]
fn discard_of_one_token_keeps_its_ballot() {
    let disk = MemoryDisk::new();
    let (store, _) = open(&disk, 4_096);
    put(&store, 1, &entry(10));
    store.prepare(Epoch(0), &key(1), version(30)).unwrap();
    store.raise_floor(Epoch(0), &[TokenRange::ALL], version(40)).unwrap();
    store.discard(Epoch(0), &[TokenRange::single(key(1).token())]).unwrap();
    store.sync().unwrap();
    assert_sound(&store);

    let (store, _) = open(&disk.after_power_loss(), 4_096);
    assert_eq!((get(&store, 1), store.key_ballot(&key(1))), (None, version(30)));

    store.discard(Epoch(0), &[TokenRange::ALL]).unwrap();
    assert!(!store.holds_any(|_| true), "it goes with its range");
}

/// It returns the position of the previous discard, so the caller still waits for that one.
#[test]
fn empty_discard_logs_nothing() {
    let (store, _) = open(&MemoryDisk::new(), 4_096);
    put(&store, 1, &entry(10));
    let first = store.discard(Epoch(0), &[TokenRange::ALL]).unwrap();
    store.sync().unwrap();
    let bytes = store.stats().counters.log_bytes;
    assert_eq!(store.discard(Epoch(0), &[TokenRange::ALL]).unwrap(), first);
    store.sync().unwrap();
    assert_eq!(store.stats().counters.log_bytes, bytes);
    assert_eq!(store.stats().keys, 0);
}

#[test]
fn close_is_logged_after_step_back() {
    let disk = MemoryDisk::new();
    let (store, _) = open(&disk, 4_096);
    store.log_clock(Time(70)).unwrap();
    store.log_close(Time(60)).unwrap();
    store.sync().unwrap();
    let (_, restored) = open(&disk.after_power_loss(), 4_096);
    assert_eq!((restored.clock, restored.wal.records), (Time(70), 2));
}

#[test]
fn clock_and_recovering_flag_are_restored() {
    let disk = MemoryDisk::new();
    let (store, restored) = open(&disk, 4_096);
    assert_eq!((restored.clock, restored.recovering, restored.newest), (Time(0), false, None));

    store.log_clock(Time(70)).unwrap();
    store.log_clock(Time(60)).unwrap();
    store.set_recovering(true).unwrap();
    put(&store, 1, &entry(40));
    put(&store, 1, &entry(41));
    store.sync().unwrap();
    let disk = disk.after_power_loss();
    let (store, restored) = open(&disk, 4_096);
    assert_eq!(
        (restored.clock, restored.recovering, restored.newest),
        (Time(70), true, Some(version(41)))
    );
    assert_eq!(restored.wal.records, 4);

    store.set_recovering(false).unwrap();
    store.sync().unwrap();
    let (store, restored) = open(&disk.after_power_loss(), 4_096);
    assert!(!restored.recovering);
    assert_sound(&store);
}

#[test]
fn clear_counts_as_newest_version() {
    let disk = MemoryDisk::new();
    let (store, _) = open(&disk, 4_096);
    store.raise_epoch(Epoch(1), b"", version(99)).unwrap();
    store.sync().unwrap();
    let (_, restored) = open(&disk.after_power_loss(), 4_096);
    assert_eq!(restored.newest, Some(version(99)), "a stamp below it would be refused");
}

fn other_value() -> CachedValue {
    CachedValue { value: value(2, 2), lineage: None }
}

#[test]
fn cache_holds_the_entry_of_an_update() {
    let (store, _) = open(&MemoryDisk::new(), 4_096);
    let update = |time| Entry { lineage: Some(Lineage::new(version(time))), ..entry(time) };
    commit(&store, put(&store, 0, &update(10)));
    assert_eq!(get(&store, 0), Some(update(10)));
    for next in [update(20), entry(30), update(40)] {
        put(&store, 0, &next);
        assert_eq!(get(&store, 0), Some(next));
    }
    let counters = store.stats().counters;
    assert_eq!((counters.cache_hits, counters.cache_misses), (3, 1));
}

#[test]
fn cache_counts_reads_and_follows_writes() {
    let (store, _) = open(&MemoryDisk::new(), 4_096);
    for number in 0..6 {
        commit(&store, put(&store, number, &entry(10)));
    }
    assert_eq!(store.cached(&key(0)), None, "nobody has read it");
    assert_eq!(get(&store, 0), Some(entry(10)));
    assert_eq!(get(&store, 0), Some(entry(10)));
    assert_eq!(get(&store, 99), None);

    put(&store, 0, &entry(20));
    assert_eq!(get(&store, 0), Some(entry(20)), "not the value cached before the repair");
    put(&store, 0, &tombstone(30));
    assert_eq!(store.cached(&key(0)), None);
    assert_eq!(get(&store, 0), Some(tombstone(30)));

    let before = store.stats();
    store.peek(&key(1)).unwrap();
    contents(&store);
    let counters =
        StoreCounters { cache_hits: 2, cache_misses: 3, tombstones: 1, ..before.counters };
    let expected = StoreStats { reads: 5, keys: 5, counters, ..before };
    assert_eq!(store.stats(), expected);
    assert_sound(&store);
}

#[test]
fn expiry_survives_restart() {
    let disk = MemoryDisk::new();
    let (store, _) = open(&disk, 4_096);
    let expiring = Entry { expires: Some(Time(99)), ..entry(10) };
    commit(&store, put(&store, 1, &expiring));
    assert_eq!(get(&store, 1), Some(expiring.clone()));
    let (store, _) = open(&disk.after_kill(), 4_096);
    assert_eq!(get(&store, 1), Some(expiring.clone()));
    assert_eq!(store.peek(&key(1)).unwrap(), Some(expiring));
}

/// A page holds at least one key, even if that key exceeds the byte limit.
#[test]
fn page_respects_byte_and_key_limits() {
    let (store, _) = open(&MemoryDisk::new(), 1 << 20);
    for number in 0..10 {
        put(&store, number, &Entry { value: Some(value(number, 1_000)), ..entry(10) });
    }
    let page = |after: Option<&Key>, limit, bytes| {
        store.entries(&[TokenRange::ALL], after, limit, bytes).unwrap()
    };
    assert_eq!(page(None, 500, 3_500).0.len(), 3);
    assert!(page(None, 500, 3_500).1);
    assert_eq!(page(None, 500, 10).0.len(), 1);
    assert_eq!(page(None, 4, usize::MAX).0.len(), 4);

    let mut after = None;
    let mut walked = Vec::new();
    loop {
        let (entries, more) = page(after.as_ref(), 3, 2_500);
        after = entries.last().map(|(key, _)| key.clone());
        walked.extend(entries);
        if !more {
            break;
        }
    }
    assert_eq!(walked, contents(&store));
    assert_eq!(walked.len(), 10);
    assert_eq!(store.stats().reads, 0);

    let (versions, more) = store.versions(&[upper_half()], None, 500);
    assert!(!more);
    let upper = walked.iter().filter(|(key, _)| upper_half().contains(key.token()));
    assert!(versions.iter().map(|(key, _)| key).eq(upper.map(|(key, _)| key)));
}

#[test]
fn failed_log_refuses_writes() {
    let faulty = Arc::new(FaultyDisk::new(Arc::new(MemoryDisk::new())));
    let (store, _) = open_on(Arc::clone(&faulty) as Arc<dyn Disk>, options(4_096)).unwrap();
    commit(&store, put(&store, 1, &entry(10)));
    faulty.set_room(Some(5));
    let PutResult::Applied { position, .. } = put(&store, 2, &entry(11)) else {
        panic!("not applied")
    };
    assert_eq!(store.commit(position).unwrap_err().code(), "KV-E120");
    assert_eq!(store.failure().unwrap().code(), "KV-E120");
    assert!(matches!(store.put(Epoch(0), &key(3), &entry(12)), Err(StoreRefusal::Wal(_))));
    assert!(matches!(store.discard(Epoch(0), &[TokenRange::ALL]), Err(StoreRefusal::Wal(_))));
    assert_eq!(get(&store, 1), Some(entry(10)), "what was committed can be read");
    assert!(store.maintain(Time(0)).is_err());
    assert!(store.verify().is_err());
}

#[test]
fn verify_reports_each_inconsistency() {
    type Damage = fn(&Store);
    let damages: [(&str, Damage); 12] = [
        ("in the table: found no version", |store| {
            store.table.lock(key(1).token()).remove(&key(1));
        }),
        ("in the table: found an entry", |store| {
            let slot = store.table.lock(key(1).token()).get(&key(1)).unwrap();
            store.table.lock(key(77).token()).insert(&key(77), slot);
        }),
        ("found another location or expiry", |store| {
            let mut shard = store.table.lock(key(1).token());
            let slot = shard.get(&key(1)).unwrap();
            shard.insert(&key(1), Slot { expires: Some(Time(1)), ..slot });
        }),
        ("the floor at token", |store| {
            store.table.lock(Token(0)).raise_floor(TokenRange::ALL, version(50))
        }),
        ("in the cache: found another value", |store| {
            store.cache().replace(&key(1), other_value())
        }),
        ("in the cache: found another value", |store| store.cache().put(&key(99), other_value())),
        ("misses, expected", |store| store.cache().count_miss()),
        ("updated keys", |store| store.table.lock(key(1).token()).updated += 1),
        ("intents and records", |store| store.table.lock(key(1).token()).unfinished += 1),
        ("floors and promises", |store| store.control().floors += 1),
        ("epoch, topology", |store| store.epoch.store(9, Ordering::Release)),
        ("the control records", |store| {
            let at = store.table.lock(key(1).token()).get(&key(1)).unwrap().at;
            store
                .control()
                .add(at, &RecordBody::Floor { range: TokenRange::ALL, version: Version::ZERO });
        }),
    ];

    for (expected, damage) in damages {
        let (store, _) = open(&MemoryDisk::new(), 4_096);
        put(&store, 1, &entry(10));
        get(&store, 1);
        put(&store, 2, &tombstone(11));
        store.raise_floor(store.epoch(), &[upper_half()], version(5)).unwrap();
        store.raise_epoch(Epoch(1), b"one", Version::ZERO).unwrap();
        assert_sound(&store);

        damage(&store);
        let differences = store.verify().unwrap();
        assert!(
            differences.iter().any(|difference| difference.to_string().contains(expected)),
            "{expected}: {differences:?}"
        );
    }
}

/// Entries with few distinct versions, so that ties are common.
fn versions() -> impl Strategy<Value = Vec<(u64, Entry)>> {
    let value = prop_oneof![1 => Just(None), 3 => (0_u64..3).prop_map(|v| Some(value(v, 3)))];
    let expires = prop_oneof![Just(None), (1_u64..3).prop_map(|t| Some(Time(t)))];
    let entry = (value, 1_u64..4, expires);
    let entry = entry.prop_map(|(value, time, expires)| Entry::new(value, version(time), expires));
    prop::collection::vec((0_u64..3, entry), 0..24)
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 200,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    /// KV-8, KV-9 and the tie rule: merging versions is commutative, associative and idempotent.
    /// Restarts and the cache size do not change the result.
    #[test]
    fn puts_converge_in_any_order(
        (versions, shuffled) in versions().prop_flat_map(|versions| {
            let twice: Vec<_> = versions.iter().chain(&versions).cloned().collect();
            (Just(versions), Just(twice).prop_shuffle())
        }),
        reopen_after in 0_usize..48,
        cache_entries in 0_usize..3,
    ) {
        let disk = MemoryDisk::new();
        let options = || StoreOptions { cache: CacheLimit::Entries(cache_entries), ..options(512) };
        let (one, _) = open_on(Arc::new(MemoryDisk::new()), options()).unwrap();
        let (mut other, _) = open_on(Arc::new(disk.clone()), options()).unwrap();
        let mut best = std::collections::BTreeMap::<Key, Entry>::new();
        for (number, entry) in &versions {
            let applied = put(&one, *number, entry);
            let newer = best.get(&key(*number)).is_none_or(|held| entry.supersedes(held));
            let is_applied = matches!(applied, PutResult::Applied { .. });
            prop_assert_eq!(is_applied, newer);
            if newer {
                best.insert(key(*number), entry.clone());
            }
            let held = one.peek(&key(*number)).unwrap();
            prop_assert_eq!(held.as_ref(), best.get(&key(*number)));
        }
        for (index, (number, entry)) in shuffled.iter().enumerate() {
            put(&other, *number, entry);
            if index == reopen_after {
                other.sync().unwrap();
                other = open_on(Arc::new(disk.clone()), options()).unwrap().0;
            }
        }
        let best: Vec<_> = best.into_iter().collect();
        prop_assert_eq!(contents(&one), best.clone());
        prop_assert_eq!(contents(&other), best);
        prop_assert_eq!(
            one.digests(&[[upper_half()]], Time(0)),
            other.digests(&[[upper_half()]], Time(0))
        );
        prop_assert_eq!(
            one.digests(&[[TokenRange::ALL]], Time(0)),
            other.digests(&[[TokenRange::ALL]], Time(0))
        );
        assert_sound(&one);
        assert_sound(&other);
    }
}

#[test]
fn rolled_back_store_absorbs_below_floor() {
    let disk = MemoryDisk::new();
    let (store, _) = open(&disk, 1 << 20);
    let absorbs = |store: &Store, number, time| {
        let lacks = store.lacks(store.epoch(), &key(number), version(time)).unwrap().found;
        assert_eq!(store.absorb(store.epoch(), &key(number), &entry(time)).is_ok(), lacks);
        lacks
    };
    store.raise_epoch(Epoch(1), b"ring", version(2)).unwrap();
    put(&store, 1, &tombstone(6));
    store.raise_floor(Epoch(1), &[TokenRange::ALL], version(9)).unwrap();
    store.set_recovering(true).unwrap();
    assert!(!absorbs(&store, 2, 5), "a power loss leaves the floors true");

    // Neither a later power loss nor a restart makes the floors trustworthy again.
    store.set_rolled_back().unwrap();
    store.set_recovering(true).unwrap();
    store.sync().unwrap();
    drop(store);
    let (store, _) = open(&disk, 1 << 20);
    assert!(!absorbs(&store, 2, 2), "it was cleared");
    assert!(!absorbs(&store, 1, 5), "the tombstone is still there");
    assert!(
        store.put(Epoch(1), &key(2), &entry(5)).is_err(),
        "a late put is no copy from a replica"
    );
    assert!(absorbs(&store, 1, 7));
    assert!(absorbs(&store, 2, 5));

    store.set_recovering(false).unwrap();
    assert!(!absorbs(&store, 3, 5));
    assert_eq!(get(&store, 2), Some(entry(5)));
    assert_sound(&store);
}

/// A value that expires is replaced by a tombstone of the same version, at different times on
/// different replicas.
#[test]
fn shard_digest_is_missing_while_a_value_can_expire() {
    let (store, _) = open(&MemoryDisk::new(), 1 << 20);
    let digest = || store.shard_digest(key(1).token());
    let empty = digest();
    put(&store, 1, &entry(1));
    assert!(empty.is_some());
    assert!(digest().is_some());
    assert!(digest() != empty);
    put(&store, 1, &Entry { expires: Some(Time(9)), ..entry(2) });
    assert_eq!(digest(), None);
}

#[test]
fn expiry_takes_only_its_own_version() {
    let (store, _) = open(&MemoryDisk::new(), 4_096);
    commit(&store, put(&store, 1, &entry(5)));
    for other in [4, 6] {
        assert_eq!(store.expire_value(&key(1), version(other)).unwrap(), None);
    }
    assert_eq!(get(&store, 1), Some(entry(5)));
    assert!(store.expire_value(&key(1), version(5)).unwrap().is_some());
}
