//! Measures how long it takes to replace a leader, and to change the ring.

use kvsim_core::node::NodeEvent;
use kvsim_core::protocol::agent::AgentEvent;
use kvsim_core::types::{Duration, NodeId, Time};

use crate::world::World;
use crate::world::observation::{Observation, Sink};

/// The last failover and the last ring change.
#[derive(Debug, Default)]
pub(crate) struct Leadership {
    /// The node that has taken over last.
    leader: Option<NodeId>,
    /// The time of the fault that keeps it from leading, until a node takes over.
    lost_at: Option<Time>,
    /// The time from the last such fault until a node took over.
    pub failover_took: Option<Duration>,
    /// The duration of the last join or removal, if it has completed.
    pub change_took: Option<Duration>,
    /// The copies that all completed joins and removals have moved, if there were any.
    pub copies_moved: Option<u64>,
}

impl Sink for Leadership {
    #[inline(always)]
    fn observe(&mut self, world: &World, observation: Observation) {
        match observation {
            Observation::Reported { node, event: NodeEvent::Agent(AgentEvent::Leads { .. }) } => {
                self.leader = Some(node);
                if let Some(lost_at) = self.lost_at.take() {
                    self.failover_took = Some(world.now.since(lost_at));
                }
            }
            Observation::Crashed { .. }
            | Observation::Partitioned(_)
            | Observation::FaultChanged { .. } => self.on_faults_changed(world),
            Observation::TopologyChanged { before, .. }
                if before.stage().is_none() && world.topology.stage().is_some() =>
            {
                self.change_took = None
            }
            Observation::Moved { report, .. } => {
                self.change_took = Some(report.took.into());
                *self.copies_moved.get_or_insert(0) += report.copied;
            }
            _ => {}
        }
    }
}

impl Leadership {
    fn on_faults_changed(&mut self, world: &World) {
        let Some(leader) = self.leader else { return };
        if !can_lead(world, leader) {
            self.lost_at.get_or_insert(world.now);
            self.failover_took = None;
        } else if world.hosts.is_ready_to_lead(leader) {
            // The fault has ended before it cost the leader its office.
            self.lost_at = None;
        }
    }
}

/// Returns true if `node` runs, and reaches a majority of the voters.
fn can_lead(world: &World, node: NodeId) -> bool {
    let voters = &world.topology.record().voters;
    let is_reachable = |voter: &&NodeId| {
        world.is_responsive(**voter) && !world.network.are_partitioned(node, **voter)
    };
    world.is_responsive(node) && 2 * voters.iter().filter(is_reachable).count() > voters.len()
}
