use proptest::collection::{btree_map, btree_set, vec};
use proptest::prelude::*;

use super::*;

const X: u64 = 0;
const Y: u64 = 1;

/// A read of 0 finds the initial state, and an end of 0 is indeterminate.
fn transaction(
    start: u64,
    end: u64,
    reads: &[(u64, u64)],
    writes: &[(u64, u64)],
) -> ObservedTransaction {
    let reads = reads.iter().map(|&(key, value)| (key, (value > 0).then_some(value))).collect();
    ObservedTransaction {
        reads,
        writes: writes.iter().copied().collect(),
        start,
        end: (end > 0).then_some(end),
    }
}

fn anomaly(history: &[ObservedTransaction]) -> String {
    find_isolation_anomaly(history).map_or(String::new(), |anomaly| anomaly.to_string())
}

#[test]
fn lost_update_and_write_skew_are_cycles() {
    let cycle = "a cycle of dependencies (read-write, read-write)";
    let first = transaction(1, 9, &[(X, 0)], &[(X, 1)]);
    assert_eq!(anomaly(&[first, transaction(1, 9, &[(X, 0)], &[(X, 2)])]), cycle);
    let first = transaction(1, 9, &[(X, 0)], &[(Y, 1)]);
    assert_eq!(anomaly(&[first.clone(), transaction(1, 9, &[(Y, 0)], &[(X, 2)])]), cycle);
    assert_eq!(anomaly(&[first, transaction(1, 9, &[(Y, 1)], &[(X, 2)])]), "");
}

#[test]
fn indeterminate_transaction_is_all_or_nothing() {
    let unknown = transaction(1, 0, &[], &[(X, 1), (Y, 1)]);
    let reads = |x, y| {
        [unknown.clone(), transaction(2, 3, &[(X, x)], &[]), transaction(4, 5, &[(Y, y)], &[])]
    };
    assert_eq!(
        [reads(0, 0), reads(0, 1), reads(1, 1)].map(|history| anomaly(&history)),
        ["", "", ""]
    );
    assert_eq!(
        anomaly(&reads(1, 0)),
        "a cycle of dependencies (write-read, real time, read-write)"
    );
}

#[test]
fn stale_and_unwritten_reads_are_found() {
    let puts = [transaction(1, 2, &[], &[(X, 1)]), transaction(3, 4, &[], &[(X, 2)])];
    let with_read =
        |start, value| anomaly(&[&puts[..], &[transaction(start, 9, &[(X, value)], &[])]].concat());
    assert_eq!([with_read(4, 1), with_read(5, 2)], ["", ""]);
    assert!(with_read(5, 1).starts_with("a cycle"));
    assert_eq!(with_read(5, 3), "a read of a value that was not committed");
}

/// Tries all orders of the transactions that are `left`. An indeterminate one may be left out.
fn has_order(left: &[&ObservedTransaction], state: &BTreeMap<u64, u64>) -> bool {
    let can_be_next = |next: &ObservedTransaction| {
        next.reads.iter().all(|(key, value)| state.get(key).copied() == *value)
            && left.iter().all(|other| other.end.is_none_or(|end| end >= next.start))
    };
    left.iter().all(|transaction| transaction.end.is_none())
        || (0..left.len()).filter(|index| can_be_next(left[*index])).any(|index| {
            let mut state = state.clone();
            state.extend(&left[index].writes);
            has_order(&[&left[..index], &left[index + 1..]].concat(), &state)
        })
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 3_000,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn anomaly_rules_out_every_order(
        drawn in vec(
            (1..8_u64, 0..5_u64, btree_map(0..2_u64, 0..4_u64, 0..3), btree_set(0..2_u64, 0..3)),
            1..5,
        ),
    ) {
        let history: Vec<_> = (1..).zip(drawn).map(|(value, (start, length, reads, writes))| {
                let writes: Vec<_> = writes.into_iter().map(|key| (key, value)).collect();
                transaction(
                    start,
                    if length == 0 { 0 } else { start + length },
                    &reads.into_iter().collect::<Vec<_>>(),
                    &writes,
                )
            }).collect();
        let is_serializable = has_order(&history.iter().collect::<Vec<_>>(), &BTreeMap::new());
        let found = find_isolation_anomaly(&history);
        prop_assert!(found.is_none() || !is_serializable, "{found:?}");

        // The order of all values is known if each write has read its key, and has an outcome.
        let is_traceable = |it: &ObservedTransaction| {
            it.end.is_some() && it.writes.keys().all(|key| it.reads.contains_key(key))
        };
        prop_assert!(found.is_some() || is_serializable || !history.iter().all(is_traceable));
    }
}
