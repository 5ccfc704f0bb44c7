//! Writes a history in Jepsen's format, one event per line. An operation has two events, its start
//! and its end. In EDN:
//!
//! ```text
//! {:process 0, :type :invoke, :f :write, :key "apple", :value "red", :time 6833000}
//! {:process 0, :type :ok, :f :write, :key "apple", :value "red", :time 8120000}
//! ```
//!
//! `process` is the client, and `time` is in nanoseconds. Faults and omissions are events of the
//! *nemesis*, Jepsen's name for the process that injects faults.

use kvsim_core::types::{Value, escape};
use serde_json::Value as Json;

use super::{Action, Moment, Omissions, OpStatus, RecordedHistory, RecordedOp};

/// The format of a history file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HistoryFormat {
    /// Clojure's data notation, which Jepsen uses.
    Edn,
    /// One JSON object per line, with the same fields.
    JsonLines,
}

/// Serializes a history. All start and end ticks of its operations must be distinct.
pub fn write(history: &RecordedHistory, format: HistoryFormat) -> String {
    let mut events = Vec::new();
    for operation in &history.operations {
        events.push((operation.start, Subject::RecordedOp(operation)));
        events.push((operation.end, Subject::RecordedOp(operation)));
    }
    for fault in &history.faults {
        events.push((fault.from, Subject::Nemesis(START_FAULT, &fault.fault)));
        if let Some(to) = fault.to {
            events.push((to, Subject::Nemesis(STOP_FAULT, &fault.fault)));
        }
    }

    // Say which keys and requests the history lacks. These events go last, so that the operations
    // keep their line numbers.
    let Omissions { inexpressible_keys, shared_keys, is_full } = &history.omissions;
    let left_out: Vec<_> =
        inexpressible_keys.iter().chain(shared_keys).map(|key| escape::word(key)).collect();
    if let Some(last) = events.iter().map(|(moment, _)| *moment).max() {
        events.extend(left_out.iter().map(|key| (last, Subject::Nemesis(LEFT_OUT, key))));
        if *is_full {
            events.push((last, Subject::Nemesis(FULL, "later requests are missing")));
        }
    }

    // One fault may replace another at the same moment. The sort is stable, so the old fault's end
    // stays before the new one's start.
    events.sort_by_key(|(moment, _)| *moment);

    let line = |(moment, subject)| match subject {
        Subject::RecordedOp(operation) => event(moment, operation, format),
        Subject::Nemesis(function, value) => nemesis_event(moment, function, value, format),
    };
    events.into_iter().map(line).collect()
}

impl OpStatus {
    /// Returns the field `type` of the event that ends an operation.
    pub fn event_type(self) -> &'static str {
        match self {
            OpStatus::Ok => "ok",
            OpStatus::Failed => "fail",
            OpStatus::Indeterminate => "info",
        }
    }
}

impl Action {
    /// Returns the field `f` of an operation's events.
    pub fn function(&self) -> &'static str {
        match self {
            Action::Read(_) => "read",
            Action::Write(Some(_)) => "write",
            Action::Write(None) => "delete",
            Action::Initial(_) => "initial",
            Action::Increment { .. } => "incr",
            Action::CompareAndSet { .. } => "cas",
        }
    }
}

/// The operation or fault that a line describes.
enum Subject<'a> {
    RecordedOp(&'a RecordedOp),
    /// The `f` and `value` fields of a nemesis event.
    Nemesis(&'static str, &'a str),
}

/// Returns the line for the start or the end of an operation, whichever is at `moment`.
fn event(moment: Moment, operation: &RecordedOp, format: HistoryFormat) -> String {
    let kind = if moment == operation.start { "invoke" } else { operation.outcome.event_type() };
    let has_result = moment != operation.start && operation.outcome == OpStatus::Ok;
    let text = |value: &Option<Value>| literal(value.as_deref(), format);
    let function = operation.action.function();
    let value = match &operation.action {
        Action::Read(_) if !has_result => text(&None),
        Action::Read(value) | Action::Write(value) | Action::Initial(value) => text(value),
        Action::Increment { sum: Some(sum), .. } if has_result => sum.to_string(),
        Action::Increment { by, .. } => by.to_string(),
        Action::CompareAndSet { expected, new } => format!("[{}, {}]", text(expected), text(new)),
    };

    let process = operation.client;
    let key = literal(Some(&operation.key), format);
    let time = nanoseconds(moment);
    let node = operation.node.as_ref().map(|node| literal(Some(node.as_bytes()), format));
    match format {
        HistoryFormat::Edn => {
            let what = format!(":process {process}, :type :{kind}, :f :{function}");
            let node = match node {
                Some(name) => format!(", :node {name}"),
                None => String::new(),
            };
            format!("{{{what}, :key {key}, :value {value}, :time {time}{node}}}\n")
        }
        HistoryFormat::JsonLines => {
            let what = format!(r#""process":{process},"type":"{kind}","f":"{function}""#);
            let node = match node {
                Some(name) => format!(",\"node\":{name}"),
                None => String::new(),
            };
            format!("{{{what},\"key\":{key},\"value\":{value},\"time\":{time}{node}}}\n")
        }
    }
}

fn nemesis_event(moment: Moment, function: &str, value: &str, format: HistoryFormat) -> String {
    let value = literal(Some(value.as_bytes()), format);
    let time = nanoseconds(moment);
    match format {
        HistoryFormat::Edn => {
            format!(
                "{{:process :nemesis, :type :info, :f :{function}, :value {value}, :time {time}}}\n"
            )
        }
        HistoryFormat::JsonLines => {
            let what = format!(r#""process":"nemesis","type":"info","f":"{function}""#);
            format!("{{{what},\"value\":{value},\"time\":{time}}}\n")
        }
    }
}

fn nanoseconds(moment: Moment) -> u128 {
    u128::from(moment.time.0) * 1_000
}

/// Returns `bytes` as a string literal, or the format's null for `None`. Bytes that are not
/// printable text are first quoted and escaped as at the prompt, such as `"\xff"`.
fn literal(bytes: Option<&[u8]>, format: HistoryFormat) -> String {
    let Some(bytes) = bytes else {
        return match format {
            HistoryFormat::Edn => "nil".to_owned(),
            HistoryFormat::JsonLines => "null".to_owned(),
        };
    };
    // A text that begins with a quote is quoted too, or it could equal the quoted form of another
    // value.
    let text = match str::from_utf8(bytes) {
        Ok(text) if !text.starts_with('"') && !text.contains(char::is_control) => text.to_owned(),
        _ => escape::quoted(bytes),
    };
    // The JSON string is valid EDN too: `text` has no control characters, so only quotes and
    // backslashes are escaped, and both formats do that in the same way.
    Json::from(text).to_string()
}

/// The `f` field of kvsim's nemesis events. Their `value` is the fault's name.
const START_FAULT: &str = "start-fault";
const STOP_FAULT: &str = "stop-fault";
/// The `f` field of events that mark an omitted key or a truncated history.
const LEFT_OUT: &str = "left-out";
const FULL: &str = "history-full";
