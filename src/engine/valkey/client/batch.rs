//! Sends a batch of gets or of writes, as one pipeline per primary. If the consistency level needs
//! replicas too, one wait after the writes confirms them all.
//!
//! Each request's result starts as `None`, which tells the caller to send that request on its own.
//! So this module need not follow redirections or retry.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvsim_sim::api::Error;

use super::{ValkeyClient, bulk, command, is_expected, ttls, was_idle};
use crate::engine::adapter::{Access, Answer, BatchResults, Endpoint, Request, unexplained};
use crate::engine::valkey::connection::{
    Connection, MAX_VALUE_BYTES, Reply, UNEXPECTED, too_large,
};
use crate::engine::valkey::rejection::Rejection;
use crate::engine::valkey::replication;

/// The requests for one primary.
struct Pipeline {
    node: Endpoint,
    /// The part of the answer that routing has filled in, such as the number of nodes `needed`. All
    /// answers of the pipeline start from it.
    routed: Answer,
    /// The indices of the requests in the batch.
    indices: Vec<usize>,
}

/// Implements [`Client::call_batch`](crate::engine::adapter::Client::call_batch).
pub fn call(client: &mut ValkeyClient, requests: &[Request]) -> BatchResults {
    let mut results: BatchResults = requests.iter().map(|_| None).collect();
    let Some(first) = requests.first() else { return results };
    client.drop_weak_map(first);
    // On error, fall back to single requests, which report it or recover.
    let Ok(pipelines) = pipelines(client, requests) else { return results };
    if pipelines.iter().any(|pipeline| first.clear(&pipeline.node).is_err()) {
        return results;
    }
    // If a put that must not overwrite would find a value, send nothing: `load` must stop there.
    if !pipelines.iter().all(|pipeline| are_absent(client, pipeline, requests)) {
        return results;
    }

    let access = Arc::clone(&client.access);
    let is_write = requests.iter().any(Request::is_write);
    for pipeline in &pipelines {
        let outcome = client.with_connection(&pipeline.node, |connection| {
            connection.set_cache_mode(first.cache)?;
            if is_write {
                write(connection, &access, pipeline, requests, &mut results)
            } else {
                read(connection, pipeline, requests, &mut results)
            }
        });

        // After any failure, the map from hash slots to nodes may be stale. Drop it, and leave the
        // remaining pipelines to single requests.
        let all_succeeded =
            pipeline.indices.iter().all(|index| matches!(results[*index], Some(Ok(_))));
        if outcome.is_err() || !all_succeeded {
            client.map = None;
            break;
        }
    }
    results
}

/// Groups the requests by the node that they are routed to.
fn pipelines(client: &mut ValkeyClient, requests: &[Request]) -> Result<Vec<Pipeline>, Error> {
    let mut pipelines = BTreeMap::new();
    for (index, request) in requests.iter().enumerate() {
        let (node, routed) = client.route(request)?;
        let name = node.name.clone();
        let pipeline = pipelines.entry(name).or_insert(Pipeline { node, routed, indices: vec![] });
        pipeline.indices.push(index);
    }
    Ok(pipelines.into_values().collect())
}

/// Returns true if all `only_if_absent` keys are absent. `SET NX` protects keys created after this
/// check.
fn are_absent(client: &mut ValkeyClient, pipeline: &Pipeline, requests: &[Request]) -> bool {
    let mut commands = Vec::new();
    for &index in &pipeline.indices {
        if requests[index].only_if_absent {
            commands.push([b"EXISTS", requests[index].key.bytes()]);
        }
    }
    if commands.is_empty() {
        return true;
    }

    let mut replies = Vec::new();
    let outcome = client.with_connection(&pipeline.node, |connection| {
        connection.pipeline(&commands, false, &mut replies)
    });
    outcome.is_ok() && replies.iter().all(|reply| *reply == Reply::Integer(0))
}

/// Sends writes and fills in `results`. Returns an error if the connection must be closed.
fn write(
    connection: &mut Connection,
    access: &Access,
    pipeline: &Pipeline,
    requests: &[Request],
    results: &mut BatchResults,
) -> Result<(), Error> {
    let commands = pipeline.indices.iter().map(|index| command(&requests[*index]));
    let commands = commands.collect::<Result<Vec<_>, _>>()?;
    let needed = pipeline.routed.needed;
    replication::check_can_wait(connection, needed)?;
    let mut replies = Vec::new();
    let needs_replicas = needed > 1;
    let mut outcome = connection.pipeline(&commands, true, &mut replies);
    if outcome.is_ok() && needs_replicas {
        let mut answered = pipeline.indices.iter().zip(&replies);
        let has_idle = answered.any(|(index, reply)| was_idle(&requests[*index], reply));
        outcome = replication::wait(connection, access, needed, has_idle);
    }

    for (at, &index) in pipeline.indices.iter().enumerate() {
        requests[index].note_node(&connection.node);
        results[index] = match (replies.get(at), &outcome) {
            (Some(Reply::Error(why)), _) if Rejection::parse(why) == Rejection::Redirected => None,
            (Some(Reply::Error(why)), _) => Some(Err(connection.refusal(why))),
            // The reply is missing, or the replicas did not confirm the write.
            (reply, Err(error)) if reply.is_none() || needs_replicas => Some(Err(error.clone())),
            (Some(reply), _) if !is_expected(&requests[index], reply) => {
                Some(Err(unexplained(&connection.node, UNEXPECTED, true)))
            }
            (reply, _) => {
                // Success. For a key that existed, `SET NX` returns null and `DEL` returns 1.
                let was_kept = requests[index].only_if_absent && reply == Some(&Reply::Null);
                let existed = was_kept || reply == Some(&Reply::Integer(1));
                let acks = vec![connection.node.name.clone()];
                let answer = Answer { existed, acks, ..pipeline.routed.clone() };
                Some(Ok(answer.into_report(&requests[index])))
            }
        };
    }
    outcome
}

/// Reads values with their TTLs, and fills in `results` for the reads that succeed.
fn read(
    connection: &mut Connection,
    pipeline: &Pipeline,
    requests: &[Request],
    results: &mut BatchResults,
) -> Result<(), Error> {
    // In a cluster, a replica serves reads only after READONLY. Any other server's error for it is
    // ignored.
    let may_read_replica = requests[0].via.is_some();
    if may_read_replica {
        connection.send(&["READONLY"], false)?;
    }
    for Group { indices, bytes } in group_by_size(connection, &pipeline.indices, requests)? {
        let keys: Vec<_> = indices.iter().map(|index| requests[*index].key.bytes()).collect();
        let values = if bytes > MAX_VALUE_BYTES {
            results[indices[0]] = Some(Err(too_large()));
            continue;
        } else if bytes > ttls::PIECE_BYTES {
            vec![ttls::read_large(connection, keys[0])?]
        } else {
            ttls::read(connection, &keys)?
        };
        for (index, timed) in indices.into_iter().zip(values) {
            if let Some((value @ (Reply::BulkString(_) | Reply::Null), ttl)) = timed {
                let answer = Answer {
                    value: bulk(&value).map(Into::into),
                    ttl,
                    acks: vec![connection.node.name.clone()],
                    ..pipeline.routed.clone()
                };
                requests[index].note_node(&connection.node);
                results[index] = Some(Ok(answer.into_report(&requests[index])));
            }
        }
    }
    if may_read_replica {
        connection.send(&["READWRITE"], false)?;
    }
    Ok(())
}

/// Gets that are sent together, and the size of their values.
struct Group {
    indices: Vec<usize>,
    bytes: usize,
}

/// Splits gets into groups of one value or at most [`MAX_READ_BYTES`]. Leaves out the keys whose
/// size the node does not report.
fn group_by_size(
    connection: &mut Connection,
    indices: &[usize],
    requests: &[Request],
) -> Result<Vec<Group>, Error> {
    let commands: Vec<_> =
        indices.iter().map(|index| [b"STRLEN", requests[*index].key.bytes()]).collect();
    let mut replies = Vec::new();
    connection.pipeline(&commands, false, &mut replies)?;

    let mut groups: Vec<Group> = Vec::new();
    for (&index, reply) in indices.iter().zip(replies) {
        let Reply::Integer(bytes) = reply else { continue };
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        match groups.last_mut() {
            Some(group) if group.bytes.saturating_add(bytes) <= MAX_READ_BYTES => {
                group.indices.push(index);
                group.bytes += bytes;
            }
            _ => groups.push(Group { indices: vec![index], bytes }),
        }
    }
    Ok(groups)
}

/// The maximum size of the values in one pipeline of gets. Buffered replies count towards the
/// server's `maxmemory`, so large ones would make it evict keys.
const MAX_READ_BYTES: usize = 64 << 10;
