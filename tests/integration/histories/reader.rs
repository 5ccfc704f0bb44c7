//! Reads a history in Jepsen's format: one that kvsim saved, or one of Knossos. Panics on anything
//! else.

use std::collections::BTreeMap;

use clojure_reader::edn::{self, Edn};
use kvsim_core::types::{Time, Value};
use kvsim_sim::history::{Action, Moment, OpStatus, RecordedOp};
use serde_json::Value as Json;

/// Parses events in JSON Lines.
pub(crate) fn json_lines(text: &str) -> Vec<Json> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Parses events in EDN. Knossos puts them in a list, and kvsim does not.
pub(crate) fn edn(text: &str) -> Vec<Json> {
    let forms = to_json(&edn::read_string(&format!("[{text}\n]")).unwrap());
    forms[0].as_array().or(forms.as_array()).unwrap().clone()
}

fn to_json(form: &Edn) -> Json {
    match form {
        Edn::Nil => Json::Null,
        Edn::Int(number) => Json::from(*number),
        Edn::Key(text) | Edn::Str(text) => Json::from(text.to_string()),
        Edn::Vector(items) | Edn::List(items) => items.iter().map(to_json).collect(),
        Edn::Map(fields) => {
            let name = |form| to_json(form).as_str().unwrap().to_owned();
            fields.iter().map(|(key, value)| (name(key), to_json(value))).collect()
        }
        other => panic!("unexpected EDN: {other}"),
    }
}

/// Pairs each `invoke` with the next event of its process. An operation without one is
/// indeterminate.
pub(crate) fn operations(events: &[Json]) -> Vec<RecordedOp> {
    let mut operations = Vec::new();
    // The index of each client's outstanding operation.
    let mut open = BTreeMap::new();
    for (line, event) in (1..).zip(events) {
        if event["process"] == "nemesis" {
            continue;
        }
        let client = event["process"].as_u64().unwrap();
        let moment = Moment { tick: line as u64, time: time(event) };
        if event["type"] == "invoke" {
            assert_eq!(open.insert(client, operations.len()), None, "the client is busy: {event}");
            operations.push(RecordedOp {
                client,
                node: event["node"].as_str().map(Into::into),
                // The histories of Knossos have a single register.
                key: event["key"].as_str().unwrap_or("register").as_bytes().into(),
                action: action(event),
                outcome: OpStatus::Indeterminate,
                is_unavailable: false,
                start: moment,
                end: moment,
                line,
            });
        } else {
            let operation = &mut operations[open.remove(&client).unwrap()];
            operation.end = moment;
            complete(operation, event);
        }
    }
    operations
}

/// Returns the time of an event, or zero if it has none.
pub(super) fn time(event: &Json) -> Time {
    Time(event["time"].as_u64().unwrap_or(0) / 1_000)
}

fn action(invocation: &Json) -> Action {
    let argument = &invocation["value"];
    match invocation["f"].as_str().unwrap() {
        "read" => Action::Read(None),
        "write" => Action::Write(value(argument)),
        "delete" => Action::Write(None),
        "initial" => Action::Initial(value(argument)),
        "incr" => Action::Increment { by: argument.as_i64().unwrap(), sum: None },
        "cas" => Action::CompareAndSet { expected: value(&argument[0]), new: value(&argument[1]) },
        _ => panic!("unknown function: {invocation}"),
    }
}

/// Sets the outcome and the result of an operation.
fn complete(operation: &mut RecordedOp, event: &Json) {
    operation.outcome = match event["type"].as_str().unwrap() {
        "ok" => OpStatus::Ok,
        "fail" => OpStatus::Failed,
        "info" => OpStatus::Indeterminate,
        _ => panic!("unknown type: {event}"),
    };
    operation.is_unavailable = operation.outcome != OpStatus::Ok;
    match (operation.outcome, &mut operation.action) {
        (OpStatus::Ok, Action::Read(found)) => *found = value(&event["value"]),
        (OpStatus::Ok, Action::Increment { sum, .. }) => *sum = event["value"].as_i64(),
        _ => {}
    }
}

fn value(field: &Json) -> Option<Value> {
    match field {
        Json::Null => None,
        Json::String(text) => Some(text.as_bytes().into()),
        other => Some(other.to_string().as_bytes().into()),
    }
}
