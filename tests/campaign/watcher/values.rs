//! Feeds the [`VersionChecker`] with the answers to clients and the versions on replicas, and
//! checks each entry that a node sends (KV-4).

use kvsim_core::node::{ClientAnswer, Replica};
use kvsim_core::protocol::envelope::{Body, Envelope, RequestId};
use kvsim_core::protocol::hlc::is_from_future;
use kvsim_core::protocol::message::{Reply, Request};
use kvsim_core::types::{
    Entry, Epoch, Invariant, Key, NodeId, RangeFloor, Replicas, Version, Violation,
};
use kvsim_sim::check::rules::values::{UNWRITTEN_ENTRY, WRITTEN_ENTRY};
use kvsim_sim::check::rules::{asked, shown};
use kvsim_sim::cluster::observers::Observer;
use kvsim_sim::cluster::view::WorldView;

use super::Watcher;
use super::rules::QuorumClaim;
use super::rules::values::VersionChecker;

/// A version that a replica is given, and the one that it held before.
#[derive(Debug)]
pub struct IncomingVersion {
    key: Key,
    version: Version,
    epoch: Epoch,
    is_put: bool,
    before: Option<Version>,
    /// True if a floor in the same request may remove that version.
    may_drop: bool,
}

impl Watcher {
    /// KV-2: checks a write that a coordinator is about to acknowledge.
    pub fn on_stored(&mut self, world: &WorldView, node: NodeId, answer: &ClientAnswer) {
        let Some(entry) = &answer.written else { return };
        let write = claim(node, answer, entry.version);
        let QuorumClaim { key, version, epoch, .. } = write;
        // During a ring change, MOVE-1 checks the write.
        let Some(owners) = self.moves.stable_owners(epoch, key.token()) else { return };

        let is_tombstone = |held: Option<Entry>| {
            held.is_some_and(|held| held.version == version && held.value.is_none())
        };
        let holds = |node: &NodeId| {
            // A node that is down, has lost data, or is past the epoch must have held it once.
            let Some(replica) = replica_at_epoch(world, *node, epoch) else {
                return self.has_held(*node, key, version);
            };
            // It is in the log, or a newer version has come since; or a floor has replaced its
            // tombstone.
            world.hosts.held_of(*node, key) >= Some((version, true))
                || replica.knows_deleted(key, version).is_some()
                // It has expired since, and the tombstone of the same version is not in the log
                // yet.
                || (entry.expires.is_some()
                    && is_tombstone(replica.store().peek(key).ok().flatten()))
                || world.acks.has_lost(*node, key, version)
        };

        let confirmed = owners.as_slice().iter().filter(|node| answer.confirmed.contains(**node));
        let holders: Replicas = confirmed.copied().filter(holds).collect();
        self.findings
            .extend(self.versions.on_stored(&write, &owners, |node| holders.contains(node)));
    }

    /// KV-5: checks the version that a coordinator is about to return to its client.
    pub fn on_returned(&mut self, node: NodeId, answer: &ClientAnswer, version: Version) {
        let read = claim(node, answer, version);
        let holds = |node| self.has_held(node, read.key, version);
        let sets = || self.moves.write_sets(read.epoch, read.key.token());

        // ONE is a majority of a single replica, but not of the two that it takes over from.
        let is_majority = sets().all(|owners| 2 * asked(read.level, &owners) > owners.len());
        if is_majority {
            let finding =
                sets().find_map(|owners| VersionChecker::on_returned(&read, &owners, holds));
            self.findings.extend(finding);
        }
    }

    /// KV-4: checks the entry in a replica's answer to a read, just before its coordinator handles
    /// it.
    pub fn check_sent_value(&mut self, world: &WorldView, envelope: &Envelope) {
        let Body::Answer(Ok(Reply::Value { entry: Some(entry), .. })) = &envelope.body else {
            return;
        };
        let Some(process) = world.hosts.process(envelope.to) else { return };
        if process.is_late(envelope.request_id) {
            return;
        }
        if let Some(task) = process.node.task_of(&envelope.request_id) {
            self.check_entry(world, envelope.from, task.key(), entry);
        }
    }

    /// KV-4: checks that an entry which `node` has sent has the value and the expiry that its
    /// client wrote.
    fn check_entry(&mut self, world: &WorldView, node: NodeId, key: &Key, entry: &Entry) {
        if !world.acks.is_written(key, entry, world.latest_clock()) {
            let subject = format!("sends version {} of {}", entry.version, shown(key));
            self.findings.push(
                Violation::new(Invariant::Kv4, subject, UNWRITTEN_ENTRY, WRITTEN_ENTRY).by(&[node]),
            );
        }
    }

    /// Checks the entries of a request before a replica merges them, and returns what
    /// [`Watcher::after_merge`] needs.
    pub fn before_merge(&mut self, world: &WorldView, envelope: &Envelope) -> Vec<IncomingVersion> {
        let mut incoming =
            |epoch: Epoch, key: &Key, entry: &Entry, floors: &[RangeFloor], is_put: bool| {
                self.check_entry(world, envelope.from, key, entry);
                // A new owner takes any put until the first page brings the floor. Then it drops
                // those below the floor.
                let floor = floors
                    .iter()
                    .find(|floor| floor.range.contains(key.token()))
                    .map(|floor| floor.floor);
                let before = world.hosts.version_at(envelope.to, key);
                let may_drop = floor.is_some()
                    && before <= floor
                    && world.hosts.is_new_owner(envelope.to, key);
                IncomingVersion {
                    key: key.clone(),
                    version: entry.version,
                    epoch,
                    is_put,
                    before,
                    may_drop,
                }
            };
        match &envelope.body {
            Body::Request(Request::Put { epoch, key, entry, .. }) => {
                vec![incoming(*epoch, key, entry, &[], true)]
            }
            Body::Request(Request::Absorb { epoch, floors, entries }) => entries
                .iter()
                .map(|(key, entry)| incoming(*epoch, key, entry, floors, false))
                .collect(),
            _ => Vec::new(),
        }
    }

    /// Checks the result of merging the `versions` of a request, which is given by its sender and
    /// id.
    pub fn after_merge(
        &mut self,
        world: &WorldView,
        node: NodeId,
        request: (NodeId, RequestId),
        versions: Vec<IncomingVersion>,
    ) {
        for IncomingVersion { key, version, epoch, is_put, before, may_drop } in versions {
            let Some(process) = world.hosts.process(node) else { return };
            let after = world.hosts.version_at(node, &key);
            let is_heir = !is_put && self.needs_heir(world, epoch, &key);
            let confirmations = self.confirmed.entry(node).or_default();
            let due = if may_drop { None } else { before };
            self.findings.extend(
                self.versions.on_merged(node, due, after, |version| world.has_failed(version)),
            );
            if after != before {
                confirmations.on_held(&key, after);
                let epoch = process.replica().topology_epoch();
                if !is_heir {
                    self.findings.extend(self.moves.on_taken(node, epoch, key.token()));
                }
            }

            // The answer to a page does not say which of its versions a floor has refused.
            if is_put || after.is_some() || Some(version) > self.floor {
                confirmations.unanswered.push((request, key, (version, epoch)));
            }
        }
    }

    /// KV-10: checks the version that a coordinator gives a write of `key`.
    pub fn check_new_version(
        &mut self,
        world: &WorldView,
        node: NodeId,
        key: &Key,
        version: Version,
    ) {
        if !self.issued.insert((version, key.clone())) {
            let subject = format!("assigns version {version} of {}", shown(key));
            self.findings
                .push(Violation::new(Invariant::Kv10, subject, "two writes", "one").by(&[node]));
        }
        let held = world
            .hosts
            .version_at(node, key)
            .filter(|held| !is_from_future(*held, world.now_at(node)));
        self.findings.extend(self.versions.on_new_version(node, version, held));
    }

    /// KV-6: checks a put that has definitely failed.
    pub fn check_failed_put(&mut self, world: &WorldView, node: NodeId, answer: &ClientAnswer) {
        let Some(Entry { version, .. }) = answer.written else { return };
        // A put that the network has duplicated may take effect after all, so the cluster does not
        // count it as failed.
        if world.has_failed(version) {
            let holds = |node: &NodeId| world.hosts.version_at(*node, &answer.key) == Some(version);
            let holders: Vec<NodeId> = world.hosts.ids().copied().filter(holds).collect();
            self.findings.extend(VersionChecker::on_failed(node, version, &holders));
        }
    }
}

/// Returns the claim that the coordinator `node` makes by giving its client `version`.
pub(super) fn claim(node: NodeId, answer: &ClientAnswer, version: Version) -> QuorumClaim<'_> {
    QuorumClaim {
        node,
        key: &answer.key,
        version,
        epoch: answer.planned.epoch,
        level: answer.level,
    }
}

/// Returns the replica of a node that is up, is not recovering, and is at `epoch`.
pub(super) fn replica_at_epoch<'a>(
    world: &WorldView<'a>,
    node: NodeId,
    epoch: Epoch,
) -> Option<&'a Replica> {
    world.hosts.sound_replica(node).filter(|replica| replica.topology().epoch() == epoch)
}
