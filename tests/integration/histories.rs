//! History files: those that Jepsen recorded validate the checker, and those that kvsim saves must
//! read back.

pub(crate) mod reader;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use kvsim::command::{Response, render};
use kvsim_core::types::{Key, Time};
use kvsim_sim::api::{Error, KeyAction, OpReport, WriteReport};
use kvsim_sim::history::{
    Action, HistoryFormat, HistoryRecorder, OpStatus, Ownership, RecordedHistory, RecordedOp,
    judge, write,
};
use proptest::prelude::*;
use serde_json::Value as Json;

/// Returns the verdict on `events`, as `--format json` prints it.
pub(crate) fn json_verdict(events: &[Json]) -> Json {
    let verdict = Box::new(judge(&reader::operations(events)));
    serde_json::from_slice(&render::json::render(
        "check",
        &Response::Judged { verdict, notes: Vec::new() },
        render::TimeBase::Virtual,
    ))
    .unwrap()
}

/// The histories of Knossos (<https://github.com/jepsen-io/knossos>), in the directories `good` and
/// `bad`.
#[test]
#[ignore = "slow"]
fn recorded_histories_get_known_verdicts() {
    let Some(data) = std::env::var_os("KVSIM_TEST_DATA") else {
        crate::skipped::skipped("KVSIM_TEST_DATA names no directory with recorded histories");
        return;
    };

    let (mut judged, mut undecided) = (0, 0);
    for (directory, is_linearizable) in [("good", true), ("bad", false)] {
        for entry in fs::read_dir(Path::new(&data).join("histories").join(directory)).unwrap() {
            let path = entry.unwrap().path();
            let text = fs::read_to_string(&path).unwrap();
            let verdict = judge(&reader::operations(&reader::edn(&text)));
            // Knossos passes a history in which nothing has succeeded. That proves nothing.
            let has_success = text.contains(":type :ok");
            let expected = if has_success { Some(is_linearizable) } else { None };
            assert_eq!(verdict.is_linearizable(), expected, "{}", path.display());
            undecided += u32::from(!has_success);
            judged += 1;
        }
    }

    assert_eq!((judged, undecided), (120, 4));
}

/// Saves a history in both formats, which must agree, and returns its events.
fn saved_events(history: &RecordedHistory) -> Vec<Json> {
    let events = reader::edn(&write(history, HistoryFormat::Edn));
    assert_eq!(events, reader::json_lines(&write(history, HistoryFormat::JsonLines)));
    events
}

#[test]
fn every_action_reads_back() {
    let value = |text: &str| Some(text.as_bytes().into());
    for action in [
        Action::Initial(value("a")),
        Action::Read(value("a")),
        Action::Read(None),
        Action::Write(value("a")),
        Action::Write(None),
        Action::Increment { by: -2, sum: Some(5) },
        Action::CompareAndSet { expected: None, new: value("a") },
    ] {
        let operations = vec![RecordedOp::between(0, 1, b"k", action.clone(), OpStatus::Ok)];
        let events = saved_events(&RecordedHistory { operations, ..RecordedHistory::default() });
        assert_eq!(reader::operations(&events)[0].action, action);
    }
}

/// Records a history. Each step changes the faults, begins a write, or ends one of the requests
/// that are open.
fn record(steps: Vec<(usize, Vec<u8>)>) -> RecordedHistory {
    let key = |name| Key::new(name).unwrap();
    let answers = [
        Ok(OpReport::Written(WriteReport::default())),
        Err(Error::WriteUnanswered { asked: String::new() }),
        Err(Error::NoNodes),
    ];
    let mut recorder = HistoryRecorder::new(usize::MAX, Ownership::Exclusive);
    let mut open = vec![recorder.begin(&key("a \"key\""), &KeyAction::Delete, None, Time(0))];
    for (now, (step, bytes)) in (1..).map(Time).zip(steps) {
        match answers.get(step) {
            Some(answer) if !open.is_empty() => {
                recorder.end(open.remove(bytes.len() % open.len()), answer.as_ref(), now)
            }
            _ if step >= 6 => {
                let down: BTreeSet<_> =
                    bytes.iter().map(|byte| format!("node{} down", byte % 3)).collect();
                recorder.note_faults(down.into_iter().collect(), now);
            }
            _ => {
                let ticket =
                    recorder.begin(&key("b"), &KeyAction::Put(bytes[..].into()), None, now);
                recorder.note_node(ticket, &format!("node{step}"));
                open.push(ticket);
            }
        }
    }
    recorder.history()
}

fn assert_reads_back(history: &RecordedHistory) {
    let events = saved_events(history);
    let recorded = &history.operations;
    let back = reader::operations(&events);
    let facts = |it: &RecordedOp| {
        (
            it.client,
            it.node.clone(),
            it.key.clone(),
            it.outcome,
            it.line,
            it.start.time,
            it.end.time,
        )
    };
    assert_eq!(
        back.iter().map(facts).collect::<Vec<_>>(),
        recorded.iter().map(facts).collect::<Vec<_>>()
    );

    // Bytes that are not text are escaped, but different values stay different.
    for one in 0..back.len() {
        for other in 0..one {
            assert_eq!(
                back[one].action == back[other].action,
                recorded[one].action == recorded[other].action
            );
        }
    }

    for fault in &history.faults {
        let is_saved = |function: &str, time| {
            events.iter().any(|event| {
                event["f"] == function
                    && event["value"] == fault.fault
                    && reader::time(event) == time
            })
        };
        assert!(is_saved("start-fault", fault.from.time), "{fault:?}");
        assert!(fault.to.is_none_or(|to| is_saved("stop-fault", to.time)), "{fault:?}");
    }
}

proptest! {
    #[test]
    fn saved_history_reads_back(
        steps in prop::collection::vec(
            (0..8_usize, prop::collection::vec(any::<u8>(), 0..3)),
            1..30,
        ),
    ) {
        assert_reads_back(&record(steps));
    }
}
