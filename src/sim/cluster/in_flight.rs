//! Requests in the middle of which `goto` has stopped.
//!
//! The command that sent such a request has ended, and sends no further one. The request goes on whenever virtual time
//! passes, and its reply waits here for the session.

use std::collections::{BTreeMap, VecDeque};

use kvsim_core::node::ClientOp;
use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::types::{Key, KeyChange, KeyWrite};

use super::{Cluster, ReplayPoint};
use crate::api::{
    CopyState, Error, InFlightReport, IntentReport, KeyAction, OpReport, OperationKind, RequestSender, StoppedRequest,
    StorageError,
};

/// A command leaves at most one window of requests, and each ends with its timeout.
#[derive(Debug, Default)]
pub(super) struct StoppedRequests {
    in_flight: BTreeMap<OperationId, StoppedRequest>,
    pub ended: VecDeque<(StoppedRequest, Result<OpReport, Error>)>,
}

/// The error that ends the command. Nobody sees it, since only a replay is stopped.
pub(super) const STOPPED: Error = Error::Storage(StorageError::Interrupted);

impl Cluster {
    /// Plays the next event, unless the running command is to stop at a time before it. Then the clock moves to that time.
    /// Returns `true` if it has played one.
    pub(super) fn step_until_stop(&mut self) -> bool {
        if let Some(ReplayPoint::Time(at)) = self.interrupt.planned
            && !self.world.has_event_by(at)
        {
            self.advance_part(at);
            return false;
        }
        self.step()
    }

    /// Lets a request go on without its command.
    pub(super) fn leave_in_flight(&mut self, id: OperationId) {
        let Some(client) = self.world.clients.open.get(&id) else {
            unreachable!("a request without an answer has a timer or a message in the queue");
        };
        let action = match client.request.op.clone() {
            ClientOp::Get => KeyAction::Get,
            ClientOp::Put { value: Some(value), .. } => KeyAction::Put(value),
            ClientOp::Put { value: None, .. } | ClientOp::Delete => KeyAction::Delete,
            ClientOp::Change { change, .. } => KeyAction::Change(change),
            ClientOp::Transaction(transaction) => KeyAction::Transaction(transaction),
        };
        let operation = match action {
            KeyAction::Change(KeyChange::Increment(_)) => OperationKind::Increment,
            _ => OperationKind::of(&client.request.op),
        };
        let request =
            StoppedRequest { operation, key: client.request.key.clone(), action, ttl: client.ttl, sender: None };
        self.stopped_requests.in_flight.insert(id, request);
        self.interrupt.first_left_request.get_or_insert(id);
    }

    /// Records which command sent the requests that `goto` has just left in flight.
    #[doc(hidden)]
    pub fn set_sender_of_left_requests(&mut self, sender: &RequestSender) {
        let Some(first) = self.interrupt.first_left_request else { return };
        for (_, request) in self.stopped_requests.in_flight.range_mut(first..) {
            request.sender = Some(sender.clone());
        }
    }

    /// Keeps an answer for the command that waits for it, or else for the session.
    pub(super) fn keep_answer(&mut self, id: OperationId, answer: Result<OpReport, Error>) {
        match self.stopped_requests.in_flight.remove(&id) {
            None => _ = self.answers.insert(id, Box::new(answer)),
            Some(request) => {
                self.record_end(id, &answer);
                self.stopped_requests.ended.push_back((request, answer));
            }
        }
    }

    /// Describes the requests that are still in flight, the oldest first.
    #[doc(hidden)]
    pub fn requests_in_flight(&self) -> Vec<InFlightReport> {
        let describe = |(id, request): (&OperationId, &StoppedRequest)| {
            let coordinator = self.world.clients.open.get(id)?.coordinator;
            let mut intents: Vec<IntentReport> = match &request.action {
                KeyAction::Transaction(transaction) => {
                    transaction.writes.iter().map(|(key, write)| self.intents_of(key, write)).collect()
                }
                _ => Vec::new(),
            };
            intents.sort_by(|a, b| a.key.cmp(&b.key));
            let is_running = self.world.process(coordinator).is_some_and(|process| process.node.owes_answer(*id));
            Some(InFlightReport {
                operation: request.operation,
                key: request.key.bytes().to_vec(),
                transaction: if let Some(RequestSender::Commit(name)) = &request.sender {
                    Some(name.clone())
                } else {
                    None
                },
                coordinator: self.world.label(coordinator),
                is_orphan: !is_running && !self.world.faults.is_paused(coordinator),
                phase: self.observers.trace.phases(*id).pop().map(|last| last.phase.name()),
                intents,
            })
        };
        self.stopped_requests.in_flight.iter().filter_map(describe).collect()
    }

    fn intents_of(&self, key: &Key, write: &KeyWrite) -> IntentReport {
        let mut report = IntentReport { key: key.bytes().to_vec(), nodes: Vec::new(), down: Vec::new() };
        for copy in self.copies_of(key.bytes()).unwrap_or_default() {
            if copy.state == CopyState::Unknown {
                report.down.push(copy.node);
            } else if copy.intent.as_ref() == Some(&write.value) {
                report.nodes.push(copy.node);
            }
        }
        report
    }
}
