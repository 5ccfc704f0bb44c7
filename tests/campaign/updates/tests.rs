use super::*;

fn value(text: &str) -> Option<Value> {
    (!text.is_empty()).then(|| text.as_bytes().into())
}

fn swap(expected: &str, new: &str) -> Option<Action> {
    Some(Action::CompareAndSet { expected: value(expected), new: value(new) })
}

fn done(end: u64, found: &str) -> Ending {
    Ending::Done(Time(end), value(found))
}

/// Checks requests for one key, each with its start.
fn is_accepted(requests: &[(u64, Option<Action>, Ending)]) -> bool {
    let ended = requests.iter().cloned().map(|(start, action, ending)| {
        (HotRequest { key: "hot".to_owned(), action, start: Time(start), period: Time(0) }, ending)
    });
    HotClients { ended: ended.collect(), ..HotClients::default() }.check().is_none()
}

#[test]
fn sums_are_unique_rising_and_attempted() {
    assert!(is_accepted(&[(0, None, done(9, "2")), (1, None, done(5, "1"))]));
    assert!(is_accepted(&[(0, None, Ending::Indeterminate), (1, None, done(5, "2"))]));
    assert!(!is_accepted(&[(0, None, done(9, "1")), (1, None, done(5, "1"))]));
    assert!(!is_accepted(&[(0, None, done(9, "2"))]));
    assert!(!is_accepted(&[(0, None, Ending::Indeterminate), (1, None, done(2, "2")), (3, None, done(4, "1"))]));
}

#[test]
fn one_condition_wins_per_value() {
    let first = (0, swap("", "a"), done(5, "a"));
    assert!(is_accepted(&[first.clone(), (1, swap("", "b"), Ending::Refused(Time(6), value("a")))]));
    assert!(is_accepted(&[first.clone(), (1, swap("", "b"), Ending::Indeterminate)]));
    assert!(!is_accepted(&[first.clone(), (1, swap("", "b"), done(6, "b"))]));
    assert!(!is_accepted(&[first.clone(), (7, swap("a", "b"), Ending::Refused(Time(8), value("")))]));
    assert!(!is_accepted(&[first, (7, swap("a", "b"), Ending::Refused(Time(8), value("a")))]));
}
