//! A node as `nodes` lists it.

use std::collections::BTreeMap;

use kvsim_core::protocol::membership::MemberState;
use serde::Serialize;

use super::NodeReport;

/// The present condition of a node.
#[derive(Clone, Debug, Default)]
pub struct StatusReport {
    /// Its name, state, faults, tokens and copies.
    pub node: NodeReport,
    /// The share of the hash space that it replicates, from 0 to 1. The shares add up to the number
    /// of replicas.
    pub owns: f64,
    /// The ID in the node's WAL segment headers.
    pub host_id: u64,
    /// True if it leads. If two nodes believe that they do, the newer term wins.
    pub is_leader: bool,
    /// The number of other nodes that believe it to be in each state. Nodes that are down or paused
    /// cannot be asked.
    pub seen_as: BTreeMap<MemberState, usize>,
    /// Its recent load, if it is simulated and not down.
    pub load: Option<NodeLoadReport>,
}

/// The load on a simulated node during the last virtual second.
#[derive(Clone, Copy, Debug)]
pub struct NodeLoadReport {
    /// The requests that it handled as a replica, which are those that a capacity limits.
    pub requests: u64,
    /// Its queue, if nodes have a capacity.
    pub queue: Option<NodeQueueReport>,
}

/// The request queue of a simulated node.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct NodeQueueReport {
    /// The share of the last second for which the node was busy, from 0 to 1.
    pub utilisation: f64,
    /// The number of requests that are waiting now.
    #[serde(rename = "queue")]
    pub length: usize,
    /// True if, in the last second, it overflowed or held a request until shed or for over 100 ms.
    #[serde(rename = "overloaded")]
    pub is_overloaded: bool,
}
