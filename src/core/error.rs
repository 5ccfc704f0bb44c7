//! Client-facing errors, shared by simulated, embedded and real clusters.
//!
//! Each variant holds the facts, and [`Error::diagnostic`] renders them as a code and a message.
//! The message says whether the operation may have taken effect. It suggests no command, because
//! only the program or the library knows what its user can do. Layer-specific errors, such as
//! [`StorageError`], are defined in their layer.
//!
//! Tests: `src/core/error/tests.rs` pins the messages. `tests/integration/cli/scripts` and
//! `tests/integration/cluster` trigger the errors.

mod absence;
mod leader;
mod message;
pub mod outcome;

pub use self::absence::{Absence, describe_absences};
pub use self::leader::{LostMajority, NoLeaderReason};
use crate::node::NodeOutage;
use crate::storage::StorageError;
use crate::types::{
    Diagnostic, ErrorCode, Key, LimitError, Unchanged, Value, Version, error_with_diagnostic,
};

/// Any failure of a `Cluster`. [`KeyValueStore`](crate::KeyValueStore) has
/// [an error type of its own](crate::Error).
///
/// A failed call has changed nothing, unless the error [is indeterminate](Error::is_indeterminate).
/// In all variants, `label` is a node name, and `percent` is the progress of a ring change.
///
/// # Examples
///
/// ```
/// # use kvsim_core::{error::Error, types::ErrorCode};
///
/// let error = Error::NodeDown { label: "node2".to_owned() };
/// assert_eq!(error.code(), ErrorCode::NodeState);
/// assert_eq!(error.to_string(), "KV-E136 node2 is down");
/// assert!(!error.is_indeterminate());
/// ```
#[derive(Clone, Debug)]
pub enum Error {
    /// E130, E131, E132: the input is outside the limits.
    Limit(LimitError),
    /// E133: no node is named `label`. `known` lists the existing nodes.
    UnknownNode { label: String, known: Vec<String> },
    /// E133: no node is in `zone`. `known` lists the existing zones.
    UnknownZone { zone: String, known: Vec<String> },
    /// E133: a command names a zone, but all nodes are in the default one.
    NoZones,
    /// E134: a node with this name exists. Names are compared ignoring case.
    NodeExists { label: String },
    /// E135: the cluster has no nodes.
    NoNodes,
    /// E136: the node is down.
    NodeDown { label: String },
    /// E136: the node to remove is down, so it cannot hand over its data.
    LeavingNodeDown { label: String },
    /// E136: the node to remove is suspected, but not yet declared dead.
    LeavingNodeSuspect { label: String },
    /// E136: one of several nodes to remove by force is up.
    LeavingNodeUp { label: String },
    /// E136: the node to remove is running, but the leader cannot reach it.
    LeavingNodeUnheard { label: String },
    /// E136: the node must not run again. Either it has left the ring, and `leavers` is empty, or a
    /// forced removal has given up on it, and `leavers` lists the nodes that are still to be
    /// removed.
    NodeGivenUp { label: String, leavers: Vec<String> },
    /// E136: the node to restart is already up.
    NodeUp { label: String },
    /// E136: the node is paused, and the command needs it running or down.
    NodePaused { label: String },
    /// E136: the node to resume is not paused.
    NotPaused { label: String },
    /// E401: a node is named on two sides of a partition.
    TwoSides { label: String },
    /// E137: the value to increment is not a number. `key` is escaped.
    NotANumber { key: String },
    /// E137: adding `by` to the value `number` would overflow. `key` is escaped.
    Overflow { key: String, number: i64, by: i64 },
    /// E139: the condition of a write does not hold. `found` is the key's value with its version.
    /// `key` is escaped.
    ConditionFailed { key: String, found: Option<(Value, Version)> },
    /// E203: the request timed out competing with other writes to the key. E202 if it
    /// `may_have_written`: **then it may have taken effect.**
    Contended { may_have_written: bool },
    /// E201, or E120 if `is_disk_full`: a transaction aborted because it could not reach a
    /// majority. `of` is a phrase such as "the key 'a'" or "a transaction record". Also returned if
    /// a request finds an unfinished transaction's write, and lacks the majority to resolve it.
    NoMajority {
        of: String,
        needed: usize,
        reachable: usize,
        missing: Vec<(String, Absence)>,
        is_disk_full: bool,
    },
    /// E202: the commit of a transaction was not confirmed. **All its writes may take effect, or
    /// none.**
    CommitUnknown { missing: Vec<(String, Absence)> },
    /// E120: the disk is full on all running nodes, or on too many replicas for an update. Nothing
    /// was written.
    DiskFull { nodes: Vec<String> },
    /// E120 if `is_full`, otherwise E121: disk errors on the `failed` replicas prevent a quorum.
    /// **A write may still take effect**, because it may have reached another replica, or partly
    /// reached a failing disk.
    ///
    /// The other fields are as for [`Error::WriteTimeout`].
    ReplicaDisks {
        is_full: bool,
        is_write: bool,
        failed: Vec<String>,
        needed: usize,
        acks: Vec<String>,
        missing: Vec<(String, Absence)>,
    },
    /// E201: fewer replicas are reachable than the consistency level needs. No replica has stored
    /// the write.
    ///
    /// `missing` lists each unreachable replica with the reason.
    NoQuorum { is_write: bool, needed: usize, reachable: usize, missing: Vec<(String, Absence)> },
    /// E202: too few replicas acknowledged a write in time. **The write may still take effect.**
    ///
    /// `acks` lists the replicas that answered, `missing` the others with the reason.
    WriteTimeout { needed: usize, acks: Vec<String>, missing: Vec<(String, Absence)> },
    /// E202: too few replicas answered a read in time. The fields are as for
    /// [`Error::WriteTimeout`].
    ReadTimeout { needed: usize, acks: Vec<String>, missing: Vec<(String, Absence)> },
    /// An error from outside this crate, such as that of another process or of etcd. Only its code
    /// and its text are known.
    External(Diagnostic),
    /// E145: no live node answered the request. `asked` says which were tried, and why they failed.
    /// `advice` comes from the client, which knows how its nodes are started.
    NoNodeAnswered { asked: String, is_write: bool, advice: String },
    /// E202: a live node stopped answering after it may have received a write. **The write may
    /// still take effect.**
    WriteUnanswered { asked: String },
    /// E147: the backend `on` does not support `what`. `instead` is the alternative, if
    /// the backend knows one.
    Unsupported { what: &'static str, on: &'static str, instead: Option<&'static str> },
    /// E204: a ring change needs a leader, and none is elected.
    NoLeader(NoLeaderReason),
    /// E204: none of the nodes that are `staying` after a removal can vote.
    NoVoterStays { staying: Vec<String> },
    /// E136: a removal names every member, and `label` is one of those, which are all down.
    NoMemberStays { label: String },
    /// The inner error has stopped a forced removal partway. **The cluster may
    /// already have given up on the nodes to remove**, so they must not be started again.
    RemovalBegun(Box<Error>),
    /// The inner error has stopped a forced repair after **it had appointed new voters**.
    VotersAppointed(Box<Error>),
    /// E204: only the nodes in `gone` know of the last join, removal or clear. `gone` is empty if
    /// every node that knew of it has lost it from its WAL.
    ChangeForgotten { gone: Vec<String> },
    /// E204: the leader has stepped down during a ring change. **The change may still take
    /// effect.**
    LeaderSteppedDown,
    /// E203: a live node accepts no operations at the moment.
    NotServing { why: &'static str },
    /// E120, E121, E203: a live node cannot serve.
    Outage(NodeOutage),
    /// E203: too many operations are in flight.
    Busy { in_flight: usize },
    /// E301: another ring change is in progress. It waits for the `awaited` nodes, which are down.
    ChangeInProgress { percent: u8, awaited: Vec<String> },
    /// E301: the requested ring change has begun, and continues in the background.
    ChangeUnfinished { percent: u8 },
    /// E301: the running ring change can neither continue nor be rolled back without these `nodes`.
    ChangeBlocked { nodes: Vec<(String, Absence)>, percent: u8 },
    /// E301: the running ring change has lost its leader, and no other is elected yet.
    ChangeHasNoLeader { percent: u8, reason: NoLeaderReason },
    /// E302: the last node cannot be removed while it holds keys.
    LastCopy { label: String, keys: u64 },
    /// E136: a ring change was rolled back, because a node that it needs does not answer.
    ChangeAborted { label: String },
    /// E136: a clear (the deletion of all data) did not begin, because the node does not answer.
    ClearNeedsNode { label: String },
    /// E202: the node stopped responding or lost leadership during a clear. **The clear may still
    /// take effect**, and may delete later writes too.
    ClearUnconfirmed { label: String },
    /// E136: a join or removal had no effect, because `leader` lost leadership and its successor
    /// found nothing to resume.
    ChangeLost { leader: String },
    /// E136: a ring change was rolled back, because an overloaded simulated node delayed or dropped
    /// its requests.
    ChangeOverloaded { label: String },
    /// E136: a ring change was rolled back, because a node that it needs can only recover once
    /// `awaited` are up.
    ReceiverRecovering { label: String, awaited: Vec<String> },
    /// E136: a ring change was rolled back, because a node that it needs is up, but not restored
    /// yet.
    ReceiverNotRestored { label: String },
    /// E136: a forced removal was rolled back, because a node that it needs is down too. `leavers`
    /// includes that node.
    ReceiverDown { label: String, leavers: Vec<String> },
    /// E401: the value `given` for a setting is outside the range from `least` to `most`.
    Setting { setting: &'static str, given: usize, least: usize, most: usize },
    /// E111: the store was opened before this process was forked.
    Forked,
    /// E401: the path of the store's directory is empty.
    EmptyPath,
    /// E401: a join request has an address that no node can listen on.
    NoNodeAddress,
    /// E101: a key has the intent of a transaction whose record cannot be decoded.
    CorruptTransaction,
    /// The storage layer failed. The inner error supplies the code.
    Storage(StorageError),
}

error_with_diagnostic!(Error, Limit(LimitError), Outage(NodeOutage), Storage(StorageError));

impl Error {
    /// Returns the error for an update that left `key` unchanged.
    #[doc(hidden)]
    pub fn unchanged(key: &Key, reason: Unchanged) -> Error {
        let key = key.bytes().escape_ascii().to_string();
        match reason {
            Unchanged::Condition(found) => Error::ConditionFailed { key, found },
            Unchanged::NotANumber => Error::NotANumber { key },
            Unchanged::Overflow { number, by } => Error::Overflow { key, number, by },
        }
    }

    /// Returns the code that users search for, such as `KV-E201`.
    pub fn code(&self) -> ErrorCode {
        match self {
            Error::Limit(error) => error.code(),
            Error::UnknownNode { .. } | Error::UnknownZone { .. } | Error::NoZones => {
                ErrorCode::UnknownNode
            }
            Error::NodeExists { .. } => ErrorCode::NodeExists,
            Error::NoNodes => ErrorCode::NoNodes,
            Error::NodeDown { .. }
            | Error::NoMemberStays { .. }
            | Error::LeavingNodeDown { .. }
            | Error::LeavingNodeSuspect { .. }
            | Error::LeavingNodeUp { .. }
            | Error::LeavingNodeUnheard { .. }
            | Error::NodeGivenUp { .. }
            | Error::NodeUp { .. }
            | Error::NodePaused { .. }
            | Error::NotPaused { .. }
            | Error::ChangeAborted { .. }
            | Error::ClearNeedsNode { .. }
            | Error::ChangeLost { .. }
            | Error::ChangeOverloaded { .. }
            | Error::ReceiverRecovering { .. }
            | Error::ReceiverNotRestored { .. }
            | Error::ReceiverDown { .. } => ErrorCode::NodeState,
            Error::NotANumber { .. } | Error::Overflow { .. } => ErrorCode::NotANumber,
            Error::ConditionFailed { .. } => ErrorCode::ConditionFailed,
            Error::Contended { may_have_written: true } => ErrorCode::Timeout,
            Error::Contended { may_have_written: false } => ErrorCode::Unavailable,
            Error::DiskFull { .. } | Error::ReplicaDisks { is_full: true, .. } => {
                ErrorCode::DiskFull
            }
            Error::ReplicaDisks { is_full: false, .. } => ErrorCode::WriteFailed,
            Error::NoMajority { is_disk_full: true, .. } => ErrorCode::DiskFull,
            Error::NoQuorum { .. } | Error::NoMajority { .. } => ErrorCode::NoQuorum,
            Error::CommitUnknown { .. } | Error::ClearUnconfirmed { .. } => ErrorCode::Timeout,
            Error::WriteTimeout { .. }
            | Error::ReadTimeout { .. }
            | Error::WriteUnanswered { .. } => ErrorCode::Timeout,
            Error::NoNodeAnswered { .. } => ErrorCode::NoAnswer,
            Error::Busy { .. } | Error::NotServing { .. } => ErrorCode::Unavailable,
            Error::NoLeader(_)
            | Error::NoVoterStays { .. }
            | Error::ChangeForgotten { .. }
            | Error::LeaderSteppedDown => ErrorCode::NoLeader,
            Error::RemovalBegun(cause) | Error::VotersAppointed(cause) => cause.code(),
            Error::ChangeInProgress { .. }
            | Error::ChangeUnfinished { .. }
            | Error::ChangeBlocked { .. }
            | Error::ChangeHasNoLeader { .. } => ErrorCode::ChangeInProgress,
            Error::Unsupported { .. } => ErrorCode::Unsupported,
            Error::LastCopy { .. } => ErrorCode::LastNode,
            Error::Forked => ErrorCode::Forked,
            Error::Setting { .. }
            | Error::TwoSides { .. }
            | Error::EmptyPath
            | Error::NoNodeAddress => ErrorCode::Usage,
            Error::External(diagnostic) => diagnostic.code.unwrap_or(ErrorCode::Unknown),
            Error::Outage(outage) => outage.code(),
            Error::CorruptTransaction => ErrorCode::Damaged,
            Error::Storage(error) => error.code(),
        }
    }

    /// Returns true if the request may have had an effect, or may still have one.
    pub fn is_indeterminate(&self) -> bool {
        match self {
            Error::WriteTimeout { .. }
            | Error::WriteUnanswered { .. }
            | Error::CommitUnknown { .. } => true,
            Error::ReplicaDisks { is_write, .. } => *is_write,
            Error::Contended { may_have_written } => *may_have_written,
            // The ring change has begun.
            Error::LeaderSteppedDown
            | Error::ClearUnconfirmed { .. }
            | Error::ChangeUnfinished { .. }
            | Error::ChangeBlocked { .. }
            | Error::RemovalBegun(_)
            | Error::VotersAppointed(_)
            | Error::ChangeHasNoLeader { .. } => true,
            Error::Storage(error) => error.is_indeterminate(),
            Error::External(diagnostic) => diagnostic.is_indeterminate,
            _ => false,
        }
    }

    /// Returns true if the request is indeterminate, has timed out, or has failed on the replicas'
    /// disks. Unlike [`Error::is_indeterminate`], this includes reads.
    #[doc(hidden)]
    pub fn is_unanswered(&self) -> bool {
        self.code() == ErrorCode::Timeout
            || matches!(self, Error::ReplicaDisks { .. })
            || self.is_indeterminate()
    }

    /// Converts the error of a forced removal that may already have given up on its nodes. The
    /// errors below would claim that nothing was changed, so they become [`Error::RemovalBegun`].
    #[doc(hidden)]
    pub fn after_giving_up(self) -> Error {
        match self {
            Error::NoLeader(_)
            | Error::NoVoterStays { .. }
            | Error::ChangeInProgress { .. }
            | Error::ReceiverDown { .. } => Error::RemovalBegun(Box::new(self)),
            other => other,
        }
    }

    /// Returns true if the request was interrupted before it had any effect.
    pub fn is_interrupt(&self) -> bool {
        matches!(self, Error::Storage(StorageError::Interrupted))
    }

    /// Returns the replicas that kept a request from succeeding, each with the reason.
    pub fn missing(&self) -> &[(String, Absence)] {
        match self {
            Error::NoQuorum { missing, .. }
            | Error::NoMajority { missing, .. }
            | Error::WriteTimeout { missing, .. }
            | Error::ReadTimeout { missing, .. }
            | Error::ReplicaDisks { missing, .. }
            | Error::CommitUnknown { missing } => missing,
            _ => &[],
        }
    }

    /// Describes what happened. Only an [external](Error::External) error has a hint.
    pub fn diagnostic(&self) -> Diagnostic {
        match self {
            Error::Limit(error) => error.diagnostic(),
            Error::Outage(outage) => outage.diagnostic(),
            Error::Storage(error) => error.diagnostic(),
            Error::External(diagnostic) => diagnostic.clone(),
            _ => Diagnostic {
                says_unchanged: self.says_unchanged(),
                is_indeterminate: self.is_indeterminate(),
                ..Diagnostic::new(self.code(), message::describe(self))
            },
        }
    }

    /// Returns true if the message should add that nothing was changed, because a user might
    /// suspect otherwise.
    fn says_unchanged(&self) -> bool {
        matches!(
            self,
            Error::LeavingNodeUnheard { .. }
                | Error::NotANumber { .. }
                | Error::Overflow { .. }
                | Error::ConditionFailed { .. }
                | Error::Contended { may_have_written: false }
                | Error::NoMajority { .. }
                | Error::DiskFull { .. }
                | Error::NoQuorum { is_write: true, .. }
                | Error::NoNodeAnswered { is_write: true, .. }
                | Error::NoLeader(_)
                | Error::NoVoterStays { .. }
                | Error::ChangeForgotten { .. }
                | Error::ChangeInProgress { .. }
                | Error::LastCopy { .. }
                | Error::ClearNeedsNode { .. }
        )
    }
}

#[cfg(test)]
mod tests;
