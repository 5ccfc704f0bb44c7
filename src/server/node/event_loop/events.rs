//! Logs what happens to the node: ring changes, failure detection, elections and outages.

use kvsim_core::error::outcome::NodeFacts;
use kvsim_core::node::NodeOutage;
use kvsim_core::protocol::agent::{AgentEvent, LeaderTask};
use kvsim_core::protocol::membership::MembershipEvent;
use kvsim_core::protocol::ring_change::ChangeOutcome;
use kvsim_core::ring::Member;
use kvsim_core::types::NodeId;
use kvsim_core::types::prose::first_names;
use log::{debug, info, warn};

use super::NodeLoop;
use crate::command::Hints;

/// The state that was last logged.
#[derive(Default)]
pub struct LoggedState {
    members: Vec<Member>,
    /// The leader and its term.
    leader: Option<(NodeId, u64)>,
    outage: Option<NodeOutage>,
}

impl NodeLoop {
    /// Logs the changes since the last call.
    pub fn log_changes(&mut self) {
        self.log_ring();
        self.log_leader();
        self.log_outage();
    }

    fn log_ring(&mut self) {
        let topology = self.topology();
        let members = &topology.record().members;
        let old_members = &self.logged.members;
        if members == old_members {
            return;
        }

        // The members of the first ring that this process sees may have joined long ago.
        if !old_members.is_empty() {
            for member in members.iter().filter(|member| !old_members.contains(member)) {
                info!("node {} has joined the ring", member.name);
            }
        }
        for member in old_members.iter().filter(|member| !members.contains(member)) {
            info!("node {} has left the ring", member.name);
        }
        let names: Vec<&str> = members.iter().map(|member| &*member.name).collect();
        info!("ring members in epoch {}: {}", topology.epoch().0, first_names(&names, MAX_LISTED));
        self.logged.members.clone_from(members);
    }

    fn log_leader(&mut self) {
        let agent = self.node.agent();
        let leader = agent.leader().map(|leader| (leader, agent.election().term()));
        if leader == self.logged.leader {
            return;
        }
        match leader {
            Some((node, term)) => {
                info!("node {} was elected leader in term {term}", self.name(node))
            }
            None => warn!("waiting for an election, because no leader is known"),
        }
        self.logged.leader = leader;
    }

    fn log_outage(&mut self) {
        let outage = self.outage();
        if outage == self.logged.outage {
            return;
        }
        match &outage {
            None => info!("serving clients"),
            Some(NodeOutage::Joining) => info!("joining the ring"),
            Some(NodeOutage::ShuttingDown) => info!("shutting down"),
            Some(outage) => warn!("not serving: {}", Hints::NODE.diagnose(&outage.clone().into())),
        }
        self.logged.outage = outage;
    }

    /// Logs an event that [`log_changes`](Self::log_changes) would not show.
    pub fn log_event(&self, event: &AgentEvent) {
        match *event {
            AgentEvent::Membership(event) => self.log_gossip(event),
            AgentEvent::ChangeBegun { task: LeaderTask::Restore(node), .. } => {
                info!("restoring node {}", self.name(node));
            }
            AgentEvent::ChangeEnded { ended: ChangeOutcome::Aborted { silent }, .. } => {
                warn!("aborted a ring change that was waiting for node {}", self.name(silent));
            }
            _ => {}
        }
    }

    fn log_gossip(&self, event: MembershipEvent) {
        match event {
            MembershipEvent::Suspected { node, .. } => {
                warn!("node {} is suspected to be down", self.name(node));
            }
            MembershipEvent::Died { node } => warn!("node {} is down", self.name(node)),
            MembershipEvent::Refuted { node, .. } | MembershipEvent::Returned { node, .. } => {
                info!("node {} is up", self.name(node));
            }
            MembershipEvent::Left { node } => info!("node {} is shutting down", self.name(node)),
            MembershipEvent::Raised { incarnation } => {
                debug!("refuting gossip about this node with incarnation {incarnation}");
            }
            // These are logged when the ring changes.
            MembershipEvent::Joined { .. } | MembershipEvent::Removed { .. } => {}
        }
    }
}

/// The maximum number of nodes named in a line.
const MAX_LISTED: usize = 16;
