//! Roles let a script name a node that varies between runs:
//!
//! - `@leader`: the elected leader.
//! - `@primary:KEY` and `@replica:KEY`: the first and the second replica of the key.
//! - `@last`: the node of the last `kill`, `pause` or `partition`.
//!
//! A role is resolved just before its command runs. Node names never begin with `@`.

use kvsim_sim::api::{Backend, Diagnostic, Error, ErrorCode};

use super::Session;
use crate::command::grammar::FaultCommand;
use crate::command::{Command, CommandError, zone};

/// Replaces the roles in a command with names, and refuses a zone where it cannot be used.
pub fn resolve(command: &mut Command, session: &mut Session) -> Result<(), CommandError> {
    let accepts_zones = command.accepts_zones();
    for name in command.nodes_mut() {
        if name.starts_with('@') {
            *name = resolve_role(name, session)?;
        }

        if zone::named_by(name).is_some() {
            if session.simulation().is_none() {
                return Err(zone::unsupported().into());
            }
            if !accepts_zones {
                let message = format!("'{name}' is a zone, but this command needs a node");
                return Err(Diagnostic::new(ErrorCode::Usage, message).hint(ZONES).into());
            }
        } else if matches!(name.as_str(), "leader" | "primary" | "replica")
            && !session.node_names().contains(name)
        {
            // The user has probably left out the `@` of a role.
            let unknown = Error::UnknownNode { label: name.clone(), known: Vec::new() };
            return Err(unknown.diagnostic().hint(ROLES).into());
        }
    }

    // Remember the node for `@last`. A simulated session looks it up in its journal instead.
    if let Session::Real { last_faulted, .. } = session
        && let Some(name) = faulted_node(command)
    {
        *last_faulted = Some(name);
    }
    Ok(())
}

/// Returns the node that a `kill`, `pause` or `partition` names first.
fn faulted_node(command: &Command) -> Option<String> {
    match command {
        Command::Fault(FaultCommand::Kill { name, .. } | FaultCommand::Pause { name }) => {
            Some(name.clone())
        }
        Command::Fault(FaultCommand::Partition { sides, .. }) => {
            sides.iter().flatten().next().cloned()
        }
        _ => None,
    }
}

/// Returns the name of the node that has `role`.
fn resolve_role(role: &str, session: &mut Session) -> Result<String, CommandError> {
    if role == "@leader" {
        return session.leader();
    }

    if role == "@last" {
        if let Session::Real { cluster, .. } = session
            && cluster.directory().is_none()
        {
            let hint = "name the node instead; `nodes` lists them";
            return Err(unresolved(role, ", because kvsim causes no faults here", hint));
        }
        let hint = "`@last` is the node of the last `kill`, `pause` or `partition`";
        return session.last_faulted().ok_or_else(|| unresolved(role, "", hint));
    }

    let (index, key) = match role.split_once(':') {
        Some(("@primary", key)) => (0, key),
        Some(("@replica", key)) => (1, key),
        _ => return Err(unresolved(role, "", ROLES)),
    };
    let replicas = session.replicas(key.as_bytes())?;
    replicas.into_iter().nth(index).ok_or_else(|| {
        unresolved(role, ", because the key has too few replicas", "`where KEY` lists its replicas")
    })
}

/// Returns the error for a role that no node has. `reason` continues the sentence.
fn unresolved(role: &str, reason: &str, hint: &str) -> CommandError {
    let message = format!("no node is {role}{reason}");
    CommandError::Session(Diagnostic::new(ErrorCode::UnknownNode, message).hint(hint))
}

impl Session {
    fn last_faulted(&self) -> Option<String> {
        match self {
            Session::Simulated(simulation) => simulation.commands().find_map(faulted_node),
            Session::Real { last_faulted, .. } => last_faulted.clone(),
        }
    }

    fn leader(&mut self) -> Result<String, CommandError> {
        match self {
            Session::Simulated(simulation) => leader(simulation.backend()),
            Session::Real { cluster, .. } => leader(&mut **cluster),
        }
    }

    fn replicas(&mut self, key: &[u8]) -> Result<Vec<String>, Error> {
        match self {
            Session::Simulated(simulation) => replicas(simulation.backend(), key),
            Session::Real { cluster, .. } => replicas(&mut **cluster, key),
        }
    }
}

fn leader(backend: &mut impl Backend) -> Result<String, CommandError> {
    // Prefer `servers`, which only a real store has. It does not wait for a node that is known to
    // be paused.
    if let Ok(servers) = backend.servers() {
        return Ok(servers.leader()?);
    }
    backend.inspection()?.leader_report()?.leader.ok_or_else(|| {
        let diagnostic = Diagnostic::new(ErrorCode::NoLeader, "no leader is elected");
        CommandError::Session(diagnostic.hint("run `wait failover`"))
    })
}

fn replicas(backend: &mut impl Backend, key: &[u8]) -> Result<Vec<String>, Error> {
    match backend.inspection() {
        Ok(inspection) => Ok(inspection.placement(key)?.replicas),
        Err(_) => backend.servers()?.replicas(key),
    }
}

const ROLES: &str = "the roles are `@leader`, `@primary:KEY`, `@replica:KEY` and `@last`";
const ZONES: &str = "only `kill`, `restart` and `partition` accept a zone; `nodes` lists its nodes";
