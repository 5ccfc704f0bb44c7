//! Runs one event: delivers it to its node, and routes the node's outputs to the network, a client
//! or the [tracker of ring changes](super::change).
//!
//! Handling an output may call a node again. Reordering these nested calls changes the hash of the
//! run's events.

use kvsim_core::node::{ClientOp, Node, NodeEvent, NodeOutput, Now};
use kvsim_core::protocol::agent::{AgentEvent, ChangeId};
use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::protocol::ring_change::{ChangeOutcome, TransferStats};
use kvsim_core::types::{Key, NodeId};

use super::Cluster;
use super::change::{ObservedChange, Removal};
use crate::api::workload::WorkloadRequest;
use crate::api::{AdminCommand, Error, KeyAction, RequestOptions};
use crate::world::event::SimEvent;
use crate::world::host::is_in_own_topology;
use crate::world::observation::{Observation, Sink};

impl Cluster {
    /// Runs one event, and carries out the outputs of the node that has handled it.
    pub(super) fn play(&mut self, event: SimEvent) {
        self.observers.observe(&self.world, Observation::Playing(&event));
        match event {
            SimEvent::Arrive { envelope, is_damaged, number } => {
                let node = envelope.to;
                self.changes.on_arrival(&envelope, self.world.now);
                let was_received =
                    self.world.deliver(envelope, is_damaged, number, &mut self.observers);
                if was_received {
                    self.handle_outputs(node);
                }
            }
            SimEvent::Served { node } => {
                let was_received = self.world.handle_served(node, &mut self.observers);
                if was_received {
                    self.handle_outputs(node);
                }
                self.world.end_service(node, &mut self.observers);
            }
            SimEvent::Committed { node, generation } => {
                let has_committed = self.world.finish_commit(node, generation, &mut self.observers);
                if has_committed {
                    self.handle_outputs(node);
                    self.recheck_durable_topology();
                }
            }
            SimEvent::DiskRead { envelope, number } => {
                self.world.finish_disk_read(envelope, number, &mut self.observers)
            }
            SimEvent::Timer { node, generation } => {
                let has_fired = self.world.fire_timer(node, generation);
                if has_fired {
                    self.handle_outputs(node);
                }
            }
            SimEvent::ScheduledKill { node } => {
                if let Some(power_loss) = self.world.faults.take_kill(node) {
                    drop(self.crash(node, power_loss));
                }
            }
            // A trap has fired: a fault that waits for one chosen message or fsync.
            SimEvent::Crash { node, power_loss, down_for } => {
                if self.crash(node, power_loss).is_ok() {
                    self.observers.observe(&self.world, Observation::TrapKilled);
                    self.world.queue.schedule(self.world.now + down_for, SimEvent::Reboot { node });
                }
            }
            SimEvent::Reboot { node } => {
                let restart = AdminCommand::Restart { name: self.world.hosts.name(node) };
                // An error is expected: the node may have been started or removed meanwhile, and
                // its disk may fail.
                drop(self.start_admin(restart));
            }
            SimEvent::ClientTimeout(id) => {
                let has_answered = self.clients().on_client_timeout(id);
                if has_answered {
                    self.try_end_removal();
                }
            }
            SimEvent::ClientRequest { operation, .. } => self.on_client_request(operation),
            SimEvent::ClientTurn(request) => self.on_client_turn(request),
            SimEvent::ClientInterval => self.workload.on_interval(&mut self.world),
        }
        self.observers.observe(&self.world, Observation::Played);
    }

    /// Stops the clients and kills all nodes. The wait for a single request ignores interrupts, but
    /// then has no more events to run before its timeout.
    #[cold]
    pub(super) fn halt(&mut self) {
        self.workload.end_arrivals(&mut self.world);
        for node in self.world.hosts.ids_where(|id, _| !self.world.hosts.is_down(id)) {
            let power_loss = false;
            drop(self.crash(node, power_loss));
        }
    }

    /// Kills a node or cuts its power. Fails if it was down already, or if the power loss could not
    /// truncate its files.
    fn crash(&mut self, node: NodeId, power_loss: bool) -> Result<(), Error> {
        let name = self.world.hosts.name(node);
        if power_loss { self.power_loss(&name).map(drop) } else { self.kill(&name).map(drop) }
    }

    /// Calls `act` on a node and carries out its outputs. Returns `None` if the node is down.
    pub(super) fn with_node<T>(
        &mut self,
        id: NodeId,
        act: impl FnOnce(&mut Node, &Now) -> T,
    ) -> Option<T> {
        let result = self.world.step_node(id, act)?;
        self.handle_outputs(id);
        Some(result)
    }

    /// Carries out all outputs of a node, then schedules its next commit and its next timer.
    pub(super) fn handle_outputs(&mut self, id: NodeId) {
        // All nodes share one buffer. A nested call finds it taken, and uses a new one.
        let mut outputs = std::mem::take(&mut self.outputs);

        // Handling an output may call the node again, or remove it. So each iteration looks the
        // node up anew.
        while let Some(process) = self.world.hosts.process_mut(id) {
            process.node.swap_outputs(&mut outputs);
            if outputs.is_empty() {
                self.world.schedule_work(id, &mut self.observers);
                break;
            }

            for output in outputs.drain(..) {
                self.handle_output(id, output);
            }
        }
        self.outputs = outputs;
    }

    #[inline]
    fn handle_output(&mut self, node: NodeId, output: NodeOutput) {
        match output {
            NodeOutput::Send(envelope) => {
                self.workload.on_send(&envelope);
                self.world.send(envelope, &mut self.observers);
            }
            NodeOutput::Answer(answer) => {
                let has_answered = self.clients().on_outcome(node, &answer);
                if has_answered {
                    self.try_end_removal();
                }
            }
            NodeOutput::Conclusion(operation, conclusion) => {
                let has_answered = self.clients().on_conclusion(node, operation, *conclusion);
                if has_answered {
                    self.try_end_removal();
                }
            }
            NodeOutput::Event(event) => self.on_node_event(node, event),
        }
    }

    fn on_node_event(&mut self, node: NodeId, event: NodeEvent) {
        self.observers.observe(&self.world, Observation::Reported { node, event: &event });
        match event {
            NodeEvent::Agent(event) => self.on_agent_event(node, event),
            NodeEvent::Versioned { entry, .. } => {
                self.world.newest = self.world.newest.max(entry.version)
            }
            NodeEvent::Adopted => {
                let Some(process) = self.world.hosts.process_mut(node) else { return };
                process.is_serving = is_in_own_topology(&process.node);
            }
            NodeEvent::Maintained(_)
            | NodeEvent::Replanned(_)
            | NodeEvent::Hint { .. }
            | NodeEvent::RolledBack { .. } => {}
            NodeEvent::Phase { phase, .. } => self.world.before_phase(phase),
            NodeEvent::Blocked(_) | NodeEvent::Applied(_) => {}
        }
    }

    fn on_agent_event(&mut self, node: NodeId, event: AgentEvent) {
        match event {
            AgentEvent::Elected { .. } => {
                self.world.terms_led += 1;
                self.world.ever_elected.insert(node);
            }
            AgentEvent::Leads { term, resumed } => self.on_leads(node, term, resumed),
            AgentEvent::Committed(topology) => {
                self.world.commit_topology(node, topology, &mut self.observers)
            }
            AgentEvent::ChangeBegun { change, task } => {
                self.changes.on_task_begun(&self.world, node, change, task)
            }
            AgentEvent::ChangeEnded { change, ended } => {
                if let Some(change) = self.changes.take_running(change) {
                    self.end_change(change, ended);
                }
            }
            AgentEvent::ChangeAbandoned { change, moved, percent } => {
                self.changes.on_abandoned(change, moved, percent)
            }
            AgentEvent::Membership(_) | AgentEvent::Deposed { .. } => {}
        }
    }

    /// Handles a leader that has become ready to propose. `resumed` is the change that it found in
    /// the topology.
    fn on_leads(&mut self, leader: NodeId, term: u64, resumed: Option<ChangeId>) {
        // A deposed leader may learn late that a majority accepted its first proposal, and report
        // that it is ready after its successor has.
        if term < self.world.ready_term {
            return;
        }
        self.world.ready_term = term;

        let complete = self.changes.take_over(&self.world, &mut self.observers, leader, resumed);
        if let Some(complete) = complete {
            self.end_change(complete, ChangeOutcome::Complete(TransferStats::default()));
        }

        // The old leader's last proposal may have ended a change.
        self.changes.clean_up(&mut self.world, &mut self.observers);
        self.retry_lost_repair();
    }

    /// Ends a ring change. Only a complete removal has further steps: the three functions below.
    fn end_change(&mut self, change: ObservedChange, outcome: ChangeOutcome) {
        let removal = self.changes.end(&mut self.world, &mut self.observers, change, outcome);
        match removal {
            None => self.retry_lost_repair(),
            Some(removal) => self.retire_nodes(removal),
        }
    }

    /// Tells the removed nodes that they have left the ring. They keep running for now.
    fn retire_nodes(&mut self, removal: Removal) {
        for id in &removal.nodes {
            self.world.hosts.retire(*id);
            self.with_node(*id, Node::leave);
        }
        self.changes.begin_retirement(&self.world, &mut self.observers, removal);
        self.try_end_removal();
    }

    /// Stops the retiring nodes, if any, and reports their removal. That has to wait until their
    /// clients are answered and the new topology is durable, so call this again after each answer.
    fn try_end_removal(&mut self) {
        let has_ended = self.changes.try_end_retirement(&mut self.world, &mut self.observers);
        if has_ended {
            self.retry_lost_repair();
        }
    }

    /// Tries again to stop the nodes that run only because the topology was not durable. Call it
    /// after each WAL commit.
    fn recheck_durable_topology(&mut self) {
        if self.changes.awaits_durable_topology() {
            self.changes.clean_up(&mut self.world, &mut self.observers);
            self.try_end_removal();
        }
    }

    /// Restarts a repair whose leader was lost while running it, if there is one and the present
    /// leader is idle. Call it whenever a change ends or a new leader is ready.
    pub(super) fn retry_lost_repair(&mut self) {
        if let Some((leader, waiter)) = self.changes.take_lost_repair(&self.world) {
            self.changes.begin(&mut self.world, &mut self.observers, leader, waiter);
            self.handle_outputs(leader);
        }
    }

    /// Sends a simulated client's next attempt at its `unfinished` request, or else at a new one.
    fn on_client_turn(&mut self, unfinished: Option<Box<WorkloadRequest>>) {
        if let Some((attempt, prepared)) = self.workload.next_attempt(&mut self.world, unfinished) {
            let started = prepared.and_then(|request| {
                self.start_recorded(request.key, request.action, &request.options)
            });
            self.workload.on_started(&mut self.world, &mut self.observers, attempt, started);
        }
        self.workload.end_if_idle(&mut self.world, &mut self.observers);
    }

    /// Starts a request and adds it to the history. The caller must pass the reply to the history
    /// too.
    pub(super) fn start_recorded(
        &mut self,
        key: Key,
        action: KeyAction,
        options: &RequestOptions,
    ) -> Result<OperationId, Error> {
        let ticket = self.observers.history.recorder.begin(
            &key,
            &action,
            options.ttl.map(Into::into),
            self.world.now,
        );
        // The TTL starts when the coordinator gets the request, so the expiry is not known yet.
        let started = self.start_op(key, action.into_op(None), options);
        self.observers.history.on_started(&self.world, ticket, options.via.as_deref(), &started);
        started
    }

    /// Hands an operation to its coordinator, without waiting. The size of its value is not
    /// checked.
    pub(crate) fn start_op(
        &mut self,
        key: Key,
        op: ClientOp,
        options: &RequestOptions,
    ) -> Result<OperationId, Error> {
        let (id, is_paused) = self.clients().admit(key, op, options)?;
        if !is_paused {
            self.on_client_request(id);
        }

        // A coordinator can refuse a request at once. The caller then gets the error instead of an
        // id.
        match self.replies.take_error(id) {
            Some(error) => Err(error),
            None => Ok(id),
        }
    }

    /// Gives a request to its coordinator, unless the client has given up.
    fn on_client_request(&mut self, id: OperationId) {
        let Some(client) = self.world.clients.open.get(&id) else { return };
        let coordinator = client.coordinator;
        let now = self.world.now_at(coordinator);

        // `now_at` borrows the whole world, so the client can be borrowed mutably only now.
        let Some(client) = self.world.clients.open.get_mut(&id) else { return };
        // The TTL counts from now, by the coordinator's clock, which may be skewed.
        if let Some(ttl) = client.ttl
            && let ClientOp::Put { expires, .. } | ClientOp::Change { expires, .. } =
                &mut client.request.op
        {
            *expires = Some(now + ttl);
        }

        let request = client.request.clone();
        let delivered = self.with_node(coordinator, |node, now| node.request(now, id, request));
        if delivered.is_none() {
            let has_answered = self.clients().finish(id, Err(Error::NoNodes));
            if has_answered {
                self.try_end_removal();
            }
        }
    }
}
