//! Reasons why a replica did not count towards a quorum.

use std::borrow::Borrow;

use crate::node::RestoreWait;
use crate::types::prose::{is_or_are, list};

/// Why a node did not reply, or refused a request.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Absence {
    /// The process is not running.
    Down,
    /// The named coordinator believes that the node is down, and did not contact it.
    BelievedDownBy(String),
    /// The process is running, but not serving yet.
    Starting,
    /// The process is paused.
    Paused,
    /// The node is partitioned from the named node.
    PartitionedFrom(String),
    /// No reply arrived before the deadline; the cause is unknown.
    NoAnswer,
    /// The request failed before this node's reply was due.
    NotWaitedFor,
    /// The request ended before the coordinator had sent it to this node.
    NotAsked,
    /// The node's queue is long or full.
    Overloaded,
    /// The node sheds requests that are already too old when they reach it.
    Shedding,
    /// The node refused the request because its disk is full.
    DiskFull,
    /// The node has not replied, but its disk is known to be full.
    ReadOnly,
    /// The node accepts no writes after a write error or WAL corruption.
    Stopped,
    /// The node refused a read because its disk has failed.
    DiskFailed,
    /// The node may have lost data, and refuses reads until it is restored.
    Recovering(RestoreWait),
    /// The node refused the request for another reason.
    Refused,
    /// The node was paused while coordinating the request.
    CoordinatorPaused,
    /// The node died while coordinating the request.
    CoordinatorDied,
    /// The response could not be parsed, for the given reason.
    Malformed(String),
}

impl Absence {
    /// Returns what a sentence says about one node, or about several: `is down`, `are down`.
    fn predicate(&self, count: usize) -> String {
        let is = is_or_are(count);
        match self {
            Self::Down => format!("{is} down"),
            Self::BelievedDownBy(coordinator) => format!("{is} marked as dead by {coordinator}"),
            Self::Starting => format!("{is} starting"),
            Self::Paused => format!("{is} paused"),
            Self::PartitionedFrom(name) => format!("{is} unreachable from {name}"),
            Self::NoAnswer => "did not respond in time".to_owned(),
            Self::NotWaitedFor => "had not responded yet".to_owned(),
            Self::NotAsked if count == 1 => "was not asked".to_owned(),
            Self::NotAsked => "were not asked".to_owned(),
            Self::Overloaded => format!("{is} overloaded"),
            Self::Shedding => format!("{is} shedding requests that arrive too late"),
            Self::DiskFull | Self::ReadOnly => format!("{is} out of disk space"),
            Self::Stopped | Self::DiskFailed => "had a disk failure".to_owned(),
            Self::Recovering(_) => format!("{is} recovering"),
            Self::Refused => "refused the request".to_owned(),
            Self::CoordinatorPaused => "was paused while coordinating the request".to_owned(),
            Self::CoordinatorDied => "died while coordinating the request".to_owned(),
            Self::Malformed(problem) => format!("sent a malformed response: {problem}"),
        }
    }
}

/// Describes missing nodes, grouped by reason: `node1 and node2 are down, and node3 is paused`.
#[doc(hidden)]
pub fn describe_absences(missing: &[(impl Borrow<str>, Absence)]) -> String {
    let mut groups: Vec<(&Absence, Vec<&str>)> = Vec::new();
    for (name, reason) in missing {
        // Reasons are compared by their text, because some share their wording.
        match groups.iter_mut().find(|(other, _)| other.predicate(1) == reason.predicate(1)) {
            Some((_, names)) => names.push(name.borrow()),
            None => groups.push((reason, vec![name.borrow()])),
        }
    }

    let mut clauses = Vec::new();
    for (reason, mut names) in groups {
        // Shorter names come first, so that node2 precedes node10.
        names.sort_by_key(|name| (name.len(), *name));
        clauses.push(format!("{} {}", list(&names), reason.predicate(names.len())));
    }
    clauses.join(", and ")
}
