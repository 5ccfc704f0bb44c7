//! A session executes commands and returns their results. It never prints or prompts.
//!
//! [`Session`] has two implementations: a [`Simulation`], whose journal lets it go back in time,
//! and a [`RealSession`](real::RealSession) on real processes. Both pass their commands to the
//! one executor in [`command`](crate::command). What only a simulation can do, such as `back` and
//! lessons, is reached through [`Session::simulation`].
//!
//! Tests: `simulation/tests.rs`, the golden scripts in `tests/integration/cli`, and
//! `tests/integration/fuzzing`.

pub mod input;
pub mod interrupt;
pub mod progress;
pub mod real;
mod roles;
pub mod save;
pub mod side_thread;
pub mod simulation;
mod snapshot;
pub mod sweep;
mod tracked_disk;
mod verdict;

use kvsim_sim::api::{Error, KeyCount, OpenTransactions};

use self::input::{Input, LostStep, Refusal, Typed};
pub use self::interrupt::CtrlC;
use self::progress::{Progress, Report};
use self::save::SaveTarget;
use self::simulation::Simulation;
pub use self::tracked_disk::TrackedDisk;
use crate::command::grammar::{JournalCommand, OperatorCommand, SimulatorCommand};
use crate::command::index::HelpSubject;
use crate::command::numbers::counted_keys;
use crate::command::{
    Command, CommandBackend, CommandError, CommandResult, ParsedCommand, RealCluster, Response,
    UsageError, escape,
};

/// A cluster that runs the statements of one user.
///
/// Drivers call `run` and the other methods of `dyn Session`, which hold the rules that are the
/// same for every cluster.
pub trait Session {
    /// Returns the cluster for inspection. Do not change a simulated one: its journal would miss
    /// the change.
    fn backend(&mut self) -> &mut dyn CommandBackend;

    /// Returns the simulation, or `None` on a real cluster.
    fn simulation(&mut self) -> Option<&mut Simulation> {
        None
    }

    /// Returns the kind of the real cluster, or `None` on a simulated one.
    fn real_cluster(&self) -> Option<RealCluster> {
        None
    }

    /// Returns true on an etcd, Valkey or Redis cluster that kvsim has not started.
    fn is_guest(&self) -> bool {
        false
    }

    /// Executes a command that has passed all checks, after resolving its [roles].
    fn execute(
        &mut self,
        typed: Typed,
        parsed: ParsedCommand,
        progress: &mut dyn Progress,
    ) -> CommandResult;

    /// Takes the notes, and the results of background work, that have not been shown yet.
    fn take_reports(&mut self) -> Vec<Report>;

    /// Lets clients that have an end run to it. Ctrl-C cuts that short.
    fn finish_clients(&mut self, progress: &mut dyn Progress);

    /// Stops the clients, if there are any. [`Session::take_reports`] then has their report.
    fn stop_clients(&mut self);

    /// Returns the number of keys that `clear --data` would delete, or the reason why it may not.
    fn keys_to_clear(&mut self) -> Result<KeyCount, Error>;

    /// Writes the session in the format of `target`. The caller has checked `can_save`.
    fn save(&mut self, target: &SaveTarget, progress: &mut dyn Progress) -> CommandResult;

    /// Closes the cluster. Returns a closing message, if there is one.
    fn close(self: Box<Self>) -> Result<Option<String>, CommandError>;
}

impl dyn Session + '_ {
    /// Runs a statement. A refused statement does not run: it returns its error, and
    /// [spoils](input) its transaction, which then cannot commit.
    pub fn run(&mut self, mut input: Input, progress: &mut dyn Progress) -> CommandResult {
        input.check(|parsed, text| Ok(self.check_not_ambiguous(&parsed.command, text)?));
        let Input { typed, parsed } = input;
        let parsed = match parsed {
            Ok(parsed) => parsed,
            Err(Refusal { error, step, .. }) => {
                // Rejected input may be arbitrarily long or unprintable.
                let typed = Typed { text: escape::abbreviated(typed.text.as_bytes()), ..typed };
                return self.answer(typed, step, Err(error));
            }
        };
        if let Command::Help { words } = &parsed.command {
            return self.answer(typed, None, Ok(self.help(words)));
        }
        self.execute(typed, parsed, progress)
    }

    /// Records a statement whose `result` is already known, and returns the result. If the
    /// statement was a lost `step`, its transaction is spoiled.
    pub fn answer(
        &mut self,
        typed: Typed,
        step: Option<LostStep>,
        result: CommandResult,
    ) -> CommandResult {
        if let Some(simulation) = self.simulation() {
            simulation.add_answered(typed, step, Some(&result));
        } else if let Some(step) = step {
            self.lose_input(step);
        }
        result
    }

    /// Spoils the affected transaction when a driver fails to deliver input.
    pub fn lose_input(&mut self, step: LostStep) {
        if let Some(simulation) = self.simulation() {
            simulation.add_answered(step.text().to_owned().into(), Some(step), None);
        } else if let Some(transactions) = self.transactions() {
            step.spoil(transactions);
        }
    }

    /// Returns the confirmation prompt for a destructive command.
    pub fn question_before(&mut self, command: &Command) -> Result<Option<String>, Error> {
        let is_in_transaction = self.is_in_transaction();
        let question = match command {
            // In a transaction the command is refused anyway.
            Command::Operator(OperatorCommand::ClearData { confirmed: false })
                if !is_in_transaction =>
            {
                let keys = self.keys_to_clear()?;
                Some(format!("Delete all data ({}) from every node?", counted_keys(keys)))
            }
            Command::Journal(JournalCommand::Reset { confirmed: false })
                if let Some(simulation) = self.simulation() =>
            {
                let place = match simulation.data_dir() {
                    Some(path) => escape::path(path),
                    None => "memory".to_owned(),
                };
                Some(format!(
                    "Delete all data in {place} and start a new cluster? This cannot be undone."
                ))
            }
            Command::Journal(JournalCommand::Reshape { change, confirmed: false })
                if let Some(simulation) = self.simulation() =>
            {
                simulation.question_before_reshape(change)
            }
            Command::Simulator(SimulatorCommand::GoTo { time })
                if let Some(simulation) = self.simulation() =>
            {
                simulation.question_before_goto(*time)
            }
            _ => None,
        };
        Ok(question)
    }

    /// Returns false on external kvsim nodes, where nothing is recorded.
    pub fn can_save(&self) -> bool {
        !matches!(self.real_cluster(), Some(RealCluster::Nodes))
    }

    /// Returns true if the data outlives the session.
    pub fn keeps_data(&mut self) -> bool {
        self.simulation().is_none_or(|simulation| simulation.data_dir().is_some())
    }

    pub fn transactions(&mut self) -> Option<&mut OpenTransactions> {
        self.backend().open_transactions().ok()
    }

    pub fn is_in_transaction(&mut self) -> bool {
        self.transactions().is_some_and(|transactions| transactions.current().is_some())
    }

    /// Returns a note on each transaction that would be left unfinished if the session ended now.
    pub fn unfinished_transactions(&mut self) -> Vec<String> {
        let keeps_data = self.keeps_data();
        let Some(transactions) = self.transactions() else { return Vec::new() };

        let mut notes = Vec::new();
        for name in transactions.names() {
            notes.push(format!("{name} was not committed, so its writes are dropped"));
        }

        // An unknown outcome matters only if a later session can see the data.
        if keeps_data {
            for name in transactions.indeterminate_names() {
                notes.push(format!(
                    "{name} may or may not have committed, and another session cannot retry it; \
                     in the next session, `advance` past its timeout and read its keys in a \
                     transaction, then run it again only if its writes are missing and no other \
                     client writes those keys"
                ));
            }
        }
        notes
    }

    fn help(&self, words: &str) -> Response {
        let about = HelpSubject::find(words).unwrap_or(HelpSubject::Basics);
        match (self.real_cluster(), about) {
            (Some(RealCluster::Nodes), _) => Response::HelpOnNodes(about),
            (Some(_), HelpSubject::Basics) => Response::Help(HelpSubject::Engine),
            _ => Response::Help(about),
        }
    }

    /// Refuses `remove node2`. It would delete the key of that name, but the user may mean the
    /// node.
    fn check_not_ambiguous(&mut self, command: &Command, text: &str) -> Result<(), UsageError> {
        let first_word = text.split(' ').next().unwrap_or_default();
        if !first_word.eq_ignore_ascii_case("remove") {
            return Ok(());
        }

        let keys = command.keys();
        let names = self.backend().node_names();
        if let Some(name) = names.into_iter().find(|name| keys.contains(&name.as_bytes())) {
            return Err(UsageError::NodeOrKey { name, is_guest: self.is_guest() });
        }
        Ok(())
    }
}
