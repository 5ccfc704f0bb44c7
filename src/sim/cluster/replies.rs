//! The replies that have not been collected yet.
//!
//! Usually the caller that started a request takes its reply. But `goto`, which replays the session
//! up to a chosen time, can stop a command in mid-request. Such a *stopped request* continues
//! whenever virtual time passes, and its reply is queued for the session.
//!
//! ```text
//! usual:                                  --insert--> ready --> take
//! stopped:  leave_in_flight --> in_flight --insert--> ended --> take_ended
//! ```

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kvsim_core::node::ClientOp;
use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::types::{Key, KeyWrite, NodeId};

use super::history::SimHistory;
use crate::api::{
    CopyState, Error, InFlightReport, IntentReport, KeyAction, OpReport, RequestSender,
    StoppedRequest, StorageError,
};
use crate::record::trace::Trace;
use crate::world::World;

#[derive(Debug, Default)]
pub(super) struct Replies {
    /// The replies that callers have yet to take. Boxed, because a map moves its entries.
    ready: BTreeMap<OperationId, Box<Result<OpReport, Error>>>,
    /// The requests of stopped commands. There are few, because a command limits how many it has in
    /// flight, and each has a timeout.
    in_flight: BTreeMap<OperationId, StoppedRequest>,
    /// The commits among them whose coordinator held one of their intents when it crashed.
    crashed_with_intent: BTreeSet<OperationId>,
    /// Stopped requests that have ended since.
    ended: VecDeque<(StoppedRequest, Result<OpReport, Error>)>,
    /// The oldest request that the running command has left in flight.
    first_stopped: Option<OperationId>,
}

/// The error that ends a stopped command. The user never sees it, because only replayed commands
/// are stopped.
pub(super) const STOPPED: Error = Error::Storage(StorageError::Interrupted);

impl Replies {
    pub(super) fn begin_command(&mut self) {
        self.first_stopped = None;
    }

    /// Returns true if the running command was stopped in mid-request.
    pub(super) fn is_command_stopped(&self) -> bool {
        self.first_stopped.is_some()
    }

    pub(super) fn take(&mut self, id: OperationId) -> Option<Result<OpReport, Error>> {
        self.ready.remove(&id).map(|answer| *answer)
    }

    /// Takes a reply only if it is an error.
    pub(super) fn take_error(&mut self, id: OperationId) -> Option<Error> {
        if self.ready.get(&id)?.is_err() { self.take(id)?.err() } else { None }
    }

    pub(super) fn take_all(&mut self) -> BTreeMap<OperationId, Result<OpReport, Error>> {
        std::mem::take(&mut self.ready).into_iter().map(|(id, answer)| (id, *answer)).collect()
    }

    /// Takes the stopped request that ended first, with its reply.
    pub(super) fn take_ended(&mut self) -> Option<(StoppedRequest, Result<OpReport, Error>)> {
        self.ended.pop_front()
    }

    /// Leaves a request running in the background after its command returns.
    pub(super) fn leave_in_flight(&mut self, world: &World, id: OperationId) {
        let Some(client) = world.clients.open.get(&id) else {
            unreachable!("a request without an answer has a timer or a message in the queue");
        };
        let action = match client.request.op.clone() {
            ClientOp::Get => KeyAction::Get,
            ClientOp::Put { value: Some(value), .. } => KeyAction::Put(value),
            ClientOp::Put { value: None, .. } | ClientOp::Delete => KeyAction::Delete,
            ClientOp::Change { change, .. } => KeyAction::Change(change),
            ClientOp::Transaction(transaction) => KeyAction::Transaction(transaction),
        };
        let key = client.request.key.clone();
        let request = StoppedRequest { key, action, ttl: client.ttl, sender: None };
        self.in_flight.insert(id, request);
        self.first_stopped.get_or_insert(id);
    }

    /// Records `sender` on the requests that the running command has left in flight.
    pub(super) fn set_sender_of_left_requests(&mut self, sender: &RequestSender) {
        let Some(first) = self.first_stopped else { return };
        for (_, request) in self.in_flight.range_mut(first..) {
            request.sender = Some(sender.clone());
        }
    }

    /// Keeps an answer for the command that waits for it, or else for the session.
    pub(super) fn insert(
        &mut self,
        world: &World,
        history: &mut SimHistory,
        id: OperationId,
        answer: Result<OpReport, Error>,
    ) {
        match self.in_flight.remove(&id) {
            None => {
                self.ready.insert(id, Box::new(answer));
            }
            Some(request) => {
                self.crashed_with_intent.remove(&id);
                history.on_answer(id, &answer, world.now);
                self.ended.push_back((request, answer));
            }
        }
    }

    /// Describes the requests that are still in flight, the oldest first.
    pub(super) fn describe_in_flight(&self, world: &World, trace: &Trace) -> Vec<InFlightReport> {
        self.in_flight
            .iter()
            .filter_map(|(id, request)| {
                let report = describe_request(world, trace, *id, request)?;
                let crashed_with_intent = self.crashed_with_intent.contains(id);
                Some(InFlightReport { crashed_with_intent, ..report })
            })
            .collect()
    }

    /// Looks at the intents of a coordinator that is about to crash, and then cannot be asked.
    pub(super) fn before_crash(&mut self, world: &World, node: NodeId) {
        let name = world.hosts.name(node);
        for (id, request) in &self.in_flight {
            if world.clients.open.get(id).is_some_and(|client| client.coordinator == node)
                && intents(world, request).iter().any(|intent| intent.nodes.contains(&name))
            {
                self.crashed_with_intent.insert(*id);
            }
        }
    }
}

/// Describes a stopped request. Returns `None` if its client no longer waits.
fn describe_request(
    world: &World,
    trace: &Trace,
    id: OperationId,
    request: &StoppedRequest,
) -> Option<InFlightReport> {
    let coordinator = world.clients.open.get(&id)?.coordinator;

    let transaction = match &request.sender {
        Some(RequestSender::Commit(txn_name)) => Some(txn_name.clone()),
        _ => None,
    };
    // A coordinator that is not working on the request counts as having died. A paused one does
    // not, because the request may still be waiting for it.
    let owes_answer =
        world.hosts.process(coordinator).is_some_and(|process| process.node.owes_answer(id));
    Some(InFlightReport {
        operation: request.action.kind(),
        key: request.key.bytes().to_vec(),
        transaction,
        coordinator: world.hosts.name(coordinator),
        is_orphan: !owes_answer && !world.faults.is_paused(coordinator),
        phase: trace.phases(id).pop().map(|last| last.phase.name()),
        intents: intents(world, request),
        crashed_with_intent: false,
    })
}

/// Lists where the intents of a commit are, by key.
fn intents(world: &World, request: &StoppedRequest) -> Vec<IntentReport> {
    let mut intents = Vec::new();
    if let KeyAction::Transaction(transaction) = &request.action {
        for (key, write) in &transaction.writes {
            intents.push(intents_of(world, key, write));
        }
    }
    intents.sort_by(|a, b| a.key.cmp(&b.key));
    intents
}

/// Lists the replicas of `key` that hold `write` as an intent (a transaction's pending write), and
/// those whose state is unknown.
fn intents_of(world: &World, key: &Key, write: &KeyWrite) -> IntentReport {
    let mut report =
        IntentReport { key: key.bytes().to_vec(), nodes: Vec::new(), down: Vec::new() };
    // The key is valid, so this fails only in a cluster without nodes, which has no copies.
    for copy in world.copies_of(key.bytes()).unwrap_or_default() {
        if copy.state == CopyState::Unknown {
            report.down.push(copy.node);
        } else if copy.intent.as_ref() == Some(&write.value) {
            report.nodes.push(copy.node);
        }
    }
    report
}
