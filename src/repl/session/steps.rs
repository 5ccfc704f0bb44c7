//! Steps of a transaction that fail before they are executed: a line that cannot be parsed or is not allowed, a script that
//! cannot be read, input that Ctrl-C discards. They spoil the transaction as any other failed step does.
//!
//! Outside a transaction, a `begin` or a `switch` that fails leads into a spoiled one. Otherwise the steps after it would
//! take effect one by one.

use std::io;

use kvsim_core::types::ErrorCode;
use kvsim_sim::api::{FailedStep, Spoils};

use super::{Flow, LineContext, Session};
use crate::command::grammar::{self, SessionCommand, TransactionCommand};
use crate::command::split::statements;
use crate::command::{Command, CommandError, escape, parse, step_text};

impl Session {
    pub(super) fn is_in_transaction(&mut self) -> bool {
        self.subject.transactions().is_some_and(|open| open.current().is_some())
    }

    /// Returns the transactions that `line` spoils if it is not run.
    fn spoiled_by(&mut self, line: &str) -> Option<Spoils> {
        let open = self.subject.transactions()?;
        if open.current().is_some() {
            return open.failed_step().is_none().then_some(Spoils::Current);
        }
        // Without an open one, the steps after a `switch` need a stand-in too.
        entered_by(line).map(|which| if open.names().is_empty() { Spoils::New } else { which })
    }

    /// Returns the name of a command that was typed as `text`, if its failure may spoil a transaction.
    pub(super) fn step_of(&mut self, command: &Command, text: &str) -> Option<String> {
        match (command, self.is_in_transaction()) {
            (Command::Transaction(TransactionCommand::Begin { .. } | TransactionCommand::Switch { .. }), false)
            | (Command::Session(SessionCommand::Source { .. }), true) => Some(text.to_owned()),
            (_, true) => step_text(command),
            (_, false) => None,
        }
    }

    /// Like [`Session::refuse`], for a `line` that may have had steps.
    pub(super) fn refuse_step(
        &mut self,
        line: &str,
        name: Option<&str>,
        error: CommandError,
        context: LineContext,
    ) -> io::Result<Flow> {
        if let Some(simulated) = self.subject.simulated() {
            simulated.record_command(&shown(line));
        }
        // Between the two, as the effect of a command would be: `back` cuts the recording there.
        self.fail_step(line, error.code());
        if let Some(simulated) = self.subject.simulated() {
            simulated.record_answer(Err(&error));
        }
        self.fail(name, error, context)
    }

    /// Spoils the transactions for which input that was not run may have had steps.
    pub fn drop_input(&mut self, line: &str, code: Option<ErrorCode>) {
        if self.spoiled_by(line).is_some() {
            if let Some(simulated) = self.subject.simulated() {
                simulated.record_command(&shown(line));
            }
            self.fail_step(line, code);
            self.note_if_spoiled();
        }
    }

    /// Spoils the current transaction, or those that `line` would have entered.
    pub(super) fn fail_step(&mut self, line: &str, code: Option<ErrorCode>) {
        let Some(which) = self.spoiled_by(line) else { return };
        let step = FailedStep { text: shown(line), code };
        if let Some(simulated) = self.subject.simulated() {
            simulated.fail_step(which, step);
        } else if let Some(open) = self.subject.transactions() {
            open.spoil(which, &step);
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
                 passed, read its keys in a transaction, and redo it only if they lack its writes and no other client \
                 writes them"
            ));
        }
    }

    /// Tells the user if the current transaction is spoiled. The hint of the step's own error does not know that.
    pub(super) fn note_if_spoiled(&mut self) {
        let remedy = match self.subject.simulated().is_some() {
            _ if self.exercise_refuses("abort") => "undo that step with back",
            true => "abort it, or undo that step with back",
            false => "abort it",
        };
        if let Some(open) = self.subject.transactions()
            && let (Some(name), Some(_)) = (open.current(), open.failed_step())
        {
            self.output.note(&format!("a step has failed, so {name} cannot commit: {remedy}"));
        }
    }
}

/// Guesses whether a line that may not be valid ends inside a transaction, by a `begin` or by a `switch NAME`.
fn entered_by(line: &str) -> Option<Spoils> {
    for statement in line.rsplit([';', '\n']) {
        let mut words = statement.split_whitespace();
        let Some(typed) = words.next() else { continue };
        let Some(spec) = grammar::find(typed) else {
            let meant = grammar::nearest(typed).and_then(transaction_command);
            if matches!(meant, Some(TransactionCommand::Begin { .. })) {
                return Some(Spoils::New);
            }
            continue;
        };
        match transaction_command(spec.name) {
            Some(TransactionCommand::Begin { .. }) => return Some(Spoils::New),
            Some(TransactionCommand::Switch { .. }) => return words.next().map(|_| Spoils::All),
            Some(TransactionCommand::Commit { .. } | TransactionCommand::Abort { .. }) => return None,
            Some(TransactionCommand::Explain { .. } | TransactionCommand::Fail(..)) | None => {}
        }
    }
    None
}

/// Returns the command that `name` is by itself, if that controls a transaction.
fn transaction_command(name: &str) -> Option<TransactionCommand> {
    let statement = statements(name.as_bytes()).ok()?.next()?.ok()?;
    if let Command::Transaction(command) = parse(statement).ok()?.command { Some(command) } else { None }
}

fn shown(line: &str) -> String {
    escape::abbreviated(line.as_bytes())
}
