//! The requests of clients and operators.

use super::report::{RepairReport, RestartReport, RingChangeReport};
use crate::types::{Level, Time};

/// The options of a single request.
#[derive(Clone, Debug, Default)]
pub struct RequestOptions {
    /// The consistency level; `None` for the cluster's default.
    pub level: Option<Level>,
    /// The coordinator's label; `None` for the first replica that is up.
    pub via: Option<String>,
    /// The time to live of a put.
    pub ttl: Option<Time>,
}

/// A command of the operator.
#[derive(Clone, Debug)]
pub enum AdminCommand {
    /// Adds a node to the ring.
    AddNode {
        /// The name of the new node.
        label: String,
        /// The node gets `weight` times `vnodes` tokens.
        weight: f64,
        /// The node to join through; `None` for the first one that serves.
        via: Option<String>,
    },
    /// Removes nodes from the ring in one change.
    RemoveNodes {
        /// One node, or several that are all down.
        labels: Vec<String>,
        /// Allows removing nodes that are down. Their ranges are copied from the surviving replicas.
        force: bool,
    },
    /// Restarts a node that is down or whose log has failed.
    Restart {
        /// The name of the node.
        label: String,
    },
    /// Runs anti-entropy repair on all ranges.
    Repair,
    /// Deletes all keys.
    ClearData,
}

/// The result of an [`AdminCommand`].
#[derive(Debug)]
pub enum AdminResult {
    /// A node has joined.
    Added(RingChangeReport),
    /// Nodes have left.
    Removed(RingChangeReport),
    /// A node has restarted.
    Restarted(RestartReport),
    /// The replicas are equal.
    Repaired(RepairReport),
    /// This many keys were deleted.
    Cleared(u64),
}
