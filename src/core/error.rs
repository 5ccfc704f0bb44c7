//! Client-facing errors, shared by simulated, embedded and real clusters.
//!
//! Each variant holds the facts, and [`Error::diagnostic`] renders them as a code, a message and a
//! hint. Layer-specific errors, such as [`StorageError`], are defined in their layer.
//!
//! Tests: `src/core/error/tests.rs` pins the messages. `tests/integration/cli/scripts` and
//! `tests/integration/cluster` trigger the errors.

mod absence;
mod change;
pub mod leader;
pub mod outcome;

use std::borrow::Borrow;

pub use self::absence::Absence;
use crate::node::NodeOutage;
use crate::storage::StorageError;
use crate::types::{
    Diagnostic, ErrorCode, Key, LimitError, Unchanged, Value, Version, error_with_diagnostic,
    escape,
};

/// Any failure of a `Cluster`. [`KeyValueStore`](crate::KeyValueStore) has
/// [an error type of its own](crate::Error).
///
/// A failed call has changed nothing, unless the error [is indeterminate](Error::is_indeterminate).
/// In all variants, `label` is a node name, `percent` is the progress of a ring change, and
/// `remedy` is the hint. An optional `remedy` says how to bring the missing replicas back, if the
/// runtime knows.
///
/// # Examples
///
/// ```
/// # use kvsim_core::{error::Error, types::ErrorCode};
///
/// let error = Error::NodeDown { label: "node2".to_owned() };
/// assert_eq!(error.code(), ErrorCode::NodeState);
/// assert_eq!(error.diagnostic().message, "node 'node2' is down");
/// assert!(error.to_string().starts_with("KV-E136 node 'node2' is down; restart it first"));
/// assert!(!error.is_indeterminate());
/// ```
#[derive(Debug)]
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
    /// E136: the node to restart has left the ring, or has been replaced as a voter. In the latter
    /// case, `leavers` lists the nodes that still have to be removed.
    NodeGivenUp { label: String, leavers: Vec<String> },
    /// E136: the node to restart is already up.
    NodeUp { label: String },
    /// E136: all nodes of the zone to kill are down.
    ZoneDown { zone: String },
    /// E136: no node of the zone to restart is down.
    ZoneUp { zone: String },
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
    /// E201, or E120 if `is_disk_full`: a transaction aborted because it could not reach a majority
    /// for the key or record named by `of`. Also returned for a request that is blocked by an
    /// intent.
    NoMajority {
        of: String,
        needed: usize,
        reachable: usize,
        missing: Vec<(String, Absence)>,
        is_disk_full: bool,
        remedy: Option<String>,
    },
    /// E202: the commit of a transaction was not confirmed. **All its writes may take effect, or
    /// none.**
    CommitUnknown { missing: Vec<(String, Absence)> },
    /// E120: the disk is full on all running nodes, or on too many replicas for an update. Nothing
    /// was written.
    DiskFull { nodes: Vec<String>, remedy: Option<String> },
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
        remedy: Option<String>,
    },
    /// E201: fewer replicas are reachable than the consistency level needs. No replica has stored
    /// the write.
    ///
    /// `missing` lists each unreachable replica with the reason.
    NoQuorum {
        is_write: bool,
        needed: usize,
        reachable: usize,
        missing: Vec<(String, Absence)>,
        remedy: Option<String>,
    },
    /// E202: too few replicas acknowledged a write in time. **The write may still take effect.**
    ///
    /// `acks` lists the replicas that answered, `missing` the others with the reason.
    WriteTimeout {
        needed: usize,
        acks: Vec<String>,
        missing: Vec<(String, Absence)>,
        remedy: Option<String>,
    },
    /// E202: too few replicas answered a read in time. The fields are as for
    /// [`Error::WriteTimeout`].
    ReadTimeout {
        needed: usize,
        acks: Vec<String>,
        missing: Vec<(String, Absence)>,
        remedy: Option<String>,
    },
    /// A prebuilt diagnostic: an error that another node reported, or one that was reworded.
    Relayed(Diagnostic),
    /// E145: no live node answered the request. `asked` says which were tried, and why they failed.
    NoNodeAnswered { asked: String, is_write: bool, remedy: String },
    /// E202: a live node stopped answering after it may have received a write. **The write may
    /// still take effect.**
    WriteUnanswered { asked: String },
    /// E147: the backend `on` does not support `what`. `instead` is the hint.
    Unsupported { what: &'static str, on: &'static str, instead: &'static str },
    /// E204: a ring change needs a leader, and none is elected.
    NoLeader { why: String, remedy: String },
    /// E204: only the nodes in `gone` know of the last join, removal or clear. `gone` is empty if
    /// the only node has lost that change from its WAL.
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
    /// E203: simulated clients are still running.
    ClientsRunning { clients: usize },
    /// E301: another ring change is in progress.
    ChangeInProgress { percent: u8 },
    /// E301: the requested ring change has begun, and continues in the background.
    ChangeUnfinished { percent: u8 },
    /// E301: the running ring change needs a node that is down. It can neither continue nor be
    /// rolled back.
    ChangeBlocked { label: String, percent: u8 },
    /// E301: the running ring change waits for unreachable nodes. `nodes` lists each with the
    /// reason.
    ChangeNeeds { nodes: Vec<(String, Absence)>, percent: u8, remedy: String },
    /// E301: the running ring change waits for a paused node.
    ChangePaused { label: String, percent: u8 },
    /// E301: the running ring change has lost its leader, and no other is elected yet.
    ChangeHasNoLeader { percent: u8, why: String, remedy: String },
    /// E302: the last node cannot be removed while it holds keys.
    LastCopy { label: String, keys: u64 },
    /// E136: a ring change was rolled back, because a node that it needs does not answer.
    ChangeAborted { label: String },
    /// E136: nothing was cleared, because this node does not answer.
    ClearNeedsNode { label: String },
    /// E202: this node stopped responding or lost leadership during a clear. **The clear may still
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
            | Error::LeavingNodeDown { .. }
            | Error::LeavingNodeSuspect { .. }
            | Error::LeavingNodeUp { .. }
            | Error::LeavingNodeUnheard { .. }
            | Error::NodeGivenUp { .. }
            | Error::NodeUp { .. }
            | Error::ZoneDown { .. }
            | Error::ZoneUp { .. }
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
            Error::Busy { .. } | Error::NotServing { .. } | Error::ClientsRunning { .. } => {
                ErrorCode::Unavailable
            }
            Error::NoLeader { .. } | Error::ChangeForgotten { .. } | Error::LeaderSteppedDown => {
                ErrorCode::NoLeader
            }
            Error::ChangeInProgress { .. }
            | Error::ChangeUnfinished { .. }
            | Error::ChangeBlocked { .. }
            | Error::ChangePaused { .. }
            | Error::ChangeNeeds { .. }
            | Error::ChangeHasNoLeader { .. } => ErrorCode::ChangeInProgress,
            Error::Unsupported { .. } => ErrorCode::Unsupported,
            Error::LastCopy { .. } => ErrorCode::LastNode,
            Error::Forked => ErrorCode::Forked,
            Error::Setting { .. }
            | Error::TwoSides { .. }
            | Error::EmptyPath
            | Error::NoNodeAddress => ErrorCode::Usage,
            Error::Relayed(diagnostic) => diagnostic.code.unwrap_or(ErrorCode::Unknown),
            Error::Outage(outage) => outage.code(),
            Error::Storage(error) => error.code(),
        }
    }

    /// Returns true if the request may have had an effect, or may still have one. The hint says how
    /// to repeat it.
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
            | Error::ChangeNeeds { .. }
            | Error::ChangePaused { .. }
            | Error::ChangeHasNoLeader { .. } => true,
            Error::Storage(error) => error.is_indeterminate(),
            Error::Relayed(diagnostic) => diagnostic.is_indeterminate,
            _ => false,
        }
    }

    /// Returns true if the request was sent but too few replicas replied, whether or not it may
    /// have had an effect.
    #[doc(hidden)]
    pub fn is_unanswered(&self) -> bool {
        self.code() == ErrorCode::Timeout
            || matches!(self, Error::ReplicaDisks { .. })
            || self.is_indeterminate()
    }

    /// Rewords the error of a forced removal that had to wait, because the cluster may already have
    /// given up on its nodes.
    #[doc(hidden)]
    pub fn after_giving_up(self) -> Error {
        if !matches!(self.code(), ErrorCode::NoLeader | ErrorCode::ChangeInProgress)
            || matches!(self, Error::ChangeForgotten { .. })
            || !self.diagnostic().says_unchanged
        {
            return self;
        }

        let cause = self.diagnostic();
        let message = format!(
            "{}: the removal may have begun, so do not start its nodes again",
            cause.message
        );
        let hint = "start any other node that is down, then repeat the removal with all lost nodes";
        Error::Relayed(
            Diagnostic { message, says_unchanged: false, is_indeterminate: true, ..cause }
                .hint(hint),
        )
    }

    /// Returns true if the request was interrupted before it had any effect.
    pub fn is_interrupt(&self) -> bool {
        matches!(self, Error::Storage(StorageError::Interrupted))
    }

    /// Describes the error for a user.
    #[expect(clippy::too_many_lines, reason = "one arm for each variant")]
    pub fn diagnostic(&self) -> Diagnostic {
        let error = |message: String| Diagnostic::new(self.code(), message);
        let diagnostic = match self {
            Self::Limit(inner) => inner.diagnostic(),
            Self::UnknownNode { label, known } => {
                error(format!("unknown node '{label}'")).hint(known_nodes(known, "node"))
            }
            Self::UnknownZone { zone, known } => {
                error(format!("unknown zone '{zone}'")).hint(known_nodes(known, "zone"))
            }
            Self::NoZones => error("this cluster has no zones".to_owned())
                .hint("name its nodes instead, or start another: kvsim --ephemeral --zones 3"),
            Self::NodeExists { label } => {
                error(format!("node '{label}' already exists (names ignore case)"))
                    .hint("choose another name")
            }
            Self::NoNodes => error("there are no nodes".to_owned())
                .hint("add one first (at the prompt: addnode node1)"),
            Self::NodeDown { label } => error(format!("node '{label}' is down"))
                .hint(format!("restart it first (at the prompt: restart {label})")),
            Self::ZoneDown { zone } => error(format!("all nodes of zone '{zone}' are down"))
                .hint(format!("restart them first (at the prompt: restart zone:{zone})")),
            Self::ZoneUp { zone } => error(format!("no node of zone '{zone}' is down"))
                .hint(format!("kill them first (at the prompt: kill zone:{zone})")),
            Self::LeavingNodeDown { label } => {
                error(format!("node '{label}' is down")).hint(format!(
                    "restart it first (at the prompt: restart {label}), or copy from the survivors \
                     (removenode {label} --force)"
                ))
            }
            Self::LeavingNodeSuspect { label } => {
                error(format!("node '{label}' does not answer, but has not been declared dead yet"))
                    .hint("try again in a few seconds (at the prompt: advance 5s)")
            }
            Self::LeavingNodeUp { label } => error(format!("node '{label}' is up")).hint(format!(
                "remove it separately (removenode {label}): only nodes that are down can be \
                 removed together"
            )),
            Self::LeavingNodeUnheard { label } => error(format!(
                "node '{label}' does not answer the leader, so it cannot hand over its data"
            ))
            .unchanged()
            .hint(format!(
                "bring it back first (at the prompt: heal), or kill {label}; \
                 removenode {label} --force"
            )),
            Self::NodeGivenUp { label, leavers } if leavers.is_empty() => {
                error(format!("node '{label}' has left the ring"))
                    .hint(format!("add it again (at the prompt: advance 20s; addnode {label})"))
            }
            Self::NodeGivenUp { label, leavers } => error(format!(
                "node '{label}' must not run again: removenode --force has given up on it, and it \
                 could elect a second leader or serve old data"
            ))
            .hint(format!("finish its removal: removenode {} --force", leavers.join(" "))),
            Self::NodeUp { label } => error(format!("node '{label}' is already up"))
                .hint(format!("kill it first (at the prompt: kill {label})")),
            Self::NodePaused { label } => error(format!("node '{label}' is paused"))
                .hint(format!("resume it first (at the prompt: resume {label})")),
            Self::NotPaused { label } => error(format!("node '{label}' is not paused"))
                .hint(format!("pause it first (at the prompt: pause {label})")),
            Self::TwoSides { label } => {
                error(format!("node '{label}' is on both sides of the partition"))
                    .hint("name it once, or omit it to let it reach both sides")
            }
            Self::NotANumber { key } => {
                error(format!("the value of '{key}' is not a 64-bit integer"))
                    .unchanged()
                    .hint("set it to an integer, or choose another key")
            }
            Self::Overflow { key, number, by } => error(format!(
                "'{key}' is {number}, and adding {by} would overflow a 64-bit integer"
            ))
            .unchanged()
            .hint("set it to another number first"),
            Self::ConditionFailed { key, found } => {
                let state = match found {
                    // Not every store has versions.
                    Some((value, Version::ZERO)) => format!("is '{}'", escape::abbreviated(value)),
                    Some((value, version)) => {
                        format!("is '{}' (version {version})", escape::abbreviated(value))
                    }
                    None => "has no value".to_owned(),
                };
                error(format!("the condition does not hold: '{key}' {state}")).unchanged().hint(
                    "if you still want the write, retry with a condition on the current value",
                )
            }
            Self::Contended { may_have_written: true } => error(format!(
                "the write conflicted with newer versions of the key{MAY_TAKE_EFFECT}"
            ))
            .hint(
                "write it again; if no other client writes the key, correct the clocks (at the \
                 prompt: heal clock)",
            ),
            Self::Contended { may_have_written: false } => error(
                "busy: the request waited for other updates of the key until its deadline"
                    .to_owned(),
            )
            .unchanged()
            .hint(
                "try again, with fewer clients on this key; \
                 on a slow network, raise the timeout (config timeout 5s, or --timeout)",
            ),
            Self::NoMajority { of, needed, reachable, missing, is_disk_full, remedy } => {
                let mut votes =
                    format!("{needed} {} needed, {reachable} reachable", answers(*needed));
                if reachable >= needed {
                    votes += &format!(", but {NOT_ALL_COUNT}");
                }
                let remedy = match is_disk_full {
                    true => format!("{}try again", first_remedy(missing, remedy.as_deref())),
                    false => step_remedy(missing, remedy.as_deref()),
                };
                error(format!("no quorum for {of}: {votes}{}", reasons(missing))).unchanged().hint(
                    format!("{remedy}: a transaction needs a majority, in up to 11 round trips"),
                )
            }
            Self::CommitUnknown { missing } => {
                error(format!("the transaction may or may not have committed{}", reasons(missing)))
                    .hint(
                        "it can still commit, with all its writes: send it again with the same \
                         conditions; if they fail, the first attempt may be the cause",
                    )
            }
            Self::DiskFull { nodes, remedy } => {
                error(format!("the disk is full (read-only: {})", nodes.join(", ")))
                    .unchanged()
                    .hint(disk_remedy(true, nodes, remedy.as_deref()))
            }
            Self::ReplicaDisks { is_full, is_write, failed, needed, acks, missing, remedy } => {
                let cause =
                    if *is_full { "the disk is full" } else { "writing to the disk failed" };
                let effect = if *is_write { MAY_TAKE_EFFECT } else { "" };
                let retry = if *is_write { "write again" } else { "read again" };
                error(format!("{cause}: {}{effect}", too_few(acks, *needed, missing))).hint(
                    format!("{}, then {retry}", disk_remedy(*is_full, failed, remedy.as_deref())),
                )
            }
            Self::NoQuorum { is_write, needed, reachable, missing, remedy } => {
                let votes = format!("{needed} {} needed, {reachable} reachable", answers(*needed));
                error(format!("no quorum: {votes}{}", reasons(missing)))
                    .unchanged_if(*is_write)
                    .hint(quorum_hint(*reachable, missing, remedy.as_deref()))
            }
            Self::WriteTimeout { needed, acks, missing, remedy } => {
                error(format!("timeout: {}{MAY_TAKE_EFFECT}", too_few(acks, *needed, missing)))
                    .hint(format!(
                        "{READ_PROVES_NOTHING}: {}write it again",
                        first_remedy(missing, remedy.as_deref())
                    ))
            }
            Self::ReadTimeout { needed, acks, missing, remedy } => {
                error(format!("timeout: {}", too_few(acks, *needed, missing)))
                    .hint(read_timeout_hint(acks.len(), missing, remedy.as_deref()))
            }
            Self::Relayed(diagnostic) => diagnostic.clone(),
            Self::NoNodeAnswered { asked, is_write, remedy } => {
                error(asked.to_string()).unchanged_if(*is_write).hint(remedy.to_owned())
            }
            Self::WriteUnanswered { asked } => {
                error(format!("{asked}: the write may or may not take effect"))
                    .hint(format!("{READ_PROVES_NOTHING}: write it again"))
            }
            Self::NoLeader { why, remedy } => {
                error(format!("no leader: {why}")).unchanged().hint(remedy.to_owned())
            }
            Self::ChangeForgotten { gone } if gone.is_empty() => error(
                "the only node's log has lost the last addnode, removenode or clear".to_owned(),
            )
            .hint("exit, and reopen the directory with --recover prefix"),
            Self::ChangeForgotten { gone } => {
                let each = |verb| {
                    Vec::from_iter(gone.iter().map(|label| format!("{verb} {label}"))).join("; ")
                };
                error(
                    "no remaining node has heard of the last addnode, removenode or clear"
                        .to_owned(),
                )
                .unchanged()
                .hint(format!(
                    "try again in a few seconds; if that does not help, let them catch up first \
                     (at the prompt: {}; advance 5s; {})",
                    each("restart"),
                    each("kill")
                ))
            }
            Self::LeaderSteppedDown => error(
                "the leader has stepped down: the next one resumes the change, or rolls it back"
                    .to_owned(),
            )
            .hint("check /ring"),
            Self::Unsupported { what, on, instead } => {
                error(format!("{what} is not available on {on}")).hint(*instead)
            }
            Self::NotServing { why } => error(format!("the node is not accepting requests: {why}"))
                .hint("try again in a moment, or use another node"),
            Self::Outage(inner) => inner.diagnostic(),
            Self::Busy { in_flight } => error(format!(
                "busy: the limit of {in_flight} operations in flight has been reached"
            ))
            .hint("try again when some have finished (at the prompt: advance 2s)"),
            Self::ClientsRunning { clients } => {
                error(format!("busy: {clients} simulated clients are running"))
                    .hint("advance until they have finished, or end them: clients stop")
            }
            Self::ChangeInProgress { percent } => {
                error(format!("another ring change is in progress ({percent} %)"))
                    .unchanged()
                    .hint("try again when it has finished (at the prompt: advance 5s)")
            }
            Self::ChangeUnfinished { percent } => error(format!(
                "the ring change is at {percent} % and continues as virtual time advances"
            ))
            .hint("wait for it (at the prompt: advance 5s)"),
            Self::ChangeBlocked { label, percent } => error(format!(
                "the ring change ({percent} %) is waiting for node '{label}', which is down or \
                 has stopped"
            ))
            .hint(format!(
                "restart the node to continue (at the prompt: restart {label}), or if it is \
                 permanently lost: removenode {label} --force"
            )),
            Self::ChangeNeeds { nodes, percent, remedy } => error(format!(
                "the ring change ({percent} %) is waiting for nodes that do not answer{}",
                reasons(nodes)
            ))
            .hint(format!("bring them back to continue (at the prompt: {remedy})")),
            Self::ChangePaused { label, percent } => error(format!(
                "the ring change ({percent} %) is waiting for node '{label}', which is paused"
            ))
            .hint(format!("resume the node to continue (at the prompt: resume {label})")),
            Self::ChangeHasNoLeader { percent, why, remedy } => error(format!(
                "the ring change ({percent} %) has no leader: {why}: the change resumes, or is \
                 rolled back, once a leader is elected"
            ))
            .hint(remedy.to_owned()),
            Self::LastCopy { label, keys } => {
                let noun = if *keys == 1 { "key" } else { "keys" };
                error(format!("'{label}' is the last node and holds {keys} {noun}"))
                    .unchanged()
                    .hint("add another node first, or delete the keys")
            }
            Self::ChangeLost { leader } => error(format!(
                "node '{leader}' lost leadership, and the ring change did not take effect"
            ))
            .hint("a new leader has been elected: repeat the addnode or removenode"),
            Self::ChangeOverloaded { label } => {
                error(format!("node '{label}' is overloaded, so the ring change was rolled back"))
                    .hint(
                        "it must serve a page of up to 256 KiB within 5 s: lower the load, \
                         raise the capacity (config capacity N), or start kvsim with more \
                         --bandwidth",
                    )
            }
            Self::ClearNeedsNode { label } => {
                error(format!("node '{label}' does not answer, and a clear needs every node"))
                    .unchanged()
                    .hint(before_clear(label))
            }
            Self::ClearUnconfirmed { label } => error(format!(
                "node '{label}' has not confirmed the clear: it may take effect, and delete later \
                 writes too"
            ))
            .hint(before_clear(label)),
            Self::ChangeAborted { label } => {
                error(format!("node '{label}' does not answer, so the ring change was rolled back"))
                    .hint(format!(
                        "repeat the command once the node is back (at the prompt: heal; \
                         advance 5s, then restart {label} if it is down or its disk has failed)"
                    ))
            }
            Self::ReceiverRecovering { label, awaited } => {
                let nodes = awaited.join(" and ");
                let first = awaited.first().map_or("", String::as_str);
                let (verb, pronoun) =
                    if awaited.len() == 1 { ("is", "it") } else { ("are", "them") };
                error(format!(
                    "node '{label}' has lost data and cannot be restored until {nodes} {verb} up, \
                     so the ring change was rolled back"
                ))
                .hint(format!("bring {pronoun} back first (at the prompt: restart {first})"))
            }
            Self::ReceiverNotRestored { label } => error(format!(
                "node '{label}' has lost data and has not been restored yet, so the ring change \
                 was rolled back"
            ))
            .hint("try again in a few seconds (at the prompt: advance 10s)"),
            Self::ReceiverDown { label, leavers } => {
                error(format!("node '{label}' does not answer either, so the ring is unchanged"))
                    .hint(format!(
                        "restart {label} first, or remove it too: removenode {} --force",
                        leavers.join(" ")
                    ))
            }
            Self::Setting { setting, given, least, most } => {
                error(format!("{setting} must be from {least} to {most}, not {given}"))
                    .hint("choose another value")
            }
            Self::Forked => {
                error("this process is a fork of the one that opened the store".to_owned())
                    .hint("open a store after the fork, in the process that uses it")
            }
            Self::EmptyPath => {
                error("the directory path is empty".to_owned()).hint("specify a directory")
            }
            Self::NoNodeAddress => {
                error("the joining node's address is not on this machine".to_owned())
                    .hint("use the form 127.0.0.1:PORT")
            }
            Self::Storage(inner) => inner.diagnostic(),
        };
        Diagnostic { is_indeterminate: self.is_indeterminate(), ..diagnostic }
    }
}

/// Returns the "nothing was changed" suffix for a failed write, or an empty string for a read.
pub fn unchanged(is_write: bool) -> &'static str {
    if is_write { ": nothing was changed" } else { "" }
}

/// Rewords the error of a ring change for `plan`, which never changes anything.
pub fn reword_for_plan(error: Error) -> Error {
    let diagnostic = error.diagnostic();
    if let Error::LeavingNodeUp { label } = &error {
        return Error::Relayed(diagnostic.hint(format!(
            "plan it separately (plan removenode {label}): only nodes that are down can be \
             removed together"
        )));
    }
    if diagnostic.says_unchanged && !error.is_interrupt() {
        Error::Relayed(diagnostic.unchanged_if(false))
    } else {
        error
    }
}

/// Returns a phrase such as `got 1 of the 2 answers needed (node2: down)`.
fn too_few(acks: &[String], needed: usize, missing: &[(String, Absence)]) -> String {
    if acks.len() >= needed {
        let got = format!("got {} {}", acks.len(), answers(acks.len()));
        return format!("{got}, but {NOT_ALL_COUNT}{}", reasons(missing));
    }
    format!("got {} of the {needed} {} needed{}", acks.len(), answers(needed), reasons(missing))
}

/// Returns the remedy for the nodes whose disks are full or have `failed`.
fn disk_remedy(is_full: bool, failed: &[String], remedy: Option<&str>) -> String {
    let mend = if is_full { "free some space" } else { "check the disk" };
    remedy.map_or_else(|| format!("{mend}, kill and restart {}", failed.join(", ")), str::to_owned)
}

/// Returns the remedy for a clear that the node `label` has not answered.
fn before_clear(label: &str) -> String {
    format!(
        "clear again once it answers within 5 s (at the prompt: heal; advance 5s, then restart \
         {label} if it is down or its disk has failed); \
         if it is permanently lost, first: removenode {label} --force"
    )
}

fn answers(needed: usize) -> &'static str {
    if needed == 1 { "answer" } else { "answers" }
}

/// Returns the hint for E201. Suggests a lower consistency level only if some replica is reachable.
fn quorum_hint(reachable: usize, missing: &[(String, Absence)], remedy: Option<&str>) -> String {
    let lower = format!("lower the consistency level (--consistency {reachable})");
    match (reachable, missing) {
        (0, _) => format!("{}, then try again", node_remedy(missing, remedy)),
        (_, []) => format!("the key has too few replicas, so {lower}"),
        _ => format!("{}, or {lower}", node_remedy(missing, remedy)),
    }
}

/// Lists the existing nodes for an unknown-node error. The library passes "server" as the `noun`.
pub(crate) fn known_nodes(known: &[String], noun: &str) -> String {
    match known {
        [] => format!("there are no {noun}s"),
        [only] => format!("the only {noun} is {only}"),
        known => format!("the {noun}s are {}", first_names(known, NAMED_NODES)),
    }
}

/// Lists at most `max` names, and counts the rest: `a, b and 3 more`.
pub fn first_names(names: &[impl Borrow<str>], max: usize) -> String {
    match names.split_at(max.min(names.len())) {
        (first, []) => first.join(", "),
        (first, rest) => format!("{} and {} more", first.join(", "), rest.len()),
    }
}

/// Returns a hint prefix about full disks or missing nodes, which must be fixed before a retry can
/// help.
fn first_remedy(missing: &[(String, Absence)], remedy: Option<&str>) -> String {
    if missing.is_empty() {
        String::new()
    } else {
        format!("{}, then ", node_remedy(missing, remedy))
    }
}

/// Returns the remedies for a read that got too few `answers`. Without any, a lower level would not
/// help.
fn read_timeout_hint(
    answers: usize,
    missing: &[(String, Absence)],
    remedy: Option<&str>,
) -> String {
    match answers {
        0 if remedy.is_none()
            && !missing.is_empty()
            && missing.iter().all(|(_, why)| *why == Absence::NoAnswer) =>
        {
            format!(
                "{}, or try through another node (at the prompt: --via NODE)",
                node_remedy(missing, remedy)
            )
        }
        0 if remedy.is_none() && missing.iter().all(|(_, why)| *why != Absence::Overloaded) => {
            "try again, possibly through another node (at the prompt: --via NODE)".to_owned()
        }
        0 => quorum_hint(0, missing, remedy),
        _ => format!(
            "{}, or lower the consistency level (--consistency {answers})",
            node_remedy(missing, remedy)
        ),
    }
}

/// Returns `remedy` if given, or else advice based on why the `missing` nodes did not reply.
pub(crate) fn node_remedy(missing: &[(String, Absence)], remedy: Option<&str>) -> String {
    if let Some(remedy) = remedy {
        return remedy.to_owned();
    }
    let nodes = |has_cause: fn(&Absence) -> bool| -> Vec<String> {
        missing.iter().filter(|(_, why)| has_cause(why)).map(|(node, _)| node.clone()).collect()
    };
    let if_any =
        |has_cause, remedy: &str| (!nodes(has_cause).is_empty()).then(|| remedy.to_owned());
    let of_disks = |is_full, failed: Vec<String>| {
        (!failed.is_empty()).then(|| disk_remedy(is_full, &failed, None))
    };

    let for_known_causes = [
        if_any(|why| matches!(why, Absence::Down | Absence::CoordinatorDied), "bring nodes back"),
        if_any(
            |why| matches!(why, Absence::Paused | Absence::CoordinatorPaused),
            "resume the paused nodes",
        ),
        if_any(|why| matches!(why, Absence::PartitionedFrom(_)), "heal the partition"),
        of_disks(true, nodes(|why| matches!(why, Absence::DiskFull | Absence::ReadOnly))),
        of_disks(false, nodes(|why| matches!(why, Absence::Stopped | Absence::DiskFailed))),
        if_any(|why| *why == Absence::Overloaded, "lower the load until the queues drain"),
    ];
    let remedies: Vec<String> = for_known_causes.into_iter().flatten().collect();
    if !remedies.is_empty() {
        return remedies.join(" and ");
    }

    // A silent node may well be up.
    let is_believed_down = |why: &Absence| matches!(why, Absence::BelievedDownBy(_));
    if_any(
        is_believed_down,
        "wait until the coordinator hears from the nodes (restart any that are down)",
    )
    .or_else(|| {
        if_any(
            |why| *why == Absence::NoAnswer,
            "raise the timeout if the nodes are slow (config timeout 5s, or --timeout; \
             restart any that are down)",
        )
    })
    .unwrap_or_else(|| "wait a moment".to_owned())
}

/// Returns the remedy for a failed transaction step. The coordinator itself may be the partitioned
/// node.
fn step_remedy(missing: &[(String, Absence)], remedy: Option<&str>) -> String {
    let may_be_cut_off = |why: &Absence| {
        matches!(why, Absence::PartitionedFrom(_) | Absence::BelievedDownBy(_) | Absence::NoAnswer)
    };
    let remedy = node_remedy(missing, remedy);
    if missing.iter().any(|(_, why)| may_be_cut_off(why)) {
        return format!("{remedy}, or use another coordinator if this one is cut off (--via NODE)");
    }
    remedy
}

/// Formats nodes with their reasons: ` (node2: down, node3: recovering)`.
pub(crate) fn reasons(missing: &[(String, Absence)]) -> String {
    let each: Vec<String> = missing.iter().map(|(node, why)| format!("{node}: {why}")).collect();
    if each.is_empty() { String::new() } else { format!(" ({})", each.join(", ")) }
}

/// Explains why enough replies may still not form a quorum.
const NOT_ALL_COUNT: &str =
    "a value is still missing, an update is competing for the key, or a ring change needs more";
const MAY_TAKE_EFFECT: &str = ": the write may or may not take effect";
/// A write that survives in a hint or on a single replica can surface at any time.
const READ_PROVES_NOTHING: &str = "it can take effect even after a read";
/// The maximum number of nodes listed in a message.
const NAMED_NODES: usize = 16;

#[cfg(test)]
mod tests;
