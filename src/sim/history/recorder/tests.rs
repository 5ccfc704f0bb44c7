use super::*;
use crate::api::{ErrorCode, ReadReport, WriteReport};
use crate::history::{HistoryFormat, write};

fn unlimited() -> HistoryRecorder {
    HistoryRecorder::new(usize::MAX, Ownership::default())
}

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

fn record(
    recorder: &mut HistoryRecorder,
    name: &str,
    action: &KeyAction,
    answer: &Result<OpReport, Error>,
) {
    let ticket = recorder.begin(&key(name), action, None, Time(1));
    recorder.end(ticket, answer.as_ref(), Time(1));
}

#[test]
fn timeout_is_indeterminate_and_retires_client() {
    let mut recorder = unlimited();
    for answer in [written(), Err(Error::NoNodes), timed_out(), written()] {
        record(&mut recorder, "a", &put(b"1"), &answer);
    }
    let seen: Vec<_> =
        recorder.history().operations.iter().map(|it| (it.client, it.outcome)).collect();

    assert_eq!(
        seen,
        [(0, OpStatus::Ok), (0, OpStatus::Failed), (0, OpStatus::Indeterminate), (1, OpStatus::Ok)]
    );
}

#[test]
fn read_that_timed_out_has_failed() {
    let mut recorder = unlimited();
    let timeout =
        Error::External(crate::api::Diagnostic::new(ErrorCode::Timeout, "no answer in time"));
    record(&mut recorder, "a", &KeyAction::Get, &Err(timeout));
    assert_eq!(recorder.history().operations[0].outcome, OpStatus::Failed);
}

#[test]
fn key_with_ttl_keeps_history_from_passing() {
    let mut recorder = unlimited();
    recorder.begin(&key("expiring"), &put(b"1"), Some(Duration::from_micros(5)), Time(1));
    record(&mut recorder, "own", &put(b"1"), &written());
    record(&mut recorder, "own", &KeyAction::Get, &found(b"1"));

    let history = recorder.history();
    assert_eq!(history.omissions.inexpressible_keys, [Value::from(&b"expiring"[..])]);
    assert_eq!(
        history.operations.iter().map(|operation| operation.line).collect::<Vec<_>>(),
        [1, 3]
    );
    assert_eq!(history.judge().is_linearizable(), None);
    assert!(write(&history, HistoryFormat::Edn).contains(r#":f :left-out, :value "expiring""#));
}

fn decision(ownership: Ownership, steps: &str) -> Option<bool> {
    recorded(ownership, steps).judge().is_linearizable()
}

/// Records steps on one key: `=v` writes v, `+n` is an increment that returns n, and `v` reads v.
fn recorded(ownership: Ownership, steps: &str) -> RecordedHistory {
    let name = "key";
    let mut recorder = HistoryRecorder::new(usize::MAX, ownership);
    for step in steps.split(' ') {
        let (action, answer) = match step.as_bytes() {
            [b'=', value @ ..] => (put(value), written()),
            [b'+', sum @ ..] => {
                let report = WriteReport {
                    value: Some(sum.into()),
                    ..WriteReport::new(&key(name), Version::ZERO)
                };
                (KeyAction::Change(KeyChange::Increment(1)), Ok(OpReport::Written(report)))
            }
            b"nil" => (KeyAction::Get, Ok(OpReport::Read(ReadReport::default()))),
            value => (KeyAction::Get, found(value)),
        };
        record(&mut recorder, name, &action, &answer);
    }
    recorder.history()
}

#[test]
fn only_evidence_accuses_the_store() {
    let (yes, no, undecided) = (Some(true), Some(false), None);
    let owners =
        |prefix: &str| [Ownership::Host(prefix.to_owned()), Ownership::Guest(prefix.to_owned())];

    // On a key of the session's own; then on a shared one: inherited, as a host, and as a guest.
    for (steps, own, expected) in [
        ("nil =a a", yes, [yes, yes, yes]),
        ("on =off =on on", no, [yes, yes, yes]),
        ("+6 +7 7", no, [yes, yes, yes]),
        ("+1 +2 2", yes, [yes, yes, yes]),
        ("=a garbage", no, [undecided, undecided, undecided]),
        ("on nil", no, [undecided, undecided, undecided]),
        ("+1 +5", no, [undecided, undecided, undecided]),
        ("+1 nil", no, [undecided, no, undecided]),
        ("=a nil", no, [no, no, undecided]),
        ("nil =a nil", no, [no, no, undecided]),
        ("on =off on", no, [no, no, no]),
        ("+1 +2 +3 +4 1", no, [no, no, no]),
    ] {
        let ([own_host, own_guest], [host, guest]) = (owners("key"), owners("other"));
        assert_eq!(
            [Ownership::Exclusive, own_host, own_guest].map(|it| decision(it, steps)),
            [own; 3],
            "{steps}"
        );
        let decisions =
            [Ownership::Inherited, host, guest].map(|ownership| decision(ownership, steps));
        assert_eq!(decisions, expected, "{steps}");
    }
}

/// The read that ends first has seen the write, and the other has seen the old value.
#[test]
fn any_early_read_may_show_the_initial_value() {
    let mut recorder = HistoryRecorder::new(usize::MAX, Ownership::Inherited);
    let [slow, write] = [KeyAction::Get, put(b"new")]
        .map(|action| recorder.begin(&key("a"), &action, None, Time(1)));
    record(&mut recorder, "a", &KeyAction::Get, &found(b"new"));
    recorder.end(write, written().as_ref(), Time(1));
    recorder.end(slow, found(b"old").as_ref(), Time(1));

    assert_eq!(recorder.history().judge().is_linearizable(), Some(true));
}

#[test]
fn condition_on_a_version_is_judged_by_its_value() {
    let version = |number| Version { time: Time(number), ..Version::ZERO };
    let decision = |expected| {
        let mut recorder = unlimited();
        for number in [1, 2] {
            let report = OpReport::Written(WriteReport::new(&key("a"), version(number)));
            record(&mut recorder, "a", &put(&[number as u8]), &Ok(report));
        }
        let change =
            KeyChange::Write { value: None, condition: Condition::Version(version(expected)) };
        record(&mut recorder, "a", &KeyAction::Change(change), &written());
        recorder.history().judge().is_linearizable()
    };

    assert_eq!([1, 2, 3].map(decision), [Some(false), Some(true), None]);
}

#[test]
fn full_history_takes_no_answers() {
    let mut recorder = HistoryRecorder::new(1_000, Ownership::default());
    let read = recorder.begin(&key("a"), &KeyAction::Get, None, Time(1));
    record(&mut recorder, "b", &put(&[0; 1_000]), &written());
    record(&mut recorder, "a", &put(b"unrecorded"), &written());
    recorder.end(read, found(b"unrecorded").as_ref(), Time(1));

    let history = recorder.history();
    assert!(history.omissions == Omissions { is_full: true, ..Omissions::default() });
    assert_eq!(
        history.operations.iter().map(|it| it.outcome).collect::<Vec<_>>(),
        [OpStatus::Indeterminate; 2]
    );
}

#[test]
fn restart_keeps_writes_that_may_still_come() {
    let mut recorder = unlimited();
    record(&mut recorder, "a", &put(b"done"), &written());
    let old = recorder.begin(&key("a"), &put(b"late"), None, Time(1));
    recorder.restart();
    record(&mut recorder, "a", &put(b"new"), &written());
    recorder.end(old, written().as_ref(), Time(1));
    let read =
        recorder.begin(&key("a"), &KeyAction::Get, None, Time::after_start(Duration::SECOND));
    recorder.end(read, found(b"late").as_ref(), Time::after_start(Duration::SECOND));

    let verdict = recorder.history().judge();
    assert_eq!(
        (verdict.is_linearizable(), verdict.done, verdict.indeterminate),
        (Some(true), 2, 1)
    );
    assert_eq!(verdict.write_outage, None);
}

#[test]
fn restart_keeps_only_faults_that_are_on() {
    let mut recorder = unlimited();
    recorder.note_faults(vec!["pause a".to_owned(), "pause b".to_owned()], Time(1));
    recorder.note_faults(vec!["pause b".to_owned()], Time(2));
    recorder.restart();

    assert_eq!(
        recorder.history().faults.into_iter().map(|it| it.fault).collect::<Vec<_>>(),
        ["pause b"]
    );
}

#[test]
fn unchanged_faults_prolong_no_request() {
    let mut recorder = unlimited();
    record(&mut recorder, "a", &put(b"1"), &written());
    recorder.begin(&key("a"), &put(b"2"), None, Time(2));
    recorder.note_faults(Vec::new(), Time(9));
    assert_eq!(recorder.history().operations[1].end.time, Time(2));
}

#[test]
fn stand_ins_keep_the_verdict() {
    // `7` and `41` are older values, and the session writes a text that looks like a stand-in.
    let steps = ["=old-value-1", "=42", "+42", "old-value-1", "7", "41", "42"];
    let mut replaced = 0;
    for number in 0..steps.len().pow(4) {
        let chosen = [0, 1, 2, 3].map(|place| steps[number / steps.len().pow(place) % steps.len()]);
        let mut history = recorded(Ownership::Inherited, &chosen.join(" "));
        let verdict = history.judge().is_linearizable();
        replaced += history.replace_older_data();
        assert_eq!(history.judge().is_linearizable(), verdict, "{chosen:?}");
        let old = Action::Read(Some(b"7"[..].into()));
        assert!(history.operations.iter().all(|operation| operation.action != old), "{chosen:?}");
    }
    assert!(replaced > 0);
}
