//! KV-2 for each replica: it holds what it confirms, and keeps that through every fault that its
//! sync policy covers.
//!
//! The checker reads confirmations off the messages, and computes from the injected faults which of
//! them may be lost:
//!
//! - A killed process may take nothing.
//! - A power loss may take nothing under `always`, the last 100 ms under `interval`, and all since
//!   the last `done` under `never`.
//! - A damaged disk may take everything.

use std::collections::{BTreeMap, VecDeque};

use kvsim_core::protocol::envelope::{Body, Envelope, RequestId};
use kvsim_core::protocol::message::{Refusal, Reply};
use kvsim_core::storage::wal::SyncPolicy;
use kvsim_core::types::{Duration, Epoch, Invariant, Key, Level, NodeId, Time, Version, Violation};
use kvsim_sim::check::rules::{shown, shown_version};
use kvsim_sim::cluster::observers::Observer;
use kvsim_sim::cluster::view::WorldView;

use super::Watcher;
use super::availability::Impairment;
use super::probes::Probe;

/// The versions that one node has held and confirmed.
#[derive(Debug, Default)]
pub(super) struct Confirmations {
    /// Versions that it was sent and has not answered yet, with the sender and the request.
    pub unanswered: Vec<((NodeId, RequestId), Key, Confirmation)>,
    keys: BTreeMap<Key, KeyConfirmations>,
    /// Under `interval`: confirmations that need not be synced yet, the oldest first.
    unsynced: VecDeque<(Time, Key, Confirmation)>,
    /// True from a power loss until the node has recovered its data.
    has_lost_power: bool,
    /// True from a damage of its disk until the node has noticed it, and is restored.
    was_damaged: bool,
    has_noticed_damage: bool,
}

/// A version, and the epoch at which the node took it.
type Confirmation = (Version, Epoch);

#[derive(Debug, Default)]
struct KeyConfirmations {
    /// The newest version that the node has ever held, or that one of its floors covered.
    ever: Option<Version>,
    /// The newest that it has ever confirmed.
    confirmed: Option<Version>,
    /// The newest that it must hold now.
    due: Option<Confirmation>,
    /// The newest that must survive a power loss.
    synced: Option<Confirmation>,
}

impl Confirmations {
    /// Notes that the node holds a version.
    pub fn on_held(&mut self, key: &Key, version: Option<Version>) {
        let known = self.keys.entry(key.clone()).or_default();
        known.ever = known.ever.max(version);
    }

    /// Returns true if the node has ever held this version of `key`, or a newer one.
    pub fn has_held(&self, key: &Key, version: Version) -> bool {
        self.keys.get(key).is_some_and(|known| known.ever >= Some(version))
    }

    /// Counts as synced every confirmation that has waited for a whole interval while the node was
    /// running.
    pub fn age(&mut self, running_since: Time, now: Time) {
        let is_synced = |at: Time| running_since.max(at) + SYNCED_WITHIN <= now;
        while let Some((_, key, confirmation)) =
            self.unsynced.pop_front_if(|(at, ..)| is_synced(*at))
        {
            let known = self.keys.entry(key).or_default();
            known.synced = known.synced.max(Some(confirmation));
        }
    }

    fn confirm(&mut self, key: &Key, confirmation: Confirmation, world: &WorldView) {
        let known = self.keys.entry(key.clone()).or_default();
        let (version, _) = confirmation;
        known.confirmed = known.confirmed.max(Some(version));
        known.due = known.due.max(Some(confirmation));
        match world.config.sync {
            SyncPolicy::Always => known.synced = known.due,
            SyncPolicy::Interval => self.unsynced.push_back((world.now, key.clone(), confirmation)),
            SyncPolicy::Never => {}
        }
    }
}

impl Watcher {
    /// Returns true from a damage of the disk of `node` until the node has noticed it, and is
    /// restored.
    pub fn is_damaged(&self, node: NodeId) -> bool {
        self.confirmed.get(&node).is_some_and(|confirmations| confirmations.was_damaged)
    }

    /// Returns true if `node` has ever confirmed this version of `key`, or a newer one.
    pub(super) fn has_confirmed(&self, node: NodeId, key: &Key, version: Version) -> bool {
        let known = self.confirmed.get(&node).and_then(|confirmations| confirmations.keys.get(key));
        known.is_some_and(|known| known.confirmed >= Some(version))
    }

    /// Returns true if a clear, or a repair of the range of `key`, has made replicas refuse this
    /// version.
    pub(super) fn is_below_floor(&self, world: &WorldView, key: &Key, version: Version) -> bool {
        let mut ranges = self.promised_ranges.range(version..).flat_map(|(_, ranges)| ranges);
        version <= world.topology.record().cleared_before
            || ranges.any(|range| range.contains(key.token()))
    }

    fn confirmations(&mut self, node: NodeId) -> &mut Confirmations {
        self.confirmed.entry(node).or_default()
    }

    /// Checks a message that leaves a node, also one to itself: the node holds the versions that it
    /// confirms.
    pub fn on_reply(&mut self, world: &WorldView, envelope: &Envelope) {
        let Body::Answer(reply) = &envelope.body else { return };
        let (Ok(Reply::Stored { .. } | Reply::Absorbed { .. } | Reply::Done) | Err(_)) = reply
        else {
            return;
        };
        let node = envelope.from;
        let request = (envelope.to, envelope.request_id);

        if matches!(reply, Ok(Reply::Done)) {
            let confirmations = self.confirmed.entry(node).or_default();
            if world.hosts.sound_replica(node).is_some() {
                confirmations.has_lost_power = false;
                if confirmations.has_noticed_damage && !world.hosts.has_lost_vote(node) {
                    confirmations.was_damaged = false;
                    confirmations.has_noticed_damage = false;
                    self.last_loss = world.now;
                }
            }
            // After a `done`, a power loss may take nothing that was confirmed before, whatever the
            // sync policy.
            for known in confirmations.keys.values_mut() {
                known.synced = known.due;
            }
            return;
        }

        // One answer can confirm many versions. Each pass borrows the confirmations anew, since
        // `lacks` needs all of `self`.
        loop {
            let confirmations = self.confirmed.entry(node).or_default();
            let Some(index) = confirmations.unanswered.iter().position(|(id, ..)| *id == request)
            else {
                return;
            };
            let (_, key, confirmation) = confirmations.unanswered.swap_remove(index);
            let (version, _) = confirmation;
            if reply.is_ok() {
                // A damaged node takes a version that its lost floors would have refused, and its
                // restore then drops that version as deleted.
                let may_drop = self.is_damaged(node) && self.is_below_floor(world, &key, version);
                let confirmations = self.confirmations(node);
                if may_drop {
                    confirmations.on_held(&key, Some(version));
                } else {
                    confirmations.confirm(&key, confirmation, world);
                }
                if self.lacks(world, node, &key, confirmation) {
                    let subject = format!("confirms a write of {}", shown(&key));
                    self.findings.push(missing_version(
                        Invariant::Kv2,
                        world,
                        node,
                        subject,
                        &key,
                        version,
                    ));
                }
            } else if matches!(reply, Err(Refusal::BelowFloor { .. }))
                && Some(version) <= self.floor
            {
                // A clear or a repair has overtaken the write. AV-1 needs to know that.
                confirmations.on_held(&key, Some(version));
                if let RequestId::Task { operation, .. } = envelope.request_id {
                    self.overtaken.entry(operation).or_default().insert(version, world.now);
                }
            }
        }
    }

    /// Returns true if a node lacks a version that was neither deleted, nor cleared, nor moved to
    /// another node.
    fn lacks(
        &self,
        world: &WorldView,
        node: NodeId,
        key: &Key,
        (version, epoch): Confirmation,
    ) -> bool {
        let held = world.hosts.version_at(node, key);
        if held >= Some(version) {
            return false;
        }

        let is_deleted = world.acks.may_be_deleted_since(key, version, world.latest_clock());
        let cleared_there =
            world.hosts.topology_at(node).map(|topology| topology.record().cleared_before);
        let is_cleared =
            Some(version) <= cleared_there || version <= world.topology.record().cleared_before;
        // A delete excuses only an absent key. With an older version in its place, a deleted value
        // would be back.
        let is_gone = (held.is_none() && is_deleted) || is_cleared;
        !is_gone && self.moves.owners_since(epoch, key.token()).all(|owners| owners.contains(node))
    }

    /// Notes that the power of a node has failed.
    pub fn on_power_loss(&mut self, world: &WorldView, node: NodeId) {
        let confirmations = self.confirmations(node);
        confirmations.has_lost_power |= world.config.sync != SyncPolicy::Always;
        confirmations.unsynced.clear();
        for known in confirmations.keys.values_mut() {
            known.due = known.synced;
        }
    }

    /// Notes that the disk of a node without power was damaged.
    pub fn on_damage(&mut self, node: NodeId) {
        self.promises.remove(&node);
        let confirmations = self.confirmations(node);
        confirmations.was_damaged = true;
        confirmations.has_noticed_damage = false;
        for known in confirmations.keys.values_mut() {
            known.due = None;
            known.synced = None;
        }
    }

    /// WAL-4 and KV-2: checks that a node which starts, or refuses to, has lost only what a fault
    /// may take.
    pub fn on_restart(&mut self, world: &WorldView, node: NodeId, found_damage: bool) {
        let confirmations = self.confirmations(node);
        confirmations.unanswered.clear();
        confirmations.has_noticed_damage = world.hosts.has_lost_vote(node);

        // Recovering is normal after a power loss that could take unsynced writes. A lost vote
        // never is.
        let may_have_lost = confirmations.has_lost_power;
        let has_lost_data =
            world.hosts.has_lost_vote(node) || (world.hosts.is_recovering(node) && !may_have_lost);
        if !confirmations.was_damaged && (found_damage || has_lost_data) {
            let found = if found_damage { "a damaged log" } else { "that it has lost records" };
            self.findings
                .push(Violation::new(Invariant::Wal4, "restarts", found, INTACT_LOG).by(&[node]));
        }
        self.findings.extend(self.losses_of(world, node));
    }

    /// WAL-4: checks that a node which is told that its log was rolled back had a fault that can do
    /// that.
    pub fn on_rollback_noticed(&mut self, world: &WorldView, node: NodeId) {
        self.on_faults_changed(world);
        self.hit(Probe::RollbackNoticed, 1);
        // It gives up its vote.
        self.promises.remove(&node);
        let confirmations = self.confirmations(node);
        confirmations.has_noticed_damage = true;
        if !confirmations.was_damaged {
            let finding = Violation::new(
                Invariant::Wal4,
                "hears from another node",
                "that its log was rolled back",
                INTACT_LOG,
            )
            .by(&[node]);
            self.findings.push(finding);
        }
    }

    /// Returns the losses of a running node that no injected fault explains.
    pub fn losses_of(&self, world: &WorldView, node: NodeId) -> Vec<Violation> {
        let Some(store) = world.hosts.store(node) else { return Vec::new() };
        let mut findings = Vec::new();
        if store.failure().is_some()
            && self.impairments.ended(&[Impairment::Disk(node)]) < Time::NEVER
        {
            findings.push(
                Violation::new(
                    Invariant::Wal6,
                    "had no disk fault",
                    "a stopped log",
                    "a working one",
                )
                .by(&[node]),
            );
        }

        let Some(confirmations) = self.confirmed.get(&node) else { return findings };
        for (key, known) in &confirmations.keys {
            if let Some(due) = known.due
                && self.lacks(world, node, key, due)
            {
                let (version, _) = due;
                let subject = format!("confirmed a write of {} that no fault may take", shown(key));
                findings.push(missing_version(Invariant::Kv2, world, node, subject, key, version));
            }
        }
        findings
    }

    /// KV-1: checks a node that has lost data and answers reads again. It has recovered each write
    /// that a majority confirmed, unless another replica lost that too, or there was no other.
    pub fn on_restored(&mut self, world: &WorldView, node: NodeId) {
        self.on_faults_changed(world);
        self.hit(Probe::Restored, 1);
        self.election_history.forget_leader(node);
        let Some(process) = world.hosts.process(node) else { return };

        for (key, write) in world.acks.acked().filter(|(_, write)| write.at() < process.started) {
            let Some((epoch, Level::Quorum | Level::All)) = write.guarantee else { continue };
            let owners = world.topology.replicas(key.token());
            let keeps =
                |other: &NodeId| *other == node || !world.may_have_lost(*other, key, write.version);
            // The write has lost all its copies. Its epoch cannot show that the node was alone
            // then, because a lone node that loses its log starts its epochs again.
            if world.acks.due(key).is_none() {
                let was_alone = write.confirmed().len() == 1 && owners.len() > 1;
                self.hit(Probe::RestoredAfterLoss, u64::from(was_alone));
                continue;
            }
            if self.lacks(world, node, key, (write.version, epoch))
                && owners.len() > 1
                && owners.as_slice().iter().all(keeps)
                && self.moves.owners_since(epoch, key.token()).all(|then| then == *owners)
            {
                let subject = format!(
                    "counts as restored with the last acknowledged write of {}",
                    shown(key)
                );
                let finding =
                    missing_version(Invariant::Kv1, world, node, subject, key, write.version);
                self.findings.push(finding);
                return;
            }
        }
    }

    /// HINT-1: checks that the target of a hint that counts as delivered has had its version.
    pub fn on_hint_delivered(&mut self, keeper: NodeId, hint: (NodeId, Key, Version)) {
        self.hit(Probe::HintDelivered, 1);
        let (target, key, version) = hint;
        if !self.has_held(target, &key, version) {
            let subject = format!("counts a hint for {} as delivered", shown(&key));
            let found = format!("a replica that never had version {version}");
            self.findings.push(
                Violation::new(Invariant::Hint1, subject, found, "one that had it")
                    .by(&[keeper, target]),
            );
        }
    }
}

/// KV-1: checks that an acknowledged write which no node has any more is reported as lost. The
/// faults may excuse a loss, but never a silent one.
pub fn check_losses_are_reported(world: &WorldView) -> Option<Violation> {
    // The loss of a node that is down is known only when it restarts.
    if !world.hosts.ids().all(|node| world.hosts.is_readable(*node)) {
        return None;
    }

    let held = world.hosts.newest_versions(&[]);
    let now = world.latest_clock();
    let (key, write) = world.acks.live(now).find(|(key, write)| {
        let survivor = held.get(*key).copied();
        survivor < Some(write.version) && world.acks.has_uncounted_loss(key, survivor, now)
    })?;
    let subject = format!("the loss of version {} of {}", write.version, shown(key));
    Some(Violation::new(Invariant::Kv1, subject, "no report", "it among the lost writes"))
}

/// Describes a node that does not hold `version` of `key`.
fn missing_version(
    invariant: Invariant,
    world: &WorldView,
    node: NodeId,
    subject: String,
    key: &Key,
    version: Version,
) -> Violation {
    let found = shown_version(world.hosts.version_at(node, key));
    Violation::new(invariant, subject, found, format!("version {version} or newer")).by(&[node])
}

/// The log that WAL-4 expects.
const INTACT_LOG: &str = "an intact log, since no fault has damaged it";
/// The 100 ms that `--sync interval` promises, and time for a commit that is under way.
const SYNCED_WITHIN: Duration = Duration::from_millis(110);
