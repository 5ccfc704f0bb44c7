//! Shared helpers for the WAL and recovery tests: one node's WAL on an in-memory disk.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Location, SyncPolicy, Wal, WalIdentity, WalOptions, WalRecovery};
use crate::storage::StorageError;
use crate::storage::disk::{CrashEffect, Disk, FaultyDisk, MemoryDisk};
use crate::storage::record::{LostData, Record, RecordBody};
use crate::types::rng::Rng;
use crate::types::{Entry, Key, NodeId, Time, Token, TokenRange, Version};

pub(in crate::storage) const UID: u64 = 0x0123_4567_89ab_cdef;
pub(in crate::storage) const EFFECTS: [CrashEffect; 3] =
    [CrashEffect::Nothing, CrashEffect::Half, CrashEffect::Whole];
pub(in crate::storage) const POLICIES: [SyncPolicy; 3] =
    [SyncPolicy::Always, SyncPolicy::Interval, SyncPolicy::Never];

/// A WAL that was opened, and what it replayed.
pub(in crate::storage) type OpenedWal = (Wal, WalRecovery, Vec<(Location, Record)>);

pub(in crate::storage) fn identity() -> WalIdentity {
    WalIdentity { directory: "node1".to_owned(), uid: UID }
}

pub(in crate::storage) fn options(sync: SyncPolicy, segment_bytes: u32) -> WalOptions {
    WalOptions { sync, segment_bytes, ..WalOptions::default() }
}

pub(in crate::storage) fn recover_prefix() -> WalOptions {
    WalOptions { recover_prefix: true, ..options(SyncPolicy::Interval, 1 << 20) }
}

/// Returns a distinct record body for each `number`, varying the record type.
pub(in crate::storage) fn body(number: u64) -> RecordBody {
    let version = Version { time: Time(number), coordinator: NodeId(1), counter: 0 };
    let range = TokenRange { first: Token(number), last: Token(number + 5) };
    match number % 11 {
        3 => RecordBody::Discard { ranges: vec![range; number as usize % 3], upto: version },
        5 => RecordBody::Floor { range, version },
        7 => RecordBody::Topology { encoded: vec![number as u8; 20] },
        8 => RecordBody::Clock { time: Time(number) },
        9 => RecordBody::Recovering { lost: LostData::ALL[number as usize % 3] },
        _ => {
            let key = Key::new(format!("key{}", number % 7).into_bytes()).unwrap();
            let value = if number.is_multiple_of(4) {
                None
            } else {
                Some(vec![number as u8; number as usize % 41].into())
            };
            RecordBody::Version {
                key,
                entry: Entry::new(value, version, (number % 3 == 1).then_some(Time(number))),
            }
        }
    }
}

pub(in crate::storage) fn all_bodies(count: u64) -> Vec<RecordBody> {
    (1..=count).map(body).collect()
}

/// Opens the WAL on `disk`.
pub(in crate::storage) fn open(
    disk: &MemoryDisk,
    options: WalOptions,
) -> Result<OpenedWal, StorageError> {
    open_on(Arc::new(disk.clone()), options)
}

pub(in crate::storage) fn open_on(
    disk: Arc<dyn Disk>,
    options: WalOptions,
) -> Result<OpenedWal, StorageError> {
    let mut replayed = Vec::new();
    let (wal, recovered) =
        Wal::open(disk, identity(), options, &mut |at, record| replayed.push((at, record)))?;
    Ok((wal, recovered, replayed))
}

pub(in crate::storage) fn bodies(records: &[(Location, Record)]) -> Vec<RecordBody> {
    records.iter().map(|(_, record)| record.body.clone()).collect()
}

/// Returns a disk whose WAL holds the bodies 1 to `count`, committed one by one and fsynced at the
/// numbers in `syncs`.
pub(in crate::storage) fn written(count: u64, segment_bytes: u32, syncs: &[u64]) -> MemoryDisk {
    let disk = MemoryDisk::new();
    let (wal, ..) = open(&disk, options(SyncPolicy::Never, segment_bytes)).unwrap();
    for number in 1..=count {
        let at = wal.append(crate::types::Epoch(number / 10), &body(number)).unwrap();
        wal.commit(at.into()).unwrap();
        if syncs.contains(&number) {
            wal.sync().unwrap();
        }
    }
    disk
}

/// Returns the disk images that a crash may leave.
///
/// For a power loss, these cover every subset of the unsynced directory changes, if there are few.
pub(in crate::storage) fn images(disk: &MemoryDisk) -> Vec<(String, MemoryDisk)> {
    let mut changes = 0;
    let nothing_kept = disk.after_power_loss_choosing(&mut || {
        changes += 1;
        false
    });
    assert!(changes <= 10, "{changes} changes of names without a sync have too many subsets");
    let mut images =
        vec![("killed".to_owned(), disk.after_kill()), ("power lost".to_owned(), nothing_kept)];
    for kept in 1..1_u32 << changes {
        let mut left = kept;
        let image = disk.after_power_loss_choosing(&mut || {
            let keep = left & 1 == 1;
            left >>= 1;
            keep
        });
        images.push((format!("power lost, names kept: {kept:b}"), image));
    }
    images
}

/// The same files, all of them durable.
pub(in crate::storage) fn durable(disk: &MemoryDisk) -> MemoryDisk {
    let copy = MemoryDisk::new();
    disk.dump().iter().for_each(|(name, bytes)| copy.plant(name, bytes));
    copy
}

/// Runs `scenario` on a copy of `start`, crashing at each step with each effect. Passes the result
/// and the underlying disk to `check`.
pub(in crate::storage) fn crash_everywhere<T>(
    start: &MemoryDisk,
    scenario: impl Fn(Arc<FaultyDisk>) -> T,
    mut check: impl FnMut(&str, T, &MemoryDisk, &FaultyDisk),
) {
    let whole = Arc::new(FaultyDisk::new(Arc::new(start.after_kill())));
    scenario(Arc::clone(&whole));
    let steps = whole.steps();
    assert!(steps > 0, "a scenario without a step tests nothing");
    for step in 0..steps {
        for effect in EFFECTS {
            let below = start.after_kill();
            let faulty = Arc::new(FaultyDisk::new(Arc::new(below.clone())));
            faulty.crash_at(step, effect);
            let outcome = scenario(Arc::clone(&faulty));
            assert!(faulty.crashed(), "step {step} of {steps} was not reached");
            check(&format!("step {step} of {steps}, {effect:?}"), outcome, &below, &faulty);
        }
    }
}

/// Returns each distinct state reachable from `start` by crashing `scenario` and then `again`,
/// `times` deep, with a description of how it arose.
pub(in crate::storage) fn crash_states<T, U>(
    start: &MemoryDisk,
    scenario: impl Fn(Arc<FaultyDisk>) -> T,
    again: impl Fn(Arc<FaultyDisk>) -> U,
    times: usize,
) -> Vec<(String, MemoryDisk)> {
    let mut known = BTreeSet::new();
    let mut states: Vec<(String, MemoryDisk)> = Vec::new();
    let mut note = |context: &str, below: &MemoryDisk, found: &mut Vec<(String, MemoryDisk)>| {
        for (name, image) in images(below) {
            let lost =
                (image.after_power_loss().dump(), image.after_power_loss_keeping_names().dump());
            if known.insert((image.dump(), lost)) {
                found.push((format!("{context}, {name}"), image));
            }
        }
    };
    crash_everywhere(start, scenario, |context, _, below, _| note(context, below, &mut states));
    let mut from = 0;
    for _ in 1..times {
        let mut found = Vec::new();
        for (before, image) in &states[from..] {
            crash_everywhere(image, &again, |context, _, below, _| {
                note(&format!("{before}; then {context}"), below, &mut found);
            });
        }
        from = states.len();
        states.append(&mut found);
    }
    states
}

/// Returns a stream of random numbers.
pub(in crate::storage) fn random_stream(seed: u64) -> impl FnMut() -> u64 {
    let mut rng = Rng::from_seed(seed);
    move || rng.next_u64()
}
