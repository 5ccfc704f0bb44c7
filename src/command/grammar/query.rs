//! The arguments of a command that [`crate::calculators`] answers.

use std::ops::RangeInclusive;

use super::{HelpGroup, Spec};
use crate::command::{UsageError, escape, units};

/// A command such as `compare`, with its values as they were typed.
///
/// A method that reads a flag returns `None` if the flag was not given, and E401 if its value is invalid.
#[derive(Clone, Debug)]
pub struct Query {
    /// The command.
    pub spec: &'static Spec,
    /// The positional arguments.
    pub arguments: Vec<String>,
    /// The flags, with their dashes, and their values.
    pub flags: Vec<(&'static str, String)>,
}

impl Query {
    /// Returns the value of a flag.
    pub(crate) fn text(&self, flag: &str) -> Option<&str> {
        self.flags.iter().find(|(name, _)| *name == flag).map(|(_, value)| value.as_str())
    }

    /// Returns true if the flag was given.
    pub(crate) fn has(&self, flag: &str) -> bool {
        self.text(flag).is_some()
    }

    /// Reads a flag with `parse`. `expected` completes the sentence "'x' is not ..".
    pub(crate) fn value<T>(
        &self,
        flag: &str,
        expected: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, UsageError> {
        let Some(text) = self.text(flag) else { return Ok(None) };
        let Some(value) = parse(text) else {
            let typed = escape::abbreviated(text.as_bytes());
            return Err(self.error(format!("{flag} '{typed}' is not {expected}"), self.usual_hint()));
        };
        Ok(Some(value))
    }

    /// Reads a whole number: `5000`, `5k`, `10M`.
    pub(crate) fn count(&self, flag: &str, range: RangeInclusive<u64>) -> Result<Option<u64>, UsageError> {
        let expected = format!("a whole number {}", from_to(&range));
        self.value(flag, &expected, |text| units::count(text).filter(|count| range.contains(count)))
    }

    /// Reads up to eight whole numbers, `16,64,256`, and returns them sorted and deduplicated.
    pub(crate) fn counts(&self, flag: &str, range: RangeInclusive<u64>) -> Result<Option<Vec<u64>>, UsageError> {
        let expected = format!("a whole number {}, or up to {MAX_LIST} of them separated by commas", from_to(&range));
        self.value(flag, &expected, |text| {
            // Without the rule against a leading zero, `1,024` would be read as the list of 1 and 24.
            let count = |text: &str| units::count(text).filter(|count| range.contains(count) && !text.starts_with('0'));
            let mut counts = text.split(',').map(count).collect::<Option<Vec<_>>>()?;
            counts.sort_unstable();
            counts.dedup();
            (counts.len() <= MAX_LIST).then_some(counts)
        })
    }

    /// Reads a percentage as a number from 0 to 1.
    pub(crate) fn share(&self, flag: &str) -> Result<Option<f64>, UsageError> {
        self.value(flag, "a percentage (5%, 0.1%)", |text| {
            // Zero is the only number that means the same with and without the percent sign.
            let percent = if text == "0" { 0.0 } else { units::percent(text)? };
            Some(percent / 100.0)
        })
    }

    /// Reads a duration in milliseconds, which is also the default unit.
    pub(crate) fn milliseconds(&self, flag: &str) -> Result<Option<f64>, UsageError> {
        self.value(flag, units::DURATION_FORM, |text| {
            let time = units::duration(text).or_else(|| units::duration(&format!("{text}ms")))?;
            Some(time.as_micros() as f64 / 1_000.0)
        })
    }

    /// Returns E401 for this command. `problem` says what is wrong, and `hint` what to do.
    pub(crate) fn error(&self, problem: impl Into<String>, hint: impl Into<String>) -> UsageError {
        UsageError::BadQuery { command: self.spec.name, problem: problem.into(), hint: hint.into() }
    }

    /// Returns the fallback hint, which points to the command's help.
    pub(crate) fn usual_hint(&self) -> String {
        let name = self.spec.name;
        match self.spec.group {
            HelpGroup::Choose => format!("kvsim {name} --help explains the flags"),
            // Only the calculators are subcommands too.
            _ => format!("help {name} explains the flags"),
        }
    }
}

fn from_to(range: &RangeInclusive<u64>) -> String {
    format!("from {} to {}", range.start(), range.end())
}

/// The longest list. A plot has this many distinct colours.
const MAX_LIST: usize = 8;
