//! Feeds the [`ValueChecker`] with the answers to clients, and, if the watcher is on, with the versions on replicas.
//!
//! The checker's memory grows with the operations, so it is not fed in a cluster that is served to real clients.

use crate::cluster::check::Checkers;
use crate::cluster::check::rules::values::{UNWRITTEN_ENTRY, ValueChecker, WRITTEN_ENTRY};
use crate::cluster::check::rules::{Finding, QuorumClaim, asked, shown};
use crate::cluster::world::World;
use crate::node::{ClientAnswer, Replica};
use crate::protocol::envelope::{Body, Envelope, OperationId, RequestId};
use crate::protocol::hlc::is_from_future;
use crate::protocol::message::Request;
use crate::protocol::operation::Outcome;
use crate::ring::topology::Stage;
use crate::types::{Entry, Epoch, Key, Level, NodeId, RangeFloor, Replicas, Time, Version};

/// A version that a replica is given, and the one that it held before.
#[derive(Debug)]
pub(in crate::cluster) struct IncomingVersion {
    key: Key,
    version: Version,
    epoch: Epoch,
    is_put: bool,
    before: Option<Version>,
    /// True if a floor in the same request may remove that version.
    may_drop: bool,
}

impl Checkers {
    /// Notes the request of a client.
    pub fn on_request(&mut self, world: &World, operation: OperationId, key: &Key, level: Level) {
        if !world.is_served {
            self.values.on_request(operation.0, key, level, self.acks.newest(key).map(|write| write.version));
        }
    }

    /// KV-2: checks a write that a coordinator is about to acknowledge.
    pub fn on_stored(&mut self, world: &World, node: NodeId, answer: &ClientAnswer) {
        if world.is_served {
            return;
        }
        let Some(entry) = &answer.written else { return };
        let write = claim(node, answer, entry.version);
        let QuorumClaim { key, version, epoch, .. } = write;

        let is_tombstone =
            |held: Option<Entry>| held.is_some_and(|held| held.version == version && held.value.is_none());
        let holds = |node: &NodeId| {
            // A node that is down, has lost data, or is past the epoch must have held it once.
            let Some(replica) = replica_at_epoch(world, *node, epoch) else {
                return self.has_held(*node, key, version);
            };
            // It is in the log, or a newer version has come since; or a floor has replaced its tombstone.
            world.held_of(*node, key) >= Some((version, true))
                || replica.knows_deleted(key, version).is_some()
                // It has expired since, and the tombstone of the same version is not in the log yet.
                || (entry.expires.is_some() && is_tombstone(replica.store().peek(key).ok().flatten()))
                || self.acks.has_lost(*node, key, version)
        };

        let owners = self.watcher.as_ref().and_then(|watcher| watcher.moves.stable_owners(epoch, key.token()));
        let confirmed = owners.iter().flat_map(Replicas::as_slice).filter(|node| answer.confirmed.contains(**node));
        let holders: Replicas = confirmed.copied().filter(holds).collect();
        self.violations.report(world, self.values.on_stored(&write, owners, |node| holders.contains(node)));
    }

    /// KV-10: checks that no version from the future hides an acknowledged write that began at the time `started`.
    pub fn check_not_hidden(&mut self, world: &World, node: NodeId, answer: &ClientAnswer, started: Time) {
        let Ok(Outcome::Stored { version, .. }) = answer.outcome else { return };
        let Some(earlier) = self.values.settled_before(answer.operation.0) else { return };
        if earlier <= version {
            return;
        }

        // If a clock was set back meanwhile, the replicas may have answered while that version was still of the present.
        let is_future = is_from_future(earlier, world.clients_now_at(node)) && world.faults.clock_set_back < started;
        let is_kept = self.acks.newest(&answer.key).is_some_and(|write| write.version >= earlier);
        let may_have_lost = |node: &NodeId| self.acks.may_have_lost(world, *node, &answer.key, earlier);
        if is_future && is_kept && !world.labels.keys().any(may_have_lost) {
            let subject = format!("acknowledges a write of {}", shown(&answer.key));
            let expected = format!("one above the future-dated {earlier}, which hides it");
            self.violations
                .report(world, [Finding::new("KV-10", &[node], subject, format!("version {version}"), expected)]);
        }
    }

    /// KV-5: checks the version that a coordinator is about to return to its client.
    pub fn on_returned(&mut self, world: &World, node: NodeId, answer: &ClientAnswer, version: Version) {
        let Some(watcher) = &self.watcher else { return };
        let read = claim(node, answer, version);
        let holds = |node| self.has_held(node, read.key, version);
        let sets = || watcher.moves.write_sets(read.epoch, read.key.token());

        // ONE is a majority of a single replica, but not of the two that it takes over from.
        let is_majority = sets().all(|owners| 2 * asked(read.level, &owners) > owners.len());
        if is_majority {
            let finding = sets().find_map(|owners| ValueChecker::on_returned(&read, &owners, holds));
            self.violations.report(world, finding);
        }
    }

    /// KV-3: checks that the version which a read has `found` is not stale.
    pub fn on_found(&mut self, world: &World, id: OperationId, node: NodeId, key: &Key, found: Option<Version>) {
        let is_removed = self.is_quorum_being_removed(world, id, key);
        // A version may be missed if it was cleared, removed with its nodes, deleted, or taken by too many power losses.
        let is_excused = |bound| {
            let (Some(history), Some(write)) = (self.acks.get(key), self.acks.newest(key)) else { return true };
            let now = world.latest_clock();
            // The history forgets a write that has left with its nodes. If that was from the future, the next is below it.
            bound > write.version
                || is_removed
                || bound <= world.topology.record().cleared_before
                || (found.is_none() && (history.may_be_gone(now) || history.may_be_deleted_since(bound, now)))
                || self.acks.has_lost_majority(key, write, bound)
        };
        if !world.is_served {
            self.violations.report(world, self.values.on_found(id.0, key, node, found, is_excused));
        }
    }

    /// Returns true if a forced removal is taking a quorum of the copies that a read must find. The history learns of
    /// that loss only when the change ends, which is some time after its last commit.
    fn is_quorum_being_removed(&self, world: &World, read: OperationId, key: &Key) -> bool {
        let dead = &world.topology.record().dead;
        let has_left = |node: &NodeId| self.removed_by_force.contains(node);
        if dead.is_empty() && self.removed_by_force.is_empty() {
            return false;
        }
        let Some(bound) = self.values.settled_before(read.0) else { return false };
        let is_gone = |node: &&NodeId| {
            ((dead.contains(node) || has_left(node)) && self.has_held(**node, key, bound))
                || self.acks.has_lost(**node, key, bound)
        };
        world.nodes.keys().filter(is_gone).count() >= asked(Level::Quorum, world.topology.ring().owners(key.token()))
    }

    /// KV-11: checks that a client was answered in time.
    pub fn on_answered(&mut self, world: &World, id: OperationId, coordinator: NodeId, took: Time) {
        // A timer that is already due fires in the next microsecond.
        let timeout = world.config.timeout.plus(Time(1));
        if !world.is_served {
            self.violations.report(world, self.values.on_answered(id.0, coordinator, took, timeout));
        }
    }

    /// KV-4: checks that an entry which `node` has sent has the value and the expiry that its client wrote.
    pub fn check_entry(&mut self, world: &World, node: NodeId, key: &Key, entry: &Entry) {
        if self.watcher.is_some() && !self.acks.is_written(key, entry, world.latest_clock()) {
            let subject = format!("sends version {} of {}", entry.version, shown(key));
            self.violations.report(world, [Finding::new("KV-4", &[node], subject, UNWRITTEN_ENTRY, WRITTEN_ENTRY)]);
        }
    }

    /// Checks the entries of a request before a replica merges them, and returns what [`Checkers::after_merge`] needs.
    pub fn before_merge(&mut self, world: &World, envelope: &Envelope) -> Vec<IncomingVersion> {
        let mut incoming = |epoch: Epoch, key: &Key, entry: &Entry, floors: &[RangeFloor], is_put: bool| {
            self.check_entry(world, envelope.from, key, entry);
            // A new owner takes any put until the first page brings the floor. Then it drops those below the floor.
            let floor = floors.iter().find(|floor| floor.range.contains(key.token())).map(|floor| floor.floor);
            let before = world.version_at(envelope.to, key);
            let may_drop = floor.is_some() && before <= floor && is_new_owner(world, envelope.to, key);
            IncomingVersion { key: key.clone(), version: entry.version, epoch, is_put, before, may_drop }
        };
        match &envelope.body {
            Body::Request(Request::Put { epoch, key, entry, .. }) => vec![incoming(*epoch, key, entry, &[], true)],
            Body::Request(Request::Absorb { epoch, floors, entries }) => {
                entries.iter().map(|(key, entry)| incoming(*epoch, key, entry, floors, false)).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Checks the result of merging the `versions` of a request, which is given by its sender and id.
    pub fn after_merge(
        &mut self,
        world: &World,
        node: NodeId,
        request: (NodeId, RequestId),
        versions: Vec<IncomingVersion>,
    ) {
        for IncomingVersion { key, version, epoch, is_put, before, may_drop } in versions {
            let (Some(watcher), Some(process)) = (&mut self.watcher, world.process(node)) else { return };
            let after = world.version_at(node, &key);
            let confirmations = watcher.confirmed.entry(node).or_default();
            self.violations.report(world, self.values.on_merged(node, if may_drop { None } else { before }, after));
            if after != before {
                confirmations.on_held(&key, after);
                let misplaced = watcher.moves.on_taken(node, process.replica().topology_epoch(), key.token());
                self.violations.report(world, misplaced);
            }

            // The answer to a page does not say which of its versions a floor has refused.
            if is_put || after.is_some() || Some(version) > watcher.floor {
                confirmations.unanswered.push((request, key, (version, epoch)));
            }
        }
    }

    /// KV-10: checks the version that a coordinator gives a write of `key`.
    pub fn check_new_version(&mut self, world: &World, node: NodeId, key: &Key, version: Version) {
        let Checkers { watcher, values, violations, .. } = self;
        if let Some(watcher) = watcher
            && !world.is_served
        {
            if !watcher.issued.insert((version, key.clone())) {
                let subject = format!("assigns version {version} of {}", shown(key));
                violations.report(world, [Finding::new("KV-10", &[node], subject, "two writes", "one")]);
            }
            let held = world.version_at(node, key).filter(|held| !is_from_future(*held, world.clients_now_at(node)));
            violations.report(world, values.on_new_version(node, version, held));
        }
    }

    /// KV-6: checks a put that has definitely failed.
    pub fn check_failed_put(&mut self, world: &World, node: NodeId, answer: &ClientAnswer) {
        let Checkers { watcher, values, violations, acks, .. } = self;
        let Some(Entry { version, .. }) = answer.written else { return };
        acks.on_failed(&answer.key, version);

        if !world.is_served {
            let holds = |node: &NodeId| watcher.is_some() && world.version_at(*node, &answer.key) == Some(version);
            let holders: Vec<NodeId> = world.nodes.keys().copied().filter(holds).collect();
            violations.report(world, values.on_failed(node, version, &holders));
        }
    }
}

/// Returns the claim that the coordinator `node` makes by giving its client `version`.
pub(super) fn claim(node: NodeId, answer: &ClientAnswer, version: Version) -> QuorumClaim<'_> {
    QuorumClaim { node, key: &answer.key, version, epoch: answer.planned.epoch, level: answer.level }
}

/// Returns true if `node` is to gain `key` by its own topology, and the copying has not ended.
pub(in crate::cluster) fn is_new_owner(world: &World, node: NodeId, key: &Key) -> bool {
    world.topology_at(node).is_some_and(|topology| {
        matches!(topology.stage(), Some(Stage::Fencing | Stage::Copying))
            && topology.is_replica(node, key.token())
            && !topology.ring().owners(key.token()).contains(node)
    })
}

/// Returns the replica of a node that is up, is not recovering, and is at `epoch`.
pub(super) fn replica_at_epoch(world: &World, node: NodeId, epoch: Epoch) -> Option<&Replica> {
    world.sound_replica(node).filter(|replica| replica.topology().epoch() == epoch)
}
