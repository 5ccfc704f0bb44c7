//! `zone:Z` stands for the nodes of a zone in `kill`, `restart` and `partition`.

use std::mem;

use kvsim_sim::Cluster;
use kvsim_sim::api::{AdminResult, Error, NodeState};

use super::response::{Milestone, NodeResult, ProgressFn};
use super::{CommandBackend, Hints, Response};

/// Returns the zone that `word` names, if it has the form `zone:Z`. No node's name has a colon.
pub(crate) fn named_by(word: &str) -> Option<String> {
    word.to_ascii_lowercase().strip_prefix("zone:").map(str::to_owned)
}

/// Returns the error for a zone on any backend but the simulator.
pub(crate) fn unsupported() -> Error {
    Error::Unsupported { what: "a zone", on: "real nodes", instead: None }
}

/// Replaces each zone among `words` with the names of its nodes.
pub(super) fn expand(
    backend: &mut dyn CommandBackend,
    words: Vec<String>,
) -> Result<Vec<String>, Error> {
    let mut names = Vec::new();
    for word in words {
        match named_by(&word) {
            Some(zone) => names.extend(select(backend, &zone, |_| true)?),
            None => names.push(word),
        }
    }
    Ok(names)
}

/// Calls `kill_node` for each running node of a zone.
pub(super) fn kill(
    backend: &mut dyn CommandBackend,
    zone: String,
    kill_node: impl Fn(&mut dyn CommandBackend, String) -> Result<Response, Error>,
) -> Result<Response, Error> {
    let names = select(backend, &zone, |state| state != NodeState::Down)?;
    if names.is_empty() {
        return Err(Error::ZoneDown { zone });
    }
    Ok(Response::Zone { zone, results: kill_each(backend, names, kill_node), notes: Vec::new() })
}

/// Calls `kill_node` for each of `names`, even if it fails for one.
pub(super) fn kill_each(
    backend: &mut dyn CommandBackend,
    names: Vec<String>,
    kill_node: impl Fn(&mut dyn CommandBackend, String) -> Result<Response, Error>,
) -> Vec<NodeResult> {
    let mut results = Vec::new();
    for name in names {
        let result = kill_node(backend, name.clone());
        let result = result.map_err(|error| Hints::new(backend).diagnose(&error));
        results.push(NodeResult { node: name, result });
    }
    results
}

/// Restarts the nodes of a zone that are down, or whose WAL has failed.
pub(super) fn restart(
    backend: &mut dyn CommandBackend,
    zone: String,
    progress: ProgressFn<'_>,
) -> Result<Response, Error> {
    let names = select(backend, &zone, |state| state == NodeState::Down || state.has_failed_log())?;
    if names.is_empty() {
        return Err(Error::ZoneUp { zone });
    }

    let restarted = simulator(backend)?
        .restart_together(&names, &mut |percent| progress(Milestone::Percent(percent)));
    let mut results = Vec::new();
    let mut notes = Vec::new();
    for (name, mut result) in names.into_iter().zip(restarted) {
        if let Ok(AdminResult::Restarted(report)) = &mut result {
            notes.extend(mem::take(&mut report.notes));
        }
        let result = result.map_err(|error| Hints::new(backend).diagnose(&error));
        results.push(NodeResult { node: name, result: result.map(Response::Admin) });
    }
    Ok(Response::Zone { zone, results, notes })
}

/// Returns the names of the nodes in a zone whose state `is_wanted`.
fn select(
    backend: &mut dyn CommandBackend,
    zone: &str,
    is_wanted: impl Fn(NodeState) -> bool,
) -> Result<Vec<String>, Error> {
    let nodes = simulator(backend)?.inspect().zone(zone)?;
    Ok(nodes.into_iter().filter(|(_, state)| is_wanted(*state)).map(|(name, _)| name).collect())
}

fn simulator(backend: &mut dyn CommandBackend) -> Result<&mut Cluster, Error> {
    backend.simulator().ok_or_else(unsupported)
}
