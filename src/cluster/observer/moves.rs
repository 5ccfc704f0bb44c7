//! MOVE-1 to MOVE-3, event by event: what is acknowledged, copied and dropped while the ring changes.

use super::super::{Checkers, NodeId, Simulation};
use super::disks::DurableVersions;
use super::holds;
use crate::node::{ClientAnswer, Replica};
use crate::protocol::message::Request;
use crate::sim::checkers::Finding;
use crate::sim::checkers::moves::{DroppedCopy, MovingWrite, RebalanceChecker};
use crate::topology::{Stage, Topology};
use crate::types::{Key, Level, Version};

/// A node that had a version when the copying began, and the number of its process then.
pub(super) type Holder = (NodeId, Option<u64>);

impl Checkers {
    /// MOVE-2: the copying begins, or is over.
    pub(super) fn watch_copying(&mut self, sim: &Simulation, topology: &Topology) {
        let Some(mut watch) = self.observer.take() else { return };
        let (epoch, record) = (topology.epoch(), topology.record());
        let life = |node| sim.nodes.get(&node).map(|host| host.generation);
        match topology.stage().filter(|_| record.dead.is_empty()) {
            Some(Stage::Copying) => {
                let told = self.acks.keys().filter_map(|(key, account)| Some((key, account.acked.as_ref()?.version)));
                let due = told.filter(|(key, version)| {
                    let holds = |node| sim.sound(node).is_some_and(|store| holds(store, key, *version));
                    watch.moves.is_to_be_copied(epoch, key.token(), holds)
                });
                let holders = |key: &Key, version| {
                    let has_it = |node: &NodeId| sim.sound(*node).is_some_and(|store| holds(store, key, version));
                    sim.nodes.keys().copied().filter(has_it).map(|node| (node, life(node))).collect()
                };
                watch.to_copy = due.map(|(key, version)| (key.clone(), version, holders(key, version))).collect();
            }
            Some(Stage::ReadBoth) => {
                let mut found = Vec::new();
                let on_disks = DurableVersions::of(sim);
                for (key, version, holders) in std::mem::take(&mut watch.to_copy) {
                    let told = self.acks.get(&key).and_then(|account| account.acked.as_ref());
                    let Some(told) = told.filter(|told| !told.is_tombstone && !told.is_expired(sim.now)) else {
                        continue;
                    };
                    // Who is down, or has to get back what it lost, is believed what it confirmed, was seen to have, has on its
                    // disk, or lost with its power.
                    let has_it = |node: NodeId| {
                        let process = sim.nodes.get(&node).and_then(|node| node.process.as_ref());
                        process.is_some_and(|process| holds(process.replica().store(), &key, version))
                            || sim.sound(node).is_none()
                                && (told.confirmed.contains(node)
                                    || holders.iter().any(|(holder, _)| *holder == node)
                                    || self.had_lost(sim, node, &key, version))
                            || sim.is_down(node) && on_disks.version(node, &key).is_some_and(|at| at >= version)
                    };
                    // A version that was never committed ends with its process. KV-2 judges what a restart may take.
                    let has_kept = |node| {
                        holders.iter().any(|(holder, then)| *holder == node && (*then == life(node) || has_it(node)))
                    };
                    if watch.moves.is_to_be_copied(epoch, key.token(), has_kept) {
                        found.extend(watch.moves.on_copied(epoch, key.token(), version, has_it));
                    }
                }
                self.observer = Some(watch);
                return self.report(sim, found);
            }
            Some(Stage::Fencing | Stage::Retiring) | None => watch.to_copy.clear(),
        }
        self.observer = Some(watch);
    }

    /// A coordinator is about to tell its client that a write is stored.
    pub(in crate::cluster) fn on_acknowledged(&mut self, sim: &Simulation, coordinator: NodeId, answer: &ClientAnswer) {
        let Some(version) = answer.written.as_ref().map(|entry| entry.version) else { return };
        let Some(mut watch) = self.observer.take() else { return };
        let (level, epoch) = (answer.level, answer.planned.epoch);
        let (key, token) = (&answer.key, answer.key.token());
        // Who is past the epoch may have handed it over; who is down, or has lost data, is believed what it said, also where a
        // damaged log hides the loss from the node itself.
        let has_it = |node: NodeId| {
            let process = sim.nodes.get(&node).and_then(|node| node.process.as_ref());
            let is_here = |replica: &Replica| replica.topology().epoch() == epoch && !replica.is_recovering();
            let here = process.filter(|process| is_here(process.replica()));
            // A clear or a repair may have deleted it since the node confirmed it.
            let is_deleted =
                |replica: &Replica| Some(version) <= watch.floor && replica.knows_deleted(key, version).is_some();
            here.is_none_or(|process| holds(process.replica().store(), key, version) || is_deleted(process.replica()))
                || self.had_lost(sim, node, key, version)
        };
        let write = MovingWrite { coordinator, epoch, token, level, version };
        let found = watch.moves.on_acknowledged(&write, |node| answer.confirmed.contains(node) && has_it(node));
        self.observer = Some(watch);
        self.report(sim, found);
    }

    /// A replica is about to be asked.
    pub(in crate::cluster) fn before_request(&mut self, sim: &Simulation, node: NodeId, request: &Request) {
        if let (Some(watch), Request::Promise { version, .. }) = (&mut self.observer, request) {
            watch.floor = watch.floor.max(Some(*version));
        }
        let Request::Discard { epoch, ranges } = request else { return };
        let is_taken = sim.topology_at(node).is_some_and(|topology| topology.epoch() == *epoch);
        if self.observer.is_none() || !is_taken {
            return;
        }
        let Some(process) = sim.nodes.get(&node).and_then(|node| node.process.as_ref()) else { return };
        let versions = process.replica().store().versions(ranges, None, usize::MAX).0;
        if versions.is_empty() {
            return;
        }
        let Some(mut watch) = self.observer.take() else { return };
        let on_disks = DurableVersions::of(sim);
        let mut found = Vec::new();
        for (key, version) in versions {
            let dropped = DroppedCopy { donor: node, epoch: *epoch, token: key.token(), version };
            found.extend(self.judge_dropped(sim, &mut watch.moves, &key, dropped, &on_disks));
        }
        self.observer = Some(watch);
        self.report(sim, found);
    }

    /// Whether a node had it, and a loss of power or a damaged disk took it; of the latter before it is started again.
    pub(super) fn had_lost(&self, sim: &Simulation, node: NodeId, key: &Key, version: Version) -> bool {
        let damaged = sim.nodes.get(&node).filter(|node| node.was_disk_damaged);
        let held = damaged.and_then(|node| node.held_at_power_loss.as_ref()?.1.get(key).copied());
        held.is_some_and(|held| held >= version) || self.acks.has_lost(node, key, version)
    }

    pub(super) fn judge_dropped(
        &self,
        sim: &Simulation,
        moves: &mut RebalanceChecker,
        key: &Key,
        dropped: DroppedCopy,
        on_disks: &DurableVersions<'_>,
    ) -> Option<Finding> {
        let on_disk = |node: NodeId| on_disks.version(node, key);
        let acknowledged = self.acks.get(key).and_then(|account| account.acked.as_ref());
        if !moves.is_called_off(dropped.epoch) {
            // Who has confirmed it to a client holds it as its policy promises; who was given it by others, synced; and what
            // a power loss took from an owner it had had.
            let is_confirmed = |node| {
                acknowledged.is_some_and(|told| told.version == dropped.version && told.confirmed.contains(node))
                    && sim.sound(node).is_some_and(|store| holds(store, key, dropped.version))
            };
            let has_it = |node| {
                is_confirmed(node)
                    || self.had_lost(sim, node, key, dropped.version)
                    || on_disk(node).is_some_and(|at| at >= dropped.version)
            };
            return moves.on_dropped(&dropped, Level::Quorum, has_it);
        }
        // A change that was called off left the old owners what they were: what they have is as safe as it ever was,
        // and what no client was told is stored may go.
        let acknowledged = acknowledged?;
        let is_gone = acknowledged.is_tombstone || acknowledged.is_expired(sim.now);
        if is_gone || self.acks.is_destroyed(key, acknowledged) || acknowledged.confirmed.is_empty() {
            return None;
        }
        let version = acknowledged.version;
        let has_it = |node: NodeId| {
            let process = sim.nodes.get(&node).and_then(|node| node.process.as_ref());
            process.is_some_and(|process| holds(process.replica().store(), key, version))
                || self.had_lost(sim, node, key, version)
                || process.is_none() && acknowledged.confirmed.contains(node)
                || on_disk(node).is_some_and(|at| at >= version)
        };
        moves.on_dropped(&DroppedCopy { version, ..dropped }, Level::One, has_it)
    }
}
