//! Runs one event: delivers it to its node, and routes the node's outputs to the network, a client or the change log.
//!
//! Handling an output may call a node again. The order of these nested calls is part of the event hash.

use kvsim_core::node::{Node, NodeEvent, NodeOutput, Now};
use kvsim_core::protocol::agent::AgentEvent;
use kvsim_core::types::NodeId;

use super::Cluster;
use super::world::event::SimEvent;
use super::world::host::is_in_own_topology;
use super::world::observation::{Observation, Sink};
use crate::api::AdminCommand;

impl Cluster {
    pub(super) fn play(&mut self, event: SimEvent) {
        self.observers.observe(&self.world, Observation::Playing(&event));
        match event {
            SimEvent::Arrive { envelope, is_damaged, number } => {
                let node = envelope.to;
                if self.world.deliver(envelope, is_damaged, number, &mut self.observers) {
                    self.handle_outputs(node);
                }
            }
            SimEvent::Served { node } => {
                if self.world.handle_served(node, &mut self.observers) {
                    self.handle_outputs(node);
                }
                self.world.end_service(node, &mut self.observers);
            }
            SimEvent::Committed { node, generation } => {
                if self.world.finish_commit(node, generation, &mut self.observers) {
                    self.handle_outputs(node);
                    self.on_commit();
                }
            }
            SimEvent::Timer { node, generation } => {
                if self.world.fire_timer(node, generation) {
                    self.handle_outputs(node);
                }
            }
            SimEvent::ScheduledKill { node } => {
                if let Some(power_loss) = self.world.faults.take_kill(node) {
                    self.crash(node, power_loss);
                }
            }
            SimEvent::Crash { node, power_loss, down_for } => {
                if self.crash(node, power_loss) {
                    self.observers.observe(&self.world, Observation::TrapKilled);
                    self.world.queue.schedule(self.world.now.plus(down_for), SimEvent::Reboot { node });
                }
            }
            // The node may have been started or removed meanwhile, and its disk may fail.
            SimEvent::Reboot { node } => {
                drop(self.start_admin(AdminCommand::Restart { label: self.world.label(node) }))
            }
            SimEvent::ClientTimeout(id) => self.on_client_timeout(id),
            SimEvent::ClientRequest { operation, .. } => self.on_client_request(operation),
            SimEvent::ClientTurn(request) => self.on_client_turn(request),
            SimEvent::ClientInterval => self.workload.on_interval(&mut self.world),
        }
        self.observers.observe(&self.world, Observation::Played);
    }

    /// Kills a node or cuts its power. Returns false if it was down already, or if its files could not be cut.
    fn crash(&mut self, node: NodeId, power_loss: bool) -> bool {
        let label = self.world.label(node);
        if power_loss { self.power_loss(&label).is_ok() } else { self.kill(&label).is_ok() }
    }

    /// Calls `act` on a node and carries out its outputs. Returns `None` if the node is down.
    pub(super) fn with_node<T>(&mut self, id: NodeId, act: impl FnOnce(&mut Node, &Now) -> T) -> Option<T> {
        let result = self.world.step_node(id, act)?;
        self.handle_outputs(id);
        Some(result)
    }

    /// Carries out all outputs of a node, then schedules its next commit and its next timer.
    pub(super) fn handle_outputs(&mut self, id: NodeId) {
        // All nodes share one buffer. A nested call finds it taken, and uses a new one.
        let mut outputs = std::mem::take(&mut self.outputs);

        // Handling an output may call the node again, or remove it. So each round looks the node up anew.
        while let Some(process) = self.world.process_mut(id) {
            process.node.swap_outputs(&mut outputs);
            if outputs.is_empty() {
                self.world.schedule_work(id, &mut self.observers);
                break;
            }

            for output in outputs.drain(..) {
                match output {
                    NodeOutput::Send(envelope) => {
                        self.changes.on_send(&envelope, self.world.now);
                        self.workload.on_send(&envelope);
                        self.world.send(envelope, &mut self.observers);
                    }
                    NodeOutput::Answer(answer) => self.on_outcome(id, &answer),
                    NodeOutput::Conclusion(operation, conclusion) => self.on_conclusion(id, operation, *conclusion),
                    NodeOutput::Event(event) => self.on_node_event(id, event),
                }
            }
        }
        self.outputs = outputs;
    }

    fn on_node_event(&mut self, node: NodeId, event: NodeEvent) {
        self.observers.observe(&self.world, Observation::Reported { node, event: &event });
        match event {
            NodeEvent::Agent(event) => self.on_agent_event(node, event),
            NodeEvent::Versioned { entry, .. } => self.world.newest = self.world.newest.max(entry.version),
            NodeEvent::Adopted => {
                let Some(process) = self.world.process_mut(node) else { return };
                process.is_serving = is_in_own_topology(&process.node);
            }
            NodeEvent::Maintained(_)
            | NodeEvent::Replanned(_)
            | NodeEvent::Hint { .. }
            | NodeEvent::RolledBack { .. } => {}
            NodeEvent::Blocked(_) | NodeEvent::Phase { .. } | NodeEvent::Applied(_) => {}
        }
    }

    fn on_agent_event(&mut self, node: NodeId, event: AgentEvent) {
        match event {
            AgentEvent::Elected { .. } => {
                self.world.terms_led += 1;
                self.world.ever_elected.insert(node);
            }
            AgentEvent::Leads { term, resumed } => self.on_leads(node, term, resumed),
            AgentEvent::Committed(topology) => self.world.commit_topology(node, topology, &mut self.observers),
            AgentEvent::ChangeBegun { change, task } => self.changes.on_task_begun(&self.world, node, change, task),
            AgentEvent::ChangeEnded { change, ended } => self.on_change_ended(change, ended),
            AgentEvent::ChangeAbandoned { change, moved, percent } => self.changes.on_abandoned(change, moved, percent),
            AgentEvent::Membership(_) | AgentEvent::Deposed { .. } => {}
        }
    }
}
