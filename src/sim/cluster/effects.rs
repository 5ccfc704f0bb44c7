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
//! Library calls never wait for effects.
//!
//! Tests: `tests/integration/cli/effects.rs`.

use std::collections::{BTreeSet, VecDeque};

use kvsim_core::protocol::agent::Agent;
use kvsim_core::protocol::envelope::{Body, Envelope, OperationId, RequestId};
use kvsim_core::types::NodeId;

use super::push_bounded;
use super::world::World;
use super::world::clients::MAX_IN_FLIGHT;
use super::world::observation::Observation;
use crate::api::Absence;

/// What the running command has started.
#[derive(Debug, Default)]
pub(super) struct Effects {
    /// Its latest requests, ascending. Those of background clients are not among them.
    operations: VecDeque<OperationId>,
    /// Their messages that are neither answered nor lost: the replica, the coordinator and the id.
    unanswered: BTreeSet<(NodeId, NodeId, RequestId)>,
    pub needs_gossip: bool,
    pub needs_leader: bool,
}

impl Effects {
    /// Returns the effects of opening a cluster.
    pub(super) fn for_opening() -> Effects {
        Effects { needs_gossip: true, needs_leader: true, ..Effects::default() }
    }

    #[inline(always)]
    pub(super) fn observe(&mut self, world: &World, observation: Observation) {
        match observation {
            Observation::Sent {
                envelope: &Envelope { from, to, request_id, body: Body::Request(_), .. },
                ..
            } => {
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

    /// Attributes the next request to the command.
    pub(super) fn expect_request(&mut self, world: &World) {
        push_bounded(
            &mut self.operations,
            OperationId(world.clients.next_operation),
            MAX_IN_FLIGHT,
        );
    }

    /// Returns true if a healthy replica still owes a reply to one of the command's requests.
    pub(super) fn awaits_replica(&self, world: &World, has_workload: bool) -> bool {
        // Waiting for an overloaded node would mean waiting for the background clients.
        let is_swamped = |node| has_workload && world.was_overloaded(node, world.now);
        self.unanswered.iter().any(|&(replica, coordinator, _)| {
            world.is_responsive(replica) && world.is_responsive(coordinator) && !is_swamped(replica)
        })
    }
}

/// Returns true until each voter follows a leader, and has synced that. A later sync would cover
/// the first put too.
pub(super) fn is_electing(world: &World) -> bool {
    let follows = |id| {
        world
            .hosts
            .agent(id)
            .and_then(Agent::leader)
            .is_some_and(|leader| world.hosts.is_ready_to_lead(leader))
    };
    let is_writing =
        |id| world.hosts.store(id).is_some_and(|store| !store.staged_records().is_empty());
    let voters = &world.topology.record().voters;
    voters.iter().any(|&id| world.hosts.is_readable(id) && (!follows(id) || is_writing(id)))
}

pub(super) fn find_misjudged(world: &World) -> Option<(NodeId, NodeId)> {
    let members = || world.ring_members().iter().map(|member| member.id);
    let mut pairs = members().flat_map(|observer| members().map(move |node| (observer, node)));
    pairs.find(|&(observer, node)| is_misjudged(world, observer, node))
}

/// Returns true if `observer` believes `node` dead, although both run and reach each other.
pub(super) fn is_misjudged(world: &World, observer: NodeId, node: NodeId) -> bool {
    let runs =
        |id| world.is_responsive(id) && world.hosts.wal_absence(id) != Some(Absence::Stopped);
    !world.hosts.is_believed_alive(observer, node)
        && runs(observer)
        && runs(node)
        && !world.network.are_partitioned(observer, node)
}
