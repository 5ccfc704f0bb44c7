//! Reads events in JSON Lines: one object on each line.

use serde_json::Value as Json;

use super::{Datum, Event, MalformedHistory};

/// Passes each event to `on_event`. Empty lines are skipped.
pub(super) fn read(
    text: &str,
    on_event: &mut dyn FnMut(Event) -> Result<(), MalformedHistory>,
) -> Result<(), MalformedHistory> {
    for (line, text) in (1..).zip(text.lines()).filter(|(_, text)| !text.trim().is_empty()) {
        let malformed = |problem: String| MalformedHistory { line, problem };
        if text.trim_start().starts_with('[') {
            return Err(malformed("expected one JSON object on each line, not an array".to_owned()));
        }
        let mut fields = match serde_json::from_str(text) {
            Ok(Json::Object(fields)) => fields,
            Ok(_) => return Err(malformed("expected one JSON object on each line".to_owned())),
            Err(error) => return Err(malformed(format!("invalid JSON at column {}", error.column()))),
        };
        if ["key", "value"].into_iter().filter_map(|name| fields.get(name)).any(has_rounded_number) {
            return Err(malformed("a number has more than 64 bits, so it must be written as a string".to_owned()));
        }

        let mut field = |name| fields.get_mut(name).map_or(Datum::Missing, |json| datum(json.take()));
        on_event(Event {
            line,
            process: field("process"),
            kind: field("type"),
            function: field("f"),
            key: field("key"),
            value: field("value"),
            time: field("time"),
        })?;
    }
    Ok(())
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
