//! The reasons why a replica does not count for a request. Errors choose their hints by them.

use std::fmt;

/// The reason why a node has not answered, or has refused.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Absence {
    /// Its process is not running.
    Down,
    /// The named coordinator believes that it is down, and has not asked it.
    BelievedDownBy(String),
    /// Its process runs, but does not serve yet.
    Starting,
    /// Its process is paused.
    Paused,
    /// A partition keeps it from the named node.
    PartitionedFrom(String),
    /// It was silent until the deadline, and no more is known.
    NoAnswer,
    /// The request had failed before its answer was due.
    NotWaitedFor,
    /// Its queue is long or full.
    Overloaded,
    /// It has refused the request, because its disk is full.
    DiskFull,
    /// Its disk is known to be full, although it has not answered yet.
    ReadOnly,
    /// It takes no writes, because one has failed or its log is damaged.
    Stopped,
    /// It has refused a read, because its disk has failed.
    DiskFailed,
    /// It may have lost data, and answers no reads.
    Recovering,
    /// It has refused the request for another reason.
    Refused,
    /// It was the coordinator, and was paused.
    CoordinatorPaused,
    /// It was the coordinator, and has died.
    CoordinatorDied,
    /// Its answer cannot be read, for this reason.
    Malformed(String),
}

impl fmt::Display for Absence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Down => "down",
            Self::BelievedDownBy(coordinator) => return write!(f, "{coordinator} believes it is down"),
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
