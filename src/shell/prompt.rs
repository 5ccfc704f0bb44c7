//! The prompt: a line editor with history, completion and hints, on a terminal.
//!
//! Enter inside quotes goes on to another line. A paste of several lines arrives as one text and is run line by line;
//! the splitter knows which line ends are inside quotes. Of a pasted session only the commands are run. Lines that
//! arrive together without being a paste, or while a command runs, are run one after the other. Ctrl-C clears the line,
//! Ctrl-D leaves.
//!
//! Ctrl-C while a command runs also discards what waits behind it, wherever it waits: the rest of a paste, what the editor
//! has read ahead, and (the terminal does that by itself) what nobody has read.

use std::borrow::Cow;
use std::fs;
use std::io;
use std::mem;
use std::path::{Path, PathBuf};

use anstyle::Style;
use rustyline::completion::{Completer, FilenameCompleter, Pair};
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::{Hint, Hinter};
use rustyline::history::{FileHistory, History, SearchDirection};
use rustyline::validate::{ValidationContext, ValidationResult, Validator};
use rustyline::{ColorMode, CompletionType, Config, Context, DefaultEditor, Editor};

use super::ShellError;
use super::complete::{self, KnownNames};
use super::interrupt::CtrlC;
use super::session::{Flow, LineContext, LineOrigin, Session, Terminal};
use crate::clock::time::MonotonicClock;
use crate::command::grammar::ArgKind;
use crate::command::split;
use crate::demo::NextChapter;
use crate::types::Time;

const PROMPT: &str = "kvsim> ";
/// Shown on every further line of a quote.
const OPEN_QUOTE: &str = "  (a quote is open: close it, or give up with Ctrl-C)";
/// Between two chapters of the walkthrough.
const MORE: &str = "[Enter: next, b: back, l: list, or a number; q: end] ";
/// Lines of history that are kept.
const HISTORY_LINES: usize = 1_000;

/// Runs lines until `exit`, Ctrl-D or the end of the terminal.
pub(super) fn run(session: &mut Session, interrupt: &CtrlC) -> Result<(), ShellError> {
    let has_color = session.output.has_color();
    let color = if has_color { ColorMode::Enabled } else { ColorMode::Disabled };
    let config = Config::builder()
        .max_history_size(HISTORY_LINES)?
        .history_ignore_space(true)
        .completion_type(CompletionType::List)
        .color_mode(color)
        .build();
    let mut typing = LineEditor { editor: Editor::with_config(config.clone())?, interrupt: interrupt.clone() };
    let history = history_file();
    if let Some(path) = &history {
        // History is a convenience: without it the prompt works.
        let _ = typing.editor.load_history(path);
    }
    let mut paste = Paste::default();
    loop {
        let waiting = MonotonicClock::start();
        let files = FilenameCompleter::new();
        typing.editor.set_helper(Some(Helper { names: session.names(), files, has_hints: has_color }));
        let line = match typing.editor.readline(if session.lesson.is_some() { "lesson> " } else { PROMPT }) {
            Ok(line) => line,
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => return Ok(()),
            Err(error) => return Err(error.into()),
        };
        if paste.is_output(&line, waiting.now()) {
            continue;
        }
        if typing.editor.add_history_entry(line.as_str())? {
            let _ = history.as_ref().map(|path| typing.editor.append_history(path));
        }
        let context = LineContext { terminal: Some(&mut typing), ..LineContext::new(LineOrigin::User) };
        if session.run_typed(typed_in(&line).as_bytes(), context)? == Flow::Exit {
            return Ok(());
        }
        if interrupt.is_set() {
            // What the old editor has read ahead goes with it.
            let history = mem::take(typing.editor.history_mut());
            typing.editor = Editor::with_history(config.clone(), history)?;
        }
    }
}

/// The commands in a text from the clipboard. If it is a piece of a session, with prompts and answers, they are what stands
/// behind the prompts.
fn typed_in(text: &str) -> Cow<'_, str> {
    let mut typed: Vec<String> = Vec::new();
    let mut offset = 0;
    for line in text.split('\n') {
        let before = text.get(..offset).unwrap_or_default();
        offset += line.len() + 1;
        match (typed.last_mut(), line.trim_start().strip_prefix(PROMPT)) {
            (Some(last), _) if split::is_open(last.as_bytes()) => last.extend(["\n", line]),
            // A prompt inside quotes is part of a value.
            (None, Some(_)) if split::is_open(before.as_bytes()) => break,
            (_, command) => typed.extend(command.map(str::to_owned)),
        }
    }
    if typed.is_empty() { text.into() } else { typed.join("\n").into() }
}

/// Finds the output in a pasted session where the terminal does not mark pastes, so that their lines arrive one by one.
#[derive(Default)]
struct Paste {
    /// Whether a line with a prompt has arrived, and no pause since.
    is_open: bool,
}

impl Paste {
    fn is_output(&mut self, line: &str, waited: Time) -> bool {
        let has_prompt = typed_in(line) != line;
        let is_whole = line.contains('\n') && !self.is_open;
        self.is_open = (has_prompt || line.starts_with("$ kvsim")) && !is_whole || self.is_open && waited < PASTE_GAP;
        self.is_open && !has_prompt
    }
}

/// Nobody types a line as fast as this.
const PASTE_GAP: Time = Time(100_000);

/// The line editor.
struct LineEditor {
    editor: Editor<Helper, FileHistory>,
    interrupt: CtrlC,
}

impl LineEditor {
    /// The answer to a question of a command that runs: Ctrl-C stops that.
    fn ask(&mut self, question: &str) -> Result<String, ReadlineError> {
        // An answer is no command: nothing is offered, and it is not kept.
        self.editor.set_helper(None);
        let answer = self.editor.readline(question);
        if let Err(ReadlineError::Interrupted) = answer {
            self.interrupt.set();
        }
        answer
    }
}

impl Terminal for LineEditor {
    fn confirm(&mut self, question: &str) -> bool {
        self.ask(question).is_ok_and(|answer| is_yes(&answer))
    }

    fn next_chapter(&mut self) -> NextChapter {
        next(self.ask(MORE))
    }

    fn history(&self, limit: usize) -> Vec<(usize, String)> {
        let history = self.editor.history();
        let first = history.len().saturating_sub(limit);
        let entry = |at: usize| Some((at + 1, history.get(at, SearchDirection::Forward).ok()??.entry.into_owned()));
        (first..history.len()).filter_map(entry).collect()
    }
}

/// Asks a question where no prompt is; true for yes.
pub(super) fn confirm(question: &str) -> bool {
    DefaultEditor::new().and_then(|mut editor| editor.readline(question)).is_ok_and(|answer| is_yes(&answer))
}

/// Asks, where no prompt is, what is next.
pub(super) fn asker_for_next() -> impl FnMut() -> NextChapter {
    // One for all questions: it may have read the next answer already.
    let mut editor = DefaultEditor::new();
    move || editor.as_mut().map_or(NextChapter::End, |editor| next(editor.readline(MORE)))
}

/// Ctrl-C and Ctrl-D end the walkthrough, as `q` does.
fn next(answer: Result<String, ReadlineError>) -> NextChapter {
    let Ok(answer) = answer else { return NextChapter::End };
    match answer.trim().to_ascii_lowercase().as_str() {
        answer if answer.starts_with('q') => NextChapter::End,
        answer if answer.starts_with('b') => NextChapter::Back,
        answer if answer.starts_with('l') => NextChapter::List,
        "" | "n" | "next" => NextChapter::Forward,
        answer => answer.parse().map_or(NextChapter::List, NextChapter::Chapter),
    }
}

fn is_yes(answer: &str) -> bool {
    matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes")
}

/// `$XDG_STATE_HOME/kvsim/history`, made readable by its owner only; none if there is no place for it.
fn history_file() -> Option<PathBuf> {
    let absolute = |name: &str| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let state = absolute("XDG_STATE_HOME").or_else(|| Some(absolute("HOME")?.join(".local/state")))?;
    let folder = state.join("kvsim");
    fs::create_dir_all(&folder).ok()?;
    let path = folder.join("history");
    create_private(&path).ok()?;
    Some(path)
}

#[cfg(unix)]
fn create_private(path: &Path) -> io::Result<()> {
    use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
    let file = fs::OpenOptions::new().append(true).create(true).mode(0o600).open(path)?;
    file.set_permissions(fs::Permissions::from_mode(0o600))
}

#[cfg(not(unix))]
fn create_private(path: &Path) -> io::Result<()> {
    fs::OpenOptions::new().append(true).create(true).open(path).map(drop)
}

/// What the editor asks about a line that is being typed.
struct Helper {
    names: KnownNames,
    files: FilenameCompleter,
    /// Without colour a hint could not be told from what is typed.
    has_hints: bool,
}

/// Goes on reading while a quote is open.
impl Validator for Helper {
    fn validate(&self, context: &mut ValidationContext<'_>) -> rustyline::Result<ValidationResult> {
        let open = split::is_open(typed_in(context.input()).as_bytes());
        Ok(if open { ValidationResult::Incomplete } else { ValidationResult::Valid(None) })
    }
}

impl Completer for Helper {
    type Candidate = Pair;

    fn complete(&self, line: &str, cursor: usize, context: &Context<'_>) -> rustyline::Result<(usize, Vec<Pair>)> {
        let place = complete::place(line.get(..cursor).unwrap_or_default());
        if matches!(place.kind(), Some(ArgKind::Path | ArgKind::Lesson)) {
            return self.files.complete(line, cursor, context);
        }
        let candidates = place.candidates(&self.names);
        let pair = |word: String| Pair { replacement: format!("{word} "), display: word };
        Ok((place.start, candidates.into_iter().map(pair).collect()))
    }
}

/// Arguments still to come: shown, never taken for typed.
struct ArgHint(String);

impl Hint for ArgHint {
    fn display(&self) -> &str {
        &self.0
    }

    fn completion(&self) -> Option<&str> {
        None
    }
}

impl Hinter for Helper {
    type Hint = ArgHint;

    fn hint(&self, line: &str, cursor: usize, _: &Context<'_>) -> Option<ArgHint> {
        if cursor < line.len() || !self.has_hints {
            return None;
        }
        // Enter was pressed inside quotes: without a word the prompt would seem to hang.
        if line.contains('\n') && split::is_open(line.as_bytes()) {
            return Some(ArgHint(OPEN_QUOTE.to_owned()));
        }
        complete::place(line).hint().map(ArgHint)
    }
}

impl Highlighter for Helper {
    fn highlight_hint<'h>(&self, hint: &'h str) -> Cow<'h, str> {
        let dim = Style::new().dimmed();
        format!("{dim}{hint}{dim:#}").into()
    }
}

impl rustyline::Helper for Helper {}

#[cfg(test)]
mod tests;
