//! From outcomes to what callers are told.

use std::borrow::Cow;

use crate::embedded::inline::InlineDriver;
use crate::error::Error;
pub(super) use crate::error::outcome::ReadOrWrite;
use crate::error::outcome::{self, NodeFacts};
use crate::protocol::operation::{FailureReason, Outcome, Unavailable};
use crate::topology::NoPlan;
use crate::types::NodeId;

/// Why an attempt through `coordinator` did not succeed. An outcome of the other kind of attempt would be a bug of the
/// machine.
pub(super) fn error(
    outcome: Result<Outcome, Unavailable>,
    attempt: ReadOrWrite,
    coordinator: NodeId,
    inline: &InlineDriver,
) -> Error {
    outcome::error(&outcome, attempt, coordinator, &InlineFacts { coordinator, inline })
}

/// E135, or E201 where the level asks for more replicas than there are.
pub(super) fn no_plan(attempt: ReadOrWrite) -> impl Fn(NoPlan) -> Error {
    let is_write = attempt == ReadOrWrite::Write;
    move |no_plan| match no_plan {
        NoPlan::NoNodes => Error::NoNodes,
        NoPlan::TooFewReplicas { need, replicas } => {
            Error::NoQuorum { is_write, needed: usize::from(need), reachable: replicas.len(), missing: Vec::new() }
        }
    }
}

/// What the coordinator of an operation knows of the others.
struct InlineFacts<'a> {
    coordinator: NodeId,
    inline: &'a InlineDriver,
}

impl NodeFacts for InlineFacts<'_> {
    fn name(&self, node: NodeId) -> String {
        let topology = self.inline.topology();
        topology.label(node).map_or_else(|| "a node that left".to_owned(), |label| label.to_string())
    }

    fn is_alive(&self, node: NodeId) -> bool {
        let nodes = self.inline.nodes();
        nodes.faults().is_none_or(|switches| switches.is_believed_alive(self.coordinator, node))
    }

    /// A switch, if that explains it.
    fn why(&self, node: NodeId, _: FailureReason, known: Cow<'static, str>) -> Cow<'static, str> {
        let nodes = self.inline.nodes();
        match nodes.faults() {
            Some(switches) if switches.is_down(node) => "down".into(),
            Some(switches) if switches.are_parted(self.coordinator, node) => {
                format!("partitioned from {}", self.name(self.coordinator)).into()
            }
            _ => known,
        }
    }
}
