use super::*;
use crate::ring::Member;
use crate::storage::cache::CacheLimit;
use crate::storage::disk::MemoryDisk;
use crate::storage::wal::WalOptions;
use crate::types::{CacheMode, RangeFloor, TokenRange, Version};

fn replica() -> Replica {
    open(&MemoryDisk::new()).0
}

fn open(disk: &MemoryDisk) -> (Replica, RecoveredState) {
    let options =
        StoreOptions { wal: WalOptions::default(), cache: CacheLimit::Entries(8), shards: 1 };
    let topology = Arc::new(Topology::empty(3, 8));
    Replica::open(
        Arc::new(disk.clone()),
        NodeId(1),
        "node1",
        1,
        options,
        topology,
        &mut TopologyCache::default(),
    )
    .unwrap()
}

/// Returns a topology whose only member is `owner`. With a stage, the replica is taking its place.
fn topology(epoch: u64, owner: u32, stage: Option<Stage>) -> Arc<Topology> {
    let ring = |id| vec![Member::new(NodeId(id), format!("node{id}"), 8)];
    let mut record = Topology::empty(3, 8).record().clone();
    (record.epoch, record.members, record.change) =
        (Epoch(epoch), ring(owner), stage.map(|stage| (stage, ring(1))));
    Arc::new(Topology::new(record))
}

/// Returns a replica that owns every key in epoch 1.
fn owner() -> Replica {
    let replica = replica();
    replica.adopt(&topology(1, 1, None)).unwrap();
    replica
}

fn version_at(time: u64) -> Version {
    Version { time: Time(time), ..Version::ZERO }
}

fn keyed_entry(key: &str, value: Option<&str>, time: u64) -> (Key, Entry) {
    let value = value.map(|value| value.as_bytes().into());
    (Key::new(key).unwrap(), Entry::new(value, version_at(time), None))
}

#[test]
fn sync_covers_only_staged_raise() {
    let replica = replica();
    // Mimics `adopt` between its two stores: the epoch record is not in the WAL yet.
    replica.unsynced_epoch.begin(Epoch(7));
    replica.commit(Durability::Synced).unwrap();
    assert_eq!(
        replica.unsynced_epoch.0.load(Ordering::Acquire),
        2 * 7,
        "replies must wait for a later sync"
    );
    replica.unsynced_epoch.set_logged(Epoch(7));
    replica.commit(Durability::Synced).unwrap();
    assert_eq!(replica.unsynced_epoch.0.load(Ordering::Acquire), 0);
}

#[test]
fn sync_request_raises_floors() {
    let (replica, floor) = (replica(), version_at(5));
    let floors = [RangeFloor { range: TokenRange::ALL, floor, promised: floor }];
    replica.stage(Time(1), &Request::Sync { epoch: Epoch(0), floors: floors.to_vec() }).unwrap();
    assert_eq!(replica.store.floors(&[TokenRange::ALL]), floors);
}

#[test]
fn drop_removes_only_values_up_to_floor() {
    let (replica, page) =
        (owner(), [keyed_entry("apple", Some("red"), 5), keyed_entry("fig", Some("blue"), 6)]);
    replica.absorb(Epoch(1), &[], &page).unwrap();
    let deleted = page.iter().map(|(key, _)| (key.clone(), version_at(5))).collect();
    let Staged { reply, .. } =
        replica.stage(Time(1), &Request::Drop { epoch: Epoch(1), deleted }).unwrap();
    assert!(matches!(reply, Reply::Dropped { dropped: 1 }), "{reply:?}");
    assert_eq!(page.map(|(key, _)| replica.store.peek(&key).unwrap().is_some()), [false, true]);
}

#[test]
fn new_epoch_needs_one_sync() {
    let replica = owner();
    assert!(!replica.has_synced_epoch());
    replica.commit(Durability::Synced).unwrap();
    assert!(replica.has_synced_epoch());
}

#[test]
fn stale_epoch_requests_are_refused() {
    let (replica, epoch, (key, entry)) = (owner(), Epoch(0), keyed_entry("apple", None, 1));
    let (ranges, version) = (|| Arc::from([TokenRange::ALL]), entry.version);

    for request in [
        Request::Put { epoch, key: key.clone(), entry: entry.clone(), origin: Origin::Client },
        Request::Get { epoch, key: key.clone(), cache: CacheMode::Fill },
        Request::Version { epoch, key: key.clone() },
        Request::Page { epoch, ranges: ranges(), after: None, values: true },
        Request::Entries { epoch, keys: Vec::new() },
        Request::Floors { epoch, ranges: ranges() },
        Request::Drop { epoch, deleted: Vec::new() },
        Request::Absorb { epoch, floors: Vec::new(), entries: vec![(key.clone(), entry)] },
        Request::Confirm { epoch, versions: vec![(key, version)] },
        // The store checks the epoch of each key, which is not enough for these two.
        Request::Absorb { epoch, floors: Vec::new(), entries: Vec::new() },
        Request::Confirm { epoch, versions: Vec::new() },
        Request::Sync { epoch, floors: Vec::new() },
        Request::Digest { epoch, groups: Vec::new() },
        Request::Promise { epoch, ranges: ranges(), version },
        Request::RaiseFloor { epoch, ranges: ranges(), version },
        Request::Restored { epoch },
        Request::Discard { epoch, ranges: ranges() },
    ] {
        assert!(
            matches!(replica.stage(Time(1), &request), Err(Refusal::Stale { .. })),
            "{request:?}"
        );
    }
}

#[test]
fn foreign_key_read_is_refused() {
    let (replica, key) = (replica(), Key::new("apple").unwrap());
    replica.adopt(&topology(1, 2, None)).unwrap();
    for request in [
        Request::Get { epoch: Epoch(1), key: key.clone(), cache: CacheMode::Fill },
        Request::Version { epoch: Epoch(1), key },
    ] {
        assert!(
            matches!(replica.stage(Time(1), &request), Err(Refusal::NotReplica)),
            "{request:?}"
        );
    }
}

#[test]
fn absorb_counts_arrived_and_fresh_values() {
    let replica = owner();
    replica.absorb(Epoch(1), &[], &[keyed_entry("apple", Some("red"), 1)]).unwrap();
    let page = [
        keyed_entry("apple", Some("red"), 2),
        keyed_entry("fig", Some("blue"), 2),
        keyed_entry("pear", None, 2),
    ];

    let Staged { reply, .. } = replica.absorb(Epoch(1), &[], &page).unwrap();
    assert!(
        matches!(
            reply,
            Reply::Absorbed { arrived: 2, fresh: 1, bytes: 15, fresh_bytes: 7, applied: 3 }
        ),
        "{reply:?}"
    );
}

/// The donor drops its copy after this reply, so the confirmed copy must survive a crash.
#[test]
fn confirmation_waits_for_the_commit() {
    let (replica, (key, entry)) = (owner(), keyed_entry("apple", Some("red"), 1));
    let versions = [(key.clone(), entry.version)];
    let absorbed = replica.absorb(Epoch(1), &[], &[(key, entry)]).unwrap();
    assert!(matches!(
        replica.confirm(Epoch(1), &versions).unwrap().durability,
        Durability::Policy(_)
    ));
    replica.commit(absorbed.durability).unwrap();
    assert_eq!(replica.confirm(Epoch(1), &versions).unwrap().durability, Durability::None);
}

#[test]
fn new_owner_inherits_donor_promise() {
    let (replica, (key, entry)) = (owner(), keyed_entry("apple", Some("red"), 4));
    replica
        .absorb(
            Epoch(1),
            &[RangeFloor { range: TokenRange::ALL, floor: version_at(2), promised: version_at(5) }],
            &[],
        )
        .unwrap();
    assert!(matches!(
        replica.put(Epoch(1), &key, &entry, Origin::Hint),
        Err(Refusal::BelowFloor { .. })
    ));
}

#[test]
fn rolled_back_replica_does_not_infer_deletes() {
    let (replica, key) = (owner(), Key::new("apple").unwrap());
    let raise = Request::RaiseFloor {
        epoch: Epoch(1),
        ranges: [TokenRange::ALL].into(),
        version: version_at(5),
    };
    replica.stage(Time(1), &raise).unwrap();
    assert_eq!(
        [5, 6].map(|time| replica.knows_deleted(&key, version_at(time))),
        [Some(version_at(5)), None]
    );
    replica.mark_recovering().unwrap();
    assert_eq!(replica.knows_deleted(&key, version_at(5)), Some(version_at(5)));
    replica.mark_rolled_back().unwrap();
    assert_eq!(replica.knows_deleted(&key, version_at(5)), None);
}

/// A full disk cannot record a WAL rollback, in which the replica may have lost a newer topology.
#[test]
fn recovering_replica_with_full_disk_confirms_nothing() {
    let (replica, (key, entry)) = (owner(), keyed_entry("apple", Some("red"), 5));
    replica.put(Epoch(1), &key, &entry, Origin::Client).unwrap();
    replica.commit(Durability::Synced).unwrap();
    replica.store.stop("node1", &std::io::ErrorKind::StorageFull.into());
    assert!(
        replica.put(Epoch(1), &key, &entry, Origin::Client).is_ok(),
        "it has this version already"
    );

    drop(replica.mark_recovering());
    assert!(matches!(replica.put(Epoch(1), &key, &entry, Origin::Client), Err(Refusal::ReadOnly)));
}

#[test]
fn foreign_data_is_reported_until_discarded() {
    let replica = owner();
    replica.absorb(Epoch(1), &[], &[keyed_entry("apple", Some("red"), 1)]).unwrap();
    for (epoch, stage) in [(2, None), (3, Some(Stage::Fencing)), (4, None)] {
        replica.adopt(&topology(epoch, 2, stage)).unwrap();
        assert!(replica.has_foreign_data(), "epoch {epoch}");
        assert!(replica.store.stats().keys == 1, "epoch {epoch}");
    }
    replica
        .stage(Time(1), &Request::Discard { epoch: Epoch(4), ranges: [TokenRange::ALL].into() })
        .unwrap();
    assert!(!replica.has_foreign_data());
}

#[test]
fn only_lost_vote_is_replaced() {
    let ballot = |term, vote| HardState { term, vote: Some(NodeId(vote)), accepted: None }.encode();
    for (before, after) in [(ballot(3, 2), ballot(3, 2)), (LOST_VOTE.to_vec(), ballot(7, 1))] {
        let disk = MemoryDisk::new();
        let (first, _) = open(&disk);
        first.store.log_ballot(&before).unwrap();
        first.store.sync().unwrap();
        let (second, mut restored) = open(&disk);
        second.replace_lost_vote(&mut restored, 7).unwrap();
        assert_eq!(restored.ballot, Some(after));
        assert_eq!(open(&disk).1.ballot, restored.ballot);
    }
}

/// The donor has only promised, but another old owner may have raised its floor. A repair would
/// then drop the entry.
#[test]
fn unconfirmed_put_is_refused_below_promise() {
    let replica = owner();
    let is_stored = |time, origin| {
        let (key, entry) = keyed_entry("apple", Some("red"), time);
        replica.stage(Time(1), &Request::Put { epoch: Epoch(1), key, entry, origin }).is_ok()
    };
    assert!(is_stored(3, Origin::Client));
    let floors =
        [RangeFloor { range: TokenRange::ALL, floor: Version::ZERO, promised: version_at(5) }];
    replica.absorb(Epoch(1), &floors, &[]).unwrap();

    assert!(is_stored(3, Origin::Client));
    assert!(!is_stored(3, Origin::Unconfirmed));
    assert!(is_stored(6, Origin::Unconfirmed));

    // A put that started over just above the promise would be hidden (KV-10).
    let (key, entry) = keyed_entry("apple", Some("green"), 4);
    let refused = replica.put(Epoch(1), &key, &entry, Origin::Unconfirmed);
    assert!(matches!(refused, Err(Refusal::BelowFloor { floor }) if floor == version_at(6)));
}

#[test]
fn only_new_owner_drops_entries_below_donor_floor() {
    for (owner, stage, is_kept) in [(1, None, true), (2, Some(Stage::Copying), false)] {
        let replica = replica();
        replica.adopt(&topology(1, owner, stage)).unwrap();
        let (key, entry) = keyed_entry("apple", Some("red"), 3);
        replica.put(Epoch(1), &key, &entry, Origin::Client).unwrap();

        let floors =
            [RangeFloor { range: TokenRange::ALL, floor: version_at(5), promised: version_at(5) }];
        replica.absorb(Epoch(1), &floors, &[]).unwrap();
        assert_eq!(replica.store.peek(&key).unwrap().is_some(), is_kept, "{stage:?}");
        assert!(replica.store.check_promise(Epoch(1), &key, version_at(5)).is_err());
    }
}

/// After corruption, a key that is missing below the floor may never have been deleted.
#[test]
fn damaged_replica_offers_floors_as_promises() {
    let replica = owner();
    let ranges: Arc<[TokenRange]> =
        Arc::from([TokenRange::single(Key::new("apple").unwrap().token())]);
    let version = keyed_entry("apple", None, 5).1.version;
    replica.store().raise_floor(Epoch(1), &ranges, version).unwrap();
    let offered = || {
        let request = Request::Floors { epoch: Epoch(1), ranges: Arc::clone(&ranges) };
        let Reply::Page { floors, .. } = replica.stage(Time(1), &request).unwrap().reply else {
            panic!("no page")
        };
        floors.iter().map(|piece| (piece.floor, piece.promised)).collect::<Vec<_>>()
    };

    replica.mark_recovering().unwrap();
    assert_eq!(offered(), [(version, version)], "a power loss takes nothing below a floor");
    replica.mark_rolled_back().unwrap();
    assert_eq!(offered(), [(Version::ZERO, version)]);
}

#[test]
fn absorb_skips_keys_below_the_floor() {
    let (replica, page) =
        (owner(), [keyed_entry("apple", Some("red"), 5), keyed_entry("fig", Some("blue"), 6)]);
    replica.store.raise_floor(Epoch(1), &[TokenRange::ALL], version_at(5)).unwrap();
    let Staged { reply, .. } = replica.absorb(Epoch(1), &[], &page).unwrap();
    assert!(matches!(reply, Reply::Absorbed { arrived: 1, applied: 1, .. }), "{reply:?}");
    assert_eq!(page.map(|(key, _)| replica.store.peek(&key).unwrap().is_some()), [false, true]);
}

#[test]
fn stopped_log_refuses_a_page() {
    let replica = owner();
    replica.store.stop("node1", &std::io::Error::other("broken"));
    let absorbed = replica.absorb(Epoch(1), &[], &[keyed_entry("apple", Some("red"), 5)]);
    assert!(matches!(absorbed, Err(Refusal::Stopped)));
}
