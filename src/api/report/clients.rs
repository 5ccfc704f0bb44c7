//! The settings and the report of `clients`.

use serde::Serialize;

use super::OperationMetrics;
use crate::types::{Level, Time};

/// The workload of simulated clients.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct ClientsOptions {
    /// The number of clients, from 1 to [`MAX_CLIENTS`](crate::cluster::MAX_CLIENTS).
    pub clients: usize,
    /// The share of operations that are reads, from 0 to 1.
    pub reads: f64,
    /// The consistency level; `None` for the cluster's default.
    pub level: Option<Level>,
    /// The time for which the clients send requests.
    pub duration: Time,
}

/// The results of simulated clients.
#[derive(Clone, Debug)]
pub struct ClientsReport {
    /// The number of clients.
    pub clients: usize,
    /// The time until the last client had its last answer.
    pub took: Time,
    /// `put` and `get`.
    pub operations: Vec<OperationMetrics>,
    /// The requests that took far longer than the median, if there were any.
    pub stall: Option<Stall>,
    /// The number of reads that missed a write which was acknowledged before they began. Only a simulated
    /// cluster knows it at once.
    pub stale: Option<u64>,
}

/// Requests of simulated clients that took far longer than the median.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Stall {
    /// The number of requests.
    pub requests: u64,
    /// The latency that each exceeded: ten times the median, and at least 100 ms.
    #[serde(rename = "threshold_virtual_us")]
    pub threshold: Time,
    /// The sum of their latencies.
    #[serde(rename = "waited_virtual_us")]
    pub waited: Time,
}
