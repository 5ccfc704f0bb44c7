//! Clients' requests for keys. Each becomes an operation of the [`Node`](crate::node::Node), and is answered at its
//! end.

use std::collections::BTreeMap;

use tokio::sync::oneshot;

use super::event_loop::NodeLoop;
use crate::api::Error;
use crate::api::error::outcome::{self, NodeFacts, ReadOrWrite};
use crate::cluster::ClusterConfig;
use crate::node::{ClientAnswer, ClientOp, ClientRequest, NodeOutage};
use crate::protocol::envelope::OperationId;
use crate::protocol::operation::Outcome;
use crate::server::service::{CallOptions, FoundValue, QuorumInfo, WriteResult};
use crate::types::{Entry, Key, NodeId, Time};

/// A client's get, put or delete.
pub struct KeyRequest {
    pub key: Key,
    /// In a put, `expires` is the time to live. The event loop adds its clock.
    pub op: ClientOp,
    pub options: CallOptions,
    pub reply: oneshot::Sender<KeyOutcome>,
}

/// The result of a [`KeyRequest`]: the value that a get has found, or the result of a write.
pub type KeyOutcome = Result<(Option<FoundValue>, Option<WriteResult>, QuorumInfo), Error>;

/// The operations that this node coordinates, and the numbers of those that have ended.
#[derive(Default)]
pub struct PendingOperations {
    waiting: BTreeMap<OperationId, oneshot::Sender<KeyOutcome>>,
    next: u64,
    pub ok: u64,
    pub failed: u64,
    pub indeterminate: u64,
}

impl NodeLoop {
    pub fn on_request(&mut self, KeyRequest { key, mut op, options, reply }: KeyRequest) {
        let refusal = match self.operations.waiting.len() {
            _ if self.is_stopping => Some(Error::NotServing { why: "it is shutting down" }),
            _ if !self.is_member => Some(self.node.outage().unwrap_or(NodeOutage::Joining).into()),
            in_flight => (in_flight >= MAX_IN_FLIGHT).then_some(Error::Busy { in_flight }),
        };
        if let Some(error) = refusal {
            return drop(reply.send(Err(error)));
        }
        let (now, operation) = (self.now(), OperationId(self.operations.next));
        let ClusterConfig { levels, timeout, .. } = self.dir.settings.config;
        let level = options.level.unwrap_or(if matches!(op, ClientOp::Get) { levels.read } else { levels.write });
        let deadline = now.monotonic.plus(options.timeout.unwrap_or(timeout));
        if let ClientOp::Put { expires: Some(ttl), .. } = &mut op {
            *ttl = now.shared.plus(*ttl);
        }
        self.operations.next += 1;
        self.operations.waiting.insert(operation, reply);
        self.node.request(&now, operation, ClientRequest { key, op, level, deadline });
    }

    pub fn on_answer(&mut self, ClientAnswer { operation, outcome, planned, existed, is_write, .. }: ClientAnswer) {
        let Some(reply) = self.operations.waiting.remove(&operation) else { return };
        let (now, kind) = (self.now().wall, if is_write { ReadOrWrite::Write } else { ReadOrWrite::Read });
        let result = match outcome {
            Ok(Outcome::Stored { version, acks, .. }) => Ok((None, Some(WriteResult { version, existed }), acks)),
            Ok(Outcome::Found { entry, acks, .. }) => Ok((entry.and_then(|entry| visible(entry, now)), None, acks)),
            _ => Err(outcome::error(&outcome, kind, self.me(), self)),
        };
        match result {
            Ok(_) => self.operations.ok += 1,
            Err(Error::WriteTimeout { .. } | Error::ReadTimeout { .. } | Error::ReplicaDisks { .. }) => {
                self.operations.indeterminate += 1
            }
            Err(_) => self.operations.failed += 1,
        }
        let names = |nodes: &[NodeId]| nodes.iter().map(|node| self.name(*node)).collect();
        let _ = reply.send(result.map(|(found, written, acks)| {
            let (replicas, acks) = (names(planned.replicas.as_slice()), names(acks.as_slice()));
            (found, written, QuorumInfo { replicas, acks, needed: planned.needed })
        }));
    }
}

/// Returns the entry's value, unless it is a tombstone or has expired.
fn visible(Entry { value, version, expires }: Entry, now: Time) -> Option<FoundValue> {
    Some(FoundValue { value: value.filter(|_| expires.is_none_or(|expires| now < expires))?, version, expires })
}

const MAX_IN_FLIGHT: usize = 4_096;
