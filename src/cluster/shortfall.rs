//! Why a request did not come to what was asked: what an operator knows of who has not answered.

use std::borrow::Cow;

use super::{Cluster, NodeId, Simulation};
use crate::error::outcome::{FLUSH_FAILED, NodeFacts};
use crate::protocol::hlc::MAX_AHEAD;
use crate::protocol::operation::FailureReason;

/// What an operator knows who looks at a coordinator.
pub(super) struct CoordinatorFacts<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) coordinator: NodeId,
}

impl NodeFacts for CoordinatorFacts<'_> {
    fn name(&self, node: NodeId) -> String {
        self.cluster.label(node)
    }

    fn is_alive(&self, node: NodeId) -> bool {
        self.cluster.is_believed_alive(self.coordinator, node)
    }

    fn why(&self, node: NodeId, silence: FailureReason, known: Cow<'static, str>) -> Cow<'static, str> {
        let ahead = self.cluster.now_at(self.coordinator).since(self.cluster.now_at(node));
        let known = match silence {
            FailureReason::Future if ahead > MAX_AHEAD => {
                format!("refused, its clock is {} ms behind", ahead.0 / 1_000).into()
            }
            _ => known,
        };
        self.cluster.silence(node, Some(self.coordinator), known)
    }
}

impl Simulation {
    /// Why the log of a node takes no writes; nothing where it does.
    pub(super) fn log_failure(&self, node: NodeId) -> &'static str {
        let process = self.nodes.get(&node).and_then(|node| node.process.as_ref());
        match process.and_then(|process| process.replica().store().failure()) {
            Some(error) if error.code() == "KV-E120" => "read-only, its disk is full",
            Some(_) => FLUSH_FAILED,
            None => "",
        }
    }

    /// Why a node says nothing to `coordinator`, as the operator sees it.
    pub(super) fn silence(
        &self,
        node: NodeId,
        coordinator: Option<NodeId>,
        otherwise: Cow<'static, str>,
    ) -> Cow<'static, str> {
        let cut = coordinator.filter(|from| self.network.is_cut(*from, node) || self.network.is_cut(node, *from));
        match self.nodes.get(&node) {
            Some(at) if at.process.is_none() => DOWN.into(),
            Some(at) if !at.is_serving() => "starting".into(),
            Some(_) if self.faults.is_paused(node) => "paused".into(),
            _ => cut.map_or(otherwise, |from| format!("partitioned from {}", self.label(from)).into()),
        }
    }
}

pub(super) const DOWN: &str = "down";
