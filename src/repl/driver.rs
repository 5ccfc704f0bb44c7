//! [`Driver`]: behaviour that depends on where commands come from.

use std::io;

use super::Printer;
use super::editor::LineEditor;
use crate::command::{Command, CommandError, CommandResult, ParsedCommand, UsageError};
use crate::session::Session;
use crate::session::input::Input;

/// A source of commands: the prompt, a script, a lesson or the web page. The default methods allow
/// every command, and never prompt.
pub trait Driver {
    /// Refuses a command that may not come from this source.
    fn allow(&self, _: &ParsedCommand) -> Result<(), CommandError> {
        Ok(())
    }

    /// Refuses a command in the scripts that run under this driver, however deeply they are nested.
    fn allow_in_script(&self, _: &ParsedCommand) -> Result<(), CommandError> {
        Ok(())
    }

    /// Returns the line editor, if the driver is interactive.
    fn editor(&mut self) -> Option<&mut LineEditor> {
        None
    }

    /// Adds what the driver knows about the origin of a statement.
    fn annotate(&self, _: &mut Input) {}

    /// Returns true if a person can be asked before this command runs.
    fn can_ask(&mut self, _: &Command) -> bool {
        self.editor().is_some()
    }

    /// Returns a question about a command that the session itself would run unasked.
    fn own_question(&self, _: &mut dyn Session, _: &Command) -> Option<String> {
        None
    }

    /// Asks a yes-or-no question about the statement `text`. Without a person, the answer is no.
    fn ask(&mut self, question: &str, _text: &str) -> bool {
        self.editor().is_some_and(|editor| editor.confirm(&format!("{question} [y/N] ")))
    }

    /// Counts the result of the command `name` towards the exit code, and prints it.
    fn show(
        &mut self,
        output: &mut Printer,
        name: Option<&str>,
        result: &CommandResult,
    ) -> io::Result<()> {
        self.judge(result);
        output.result(name, result, self.line())
    }

    /// Like [`Driver::show`], for a result that is not that of the current command, such as the
    /// result of background work.
    fn show_unrelated(
        &mut self,
        output: &mut Printer,
        name: Option<&str>,
        result: &CommandResult,
    ) -> io::Result<()> {
        output.unsolicited(|output| self.show(output, name, result))
    }

    /// Shows a note from the session.
    fn note(&mut self, output: &mut Printer, text: &str) {
        output.note(text);
    }

    /// Counts a result towards the exit code.
    fn judge(&mut self, _: &CommandResult) {}

    /// Returns true if no further command should run, because of a failure.
    fn bails(&self) -> bool {
        false
    }

    /// Returns the number of the current line in a script.
    fn line(&self) -> Option<u64> {
        None
    }

    /// Returns true if output may be buffered, because the driver flushes it before it waits.
    fn may_buffer(&self) -> bool {
        false
    }
}

/// The remedy for a command that only the prompt and scripts allow.
pub const USE_TERMINAL: &str = "run `kvsim` in a terminal, and type the command there";

/// Returns the error for a command that is not allowed in `place`.
pub fn not_here(command: &'static str, place: &'static str) -> CommandError {
    UsageError::NotHere { command, place, instead: USE_TERMINAL.to_owned() }.into()
}
