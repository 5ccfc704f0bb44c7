//! Checks whether an admin command can run now.
//!
//! A node is *given up* once a forced removal has abandoned it. It must never run again, even if
//! that removal has not finished.

use std::collections::BTreeSet;

use kvsim_core::node;
use kvsim_core::protocol::ring_change::Change;
use kvsim_core::ring::{Member, Zone};
use kvsim_core::types::NodeId;

use crate::api::{AdminCommand, Error};
use crate::cluster::change::ChangeLog;
use crate::world::World;

/// Returns the member that `name` would become, or the reason why it cannot join now.
pub(in crate::cluster) fn joiner(
    world: &World,
    changes: &ChangeLog,
    name: &str,
    weight: f64,
    zone: Option<&Zone>,
) -> Result<Member, Error> {
    let member = node::joiner(&world.topology, name, weight, zone)
        .map_err(|why| world.hosts.rejected(why))?;

    // A node that is joining or has just left is not a member, but its directory still takes up the
    // name.
    if let Some(host) = world.hosts.values().find(|host| host.name.eq_ignore_ascii_case(name)) {
        return Err(Error::NodeExists { label: host.name.to_string() });
    }

    changes.check_no_change(world)?;
    Ok(member)
}

/// Returns the named nodes and the change that removes them, or the reason why they cannot leave
/// now.
pub(super) fn removal(
    world: &World,
    changes: &ChangeLog,
    names: &[impl AsRef<str>],
    force: bool,
) -> Result<(BTreeSet<NodeId>, Change), Error> {
    let nodes = nodes_named(world, names)?;
    changes.check_no_change(world)?;
    let change = removal_of(world, &nodes, force)?;
    Ok((nodes, change))
}

pub(super) fn nodes_named(
    world: &World,
    names: &[impl AsRef<str>],
) -> Result<BTreeSet<NodeId>, Error> {
    names.iter().map(|name| world.hosts.find(name.as_ref())).collect()
}

/// Returns the change that removes `nodes`, whether or not another change is in progress.
pub(super) fn removal_of(
    world: &World,
    nodes: &BTreeSet<NodeId>,
    force: bool,
) -> Result<Change, Error> {
    let first = *nodes.first().ok_or(Error::NoNodes)?;
    let health = |id| world.hosts.health_of(id);
    node::removal(&world.topology, nodes, force, &health, || world.live_keys(first).len() as u64)
        .map_err(|why| world.hosts.rejected(why))
}

/// Checks that no change is in progress. Also fails if all nodes are down, because no log could
/// record the command.
pub(super) fn check_ready(world: &World, changes: &ChangeLog) -> Result<(), Error> {
    changes.check_no_change(world)?;

    let are_all_down = world.hosts.processes().next().is_none();
    if are_all_down && let Some(first) = world.hosts.ids().next() {
        return Err(Error::NodeDown { label: world.hosts.name(*first) });
    }
    Ok(())
}

/// Checks that a node may be started again. A node that has left the ring or was given up may not,
/// because it could elect itself with its outdated log.
pub(super) fn check_restart(world: &World, name: &str) -> Result<(), Error> {
    let host = world.hosts.get(world.hosts.find(name)?);
    // The error lists the nodes whose forced removal is unfinished. A retiring node has left the
    // ring already, so its error lists none.
    let leavers = match host {
        Some(host) if host.is_retiring => Vec::new(),
        Some(host) if host.is_given_up => world.hosts.given_up(),
        _ => return Ok(()),
    };
    Err(Error::NodeGivenUp { label: name.to_owned(), leavers })
}

/// While nodes are given up, allows only the forced removal of all of them. Any other command would
/// ask the user to restart them, which is forbidden.
pub(super) fn check_none_given_up(world: &World, command: &AdminCommand) -> Result<(), Error> {
    let leavers = world.hosts.given_up();
    let removed = match command {
        AdminCommand::RemoveNodes { names, force: true } => names.as_slice(),
        _ => &[],
    };
    match leavers.iter().find(|name| !removed.contains(name)) {
        Some(name) => Err(Error::NodeGivenUp { label: name.clone(), leavers: leavers.clone() }),
        None => Ok(()),
    }
}
