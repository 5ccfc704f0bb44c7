//! Roles let a script name a node that varies between runs:
//!
//! - `@leader`: the elected leader.
//! - `@primary:KEY` and `@replica:KEY`: the first and the second replica of the key.
//! - `@last`: the node of the last `kill`, `pause` or `partition`.
//!
//! A role is resolved each time that its command runs, because a replay on another shape may give
//! it to another node. Node names never begin with `@`.

use kvsim_sim::api::{Backend, Diagnostic, Error, ErrorCode, LeaderReport, NoLeaderReason};

use crate::command::grammar::{FaultCommand, NodeFault};
use crate::command::{
    Command, CommandBackend, CommandError, CommandResult, Hints, Response, node_list,
};

/// The state that the roles of a session depend on, besides its cluster.
#[derive(Default)]
pub struct Roles {
    /// The node that `@last` names.
    last: Option<String>,
}

impl Roles {
    /// Resolves the roles in `command`, and passes it to `execute`.
    pub fn run<B: CommandBackend>(
        &mut self,
        backend: &mut B,
        mut command: Command,
        execute: impl FnOnce(&mut B, Command) -> CommandResult,
    ) -> CommandResult {
        self.resolve(&mut command, backend)?;
        let named = faulted_node(&command);
        let is_random = matches!(command, Command::Fault(FaultCommand::OnRandomNodes { .. }));
        let response = execute(backend, command)?;
        let faulted = match &response {
            Response::EachNode { results, .. } if is_random => {
                results.last().map(|result| result.node.clone())
            }
            _ => named,
        };
        // Only a success counts, because a replay may skip a command that was refused.
        if faulted.is_some() {
            self.last = faulted;
        }
        Ok(response)
    }

    /// Replaces the roles in a command with names, and refuses a zone where it cannot be used.
    fn resolve(
        &self,
        command: &mut Command,
        backend: &mut dyn CommandBackend,
    ) -> Result<(), CommandError> {
        let accepts_zones = command.treatment().accepts_zones;
        for name in command.nodes_mut() {
            self.resolve_name(name, backend)?;

            if node_list::zone_named_by(name).is_some() {
                if backend.simulator().is_none() {
                    return Err(node_list::no_zones().into());
                }
                if !accepts_zones {
                    let message = format!("'{name}' is a zone, but this command needs a node");
                    return Err(Diagnostic::new(ErrorCode::Usage, message).hint(ZONES).into());
                }
            } else if matches!(name.as_str(), "leader" | "primary" | "replica")
                && !backend.node_names().contains(name)
            {
                // The user has probably left out the `@` of a role.
                let unknown = Error::UnknownNode { label: name.clone(), known: Vec::new() };
                return Err(unknown.diagnostic().hint(ROLES).into());
            }
        }
        Ok(())
    }

    /// Replaces `name` with the name of a node, if it is a role.
    fn resolve_name(
        &self,
        name: &mut String,
        backend: &mut dyn CommandBackend,
    ) -> Result<(), CommandError> {
        if name.starts_with('@') {
            *name = resolve_role(name, backend, self.last.as_deref())?;
        }
        Ok(())
    }
}

/// Returns the last word of a `kill` or a `pause`, or the first of a `partition`.
fn faulted_node(command: &Command) -> Option<String> {
    match command {
        Command::Fault(FaultCommand::OnNodes {
            words,
            fault: NodeFault::Kill { .. } | NodeFault::Stop | NodeFault::Pause,
        }) => words.last().cloned(),
        Command::Fault(FaultCommand::Partition { sides, .. }) => {
            sides.iter().flatten().next().cloned()
        }
        _ => None,
    }
}

/// Returns the name of the node that has `role`.
fn resolve_role(
    role: &str,
    backend: &mut dyn CommandBackend,
    last: Option<&str>,
) -> Result<String, CommandError> {
    if role == "@leader" {
        return leader(backend);
    }

    if role == "@last" {
        if backend.faults().is_err() {
            let hint = "name the node instead; `nodes` lists them";
            return Err(unresolved(role, ", because kvsim causes no faults here", hint));
        }
        let hint = "`@last` is the node of the last `kill`, `pause` or `partition`";
        return last.map(str::to_owned).ok_or_else(|| unresolved(role, "", hint));
    }

    let (index, key) = match role.split_once(':') {
        Some(("@primary", key)) => (0, key),
        Some(("@replica", key)) => (1, key),
        _ => return Err(unresolved(role, "", ROLES)),
    };
    let replicas = replicas(backend, key.as_bytes())?;
    replicas.into_iter().nth(index).ok_or_else(|| {
        unresolved(role, ", because the key has too few replicas", "`where KEY` lists its replicas")
    })
}

/// Returns the error for a role that no node has. `reason` continues the sentence.
fn unresolved(role: &str, reason: &str, hint: &str) -> CommandError {
    let message = format!("no node is {role}{reason}");
    CommandError::Session(Diagnostic::new(ErrorCode::UnknownNode, message).hint(hint))
}

fn leader(backend: &mut dyn CommandBackend) -> Result<String, CommandError> {
    // Prefer `servers`, which only a real store has. It does not wait for a node that is known to
    // be paused.
    if let Ok(servers) = backend.servers() {
        return Ok(servers.leader()?);
    }
    let LeaderReport { leader, absence, .. } = backend.inspection()?.leader_report()?;
    leader.ok_or_else(|| {
        let reason = absence.unwrap_or_else(|| NoLeaderReason::new("none is elected"));
        CommandError::with_hints(Error::NoLeader(reason), &Hints::new(backend))
    })
}

fn replicas(backend: &mut dyn Backend, key: &[u8]) -> Result<Vec<String>, Error> {
    match backend.inspection() {
        Ok(inspection) => Ok(inspection.placement(key)?.replicas),
        Err(_) => backend.servers()?.replicas(key),
    }
}

const ROLES: &str = "the roles are `@leader`, `@primary:KEY`, `@replica:KEY` and `@last`";
const ZONES: &str = "`nodes` lists the nodes of each zone";
