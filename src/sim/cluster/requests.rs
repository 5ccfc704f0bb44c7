//! The client side of an operation: chooses a coordinator, registers the request and delivers the
//! reply.
//!
//! `admit` begins an operation. `finish` ends it, usually from `on_outcome`, `on_conclusion` or
//! `on_client_timeout`. The reply then goes to the simulated client that sent the request, or
//! waits until the *caller*, the code that uses the cluster, takes it with [`Clients::poll`].

mod report;

use std::collections::BTreeMap;

use kvsim_core::error::outcome::{self, ReadOrWrite};
use kvsim_core::node::{ClientAnswer, ClientOp, ClientRequest};
use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::protocol::operation::Outcome;
use kvsim_core::protocol::transaction::Conclusion;
use kvsim_core::types::{Key, Level, NodeId};

use self::report::{CoordinatorFacts, read_report, timeout_error, why_silent, write_report};
use super::observers::Observers;
use super::replies::Replies;
use super::workload::WorkloadState;
use crate::api::stats::OpStatus;
use crate::api::{
    Absence, ClientsReport, ClientsSample, Error, OpReport, RequestOptions, TransactionReport,
};
use crate::world::World;
use crate::world::clients::{MAX_IN_FLIGHT, PendingClient};
use crate::world::event::SimEvent;
use crate::world::observation::{Observation, Sink};

/// The caller's requests and the simulated clients. It cannot call a node or run events.
#[derive(Debug)]
pub struct Clients<'a> {
    pub(super) world: &'a mut World,
    pub(super) observers: &'a mut Observers,
    pub(super) replies: &'a mut Replies,
    pub(super) workload: &'a mut WorkloadState,
}

impl Clients<'_> {
    /// Chooses the coordinator of an operation and registers its client. Returns the operation's
    /// id, and true if the coordinator is paused, in which case the request waits for it.
    pub(super) fn admit(
        &mut self,
        key: Key,
        op: ClientOp,
        options: &RequestOptions,
    ) -> Result<(OperationId, bool), Error> {
        let levels = self.world.config.levels;
        let default_level = if op.is_write() { levels.write } else { levels.read };
        let level = options.level.unwrap_or(default_level);
        let coordinator = self.route(&key, &op, level, options.via.as_deref())?;

        if level != Level::Quorum && matches!(op, ClientOp::Put { .. } | ClientOp::Delete) {
            let replicas = self.world.topology.replicas(key.token()).len();
            self.world.clients.has_weak_write |= !level.is_majority_of(replicas);
        }

        // Register the client.
        let id = OperationId(self.world.clients.next_operation);
        self.world.clients.next_operation += 1;
        self.world.clients.counts.issued += 1;

        let epoch = match self.world.hosts.process(coordinator) {
            Some(process) => process.replica().topology_epoch(),
            None => Default::default(),
        };
        let timeout = op.timeout(self.world.config.timeout);
        let request = ClientRequest {
            key,
            op,
            level,
            cache: options.cache,
            deadline: self.world.monotonic() + timeout,
        };
        let client = PendingClient {
            coordinator,
            request,
            ttl: options.ttl.map(Into::into),
            started: self.world.now,
            epoch,
            sources: Vec::new(),
        };
        self.observers.observe(self.world, Observation::Requested { id, client: &client });
        self.world.clients.open.insert(id, Box::new(client));
        self.world.hosts.add_client(coordinator);

        let is_paused = self.world.faults.is_paused(coordinator);
        if is_paused {
            // The coordinator gets the request when it resumes, unless the client has given up by
            // then.
            self.world.defer(
                SimEvent::ClientRequest { node: coordinator, operation: id },
                self.observers,
            );
            self.world.queue.schedule(self.world.now + timeout, SimEvent::ClientTimeout(id));
        }
        Ok((id, is_paused))
    }

    /// Returns the coordinator of an operation. If no node can take it, counts it as failed.
    fn route(
        &mut self,
        key: &Key,
        op: &ClientOp,
        level: Level,
        via: Option<&str>,
    ) -> Result<NodeId, Error> {
        let choice = choose_coordinator(self.world, key, op.is_write(), level, via);
        // The history names the coordinator even if it is too busy to take the request.
        self.observers.history.coordinator = choice.as_ref().ok().copied();
        let result = choice.and_then(|node| check_not_busy(self.world, node));

        // A wrong name or an empty cluster is the user's mistake, and does not count as a failed
        // operation.
        if let Err(Error::Busy { .. } | Error::DiskFull { .. } | Error::NoQuorum { .. }) = result {
            self.world.clients.counts.issued += 1;
            self.world.clients.counts.failed += 1;
            self.observers.observe(self.world, Observation::Refused(op));
        }
        result
    }

    /// Passes a coordinator's answer to its client. Returns false if the client has given up.
    pub(super) fn on_outcome(&mut self, node: NodeId, answer: &ClientAnswer) -> bool {
        self.observers.observe(self.world, Observation::Decided { node, answer });
        let Some(client) = self.world.clients.open.get(&answer.operation) else { return false };

        let report = match &answer.outcome {
            Ok(Outcome::Stored { .. }) => write_report(self.world, node, answer, client.started),
            Ok(Outcome::Found { .. }) => {
                // A write conflict is reported only once, so it must not go to a simulated client,
                // whose report no person sees.
                let is_seen = !self.workload.waits_for(answer.operation);
                Ok(read_report(
                    self.world,
                    &mut self.observers.checkers.acks,
                    node,
                    answer,
                    client,
                    is_seen,
                ))
            }
            failure => {
                let attempt = if answer.is_write { ReadOrWrite::Write } else { ReadOrWrite::Read };
                let facts = CoordinatorFacts { world: self.world, coordinator: node };
                Err(outcome::error(failure, attempt, node, &facts))
            }
        };
        self.finish(answer.operation, report)
    }

    /// Like `on_outcome`, for a transaction, or for a request that failed because of an *intent*
    /// (the uncommitted write of a transaction) on its key.
    pub(super) fn on_conclusion(
        &mut self,
        node: NodeId,
        id: OperationId,
        conclusion: Conclusion,
    ) -> bool {
        let Some(client) = self.world.clients.open.get(&id) else { return false };
        let took = self.world.now.duration_since(client.started);
        let facts = CoordinatorFacts { world: self.world, coordinator: node };
        let report = match conclusion {
            Ok(values) => Ok(OpReport::Committed(TransactionReport { values, took })),
            Err(error) => Err(outcome::transaction_error(error, node, &facts)),
        };
        self.finish(id, report)
    }

    /// Ends an operation whose coordinator has not replied by the deadline. Its effect is unknown.
    /// Returns false if it has ended already, or if the coordinator has resumed and will answer.
    pub(super) fn on_client_timeout(&mut self, id: OperationId) -> bool {
        let Some(error) = timeout_error(self.world, id) else { return false };
        self.finish(id, Err(error))
    }

    /// Counts and records an answer, and delivers it to the client. Returns false if the client has
    /// given up.
    pub(super) fn finish(&mut self, id: OperationId, answer: Result<OpReport, Error>) -> bool {
        let Some(client) = self.world.clients.open.remove(&id) else { return false };
        let took = self.world.now.since(client.started);
        self.world.hosts.remove_client(client.coordinator);

        let counts = &mut self.world.clients.counts;
        match OpStatus::from_result(&answer) {
            OpStatus::Ok => counts.ok += 1,
            OpStatus::Indeterminate => counts.indeterminate += 1,
            OpStatus::Failed => counts.failed += 1,
        }
        self.observers
            .observe(self.world, Observation::Answered { id, client: &client, answer: &answer });

        // An answer that no simulated client takes belongs to the caller.
        if !self.workload.on_answer(self.world, self.observers, id, &answer, took) {
            self.replies.insert(self.world, &mut self.observers.history, id, answer);
        }
        true
    }

    /// Takes the reply to a request, if it has arrived.
    pub fn poll(&mut self, id: OperationId) -> Option<Result<OpReport, Error>> {
        let answer = self.replies.take(id)?;
        self.observers.history.on_answer(id, &answer, self.world.now);
        Some(answer)
    }

    /// Takes the results of all finished operations.
    pub fn take_answers(&mut self) -> BTreeMap<OperationId, Result<OpReport, Error>> {
        self.replies.take_all()
    }

    /// Takes the report of the simulated clients, if they have ended since the previous call.
    pub fn take_report(&mut self) -> Option<ClientsReport> {
        self.workload.take_report()
    }

    /// Returns what the simulated clients have seen since the previous call, or `None` if none
    /// ran. This does not affect the run.
    pub fn take_sample(&mut self) -> Option<ClientsSample> {
        self.workload.take_sample(self.world.now)
    }

    /// Marks the start of an `advance`, for [`WorkloadState::last_advance`]. This does not affect
    /// the run.
    pub fn begin_advance(&mut self) {
        self.workload.begin_advance(self.world.now);
    }

    /// Marks the end of that `advance`.
    pub fn end_advance(&mut self) {
        self.workload.end_advance(self.world.now);
    }
}

/// Returns the node named by `via`, or else the first replica in the preference list that accepts
/// requests. A replica that is [known to hang](World::is_known_to_hang) is the last resort.
fn choose_coordinator(
    world: &World,
    key: &Key,
    is_write: bool,
    level: Level,
    via: Option<&str>,
) -> Result<NodeId, Error> {
    if is_write {
        world.hosts.check_disk_space()?;
    }
    if let Some(name) = via {
        return world.hosts.find_coordinator(name);
    }

    let replicas = world.topology.replicas(key.token()).as_slice();
    if replicas.is_empty() {
        return Err(Error::NoNodes);
    }

    let mut first_hanging = None;
    for &id in replicas {
        if !world.hosts.get(id).is_some_and(|host| host.is_serving()) {
            continue;
        }
        if !world.is_known_to_hang(id) {
            return Ok(id);
        }
        first_hanging.get_or_insert(id);
    }
    if let Some(id) = first_hanging {
        return Ok(id);
    }

    let missing = replicas
        .iter()
        .map(|&id| (world.hosts.name(id), why_silent(world, id, None).unwrap_or(Absence::Down)))
        .collect();
    let needed = level.need(replicas.len());
    Err(Error::NoQuorum { is_write, needed, reachable: 0, missing })
}

/// Returns `node`, unless it already coordinates [`MAX_IN_FLIGHT`] operations.
fn check_not_busy(world: &World, node: NodeId) -> Result<NodeId, Error> {
    match world.hosts.get(node) {
        Some(host) if host.in_flight >= MAX_IN_FLIGHT => {
            Err(Error::Busy { in_flight: host.in_flight })
        }
        _ => Ok(node),
    }
}
