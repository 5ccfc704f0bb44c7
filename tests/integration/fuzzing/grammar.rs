//! Lines, and the figures in them, as anybody may type them.

use std::str;

use kvsim::command::latency::read as parse_latency;
use kvsim::command::split::{Statement, Word, is_open, statements};
use kvsim::command::units::{
    MAX_DURATION, MAX_OFFSET, duration as parse_duration, factor as parse_factor, mix as parse_mix,
    offset as parse_offset, percent as parse_percent, sides as parse_sides, size as parse_size,
};
use kvsim::command::{ParsedCommand, UsageError, parse};
use kvsim_core::types::escape::{escaped, is_unsafe, word as escaped_word};
use kvsim_core::types::rng::Rng;
use kvsim_sim::api::latency::{Latency, MAX_LATENCY};

/// A line is refused with E401 or read; reading it again gives the same. So it is with each figure,
/// which is within its limits.
pub fn judge(bytes: &[u8]) {
    line(bytes);
    if let Ok(text) = str::from_utf8(bytes) {
        figures(text);
        described(text);
    }
}

fn line(bytes: &[u8]) {
    let all = match statements(bytes) {
        Ok(all) => all,
        Err(error) => return is_usage(&error),
    };
    assert!(!is_open(bytes), "it was cut, so no quote is open");
    for statement in all {
        let statement = statement.expect("statements are checked before the first is given");
        let read = shown(parse(statement.clone()));
        assert_eq!(read, shown(parse(statement.clone())), "the same words, another command");
        if let Some(typed) = typed(&statement) {
            let mut again = statements(typed.as_bytes()).expect("words that were escaped");
            let again = again.next().expect("a statement").expect("words that were escaped");
            assert_eq!(read, shown(parse(again)), "typed again: {typed}");
        }
    }
}

/// A command, or what is wrong; whether a comment followed is forgotten.
fn shown(read: Result<ParsedCommand, UsageError>) -> String {
    match read {
        Ok(ParsedCommand { spec, command, .. }) => format!("{} {command:?}", spec.name),
        Err(error) => {
            is_usage(&error);
            "refused".to_owned()
        }
    }
}

fn is_usage(error: &UsageError) {
    let told = error.to_string();
    assert!(told.starts_with("KV-E401 "), "{told}");
    // Whoever prints it escapes it again: a line end would be one there.
    assert!(!told.chars().any(|c| is_unsafe(c) && !c.is_whitespace()), "{told:?}");
}

/// The statement as `back` shows it; nothing where an unquoted word has to be shown in another way
/// than it was typed.
fn typed(statement: &Statement) -> Option<String> {
    let word = |word: &Word| match word.quoted {
        true => Some(escaped_word(&word.bytes)),
        false => Some(escaped(&word.bytes)).filter(|shown| shown.as_bytes() == word.bytes),
    };
    let words: Option<Vec<String>> = statement.words.iter().map(word).collect();
    words.map(|words| words.join(" "))
}

fn figures(text: &str) {
    assert!(parse_duration(text).is_none_or(|read| read <= MAX_DURATION));
    assert!(parse_offset(text).is_none_or(|read| read.unsigned_abs() <= MAX_OFFSET.as_micros()));
    assert!(parse_mix(text).is_none_or(|part| (0.0..=1.0).contains(&part)));
    assert!(parse_percent(text).is_none_or(|percent| (0.0..=100.0).contains(&percent)));
    assert!(parse_factor(text).is_none_or(|factor| (1.0..=10_000.0).contains(&factor)));
    assert_eq!(parse_size(text), parse_size(text));
    if let Some((sides, is_one_way)) = parse_sides(text) {
        assert!(!sides.is_empty());
        assert!(sides.len() == 2 || !is_one_way);
        assert!(
            sides.iter().all(|side| !side.is_empty() && side.iter().all(|name| !name.is_empty()))
        );
    }
}

fn described(text: &str) {
    if let Ok(measured) = Latency::measured("given", text) {
        is_time(&measured);
    }
    let read = match Latency::parse(text) {
        Ok(read) => read,
        Err(wrong) => {
            assert!(
                (1..=text.chars().count() + 1).contains(&wrong.at),
                "place {} of {text:?}",
                wrong.at
            );
            // A file is for the file system to judge.
            if !text.starts_with("file:") {
                let told = parse_latency(text).expect_err("the same description").to_string();
                assert!(told.starts_with("KV-E401 "), "{told}");
            }
            return;
        }
    };
    is_time(&read);
    assert_eq!(
        Latency::parse(&read.to_string()).as_ref(),
        Ok(&read),
        "{text:?} is shown as {read}"
    );
}

fn is_time(latency: &Latency) {
    let mut rng = Rng::from_seed(7);
    assert!(
        (0..4)
            .all(|_| (1..=MAX_LATENCY.as_micros()).contains(&latency.sample(&mut rng).as_micros())),
        "{latency}"
    );
}
