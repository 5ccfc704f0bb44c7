//! What a live page shows of the present. None of it is part of a [`Recording`](super::Recording),
//! so it is as detailed after an hour as in the first second.

use std::collections::BTreeMap;

use kvsim_core::types::{Duration, Time};
use serde::Serialize;

use super::NodeName;

/// A short span of time: a sample of its messages, and the load at its end.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct Pulse {
    /// The end of the span.
    #[cfg_attr(test, ts(as = "u64"))]
    pub virtual_us: Time,
    /// Up to [`Pulse::MAX_MESSAGES`] of those that have arrived or were lost, in order of time. A
    /// frequent kind of message cannot crowd out a rare one.
    pub messages: Vec<PulseMessage>,
    /// The percentage of the last second in which each running node was busy. Empty unless nodes
    /// have a capacity.
    pub loads: BTreeMap<NodeName, u64>,
    /// The number of requests that wait at each running node. Empty unless nodes have a capacity.
    pub queues: BTreeMap<NodeName, usize>,
}

impl Pulse {
    /// About as many as a viewer can tell apart, at ten pulses per second.
    pub const MAX_MESSAGES: usize = 40;
}

/// A message of a [`Pulse`].
#[derive(Clone, PartialEq, Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(optional_fields))]
pub struct PulseMessage {
    /// The sender, or `None` for a client.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<NodeName>,
    /// The receiver, or `None` for a client.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<NodeName>,
    /// The kind of message. A client sends a `request`, and gets a `response` or an `error`.
    pub what: &'static str,
    /// A message to a dead node is `dropped`.
    #[cfg_attr(test, ts(type = "'delivered' | 'dropped' | 'cut'"))]
    pub fate: &'static str,
    /// The token of the key, if the message belongs to a request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// The primary of that key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub primary: Option<NodeName>,
}

/// The requests of simulated clients that have ended within one second.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(optional_fields))]
pub struct TrafficSecond {
    /// The requests that succeeded.
    pub ok: u64,
    /// The failed and the indeterminate ones.
    pub errors: u64,
    /// The 99th percentile of the successes' latency at the client, if there were any.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(as = "Option<u64>"))]
    pub p99_us: Option<Duration>,
}
