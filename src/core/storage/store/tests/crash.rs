//! Tests for crashes and disk faults at every step of a compaction.

use super::*;
use crate::storage::disk::{CrashEffect, SyncFault};
use crate::storage::record::TRAILER_BYTES;

const SEGMENT: u32 = 512;

/// Writes a WAL worth compacting: overwritten and deleted keys, discards, floors, a topology. Every
/// tenth step fsyncs, including the last.
fn write(store: &Store) {
    store.raise_epoch(Epoch(1), b"one", version(2)).unwrap();
    for time in 10..90 {
        let entry = if time % 5 == 0 { tombstone(time) } else { entry(time) };
        commit(store, put(store, time % 11, &entry));
        if time == 40 {
            store.discard(Epoch(1), &[upper_half()]).unwrap();
            store.raise_floor(store.epoch(), &[TokenRange::ALL], version(30)).unwrap();
        }
    }
    store.raise_epoch(Epoch(2), b"two", version(2)).unwrap();
    store.sync().unwrap();
}

/// Overwrites keys from the closed segments, without an fsync.
fn write_unsynced(store: &Store) {
    for time in 90..94 {
        commit(store, put(store, time % 11, &entry(time)));
    }
}

/// Any tombstone at or below the floor may have been purged.
fn without_droppable(contents: Vec<(Key, Entry)>) -> Vec<(Key, Entry)> {
    contents
        .into_iter()
        .filter(|(_, entry)| entry.value.is_some() || entry.version > version(30))
        .collect()
}

#[test]
fn compaction_survives_crash_at_every_step() {
    let mut compacted_whole = 0;
    for effect in [CrashEffect::Nothing, CrashEffect::Half, CrashEffect::Whole] {
        for step in 0.. {
            let memory = MemoryDisk::new();
            let faulty = Arc::new(FaultyDisk::new(Arc::new(memory.clone())));
            let (store, _) =
                open_on(Arc::clone(&faulty) as Arc<dyn Disk>, options(SEGMENT)).unwrap();

            write(&store);
            let synced = without_droppable(contents(&store));
            write_unsynced(&store);
            let written = without_droppable(contents(&store));

            faulty.crash_at(faulty.steps() + step, effect);
            for _ in 0..200 {
                let _ = store.maintain(Time(0));
            }

            // Fsynced data always survives. Written data survives unless the power failed.
            let images = [
                (memory.after_kill(), &written),
                (memory.after_power_loss(), &synced),
                (memory.after_power_loss_keeping_names(), &synced),
                (memory.after_power_loss_choosing(&mut coin(step)), &synced),
                (memory.after_power_loss_choosing(&mut coin(!step)), &synced),
            ];
            for (image, at_least) in images {
                let (again, restored) = open(&image, SEGMENT);
                assert_eq!(
                    (again.epoch(), restored.topology.as_deref()),
                    (Epoch(2), Some(b"two".as_slice()))
                );
                let held = without_droppable(contents(&again));
                assert!(
                    held == *at_least || held == written,
                    "{effect:?} at step {step}: {held:?}"
                );
                assert_sound(&again);

                compact_all(&again);
                assert_eq!(without_droppable(contents(&again)), held);
                assert_sound(&again);
            }

            if !faulty.crashed() {
                assert!(step > 10, "only {step} steps: nothing was compacted");
                compacted_whole += 1;
                break;
            }
        }
    }

    assert_eq!(compacted_whole, 3);
}

/// The disk runs full within each write of the compactions, or fails one of their fsyncs.
#[test]
fn disk_fault_during_compaction_loses_nothing() {
    // No write is shorter than a trailer.
    for room in (0..).step_by(TRAILER_BYTES) {
        if !compact_with_fault(&format!("room for {room} bytes"), |disk| disk.set_room(Some(room)))
        {
            assert!(room > u64::from(SEGMENT) / 2, "only {room} bytes: nothing was compacted");
            break;
        }
    }

    for good in 0.. {
        let fail_sync = |disk: &FaultyDisk| disk.fail_syncs_after(good, SyncFault::OnceThenLie);
        if !compact_with_fault(&format!("after {good} fsyncs"), fail_sync) {
            assert!(good > 2, "only {good} fsyncs: nothing was compacted");
            break;
        }
    }
}

/// Compacts a WAL on a disk with a fault, and checks its contents before and after a power loss.
/// Returns `true` if the fault caused an error.
fn compact_with_fault(context: &str, inject: impl Fn(&FaultyDisk)) -> bool {
    let memory = MemoryDisk::new();
    let faulty = Arc::new(FaultyDisk::new(Arc::new(memory.clone())));
    let (store, _) = open_on(Arc::clone(&faulty) as Arc<dyn Disk>, options(SEGMENT)).unwrap();
    write(&store);
    let before = without_droppable(contents(&store));

    inject(&faulty);
    let failures = (0..40).filter(|_| store.maintain(Time(0)).is_err()).count();
    assert_eq!(without_droppable(contents(&store)), before, "{context}");

    let (again, _) = open(&memory.after_power_loss(), SEGMENT);
    assert_eq!(without_droppable(contents(&again)), before, "{context}");
    assert_sound(&again);
    failures > 0
}
