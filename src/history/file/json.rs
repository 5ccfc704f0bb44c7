//! Reads events in JSON Lines: one object on each line.

use rayon::prelude::*;
use serde::Deserialize;
use serde_json::Value as Json;

use super::{Datum, Event, MalformedHistory};

/// Passes each event to `on_event`. Empty lines are skipped.
pub(super) fn read(
    text: &str,
    on_event: &mut dyn FnMut(Event) -> Result<(), MalformedHistory>,
) -> Result<(), MalformedHistory> {
    let lines: Vec<(usize, &str)> = (1..).zip(text.lines()).filter(|(_, text)| !text.trim().is_empty()).collect();
    // Parsing takes longer than judging, so all cores do it.
    for batch in lines.chunks(BATCH_LINES) {
        let events: Vec<_> = batch.par_iter().map(|(line, text)| event(*line, text)).collect();
        events.into_iter().try_for_each(|event| on_event(event?))?;
    }
    Ok(())
}

fn event(line: usize, text: &str) -> Result<Event, MalformedHistory> {
    let malformed = |problem: String| MalformedHistory { line, problem };
    match text.trim_start().chars().next() {
        Some('{') => {}
        Some('[') => return Err(malformed("expected one JSON object on each line, not an array".to_owned())),
        _ => return Err(malformed("expected one JSON object on each line".to_owned())),
    }
    let Fields { process, kind, f, key, value, time } = serde_json::from_str(text).map_err(|error| {
        let problem = if error.is_data() { "a field is repeated" } else { "invalid JSON" };
        malformed(format!("{problem} at column {}", error.column()))
    })?;
    if key.is_rounded || value.is_rounded {
        return Err(malformed("a number has more than 64 bits, so it must be written as a string".to_owned()));
    }
    let (process, kind, function) = (process.datum, kind.datum, f.datum);
    Ok(Event { line, process, kind, function, key: key.datum, value: value.datum, time: time.datum })
}

/// The fields of a line that matter.
#[derive(Deserialize, Default)]
#[serde(default)]
struct Fields {
    process: Field,
    #[serde(rename = "type")]
    kind: Field,
    f: Field,
    key: Field,
    value: Field,
    time: Field,
}

/// The default stands for a missing field.
#[derive(Deserialize, Default)]
#[serde(from = "Json")]
struct Field {
    datum: Datum,
    is_rounded: bool,
}

impl From<Json> for Field {
    fn from(json: Json) -> Field {
        Field { is_rounded: has_rounded_number(&json), datum: datum(json) }
    }
}

/// Returns true if the parser may have rounded an integer. Two different values could then look the same.
fn has_rounded_number(json: &Json) -> bool {
    match json {
        Json::Number(number) => number.is_f64() && number.as_f64().is_some_and(|it| it.abs() >= i64::MAX as f64),
        Json::Array(items) => items.iter().any(has_rounded_number),
        Json::Object(fields) => fields.values().any(has_rounded_number),
        _ => false,
    }
}

/// The recursion is bounded, because the parser limits nesting.
fn datum(json: Json) -> Datum {
    match json {
        Json::Null => Datum::Nil,
        Json::Number(number) if let Some(number) = number.as_u64() => Datum::Number(number),
        Json::String(text) => Datum::Text(text.into()),
        Json::Array(items) => Datum::List(items.into_iter().map(datum).collect()),
        mut other => {
            // Objects that differ only in the order of their fields are the same value.
            other.sort_all_objects();
            Datum::Text(other.to_string().into())
        }
    }
}

const BATCH_LINES: usize = 10_000;
