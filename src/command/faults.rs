//! Executes the commands that inject faults, and those that end them.

use kvsim_core::types::Time;
use kvsim_sim::api::backend::unsupported;
use kvsim_sim::api::{AdminCommand, Backend, Diagnostic, Error, ErrorCode, Fault};

use super::grammar::{FaultCommand, NodeFault};
use super::node_list::{self, NodeList};
use super::numbers::counted;
use super::response::{Milestone, ProgressFn, StoreResponse};
use super::{CommandBackend, CommandError, CommandFile, Response, UsageError, latency};

/// Turns a fault on or off.
pub(super) fn execute(
    backend: &mut dyn CommandBackend,
    command: FaultCommand,
    file: &mut CommandFile,
) -> Result<Response, CommandError> {
    // Check for fault support before opening a latency file.
    backend.faults()?;

    let fault = match command {
        FaultCommand::Heal { scope } => {
            return Ok(Response::Healed(backend.faults()?.heal_faults(scope)));
        }
        FaultCommand::OnNodes { words, fault } => {
            let nodes = NodeList::resolve(backend, words)?;
            let results = apply_to_each(backend, &nodes.names, fault);
            return nodes.respond(backend, results);
        }
        FaultCommand::OnRandomNodes { count, fault } => {
            let names = draw_running_nodes(backend, count)?;
            let results = apply_to_each(backend, &names, fault);
            let tried = names.into_iter().zip(results).collect();
            return Ok(node_list::each_node(backend, None, tried));
        }

        // The faults of the network are all injected in the same way.
        FaultCommand::Partition { sides, is_one_way } => {
            Fault::Partition { sides: nodes_of_sides(backend, sides)?, is_one_way }
        }
        FaultCommand::Drop { percent } => Fault::Drop { percent },
        FaultCommand::Duplicate { percent } => Fault::Duplicate { percent },
        FaultCommand::Latency { spec } => {
            Fault::Latency(latency::read_with(&spec, |path| file.text(path))?)
        }
    };
    Ok(Response::Faulted(backend.faults()?.inject(fault)?))
}

/// Restarts the nodes of `words`.
pub(super) fn restart(
    backend: &mut dyn CommandBackend,
    words: Vec<String>,
    progress: ProgressFn<'_>,
) -> Result<Response, CommandError> {
    // Only a backend that can kill its nodes can start them.
    backend.faults()?;
    let nodes = NodeList::resolve(backend, words)?;

    let mut show = |percent| progress(Milestone::Percent(percent));
    let results = match backend.simulator() {
        Some(cluster) => cluster.restart_together(&nodes.names, &mut show),
        None => {
            let servers = backend.administration()?;
            let commands = nodes.names.iter().cloned().map(|name| AdminCommand::Restart { name });
            commands.map(|command| servers.administer(command, &mut show)).collect()
        }
    };
    let results = results.into_iter().map(|result| result.map(Response::Admin)).collect();
    nodes.respond(backend, results)
}

fn apply_to_each(
    backend: &mut dyn CommandBackend,
    names: &[String],
    fault: NodeFault,
) -> Vec<Result<Response, Error>> {
    names.iter().map(|name| apply(backend, name.clone(), fault)).collect()
}

fn apply(
    backend: &mut dyn CommandBackend,
    node: String,
    fault: NodeFault,
) -> Result<Response, Error> {
    let fault = match fault {
        NodeFault::Resume => return resume(backend, node),
        NodeFault::Stop => {
            let is_clean = backend.faults()?.stop_node(&node)?;
            return Ok(Response::Stopped { node, is_clean, now: virtual_time(backend) });
        }
        NodeFault::Kill { at: None, power_loss } => return kill(backend, node, power_loss),
        NodeFault::Kill { at: Some(at), power_loss } => {
            Fault::ScheduledKill { node, at, power_loss }
        }
        NodeFault::Pause => Fault::Pause { node },
        NodeFault::Slow { factor } => Fault::Slow { node, factor },
        NodeFault::Skew { us } => Fault::Skew { node, us },
        NodeFault::Disk { fault } => Fault::Disk { node, fault },
    };
    Ok(Response::Faulted(backend.faults()?.inject(fault)?))
}

fn resume(backend: &mut dyn Backend, name: String) -> Result<Response, Error> {
    let report = backend.faults()?.resume_node(&name)?;
    // Only the simulator counts the messages that waited for the node.
    Ok(match report.waited {
        Some(_) => Response::Faulted(report),
        None => Response::Store(StoreResponse::Resumed(name)),
    })
}

/// Draws the nodes of `kill --random`.
fn draw_running_nodes(
    backend: &mut dyn CommandBackend,
    count: usize,
) -> Result<Vec<String>, CommandError> {
    let cluster = backend.simulator().ok_or_else(|| unsupported("kill --random"))?;
    cluster.draw_running_nodes(count).ok_or_else(|| {
        let message =
            format!("too few nodes are running to kill {}", counted(count as u64, "node"));
        Diagnostic::new(ErrorCode::Usage, message).hint("`nodes` shows which are running").into()
    })
}

fn kill(
    backend: &mut dyn CommandBackend,
    name: String,
    power_loss: bool,
) -> Result<Response, Error> {
    // The requests that the node coordinates become *orphans*: they lose their coordinator. Only
    // the simulator knows them.
    let mut orphans = match backend.simulator() {
        Some(cluster) => cluster.inspect().requests_in_flight(),
        None => Vec::new(),
    };
    orphans.retain(|request| request.coordinator == name && !request.is_orphan);
    for request in &mut orphans {
        request.is_orphan = true;
    }

    if power_loss {
        let report = backend.faults()?.cut_power(&name)?;
        Ok(Response::PowerLost { report, orphans, now: virtual_time(backend) })
    } else {
        backend.faults()?.kill_node(&name)?;
        Ok(Response::Killed { node: name, orphans, now: virtual_time(backend) })
    }
}

/// Returns the virtual time, which is always zero on a real store.
fn virtual_time(backend: &mut dyn CommandBackend) -> Time {
    match backend.simulator() {
        Some(cluster) => cluster.now(),
        None => Time::default(),
    }
}

/// Returns the nodes on each side of a partition, whose `sides` may name zones.
fn nodes_of_sides(
    backend: &mut dyn CommandBackend,
    sides: Vec<Vec<String>>,
) -> Result<Vec<Vec<String>>, CommandError> {
    let mut expanded = Vec::new();
    for side in sides {
        let mut names = Vec::new();
        for word in side {
            match node_list::zone_named_by(&word) {
                Some(zone) => names.extend(node_list::nodes_of_zone(backend, &zone)?),
                None => names.push(word),
            }
        }
        expanded.push(names);
    }

    // A single side is cut off from all other nodes, so there must be some.
    if let [side] = &expanded[..] {
        check_other_side(backend, side)?;
    }
    Ok(expanded)
}

/// Returns E401 if all nodes are on the same `side` of a partition.
fn check_other_side(backend: &mut dyn CommandBackend, side: &[String]) -> Result<(), CommandError> {
    let names = match backend.servers() {
        Ok(_) => backend.node_names(),
        Err(_) => backend.inspection()?.node_reports()?.into_iter().map(|node| node.id).collect(),
    };
    if names.iter().all(|name| side.contains(name)) {
        return Err(UsageError::NoOtherSide.into());
    }
    Ok(())
}
