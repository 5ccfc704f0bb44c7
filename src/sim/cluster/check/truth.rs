//! The ground truth for election and membership checks. Given the faults so far, it says what nodes
//! must know by now: which members are up or down, and whether there is a leader.

use kvsim_core::protocol::agent::{Agent, AgentOptions};
use kvsim_core::protocol::election::ELECTION_BOUND;
use kvsim_core::protocol::membership::MemberState;
use kvsim_core::ring::topology::Topology;
use kvsim_core::types::{Duration, Epoch, NodeId, Time};

use super::rules::election::VoterPromises;
use super::rules::membership::MemberBelief;
use crate::api::latency::Latency;
use crate::cluster::world::World;

/// MEM-2: returns true if `node` and `observer` have been up and reachable for long enough to
/// refute any death.
pub(in crate::cluster) fn is_well(world: &World, observer: NodeId, node: NodeId) -> bool {
    let is_long_ago = |since| world.has_passed(since, belief_bound(world));
    let is_running = |node| {
        let started = world.hosts.process(node).map(|process| process.started);
        started.is_some_and(is_long_ago)
            && world.hosts.is_readable(node)
            && world.faults.is_prompt(node)
    };
    // A node that is out of the ring gets no gossip. Without a leader to end its change, it keeps
    // running.
    let can_hear = || !is_removed(&world.topology, observer);
    world.network_sound_since().is_some_and(is_long_ago)
        && is_running(observer)
        && is_running(node)
        && can_hear()
}

/// MEM-1: returns true if `node` has been down, without other faults, for long enough that
/// `observer` must know.
pub(in crate::cluster) fn is_gone(world: &World, observer: NodeId, node: NodeId) -> bool {
    let is_down = world.hosts.get(node).is_some_and(|host| host.process.is_none());
    // A node outside the ring gets no gossip.
    let can_hear = || world.topology.label(observer).is_some() && !world.hosts.is_down(observer);
    is_down && can_hear() && is_calm_for(world, belief_bound(world))
}

/// ELECT-3: returns the voters if they must have a leader by now, else none.
///
/// They need time, and a majority: also by each topology that a node has accepted and none knows to
/// be committed.
pub(in crate::cluster) fn electing(world: &World) -> &[NodeId] {
    if !is_calm_for(world, ELECTION_BOUND) {
        return &[];
    }

    // A node that has lost its log does not know that it votes until it hears so.
    let knows = |voter: &NodeId| {
        world.hosts.agent(*voter).is_none_or(|agent| agent.adopted().epoch() > Epoch(0))
    };
    let can_elect = |voters: &[NodeId]| {
        voters.is_empty() || (world.missing_of(voters).is_empty() && voters.iter().all(knows))
    };

    let committed = world
        .hosts
        .agents()
        .map(|(_, agent)| agent.election().committed().epoch())
        .max()
        .unwrap_or_default();
    let accepted = world
        .hosts
        .agents()
        .filter_map(|(_, agent)| agent.election().hard_state().accepted.as_ref());
    let open = accepted.filter(|accepted| accepted.topology.epoch() > committed);
    // A leader may crash before any node has noted its commit. Then the former voters are needed
    // once more.
    let mut other_voters =
        open.flat_map(|open| [&open.topology.record().voters[..], &open.former[..]]);
    let voters = &world.topology.record().voters;
    if can_elect(voters) && other_voters.all(can_elect) { voters } else { &[] }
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
    node < topology.record().next_node && topology.label(node).is_none()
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
