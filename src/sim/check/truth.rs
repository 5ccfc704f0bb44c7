//! The ground truth for election and membership checks. Given the faults so far, it says what nodes
//! must know by now: which members are up or down, and whether there is a leader.
//!
//! Nodes learn by gossip and timeouts, so a check applies only once a time *bound* has passed
//! without relevant faults. The *observer* is the node whose view is checked. Ids such as MEM-1
//! name the invariants in [`rules`](super::rules).

use kvsim_core::protocol::agent::Agent;
use kvsim_core::protocol::election::ELECTION_BOUND;
use kvsim_core::protocol::membership::MemberState;
use kvsim_core::ring::topology::{Stage, Topology};
use kvsim_core::types::{Duration, Epoch, Key, NodeId, Time, Version};

use super::rules::election::VoterPromises;
use super::rules::membership::MemberBelief;
use crate::api::latency::Latency;
use crate::world::World;

/// Returns true if `observer` must not believe `node` dead (MEM-2): both have been up and reachable
/// for long enough that `node` has refuted any suspicion.
pub(crate) fn is_well(world: &World, observer: NodeId, node: NodeId) -> bool {
    let Some(network_sound_since) = world.network_sound_since() else { return false };
    let bound = belief_bound(world);
    world.has_passed(network_sound_since, bound)
        && is_healthy_for(world, observer, bound)
        && is_healthy_for(world, node, bound)
        // A node that is out of the ring keeps running while there is no leader to end its change.
        // It gets no gossip, so its view may be outdated.
        && !is_removed(&world.topology, observer)
        && !has_heard_of_its_removal(world, node)
}

/// Returns true if `node` is out of the ring and knows it, so that it no longer gossips. An
/// observer that has missed the removal rightly takes it for dead.
pub(crate) fn has_heard_of_its_removal(world: &World, node: NodeId) -> bool {
    is_removed(&world.topology, node)
        && world.hosts.agent(node).is_some_and(|agent| agent.membership().is_removed(node))
}

/// Returns true if a node has been up for the time `bound`, and no fault impairs it now.
fn is_healthy_for(world: &World, node: NodeId, bound: Duration) -> bool {
    let Some(process) = world.hosts.process(node) else { return false };
    world.has_passed(process.started, bound)
        && world.hosts.is_readable(node)
        && world.faults.is_unimpaired(node)
}

/// Returns true if `observer` must know that `node` is down (MEM-1): it has been down for long
/// enough, without other faults.
pub(crate) fn is_gone(world: &World, observer: NodeId, node: NodeId) -> bool {
    let is_down = world.hosts.get(node).is_some_and(|host| host.process.is_none());
    if !is_down {
        return false;
    }
    // A node outside the ring gets no gossip.
    let gets_gossip = world.topology.name(observer).is_some() && !world.hosts.is_down(observer);
    gets_gossip && is_calm_for(world, belief_bound(world))
}

/// Returns the voters if they must have a leader by now (ELECT-3), or else an empty slice.
///
/// An election needs a period without faults, and a majority of every set of voters that may have a
/// say in it.
pub(crate) fn electing(world: &World) -> &[NodeId] {
    let voters = &world.topology.record().voters;
    if !is_calm_for(world, ELECTION_BOUND) || !can_elect(world, voters) {
        return &[];
    }

    // Find the newest epoch that a running node knows to be committed. It may be behind the true
    // one, because a leader can crash before any node has noted its commit.
    let mut committed_epoch = Epoch(0);
    for (_, agent) in world.hosts.agents() {
        committed_epoch = committed_epoch.max(agent.election().committed().epoch());
    }

    // A node may have accepted a later topology, with other voters. To be elected, it then needs a
    // majority of both the new and the former voters.
    for (_, agent) in world.hosts.agents() {
        let Some(proposal) = &agent.election().hard_state().accepted else { continue };
        if proposal.topology.epoch() <= committed_epoch {
            continue;
        }
        let new_voters = &proposal.topology.record().voters;
        if !can_elect(world, new_voters) || !can_elect(world, &proposal.former) {
            return &[];
        }
    }
    voters
}

/// Returns true if a majority of `voters` can vote, and every running one knows that it is a voter.
/// An empty set needs no majority.
fn can_elect(world: &World, voters: &[NodeId]) -> bool {
    if voters.is_empty() {
        return true;
    }
    // A node that has lost its log does not know that it is a voter until it adopts a topology.
    let lacks_topology = |voter: &NodeId| {
        world.hosts.agent(*voter).is_some_and(|agent| agent.adopted().epoch() == Epoch(0))
    };
    world.missing_voters_among(voters).is_empty() && !voters.iter().any(lacks_topology)
}

/// Returns true if no message was lost or delayed, and no node started or stopped, for the time
/// `bound`. Always false with timings other than the default, for which the bounds do not hold.
fn is_calm_for(world: &World, bound: Duration) -> bool {
    // This runs after most events, so the conditions that are cheap and often false come first.
    let Some(since) = world.network_sound_since() else { return false };
    let since = since.max(world.faults.last_disruption).max(world.faults.last_late_arrival);
    if !world.has_passed(since, bound) || !world.faults.delay_nothing(&world.network) {
        return false;
    }

    let World { config, test_options, .. } = world;
    let has_default_timings = config.latency == Latency::NETWORK && !test_options.rare_branches;
    has_default_timings && world.hosts.running().all(|(node, ..)| world.hosts.is_readable(node))
}

/// Returns the time in which all views learn of a death, or of a return.
pub(crate) fn belief_bound(world: &World) -> Duration {
    let options = world.config.agent_options().membership;
    options.detection_bound(world.hosts.len()) + options.healing_bound(world.hosts.len())
}

/// Returns the nodes that consider themselves leaders, each with its term.
pub(crate) fn leaders(world: &World) -> impl Iterator<Item = (NodeId, u64)> {
    world
        .hosts
        .agents()
        .filter(|(_, agent)| agent.election().is_leader())
        .map(|(node, _)| (node, world.hosts.term_of(node)))
}

/// Returns true if `node` is a former member in this topology.
pub fn is_removed(topology: &Topology, node: NodeId) -> bool {
    node < topology.record().next_node && topology.name(node).is_none()
}

/// Returns true if a change goes back to its old ring from the last stage, because all nodes of the
/// next ring are gone. Only they were sure to have the writes.
pub fn abandons_next_ring(before: &Topology, after: &Topology) -> bool {
    before.stage() == Some(Stage::Retiring)
        && !before.record().next_members().is_empty()
        && after.stage().is_none()
        && after.record().members == before.record().members
}

/// Returns true if `node` is up, and knows that `version` of `key` was deleted.
pub(super) fn knows_deleted(world: &World, node: NodeId, key: &Key, version: Version) -> bool {
    let Some(process) = world.hosts.process(node) else { return false };
    process.replica().knows_deleted(key, version).is_some()
}

/// Returns what a node's agent believes about each member, ordered by member.
pub fn believed(agent: &Agent, now: Time) -> Vec<MemberBelief> {
    let mut view = Vec::with_capacity(agent.adopted().record().members.len() + 1);
    for (node, incarnation, state) in agent.membership().states(now) {
        let is_dead = state == MemberState::Down;
        let is_up = matches!(state, MemberState::Up | MemberState::Suspect);
        view.push(MemberBelief { node, incarnation, is_dead, is_up });
    }
    view.sort_unstable_by_key(|belief| belief.node);
    view
}

/// Returns an agent's term, vote and accepted topology. They may not be on its disk yet.
pub fn promises_in_memory(agent: &Agent) -> VoterPromises {
    let state = agent.election().hard_state();
    let accepted =
        state.accepted.as_ref().map(|accepted| (accepted.term, accepted.topology.epoch()));
    VoterPromises { term: state.term, vote: state.vote, accepted }
}
