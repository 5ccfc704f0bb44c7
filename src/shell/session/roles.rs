//! Roles, by which a script names a node that differs from run to run: `@leader`, `@primary:KEY`, `@replica:KEY`, `@last`.
//!
//! A role is replaced with the name of its node just before its command runs. No name begins with `@`.

use super::Subject;
use crate::api::{Backend, Diagnostic, Error, ErrorCode};
use crate::command::Command;
use crate::command::grammar::FaultCommand;

/// The state that roles need from one command to the next.
#[derive(Default)]
pub struct Roles {
    /// The node that the last `kill`, `pause` or `partition` has named first.
    last: Option<String>,
}

impl Roles {
    /// Replaces the roles in a command with names.
    pub fn resolve(&mut self, command: &mut Command, subject: &mut Subject) -> Result<(), Error> {
        for name in command.nodes_mut() {
            if name.starts_with('@') {
                *name = self.node(name, subject)?;
            } else if ["leader", "primary", "replica"].contains(&&**name) && !subject.nodes().contains(name) {
                let unknown = Diagnostic::new(ErrorCode::UnknownNode, format!("unknown node '{name}'"));
                return Err(Error::Relayed(unknown.hint(ROLES)));
            }
        }
        let is_fault = matches!(
            command,
            Command::Fault(FaultCommand::Kill { .. } | FaultCommand::Pause { .. } | FaultCommand::Partition { .. })
        );
        if is_fault {
            self.last = command.nodes_mut().first().map(|name| name.to_string());
        }
        Ok(())
    }

    fn node(&self, role: &str, subject: &mut Subject) -> Result<String, Error> {
        let nobody = |why: &str, hint: &str| {
            Error::Relayed(Diagnostic::new(ErrorCode::UnknownNode, format!("no node is {role}{why}")).hint(hint))
        };
        match role.split_once(':') {
            None if role == "@last" && matches!(subject, Subject::Engine(cluster) if cluster.directory().is_none()) => {
                Err(nobody(": kvsim causes no faults here", "name the node: nodes lists them"))
            }
            None if role == "@last" => {
                self.last.clone().ok_or_else(|| nobody("", "it names the node of the last kill, pause or partition"))
            }
            None if role == "@leader" => subject.leader(),
            Some((kind @ ("@primary" | "@replica"), key)) => {
                let node = subject.replicas(key.as_bytes())?.into_iter().nth(usize::from(kind == "@replica"));
                node.ok_or_else(|| nobody(": the key has too few replicas", "where KEY lists them"))
            }
            _ => Err(nobody("", ROLES)),
        }
    }
}

impl Subject {
    fn leader(&mut self) -> Result<String, Error> {
        let report = match self {
            Subject::Simulated(simulated) => simulated.cluster.node_views()?.leader_report()?,
            Subject::Engine(cluster) if cluster.is_operator() => cluster.node_views()?.leader_report()?,
            Subject::Engine(cluster) => return cluster.leader(),
        };
        let absent =
            || Error::Relayed(Diagnostic::new(ErrorCode::NoLeader, "no leader is elected").hint("wait failover"));
        report.leader.ok_or_else(absent)
    }

    fn replicas(&mut self, key: &[u8]) -> Result<Vec<String>, Error> {
        match self {
            Subject::Simulated(simulated) => Ok(simulated.cluster.locate(key)?.replicas),
            Subject::Engine(cluster) if cluster.is_operator() => Ok(cluster.inspection()?.placement(key)?.replicas),
            Subject::Engine(cluster) => cluster.replicas(key),
        }
    }
}

const ROLES: &str = "the roles are @leader, @primary:KEY, @replica:KEY and @last";
