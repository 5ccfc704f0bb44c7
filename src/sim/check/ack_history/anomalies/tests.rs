use std::sync::Arc;

use super::*;

fn key() -> Key {
    Key::new(b"apple").unwrap()
}

fn nodes(numbers: &[u32]) -> NodeList {
    numbers.iter().map(|number| NodeId(*number)).collect()
}

/// A write of `value` through node `through`, stamped `version`.
fn entry(value: &str, through: u32, version: u64) -> Entry {
    let version = Version { time: Time(version), coordinator: NodeId(through), counter: 0 };
    Entry::new(Some(Arc::from(value.as_bytes())), version, None)
}

/// A write that begins at `began`, where `holders` have what was there, and is acknowledged by `by`
/// at once.
fn write(acks: &mut AckHistory, entry: &Entry, began: u64, holders: &[u32], by: &[u32]) {
    let start = begin(acks, began, holders);
    complete(acks, entry, start, began, by);
}

fn begin(acks: &AckHistory, began: u64, holders: &[u32]) -> WriteStart {
    let holders = nodes(holders);
    acks.start_write(&key(), nodes(&[1, 2, 3]), Time(began), |node, _| holders.contains(node))
}

fn complete(acks: &mut AckHistory, entry: &Entry, start: WriteStart, at: u64, by: &[u32]) {
    let acknowledged = AckedWrite::new(entry, nodes(by), nodes(&[1, 2, 3]));
    acks.on_stored(&key(), acknowledged, start, None, Time(at));
}

fn counts(acks: &AckHistory) -> (u64, u64) {
    (acks.anomalies.lost_to_skew.count, acks.anomalies.conflicts.count)
}

#[test]
fn informed_overwrite_is_not_conflict() {
    // Through a replica in common; by a replica that a late message or a repair has reached; of the
    // same value.
    for (holders, by, value) in [
        (&[][..], &[2, 3][..], "new"),
        (&[][..], &[1][..], "new"),
        (&[3][..], &[3][..], "new"),
        (&[], &[3], "old"),
    ] {
        let mut acks = AckHistory::default();
        write(&mut acks, &entry("old", 1, 10), 10, &[], &[1, 2]);
        write(&mut acks, &entry(value, 3, 20), 20, holders, by);
        assert_eq!(counts(&acks), (0, 0), "{holders:?} {by:?} {value}");
    }
}

#[test]
fn disjoint_writes_lose_lower_version() {
    let mut acks = AckHistory::default();
    write(&mut acks, &entry("left", 1, 10), 10, &[], &[1]);
    write(&mut acks, &entry("right", 3, 20), 20, &[], &[3]);
    assert_eq!(counts(&acks), (0, 1));
    let loss = &acks.anomalies.conflicts.recent[0];
    assert_eq!(
        (loss.loser.value.as_deref(), loss.winner.value.as_deref()),
        (Some(&b"left"[..]), Some(&b"right"[..]))
    );
    // What the winner's own side then overwrites is no loss.
    write(&mut acks, &entry("right again", 3, 30), 30, &[], &[3]);
    assert_eq!(counts(&acks), (0, 1));
    write(&mut acks, &entry("left again", 1, 40), 40, &[], &[1]);
    assert_eq!(counts(&acks), (0, 2));
}

/// The order of the acknowledgements does not matter.
#[test]
fn concurrent_disjoint_writes_lose_lower_version() {
    for first_is_newer in [false, true] {
        let mut acks = AckHistory::default();
        let (older, newer) = (entry("older", 1, 10), entry("newer", 3, 11));
        let (one, other) = (begin(&acks, 10, &[]), begin(&acks, 11, &[]));
        if first_is_newer {
            complete(&mut acks, &newer, other, 12, &[3]);
            complete(&mut acks, &older, one, 13, &[1]);
        } else {
            complete(&mut acks, &older, one, 12, &[1]);
            complete(&mut acks, &newer, other, 13, &[3]);
        }
        assert_eq!(counts(&acks), (0, 1));
        assert_eq!(acks.anomalies.conflicts.recent[0].winner.version, newer.version);
    }
}

#[test]
fn common_replica_prevents_conflict() {
    let mut acks = AckHistory::default();
    let (one, other) = (begin(&acks, 10, &[]), begin(&acks, 11, &[]));
    complete(&mut acks, &entry("newer", 3, 11), other, 12, &[2, 3]);
    complete(&mut acks, &entry("older", 1, 10), one, 13, &[1, 2]);
    assert_eq!(counts(&acks), (0, 0));
}

#[test]
fn later_lower_version_is_lost_to_skew() {
    let mut acks = AckHistory::default();
    write(&mut acks, &entry("ahead", 2, 400_010), 10, &[], &[1, 2, 3]);
    write(&mut acks, &entry("right", 3, 510), 510, &[1, 2, 3], &[1, 3]);
    assert_eq!(counts(&acks), (1, 0));
    let loss = &acks.anomalies.lost_to_skew.recent[0];
    assert_eq!(
        (loss.loser.version.coordinator, loss.winner.version.coordinator),
        (NodeId(3), NodeId(2))
    );
    assert_eq!(
        (loss.before(), loss.ahead()),
        (Duration::from_micros(500), Duration::from_micros(399_500))
    );
}

#[test]
fn conflict_won_by_earlier_write_is_also_a_loss() {
    let mut acks = AckHistory::default();
    write(&mut acks, &entry("ahead", 1, 500), 10, &[], &[1]);
    write(&mut acks, &entry("later", 3, 20), 20, &[], &[3]);
    assert_eq!(counts(&acks), (1, 1));
}

#[test]
fn loss_list_keeps_newest_and_counts_all() {
    let mut acks = AckHistory::default();
    for number in 0..=MAX_LISTED as u64 + 5 {
        let side = if number.is_multiple_of(2) { 1 } else { 3 };
        write(&mut acks, &entry(&number.to_string(), side, 10 + number), 10 + number, &[], &[side]);
    }
    let losses = &acks.anomalies.conflicts;
    assert_eq!((losses.count, losses.recent.len()), (MAX_LISTED as u64 + 5, MAX_LISTED));
    assert_eq!(losses.recent[0].loser.value.as_deref(), Some(&b"5"[..]));
}

/// A later write with a lower version counts as lost only if some replica holds the indeterminate
/// write.
#[test]
fn stored_indeterminate_write_causes_skew_loss() {
    for (newer, lost) in [(Some(500), 1), (Some(600), 1), (Some(25), 0), (None, 0)] {
        let mut acks = AckHistory::default();
        let ahead = entry("ahead", 1, 500);
        let start = begin(&acks, 10, &[]);
        acks.on_indeterminate(&key(), &ahead, &start, Time(15));

        let start = begin(&acks, 20, &[]);
        let late = entry("late", 2, 20);
        let acknowledged = AckedWrite::new(&late, nodes(&[2, 3]), nodes(&[1, 2, 3]));
        let newer = newer.map(|time| Version { time: Time(time), ..ahead.version });
        acks.on_stored(&key(), acknowledged, start, newer, Time(21));

        assert_eq!(counts(&acks), (lost, 0), "{newer:?}");
        let loss = acks.anomalies.lost_to_skew.recent.front();
        assert_eq!(
            loss.map(|loss| (loss.before(), loss.ahead())),
            (lost > 0).then_some((Duration::from_micros(5), Duration::from_micros(480)))
        );
    }
}

/// A node that learns of its lost data gives up its writes at once, even one that has just begun.
#[test]
fn write_of_the_same_microsecond_is_no_clock_skew() {
    for (timestamp, lost) in [(20, 0), (21, 1)] {
        let mut acks = AckHistory::default();
        let given_up = entry("given up", 3, timestamp);
        let start = begin(&acks, 20, &[]);
        acks.on_indeterminate(&key(), &given_up, &start, Time(20));

        let start = begin(&acks, 20, &[]);
        let next = AckedWrite::new(&entry("next", 1, 20), nodes(&[1, 2]), nodes(&[1, 2, 3]));
        acks.on_stored(&key(), next, start, Some(given_up.version), Time(22));
        assert_eq!(counts(&acks), (lost, 0), "{timestamp}");
    }
}
