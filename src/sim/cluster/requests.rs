//! The client's side of an operation: choosing a coordinator, and turning its outcome into a report or an error.

use std::collections::BTreeMap;
use std::task::Poll;

use kvsim_core::error::outcome::{self, NodeFacts, ReadOrWrite};
use kvsim_core::node::{ClientAnswer, ClientOp, ClientRequest};
use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::protocol::operation::Outcome;
use kvsim_core::protocol::transaction::Conclusion;
use kvsim_core::types::{Entry, Key, Level, LimitError, NodeId, Time};

use super::Cluster;
use super::change::ChangeLog;
use super::check::ack_history::{loss_reports, write_summary};
use super::world::World;
use super::world::clients::PendingClient;
use super::world::event::SimEvent;
use super::world::observation::{Observation, Sink};
use crate::api::stats::OpStatus;
use crate::api::{Absence, Error, MissedWrite, OpReport, ReadReport, RequestOptions, TransactionReport, WriteReport};

/// The number of operations that may wait for one coordinator at once. It bounds memory.
pub const MAX_IN_FLIGHT: usize = 4_096;

impl Cluster {
    /// Writes a value and waits for the answer.
    pub fn put(&mut self, key: &[u8], value: &[u8], options: &RequestOptions) -> Result<WriteReport, Error> {
        let id = self.start_put(key, value, options)?;
        self.wait_for_write(id)
    }

    /// Deletes a key and waits for the answer. A read at the same level goes first, to set [`WriteReport::existed`].
    pub fn delete(&mut self, key: &[u8], options: &RequestOptions) -> Result<WriteReport, Error> {
        let id = self.start_delete(key, options)?;
        self.wait_for_write(id)
    }

    /// Reads a key and waits for the answer.
    pub fn get(&mut self, key: &[u8], options: &RequestOptions) -> Result<ReadReport, Error> {
        let id = self.start_get(key, options)?;
        let OpReport::Read(report) = self.wait(id)? else { unreachable!("a get ends with a read report") };
        Ok(report)
    }

    /// Starts a put without waiting. It proceeds while virtual time moves; [`Cluster::take_answer`] has its result.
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

    /// Takes the answer of a started operation, if it has one.
    pub fn take_answer(&mut self, id: OperationId) -> Option<Result<OpReport, Error>> {
        self.answers.remove(&id).map(|answer| *answer)
    }

    /// Takes the answers of all operations that have ended.
    #[doc(hidden)]
    pub fn take_answers(&mut self) -> BTreeMap<OperationId, Result<OpReport, Error>> {
        std::mem::take(&mut self.answers).into_iter().map(|(id, answer)| (id, *answer)).collect()
    }

    /// Plays events until a started operation has its answer.
    #[doc(hidden)]
    pub fn wait(&mut self, id: OperationId) -> Result<OpReport, Error> {
        self.run_until(|cluster| cluster.take_answer(id).map_or(Poll::Pending, Poll::Ready))
    }

    /// Plays events until the operations so far have heard from all their replicas, or have timed out.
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

    fn wait_for_write(&mut self, id: OperationId) -> Result<WriteReport, Error> {
        let OpReport::Written(report) = self.wait(id)? else { unreachable!("a write ends with a write report") };
        Ok(report)
    }

    /// Starts an operation without waiting. The size of its value is not checked.
    pub(crate) fn start_op(&mut self, key: Key, op: ClientOp, options: &RequestOptions) -> Result<OperationId, Error> {
        let id = OperationId(self.world.clients.next_operation);
        self.admit(id, key, op, options)?;
        Ok(id)
    }

    /// Hands an operation to its coordinator. Returns an error if it fails before anything is sent.
    fn admit(&mut self, id: OperationId, key: Key, op: ClientOp, options: &RequestOptions) -> Result<(), Error> {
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
        let client = PendingClient { coordinator, request, ttl: options.ttl, started: self.world.now, epoch };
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
        let has_failed = self.answers.get(&id).is_some_and(|answer| answer.is_err());
        if has_failed && let Some(Err(error)) = self.take_answer(id) {
            return Err(error);
        }
        Ok(())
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
            Ok(Outcome::Stored { version, acks, newer }) => {
                let replicas = answer.planned.replicas.as_slice();
                let silent = replicas.iter().copied().filter(|id| !acks.contains(*id));
                // A replica of which nothing is known to be wrong may just be late.
                let unreachable = silent.filter_map(|id| {
                    let why = why_silent(&self.world, id, Some(node)).or_else(|| self.world.wal_absence(id))?;
                    Some((self.world.label(id), why))
                });
                let report = WriteReport {
                    replicas: self.world.labels_of(replicas),
                    acks: self.world.labels_of(acks.as_slice()),
                    unreachable: unreachable.collect(),
                    needed: usize::from(answer.planned.needed),
                    newer: *newer,
                    existed: answer.existed,
                    hinted: self.world.labels_of(answer.hinted.as_slice()),
                    took: self.world.now.since(started),
                    ..WriteReport::new(&answer.key, *version)
                };
                report.with_effect(&answer.key, answer.effect.clone()).map(OpReport::Written)
            }
            Ok(Outcome::Found { .. }) => self.read_report(node, answer, started).ok_or(Error::NoNodes),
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
        let took = self.world.now.since(client.started);
        let facts = CoordinatorFacts { world: &self.world, changes: &self.changes, coordinator: node };
        let report = conclusion.map(|values| OpReport::Committed(TransactionReport { values, took }));
        self.finish(id, report.map_err(|error| outcome::transaction_error(error, node, &facts)));
    }

    fn read_report(&mut self, node: NodeId, answer: &ClientAnswer, started: Time) -> Option<OpReport> {
        let Ok(Outcome::Found { entry, acks, repaired }) = &answer.outcome else { return None };
        let key = &answer.key;
        let entry = entry.as_ref();
        let version = entry.map(|entry| entry.version);

        // A conflict is reported only once, so it must go to a report that a person sees.
        let is_seen = !self.workload.waits_for(answer.operation);
        let mut lost = Vec::new();
        if is_seen
            && answer.versions_seen > 1
            && let Some(winner) = version
        {
            lost = self.observers.checkers.acks.report_conflicts(Some((key, winner)));
        }

        let value = entry.and_then(|entry| entry.visible(self.world.now_at(node))).cloned();

        let missed = self.observers.checkers.acks.missed(key, (version, value.is_some()), started);
        let is_recovered = || self.observers.checkers.acks.newest(key).is_some_and(|write| write.guarantee.is_none());
        let missed = missed.map(|write| MissedWrite {
            write: write_summary(&self.world, &write),
            before: (!is_recovered()).then(|| started.since(write.acknowledged)),
        });

        Some(OpReport::Read(ReadReport {
            key: key.bytes().to_vec(),
            value,
            replicas: self.world.labels_of(answer.planned.replicas.as_slice()),
            acks: self.world.labels_of(acks.as_slice()),
            needed: usize::from(answer.planned.needed),
            version: entry.and_then(Entry::written_at),
            expires: entry.and_then(|entry| entry.expires),
            ttl: entry.and_then(|entry| entry.ttl(self.world.now_at(node))),
            repaired: self.world.labels_of(repaired.as_slice()),
            missed,
            lost: loss_reports(&self.world, lost.iter()),
            took: self.world.now.since(started),
        }))
    }

    /// Ends an operation whose coordinator has not answered by the deadline. Its effect is unknown.
    pub(super) fn on_client_timeout(&mut self, id: OperationId) {
        let Some(client) = self.world.clients.open.get(&id) else { return };
        let is_paused = self.world.faults.is_paused(client.coordinator);
        if !is_paused
            && let Some(process) = self.world.process(client.coordinator)
            && process.node.owes_answer(id)
        {
            // The coordinator has resumed, and answers at the deadline itself.
            return;
        }

        let why = if is_paused { Absence::CoordinatorPaused } else { Absence::CoordinatorDied };
        let needed = client.request.level.need(self.world.topology.replicas(client.request.key.token()).len());
        let missing = vec![(self.world.label(client.coordinator), why)];
        let error = match client.request.op {
            ref op if !op.is_write() => Error::ReadTimeout { needed, acks: Vec::new(), missing, remedy: None },
            ClientOp::Transaction(_) => Error::CommitUnknown { missing },
            _ => Error::WriteTimeout { needed, acks: Vec::new(), missing, remedy: None },
        };
        self.finish(id, Err(error));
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

        if !self.on_workload_answer(id, &answer, took) {
            self.keep_answer(id, answer);
        }

        // This may have been the last client of a node that has left the ring.
        self.finish_retirement();
    }
}

/// Adds the simulator's knowledge of the nodes to the errors of one coordinator.
struct CoordinatorFacts<'a> {
    world: &'a World,
    changes: &'a ChangeLog,
    coordinator: NodeId,
}

impl NodeFacts for CoordinatorFacts<'_> {
    fn name(&self, node: NodeId) -> String {
        self.world.label(node)
    }

    fn is_alive(&self, node: NodeId) -> bool {
        self.world.is_believed_alive(self.coordinator, node)
    }

    fn why(&self, node: NodeId, known: Absence) -> Absence {
        let began = self.world.now.minus(self.world.config.timeout);
        let is_overloaded = known == Absence::NoAnswer && self.world.was_overloaded(node, began);
        why_silent(self.world, node, Some(self.coordinator)).unwrap_or(if is_overloaded {
            Absence::Overloaded
        } else {
            known
        })
    }

    fn is_recovering(&self, node: NodeId) -> bool {
        self.world.is_recovering(node)
    }

    fn restore_remedy(&self, recovering: &[NodeId]) -> Option<String> {
        Some(self.changes.restore_remedy(self.world, recovering, self.coordinator))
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

/// Returns the true reason why a node does not answer a coordinator, if a fault is to blame.
fn why_silent(world: &World, id: NodeId, coordinator: Option<NodeId>) -> Option<Absence> {
    let cut_off = coordinator.filter(|from| world.are_partitioned(*from, id));
    match world.nodes.get(&id) {
        Some(host) if host.process.is_none() => Some(Absence::Down),
        Some(host) if !host.is_serving() => Some(Absence::Starting),
        Some(_) if world.faults.is_paused(id) => Some(Absence::Paused),
        _ => cut_off.map(|from| Absence::PartitionedFrom(world.label(from))),
    }
}
