//! The [`Driver`] of the prompt: it reads lines from the [editor](super::editor), allows every
//! command, and can ask the user for confirmation.
//!
//! Enter inside quotes continues on another line. A paste of several lines arrives as one text and
//! runs line by line. In a pasted *transcript*, a copy of a session with its prompts and output,
//! only the commands run. Typed-ahead lines run in order. Ctrl-C clears the line, and Ctrl-D exits.
//!
//! Ctrl-C during a command also discards typed-ahead input: the rest of a paste, and the editor's
//! and terminal's buffers.

use std::io::{self, IsTerminal};

use kvsim_core::types::clock::time::MonotonicClock;
use kvsim_core::types::{Diagnostic, Duration, ErrorCode};
use rustyline::error::ReadlineError;

use super::driver::Driver;
use super::editor::{LineEditor, PROMPT, state_file, typed_in};
use super::{Flow, OutputFormat, Printer, Repl, ReplError, SessionStatus, lessons, signal};
use crate::command::CommandResult;
use crate::session::input::LostStep;

/// The note on a line that the editor cannot decode.
const NOT_UTF8: &str =
    r#"the line is not UTF-8 and was not run; write other bytes as in "caf\xe9""#;

/// Runs lines until `exit`, Ctrl-D or a hangup. Failed commands do not affect the exit status.
pub fn run(repl: &mut Repl) -> Result<SessionStatus, ReplError> {
    signal::install_for_prompt(&repl.console.interrupt);
    let history_file = if repl.is_ephemeral { None } else { state_file("history") };
    let has_color = repl.console.output.style().color;
    let editor = LineEditor::for_prompt(has_color, history_file, repl.console.interrupt.clone())?;
    let is_driven = repl.console.output.format == OutputFormat::Json && !io::stdin().is_terminal();
    let mut prompt = Prompt { editor, paste: Paste::default(), shows_tips: true, is_driven };
    let has_page = false;
    repl.classroom.remember_progress(has_page);
    offer_next_lesson(repl);

    while let Some(line) = prompt.read(repl)? {
        prompt.shows_tips = repl.classroom.lesson.is_none();
        if repl.run_typed(typed_in(&line).as_bytes(), &mut prompt)? == Flow::Exit {
            break;
        }
        if repl.console.interrupt.is_set() {
            prompt.editor.discard_input()?;
            // Clear the flag, or it would interrupt the shutdown after Ctrl-D.
            repl.console.interrupt.set(false);
        }
    }
    Ok(SessionStatus::Done)
}

/// Reminds a student who has begun the course of their place in it.
fn offer_next_lesson(repl: &mut Repl) {
    let solved = repl.classroom.solved.numbers();
    let can_open = repl.classroom.lesson.is_none() && repl.session.simulation().is_some();
    if can_open
        && !solved.is_empty()
        && let Some(number) = lessons::first_unsolved(&solved)
    {
        repl.console.output.notice(&format!("Continue the course with `lesson {number}`."));
    }
}

struct Prompt {
    editor: LineEditor,
    paste: Paste,
    shows_tips: bool,
    /// True if a program writes the lines, and waits for an object after each. It would never see a
    /// question.
    is_driven: bool,
}

impl Driver for Prompt {
    fn editor(&mut self) -> Option<&mut LineEditor> {
        (!self.is_driven).then_some(&mut self.editor)
    }

    fn show(
        &mut self,
        output: &mut Printer,
        name: Option<&str>,
        result: &CommandResult,
    ) -> io::Result<()> {
        output.result(name, result, None)?;
        if self.shows_tips
            && let Ok(response) = result
        {
            output.tip(response);
        }
        Ok(())
    }
}

impl Prompt {
    /// Returns the next line to run, or `None` at the end of the input.
    fn read(&mut self, repl: &mut Repl) -> Result<Option<String>, ReadlineError> {
        loop {
            let stopwatch = MonotonicClock::start();
            match self.editor.read_command(&prompt(repl), repl.names()) {
                Ok(line) => {
                    if io::stdin().is_terminal() && self.paste.try_skip(&line, stopwatch.elapsed())
                    {
                        continue;
                    }

                    // Each line is saved before it runs, because the program may be killed during
                    // the command.
                    if let Some(note) = self.editor.add_to_history(&line)? {
                        repl.console.output.note(&note);
                    }
                    return Ok(Some(line));
                }
                Err(ReadlineError::Interrupted) => {}
                Err(ReadlineError::Eof) => return Ok(None),
                Err(ReadlineError::Io(error)) if error.kind() == io::ErrorKind::InvalidData => {
                    if self.is_driven {
                        let error = Diagnostic::new(ErrorCode::Usage, NOT_UTF8);
                        repl.console.output.failure(None, &error.into(), None)?;
                    } else {
                        repl.console.output.note(NOT_UTF8);
                    }
                    // The line may have been a step of a transaction, which then must not commit.
                    repl.lose_input(LostStep::from_line(
                        "a line that is not UTF-8",
                        Some(ErrorCode::Usage),
                    ));
                    // The rest of the line must not run as a command of its own.
                    self.editor.discard_input()?;
                }
                Err(error) => return Err(error),
            }
        }
    }
}

/// Returns the prompt, with the name of the current transaction: `kvsim t1> `. As in psql, `!`
/// marks a transaction that cannot commit, because one of its steps has failed.
fn prompt(repl: &mut Repl) -> String {
    let prompt = if repl.classroom.lesson.is_some() { "lesson> " } else { PROMPT };
    let Some(transactions) = repl.current().transactions() else { return prompt.to_owned() };
    let mark = if transactions.failed_step().is_some() { "!" } else { "" };
    match transactions.current() {
        Some(name) => prompt.replace('>', &format!(" {name}{mark}>")),
        None => prompt.to_owned(),
    }
}

/// Detects output lines in a pasted transcript on terminals without bracketed paste, where lines
/// arrive one by one.
///
/// A transcript begins at a line with a prompt or with `$ kvsim`, and lasts until the next pause.
/// Within it, every line without a prompt is output.
#[derive(Default)]
struct Paste {
    is_in_transcript: bool,
}

impl Paste {
    /// Takes the next line, which arrived after a wait of `waited`. Returns true if the line is
    /// output in a transcript, and must not run.
    fn try_skip(&mut self, line: &str, waited: Duration) -> bool {
        // `typed_in` changes the line only to strip a prompt.
        let has_prompt = typed_in(line) != line;
        let is_command = has_prompt || line.starts_with("$ kvsim");
        // Multi-line input is a bracketed paste. It arrives complete, so no output lines follow.
        let is_bracketed = line.contains('\n') && !self.is_in_transcript;

        let begins_transcript = is_command && !is_bracketed;
        let continues_transcript = self.is_in_transcript && waited < PASTE_GAP;
        self.is_in_transcript = begins_transcript || continues_transcript;
        self.is_in_transcript && !has_prompt
    }
}

/// The pause that ends a paste. Nobody types a line this fast.
const PASTE_GAP: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests;
