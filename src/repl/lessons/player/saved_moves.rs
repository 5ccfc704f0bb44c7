//! Runs the moves of a student's file, which is not trusted.

use super::Lesson;
use crate::command::{Command, CommandError, Effect, ParsedCommand, step_text};
use crate::repl::console::Console;
use crate::repl::driver::{Driver, not_here};
use crate::session::input::Input;

impl Lesson {
    /// Runs a saved move under the rules of the current exercise. Returns its error, if it fails.
    pub(in crate::repl::lessons) fn run_saved(
        &mut self,
        input: Input,
        console: &mut Console,
    ) -> Result<Option<CommandError>, CommandError> {
        if input.parsed.as_ref().is_ok_and(|it| self.only_looks(it) && Solution.allow(it).is_ok()) {
            return Ok(None);
        }
        Ok(self.run_statement(input, &mut Solution, console)?.error)
    }

    /// Returns true if no goal can depend on the command. It may take long, as `sweep` does.
    fn only_looks(&self, ParsedCommand { command, effect, .. }: &ParsedCommand) -> bool {
        let spoils_transaction = self.simulation.cluster().transactions().current().is_some()
            && step_text(command).is_some();
        let reads_keys = matches!(command, Command::CheckHistory);
        *effect == Effect::Looks && !spoils_transaction && !reads_keys
    }
}

/// The [`Driver`] of saved moves. It refuses the commands that need a terminal, run other lines or
/// open a file.
struct Solution;

impl Driver for Solution {
    fn allow(&self, parsed: &ParsedCommand) -> Result<(), CommandError> {
        let treatment = parsed.command.treatment();
        if treatment.needs_terminal || treatment.runs_lines || parsed.opens_file() {
            return Err(not_here(parsed.spec.name, "a solution"));
        }
        Ok(())
    }
}
