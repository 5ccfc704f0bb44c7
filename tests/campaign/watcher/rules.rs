//! The rules that need every event. Like those of the cluster's own checkers, they get plain facts,
//! return a finding for each violated invariant, and share no code with the nodes that they check.

pub mod election;
pub mod gossip;
pub mod moves;
pub mod values;

use kvsim_core::types::{Epoch, Key, Level, NodeId, Version};

/// A step that is correct only if enough replicas hold a version: acknowledging it, returning it,
/// or dropping a copy.
#[derive(Clone, Copy, Debug)]
pub struct QuorumClaim<'a> {
    /// The node that takes the step.
    pub node: NodeId,
    /// The key.
    pub key: &'a Key,
    /// The version of the key.
    pub version: Version,
    /// The epoch by which the node goes.
    pub epoch: Epoch,
    /// The number of replicas that must hold the version.
    pub level: Level,
}
