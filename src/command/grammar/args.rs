//! Sorts the words of a statement into arguments and flags, and checks them against the command's
//! specification.
//!
//! [`Args::read`] turns `put a 1 --ttl 5s` into the arguments `a` and `1` and the flag `--ttl`. The
//! command's [`Spec::build`] then calls the other methods to make a [`Command`] of them.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::vec::IntoIter;

use kvsim_core::ring::Zone;
use kvsim_core::types::{CacheMode, Condition, KeyChange};
use kvsim_sim::api::{KeyAction, RequestOptions};

use super::{ArgKind, Command, DataCommand, Effect, FaultCommand, Flag, Need, NodeFault, Spec};
use crate::command::error::see_also;
use crate::command::split::Word;
use crate::command::{UsageError, escape, paths, suggest, units};

/// The arguments and flags of one command. Each is valid for its [`ArgKind`], and normalised.
///
/// [`Spec::build`] takes the arguments from left to right, and looks the flags up by name.
#[derive(Debug)]
pub(in crate::command) struct Args {
    pub spec: &'static Spec,
    /// The effect that the specification declares. `build` replaces it if the effect depends on the
    /// arguments: for example, `config` without a value changes nothing.
    pub effect: Effect,
    /// The files that the arguments and flags name.
    pub files: Vec<PathBuf>,
    arguments: VecDeque<Vec<u8>>,
    /// The name and the value of each flag. The value is empty if the flag takes none.
    flags: Vec<(&'static str, Vec<u8>)>,
}

impl Args {
    /// Reads the words that follow the command's name. `commented` says that a comment ended the
    /// statement.
    pub fn read(
        spec: &'static Spec,
        words: Vec<Word>,
        commented: bool,
    ) -> Result<Args, UsageError> {
        let mut args = Args {
            spec,
            effect: spec.effect,
            files: Vec::new(),
            arguments: VecDeque::new(),
            flags: Vec::new(),
        };

        let mut words = words.into_iter();
        let mut positional = Vec::new();
        let mut flags_may_follow = true;
        while let Some(Word { bytes, quoted }) = words.next() {
            let may_be_flag = flags_may_follow && !quoted && bytes.starts_with(b"-");
            if may_be_flag && bytes == b"--" {
                // All words after `--` are arguments.
                flags_may_follow = false;
            } else if may_be_flag && let Some(flag) = args.find_flag(&bytes)? {
                let inline_value = bytes.splitn(2, |byte| *byte == b'=').nth(1);
                args.add_flag(flag, inline_value, &mut words)?;
            } else {
                positional.push(bytes);
            }
        }

        if spec.takes(ArgKind::Nodes) {
            join_nodes(&mut positional, spec);
        }
        let mut positional = positional.into_iter();
        while let Some(word) = positional.next() {
            let index = spec.argument_index(args.arguments.len());
            let Some(next) = spec.arguments.get(index) else {
                return Err(args.extra(word, positional));
            };
            let argument = args.check(word, next.kind)?;
            args.arguments.push_back(argument);
        }

        if let Some(missing) = spec.missing(args.arguments.len()) {
            return Err(UsageError::MissingArgument {
                command: spec.name,
                usage: spec.usage_with_example(),
                name: missing.name,
                commented,
                others: spec.other_commands(),
            });
        }
        Ok(args)
    }

    /// Returns the flag that `word` names. An unknown word with two dashes is an error. With one
    /// dash it gives `None`, because it may be an argument (`put a -5`).
    fn find_flag(&self, word: &[u8]) -> Result<Option<&'static Flag>, UsageError> {
        let is_long = word.starts_with(b"--");
        let name = match word.iter().position(|byte| *byte == b'=') {
            Some(end) if is_long => &word[..end],
            _ => word,
        };
        // A name that is not UTF-8 matches no flag.
        let name = str::from_utf8(name).unwrap_or_default();
        let flag = self.spec.flag(&name.to_ascii_lowercase());
        if flag.is_some() || !is_long {
            return Ok(flag);
        }

        // These words mean `--consistency`, but are spelled too differently for the edit distance
        // to find it.
        let name =
            if matches!(name, "--read" | "--write" | "--level") { "--consistency" } else { name };
        let nearest = suggest::nearest(name, self.spec.flags.iter().map(|flag| flag.name));
        let typed = escape::abbreviated(word);
        let others = self.spec.other_commands();
        Err(UsageError::UnknownFlag { command: self.spec.name, typed, nearest, others })
    }

    /// Adds a flag. Its value is `inline_value` (`--ttl=5s`), or else the next word of `rest`.
    fn add_flag(
        &mut self,
        flag: &Flag,
        inline_value: Option<&[u8]>,
        rest: &mut IntoIter<Word>,
    ) -> Result<(), UsageError> {
        let value = match (flag.value, inline_value) {
            (None, None) => Vec::new(),
            (None, Some(_)) => return Err(self.bad_flag(flag.name, "takes no value")),
            (Some(expected), Some(bytes)) => {
                self.check_flag_value(flag, bytes.to_vec(), expected.kind)?
            }
            (Some(expected), None) => {
                let problem = match expected.kind {
                    // A bare semicolon has ended the statement.
                    ArgKind::Delimiter => "needs a value in quotes, such as `';'`",
                    _ => "needs a value",
                };
                let word = rest.next().ok_or_else(|| self.bad_flag(flag.name, problem))?;
                self.check_flag_value(flag, word.bytes, expected.kind)?
            }
        };

        if self.has(flag.name) {
            return Err(self.bad_flag(flag.name, "was given twice"));
        }
        self.flags.push((flag.name, value));
        Ok(())
    }

    /// Like [`Args::check`], but the usage in an error also shows the flag.
    fn check_flag_value(
        &mut self,
        flag: &Flag,
        word: Vec<u8>,
        kind: ArgKind,
    ) -> Result<Vec<u8>, UsageError> {
        self.check(word, kind).map_err(|mut error| {
            if let UsageError::BadArgument { usage, .. } = &mut error {
                *usage = format!("{usage} {}", flag.usage());
            }
            error
        })
    }

    /// Checks that `word` is of this kind, and returns its normal spelling. Records the files that
    /// it names.
    fn check(&mut self, word: Vec<u8>, kind: ArgKind) -> Result<Vec<u8>, UsageError> {
        let text = match kind {
            ArgKind::Key | ArgKind::Value | ArgKind::NodeOrKey => return Ok(word),
            ArgKind::Node | ArgKind::NewNode => Some(escape::abbreviated(&word)),
            ArgKind::Nodes if word.iter().all(|byte| *byte == b',') => None,
            ArgKind::Nodes => return Ok(word),
            _ => str::from_utf8(&word).ok().and_then(|text| kind.normalize(text)),
        };
        let text = text.ok_or_else(|| self.invalid(&word, kind))?;

        let files = kind.files(&text);
        // `-` means standard input or output. Only the commands that move keys accept it.
        let takes_stream = self.spec.need == Need::Data || self.spec.name == "clients";
        if files.iter().any(|path| paths::is_stream(path)) && !takes_stream {
            let expected = "a file name (only `load`, `dump` and `--trace` take `-`)";
            return Err(UsageError::BadArgument {
                command: self.spec.name,
                usage: self.spec.short_usage(),
                typed: "-".to_owned(),
                expected,
                others: None,
            });
        }
        // In a pasted Windows path such as "data\new.tsv", `\n` becomes a line feed.
        if !files.is_empty() && text.contains(['\n', '\r', '\t', '\x08', '\x07']) {
            return Err(UsageError::EscapeInPath { typed: escape::abbreviated(&word) });
        }
        self.files.extend(files);
        Ok(text.into_bytes())
    }

    /// Takes the next argument, if there is one.
    pub(super) fn optional_bytes(&mut self) -> Option<Vec<u8>> {
        self.arguments.pop_front()
    }

    pub(super) fn optional_text(&mut self) -> Option<String> {
        self.optional_bytes().map(into_text)
    }

    /// Takes the next argument, if there is one, and converts it with `parse`.
    pub(super) fn optional<T>(&mut self, parse: impl FnOnce(&str) -> Option<T>) -> Option<T> {
        parse(&self.optional_text()?)
    }

    /// Takes a required argument. This fails only if a `build` disagrees with its specification; a
    /// test runs them all.
    pub(super) fn bytes(&mut self) -> Result<Vec<u8>, UsageError> {
        self.optional_bytes().ok_or_else(|| self.missing("an argument"))
    }

    pub(super) fn text(&mut self) -> Result<String, UsageError> {
        self.bytes().map(into_text)
    }

    /// Takes a required argument, and converts it with `parse`.
    pub(super) fn value<T>(
        &mut self,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<T, UsageError> {
        self.optional(parse).ok_or_else(|| self.missing("an argument"))
    }

    /// Takes a list of nodes, and returns its words.
    pub(super) fn nodes(&mut self) -> Vec<String> {
        let list = self.optional_bytes().unwrap_or_default();
        let words = list.split(|byte| *byte == b',').filter(|word| !word.is_empty());
        words.map(escape::abbreviated).collect()
    }

    /// Takes the list of nodes, and returns the command that injects a fault into each. `fault`
    /// takes the arguments after the list.
    pub(super) fn on_nodes(
        &mut self,
        fault: impl FnOnce(&mut Args) -> Result<NodeFault, UsageError>,
    ) -> Result<Command, UsageError> {
        let words = self.nodes();
        Ok(Command::Fault(FaultCommand::OnNodes { words, fault: fault(self)? }))
    }

    /// Takes all remaining arguments, which are keys.
    pub(super) fn keys(&mut self) -> Vec<Vec<u8>> {
        self.arguments.drain(..).collect()
    }

    /// Takes all remaining arguments.
    pub(super) fn texts(&mut self) -> Vec<String> {
        self.arguments.drain(..).map(into_text).collect()
    }

    /// Converts the value of a flag with `parse`. Returns `None` if the flag was not given.
    pub(super) fn flag<T>(&self, name: &str, parse: impl FnOnce(&str) -> Option<T>) -> Option<T> {
        parse(str::from_utf8(self.flag_bytes(name)?).ok()?)
    }

    fn flag_bytes(&self, name: &str) -> Option<&[u8]> {
        self.flags.iter().find(|(flag, _)| *flag == name).map(|(_, value)| value.as_slice())
    }

    pub(super) fn flag_text(&self, name: &str) -> Option<String> {
        self.flag(name, |text| Some(text.to_owned()))
    }

    /// Returns true if the flag was given.
    pub(super) fn has(&self, name: &str) -> bool {
        self.flags.iter().any(|(flag, _)| *flag == name)
    }

    /// Returns the first of `flags` that was given.
    pub(super) fn first_given(&self, flags: &[&'static str]) -> Option<&'static str> {
        flags.iter().copied().find(|flag| self.has(flag))
    }

    pub(super) fn weight(&self) -> f64 {
        self.flag("--weight", units::weight).unwrap_or(1.0)
    }

    pub(super) fn zone(&self) -> Option<Zone> {
        self.flag("--zone", |name| Some(Zone::new(name)))
    }

    /// Returns `--consistency`, `--via` and `--ttl`.
    pub(super) fn request(&self) -> RequestOptions {
        RequestOptions {
            level: self.flag("--consistency", units::level),
            via: self.flag_text("--via"),
            ttl: self.flag("--ttl", units::duration).map(Into::into),
            cache: CacheMode::Fill,
        }
    }

    /// Returns the condition of `--if`, `--if-absent` or `--if-version`.
    pub(super) fn condition(&self) -> Result<Option<Condition>, UsageError> {
        let mut conditions = Vec::new();
        if let Some(old) = self.flag_bytes("--if") {
            conditions.push(("--if", Condition::Value(old.into())));
        }
        if self.has("--if-absent") {
            conditions.push(("--if-absent", Condition::Absent));
        }
        if let Some(version) = self.flag("--if-version", |text| text.parse().ok()) {
            conditions.push(("--if-version", Condition::Version(version)));
        }

        if let Some((second, _)) = conditions.get(1) {
            return Err(self.bad_flag(second, "cannot be used with another condition"));
        }
        Ok(conditions.pop().map(|(_, condition)| condition))
    }

    /// Returns the command that writes `value` to `key`, or deletes the key, under the condition
    /// that is given.
    pub(super) fn write(
        &self,
        key: Vec<u8>,
        value: Option<Vec<u8>>,
    ) -> Result<Command, UsageError> {
        let value = value.map(Into::into);
        let action = match (self.condition()?, value) {
            (Some(condition), value) => KeyAction::Change(KeyChange::Write { value, condition }),
            (None, Some(value)) => KeyAction::Put(value),
            (None, None) => KeyAction::Delete,
        };
        Ok(Command::Data(DataCommand::Write { key, action, options: self.request() }))
    }

    /// Returns the error for a missing argument.
    pub(super) fn missing(&self, name: &'static str) -> UsageError {
        UsageError::MissingArgument {
            command: self.spec.name,
            usage: self.spec.usage_with_example(),
            name,
            commented: false,
            others: self.spec.other_commands(),
        }
    }

    /// Returns the error for an argument that the command does not take. `rest` are the arguments
    /// after it.
    pub(super) fn extra(
        &self,
        word: Vec<u8>,
        rest: impl IntoIterator<Item = Vec<u8>>,
    ) -> UsageError {
        let Spec { name: command, arguments, .. } = *self.spec;
        let typed = escape::abbreviated(&word);
        let all: Vec<_> = self.arguments.iter().cloned().chain([word]).chain(rest).collect();
        let words: Vec<_> =
            all.iter().map(|bytes| Word { bytes: bytes.clone(), quoted: true }).collect();

        let hint = match arguments.last().map(|last| last.kind) {
            _ if let Some(line) = suggest::translate(command, &words) => {
                format!("did you mean `{}`?", escape::abbreviated(line.as_bytes()))
            }
            _ if command == "get" => "use `mget` for several keys, or quote the key".to_owned(),
            Some(ArgKind::Value)
                if self.spec.takes(ArgKind::Key) && all.len() > arguments.len() =>
            {
                let value = all[arguments.len() - 1..].join(&b' ');
                format!(
                    "quote the value: {}",
                    escape::abbreviated(escape::quoted(&value).as_bytes())
                )
            }
            Some(ArgKind::Key | ArgKind::Path) => {
                format!("quote a name with spaces, or see `help {command}`")
            }
            _ => {
                see_also(format!("usage: {}", self.spec.short_usage()), &self.spec.other_commands())
            }
        };
        UsageError::ExtraArgument { command, typed, hint }
    }

    /// Returns the error for a word that is not of this kind.
    pub(super) fn invalid(&self, word: &[u8], kind: ArgKind) -> UsageError {
        UsageError::BadArgument {
            command: self.spec.name,
            usage: self.spec.short_usage(),
            typed: escape::abbreviated(word),
            expected: kind.name(),
            others: self.spec.other_commands(),
        }
    }

    pub(super) fn bad_flag(&self, flag: &'static str, problem: &'static str) -> UsageError {
        UsageError::BadFlag { command: self.spec.name, flag, problem }
    }
}

/// Joins the nodes of a list into one word with commas, which the user may also type. The list is
/// the first argument, and leaves one word for each further argument.
fn join_nodes(words: &mut Vec<Vec<u8>>, spec: &Spec) {
    let end = words.len().saturating_sub(spec.arguments.len() - 1);
    if end > 1 {
        let list = words[..end].join(&b',');
        words.splice(..end, [list]);
    }
}

/// Converts a validated word. Only keys and values may be invalid UTF-8, and they stay as bytes.
fn into_text(word: Vec<u8>) -> String {
    String::from_utf8(word).unwrap_or_default()
}
