//! Records the data that nodes lose to faults and ring changes, so that the checks do not expect
//! it.
//!
//! Caveat: the effect of a power loss is known only when the node restarts. Until then its copies
//! are not checked.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvsim_core::ring::RangeMove;
use kvsim_core::ring::topology::{Stage, Topology};
use kvsim_core::storage::store::Lookup;
use kvsim_core::types::{Key, Level, NodeId, TokenRange, Version};

use super::Checkers;
use super::ack_history::{Destruction, UnsyncedLoss};
use super::disks::incarnation_on_disk;
use super::rules::asked;
use crate::cluster::world::World;
use crate::cluster::world::observation::Crash;

impl Checkers {
    /// Notes what a node holds, if its disk is about to lose some of it.
    pub(super) fn before_crash(&mut self, world: &World, node: NodeId, crash: Crash) {
        if crash != Crash::Kill {
            let held = self.versions_and_floors_at(world, node);
            self.acks.held_at_power_loss.insert(node, (Arc::clone(&world.topology), held));
        }
    }

    /// Notes what a restarted node has lost to a power loss or a corrupt disk.
    pub(super) fn account_for_losses(&mut self, world: &World, node: NodeId, is_unaware: bool) {
        let Some((topology, held)) = self.acks.held_at_power_loss.remove(&node) else { return };
        let kept = self.versions_and_floors_at(world, node);
        for (key, had) in held {
            let kept = kept.get(&key).copied().unwrap_or(Version::ZERO);
            let quorum = asked(Level::Quorum, topology.replicas(key.token()));
            let was_only_replica = quorum == 1 && topology.is_replica(node, key.token());
            self.acks.on_power_loss(
                key,
                UnsyncedLoss { node, had, kept, quorum, was_only_replica, is_unaware },
            );
        }

        let damaged = self
            .acks
            .acked()
            .filter(|(key, write)| self.acks.losses(key, write.version).next().is_some());
        let keys = damaged.map(|(key, _)| key.clone()).collect();
        self.count_lost_writes(world, keys, &[], Destruction::Disk);
    }

    /// Counts the acknowledged writes of `keys` that are on no node, or only on `leaving` ones.
    fn count_lost_writes(
        &mut self,
        world: &World,
        keys: Vec<Key>,
        leaving: &[NodeId],
        cause: Destruction,
    ) {
        let staying = world.hosts.ids().filter(|node| !leaving.contains(node));
        let (readable, unreadable): (Vec<NodeId>, Vec<NodeId>) =
            staying.partition(|node| world.hosts.is_readable(**node));
        let now = world.latest_clock();

        let mut surviving = BTreeMap::new();
        for key in keys {
            let Some(write) = self.acks.newest(&key) else { continue };
            let held = readable.iter().filter_map(|node| world.hosts.version_at(*node, &key)).max();
            let has_purged = |node: &NodeId| {
                let replica = world.hosts.sound_replica(*node);
                replica.is_some_and(|it| it.knows_deleted(&key, write.version).is_some())
            };
            let is_purged = write.is_gone(now) && readable.iter().any(has_purged);
            if held < Some(write.version) && !is_purged {
                surviving.insert(key, held);
            }
        }
        // Reading the disks of the other nodes is slow, and rarely needed.
        if surviving.is_empty() {
            return;
        }
        for node in unreadable {
            for (key, version) in self.versions_while_down(world, node) {
                if let Some(held) = surviving.get_mut(&key) {
                    *held = (*held).max(Some(version));
                }
            }
        }
        self.acks.count_destroyed(&surviving, cause, now);
    }

    /// Returns the version of each key on a node. For a deleted key whose tombstone is purged, that
    /// is the floor.
    fn versions_and_floors_at(&self, world: &World, id: NodeId) -> BTreeMap<Key, Version> {
        let Some(store) = world.hosts.store(id) else { return BTreeMap::new() };

        let mut versions = world.hosts.versions_at(id);
        for (key, history) in self.acks.keys() {
            if !history.may_be_gone(world.latest_clock()) {
                continue;
            }
            if let Ok(Lookup { found: None, floor, .. }) = store.version(store.epoch(), key) {
                versions.insert(key.clone(), floor);
            }
        }
        versions
    }

    pub(super) fn before_process_end(&mut self, world: &World, node: NodeId) {
        if world.hosts.get(node).is_some_and(|host| host.full_disk().is_some()) {
            // Its incarnation is not durable, so the next process may gossip the same one.
            self.keep_incarnation(world, node);
        }
    }

    pub(super) fn before_removal(&mut self, world: &World, node: NodeId) {
        self.acks.held_at_power_loss.remove(&node);
        if node >= world.topology.record().next_node {
            // It never became a member, so the next joiner gets its id.
            self.keep_incarnation(world, node);
        }
    }

    /// Saves the incarnation on a disk that is about to lose it.
    pub(super) fn keep_incarnation(&mut self, world: &World, node: NodeId) {
        let incarnation = incarnation_on_disk(world, node).unwrap_or_default();
        let highest = self.had_incarnations.entry(node).or_default();
        *highest = incarnation.max(*highest);
    }

    /// Notes the copies that nodes drop because the topology `before` has been replaced.
    pub(super) fn on_topology_changed(&mut self, world: &World, before: &Topology) {
        // A clearing takes effect even if the operator was told that it failed.
        self.acks.on_cleared(world.topology.record().cleared_before);
        if world.topology.nodes().is_empty() {
            self.acks.on_emptied(world.latest_clock());
            self.forget_lost_writes();
        }

        match (before.stage(), world.topology.stage()) {
            (Some(Stage::Retiring), None) => {
                self.removed_by_force.clone_from(&before.record().dead);
                self.acks.on_moved(|key| move_of(before, key).map(|to| to.old.without(&to.new)))
            }
            (Some(_), None) => {
                self.acks.on_aborted(|key| move_of(before, key).map(|to| to.new.without(&to.old)))
            }
            _ => {}
        }
    }

    /// Writes off the data of forcibly removed nodes. Returns the keys whose newest version is
    /// lost, sorted.
    pub fn write_off(&mut self, world: &World, nodes: &[NodeId]) -> Vec<Key> {
        self.removed_by_force.clear();
        let mut remaining = world.hosts.newest_versions(nodes);
        for &node in world.hosts.ids() {
            // The nodes that are up are counted already.
            if nodes.contains(&node) || !world.hosts.is_down(node) {
                continue;
            }
            for (key, version) in self.versions_while_down(world, node) {
                let newest = remaining.entry(key).or_insert(version);
                *newest = version.max(*newest);
            }
        }

        let missing =
            self.acks.acked().filter(|(key, write)| remaining.get(key) < Some(&write.version));
        let keys = missing.map(|(key, _)| key.clone()).collect();
        self.count_lost_writes(world, keys, nodes, Destruction::ForcedRemoval);

        let mut lost: Vec<Key> = nodes
            .iter()
            .flat_map(|node| self.acks.destroyed(*node, &remaining, world.now))
            .collect();
        lost.sort_unstable();
        self.forget_lost_writes();
        lost
    }

    /// Returns the versions on the disk of a node that is down, and the writes that it confirmed
    /// before a power loss. Its restart accounts for those writes.
    fn versions_while_down(&self, world: &World, node: NodeId) -> Vec<(Key, Version)> {
        let store = world.dir.after_restart(&world.hosts.label(node), world.store_options());
        let mut versions = match store {
            Some(store) => store.versions(&[TokenRange::ALL], None, usize::MAX).0,
            None => Vec::new(),
        };

        if let Some((_, held)) = self.acks.held_at_power_loss.get(&node) {
            for (key, version) in held {
                if self.acks.newest(key).is_some_and(|write| write.confirmed().contains(node)) {
                    versions.push((key.clone(), *version));
                }
            }
        }
        versions
    }

    /// Keeps the stale read check (KV-3) from expecting the writes that the ack history has just
    /// given up.
    fn forget_lost_writes(&mut self) {
        self.values.forget_lost(|key, version| {
            self.acks.newest(key).is_some_and(|write| write.version >= version)
        });
    }
}

/// Returns the moving range that contains `key`.
fn move_of<'a>(topology: &'a Topology, key: &Key) -> Option<&'a RangeMove> {
    let moves = topology.moves();
    // The moves are sorted and disjoint, so only the first that ends at or after the token can
    // contain it.
    let index = moves.partition_point(|moved| moved.range.last < key.token());
    moves.get(index).filter(|moved| moved.range.contains(key.token()))
}
