//! Reads events in JSON: one object per line, or all in one array.

use rayon::prelude::*;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value as Json;

use super::cursor::{Cursor, NOT_CLOSED, TEXT_FOLLOWS};
use super::{Datum, Event, MalformedHistory};

/// Passes each event to `on_event`. Empty lines are skipped.
pub fn read(
    text: &str,
    on_event: &mut dyn FnMut(Event) -> Result<(), MalformedHistory>,
) -> Result<(), MalformedHistory> {
    let objects = if text.trim_start().starts_with('[') { items(text)? } else { lines(text) };
    // Parsing takes longer than checking, so it runs in parallel.
    for batch in objects.chunks(BATCH_EVENTS) {
        let events: Vec<_> = batch.par_iter().map(event).collect();
        events.into_iter().try_for_each(|event| on_event(event?))?;
    }
    Ok(())
}

fn lines(text: &str) -> Vec<Cursor<'_>> {
    let lines = (1..).zip(text.lines()).filter(|(_, text)| !text.trim().is_empty());
    lines.map(|(line, rest)| Cursor { rest, line, column: 0 }).collect()
}

/// Splits an array into items, to track line numbers and avoid building a whole syntax tree.
fn items(text: &str) -> Result<Vec<Cursor<'_>>, MalformedHistory> {
    let mut cursor = Cursor::new(text);
    let mut items = Vec::new();
    let mut separator = '[';
    cursor.advance_to(text.trim_start());
    while cursor.take(separator) {
        separator = ',';
        cursor.advance_to(cursor.rest.trim_start());
        let start = cursor;
        let mut parser = serde_json::Deserializer::from_str(cursor.rest).into_iter::<IgnoredAny>();
        match parser.next() {
            Some(Ok(_)) => items.push(Cursor { rest: cursor.advance(parser.byte_offset()), ..start }),
            Some(Err(error)) if !error.is_eof() => return Err(invalid(&start, &error)),
            _ => return Err(start.error(NOT_CLOSED)),
        }
        cursor.advance_to(cursor.rest.trim_start());
    }

    if !cursor.take(']') {
        let no_comma = format!("expected a comma at column {}", cursor.column + 1);
        return Err(cursor.error(if cursor.rest.is_empty() { NOT_CLOSED } else { &no_comma }));
    }
    cursor.advance_to(cursor.rest.trim_start());
    if cursor.rest.is_empty() { Ok(items) } else { Err(cursor.error(TEXT_FOLLOWS)) }
}

fn event(object: &Cursor) -> Result<Event, MalformedHistory> {
    if !object.rest.trim_start().starts_with('{') {
        return Err(object.error(r#"expected an object, such as {"process": 0, ..}"#));
    }
    let line = object.line;
    let error = match serde_json::from_str(object.rest) {
        Ok(Fields { process, kind, f, key, value, time, node }) => {
            let [process, kind, function, key, value, time, node] =
                [process, kind, f, key, value, time, node].map(|it| it.0);
            return Ok(Event { line, process, kind, function, key, value, time, node });
        }
        Err(error) => error,
    };

    // Retry as a nemesis event, whose value may be unparsable but is not needed.
    match serde_json::from_str(object.rest) {
        Ok(FaultFields { process, f, time }) if process.0.is_nemesis() => {
            Ok(Event { line, process: process.0, function: f.0, time: time.0, ..Event::default() })
        }
        _ => Err(invalid(object, &error)),
    }
}

/// Converts a parser error, whose position is relative to `start`, to a file position.
fn invalid(start: &Cursor, error: &serde_json::Error) -> MalformedHistory {
    let problem = if error.is_data() { "a field is repeated" } else { "invalid JSON" };
    let later_lines = error.line().saturating_sub(1);
    let column = error.column() + if later_lines == 0 { start.column } else { 0 };
    MalformedHistory { line: start.line + later_lines, problem: format!("{problem} at column {column}") }
}

/// The fields of an event that matter.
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
    node: Field,
}

/// The minimal fields of a nemesis event.
#[derive(Deserialize, Default)]
#[serde(default)]
struct FaultFields {
    process: Field,
    f: Field,
    time: Field,
}

/// The default stands for a missing field.
#[derive(Deserialize, Default)]
#[serde(from = "Json")]
struct Field(Datum);

impl From<Json> for Field {
    fn from(json: Json) -> Field {
        if has_rounded_number(&json) {
            return Field(Datum::Unreadable("a number has more than 64 bits, so it must be written as a string"));
        }
        Field(datum(json))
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

const BATCH_EVENTS: usize = 10_000;
