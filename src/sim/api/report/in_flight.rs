//! Requests that `goto` has left in flight.
//!
//! `goto` replays the session up to a chosen time, which may be in the middle of a command. The
//! command then stops, but its requests continue whenever virtual time passes.

use kvsim_core::types::{Duration, Key};
use serde::Serialize;

use super::fields;
use crate::api::{KeyAction, OperationKind};

/// A request whose command no longer waits for it.
#[derive(Clone, Debug)]
pub struct StoppedRequest {
    /// The key. For a transaction, it only selects the coordinator.
    pub key: Key,
    /// The action.
    pub action: KeyAction,
    /// The time to live of the value that it writes.
    pub ttl: Option<Duration>,
    /// The command that sent it, if that cannot be inferred from the request.
    pub sender: Option<RequestSender>,
}

/// A command whose response differs from the plain reply to its request.
#[derive(Clone, Debug)]
pub enum RequestSender {
    /// `get -q`
    QuietGet,
    /// `exists`
    Exists,
    /// The commit of the transaction with this name.
    Commit(String),
    /// A command that sends a request for each of many keys, such as `mget` or `dump`.
    ManyKeys,
}

/// The progress of a [`StoppedRequest`] that has no answer yet.
#[derive(Clone, Debug, Serialize)]
pub struct InFlightReport {
    /// The kind of request.
    pub operation: OperationKind,
    /// The key. For a transaction, it only selects the coordinator.
    #[serde(flatten, serialize_with = "fields::key")]
    pub key: Vec<u8>,
    /// The name of the transaction that it commits.
    pub transaction: Option<String>,
    /// The node that the client has sent it to.
    pub coordinator: String,
    /// True if the coordinator has since died, so the request will time out.
    #[serde(rename = "coordinator_died")]
    pub is_orphan: bool,
    /// The last phase that a transaction has begun.
    pub phase: Option<&'static str>,
    /// For each key that a transaction writes, the replicas that have its intent so far.
    pub intents: Vec<IntentReport>,
    /// True if the coordinator itself held one of them when it crashed.
    #[serde(skip)]
    pub crashed_with_intent: bool,
}

/// The replicas that hold a transaction's *intent*, its pending write, for one key.
#[derive(Clone, Debug, Serialize)]
pub struct IntentReport {
    /// The key.
    #[serde(flatten, serialize_with = "fields::key")]
    pub key: Vec<u8>,
    /// The replicas that have the intent.
    pub nodes: Vec<String>,
    /// The replicas that cannot be asked.
    pub down: Vec<String>,
}
