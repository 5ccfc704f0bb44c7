//! Opens a session on a simulated cluster, and prints the banner.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use kvsim_core::storage::StorageError;
use kvsim_core::storage::directory::LockedDir;
use kvsim_core::types::clock::time::MonotonicClock;
use kvsim_core::types::prose::first_names;
use kvsim_core::types::{Duration, Level, Levels};
use kvsim_sim::api::zone_layout::zone_sizes;
use kvsim_sim::api::{Error, OpenReport};
use kvsim_sim::cluster::{Cluster, ClusterConfig};

use super::spinner::Spinner;
use super::{Printer, Repl, ReplError, SessionOptions};
use crate::command::escape;
use crate::command::numbers::{counted_keys, plural};
use crate::session::Session;
use crate::session::simulation::{
    DataDir, START_FRESH, Simulation, SimulationOptions, stored_settings,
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
    let mut directory = options.directory.as_deref();
    if options.only_reads
        && let Some(path) = directory.take_if(|path| is_missing_or_empty(path))
    {
        output.note(&format!("there is no cluster in {}", escape::path(path)));
    }
    // Validate `--save` up front, because failing at exit would lose the recording.
    let target = options.save_target()?;
    let is_recording = has_page || target.is_some();

    let spinner = Spinner::start("opening");
    let data_dir = match directory {
        Some(path) => {
            let timeout = if options.is_shell_command() { LOCK_WAIT } else { Duration::ZERO };
            let lock = lock(path, timeout).map_err(Error::from)?;
            let data_dir = DataDir::new(path, lock);
            output.sync_before_output(Arc::clone(&data_dir.disk));
            Some(data_dir)
        }
        None => None,
    };
    let (simulation, mut report) =
        Simulation::open(&options.simulation, data_dir, is_recording, output.interrupt.clone())?;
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
    if options.is_interactive() {
        let banner = banner(cluster, &names, &report, directory);
        output.greet(&banner, &report.notes, Some(suggestions(&names)));
    } else if options.is_shell_command() {
        output.greet(&[], &report.notes, None);
    } else {
        output.greet(&[opening(cluster, &report, directory)], &report.notes, None);
    }

    Ok(Repl::new(Box::new(simulation), output, target, options))
}

/// Locks a data directory, and waits up to `timeout` for another process to release it.
#[expect(clippy::disallowed_methods, reason = "only asking again can find out when a lock is free")]
fn lock(path: &Path, timeout: Duration) -> Result<LockedDir, StorageError> {
    let clock = MonotonicClock::start();
    loop {
        match LockedDir::lock(path) {
            Err(StorageError::InUse { .. }) if clock.elapsed() < timeout => {
                std::thread::sleep(LOCK_POLL.into())
            }
            result => return result,
        }
    }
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

/// Returns the lines that greet a user at the prompt.
fn banner(
    cluster: &Cluster,
    names: &[String],
    report: &OpenReport,
    directory: Option<&Path>,
) -> Vec<String> {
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
        Some(path) if report.is_new => lines.push(format!("Data is kept in {path}.")),
        Some(path) => lines.extend([
            format!("This cluster and its {} were restored from {path}.", keys(cluster)),
            format!("To start fresh, {START_FRESH}."),
        ]),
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
/// Commands from the shell may run side by side, and each holds the lock for a moment.
const LOCK_WAIT: Duration = Duration::from_secs(5);
const LOCK_POLL: Duration = Duration::from_millis(10);

#[cfg(test)]
mod tests;
