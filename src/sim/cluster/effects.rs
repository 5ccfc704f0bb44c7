//! Tracks the direct effects of a command, so that the prompt can wait for them.
//!
//! | after | virtual time passes until |
//! |---|---|
//! | a request | every healthy replica that it was sent to has answered |
//! | `restart`, `resume`, `heal` | no running node believes a reachable one dead |
//! | the start of a cluster | the voters know their leader |
//!
//! The nodes are unaware of this wait. It excludes slow or unreachable replicas, periodic fsyncs,
//! hinted handoff and anti-entropy, so stale reads and lost writes remain easy to demonstrate.
//! For the same reason, a session does not wait after a single put or delete below a majority.
//! Library calls never wait for effects. The wait itself is `Cluster::await_effects`.
//!
//! Tests: `tests/integration/cli/effects.rs`.

use std::collections::{BTreeSet, VecDeque};

use kvsim_core::protocol::agent::Agent;
use kvsim_core::protocol::envelope::{Body, Envelope, OperationId, RequestId};
use kvsim_core::types::NodeId;

use crate::api::Absence;
use crate::bounded::push_bounded;
use crate::world::World;
use crate::world::clients::MAX_IN_FLIGHT;
use crate::world::observation::Observation;

/// What the running command has started.
#[derive(Debug, Default)]
pub(super) struct Effects {
    /// Its latest requests, ascending. Those of background clients are not among them.
    operations: VecDeque<OperationId>,
    /// The messages of those requests that are neither answered nor lost.
    unanswered: BTreeSet<ReplicaRequest>,
    /// True if nodes or links have come up, so the prompt waits until gossip has spread that.
    pub needs_gossip: bool,
    /// True if a cluster has started, so the prompt waits for its first election.
    pub needs_leader: bool,
}

/// Identifies a coordinator's request to one replica.
#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
struct ReplicaRequest {
    replica: NodeId,
    coordinator: NodeId,
    id: RequestId,
}

impl ReplicaRequest {
    /// Returns the request that a message carries or answers.
    #[inline]
    fn from_message(envelope: &Envelope) -> ReplicaRequest {
        let Envelope { from, to, request_id: id, .. } = *envelope;
        match envelope.body {
            Body::Answer(_) => ReplicaRequest { replica: from, coordinator: to, id },
            _ => ReplicaRequest { replica: to, coordinator: from, id },
        }
    }
}

impl Effects {
    /// Returns the effects of opening a cluster.
    pub(super) fn for_opening() -> Effects {
        Effects { needs_gossip: true, needs_leader: true, ..Effects::default() }
    }

    #[inline(always)]
    pub(super) fn observe(&mut self, world: &World, observation: Observation) {
        match observation {
            Observation::Sent { envelope, .. } => {
                if let Body::Request(_) = envelope.body
                    && let RequestId::Task { operation, .. } = envelope.request_id
                    && self.operations.binary_search(&operation).is_ok()
                    && world.faults.is_unimpaired(envelope.to)
                {
                    self.unanswered.insert(ReplicaRequest::from_message(envelope));
                }
            }
            // The wait ends when the reply arrives, or when the request or the reply is lost.
            Observation::Receiving { envelope, .. } if matches!(envelope.body, Body::Answer(_)) => {
                self.unanswered.remove(&ReplicaRequest::from_message(envelope));
            }
            Observation::Lost { envelope, .. } => {
                self.unanswered.remove(&ReplicaRequest::from_message(envelope));
            }
            Observation::Founded => self.needs_leader = true,
            _ => {}
        }
    }

    /// Records that the next client operation belongs to the command.
    pub(super) fn expect_request(&mut self, world: &World) {
        push_bounded(
            &mut self.operations,
            OperationId(world.clients.next_operation),
            MAX_IN_FLIGHT,
        );
    }

    /// Returns true if a healthy replica still owes a reply to one of the command's requests.
    /// `has_workload` is true while background clients are running.
    pub(super) fn awaits_replica(&self, world: &World, has_workload: bool) -> bool {
        // Waiting for an overloaded node would mean waiting for the background clients.
        let is_overloaded = |node| has_workload && world.was_overloaded(node, world.now);
        self.unanswered.iter().any(|&ReplicaRequest { replica, coordinator, .. }| {
            world.is_responsive(replica)
                && world.is_responsive(coordinator)
                && !is_overloaded(replica)
        })
    }
}

/// Returns true until each voter that is up follows a leader, and has synced its vote. If that
/// fsync came after the user's first put, it would make the put durable too.
pub(super) fn is_electing(world: &World) -> bool {
    for &id in &world.topology.record().voters {
        if !world.hosts.is_readable(id) {
            continue;
        }
        let leader = world.hosts.agent(id).and_then(Agent::leader);
        if !leader.is_some_and(|leader| world.hosts.is_ready_to_lead(leader)) {
            return true;
        }
        if world.hosts.store(id).is_some_and(|store| !store.staged_records().is_empty()) {
            return true;
        }
    }
    false
}

/// Returns the first `(observer, node)` for which [`is_misjudged`] holds.
pub(super) fn find_misjudged(world: &World) -> Option<(NodeId, NodeId)> {
    for observer in world.ring_members() {
        for member in world.ring_members() {
            if is_misjudged(world, observer.id, member.id) {
                return Some((observer.id, member.id));
            }
        }
    }
    None
}

/// Returns true if `observer` believes `node` dead, although both run and reach each other.
pub(super) fn is_misjudged(world: &World, observer: NodeId, node: NodeId) -> bool {
    let is_running =
        |id| world.is_responsive(id) && world.hosts.wal_absence(id) != Some(Absence::Stopped);
    !world.hosts.is_believed_alive(observer, node)
        && is_running(observer)
        && is_running(node)
        && !world.network.are_partitioned(observer, node)
}
