//! Builds a [`Command`] from the words of a statement, or guesses which command was meant.

use std::path::PathBuf;

use super::grammar::{self, ArgKind, Args, Command, Effect, Need, Spec};
use super::index::{self, Entry, HelpSubject};
use super::split::{self, Statement, Word, joined};
use super::{UsageError, escape, settings, suggest};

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

    // A topic is one argument, but may have several words, or be a flag: `help stale read`.
    if spec.takes(ArgKind::Command) && !words.is_empty() {
        let topic = words.into_iter().map(|word| word.bytes).collect::<Vec<_>>().join(&b' ');
        if !str::from_utf8(&topic).is_ok_and(|topic| HelpSubject::find(topic).is_some()) {
            return Err(unknown_topic(&topic));
        }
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
                others: None,
            });
        }
        words = vec![Word { bytes: line.into(), quoted: true }];
    }

    let mut args = Args::read(spec, words, commented).map_err(with_matches_for_setting)?;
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
    Ok(effect == Effect::Looks
        && !matches!(command, Command::Console(_) | Command::Journal(_) | Command::CheckHistory))
}

fn spec_named(name: &Word) -> Option<&'static Spec> {
    str::from_utf8(&name.bytes).ok().and_then(grammar::find)
}

/// Returns the error for a word that `help` cannot find.
pub(crate) fn unknown_topic(word: &[u8]) -> UsageError {
    let typed = escape::abbreviated(word);
    UsageError::UnknownTopic { nearest: suggest::nearest(&typed, index::names()), typed }
}

/// If a word is no setting, names what it may be instead, such as a flag of `clients`.
fn with_matches_for_setting(mut error: UsageError) -> UsageError {
    if let UsageError::BadArgument { typed, expected, others, .. } = &mut error
        && *expected == ArgKind::Setting.name()
        && let Some(matches) = usages(&index::search(typed))
    {
        *others = Some(matches);
    }
    error
}

/// Returns what to type for each of the `entries`, as a phrase.
fn usages(entries: &[&Entry]) -> Option<String> {
    let usages: Vec<String> = entries.iter().map(|entry| format!("`{}`", entry.usage)).collect();
    if usages.is_empty() { None } else { Some(usages.join(" or ")) }
}

/// Returns the error for an unknown command, with a guess at what was meant.
fn unknown_command(word: &Word, arguments: &[Word]) -> UsageError {
    let typed = escape::abbreviated(&word.bytes);
    if SUBCOMMANDS.contains(&typed.as_str()) {
        return shell_command(typed.clone(), &format!("{typed} {}", joined(arguments)));
    }
    let names_command = arguments.first().and_then(spec_named).is_some();
    if typed == "kvsim" && !names_command {
        return shell_command(typed, &joined(arguments));
    }

    let hint = guess(&typed, arguments).unwrap_or("type `help` to list the commands".to_owned());
    UsageError::UnknownCommand { typed, hint }
}

/// Returns a hint at what the unknown command `typed` may mean.
fn guess(typed: &str, arguments: &[Word]) -> Option<String> {
    let did_you_mean = |line: &str| Some(format!("did you mean `{}`?", line.trim_end()));
    let rest = joined(arguments);
    if let Some(line) = suggest::translate(typed, arguments).filter(|line| is_valid(line)) {
        return did_you_mean(&line);
    }

    let synonym = suggest::synonym(typed);
    if synonym.is_none() {
        // The arguments would mean something else to the counterpart.
        if let Some(template) = suggest::counterpart(typed) {
            return did_you_mean(template);
        }
        if let Some(setting) = settings::find(typed) {
            let line = format!("config {} {rest}", setting.name);
            return did_you_mean(&if is_valid(&line) { line } else { setting.usage() });
        }
    }

    // A word that the help knows is no typo: `delay` is not `del`.
    let found = index::named(typed).map_or_else(|| index::search(typed), |entry| vec![entry]);
    let similar = match found.first().map(|entry| entry.subject) {
        _ if let Some(name) = synonym => grammar::find(name),
        Some(HelpSubject::Command(spec)) => Some(spec),
        Some(_) => None,
        None => grammar::nearest(typed).and_then(grammar::find),
    };

    let mut lines = Vec::new();
    if let Some(Spec { name, .. }) = similar {
        // `add node node4` becomes `addnode node4`: the word `node` is part of the command already.
        let without_node = rest.strip_prefix("node ").filter(|_| name.ends_with("node"));
        lines.push(format!("{name} {}", without_node.unwrap_or(&rest)));
    }
    // The command may come second, as in `stop clients`, `list nodes` and `kvsim get apple`.
    let second = arguments.first().and_then(spec_named);
    if let Some(spec) = second {
        let swapped = format!("{rest} {typed}");
        let line = if spec.takes(ArgKind::Clients) && is_valid(&swapped) { swapped } else { rest };
        // One word may be the name of a node or a key instead, but that is less likely.
        lines.insert(if arguments.len() == 1 { 0 } else { lines.len() }, line);
    }

    if let Some(line) = lines.iter().find(|line| is_valid(line)) {
        return did_you_mean(line);
    }
    if let Some(spec) = second.or(similar) {
        return did_you_mean(&spec.short_usage());
    }
    Some(format!("try {}", usages(&found)?))
}

/// Returns true if a guessed line is a command, and short enough to be offered.
fn is_valid(line: &str) -> bool {
    let first_statement = || split::statements(line.as_bytes()).ok()?.next()?.ok();
    line.len() <= MAX_REPEATED && first_statement().is_some_and(|it| parse(it).is_ok())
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
