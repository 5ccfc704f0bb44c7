use proptest::prelude::*;

use super::*;
use crate::api::{ReadReport, WriteReport};
use crate::history::{HistoryFormat, read, write};
use crate::types::Version;

fn key(name: &str) -> Key {
    Key::new(name).unwrap()
}

fn put(value: &[u8]) -> KeyAction {
    KeyAction::Put(value.into())
}

fn written() -> Result<OpReport, Error> {
    Ok(OpReport::Written(WriteReport::new(&key("any"), Version::ZERO)))
}

fn found(value: &[u8]) -> Result<OpReport, Error> {
    Ok(OpReport::Read(ReadReport { value: Some(value.into()), ..ReadReport::default() }))
}

fn timed_out() -> Result<OpReport, Error> {
    Err(Error::WriteUnanswered { asked: String::new() })
}

fn record(recorder: &mut HistoryRecorder, name: &str, action: &KeyAction, answer: &Result<OpReport, Error>) {
    let ticket = recorder.begin(&key(name), action, None, Time(1));
    recorder.end(ticket, answer.as_ref(), Time(1));
}

#[test]
fn timeout_is_indeterminate_and_retires_client() {
    let mut recorder = HistoryRecorder::new(usize::MAX);
    for answer in [written(), Err(Error::NoNodes), timed_out(), written()] {
        record(&mut recorder, "a", &put(b"1"), &answer);
    }
    let seen: Vec<_> = recorder.history().operations.iter().map(|it| (it.client, it.outcome)).collect();
    assert_eq!(seen, [(0, Outcome::Done), (0, Outcome::Failed), (0, Outcome::Indeterminate), (1, Outcome::Done)]);
}

#[test]
fn read_that_timed_out_is_indeterminate() {
    let mut recorder = HistoryRecorder::new(usize::MAX);
    let timeout = Error::Relayed(crate::api::Diagnostic::new(ErrorCode::Timeout, "no answer in time"));
    record(&mut recorder, "a", &KeyAction::Get, &Err(timeout));
    assert_eq!(recorder.history().operations[0].outcome, Outcome::Indeterminate);
}

#[test]
fn keys_with_ttl_or_foreign_value_are_left_out() {
    let mut recorder = HistoryRecorder::new(usize::MAX);
    record(&mut recorder, "foreign", &KeyAction::Get, &found(b"1"));
    recorder.begin(&key("expiring"), &put(b"1"), Some(Time(5)), Time(1));
    // A failed write that is read is the store's fault, so this key stays.
    record(&mut recorder, "own", &put(b"1"), &Err(Error::NoNodes));
    record(&mut recorder, "own", &KeyAction::Get, &found(b"1"));

    let history = recorder.history();
    assert_eq!(history.foreign_keys, [&b"expiring"[..], b"foreign"].map(Value::from));
    assert_eq!(Vec::from_iter(history.operations.iter().map(|operation| operation.line)), [1, 3]);
}

#[test]
fn full_history_takes_no_answers() {
    let mut recorder = HistoryRecorder::new(1_000);
    let read = recorder.begin(&key("a"), &KeyAction::Get, None, Time(1));
    record(&mut recorder, "b", &put(&[0; 1_000]), &written());
    record(&mut recorder, "a", &put(b"unrecorded"), &written());
    recorder.end(read, found(b"unrecorded").as_ref(), Time(1));

    let history = recorder.history();
    assert!(history.is_full && history.foreign_keys.is_empty());
    assert_eq!(Vec::from_iter(history.operations.iter().map(|it| it.outcome)), [Outcome::Indeterminate; 2]);
}

#[test]
fn ticket_from_before_restart_is_ignored() {
    let mut recorder = HistoryRecorder::new(usize::MAX);
    let old = recorder.begin(&key("a"), &put(b"1"), None, Time(1));
    recorder.restart();
    recorder.begin(&key("b"), &put(b"2"), None, Time(2));
    recorder.end(old, written().as_ref(), Time(3));
    assert_eq!(Vec::from_iter(recorder.history().operations.iter().map(|it| it.outcome)), [Outcome::Indeterminate]);
}

proptest! {
    /// Each step begins a write or a delete, or ends one of those that are open.
    #[test]
    fn saved_history_reads_back(steps in prop::collection::vec((0..6_usize, prop::collection::vec(any::<u8>(), 0..3)), 1..30)) {
        let mut recorder = HistoryRecorder::new(usize::MAX);
        let mut open = vec![recorder.begin(&key("a \"key\""), &KeyAction::Delete, None, Time(0))];
        for (now, (step, bytes)) in (1..).map(Time).zip(steps) {
            match [written(), timed_out(), Err(Error::NoNodes)].get(step) {
                Some(answer) if !open.is_empty() => recorder.end(open.remove(bytes.len() % open.len()), answer.as_ref(), now),
                _ => open.push(recorder.begin(&key("b"), &put(&bytes), None, now)),
            }
        }

        let recorded = recorder.history().operations;
        let facts = |it: &Operation| (it.client, it.key.clone(), it.outcome, it.line, it.start.time, it.end.time);
        for format in [HistoryFormat::Edn, HistoryFormat::JsonLines] {
            let back = read(&write(&recorded, format), &mut |_| ()).unwrap();
            prop_assert_eq!(Vec::from_iter(back.iter().map(facts)), Vec::from_iter(recorded.iter().map(facts)));
            // Bytes that are no text are escaped, but different values stay different.
            for (one, other) in (0..back.len()).flat_map(|one| (0..one).map(move |other| (one, other))) {
                prop_assert_eq!(back[one].action == back[other].action, recorded[one].action == recorded[other].action);
            }
        }
    }
}
