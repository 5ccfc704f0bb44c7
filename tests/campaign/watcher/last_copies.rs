//! KV-1 for the copies that kvsim itself destroys: none of them is the last intact copy of an
//! acknowledged write.
//!
//! A node *releases* copies when it discards a range, drops a value below a floor, or leaves the
//! cluster without being named in a forced removal. Each release is checked when the leader decides
//! on it, because no leader can prevent a fault that strikes afterwards. Another node must have the
//! write then. That node may be down, but the leader must not know that it is given up, or that it
//! has lost data and may lack the write.
//!
//! The end of a forced removal checks the result: it may lose a write only if every copy was on a
//! named node, was destroyed by a fault, or was released.

use std::collections::{BTreeMap, BTreeSet};

use kvsim_core::protocol::agent::ChangeId;
use kvsim_core::protocol::envelope::Envelope;
use kvsim_core::protocol::message::Request;
use kvsim_core::ring::topology::Topology;
use kvsim_core::types::{Epoch, Invariant, Key, NodeId, Version, Violation};
use kvsim_sim::check::ack_history::AckedWrite;
use kvsim_sim::check::rules::{shown, shown_version};
use kvsim_sim::cluster::observers::Observer;
use kvsim_sim::cluster::view::WorldView;

use super::Watcher;
use super::disks::durable_keys;
use super::moves::{has_version, is_stored};

/// The releases so far.
#[derive(Debug, Default)]
pub(super) struct Releases {
    /// The newest version of each key that each node has discarded or dropped.
    copies: BTreeMap<(NodeId, Key), Version>,
    /// The nodes that a leader or an appointment has decided to leave out of the topology.
    departed: BTreeSet<NodeId>,
    /// The newest version of each key that a put has brought to each node since its last fence.
    late_puts: BTreeMap<NodeId, BTreeMap<Key, Version>>,
    /// The last final topology of a change that was checked.
    checked: Option<(ChangeId, Epoch)>,
}

impl Releases {
    /// Notes a put that is about to bring `node` a newer version during a ring change.
    pub fn on_put(&mut self, node: NodeId, key: &Key, version: Version) {
        let newest = self.late_puts.entry(node).or_default().entry(key.clone()).or_insert(version);
        *newest = version.max(*newest);
    }

    /// Returns true if this version has reached `node` only after the fence that begins a handover.
    fn is_late(&self, node: NodeId, key: &Key, version: Version) -> bool {
        self.late_puts.get(&node).and_then(|puts| puts.get(key)) == Some(&version)
    }

    fn has_released(&self, node: NodeId, key: &Key, version: Version) -> bool {
        self.copies.get(&(node, key.clone())).is_some_and(|released| *released >= version)
    }
}

/// What the node that decides on a release knows of the others.
#[derive(Default)]
struct Knowledge {
    given_up: BTreeSet<NodeId>,
    recovering: BTreeSet<NodeId>,
}

impl Watcher {
    /// Checks a request that a leader sends for the first time.
    pub(super) fn check_release(&mut self, world: &WorldView, sent: &Envelope, request: &Request) {
        let node = sent.to;
        let Some(store) = world.hosts.store(node) else { return };
        let released: BTreeMap<Key, Version> = match request {
            Request::Discard { ranges, .. } => {
                store.versions(ranges, None, usize::MAX).0.into_iter().collect()
            }
            Request::Drop { deleted, .. } => deleted.iter().cloned().collect(),
            Request::Fence { .. } => {
                self.releases.late_puts.remove(&node);
                return;
            }
            _ => return,
        };

        let is_released = |key: &Key| {
            let upto = released.get(key);
            upto.is_some() && world.hosts.version_at(node, key).as_ref() <= upto
        };
        let knowledge = self.knowledge_of(world, sent.from);
        let found = self.last_copy(world, node, &knowledge, is_released);
        self.findings.extend(found.map(|key| destroys(&key, "discard").by(&[node])));
        for (key, version) in released {
            self.releases.copies.insert((node, key), version);
        }
    }

    /// Checks the last topology of the change that `leader` runs, once it has proposed that.
    pub(super) fn check_proposal(&mut self, world: &WorldView, leader: NodeId) {
        let Some(agent) = world.hosts.agent(leader) else { return };
        let Some((id, change)) = agent.change() else { return };
        let committed = agent.election().committed();
        let proposal = Some((id, change.topology().epoch()));
        let ends_change = committed.stage().is_some() && change.stage().is_none();
        if ends_change && self.releases.checked != proposal {
            self.releases.checked = proposal;
            let knowledge = self.knowledge_of(world, leader);
            self.check_departures(world, committed, change.topology(), &knowledge);
        }
    }

    /// Checks the appointment that `node` has just made, which may roll a join back.
    ///
    /// The nodes that it gives up still count as holders, because the copies of an unfinished join
    /// are partial, and a rollback just before the appointment would have dropped them too.
    pub(super) fn check_appointment(&mut self, world: &WorldView, node: NodeId) {
        let Some(agent) = world.hosts.agent(node) else { return };
        let election = agent.election();
        let Some(appointment) = election.appointment() else { return };

        let survivors = world.hosts.ids().copied().filter(|id| !world.is_given_up(*id));
        let knowledge = Knowledge {
            given_up: BTreeSet::new(),
            recovering: survivors.filter(|id| agent.is_recovering(*id)).collect(),
        };
        self.check_departures(world, election.committed(), appointment, &knowledge);
    }

    /// Checks the nodes that are in the topology `before`, but not in the one `after` it.
    fn check_departures(
        &mut self,
        world: &WorldView,
        before: &Topology,
        after: &Topology,
        knowledge: &Knowledge,
    ) {
        for node in before.nodes().into_iter().map(|member| member.id) {
            if after.name(node).is_some() {
                continue;
            }
            let is_named = world.is_given_up(node) || before.record().dead.contains(&node);
            if !is_named {
                let found = self.last_copy(world, node, knowledge, |_| true);
                self.findings.extend(found.map(|key| destroys(&key, "leave with").by(&[node])));
            }
            self.releases.departed.insert(node);
        }
    }

    fn knowledge_of(&self, world: &WorldView, leader: NodeId) -> Knowledge {
        let Some((_, change)) = world.hosts.agent(leader).and_then(|agent| agent.change()) else {
            return Knowledge::default();
        };
        let mut given_up = change.given_up().clone();
        given_up.extend(&change.topology().record().dead);
        let traffic = self.change_traffic.get(&leader);
        let recovering = traffic.map(|traffic| traffic.recovering.clone()).unwrap_or_default();
        Knowledge { given_up, recovering }
    }

    /// Returns a key that `is_released`, and whose acknowledged write is only on `holder`.
    fn last_copy(
        &self,
        world: &WorldView,
        holder: NodeId,
        knowledge: &Knowledge,
        is_released: impl Fn(&Key) -> bool,
    ) -> Option<Key> {
        let on_disk = durable_keys(world);
        let holds = |node, key: &Key, version| {
            if world.hosts.is_down(node) {
                is_stored(on_disk(node, key), version)
            } else {
                has_version(world, node, key, version)
            }
        };
        // The leader cannot know what a fault has taken from a node that has not told it.
        let seems_to_hold = |node, key: &Key, version| {
            let is_sound = world.hosts.sound_replica(node).is_some() && !self.is_damaged(node);
            !is_sound
                && !knowledge.recovering.contains(&node)
                && self.has_held(node, key, version)
                && !self.releases.has_released(node, key, version)
        };

        // Once faults have taken a write from the others that confirmed it, it is lost. A newer
        // version that was never acknowledged does not bring it back, nor does a put that was still
        // in flight when the handover began.
        let was_lost = |key: &Key, write: &AckedWrite| {
            let held = world.hosts.version_at(holder, key).or_else(|| on_disk(holder, key)?.found);
            let is_late = self.releases.is_late(holder, key, write.version);
            let has_lost = |node: &NodeId| {
                (is_late && *node == holder) || world.may_have_lost(*node, key, write.version)
            };
            (is_late || held > Some(write.version))
                && write.confirmed().as_slice().iter().all(has_lost)
        };

        let mut others: Vec<NodeId> = world.hosts.ids().copied().collect();
        others.retain(|node| *node != holder && !knowledge.given_up.contains(node));
        // Reading a disk is slow, so the nodes that are down come last.
        others.sort_by_key(|node| world.hosts.is_down(*node));

        let (key, _) = world.acks.live(world.latest_clock()).find(|(key, write)| {
            let keeps = |node: &NodeId| {
                seems_to_hold(*node, key, write.version) || holds(*node, key, write.version)
            };
            is_released(key)
                && !others.iter().any(keeps)
                && holds(holder, key, write.version)
                && !was_lost(key, write)
        })?;
        Some(key.clone())
    }

    /// Checks that the forced removal of the `dead` nodes loses only writes that it cannot keep.
    /// `held` has the newest version of each key on the other nodes.
    pub fn on_forced_removal(
        &mut self,
        world: &WorldView,
        dead: &[NodeId],
        held: &BTreeMap<Key, Version>,
    ) {
        self.written_off.extend(dead);

        for (key, write) in world.acks.live(world.latest_clock()) {
            let newest = held.get(key).copied();
            if newest >= world.acks.due(key) {
                continue;
            }
            if let Some(cause) = self.avoidable_loss(world, dead, key, write.version) {
                let subject = format!("is removed by force, {cause} write of {}", shown(key));
                let found = format!("{} on the other nodes", shown_version(newest));
                let expected = format!("version {} or newer", write.version);
                let violation = Violation::new(Invariant::Kv1, subject, found, expected);
                self.findings.push(violation.by(dead));
                return;
            }
        }
    }

    /// Says why the removal of the `dead` nodes does not explain the loss of this version.
    fn avoidable_loss(
        &self,
        world: &WorldView,
        dead: &[NodeId],
        key: &Key,
        version: Version,
    ) -> Option<String> {
        let is_out_of_reach = |node: NodeId| {
            let is_named = dead.contains(&node) || self.written_off.contains(&node);
            let is_unreadable = world.generation(node).is_some() && !world.hosts.is_readable(node);
            ((is_named || is_unreadable) && self.has_held(node, key, version))
                || world.may_have_lost(node, key, version)
        };
        if !world.all_nodes_ever().any(is_out_of_reach) {
            return Some("and never had the last".to_owned());
        }

        let has_vanished = |node: &NodeId| {
            self.has_confirmed(*node, key, version)
                && !is_out_of_reach(*node)
                && !self.releases.departed.contains(node)
                && !self.releases.has_released(*node, key, version)
        };
        let node = world.all_nodes_ever().find(has_vanished)?;
        Some(format!("but no fault took the copy that {} had of the last", world.hosts.name(node)))
    }
}

/// Describes a node that is to `act` on the last copy of `key`.
fn destroys(key: &Key, act: &str) -> Violation {
    let subject = format!("is to {act} the last write of {}", shown(key));
    Violation::new(Invariant::Kv1, subject, "no other intact copy", "one")
}
