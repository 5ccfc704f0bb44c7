//! The line editor, with history, completion and hints. It reads the prompt's lines, and the
//! answers to questions.
//!
//! With colour, it also marks unknown commands in red, and suggests the rest of an earlier line in
//! dim text, as fish does. Only the right arrow key makes a suggestion part of the line.

use std::borrow::Cow;
use std::io::{IsTerminal, Read, Seek, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::{fs, io, mem};

use anstyle::{AnsiColor, Style};
use etcetera::BaseStrategy;
use rustyline::completion::{Completer, Pair};
use rustyline::error::ReadlineError;
use rustyline::highlight::{CmdKind, Highlighter};
use rustyline::hint::{Hint, Hinter, HistoryHinter};
use rustyline::history::{FileHistory, History};
use rustyline::validate::{ValidationContext, ValidationResult, Validator};
use rustyline::{ColorMode, CompletionType, Config, Context, Editor};

use super::complete::{self, KnownNames};
use super::is_on_terminal;
use crate::command::{escape, files, split};
use crate::session::CtrlC;

pub const PROMPT: &str = "kvsim> ";
/// The hint shown on continuation lines inside a quote.
const OPEN_QUOTE: &str = "  (a quote is open: close it, or press Ctrl-C to cancel)";
/// The question between two chapters of the demo.
const MORE: &str = "[Enter: next, b: back, l: list, or a number; q: end] ";
/// The number of lines of history that are kept.
const HISTORY_LINES: usize = 1_000;
/// The longest suggestion, in bytes. Each key redraws it, and a large value would fill the screen.
const MAX_SUGGESTION: usize = 240;

/// A line editor on a terminal.
pub struct LineEditor {
    editor: Editor<Helper, FileHistory>,
    config: Config,
    has_color: bool,
    history_file: Option<PathBuf>,
    /// True once the user has been told that the file cannot be written.
    has_warned: bool,
    interrupt: CtrlC,
}

impl LineEditor {
    /// Returns the editor of the prompt, with the history of earlier sessions in `history_file`.
    pub fn for_prompt(
        has_color: bool,
        history_file: Option<PathBuf>,
        interrupt: CtrlC,
    ) -> rustyline::Result<LineEditor> {
        let config = Config::builder()
            .max_history_size(HISTORY_LINES)?
            .history_ignore_space(true)
            .completion_type(CompletionType::List)
            .color_mode(if has_color { ColorMode::Enabled } else { ColorMode::Disabled })
            .build();
        let mut editor = Editor::with_config(config.clone())?;
        if let Some(path) = &history_file {
            // The prompt works without its history too. The first line that cannot be saved reports
            // the problem.
            let _ = create_private(path).and_then(|()| make_utf8(path));
            let _ = editor.load_history(path);
        }
        Ok(LineEditor { editor, config, has_color, history_file, has_warned: false, interrupt })
    }

    /// Returns an editor for questions outside the prompt, if there is a terminal.
    pub fn for_questions() -> Option<LineEditor> {
        if !is_on_terminal() {
            return None;
        }
        let config = Config::default();
        let editor = Editor::with_config(config.clone()).ok()?;
        Some(LineEditor {
            editor,
            config,
            has_color: false,
            history_file: None,
            has_warned: false,
            interrupt: CtrlC::default(),
        })
    }

    /// Reads a line of commands. TAB completes the grammar's words, files, and `names`.
    pub fn read_command(&mut self, prompt: &str, names: KnownNames) -> rustyline::Result<String> {
        self.editor.set_helper(Some(Helper { names, has_color: self.has_color }));
        self.editor.readline(prompt)
    }

    /// Adds a line to the history and to its file. Returns a warning the first time that the file
    /// cannot be written.
    pub fn add_to_history(&mut self, line: &str) -> rustyline::Result<Option<String>> {
        let is_added = self.editor.add_history_entry(line)?;
        if !is_added {
            return Ok(None);
        }
        let Some(path) = &self.history_file else { return Ok(None) };

        let saved = match create_private(path) {
            Ok(()) => self.editor.append_history(path),
            Err(error) => Err(error.into()),
        };
        if let Err(error) = saved
            && !self.has_warned
        {
            self.has_warned = true;
            let path = escape::path(path);
            return Ok(Some(format!("the command history cannot be saved in {path}: {error}")));
        }
        Ok(None)
    }

    /// Discards typed-ahead input. rustyline has no API for this, so the history moves to a new
    /// editor.
    pub fn discard_input(&mut self) -> rustyline::Result<()> {
        self.editor =
            Editor::with_history(self.config.clone(), mem::take(self.editor.history_mut()))?;
        Ok(())
    }

    /// Returns the answer in lower case, or `None` after Ctrl-D or Ctrl-C. Ctrl-C also stops the
    /// running command.
    fn ask(&mut self, question: &str) -> Option<String> {
        // Disable command completion and hints for the reply.
        self.editor.set_helper(None);
        let answer = self.editor.readline(question);
        // The editor reads Ctrl-C as a key, so no signal sets the flag.
        if let Err(ReadlineError::Interrupted) = answer {
            self.interrupt.set(true);
        }
        Some(answer.ok()?.trim().to_ascii_lowercase())
    }

    /// Asks a question, and returns true for yes.
    pub fn confirm(&mut self, question: &str) -> bool {
        matches!(self.ask(question).as_deref(), Some("y" | "yes"))
    }

    /// Returns the last `limit` lines that were typed, numbered, oldest first.
    pub fn history(&self, limit: usize) -> Vec<(usize, String)> {
        let history = self.editor.history();
        (1..).zip(history.iter().cloned()).skip(history.len().saturating_sub(limit)).collect()
    }
}

/// Asks a question outside the prompt. Without a terminal the answer is no.
pub fn confirm(question: &str) -> bool {
    LineEditor::for_questions().is_some_and(|mut editor| editor.confirm(question))
}

/// The user's choice after a chapter of the demo.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NextChapter {
    /// Show the next chapter.
    Forward,
    /// Show the previous chapter.
    Back,
    /// List the chapters, and ask again.
    List,
    /// Show this chapter, counted from 1.
    Chapter(usize),
    /// End the demo.
    End,
}

/// Asks which chapter of the demo comes next. Without an editor the demo runs through.
pub fn next_chapter(editor: Option<&mut LineEditor>) -> NextChapter {
    let Some(editor) = editor else { return NextChapter::Forward };
    let Some(answer) = editor.ask(MORE) else { return NextChapter::End };
    match answer.as_str() {
        answer if answer.starts_with('q') => NextChapter::End,
        answer if answer.starts_with('b') => NextChapter::Back,
        "" | "n" | "next" => NextChapter::Forward,
        answer if let Ok(number) = answer.parse() => NextChapter::Chapter(number),
        _ => NextChapter::List,
    }
}

/// Extracts the commands from pasted text. In a transcript, these are the lines that start with a
/// prompt.
pub fn typed_in(text: &str) -> Cow<'_, str> {
    let mut commands: Vec<String> = Vec::new();
    let mut offset = 0;
    for line in text.split('\n') {
        let before = &text[..offset];
        offset += line.len() + 1;

        // A command with an open quote continues on this line.
        if let Some(last) = commands.last_mut()
            && split::is_open(last.as_bytes())
        {
            last.push('\n');
            last.push_str(line);
            continue;
        }

        let Some(command) = after_prompt(line.trim_start()) else { continue };
        // If the first prompt is inside quotes, it is part of a value, and this is no transcript.
        if commands.is_empty() && split::is_open(before.as_bytes()) {
            break;
        }
        commands.push(command.to_owned());
    }
    if commands.is_empty() { text.into() } else { commands.join("\n").into() }
}

/// Strips a leading prompt, including a transaction prompt such as `kvsim t1> `.
fn after_prompt(line: &str) -> Option<&str> {
    if let Some(rest) = line.strip_prefix(PROMPT) {
        return Some(rest);
    }
    let (name, rest) = line.strip_prefix("kvsim ")?.split_once("> ")?;
    let is_transaction = name.trim_end_matches('!').chars().all(char::is_alphanumeric);
    if is_transaction { Some(rest) } else { None }
}

/// Returns `kvsim/NAME` in `$XDG_STATE_HOME` or `~/.local/state`, or on Windows in
/// `%LOCALAPPDATA%`.
pub(super) fn state_file(name: &str) -> Option<PathBuf> {
    let directories = etcetera::choose_base_strategy().ok()?;
    let path =
        directories.state_dir().unwrap_or_else(|| directories.cache_dir()).join("kvsim").join(name);
    // A symlink to /dev/null disables the file. Saving the history would try to chmod the device.
    let is_special =
        path.metadata().is_ok_and(|metadata| !metadata.is_file() && !metadata.is_dir());
    if path.is_absolute() && !is_special { Some(path) } else { None }
}

/// Creates a file unless it exists, and makes it readable by its owner only.
fn create_private(path: &Path) -> io::Result<()> {
    fs::create_dir_all(files::parent(path))?;
    let mut options = fs::OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.append(true).create(true).open(path)?;
    // The mode above applies only to a new file.
    #[cfg(unix)]
    fs::set_permissions(path, std::os::unix::fs::PermissionsExt::from_mode(0o600))?;
    Ok(())
}

/// Replaces invalid UTF-8 in the history file, which would stop rustyline from loading or saving
/// it.
fn make_utf8(path: &Path) -> io::Result<()> {
    let mut file = fs::OpenOptions::new().read(true).write(true).open(path)?;
    // Other sessions take the same lock to add a line.
    file.lock()?;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    if let Cow::Owned(text) = String::from_utf8_lossy(&bytes) {
        // Lossy conversion never shrinks the data, so no truncation is needed.
        file.rewind()?;
        file.write_all(text.as_bytes())?;
    }
    Ok(())
}

/// The editor's source of completions and hints.
struct Helper {
    names: KnownNames,
    /// Hints need colour, or they would look like typed text.
    has_color: bool,
}

impl Helper {
    fn unknown_commands(&self, line: &str, cursor: usize) -> Vec<Range<usize>> {
        // The output in a pasted transcript does not run, so it is no mistake.
        if typed_in(line) != line {
            return Vec::new();
        }
        complete::unknown_commands(line, cursor, &self.names)
    }

    /// Returns the rest of the latest line in the history that begins with `line`.
    fn suggestion(&self, line: &str, context: &Context<'_>) -> Option<String> {
        let rest = HistoryHinter::new().hint(line, line.len(), context)?;
        // The terminal would obey control characters, such as the line ends of a paste.
        if rest.len() > MAX_SUGGESTION || rest.contains(char::is_control) {
            return None;
        }
        // The history also has mistyped lines, and the commands of lessons that are over.
        let is_known = self.unknown_commands(&format!("{line}{rest}"), 0).is_empty();
        if is_known { Some(rest) } else { None }
    }
}

/// Continues an open quote on the next line. Terminals only: in a pipe, it would swallow the
/// remaining input.
impl Validator for Helper {
    fn validate(&self, context: &mut ValidationContext<'_>) -> rustyline::Result<ValidationResult> {
        let is_open =
            io::stdin().is_terminal() && split::is_open(typed_in(context.input()).as_bytes());
        Ok(if is_open { ValidationResult::Incomplete } else { ValidationResult::Valid(None) })
    }
}

impl Completer for Helper {
    type Candidate = Pair;

    fn complete(
        &self,
        line: &str,
        cursor: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<Pair>)> {
        let word = complete::word_at_end(line.get(..cursor).unwrap_or_default());
        if word.is_file() {
            let pair = |(display, replacement)| Pair { display, replacement };
            return Ok((word.start, word.files().into_iter().map(pair).collect()));
        }

        let pair = |word: String| Pair { replacement: format!("{word} "), display: word };
        Ok((word.start, word.candidates(&self.names).into_iter().map(pair).collect()))
    }
}

/// The dim text after the cursor.
enum LineHint {
    /// Text that the right arrow key inserts.
    Suggestion(String),
    /// Text that is only shown, such as the names of the remaining arguments.
    Note(String),
}

impl Hint for LineHint {
    fn display(&self) -> &str {
        match self {
            LineHint::Suggestion(text) | LineHint::Note(text) => text,
        }
    }

    fn completion(&self) -> Option<&str> {
        match self {
            LineHint::Suggestion(text) => Some(text),
            LineHint::Note(_) => None,
        }
    }
}

impl Hinter for Helper {
    type Hint = LineHint;

    fn hint(&self, line: &str, cursor: usize, context: &Context<'_>) -> Option<LineHint> {
        if cursor < line.len() || !self.has_color {
            return None;
        }
        // Enter was pressed inside quotes: without a hint the prompt would seem to hang.
        if line.contains('\n') && split::is_open(line.as_bytes()) {
            return Some(LineHint::Note(OPEN_QUOTE.to_owned()));
        }
        match self.suggestion(line, context) {
            Some(rest) => Some(LineHint::Suggestion(rest)),
            None => complete::word_at_end(line).hint().map(LineHint::Note),
        }
    }
}

/// rustyline calls these methods only if colour is enabled.
impl Highlighter for Helper {
    fn highlight<'l>(&self, line: &'l str, cursor: usize) -> Cow<'l, str> {
        let red = AnsiColor::Red.on_default();
        let mut marked = String::new();
        let mut end = 0;
        for range in self.unknown_commands(line, cursor) {
            marked += &line[end..range.start];
            end = range.end;
            marked += &format!("{red}{}{red:#}", &line[range]);
        }
        (marked + &line[end..]).into()
    }

    /// Asks for a redraw while a word is marked. rustyline also redraws once after that.
    fn highlight_char(&self, line: &str, cursor: usize, _: CmdKind) -> bool {
        !self.unknown_commands(line, cursor).is_empty()
    }

    fn highlight_hint<'h>(&self, hint: &'h str) -> Cow<'h, str> {
        let dim = Style::new().dimmed();
        format!("{dim}{hint}{dim:#}").into()
    }
}

impl rustyline::Helper for Helper {}
