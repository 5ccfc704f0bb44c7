//! Checks the headers that address a request to a specific node.

use axum::http::{HeaderMap, StatusCode};
use tokio::sync::watch;

use super::error::HttpError;
use crate::engine::live::identity::{CLUSTER, Identity, NODE};
use crate::server::service::Phase;

/// Rejects a request that is for another node, or for any cluster if this node is undecided.
pub(super) async fn check(
    node: &watch::Receiver<Phase>,
    headers: &HeaderMap,
) -> Result<(), HttpError> {
    if !headers.contains_key(CLUSTER) && !headers.contains_key(NODE) {
        return Ok(());
    }
    let Some(target) = Identity::from_headers(headers) else {
        return Err(HttpError::bad_request(
            "the `kvsim-cluster` or `kvsim-node` header is invalid",
            "give the cluster ID as 16 hexadecimal digits, and the node ID as a number",
        ));
    };

    // The members contact a joining node before it has learned its ID, so let them wait for it.
    _ = node.clone().wait_for(|phase| *phase != Phase::Joining).await;

    let what = match node.borrow().identity() {
        Some(identity) if identity.matches(target) => return Ok(()),
        Some(identity) => format!("this is {identity}, but the request is for {target}"),
        None => format!("this node is not in a cluster, but the request is for {target}"),
    };
    let remedy = "look up the node's address with `GET /members` on another node";
    Err(HttpError::usage(StatusCode::MISDIRECTED_REQUEST, &what, remedy))
}
