//! The reasons why a running node cannot serve clients. `kvsim node` prints them, and `/healthz` reports them.

use super::Node;
use crate::ring::topology::Stage;
use crate::storage::StorageError;
use crate::types::{Diagnostic, ErrorCode, error_with_diagnostic};

/// The reason why a node cannot serve.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NodeOutage {
    /// Its log takes no more writes. It may still answer reads.
    Log(StorageError),
    /// Its join has not begun, or can still be aborted.
    Joining,
    /// It has lost synced records, and no leader has restored it yet.
    RolledBack,
    /// It was removed, or its join was aborted.
    Removed,
}

error_with_diagnostic!(NodeOutage);

impl NodeOutage {
    /// Returns the code of the error.
    pub fn code(&self) -> ErrorCode {
        if let NodeOutage::Log(error) = self { error.code() } else { ErrorCode::Unavailable }
    }

    /// Describes the error for a user.
    pub fn diagnostic(&self) -> Diagnostic {
        let error = |message: String| Diagnostic::new(self.code(), message);
        match self {
            Self::Log(inner) => inner.diagnostic(),
            Self::Joining => error("the node is not in the ring yet".to_owned())
                .hint("wait until it has joined, or ask another node"),
            Self::RolledBack => {
                let message = "the node has lost part of its log, and is waiting for the other nodes to restore it";
                error(message.to_owned()).hint(
                    "start the nodes that are down, remove permanently lost ones with removenode --force, or use \
                     --recover alone if this is the only member (if all are up, POST /repair on another node \
                     shows what is missing)",
                )
            }
            Self::Removed => error("the node is no longer in the ring".to_owned()).hint("ask another node"),
        }
    }
}

impl Node {
    /// Returns the reason why this node cannot serve clients, or `None` if it can.
    ///
    /// Only the node's own state counts. Whether enough replicas are up depends on the key and the consistency level.
    pub fn outage(&self) -> Option<NodeOutage> {
        if let Some(failure) = self.replica.store().failure() {
            Some(NodeOutage::Log(failure))
        } else if self.agent.election().has_lost_vote() && !self.is_removed() {
            Some(NodeOutage::RolledBack)
        } else if self.is_member() {
            None
        } else if self.is_removed() {
            Some(NodeOutage::Removed)
        } else {
            Some(NodeOutage::Joining)
        }
    }

    /// Returns true if the node is in its ring, and its join can no longer be aborted.
    pub fn is_member(&self) -> bool {
        let topology = self.replica.topology();
        let me = self.id();
        // A joining node is not among the members before the change ends, but from here on the change goes forward.
        let is_late = matches!(topology.stage(), Some(Stage::ReadBoth | Stage::Retiring));
        topology.record().members.iter().any(|member| member.id == me) || (is_late && topology.label(me).is_some())
    }

    fn is_removed(&self) -> bool {
        let topology = self.replica.topology();
        // A ring that has not given out this ID yet is older than the node's join, so it says nothing of a removal.
        self.id() < topology.record().next_node && topology.label(self.id()).is_none()
    }
}
