//! Builds a [`Command`] from the words of a statement, or guesses which command was meant.

use std::path::PathBuf;

use super::grammar::{self, ArgKind, Args, Command, Effect, Need, Spec};
use super::split::{Statement, Word, joined};
use super::{UsageError, escape, settings, suggest, topics};

/// A command with its specification.
#[derive(Clone, Debug)]
pub struct ParsedCommand {
    /// The specification. JSON shows its name.
    pub spec: &'static Spec,
    pub command: Command,
    /// The effect of this form of the command: `consistency` without a level changes nothing.
    pub effect: Effect,
    /// The files that the command names.
    pub files: Vec<PathBuf>,
}

impl ParsedCommand {
    /// Returns true if the command opens a file that it names. Only a local user may run such a
    /// command.
    pub(crate) fn opens_file(&self) -> bool {
        !self.files.is_empty()
    }
}

/// Parses one statement.
///
/// # Errors
/// Fails if the command is unknown, or its arguments do not match its specification.
pub fn parse(Statement { mut words, commented }: Statement) -> Result<ParsedCommand, UsageError> {
    let name = if words.is_empty() { Word::default() } else { words.remove(0) };
    let spec = spec_named(&name).ok_or_else(|| unknown_command(&name, &words))?;

    // A topic is one argument, but may have several words: `help stale read`.
    if spec.takes(ArgKind::Command) && words.len() > 1 {
        let topic = words.into_iter().map(|word| word.bytes).collect::<Vec<_>>().join(&b' ');
        words = vec![Word { bytes: topic, quoted: true }];
    }

    // So is the command that `watch` repeats. Its flags are its own.
    if spec.takes(ArgKind::Look) && !words.is_empty() {
        let line = joined(&words);
        if !only_looks(Statement { words, commented })? {
            return Err(UsageError::BadArgument {
                command: spec.name,
                usage: spec.usage(),
                typed: escape::abbreviated(line.as_bytes()),
                expected: ArgKind::Look.name(),
            });
        }
        words = vec![Word { bytes: line.into(), quoted: true }];
    }

    let mut args = Args::read(spec, words, commented)?;
    let command = (spec.build)(&mut args)?;
    Ok(ParsedCommand { spec, command, effect: args.effect, files: args.files })
}

/// Returns true if a statement only looks at the cluster, or the error if it is invalid.
fn only_looks(statement: Statement) -> Result<bool, UsageError> {
    // Checking the name first keeps `watch watch watch ..` from recursing.
    let spec = statement.words.first().and_then(spec_named);
    if spec.is_some_and(|spec| spec.need == Need::Session) {
        return Ok(false);
    }
    let ParsedCommand { command, effect, .. } = parse(statement)?;
    Ok(effect == Effect::Looks && !matches!(command, Command::Session(_)))
}

fn spec_named(name: &Word) -> Option<&'static Spec> {
    str::from_utf8(&name.bytes).ok().and_then(grammar::find)
}

/// Returns the error for an unknown command. It suggests a synonym, a help topic or a similar name.
fn unknown_command(typed: &Word, arguments: &[Word]) -> UsageError {
    let typed = escape::abbreviated(&typed.bytes);
    if typed == "kvsim" || SUBCOMMANDS.contains(&typed.as_str()) {
        return shell_command(typed, arguments);
    }

    let suggestion = suggest_line(&typed, arguments);
    UsageError::UnknownCommand { typed, suggestion }
}

/// Guesses the line that the user meant by the unknown command `typed`.
fn suggest_line(typed: &str, arguments: &[Word]) -> Option<String> {
    // A Redis command is translated with its arguments, up to the first one that is too long.
    let words = arguments.iter().map(|word| word.as_typed().into_owned());
    let short_words: Vec<String> = words.take_while(|word| word.len() <= MAX_REPEATED).collect();
    if let Some(line) = suggest::from_redis(typed, &short_words) {
        return Some(line);
    }

    let command = match suggest::synonym(typed) {
        Some(command) => command,
        None if let Some(setting) = settings::find(typed) => {
            let name = Word { bytes: setting.name.into(), quoted: false };
            return Some(with_arguments("config", std::iter::once(name).chain(arguments.to_vec())));
        }
        None if topics::find(typed).is_some() => return Some(format!("help {typed}")),
        None => grammar::nearest(typed)?,
    };

    // `add node node4` becomes `addnode node4`: the word `node` is part of the command already.
    let arguments =
        arguments.iter().skip_while(|word| command.ends_with("node") && word.bytes == b"node");
    Some(with_arguments(command, arguments.cloned()))
}

/// Returns `command` with the `arguments`, or only its name if that line is long or would not
/// parse.
fn with_arguments(command: &str, arguments: impl Iterator<Item = Word>) -> String {
    let name = Word { bytes: command.into(), quoted: false };
    let words: Vec<Word> = std::iter::once(name).chain(arguments).collect();
    let line = joined(&words);
    if line.len() <= MAX_REPEATED && parse(Statement { words, commented: false }).is_ok() {
        line
    } else {
        command.to_owned()
    }
}

/// Returns the error for `ui` or `kvsim ..`, suggesting the equivalent prompt command if there is
/// one.
fn shell_command(typed: String, arguments: &[Word]) -> UsageError {
    // The words that follow `kvsim` in a shell.
    let mut words = Vec::new();
    if typed != "kvsim" {
        words.push(Word { bytes: typed.clone().into(), quoted: false });
    }
    words.extend_from_slice(arguments);

    if let Some((first, rest)) = words.split_first() {
        let command = first.as_typed();
        if grammar::find(&command).is_some() {
            let suggestion = Some(with_arguments(&command, rest.iter().cloned()));
            return UsageError::UnknownCommand { typed, suggestion };
        }
    }

    let line = joined(&words);
    let line = if line.len() <= MAX_REPEATED { &line } else { ".." };
    UsageError::ShellCommand { typed, line: format!("kvsim {line}").trim_end().to_owned() }
}

/// The longest line that a suggestion repeats.
const MAX_REPEATED: usize = 60;

/// Subcommands of the program that the prompt does not have, and that resemble none of its
/// commands.
const SUBCOMMANDS: [&str; 2] = ["ui", "guide"];

#[cfg(test)]
mod tests;
