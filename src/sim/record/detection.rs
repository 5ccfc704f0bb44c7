//! Measures how long the failure detectors take to notice the last crash.

use kvsim_core::node::NodeEvent;
use kvsim_core::protocol::agent::AgentEvent;
use kvsim_core::types::{Duration, NodeId, Time};

use crate::world::World;
use crate::world::observation::{Observation, Sink};

/// The last crash, and its detection.
#[derive(Debug, Default)]
pub(crate) enum Detection {
    /// No node has crashed, or the last one came back before all others had noticed.
    #[default]
    None,
    /// Some running node still believes one of `nodes` up. They all crashed at the same time.
    Pending { nodes: Vec<NodeId>, crashed_at: Time },
    /// The last running node learned of the crash after this time.
    Took(Duration),
}

impl Sink for Detection {
    #[inline(always)]
    fn observe(&mut self, world: &World, observation: Observation) {
        match observation {
            Observation::Crashed { node, .. } => self.on_crash(world, node),
            Observation::ProcessStarted { node, .. } => self.on_start(node),
            // The last node that does not know may learn it, be paused, or be removed.
            Observation::Reported {
                event: NodeEvent::Agent(AgentEvent::Membership(_)), ..
            }
            | Observation::FaultChanged { .. }
            | Observation::HostRemoved(_) => self.end_if_known(world),
            _ => {}
        }
    }
}

impl Detection {
    fn on_crash(&mut self, world: &World, node: NodeId) {
        match self {
            // One command may kill several nodes, such as those of a zone.
            Detection::Pending { nodes, crashed_at } if *crashed_at == world.now => {
                nodes.push(node);
            }
            _ => *self = Detection::Pending { nodes: vec![node], crashed_at: world.now },
        }
        self.end_if_known(world);
    }

    fn on_start(&mut self, node: NodeId) {
        if matches!(self, Detection::Pending { nodes, .. } if nodes.contains(&node)) {
            *self = Detection::None;
        }
    }

    fn end_if_known(&mut self, world: &World) {
        let Detection::Pending { nodes, crashed_at } = self else { return };
        let mut running =
            world.hosts.agents().filter(|(id, _)| !world.faults.is_paused(*id)).peekable();
        if running.peek().is_none() {
            return;
        }
        if running.all(|(_, agent)| !nodes.iter().any(|node| agent.membership().is_up(*node))) {
            *self = Detection::Took(world.now.since(*crashed_at));
        }
    }
}
