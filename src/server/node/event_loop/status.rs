//! A node's reports on itself: its JSON pages, its keys, its picture of the cluster and its metrics.

use std::cell::LazyCell;

use serde_json::{Value as Json, json};

use super::NodeLoop;
use crate::api::error::outcome::NodeFacts;
use crate::api::recording::{RecordedEvent, Recording, figures_event, view_of};
use crate::api::summary::primary_shares;
use crate::node::NodeOutage;
use crate::protocol::membership::{MemberState, MemberView};
use crate::ring::topology::Stage;
use crate::server::prometheus::{family, figure};
use crate::server::service::StatusView;
use crate::storage::StorageError;
use crate::storage::store::KeyListing;
use crate::types::{Key, TokenRange};

impl NodeLoop {
    /// Returns the page `/status`, `/ring` or `/members`.
    pub fn view(&self, view: StatusView) -> Json {
        let topology = self.topology();
        let record = topology.record();
        let stage = topology.stage().map(Stage::name);
        let agent = self.node.agent();
        let counts = &self.operations;
        // Counting locks every shard of the table, and only one page needs it.
        let stats = LazyCell::new(|| self.node.replica().store().stats());
        let address = |node| self.addresses.get(node).map(|peer| &peer.address);

        match view {
            StatusView::Status => json!({
                "node": &*self.dir.label, "number": self.me().0, "address": address(self.me()), "state": self.state(),
                "outage": self.outage().map(|outage| outage.diagnostic().without_code()),
                "cluster": self.cluster(), "epoch": record.epoch.0, "copies": record.copies, "ring_change": stage,
                "leader": agent.leader().map(|leader| self.name(leader)), "term": agent.election().term(),
                "keys": stats.keys, "tombstones": stats.tombstones, "log_bytes": stats.log_bytes,
                "in_flight": self.node.tasks().count(), "hints": self.node.hints().counts().pending,
                "operations": { "ok": counts.ok, "failed": counts.failed, "indeterminate": counts.indeterminate },
            }),
            // A client computes the ring from this page.
            StatusView::Ring => {
                let shares = primary_shares(topology.ring());
                let members = record.members.iter().map(|member| {
                    json!({
                        "node": &*member.label, "number": member.id.0, "address": address(member.id),
                        "vnodes": member.vnodes, "share": shares.get(&member.id).copied().unwrap_or_default(),
                    })
                });
                json!({
                    "cluster": self.cluster(), "epoch": record.epoch.0, "copies": record.copies, "ring_change": stage,
                    "members": Json::from_iter(members),
                })
            }
            StatusView::Members => {
                let member = |MemberView { node, state, phi, incarnation, epoch, .. }| {
                    let is_in_ring = record.members.iter().any(|member| member.id == node);
                    json!({
                        "node": self.name(node), "number": node.0, "address": address(node),
                        "standing": state.name(), "phi": phi, "incarnation": incarnation, "epoch": epoch.0,
                        "in_ring": is_in_ring, "voter": record.voters.contains(&node),
                    })
                };
                let members = agent.view(self.now().monotonic).into_iter().map(member);
                json!({ "epoch": record.epoch.0, "members": Json::from_iter(members) })
            }
        }
    }

    /// Returns the cluster as this node sees it. It knows the figures and the views of no other node.
    pub fn snapshot(&self) -> Recording {
        let topology = self.topology();
        let label = |node| self.name(node).into();
        let view = view_of(&self.node, self.now().monotonic, label);
        let own_state = self.state();

        let mut events = vec![RecordedEvent::ring(&topology)];
        for member in topology.nodes() {
            let state = if member.id == self.me() && own_state != "serving" {
                own_state
            } else if view.dead.contains(&member.label) {
                "down"
            } else if view.suspects.contains(&member.label) {
                "suspect"
            } else if self.is_recovering(member.id) {
                "recovering"
            } else {
                "up"
            };
            events.push(RecordedEvent::Node { node: member.label, state, faults: Vec::new() });
        }
        events.push(figures_event(&self.node, label));
        events.push(RecordedEvent::Beliefs { nodes: vec![label(self.me())], view });
        Recording::of_state(format!("The cluster as node {} sees it", self.dir.label), events)
    }

    /// Returns the reason why the node serves no clients, if there is one.
    pub fn outage(&self) -> Option<NodeOutage> {
        if self.is_stopping { Some(NodeOutage::ShuttingDown) } else { self.node.outage() }
    }

    /// Returns at most `limit` of this node's keys after `after`, and true if there are more.
    pub fn keys(&self, after: Option<&Key>, limit: usize) -> (Vec<KeyListing>, bool) {
        self.node.replica().store().list(&[TokenRange::ALL], after, limit, self.now().wall)
    }

    /// Returns the node's state in one word. It follows from the outage, so that it agrees with `/healthz`.
    fn state(&self) -> &'static str {
        match self.outage() {
            Some(NodeOutage::Log(StorageError::DiskFull { .. })) => "read-only",
            Some(NodeOutage::Log(_)) => "stopped",
            Some(NodeOutage::Joining) => "joining",
            Some(NodeOutage::Recovering(_) | NodeOutage::RolledBack(_)) => "recovering",
            Some(NodeOutage::Removed) => "leaving",
            Some(NodeOutage::ShuttingDown) => "stopping",
            // A node serves while it hands over its keys.
            None if self.topology().record().next_members().iter().all(|member| member.id != self.me()) => "leaving",
            None => "serving",
        }
    }

    /// Returns the metrics in the text format of Prometheus.
    pub fn metrics(&self) -> String {
        let agent = self.node.agent();
        let counts = &self.operations;
        let stats = self.node.replica().store().stats();
        let hints = self.node.hints().counts();

        let ended = [("ok", counts.ok), ("failed", counts.failed), ("indeterminate", counts.indeterminate)];
        let ended = ended.map(|(ending, count)| (format!("{{ending=\"{ending}\"}}"), count));
        let reads = [("{from=\"cache\"}", stats.hits), ("{from=\"log\"}", stats.misses)];
        let late = self.node.late_answers();
        let up = agent.view(self.now().monotonic).iter().filter(|member| member.state <= MemberState::Suspect).count();

        [
            family("operations_total", "Operations that this node coordinated, by outcome.", ended),
            figure("operations_in_flight", "Operations in flight.", self.node.tasks().count() as u64),
            figure("keys", "Keys with a value in this node's table.", stats.keys),
            figure("tombstones", "Keys with a tombstone in this node's table.", stats.tombstones),
            figure("log_bytes", "Size of this node's log in bytes.", stats.log_bytes),
            family("replica_reads_total", "Values read from this replica, by source.", reads),
            figure("late_answers_total", "Dropped replies to an earlier process of this node.", late),
            figure("hints_pending", "Hints waiting for unreachable replicas.", hints.pending),
            figure("hints_created_total", "Hints created for unreachable replicas.", hints.created),
            figure("epoch", "The current ring epoch on this node.", self.topology().epoch().0),
            figure("members_up", "Nodes believed alive, including this one.", up as u64),
            figure("is_leader", "1 if this node is the leader, else 0.", u64::from(agent.election().is_leader())),
        ]
        .concat()
    }
}
