//! Looking at the store: nodes, figures, places.

use super::StoreBackend;
use crate::cluster::{ChangeUnderWay, NodeReport, OperationCounts, StatsReport, StoredKeys, network_event, stage_name};
use crate::ring::Member;
use crate::sim::recording::RecordedEvent;
use crate::storage::StorageError;
use crate::types::NodeId;

impl StoreBackend<'_> {
    /// What the nodes that are up hold. O(keys).
    pub(super) fn holdings(&self) -> StoredKeys {
        let mut holdings = StoredKeys::default();
        for (key, holders) in self.store.key_holders() {
            holdings.keys.push(key);
            holders.into_iter().for_each(|holder| *holdings.copies.entry(holder).or_default() += 1);
        }
        holdings
    }

    pub(super) fn stats(&self) -> StatsReport {
        let topology = self.store.topology();
        let report = |Member { id, label, vnodes }| {
            let replica = self.store.replica(id).filter(|_| !self.is_down(id));
            (id, NodeReport::of(label.to_string(), self.state(id), vnodes, replica.as_deref()))
        };
        let nodes = topology.nodes().into_iter().map(report);
        StatsReport::of(nodes, &self.holdings(), topology.ring(), OperationCounts::default())
    }

    pub(super) fn state_events(&self) -> Vec<RecordedEvent> {
        let topology = self.store.topology();
        let faults: Vec<_> = self.store.faults().partitions().iter().map(|partition| self.shown(partition)).collect();
        let mut events = vec![RecordedEvent::ring(&topology), network_event(&faults)];
        for Member { id, label: node, .. } in topology.nodes() {
            events.push(RecordedEvent::Node { node: node.clone(), state: self.state(id), faults: Vec::new() });
            if let Some(stats) = self.store.replica(id).map(|replica| replica.store().stats()) {
                events.push(RecordedEvent::Figures { node, keys: stats.keys, log_bytes: stats.log_bytes, hints: None });
            }
        }
        events
    }

    /// A node's state in a word, the worst news first.
    fn state(&self, node: NodeId) -> &'static str {
        let (switches, topology) = (self.store.faults(), self.store.topology());
        let failure = self.store.replica(node).and_then(|replica| replica.store().failure());
        let record = topology.record();
        let next = record.change.as_ref().map_or(&record.members, |(_, members)| members);
        let is_in = |members: &[Member]| members.iter().any(|member| member.id == node);
        match failure {
            _ if switches.is_down(node) => "down",
            Some(StorageError::DiskFull { .. }) => "read-only",
            Some(_) => "stopped",
            None if switches.is_returning(node) => "recovering",
            None if !is_in(&record.members) => "joining",
            None if !is_in(next) => "leaving",
            None => "up",
        }
    }

    pub(super) fn is_down(&self, node: NodeId) -> bool {
        self.store.faults().is_down(node)
    }

    pub(super) fn change_under_way(&self) -> Option<ChangeUnderWay> {
        let (topology, percent) = (self.store.topology(), self.store.ring_change()?);
        let record = topology.record();
        let (_, next) = record.change.as_ref()?;
        let labels = |these: &[Member], but: &[Member]| {
            let named = these.iter().filter(|member| !but.contains(member)).map(|member| member.label.to_string());
            named.collect::<Vec<_>>().join(", ")
        };
        let (joins, leave) = (labels(next, &record.members), labels(&record.members, next));
        let what = match (joins.is_empty(), leave.contains(", ")) {
            (false, _) => format!("{joins} joins"),
            (true, false) => format!("{leave} leaves"),
            (true, true) => format!("{leave} leave"),
        };
        Some(ChangeUnderWay { stage: stage_name(topology.stage()), percent, what })
    }
}
