//! What is told to the judge of values: the answers to clients, and, where an observer watches, what replicas hold then
//! and what each merge makes of it.

use super::super::{Checkers, Cluster, NodeId, OperationId, Simulation};
use crate::node::ClientAnswer;
use crate::protocol::envelope::{Body, Envelope, RequestId};
use crate::protocol::hlc::MAX_AHEAD;
use crate::protocol::message::Request;
use crate::sim::checkers::values::{ReportedVersion, ValueChecker};
use crate::sim::checkers::{Finding, shown};
use crate::types::{Entry, Epoch, Key, Level, Time, Version};

/// A version that a replica is given, and the one that it held before.
pub(in crate::cluster) struct IncomingVersion {
    key: Key,
    version: Version,
    epoch: Epoch,
    is_put: bool,
    before: Option<Version>,
}

impl Cluster {
    /// A coordinator gives a write of `key` its version.
    pub(in crate::cluster) fn check_new_version(&mut self, node: NodeId, key: &Key, version: Version) {
        if self.is_watched() {
            let now = self.clients_now_at(node);
            let held = self.held_of(node, key).map(|(held, _)| held).filter(|held| held.time.since(now) <= MAX_AHEAD);
            self.checkers.judge(&self.simulation, |_, values| values.on_stamped(node, version, held));
        }
    }

    /// A put has failed, for good.
    pub(in crate::cluster) fn check_failed_put(&mut self, node: NodeId, answer: &ClientAnswer) {
        let Some(version) = answer.written.as_ref().map(|entry| entry.version) else { return };
        let key = &answer.key;
        self.checkers.acks.on_failed(key, version);
        // A network that repeats messages leaves one case open: see the operation's page.
        if self.simulation.network.counts().duplicated > 0 {
            return;
        }
        let simulation = &self.simulation;
        self.checkers.judge(simulation, |checkers, values| {
            let holds = |node: &&NodeId| {
                checkers.observer.is_some() && simulation.held_of(**node, key).is_some_and(|held| held.0 == version)
            };
            let holders: Vec<NodeId> = simulation.nodes.keys().filter(holds).copied().collect();
            values.on_failed(node, version, &holders)
        });
    }
}

impl Checkers {
    fn judge(&mut self, sim: &Simulation, judge: impl FnOnce(&Checkers, &mut ValueChecker) -> Option<Finding>) {
        // What a judge has to remember grows with the operations.
        if sim.is_served {
            return;
        }
        let mut values = std::mem::take(&mut self.values);
        let found = judge(self, &mut values);
        self.values = values;
        self.report(sim, found);
    }

    /// A coordinator is about to tell its client that a write is stored.
    pub(in crate::cluster) fn on_stored(&mut self, sim: &Simulation, node: NodeId, answer: &ClientAnswer) {
        let Some(version) = answer.written.as_ref().map(|entry| entry.version) else { return };
        let (level, epoch, key, confirmed) = (answer.level, answer.planned.epoch, &answer.key, answer.confirmed);
        self.judge(sim, |checkers, values| {
            let write = ReportedVersion { coordinator: node, key, version, level };
            // Where a newer version has come since, the record of this one was in the log before it.
            let is_durable = |(held, is_written)| held > version || held == version && is_written;
            let holds = |node: NodeId| {
                confirmed.contains(node) && checkers.may_hold(sim, node, key, version, epoch, is_durable)
            };
            let owners = checkers.observer.as_ref().and_then(|watch| watch.moves.owners(epoch, key.token()));
            values.on_stored(&write, owners.as_ref(), holds)
        });
    }

    /// A coordinator is about to tell its client what it has found.
    pub(in crate::cluster) fn on_returned(
        &mut self,
        sim: &Simulation,
        node: NodeId,
        answer: &ClientAnswer,
        version: Version,
    ) {
        let (level, epoch, key) = (answer.level, answer.planned.epoch, &answer.key);
        let Some(watch) = &self.observer else { return };
        let read = ReportedVersion { coordinator: node, key, version, level };
        let holds = |node: NodeId| self.has_held(node, key, version);
        let sets = || watch.moves.write_sets(epoch, key.token());
        let found = sets().find_map(|owners| ValueChecker::on_returned(&read, &owners, holds));
        // ONE is a majority of a single replica, and none of the two that it takes over from.
        let found = found.filter(|_| sets().all(|owners| 2 * level.need(owners.len()) > owners.len()));
        self.report(sim, found);
    }

    /// Whether `node` holds a version, as `is_it` says of what is there. A node that is down, has lost data, or is past the
    /// epoch must have held it once.
    fn may_hold(
        &self,
        sim: &Simulation,
        node: NodeId,
        key: &Key,
        version: Version,
        epoch: Epoch,
        is_it: impl FnOnce((Version, bool)) -> bool,
    ) -> bool {
        let up = sim.nodes.get(&node).and_then(|node| node.process.as_ref()).map(|up| up.replica());
        let Some(replica) = up.filter(|replica| replica.topology().epoch() == epoch && !replica.is_recovering()) else {
            return self.has_held(node, key, version);
        };
        // A tombstone may have been collected meanwhile: the floor does its work.
        sim.held_of(node, key).is_some_and(is_it)
            || replica.knows_deleted(key, version).is_some()
            || self.acks.has_lost(node, key, version)
    }

    /// A client asks for a key.
    pub(in crate::cluster) fn on_request(&mut self, sim: &Simulation, operation: OperationId, key: &Key, level: Level) {
        let told = self.acks.get(key).and_then(|account| account.acked.as_ref());
        let told = told.map(|told| told.version);
        self.judge(sim, |_, values| {
            values.on_asked(operation.0, key, level, told);
            None
        });
    }

    /// A client is about to be told what was found.
    pub(in crate::cluster) fn on_found(
        &mut self,
        sim: &Simulation,
        operation: OperationId,
        node: NodeId,
        key: &Key,
        found: Option<Version>,
    ) {
        self.judge(sim, |checkers, values| {
            values.on_found(operation.0, key, node, found, |bound| checkers.is_excused(sim, key, bound, found))
        });
    }

    /// Whether nobody has to find a version that was acknowledged: it was cleared, lost with its nodes, deleted for good, or
    /// past what is promised of power losses.
    fn is_excused(&self, sim: &Simulation, key: &Key, bound: Version, found: Option<Version>) -> bool {
        let account = self.acks.get(key);
        let is_gone = account.is_some_and(|account| {
            account.may_be_gone(sim.latest_clock()) || account.may_be_deleted_since(bound, sim.latest_clock())
        });
        let is_cleared = bound <= sim.topology.record().cleared_before;
        let told = account.and_then(|account| account.acked.as_ref());
        is_cleared
            || told.is_none_or(|told| {
                let is_unaware = |node| sim.nodes.get(&node).is_some_and(|node| node.has_lost_unnoticed);
                (is_gone && found.is_none()) || self.acks.has_lost_majority(key, told, bound, is_unaware)
            })
    }

    /// A replica is about to be given versions. KV-4: clients wrote them just so.
    pub(in crate::cluster) fn before_merge(&mut self, sim: &Simulation, envelope: &Envelope) -> Vec<IncomingVersion> {
        let mut incoming = |epoch: Epoch, key: &Key, entry: &Entry, is_put: bool| {
            self.check_entry(sim, envelope.from, key, entry);
            let before = sim.held_of(envelope.to, key).map(|(held, _)| held);
            IncomingVersion { key: key.clone(), version: entry.version, epoch, is_put, before }
        };
        match &envelope.body {
            Body::Request(Request::Put { epoch, key, entry, .. }) => vec![incoming(*epoch, key, entry, true)],
            Body::Request(Request::Absorb { epoch, entries, .. }) => {
                entries.iter().map(|(key, entry)| incoming(*epoch, key, entry, false)).collect()
            }
            _ => Vec::new(),
        }
    }

    /// KV-4: a version that `node` has sent has the value and the expiry that its client wrote.
    pub(in crate::cluster) fn check_entry(&mut self, sim: &Simulation, node: NodeId, key: &Key, entry: &Entry) {
        if self.observer.is_some() && !self.acks.is_written(key, entry) {
            let what =
                format!("sends version {} of {} with a value or expiry that nobody wrote", entry.version, shown(key));
            self.report(sim, [Finding::new("KV-4", &[node], what)]);
        }
    }

    /// `node` was given them by a `request` of another node.
    pub(in crate::cluster) fn after_merge(
        &mut self,
        sim: &Simulation,
        node: NodeId,
        request: (NodeId, RequestId),
        versions: Vec<IncomingVersion>,
    ) {
        for IncomingVersion { key, version, epoch, is_put, before } in versions {
            let (Some(watch), Some(process)) = (&mut self.observer, sim.process(node)) else { return };
            let after = sim.held_of(node, &key).map(|(held, _)| held);
            let confirmations = watch.confirmed.entry(node).or_default();
            let mut misplaced = None;
            if after != before {
                confirmations.on_held(&key, after);
                misplaced = watch.moves.on_taken(node, process.replica().topology_epoch(), key.token());
            }
            // The answer to a page does not say which of its versions a floor has refused.
            if is_put || after.is_some() || Some(version) > watch.floor {
                confirmations.on_given(request, key, (version, epoch));
            }
            let fallen = self.values.on_merged(node, before, after);
            self.report(sim, fallen.into_iter().chain(misplaced));
        }
    }

    /// A client was answered.
    pub(in crate::cluster) fn on_answered(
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
    pub(in crate::cluster) fn held_of(&self, node: NodeId, key: &Key) -> Option<(Version, bool)> {
        let store = self.nodes.get(&node)?.process.as_ref()?.replica().store();
        let version = store.version(store.epoch(), key).ok()?;
        Some((version.found?, version.staged.is_none()))
    }
}
