//! Opens a session on a simulated cluster, and prints its first lines.

use std::path::Path;

use super::complete::free_id;
use super::save::SaveTarget;
use super::session::{Session, Subject};
use super::simulated::SimSession;
use super::{Printer, SessionOptions, ShellError};
use crate::clock::boot_id;
use crate::cluster::{Backing, Cluster, ClusterConfig, OpenReport};
use crate::command::escape;
use crate::command::render::counted;
use crate::command::script_header::DEFAULT_NODES;
use crate::error::Error;
use crate::storage::directory::LockedDir;
use crate::types::{Level, Levels};

/// Opens the session. A new cluster gets the nodes `node1` and so on; a recovered one keeps its own.
pub fn session(options: &SessionOptions, mut output: Printer) -> Result<Session, ShellError> {
    let (directory, SessionOptions { copies, vnodes, nodes, .. }) = (options.directory.as_deref(), options);
    let target = options.save.as_ref().map(|path| SaveTarget::of_flag(path, directory)).transpose()?;
    let locked = directory.map(LockedDir::lock).transpose().map_err(Error::from)?;
    let config = ClusterConfig { nodes: nodes.unwrap_or(DEFAULT_NODES), ..options.config.clone() };
    let backing = locked.map_or(Backing::Memory, |locked| Backing::Directory {
        locked,
        copies: *copies,
        vnodes: *vnodes,
        new_uid: boot_id::random(),
    });
    let (simulated, opened) = SimSession::open(config, backing)?;
    let (cluster, ids) = (&simulated.cluster, node_ids(&simulated.cluster));
    if let (Some(asked), Some(path)) = (nodes.filter(|asked| *asked != ids.len()), directory) {
        simulated.cluster.close()?;
        let found = format!("{}, which has {} ({})", escape::path(path), plural(ids.len(), "node"), ids.join(", "));
        return Err(ShellError::Members(format!("--nodes {asked} contradicts {found}")));
    }
    let suggestions = options.is_interactive().then(|| suggestions(&ids));
    output.greet(&opening(cluster, &opened, directory), &opened.notes, suggestions);
    let mut session = Session::new(Subject::Simulated(simulated), output);
    (session.save_at_end, session.data_dir) = (target, options.directory.clone());
    session.trusts_scripts = options.trusts_scripts;
    Ok(session)
}

fn node_ids(cluster: &Cluster) -> Vec<String> {
    cluster.nodes().into_iter().map(|node| node.id).collect()
}

/// Returns a line such as `3 nodes, 3 replicas, quorum 2, virtual time, seed 1, ./kvsim-data (new)`.
fn opening(cluster: &Cluster, opened: &OpenReport, directory: Option<&Path>) -> String {
    let ClusterConfig { copies, seed, levels: Levels { read, write }, .. } = *cluster.config();
    let (nodes, copies) = (cluster.nodes().len(), usize::from(copies));
    let replicas = if nodes == 0 { copies } else { copies.min(nodes) };
    let need = |level: Level| format!("{} {}", level.name(), level.need(replicas));
    let needs = if read == write { need(read) } else { format!("read {}, write {}", need(read), need(write)) };
    let records = counted(opened.recovered.iter().map(|(_, records)| records).sum(), "record");
    let place = match directory.map(escape::path) {
        None => "in memory".to_owned(),
        Some(path) if opened.is_new => format!("{path} (new)"),
        Some(path) => format!("{path} (recovered: {records} in {})", plural(opened.recovered.len(), "log")),
    };
    format!("{}, {}, {needs}, virtual time, seed {seed}, {place}", plural(nodes, "node"), plural(copies, "replica"))
}

/// Returns commands for a new user that work on a cluster with these nodes.
fn suggestions(nodes: &[String]) -> String {
    let keys = if nodes.is_empty() { "" } else { "put apple 1 | explain get apple | " };
    let kill = nodes.get(1).map_or(String::new(), |node| format!("kill {node} | "));
    format!("Try: {keys}addnode {} | {kill}help", free_id(nodes))
}

/// Returns `1 node` or `1024 nodes`. Unlike [`counted`], it does not group the digits.
pub fn plural(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests;
