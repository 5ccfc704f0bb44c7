//! Reasons why a replica did not count towards a quorum. They determine an error's hint.

use std::fmt;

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
    /// The node's queue is long or full.
    Overloaded,
    /// The node refused the request because its disk is full.
    DiskFull,
    /// The node has not replied, but its disk is known to be full.
    ReadOnly,
    /// The node accepts no writes after a write error or WAL corruption.
    Stopped,
    /// The node refused a read because its disk has failed.
    DiskFailed,
    /// The node may have lost data, and refuses reads.
    Recovering,
    /// The node refused the request for another reason.
    Refused,
    /// The node was paused while coordinating the request.
    CoordinatorPaused,
    /// The node died while coordinating the request.
    CoordinatorDied,
    /// The response could not be parsed, for the given reason.
    Malformed(String),
}

impl fmt::Display for Absence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Down => "down",
            Self::BelievedDownBy(coordinator) => {
                return write!(f, "{coordinator} believes it is down");
            }
            Self::Starting => "starting",
            Self::Paused => "paused",
            Self::PartitionedFrom(node) => return write!(f, "partitioned from {node}"),
            Self::NoAnswer => "no answer",
            Self::NotWaitedFor => "not waited for",
            Self::Overloaded => "overloaded",
            // Users search for the code.
            Self::DiskFull => "KV-E120 disk full",
            Self::ReadOnly => "read-only, its disk is full",
            Self::Stopped => "stopped, its disk has failed",
            Self::DiskFailed => "its disk has failed",
            Self::Recovering => "recovering",
            Self::Refused => "refused",
            Self::CoordinatorPaused => "paused while coordinating this request",
            Self::CoordinatorDied => "died while coordinating this request",
            Self::Malformed(problem) => return write!(f, "its answer is malformed: {problem}"),
        })
    }
}
