//! The one rule for a command that takes a list of nodes, such as `kill node1 zone:b`.
//!
//! Each word is a node, or a *group* of nodes: `zone:Z` or `all`. An unknown name fails the command
//! before it has changed anything. After that, each node succeeds or fails by itself. A group skips
//! the nodes that are in the wrong state, so `restart all` restarts those that are down.

use std::mem;

use kvsim_sim::api::{AdminResult, Error};

use super::response::NodeResult;
use super::{CommandBackend, CommandError, Hints, Response};

/// The nodes that the words of a command stand for.
pub(super) struct NodeList {
    words: Vec<String>,
    /// The names, in the order of the words and without repeats.
    pub names: Vec<String>,
}

impl NodeList {
    /// Looks up the nodes of `words`.
    pub fn resolve(
        backend: &mut dyn CommandBackend,
        words: Vec<String>,
    ) -> Result<NodeList, Error> {
        let known = backend.node_names();
        let mut names = Vec::new();
        for word in &words {
            // A directory from an older kvsim may have a node named `all`.
            let nodes = if known.contains(word) {
                vec![word.clone()]
            } else if word.eq_ignore_ascii_case(ALL) && !known.is_empty() {
                known.clone()
            } else if let Some(zone) = zone_named_by(word) {
                nodes_of_zone(backend, &zone)?
            } else {
                return Err(Error::UnknownNode { label: word.clone(), known });
            };
            for node in nodes {
                if !names.contains(&node) {
                    names.push(node);
                }
            }
        }
        Ok(NodeList { words, names })
    }

    /// Returns the response of a command, given its result for each of the names.
    pub fn respond(
        self,
        backend: &mut dyn CommandBackend,
        mut results: Vec<Result<Response, Error>>,
    ) -> Result<Response, CommandError> {
        if self.words.len() == 1 && self.words == self.names {
            return Ok(results.remove(0)?);
        }

        let is_skipped = |(name, result): &(String, Result<Response, Error>)| {
            !self.words.contains(name) && result.as_ref().is_err_and(is_wrong_state)
        };
        let (skipped, tried): (Vec<_>, Vec<_>) =
            self.names.into_iter().zip(results).partition(is_skipped);
        if tried.is_empty()
            && let Some((_, Err(error))) = skipped.first()
        {
            let example = Hints::new(backend).diagnose(error);
            return Err(example.context("the command applies to none of these nodes").into());
        }

        let zone = match &self.words[..] {
            [word] => zone_named_by(word),
            _ => None,
        };
        Ok(each_node(backend, zone, tried))
    }
}

/// Returns the response that lists the result for each node.
pub(super) fn each_node(
    backend: &mut dyn CommandBackend,
    zone: Option<String>,
    tried: Vec<(String, Result<Response, Error>)>,
) -> Response {
    let mut results = Vec::new();
    let mut notes = Vec::new();
    for (node, mut result) in tried {
        // The notes follow the last node, because they may be about any of them.
        match &mut result {
            Ok(Response::Admin(AdminResult::Restarted(report))) => {
                notes.extend(mem::take(&mut report.notes))
            }
            Ok(Response::Faulted(report)) => notes.extend(mem::take(&mut report.notes)),
            _ => {}
        }
        let result = result.map_err(|error| Hints::new(backend).diagnose(&error));
        results.push(NodeResult { node, result });
    }
    notes.dedup();
    Response::EachNode { zone, results, notes }
}

fn is_wrong_state(error: &Error) -> bool {
    matches!(
        error,
        Error::NodeDown { .. }
            | Error::NodeUp { .. }
            | Error::NodePaused { .. }
            | Error::NotPaused { .. }
    )
}

/// Returns the zone that `word` names, if it has the form `zone:Z`. No node's name has a colon.
pub(crate) fn zone_named_by(word: &str) -> Option<String> {
    word.to_ascii_lowercase().strip_prefix("zone:").map(str::to_owned)
}

/// Returns the names of the nodes in a zone. Only the simulator has zones.
pub(super) fn nodes_of_zone(
    backend: &mut dyn CommandBackend,
    zone: &str,
) -> Result<Vec<String>, Error> {
    backend.simulator().ok_or_else(no_zones)?.inspect().zone(zone)
}

/// Returns the error for a zone on any backend but the simulator.
pub(crate) fn no_zones() -> Error {
    Error::Unsupported { what: "a zone", on: "real nodes", instead: None }
}

/// The word for all nodes.
pub(crate) const ALL: &str = "all";
