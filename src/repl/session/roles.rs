//! Roles, by which a script names a node that differs from run to run: `@leader`, `@primary:KEY`, `@replica:KEY`, `@last`.
//!
//! A role is replaced with the name of its node just before its command runs. No name begins with `@`.

use kvsim_sim::api::{Backend, Diagnostic, Error, ErrorCode};

use super::Subject;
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
        match self {
            Subject::Simulated(simulated) => leader(&mut simulated.cluster),
            Subject::Engine(cluster) => leader(&mut **cluster),
        }
    }

    fn replicas(&mut self, key: &[u8]) -> Result<Vec<String>, Error> {
        match self {
            Subject::Simulated(simulated) => replicas(&mut simulated.cluster, key),
            Subject::Engine(cluster) => replicas(&mut **cluster, key),
        }
    }
}

fn leader(backend: &mut impl Backend) -> Result<String, Error> {
    // This does not wait for a node that is known to be paused.
    if let Ok(servers) = backend.servers() {
        return servers.leader();
    }
    let absent = || Error::Relayed(Diagnostic::new(ErrorCode::NoLeader, "no leader is elected").hint("wait failover"));
    backend.node_views()?.leader_report()?.leader.ok_or_else(absent)
}

fn replicas(backend: &mut impl Backend, key: &[u8]) -> Result<Vec<String>, Error> {
    match backend.inspection() {
        Ok(inspection) => Ok(inspection.placement(key)?.replicas),
        Err(_) => backend.servers()?.replicas(key),
    }
}

const ROLES: &str = "the roles are @leader, @primary:KEY, @replica:KEY and @last";
