//! Reads events in EDN, the notation of Clojure: maps one after the other, or all in one vector or list.

use clojure_reader::edn::{self, Edn};
use clojure_reader::error::{Code, Error};

use super::{Datum, Event, MalformedHistory};

/// Passes each event to `on_event`.
///
/// The maps are parsed one by one, so that each has its line, and a long history needs no tree in memory.
pub(super) fn read(
    text: &str,
    on_event: &mut dyn FnMut(Event) -> Result<(), MalformedHistory>,
) -> Result<(), MalformedHistory> {
    let mut cursor = Cursor { rest: text, line: 1 };
    cursor.skip_blanks();
    let closer =
        [('[', ']'), ('(', ')')].into_iter().find(|(opener, _)| cursor.take(*opener)).map(|(_, closer)| closer);

    while !cursor.rest.is_empty() {
        if closer.is_some_and(|closer| cursor.take(closer)) {
            return if cursor.rest.is_empty() { Ok(()) } else { Err(cursor.error("text follows the list of events")) };
        }
        let (form, rest) = edn::read(cursor.rest).map_err(|error| cursor.syntax_error(&error))?;
        on_event(event(&form, cursor.line).map_err(|problem| cursor.error(problem))?)?;
        cursor.advance_to(rest);
        cursor.skip_blanks();
    }

    // A file that was cut off lacks operations, so a verdict on it could be wrong.
    if closer.is_some() { Err(cursor.error("the list of events is not closed")) } else { Ok(()) }
}

/// The text that is not read yet, and the line on which it begins.
struct Cursor<'a> {
    rest: &'a str,
    line: usize,
}

impl<'a> Cursor<'a> {
    fn advance_to(&mut self, rest: &'a str) {
        let passed = &self.rest.as_bytes()[..self.rest.len() - rest.len()];
        self.line += passed.iter().filter(|byte| **byte == b'\n').count();
        self.rest = rest;
    }

    /// Skips white space, commas and comments.
    fn skip_blanks(&mut self) {
        loop {
            self.advance_to(self.rest.trim_start_matches(|c: char| c.is_whitespace() || c == ','));
            if !self.rest.starts_with(';') {
                return;
            }
            self.advance_to(self.rest.trim_start_matches(|c| c != '\n'));
        }
    }

    /// Skips `bracket` and the blanks after it. Returns false if it is not next.
    fn take(&mut self, bracket: char) -> bool {
        let Some(rest) = self.rest.strip_prefix(bracket) else { return false };
        self.advance_to(rest);
        self.skip_blanks();
        true
    }

    fn error(&self, problem: &str) -> MalformedHistory {
        MalformedHistory { line: self.line, problem: problem.to_owned() }
    }

    /// Names the line on which the event begins: a missing bracket or quote is noticed only much later.
    fn syntax_error(&self, error: &Error) -> MalformedHistory {
        let why = match error.code {
            Code::UnexpectedEOF | Code::UnmatchedDelimiter(_) => "it is incomplete, or has unknown syntax",
            Code::HashMapDuplicateKey => "a map has a key twice",
            Code::InvalidEscape => "a string has an unknown escape",
            Code::InvalidNumber | Code::InvalidRadix(_) => "a number is invalid, or has more than 64 bits",
            _ => "it has an unexpected word",
        };
        self.error(&format!("cannot read the EDN event that begins here: {why}"))
    }
}

/// Converts a map, or returns what is wrong with it. Newer versions of Jepsen put a tag before it.
fn event(form: &Edn, line: usize) -> Result<Event, &'static str> {
    let form = if let Edn::Tagged(_, inner) = form { inner } else { form };
    let Edn::Map(fields) = form else { return Err("expected a map, such as {:process 0, ..}") };

    let mut event = Event { line, ..Event::default() };
    for (name, value) in fields {
        let Edn::Key(name) = name else { continue };
        let field = match &**name {
            "process" => &mut event.process,
            "type" => &mut event.kind,
            "f" => &mut event.function,
            "key" => &mut event.key,
            "value" => &mut event.value,
            "time" => &mut event.time,
            _ => continue,
        };
        if !is_shallow(value, MAX_LEVELS) {
            return Err("a field is nested too deeply");
        }
        *field = datum(value);
    }
    Ok(event)
}

fn datum(form: &Edn) -> Datum {
    match form {
        Edn::Nil => Datum::Nil,
        Edn::Int(number) if let Ok(number) = u64::try_from(*number) => Datum::Number(number),
        Edn::Key(text) | Edn::Str(text) => Datum::Text(text.as_ref().into()),
        Edn::Vector(items) | Edn::List(items) => Datum::List(items.iter().map(datum).collect()),
        other => Datum::Text(other.to_string().into()),
    }
}

/// Returns true if `form` has at most so many `levels`.
fn is_shallow(form: &Edn, levels: usize) -> bool {
    let Some(below) = levels.checked_sub(1) else { return false };
    match form {
        Edn::Vector(items) | Edn::List(items) => items.iter().all(|item| is_shallow(item, below)),
        Edn::Set(items) => items.iter().all(|item| is_shallow(item, below)),
        Edn::Map(fields) => fields.iter().all(|(name, value)| is_shallow(name, below) && is_shallow(value, below)),
        Edn::Tagged(_, inner) => is_shallow(inner, below),
        _ => true,
    }
}

/// The deepest nesting of a field. Converting and printing it are recursive, and could overflow the stack.
const MAX_LEVELS: usize = 100;
