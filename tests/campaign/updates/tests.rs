use kvsim_sim::api::WriteReport;

use super::*;

fn swap(condition: Condition, new: &str) -> KeyAction {
    KeyAction::Change(KeyChange::Write { value: Some(new.as_bytes().into()), condition })
}

fn written(value: &str) -> Result<OpReport, Error> {
    Ok(OpReport::Written(WriteReport {
        value: Some(value.as_bytes().into()),
        ..WriteReport::default()
    }))
}

fn refused(found: &str) -> Result<OpReport, Error> {
    Err(Error::ConditionFailed {
        key: "hot".to_owned(),
        found: Some((found.as_bytes().into(), Version::ZERO)),
    })
}

/// Checks requests for one key, one after the other. They begin in the first period, and are
/// answered in `period`.
fn is_accepted(period: u64, requests: &[(KeyAction, Result<OpReport, Error>)]) -> bool {
    let mut clients = HotClients::default();
    for (number, (action, answer)) in (1..).zip(requests) {
        clients
            .on_start(OperationId(number), "hot".to_owned(), action, (Time(number), Time(0)))
            .unwrap();
        clients.end(OperationId(number), answer, (Time(number), Time(period)));
    }
    clients.check() == Ok(0)
}

#[test]
fn sums_are_unique_and_attempted() {
    let increment = |sum| (KeyAction::Change(KeyChange::Increment(1)), written(sum));
    assert!(is_accepted(0, &[increment("1"), increment("2")]));
    assert!(!is_accepted(0, &[increment("1"), increment("1")]));
    assert!(!is_accepted(0, &[increment("2")]));
    assert!(is_accepted(1, &[increment("1"), increment("1")]), "the promise was suspended");
}

#[test]
fn one_condition_wins_per_value() {
    let first = || (swap(Condition::Absent, "a"), written("a"));
    assert!(is_accepted(0, &[first(), (swap(Condition::Absent, "b"), refused("a"))]));
    assert!(!is_accepted(0, &[first(), (swap(Condition::Absent, "b"), written("b"))]));
    assert!(!is_accepted(
        0,
        &[first(), (swap(Condition::Value(b"a"[..].into()), "b"), refused("a"))]
    ));
}
