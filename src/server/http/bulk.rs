//! The handlers of the [private routes](crate::engine::live::bulk) that carry many keys.

use axum::body::Body;
use axum::http::Uri;
use kvsim_core::types::{Condition, Duration, Key, KeyChange};
use kvsim_sim::api::{Error, KeyAction, KeyRequest, OpReport, RequestOptions};
use serde::de::DeserializeOwned;

use super::HttpLimits;
use super::error::HttpError;
use super::request::{self, MAX_TIMEOUT, Parameters};
use crate::command::Hints;
use crate::engine::live::bulk::{
    Action, Batch, Inquiry, MAX_BODY, MAX_READ_BYTES, Outcome, READ_PATH, decode, encode,
};
use crate::engine::live::messages::Quorum;
use crate::server::service::{ClientConnection, Service};

/// Runs the operations of a batch, and responds with the outcome of each.
pub async fn run_batch(
    service: &impl Service,
    limits: &HttpLimits,
    client: ClientConnection,
    uri: Uri,
    body: Body,
) -> Result<Vec<u8>, HttpError> {
    let batch: Batch = message(&uri, body, limits).await?;
    let timeout = Duration::from_micros(batch.timeout_micros);
    let fits_route = if uri.path() == READ_PATH { batch.is_read() } else { batch.is_write() };
    if !batch.is_valid() || !fits_route || timeout > MAX_TIMEOUT {
        return Err(invalid());
    }

    // A request beyond the limits gets its outcome at once, and the others leave a gap for theirs.
    let options =
        RequestOptions { level: Some(batch.level), cache: batch.cache, ..Default::default() };
    let mut refusals = Vec::with_capacity(batch.operations.len());
    let mut requests = Vec::with_capacity(batch.operations.len());
    for (key, action) in batch.operations {
        let request = key_request(key, action, &options);
        let refusal = request.action.check_limits(limits.max_value).err();
        if refusal.is_none() {
            requests.push(request);
        }
        refusals.push(refusal);
    }

    let mut results = service.requests(requests, timeout, client).await?.into_iter();
    let mut bytes = 0;
    let in_order =
        refusals.into_iter().filter_map(|refusal| refusal.map(Err).or_else(|| results.next()));
    let outcomes: Vec<Outcome> = in_order.map(|result| outcome(result, &mut bytes)).collect();
    Ok(encode(&outcomes))
}

pub async fn inquire(
    service: &impl Service,
    limits: &HttpLimits,
    uri: Uri,
    body: Body,
) -> Result<Vec<u8>, HttpError> {
    let inquiry: Inquiry = message(&uri, body, limits).await?;
    if !inquiry.is_valid() {
        return Err(invalid());
    }
    Ok(encode(&service.inquire(inquiry).await?))
}

async fn message<T: DeserializeOwned>(
    uri: &Uri,
    body: Body,
    limits: &HttpLimits,
) -> Result<T, HttpError> {
    Parameters::parse(uri, &[])?;
    decode(&request::body(body, MAX_BODY, limits.body).await?).ok_or_else(invalid)
}

fn invalid() -> HttpError {
    let remedy = "run the same version of kvsim on the client and all nodes";
    HttpError::bad_request("this node cannot decode the request", remedy)
}

fn key_request(key: Key, action: Action, options: &RequestOptions) -> KeyRequest {
    let Action::Write { value, ttl_micros, only_if_absent } = action else {
        return KeyRequest { key, action: KeyAction::Get, options: options.clone() };
    };
    let action = match value {
        value if only_if_absent => {
            KeyAction::Change(KeyChange::Write { value, condition: Condition::Absent })
        }
        Some(value) => KeyAction::Put(value),
        None => KeyAction::Delete,
    };
    let ttl = ttl_micros.map(std::time::Duration::from_micros);
    KeyRequest { key, action, options: RequestOptions { ttl, ..options.clone() } }
}

/// Converts a result. `bytes` is the size of the values in the outcomes so far.
fn outcome(result: Result<OpReport, Error>, bytes: &mut usize) -> Outcome {
    match result {
        Ok(OpReport::Read(_)) if *bytes >= MAX_READ_BYTES => Outcome::LeftOut,
        Ok(OpReport::Read(read)) => {
            *bytes += read.value.as_ref().map_or(0, |value| value.len());
            Outcome::Read {
                value: read.value,
                version: read.version,
                expires: read.expires,
                ttl_micros: read.ttl.map(|ttl| Duration::from(ttl).as_micros()),
                quorum: Quorum { replicas: read.replicas, acks: read.acks, needed: read.needed },
            }
        }
        Ok(written) => {
            let report = written.into_written();
            let quorum =
                Quorum { replicas: report.replicas, acks: report.acks, needed: report.needed };
            Outcome::Written { version: report.version, existed: report.existed, quorum }
        }
        Err(error) => {
            let error = HttpError::with_hints(&error, &Hints::NODE);
            Outcome::Failed { status: error.status.as_u16(), body: error.body() }
        }
    }
}
