//! Runs client requests as [`Node`](kvsim_core::node::Node) operations, and responds when they
//! finish.
//!
//! [`NodeLoop::on_requests`] starts operations. The node later outputs each result, either as an
//! *answer* ([`NodeLoop::on_answer`]) or as a transaction's *conclusion*
//! ([`NodeLoop::on_conclusion`]).

use std::collections::BTreeMap;

use kvsim_core::error::outcome::{self, NodeFacts, ReadOrWrite};
use kvsim_core::node::{ClientAnswer, ClientRequest, NodeOutage, Now};
use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::protocol::operation::Outcome;
use kvsim_core::protocol::transaction::Conclusion;
use kvsim_core::types::{Duration, Entry, NodeId, Time};
use kvsim_sim::api::stats::{OpStats, OpStatus};
use kvsim_sim::api::{
    ClusterConfig, Error, KeyRequest, OpReport, OperationKind, OperationMetrics, ReadReport,
    TransactionReport, WriteReport,
};
use tokio::sync::oneshot;

use super::NodeLoop;
use crate::server::service::ClientConnection;

/// The operations of one HTTP request, on their way to the event loop.
pub struct QueuedRequests {
    pub requests: Vec<(KeyRequest, ReplySender)>,
    /// The timeout, if the client has given one.
    pub timeout: Option<Duration>,
    pub client: ClientConnection,
}

type ReplySender = oneshot::Sender<Result<OpReport, Error>>;

/// The operations that this node is coordinating, and statistics of the finished ones.
#[derive(Default)]
pub struct PendingOperations {
    waiting: BTreeMap<OperationId, RunningOperation>,
    next_id: u64,
    finished: BTreeMap<OperationKind, OpStats>,
}

impl PendingOperations {
    /// Returns the counts and latencies of each kind of operation that has occurred.
    pub fn metrics(&self) -> Vec<OperationMetrics> {
        self.finished.iter().map(|(kind, stats)| stats.report(*kind)).collect()
    }
}

struct RunningOperation {
    kind: OperationKind,
    /// The monotonic time at which the event loop took the request.
    started: Time,
    reply: ReplySender,
}

impl NodeLoop {
    /// Passes a client's requests to the node, unless they have to be refused.
    pub fn on_requests(&mut self, QueuedRequests { requests, timeout, client }: QueuedRequests) {
        // This process may pause at any point. Meanwhile the client may give up on its put, close
        // the connection, and write the key again through another node. The old put must not
        // overwrite the new one, so read the clock first and check the connection second:
        //
        // - If the client has given up before the check, the put is refused.
        // - Otherwise `now` is from before the client gave up. So the put's version is older than
        //   the new write, and its deadline is at most one timeout after the client gave up.
        let now = self.now();
        let has_write = requests.iter().any(|(request, _)| request.action.is_write());
        let is_open = if has_write { client.check_open() } else { Ok(()) };

        let max_in_flight = if requests.len() > 1 { MAX_WITH_BATCHES } else { MAX_IN_FLIGHT };
        for (request, reply) in requests {
            match is_open.clone().and_then(|()| self.check_accepts_requests(max_in_flight)) {
                Ok(()) => self.start_operation(&now, request, timeout, reply),
                Err(error) => _ = reply.send(Err(error)),
            }
        }
    }

    fn start_operation(
        &mut self,
        now: &Now,
        request: KeyRequest,
        timeout: Option<Duration>,
        reply: ReplySender,
    ) {
        // Fill in the defaults, and turn the TTL and the timeout into absolute times.
        let KeyRequest { key, action, options } = request;
        let ClusterConfig { levels, timeout: default_timeout, .. } = self.dir.settings.config;
        let default_level = if action.is_write() { levels.write } else { levels.read };
        let level = options.level.unwrap_or(default_level);
        let expires = options.ttl.map(|ttl| now.wall + ttl.into());
        let op = action.into_op(expires);
        let deadline = now.monotonic + op.timeout(timeout.unwrap_or(default_timeout));

        let operation = OperationId(self.operations.next_id);
        self.operations.next_id += 1;
        let running =
            RunningOperation { kind: OperationKind::from_op(&op), started: now.monotonic, reply };
        self.operations.waiting.insert(operation, running);

        let request = ClientRequest { key, op, level, cache: options.cache, deadline };
        self.node.request(now, operation, request);
    }

    /// Fails if the node is stopping, still joining, or too busy for another request.
    fn check_accepts_requests(&self, max_in_flight: usize) -> Result<(), Error> {
        if self.is_stopping {
            return Err(NodeOutage::ShuttingDown.into());
        }
        if !self.is_member {
            return Err(self.node.outage().unwrap_or(NodeOutage::Joining).into());
        }
        let in_flight = self.operations.waiting.len();
        if in_flight >= max_in_flight {
            return Err(Error::Busy { in_flight });
        }
        Ok(())
    }

    /// Responds to the client of an operation on a single key.
    pub fn on_answer(&mut self, answer: ClientAnswer) {
        let operation = answer.operation;
        let result = self.operation_report(answer);
        self.finish(operation, result);
    }

    /// Responds to the client of a transaction, or of a request that stayed blocked by one.
    pub fn on_conclusion(&mut self, operation: OperationId, conclusion: Conclusion) {
        let result = match conclusion {
            Ok(values) => Ok(OpReport::Committed(TransactionReport {
                values,
                ..TransactionReport::default()
            })),
            Err(error) => Err(outcome::transaction_error(error, self.me(), self)),
        };
        self.finish(operation, result);
    }

    /// Records an operation in the statistics, and responds to its client.
    fn finish(&mut self, operation: OperationId, result: Result<OpReport, Error>) {
        let Some(running) = self.operations.waiting.remove(&operation) else { return };
        let latency =
            if result.is_ok() { Some(self.clock.now().since(running.started)) } else { None };
        let stats = self.operations.finished.entry(running.kind).or_default();
        stats.ended(OpStatus::from_result(&result), latency);
        // The client may have gone.
        let _ = running.reply.send(result);
    }

    /// Converts the node's answer into the client's report, with names in place of node IDs.
    fn operation_report(&self, answer: ClientAnswer) -> Result<OpReport, Error> {
        let ClientAnswer { key, outcome, planned, existed, is_write, effect, .. } = answer;
        let now = self.now().wall;
        let names = |nodes: &[NodeId]| nodes.iter().map(|node| self.name(*node).into()).collect();
        let replicas = names(planned.replicas.as_slice());
        let needed = usize::from(planned.needed);

        match outcome {
            Ok(Outcome::Stored { version, acks, newer }) => {
                let acks = names(acks.as_slice());
                let report = WriteReport {
                    replicas,
                    acks,
                    needed,
                    newer,
                    existed,
                    ..WriteReport::new(&key, version)
                };
                report.with_effect(&key, effect).map(OpReport::Written)
            }
            Ok(Outcome::Found { entry, acks, repaired }) => Ok(OpReport::Read(ReadReport {
                key: key.bytes().to_vec(),
                value: entry.as_ref().and_then(|entry| entry.visible(now).cloned()),
                version: entry.as_ref().and_then(Entry::written_at),
                ttl: entry.as_ref().and_then(|entry| entry.ttl(now)).map(Into::into),
                expires: entry.and_then(|entry| entry.expires),
                replicas,
                acks: names(acks.as_slice()),
                needed,
                repaired: names(repaired.as_slice()),
                ..ReadReport::default()
            })),
            _ => {
                let kind = if is_write { ReadOrWrite::Write } else { ReadOrWrite::Read };
                Err(outcome::error(&outcome, kind, self.me(), self))
            }
        }
    }
}

/// The maximum number of operations that the node coordinates for clients at once.
const MAX_IN_FLIGHT: usize = 4_096;
/// Batches stop at this number, so that they leave room for the other clients.
const MAX_WITH_BATCHES: usize = MAX_IN_FLIGHT * 3 / 4;
