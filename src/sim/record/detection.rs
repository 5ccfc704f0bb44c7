//! Measures how fast and how well the failure detectors work.

use std::collections::BTreeMap;

use kvsim_core::node::NodeEvent;
use kvsim_core::protocol::agent::AgentEvent;
use kvsim_core::protocol::membership::MembershipEvent;
use kvsim_core::types::{Duration, NodeId, Time};

use crate::world::World;
use crate::world::observation::{Observation, Sink};

/// The detection of the last crash, and the wrong verdicts so far.
#[derive(Debug, Default)]
pub(crate) struct Detection {
    /// The last crash, until all running nodes know of it or a crashed node comes back.
    pending: Option<Crash>,
    /// The time from the last crash until some node suspected it.
    pub suspected_after: Option<Duration>,
    /// The time from that crash until the last running node knew of it.
    pub known_after: Option<Duration>,
    /// The times that a node which was up has been declared dead by a first observer.
    pub false_deaths: u64,
    /// The last incarnation of each node's previous process. A verdict on it is right, even if it
    /// comes after the restart.
    ended_incarnations: BTreeMap<NodeId, u64>,
}

/// Nodes that crashed at the same time.
#[derive(Debug)]
struct Crash {
    nodes: Vec<NodeId>,
    at: Time,
}

impl Sink for Detection {
    #[inline(always)]
    fn observe(&mut self, world: &World, observation: Observation) {
        match observation {
            Observation::ProcessEnding(node) => {
                if let Some(agent) = world.hosts.agent(node) {
                    self.ended_incarnations.insert(node, agent.membership().incarnation());
                }
            }
            Observation::Crashed { node, .. } => self.on_crash(world, node),
            Observation::ProcessStarted { node, .. } => self.on_start(node),
            Observation::Reported {
                node,
                event: NodeEvent::Agent(AgentEvent::Membership(event)),
            } => self.on_gossip(world, node, event),
            // The last node that does not know may be paused or removed.
            Observation::FaultChanged { .. } | Observation::HostRemoved(_) => {
                self.end_if_known(world)
            }
            _ => {}
        }
    }
}

impl Detection {
    fn on_crash(&mut self, world: &World, node: NodeId) {
        match &mut self.pending {
            // One command may kill several nodes, such as those of a zone.
            Some(crash) if crash.at == world.now => crash.nodes.push(node),
            _ => self.pending = Some(Crash { nodes: vec![node], at: world.now }),
        }
        self.suspected_after = None;
        self.known_after = None;
        self.end_if_known(world);
    }

    fn on_start(&mut self, node: NodeId) {
        self.pending.take_if(|crash| crash.nodes.contains(&node));
    }

    fn on_gossip(&mut self, world: &World, observer: NodeId, event: &MembershipEvent) {
        if let MembershipEvent::Suspected { node, .. } | MembershipEvent::Died { node } = event
            && let Some(crash) = &self.pending
            && crash.nodes.contains(node)
        {
            self.suspected_after.get_or_insert(world.now.since(crash.at));
        }

        if let MembershipEvent::Died { node } = *event
            && self.is_wrong_verdict(world, observer, node)
            && is_only_accuser(world, observer, node)
        {
            self.false_deaths += 1;
        }
        self.end_if_known(world);
    }

    /// Returns true if the process that `observer` has just declared dead is up.
    fn is_wrong_verdict(&self, world: &World, observer: NodeId, node: NodeId) -> bool {
        let Some(agent) = world.hosts.agent(observer) else { return false };
        let incarnation = agent.membership().self_report(node).incarnation;
        let has_ended = self.ended_incarnations.get(&node).is_some_and(|it| incarnation <= *it);
        // A node with a failed log, or outside the ring, is right to be silent.
        !has_ended && world.hosts.is_readable(node) && world.topology.name(node).is_some()
    }

    fn end_if_known(&mut self, world: &World) {
        let Some(Crash { nodes, at }) = &self.pending else { return };
        let mut running =
            world.hosts.agents().filter(|(id, _)| !world.faults.is_paused(*id)).peekable();
        if running.peek().is_none() {
            return;
        }
        if running.all(|(_, agent)| !nodes.iter().any(|node| agent.membership().is_up(*node))) {
            self.known_after = Some(world.now.since(*at));
            self.pending = None;
        }
    }
}

/// Returns true if all nodes but `observer` still believe `node` up.
fn is_only_accuser(world: &World, observer: NodeId, node: NodeId) -> bool {
    let mut others = world.hosts.agents().filter(|(id, _)| *id != observer && *id != node);
    others.all(|(_, agent)| agent.membership().is_up(node))
}
