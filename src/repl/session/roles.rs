//! Roles let a script name a node that varies between runs: `@leader`, `@primary:KEY`,
//! `@replica:KEY` and `@last`.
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
            *name = node(name, session)?;
        }
        if zone::named_by(name).is_some() {
            if session.simulation().is_none() {
                return Err(zone::unsupported().into());
            }
            if !accepts_zones {
                let message = format!("'{name}' is a zone, but this command needs a node");
                return Err(Diagnostic::new(ErrorCode::Usage, message).hint(ZONES).into());
            }
        } else if ["leader", "primary", "replica"].contains(&&**name)
            && !session.nodes().contains(name)
        {
            let unknown = Error::UnknownNode { label: name.clone(), known: Vec::new() };
            return Err(unknown.diagnostic().hint(ROLES).into());
        }
    }
    if let (Session::Real { last_faulted, .. }, Some(node)) = (session, faulted_node(command)) {
        *last_faulted = Some(node);
    }
    Ok(())
}

/// Returns the node that a `kill`, `pause` or `partition` names first.
fn faulted_node(command: &Command) -> Option<String> {
    match command {
        Command::Fault(FaultCommand::Kill { id, .. } | FaultCommand::Pause { id }) => {
            Some(id.clone())
        }
        Command::Fault(FaultCommand::Partition { sides, .. }) => {
            sides.iter().flatten().next().cloned()
        }
        _ => None,
    }
}

fn node(role: &str, session: &mut Session) -> Result<String, CommandError> {
    let nobody = |why: &str, hint: &str| {
        CommandError::Session(
            Diagnostic::new(ErrorCode::UnknownNode, format!("no node is {role}{why}")).hint(hint),
        )
    };
    match role.split_once(':') {
        None if role == "@last"
            && matches!(session, Session::Real { cluster, .. } if cluster.directory().is_none()) =>
        {
            Err(nobody(
                ", because kvsim causes no faults here",
                "name the node instead; `nodes` lists them",
            ))
        }
        None if role == "@last" => session.last_faulted().ok_or_else(|| {
            nobody("", "`@last` is the node of the last `kill`, `pause` or `partition`")
        }),
        None if role == "@leader" => session.leader(),
        Some((kind @ ("@primary" | "@replica"), key)) => {
            let index = if kind == "@primary" { 0 } else { 1 };
            let node = session.replicas(key.as_bytes())?.into_iter().nth(index);
            node.ok_or_else(|| {
                nobody(", because the key has too few replicas", "`where KEY` lists its replicas")
            })
        }
        _ => Err(nobody("", ROLES)),
    }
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
    // This does not wait for a node that is known to be paused.
    if let Ok(servers) = backend.servers() {
        return Ok(servers.leader()?);
    }
    let absent = || {
        CommandError::Session(
            Diagnostic::new(ErrorCode::NoLeader, "no leader is elected")
                .hint("run `wait failover`"),
        )
    };
    backend.inspection()?.leader_report()?.leader.ok_or_else(absent)
}

fn replicas(backend: &mut impl Backend, key: &[u8]) -> Result<Vec<String>, Error> {
    match backend.inspection() {
        Ok(inspection) => Ok(inspection.placement(key)?.replicas),
        Err(_) => backend.servers()?.replicas(key),
    }
}

const ROLES: &str = "the roles are `@leader`, `@primary:KEY`, `@replica:KEY` and `@last`";
const ZONES: &str = "only `kill`, `restart` and `partition` accept a zone; `nodes` lists its nodes";
