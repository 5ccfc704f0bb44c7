//! The client's side: requests in, answers and errors out.

mod reports;

use std::collections::BTreeMap;
use std::sync::Arc;

use super::ack_history::AckedWrite;
use super::event::SimEvent;
use super::host::HostProcess;
use super::metrics::{Metrics, OpStatus, OperationKind};
use super::probes::Probe;
use super::recorder::Recorder;
use super::report::{OpReport, OperationCounts, ReadReport, WriteReport};
use super::shortfall::{CoordinatorFacts, DOWN};
use super::{Cluster, NodeId, OperationId, RequestOptions};
use crate::error::Error;
use crate::error::outcome::{self, ReadOrWrite};
use crate::node::{self, ClientOp, ClientRequest};
use crate::protocol::hints::HintCounts;
use crate::protocol::operation::{NodeList, Outcome};
use crate::sim::trace::TraceEvent;
use crate::types::{Entry, Epoch, Key, Level, LimitError, Time, Version};

/// Clients that wait, and answers that wait for them.
#[derive(Debug, Default)]
pub(super) struct PendingClients {
    open: BTreeMap<OperationId, Box<PendingClient>>,
    answers: BTreeMap<OperationId, Result<OpReport, Error>>,
    counts: OperationCounts,
    pub(super) metrics: Metrics,
    /// The accounts of hints that nodes kept which are gone.
    pub(super) hints_of_gone: HintCounts,
    next_operation: u64,
}

/// Somebody who has asked.
#[derive(Debug)]
struct PendingClient {
    coordinator: NodeId,
    key: Key,
    wish: ClientIntent,
    level: Level,
    started: Time,
    /// The epoch of its coordinator then.
    epoch: Epoch,
    deadline: Time,
}

#[derive(Clone, Debug)]
enum ClientIntent {
    Put {
        value: Arc<[u8]>,
        expires: Option<PutExpiry>,
    },
    Delete {
        /// Whether to tell if there was a value.
        asks: bool,
    },
    Get,
}

/// When a value goes.
#[derive(Clone, Copy, Debug)]
enum PutExpiry {
    /// So long after the put has come to its coordinator.
    After(Time),
    At(Time),
}

impl PutExpiry {
    /// Returns the moment, for a put that has come to its coordinator at the time `asked`.
    fn after(self, asked: Time) -> Time {
        match self {
            PutExpiry::After(ttl) => asked.plus(ttl),
            PutExpiry::At(at) => at,
        }
    }
}

impl PendingClients {
    /// The accounts of operations (STAT-1).
    pub(super) fn counts(&self) -> OperationCounts {
        OperationCounts { in_flight: self.open.len() as u64, ..self.counts }
    }

    /// A replica took what a read wrote back to it.
    pub(super) fn wrote_back(&mut self) {
        self.metrics.read_repairs += 1;
    }

    /// Counts an operation that was refused before it began.
    fn refused(&mut self, kind: OperationKind) {
        self.counts.issued += 1;
        self.counts.failed += 1;
        self.metrics.ended(None, kind, OpStatus::Failed, Time(0));
    }

    /// Whether `node` coordinates an operation that waits for its answer.
    pub(super) fn has_coordinator(&self, node: NodeId) -> bool {
        self.open.values().any(|client| client.coordinator == node)
    }

    /// The operations whose client waits for `node`, with their deadlines.
    pub(super) fn of_coordinator(&self, node: NodeId) -> Vec<(OperationId, Time)> {
        let waiting = self.open.iter().filter(|(_, client)| client.coordinator == node);
        waiting.map(|(id, client)| (*id, client.deadline)).collect()
    }
}

impl Cluster {
    /// Writes and waits for the answer.
    pub fn put(&mut self, key: &[u8], value: &[u8], options: &RequestOptions) -> Result<WriteReport, Error> {
        let id = self.start_put(key, value, options)?;
        self.wait_for_write(id)
    }

    /// Deletes and waits for the answer. `WriteReport::existed` says whether a value was there: a read at the same
    /// level goes first.
    pub fn delete(&mut self, key: &[u8], options: &RequestOptions) -> Result<WriteReport, Error> {
        let id = self.start_delete(key, options)?;
        self.wait_for_write(id)
    }

    /// Reads and waits for the answer.
    pub fn get(&mut self, key: &[u8], options: &RequestOptions) -> Result<ReadReport, Error> {
        let id = self.start_get(key, options)?;
        match self.wait(id)? {
            OpReport::Read(report) => Ok(report),
            OpReport::Written(_) => unreachable!("a get is answered by what was read"),
        }
    }

    /// Starts a put without waiting.
    pub fn start_put(&mut self, key: &[u8], value: &[u8], options: &RequestOptions) -> Result<OperationId, Error> {
        let max = self.simulation.config.max_value;
        if value.len() > max {
            return Err(LimitError::Value { len: value.len(), max }.into());
        }
        let expires = options.ttl.map(PutExpiry::After);
        self.start(Key::new(key)?, ClientIntent::Put { value: Arc::from(value), expires }, options)
    }

    /// Starts a delete without waiting.
    pub fn start_delete(&mut self, key: &[u8], options: &RequestOptions) -> Result<OperationId, Error> {
        self.start(Key::new(key)?, ClientIntent::Delete { asks: true }, options)
    }

    /// Starts a get without waiting.
    pub fn start_get(&mut self, key: &[u8], options: &RequestOptions) -> Result<OperationId, Error> {
        self.start(Key::new(key)?, ClientIntent::Get, options)
    }

    /// Starts a put of what expires `at` a moment of virtual time, or, of nothing, a delete that asks not what was there.
    pub(crate) fn start_put_until(
        &mut self,
        key: &Key,
        value: Option<&crate::types::Value>,
        at: Option<Time>,
    ) -> Result<OperationId, Error> {
        let wish = match value {
            Some(value) => ClientIntent::Put { value: Arc::clone(value), expires: at.map(PutExpiry::At) },
            None => ClientIntent::Delete { asks: false },
        };
        self.start(key.clone(), wish, &RequestOptions::default())
    }

    /// The answer of an operation that was started, once it is there.
    pub fn take_answer(&mut self, id: OperationId) -> Option<Result<OpReport, Error>> {
        self.clients.answers.remove(&id)
    }

    /// The answers that are there of some operations.
    pub fn take_answers(&mut self, of: impl Fn(OperationId) -> bool) -> BTreeMap<OperationId, Result<OpReport, Error>> {
        self.clients.answers.extract_if(.., |id, _| of(*id)).collect()
    }

    /// Plays events until an operation that was started has its answer.
    pub(crate) fn wait(&mut self, id: OperationId) -> Result<OpReport, Error> {
        loop {
            if let Some(answer) = self.take_answer(id) {
                return answer;
            }
            assert!(self.step(), "an operation without an answer has a timer in the queue");
        }
    }

    fn wait_for_write(&mut self, id: OperationId) -> Result<WriteReport, Error> {
        match self.wait(id)? {
            OpReport::Written(report) => Ok(report),
            OpReport::Read(_) => unreachable!("a put is answered by what was written"),
        }
    }

    fn start(&mut self, key: Key, wish: ClientIntent, options: &RequestOptions) -> Result<OperationId, Error> {
        let id = OperationId(self.clients.next_operation);
        self.with_branch(|branch, _| branch.on_request(id, &key));
        let started = self.admit(key, wish, options);
        started.inspect_err(|error| self.with_branch(|branch, simulation| branch.on_error(id, error, simulation.now)))
    }

    fn admit(&mut self, key: Key, wish: ClientIntent, options: &RequestOptions) -> Result<OperationId, Error> {
        let levels = self.simulation.config.levels;
        let level = options.level.unwrap_or(if matches!(wish, ClientIntent::Get) { levels.read } else { levels.write });
        let in_flight = self.clients.open.len();
        let admitted = match wish {
            _ if in_flight >= MAX_IN_FLIGHT => Err(Error::Busy { in_flight }),
            ClientIntent::Get => Ok(()),
            ClientIntent::Put { .. } | ClientIntent::Delete { .. } => self.check_room(),
        };
        if admitted.is_err() {
            self.clients.refused(wish.kind());
            self.record(Recorder::on_refused);
        }
        admitted?;
        let coordinator = match &options.via {
            Some(label) => self.named_coordinator(label)?,
            None => self.first_coordinator(&key, level, wish.kind())?,
        };
        let id = OperationId(self.clients.next_operation);
        self.clients.next_operation += 1;
        self.clients.counts.issued += 1;
        let what = wish.name();
        self.note(TraceEvent {
            node: Some(coordinator),
            what,
            key: Some(key.clone()),
            number: id.0,
            ..self.event("start")
        });
        let value = if let ClientIntent::Put { value, .. } = &wish { Some(value) } else { None };
        self.record(|recorder, simulation| recorder.on_start(simulation, id, coordinator, (what, &key, value), level));
        let deadline = self.simulation.now.plus(self.simulation.config.timeout);
        let epoch = self.process(coordinator).map(|process| process.replica().topology_epoch()).unwrap_or_default();
        let is_foreign = options.via.is_some() && !self.topology.is_replica(coordinator, key.token());
        self.checkers.hit(Probe::ForeignCoordinator, u64::from(is_foreign));
        let client = PendingClient { coordinator, key, wish, level, started: self.simulation.now, epoch, deadline };
        self.checkers.on_request(&self.simulation, id, &client.key, client.level);
        self.clients.open.insert(id, Box::new(client));
        self.ask(id, coordinator, deadline);
        // What cannot even begin is answered at once: nothing was sent.
        let refused = self.clients.answers.get(&id).is_some_and(Result::is_err);
        match refused.then(|| self.clients.answers.remove(&id)).flatten() {
            Some(Err(error)) => Err(error),
            _ => Ok(id),
        }
    }

    /// The client's wish comes to its coordinator. One that stands still finds it when it goes on; if that is too late,
    /// the client has given up.
    fn ask(&mut self, operation: OperationId, node: NodeId, deadline: Time) {
        let asked = SimEvent::ClientRequest { node, operation };
        if self.has_to_wait(&asked) {
            self.keep_waiting(asked);
            self.queue.schedule(deadline, SimEvent::ClientTimeout(operation));
        } else {
            self.on_asked(operation);
        }
    }

    /// Starts what a client wants, unless it has given up.
    pub(super) fn on_asked(&mut self, id: OperationId) {
        let Some(client) = self.clients.open.get_mut(&id) else { return };
        let now = self.simulation.clients_now_at(client.coordinator);
        let op = match &mut client.wish {
            ClientIntent::Put { value, expires } => {
                *expires = expires.map(|expires| PutExpiry::At(expires.after(now)));
                ClientOp::Put { value: Some(Arc::clone(value)), expires: expires.map(|expires| expires.after(now)) }
            }
            ClientIntent::Delete { asks: false } => ClientOp::Put { value: None, expires: None },
            ClientIntent::Delete { asks: true } => ClientOp::Delete,
            ClientIntent::Get => ClientOp::Get,
        };
        let (key, level, deadline, node) = (client.key.clone(), client.level, client.deadline, client.coordinator);
        let request =
            ClientRequest { key, op, level, deadline: self.monotonic().plus(deadline.since(self.simulation.now)) };
        if self.with_node(node, |node, now| node.request(now, id, request)).is_none() {
            self.finish(id, Err(Error::NoNodes));
        }
    }

    /// The first replica in preference order whose process is up.
    fn first_coordinator(&mut self, key: &Key, level: Level, kind: OperationKind) -> Result<NodeId, Error> {
        let replicas = *self.simulation.topology.replicas(key.token());
        if replicas.is_empty() {
            return Err(Error::NoNodes);
        }
        let serving = |node: &NodeId| self.simulation.nodes.get(node).is_some_and(|node| node.is_serving());
        if let Some(first) = replicas.as_slice().iter().copied().find(serving) {
            return Ok(first);
        }
        self.clients.refused(kind);
        self.record(Recorder::on_refused);
        let missing = replicas
            .as_slice()
            .iter()
            .map(|node| (self.label(*node), self.silence(*node, None, DOWN.into())))
            .collect();
        Err(Error::NoQuorum {
            is_write: !matches!(kind, OperationKind::Get),
            needed: level.need(replicas.len()),
            reachable: 0,
            missing,
        })
    }

    /// A coordinator gives a write its version.
    pub(super) fn on_versioned(
        &mut self,
        node: NodeId,
        operation: OperationId,
        key: &Key,
        entry: &Entry,
        replicas: NodeList,
    ) {
        self.simulation.newest = self.simulation.newest.max(entry.version);
        self.check_new_version(node, key, entry.version);
        // Only the version is the node's business.
        let (value, expires) = match self.clients.open.get(&operation).map(|client| &client.wish) {
            Some(ClientIntent::Put { value, expires }) => {
                (Some(Arc::clone(value)), expires.map(|at| at.after(self.now)))
            }
            Some(ClientIntent::Delete { .. } | ClientIntent::Get) => (None, None),
            None => (entry.value.clone(), entry.expires),
        };
        self.checkers.acks.on_write(key, &Entry { value, version: entry.version, expires });
        let is_known = |process: &HostProcess| process.beginnings.contains_key(&operation);
        if self.simulation.nodes.get(&node).and_then(|host| host.process.as_ref()).is_none_or(is_known) {
            return;
        }
        let holds = |node: NodeId, version: Version| self.held_of(node, key).is_some_and(|(held, _)| held >= version);
        let beginning = self.checkers.acks.start_write(key, replicas, self.simulation.now, holds);
        if let Some(process) = self.simulation.process_mut(node) {
            process.beginnings.insert(operation, beginning);
        }
    }

    /// A coordinator answers a client.
    pub(super) fn on_outcome(&mut self, node: NodeId, answer: node::ClientAnswer) {
        match &answer.outcome {
            Ok(Outcome::Stored { .. }) => {
                self.checkers.on_acknowledged(&self.simulation, node, &answer);
                // One confirmation less would have been too few.
                let is_exact = answer.confirmed.len() == usize::from(answer.planned.needed);
                self.checkers.hit(Probe::ExactQuorum, u64::from(is_exact));
                self.checkers.on_stored(&self.simulation, node, &answer);
            }
            Ok(Outcome::Found { .. }) => self.checkers.hit(Probe::ThreeVersions, u64::from(answer.versions_seen > 2)),
            Ok(Outcome::Failed(_)) => self.check_failed_put(node, &answer),
            Ok(Outcome::Indeterminate(_)) | Err(_) => {}
        }
        self.enter_in_ledger(node, &answer);
        let id = answer.operation;
        let Some(client) = self.clients.open.get(&id) else { return };
        self.checkers.check_available(&self.simulation, node, &answer, (client.started, client.epoch));
        let answered = match &answer.outcome {
            Ok(Outcome::Stored { .. }) => self.write_report(node, &answer).map(OpReport::Written).ok_or(Error::NoNodes),
            Ok(Outcome::Found { .. }) => self.read_report(node, &answer).map(OpReport::Read).ok_or(Error::NoNodes),
            failed => {
                let attempt = if answer.is_write { ReadOrWrite::Write } else { ReadOrWrite::Read };
                Err(outcome::error(failed, attempt, node, &CoordinatorFacts { cluster: self, coordinator: node }))
            }
        };
        self.finish(id, answered);
    }

    fn enter_in_ledger(&mut self, node: NodeId, answer: &node::ClientAnswer) {
        let Some(entry) = &answer.written else { return };
        let beginnings = self.simulation.process_mut(node).map(|process| &mut process.beginnings);
        let Some(beginning) = beginnings.and_then(|beginnings| beginnings.remove(&answer.operation)) else { return };
        let key = &answer.key;
        match &answer.outcome {
            Ok(Outcome::Stored { newer, .. }) => {
                // Who was to gain the key has dropped it if the change was called off meanwhile.
                let is_settled = self.simulation.topology.stage().is_none();
                let holds = |node: &NodeId| !is_settled || self.simulation.topology.is_replica(*node, key.token());
                let confirmed = answer.confirmed.as_slice().iter().copied().filter(holds).collect();
                let mut acknowledged = AckedWrite::new(entry, confirmed, answer.planned.all_replicas);
                acknowledged.guarantee = Some((answer.planned.epoch, answer.level));
                self.checkers.acks.on_stored(key, acknowledged, beginning, *newer, self.simulation.now);
            }
            Ok(Outcome::Indeterminate(_)) => {
                self.checkers.acks.on_indeterminate(key, entry, &beginning, self.simulation.now)
            }
            Ok(Outcome::Found { .. } | Outcome::Failed(_)) | Err(_) => {}
        }
    }

    /// The coordinator died with the operation, or stands still. The client has waited until its deadline and knows
    /// nothing.
    pub(super) fn on_orphaned(&mut self, id: OperationId) {
        let Some(client) = self.clients.open.get(&id) else { return };
        let why = match self.simulation.nodes.get(&client.coordinator).and_then(|node| node.process.as_ref()) {
            _ if self.simulation.faults.is_paused(client.coordinator) => "paused while it coordinated this",
            // It has gone on since, and its machine answers at the deadline.
            Some(process) if process.node.tasks().any(|task| task.operation() == id && !task.is_answered()) => return,
            _ => "died while it coordinated this",
        };
        let needed = client.level.need(self.simulation.topology.replicas(client.key.token()).len());
        let missing = vec![(self.label(client.coordinator), why.into())];
        let error = match client.wish {
            ClientIntent::Get => Error::ReadTimeout { needed, acks: Vec::new(), missing },
            ClientIntent::Put { .. } | ClientIntent::Delete { .. } => {
                Error::WriteTimeout { needed, acks: Vec::new(), missing }
            }
        };
        self.finish(id, Err(error));
    }

    /// Answers the client.
    fn finish(&mut self, id: OperationId, answer: Result<OpReport, Error>) {
        let Some(client) = self.clients.open.remove(&id) else { return };
        let counts = &mut self.clients.counts;
        let (count, ending, what) = match &answer {
            Ok(_) => (&mut counts.ok, OpStatus::Ok, "ok"),
            Err(Error::WriteTimeout { .. } | Error::ReadTimeout { .. }) => {
                (&mut counts.indeterminate, OpStatus::Indeterminate, "indeterminate")
            }
            Err(_) => (&mut counts.failed, OpStatus::Failed, "failed"),
        };
        *count += 1;
        let took = self.simulation.now.since(client.started);
        self.checkers.on_answered(&self.simulation, id, client.coordinator, took);
        self.clients.metrics.ended(Some(client.coordinator), client.wish.kind(), ending, took);
        self.note_mishaps(id, &client.key, &answer);
        if let Some(recorder) = &mut self.recorder {
            recorder.on_end(&self.simulation, id, &client.key, what, &answer);
            recorder.on_losses(&self.simulation, id, &self.checkers.acks);
        }
        self.note(TraceEvent {
            node: Some(client.coordinator),
            what,
            key: Some(client.key),
            number: id.0,
            ..self.event("answer")
        });
        if !self.on_simulated_answer(id, &answer, ending, took) {
            self.clients.answers.insert(id, answer);
        }
        self.finish_retirement();
    }

    /// Clients of a coordinator that has died, or stands still, give up at their deadlines.
    pub(super) fn orphan_clients_of(&mut self, node: NodeId) {
        for (id, deadline) in self.clients.of_coordinator(node) {
            self.queue.schedule(deadline.max(self.simulation.now), SimEvent::ClientTimeout(id));
        }
    }
}

impl ClientIntent {
    fn name(&self) -> &'static str {
        match self {
            ClientIntent::Put { .. } => "put",
            ClientIntent::Delete { .. } => "del",
            ClientIntent::Get => "get",
        }
    }

    fn kind(&self) -> OperationKind {
        match self {
            ClientIntent::Put { .. } => OperationKind::Put,
            ClientIntent::Delete { .. } => OperationKind::Delete,
            ClientIntent::Get => OperationKind::Get,
        }
    }
}

/// Operations that may wait for their answer at once: far more than a person starts, few enough to bound memory.
pub const MAX_IN_FLIGHT: usize = 4_096;
