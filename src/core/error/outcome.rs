//! Turns the outcome of a failed operation, or a rejected or aborted ring change, into an
//! [`Error`]. Simulated clusters, processes and the library all use it.

use super::{Absence, Error, NoLeaderReason};
use crate::node::{Rejection, RestoreWait};
use crate::protocol::operation::{FailureReason, MissingReplicas, Outcome, Unavailable};
use crate::protocol::ring_change::{Change, TransferStats};
use crate::protocol::transaction::{StepFailure, TransactionError};
use crate::ring::Member;
use crate::ring::topology::NoPlan;
use crate::types::{MAX_VNODES, NodeId, Unchanged, escape};

/// Supplies details about nodes for error messages.
pub trait NodeFacts {
    /// Returns the name of a node.
    fn name(&self, node: NodeId) -> String;

    /// Returns true if the coordinator believes that the node is alive.
    fn is_alive(&self, node: NodeId) -> bool;

    /// Returns why a replica did not count. `known` is the coordinator's reason, which the caller
    /// may refine.
    fn why(&self, _node: NodeId, known: Absence) -> Absence {
        known
    }

    /// Returns true if the node is known to be up and recovering.
    fn is_recovering(&self, _node: NodeId) -> bool {
        false
    }

    /// Returns what keeps a recovering node from being restored.
    fn restore_wait(&self, _node: NodeId) -> RestoreWait {
        RestoreWait::default()
    }
}

/// The kind of operation that failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReadOrWrite {
    Read,
    Write,
}

/// Returns the error of a failed operation.
///
/// # Panics
/// Panics if the operation has succeeded.
pub fn error(
    outcome: &Result<Outcome, Unavailable>,
    kind: ReadOrWrite,
    coordinator: NodeId,
    facts: &impl NodeFacts,
) -> Error {
    match outcome {
        Ok(Outcome::Failed(quorum)) => failure_error(quorum, kind, facts),
        Ok(Outcome::Indeterminate(quorum)) => timeout_error(quorum, kind, facts),
        &Ok(Outcome::Contended { may_have_written }) => Error::Contended { may_have_written },
        Err(Unavailable::NoPlan(NoPlan::NoNodes)) => Error::NoNodes,
        Err(Unavailable::NoPlan(NoPlan::TooFewReplicas { need, replicas })) => {
            too_few_alive(*need, replicas.as_slice(), kind, coordinator, facts)
        }
        Err(Unavailable::TooFewAlive(need)) => {
            too_few_alive(need.need, need.replicas.as_slice(), kind, coordinator, facts)
        }
        Err(Unavailable::CorruptRecord) => Error::CorruptTransaction,
        Ok(Outcome::Stored { .. } | Outcome::Found { .. }) => {
            unreachable!("the operation has succeeded")
        }
    }
}

/// Returns the error of an operation that is known to have failed.
fn failure_error(quorum: &MissingReplicas, kind: ReadOrWrite, facts: &impl NodeFacts) -> Error {
    let is_write = kind == ReadOrWrite::Write;
    let needed = quorum.needed.into();
    let missing = missing_replicas(quorum, kind, Absence::NotWaitedFor, facts);

    // Full disks can also fail a get, because a get may continue as a Paxos update, and a replica
    // must log the update's prepare.
    let Some(failed) = blocking_disks(quorum, &[FailureReason::ReadOnly], facts) else {
        return Error::NoQuorum { is_write, needed, reachable: quorum.acks.len(), missing };
    };
    if is_write {
        return Error::DiskFull { nodes: failed };
    }
    let acks = ack_names(quorum, facts);
    Error::ReplicaDisks { is_full: true, is_write, failed, needed, acks, missing }
}

/// Returns the error of an operation whose outcome is unknown: a timeout, unless disks caused it.
fn timeout_error(quorum: &MissingReplicas, kind: ReadOrWrite, facts: &impl NodeFacts) -> Error {
    let is_write = kind == ReadOrWrite::Write;
    let acks = ack_names(quorum, facts);
    let needed = quorum.needed.into();
    let missing = missing_replicas(quorum, kind, Absence::NoAnswer, facts);

    // A full disk fails a read only if the read finds a write that could not be committed.
    let disk_errors: &[FailureReason] = match kind {
        ReadOrWrite::Write => &[FailureReason::ReadOnly, FailureReason::Stopped],
        ReadOrWrite::Read => &[FailureReason::ReadOnly],
    };
    if let Some(failed) = blocking_disks(quorum, disk_errors, facts) {
        let is_full = has_full_disk(quorum);
        return Error::ReplicaDisks { is_full, is_write, failed, needed, acks, missing };
    }

    match kind {
        ReadOrWrite::Write => Error::WriteTimeout { needed, acks, missing },
        ReadOrWrite::Read => Error::ReadTimeout { needed, acks, missing },
    }
}

/// Returns the error of an operation that sent nothing, because too few `replicas` are alive.
fn too_few_alive(
    need: u8,
    replicas: &[NodeId],
    kind: ReadOrWrite,
    coordinator: NodeId,
    facts: &impl NodeFacts,
) -> Error {
    let is_write = kind == ReadOrWrite::Write;
    let (alive, dead): (Vec<NodeId>, Vec<NodeId>) =
        replicas.iter().partition(|node| facts.is_alive(**node));

    let belief = Absence::BelievedDownBy(facts.name(coordinator));
    let mut missing = Vec::new();
    for node in dead {
        missing.push((facts.name(node), facts.why(node, belief.clone())));
    }

    // A recovering replica refuses reads at every level, so it does not count as reachable.
    let mut reachable = 0;
    for node in alive {
        if !is_write && facts.is_recovering(node) {
            missing.push((facts.name(node), Absence::Recovering(facts.restore_wait(node))));
        } else {
            reachable += 1;
        }
    }
    Error::NoQuorum { is_write, needed: need.into(), reachable, missing }
}

/// Returns the error for a failed transaction, or for a request that stayed blocked by a
/// transaction's pending write.
pub fn transaction_error(
    failed: TransactionError,
    coordinator: NodeId,
    facts: &impl NodeFacts,
) -> Error {
    match failed {
        TransactionError::Condition { key, found } => {
            Error::unchanged(&key, Unchanged::Condition(found))
        }
        TransactionError::Conflict => Error::Contended { may_have_written: false },
        TransactionError::TooLarge(error) => error.into(),
        TransactionError::Failed(step) => step_error(&step, coordinator, facts),
        TransactionError::Indeterminate(commit) => {
            let missing = match &commit.outcome {
                Ok(Outcome::Indeterminate(quorum)) => {
                    missing_replicas(quorum, ReadOrWrite::Write, Absence::NoAnswer, facts)
                }
                _ => Vec::new(),
            };
            Error::CommitUnknown { missing }
        }
    }
}

/// Returns the error for a transaction that aborted because one of its steps failed. A step is an
/// operation on one of its keys, or on the record that holds its outcome.
///
/// The error is never indeterminate, even if the step timed out: without a commit, nothing that the
/// step wrote takes effect.
fn step_error(step: &StepFailure, coordinator: NodeId, facts: &impl NodeFacts) -> Error {
    let of = match step.key.transaction() {
        Some(_) => "a transaction record".to_owned(),
        None => format!("the key '{}'", escape::abbreviated(step.key.bytes())),
    };

    let (quorum, default_reason) = match &step.outcome {
        Ok(Outcome::Failed(quorum)) => (quorum, Absence::NotWaitedFor),
        Ok(Outcome::Indeterminate(quorum)) => (quorum, Absence::NoAnswer),
        Ok(Outcome::Contended { .. }) => return Error::Contended { may_have_written: false },
        // The step sent nothing, so no replica has replied or failed to.
        outcome => match error(outcome, ReadOrWrite::Write, coordinator, facts) {
            Error::NoQuorum { needed, reachable, missing, .. } => {
                return Error::NoMajority { of, needed, reachable, missing, is_disk_full: false };
            }
            other => return other,
        },
    };

    Error::NoMajority {
        of,
        needed: quorum.needed.into(),
        reachable: quorum.acks.len(),
        missing: missing_replicas(quorum, ReadOrWrite::Write, default_reason, facts),
        is_disk_full: has_full_disk(quorum),
    }
}

/// Returns the error for a ring change that the leader refused to begin.
pub fn rejected(rejection: Rejection, name_of: &impl Fn(NodeId) -> String) -> Error {
    match rejection {
        Rejection::NotLeader(_) | Rejection::Electing => {
            Error::NoLeader(NoLeaderReason::new("none is elected yet"))
        }
        Rejection::NeedsHost => {
            Error::Unsupported { what: "a restart", on: "a node", instead: None }
        }
        Rejection::InvalidName(error) => error.into(),
        Rejection::InvalidWeight { vnodes } => Error::Setting {
            setting: "weight times vnodes",
            given: vnodes,
            least: 1,
            most: MAX_VNODES.into(),
        },
        Rejection::UnknownNode { label: name, members } => {
            Error::UnknownNode { label: name, known: members }
        }
        Rejection::ChangeInProgress { percent } => {
            Error::ChangeInProgress { percent, awaited: Vec::new() }
        }
        Rejection::NameTaken(node) => Error::NodeExists { label: name_of(node) },
        Rejection::RingFull => {
            let most = crate::types::MAX_NODES;
            Error::Setting { setting: "the number of nodes", given: most + 1, least: 0, most }
        }
        Rejection::NoVoterStays(staying) => {
            Error::NoVoterStays { staying: staying.into_iter().map(name_of).collect() }
        }
        Rejection::Suspect(node) => Error::LeavingNodeSuspect { label: name_of(node) },
        Rejection::Up(node) => Error::LeavingNodeUp { label: name_of(node) },
        Rejection::Down(node) => Error::LeavingNodeDown { label: name_of(node) },
        Rejection::SurvivorDown { node, leavers } => {
            let mut leavers: Vec<String> = leavers.into_iter().map(name_of).collect();
            leavers.sort();
            Error::ReceiverDown { label: name_of(node), leavers }
        }
        Rejection::AllDown(node) => Error::NoMemberStays { label: name_of(node) },
        Rejection::LastCopy { node, keys } => Error::LastCopy { label: name_of(node), keys },
    }
}

/// The unresponsive node that caused a change to abort.
pub struct SilentNode {
    pub id: NodeId,
    pub is_down: bool,
    /// True if the leader believes from gossip that it is alive.
    pub is_heard: bool,
    /// True if it is up and has lost data.
    pub is_recovering: bool,
    /// The nodes that have to be up before it can be restored.
    pub awaited: Vec<NodeId>,
    /// True if its queue has delayed or dropped the change's requests.
    pub is_overloaded: bool,
    /// The node's key count; 0 if unknown.
    pub keys: u64,
}

/// Returns the error for a change that has aborted, and left the ring with these `members`.
pub fn aborted(
    change: &Change,
    silent: &SilentNode,
    members: &[Member],
    name_of: &impl Fn(NodeId) -> String,
) -> Error {
    let name = name_of(silent.id);
    if matches!(change, Change::Repair) {
        return Error::NodeDown { label: name };
    }
    if matches!(change, Change::Clear(_)) {
        return Error::ClearNeedsNode { label: name };
    }
    let is_last_member = matches!(members, [last] if last.id == silent.id);
    if is_last_member && silent.keys > 0 {
        return Error::LastCopy { label: name, keys: silent.keys };
    }

    // A forced removal has failed because one more node is down. The error suggests removing that
    // node together with the leavers, provided that another member would remain.
    if let Change::ForceRemove(leavers) = change
        && silent.is_down
        && leavers.len() + 1 < members.len()
    {
        let mut leavers = leavers.clone();
        leavers.insert(silent.id);
        return Error::ReceiverDown {
            label: name,
            leavers: leavers.into_iter().map(name_of).collect(),
        };
    }

    if silent.is_recovering && !silent.awaited.is_empty() {
        Error::ReceiverRecovering {
            label: name,
            awaited: silent.awaited.iter().copied().map(name_of).collect(),
        }
    } else if silent.is_recovering && silent.is_heard {
        Error::ReceiverNotRestored { label: name }
    } else if silent.is_overloaded {
        Error::ChangeOverloaded { label: name }
    } else {
        Error::ChangeAborted { label: name }
    }
}

/// Says what has become of the `leaver` of a removal that a forced removal has had to end first.
/// `members` are those of the ring after both.
pub fn leaver_note(leaver: &Member, members: &[Member]) -> String {
    let name = &leaver.name;
    if !members.contains(leaver) {
        format!("{name}, which was leaving, has handed over its keys and left")
    } else if members.len() == 1 {
        format!("{name}, which was leaving, stays a member because no other node remains")
    } else {
        format!("{name}, which was leaving, stays a member because its removal was rolled back")
    }
}

/// The price of an appointment among nodes whose logs are corrupt.
pub const APPOINTMENT_CAVEAT: &str =
    "a write, a join, a removal or a `clear --data` is undone if only the lost records had it";

/// Fails if a completed clear was not confirmed by every node.
pub fn check_confirmed(
    change: &Change,
    moved: &TransferStats,
    name_of: &impl Fn(NodeId) -> String,
) -> Result<(), Error> {
    match (change, moved.left_out.first()) {
        (Change::Clear(_), Some(&silent)) => {
            Err(Error::ClearUnconfirmed { label: name_of(silent) })
        }
        _ => Ok(()),
    }
}

/// Returns the names of the replicas that refused with one of `disk_errors`, if a quorum is
/// impossible without them.
fn blocking_disks(
    quorum: &MissingReplicas,
    disk_errors: &[FailureReason],
    facts: &impl NodeFacts,
) -> Option<Vec<String>> {
    let mut names = Vec::new();
    for (node, reason) in &quorum.missing {
        if disk_errors.contains(reason) {
            names.push(facts.name(*node));
        }
    }

    let other_replicas = quorum.acks.len() + quorum.missing.len() - names.len();
    if names.is_empty() || other_replicas >= usize::from(quorum.needed) {
        return None;
    }
    Some(names)
}

fn has_full_disk(quorum: &MissingReplicas) -> bool {
    quorum.missing.iter().any(|(_, reason)| *reason == FailureReason::ReadOnly)
}

fn ack_names(quorum: &MissingReplicas, facts: &impl NodeFacts) -> Vec<String> {
    quorum.acks.as_slice().iter().map(|node| facts.name(*node)).collect()
}

/// Lists the replicas that did not count, each with the reason. `default_reason` applies if nothing
/// more is known.
fn missing_replicas(
    quorum: &MissingReplicas,
    kind: ReadOrWrite,
    default_reason: Absence,
    facts: &impl NodeFacts,
) -> Vec<(String, Absence)> {
    let mut absences = Vec::with_capacity(quorum.missing.len());
    for &(node, reason) in &quorum.missing {
        let absence = match reason {
            FailureReason::NoAnswer => default_reason.clone(),
            FailureReason::NotAsked => Absence::NotAsked,
            FailureReason::TimedOut => Absence::NoAnswer,
            FailureReason::ReadOnly => Absence::DiskFull,
            FailureReason::Stopped if kind == ReadOrWrite::Read => Absence::DiskFailed,
            FailureReason::Stopped => Absence::Stopped,
            FailureReason::Recovering => Absence::Recovering(facts.restore_wait(node)),
            FailureReason::Refused => Absence::Refused,
        };
        absences.push((facts.name(node), facts.why(node, absence)));
    }
    absences
}
