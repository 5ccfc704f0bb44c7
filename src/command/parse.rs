//! Builds a [`Command`] from the words of a statement, or guesses which command was meant.

use std::path::PathBuf;

use super::grammar::{self, ArgKind, Args, Command, Effect, Need, Spec};
use super::split::{self, Statement, Word, joined};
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
                usage: spec.short_usage(),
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

/// Returns the error for an unknown command, with guesses at the line that was meant.
fn unknown_command(word: &Word, arguments: &[Word]) -> UsageError {
    let typed = escape::abbreviated(&word.bytes);
    if SUBCOMMANDS.contains(&typed.as_str()) {
        return shell_command(typed.clone(), &format!("{typed} {}", joined(arguments)));
    }
    let names_command = arguments.first().and_then(spec_named).is_some();
    if typed == "kvsim" && !names_command {
        return shell_command(typed, &joined(arguments));
    }

    let (lines, similar) = guess(&typed, arguments);
    let lines = lines.iter().map(|line| line.trim_end().to_owned());
    let guesses = lines.filter(|line| parse_guess(line).is_some()).collect();
    UsageError::UnknownCommand { typed, guesses, similar }
}

/// Returns the lines that the unknown command `typed` may mean, the best first, and the most
/// similar command. The lines may be invalid.
fn guess(typed: &str, arguments: &[Word]) -> (Vec<String>, Option<&'static str>) {
    let rest = joined(arguments);
    let mut lines: Vec<String> = suggest::translate(typed, arguments).into_iter().collect();
    let similar = match suggest::synonym(typed) {
        Some(command) => Some(command),
        // Its arguments would mean something else to the counterpart.
        None if let Some(command) = suggest::counterpart(typed) => return (lines, Some(command)),
        None if let Some(setting) = settings::find(typed) => {
            return (vec![format!("config {} {rest}", setting.name)], Some("config"));
        }
        None if topics::find(typed).is_some() => return (vec![format!("help {typed}")], None),
        None => grammar::nearest(typed),
    };

    if let Some(command) = similar {
        // `add node node4` becomes `addnode node4`: the word `node` is part of the command already.
        let without_node = rest.strip_prefix("node ").filter(|_| command.ends_with("node"));
        lines.push(format!("{command} {}", without_node.unwrap_or(&rest)));
    }

    // The command may come second, as in `stop clients`, `list nodes` and `kvsim get apple`.
    let second = arguments.first().and_then(spec_named);
    if let Some(spec) = second {
        let swapped = format!("{rest} {typed}");
        let is_swapped = spec.takes(ArgKind::Clients) && parse_guess(&swapped).is_some();
        lines.push(if is_swapped { swapped } else { rest });
    }

    let similar = similar.or(second.map(|spec| spec.name));
    lines.extend(similar.map(str::to_owned));
    (lines, similar)
}

/// Returns the command of a guessed line, or `None` if the line is invalid or too long to offer.
pub(crate) fn parse_guess(line: &str) -> Option<ParsedCommand> {
    if line.len() > MAX_REPEATED {
        return None;
    }
    parse(split::statements(line.as_bytes()).ok()?.next()?.ok()?).ok()
}

/// Returns the error for a command of the shell. `arguments` are the words after `kvsim`.
fn shell_command(typed: String, arguments: &str) -> UsageError {
    let arguments = if arguments.len() <= MAX_REPEATED { arguments } else { ".." };
    UsageError::ShellCommand { typed, line: format!("kvsim {arguments}").trim_end().to_owned() }
}

/// The longest line that a suggestion repeats.
const MAX_REPEATED: usize = 60;

/// Subcommands of the program that the prompt does not have, and that resemble none of its
/// commands.
const SUBCOMMANDS: [&str; 2] = ["ui", "guide"];

#[cfg(test)]
mod tests;
