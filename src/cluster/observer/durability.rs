//! KV-2 for each replica: it has what it confirms, and keeps that through every fault that its sync policy covers.
//!
//! The checker reads confirmations off the messages, and computes from the injected faults which of them may be lost:
//!
//! | fault | may take |
//! |---|---|
//! | a killed process | nothing |
//! | a power loss | under `always` nothing; under `interval` the last 100 ms; under `never` all since the last `done` |
//! | a damaged disk | everything |

use std::collections::{BTreeMap, VecDeque};

use super::super::{Checkers, NodeId, Probe, Simulation};
use super::impairments::Impairment;
use crate::protocol::envelope::{Body, Envelope, RequestId};
use crate::protocol::message::{Refusal, Reply};
use crate::sim::checkers::{Finding, shown};
use crate::storage::log::SyncPolicy;
use crate::types::{Epoch, Key, Level, Time, Version};

/// The versions that one node has held and confirmed.
#[derive(Debug, Default)]
pub(super) struct Confirmations {
    /// Versions that it was sent and has not answered yet, with the sender and the request.
    unanswered: Vec<((NodeId, RequestId), Key, Confirmation)>,
    keys: BTreeMap<Key, KeyConfirmations>,
    /// Under `interval`: confirmations that need not be synced yet, the oldest first.
    unsynced: VecDeque<(Time, Key, Confirmation)>,
    /// Whether its power has failed since it was last restored.
    has_lost_power: bool,
    was_damaged: bool,
}

/// A version, and the epoch at which the node took it.
type Confirmation = (Version, Epoch);

#[derive(Debug, Default)]
struct KeyConfirmations {
    /// The newest version that the node ever held, or that a floor of its covered.
    ever: Option<Version>,
    /// The newest that it must have now.
    due: Option<Confirmation>,
    /// The newest that must survive a power loss.
    synced: Option<Confirmation>,
}

impl Confirmations {
    /// The node holds this version.
    pub(super) fn on_held(&mut self, key: &Key, version: Option<Version>) {
        let known = self.keys.entry(key.clone()).or_default();
        known.ever = known.ever.max(version);
    }

    /// The node was sent this version. Its answer to the `request` may confirm it.
    pub(super) fn on_given(&mut self, request: (NodeId, RequestId), key: Key, version: Confirmation) {
        self.unanswered.push((request, key, version));
    }

    /// Counts as synced what has waited for a whole interval in a node that has been `running` since then.
    pub(super) fn age(&mut self, running: Time, now: Time) {
        while let Some((_, key, version)) =
            self.unsynced.pop_front_if(|(at, ..)| running.max(*at).plus(SYNCED_WITHIN) <= now)
        {
            let known = self.keys.entry(key).or_default();
            known.synced = known.synced.max(Some(version));
        }
    }

    fn confirm(&mut self, key: Key, version: Confirmation, policy: SyncPolicy, now: Time) {
        let known = self.keys.entry(key.clone()).or_default();
        known.due = known.due.max(Some(version));
        match policy {
            SyncPolicy::Always => known.synced = known.due,
            SyncPolicy::Interval => self.unsynced.push_back((now, key, version)),
            SyncPolicy::Never => {}
        }
    }
}

impl Checkers {
    fn confirmations(&mut self, node: NodeId) -> Option<&mut Confirmations> {
        Some(self.observer.as_mut()?.confirmed.entry(node).or_default())
    }

    /// Returns whether `node` ever held this version of `key`, or a newer one.
    pub(super) fn has_held(&self, node: NodeId, key: &Key, version: Version) -> bool {
        let known = self.observer.as_ref().and_then(|watch| watch.confirmed.get(&node)?.keys.get(key));
        known.is_some_and(|known| known.ever >= Some(version))
    }

    /// A message leaves a node, also one to itself.
    pub(in crate::cluster) fn on_reply(&mut self, sim: &Simulation, envelope: &Envelope) {
        let Body::Answer(answer @ (Ok(Reply::Stored { .. } | Reply::Absorbed { .. } | Reply::Done) | Err(_))) =
            &envelope.body
        else {
            return;
        };
        let (node, request) = (envelope.from, (envelope.to, envelope.request_id));
        while let Some(watch) = &mut self.observer {
            let confirmations = watch.confirmed.entry(node).or_default();
            if matches!(answer, Ok(Reply::Done)) {
                confirmations.has_lost_power &= sim.sound(node).is_none();
                return confirmations.keys.values_mut().for_each(|known| known.synced = known.due);
            }
            let Some(place) = confirmations.unanswered.iter().position(|(of, ..)| *of == request) else { return };
            let (_, key, version @ (stamp, _)) = confirmations.unanswered.swap_remove(place);
            match answer {
                Ok(_) => confirmations.confirm(key.clone(), version, sim.config.sync, sim.now),
                Err(Refusal::BelowFloor { .. }) if Some(stamp) <= watch.floor => {
                    confirmations.on_held(&key, Some(stamp));
                    watch.overtaken.insert(stamp);
                }
                Err(_) => {}
            }
            if answer.is_ok() && self.lacks(sim, node, &key, version) {
                let what = format!("confirms {stamp} of {}, and does not hold it", shown(&key));
                self.report(sim, [Finding::new("KV-2", &[node], what)]);
            }
        }
    }

    /// Returns whether a node lacks a version without a good reason: that it was deleted, or has moved to another node.
    fn lacks(&self, sim: &Simulation, node: NodeId, key: &Key, (version, epoch): Confirmation) -> bool {
        let held = sim.held_of(node, key).map(|(held, _)| held);
        let Some(watch) = self.observer.as_ref().filter(|_| held < Some(version)) else { return false };
        let is_deleted =
            self.acks.get(key).is_some_and(|account| account.may_be_deleted_since(version, sim.latest_clock()));
        let is_gone = held.is_none() && is_deleted
            || sim
                .topology_at(node)
                .into_iter()
                .chain([sim.topology.clone()])
                .any(|known| version <= known.record().cleared_before);
        !is_gone && watch.moves.owners_since(epoch, key.token()).all(|owners| owners.contains(node))
    }

    /// The power of a node has failed.
    pub(in crate::cluster) fn on_power_loss(&mut self, node: NodeId) {
        let Some(confirmations) = self.confirmations(node) else { return };
        confirmations.has_lost_power = true;
        confirmations.unsynced.clear();
        confirmations.keys.values_mut().for_each(|known| known.due = known.synced);
    }

    /// The disk of a node without power was damaged.
    pub(in crate::cluster) fn on_damage(&mut self, node: NodeId) {
        let Some(confirmations) = self.confirmations(node) else { return };
        confirmations.was_damaged = true;
        confirmations.keys.values_mut().for_each(|known| (known.due, known.synced) = (None, None));
    }

    /// A node was to start again, and has, or has found its log damaged, or both.
    pub(in crate::cluster) fn on_restart(&mut self, sim: &Simulation, node: NodeId, found_damage: bool) {
        let Some(confirmations) = self.confirmations(node) else { return };
        confirmations.unanswered.clear();
        let may_have_lost = confirmations.has_lost_power && sim.config.sync != SyncPolicy::Always;
        let is_recovering = sim.nodes.get(&node).is_some_and(|host| host.is_recovering());
        if !confirmations.was_damaged && (found_damage || sim.has_lost_vote(node) || is_recovering && !may_have_lost) {
            self.report(sim, [Finding::new("WAL-4", &[node], "finds its log damaged, and no fault has damaged it")]);
        }
        self.report(sim, self.losses_of(sim, node));
    }

    /// Returns the losses of a running node that no injected fault explains.
    pub(in crate::cluster) fn losses_of(&self, sim: &Simulation, node: NodeId) -> Vec<Finding> {
        let (Some(watch), Some(process)) = (&self.observer, sim.process(node)) else { return Vec::new() };
        let mut found = Vec::new();
        if process.replica().store().failure().is_some()
            && watch.troubles.ended(&[Impairment::Disk(node)]) < Time::NEVER
        {
            found.push(Finding::new("WAL-6", &[node], "has stopped its log, and its disk had no fault"));
        }
        for (key, known) in watch.confirmed.get(&node).into_iter().flat_map(|confirmations| &confirmations.keys) {
            if let Some((version, _)) = known.due.filter(|due| self.lacks(sim, node, key, *due)) {
                let what =
                    format!("confirmed {version} of {}, and has lost it though no fault could take it", shown(key));
                found.push(Finding::new("KV-2", &[node], what));
            }
        }
        found
    }

    /// KV-1: a node that lost data answers reads again. It has each write back that a majority confirmed, unless another
    /// replica lost that too.
    pub(in crate::cluster) fn on_restored(&mut self, sim: &Simulation, node: NodeId) {
        self.on_faults_changed(sim);
        self.hit(Probe::Restored, 1);
        let (Some(watch), Some(process)) = (&self.observer, sim.process(node)) else { return };
        let missing = self.acks.keys().find(|(key, account)| {
            let Some(write) = account.acked.as_ref().filter(|write| write.at() < process.started) else {
                return false;
            };
            let Some((epoch, Level::Quorum | Level::All)) = write.guarantee else { return false };
            let owners = sim.topology.replicas(key.token());
            let keeps = |other: &NodeId| *other == node || !self.had_lost(sim, *other, key, write.version);
            self.lacks(sim, node, key, (write.version, epoch))
                && owners.len() > 1
                && owners.as_slice().iter().all(keeps)
                && watch.moves.owners_since(epoch, key.token()).all(|then| then == *owners)
        });
        let what = missing
            .map(|(key, _)| format!("counts as restored, and lacks the last acknowledged write of {}", shown(key)));
        self.report(sim, what.map(|what| Finding::new("KV-1", &[node], what)));
    }

    /// KV-1: `dead` nodes were removed by force, and the others hold the versions `held`. A write is lost with the dead only if
    /// one of them had it.
    pub(in crate::cluster) fn on_forced_removal(
        &mut self,
        sim: &Simulation,
        dead: &[NodeId],
        held: &BTreeMap<Key, Version>,
    ) {
        let missing = self.acks.keys().filter(|_| self.observer.is_some()).find(|(key, account)| {
            let Some(version) = self.acks.due(key).filter(|due| held.get(*key) < Some(due)) else { return false };
            let explains = |node: &NodeId| {
                (dead.contains(node) || sim.sound(*node).is_none()) && self.has_held(*node, key, version)
                    || self.had_lost(sim, *node, key, version)
            };
            !account.may_be_gone(sim.latest_clock()) && !sim.labels.keys().any(explains)
        });
        let what =
            missing.map(|(key, _)| format!("never had the last write of {}, and no other node has it now", shown(key)));
        self.report(sim, what.map(|what| Finding::new("KV-1", dead, what)));
    }

    /// HINT-1: a node has counted a hint as delivered, so its replica has had the version.
    pub(in crate::cluster) fn on_hint_delivered(
        &mut self,
        sim: &Simulation,
        keeper: NodeId,
        hint: (NodeId, Key, Version),
    ) {
        self.hit(Probe::HintDelivered, 1);
        let (target, key, version) = hint;
        if !self.has_held(target, &key, version) {
            let what = format!("a hint for {} counts as delivered, and the replica never had it", shown(&key));
            self.report(sim, [Finding::new("HINT-1", &[keeper, target], what)]);
        }
    }
}

/// The 100 ms that `--sync interval` promises, and time for the commit that was under way.
const SYNCED_WITHIN: Time = Time(110_000);
