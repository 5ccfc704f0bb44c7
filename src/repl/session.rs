//! A session executes commands and returns their results. It never prints or prompts.

mod roles;

use kvsim_sim::api::backend::unsupported;
use kvsim_sim::api::{Backend, Error, OpenTransactions};

use super::engine;
use super::input::{Input, LostStep, Refusal, Typed};
use super::progress::{Progress, Report};
use super::save::SaveTarget;
use super::simulation::Simulation;
use crate::command::grammar::{
    DataCommand, HelpSubject, OperatorCommand, SessionCommand, SimulatorCommand,
};
use crate::command::numbers::counted;
use crate::command::{
    Command, CommandError, CommandResult, RealCluster, Response, UsageError, escape,
};
use crate::engine::EngineCluster;

/// The cluster that commands run on.
pub enum Session {
    Simulated(Box<Simulation>),
    /// Real processes: kvsim's own nodes, or another engine such as etcd.
    Real {
        cluster: Box<EngineCluster>,
        /// The node that the [role](roles) `@last` names.
        last_faulted: Option<String>,
    },
}

impl Session {
    /// Runs a statement. A refused statement does not run: it returns its error, and
    /// [spoils](super::input) its transaction, which then cannot commit.
    pub fn run(&mut self, mut input: Input, progress: &mut dyn Progress) -> CommandResult {
        input.check(|parsed, text| {
            self.check_not_ambiguous(&parsed.command, text)?;
            roles::resolve(&mut parsed.command, self)
        });
        let Input { typed, parsed } = input;
        let parsed = match parsed {
            Ok(parsed) => parsed,
            Err(Refusal { error, step, .. }) => {
                // Rejected input may be arbitrarily long or unprintable.
                let typed = Typed { text: escape::abbreviated(typed.text.as_bytes()), ..typed };
                return self.answer(typed, step, Err(error));
            }
        };
        if let Command::Session(SessionCommand::Help { about }) = parsed.command {
            return self.answer(typed, None, Ok(self.help(about)));
        }

        match self {
            Session::Simulated(simulation) => simulation.run(typed, parsed, progress),
            Session::Real { cluster, .. } => {
                let result = engine::run(cluster, parsed.spec, parsed.command.clone(), progress);
                let result = result.map_err(|error| kind_of(cluster).refusal(&parsed, error));
                let step = match &result {
                    Ok(_) => None,
                    Err(error) => LostStep::from_command(&parsed.command, &typed.text, error),
                };
                self.answer(typed, step, result)
            }
        }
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
        if let Session::Simulated(simulation) = self {
            simulation.add_answered(step.text().to_owned().into(), Some(step), None);
        } else if let Some(transactions) = self.transactions() {
            step.spoil(transactions);
        }
    }

    /// Takes the background events that occurred during the last command.
    pub fn take_reports(&mut self) -> Vec<Report> {
        match self {
            Session::Simulated(simulation) => simulation.take_reports(),
            Session::Real { cluster, .. } => {
                let mut reports = Vec::new();
                if let Some(nodes) = cluster.own_nodes() {
                    reports.extend(nodes.take_notes().into_iter().map(Report::Note));
                }
                if let Some(clients) = cluster.take_clients() {
                    reports.push(engine::clients_ended(clients));
                }
                reports
            }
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
                let keys = match self {
                    Session::Simulated(simulation) => simulation.cluster().inspect().count(),
                    Session::Real { cluster, .. } => {
                        cluster.check_not_guest()?;
                        cluster.key_count()?.found
                    }
                };
                Some(format!("Delete all data ({}) from every node?", counted(keys, "key")))
            }
            Command::Session(SessionCommand::Reset { confirmed: false })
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
        match self {
            Session::Simulated(_) => true,
            Session::Real { cluster, .. } => !cluster.is_operator(),
        }
    }

    pub fn save(&mut self, target: &SaveTarget, progress: &mut dyn Progress) -> CommandResult {
        match self {
            Session::Simulated(simulation) => simulation.save(target, progress),
            Session::Real { cluster, .. } if cluster.is_operator() => {
                Err(unsupported("a recording").into())
            }
            Session::Real { cluster, .. } => {
                target.write_history(&cluster.history(), &cluster.title())
            }
        }
    }

    /// Closes the cluster. Returns a closing message, if there is one.
    pub fn close(self) -> Result<Option<String>, CommandError> {
        match self {
            Session::Simulated(simulation) => simulation.close(),
            Session::Real { cluster, .. } => {
                let prefix = cluster.prefix.clone();
                let removed = cluster.close()?;
                if removed == 0 {
                    return Ok(None);
                }
                Ok(Some(engine::removed_keys(removed, &prefix)))
            }
        }
    }

    pub fn simulation(&mut self) -> Option<&mut Simulation> {
        if let Session::Simulated(simulation) = self { Some(simulation) } else { None }
    }

    /// Returns true if the data outlives the session.
    pub fn keeps_data(&self) -> bool {
        match self {
            Session::Simulated(simulation) => simulation.data_dir().is_some(),
            Session::Real { .. } => true,
        }
    }

    /// Returns the names of the nodes.
    pub fn node_names(&self) -> Vec<String> {
        match self {
            Session::Simulated(simulation) => simulation.cluster().members(),
            Session::Real { cluster, .. } => {
                cluster.addresses().into_iter().map(|(name, _)| name).collect()
            }
        }
    }

    pub fn transactions(&mut self) -> Option<&mut OpenTransactions> {
        match self {
            Session::Simulated(simulation) => simulation.backend().open_transactions().ok(),
            Session::Real { cluster, .. } => cluster.open_transactions().ok(),
        }
    }

    fn is_in_transaction(&mut self) -> bool {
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

    fn help(&self, about: HelpSubject) -> Response {
        let Session::Real { cluster, .. } = self else { return Response::Help(about) };
        match (kind_of(cluster), about) {
            (RealCluster::Engine(_), HelpSubject::Basics) => Response::Help(HelpSubject::Engine),
            (RealCluster::Engine(_), _) => Response::Help(about),
            (RealCluster::Nodes, _) => Response::HelpOnNodes(about),
        }
    }

    /// Refuses `remove node2`. It would delete the key of that name, but the user may mean the
    /// node.
    fn check_not_ambiguous(&self, command: &Command, text: &str) -> Result<(), UsageError> {
        let Command::Data(DataCommand::Write { key, .. }) = command else {
            return Ok(());
        };
        let first_word = text.split(' ').next().unwrap_or_default();
        if !first_word.eq_ignore_ascii_case("remove") {
            return Ok(());
        }

        if let Some(name) = self.node_names().into_iter().find(|name| name.as_bytes() == key) {
            let is_guest = matches!(self, Session::Real { cluster, .. } if cluster.is_guest());
            return Err(UsageError::NodeOrKey { name, is_guest });
        }
        Ok(())
    }
}

fn kind_of(cluster: &EngineCluster) -> RealCluster {
    if cluster.is_operator() {
        RealCluster::Nodes
    } else {
        RealCluster::Engine(cluster.kind.name())
    }
}
