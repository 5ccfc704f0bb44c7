//! The client side of an operation: chooses a coordinator, submits the request and delivers the reply.

mod report;

use std::task::Poll;

use kvsim_core::error::outcome::{self, ReadOrWrite};
use kvsim_core::node::{ClientAnswer, ClientOp, ClientRequest};
use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::protocol::operation::Outcome;
use kvsim_core::protocol::transaction::Conclusion;
use kvsim_core::types::{Key, Level, LimitError, NodeId};

use self::report::{CoordinatorFacts, read_report, timeout_error, why_silent, write_report};
use super::Cluster;
use super::workload::WorkloadState;
use super::world::World;
use super::world::clients::{MAX_IN_FLIGHT, PendingClient};
use super::world::event::SimEvent;
use super::world::observation::{Observation, Sink};
use crate::api::stats::OpStatus;
use crate::api::workload::WorkloadRequest;
use crate::api::{
    Absence, ClientsOptions, ClientsReport, Error, KeyAction, OpReport, RequestOptions, TransactionReport,
};

impl Cluster {
    /// Starts a put without waiting. It proceeds as virtual time passes; [`Cluster::take_answer`] returns its result.
    pub fn start_put(&mut self, key: &[u8], value: &[u8], options: &RequestOptions) -> Result<OperationId, Error> {
        if value.len() > self.world.config.max_value {
            return Err(LimitError::Value { len: value.len(), max: self.world.config.max_value }.into());
        }
        self.start_op(Key::new(key)?, ClientOp::Put { value: Some(value.into()), expires: None }, options)
    }

    /// Starts a delete without waiting.
    #[doc(hidden)]
    pub fn start_delete(&mut self, key: &[u8], options: &RequestOptions) -> Result<OperationId, Error> {
        self.start_op(Key::new(key)?, ClientOp::Delete, options)
    }

    /// Starts a get without waiting, like [`Cluster::start_put`].
    pub fn start_get(&mut self, key: &[u8], options: &RequestOptions) -> Result<OperationId, Error> {
        self.start_op(Key::new(key)?, ClientOp::Get, options)
    }

    /// Takes the result of a started operation, if it has finished.
    pub fn take_answer(&mut self, id: OperationId) -> Option<Result<OpReport, Error>> {
        self.replies.take(id)
    }

    /// Runs events until a started operation has finished.
    #[doc(hidden)]
    pub fn wait(&mut self, id: OperationId) -> Result<OpReport, Error> {
        self.run_until(|cluster| cluster.take_answer(id).map_or(Poll::Pending, Poll::Ready))
    }

    /// Runs events until the current operations have heard from all their replicas or timed out.
    #[doc(hidden)]
    pub fn finish_operations(&mut self) {
        let running = |cluster: &Cluster| {
            let processes = cluster.world.processes().filter(|(id, _)| cluster.world.is_responsive(*id));
            let operations = processes.flat_map(|(_, process)| process.node.operations());
            operations.filter(|operation| *operation != OperationId::BACKGROUND).collect::<Vec<_>>()
        };

        // Operations that start later are not waited for. Simulated clients would keep starting new ones.
        let newest = running(self).into_iter().max();
        while running(self).into_iter().any(|operation| Some(operation) <= newest) {
            if !self.step_until_stop() {
                break;
            }
        }
    }

    /// Starts simulated clients and returns at once. They run whenever virtual time moves.
    ///
    /// # Errors
    /// E135 without nodes, E401 for a setting out of range, such as more than [`MAX_CLIENTS`](super::MAX_CLIENTS), E131 for
    /// values that are too large, E203 while other clients run.
    #[doc(hidden)]
    pub fn start_clients(&mut self, options: ClientsOptions) -> Result<(), Error> {
        self.workload.start(&mut self.world, &mut self.observers, options)
    }

    /// Lets the simulated clients begin no further request, and plays events until their last one has ended. An interrupt
    /// ends only that wait. Returns false if no clients are running.
    #[doc(hidden)]
    pub fn stop_clients(&mut self) -> bool {
        let were_running = self.workload.is_running();
        self.workload.end_arrivals(&mut self.world);
        // This ends, because each attempt has a timeout and none is repeated.
        while self.workload.is_running() && !self.is_interrupted() {
            self.step_until_stop();
        }
        were_running
    }

    /// Takes the report of the simulated clients, if they have ended since the previous call.
    #[doc(hidden)]
    pub fn take_clients(&mut self) -> Option<ClientsReport> {
        self.workload.take_report()
    }

    /// Returns the simulated clients.
    #[doc(hidden)]
    pub fn workload(&self) -> &WorkloadState {
        &self.workload
    }

    /// Sends a simulated client's next attempt.
    pub(super) fn on_client_turn(&mut self, request: Option<Box<WorkloadRequest>>) {
        let acks = &self.observers.checkers.acks;
        if let Some((attempt, request)) = self.workload.next_attempt(&mut self.world, acks, request) {
            let started =
                request.and_then(|request| self.start_recorded(request.key, request.action, &request.options));
            self.workload.on_started(&mut self.world, &mut self.observers, attempt, started);
        }
        self.workload.end_if_idle(&mut self.world, &mut self.observers);
    }

    /// Starts a request and adds it to the history. The caller must pass the reply to the history too.
    pub(super) fn start_recorded(
        &mut self,
        key: Key,
        action: KeyAction,
        options: &RequestOptions,
    ) -> Result<OperationId, Error> {
        let ticket = self.observers.history.recorder.begin(&key, &action, options.ttl.map(Into::into), self.world.now);
        // The TTL starts when the coordinator gets the request, so the expiry is not known yet.
        let started = self.start_op(key, action.into_op(None), options);
        self.observers.history.on_started(&self.world, ticket, options.via.as_deref(), &started);
        started
    }

    /// Hands an operation to its coordinator, without waiting. The size of its value is not checked.
    pub(crate) fn start_op(&mut self, key: Key, op: ClientOp, options: &RequestOptions) -> Result<OperationId, Error> {
        let id = OperationId(self.world.clients.next_operation);
        let is_write = op.is_write();
        let levels = self.world.config.levels;
        let level = options.level.unwrap_or(if is_write { levels.write } else { levels.read });
        let coordinator = choose_coordinator(&self.world, &key, is_write, level, options.via.as_deref());
        self.observers.history.coordinator = coordinator.as_ref().ok().copied();
        let coordinator = coordinator.and_then(|node| match self.world.nodes.get(&node) {
            Some(host) if host.in_flight >= MAX_IN_FLIGHT => Err(Error::Busy { in_flight: host.in_flight }),
            _ => Ok(node),
        });

        // A wrong name or an empty cluster is the user's mistake, and does not count as a failed operation.
        if let Err(Error::Busy { .. } | Error::DiskFull { .. } | Error::NoQuorum { .. }) = coordinator {
            self.world.clients.counts.issued += 1;
            self.world.clients.counts.failed += 1;
            self.observers.observe(&self.world, Observation::Refused(&op));
        }
        let coordinator = coordinator.map_err(|error| self.world.with_remedy(error, None))?;

        self.world.clients.next_operation += 1;
        self.world.clients.counts.issued += 1;

        let epoch =
            self.world.process(coordinator).map(|process| process.replica().topology_epoch()).unwrap_or_default();
        let timeout = op.timeout(self.world.config.timeout);
        let request =
            ClientRequest { key, op, level, cache: options.cache, deadline: self.world.monotonic().plus(timeout) };
        let client =
            PendingClient { coordinator, request, ttl: options.ttl.map(Into::into), started: self.world.now, epoch };
        self.observers.observe(&self.world, Observation::Requested { id, client: &client });
        self.world.clients.open.insert(id, Box::new(client));
        if let Some(host) = self.world.nodes.get_mut(&coordinator) {
            host.in_flight += 1;
        }

        if self.world.faults.is_paused(coordinator) {
            // The coordinator gets the request when it resumes, unless the client has given up by then.
            self.world.defer(SimEvent::ClientRequest { node: coordinator, operation: id }, &mut self.observers);
            self.world.queue.schedule(self.world.now.plus(timeout), SimEvent::ClientTimeout(id));
        } else {
            self.on_client_request(id);
        }

        // A coordinator can refuse a request at once. The caller then gets the error instead of an id.
        self.replies.take_error(id).map_or(Ok(id), Err)
    }

    /// Gives a request to its coordinator, unless the client has given up.
    pub(super) fn on_client_request(&mut self, id: OperationId) {
        let Some(coordinator) = self.world.clients.open.get(&id).map(|client| client.coordinator) else { return };
        let now = self.world.now_at(coordinator);

        let Some(client) = self.world.clients.open.get_mut(&id) else { return };
        // The TTL counts from now, by the coordinator's clock, which may be skewed.
        if let Some(ttl) = client.ttl
            && let ClientOp::Put { expires, .. } | ClientOp::Change { expires, .. } = &mut client.request.op
        {
            *expires = Some(now.plus(ttl));
        }

        let request = client.request.clone();
        if self.with_node(coordinator, |node, now| node.request(now, id, request)).is_none() {
            self.finish(id, Err(Error::NoNodes));
        }
    }

    /// Passes a coordinator's answer to its client.
    pub(super) fn on_outcome(&mut self, node: NodeId, answer: &ClientAnswer) {
        self.observers.observe(&self.world, Observation::Decided { node, answer });
        // The client may have given up already.
        let Some(client) = self.world.clients.open.get(&answer.operation) else { return };
        let started = client.started;

        let report = match &answer.outcome {
            Ok(Outcome::Stored { .. }) => write_report(&self.world, node, answer, started),
            Ok(Outcome::Found { .. }) => {
                // A conflict is reported only once, so it must go to a report that a person sees.
                let is_seen = !self.workload.waits_for(answer.operation);
                Ok(read_report(&self.world, &mut self.observers.checkers.acks, node, answer, started, is_seen))
            }
            failed => {
                let attempt = if answer.is_write { ReadOrWrite::Write } else { ReadOrWrite::Read };
                let facts = CoordinatorFacts { world: &self.world, changes: &self.changes, coordinator: node };
                Err(outcome::error(failed, attempt, node, &facts))
            }
        };
        self.finish(answer.operation, report);
    }

    /// Passes the end of a transaction, or of a request that could not get past an intent, to its client.
    pub(super) fn on_conclusion(&mut self, node: NodeId, id: OperationId, conclusion: Conclusion) {
        let Some(client) = self.world.clients.open.get(&id) else { return };
        let took = self.world.now.duration_since(client.started);
        let facts = CoordinatorFacts { world: &self.world, changes: &self.changes, coordinator: node };
        let report = conclusion.map(|values| OpReport::Committed(TransactionReport { values, took }));
        self.finish(id, report.map_err(|error| outcome::transaction_error(error, node, &facts)));
    }

    /// Ends an operation whose coordinator has not replied by the deadline. Its effect is unknown.
    pub(super) fn on_client_timeout(&mut self, id: OperationId) {
        if let Some(error) = timeout_error(&self.world, id) {
            self.finish(id, Err(error));
        }
    }

    /// Counts and records an answer, and delivers it to the client.
    fn finish(&mut self, id: OperationId, answer: Result<OpReport, Error>) {
        let Some(client) = self.world.clients.open.remove(&id) else { return };
        let answer = answer.map_err(|error| self.world.with_remedy(error, Some(client.coordinator)));
        let took = self.world.now.since(client.started);
        if let Some(host) = self.world.nodes.get_mut(&client.coordinator) {
            // The host may be a later one with the same id.
            host.in_flight = host.in_flight.saturating_sub(1);
        }

        let counts = &mut self.world.clients.counts;
        match OpStatus::of(&answer) {
            OpStatus::Ok => counts.ok += 1,
            OpStatus::Indeterminate => counts.indeterminate += 1,
            OpStatus::Failed => counts.failed += 1,
        }
        self.observers.observe(&self.world, Observation::Answered { id, client: &client, answer: &answer });

        if !self.workload.on_answer(&mut self.world, &mut self.observers, id, &answer, took) {
            self.replies.insert(&self.world, &mut self.observers.history, id, answer);
        }

        // This may have been the last client of a node that has left the ring.
        self.finish_retirement();
    }
}

/// Returns the node named by `via`, or else the first replica in the preference list that serves. A replica that is
/// known to hang comes last.
fn choose_coordinator(
    world: &World,
    key: &Key,
    is_write: bool,
    level: Level,
    via: Option<&str>,
) -> Result<NodeId, Error> {
    if is_write {
        world.check_room()?;
    }
    if let Some(label) = via {
        return world.find_coordinator(label);
    }

    let replicas = world.topology.replicas(key.token()).as_slice();
    let serving = || replicas.iter().filter(|id| world.nodes.get(id).is_some_and(|host| host.is_serving()));
    match serving().find(|id| !world.is_known_to_hang(**id)).or_else(|| serving().next()) {
        Some(first) => Ok(*first),
        None if replicas.is_empty() => Err(Error::NoNodes),
        None => {
            let missing =
                replicas.iter().map(|&id| (world.label(id), why_silent(world, id, None).unwrap_or(Absence::Down)));
            let needed = level.need(replicas.len());
            Err(Error::NoQuorum { is_write, needed, reachable: 0, missing: missing.collect(), remedy: None })
        }
    }
}
