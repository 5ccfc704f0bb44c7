//! A node's status pages, key listing, cluster snapshot and metrics.

use kvsim_core::error::outcome::NodeFacts;
use kvsim_core::node::NodeOutage;
use kvsim_core::protocol::membership::{MemberState, MemberView};
use kvsim_core::ring::Member;
use kvsim_core::storage::store::KeyListing;
use kvsim_core::types::{Key, NodeId, TokenRange};
use kvsim_sim::api::recording::{RecordedEvent, Recording, figures_event, view_of};
use kvsim_sim::api::summary::primary_shares;
use kvsim_sim::api::{NodeState, OperationMetrics};

use super::NodeLoop;
use crate::command::Hints;
use crate::engine::live::messages::{
    EndedOperations, GossipMember, MembersPage, RingMember, RingPage, StatusPage,
};
use crate::server::prometheus::{family, latency_summary, metric};

impl NodeLoop {
    pub fn status_page(&self) -> StatusPage {
        let topology = self.topology();
        let agent = self.node.agent();
        let operations = self.operations.metrics();
        let stats = self.node.replica().store().stats();
        StatusPage {
            node: self.dir.name.to_string(),
            number: Some(self.me()),
            address: self.address_of(self.me()),
            state: self.state(),
            outage: self.outage().map(|outage| Hints::NODE.diagnose(&outage.into()).without_code()),
            cluster: Some(self.cluster()),
            epoch: topology.epoch(),
            replicas: topology.record().replicas,
            ring_change: topology.stage(),
            leader: self.node.view().leader().map(|leader| self.name(leader)),
            lost_vote: self.node.replica().condition().lost_vote,
            term: agent.election().term(),
            keys: stats.keys,
            store: stats.counters,
            in_flight: self.node.tasks().count() as u64,
            hints: self.node.hints().counts().pending,
            operations: totals(&operations),
            latencies: operations,
            last_join: self.changes.last_join.as_ref().map(|(_, join)| join.clone()),
        }
    }

    pub fn ring_page(&self) -> RingPage {
        let topology = self.topology();
        let record = topology.record();
        let shares = primary_shares(topology.ring());
        let member = |member: &Member| RingMember {
            node: member.name.to_string(),
            number: member.id,
            address: self.address_of(member.id),
            vnodes: member.vnodes,
            share: shares.get(&member.id).copied().unwrap_or_default(),
        };
        RingPage {
            cluster: Some(self.cluster()),
            epoch: record.epoch,
            replicas: record.replicas,
            ring_change: topology.stage(),
            members: record.members.iter().map(member).collect(),
        }
    }

    pub fn members_page(&self) -> MembersPage {
        let topology = self.topology();
        let record = topology.record();
        let member = |MemberView { node, state, phi, incarnation, epoch, .. }| GossipMember {
            node: self.name(node),
            number: node,
            address: self.address_of(node),
            state,
            phi,
            incarnation,
            epoch,
            in_ring: record.members.iter().any(|member| member.id == node),
            voter: record.voters.contains(&node),
        };
        let members =
            self.node.agent().view(self.now().monotonic).into_iter().map(member).collect();
        MembersPage { epoch: record.epoch, members }
    }

    fn address_of(&self, node: NodeId) -> Option<String> {
        self.addresses.get(node).map(|peer| peer.address.clone())
    }

    /// Returns the cluster as this node sees it, without the other nodes' metrics and views.
    pub fn snapshot(&self) -> Recording {
        let topology = self.topology();
        let name_of = |node| self.name(node).into();
        let view = view_of(&self.node, self.now().monotonic, name_of);
        let own_state = self.state();

        let mut events = vec![RecordedEvent::ring(&topology)];
        for member in topology.nodes() {
            let state = if member.id == self.me() && own_state != NodeState::Up {
                own_state
            } else if view.dead.contains(&member.name) {
                NodeState::Down
            } else if view.suspects.contains(&member.name) {
                NodeState::Suspect
            } else if self.is_recovering(member.id) {
                NodeState::Recovering
            } else {
                NodeState::Up
            };
            events.push(RecordedEvent::Node { node: member.name, state, faults: Vec::new() });
        }
        events.push(figures_event(&self.node, name_of));
        events.push(RecordedEvent::Beliefs { nodes: vec![name_of(self.me())], view });
        Recording::from_state(format!("The cluster as node {} sees it", self.dir.name), events)
    }

    /// Returns the reason why the node serves no clients, if there is one.
    pub fn outage(&self) -> Option<NodeOutage> {
        if self.is_stopping { Some(NodeOutage::ShuttingDown) } else { self.node.outage() }
    }

    /// Returns at most `limit` of this node's keys after `after`, and true if there are more.
    pub fn keys(&self, after: Option<&Key>, limit: usize) -> (Vec<KeyListing>, bool) {
        self.node.replica().store().list(&[TokenRange::ALL], after, limit, self.now().wall)
    }

    /// Returns the node's state. It follows from the outage, so that it agrees with `/healthz`.
    fn state(&self) -> NodeState {
        match self.outage() {
            Some(NodeOutage::Wal(failure)) => NodeState::from_failed_log(&failure),
            Some(NodeOutage::Joining) => NodeState::Joining,
            Some(NodeOutage::Recovering(_) | NodeOutage::RolledBack(_)) => NodeState::Recovering,
            // Its join was aborted, and it is about to try again.
            // Gossip may tell it so before the topology does.
            Some(NodeOutage::Removed) if !self.is_member => NodeState::Joining,
            None if !self.is_member && !self.is_in_next_ring() => NodeState::Joining,
            Some(NodeOutage::Removed) => NodeState::Leaving,
            Some(NodeOutage::ShuttingDown) => NodeState::Stopping,
            // A node serves while it hands over its keys.
            None if !self.is_in_next_ring() => NodeState::Leaving,
            None => NodeState::Up,
        }
    }

    /// Returns true if the node is a member once any running ring change has ended.
    fn is_in_next_ring(&self) -> bool {
        self.topology().record().next_members().iter().any(|member| member.id == self.me())
    }

    /// Returns the metrics in the Prometheus text format.
    pub fn metrics(&self) -> String {
        let agent = self.node.agent();
        let operations = self.operations.metrics();
        let stats = self.node.replica().store().stats();
        let store = stats.counters;
        let hints = self.node.hints().counts();

        let counts = totals(&operations);
        let by_outcome = [
            (r#"{ending="ok"}"#, counts.ok),
            (r#"{ending="failed"}"#, counts.failed),
            (r#"{ending="indeterminate"}"#, counts.indeterminate),
        ];
        let reads =
            [(r#"{from="cache"}"#, store.cache_hits), (r#"{from="log"}"#, store.cache_misses)];
        let in_flight = self.node.tasks().count() as u64;
        let members_up = agent
            .view(self.now().monotonic)
            .iter()
            .filter(|member| matches!(member.state, MemberState::Up | MemberState::Suspect))
            .count() as u64;

        [
            family(
                "operations_total",
                "Operations that this node coordinated, by outcome.",
                by_outcome,
            ),
            latency_summary(
                "operation_duration_seconds",
                "Latency of the successful operations that this node coordinated.",
                &operations,
            ),
            metric("operations_in_flight", "Operations in flight.", in_flight),
            metric("keys", "Keys with a value in this node's table.", stats.keys),
            metric("tombstones", "Keys with a tombstone in this node's table.", store.tombstones),
            metric("log_bytes", "Size of this node's log in bytes.", store.log_bytes),
            family("replica_reads_total", "Values read from this replica, by source.", reads),
            metric(
                "late_answers_total",
                "Dropped replies to an earlier process of this node.",
                self.node.late_answers(),
            ),
            metric("hints_pending", "Hints waiting for unreachable replicas.", hints.pending),
            metric("hints_created_total", "Hints created for unreachable replicas.", hints.created),
            metric("epoch", "The current ring epoch on this node.", self.topology().epoch().0),
            metric("members_up", "Nodes believed alive, including this one.", members_up),
            metric(
                "is_leader",
                "1 if this node is the leader, else 0.",
                u64::from(agent.election().is_leader()),
            ),
        ]
        .concat()
    }
}

fn totals(by_kind: &[OperationMetrics]) -> EndedOperations {
    EndedOperations {
        ok: by_kind.iter().map(|kind| kind.ok).sum(),
        failed: by_kind.iter().map(|kind| kind.failed).sum(),
        indeterminate: by_kind.iter().map(|kind| kind.indeterminate).sum(),
    }
}
