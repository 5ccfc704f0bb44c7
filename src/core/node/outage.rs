//! Reasons why a running node cannot serve clients, as printed by `kvsim node` and reported by
//! `/healthz`.
//!
//! A node that may have lost data is *recovering* until the leader *restores* it, by copying its
//! ranges from the other replicas.

use std::collections::BTreeSet;

use super::Replica;
use super::admin::missing_voters;
use crate::protocol::agent::{Agent, awaited_by};
use crate::protocol::membership::DataHealth;
use crate::ring::topology::Topology;
use crate::storage::StorageError;
use crate::types::{Diagnostic, ErrorCode, NodeId, error_with_diagnostic};

/// Why a node cannot serve.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NodeOutage {
    /// The WAL accepts no more writes. Reads may still succeed.
    Wal(StorageError),
    /// The node's join has not begun, or can still be aborted.
    Joining,
    /// The node may have lost unsynced writes. Until it is restored, its replica accepts writes but
    /// refuses reads.
    Recovering(RestoreWait),
    /// The node has lost synced records, and has not been restored yet.
    RolledBack(RestoreWait),
    /// The node was removed, or its join was aborted.
    Removed,
    /// The process is finishing its running operations before it exits.
    ShuttingDown,
}

/// The unavailable nodes that block a restore.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RestoreWait {
    /// The nodes that must come back. Empty if none is known to block the restore.
    pub nodes: Vec<String>,
    /// True if force-removing these nodes would also unblock the restore.
    pub can_remove: bool,
}

error_with_diagnostic!(NodeOutage);

impl NodeOutage {
    /// Returns the error code.
    pub fn code(&self) -> ErrorCode {
        if let NodeOutage::Wal(error) = self { error.code() } else { ErrorCode::Unavailable }
    }

    /// Describes what happened.
    pub fn diagnostic(&self) -> Diagnostic {
        let message = match self {
            Self::Wal(error) => return error.diagnostic(),
            Self::Joining => "the node is not in the ring yet",
            Self::Recovering(_) => {
                "the node may have lost writes when its machine went down, so its replica serves \
                 no reads until it is restored"
            }
            Self::RolledBack(_) => {
                "the node has lost part of its log, and is waiting for the other nodes to restore \
                 it"
            }
            Self::Removed => "the node is no longer in the ring",
            Self::ShuttingDown => "the node is shutting down",
        };
        Diagnostic::new(self.code(), message)
    }
}

impl RestoreWait {
    /// Finds the nodes that block the restores of the `recovering` nodes. `health` returns `None`
    /// for a node that is down. O(ranges).
    #[doc(hidden)]
    pub fn new(
        topology: &Topology,
        recovering: &[NodeId],
        health: &dyn Fn(NodeId) -> Option<DataHealth>,
    ) -> RestoreWait {
        let record = topology.record();
        // Ask for each node's health up front. This runs for every failed request, and `awaited_by`
        // would ask again for every range.
        let members = topology.nodes().into_iter().map(|member| member.id);
        let mut down = Vec::new();
        let mut all_recovering = Vec::new();
        for node in members.chain(record.voters.iter().copied()) {
            match health(node) {
                None => down.push(node),
                Some(health) if health.recovering => all_recovering.push(node),
                Some(_) => {}
            }
        }
        let is_up = |node| !down.contains(&node);
        let is_recovering = |node| all_recovering.contains(&node);
        let can_vote = |node| health(node).is_some_and(|health| !health.lost_vote);

        // A restore needs replicas to copy from, and a majority of voters to elect a leader.
        let mut awaited = BTreeSet::new();
        for &node in recovering {
            awaited.extend(awaited_by(topology, node, is_up, is_recovering));
        }
        let voters = missing_voters(&record.voters, can_vote);
        awaited.extend(voters.into_iter().filter(|voter| !is_up(*voter)));

        let names = awaited.iter().filter_map(|node| topology.name(*node));
        let nodes = names.map(|name| name.to_string()).collect();

        // A removal cannot begin during another change, and has to leave a voter.
        let can_remove =
            record.change.is_none() && record.members.iter().any(|member| can_vote(member.id));
        RestoreWait { nodes, can_remove }
    }
}

/// Returns the reason why the node cannot serve, if any. The first one that applies wins.
pub(super) fn outage(replica: &Replica, agent: &Agent) -> Option<NodeOutage> {
    let wait = || restore_wait(replica.id(), agent, &[replica.id()]);
    if let Some(failure) = replica.store().failure() {
        Some(NodeOutage::Wal(failure))
    } else if is_removed(replica, agent) {
        Some(NodeOutage::Removed)
    } else if agent.election().has_lost_vote() {
        Some(NodeOutage::RolledBack(wait()))
    } else if !replica.is_member() {
        Some(NodeOutage::Joining)
    } else if replica.is_recovering() {
        Some(NodeOutage::Recovering(wait()))
    } else {
        None
    }
}

/// Calls [`RestoreWait::new`] with the health of each node, as the node `me` knows it from gossip.
pub(super) fn restore_wait(me: NodeId, agent: &Agent, recovering: &[NodeId]) -> RestoreWait {
    let membership = agent.membership();
    let health = |node| {
        let report = membership.self_report(node);
        // A freshly started node assumes that all peers are up. Count a peer as up only after it
        // has been heard from: until then its incarnation is 0.
        let has_reported = node == me || report.incarnation > 0;
        if has_reported && membership.is_up(node) { Some(report.condition) } else { None }
    };
    RestoreWait::new(agent.election().committed(), recovering, &health)
}

fn is_removed(replica: &Replica, agent: &Agent) -> bool {
    let topology = replica.topology();
    // Ids are assigned in order. A topology from before the node's join lacks the node too, so the
    // node has left only if its id is already assigned.
    let is_id_assigned = replica.id() < topology.record().next_node;
    let has_left_ring = is_id_assigned && topology.name(replica.id()).is_none();
    has_left_ring || agent.membership().is_removed(replica.id())
}
