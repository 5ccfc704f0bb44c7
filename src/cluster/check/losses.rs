//! Notes the data that faults and ring changes take from nodes, so that no check asks for it.
//!
//! Caveat: the ack history learns what a power loss took only when the node restarts. Until then its copies are not
//! checked.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Checkers;
use super::ack_history::UnsyncedLoss;
use super::disks::incarnation_on_disk;
use super::rules::asked;
use crate::cluster::world::World;
use crate::cluster::world::observation::Crash;
use crate::ring::RangeMove;
use crate::ring::topology::{Stage, Topology};
use crate::storage::log::SyncPolicy;
use crate::storage::store::Lookup;
use crate::types::{Key, Level, NodeId, Time, Version};

impl Checkers {
    /// Notes what a node holds, if its disk is about to lose some of it.
    pub(super) fn before_crash(&mut self, world: &World, node: NodeId, crash: Crash) {
        self.probe_crash(world, node);
        if crash != Crash::Kill {
            let held = self.versions_and_floors_at(world, node);
            self.acks.held_at_power_loss.insert(node, (Arc::clone(&world.topology), held));
            if world.config.sync != SyncPolicy::Always {
                self.on_possible_loss(world);
            }
        }
    }

    fn on_possible_loss(&mut self, world: &World) {
        if let Some(watcher) = &mut self.watcher {
            watcher.last_loss = world.now;
        }
    }

    /// KV-5: returns the time since which quorum operations must be linearizable, if they leave older writes aside.
    /// Returns [`Time::NEVER`] while a fault suspends that promise, and without the watcher.
    pub fn linearizable_since(&self, world: &World) -> Time {
        let Some(watcher) = &self.watcher else { return Time::NEVER };
        if world.nodes.keys().any(|node| watcher.is_damaged(*node)) || may_remove_writes(world, &world.topology) {
            return Time::NEVER;
        }
        watcher.last_loss.max(world.topology.record().cleared_before.time).max(self.versions_right_since(world))
    }

    /// Notes what a restarted node has lost to a power loss or a corrupt disk.
    pub(super) fn account_for_losses(&mut self, world: &World, node: NodeId, is_unaware: bool) {
        if let Some(watcher) = &mut self.watcher {
            if is_unaware {
                watcher.elections.on_lost(node);
            } else if world.has_lost_vote(node) {
                watcher.elections.on_forgotten(node);
            }
        }

        let Some((topology, held)) = self.acks.held_at_power_loss.remove(&node) else { return };
        let kept = self.versions_and_floors_at(world, node);
        for (key, had) in held {
            let kept = kept.get(&key).copied().unwrap_or(Version::ZERO);
            let quorum = asked(Level::Quorum, topology.replicas(key.token()));
            let was_only_replica = quorum == 1 && topology.is_replica(node, key.token());
            self.acks.on_power_loss(key, UnsyncedLoss { node, had, kept, quorum, was_only_replica, is_unaware });
        }
    }

    /// Returns the version of each key on a node. For a deleted key whose tombstone is purged, that is the floor.
    fn versions_and_floors_at(&self, world: &World, id: NodeId) -> BTreeMap<Key, Version> {
        let Some(store) = world.store(id) else { return BTreeMap::new() };

        let mut versions = world.versions_at(id);
        for (key, _) in self.acks.keys().filter(|(_, history)| history.may_be_gone(world.latest_clock())) {
            if let Ok(Lookup { found: None, floor, .. }) = store.version(store.epoch(), key) {
                versions.insert(key.clone(), floor);
            }
        }
        versions
    }

    pub(super) fn before_damage(&mut self, world: &World, node: NodeId) {
        let incarnation = self.keep_incarnation(world, node);
        if let Some(watcher) = &mut self.watcher {
            watcher.memberships.on_disk(node, incarnation);
            watcher.memberships.on_created(node);
        }
    }

    pub(super) fn before_process_end(&mut self, world: &World, node: NodeId) {
        if world.nodes.get(&node).is_some_and(|host| host.full_disk().is_some()) {
            // Its incarnation is not durable, so the next process may gossip the same one.
            self.keep_incarnation(world, node);
            self.on_created(node);
        }
    }

    pub(super) fn before_removal(&mut self, world: &World, node: NodeId) {
        self.acks.held_at_power_loss.remove(&node);
        if self.watcher.as_ref().is_some_and(|watcher| watcher.is_damaged(node)) {
            self.on_possible_loss(world);
        }
        if node >= world.topology.record().next_node {
            // It never became a member, so the next joiner gets its id.
            self.keep_incarnation(world, node);
        }
        // The faults of the host have just ended.
        self.on_faults_changed(world);
    }

    /// Saves and returns the incarnation on a disk that is about to lose it.
    fn keep_incarnation(&mut self, world: &World, node: NodeId) -> u64 {
        let incarnation = incarnation_on_disk(world, node).unwrap_or_default();
        let highest = self.had_incarnations.entry(node).or_default();
        *highest = incarnation.max(*highest);
        incarnation
    }

    /// Notes the copies that nodes drop because the topology `before` has been replaced.
    pub(super) fn on_topology_changed(&mut self, world: &World, before: &Topology) {
        // A clearing takes effect even if the operator was told that it failed.
        self.acks.on_cleared(world.topology.record().cleared_before);
        if may_remove_writes(world, before) || before.record().cleared_before < world.topology.record().cleared_before {
            self.on_possible_loss(world);
        }
        if world.topology.nodes().is_empty() {
            self.acks.on_emptied(world.latest_clock());
            self.forget_lost_writes();
        }

        match (before.stage(), world.topology.stage()) {
            (Some(Stage::Retiring), None) => {
                self.removed_by_force.clone_from(&before.record().dead);
                self.acks.on_moved(|key| move_of(before, key).map(|to| to.old.without(&to.new)))
            }
            (Some(_), None) => self.acks.on_aborted(|key| move_of(before, key).map(|to| to.new.without(&to.old))),
            _ => {}
        }
    }

    /// Gives up the data of nodes that are removed by force. Returns the keys whose newest version is lost, sorted.
    pub fn write_off(&mut self, world: &World, nodes: &[NodeId]) -> Vec<Key> {
        self.removed_by_force.clear();
        let remaining = world.newest_versions(nodes);
        self.on_forced_removal(world, nodes, &remaining);

        let mut lost: Vec<Key> =
            nodes.iter().flat_map(|node| self.acks.destroyed(*node, &remaining, world.now)).collect();
        lost.sort_unstable();
        self.forget_lost_writes();
        lost
    }

    /// Keeps KV-3 from asking for the writes that the ack history has just given up.
    fn forget_lost_writes(&mut self) {
        self.values.forget_lost(|key, version| self.acks.newest(key).is_some_and(|write| write.version >= version));
    }
}

/// Returns true if `topology` removes nodes by force that may have all durable copies of an acknowledged write.
fn may_remove_writes(world: &World, topology: &Topology) -> bool {
    let tolerated = usize::from(world.config.sync == SyncPolicy::Always);
    topology.record().dead.len() > tolerated
}

/// Returns the moving range that contains `key`.
fn move_of<'a>(topology: &'a Topology, key: &Key) -> Option<&'a RangeMove> {
    let moves = topology.moves();
    // The moves are sorted and disjoint, so only the first that ends at or after the token can contain it.
    let index = moves.partition_point(|moved| moved.range.last < key.token());
    moves.get(index).filter(|moved| moved.range.contains(key.token()))
}
