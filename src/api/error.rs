//! The errors that the clients of a cluster can get, whether it is simulated, embedded or a set of processes.
//!
//! Each message has a code, says what happened and what changed (usually nothing), and ends with advice after its last
//! semicolon. Errors of a single layer, such as [`StorageError`], belong in that layer.
//!
//! Tests: `src/api/error/tests.rs` pins the messages; the golden scripts in `tests/cli/scripts` and the tests in
//! `tests/cluster` cause the errors.

pub(crate) mod outcome;

use std::borrow::{Borrow, Cow};

use crate::node::NodeOutage;
use crate::storage::StorageError;
use crate::types::LimitError;

/// Any failure of a [`Cluster`](crate::cluster::Cluster). [`KeyValueStore`](crate::KeyValueStore) has
/// [an error type of its own](crate::Error).
///
/// A failed call has changed nothing, unless its variant says otherwise. A field `label` is the name of a node,
/// `percent` the progress of a ring change, and `remedy` the advice that ends the message.
///
/// # Examples
///
/// ```
/// use kvsim::api::Error;
///
/// /// Returns true if a failed write must be read back to learn whether it happened.
/// fn is_indeterminate(error: &Error) -> bool {
///     matches!(error, Error::WriteTimeout { .. } | Error::WriteUnanswered { .. } | Error::ReplicaDisks { .. })
/// }
///
/// let error = Error::NodeDown { label: "node2".to_owned() };
/// assert_eq!(error.code(), "KV-E136");
/// assert!(error.to_string().starts_with("KV-E136 node 'node2' is down; restart it first"));
/// assert!(!is_indeterminate(&error));
/// ```
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the docs of the enum and of each variant explain the fields")]
pub enum Error {
    /// E130, E131, E132: the input is outside the limits.
    #[error(transparent)]
    Limit(#[from] LimitError),
    /// E133: no node has the name `label`. `known` lists the nodes there are.
    #[error("KV-E133 unknown node '{label}'; {}", known_nodes(.known, "node"))]
    UnknownNode { label: String, known: Vec<String> },
    /// E134: a node with this name exists. Names are compared ignoring case.
    #[error("KV-E134 node '{label}' already exists (names ignore case); choose another name")]
    NodeExists { label: String },
    /// E135: the cluster has no nodes.
    #[error("KV-E135 there are no nodes; add one first (at the prompt: addnode node1)")]
    NoNodes,
    /// E136: the node is down.
    #[error("KV-E136 node '{label}' is down; restart it first (at the prompt: restart {label})")]
    NodeDown { label: String },
    /// E136: no node is up.
    #[error("KV-E136 all nodes are down; restart them (at the prompt: restart NODE)")]
    AllDown,
    /// E136: the node to remove is down, so it cannot hand over its data.
    #[error(
        "KV-E136 node '{label}' is down; restart it first (at the prompt: restart {label}), or copy from the survivors (removenode {label} --force)"
    )]
    LeavingNodeDown { label: String },
    /// E136: the node to remove is suspected, but not yet declared dead.
    #[error("KV-E136 node '{label}' does not answer, but is not declared dead yet; try again in a few seconds")]
    LeavingNodeSuspect { label: String },
    /// E136: one of several nodes to remove by force is up.
    #[error(
        "KV-E136 node '{label}' is up; remove it separately (removenode {label}): only nodes that are down can be \
         removed together"
    )]
    LeavingNodeUp { label: String },
    /// E136: the node to restart is already up.
    #[error("KV-E136 node '{label}' is already up; kill it first (at the prompt: kill {label})")]
    NodeUp { label: String },
    /// E136: the node is paused, and the command needs it running or down.
    #[error("KV-E136 node '{label}' is paused; resume it first (at the prompt: resume {label})")]
    NodePaused { label: String },
    /// E136: the node to resume is not paused.
    #[error("KV-E136 node '{label}' is not paused; pause it first (at the prompt: pause {label})")]
    NotPaused { label: String },
    /// E401: a node is named on two sides of a partition.
    #[error(
        "KV-E401 node '{label}' is on both sides of the partition; name it once, or omit it to let it reach both sides"
    )]
    TwoSides { label: String },
    /// E137: the value to increment is not a number. `key` is escaped.
    #[error(
        "KV-E137 the value of '{key}' is not a 64-bit integer: nothing was changed; set it to an integer, or choose \
         another key"
    )]
    NotANumber { key: String },
    /// E137: adding `by` to the value `number` would overflow. `key` is escaped.
    #[error(
        "KV-E137 '{key}' is {number}, and adding {by} would overflow a 64-bit integer: nothing was changed; set it to \
         another number first"
    )]
    Overflow { key: String, number: i64, by: i64 },
    /// E120: the disks of all running nodes are full. The write was not sent; reads still work.
    #[error("KV-E120 the disk is full (read-only: {}): nothing was changed; free some space, then reopen the directory, or restart each node (at the prompt: kill {1}, then restart {1})", .nodes.join(", "), .nodes.first().map_or("", String::as_str))]
    DiskFull { nodes: Vec<String> },
    /// E120 if `is_full`, otherwise E121: there is no quorum without the replicas `failed`, whose disks refuse. **A write
    /// may still take effect**: another replica may have it, or a refusing disk a part of it.
    ///
    /// The other fields are as for [`Error::WriteTimeout`].
    #[error(
        "{}: got {} of the {needed} {} needed{}{}; {}, kill and restart {}, then {}",
        if *.is_full { "KV-E120 the disk is full" } else { "KV-E121 writing to the disk failed" },
        .acks.len(), answers(*.needed), reasons(.missing),
        if *.is_write { ": the write may or may not take effect" } else { "" },
        if *.is_full { "free some space" } else { "check the disk" },
        .failed.join(", "),
        if *.is_write { "write again" } else { "read again" }
    )]
    ReplicaDisks {
        is_full: bool,
        is_write: bool,
        failed: Vec<String>,
        needed: usize,
        acks: Vec<String>,
        missing: Vec<(String, Cow<'static, str>)>,
    },
    /// E201: fewer replicas are reachable than the level needs. No replica has stored the write.
    ///
    /// `missing` lists each unreachable replica with the reason.
    #[error("KV-E201 no quorum: {needed} {} needed, {reachable} reachable{}{}; {}", answers(*.needed), reasons(.missing), unchanged(*.is_write), quorum_hint(*.reachable, .missing.len()))]
    NoQuorum { is_write: bool, needed: usize, reachable: usize, missing: Vec<(String, Cow<'static, str>)> },
    /// E202: too few replicas acknowledged a write in time. **The write may still take effect.**
    ///
    /// `acks` lists the replicas that answered, `missing` the others with the reason.
    #[error("KV-E202 timeout: got {} of the {needed} {} needed{}: the write may or may not take effect; {}read the key, or write it again", .acks.len(), answers(*.needed), reasons(.missing), first_remedy(.missing))]
    WriteTimeout { needed: usize, acks: Vec<String>, missing: Vec<(String, Cow<'static, str>)> },
    /// E202: too few replicas answered a read in time. The fields are as for [`Error::WriteTimeout`].
    #[error("KV-E202 timeout: got {} of the {needed} {} needed{}; {}", .acks.len(), answers(*.needed), reasons(.missing), read_timeout_hint(.acks.len()))]
    ReadTimeout { needed: usize, acks: Vec<String>, missing: Vec<(String, Cow<'static, str>)> },
    /// An error that another node has reported. `text` begins with its code.
    #[error("{text}")]
    Relayed { text: String },
    /// E145: no live node answered the request. `asked` says which were tried, and why they failed.
    #[error("KV-E145 {asked}; {remedy}")]
    NoNodeAnswered { asked: String, remedy: String },
    /// E202: a live node stopped answering after it may have received a write. **The write may still take effect.**
    #[error("KV-E202 {asked}: the write may or may not take effect; read the key, or write it again")]
    WriteUnanswered { asked: String },
    /// E204: a ring change needs a leader, and none is elected.
    #[error("KV-E204 no leader: {why}: nothing was changed; {remedy}")]
    NoLeader { why: String, remedy: String },
    /// E203: a live node accepts no operations at the moment.
    #[error("KV-E203 the node is not accepting requests: {why}; try again in a moment, or use another node")]
    NotServing { why: &'static str },
    /// E120, E121, E203: a live node cannot serve.
    #[error(transparent)]
    Outage(#[from] NodeOutage),
    /// E203: too many operations are in flight.
    #[error(
        "KV-E203 busy: the limit of {in_flight} operations in flight is reached; try again when some have finished"
    )]
    Busy { in_flight: usize },
    /// E203: simulated clients are still running.
    #[error("KV-E203 busy: {clients} simulated clients are running; advance until they have finished")]
    ClientsRunning { clients: usize },
    /// E301: another ring change is in progress.
    #[error(
        "KV-E301 another ring change is in progress ({percent} %): nothing was changed; try again when it has finished"
    )]
    ChangeInProgress { percent: u8 },
    /// E301: the requested ring change has begun, and continues in the background.
    #[error(
        "KV-E301 the ring change is at {percent} % and continues as virtual time advances; wait for it (at the \
         prompt: advance 5s)"
    )]
    ChangeUnfinished { percent: u8 },
    /// E301: the running ring change needs a node that is down. It can neither continue nor be rolled back.
    #[error(
        "KV-E301 the ring change ({percent} %) is waiting for node '{label}', which is down or has stopped; restart \
         the node to continue (at the prompt: restart {label})"
    )]
    ChangeBlocked { label: String, percent: u8 },
    /// E301: the running ring change waits for unreachable nodes. `nodes` lists each with the reason.
    #[error(
        "KV-E301 the ring change ({percent} %) is waiting for nodes that do not answer{}; bring them back to continue \
         (at the prompt: {remedy})",
        reasons(.nodes)
    )]
    ChangeNeeds { nodes: Vec<(String, Cow<'static, str>)>, percent: u8, remedy: String },
    /// E301: the running ring change waits for a paused node.
    #[error(
        "KV-E301 the ring change ({percent} %) is waiting for node '{label}', which is paused; resume the node to \
         continue (at the prompt: resume {label})"
    )]
    ChangePaused { label: String, percent: u8 },
    /// E301: the running ring change has lost its leader, and no other is elected yet.
    #[error(
        "KV-E301 the ring change ({percent} %) has no leader: {why}: the change resumes, or is rolled back, once a \
         leader is elected; {remedy}"
    )]
    ChangeHasNoLeader { percent: u8, why: String, remedy: String },
    /// E302: the last node cannot be removed while it holds keys.
    #[error("KV-E302 '{label}' is the last node and holds {keys} {}: nothing was changed; add another node first, or delete the keys", if *.keys == 1 { "key" } else { "keys" })]
    LastCopy { label: String, keys: u64 },
    /// E136: a ring change was rolled back, because a node that it needs does not answer.
    #[error(
        "KV-E136 node '{label}' does not answer, so the ring change was rolled back; bring the node back first (at \
         the prompt: heal, then restart {label} if it is down or its disk has failed)"
    )]
    ChangeAborted { label: String },
    /// E136: a ring change was rolled back, because a node that it needs can only recover once `awaited` are up.
    #[error(
        "KV-E136 node '{label}' has lost data and cannot be restored until {} {} up, so the ring change was rolled \
         back; bring {} back first (at the prompt: restart {})",
        .awaited.join(" and "), if .awaited.len() == 1 { "is" } else { "are" }, if .awaited.len() == 1 { "it" } else { "them" }, .awaited.first().map_or("", String::as_str)
    )]
    ReceiverRecovering { label: String, awaited: Vec<String> },
    /// E136: a ring change was rolled back, because a node that it needs is up, but not restored yet.
    #[error(
        "KV-E136 node '{label}' has lost data and is not restored yet, so the ring change was rolled back; try again \
         in a few seconds (at the prompt: advance 10s)"
    )]
    ReceiverNotRestored { label: String },
    /// E136: a forced removal was rolled back, because a node that it needs is down too. `leavers` includes that node.
    #[error(
        "KV-E136 node '{label}' does not answer, so the ring change was rolled back; restart {label} first, or remove \
         it too: removenode {} --force", .leavers.join(" ")
    )]
    ReceiverDown { label: String, leavers: Vec<String> },
    /// E401: the value `given` for a setting is outside the range from `least` to `most`.
    #[error("KV-E401 {setting} must be from {least} to {most}, not {given}; choose another value")]
    Setting { setting: &'static str, given: usize, least: usize, most: usize },
    /// E111: the store was opened before this process was forked.
    #[error(
        "KV-E111 this process is a fork of the one that opened the store; open a store after the fork, in the process that uses it"
    )]
    Forked,
    /// E401: the path of the store's directory is empty.
    #[error("KV-E401 the directory path is empty; specify a directory")]
    EmptyPath,
    /// E401: a request to join names an address at which no node can listen.
    #[error("KV-E401 the joining node's address is not on this machine; give it as 127.0.0.1:PORT")]
    NoNodeAddress,
    /// E101 to E140: the storage layer failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl Error {
    /// Returns the code that users search for, such as `KV-E201`.
    pub fn code(&self) -> &'static str {
        match self {
            Error::Limit(error) => error.code(),
            Error::UnknownNode { .. } => "KV-E133",
            Error::NodeExists { .. } => "KV-E134",
            Error::NoNodes => "KV-E135",
            Error::NodeDown { .. }
            | Error::AllDown
            | Error::LeavingNodeDown { .. }
            | Error::LeavingNodeSuspect { .. }
            | Error::LeavingNodeUp { .. }
            | Error::NodeUp { .. }
            | Error::NodePaused { .. }
            | Error::NotPaused { .. }
            | Error::ChangeAborted { .. }
            | Error::ReceiverRecovering { .. }
            | Error::ReceiverNotRestored { .. }
            | Error::ReceiverDown { .. } => "KV-E136",
            Error::NotANumber { .. } | Error::Overflow { .. } => "KV-E137",
            Error::DiskFull { .. } | Error::ReplicaDisks { is_full: true, .. } => "KV-E120",
            Error::ReplicaDisks { is_full: false, .. } => "KV-E121",
            Error::NoQuorum { .. } => "KV-E201",
            Error::WriteTimeout { .. } | Error::ReadTimeout { .. } | Error::WriteUnanswered { .. } => "KV-E202",
            Error::NoNodeAnswered { .. } => "KV-E145",
            Error::Busy { .. } | Error::NotServing { .. } | Error::ClientsRunning { .. } => "KV-E203",
            Error::NoLeader { .. } => "KV-E204",
            Error::ChangeInProgress { .. }
            | Error::ChangeUnfinished { .. }
            | Error::ChangeBlocked { .. }
            | Error::ChangePaused { .. }
            | Error::ChangeNeeds { .. }
            | Error::ChangeHasNoLeader { .. } => "KV-E301",
            Error::LastCopy { .. } => "KV-E302",
            Error::Forked => "KV-E111",
            Error::Setting { .. } | Error::TwoSides { .. } | Error::EmptyPath | Error::NoNodeAddress => "KV-E401",
            Error::Relayed { text } => relayed_code(text),
            Error::Outage(outage) => outage.code(),
            Error::Storage(error) => error.code(),
        }
    }
}

/// Returns the code that a relayed message begins with. An unknown code becomes E204, "no leader".
fn relayed_code(text: &str) -> &'static str {
    #[rustfmt::skip]
    let codes = [
        "KV-E120", "KV-E121", "KV-E130", "KV-E131", "KV-E132", "KV-E133", "KV-E134", "KV-E135", "KV-E136", "KV-E143",
        "KV-E145", "KV-E147", "KV-E201", "KV-E202", "KV-E203", "KV-E301", "KV-E302", "KV-E401",
    ];
    codes.into_iter().find(|code| text.starts_with(code)).unwrap_or("KV-E204")
}

/// The reason why a replica with a full disk refuses writes. It includes the code, which users search for.
pub(crate) const DISK_FULL: &str = "KV-E120 disk full";

/// Returns the reassurance that a failed write needs, and a failed read does not.
pub(crate) fn unchanged(is_write: bool) -> &'static str {
    if is_write { ": nothing was changed" } else { "" }
}

/// Rewords the error of a ring change for `plan`, which never changes anything.
#[cfg(feature = "cli")]
pub(crate) fn reword_for_plan(error: Error) -> Error {
    let text = error.to_string();
    if text.contains(unchanged(true)) { Error::Relayed { text: text.replace(unchanged(true), "") } } else { error }
}

fn answers(needed: usize) -> &'static str {
    if needed == 1 { "answer" } else { "answers" }
}

/// Returns the remedies for E201 that can work, given how many replicas are reachable and how many are not.
fn quorum_hint(reachable: usize, missing: usize) -> String {
    let lower = format!("lower the consistency level (--consistency {reachable})");
    match (reachable, missing) {
        (0, _) => "bring nodes back, then try again".to_owned(),
        (_, 0) => format!("the key has too few replicas, so {lower}"),
        _ => format!("bring nodes back, or {lower}"),
    }
}

/// Lists the nodes there are, for the error about an unknown one. The library's `noun` for them is "server".
pub(crate) fn known_nodes(known: &[String], noun: &str) -> String {
    match known {
        [] => format!("there are no {noun}s"),
        [only] => format!("the only {noun} is {only}"),
        known => format!("the {noun}s are {}", first_names(known, NAMED_NODES)),
    }
}

/// Lists at most `max` names, and counts the rest: `a, b and 3 more`.
pub(crate) fn first_names(names: &[impl Borrow<str>], max: usize) -> String {
    match names.split_at(max.min(names.len())) {
        (first, []) => first.join(", "),
        (first, rest) => format!("{} and {} more", first.join(", "), rest.len()),
    }
}

/// Returns the advice for full disks or missing nodes. It comes first, because nothing else helps before.
fn first_remedy(missing: &[(String, Cow<'static, str>)]) -> String {
    let full: Vec<&str> = missing.iter().filter(|(_, why)| *why == DISK_FULL).map(|(node, _)| node.as_str()).collect();
    match (&full[..], missing) {
        ([], []) => String::new(),
        ([], _) => "bring nodes back, then ".to_owned(),
        _ => format!("free some space, kill and restart {}, then ", full.join(", ")),
    }
}

/// Returns the remedies for a read that got too few `answers`. Without any, a lower level would not help.
fn read_timeout_hint(answers: usize) -> String {
    match answers {
        0 => "try again, or through another node (at the prompt: --via NODE)".to_owned(),
        _ => quorum_hint(answers, 1),
    }
}

/// Formats nodes with their reasons: ` (node2: down, node3: recovering)`.
pub(crate) fn reasons(missing: &[(String, Cow<'static, str>)]) -> String {
    let each: Vec<String> = missing.iter().map(|(node, why)| format!("{node}: {why}")).collect();
    if each.is_empty() { String::new() } else { format!(" ({})", each.join(", ")) }
}

/// The most nodes that a message names.
const NAMED_NODES: usize = 16;

#[cfg(test)]
mod tests;
