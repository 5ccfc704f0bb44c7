//! Nodes that come and go, and copies that are made equal.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::StoreBackend;
use crate::cluster::{MoveTracker, PairReport, RepairReport, RingChangeReport, RingPlan};
use crate::command::Response;
use crate::error::{Error, outcome};
use crate::node::{Replica, admission};
use crate::protocol::ring_change::{Change, TransferStats};
use crate::ring::Member;
use crate::topology::Topology;
use crate::types::{Key, NodeId, TokenRange, check_label};

impl StoreBackend<'_> {
    pub(super) fn add(&self, label: String, weight: f64, via: Option<&str>) -> Result<Response, Error> {
        let topology = self.store.topology();
        via.map_or(Ok(()), |via| self.check_up(&topology, via))?;
        let mut account = self.account(&topology, &Change::Add(self.joiner(&topology, &label, weight)?));
        let moved = self.store.join(&label, weight, &mut |to, request| {
            account.on_request(to, request, self.store.now());
        })?;
        let moved = moved.ok_or(Error::NodeExists { label })?;
        Ok(Response::NodeAdded(self.report(&topology, &account, &moved, &[])))
    }

    pub(super) fn remove(&self, labels: &[String], force: bool) -> Result<Response, Error> {
        let topology = self.store.topology();
        let change = self.removal(&topology, labels)?;
        let mut account = self.account(&topology, &change);
        let lost = match &change {
            Change::ForceRemove(nodes) if force => self.held_by_none_but(nodes),
            _ => Vec::new(),
        };
        let moved = self.store.leave(labels, force, &mut |to, request| {
            account.on_request(to, request, self.store.now());
        })?;
        Ok(Response::NodeRemoved(self.report(&topology, &account, &moved, &lost)))
    }

    pub(super) fn plan_joining(&self, label: &str, weight: f64) -> Result<RingPlan, Error> {
        let topology = self.store.topology();
        self.plan(&topology, &Change::Add(self.joiner(&topology, label, weight)?))
    }

    pub(super) fn plan_leaving(&self, labels: &[String]) -> Result<RingPlan, Error> {
        let topology = self.store.topology();
        let change = self.removal(&topology, labels)?;
        self.plan(&topology, &change)
    }

    pub(super) fn repair(&self) -> Result<Response, Error> {
        let moved = self.store.repair()?;
        Ok(Response::Repaired(RepairReport::of(&moved, |node| self.label(node), self.clock.now())))
    }

    fn plan(&self, topology: &Topology, change: &Change) -> Result<RingPlan, Error> {
        if let Some(percent) = self.store.ring_change() {
            return Err(Error::ChangeInProgress { percent });
        }
        let value_of = |node: NodeId, key: &Key| {
            let Some(replica) = self.store.replica(node) else { return Ok(None) };
            Ok(replica.store().peek(key)?.and_then(|entry| entry.value))
        };
        RingPlan::of(topology, change, &self.holdings(), &|node| !self.is_down(node), &value_of)
    }

    /// The member that `label` would be.
    fn joiner(&self, topology: &Topology, label: &str, weight: f64) -> Result<Member, Error> {
        check_label(label)?;
        // The cast saturates, and the weight is within its limits.
        let vnodes = (f64::from(topology.record().vnodes) * weight).round() as u16;
        admission(topology, label, vnodes).map_err(|rejection| outcome::rejected(rejection, &|node| self.label(node)))
    }

    /// The change that takes these nodes out of the ring: by force if they are down.
    fn removal(&self, topology: &Topology, labels: &[String]) -> Result<Change, Error> {
        let nodes = labels.iter().map(|label| self.find(topology, label)).collect::<Result<BTreeSet<_>, _>>()?;
        match nodes.iter().find(|node| !self.is_down(**node)) {
            Some(up) if nodes.len() == 1 => Ok(Change::Remove(*up)),
            Some(up) => Err(Error::LeavingNodeUp { label: self.label(*up) }),
            None => Ok(Change::ForceRemove(nodes)),
        }
    }

    fn account(&self, topology: &Topology, change: &Change) -> MoveTracker {
        let account = MoveTracker::open(topology, change, &self.holdings());
        account.unwrap_or_else(|| unreachable!("a node that joins or leaves has an account"))
    }

    /// A node that has left had its name in the topology `before`.
    fn report(
        &self,
        before: &Topology,
        account: &MoveTracker,
        moved: &TransferStats,
        lost: &[Key],
    ) -> RingChangeReport {
        let label = |node| before.label(node).map_or_else(|| self.label(node), |label| label.to_string());
        account.report(&self.store.topology(), PairReport::all(moved, label), lost, &self.holdings(), self.clock.now())
    }

    /// Keys whose newest version is on none but these nodes, in order. O(their keys).
    fn held_by_none_but(&self, nodes: &BTreeSet<NodeId>) -> Vec<Key> {
        let topology = self.store.topology();
        let staying =
            topology.nodes().into_iter().filter(|member| !nodes.contains(&member.id) && !self.is_down(member.id));
        let staying: Vec<_> = staying.filter_map(|member| self.store.replica(member.id)).collect();
        let mut lost = BTreeSet::new();
        for replica in nodes.iter().filter_map(|node| self.store.replica(*node)) {
            let (versions, _) = replica.store().versions(&[TokenRange::ALL], None, usize::MAX);
            for (key, stamp) in versions.into_iter().filter(|(_, stamp)| *stamp > topology.record().cleared_before) {
                let has_it = |other: &Arc<Replica>| {
                    let store = other.store();
                    let held = store.version(store.epoch(), &key).ok().and_then(|version| version.found);
                    held >= Some(stamp) || other.knows_deleted(&key, stamp).is_some()
                };
                if !staying.iter().any(has_it) {
                    lost.insert(key);
                }
            }
        }
        lost.into_iter().collect()
    }

    fn check_up(&self, topology: &Topology, label: &str) -> Result<(), Error> {
        match self.is_down(self.find(topology, label)?) {
            true => Err(Error::NodeDown { label: label.to_owned() }),
            false => Ok(()),
        }
    }

    fn find(&self, topology: &Topology, label: &str) -> Result<NodeId, Error> {
        let member = topology.find(label).filter(|member| *member.label == *label);
        let unknown = || Error::UnknownNode { label: label.to_owned(), known: self.store.servers() };
        member.map(|member| member.id).ok_or_else(unknown)
    }
}
