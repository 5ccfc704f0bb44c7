//! Records the data that nodes lose to faults and ring changes, so that the checks do not expect
//! it.
//!
//! | event | effect on `acks`, the history of acknowledged writes |
//! |---|---|
//! | a node loses power, or its disk is rolled back | a snapshot of its versions is saved |
//! | that node restarts | the versions that it lacks since the snapshot are recorded as lost |
//! | a ring change ends or aborts | the nodes that drop a key are no longer expected to have it |
//! | nodes are removed by force | the writes that only they had are no longer expected |
//!
//! An acknowledged write whose last copy is gone is counted as a lost write, until a replica
//! confirms it again.
//!
//! A disk can also take a node's *incarnation* with it, the number that orders the gossip about
//! that node. Other nodes may still remember the number, so it is saved for the membership check.
//!
//! Caveat: the effect of a power loss is known only when the node restarts. Until then its copies
//! are not checked.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvsim_core::protocol::envelope::{Body, Envelope, RequestId};
use kvsim_core::ring::RangeMove;
use kvsim_core::ring::topology::{Stage, Topology};
use kvsim_core::storage::store::Lookup;
use kvsim_core::types::{Key, Level, NodeId, TokenRange, Version};

use super::Checkers;
use super::ack_history::{CrashSnapshot, Destruction, UnsyncedLoss};
use super::disks::incarnation_on_disk;
use super::rules::asked;
use super::truth::{abandons_next_ring, knows_deleted};
use crate::world::World;
use crate::world::observation::Crash;

/// A put of a lost write that a replica has received, and not answered yet.
#[derive(Debug)]
pub(super) struct RevivingPut {
    pub replica: NodeId,
    /// Its sender, and the id of the request.
    request: (NodeId, RequestId),
    key: Key,
    version: Version,
}

impl Checkers {
    /// Notes a put or a hint that a replica is about to serve, if its write counts as lost.
    pub(super) fn on_put(&mut self, envelope: &Envelope, key: &Key, version: Version) {
        if self.acks.anomalies.is_destroyed(key, version) {
            let request = (envelope.from, envelope.request_id);
            let put = RevivingPut { replica: envelope.to, request, key: key.clone(), version };
            self.reviving_puts.push(put);
        }
    }

    /// Takes a write off the lost ones if this message confirms it. A replica may also refuse such
    /// a put, because its epoch is over or a floor has passed it.
    pub(super) fn on_reply_to_put(&mut self, envelope: &Envelope) {
        let Body::Answer(reply) = &envelope.body else { return };
        let is_answered = |put: &mut RevivingPut| {
            put.replica == envelope.from && put.request == (envelope.to, envelope.request_id)
        };
        for put in self.reviving_puts.extract_if(.., is_answered) {
            if reply.is_ok() {
                self.acks.anomalies.on_revived(&put.key, put.version);
            }
        }
    }

    /// Saves a snapshot of a node's versions, unless the crash leaves its files as they are.
    pub(super) fn before_crash(&mut self, world: &World, node: NodeId, crash: Crash) {
        if crash != Crash::Kill {
            let topology = Arc::clone(&world.topology);
            let versions = self.versions_and_floors_at(world, node);
            self.acks.crash_snapshots.insert(node, CrashSnapshot { topology, versions });
        }
    }

    /// Notes what a restarted node has lost to a power loss or a corrupt disk. `is_unaware` is true
    /// if the node has not noticed the corruption.
    pub(super) fn account_for_losses(&mut self, world: &World, node: NodeId, is_unaware: bool) {
        if let Some(snapshot) = self.acks.crash_snapshots.remove(&node) {
            self.note_lost_copies(world, node, snapshot, is_unaware);
        }
        // Even a plain kill takes the staged writes. One of them may have been all that stood in
        // for a write whose copies were lost earlier.
        self.recount_losses(world);
    }

    fn note_lost_copies(
        &mut self,
        world: &World,
        node: NodeId,
        snapshot: CrashSnapshot,
        is_unaware: bool,
    ) {
        // Compare each key's version before the crash with its version now.
        let versions_now = self.versions_and_floors_at(world, node);
        for (key, had) in snapshot.versions {
            let kept = versions_now.get(&key).copied().unwrap_or(Version::ZERO);
            let quorum = asked(Level::Quorum, snapshot.topology.replicas(key.token()));
            let was_only_replica = quorum == 1 && snapshot.topology.is_replica(node, key.token());
            let loss = UnsyncedLoss { node, had, kept, quorum, was_only_replica, is_unaware };
            self.acks.on_power_loss(key, loss);
        }
    }

    /// Counts a write that has just been acknowledged, if its replicas have lost it while their
    /// confirmations were on the way.
    pub(super) fn count_if_lost_already(&mut self, world: &World, key: &Key, version: Version) {
        if self.acks.losses(key, version).next().is_some() {
            self.count_lost_writes(world, vec![key.clone()], |_, _| false, Destruction::Disk);
        }
    }

    /// Counts the writes that have lost copies to disks, and have none left by now. Call it when a
    /// node may have dropped a copy that no replica has.
    pub(super) fn recount_losses(&mut self, world: &World) {
        let keys = self.acks.keys_with_losses();
        self.count_lost_writes(world, keys, |_, _| false, Destruction::Disk);
    }

    /// Counts the acknowledged writes of `keys` as lost if they are on no node, or only on nodes
    /// that are about to drop them.
    fn count_lost_writes(
        &mut self,
        world: &World,
        keys: Vec<Key>,
        drops: impl Fn(NodeId, &Key) -> bool,
        cause: Destruction,
    ) {
        if keys.is_empty() {
            return;
        }
        // A node is unreadable if it is down, or its WAL has failed.
        let (readable_nodes, unreadable_nodes): (Vec<NodeId>, Vec<NodeId>) =
            world.hosts.ids().partition(|node| world.hosts.is_readable(**node));
        let now = world.latest_clock();

        // Find the keys whose newest acknowledged write is on no readable node. Map each to the
        // newest version that survives, if any.
        let mut missing_writes = BTreeMap::new();
        for key in keys {
            let Some(write) = self.acks.newest(&key) else { continue };
            let keepers = || readable_nodes.iter().copied().filter(|node| !drops(*node, &key));
            let newest_copy = keepers().filter_map(|node| world.hosts.version_at(node, &key)).max();
            let is_missing = newest_copy.is_none_or(|version| version < write.version);

            // A delete or an expired value is not lost if a node has purged its tombstone.
            let has_purged = |node| knows_deleted(world, node, &key, write.version);
            let is_purged = write.is_gone(now) && keepers().any(has_purged);
            if is_missing && !is_purged {
                missing_writes.insert(key, newest_copy);
            }
        }

        // The unreadable nodes may still have those writes on disk. Recovering a disk is slow, so
        // do it only if a write is missing.
        if missing_writes.is_empty() {
            return;
        }
        for node in unreadable_nodes {
            for (key, version) in self.versions_while_down(world, node) {
                if let Some(newest_copy) = missing_writes.get_mut(&key)
                    && !drops(node, &key)
                {
                    *newest_copy = (*newest_copy).max(Some(version));
                }
            }
        }
        self.acks.count_destroyed(&missing_writes, cause, now);
    }

    /// Returns the version of each key on a running node. If a key may have been deleted and the
    /// node has no entry for it, the node's *floor* stands in for the tombstone: all versions up to
    /// the floor count as deleted there.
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

    /// Saves the incarnation of a process that ends while its disk is full.
    pub(super) fn before_process_end(&mut self, world: &World, node: NodeId) {
        if world.hosts.get(node).is_some_and(|host| host.full_disk().is_some()) {
            // Its incarnation is not durable, so the next process may gossip the same one.
            self.keep_incarnation(world, node);
        }
    }

    /// Forgets the snapshot of a node whose files are about to be removed.
    pub(super) fn before_removal(&mut self, world: &World, node: NodeId) {
        self.acks.crash_snapshots.remove(&node);
        if node >= world.topology.record().next_node {
            // The node never became a member, so the next joiner reuses its id. Other nodes may
            // still remember its incarnation under that id.
            self.keep_incarnation(world, node);
        }
    }

    /// Saves the incarnation on a disk that is about to lose it.
    pub(super) fn keep_incarnation(&mut self, world: &World, node: NodeId) {
        let incarnation = incarnation_on_disk(world, node).unwrap_or_default();
        let highest = self.former_incarnations.entry(node).or_default();
        *highest = incarnation.max(*highest);
    }

    /// Notes the copies that nodes drop because the topology `before` has been replaced.
    pub(super) fn on_topology_changed(&mut self, world: &World, before: &Topology) {
        // Take each `clear` from the topology, because it takes effect even if the operator was
        // told that it failed.
        self.acks.on_cleared(world.topology.record().cleared_before);
        if world.topology.nodes().is_empty() {
            self.acks.on_emptied(world.latest_clock());
            self.forget_lost_writes();
        }

        if world.topology.stage() == Some(Stage::Fencing) {
            self.change_began = world.topology.epoch();
        }

        // Nodes drop copies only when a ring change ends.
        let Some(last_stage) = before.stage() else { return };
        if world.topology.stage().is_some() {
            return;
        }
        let losers = |key: &Key| {
            let RangeMove { old, new, .. } = move_of(before, key)?;
            Some(old.without(new))
        };
        if abandons_next_ring(before, &world.topology) {
            self.acks.on_abandoned(losers);
        } else if last_stage == Stage::Retiring {
            // `Retiring` is the final stage, so the change is complete, and the former owners drop
            // their copies.
            self.removed_by_force.clone_from(&before.record().dead);
            self.acks.on_moved(losers);
        } else {
            // The change was aborted, so the nodes that were to become owners give up theirs.
            let gainers = |key: &Key| {
                let RangeMove { old, new, .. } = move_of(before, key)?;
                Some(new.without(old))
            };
            // A member hands its copies off first. A joiner stops, and takes along any write that
            // the old owners have lost since the hand-back.
            let drops = |node, _: &Key| world.topology.name(node).is_none();
            self.count_lost_writes(world, self.acks.keys_with_losses(), drops, Destruction::Disk);
            self.acks.on_aborted(gainers);
        }
    }

    /// Stops expecting the writes that only the forcibly removed `nodes` had. Returns the keys
    /// whose newest version is lost, sorted.
    pub fn write_off(&mut self, world: &World, nodes: &[NodeId]) -> Vec<Key> {
        self.removed_by_force.clear();

        // Find the newest version of each key on the nodes that stay.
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

        // An acknowledged write is lost if those nodes have only older versions, or none.
        let missing_writes = self
            .acks
            .acked()
            .filter(|(key, write)| remaining.get(key).is_none_or(|newest| *newest < write.version));
        let keys = missing_writes.map(|(key, _)| key.clone()).collect();
        let is_leaving = |node, _: &Key| nodes.contains(&node);
        self.count_lost_writes(world, keys, is_leaving, Destruction::ForcedRemoval);

        // Remove the lost writes from the ack history.
        let mut lost_keys = Vec::new();
        for &node in nodes {
            lost_keys.extend(self.acks.on_removed(node, &remaining, world.now));
        }
        lost_keys.sort_unstable();
        self.forget_lost_writes();
        lost_keys
    }

    /// Returns the versions that a node would recover from its disk.
    ///
    /// If the node has lost power, the writes that it had confirmed are included even if the disk
    /// lacks them. [`Checkers::account_for_losses`] records their loss when the node restarts.
    fn versions_while_down(&self, world: &World, node: NodeId) -> Vec<(Key, Version)> {
        let store = world.dir.after_restart(&world.hosts.name(node), world.store_options());
        let mut versions = Vec::new();
        if let Some(store) = store {
            (versions, _) = store.versions(&[TokenRange::ALL], None, usize::MAX);
        }

        if let Some(snapshot) = self.acks.crash_snapshots.get(&node) {
            for (key, version) in &snapshot.versions {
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
