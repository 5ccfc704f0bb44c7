//! Ring changes and repair on the embedded store, with the reports that the simulation gives.

use std::collections::BTreeSet;

use super::StoreBackend;
use crate::api::error::outcome;
use crate::api::movement::MoveTracker;
use crate::api::{AdminResult, Error, PairReport, RepairReport, RingChangeReport, RingPlan};
use crate::node::admission;
use crate::protocol::ring_change::{Change, TransferStats};
use crate::ring::topology::Topology;
use crate::types::{Key, NodeId, check_label};

impl StoreBackend {
    pub(super) fn add(&self, label: String, weight: f64, via: Option<&str>) -> Result<AdminResult, Error> {
        let topology = self.store.topology();
        // `via` must name a node, but makes no difference: all nodes are in this process.
        if let Some(via) = via {
            self.find(&topology, via)?;
        }
        let change = self.addition(&topology, &label, weight)?;
        let mut tracker = self.tracker(&topology, &change);

        // The report gets only the notes that this join adds.
        let earlier_notes = self.store.recovery_notes().len();
        let moved =
            self.store.join(&label, weight, &mut |to, request| tracker.on_request(to, request, self.store.now()))?;
        let moved = moved.ok_or(Error::NodeExists { label })?;

        let mut report = self.report(&topology, &mut tracker, &moved);
        report.notes.extend(self.store.recovery_notes().into_iter().skip(earlier_notes));
        Ok(AdminResult::Added(report))
    }

    pub(super) fn remove(&self, labels: &[String]) -> Result<AdminResult, Error> {
        let topology = self.store.topology();
        let change = self.removal(&topology, labels)?;
        let mut tracker = self.tracker(&topology, &change);
        let label = labels.first().ok_or(Error::NoNodes)?;
        let moved = self.store.leave(label, &mut |to, request| tracker.on_request(to, request, self.store.now()))?;
        Ok(AdminResult::Removed(self.report(&topology, &mut tracker, &moved)))
    }

    pub(super) fn repair(&self) -> Result<AdminResult, Error> {
        let moved = self.store.repair()?;
        Ok(AdminResult::Repaired(RepairReport::of(&moved, |node| self.label(node), self.clock.now())))
    }

    /// Returns the effects that a change would have, without making it.
    pub(super) fn plan(&self, change: impl FnOnce(&Topology) -> Result<Change, Error>) -> Result<RingPlan, Error> {
        let topology = self.store.topology();
        let change = change(&topology)?;
        if let Some(percent) = self.store.ring_change() {
            return Err(Error::ChangeInProgress { percent });
        }

        let value_of = |node: NodeId, key: &Key| {
            let Some(replica) = self.store.replica(node) else { return Ok(None) };
            Ok(replica.store().peek(key)?.and_then(|entry| entry.value))
        };
        RingPlan::of(&topology, &change, &self.stored_keys(), &|_| true, &value_of)
    }

    /// Returns the change that adds a node.
    pub(super) fn addition(&self, topology: &Topology, label: &str, weight: f64) -> Result<Change, Error> {
        check_label(label)?;
        // The cast saturates, and the weight is within its limits.
        let vnodes = (f64::from(topology.record().vnodes) * weight).round() as u16;
        let rejected = |rejection| outcome::rejected(rejection, &|node| self.label(node));
        admission(topology, label, vnodes).map(Change::Add).map_err(rejected)
    }

    /// Returns the change that removes the nodes called `labels`, or the reason why they cannot leave.
    pub(super) fn removal(&self, topology: &Topology, labels: &[String]) -> Result<Change, Error> {
        let nodes = labels.iter().map(|label| self.find(topology, label)).collect::<Result<BTreeSet<_>, _>>()?;
        if nodes.is_empty() {
            return Err(Error::NoNodes);
        }
        self.store.try_inner()?.check_removal(topology, &nodes)
    }

    fn tracker(&self, topology: &Topology, change: &Change) -> MoveTracker {
        let tracker = MoveTracker::open(topology, change, &self.stored_keys());
        tracker.unwrap_or_else(|| unreachable!("a change that adds or removes nodes can be tracked"))
    }

    /// Reports on a finished change. Nodes that have left are named by the `old` topology.
    fn report(&self, old: &Topology, tracker: &mut MoveTracker, moved: &TransferStats) -> RingChangeReport {
        let label = |node| old.label(node).map_or_else(|| self.label(node), |label| label.to_string());
        let pairs = PairReport::all(moved, label);
        tracker.recount(&self.stored_keys());
        tracker.report(&self.store.topology(), pairs, &[], self.clock.now())
    }

    fn find(&self, topology: &Topology, label: &str) -> Result<NodeId, Error> {
        // `Topology::find` ignores case, but the name must match exactly.
        let member = topology.find(label).filter(|member| *member.label == *label);
        let unknown = || Error::UnknownNode { label: label.to_owned(), known: self.store.servers() };
        member.map(|member| member.id).ok_or_else(unknown)
    }
}
