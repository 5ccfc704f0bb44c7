//! Sends a batch of gets or writes as one etcd transaction.
//!
//! In etcd a key gets its TTL from a *lease*. Granting or reading a lease takes a call of its own,
//! so the puts of a batch that have the same TTL share one.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use kvsim_core::types::Level;
use kvsim_sim::api::{Error, ErrorCode};

use super::call::{Bytes, Call, Compare, Id, Range, Step};
use super::reply::{Ignored, KeyResult, Lease};
use super::{EtcdClient, NO_LEASE, lease_seconds, with_ttl};
use crate::engine::adapter::{Answer, BatchResults, Request};

/// Implements [`Client::call_batch`](crate::engine::adapter::Client::call_batch).
/// A result of `None` tells the caller that the request had no effect, and must be sent on its own.
pub(super) fn call(client: &mut EtcdClient, requests: &[Request]) -> BatchResults {
    let Some(first) = requests.first() else { return Vec::new() };
    let mut leases = BTreeMap::new();
    // All requests have the same `via` node and level, and either all are writes or none is.
    let result = match client.prove(first.via.as_ref(), first.is_write()) {
        Ok(()) if first.is_write() => write(client, requests, &mut leases),
        Ok(()) => read(client, requests).map(Outcome::Answered),
        Err(error) => Err(error),
    };
    let is_too_large = matches!(&result, Err(error) if error.code() == ErrorCode::TooLarge);
    match result {
        Ok(Outcome::Answered(answers)) => answers
            .into_iter()
            .zip(requests)
            .map(|(answer, request)| Some(Ok(answer.into_report(request))))
            .collect(),
        // The writes may have taken effect, so they must not be sent again.
        Err(error) if error.is_indeterminate() => {
            requests.iter().map(|_| Some(Err(error.clone()))).collect()
        }
        // Nothing was written: for example, a key that must be absent exists, or the transaction is
        // too large. So revoking the leases deletes no key.
        Ok(Outcome::KeyExists) | Err(_) => {
            for lease in leases.into_values() {
                // Stop at a failure: each further attempt could time out, and leases expire anyway.
                if client.send::<Ignored>(first, &Call::RevokeLease(lease)).is_err() {
                    break;
                }
            }
            if is_too_large && requests.len() > 1 {
                return call_in_halves(client, requests);
            }
            requests.iter().map(|_| None).collect()
        }
    }
}

/// Sends the second half only if the first has succeeded, because `load` must stop at a failure.
fn call_in_halves(client: &mut EtcdClient, requests: &[Request]) -> BatchResults {
    let (first, second) = requests.split_at(requests.len() / 2);
    let mut results = call(client, first);
    if results.iter().all(|result| matches!(result, Some(Ok(_)))) {
        results.extend(call(client, second));
    }
    results.resize_with(requests.len(), || None);
    results
}

/// The outcome of a transaction that etcd has run.
enum Outcome {
    Answered(Vec<Answer>),
    /// A key that must be absent exists, so nothing was written.
    KeyExists,
}

/// Writes all keys or none. Adds the leases that it has granted to `leases`, by their length in
/// seconds.
///
/// One existing key fails the whole transaction. With a nested transaction per key it would fail
/// only its own write, but etcd 3.4 skips the access checks of nested transactions.
fn write(
    client: &mut EtcdClient,
    requests: &[Request],
    leases: &mut BTreeMap<u64, Id>,
) -> Result<Outcome, Error> {
    // The shortest lease comes last, so that it does not expire while the others are granted.
    let lengths: BTreeSet<u64> = requests.iter().filter_map(lease_seconds).collect();
    for seconds in lengths.into_iter().rev() {
        let (reply, _) = client.send::<Lease>(&requests[0], &Call::GrantLease { seconds })?;
        leases.insert(seconds, reply.body.id());
    }

    let mut compare = Vec::new();
    let mut success = Vec::new();
    for request in requests {
        let key = Bytes(request.key.bytes());
        if request.only_if_absent {
            compare.push(Compare::is_absent(key));
        }
        let value = request.action.value().map(|value| &value[..]);
        let lease = match lease_seconds(request) {
            Some(seconds) => leases[&seconds].id,
            None => NO_LEASE,
        };
        let ignore_lease = false;
        success.push(Step::write(key, value, lease, ignore_lease));
    }

    let (reply, base_answer) = send(client, requests, &Call::Transaction { compare, success })?;
    if !reply.succeeded {
        return Ok(Outcome::KeyExists);
    }
    let answers = reply
        .responses
        .iter()
        .map(|step| Answer { existed: step.result().deleted > 0, ..base_answer.clone() });
    Ok(Outcome::Answered(answers.collect()))
}

/// Reads all keys, with their TTLs.
fn read(client: &mut EtcdClient, requests: &[Request]) -> Result<Vec<Answer>, Error> {
    let serializable = requests[0].level == Level::One;
    let (reply, mut base_answer) = client.at_snapshot(|client, revision| {
        let ranges = requests.iter().map(|request| {
            let key = Bytes(request.key.bytes());
            Step::Range(Range { key, revision, serializable, ..Range::default() })
        });
        let transaction = Call::Transaction { compare: Vec::new(), success: ranges.collect() };
        send(client, requests, &transaction)
    })?;
    if serializable {
        base_answer.needed = 1;
    }

    // Keys may share a lease, so ask for the TTL of each lease only once.
    let mut ttls = BTreeMap::new();
    let mut answers = Vec::new();
    for (request, step) in requests.iter().zip(&reply.responses) {
        let range = step.result();
        let (value, version) = range.found().unzip();
        let mut answer = Answer { value, version, ..base_answer.clone() };
        let lease = range.lease();
        if lease != NO_LEASE {
            let ttl = match ttls.entry(lease) {
                Entry::Occupied(known) => *known.get(),
                Entry::Vacant(new) => *new.insert(client.lease_ttl(request, lease)?),
            };
            answer = with_ttl(answer, ttl);
        }
        answers.push(answer);
    }
    Ok(answers)
}

/// Sends one call for all `requests`, and records in each which node it went to. Returns etcd's
/// result, and an answer with only the fields that the requests share: replicas, acks and quorum.
fn send(
    client: &mut EtcdClient,
    requests: &[Request],
    call: &Call,
) -> Result<(KeyResult, Answer), Error> {
    let result = client.send(&requests[0], call);
    let name = requests[0].sent_to.take();
    for request in requests {
        request.sent_to.set(name.clone());
    }
    let (reply, base_answer) = result?;
    Ok((reply.body, base_answer))
}
