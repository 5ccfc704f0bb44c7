//! Writes a history in Jepsen's format, one event on each line.

use serde_json::Value as Json;

use super::{Action, Moment, Operation, Outcome};
use crate::types::{Value, escape};

/// The notation of a history's file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HistoryFormat {
    Edn,
    JsonLines,
}

/// Returns the text of a history whose moments all have their own ticks.
pub fn write(operations: &[Operation], format: HistoryFormat) -> String {
    let mut events: Vec<(Moment, &Operation)> =
        operations.iter().flat_map(|it| [(it.start, it), (it.end, it)]).collect();
    events.sort_unstable_by_key(|(moment, _)| *moment);
    events.into_iter().map(|(moment, operation)| event(moment, operation, format)).collect()
}

fn event(moment: Moment, operation: &Operation, format: HistoryFormat) -> String {
    let kind = match operation.outcome {
        _ if moment == operation.start => "invoke",
        Outcome::Done => "ok",
        Outcome::Failed => "fail",
        Outcome::Indeterminate => "info",
    };
    let text = |value: &Option<Value>| literal(value.as_deref(), format);
    let (function, value) = match &operation.action {
        Action::Read(value) if kind == "ok" => ("read", text(value)),
        Action::Read(_) => ("read", text(&None)),
        Action::Write(value) => (if value.is_some() { "write" } else { "delete" }, text(value)),
        Action::Initial(value) => ("initial", text(value)),
        Action::Increment { sum: Some(sum), .. } if kind == "ok" => ("incr", sum.to_string()),
        Action::Increment { by, .. } => ("incr", by.to_string()),
        Action::CompareAndSet { expected, new } => ("cas", format!("[{}, {}]", text(expected), text(new))),
    };

    let (process, key) = (operation.client, text(&operation.key));
    let time = moment.time.map_or_else(|| text(&None), |time| (u128::from(time.0) * 1_000).to_string());
    match format {
        HistoryFormat::Edn => {
            format!("{{:process {process}, :type :{kind}, :f :{function}, :key {key}, :value {value}, :time {time}}}\n")
        }
        HistoryFormat::JsonLines => {
            let what = format!(r#""process":{process},"type":"{kind}","f":"{function}""#);
            format!("{{{what},\"key\":{key},\"value\":{value},\"time\":{time}}}\n")
        }
    }
}

/// Returns a string literal. Bytes that are not printable text are quoted as at the prompt first.
fn literal(bytes: Option<&[u8]>, format: HistoryFormat) -> String {
    let Some(bytes) = bytes else { return if format == HistoryFormat::Edn { "nil" } else { "null" }.to_owned() };
    // A text that begins with a quote is quoted too, or it could equal the quoted form of another value.
    let plain = str::from_utf8(bytes).ok().filter(|text| !text.starts_with('"') && !text.contains(char::is_control));
    // Without control characters only quotes and backslashes need an escape, and EDN has the same two.
    Json::from(plain.map_or_else(|| escape::quoted(bytes), str::to_owned)).to_string()
}
