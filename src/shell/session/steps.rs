//! Steps of a transaction that fail before they are executed: a line that cannot be parsed or is not allowed, a script that
//! cannot be read, input that Ctrl-C discards. They spoil the transaction as any other failed step does.
//!
//! A `begin` that fails outside a transaction opens a spoiled one. Otherwise its steps would take effect one by one.

use std::io;

use super::{Flow, LineContext, Session};
use crate::api::FailedStep;
use crate::command::grammar::{self, TransactionCommand};
use crate::command::{Command, CommandError, step_text};
use crate::types::ErrorCode;

impl Session {
    /// Returns true if there is a current transaction, and none of its steps has failed.
    fn can_commit(&mut self) -> bool {
        self.subject.transactions().is_some_and(|open| open.current().is_some() && open.failed_step().is_none())
    }

    pub(super) fn is_in_transaction(&mut self) -> bool {
        self.subject.transactions().is_some_and(|open| open.current().is_some())
    }

    /// Returns the name of a command that was typed as `text`, if its failure would spoil a transaction.
    pub(super) fn step_of(&mut self, command: &Command, text: &str) -> Option<String> {
        match command {
            Command::Transaction(TransactionCommand::Begin { .. }) if !self.is_in_transaction() => {
                Some(text.to_owned())
            }
            _ if !self.can_commit() => None,
            Command::Source { .. } => Some(text.to_owned()),
            _ => step_text(command),
        }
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

    /// Spoils the current transaction, or the one that `text` would have begun.
    pub(super) fn fail_step(&mut self, text: &str, code: Option<ErrorCode>) {
        let spoils = if self.is_in_transaction() { self.can_commit() } else { leaves_transaction_open(text) };
        if !spoils {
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

    /// Tells the user of the transactions that end with the session.
    pub(super) fn note_unfinished_transactions(&mut self) {
        let keeps_data = self.data_dir.is_some() || self.subject.simulated().is_none();
        let Some(open) = self.subject.transactions() else { return };
        for name in open.names() {
            self.output.note(&format!("{name} was not committed, so its writes are dropped"));
        }
        for name in open.indeterminate_names().into_iter().filter(|_| keeps_data) {
            self.output.note(&format!(
                "{name} may or may not have committed, and another session cannot repeat it: wait until its timeout has \
                 passed, read its keys in a transaction, and redo it only if they lack its writes"
            ));
        }
    }

    /// Tells the user if the current transaction is spoiled. The hint of the step's own error does not know that.
    pub(super) fn note_if_spoiled(&mut self) {
        let undo = if self.subject.simulated().is_some() { ", or undo that step with back" } else { "" };
        if let Some(open) = self.subject.transactions()
            && let (Some(name), Some(_)) = (open.current(), open.failed_step())
        {
            self.output.note(&format!("a step has failed, so {name} cannot commit: abort it{undo}"));
        }
    }
}

/// Guesses whether a line that may not be valid has a `begin` without its `commit` or `abort`.
fn leaves_transaction_open(line: &str) -> bool {
    let mut names =
        line.rsplit(';').filter_map(|statement| Some(grammar::find(statement.split_whitespace().next()?)?.name));
    names.find(|name| ["begin", "commit", "abort"].contains(name)) == Some("begin")
}

/// The most of a line that an error repeats.
const MAX_STEP_BYTES: usize = 60;
