//! Steps of a transaction that fail before they are executed: a line that cannot be parsed or is not allowed, a script that
//! cannot be read, input that Ctrl-C discards. They spoil the transaction as any other failed step does.

use std::io;

use super::{Flow, LineContext, Session};
use crate::api::FailedStep;
use crate::command::{Command, CommandError, step_text};
use crate::types::ErrorCode;

impl Session {
    /// Returns true if there is a current transaction, and none of its steps has failed.
    pub(super) fn can_commit(&mut self) -> bool {
        self.subject.transactions().is_some_and(|open| open.current().is_some() && open.failed_step().is_none())
    }

    /// Like [`Session::refuse`], for a line that may have been a step.
    pub(super) fn refuse_step(
        &mut self,
        text: &str,
        name: Option<&str>,
        error: CommandError,
        context: LineContext,
    ) -> io::Result<Flow> {
        if let Some(simulated) = self.subject.simulated() {
            simulated.record_command(text);
        }
        // Between the two, as the effect of a command would be: `back` cuts the recording there.
        self.fail_step(text, error.code());
        if let Some(simulated) = self.subject.simulated() {
            simulated.record_answer(Err(&error));
        }
        self.fail(name, error, context)
    }

    /// Spoils the current transaction, if there is one, because input that may have had steps was not run.
    pub fn drop_input(&mut self, text: &str, code: Option<ErrorCode>) {
        if self.can_commit() {
            if let Some(simulated) = self.subject.simulated() {
                simulated.record_command(text);
            }
            self.fail_step(text, code);
            self.note_if_spoiled();
        }
    }

    /// Spoils the current transaction, unless there is none or it is spoiled already.
    pub(super) fn fail_step(&mut self, text: &str, code: Option<ErrorCode>) {
        if !self.can_commit() {
            return;
        }
        let end = text.floor_char_boundary(MAX_STEP_BYTES);
        let text = if end < text.len() { format!("{}…", &text[..end]) } else { text.to_owned() };
        let step = FailedStep { text, code };
        if let Some(simulated) = self.subject.simulated() {
            simulated.fail_step(step);
        } else if let Some(open) = self.subject.transactions() {
            open.spoil(step);
        }
    }

    /// Tells the user if the current transaction is spoiled. The hint of the step's own error does not know that.
    pub(super) fn note_if_spoiled(&mut self) {
        let undo = if self.subject.simulated().is_some() { ", or go back to before that step" } else { "" };
        if let Some(open) = self.subject.transactions()
            && let (Some(name), Some(_)) = (open.current(), open.failed_step())
        {
            self.output.note(&format!("a step has failed, so {name} cannot commit: abort it{undo}"));
        }
    }
}

/// Returns true if the command is a step, or may run some.
pub(super) fn has_steps(command: &Command) -> bool {
    matches!(command, Command::Source { .. }) || step_text(command).is_some()
}

/// The most of a line that an error repeats.
const MAX_STEP_BYTES: usize = 60;
