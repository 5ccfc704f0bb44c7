//! The prompt: reads lines from the [editor](super::editor), and runs them in a session.
//!
//! Enter inside quotes continues on another line. A paste of several lines arrives as one text and runs line by line.
//! From a pasted session only the commands are run. Lines that are typed ahead run one after the other. Ctrl-C clears
//! the line, Ctrl-D leaves.
//!
//! Ctrl-C while a command runs also discards all input behind it: the rest of a paste, what the editor has read ahead,
//! and what is still in the terminal's buffer.

use std::io::{self, IsTerminal};

use kvsim_core::types::clock::time::MonotonicClock;
use kvsim_core::types::{Duration, ErrorCode};
use rustyline::error::ReadlineError;

use super::editor::{LineEditor, PROMPT, typed_in};
use super::session::{Flow, LineOrigin, Session};
use super::{CtrlC, ReplError};

/// The note on a line that the editor cannot decode.
const NOT_UTF8: &str = r#"the line is not UTF-8 and was not run; write other bytes as in "caf\xe9""#;

/// Runs lines until `exit`, Ctrl-D or the end of the terminal.
pub fn run(session: &mut Session) -> Result<Flow, ReplError> {
    session.set_interrupt(CtrlC::listen(None));
    let mut editor = LineEditor::for_prompt(session.output.style().color, session.interrupt.clone())?;
    let mut paste = Paste::default();

    loop {
        let waiting = MonotonicClock::start();
        let line = match editor.read_command(&prompt(session), session.names()) {
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => return Ok(Flow::Exit),
            Err(ReadlineError::Io(error)) if error.kind() == io::ErrorKind::InvalidData => {
                session.output.note(NOT_UTF8);
                session.drop_input("a line that is not UTF-8", Some(ErrorCode::Usage));
                // The rest of the line must not run as a command of its own.
                editor.discard_input()?;
                continue;
            }
            line => line?,
        };

        if io::stdin().is_terminal() && paste.is_output(&line, waiting.elapsed()) {
            continue;
        }
        // Each line is saved before it runs, since the program may be ended during the command.
        if let Some(note) = editor.add_to_history(&line)? {
            session.output.note(&note);
        }

        // The session borrows the editor for its questions.
        session.editor = Some(editor);
        let flow = session.run_typed(typed_in(&line).as_bytes(), LineOrigin::User)?;
        let Some(returned) = session.editor.take() else { return Ok(Flow::Exit) };
        editor = returned;
        if flow == Flow::Exit {
            return Ok(Flow::Exit);
        }

        if session.interrupt.is_set() {
            editor.discard_input()?;
        }
    }
}

/// Returns the prompt, with the name of the current transaction: `kvsim t1> `. As in psql, `!` marks a spoiled one.
fn prompt(session: &mut Session) -> String {
    let prompt = if session.lesson.is_some() { "lesson> " } else { PROMPT };
    let Some(open) = session.subject.transactions() else { return prompt.to_owned() };
    let mark = if open.failed_step().is_some() { "!" } else { "" };
    match open.current() {
        Some(name) => prompt.replace('>', &format!(" {name}{mark}>")),
        None => prompt.to_owned(),
    }
}

/// Finds the output in a pasted session on a terminal that does not mark pastes, so that the lines arrive one by one.
#[derive(Default)]
struct Paste {
    /// True from a line with a prompt until the next pause.
    is_open: bool,
}

impl Paste {
    fn is_output(&mut self, line: &str, waited: Duration) -> bool {
        let has_prompt = typed_in(line) != line;
        // Several lines in one text are a marked paste, which is complete.
        let is_whole = line.contains('\n') && !self.is_open;
        let begins = (has_prompt || line.starts_with("$ kvsim")) && !is_whole;
        let continues = self.is_open && waited < PASTE_GAP;
        self.is_open = begins || continues;
        self.is_open && !has_prompt
    }
}

/// The pause that ends a paste. Nobody types a line this fast.
const PASTE_GAP: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests;
