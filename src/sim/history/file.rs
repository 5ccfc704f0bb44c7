//! Reads a history from a file in Jepsen's format: a list of events, in EDN or in JSON.
//!
//! An operation is two events of one `process`: an `invoke`, and later an `ok`, a `fail` or an `info`. The guide
//! (`kvsim guide histories`) describes the fields. `edn` and `json` turn the text into [`Event`]s, and this file pairs
//! them. `nemesis` extracts faults from the non-client events.

mod cursor;
mod edn;
mod json;
mod nemesis;

use std::collections::BTreeMap;

use kvsim_core::types::{Time, Value, escape, parse_integer};

use self::nemesis::NemesisEvent;
use super::{Action, Moment, NodeNames, OpStatus, RecordedHistory, RecordedOp};
use crate::api::recording::Label;

/// An error from parsing a history file.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("line {line}: {problem}")]
pub struct MalformedHistory {
    /// The line, from 1.
    pub line: usize,
    pub problem: String,
}

/// Parses a history in either format. Periodically calls `progress` with the number of lines read.
///
/// # Errors
/// Fails at the first malformed or misplaced event. Empty input is rejected too, because it is probably a mistake.
pub fn read(text: &str, progress: &mut dyn FnMut(usize)) -> Result<RecordedHistory, MalformedHistory> {
    // A program on Windows may write a byte order mark.
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    if text.trim().is_empty() {
        return Err(MalformedHistory { line: 1, problem: "the file is empty".to_owned() });
    }

    let mut requests = Requests::default();
    let mut on_event = |event: Event| {
        let line = event.line;
        if line.is_multiple_of(REPORT_EVERY) {
            progress(line);
        }
        requests.add(event).map_err(|problem| MalformedHistory { line, problem })
    };

    // The keys of a map are keywords in EDN, and strings in JSON.
    let is_json = text.trim_start_matches(|c: char| c.is_whitespace() || c == '[' || c == '{').starts_with(['"', '\'']);
    if is_json {
        json::read(text, &mut on_event)?;
    } else {
        edn::read(text, &mut on_event)?;
    }
    let omissions = nemesis::take_omissions(&mut requests.nemesis);
    let faults = nemesis::faults(&requests.nemesis);
    Ok(RecordedHistory { operations: requests.into_operations()?, faults, omissions, begins_late: false })
}

/// One line of a history, with the fields that matter.
#[derive(Default)]
struct Event {
    line: usize,
    process: Datum,
    kind: Datum,
    function: Datum,
    key: Datum,
    value: Datum,
    time: Datum,
    node: Datum,
}

impl Event {
    /// Rejects a client event if a field needed for the verdict is unreadable.
    fn check_readable(&self) -> Result<(), String> {
        let has_no_result = matches!(&self.kind, Datum::Text(kind) if ["fail", "info"].contains(&&**kind));
        let value = if has_no_result { &Datum::Missing } else { &self.value };
        let Event { process, kind, function, key, time, .. } = self;
        let fields =
            [("process", process), ("type", kind), ("f", function), ("key", key), ("value", value), ("time", time)];
        for (field, datum) in fields {
            if let Datum::Unreadable(why) = datum {
                return Err(format!("cannot read the field '{field}': {why}"));
            }
        }
        Ok(())
    }
}

/// The content of a field.
#[derive(Clone, PartialEq, Default)]
enum Datum {
    #[default]
    Missing,
    Nil,
    Number(u64),
    /// A string or the name of a keyword. Anything else is its printed form.
    Text(Box<str>),
    List(Vec<Datum>),
    /// Unparsable content, with the reason. It is an error only if the verdict needs the field.
    Unreadable(&'static str),
}

impl Datum {
    fn text(&self) -> String {
        match self {
            Datum::Missing | Datum::Nil | Datum::Unreadable(_) => "nil".to_owned(),
            Datum::Number(number) => number.to_string(),
            Datum::Text(text) => text.to_string(),
            Datum::List(items) => {
                // Quotes keep ["a b", "c"] apart from ["a", "b c"].
                let words = items.iter().map(|item| match item {
                    Datum::Text(text) => escape::word(text.as_bytes()),
                    other => other.text(),
                });
                format!("[{}]", Vec::from_iter(words).join(" "))
            }
        }
    }

    fn is_some(&self) -> bool {
        !matches!(self, Datum::Missing | Datum::Nil | Datum::Unreadable(_))
    }

    /// Returns true for Jepsen's fault-injection process.
    fn is_nemesis(&self) -> bool {
        matches!(self, Datum::Text(name) if &**name == "nemesis")
    }

    fn value(&self) -> Option<Value> {
        self.is_some().then(|| self.text().into_bytes().into())
    }

    fn pair(&self) -> Option<(&Datum, &Datum)> {
        let Datum::List(items) = self else { return None };
        let [first, second] = &items[..] else { return None };
        Some((first, second))
    }

    /// Looks this datum up in `choices`. `field` is for the error message.
    fn one_of<T: Copy>(&self, field: &str, choices: &[(&str, T)]) -> Result<T, String> {
        let is_named = |name: &str| matches!(self, Datum::Text(text) if **text == *name);
        match choices.iter().find(|(name, _)| is_named(name)) {
            Some((_, choice)) => Ok(*choice),
            None => {
                let names = Vec::from_iter(choices.iter().map(|(name, _)| *name)).join(", ");
                Err(self.unexpected(field, &format!("one of {names}")))
            }
        }
    }

    fn unexpected(&self, field: &str, expected: &str) -> String {
        if *self == Datum::Missing {
            return missing(field);
        }
        format!("the field '{field}' must be {expected}, not '{}'", escape::abbreviated(self.text().as_bytes()))
    }
}

fn missing(field: &str) -> String {
    format!("the field '{field}' is missing")
}

/// The field `f` of an event.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Function {
    Read,
    Write,
    Delete,
    CompareAndSet,
    Increment,
    Initial,
}

/// An invocation, and its completion if it has one.
struct Request {
    client: u64,
    node: Option<Label>,
    function: Function,
    key: Datum,
    argument: Datum,
    /// The value of the completion, if it is a read or an increment.
    result: Datum,
    outcome: OpStatus,
    start: Place,
    end: Place,
}

/// The place of an event in the file and in time.
#[derive(Clone, Copy)]
struct Place {
    line: usize,
    /// The number of the event, from 1.
    number: u64,
    nanoseconds: Option<u64>,
}

/// The requests of the events so far.
#[derive(Default)]
struct Requests {
    all: Vec<Request>,
    /// The index of each client's outstanding request.
    open: BTreeMap<u64, usize>,
    last: Option<Place>,
    /// The place of the event with the latest time, or of the last one.
    latest: Option<Place>,
    /// True if an event has an earlier time than the one before it.
    is_unsorted: bool,
    nodes: NodeNames,
    nemesis: Vec<NemesisEvent>,
}

impl Requests {
    fn add(&mut self, event: Event) -> Result<(), String> {
        if event.process.is_nemesis() {
            self.nemesis.extend(NemesisEvent::new(&event, self.last));
            return Ok(());
        }
        event.check_readable()?;
        let client = match &event.process {
            Datum::Number(client) => *client,
            other => return Err(other.unexpected("process", "a client number")),
        };
        let outcome = event.kind.one_of("type", KINDS).map_err(|problem| problem + " (a timeout is info)")?;
        let function = event.function.one_of("f", FUNCTIONS)?;
        let place = self.place_of(&event)?;

        match outcome {
            None => self.begin(client, function, event, place),
            Some(outcome) => {
                let index =
                    self.open.remove(&client).ok_or_else(|| format!("process {client} has no operation to end"))?;
                // A client that follows redirections knows its node only on completion.
                if let Some(node) = self.node_of(&event) {
                    self.all[index].node = Some(node);
                }
                self.all[index].finish(outcome, function, event, place)
            }
        }
    }

    fn begin(&mut self, client: u64, function: Function, event: Event, place: Place) -> Result<(), String> {
        if let Some(earlier) = self.open.insert(client, self.all.len()) {
            let line = self.all[earlier].start.line;
            return Err(format!("process {client} begins an operation before that of line {line} has ended"));
        }
        // Otherwise a misspelt field would turn every write into a delete, and any history would pass.
        if [Function::Write, Function::Initial].contains(&function) && event.value == Datum::Missing {
            return Err(missing("value"));
        }
        if self.all.first().is_some_and(|first| first.key.is_some() != event.key.is_some()) {
            return Err("either all operations must have a key, or none".to_owned());
        }

        let node = self.node_of(&event);
        self.all.push(Request {
            client,
            node,
            function,
            key: event.key,
            argument: event.value,
            result: Datum::Missing,
            outcome: OpStatus::Indeterminate,
            start: place,
            end: place,
        });
        Ok(())
    }

    fn node_of(&mut self, event: &Event) -> Option<Label> {
        event.node.is_some().then(|| self.nodes.share(&event.node.text()))
    }

    fn place_of(&mut self, event: &Event) -> Result<Place, String> {
        let nanoseconds = match event.time {
            Datum::Missing | Datum::Nil => None,
            Datum::Number(time) if time <= MAX_NANOSECONDS => Some(time),
            ref other => return Err(other.unexpected("time", "a whole number of nanoseconds")),
        };
        if let Some(last) = self.last {
            if nanoseconds.is_some() != last.nanoseconds.is_some() {
                return Err("either all client events must have a time, or none".to_owned());
            }
            self.is_unsorted |= nanoseconds < last.nanoseconds;
        }

        let number = self.last.map_or(1, |last| last.number + 1);
        let place = Place { line: event.line, number, nanoseconds };
        self.last = Some(place);
        if self.latest.is_none_or(|latest| latest.nanoseconds <= nanoseconds) {
            self.latest = Some(place);
        }
        Ok(place)
    }

    fn into_operations(mut self) -> Result<Vec<RecordedOp>, MalformedHistory> {
        // A client without an answer waits until the history ends.
        if let Some(latest) = self.latest {
            for index in self.open.values() {
                self.all[*index].end = latest;
            }
        }

        // A file concatenated from several clients' logs is unsorted, so order it by timestamp.
        let moment = |Place { number, nanoseconds, .. }| Moment {
            tick: if self.is_unsorted { nanoseconds.unwrap_or(0) + 1 } else { number },
            time: nanoseconds.map(|nanoseconds| Time(nanoseconds / 1_000)),
        };
        let first_key_pair = self.all.iter().find(|request| request.has_key_pair()).map(|request| request.start.line);

        let mut operations = Vec::with_capacity(self.all.len());
        for request in self.all {
            // Guessing could mix up keys and report a false violation.
            if let Some(line) = first_key_pair
                && !request.has_key_pair()
            {
                let expected = format!("a pair of a key and a value, as on line {line}");
                let problem = request.argument.unexpected("value", &expected);
                return Err(MalformedHistory { line: request.start.line, problem });
            }
            let (key, action) = request.key_and_action()?;
            let Request { client, node, outcome, start, end, .. } = request;
            operations.push(RecordedOp {
                client,
                node,
                key,
                action,
                outcome,
                start: moment(start),
                end: moment(end),
                line: start.line,
            });
        }
        Ok(operations)
    }
}

impl Request {
    /// Applies the request's completion event.
    fn finish(&mut self, outcome: OpStatus, function: Function, event: Event, place: Place) -> Result<(), String> {
        let line = self.start.line;
        let differs =
            |field| format!("the field '{field}' differs from that of line {line}, where this operation began");
        if function != self.function {
            return Err(differs("f"));
        }
        if event.key.is_some() && event.key != self.key {
            return Err(differs("key"));
        }
        if place.nanoseconds < self.start.nanoseconds {
            return Err(format!("the time is before that of line {line}, where this operation began"));
        }

        if outcome == OpStatus::Ok {
            match function {
                Function::Read | Function::Increment if event.value == Datum::Missing => return Err(missing("value")),
                Function::Read | Function::Increment => self.result = event.value,
                Function::Write | Function::CompareAndSet if event.value.is_some() && event.value != self.argument => {
                    return Err(differs("value"));
                }
                _ => {}
            }
        }
        self.outcome = outcome;
        self.end = place;
        Ok(())
    }

    /// Returns true if the value is a pair of a key and a value, as in Jepsen's tests of independent keys.
    fn has_key_pair(&self) -> bool {
        let Some((_, value)) = self.argument.pair() else { return false };
        !self.key.is_some() && (self.function != Function::CompareAndSet || value.pair().is_some())
    }

    fn key_and_action(&self) -> Result<(Option<Value>, Action), MalformedHistory> {
        let has_key_pair = self.has_key_pair();
        let malformed = |place: Place, problem| MalformedHistory { line: place.line, problem };
        let (key, argument) = match self.argument.pair() {
            Some(pair) if has_key_pair => pair,
            _ => (&self.key, &self.argument),
        };

        let result = match self.result.pair() {
            _ if self.result == Datum::Missing || !has_key_pair => &self.result,
            Some((read_key, value)) if read_key.value() == key.value() => value,
            _ => return Err(malformed(self.end, self.result.unexpected("value", "a pair of its key and a value"))),
        };
        let integer = |datum: &Datum, place| {
            let number = parse_integer(datum.text().as_bytes());
            number.ok_or_else(|| malformed(place, datum.unexpected("value", "a 64-bit integer")))
        };

        let action = match self.function {
            Function::Read => Action::Read(result.value()),
            Function::Increment => {
                let sum = (self.outcome == OpStatus::Ok).then(|| integer(result, self.end));
                Action::Increment { by: integer(argument, self.start)?, sum: sum.transpose()? }
            }
            Function::Initial => Action::Initial(argument.value()),
            Function::Write => Action::Write(argument.value()),
            Function::Delete => Action::Write(None),
            Function::CompareAndSet => match argument.pair() {
                Some((expected, new)) => Action::CompareAndSet { expected: expected.value(), new: new.value() },
                None => {
                    return Err(malformed(
                        self.start,
                        argument.unexpected("value", "a pair of an old and a new value"),
                    ));
                }
            },
        };
        Ok((key.value(), action))
    }
}

/// The values of the field `type`, each with the outcome that it reports.
const KINDS: &[(&str, Option<OpStatus>)] = &[
    ("invoke", None),
    ("ok", Some(OpStatus::Ok)),
    ("fail", Some(OpStatus::Failed)),
    ("info", Some(OpStatus::Indeterminate)),
];
const FUNCTIONS: &[(&str, Function)] = &[
    ("read", Function::Read),
    ("write", Function::Write),
    ("delete", Function::Delete),
    ("cas", Function::CompareAndSet),
    ("incr", Function::Increment),
    ("initial", Function::Initial),
];
/// The maximum timestamp: EDN's largest 64-bit integer. It leaves room for a "never" tick.
const MAX_NANOSECONDS: u64 = i64::MAX as u64;
/// The number of lines between progress reports.
const REPORT_EVERY: usize = 10_000;

#[cfg(test)]
mod tests;
