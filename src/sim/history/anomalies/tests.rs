use kvsim_core::types::rng::Rng;

use super::*;
use crate::history::OpStatus;
use crate::history::register::accesses;
use crate::history::testing::{ended, increment, is_linearizable, read, short, write};

fn anomalies(history: &[RecordedOp]) -> Anomalies {
    let operations: Vec<_> = history.iter().collect();
    let mut anomalies = Anomalies::default();
    anomalies.add_key(&operations, &accesses(&operations));
    anomalies
}

/// Returns the numbers of stale reads, lost writes and vanished values.
fn counts(history: &[RecordedOp]) -> [u64; 3] {
    let found = anomalies(history);
    [found.stale_reads, found.lost_writes, found.vanished_values]
}

#[test]
fn staleness_counts_from_first_newer_write() {
    let history =
        [write(1, 1, 2), write(2, 3, 10), write(3, 11, 20), read(1, 50, 51), read(3, 60, 61)];
    assert_eq!(counts(&history), [1, 0, 0], "the last read has the newest value");
    assert_eq!(anomalies(&history).max_staleness, Some(Duration::from_micros(40)));
}

#[test]
fn last_read_shows_lost_writes() {
    assert_eq!(counts(&[write(1, 1, 2), write(2, 3, 4), write(3, 5, 6), read(1, 7, 8)]), [1, 2, 0]);
    assert_eq!(counts(&[write(1, 1, 2), read(0, 3, 4)]), [1, 1, 0]);
    assert_eq!(
        counts(&[write(1, 1, 2), write(0, 3, 4), read(1, 5, 6)]),
        [1, 1, 0],
        "a delete is a write"
    );
}

#[test]
fn no_loss_is_certain_without_last_read() {
    let unread = ended(OpStatus::Failed, read(0, 7, 8));
    let history = [write(1, 1, 2), write(2, 3, 4), read(1, 5, 6), unread];
    assert_eq!(counts(&history), [1, 0, 0]);
    assert_eq!([2, 3, 4].map(|length| anomalies(&history[..length]).unread_keys), [1, 0, 1]);
}

#[test]
fn unacknowledged_value_can_vanish() {
    let unsure = ended(OpStatus::Indeterminate, write(2, 3, 4));
    assert_eq!(counts(&[write(1, 1, 2), unsure.clone(), read(2, 5, 6), read(1, 7, 8)]), [0, 0, 1]);
    assert_eq!(counts(&[write(1, 1, 2), unsure, read(1, 7, 8)]), [0, 0, 0]);
}

#[test]
fn read_dates_indeterminate_write() {
    let unsure = ended(OpStatus::Indeterminate, write(1, 1, 2));
    assert_eq!(
        counts(&[unsure.clone(), write(2, 5, 6), read(1, 7, 8)]),
        [0, 0, 0],
        "it may have come late"
    );
    assert_eq!(counts(&[unsure, read(1, 3, 4), write(2, 5, 6), read(1, 7, 8)]), [1, 1, 0]);
}

#[test]
fn only_the_last_write_is_checked() {
    let checked = |history: &[RecordedOp]| {
        let found = anomalies(history);
        [found.unchecked_writes, found.sole_writes, found.lost_sole_writes]
    };

    assert_eq!(checked(&[write(1, 1, 2), read(1, 3, 4), write(2, 5, 6), read(2, 7, 8)]), [1, 0, 0]);
    assert_eq!(checked(&[write(1, 1, 2), read(1, 3, 4), write(2, 5, 6)]), [1, 0, 0]);
    assert_eq!(checked(&[write(1, 1, 2)]), [1, 0, 0]);
    assert_eq!(checked(&[write(1, 1, 2), read(1, 3, 4)]), [0, 1, 0]);
    assert_eq!(checked(&[write(1, 1, 2), read(0, 3, 4)]), [0, 1, 1]);
}

#[test]
fn counter_shows_lost_increments() {
    let to = |sums: &[i64]| {
        (1..)
            .zip(sums)
            .map(|(nth, sum)| increment(Some(*sum), 2 * nth, 2 * nth + 1))
            .collect::<Vec<_>>()
    };
    let with_read = |history: Vec<RecordedOp>, number| {
        [history, vec![increment(None, 1, 1), read(number, 50, 51)]].concat()
    };

    assert_eq!(counts(&with_read(to(&[1, 2, 3, 4]), 1)), [1, 3, 0]);
    assert_eq!(
        counts(&with_read(to(&[1, 2, 3, 2, 3, 4]), 4)),
        [0, 2, 0],
        "later increments do not hide them"
    );
    assert_eq!(counts(&with_read(to(&[1, 3]), 3)), [0, 0, 0]);
    assert_eq!(
        [&to(&[1, 2]), &with_read(to(&[1, 2]), 2)]
            .map(|history| anomalies(history).unchecked_writes),
        [2, 0]
    );
}

#[test]
fn linearizable_history_has_no_anomaly() {
    let mut rng = Rng::from_seed(2);
    let mut found = [0; 3];
    for _ in 0..20_000 {
        let history = short(&mut rng);
        let counts = counts(&history);
        assert!(counts == [0; 3] || !is_linearizable(&history), "{counts:?} {history:#?}");
        for (sum, count) in found.iter_mut().zip(counts) {
            *sum += count;
        }
    }

    assert!(found.iter().all(|sum| *sum > 100), "{found:?}");
}
