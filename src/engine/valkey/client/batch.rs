//! Batched writes: one pipeline per primary, followed by one `WAIT`.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvsim_sim::api::Error;

use super::{ValkeyClient, command, is_redirection, wait_for_replicas};
use crate::engine::adapter::{Access, Answer, BatchResults, Endpoint, Request};
use crate::engine::valkey::connection::{Connection, Reply};

/// The requests for one primary.
struct Pipeline {
    node: Endpoint,
    /// The routing fields shared by all responses.
    routed: Answer,
    /// The indices of the requests in the batch, and their commands.
    indices: Vec<usize>,
    commands: Vec<Vec<Vec<u8>>>,
}

/// Implements [`Client::write_batch`](crate::engine::adapter::Client::write_batch).
pub fn write(client: &mut ValkeyClient, requests: &[Request]) -> BatchResults {
    let mut results: BatchResults = requests.iter().map(|_| None).collect();
    // On error, fall back to single requests, which report it or recover.
    let Ok(pipelines) = pipelines(client, requests) else { return results };
    if !pipelines.iter().all(|pipeline| are_absent(client, pipeline, requests)) {
        return results;
    }

    let access = Arc::clone(&client.access);
    for pipeline in &pipelines {
        let sent = client.with(&pipeline.node, |connection| {
            send(connection, &access, pipeline, requests, &mut results)
        });
        if sent.is_err()
            || pipeline.indices.iter().any(|index| !matches!(results[*index], Some(Ok(_))))
        {
            client.map = None;
            break;
        }
    }
    results
}

fn pipelines(client: &mut ValkeyClient, requests: &[Request]) -> Result<Vec<Pipeline>, Error> {
    let mut pipelines = BTreeMap::new();
    for (index, request) in requests.iter().enumerate() {
        let (node, routed) = client.route(request)?;
        let name = node.name.clone();
        let pipeline = pipelines.entry(name).or_insert(Pipeline {
            node,
            routed,
            indices: vec![],
            commands: vec![],
        });
        pipeline.indices.push(index);
        pipeline.commands.push(command(request)?);
    }
    Ok(pipelines.into_values().collect())
}

/// Returns true if all `only_if_absent` keys are absent. `SET NX` protects keys created after this
/// check.
fn are_absent(client: &mut ValkeyClient, pipeline: &Pipeline, requests: &[Request]) -> bool {
    let guarded = pipeline
        .indices
        .iter()
        .map(|index| &requests[*index])
        .filter(|request| request.only_if_absent);
    let commands = Vec::from_iter(guarded.map(|request| [b"EXISTS", request.key.bytes()]));
    if commands.is_empty() {
        return true;
    }
    let mut replies = Vec::new();
    let asked = client
        .with(&pipeline.node, |connection| connection.pipeline(&commands, false, &mut replies));
    asked.is_ok() && replies.iter().all(|reply| *reply == Reply::Integer(0))
}

/// Sends a pipeline and fills in `results`. Returns an error if the connection must be closed.
fn send(
    connection: &mut Connection,
    access: &Access,
    pipeline: &Pipeline,
    requests: &[Request],
    results: &mut BatchResults,
) -> Result<(), Error> {
    let needed = pipeline.routed.needed;
    let mut replies = Vec::new();
    let mut ended = connection.pipeline(&pipeline.commands, true, &mut replies);
    if ended.is_ok() && needed > 1 {
        ended = wait_for_replicas(connection, access, needed);
    }

    for (at, &index) in pipeline.indices.iter().enumerate() {
        requests[index].note_node(&connection.node);
        results[index] = match (replies.get(at), &ended) {
            (Some(Reply::Error(why)), _) if is_redirection(why) => None,
            (Some(Reply::Error(why)), _) => Some(Err(connection.refusal(why))),
            // The reply is missing, or WAIT did not confirm the write.
            (reply, Err(error)) if reply.is_none() || needed > 1 => {
                Some(Err(Error::Relayed(error.diagnostic())))
            }
            (reply, _) => {
                let was_kept = requests[index].only_if_absent && reply == Some(&Reply::Null);
                let existed = was_kept || reply == Some(&Reply::Integer(1));
                Some(Ok(Answer {
                    existed,
                    acks: vec![connection.node.name.clone()],
                    ..pipeline.routed.clone()
                }))
            }
        };
    }
    ended
}
