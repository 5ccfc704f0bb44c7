//! The errors of commands: bad usage (E401), a bad file (E402), or a refusal by the cluster.
//!
//! Each message says what happened and what changed. The advice follows the last semicolon.

use std::io;

use super::grammar::{self, Spec};
use super::render::{counted, split_hint};
use super::split::{MAX_LINE, MAX_WORDS, Word};
use super::{escape, suggest, topics};
use crate::api::Error;
use crate::api::error::unchanged;

/// E401: a line is not a valid command. Nothing was changed.
///
/// A field `typed` holds the user's input, escaped and usually abbreviated.
#[derive(Clone, Debug, thiserror::Error)]
pub enum UsageError {
    /// The browser page, a lesson or an exercise does not allow the command.
    #[error("KV-E401 {command} is not allowed in {place}; {instead}")]
    NotHere { command: &'static str, place: &'static str, instead: String },
    /// No command has this name. `meant` is the whole line with the command that was probably meant.
    #[error("KV-E401 unknown command '{typed}'; {}", did_you_mean(.meant.as_deref(), "help lists the commands"))]
    UnknownCommand { typed: String, meant: Option<String> },
    /// The line belongs in the shell. `line` is how it reads there.
    #[error("KV-E401 '{typed}' is not a command of this prompt; run it in your shell: {line}")]
    ShellCommand { typed: String, line: String },
    /// Neither a command nor a topic has this name.
    #[error("KV-E401 there is no help for '{typed}'; {}", did_you_mean(*.nearest, other_help(.typed)))]
    UnknownTopic { typed: String, nearest: Option<&'static str> },
    /// An argument is missing. `commented` is true if a comment ended the statement.
    #[error("KV-E401 {} needs {name}; usage: {}{}", .spec.name, .spec.usage(), comment_hint(*.commented))]
    MissingArgument { spec: &'static Spec, name: &'static str, commented: bool },
    /// There are too many arguments.
    #[error("KV-E401 {} does not take '{typed}'; usage: {} (quote arguments that contain spaces)", .spec.name, .spec.usage())]
    ExtraArgument { spec: &'static Spec, typed: String },
    /// An argument, or the value of a flag, is of the wrong kind.
    #[error("KV-E401 {}: '{typed}' is not {expected}; usage: {}", .spec.name, .spec.usage())]
    BadArgument { spec: &'static Spec, typed: String, expected: &'static str },
    /// A latency distribution is malformed. `at` counts characters from 1.
    #[error(
        "KV-E401 latency: '{typed}' is invalid at character {at}: expected {expected}; for example latency uniform:1,3"
    )]
    BadLatency { typed: String, at: usize, expected: &'static str },
    /// A value of a [`Query`](super::Query) is wrong, or conflicts with another. `problem` ends with a hint.
    #[error("KV-E401 {command}: {problem}")]
    BadQuery { command: &'static str, problem: String },
    /// The command has no such flag.
    #[error("KV-E401 {} has no flag '{typed}'; {} (a value that begins with -- goes in quotes, or after --)", .spec.name, did_you_mean(*.nearest, &format!("usage: {}", .spec.usage())))]
    UnknownFlag { spec: &'static Spec, typed: String, nearest: Option<&'static str> },
    /// A flag lacks its value, has a value that it does not take, is repeated, or conflicts with another.
    #[error("KV-E401 {}: {flag} {problem}; usage: {}", .spec.name, .spec.usage())]
    BadFlag { spec: &'static Spec, flag: &'static str, problem: &'static str },
    /// A quote is not closed.
    #[error("KV-E401 a {} is not closed: the line was not run; close it, or put the word in {}", quote_name(*.quote), other_quotes(*.quote))]
    UnclosedQuote { quote: char },
    /// Text follows a closing quote without a space.
    #[error("KV-E401 a closing {} is followed by text: the line was not run; add a space after the quote, or quote the whole word", quote_name(*.quote))]
    TextAfterQuote { quote: char },
    /// A backslash in double quotes begins no known escape.
    #[error(
        "KV-E401 unknown escape {typed} in double quotes: the line was not run; write a backslash as \\\\, or use single quotes"
    )]
    UnknownEscape { typed: String },
    /// A partition with one side names every node.
    #[error("KV-E401 partition: no node is left for the other side; name fewer nodes")]
    NoOtherSide,
    /// The line is longer than [`MAX_LINE`].
    #[error(
        "KV-E401 a line has at most {MAX_LINE} bytes: the line was not run; use load to read large data from a file"
    )]
    LineTooLong,
    /// A statement has more than [`MAX_WORDS`] words.
    #[error(
        "KV-E401 a command has at most {MAX_WORDS} words: the line was not run; use load to read many keys from a file"
    )]
    TooManyWords,
    /// `clear --data` lacks `--yes`, and there is no terminal to ask at.
    #[error("KV-E401 clear --data deletes every key: nothing was changed; in a script, use clear --data --yes")]
    NotConfirmed,
    /// `remove` names a node, but it is an alias of `del` and deletes keys.
    #[error(
        "KV-E401 {name} is a node: nothing was changed; removenode {name} removes the node, del {name} deletes the key"
    )]
    NodeOrKey { name: String },
    /// `back` was asked to undo more changes than there are.
    #[error("KV-E401 {}", too_few_changes(*.asked, *.there))]
    NothingToUndo { asked: usize, there: usize },
    /// The weight gives a node no token, or too many. A node of weight 1 has `vnodes` tokens.
    #[error(
        "KV-E401 weight {weight} times {vnodes} is {tokens} virtual nodes; choose a weight that gives 1 to {}",
        crate::types::MAX_VNODES
    )]
    BadWeight { weight: f64, tokens: f64, vnodes: u16 },
}

impl UsageError {
    /// Returns E401 unless `weight` times `vnodes` rounds to a valid number of virtual nodes.
    pub(crate) fn check_weight(weight: f64, vnodes: u16) -> Result<(), UsageError> {
        let tokens = (weight * f64::from(vnodes)).round();
        let is_valid = (1.0..=f64::from(crate::types::MAX_VNODES)).contains(&tokens);
        if is_valid { Ok(()) } else { Err(UsageError::BadWeight { weight, tokens, vnodes }) }
    }

    /// Returns the error for an unknown command. It suggests a synonym, a help topic or a similar name.
    pub(super) fn unknown_command(typed: &Word, arguments: &[Word]) -> UsageError {
        let typed = escape::abbreviated(&typed.bytes);
        if typed == "kvsim" || SUBCOMMANDS.contains(&typed.as_str()) {
            return UsageError::shell_command(typed, arguments);
        }
        if suggest::synonym(&typed).is_none() && topics::find(&typed).is_some() {
            return UsageError::UnknownCommand { meant: Some(format!("help {typed}")), typed };
        }
        let command = suggest::synonym(&typed).or_else(|| grammar::nearest(&typed));
        let meant = command.map(|command| {
            // add node node4
            let arguments = arguments.iter().skip_while(|word| command.ends_with("node") && word.bytes == b"node");
            let words = arguments.map(|word| escape::word(&word.bytes));
            let line = std::iter::once(command.to_owned()).chain(words).collect::<Vec<_>>().join(" ");
            if line.len() <= MAX_REPEATED { line } else { command.to_owned() }
        });
        UsageError::UnknownCommand { typed, meant }
    }

    /// Returns the error for `ui` or `kvsim ..`. A command that the prompt has too needs no shell.
    fn shell_command(typed: String, arguments: &[Word]) -> UsageError {
        let first = Some(typed.clone()).filter(|typed| typed != "kvsim");
        let words: Vec<_> = first.into_iter().chain(arguments.iter().map(|word| escape::word(&word.bytes))).collect();
        let line = Some(words.join(" ")).filter(|line| line.len() <= MAX_REPEATED).unwrap_or_else(|| "..".to_owned());
        match words.first().and_then(|word| grammar::find(word)) {
            Some(_) => UsageError::UnknownCommand { typed, meant: Some(line) },
            None => UsageError::ShellCommand { typed, line: format!("kvsim {line}").trim_end().to_owned() },
        }
    }

    /// Returns the name of the command, or what was typed if it is unknown. `None` if the line could not be split.
    pub fn command(&self) -> Option<&str> {
        match self {
            Self::UnknownCommand { typed, .. } | Self::ShellCommand { typed, .. } => Some(typed),
            Self::UnknownTopic { .. } => Some("help"),
            Self::MissingArgument { spec, .. }
            | Self::ExtraArgument { spec, .. }
            | Self::BadArgument { spec, .. }
            | Self::UnknownFlag { spec, .. }
            | Self::BadFlag { spec, .. } => Some(spec.name),
            Self::NotHere { command, .. } | Self::BadQuery { command, .. } => Some(command),
            Self::NotConfirmed => Some("clear"),
            Self::NodeOrKey { .. } => Some("del"),
            Self::BadWeight { .. } => Some("addnode"),
            Self::NothingToUndo { .. } => Some("back"),
            Self::BadLatency { .. } => Some("latency"),
            Self::NoOtherSide => Some("partition"),
            Self::UnknownEscape { .. } => None,
            Self::UnclosedQuote { .. } | Self::TextAfterQuote { .. } | Self::LineTooLong | Self::TooManyWords => None,
        }
    }
}

/// Any failure of a command.
#[derive(Debug, thiserror::Error)]
pub enum CommandError {
    /// E401: the command was not understood.
    #[error(transparent)]
    Usage(#[from] UsageError),
    /// The cluster refused the command, or failed to execute it.
    #[error("{}", with_nearest(.0))]
    Cluster(#[from] Error),
    /// E402: a file could not be read or written. `path` is escaped; `changed` says what was done before.
    #[error("KV-E402 {path}: {problem}: {changed}; {remedy}")]
    File { path: String, problem: String, changed: String, remedy: &'static str },
    /// The cluster refused a line of a `load`. Lines count from 1, and the earlier ones are stored.
    #[error("{} line {line} of {path}: {}", .source.code(), with_progress(&message(.source), &lines_are(line.saturating_sub(1))))]
    Load { path: String, line: u64, source: Error },
    /// The cluster refused the key with this `number` in a `fill`. The earlier keys are stored.
    #[error("{} fill stopped at key{number}: {}", .source.code(), message(.source).replace(unchanged(true), ""))]
    Fill { number: u64, source: Error },
    /// E142: `back` or `goto` could not replay the session. The session is unchanged.
    #[error("KV-E142 cannot go back: {why}: nothing was changed; {remedy}")]
    CannotUndo { why: String, remedy: &'static str },
    /// E142: the disk failed while an undo exchanged the files. The session takes no more commands.
    #[error(
        "KV-E142 the disk failed while going back: {why}; restart kvsim: it will recover either the old or the new state"
    )]
    UndoFailed { why: String },
    /// E143: the command needs delays, and the cluster runs without them.
    #[error("KV-E143 {command} is not available with --fast; {instead}")]
    NeedsTime { command: &'static str, instead: &'static str },
    /// E147: this kind of cluster does not support the command.
    #[error("KV-E147 {command} is not available on {of}; {instead}")]
    NotLive { command: &'static str, of: &'static str, instead: &'static str },
    /// E147: the command came over the network, and would open a file on the server.
    #[error("KV-E147 {command} opens a file on the server, which a client may not do over the network; {instead}")]
    OpensFile { command: &'static str, instead: &'static str },
    /// The user interrupted the command. `holds` describes the state, and begins with its punctuation.
    #[error("{command} stopped{holds}")]
    Stopped { command: &'static str, holds: String },
    /// The response could not be written: the reader is gone, or the disk is full.
    #[error("cannot write the output: {0}")]
    Output(#[from] io::Error),
}

impl CommandError {
    /// Returns E402 for the file `path`, which must be escaped.
    pub fn file(path: &str, problem: &str, changed: &str, remedy: &'static str) -> CommandError {
        CommandError::File { path: path.to_owned(), problem: problem.to_owned(), changed: changed.to_owned(), remedy }
    }

    /// Returns the code that users search for. An interruption and a broken output have none.
    pub fn code(&self) -> Option<&'static str> {
        match self {
            CommandError::Usage(_) => Some("KV-E401"),
            CommandError::Cluster(error)
            | CommandError::Load { source: error, .. }
            | CommandError::Fill { source: error, .. } => Some(error.code()),
            CommandError::File { .. } => Some("KV-E402"),
            CommandError::CannotUndo { .. } | CommandError::UndoFailed { .. } => Some("KV-E142"),
            CommandError::NeedsTime { .. } => Some("KV-E143"),
            CommandError::NotLive { .. } | CommandError::OpensFile { .. } => Some("KV-E147"),
            CommandError::Stopped { .. } | CommandError::Output(_) => None,
        }
    }
}

/// Returns the error's text. For an unknown node, the advice becomes the most similar name.
fn with_nearest(error: &Error) -> String {
    let text = error.to_string();
    let Error::UnknownNode { label, known } = error else { return text };
    let Some(nearest) = suggest::nearest(label, known.iter().map(String::as_str)) else { return text };
    format!("{}; did you mean {nearest}?", split_hint(&text).0)
}

/// Returns the error's text without its code.
pub(crate) fn message(error: &Error) -> String {
    without_code(&error.to_string(), Some(error.code()))
}

/// Returns `text` without the `code` that it begins with.
pub(crate) fn without_code(text: &str, code: Option<&str>) -> String {
    code.and_then(|code| text.strip_prefix(code)).map_or(text, str::trim_start).to_owned()
}

/// Inserts the number of acknowledged lines into an error's text, before its advice.
fn with_progress(text: &str, lines_are: &str) -> String {
    let (what, hint) = split_hint(text);
    let hint = hint.map_or(String::new(), |hint| format!("; {hint}"));
    format!("{what} ({lines_are} acknowledged){hint}")
}

/// Returns a phrase such as `the first 3 lines are`.
pub(crate) fn lines_are(count: u64) -> String {
    match count {
        0 => "no lines are".to_owned(),
        1 => "the first line is".to_owned(),
        count => format!("the first {count} lines are"),
    }
}

/// The longest line that a suggestion repeats.
const MAX_REPEATED: usize = 60;

/// Subcommands of the program that the prompt does not have, and that resemble none of its commands.
const SUBCOMMANDS: [&str; 4] = ["ui", "guide", "serve", "simulate"];

fn other_help(typed: &str) -> &'static str {
    match typed.to_ascii_uppercase().starts_with("KV-E") {
        true => "run kvsim guide errors in your shell",
        false => "help all lists the commands and terms",
    }
}

fn too_few_changes(asked: usize, there: usize) -> String {
    match there {
        0 => "there is nothing to undo; back undoes commands of this session, such as put and kill".to_owned(),
        _ => format!("back {asked}: this session has made only {}; use back {there}", counted(there as u64, "change")),
    }
}

fn did_you_mean(nearest: Option<&str>, otherwise: &str) -> String {
    nearest.map_or_else(|| otherwise.to_owned(), |name| format!("did you mean {name}?"))
}

fn comment_hint(commented: bool) -> &'static str {
    if commented { " (a # begins a comment: quote it to keep it)" } else { "" }
}

fn other_quotes(quote: char) -> &'static str {
    if quote == '"' { "single quotes" } else { "double quotes" }
}

fn quote_name(quote: char) -> &'static str {
    if quote == '"' { "double quote (\")" } else { "single quote (')" }
}
