//! Opens a session on a simulated cluster, and prints the banner.

mod turn;

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use kvsim_core::storage::StorageError;
use kvsim_core::storage::directory::{LockHolder, LockedDir};
use kvsim_core::types::prose::first_names;
use kvsim_core::types::{Level, Levels};
use kvsim_sim::api::zone_layout::zone_sizes;
use kvsim_sim::api::{Error, OpenReport};
use kvsim_sim::cluster::{Cluster, ClusterConfig, Purpose};

use super::spinner::Spinner;
use super::{LineSource, Printer, Repl, ReplError, SessionOptions};
use crate::command::numbers::{counted_keys, plural};
use crate::command::{escape, script_header};
use crate::session::Session;
use crate::session::input::parse_line;
use crate::session::simulation::{
    DataDir, EarlyInput, Simulation, SimulationOptions, stored_settings,
};

/// Opens the session. A new cluster gets the nodes `node1` and so on; a recovered one keeps its
/// own.
///
/// Recording the cluster's events is slow, so it is enabled only for `--save`, or if `has_page`
/// says that `kvsim ui` shows the session in a browser.
pub fn simulated(
    options: &SessionOptions,
    mut output: Printer,
    has_page: bool,
) -> Result<Repl, ReplError> {
    // Validate `--save` up front, because failing at exit would lose the recording.
    let target = options.save_target()?;
    let is_recording = has_page || target.is_some();

    let spinner = Spinner::start("opening");
    let early_input = if options.directory.is_some() { read_pipe(&options.input) } else { None };
    let mut directory = options.directory.as_deref();
    // A backup of a mistyped directory must not look like one of an empty cluster.
    let is_backup = directory.is_some() && begins_with_dump(&options.input);
    let may_create = !options.only_reads && !is_backup;
    let lock = |path| lock(path, options, has_page, may_create);
    let data_dir = directory.map(lock).transpose()?.flatten();
    if let Some(data_dir) = &data_dir {
        output.sync_before_output(Arc::clone(&data_dir.disk));
    } else if let Some(path) = directory.take() {
        if is_backup || options.has_named_directory {
            return Err(ReplError::NoCluster(escape::path(path)));
        }
        output.note(&format!("there is no cluster in {}", escape::path(path)));
    }
    let (mut simulation, mut report) =
        Simulation::open(&options.simulation, data_dir, is_recording, output.interrupt.clone())?;
    simulation.early_input = early_input;
    drop(spinner);

    let cluster = simulation.cluster();
    let names = cluster.members();
    if let Some(path) = directory
        && let Some((flag, actual)) = contradiction(&options.simulation, cluster)
    {
        Box::new(simulation).close()?;
        let path = escape::path(path);
        return Err(ReplError::Members(format!("`{flag}` contradicts {path}, which has {actual}")));
    }

    if options.ignores_environment {
        report.notes.push(
            "KVSIM_DATA_DIR does not apply to scripts; pass `--data-dir` to keep this data"
                .to_owned(),
        );
    }
    if options.is_interactive() && directory.is_some() && !report.is_new {
        // The user has seen the whole banner before.
        let ways_on = "`help` lists the commands. To start fresh, `reset` deletes all data.";
        output.greet(&[opening(cluster, &report, directory)], &report.notes, Some(ways_on.into()));
    } else if options.is_interactive() {
        let banner = banner(cluster, &names, directory);
        output.greet(&banner, &report.notes, Some(suggestions(&names)));
    } else if options.is_shell_command() {
        output.greet(&[], &report.notes, None);
    } else {
        output.greet(&[opening(cluster, &report, directory)], &report.notes, None);
    }

    Ok(Repl::new(Box::new(simulation), output, target, options))
}

/// Reads the pipe of the first `load` on the command line that has one.
fn read_pipe(input: &LineSource) -> Option<EarlyInput> {
    let (LineSource::Shell(text) | LineSource::Text(text)) = input else { return None };
    let mut statements = text.lines().flat_map(|line| parse_line(line.as_bytes()));
    statements.find_map(|input| EarlyInput::read(input.command()?))
}

fn begins_with_dump(input: &LineSource) -> bool {
    let text = match input {
        LineSource::Shell(text) | LineSource::Text(text) => text,
        LineSource::File(path) => &script_header::beginning(path),
        LineSource::Standard | LineSource::Prompt | LineSource::Piped => return false,
    };
    let first = text.lines().flat_map(|line| parse_line(line.as_bytes())).next();
    first.is_some_and(|input| input.find(|spec| spec.name == "dump").is_some())
}

/// Locks a data directory. Returns `None` if it has no cluster, and none may be created.
fn lock(
    path: &Path,
    options: &SessionOptions,
    has_page: bool,
    may_create: bool,
) -> Result<Option<DataDir>, ReplError> {
    if !may_create && is_missing_or_empty(path) {
        return Ok(None);
    }
    let lock = if has_page {
        LockedDir::lock_as(path, Some(LockHolder::Page))
    } else if options.is_interactive() {
        LockedDir::lock_as(path, Some(LockHolder::Prompt))
    } else if options.is_shell_command() {
        turn::await_lock(path)
    } else {
        LockedDir::lock(path)
    };
    let lock = lock.map_err(|error| match error {
        StorageError::InUse { directory, pid: Some(pid) }
            if let Some(holder) = LockHolder::of(path) =>
        {
            ReplError::InUse { directory, pid, holder }
        }
        error => Error::from(error).into(),
    })?;

    let mut data_dir = DataDir::new(path, lock);
    if options.is_shell_command() {
        data_dir.purpose = if options.only_reads { Purpose::OneRead } else { Purpose::OneWrite };
    }
    Ok(Some(data_dir).filter(|data_dir| may_create || !data_dir.is_new()))
}

fn is_missing_or_empty(directory: &Path) -> bool {
    match directory.read_dir() {
        Ok(mut entries) => entries.next().is_none(),
        Err(error) => error.kind() == ErrorKind::NotFound,
    }
}

/// Returns a flag that a recovered cluster would silently ignore, and what the cluster has instead,
/// such as `--nodes 5` and `2 nodes (node1, node2)`.
fn contradiction(options: &SimulationOptions, cluster: &Cluster) -> Option<(String, String)> {
    let ClusterConfig { nodes, zones, .. } = &options.config;
    let names = cluster.members();
    if options.given.has("nodes") && *nodes != names.len() {
        let actual = format!("{} ({})", plural(names.len(), "node"), names.join(", "));
        return Some((format!("--nodes {nodes}"), actual));
    }

    let members = cluster.world_view().ring_members().to_vec();
    if options.given.has("zones") && !zones.describes(&members) {
        let sizes: Vec<String> = zone_sizes(&members)
            .into_iter()
            .map(|(zone, size)| format!("{} in zone {zone}", plural(size, "node")))
            .collect();
        let actual = if sizes.is_empty() { "no nodes".to_owned() } else { sizes.join(", ") };
        return Some((format!("--zones {zones}"), actual));
    }
    None
}

/// Returns `3 nodes`, or `9 nodes in 3 zones`.
fn size(cluster: &Cluster) -> String {
    let nodes = plural(cluster.members().len(), "node");
    match zone_sizes(cluster.world_view().ring_members()).len() {
        0 | 1 => nodes,
        zones => format!("{nodes} in {zones} zones"),
    }
}

/// Returns the line that is printed before the output of a script:
/// `Simulating 3 nodes in memory (3 replicas, quorum 2, seed 1).`
fn opening(cluster: &Cluster, report: &OpenReport, directory: Option<&Path>) -> String {
    let ClusterConfig { replicas: replica_count, seed, levels: Levels { read, write }, .. } =
        *cluster.config();
    let need = |level: Level| level.need(replicas(cluster));

    let mut details = vec![plural(replica_count.into(), "replica")];
    details.push(match (read, write) {
        (Level::Quorum, Level::Quorum) => format!("quorum {}", need(read)),
        _ => format!("reads need {}, writes need {}", need(read), need(write)),
    });
    if let Some(capacity) = cluster.config().capacity {
        details.push(format!("capacity {}", capacity.rate));
    }
    details.extend(stored_settings::non_default(cluster.config()));
    details.push(format!("seed {seed}"));

    let place = match directory.map(escape::path) {
        None => " in memory".to_owned(),
        Some(path) if report.is_new => format!(" in {path}"),
        Some(path) => format!(", restored with {} from {path}", keys(cluster)),
    };
    format!("Simulating {}{place} ({}).", size(cluster), details.join(", "))
}

/// Returns the lines that greet a user at the prompt of a new cluster.
fn banner(cluster: &Cluster, names: &[String], directory: Option<&Path>) -> Vec<String> {
    let ClusterConfig { seed, levels: Levels { read, write }, .. } = cluster.config();
    let replicas = replicas(cluster);
    let listed_names = if names.is_empty() {
        String::new()
    } else {
        format!(": {}", first_names(names, MAX_NAMED_NODES))
    };

    let read = read.need(replicas);
    let write = write.need(replicas);
    let waits = if read == write {
        format!("A read or a write waits for {read}")
    } else {
        format!("A read waits for {read}, and a write for {write}")
    };

    let mut lines = vec![
        format!("A simulated key-value cluster of {}{listed_names}.", size(cluster)),
        format!("Each key is stored on {}. {waits}.", plural(replicas, "node")),
        format!(
            "Time is simulated, and passes only while a command runs. The random seed is {seed}."
        ),
    ];
    match directory.map(escape::path) {
        None => lines.push("Data is kept in memory, and is gone when you exit.".to_owned()),
        Some(path) => lines.push(format!("Data is kept in {path}.")),
    }
    let settings = stored_settings::non_default(cluster.config());
    if !settings.is_empty() {
        lines.push(format!("Settings: {}", settings.join(", ")));
    }
    lines
}

/// Returns the number of replicas that a key has now, or will have once there are nodes.
fn replicas(cluster: &Cluster) -> usize {
    let nodes = cluster.members().len();
    let replicas = usize::from(cluster.config().replicas);
    if nodes == 0 { replicas } else { replicas.min(nodes) }
}

fn keys(cluster: &Cluster) -> String {
    counted_keys(cluster.inspect().key_count())
}

/// Returns the first steps for a new user, on a cluster with these nodes.
fn suggestions(names: &[String]) -> String {
    let first = if names.is_empty() { "addnode node1" } else { "put apple red" };
    format!(
        "Try `{first}`. Type `help` for the commands, `demo` for a tour, or `lesson`.\n\
         To watch a cluster in your browser, run `kvsim ui` in your shell."
    )
}

const MAX_NAMED_NODES: usize = 8;

#[cfg(test)]
mod tests;
