use super::*;
use crate::history::register::accesses;
use crate::history::testing::{ended, is_linearizable, read, short, write};
use crate::types::rng::Rng;

fn anomalies(history: &[Operation]) -> Anomalies {
    let operations = Vec::from_iter(history);
    let mut anomalies = Anomalies::default();
    anomalies.add_key(&operations, &accesses(&operations));
    anomalies
}

/// Returns the numbers of stale reads, lost writes and vanished values.
fn counts(history: &[Operation]) -> [u64; 3] {
    let found = anomalies(history);
    [found.stale_reads, found.lost_writes, found.vanished_values]
}

#[test]
fn staleness_counts_from_first_newer_write() {
    let history = [write(1, 1, 2), write(2, 3, 10), write(3, 11, 20), read(1, 50, 51), read(3, 60, 61)];
    assert_eq!(counts(&history), [1, 0, 0], "the last read has the newest value");
    assert_eq!(anomalies(&history).max_staleness, Some(Time(40)));
}

#[test]
fn last_read_shows_lost_writes() {
    assert_eq!(counts(&[write(1, 1, 2), write(2, 3, 4), write(3, 5, 6), read(1, 7, 8)]), [1, 2, 0]);
    assert_eq!(counts(&[write(1, 1, 2), read(0, 3, 4)]), [1, 1, 0]);
    assert_eq!(counts(&[write(1, 1, 2), write(0, 3, 4), read(1, 5, 6)]), [1, 1, 0], "a delete is a write");
}

#[test]
fn no_loss_is_certain_without_last_read() {
    let unread = ended(Outcome::Failed, read(0, 7, 8));
    let history = [write(1, 1, 2), write(2, 3, 4), read(1, 5, 6), unread];
    assert_eq!(counts(&history), [1, 0, 0]);
    assert_eq!([2, 3, 4].map(|length| anomalies(&history[..length]).unread_keys), [1, 0, 1]);
}

#[test]
fn unacknowledged_value_can_vanish() {
    let unsure = ended(Outcome::Indeterminate, write(2, 3, 4));
    assert_eq!(counts(&[write(1, 1, 2), unsure.clone(), read(2, 5, 6), read(1, 7, 8)]), [0, 0, 1]);
    assert_eq!(counts(&[write(1, 1, 2), unsure, read(1, 7, 8)]), [0, 0, 0]);
}

#[test]
fn read_dates_indeterminate_write() {
    let unsure = ended(Outcome::Indeterminate, write(1, 1, 2));
    assert_eq!(counts(&[unsure.clone(), write(2, 5, 6), read(1, 7, 8)]), [0, 0, 0], "it may have come late");
    assert_eq!(counts(&[unsure, read(1, 3, 4), write(2, 5, 6), read(1, 7, 8)]), [1, 1, 0]);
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

#[test]
fn outage_lasts_until_next_success() {
    let outage = |history: &[Operation]| longest_outage(history.iter()).map(|outage| (outage.from.0, outage.length.0));
    let failed = |start, end| ended(Outcome::Failed, write(1, start, end));
    assert_eq!(outage(&[]), None);
    assert_eq!(outage(&[write(1, 1, 2), failed(10, 11), failed(20, 21), write(1, 20, 30)]), Some((10, 20)));
    let idle = [write(1, 1, 2), failed(10, 11), failed(20, 21), write(1, 99, 100)];
    assert_eq!(outage(&idle), Some((10, 11)), "nobody tried after the last failure");
    assert_eq!(outage(&[write(1, 1, 4), write(1, 100, 101)]), Some((1, 3)), "no client was waiting in between");
    assert_eq!(outage(&[write(1, 1, 2), failed(10, 11), failed(20, 50)]), Some((10, 40)), "it ends with the history");
    assert_eq!(outage(&[write(1, 1, 60), write(1, 2, 3), write(1, 49, 50)]), Some((3, 47)), "the first one waits");
}
