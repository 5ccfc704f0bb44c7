use super::*;
use crate::types::Token;

fn at(time: u64) -> Version {
    Version { time: Time(time), ..Version::ZERO }
}

fn id(time: u64) -> TransactionId {
    TransactionId::new(at(time), Token(0))
}

fn text(text: &str) -> Option<Value> {
    Some(text.as_bytes().into())
}

fn place(transaction: TransactionId) -> IntentChange {
    IntentChange::Place(Intent { transaction, value: text("new"), expires: Some(Time(99)) })
}

/// Returns a value of version 10, on which transaction 20 has placed its intent at 30.
fn with_intent() -> Entry {
    place(id(20)).apply(&Entry::new(text("old"), at(10), None), at(30)).unwrap()
}

#[test]
fn only_a_commit_changes_value_and_id() {
    let state = |entry: Entry| (entry.id(), entry.intent().is_some(), entry.expires, entry.value);
    let resolved = |is_committed| {
        IntentChange::Resolve { transaction: id(20), is_committed }.apply(&with_intent(), at(40))
    };
    assert_eq!(state(with_intent()), (at(10), true, None, text("old")));
    assert_eq!(resolved(false).map(state), Some((at(10), false, None, text("old"))));
    assert_eq!(resolved(true).map(state), Some((at(40), false, Some(Time(99)), text("new"))));
}

#[test]
fn other_transaction_leaves_an_intent_alone() {
    for change in [place(id(21)), IntentChange::Resolve { transaction: id(21), is_committed: true }]
    {
        assert_eq!(change.apply(&with_intent(), at(40)), None);
    }
}

#[test]
fn clear_keeps_only_a_later_intent() {
    let left = |cleared_before| {
        with_intent().after_clear(at(cleared_before)).map(|it| (it.intent().is_some(), it.value))
    };
    assert_eq!([left(5), left(15), left(25)], [None, Some((true, None)), Some((false, None))]);
}

#[test]
fn record_of_written_keys_is_bounded() {
    let keys: Vec<_> =
        (0..8_193).map(|number| Key::new(format!("{number:01024}")).unwrap()).collect();
    assert!(Transaction::check_size(8_192, keys[1..].iter()).is_ok());
    assert!(Transaction::check_size(8_193, keys.iter()).is_err());
}
