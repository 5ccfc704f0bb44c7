//! Checks the headers that address a request to a specific node.

use axum::http::{HeaderMap, StatusCode};

use super::error::HttpError;
use crate::engine::live::identity::{CLUSTER, Identity, NODE};

/// Rejects a request that is for another node.
pub(super) fn check(identity: Identity, headers: &HeaderMap) -> Result<(), HttpError> {
    match Identity::from_headers(headers) {
        None if headers.contains_key(CLUSTER) || headers.contains_key(NODE) => {
            let remedy =
                "give the cluster ID as 16 hexadecimal digits, and the node ID as a number";
            Err(HttpError::bad_request(
                "the `kvsim-cluster` or `kvsim-node` header is invalid",
                remedy,
            ))
        }
        Some(target) if !identity.matches(target) => {
            let what = format!("this is {identity}, but the request is for {target}");
            let remedy = "look up the node's address with `GET /members` on another node";
            Err(HttpError::usage(StatusCode::MISDIRECTED_REQUEST, &what, remedy))
        }
        _ => Ok(()),
    }
}
