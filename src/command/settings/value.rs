//! The values of settings, and the parsers that several settings share.

use std::fmt;
use std::ops::RangeInclusive;

use kvsim_core::types::prose::list;
use kvsim_core::types::{Duration, Level};
use serde::Serialize;

use crate::command::numbers::{duration_literal, grouped, size_literal};
use crate::command::units;

/// The value of a setting. `None` means that the setting is off. It is displayed as it is typed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(untagged)]
pub enum SettingValue {
    Number(Option<u64>),
    /// A number of bytes.
    Size(u64),
    /// Bytes per second.
    Bandwidth(Option<u64>),
    Duration(Option<Duration>),
    Text(String),
}

impl fmt::Display for SettingValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(None) | Self::Bandwidth(None) | Self::Duration(None) => f.write_str(OFF),
            Self::Number(Some(number)) => write!(f, "{number}"),
            Self::Size(bytes) => f.write_str(&size_literal(*bytes)),
            Self::Bandwidth(Some(bytes)) => write!(f, "{}/s", size_literal(*bytes)),
            Self::Duration(Some(duration)) => f.write_str(&duration_literal(*duration)),
            Self::Text(text) => f.write_str(text),
        }
    }
}

/// Parses a number such as `500` or `2k`. The error calls it a number of `things`.
pub(super) fn count(text: &str, things: &str, range: RangeInclusive<u64>) -> Result<u64, String> {
    match units::count(text).or(units::whole_number(text)) {
        Some(number) if range.contains(&number) => Ok(number),
        _ => {
            let [least, most] = [*range.start(), *range.end()].map(grouped);
            Err(format!("expected a number of {things} from {least} to {most}"))
        }
    }
}

pub(super) fn duration(text: &str, range: RangeInclusive<Duration>) -> Result<Duration, String> {
    match units::duration(text) {
        Some(duration) if range.contains(&duration) => Ok(duration),
        _ => {
            let [least, most] = [*range.start(), *range.end()].map(duration_literal);
            Err(format!("expected a duration from `{least}` to `{most}`"))
        }
    }
}

/// Returns the error for a word that is none of `names`.
pub(super) fn one_of(names: &[&str]) -> String {
    let names: Vec<_> = names.iter().map(|name| format!("`{name}`")).collect();
    format!("expected one of {}", list(&names))
}

pub(super) fn level(text: &str) -> Result<Level, String> {
    let expected = "expected a number of replicas from 1 to 7, `quorum` or `all`";
    units::level(text).ok_or_else(|| expected.to_owned())
}

pub(super) fn on_or_off(text: &str) -> Result<bool, String> {
    match text.to_ascii_lowercase().as_str() {
        ON => Ok(true),
        OFF => Ok(false),
        _ => Err(one_of(&ON_OR_OFF)),
    }
}

/// Returns `None` for the word `off`, and otherwise the value that was `parsed` from `text`.
pub(super) fn or_off<T>(text: &str, parsed: Result<T, String>) -> Result<Option<T>, String> {
    if text.eq_ignore_ascii_case(OFF) {
        return Ok(None);
    }
    parsed.map(Some).map_err(|expected| format!("{expected}, or `{OFF}`"))
}

pub(super) const ON: &str = "on";
pub(super) const OFF: &str = "off";
pub(super) const ON_OR_OFF: [&str; 2] = [ON, OFF];
