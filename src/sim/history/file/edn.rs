//! Parses events in EDN, Clojure's data notation: a sequence of maps, optionally inside one vector or list.
//!
//! Jepsen prints arbitrary Clojure values, such as exceptions and Java objects, which no EDN parser fully supports.
//! Each event is therefore split into fields by matching brackets and quotes, and only the relevant fields are parsed.

use clojure_reader::edn::{self, Edn};
use clojure_reader::error::Code;

use super::cursor::{Cursor, NOT_CLOSED, TEXT_FOLLOWS};
use super::{Datum, Event, MalformedHistory};

/// Passes each event to `on_event`.
///
/// Maps are parsed one at a time, to track line numbers and to avoid holding a whole syntax tree in memory.
pub fn read(
    text: &str,
    on_event: &mut dyn FnMut(Event) -> Result<(), MalformedHistory>,
) -> Result<(), MalformedHistory> {
    let mut cursor = Cursor::new(text);
    cursor.advance_to(next_form(cursor.rest));
    let closer =
        [('[', ']'), ('(', ')')].into_iter().find(|(opener, _)| cursor.take(*opener)).map(|(_, closer)| closer);

    loop {
        cursor.advance_to(next_form(cursor.rest));
        if cursor.rest.is_empty() {
            return if closer.is_some() { Err(cursor.error(NOT_CLOSED)) } else { Ok(()) };
        }
        if closer.is_some_and(|closer| cursor.take(closer)) {
            cursor.advance_to(next_form(cursor.rest));
            return if cursor.rest.is_empty() { Ok(()) } else { Err(cursor.error(TEXT_FOLLOWS)) };
        }
        // An error names the line on which the event begins: a missing bracket or quote is noticed only much later.
        let (event, rest) = event(cursor.rest, cursor.line).map_err(|problem| cursor.error(problem))?;
        on_event(event)?;
        cursor.advance_to(rest);
    }
}

/// Reads the map at the start of `text`, and returns it with the text after it.
fn event(text: &str, line: usize) -> Result<(Event, &str), &'static str> {
    // Newer versions of Jepsen put a tag before it.
    let tag = text.strip_prefix('#').filter(|tag| tag.starts_with(char::is_alphabetic));
    let map = tag.map_or(text, |tag| next_form(after_word(tag)));
    let mut rest = map.strip_prefix('{').ok_or("expected a map, such as {:process 0, ..}")?;

    let mut event = Event { line, ..Event::default() };
    loop {
        rest = next_form(rest);
        if let Some(rest) = rest.strip_prefix('}') {
            return Ok((event, rest));
        }
        let name = take_form(&mut rest)?;
        let content = take_form(&mut rest)?;
        let field = match name {
            ":process" => &mut event.process,
            ":type" => &mut event.kind,
            ":f" => &mut event.function,
            ":key" => &mut event.key,
            ":value" => &mut event.value,
            ":time" => &mut event.time,
            ":node" => &mut event.node,
            _ => continue,
        };
        *field = if *field == Datum::Missing { parse(content) } else { Datum::Unreadable("it is repeated") };
    }
}

/// Removes the next form from `text`, and returns it.
fn take_form<'a>(text: &mut &'a str) -> Result<&'a str, &'static str> {
    let start = next_form(text);
    *text = after_form(start)
        .ok_or("cannot read the EDN event that begins here: it is incomplete, or has unknown syntax")?;
    Ok(&start[..start.len() - text.len()])
}

/// Skips blanks, and the forms that `#_` discards.
fn next_form(text: &str) -> &str {
    let mut text = after_blanks(text);
    while let Some(rest) = text.strip_prefix("#_").and_then(after_form) {
        text = after_blanks(rest);
    }
    text
}

/// Skips one form, without recursion. Returns `None` if the text ends first, or if its brackets do not match.
fn after_form(mut text: &str) -> Option<&str> {
    let mut closers = Vec::new();
    // The number of top-level forms left to skip.
    let mut missing = 1_usize;
    while missing > 0 {
        text = after_blanks(text);
        let (rest, ends_form) = match text.as_bytes() {
            [] => return None,
            [opener @ (b'(' | b'[' | b'{'), ..] => {
                closers.push(match opener {
                    b'(' => b')',
                    b'[' => b']',
                    _ => b'}',
                });
                (&text[1..], false)
            }
            [closer @ (b')' | b']' | b'}'), ..] => (closers.pop_if(|last| last == closer).map(|_| &text[1..])?, true),
            [b'"', ..] => (after_string(&text[1..])?, true),
            // A character, which may be a bracket or a quote.
            [b'\\', ..] => (after_word(text[1..].strip_prefix(|_| true)?), true),
            [b'#', b'_', ..] => {
                missing += usize::from(closers.is_empty());
                (&text[2..], false)
            }
            // Clojure before 1.7 printed an object as `#<Class text>`.
            [b'#', b'<', ..] => (text.split_once('>')?.1, true),
            // `##Inf`, and a var such as `#'jepsen.core/run!`.
            [b'#', b'#' | b'\'', ..] => (after_word(text), true),
            // A tag, or the sign before a set or a regular expression, belongs to the form that follows.
            [b'#', ..] => (after_word(text), false),
            _ => (after_word(text), true),
        };
        missing -= usize::from(ends_form && closers.is_empty());
        text = rest;
    }
    Some(text)
}

/// Skips white space, commas and comments.
fn after_blanks(mut text: &str) -> &str {
    loop {
        text = text.trim_start_matches(|c: char| c.is_whitespace() || c == ',');
        if !text.starts_with(';') {
            return text;
        }
        text = text.trim_start_matches(|c| c != '\n');
    }
}

fn after_word(text: &str) -> &str {
    text.trim_start_matches(|c: char| {
        !(c.is_whitespace() || matches!(c, ',' | ';' | '"' | '(' | ')' | '[' | ']' | '{' | '}'))
    })
}

/// Skips the content of a string, and its closing quote.
fn after_string(text: &str) -> Option<&str> {
    let mut is_escaped = false;
    let end = text.bytes().position(|byte| {
        let is_end = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        is_end
    })?;
    Some(&text[end + 1..])
}

/// Parses the content of a field.
fn parse(text: &str) -> Datum {
    match edn::read(text).map_err(|error| error.code) {
        Ok((form, _)) if !is_shallow(&form, MAX_LEVELS) => Datum::Unreadable("it is nested too deeply"),
        Ok((form, "")) => datum(&form),
        Err(Code::HashMapDuplicateKey) => Datum::Unreadable("a map has a duplicate key"),
        Err(Code::InvalidEscape) => Datum::Unreadable("a string has an unknown escape"),
        Err(Code::InvalidNumber | Code::InvalidRadix(_)) => {
            Datum::Unreadable("a number is invalid, or has more than 64 bits")
        }
        _ => Datum::Unreadable("it has unknown syntax"),
    }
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

/// Returns true if `form` is nested at most `levels` deep.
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

/// The maximum nesting depth, because recursive conversion and printing could overflow the stack.
const MAX_LEVELS: usize = 100;
