//! Errors for commands that a backend does not support.
//!
//! A backend, the cluster behind the prompt, only reports [`Error::Unsupported`]. This module words
//! the message, and takes the hint from the command's [`Spec`]: either the command's own hint, or a
//! default for the capability that it [needs](Need).

use kvsim_sim::api::{Diagnostic, Error, ErrorCode};

use super::grammar::{FaultCommand, InspectCommand, Need, OperatorCommand, SimulatorCommand, Spec};
use super::hints::USE_SIMULATOR;
use super::{Command, CommandError, ParsedCommand};

/// A kind of real cluster. The simulated one offers every command.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RealCluster {
    /// kvsim's nodes, which the user has started.
    Nodes,
    /// The engine of this name.
    Engine(&'static str),
}

impl RealCluster {
    /// Rewords a backend's generic refusal, so that it names the command and what to do instead.
    ///
    /// Other errors pass unchanged, such as the [`Error::External`] of a backend that knows a more
    /// specific reason.
    pub(crate) fn refusal(self, parsed: &ParsedCommand, error: CommandError) -> CommandError {
        if !matches!(error.cluster_error(), Some(Error::Unsupported { .. })) {
            return error;
        }

        let message = match self {
            RealCluster::Nodes => format!("`{}` is not available on live nodes", parsed.spec.name),
            RealCluster::Engine(engine) => {
                format!("{} is not available on {engine}", refused_form(parsed))
            }
        };
        match self.alternative(parsed.spec) {
            Some(hint) => Diagnostic::new(ErrorCode::Unsupported, message).hint(hint).into(),
            None => error,
        }
    }

    /// Returns the hint for an unsupported command, or `None` if live nodes support it.
    pub(crate) fn alternative(self, spec: &Spec) -> Option<&'static str> {
        match self {
            RealCluster::Nodes => spec.on_nodes.or(match spec.need {
                Need::Faults => {
                    Some("run `kvsim` in your shell to try faults on a simulated cluster")
                }
                Need::Time => Some("just wait, because these nodes run in real time"),
                Need::Data
                | Need::Transactions
                | Need::Inspection
                | Need::Administration
                | Need::Session => None,
            }),
            RealCluster::Engine(_) => Some(spec.on_engines.unwrap_or(match spec.need {
                Need::Transactions => WITHOUT_TRANSACTIONS,
                Need::Inspection => "use `nodes`, `stats` or `where KEY`",
                Need::Data | Need::Administration | Need::Faults | Need::Time | Need::Session => {
                    USE_SIMULATOR
                }
            })),
        }
    }
}

/// Names the specific form that an engine rejected, since other forms of the command may work.
fn refused_form(parsed: &ParsedCommand) -> String {
    let form = match parsed.command {
        Command::Inspect(InspectCommand::ShowNamed { .. }) => "`show` with a node or a key",
        Command::Inspect(InspectCommand::KeysOn { .. }) => "`keys NODE`",
        Command::Operator(OperatorCommand::AddNode { .. }) => {
            "`addnode` with `--weight`, `--zone` or `--via`"
        }
        Command::Operator(OperatorCommand::RemoveNode { .. }) => "`removenode` with several nodes",
        Command::Fault(FaultCommand::OnRandomNodes { .. }) => "`kill --random`",
        Command::Simulator(SimulatorCommand::Clients(_, Some(_))) => "`clients --trace`",
        // "`abort` is not available" would be wrong: it closes what a refused `begin` has opened.
        Command::Transaction(_) => "a transaction",
        _ => return format!("`{}`", parsed.spec.name),
    };
    form.to_owned()
}

/// The hint for a transaction on an engine that has none.
pub(super) const WITHOUT_TRANSACTIONS: &str =
    "use `put KEY VALUE --if OLD` for one key, or run `kvsim` for a simulated cluster";
