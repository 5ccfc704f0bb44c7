//! What was typed for one command, checked against its specification, and handed to its `build`.

use std::collections::VecDeque;

use super::{ArgKind, Spec};
use crate::cluster::{EVENT_KINDS, KillStage, RequestOptions};
use crate::command::error::UsageError;
use crate::command::help::HelpSubject;
use crate::command::{Command, Query, escape, units};
use crate::types::{Level, Time};

/// One argument, read as its kind says.
#[derive(Clone, Debug)]
pub(in crate::command) enum ArgValue {
    Bytes(Vec<u8>),
    Text(String),
    Duration(Time),
    Count(u64),
    Level(Level),
    About(HelpSubject),
    /// A percentage, a factor, a weight, or the part of a mix that is reads.
    Number(f64),
    /// In microseconds.
    Offset(i64),
    /// A flag without a value.
    Present,
}

impl ArgValue {
    /// Reads `bytes` as `kind`; none when they are not one.
    pub(in crate::command) fn read(bytes: Vec<u8>, kind: ArgKind) -> Option<ArgValue> {
        if matches!(kind, ArgKind::Key | ArgKind::Value) {
            return Some(ArgValue::Bytes(bytes));
        }
        if matches!(kind, ArgKind::Node | ArgKind::NewNode) {
            return Some(ArgValue::Text(escape::abbreviated(&bytes)));
        }
        let text = String::from_utf8(bytes).ok()?;
        match kind {
            ArgKind::Duration => units::duration(&text).map(ArgValue::Duration),
            ArgKind::Lifetime => units::duration(&text).filter(|span| *span > Time(0)).map(ArgValue::Duration),
            ArgKind::Count => text.bytes().all(|b| b.is_ascii_digit()).then(|| text.parse().ok())?.map(ArgValue::Count),
            ArgKind::Weight => text.parse().ok().filter(|w| *w > 0.0 && *w <= 4096.0).map(ArgValue::Number),
            ArgKind::Level => super::level(&text).map(ArgValue::Level),
            ArgKind::Mix => units::mix(&text).map(ArgValue::Number),
            ArgKind::RingChange => named(&text, &["addnode", "removenode"]),
            ArgKind::Operation => named(&text, &["put", "get"]),
            ArgKind::Scope => one_of(&text, &["network", "disk", "clock", "all"]),
            ArgKind::DiskState => one_of(&text, &["full", "slow", "failing", "ok"]),
            ArgKind::Stage => one_of(&text, &KillStage::ALL.map(KillStage::name)),
            ArgKind::EventKind => one_of(&text, &EVENT_KINDS.map(|(kind, _)| kind)),
            ArgKind::Percent => units::percent(&text).map(ArgValue::Number),
            ArgKind::Factor => units::factor(&text).map(ArgValue::Number),
            ArgKind::Offset => units::offset(&text).map(ArgValue::Offset),
            ArgKind::Switch => one_of(&text, &["on", "off"]),
            ArgKind::Command => HelpSubject::find(&text).map(ArgValue::About),
            _ => Some(ArgValue::Text(text)),
        }
    }
}

/// Returns the content of an optional [`ArgValue`], if it is of this variant.
macro_rules! payload {
    ($variant:ident, $datum:expr) => {
        if let Some(ArgValue::$variant(value)) = $datum { Some(value) } else { None }
    };
}

/// The arguments and flags of one command.
#[derive(Debug)]
pub(in crate::command) struct Args {
    spec: &'static Spec,
    arguments: VecDeque<ArgValue>,
    flags: Vec<(&'static str, ArgValue)>,
}

impl Args {
    pub(in crate::command) fn new(spec: &'static Spec) -> Args {
        Args { spec, arguments: VecDeque::new(), flags: Vec::new() }
    }

    pub(super) fn spec(&self) -> &'static Spec {
        self.spec
    }

    pub(in crate::command) fn push(&mut self, argument: ArgValue) {
        self.arguments.push_back(argument);
    }

    /// Notes a flag; false if it was there already.
    pub(in crate::command) fn set(&mut self, flag: &'static str, value: ArgValue) -> bool {
        let new = !self.has(flag);
        self.flags.push((flag, value));
        new
    }

    /// How many arguments are left to take.
    pub(in crate::command) fn len(&self) -> usize {
        self.arguments.len()
    }

    pub(super) fn bytes(&mut self) -> Result<Vec<u8>, UsageError> {
        payload!(Bytes, self.arguments.pop_front()).ok_or_else(|| self.mismatch())
    }

    pub(super) fn optional_bytes(&mut self) -> Option<Vec<u8>> {
        payload!(Bytes, self.arguments.pop_front())
    }

    pub(super) fn text(&mut self) -> Result<String, UsageError> {
        self.optional_text().ok_or_else(|| self.mismatch())
    }

    /// All the words that are left, at least one.
    pub(super) fn texts(&mut self) -> Result<Vec<String>, UsageError> {
        let mut texts = vec![self.text()?];
        texts.extend(std::iter::from_fn(|| self.optional_text()));
        Ok(texts)
    }

    pub(super) fn optional_text(&mut self) -> Option<String> {
        payload!(Text, self.arguments.pop_front())
    }

    pub(super) fn duration(&mut self) -> Result<Time, UsageError> {
        payload!(Duration, self.arguments.pop_front()).ok_or_else(|| self.mismatch())
    }

    pub(super) fn count(&mut self) -> Result<u64, UsageError> {
        self.optional_count().ok_or_else(|| self.mismatch())
    }

    pub(super) fn number(&mut self) -> Result<f64, UsageError> {
        payload!(Number, self.arguments.pop_front()).ok_or_else(|| self.mismatch())
    }

    pub(super) fn offset(&mut self) -> Result<i64, UsageError> {
        payload!(Offset, self.arguments.pop_front()).ok_or_else(|| self.mismatch())
    }

    pub(super) fn optional_count(&mut self) -> Option<u64> {
        payload!(Count, self.arguments.pop_front())
    }

    pub(super) fn optional_level(&mut self) -> Option<Level> {
        payload!(Level, self.arguments.pop_front())
    }

    pub(super) fn about(&mut self) -> HelpSubject {
        payload!(About, self.arguments.pop_front()).unwrap_or(HelpSubject::Everything)
    }

    pub(super) fn has(&self, flag: &str) -> bool {
        self.flag(flag).is_some()
    }

    pub(super) fn weight(&self) -> Option<f64> {
        payload!(Number, self.flag("--weight").cloned())
    }

    pub(super) fn flag_duration(&self, flag: &str) -> Option<Time> {
        payload!(Duration, self.flag(flag).cloned())
    }

    pub(super) fn mix(&self) -> Option<f64> {
        payload!(Number, self.flag("--mix").cloned())
    }

    pub(super) fn flag_text(&self, flag: &str) -> Option<String> {
        payload!(Text, self.flag(flag).cloned())
    }

    pub(super) fn flag_level(&self, flag: &str) -> Option<Level> {
        payload!(Level, self.flag(flag).cloned())
    }

    /// `--consistency`, `--via` and `--ttl`, where the command has them.
    pub(super) fn request(&self) -> RequestOptions {
        let level = self.flag_level("--consistency");
        RequestOptions { level, via: self.flag_text("--via"), ttl: self.flag_duration("--ttl") }
    }

    /// Returns all arguments and flags as a [`Query`].
    pub(super) fn query(&mut self) -> Result<Command, UsageError> {
        let text = |datum| match datum {
            ArgValue::Text(text) => text,
            ArgValue::Number(number) => number.to_string(),
            _ => String::new(),
        };
        let arguments = self.arguments.drain(..).map(text).collect();
        let flags = self.flags.drain(..).map(|(name, value)| (name, text(value))).collect();
        Ok(Command::Query(Query { spec: self.spec, arguments, flags }))
    }

    fn flag(&self, name: &str) -> Option<&ArgValue> {
        self.flags.iter().find(|(flag, _)| *flag == name).map(|(_, value)| value)
    }

    /// A `build` that asks for what its specification does not have; a test runs every one of them.
    fn mismatch(&self) -> UsageError {
        UsageError::MissingArgument { spec: self.spec, name: "an argument", commented: false }
    }
}

/// The word among `words` that `text` is, in any case.
fn one_of(text: &str, words: &[&str]) -> Option<ArgValue> {
    words.iter().find(|word| word.eq_ignore_ascii_case(text)).map(|word| ArgValue::Text((*word).to_owned()))
}

/// The name of the command that `text` is, if it is one of `names`.
fn named(text: &str, names: &[&str]) -> Option<ArgValue> {
    let name = super::find(text)?.name;
    names.contains(&name).then(|| ArgValue::Text(name.to_owned()))
}
