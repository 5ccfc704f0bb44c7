//! Command errors: invalid usage (E401), file errors (E402), and errors from the cluster.

use std::{fmt, io};

use kvsim_core::ring::unclamped_vnodes;
use kvsim_core::types::prose::{first_names, is_or_are};
use kvsim_core::types::{Diagnostic, ErrorCode, error_with_diagnostic};
use kvsim_sim::api::Error;

use super::numbers::counted;
use super::settings::Conflict;
use super::{Hints, passwords};

/// E401: a line is not a valid command. Nothing was changed.
///
/// A field `typed` holds the user's input, escaped and usually abbreviated. `usage` is the
/// part of the command's syntax that the error concerns.
#[derive(Clone, Debug)]
pub enum UsageError {
    /// The browser page, a lesson or an exercise does not allow the command.
    NotHere { command: &'static str, place: &'static str, instead: String },
    /// The moves of an exercise would run more than this many events.
    OverBudget { events: u64 },
    /// No command has this name.
    UnknownCommand { typed: String, hint: String },
    /// A shell command was typed at the prompt. `line` is its shell form.
    ShellCommand { typed: String, line: String },
    /// Nothing in the index fits this word.
    UnknownTopic { typed: String, nearest: Option<&'static str> },
    /// An argument is missing. `commented` is true if a comment ended the statement.
    MissingArgument {
        command: &'static str,
        usage: String,
        name: &'static str,
        commented: bool,
        others: Option<String>,
    },
    /// There are too many arguments.
    ExtraArgument { command: &'static str, typed: String, hint: String },
    /// An argument, or the value of a flag, is of the wrong kind.
    BadArgument {
        command: &'static str,
        usage: String,
        typed: String,
        expected: &'static str,
        others: Option<String>,
    },
    /// A latency distribution is malformed. `at` counts characters from 1.
    BadLatency { typed: String, at: usize, expected: &'static str },
    /// The value of a flag or a setting is wrong, or conflicts with another.
    BadSetting { command: &'static str, problem: String, hint: String },
    /// The command has no such flag.
    UnknownFlag {
        command: &'static str,
        typed: String,
        nearest: Option<&'static str>,
        others: Option<String>,
    },
    /// A flag lacks its value, has a value that it does not take, is repeated, or conflicts with
    /// another.
    BadFlag { command: &'static str, flag: &'static str, problem: &'static str },
    /// A quote is not closed.
    UnclosedQuote { quote: char },
    /// Text follows a closing quote without a space.
    TextAfterQuote { quote: char },
    /// A backslash in double quotes begins no known escape.
    UnknownEscape { typed: String },
    /// A file name contains a control character, probably from an escape such as `\n`.
    EscapeInPath { typed: String },
    /// A partition with one side names every node.
    NoOtherSide,
    /// The line is longer than `max` bytes.
    LineTooLong { max: usize },
    /// A statement has more than `max` words.
    TooManyWords { max: usize },
    /// `clients stop` found no running clients.
    NoClients,
    /// `clear --data` or `reset` lacks `--yes`, and there is no terminal to ask at. `form` is the
    /// command with the flag that makes it destructive.
    NotConfirmed { command: &'static str, form: &'static str },
    /// `remove` names a node, but it is an alias of `del` and deletes keys. `is_guest` is set on an
    /// external etcd, Valkey or Redis cluster, where the hint does not offer `removenode`.
    NodeOrKey { name: String, is_guest: bool },
    /// No transaction is current, or none has this `name`. `open` lists the open ones.
    /// `indeterminate` names a transaction that the user may mean, whose commit had an unknown
    /// outcome.
    NoTransaction { name: Option<String>, open: Vec<String>, indeterminate: Option<String> },
    /// `begin` names a transaction that is open.
    TransactionExists { name: String },
    /// The command names a transaction that is still committing, because Ctrl-C or `goto` has
    /// stopped its `commit` halfway.
    CommitInFlight { name: String },
    /// `back` was asked to undo more changes than the session has made.
    NothingToUndo { requested: usize, available: usize },
    /// `redo` was asked for more changes than are undone.
    NothingToRedo { requested: usize, available: usize },
    /// The weight gives a node no token, or too many. A node of weight 1 has `vnodes` tokens.
    BadWeight { weight: f64, tokens: f64, vnodes: u16 },
}

error_with_diagnostic!(UsageError);

impl From<Conflict> for UsageError {
    fn from(conflict: Conflict) -> UsageError {
        let (problem, hint) = match &conflict {
            Conflict::NoCapacity(name) => (
                format!("`{name}` needs a capacity, because without one no request waits"),
                "set one first, such as `config capacity 1000`",
            ),
            Conflict::NodeCount { .. } => {
                (conflict.describe(""), "choose other zones first, such as `config zones 1`")
            }
            Conflict::TooManyNodes(_) => (conflict.describe(""), "choose smaller zones"),
        };
        UsageError::BadSetting { command: "config", problem, hint: hint.to_owned() }
    }
}

impl UsageError {
    /// Returns E401 unless `weight` times `vnodes` rounds to a valid number of virtual nodes.
    pub(crate) fn check_weight(weight: f64, vnodes: u16) -> Result<(), UsageError> {
        let tokens = unclamped_vnodes(vnodes, weight);
        let is_valid = (1.0..=f64::from(kvsim_core::types::MAX_VNODES)).contains(&tokens);
        if is_valid { Ok(()) } else { Err(UsageError::BadWeight { weight, tokens, vnodes }) }
    }

    /// Returns the name of the command, or what was typed if it is unknown. `None` if the line
    /// could not be split, or if the error does not tell which command failed.
    pub(crate) fn command(&self) -> Option<&str> {
        match self {
            Self::UnknownCommand { typed, .. } | Self::ShellCommand { typed, .. } => Some(typed),
            Self::UnknownTopic { .. } => Some("help"),
            Self::MissingArgument { command, .. }
            | Self::ExtraArgument { command, .. }
            | Self::BadArgument { command, .. }
            | Self::UnknownFlag { command, .. }
            | Self::BadFlag { command, .. }
            | Self::NotHere { command, .. }
            | Self::NotConfirmed { command, .. }
            | Self::BadSetting { command, .. } => Some(command),
            Self::NoClients => Some("clients"),
            Self::NodeOrKey { .. } => Some("del"),
            Self::BadWeight { .. } => Some("addnode"),
            Self::NothingToUndo { .. } => Some("back"),
            Self::NothingToRedo { .. } => Some("redo"),
            Self::BadLatency { .. } => Some("latency"),
            Self::NoOtherSide => Some("partition"),
            Self::TransactionExists { .. } => Some("begin"),
            Self::UnknownEscape { .. }
            | Self::OverBudget { .. }
            | Self::NoTransaction { .. }
            | Self::CommitInFlight { .. } => None,
            Self::UnclosedQuote { .. }
            | Self::TextAfterQuote { .. }
            | Self::EscapeInPath { .. }
            | Self::LineTooLong { .. }
            | Self::TooManyWords { .. } => None,
        }
    }

    /// Describes the error for a user.
    #[expect(clippy::too_many_lines, reason = "one arm for each variant")]
    pub(crate) fn diagnostic(&self) -> Diagnostic {
        let error = |message: String| Diagnostic::new(ErrorCode::Usage, message);
        match self {
            Self::NotHere { command, place, instead } => {
                error(format!("`{command}` is not allowed in {place}")).hint(instead.to_owned())
            }
            Self::OverBudget { events } => {
                let budget = counted(*events, "event");
                error(format!("this would exceed the exercise's budget of {budget}"))
                    .unchanged()
                    .hint("wait less, or use fewer clients or keys; `back` refunds a move")
            }
            Self::UnknownCommand { typed, hint } => {
                error(format!("unknown command '{typed}'")).hint(hint)
            }
            Self::ShellCommand { typed, line } => {
                error(format!("'{typed}' is a command for your shell, not for this prompt"))
                    .hint(format!("run `{line}` in your shell"))
            }
            Self::UnknownTopic { typed, nearest } => {
                let command = nearest.map(|subject| format!("help {subject}"));
                error(format!("there is no help for '{typed}'"))
                    .hint(did_you_mean(command.as_deref(), other_help(typed)))
            }
            Self::MissingArgument { command, usage, name, commented, others } => {
                error(format!("`{command}` needs {name}"))
                    .hint(see_also(format!("usage: {usage}{}", comment_hint(*commented)), others))
            }
            Self::ExtraArgument { command, typed, hint } => {
                error(format!("`{command}` does not take '{typed}'")).hint(hint)
            }
            Self::BadArgument { usage, typed, expected, others, .. } => {
                error(format!("'{typed}' is not {expected}"))
                    .hint(see_also(format!("usage: {usage}"), others))
            }
            Self::BadLatency { typed, at, expected } => {
                error(format!("'{typed}' is not a latency: expected {expected} at character {at}"))
                    .hint("try `latency 20ms`, or `help latency`; `slow ID Nx` slows one node")
            }
            Self::NoClients => {
                error("no clients are running".to_owned()).hint("start some with `clients`")
            }
            Self::BadSetting { problem, hint, .. } => error(problem.clone()).hint(hint),
            Self::UnknownFlag { command, typed, nearest, others } => {
                let otherwise = format!("see `help {command}`, or quote the word if it is a value");
                error(format!("`{command}` has no flag '{typed}'"))
                    .hint(did_you_mean(*nearest, &see_also(otherwise, others)))
            }
            Self::BadFlag { command, flag, problem } => {
                error(format!("`{flag}` {problem}")).hint(format!("see `help {command}`"))
            }
            Self::UnclosedQuote { quote } => {
                error(format!("a {} is not closed, so the line was not run", quote_name(*quote)))
                    .hint(format!("close it, or put the word in {}", other_quotes(*quote)))
            }
            Self::TextAfterQuote { quote } => error(format!(
                "text follows a closing {}, so the line was not run",
                quote_name(*quote)
            ))
            .hint("add a space after the quote, or quote the whole word"),
            Self::UnknownEscape { typed } => {
                error(format!("'{typed}' is not a known escape, so the line was not run"))
                    .hint("write a backslash as `\\\\`, or use single quotes")
            }
            Self::EscapeInPath { typed } => {
                error(format!("the file name '{typed}' contains a control character"))
                    .hint("put the path in single quotes, which keep backslashes as they are")
            }
            // Suggesting `begin` could make the user apply the transaction twice.
            Self::NoTransaction { indeterminate: Some(name), .. } => {
                error(format!("{name} has ended, and may or may not have committed"))
                    .hint(format!("retry with `commit {name}`, because `begin` could run it twice"))
            }
            Self::NoTransaction { name, open, .. } => no_transaction(name.as_deref(), open),
            Self::TransactionExists { name } => {
                error(format!("the transaction '{name}' is already open"))
                    .hint(format!("choose another name, or continue it with `switch {name}`"))
            }
            Self::CommitInFlight { name } => {
                error(format!("the commit of '{name}' is still in flight"))
                    .hint("run `advance 3s` to wait for its result")
            }
            Self::NoOtherSide => error("the partition has no node on its other side".to_owned())
                .hint("name fewer nodes"),
            Self::LineTooLong { max } => error(format!(
                "the line is longer than {}, so it was not run",
                counted(*max as u64, "byte")
            ))
            .hint("use `load FILE` to read large values from a file"),
            Self::TooManyWords { max } => error(format!(
                "a command has more than {}, so the line was not run",
                counted(*max as u64, "word")
            ))
            .hint("use `load FILE` to read many keys from a file"),
            Self::NotConfirmed { form, .. } => {
                error(format!("`{form}` deletes every key, so it needs confirmation"))
                    .unchanged()
                    .hint(format!("confirm with `{form} --yes`"))
            }
            Self::NodeOrKey { name, is_guest } => {
                let removal = if *is_guest {
                    String::new()
                } else {
                    format!("`removenode {name}` to remove the node, or ")
                };
                error(format!("{name} is a node, but `remove` deletes keys"))
                    .unchanged()
                    .hint(format!("use {removal}`del {name}` to delete the key"))
            }
            Self::NothingToUndo { available: 0, .. } => {
                error("there is nothing to undo".to_owned())
                    .hint("`back` undoes commands of this session, such as `put` and `kill`")
            }
            Self::NothingToUndo { requested, available } => error(format!(
                "cannot undo {requested} changes, because this session has made only {available}"
            ))
            .hint(format!("`back {available}` returns to the start of the session")),
            Self::NothingToRedo { available: 0, .. } => {
                error("there is nothing to redo".to_owned())
                    .hint("`redo` works after `back` or `goto`, until you make a new change")
            }
            Self::NothingToRedo { requested, available } => error(format!(
                "cannot redo {requested} changes, because you have undone only {available}"
            ))
            .hint(format!("run `redo {available}`")),
            Self::BadWeight { weight, tokens, vnodes } => error(format!(
                "weight {weight} gives {tokens} virtual nodes, because weight 1 gives {vnodes}"
            ))
            .hint(format!(
                "choose a weight that gives 1 to {}",
                counted(kvsim_core::types::MAX_VNODES.into(), "virtual node")
            )),
        }
    }
}

/// Any failure of a command.
#[derive(Debug)]
pub enum CommandError {
    /// E401: the command was not understood.
    Usage(UsageError),
    /// The cluster refused the command, or failed to execute it.
    Cluster { error: Box<Error>, hint: Option<String> },
    /// The session refused the command, or a transaction has failed.
    Session(Diagnostic),
    /// E402: a file could not be read or written. `path` is escaped. In the message,
    /// `consequence` follows the word "so".
    File { path: String, problem: String, consequence: String, remedy: &'static str },
    /// The put for `line` (1-based) of a `load` failed. Earlier lines have stored `keys` keys, and
    /// later ones up to `last_sent` may have been written.
    Load { path: String, line: u64, keys: u64, last_sent: u64, cause: Box<Diagnostic> },
    /// The put for the key with this `number` in a `fill` failed. Later keys up to `last_sent` may
    /// have been written.
    Fill { number: u64, last_sent: u64, cause: Box<Diagnostic> },
    /// E142: the replay that `action` needs is not possible. The session is unchanged.
    CannotReplay { action: &'static str, why: String, remedy: String },
    /// E142: the disk failed while an undo was replacing the files. The session accepts no more
    /// commands.
    UndoFailed { why: String },
    /// E147: the command came over the network, and would open a file on the server.
    OpensFile { command: &'static str, instead: &'static str },
    /// The user interrupted the command. `detail` continues the sentence "`load` stopped" with the
    /// resulting state, so it begins with a space or punctuation.
    Stopped { work: Work, detail: String },
    /// The user interrupted a command on a real store, and the diagnostic says what has taken
    /// effect or still may.
    StoppedPartway(Diagnostic),
    /// The response could not be written: the reader is gone, or the disk is full.
    Output(io::Error),
}

error_with_diagnostic!(CommandError, Usage(UsageError), Session(Diagnostic), Output(io::Error));

/// Gives the error a hint that does not depend on the state of the cluster.
impl From<Error> for CommandError {
    fn from(error: Error) -> CommandError {
        CommandError::with_hints(error, &Hints::PROMPT)
    }
}

impl CommandError {
    /// Returns an error of the cluster with the hint that suits its circumstances.
    pub(crate) fn with_hints(error: Error, hints: &Hints) -> CommandError {
        CommandError::Cluster { hint: hints.hint(&error), error: Box::new(error) }
    }

    pub(crate) fn set_hint(&mut self, new_hint: Option<&str>) {
        let new_hint = new_hint.map(str::to_owned);
        match self {
            CommandError::Cluster { hint, .. } => *hint = new_hint,
            _ => *self = CommandError::Session(Diagnostic { hint: new_hint, ..self.diagnostic() }),
        }
    }

    /// Returns the error of the cluster, if that is what failed.
    pub fn cluster_error(&self) -> Option<&Error> {
        if let CommandError::Cluster { error, .. } = self { Some(error) } else { None }
    }

    /// Returns E402 for the file `path`, which must be escaped.
    pub(crate) fn file(
        path: &str,
        problem: &str,
        consequence: &str,
        remedy: &'static str,
    ) -> CommandError {
        CommandError::File {
            path: path.to_owned(),
            problem: problem.to_owned(),
            consequence: consequence.to_owned(),
            remedy,
        }
    }

    /// Returns the error for an interrupted command: see [`CommandError::Stopped`].
    pub(crate) fn stopped(command: &'static str, detail: impl Into<String>) -> CommandError {
        CommandError::Stopped { work: Work::Command(command), detail: detail.into() }
    }

    /// Returns the error for work that was interrupted before it had any effect.
    pub(crate) fn stopped_unchanged(work: Work) -> CommandError {
        CommandError::Stopped { work, detail: "; nothing was changed".to_owned() }
    }

    /// Returns the code that users search for. A plain interruption and a broken output have
    /// none.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            CommandError::Usage(_) => Some(ErrorCode::Usage),
            CommandError::Cluster { error, .. } => Some(error.code()),
            CommandError::Session(diagnostic) | CommandError::StoppedPartway(diagnostic) => {
                diagnostic.code
            }
            CommandError::Load { cause, .. } | CommandError::Fill { cause, .. } => cause.code,
            CommandError::File { .. } => Some(ErrorCode::File),
            CommandError::CannotReplay { .. } | CommandError::UndoFailed { .. } => {
                Some(ErrorCode::CannotUndo)
            }
            CommandError::OpensFile { .. } => Some(ErrorCode::Unsupported),
            CommandError::Stopped { .. } | CommandError::Output(_) => None,
        }
    }

    /// Describes the error for a user.
    pub fn diagnostic(&self) -> Diagnostic {
        match self {
            Self::Usage(inner) => {
                let diagnostic = inner.diagnostic();
                let message = passwords::hidden(&diagnostic.message);
                let hint = diagnostic.hint.as_deref().map(passwords::hidden);
                Diagnostic { message, hint, ..diagnostic }
            }
            Self::Cluster { error, hint } => {
                Diagnostic { hint: hint.clone(), ..error.diagnostic() }
            }
            Self::Session(diagnostic) | Self::StoppedPartway(diagnostic) => diagnostic.clone(),
            Self::File { path, problem, consequence, remedy } => {
                let path = passwords::hidden(path);
                Diagnostic::new(ErrorCode::File, format!("{path}: {problem}, so {consequence}"))
                    .hint(remedy.to_owned())
            }
            // The earlier keys were written, so these must not say that nothing was changed.
            Self::Load { path, line, keys, last_sent, cause } => {
                let mut written = Vec::new();
                if *keys > 0 {
                    written.push(keys_loaded(*keys));
                }
                if last_sent > line {
                    written.push(format!("lines up to {last_sent} may have been loaded"));
                }
                let written = in_parentheses(&written);
                let place = format!("`load` stopped at line {line} of {path}{written}");
                cause.clone().unchanged_if(false).context(place)
            }
            Self::Fill { number, last_sent, cause } => {
                let mut written = Vec::new();
                if last_sent > number {
                    written.push(format!("keys up to key{last_sent} may have been written"));
                }
                let place = format!("`fill` stopped at key{number}{}", in_parentheses(&written));
                cause.clone().unchanged_if(false).context(place)
            }
            Self::CannotReplay { action, why, remedy } => {
                Diagnostic::new(ErrorCode::CannotUndo, format!("cannot {action}: {why}"))
                    .unchanged()
                    .hint(remedy)
            }
            Self::UndoFailed { why } => Diagnostic::new(
                ErrorCode::CannotUndo,
                format!("the disk failed while the files were being replaced: {why}"),
            )
            .hint("restart kvsim to recover either the old or the new state"),
            Self::OpensFile { command, instead } => Diagnostic::new(
                ErrorCode::Unsupported,
                format!("`{command}` is not allowed over the network, because it opens a file"),
            )
            .hint(instead.to_owned()),
            Self::Stopped { work, detail } => {
                Diagnostic::new(None, format!("{work} stopped{detail}"))
            }
            Self::Output(error) => {
                Diagnostic::new(None, format!("cannot write the output: {error}"))
            }
        }
    }
}

/// What Ctrl-C has stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Work {
    /// The command of this name.
    Command(&'static str),
    /// A command whose name is not known where it stops.
    UnnamedCommand,
    /// A replay of the session.
    Replay,
    /// The grading of an answer.
    Grading,
}

impl fmt::Display for Work {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Work::Command(name) => write!(f, "`{name}`"),
            Work::UnnamedCommand => f.write_str("the command"),
            Work::Replay => f.write_str("the replay"),
            Work::Grading => f.write_str("the grading"),
        }
    }
}

fn in_parentheses(remarks: &[String]) -> String {
    if remarks.is_empty() { String::new() } else { format!(" ({})", remarks.join(", and ")) }
}

/// Returns a phrase such as `3 keys were loaded`.
pub(super) fn keys_loaded(keys: u64) -> String {
    format!("{} {} loaded", counted(keys, "key"), if keys == 1 { "was" } else { "were" })
}

/// Returns the start of a sentence such as "only the first 3 lines are run", without its last word.
pub(crate) fn lines_are(count: u64) -> String {
    match count {
        0 => "no lines are".to_owned(),
        1 => "only the first line is".to_owned(),
        count => format!("only the first {count} lines are"),
    }
}

/// Returns the hint for an unknown help topic that resembles no known one.
fn other_help(typed: &str) -> &'static str {
    if typed.to_ascii_uppercase().starts_with("KV-E") {
        "run `kvsim guide errors` in your shell"
    } else {
        "type `help all` to list the commands and terms"
    }
}

/// Adds the `others`, the commands that a user may have wanted instead, to a hint.
pub(super) fn see_also(hint: String, others: &Option<String>) -> String {
    match others {
        Some(others) => format!("{hint}; see also {others}"),
        None => hint,
    }
}

fn did_you_mean(nearest: Option<&str>, otherwise: &str) -> String {
    match nearest {
        Some(name) => format!("did you mean `{name}`?"),
        None => otherwise.to_owned(),
    }
}

fn no_transaction(name: Option<&str>, open: &[String]) -> Diagnostic {
    let message = match name {
        Some(name) => format!("no open transaction is called '{name}'"),
        None => "you are not in a transaction".to_owned(),
    };
    let hint = match open {
        [] => "start one with `begin`".to_owned(),
        open => format!("{} {} open", first_names(open, 8), is_or_are(open.len())),
    };
    Diagnostic::new(ErrorCode::Usage, message).hint(hint)
}

fn comment_hint(commented: bool) -> &'static str {
    if commented { " (`#` begins a comment unless you quote it)" } else { "" }
}

fn other_quotes(quote: char) -> &'static str {
    if quote == '"' { "single quotes" } else { "double quotes" }
}

fn quote_name(quote: char) -> &'static str {
    if quote == '"' { "double quote (\")" } else { "single quote (')" }
}
