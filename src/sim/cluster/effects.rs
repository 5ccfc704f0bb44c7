//! The rule of a session: a command returns when its direct effects have happened.
//!
//! | after | virtual time passes until |
//! |---|---|
//! | a request | every healthy replica that it was sent to has answered |
//! | `restart`, `resume`, `heal` | no running node believes a reachable one dead |
//! | the start of a cluster | the voters know their leader |
//!
//! The nodes are told nothing. Nobody waits for a slow or unreachable replica, a periodic fsync, hinted handoff or
//! anti-entropy, so stale reads and lost writes stay easy to show. The methods of the library do not wait at all.
//!
//! Tests: `tests/integration/cli/effects.rs`.

use std::collections::{BTreeSet, VecDeque};

use kvsim_core::protocol::agent::Agent;
use kvsim_core::protocol::envelope::{Body, Envelope, OperationId, RequestId};
use kvsim_core::types::{Duration, Key, NodeId, Time};

use super::world::World;
use super::world::observation::Observation;
use super::{Cluster, MAX_IN_FLIGHT, push_bounded};
use crate::api::{Absence, WriteReport};

/// The longest wait. Gossip and an election together need less, unless faults disturb them.
pub(super) const MAX_WAIT: Duration = Duration::from_secs(10);

/// What the running command has started.
#[derive(Debug, Default)]
pub(super) struct Effects {
    /// Its latest requests, ascending. Those of background clients are not among them.
    operations: VecDeque<OperationId>,
    /// Their messages that are neither answered nor lost: the replica, the coordinator and the id.
    unanswered: BTreeSet<(NodeId, NodeId, RequestId)>,
    needs_gossip: bool,
    needs_leader: bool,
}

impl Effects {
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(super) fn observe(&mut self, world: &World, observation: Observation) {
        match observation {
            Observation::Sent { envelope: &Envelope { from, to, request_id, body: Body::Request(_), .. }, .. } => {
                if let RequestId::Task { operation, .. } = request_id
                    && self.operations.binary_search(&operation).is_ok()
                    && world.faults.is_prompt(to)
                {
                    self.unanswered.insert((to, from, request_id));
                }
            }
            Observation::Lost { envelope, .. } | Observation::Receiving { envelope, .. }
                if matches!(envelope.body, Body::Answer(_)) =>
            {
                self.unanswered.remove(&(envelope.from, envelope.to, envelope.request_id));
            }
            Observation::Lost { envelope, .. } => {
                self.unanswered.remove(&(envelope.to, envelope.from, envelope.request_id));
            }
            Observation::Founded => self.needs_leader = true,
            _ => {}
        }
    }
}

impl Cluster {
    /// Lets virtual time pass until the direct effects since [`Cluster::begin_command`] have happened, for at most ten
    /// seconds. The first call, before any command, waits for those of the opening.
    #[doc(hidden)]
    pub fn await_effects(&mut self) {
        let opening = Effects { needs_gossip: true, needs_leader: true, ..Effects::default() };
        let Effects { needs_gossip, needs_leader, .. } = *self.observers.effects.get_or_insert(opening);
        let deadline = self.world.now.plus(MAX_WAIT);

        // Like the wait for the client's answer, this short one ignores Ctrl-C.
        while self.awaits_replica() && self.step_before(deadline) {}
        while needs_leader && is_electing(&self.world) && !self.is_interrupted() && self.step_before(deadline) {}

        // A search takes O(nodes²), so it is not repeated after each event.
        while needs_gossip && let Some((observer, node)) = find_misjudged(&self.world) {
            while is_misjudged(&self.world, observer, node) {
                if self.is_interrupted() || !self.step_before(deadline) {
                    return;
                }
            }
        }
    }

    /// Adds the replicas that have stored a write since it was acknowledged to its report.
    #[doc(hidden)]
    pub fn add_late_replicas(&self, report: &mut WriteReport) {
        let Ok(key) = Key::new(&report.key) else { return };
        let has_write = |node| match self.world.held_of(node, &key) {
            Some((version, is_written)) if version == report.version => is_written,
            // An update that was retried keeps its id under a newer version.
            _ => self.world.entry_at(node, &key).flatten().is_some_and(|entry| entry.id() == report.version),
        };
        let others = report.replicas.iter().filter(|node| !report.acks.contains(node));
        report.late = others.filter(|node| self.world.find(node).is_ok_and(has_write)).cloned().collect();
    }

    /// Notes that the next request belongs to the command.
    pub(super) fn expect_request(&mut self) {
        if let Some(effects) = &mut self.observers.effects {
            push_bounded(&mut effects.operations, OperationId(self.world.clients.next_operation), MAX_IN_FLIGHT);
        }
    }

    /// Notes that the command has brought nodes or links back.
    pub(super) fn expect_gossip(&mut self) {
        if let Some(effects) = &mut self.observers.effects {
            effects.needs_gossip = true;
        }
    }

    fn awaits_replica(&self) -> bool {
        let world = &self.world;
        // Waiting for such a queue would be waiting for the background clients.
        let is_swamped = |node| self.workload.running.is_some() && world.was_overloaded(node, world.now);
        let mut unanswered = self.observers.effects.iter().flat_map(|effects| &effects.unanswered);
        unanswered.any(|&(replica, coordinator, _)| {
            world.is_responsive(replica) && world.is_responsive(coordinator) && !is_swamped(replica)
        })
    }

    fn step_before(&mut self, deadline: Time) -> bool {
        self.world.has_event_by(deadline) && self.step_until_stop()
    }
}

/// Returns true until each voter follows a leader, and has synced that. A later sync would cover the first put too.
fn is_electing(world: &World) -> bool {
    let follows = |id| world.agent(id).and_then(Agent::leader).is_some_and(|leader| world.is_ready_to_lead(leader));
    let is_writing = |id| world.store(id).is_some_and(|store| !store.staged_records().is_empty());
    world.topology.record().voters.iter().any(|&id| world.is_readable(id) && (!follows(id) || is_writing(id)))
}

fn find_misjudged(world: &World) -> Option<(NodeId, NodeId)> {
    let members = || world.ring_members().iter().map(|member| member.id);
    let mut pairs = members().flat_map(|observer| members().map(move |node| (observer, node)));
    pairs.find(|&(observer, node)| is_misjudged(world, observer, node))
}

/// Returns true if `observer` believes `node` dead, although both run and reach each other.
fn is_misjudged(world: &World, observer: NodeId, node: NodeId) -> bool {
    let runs = |id| world.is_responsive(id) && world.wal_absence(id) != Some(Absence::Stopped);
    !world.is_believed_alive(observer, node) && runs(observer) && runs(node) && !world.are_partitioned(observer, node)
}
