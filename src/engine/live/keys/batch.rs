//! Batches: one HTTP request to each node that comes first in the route of some key.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvsim_core::types::{Condition, Duration, Key, KeyChange, NodeId, Time};
use kvsim_sim::api::{
    Absence, Error, KeyAction, KeyRequest, OpReport, ReadReport, RequestOptions, WriteReport,
};

use super::is_declined;
use crate::engine::live::bulk::{
    self, Action, Batch, MAX_READS, MAX_WRITES, Outcome, READ_PATH, WRITE_PATH,
};
use crate::engine::live::http::{NoResponse, NodeRequest, NodeResponse};
use crate::engine::live::messages::{BadField, Quorum};
use crate::engine::live::{LiveClient, NodeAddr};

/// The result of one request in a batch.
pub(crate) struct BatchReply {
    /// The name of the node that was asked.
    pub name: String,
    pub result: Result<OpReport, Error>,
}

/// The requests of a batch that one node coordinates.
struct Share {
    node: NodeAddr,
    /// The position of each in the batch.
    indexes: Vec<usize>,
    operations: Vec<(Key, Action)>,
}

impl LiveClient {
    /// Returns the number of writes that the next batch should have.
    pub(crate) fn batch_size(&self) -> usize {
        self.pace.size
    }

    /// Sends gets, or writes, and returns one element for each. They must have distinct keys, and
    /// share all options but the TTL. The only condition of a write may be that its key is absent.
    ///
    /// `None` means that the request was not sent, or failed without effect. The caller may repeat
    /// it with [`LiveClient::request`], which also tries the other nodes.
    pub(crate) fn request_batch(&mut self, requests: &[KeyRequest]) -> Vec<Option<BatchReply>> {
        let is_write = requests.first().is_some_and(|request| request.action.is_write());
        let mut replies = Vec::with_capacity(requests.len());
        for round in requests.chunks(if is_write { MAX_WRITES } else { MAX_READS }) {
            if self.http.is_interrupted() {
                break;
            }
            self.refresh();
            let started = self.http.now();
            replies.extend(self.send_round(round, is_write));
            if is_write {
                self.pace.observe(round.len(), self.http.now().since(started), self.config.timeout);
            }
        }
        replies.resize_with(requests.len(), || None);
        replies
    }

    /// Reads `keys` by gets.
    pub(in crate::engine::live) fn get_all(
        &mut self,
        keys: &[Key],
        options: &RequestOptions,
    ) -> Result<Vec<ReadReport>, Error> {
        let get = |key: &Key| KeyRequest {
            key: key.clone(),
            action: KeyAction::Get,
            options: options.clone(),
        };
        let replies = self.request_batch(&keys.iter().map(get).collect::<Vec<_>>());
        let read = |(key, reply): (&Key, Option<BatchReply>)| match reply {
            Some(reply) => reply.result.map(OpReport::into_read),
            None => self.get(key, options),
        };
        keys.iter().zip(replies).map(read).collect()
    }

    /// Sends each node its share of `requests`, all at once.
    fn send_round(&mut self, requests: &[KeyRequest], is_write: bool) -> Vec<Option<BatchReply>> {
        let options = &requests[0].options;
        if is_write {
            self.note_write_level(options);
        }
        let mut shares = self.share_out(requests, is_write);

        let started = self.http.now();
        let attempts = shares.iter_mut().map(|share| {
            let batch = Batch {
                level: options.level.unwrap_or_default(),
                timeout_micros: self.config.timeout.as_micros(),
                cache: options.cache,
                operations: std::mem::take(&mut share.operations),
            };
            // Give up early on a node that did not answer last time, but only for a read, which can
            // then go to another node.
            let (path, wait) = if is_write {
                (WRITE_PATH, self.full_timeout())
            } else {
                (READ_PATH, self.timeout_for(&share.node))
            };
            (&share.node, NodeRequest::bulk(path, &batch), wait)
        });
        let responses = self.http.send_all(attempts.collect());

        let mut replies: Vec<_> = requests.iter().map(|_| None).collect();
        for (Share { node, indexes, .. }, response) in shares.into_iter().zip(responses) {
            let keys = indexes.iter().map(|index| &requests[*index].key);
            let results = self.results(&node, keys, is_write, response, started);
            for (index, result) in indexes.iter().zip(results) {
                replies[*index] =
                    result.map(|result| BatchReply { name: node.name.clone(), result });
            }
        }
        replies
    }

    /// Groups `requests` by the first node of their routes. Leaves out those that have none, or
    /// that a batch cannot carry.
    fn share_out(&mut self, requests: &[KeyRequest], is_write: bool) -> Vec<Share> {
        let routing = Arc::clone(&self.routing);
        let mut shares: Vec<Share> = Vec::new();
        // Keys with the same owners have the same route, which takes long to compute.
        let mut known: BTreeMap<&[NodeId], Option<usize>> = BTreeMap::new();
        for (index, request @ KeyRequest { key, options, .. }) in requests.iter().enumerate() {
            let owners = routing.ring.owners(key.token()).as_slice();
            let position = *known.entry(owners).or_insert_with(|| {
                let node = self.route(key, options, is_write).ok()?.into_iter().next()?;
                shares.iter().position(|share| share.node == node).or_else(|| {
                    shares.push(Share { node, indexes: Vec::new(), operations: Vec::new() });
                    Some(shares.len() - 1)
                })
            });
            if let (Some(position), Some(action)) = (position, action(request)) {
                shares[position].indexes.push(index);
                shares[position].operations.push((key.clone(), action));
            }
        }
        shares
    }

    /// Returns the results for `keys`. One that is `None` or missing has failed, and is safe to
    /// send again.
    fn results<'a>(
        &mut self,
        node: &NodeAddr,
        keys: impl ExactSizeIterator<Item = &'a Key>,
        is_write: bool,
        response: Result<NodeResponse, NoResponse>,
        started: Time,
    ) -> Vec<Option<Result<OpReport, Error>>> {
        let response = match response {
            Ok(response) if response.is_success() => response,
            Err(failure) if is_write && failure.may_have_arrived() => {
                self.observe(node, Some(&failure));
                let error = Error::WriteUnanswered { asked: failure.describe(node) };
                return vec![Some(Err(error)); keys.len()];
            }
            _ => return Vec::new(),
        };
        self.observe_response(node, &response);

        let outcomes = bulk::decode::<Vec<Outcome>>(&response.body);
        let Some(outcomes) = outcomes.filter(|outcomes| outcomes.len() == keys.len()) else {
            return vec![Some(Err(response.malformed(BadField::invalid("outcomes")))); keys.len()];
        };
        let took = self.http.now().duration_since(started);
        let unreachable = self.unreachable();
        let mut results = Vec::with_capacity(outcomes.len());
        for (key, outcome) in keys.zip(outcomes) {
            results.push(match outcome {
                Outcome::Failed { status, body } => {
                    self.failure(node, &response.part(status, body), is_write).map(Err)
                }
                Outcome::LeftOut if !is_write => None,
                outcome => match report(key, outcome, &unreachable, took) {
                    Some(report) if matches!(report, OpReport::Written(_)) == is_write => {
                        Some(Ok(report))
                    }
                    _ => Some(Err(response.malformed(BadField::invalid("outcomes")))),
                },
            });
        }
        results
    }

    /// Returns the error of one operation, or `None` if it is to be sent again.
    fn failure(&mut self, node: &NodeAddr, part: &NodeResponse, is_write: bool) -> Option<Error> {
        // A read may have timed out only because the batch had many large values.
        if !is_write || is_declined(part, is_write) {
            return None;
        }
        self.observe_response(node, part);
        Some(part.error())
    }
}

/// Returns `None` if a batch cannot carry the request.
fn action(KeyRequest { action, options, .. }: &KeyRequest) -> Option<Action> {
    let (value, only_if_absent) = match action {
        KeyAction::Get => return Some(Action::Get),
        KeyAction::Put(value) => (Some(value.clone()), false),
        KeyAction::Delete => (None, false),
        KeyAction::Change(KeyChange::Write { value, condition: Condition::Absent }) => {
            (value.clone(), true)
        }
        KeyAction::Change(_) | KeyAction::Transaction(_) => return None,
    };
    let ttl_micros = options.ttl.map(|ttl| Duration::from(ttl).as_micros());
    Some(Action::Write { value, ttl_micros, only_if_absent })
}

/// Returns the report of an operation that has succeeded.
fn report(
    key: &Key,
    outcome: Outcome,
    unreachable: &[(Arc<str>, Absence)],
    took: std::time::Duration,
) -> Option<OpReport> {
    match outcome {
        Outcome::Read { value, version, expires, ttl_micros, quorum } => {
            let Quorum { replicas, acks, needed } = quorum;
            Some(OpReport::Read(ReadReport {
                key: key.bytes().to_vec(),
                value,
                version,
                expires,
                ttl: ttl_micros.map(std::time::Duration::from_micros),
                replicas,
                acks,
                needed,
                took,
                ..ReadReport::default()
            }))
        }
        Outcome::Written { version, existed, quorum: Quorum { replicas, acks, needed } } => {
            Some(OpReport::Written(WriteReport {
                replicas,
                acks,
                unreachable: unreachable.to_vec(),
                needed,
                existed,
                took,
                ..WriteReport::new(key, version)
            }))
        }
        Outcome::Failed { .. } | Outcome::LeftOut => None,
    }
}
