//! The refusal of a command whose backend lacks what it needs.
//!
//! A backend only says that it lacks something. The words for the user come from the command's row of the table.

use kvsim_sim::api::Error;

use super::CommandError;
use super::grammar::{Need, Spec, USE_SIMULATOR};

/// A kind of real cluster. The simulated one offers every command.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RealCluster {
    /// kvsim's nodes, which the user has started.
    Nodes,
    /// The engine of this name.
    Engine(&'static str),
}

impl RealCluster {
    /// Rewords [`Error::Unsupported`] of the command `spec`, so that it names the command and what to do instead.
    ///
    /// Other errors stay. So does the refusal of a command that this kind of cluster has as a rule, since only the
    /// backend knows the reason.
    pub(crate) fn refusal(self, spec: &Spec, error: CommandError) -> CommandError {
        let on = match self {
            RealCluster::Nodes => "live nodes",
            RealCluster::Engine(name) => name,
        };
        match (error, self.alternative(spec)) {
            (CommandError::Cluster(Error::Unsupported { .. }), Some(instead)) => {
                Error::Unsupported { what: spec.name, on, instead }.into()
            }
            (error, _) => error,
        }
    }

    /// Returns what to do instead of a command. Live nodes have an alternative only to the commands that they lack.
    pub(crate) fn alternative(self, spec: &Spec) -> Option<&'static str> {
        match self {
            RealCluster::Nodes => spec.on_nodes.or(match spec.need {
                Need::Faults => Some("run kvsim in your shell to inject faults into a simulated network"),
                Need::Time => Some("these nodes run in real time: just wait"),
                Need::Data | Need::Transactions | Need::Inspection | Need::Administration | Need::Session => None,
            }),
            RealCluster::Engine(_) => Some(spec.on_engines.unwrap_or(match spec.need {
                Need::Transactions => WITHOUT_TRANSACTIONS,
                Need::Inspection => "use nodes, stats or where KEY",
                Need::Data | Need::Administration | Need::Faults | Need::Time | Need::Session => USE_SIMULATOR,
            })),
        }
    }
}

/// The hint for a transaction on an engine that has none.
pub(super) const WITHOUT_TRANSACTIONS: &str = "use put --if for one key, or run kvsim for a simulated cluster";
