//! What is told to the judge of values: the answers to clients, and, where an observer watches, what replicas hold then
//! and what each merge makes of it.

use super::super::{Checkers, Cluster, NodeId, OperationId, Simulation};
use crate::node::Answer;
use crate::protocol::hlc::MAX_AHEAD;
use crate::protocol::message::Request;
use crate::sim::checkers::Finding;
use crate::sim::checkers::values::{Stored, Values};
use crate::storage::log::SyncPolicy;
use crate::types::{Epoch, Key, Level, Stamp, Time};

impl Cluster {
    /// A coordinator gives a write of `key` its stamp.
    pub(in crate::cluster) fn watch_stamped(&mut self, node: NodeId, key: &Key, stamp: Stamp) {
        if self.is_watched() {
            let now = self.clients_now_at(node);
            let held = self.held_of(node, key).map(|(held, _)| held).filter(|held| held.time.since(now) <= MAX_AHEAD);
            self.checkers.judge(&self.simulation, |_, values| values.on_stamped(node, stamp, held));
        }
    }

    /// A put has failed, for good.
    pub(in crate::cluster) fn watch_failed(&mut self, node: NodeId, answer: &Answer) {
        let Some(stamp) = answer.written.as_ref().map(|entry| entry.stamp) else { return };
        let key = &answer.key;
        self.checkers.ledger.failed(key, stamp);
        // A network that repeats messages leaves one case open: see the operation's page.
        if self.simulation.network.counts().duplicated > 0 {
            return;
        }
        let simulation = &self.simulation;
        self.checkers.judge(simulation, |checkers, values| {
            let holds = |node: &&NodeId| {
                checkers.watch.is_some() && simulation.held_of(**node, key).is_some_and(|held| held.0 == stamp)
            };
            let holders: Vec<NodeId> = simulation.nodes.keys().filter(holds).copied().collect();
            values.on_failed(node, stamp, &holders)
        });
    }
}

impl Checkers {
    fn judge(&mut self, sim: &Simulation, judge: impl FnOnce(&Checkers, &mut Values) -> Option<Finding>) {
        // What a judge has to remember grows with the operations.
        if sim.is_served {
            return;
        }
        let mut values = std::mem::take(&mut self.values);
        let found = judge(self, &mut values);
        self.values = values;
        self.convict(sim, found);
    }

    /// A coordinator is about to tell its client that a write is stored.
    pub(in crate::cluster) fn watch_stored(&mut self, sim: &Simulation, node: NodeId, answer: &Answer) {
        let Some(stamp) = answer.written.as_ref().map(|entry| entry.stamp) else { return };
        let (level, epoch, key, confirmed) = (answer.level, answer.planned.epoch, &answer.key, answer.confirmed);
        self.judge(sim, |checkers, values| {
            let write = Stored { coordinator: node, key, stamp, level };
            // Where a newer version has come since, the record of this one was in the log before it.
            let is_durable = |(held, is_written)| held > stamp || held == stamp && is_written;
            let holds =
                |node: NodeId| confirmed.contains(node) && checkers.may_hold(sim, node, key, stamp, epoch, is_durable);
            let owners = checkers.watch.as_ref().and_then(|watch| watch.moves.owners(epoch, key.token()));
            values.on_stored(&write, owners.as_ref(), holds)
        });
    }

    /// A coordinator is about to tell its client what it has found.
    pub(in crate::cluster) fn watch_returned(&mut self, sim: &Simulation, node: NodeId, answer: &Answer, stamp: Stamp) {
        let (level, epoch, key) = (answer.level, answer.planned.epoch, &answer.key);
        let Some(owners) = self.watch.as_ref().and_then(|watch| watch.moves.owners(epoch, key.token())) else { return };
        self.judge(sim, |checkers, _| {
            let holds = |node: NodeId| checkers.may_hold(sim, node, key, stamp, epoch, |(held, _)| held >= stamp);
            Values::on_returned(&Stored { coordinator: node, key, stamp, level }, &owners, holds)
        });
    }

    /// Whether `node` holds a version, as `is_it` says of what is there. Who is down, or has lost data, or is past the epoch, is
    /// believed what it said.
    fn may_hold(
        &self,
        sim: &Simulation,
        node: NodeId,
        key: &Key,
        stamp: Stamp,
        epoch: Epoch,
        is_it: impl FnOnce((Stamp, bool)) -> bool,
    ) -> bool {
        let up = sim.nodes.get(&node).and_then(|node| node.process.as_ref()).map(|up| up.replica());
        let Some(replica) = up.filter(|replica| replica.topology().epoch() == epoch && !replica.is_recovering()) else {
            return true;
        };
        // A tombstone may have been collected meanwhile: the floor does its work.
        sim.held_of(node, key).is_some_and(is_it)
            || replica.knows_deleted(key, stamp).is_some()
            || self.ledger.has_lost(node, key, stamp)
    }

    /// After a power loss a node that had this version of a key has that one left: under `always` no less than it confirmed.
    pub(in crate::cluster) fn watch_kept(
        &mut self,
        sim: &Simulation,
        node: NodeId,
        key: &Key,
        had: Stamp,
        kept: Stamp,
    ) {
        let told = self.ledger.account(key).and_then(|account| account.acknowledged.as_ref());
        let process = sim.nodes.get(&node).and_then(|node| node.process.as_ref());
        // A tombstone that every owner has may be collected, and then a newer version lost that was not synced.
        let is_deleted = |stamp| process.is_some_and(|process| process.replica().knows_deleted(key, stamp).is_some());
        // Nor is what an earlier loss took from it given twice.
        let had_lost = |stamp| self.ledger.has_lost(node, key, stamp);
        let told = told.filter(|told| told.confirmed.contains(node) && told.stamp <= had);
        let told = told.filter(|told| !is_deleted(told.stamp) && !had_lost(told.stamp));
        let due = told.filter(|_| sim.config.sync == SyncPolicy::Always).map(|told| told.stamp);
        self.judge(sim, |_, values| values.on_kept(node, due, kept));
    }

    /// A client asks for a key.
    pub(in crate::cluster) fn watch_asked(
        &mut self,
        sim: &Simulation,
        operation: OperationId,
        key: &Key,
        level: Level,
    ) {
        let told = self.ledger.account(key).and_then(|account| account.acknowledged.as_ref());
        let told = told.map(|told| told.stamp);
        self.judge(sim, |_, values| {
            values.on_asked(operation.0, key, level, told);
            None
        });
    }

    /// A client is about to be told what was found.
    pub(in crate::cluster) fn watch_found(
        &mut self,
        sim: &Simulation,
        operation: OperationId,
        node: NodeId,
        key: &Key,
        found: Option<Stamp>,
    ) {
        self.judge(sim, |checkers, values| {
            values.on_found(operation.0, key, node, found, |bound| checkers.is_excused(sim, key, bound, found))
        });
    }

    /// Whether nobody has to find a version that was acknowledged: it was cleared, lost with its nodes, deleted for good, or
    /// past what is promised of power losses.
    fn is_excused(&self, sim: &Simulation, key: &Key, bound: Stamp, found: Option<Stamp>) -> bool {
        let account = self.ledger.account(key);
        let is_gone =
            account.is_some_and(|account| account.may_be_gone(sim.now) || account.may_be_deleted_since(bound));
        let is_cleared = bound <= sim.topology.record().cleared_before;
        let told = account.and_then(|account| account.acknowledged.as_ref());
        is_cleared
            || told.is_none_or(|told| {
                let is_unaware = |node| sim.nodes.get(&node).is_some_and(|node| node.has_lost_unnoticed);
                (is_gone && found.is_none()) || self.ledger.has_lost_majority(key, told, bound, is_unaware)
            })
    }

    /// What a node holds of the keys that it is about to be given.
    pub(in crate::cluster) fn watch_merging(
        &self,
        sim: &Simulation,
        node: NodeId,
        request: &Request,
    ) -> Vec<(Key, Option<Stamp>)> {
        let keys: Vec<&Key> = match request {
            _ if self.watch.is_none() => Vec::new(),
            Request::Put { key, .. } => vec![key],
            Request::Absorb { entries, .. } => entries.iter().map(|(key, _)| key).collect(),
            _ => Vec::new(),
        };
        keys.into_iter().map(|key| (key.clone(), sim.held_of(node, key).map(|(held, _)| held))).collect()
    }

    /// It was given them.
    pub(in crate::cluster) fn watch_merged(
        &mut self,
        sim: &Simulation,
        node: NodeId,
        before: Vec<(Key, Option<Stamp>)>,
    ) {
        for (key, before) in before {
            let after = sim.held_of(node, &key).map(|(held, _)| held);
            self.judge(sim, |_, values| values.on_merged(node, before, after));
            if let Some(epoch) = sim.topology_at(node).filter(|_| after != before).map(|known| known.epoch()) {
                let found = self.watch.as_ref().and_then(|watch| watch.moves.on_taken(node, epoch, key.token()));
                self.convict(sim, found);
            }
        }
    }

    /// A client was answered.
    pub(in crate::cluster) fn watch_answered(
        &mut self,
        sim: &Simulation,
        operation: OperationId,
        coordinator: NodeId,
        took: Time,
    ) {
        // A timer that is due already rings in the next microsecond: time must pass.
        let timeout = sim.config.timeout.plus(Time(1));
        self.judge(sim, |_, values| values.on_answered(operation.0, coordinator, took, timeout));
    }
}

impl Simulation {
    /// The version of a key that a node holds, and whether it is in its log.
    pub(in crate::cluster) fn held_of(&self, node: NodeId, key: &Key) -> Option<(Stamp, bool)> {
        let store = self.nodes.get(&node)?.process.as_ref()?.replica().store();
        let version = store.version(store.epoch(), key).ok()?;
        Some((version.found?, version.staged.is_none()))
    }
}
