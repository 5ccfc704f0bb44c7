//! The ground truth for election and membership checks. Given the faults so far, it says what nodes
//! must know by now: which members are up or down, and whether there is a leader.

use kvsim_core::protocol::agent::{Agent, AgentOptions};
use kvsim_core::protocol::election::ELECTION_BOUND;
use kvsim_core::protocol::membership::MemberState;
use kvsim_core::ring::topology::Topology;
use kvsim_core::types::{Duration, Epoch, Key, NodeId, Time, Version};

use super::rules::election::VoterPromises;
use super::rules::membership::MemberBelief;
use crate::api::latency::Latency;
use crate::cluster::world::World;

/// MEM-2: returns true if `node` and `observer` have been up and reachable for long enough to
/// refute any death.
pub(in crate::cluster) fn is_well(world: &World, observer: NodeId, node: NodeId) -> bool {
    let Some(network_sound_since) = world.network_sound_since() else { return false };
    let bound = belief_bound(world);
    world.has_passed(network_sound_since, bound)
        && is_healthy_for(world, observer, bound)
        && is_healthy_for(world, node, bound)
        // A node that is out of the ring gets no gossip. Without a leader to end its change, it
        // keeps running.
        && !is_removed(&world.topology, observer)
}

/// Returns true if a node has been up for the time `bound`, and no fault impairs it now.
fn is_healthy_for(world: &World, node: NodeId, bound: Duration) -> bool {
    let Some(process) = world.hosts.process(node) else { return false };
    world.has_passed(process.started, bound)
        && world.hosts.is_readable(node)
        && world.faults.is_unimpaired(node)
}

/// MEM-1: returns true if `node` has been down, without other faults, for long enough that
/// `observer` must know.
pub(in crate::cluster) fn is_gone(world: &World, observer: NodeId, node: NodeId) -> bool {
    let is_down = world.hosts.get(node).is_some_and(|host| host.process.is_none());
    if !is_down {
        return false;
    }
    // A node outside the ring gets no gossip.
    let gets_gossip = world.topology.name(observer).is_some() && !world.hosts.is_down(observer);
    gets_gossip && is_calm_for(world, belief_bound(world))
}

/// ELECT-3: returns the voters if they must have a leader by now, or else an empty slice.
///
/// An election needs a period without faults, and a majority of every set of voters that may have a
/// say in it.
pub(in crate::cluster) fn electing(world: &World) -> &[NodeId] {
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

    // A node that has accepted a later proposal needs majorities of both its new and its former
    // voters.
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

/// Returns true if nothing was lost, delayed, started or stopped for the time `bound`. The bounds
/// hold only for default timings.
fn is_calm_for(world: &World, bound: Duration) -> bool {
    // This runs after most events, so the conditions that are cheap and often false come first.
    let Some(since) = world.network_sound_since() else { return false };
    if !world.has_passed(since.max(world.faults.last_disruption), bound)
        || !world.faults.delay_nothing(&world.network)
    {
        return false;
    }

    let World { config, test_options, .. } = world;
    let is_default = config.latency == Latency::NETWORK
        && test_options.agents.is_default()
        && !test_options.rare_branches;
    is_default && world.hosts.running().all(|(node, ..)| world.hosts.is_readable(node))
}

/// Returns the time in which all views learn of a death, or of a return.
pub(in crate::cluster) fn belief_bound(world: &World) -> Duration {
    let options = AgentOptions::default().membership;
    options.detection_bound(world.hosts.len()) + options.healing_bound(world.hosts.len())
}

/// Returns the nodes that consider themselves leaders, each with its term.
pub(in crate::cluster) fn leaders(world: &World) -> impl Iterator<Item = (NodeId, u64)> {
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

/// Returns true if `node` is up, is not recovering, and knows that `version` of `key` was deleted.
pub(super) fn knows_deleted(world: &World, node: NodeId, key: &Key, version: Version) -> bool {
    let Some(replica) = world.hosts.sound_replica(node) else { return false };
    replica.knows_deleted(key, version).is_some()
}

/// Returns the view of an agent, ordered by node.
pub fn believed(agent: &Agent, now: Time) -> Vec<MemberBelief> {
    let mut view = Vec::with_capacity(agent.adopted().record().members.len() + 1);
    for (node, incarnation, state) in agent.membership().states(now) {
        let is_dead = state == MemberState::Down;
        let is_up = state <= MemberState::Suspect;
        view.push(MemberBelief { node, incarnation, is_dead, is_up });
    }
    view.sort_unstable_by_key(|belief| belief.node);
    view
}

/// Returns the promises that an agent has in its memory.
pub fn promises_in_memory(agent: &Agent) -> VoterPromises {
    let state = agent.election().hard_state();
    let accepted =
        state.accepted.as_ref().map(|accepted| (accepted.term, accepted.topology.epoch()));
    VoterPromises { term: state.term, vote: state.vote, accepted }
}
