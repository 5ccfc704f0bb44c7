//! Tests for `--recover prefix`. It deletes nothing and records the data loss, even if it crashes.

use std::collections::BTreeSet;

use super::*;
use crate::storage::record::{LostData, RecordBody};

/// A WAL of `count` records in several segments, corrupt in the third record of segment `number`;
/// and how many records precede that.
fn damaged(count: u64, number: usize) -> (MemoryDisk, u64) {
    let disk = durable(&written(count, 400, &[]));
    let name = segment(&disk, number);
    let (_, _, replayed) = open(&disk.after_kill(), one_segment()).unwrap();
    let ordinals: BTreeSet<u32> = replayed.iter().map(|(at, _)| at.segment).collect();
    let ordinal = *ordinals.iter().nth(number).unwrap();
    let (at, record) = replayed.iter().filter(|(at, _)| at.segment == ordinal).nth(2).unwrap();
    let mut bytes = disk.dump()[&name].clone();
    bytes[at.offset as usize + 10] ^= 1;
    (with_file(&disk, &name, &bytes), record.sequence - 1)
}

/// The records that report the loss of data and of votes.
fn lost() -> [RecordBody; 2] {
    [RecordBody::Recovering { lost: LostData::Synced }, RecordBody::Ballot { encoded: Vec::new() }]
}

/// The sequence number in a segment's name.
fn first_of(name: &str) -> u64 {
    name["node1/".len()..name.len() - ".wal".len()].parse().unwrap()
}

#[test]
fn keeps_prefix_and_moves_rest_aside() {
    for number in 0..3 {
        let (disk, good) = damaged(40, number);
        let (before, bad) = (disk.dump(), segment(&disk, number));
        is_refused("without the flag", &disk, "KV-E101");
        let (wal, recovered, replayed) = open(&disk, recover_prefix()).unwrap();
        assert_eq!((recovered.records, recovered.last_sequence), (good, good + 2));
        let mut expected = all_bodies(good);
        expected.extend(lost());
        assert_eq!(bodies(&replayed), expected);
        let (at, note) = replayed.last().unwrap();
        assert_eq!(*note, wal.read(*at).unwrap());
        assert_eq!(note.epoch, replayed[replayed.len() - 2].1.epoch);

        assert_eq!(recovered.set_aside, Some(format!("{bad}.damaged-1")));
        let after = disk.dump();
        for (name, bytes) in before.iter().filter(|(name, _)| name.ends_with(".wal")).skip(number) {
            assert_eq!(
                after[&format!("{name}.damaged-1")],
                *bytes,
                "{name} is kept aside as it was"
            );
        }
        assert_eq!(after.keys().filter(|name| name.ends_with(".wal")).count(), number + 1);
        assert!(!after.contains_key("node1/FORGETFUL"));

        let at = wal.append(Epoch(9), &body(99)).unwrap();
        wal.commit(at.into()).unwrap();
        let (_, recovered, replayed) = open(&disk, one_segment()).unwrap();
        expected.push(body(99));
        assert_eq!((bodies(&replayed), recovered.set_aside), (expected, None));
    }
}

/// This marker reports the loss of unsynced writes. Ballots are always synced, so the ballot is not
/// reset.
#[test]
fn power_loss_marker_keeps_ballot() {
    let disk = written(10, 400, &[]);
    disk.create("node1/RECOVERING").unwrap();
    let (_, _, replayed) = open(&disk, recover_prefix()).unwrap();
    assert_eq!(bodies(&replayed)[10..], [RecordBody::Recovering { lost: LostData::Unsynced }]);
    assert!(!disk.dump().contains_key("node1/RECOVERING"));
}

#[test]
fn intact_log_is_unchanged() {
    let disk = written(40, 400, &[]);
    let before = disk.dump();
    let (_, recovered, replayed) = open(&disk, recover_prefix()).unwrap();
    assert_eq!((recovered.set_aside, replayed.len()), (None, 40));
    assert_eq!(disk.dump(), before);
}

#[test]
fn damaged_header_moves_whole_segment_aside() {
    for number in [0, 2] {
        let disk = written(40, 400, &[]);
        let name = segment(&disk, number);
        let mut bytes = disk.dump()[&name].clone();
        bytes[20] ^= 1;
        let disk = with_file(&disk, &name, &bytes);

        // The segment is renamed rather than copied, so it needs no free space.
        let nearly_full = FaultyDisk::new(Arc::new(disk.clone()));
        nearly_full.set_room(Some(bytes.len() as u64 - 1));
        let (_, recovered, replayed) = open_on(Arc::new(nearly_full), recover_prefix()).unwrap();

        let good = first_of(&name) - 1;
        assert_eq!(
            (recovered.records, recovered.set_aside),
            (good, Some(format!("{name}.damaged-1")))
        );
        assert!(bodies(&replayed).ends_with(&lost()));
        assert_eq!(bodies(&open(&disk, one_segment()).unwrap().2), bodies(&replayed));
    }
}

#[test]
fn gap_moves_later_segments_aside() {
    let disk = written(40, 400, &[]);
    let (missing, next) = (segment(&disk, 1), segment(&disk, 2));
    let disk = without_file(&disk, &missing);
    let before = disk.dump();
    let (_, recovered, _) = open(&disk, recover_prefix()).unwrap();
    assert_eq!(recovered.records, first_of(&missing) - 1);
    assert_eq!(recovered.set_aside, Some(format!("{next}.damaged-1")));

    let after = disk.dump();
    for (name, bytes) in before.range(next..).filter(|(name, _)| name.ends_with(".wal")) {
        assert_eq!(after.get(&format!("{name}.damaged-1")), Some(bytes), "{name}");
        assert!(!after.contains_key(name), "{name} is still in the log");
    }
}

/// The sequence numbers that the compacted segment covered are not reused.
#[test]
fn damaged_compacted_segment_keeps_prefix() {
    let disk = written(40, 400, &[]);
    let (wal, _, replayed) = open(&disk, options(SyncPolicy::Interval, 400)).unwrap();
    let closed: Vec<u32> =
        wal.segments().iter().filter(|info| info.closed).map(|info| info.segment).collect();
    let mut compaction = wal.start_compaction(&closed[..2]).unwrap();
    let chosen = replayed.iter().map(|(at, _)| *at).filter(|at| closed[..2].contains(&at.segment));
    chosen.for_each(|at| compaction.keep(at).unwrap());
    wal.finish_compaction(compaction, &mut |_, _| {}).unwrap();
    let covered = first_of(&segment(&disk, 1)) - 1;

    let name = segment(&disk, 0);
    let mut bytes = disk.dump()[&name].clone();
    *bytes.iter_mut().nth_back(record::TRAILER_BYTES).unwrap() ^= 1;
    let disk = with_file(&disk, &name, &bytes);
    is_refused("compacted", &disk, "KV-E107");

    let (_, recovered, replayed) = open(&disk, recover_prefix()).unwrap();
    assert_eq!((recovered.records, recovered.last_sequence), (covered - 1, covered + 2));
    assert_eq!(bodies(&open(&disk, one_segment()).unwrap().2), bodies(&replayed));
}

#[test]
fn repeated_damage_gets_numbered_copies() {
    let (disk, _) = damaged(40, 0);
    let name = segment(&disk, 0);
    for number in 1..4 {
        let (_, recovered, _) = open(&disk, recover_prefix()).unwrap();
        assert_eq!(recovered.set_aside, Some(format!("{name}.damaged-{number}")));
        let mut bytes = disk.dump()[&name].clone();
        bytes[20] ^= 1;
        disk.plant(&name, &bytes);
    }
    assert_eq!(
        disk.dump().keys().filter(|copy| copy.starts_with(&format!("{name}.damaged"))).count(),
        3
    );
}

/// After a crash at any step, the WAL is either rejected or opens with its loss recorded. It never
/// opens as intact. The original bytes remain, possibly under another name.
#[test]
#[ignore = "slow"]
fn crash_keeps_data_and_loss_marker() {
    let bad_header = |count, number| {
        let disk = durable(&written(count, 400, &[]));
        let name = segment(&disk, number);
        let mut bytes = disk.dump()[&name].clone();
        bytes[20] ^= 1;
        (with_file(&disk, &name, &bytes), first_of(&name) - 1)
    };

    let cut_compaction = {
        let disk = written(18, 400, &[]);
        let (wal, _, replayed) = open(&disk, options(SyncPolicy::Interval, 400)).unwrap();
        let mut compaction = wal.start_compaction(&[wal.segments()[0].segment]).unwrap();
        replayed[..3].iter().for_each(|(at, _)| compaction.keep(*at).unwrap());
        wal.finish_compaction(compaction, &mut |_, _| {}).unwrap();
        let name = segment(&disk, 0);
        let cut = &disk.dump()[&name][..replayed[2].0.offset as usize + 3];
        (with_file(&durable(&disk), &name, cut), 2)
    };

    // Once the only segment is moved aside, nothing but the marker shows that there was a WAL.
    let only_segment = bad_header(3, 0);

    for (start, good) in
        [damaged(18, 0), damaged(18, 1), bad_header(18, 1), only_segment, cut_compaction]
    {
        let before = start.dump();
        let expected = all_bodies(good);
        let (mut refused, mut opened) = (0, 0);
        let attempt = |disk: Arc<FaultyDisk>| {
            let failed = open_on(Arc::clone(&disk) as Arc<dyn Disk>, recover_prefix()).is_err();
            assert_eq!(failed, disk.crashed(), "no error of the disk is ignored");
        };

        let mut check = |context: &str, image: &MemoryDisk| {
            let kept = image.dump();
            for bytes in before.values() {
                assert!(
                    kept.values().any(|there| there.starts_with(bytes)),
                    "{context}: a file is gone"
                );
            }

            match open(&image.after_kill(), one_segment()) {
                Err(error) => {
                    assert!(
                        matches!(error.code().name(), "KV-E101" | "KV-E102" | "KV-E107"),
                        "{context}: {error}"
                    );
                    refused += 1;
                }
                Ok((_, _, replayed)) => {
                    let mut found = bodies(&replayed);
                    let noted = found.split_off(expected.len());
                    assert_eq!(found, expected, "{context}");
                    assert!(noted.ends_with(&lost()), "{context}: {noted:?}");
                    assert!(noted.iter().all(|body| lost().contains(body)), "{context}: {noted:?}");
                    opened += 1;
                }
            }

            let (_, _, replayed) = open(image, recover_prefix()).unwrap();
            assert_eq!(bodies(&replayed)[..expected.len()], expected, "{context}");
            assert!(bodies(&replayed).ends_with(&lost()), "{context}");
        };

        for (context, image) in crash_states(&start, attempt, attempt, 2) {
            check(&context, &image);
        }
        assert!(refused > 0, "{refused} refused, {opened} opened");
        assert!(opened > 0, "{refused} refused, {opened} opened");
    }
}
