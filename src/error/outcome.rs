//! From the outcome of an operation, or the rejection of a ring change, to the error that is shown: one place for simulated
//! clusters, processes and the library.

use std::borrow::Cow;

use super::{DISK_FULL, Error};
#[cfg(feature = "cli")]
use crate::node::Rejection;
use crate::protocol::operation::{FailureReason, MissingReplicas, Outcome, Unavailable};
use crate::topology::NoPlan;
use crate::types::NodeId;

/// What somebody who sees the nodes knows of them.
pub(crate) trait NodeFacts {
    /// What a node is called.
    fn name(&self, node: NodeId) -> String;

    /// Whether the coordinator takes it for alive.
    fn is_alive(&self, node: NodeId) -> bool;

    /// Why it did not count. `known` says what its coordinator knows of that.
    fn why(&self, _node: NodeId, _silence: FailureReason, known: Cow<'static, str>) -> Cow<'static, str> {
        known
    }
}

/// What was tried.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReadOrWrite {
    Read,
    Write,
}

/// Why an operation through `coordinator` did not succeed. For one that did there is no error to give.
pub(crate) fn error(
    outcome: &Result<Outcome, Unavailable>,
    attempt: ReadOrWrite,
    coordinator: NodeId,
    facts: &impl NodeFacts,
) -> Error {
    match outcome {
        Ok(Outcome::Stored { .. } | Outcome::Found { .. }) => unreachable!("the operation has succeeded"),
        Ok(Outcome::Failed(shortfall)) => Error::NoQuorum {
            is_write: attempt == ReadOrWrite::Write,
            needed: usize::from(shortfall.needed),
            reachable: shortfall.acks.len(),
            missing: missing(shortfall, "not waited for", facts),
        },
        Ok(Outcome::Indeterminate(shortfall)) => {
            let needed = usize::from(shortfall.needed);
            let acks = shortfall.acks.as_slice().iter().map(|node| facts.name(*node)).collect();
            let missing = missing(shortfall, "no answer", facts);
            match attempt {
                ReadOrWrite::Write => Error::WriteTimeout { needed, acks, missing },
                ReadOrWrite::Read => Error::ReadTimeout { needed, acks, missing },
            }
        }
        Err(Unavailable::NoPlan(NoPlan::NoNodes)) => Error::NoNodes,
        Err(Unavailable::NoPlan(NoPlan::TooFewReplicas { need, replicas })) => {
            too_few_alive(*need, replicas.as_slice(), attempt, coordinator, facts)
        }
        Err(Unavailable::TooFewAlive(need)) => {
            too_few_alive(need.need, need.replicas.as_slice(), attempt, coordinator, facts)
        }
    }
}

/// Why a change of the ring is not begun.
#[cfg(feature = "cli")]
pub(crate) fn rejected(rejection: Rejection, name: &impl Fn(NodeId) -> String) -> Error {
    match rejection {
        Rejection::ChangeInProgress { percent } => Error::ChangeInProgress { percent },
        Rejection::NameTaken(node) => Error::NodeExists { label: name(node) },
        Rejection::RingFull => {
            let most = crate::types::MAX_NODES;
            Error::Setting { setting: "the number of nodes", given: most + 1, least: 0, most }
        }
        Rejection::NoVoterStays(staying) => {
            let staying: Vec<String> = staying.into_iter().map(name).collect();
            let why = format!("of those that stay ({}) none votes any more", staying.join(", "));
            Error::NoLeader { why, remedy: "add a node first (addnode)".to_owned() }
        }
        Rejection::Suspect(node) => Error::LeavingNodeSuspect { label: name(node) },
        Rejection::Up(node) => Error::LeavingNodeUp { label: name(node) },
        Rejection::Down(node) => Error::LeavingNodeDown { label: name(node) },
        Rejection::AllDown(node) => Error::NodeDown { label: name(node) },
        Rejection::LastCopy { node, keys } => Error::LastCopy { label: name(node), keys },
    }
}

/// Nothing was sent.
fn too_few_alive(
    needed: u8,
    replicas: &[NodeId],
    attempt: ReadOrWrite,
    coordinator: NodeId,
    facts: &impl NodeFacts,
) -> Error {
    let (alive, dead): (Vec<NodeId>, Vec<NodeId>) = replicas.iter().partition(|node| facts.is_alive(**node));
    let belief = format!("{} believes it is down", facts.name(coordinator));
    let why = |node| (facts.name(node), facts.why(node, FailureReason::NoAnswer, belief.clone().into()));
    Error::NoQuorum {
        is_write: attempt == ReadOrWrite::Write,
        needed: usize::from(needed),
        reachable: alive.len(),
        missing: dead.into_iter().map(why).collect(),
    }
}

/// Who has not answered, and why: `unanswered` where nothing is known of that.
fn missing(
    shortfall: &MissingReplicas,
    unanswered: &'static str,
    facts: &impl NodeFacts,
) -> Vec<(String, Cow<'static, str>)> {
    let known = |silence| match silence {
        FailureReason::NoAnswer => unanswered,
        FailureReason::ReadOnly => DISK_FULL,
        FailureReason::Stopped => FLUSH_FAILED,
        FailureReason::Recovering => "recovering",
        FailureReason::Refused => "refused",
        FailureReason::Future => "refused, the version is of the future by its clock",
    };
    let why = |(node, silence): &(NodeId, FailureReason)| {
        (facts.name(*node), facts.why(*node, *silence, known(*silence).into()))
    };
    shortfall.missing.iter().map(why).collect()
}

/// Why a node's log takes nothing more.
pub(crate) const FLUSH_FAILED: &str = "stopped, a write to its disk failed";
