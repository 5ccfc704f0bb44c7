//! What clients ask of keys: each question is an operation of the [`Node`](crate::node::Node), and is answered when
//! that ends.

use std::collections::BTreeMap;

use super::super::service::{CallOptions, FoundValue, QuorumInfo, WriteResult};
use super::event_loop::{NodeLoop, Responder};
use crate::error::Error;
use crate::error::outcome::{self, NodeFacts, ReadOrWrite};
use crate::node::{ClientAnswer, ClientOp, ClientRequest};
use crate::protocol::envelope::OperationId;
use crate::protocol::operation::{NodeList, Outcome};
use crate::types::{Entry, Key, NodeId, Time, Value};

/// What a client wants of a key.
#[derive(Debug)]
pub(super) enum KeyAction {
    Get,
    Put { value: Value, ttl: Option<Time> },
    Delete,
}

/// What a client is told.
#[derive(Debug)]
pub(super) enum KeyOutcome {
    Stored(WriteResult),
    Read(Option<FoundValue>),
}

/// Takes the answer to a client.
pub(super) type ClientReply = Responder<Result<(KeyOutcome, QuorumInfo), Error>>;

/// Those that are not over, and how the others ended.
#[derive(Debug, Default)]
pub(super) struct Operations {
    pub(super) counts: OutcomeCounts,
    waiting: BTreeMap<OperationId, ClientReply>,
    next: u64,
}

/// Operations that this node coordinated, by how they ended.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct OutcomeCounts {
    pub(super) ok: u64,
    pub(super) failed: u64,
    pub(super) indeterminate: u64,
}

impl NodeLoop {
    pub(super) fn on_ask(&mut self, key: Key, ask: KeyAction, terms: CallOptions, reply: ClientReply) {
        let in_flight = self.operations.waiting.len();
        if self.is_stopping || !self.is_member {
            let why = if self.is_stopping { "it is stopping" } else { "it is not in the ring yet" };
            let _ = reply.send(Err(Error::NotServing { why }));
            return;
        }
        if in_flight >= MAX_IN_FLIGHT {
            let _ = reply.send(Err(Error::Busy { in_flight }));
            return;
        }
        let operation = OperationId(self.operations.next);
        self.operations.next += 1;
        let (now, levels) = (self.now(), self.settings.levels);
        let level = terms.level.unwrap_or(if matches!(ask, KeyAction::Get) { levels.read } else { levels.write });
        let deadline = now.monotonic.plus(terms.timeout.unwrap_or(self.settings.timeout));
        let op = match ask {
            KeyAction::Get => ClientOp::Get,
            KeyAction::Put { value, ttl } => {
                ClientOp::Put { value: Some(value), expires: ttl.map(|ttl| now.shared.plus(ttl)) }
            }
            KeyAction::Delete => ClientOp::Delete,
        };
        self.operations.waiting.insert(operation, reply);
        self.node.request(&now, operation, ClientRequest { key, op, level, deadline });
    }

    pub(super) fn on_answer(&mut self, answer: ClientAnswer) {
        let Some(reply) = self.operations.waiting.remove(&answer.operation) else { return };
        let names = |nodes: &[NodeId]| nodes.iter().map(|node| self.name(*node)).collect();
        let votes = |acks: NodeList| QuorumInfo {
            replicas: names(answer.planned.replicas.as_slice()),
            acks: names(acks.as_slice()),
            needed: answer.planned.needed,
        };
        let told = match answer.outcome {
            Ok(Outcome::Stored { version, acks, .. }) => {
                Ok((KeyOutcome::Stored(WriteResult { version, existed: answer.existed }), votes(acks)))
            }
            Ok(Outcome::Found { entry, acks, .. }) => {
                Ok((KeyOutcome::Read(entry.and_then(|entry| self.visible(entry))), votes(acks)))
            }
            failed => {
                let attempt = if answer.is_write { ReadOrWrite::Write } else { ReadOrWrite::Read };
                Err(outcome::error(&failed, attempt, self.me(), self))
            }
        };
        let counts = &mut self.operations.counts;
        match &told {
            Ok(_) => counts.ok += 1,
            Err(Error::WriteTimeout { .. } | Error::ReadTimeout { .. }) => counts.indeterminate += 1,
            Err(_) => counts.failed += 1,
        }
        let _ = reply.send(told);
    }

    fn visible(&self, entry: Entry) -> Option<FoundValue> {
        let Entry { value, version, expires } = entry;
        let value = value.filter(|_| expires.is_none_or(|expires| self.now().wall < expires))?;
        Some(FoundValue { value, version, expires })
    }
}

impl NodeFacts for NodeLoop {
    fn name(&self, node: NodeId) -> String {
        NodeLoop::name(self, node)
    }

    fn is_alive(&self, node: NodeId) -> bool {
        self.node.agent().membership().is_up(node)
    }
}

/// The most operations in flight.
const MAX_IN_FLIGHT: usize = 4_096;
