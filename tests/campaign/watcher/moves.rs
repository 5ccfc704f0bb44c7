//! MOVE-1 to MOVE-3, event by event: the versions that are acknowledged, copied and dropped while
//! the ring changes.

use std::collections::BTreeMap;

use kvsim_core::node::{ClientAnswer, Replica};
use kvsim_core::protocol::message::Request;
use kvsim_core::ring::topology::{Stage, Topology};
use kvsim_core::types::{Epoch, Key, Level, NodeId, TokenRange, Version, Violation};
use kvsim_sim::cluster::view::WorldView;

use super::Watcher;
use super::disks::{DurableKey, durable_keys};
use super::rules::QuorumClaim;
use super::values::{claim, replica_at_epoch};

/// A version that a quorum of the old owners held when copying began; its holders then, each with
/// its generation.
pub(super) type VersionToCopy = (Key, Version, BTreeMap<NodeId, u64>);

impl Watcher {
    /// MOVE-1: checks a write that a coordinator is about to acknowledge.
    pub fn on_acknowledged(
        &mut self,
        world: &WorldView,
        coordinator: NodeId,
        answer: &ClientAnswer,
    ) {
        let Some(entry) = &answer.written else { return };
        let write = claim(coordinator, answer, entry.version);
        let QuorumClaim { key, version, epoch, .. } = write;

        // A clear or a repair may have deleted it since the node confirmed it.
        let is_deleted = |replica: &Replica| {
            Some(version) <= self.floor && replica.knows_deleted(key, version).is_some()
        };
        // A new owner drops a version below its donor's floor when it inherits that floor as a
        // promise. The old owners confirm such a version only if all of them have it or a newer
        // one, so the copy brings the key back.
        let awaits_copy = |replica: &Replica| {
            let promises = replica.store().floors(&[TokenRange::single(key.token())]);
            Some(version) <= self.floor
                && replica.topology().stage() == Some(Stage::Copying)
                && !answer.planned.replicas.contains(replica.id())
                && promises.iter().any(|piece| version <= piece.promised)
        };
        // A node past the epoch may have handed it over. One that is down or has lost data is taken
        // at its word, also if a damaged log hides the loss from the node itself.
        let holds = |node| {
            let Some(replica) = replica_at_epoch(world, node, epoch) else { return true };
            has_version(world, node, key, version)
                || is_deleted(replica)
                || awaits_copy(replica)
                || world.may_have_lost(node, key, version)
        };

        let findings = self
            .moves
            .on_acknowledged(&write, |node| answer.confirmed.contains(node) && holds(node));
        self.findings.extend(findings);
    }

    /// Looks at a request before a replica serves it. MOVE-3: checks the copies that it is about to
    /// drop.
    pub fn before_request(&mut self, world: &WorldView, node: NodeId, request: &Request) {
        if let Request::Promise { ranges, version, .. } = request {
            self.floor = self.floor.max(Some(*version));
            self.promised_ranges.entry(*version).or_default().extend(ranges.iter());
        }

        if let Request::Put { key, entry, .. } = request
            && world.topology.stage().is_some()
            && world.hosts.version_at(node, key) < Some(entry.version)
        {
            self.releases.on_put(node, key, entry.version);
        }

        let Request::Discard { epoch, ranges } = request else { return };
        let Some(process) = world.hosts.process(node) else { return };
        if process.replica().topology().epoch() != *epoch {
            return;
        }
        let on_disk = durable_keys(world);
        for (key, version) in process.replica().store().versions(ranges, None, usize::MAX).0 {
            let copy =
                QuorumClaim { node, key: &key, version, epoch: *epoch, level: Level::Quorum };
            self.probe_drop(world, &key, version);
            let found = self.check_dropped(world, copy, |node| on_disk(node, &key));
            self.findings.extend(found);
        }
    }

    /// Returns true if the ring changes at `epoch`, and all old or all new owners of `key` are
    /// given up. Another node may then keep the key.
    pub(super) fn needs_heir(&self, world: &WorldView, epoch: Epoch, key: &Key) -> bool {
        let is_gone = |node: &NodeId| world.is_given_up(*node) || self.written_off.contains(node);
        let mut sets = self.moves.write_sets(epoch, key.token());
        self.moves.stable_owners(epoch, key.token()).is_none()
            && sets.any(|owners| owners.as_slice().iter().all(is_gone))
    }

    /// MOVE-2: notes the versions to copy when copying begins, and checks them when it is over.
    pub(super) fn on_stage(&mut self, world: &WorldView, topology: &Topology) -> Vec<Violation> {
        let epoch = topology.epoch();
        // The list lasts for one epoch, so an aborted change leaves nothing for the next one.
        let to_copy = std::mem::take(&mut self.to_copy);
        match topology.stage() {
            Some(Stage::Copying) => {
                self.note_versions_to_copy(world, topology);
                Vec::new()
            }
            Some(Stage::ReadBoth) => self.check_copied(world, epoch, to_copy),
            _ => Vec::new(),
        }
    }

    /// Notes the acknowledged versions that a quorum of the old owners holds. A forced removal does
    /// not ask the dead.
    fn note_versions_to_copy(&mut self, world: &WorldView, topology: &Topology) {
        let epoch = topology.epoch();
        let can_give = |node| {
            world.hosts.sound_replica(node).is_some() && !topology.record().dead.contains(&node)
        };
        for (key, write) in world.acks.acked() {
            let holds = |node| can_give(node) && has_version(world, node, key, write.version);
            if self.moves.is_to_be_copied(epoch, key.token(), holds) {
                let holders = world.hosts.ids().copied().filter(|node| holds(*node));
                let holders =
                    holders.filter_map(|node| Some((node, world.generation(node)?))).collect();
                self.to_copy.push((key.clone(), write.version, holders));
            }
        }
    }

    /// MOVE-2: checks that a quorum of the new owners holds each version that was to be copied.
    fn check_copied(
        &mut self,
        world: &WorldView,
        epoch: Epoch,
        to_copy: Vec<VersionToCopy>,
    ) -> Vec<Violation> {
        let on_disk = durable_keys(world);
        let mut findings = Vec::new();
        for (key, version, holders) in to_copy {
            let Some(write) = world.acks.newest(&key) else { continue };
            if write.is_gone(world.latest_clock()) {
                continue;
            }
            let had = |node| write.confirmed().contains(node) || holders.contains_key(&node);
            // A node that is down or recovering counts if it had the version, has lost it to a
            // fault, or has it on its disk.
            let holds = |node| {
                has_version(world, node, &key, version)
                    || (world.hosts.sound_replica(node).is_none()
                        && (had(node) || world.may_have_lost(node, &key, version)))
                    || (world.hosts.is_down(node) && is_stored(on_disk(node, &key), version))
            };

            // A version that was never committed ends with its process. KV-2 checks what a restart
            // may take.
            let is_same_process = |node| holders.get(&node).copied() == world.generation(node);
            let has_kept =
                |node| holders.contains_key(&node) && (is_same_process(node) || holds(node));
            if self.moves.is_to_be_copied(epoch, key.token(), has_kept) {
                findings.extend(self.moves.on_copied(epoch, key.token(), version, holds));
            }
        }
        findings
    }

    /// MOVE-3: checks a copy that is about to be dropped. `on_disk` looks its key up on a node's
    /// disk.
    pub(super) fn check_dropped(
        &mut self,
        world: &WorldView,
        copy: QuorumClaim,
        on_disk: impl Fn(NodeId) -> Option<DurableKey>,
    ) -> Option<Violation> {
        // A node that was paused may drop its copies only after a clear has deleted those of the
        // owners.
        if copy.version <= world.topology.record().cleared_before {
            return None;
        }

        let key = copy.key;
        let write = world.acks.newest(key);
        let was_durable = |node| {
            world.may_have_lost(node, key, copy.version) || is_stored(on_disk(node), copy.version)
        };
        // A write that timed out takes effect like any other, so its TTL or its delete counts
        // too.
        let now = world.latest_clock();
        // A ballot is a tombstone that no client has written.
        let is_gone = key.is_ballot()
            || write.is_some_and(|write| write.version >= copy.version && write.is_gone(now))
            || world
                .acks
                .get(key)
                .is_some_and(|history| history.may_be_deleted_since(copy.version, now));
        // An owner that has confirmed it to a client need only hold it as its sync policy
        // promises.
        let write = write.filter(|write| write.version == copy.version);
        let has_confirmed = |node| write.is_some_and(|write| write.confirmed().contains(node));
        let holds = |node| {
            world.hosts.sound_replica(node).is_some() && has_version(world, node, key, copy.version)
        };
        // Owners end a TTL at different times, so some may have purged the value before this
        // node has. And damage can bring an old copy back to a former owner, long after the
        // owners have purged its tombstone. The floor on an owner's disk counts, like a version
        // there, also while that owner is down or recovers from a power loss.
        let has_purged =
            |node| is_gone && on_disk(node).is_some_and(|key| key.floor >= copy.version);
        let has_it =
            |node| (has_confirmed(node) && holds(node)) || was_durable(node) || has_purged(node);
        // An owner that a forced removal has given up gets nothing.
        let counts = |node| has_it(node) || world.is_given_up(node);
        self.moves.on_dropped(&copy, counts)
    }
}

/// Returns true if a disk has this version of a key, or a newer one.
pub(super) fn is_stored(on_disk: Option<DurableKey>, version: Version) -> bool {
    on_disk.is_some_and(|key| key.found >= Some(version))
}

/// Returns true if the table of a running node has this version of `key` or a newer one, even if
/// its log has failed.
pub(super) fn has_version(world: &WorldView, node: NodeId, key: &Key, version: Version) -> bool {
    let Some(store) = world.hosts.store(node) else { return false };
    let range = [TokenRange { first: key.token(), last: key.token() }];
    // Several keys can have one token, so the key is compared too.
    let entries = store.versions(&range, None, usize::MAX).0;
    entries.into_iter().any(|(held_key, held)| held_key == *key && held >= version)
}
